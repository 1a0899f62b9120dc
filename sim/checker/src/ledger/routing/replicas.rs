//! Pure. Routes the events of brokers. A high watermark commits batches, and the start of a leader may lose some.

use crate::ledger::{Batch, Ledger};
use broker_events::ReplicaEvent;
use metadata::record::LeaderRecoveryState;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use storage::event::BatchKind;

impl Ledger {
    pub(super) fn replica_event(&mut self, broker: BrokerId, event: &ReplicaEvent) {
        self.count_replica_change(broker, event);
        self.nodes.replica_event(broker, event, self.now);
        self.groups.observe(event);
        match event {
            // After a restore, this may be a rolled-back record that was still in flight.
            ReplicaEvent::MetadataApplied { offset, record } if !self.metadata.is_quorum_restored() => {
                self.metadata_record(*offset, record);
            }
            ReplicaEvent::BecameLeader { partition, leader_epoch, high_watermark, .. } => {
                self.became_leader(broker, *leader_epoch, *partition, *high_watermark);
            }
            ReplicaEvent::HighWatermark {
                partition,
                leading: true,
                leader_epoch,
                high_watermark,
                effective_min_isr,
                ..
            } => {
                self.min_isr.leader_reported(*partition, *effective_min_isr, &self.metadata.image);
                self.commit(broker, *leader_epoch, *partition, *high_watermark);
            }
            ReplicaEvent::FollowerFetched { partition, follower, fetch_offset, .. } => {
                let leader_end = self.nodes.replica_mut(broker, *partition).log_end_offset;
                self.health.follower_fetched((*follower, *partition), *fetch_offset, leader_end, self.now);
            }
            ReplicaEvent::Directory { partition, action } => self.directory_action(broker, *partition, action),
            ReplicaEvent::ErrorInjected => self.faults.error_injected_at = Some(self.now),
            _ => {}
        }
    }

    /// Counts a change before the ledger applies it.
    fn count_replica_change(&mut self, broker: BrokerId, event: &ReplicaEvent) {
        match event {
            ReplicaEvent::HighWatermark { partition, leading: true, high_watermark, .. } => {
                let replica = self.nodes.replica(broker, *partition);
                if replica.is_some_and(|replica| replica.high_watermark < *high_watermark) {
                    self.changes.counts.high_watermark_advances += 1;
                }
            }
            ReplicaEvent::GroupsWritten { records, .. } => self.changes.group_records_written(records),
            _ => {}
        }
    }

    /// Records the start of a leader. In an exposed partition, its log decides what stays committed.
    fn became_leader(&mut self, leader: BrokerId, epoch: LeaderEpoch, tp: TopicPartition, high_watermark: Offset) {
        let committed_before = self.committed.true_high_watermark(tp);
        let state = self.metadata.image.partition(tp);
        let is_unclean = state.is_some_and(|state| state.leader_recovery_state == LeaderRecoveryState::Recovering);

        let committed = self.committed.log_mut(tp);
        if !committed.has_leader_after(epoch) {
            committed.leader = Some((leader, epoch));
            self.losses.replica_rejoined(leader, tp);
            if self.guarantees.is_exposed(tp) {
                self.accept_loss(leader, tp, Offset(i64::MAX));
            } else if is_unclean {
                // A log whose records were all deleted has no leader epoch, so unclean recovery prefers a longer one.
                self.accept_loss(leader, tp, self.committed.expired_below(tp));
            }
        }
        if is_unclean {
            // A partitioned old leader still serves its records until it learns of the election.
            let leaders = self.nodes.replicas_of(tp).filter(|replica| replica.leading.is_some());
            let served_end = leaders.map(|replica| replica.high_watermark).fold(high_watermark, Offset::max);
            self.committed.log_mut(tp).elected_uncleanly(served_end, self.now);
        }
        // It may have committed records of its own, which an earlier election had discarded.
        if self.losses.has_loss(tp) {
            self.commit(leader, epoch, tp, high_watermark);
        }

        let replica = self.nodes.replica(leader, tp).expect("a leader has a replica");
        let uncommitted_from = committed_before.min(self.committed.true_high_watermark(tp));
        self.groups.adopt(tp, epoch, replica.log.between(uncommitted_from, replica.log_end_offset));
    }

    /// Commits the leader's batches below its new high watermark.
    fn commit(&mut self, leader: BrokerId, epoch: LeaderEpoch, tp: TopicPartition, high_watermark: Offset) {
        let committed = self.committed.log_mut(tp);
        let may_differ = committed.has_leader_after(epoch)
            && (self.guarantees.is_exposed(tp) || self.losses.is_superseded(leader, tp));
        let mut agreed_end = high_watermark;
        if may_differ {
            agreed_end = self.losses.lose_stale_commits(leader, tp, high_watermark, committed, &self.nodes, self.now);
        }

        let replica = self.nodes.replica(leader, tp).expect("a leader has a replica");
        let newly_committed = replica.log.between(committed.log.end(), agreed_end);
        if self.metadata.is_quorum_restored()
            && let Some(first) = newly_committed.iter().find(|batch| self.groups.is_left_out(tp, batch))
        {
            self.groups.reinstate(tp, epoch, replica.log.between(first.base_offset, replica.log_end_offset));
        }
        for batch in newly_committed {
            self.committed.push(tp, batch);
            self.transactions.is_incomplete |= batch.kind == BatchKind::Control(None) && !batch.is_gap_marker();
        }

        let committed = self.committed.log_mut(tp);
        if may_differ {
            agreed_end = agreed_end.min(committed.log.end());
        }
        committed.advance(agreed_end, high_watermark);
        self.transactions.apply_committed(tp, committed);
    }

    /// Removes the batches that a new leader lacks from the committed log, provided that they all end by `limit`.
    fn accept_loss(&mut self, leader: BrokerId, tp: TopicPartition, limit: Offset) {
        let committed = self.committed.log_mut(tp);
        let replica = self.nodes.replica(leader, tp).expect("a leader has a replica");
        let is_kept = |batch: &&Batch| !replica.lacks(batch, self.compaction.is_compacted_away(tp, batch));
        let (kept, lost): (Vec<Batch>, Vec<Batch>) = committed.log.all().iter().partition(is_kept);
        if lost.last().is_none_or(|last| last.end() > limit) {
            return;
        }

        runtime::mark!("a partition loses committed records");
        runtime::mark!(
            lost.iter().any(|batch| self.groups.written(tp, batch).is_some()),
            "a group loses committed state"
        );
        runtime::mark!(
            lost.iter().any(|batch| batch.kind != BatchKind::Plain || self.transactions.written(tp, batch).is_some()),
            "a transactional id loses committed state"
        );
        let first_lost = lost[0].base_offset;
        committed.keep_only(kept, first_lost, replica.log_end_offset);
        self.transactions.rewind(tp, committed.log.end());
        self.committed.newly_cut = Some(tp);
        self.nodes.verify_again_from(tp, first_lost);
        self.compaction.history_mut(tp).batches_lost(&lost);

        let is_requested = self.guarantees.has_unclean_request(tp);
        let others = self.nodes.ids().filter(|id| *id != leader).collect();
        self.losses.lose_in_election(tp, &lost, is_requested, others, self.now);
    }
}
