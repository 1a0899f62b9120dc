//! Pure. A share group moves past a record only if a leader has *finished* it: marked it as accepted or given up. That
//! holds for the progress that a leader writes, and for the progress that it loads.
//! `share_delivery_is_exact` checks that the leader was right to finish it.

use super::{LeaderCheck, LeaderStep};
use crate::invariants::{Invariant, Tier};
use crate::ledger::each_offset;
use broker_events::DeliveryAction;
use collections::{SortedMap, SortedSet};
use protocol::{
    ids::Offset,
    share::{SharePartitionKey, StateEpoch},
};
use shares::partition::StateWrite;

pub const INVARIANT: Invariant = Invariant {
    name: "share_groups_skip_nothing",
    description: "a share group passes only records that were accepted, given up, aborted or removed",
    tier: Tier::Guarantee,
    ..Invariant::of_share_leaders::<ShareGroupsSkipNothing>()
};

/// The records that any leader has finished in one state epoch.
struct Finished {
    below: Offset,
    others: SortedSet<Offset>,
}

#[derive(Default)]
struct ShareGroupsSkipNothing {
    finished: SortedMap<(SharePartitionKey, StateEpoch), Finished>,
}

impl Finished {
    fn check(&mut self, state: &StateWrite) -> Result<(), String> {
        while self.others.remove(&self.below) {
            self.below = self.below.plus(1);
        }
        let listed = each_offset(&state.batches).filter(|(_, batch)| batch.state.is_finished()).map(|(at, _)| at);
        let mut claimed = (self.below.0..state.start_offset.0).map(Offset).chain(listed);
        match claimed.find(|offset| *offset >= self.below && !self.others.contains(offset)) {
            Some(offset) => {
                Err(format!("the stored state counts offset {offset} as finished, but no leader has finished it"))
            }
            None => Ok(()),
        }
    }
}

impl ShareGroupsSkipNothing {
    /// The first start offset of a state epoch is where the group begins.
    fn finished(&mut self, key: &SharePartitionKey, epoch: StateEpoch, below: Offset) -> &mut Finished {
        self.finished.entry((key.clone(), epoch)).or_insert(Finished { below, others: SortedSet::new() })
    }
}

impl LeaderCheck for ShareGroupsSkipNothing {
    fn step(&mut self, LeaderStep { key, leader, action, .. }: LeaderStep<'_>) -> Result<(), String> {
        match (action, leader) {
            (DeliveryAction::Loaded(epoch, stored), _) => self.finished(key, *epoch, stored.start_offset).check(stored),
            (DeliveryAction::Writing(write), Some(leader)) => {
                self.finished(key, leader.state_epoch, leader.write.start_offset).check(write)
            }
            (DeliveryAction::Changed(_, batches), Some(leader)) => {
                let offsets = each_offset(batches).filter(|(_, batch)| batch.state.is_finished()).map(|(at, _)| at);
                self.finished(key, leader.state_epoch, leader.write.start_offset).others.extend(offsets);
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{assert_violation, shares::*};

    #[test]
    fn check_fails_when_start_offset_passes_unfinished_record() {
        let accepted = || held(INVARIANT).accepted("a", 0);
        assert_eq!(accepted().share_stored(1).share_loaded(1, 1).share_loaded(2, 9).verdict, Ok(()));
        assert_violation(accepted().share_stored(2).verdict, "counts offset 1 as finished");
        assert_violation(accepted().share_loaded(1, 2).verdict, "counts offset 1 as finished");
    }
}
