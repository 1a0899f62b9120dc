//! The processes of a run, which are those of gregor or of Apache Kafka.

use super::{TICK, kafka::KafkaInstallation, limits::is_known_to_kafka};
use crate::{local_cluster::LocalCluster, output::CliError};
use runtime::{sync::AsyncMutex, time};
use sim::scenario::ClusterSpec;
use std::{
    collections::BTreeSet,
    os::unix::process::CommandExt,
    path::Path,
    process::{Child, Command, Stdio},
    sync::Arc,
    time::Duration,
};

/// How long a process may be invisible while it starts: it has no command line during `exec`.
const EXEC_TIME: Duration = Duration::from_millis(100);

/// Kills the nodes in the directory `$0` when its input ends, which it does however this process dies. A pid may have
/// been reused, so the command line must name the directory.
const WATCHDOG: &str =
    r#"read -r _; for pid in $(cat "$0"/*/pid); do grep -qF "$0" /proc/$pid/cmdline && kill -9 $pid; done"#;

/// Starts and kills the nodes. Clones share them.
#[derive(Clone)]
pub struct Nodes {
    /// The nodes' ports, directories and process ids.
    pub cluster: Arc<LocalCluster>,
    kafka: Option<Arc<KafkaInstallation>>,
    /// Locked while a node is started or killed, so that two steps cannot start the same one.
    state: Arc<AsyncMutex<NodesState>>,
}

#[derive(Default)]
struct NodesState {
    killed: BTreeSet<i32>,
    paused: BTreeSet<i32>,
    /// Runs [`WATCHDOG`].
    watchdog: Option<Child>,
    is_destroyed: bool,
}

impl Nodes {
    /// Writes the nodes' files into an empty directory. With `kafka`, they are nodes of that installation.
    ///
    /// # Errors
    /// The directory cannot be written, or Kafka rejects a property.
    pub async fn create(
        folder: &Path,
        spec: &ClusterSpec,
        base_port: u16,
        kafka: Option<KafkaInstallation>,
    ) -> Result<Self, CliError> {
        let is_known = |name: &str| kafka.is_none() || is_known_to_kafka(name);
        let cluster = LocalCluster::create_behind_proxy(folder, spec, base_port, is_known).await?;
        if let Some(kafka) = &kafka {
            for node in &cluster.nodes {
                kafka.format(&cluster.node_folder(node.id), &cluster.cluster_id).await?;
            }
        }
        let mut shell = Command::new("sh");
        shell.process_group(0).args(["-c", WATCHDOG]).arg(folder.canonicalize()?);
        let watchdog = Some(shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
        let state = Arc::new(AsyncMutex::new(NodesState { watchdog, ..NodesState::default() }));
        Ok(Self { cluster: Arc::new(cluster), kafka: kafka.map(Arc::new), state })
    }

    /// Starts a node, unless it is running. Returns whether it was down.
    ///
    /// # Errors
    /// The process cannot be started.
    pub async fn start(&self, id: i32) -> Result<bool, String> {
        let state = self.state.lock().await;
        if state.is_destroyed || self.cluster.pid(id).is_some() {
            return Ok(false);
        }
        let started = match &self.kafka {
            Some(kafka) => self.cluster.launch(id, &kafka.server_command(&self.cluster.node_folder(id))),
            None => self.cluster.start(id).await,
        };
        started.map_err(|error| error.message)?;
        time::sleep(EXEC_TIME).await;
        Ok(true)
    }

    /// Kills the nodes at the same time, and waits until they have exited. Returns those that were running.
    pub async fn kill(&self, ids: &[i32]) -> Vec<i32> {
        let mut state = self.state.lock().await;
        let killed: Vec<i32> = ids.iter().copied().filter(|id| self.cluster.kill(*id)).collect();
        state.killed.extend(&killed);
        state.paused.retain(|id| !killed.contains(id));
        while killed.iter().any(|id| self.cluster.pid(*id).is_some()) {
            time::sleep(TICK).await;
        }
        killed
    }

    /// Pauses the nodes. Returns those that were running, and not paused already.
    pub async fn pause(&self, ids: &[i32]) -> Vec<i32> {
        let mut state = self.state.lock().await;
        let paused: Vec<i32> =
            ids.iter().copied().filter(|id| !state.paused.contains(id) && self.cluster.pause(*id)).collect();
        state.paused.extend(&paused);
        paused
    }

    /// Resumes paused nodes.
    pub async fn resume(&self, ids: &[i32]) {
        let mut state = self.state.lock().await;
        for id in ids {
            state.paused.remove(id);
            self.cluster.resume(*id);
        }
    }

    /// Returns the nodes that have been killed at least once.
    pub async fn killed(&self) -> BTreeSet<i32> {
        self.state.lock().await.killed.clone()
    }

    /// Returns the ids of all nodes.
    pub fn ids(&self) -> Vec<i32> {
        self.cluster.nodes.iter().map(|node| node.id).collect()
    }

    /// Kills all nodes for good: a step that is still in progress cannot start them again.
    pub async fn destroy(&self) {
        self.state.lock().await.is_destroyed = true;
        self.kill(&self.ids()).await;
        if let Some(mut watchdog) = self.state.lock().await.watchdog.take() {
            watchdog.kill().and_then(|()| watchdog.wait()).ok();
        }
    }
}
