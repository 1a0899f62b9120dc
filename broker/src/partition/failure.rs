//! Log failure handling: I/O errors, corruption, and the repair of gaps from the leader.
//!
//! An I/O error takes the whole log directory offline, and the controller moves the leadership of its replicas
//! (KIP-112, `controller/src/control/directories.rs`).
//!
//! # Corruption
//!
//! Corruption affects only one log, and never causes valid records to be discarded. Kafka sends corrupt data and leaves
//! the check to the receiver; gregor detects it and re-replicates the log:
//!
//! 1. A read fails verification (`crates/storage/src/log/reading.rs`, `crates/storage/src/gap_index.rs`). The replica continues to
//!    serve the valid records, and writes the `damaged` marker file so that the next start validates the whole log.
//! 2. The broker reports the replica to the controller as lost (`broker/src/replication/assignments.rs`).
//! 3. If another replica has all committed records, the controller makes it the leader in a new leader epoch
//!    (`controller/src/control/partitions/lost.rs`). Otherwise the corrupt log is the only copy, and stays in use.
//! 4. The broker quarantines the log as `-stray` (`broker/src/replica_manager/removal.rs`), re-replicates it, and reports
//!    its new directory. It then deletes the quarantined log (`broker/src/replica_manager/repairs.rs`).
//!
//! Corruption that log recovery finds at startup becomes a gap in the log (`crates/storage/src/recovery/corruption.rs`,
//! `crates/storage/src/log/gaps.rs`). A follower fetches from the start of the gap. If the leader has the records, the
//! follower quarantines its log from there on, truncates it and re-replicates the rest. A replica that is elected with
//! gaps accepts them, and readers skip them.
//!
//! In a compacted log, the leader may have removed a tombstone or marker that the records before the gap still need
//! ([`super::compaction`]). So until the follower is back in the ISR, it starts again from the beginning of its log as
//! soon as the leader sends anything that a cleaner has changed. Otherwise it keeps those records, because the leader's
//! copy of them may be corrupt.
//!
//! A corrupt transaction index is not corruption of the log. The fetch or compaction that finds it fails, the replica
//! rebuilds the index from its own records, and the retry succeeds.

use super::appending::AckError;
use super::context::{DirAssignment, monotonic_now, wall_now};
use super::replicating::LeaderData;
use super::state::{PartitionUpdate, ReplicaRole};
use super::{Partition, Replica};
use crate::event::ReplicaEvent;
use metadata::image::PartitionImage;
use protocol::ids::{DirectoryId, Offset, PartitionEpoch};
use protocol::record_batch::{BatchHeader, batches};
use runtime::sync::LockGuard;
use runtime::{mutated, observe, task};
use std::sync::Arc;
use storage::{CopyOrigin, Log, LogError};

/// The minimum interval between corruption reports to the controller, since a reader may retry immediately.
const CORRUPTION_REPORT_INTERVAL_MS: u64 = 1_000;

impl Partition {
    /// Returns whether the replica is offline and therefore serves no requests.
    pub fn is_offline(&self) -> bool {
        matches!(self.replica.lock().state.role(), ReplicaRole::Offline)
    }

    /// Handles a log error that was detected outside the lock.
    pub fn on_failure(&self, error: &LogError) {
        self.fail(&mut self.replica.lock(), error);
    }

    /// Takes the replica offline because its log directory has failed.
    pub fn go_offline(&self) {
        let mut replica = self.replica.lock();
        if !matches!(replica.state.role(), ReplicaRole::Offline) {
            replica.state.go_offline();
            replica.complete_delayed(Err(AckError::Offline));
        }
    }

    /// Returns whether corruption was detected in the log.
    pub fn is_corrupt(&self) -> bool {
        self.replica.lock().corruption_reported_at.is_some()
    }

    /// Handles a log error. An I/O error takes the log and its whole log directory offline (KAFKA-3955, KIP-112).
    /// Corruption affects only this log.
    pub(super) fn fail(&self, replica: &mut LockGuard<'_, Replica>, error: &LogError) {
        // A log that is only waiting for a truncation to become durable has not failed.
        if matches!(replica.state.role(), ReplicaRole::Offline)
            || mutated!("append-after-failure", matches!(error, LogError::SyncPending { .. }), true)
        {
            return;
        }
        if let LogError::CorruptTransactionIndex { path, .. } = error {
            if replica.corruption_reported_at.is_some() {
                // The log is corrupt too, so every retry could scan a segment in vain.
                self.report_corruption(replica, error);
            } else if !replica.is_frozen
                && let Err(error) = replica.log.repair_transaction_index(path, wall_now())
            {
                self.fail(replica, &error);
            }
            return;
        }
        if error.is_corruption() {
            self.report_corruption(replica, error);
            if !replica.log.is_offline() {
                return;
            }
        }
        tracing::error!(partition = %self.id, topic = %self.topic, %error, "log failed and is now offline");
        runtime::reachable!("log went offline");
        replica.state.go_offline();
        replica.complete_delayed(Err(AckError::Offline));
        if !error.is_corruption() {
            // The send fails only if the receiver has already stopped.
            let _ = self.context.failures.send(self.directory());
        }
    }

    /// Returns whether the log has lost records, in which case the controller must not treat the replica as complete.
    pub fn is_missing_records(&self) -> bool {
        self.replica.lock().log.is_missing_records()
    }

    /// Returns whether the log is an empty placeholder for one in a missing log directory.
    pub fn is_placeholder(&self) -> bool {
        self.replica.lock().log.is_placeholder()
    }

    /// Removes the marker of a placeholder once the partition has a leader, and those of a partial copy once the replica
    /// is in the ISR. Until then, keeps the origin of the copy up to date.
    pub(super) fn update_markers(&self, replica: &mut LockGuard<'_, Replica>, update: &PartitionUpdate<'_>) {
        if matches!(replica.state.role(), ReplicaRole::Offline) {
            return;
        }
        let is_in_sync = update.leader.is_some() && update.isr.contains(&self.context.local);
        replica.assigned_through = match is_in_sync {
            true => Some(update.partition_epoch),
            false => replica.assigned_through.and_then(|known| advance(known, update)),
        };
        let origin = replica.log.origin().filter(|_| !is_in_sync).map(|origin| {
            let is_same_leader = update.leader.is_none() || update.leader == origin.leader;
            match advance(origin.partition_epoch, update).filter(|_| is_same_leader && origin.leader.is_some()) {
                Some(partition_epoch) => CopyOrigin { partition_epoch, ..origin },
                None => CopyOrigin { leader: None, ..origin },
            }
        });
        let is_repairing = !is_in_sync && (replica.log.is_repairing() || self.may_be_left_over(replica));
        let mut updated = replica.log.set_origin(origin).and_then(|()| replica.log.set_repairing(is_repairing));
        if update.leader.is_some() {
            updated = updated.and_then(|()| replica.log.set_placeholder(false));
        }
        if let Err(error) = updated {
            self.fail(replica, &error);
        }
    }

    /// Returns whether a compacted log may be from an earlier assignment to this broker. A second reassignment ends the
    /// state of an adding replica, but its directory stays unassigned until this broker reports it.
    fn may_be_left_over(&self, replica: &Replica) -> bool {
        let (log, local) = (&replica.log, self.context.local);
        let is_new = |state: &PartitionImage| {
            state.adding_replicas.contains(&local) || state.directory_of(local) == DirectoryId::ZERO
        };
        replica.assigned_through.is_none()
            && log.log_start_offset() < log.log_end_offset()
            && is_compacted(log)
            && self.context.image.get().partition(self.id).is_some_and(is_new)
    }

    /// Accepts the gaps in the log on becoming leader, because no other electable replica has the missing records.
    pub(super) fn accept_gaps(self: &Arc<Self>, replica: &mut LockGuard<'_, Replica>) {
        let from = replica.log.first_gap().map(|gap| gap.from.0);
        match replica.log.accept_missing(Offset(i64::MAX)) {
            Ok(None) => {}
            Ok(Some(durable)) => {
                runtime::reachable!("replica became leader with gaps in its log");
                tracing::error!(partition = %self.id, topic = %self.topic, from, "new leader is missing records");
                drop(self.spawn_sync(replica, durable));
            }
            Err(error) => self.fail(replica, &error),
        }
    }

    /// Handles the response to a fetch from the start of the first gap. Accepts the gap if the leader is also missing
    /// the records, and otherwise truncates the log to it. A compacted log is truncated to its start if the leader has
    /// cleaned the records. Returns whether the response must not be appended.
    pub(super) fn close_gap(self: &Arc<Self>, replica: &mut LockGuard<'_, Replica>, data: &LeaderData<'_>) -> bool {
        let Some(gap) = replica.log.first_gap() else { return self.continue_repair(replica, data) };
        let first_offset = BatchHeader::parse(data.records).ok().map(|first| first.base_offset);
        // A leader that has more records but sends none is throttled.
        let has_more = first_offset.is_none() && data.high_watermark > gap.from;
        if replica.is_truncating || replica.is_frozen || has_more {
            return true;
        }
        let is_compacted = mutated!("repair-keeps-compacted-prefix", is_compacted(&replica.log), false);
        let restart_at =
            (is_compacted && shows_cleaning(data.records, gap.from)).then(|| replica.log.log_start_offset());
        if restart_at.is_none() && first_offset.is_some_and(|first_offset| first_offset >= gap.to) {
            match replica.log.accept_missing(gap.to) {
                Ok(Some(durable)) => drop(self.spawn_sync(replica, durable)),
                Ok(None) => {}
                Err(error) => self.fail(replica, &error),
            }
            return true;
        }
        if is_compacted && let Err(error) = replica.log.set_repairing(true) {
            self.fail(replica, &error);
            return true;
        }
        let may_be_last_copy = first_offset.is_none() || self.may_be_last_copy(replica);
        replica.is_truncating = true;
        task::spawn("log-gap-truncation", self.clone().truncate_to_gap(restart_at, may_be_last_copy));
        true
    }

    /// Handles a response for a partial copy of a compacted log: one that was truncated to a gap, started empty or may
    /// be from an earlier assignment. If the leader has cleaned the records, truncates the log to its start, unless all
    /// of it came from this leader. Returns whether the response must not be appended.
    fn continue_repair(self: &Arc<Self>, replica: &mut LockGuard<'_, Replica>, data: &LeaderData<'_>) -> bool {
        if replica.is_truncating || data.records.is_empty() || !is_compacted(&replica.log) {
            return replica.is_truncating;
        }
        let (start, end) = (replica.log.log_start_offset(), replica.log.log_end_offset());
        let (image, local) = (self.context.image.get(), self.context.local);
        let Some(state) = image.partition(self.id) else { return false };
        // A cleaner stops at the high watermark, which a member of the ISR or the ELR has reached. Such a replica may
        // be elected, so it must never empty its log, whatever a batch claims.
        let is_electable = state.isr.contains(&local) || state.elr.contains(&local);
        let is_partial = replica.log.is_repairing() || start == end || self.may_be_left_over(replica);
        if is_electable || !is_partial {
            return false;
        }
        if replica.is_frozen || replica.log.set_repairing(true).inspect_err(|error| self.fail(replica, error)).is_err()
        {
            return true;
        }
        if start == end {
            let state = &replica.state;
            let (leader_epoch, partition_epoch) = (state.leader_epoch(), state.partition_epoch());
            let origin = CopyOrigin { leader_epoch, leader: state.leader(), partition_epoch };
            return replica.log.set_origin(Some(origin)).inspect_err(|error| self.fail(replica, error)).is_err();
        }
        if replica.log.origin().is_some_and(|origin| origin.leader.is_some()) || !shows_cleaning(data.records, end) {
            return false;
        }
        replica.is_truncating = true;
        task::spawn("log-gap-truncation", self.clone().truncate_to_gap(Some(start), self.may_be_last_copy(replica)));
        true
    }

    /// Truncates the log to `restart_at`, or else to its first gap, and then removes the gap markers.
    async fn truncate_to_gap(self: Arc<Self>, mut restart_at: Option<Offset>, may_be_last_copy: bool) {
        if !self.quarantine_after_gap(restart_at, may_be_last_copy).await {
            self.replica.lock().is_truncating = false;
            return;
        }
        runtime::reachable!("follower truncated its log to the first gap");
        loop {
            let step = {
                let mut replica = self.replica.lock();
                let step = match replica.state.role() {
                    ReplicaRole::Follower => match restart_at.take() {
                        Some(start) => replica.log.truncate_to(start).map(Some),
                        None => replica.log.truncate_to_missing(),
                    },
                    ReplicaRole::BecomingLeader(_) | ReplicaRole::Leader(_) | ReplicaRole::Offline => Ok(None),
                };
                match step {
                    Ok(Some(step)) => {
                        let (start, end) = (replica.log.log_start_offset(), replica.log.log_end_offset());
                        replica.truncations += 1;
                        replica.state.on_truncated(start, end);
                        self.spawn_sync(&mut replica, step)
                    }
                    Ok(None) => {
                        replica.is_truncating = false;
                        return;
                    }
                    Err(error) => {
                        replica.is_truncating = false;
                        self.fail(&mut replica, &error);
                        return;
                    }
                }
            };
            // A failed step takes the replica offline.
            let _ = step.await;
        }
    }

    /// Handles an append that the log rejected. If the log is waiting for a flush, the flush starts immediately.
    pub(super) fn on_append_error(self: &Arc<Self>, replica: &mut LockGuard<'_, Replica>, error: &LogError) {
        match error {
            LogError::SyncPending { .. } if replica.pending_syncs == 0 => self.begin_flush(replica),
            _ => self.fail(replica, error),
        }
    }

    /// Reports the corrupt replica to the controller as lost. The controller rejects this while no other replica has
    /// all committed records, so the report is repeated when a later access hits the corruption.
    fn report_corruption(&self, replica: &mut LockGuard<'_, Replica>, error: &LogError) {
        let now = monotonic_now();
        if replica
            .corruption_reported_at
            .is_some_and(|reported_at| now.since(reported_at) < CORRUPTION_REPORT_INTERVAL_MS)
        {
            return;
        }
        if replica.corruption_reported_at.replace(now).is_none() {
            tracing::error!(partition = %self.id, topic = %self.topic, %error, "log corruption detected");
            runtime::reachable!("log corruption detected");
            observe::emit(|| ReplicaEvent::CorruptionFound { partition: self.id });
            if let Err(error) = replica.log.mark_corrupt() {
                tracing::warn!(partition = %self.id, %error, "failed to mark log as corrupt; the next start will not verify the whole log");
            }
        }
        // Sent under the lock, so that it cannot arrive after the directory assignment of the replacement log.
        let _ = self.context.assignments.send(DirAssignment { partition: self.id, directory: DirectoryId::LOST });
    }
}

/// Returns the later of `known` and the partition epoch of `update`, unless changes in between were skipped. These may
/// have moved the leadership and back, or removed the replica and added it again.
fn advance(known: PartitionEpoch, update: &PartitionUpdate<'_>) -> Option<PartitionEpoch> {
    (update.partition_epoch <= known.next()).then(|| known.max(update.partition_epoch))
}

/// Returns whether the topic is or was compacted. The leader may have cleaned its log even if this replica never did.
fn is_compacted(log: &Log) -> bool {
    let was_compactable = mutated!("repair-forgets-former-compaction", log.was_compactable(), false);
    log.config().compacts || was_compactable || log.is_repairing() || log.first_dirty_offset() > log.log_start_offset()
}

/// Returns whether a cleaner has removed records from the batches fetched at `from`, or set a delete horizon in them.
pub(super) fn shows_cleaning(records: &[u8], from: Offset) -> bool {
    let mut expected = from;
    batches(records).map_while(Result::ok).any(|(header, _)| {
        let follows_gap = header.base_offset > std::mem::replace(&mut expected, header.next_offset());
        follows_gap || header.record_count <= header.last_offset_delta || header.delete_horizon().is_some()
    })
}
