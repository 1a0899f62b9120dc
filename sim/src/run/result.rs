//! Pure. The result of a run: whether it passed, what its clients experienced, and why.
//!
//! All times in seconds count from the start of the timeline, as the times in a scenario file do.

use super::{CheckedScope, describe_checks};
use crate::{
    external::ServiceSummary,
    recording::{
        FailureSubject, RecordingEntry, capture::Capture, cluster_state::ClusterState, messages::MessageCount,
        rebalances::RecordedRebalances, states::ReachedState,
    },
};
use collections::SortedMap;
use history::outcomes::{CompletedRebalance, DelaySeries, Fates, OutcomeName, Outcomes, OwnerPeriods, Scope};
use knowledge::{
    advice::LeaderCrash,
    questions::{Caveat, RunQuestions},
};
use scenario::{
    FailureKind, MissedExpectation, RunFailure, Scenario,
    assertion::{AssertionResult, AssertionSubject, AssertionVerdict},
    schedule::OmittedStep,
};
use serde::{Deserialize, Serialize};

/// The result of a run.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RunOutcome {
    /// The hash of all events.
    pub hash: String,
    /// The hash after every 1,024th event.
    pub checkpoints: Vec<String>,
    /// The number of events.
    pub events: u64,
    /// The duration of the run in virtual seconds, from the start of the first node.
    pub virtual_seconds: f64,
    /// The virtual seconds from the start of the first node to the start of the timeline.
    pub setup_seconds: f64,
    /// The failure, if the run failed.
    pub failure: Option<RunFailure>,
    /// What the violation or the failed assertion is about.
    pub subject: Option<FailureSubject>,
    /// The state of that at the failure, if the run has recorded its state. An explanation fills this in.
    pub failure_state: Option<Box<ClusterState>>,
    /// The last lines of the event log that concern a failed assertion. An explanation fills this in.
    pub failure_events: String,
    /// The result of each assertion. It is empty if the timeline did not end, as after a violation.
    pub assertions: Vec<AssertionResult>,
    /// What the clients experienced.
    pub outcomes: Outcomes,
    /// The same for each topic and each group that has expectations of its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scoped: Vec<(Scope, Outcomes)>,
    /// What became of every send, record and transaction, if the run has completed its final read.
    pub fates: Option<Fates>,
    /// The outcomes that differ from their expectations. It is empty after a violation, which ends a run early.
    pub missed: Vec<MissedExpectation>,
    /// The causes of the outcomes that are not zero, also in a run that passed. Those of missed expectations are first.
    /// An explanation fills this in, unless a service has given its own.
    pub findings: Vec<Finding>,
    /// The reasons why Kafka might do worse.
    #[serde(rename = "doubts")]
    pub questions: RunQuestions,
    /// The first crash of a leader that had acknowledged writes without waiting for its followers.
    pub leader_crash: Option<LeaderCrash>,
    /// What else limits the result, besides the open questions.
    pub caveats: Vec<Caveat>,
    /// Each optional step that did not happen, with the reason. All steps of a sweep are optional.
    pub omitted_steps: Vec<OmittedStep>,
    /// How many of those steps the fault budget withheld, by the kind of fault.
    pub withheld_faults: SortedMap<String, u64>,
    /// The partitions that could lose committed records without a bug, because the faults exceeded what they tolerate
    /// or an unclean election was permitted.
    pub unguaranteed_partitions: Vec<String>,
    /// What the invariants have seen, or `None` if they did not follow the run to its result.
    pub checked: Option<CheckedScope>,
    /// How often each exemption excused a failed check, by name.
    pub exemptions: SortedMap<String, u64>,
    /// The event log, if the run failed. An explanation fills this in.
    pub event_log: String,
    /// The number of faults started, by kind.
    pub faults: SortedMap<String, u64>,
    /// The number of leader changes, including those of internal topics.
    pub leader_changes: u64,
    /// The hit count of each coverage point and mark that was reached.
    pub reached: SortedMap<String, u64>,
    /// The abstract states of a run with a generated timeline.
    pub states: Vec<ReachedState>,
    /// Whether a mutant was enabled.
    pub has_mutant: bool,
    /// Whether the run had the checks of the self-test, and not only those of Kafka's guarantees.
    pub has_all_checks: bool,
    /// The number of times that each enabled mutant changed a value, if it ever did.
    pub diverged: SortedMap<String, u64>,
    /// A summary of the client history.
    pub history: String,
    /// The CPU time of the run's process, in seconds.
    pub cpu_seconds: f64,
    /// The events in the range `RunOptions::keep`, as text. The second word of a line is its time since the start of
    /// the first node.
    pub kept: Vec<String>,
    /// What the user's service did, if the scenario has one.
    pub service: Option<ServiceSummary>,
    /// The recording.
    #[serde(skip)]
    pub recorded: Vec<RecordingEntry>,
    /// The number of messages over time, if the recording has counted them.
    #[serde(skip)]
    pub traffic: Vec<MessageCount>,
    /// The rebalances of the groups, for the report's picture of them.
    #[serde(skip)]
    pub rebalances: RecordedRebalances,
    /// What `RunOptions::capture` has asked for.
    #[serde(skip)]
    pub capture: Capture,
    /// The times of the records, for the report's chart.
    #[serde(skip)]
    pub record_times: RecordTimes,
}

/// When the records of a run were acknowledged and consumed, in seconds and in ascending order.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RecordTimes {
    /// The acknowledgement of each record, including the lost ones.
    pub acknowledged: Vec<f64>,
    /// The first time that any consumer received each record.
    pub consumed: Vec<f64>,
    /// For each outcome that counts records, the acknowledgement of each of them.
    pub affected: SortedMap<OutcomeName, Vec<f64>>,
    /// The latencies and the lag. Their times are in nanoseconds since the start of the first node.
    pub delays: DelaySeries,
    /// Who owned which partition of each group, with times as in `delays`.
    pub owners: SortedMap<String, OwnerPeriods>,
    /// The rebalances that count as an outcome in each group, with times as in `delays`.
    pub rebalances: SortedMap<String, Vec<CompletedRebalance>>,
    /// When the longest read outage ended.
    pub read_outage_end: Option<f64>,
}

/// The explanation of an outcome.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Finding {
    /// The outcome that this explains.
    pub outcome: OutcomeName,
    /// What happened, in one sentence: `271 acknowledged records of orders-0 were lost.`
    pub summary: String,
    /// Why it happened, in a few sentences. It may be empty.
    pub cause: String,
    /// The keys of the settings that decided it, such as `session.timeout.ms`. The one that fixed its length is first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub settings: Vec<String>,
    /// The partition that was affected most, such as `orders-0`.
    pub partition: String,
    /// The broker of the decisive event.
    pub node: Option<i32>,
    /// When the first affected record was acknowledged, or the outage began.
    pub from_seconds: f64,
    /// The time of the decisive event, such as the truncation, or the end of the outage.
    pub at_seconds: f64,
}

/// Returns the end of the description of a violation, which quotes the description of its invariant. A failure has
/// one text, also in the files of a run, and the report removes this part to show it separately.
pub fn guarantee_note(guarantee: &str) -> String {
    format!(" (invariant: {guarantee})")
}

impl RunOutcome {
    /// Sets the results of the scenario's assertions. One that has failed fails the run, unless something else has.
    pub fn set_assertions(&mut self, results: Vec<AssertionResult>, scenario: &Scenario) {
        if self.failed_assertion().is_some() {
            self.failure = None;
        }
        if let Some(failed) = AssertionResult::first_failed(&results).filter(|_| self.failure.is_none()) {
            let AssertionSubject { partitions, groups } = failed.subject.clone();
            self.subject =
                failed.at_seconds.map(|_| FailureSubject { partitions, groups, ..FailureSubject::default() });
            self.failure = Some(failed.failure(scenario.duration.0.as_secs_f64(), self.faults_injected()));
        }
        self.assertions = results;
    }

    /// Returns the result of the assertion that is the failure of the run.
    pub fn failed_assertion(&self) -> Option<&AssertionResult> {
        let is_assertion = self.failure.as_ref()?.name.starts_with(AssertionResult::FAILURE_PREFIX);
        AssertionResult::first_failed(&self.assertions).filter(|_| is_assertion)
    }

    /// Returns an assertion whose command has not been executed.
    pub fn unexecuted_assertion(&self) -> Option<&AssertionResult> {
        self.assertions.iter().find(|result| result.verdict == AssertionVerdict::NotRun)
    }

    /// Returns the sentence of each caveat.
    pub fn caveat_sentences(&self) -> Vec<String> {
        self.caveats.iter().map(|caveat| caveat.sentence.clone()).collect()
    }

    /// Returns the sentence on what the invariants have checked, unless that is nothing.
    pub fn checked_sentence(&self) -> Option<String> {
        describe_checks(&[self])
    }

    /// Returns the first of these marks that the run has not reached.
    pub fn first_missed<'a>(&self, marks: &'a [String]) -> Option<&'a String> {
        marks.iter().find(|mark| !self.reached.contains_key(*mark))
    }

    /// Returns the sentence of each omitted step.
    pub fn omission_sentences(&self) -> Vec<String> {
        self.omitted_steps.iter().map(|step| step.description.clone()).collect()
    }

    /// Returns whether the run is `ok`: it has not failed, no open question concerns an expectation, no input is
    /// pending, and every command has been executed.
    pub fn has_passed(&self) -> bool {
        let is_open = !self.questions.open.is_empty() || self.pending().is_some();
        self.failure.is_none() && !is_open && self.unexecuted_assertion().is_none()
    }

    /// Returns the input that the user's service had neither finished nor lost at the end, as a clause.
    pub fn pending(&self) -> Option<&str> {
        self.service.as_ref()?.pending.as_deref()
    }

    /// Returns what the runs have in common that show the same mistake of a service. It is empty for other runs.
    pub fn cause_key(&self) -> &str {
        self.service.as_ref().map_or("", |summary| &summary.cause_key)
    }

    /// Returns whether the run has met its expectations, but Kafka might not, or its service has not finished.
    pub fn is_inconclusive(&self) -> bool {
        self.failure.is_none() && !self.has_passed()
    }

    /// Returns whether the run has a hash, which it lacks if its process has died.
    pub fn has_hash(&self) -> bool {
        !self.hash.is_empty()
    }

    /// Returns the number of violated invariants. The first violation ends a run, so there is at most one.
    pub fn violations(&self) -> u64 {
        u64::from(self.failure.as_ref().is_some_and(|failure| failure.kind == FailureKind::Violation))
    }

    /// Returns the number of faults that started. A step counts once for each of its nodes and repetitions.
    pub fn faults_injected(&self) -> u64 {
        self.faults.values().sum()
    }

    /// Returns the result in one sentence, which says whose failure it is.
    pub fn verdict(&self) -> String {
        match self.failure {
            Some(_) => self.headline(),
            None if self.is_inconclusive() => format!("Inconclusive: {}", self.headline()),
            None => format!("Passed: {}", self.headline()),
        }
    }

    /// Returns the verdict for a page that has the status beside it: without `Passed:` or `Inconclusive:`.
    pub fn headline(&self) -> String {
        if let Some(pending) = self.pending().filter(|_| self.failure.is_none()) {
            return format!("at the end, {pending}.");
        }
        if let Some(result) = self.unexecuted_assertion().filter(|_| self.failure.is_none()) {
            return format!("the {} was not executed.", result.assertion);
        }
        if self.is_inconclusive() && self.questions.open.iter().any(knowledge::differences::replaces_missed_limits) {
            return "the run misses a limit, but does not show that your cluster would.".into();
        }
        if self.is_inconclusive() {
            return "every outcome is as expected, but the run does not show that it would be on your cluster.".into();
        }
        let Some(RunFailure { kind, name, what, at_seconds, .. }) = &self.failure else {
            let assertions = if self.assertions.is_empty() { "" } else { " every assertion held," };
            return format!("gregor kept Kafka's guarantees,{assertions} and every outcome is as expected.");
        };
        if self.failed_assertion().is_some() {
            return format!("An assertion fails: {}.", what.trim_end_matches('.'));
        }
        match kind {
            FailureKind::Violation if self.has_mutant => {
                format!("Found with an injected bug: {name} at {at_seconds:.1} s: {what}.")
            }
            FailureKind::Violation => format!("Bug in gregor: {name} at {at_seconds:.1} s: {what}."),
            FailureKind::Scenario if name == crate::external::UNUSABLE => {
                format!("The service cannot be tested: {what}.")
            }
            FailureKind::Scenario => format!("The scenario did not run as written: {what}."),
            FailureKind::Expectation => format!("This configuration misses an expectation: {what}."),
            FailureKind::Service => format!("The service failed: {what}."),
        }
    }
}
