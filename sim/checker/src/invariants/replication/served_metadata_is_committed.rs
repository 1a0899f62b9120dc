//! Pure. No node acts on uncommitted metadata. A broker applies only records that a controller has already applied, and
//! a controller response (a registration or an ISR change) reflects only applied records (KIP-631).
//!
//! A controller in turn applies a Raft entry only after a majority of the voters has synced it. A leader counts by the
//! latest voters in its log, committed or not, so those of any later entry will do as well (KIP-853).

use crate::{
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
};
use broker_events::ReplicaEvent;
use metadata::event::{ControllerEvent, RaftEntryId};
use protocol::ids::{BrokerId, MetadataOffset};

/// Detects brokers and controllers that use metadata before a controller has applied it.
pub const INVARIANT: Invariant = Invariant {
    name: "served_metadata_is_committed",
    description: "no response or image reflects metadata that is not committed and applied",
    needs: &[Guarantee::MetadataHistory],
    ..Invariant::stateful::<ServedMetadataIsCommitted>(&[EventKind::Replica, EventKind::Controller])
};

#[derive(Default)]
struct ServedMetadataIsCommitted {
    /// One past the last record that any controller has applied.
    applied: MetadataOffset,
}

fn check_majority(ledger: &Ledger, node: BrokerId, entry: RaftEntryId) -> Verdict {
    let raft = &ledger.raft;
    let is_synced_by = |voters: &[BrokerId]| {
        let copies = voters.iter().filter(|voter| raft.has_synced(**voter, entry)).count();
        copies > voters.len() / 2
    };
    let voters: Vec<BrokerId> = match raft.members_at(entry.index) {
        Some(members) => members.voters.keys().copied().collect(),
        None => ledger.setup.controller_ids().collect(),
    };
    let mut later_voters =
        raft.appended_after(entry).map(|(_, members)| Vec::from_iter(members.voters.keys().copied()));
    if is_synced_by(&voters) || later_voters.any(|voters| is_synced_by(&voters)) {
        return Ok(());
    }
    fail!(Quorum, "controller {node} applied {entry:?}, which no majority of the voters {voters:?} has synced")
}

impl Check for ServedMetadataIsCommitted {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let broker = observed.broker;
        match observed.event {
            AnyEvent::Controller(ControllerEvent::Applied { offset, .. }) => {
                self.applied = self.applied.max(MetadataOffset(offset.0 + 1));
                Ok(())
            }
            AnyEvent::Controller(ControllerEvent::EntryApplied { entry, .. }) => check_majority(ledger, broker, *entry),
            // A snapshot contains only records that its creator has applied.
            AnyEvent::Controller(ControllerEvent::SnapshotInstalled { next, .. })
            | AnyEvent::Replica(
                ReplicaEvent::MetadataSnapshot { next, .. } | ReplicaEvent::MetadataImage { next, .. },
            ) if *next > self.applied => fail!(
                Quorum,
                "broker {broker} has an image up to metadata offset {next}, but controllers applied only offsets \
                 below {}",
                self.applied
            ),
            AnyEvent::Replica(ReplicaEvent::MetadataApplied { offset, .. }) if *offset >= self.applied => fail!(
                Quorum,
                "broker {broker} applied metadata offset {offset}, but controllers applied only offsets below {}",
                self.applied
            ),
            AnyEvent::Replica(ReplicaEvent::Registered { broker_epoch }) if broker_epoch.0 >= self.applied.0 => {
                fail!(
                    Quorum,
                    "broker {broker} registered with epoch {broker_epoch}, but controllers applied only offsets \
                     below {}",
                    self.applied
                )
            }
            AnyEvent::Replica(ReplicaEvent::IsrCommitted { partition, partition_epoch, isr, .. }) => {
                match ledger.metadata.image.partition(*partition) {
                    Some(state) if state.partition_epoch < *partition_epoch => fail!(
                        Quorum,
                        "{partition}: leader {broker} has ISR {isr:?} at partition epoch {partition_epoch}, but \
                         the last committed epoch is {}",
                        state.partition_epoch
                    ),
                    _ => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders, set};
    use metadata::record::Record;
    use protocol::ids::{BrokerEpoch, LeaderEpoch, PartitionEpoch};
    use std::sync::Arc;

    #[test]
    fn check_fails_when_entry_is_applied_without_majority() {
        let entry = RaftEntryId { term: 2, index: 5 };
        let apply_beside = |last| {
            Fixture::new(INVARIANT)
                .with_controllers(&[1, 2, 3])
                .controller(1, ControllerEvent::LogSynced { last: entry })
                .controller(2, ControllerEvent::LogSynced { last })
                .controller(1, ControllerEvent::EntryApplied { entry, members: None })
                .verdict
        };
        assert_eq!(apply_beside(entry), Ok(()));
        assert_violation(apply_beside(RaftEntryId { term: 1, index: 9 }), "which no majority");
    }

    #[test]
    fn check_fails_when_broker_applies_record_before_any_controller() {
        let applied =
            |offset| ReplicaEvent::MetadataApplied { offset: MetadataOffset(offset), record: Arc::new(Record::NoOp) };
        let fixture = || Fixture::new(INVARIANT).record(Record::NoOp);
        assert_eq!(fixture().replica(2, applied(0)).verdict, Ok(()));
        assert_violation(fixture().replica(2, applied(1)).verdict, "applied metadata offset 1");
    }

    #[test]
    fn check_fails_when_controller_responds_before_commit() {
        let committed = |epoch| ReplicaEvent::IsrCommitted {
            partition: orders(),
            leader_epoch: LeaderEpoch(0),
            partition_epoch: PartitionEpoch(epoch),
            isr: set(&[1, 2]),
        };
        let fixture = || Fixture::new(INVARIANT).cluster();
        assert_eq!(fixture().replica(1, committed(0)).verdict, Ok(()));
        assert_violation(
            fixture().replica(1, committed(1)).verdict,
            "at partition epoch 1, but the last committed epoch is 0",
        );
        assert_violation(
            fixture().replica(3, ReplicaEvent::Registered { broker_epoch: BrokerEpoch(5) }).verdict,
            "registered with epoch 5",
        );
    }

    #[test]
    fn check_fails_when_image_is_ahead_of_all_controllers() {
        let image = |next| ReplicaEvent::MetadataImage { next: MetadataOffset(next), digest: 0 };
        let fixture = || Fixture::new(INVARIANT).record(Record::NoOp);
        assert_eq!(fixture().replica(2, image(1)).verdict, Ok(()));
        assert_violation(fixture().replica(2, image(2)).verdict, "has an image up to metadata offset 2");
    }
}
