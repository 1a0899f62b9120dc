//! Pure. The `[cluster]` table: the nodes, their racks and their server properties.

use crate::{
    ByteSize, CopiedProperties, InvalidValue, KafkaVersion, PropertyMap, TimeSpan, is_default, is_one,
    version::ZOOKEEPER_SESSION,
};
use collections::{SortedMap, SortedSet};
use metadata::config::{BrokerKey, ConfigValue, Properties, PropertyOrigin, broker_keys};
use protocol::wording::counted;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The node id of the first dedicated controller.
pub const FIRST_CONTROLLER: i32 = 101;
/// The server property that opens the resources without ACLs to all users.
pub const OPEN_PROPERTY: &str = broker_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.name();
/// The server property that makes a node behave like an older build: it rejects records above this metadata version.
pub const VERSION_LIMIT: &str = broker_keys::GREGOR_METADATA_VERSION_MAX.name();

/// The server property that names the rack of a node.
pub(crate) const RACK_PROPERTY: &str = broker_keys::BROKER_RACK.name();
/// The number of controllers unless the file sets it.
const CONTROLLERS: i32 = 3;
const CONTROLLERS_MAX: i32 = 9;
const LOG_DIRECTORIES_MAX: i32 = 16;
/// No run may store more, so a larger disk could never fill.
const DISK_SIZE_MAX: ByteSize = ByteSize(1_000_000_000);
const DELAY_US_MAX: u64 = 1_000_000;
/// More than between any two regions on earth.
const RACK_DELAY_MAX: Duration = Duration::from_millis(200);
/// The one-way delays that must fit into the election timeout. gregor's Raft needs a round trip within half of it.
const ELECTION_DELAYS: u64 = 5;

/// The server properties of [`Defaults::Kafka`]. `docs/differences.md` gives the reason for each.
pub const KAFKA_PROPERTIES: &[(&str, &str)] = &[
    ("gregor.fast.failover.enable", "false"),
    ("broker.heartbeat.interval.ms", "2000"),
    ("broker.session.timeout.ms", "9000"),
    ("controller.quorum.election.timeout.ms", "1000"),
    ("gregor.unclean.recovery.enable", "false"),
    ("gregor.log.dir.io.timeout.ms", "31536000000"),
    ("gregor.log.background.flush.interval.ms", "0"),
    ("gregor.single.machine.sync.enable", "false"),
    ("queued.max.requests", "1"),
    ("sasl.server.max.receive.size", "524288"),
];

/// The server properties of [`Defaults::Short`], some of which are below Kafka's limits.
const SHORT: [(&str, &str); 32] = [
    ("gregor.config.limits", "relaxed"),
    // Many tests are about what a power loss takes. Most random scenarios turn this on.
    ("gregor.single.machine.sync.enable", "false"),
    ("broker.session.timeout.ms", "3000"),
    ("broker.heartbeat.interval.ms", "500"),
    ("replica.lag.time.max.ms", "2000"),
    ("group.initial.rebalance.delay.ms", "500"),
    ("group.min.session.timeout.ms", "1000"),
    ("group.consumer.session.timeout.ms", "4000"),
    ("group.consumer.heartbeat.interval.ms", "700"),
    ("group.consumer.assignment.interval.ms", "0"),
    ("group.share.min.session.timeout.ms", "2000"),
    ("group.share.session.timeout.ms", "4000"),
    ("group.share.min.heartbeat.interval.ms", "200"),
    ("group.share.heartbeat.interval.ms", "700"),
    ("group.share.record.lock.duration.ms", "3000"),
    ("group.streams.min.session.timeout.ms", "2000"),
    ("group.streams.session.timeout.ms", "4000"),
    ("group.streams.min.heartbeat.interval.ms", "200"),
    ("group.streams.heartbeat.interval.ms", "700"),
    ("group.streams.initial.rebalance.delay.ms", "500"),
    ("offsets.topic.num.partitions", "2"),
    ("transaction.state.log.num.partitions", "2"),
    ("share.coordinator.state.topic.num.partitions", "2"),
    // With small segments, log compaction starts early in a run.
    ("log.segment.bytes", "65536"),
    ("offsets.topic.segment.bytes", "4096"),
    ("transaction.state.log.segment.bytes", "4096"),
    ("share.coordinator.state.topic.segment.bytes", "65536"),
    ("share.coordinator.state.topic.prune.interval.ms", "2000"),
    ("share.coordinator.cold.partition.snapshot.interval.ms", "4000"),
    ("share.coordinator.snapshot.update.records.per.snapshot", "20"),
    ("log.cleaner.backoff.ms", "700"),
    ("log.cleaner.min.cleanable.ratio", "0.1"),
];

/// The longest timeouts for which the fixed deadlines of gregor's own tests allow, in milliseconds.
const SHORT_TIMEOUTS_MAX: [(BrokerKey<Duration>, u64); 10] = [
    (broker_keys::BROKER_HEARTBEAT_INTERVAL_MS, 500),
    (broker_keys::BROKER_SESSION_TIMEOUT_MS, 4_000),
    (broker_keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS, 500),
    (broker_keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS, 2_000),
    (broker_keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS, 4_000),
    (broker_keys::GROUP_INITIAL_REBALANCE_DELAY_MS, 500),
    (broker_keys::OFFSETS_COMMIT_TIMEOUT_MS, 5_000),
    (broker_keys::REPLICA_FETCH_BACKOFF_MS, 1_000),
    (broker_keys::REPLICA_FETCH_WAIT_MAX_MS, 900),
    (broker_keys::REPLICA_LAG_TIME_MAX_MS, 5_000),
];

/// The values of the properties that a scenario does not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Defaults {
    /// Those of Apache Kafka, with its behaviour where gregor differs on purpose, as far as that is modelled.
    Kafka,
    /// Those of `gregor server`, which fails over sooner.
    Gregor,
    /// Timeouts of a few seconds, small segments and small internal topics.
    #[schemars(extend("x-internal" = true))]
    Short,
}

impl Defaults {
    /// Says whose they are, such as `Kafka's defaults`.
    pub fn describe(self) -> &'static str {
        match self {
            Self::Kafka => "Kafka's defaults",
            Self::Gregor => "gregor's defaults",
            Self::Short => "the short defaults of gregor's tests",
        }
    }
}

/// The nodes of a scenario and their configuration.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterSpec {
    /// The number of brokers. Their ids start at 1. The default is 3.
    pub brokers: i32,
    /// The number of controllers. The default is 3, or the number of brokers if there are fewer in combined mode.
    #[serde(skip_serializing_if = "is_default_controllers")]
    pub controllers: i32,
    /// Whether the controllers run on the first brokers, which is the default. Dedicated ones have ids from 101.
    pub combined: bool,
    /// Whether the quorum is dynamic (KIP-853): the nodes have only bootstrap servers, and the voters can change.
    #[serde(skip_serializing_if = "is_default")]
    pub dynamic_quorum: bool,
    /// The racks or zones, assigned round robin to the brokers, to the dedicated controllers and to the clients. A
    /// `broker.rack` in `node_properties` overrides that of its node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub racks: Vec<String>,
    /// The one-way delay between two hosts in different racks, such as `"40ms"`, in addition to `delay_us`. It applies
    /// to nodes and clients during the whole run. The default is none.
    #[serde(skip_serializing_if = "is_default")]
    pub rack_delay: TimeSpan,
    /// The values of the server properties that the scenario does not set. The default is `"kafka"`, or `"gregor"` with
    /// a service, which runs in real time.
    #[schemars(extend("default" = "kafka"))]
    pub defaults: Defaults,
    /// The version of Apache Kafka on the brokers, such as `"3.9"`. The default is 4.4, or 3.9 with ZooKeeper.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub kafka: Option<KafkaVersion>,
    /// Whether your cluster has ZooKeeper. A run has KRaft, but fails over after `zookeeper.session.timeout.ms`.
    /// A version before 3.3 implies this, and so does `zookeeper.connect` in `config`.
    #[serde(skip_serializing_if = "is_default")]
    pub zookeeper: bool,
    /// The path of a `server.properties` for all nodes, relative to the scenario file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config: Option<String>,
    /// The number of log directories of each broker, each on a separate disk. The default is 1.
    #[serde(skip_serializing_if = "is_one")]
    pub log_directories: i32,
    /// The size of each log directory's disk, such as `"20MB"`. While its files reach that size, writes fail as under
    /// `disk-full`, at most until the timeline ends. By default disks never fill.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_size: Option<ByteSize>,
    /// Whether clients log in with SASL, and the nodes have an authorizer.
    #[serde(skip_serializing_if = "is_default")]
    pub secured: bool,
    /// The lowest and the highest one-way network delay, in microseconds. The default is `[100, 1000]`.
    pub delay_us: (u64, u64),
    /// Makes some network links slower than others for the whole run. Each gets a random extra one-way delay of up to
    /// this much. The default is none.
    #[serde(skip_serializing_if = "is_default")]
    #[schemars(extend("x-internal" = true))]
    pub link_delay_max: TimeSpan,
    /// Server properties, which override those of `config`.
    #[serde(skip_serializing_if = "is_default")]
    pub properties: PropertyMap,
    /// The simulator writes this when it saves a run. It copies the properties from the file that `config` names into
    /// the saved scenario, and notes here where they came from.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-internal" = true))]
    pub copied_from: Option<CopiedProperties>,
    /// Server properties of single nodes, by node id, such as `103 = { broker.rack = "c" }`.
    #[serde(skip_serializing_if = "SortedMap::is_empty")]
    #[schemars(with = "crate::schema::Table<PropertyMap>")]
    pub node_properties: SortedMap<String, PropertyMap>,
}

fn is_default_controllers(count: &i32) -> bool {
    *count == CONTROLLERS
}

impl Default for ClusterSpec {
    /// Returns three nodes of gregor. Only a file without `defaults` means Kafka, and every written file has that key.
    fn default() -> Self {
        Self {
            brokers: 3,
            controllers: CONTROLLERS,
            combined: true,
            dynamic_quorum: false,
            racks: Vec::new(),
            rack_delay: TimeSpan::default(),
            defaults: Defaults::Gregor,
            kafka: None,
            zookeeper: false,
            config: None,
            copied_from: None,
            log_directories: 1,
            disk_size: None,
            secured: false,
            delay_us: (100, 1000),
            link_delay_max: TimeSpan::default(),
            properties: PropertyMap::new(),
            node_properties: SortedMap::new(),
        }
    }
}

impl ClusterSpec {
    /// Returns the ids of the controllers at the start of a run.
    pub fn initial_voters(&self) -> Vec<i32> {
        if self.combined {
            (1..=self.controllers.min(self.brokers)).collect()
        } else {
            (FIRST_CONTROLLER..FIRST_CONTROLLER + self.controllers).collect()
        }
    }

    /// Returns the ids of all brokers and controllers, in ascending order.
    pub fn nodes(&self) -> Vec<i32> {
        (1..=self.brokers).chain(self.initial_voters()).collect::<SortedSet<_>>().into_iter().collect()
    }

    /// Returns the rack of a node.
    pub fn rack_of(&self, id: i32) -> Option<&String> {
        let own = self.node_properties.get(&id.to_string()).and_then(|own| own.get(RACK_PROPERTY));
        let index = if id >= FIRST_CONTROLLER { id - FIRST_CONTROLLER } else { id - 1 } as usize;
        own.or(self.racks.get(index % self.racks.len().max(1)))
    }

    /// Returns the rack of the client with this zero-based index. Without `racks`, clients take those of the brokers.
    pub fn client_rack(&self, index: usize) -> Option<&String> {
        self.racks.get(index % self.racks.len().max(1)).or_else(|| self.rack_of(index as i32 % self.brokers + 1))
    }

    /// Returns the racks that have a node, in the order of their first nodes.
    pub fn rack_names(&self) -> Vec<&str> {
        let mut seen = SortedSet::new();
        let all = self.nodes().into_iter().filter_map(|id| self.rack_of(id));
        all.map(String::as_str).filter(|rack| seen.insert(*rack)).collect()
    }

    /// Describes the nodes: `6 brokers in 3 zones, 3 dedicated controllers`.
    pub fn describe(&self) -> String {
        let voters = self.initial_voters().len();
        let zones = match self.rack_names().len() {
            0 => String::new(),
            count => format!(" in {}", counted(count, "zone")),
        };
        let controllers = match (self.combined, voters) {
            (false, _) => counted(voters, "dedicated controller"),
            (true, _) if self.brokers == 1 => "which is also the controller".into(),
            (true, 1) => "one of which is also the only controller".into(),
            (true, _) if voters == self.brokers as usize => "which are also the controllers".into(),
            (true, _) => format!("{voters} of which are also the controllers"),
        };
        format!("{}{zones}, {controllers}", counted(self.brokers, "broker"))
    }

    /// Returns a node's server properties, without its id, roles, listeners and directories.
    pub fn properties_of(&self, id: i32) -> SortedMap<String, String> {
        let rack = self.rack_of(id).map(|rack| (RACK_PROPERTY.to_owned(), rack.clone()));
        let own = self.node_properties.get(&id.to_string()).into_iter().flat_map(|own| own.iter());
        let given = self.properties.iter().chain(own).map(|(name, value)| (name.clone(), value.clone()));
        let defaults = self.default_properties().into_iter().map(|(name, value)| (name.to_owned(), value));
        // The defaults have ZooKeeper's session under the key that a node knows.
        defaults.chain(given).chain(rack).filter(|(name, _)| name != ZOOKEEPER_SESSION).collect()
    }

    /// Returns the server properties that [`Self::defaults`] stands for.
    fn default_properties(&self) -> Vec<(&'static str, String)> {
        let mut properties: Vec<(&str, String)> = match self.defaults {
            Defaults::Gregor => Vec::new(),
            Defaults::Kafka => KAFKA_PROPERTIES
                .iter()
                .copied()
                .chain(self.former_defaults())
                .map(|(name, value)| (name, value.to_owned()))
                .collect(),
            Defaults::Short => SHORT.map(|(name, value)| (name, value.to_owned())).into(),
        };
        if let Some(session_ms) = self.zookeeper_session_ms() {
            properties.push((broker_keys::BROKER_SESSION_TIMEOUT_MS.name(), session_ms.to_string()));
        }
        // Only a bound, which lets a test choose the shortest locks that Kafka has.
        properties.push(("group.share.min.record.lock.duration.ms", "1000".to_owned()));
        if self.shrinks_internal_topics() {
            properties.extend([
                ("offsets.topic.replication.factor", self.brokers.to_string()),
                ("transaction.state.log.replication.factor", self.brokers.to_string()),
                ("transaction.state.log.min.isr", "1".to_owned()),
                ("share.coordinator.state.topic.replication.factor", self.brokers.to_string()),
                ("share.coordinator.state.topic.min.isr", "1".to_owned()),
            ]);
        }
        properties
    }

    /// Returns whether the internal topics have fewer than their usual three replicas by default, as in a small local
    /// cluster. Kafka does not create them then, and a prediction for Kafka must not hide that.
    pub(crate) fn shrinks_internal_topics(&self) -> bool {
        self.brokers < 3 && self.defaults != Defaults::Kafka
    }

    /// Returns the names of the server properties that the scenario sets on any node.
    pub fn property_names(&self) -> SortedSet<String> {
        let per_node = self.node_properties.values().flat_map(|own| own.keys());
        self.properties.keys().chain(per_node).cloned().collect()
    }

    /// Returns the value of [`OPEN_PROPERTY`].
    pub fn allows_unprotected(&self) -> bool {
        self.properties.get(OPEN_PROPERTY).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Returns the highest value that a numeric server property has on any node.
    pub fn longest<T: ConfigValue + Ord>(&self, key: BrokerKey<T>) -> T {
        let values = self.nodes().into_iter().map(|id| self.value_on(id, key));
        values.max().unwrap_or_else(|| key.default_value())
    }

    /// Returns the value that a server property has on one node.
    pub fn value_on<T: ConfigValue>(&self, id: i32, key: BrokerKey<T>) -> T {
        let own = self.property_of(id, key.name()).and_then(|text| key.parse(&text));
        own.unwrap_or_else(|| key.default_value())
    }

    /// Returns one of [`Self::properties_of`]. A run asks thousands of times, so this builds no map.
    fn property_of(&self, id: i32, name: &str) -> Option<String> {
        let rack = self.rack_of(id).filter(|_| name == RACK_PROPERTY);
        let own = self.node_properties.get(&id.to_string()).and_then(|own| own.get(name));
        if let Some(given) = rack.or(own).or(self.properties.get(name)) {
            return Some(given.clone());
        }
        let default = self.default_properties().into_iter().rfind(|(other, _)| *other == name);
        default.map(|(_, value)| value)
    }

    /// Returns how long the nodes' timeouts may keep them waiting for a node that has failed.
    pub fn detection_time(&self) -> Duration {
        let timeouts = [
            broker_keys::BROKER_SESSION_TIMEOUT_MS,
            broker_keys::BROKER_HEARTBEAT_INTERVAL_MS,
            broker_keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS,
            broker_keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS,
            broker_keys::REPLICA_LAG_TIME_MAX_MS,
            broker_keys::REPLICA_SOCKET_TIMEOUT_MS,
            broker_keys::REPLICA_FETCH_BACKOFF_MS,
        ];
        timeouts.into_iter().map(|key| self.longest(key)).sum()
    }

    /// Returns by how much the nodes' timeouts exceed those for which the fixed deadlines of gregor's own tests allow.
    pub fn excess_time(&self) -> Duration {
        let excess =
            SHORT_TIMEOUTS_MAX.iter().map(|(key, allowed)| self.longest(key.in_millis()).saturating_sub(*allowed));
        // Without fast failover, the controllers replace a silent leader only after the fetch timeout.
        let is_slow = self.property_names().contains(broker_keys::GREGOR_FAST_FAILOVER_ENABLE.name());
        let election =
            if is_slow { self.longest(broker_keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS.in_millis()) } else { 0 };
        Duration::from_millis(excess.sum::<u64>() + election)
    }

    pub(crate) fn check(&self) -> Result<(), InvalidValue> {
        let fail = |key, message: String| Err(InvalidValue::at(&[key], message));
        let counts = [
            ("brokers", self.brokers, FIRST_CONTROLLER - 1),
            ("controllers", self.controllers, CONTROLLERS_MAX),
            ("log_directories", self.log_directories, LOG_DIRECTORIES_MAX),
        ];
        if let Some((key, _, most)) = counts.into_iter().find(|(_, count, most)| !(1..=*most).contains(count)) {
            return fail(key, format!("'{key}' must be from 1 to {most}"));
        }
        if self.combined && self.controllers > self.brokers && self.controllers != CONTROLLERS {
            return fail("controllers", "there are more controllers than brokers: write combined = false".into());
        }
        if self.disk_size > Some(DISK_SIZE_MAX) {
            let remedy = "divide the sizes of the disk, of the segments and of the retention by the same factor";
            return fail("disk_size", format!("no run could fill more than {DISK_SIZE_MAX}: {remedy}"));
        }
        if self.racks.len() > self.brokers as usize {
            return fail("racks", "there are more racks than brokers: raise 'brokers'".into());
        }
        self.racks.iter().try_for_each(|rack| check_rack("racks", rack))?;
        if self.delay_us.0 > self.delay_us.1 || self.delay_us.1 > DELAY_US_MAX {
            return fail("delay_us", format!("write the lowest delay and then the highest, at most {DELAY_US_MAX}"));
        }
        if self.rack_delay.0 > RACK_DELAY_MAX {
            let most = TimeSpan(RACK_DELAY_MAX);
            return fail(
                "rack_delay",
                format!("'rack_delay' must be at most {most}: for more, write a 'slow-link' fault"),
            );
        }
        check_values(&self.properties).map_err(|invalid| invalid.within("properties"))?;
        for (id, own) in &self.node_properties {
            let at = |invalid: InvalidValue| invalid.within(id).within("node_properties");
            if !self.nodes().iter().any(|node| node.to_string() == *id) {
                return Err(at(InvalidValue::at(&[], format!("'{id}' is not the id of a node of this cluster"))));
            }
            if self.secured && own.contains_key(OPEN_PROPERTY) {
                let message = format!("all nodes must agree on {OPEN_PROPERTY}: move it to [cluster.properties]");
                return Err(at(InvalidValue::at(&[OPEN_PROPERTY], message)));
            }
            own.get(RACK_PROPERTY).map_or(Ok(()), |rack| check_rack(RACK_PROPERTY, rack)).map_err(at)?;
            check_values(own).map_err(at)?;
        }
        let least_ms = ELECTION_DELAYS * (self.rack_delay.0 + self.link_delay_max.0).as_millis() as u64;
        if least_ms > 0
            && self.initial_voters().len() > 1
            && self.longest(broker_keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS.in_millis()) < least_ms
        {
            let message = format!(
                "the controllers could elect no leader: write controller.quorum.election.timeout.ms = {least_ms}"
            );
            return fail("rack_delay", format!("{message} in the cluster's properties, or lower 'rack_delay'"));
        }
        Ok(())
    }
}

fn check_rack(key: &str, rack: &str) -> Result<(), InvalidValue> {
    match rack.is_empty() || rack.contains(char::is_whitespace) {
        true => Err(InvalidValue::at(&[key], format!("'{rack}' is not a rack name: write one word"))),
        false => Ok(()),
    }
}

fn check_values(properties: &PropertyMap) -> Result<(), InvalidValue> {
    properties.iter().try_for_each(|(name, value)| {
        let set = Properties::new().set(name, value, PropertyOrigin::File);
        set.map_err(|error| InvalidValue::at(&[name], error.to_string()))
    })
}
