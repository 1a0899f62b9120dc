//! Pure. Metadata log consistency: every node applies the same metadata record at the same offset, and every image,
//! whether loaded from a snapshot or built from records, equals a replay of the preceding records. After a quorum
//! restore a broker may have an image of the lost history, but never a mix of the two histories.

use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
};
use broker_events::ReplicaEvent;
use collections::SortedMap;
use metadata::event::ControllerEvent;
use metadata::record::Record;
use protocol::ids::{BrokerId, MetadataOffset};
use std::sync::Arc;

/// Compares the metadata records and images of all nodes.
pub const INVARIANT: Invariant = Invariant {
    name: "metadata_prefixes_agree",
    description: "all nodes apply the same metadata records in the same order",
    tier: Tier::Guarantee,
    ..Invariant::stateful::<MetadataPrefixesAgree>(&[EventKind::Replica, EventKind::Controller, EventKind::Simulator])
};

#[derive(Default)]
struct MetadataPrefixesAgree {
    records: SortedMap<MetadataOffset, (BrokerId, Arc<Record>)>,
}

impl Check for MetadataPrefixesAgree {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let broker = observed.broker;
        match observed.event {
            AnyEvent::Simulator(ClusterEvent::QuorumRestored { offset }) => {
                self.records.split_off(offset);
                Ok(())
            }
            // After a restore, only the next image shows which history the record belongs to.
            AnyEvent::Replica(ReplicaEvent::MetadataApplied { .. }) if ledger.metadata.is_quorum_restored() => Ok(()),
            AnyEvent::Controller(ControllerEvent::Applied { offset, record })
            | AnyEvent::Replica(ReplicaEvent::MetadataApplied { offset, record }) => {
                let (first, known) = self.records.entry(*offset).or_insert_with(|| (broker, Arc::clone(record)));
                if known != record {
                    return fail!(
                        Quorum,
                        "metadata offset {offset} is {known:?} on {first} and {record:?} on {broker}"
                    );
                }
                Ok(())
            }
            AnyEvent::Controller(ControllerEvent::SnapshotInstalled { next, digest, .. })
            | AnyEvent::Replica(
                ReplicaEvent::MetadataSnapshot { next, digest } | ReplicaEvent::MetadataImage { next, digest },
            ) => {
                let is_wrong = match ledger.metadata.image_at(*next) {
                    Some(image) => image.digest() != *digest,
                    // `served_metadata_is_committed` reports this unless the quorum was restored.
                    None => ledger.metadata.is_quorum_restored() && *next > ledger.metadata.image.offset(),
                };
                let is_broker = matches!(observed.event, AnyEvent::Replica(_));
                if is_wrong && !(is_broker && ledger.metadata.is_lost_image(*next, *digest)) {
                    return fail!(
                        Quorum,
                        "the image at metadata offset {next} on {broker} differs from a replay of the records"
                    );
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation};

    #[test]
    fn check_fails_when_nodes_apply_different_records_at_same_offset() {
        let applied = |level| ReplicaEvent::MetadataApplied {
            offset: MetadataOffset(0),
            record: Arc::new(Record::FeatureLevel { name: "metadata.version".into(), level }),
        };
        let fixture = || Fixture::new(INVARIANT).replica(1, applied(1));
        assert_eq!(fixture().replica(2, applied(1)).verdict, Ok(()));
        assert_violation(fixture().replica(2, applied(2)).verdict, "metadata offset 0 is FeatureLevel");
    }

    #[test]
    fn check_fails_when_image_mixes_lost_and_restored_history() {
        let term = |id| Record::LeaderChange { term_id: protocol::ids::TermId(id) };
        let backup = || Fixture::new(INVARIANT).cluster();
        let publishes = |image: metadata::image::Image| {
            let restore = ClusterEvent::QuorumRestored { offset: backup().ledger.metadata.image.offset() };
            let restored = backup().record(term(1)).inject(restore).record(term(2)).record(term(3));
            restored.replica(2, ReplicaEvent::MetadataImage { next: image.offset(), digest: image.digest() }).verdict
        };
        assert_eq!(publishes(backup().record(term(1)).ledger.metadata.image), Ok(()));
        assert_eq!(publishes(backup().record(term(2)).record(term(3)).ledger.metadata.image), Ok(()));
        assert_violation(
            publishes(backup().record(term(1)).record(term(3)).ledger.metadata.image),
            "differs from a replay",
        );
        // The offset is uncommitted.
        assert_violation(
            publishes(backup().record(term(2)).record(term(3)).record(term(4)).ledger.metadata.image),
            "differs from a replay",
        );
    }

    #[test]
    fn check_fails_when_image_differs_from_replay() {
        let fixture = || Fixture::new(INVARIANT).cluster();
        let next = fixture().ledger.metadata.image.offset();
        let digest = fixture().ledger.metadata.image.digest();
        assert_eq!(fixture().replica(2, ReplicaEvent::MetadataImage { next, digest }).verdict, Ok(()));
        assert_violation(
            fixture().replica(2, ReplicaEvent::MetadataImage { next, digest: digest ^ 1 }).verdict,
            "differs from a replay",
        );
    }
}
