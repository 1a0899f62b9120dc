//! Pure. A deployment in which nothing is left open: it has nodes, internal topics, and replicas for every partition.

use super::{Assumption, CheckOptions, StatedShape, Weakness, placement, shape, stand_ins::StandIns, weakness_id};
use crate::model::{
    Basis, Client, ClientRole, Deployment, HiddenSetting, Node, Origin, Partition, Platform, Setting, Storage, Topic,
};
use collections::{SortedMap, SortedSet};
use metadata::config::{BrokerKey, broker_keys};
use protocol::{topic_name::OFFSETS_TOPIC, transaction::TRANSACTION_STATE_TOPIC, wording::counted};
use scenario::{
    ClusterSpec, Defaults, KafkaVersion, ScenarioError,
    impact::{PartitionEffect, SurvivingReplicas},
};

pub(super) const MIN_ISR: &str = broker_keys::MIN_INSYNC_REPLICAS.name();
pub(super) const UNCLEAN: &str = broker_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name();
pub(super) const DEFAULT_REPLICAS: &str = broker_keys::DEFAULT_REPLICATION_FACTOR.name();
/// The topic that stands in if the input has none.
const EXAMPLE_TOPIC: &str = "orders";
/// The most partitions of a topic that has no placement.
const PARTITIONS_MAX: i32 = 100_000;
/// The first version whose new clusters have eligible leader replicas (KIP-966).
pub(crate) const FIRST_WITH_ELR: KafkaVersion = KafkaVersion::new(4, 1);
/// The first version whose brokers leave the defaults of a topic to the controller, unless they set them (KAFKA-19655).
const FIRST_WITH_CONTROLLER_DEFAULTS: KafkaVersion = KafkaVersion::new(4, 3);
/// The starts of the server properties whose value on the controllers decides. For all others, the brokers' does.
const CONTROLLER_PREFIXES: [&str; 6] =
    ["auto.leader.", "broker.session.", "controller.quorum.", "leader.imbalance.", "metadata.log.", "unclean."];

/// A topic that the brokers create on first use, and the server properties that size it.
pub(super) struct InternalTopic {
    pub name: &'static str,
    pub partitions: BrokerKey<i32>,
    pub replicas: BrokerKey<i32>,
}

pub(super) const INTERNAL_TOPICS: [InternalTopic; 2] = [
    InternalTopic {
        name: OFFSETS_TOPIC,
        partitions: broker_keys::OFFSETS_TOPIC_NUM_PARTITIONS,
        replicas: broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR,
    },
    InternalTopic {
        name: TRANSACTION_STATE_TOPIC,
        partitions: broker_keys::TRANSACTION_STATE_LOG_NUM_PARTITIONS,
        replicas: broker_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR,
    },
];

/// A partition with its replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PlacedPartition {
    /// The name of its topic.
    pub topic: String,
    /// Its number in the topic.
    pub index: usize,
    /// Its replicas, of which there is at least one.
    pub state: Partition,
    /// The in-sync replicas that a write with `acks=all` needs, which is at most all replicas.
    pub min_isr: usize,
    /// Whether a replica that is out of sync may become the leader.
    pub allows_unclean_election: bool,
}

impl PlacedPartition {
    /// Returns the current leader, or without one the preferred leader.
    pub fn leader(&self) -> i32 {
        self.state.leader.unwrap_or(self.state.replicas[0])
    }

    /// Returns the replicas, with [`Self::leader`] first.
    pub fn replicas_from_leader(&self) -> Vec<i32> {
        let mut replicas = self.state.replicas.clone();
        replicas.sort_by_key(|id| *id != self.leader());
        replicas
    }

    /// Returns what the failure of these nodes does once all replicas are in sync, unless it spares them.
    pub fn effect_when_in_sync(&self, failing: &SortedSet<i32>, loses_quorum: bool) -> Option<PartitionEffect> {
        let in_sync = self.state.replicas.iter().filter(|id| !failing.contains(*id)).count();
        let surviving = SurvivingReplicas { in_sync, eligible: 0, has_leader: !failing.contains(&self.leader()) };
        (in_sync < self.state.replicas.len()).then(|| surviving.effect(self.min_isr, loses_quorum))
    }
}

/// The nodes and the partitions of a deployment, real or assumed.
pub(crate) struct Layout {
    /// The deployment with its nodes, its zones and its internal topics. The topics are sorted by name, and only those
    /// of a running cluster have a placement.
    pub deployment: Deployment,
    /// The partitions of all topics that can be written.
    pub partitions: Vec<PlacedPartition>,
    /// Whether no input configures the brokers, so that a sound cluster stands in.
    pub is_cluster_assumed: bool,
    /// The replication factor of a topic that an admin client creates without one, if the input describes a controller.
    pub controller_replicas: Option<usize>,
    /// The sound values that the deployment has in the place of those that could not be read.
    pub stand_ins: StandIns,
    /// Those of the readers, and then those that complete the deployment.
    pub(super) assumptions: Vec<Assumption>,
    /// Whose brokers these are, and of which version. Its nodes and properties mean nothing.
    pub(super) product: ClusterSpec,
    /// Why the other topics cannot be created or written.
    pub(super) unusable: Vec<Weakness>,
}

impl Layout {
    pub(super) fn new(deployment: &Deployment, options: &CheckOptions) -> Result<Self, ScenarioError> {
        let mut deployment = deployment.clone();
        let mut assumptions = Vec::from_iter(deployment.assumptions.drain(..).map(Assumption::new));
        let product = product(&deployment, options, &mut assumptions)?;
        let is_cluster_assumed = deployment.nodes.is_empty() && deployment.config.is_empty();
        if is_cluster_assumed {
            assume_sound_cluster(&mut deployment, options.shape, &mut assumptions);
        }
        imply_tiered_storage(&mut deployment);
        shape::complete(&mut deployment, options, &mut assumptions)?;
        inherit_topic_defaults(&mut deployment, &product);

        let mut stand_ins = StandIns::new(&deployment, &options.accept);
        stand_ins.apply_to_servers(&mut deployment);
        // The next step replaces the controllers' value with that of the brokers.
        let controller_replicas = controller_replicas(&deployment);
        share_deciding_settings(&mut deployment, &product, &mut assumptions);
        add_topics(&mut deployment, options.shape, &mut assumptions);
        stand_ins.apply_to_topics(&mut deployment);
        stand_ins.apply_to_clients(&mut deployment);
        assumptions.extend(stand_ins.assumption());
        mention_temporary_directory(&deployment, &mut assumptions);

        let mut layout = Self {
            deployment,
            partitions: Vec::new(),
            is_cluster_assumed,
            controller_replicas,
            stand_ins,
            assumptions,
            product,
            unusable: Vec::new(),
        };
        for topic in layout.deployment.topics.clone() {
            layout.place(&topic)?;
        }
        if let Some(replicas) = controller_replicas.filter(|count| *count < layout.default_replicas().min(3)) {
            layout.assumptions.push(Assumption::new(format!(
                "No admin client creates a topic without a replication factor. It would get {}, unless you set \
                 {DEFAULT_REPLICAS} on the controllers as on the brokers.",
                counted(replicas, "replica")
            )));
        }
        Ok(layout)
    }

    /// Returns the node with this real id.
    ///
    /// # Panics
    /// There is none.
    pub fn node(&self, id: i32) -> &Node {
        self.deployment.nodes.iter().find(|node| node.id == id).expect("every replica is on a node")
    }

    /// Returns the topic of one of [`Self::partitions`].
    pub fn topic_of(&self, partition: &PlacedPartition) -> &Topic {
        let topics = &self.deployment.topics;
        &topics[topics.partition_point(|topic| topic.name < partition.topic)]
    }

    /// Returns the partitions of a topic. There are none if it cannot be written.
    pub fn partitions_of<'a>(&'a self, topic: &'a str) -> impl Iterator<Item = &'a PlacedPartition> {
        self.partitions.iter().filter(move |partition| partition.topic == topic)
    }

    /// Returns the nodes of each zone, unless all nodes that have a zone share it.
    pub fn zones(&self) -> SortedMap<&str, SortedSet<i32>> {
        let mut zones: SortedMap<&str, SortedSet<i32>> = SortedMap::new();
        for node in &self.deployment.nodes {
            if let Some(zone) = &node.zone {
                zones.entry(&zone.value).or_default().insert(node.id);
            }
        }
        if zones.len() > 1 { zones } else { SortedMap::new() }
    }

    /// Returns whether the controllers have no majority without these nodes.
    pub fn loses_quorum(&self, failing: &SortedSet<i32>) -> bool {
        let left = self.deployment.controllers().filter(|node| !failing.contains(&node.id)).count();
        2 * left <= self.deployment.controllers().count()
    }

    pub(super) fn min_isr_setting<'a>(&'a self, topic: &'a Topic, leader: i32) -> Option<&'a Setting> {
        topic.config.get(MIN_ISR).or_else(|| self.deployment.node_setting(self.node(leader), MIN_ISR))
    }

    /// Returns the minimum that the settings ask of a partition, before it is capped at its replicas.
    pub fn stated_min_isr(&self, partition: &PlacedPartition) -> usize {
        let setting = self.min_isr_setting(self.topic_of(partition), partition.leader());
        setting.and_then(|setting| setting.value.trim().parse().ok()).unwrap_or(1)
    }

    /// Returns the version of Kafka as which the brokers behave.
    pub fn kafka_version(&self) -> KafkaVersion {
        self.product.kafka_version()
    }

    /// Returns whether a partition with so many replicas takes no write with `acks=all`, even if all are in sync.
    pub fn rejects_writes(&self, replicas: usize, stated_min_isr: usize) -> bool {
        // Since KAFKA-15583, the minimum is capped at the number of replicas.
        stated_min_isr > replicas && self.kafka_version() < KafkaVersion::new(3, 7)
    }

    /// Returns the replication factor of a topic that states none.
    pub fn default_replicas(&self) -> usize {
        self.broker_count(DEFAULT_REPLICAS)
    }

    /// Returns the `min.insync.replicas` of a topic that states none.
    pub fn default_min_isr(&self) -> usize {
        self.broker_count(MIN_ISR)
    }

    fn broker_count(&self, key: &str) -> usize {
        broker_setting(&self.deployment, key).and_then(|setting| setting.value.trim().parse().ok()).unwrap_or(1)
    }

    /// Explains the topic that stands in, if the input has none.
    pub fn example_note(&self) -> Option<String> {
        self.deployment.topics.iter().any(is_example).then(example_sentence)
    }

    /// Returns whether a partition holds the state of Kafka or of Kafka Connect, and no application's records.
    pub(super) fn is_internal(&self, partition: &PlacedPartition) -> bool {
        protocol::topic_name::is_internal(&partition.topic) || self.topic_of(partition).is_of_connect
    }

    /// Returns whether every replica of a partition is erased when the platform restarts its broker.
    pub(super) fn is_ephemeral(&self, partition: &PlacedPartition) -> bool {
        partition.state.replicas.iter().all(|id| self.node(*id).ephemeral.is_some())
    }

    /// Returns the setting that permits unclean elections in a topic. Any controller can become the active one.
    pub fn unclean_setting<'a>(&'a self, topic: &'a Topic) -> Option<&'a Setting> {
        let has_zookeeper = self.product.has_zookeeper();
        // KAFKA-12670.
        if !has_zookeeper && self.product.kafka_version() < KafkaVersion::new(3, 9) {
            return None;
        }
        let electing = self.deployment.nodes.iter().filter(|node| node.is_controller || has_zookeeper);
        electing
            .filter_map(|node| topic.config.get(UNCLEAN).or_else(|| self.deployment.node_setting(node, UNCLEAN)))
            .find(|setting| setting.value.trim().eq_ignore_ascii_case("true"))
    }

    /// Says what gives a topic its replication factor.
    pub(super) fn replicas_source(&self, topic: &Topic) -> String {
        match &topic.replicas {
            Some(count) => cite("replicas", count.value, &count.origin),
            None => {
                let (key, default) = replicas_key(topic);
                source(key, broker_setting(&self.deployment, key), default)
            }
        }
    }

    /// Adds the partitions of a topic, or the reason why it has none that can be written.
    fn place(&mut self, topic: &Topic) -> Result<(), ScenarioError> {
        let placement =
            if topic.placement.is_empty() { self.assume_placement(topic)? } else { topic.placement.clone() };
        let brokers: SortedSet<i32> = self.deployment.brokers().map(|node| node.id).collect();
        let allows_unclean_election = self.unclean_setting(topic).is_some();
        for (index, state) in placement.into_iter().enumerate() {
            let replicas: SortedSet<i32> = state.replicas.iter().copied().collect();
            let is_valid =
                !replicas.is_empty() && replicas.len() == state.replicas.len() && replicas.is_subset(&brokers);
            if !is_valid || state.leader.is_some_and(|id| !replicas.contains(&id)) {
                let message = format!("{}-{index} is not on different brokers of this cluster", topic.name);
                return Err(topic.origin.error(format!("{message}: correct its replicas")));
            }

            let setting = self.min_isr_setting(topic, state.leader.unwrap_or(state.replicas[0]));
            let stated = number(MIN_ISR, setting)?.unwrap_or(1) as usize;
            if self.rejects_writes(replicas.len(), stated) {
                let what = format!(
                    "{} accepts no write with acks=all: it has {}, and {}.",
                    topic.name,
                    counted(replicas.len(), "replica"),
                    source(MIN_ISR, setting, 1)
                );
                self.unusable.push(Weakness::new(
                    weakness_id::UNWRITABLE_TOPIC,
                    what,
                    "Use 3 replicas, and require 2.",
                    [&topic.name],
                ));
                return Ok(());
            }
            let min_isr = stated.min(replicas.len());
            self.partitions.push(PlacedPartition {
                topic: topic.name.clone(),
                index,
                state,
                min_isr,
                allows_unclean_election,
            });
        }
        Ok(())
    }

    fn assume_placement(&mut self, topic: &Topic) -> Result<Vec<Partition>, ScenarioError> {
        let count = |own: &Option<Setting<i32>>, (key, default): (&str, i32)| match own {
            Some(own) => Ok(own.value),
            None => number(key, broker_setting(&self.deployment, key)).map(|stated| stated.unwrap_or(default)),
        };
        let partitions = count(&topic.partitions, partitions_key(topic))?;
        let replicas = count(&topic.replicas, replicas_key(topic))?;
        if !(1..=PARTITIONS_MAX).contains(&partitions) || replicas < 1 {
            let message = format!("give {} from 1 to {PARTITIONS_MAX} partitions, and at least 1 replica", topic.name);
            return Err(topic.origin.error(message));
        }

        let brokers: Vec<&Node> = self.deployment.brokers().collect();
        if replicas as usize <= brokers.len() {
            return Ok(placement::assume(&brokers, partitions as usize, replicas as usize));
        }
        let consequence = match topic.name.as_str() {
            OFFSETS_TOPIC => ", so no consumer group works",
            TRANSACTION_STATE_TOPIC => ", so no transaction starts",
            _ => "",
        };
        let what = format!(
            "{} cannot be created on {}{consequence}: {}.",
            topic.name,
            counted(brokers.len(), "broker"),
            self.replicas_source(topic)
        );
        let cure = if replicas <= 3 { "Run three brokers." } else { "Add brokers, or lower the replication factor." };
        self.unusable.push(Weakness::new(weakness_id::TOO_FEW_BROKERS, what, cure, [&topic.name]));
        Ok(Vec::new())
    }
}

fn internal(topic: &Topic) -> Option<&'static InternalTopic> {
    INTERNAL_TOPICS.iter().find(|internal| internal.name == topic.name)
}

/// Returns the server property from which a topic inherits its replication factor, and Kafka's default.
pub(super) fn replicas_key(topic: &Topic) -> (&'static str, i32) {
    internal(topic).map_or((DEFAULT_REPLICAS, 1), |internal| (internal.replicas.name(), 3))
}

/// Like [`replicas_key`], for the number of partitions.
fn partitions_key(topic: &Topic) -> (&'static str, i32) {
    internal(topic).map_or((broker_keys::NUM_PARTITIONS.name(), 1), |internal| (internal.partitions.name(), 50))
}

/// Returns the lowest value that a broker has for a number, or `None` if that is the default of one that states none.
/// Any of them may be the one that creates a topic.
pub(super) fn broker_setting<'a>(deployment: &'a Deployment, key: &str) -> Option<&'a Setting> {
    let rank = |setting: &Option<&Setting>| match setting {
        Some(setting) => (setting.value.trim().parse::<i32>().ok(), false),
        None => (Some(default_number(key)), true),
    };
    deployment.brokers().map(|node| deployment.node_setting(node, key)).min_by_key(rank).flatten()
}

/// Returns Kafka's default of a server property that sizes topics.
fn default_number(key: &str) -> i32 {
    if INTERNAL_TOPICS.iter().any(|internal| internal.partitions.name() == key) {
        50
    } else if INTERNAL_TOPICS.iter().any(|internal| internal.replicas.name() == key) {
        3
    } else if key == broker_keys::TRANSACTION_STATE_LOG_MIN_ISR.name() {
        2
    } else {
        1
    }
}

/// Returns the controllers whose properties the input has. One that stands in has no origin, or that of a broker.
fn described_controllers(deployment: &Deployment) -> Vec<&Node> {
    let stands_in =
        |node: &Node| node.origin.file.is_empty() || deployment.brokers().any(|broker| broker.origin == node.origin);
    deployment.controllers().filter(|node| node.is_broker || !stands_in(node)).collect()
}

/// Returns the lowest `default.replication.factor` of the controllers, if it is known. Any can be the active one.
fn controller_replicas(deployment: &Deployment) -> Option<usize> {
    let hidden = [HiddenSetting::ServerProperties, HiddenSetting::ServerProperty(DEFAULT_REPLICAS.into())];
    let is_hidden = deployment.gaps.iter().any(|gap| hidden.iter().any(|setting| gap.hides.contains(setting)));
    if is_hidden || deployment.zookeeper.is_some() {
        return None;
    }
    let stated = |node: &Node| deployment.node_setting(node, DEFAULT_REPLICAS)?.value.trim().parse::<usize>().ok();
    described_controllers(deployment).into_iter().map(|node| stated(node).unwrap_or(1)).min()
}

fn number(key: &str, setting: Option<&Setting>) -> Result<Option<i32>, ScenarioError> {
    let Some(Setting { value, origin, .. }) = setting else { return Ok(None) };
    match value.trim().parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        _ => Err(origin.error(format!("invalid {key} '{value}': write a whole number from 1"))),
    }
}

fn cite(key: &str, value: impl ToString, origin: &Origin) -> String {
    let value = value.to_string();
    if origin.line.is_some() { format!("{key}={value} at {origin}") } else { format!("{key}={value}") }
}

/// Says where a value comes from: `min.insync.replicas=3 at kafka.yaml:12`.
pub(super) fn source(key: &str, setting: Option<&Setting>, default: impl ToString) -> String {
    match setting {
        None => format!("{key}={} by default", default.to_string()),
        Some(Setting { value, basis: Basis::Default, .. }) => format!("{key}={value} by the platform's default"),
        Some(Setting { value, basis: Basis::Assumed, .. }) => format!("{key}={value} as assumed"),
        Some(Setting { value, origin, basis: Basis::Stated }) => cite(key, value, origin),
    }
}

fn product(
    deployment: &Deployment,
    options: &CheckOptions,
    assumptions: &mut Vec<Assumption>,
) -> Result<ClusterSpec, ScenarioError> {
    let usual = if deployment.platform == Platform::Gregor { Defaults::Gregor } else { Defaults::Kafka };
    let defaults = options.defaults.unwrap_or(if options.kafka.is_some() { Defaults::Kafka } else { usual });
    let mut product = ClusterSpec { defaults, ..ClusterSpec::default() };
    if defaults != Defaults::Kafka {
        return Ok(product);
    }

    product.zookeeper = deployment.zookeeper.is_some();
    product.kafka = options.kafka;
    if let (None, Some(Setting { value, origin, .. })) = (options.kafka, &deployment.version) {
        let unknown =
            |_| origin.error(format!("'{value}' is not a version of Apache Kafka: add one, as in --kafka 3.9"));
        product.kafka = Some(value.parse().map_err(unknown)?);
    }
    let version = product.kafka_version();
    if product.kafka.is_none() {
        let sentence = format!("The version is Kafka {version}.");
        assumptions.push(Assumption::unless(&["--kafka"], sentence));
    }
    if version >= FIRST_WITH_ELR && deployment.features.get("eligible.leader.replicas.version") == Some(&0) {
        assumptions.push(Assumption::new(format!("Without eligible leader replicas, Kafka {version} behaves as 4.0.")));
        product.kafka = Some(KafkaVersion::new(4, 0));
    }
    Ok(product)
}

/// Many systems empty `/tmp` when they start. A run does not.
fn mention_temporary_directory(deployment: &Deployment, assumptions: &mut Vec<Assumption>) {
    let mut places = Vec::new();
    for node in deployment.nodes.iter().filter(|node| node.is_broker || !node.origin.file.is_empty()) {
        let storage = Storage::of(deployment, node);
        // Without an origin, the input may be an excerpt that leaves out the directories.
        if storage.origin.line.is_some() && deployment.platform != Platform::Msk {
            places.extend(storage.logs.into_iter().chain(storage.metadata));
        }
    }
    if let Some(place) = places.iter().find(|place| place.starts_with("/tmp/") || *place == "/tmp") {
        assumptions.push(Assumption::new(format!("The data in {place} survives, although /tmp is often emptied.")));
    }
}

/// A tiered topic shows that its cluster has tiered storage, although the files of a managed one do not say so.
fn imply_tiered_storage(deployment: &mut Deployment) {
    let mut stated = deployment.topics.iter().filter_map(|topic| topic.config.get("remote.storage.enable"));
    if let Some(enabled) = stated.find(|setting| setting.value.eq_ignore_ascii_case("true")) {
        deployment.config.entry("remote.log.storage.system.enable".into()).or_insert_with(|| enabled.clone());
    }
}

/// Gives clients and topics a cluster that has no weakness of its own.
fn assume_sound_cluster(deployment: &mut Deployment, stated: StatedShape, assumptions: &mut Vec<Assumption>) {
    let replicas = stated.brokers.unwrap_or(3).min(3);
    let min_isr = (replicas - 1).max(1);
    let offsets_replicas = broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR.name();
    for (key, value) in [(DEFAULT_REPLICAS, replicas), (offsets_replicas, replicas), (MIN_ISR, min_isr)] {
        deployment.config.insert(key.into(), Setting::assumed(value.to_string(), &Origin::default()));
    }
    assumptions.push(Assumption::new(format!(
        "No input configures the brokers, so they have {DEFAULT_REPLICAS}={replicas} and {MIN_ISR}={min_isr}."
    )));
}

/// Gives a broker that does not set a default of new topics the lowest value of the controllers, any of which can be
/// the active one.
fn inherit_topic_defaults(deployment: &mut Deployment, product: &ClusterSpec) {
    if product.defaults == Defaults::Kafka && product.kafka_version() < FIRST_WITH_CONTROLLER_DEFAULTS {
        return;
    }
    for key in [DEFAULT_REPLICAS, broker_keys::NUM_PARTITIONS.name()] {
        if deployment.config.contains_key(key) {
            continue;
        }
        // A controller without the key has the lowest value, which a broker without it has too.
        let stated: Option<Vec<&Setting>> =
            described_controllers(deployment).into_iter().map(|node| node.config.get(key)).collect();
        let lowest = stated.into_iter().flatten().min_by_key(|setting| setting.value.trim().parse::<i32>().ok());
        let Some(lowest) = lowest.cloned() else { continue };
        for node in deployment.nodes.iter_mut().filter(|node| node.is_broker) {
            node.config.entry(key.into()).or_insert_with(|| lowest.clone());
        }
    }
}

/// Makes a property one of all nodes if the nodes whose value decides agree on it. Incidents and advice see only those.
fn share_deciding_settings(deployment: &mut Deployment, product: &ClusterSpec, assumptions: &mut Vec<Assumption>) {
    // With eligible leader replicas, the first active controller makes its value a dynamic default of all brokers.
    let controllers_set_min_isr = product.defaults == Defaults::Kafka && product.kafka_version() >= FIRST_WITH_ELR;
    let keys: SortedSet<String> = deployment.nodes.iter().flat_map(|node| node.config.keys().cloned()).collect();
    for key in keys {
        let has_prefix = CONTROLLER_PREFIXES.iter().any(|prefix| key.starts_with(prefix));
        let controllers_decide =
            !product.has_zookeeper() && (has_prefix || (key == MIN_ISR && controllers_set_min_isr));
        let decides = |node: &&Node| if controllers_decide { node.is_controller } else { node.is_broker };
        let value_on = |node: &Node| deployment.node_setting(node, &key).map(|setting| setting.value.clone());
        let deciding: Vec<&Node> = deployment.nodes.iter().filter(decides).collect();
        let value = value_on(deciding[0]);
        if deciding.iter().any(|node| value_on(node) != value) {
            continue;
        }

        let setting = deployment.node_setting(deciding[0], &key).cloned();
        // What only the controllers state may be a key that this list does not know as theirs.
        if setting.is_none() && !controllers_decide {
            continue;
        }
        if controllers_decide
            && deployment.brokers().any(|node| node.config.contains_key(&key) && value_on(node) != value)
        {
            assumptions
                .push(Assumption::new(format!("Kafka takes {key} from the controllers, and not from the brokers.")));
        }
        for node in &mut deployment.nodes {
            node.config.remove(&key);
        }
        if let Some(setting) = setting {
            deployment.config.insert(key, setting);
        }
    }
}

/// Returns whether a topic is the one that stands in if the input has none.
pub(super) fn is_example(topic: &Topic) -> bool {
    topic.name == EXAMPLE_TOPIC && topic.origin.file.is_empty()
}

fn example_sentence() -> String {
    format!("{EXAMPLE_TOPIC} stands for a topic with the cluster's defaults.")
}

/// Returns `num.partitions`, if the brokers state a valid one.
fn default_partitions(deployment: &Deployment) -> Option<i32> {
    broker_setting(deployment, broker_keys::NUM_PARTITIONS.name())?.value.trim().parse().ok()
}

/// Returns `num.partitions`, but at least one partition for each broker, as the real topics have together.
fn example_partitions(deployment: &Deployment) -> i32 {
    let brokers = deployment.brokers().count() as i32;
    default_partitions(deployment).unwrap_or(3).max(brokers)
}

/// Returns whether the brokers configure the topic of transactions, or a producer needs it.
pub(super) fn has_transaction_log(deployment: &Deployment) -> bool {
    let keys = [broker_keys::TRANSACTION_STATE_LOG_MIN_ISR, broker_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR];
    let mut producers = deployment.clients.iter().filter(|client| client.role == ClientRole::Producer);
    keys.into_iter().any(|key| deployment.brokers().any(|node| deployment.node_setting(node, key.name()).is_some()))
        || producers.any(Client::is_transactional)
}

/// Adds the internal topics that do not exist yet, and an example if there is no other.
fn add_topics(deployment: &mut Deployment, stated: StatedShape, assumptions: &mut Vec<Assumption>) {
    let named = |name: &str| Topic { name: name.into(), ..Topic::default() };
    let assumed = |count: i32| Setting::assumed(count, &Origin::default());
    if deployment.topics.iter().all(|topic| topic.is_of_connect || protocol::topic_name::is_internal(&topic.name)) {
        let partitions = stated.partitions.unwrap_or_else(|| example_partitions(deployment));
        deployment.topics.push(Topic { partitions: Some(assumed(partitions)), ..named(EXAMPLE_TOPIC) });
        assumptions.push(Assumption::unless(&["--replicas"], example_sentence()));
        if stated.partitions.is_none() && default_partitions(deployment).is_some_and(|count| count < partitions) {
            let sentence = "It has more partitions than num.partitions, so that every broker leads one.";
            assumptions.push(Assumption::unless(&["--partitions"], sentence));
        }
    }
    for topic in &mut deployment.topics {
        topic.partitions = topic.partitions.take().or(stated.partitions.map(assumed));
        topic.replicas = topic.replicas.take().or(stated.replicas.map(assumed));
    }

    let mut missing = vec![named(OFFSETS_TOPIC)];
    if has_transaction_log(deployment) {
        let min_isr = broker_setting(deployment, broker_keys::TRANSACTION_STATE_LOG_MIN_ISR.name());
        let default = Setting { value: "2".into(), origin: Origin::default(), basis: Basis::Default };
        let mut topic = named(TRANSACTION_STATE_TOPIC);
        topic.config.insert(MIN_ISR.into(), min_isr.cloned().unwrap_or(default));
        missing.push(topic);
    }
    missing.retain(|topic| deployment.topics.iter().all(|existing| existing.name != topic.name));
    deployment.topics.extend(missing);
    deployment.topics.sort_by(|one, other| one.name.cmp(&other.name));
}
