//! Node startup and shutdown: parses the roles and listeners from the properties, and runs the broker, the controller
//! or both.

mod bootstrap;
mod process;
mod validation;

pub use process::NodeSignals;

use crate::{
    http::{self, NodeHealth},
    logging::{self, announce},
    output::CliError,
    procfs,
    properties::split_list,
};
use broker::{Broker, BrokerConfig, BrokerFailure, ListenerConfig};
use controller::{Controller, ControllerConfig};
use metadata::config::{Properties, limits};
use protocol::ids::{BrokerId, ClusterUuid, DirectoryId};
use runtime::{disk::Disk, sync::shutdown, task, time};
use sd_notify::NotifyState;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Command,
    sync::{Arc, OnceLock},
    time::Duration,
};
use storage::{LogError, directory::MetaProperties};
use validation::NodeConfig;

/// A listener in the form `NAME://host:port`, as in `listeners`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Endpoint {
    name: String,
    host: String,
    port: u16,
}

/// A configured node: its id, directories, listeners and controller quorum.
#[derive(Debug)]
pub struct Node {
    /// The value of `node.id`.
    pub id: BrokerId,
    /// The directory of the metadata log: `metadata.log.dir`, or else the first log directory.
    pub metadata_directory: PathBuf,
    /// The directories of the partition logs (`log.dirs`).
    pub log_directories: Vec<PathBuf>,
    /// The broker's listeners; empty unless the node is a broker.
    broker_listeners: Vec<ListenerConfig>,
    inter_broker_listener: String,
    /// The name and the bind address of the controller's listeners; empty unless the node is a controller.
    controller_listeners: Vec<(String, String)>,
    voters: BTreeMap<BrokerId, String>,
    rack: Option<String>,
    properties: Arc<Properties>,
}

impl Node {
    /// Parses and validates a node's properties.
    ///
    /// # Errors
    /// A key is missing or invalid. The message names the key and the correction.
    pub fn new(properties: Properties) -> Result<Self, CliError> {
        let properties = Arc::new(properties);
        Self::read(&properties).map_err(|failure| name_variables(&properties, failure))
    }

    fn read(properties: &Arc<Properties>) -> Result<Self, CliError> {
        limits::check_static(properties)?;
        let get = |key: &str| properties.text(key).map(str::trim).filter(|value| !value.is_empty()).map(String::from);
        let id = properties.node_id().ok_or_else(|| invalid("node.id", "is missing: write node.id=1"))?;
        let roles =
            get("process.roles").ok_or_else(|| invalid("process.roles", "is missing: write broker,controller"))?;
        let roles: BTreeSet<&str> = roles.split(',').map(str::trim).collect();
        if let Some(role) = roles.iter().find(|role| !["broker", "controller"].contains(role)) {
            return Err(invalid(
                "process.roles",
                &format!("has the unknown role '{role}': use broker, controller or both"),
            ));
        }
        let listeners = endpoints("listeners", &get("listeners").unwrap_or_else(|| "PLAINTEXT://:9092".into()))?;
        let advertised = match get("advertised.listeners") {
            Some(text) => endpoints("advertised.listeners", &text)?,
            None => Vec::new(),
        };
        let ordered_names: Vec<String> =
            properties.list("controller.listener.names").iter().map(|name| name.to_uppercase()).collect();
        let controller_names: BTreeSet<String> = ordered_names.iter().cloned().collect();
        let controllers: Vec<_> =
            ordered_names.iter().filter_map(|name| listeners.iter().find(|it| it.name == *name)).collect();
        let voter_list = get("controller.quorum.voters");
        // Without a voter list, each of these controllers would elect itself.
        if voter_list.is_none() && names(get("controller.quorum.bootstrap.servers").as_deref()).len() > 1 {
            let reason = "is missing, and controller.quorum.bootstrap.servers does not replace it";
            return Err(invalid(
                "controller.quorum.voters",
                &format!("{reason}: write 1@host:9093 for each controller"),
            ));
        }
        let voters = voters(voter_list.as_deref(), id, controllers.first().copied())?;
        if roles.contains("controller") && controllers.is_empty() {
            return Err(invalid(
                "controller.listener.names",
                "matches no listener: a controller needs an entry in 'listeners'",
            ));
        }
        let inter_broker = get("inter.broker.listener.name").or_else(|| get("security.inter.broker.protocol"));
        let of_broker = listeners.iter().filter(|listener| !controller_names.contains(&listener.name));
        let default_host = default_advertised_host(id, &voters);
        NodeConfig {
            properties,
            id,
            roles: &roles,
            listeners: &listeners,
            advertised: &advertised,
            controller_names: &controller_names,
            voters: &voters,
        }
        .validate()?;
        let log_directories = log_directories(get("log.dirs").or_else(|| get("log.dir")).as_deref())?;
        let metadata_directory = get("metadata.log.dir").map_or_else(|| log_directories[0].clone(), PathBuf::from);
        let rack = get("broker.rack");
        Ok(Self {
            id,
            metadata_directory,
            log_directories,
            broker_listeners: of_broker.map(|listener| listener.config(&advertised, &default_host)).collect(),
            inter_broker_listener: inter_broker.unwrap_or_default().to_uppercase(),
            controller_listeners: controllers
                .iter()
                .map(|listener| (listener.name.clone(), listener.bind_address()))
                .collect(),
            voters,
            rack,
            properties: Arc::clone(properties),
        })
    }

    /// Returns the log directories, plus the metadata directory if it is a separate one.
    pub fn directories(&self) -> Vec<PathBuf> {
        let mut all = self.log_directories.clone();
        if !all.contains(&self.metadata_directory) {
            all.push(self.metadata_directory.clone());
        }
        all
    }

    /// Returns the advertised address of the first listener, preferring one that is not the inter-broker listener.
    /// Returns `None` if the node is not a broker.
    pub fn client_address(&self) -> Option<String> {
        let listener =
            self.broker_listeners.iter().min_by_key(|listener| listener.name == self.inter_broker_listener)?;
        let (_, port) = listener.bind.rsplit_once(':')?;
        let port = if listener.advertised_port == 0 { port.to_string() } else { listener.advertised_port.to_string() };
        Some(host_and_port(&listener.advertised_host, port))
    }

    /// Checks all directories, then writes `meta.properties` into the unformatted ones and returns them. A new cluster
    /// starts with the `users`, each given as the value of `--add-scram`.
    ///
    /// # Errors
    /// A directory belongs to another cluster or node, or is already formatted and `ignore_formatted` is false.
    pub async fn format(
        &self,
        cluster_id: &str,
        ignore_formatted: bool,
        users: &[String],
    ) -> Result<Vec<PathBuf>, CliError> {
        let users = users.iter().map(|user| bootstrap::parse_user(user)).collect::<Result<Vec<_>, _>>()?;
        if cluster_id.trim().is_empty() {
            return Err(CliError::usage("the cluster id is empty: `gregor storage random-uuid` prints one"));
        }
        let mut unformatted = Vec::new();
        for directory in self.directories() {
            let found = match MetaProperties::read(&Disk::real_unchecked(&directory)) {
                Err(error) if ignore_formatted && self.can_start_without(&directory, &error) => continue,
                found => found?,
            };
            if let Some(found) = found {
                if found.cluster_id != cluster_id {
                    let (found_id, path) = (found.cluster_id, directory.display());
                    return Err(CliError::new(format!("{path} belongs to cluster {found_id}, not to {cluster_id}")));
                }
                self.check_node_id(&directory, &found)?;
                if !ignore_formatted {
                    let path = directory.display();
                    return Err(CliError::new(format!(
                        "{path} is already formatted: use --ignore-formatted to skip it"
                    )));
                }
                continue;
            }
            if !unformatted.contains(&directory) {
                unformatted.push(directory);
            } else if !ignore_formatted {
                return Err(CliError::new(format!(
                    "{} is listed twice in log.dirs: remove the duplicate",
                    directory.display()
                )));
            }
        }
        for directory in &unformatted {
            let (disk, directory_id) = (Disk::real(directory)?, Some(DirectoryId(runtime::rand::uuid())));
            if *directory == self.metadata_directory && !users.is_empty() {
                bootstrap::write(directory, &users)?;
            }
            MetaProperties { cluster_id: cluster_id.into(), node_id: self.id, directory_id }.write(&disk).await?;
        }
        Ok(unformatted)
    }

    fn check_node_id(&self, directory: &Path, meta: &MetaProperties) -> Result<(), CliError> {
        if meta.node_id == self.id {
            return Ok(());
        }
        let path = directory.display();
        Err(CliError::new(format!("{path} belongs to node {}, but node.id is {}", meta.node_id, self.id)))
    }

    /// Runs the node until SIGINT or SIGTERM arrives. Calls `ready` once the node is serving.
    ///
    /// # Errors
    /// The node fails to start, or its broker or controller fails.
    pub async fn serve(self, signals: NodeSignals, ready: impl FnOnce(&Self)) -> Result<(), CliError> {
        let stop_signal = async {
            signals.running.received().await;
            Ok(())
        };
        let properties = Arc::clone(&self.properties);
        self.run(Some(signals.starting), ready, stop_signal)
            .await
            .map_err(|failure| name_variables(&properties, failure))
    }

    /// Like [`Node::serve`], but runs until `stop_signal` completes.
    ///
    /// # Errors
    /// The node fails to start, or its broker or controller fails.
    pub async fn serve_until(
        self,
        ready: impl FnOnce(&Self),
        stop_signal: impl Future<Output = io::Result<()>>,
    ) -> Result<(), CliError> {
        self.run(None, ready, stop_signal).await
    }

    async fn run(
        self,
        starting: Option<process::ExitOnSignal>,
        ready: impl FnOnce(&Self),
        stop_signal: impl Future<Output = io::Result<()>>,
    ) -> Result<(), CliError> {
        process::prepare()?;
        let cluster_id = self.cluster_id()?;
        let ((stop_http, stopping), health) = (shutdown(), Arc::new(OnceLock::new()));
        let http = http::bind(&self.properties).await?;
        let http = http.map(|listener| task::spawn(http::serve(listener, health.clone(), stopping)));
        let (broker, controller) = self.start(cluster_id).await?;
        health.get_or_init(|| NodeHealth {
            broker: broker.as_ref().map(Arc::downgrade),
            controller: controller.as_ref().map(Arc::downgrade),
        });
        drop(starting);
        let mut on_failure =
            Box::pin(wait_for_failure(broker.clone(), controller.clone(), self.metadata_directory.clone()));
        let serving = async {
            if let Some(broker) = &broker {
                broker.ready().await;
            }
            ready(&self);
            // Best effort: the process may not run under systemd.
            let _ = sd_notify::notify(&[NotifyState::Ready, NotifyState::Status("serving clients")]);
            std::future::pending().await
        };
        let mut stop_signal = std::pin::pin!(stop_signal);
        let failure = runtime::select! {
            () = serving => None,
            failure = &mut on_failure => Some(failure?),
            result = &mut stop_signal => result.map(|()| None)?,
        };
        drop(on_failure); // releases the broker and the controller for `stop`
        match &failure {
            Some(diverged @ BrokerFailure::MetadataDiverged(_)) => {
                announce(tracing::Level::ERROR, &format!("{diverged}: restarting the node"))
            }
            _ => drop(sd_notify::notify(&[NotifyState::Stopping])),
        }
        stop_http.request();
        if let Some(http) = http {
            // If the task panicked, the panic is already logged and nothing is left to stop.
            let _ = http.await;
        }
        stop(broker, controller).await;
        match failure {
            None => Ok(()),
            Some(BrokerFailure::MetadataDiverged(_)) => runtime::select! {
                // Check for a pending stop request first: the restart would lose it.
                result = stop_signal => Ok(result?),
                () = std::future::ready(()) => Err(restart_process()),
            },
            Some(failure) => Err(failure.into()),
        }
    }

    async fn start(&self, cluster_id: String) -> Result<(Option<Arc<Broker>>, Option<Arc<Controller>>), CliError> {
        let controller = match self.controller_listeners.split_first() {
            Some(((_, bind), others)) => {
                let (voters, properties) = (self.voters.clone(), Arc::clone(&self.properties));
                let disk = Disk::real(&self.metadata_directory)?;
                let config = ControllerConfig {
                    inter_broker_listener: self.inter_broker_listener.clone(),
                    other_listeners: others.to_vec(),
                    bootstrap_records: bootstrap::read(&self.metadata_directory)?,
                    ..ControllerConfig::new(self.id, cluster_id.clone(), bind, voters, properties)
                };
                let controller = Controller::start(config, disk).await?;
                bootstrap::protect_log(&self.metadata_directory);
                Some(Arc::new(controller))
            }
            None => None,
        };
        let broker = if self.broker_listeners.is_empty() {
            None
        } else {
            let disks = self.log_directories.iter().map(Disk::real_unchecked).collect();
            Some(Arc::new(Broker::start(self.broker_config(cluster_id), disks).await?))
        };
        Ok((broker, controller))
    }

    /// Returns whether the node can start without a directory that fails with this error. The broker takes it offline
    /// (KIP-112).
    fn can_start_without(&self, directory: &Path, error: &LogError) -> bool {
        let has_metadata_log = !self.controller_listeners.is_empty() && directory == self.metadata_directory;
        error.is_disk_failure() && self.log_directories.len() > 1 && !has_metadata_log
    }

    fn broker_config(&self, cluster_id: String) -> BrokerConfig {
        BrokerConfig {
            node_id: self.id,
            cluster_id,
            rack: self.rack.clone(),
            listeners: self.broker_listeners.clone(),
            inter_broker_listener: self.inter_broker_listener.clone(),
            controllers: self.voters.clone(),
            properties: Arc::clone(&self.properties),
        }
    }

    /// Returns the cluster id that the directories were formatted with.
    fn cluster_id(&self) -> Result<String, CliError> {
        let mut found = BTreeSet::new();
        for directory in self.directories() {
            let path = directory.display().to_string();
            let unformatted =
                || CliError::new(format!("{path} is not formatted: run `gregor storage format -t ID -c FILE` first"));
            let meta = match MetaProperties::read(&Disk::real_unchecked(&directory)) {
                Err(error) if self.can_start_without(&directory, &error) => continue,
                meta => meta.map_err(|error| CliError::new(format!("{path}: {error}")))?.ok_or_else(unformatted)?,
            };
            self.check_node_id(&directory, &meta)?;
            found.insert(meta.cluster_id);
        }
        match (found.pop_first(), found.is_empty()) {
            (Some(cluster_id), true) => Ok(cluster_id),
            (None, _) => Err(CliError::new("meta.properties cannot be read in any of the log directories")),
            _ => Err(CliError::new("the log directories belong to different clusters")),
        }
    }
}

/// Stops the broker first, because its controlled shutdown needs a controller to move partition leadership.
async fn stop(broker: Option<Arc<Broker>>, controller: Option<Arc<Controller>>) {
    if let Some(broker) = broker {
        exclusive(broker).await.stop().await;
    }
    if let Some(controller) = controller {
        exclusive(controller).await.stop().await;
    }
}

/// Replaces this process with a new one that has the same name and arguments. Returns only if the exec fails.
pub fn restart_process() -> CliError {
    // The procfs link still works after the binary was replaced or deleted.
    let running = PathBuf::from("/proc/self/exe");
    let program = std::env::current_exe().ok().filter(|path| path.exists()).unwrap_or(running);
    logging::flush();
    let mut arguments = std::env::args_os();
    Command::new(program).arg0(arguments.next().unwrap_or_default()).args(arguments).exec().into()
}

/// Waits until the broker or the controller fails, and returns the failure if the node can still shut down cleanly.
///
/// # Errors
/// All log directories have failed (KIP-112), or the controller has (a fatal fault in Kafka's `FaultHandlerFactory`).
async fn wait_for_failure(
    broker: Option<Arc<Broker>>,
    controller: Option<Arc<Controller>>,
    metadata_directory: PathBuf,
) -> Result<BrokerFailure, CliError> {
    let broker = async {
        match broker {
            Some(broker) => broker.failed().await,
            None => std::future::pending().await,
        }
    };
    let controller = async {
        match controller {
            Some(controller) => controller.failed().await,
            None => std::future::pending().await,
        }
    };
    runtime::select! {
        cause = controller => Err(CliError::new(format!("the controller in {} has failed: {cause}", metadata_directory.display()))),
        failure = broker => if failure == BrokerFailure::LogDirectories { Err(failure.into()) } else { Ok(failure) },
    }
}

/// Waits for exclusive ownership of `shared`. An HTTP request in progress may briefly hold a reference.
async fn exclusive<T>(mut shared: Arc<T>) -> T {
    loop {
        match Arc::try_unwrap(shared) {
            Ok(exclusive) => return exclusive,
            Err(held) => shared = held,
        }
        time::sleep(Duration::from_millis(1)).await;
    }
}

/// Returns a new cluster id. As with `kafka-storage random-uuid`, it never starts with a dash.
pub fn random_cluster_id() -> String {
    loop {
        let id = ClusterUuid(runtime::rand::uuid()).to_string();
        if !id.starts_with('-') {
            return id;
        }
    }
}

fn name_variables(properties: &Properties, failure: CliError) -> CliError {
    CliError { message: properties.name_variables(&failure.message), code: failure.code }
}

fn log_directories(list: Option<&str>) -> Result<Vec<PathBuf>, CliError> {
    let directories: Vec<PathBuf> = split_list(list.unwrap_or("/tmp/kafka-logs")).map(PathBuf::from).collect();
    if directories.is_empty() {
        return Err(invalid("log.dirs", "is empty: specify a directory, such as /var/lib/gregor"));
    }
    Ok(directories)
}

fn invalid(key: &str, reason: &str) -> CliError {
    CliError::new(format!("{key} {reason}"))
}

fn names(list: Option<&str>) -> BTreeSet<String> {
    split_list(list.unwrap_or_default()).map(String::from).collect()
}

fn is_wildcard(host: &str) -> bool {
    host.is_empty() || host == "0.0.0.0" || host == "::"
}

fn host_and_port(host: &str, port: impl std::fmt::Display) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

impl Endpoint {
    fn bind_address(&self) -> String {
        host_and_port(if self.host.is_empty() { "0.0.0.0" } else { &self.host }, self.port)
    }

    fn config(&self, advertised: &[Self], default_host: &str) -> ListenerConfig {
        let found = advertised.iter().find(|advertised| advertised.name == self.name).unwrap_or(self);
        ListenerConfig {
            name: self.name.clone(),
            bind: self.bind_address(),
            advertised_host: if is_wildcard(&found.host) { default_host.into() } else { found.host.clone() },
            advertised_port: found.port,
        }
    }
}

/// Parses `NAME://host:port,..`.
fn endpoints(key: &str, text: &str) -> Result<Vec<Endpoint>, CliError> {
    let endpoint = |part: &str| {
        let bad = || invalid(key, &format!("has '{part}': write it as PLAINTEXT://host:9092"));
        let (name, address) = part.split_once("://").ok_or_else(bad)?;
        let (host, port) = address.rsplit_once(':').ok_or_else(bad)?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        Ok(Endpoint { name: name.to_uppercase(), host: host.into(), port: port.parse().map_err(|_| bad())? })
    };
    split_list(text).map(endpoint).collect()
}

/// Parses `controller.quorum.voters` (`1@host:9093,..`). The only controller of a cluster may omit it.
fn voters(text: Option<&str>, id: BrokerId, local: Option<&Endpoint>) -> Result<BTreeMap<BrokerId, String>, CliError> {
    let key = "controller.quorum.voters";
    match (text, local) {
        (Some(text), _) => text
            .split(',')
            .map(|part| {
                let bad = || invalid(key, &format!("has '{part}': write it as 1@host:9093"));
                let (id, address) = part.trim().split_once('@').ok_or_else(bad)?;
                Ok((BrokerId(id.parse().map_err(|_| bad())?), address.to_string()))
            })
            .collect(),
        (None, Some(local)) => {
            let host = if is_wildcard(&local.host) { "localhost" } else { &local.host };
            Ok(BTreeMap::from([(id, host_and_port(host, local.port))]))
        }
        (None, None) => Err(invalid(key, "is missing: write 1@host:9093 for each controller")),
    }
}

/// Returns the host that a listener on all interfaces advertises. If another controller may be on another host, this is
/// the host name, as in Kafka: with `localhost`, a follower would connect to itself.
fn default_advertised_host(id: BrokerId, voters: &BTreeMap<BrokerId, String>) -> String {
    let is_loopback = |address: &str| ["localhost:", "127.", "[::1]:"].iter().any(|host| address.starts_with(*host));
    let is_distributed = voters.iter().any(|(voter, address)| *voter != id && !is_loopback(address));
    is_distributed.then(procfs::host_name).flatten().unwrap_or_else(|| "localhost".into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use metadata::config::PropertyOrigin;

    fn node(text: &str) -> Result<Node, String> {
        let mut properties = Properties::new();
        for (key, value) in crate::properties::parse(text).expect("valid properties") {
            properties.set(&key, &value, PropertyOrigin::File).map_err(|error| error.to_string())?;
        }
        Node::new(properties).map_err(|failure| failure.message)
    }

    const COMBINED: &str = "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
        controller.listener.names=CONTROLLER\nadvertised.listeners=PLAINTEXT://host.example:9092\nlog.dirs=/data";

    #[test]
    fn broker_has_every_listener_that_is_not_for_controller() {
        let node = node_with(
            "listeners=INTERNAL://:1,CONTROLLER://:2,EXTERNAL://[::]:3,VPN://[::1]:0,BACKUP://:5 \
             advertised.listeners=INTERNAL://kafka:1,EXTERNAL://localhost:9092 inter.broker.listener.name=internal \
             controller.listener.names=BACKUP,CONTROLLER \
             listener.security.protocol.map=INTERNAL:PLAINTEXT,EXTERNAL:SSL,VPN:SASL_SSL,CONTROLLER:SSL,BACKUP:SSL",
        )
        .expect("valid");
        let listeners = node.broker_listeners.iter();
        let listeners: Vec<_> =
            listeners.map(|it| (&*it.name, &*it.bind, &*it.advertised_host, it.advertised_port)).collect();
        let expected = [
            ("INTERNAL", "0.0.0.0:1", "kafka", 1),
            ("EXTERNAL", "[::]:3", "localhost", 9092),
            ("VPN", "[::1]:0", "::1", 0),
        ];
        assert_eq!((listeners, node.inter_broker_listener.as_str()), (expected.to_vec(), "INTERNAL"));
        assert_eq!(
            node.controller_listeners.iter().map(|(_, bind)| bind).collect::<Vec<_>>(),
            ["0.0.0.0:5", "0.0.0.0:2"]
        );
        assert_eq!(node.client_address().as_deref(), Some("localhost:9092"));
    }

    #[test]
    fn controller_is_only_voter_when_voters_are_unset() {
        assert_eq!(
            node(COMBINED).expect("valid").voters,
            BTreeMap::from([(BrokerId(1), "localhost:9093".to_string())])
        );
    }

    #[test]
    fn controller_requires_voters_when_bootstrap_servers_lists_several() {
        let with = |servers: &str| node(&format!("{COMBINED}\ncontroller.quorum.bootstrap.servers={servers}"));
        assert!(with("a:9093,b:9093").is_err_and(|failure| failure.contains("controller.quorum.voters is missing")));
        assert!(with("localhost:9093").is_ok());
        assert!(with("a:9093,b:9093\ncontroller.quorum.voters=1@a:9093,2@b:9093").is_ok());
    }

    #[test]
    fn broker_advertises_host_name_when_quorum_spans_hosts() {
        let advertised = |voters: &str| {
            let text = format!("{}\ncontroller.quorum.voters={voters}", COMBINED.replace("host.example", ""));
            node(&text).expect("valid").broker_listeners.remove(0).advertised_host
        };
        assert_eq!(advertised("1@a:9093,2@b:9093"), procfs::host_name().unwrap_or_else(|| "localhost".into()));
        assert_eq!(advertised("1@a:9093"), "localhost");
        assert_eq!(advertised("1@localhost:9093,2@127.0.0.1:9193"), "localhost");
    }

    #[test]
    fn node_accepts_broker_id_as_node_id() {
        assert_eq!(node(&COMBINED.replace("node.id", "broker.id")).expect("valid").id, BrokerId(1));
        let without_id = node(&COMBINED.replace("node.id=1\n", "")).expect_err("node.id is missing");
        assert_eq!(without_id, "node.id is missing: write node.id=1");
    }

    #[test]
    fn config_errors_name_invalid_key() {
        for (text, key) in [
            ("process.roles=broker", "node.id"),
            ("node.id=1", "process.roles"),
            ("node.id=1\nprocess.roles=brokr", "process.roles"),
            (&COMBINED.replace("PLAINTEXT://:9092", "PLAINTEXT//9092"), "listeners"),
            (&COMBINED.replace("PLAINTEXT://:9092,", "SSL://:9092,"), "listeners"),
            (&COMBINED.replace("names=CONTROLLER", "names=OTHER"), "controller"),
        ] {
            let failure = node(text).expect_err(key);
            assert!(failure.contains(key), "{failure}");
        }
    }

    /// Parses a valid node without `advertised.listeners`, with these space-separated overrides.
    fn node_with(overrides: &str) -> Result<Node, String> {
        let base = COMBINED.replace("advertised.listeners=PLAINTEXT://host.example:9092\n", "");
        node(&format!("{base}\n{}", overrides.replace(' ', "\n")))
    }

    #[test]
    fn node_rejects_configs_that_kafka_rejects() {
        for (overrides, expected) in [
            ("advertised.listeners=PLAINTEXT://0.0.0.0:9092", "cannot use the nonroutable meta-address 0.0.0.0"),
            ("advertised.listeners=PLAINTEXT://[::]:9092", "cannot use the nonroutable meta-address ::"),
            ("advertised.listeners=PLAINTEXT://a:1,CONTROLLER://0.0.0.0:2", "write CONTROLLER://HOST:2"),
            ("listeners=PLAINTEXT://0.0.0.0:1,CONTROLLER://:2", "set advertised.listeners to PLAINTEXT://HOST:1"),
            ("advertised.listeners=PLAINTEXT://a:1,OTHER://a:2", "has OTHER, which is not in 'listeners'"),
            ("advertised.listeners=PLAINTEXT://a:1,PLAINTEXT://b:1", "has PLAINTEXT twice"),
            ("advertised.listeners=CONTROLLER://a:2", "is missing the inter-broker listener"),
            ("listeners=PLAINTEXT://:1,CONTROLLER://:2,CONTROLLER://:3", "has CONTROLLER twice"),
            ("listeners=PLAINTEXT://:1,CONTROLLER://:1", "has port 1 twice"),
            ("listeners=A://:1,CONTROLLER://:2", "set inter.broker.listener.name"),
            ("listeners=A://:1,CONTROLLER://:2 inter.broker.listener.name=A", "add A:PLAINTEXT"),
            ("listener.security.protocol.map=PLAINTEXT:PLAINTEXT", "add CONTROLLER:PLAINTEXT"),
            ("listener.security.protocol.map=PLAINTEXT:PLAIN", "has 'PLAINTEXT:PLAIN'"),
            ("inter.broker.listener.name=PLAINTEXT security.inter.broker.protocol=PLAINTEXT", "are both set"),
            ("controller.listener.names=CONTROLLER,OTHER", "has OTHER, which is not in 'listeners'"),
            ("controller.quorum.voters=1@host", "has '1@host'"),
            ("controller.quorum.voters=1@0.0.0.0:9093", "has '1@0.0.0.0:9093'"),
            ("process.roles=controller", "has PLAINTEXT, which is for a broker"),
            ("process.roles=broker", "has CONTROLLER, which is for a controller"),
            ("process.roles=broker listeners=PLAINTEXT://:1 controller.quorum.voters=1@a:2", "use another id"),
            (
                "process.roles=controller listeners=CONTROLLER://:2 inter.broker.listener.name=CONTROLLER",
                "use a broker listener",
            ),
            ("listeners=PLAINTEXT://:1,SSL://:3,CONTROLLER://:2", "add CONTROLLER:PLAINTEXT"),
            ("broker.id=2", "broker.id is 2, and node.id is 1"),
            ("log.segment.bytes=1024", "Value must be at least 1048576"),
        ] {
            let failure = node_with(overrides).expect_err(overrides);
            assert!(failure.contains(expected) && !failure.contains('\n'), "{overrides}: {failure}");
        }
        let unnamed = node("process.roles=broker\nnode.id=1\ncontroller.quorum.voters=2@a:2")
            .expect_err("controller.listener.names is missing");
        assert!(unnamed.starts_with("controller.listener.names is missing"), "{unnamed}");
    }

    #[test]
    fn node_accepts_configs_that_kafka_accepts() {
        for overrides in [
            "broker.id=1",
            "listeners=PLAINTEXT://0.0.0.0:1,CONTROLLER://0.0.0.0:2 advertised.listeners=PLAINTEXT://a:1",
            "listeners=PLAINTEXT://:0,CONTROLLER://:0",
            "listeners=PLAINTEXT://127.0.0.1:1,CONTROLLER://[::1]:1",
            "process.roles=controller listeners=CONTROLLER://0.0.0.0:2 inter.broker.listener.name=PLAINTEXT",
            "process.roles=broker listeners=PLAINTEXT://:1 controller.quorum.voters=2@a:2",
        ] {
            assert_eq!(node_with(overrides).err(), None, "{overrides}");
        }
    }

    #[test]
    fn config_error_names_variable_when_value_is_from_environment() {
        let mut properties = Properties::new();
        properties.set_from_variable("log.retention.ms", "0", "KAFKA_LOG_RETENTION_MS").expect("the value is a number");
        let failure = Node::new(properties).expect_err("a retention of 0 is invalid").message;
        assert!(failure.starts_with("KAFKA_LOG_RETENTION_MS in the environment: Invalid value 0"), "{failure}");
    }
}
