//! Pure. A group that moves to a mirror skips no record. Its copied offset has no leader epoch, and is not beyond the mirror's
//! end. Nor is it beyond the highest that the group has had in the source, unless the mirror starts later.
//!
//! A consumer that has moved commits what it has read in the mirror. `moved_groups_stay_ahead` is about those commits.

use crate::{
    event::{MIRROR_PREFIX, MOVED_METADATA},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
};
use broker_events::{OffsetsAction, ReplicaEvent};
use collections::SortedMap;
use groups::{
    ids::{GroupId, TopicName},
    record::Record,
};
use protocol::ids::{Offset, PartitionIndex};

/// Checks each offset that a coordinator stores for a copied group.
pub const INVARIANT: Invariant = Invariant {
    name: "mirrored_offsets_skip_nothing",
    description: "a copied group's offset is beyond neither its offset in the source nor the end of the mirror",
    needs: &[Guarantee::MetadataHistory],
    ..Invariant::stateful::<MirroredOffsetsSkipNothing>(&[EventKind::Replica])
};

#[derive(Default)]
struct MirroredOffsetsSkipNothing {
    highest: SortedMap<(GroupId, TopicName, PartitionIndex), Offset>,
}

impl Check for MirroredOffsetsSkipNothing {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Replica(event) = observed.event else { return Ok(()) };
        let records = match event {
            ReplicaEvent::GroupsWritten { records, .. } => &records[..],
            ReplicaEvent::GroupOffsets { action: OffsetsAction::Written { records, .. }, .. } => &records[..],
            _ => return Ok(()),
        };
        records.iter().try_for_each(|record| self.check_record(ledger, record))
    }
}

impl MirroredOffsetsSkipNothing {
    fn check_record(&mut self, ledger: &Ledger, record: &Record) -> Verdict {
        let Record::Offset { group, topic, partition, value: Some(commit) } = record else { return Ok(()) };
        if commit.metadata == MOVED_METADATA {
            return Ok(());
        }
        let offset = commit.offset;
        let highest = self.highest.entry((group.clone(), topic.clone(), *partition)).or_default();
        *highest = offset.max(*highest);

        let Some(source_group) = group.strip_prefix(MIRROR_PREFIX) else { return Ok(()) };
        let Some(source_topic) = topic.strip_prefix(MIRROR_PREFIX) else { return Ok(()) };
        let tp = ledger.metadata.current_partition(topic, *partition).map(|named| named.by_id());
        let Some(tp) = tp.filter(|tp| ledger.mirrors.get(tp.topic_id).is_some()) else { return Ok(()) };

        let original = (GroupId::from(source_group), TopicName::from(source_topic), *partition);
        let in_source = self.highest.get(&original).copied().unwrap_or_default();
        let end = ledger.committed.get(tp).map_or(Offset::ZERO, |committed| committed.highest_high_watermark);
        let what = if offset > end {
            format!("but the mirror ends at {end}")
        } else if offset > in_source.max(ledger.committed.expired_below(tp)) {
            format!("but has reached only {in_source} in the source")
        } else if commit.leader_epoch.is_some() {
            "with a leader epoch".to_owned()
        } else {
            return Ok(());
        };
        fail!(Read(group.to_string(), tp, offset), "{tp}: group {group} gets the offset {offset}, {what}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::{
        fixture::{assert_violation, commit},
        mirrors::fixture::{gap, with_mirror},
    };

    /// The mirror ends at offset 5.
    fn verdict(in_source: i64, copied: i64) -> Result<(), String> {
        let Record::Offset { partition, value, .. } = commit(copied, "") else { unreachable!("it is a commit") };
        let copied = Record::Offset { group: "copy-readers".into(), topic: "copy-orders".into(), partition, value };
        with_mirror(INVARIANT).copy_batch(&gap(0, 5, 0)).groups(0, 0, vec![commit(in_source, ""), copied]).verdict
    }

    #[test]
    fn copied_offset_stays_within_source_offset_and_mirror() {
        assert_eq!(verdict(3, 3), Ok(()));
        assert_eq!(verdict(9, 5), Ok(()));
        assert_violation(verdict(9, 9), "the mirror ends at 5");
        assert_violation(verdict(3, 5), "only 3 in the source");
    }
}
