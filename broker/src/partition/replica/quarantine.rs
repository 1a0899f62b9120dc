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
//! In the first case, the copy raises no alarm if the leader knows that a clean election had passed the records over already.

use super::{Partition, Replica};
use crate::event::ReplicaEvent;
use crate::partition::activity::{QuarantineStep, QuarantinedTail};
use crate::partition::position::EpochEnd;
use crate::partition::state::ReplicaRole;
use protocol::ids::{LeaderEpoch, Offset};
use runtime::disk::DiskWork;
use runtime::{observe, reachable, task, time};
use std::sync::Arc;
use std::time::Duration;
use storage::{LogError, StrayKind};

/// The backoff before a failed copy is retried, for example on a full disk.
const RETRY_BACKOFF: Duration = Duration::from_secs(5);

impl Replica {
    /// Returns the last leader epoch in which the log is known to have been a prefix of the leader's.
    pub(super) fn last_agreed_epoch(&self) -> Option<LeaderEpoch> {
        // The CRC does not cover a batch's leader epoch. An epoch above the partition's is corrupt and is ignored.
        self.log.latest_epoch().filter(|epoch| *epoch <= self.state.leader_epoch()).max(self.agreed_epoch)
    }

    /// Returns whether a truncation to `to` must wait for the removed records to be quarantined, and starts the copy if
    /// needed.
    pub(super) fn start_quarantine(&mut self, to: Offset, kind: StrayKind) -> bool {
        match self.activity.request_quarantine(to..self.state.log_end_offset()) {
            QuarantineStep::Truncate => false,
            QuarantineStep::Wait => true,
            QuarantineStep::Copy => {
                task::spawn("log-quarantine", self.partition().run_quarantine(to, kind));
                true
            }
        }
    }

    /// Returns whether this log may hold the only copy of acknowledged records: there was an unclean election, the log
    /// has no batch of that leader epoch or a later one, and it has not matched a leader's log since.
    pub(super) fn may_be_last_copy(&self) -> bool {
        self.last_agreed_epoch() < self.context.unclean_epoch(self.id)
    }

    /// Keeps what the metadata of a leaderless partition says about its past elections, because an unclean recovery
    /// overwrites that. Only a replica that had all committed records can later speak for those elections.
    pub(in crate::partition) fn note_clean_epochs(&mut self) {
        let image = self.context.image.get();
        let state = image.partition(self.id).filter(|state| state.had_all_committed(self.context.local));
        if let Some(state) = state.filter(|state| state.leader.is_none()) {
            self.clean_epochs = Some(state.unclean_epoch.unwrap_or_default()..state.leader_epoch);
        }
    }

    /// Returns whether this log continues after `end` with a leader that was elected cleanly, as were all since the epoch
    /// of `end`. That leader had all committed records, so those that a follower has in their place were not committed.
    pub(in crate::partition) fn was_passed_over_cleanly(&self, end: EpochEnd) -> bool {
        let next_epoch = self.log.epoch_for(end.end_offset).filter(|_| end.end_offset < self.log.log_end_offset());
        self.clean_epochs.as_ref().zip(next_epoch).is_some_and(|(clean, next_epoch)| {
            clean.start <= end.leader_epoch && end.leader_epoch < next_epoch && next_epoch < clean.end
        })
    }

    /// Returns the kind of records that this replica gives up because they are corrupt. A leader has all that were
    /// committed, unless any election was unclean.
    pub(super) fn kind_of_corrupt_records(&self) -> StrayKind {
        let has_leader = matches!(self.state.role(), ReplicaRole::Follower) && self.state.leader().is_some();
        let is_leader_complete = has_leader && self.context.unclean_epoch(self.id).is_none();
        if is_leader_complete { StrayKind::Leftover } else { StrayKind::OnlyCopy }
    }

    /// Returns whether to keep the log when the replica leaves the assignment, because an unclean election may have
    /// passed its records over.
    pub fn predates_unclean_election(&self) -> bool {
        self.log.size() > 0 && self.may_be_last_copy()
    }

    /// Returns whether this follower is about to truncate records that may be below its high watermark.
    pub(super) fn is_discarding(&self) -> bool {
        matches!(self.state.role(), ReplicaRole::Follower) && self.activity.is_discarding(self.state.leader_epoch())
    }
}

impl Partition {
    async fn run_quarantine(self: Arc<Self>, from: Offset, kind: StrayKind) {
        let copied = self.quarantine(from, kind).await;
        if let Err(error) = &copied {
            tracing::error!(
                partition = %self.id, topic = %self.topic, %from, %error,
                "failed to quarantine records; replication is paused until the copy succeeds"
            );
            // An operator may remove the copy while it is written, and retention a segment.
            if error.is_disk_failure() && !error.is_disk_full() && !error.is_removed_file() {
                self.on_failure(error);
            }
            time::sleep(RETRY_BACKOFF).await;
        }
        if let Ok(mut replica) = self.lock() {
            replica.activity.end_quarantine(copied.unwrap_or(None));
        }
    }

    /// Copies the records starting at `from` to a new `-stray` directory. Returns `None` if the replica is neither a
    /// follower nor waits for a manifest.
    pub(super) async fn quarantine(&self, from: Offset, kind: StrayKind) -> Result<Option<QuarantinedTail>, LogError> {
        // Many partitions may truncate at the same time, and they share the disk.
        let _permit = self.context.quarantine_permits[self.directory()].acquire().await;
        let _pause = match self.lock() {
            Ok(mut replica) => replica.pause_compaction(),
            Err(_) => return Ok(None),
        };
        self.prefetch(DiskWork::Maintenance, from..from.plus(1), 1).await;
        let (copy, tail) = {
            let Ok(replica) = self.lock() else { return Ok(None) };
            if !matches!(replica.state.role(), ReplicaRole::Follower) && !replica.holds_election() {
                return Ok(None);
            }
            let tail = QuarantinedTail {
                offsets: from..replica.state.log_end_offset(),
                truncations: replica.activity.generation().truncations,
                leader_epoch: replica.state.leader_epoch(),
            };
            (replica.log.stray_copy(from, kind), tail)
        };

        let directory = copy.write().await?;
        reachable!("follower quarantined records before truncation");
        tracing::warn!(
            partition = %self.id, topic = %self.topic, %from, to = %tail.offsets.end, directory,
            "quarantined records before truncation: the leader may not have them"
        );
        observe::emit(|| ReplicaEvent::Quarantined { partition: self.id, from });
        Ok(Some(tail))
    }
}
