//! Pure. No retained record falls between the tiers:
//!
//! - What any replica has deleted from its log is below the log start offset, or in an object that the manifest lists.
//!   The invariants of replication cover all other records. This rule ends when the partition has lost committed records.
//! - The records since the last unclean election are in the log of each later leader, or in the manifest.
//! - Each object that the manifest lists or has quarantined is in the store.
//! - An object leaves the list only below the manifest's own log start offset, or into quarantine (KAFKA-15352).
//! - No replica starts to lead at offset 0 while the manifest has records.

use crate::invariants::{AnyEvent, Check, EventKind, ExemptionScope, Invariant, Ledger, ObservedEvent};
use broker_events::ReplicaEvent;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use storage::event::LogEvent;
use storage::remote::{MANIFEST_NAME, Manifest};

/// Checks each change of the object store, and of the start of a local log.
pub const INVARIANT: Invariant = Invariant {
    name: "offloaded_records_are_stored",
    description: "a retained record leaves the replicas only if a listed object in the store has it",
    exempts: ExemptionScope::Nothing,
    precheck_kinds: &[EventKind::Tier],
    ..Invariant::stateful::<OffloadedRecordsAreStored>(&[EventKind::Tier, EventKind::Log, EventKind::Replica])
};

#[derive(Default)]
struct OffloadedRecordsAreStored;

fn retained_from(ledger: &Ledger, tp: TopicPartition) -> Offset {
    ledger.committed.expired_below(tp).max(ledger.objects.discarded_below(tp))
}

fn check_partition(ledger: &Ledger, tp: TopicPartition) -> Result<(), String> {
    if !ledger.is_tiered(tp) {
        return Ok(());
    }
    let mut covered_end = retained_from(ledger, tp);
    if let Some(manifest) = ledger.objects.manifest(tp) {
        if let Some(missing) = manifest.referenced().iter().find(|id| ledger.objects.get(tp, **id).is_none()) {
            return Err(format!("{tp}: the manifest refers to {missing}, which is not in the store"));
        }
        for object in &manifest.objects {
            if object.id.start_offset <= covered_end {
                covered_end = covered_end.max(object.end_offset);
            }
        }
    }

    let offloaded_end = ledger.committed.deleted_below(tp);
    if covered_end < offloaded_end && !ledger.may_have_cut_manifest(tp) {
        return Err(format!("{tp}: a log starts at {offloaded_end}, but no listed object has offset {covered_end}"));
    }
    Ok(())
}

fn check_since_unclean_election(
    ledger: &Ledger,
    tp: TopicPartition,
    leader: BrokerId,
    leader_epoch: LeaderEpoch,
) -> Result<(), String> {
    let unclean_epoch = ledger.metadata.image.partition(tp).and_then(|state| state.unclean_epoch);
    let Some(unclean_epoch) = unclean_epoch.filter(|epoch| *epoch < leader_epoch && ledger.is_tiered(tp)) else {
        return Ok(());
    };
    let (Some(committed), Some(replica)) = (ledger.committed.get(tp), ledger.nodes.replica(leader, tp)) else {
        return Ok(());
    };

    let retained_from = retained_from(ledger, tp).min(replica.log_start_offset);
    for batch in committed.log.between(retained_from, replica.log_start_offset) {
        let offset = batch.base_offset.max(retained_from);
        let manifest = ledger.objects.manifest(tp).filter(|manifest| offset < manifest.end_offset());
        let is_listed = manifest.is_some_and(|manifest| manifest.epochs.epoch_for(offset) == Some(batch.leader_epoch));
        if batch.leader_epoch >= unclean_epoch && offset < replica.log_start_offset && !is_listed {
            return Err(format!("{tp}: broker {leader} leads, but neither tier has the committed offset {offset}"));
        }
    }
    Ok(())
}

impl Check for OffloadedRecordsAreStored {
    fn precheck(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        let AnyEvent::Object(event) = observed.event else { return Ok(()) };
        let Some((tp, MANIFEST_NAME)) = ledger.objects.locate(&event.key) else { return Ok(()) };
        let new = event.contents.as_ref().and_then(|contents| Manifest::decode(contents).ok());
        let (Some(old), Some(new)) = (ledger.objects.manifest(tp), new) else { return Ok(()) };

        let kept = new.referenced();
        let start = new.log_start_offset;
        match old.objects.iter().find(|object| object.end_offset > start && !kept.contains(&object.id)) {
            Some(dropped) => Err(format!("{tp}: the manifest drops {}, but starts at {start}", dropped.id)),
            None => Ok(()),
        }
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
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
                let has_records = earlier.is_some_and(|manifest| !manifest.objects.is_empty());
                if has_records && *leader_epoch_start_offset == Offset::ZERO && ledger.is_tiered(*partition) {
                    return Err(format!(
                        "{partition}: broker {} leads from offset 0, but the manifest has records",
                        observed.broker
                    ));
                }
                check_since_unclean_election(ledger, *partition, observed.broker, *leader_epoch)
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
