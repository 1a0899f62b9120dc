//! Pure. The committed log of each partition.

use super::{Batches, Ledger, PartitionTransactions};
use crate::time::SimTime;
use metadata::record::LeaderRecoveryState;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use std::time::Duration;
use storage::event::BatchKind;

/// The batches of a partition that have been below the high watermark of a legitimate leader.
#[derive(Clone, Debug, Default)]
pub struct CommittedLog {
    /// The committed batches, in offset order.
    pub log: Batches,
    /// The transactions in these batches.
    pub transactions: PartitionTransactions,
    /// The highest high watermark that any leader has set, or after a loss, that is left of it.
    pub true_high_watermark: Offset,
    /// The highest high watermark that any leader has set, even if its records were lost.
    pub highest_high_watermark: Offset,
    /// The leader with the highest leader epoch that has started.
    pub leader: Option<(BrokerId, LeaderEpoch)>,
    /// The time of the latest unclean election, and the highest high watermark of any leader since
    /// then.
    since_unclean: Option<(SimTime, Offset)>,
}

impl CommittedLog {
    /// Returns the offset below which consumers may read at `now`. Records that an unclean election
    /// discarded may still reach consumers for a minute.
    pub fn readable_end(&self, now: SimTime) -> Offset {
        const STALE_READ_WINDOW: Duration = Duration::from_secs(60);
        match self.since_unclean {
            Some((at, high_watermark)) if now > at + STALE_READ_WINDOW => high_watermark,
            _ => self.highest_high_watermark,
        }
    }
}

impl Ledger {
    /// Returns the offset below which the records of the partition are committed.
    pub fn true_high_watermark(&self, tp: TopicPartition) -> Offset {
        self.committed.get(&tp).map_or(Offset::ZERO, |committed| committed.true_high_watermark)
    }

    /// Records the start of a leader. In an exposed partition, its log decides what stays committed.
    pub(super) fn leader_started(
        &mut self,
        leader: (BrokerId, LeaderEpoch),
        tp: TopicPartition,
        high_watermark: Offset,
    ) {
        let latest = &mut self.committed.entry(tp).or_default().leader;
        if latest.is_none_or(|(_, epoch)| epoch <= leader.1) {
            *latest = Some(leader);
            self.replica_rejoined(leader.0, tp);
            let state = self.image.partition(tp).map(|state| state.leader_recovery_state);
            if self.is_exposed(tp) {
                self.accept_loss(leader.0, tp, Offset(i64::MAX));
            } else if state == Some(LeaderRecoveryState::Recovering) {
                // A log whose records were all deleted has no leader epoch, so unclean recovery prefers a longer one.
                self.accept_loss(leader.0, tp, self.deleted_below(tp));
            }
        }
        self.record_unclean_election(tp, high_watermark);
        // It may have committed records of its own, which an earlier election had discarded.
        if self.has_loss(tp) {
            self.commit(leader, tp, high_watermark);
        }
    }

    /// Commits the leader's batches below its new high watermark.
    pub(super) fn commit(
        &mut self,
        (leader, epoch): (BrokerId, LeaderEpoch),
        tp: TopicPartition,
        high_watermark: Offset,
    ) {
        let is_replaced = self.committed.entry(tp).or_default().leader.is_some_and(|(_, latest)| epoch < latest);
        let may_differ = is_replaced && (self.is_exposed(tp) || self.is_superseded(leader, tp));
        let to = if may_differ { self.lose_stale_commits(leader, tp, high_watermark) } else { high_watermark };
        let committed = self.committed.entry(tp).or_default();
        let Some(replica) = self.nodes.get(&leader).and_then(|node| node.replicas.get(&tp)) else { return };
        for batch in replica.log.between(committed.log.end(), to) {
            committed.log.push(*batch);
            committed.transactions.push(batch);
            self.transactions.is_incomplete |= batch.kind == BatchKind::Control(None);
            self.newly_committed.push((tp, *batch));
        }
        let to = if may_differ { to.min(committed.log.end()) } else { to };
        committed.true_high_watermark = committed.true_high_watermark.max(to);
        committed.highest_high_watermark = committed.highest_high_watermark.max(high_watermark);
        if let Some((_, highest)) = &mut committed.since_unclean {
            *highest = (*highest).max(high_watermark);
        }
        self.transactions.apply_committed(tp, committed);
    }

    /// Returns whether the controller has deleted this partition. A broker with stale metadata may still serve it.
    pub fn is_topic_deleted(&self, tp: TopicPartition) -> bool {
        self.image.offset().0 > 0 && self.image.partition(tp).is_none()
    }

    /// Records an unclean election, whose leader may be missing committed records. A partitioned old leader still
    /// serves them until it learns of the election.
    fn record_unclean_election(&mut self, tp: TopicPartition, high_watermark: Offset) {
        let state = self.image.partition(tp).map(|state| state.leader_recovery_state);
        let Some(committed) = self.committed.get_mut(&tp) else { return };
        if state == Some(LeaderRecoveryState::Recovering) {
            let copies = self.nodes.values().filter_map(|node| node.replicas.get(&tp));
            let served = copies.filter(|replica| replica.leading.is_some()).map(|replica| replica.high_watermark);
            committed.since_unclean = Some((self.now, served.fold(high_watermark, Offset::max)));
        }
    }
}
