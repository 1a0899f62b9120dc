//! Plays a timeline on real processes, for `gregor cluster run` and `gregor test --scenario`. The [`Schedule`]
//! decides, as in the simulator. A shutdown and an admin request are tasks, so that they delay no step.

mod clients;
mod faults;

pub use clients::{ClientProcesses, ClientSignal};

use crate::{ClusterMonitor, LocalCluster, SupervisorError, proxy::Proxy};
use collections::{SortedMap, SortedSet};
use faults::BegunFault;
use runtime::{sync::Shutdown, task::JoinHandle, time};
use scenario::{
    AdminOperation, ClusterView, NodeSelector, Scenario, StepAction,
    assertion::{AssertionMonitor, AssertionResult, ValueChange},
    condition::{Host, Measure, Value},
    external::{ExternalService, ServiceProgress},
    schedule::{ActiveFault, OmittedStep, Schedule},
};
use std::{sync::Arc, time::Duration};

/// How often a player asks its schedule.
pub const PLAYER_TICK: Duration = Duration::from_millis(20);
/// How much later than another the monitor may see a value. Each broker is polled on its own, and gets its metadata late.
const POLLING_SKEW: Duration = Duration::from_secs(1);

/// An admin request in progress, which fails with the reason.
pub type SentOperation = JoinHandle<Result<(), String>>;

/// Prints a line of the event log, from its kind and its text.
pub type EventPrinter = Arc<dyn Fn(&str, &str) + Send + Sync>;

/// What a timeline is played on.
#[derive(Clone)]
pub struct PlayerSetup {
    /// The nodes.
    pub cluster: Arc<LocalCluster>,
    /// The source of the values that selectors and conditions need.
    pub monitor: ClusterMonitor,
    /// The proxy, for network faults.
    pub proxy: Option<Arc<Proxy>>,
    /// The group of the selector `group coordinator`, unless there is a service.
    pub group: Option<String>,
    /// The group of the selector `share coordinator`, by topic.
    pub share_groups: SortedMap<String, String>,
    /// The user's service, whose messages the conditions then count.
    pub service: Option<Arc<dyn ExternalService>>,
    /// The clients of the workloads, if there are any.
    pub clients: Option<Arc<dyn ClientProcesses>>,
    /// Sends an admin operation.
    pub operator: Option<Arc<dyn Fn(AdminOperation) -> SentOperation + Send + Sync>>,
    /// Takes the kind and the detail of each event.
    pub log: EventPrinter,
}

impl PlayerSetup {
    /// Returns the setup for faults of processes only, without a log. Its monitor polls the nodes until the last clone
    /// is dropped.
    ///
    /// # Errors
    /// The cluster's credentials cannot be read.
    pub fn watch(cluster: Arc<LocalCluster>) -> Result<Self, SupervisorError> {
        let monitor = ClusterMonitor::start(&cluster)?;
        let log = Arc::new(|_: &str, _: &str| ());
        Ok(Self {
            cluster,
            monitor,
            proxy: None,
            group: None,
            share_groups: SortedMap::new(),
            service: None,
            clients: None,
            operator: None,
            log,
        })
    }

    fn measure(&self, measure: &Measure) -> Option<Value> {
        match self.service.as_ref().filter(|_| measure.counts_messages()) {
            Some(service) => Some(Value::Number(service.count(measure) as i64)),
            None => self.monitor.observed().measure(measure),
        }
    }

    /// Returns the nodes that a selector matches now.
    async fn resolve(&self, selector: &NodeSelector) -> Result<Vec<i32>, String> {
        let mut view = ClusterView::default();
        if *selector == NodeSelector::ActiveController {
            view.active_controller = self.cluster.active_controller().await;
        }
        let group = self.service.as_ref().map_or_else(|| self.group.clone(), |service| service.group());
        let observed = self.monitor.observed();
        view.partition = selector.partition().and_then(|tp| observed.partition(tp)).cloned();
        if let NodeSelector::ShareCoordinator(tp) = selector {
            let group = self.share_groups.get(&*tp.topic).or(group.as_ref());
            view.share_coordinator = group.and_then(|group| observed.share_coordinator(group, tp));
        }
        view.group_coordinator = group.and_then(|group| observed.group_coordinator(&group));
        self.cluster.resolve(selector, &view).map_err(|error| error.message)
    }
}

/// What the steps of a timeline did.
#[derive(Clone, Debug, Default)]
pub struct PlayedTimeline {
    /// The number of faults started, by kind. A step counts once for each of its nodes and repetitions.
    pub faults: SortedMap<String, u64>,
    /// The nodes that have been killed at least once.
    pub killed: SortedSet<i32>,
    /// The steps that did not happen, in order of time.
    pub omitted: Vec<OmittedStep>,
    /// The result of each assertion.
    pub assertions: Vec<AssertionResult>,
}

/// Executes the steps of one timeline.
pub struct Player {
    setup: PlayerSetup,
    schedule: Schedule<BegunFault>,
    began_at: u64,
    /// The admin requests, each with its step and its time.
    operations: Vec<(usize, u64, SentOperation)>,
    played: PlayedTimeline,
}

fn now() -> u64 {
    time::now().as_nanos()
}

impl Player {
    /// Starts the timeline of a scenario now.
    pub fn new(setup: PlayerSetup, scenario: &Scenario) -> Self {
        let began_at = now();
        let schedule = Schedule::new(scenario, began_at);
        Self { setup, schedule, began_at, operations: Vec::new(), played: PlayedTimeline::default() }
    }

    /// Executes the steps until the timeline ends, which `progress` may bring forward: see [`Schedule::is_over`].
    /// It also ends once the user's `command` has.
    ///
    /// Do not cancel it: the schedule would forget the step in progress, and not report it as unfinished.
    pub async fn play(&mut self, progress: impl Fn() -> Option<ServiceProgress>, command: Option<&Shutdown>) {
        let skew = POLLING_SKEW.as_nanos() as u64;
        let mut monitor = AssertionMonitor::new(self.schedule.scenario(), self.began_at, skew);
        while !command.is_some_and(Shutdown::is_requested) {
            let at = now();
            self.evaluate(&mut monitor);
            let ended = self.schedule.take_ended(at, &|measure| self.setup.measure(measure));
            self.end_faults(ended).await;
            for index in self.schedule.armed_steps(at) {
                while let Some(action) = self.take_due(index, at) {
                    if let Err(reason) = Box::pin(self.execute(index, action)).await {
                        self.omit(index, &reason);
                    }
                }
            }
            if self.schedule.is_over(at, progress()) {
                self.evaluate(&mut monitor);
                self.played.assertions = monitor.finish(now(), &|measure| self.setup.measure(measure));
                return self.schedule.finish(now(), "the timeline");
            }
            time::sleep(PLAYER_TICK).await;
        }
        self.schedule.finish(now(), "the command");
    }

    /// Shows the assertions the steps since the last call, and the current values.
    fn evaluate(&mut self, monitor: &mut AssertionMonitor) {
        self.schedule.take_step_events().iter().for_each(|event| monitor.on_step(event));
        let at = now();
        let measurer = |measure: &Measure| self.setup.measure(measure);
        monitor.pass_time(at, &measurer);
        monitor.observe(at, ValueChange::Any, &measurer);
    }

    fn note_action(&mut self, step: usize, nodes: &[i32]) {
        self.schedule.note_action(step, now(), nodes.iter().copied().map(Host::Node).collect());
    }

    fn take_due(&mut self, index: usize, at: u64) -> Option<StepAction> {
        self.schedule.take_due(index, at, &|measure| self.setup.measure(measure))
    }

    /// Ends all faults.
    ///
    /// # Errors
    /// A fault does not end in time.
    pub async fn heal(&mut self) -> Result<(), String> {
        let deadline = self.schedule.healing_deadline(now());
        loop {
            let all = self.schedule.take_all();
            self.end_faults(all).await;
            let Some(kind) = self.schedule.active().next().map(|fault| fault.kind) else { return Ok(()) };
            if now() >= deadline {
                return Err(format!("fault {kind} did not end in time"));
            }
            time::sleep(PLAYER_TICK).await;
        }
    }

    /// Records that a step did not happen.
    pub fn omit(&mut self, step: usize, reason: &str) {
        self.schedule.omit(step, now(), reason);
    }

    /// Waits for the responses to the admin operations, and returns what the steps did.
    pub async fn into_result(mut self) -> PlayedTimeline {
        for (step, at, sent) in self.operations {
            if let Err(reason) = sent.await.expect("an operation does not panic") {
                self.schedule.omit(step, at, &reason);
            }
        }
        for omitted in self.schedule.omitted().iter() {
            (self.setup.log)("OMITTED", &omitted.description);
        }
        PlayedTimeline { omitted: self.schedule.omitted().to_vec(), ..self.played }
    }

    async fn execute(&mut self, index: usize, action: StepAction) -> Result<(), String> {
        match action {
            StepAction::Fault(fault) => self.inject(index, &fault).await,
            StepAction::ServiceFault(fault) => self.strike_service(index, fault.kind),
            StepAction::Operation(operation) => {
                (self.setup.log)("OPERATOR", &operation.to_string());
                let operator = self.setup.operator.as_ref().ok_or("there is no admin client")?;
                self.operations.push((index, now(), operator(operation)));
                self.note_action(index, &[]);
                Ok(())
            }
            StepAction::Restart(selector) => {
                let nodes = self.setup.resolve(&selector).await?;
                for id in nodes.iter().filter(|id| self.setup.cluster.pid(**id).is_none()) {
                    self.setup.reconfigure(*id, &self.schedule.steps()[index].properties)?;
                }
                if !self.setup.start(&nodes).await? {
                    return Err("none of its nodes is down".into());
                }
                self.note_action(index, &nodes);
                Ok(())
            }
        }
    }

    /// Reports a fault that has begun, and schedules its end.
    fn activate(&mut self, step: usize, fault: BegunFault, description: &str) {
        *self.played.faults.entry(fault.kind.name().to_owned()).or_default() += fault.nodes.len().max(1) as u64;
        if let Some(service) = &self.setup.service {
            service.note_fault(description);
        }
        (self.setup.log)("FAULT", description);
        self.note_action(step, &fault.nodes);
        self.schedule.activate(step, fault, now(), &|measure| self.setup.measure(measure));
    }

    async fn end_faults(&mut self, due: Vec<ActiveFault<BegunFault>>) {
        let mut ended = Vec::new();
        for mut active in due {
            match Box::pin(active.fault.end(&self.setup)).await {
                Ok(false) => {
                    self.schedule.retry(active, now());
                    continue;
                }
                Ok(true) => (self.setup.log)("END", active.fault.kind.name()),
                Err(reason) => self.omit(active.step, &reason),
            }
            if let Some(service) = &self.setup.service {
                service.allow_time();
            }
            ended.push(active.step);
        }
        for step in ended {
            self.schedule.note_end(step, now());
        }
    }
}
