//! The standby of `may_block`, movable tasks, and `run_in_order`.

use crate::schedules::{TimePasses, explore, millis};
use shuttle::future::block_on;
use std::{
    sync::{Arc, Mutex},
    thread,
    time::{self, Duration, Instant},
};
use subjects::{
    sync::{Semaphore, oneshot},
    task::{self, BlockingJob, BoxedFuture},
};

/// Takes the only turn, and makes a call that returns only when the turn has been given up.
fn block_during_turn() {
    let turns: &Semaphore = Box::leak(Box::new(Semaphore::new(1)));
    task::with_turn(turns.try_acquire().unwrap(), || {
        task::may_block(|| drop(block_on(turns.acquire())));
    });
}

#[test]
fn blocked_call_gives_up_its_turn_when_standby_has_just_noticed_previous_call() {
    explore(TimePasses::AtAnyStep, || {
        task::mark_worker();
        task::may_block(|| thread::sleep(millis(10)));
        block_during_turn();
    });
}

#[test]
fn blocked_call_gives_up_its_turn_within_10_ms_when_idle_standby_is_ending() {
    explore(TimePasses::WhenAllWait, || {
        task::mark_worker();
        task::may_block(|| ());
        thread::sleep(millis(1_000));

        let start = time::now();
        block_during_turn();
        assert!(start.elapsed() <= millis(10));
    });
}

fn on_worker(future: BoxedFuture) -> BoxedFuture {
    Box::pin(async {
        task::mark_worker();
        future.await;
    })
}

#[test]
fn movable_task_goes_on_whether_its_work_returns_or_blocks() {
    explore(TimePasses::AtAnyStep, || {
        let (finish, finished) = oneshot::channel();
        let movable = async {
            // This call returns just as the standby looks at it, so either thread may get the task.
            let slow = async { task::may_block(|| thread::sleep(millis(10))) };
            assert_eq!(task::isolate(slow, std::future::pending()).await, Some(()));

            let (release, released) = oneshot::channel::<()>();
            let blocked = async { task::may_block(|| block_on(released)) };
            assert_eq!(task::isolate(blocked, time::sleep(millis(20))).await, None);
            drop(release);

            finish.send(()).unwrap();
        };
        task::spawn_movable("test", Box::pin(movable), on_worker);
        block_on(finished).expect("the task is not dropped");
    });
}

/// The jobs that have started, in that order.
type StartedJobs = Arc<Mutex<Vec<StartedJob>>>;

struct StartedJob {
    started_at: Instant,
    has_ended: bool,
}

/// Asserts that exactly `count` jobs have started, and that each has ended or has blocked for long enough.
fn assert_may_go_on(started: &StartedJobs, count: usize) {
    let started = started.lock().unwrap();
    assert_eq!(started.len(), count, "a job is out of order");
    for job in started.iter() {
        assert!(job.has_ended || job.started_at.elapsed() >= millis(100), "a job is left behind too early");
    }
}

fn job(started: StartedJobs, position: usize, duration: Duration) -> BlockingJob {
    Box::new(move || {
        assert_may_go_on(&started, position);
        started.lock().unwrap().push(StartedJob { started_at: time::now(), has_ended: false });
        thread::sleep(duration);
        started.lock().unwrap()[position].has_ended = true;
    })
}

#[test]
fn run_in_order_runs_each_job_once_and_leaves_only_blocked_ones_behind() {
    explore(TimePasses::WhenAllWait, || {
        // The first job returns just as its thread is replaced, and the third while a later job runs.
        let durations = [200, 1, 250, 90, 1].map(millis);
        let started = StartedJobs::default();
        let jobs = durations.iter().enumerate().map(|(position, duration)| job(started.clone(), position, *duration));

        task::run_in_order(jobs.collect());
        assert_may_go_on(&started, durations.len());
    });
}
