//! Pure. Finds what a reader needs about the failure of a run: its moment, the state then, and what led there.

use crate::event_log::{LineKind, event_lines, format_event_log, format_lines};
use collections::SortedSet;
use history::outcomes::OutcomeName::{Lag, Lost, Offline, ReadOutage, WriteOutage};
use scenario::{Bounds, Scenario, assertion::Assertion};
use sim::{
    event::FIRST_CLIENT,
    recording::{
        FailureSubject, RecordedEvent, SIMULATOR, cluster_state::ClusterState, filter::RunFilter, names::HostNames,
    },
    run::{FailureKind, Finding, RunFailure, RunOutcome},
    time::{SimTime, in_seconds},
};
use std::{ops::Range, time::Duration};

/// The name of the failure of a run whose process crashed or was killed.
pub const PROCESS_FAILURE: &str = "process";

/// Returns the failure of a run whose process ended without a result.
pub fn process_failure(outcome: &RunOutcome) -> Option<&RunFailure> {
    outcome.failure.as_ref().filter(|failure| failure.name == PROCESS_FAILURE)
}

/// A failed assertion is shown with so many of the last faults and operations, and so many of the last decisions.
const FAULTS_MAX: usize = 4;
const DECISIONS_MAX: usize = 8;
/// How far the detail of a recording reaches before and after its focus.
const DETAIL_BEFORE: Duration = Duration::from_secs(2);
const DETAIL_AFTER: Duration = Duration::from_millis(500);
/// A time that was converted to seconds and back may be off by less than this.
const CONVERSION_ERROR: Duration = Duration::from_nanos(10);

/// Adds the event log of a failed run to its outcome, and the state and the last events of the failure's subject.
pub(crate) fn describe(scenario: &Scenario, outcome: &mut RunOutcome) {
    let names = HostNames::of(scenario);
    let Some(failure) = &outcome.failure else { return };
    outcome.event_log = format_event_log(&outcome.recorded, &names, &RunFilter::default());

    let Some(subject) = &outcome.subject else { return };
    let at = time_of(outcome, failure.at_seconds) + CONVERSION_ERROR;
    let state = ClusterState::after(outcome.recorded.iter().take_while(|entry| entry.at <= at));
    outcome.failure_state = (state != ClusterState::default()).then(|| Box::new(state.about(subject)));
    if outcome.failed_assertion().is_some() {
        outcome.failure_events = last_events(outcome, &names, subject, failure.at_seconds);
    }
}

fn time_of(outcome: &RunOutcome, seconds: f64) -> SimTime {
    SimTime::from_nanos(((outcome.setup_seconds + seconds) * 1e9).round() as u64)
}

/// Returns the last faults, and the last decisions about a subject, as lines of the event log.
fn last_events(outcome: &RunOutcome, names: &HostNames, subject: &FailureSubject, seconds: f64) -> String {
    let group = subject.groups.first().cloned();
    let partition = subject.partitions.first().filter(|_| group.is_none()).cloned();
    let to_seconds = Some(seconds + in_seconds(CONVERSION_ERROR));
    let filter = RunFilter { to_seconds, partition, group, ..RunFilter::default() };

    let mut lines = event_lines(&outcome.recorded, names, &filter);
    let mut room = [FAULTS_MAX, DECISIONS_MAX];
    lines.reverse();
    // Of a client's retries, only the last remains.
    let mut seen = SortedSet::new();
    lines.retain(|line| line.node < FIRST_CLIENT || seen.insert((line.node, line.text.replace(char::is_numeric, ""))));
    lines.retain(|line| {
        let is_step = line.kind == LineKind::Fault || (line.kind == LineKind::Event && line.node == SIMULATOR);
        let room = &mut room[usize::from(!is_step)];
        room.checked_sub(1).map(|left| *room = left).is_some()
    });
    lines.reverse();
    format_lines(&lines)
}

/// Returns the assertion of the scenario that is the failure of its run.
pub fn failed_assertion<'a>(scenario: &'a Scenario, outcome: &RunOutcome) -> Option<&'a Assertion> {
    let result = outcome.failed_assertion()?;
    scenario.assertions.iter().find(|assertion| assertion.to_string() == result.assertion)
}

/// Returns the scenario with a limit on the lag, if its failed assertion is about that. Only a lag beyond a limit has a
/// finding.
pub(crate) fn with_asserted_lag(scenario: &Scenario, outcome: &RunOutcome) -> Scenario {
    let mut limited = scenario.clone();
    if failed_assertion(scenario, outcome).is_some_and(|assertion| assertion.related_outcomes().contains(&Lag)) {
        limited.expect.set(Lag, Some(Bounds::exactly(0)));
    }
    limited
}

/// Returns the findings that explain why a run has failed: those of its missed expectations, and those that have the
/// same causes as its failed assertion, concern its partition, and have begun before it failed.
pub fn causes<'a>(scenario: &Scenario, outcome: &'a RunOutcome) -> Vec<&'a Finding> {
    let failure = outcome.failure.as_ref().filter(|failure| failure.kind == FailureKind::Expectation);
    let related = failed_assertion(scenario, outcome).map(Assertion::related_outcomes).unwrap_or_default();
    let subject =
        outcome.subject.as_ref().filter(|subject| subject.groups.is_empty() && !subject.partitions.is_empty());
    let explains = |finding: &&Finding| {
        let is_elsewhere = subject.is_some_and(|subject| !subject.partitions.contains(&finding.partition));
        let has_begun = failure.is_some_and(|failure| finding.from_seconds <= failure.at_seconds);
        // An outage that is over can have left a lag, but says nothing about a later leader or ISR.
        let is_over = subject.is_some() && failure.is_some_and(|failure| finding.at_seconds < failure.at_seconds);
        is_missed(outcome, finding) || (has_begun && !is_over && !is_elsewhere && related.contains(&finding.outcome))
    };
    outcome.findings.iter().filter(explains).collect()
}

fn is_missed(outcome: &RunOutcome, finding: &Finding) -> bool {
    outcome.missed.iter().any(|missed| missed.name == finding.outcome)
}

/// Returns the findings as the report ranks them: those of missed expectations, then damage to records, then outages.
pub(crate) fn ranked_findings(outcome: &RunOutcome) -> Vec<&Finding> {
    let mut findings = Vec::from_iter(&outcome.findings);
    findings.sort_by_key(|finding| {
        let rank =
            if is_missed(outcome, finding) { 0 } else { 2 - u8::from(matches!(finding.outcome, Lost | Offline)) };
        (rank, !matches!(finding.outcome, WriteOutage | ReadOutage))
    });
    findings
}

/// Returns the moment at which a reader looks first: the failure, the decisive event of the first finding, or the
/// first fault.
pub fn focus(outcome: &RunOutcome) -> SimTime {
    let of_failure = outcome.failure.as_ref().filter(|_| outcome.subject.is_some()).map(|failure| failure.at_seconds);
    let seconds = of_failure.or_else(|| Some(ranked_findings(outcome).first()?.at_seconds));
    let first_fault = || outcome.recorded.iter().find(|entry| matches!(entry.what, RecordedEvent::Fault { .. }));
    seconds.map(|it| time_of(outcome, it)).or_else(|| Some(first_fault()?.at)).unwrap_or(time_of(outcome, 0.0))
}

/// Returns the times for which a report has every event and message.
pub fn detail_around(focus: SimTime) -> Range<SimTime> {
    SimTime::START + focus.since_start().saturating_sub(DETAIL_BEFORE)..focus + DETAIL_AFTER
}
