//! Pure. No retained record falls between the tiers:
//!
//! - What any replica has deleted from its log is below the log start offset, or in an object that the manifest lists.
//!   The invariants of replication cover all other records.
//! - Each object that the manifest lists is in the store.
//! - An object leaves the list only below the manifest's own log start offset (KAFKA-15352).
//! - No replica starts to lead below the end of the manifest, not even after an unclean election.

use crate::invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict};
use broker_events::ReplicaEvent;
use protocol::ids::{Offset, TopicPartition};
use storage::event::LogEvent;
use storage::remote::{MANIFEST_NAME, Manifest};

/// Checks each change of the object store, and of the start of a local log.
pub const INVARIANT: Invariant = Invariant {
    name: "offloaded_records_are_stored",
    description: "a retained record leaves the replicas only if a listed object in the store has it",
    tier: Tier::Guarantee,
    precheck_kinds: &[EventKind::Tier],
    ..Invariant::stateful::<OffloadedRecordsAreStored>(&[EventKind::Tier, EventKind::Log, EventKind::Replica])
};

#[derive(Default)]
struct OffloadedRecordsAreStored;

fn retained_from(ledger: &Ledger, tp: TopicPartition) -> Offset {
    ledger.committed.expired_below(tp).max(ledger.objects.discarded_below(tp))
}

fn check_partition(ledger: &Ledger, tp: TopicPartition) -> Verdict {
    if !ledger.is_tiered(tp) {
        return Ok(());
    }
    let mut covered_end = retained_from(ledger, tp);
    if let Some(manifest) = ledger.objects.manifest(tp) {
        if let Some(missing) = manifest.referenced().iter().find(|id| ledger.objects.get(tp, **id).is_none()) {
            return fail!(Partition(tp), "{tp}: the manifest refers to {missing}, which is not in the store");
        }
        for object in &manifest.objects {
            if object.id.start_offset <= covered_end {
                covered_end = covered_end.max(object.end_offset);
            }
        }
    }

    let offloaded_end = ledger.committed.deleted_below(tp);
    if covered_end < offloaded_end {
        return fail!(
            Partition(tp),
            "{tp}: a log starts at {offloaded_end}, but no listed object has offset {covered_end}"
        );
    }
    Ok(())
}

impl Check for OffloadedRecordsAreStored {
    fn precheck(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Object(event) = observed.event else { return Ok(()) };
        let Some((tp, MANIFEST_NAME)) = ledger.objects.locate(&event.key) else { return Ok(()) };
        let new = event.contents.as_ref().and_then(|contents| Manifest::decode(contents).ok());
        let (Some(old), Some(new)) = (ledger.objects.manifest(tp), new) else { return Ok(()) };

        let kept = new.referenced();
        let start = new.log_start_offset;
        match old.objects.iter().find(|object| object.end_offset > start && !kept.contains(&object.id)) {
            Some(dropped) => fail!(Partition(tp), "{tp}: the manifest drops {}, but starts at {start}", dropped.id),
            None => Ok(()),
        }
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        match observed.event {
            AnyEvent::Object(event) => match ledger.objects.locate(&event.key) {
                Some((tp, _)) => check_partition(ledger, tp),
                None => Ok(()),
            },
            AnyEvent::Log(LogEvent::StartAdvanced { partition, .. }) => check_partition(ledger, *partition),
            AnyEvent::Replica(ReplicaEvent::BecameLeader {
                partition,
                leader_epoch,
                leader_epoch_start_offset,
                ..
            }) => {
                let earlier =
                    ledger.objects.manifest(*partition).filter(|manifest| manifest.leader_epoch <= *leader_epoch);
                let end = earlier.filter(|_| ledger.is_tiered(*partition)).map_or(Offset::ZERO, Manifest::end_offset);
                if *leader_epoch_start_offset < end {
                    return fail!(
                        Replica(observed.broker, *partition),
                        "{partition}: broker {} leads from offset {leader_epoch_start_offset}, but the manifest ends at {end}",
                        observed.broker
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
    use crate::invariants::fixture::{Fixture, assert_violation, tiers::manifest};

    fn uploaded() -> Fixture {
        Fixture::new(INVARIANT).tiered().commit_tiered_batch().upload(0)
    }

    fn listed() -> Fixture {
        uploaded().write_manifest(&manifest())
    }

    #[test]
    fn replica_may_offload_only_what_is_listed() {
        assert_eq!(listed().offload().verdict, Ok(()));
        assert_violation(uploaded().offload().verdict, "no listed object has offset 0");
    }

    #[test]
    fn object_may_be_deleted_only_after_manifest_starts_above_it() {
        let advanced = Manifest { log_start_offset: Offset(1), ..Manifest::default() };
        assert_eq!(listed().write_manifest(&advanced).delete_object().verdict, Ok(()));
        assert_violation(listed().delete_object().verdict, "which is not in the store");
        assert_violation(listed().write_manifest(&Manifest::default()).verdict, "but starts at 0");
    }

    #[test]
    fn empty_leader_must_continue_manifest() {
        assert_violation(listed().lead(2, 1, 0).verdict, "leads from offset 0");
    }
}
