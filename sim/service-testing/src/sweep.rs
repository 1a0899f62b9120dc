//! Searches for the faults that break a service: runs it without faults, and then with the faults that its
//! requests suggest.

mod load;
pub mod results;

use crate::{
    explanation::output_paragraph,
    jobs::{
        ServiceRunner, blame_baseline, distinguish_outputs, expect_outputs_of, failure_name, is_unusable,
        without_faults,
    },
    search::{Plan, Planner, STALLED, SearchOptions},
};
use futures_util::{FutureExt, StreamExt, future::try_join_all, stream::FuturesUnordered};
use load::{HostLoad, SAMPLE_INTERVAL};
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
    collections::VecDeque,
    path::{Path, PathBuf},
    pin::{Pin, pin},
    time::Duration,
};

/// In a search without limits, only the kinds of fault that have not been tried start after this time.
const FURTHER_RUNS_TIME: Duration = Duration::from_secs(150);
/// The most time before its limit that a search keeps free for the last runs, which may wait for a client's timeouts.
const LAST_RUNS_TIME: Duration = Duration::from_secs(120);
const SEEDS: u64 = 20;
/// How often a failed run is repeated to measure its rate.
const REPEATS: usize = 4;
/// A slow run is repeated less often, so that its repetitions take about this long at most.
const REPEATS_TIME: Duration = Duration::from_secs(60);

/// How long a search goes on.
pub struct SearchLimits {
    /// The first seed of the combinations.
    pub from: u64,
    /// The number of combinations.
    pub seeds: Option<u64>,
    /// The real time after which the search has ended.
    pub time: Option<Duration>,
}

/// What a search may use of the host.
pub struct SearchResources<'a> {
    /// The number of concurrent runs, or `None` for as many as the host has room for.
    pub parallel: Option<usize>,
    /// The most concurrent runs if their number follows the room on the host.
    pub parallel_max: usize,
    /// The directory for the run directories.
    pub out: &'a Path,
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
    /// The runs have ended, and this is the first with its cause of a failure, or of pending input.
    Found(&'a SearchedRun),
}

struct Search<'a> {
    options: &'a SearchOptions,
    resources: &'a SearchResources<'a>,
    on_event: &'a dyn Fn(SearchEvent<'_>),
    runner: ServiceRunner,
    /// After this, only the first run of a kind of fault starts.
    last_start: Option<time::Instant>,
    jobs: Cell<Option<usize>>,
    /// The number of runs that have started, except for repetitions.
    numbered: Cell<usize>,
    report: RefCell<ServiceSearchReport>,
}

/// Searches for the faults with which a scenario's service breaks its promise, until a limit or a termination signal.
///
/// # Errors
/// A process cannot be started, or a temporary file cannot be written.
pub async fn run(
    (name, mut scenario): (&str, Scenario),
    options: &SearchOptions,
    resources: &SearchResources<'_>,
    limits: &SearchLimits,
    on_event: &dyn Fn(SearchEvent<'_>),
) -> Result<(ServiceSearchReport, SearchEnding), BatchError> {
    scenario.expect.remove_minimums();
    let started_at = time::now();
    let further = limits.time.map(|limit| limit - LAST_RUNS_TIME.min(limit / 3));
    let search = Search {
        options,
        resources,
        on_event,
        runner: ServiceRunner::new(name)?,
        last_start: further.or(limits.seeds.is_none().then_some(FURTHER_RUNS_TIME)).map(|time| started_at + time),
        jobs: Cell::new(resources.parallel),
        numbered: Cell::new(0),
        report: RefCell::new(ServiceSearchReport::new(name, &scenario)),
    };
    let limit = limits.time.unwrap_or(Duration::MAX);
    let mut interrupted = pin!(task::TerminationSignals::install()?.received());
    let mut until_limit = async |work: Pin<Box<dyn Future<Output = _> + '_>>| {
        runtime::select! {
            () = &mut interrupted => Ok(SearchEnding::Interrupted),
            () = time::sleep_until(started_at + limit) => Ok(SearchEnding::TimeLimit),
            ended = work => ended,
        }
    };
    let ending = until_limit(Box::pin(search.run(scenario, limits))).await?;
    if ending != SearchEnding::Failed && search.report.borrow().runs.is_empty() {
        search.report.borrow_mut().first_output =
            output_paragraph("Service output".into(), &search.runner.first_output());
    }
    let failures = search.report.borrow().distinct_failures();
    for index in &failures {
        on_event(SearchEvent::Found(&search.report.borrow().runs[*index]));
    }
    for run in search.report.borrow().distinct_pending() {
        on_event(SearchEvent::Found(run));
    }
    if ending != SearchEnding::Interrupted {
        let repeating = search.measure_rates(failures, started_at + limit);
        until_limit(Box::pin(repeating.map(|done| done.map(|()| ending)))).await?;
    }
    Ok((search.report.into_inner(), ending))
}

/// What the runs without faults have shown.
struct Baseline {
    /// The scenario with the expected outputs, and the requests of its run.
    all: (Scenario, ServiceProfile),
    /// The same for one instance, if the members of a group share the input.
    alone: (Scenario, ServiceProfile),
}

impl Search<'_> {
    fn notify(&self, event: SearchEvent<'_>) {
        (self.on_event)(event);
    }

    async fn run(&self, scenario: Scenario, limits: &SearchLimits) -> Result<SearchEnding, BatchError> {
        let started_at = time::now();
        let Some(Baseline { all, alone }) = Box::pin(self.measure(scenario)).await? else {
            return Ok(SearchEnding::Failed);
        };
        self.report.borrow_mut().baseline_time = started_at.elapsed();

        let options = self.options;
        let [planner, alone] = [&all, &alone].map(|(base, profile)| Planner { base, profile, options });
        let enumerated = planner.enumerate(&alone);
        let seeds = limits.seeds.or(limits.time.is_none().then_some(SEEDS));
        self.report.borrow_mut().plan(&planner, &enumerated, limits.seeds);
        self.notify(SearchEvent::Planned);
        let combinations = (limits.from..).take(seeds.map_or(usize::MAX, |seeds| seeds as usize));
        let combinations =
            combinations.map(|seed| planner.combination(seed)).take_while(|plan| !plan.scenario.timeline.is_empty());
        self.run_plans(enumerated.into(), combinations).await
    }

    /// Enters a run in the report as under way, and returns its number.
    fn begin(&self, plan: Option<&Plan>) -> usize {
        let number = self.numbered.replace(self.numbered.get() + 1) + 1;
        self.report.borrow_mut().unfinished.insert(number, plan.and_then(|plan| plan.kind.clone()));
        number
    }

    async fn run_without_faults(&self, scenario: &Scenario) -> Result<SearchedRun, BatchError> {
        self.run_as(self.begin(None), scenario, None).await
    }

    async fn run_as(&self, number: usize, scenario: &Scenario, plan: Option<&Plan>) -> Result<SearchedRun, BatchError> {
        let folder: Option<PathBuf> = (plan.is_some() || self.options.keep_runs || number == 1)
            .then(|| folder::unused_path(self.resources.out, &format!("{}-{number}", self.runner.name), |_| false));
        let title = format!("{}: {}", scenario.title, plan.map_or("no fault", |plan| &plan.name));
        if let Some(plan) = &plan {
            self.notify(SearchEvent::Doing(&format!("run {number}: {}", plan.name)));
        }
        let scenario = Scenario { title, ..scenario.clone() };
        let started_at = time::now();
        let done = self.runner.run(&scenario, folder.as_deref(), self.options.keep_runs).await?;
        self.report.borrow_mut().unfinished.remove(&number);
        let folder = done.outcome.service.as_ref().and_then(|summary| summary.folder.clone());
        Ok(SearchedRun::new(number, (scenario, plan), done, folder, started_at.elapsed()))
    }

    /// Reports a run without faults. If it has failed only by comparison, adds what the service has printed.
    async fn conclude(&self, mut run: SearchedRun) {
        let outcome = &mut run.done.outcome;
        let output = std::mem::take(&mut outcome.service.get_or_insert_default().output);
        let folder =
            folder::unused_path(self.resources.out, &format!("{}-{}", self.runner.name, run.number), |_| false);
        crate::attach_output(outcome, &output);
        crate::keep_output(&run.scenario, outcome, &output, Some(&folder)).await;
        self.report.borrow_mut().runs.push(run);
    }

    /// Runs the service without faults: once to measure it, and again to see that runs are alike and do not disturb
    /// each other. Returns `None` if that fails.
    async fn measure(&self, mut scenario: Scenario) -> Result<Option<Baseline>, BatchError> {
        self.notify(SearchEvent::Doing("running the service without faults"));
        let mut first = self.run_without_faults(&without_faults(&scenario)).await?;
        blame_baseline(&mut first.done.outcome);
        expect_outputs_of(&mut scenario, &mut first.done.outcome);
        let measured = first.done.outcome.service.clone();
        let has_failed = first.done.has_failed();
        let took = first.took;
        self.conclude(first).await;
        let Some(summary) = measured.filter(|_| !has_failed) else { return Ok(None) };
        scenario.timeline.clear();
        self.notify(SearchEvent::Measured(&scenario, &summary, took));
        let mut alone = scenario.clone();
        if summary.profile.joins_group
            && let Some(service) = alone.service_mut()
        {
            service.clients = 1;
        }
        let mut second = if alone == scenario { scenario.clone() } else { without_faults(&alone) };
        loop {
            let controls = [&second, &scenario].into_iter().take(self.jobs.get().unwrap_or(2));
            let mut controls = try_join_all(controls.map(|control| self.run_without_faults(control))).await?;
            let counts = |run: &SearchedRun| run.done.outcome.service.as_ref().map(|summary| summary.counts.clone());
            let differs = |run: &SearchedRun| run.done.has_failed() || counts(run).as_ref() != Some(&summary.counts);
            let Some(index) = controls.iter().position(differs) else {
                let own = controls[0].done.outcome.service.as_ref().filter(|_| alone != scenario).unwrap_or(&summary);
                let mut summaries = vec![&summary];
                summaries.extend(controls.iter().flat_map(|control| &control.done.outcome.service));
                distinguish_outputs(&mut scenario, &summaries);
                distinguish_outputs(&mut alone, &summaries);
                let alone = (alone, own.profile.clone());
                self.report.borrow_mut().runs.append(&mut controls);
                return Ok(Some(Baseline { all: (scenario, summary.profile), alone }));
            };
            // Each instance may have a task of its own.
            if index == 0 && alone != scenario {
                alone = scenario.clone();
                second = scenario.clone();
                continue;
            }
            if self.jobs.replace(Some(1)) == Some(1) {
                let mut control = controls.swap_remove(index);
                results::blame_difference(&mut control.done.outcome, &scenario);
                self.conclude(control).await;
                return Ok(None);
            }
            self.notify(SearchEvent::RunsInterfere);
        }
    }

    /// Runs the plans until one shows a failure other than a stall, which may hide nothing and is often a library's.
    async fn run_plans(
        &self,
        mut plans: VecDeque<Plan>,
        mut combinations: impl Iterator<Item = Plan>,
    ) -> Result<SearchEnding, BatchError> {
        let mut running = FuturesUnordered::new();
        let mut load = HostLoad::new();
        let mut retried = Vec::new();
        loop {
            let is_late = self.last_start.is_some_and(|last| time::now() > last);
            while self.jobs.get().map_or_else(
                || running.len() < self.resources.parallel_max && load.has_room(running.len()),
                |jobs| running.len() < jobs,
            ) {
                let untried = plans.iter().position(|plan| self.report.borrow().needs(plan));
                let plan = match untried {
                    Some(index) => plans.remove(index),
                    None if is_late => None,
                    // One run in three is a combination, so that they are reached.
                    None if self.numbered.get().is_multiple_of(3) => combinations.next().or_else(|| plans.pop_front()),
                    None => plans.pop_front().or_else(|| combinations.next()),
                };
                let Some(plan) = plan else { break };
                let number = self.begin(Some(&plan));
                running.push(Box::pin(async move { (self.run_as(number, &plan.scenario, Some(&plan)).await, plan) }));
            }
            let Ok(finished) = time::timeout(SAMPLE_INTERVAL, running.next()).await else { continue };
            let Some((run, plan)) = finished else {
                let is_complete = plans.is_empty() && combinations.next().is_none();
                return Ok(if is_complete { SearchEnding::Complete } else { SearchEnding::TimeLimit });
            };
            let run = run?;
            self.notify(SearchEvent::Finished(&run));
            let is_decisive = run.is_failure() && failure_name(&run.done.outcome) != Some(STALLED);
            self.report.borrow_mut().runs.push(run);
            if is_decisive && !self.options.keep_going {
                self.report.borrow_mut().unfinished.clear();
                return Ok(SearchEnding::Failed);
            }
            if self.report.borrow().needs(&plan) && !retried.contains(&plan.name) {
                retried.push(plan.name.clone());
                plans.push_back(plan);
            }
        }
    }

    /// Repeats these runs, and counts how often each fails in the same way. Skips one that would pass the deadline.
    async fn measure_rates(&self, failures: Vec<usize>, deadline: time::Instant) -> Result<(), BatchError> {
        let jobs = self.jobs.get().unwrap_or(2 * task::parallelism());
        for index in failures {
            let (scenario, failure, took) = {
                let run = &self.report.borrow().runs[index];
                (run.scenario.clone(), run.done.outcome.failure.clone(), run.took)
            };
            let Some(failure) = failure.filter(|failure| failure.kind == FailureKind::Service) else { continue };
            if time::now() + took > deadline {
                continue;
            }

            self.notify(SearchEvent::Doing(&format!("repeating the run that shows '{}'", failure.name)));
            let rounds = (REPEATS_TIME.div_duration_f64(took).round() as usize).max(1);
            let count = rounds.saturating_mul(jobs).min(REPEATS);
            let repeats = futures_util::stream::iter(0..count).map(|_| self.runner.run(&scenario, None, false));
            let mut repeats = repeats.buffer_unordered(jobs);
            while let Some(JobResult { outcome, .. }) = repeats.next().await.transpose()? {
                if !is_unusable(&outcome) {
                    self.report.borrow_mut().runs[index].repeats.push(failure_name(&outcome) == Some(&failure.name));
                }
            }
        }
        Ok(())
    }
}
