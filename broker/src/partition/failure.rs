//! A log that fails, or does not hold what was written.

use super::appending::AckError;
use super::context::{DirAssignment, monotonic_now};
use super::replicating::LeaderData;
use super::state::ReplicaRole;
use super::{Partition, Replica};
use crate::event::ReplicaEvent;
use protocol::ids::{DirectoryId, Offset};
use protocol::record_batch::BatchHeader;
use runtime::sync::LockGuard;
use runtime::{mutant, observe, task};
use std::sync::Arc;
use storage::LogError;

/// How soon the controller is told again that a replica is damaged: whoever reads there may try again at once.
const CORRUPTION_REPORT_INTERVAL_MS: u64 = 1_000;

impl Partition {
    /// Whether its log failed: nothing of it can be served.
    pub fn is_offline(&self) -> bool {
        matches!(self.replica.lock().state.role(), ReplicaRole::Offline)
    }

    /// The log failed, found outside this lock.
    pub fn on_failure(&self, error: &LogError) {
        self.fail(&mut self.replica.lock(), error);
    }

    /// The disk failed elsewhere: this log is not trusted either.
    pub fn go_offline(&self) {
        let mut replica = self.replica.lock();
        if !matches!(replica.state.role(), ReplicaRole::Offline) {
            replica.state.go_offline();
            replica.delayed_produces.complete_all(Err(AckError::Offline));
            replica.wake_all_fetches();
        }
    }

    /// Whether stored bytes were found not to be what was written.
    pub fn is_corrupt(&self) -> bool {
        self.replica.lock().corruption_reported_at.is_some()
    }

    /// A disk error is final for the log: nothing is appended after it, and nothing is served (KAFKA-3955, KIP-112). It is
    /// final for the whole directory, unless only the contents of the log are not what they should be.
    pub(super) fn fail(&self, replica: &mut LockGuard<'_, Replica>, error: &LogError) {
        // A log that only waits for an earlier cut to be durable has not failed.
        if matches!(replica.state.role(), ReplicaRole::Offline) || matches!(error, LogError::SyncPending { .. }) {
            return;
        }
        if mutant!("S14") {
            return;
        }
        if error.is_corruption() {
            self.report_corruption(replica, error);
            if !replica.log.is_offline() {
                return;
            }
        }
        tracing::error!(partition = %self.id, topic = %self.topic, %error, "a log failed and goes offline");
        runtime::reachable!("a log went offline");
        replica.state.go_offline();
        replica.delayed_produces.complete_all(Err(AckError::Offline));
        replica.wake_all_fetches();
        if !error.is_corruption() {
            // A receiver that is gone has stopped already.
            let _ = self.context.failures.send(self.directory());
        }
    }

    /// Whether records are missing that were in its log: then the replica proves nothing to the controller.
    pub fn is_missing_records(&self) -> bool {
        self.replica.lock().log.is_missing_records()
    }

    /// This replica leads although records are missing in its log: no other that can lead has them.
    pub(super) fn accept_gaps(self: &Arc<Self>, replica: &mut LockGuard<'_, Replica>) {
        let from = replica.log.first_gap().map(|gap| gap.from.0);
        match replica.log.accept_missing(Offset(i64::MAX)) {
            Ok(None) => {}
            Ok(Some(durable)) => {
                runtime::reachable!("a replica leads without records that were in its log");
                tracing::error!(partition = %self.id, topic = %self.topic, from, "the leader lacks records");
                drop(self.spawn_sync(replica, durable));
            }
            Err(error) => self.fail(replica, &error),
        }
    }

    /// The leader sent what it has from the first record on that is missing here, if any is: what it begins with, if there was something.
    /// Where the leader has the record, the log is truncated there. Answers whether one was missing.
    pub(super) fn close_gap(self: &Arc<Self>, replica: &mut LockGuard<'_, Replica>, data: &LeaderData<'_>) -> bool {
        let Some(gap) = replica.log.first_gap() else { return false };
        let first_offset = BatchHeader::parse(data.records).ok().map(|first| first.base_offset);
        // A leader that sends nothing although it has more is throttled.
        let has_more = first_offset.is_none() && data.high_watermark > gap.from;
        if replica.is_truncating || replica.is_frozen || has_more {
            return true;
        }
        if first_offset.is_some_and(|first_offset| first_offset >= gap.to) {
            match replica.log.accept_missing(gap.to) {
                Ok(Some(durable)) => drop(self.spawn_sync(replica, durable)),
                Ok(None) => {}
                Err(error) => self.fail(replica, &error),
            }
            return true;
        }
        let may_be_last_copy = first_offset.is_none() || self.may_be_last_copy(replica);
        replica.is_truncating = true;
        task::spawn(self.clone().truncate_to_gap(may_be_last_copy));
        true
    }

    async fn truncate_to_gap(self: Arc<Self>, may_be_last_copy: bool) {
        if !self.quarantine_after_gap(may_be_last_copy).await {
            self.replica.lock().is_truncating = false;
            return;
        }
        runtime::reachable!("a follower truncates its log to the first record that is missing");
        loop {
            let step = {
                let mut replica = self.replica.lock();
                let step = match replica.state.role() {
                    ReplicaRole::Follower => replica.log.truncate_to_missing(),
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
            // One that fails takes the replica offline.
            let _ = step.await;
        }
    }

    /// The log refused an append. Where it waits for a flush, that begins at once.
    pub(super) fn on_append_error(self: &Arc<Self>, replica: &mut LockGuard<'_, Replica>, error: &LogError) {
        match error {
            LogError::SyncPending { .. } if replica.pending_syncs == 0 => self.begin_flush(replica),
            _ => self.fail(replica, error),
        }
    }

    /// What is stored is not what was written. The controller is asked to count on this replica no more; it refuses while
    /// nobody else has all that is committed, so it is asked again when somebody meets the damage later.
    fn report_corruption(&self, replica: &mut LockGuard<'_, Replica>, error: &LogError) {
        let now = monotonic_now();
        if replica
            .corruption_reported_at
            .is_some_and(|reported_at| now.since(reported_at) < CORRUPTION_REPORT_INTERVAL_MS)
        {
            return;
        }
        if replica.corruption_reported_at.replace(now).is_none() {
            tracing::error!(partition = %self.id, topic = %self.topic, %error, "a log is damaged");
            runtime::reachable!("a log was found damaged");
            observe::emit(|| ReplicaEvent::CorruptionFound { partition: self.id });
            if let Err(error) = replica.log.mark_corrupt() {
                tracing::warn!(partition = %self.id, %error, "the next start does not check the whole log");
            }
        }
        // Under the lock, so that it cannot come after where the next copy of the replica is.
        let _ = self.context.assignments.send(DirAssignment { partition: self.id, directory: DirectoryId::LOST });
    }
}
