//! Everything around a service that makes decisions: its input, its proxy, its restarts, its faults and its verdict.
//!
//! It consists of clients that use only `runtime`. In the simulator each has its own host, so faults of the network
//! affect the service as they affect any client.

mod calls;
mod command_input;
mod committed_offsets;
mod connection;
mod database;
mod faults;
mod feeder;
mod http_input;
mod instance;
mod observer;
mod problem;
mod reader;
mod rounds;
mod share_groups;
mod status;
mod submitter;
mod traffic;
mod webhook;

pub use status::RunStatus;

use crate::{
    gateway::{EventSource, HostCommand, HostEvent, TOOLS, ToolResult},
    host::HostLink,
    http::HttpOutcome,
    input::{self, InputRecord},
    journal::{EntryKind, Journal, Process},
    obstacle::Obstacles,
    oracle::Output,
};
use calls::{CallSteps, OpenCall};
use client::{Backoff, Cluster, ClusterOptions, PartitionName};
use collections::{SortedMap, SortedSet};
use faults::{ArmedFault, Hold};
use instance::{InstanceAction, InstanceState};
use problem::Problem;
use protocol::ids::PartitionIndex;
use proxy::subjects::TopicNames;
use runtime::{
    sync::{AsyncMutex, Lock, LockRank, Notify, mpsc, watch},
    task, time,
};
use scenario::{Scenario, ServiceWorkload, Workload, condition::Measure};
use sim::{
    external::{ExternalService, FaultStatus, ServiceProgress, StartedFault},
    run::{ServiceHarness, ServiceResult},
    workloads::ClientHosts,
    world::WorkloadClient,
};
use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
    time::Duration,
};
use traffic::Traffic;

/// The counterpart of a service in one run. A timeline drives it as an [`ExternalService`].
pub struct Harness(Arc<Shared>);

struct Shared {
    scenario: Scenario,
    service: ServiceWorkload,
    /// The port of each broker, for the tools and for each instance.
    ports: Vec<Vec<u16>>,
    commands: mpsc::UnboundedSender<HostCommand>,
    state: Lock<State>,
    /// Wakes the tasks that wait for the state.
    updates: watch::Sender<()>,
    /// Wakes the timeline.
    changed: Arc<Notify>,
    topic_names: Lock<TopicNames>,
    /// Held by the message that the timeline is looking at.
    gate: AsyncMutex<()>,
    first_commit: AsyncMutex<()>,
    /// Held while a command runs beside the service.
    tool: AsyncMutex<()>,
    /// How long the timeline takes to react to a message.
    reaction_time: Duration,
    /// Has a clone for each request in flight that concerns the input.
    in_flight: Arc<()>,
}

/// Where a simulation gets the host's events, and where it puts them.
type SimulatedLink = (EventSource, mpsc::UnboundedSender<HostEvent>);

#[derive(Default)]
struct State {
    journal: Journal,
    traffic: Traffic,
    obstacles: Obstacles,
    bootstrap: Vec<String>,
    /// The tools, and then each instance.
    instances: Vec<InstanceState>,
    holds: Vec<Hold>,
    armed: Vec<ArmedFault>,
    calls: CallSteps,
    /// The requests that await a database's response, by their numbers.
    database_calls: SortedMap<u64, OpenCall>,
    /// The databases to which the service has sent anything.
    used_databases: SortedSet<usize>,
    last_fault: usize,
    /// The processes that have had a permanent error or an outage, after which they may stop working.
    may_stop: SortedSet<Process>,
    /// The same for the earlier rounds.
    may_have_stopped_earlier: SortedSet<Process>,
    /// When the service sent its requests, oldest first. The reference is dead once a request or its connection has ended.
    requests: Vec<(Duration, Weak<()>)>,
    /// The aborted transactions that the timeline has asked for, and that are not written yet.
    aborts_due: u32,
    /// The host's events, until the observer takes them, and in a simulation their source.
    incoming: Option<(mpsc::UnboundedReceiver<HostEvent>, Option<SimulatedLink>)>,
    tool_result: Option<ToolResult>,
    http_outcome: Option<HttpOutcome>,
    /// The calls that the webhook has accepted, in that order.
    webhook_outputs: Vec<Output>,
    /// Whether the instances may start.
    is_set_up: bool,
    began_at: Option<Duration>,
    /// The current round, from 1. It is 0 until the first begins.
    round: u32,
    /// The input of all rounds so far.
    input: Vec<InputRecord>,
    /// For each source of input, the records that it has yet to begin with: those of a round, or a probe.
    due_input: Vec<VecDeque<Vec<InputRecord>>>,
    must_finish: bool,
    /// Whether the fault of the judged round has struck, once the timeline has asked for a further round.
    continues_after: Option<FaultStatus>,
    status: RunStatus,
    status_reports: Option<mpsc::UnboundedSender<RunStatus>>,
    /// Why the service cannot be tested.
    problem: Option<Problem>,
    /// The same, for a reason that is not the service's even after a fault.
    unavailable: Option<Problem>,
    progress: ServiceProgress,
    result: Option<ServiceResult>,
}

fn now() -> Duration {
    Duration::from_nanos(time::now().as_nanos())
}

impl Harness {
    /// Creates the harness for a run on real nodes. A message that a condition counts is held for `reaction_time`.
    pub fn on_real_nodes(scenario: &Scenario, link: HostLink, reaction_time: Duration) -> Self {
        Self::new(scenario, (link.ports, link.commands), (link.events, None), reaction_time)
    }

    /// Creates the harness for a simulated run, whose events come through the gateway.
    pub(crate) fn simulated(
        scenario: &Scenario,
        host: (Vec<Vec<u16>>, mpsc::UnboundedSender<HostCommand>),
        source: EventSource,
    ) -> Self {
        /// Longer than any scheduling latency of the simulator.
        const REACTION_TIME: Duration = Duration::from_millis(1);
        let (inside, events) = mpsc::unbounded_channel();
        Self::new(scenario, host, (events, Some((source, inside))), REACTION_TIME)
    }

    fn new(
        scenario: &Scenario,
        (ports, commands): (Vec<Vec<u16>>, mpsc::UnboundedSender<HostCommand>),
        incoming: (mpsc::UnboundedReceiver<HostEvent>, Option<(EventSource, mpsc::UnboundedSender<HostEvent>)>),
        reaction_time: Duration,
    ) -> Self {
        let scenario = &rounds::expecting_all_rounds(scenario);
        let service = scenario.service().expect("the scenario has a service").clone();
        let mut state = State { incoming: Some(incoming), traffic: Traffic::new(scenario), ..State::default() };
        state.calls = CallSteps::new(scenario);
        state.instances = ports.iter().map(|_| InstanceState::new()).collect();
        state.journal.instances = (TOOLS + 1..ports.len()).map(|instance| (instance, Default::default())).collect();
        state.journal.takes_submissions = service.takes_submissions();
        state.release_input(input::generate(scenario));
        for load in scenario.produce_workloads() {
            let indexes = 0..scenario.topic(&load.topic).expect("the scenario was validated").partitions;
            let partitions = indexes.map(|index| PartitionName::new(&load.topic, PartitionIndex(index)));
            state.journal.partitions.extend(partitions.map(|tp| (tp, Default::default())));
        }
        Self(Arc::new(Shared {
            scenario: scenario.clone(),
            service,
            ports,
            commands,
            state: Lock::new(LockRank::ServiceHarness, state),
            updates: watch::channel(()).0,
            changed: Arc::default(),
            topic_names: Lock::new(LockRank::ServiceTopicNames, TopicNames::default()),
            gate: AsyncMutex::new(()),
            first_commit: AsyncMutex::new(()),
            tool: AsyncMutex::new(()),
            reaction_time,
            in_flight: Arc::new(()),
        }))
    }

    /// Sends each new status of the run.
    pub(crate) fn report_status_to(&self, reports: mpsc::UnboundedSender<RunStatus>) {
        self.0.state.lock().status_reports = Some(reports);
    }

    fn run<F: Future<Output = ()> + Send + 'static>(
        &self,
        hosts: &mut dyn ClientHosts,
        program: impl Fn(Arc<Shared>) -> F + Send + 'static,
    ) {
        let shared = self.0.clone();
        hosts.run(WorkloadClient::unkillable(move || Box::pin(program(shared.clone()))));
    }
}

impl ServiceHarness for Harness {
    fn start(&self, hosts: &mut dyn ClientHosts) {
        self.0.state.lock().bootstrap = hosts.bootstrap();
        let mut sources = 0;
        for load in &self.0.scenario.workloads {
            match load {
                Workload::Service(service) => {
                    for instance in 1..=service.clients as usize {
                        self.run(hosts, move |shared| instance::run(shared, instance));
                    }
                }
                Workload::Produce(producer) => {
                    let producer = producer.clone();
                    let source = sources;
                    sources += 1;
                    self.run(hosts, move |shared| feeder::run(shared, producer.clone(), source));
                }
                _ => unreachable!("a service has only producers beside it"),
            }
        }
        self.run(hosts, observer::run);
    }

    fn changed(&self) -> Arc<Notify> {
        self.0.changed.clone()
    }

    fn take_result(&self) -> Option<ServiceResult> {
        self.0.state.lock().result.take()
    }

    fn continue_after(&self, fault_status: FaultStatus) {
        self.0.update(|state| {
            state.progress = ServiceProgress::Starting;
            state.continues_after = Some(fault_status);
        });
    }
}

impl ExternalService for Harness {
    fn progress(&self) -> ServiceProgress {
        self.0.state.lock().progress
    }

    fn begin(&self) {
        self.0.update(|state| {
            if state.began_at.is_none() {
                state.began_at = Some(now());
                let started_at = state.journal.entries.first().map_or(now(), |entry| entry.at);
                // Nothing shows when a service without an input topic has started.
                let stated = self.0.service.start_timeout.filter(|_| self.0.service.reads_file());
                state.journal.grace = stated.map_or(now() - started_at, |limit| limit.0);
                state.journal.start_time = state.journal.active_at.saturating_sub(started_at);
            }
            state.begin_round(&self.0.scenario);
        });
    }

    fn count(&self, measure: &Measure) -> u64 {
        let state = self.0.state.lock();
        if let Measure::Exposed(exposure) = measure {
            return state.journal.exposed(*exposure, &self.0.service.dead_letter).len() as u64;
        }
        state.calls.counter(measure).map_or_else(|| state.traffic.count(measure), |counter| counter.count)
    }

    fn group(&self) -> Option<String> {
        self.0.state.lock().traffic.first_group.clone()
    }

    fn begin_fault(&self, step: usize) -> Result<StartedFault, &'static str> {
        self.0.update(|state| self.0.begin_fault(state, step))
    }

    fn end_fault(&self, fault: &StartedFault) {
        self.0.update(|state| self.0.end_fault(state, fault.id));
    }

    fn note_fault(&self, description: &str) {
        self.0.command(HostCommand::MarkFault(description.to_owned()));
        self.0.update(|state| {
            state.journal.add(now(), Process::default(), EntryKind::Fault(description.to_owned()));
            state.disturb();
        });
    }

    fn allow_time(&self) {
        self.0.update(State::disturb);
    }

    fn finish(&self) {
        self.0.update(|state| state.must_finish = true);
    }
}

impl State {
    /// Gives the service time to react to the start or the end of a fault.
    fn disturb(&mut self) {
        self.journal.disturbed_at = now();
        self.journal.progress(now());
        if self.progress == ServiceProgress::Idle {
            self.progress = ServiceProgress::Busy;
        }
    }

    /// Ends the run, because the service cannot be tested. `why` has the cause, or what to do about it.
    fn give_up(&mut self, why: String) {
        self.give_up_for(Problem::stated(why));
    }

    /// Ends the run, unless an earlier problem has.
    fn give_up_for(&mut self, problem: Problem) {
        self.problem.get_or_insert(problem);
    }
}

impl Shared {
    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.state.lock());
        self.updates.send_replace(());
        result
    }

    /// Waits until `check` returns a value.
    async fn until<T>(&self, mut check: impl FnMut(&mut State) -> Option<T>) -> T {
        let mut updates = self.updates.subscribe();
        loop {
            let checked = check(&mut self.state.lock());
            match checked {
                Some(value) => return value,
                None => updates.changed().await.expect("the sender is in this struct"),
            }
        }
    }

    fn command(&self, command: HostCommand) {
        // A replay has no host.
        self.commands.send(command).ok();
    }

    fn client(&self) -> Cluster {
        let reconnect_backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(200));
        let bootstrap = self.state.lock().bootstrap.clone();
        Cluster::new(ClusterOptions { reconnect_backoff, ..ClusterOptions::new(bootstrap) })
    }

    /// Starts the flow of events from the host, and with it the pacing of a simulation.
    fn connect_to_host(self: &Arc<Self>) {
        let (events, gateway) = self.state.lock().incoming.take().expect("the observer starts once");
        if let Some((source, inside)) = gateway {
            task::spawn("gateway", source.pump(inside));
        }
        task::spawn("host-events", self.clone().dispatch(events));
    }

    async fn dispatch(self: Arc<Self>, mut events: mpsc::UnboundedReceiver<HostEvent>) {
        let mut connections = SortedMap::new();
        while let Some(event) = events.recv().await {
            match event {
                HostEvent::Opened { connection, instance, broker } => {
                    let (requests, queue) = mpsc::unbounded_channel();
                    connections.insert(connection, requests);
                    let accepted = connection::Accepted { connection, instance, broker, requests: queue };
                    self.update(|state| state.instances[instance].accepted.push(accepted));
                }
                // The proxy may have closed the connection.
                HostEvent::Frame { connection, frame } => {
                    drop(connections.get(&connection).map(|it| it.send(frame.into())))
                }
                HostEvent::Closed { connection } => {
                    connections.remove(&connection);
                }
                HostEvent::Exited { instance, exit } => {
                    self.update(|state| state.instances[instance].actions.push_back(InstanceAction::Exited(exit)));
                }
                HostEvent::Listening { instance, incarnation } => {
                    self.update(|state| state.note_listener(Process { instance, incarnation }))
                }
                HostEvent::Requested(outcome) => self.update(|state| state.http_outcome = Some(outcome)),
                HostEvent::WebhookCall { connection, instance, request } => {
                    let process = self.state.lock().journal.process_of(instance);
                    task::spawn("webhook-call", webhook::serve(self.clone(), connection, process, request));
                }
                HostEvent::Ran(result) => self.update(|state| state.tool_result = Some(result)),
                HostEvent::Schema(event) => self.state.lock().journal.schemas.apply(event, &self.scenario),
                HostEvent::MadeIds(learned) => self.state.lock().journal.made_ids.learn(&learned),
                HostEvent::Failed(why) => self.update(|state| state.give_up(why)),
                HostEvent::Unavailable(why) => self.update(|state| state.unavailable = Some(Problem::stated(why))),
                HostEvent::Database { number, message } => {
                    task::spawn("database-message", database::decide(self.clone(), number, message));
                }
                HostEvent::Obstacle(obstacle) => self.update(|state| {
                    if state.obstacles.meet(&obstacle, &state.journal) {
                        state.give_up_for(Problem::of_obstacle(obstacle));
                    }
                }),
            }
        }
    }
}
