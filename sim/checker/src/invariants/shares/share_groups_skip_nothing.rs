//! Pure. A share group moves past a record only if a leader has *finished* it: marked it as accepted or given up. That
//! holds for the progress that a leader writes, and for the progress that it loads. A leader gives up an offset that
//! nobody holds only if the log has nothing to deliver there, or the faults have destroyed it.
//! `delivery_states_are_legal` checks the other ways to finish.
//!
//! `share.auto.offset.reset` does not apply to a partition that is added to a topic which the group reads
//! (KAFKA-20742).

use super::{LeaderCheck, LeaderStep};
use crate::invariants::{AnyEvent, Invariant, Ledger};
use crate::ledger::{Visibility, each_offset};
use broker_events::{ChangeCause, DeliveryAction, ShareEvent};
use collections::{SortedMap, SortedSet};
use protocol::{
    ids::{Offset, TopicId, TopicPartition},
    share::{SharePartitionKey, StateEpoch},
};
use shares::partition::StateWrite;

pub const INVARIANT: Invariant = Invariant {
    name: "share_groups_skip_nothing",
    description: "a share group passes only records that were accepted, given up, aborted or removed",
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
    /// How many partitions each topic had when a group began to read it.
    partition_counts: SortedMap<(String, TopicId), usize>,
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

fn is_deliverable(ledger: &Ledger, tp: TopicPartition, offset: Offset, is_read_committed: bool) -> bool {
    let is_removed = ledger.compaction.history(tp).is_some_and(|it| it.removed_run_start(offset.plus(1)) <= offset);
    match ledger.committed.visibility(tp, offset) {
        Visibility::Aborted => !is_read_committed && !is_removed && offset >= ledger.committed.deleted_below(tp),
        _ => ledger.contents().has_records(tp, offset, offset.plus(1)),
    }
}

impl ShareGroupsSkipNothing {
    /// The first start offset of a state epoch is where the group begins.
    fn finished(&mut self, key: &SharePartitionKey, epoch: StateEpoch, below: Offset) -> &mut Finished {
        self.finished.entry((key.clone(), epoch)).or_insert(Finished { below, others: SortedSet::new() })
    }

    fn check_added_partition(&mut self, ledger: &Ledger, key: &SharePartitionKey, start: Offset) -> Result<(), String> {
        let Some(topic) = ledger.metadata.image.topic(key.tp.topic_id) else { return Ok(()) };
        let count = *self.partition_counts.entry((key.group_id.clone(), topic.id)).or_insert(topic.partition_count());
        let is_added = key.tp.partition.0 as usize >= count && !ledger.shares.replaced.contains(&*key.group_id);
        if is_added && ledger.contents().has_records(key.tp, Offset::ZERO, start) {
            return Err(format!(
                "the partition was added while the group read the topic, and starts at offset {start}"
            ));
        }
        Ok(())
    }
}

impl LeaderCheck for ShareGroupsSkipNothing {
    fn step(&mut self, LeaderStep { ledger, key, leader, action, .. }: LeaderStep<'_>) -> Result<(), String> {
        match (action, leader) {
            (DeliveryAction::Loaded(epoch, stored), _) => {
                let is_chosen_here = !self.finished.contains_key(&(key.clone(), *epoch));
                self.finished(key, *epoch, stored.start_offset).check(stored)?;
                self.check_added_partition(ledger, key, if is_chosen_here { stored.start_offset } else { Offset::ZERO })
            }
            (DeliveryAction::Writing(write), Some(leader)) => {
                self.finished(key, leader.state_epoch, leader.start_offset).check(write)
            }
            (DeliveryAction::Stored(start), Some(leader)) if *start > leader.write.start_offset => {
                Err(format!("the start offset is {start}, but only {} is stored", leader.write.start_offset))
            }
            (DeliveryAction::Changed(change), Some(leader)) => {
                let finished =
                    || each_offset(&change.batches).filter(|(_, it)| it.state.is_finished()).map(|(at, _)| at);
                self.finished(key, leader.state_epoch, leader.start_offset).others.extend(finished());
                let ChangeCause::NoRecord { is_read_committed } = change.cause else { return Ok(()) };
                let is_excused =
                    |at| ledger.excuses().covers_offset(key.tp, at) || ledger.excuses().covers_abort(key.tp, at);
                match finished().find(|at| is_deliverable(ledger, key.tp, *at, is_read_committed) && !is_excused(*at)) {
                    Some(offset) => {
                        Err(format!("offset {offset} is archived, although the log has a record to deliver"))
                    }
                    None => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }

    fn other_event(&mut self, _ledger: &Ledger, event: AnyEvent<'_>) -> Result<(), String> {
        let AnyEvent::Share(ShareEvent::Written { records, .. }) = event else { return Ok(()) };
        for record in records.iter().filter(|record| record.value.is_none()) {
            self.partition_counts.remove(&(record.key.group_id.clone(), record.key.tp.topic_id));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{assert_violation, shares::*};

    #[test]
    fn check_fails_when_start_offset_passes_unfinished_or_unwritten_record() {
        let accepted = || held(INVARIANT).accepted("a", 0);
        assert_eq!(accepted().share_stored(1).share_loaded(1, 1).share_loaded(2, 9).verdict, Ok(()));
        assert_violation(accepted().share_stored(2).verdict, "counts offset 1 as finished");
        assert_violation(accepted().share_loaded(1, 2).verdict, "counts offset 1 as finished");
        assert_violation(
            accepted().share_leader(DeliveryAction::Stored(Offset(1))).verdict,
            "the start offset is 1, but only 0 is stored",
        );
    }

    #[test]
    fn check_fails_when_leader_archives_record_of_log() {
        let cause = ChangeCause::NoRecord { is_read_committed: false };
        assert_violation(held(INVARIANT).changed(cause, 1, Archived, 0).verdict, "offset 1 is archived");
    }
}
