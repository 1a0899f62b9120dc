//! Pure. A node's roles, listeners, voters and directories, as parsed from its properties (`KafkaConfig`).

mod quorum;
mod security;
mod validation;

use crate::NodeError;
use broker::{BrokerConfig, ListenerConfig};
use collections::SortedSet;
use controller::{ControllerConfig, DynamicQuorumConfig, address::host_and_port};
use metadata::config::{BrokerKey, Properties, broker_keys, cordon, file::split_list, limits};
use protocol::ids::BrokerId;
use quorum::QuorumAddresses;
use std::{path::PathBuf, sync::Arc};
use validation::ParsedConfig;

pub(crate) use quorum::is_reachable;

/// A listener in the form `NAME://host:port`, as in `listeners`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Endpoint {
    name: String,
    host: String,
    port: u16,
}

/// The validated configuration of a node: its id, directories, listeners and controller quorum.
#[derive(Debug)]
pub struct NodeConfig {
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
    quorum: QuorumAddresses,
    rack: Option<String>,
    properties: Arc<Properties>,
}

impl NodeConfig {
    /// Parses and validates a node's properties. `host_name` is the name of the host that runs the node.
    ///
    /// # Errors
    /// A key is missing or invalid. The message names the key and the correction.
    pub fn parse(properties: Properties, host_name: &str) -> Result<Self, NodeError> {
        limits::check_static(&properties)?;
        let id = properties.node_id().ok_or_else(|| invalid("node.id", "is missing: write node.id=1"))?;
        let roles = non_empty(&properties, broker_keys::PROCESS_ROLES)
            .ok_or_else(|| invalid("process.roles", "is missing: write broker,controller"))?;
        let roles: SortedSet<&str> = roles.split(',').map(str::trim).collect();
        if let Some(role) = roles.iter().find(|role| !["broker", "controller"].contains(role)) {
            return Err(invalid(
                "process.roles",
                &format!("has the unknown role '{role}': use broker, controller or both"),
            ));
        }
        let listeners = endpoints(
            "listeners",
            &non_empty(&properties, broker_keys::LISTENERS).unwrap_or_else(|| "PLAINTEXT://:9092".into()),
        )?;
        let advertised = match non_empty(&properties, broker_keys::ADVERTISED_LISTENERS) {
            Some(text) => endpoints("advertised.listeners", &text)?,
            None => Vec::new(),
        };
        let ordered_names: Vec<String> =
            properties.list(broker_keys::CONTROLLER_LISTENER_NAMES).iter().map(|name| name.to_uppercase()).collect();
        let controller_names: SortedSet<String> = ordered_names.iter().cloned().collect();
        let controllers: Vec<_> =
            ordered_names.iter().filter_map(|name| listeners.iter().find(|it| it.name == *name)).collect();
        let own = quorum::OwnListeners { host_name, listeners: &controllers, advertised: &advertised };
        if roles.contains("controller") && controllers.is_empty() {
            return Err(invalid(
                "controller.listener.names",
                "matches no listener: a controller needs an entry in 'listeners'",
            ));
        }
        let inter_broker = non_empty(&properties, broker_keys::INTER_BROKER_LISTENER_NAME)
            .or_else(|| non_empty(&properties, broker_keys::SECURITY_INTER_BROKER_PROTOCOL));
        let of_broker = listeners.iter().filter(|listener| !controller_names.contains(&listener.name));
        let quorum = QuorumAddresses::parse(&properties, id, &own)?;
        let default_host = quorum.default_host(id, &own);
        ParsedConfig {
            properties: &properties,
            id,
            roles: &roles,
            listeners: &listeners,
            advertised: &advertised,
            controller_names: &controller_names,
            voters: &quorum.voters,
        }
        .validate()?;
        security::check(&properties)?;
        let log_directories = log_directories(
            non_empty(&properties, broker_keys::LOG_DIRS)
                .or_else(|| non_empty(&properties, broker_keys::LOG_DIR))
                .as_deref(),
        )?;
        cordon::validate(&properties.value(broker_keys::CORDONED_LOG_DIRS), &properties)
            .map_err(|error| invalid(cordon::KEY, &format!("is invalid: {error}")))?;
        let metadata_directory = non_empty(&properties, broker_keys::METADATA_LOG_DIR)
            .map_or_else(|| log_directories[0].clone(), |path| absolute(&path));
        let rack = non_empty(&properties, broker_keys::BROKER_RACK);
        Ok(Self {
            id,
            metadata_directory,
            log_directories,
            broker_listeners: of_broker.map(|listener| listener.config(&advertised, default_host)).collect(),
            inter_broker_listener: inter_broker.unwrap_or_default().to_uppercase(),
            controller_listeners: controllers
                .iter()
                .map(|listener| (listener.name.clone(), listener.bind_address()))
                .collect(),
            quorum,
            rack,
            properties: Arc::new(properties),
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

    /// Returns the first listener, preferring one that is not the inter-broker listener. Returns `None` if the node is
    /// not a broker.
    pub fn client_listener(&self) -> Option<&ListenerConfig> {
        self.broker_listeners.iter().min_by_key(|listener| listener.name == self.inter_broker_listener)
    }

    /// Returns the properties that the configuration was parsed from.
    pub fn properties(&self) -> &Properties {
        &self.properties
    }

    pub(crate) fn is_controller(&self) -> bool {
        !self.controller_listeners.is_empty()
    }

    /// Returns whether the node is the only voter, although its configuration is that of a dynamic quorum (KIP-853).
    pub(crate) fn is_standalone(&self) -> bool {
        self.quorum.voters.keys().eq([&self.id])
            && !self.properties.list(broker_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS).is_empty()
    }

    /// Returns whether the node is a controller that knows the others only as bootstrap servers.
    pub fn needs_dynamic_quorum(&self) -> bool {
        self.is_controller() && self.quorum.voters.is_empty()
    }

    /// Returns the `host:port` at which others reach the controller; `None` if the node is not one.
    pub fn controller_address(&self) -> Option<String> {
        let QuorumAddresses { advertised_address, guessed_address, .. } = &self.quorum;
        advertised_address.clone().or(guessed_address.clone())
    }

    pub(crate) fn controller(&self, cluster_id: &str) -> Option<ControllerConfig> {
        let ((_, bind), others) = self.controller_listeners.split_first()?;
        let QuorumAddresses { voters, bootstrap_servers, advertised_address, guessed_address } = self.quorum.clone();
        let other_voters = voters.iter().filter(|(id, _)| **id != self.id).map(|(_, address)| address.clone());
        let dynamic = DynamicQuorumConfig {
            advertised_address,
            guessed_address: guessed_address?,
            bootstrap_servers: bootstrap_servers.into_iter().chain(other_voters).collect(),
            auto_join: self.properties.value(broker_keys::CONTROLLER_QUORUM_AUTO_JOIN_ENABLE),
            ..DynamicQuorumConfig::default()
        };
        Some(ControllerConfig {
            inter_broker_listener: self.inter_broker_listener.clone(),
            other_listeners: others.to_vec(),
            dynamic,
            ..ControllerConfig::new(self.id, cluster_id, bind, voters, Arc::clone(&self.properties))
        })
    }

    pub(crate) fn broker(&self, cluster_id: &str) -> Option<BrokerConfig> {
        (!self.broker_listeners.is_empty()).then(|| BrokerConfig {
            node_id: self.id,
            cluster_id: cluster_id.to_owned(),
            rack: self.rack.clone(),
            listeners: self.broker_listeners.clone(),
            inter_broker_listener: self.inter_broker_listener.clone(),
            controllers: self.quorum.voters.clone(),
            bootstrap_servers: self.quorum.bootstrap_servers.clone(),
            properties: Arc::clone(&self.properties),
        })
    }
}

fn log_directories(list: Option<&str>) -> Result<Vec<PathBuf>, NodeError> {
    let directories: Vec<PathBuf> = split_list(list.unwrap_or("/tmp/kafka-logs")).map(absolute).collect();
    if directories.is_empty() {
        return Err(invalid("log.dirs", "is empty: specify a directory, such as /var/lib/gregor"));
    }
    Ok(directories)
}

/// Clients see and name a log directory by its absolute path (KIP-113). Without a working directory, opening it fails anyway.
fn absolute(path: &str) -> PathBuf {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.into());
    // Java's paths have no slash at the end.
    absolute.components().collect()
}

fn invalid(key: &str, reason: &str) -> NodeError {
    NodeError::InvalidConfig { key: key.to_owned(), reason: reason.to_owned() }
}

/// Returns the unparsed value of a key or its default, unless that is empty.
fn non_empty<T>(properties: &Properties, key: BrokerKey<T>) -> Option<String> {
    properties.text(key).filter(|value| !value.is_empty()).map(String::from)
}

fn is_wildcard(host: &str) -> bool {
    host.is_empty() || host == "0.0.0.0" || host == "::"
}

impl Endpoint {
    fn bind_address(&self) -> String {
        host_and_port(&self.host, self.port)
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
fn endpoints(key: &str, text: &str) -> Result<Vec<Endpoint>, NodeError> {
    let endpoint = |part: &str| {
        let bad = || invalid(key, &format!("has '{part}': write it as PLAINTEXT://host:9092"));
        let (name, address) = part.split_once("://").ok_or_else(bad)?;
        let (host, port) = address.rsplit_once(':').ok_or_else(bad)?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        Ok(Endpoint { name: name.to_uppercase(), host: host.into(), port: port.parse().map_err(|_| bad())? })
    };
    split_list(text).map(endpoint).collect()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use collections::SortedMap;
    use metadata::config::PropertyOrigin;

    fn node(text: &str) -> Result<NodeConfig, String> {
        let mut properties = Properties::new();
        for (key, value) in text.lines().filter_map(|line| line.split_once('=')) {
            properties.set(key, value, PropertyOrigin::File).map_err(|error| error.to_string())?;
        }
        NodeConfig::parse(properties, "this-host").map_err(|error| error.to_string())
    }

    const COMBINED: &str = "process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
        controller.listener.names=CONTROLLER\nadvertised.listeners=PLAINTEXT://host.example:9092\nlog.dirs=/data";

    #[test]
    fn log_directory_has_no_final_slash() {
        let directories = log_directories(Some("/data/a/,/data//b")).expect("valid");
        let printed: Vec<String> = directories.iter().map(|path| path.display().to_string()).collect();
        assert_eq!(printed, ["/data/a", "/data/b"]);
    }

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
        let expected =
            [("INTERNAL", ":1", "kafka", 1), ("EXTERNAL", "[::]:3", "localhost", 9092), ("VPN", "[::1]:0", "::1", 0)];
        assert_eq!((listeners, node.inter_broker_listener.as_str()), (expected.to_vec(), "INTERNAL"));
        assert_eq!(node.controller_listeners.iter().map(|(_, bind)| bind).collect::<Vec<_>>(), [":5", ":2"]);
        assert_eq!(node.client_listener().map(|listener| listener.name.as_str()), Some("EXTERNAL"));
    }

    #[test]
    fn controller_is_only_voter_when_voters_are_unset() {
        assert_eq!(
            node(COMBINED).expect("valid").quorum.voters,
            SortedMap::from([(BrokerId(1), "localhost:9093".to_string())])
        );
    }

    #[test]
    fn controller_is_static_voter_only_if_it_knows_every_bootstrap_server() {
        for (bind, servers, is_static) in [
            ("", "localhost:9093", true),
            ("", "127.0.0.1:9093,THIS-HOST:9093", true),
            ("localhost", "127.0.0.1:9093", true),
            ("[::1]", "[::1]:9093", true),
            ("a", "a:9093", true),
            ("", "a:19093 advertised.listeners=PLAINTEXT://a:1,CONTROLLER://a:19093", true),
            ("", "a:9093,b:9093 controller.quorum.voters=1@a:9093,2@b:9093", true),
            ("", "a:9093 controller.quorum.voters=1@a:9093", true),
            ("", "a:9093 controller.quorum.voters=1@b:9093", false),
            ("127.0.0.2", "127.0.0.1:9093 advertised.listeners=PLAINTEXT://a:1,CONTROLLER://:9093", false),
            ("", "a:9093", false),
            ("", "a:9093 controller.quorum.voters=", false),
            ("", "a:9093 advertised.listeners=PLAINTEXT://a:1", false),
            ("", "localhost:9193", false),
            ("", "localhost:9092", false),
            ("", "localhost", false),
            ("", "localhost:9093,b:9093", false),
            ("127.0.0.2", "127.0.0.1:9093", false),
            ("127.0.0.2", "this-host:9093", false),
        ] {
            let listeners = format!("listeners=PLAINTEXT://:9092,CONTROLLER://{bind}:9093");
            let node = node_with(&format!("{listeners} controller.quorum.bootstrap.servers={servers}"));
            assert_eq!(node.as_ref().is_ok_and(|node| !node.needs_dynamic_quorum()), is_static, "{bind} {servers}");
            let is_invalid = servers == "localhost" || servers.ends_with("voters=1@b:9093");
            assert_eq!(node.is_err_and(|it| it.starts_with("controller.quorum.bootstrap.servers has")), is_invalid);
        }
    }

    #[test]
    fn broker_needs_only_bootstrap_servers() {
        let broker = "process.roles=broker listeners=PLAINTEXT://:9092";
        let node = node_with(&format!("{broker} controller.quorum.bootstrap.servers=a:9093")).expect("valid");
        let config = node.broker("cluster").expect("the node is a broker");
        assert_eq!((config.controllers.len(), config.bootstrap_servers), (0, vec!["a:9093".to_owned()]));
        assert_eq!(config.listeners[0].advertised_host, "this-host");
        assert!(node_with(broker).unwrap_err().starts_with("controller.quorum.bootstrap.servers is missing"));
    }

    #[test]
    fn controller_advertises_only_host_that_its_configuration_names() {
        for (overrides, advertised, guessed) in [
            ("", None, "localhost:9093"),
            ("controller.quorum.bootstrap.servers=a:9093", None, "this-host:9093"),
            ("listeners=PLAINTEXT://:1,CONTROLLER://a:2", Some("a:2"), "localhost:2"),
            ("advertised.listeners=PLAINTEXT://a:1,CONTROLLER://[::1]:2", Some("[::1]:2"), "localhost:2"),
        ] {
            let dynamic = node_with(overrides).expect("valid").controller("cluster").expect("a controller").dynamic;
            assert_eq!((dynamic.advertised_address.as_deref(), &*dynamic.guessed_address), (advertised, guessed));
        }
    }

    #[test]
    fn voters_with_same_id_do_not_collapse_into_one() {
        let failure = node_with("controller.quorum.voters=1@a:9093,1@b:9093").expect_err("the ids repeat");
        assert!(failure.contains("has the id 1 twice"), "{failure}");
    }

    #[test]
    fn broker_advertises_host_name_when_quorum_spans_hosts() {
        let advertised = |voters: &str| {
            let text = format!("{}\ncontroller.quorum.voters={voters}", COMBINED.replace("host.example", ""));
            node(&text).expect("valid").broker_listeners.remove(0).advertised_host
        };
        assert_eq!(advertised("1@a:9093,2@b:9093"), "this-host");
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
    pub(crate) fn node_with(overrides: &str) -> Result<NodeConfig, String> {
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
}
