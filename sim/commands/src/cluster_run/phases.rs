//! The phases of a run on real processes: the setup, the timeline, the recovery and the final read of all records.

use super::{event_printer, local_clients::LocalClients, programs::ProgramClients, rebalances::RebalanceMonitor};
use cli::output::{CliError, OutputFormat};
use client::{Cluster, PartitionName};
use history::outcomes::RebalanceSpan;
use runtime::{task, time};
use sim::{
    operations,
    scenario::{AdminOperation, PartitionView, Scenario},
    workloads,
};
use std::{path::Path, sync::Arc, time::Duration};
use supervisor::{LocalCluster, PlayedTimeline, Player, PlayerSetup, Supervisor};

/// The time for each phase outside the timeline. It allows for slow hosts and for the start of several JVMs.
pub(super) const PHASE_TIMEOUT: Duration = Duration::from_secs(120);

/// What a run did, apart from its client history.
#[derive(Debug, Default)]
pub struct PlayedRun {
    /// The start of the timeline, in nanoseconds on the clock of the client history.
    pub began_at: u64,
    /// Its end, on the same clock.
    pub ended_at: u64,
    /// The rebalances of the `group` workloads.
    pub rebalances: Vec<RebalanceSpan>,
    /// The faults that started, and the steps that did not happen.
    pub timeline: PlayedTimeline,
    /// Why the cluster did not recover, or the final read did not finish.
    pub unsettled: Option<String>,
    /// Whether `unsettled` is the failure of a process of the client program.
    pub has_program_failed: bool,
    /// How long the cluster took to recover after the faults had ended.
    pub recovery_time: Duration,
    /// The partitions of the scenario's topics that had no leader at the end.
    pub offline: Vec<PartitionName>,
    /// The times that a partition of the scenario's topics got another leader.
    pub leader_changes: u64,
    /// Whether every replica of some partition was killed.
    pub killed_all_replicas: bool,
}

/// Starts to poll the nodes that a supervisor has now.
///
/// # Errors
/// The cluster has no proxy, or its credentials cannot be read.
pub fn watch(scenario: &Scenario, supervisor: &Supervisor) -> Result<PlayerSetup, CliError> {
    let cluster = supervisor.cluster();
    let operator = move |operation: AdminOperation| {
        let client = client(&cluster);
        task::spawn("operation", async move { Box::pin(operations::execute(&operation, &client?)).await })
    };
    Ok(PlayerSetup {
        proxy: Some(supervisor.proxy()?.clone()),
        group: scenario.first_group(),
        share_groups: scenario.share_groups_by_topic(),
        operator: Some(Arc::new(operator)),
        ..PlayerSetup::watch(supervisor.cluster())?
    })
}

/// Returns a client that may do everything, and that the faults affect like any other.
fn client(cluster: &LocalCluster) -> Result<Cluster, String> {
    let mut options = cluster.client_options().map_err(|error| error.message)?;
    options.connection.client_id = "gregor".into();
    Ok(Cluster::new(options))
}

/// Plays a scenario on nodes that are set up, with gregor's clients or with those of a program.
///
/// # Errors
/// A client or a group was not ready for the timeline.
pub async fn play(
    scenario: &Scenario,
    nodes: &PlayerSetup,
    program: Option<&Path>,
    format: OutputFormat,
) -> Result<PlayedRun, String> {
    const NOT_READY: &str = "the clients did not start, or commit their first offsets";
    if let Some(program) = program {
        let starting = ProgramClients::prepare(program, scenario, (nodes.cluster.clone(), client(&nodes.cluster)?));
        let processes = Arc::new(within(PHASE_TIMEOUT, NOT_READY, starting).await??);
        let nodes = PlayerSetup { log: event_printer(format), clients: Some(processes.clone()), ..nodes.clone() };
        processes.command("begin");
        let heal = || {
            processes.command("heal");
            processes.stop()
        };
        return play_to_end(scenario, &nodes, heal).await;
    }
    let mut hosts = LocalClients::new(nodes);
    let running = workloads::start(&mut hosts, scenario);
    within(PHASE_TIMEOUT, NOT_READY, running.groups_ready()).await?;
    let nodes = PlayerSetup { log: event_printer(format), clients: Some(Arc::new(hosts)), ..nodes.clone() };
    running.begin();
    let heal = || {
        running.stop_operators();
        async move {
            running.stop().await;
            Ok(())
        }
    };
    play_to_end(scenario, &nodes, heal).await
}

/// Plays the timeline and the phases after it. `heal` tells the clients that the timeline has ended. It returns the
/// future that stops them, which is awaited once the cluster has recovered.
async fn play_to_end<F>(scenario: &Scenario, nodes: &PlayerSetup, heal: impl FnOnce() -> F) -> Result<PlayedRun, String>
where
    F: Future<Output = Result<(), String>>,
{
    let leader_changes = || nodes.monitor.observed().leader_changes(|topic| scenario.topic(topic).is_some());
    let asserted = Vec::from_iter(scenario.assertions.iter().flat_map(|assertion| assertion.measures()));
    nodes.monitor.poll_high_watermarks(&asserted, PHASE_TIMEOUT).await;
    let rebalances = RebalanceMonitor::start(scenario, nodes)?;
    let began_at = time::now().as_nanos();
    let changes_in_setup = leader_changes();
    let mut player = Player::new(nodes.clone(), scenario);
    player.play(|| None, None).await;
    let ended_at = time::now().as_nanos();
    let stop_clients = heal();
    (nodes.log)("HEAL", "all faults end");
    let unsettled = player.heal().await.err();
    let mut played =
        PlayedRun { began_at, ended_at, timeline: player.into_result().await, unsettled, ..PlayedRun::default() };
    if played.unsettled.is_none() {
        played.unsettled = Box::pin(settle(scenario, nodes, stop_clients, &mut played)).await.err();
    }
    played.leader_changes = leader_changes() - changes_in_setup;
    let was_killed = |view: &PartitionView| view.replicas.iter().all(|id| played.timeline.killed.contains(id));
    played.killed_all_replicas = nodes.monitor.observed().partitions().any(|(_, view)| was_killed(view));
    played.rebalances = rebalances.spans();
    Ok(played)
}

/// Starts the nodes that are down, creates the topics, and waits until those are in sync.
pub(super) async fn set_up(scenario: &Scenario, nodes: &PlayerSetup) -> Result<(), String> {
    nodes.start(&nodes.cluster.ids()).await?;
    wait_until_healthy(nodes, PHASE_TIMEOUT).await?;
    let client = client(&nodes.cluster)?;
    within(PHASE_TIMEOUT, "the topics were not created", workloads::create_topics(client, scenario)).await??;
    wait_until_healthy(nodes, PHASE_TIMEOUT).await
}

/// Waits for the cluster to recover, stops the clients and reads all records. Notes the time of the recovery in
/// `played`, and the partitions of the scenario's topics that stay without a leader.
async fn settle(
    scenario: &Scenario,
    nodes: &PlayerSetup,
    stop_clients: impl Future<Output = Result<(), String>>,
    played: &mut PlayedRun,
) -> Result<(), String> {
    let PlayedRun { offline, recovery_time, has_program_failed, .. } = played;
    let limit = scenario.settles_within().max(PHASE_TIMEOUT);
    let healed_at = time::now();
    if let Err(reason) = wait_until_healthy(nodes, limit).await {
        let observed = nodes.monitor.observed();
        let brokers = Vec::from_iter(1..=scenario.cluster.brokers);
        let leaderless = observed.partitions().filter(|(_, view)| view.leader.is_none()).map(|(tp, _)| tp);
        offline.extend(leaderless.filter(|tp| scenario.topic(&tp.topic).is_some()).cloned());
        // A partition without a leader is an outcome: the configuration may require an operator's election.
        if offline.is_empty() || observed.unhealthy(&brokers, healed_at, &|_, view| view.leader.is_some()).is_some() {
            return Err(reason);
        }
        for tp in offline.iter() {
            (nodes.log)("OFFLINE", &format!("{tp} has no leader"));
        }
    }
    *recovery_time = healed_at.elapsed();
    let limit = PHASE_TIMEOUT + scenario.failover_allowance();
    let stopped = within(limit, "the clients did not finish", stop_clients).await?;
    *has_program_failed = stopped.is_err();
    stopped?;
    let client = client(&nodes.cluster)?;
    within(limit, "the final read did not finish", workloads::drain_with(client, scenario, offline.clone())).await??;
    (nodes.log)("SETTLED", "");
    Ok(())
}

/// Waits until every broker lists all brokers, and every partition has a leader and a full ISR.
pub(super) async fn wait_until_healthy(nodes: &PlayerSetup, limit: Duration) -> Result<(), String> {
    nodes.monitor.wait_until_healthy((&nodes.cluster, &nodes.cluster.ids()), limit, &|_, _| true).await
}

/// Awaits a phase. `failure` says what did not happen if it takes too long.
async fn within<T>(limit: Duration, failure: &str, phase: impl Future<Output = T>) -> Result<T, String> {
    time::timeout(limit, Box::pin(phase)).await.map_err(|_| format!("{failure} within {} s", limit.as_secs()))
}
