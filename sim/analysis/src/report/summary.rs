//! Pure. The summary of a run, written to `run.json` in the run's directory.

use collections::SortedMap;
use history::outcomes::{Outcomes, Scope};
use knowledge::questions::RunQuestions;
use scenario::{Variant, assertion::AssertionResult};
use serde::{Deserialize, Serialize};
use sim::{
    built_in,
    external::ServiceSummary,
    recording::{FailureSubject, cluster_state::ClusterState},
    run::{Finding, RunFailure, RunOutcome},
    search::token::{ReplayToken, SimJob},
};
use std::hash::Hasher;

/// The contents of `run.json`: how to replay the run, its result, and its statistics.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RunSummary {
    /// The argument to pass to `gregor sim replay`.
    pub token: String,
    /// Where the scenario came from: `swarm`, the name of a built-in scenario, or a file. A replay does not read it.
    pub source: String,
    /// The scenario's title, which states the property that it tests.
    pub title: String,
    /// The seed.
    pub seed: u64,
    /// The combination of the file's matrix, such as `producer.acks=1`.
    pub variant: Option<String>,
    /// The mutant that was enabled, if any.
    pub mutant: Option<String>,
    /// The digest of the source code that ran.
    pub code_version: String,
    /// The Git commit of that code. It is empty if it is unknown, or if the code had uncommitted changes.
    pub commit: String,
    /// The target for which the code was compiled, such as `aarch64-apple-darwin`.
    pub target: String,
    /// The compiler, such as `rustc 1.95.0`.
    pub compiler: String,
    /// The [`digest`] of the copy of the scenario in the run's directory.
    pub scenario_digest: String,
    /// What shows that the directory was written by a run on this machine, and has not been downloaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stamp: Option<String>,
    /// The trace hash over all events.
    pub hash: String,
    /// The result in one sentence.
    pub verdict: String,
    /// What the invariants have checked, in one sentence.
    #[serde(default)]
    pub checked: Option<String>,
    /// The failure, if the run failed.
    pub failure: Option<RunFailure>,
    /// What the violation or the failed assertion is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<FailureSubject>,
    /// The state of that at the failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure_state: Option<Box<ClusterState>>,
    /// The result of each assertion.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub assertions: Vec<AssertionResult>,
    /// What the clients experienced.
    pub outcomes: Outcomes,
    /// The same for each topic and each group that has expectations of its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scoped: Vec<(Scope, Outcomes)>,
    /// The causes of the outcomes that are not zero.
    pub findings: Vec<Finding>,
    /// The reasons why Kafka might do worse.
    pub questions: RunQuestions,
    /// What else limits the result.
    pub caveats: Vec<String>,
    /// The number of events in the trace.
    pub events: u64,
    /// The duration of the run, in virtual seconds.
    pub virtual_seconds: f64,
    /// The client history, summarized as counts of operation outcomes.
    pub history: String,
    /// The number of injected faults, by kind.
    pub faults: SortedMap<String, u64>,
    /// The hit count of each coverage point and mark that was reached.
    pub reached: SortedMap<String, u64>,
    /// What the user's service did, if the scenario has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceSummary>,
}

impl RunSummary {
    /// Summarizes a job that this binary ran. The digest of the scenario is empty until a copy is written.
    pub fn of(job: &SimJob, variant: &Variant, outcome: &RunOutcome) -> Self {
        let checkout = built_in::checkout();
        let platform = built_in::platform();
        Self {
            token: ReplayToken::of(job).to_string(),
            source: job.source.clone(),
            title: variant.scenario.title.clone(),
            seed: job.seed,
            variant: variant.name.clone(),
            mutant: job.mutant.clone(),
            code_version: built_in::code_version().into(),
            commit: if checkout.is_modified { String::new() } else { checkout.commit.into() },
            target: platform.target.into(),
            compiler: platform.compiler.into(),
            scenario_digest: String::new(),
            stamp: None,
            hash: outcome.hash.clone(),
            verdict: outcome.verdict(),
            checked: outcome.checked_sentence(),
            failure: outcome.failure.clone(),
            subject: outcome.subject.clone(),
            failure_state: outcome.failure_state.clone(),
            assertions: outcome.assertions.clone(),
            outcomes: outcome.outcomes,
            scoped: outcome.scoped.clone(),
            findings: outcome.findings.clone(),
            questions: outcome.questions.clone(),
            caveats: outcome.caveat_sentences(),
            events: outcome.events,
            virtual_seconds: outcome.virtual_seconds,
            history: outcome.history.clone(),
            faults: outcome.faults.clone(),
            reached: outcome.reached.clone(),
            service: outcome.service.clone(),
        }
    }
}

/// Returns a digest that shows whether a text was edited. It ignores the kind of line ending, which Git may convert.
pub fn digest(text: &str) -> String {
    let mut hasher = fnv::FnvHasher::default();
    hasher.write(text.replace("\r\n", "\n").as_bytes());
    format!("{:016x}", hasher.finish())
}
