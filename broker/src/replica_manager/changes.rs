//! Finds the replicas that a periodic job must visit. [`crate::partition::changes`] keeps the lists.
//!
//! Two jobs visit every replica instead: the retention check, because records and producers expire in any idle log, and
//! the checkpoint of recovery points, which advance outside the replica's lock. By default they run every five minutes
//! and every minute. A checkpoint file that has to be rewritten also needs every replica.

use super::ReplicaManager;
use crate::partition::Partition;
use crate::partition::changes::Job;
use std::sync::Arc;

/// What has changed in a log directory since a job's last round.
pub(super) struct DirectoryChanges {
    /// The replicas to visit, including those not yet matched to the metadata.
    pub(super) replicas: Vec<Arc<Partition>>,
    /// Whether a replica may have left the log directory.
    pub(super) has_removals: bool,
}

impl ReplicaManager {
    /// Takes a job's list for a log directory. The job must visit each replica, or schedule it again.
    pub(super) fn take_changes(&self, job: Job, dir_index: usize) -> DirectoryChanges {
        let changes = match self.context.jobs.take(job, dir_index) {
            None => DirectoryChanges { replicas: self.replicas_in(dir_index), has_removals: true },
            Some(listed) => {
                let map = self.replicas.lock();
                let found = listed.iter().filter_map(|tp| map.open_log_of(*tp));
                let replicas: Vec<_> = found.filter(|partition| partition.directory() == dir_index).collect();
                DirectoryChanges { has_removals: replicas.len() < listed.len(), replicas }
            }
        };
        for partition in &changes.replicas {
            partition.changes().on_taken(job);
        }
        changes
    }

    /// Takes a job's lists for all log directories.
    pub(super) fn take_scheduled(&self, job: Job) -> Vec<Arc<Partition>> {
        (0..self.directories.len()).flat_map(|dir_index| self.take_changes(job, dir_index).replicas).collect()
    }
}
