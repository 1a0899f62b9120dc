//! The processes of a run, and what its steps have done to them.

use client::Cluster;
use collections::SortedSet;
use runtime::sync::AsyncMutex;
use std::sync::Arc;
use supervisor::{LocalCluster, Supervisor};

/// Starts, kills and pauses the nodes. Clones share them.
#[derive(Clone)]
pub struct Nodes {
    /// The nodes' ports, directories and process ids.
    pub cluster: Arc<LocalCluster>,
    /// The owner of the proxy.
    pub supervisor: Arc<Supervisor>,
    /// Locked while a node is started or killed, so that two steps cannot act on the same one.
    state: Arc<AsyncMutex<NodesState>>,
}

#[derive(Default)]
struct NodesState {
    killed: SortedSet<i32>,
    paused: SortedSet<i32>,
}

impl Nodes {
    /// Takes the nodes that a supervisor has now.
    pub fn new(supervisor: &Arc<Supervisor>) -> Self {
        Self { cluster: supervisor.cluster(), supervisor: supervisor.clone(), state: Arc::default() }
    }

    /// Returns a client that may do everything, and that the faults affect like any other.
    ///
    /// # Errors
    /// The cluster's credentials cannot be read.
    pub fn client(&self) -> Result<Cluster, String> {
        let mut options = self.cluster.client_options().map_err(|error| error.message)?;
        options.connection.client_id = "gregor".into();
        Ok(Cluster::new(options))
    }

    /// Starts a node, unless it is running. Returns whether it was down.
    ///
    /// # Errors
    /// The process cannot be started, or the run has ended.
    pub async fn start(&self, id: i32) -> Result<bool, String> {
        let _state = self.state.lock().await;
        Ok(!self.supervisor.start_nodes(&[id]).await.map_err(|error| error.message)?.is_empty())
    }

    /// Kills the nodes at the same time, and waits until they have exited. Returns those that were running.
    ///
    /// # Errors
    /// A node does not exit.
    pub async fn kill(&self, ids: &[i32]) -> Result<Vec<i32>, String> {
        let mut state = self.state.lock().await;
        let killed = self.cluster.kill_all(ids).await.map_err(|error| error.message)?;
        state.killed.extend(&killed);
        state.paused.retain(|id| !killed.contains(id));
        Ok(killed)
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
    pub async fn killed(&self) -> SortedSet<i32> {
        self.state.lock().await.killed.clone()
    }
}
