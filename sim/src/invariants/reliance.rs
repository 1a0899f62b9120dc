//! Pure. Which losses of data excuse the violation of which invariant. Every invariant checks every event, whatever the
//! faults were; only a check that has failed is compared with what the faults have destroyed.

use super::{Invariant, UNCONDITIONAL, groups, transactions};
use crate::{
    event::{
        ClientEvent,
        observed::{AnyEvent, ObservedEvent},
    },
    ledger::{Exemption, Ledger},
};
use broker::event::{OffsetsAction, ReplicaEvent};

/// The invariants that exempt the lost offsets, groups or transactions themselves, or that a loss cannot violate
/// because the committed log leaves it out.
const EXACT: [&str; 29] = [
    "errors_are_justified",
    "responses_match_cluster",
    "clients_follow_metadata",
    "failures_are_detected",
    "transactions_meet_deadlines",
    "groups_meet_deadlines",
    "acked_records_are_durable",
    "one_value_per_offset",
    "one_offset_per_value",
    "polls_in_order",
    "real_time_order",
    "send_order",
    "flushed_before_visible",
    "leader_is_complete",
    "isr_covers_high_watermark",
    "truncation_converges",
    "high_watermark_is_covered",
    "progress_under_minority_fault",
    "transactions_end",
    "transactions_are_atomic",
    "committed_transactions_are_durable",
    "only_committed_transactions_are_read",
    "committed_records_are_not_skipped",
    "fenced_producers_do_not_commit",
    "no_circular_information_flow",
    "pipeline_is_exactly_once",
    "group_offsets_advance",
    "producer_epochs_advance",
    "lone_producer_never_fails",
];

/// The invariants that compare one replica with the committed log, or with its own.
const OF_REPLICA: [&str; 17] = [
    "prefixes_agree",
    "follower_high_watermark_is_committed",
    "follower_log_is_leader_prefix",
    "no_truncation_of_committed",
    "acknowledged_is_replicated",
    "compaction_keeps_latest_value",
    "compaction_keeps_markers",
    "reads_are_stable",
    "aborted_transactions_are_listed",
    "producer_state_matches_log",
    "producer_sequence",
    "fenced_epochs_do_not_append",
    "transaction_state_matches_log",
    "coordinator_state_matches_log",
    "served_offsets_match_log",
    "stable_offsets_are_decided",
    "one_coordinator",
];

/// The subset of `OF_REPLICA` that compares batches, and not state that is derived from them. A gap excuses none.
const OF_BATCHES: [&str; 5] = [
    "prefixes_agree",
    "follower_high_watermark_is_committed",
    "follower_log_is_leader_prefix",
    "no_truncation_of_committed",
    "acknowledged_is_replicated",
];

/// The invariants that need every record of `__transaction_state`.
const OF_COORDINATOR_STATE: [&str; 3] =
    ["decisions_are_stable", "no_hanging_transactions", "transaction_transitions_are_legal"];

/// The invariants that a quorum restore inherently violates: metadata offsets and broker epochs are reused, and the
/// restored ISRs are stale until a broker reports the restore. Every invariant about logs, leaders and clients still
/// holds.
const VIOLATED_BY_RESTORE: [&str; 5] = [
    "served_metadata_is_committed",
    "one_broker_epoch",
    "isr_covers_high_watermark",
    "maximal_isr_is_superset",
    "crashed_replica_is_ineligible",
];

/// The data that an invariant relies on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reliance {
    None,
    /// The history of the replica that emitted the event.
    Replica,
    /// The records of the groups that the event concerns.
    Group,
    /// The records of the transactional ids that the event concerns.
    Transaction,
    /// All records of the event's partition, or without one, of all partitions.
    Partition,
}

impl Reliance {
    fn of(name: &str) -> Self {
        let is_in = |group: Vec<Box<dyn Invariant>>| group.iter().any(|invariant| invariant.name() == name);
        match name {
            _ if UNCONDITIONAL.contains(&name) || EXACT.contains(&name) => Self::None,
            _ if OF_REPLICA.contains(&name) => Self::Replica,
            _ if is_in(groups::all()) => Self::Group,
            _ if is_in(transactions::all()) => Self::Transaction,
            _ => Self::Partition,
        }
    }
}

/// Returns whether a loss or a quorum restore explains the failure of an invariant at an event, or without one at the
/// end of the run. It counts the exemption.
pub(super) fn is_excused(name: &str, ledger: &Ledger, observed: Option<&ObservedEvent<'_>>) -> bool {
    if ledger.is_quorum_restored() && VIOLATED_BY_RESTORE.contains(&name) {
        return ledger.exempt(Exemption::QuorumRestored);
    }
    if !ledger.has_any_loss() && !ledger.transactions.is_incomplete {
        return false;
    }
    let partition = observed.and_then(|observed| match observed.event {
        AnyEvent::Client(event) => {
            let (topic, partition) = event.topic_partition();
            ledger.current_partition(topic, partition).map(|tp| tp.by_id())
        }
        event => event.replica_partition(),
    });
    let of_replica = || match observed.zip(partition)? {
        (observed, tp) if ledger.is_superseded(observed.broker, tp) => Some(Exemption::SupersededReplica),
        (_, tp) => (ledger.has_gap(tp) && !OF_BATCHES.contains(&name)).then_some(Exemption::GapInLog),
    };
    let exemption = match Reliance::of(name) {
        Reliance::None => None,
        Reliance::Replica => of_replica(),
        Reliance::Group => {
            let groups = observed.map_or_else(Vec::new, |observed| groups_of(ledger, observed.event));
            groups.into_iter().any(|group| ledger.has_group_lost_state(group)).then_some(Exemption::LostGroupState)
        }
        Reliance::Transaction if ledger.transactions.is_incomplete && OF_COORDINATOR_STATE.contains(&name) => {
            Some(Exemption::UnreportedWrite)
        }
        Reliance::Transaction => has_lost_transaction(ledger, observed).then_some(Exemption::LostTransactionState),
        Reliance::Partition => {
            partition.map_or(ledger.has_any_loss(), |tp| ledger.has_loss(tp)).then_some(Exemption::LossInPartition)
        }
    };
    exemption.is_some_and(|exemption| ledger.exempt(exemption))
}

/// Returns the groups that an event concerns.
fn groups_of<'a>(ledger: &'a Ledger, event: AnyEvent<'a>) -> Vec<&'a str> {
    match event {
        AnyEvent::Member(event) => vec![&event.member.group],
        AnyEvent::Client(ClientEvent::Polled { reader, .. } | ClientEvent::PolledForeign { reader, .. }) => {
            Vec::from_iter(ledger.group_of_reader(*reader))
        }
        AnyEvent::Replica(
            ReplicaEvent::GroupsWritten { records, .. }
            | ReplicaEvent::GroupOffsets { action: OffsetsAction::CommitAccepted { records, .. }, .. },
        ) => records.iter().map(|record| &**record.group()).collect(),
        _ => Vec::new(),
    }
}

/// Returns whether the event commits, sends or reads something of a transactional id that has lost state.
fn has_lost_transaction(ledger: &Ledger, observed: Option<&ObservedEvent<'_>>) -> bool {
    if let Some(AnyEvent::Client(ClientEvent::SendAcknowledged { tag, .. } | ClientEvent::Polled { tag, .. })) =
        observed.map(|observed| observed.event)
    {
        let history = &ledger.client_transactions;
        return history
            .transaction_of(*tag)
            .is_some_and(|name| ledger.has_producer_lost_state(history.producer_of(name)));
    }
    ledger.newly_committed.iter().any(|(_, batch)| ledger.has_producer_lost_state(batch.producer_id))
        || ledger.transactions.newly_committed.iter().any(|transition| ledger.has_id_lost_state(&transition.id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, NoInvariant, orders, producer};
    use protocol::ids::{BrokerId, Offset, ProducerId};
    use storage::event::LogEvent;

    /// Returns the ledger after broker 2 was elected with the record of producer 7, but without that of producer 8.
    fn ledger() -> Ledger {
        let fixture = Fixture::new(NoInvariant).cluster().data(producer(7, 0)).data(producer(8, 0));
        fixture.log(2, LogEvent::Restarted { partition: orders(), at: Offset(1) }).elect_uncleanly(2, 1, 1).ledger
    }

    #[test]
    fn lists_name_only_invariants_that_exist_and_each_once() {
        let (all, listed) = (super::super::all(), [&UNCONDITIONAL[..], &EXACT, &OF_REPLICA].concat());
        for name in OF_BATCHES.iter().chain(&OF_COORDINATOR_STATE) {
            assert!(all.iter().any(|invariant| invariant.name() == *name), "{name}");
        }
        for name in listed.iter().chain(&VIOLATED_BY_RESTORE) {
            assert!(all.iter().any(|invariant| invariant.name() == *name), "{name}");
            assert_eq!(listed.iter().filter(|other| *other == name).count(), 1, "{name}");
        }
    }

    #[test]
    fn loss_excuses_only_replicas_that_may_have_lost_records() {
        let (ledger, event) = (ledger(), LogEvent::Deleted { partition: orders() });
        let is_excused = |name, id| {
            let observed = ObservedEvent { at: 0, ordinal: 0, broker: BrokerId(id), event: AnyEvent::Log(&event) };
            is_excused(name, &ledger, Some(&observed))
        };
        assert!(is_excused("prefixes_agree", 1));
        assert!(!is_excused("prefixes_agree", 2) && !is_excused("one_leader_per_epoch", 1));
        assert_eq!(ledger.exemptions(), [("superseded_replica".to_owned(), 1)].into());
    }

    #[test]
    fn loss_affects_only_producers_of_lost_batches() {
        assert_eq!([7, 8].map(|id| ledger().has_producer_lost_state(ProducerId(id))), [false, true]);
    }
}
