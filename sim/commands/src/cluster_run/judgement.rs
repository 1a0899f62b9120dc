//! Records the client history of a run on real processes, measures its outcomes, and decides whether it passed.

use super::phases::PlayedRun;
use collections::SortedMap;
use history::{
    event::{ProcessStarted, ReaderEvent, ShareClientEvent, TopicEvent},
    outcomes::{FinalLog, Measurements, OutcomeMeter, Outcomes},
};
use protocol::ids::BrokerId;
use runtime::{
    observe::{self, Event},
    sync::{Lock, LockRank},
};
use sim::{
    event::{
        ClientEvent, MemberEvent, TransactionEvent,
        observed::{AnyEvent, ObservedEvent},
    },
    invariants::{self, InvariantChecker, RunEnd},
    run::{CheckedScope, RunOutcome},
    scenario::{RunEvidence, Scenario},
    time::SimTime,
};
use std::{any::Any, sync::Arc};

/// The name of the failure of a run in which a process of the client program has failed.
pub const PROGRAM_FAILURE: &str = "client-program";

/// An event of the client history, of one of the types in [`history::event`].
pub type HistoryEvent = Box<dyn Event>;

fn copy<T: Clone + Event>(event: &dyn Any) -> Option<HistoryEvent> {
    Some(Box::new(event.downcast_ref::<T>()?.clone()))
}

/// Collects the events of the clients in this process, each with its time in nanoseconds.
pub struct HistoryRecorder(Arc<Lock<Vec<(u64, HistoryEvent)>>>);

impl HistoryRecorder {
    /// Starts recording, until the process exits.
    pub fn start() -> Self {
        let events = Arc::new(Lock::new(LockRank::ClientHistory, Vec::new()));
        let recorded = events.clone();
        observe::subscribe_process(Box::new(move |envelope, event| {
            let types = [
                copy::<ClientEvent>,
                copy::<MemberEvent>,
                copy::<TransactionEvent>,
                copy::<ReaderEvent>,
                copy::<ProcessStarted>,
                copy::<ShareClientEvent>,
                copy::<TopicEvent>,
            ];
            if let Some(event) = types.iter().find_map(|copy| copy(event)) {
                recorded.lock().push((envelope.at, event));
            }
        }));
        Self(events)
    }

    /// Returns the events since the previous call.
    pub fn take(&self) -> Vec<(u64, HistoryEvent)> {
        std::mem::take(&mut *self.0.lock())
    }
}

/// Moves each send before the first read of its record. A client program prints a send before it starts it, but each
/// process has its own pipe, so the consumer's line can arrive first.
pub fn move_sends_before_reads(history: &mut Vec<(u64, HistoryEvent)>) {
    let mut first_reads = SortedMap::<_, (usize, u64)>::new();
    let mut by_position: Vec<Vec<(u64, HistoryEvent)>> = Vec::new();
    for (at, event) in history.drain(..) {
        let any: &dyn Any = &*event;
        let mut earlier_read = None;
        match any.downcast_ref::<ClientEvent>() {
            Some(ClientEvent::Polled { tag, .. }) => {
                first_reads.entry(*tag).or_insert((by_position.len(), at));
            }
            Some(ClientEvent::SendInvoked { tag, .. }) => earlier_read = first_reads.get(tag).copied(),
            _ => {}
        }

        match earlier_read {
            Some((position, read_at)) => by_position[position].insert(0, (read_at, event)),
            None => by_position.push(vec![(at, event)]),
        }
    }
    history.extend(by_position.into_iter().flatten());
}

/// Returns a line for each event, with its time in seconds from the start of the timeline.
pub fn describe(history: &[(u64, HistoryEvent)], began_at: u64) -> String {
    let line = |(at, event): &(u64, HistoryEvent)| format!("{:.6} {event:?}\n", (*at as f64 - began_at as f64) / 1e9);
    history.iter().map(line).collect()
}

/// Returns the result of a run.
pub fn judge(scenario: &Scenario, history: &[(u64, HistoryEvent)], played: &PlayedRun) -> RunOutcome {
    let mut meter = OutcomeMeter::default();
    scenario.begin_measuring(&mut meter, played.began_at);
    let (during, after) = history.split_at(history.partition_point(|(at, _)| *at < played.ended_at));
    for (at, event) in during {
        meter.observe(*at, &**event);
    }
    meter.end_timeline(played.ended_at);
    for (at, event) in after {
        meter.observe(*at, &**event);
    }
    meter.set_rebalances(played.rebalances.clone());
    let measured = measure(scenario, &meter, played);
    let checker = check(scenario, history, played);
    let omitted = &played.timeline.omitted;
    let recovery_time = played.recovery_time;
    let evidence = RunEvidence { omitted, recovery_time, ..RunEvidence::default() };
    let began_at = SimTime::from_nanos(played.began_at);
    let scope = CheckedScope::ClientHistory { invariants: checker.enabled_count() };
    let mut judged = RunOutcome::judged(scenario, (&checker, &meter, &measured), scope, began_at, &evidence);
    if played.has_program_failed
        && let Some(failure) = judged.failure.as_mut().filter(|failure| failure.name == invariants::SETTLES.name)
    {
        failure.name = PROGRAM_FAILURE.into();
    }
    judged.faults.clone_from(&played.timeline.faults);
    judged.set_assertions(played.timeline.assertions.clone(), scenario);
    judged
}

/// Returns the outcomes of each topic's records, for a history without transactions. The outcomes that do not count or
/// time records are `None`.
pub fn outcomes_by_topic(
    scenario: &Scenario,
    history: &[(u64, HistoryEvent)],
    played: &PlayedRun,
) -> SortedMap<String, Outcomes> {
    let mut by_topic = SortedMap::new();
    for topic in &scenario.topics {
        let mut meter = OutcomeMeter::default();
        for (at, event) in history {
            let event: &dyn Any = &**event;
            let of_record = event.downcast_ref::<ClientEvent>();
            if of_record.is_none_or(|event| event.topic_partition().0 == topic.name) {
                meter.observe(*at, event);
            }
        }

        let measured = measure(scenario, &meter, played).outcomes;
        let outcomes = Outcomes { rebalances: None, offline: None, leader_changes: None, ..measured };
        by_topic.insert(topic.name.clone(), outcomes);
    }
    by_topic
}

fn measure(scenario: &Scenario, meter: &OutcomeMeter, played: &PlayedRun) -> Measurements {
    // No fault on real processes destroys stored bytes, so the replicas of an offline partition have its records.
    let final_log = FinalLog {
        removal: &|record| scenario.removal_from(&record.partition.topic),
        deleted_at: &|_, _| None,
        is_stored: &|_| true,
    };
    let mut measured = meter.finish(played.unsettled.is_none().then_some(&final_log));
    measured.outcomes.offline = Some(played.offline.len() as u64);
    measured.outcomes.leader_changes = Some(played.leader_changes);
    scenario.retain_measured(&mut measured.outcomes);
    measured.scoped =
        scenario.measure_scopes(|scope| meter.finish_in(scope, played.unsettled.is_none().then_some(&final_log)));
    measured
}

/// Checks the invariants that need only the client history.
fn check(scenario: &Scenario, history: &[(u64, HistoryEvent)], played: &PlayedRun) -> InvariantChecker {
    let mut checker = InvariantChecker::for_history(scenario.removal());
    if played.killed_all_replicas || !played.offline.is_empty() || scenario.permits_unclean_election() {
        checker.permit_loss();
    }
    for (ordinal, (at, event)) in (0..).zip(history) {
        // The invariants of groups compare the events of members with the coordinator's.
        let event: &dyn Any = &**event;
        if let Some(started) = event.downcast_ref() {
            checker.ledger.name_process(started);
        }
        let of_transaction = || event.downcast_ref().map(AnyEvent::Transaction);
        let of_share_group = || event.downcast_ref().map(AnyEvent::ShareClient);
        let Some(event) = event.downcast_ref().map(AnyEvent::Client).or_else(of_transaction).or_else(of_share_group)
        else {
            continue;
        };
        checker.observe(&ObservedEvent { at: SimTime::from_nanos(*at), ordinal, broker: BrokerId(-1), event });
    }
    checker.end(&RunEnd { drained: played.unsettled.is_none(), unsettled: played.unsettled.clone() });
    checker
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::PartitionName;
    use protocol::ids::{Offset, PartitionIndex, TopicId};
    use sim::{
        event::{NamedPartition, RecordTag},
        run::FailureKind,
    };

    const UNCLEAN: &str = "properties = { 'unclean.leader.election.enable' = true }";

    /// Judges a run in which three records were acknowledged with `acks=all`, and the first `kept` were read.
    fn judged(topic_keys: &str, kept: u64, played: &PlayedRun) -> RunOutcome {
        let workload = "workload = [{ kind = 'produce', topic = 'orders' }]";
        let text = format!("title = 't'\nduration = '9s'\n{workload}\n[[topic]]\nname = 'orders'\n{topic_keys}");
        let orders = || NamedPartition::new(PartitionName::new("orders", PartitionIndex(0)), TopicId::ZERO);
        let mut events = Vec::new();
        for operation in 0..3 {
            let tag = RecordTag { writer: 1, operation };
            let offset = Some(Offset(operation as i64));
            events.push(ClientEvent::SendInvoked { to: orders(), tag, safe: true, keyed: None });
            events.push(ClientEvent::SendAcknowledged { to: orders(), tag, offset, safe: true });
        }
        let end = RecordTag { writer: RecordTag::DRAIN_WRITER, operation: 0 };
        events.push(ClientEvent::SendInvoked { to: orders(), tag: end, safe: true, keyed: None });
        let tags = (0..kept).map(|operation| RecordTag { writer: 1, operation }).chain([end]);
        for (offset, tag) in (0..).map(Offset).zip(tags) {
            events.push(ClientEvent::Polled { from: orders(), offset, tag, reader: ClientEvent::DRAIN });
        }
        let history: Vec<_> = (0..).zip(events.into_iter().map(|event| Box::new(event) as HistoryEvent)).collect();
        judge(&Scenario::parse(&text).expect("the scenario is valid"), &history, played)
    }

    fn kind(outcome: &RunOutcome) -> Option<FailureKind> {
        outcome.failure.as_ref().map(|failure| failure.kind)
    }

    #[test]
    fn run_passes_and_omits_outcomes_of_absent_clients_when_nothing_is_lost() {
        let outcome = judged("", 3, &PlayedRun::default());
        assert_eq!(kind(&outcome), None, "{}", outcome.verdict());
        let Outcomes { acknowledged, lost, skipped, read_outage_ms, .. } = outcome.outcomes;
        assert_eq!([acknowledged, lost, skipped, read_outage_ms], [Some(3), Some(0), None, None]);
    }

    #[test]
    fn failure_is_the_client_programs_only_when_one_of_its_processes_has_failed() {
        let name = |has_program_failed| {
            let unsettled = Some("client 1 is stuck".into());
            let played = PlayedRun { unsettled, has_program_failed, ..PlayedRun::default() };
            judged("", 3, &played).failure.unwrap().name
        };
        assert_eq!([true, false].map(name), [PROGRAM_FAILURE, invariants::SETTLES.name]);
    }

    #[test]
    fn send_moves_before_the_read_that_has_overtaken_it() {
        let orders = || NamedPartition::new(PartitionName::new("orders", PartitionIndex(0)), TopicId::ZERO);
        let tag = |operation| RecordTag { writer: 1, operation };
        let sent = |operation| -> HistoryEvent {
            Box::new(ClientEvent::SendInvoked { to: orders(), tag: tag(operation), safe: true, keyed: None })
        };
        let read = |operation| -> HistoryEvent {
            Box::new(ClientEvent::Polled { from: orders(), offset: Offset(0), tag: tag(operation), reader: 2 })
        };

        let mut history = vec![(1_000, sent(0)), (2_000, read(1)), (3_000, read(7)), (4_000, sent(1))];
        move_sends_before_reads(&mut history);
        let expected = [(1_000, sent(0)), (2_000, sent(1)), (2_000, read(1)), (3_000, read(7))];
        assert_eq!(describe(&history, 0), describe(&expected, 0));
    }

    #[test]
    fn loss_is_violation_only_when_configuration_and_faults_do_not_permit_it() {
        assert_eq!(kind(&judged("", 2, &PlayedRun::default())), Some(FailureKind::Violation));
        let all_killed = PlayedRun { killed_all_replicas: true, ..PlayedRun::default() };
        for outcome in [judged(UNCLEAN, 2, &PlayedRun::default()), judged("", 2, &all_killed)] {
            assert_eq!((kind(&outcome), outcome.outcomes.lost), (Some(FailureKind::Expectation), Some(1)));
        }
    }
}
