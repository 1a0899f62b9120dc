//! The processes of a run, which are those of gregor or of Apache Kafka.

use super::{TICK, kafka::KafkaInstallation, limits::is_known_to_kafka};
use crate::{local_cluster::LocalCluster, output::CliError};
use runtime::{sync::AsyncMutex, time};
use sim::scenario::ClusterSpec;
use std::{collections::BTreeSet, path::Path, sync::Arc, time::Duration};

/// How long a process may be invisible while it starts: it has no command line during `exec`.
const EXEC_TIME: Duration = Duration::from_millis(100);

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
        Ok(Self { cluster: Arc::new(cluster), kafka: kafka.map(Arc::new), state: Arc::default() })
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
        while killed.iter().any(|id| self.cluster.pid(*id).is_some()) {
            time::sleep(TICK).await;
        }
        killed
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
    }
}
