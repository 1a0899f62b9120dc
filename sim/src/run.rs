//! One simulated run: set up the cluster, inject faults, heal, settle, drain, and report the verdict.
//!
//! The run checks safety first: it plays the scenario's timeline and checks every event against the invariants. Then it
//! checks liveness: it ends all faults, and the cluster must recover within a deadline.

use crate::{
    event::{Budget, ClusterEvent},
    invariants::{RunEnd, Violation},
    operations::AdminOperation,
    recording::{Recorder, Recording, RecordingEntry, RunPhase, delivery::DeliveryStats, logs},
    scenario::{
        Expect, Scenario, TimeSpan, TimelineStep,
        when::{self, StepCondition},
    },
    workloads::{self, ProgramUnderTest},
    world::{
        SimCluster,
        faults::{self, EndResult, Fault, FaultTarget},
    },
};
use client::PartitionName;
use history::stats::HistoryStats;
use protocol::ids::{BrokerId, PartitionIndex, TopicPartition};
use runtime::{
    observe,
    simulation::{self, now_ns, sleep_until_ns},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

mod ending;
#[cfg(test)]
mod history_edits;

/// How long the cluster may take to start. `SETTLES_WITHIN` is the default time to recover after the faults end.
const START_NS: u64 = 60_000_000_000;
const SETTLES_WITHIN: TimeSpan = TimeSpan(Duration::from_secs(15));
/// How long the faults may take to end. Some of them wait for several shutdowns.
const FAULTS_END_WITHIN_NS: u64 = 180_000_000_000;
/// The interval at which conditions are polled.
const TICK_NS: u64 = 50_000_000;
/// A run is stuck if its thread polls no task for this long in real time.
const STUCK_TIMEOUT: Duration = Duration::from_secs(30);

/// The options of a run other than its scenario and seed.
#[derive(Clone, Debug, Default)]
pub struct RunOptions {
    /// The mutant to enable.
    pub mutant: Option<String>,
    /// The range of event numbers to keep as text.
    pub keep: Option<Range<u64>>,
    /// Whether to make the recording from which the event log and the report are generated.
    pub record: bool,
    /// The determinism leak to inject: see [`simulation::canaries`].
    pub canary: Option<String>,
    /// Whether to skip all invariants, to measure the cost of a run without them.
    pub unchecked: bool,
}

/// The result of a run.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct RunOutcome {
    /// The hash of all events.
    pub hash: String,
    /// The hash after every 1,024th event.
    pub checkpoints: Vec<String>,
    /// The number of events.
    pub events: u64,
    /// The duration of the run in virtual seconds.
    pub virtual_seconds: f64,
    /// The failure, if the run failed.
    pub failure: Option<RunFailure>,
    /// The lines of the event log.
    pub event_log: Vec<String>,
    /// The number of faults started, by kind.
    pub faults: BTreeMap<String, u64>,
    /// The number of leader changes.
    pub leader_changes: u64,
    /// The hit count of each `sometimes!` and `reachable!` that was reached.
    pub reached: BTreeMap<String, u64>,
    /// The number of times that a mutated branch changed a result.
    pub diverged: u64,
    /// A summary of the client history.
    pub history: String,
    /// The number of acknowledged records.
    pub acknowledged: u64,
    /// The CPU time of the run's process, in seconds.
    pub cpu_seconds: f64,
    /// For each executed timeline step, by index: the conditions that it could have waited for instead of a time.
    pub just_true: BTreeMap<usize, Vec<String>>,
    /// The events in the range `RunOptions::keep`, as text.
    pub kept: Vec<String>,
    /// The recording, if one was requested.
    #[serde(skip)]
    pub recorded: Vec<RecordingEntry>,
}

/// The reason why a run failed.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct RunFailure {
    /// The name of the violated invariant, or `service`, `expectation`, `panic`, `deadlock`, `time-limit` or `stuck`.
    pub invariant: String,
    /// A description of the failure.
    pub what: String,
    /// The virtual time of the failure, in seconds since the start of the run.
    pub at_seconds: f64,
    /// The number of faults that had started.
    pub after_faults: u64,
}

/// Runs a scenario with a seed, on a dedicated thread.
pub fn run(scenario: &Scenario, seed: u64, options: RunOptions) -> RunOutcome {
    run_with(scenario, seed, options, None)
}

/// Like [`run`], with a program under test. The program starts with the timeline and must finish successfully after the
/// faults have ended.
pub fn run_with(scenario: &Scenario, seed: u64, options: RunOptions, service: Option<ProgramUnderTest>) -> RunOutcome {
    let unchecked = options.unchecked;
    let scenario = scenario.clone();
    let recorder = options.record.then(Recording::recorder);
    let canary = options.canary.as_deref().and_then(simulation::canaries::find);
    let sim_options = simulation::SimOptions {
        observe_network: options.record,
        mutant: options.mutant,
        keep_lines: options.keep,
        buggify: true,
        watchdog_timeout: STUCK_TIMEOUT,
        ..simulation::SimOptions::default()
    };
    let run = simulation::run(seed, sim_options, {
        let recorder = recorder.clone();
        move || {
            canary.into_iter().for_each(simulation::canaries::inject);
            play(scenario, recorder, unchecked, service)
        }
    });
    let outcome = run.result.unwrap_or_else(|failure| RunOutcome {
        failure: Some(RunFailure::from_runtime(&failure, run.virtual_ns)),
        ..RunOutcome::default()
    });
    let recorded = recorder.map(|recorder| {
        let mut recording = recorder.lock();
        if let Some(failure) = &outcome.failure {
            recording.record_failure(run.virtual_ns, &failure.invariant, &failure.what);
        }
        std::mem::take(&mut recording.entries)
    });
    RunOutcome {
        recorded: recorded.unwrap_or_default(),
        hash: format!("{:032x}", run.hash),
        checkpoints: run.checkpoints.iter().map(|hash| format!("{hash:032x}")).collect(),
        events: run.events,
        virtual_seconds: run.virtual_ns as f64 / 1e9,
        reached: run.reached.into_iter().map(|(name, count)| (name.to_string(), count)).collect(),
        diverged: run.diverged.values().sum(),
        kept: run.lines,
        ..outcome
    }
}

impl RunFailure {
    fn from_runtime(failure: &simulation::SimFailure, virtual_ns: u64) -> Self {
        let invariant = match failure {
            simulation::SimFailure::Panicked { .. } => "panic",
            simulation::SimFailure::Deadlocked { .. } => "deadlock",
            simulation::SimFailure::TimeLimit => "time-limit",
            simulation::SimFailure::Stuck { .. } => "stuck",
        };
        Self {
            invariant: invariant.into(),
            what: failure.to_string(),
            at_seconds: virtual_ns as f64 / 1e9,
            after_faults: 0,
        }
    }

    fn from_violation(violation: &Violation, after_faults: u64) -> Self {
        Self {
            invariant: violation.invariant.into(),
            what: format!("{} (invariant {})", violation.message, violation.description),
            at_seconds: violation.at as f64 / 1e9,
            after_faults,
        }
    }
}

/// A fault in progress, with its end time.
struct ActiveFault {
    id: u32,
    kind: &'static str,
    ends_at: Option<u64>,
    /// A condition that ends the fault early.
    until: Option<StepCondition>,
    fault: Box<dyn Fault>,
}

struct Runner {
    cluster: SimCluster,
    scenario: Scenario,
    began_at: u64,
    active: Vec<ActiveFault>,
    just_true: BTreeMap<usize, Vec<String>>,
    service: Option<ProgramUnderTest>,
    /// The error that the program under test returned.
    program_error: Option<String>,
    /// The number of leader changes before the final shutdown of all nodes.
    leader_changes: Option<u64>,
}

async fn play(
    scenario: Scenario,
    recorder: Option<Recorder>,
    unchecked: bool,
    service: Option<ProgramUnderTest>,
) -> RunOutcome {
    let _logs = recorder.clone().map(logs::capture);
    let mut cluster = SimCluster::new(&scenario.cluster, scenario.untagged_topics(), recorder);
    if unchecked {
        cluster.shared().borrow_mut().checker.disable_checks();
    }
    if service.is_some() {
        cluster.shared().borrow_mut().checker.ledger.untagged_topics = None;
    }
    cluster.nodes().into_iter().for_each(|id| cluster.start(id));
    let prepared = workloads::prepare(&mut cluster, &scenario, now_ns() + START_NS).await;
    let mut play = Runner {
        cluster,
        scenario,
        began_at: now_ns(),
        active: Vec::new(),
        just_true: BTreeMap::new(),
        service,
        program_error: None,
        leader_changes: None,
    };
    let end = match prepared {
        Ok(()) => play.run_phases().await,
        Err(why) => RunEnd { unsettled: Some(why), drained: false },
    };
    play.verdict(&end)
}

impl Runner {
    async fn run_phases(&mut self) -> RunEnd {
        {
            let shared = self.cluster.shared();
            let shared = &mut *shared.borrow_mut();
            shared.timeline.begin(self.began_at, &shared.checker.ledger);
            if let Some(recorder) = &shared.recorder {
                recorder.lock().phase(self.began_at, RunPhase::Timeline);
            }
        }
        let mut running = workloads::start(&mut self.cluster, &self.scenario);
        if let Some(service) = self.service.take() {
            running.start_service(&mut self.cluster, service);
        }
        self.run_timeline().await;
        if self.has_violation() {
            return RunEnd::default();
        }
        running.stop_operators();
        let end = match self.heal().await {
            Ok(()) => self.end(running).await,
            Err(why) => RunEnd { unsettled: Some(why), drained: false },
        };
        if !self.has_violation() && end.unsettled.is_none() {
            observe::emit(|| ClusterEvent::Settled);
        }
        end
    }

    /// Executes the timeline until it ends or an invariant is violated.
    async fn run_timeline(&mut self) {
        let (violated, ended, changed) = (self.cluster.violated(), self.cluster.exited(), self.cluster.changed());
        let mut steps: Vec<PendingStep> = self.scenario.timeline.iter().map(PendingStep::new).collect();
        let ends_at = self.began_at + self.scenario.lasts.nanos();
        loop {
            let now = now_ns();
            self.cluster.reap_exited();
            self.end_faults(now);
            for (number, pending) in steps.iter_mut().enumerate() {
                if pending.is_due(now - self.began_at, &self.cluster) {
                    let step = pending.step.clone();
                    self.record_true_conditions(number);
                    self.execute_step(&step);
                }
            }
            if now >= ends_at || self.has_violation() {
                return;
            }
            let timed = steps.iter().filter_map(|pending| pending.next_at).map(|at| self.began_at + at);
            let arming = steps.iter().filter_map(PendingStep::armed_at).map(|at| self.began_at + at);
            let ending = self.active.iter().filter_map(|active| active.ends_at);
            let conditions = || {
                let pending = steps.iter().filter(|pending| pending.is_armed(now - self.began_at));
                pending.filter_map(|pending| pending.condition.as_ref())
            };
            let conditions = || conditions().chain(self.active.iter().filter_map(|active| active.until.as_ref()));
            let tick = conditions().next().map(|_| now + TICK_NS);
            let waits_for_change = conditions().any(StepCondition::waits_for_change);
            let times = timed.chain(arming).chain(ending).chain(tick);
            let next = times.filter(|at| *at > now).min().unwrap_or(ends_at).min(ends_at);
            runtime::select! {
                () = violated.notified() => {}
                () = ended.notified() => {}
                () = changed.notified(), if waits_for_change => {}
                () = sleep_until_ns(next) => {}
            }
        }
    }

    /// Records the conditions that a step could wait for instead of its time.
    fn record_true_conditions(&mut self, number: usize) {
        let shared = self.cluster.shared();
        let ledger = &shared.borrow().checker.ledger;
        let topic = &self.scenario.topics[0].name;
        self.just_true.entry(number).or_insert_with(|| when::current_conditions(ledger, topic, PartitionIndex(0)));
    }

    fn execute_step(&mut self, step: &TimelineStep) {
        if let Some(text) = &step.operation {
            let operation = AdminOperation::parse(text).expect("the scenario was validated");
            return workloads::operate(&mut self.cluster, operation);
        }
        if let Some(selector) = &step.restart {
            let down = self.cluster.down();
            let nodes = self.cluster.resolve(selector).unwrap_or_default();
            for id in nodes.into_iter().filter(|id| down.contains(id)) {
                self.cluster.start(id);
            }
            return;
        }
        let kind = step.fault.as_deref().and_then(faults::find).expect("the scenario was validated");
        let text = step.node.as_deref().unwrap_or("1");
        let Ok(nodes) = self.cluster.resolve(text) else { return };
        let other =
            step.other.as_deref().and_then(|text| self.cluster.resolve(text).ok()).and_then(|ids| ids.first().copied());
        for node in nodes {
            let api = step.api.as_deref().and_then(faults::hold::key);
            let mut fault = (kind.create)(FaultTarget { node, other, strength: step.strength, api });
            if let Ok(what) = fault.begin(&mut self.cluster) {
                let (id, impairs) = (self.cluster.next_fault_id(), fault.impairs(&self.cluster));
                observe::emit(|| ClusterEvent::FaultBegan { id, kind: kind.name, what, impairs });
                let ends_at = step.lasts.map(|lasts| now_ns() + lasts.nanos());
                let mut until = step.until.as_deref().and_then(|text| StepCondition::parse(text).ok());
                if let Some(condition) = &mut until {
                    // Evaluate the condition now, so that a change counts from the start of the fault and not from the
                    // next poll.
                    condition.holds(&self.cluster.ledger());
                }
                self.active.push(ActiveFault { id, kind: kind.name, ends_at, until, fault });
            }
        }
    }

    fn end_faults(&mut self, now: u64) {
        let has_ended = |active: &mut ActiveFault| {
            let until = active.until.as_mut();
            active.ends_at.is_some_and(|ends_at| ends_at <= now)
                || until.is_some_and(|condition| condition.holds(&self.cluster.ledger()))
        };
        let ended: Vec<ActiveFault> = self.active.extract_if(.., has_ended).collect();
        self.end_all(ended);
    }

    /// Ends these faults. A fault that cannot end yet is retried on the next tick.
    fn end_all(&mut self, ended: Vec<ActiveFault>) {
        for mut active in ended {
            match active.fault.end(&mut self.cluster) {
                EndResult::Done => observe::emit(|| ClusterEvent::FaultEnded { id: active.id, kind: active.kind }),
                EndResult::Pending => self.active.push(ActiveFault { ends_at: Some(now_ns() + TICK_NS), ..active }),
            }
        }
    }

    /// Ends all faults and starts every node that is down.
    ///
    /// # Errors
    /// Names a fault that does not end in time, for example because a node does not shut down.
    async fn heal(&mut self) -> Result<(), String> {
        let deadline = now_ns() + FAULTS_END_WITHIN_NS;
        if self.scenario.cluster.budget == Budget::Edge && !self.scenario.changes_replicas() {
            self.cluster.reap_exited();
            self.cluster.lose_nodes();
        }
        loop {
            let all = std::mem::take(&mut self.active);
            self.end_all(all);
            if self.active.is_empty() || self.has_violation() {
                break;
            }
            if let Some(active) = self.active.first().filter(|_| now_ns() >= deadline) {
                return Err(format!("fault {} did not end in time", active.kind));
            }
            sleep_until_ns(now_ns() + TICK_NS).await;
        }
        self.cluster.reap_exited();
        for id in self.cluster.down() {
            self.cluster.start(id);
        }
        simulation::end_buggify();
        observe::emit(|| ClusterEvent::Healed);
        Ok(())
    }

    fn has_violation(&self) -> bool {
        self.cluster.shared().borrow().checker.violation.is_some()
    }

    fn verdict(&self, end: &RunEnd) -> RunOutcome {
        let shared = self.cluster.shared();
        let shared = &mut *shared.borrow_mut();
        shared.checker.end(end);
        let ledger = &shared.checker.ledger;
        let begun: u64 = ledger.faults.values().sum();
        let other = |invariant: &str, what| RunFailure {
            invariant: String::from(invariant),
            what,
            at_seconds: ledger.now as f64 / 1e9,
            after_faults: begun,
        };
        let leader_changes = self.leader_changes.unwrap_or(ledger.leader_changes);
        let unmet_expectation =
            || unmet_expectation(&self.scenario.expect, (&shared.history, &shared.delivery), leader_changes);
        let failure = match &shared.checker.violation {
            Some(violation) => Some(RunFailure::from_violation(violation, begun)),
            None => (self.program_error.clone().map(|what| other("service", what)))
                .or_else(|| unmet_expectation().map(|what| other("expectation", what))),
        };
        let faults = ledger.faults.iter().map(|(kind, count)| (kind.to_string(), *count)).collect();
        let word = if failure.is_some() { "FAILED" } else { "SETTLED" };
        shared.timeline.log(
            now_ns(),
            word,
            &failure.as_ref().map(|failure| failure.invariant.clone()).unwrap_or_default(),
        );
        RunOutcome {
            failure,
            event_log: shared.timeline.lines().to_vec(),
            faults,
            leader_changes,
            history: shared.summary(),
            acknowledged: shared.history.acknowledged,
            just_true: self.just_true.clone(),
            ..RunOutcome::default()
        }
    }
}

fn unmet_expectation(
    expect: &Expect,
    (history, delivery): (&HistoryStats, &DeliveryStats),
    leader_changes: u64,
) -> Option<String> {
    let counted = [
        ("acknowledged", history.acknowledged, expect.acked_at_least),
        ("processed again", delivery.reprocessed, expect.processed_again_at_least),
        ("left out", delivery.skipped(), expect.left_out_at_least),
    ];
    for (what, count, least) in counted {
        if let Some(least) = least.filter(|least| count < *least) {
            return Some(format!("{count} records were {what}, expected at least {least}"));
        }
    }
    let bounds = expect.leader_changes.unwrap_or_default();
    if bounds.min.is_some_and(|min| leader_changes < min) || bounds.max.is_some_and(|max| leader_changes > max) {
        return Some(format!("{leader_changes} leader changes, expected {bounds:?}"));
    }
    None
}

/// A timeline step that may still be executed.
struct PendingStep {
    step: TimelineStep,
    next_at: Option<u64>,
    condition: Option<StepCondition>,
}

impl PendingStep {
    fn new(step: &TimelineStep) -> Self {
        let condition =
            step.when.as_deref().map(|text| StepCondition::parse(text).expect("the scenario was validated"));
        let next_at = step.at.filter(|_| condition.is_none()).map(TimeSpan::nanos);
        Self { step: step.clone(), next_at, condition }
    }

    /// Returns when polling of the condition starts, in nanoseconds into the timeline, if the step has both a condition
    /// and a time.
    fn armed_at(&self) -> Option<u64> {
        self.step.at.filter(|_| self.condition.is_some()).map(TimeSpan::nanos)
    }

    /// Returns whether the condition is being polled, `since` nanoseconds into the timeline.
    fn is_armed(&self, since: u64) -> bool {
        self.step.at.is_none_or(|at| at.nanos() <= since)
    }

    /// Returns whether the step is due, `since` nanoseconds into the timeline. A repeating step reschedules itself.
    fn is_due(&mut self, since: u64, cluster: &SimCluster) -> bool {
        let is_armed = self.is_armed(since);
        let condition = self.condition.as_mut().filter(|_| is_armed);
        if condition.is_some_and(|condition| condition.holds(&cluster.ledger())) {
            self.condition = None;
            let Some(after) = self.step.after else { return true };
            self.next_at = Some(since + after.nanos());
        }
        if self.next_at.is_none_or(|at| at > since) {
            return false;
        }
        self.next_at = self.step.every.map(|every| since + every.nanos().max(1));
        true
    }
}
