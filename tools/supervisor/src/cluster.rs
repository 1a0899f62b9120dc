//! A cluster of real node processes on this host. Each node has a subdirectory with its properties, log and pid file.

mod access;
mod directory;
mod lock;
mod nodes;
mod processes;
mod properties;

pub use administration::health::NodeState;
pub use directory::{ClusterDirectory, DATA_DIRECTORY, DEFAULT_DIRECTORY, DIRECTORY_VARIABLE, DirectoryOrigin};
pub use lock::DirectoryLock;
pub use nodes::{LocalNode, ProcessRoles};
pub(crate) use processes::{kill_all_in, kill_in};
pub use properties::{check_property, is_managed_key};

use crate::{
    ExternalListener, KafkaInstallation, LocalSecurity, PortChoice, PortHolder, SecurityFlags, SupervisorError,
    credentials, detached, files, port_holder,
    ports::{self, Reservation},
    wait_until,
};
use client::{ClusterOptions, Connection, ConnectionOptions};
use collections::{SortedMap, SortedSet};
use futures_util::{StreamExt, stream::FuturesUnordered};
use metadata::config::broker_keys::GREGOR_SINGLE_MACHINE_SYNC_ENABLE;
use protocol::messages::DescribeClusterRequest;
use runtime::time;
use scenario::{ClusterSpec, ClusterView, FIRST_CONTROLLER, NodeSelector};
use serde::{Deserialize, Serialize};
use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// The `client.id` of the supervisor and of `gregor cluster`. The proxy exempts it from faults, and does not record it.
pub const CLIENT_ID: &str = "gregor-supervisor";

const STATE_FILE: &str = "cluster.json";
/// The files beside the directories of a cluster, ending with the one that makes it a cluster.
const OWN_FILES: [&str; 5] =
    [detached::LOG_FILE, detached::CONSOLE_FILE, crate::schema_registry::URL_FILE, detached::ADDRESS_FILE, STATE_FILE];
/// DescribeCluster's `EndpointType` for controllers (KIP-919).
const CONTROLLER_ENDPOINTS: i8 = 2;
/// How long a controller may take to name the active one. A paused one never does.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(1);
/// The distance from the base port to the control API.
const CONTROL_PORT_OFFSET: u16 = 551;

/// What a new cluster is made of.
#[derive(Clone, Debug)]
pub struct ClusterPlan {
    /// The nodes, their racks and their server properties.
    pub spec: ClusterSpec,
    /// The ports of the nodes and of the control API.
    pub ports: PortChoice,
    /// The security of the client listeners.
    pub security: SecurityFlags,
    /// Whether all connections pass through the proxy, which request faults and network faults need.
    pub has_proxy: bool,
    /// A second address of the brokers. It needs the proxy and free `ports`.
    pub external: Option<ExternalListener>,
    /// If present, the nodes are Apache Kafka's.
    pub kafka: Option<KafkaInstallation>,
}

/// A local cluster, as stored in `cluster.json` in its directory.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct LocalCluster {
    /// The id that the nodes' directories are formatted with.
    pub cluster_id: String,
    /// The brokers, followed by the dedicated controllers.
    pub nodes: Vec<LocalNode>,
    /// The security of the client listeners.
    security: SecurityFlags,
    /// Whether SASL also covers the controllers, and the replication behind the proxy. A directory of version 0.2 or
    /// earlier lacks that until [`Self::close_to_other_users`] finds all its nodes stopped.
    #[serde(default)]
    nodes_log_in: bool,
    /// `None` for free ports.
    base_port: Option<u16>,
    /// The port that the control API prefers.
    pub(crate) control_port: u16,
    /// A second address of the brokers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) external: Option<ExternalListener>,
    /// Whether the cluster lasts for one test run.
    pub is_temporary: bool,
    /// The directory that the paths in the nodes' properties lead into.
    folder: PathBuf,
    #[serde(skip)]
    kafka: Option<KafkaInstallation>,
    #[serde(skip)]
    reservations: Vec<Arc<Reservation>>,
}

impl LocalCluster {
    /// Returns whether `folder` contains a cluster.
    pub fn exists(folder: &Path) -> bool {
        folder.join(STATE_FILE).is_file()
    }

    /// Returns the files and directories in `folder` that belong to a cluster. Changes nothing.
    pub fn paths_in(folder: &Path) -> Vec<PathBuf> {
        Self::read(folder).map_or_else(Vec::new, |cluster| cluster.own_paths())
    }

    /// Returns the cluster in `folder`, if it has a readable one. Unlike [`Self::open`], it changes nothing.
    pub(crate) fn read(folder: &Path) -> Option<Self> {
        let text = files::read_text(&folder.join(STATE_FILE)).ok()?;
        let cluster: Self = serde_json::from_str(&text).ok()?;
        Some(Self { folder: folder.to_owned(), ..cluster })
    }

    /// Opens the cluster in `folder`. If that was moved or copied, its nodes use it from now on.
    ///
    /// # Errors
    /// The directory has no readable `cluster.json`.
    pub fn open(folder: &Path) -> Result<Self, SupervisorError> {
        let path = folder.display();
        let file = folder.join(STATE_FILE);
        if !Self::exists(folder) {
            let advice = "start one with `gregor cluster start`, or name its directory with --dir";
            return Err(SupervisorError::conflict(format!("there is no cluster in {path}: {advice}")));
        }
        let parsed = serde_json::from_str(&files::read_text(&file)?);
        let mut cluster: Self = parsed.map_err(|error| files::at(&file)(error.into()))?;
        // A node's process is identified by the path in its command line.
        let before = std::mem::replace(&mut cluster.folder, folder.canonicalize().map_err(files::at(folder))?);
        if before != cluster.folder && before.is_absolute() {
            check_path(&cluster.folder)?;
            cluster.check_shares_nothing_with(&before)?;
            cluster.update_paths(&before)?;
            cluster.security().prepare(&cluster.bootstrap().join(","))?;
            cluster.save()?;
        }
        Ok(cluster)
    }

    /// Writes the files of a new cluster into an existing directory, but nothing if a port is in use.
    ///
    /// # Errors
    /// A port is in use or out of range, or the directory has files of the same names or cannot be written.
    pub async fn create(folder: &Path, plan: &ClusterPlan) -> Result<Self, SupervisorError> {
        let folder = folder.canonicalize().map_err(files::at(folder))?;
        // The nodes of a cluster that was deleted while it ran would write into the new one.
        let are_gone =
            || async { Ok(if kill_all_in(&folder) { Err("an old node still runs".into()) } else { Ok(()) }) };
        let is_refused = plan.spec.nodes().iter().any(|id| folder.join(format!("node-{id}")).exists());
        if !is_refused && kill_all_in(&folder) {
            wait_until(Duration::from_secs(10), are_gone).await?;
            // A process loses its command line before it closes its sockets.
            time::sleep(detached::CHECK_INTERVAL * 2).await;
        }
        Self::create_as(&folder, plan, false).await
    }

    pub(crate) async fn create_as(
        folder: &Path,
        plan: &ClusterPlan,
        is_temporary: bool,
    ) -> Result<Self, SupervisorError> {
        let mut cluster = Self {
            cluster_id: node::random_cluster_id(),
            nodes: plan.spec.nodes().into_iter().map(|id| LocalNode::of(&plan.spec, id)).collect(),
            security: plan.security,
            nodes_log_in: plan.security.sasl.is_some(),
            external: plan.external.clone(),
            is_temporary,
            folder: folder.canonicalize().map_err(files::at(folder))?,
            kafka: plan.kafka.clone(),
            ..Self::default()
        };
        check_path(&cluster.folder)?;
        // `delete` could not tell the user's files there from the cluster's.
        if let Some(path) = cluster.own_paths().into_iter().find(|path| path.exists()) {
            let advice = "remove it, or choose another directory with --dir";
            return Err(SupervisorError::conflict(format!("{} is in the way: {advice}", path.display())));
        }
        cluster.assign_ports(plan.ports, plan.has_proxy)?;
        cluster.check_ports()?;
        cluster.make_files_private()?;
        // An existing one is the user's.
        let ignore_file = cluster.folder.join(files::GITIGNORE);
        if !ignore_file.exists() {
            files::write(&ignore_file, &gitignore())?;
        }
        cluster.security().prepare(&cluster.bootstrap().join(","))?;
        // Apache Kafka would need a plug-in.
        let object_store = match &cluster.kafka {
            Some(_) => Vec::new(),
            None => crate::create_object_store(&cluster.folder.join(crate::object_store::DIRECTORY))?,
        };
        // The data of a temporary cluster would not outlive a power loss anyway.
        let no_sync = is_temporary.then(|| (GREGOR_SINGLE_MACHINE_SYNC_ENABLE.name().to_owned(), "false".to_owned()));
        for node in &cluster.nodes {
            cluster.create_node_folder(node.id)?;
            let defaults = cluster.security().node_properties().into_iter().chain(object_store.clone());
            let defaults = defaults.chain(no_sync.clone());
            cluster.write_properties(node, defaults.chain(plan.spec.properties_of(node.id)))?;
            if let Some(kafka) = &cluster.kafka {
                kafka.format(&cluster.node_folder(node.id), &cluster.cluster_id).await?;
            }
        }
        cluster.save()?;
        Ok(cluster)
    }

    fn assign_ports(&mut self, ports: PortChoice, has_proxy: bool) -> Result<(), SupervisorError> {
        self.reservations.clear();
        (self.base_port, self.control_port) = match ports {
            PortChoice::Base(base) => (Some(base), base.saturating_add(CONTROL_PORT_OFFSET)),
            PortChoice::Free => (None, self.reserve_block()?),
        };
        for index in 0..self.nodes.len() {
            self.nodes[index] = self.with_ports(self.nodes[index].clone(), has_proxy)?;
        }
        Ok(())
    }

    fn with_ports(&mut self, node: LocalNode, has_proxy: bool) -> Result<LocalNode, SupervisorError> {
        let mut node = match self.base_port {
            Some(base) => node.at_base_port(base, has_proxy)?,
            None => node.in_block(self.reserve_block()?, has_proxy),
        };
        if let Some(external) = self.external.as_ref().filter(|_| node.is_broker()) {
            let port = external.port_of(&node)?;
            ports::check_external(external.socket(port))?;
            node.external_port = Some(port);
        }
        Ok(node)
    }

    fn reserve_block(&mut self) -> Result<u16, SupervisorError> {
        let reservation = Arc::new(Reservation::any()?);
        self.reservations.push(reservation.clone());
        Ok(reservation.first)
    }

    /// Reserves the free ports that another process has chosen for this cluster, as far as no one else has.
    pub(crate) fn reserve_ports(&mut self) {
        let blocks = self.nodes.iter().map(LocalNode::block);
        let blocks = blocks.filter(|_| self.base_port.is_none());
        self.reservations.extend(blocks.filter_map(Reservation::of).map(Arc::new));
    }

    /// Checks the ports of the nodes that are down, and of the proxy if it is.
    ///
    /// # Errors
    /// Names the first port that is in use, and the cluster or the development server that has it.
    pub fn check_ports(&self) -> Result<(), SupervisorError> {
        let proxy_is_down = self.has_proxy() && self.control_address().is_none();
        for node in &self.nodes {
            let own = self.pid(node.id).is_none().then(|| node.listening_ports()).into_iter().flatten();
            for port in node.advertised_ports().filter(|_| proxy_is_down).chain(own) {
                ports::check(port).map_err(|error| self.port_failure(node.id, port, &error))?;
            }
        }
        Ok(())
    }

    fn port_failure(&self, id: i32, port: u16, error: &io::Error) -> SupervisorError {
        let subject = format!("port {port} of node {id}");
        let advice = "write --free-ports, or another --base-port";
        SupervisorError::conflict(match error.kind() {
            io::ErrorKind::AddrInUse => {
                port_holder::in_use(&subject, PortHolder::find_other(port, &self.folder), advice)
            }
            _ => format!("{subject} is not available ({error}): {advice}"),
        })
    }

    /// Returns how the ports were chosen.
    pub fn ports(&self) -> PortChoice {
        self.base_port.map_or(PortChoice::Free, PortChoice::Base)
    }

    /// Moves a stopped cluster to other ports, behind the proxy or from behind it. Its data stays.
    ///
    /// # Errors
    /// A node or the supervisor is running, a port is in use, or a file cannot be written.
    pub fn move_to(&mut self, ports: PortChoice, has_proxy: bool) -> Result<(), SupervisorError> {
        if self.is_running() {
            return Err(SupervisorError::conflict(format!(
                "the cluster is running on {}, {} --faults: to change that, run `gregor cluster stop` first",
                self.bootstrap().join(","),
                if self.has_proxy() { "with" } else { "without" },
            )));
        }
        detached::stop(self)?;
        let is_only_proxy = ports == PortChoice::Free && self.base_port.is_none() && has_proxy != self.has_proxy();
        if is_only_proxy {
            self.nodes = self.nodes.iter().map(|node| node.clone().in_block(node.block(), has_proxy)).collect();
        }
        if !is_only_proxy || self.check_ports().is_err() {
            self.assign_ports(ports, has_proxy)?;
        }
        self.check_ports()?;
        self.update_listeners()?;
        self.save()
    }

    /// Returns whether any node is running.
    pub fn is_running(&self) -> bool {
        self.nodes.iter().any(|node| self.pid(node.id).is_some())
    }

    /// Writes the files of another broker, with the properties of the first one. Returns it. By default it goes into
    /// the rack with the fewest brokers.
    pub(crate) fn add_broker(&mut self, rack: Option<String>) -> Result<LocalNode, SupervisorError> {
        let id = self.brokers().count() as i32 + 1;
        if id >= FIRST_CONTROLLER {
            return Err(SupervisorError::conflict(format!("a local cluster has at most {} brokers", id - 1)));
        }
        let size = |rack: &&String| self.brokers().filter(|node| node.rack.as_ref() == Some(*rack)).count();
        let emptiest = self.brokers().filter_map(|node| node.rack.as_ref()).min_by_key(size).cloned();
        if rack.is_some() && emptiest.is_none() {
            return Err(SupervisorError::invalid("rack", "the other brokers have no racks: omit the rack"));
        }
        let first = self.node(1)?.clone();
        let node = LocalNode { id, roles: ProcessRoles::Broker, rack: rack.or(emptiest), ..first };
        let mut node = self.with_ports(node, self.has_proxy())?;
        if !node.listening_ports().chain(node.advertised_ports()).all(|port| ports::check(port).is_ok()) {
            node = node.in_block(self.reserve_block()?, self.has_proxy());
        }
        if self.node_folder(id).exists() {
            return Err(SupervisorError::conflict(format!(
                "{} is in the way: remove it",
                self.node_folder(id).display()
            )));
        }
        let properties = self.read_properties(1)?;
        self.create_node_folder(id)?;
        self.write_properties(&node, properties)?;
        self.nodes.insert(id as usize - 1, node.clone());
        self.save()?;
        Ok(node)
    }

    fn create_node_folder(&self, id: i32) -> Result<(), SupervisorError> {
        files::create_private_directory(&self.node_folder(id))?;
        files::hide_from_git(&self.node_folder(id))
    }

    fn save(&self) -> Result<(), SupervisorError> {
        files::write(
            &self.folder.join(STATE_FILE),
            &serde_json::to_string_pretty(self).map_err(SupervisorError::failed)?,
        )
    }

    /// Returns the files and directories of the cluster, ending with the one that makes it a cluster.
    fn own_paths(&self) -> Vec<PathBuf> {
        let credentials = self.security.is_enabled().then_some(credentials::DIRECTORY);
        let others = credentials.into_iter().chain([crate::object_store::DIRECTORY]).chain(OWN_FILES);
        self.nodes.iter().map(|node| self.node_folder(node.id)).chain(others.map(|it| self.folder.join(it))).collect()
    }

    /// Deletes the files of the cluster. No process may be running.
    ///
    /// # Errors
    /// A file cannot be deleted.
    pub fn delete(&self) -> Result<(), SupervisorError> {
        for path in self.own_paths().iter().filter(|path| path.exists()) {
            if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }.map_err(files::at(path))?;
        }
        let path = self.folder.join(files::GITIGNORE);
        if files::read_text(&path).is_ok_and(|text| text == gitignore()) {
            fs::remove_file(&path).map_err(files::at(&path))?;
        }
        Ok(())
    }

    /// Returns the directory, as an absolute path.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns the directory with a node's `server.properties`, `server.log` and data.
    pub fn node_folder(&self, id: i32) -> PathBuf {
        self.folder.join(format!("node-{id}"))
    }

    /// Returns the path of a node's log.
    pub fn log_file(&self, id: i32) -> PathBuf {
        self.node_folder(id).join("server.log")
    }

    /// Returns whether connections pass through the supervisor's proxy.
    pub fn has_proxy(&self) -> bool {
        self.nodes.iter().any(|node| node.behind > 0)
    }

    /// Returns the URL of the control API, or `None` if no supervisor is running. With SASL, it has a password.
    pub fn control_address(&self) -> Option<String> {
        Some(detached::running_supervisor(&self.folder)?.address)
    }

    /// Returns the URL of the console, if a detached supervisor serves one.
    pub fn console_address(&self) -> Option<String> {
        self.control_address()?;
        files::read_text(&self.folder.join(detached::CONSOLE_FILE)).ok().filter(|url| !url.is_empty())
    }

    /// Returns the port that the console prefers: below that of the control API, or else in its block.
    pub fn console_port(&self) -> u16 {
        if self.base_port.is_some() { self.control_port.saturating_sub(1) } else { self.control_port.saturating_add(2) }
    }

    /// Returns the ids of all nodes.
    pub fn ids(&self) -> Vec<i32> {
        self.nodes.iter().map(|node| node.id).collect()
    }

    /// Returns the nodes with the broker role.
    pub fn brokers(&self) -> impl Iterator<Item = &LocalNode> {
        self.nodes.iter().filter(|node| node.is_broker())
    }

    /// Returns the nodes with the controller role.
    pub fn controllers(&self) -> impl Iterator<Item = &LocalNode> {
        self.nodes.iter().filter(|node| node.is_controller())
    }

    /// Returns the node with this id.
    ///
    /// # Errors
    /// The cluster has no such node.
    pub fn node(&self, id: i32) -> Result<&LocalNode, SupervisorError> {
        self.nodes.iter().find(|node| node.id == id).ok_or_else(|| {
            let ids: Vec<String> = self.ids().iter().map(ToString::to_string).collect();
            SupervisorError::not_found(format!("there is no node {id}: the nodes are {}", ids.join(", ")))
        })
    }

    /// Returns the numbers of brokers and controllers, and whether they share processes.
    pub fn shape(&self) -> ClusterSpec {
        ClusterSpec {
            brokers: self.brokers().count() as i32,
            controllers: self.controllers().count() as i32,
            combined: self.nodes.iter().all(LocalNode::is_broker),
            ..ClusterSpec::default()
        }
    }

    /// Returns the nodes that a selector matches, given the roles in `view`.
    ///
    /// # Errors
    /// Says why no node matches.
    pub fn resolve(&self, selector: &NodeSelector, view: &ClusterView) -> Result<Vec<i32>, SupervisorError> {
        match selector {
            NodeSelector::Ids(ids) => SortedSet::from_iter(ids).into_iter().map(|id| Ok(self.node(*id)?.id)).collect(),
            NodeSelector::Rack(name) => {
                let inside = self.nodes.iter().filter(|node| node.rack.as_ref() == Some(name)).map(|node| node.id);
                Some(inside.collect::<Vec<_>>()).filter(|ids| !ids.is_empty()).ok_or_else(|| {
                    let racks = SortedSet::from_iter(self.nodes.iter().filter_map(|node| node.rack.as_deref()));
                    SupervisorError::not_found(match Vec::from_iter(racks).join(", ").as_str() {
                        "" => "the cluster has no racks: create one with --racks a,b,c".to_owned(),
                        racks => format!("there is no rack {name}: the racks are {racks}"),
                    })
                })
            }
            NodeSelector::Client(_) | NodeSelector::NamedClient(..) | NodeSelector::ClientRange(..) => {
                Err(SupervisorError::invalid("selector", "a client is not a node"))
            }
            _ => selector.resolve(&self.shape(), view).map_err(SupervisorError::conflict),
        }
    }

    /// Returns the bootstrap servers for clients.
    pub fn bootstrap(&self) -> Vec<String> {
        self.brokers().filter_map(LocalNode::address).collect()
    }

    /// Returns the bootstrap servers on the external listener, with commas.
    pub(crate) fn external_bootstrap(&self) -> Option<String> {
        let external = self.external.as_ref()?;
        let ports = self.nodes.iter().filter_map(|node| node.external_port);
        Some(ports.map(|port| external.address(port)).collect::<Vec<_>>().join(","))
    }

    /// Returns the cluster's certificates and users.
    pub fn security(&self) -> LocalSecurity {
        LocalSecurity::new(self.security, &self.folder).with_host(self.external.as_ref().map(|it| it.host.clone()))
    }

    /// Returns the options of a client of all brokers that may do everything, and that no fault of the proxy affects.
    ///
    /// # Errors
    /// A file with credentials cannot be read.
    pub fn client_options(&self) -> Result<ClusterOptions, SupervisorError> {
        let connection = ConnectionOptions { security: self.security().super_user()?, ..plaintext_options() };
        Ok(ClusterOptions { connection, ..ClusterOptions::new(self.bootstrap()) })
    }

    /// Returns the controller that a majority of the voters names as active, itself included. An isolated one may
    /// still name itself, and the others may still name a dead one. Takes at most a second.
    pub async fn active_controller(&self) -> Option<i32> {
        let ask = |id: i32| async move { (id, self.controller_known_to(id).await) };
        let mut answers = FuturesUnordered::new();
        for node in self.controllers() {
            answers.push(ask(node.id));
        }
        let majority = answers.len() / 2 + 1;
        let mut votes = SortedMap::<i32, Vec<i32>>::new();
        while let Some((voter, named)) = answers.next().await {
            let Some(named) = named else { continue };
            let voters = votes.entry(named).or_default();
            voters.push(voter);
            if voters.len() >= majority && voters.contains(&named) {
                return Some(named);
            }
        }
        None
    }

    /// Asks a controller, not through the proxy, which controller is active. Returns `None` if it does not know, or
    /// does not respond within a second.
    pub(crate) async fn controller_known_to(&self, id: i32) -> Option<i32> {
        let node = self.node(id).ok()?;
        let options = self.controller_options().ok()?;
        let asking = async {
            let address = format!("127.0.0.1:{}", node.controller_port + node.behind);
            let connection = Connection::connect(&address, options).await.ok()?;
            let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLER_ENDPOINTS);
            Some(connection.call(&request).await.ok()?.controller_id.0).filter(|id| *id >= 0)
        };
        time::timeout(CONTROLLER_TIMEOUT, Box::pin(asking)).await.ok()?
    }
}

/// Returns the `.gitignore` of a cluster's directory. It names each file, because the user may add others later. Each
/// subdirectory has a `.gitignore` of its own.
fn gitignore() -> String {
    format!("/{}\n/{}\n", files::GITIGNORE, OWN_FILES.join("\n/"))
}

/// `log.dirs` is a list.
fn check_path(folder: &Path) -> Result<(), SupervisorError> {
    let invalid = || {
        SupervisorError::invalid(
            "dir",
            format!("{} has a comma or is not UTF-8: choose another --dir", folder.display()),
        )
    };
    folder.to_str().filter(|path| !path.contains(',')).map(drop).ok_or_else(invalid)
}

fn plaintext_options() -> ConnectionOptions {
    ConnectionOptions { client_id: CLIENT_ID.into(), ..ConnectionOptions::default() }
}

#[cfg(test)]
mod tests;
