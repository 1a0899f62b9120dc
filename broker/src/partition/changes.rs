//! Change tracking: each periodic job has a list of the replicas that it must visit, so that it skips idle ones.
//!
//! Any mutable access to a replica's log puts the replica on every list, so no code that changes a log can forget to.
//! A job takes its list before it locks the replicas, and therefore either sees a change or finds the replica on its
//! next list. If time alone can make a replica due, or a visit has failed, the job puts the replica back.
//!
//! `broker/src/replica_manager/changes.rs` takes the lists.

use collections::{SortedMap, SortedSet};
use protocol::ids::TopicPartition;
use runtime::sync::{Lock, LockRank};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};
use storage::Log;

/// A periodic job that visits only the replicas on its list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Job {
    /// Flushes the logs that are due.
    Flush,
    /// Flushes the logs that have new records, over a longer time.
    BackgroundFlush,
    /// Removes lagging followers from the ISR.
    IsrCheck,
    /// Finds the logs that are due for compaction.
    Compaction,
    /// Checkpoints the high watermarks. Each change of one comes with a mutable access to the log.
    HighWatermarks,
    /// Checkpoints the log start offsets.
    LogStarts,
    /// Checkpoints the first dirty offsets.
    CleanerOffsets,
}

impl Job {
    /// Every job.
    pub const ALL: [Self; 7] = [
        Self::Flush,
        Self::BackgroundFlush,
        Self::IsrCheck,
        Self::Compaction,
        Self::HighWatermarks,
        Self::LogStarts,
        Self::CleanerOffsets,
    ];

    fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// The list of each job, by the index of the log directory. A job that has never run has none.
pub struct JobLists(Lock<SortedMap<(Job, usize), SortedSet<TopicPartition>>>);

impl Default for JobLists {
    fn default() -> Self {
        Self(Lock::new(LockRank::ChangedPartitions, SortedMap::new()))
    }
}

impl JobLists {
    /// Returns a list and starts a new one. Returns `None` the first time, when the job must visit every replica.
    pub fn take(&self, job: Job, directory: usize) -> Option<SortedSet<TopicPartition>> {
        self.0.lock().insert((job, directory), SortedSet::new())
    }

    fn insert(&self, job: Job, directory: usize, tp: TopicPartition) {
        if let Some(list) = self.0.lock().get_mut(&(job, directory)) {
            list.insert(tp);
        }
    }
}

/// Puts one replica on the lists of its log directory. It does not need the replica's lock.
pub struct ChangeTracker {
    tp: TopicPartition,
    /// The index of the log directory that holds the log. It changes when the log moves.
    directory: AtomicUsize,
    /// A bit for each job that is yet to visit the replica. It keeps appends away from the lock of the lists.
    listed: AtomicU8,
    jobs: Arc<JobLists>,
}

impl ChangeTracker {
    pub(super) fn new(tp: TopicPartition, directory: usize, jobs: Arc<JobLists>) -> Self {
        Self { tp, directory: AtomicUsize::new(directory), listed: AtomicU8::new(0), jobs }
    }

    pub(super) fn directory(&self) -> usize {
        self.directory.load(Ordering::SeqCst)
    }

    /// Has `job` visit the replica in its next round.
    pub fn schedule(&self, job: Job) {
        if self.listed.load(Ordering::SeqCst) & job.bit() == 0 {
            self.listed.fetch_or(job.bit(), Ordering::SeqCst);
            self.jobs.insert(job, self.directory(), self.tp);
        }
    }

    /// Records that `job` has taken the replica from its list. The job must lock the replica only after this.
    pub fn on_taken(&self, job: Job) {
        self.listed.fetch_and(!job.bit(), Ordering::SeqCst);
    }

    /// Tells every job of the log directory that the replica has just been added to it or removed from it.
    pub fn on_added_or_removed(&self) {
        self.insert_into_lists_of(self.directory());
    }

    /// Records that the log has moved, and tells the jobs of both log directories.
    pub(super) fn on_moved(&self, to: usize) {
        self.insert_into_lists_of(self.directory.swap(to, Ordering::SeqCst));
        self.insert_into_lists_of(to);
    }

    fn insert_into_lists_of(&self, directory: usize) {
        for job in Job::ALL {
            self.jobs.insert(job, directory, self.tp);
        }
    }
}

/// A log that schedules every job when it is borrowed mutably.
pub(super) struct TrackedLog {
    log: Log,
    tracker: Arc<ChangeTracker>,
}

impl TrackedLog {
    pub(super) fn new(log: Log, tracker: Arc<ChangeTracker>) -> Self {
        Self { log, tracker }
    }

    /// Returns the log for a change after which the caller itself schedules the jobs that it affects.
    pub(super) fn untracked(&mut self) -> &mut Log {
        &mut self.log
    }
}

impl Deref for TrackedLog {
    type Target = Log;

    fn deref(&self) -> &Log {
        &self.log
    }
}

impl DerefMut for TrackedLog {
    fn deref_mut(&mut self) -> &mut Log {
        for job in Job::ALL {
            self.tracker.schedule(job);
        }
        &mut self.log
    }
}
