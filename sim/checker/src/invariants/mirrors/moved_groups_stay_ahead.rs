//! Pure. A copier does not take a group back to its offset in the source once its consumer has committed in the target.
//!
//! Kafka has no conditional commit, so a copier can only avoid that for the commits that it has seen. The simulated consumer
//! therefore commits in the target before its group exists in the source. A copier reads the source first, and so must see
//! that commit. It need not if a node has been disturbed since, because a coordinator that is cut off returns old offsets, or
//! if the commit was lost or has expired.

use crate::{
    event::{MIRROR_PREFIX, MOVED_GROUP, MOVED_METADATA},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
    time::SimTime,
};
use broker_events::ReplicaEvent;
use collections::SortedMap;
use groups::{ids::TopicName, record::Record};
use protocol::ids::{Offset, PartitionIndex};

/// Compares each offset that a copier commits for the moved group with those of its consumer.
pub const INVARIANT: Invariant = Invariant {
    name: "moved_groups_stay_ahead",
    description: "a copier does not lower the offset that a group's consumer has committed in a mirror",
    needs: &[Guarantee::MetadataHistory, Guarantee::AllPartitions],
    ..Invariant::stateful::<MovedGroupsStayAhead>(&[EventKind::Replica])
};

#[derive(Default)]
struct MovedGroupsStayAhead {
    moves: SortedMap<(TopicName, PartitionIndex), GroupMove>,
}

/// The commits of the consumer in one partition of a mirror.
struct GroupMove {
    began_at: SimTime,
    /// The lowest of them, or zero once the group's offset has been removed.
    lowest: Offset,
}

impl Check for MovedGroupsStayAhead {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Replica(ReplicaEvent::GroupsWritten { records, .. }) = observed.event else { return Ok(()) };
        records.iter().try_for_each(|record| self.check_record(ledger, record))
    }
}

impl MovedGroupsStayAhead {
    fn check_record(&mut self, ledger: &Ledger, record: &Record) -> Verdict {
        let Record::Offset { group, topic, partition, value } = record else { return Ok(()) };
        if group.strip_prefix(MIRROR_PREFIX) != Some(MOVED_GROUP) {
            return Ok(());
        }
        let key = (topic.clone(), *partition);
        let offset = value.as_ref().map_or(Offset::ZERO, |commit| commit.offset);
        let is_copied = value.as_ref().is_some_and(|commit| commit.metadata != MOVED_METADATA);
        if !is_copied {
            let moved = self.moves.entry(key).or_insert(GroupMove { began_at: ledger.now, lowest: offset });
            moved.lowest = moved.lowest.min(offset);
            return Ok(());
        }

        let Some(GroupMove { began_at, lowest }) = self.moves.get(&key) else { return Ok(()) };
        if offset >= *lowest || ledger.undisturbed(*began_at).everywhere().since > *began_at {
            return Ok(());
        }
        fail!(group(group), "{topic}-{partition}: a copier takes group {group} back from offset {lowest} to {offset}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::{
        fixture::{assert_violation, commit},
        mirrors::fixture::with_mirror,
    };

    /// Returns a commit of the moved group, or without an offset, its removal.
    fn in_target(offset: Option<i64>, metadata: &str) -> Record {
        let Record::Offset { partition, value, .. } = commit(offset.unwrap_or(0), metadata) else {
            unreachable!("it is a commit")
        };
        Record::Offset { group: "copy-moved".into(), topic: "copy-orders".into(), partition, value: offset.and(value) }
    }

    fn verdict(records: Vec<Record>) -> Result<(), String> {
        with_mirror(INVARIANT).wait(60).groups(0, 0, records).verdict
    }

    #[test]
    fn copier_lowers_offset_of_consumer_only_after_its_removal() {
        let moved = || in_target(Some(5), MOVED_METADATA);
        assert_eq!(verdict(vec![moved(), in_target(Some(7), "")]), Ok(()));
        assert_eq!(verdict(vec![moved(), in_target(None, ""), in_target(Some(0), "")]), Ok(()));
        assert_violation(verdict(vec![moved(), in_target(Some(0), "")]), "back from offset 5 to 0");
    }
}
