//! Pure. The committed batches that faults have destroyed.
//!
//! A partition can lose retained batches only while it is [exposed](super::Guarantees), and does so when a leader
//! starts without them. They leave the committed log, and the invariants compare the replicas with what remains. A
//! replaced leader that goes on committing by itself adds to the loss. Exemptions extend to the records of these
//! batches, and to the groups and transactional ids that have a record in them.

use super::{Batch, Batches, CommittedLog, Nodes, PartitionTransaction};
use crate::time::SimTime;
use collections::{SortedMap, SortedSet};
use protocol::ids::{BrokerId, LeaderEpoch, Offset, ProducerId, TopicPartition};
use protocol::transaction::ProducerIdAndEpoch;
use storage::event::BatchKind;

/// What one partition has lost.
#[derive(Clone, Debug, Default)]
struct PartitionLoss {
    /// The lost batches, by base offset and leader epoch.
    batches: SortedMap<(Offset, LeaderEpoch), Batch>,
    /// When the latest of them was lost.
    at: SimTime,
    /// At how many different times batches were lost.
    times: u32,
    /// Those that were given up without an operator's request or a config that permits it.
    unrequested: Vec<Batch>,
    /// The brokers that may still have lost batches, or follow a leader that has.
    superseded: SortedSet<BrokerId>,
}

impl PartitionLoss {
    fn happened_at(&mut self, now: SimTime) {
        self.times += u32::from(self.times == 0 || self.at != now);
        self.at = now;
    }
}

/// What all partitions have lost.
#[derive(Default)]
pub struct Losses {
    partitions: SortedMap<TopicPartition, PartitionLoss>,
}

impl Losses {
    /// Returns whether the partition has lost a committed batch.
    pub fn has_loss(&self, tp: TopicPartition) -> bool {
        self.partitions.contains_key(&tp)
    }

    /// Returns whether any partition has lost a committed batch.
    pub fn has_any_loss(&self) -> bool {
        !self.partitions.is_empty()
    }

    /// Returns whether a committed record at this offset was lost. Another record may have taken its place.
    pub fn is_lost(&self, tp: TopicPartition, offset: Offset) -> bool {
        let Some(loss) = self.partitions.get(&tp) else { return false };
        loss.batches.range(..(offset.plus(1), LeaderEpoch(i32::MIN))).rev().any(|(_, batch)| offset < batch.end())
    }

    /// Returns whether a committed record at or after this offset was lost.
    pub(super) fn has_loss_from(&self, tp: TopicPartition, offset: Offset) -> bool {
        self.batches_of(tp).any(|batch| offset < batch.end())
    }

    /// Returns whether this very batch was committed and then lost. A later leader may have it again.
    pub fn includes(&self, tp: TopicPartition, batch: &Batch) -> bool {
        self.batches_of(tp).any(|lost| lost == batch)
    }

    /// Returns at how many different times the partition has lost batches.
    pub fn count(&self, tp: TopicPartition) -> u32 {
        self.partitions.get(&tp).map_or(0, |loss| loss.times)
    }

    /// Returns when the partition last lost a batch.
    pub(super) fn lost_at(&self, tp: TopicPartition) -> Option<SimTime> {
        self.partitions.get(&tp).map(|loss| loss.at)
    }

    /// Returns the lost batches that no operator agreed to lose, so that any remaining copy must be kept.
    pub fn unrequested(&self, tp: TopicPartition) -> &[Batch] {
        self.partitions.get(&tp).map_or(&[], |loss| &loss.unrequested)
    }

    /// Returns whether a replica may still have batches that its partition has lost.
    pub fn is_superseded(&self, broker: BrokerId, tp: TopicPartition) -> bool {
        self.partitions.get(&tp).is_some_and(|loss| loss.superseded.contains(&broker))
    }

    pub(super) fn batches(&self) -> impl Iterator<Item = (TopicPartition, &Batch)> {
        self.partitions.iter().flat_map(|(tp, loss)| loss.batches.values().map(|batch| (*tp, batch)))
    }

    /// Returns the lost batches of one partition, in offset order.
    pub(super) fn batches_of(&self, tp: TopicPartition) -> impl Iterator<Item = &Batch> {
        self.partitions.get(&tp).into_iter().flat_map(|loss| loss.batches.values())
    }

    /// Returns whether the partition has lost a batch of this producer, in this producer epoch or a later one.
    pub(super) fn has_lost_batch_of(&self, tp: TopicPartition, producer: ProducerIdAndEpoch) -> bool {
        let mut lost = self.batches().filter(|(of, _)| *of == tp).map(|(_, batch)| batch.producer());
        lost.any(|other| other.id == producer.id && other.epoch >= producer.epoch)
    }

    /// Returns whether an open transaction once had a marker above `offset`, which is now lost.
    pub fn has_lost_marker_above(&self, tp: TopicPartition, open: &PartitionTransaction, offset: Offset) -> bool {
        self.batches().any(|(of, lost)| {
            of == tp
                && lost.marker().is_some()
                && lost.producer_id == open.producer().id
                && lost.leader_epoch >= open.batches[0].leader_epoch
                && lost.base_offset > offset
        })
    }

    /// Returns the producer ids of the lost batches that belong to a transaction.
    pub(super) fn transactional_producers(&self) -> impl Iterator<Item = ProducerId> {
        self.batches().filter(|(_, batch)| batch.kind != BatchKind::Plain).map(|(_, batch)| batch.producer_id)
    }

    /// Records the batches that a new leader lacks, and that the `others` may still have.
    pub(super) fn lose_in_election(
        &mut self,
        tp: TopicPartition,
        lost: &[Batch],
        is_requested: bool,
        others: SortedSet<BrokerId>,
        now: SimTime,
    ) {
        let loss = self.partitions.entry(tp).or_default();
        loss.happened_at(now);
        loss.superseded = others;
        for batch in lost {
            loss.batches.insert((batch.base_offset, batch.leader_epoch), *batch);
        }
        if is_requested {
            loss.unrequested.clear();
        } else {
            loss.unrequested.extend(lost);
        }
    }

    /// Records the batches below the high watermark of a replaced leader that its successor lacks. Returns the offset
    /// up to which the two agree.
    pub(super) fn lose_stale_commits(
        &mut self,
        stale: BrokerId,
        tp: TopicPartition,
        to: Offset,
        committed: &CommittedLog,
        nodes: &Nodes,
        now: SimTime,
    ) -> Offset {
        let own = nodes.replica(stale, tp).expect("a leader has a replica");
        let successor = committed.leader.and_then(|(id, _)| nodes.replica(id, tp));
        let is_lost = |batch: &&Batch| match batch.base_offset < committed.log.end() {
            true => committed.log.at(batch.base_offset) != Some(batch),
            false => successor.is_none_or(|successor| successor.log.at(batch.base_offset) != Some(batch)),
        };
        // Its retention may already have deleted batches that its successor never had.
        let from = own.log_start_offset.min(committed.log.end());
        let lost: Vec<Batch> = own.log.between(from, to).iter().filter(is_lost).copied().collect();
        let Some(first) = lost.first().map(|batch| batch.base_offset) else { return to };
        runtime::mark!(
            first < own.log_start_offset,
            "a replaced leader has deleted records that its successor never had"
        );
        let followers = nodes.ids().filter(|id| committed.leader.is_none_or(|(leader, _)| leader != *id));
        let loss = self.partitions.entry(tp).or_default();
        loss.superseded.extend(followers);
        for batch in lost {
            if loss.batches.insert((batch.base_offset, batch.leader_epoch), batch).is_none() {
                loss.happened_at(now);
            }
        }
        first
    }

    /// Records that a replica has only the batches that remain: a leader has it in its ISR, or it has started to lead.
    pub(super) fn replica_rejoined(&mut self, broker: BrokerId, tp: TopicPartition) {
        if let Some(loss) = self.partitions.get_mut(&tp) {
            loss.superseded.remove(&broker);
        }
    }

    /// Records that a log was opened. It may come from a backup, or from a disk that was missing at the time of a loss.
    pub(super) fn log_opened(&mut self, broker: BrokerId, tp: TopicPartition, log: &Batches) {
        if let Some(loss) = self.partitions.get_mut(&tp)
            && loss.batches.values().any(|batch| log.at(batch.base_offset) == Some(batch))
        {
            loss.superseded.insert(broker);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::{Budget, ClusterEvent},
        invariants::fixture::{Fixture, elected, in_sync, orders, tag},
        ledger::{Entity, Guarantee},
    };
    use metadata::record::LeaderRecoveryState;
    use storage::event::AppendOrigin;

    /// Broker 1 commits three records, of which broker 2 has the first, and then broker 2 leads.
    fn failover(is_exposed: bool) -> Fixture {
        let fixture = Fixture::default().cluster();
        let fixture = fixture.inject(ClusterEvent::Built { controllers: 3, budget: Budget::Beyond, replica_lag_ms: 1 });
        let append = |fixture: Fixture, at| fixture.append(1, at, 0, at as u32, AppendOrigin::Leader);
        let fixture = (0..3).fold(fixture, append).append(2, 0, 0, 0, AppendOrigin::Follower);
        let fixture = fixture.high_watermark(1, 0, 3, &[1, 3], &[1, 3]);
        if is_exposed { fixture.elect_uncleanly(2, 1, 1) } else { fixture.lead(2, 1, 1) }
    }

    fn lost(fixture: &Fixture) -> Vec<i64> {
        (0..6).filter(|at| fixture.ledger.losses.is_lost(orders(), Offset(*at))).collect()
    }

    #[test]
    fn partition_loses_only_what_new_leader_lacks_and_only_while_exposed() {
        assert_eq!(lost(&failover(true)), [1, 2]);
        assert_eq!(failover(true).ledger.committed.true_high_watermark(orders()), Offset(1));
        assert!(lost(&failover(false)).is_empty());
    }

    #[test]
    fn commits_of_replaced_leader_are_lost_and_those_of_new_leader_replace_them() {
        let fixture = failover(true).append(1, 3, 0, 3, AppendOrigin::Leader).high_watermark(1, 0, 4, &[1], &[1]);
        let fixture = fixture.append(2, 1, 1, 77, AppendOrigin::Leader).high_watermark(2, 1, 2, &[2], &[2]);
        assert_eq!(lost(&fixture), [1, 2, 3]);
        let crcs: Vec<u32> = fixture.ledger.committed[&orders()].log.all().iter().map(|batch| batch.crc).collect();
        assert_eq!(crcs, [0, 77]);
    }

    #[test]
    fn loss_does_not_excuse_record_that_takes_a_lost_offset() {
        let early = Fixture::default().cluster().invoked(1).append(1, 0, 0, 7, AppendOrigin::Leader);
        let lost = early.high_watermark(1, 0, 1, &[1], &[1]).append(2, 0, 9, 8, AppendOrigin::Leader);
        let ledger = lost.elect_uncleanly(2, 10, 1).invoked(2).ledger;
        assert_eq!(
            [1, 2].map(|operation| ledger
                .has_lost(&Entity::Record(tag(operation), orders(), vec![Offset(0)]), Guarantee::Records)),
            [true, false]
        );
    }

    #[test]
    fn replica_is_superseded_until_it_rejoins_isr_or_starts_to_lead() {
        let superseded =
            |fixture: Fixture| [1, 2, 3].map(|id| fixture.ledger.losses.is_superseded(BrokerId(id), orders()));
        assert_eq!(superseded(failover(true)), [true, false, true]);
        assert_eq!(superseded(failover(true).record(in_sync(&[2, 3]))), [true, false, false]);
        let chosen = || failover(true).record(elected(1, Some(LeaderRecoveryState::Recovering)));
        assert_eq!(superseded(chosen()), [true, false, true]);
        assert_eq!(superseded(chosen().lead(1, 2, 3)), [false, false, true]);
    }
}
