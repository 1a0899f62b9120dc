//! The processes of the nodes. Their state is in pid files and in the operating system, so the command line and the
//! supervisor can both start and signal them.

use super::LocalCluster;
use crate::{
    ControlClient, NodeState, PortHolder, SupervisorError, daemon, files,
    identity::{self, ClusterProcess, ClusterRole},
    proxy::SlowLink,
    wait_until,
};
use client::{ClientError, Connection};
use collections::SortedMap;
use futures_util::future::try_join_all;
use metadata::config::{Properties, PropertyOrigin};
use node::{Node, NodeConfig};
use protocol::messages::DescribeClusterRequest;
use runtime::{disk::Disk, net::Stream, task};
use rustix::process::{Pid, Signal, kill_process};
use scenario::FIRST_CONTROLLER;
use std::{
    ffi::OsString,
    fs::{File, TryLockError},
    path::Path,
    time::Duration,
};
use sysinfo::ProcessesToUpdate;

/// The time that a node has to start accepting connections, and to exit.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// The file in a node's directory that is locked while the node runs.
const LOCK_FILE: &str = ".lock";
/// The files in a node's directory with the id of its latest process, and of the latest that was asked to shut down.
const PID_FILE: &str = "pid";
const STOPPED_FILE: &str = "stopped.pid";

impl LocalCluster {
    /// Returns the process id of a node, or `None` if it is not running.
    pub fn pid(&self, id: i32) -> Option<Pid> {
        Some(self.process(id)?.pid)
    }

    /// Returns whether a node's process is stopped by SIGSTOP.
    pub fn is_paused(&self, id: i32) -> bool {
        self.process_state(id) == NodeState::Paused
    }

    pub(crate) fn process_state(&self, id: i32) -> NodeState {
        match self.process(id) {
            None => NodeState::Down,
            Some(process) if process.is_paused => NodeState::Paused,
            Some(_) => NodeState::Running,
        }
    }

    /// Returns the state of each node. Asks the supervisor about the network faults, if there can be any.
    pub async fn states(&self) -> SortedMap<i32, NodeState> {
        let supervisor = self.control_address().filter(|_| self.has_proxy()).map(ControlClient::new);
        if let Some(supervisor) = supervisor
            && let Ok(states) = supervisor.states().await
        {
            return states;
        }
        self.nodes.iter().map(|node| (node.id, self.process_state(node.id))).collect()
    }

    /// Returns the links that have a delay. A supervisor that does not respond forwards nothing, and so has none.
    pub async fn slow_links(&self) -> Vec<SlowLink> {
        match self.control_address().filter(|_| self.has_proxy()) {
            Some(address) => ControlClient::new(address).slow_links().await.unwrap_or_default(),
            None => Vec::new(),
        }
    }

    /// Returns whether a node's latest process has been asked to shut down, which one that was killed has not.
    pub fn was_stopped(&self, id: i32) -> bool {
        self.read_pid(id, STOPPED_FILE).is_some_and(|stopped: u32| Some(stopped) == self.read_pid(id, PID_FILE))
    }

    fn read_pid<T: std::str::FromStr>(&self, id: i32, file: &str) -> Option<T> {
        files::read_text(&self.node_folder(id).join(file)).ok()?.trim().parse().ok()
    }

    fn process(&self, id: i32) -> Option<ClusterProcess> {
        let pid = self.read_pid(id, PID_FILE)?;
        identity::find(self.folder(), ClusterRole::Node(id), pid)
    }

    /// Fails if a node whose directory is locked, and which is therefore running, is not among this system's processes.
    ///
    /// # Errors
    /// Names the first such node.
    pub fn check_nodes_are_local(&self) -> Result<(), SupervisorError> {
        let is_locked = |id: &i32| {
            let file = File::open(self.node_folder(*id).join(LOCK_FILE));
            file.is_ok_and(|file| matches!(file.try_lock(), Err(TryLockError::WouldBlock)))
        };
        identity::retry_after_exit(|| {
            let unseen = self.ids().into_iter().filter(|id| self.pid(*id).is_none()).find(is_locked);
            unseen.map_or(Ok(()), |id| Err(identity::runs_elsewhere(&format!("node {id}"), self.folder())))
        })
    }

    /// Locks a node's directory for as long as any process has the returned empty file open.
    pub(super) fn lock_node_folder(&self, id: i32) -> Result<File, SupervisorError> {
        let path = self.node_folder(id).join(LOCK_FILE);
        let file = files::append(&path)?;
        file.lock_shared().map(|()| file).map_err(files::at(&path))
    }

    /// Starts a node's process, which outlives this one. Returns false if the node is running already.
    ///
    /// # Errors
    /// Its properties are invalid, its directories cannot be formatted, or the process cannot be started.
    pub async fn start(&self, id: i32) -> Result<bool, SupervisorError> {
        // The lock keeps two commands from starting the same node. It needs a descriptor that the node does not get.
        let lock = files::append(&self.log_file(id))?;
        let _lock = task::blocking(move || lock.lock().map(|()| lock)).await??;
        if self.pid(id).is_some() {
            return Ok(false);
        }
        let program: Vec<OsString> = match &self.kafka {
            Some(kafka) => kafka.server_command(&self.node_folder(id)),
            None => {
                self.format(id).await?;
                vec![crate::program()?.into(), "server".into(), "--config".into()]
            }
        };
        let log = files::append(&self.log_file(id))?;
        let mut command = daemon::command(&program[0]);
        command.args(&program[1..]).arg(self.properties_file(id)).current_dir(self.working_directory());
        // The node inherits the lock with its standard input, whatever its roles and its program are.
        command.stdin(self.lock_node_folder(id)?).stdout(log.try_clone()?).stderr(log);
        // A node would take the variables of a shell or a test, which are meant for clients, as properties.
        let is_for_clients = |name: &OsString| name.as_encoded_bytes().starts_with(b"KAFKA_");
        for name in std::env::vars_os().map(|(name, _)| name).filter(is_for_clients) {
            command.env_remove(name);
        }
        let mut child = command.spawn().map_err(files::at(Path::new(command.get_program())))?;
        files::write(&self.node_folder(id).join(PID_FILE), &format!("{}\n", child.id()))?;
        let pid = sysinfo::Pid::from_u32(child.id());
        task::spawn_detached_thread("node-reaper", move || drop(child.wait()))?;
        // A process has no command line during `exec`, so it would look down for a moment.
        let has_started = || async { Ok(if is_launching(pid) { Err(String::new()) } else { Ok(()) }) };
        wait_until(START_TIMEOUT, has_started).await.ok();
        Ok(true)
    }

    /// Formats in this process, because every user of the host could read the passwords in a command line.
    async fn format(&self, id: i32) -> Result<(), SupervisorError> {
        let failed = |error: String| SupervisorError::failed(format!("node {id} cannot start: {error}"));
        let mut properties = Properties::new();
        for (key, value) in self.read_properties(id)? {
            properties.set(&key, &value, PropertyOrigin::File).map_err(|error| failed(error.to_string()))?;
        }
        let config = NodeConfig::parse(properties, "localhost").map_err(|error| failed(error.to_string()))?;
        let node = Node::new(config, |path| Disk::real_unchecked(self.working_directory().join(path)));
        let users = self.security().scram_users()?;
        let options = node::FormatOptions { users, ..node::FormatOptions::unless_formatted() };
        Box::pin(node.format(&self.cluster_id, &options)).await.map(drop).map_err(|error| failed(error.to_string()))
    }

    /// Starts the nodes that are down, and waits until they serve and every broker knows all brokers, so that a topic
    /// with a replica on each can be created right away.
    ///
    /// # Errors
    /// Those of [`Self::start`] and [`Self::wait_ready`].
    pub async fn start_all(&self) -> Result<(), SupervisorError> {
        let ids = self.ids();
        try_join_all(ids.iter().map(|id| self.start(*id))).await?;
        let brokers = self.brokers().count();
        try_join_all(ids.iter().map(|id| self.wait_for_brokers(*id, brokers))).await.map(drop)
    }

    /// Waits until a node serves its client listener, or its controller listener if it is not a broker.
    ///
    /// # Errors
    /// The process exits or is not ready in time, or another cluster has its port.
    pub async fn wait_ready(&self, id: i32) -> Result<(), SupervisorError> {
        self.wait_for_brokers(id, 0).await
    }

    /// Like [`Self::wait_ready`], for those of the nodes that can reach a majority of the controllers. A broker serves
    /// only once a controller has let it in. Returns the nodes that serve.
    ///
    /// # Errors
    /// Those of [`Self::wait_ready`].
    pub async fn wait_for_restarted(
        &self,
        ids: &[i32],
        states: &SortedMap<i32, NodeState>,
    ) -> Result<Vec<i32>, SupervisorError> {
        let mut served = ids.to_vec();
        served.retain(|id| match states.get(id) {
            Some(NodeState::Down) => true,
            state => self.has_quorum(states) && state != Some(&NodeState::Isolated),
        });
        try_join_all(served.iter().map(|id| self.wait_ready(*id))).await?;
        Ok(served)
    }

    pub(crate) fn has_quorum(&self, states: &SortedMap<i32, NodeState>) -> bool {
        let voters = self.controllers().filter(|it| states.get(&it.id).copied().is_some_and(NodeState::is_connected));
        2 * voters.count() > self.controllers().count()
    }

    async fn wait_for_brokers(&self, id: i32, brokers: usize) -> Result<(), SupervisorError> {
        let node = self.node(id)?;
        let log = self.log_file(id);
        let (port, options) = match node.is_broker() {
            true => (node.kafka_port, self.client_options()?.connection),
            false => (node.controller_port + node.behind, self.controller_options()?),
        };
        let count_brokers = || async {
            let connection = Connection::connect(&format!("127.0.0.1:{port}"), options.clone()).await?;
            if !node.is_broker() {
                return Ok(Some(brokers));
            }
            let described = connection.call(&DescribeClusterRequest::default()).await?;
            Ok((described.cluster_id.as_str() == self.cluster_id).then_some(described.brokers.len()))
        };
        let check = || async {
            // A broker holds connections until it is ready.
            let counted = runtime::time::timeout(Duration::from_secs(1), Box::pin(count_brokers())).await;
            match counted {
                Ok(Ok(Some(count))) if count >= brokers => Ok(Ok(())),
                Ok(Ok(Some(_))) => Ok(Err(format!("node {id} does not know all brokers: see {}", log.display()))),
                Ok(Ok(None)) => Err(SupervisorError::conflict(match PortHolder::find_other(port, self.folder()) {
                    Some(holder) => holder.describe(port),
                    None => format!("port {port} is in use by another cluster"),
                })),
                Ok(Err(error @ ClientError::Authentication { .. })) => {
                    Err(SupervisorError::failed(format!("node {id}, or another cluster on its port: {error}")))
                }
                _ if self.has_exited(id).await => Err(SupervisorError::failed(format!(
                    "node {id} exited: {} (see {})",
                    files::last_line(&log),
                    log.display()
                ))),
                _ => Ok(Err(format!("node {id} is not ready: see {}", log.display()))),
            }
        };
        wait_until(START_TIMEOUT, check).await
    }

    /// Returns whether a node's process is gone. A process that replaces itself, as Java can, has no command line for a
    /// moment, so this looks for a while.
    pub async fn has_exited(&self, id: i32) -> bool {
        wait_until(Duration::from_millis(300), || async { Ok(self.pid(id).ok_or_else(String::new)) }).await.is_err()
    }

    /// Resumes a paused node with SIGCONT. Returns false if it is not running.
    pub fn resume(&self, id: i32) -> bool {
        self.signal(id, Signal::CONT)
    }

    pub(super) fn signal(&self, id: i32, signal: Signal) -> bool {
        self.pid(id).is_some_and(|pid| kill_process(pid, signal).is_ok())
    }

    /// Kills nodes at the same time, and waits until their ports refuse connections. Returns those that were running.
    ///
    /// # Errors
    /// A node does not exit in time.
    pub async fn kill_all(&self, ids: &[i32]) -> Result<Vec<i32>, SupervisorError> {
        let killed: Vec<i32> = ids.iter().copied().filter(|id| self.signal(*id, Signal::KILL)).collect();
        try_join_all(killed.iter().map(|id| self.wait_for_exit(*id))).await?;
        Ok(killed)
    }

    /// Pauses nodes, and waits until the signal has arrived. Returns those that are running.
    ///
    /// # Errors
    /// A node does not stop in time.
    pub async fn pause_all(&self, ids: &[i32]) -> Result<Vec<i32>, SupervisorError> {
        let paused: Vec<i32> = ids.iter().copied().filter(|id| self.signal(*id, Signal::STOP)).collect();
        let check = || async {
            let running = paused.iter().find(|id| self.process_state(**id) == NodeState::Running);
            Ok(running.map_or(Ok(()), |id| Err(format!("node {id} is still running"))))
        };
        wait_until(STOP_TIMEOUT, check).await?;
        Ok(paused)
    }

    /// Stops a node gracefully with SIGTERM and waits until it exits. Returns false if it was not running.
    ///
    /// # Errors
    /// The node does not exit in time.
    pub async fn stop(&self, id: i32) -> Result<bool, SupervisorError> {
        if let Some(pid) = self.pid(id) {
            // A full disk must not keep a node from stopping. The console then takes it for killed.
            files::write(&self.node_folder(id).join(STOPPED_FILE), &format!("{}\n", pid.as_raw_nonzero())).ok();
        }
        let was_running = self.signal(id, Signal::TERM);
        if was_running {
            self.resume(id);
            self.wait_for_exit(id).await?;
        }
        Ok(was_running)
    }

    /// Stops nodes gracefully, and returns those that were running. Brokers stop together, because the last of a
    /// sequence would have nowhere to move its partitions. Dedicated controllers follow, because brokers need them.
    ///
    /// # Errors
    /// A node does not exit in time.
    pub async fn stop_all(&self, ids: &[i32]) -> Result<Vec<i32>, SupervisorError> {
        let running: Vec<i32> = ids.iter().copied().filter(|id| self.pid(*id).is_some()).collect();
        let (brokers, controllers): (Vec<i32>, Vec<i32>) = running.iter().partition(|id| **id < FIRST_CONTROLLER);
        for nodes in [brokers, controllers] {
            try_join_all(nodes.into_iter().map(|id| self.stop(id))).await?;
        }
        Ok(running)
    }

    /// Returns the order in which a rolling restart takes these nodes: dedicated controllers first.
    ///
    /// # Errors
    /// A node of the cluster has a fault, so its replicas would never be in sync.
    pub fn rolling_order(&self, ids: &[i32], states: &SortedMap<i32, NodeState>) -> Result<Vec<i32>, SupervisorError> {
        if let Some((id, state)) = states.iter().find(|(_, state)| **state != NodeState::Running) {
            let advice = "a rolling restart needs all nodes: run `gregor cluster heal` first";
            return Err(SupervisorError::conflict(format!("node {id} is {}, and {advice}", state.name())));
        }
        let mut order = ids.to_vec();
        order.sort_by_key(|id| self.node(*id).is_ok_and(|node| node.is_broker()));
        Ok(order)
    }

    /// Checks that the cluster has the proxy, which the fault with this name needs.
    ///
    /// # Errors
    /// Says how to start the cluster with one.
    pub fn require_proxy(&self, fault: &str) -> Result<(), SupervisorError> {
        if !self.has_proxy() {
            let advice = "run `gregor cluster stop`, and then `gregor cluster start --faults`";
            return Err(SupervisorError::conflict(format!("{fault} needs the proxy: {advice}")));
        }
        Ok(())
    }

    /// A process loses its command line before it closes its sockets. A connection also makes the proxy close its port.
    async fn wait_for_exit(&self, id: i32) -> Result<(), SupervisorError> {
        let node = self.node(id)?;
        let ports: Vec<u16> = node.listening_ports().chain(node.advertised_ports()).collect();
        let check = || async {
            let mut is_alive = self.pid(id).is_some();
            for port in &ports {
                is_alive = is_alive || Stream::connect(&format!("127.0.0.1:{port}")).await.is_ok();
            }
            Ok(if is_alive { Err(format!("node {id} has not stopped")) } else { Ok(()) })
        };
        wait_until(STOP_TIMEOUT, check).await
    }
}

/// Returns whether the process exists and has no command line yet.
fn is_launching(pid: sysinfo::Pid) -> bool {
    let system = identity::load_processes(ProcessesToUpdate::Some(&[pid]));
    system.process(pid).is_some_and(|process| process.cmd().is_empty())
}

/// Kills the nodes of the cluster in `folder` without its files, which may be missing. Returns whether it found any.
pub(crate) fn kill_all_in(folder: &Path) -> bool {
    kill_in(folder, |_| true)
}

/// Like [`kill_all_in`], for the nodes whose process id `is_selected`.
pub(crate) fn kill_in(folder: &Path, is_selected: impl Fn(Pid) -> bool) -> bool {
    let nodes = identity::find_all(folder).into_iter().filter(|process| process.role != ClusterRole::Supervisor);
    nodes.filter(|node| is_selected(node.pid) && kill_process(node.pid, Signal::KILL).is_ok()).count() > 0
}
