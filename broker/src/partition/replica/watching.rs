//! Starts and ends the watches with which fetch sessions skip an [idle](crate::partition::idle) replica.

use super::Replica;
use crate::partition::idle::{ChangedReplicas, IdleCondition, IdleWatch, Watcher};
use runtime::{mutant, reachable};
use std::sync::Arc;

impl Replica {
    /// Starts a watch that reports the replica to `changes` once the condition no longer holds. Returns `None` if it
    /// does not hold now.
    pub fn watch(&mut self, condition: IdleCondition, changes: &Arc<ChangedReplicas>) -> Option<IdleWatch> {
        if !self.is_idle(&condition) {
            return None;
        }
        let (watcher, watch) = Watcher::new(self.id, condition, changes.clone());
        self.purgatory.shrink();
        self.watchers.reserve_exact(1);
        self.watchers.push(watcher);
        Some(watch)
    }

    #[mutant("idle-partition-ignores-deletion", self.state.local_start_offset() == *log_start_offset => true)]
    fn is_idle(&self, condition: &IdleCondition) -> bool {
        match condition {
            IdleCondition::Leader { fetch, leader_epoch, log_start_offset, offloaded_start } => {
                self.state.local_start_offset() == *log_start_offset
                    && self.state.offloaded_start().map(|start| start.offset) == *offloaded_start
                    && self.state.is_idle_for(fetch, *leader_epoch)
            }
            IdleCondition::Follower(position) => {
                self.state.is_leased()
                    && self.activity.fetch_pause().is_none()
                    && !self.needs_producer_state()
                    && self.follower_position(position.leader_epoch) == Some(*position)
            }
        }
    }

    /// Records the fetches that have skipped this replica so far.
    pub(super) fn credit_idle_fetches(&mut self) {
        for watcher in &self.watchers {
            watcher.credit(&mut self.state);
        }
    }

    /// Ends the watches that were dropped, or whose condition no longer holds. Runs before each release of the lock.
    #[mutant("idle-partition-never-wakes", self.is_idle(watcher.condition()) => true)]
    pub(super) fn end_watches(&mut self) {
        let mut index = 0;
        while let Some(watcher) = self.watchers.get(index) {
            let is_watched = watcher.is_watched();
            if is_watched && self.is_idle(watcher.condition()) {
                index += 1;
                continue;
            }
            let watcher = self.watchers.remove(index);
            watcher.credit(&mut self.state);
            if is_watched {
                reachable!("a replica that fetches skipped is no longer idle");
                watcher.report();
            }
        }
    }
}
