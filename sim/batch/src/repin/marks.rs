//! Pure. The search for new seeds in place of those whose runs no longer reach the marks of their scenario.
//!
//! Each scenario first runs its own seeds. Each stale one is then replaced by a new seed whose run passes and reaches
//! the marks. The scenario that has used the least CPU time runs next.

use scenario::{OMITTED_STEP, Scenario};
use sim::{
    run::{FailureKind, MISSED_MARK, RunOutcome},
    search::token::SimJob,
};
use std::ops::Range;

/// What the search has learned from one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MarkFinding {
    /// The seed of the run takes the place of this stale one.
    Replaces(u64),
    /// The run has the failure of this name, which another seed would only hide.
    Fails(String),
}

/// The state of the search for one scenario.
#[derive(Debug)]
pub struct MarkSearch {
    /// The scenario, as in [`SimJob::source`].
    pub source: String,
    /// The new seeds that have not been tried.
    pub untried: Range<u64>,
    /// The scenario's seeds that miss a mark or a step, and have not been replaced.
    pub stale: Vec<u64>,
    /// The number of seeds that were replaced.
    pub replaced: usize,
    /// Whether one of the scenario's seeds fails for another reason.
    pub has_failed: bool,
    marks: Vec<String>,
    own_seeds: Vec<u64>,
    own_seeds_started: usize,
    cpu_seconds: f64,
}

impl MarkSearch {
    fn next_own_seed(&mut self) -> Option<SimJob> {
        let seed = *self.own_seeds.get(self.own_seeds_started)?;
        self.own_seeds_started += 1;
        Some(self.job(seed))
    }

    fn next_new_seed(&mut self) -> Option<SimJob> {
        let seed = self.untried.find(|seed| !self.own_seeds.contains(seed))?;
        Some(self.job(seed))
    }

    fn job(&self, seed: u64) -> SimJob {
        SimJob::of_self_test(self.source.clone(), seed, None)
    }

    fn record(&mut self, seed: u64, outcome: &RunOutcome) -> Option<MarkFinding> {
        self.cpu_seconds += outcome.cpu_seconds;
        let is_own = self.own_seeds.contains(&seed);
        match &outcome.failure {
            // A step that waits for a state does not happen if the run misses that state.
            Some(failure) if is_own && [MISSED_MARK, OMITTED_STEP].contains(&failure.name.as_str()) => {
                self.stale.push(seed);
                None
            }
            Some(failure) if is_own || failure.kind == FailureKind::Violation => {
                self.has_failed |= is_own;
                Some(MarkFinding::Fails(failure.name.clone()))
            }
            None if !is_own && outcome.has_passed() && outcome.first_missed(&self.marks).is_none() => {
                // The tests run only the first seed of a scenario, so that one has priority.
                let first = self.own_seeds.iter().copied().find(|own| self.stale.contains(own))?;
                self.stale.retain(|stale| *stale != first);
                self.replaced += 1;
                Some(MarkFinding::Replaces(first))
            }
            Some(_) | None => None,
        }
    }
}

/// Schedules the runs of many scenarios. The caller executes the jobs, any number at a time, and records their outcomes.
#[derive(Debug, Default)]
pub struct MarkScheduler {
    searches: Vec<MarkSearch>,
}

impl MarkScheduler {
    /// Adds a scenario if it has marks. If one of its seeds is stale, it will try `new_seeds`.
    pub fn add(&mut self, source: &str, scenario: &Scenario, new_seeds: Range<u64>) {
        if scenario.marks.is_empty() {
            return;
        }
        self.searches.push(MarkSearch {
            source: source.to_owned(),
            untried: new_seeds,
            stale: Vec::new(),
            replaced: 0,
            has_failed: false,
            marks: scenario.marks.clone(),
            own_seeds: scenario.seeds_or_default(),
            own_seeds_started: 0,
            cpu_seconds: 0.0,
        });
    }

    /// Returns all searches, in the order in which they were added.
    pub fn searches(&self) -> &[MarkSearch] {
        &self.searches
    }

    /// Returns the next job, or `None` if there is none until another outcome is recorded.
    pub fn next_job(&mut self, may_try_new_seeds: bool) -> Option<SimJob> {
        if let Some(job) = self.searches.iter_mut().find_map(MarkSearch::next_own_seed) {
            return Some(job);
        }
        if !may_try_new_seeds {
            return None;
        }

        let mut open: Vec<&mut MarkSearch> = self.searches.iter_mut().filter(|one| !one.stale.is_empty()).collect();
        open.sort_by(|one, other| one.cpu_seconds.total_cmp(&other.cpu_seconds));
        open.into_iter().find_map(MarkSearch::next_new_seed)
    }

    /// Records the outcome of a job from [`Self::next_job`], and returns what it proves.
    pub fn record(&mut self, job: &SimJob, outcome: &RunOutcome) -> Option<MarkFinding> {
        let search = self.searches.iter_mut().find(|search| search.source == job.source)?;
        search.record(job.seed, outcome)
    }
}

#[cfg(test)]
mod tests {
    use super::{MarkFinding::*, *};
    use sim::run::RunFailure;

    const MISSED: Option<(FailureKind, &str)> = Some((FailureKind::Scenario, MISSED_MARK));
    const PANICKED: Option<(FailureKind, &str)> = Some((FailureKind::Violation, "panic"));

    /// Searches seeds 1 to 5 for a scenario with the seeds 7, 2 and 8. Returns the seeds that ran, and the findings.
    fn search(failure_of: fn(u64) -> Option<(FailureKind, &'static str)>) -> (Vec<u64>, Vec<(u64, MarkFinding)>) {
        let scenario = Scenario { seeds: vec![7, 2, 8], marks: vec!["a".into()], ..Scenario::default() };
        let mut scheduler = MarkScheduler::default();
        scheduler.add("a.toml", &scenario, 1..6);

        let mut seeds = Vec::new();
        let mut findings = Vec::new();
        while let Some(job) = scheduler.next_job(true) {
            let mut outcome = RunOutcome::default();
            match failure_of(job.seed) {
                None => outcome.reached = [("a".to_owned(), 1)].into(),
                MISSED if !scenario.seeds.contains(&job.seed) => {}
                Some((kind, name)) => {
                    outcome.failure = Some(RunFailure { kind, name: name.into(), ..Default::default() })
                }
            }
            let finding = scheduler.record(&job, &outcome);
            seeds.push(job.seed);
            findings.extend(finding.map(|finding| (job.seed, finding)));
        }
        (seeds, findings)
    }

    #[test]
    fn search_tries_no_new_seed_when_all_seeds_reach_the_marks() {
        assert_eq!(search(|_| None), (vec![7, 2, 8], vec![]));
    }

    #[test]
    fn each_stale_seed_is_replaced_by_its_own_new_one() {
        let (seeds, findings) = search(|seed| MISSED.filter(|_| [7, 8, 1].contains(&seed)));
        assert_eq!(seeds, [7, 2, 8, 1, 3, 4]);
        assert_eq!(findings, [(3, Replaces(7)), (4, Replaces(8))]);
    }

    #[test]
    fn seed_is_stale_when_a_step_does_not_happen() {
        let (_, findings) = search(|seed| (seed == 2).then_some((FailureKind::Scenario, OMITTED_STEP)));
        assert_eq!(findings, [(1, Replaces(2))]);
    }

    #[test]
    fn seed_that_finds_a_bug_is_reported_and_not_replaced() {
        assert_eq!(search(|seed| PANICKED.filter(|_| seed == 7)), (vec![7, 2, 8], vec![(7, Fails("panic".into()))]));

        let (_, findings) = search(|seed| PANICKED.filter(|_| seed == 1).or(MISSED.filter(|_| seed == 7)));
        assert_eq!(findings, [(1, Fails("panic".into())), (3, Replaces(7))]);
    }
}
