//! The calls on a shard that must not wait for its disk. The shard's lock is held during appends, so only the shard's
//! own task waits for it without a limit.

use super::{Shard, ShardState};
use crate::coordinator::CoordinatorShard;
use crate::partition::{STALL_POLL_INTERVAL, append_queue::QueuePlace};
use protocol::{coordinator::Effects, error_code::ErrorCode};
use runtime::{sync::LockGuard, task, time};
use std::sync::{Arc, atomic::Ordering};

impl<S: CoordinatorShard> Shard<S> {
    /// Takes the lock for an operation.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS` while the disk is stalled, after which clients retry with the same coordinator;
    /// `NOT_COORDINATOR` if the holder is blocked for good.
    pub(super) fn lock(&self) -> Result<LockGuard<'_, ShardState<S>>, ErrorCode> {
        let is_stalled = || self.context.partitions.get(self.context.tp).is_some_and(|replica| replica.is_stalled());
        match (!is_stalled()).then(|| self.lock_unless_blocked()).flatten() {
            Some(state) => Ok(state),
            None if is_stalled() => Err(ErrorCode::CoordinatorLoadInProgress),
            None => Err(ErrorCode::NotCoordinator),
        }
    }

    /// If a slow disk delays the shard's writes, takes a place among them, and returns the wait for the disk. The caller
    /// keeps the place until it has written, so that a client's retry cannot overtake the write that it has given up on.
    pub fn queue_if_delayed(&self) -> Option<impl Future<Output = QueuePlace> + Send + use<S>> {
        let partition = self.context.partitions.get(self.context.tp)?;
        if !partition.delays_writes() && partition.append_queue().is_empty() {
            return None;
        }
        let place = partition.append_queue().enter();
        Some(async move {
            place.turn().await;
            while partition.delays_writes() {
                time::sleep(STALL_POLL_INTERVAL).await;
            }
            place
        })
    }

    /// Returns whether the shard is known to be loading. A stalled disk causes `COORDINATOR_LOAD_IN_PROGRESS` too.
    pub fn is_loading(&self) -> bool {
        self.lock().is_ok_and(|state| matches!(*state, ShardState::Loading | ShardState::Failed))
    }

    /// Takes the lock unless its holder may be blocked on the disk. Starts a reload if the shard has missed an update.
    fn lock_unless_blocked(&self) -> Option<LockGuard<'_, ShardState<S>>> {
        let is_blocked = || {
            let replica = self.context.partitions.get(self.context.tp);
            replica.is_none_or(|replica| replica.is_stalled() || replica.disk().has_timed_out())
        };
        let mut state = self.state.lock_unless(is_blocked)?;
        if self.has_missed_update.swap(false, Ordering::AcqRel) && matches!(*state, ShardState::Active(_)) {
            *state = ShardState::Failed;
            self.changed.notify_one();
        }
        Some(state)
    }

    /// Closes the shard when its leader epoch ends. Requests that wait for a later operation get `NOT_COORDINATOR`.
    pub(in crate::coordinator) fn close(self: &Arc<Self>) {
        if let Some(state) = self.lock_unless_blocked() {
            self.close_locked(state);
            return;
        }
        // Until then, the replica rejects the shard's appends.
        let shard = self.clone();
        task::spawn("coordinator-close", async move { shard.close_locked(shard.state.lock()) });
    }

    fn close_locked(&self, mut state: LockGuard<'_, ShardState<S>>) {
        // Dropping the state drops the senders, which wakes the waiting requests.
        *state = ShardState::Closed;
        drop(state);
        self.changed.notify_one();
    }

    /// Passes a committed metadata change to the state machine; does nothing unless the shard is active.
    ///
    /// Such a change cannot be rejected, so `change` applies its records itself, and they are appended as soon as the
    /// partition accepts them. The next coordinator must derive the same records when it has loaded. A shard whose lock
    /// is held on a stalled disk is therefore reloaded instead.
    pub fn update(self: &Arc<Self>, change: impl FnOnce(&mut S) -> Vec<S::Record>) {
        let Some(mut state) = self.lock_unless_blocked() else {
            return self.has_missed_update.store(true, Ordering::Release);
        };
        let ShardState::Active(active) = &mut *state else { return };
        let records = change(&mut active.machine);
        if !records.is_empty() {
            active.deferred.extend(records);
            drop(state);
            // Any operation appends the deferred records. No request waits for them.
            let shard = self.clone();
            self.context.partitions.unless_blocked(move || drop(shard.execute(|_, _| ((), Effects::default()))));
        }
    }
}
