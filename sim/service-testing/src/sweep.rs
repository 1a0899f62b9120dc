//! Searches for the faults that break a service: runs it without faults, and then with the faults that its
//! requests suggest.
//!
//! Each run is a child process with its own cluster, and starts the service once. It plays one plan after another, each
//! in a round with its own input and verdict, until one does not pass. The queue gives a run the more plans, the longer
//! its service takes to start.

mod baseline;
mod error_paths;
mod load;
mod queue;
mod repetition;
pub mod results;
mod waivers;

use crate::{
    explanation::output_paragraph,
    harness::RunStatus,
    jobs::ServiceRunner,
    search::{NO_FAULT, Plan, Planner, SearchOptions},
};
use batch::{BatchError, driver::ProcessOptions, folder};
use error_paths::ErrorPaths;
use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use load::{HostLoad, SAMPLE_INTERVAL};
use protocol::wording::counted;
use queue::PlanQueue;
use results::{RunUnderWay, SearchEnding, SearchedRound, ServiceSearchReport, Suspect};
use runtime::{task, time};
use scenario::Scenario;
use sim::external::{PassedRound, ServiceSummary};
use std::{
    cell::{Cell, RefCell},
    path::{Path, PathBuf},
    pin::{Pin, pin},
    time::Duration,
};

/// In a search without limits, only the kinds of fault that have not been tried start after this time.
const FURTHER_RUNS_TIME: Duration = Duration::from_secs(150);
/// The most time before its limit that a search keeps free for the last runs, which may wait for a client's timeouts.
const LAST_RUNS_TIME: Duration = Duration::from_secs(120);
const SEEDS: u64 = 20;
/// If this many runs end because the service does not go on, before any has had a second round, it probably never does.
const EARLY_ENDS_MAX: usize = 3;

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
    /// It is doing this, in a few words that replace the previous ones.
    Doing(&'a str),
    /// A sentence or two about what it does next, and why.
    Note(&'a str),
    /// The run without faults has passed, with the scenario that expects its outputs, and the time that it took.
    Measured(&'a Scenario, &'a ServiceSummary, Duration),
    /// The runs with faults begin.
    Planned,
    /// A round with faults has finished.
    Finished(&'a SearchedRound),
    /// The runs have ended, and this round stands for its cause of a failure, or of pending input.
    Found(&'a SearchedRound),
}

struct Search<'a> {
    options: &'a SearchOptions,
    resources: &'a SearchResources<'a>,
    on_event: &'a dyn Fn(SearchEvent<'_>),
    runner: ServiceRunner,
    /// The file with what the service prints in its first run.
    first_log: PathBuf,
    /// After this, only the first plan of a kind of fault starts.
    last_start: Option<time::Instant>,
    jobs: Cell<Option<usize>>,
    /// How long the service takes to start.
    start_time: Cell<Duration>,
    /// The number of runs that have started, except for those that only measure a rate.
    numbered: Cell<usize>,
    /// The number of runs that have ended because the service did not go on after a round that it had passed.
    early_ends: Cell<usize>,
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
        first_log: format!("{}.log", folder_of(resources.out, name, 1).display()).into(),
        last_start: further.or(limits.seeds.is_none().then_some(FURTHER_RUNS_TIME)).map(|time| started_at + time),
        jobs: Cell::new(resources.parallel),
        start_time: Cell::new(Duration::ZERO),
        numbered: Cell::new(0),
        early_ends: Cell::new(0),
        report: RefCell::new(ServiceSearchReport::new(name, &scenario, options)),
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
    if ending != SearchEnding::Failed && search.report.borrow().rounds.is_empty() {
        let output = runtime::text::read(&search.first_log).unwrap_or_default();
        search.report.borrow_mut().first_output = output_paragraph("Service output".into(), &output);
    }

    let failures = search.announce_findings();
    if ending != SearchEnding::Interrupted && options.only.is_empty() {
        let repeating = search.measure_rates(failures, started_at + limit);
        until_limit(Box::pin(repeating.map(|done| done.map(|()| ending)))).await?;
    }
    Ok((search.report.into_inner(), ending))
}

/// Returns the path for the directory of the run with this number.
fn folder_of(out: &Path, name: &str, run: usize) -> PathBuf {
    folder::unused_path(out, &format!("{name}-{run}"), |_| false)
}

fn titled(scenario: &Scenario, faults: &str) -> Scenario {
    Scenario { title: format!("{}: {faults}", scenario.title), ..scenario.clone() }
}

impl Search<'_> {
    fn notify(&self, event: SearchEvent<'_>) {
        (self.on_event)(event);
    }

    fn folder_of(&self, run: usize) -> PathBuf {
        folder_of(self.resources.out, &self.runner.name, run)
    }

    async fn run(&self, scenario: Scenario, limits: &SearchLimits) -> Result<SearchEnding, BatchError> {
        let started_at = time::now();
        let baseline = match Box::pin(self.measure(scenario)).await? {
            Some(first) => Box::pin(self.compare(&first)).await?,
            None => None,
        };
        let Some(baseline) = baseline else { return Ok(SearchEnding::Failed) };
        self.report.borrow_mut().baseline_time = started_at.elapsed();
        self.start_time.set(baseline.start_time());

        let options = self.options;
        let planner = Planner { base: &baseline.scenario, profile: &baseline.summary.profile, options };
        let alone = Planner { base: &baseline.alone.0, profile: &baseline.alone.1, options };
        let mut enumerated = planner.enumerate(&alone);
        self.report.borrow_mut().plan(&planner, &enumerated, limits.seeds);
        let is_restricted = !options.only.is_empty();
        enumerated.retain(|plan| !is_restricted || options.only.iter().any(|name| plan.is_selected_by(name)));
        let mut error_paths = ErrorPaths::new(planner, enumerated.clone(), &baseline.summary.writes);
        let mut queue = PlanQueue::new(enumerated, &baseline.scenario, baseline.start_time(), self.parallel_runs());
        if is_restricted {
            queue.stop_sharing_runs();
        }
        let seeds = if is_restricted { Some(0) } else { limits.seeds.or(limits.time.is_none().then_some(SEEDS)) };
        let combinations = (limits.from..).take(seeds.map_or(usize::MAX, |seeds| seeds as usize));
        let mut combinations =
            combinations.map(|seed| planner.combination(seed)).take_while(|plan| !plan.scenario.timeline.is_empty());

        self.notify(SearchEvent::Planned);
        loop {
            let ending = Box::pin(self.run_plans(&mut queue, &mut error_paths, &mut combinations)).await?;
            let has_repeated = Box::pin(self.repeat_suspects(&mut queue)).await?;
            if self.must_stop() {
                return Ok(SearchEnding::Failed);
            }
            if !has_repeated {
                return Ok(ending);
            }
        }
    }

    /// Returns whether a failure ends the search.
    fn must_stop(&self) -> bool {
        let ends_search = |round: &SearchedRound| match round.stage {
            None => round.is_failure(),
            Some(_) => round.is_decisive() && !self.options.keep_going,
        };
        self.report.borrow().rounds.iter().any(ends_search)
    }

    fn is_late(&self) -> bool {
        self.last_start.is_some_and(|last| time::now() > last)
    }

    /// Runs plans until none is left, or a round shows a failure that would end the search. No run is then under way.
    async fn run_plans(
        &self,
        queue: &mut PlanQueue,
        error_paths: &mut ErrorPaths<'_>,
        combinations: &mut dyn Iterator<Item = Plan>,
    ) -> Result<SearchEnding, BatchError> {
        let mut running = FuturesUnordered::new();
        let mut load = HostLoad::new();
        loop {
            queue.add(error_paths.follow(&mut self.report.borrow_mut()));
            while self.has_room(running.len(), &mut load) {
                let Some(plans) = self.next_plans(queue, combinations) else { break };
                running.push(Box::pin(self.play(self.begin(plans))));
            }
            let Ok(finished) = time::timeout(SAMPLE_INTERVAL, running.next()).await else { continue };
            let Some(finished) = finished else {
                let is_complete = queue.waiting().next().is_none() && combinations.next().is_none();
                return Ok(if is_complete { SearchEnding::Complete } else { SearchEnding::TimeLimit });
            };

            let (run, last) = finished?;
            let is_decisive = last.as_ref().is_some_and(SearchedRound::is_decisive) && !self.options.keep_going;
            self.end_run(run, last, queue);
            if is_decisive || self.must_stop() {
                let cut_off: Vec<usize> = self.report.borrow().unfinished.keys().copied().collect();
                for run in cut_off.into_iter().rev() {
                    self.return_plans(run, false, queue);
                }
                return Ok(SearchEnding::Failed);
            }
        }
    }

    /// Returns about how many runs are under way at once.
    fn parallel_runs(&self) -> usize {
        self.jobs.get().unwrap_or(self.resources.parallel_max.min(2 * task::parallelism()))
    }

    /// Returns whether a run may start beside this many.
    fn has_room(&self, running: usize, load: &mut HostLoad) -> bool {
        match self.jobs.get() {
            Some(jobs) => running < jobs,
            None => running < self.resources.parallel_max && load.has_room(running),
        }
    }

    /// Takes the plans of the next run. Those without which the search cannot pass come first.
    fn next_plans(&self, queue: &mut PlanQueue, combinations: &mut dyn Iterator<Item = Plan>) -> Option<Vec<Plan>> {
        let further_runs = self.parallel_runs().saturating_sub(self.report.borrow().unfinished.len() + 1);
        let needed = queue.take_run(|plan| self.report.borrow().needs(plan), Duration::MAX, further_runs);
        if needed.is_some() || self.is_late() {
            return needed;
        }

        let time_left = self.last_start.map_or(Duration::MAX, |last| last - time::now());
        let mut further = || queue.take_run(|_| true, time_left, 0);
        let mut combination = || combinations.next().map(|plan| vec![plan]);
        // One run in three is a combination, so that they are reached.
        if self.numbered.get().is_multiple_of(3) {
            combination().or_else(further)
        } else {
            further().or_else(combination)
        }
    }

    /// Enters a run in the report as under way, and returns its number.
    fn begin(&self, plans: Vec<Plan>) -> usize {
        let run = self.numbered.replace(self.numbered.get() + 1) + 1;
        self.report.borrow_mut().unfinished.insert(run, RunUnderWay { plans, passed: Vec::new() });
        run
    }

    /// Plays a run from the queue, and enters each round that it passes. Returns its number and its last round.
    async fn play(&self, run: usize) -> Result<(usize, Option<SearchedRound>), BatchError> {
        let scenario = {
            let plans = &self.report.borrow().unfinished[&run].plans;
            let faults = if plans.len() == 1 { plans[0].name.clone() } else { counted(plans.len(), "round") };
            titled(&queue::in_rounds(plans), &faults)
        };
        let folder = self.folder_of(run);
        let options =
            ProcessOptions { folder: Some(&folder), records: self.options.keep_runs, ..ProcessOptions::default() };
        self.show_round(run, "");

        let started_at = time::now();
        let mut shown = (0, String::new());
        let on_status = |status: RunStatus| {
            self.enter_passed(run, &status.earlier_rounds);
            // Runs that overlap share the line, which shows the latest change.
            let current = (status.earlier_rounds.len(), status.activity);
            if current != shown {
                self.show_round(run, &current.1);
                shown = current;
            }
        };
        let done = self.runner.follow(&scenario, options, on_status).await?;
        if let Some(summary) = &done.outcome.service {
            self.enter_passed(run, &summary.earlier_rounds);
        }
        let last = self.report.borrow().last_round(run, done, started_at.elapsed());
        Ok((run, last.map(|round| self.apply_waivers(round))))
    }

    fn show_round(&self, run: usize, activity: &str) {
        let RunUnderWay { plans, passed } = &self.report.borrow().unfinished[&run];
        let place = if plans.len() > 1 { format!(", {} of {}", passed.len() + 1, plans.len()) } else { String::new() };
        let separator = if activity.is_empty() { "" } else { "; " };
        let faults = &plans[passed.len()].name;
        self.notify(SearchEvent::Doing(&format!("run {run}{place}: {faults}{separator}{activity}")));
    }

    /// Enters those of the rounds that a run has passed which are new.
    fn enter_passed(&self, run: usize, rounds: &[PassedRound]) {
        let entered = self.report.borrow().unfinished[&run].passed.len();
        for passed in rounds.iter().skip(entered) {
            self.report.borrow_mut().enter_passed(run, passed.clone());
            if let Some(round) = self.report.borrow().rounds.last() {
                self.notify(SearchEvent::Finished(round));
            }
        }
    }

    /// Enters the last round of a run from the queue.
    fn end_run(&self, run: usize, last: Option<SearchedRound>, queue: &mut PlanQueue) {
        let plans = self.report.borrow().unfinished[&run].plans.clone();
        let has_last = last.is_some();
        if let Some(round) = last {
            self.notify(SearchEvent::Finished(&round));
            let has_passed =
                round.inconclusive.is_none() && round.accepted.is_none() && round.done.outcome.has_passed();
            if round.earlier + 1 < plans.len() && has_passed {
                self.note_early_end(queue);
            }

            if plans.len() > 1 && round.blames_service() {
                let plans = plans[..=round.earlier].to_vec();
                self.report.borrow_mut().suspects.push(Suspect { round, plans, is_repeated: false });
            } else {
                self.report.borrow_mut().rounds.push(round);
            }
        }
        self.return_plans(run, has_last, queue);
    }

    /// Ends a run, and gives the queue the plans that it has not played, or has played in vain.
    fn return_plans(&self, run: usize, has_last: bool, queue: &mut PlanQueue) {
        let mut report = self.report.borrow_mut();
        let RunUnderWay { mut plans, passed } = report.unfinished.remove(&run).expect("the run has begun");
        queue.put_first(plans.split_off(passed.len() + usize::from(has_last)));
        for plan in plans.into_iter().filter(|plan| report.needs(plan)) {
            queue.retry(plan);
        }
    }

    fn note_early_end(&self, queue: &mut PlanQueue) {
        self.early_ends.set(self.early_ends.get() + 1);
        let has_gone_on = self.report.borrow().rounds.iter().any(|round| round.earlier > 0);
        if self.early_ends.get() >= EARLY_ENDS_MAX && !has_gone_on {
            self.stop_sharing_runs(queue, "The service does not process a copy of an input with a new id");
        }
    }

    /// Starts the service for each further plan. `why` is a sentence without its period.
    fn stop_sharing_runs(&self, queue: &mut PlanQueue, why: &str) {
        if queue.shares_runs() {
            queue.stop_sharing_runs();
            self.notify(SearchEvent::Note(&format!("{why}. From now on, each fault has a run of its own.")));
            self.report.borrow_mut().left_out.push("further input in the same process, which it treats differently");
        }
    }

    /// Runs a scenario that is not from the queue. `plan` has the fault of its last round.
    async fn run_by_itself(
        &self,
        scenario: &Scenario,
        plan: Option<&Plan>,
        options: ProcessOptions<'_>,
    ) -> Result<SearchedRound, BatchError> {
        let run = self.begin(Vec::new());
        let faults = plan.map_or(NO_FAULT, |plan| &plan.name);
        let scenario = titled(scenario, faults);
        let records = self.options.keep_runs;
        let folder = (plan.is_some() || records || run == 1).then(|| self.folder_of(run));
        let options = ProcessOptions { folder: folder.as_deref(), records, ..options };
        self.notify(SearchEvent::Doing(&format!("run {run}: {faults}")));

        let started_at = time::now();
        let label = match plan {
            Some(_) => format!("run {run}: {faults};"),
            None if run == 1 => format!("run {run}, without faults:"),
            None => format!("run {run}, without faults, for comparison:"),
        };
        let on_status = |status: RunStatus| {
            if !status.activity.is_empty() {
                self.notify(SearchEvent::Doing(&format!("{label} {}", status.activity)));
            }
        };
        let done = self.runner.follow(&scenario, options, on_status).await?;
        self.report.borrow_mut().unfinished.remove(&run);
        let earlier = done.outcome.service.as_ref().map_or(0, |summary| summary.earlier_rounds.len());
        Ok(self.apply_waivers(SearchedRound::new((run, earlier), (scenario, plan), done, started_at.elapsed())))
    }

    /// Lets a round pass if the user has accepted what it shows. Only the first such round keeps its directory.
    fn apply_waivers(&self, mut round: SearchedRound) -> SearchedRound {
        round.accept(&self.options.accept);
        let is_alike = |other: &SearchedRound| other.accepted_id() == round.accepted_id();
        if round.accepted.is_some() && self.report.borrow().rounds.iter().any(is_alike) {
            self.discard_folder(&round);
        }
        round
    }

    /// Reports what each cause of a failure or of pending input looks like, and returns the rounds of the failures.
    fn announce_findings(&self) -> Vec<usize> {
        let failures = self.report.borrow().distinct_failures();
        for index in &failures {
            self.notify(SearchEvent::Found(&self.report.borrow().rounds[*index]));
        }
        if let Some(suspect) = self.report.borrow().suspects.iter().find(|suspect| suspect.round.is_failure())
            && failures.is_empty()
        {
            self.notify(SearchEvent::Found(&suspect.round));
        }

        self.report.borrow_mut().enter_unconfirmed();
        for round in self.report.borrow().distinct_pending() {
            self.notify(SearchEvent::Found(round));
        }
        failures
    }
}
