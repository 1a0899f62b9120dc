//! Pure. Unclean recovery elects the log that ends in the latest leader epoch, so an inherited record is not safe on
//! the ISR alone if another epoch has had a leader since (Raft, figure 8). Unless a leader commits it together with a
//! record of its own, the metadata must first abandon the epochs after its last inherited record, which the ISR must
//! have.
//!
//! The loss itself takes a later crash of all replicas, which few runs have.

use crate::invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent};
use crate::ledger::Batch;
use broker_event::ReplicaEvent;
use collections::SortedMap;
use metadata::record::Record;
use protocol::ids::{BrokerId, LeaderEpoch, TopicPartition};

/// Detects commits that unclean recovery could undo, and leader epochs that are abandoned wrongly or too early.
pub const INVARIANT: Invariant = Invariant {
    name: "skipped_epochs_are_abandoned",
    description: "12: the leader epochs that a leader's log skips are abandoned after the ISR has its inherited \
                  records, and before it commits only those",
    holds_after_quorum_restore: false,
    ..Invariant::stateful::<SkippedEpochsAreAbandoned>(&[EventKind::Replica, EventKind::Controller])
};

#[derive(Default)]
struct SkippedEpochsAreAbandoned {
    /// The leader epochs that have had a leader in the metadata.
    led: SortedMap<(TopicPartition, LeaderEpoch), Leadership>,
}

#[derive(Default)]
struct Leadership {
    /// The last batch of the leader's log when it started.
    inherited: Option<Batch>,
    /// Whether the leader has abandoned the skipped epochs, or has been the only replica. It may act on that after the
    /// metadata has changed again.
    may_commit: bool,
}

impl SkippedEpochsAreAbandoned {
    fn early_commit(&self, ledger: &Ledger, leader: BrokerId, epoch: LeaderEpoch) -> Option<String> {
        let &(tp, last) = ledger.newly_committed.last().filter(|(_, last)| last.leader_epoch < epoch)?;
        let ((_, skipped), _) = self.led.range((tp, last.leader_epoch.next())..(tp, epoch)).next()?;
        // The CRC does not cover a leader epoch, so a corrupt leader may not know that of its records.
        (!self.led.get(&(tp, epoch))?.may_commit && !ledger.is_corrupt(leader, tp)).then(|| {
            format!(
                "{tp}: leader {leader} of epoch {epoch} commits offset {} of epoch {} before it has abandoned any \
                 epoch, but epoch {skipped} had a leader",
                last.last_offset, last.leader_epoch
            )
        })
    }

    fn wrong_abandonment(&mut self, ledger: &Ledger, tp: TopicPartition) -> Option<String> {
        let state = ledger.image.partition(tp)?;
        let (epochs, epoch) = (state.abandoned_epochs.last()?, state.leader_epoch);
        let leadership = self.led.get_mut(&(tp, epoch))?;
        leadership.may_commit = true;
        let last = leadership.inherited?;
        let offset = last.base_offset;
        if offset < ledger.deleted_below(tp)
            || ledger.is_compacted_away(tp, &last)
            || ledger.was_corrupt(state.leader?, tp)
        {
            return None;
        }
        if *epochs != (last.leader_epoch.next()..epoch) {
            return Some(format!(
                "{tp}: leader epochs {}..{} are abandoned, but the leader of epoch {epoch} has inherited a log that \
                 ends in epoch {}",
                epochs.start, epochs.end, last.leader_epoch
            ));
        }
        let is_missing = |id: &BrokerId| {
            let held = ledger.replica(*id, tp).and_then(|replica| replica.log.at(offset));
            let is_intact = ledger.is_current(*id) && ledger.image.is_online(state, *id) && !ledger.is_corrupt(*id, tp);
            is_intact && held.is_none_or(|held| held.leader_epoch != last.leader_epoch)
        };
        let id = state.isr.iter().chain(&state.elr).copied().find(is_missing)?;
        Some(format!(
            "{tp}: leader epochs are abandoned, but broker {id} is electable without inherited offset {offset}"
        ))
    }

    /// Describes how an event breaks the rule.
    fn observe(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Option<String> {
        match observed.event {
            // Not the start of a leader: what an unclean election makes committed was below a high watermark before.
            AnyEvent::Replica(ReplicaEvent::HighWatermark { leader_epoch, leading: true, .. }) => {
                return self.early_commit(ledger, observed.broker, *leader_epoch);
            }
            AnyEvent::Replica(ReplicaEvent::BecameLeader {
                partition,
                leader_epoch,
                leader_epoch_start_offset,
                ..
            }) => {
                let log = &ledger.replica(observed.broker, *partition)?.log;
                self.led.get_mut(&(*partition, *leader_epoch))?.inherited =
                    log.containing(leader_epoch_start_offset.plus(-1)).copied();
            }
            _ => {}
        }
        match ledger.new_record.as_ref()?.1 {
            Record::PartitionChange { topic_id, partition, .. } => {
                let tp = TopicPartition { topic_id, partition };
                let state = ledger.image.partition(tp).filter(|state| state.leader.is_some())?;
                self.led.entry((tp, state.leader_epoch)).or_default().may_commit |= state.replicas.len() == 1;
                None
            }
            Record::AbandonedEpochs { topic_id, partition, .. } => {
                self.wrong_abandonment(ledger, TopicPartition { topic_id, partition })
            }
            _ => None,
        }
    }
}

impl Check for SkippedEpochsAreAbandoned {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        self.observe(ledger, observed).map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, elected, in_sync, orders};
    use storage::event::AppendOrigin;

    /// Brokers 1 and 3 have an uncommitted record of epoch 0. `between` leads epoch 1, and broker 3 epoch 2.
    fn inherited(between: Option<i32>) -> Fixture {
        let mut election = in_sync(between.as_slice());
        if let Record::PartitionChange { leader, .. } = &mut election {
            *leader = Some(between.map(BrokerId));
        }
        let fixture = Fixture::new(INVARIANT).cluster().append(1, 0, 0, 9, AppendOrigin::Leader);
        fixture.append(3, 0, 0, 9, AppendOrigin::Follower).record(election).record(elected(3, None)).lead(3, 2, 1)
    }

    fn abandoned(start: i32, end: i32) -> Record {
        let TopicPartition { topic_id, partition } = orders();
        Record::AbandonedEpochs { topic_id, partition, epochs: LeaderEpoch(start)..LeaderEpoch(end) }
    }

    fn may_commit(fixture: Fixture, to: i64) -> bool {
        fixture.high_watermark(3, 2, to, &[3], &[3]).verdict.is_ok()
    }

    #[test]
    fn check_fails_when_inherited_record_is_committed_before_abandonment() {
        let appended = || inherited(Some(2)).append(3, 1, 2, 8, AppendOrigin::Leader);
        assert!(!may_commit(appended(), 1));
        assert!(may_commit(appended(), 2));
        assert!(may_commit(appended().record(abandoned(1, 2)), 1));
        let deposed = appended().record(abandoned(1, 2)).record(elected(1, None)).record(abandoned(1, 3));
        assert!(may_commit(deposed, 1), "the response arrives late");
    }

    #[test]
    fn check_passes_when_no_other_log_can_end_in_skipped_epoch() {
        assert!(may_commit(inherited(None), 1));
        let mut reassigned = in_sync(&[3]);
        if let Record::PartitionChange { replicas, .. } = &mut reassigned {
            *replicas = Some([BrokerId(3)].into_iter().collect());
        }
        assert!(may_commit(inherited(Some(2)).record(reassigned), 1));
    }

    #[test]
    fn check_fails_when_epochs_are_abandoned_too_early_or_are_not_the_skipped_ones() {
        let is_ok = |isr: &[i32], record| inherited(Some(2)).record(in_sync(isr)).record(record).verdict.is_ok();
        assert!(is_ok(&[1, 3], abandoned(1, 2)));
        assert!(!is_ok(&[2, 3], abandoned(1, 2)));
        for (start, end) in [(0, 2), (2, 2), (1, 3)] {
            assert!(!is_ok(&[1, 3], abandoned(start, end)), "{start}..{end}");
        }
    }
}
