//! Pure. Whether consumers that assign their own partitions still use a group. They are no members, so only their commits
//! show them.

use client::consumer::group::offset_commit::OffsetMap;
use protocol::ids::MonotonicMillis;

/// For this long, such a group's offsets must stay the same. It is twice the default of `auto.commit.interval.ms`.
const QUIET_MS: u64 = 10_000;

/// What the copier has last seen of a group in the source.
pub(crate) struct GroupActivity {
    offsets: OffsetMap,
    has_members: bool,
    /// When the offsets were first read, or have last changed without a member to explain that.
    changed_at: Option<MonotonicMillis>,
}

impl GroupActivity {
    /// Returns the activity after a look at the group's state and then at its offsets.
    pub fn after(earlier: Option<&Self>, offsets: &OffsetMap, has_members: bool, now: MonotonicMillis) -> Self {
        let changed_at = match earlier {
            // A member commits before it leaves, and nobody else can commit while there is one.
            _ if has_members || earlier.is_some_and(|earlier| earlier.has_members) => None,
            Some(earlier) if earlier.offsets == *offsets => earlier.changed_at,
            Some(_) | None => Some(now),
        };
        Self { offsets: offsets.clone(), has_members, changed_at }
    }

    /// Returns whether a consumer that is no member may still be committing.
    pub fn may_be_committing(&self, now: MonotonicMillis) -> bool {
        self.changed_at.is_some_and(|at| now.0.saturating_sub(at.0) < QUIET_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::{OffsetAndMetadata, PartitionName};
    use protocol::ids::{Offset, PartitionIndex};

    /// Takes the offset and whether there are members, every five seconds.
    fn committing<const COUNT: usize>(looks: [(i64, bool); COUNT]) -> [bool; COUNT] {
        let mut activity = None;
        let mut now = MonotonicMillis(0);
        looks.map(|(offset, has_members)| {
            let commit = OffsetAndMetadata { offset: Offset(offset), leader_epoch: None, metadata: String::new() };
            let offsets = OffsetMap::from([(PartitionName::new("orders", PartitionIndex(0)), commit)]);
            now.0 += 5_000;
            let next = GroupActivity::after(activity.as_ref(), &offsets, has_members, now);
            activity.insert(next).may_be_committing(now)
        })
    }

    #[test]
    fn group_without_members_is_in_use_until_its_offsets_rest() {
        let offsets = [1, 2, 2, 2, 3].map(|offset| (offset, false));
        assert_eq!(committing(offsets), [true, true, true, false, true]);
    }

    #[test]
    fn group_is_done_as_soon_as_its_last_member_has_left() {
        assert_eq!(committing([(1, true), (2, false), (2, false), (3, false)]), [false, false, false, true]);
    }
}
