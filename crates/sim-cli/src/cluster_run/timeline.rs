//! Plays a timeline on real processes. Each step, and each repetition of one, is a task, so none delays another.

use super::{EventLog, TICK, monitor::ClusterMonitor, nodes::Nodes};
use collections::{SortedMap, SortedSet};
use runtime::{
    sync::{self, Lock, LockRank, ShutdownTrigger},
    task, time,
};
use sim::{
    external::ExternalService,
    operations,
    scenario::{AdminOperation, ClusterView, NodeSelector, Scenario, TimelineStep, condition::StepCondition},
};
use std::sync::Arc;

/// What the steps of a timeline did.
#[derive(Clone, Debug, Default)]
pub struct TimelineResult {
    /// The number of faults started, by kind. A step counts once for each of its nodes and repetitions.
    pub faults: SortedMap<String, u64>,
    /// Each step that did not happen and is not optional, with the reason.
    pub failed_steps: Vec<String>,
    /// Each optional step that did not happen, with the reason.
    pub omitted_steps: Vec<String>,
    /// The indexes of the steps that have begun, or never will.
    begun: SortedSet<usize>,
}

impl TimelineResult {
    /// Records that a step did not happen, and returns that as a sentence.
    pub fn omit(&mut self, index: usize, step: &TimelineStep, reason: &str) -> String {
        let line = failure(index, step, reason);
        self.begun.insert(index);
        if step.optional { &mut self.omitted_steps } else { &mut self.failed_steps }.push(line.clone());
        line
    }
}

/// Executes the steps of one run.
pub struct TimelinePlayer {
    pub(super) scenario: Scenario,
    pub(super) nodes: Nodes,
    pub(super) monitor: ClusterMonitor,
    pub(super) log: EventLog,
    result: Lock<TimelineResult>,
    /// The user's service, whose messages the conditions then count.
    service: Option<Arc<dyn ExternalService>>,
    /// Requested when no further condition will hold.
    over: ShutdownTrigger,
}

impl TimelinePlayer {
    /// Creates a player whose timeline starts at the time zero of `log`.
    pub fn new(scenario: Scenario, nodes: Nodes, monitor: ClusterMonitor, log: EventLog) -> Self {
        let result = Lock::new(LockRank::PlayedTimeline, TimelineResult::default());
        Self { scenario, nodes, monitor, log, result, service: None, over: sync::shutdown().0 }
    }

    /// Lets the steps watch and strike a user's service.
    pub fn with_service(self, service: Arc<dyn ExternalService>) -> Self {
        Self { service: Some(service), ..self }
    }

    /// Ends the timeline early for all steps and faults that wait for a condition or for its end.
    pub fn stop_waiting(&self) {
        self.over.request();
    }

    /// Waits until the timeline ends.
    pub(super) async fn ended(&self) {
        time::timeout_at(self.ends_at(), self.over.listener().requested()).await.unwrap_or_default();
    }

    /// Returns the time at which the timeline ends, and with it every fault.
    pub fn ends_at(&self) -> time::Instant {
        self.log.began_at + self.scenario.duration.0
    }

    /// Plays all steps, and waits until their faults have ended. A rolling restart may outlast the timeline.
    pub async fn play(self: Arc<Self>) -> TimelineResult {
        let spawn = |index| task::spawn("timeline-step", self.clone().play_step(index));
        let steps: Vec<_> = (0..self.scenario.timeline.len()).map(spawn).collect();
        for step in steps {
            step.await.expect("a step does not panic");
        }
        self.result.lock().clone()
    }

    /// Ends the account early: the steps that have not begun did not happen, for this reason. Returns the failed steps.
    pub fn missed_steps(&self, reason: &str) -> Vec<String> {
        let result = self.result.lock();
        let steps = self.scenario.timeline.iter().enumerate();
        let missed = steps.filter(|(index, step)| !step.optional && !result.begun.contains(index));
        result.failed_steps.iter().cloned().chain(missed.map(|(index, step)| failure(index, step, reason))).collect()
    }

    async fn play_step(self: Arc<Self>, index: usize) {
        let step = &self.scenario.timeline[index];
        let mut due = match self.first_due(step).await {
            Ok(due) => Some(due),
            Err(reason) => return self.record_failure(index, reason),
        };
        let mut repetitions = Vec::new();
        while let Some(at) = due {
            if time::timeout_at(at, self.over.listener().requested()).await.is_ok() && time::now() < at {
                break;
            }
            self.result.lock().begun.insert(index);
            let player = self.clone();
            repetitions.push(task::spawn("timeline-action", async move {
                if let Err(reason) = player.execute(index).await {
                    player.record_failure(index, &reason);
                }
                player.service.iter().for_each(|service| service.allow_time());
            }));
            due = step.every.map(|every| at + every.0).filter(|next| *next < self.ends_at());
        }
        for repetition in repetitions {
            repetition.await.expect("a step does not panic");
        }
    }

    /// Waits for the step's condition, and returns the time of its first execution.
    async fn first_due(&self, step: &TimelineStep) -> Result<time::Instant, &'static str> {
        let at = self.log.began_at + step.at.unwrap_or_default().0;
        let Some(condition) = &step.when else { return Ok(at) };
        time::sleep_until(at).await;
        runtime::select! {
            () = self.holds(condition) => {}
            () = self.ended() => return Err("its condition never held"),
        }
        let due = time::now() + step.after.unwrap_or_default().0;
        if due < self.ends_at() { Ok(due) } else { Err("the timeline ended before its time") }
    }

    /// Waits until a condition holds.
    pub(super) async fn holds(&self, condition: &str) {
        let mut condition = StepCondition::parse(condition).expect("the scenario was validated");
        loop {
            let value = match self.service.as_ref().filter(|_| condition.measure.api().is_some()) {
                Some(service) => Some(service.count(&condition.measure) as i64),
                None => self.monitor.observed().measure(&condition.measure),
            };
            if condition.holds(value) {
                return;
            }
            time::sleep(TICK).await;
        }
    }

    async fn execute(&self, index: usize) -> Result<(), String> {
        let step = &self.scenario.timeline[index];
        if let Some(service) = self.service.as_ref().filter(|_| self.scenario.strikes_service(step)) {
            let (fault, spec) = (service.begin_fault(index)?, step.fault_spec().expect("the step has a fault"));
            self.announce(spec.name, 1, &fault.description);
            if spec.has_duration {
                self.hold(step).await;
            }
            service.end_fault(&fault);
            return Ok(());
        }
        if let Some(text) = &step.operation {
            self.log.print("OPERATOR", text);
            let cluster = self.nodes.client()?;
            return Box::pin(operations::execute(&AdminOperation::parse(text)?, &cluster)).await;
        }
        let Some(selector) = &step.restart else { return self.inject(step).await };
        let mut was_any_down = false;
        for id in self.resolve(selector).await? {
            was_any_down |= self.start(id).await?;
        }
        if was_any_down { Ok(()) } else { Err("none of its nodes was down".into()) }
    }

    /// Starts a node, unless it is running. Returns whether it was down.
    pub(super) async fn start(&self, id: i32) -> Result<bool, String> {
        let was_down = self.nodes.start(id).await?;
        if was_down {
            self.log.print("START", &format!("node {id}"));
        }
        Ok(was_down)
    }

    /// Returns the nodes that a selector matches now.
    pub(super) async fn resolve(&self, selector: &str) -> Result<Vec<i32>, String> {
        let selector = NodeSelector::parse(selector)?;
        let mut view = ClusterView::default();
        if selector == NodeSelector::ActiveController {
            view.active_controller = self.nodes.cluster.active_controller().await;
        }
        let group = self.service.as_ref().map_or_else(|| self.scenario.first_group(), |service| service.group());
        let observed = self.monitor.observed();
        view.partition = selector.partition().and_then(|tp| observed.partition(tp)).cloned();
        view.group_coordinator = group.and_then(|group| observed.group_coordinator(&group));
        selector.resolve(&self.scenario.cluster, &view)
    }

    /// Counts and prints the start of a fault on these nodes.
    pub(super) fn record_fault(&self, name: &str, nodes: &[i32], detail: &str) {
        self.announce(name, nodes.len(), &format!("{name} {}{detail}", cli::output::comma_list(nodes)));
    }

    fn announce(&self, name: &str, count: usize, description: &str) {
        *self.result.lock().faults.entry(name.to_owned()).or_default() += count as u64;
        self.service.iter().for_each(|service| service.note_fault(description));
        self.log.print("FAULT", description);
    }

    fn record_failure(&self, index: usize, reason: &str) {
        let line = self.result.lock().omit(index, &self.scenario.timeline[index], reason);
        self.log.print("OMITTED", &line);
    }
}

fn failure(index: usize, step: &TimelineStep, reason: &str) -> String {
    format!("step {} ({step}) did not happen: {reason}", index + 1)
}
