//! Pure. A Kafka deployment as its files or its running cluster describe it: nodes, topics and clients.
//!
//! Keys and units are Kafka's own, whatever the input called them. A key that is absent has Apache Kafka's default, or
//! that of the client's library. Where a platform has another default, the key is present.

mod declaration;

pub(crate) use declaration::{Acl, Declaration, DeclaredValue, Property, PropertyOwner, kind, path};

use collections::SortedMap;
use scenario::{ScenarioError, open_question::OpenQuestion};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A cluster, its topics and its clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Deployment {
    /// The name of the cluster, if the input has one.
    pub name: Option<String>,
    /// What runs the nodes.
    pub platform: Platform,
    /// The version of Apache Kafka, such as `3.9` or `4.3.1`.
    pub version: Option<Setting>,
    /// Present if ZooKeeper keeps the metadata, with the place that says so. No node is a controller then.
    pub zookeeper: Option<Origin>,
    /// The number of ZooKeeper servers that the brokers can use, if the input shows it.
    pub zookeeper_servers: Option<Setting<i32>>,
    /// Present if ZooKeeper's data does not outlive its containers although that of the brokers does, with the place of
    /// such a server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zookeeper_ephemeral: Option<Origin>,
    /// The levels of the features that are known, such as `eligible.leader.replicas.version`.
    pub features: SortedMap<String, i16>,
    /// The server properties of all nodes.
    pub config: Settings,
    /// The nodes, by ascending id. It is empty if the input does not count them, as a single `server.properties` does
    /// not. `config` then keeps that file's `process.roles`, `broker.rack` and voters.
    pub nodes: Vec<Node>,
    /// The [`Node::storage`] of each node, if the input does not count them.
    pub storage: Option<Storage>,
    /// The topics that the input names. Only a running cluster names the internal ones.
    pub topics: Vec<Topic>,
    /// The producers and consumers that the input configures.
    pub clients: Vec<Client>,
    /// Sentences on what the input left open, and what stands in for it. A result states them. They raise no question.
    pub assumptions: Vec<String>,
    /// What matters and could not be read. Each makes a result inconclusive.
    pub gaps: Vec<Gap>,
    /// All that the files state about Kafka. It is empty for a running cluster, and for one that was saved.
    // Version 0.1.0 saves an empty list under the other name.
    #[serde(alias = "unchecked", skip_serializing_if = "Vec::is_empty")]
    pub declarations: Vec<Declaration>,
}

impl Deployment {
    /// Returns the nodes that have the role `broker`.
    pub fn brokers(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_broker)
    }

    /// Returns the nodes that have the role `controller`.
    pub fn controllers(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_controller)
    }

    /// Returns a server property of a node: its own, or else that of all nodes.
    pub fn node_setting<'a>(&'a self, node: &'a Node, key: &str) -> Option<&'a Setting> {
        node.config.get(key).or_else(|| self.config.get(key))
    }

    /// Moves the properties on which all nodes agree from the nodes to [`Self::config`].
    pub fn share_common_settings(&mut self) {
        let Some(first) = self.nodes.first() else { return };
        for (key, setting) in first.config.clone() {
            let agrees = |node: &Node| node.config.get(&key).is_some_and(|own| own.value == setting.value);
            if !self.nodes.iter().all(agrees) {
                continue;
            }
            for node in &mut self.nodes {
                node.config.remove(&key);
            }
            self.config.insert(key, setting);
        }
    }
}

/// What runs the nodes of a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Platform {
    /// The input does not say.
    #[default]
    Unknown,
    /// The Strimzi operator, on Kubernetes.
    Strimzi,
    /// Docker Compose.
    Compose,
    /// Amazon MSK.
    Msk,
    /// A running cluster of gregor.
    Gregor,
}

/// A broker, a controller or both.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Node {
    /// The real `node.id`. Ids may start at 0, and need not be consecutive.
    pub id: i32,
    /// Whether it stores partitions.
    pub is_broker: bool,
    /// Whether it is a voter of the metadata quorum.
    pub is_controller: bool,
    /// Whether a running cluster has lost touch with it.
    pub is_down: bool,
    /// The zone with which it fails.
    pub zone: Option<Setting>,
    /// Its `broker.rack`. A broker that has a zone and no rack gets its replicas without regard to the zone.
    pub rack: Option<String>,
    /// Present if every restart by the platform empties its disk, with the place that says so.
    pub ephemeral: Option<Origin>,
    /// The total size of its volumes.
    pub disk_bytes: Option<u64>,
    /// The name of its Strimzi node pool, after which its pod and its volumes are named.
    pub pool: Option<Setting>,
    /// Where its platform keeps its data. Without it, the properties say so.
    pub storage: Option<Storage>,
    /// The properties that override [`Deployment::config`]. Its id, roles and rack are not among them.
    pub config: Settings,
    /// Where it is declared.
    pub origin: Origin,
}

/// The places of a node's data, each a directory or words such as `volume 1`. Equal places hold the same data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Storage {
    /// The places of its replicas.
    pub logs: Vec<String>,
    /// The place of its metadata log, unless the platform moves that as needed.
    pub metadata: Option<String>,
    /// The cluster id with which the places are formatted, if the input states it.
    pub cluster_id: Option<String>,
    /// Where they are declared.
    pub origin: Origin,
}

/// A topic and, if known, where its replicas are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Topic {
    /// The name in Kafka.
    pub name: String,
    /// The number of partitions. The default is `num.partitions`.
    pub partitions: Option<Setting<i32>>,
    /// The replication factor. The default is `default.replication.factor`.
    pub replicas: Option<Setting<i32>>,
    /// The topic's own configs.
    pub config: Settings,
    /// The partitions by index, or nothing if the input has no placement.
    pub placement: Vec<Partition>,
    /// Whether Kafka Connect keeps its own state in it. Like an internal topic, it is judged without a run.
    pub is_of_connect: bool,
    /// Where it is declared.
    pub origin: Origin,
}

/// The placement and the state of a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Partition {
    /// The ids of its brokers, the preferred leader first.
    pub replicas: Vec<i32>,
    /// The current leader, unless the partition is offline.
    pub leader: Option<i32>,
    /// The in-sync replicas.
    pub isr: Vec<i32>,
    /// The eligible leader replicas (KIP-966).
    pub eligible: Vec<i32>,
    /// The size of its largest replica.
    pub size_bytes: Option<u64>,
}

/// A producer or a consumer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Client {
    /// A producer and a consumer of one name belong together.
    pub name: ClientName,
    /// Whether it writes or reads.
    pub role: ClientRole,
    /// The value for a workload's `library`, if the format of the input or the user names one.
    pub library: Option<String>,
    /// Its properties, in the keys of its library.
    pub config: Settings,
    /// Where it is declared.
    pub origin: Origin,
}

impl Client {
    /// Returns whether it has a transactional id, in the spelling of any library.
    pub fn is_transactional(&self) -> bool {
        self.config.iter().any(|(key, setting)| {
            let letters = key.to_ascii_lowercase().replace(['.', '_'], "");
            matches!(letters.as_str(), "transactionalid" | "producertransactionid") && !setting.value.trim().is_empty()
        })
    }

    /// Returns its group, in the spelling of any library.
    pub fn group_id(&self) -> Option<&str> {
        let is_group_id = |key: &str| key.replace(['.', '_'], "").eq_ignore_ascii_case("groupid");
        let (_, setting) = self.config.iter().find(|(key, _)| is_group_id(key))?;
        Some(&setting.value)
    }
}

/// What a client is called. It is displayed as `producer.properties`, `checkout` or `checkout (prod)`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum ClientName {
    /// The name of its properties file, or the path if several files have that name.
    File(String),
    /// An application of Spring Boot, with the profiles that are active.
    Application { name: String, profiles: Vec<String> },
}

impl ClientName {
    /// Returns what the clients of all profiles of an application have in common.
    pub fn without_profiles(&self) -> &str {
        let (Self::File(name) | Self::Application { name, .. }) = self;
        name
    }

    /// Returns the active profiles. A properties file has none.
    pub fn profiles(&self) -> &[String] {
        match self {
            Self::File(_) => &[],
            Self::Application { profiles, .. } => profiles,
        }
    }
}

impl fmt::Display for ClientName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.profiles() {
            [] => f.write_str(self.without_profiles()),
            profiles => write!(f, "{} ({})", self.without_profiles(), profiles.join(", ")),
        }
    }
}

/// Whether a client writes or reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ClientRole {
    /// It writes records.
    Producer,
    /// It reads records, as a member of a group.
    Consumer,
}

/// Properties by their key.
pub(crate) type Settings = SortedMap<String, Setting>;

/// A value, and where it comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Setting<T = String> {
    /// The value, with all variables replaced.
    pub value: T,
    /// The place that states it, or else the place where it could be stated.
    pub origin: Origin,
    /// Who chose it.
    pub basis: Basis,
}

impl<T> Setting<T> {
    /// Returns a value that the input has at `origin`.
    pub fn stated(value: T, origin: Origin) -> Self {
        Self { value, origin, basis: Basis::Stated }
    }

    pub fn by_default(value: T, origin: &Origin) -> Self {
        Self { value, origin: origin.clone(), basis: Basis::Default }
    }

    pub fn assumed(value: T, origin: &Origin) -> Self {
        Self { value, origin: origin.clone(), basis: Basis::Assumed }
    }
}

/// Who chose a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Basis {
    /// The user.
    Stated,
    /// The platform or the container image.
    Default,
    /// A reader or the plan. The assumptions of the check have a sentence on it.
    Assumed,
}

/// A place in the input. It is displayed as `kafka.yaml:12`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Origin {
    /// The path as the user gave it, or words for a source that is no file.
    pub file: String,
    /// The line, counted from 1.
    pub line: Option<usize>,
}

impl Origin {
    pub fn of_file(path: &str) -> Self {
        Self { file: path.into(), line: None }
    }

    pub fn at(path: &str, line: usize) -> Self {
        Self { file: path.into(), line: Some(line) }
    }

    pub fn error(&self, message: impl Into<String>) -> ScenarioError {
        ScenarioError { file: self.file.clone(), line: self.line, message: message.into() }
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "{}:{line}", self.file),
            None => f.write_str(&self.file),
        }
    }
}

/// Something that can change any outcome, and that the input does not reveal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
// Version 0.1.0 saves a further field, which is empty.
pub(crate) struct Gap {
    /// The name by which a user accepts it: the key of a property, or a word such as `command`.
    pub id: String,
    /// What stands in the place of the value, such as the name of a variable. It is never a secret.
    pub value: String,
    /// The place that refers to what is missing.
    pub origin: Origin,
    /// What is unknown, as a clause: `min.insync.replicas depends on the variable MIN_ISR`.
    pub cause: String,
    /// What to do, as a clause: `add --var MIN_ISR=VALUE`.
    pub remedy: String,
    /// The settings for which a default must not fail the check, because the missing input may set them.
    pub hides: Vec<HiddenSetting>,
}

impl Gap {
    /// Returns the question that the gap raises about every run.
    pub fn question(&self) -> OpenQuestion {
        OpenQuestion::new(&self.id, &self.cause, &self.remedy)
            .with_value(&self.value)
            .at(&self.origin.file, self.origin.line)
    }
}

/// What an input that could not be read may set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) enum HiddenSetting {
    /// Any server property.
    ServerProperties,
    /// The server property with this key.
    ServerProperty(String),
    /// Which topics there are.
    Topics,
    /// The replication factor of the topic with this name.
    TopicReplicas(String),
    /// A config of a topic. Without a key, it is any of them.
    TopicConfig { topic: String, key: Option<String> },
    /// A property of a client, by the key of its library.
    ClientProperty { client: ClientName, key: String },
}
