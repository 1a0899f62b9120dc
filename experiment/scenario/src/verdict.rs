//! Pure. The verdict of a run, simulated or real.

use crate::{MissedExpectation, Scenario, schedule::OmittedStep};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The name of the failure of a run in which a required step did not happen.
pub const OMITTED_STEP: &str = "step";

/// Whose failure a failed run is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureKind {
    /// gregor has a bug: it violated an invariant, panicked or got stuck.
    #[default]
    Violation,
    /// The run did not do what the file says: a step did not happen, or a topic could not be created.
    Scenario,
    /// The clients experienced something that the scenario does not allow.
    Expectation,
    /// The user's service broke its promise.
    Service,
}

/// The reason why a run failed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RunFailure {
    /// Whose failure it is.
    pub kind: FailureKind,
    /// What two runs that fail in the same way have in common: the name of the violated invariant; `panic`,
    /// `deadlock`, `time-limit`, `stuck` or `accounting`; `setup`, `step` or `mark`; the key of the first missed
    /// expectation; or `assert` and the assertion that failed. A user's service fails with `lost`, `duplicated`, `reordered`, `aborted_read`,
    /// `check`, `stalled`, `unfinished` or the key of a missed expectation.
    pub name: String,
    /// A description of the failure.
    pub what: String,
    /// The time of the failure.
    pub at_seconds: f64,
    /// The number of faults that had started.
    pub after_faults: u64,
}

impl RunFailure {
    /// Adds what has kept the run from finishing after this failure, as a clause.
    #[must_use]
    pub fn followed_by(self, later: &str) -> Self {
        Self { what: format!("{}. After that, the run did not finish: {later}", self.what), ..self }
    }
}

/// What a verdict depends on, in the order of precedence.
#[derive(Debug, Default)]
pub struct RunEvidence<'a> {
    /// The first violated invariant: its name, a description, and its time in seconds.
    pub violation: Option<(&'a str, String, f64)>,
    /// Why the cluster rejected the scenario.
    pub setup_error: Option<&'a str>,
    /// The steps that did not happen, in order of time.
    pub omitted: &'a [OmittedStep],
    /// The outcomes that differ from their expectations.
    pub missed: &'a [MissedExpectation],
    /// How long the cluster took to recover after the faults had ended.
    pub recovery_time: Duration,
    /// The end of the run, in seconds since the start of the timeline.
    pub end_seconds: f64,
    /// The number of faults that started.
    pub faults: u64,
}

impl RunEvidence<'_> {
    /// Returns the optional steps that did not happen.
    pub fn optional_steps(&self) -> Vec<OmittedStep> {
        self.omitted.iter().filter(|step| step.is_optional).cloned().collect()
    }

    /// Returns the failure of a run, or `None` if it passed.
    pub fn verdict(&self, scenario: &Scenario) -> Option<RunFailure> {
        let (kind, name, what, at_seconds) = if let Some((name, what, at)) = &self.violation {
            (FailureKind::Violation, *name, what.clone(), *at)
        } else if let Some(why) = self.setup_error {
            (FailureKind::Scenario, "setup", why.into(), 0.0)
        } else if let [first, rest @ ..] = &Vec::from_iter(self.omitted.iter().filter(|step| !step.is_optional))[..] {
            let more = if rest.is_empty() { String::new() } else { format!(" (and {} more)", rest.len()) };
            let what = format!("{}{more}; change it, or allow this with optional = true", first.description);
            (FailureKind::Scenario, OMITTED_STEP, what, first.at_seconds)
        } else if let Some(first) = self.missed.first() {
            let what = self.missed.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
            (FailureKind::Expectation, first.name.key(), what, self.end_seconds)
        } else {
            (FailureKind::Expectation, "settles_within", scenario.late_recovery(self.recovery_time)?, self.end_seconds)
        };
        Some(RunFailure { kind, name: name.into(), what, at_seconds, after_faults: self.faults })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Bounds;
    use history::outcomes::OutcomeName;

    #[test]
    fn verdict_names_first_failure_in_order_of_precedence() {
        let kind = crate::schedule::OmissionKind::Skipped;
        let step =
            |is_optional| OmittedStep { step: 0, kind, at_seconds: 0.0, is_optional, description: String::new() };
        let omitted = [step(true), step(false)];
        let missed =
            [MissedExpectation { name: OutcomeName::Lost, actual: Some(1), expected: Bounds::exactly(0), scope: None }];
        let name = |fixed: usize| {
            let evidence = RunEvidence {
                violation: (fixed < 1).then(|| ("invariant", String::new(), 0.0)),
                setup_error: (fixed < 2).then_some(""),
                omitted: &omitted[..if fixed < 3 { 2 } else { 1 }],
                missed: &missed[..usize::from(fixed < 4)],
                ..RunEvidence::default()
            };
            evidence.verdict(&Scenario::default()).map_or("ok".into(), |failure| failure.name)
        };
        assert_eq!([0, 1, 2, 3, 4].map(name), ["invariant", "setup", "step", "lost", "ok"]);
    }
}
