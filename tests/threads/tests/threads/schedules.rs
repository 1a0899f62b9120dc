//! Chooses the order of the threads, and the moments at which time passes.

use shuttle::{
    Config, FailurePersistence, MaxSteps, Runner,
    scheduler::{PctScheduler, RandomScheduler, Schedule, Scheduler, Task, TaskId},
};
use std::time::{self, Duration};

/// The environment variable `SHUTTLE_RANDOM_SEED` overrides this.
const SEED: u64 = 1;
/// The number of runs of a test with each of the two schedulers.
const RUNS: usize = 1_000;
/// PCT preempts a thread at fewer than this many random steps of a run.
const PCT_DEPTH: usize = 5;
/// A longer run has a thread that polls for ever.
const STEPS_MAX: usize = 100_000;
/// With [`TimePasses::AtAnyStep`], the clock competes with the threads for one in this many steps.
const CLOCK_ONE_IN: u64 = 16;
/// The clock is the first task that a run spawns.
const CLOCK_TASK: usize = 1;

/// When the clock may jump to its next timer.
#[derive(Clone, Copy, PartialEq)]
pub enum TimePasses {
    /// Computation takes no time, so a test can assert how long a call has waited.
    WhenAllWait,
    /// As on an overloaded machine, a timeout can expire between any two steps of another thread.
    AtAnyStep,
}

/// Runs `test` with many schedules, which are the same each time. Fails if a run panics, deadlocks or does not end.
pub fn explore(time_passes: TimePasses, test: fn()) {
    // The first switches threads all the time. The second lets one thread get far ahead of another.
    run(WithClock { threads: RandomScheduler::new_from_seed(SEED, RUNS), time_passes }, test);
    run(WithClock { threads: PctScheduler::new_from_seed(SEED, PCT_DEPTH, RUNS), time_passes }, test);
}

pub fn millis(count: u64) -> Duration {
    Duration::from_millis(count)
}

fn run(scheduler: impl Scheduler + 'static, test: fn()) {
    let mut config = Config::new();
    config.max_steps = MaxSteps::FailAfter(STEPS_MAX);
    // Running the test again repeats the failure.
    config.failure_persistence = FailurePersistence::None;

    Runner::new(scheduler, config).run(move || {
        time::start_clock();
        test();
    });
}

/// Hides the clock's task from a scheduler while time must not pass.
struct WithClock<S> {
    threads: S,
    time_passes: TimePasses,
}

impl<S: Scheduler> Scheduler for WithClock<S> {
    fn new_execution(&mut self) -> Option<Schedule> {
        self.threads.new_execution()
    }

    fn next_task(&mut self, runnable: &[&Task], current: Option<TaskId>, is_yielding: bool) -> Option<TaskId> {
        let clock_competes = self.time_passes == TimePasses::AtAnyStep && self.next_u64().is_multiple_of(CLOCK_ONE_IN);
        let mut candidates = runnable.to_vec();
        if candidates.len() > 1 && !clock_competes {
            candidates.retain(|task| task.id() != TaskId::from(CLOCK_TASK));
        }
        self.threads.next_task(&candidates, current, is_yielding)
    }

    fn next_u64(&mut self) -> u64 {
        self.threads.next_u64()
    }
}
