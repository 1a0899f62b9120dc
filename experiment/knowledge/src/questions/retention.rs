//! Pure. The readers that were behind a retention limit, and yet missed nothing.
//!
//! Kafka deletes only at periodic checks, and only whole segments. The logs and timers of a run are new, so it often ends
//! before the first deletion. On a cluster that has been running for long, one can be due at any time.

use super::{RunFacts, was_spared};
use client::consumer::OffsetResetStrategy;
use history::{
    event::RecordTag,
    outcomes::OutcomeName::{Expired, Reprocessed, Skipped, Unread},
};
use scenario::open_question::OpenQuestion;
use scenario::{AdminOperation, Defaults, GroupWorkload, Scenario, Workload, fault::TargetKind};

const DELETE_SOONER: &str = "raise it, or lower log.retention.check.interval.ms and segment.ms to see the loss";
const COMPACT_SOONER: &str = "raise it, or lower log.cleaner.backoff.ms and segment.ms to see the loss";

/// Returns an open question for each limit that a reader has exceeded without harm.
pub(super) fn retention_questions(scenario: &Scenario, run: &RunFacts) -> Vec<OpenQuestion> {
    let mut questions = Vec::new();
    if scenario.cluster.defaults == Defaults::Short || scenario.generated.is_some() {
        return questions;
    }
    for reader in scenario.workloads.iter().filter(|workload| workload.kind().consumes()) {
        if was_spared(scenario, Expired, reader, run) {
            questions.extend(reader.inputs().filter_map(|topic| question_about_records(scenario, topic, run)));
        }
        if let Workload::Group(members) = reader
            && run.faults.iter().any(|kind| kind.target() == TargetKind::Client)
        {
            questions.extend(question_about_offsets(members, scenario, reader, run));
        }
    }
    questions
}

fn question_about_records(scenario: &Scenario, name: &str, run: &RunFacts) -> Option<OpenQuestion> {
    let index = scenario.topics.iter().position(|topic| topic.name == name)?;
    let topic = &scenario.topics[index];
    let writers = scenario.workloads.iter().filter(|workload| workload.topic() == name);
    let largest = writers.filter_map(Workload::record_bytes).max();
    let record_bytes = largest.map_or(RecordTag::BYTES as u64, u64::from);
    let behind_bytes = run.outcomes.lag.unwrap_or(0) * record_bytes / topic.partitions as u64;
    let behind_ms = run.outcomes.read_outage_ms.max(run.outcomes.end_to_end_latency_ms)?;

    for (config, policy, behind, remedy) in [
        ("retention.ms", "delete", behind_ms, DELETE_SOONER),
        ("retention.bytes", "delete", behind_bytes, DELETE_SOONER),
        ("delete.retention.ms", "compact", behind_ms, COMPACT_SOONER),
    ] {
        let Some(limit) = lowest_limit(scenario, index, config) else { continue };
        if behind > limit && scenario.may_have_policy(topic, policy) {
            let cause =
                format!("a reader was further behind than {config}={limit} of {name}, but no deletion was due then");
            return Some(OpenQuestion::new(config, cause, remedy).with_value(limit.to_string()).about(&[Expired]));
        }
    }
    None
}

/// Returns the lowest value that a topic has at the start or after an operation, unless it has no limit.
fn lowest_limit(scenario: &Scenario, index: usize, config: &str) -> Option<u64> {
    let mut values = Vec::from_iter(scenario.values_of(&format!("topic.{config}")).into_iter().nth(index));
    for operation in scenario.operations() {
        if let AdminOperation::Set(topic, configs) = operation
            && *topic == scenario.topics[index].name
        {
            values.extend(configs.iter().filter(|(name, _)| name == config).map(|(_, value)| value.clone()));
        }
    }
    values.iter().filter_map(|value| value.trim().parse::<u64>().ok()).min()
}

fn question_about_offsets(
    members: &GroupWorkload,
    scenario: &Scenario,
    workload: &Workload,
    run: &RunFacts,
) -> Option<OpenQuestion> {
    const RETENTION: &str = "offsets.retention.minutes";
    const INTERVAL: &str = "offsets.retention.check.interval.ms";
    let number = |key: &str| scenario.values_of(&format!("server.{key}")).first()?.trim().parse::<u64>().ok();
    let minutes = number(RETENTION)?;
    let options = members.options(scenario.cluster.defaults);

    // The retention starts when the last member has left.
    let mut empty_ms = run.outcomes.read_outage_ms?;
    if !run.faults.iter().any(|kind| kind.terminates_client()) {
        empty_ms = empty_ms.saturating_sub(options.time("session.timeout.ms").as_millis() as u64);
    }
    let overdue_ms = empty_ms.checked_sub(minutes * 60_000)?;
    let has_suffered = |name| run.outcomes.get(name) > Some(0) && !was_spared(scenario, name, workload, run);
    let has_missed_records = has_suffered(Skipped) || has_suffered(Unread);
    if overdue_ms >= number(INTERVAL)? || has_missed_records {
        return None;
    }

    let outcome = match options.consumer().auto_offset_reset {
        Some(OffsetResetStrategy::Earliest) => Reprocessed,
        Some(_) => Skipped,
        None => Unread,
    };
    let cause = format!("a group was away for longer than {RETENTION}={minutes}, but no check was due then");
    let remedy = format!("raise it, or lower {INTERVAL} to see the loss");
    Some(OpenQuestion::new(RETENTION, cause, remedy).with_value(minutes.to_string()).about(&[outcome]))
}
