//! Pure. Which losses of data excuse the violation of which invariant. Every invariant checks every event, whatever the
//! faults were; only a check that has failed is compared with what the faults have destroyed.

use super::Invariant;
use crate::{
    event::{
        ClientEvent,
        observed::{AnyEvent, ObservedEvent},
    },
    ledger::{Exemption, Ledger},
};
use broker_events::{ReplicaEvent, ShareEvent};

/// The data whose loss exempts a failed check of an invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExemptionScope {
    /// The invariant holds whatever the faults have destroyed: data may be lost, but what is served must be correct.
    Nothing,
    /// The invariant itself exempts the lost offsets, groups or transactions, or a loss cannot violate it because the
    /// committed log leaves it out.
    Exact,
    /// The batches of the replica that emitted the event, and the state that it derives from them.
    Replica,
    /// The records of the groups that the event concerns.
    Group,
    /// The stored state of the share partition whose leader emitted the event.
    SharePartition,
    /// The records of the transactional ids that the event concerns.
    Transaction,
    /// Those, and the ledger's knowledge of every record of `__transaction_state`.
    CoordinatorState,
    /// All records of the event's partition, or without one, of all partitions.
    Partition,
}

/// Returns whether a loss or a quorum restore explains the failure of an invariant at an event, or without one at the
/// end of the run. It counts the exemption.
pub(super) fn is_excused(invariant: &Invariant, ledger: &Ledger, observed: Option<&ObservedEvent<'_>>) -> bool {
    if ledger.metadata.is_quorum_restored() && !invariant.holds_after_quorum_restore {
        return ledger.exemptions.grant(Exemption::QuorumRestored);
    }
    let may_be_rolled_back = ledger.metadata.is_quorum_restored()
        && matches!(invariant.exempts, ExemptionScope::Group | ExemptionScope::SharePartition);
    if !ledger.losses.has_any_loss() && !ledger.transactions.is_incomplete && !may_be_rolled_back {
        return false;
    }
    let partition = observed.and_then(|observed| match observed.event {
        AnyEvent::Client(event) => {
            let (topic, partition) = event.topic_partition();
            ledger.metadata.current_partition(topic, partition).map(|tp| tp.by_id())
        }
        event => event.replica_partition(),
    });
    let is_superseded =
        observed.zip(partition).is_some_and(|(observed, tp)| ledger.losses.is_superseded(observed.broker, tp));
    let exemption = match invariant.exempts {
        ExemptionScope::Replica if is_superseded => Some(Exemption::SupersededReplica),
        ExemptionScope::Nothing | ExemptionScope::Exact | ExemptionScope::Replica => None,
        ExemptionScope::Group => {
            let groups = observed.map_or_else(Vec::new, |observed| groups_of(ledger, observed.event));
            groups
                .into_iter()
                .any(|group| ledger.exemption_rules().has_group_lost_state(group))
                .then_some(Exemption::LostGroupState)
        }
        ExemptionScope::SharePartition => match observed.map(|observed| observed.event) {
            Some(AnyEvent::Share(ShareEvent::Leader(key, ..)))
                if ledger.exemption_rules().has_share_lost_state(key) =>
            {
                Some(Exemption::LostGroupState)
            }
            _ => None,
        },
        ExemptionScope::CoordinatorState if ledger.transactions.is_incomplete => Some(Exemption::UnreportedWrite),
        ExemptionScope::Transaction | ExemptionScope::CoordinatorState => {
            has_lost_transaction(ledger, observed).then_some(Exemption::LostTransactionState)
        }
        ExemptionScope::Partition => partition
            .map_or(ledger.losses.has_any_loss(), |tp| ledger.losses.has_loss(tp))
            .then_some(Exemption::LossInPartition),
    };
    exemption.is_some_and(|exemption| ledger.exemptions.grant(exemption))
}

/// Returns the groups that an event concerns.
fn groups_of<'a>(ledger: &'a Ledger, event: AnyEvent<'a>) -> Vec<&'a str> {
    match event {
        AnyEvent::Member(event) => vec![&event.member.group],
        AnyEvent::Client(ClientEvent::Polled { reader, .. } | ClientEvent::PolledForeign { reader, .. }) => {
            Vec::from_iter(ledger.reads.group_of_reader(*reader))
        }
        AnyEvent::Replica(ReplicaEvent::GroupsWritten { records, .. }) => {
            records.iter().map(|record| &**record.group()).collect()
        }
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
            .is_some_and(|name| ledger.exemption_rules().has_producer_lost_state(history.producer_of(name)));
    }
    let batches = &ledger.committed.new_batches;
    batches.iter().any(|(_, batch)| ledger.exemption_rules().has_producer_lost_state(batch.producer_id))
        || ledger
            .transactions
            .newly_committed
            .iter()
            .any(|transition| ledger.exemption_rules().has_id_lost_state(&transition.id))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        invariants::fixture::{Fixture, orders, producer},
        time::SimTime,
    };
    use protocol::ids::{BrokerId, Offset, ProducerId};
    use storage::event::LogEvent;

    /// Returns the ledger after broker 2 was elected with the record of producer 7, but without that of producer 8.
    fn ledger() -> Ledger {
        let fixture = Fixture::default().cluster().data(producer(7, 0)).data(producer(8, 0));
        fixture.log(2, LogEvent::Restarted { partition: orders(), at: Offset(1) }).elect_uncleanly(2, 1, 1).ledger
    }

    #[test]
    fn loss_excuses_only_replicas_that_may_have_lost_records() {
        let ledger = ledger();
        let event = LogEvent::Deleted { partition: orders() };
        let is_excused = |name: &str, id| {
            let observed =
                ObservedEvent { at: SimTime::START, ordinal: 0, broker: BrokerId(id), event: AnyEvent::Log(&event) };
            let invariant = crate::invariants::all().into_iter().find(|invariant| invariant.name == name).unwrap();
            is_excused(&invariant, &ledger, Some(&observed))
        };
        assert!(is_excused("prefixes_agree", 1));
        assert!(!is_excused("prefixes_agree", 2) && !is_excused("one_leader_per_epoch", 1));
        assert_eq!(ledger.exemption_rules().counts(), [("superseded_replica".to_owned(), 1)].into());
    }

    #[test]
    fn loss_affects_only_producers_of_lost_batches() {
        assert_eq!([7, 8].map(|id| ledger().exemption_rules().has_producer_lost_state(ProducerId(id))), [false, true]);
    }
}
