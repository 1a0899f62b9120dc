//! The selector of the subcommands of `gregor cluster`, and those that heal, add, stop and delete nodes.

use crate::output::CliError;
use runtime::time;
use scenario::{ClusterView, NodeSelector};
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
    /// Returns another selector with the same group and transactional id.
    pub(super) fn with_selector(self, selector: String) -> Self {
        Self { selector: vec![selector], ..self }
    }

    /// Returns the selected nodes; all without a selector.
    ///
    /// # Errors
    /// The selector is invalid or matches no node, or a node runs in another PID namespace.
    pub async fn resolve(&self, cluster: &LocalCluster) -> Result<Vec<i32>, CliError> {
        cluster.check_nodes_are_local()?;
        let are_ids = self.selector.iter().all(|word| word.parse::<i32>().is_ok());
        let text =
            if self.selector.is_empty() { "all".into() } else { self.selector.join(if are_ids { "," } else { " " }) };
        let selector = text.parse::<NodeSelector>().map_err(CliError::usage)?;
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

pub(super) fn require_running(cluster: &LocalCluster) -> Result<(), CliError> {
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

pub(super) fn report(selected: &[i32], affected: &[i32], outcome: &str) {
    for id in selected {
        println!("node {id} {}", if affected.contains(id) { outcome } else { "was not running" });
    }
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
