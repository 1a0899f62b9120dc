//! Quarantine before truncation: a follower first copies records that may have been acknowledged to a `-stray`
//! directory.
//!
//! A cleanly elected leader has every acknowledged record, so a follower truncates only unacknowledged ones. After an
//! unclean leader election, the follower may hold the last copy of acknowledged records.
//!
//! Records are quarantined in two cases:
//!
//! - There was an unclean election, and the log has no batch of that leader epoch or a later one
//!   (`PartitionImage::unclean_epoch`) and has not matched a leader's log since.
//! - The truncation goes below the high watermark.
//!
//! The records after a gap are quarantined too, but only until they are re-replicated
//! (`broker/src/replica_manager/repairs.rs`).

use super::context::PendingRepair;
use super::state::ReplicaRole;
use super::{Partition, Replica};
use crate::event::ReplicaEvent;
use protocol::ids::{LeaderEpoch, Offset};
use runtime::disk::DiskWork;
use runtime::disk::File;
use runtime::sync::LockGuard;
use runtime::{mutated, observe, reachable, task, time};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use storage::{LogError, LogSlice, ReadError, StrayCopy};

/// The number of bytes to load into the page cache before a segment is located under the replica's lock.
const PREFETCH_BYTES: usize = 1 << 20;
/// The fetcher's poll interval while replicated records are being flushed.
const FLUSH_PAUSE: Duration = Duration::from_millis(5);
/// The fetcher's poll interval while records are being quarantined.
const COPY_PAUSE: Duration = Duration::from_millis(100);
/// The backoff before a failed copy is retried, for example on a full disk.
const RETRY_BACKOFF: Duration = Duration::from_secs(5);

/// The progress of quarantining the tail of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum QuarantineState {
    #[default]
    Idle,
    /// The copy is in progress.
    Copying,
    /// The records from `from` to the log end were copied, as of the given truncation count and leader epoch.
    Copied {
        from: Offset,
        log_end_offset: Offset,
        truncations: u64,
        leader_epoch: LeaderEpoch,
        /// Why they were copied.
        cause: QuarantineCause,
    },
}

/// Why a truncation quarantines records, which determines how long they are kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum QuarantineCause {
    /// The leader may not have the records. They stay for `log.stray.retention.ms`.
    Divergence,
    /// The records follow a gap, and the leader's log covers them. They stay until they are re-replicated.
    Gap,
}

/// The reason why records were not quarantined.
#[derive(Debug, thiserror::Error)]
enum QuarantineError {
    #[error("the log changed during the copy")]
    Changed,
    #[error(transparent)]
    Log(#[from] LogError),
}

impl Replica {
    /// See [`Partition::fetch_pause`].
    pub(super) fn fetch_pause(&self) -> Option<Duration> {
        if self.is_flushing {
            return Some(FLUSH_PAUSE);
        }
        (self.quarantine == QuarantineState::Copying || self.is_truncating).then_some(COPY_PAUSE)
    }
}

impl Partition {
    /// Returns how long the follower must wait before it fetches, if at all. It must not report records as replicated
    /// during a flush, and its log is about to be truncated during a quarantine.
    pub fn fetch_pause(&self) -> Option<Duration> {
        self.replica.lock().fetch_pause()
    }

    /// Returns whether a truncation to `to` must wait for the removed records to be quarantined, and starts the copy if
    /// needed.
    pub(super) fn start_quarantine(
        self: &Arc<Self>,
        replica: &mut LockGuard<'_, Replica>,
        to: Offset,
        cause: QuarantineCause,
    ) -> bool {
        let log_end_offset = replica.state.log_end_offset();
        if mutated!("truncates-without-copy", to >= log_end_offset, true) {
            return false;
        }
        let current_epoch = replica.state.leader_epoch();
        // The copy of the records after a gap may have been deleted, so it permits only the truncation it was made for.
        match replica.quarantine {
            QuarantineState::Copying => true,
            QuarantineState::Copied { from, log_end_offset: end, truncations, leader_epoch, cause: copied_for }
                if from <= to
                    && end == log_end_offset
                    && truncations == replica.truncations
                    && (copied_for == QuarantineCause::Divergence
                        || (cause == copied_for && leader_epoch == current_epoch)) =>
            {
                false
            }
            QuarantineState::Idle | QuarantineState::Copied { .. } => {
                replica.quarantine = QuarantineState::Copying;
                task::spawn("log-quarantine", self.clone().run_quarantine(to, cause));
                true
            }
        }
    }

    /// Returns whether this log may hold the only copy of acknowledged records: there was an unclean election, the log
    /// has no batch of that leader epoch or a later one, and it has not matched a leader's log since.
    pub(super) fn may_be_last_copy(&self, replica: &Replica) -> bool {
        // The CRC does not cover a batch's leader epoch. An epoch above the partition's is corrupt and is ignored.
        let latest_epoch = replica.log.latest_epoch().filter(|epoch| *epoch <= replica.state.leader_epoch());
        latest_epoch.max(replica.agreed_epoch) < self.unclean_epoch()
    }

    /// Returns whether to keep the log when the replica leaves the assignment, because it has records from before an
    /// unclean election. Having followed the elected leader is not enough: a fetch does not reveal earlier gaps in the
    /// leader's log.
    pub fn predates_unclean_election(&self) -> bool {
        let replica = self.replica.lock();
        let oldest_epoch = replica.log.epoch_for(replica.log.log_start_offset());
        let oldest_epoch = oldest_epoch.filter(|epoch| *epoch <= replica.state.leader_epoch());
        replica.log.size() > 0 && oldest_epoch < self.unclean_epoch()
    }

    /// Describes the repair of this replica, whose data is now in `stray` and needs `bytes` more space to be copied.
    pub fn pending_repair(&self, stray: String, bytes: u64) -> PendingRepair {
        PendingRepair {
            partition: self.id,
            directory: self.directory(),
            stray,
            bytes,
            unclean_epoch: self.unclean_epoch(),
            predates_unclean_election: self.predates_unclean_election(),
        }
    }

    /// Returns whether the committed records of this log are safe without it.
    fn is_redundant(&self) -> bool {
        let image = self.context.image.get();
        let has_spares = image.partition(self.id).is_some_and(|state| self.context.has_spare_copies(state));
        has_spares && !self.predates_unclean_election()
    }

    /// Returns whether the log is a partial copy that started empty, with no unclean election since. It has never been
    /// in the ISR, so no acknowledgement depends on it.
    fn is_disposable(&self, replica: &Replica) -> bool {
        replica.log.origin().is_some_and(|origin| self.unclean_epoch() <= Some(origin.leader_epoch))
    }

    fn unclean_epoch(&self) -> Option<LeaderEpoch> {
        self.context.image.get().partition(self.id)?.unclean_epoch
    }

    async fn run_quarantine(self: Arc<Self>, from: Offset, cause: QuarantineCause) {
        let state = match self.quarantine(from, cause).await {
            Ok((state, stray)) => {
                if cause == QuarantineCause::Gap {
                    self.context.repairs.insert(self.pending_repair(stray, 0));
                }
                state
            }
            Err(error) => {
                self.on_quarantine_failure(from, error).await;
                QuarantineState::Idle
            }
        };
        self.replica.lock().quarantine = state;
    }

    /// Quarantines the records from `restart_at`, or else those after the first gap, before the follower truncates
    /// there. The leader may not have all of them, or may fail before they are re-replicated. Returns whether the log
    /// may be truncated. A disposable log starts again without a copy.
    ///
    /// If the disk is full, the truncation proceeds only if enough other replicas are known to have the records.
    pub(super) async fn quarantine_after_gap(&self, restart_at: Option<Offset>, may_be_last_copy: bool) -> bool {
        let from = {
            let replica = self.replica.lock();
            if restart_at.is_some() && self.is_disposable(&replica) {
                return true;
            }
            let from = restart_at.or(replica.log.first_gap().map(|gap| gap.from));
            from.filter(|from| *from < replica.log.log_end_offset())
        };
        let Some(from) = from else { return true };
        match self.quarantine(from, QuarantineCause::Gap).await {
            Ok((_, stray)) => {
                if !may_be_last_copy {
                    // The truncation frees the space that the new copy needs.
                    self.context.repairs.insert(self.pending_repair(stray, 0));
                }
                true
            }
            Err(QuarantineError::Log(error)) if error.is_disk_full() && !may_be_last_copy && self.is_redundant() => {
                tracing::warn!(
                    partition = %self.id, topic = %self.topic, %from, %error,
                    "no space to quarantine records; truncating and re-replicating them from the leader"
                );
                true
            }
            Err(error) => {
                self.on_quarantine_failure(from, error).await;
                false
            }
        }
    }

    /// Handles a failed quarantine copy and waits for the retry backoff.
    async fn on_quarantine_failure(&self, from: Offset, error: QuarantineError) {
        let QuarantineError::Log(error) = error else { return };
        tracing::error!(
            partition = %self.id, topic = %self.topic, %from, %error,
            "failed to quarantine records; replication is paused until the copy succeeds"
        );
        // An operator may remove the copy while it is written.
        if error.is_disk_failure() && !error.is_disk_full() {
            self.on_failure(&error);
        }
        time::sleep(RETRY_BACKOFF).await;
    }

    /// Copies the records starting at `from` to a new `-stray` directory, and returns its name too.
    async fn quarantine(
        &self,
        from: Offset,
        cause: QuarantineCause,
    ) -> Result<(QuarantineState, String), QuarantineError> {
        // Many partitions may truncate at the same time, and they share the disk.
        let _permit = self.context.quarantine_permits[self.directory()].acquire().await;
        let (copy, start) = {
            let replica = self.replica.lock();
            let (state, log_end_offset) = (&replica.state, replica.state.log_end_offset());
            (
                replica.log.stray_copy(),
                CopyStart { truncations: replica.truncations, leader_epoch: state.leader_epoch(), log_end_offset },
            )
        };
        let CopyStart { truncations, log_end_offset, leader_epoch } = start;
        let directory = copy.directory().to_owned();
        self.copy_to_stray(copy, from, start).await?;
        reachable!("follower quarantined records before truncation");
        tracing::warn!(
            partition = %self.id, topic = %self.topic, %from, to = %log_end_offset, directory,
            "quarantined records before truncation: the leader may not have them"
        );
        observe::emit(|| ReplicaEvent::Quarantined { partition: self.id, from });
        Ok((QuarantineState::Copied { from, log_end_offset, truncations, leader_epoch, cause }, directory))
    }

    async fn copy_to_stray(&self, mut copy: StrayCopy, from: Offset, start: CopyStart) -> Result<(), QuarantineError> {
        copy.check_space(self.replica.lock().log.size_from(from))?;
        let (mut at, disk) = (from, self.disk());
        let copied = loop {
            self.prefetch(DiskWork::Maintenance, at..start.log_end_offset, PREFETCH_BYTES).await;
            let chunk = match self.next_chunk(at, start) {
                Ok(Some(chunk)) => chunk,
                Ok(None) => break copy.finish().await.map_err(QuarantineError::Log),
                Err(error) => break Err(error),
            };
            at = chunk.next;
            let copying = disk.blocking(DiskWork::Maintenance, move || {
                let written = copy.copy(chunk.base_offset, &chunk.file, chunk.bytes);
                (copy, written)
            });
            let Ok((kept, written)) = copying.await else { return Err(QuarantineError::Changed) };
            copy = kept;
            if let Err(error) = written {
                break Err(QuarantineError::Log(error));
            }
        };
        if copied.is_err() {
            // The next start removes any leftovers.
            let _ = disk.blocking(DiskWork::Maintenance, move || copy.discard()).await;
        }
        copied
    }

    /// Returns the rest of the segment at `from`, or at the current log start offset if higher. A corrupt segment is
    /// copied in full. A smaller chunk would end at an offset from a batch header, which may be corrupt and too high.
    fn next_chunk(&self, from: Offset, start: CopyStart) -> Result<Option<Chunk>, QuarantineError> {
        let replica = self.replica.lock();
        let is_same = replica.truncations == start.truncations && replica.state.leader_epoch() == start.leader_epoch;
        if !is_same || !matches!(replica.state.role(), ReplicaRole::Follower) {
            return Err(QuarantineError::Changed);
        }
        let mut at = from.max(replica.log.log_start_offset());
        while at < start.log_end_offset {
            match replica.log.read(at, start.log_end_offset, usize::MAX, true) {
                Ok(slice) if slice.slice.is_empty() => at = slice.next_offset.max(at.plus(1)),
                Ok(LogSlice { slice, base_offset, next_offset, .. }) => {
                    let bytes = slice.position..slice.position + slice.length;
                    return Ok(Some(Chunk { base_offset, file: slice.file, bytes, next: next_offset.max(at.plus(1)) }));
                }
                Err(ReadError::Log(error)) if error.is_corruption() => {
                    let (base_offset, file, next) = replica.log.segment_file(at);
                    let next = next.unwrap_or(start.log_end_offset);
                    return Ok(Some(Chunk { base_offset, file, bytes: 0..u64::MAX, next }));
                }
                Err(ReadError::Log(error)) => return Err(error.into()),
                Err(ReadError::OutOfRange { .. }) => return Err(QuarantineError::Changed),
            }
        }
        Ok(None)
    }
}

impl Replica {
    /// Returns whether this follower is about to truncate records that may be below its high watermark.
    pub(super) fn is_discarding(&self) -> bool {
        let is_quarantining = match self.quarantine {
            QuarantineState::Idle => false,
            QuarantineState::Copying => true,
            QuarantineState::Copied { truncations, leader_epoch, .. } => {
                truncations == self.truncations && leader_epoch == self.state.leader_epoch()
            }
        };
        matches!(self.state.role(), ReplicaRole::Follower) && (is_quarantining || self.is_truncating)
    }
}

/// The state of the replica when a copy started. A truncation or a new leader epoch aborts the copy.
#[derive(Clone, Copy)]
struct CopyStart {
    truncations: u64,
    leader_epoch: LeaderEpoch,
    log_end_offset: Offset,
}

/// A byte range of a segment file.
struct Chunk {
    base_offset: Offset,
    file: File,
    bytes: Range<u64>,
    /// The offset at which the next chunk starts.
    next: Offset,
}
