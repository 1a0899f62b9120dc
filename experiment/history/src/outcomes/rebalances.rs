//! Pure. Counts the rebalances of a group from the assignments of its members.
//!
//! A rebalance has completed when a member gets an assignment in a later generation than any before it. Under KIP-848
//! the member epoch takes the place of the generation. A static member that gets its assignment back causes none.

use crate::event::MemberAction;
use collections::SortedSet;

/// A rebalance that counts towards the outcome `rebalances`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompletedRebalance {
    /// When the first member got its assignment, in nanoseconds.
    pub at: u64,
    /// The generation or the member epoch of that assignment.
    pub generation: i32,
}

/// The rebalances of one group.
#[derive(Clone, Debug, Default)]
pub(super) struct GroupRebalances {
    pub completed: Vec<CompletedRebalance>,
    generation: Option<i32>,
    member_ids: SortedSet<String>,
    /// Whether its members have started to leave at the end of the run.
    has_ended: bool,
}

impl GroupRebalances {
    /// Records an action of a member. Until the run `has_begun`, the group is still forming.
    pub fn observe(&mut self, at: u64, action: &MemberAction, has_begun: bool) {
        self.has_ended |= *action == MemberAction::StoppedPolling;
        let MemberAction::Assigned { id, generation: generation @ 0.., .. } = action else { return };
        let is_new_member = self.member_ids.insert(id.clone());
        // The generations of a group that was deleted start again.
        if self.generation.is_none_or(|known| *generation > known || (*generation < known && is_new_member)) {
            if has_begun && !self.has_ended && self.generation.is_some() {
                self.completed.push(CompletedRebalance { at, generation: *generation });
            }
            self.generation = Some(*generation);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rebalance_counts_once_for_all_members_and_only_while_group_works() {
        let mut group = GroupRebalances::default();
        let mut count_after = |action, has_begun| {
            group.observe(0, &action, has_begun);
            group.completed.len()
        };
        let assigned = |id: &str, generation| MemberAction::Assigned { id: id.into(), generation, partitions: vec![] };
        assert_eq!([1, 2].map(|generation| count_after(assigned("a", generation), false)), [0, 0]);
        // Another member, a late callback, a restarted static member, and a group that was deleted.
        let later = [("a", 4), ("b", 4), ("a", 2), ("c", 4), ("d", 1)];
        assert_eq!(later.map(|(id, generation)| count_after(assigned(id, generation), true)), [1, 1, 1, 1, 2]);
        assert_eq!([MemberAction::StoppedPolling, assigned("e", 2)].map(|action| count_after(action, true)), [2, 2]);
    }
}
