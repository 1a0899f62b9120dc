//! Pure. The summary of a run, written to `run.json` in the run's directory.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The contents of `run.json`: how to replay the run, how it failed if it did, and its statistics.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RunSummary {
    /// The argument to pass to `gregor sim replay`.
    pub token: String,
    /// The source of the scenario: `swarm`, the name of a built-in scenario, or a file path.
    pub source: String,
    /// The scenario's title, which states the property that it tests.
    pub title: String,
    /// The seed, in hexadecimal.
    pub seed: String,
    /// The mutant that was enabled, if any.
    pub mutant: Option<String>,
    /// The digest of the source code that ran.
    pub code_version: String,
    /// The cause of the failure: the name of the violated invariant, or `expectation`, `panic`, `deadlock` or `stuck`.
    pub invariant: Option<String>,
    /// The one-line description of the violated invariant.
    pub invariant_description: Option<String>,
    /// The failure message; for a violation, the two observations that contradict each other.
    pub message: Option<String>,
    /// The time of the failure, in virtual seconds since the start of the run.
    pub at_seconds: Option<f64>,
    /// The trace hash over all events.
    pub hash: String,
    /// The number of events in the trace.
    pub events: u64,
    /// The duration of the run, in virtual seconds.
    pub virtual_seconds: f64,
    /// The number of partition leader changes.
    pub leader_changes: u64,
    /// The client history, summarized as counts of operation outcomes.
    pub history: String,
    /// The number of injected faults, by kind.
    pub faults: BTreeMap<String, u64>,
    /// The hit count of each coverage point that was reached.
    pub reached: BTreeMap<String, u64>,
}

impl RunSummary {
    /// Summarizes a job that this binary ran. `title` is the title of its scenario.
    pub fn of(job: &crate::search::token::SimJob, title: &str, outcome: &crate::run::RunOutcome) -> Self {
        let failure = outcome.failure.as_ref();
        let name = failure.map(|failure| failure.invariant.clone());
        let all = crate::invariants::all();
        let violated = all.iter().find(|invariant| Some(invariant.name()) == name.as_deref());
        Self {
            token: crate::search::token::ReplayToken::of(job).to_string(),
            source: job.source.clone(),
            title: title.into(),
            seed: format!("{:x}", job.seed),
            mutant: job.mutant.clone(),
            code_version: crate::search::token::CODE_VERSION.into(),
            invariant_description: violated.map(|invariant| invariant.description().to_owned()),
            invariant: name,
            message: failure.map(|failure| failure.what.clone()),
            at_seconds: failure.map(|failure| failure.at_seconds),
            hash: outcome.hash.clone(),
            events: outcome.events,
            virtual_seconds: outcome.virtual_seconds,
            leader_changes: outcome.leader_changes,
            history: outcome.history.clone(),
            faults: outcome.faults.clone(),
            reached: outcome.reached.clone(),
        }
    }
}
