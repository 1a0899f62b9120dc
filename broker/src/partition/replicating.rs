//! A replica that follows: where it goes on, and what it does with what its leader sent.
//!
//! Everything is checked again under the lock: the role or the log may have changed while the fetch was on its way. It
//! never decides where to cut a log that differs: it is told by `replication::truncation`. Driven by
//! `replication::fetcher`.

use super::Partition;
use super::fetching::epoch_end;
use super::flushing::PendingFlush;
use super::state::{EpochEnd, FollowerPosition, ReplicaRole, Truncation};
use crate::event::ReplicaEvent;
use protocol::error_code::ErrorCode;
use protocol::ids::{LeaderEpoch, Offset};
use protocol::record_batch::{BatchError, batches};
use runtime::{mutant, mutant_diverged, observe, sometimes, task};
use std::sync::Arc;
use storage::{AppendError, LogError};

/// What the leader sent for one partition.
#[derive(Clone, Copy, Debug)]
pub struct LeaderData<'a> {
    /// Whole batches from the fetch offset on, and perhaps a piece of one more.
    pub records: &'a [u8],
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// The first offset that the leader keeps.
    pub log_start_offset: Offset,
}

/// What became of it.
#[derive(Debug, Default)]
pub struct ReplicationResult {
    /// Whether it was looked at: not when the replica has moved on since it asked.
    pub is_current: bool,
    /// What must end before the next fetch may say that the records are here (`flush.messages`).
    pub flush: Option<PendingFlush>,
    /// What must end before more can be appended: the cut that was made is being made durable.
    pub pending_sync: Option<task::JoinHandle<()>>,
}

/// Why what a leader sent is not appended. Fetching again may mend it, unless the disk failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum FollowerAppendError {
    /// The first batch is of a later leader epoch than the one in which it was asked for: whoever sent it lost the
    /// leadership while it read its file, and has cut and written that anew since (KAFKA-18723).
    #[error("a batch of leader epoch {received} came in answer to a fetch in epoch {requested}")]
    LaterEpoch {
        /// The epoch of the fetch.
        requested: LeaderEpoch,
        /// The epoch of the batch.
        received: LeaderEpoch,
    },
    /// The log refuses it, or failed.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// The log failed.
    #[error(transparent)]
    Log(#[from] LogError),
}

impl FollowerAppendError {
    /// Kafka's word for it.
    pub fn error_code(&self) -> ErrorCode {
        match self {
            Self::LaterEpoch { .. } => ErrorCode::CorruptMessage,
            Self::Append(error) => error.error_code(),
            Self::Log(error) => error.error_code(),
        }
    }
}

/// What a cut is decided on.
pub struct TruncationView<'a> {
    /// One past the last record.
    pub log_end_offset: Offset,
    log: &'a storage::Log,
}

impl TruncationView<'_> {
    /// Where an epoch ends in this replica's log, or the largest one below it.
    pub fn epoch_end(&self, leader_epoch: LeaderEpoch) -> Option<EpochEnd> {
        epoch_end(self.log, leader_epoch)
    }
}

impl Partition {
    /// Where this replica goes on copying, as long as it follows in this leader epoch.
    pub fn follower_position(&self, leader_epoch: LeaderEpoch) -> Option<FollowerPosition> {
        let replica = self.replica.lock();
        let is_follower =
            matches!(replica.state.role(), ReplicaRole::Follower) && replica.state.leader_epoch() == leader_epoch;
        let (fetch_offset, has_gap) = (fetch_offset(&replica), replica.log.first_gap().is_some());
        is_follower.then(|| FollowerPosition {
            leader_epoch,
            fetch_offset,
            last_fetched_epoch: match has_gap {
                true => replica.log.epoch_for(fetch_offset.plus(-1)),
                false => replica.log.latest_epoch(),
            },
            log_start_offset: replica.state.log_start_offset(),
            high_watermark: replica.state.high_watermark(),
        })
    }

    /// The leader has the offset that was asked for, and does not know the epoch before it. If that is later than the one in
    /// which the leader has just answered, no leader ever wrote it: the log is damaged.
    pub fn check_last_epoch(&self, position: &FollowerPosition) {
        if let Some(last) = position.last_fetched_epoch.filter(|last| *last > position.leader_epoch)
            && !trusts_log_epochs()
        {
            let what = format!("it ends in leader epoch {last}, and {} is led in", position.leader_epoch);
            self.on_failure(&corrupt_epoch_error(self, what));
        }
    }

    /// Appends what the leader sent in answer to a fetch from `asked` (`ReplicaFetcherThread.processPartitionData`), up to
    /// the first batch of a later leader epoch.
    ///
    /// # Errors
    /// When the batches are not sound or do not follow what is here, which fetching again may mend; or when the disk fails,
    /// which takes the replica offline.
    pub fn append_as_follower(
        self: &Arc<Self>,
        position: &FollowerPosition,
        data: &LeaderData<'_>,
    ) -> Result<ReplicationResult, FollowerAppendError> {
        let mut replica = self.replica.lock();
        if !is_current(&replica, position) {
            sometimes!(true, "what a leader sent came too late to be used");
            return Ok(ReplicationResult::default());
        }
        if self.close_gap(&mut replica, data) {
            return Ok(ReplicationResult { is_current: true, ..ReplicationResult::default() });
        }
        let records = up_to_epoch(data.records, position.leader_epoch)?;
        replica.check_not_frozen()?;
        replica.agreed_epoch = Some(position.leader_epoch);
        let before = replica.log.log_end_offset();
        if !records.is_empty()
            && let Err(error) = replica.log.append_as_follower(records)
        {
            match &error {
                AppendError::Log(cause) => self.on_append_error(&mut replica, cause),
                AppendError::Invalid(BatchError::BadCrc { .. }) => {
                    observe::emit(|| ReplicaEvent::CorruptBatch { partition: self.id });
                }
                // No leader goes back to an earlier epoch: the last batch here is not what was sent.
                AppendError::LeaderEpochDecreased { .. } if !trusts_log_epochs() => {
                    self.fail(&mut replica, &corrupt_epoch_error(self, error.to_string()));
                }
                AppendError::LeaderEpochDecreased { .. } => {}
                AppendError::Producer(_) | AppendError::TooLarge { .. } | AppendError::Invalid(_) => {}
            }
            return Err(error.into());
        }
        self.traffic.replication_bytes_in.add(records.len() as u64);
        let log_end_offset = replica.log.log_end_offset();
        if replica.state.on_follower_append(log_end_offset, data.high_watermark).is_some() {
            self.on_high_watermark_raised(&mut replica);
        }
        // The leader's log start is below its high watermark, but ours may be behind both.
        let start = data.log_start_offset.min(replica.state.log_end_offset());
        if start > replica.state.log_start_offset() {
            replica.log.set_log_start_offset(start).inspect_err(|error| self.fail(&mut replica, error))?;
            replica.state.on_log_start(start);
        }
        Ok(ReplicationResult {
            is_current: true,
            flush: self.flush_if_needed(&mut replica, before),
            pending_sync: None,
        })
    }

    /// The leader's log begins at `leader_start`, and does not have the record that is missing here. Where that lies behind the gap, what is
    /// missing was deleted: this log begins there too. Answers whether it was so.
    ///
    /// # Errors
    /// When the disk fails, which takes the replica offline.
    pub fn skip_deleted_gap(&self, position: &FollowerPosition, leader_start: Offset) -> Result<bool, LogError> {
        let mut replica = self.replica.lock();
        let is_behind = replica.log.first_gap().is_some_and(|gap| gap.to <= leader_start);
        if !is_current(&replica, position) || !is_behind || leader_start > replica.state.log_end_offset() {
            return Ok(false);
        }
        replica.log.set_log_start_offset(leader_start).inspect_err(|error| self.fail(&mut replica, error))?;
        replica.state.on_log_start(leader_start);
        Ok(true)
    }

    /// Cuts the log where it differs from the leader's, which answered so to a fetch from `asked`
    /// (`AbstractFetcherThread.truncateOnFetchResponse`). High watermark and log start are left alone: the next fetch
    /// brings them. Records that may have been acknowledged are set aside before, and the log is cut when it is asked again.
    ///
    /// # Errors
    /// When the disk fails, which takes the replica offline.
    pub fn truncate(
        self: &Arc<Self>,
        position: &FollowerPosition,
        decide: impl FnOnce(&TruncationView<'_>) -> Truncation,
    ) -> Result<ReplicationResult, LogError> {
        let mut replica = self.replica.lock();
        if !is_current(&replica, position) {
            return Ok(ReplicationResult::default());
        }
        let truncation = decide(&TruncationView { log_end_offset: fetch_offset(&replica), log: &replica.log });
        let removed_from = match truncation {
            Truncation::To(offset) => Some(offset),
            // What the leader has deleted is left out. There is more only where a record is missing here that it has.
            Truncation::RestartAt(offset) => Some(offset),
            Truncation::None => None,
        };
        // An empty log has its high watermark at its start, and moves below it if the leader's log starts inside a batch.
        let has_records = replica.log.size() > 0;
        let may_be_acknowledged =
            |from: &Offset| has_records && (*from < replica.state.high_watermark() || self.may_be_last_copy(&replica));
        if let Some(from) = removed_from.filter(may_be_acknowledged)
            && self.start_quarantine(&mut replica, from)
        {
            return Ok(ReplicationResult { is_current: true, ..ReplicationResult::default() });
        }
        let high_watermark = replica.state.high_watermark();
        if !matches!(truncation, Truncation::None) {
            replica.check_not_frozen()?;
            replica.truncations += 1;
        }
        let done = match truncation {
            Truncation::None => return Ok(ReplicationResult { is_current: true, ..ReplicationResult::default() }),
            Truncation::To(offset) => replica.log.truncate_to(offset),
            // It may be elected before its leader has sent the producers, and those of committed batches are certain,
            // except after an unclean election: then the leader may have had other batches at these offsets.
            Truncation::RestartAt(offset) if offset <= high_watermark && !self.may_be_last_copy(&replica) => {
                let producers = replica.log.producers().below(offset);
                replica.log.truncate_fully_with_producers(producers)
            }
            Truncation::RestartAt(offset) => replica.log.truncate_fully_and_start_at(offset),
        };
        let durable = done.inspect_err(|error| self.fail(&mut replica, error))?;
        let (start, truncated_to) = (replica.log.log_start_offset(), replica.log.log_end_offset());
        match truncation {
            Truncation::RestartAt(_) => {
                runtime::reachable!("a follower began anew at its leader's log start");
                replica.state.on_restarted_at(truncated_to);
            }
            Truncation::To(_) | Truncation::None => replica.state.on_truncated(start, truncated_to),
        }
        if has_records && truncated_to < high_watermark {
            tracing::warn!(partition = %self.id, %truncated_to, %high_watermark, "cut below the high watermark");
        }
        observe::emit(|| ReplicaEvent::Diverged {
            partition: self.id,
            leader_epoch: position.leader_epoch,
            truncated_to,
        });
        replica.wake_all_fetches();
        let pending_sync = (!durable.is_done()).then(|| self.spawn_sync(&mut replica, durable));
        Ok(ReplicationResult { is_current: true, flush: None, pending_sync })
    }
}

/// A log in which the leader epoch of a batch is not the one that it was written in. The epoch is not under the batch's CRC
/// (`DefaultRecordBatch`), so one that rots shows only beside a leader's log. Kafka's `LeaderEpochFileCache` takes it for true,
/// and where the leader does not know it, `Partition.readRecords` answers every fetch with `OFFSET_OUT_OF_RANGE`.
fn corrupt_epoch_error(partition: &Partition, reason: String) -> LogError {
    LogError::Malformed { path: partition.directory_name(), reason }
}

/// S17 of the bug zoo does as Kafka: whatever epoch a log ends in is what it was written in.
fn trusts_log_epochs() -> bool {
    let trusts = mutant!("S17");
    if trusts {
        mutant_diverged!("S17");
    }
    trusts
}

/// The batches before the first one of a later leader epoch.
fn up_to_epoch(records: &[u8], requested: LeaderEpoch) -> Result<&[u8], FollowerAppendError> {
    let mut size = 0;
    for batch in batches(records) {
        // What cannot be parsed is left to the log, which says what is wrong with it.
        let Ok((header, _)) = batch else { break };
        if header.leader_epoch > requested {
            runtime::reachable!("a leader that had lost its leadership sent what it was writing");
            let received = header.leader_epoch;
            return if size > 0 {
                Ok(&records[..size])
            } else {
                Err(FollowerAppendError::LaterEpoch { requested, received })
            };
        }
        size += header.size();
    }
    Ok(records)
}

/// Whether the replica still follows in the leader epoch in which it asked, from the offset from which it asked.
pub(super) fn is_current(replica: &super::Replica, position: &FollowerPosition) -> bool {
    let state = &replica.state;
    matches!(state.role(), ReplicaRole::Follower)
        && state.leader_epoch() == position.leader_epoch
        && fetch_offset(replica) == position.fetch_offset
}

/// From where a follower goes on copying: its log's end, or the first record that is missing in it.
fn fetch_offset(replica: &super::Replica) -> Offset {
    let end = replica.state.log_end_offset();
    replica.log.first_gap().map_or(end, |gap| gap.from.min(end))
}
