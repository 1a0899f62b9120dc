//! Flushes that a topic asks for before a record counts as written (`flush.messages`).
//!
//! One at a time runs for a replica, in a task of its own, and covers all that was appended before it began: whoever asked for it may
//! go away, and its error reaches the replica all the same. What an append writes that asks for one is committed only once it is
//! on this replica's device, as in Kafka, which flushes before the append returns (`UnifiedLog.append`). What asks for none is not
//! held back.

use super::appending::AckError;
use super::state::ReplicaRole;
use super::{Partition, Replica};
use protocol::ids::Offset;
use runtime::sync::LockGuard;
use runtime::{mutant, mutant_diverged, rand, task, time};
use std::sync::Arc;
use std::time::Duration;
use storage::{LogError, SyncTask};

/// Records that are being brought to the device.
#[derive(Debug)]
pub struct PendingFlush {
    partition: Arc<Partition>,
    /// One past the last of them.
    end: Offset,
    /// How often the log had been cut when they were appended.
    truncations: u64,
}

impl PendingFlush {
    /// Waits until they are on the device.
    ///
    /// # Errors
    /// `Offline` when the disk fails, `NotLeader` when they were cut off again.
    pub async fn finish(self) -> Result<(), AckError> {
        loop {
            let ended = self.partition.replica.lock().flush_ended.clone();
            let ended = ended.notified();
            {
                let replica = self.partition.replica.lock();
                if matches!(replica.state.role(), ReplicaRole::Offline) {
                    return Err(AckError::Offline);
                }
                if replica.truncations != self.truncations {
                    return Err(AckError::NotLeader);
                }
                // Where too few came after the last flush for another, they count as they are.
                if replica.log.recovery_point() >= self.end || !replica.is_flushing {
                    return Ok(());
                }
            }
            ended.await;
        }
    }
}

/// S43 of the bug zoo: every second asker soon goes away, and the flush with it.
async fn flush_while_awaited(flush: SyncTask) -> Result<(), LogError> {
    let cancel_after_ms = if rand::range(0..2) == 0 { rand::range(0..3) } else { 60_000 };
    runtime::select! {
        flushed = flush => flushed,
        () = time::sleep(Duration::from_millis(cancel_after_ms)) => {
            mutant_diverged!("S43");
            Ok(())
        }
    }
}

impl Replica {
    /// Whether the topic asks for a flush of what has been appended by now.
    pub(super) fn needs_flush(&self) -> bool {
        let unflushed = self.log.log_end_offset().0 - self.log.recovery_point().0;
        u64::try_from(unflushed).is_ok_and(|unflushed| unflushed >= self.log.config().flush_messages)
    }
}

impl Partition {
    /// Begins a flush, if the topic asks for one now, and answers what to wait for. What begins at `from` is committed only after it.
    pub(super) fn flush_if_needed(
        self: &Arc<Self>,
        replica: &mut LockGuard<'_, Replica>,
        from: Offset,
    ) -> Option<PendingFlush> {
        if !replica.needs_flush() {
            return None;
        }
        replica.state.await_flush(from);
        self.begin_flush(replica);
        Some(PendingFlush {
            partition: self.clone(),
            end: replica.log.log_end_offset(),
            truncations: replica.truncations,
        })
    }

    /// Begins a flush of all that there is, unless one is running: the next one follows it where it is asked for.
    pub(super) fn begin_flush(self: &Arc<Self>, replica: &mut LockGuard<'_, Replica>) {
        if !replica.is_flushing {
            replica.is_flushing = true;
            task::spawn_critical(self.clone().flush(replica.log.flush(), self.directory()));
        }
    }

    async fn flush(self: Arc<Self>, mut flush: SyncTask, mut directory: usize) {
        loop {
            let flushed = if mutant!("S43") { flush_while_awaited(flush).await } else { flush.await };
            let mut replica = self.replica.lock();
            if let Err(error) = flushed
                && directory == self.directory()
            {
                replica.is_flushing = false;
                self.fail(&mut replica, &error);
                replica.flush_ended.notify_waiters();
                return;
            }
            let needs_flush = replica.needs_flush();
            let flushed_to = replica.log.recovery_point();
            replica.state.on_flushed(needs_flush.then_some(flushed_to));
            self.reevaluate(&mut replica);
            replica.flush_ended.notify_waiters();
            if !needs_flush || matches!(replica.state.role(), ReplicaRole::Offline) {
                replica.is_flushing = false;
                return;
            }
            (flush, directory) = (replica.log.flush(), self.directory());
        }
    }
}
