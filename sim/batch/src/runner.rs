//! Runs scenarios that exist only in memory, in child processes.

use super::BatchError;
use crate::driver::{self, JobPlan, JobProgress, JobResult};
use analysis::failure::process_failure;
use collections::{SortedMap, SortedSet};
use runtime::disk::Disk;
use scenario::Scenario;
use sim::{run::RunOutcome, search::token::SimJob};

/// Runs scenarios that exist only in memory.
pub struct ScenarioRunner {
    /// The maximum number of concurrent processes.
    pub parallel: usize,
    /// The mutant that each run enables.
    pub mutant: Option<String>,
}

impl ScenarioRunner {
    /// Runs each scenario with its first seed, and calls `on_progress` after each run. Returns the outcomes in order.
    pub async fn run(
        &self,
        scenarios: &[Scenario],
        on_progress: &dyn Fn(&JobProgress),
    ) -> Result<Vec<RunOutcome>, BatchError> {
        let inputs: Vec<RunInput> = scenarios.iter().map(RunInput::of).collect();
        let mut outcomes = vec![RunOutcome::default(); inputs.len()];
        let mut on_outcome = |progress: JobProgress, index: usize, outcome: RunOutcome| {
            on_progress(&progress);
            outcomes[index] = outcome;
        };
        self.run_each(&inputs, &mut on_outcome).await?;
        Ok(outcomes)
    }

    /// Passes each outcome to `on_outcome` with the index of its input, as soon as the run has ended.
    async fn run_each(
        &self,
        inputs: &[RunInput],
        on_outcome: &mut dyn FnMut(JobProgress, usize, RunOutcome),
    ) -> Result<(), BatchError> {
        let folder = driver::private_directory("gregor-scenarios-")?;
        let disk = Disk::real(folder.path())?;
        let mut jobs = Vec::new();
        for (index, input) in inputs.iter().enumerate() {
            let name = format!("{index:09}.toml");
            disk.write_atomically(&name, input.toml.as_bytes()).await?;
            let source = folder.path().join(name).to_string_lossy().into_owned();
            jobs.push(SimJob { mutant: self.mutant.clone(), ..SimJob::new(source, input.seed) });
        }

        let plan = JobPlan::new(jobs.clone(), self.parallel);
        let on_result = async |progress: JobProgress, result: JobResult| {
            let index = jobs.iter().position(|job| *job == result.job).expect("the job is in the plan");
            on_outcome(progress, index, result.outcome);
            Ok(())
        };
        Ok(driver::for_each_result(plan, on_result).await?)
    }
}

/// All that a child process learns of a scenario. Runs are deterministic, so equal inputs have equal outcomes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RunInput {
    seed: u64,
    toml: String,
}

impl RunInput {
    fn of(scenario: &Scenario) -> Self {
        Self { seed: scenario.seeds_or_default()[0], toml: scenario.to_toml() }
    }
}

/// Runs each scenario only once with each seed, however often it is asked for.
///
/// A check often arrives at the same scenario again: a baseline shares it, or the cure for one application is the setting
/// that another already has.
pub struct CachingRunner {
    runner: ScenarioRunner,
    cache: OutcomeCache,
}

impl CachingRunner {
    /// Creates a runner with at most `parallel` concurrent processes.
    pub fn new(parallel: usize) -> Self {
        Self { runner: ScenarioRunner { parallel, mutant: None }, cache: OutcomeCache::default() }
    }

    /// Returns the CPU time of all runs so far, in seconds.
    pub fn cpu_seconds(&self) -> f64 {
        self.cache.outcomes.values().map(|outcome| outcome.cpu_seconds).sum()
    }

    /// Runs each scenario with its first seed. Passes the outcomes of each group to `on_ready`, once it and all earlier
    /// ones have run. After each run, `on_progress` gets the number of scenarios that need no further one.
    ///
    /// # Errors
    /// A process cannot be started, or a temporary file cannot be written.
    pub async fn run_groups(
        &mut self,
        groups: &[Vec<Scenario>],
        on_progress: &dyn Fn(usize),
        on_ready: &mut dyn FnMut(Vec<RunOutcome>),
    ) -> Result<(), BatchError> {
        let Self { runner, cache } = self;
        let groups: Vec<Vec<RunInput>> = groups.iter().map(|group| group.iter().map(RunInput::of).collect()).collect();
        cache.forget_process_failures();
        let missing = cache.missing(&groups);
        let saved = groups.iter().flatten().count() - missing.len();

        let mut delivered = cache.deliver(&groups, on_ready);
        let mut on_outcome = |progress: JobProgress, index: usize, outcome: RunOutcome| {
            on_progress(saved + progress.done);
            cache.outcomes.insert(missing[index].clone(), outcome);
            delivered += cache.deliver(&groups[delivered..], on_ready);
        };
        runner.run_each(&missing, &mut on_outcome).await?;

        assert_eq!(delivered, groups.len(), "every group has its outcomes");
        Ok(())
    }
}

#[derive(Default)]
struct OutcomeCache {
    outcomes: SortedMap<RunInput, RunOutcome>,
}

impl OutcomeCache {
    /// The host may have killed a process, so the same input can succeed next time.
    fn forget_process_failures(&mut self) {
        self.outcomes.retain(|_, outcome| process_failure(outcome).is_none());
    }

    /// Returns the distinct inputs that have no outcome, in order.
    fn missing(&self, groups: &[Vec<RunInput>]) -> Vec<RunInput> {
        let mut seen = SortedSet::new();
        let mut missing = Vec::new();
        for input in groups.iter().flatten() {
            if !self.outcomes.contains_key(input) && seen.insert(input) {
                missing.push(input.clone());
            }
        }
        missing
    }

    /// Passes the outcomes of each group to `on_ready`, until a group lacks one. Returns how many groups it has passed.
    fn deliver(&self, groups: &[Vec<RunInput>], on_ready: &mut dyn FnMut(Vec<RunOutcome>)) -> usize {
        for (index, group) in groups.iter().enumerate() {
            let outcomes: Option<Vec<&RunOutcome>> = group.iter().map(|input| self.outcomes.get(input)).collect();
            let Some(outcomes) = outcomes else { return index };
            on_ready(outcomes.into_iter().cloned().collect());
        }
        groups.len()
    }
}

/// Returns a copy of a scenario for each of its seeds.
pub fn for_each_seed(scenario: &Scenario) -> impl Iterator<Item = Scenario> {
    scenario.seeds.iter().map(|seed| Scenario { seeds: vec![*seed], ..scenario.clone() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use analysis::failure::PROCESS_FAILURE;
    use sim::run::RunFailure;

    fn input(seed: u64, min_isr: i32) -> RunInput {
        let mut scenario = Scenario { seeds: vec![seed], ..Scenario::default() };
        scenario.cluster.properties.set("min.insync.replicas", min_isr);
        RunInput::of(&scenario)
    }

    #[test]
    fn cache_asks_for_one_run_of_each_new_seed_or_setting() {
        let mut cache = OutcomeCache::default();
        cache.outcomes.insert(input(1, 1), RunOutcome::default());

        let groups = [vec![input(1, 1), input(2, 1)], vec![input(2, 1), input(1, 2)]];
        assert_eq!(cache.missing(&groups), [input(2, 1), input(1, 2)]);
    }

    #[test]
    fn cache_delivers_groups_in_order_until_one_is_incomplete() {
        let mut cache = OutcomeCache::default();
        cache.outcomes.insert(input(1, 1), RunOutcome::default());
        let groups = [vec![], vec![input(1, 1), input(1, 1)], vec![input(1, 1), input(2, 1)], vec![input(1, 1)]];

        let mut sizes = Vec::new();
        assert_eq!(cache.deliver(&groups, &mut |outcomes| sizes.push(outcomes.len())), 2);
        assert_eq!(sizes, [0, 2]);
    }

    #[test]
    fn cache_forgets_only_the_run_whose_process_died() {
        let mut cache = OutcomeCache::default();
        for (seed, name) in [(1, PROCESS_FAILURE), (2, "panic")] {
            let failure = Some(RunFailure { name: name.into(), ..RunFailure::default() });
            cache.outcomes.insert(input(seed, 1), RunOutcome { failure, ..RunOutcome::default() });
        }

        cache.forget_process_failures();
        assert_eq!(cache.missing(&[vec![input(1, 1), input(2, 1)]]), [input(1, 1)]);
    }
}
