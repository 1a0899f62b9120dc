//! The lists of the replicas that a periodic job must visit.

use crate::schedules::{TimePasses, explore};
use std::{sync::Arc, thread};
use subjects::partition::{Job, JobLists, Replica};

/// Runs one round of a job over two log directories, with the steps of `ReplicaManager::take_changes`.
fn flush(lists: &JobLists, replica: &Replica, flushed: &mut usize) {
    for directory in 0..2 {
        let is_listed = lists.take(Job::Flush, directory).is_none_or(|list| !list.is_empty());
        if is_listed && replica.directory() == directory {
            replica.changes.on_taken(Job::Flush);
            *flushed = replica.records();
        }
    }
}

/// Runs a job beside `change`, and asserts that the job has missed nothing and still learns of a later append.
fn assert_job_keeps_up_with(change: fn(&Replica)) {
    let lists = Arc::new(JobLists::default());
    let replica = Replica::new(lists.clone());
    let mut flushed = 0;
    thread::scope(|scope| {
        scope.spawn(|| change(&replica));
        for _ in 0..3 {
            flush(&lists, &replica, &mut flushed);
        }
    });

    flush(&lists, &replica, &mut flushed);
    assert_eq!(flushed, replica.records());

    replica.append();
    flush(&lists, &replica, &mut flushed);
    assert_eq!(flushed, replica.records());
}

#[test]
fn job_misses_no_append() {
    explore(TimePasses::WhenAllWait, || {
        assert_job_keeps_up_with(|replica| {
            replica.append();
            replica.append();
        });
    });
}

#[test]
fn job_misses_no_append_when_log_moves() {
    explore(TimePasses::WhenAllWait, || {
        assert_job_keeps_up_with(|replica| {
            replica.move_to(1);
            replica.append();
            replica.move_to(0);
        });
    });
}
