//! Pure. Voter changes (KIP-853): all controllers commit the same voters at the same position of the Raft log, and each
//! change adds or removes at most one. A controller with another directory id is another voter, so it cannot take the
//! place of the old one in a single step: the two majorities might then share no copy of the log.
//!
//! A controller that installs a snapshot must have the voters of the last change that the snapshot covers.

use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
};
use collections::{SortedMap, SortedSet};
use metadata::event::{ControllerEvent, QuorumMembers, RaftEntryId};
use protocol::ids::{BrokerId, DirectoryId};

/// Compares each committed voter set with its neighbour in the log.
pub const INVARIANT: Invariant = Invariant {
    name: "voters_change_one_at_a_time",
    description: "all controllers commit the same voter changes, and each adds or removes one voter",
    ..Invariant::stateful::<VotersChangeOneAtATime>(&[EventKind::Controller, EventKind::Simulator])
};

#[derive(Default)]
struct VotersChangeOneAtATime {
    /// The voters, by the index of the entry that lists them.
    history: SortedMap<u64, SortedSet<(BrokerId, DirectoryId)>>,
}

impl VotersChangeOneAtATime {
    /// After a restore of the quorum, a snapshot can cover a change that no controller has applied since.
    fn check_snapshot(
        &self,
        node: BrokerId,
        last: RaftEntryId,
        members: Option<&(RaftEntryId, QuorumMembers)>,
    ) -> Verdict {
        let Some((index, known)) = self.history.range(..=last.index).next_back() else { return Ok(()) };
        let voters: SortedSet<_> = members.iter().flat_map(|(_, members)| members.voters.clone()).collect();
        let is_newer = members.is_some_and(|(entry, _)| entry.index > *index);
        if !is_newer && voters != *known {
            return fail!(
                Quorum,
                "a snapshot gives {node} the voters {voters:?}, but Raft entry {index} has {known:?}"
            );
        }
        Ok(())
    }
}

impl Check for VotersChangeOneAtATime {
    fn check(&mut self, _: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let (index, voters) = match observed.event {
            AnyEvent::Controller(ControllerEvent::EntryApplied { entry, members: Some(members) }) => {
                (entry.index, &members.voters)
            }
            AnyEvent::Controller(ControllerEvent::SnapshotInstalled { last: Some(last), members, .. }) => {
                return self.check_snapshot(observed.broker, *last, members.as_ref());
            }
            AnyEvent::Simulator(ClusterEvent::QuorumRestored { .. }) => {
                self.history.clear();
                return Ok(());
            }
            _ => return Ok(()),
        };
        let node = observed.broker;
        let voters: SortedSet<_> = voters.clone().into_iter().collect();
        let known = self.history.entry(index).or_insert_with(|| voters.clone());
        if *known != voters {
            return fail!(Quorum, "Raft entry {index} has the voters {voters:?} on {node}, and {known:?} elsewhere");
        }
        match self.history.range(..index).next_back() {
            Some((_, before)) if before.symmetric_difference(&voters).count() > 1 => {
                fail!(Quorum, "Raft entry {index} changes the voters from {before:?} to {voters:?}")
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
    fn check_fails_when_voters_differ_or_two_change_at_once() {
        let verdict = |index, after: &[(i32, u128)]| {
            let committed = |index, voters: &[(i32, u128)]| {
                let key =
                    |(id, directory): &(i32, u128)| (BrokerId(*id), DirectoryId(uuid::Uuid::from_u128(*directory)));
                let members = QuorumMembers { voters: voters.iter().map(key).collect(), observers: SortedMap::new() };
                ControllerEvent::EntryApplied { entry: RaftEntryId { term: 1, index }, members: Some(members) }
            };
            let fixture = Fixture::new(INVARIANT);
            let fixture = fixture.observe(1, AnyEvent::Controller(&committed(0, &[(1, 10), (2, 20)])));
            fixture.observe(2, AnyEvent::Controller(&committed(index, after))).verdict
        };
        assert_eq!(verdict(0, &[(1, 10), (2, 20)]), Ok(()));
        assert_eq!(verdict(5, &[(1, 10)]), Ok(()));
        assert_eq!(verdict(5, &[(1, 10), (2, 20), (3, 30)]), Ok(()));
        // The same entry differs.
        assert_violation(verdict(0, &[(1, 10)]), "entry 0 has the voters");
        // A directory is replaced in one step.
        assert_violation(verdict(5, &[(1, 10), (2, 21)]), "entry 5 changes the voters");
    }

    #[test]
    fn check_fails_when_snapshot_lacks_a_change_that_it_covers() {
        let entry = |index| RaftEntryId { term: 1, index };
        let voters = |count| {
            let voters = (1..=count).map(|id| (BrokerId(id), DirectoryId(uuid::Uuid::from_u128(id as u128))));
            QuorumMembers { voters: voters.collect(), observers: SortedMap::new() }
        };
        let verdict = |last, members| {
            let mut fixture = Fixture::new(INVARIANT);
            for (index, count) in [(0, 1), (5, 2)] {
                let applied = ControllerEvent::EntryApplied { entry: entry(index), members: Some(voters(count)) };
                fixture = fixture.observe(1, AnyEvent::Controller(&applied));
            }
            let next = protocol::ids::MetadataOffset(0);
            let installed = ControllerEvent::SnapshotInstalled { next, digest: 0, last: Some(entry(last)), members };
            fixture.observe(2, AnyEvent::Controller(&installed)).verdict
        };
        assert_eq!(verdict(4, Some((entry(0), voters(1)))), Ok(()));
        assert_eq!(verdict(9, Some((entry(5), voters(2)))), Ok(()));
        assert_violation(verdict(9, Some((entry(0), voters(1)))), "but Raft entry 5 has");
        assert_violation(verdict(9, None), "but Raft entry 5 has");
    }
}
