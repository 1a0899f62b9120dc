//! Pure. What a run has shown about an assertion.

use crate::{FailureKind, RunFailure};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Whether an assertion has held.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AssertionVerdict {
    /// It was evaluated, and held.
    Passed,
    /// It was evaluated, and did not hold.
    Failed,
    /// Its window never opened or was cut short, or its subject never existed. That fails the run too.
    NotEvaluated,
    /// The same in a run with random faults, which need not bring about its window. One run of the sweep must.
    Unused,
    /// Its command has not been executed, so the run is inconclusive.
    #[default]
    NotRun,
}

/// What the values that have decided an assertion belong to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssertionSubject {
    /// The names of the partitions.
    pub partitions: Vec<String>,
    /// The ids of the groups.
    pub groups: Vec<String>,
}

/// When an assertion applied and when its condition was as required, in seconds of the timeline.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AssertionLane {
    /// The windows.
    pub windows: Vec<(f64, f64)>,
    /// The periods in which the condition held, or for `never`, did not hold. They also lie outside the windows.
    pub met: Vec<(f64, f64)>,
}

/// The result of one assertion in one run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AssertionResult {
    /// The assertion, as one line.
    pub assertion: String,
    /// Whether it has held.
    pub verdict: AssertionVerdict,
    /// What the run has shown: `held from 6.0 s to 35.1 s`, or `at 7.1 s, isr(orders-0) was [1]`.
    pub observed: String,
    /// The moment at which it failed, in seconds of the timeline.
    pub at_seconds: Option<f64>,
    /// For a deadline that was met: the longest time from the start of a window until the condition held for good.
    pub took_seconds: Option<f64>,
    /// What the values belong to with which it failed.
    pub subject: AssertionSubject,
    /// Whether the condition was as required at any time of the run.
    pub has_been_met: bool,
    /// The last lines that its command has printed.
    pub output: Vec<String>,
    /// What the report draws.
    #[serde(skip)]
    pub lane: AssertionLane,
}

impl fmt::Display for AssertionResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.assertion, self.observed)
    }
}

impl AssertionResult {
    /// The start of the name of a failure that an assertion has caused. The assertion follows it.
    pub const FAILURE_PREFIX: &str = "assert ";

    /// Returns whether it fails its run.
    pub fn has_failed(&self) -> bool {
        matches!(self.verdict, AssertionVerdict::Failed | AssertionVerdict::NotEvaluated)
    }

    /// Returns the result that fails a run: the one that failed first, or else the first that was not evaluated.
    pub fn first_failed(results: &[Self]) -> Option<&Self> {
        let time = |result: &Self| result.at_seconds.unwrap_or(f64::INFINITY);
        let failed = results.iter().filter(|result| result.verdict == AssertionVerdict::Failed);
        failed.min_by(|one, other| time(one).total_cmp(&time(other))).or(results.iter().find(|it| it.has_failed()))
    }

    /// Returns the failure of a run with this result, which has ended at `end_seconds` after so many `faults`.
    pub fn failure(&self, end_seconds: f64, faults: u64) -> RunFailure {
        let is_evaluated = self.verdict == AssertionVerdict::Failed;
        RunFailure {
            kind: if is_evaluated { FailureKind::Expectation } else { FailureKind::Scenario },
            name: format!("{}{}", Self::FAILURE_PREFIX, self.assertion),
            what: self.to_string(),
            at_seconds: self.at_seconds.unwrap_or(end_seconds),
            after_faults: faults,
        }
    }
}
