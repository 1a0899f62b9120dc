//! One simulated run: set up the cluster, inject faults, heal, settle, drain, and report the verdict.
//!
//! The run checks safety first: it plays the scenario's timeline and checks every event against the invariants. Then it
//! checks liveness: it ends all faults, and the cluster must recover within a deadline.

use crate::{
    clock,
    event::{Budget, ClusterEvent},
    invariants::RunEnd,
    recording::{
        RecordedEvent, Recorder, RecordingOptions,
        capture::CaptureOptions,
        logs,
        names::HostNames,
        states::{ReachedState, StateRecorder},
    },
    time::{SimTime, in_seconds},
    workloads::{self, RunningClients, SetupError},
    world::{ClientProgram, SimCluster},
};
use collections::SortedMap;
use protocol::api::{self, Api, ApiKey};
use runtime::{
    observe,
    simulation::{self, now_ns},
};
use scenario::{Scenario, assertion::AssertionResult, schedule::Schedule};
use std::{
    ops::Range,
    sync::{Arc, OnceLock},
    time::Duration,
};

mod checked;
mod disk_space;
mod ending;
mod evidence;
mod external;
mod first_violation;
#[cfg(test)]
mod history_edits;
mod lasting_faults;
mod marks;
mod obstacles;
mod outage_comparison;
#[cfg(test)]
mod recount;
mod result;
mod retries;
mod share_ending;
mod situations;
mod timeline;
pub mod trends;
mod verdict;

pub use checked::{CheckedScope, describe_checks};
pub use ending::OfflinePartition;
pub use evidence::{MissedScope, RunCauses};
pub use external::{ServiceHarness, ServiceResult};
use first_violation::FirstViolation;
pub use marks::MISSED_MARK;
pub use result::{Finding, RecordTimes, RunOutcome, guarantee_note};
pub use scenario::{FailureKind, RunFailure};

/// How long the cluster may take to start, and then the groups to form, in addition to the scenario's timeouts.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// A run that lasts this much longer than its timeline would never end.
const TIME_AFTER_TIMELINE_MAX: Duration = Duration::from_secs(86_400);
/// A run is stuck if its thread polls no task for this long in real time.
const STUCK_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the length of the intervals in which a recording counts the messages.
pub fn traffic_interval(scenario: &Scenario) -> Duration {
    (scenario.duration.0 / 300).max(Duration::from_millis(50))
}

/// The options of a run other than its scenario and seed.
#[derive(Clone, Default)]
pub struct RunOptions {
    /// The mutant to enable.
    pub mutant: Option<String>,
    /// The range of event numbers to keep as `Debug` text, with which a test of determinism finds where two runs differ.
    pub keep: Option<Range<u64>>,
    /// What to keep for a trace.
    pub capture: CaptureOptions,
    /// Whether the recording has the state, the history and a summary of the traffic, which a run directory needs.
    /// Otherwise it has only what the event log and the scenario's commands need.
    pub record: bool,
    /// With `record`, the times for which the recording also has every event, message and line of the debug log.
    pub detail: Range<SimTime>,
    /// The determinism leak to inject: see [`simulation::canaries`].
    pub canary: Option<String>,
    /// Whether to skip all invariants, in a run of which only the outcomes matter.
    pub unchecked: bool,
    /// The only invariant to check, in a test that it catches a mutant which another one would report first.
    pub only_invariant: Option<String>,
    /// The user's service, without which a scenario with a `service` workload cannot run.
    pub external: Option<Arc<dyn ServiceHarness>>,
    /// What the nodes' wall clocks read at the start, in milliseconds since the Unix epoch. The default derives from the
    /// seed.
    pub start_date_ms: Option<i64>,
    /// A program that runs on a host of its own from the start of the timeline. It must contact no node. A test shows with
    /// it that the random draws of one host do not change those of the others.
    pub bystander: Option<fn() -> ClientProgram>,
    /// A function that gets the first violation as soon as it is found, in case the process does not survive it.
    pub on_violation: Option<fn(&RunFailure)>,
}

impl RunOptions {
    /// Returns whether the run is one of the self-test.
    fn has_all_checks(&self, scenario: &Scenario) -> bool {
        let tests_gregor = self.mutant.is_some() || self.only_invariant.is_some();
        !self.unchecked && (scenario.needs_all_checks() || tests_gregor)
    }
}

/// Runs a scenario with a seed, on a dedicated thread. With `compare_outages`, the verdict can take further runs.
pub fn run(scenario: &Scenario, seed: u64, options: RunOptions) -> RunOutcome {
    run_with_causes(scenario, seed, options).0
}

/// Like [`run`], and also returns what can explain the outcomes, unless the run has panicked or a service has its own
/// explanation.
pub fn run_with_causes(scenario: &Scenario, seed: u64, options: RunOptions) -> (RunOutcome, Option<Box<RunCauses>>) {
    let mutant = options.mutant.clone();
    let (mut outcome, causes) = run_once(scenario, seed, options);
    if scenario.compare_outages && outcome.failure.is_none() {
        outcome.failure = outage_comparison::check(scenario, seed, mutant, &outcome);
    }
    if outcome.failure.is_none() {
        outcome.failure = marks::check(scenario, seed, &outcome);
    }
    (outcome, causes)
}

fn run_once(scenario: &Scenario, seed: u64, options: RunOptions) -> (RunOutcome, Option<Box<RunCauses>>) {
    let recording = RecordingOptions {
        has_state: options.record || scenario.has_check_command(),
        traffic_interval: options.record.then(|| traffic_interval(scenario)),
        detail: options.detail.clone(),
    };
    let recorder = Recorder::new(HostNames::of(scenario), recording);
    recorder.lock().capture.options = options.capture;
    let canary = options.canary.as_deref().and_then(simulation::canaries::find);
    let has_all_checks = options.has_all_checks(scenario);
    let sim_options = simulation::SimOptions {
        observe_network: options.record,
        inspects_nodes: has_all_checks,
        mutant: options.mutant.clone(),
        keep_lines: options.keep.clone(),
        buggify: scenario.stress,
        watchdog_timeout: STUCK_TIMEOUT,
        start_date_ms: options.start_date_ms,
        time_limit: Some(scenario.duration.0 + scenario.final_idle_time.0 + TIME_AFTER_TIMELINE_MAX),
    };
    // A panic ends the run without a result, but its time must be on the same clock as all others.
    let began_at = Arc::new(OnceLock::new());
    let first_violation = FirstViolation::new(began_at.clone(), options.on_violation);
    let has_mutant = options.mutant.is_some();
    let run = simulation::run(seed, sim_options, {
        let scenario = scenario.clone();
        let recorder = recorder.clone();
        let began_at = began_at.clone();
        let first_violation = first_violation.clone();
        move || {
            if let Some(canary) = canary {
                simulation::canaries::inject(canary);
            }
            play(scenario, options, recorder, began_at, first_violation)
        }
    });
    let began_at = began_at.get().copied().unwrap_or(SimTime::START);
    let ended_at = SimTime::from_nanos(run.virtual_ns);
    let (mut outcome, causes) = run.result.unwrap_or_else(|failure| {
        let failure = first_violation.before(runtime_failure(&failure, ended_at.saturating_since(began_at)));
        (RunOutcome { failure: Some(failure), ..RunOutcome::default() }, None)
    });
    if scenario.is_seed_of_self_test() {
        outcome.states.extend(run.reached.keys().copied().map(ReachedState::coverage_point));
    }
    let mut recording = recorder.lock();
    if let Some(failure) = outcome.failure.as_ref().filter(|failure| failure.kind == FailureKind::Violation) {
        recording.record_failure(ended_at, &failure.name, &failure.what);
        outcome.subject = recording.entries.iter().find_map(|entry| match &entry.what {
            RecordedEvent::Violation { subject, .. } => Some((**subject).clone()),
            _ => None,
        });
    }
    // The decision of a group coordinator is recorded only once it is committed.
    recording.entries.sort_by_key(|entry| entry.at);
    let owned = |(name, count): (&str, u64)| (name.to_owned(), count);
    let outcome = RunOutcome {
        recorded: std::mem::take(&mut recording.entries),
        traffic: recording.messages.counts(),
        rebalances: std::mem::take(&mut recording.rebalances),
        capture: recording.take_capture(),
        hash: format!("{:032x}", run.hash),
        checkpoints: run.checkpoints.iter().map(|hash| format!("{hash:032x}")).collect(),
        events: run.events,
        has_mutant,
        has_all_checks,
        virtual_seconds: in_seconds(ended_at.since_start()),
        setup_seconds: in_seconds(began_at.since_start()),
        reached: run.reached.into_iter().map(owned).chain(outcome.reached).collect(),
        diverged: run.diverged.into_iter().map(owned).collect(),
        kept: run.lines,
        ..outcome
    };
    (outcome, causes)
}

fn runtime_failure(failure: &simulation::SimFailure, at: Duration) -> RunFailure {
    let name = match failure {
        simulation::SimFailure::Panicked { .. } => "panic",
        simulation::SimFailure::Deadlocked { .. } => "deadlock",
        simulation::SimFailure::TimeLimit => "time-limit",
        simulation::SimFailure::Stuck { .. } => "stuck",
    };
    let kind = FailureKind::Violation;
    let what = failure.to_string();
    RunFailure { kind, name: name.into(), what, at_seconds: in_seconds(at), after_faults: 0 }
}

struct Runner {
    cluster: SimCluster,
    scenario: Scenario,
    /// The start of the timeline.
    began_at: SimTime,
    schedule: Schedule<timeline::BegunFault>,
    operations: Vec<timeline::SentOperation>,
    /// For each step whose faults have had witnesses: why they touched nothing, or `None` if one of them did.
    witnessed: SortedMap<usize, Option<&'static str>>,
    /// The brokers that had a replica before an operation. A later fault on one tests whether it has been drained.
    former_replicas: Vec<i32>,
    /// The bytes in each log directory during the timeline, if the disks have a size.
    disk_usage: Vec<trends::Series>,
    /// A voter whose removal the timeline has given up.
    unremoved_voter: Option<i32>,
    /// Why the cluster rejected the scenario.
    setup_error: Option<String>,
    harness: Option<Arc<dyn ServiceHarness>>,
    /// How the user's service was judged.
    service_result: Option<ServiceResult>,
    /// The leader changes of the scenario's topics, and of all topics, before the simulator's own last faults.
    leader_changes: Option<(u64, u64)>,
    /// How long the cluster took to recover after the faults had ended.
    recovery_time: Duration,
    /// The partitions that are offline after the recovery, once the final read of all others is complete.
    offline: Option<Vec<ending::OfflinePartition>>,
    first_violation: FirstViolation,
    /// The results of the assertions, once the timeline has ended.
    assertions: Vec<AssertionResult>,
}

async fn play(
    scenario: Scenario,
    options: RunOptions,
    recorder: Recorder,
    began_at: Arc<OnceLock<SimTime>>,
    first_violation: FirstViolation,
) -> (RunOutcome, Option<Box<RunCauses>>) {
    let _logs = logs::capture(&recorder, options.capture.logs);
    let mut cluster = SimCluster::new(&scenario, recorder);
    cluster.external = options.external.clone().map(|harness| harness as _);
    let kept = first_violation.clone();
    cluster.shared().borrow_mut().on_violation = Some(Box::new(move |checker| kept.note(checker)));
    if options.has_all_checks(&scenario) {
        cluster.shared().borrow_mut().inspects_nodes = true;
    } else {
        cluster.shared().borrow_mut().checker.keep_only_guarantees();
    }
    if options.unchecked {
        cluster.shared().borrow_mut().checker.disable_checks();
    }
    if let Some(name) = &options.only_invariant {
        cluster.shared().borrow_mut().checker.retain(&|invariant| invariant.name == name);
    }
    if scenario.service().is_some() {
        cluster.shared().borrow_mut().checker.ledger.setup.untagged_topics = None;
    }
    let mut runner = Runner {
        cluster,
        schedule: Schedule::new(&scenario, 0),
        scenario,
        began_at: SimTime::START,
        operations: Vec::new(),
        witnessed: SortedMap::new(),
        disk_usage: Vec::new(),
        former_replicas: Vec::new(),
        unremoved_voter: None,
        setup_error: None,
        harness: options.external,
        service_result: None,
        leader_changes: None,
        recovery_time: Duration::ZERO,
        offline: None,
        first_violation,
        assertions: Vec::new(),
    };
    let mut end = match runner.run_phases(options.bystander, &began_at).await {
        Ok(end) => end,
        Err(SetupError::TimedOut(why)) => RunEnd { unsettled: Some(why.into()), drained: false },
        Err(SetupError::Rejected(why)) => {
            runner.setup_error = Some(why);
            RunEnd::default()
        }
    };
    if let Some(why) = end.unsettled.as_deref().and_then(|why| runner.with_obstacle(why)) {
        runner.setup_error = Some(why);
        end = RunEnd::default();
    }
    let states = runner.cluster.shared().borrow_mut().states.take();
    let states = states.map(StateRecorder::finish).unwrap_or_default();
    let (outcome, causes) = runner.verdict(&end);
    (RunOutcome { reached: message_points(), states, ..outcome }, causes)
}

/// Returns the name of the coverage point that a run reaches if it sends a request of this API.
pub fn request_point(api: &Api) -> String {
    format!("request: {}", api.name)
}

/// Returns how many requests of each API the run has sent, and how many of its messages have met a delay.
fn message_points() -> SortedMap<String, u64> {
    let counts = simulation::message_counts().into_iter().filter_map(|(key, counts)| {
        let api = api::find(ApiKey(key))?;
        Some([(request_point(api), counts.sent), (format!("delayed: {}", api.name), counts.held)])
    });
    counts.flatten().filter(|(_, count)| *count > 0).collect()
}

impl Runner {
    /// Starts the nodes and the clients, and plays the scenario. Stores the start of the timeline in `began_at`.
    async fn run_phases(
        &mut self,
        bystander: Option<fn() -> ClientProgram>,
        began_at: &OnceLock<SimTime>,
    ) -> Result<RunEnd, SetupError> {
        let limit = START_TIMEOUT + self.allowance();
        for id in self.cluster.nodes() {
            self.cluster.start(id);
        }
        workloads::prepare(&mut self.cluster, &self.scenario, clock::now() + limit).await?;
        if self.scenario.service().is_some() {
            return Box::pin(self.run_with_service(began_at)).await;
        }
        let running = workloads::start(&mut self.cluster, &self.scenario);
        // The groups that exist when the timeline starts must have formed.
        runtime::select! {
            () = running.groups_ready() => self.begin_timeline(began_at),
            () = clock::sleep(limit) => {
                let why = "a group did not form, or did not commit an offset for each partition";
                return Err(SetupError::Rejected(self.with_obstacle(why).unwrap_or_else(|| why.to_owned())));
            }
        }
        running.begin();
        if let Some(bystander) = bystander {
            let id = self.cluster.add_client();
            self.cluster.start_client(id, bystander());
        }
        Ok(self.run_with_clients(running).await)
    }

    /// Returns how much longer than with short timeouts each wait for a client may take.
    fn allowance(&self) -> Duration {
        self.cluster.ledger().setup.failover_allowance
    }

    fn begin_timeline(&mut self, began_at: &OnceLock<SimTime>) {
        self.began_at = *began_at.get_or_init(clock::now);
        self.schedule = Schedule::new(&self.scenario, self.began_at.as_nanos());
        let shared = self.cluster.shared();
        let mut shared = shared.borrow_mut();
        if let Some(live) = &mut shared.live {
            live.begin_timeline(&self.scenario, self.began_at);
        }
        self.scenario.begin_measuring(&mut shared.meter, self.began_at.as_nanos());
        let active_controller = shared.active_controller.map(|(_, id)| id.0);
        shared.recorder.lock().begin_timeline(self.began_at, active_controller, &shared.checker.ledger);
    }

    async fn run_with_clients(&mut self, running: RunningClients) -> RunEnd {
        self.run_timeline().await;
        if !self.has_violation() {
            self.assertions = self.cluster.finish_assertions(clock::now());
        }
        if self.scenario.lasting_faults {
            self.check_under_lasting_faults(&running).await;
        }
        if self.has_violation() {
            return RunEnd::default();
        }
        running.stop_operators();
        let end = match self.check_end(running).await {
            Err(None) => RunEnd::default(),
            ended => {
                RunEnd { unsettled: ended.err().flatten(), drained: self.offline.as_ref().is_some_and(Vec::is_empty) }
            }
        };
        if !self.has_violation() && end.unsettled.is_none() {
            observe::emit(|| ClusterEvent::Settled);
        }
        end
    }

    /// Like [`Self::repair`], and reports to the invariants that no fault will follow.
    async fn heal(&mut self) -> Result<(), String> {
        self.cluster.shared().borrow_mut().meter.end_timeline(now_ns());
        self.repair().await?;
        observe::emit(|| ClusterEvent::Healed);
        Ok(())
    }

    /// Ends all faults and starts every node that is down.
    ///
    /// # Errors
    /// Names a fault that does not end in time, for example because a node does not shut down.
    async fn repair(&mut self) -> Result<(), String> {
        let deadline = SimTime::from_nanos(self.schedule.healing_deadline(now_ns())) + self.allowance();
        if self.scenario.budget() == Budget::Edge && !self.scenario.may_need_any_broker() {
            self.cluster.reap_exited();
            let impaired: Vec<i32> = self.schedule.active().flat_map(|begun| begun.fault.impairs.hosts()).collect();
            self.cluster.lose_nodes(&impaired);
        }
        while let Some(kind) = self.end_all_faults().filter(|_| !self.has_violation()) {
            if clock::now() >= deadline {
                return Err(format!("fault {kind} did not end in time"));
            }
            clock::sleep(clock::TICK).await;
        }
        self.cluster.reap_exited();
        for id in self.cluster.down() {
            self.cluster.start(id);
        }
        simulation::end_buggify();
        Ok(())
    }

    fn has_violation(&self) -> bool {
        self.cluster.shared().borrow().checker.violation.is_some()
    }
}
