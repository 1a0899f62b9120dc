//! The phases of a run on real processes: the setup, the timeline, the recovery and the final read of all records.

use super::{EventLog, programs::ProgramClients};
use cli::output::{CliError, OutputFormat};
use client::{Cluster, PartitionName};
use runtime::{sync, task, time};
use sim::{
    external::ExternalService,
    operations,
    scenario::{AdminOperation, PartitionView, Scenario},
    workloads::{self, ClientHosts, RunningClients},
    world::WorkloadClient,
};
use std::{path::Path, sync::Arc, time::Duration};
use supervisor::{
    ClientProcesses, ClusterMonitor, LocalCluster, PlayedTimeline, Player, PlayerSetup, Supervisor, proxy::Proxy,
};

/// The time for each phase outside the timeline. It allows for slow hosts and for the start of several JVMs.
pub(super) const PHASE_TIMEOUT: Duration = Duration::from_secs(120);

/// What a run did, apart from its client history.
#[derive(Debug, Default)]
pub struct PlayedRun {
    /// The start of the timeline, in nanoseconds on the clock of the client history.
    pub began_at: u64,
    /// The faults that started, and the steps that did not happen.
    pub timeline: PlayedTimeline,
    /// Why the cluster did not recover, or the final read did not finish.
    pub unsettled: Option<String>,
    /// How long the cluster took to recover after the faults had ended.
    pub recovery_time: Duration,
    /// The partitions of the scenario's topics that had no leader at the end.
    pub offline: Vec<PartitionName>,
    /// The times that a partition of the scenario's topics got another leader.
    pub leader_changes: u64,
    /// Whether every replica of some partition was killed.
    pub killed_all_replicas: bool,
}

/// The nodes of a run, with the monitor that polls them until this is dropped.
pub struct Nodes {
    cluster: Arc<LocalCluster>,
    monitor: ClusterMonitor,
    proxy: Arc<Proxy>,
    _polling: sync::ShutdownTrigger,
}

impl Nodes {
    /// Starts to poll the nodes that a supervisor has now.
    ///
    /// # Errors
    /// The cluster has no proxy, or its credentials cannot be read.
    pub fn watch(supervisor: &Supervisor) -> Result<Self, CliError> {
        let ((_polling, shutdown), cluster) = (sync::shutdown(), supervisor.cluster());
        let monitor = ClusterMonitor::start(&cluster, &shutdown)?;
        Ok(Self { cluster, monitor, proxy: supervisor.proxy()?.clone(), _polling })
    }

    /// Starts the timeline now.
    pub(super) fn player(
        &self,
        scenario: &Scenario,
        log: EventLog,
        service: Option<Arc<dyn ExternalService>>,
        clients: Option<Arc<dyn ClientProcesses>>,
    ) -> Player {
        let cluster = self.cluster.clone();
        let operator = move |operation: AdminOperation| {
            let client = client(&cluster);
            task::spawn("operation", async move { Box::pin(operations::execute(&operation, &client?)).await })
        };
        let setup = PlayerSetup {
            proxy: Some(self.proxy.clone()),
            group: scenario.first_group(),
            service,
            clients,
            operator: Some(Box::new(operator)),
            log: Arc::new(move |kind, detail| log.print(kind, detail)),
            ..PlayerSetup::new(self.cluster.clone(), self.monitor.clone())
        };
        Player::new(setup, scenario.steps(), scenario.duration)
    }
}

/// Returns a client that may do everything, and that the faults affect like any other.
fn client(cluster: &LocalCluster) -> Result<Cluster, String> {
    let mut options = cluster.client_options().map_err(|error| error.message)?;
    options.connection.client_id = "gregor".into();
    Ok(Cluster::new(options))
}

/// Runs the workload clients as tasks of this process, and ends them on drop.
pub(super) struct LocalClients {
    bootstrap: Vec<String>,
    tasks: Vec<task::JoinHandle<()>>,
}

impl LocalClients {
    pub(super) fn new(nodes: &Nodes) -> Self {
        Self { bootstrap: nodes.cluster.bootstrap(), tasks: Vec::new() }
    }
}

impl ClientHosts for LocalClients {
    fn bootstrap(&self) -> Vec<String> {
        self.bootstrap.clone()
    }

    fn run(&mut self, client: WorkloadClient) {
        self.tasks.push(task::spawn("workload", client.start()));
    }
}

impl Drop for LocalClients {
    fn drop(&mut self) {
        self.tasks.iter().for_each(task::JoinHandle::abort);
    }
}

/// The clients of a scenario's workloads.
enum Workloads {
    /// gregor's, in this process.
    Tasks(Box<RunningClients>),
    /// Those of another program.
    Processes(Arc<ProgramClients>),
}

impl Workloads {
    /// Starts the clients, and waits until they are ready for the timeline.
    async fn start(
        scenario: &Scenario,
        (nodes, hosts): (&Nodes, &mut LocalClients),
        program: Option<&Path>,
    ) -> Result<Self, String> {
        if let Some(program) = program {
            let cluster = (nodes.cluster.clone(), client(&nodes.cluster)?);
            return Ok(Self::Processes(Arc::new(ProgramClients::start(program, scenario, cluster).await?)));
        }
        let running = workloads::start(hosts, scenario);
        running.groups_ready().await;
        Ok(Self::Tasks(Box::new(running)))
    }

    /// Signals the start of the timeline, and returns the processes that its faults can strike.
    fn begin(&self) -> Option<Arc<dyn ClientProcesses>> {
        match self {
            Self::Tasks(running) => {
                running.begin();
                None
            }
            Self::Processes(processes) => {
                processes.command("begin");
                Some(processes.clone())
            }
        }
    }

    /// Signals the end of the timeline.
    fn heal(&self) {
        match self {
            Self::Tasks(running) => running.stop_operators(),
            Self::Processes(processes) => processes.command("heal"),
        }
    }

    async fn stop(self) -> Result<(), String> {
        match self {
            Self::Tasks(running) => running.stop().await,
            Self::Processes(processes) => processes.stop().await,
        }
    }
}

/// Starts the nodes and plays a scenario on them, with gregor's clients or with those of a program.
///
/// # Errors
/// The cluster, a topic or a group was not ready for the timeline.
pub async fn play(
    scenario: &Scenario,
    nodes: &Nodes,
    program: Option<&Path>,
    format: OutputFormat,
) -> Result<PlayedRun, CliError> {
    let (mut clients, monitor) = (LocalClients::new(nodes), &nodes.monitor);
    set_up(scenario, nodes).await.map_err(CliError::new)?;
    let starting = Workloads::start(scenario, (nodes, &mut clients), program);
    let started = within(PHASE_TIMEOUT, "the clients did not start, or commit their first offsets", starting).await;
    let running = started.flatten().map_err(CliError::new)?;
    let leader_changes = || monitor.observed().leader_changes(|topic| scenario.topic(topic).is_some());
    let changes_in_setup = leader_changes();
    let log = EventLog { format, began_at: time::now() };
    let mut player = nodes.player(scenario, log, None, running.begin());
    player.play(|| None).await;
    running.heal();
    log.print("HEAL", "all faults end");
    let unsettled = player.heal().await.err();
    let (began_at, timeline) = (log.began_at.as_nanos(), player.into_result().await);
    let mut played = PlayedRun { began_at, timeline, unsettled, ..PlayedRun::default() };
    if played.unsettled.is_none() {
        played.unsettled = settle(scenario, nodes, log, running, &mut played).await.err();
    }
    played.leader_changes = leader_changes() - changes_in_setup;
    let was_killed = |view: &PartitionView| view.replicas.iter().all(|id| played.timeline.killed.contains(id));
    played.killed_all_replicas = monitor.observed().partitions().any(|(_, view)| was_killed(view));
    Ok(played)
}

/// Starts the nodes that are down, creates the topics, and waits until those are in sync.
pub(super) async fn set_up(scenario: &Scenario, nodes: &Nodes) -> Result<(), String> {
    for id in nodes.cluster.ids() {
        nodes.cluster.start(id).await.map_err(|error| error.message)?;
    }
    wait_until_healthy(nodes, PHASE_TIMEOUT).await?;
    let client = client(&nodes.cluster)?;
    within(PHASE_TIMEOUT, "the topics were not created", workloads::create_topics(client, scenario)).await??;
    wait_until_healthy(nodes, PHASE_TIMEOUT).await
}

/// Waits for the cluster to recover, stops the clients and reads all records. Notes the time of the recovery in
/// `played`, and the partitions of the scenario's topics that stay without a leader.
async fn settle(
    scenario: &Scenario,
    nodes: &Nodes,
    log: EventLog,
    running: Workloads,
    played: &mut PlayedRun,
) -> Result<(), String> {
    let PlayedRun { offline, recovery_time, .. } = played;
    let limit = scenario.settles_within().max(PHASE_TIMEOUT);
    let healed_at = time::now();
    if let Err(reason) = wait_until_healthy(nodes, limit).await {
        let (observed, brokers) = (nodes.monitor.observed(), Vec::from_iter(1..=scenario.cluster.brokers));
        let leaderless = observed.partitions().filter(|(_, view)| view.leader.is_none()).map(|(tp, _)| tp);
        offline.extend(leaderless.filter(|tp| scenario.topic(&tp.topic).is_some()).cloned());
        // A partition without a leader is an outcome: the configuration may require an operator's election.
        if offline.is_empty() || observed.unhealthy(&brokers, healed_at, &|_, view| view.leader.is_some()).is_some() {
            return Err(reason);
        }
        offline.iter().for_each(|tp| log.print("OFFLINE", &format!("{tp} has no leader")));
    }
    *recovery_time = healed_at.elapsed();
    let limit = PHASE_TIMEOUT + scenario.failover_allowance();
    within(limit, "the clients did not finish", running.stop()).await??;
    let client = client(&nodes.cluster)?;
    within(limit, "the final read did not finish", workloads::drain_with(client, scenario, offline.clone())).await??;
    log.print("SETTLED", "");
    Ok(())
}

/// Waits until every broker lists all brokers, and every partition has a leader and a full ISR.
pub(super) async fn wait_until_healthy(nodes: &Nodes, limit: Duration) -> Result<(), String> {
    nodes.monitor.wait_until_healthy((&nodes.cluster, &nodes.cluster.ids()), limit, &|_, _| true).await
}

/// Awaits a phase. `failure` says what did not happen if it takes too long.
async fn within<T>(limit: Duration, failure: &str, phase: impl Future<Output = T>) -> Result<T, String> {
    time::timeout(limit, Box::pin(phase)).await.map_err(|_| format!("{failure} within {} s", limit.as_secs()))
}
