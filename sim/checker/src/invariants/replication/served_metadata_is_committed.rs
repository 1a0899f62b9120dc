//! Pure. No node acts on uncommitted metadata. A broker applies only records that a controller has already applied, and
//! a controller response (a registration or an ISR change) reflects only applied records (KIP-631).
//!
//! The check takes a record as committed once any controller has applied it, and does not count its copies in the Raft
//! logs. If such a record is later replaced, `metadata_prefixes_agree` fails.

use crate::invariants::{AnyEvent, Check, EventKind, ExemptionScope, Invariant, Ledger, ObservedEvent};
use broker_events::ReplicaEvent;
use metadata::event::ControllerEvent;
use protocol::ids::MetadataOffset;

/// Detects brokers and controllers that use metadata before a controller has applied it.
pub const INVARIANT: Invariant = Invariant {
    name: "served_metadata_is_committed",
    description: "no response or image reflects metadata that is not committed and applied",
    exempts: ExemptionScope::Nothing,
    holds_after_quorum_restore: false,
    ..Invariant::stateful::<ServedMetadataIsCommitted>(&[EventKind::Replica, EventKind::Controller])
};

#[derive(Default)]
struct ServedMetadataIsCommitted {
    /// One past the last record that any controller has applied.
    applied: MetadataOffset,
}

impl Check for ServedMetadataIsCommitted {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        let broker = observed.broker;
        match observed.event {
            AnyEvent::Controller(ControllerEvent::Applied { offset, .. }) => {
                self.applied = self.applied.max(MetadataOffset(offset.0 + 1));
                Ok(())
            }
            // A snapshot contains only records that its creator has applied.
            AnyEvent::Controller(ControllerEvent::SnapshotInstalled { next, .. })
            | AnyEvent::Replica(
                ReplicaEvent::MetadataSnapshot { next, .. } | ReplicaEvent::MetadataImage { next, .. },
            ) if *next > self.applied => Err(format!(
                "{broker} has an image up to metadata offset {next}, but controllers applied only offsets below {}",
                self.applied
            )),
            AnyEvent::Replica(ReplicaEvent::MetadataApplied { offset, .. }) if *offset >= self.applied => Err(format!(
                "broker {broker} applied metadata offset {offset}, but controllers applied only offsets below {}",
                self.applied
            )),
            AnyEvent::Replica(ReplicaEvent::Registered { broker_epoch }) if broker_epoch.0 >= self.applied.0 => {
                Err(format!(
                    "broker {broker} registered with epoch {broker_epoch}, but controllers applied only offsets \
                     below {}",
                    self.applied
                ))
            }
            AnyEvent::Replica(ReplicaEvent::IsrCommitted { partition, partition_epoch, isr, .. }) => {
                match ledger.metadata.image.partition(*partition) {
                    Some(state) if state.partition_epoch < *partition_epoch => Err(format!(
                        "{partition}: leader {broker} has ISR {isr:?} at partition epoch {partition_epoch}, but \
                         the last committed epoch is {}",
                        state.partition_epoch
                    )),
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
