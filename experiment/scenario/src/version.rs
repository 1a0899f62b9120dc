//! Pure. The version of Kafka that a scenario describes, and whether it has ZooKeeper.
//!
//! gregor's brokers follow [`KafkaVersion::CALIBRATED`]. For an older version, a run sets the defaults of that version,
//! ignores what it ignored, and rejects what it could not do. What remains is in `docs/differences.md`. The sources are
//! Kafka's upgrade notes, and the key definitions in `tests/calibration/keys`.

use crate::{AdminOperation, ClusterSpec, Defaults, InvalidValue, Scenario, Workload, WorkloadKind, ignored::NoEffect};
use client::{consumer::GroupProtocol, producer::Acks};
use metadata::config::{broker_keys, topic_keys};
use protocol::{topic_name::OFFSETS_TOPIC, transaction::TRANSACTION_STATE_TOPIC};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use std::{fmt, str::FromStr};

/// A minor release of Apache Kafka, such as 3.9.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KafkaVersion {
    major: u8,
    minor: u8,
}

impl KafkaVersion {
    /// The version with which the simulator is compared, and which a scenario describes unless it names another.
    pub const CALIBRATED: Self = Self::new(4, 4);
    /// Before it, KRaft was not ready for production (KIP-833).
    const FIRST_WITH_KRAFT: Self = Self::new(3, 3);
    const LAST_WITH_ZOOKEEPER: Self = Self::new(3, 9);

    /// Returns the release `major.minor`.
    pub const fn new(major: u8, minor: u8) -> Self {
        Self { major, minor }
    }
}

impl fmt::Display for KafkaVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

impl FromStr for KafkaVersion {
    type Err = String;

    /// Ignores what follows the minor version, as in `3.9.1`, `3.7.x.kraft` and `3.6-IV2`.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut numbers = text.trim().split(['.', '-']).map(str::parse::<u8>);
        match (numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor))) if major <= Self::CALIBRATED.major => Ok(Self { major, minor }),
            _ => Err(format!("'{text}' is not a version of Apache Kafka: write one such as \"3.9\"")),
        }
    }
}

impl Serialize for KafkaVersion {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for KafkaVersion {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // As a number, 3.10 would be 3.1.
        let unquoted = |_| D::Error::custom("write the version of Kafka in quotes, such as \"3.9\"");
        String::deserialize(deserializer).map_err(unquoted)?.parse().map_err(D::Error::custom)
    }
}

/// Each version that changed a default, with the server property and its value before.
const FORMER_DEFAULTS: [(KafkaVersion, &str, &str); 12] = [
    // KIP-106.
    (KafkaVersion::new(0, 11), "unclean.leader.election.enable", "true"),
    // KIP-186.
    (KafkaVersion::new(2, 0), "offsets.retention.minutes", "1440"),
    // KAFKA-4203.
    (KafkaVersion::new(2, 5), "message.max.bytes", "1000012"),
    // KIP-537.
    (KafkaVersion::new(2, 5), "replica.lag.time.max.ms", "10000"),
    // KIP-890.
    (KafkaVersion::new(3, 6), "transaction.partition.verification.enable", "false"),
    (KafkaVersion::new(4, 0), "gregor.transaction.version.initial", "0"),
    // KIP-848.
    (KafkaVersion::new(4, 0), "group.coordinator.rebalance.protocols", "classic"),
    // KIP-1263.
    (KafkaVersion::new(4, 3), "group.consumer.assignment.interval.ms", "0"),
    (KafkaVersion::new(4, 3), "group.share.assignment.interval.ms", "0"),
    (KafkaVersion::new(4, 3), "group.streams.assignment.interval.ms", "0"),
    // KIP-1030.
    (KafkaVersion::new(4, 0), "log.message.timestamp.after.max.ms", "9223372036854775807"),
    (KafkaVersion::new(4, 0), "num.recovery.threads.per.data.dir", "1"),
];

/// The time for which a failed broker stays registered in ZooKeeper. A run gives it to its controllers, as the session
/// of a broker.
pub const ZOOKEEPER_SESSION: &str = "zookeeper.session.timeout.ms";
/// ZooKeeper grants no shorter session than two of its ticks (`minSessionTimeout`), which usually last 2 s.
const ZOOKEEPER_SESSION_MIN_MS: u64 = 4_000;
/// The server properties that take the place of [`ZOOKEEPER_SESSION`] with KRaft.
const KRAFT_SESSION_KEYS: [&str; 2] =
    [broker_keys::BROKER_SESSION_TIMEOUT_MS.name(), broker_keys::BROKER_HEARTBEAT_INTERVAL_MS.name()];

/// Rejects an invalid value of [`ZOOKEEPER_SESSION`].
pub(crate) fn check_zookeeper_session(value: &str) -> Result<(), String> {
    match value.trim().parse::<i32>() {
        Ok(1..) => Ok(()),
        _ => Err(format!("invalid {ZOOKEEPER_SESSION} '{value}': write a number of milliseconds, such as 18000")),
    }
}

impl ClusterSpec {
    /// Returns the version that the scenario names, or else the latest that it can mean.
    pub fn kafka_version(&self) -> KafkaVersion {
        match self.kafka {
            _ if self.defaults != Defaults::Kafka => KafkaVersion::CALIBRATED,
            Some(version) => version,
            None if self.zookeeper => KafkaVersion::LAST_WITH_ZOOKEEPER,
            None => KafkaVersion::CALIBRATED,
        }
    }

    /// Returns whether the cluster that the scenario describes has ZooKeeper. A run always has KRaft.
    pub fn has_zookeeper(&self) -> bool {
        self.defaults == Defaults::Kafka && (self.zookeeper || self.kafka_version() < KafkaVersion::FIRST_WITH_KRAFT)
    }

    /// Says whose defaults a run has, such as `Kafka's defaults (3.9)`.
    pub fn describe_defaults(&self) -> String {
        let whose = self.defaults.describe();
        let version = self.kafka_version().min(KafkaVersion::CALIBRATED);
        match self.defaults {
            Defaults::Kafka if self.has_zookeeper() => format!("{whose} ({version}, with KRaft in place of ZooKeeper)"),
            Defaults::Kafka => format!("{whose} ({version})"),
            Defaults::Gregor | Defaults::Short => whose.into(),
        }
    }

    /// Returns the server properties whose defaults have changed since the cluster's version.
    pub(crate) fn former_defaults(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let version = self.kafka_version();
        let later = FORMER_DEFAULTS.into_iter().filter(move |(changed_in, ..)| version < *changed_in);
        later.map(|(_, name, value)| (name, value))
    }

    /// Notes what the server properties say about ZooKeeper, before a run drops them.
    pub(crate) fn detect_zookeeper(&mut self) {
        let is_set = |name: &str| self.properties.get(name).is_some_and(|value| !value.trim().is_empty());
        // A node with roles has KRaft, even if it still knows ZooKeeper from its migration.
        let has_zookeeper = is_set("zookeeper.connect") && !is_set(broker_keys::PROCESS_ROLES.name());
        let allows_it = self.kafka.is_none_or(|version| version <= KafkaVersion::LAST_WITH_ZOOKEEPER);
        if self.defaults == Defaults::Kafka && has_zookeeper && allows_it {
            let protocol = self.properties.get("inter.broker.protocol.version").and_then(|text| text.parse().ok());
            self.kafka = self.kafka.or(protocol);
            self.zookeeper = true;
        }
    }

    /// Returns the longest ZooKeeper session of any broker in milliseconds, if the cluster has ZooKeeper.
    pub(crate) fn zookeeper_session_ms(&self) -> Option<u64> {
        if !self.has_zookeeper() {
            return None;
        }

        // KIP-537.
        let default_ms = if self.kafka_version() < KafkaVersion::new(2, 5) { 6_000 } else { 18_000 };
        let of_broker = |id: i32| -> u64 {
            let own = self.node_properties.get(&id.to_string()).and_then(|own| own.get(ZOOKEEPER_SESSION));
            let stated = own.or(self.properties.get(ZOOKEEPER_SESSION));
            stated.and_then(|value| value.trim().parse().ok()).unwrap_or(default_ms)
        };
        Some((1..=self.brokers).map(of_broker).fold(ZOOKEEPER_SESSION_MIN_MS, u64::max))
    }

    /// Returns why the cluster's version ignores a property of a server or a topic.
    pub(crate) fn ignored_by_version(&self, name: &str) -> Option<NoEffect> {
        if name == ZOOKEEPER_SESSION && !self.has_zookeeper() {
            return Some(NoEffect::new("the cluster has no ZooKeeper", "remove it, or write zookeeper = true"));
        }
        if KRAFT_SESSION_KEYS.contains(&name) && self.has_zookeeper() {
            return Some(NoEffect::new("only KRaft reads it", "write zookeeper.session.timeout.ms"));
        }

        // KAFKA-12670.
        let is_ignored = name == topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name()
            && !self.has_zookeeper()
            && self.kafka_version() < KafkaVersion::new(3, 9);
        is_ignored.then(|| NoEffect::new("KRaft ignores it before Kafka 3.9", "remove it, or write zookeeper = true"))
    }
}

impl Scenario {
    /// Rejects what the cluster's version cannot do.
    pub(crate) fn check_version(&self) -> Result<(), InvalidValue> {
        let version = self.cluster.kafka_version();
        if self.cluster.has_zookeeper() && version > KafkaVersion::LAST_WITH_ZOOKEEPER {
            let message = format!("Kafka {version} has no ZooKeeper: remove 'zookeeper', or write kafka = \"3.9\"");
            return Err(InvalidValue::at(&["cluster", "zookeeper"], message));
        }
        if version >= KafkaVersion::CALIBRATED {
            return Ok(());
        }

        for (index, workload) in self.workloads.iter().enumerate() {
            let checked = workload.check_on_version(self, version);
            checked.map_err(|message| InvalidValue::at(&["kind"], message).within(index).within("workload"))?;
        }
        for (index, step) in self.timeline.iter().enumerate() {
            let changes = step.operation.iter().flat_map(AdminOperation::config_changes);
            let mut keys = changes.map(|change| change.key);
            if let Some(message) = keys.find_map(|key| Some(self.cluster.ignored_by_version(&key)?.message(&key))) {
                return Err(InvalidValue::at(&["operation"], message).within(index).within("timeline"));
            }
        }
        Ok(())
    }
}

impl Workload {
    fn check_on_version(&self, scenario: &Scenario, version: KafkaVersion) -> Result<(), String> {
        let options = self.options(scenario.cluster.defaults);
        if self.kind() == WorkloadKind::Share && version < KafkaVersion::new(4, 1) {
            return Err(format!("Kafka {version} has no share groups: write kind = \"group\", or a later version"));
        }
        if self.kind().joins_consumer_group()
            && matches!(options.group("", "").protocol, GroupProtocol::Consumer(_))
            && version < KafkaVersion::new(4, 0)
        {
            return Err(format!("Kafka {version} does not support group.protocol=consumer: remove it"));
        }

        // Since KAFKA-15583, the minimum is capped at the number of replicas.
        if version >= KafkaVersion::new(3, 7) {
            return Ok(());
        }
        for RequiredIsr { topic, key, minimum, replicas } in self.required_isrs(scenario) {
            if minimum > replicas {
                return Err(format!(
                    "Kafka {version} rejects every acks=all write to '{topic}', because {key}={minimum} exceeds its \
                     replication factor of {replicas}: change one of them"
                ));
            }
        }
        Ok(())
    }

    /// Returns the topics to which the workload, or a coordinator on its behalf, writes with `acks=all`.
    fn required_isrs<'a>(&self, scenario: &'a Scenario) -> Vec<RequiredIsr<'a>> {
        let cluster = &scenario.cluster;
        let key = broker_keys::MIN_INSYNC_REPLICAS.name();
        let mut required = Vec::new();

        if self.kind().produces() && self.options(cluster.defaults).producer().acks == Acks::All {
            for (topic, minimum) in scenario.topics.iter().zip(scenario.values_of("topic.min.insync.replicas")) {
                if self.topics().any(|name| name == topic.name)
                    && let Ok(minimum) = minimum.trim().parse()
                {
                    let replicas = i32::from(scenario.replicas(topic));
                    required.push(RequiredIsr { topic: &topic.name, key, minimum, replicas });
                }
            }
        }

        // The brokers' defaults do not describe an offsets topic that exists already.
        if self.kind().joins_consumer_group() && scenario.offsets_topic.is_none() {
            let minimum = cluster.value_on(1, broker_keys::MIN_INSYNC_REPLICAS);
            let replicas = cluster.value_on(1, broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR);
            required.push(RequiredIsr { topic: OFFSETS_TOPIC, key, minimum, replicas });
        }

        if self.is_transactional() {
            let key = broker_keys::TRANSACTION_STATE_LOG_MIN_ISR;
            let minimum = cluster.value_on(1, key);
            let replicas = cluster.value_on(1, broker_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR);
            required.push(RequiredIsr { topic: TRANSACTION_STATE_TOPIC, key: key.name(), minimum, replicas });
        }
        required
    }
}

/// How many in-sync replicas a topic needs for a write, and how many it can have.
struct RequiredIsr<'a> {
    topic: &'a str,
    /// The property that sets the minimum.
    key: &'static str,
    minimum: i32,
    replicas: i32,
}
