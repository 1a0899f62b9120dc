//! Searches for the faults that break a service: runs it without faults, and then with the faults that its
//! requests suggest.

pub mod results;

use crate::{
    jobs::{ServiceRunner, blame_baseline, expect_outputs_of, failure_name, is_unusable, without_faults},
    search::{Plan, Planner, STALLED, Stage},
};
use futures_util::{StreamExt, future::try_join_all, stream::FuturesUnordered};
use results::{SearchEnding, SearchedRun, ServiceSearchReport};
use runtime::{task, time};
use scenario::Scenario;
use sim::{
    batch::{BatchError, folder},
    external::{ServiceProfile, ServiceSummary},
    run::FailureKind,
    search::driver::JobResult,
};
use std::{
    cell::{Cell, RefCell},
    path::{Path, PathBuf},
    time::Duration,
};

/// The time limit of a search that is given none. It leaves room for the last processes to end within five minutes.
const TIME_LIMIT: Duration = Duration::from_secs(292);
/// The time that it keeps free for a run that stalls, and more for one that waits for timeouts.
const STALL_RESERVE: Duration = Duration::from_secs(45);
const TIMEOUTS_RESERVE: Duration = Duration::from_secs(70);
const SEEDS: u64 = 20;
/// How often a failed run is repeated to measure its rate.
const REPEATS: usize = 4;

/// How long a search goes on.
pub struct SearchLimits {
    /// The first seed of the combinations.
    pub from: u64,
    /// The number of combinations.
    pub seeds: Option<u64>,
    /// The real time after which no run starts.
    pub time: Option<Duration>,
}

/// What a search tries, and what it keeps.
pub struct SearchOptions<'a> {
    /// The maximum number of concurrent runs.
    pub parallel: usize,
    /// The directory for the run directories.
    pub out: &'a Path,
    /// Whether the input of some runs includes aborted transactions.
    pub aborts_input: bool,
    /// Whether the search goes on after a failure.
    pub keeps_going: bool,
    /// Whether a run that passes gets a directory too.
    pub keeps_runs: bool,
    /// Whether each run is replayed, to check determinism.
    pub twice: bool,
}

/// What a search reports while it runs.
pub enum SearchEvent<'a> {
    /// It has begun to do this.
    Doing(&'a str),
    /// The run without faults has passed, with the scenario that expects its outputs, and the time that it took.
    Measured(&'a Scenario, &'a ServiceSummary, Duration),
    /// Two runs at once gave different results, so the runs now take turns.
    RunsInterfere,
    /// The runs with faults begin.
    Planned,
    /// A run with faults has finished.
    Finished(&'a SearchedRun),
}

struct Search<'a> {
    options: &'a SearchOptions<'a>,
    on_event: &'a dyn Fn(SearchEvent<'_>),
    runner: ServiceRunner,
    /// When the last run may start, if it takes as long as one without faults.
    last_start: Option<time::Instant>,
    jobs: Cell<usize>,
    /// The number of runs that have started, except for repetitions.
    numbered: Cell<usize>,
    report: RefCell<ServiceSearchReport>,
}

/// Searches for the faults with which a scenario's service breaks its promise, until a limit or a termination signal.
///
/// # Errors
/// A process cannot be started, or a temporary file cannot be written.
pub async fn run(
    (name, scenario): (&str, Scenario),
    options: &SearchOptions<'_>,
    limits: &SearchLimits,
    on_event: &dyn Fn(SearchEvent<'_>),
) -> Result<(ServiceSearchReport, SearchEnding), BatchError> {
    let started_at = time::now();
    let deadline = (limits.time.is_none() && limits.seeds.is_none()).then_some(started_at + TIME_LIMIT);
    let search = Search {
        options,
        on_event,
        runner: ServiceRunner::new(name)?,
        last_start: limits.time.map(|limit| started_at + limit).or(deadline.map(|deadline| deadline - STALL_RESERVE)),
        jobs: Cell::new(options.parallel),
        numbered: Cell::new(0),
        report: RefCell::new(ServiceSearchReport::new(name, &scenario)),
    };
    let signals = task::TerminationSignals::install()?;
    let ending = runtime::select! {
        () = signals.received() => SearchEnding::Interrupted,
        () = time::sleep_until(deadline.unwrap_or(started_at + Duration::MAX)) => SearchEnding::TimeLimit,
        ended = Box::pin(search.run(scenario, limits)) => ended?,
    };
    Ok((search.report.into_inner(), ending))
}

impl Search<'_> {
    fn notify(&self, event: SearchEvent<'_>) {
        (self.on_event)(event);
    }

    async fn run(&self, scenario: Scenario, limits: &SearchLimits) -> Result<SearchEnding, BatchError> {
        let Some((base, profile, run_time)) = self.measure(scenario).await? else {
            return Ok(SearchEnding::Failed);
        };
        let planner = Planner { base: &base, profile: &profile, aborts_input: self.options.aborts_input };
        let (enumerated, seeds) = (planner.enumerate(), limits.seeds.or(limits.time.is_none().then_some(SEEDS)));
        self.report.borrow_mut().plan(&planner, &enumerated, seeds);
        // With a limit of their own, users have chosen how little is enough.
        let required = enumerated.iter().filter(|plan| plan.is_essential && limits.time.is_none());
        self.report.borrow_mut().required = required.map(|plan| plan.name.clone()).collect();
        self.notify(SearchEvent::Planned);
        let combinations = (limits.from..).take(seeds.map_or(usize::MAX, |seeds| seeds as usize));
        let combinations =
            combinations.map(|seed| planner.combination(seed)).take_while(|plan| !plan.scenario.timeline.is_empty());
        let ending = self.run_plans(enumerated.into_iter().chain(combinations), run_time).await?;
        self.measure_rates().await?;
        Ok(ending)
    }

    async fn run_numbered(&self, scenario: &Scenario, plan: Option<&Plan>) -> Result<SearchedRun, BatchError> {
        let number = self.numbered.replace(self.numbered.get() + 1) + 1;
        let folder: Option<PathBuf> = (plan.is_some() || self.options.keeps_runs || number == 1)
            .then(|| folder::unused_path(self.options.out, &format!("{}-{number}", self.runner.name), |_| false));
        let title = format!("{}: {}", scenario.title, plan.map_or("no fault", |plan| &plan.name));
        plan.iter().for_each(|plan| self.notify(SearchEvent::Doing(&format!("run {number}: {}", plan.name))));
        let (scenario, started_at) = (Scenario { title, ..scenario.clone() }, time::now());
        let name = plan.map_or("no fault", |plan| &plan.name).to_owned();
        self.report.borrow_mut().unfinished.insert(number, name);
        let done = self.runner.run(&scenario, folder.as_deref(), self.options.keeps_runs || self.options.twice).await?;
        self.report.borrow_mut().unfinished.remove(&number);
        let folder = done.outcome.service.as_ref().and_then(|summary| summary.folder.clone());
        Ok(SearchedRun::new(number, (scenario, plan), done, folder, started_at.elapsed()))
    }

    /// Runs the service without faults: once to measure it, and again to see that runs are alike and do not disturb
    /// each other. Returns the scenario with the expected outputs, the requests and the time of a run, unless it failed.
    async fn measure(
        &self,
        mut scenario: Scenario,
    ) -> Result<Option<(Scenario, ServiceProfile, Duration)>, BatchError> {
        self.notify(SearchEvent::Doing("running the service without faults"));
        let mut first = self.run_numbered(&without_faults(&scenario), None).await?;
        blame_baseline(&mut first.done.outcome);
        let (measured, has_failed, run_time) = (first.done.outcome.clone(), first.done.has_failed(), first.took);
        self.report.borrow_mut().runs.push(first);
        let Some(summary) = measured.service.clone().filter(|_| !has_failed) else { return Ok(None) };
        scenario.timeline.clear();
        expect_outputs_of(&mut scenario, &measured);
        self.notify(SearchEvent::Measured(&scenario, &summary, run_time));
        loop {
            let controls = (0..self.jobs.get().min(2)).map(|_| self.run_numbered(&scenario, None));
            let mut controls = try_join_all(controls).await?;
            let differs = |run: &SearchedRun| {
                run.done.has_failed() || run.done.outcome.service.as_ref().is_none_or(|it| it.counts != summary.counts)
            };
            let Some(index) = controls.iter().position(differs) else {
                self.report.borrow_mut().runs.append(&mut controls);
                return Ok(Some((scenario, summary.profile, run_time)));
            };
            if self.jobs.replace(1) == 1 {
                let mut control = controls.swap_remove(index);
                results::blame_difference(&mut control.done.outcome, &summary);
                self.report.borrow_mut().runs.push(control);
                return Ok(None);
            }
            self.notify(SearchEvent::RunsInterfere);
        }
    }

    /// Runs the plans until one shows a failure other than a stall, which may hide nothing and is often a library's.
    async fn run_plans(
        &self,
        mut plans: impl Iterator<Item = Plan>,
        run_time: Duration,
    ) -> Result<SearchEnding, BatchError> {
        let (mut running, mut ending) = (FuturesUnordered::new(), SearchEnding::Complete);
        loop {
            while running.len() < self.jobs.get() && ending == SearchEnding::Complete {
                let Some(plan) = plans.next() else { break };
                let waits = plan.scenario.service().is_some_and(|service| service.waits_for_timeouts);
                let is_too_late = |needed| self.last_start.is_some_and(|last| time::now() + needed > last);
                if is_too_late(run_time) {
                    ending = SearchEnding::TimeLimit;
                    break;
                }
                if waits && plan.stage == Stage::Combinations && is_too_late(run_time + TIMEOUTS_RESERVE) {
                    continue;
                }
                running.push(Box::pin(async move { self.run_numbered(&plan.scenario, Some(&plan)).await }));
            }
            let Some(run) = running.next().await.transpose()? else { return Ok(ending) };
            self.notify(SearchEvent::Finished(&run));
            let is_decisive = run.is_failure() && failure_name(&run.done.outcome) != Some(STALLED);
            self.report.borrow_mut().runs.push(run);
            if is_decisive && !self.options.keeps_going {
                return Ok(SearchEnding::Failed);
            }
        }
    }

    /// Repeats the first run of each kind of failure, and counts how often it fails in the same way.
    async fn measure_rates(&self) -> Result<(), BatchError> {
        let failures = self.report.borrow().distinct_failures();
        for index in failures {
            let (scenario, failure) = {
                let run = &self.report.borrow().runs[index];
                (run.scenario.clone(), run.done.outcome.failure.clone())
            };
            let Some(failure) = failure.filter(|failure| failure.kind == FailureKind::Service) else { continue };
            self.notify(SearchEvent::Doing(&format!("repeating the run that shows '{}'", failure.name)));
            // Each stall takes its timeout.
            let count = if failure.name == STALLED { self.jobs.get().min(2) } else { REPEATS };
            let repeats = futures_util::stream::iter(0..count).map(|_| self.runner.run(&scenario, None, false));
            let mut repeats = repeats.buffer_unordered(self.jobs.get());
            while let Some(JobResult { outcome, .. }) = repeats.next().await.transpose()? {
                if !is_unusable(&outcome) {
                    self.report.borrow_mut().runs[index].repeats.push(failure_name(&outcome) == Some(&failure.name));
                }
            }
        }
        Ok(())
    }
}
