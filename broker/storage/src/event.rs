//! The events that a log emits to observers, such as the simulator's trace and invariants.

use crate::leader_epochs::EpochEntry;
use protocol::{
    ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, TopicPartition},
    record_batch::{BatchHeader, EndTransactionMarker},
};
use runtime::{
    disk::Disk,
    observe::{Digest, Event},
};

/// The source of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendOrigin {
    /// A leader append, on behalf of a producer.
    Leader,
    /// A follower append of batches fetched from the leader.
    Follower,
}

/// The part that a batch has in a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchKind {
    /// Records outside any transaction.
    Plain,
    /// Records of a transaction.
    Transactional,
    /// A control batch, with its marker unless compaction removed it or only the header was read.
    Control(Option<EndTransactionMarker>),
}

impl BatchKind {
    pub(crate) fn of(header: &BatchHeader, marker: Option<EndTransactionMarker>) -> Self {
        match (header.is_control(), header.is_transactional()) {
            (true, _) => Self::Control(marker),
            (false, true) => Self::Transactional,
            (false, false) => Self::Plain,
        }
    }
}

/// A batch that compaction rewrote or removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CleanedBatch {
    /// The base offset, which compaction preserves.
    pub base_offset: Offset,
    /// The last offset, which compaction preserves.
    pub last_offset: Offset,
    /// The new CRC-32C, or `None` if the batch was removed.
    pub crc: Option<u32>,
    /// The offsets of the removed records.
    pub removed: Vec<Offset>,
}

impl CleanedBatch {
    /// `kept` is the rewritten batch, or empty if the batch was removed.
    pub(crate) fn of(header: &BatchHeader, kept: &[u8], removed: Vec<Offset>) -> Self {
        let crc = BatchHeader::parse(kept).ok().map(|kept| kept.crc);
        Self { base_offset: header.base_offset, last_offset: header.last_offset(), crc, removed }
    }
}

/// A change to one log on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogEvent {
    /// The log was opened, and any recovery is complete.
    Opened {
        /// The partition whose log is now available.
        partition: TopicPartition,
        /// The first readable offset.
        log_start_offset: Offset,
        /// The offset after the last record.
        log_end_offset: Offset,
        /// The number of torn or corrupt bytes that recovery truncated.
        truncated_bytes: u64,
    },
    /// The log that is being opened has a range of records that it cannot read.
    Damaged {
        /// The partition whose log is damaged.
        partition: TopicPartition,
        /// The first damaged offset.
        from: Offset,
        /// The offset after the damaged ones.
        to: Offset,
    },
    /// The log that is being opened was recovered after a crash.
    TailVerified {
        /// The partition whose log was recovered.
        partition: TopicPartition,
        /// The stored recovery point, from which on an invalid batch has counted as a torn write.
        from: Offset,
    },
    /// Recovery validated one batch. It scans the tail of the log in order before it opens the log.
    Recovered {
        /// The partition whose log is being recovered.
        partition: TopicPartition,
        /// First offset of the batch.
        base_offset: Offset,
        /// Last offset of the batch.
        last_offset: Offset,
        /// The epoch of the leader that first appended the batch, from the batch header.
        leader_epoch: LeaderEpoch,
        /// The batch's CRC-32C.
        crc: u32,
        /// The batch's producer id, or [`ProducerId::NONE`].
        producer_id: ProducerId,
        /// The batch's producer epoch.
        producer_epoch: ProducerEpoch,
        /// Sequence of the first record.
        base_sequence: Sequence,
        /// The batch's part in a transaction.
        kind: BatchKind,
    },
    /// One batch was written to the log.
    Appended {
        /// The partition whose log received the batch.
        partition: TopicPartition,
        /// First offset of the batch.
        base_offset: Offset,
        /// Last offset of the batch.
        last_offset: Offset,
        /// The epoch of the leader that first appended the batch, from the batch header.
        leader_epoch: LeaderEpoch,
        /// The batch's CRC-32C, which identifies it in comparisons between replicas.
        crc: u32,
        /// The batch's producer id, or [`ProducerId::NONE`].
        producer_id: ProducerId,
        /// The batch's producer epoch.
        producer_epoch: ProducerEpoch,
        /// Sequence of the first record.
        base_sequence: Sequence,
        /// The batch's part in a transaction.
        kind: BatchKind,
        /// Leader or follower append.
        origin: AppendOrigin,
    },
    /// The log was truncated: all records from `to` on were removed.
    Truncated {
        /// The partition whose log lost its tail.
        partition: TopicPartition,
        /// The new log end offset.
        to: Offset,
        /// The previous log end offset.
        from: Offset,
    },
    /// All truncations of the log, full ones too, are durable.
    TruncationSynced {
        /// The partition whose log may append again.
        partition: TopicPartition,
    },
    /// A full truncation is about to start. If it fails partway, any prefix of the log may remain.
    Emptying {
        /// The partition whose records are about to be removed.
        partition: TopicPartition,
        /// The intended log start and end offset.
        at: Offset,
    },
    /// A full truncation completed: the log is empty and starts at a new offset.
    Restarted {
        /// The partition whose log is now empty.
        partition: TopicPartition,
        /// The new log start and end offset.
        at: Offset,
    },
    /// A flush made all records below `up_to` durable.
    Synced {
        /// The partition whose log was flushed.
        partition: TopicPartition,
        /// The offset after the last durable record.
        up_to: Offset,
    },
    /// A sync of the journal made all records below `up_to` durable.
    Journaled {
        /// The partition whose log has handed them to the journal.
        partition: TopicPartition,
        /// The offset after the last durable record.
        up_to: Offset,
    },
    /// A write or an fsync failed. The log must not be written again until it is reopened.
    Failed {
        /// The partition whose log had the I/O error.
        partition: TopicPartition,
        /// The offset after the records in flight, some of which may be present when the log is reopened.
        writing: Offset,
    },
    /// The log start offset advanced.
    StartAdvanced {
        /// The partition whose records below `to` are no longer readable.
        partition: TopicPartition,
        /// The new log start offset.
        to: Offset,
        /// The size in bytes of the segments with records at or above the new log start offset.
        kept_bytes: u64,
    },
    /// Compaction removed superseded or expired records from closed segments. The log start and end offsets are
    /// unchanged. Emitted just before the swap: the next start completes an interrupted swap, and a crash may undo one
    /// that is not yet durable.
    Cleaned {
        /// The partition whose log was compacted.
        partition: TopicPartition,
        /// The base offset of the first compacted segment.
        from: Offset,
        /// The offset up to which records were filtered.
        to: Offset,
        /// The batches that were removed or rewritten, in order.
        batches: Vec<CleanedBatch>,
    },
    /// The log was deleted: its directory is renamed and pending removal.
    Deleted {
        /// The partition that no longer has this log.
        partition: TopicPartition,
    },
    /// The log's leader epoch cache, after a possible change.
    Epochs {
        /// The partition that the cache belongs to.
        partition: TopicPartition,
        /// The entries, oldest first.
        entries: Vec<EpochEntry>,
    },
}

/// A [`LogEvent`] with the location of its log. A broker has two logs of a partition while the replica moves between
/// log directories, and after a disk has returned.
#[derive(Debug)]
pub struct LocatedLogEvent {
    /// The log directory.
    pub disk: Disk,
    /// The log's own directory in it.
    pub directory: String,
    /// The change to the log.
    pub event: LogEvent,
}

/// The bytes that a leader is about to append. Only a simulated node reports them. It does so before the write, because
/// log recovery may find the batches of a write that has failed.
#[derive(Debug)]
pub struct LogWrite {
    /// The partition whose log gets the batches.
    pub partition: TopicPartition,
    /// Whole batches, with their offsets and their leader epoch.
    pub batches: Vec<u8>,
}

impl Event for LogWrite {
    fn kind(&self) -> &'static str {
        "log-write"
    }

    /// [`LogEvent::Appended`] has the CRCs.
    fn digest(&self, _into: &mut Digest) {}
}

/// Emits an event of the log in `directory`.
pub(crate) fn emit(disk: &Disk, directory: &str, event: impl FnOnce() -> LogEvent) {
    runtime::observe::emit(|| LocatedLogEvent { disk: disk.clone(), directory: directory.to_owned(), event: event() });
}

impl Event for LocatedLogEvent {
    fn kind(&self) -> &'static str {
        self.event.kind()
    }

    fn digest(&self, into: &mut Digest) {
        self.event.digest(into);
    }
}

impl Event for LogEvent {
    fn kind(&self) -> &'static str {
        match self {
            Self::Opened { .. } => "log-opened",
            Self::Damaged { .. } => "records-damaged",
            Self::Recovered { .. } => "batch-recovered",
            Self::Appended { .. } => "log-appended",
            Self::Truncated { .. } => "log-truncated",
            Self::TruncationSynced { .. } => "truncation-synced",
            Self::TailVerified { .. } => "tail-verified",
            Self::Emptying { .. } => "log-emptying",
            Self::Restarted { .. } => "log-restarted",
            Self::Synced { .. } => "log-synced",
            Self::Journaled { .. } => "log-journaled",
            Self::Failed { .. } => "log-failed",
            Self::StartAdvanced { .. } => "log-start-advanced",
            Self::Cleaned { .. } => "log-cleaned",
            Self::Deleted { .. } => "log-deleted",
            Self::Epochs { .. } => "leader-epochs",
        }
    }

    fn digest(&self, into: &mut Digest) {
        let partition = |into: &mut Digest, partition: &TopicPartition| {
            into.bytes(partition.topic_id.0.as_bytes());
            into.i64(i64::from(partition.partition.0));
        };
        match self {
            Self::Opened { partition: tp, log_start_offset, log_end_offset, truncated_bytes } => {
                partition(into, tp);
                into.i64(log_start_offset.0);
                into.i64(log_end_offset.0);
                into.u64(*truncated_bytes);
            }
            Self::Recovered { partition: tp, base_offset, last_offset, leader_epoch, crc, .. } => {
                partition(into, tp);
                into.i64(base_offset.0);
                into.i64(last_offset.0);
                into.i64(i64::from(leader_epoch.0));
                into.u64(u64::from(*crc));
            }
            Self::Appended { partition: tp, base_offset, last_offset, leader_epoch, crc, origin, .. } => {
                partition(into, tp);
                into.i64(base_offset.0);
                into.i64(last_offset.0);
                into.i64(i64::from(leader_epoch.0));
                into.u64(u64::from(*crc) << 1 | u64::from(*origin == AppendOrigin::Leader));
            }
            Self::Truncated { partition: tp, to, from } => {
                partition(into, tp);
                into.i64(to.0);
                into.i64(from.0);
            }
            Self::Restarted { partition: tp, at: offset }
            | Self::Emptying { partition: tp, at: offset }
            | Self::TailVerified { partition: tp, from: offset }
            | Self::Failed { partition: tp, writing: offset }
            | Self::Synced { partition: tp, up_to: offset }
            | Self::Journaled { partition: tp, up_to: offset }
            | Self::StartAdvanced { partition: tp, to: offset, .. } => {
                partition(into, tp);
                into.i64(offset.0);
            }
            Self::Cleaned { partition: tp, from, to, batches } => {
                partition(into, tp);
                into.i64(from.0);
                into.i64(to.0);
                for batch in batches {
                    into.i64(batch.base_offset.0);
                    into.u64(batch.crc.map_or(0, |crc| u64::from(crc) << 1 | 1));
                    for offset in &batch.removed {
                        into.i64(offset.0);
                    }
                }
            }
            Self::Damaged { partition: tp, from, to } => {
                partition(into, tp);
                into.i64(from.0);
                into.i64(to.0);
            }
            Self::Deleted { partition: tp } | Self::TruncationSynced { partition: tp } => partition(into, tp),
            Self::Epochs { partition: tp, entries } => {
                partition(into, tp);
                for entry in entries {
                    into.i64(i64::from(entry.leader_epoch.0));
                    into.i64(entry.start_offset.0);
                }
            }
        }
    }
}
