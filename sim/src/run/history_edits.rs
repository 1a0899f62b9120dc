//! End-to-end tests of the invariants: each test edits the history of a passing run in one place, and the matching
//! invariant must report a violation. The unit tests of an invariant prove its rule on hand-written events; these tests
//! prove that it receives real ones.

use super::*;
use crate::{
    event::{
        ClientEvent, MemberEvent, PartitionName, RecordTag, TransactionEvent,
        observed::{AnyEvent, ObservedEvent},
    },
    invariants::InvariantChecker,
    time::SimTime,
};
use broker::event::ReplicaEvent;
use controller::event::ControllerEvent;
use metadata::config::{Properties, PropertyOrigin};
use metadata::record::Record;
use protocol::ids::{BrokerId, Offset};
use runtime::{
    observe::EventEnvelope,
    sync::{Lock, LockRank},
};
use std::{any::Any, sync::Arc};
use storage::event::{AppendOrigin, LocatedLogEvent, LogEvent};

mod members;
mod transactions;

const SCENARIO: &str = r#"
title = "The leader crashes and restarts"
duration = "9s"
stress = true
timeline = [{ at = "3s", fault = "kill", node = "leader of orders-0", duration = "3s" }]
[cluster]
defaults = "short"
[[topic]]
name = "orders"
min_insync_replicas = 2
[[workload]]
kind = "produce"
topic = "orders"
[[workload]]
kind = "consume"
topic = "orders"
"#;

#[derive(Clone, Debug)]
enum OwnedEvent {
    Log(LogEvent),
    Replica(ReplicaEvent),
    Coordinator(broker::event::TransactionEvent),
    Controller(ControllerEvent),
    Client(ClientEvent),
    Member(MemberEvent),
    Transaction(TransactionEvent),
    Simulator(ClusterEvent),
}

#[derive(Clone, Debug)]
struct HistoryEntry {
    at: SimTime,
    broker: BrokerId,
    event: OwnedEvent,
}

type History = Vec<HistoryEntry>;

/// `nodes` has the ids of the cluster's nodes.
fn to_entry(nodes: &[i32], envelope: &EventEnvelope, event: &dyn observe::Event) -> Option<HistoryEntry> {
    let any: &dyn Any = event;
    let event = if let Some(event) = any.downcast_ref::<LocatedLogEvent>() {
        OwnedEvent::Log(event.event.clone())
    } else if let Some(event) = any.downcast_ref::<ReplicaEvent>() {
        OwnedEvent::Replica(event.clone())
    } else if let Some(event) = any.downcast_ref::<ControllerEvent>() {
        OwnedEvent::Controller(event.clone())
    } else if let Some(event) = any.downcast_ref().cloned() {
        OwnedEvent::Coordinator(event)
    } else if let Some(event) = any.downcast_ref::<ClientEvent>() {
        OwnedEvent::Client(event.clone())
    } else if let Some(event) = any.downcast_ref::<MemberEvent>() {
        OwnedEvent::Member(event.clone())
    } else if let Some(event) = any.downcast_ref::<TransactionEvent>() {
        OwnedEvent::Transaction(event.clone())
    } else {
        OwnedEvent::Simulator(any.downcast_ref::<ClusterEvent>()?.clone())
    };
    // The runtime numbers its hosts from 1 in the order in which they are added, and the clients come last.
    let host = envelope.node.0 as usize;
    let node = host.checked_sub(1).and_then(|index| nodes.get(index));
    let broker = BrokerId(node.copied().unwrap_or(host as i32));
    Some(HistoryEntry { at: SimTime::from_nanos(envelope.at), broker, event })
}

/// Runs a scenario that passes, and returns its events.
fn clean_history(scenario: &str) -> History {
    let scenario = Scenario::parse(scenario).expect("the scenario is valid");
    let history: Arc<Lock<History>> = Arc::new(Lock::new(LockRank::Innermost, Vec::new()));
    let run = simulation::run(1, simulation::SimOptions::default(), {
        let history = Arc::clone(&history);
        let nodes = Vec::from_iter(scenario.cluster.nodes());
        move || {
            simulation::subscribe(Box::new(move |envelope, event| {
                history.lock().extend(to_entry(&nodes, envelope, event))
            }));
            let recorder = super::Recorder::new(super::HostNames::of(&scenario), super::RecordingOptions::default());
            play(scenario, super::RunOptions::default(), recorder, Arc::default(), super::FirstViolation::default())
        }
    });
    let outcome = run.result.expect("the run ends").0;
    assert!(outcome.failure.is_none(), "the unedited run must pass: {}", outcome.verdict());
    let history = std::mem::take(&mut *history.lock());
    assert_eq!(first_violation(&history), None);
    history
}

/// Returns properties with the node id of each controller in a history, from which the checker knows the voters.
fn controller_properties(history: &History) -> Vec<Properties> {
    let of_controllers = history.iter().filter(|entry| matches!(entry.event, OwnedEvent::Controller(_)));
    let ids: collections::SortedSet<BrokerId> = of_controllers.map(|entry| entry.broker).collect();

    let mut all = Vec::new();
    for id in ids {
        let mut properties = Properties::default();
        properties.set("node.id", &id.to_string(), PropertyOrigin::CommandLine).unwrap();
        all.push(properties);
    }
    all
}

/// Returns the name of the first invariant that a history violates.
fn first_violation(history: &History) -> Option<&'static str> {
    let mut checker = InvariantChecker::default();
    // The history has no requests, which the reference models and the timers of failure detection need. Their mutants
    // show that they get real ones.
    checker.retain(&|invariant| invariant.modelled_apis.is_empty() && invariant.name != "failures_are_detected");
    checker.ledger.setup.controller_properties = controller_properties(history);
    for (ordinal, HistoryEntry { at, broker, event }) in history.iter().enumerate() {
        let event = match event {
            OwnedEvent::Log(event) => AnyEvent::Log(event),
            OwnedEvent::Replica(event) => AnyEvent::Replica(event),
            OwnedEvent::Coordinator(event) => AnyEvent::Coordinator(event),
            OwnedEvent::Controller(event) => AnyEvent::Controller(event),
            OwnedEvent::Client(event) => AnyEvent::Client(event),
            OwnedEvent::Member(event) => AnyEvent::Member(event),
            OwnedEvent::Transaction(event) => AnyEvent::Transaction(event),
            OwnedEvent::Simulator(event) => AnyEvent::Simulator(event),
        };
        checker.observe(&ObservedEvent { at: *at, ordinal: ordinal as u64, broker: *broker, event });
    }
    checker.end(&RunEnd { unsettled: None, drained: true });
    checker.violation.map(|violation| violation.invariant)
}

/// Returns the index of the middle one of the events that match `is_match`.
fn middle(history: &History, is_match: impl Fn(&OwnedEvent) -> bool) -> usize {
    let all: Vec<usize> = (0..history.len()).filter(|at| is_match(&history[*at].event)).collect();
    *all.get(all.len() / 2).expect("the history has a matching event")
}

fn is_drained(event: &OwnedEvent) -> bool {
    matches!(event, OwnedEvent::Client(ClientEvent::Polled { reader: ClientEvent::DRAIN, .. }))
}

fn polled(entry: &mut HistoryEntry) -> (&mut Offset, &mut RecordTag) {
    match &mut entry.event {
        OwnedEvent::Client(ClientEvent::Polled { offset, tag, .. }) => (offset, tag),
        other => panic!("{other:?} is not a poll"),
    }
}

fn lose_record(history: &mut History) {
    let at = middle(history, is_drained);
    history.remove(at);
}

fn duplicate_record(history: &mut History) {
    let at = middle(history, is_drained);
    let mut duplicate = history[at].clone();
    polled(&mut duplicate).0.0 += 10_000;
    let last =
        history.len() - history.iter().rev().position(|entry| is_drained(&entry.event)).expect("records were drained");
    history.insert(last, duplicate);
}

fn swap_two_records(history: &mut History) {
    let one = middle(history, is_drained);
    let other =
        one + 1 + history[one + 1..].iter().position(|entry| is_drained(&entry.event)).expect("more records follow");
    let tag = *polled(&mut history[one]).1;
    *polled(&mut history[one]).1 = std::mem::replace(polled(&mut history[other]).1, tag);
}

fn reject_record_that_is_read(history: &mut History) {
    let at = middle(history, |event| matches!(event, OwnedEvent::Client(ClientEvent::SendAcknowledged { .. })));
    let OwnedEvent::Client(ClientEvent::SendAcknowledged { to, tag, .. }) = &history[at].event else { unreachable!() };
    let cause = crate::event::RejectionCause::Code(protocol::error_code::ErrorCode::NotEnoughReplicas);
    let rejected = ClientEvent::SendRejected { to: to.clone(), tag: *tag, cause, error: "NOT_ENOUGH_REPLICAS".into() };
    history[at].event = OwnedEvent::Client(rejected);
}

fn inflate_high_watermark(history: &mut History) {
    let is_from_leader =
        |event: &OwnedEvent| matches!(event, OwnedEvent::Replica(ReplicaEvent::HighWatermark { leading: true, .. }));
    let at = middle(history, is_from_leader);
    let OwnedEvent::Replica(ReplicaEvent::HighWatermark { high_watermark, .. }) = &mut history[at].event else {
        unreachable!()
    };
    high_watermark.0 += 5;
}

fn acknowledge_early(history: &mut History) {
    let at = middle(history, |event| matches!(event, OwnedEvent::Replica(ReplicaEvent::Acknowledged { acks: -1, .. })));
    let OwnedEvent::Replica(ReplicaEvent::Acknowledged { last_offset, .. }) = &mut history[at].event else {
        unreachable!()
    };
    last_offset.0 += 5;
}

fn elect_two_leaders_in_one_epoch(history: &mut History) {
    let first = |is_match: fn(&ReplicaEvent) -> bool| {
        let is_match = |entry: &HistoryEntry| matches!(&entry.event, OwnedEvent::Replica(event) if is_match(event));
        history.iter().position(is_match).expect("a leader has followers")
    };
    let leads = first(|event| matches!(event, ReplicaEvent::BecameLeader { .. }));
    let follows = first(|event| matches!(event, ReplicaEvent::BecameFollower { .. }));
    history[follows].event = history[leads].event.clone();
}

fn alter_follower_batch(history: &mut History) {
    let is_replicated = |event: &OwnedEvent| {
        matches!(event, OwnedEvent::Log(LogEvent::Appended { origin: AppendOrigin::Follower, .. }))
    };
    let at = middle(history, is_replicated);
    let OwnedEvent::Log(LogEvent::Appended { crc, .. }) = &mut history[at].event else { unreachable!() };
    *crc ^= 1;
}

fn append_as_second_leader(history: &mut History) {
    let is_replicated = |event: &OwnedEvent| {
        matches!(event, OwnedEvent::Log(LogEvent::Appended { origin: AppendOrigin::Follower, .. }))
    };
    let at = middle(history, is_replicated);
    let OwnedEvent::Log(LogEvent::Appended { origin, .. }) = &mut history[at].event else { unreachable!() };
    *origin = AppendOrigin::Leader;
}

fn lose_records_in_recovery(history: &mut History) {
    let is_reopened = |entry: &HistoryEntry| match &entry.event {
        OwnedEvent::Log(LogEvent::Opened { log_end_offset, .. }) => log_end_offset.0 > 2,
        _ => false,
    };
    let at = history.iter().position(is_reopened).expect("the killed broker reopens its log");
    let OwnedEvent::Log(LogEvent::Opened { log_end_offset, .. }) = &mut history[at].event else { unreachable!() };
    log_end_offset.0 -= 2;
}

fn truncate_committed_records(history: &mut History) {
    let is_from_leader =
        |event: &OwnedEvent| matches!(event, OwnedEvent::Replica(ReplicaEvent::HighWatermark { leading: true, .. }));
    let at = middle(history, is_from_leader);
    let OwnedEvent::Replica(ReplicaEvent::HighWatermark { partition, log_end_offset, .. }) = history[at].event else {
        unreachable!()
    };
    let truncation = LogEvent::Truncated { partition, to: Offset(1), from: log_end_offset };
    let entry = HistoryEntry { event: OwnedEvent::Log(truncation), ..history[at].clone() };
    history.insert(at + 1, entry);
}

fn alter_controller_record(history: &mut History) {
    let is_change = |event: &OwnedEvent| match event {
        OwnedEvent::Controller(ControllerEvent::Applied { record, .. }) => {
            matches!(**record, Record::PartitionChange { .. })
        }
        _ => false,
    };
    // Picks the last of the three controllers to apply the record.
    let at = history.iter().rposition(|entry| is_change(&entry.event)).expect("a leader was elected");
    let OwnedEvent::Controller(ControllerEvent::Applied { record, .. }) = &mut history[at].event else {
        unreachable!()
    };
    *record = Arc::new(Record::FenceBroker { broker_id: BrokerId(1), broker_epoch: protocol::ids::BrokerEpoch(1) });
}

fn read_uncommitted_record(history: &mut History) {
    let is_read = |entry: &HistoryEntry| matches!(entry.event, OwnedEvent::Client(ClientEvent::Polled { .. }));
    let is_sent = |entry: &HistoryEntry| matches!(entry.event, OwnedEvent::Client(ClientEvent::SendInvoked { .. }));
    let read = history.iter().position(is_read);
    let sent = history.iter().position(is_sent);
    let read = history.remove(read.expect("the consumer polls a record"));
    history.insert(sent.expect("the producer sends a record") + 1, read);
}

/// An edit, and the invariants of which one must catch it.
type Edit = (fn(&mut History), &'static [&'static str]);

const EDITS: &[Edit] = &[
    (lose_record, &["acked_records_are_durable", "polls_in_order"]),
    (duplicate_record, &["one_offset_per_value"]),
    (swap_two_records, &["one_value_per_offset", "one_offset_per_value", "send_order"]),
    (reject_record_that_is_read, &["rejected_records_are_never_read"]),
    (inflate_high_watermark, &["high_watermark_is_covered"]),
    (acknowledge_early, &["acknowledged_is_replicated"]),
    (elect_two_leaders_in_one_epoch, &["epochs_advance"]),
    (append_as_second_leader, &["one_leader_per_epoch"]),
    (alter_follower_batch, &["one_leader_per_epoch", "prefixes_agree", "follower_log_is_leader_prefix"]),
    (lose_records_in_recovery, &["recovery_keeps_synced"]),
    (truncate_committed_records, &["no_truncation_of_committed"]),
    (alter_controller_record, &["metadata_prefixes_agree"]),
    (read_uncommitted_record, &["reads_are_committed"]),
];

#[test]
fn invariants_catch_every_edit_of_clean_history() {
    assert_edits_are_caught(SCENARIO, EDITS);
}

fn assert_edits_are_caught(scenario: &str, edits: &[Edit]) {
    let clean_history = clean_history(scenario);
    for (number, (edit, expected)) in edits.iter().enumerate() {
        let mut history = clean_history.clone();
        edit(&mut history);
        let violation = first_violation(&history);
        assert!(
            violation.is_some_and(|name| expected.contains(&name)),
            "edit {number}: violated {violation:?}, expected {expected:?}"
        );
    }
}
