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
    Copied { from: Offset, log_end_offset: Offset, truncations: u64, leader_epoch: LeaderEpoch },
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
    /// Returns the last leader epoch in which the log is known to have been a prefix of the leader's.
    pub(super) fn last_agreed_epoch(&self) -> Option<LeaderEpoch> {
        // The CRC does not cover a batch's leader epoch. An epoch above the partition's is corrupt and is ignored.
        self.log.latest_epoch().filter(|epoch| *epoch <= self.state.leader_epoch()).max(self.agreed_epoch)
    }

    /// See [`Partition::fetch_pause`].
    pub(super) fn fetch_pause(&self) -> Option<Duration> {
        if self.is_flushing {
            return Some(FLUSH_PAUSE);
        }
        (self.quarantine == QuarantineState::Copying).then_some(COPY_PAUSE)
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
    pub(super) fn start_quarantine(self: &Arc<Self>, replica: &mut LockGuard<'_, Replica>, to: Offset) -> bool {
        let log_end_offset = replica.state.log_end_offset();
        if mutated!("truncates-without-copy", to >= log_end_offset, true) {
            return false;
        }
        match replica.quarantine {
            QuarantineState::Copying => true,
            QuarantineState::Copied { from, log_end_offset: end, truncations, .. }
                if from <= to && end == log_end_offset && truncations == replica.truncations =>
            {
                false
            }
            QuarantineState::Idle | QuarantineState::Copied { .. } => {
                replica.quarantine = QuarantineState::Copying;
                task::spawn("log-quarantine", self.clone().run_quarantine(to));
                true
            }
        }
    }

    /// Returns whether this log may hold the only copy of acknowledged records: there was an unclean election, the log
    /// has no batch of that leader epoch or a later one, and it has not matched a leader's log since.
    pub(super) fn may_be_last_copy(&self, replica: &Replica) -> bool {
        replica.last_agreed_epoch() < self.unclean_epoch()
    }

    /// Returns whether to keep the log when the replica leaves the assignment, because an unclean election may have
    /// passed its records over.
    pub fn predates_unclean_election(&self) -> bool {
        let replica = self.replica.lock();
        replica.log.size() > 0 && self.may_be_last_copy(&replica)
    }

    /// Returns the leader epoch of the last unclean election.
    pub fn unclean_epoch(&self) -> Option<LeaderEpoch> {
        self.context.image.get().partition(self.id)?.unclean_epoch
    }

    async fn run_quarantine(self: Arc<Self>, from: Offset) {
        let state = match self.quarantine(from).await {
            Ok(state) => state,
            Err(error) => {
                self.on_quarantine_failure(from, error).await;
                QuarantineState::Idle
            }
        };
        self.replica.lock().quarantine = state;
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

    /// Copies the records starting at `from` to a new `-stray` directory.
    async fn quarantine(&self, from: Offset) -> Result<QuarantineState, QuarantineError> {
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
        let directory = copy.final_name().to_owned();
        self.copy_to_stray(copy, from, start).await?;
        reachable!("follower quarantined records before truncation");
        tracing::warn!(
            partition = %self.id, topic = %self.topic, %from, to = %log_end_offset, directory,
            "quarantined records before truncation: the leader may not have them"
        );
        observe::emit(|| ReplicaEvent::Quarantined { partition: self.id, from });
        Ok(QuarantineState::Copied { from, log_end_offset, truncations, leader_epoch })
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
        matches!(self.state.role(), ReplicaRole::Follower) && is_quarantining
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
