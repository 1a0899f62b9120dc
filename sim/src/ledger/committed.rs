//! Pure. The committed log of each partition, and the records that an unclean leader election discards from it.

use super::{Batch, Batches, Ledger, PartitionTransactions, Replica};
use metadata::record::LeaderRecoveryState;
use protocol::ids::{BrokerId, Offset, TopicPartition};
use storage::event::BatchKind;

/// The batches of a partition that have been below the high watermark of a legitimate leader.
#[derive(Clone, Debug, Default)]
pub struct CommittedLog {
    /// The committed batches, in offset order.
    pub log: Batches,
    /// The transactions in these batches.
    pub transactions: PartitionTransactions,
    /// The highest high watermark that any leader has set.
    pub true_high_watermark: Offset,
    /// The time of the latest unclean election, in nanoseconds, and the highest high watermark of any leader since
    /// then.
    since_unclean: Option<(u64, Offset)>,
}

impl CommittedLog {
    /// Returns the offset below which consumers may read at `now`, in nanoseconds. Records that an unclean election
    /// discarded may still reach consumers for a minute.
    pub fn readable_end(&self, now: u64) -> Offset {
        const STALE_READ_WINDOW_NS: u64 = 60_000_000_000;
        match self.since_unclean {
            Some((at, high_watermark)) if now > at + STALE_READ_WINDOW_NS => high_watermark,
            _ => self.true_high_watermark,
        }
    }
}

impl Ledger {
    /// Returns the highest high watermark that any leader of the partition has set.
    pub fn true_high_watermark(&self, tp: TopicPartition) -> Offset {
        self.committed.get(&tp).map_or(Offset::ZERO, |committed| committed.true_high_watermark)
    }

    /// Commits the leader's batches below `to`, its new high watermark.
    pub(super) fn commit(&mut self, leader: BrokerId, partition: TopicPartition, to: Offset) {
        if !self.is_durable(partition) {
            self.discard_lost_batches(leader, partition);
        }
        let committed = self.committed.entry(partition).or_default();
        let Some(replica) = self.nodes.get(&leader).and_then(|node| node.replicas.get(&partition)) else { return };
        for batch in replica.log.between(committed.log.end(), to) {
            committed.log.push(*batch);
            committed.transactions.push(batch);
            self.transactions.is_incomplete |= batch.kind == BatchKind::Control(None);
            self.newly_committed.push((partition, *batch));
        }
        committed.true_high_watermark = committed.true_high_watermark.max(to);
        if let Some((_, highest)) = &mut committed.since_unclean {
            *highest = (*highest).max(to);
        }
        self.transactions.apply_committed(partition, committed);
    }

    /// Discards committed batches that no replica has any more. Without the durability guarantee every copy of a record may be
    /// destroyed, and the records that the leader writes in its place then count as committed.
    fn discard_lost_batches(&mut self, leader: BrokerId, tp: TopicPartition) {
        let copies = || self.nodes.values().filter_map(|node| node.replicas.get(&tp));
        let (Some(committed), Some(own)) = (self.committed.get(&tp), self.replica(leader, tp)) else { return };
        let batches = committed.log.all();
        let has = |replica: &Replica, batch: &Batch| replica.log.at(batch.base_offset) == Some(batch);
        if batches.last().is_none_or(|last| has(own, last)) {
            return;
        }
        let is_retained = |batch: &Batch| batch.base_offset < own.log_start_offset || has(own, batch);
        let Some(first) = batches.get(batches.partition_point(is_retained)) else { return };
        if !copies().any(|replica| has(replica, first)) {
            let from = first.base_offset;
            self.truncate_committed(tp, from);
        }
    }

    fn truncate_committed(&mut self, tp: TopicPartition, from: Offset) {
        if let Some(committed) = self.committed.get_mut(&tp) {
            committed.log.truncate(from);
            committed.transactions = PartitionTransactions::replay(committed.log.all());
        }
        for replica in self.nodes.values_mut().filter_map(|node| node.replicas.get_mut(&tp)) {
            replica.verified_end = replica.verified_end.min(from);
        }
    }

    /// Returns whether the controller has deleted this partition. A broker with stale metadata may still serve it.
    pub fn is_topic_deleted(&self, tp: TopicPartition) -> bool {
        self.image.offset().0 > 0 && self.image.partition(tp).is_none()
    }

    /// Records an unclean election, whose leader may be missing committed records. A partitioned old leader still
    /// serves them until it learns of the election.
    pub(super) fn record_unclean_election(&mut self, tp: TopicPartition, high_watermark: Offset) {
        let state = self.image.partition(tp).map(|state| state.leader_recovery_state);
        let Some(committed) = self.committed.get_mut(&tp) else { return };
        if state == Some(LeaderRecoveryState::Recovering) {
            let copies = self.nodes.values().filter_map(|node| node.replicas.get(&tp));
            let served = copies.filter(|replica| replica.leading.is_some()).map(|replica| replica.high_watermark);
            committed.since_unclean = Some((self.now, served.fold(high_watermark, Offset::max)));
        }
    }

    /// Truncates the committed log after an unclean election that was requested or permitted. From the offset at which the
    /// new leader's log diverges, the records that it commits replace the old ones.
    pub(super) fn accept_unclean_data_loss(&mut self, leader: BrokerId, tp: TopicPartition) {
        let state = self.image.partition(tp).map(|state| state.leader_recovery_state);
        if state != Some(LeaderRecoveryState::Recovering) || !self.unclean_requests.remove(&tp) {
            return;
        }
        let own = self.nodes.get(&leader).and_then(|node| node.replicas.get(&tp));
        let (Some(committed), Some(own)) = (self.committed.get(&tp), own) else { return };
        let differs = |batch: &&Batch| {
            let held = own.log.at(batch.base_offset);
            batch.base_offset >= own.log_start_offset
                && held.is_none_or(|held| held.crc != batch.crc || held.leader_epoch != batch.leader_epoch)
        };
        if let Some(from) = committed.log.all().iter().find(differs).map(|batch| batch.base_offset) {
            self.truncate_committed(tp, from);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::{Budget, ClusterEvent},
        invariants::fixture::{Fixture, NoInvariant, orders},
    };
    use storage::event::AppendOrigin;

    #[test]
    fn committed_log_replaces_lost_records_only_without_durability_guarantee() {
        let crc_at_1 = |budget, other_copy: bool| {
            let fixture = Fixture::new(NoInvariant).cluster();
            let fixture = fixture.inject(ClusterEvent::Built { controllers: 3, budget, replica_lag_ms: 2_000 });
            let append = |fixture: Fixture<_>, at| fixture.append(1, at, 0, at as u32, AppendOrigin::Leader);
            let mut fixture = (0..3).fold(fixture, append).high_watermark(1, 0, 3, &[1, 2, 3], &[1, 2, 3]);
            fixture = fixture.append(3, 0, 0, 0, AppendOrigin::Follower);
            fixture = fixture.inject(ClusterEvent::Crashed { broker: 3, power: false });
            fixture = fixture.inject(ClusterEvent::Crashed { broker: 1, power: true });
            if other_copy {
                fixture =
                    (0..3).fold(fixture, |fixture, at| fixture.append(2, at, 0, at as u32, AppendOrigin::Follower));
            }
            let fixture = fixture.truncate(1, 3, 1).append(1, 1, 1, 77, AppendOrigin::Leader);
            let fixture = fixture.high_watermark(1, 1, 2, &[1, 2, 3], &[1, 2, 3]);
            let committed = fixture.ledger.committed.get(&orders()).and_then(|committed| committed.log.at(Offset(1)));
            committed.map(|batch| batch.crc)
        };
        assert_eq!(crc_at_1(Budget::Beyond, false), Some(77));
        assert_eq!(crc_at_1(Budget::Beyond, true), Some(1), "broker 2 still has the original batch");
        assert_eq!(crc_at_1(Budget::Within, false), Some(1));
    }
}
