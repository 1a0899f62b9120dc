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
use super::state::{FollowerPosition, PartitionState};
use super::{Partition, Replica};
use protocol::ids::{LeaderEpoch, MonotonicMillis, Offset, TopicPartition};
use runtime::sync::{Lock, LockRank, Notify};
use runtime::{mutated, reachable};
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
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
    },
    /// The follower has a lease, and is ready to fetch from the position that it has already sent.
    Follower(FollowerPosition),
}

/// The replicas of one fetch session that are no longer idle.
pub struct ChangedReplicas {
    partitions: Lock<Vec<TopicPartition>>,
    added: Notify,
    /// The time of the session's last request on a leader, and of its last response on a follower.
    fetched_at: AtomicU64,
}

/// A session's watch on an idle replica. Dropping it ends the watch without a report.
#[derive(Debug)]
pub struct IdleWatch(Arc<WatchLink>);

#[derive(Debug)]
struct WatchLink {
    tp: TopicPartition,
    changes: Arc<ChangedReplicas>,
    /// Once the session has dropped the watch, the time of the last request that included the partition.
    last_fetched_at: OnceLock<MonotonicMillis>,
}

/// The replica's end of an [`IdleWatch`].
pub(super) struct Watcher {
    condition: IdleCondition,
    link: Arc<WatchLink>,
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

impl IdleCondition {
    /// Records a fetch that skipped the replica while this condition held.
    fn credit(&self, state: &mut PartitionState, at: MonotonicMillis) {
        match self {
            Self::Leader { fetch, leader_epoch, .. } => state.on_idle_fetch(fetch.follower, *leader_epoch, at),
            Self::Follower(position) => state.on_idle_response(position.leader_epoch, at),
        }
    }
}

impl WatchLink {
    /// Returns the time of the last fetch that included the partition, and whether the session still watches it.
    fn fetched_at(&self) -> (MonotonicMillis, bool) {
        // In this order, a fetch that no longer includes the partition cannot count.
        let latest = self.changes.fetched_at();
        self.last_fetched_at.get().map_or((latest, true), |last| (*last, false))
    }
}

impl Drop for IdleWatch {
    fn drop(&mut self) {
        self.0.last_fetched_at.get_or_init(|| self.0.changes.fetched_at());
    }
}

impl Partition {
    /// Starts a watch that reports the replica to `changes` once the condition no longer holds. Returns `None` if it
    /// does not hold now, or if the replica is busy.
    pub fn watch(&self, condition: IdleCondition, changes: &Arc<ChangedReplicas>) -> Option<IdleWatch> {
        let start = || {
            let mut replica = self.replica.lock();
            replica.is_idle(&condition).then(|| {
                let link =
                    Arc::new(WatchLink { tp: self.id, changes: changes.clone(), last_fetched_at: OnceLock::new() });
                replica.purgatory.shrink();
                replica.watchers.reserve_exact(1);
                replica.watchers.push(Watcher { condition, link: link.clone() });
                IdleWatch(link)
            })
        };
        self.unless_busy(start).flatten()
    }
}

impl Replica {
    fn is_idle(&self, condition: &IdleCondition) -> bool {
        match condition {
            IdleCondition::Leader { fetch, leader_epoch, log_start_offset } => {
                mutated!("idle-partition-ignores-deletion", self.state.log_start_offset() == *log_start_offset, true)
                    && self.state.is_idle_for(fetch, *leader_epoch)
            }
            IdleCondition::Follower(position) => {
                self.state.is_leased()
                    && self.fetch_pause().is_none()
                    && !self.needs_producer_state()
                    && self.follower_position(position.leader_epoch) == Some(*position)
            }
        }
    }

    /// Records the fetches that have skipped this replica so far.
    pub(super) fn credit_idle_fetches(&mut self) {
        for Watcher { condition, link } in &self.watchers {
            condition.credit(&mut self.state, link.fetched_at().0);
        }
    }

    /// Ends the watches that were dropped, or whose condition no longer holds. Runs before each release of the lock.
    pub(super) fn end_watches(&mut self) {
        if self.watchers.is_empty() {
            return;
        }
        let mut watchers = std::mem::take(&mut self.watchers);
        watchers.retain(|Watcher { condition, link }| {
            let (fetched_at, is_watched) = link.fetched_at();
            if is_watched && mutated!("idle-partition-never-wakes", self.is_idle(condition), true) {
                return true;
            }
            condition.credit(&mut self.state, fetched_at);
            if is_watched {
                reachable!("a replica that fetches skipped is no longer idle");
                link.changes.add(link.tp);
            }
            false
        });
        self.watchers = watchers;
    }
}
