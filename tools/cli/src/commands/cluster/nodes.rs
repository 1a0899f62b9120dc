//! The subcommands of `gregor cluster` that act on nodes. This process sends the signals and starts the nodes, so a
//! restart runs the program and has the environment of its caller. The supervisor does the rest.

use crate::output::{CliError, comma_list};
use runtime::time;
use scenario::{ClusterView, NodeSelector, fault::FaultKind};
use std::{path::Path, pin::pin, time::Duration};
use supervisor::{DirectoryLock, LocalCluster, NodeState, SelectorContext, detached};

/// After this long, a command says what it waits for.
const NOTICE_DELAY: Duration = Duration::from_secs(2);

// Not a doc comment, which clap would show as the description of each command that has these arguments.
#[derive(clap::Args, Default)]
pub struct SelectorArgs {
    /// Node ids, or a selector of scenarios: all, all brokers, all controllers, rack a, active controller, majority of
    /// controllers, leader of orders-0, follower of orders-0, replica 2 of orders-0, share coordinator of orders-0,
    /// group coordinator, transaction coordinator
    #[arg(value_name = "NODES")]
    selector: Vec<String>,
    /// Group of `group coordinator`, unless there is only one
    #[arg(long)]
    group: Option<String>,
    /// Transactional id of `transaction coordinator`, unless there is only one
    #[arg(long, value_name = "ID")]
    transactional_id: Option<String>,
}

impl SelectorArgs {
    /// Returns the selected nodes; all without a selector.
    ///
    /// # Errors
    /// The selector is invalid or matches no node, or a node runs in another PID namespace.
    pub async fn resolve(&self, cluster: &LocalCluster) -> Result<Vec<i32>, CliError> {
        cluster.check_nodes_are_local()?;
        let are_ids = self.selector.iter().all(|word| word.parse::<i32>().is_ok());
        let text =
            if self.selector.is_empty() { "all".into() } else { self.selector.join(if are_ids { "," } else { " " }) };
        let selector = NodeSelector::parse(&text).map_err(CliError::usage)?;
        let is_role = matches!(
            selector,
            NodeSelector::ActiveController | NodeSelector::GroupCoordinator | NodeSelector::TransactionCoordinator
        );
        if !is_role && selector.partition().is_none() {
            return Ok(cluster.resolve(&selector, &ClusterView::default())?);
        }
        require_running(cluster)?;
        let context = SelectorContext { group: self.group.clone(), transactional_id: self.transactional_id.clone() };
        let supervisor = detached::ensure_running(cluster).await?;
        Ok(waiting_for(&format!("the {text}"), supervisor.select(&text, &context)).await?)
    }
}

/// Opens a cluster once no other command is starting, growing or stopping it.
pub(super) async fn open_locked(dir: &Path) -> Result<(LocalCluster, DirectoryLock), CliError> {
    LocalCluster::open(dir)?;
    let lock = waiting_for("another command on this cluster", DirectoryLock::acquire(dir)).await?;
    Ok((LocalCluster::open(dir)?, lock))
}

fn require_running(cluster: &LocalCluster) -> Result<(), CliError> {
    let stopped = || CliError::new("the cluster is stopped: start it with `gregor cluster start`");
    cluster.is_running().then_some(()).ok_or_else(stopped)
}

/// Says what a step waits for if it is slow.
pub(super) async fn waiting_for<T>(what: &str, step: impl Future<Output = T>) -> T {
    let mut step = pin!(Box::pin(step));
    if let Ok(output) = time::timeout(NOTICE_DELAY, &mut step).await {
        return output;
    }
    eprintln!("waiting for {what}");
    step.await
}

fn report(selected: &[i32], affected: &[i32], outcome: &str) {
    for id in selected {
        println!("node {id} {}", if affected.contains(id) { outcome } else { "was not running" });
    }
}

pub(super) async fn kill(cluster: &LocalCluster, selector: &SelectorArgs) -> Result<(), CliError> {
    let ids = selector.resolve(cluster).await?;
    report(&ids, &cluster.kill_all(&ids).await?, "was killed");
    Ok(())
}

pub(super) async fn pause(cluster: &LocalCluster, selector: &SelectorArgs) -> Result<(), CliError> {
    let ids = selector.resolve(cluster).await?;
    report(&ids, &cluster.pause_all(&ids).await?, "is paused until `gregor cluster heal`");
    Ok(())
}

/// Injects a network fault, which leaves the nodes in the `state`.
pub(super) async fn cut(
    cluster: &LocalCluster,
    selector: &SelectorArgs,
    fault: FaultKind,
    state: &str,
) -> Result<(), CliError> {
    if !cluster.has_proxy() {
        let advice = "run `gregor cluster stop`, and then `gregor cluster start --faults`";
        return Err(CliError::new(format!("{fault} needs the proxy: {advice}")));
    }
    let ids = selector.resolve(cluster).await?;
    require_running(cluster)?;
    detached::ensure_running(cluster).await?.inject(fault, &ids).await?;
    report(&ids, &ids, &format!("is {state} until `gregor cluster heal`"));
    Ok(())
}

pub(super) async fn restart(cluster: &LocalCluster, selector: &SelectorArgs) -> Result<(), CliError> {
    restart_together(cluster, &selector.resolve(cluster).await?).await
}

async fn restart_together(cluster: &LocalCluster, ids: &[i32]) -> Result<(), CliError> {
    detached::ensure_running(cluster).await?;
    waiting_for(&format!("node {} to shut down", comma_list(ids)), cluster.stop_all(ids)).await?;
    for id in ids {
        cluster.start(*id).await?;
    }
    let states = cluster.states().await;
    let what = format!("node {} to serve", comma_list(ids));
    let served = waiting_for(&what, cluster.wait_for_restarted(ids, &states)).await?;
    for id in ids {
        let state = if served.contains(id) { "" } else { ", and waits for a majority of the controllers" };
        println!("node {id} is running{state}");
    }
    Ok(())
}

/// Restarts dedicated controllers first. After each node it waits for an active controller and a full ISR on every
/// partition, so that no partition loses more than one replica at a time.
pub(super) async fn rolling_restart(cluster: &LocalCluster, selector: &SelectorArgs) -> Result<(), CliError> {
    let mut ids = selector.resolve(cluster).await?;
    if let Some((id, state)) = cluster.states().await.into_iter().find(|(_, state)| *state != NodeState::Running) {
        let advice = "a rolling restart needs all nodes: run `gregor cluster heal` first";
        return Err(CliError::new(format!("node {id} is {}, and {advice}", state.name())));
    }
    ids.sort_by_key(|id| cluster.node(*id).is_ok_and(|node| node.is_broker()));
    let supervisor = detached::ensure_running(cluster).await?;
    let started_at = time::now();
    waiting_for("all replicas to be in sync", supervisor.wait_until_in_sync()).await?;
    for (index, id) in ids.iter().enumerate() {
        restart_together(cluster, &[*id]).await?;
        waiting_for("all replicas to be in sync", supervisor.wait_until_in_sync()).await?;
        let seconds = started_at.elapsed().as_secs_f64();
        eprintln!("t+{seconds:.1}s  {} of {} nodes restarted, all replicas in sync", index + 1, ids.len());
    }
    Ok(())
}

pub(super) async fn heal(cluster: &LocalCluster) -> Result<(), CliError> {
    let supervisor = detached::ensure_running(cluster).await?;
    for (id, state) in cluster.states().await.into_iter().filter(|(_, state)| *state != NodeState::Running) {
        cluster.start(id).await?;
        println!("node {id} was {}", state.name());
    }
    waiting_for("all replicas to be in sync", supervisor.heal()).await?;
    println!("all nodes are running, and all replicas are in sync");
    Ok(())
}

pub(super) async fn add(cluster: &LocalCluster, rack: Option<&str>) -> Result<(), CliError> {
    require_running(cluster)?;
    let supervisor = detached::ensure_running(cluster).await?;
    let added = waiting_for("the new broker to join", supervisor.add_broker(rack)).await?;
    for node in LocalCluster::open(cluster.folder())?.brokers().filter(|node| added.contains(&node.id)) {
        let rack = node.rack.as_ref().map(|rack| format!(" in rack {rack}")).unwrap_or_default();
        let address = node.address().unwrap_or_default();
        println!("node {} is running at {address}{rack}; it gets partitions of new topics", node.id);
    }
    Ok(())
}

pub(super) async fn stop(cluster: &LocalCluster, selector: &SelectorArgs) -> Result<(), CliError> {
    let ids = selector.resolve(cluster).await?;
    report(&ids, &waiting_for("the nodes to shut down", cluster.stop_all(&ids)).await?, "stopped");
    if !cluster.is_running() {
        detached::stop(cluster)?;
    }
    Ok(())
}

pub(super) async fn purge(cluster: &LocalCluster) -> Result<(), CliError> {
    if cluster.is_temporary {
        return Err(CliError::new("this cluster belongs to a test run, which deletes it when it ends"));
    }
    detached::stop(cluster)?;
    cluster.kill_all(&cluster.ids()).await?;
    cluster.delete()?;
    println!("deleted the cluster in {}", cluster.folder().display());
    Ok(())
}
