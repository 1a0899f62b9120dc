//! Shows the progress of runs in child processes.

use crate::progress::Progress;
use batch::{
    driver::{self, JobPlan, JobProgress, JobResult},
    folder,
};
use runtime::{task::block_on_real, time};
use sim::search::token::SimJob;
use std::{cell::RefCell, io, time::Duration};

/// A progress line that counts runs, and estimates the remaining time.
pub struct RunCounter {
    /// The line on standard error.
    pub line: Progress,
    total: Option<usize>,
    started_at: time::Instant,
    deadline: Option<time::Instant>,
    /// The counters in words.
    counted: RefCell<String>,
    /// The jobs that have started and not ended, the earliest first.
    running: RefCell<Vec<SimJob>>,
}

impl RunCounter {
    /// Starts the line for a batch that ends after `total` runs or at the deadline, if those are known.
    pub fn start(label: &str, total: Option<usize>, deadline: Option<time::Instant>) -> Self {
        let (counted, running) = Default::default();
        let counter = Self { line: Progress::start(label), total, started_at: time::now(), deadline, counted, running };
        counter.update(&JobProgress::default(), None);
        counter
    }

    /// Shows the counters, and the number of distinct states that a sweep has reached.
    pub fn update(&self, &JobProgress { done, failed }: &JobProgress, states: Option<usize>) {
        let mut message = match self.total {
            Some(total) => format!("{done} of {total} runs done"),
            None => format!("{done} runs done"),
        };
        if failed > 0 {
            message += &format!(", {failed} failed");
        }
        message.extend(states.map(|states| format!(", {states} states")));
        let elapsed = self.started_at.elapsed().as_secs_f64();
        let by_count = self.total.filter(|_| done > 0).map(|total| elapsed / done as f64 * total as f64 - elapsed);
        let by_time = self.deadline.map(|deadline| deadline - time::now().min(deadline));
        let left = by_count.into_iter().chain(by_time.as_ref().map(Duration::as_secs_f64)).reduce(f64::min);
        message.extend(left.filter(|left| *left >= 1.0).map(|left| format!(", about {left:.0} s left")));
        self.counted.replace(message);
        self.show();
    }

    /// Notes that a job starts. The line names the one that has run for the longest time.
    pub fn add_running(&self, job: &SimJob) {
        self.running.borrow_mut().push(job.clone());
        self.show();
    }

    /// Notes that a job has ended.
    pub fn remove_running(&self, job: &SimJob) {
        self.running.borrow_mut().retain(|other| other != job);
    }

    fn show(&self) {
        let name = |job: &SimJob| format!("; running {}, seed {}", folder::portable_source(job), job.seed);
        self.line.set(format!(
            "{}{}",
            self.counted.borrow(),
            self.running.borrow().first().map(name).unwrap_or_default()
        ));
    }
}

/// Executes a plan with a progress line, and returns the results in the order in which the runs finished. The line
/// counts no failures, because the caller expects them.
pub fn execute(label: &str, plan: JobPlan) -> io::Result<Vec<JobResult>> {
    let counter = RunCounter::start(label, plan.jobs.size_hint().1, plan.deadline);
    block_on_real(driver::execute(plan, |progress, _| counter.update(&JobProgress { failed: 0, ..*progress }, None)))
}
