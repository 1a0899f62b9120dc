//! The real [`ChangeTracker`], in a replica that only counts its records.

#[expect(dead_code, reason = "no test changes a log without tracking")]
#[path = "../../../broker/src/partition/changes.rs"]
mod changes;

pub use changes::{ChangeTracker, Job, JobLists};

use crate::sync::{Lock, LockRank};
use changes::TrackedLog;
use std::sync::Arc;

pub struct Replica {
    pub changes: Arc<ChangeTracker>,
    log: Lock<TrackedLog>,
}

impl Replica {
    /// Creates an empty replica in log directory 0.
    pub fn new(lists: Arc<JobLists>) -> Self {
        let changes = Arc::new(ChangeTracker::new(0, 0, lists));
        let log = Lock::new(LockRank::Partition, TrackedLog::new(0, changes.clone()));
        Self { changes, log }
    }

    pub fn append(&self) {
        **self.log.lock() += 1;
    }

    pub fn records(&self) -> usize {
        **self.log.lock()
    }

    pub fn directory(&self) -> usize {
        self.changes.directory()
    }

    pub fn move_to(&self, directory: usize) {
        let _log = self.log.lock();
        self.changes.on_moved(directory);
    }
}
