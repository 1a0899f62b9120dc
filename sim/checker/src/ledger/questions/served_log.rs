//! Pure. Where does the log of one replica start and end for its readers, and in which leader epoch does it serve them?
//!
//! The high watermark and the leader epoch cache are those of the replica's events. Other invariants check them when they
//! change: `high_watermark_is_covered`, `follower_high_watermark_is_committed` and `epoch_cache_matches_log`.
//! `fetches_match_log` checks that a leader's high watermark does change when it must.

use crate::ledger::{Batches, Ledger, PartitionTransaction, Replica};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicPartition},
};
use std::{cmp::Ordering, ops::RangeInclusive};
use storage::leader_epochs::{EpochEndOffset, EpochEntry};

/// The log of a replica that has become a leader or a follower since its broker started.
#[derive(Clone, Copy)]
pub struct ServedLog<'a> {
    ledger: &'a Ledger,
    /// The broker that hosts the replica.
    pub broker: BrokerId,
    /// The replica's partition.
    pub tp: TopicPartition,
    /// The batches and the offsets of the log.
    pub replica: &'a Replica,
    /// The leader epoch against which the replica checks requests.
    pub leader_epoch: LeaderEpoch,
}

impl Ledger {
    /// Returns the batches that a replica serves from `offset` on. A read of the remote tier must return what an untiered
    /// log would have kept: the committed batches.
    pub fn batches_from<'a>(&'a self, tp: TopicPartition, replica: &'a Replica, offset: Offset) -> &'a Batches {
        match self.committed.get(tp) {
            Some(committed) if replica.is_offloaded(offset) => &committed.log,
            _ => &replica.log,
        }
    }
}

impl<'a> ServedLog<'a> {
    /// Returns a broker's log of a partition, if the replica has a role.
    pub fn find(ledger: &'a Ledger, broker: BrokerId, tp: TopicPartition) -> Option<Self> {
        let replica = ledger.nodes.replica(broker, tp)?;
        Some(Self { ledger, broker, tp, replica, leader_epoch: replica.leader_epoch? })
    }

    /// Like [`Self::find`], for the latest topic of this name that the broker serves.
    pub fn find_by_name(ledger: &'a Ledger, broker: BrokerId, topic: &str, index: i32) -> Option<Self> {
        let partition = PartitionIndex(index);
        let mut ids = ledger.metadata.topic_ids(topic).iter().rev();
        ids.find_map(|&topic_id| Self::find(ledger, broker, TopicPartition { topic_id, partition }))
    }

    /// Returns this log in each leader epoch that the replica may be in. There is a second one if the log has a later epoch
    /// than the role: the replica is elected and does not lead yet, or it has restarted and its metadata is old.
    pub fn in_possible_epochs(self) -> impl Iterator<Item = Self> {
        let latest = self.replica.epochs.last().map(|entry| entry.leader_epoch);
        let later = latest.filter(|epoch| *epoch > self.leader_epoch);
        std::iter::once(self).chain(later.map(|leader_epoch| Self { leader_epoch, ..self }))
    }

    /// Returns whether the replica leads in its leader epoch.
    pub fn is_leader(self) -> bool {
        self.replica.leading == Some(self.leader_epoch)
    }

    /// Returns whether a fault has changed the bytes of the log, so that the replica may be unable to read some batches.
    pub fn is_damaged(self) -> bool {
        self.ledger.corruption.is_corrupt(self.broker, self.tp) || !self.replica.damaged.is_empty()
    }

    /// Returns the error for a request's `current_leader_epoch`, or for the replica's role (KIP-320,
    /// `Partition.getLocalLog`).
    pub fn rejection(self, current_leader_epoch: i32, needs_leader: bool) -> Option<ErrorCode> {
        match current_leader_epoch.cmp(&self.leader_epoch.0) {
            Ordering::Less if current_leader_epoch >= 0 => Some(ErrorCode::FencedLeaderEpoch),
            Ordering::Greater => Some(ErrorCode::UnknownLeaderEpoch),
            _ if needs_leader && !self.is_leader() => Some(ErrorCode::NotLeaderOrFollower),
            _ => None,
        }
    }

    /// Returns the high watermark, which rises with the log start offset.
    pub fn high_watermark(self) -> Offset {
        self.replica.high_watermark.max(self.replica.log_start_offset)
    }

    /// Returns the possible last stable offsets (`UnifiedLog.lastStableOffset`). Usually there is one: the first offset of
    /// the earliest transaction that has no marker below the high watermark, but at least the log start offset.
    ///
    /// It may be higher if the replica has that marker and the marker is committed, because after a restart or a
    /// truncation the high watermark is older than the producer state. It may also be higher if the transaction's first
    /// batches are gone. A log that an unclean election has superseded has transactions that the ledger does not follow.
    ///
    /// It may be lower while the log is corrupt: a transaction stays open until the replica can read its marker.
    pub fn last_stable_offsets(self) -> RangeInclusive<Offset> {
        let start = self.replica.log_start_offset;
        let high_watermark = self.high_watermark();
        if self.ledger.losses.is_superseded(self.broker, self.tp) {
            return start..=high_watermark;
        }

        let first_corrupt = self.ledger.corruption.first_offset(self.broker, self.tp);
        let readable_end = first_corrupt.map_or(high_watermark, |offset| offset.min(high_watermark));
        let mut least = high_watermark;
        let mut most = high_watermark;
        if let Some(committed) = self.ledger.committed.get(self.tp) {
            for transaction in committed.transactions.not_ended_below(readable_end) {
                least = least.min(transaction.first_offset());
                most = most.min(self.surely_unstable_from(transaction).unwrap_or(most));
            }
        }
        least.max(start)..=most.max(start)
    }

    /// Returns an offset from which the replica must take a transaction for undecided.
    fn surely_unstable_from(self, transaction: &PartitionTransaction) -> Option<Offset> {
        let first = &transaction.batches[0];
        let has_marker = transaction.marker.is_some_and(|marker| marker.end() <= self.replica.log_end_offset);
        let has_first_batch = self.replica.log.at(first.base_offset) == Some(first)
            && !self.ledger.compaction.is_emptied(self.tp, first)
            && !self.ledger.corruption.was_corrupt(self.broker, self.tp);
        if has_first_batch && !has_marker {
            Some(first.base_offset)
        } else if transaction.marker.is_none() {
            self.ledger.contents().first_offset_max(self.tp, transaction)
        } else {
            None
        }
    }

    /// Returns whether the remote tier may be of another history than the committed log, after a loss of records.
    pub fn has_unknown_remote_tier(self) -> bool {
        self.replica.tiered_start.is_some() && self.ledger.losses.has_loss(self.tp)
    }

    /// Like [`Self::epoch_end`], with the epochs of the remote tier, which only clients see.
    pub fn client_epoch_end(self, requested: LeaderEpoch) -> Option<EpochEndOffset> {
        match &self.replica.tier {
            Some(tier) if self.epochs().all(|entry| entry.leader_epoch > requested) => {
                tier.epochs().end_offset_for(requested, self.replica.log_end_offset)
            }
            _ => self.epoch_end(requested),
        }
    }

    /// Returns the leader epoch in which an offset was written, or will be.
    pub fn epoch_at(self, offset: Offset) -> LeaderEpoch {
        if let Some(tier) = self.replica.tier.as_ref().filter(|_| self.replica.is_offloaded(offset)) {
            return tier.epochs().epoch_for(offset).unwrap_or(LeaderEpoch::UNKNOWN);
        }
        let entry = self.epochs().rfind(|entry| entry.start_offset <= offset);
        entry.map_or(LeaderEpoch::UNKNOWN, |entry| entry.leader_epoch)
    }

    /// Returns the largest epoch of the log that is not above `requested`, and the offset at which the next one starts.
    /// An epoch before the first counts as one without records. One after the last has no end (KIP-101, KIP-279,
    /// `LeaderEpochFileCache.endOffsetFor`).
    pub fn epoch_end(self, requested: LeaderEpoch) -> Option<EpochEndOffset> {
        if requested.0 < 0 {
            return None;
        }
        let floor = self.epochs().map(|entry| entry.leader_epoch).rfind(|epoch| *epoch <= requested);
        let end_offset = match self.epochs().find(|entry| entry.leader_epoch > requested) {
            Some(next) => next.start_offset,
            None if floor == Some(requested) => self.replica.log_end_offset,
            None => return None,
        };
        Some(EpochEndOffset { leader_epoch: floor.unwrap_or(requested), end_offset })
    }

    /// A leader has its own epoch from its election on, whatever its cache says.
    fn epochs(self) -> impl DoubleEndedIterator<Item = EpochEntry> + 'a {
        let cached = &self.replica.epochs;
        let own = EpochEntry { leader_epoch: self.leader_epoch, start_offset: self.replica.epoch_start_offset };
        let lacks_own = self.is_leader() && cached.last().is_none_or(|last| last.leader_epoch < own.leader_epoch);
        cached.iter().copied().chain(lacks_own.then_some(own))
    }
}
