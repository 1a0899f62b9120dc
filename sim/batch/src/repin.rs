//! Pure. The search for new seeds for stale pins. A pin is a mutant that a scenario must catch with one of its seeds.
//!
//! Each pin first tries the scenario's own seeds, and then new ones. A seed catches the mutant if its run fails with
//! the mutant and passes without it. The pin that has used the least CPU time runs next, so a pin that few seeds catch
//! does not hold up the others.

pub mod marks;

use collections::SortedMap;
use scenario::Scenario;
use serde::Deserialize;
use sim::{
    run::{FailureKind, RunFailure, RunOutcome},
    search::token::SimJob,
};
use std::{collections::VecDeque, ops::Range};

/// Returns the failure with which a run catches its mutant: a violation or a missed expectation. A step that did not
/// happen, or a process that died, says nothing about the mutant.
pub fn catching_failure(outcome: &RunOutcome) -> Option<&RunFailure> {
    outcome.failure.as_ref().filter(|failure| matches!(failure.kind, FailureKind::Violation | FailureKind::Expectation))
}

/// What the search has learned about one seed of a pin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PinFinding {
    /// The scenario, the seed and the pinned mutant.
    pub job: SimJob,
    /// What the seed means for the pin.
    pub verdict: SeedVerdict,
    /// The name of the failure, as in [`RunFailure::name`].
    pub failure: String,
}

/// The meaning of a seed whose run fails with the pinned mutant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeedVerdict {
    /// The seed is one of the scenario's, and still catches the mutant.
    Holds,
    /// The seed catches the mutant, and none of the scenario's does.
    Repairs,
    /// The run also fails without the mutant. If the seed is one of the scenario's, the pin's search ends, because a
    /// new seed would hide the failure.
    FailsWithoutMutant,
}

/// The state of the search for one pin.
#[derive(Debug)]
pub struct PinSearch {
    /// The scenario, as in [`SimJob::source`].
    pub source: String,
    /// The pinned mutant.
    pub mutant: String,
    /// The new seeds that have not been tried.
    pub untried: Range<u64>,
    /// The number of finished runs with the mutant.
    pub runs: usize,
    /// The number of those runs in which the mutant changed a value.
    pub diverged_runs: usize,
    /// The verdict that ended the search, if one did.
    pub verdict: Option<SeedVerdict>,
    marks: Vec<String>,
    own_seeds: Vec<u64>,
    started: usize,
    cpu_seconds: f64,
    /// The name of the failure of each seed that awaits its run without the mutant.
    unverified: SortedMap<u64, String>,
}

impl PinSearch {
    fn job(&self, seed: u64) -> SimJob {
        SimJob::of_self_test(self.source.clone(), seed, Some(self.mutant.clone()))
    }

    fn next_seed(&self, may_try_new_seeds: bool) -> Option<u64> {
        if self.verdict.is_some() || !self.unverified.is_empty() {
            return None;
        }
        if self.runs < self.own_seeds.len() {
            return self.own_seeds.get(self.started).copied();
        }
        self.untried.clone().find(|seed| !self.own_seeds.contains(seed)).filter(|_| may_try_new_seeds)
    }

    /// Judges a seed by its run without the mutant, if this pin was waiting for that run.
    fn verify(&mut self, seed: u64, outcome: &RunOutcome) -> Option<PinFinding> {
        let caught_by = self.unverified.remove(&seed)?;
        let is_own = self.own_seeds.contains(&seed);
        self.cpu_seconds += outcome.cpu_seconds;
        let (verdict, failure) = match &outcome.failure {
            Some(failure) => (SeedVerdict::FailsWithoutMutant, failure.name.clone()),
            None if is_own => (SeedVerdict::Holds, caught_by),
            // As one of the scenario's seeds, it would fail.
            None if outcome.first_missed(&self.marks).is_some() => return None,
            None => (SeedVerdict::Repairs, caught_by),
        };
        if is_own || verdict == SeedVerdict::Repairs {
            self.verdict = Some(verdict);
        }
        Some(PinFinding { job: self.job(seed), verdict, failure })
    }
}

/// Schedules the runs of many pins. The caller executes the jobs, any number at a time, and records their outcomes.
#[derive(Debug, Default)]
pub struct RepinScheduler {
    pins: Vec<PinSearch>,
    verifications: VecDeque<SimJob>,
}

impl RepinScheduler {
    /// Adds the pins of a scenario. Those that are stale will try `new_seeds`.
    pub fn add(&mut self, source: &str, scenario: &Scenario, new_seeds: Range<u64>) {
        self.pins.extend(scenario.pins.iter().map(|mutant| PinSearch {
            source: source.to_owned(),
            mutant: mutant.clone(),
            untried: new_seeds.clone(),
            runs: 0,
            diverged_runs: 0,
            verdict: None,
            marks: scenario.marks.clone(),
            own_seeds: scenario.seeds_or_default(),
            started: 0,
            cpu_seconds: 0.0,
            unverified: SortedMap::new(),
        }));
    }

    /// Returns all pins, in the order in which they were added.
    pub fn pins(&self) -> &[PinSearch] {
        &self.pins
    }

    /// Returns the next job, or `None` if there is none until another outcome is recorded.
    pub fn next_job(&mut self, may_try_new_seeds: bool) -> Option<SimJob> {
        if let Some(job) = self.verifications.pop_front() {
            return Some(job);
        }
        // A pin's second concurrent run is wasted if the first catches the mutant, so idle pins go first.
        let running = |pin: &PinSearch| pin.started - pin.runs;
        let ready = self.pins.iter_mut().filter_map(|pin| Some((pin.next_seed(may_try_new_seeds)?, pin)));
        let (seed, pin) = ready.min_by(|(_, one), (_, other)| {
            running(one).cmp(&running(other)).then(one.cpu_seconds.total_cmp(&other.cpu_seconds))
        })?;
        if pin.started >= pin.own_seeds.len() {
            pin.untried.start = seed + 1;
        }
        pin.started += 1;
        Some(pin.job(seed))
    }

    /// Records the outcome of a job from [`Self::next_job`], and returns what it proves.
    pub fn record(&mut self, job: &SimJob, outcome: &RunOutcome) -> Option<PinFinding> {
        let mut open = self.pins.iter_mut().filter(|pin| pin.source == job.source && pin.verdict.is_none());
        let Some(mutant) = &job.mutant else { return open.find_map(|pin| pin.verify(job.seed, outcome)) };
        let pin = open.find(|pin| pin.mutant == *mutant)?;
        pin.runs += 1;
        pin.diverged_runs += usize::from(!outcome.diverged.is_empty());
        pin.cpu_seconds += outcome.cpu_seconds;
        if let Some(failure) = catching_failure(outcome) {
            pin.unverified.insert(job.seed, failure.name.clone());
            self.verifications.push_back(SimJob { mutant: None, ..job.clone() });
        }
        None
    }
}

/// The keys of a scenario file on which a change of its seeds depends.
#[derive(Deserialize)]
struct Positions {
    seeds: Option<toml::Spanned<Vec<toml::Spanned<u64>>>>,
    #[serde(default)]
    pins: Vec<String>,
}

/// Returns the text of a scenario file with the seed `new` in place of `old`, and everything else as it was.
///
/// # Errors
/// Returns a message if the text is not TOML, or does not have that seed.
pub fn with_seed_replaced(text: &str, old: u64, new: u64) -> Result<String, String> {
    let positions: Positions = toml::from_str(text).map_err(|error| error.to_string())?;
    let Some(list) = positions.seeds else { return Ok(format!("seeds = [{new}]\n{text}")) };

    let mut text = text.to_owned();
    match list.get_ref().iter().find(|seed| *seed.get_ref() == old) {
        Some(seed) => text.replace_range(seed.span(), &new.to_string()),
        None if list.get_ref().is_empty() => text.replace_range(list.span(), &format!("[{new}]")),
        None => return Err(format!("the file no longer has seed {old}")),
    }
    Ok(text)
}

/// Returns the text of a scenario file with `seed` among its seeds, and everything else as it was.
///
/// The seed replaces the only seed of a scenario with one pin. Otherwise it is appended, because the other seeds may
/// catch other mutants.
///
/// # Errors
/// Returns a message if the text is not TOML, or its seeds are not numbers.
pub fn with_seed(text: &str, seed: u64) -> Result<String, String> {
    let positions: Positions = toml::from_str(text).map_err(|error| error.to_string())?;
    let stated = positions.seeds.iter().flat_map(|list| list.get_ref()).map(|seed| *seed.get_ref()).collect();
    let mut seeds = Scenario { seeds: stated, ..Scenario::default() }.seeds_or_default();
    if seeds.contains(&seed) {
        return Ok(text.to_owned());
    }
    seeds.push(seed);
    let Some(list) = positions.seeds else { return Ok(format!("seeds = {seeds:?}\n{text}")) };
    let mut text = text.to_owned();
    match list.get_ref().as_slice() {
        [] => text.replace_range(list.span(), &format!("{seeds:?}")),
        [only] if positions.pins.len() == 1 => text.replace_range(only.span(), &seed.to_string()),
        [.., last] => text.insert_str(last.span().end, &format!(", {seed}")),
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::{SeedVerdict::*, *};

    fn file(seeds: &str, pins: usize) -> String {
        let pins: Vec<_> = sim::mutants::all().take(pins).map(|mutant| mutant.name).collect();
        format!("{seeds}title = 'seeds = [7]' # Why.\npins = {pins:?}\nduration = '1s'\n[[topic]]\nname = 'orders'\n")
    }

    /// Returns a scheduler whose scenarios each have one pin and seed 7, and may try seeds 1 to 9.
    fn scheduler(sources: &[&str]) -> RepinScheduler {
        let scenario = Scenario::parse(&file("seeds = [7]\n", 1)).unwrap();
        let mut scheduler = RepinScheduler::default();
        sources.iter().for_each(|source| scheduler.add(source, &scenario, 1..10));
        scheduler
    }

    fn outcome(fails: bool) -> RunOutcome {
        RunOutcome { failure: fails.then(RunFailure::default), cpu_seconds: 1.0, ..RunOutcome::default() }
    }

    /// Returns the runs of a search, with `+` for the mutant, and its findings.
    fn search(sources: &[&str], fails: impl Fn(&SimJob) -> bool) -> (String, Vec<(u64, SeedVerdict)>) {
        let mut scheduler = scheduler(sources);
        let mut runs = Vec::new();
        let mut findings = Vec::new();
        while let Some(job) = scheduler.next_job(true) {
            runs.push(format!("{}{}{}", job.source, job.seed, if job.mutant.is_some() { "+" } else { "" }));
            findings.extend(scheduler.record(&job, &outcome(fails(&job))).map(|found| (found.job.seed, found.verdict)));
        }
        (runs.join(" "), findings)
    }

    #[test]
    fn pin_tries_no_new_seed_when_own_seed_catches() {
        assert_eq!(search(&["a"], |job| job.mutant.is_some()), ("a7+ a7".into(), vec![(7, Holds)]));
    }

    #[test]
    fn mutant_is_caught_by_violation_or_expectation_but_not_by_omitted_step() {
        let catches = |kind| {
            let failure = Some(RunFailure { kind, ..RunFailure::default() });
            catching_failure(&RunOutcome { failure, ..RunOutcome::default() }).is_some()
        };
        let kinds = [FailureKind::Violation, FailureKind::Expectation, FailureKind::Scenario];
        assert_eq!(kinds.map(catches), [true, true, false]);
    }

    #[test]
    fn pins_take_turns_until_caught_or_out_of_seeds() {
        let (runs, findings) = search(&["a", "b"], |job| job.source == "b" && job.seed == 2 && job.mutant.is_some());
        assert_eq!(runs, "a7+ b7+ a1+ b1+ a2+ b2+ b2 a3+ a4+ a5+ a6+ a8+ a9+");
        assert_eq!(findings, [(2, Repairs)]);
    }

    #[test]
    fn new_seed_is_skipped_when_it_fails_without_mutant() {
        let (_, findings) = search(&["a"], |job| job.seed == 1 || (job.seed == 3 && job.mutant.is_some()));
        assert_eq!(findings, [(1, FailsWithoutMutant), (3, Repairs)]);
    }

    #[test]
    fn own_seed_is_kept_when_it_fails_without_mutant() {
        let (_, findings) = search(&["a"], |job| job.seed == 7 || job.mutant.is_some());
        assert_eq!(findings, [(7, FailsWithoutMutant)]);
    }

    #[test]
    fn concurrent_hits_repair_pin_once_even_after_time_limit() {
        let mut scheduler = scheduler(&["a"]);
        let own = scheduler.next_job(false).unwrap();
        assert_eq!(scheduler.next_job(true), None, "the pin may not be stale");
        scheduler.record(&own, &outcome(false));
        assert_eq!(scheduler.next_job(false), None);
        for job in [scheduler.next_job(true).unwrap(), scheduler.next_job(true).unwrap()] {
            scheduler.record(&job, &outcome(true));
        }
        let mut repairs = Vec::new();
        while let Some(job) = scheduler.next_job(false) {
            repairs.extend(scheduler.record(&job, &outcome(false)).map(|found| found.job.seed));
        }
        assert_eq!(repairs, [1]);
    }

    #[test]
    fn with_seed_changes_only_the_seeds() {
        for (before, pins, after) in [
            ("seeds = [7] # Rare.\n", 1, "seeds = [42] # Rare.\n"),
            ("seeds = [7]\n", 2, "seeds = [7, 42]\n"),
            ("seeds = [7, 42]\n", 2, "seeds = [7, 42]\n"),
            ("seeds = [\n1, # Slow.\n2,\n]\n", 1, "seeds = [\n1, # Slow.\n2, 42,\n]\n"),
            ("seeds = []\n", 1, "seeds = [1, 42]\n"),
            ("", 1, "seeds = [1, 42]\n"),
        ] {
            assert_eq!(with_seed(&file(before, pins), 42), Ok(file(after, pins)));
        }
    }

    #[test]
    fn replacement_changes_only_the_stale_seed() {
        for (before, after) in [
            ("seeds = [7, 1, 11] # Rare.\n", "seeds = [7, 42, 11] # Rare.\n"),
            ("seeds = []\n", "seeds = [42]\n"),
            ("", "seeds = [42]\n"),
        ] {
            assert_eq!(with_seed_replaced(&file(before, 0), 1, 42), Ok(file(after, 0)));
        }
        assert_eq!(with_seed_replaced(&file("seeds = [7]\n", 0), 1, 42), Err("the file no longer has seed 1".into()));
    }
}
