//! Pure. Broker fencing: in the controller's metadata, a broker that is fenced or in controlled shutdown is neither in
//! an ISR nor a leader (KIP-841). The records of one controller operation are applied together, so the check runs at
//! the first event with a later timestamp.

use crate::{
    invariants::{Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    time::SimTime,
};
use collections::SortedSet;
use metadata::record::Record;
use protocol::ids::{BrokerId, TopicPartition};

/// Detects fenced or shutting-down brokers that are still leaders or ISR members.
pub const INVARIANT: Invariant = Invariant {
    name: "fenced_broker_is_not_leader",
    description: "a broker that is fenced or shutting down is neither a leader nor in an ISR",
    precheck_kinds: &EventKind::CHANGES,
    ..Invariant::stateful::<FencedBrokerIsNotLeader>(&[EventKind::Replica, EventKind::Controller])
};

#[derive(Default)]
struct FencedBrokerIsNotLeader {
    changed_at: Option<SimTime>,
}

impl Check for FencedBrokerIsNotLeader {
    fn precheck(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        if self.changed_at.is_none_or(|at| at == observed.at) {
            return Ok(());
        }
        self.changed_at = None;
        let inactive: SortedSet<BrokerId> = ledger
            .metadata
            .image
            .brokers()
            .filter(|(_, broker)| broker.fenced || broker.controlled_shutdown)
            .map(|(id, _)| id)
            .collect();
        if inactive.is_empty() {
            return Ok(());
        }
        for topic in ledger.metadata.image.topics() {
            for (partition, state) in topic.partitions() {
                if let Some(broker) = state.isr.iter().chain(&state.leader).find(|broker| inactive.contains(broker)) {
                    let leader = state.leader.map_or("no leader".to_owned(), |leader| format!("leader {leader}"));
                    return fail!(
                        Replica(*broker, TopicPartition { topic_id: topic.id, partition }),
                        "broker {broker} is fenced or shutting down, but {}-{partition} has {leader} and ISR {}",
                        topic.name,
                        protocol::wording::comma_list(&state.isr)
                    );
                }
            }
        }
        Ok(())
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let is_relevant = |record: &Record| {
            matches!(
                record,
                Record::RegisterBroker { .. }
                    | Record::FenceBroker { .. }
                    | Record::BrokerControlledShutdown { .. }
                    | Record::Partition { .. }
                    | Record::PartitionChange { .. }
            )
        };
        if ledger.metadata.new_record.as_ref().is_some_and(|(_, record, _)| is_relevant(record)) {
            self.changed_at = Some(observed.at);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation};
    use protocol::ids::BrokerEpoch;

    #[test]
    fn check_fails_when_fenced_broker_is_in_isr() {
        let fixture = || Fixture::new(INVARIANT).cluster();
        let fence = Record::FenceBroker { broker_id: BrokerId(3), broker_epoch: BrokerEpoch(2) };
        assert_eq!(fixture().record(Record::NoOp).record(Record::NoOp).verdict, Ok(()));
        assert_violation(fixture().record(fence).record(Record::NoOp).verdict, "broker 3 is fenced or shutting down");
    }
}
