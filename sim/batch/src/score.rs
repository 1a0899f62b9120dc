//! The benchmark of the random search: how many mutants it catches within a fixed CPU time.
//!
//! Each run of the search enables many mutants at once. If it fails, it is repeated with single suspects. A mutant
//! counts as caught only if the run fails with that mutant alone, and passes without it. All of these runs count towards
//! the time.
//!
//! A mutant may loop without end or exhaust the memory. Halving the mutants of such a run finds it, and it is then *set aside*:
//! it counts as not caught, and no run enables it again. That takes none of the time, which would otherwise depend on how often
//! the search happens to meet it.

pub mod draw;

use crate::{
    driver::{self, JobPlan},
    repin::catching_failure,
};
use analysis::failure::process_failure;
use collections::{SortedMap, SortedSet};
use sim::{
    mutants::auto::{self, Layer},
    run::RunOutcome,
    search::{
        swarm::KeyedRng,
        token::{SWARM, SimJob},
    },
};
use std::{cell::RefCell, io, rc::Rc, time::Duration};

/// The CPU time after which a run is killed, because a mutant may loop without end. That is no catch.
const RUN_CPU_MAX: Duration = Duration::from_secs(30);
/// How many suspects of a failed run are tried alone.
const SUSPECTS_MAX: usize = 5;

/// What the search has done with one mutant.
#[derive(Clone, Debug, Default)]
pub struct MutantScore {
    /// The number of runs that passed although the mutant changed a value.
    pub survived_runs: u64,
    /// The first run that has caught it.
    pub catch: Option<Catch>,
    /// Whether the process of a run with it alone has died.
    pub is_set_aside: bool,
}

/// A run that fails with one mutant, and passes without it.
#[derive(Clone, Debug)]
pub struct Catch {
    /// The run, with the mutant.
    pub job: SimJob,
    /// The name of its failure.
    pub failure: String,
    /// The CPU time that the benchmark had used until then.
    pub cpu_seconds: f64,
}

/// What the search has done with the automatic mutants of one layer.
#[derive(Clone, Debug, serde::Serialize)]
pub struct LayerScore {
    /// The name of the layer.
    pub layer: &'static str,
    /// How many of them it has caught.
    pub caught: usize,
    /// How many it was given.
    pub total: usize,
}

/// A failed run whose cause is sought.
struct Inquiry {
    /// The mutants that have not been tried alone, the most likely one last.
    suspects: Vec<String>,
    /// The suspect's run that has failed, while the run without mutants is pending.
    unconfirmed: Option<Catch>,
}

/// The state of a benchmark. It chooses the runs, and draws conclusions from their outcomes.
pub struct Scoreboard {
    /// The result for each mutant, by name.
    pub mutants: SortedMap<String, MutantScore>,
    /// The runs that fail without a mutant, each with the name of its failure. They have found a bug.
    pub bugs: Vec<(SimJob, String)>,
    /// The number of runs of the search, without the repetitions.
    pub runs: u64,
    /// The number of runs whose process died.
    pub deaths: u64,
    /// The CPU time of all runs.
    pub cpu_seconds: f64,
    cpu_seconds_max: f64,
    first_seed: u64,
    /// How many mutants a run enables. It falls after a failure, so that no pair of mutants can end every run early.
    at_once: usize,
    /// The inquiries, each under its run without mutants.
    inquiries: SortedMap<SimJob, Inquiry>,
    repetitions: Vec<SimJob>,
    /// The repetitions with half of the mutants of a run whose process has died.
    halves: SortedSet<SimJob>,
    /// The runs whose process has died, while the run without mutants is pending. That one may die too.
    unexplained_deaths: Vec<SimJob>,
}

impl Scoreboard {
    /// Starts a benchmark of a search that counts its seeds up from `first_seed`.
    pub fn new(mutants: Vec<String>, first_seed: u64, cpu_time: Duration) -> Self {
        let at_once = mutants.len();
        let cpu_seconds_max = cpu_time.as_secs_f64();
        let mutants = mutants.into_iter().map(|name| (name, MutantScore::default())).collect();
        let (bugs, inquiries, repetitions, halves, unexplained_deaths) = Default::default();
        Self {
            mutants,
            bugs,
            runs: 0,
            deaths: 0,
            cpu_seconds: 0.0,
            cpu_seconds_max,
            first_seed,
            at_once,
            inquiries,
            repetitions,
            halves,
            unexplained_deaths,
        }
    }

    /// Runs the benchmark in at most `parallel` processes, and calls `on_progress` after each run.
    ///
    /// # Errors
    /// A process cannot be started.
    pub async fn run(self, parallel: usize, on_progress: &dyn Fn(&Self)) -> io::Result<Self> {
        let board = Rc::new(RefCell::new(self));
        let planning = Rc::clone(&board);
        let plan = JobPlan::new(std::iter::from_fn(move || planning.borrow_mut().next_job()), parallel);
        driver::for_each_result(JobPlan { cpu_time_max: Some(RUN_CPU_MAX), ..plan }, async |_, done| {
            board.borrow_mut().record(&done.job, &done.outcome);
            on_progress(&board.borrow());
            Ok(())
        })
        .await?;
        Ok(Rc::into_inner(board).expect("the plan has been dropped").into_inner())
    }

    /// Returns the mutants that have not been caught.
    pub fn survivors(&self) -> impl Iterator<Item = &str> {
        self.mutants.iter().filter(|(_, score)| score.catch.is_none()).map(|(name, _)| name.as_str())
    }

    /// Returns the survivors that runs still enable.
    fn candidates(&self) -> impl Iterator<Item = &str> {
        self.survivors().filter(|name| !self.mutants[*name].is_set_aside)
    }

    /// Returns the score of each layer that has a mutant in this benchmark. Hand-written mutants are in none.
    pub fn by_layer(&self) -> Vec<LayerScore> {
        let mut layers = Layer::ALL.map(|layer| LayerScore { layer: layer.name(), caught: 0, total: 0 });
        for mutant in auto::all() {
            if let Some(score) = self.mutants.get(mutant.id) {
                let layer = &mut layers[mutant.layer as usize];
                layer.total += 1;
                layer.caught += usize::from(score.catch.is_some());
            }
        }
        layers.into_iter().filter(|layer| layer.total > 0).collect()
    }

    fn next_job(&mut self) -> Option<SimJob> {
        if self.cpu_seconds >= self.cpu_seconds_max || self.candidates().next().is_none() {
            return None;
        }
        if let Some(job) = self.repetitions.pop() {
            return Some(job);
        }
        let seed = self.first_seed + self.runs;
        self.runs += 1;
        let mut enabled: Vec<&str> = self.candidates().collect();
        enabled.sort_by_key(|name| KeyedRng { seed }.draw(name, 0));
        enabled.truncate(self.at_once);
        let mutant = (!enabled.is_empty()).then(|| enabled.join(","));
        Some(SimJob::of_self_test(SWARM, seed, mutant))
    }

    fn record(&mut self, job: &SimJob, outcome: &RunOutcome) {
        let has_died = process_failure(outcome).is_some();
        self.deaths += u64::from(has_died);
        if self.halves.remove(job) {
            if has_died {
                self.narrow_down_death(job);
            }
            return;
        }
        if job.mutant.is_none() {
            let of_seed: Vec<SimJob> = self.unexplained_deaths.extract_if(.., |died| died.seed == job.seed).collect();
            for died in of_seed.iter().filter(|_| !has_died) {
                self.narrow_down_death(died);
            }
        } else if has_died {
            self.unexplained_deaths.push(job.clone());
        }

        // A death without a mutant can recur with each seed, and the benchmark must still end.
        self.cpu_seconds +=
            if has_died && job.mutant.is_none() { RUN_CPU_MAX.as_secs_f64() } else { outcome.cpu_seconds };
        let failure = catching_failure(outcome);
        let control = SimJob { mutant: None, ..job.clone() };
        for name in outcome.diverged.keys().filter(|_| outcome.failure.is_none()) {
            self.mutants.entry(name.clone()).or_default().survived_runs += 1;
        }
        match (self.inquiries.remove(&control), failure) {
            (_, Some(failure)) if job.mutant.is_none() => self.bugs.push((control, failure.name.clone())),
            (Some(Inquiry { unconfirmed: None, .. }), None) if job.mutant.is_none() => {}
            (None, None) if !has_died => self.at_once = (self.at_once * 3 / 2 + 1).min(self.mutants.len()),
            (None, _) => {
                self.at_once = self.at_once.min(self.candidates().count()).div_ceil(2).max(1);
                self.try_next_suspect(control, self.suspects(outcome));
            }
            (Some(Inquiry { unconfirmed: Some(catch), .. }), _) => match (&outcome.failure, catch.job.mutant.clone()) {
                (Some(failure), _) => self.bugs.push((control, failure.name.clone())),
                (None, name) => {
                    self.mutants.entry(name.expect("a suspect is a mutant")).or_default().catch.get_or_insert(catch);
                    self.at_once = (self.at_once * 2).min(self.mutants.len());
                }
            },
            (Some(Inquiry { suspects, .. }), None) => self.try_next_suspect(control, suspects),
            (Some(inquiry), Some(failure)) => {
                let catch = Catch { job: job.clone(), failure: failure.name.clone(), cpu_seconds: self.cpu_seconds };
                self.repetitions.push(control.clone());
                self.inquiries.insert(control, Inquiry { unconfirmed: Some(catch), ..inquiry });
            }
        }
    }

    /// Sets the only mutant of a run aside, or repeats the run with each half of its mutants.
    fn narrow_down_death(&mut self, job: &SimJob) {
        let names: Vec<&str> = job.mutant.iter().flat_map(|names| names.split(',')).collect();
        match names[..] {
            _ if names.iter().any(|name| self.mutants[*name].is_set_aside) => {}
            [name] => self.mutants.entry(name.to_owned()).or_default().is_set_aside = true,
            _ => {
                for half in names.chunks(names.len().div_ceil(2)) {
                    let repetition = SimJob { mutant: Some(half.join(",")), ..job.clone() };
                    self.halves.insert(repetition.clone());
                    self.repetitions.push(repetition);
                }
            }
        }
    }

    /// Returns the mutants that have changed a value in a failed run. The most likely cause is last: the one that has
    /// most rarely done so without harm.
    fn suspects(&self, outcome: &RunOutcome) -> Vec<String> {
        let mut all: Vec<&str> = self.candidates().filter(|name| outcome.diverged.contains_key(*name)).collect();
        all.sort_by_key(|name| (self.mutants[*name].survived_runs, outcome.diverged[*name]));
        all.into_iter().take(SUSPECTS_MAX).rev().map(str::to_owned).collect()
    }

    /// Repeats a failed run with its next suspect, or at last without mutants.
    fn try_next_suspect(&mut self, control: SimJob, mut suspects: Vec<String>) {
        suspects.retain(|name| self.mutants[name].catch.is_none());
        self.repetitions.push(SimJob { mutant: suspects.pop(), ..control.clone() });
        self.inquiries.insert(control, Inquiry { suspects, unconfirmed: None });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sim::run::{FailureKind, RunFailure};

    /// Scores the mutants a to d with 100 runs, which fail if `fails` says so for their seed and their mutants.
    fn score(fails: impl Fn(u64, &str) -> bool) -> Scoreboard {
        let mut board = Scoreboard::new(["a", "b", "c", "d"].map(String::from).into(), 1, Duration::from_secs(100));
        while let Some(job) = board.next_job() {
            let names = job.mutant.clone().unwrap_or_default();
            let failure = RunFailure { kind: FailureKind::Violation, ..RunFailure::default() };
            let outcome = RunOutcome {
                failure: fails(job.seed, &names).then_some(failure),
                diverged: names.split_terminator(',').map(|name| (name.to_owned(), 1)).collect(),
                cpu_seconds: 1.0,
                ..RunOutcome::default()
            };
            board.record(&job, &outcome);
        }
        board
    }

    #[test]
    fn scoreboard_blames_only_the_mutant_that_fails_alone() {
        let board = score(|seed, names| names.contains('a') && names.contains('b') || seed > 5 && names.contains('c'));
        assert_eq!(board.survivors().collect::<Vec<_>>(), ["a", "b", "d"]);
        assert_eq!((board.cpu_seconds, board.bugs.len()), (100.0, 0));
    }

    /// Like [`score`], with runs whose process dies if `dies` says so.
    fn score_with_deaths(dies: impl Fn(u64, &str) -> bool) -> Scoreboard {
        let mut board = Scoreboard::new(["a", "b", "c", "d"].map(String::from).into(), 1, Duration::from_secs(100));
        while let Some(job) = board.next_job() {
            let has_died = dies(job.seed, job.mutant.as_deref().unwrap_or_default());
            let death = RunFailure {
                kind: FailureKind::Scenario,
                name: analysis::failure::PROCESS_FAILURE.into(),
                ..RunFailure::default()
            };
            let cpu_seconds = if has_died { 0.0 } else { 1.0 };
            board
                .record(&job, &RunOutcome { failure: has_died.then_some(death), cpu_seconds, ..RunOutcome::default() });
        }
        board
    }

    #[test]
    fn scoreboard_sets_a_looping_mutant_aside_and_gives_its_time_to_the_others() {
        let board = score_with_deaths(|_, names| names.contains('c'));
        assert_eq!(board.candidates().collect::<Vec<_>>(), ["a", "b", "d"]);
        assert_eq!((board.survivors().count(), board.deaths, board.runs), (4, 3, 100));
    }

    #[test]
    fn scoreboard_sets_nothing_aside_for_a_seed_that_dies_without_mutants() {
        let board = score_with_deaths(|seed, _| seed == 2);
        assert_eq!((board.candidates().count(), board.deaths), (4, 2));
    }

    #[test]
    fn scoreboard_reports_a_bug_and_no_catch_when_run_fails_without_mutants() {
        let board = score(|seed, _| seed == 3);
        assert_eq!(board.survivors().count(), 4);
        assert_eq!(board.bugs.iter().map(|(job, _)| job.seed).collect::<Vec<_>>(), [3]);
    }
}
