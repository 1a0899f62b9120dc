//! A cluster of real node processes on this host. Each node has a subdirectory with its properties, log and pid file.

#[cfg(feature = "simulation")]
mod proxied;

use crate::{
    commands::server,
    local_security::{LocalSecurity, SecurityFlags},
    node_process,
    output::CliError,
    processes, properties,
};
use client::{ClientError, cluster::ClusterOptions};
use node::random_cluster_id;
use protocol::messages::DescribeClusterRequest;
use runtime::{
    disk::{Disk, OpenMode},
    time,
};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use serde::{Deserialize, Serialize};
use std::{
    ffi::OsString,
    fmt,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};
use sysinfo::{ProcessRefreshKind, UpdateKind};

/// DescribeCluster's `EndpointType` for controllers (KIP-919).
const CONTROLLER_ENDPOINTS: i8 = 2;
const STATE_FILE: &str = "cluster.json";
/// The time that a node has to start accepting connections.
const START_SECONDS_MAX: u64 = 30;
const STOP_SECONDS_MAX: u64 = 30;

/// The id of the first dedicated controller, as in the simulator.
const FIRST_CONTROLLER_ID: i32 = 101;

/// The value of `process.roles`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ProcessRoles {
    /// A broker and a controller in one process.
    #[default]
    #[serde(rename = "broker,controller")]
    Combined,
    /// A broker only; the controllers are other nodes.
    #[serde(rename = "broker")]
    Broker,
    /// A dedicated controller.
    #[serde(rename = "controller")]
    Controller,
}

impl ProcessRoles {
    /// Returns the value as it is written in `process.roles`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Combined => "broker,controller",
            Self::Broker => "broker",
            Self::Controller => "controller",
        }
    }
}

/// The id, roles and ports of one node of a local cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LocalNode {
    /// The value of `node.id`.
    pub id: i32,
    /// The value of `process.roles`.
    #[serde(default)]
    pub roles: ProcessRoles,
    /// The port of the client listener; 0 for a dedicated controller.
    pub kafka_port: u16,
    /// The port of the inter-broker listener; 0 for a dedicated controller.
    pub replication_port: u16,
    /// The port of the controller listener; 0 for a node that is only a broker.
    pub controller_port: u16,
    /// The HTTP port for metrics and health checks.
    #[serde(default)]
    pub http_port: u16,
    /// The offset of the listening ports from the advertised ports, on which a proxy listens; 0 without a proxy.
    #[serde(default)]
    pub behind: u16,
}

impl LocalNode {
    /// Returns whether the node has the broker role.
    pub fn is_broker(&self) -> bool {
        self.roles != ProcessRoles::Controller
    }

    /// Returns whether the node is a voter in the controller quorum.
    pub fn is_controller(&self) -> bool {
        self.roles != ProcessRoles::Broker
    }

    /// Asks this controller, not through the proxy, which controller is active. Returns `None` if it is unreachable or
    /// does not know.
    pub async fn known_controller(&self) -> Option<i32> {
        let address = format!("127.0.0.1:{}", self.controller_port + self.behind);
        let connection = client::Connection::connect(&address, options()).await.ok()?;
        let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLER_ENDPOINTS);
        Some(connection.call(&request).await.ok()?.controller_id.0).filter(|id| *id >= 0)
    }

    /// Returns the properties of a node of `gregor cluster start`.
    fn properties(&self, cluster: &LocalCluster) -> String {
        let replicas = cluster.brokers().count().min(3);
        let min_isr = if replicas > 2 { 2 } else { 1 };
        format!(
            "{}log.dirs={}\ngregor.http.listener=127.0.0.1:{}\n\
             default.replication.factor={replicas}\nmin.insync.replicas={min_isr}\n\
             transaction.state.log.replication.factor={replicas}\ntransaction.state.log.min.isr={min_isr}\n\
             offsets.topic.replication.factor={replicas}\ngroup.initial.rebalance.delay.ms=0\n",
            self.network_properties(cluster),
            cluster.node_folder(self.id).join("data").display(),
            self.http_port,
        )
    }

    /// Returns the properties with the node's id, its roles, its listeners and the voters.
    fn network_properties(&self, cluster: &LocalCluster) -> String {
        let Self { id, kafka_port, replication_port, controller_port, behind, .. } = self;
        let voter = |node: &LocalNode| format!("{}@127.0.0.1:{}", node.id, node.controller_port);
        let voters: Vec<_> = cluster.controllers().map(voter).collect();
        let (mut listeners, mut advertised, protocol) = (Vec::new(), Vec::new(), cluster.security.protocol().name());
        let mut text = format!("process.roles={}\nnode.id={id}\n", self.roles.name());
        if self.is_broker() {
            let replication = |port| format!("REPLICATION://127.0.0.1:{port}");
            advertised.extend([format!("{protocol}://localhost:{kafka_port}"), replication(*replication_port)]);
            let client = format!("{protocol}://127.0.0.1:{}", kafka_port + behind);
            listeners.extend([client, replication(replication_port + behind)]);
        }
        if self.is_controller() {
            let controller = |port| format!("CONTROLLER://127.0.0.1:{port}");
            listeners.push(controller(controller_port + behind));
            // Kafka's quorum leader tells the other nodes this address, which must not lead past the proxy.
            advertised.extend((*behind > 0).then(|| controller(*controller_port)));
        }
        if !advertised.is_empty() {
            text += &format!("advertised.listeners={}\n", advertised.join(","));
        }
        text += &properties::format(&cluster.security().node_properties());
        text + &format!(
            "listeners={}\n\
             listener.security.protocol.map={protocol}:{protocol},REPLICATION:{protocol},CONTROLLER:PLAINTEXT\n\
             inter.broker.listener.name=REPLICATION\ncontroller.listener.names=CONTROLLER\n\
             controller.quorum.voters={}\n",
            listeners.join(","),
            voters.join(","),
        )
    }
}

/// The number of brokers and dedicated controllers in a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterSize {
    /// The number of brokers.
    pub brokers: i32,
    /// The number of dedicated controllers, or `None` if the brokers are also the controllers.
    pub controllers: Option<i32>,
}

impl ClusterSize {
    /// Assigns ids and ports to the nodes, 1000 ports apart. The controller port is one above the client port of the
    /// same index, for both dedicated and combined controllers.
    fn nodes(self, base_port: u16) -> Result<Vec<LocalNode>, std::num::TryFromIntError> {
        let port = |index: i32, offset: i32| u16::try_from(i32::from(base_port) + 1000 * index + offset);
        let roles = if self.controllers.is_some() { ProcessRoles::Broker } else { ProcessRoles::Combined };
        let broker = |index: i32| {
            let controller_port = if roles == ProcessRoles::Combined { port(index, 1)? } else { 0 };
            let (kafka_port, replication_port) = (port(index, 0)?, port(index, -1)?);
            // The default base port gives the default HTTP port, 9644.
            let http_port = port(index, 552)?;
            Ok(LocalNode { id: index + 1, roles, kafka_port, replication_port, controller_port, http_port, behind: 0 })
        };
        let controller = |index: i32| {
            let (id, roles) = (FIRST_CONTROLLER_ID + index, ProcessRoles::Controller);
            let (controller_port, http_port) = (port(index, 1)?, port(index, 553)?);
            Ok(LocalNode { id, roles, kafka_port: 0, replication_port: 0, controller_port, http_port, behind: 0 })
        };
        (0..self.brokers).map(broker).chain((0..self.controllers.unwrap_or(0)).map(controller)).collect()
    }
}

impl fmt::Display for ClusterSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.controllers {
            Some(controllers) => write!(f, "{} brokers and {controllers} controllers", self.brokers),
            None => write!(f, "{} nodes", self.brokers),
        }
    }
}

/// A local cluster, as stored in `cluster.json` in its directory.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LocalCluster {
    /// The id that the nodes' directories are formatted with.
    pub cluster_id: String,
    /// The brokers, followed by the dedicated controllers.
    pub nodes: Vec<LocalNode>,
    /// The security of the client listeners and the inter-broker listeners.
    #[serde(default)]
    security: SecurityFlags,
    #[serde(skip)]
    folder: PathBuf,
}

impl LocalCluster {
    /// Opens the cluster in `folder`.
    ///
    /// # Errors
    /// The directory has no readable `cluster.json`.
    pub fn open(folder: &Path) -> Result<Self, CliError> {
        let path = folder.display();
        if !folder.join(STATE_FILE).is_file() {
            return Err(CliError::new(format!(
                "there is no cluster in {path}: start one with `gregor cluster start -n 3`"
            )));
        }
        let bytes = Disk::real(folder)?.read(STATE_FILE)?;
        let cluster: Self =
            serde_json::from_slice(&bytes).map_err(|error| CliError::new(format!("{path}/{STATE_FILE}: {error}")))?;
        Ok(Self { folder: canonical(folder)?, ..cluster })
    }

    /// Opens the cluster in `folder`, or creates one of this size. An existing cluster needs no `security` flags.
    ///
    /// # Errors
    /// The directory contains a cluster of another size or with other flags, or cannot be written.
    pub async fn open_or_create(
        folder: &Path,
        size: ClusterSize,
        base_port: u16,
        security: SecurityFlags,
    ) -> Result<Self, CliError> {
        if folder.join(STATE_FILE).is_file() {
            let cluster = Self::open(folder)?;
            if cluster.size() != size {
                let (path, size) = (folder.display(), cluster.size());
                return Err(CliError::new(format!(
                    "{path} contains a cluster of {size}: remove it, or choose another directory with --dir"
                )));
            }
            if security.is_enabled() && security != cluster.security {
                return Err(CliError::new(format!(
                    "{} contains a cluster with other --tls or --sasl options: omit them, or choose another --dir",
                    folder.display()
                )));
            }
            cluster.security().prepare(&cluster.bootstrap().join(","))?;
            return Ok(cluster);
        }
        Self::create(folder, size, base_port, security).await
    }

    /// Writes the files of a new cluster.
    async fn create(
        folder: &Path,
        size: ClusterSize,
        base_port: u16,
        security: SecurityFlags,
    ) -> Result<Self, CliError> {
        let cluster = Self::new(folder, size, base_port, security)?;
        cluster.security().prepare(&cluster.bootstrap().join(","))?;
        cluster.write_files(|node| node.properties(&cluster)).await?;
        Ok(cluster)
    }

    fn new(folder: &Path, size: ClusterSize, base_port: u16, security: SecurityFlags) -> Result<Self, CliError> {
        let nodes = size.nodes(base_port).map_err(|_| CliError::usage("the highest port would exceed 65535"))?;
        Ok(Self { cluster_id: random_cluster_id(), nodes, security, folder: canonical(folder)? })
    }

    /// Writes the state file, and each node's `server.properties` with the text that `properties_of` returns.
    async fn write_files(&self, properties_of: impl Fn(&LocalNode) -> String) -> Result<(), CliError> {
        for node in &self.nodes {
            let text = properties_of(node);
            Disk::real(self.node_folder(node.id))?.write_atomically("server.properties", text.as_bytes()).await?;
        }
        Ok(Disk::real(&self.folder)?.write_atomically(STATE_FILE, &serde_json::to_vec_pretty(self)?).await?)
    }

    /// Counts the brokers and the dedicated controllers.
    pub fn size(&self) -> ClusterSize {
        let dedicated = self.nodes.iter().filter(|node| !node.is_broker()).count() as i32;
        ClusterSize { brokers: self.brokers().count() as i32, controllers: (dedicated > 0).then_some(dedicated) }
    }

    /// Returns the nodes with the broker role.
    pub fn brokers(&self) -> impl Iterator<Item = &LocalNode> {
        self.nodes.iter().filter(|node| node.is_broker())
    }

    /// Returns the nodes with the controller role.
    pub fn controllers(&self) -> impl Iterator<Item = &LocalNode> {
        self.nodes.iter().filter(|node| node.is_controller())
    }

    /// Returns the directory with a node's `server.properties`, `server.log` and data.
    pub fn node_folder(&self, id: i32) -> PathBuf {
        self.folder.join(format!("node-{id}"))
    }

    /// Returns the node with this id.
    ///
    /// # Errors
    /// The cluster has no such node.
    pub fn node(&self, id: i32) -> Result<&LocalNode, CliError> {
        self.nodes.iter().find(|node| node.id == id).ok_or_else(|| CliError::usage(format!("there is no node {id}")))
    }

    /// Returns the bootstrap servers for clients.
    pub fn bootstrap(&self) -> Vec<String> {
        self.brokers().map(|node| format!("localhost:{}", node.kafka_port)).collect()
    }

    /// Returns the cluster's certificates and users.
    pub fn security(&self) -> LocalSecurity {
        LocalSecurity::new(self.security, &self.folder)
    }

    /// Returns the options of a client of all brokers that may do everything.
    ///
    /// # Errors
    /// A file with credentials cannot be read.
    pub fn client_options(&self) -> Result<ClusterOptions, CliError> {
        self.security().client_options(self.bootstrap())
    }

    /// Returns the process id of a node, or `None` if it is not running.
    pub fn pid(&self, id: i32) -> Option<Pid> {
        let text = Disk::real_unchecked(self.node_folder(id)).read("pid").ok()?;
        let pid = Pid::from_raw(String::from_utf8(text).ok()?.trim().parse().ok()?)?;
        test_kill_process(pid).ok()?;
        // The pid may have been reused by another process.
        let config = self.node_folder(id).join("server.properties");
        let details = ProcessRefreshKind::nothing().with_cmd(UpdateKind::Always);
        let is_node = processes::inspect(pid, details, |process| process.cmd().contains(&config.into_os_string()));
        // If the host does not show the process, trust the pid alone.
        is_node.unwrap_or(true).then_some(pid)
    }

    /// Starts a node's process, detached from this one. Does nothing if the node is already running.
    ///
    /// # Errors
    /// Formatting the node's directories fails, or the process cannot be started.
    pub async fn start(&self, id: i32) -> Result<(), CliError> {
        if self.pid(id).is_some() {
            return Ok(());
        }
        let config = self.node_folder(id).join("server.properties");
        let users = self.security().scram_users()?;
        if !users.is_empty() {
            // In this process, because every user of the host can read a command line.
            node_process::configure(&server::load(&config)?)?.format(&self.cluster_id, true, &users).await?;
        }
        let program = std::env::current_exe()?;
        let formatted = Command::new(&program)
            .args(["storage", "format", "--ignore-formatted", "-t", &self.cluster_id, "-c"])
            .arg(&config)
            .stdout(Stdio::null())
            .status()?;
        if !formatted.success() {
            return Err(CliError::new(format!("the directories of node {id} could not be formatted")));
        }
        self.launch(id, &[program.into(), "server".into(), "--config".into()])
    }

    /// Runs a program with these arguments, followed by the path of the node's properties, as the node's process.
    ///
    /// # Errors
    /// The process cannot be started.
    pub fn launch(&self, id: i32, command: &[OsString]) -> Result<(), CliError> {
        let folder = self.node_folder(id);
        // The shell opens the log for appending and exits, so the node is orphaned and outlives this process. In its
        // own process group, the node gets no signals from the terminal.
        let script = "pid=$1; shift; exec nohup \"$@\" >>\"$0\" 2>&1 </dev/null & echo $! >\"$pid\"";
        let started = Command::new("sh")
            .process_group(0)
            .args(["-c", script])
            .args([folder.join("server.log"), folder.join("pid")])
            .args(command)
            .arg(folder.join("server.properties"))
            .stdin(Stdio::null())
            .status()?;
        if started.success() { Ok(()) } else { Err(CliError::new(format!("node {id} could not be started"))) }
    }

    /// Waits until a node accepts connections on its client listener, or on its controller listener if it is not a
    /// broker.
    ///
    /// # Errors
    /// The process exits, is not ready in time, or rejects the cluster's credentials.
    pub async fn wait_ready(&self, id: i32) -> Result<(), CliError> {
        let node = self.node(id)?;
        let port = if node.is_broker() { node.kafka_port } else { node.controller_port };
        let address = format!("127.0.0.1:{}", port + node.behind);
        let deadline = time::now() + Duration::from_secs(START_SECONDS_MAX);
        let mut seen_at = time::now();
        let security = self.client_options()?.connection.security.filter(|_| node.is_broker());
        let options = client::ConnectionOptions { security, ..options() };
        loop {
            match client::Connection::connect(&address, options.clone()).await {
                Ok(_) => return Ok(()),
                Err(error @ ClientError::Authentication { .. }) => {
                    return Err(CliError::new(format!("node {id}, or another cluster on its port: {error}")));
                }
                Err(_) => {}
            }
            let log = self.node_folder(id).join("server.log");
            if time::now() > deadline {
                return Err(CliError::new(format!(
                    "node {id} is not ready after {START_SECONDS_MAX} s: see {}",
                    log.display()
                )));
            }
            // A process briefly has no command line during exec, so allow a grace period.
            if self.pid(id).is_some() {
                seen_at = time::now();
            } else if seen_at.elapsed() > Duration::from_secs(1) {
                return Err(CliError::new(format!("node {id} exited: see {}", log.display())));
            }
            time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Returns the id of the active controller, as reported by the first reachable controller that knows it.
    pub async fn active_controller(&self) -> Option<i32> {
        for node in self.controllers() {
            if let Some(id) = node.known_controller().await {
                return Some(id);
            }
        }
        None
    }

    /// Kills a node with SIGKILL. Returns false if it was not running.
    pub fn kill(&self, id: i32) -> bool {
        self.pid(id).is_some_and(|pid| kill_process(pid, Signal::KILL).is_ok())
    }

    /// Pauses a node with SIGSTOP. Returns false if it is not running.
    pub fn pause(&self, id: i32) -> bool {
        self.pid(id).is_some_and(|pid| kill_process(pid, Signal::STOP).is_ok())
    }

    /// Resumes a paused node with SIGCONT. Returns false if it is not running.
    pub fn resume(&self, id: i32) -> bool {
        self.pid(id).is_some_and(|pid| kill_process(pid, Signal::CONT).is_ok())
    }

    /// Stops a node gracefully with SIGTERM and waits until it exits. Returns false if it was not running.
    ///
    /// # Errors
    /// The node does not exit in time.
    pub async fn stop(&self, id: i32) -> Result<bool, CliError> {
        let Some(pid) = self.pid(id) else { return Ok(false) };
        kill_process(pid, Signal::TERM).ok();
        let deadline = time::now() + Duration::from_secs(STOP_SECONDS_MAX);
        while self.pid(id).is_some() {
            if time::now() > deadline {
                return Err(CliError::new(format!("node {id} did not stop within {STOP_SECONDS_MAX} s")));
            }
            time::sleep(Duration::from_millis(20)).await;
        }
        Ok(true)
    }

    /// Returns the last 2,000 bytes of a node's log, for an error message.
    pub fn log_tail(&self, id: i32) -> String {
        let read = Disk::real(self.node_folder(id))
            .and_then(|disk| disk.open("server.log", OpenMode::Existing))
            .and_then(|file| {
                let length = file.len()?;
                let tail_len = length.min(2_000);
                let mut tail = vec![0; tail_len as usize];
                file.read_at(&mut tail, length - tail_len)?;
                Ok(tail)
            });
        String::from_utf8_lossy(&read.unwrap_or_default()).into_owned()
    }
}

/// Creates the directory and resolves links and `..`, because a node's process is identified by the path in its command
/// line.
fn canonical(folder: &Path) -> std::io::Result<PathBuf> {
    Disk::real(folder)?;
    folder.canonicalize()
}

fn options() -> client::ConnectionOptions {
    client::ConnectionOptions { client_id: "gregor-cluster".into(), ..client::ConnectionOptions::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn cluster(brokers: i32, controllers: Option<i32>) -> LocalCluster {
        let nodes = ClusterSize { brokers, controllers }.nodes(9092).expect("the ports are in range");
        LocalCluster {
            cluster_id: random_cluster_id(),
            nodes,
            security: SecurityFlags::default(),
            folder: PathBuf::from("/data"),
        }
    }

    #[test]
    fn local_cluster_assigns_unique_ports() {
        for (brokers, controllers) in [(1, None), (9, None), (3, Some(3)), (2, Some(5))] {
            let cluster = cluster(brokers, controllers);
            let all = cluster
                .nodes
                .iter()
                .flat_map(|node| [node.kafka_port, node.replication_port, node.controller_port, node.http_port]);
            let all: Vec<u16> = all.filter(|port| *port != 0).collect();
            assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), all.len(), "{brokers} {controllers:?}: {all:?}");
            assert_eq!(cluster.size(), ClusterSize { brokers, controllers });
        }
    }

    #[test]
    fn dedicated_controllers_are_only_voters() {
        let cluster = cluster(2, Some(3));
        let voters = "controller.quorum.voters=101@127.0.0.1:9093,102@127.0.0.1:10093,103@127.0.0.1:11093\n";
        for node in &cluster.nodes {
            let text = node.properties(&cluster);
            assert!(text.contains(voters), "{text}");
            let roles = if node.id > 100 { "process.roles=controller\n" } else { "process.roles=broker\n" };
            assert!(text.contains(roles), "{text}");
            assert_eq!(text.contains("://127.0.0.1:9092"), node.id == 1, "{text}");
        }
        assert_eq!(cluster.bootstrap(), ["localhost:9092", "localhost:10092"]);
    }

    #[test]
    fn node_defaults_to_combined_when_state_file_has_no_roles() {
        let node = r#"{"id":1,"kafka_port":9092,"replication_port":9091,"controller_port":9093}"#;
        let node: LocalNode = serde_json::from_str(node).expect("the node deserializes");
        assert!(node.is_broker() && node.is_controller());
    }
}
