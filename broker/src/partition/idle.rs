//! Idle replicas, which replica fetches skip on both brokers, so that a fetch costs only what has changed.
//!
//! A fetch session stops visiting a replica once another visit could have no effect, and leaves a watch on it. The
//! condition of each watch is checked whenever the replica's lock is released, so no code that changes a replica can
//! forget to. When it no longer holds, the watch ends and reports the replica to its session.
//!
//! A follower stays caught up on the partitions that its leader skips: when a watch ends, the leader credits the
//! follower with the session's last request. In the same way, each response renews the leases of the replicas that
//! the follower skips. Kafka visits every partition of a session in each fetch.

use super::isr::FollowerFetch;
use super::position::FollowerPosition;
use super::state::PartitionState;
use protocol::ids::{LeaderEpoch, MonotonicMillis, Offset, TopicPartition};
use runtime::sync::{Lock, LockRank, Notify};
use std::fmt;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, OnceLock};

/// The state in which a replica needs no visit.
#[derive(Clone, Copy, Debug)]
pub enum IdleCondition {
    /// The leader has nothing to send for this fetch, and nothing to learn from it.
    Leader {
        /// The follower's last request for the partition.
        fetch: FollowerFetch,
        /// The leader epoch of that request.
        leader_epoch: LeaderEpoch,
        /// The leader's log start offset, as the follower knows it.
        log_start_offset: Offset,
        /// The same for the records that the leader has offloaded.
        offloaded_start: Option<Offset>,
    },
    /// The follower has a lease, and is ready to fetch from the position that it has already sent.
    Follower(FollowerPosition),
}

impl IdleCondition {
    /// Records a fetch that skipped the replica while this condition held.
    fn credit(&self, state: &mut PartitionState, at: MonotonicMillis) {
        match self {
            Self::Leader { fetch, leader_epoch, .. } => state.on_idle_fetch(fetch.follower, *leader_epoch, at),
            Self::Follower(position) => state.on_idle_response(position.leader_epoch, at),
        }
    }
}

/// The replicas of one fetch session that are no longer idle.
pub struct ChangedReplicas {
    partitions: Lock<Vec<TopicPartition>>,
    added: Notify,
    /// The time of the session's last request on a leader, and of its last response on a follower.
    fetched_at: AtomicU64,
}

impl Default for ChangedReplicas {
    fn default() -> Self {
        Self {
            partitions: Lock::new(LockRank::ChangedReplicas, Vec::new()),
            added: Notify::new(),
            fetched_at: AtomicU64::new(0),
        }
    }
}

impl ChangedReplicas {
    /// Removes and returns the partitions whose watches have ended.
    pub fn take(&self) -> Vec<TopicPartition> {
        std::mem::take(&mut *self.partitions.lock())
    }

    /// Waits until [`Self::take`] has something to return.
    pub async fn ready(&self) {
        loop {
            let added = self.added.notified();
            if !self.partitions.lock().is_empty() {
                return;
            }
            added.await;
        }
    }

    /// Records a fetch, which counts for every partition that the session still watches.
    pub fn on_request(&self, now: MonotonicMillis) {
        self.fetched_at.store(now.0, SeqCst);
    }

    fn fetched_at(&self) -> MonotonicMillis {
        MonotonicMillis(self.fetched_at.load(SeqCst))
    }

    fn add(&self, tp: TopicPartition) {
        self.partitions.lock().push(tp);
        // A cancelled fetch may still be waiting beside its successor.
        self.added.notify_waiters();
    }
}

impl fmt::Debug for ChangedReplicas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChangedReplicas").finish_non_exhaustive()
    }
}

/// A session's watch on an idle replica. Dropping it ends the watch without a report.
#[derive(Debug)]
pub struct IdleWatch(Arc<WatchLink>);

impl Drop for IdleWatch {
    fn drop(&mut self) {
        self.0.last_fetched_at.get_or_init(|| self.0.changes.fetched_at());
    }
}

#[derive(Debug)]
struct WatchLink {
    tp: TopicPartition,
    changes: Arc<ChangedReplicas>,
    /// Once the session has dropped the watch, the time of the last request that included the partition.
    last_fetched_at: OnceLock<MonotonicMillis>,
}

impl WatchLink {
    /// Returns the time of the last fetch that included the partition.
    fn fetched_at(&self) -> MonotonicMillis {
        // In this order, a fetch that no longer includes the partition cannot count.
        let latest = self.changes.fetched_at();
        self.last_fetched_at.get().copied().unwrap_or(latest)
    }
}

/// The replica's end of an [`IdleWatch`].
pub(super) struct Watcher {
    condition: IdleCondition,
    link: Arc<WatchLink>,
}

impl Watcher {
    /// Returns both ends of a new watch.
    pub(super) fn new(
        tp: TopicPartition,
        condition: IdleCondition,
        changes: Arc<ChangedReplicas>,
    ) -> (Self, IdleWatch) {
        let link = Arc::new(WatchLink { tp, changes, last_fetched_at: OnceLock::new() });
        (Self { condition, link: link.clone() }, IdleWatch(link))
    }

    pub(super) fn condition(&self) -> &IdleCondition {
        &self.condition
    }

    /// Returns whether the session still has its end of the watch.
    pub(super) fn is_watched(&self) -> bool {
        self.link.last_fetched_at.get().is_none()
    }

    /// Records the last fetch that has skipped the replica under this watch.
    pub(super) fn credit(&self, state: &mut PartitionState) {
        self.condition.credit(state, self.link.fetched_at());
    }

    /// Tells the session that it must visit the replica again.
    pub(super) fn report(&self) {
        self.link.changes.add(self.link.tp);
    }
}
