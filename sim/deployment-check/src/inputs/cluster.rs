//! Reads a running Kafka or gregor as a deployment. It only describes, and changes nothing.
//!
//! What the user may not describe becomes a [`Gap`], so that a check with few permissions is inconclusive, and not wrong.

use crate::{
    model::{Basis, Deployment, Gap, HiddenSetting, Node, Origin, Partition, Platform, Setting, Settings, Topic},
    plan::some_names,
};
use client::{
    BrokerId, ClientError, ErrorCode, PartitionName,
    admin::{Admin, ConfigEntry, ConfigResource, PartitionDescription, Reassignment},
};
use collections::{SortedMap, SortedSet};
use metadata::{config::broker_keys, image::METADATA_VERSION};
use protocol::topic_name::OFFSETS_TOPIC;

/// The `ConfigSource` codes of a value that is set on a topic.
const TOPIC_SOURCES: &[i8] = &[1];
/// The `ConfigSource` codes of a value that is set on one broker, on all brokers, or in a broker's file.
const BROKER_SOURCES: &[i8] = &[2, 3, 4];
/// The `ConfigSource` code of a default.
const DEFAULT_SOURCE: i8 = 5;
/// The topic configs that are taken as the topic describes them, if the brokers' configs are hidden.
const DECISIVE_CONFIGS: [&str; 2] = ["min.insync.replicas", "unclean.leader.election.enable"];
/// The features that change what a failure costs.
const FEATURES: [&str; 2] = ["eligible.leader.replicas.version", "transaction.version"];
/// Each version of Kafka with its first level of `metadata.version` (`MetadataVersion`).
const VERSIONS: [(i16, &str); 12] = [
    (4, "3.3"),
    (8, "3.4"),
    (9, "3.5"),
    (12, "3.6"),
    (15, "3.7"),
    (20, "3.8"),
    (21, "3.9"),
    (22, "4.0"),
    (26, "4.1"),
    (28, "4.2"),
    (30, "4.3"),
    (31, "4.4"),
];
/// The first level of Kafka 4.0, which removed `inter.broker.protocol.version`.
const FIRST_LEVEL_OF_4: i16 = 22;
/// A controller is down if the active one has not heard from it for this long, which is five fetch timeouts.
const VOTER_SILENCE_MS: i64 = 10_000;
/// Each topic's description has some forty configs with their synonyms.
const TOPICS_PER_REQUEST: usize = 500;

type ConfigEntries = SortedMap<String, ConfigEntry>;

fn origin() -> Origin {
    Origin { file: "the cluster".into(), line: None }
}

/// A running Kafka or gregor, as it has described itself.
pub struct RunningCluster {
    pub(crate) deployment: Deployment,
}

impl RunningCluster {
    /// Describes the nodes, their configs, and all topics with their replicas.
    ///
    /// # Errors
    /// The cluster does not list its brokers or its topics.
    pub async fn read(admin: &Admin) -> Result<Self, ClientError> {
        let mut reader = ClusterReader { admin, deployment: Deployment::default(), server: None };
        reader.brokers().await?;
        reader.version().await?;
        reader.topics().await?;
        reader.sizes().await;
        if reader.deployment.zookeeper.is_none() {
            reader.controllers().await;
        }

        let mut deployment = reader.deployment;
        // Only a running broker describes its configs.
        let described = deployment.nodes.iter().find(|node| !node.config.is_empty());
        let config = described.map(|node| node.config.clone()).unwrap_or_default();
        for node in deployment.nodes.iter_mut().filter(|node| node.config.is_empty()) {
            node.config.clone_from(&config);
        }
        deployment.nodes.sort_by_key(|node| node.id);
        deployment.share_common_settings();
        Ok(Self { deployment })
    }

    /// Adds the clients and topics of files. A topic that exists gets the configs of its file, and keeps its replicas
    /// unless the file has other numbers.
    pub(super) fn with_files(self, files: Deployment) -> Deployment {
        let mut cluster = self.deployment;
        for topic in files.topics {
            let Some(existing) = cluster.topics.iter_mut().find(|existing| existing.name == topic.name) else {
                cluster.topics.push(topic);
                continue;
            };
            existing.config = topic.config;
            for (current, wanted) in
                [(&mut existing.partitions, topic.partitions), (&mut existing.replicas, topic.replicas)]
            {
                let Some(wanted) = wanted else { continue };
                if current.as_ref().is_none_or(|current| current.value != wanted.value) {
                    existing.placement.clear();
                }
                *current = Some(wanted);
            }
        }
        cluster.clients = files.clients;
        cluster.assumptions.extend(files.assumptions);
        cluster.gaps.extend(files.gaps);
        cluster
    }
}

struct ClusterReader<'a> {
    admin: &'a Admin,
    deployment: Deployment,
    /// All configs of one broker, unless they are hidden.
    server: Option<ConfigEntries>,
}

impl ClusterReader<'_> {
    /// Notes what could not be read. Of several with the same id, the first stands for all.
    fn add_gap(&mut self, id: &str, cause: String, permission: &str, hides: &[HiddenSetting]) {
        if let Some(first) = self.deployment.gaps.iter_mut().find(|gap| gap.id == id) {
            first.hides.extend_from_slice(hides);
        } else {
            let remedy = format!("use a principal that has {permission}");
            let hides = hides.to_vec();
            self.deployment.gaps.push(Gap {
                id: id.into(),
                value: String::new(),
                origin: origin(),
                cause,
                remedy,
                hides,
            });
        }
    }

    async fn brokers(&mut self) -> Result<(), ClientError> {
        for broker in self.admin.list_brokers().await? {
            let rack = broker.rack.filter(|rack| !rack.is_empty());
            let config = if broker.is_fenced { Settings::new() } else { self.broker_config(broker.broker_id).await? };
            self.deployment.nodes.push(Node {
                id: broker.broker_id.0,
                is_broker: true,
                is_down: broker.is_fenced,
                zone: rack.clone().map(|rack| Setting::stated(rack, origin())),
                rack,
                config,
                origin: origin(),
                ..Node::default()
            });
        }
        Ok(())
    }

    async fn broker_config(&mut self, id: BrokerId) -> Result<Settings, ClientError> {
        let described = self.admin.describe_configs(&[ConfigResource::Broker(Some(id))]).await?.pop();
        // A hosted service may describe only the few configs that its customers can change.
        let entries = described.and_then(|described| described.entries.ok());
        let Some(entries) = entries.filter(|entries| entries.contains_key(broker_keys::REPLICA_LAG_TIME_MAX_MS.name()))
        else {
            let cause = format!("broker {id} does not describe the configs of Kafka");
            self.add_gap("broker-configs", cause, "DescribeConfigs on the cluster", &[HiddenSetting::ServerProperties]);
            return Ok(Settings::new());
        };

        let mut config = settings(&entries, BROKER_SOURCES);
        for key in ["broker.id", "broker.rack", "node.id", "process.roles", "zookeeper.connect"] {
            config.remove(key);
        }
        self.server = Some(entries);
        Ok(config)
    }

    async fn version(&mut self) -> Result<(), ClientError> {
        let deployment = &mut self.deployment;
        let mut level = self.admin.finalized_level(METADATA_VERSION).await?;
        for name in FEATURES {
            deployment.features.insert(name.into(), self.admin.finalized_level(name).await?);
        }

        let mut protocol = None;
        if let Some(entries) = &self.server {
            // gregor always describes this key of KIP-966, which Kafka has not implemented.
            if entries.contains_key(broker_keys::UNCLEAN_RECOVERY_STRATEGY.name()) {
                deployment.platform = Platform::Gregor;
                return Ok(());
            }
            let roles = entries.get(broker_keys::PROCESS_ROLES.name()).and_then(|entry| entry.value.as_deref());
            deployment.zookeeper = roles.is_none_or(str::is_empty).then(origin);
            match entries.get("inter.broker.protocol.version") {
                Some(entry) => protocol = release_of_protocol(entry),
                None => level = level.max(FIRST_LEVEL_OF_4),
            }
        }
        let of_level = VERSIONS.iter().rfind(|(first, _)| level >= *first).map(|(_, version)| (*version).to_owned());
        deployment.version = protocol.or(of_level).map(|version| Setting::stated(version, origin()));
        Ok(())
    }

    async fn topics(&mut self) -> Result<(), ClientError> {
        let names: Vec<String> = self.admin.list_topics().await?.into_iter().map(|topic| topic.name).collect();
        // The permission for this is that for the quorum and the log directories, whose gaps name it.
        let moving = self.admin.list_partition_reassignments().await.unwrap_or_default();
        if !moving.is_empty() {
            self.deployment.assumptions.push("The reassignments in progress are complete.".into());
        }
        if !names.iter().any(|name| name == OFFSETS_TOPIC) {
            self.deployment.assumptions.push(format!("{OFFSETS_TOPIC} will be created as the brokers' configs say."));
        }

        for names in names.chunks(TOPICS_PER_REQUEST) {
            let mut configs = self.topic_configs(names).await?;
            for (name, described) in self.admin.describe_topics(names).await? {
                let mut partitions = match described {
                    // It has been deleted since it was listed.
                    Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => continue,
                    described => described?.partitions,
                };
                partitions.sort_by_key(|partition| partition.partition);
                let place =
                    |one: &PartitionDescription| partition(one, moving.get(&PartitionName::new(&name, one.partition)));
                let placement = partitions.iter().map(place).collect();
                let config = configs.remove(&name).unwrap_or_default();
                self.add_topic(name, config, placement);
            }
        }
        Ok(())
    }

    async fn topic_configs(&mut self, names: &[String]) -> Result<SortedMap<String, Settings>, ClientError> {
        let resources: Vec<ConfigResource> = names.iter().cloned().map(ConfigResource::Topic).collect();
        let mut configs = SortedMap::new();
        for described in self.admin.describe_configs(&resources).await? {
            let ConfigResource::Topic(name) = described.resource else { continue };
            let entries = match described.entries {
                Ok(entries) => entries,
                Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => continue,
                Err(error) => {
                    let cause = format!("the configs of {name} are unknown ({error})");
                    let hidden = HiddenSetting::TopicConfig { topic: name, key: None };
                    self.add_gap("topic-configs", cause, "DescribeConfigs on all topics", &[hidden]);
                    continue;
                }
            };

            let mut config = settings(&entries, TOPIC_SOURCES);
            if self.server.is_none() {
                for key in DECISIVE_CONFIGS {
                    let Some(value) = entries.get(key).and_then(|entry| entry.value.clone()) else { continue };
                    config.entry(key.into()).or_insert(Setting { value, origin: origin(), basis: Basis::Default });
                }
            }
            configs.insert(name, config);
        }
        Ok(configs)
    }

    fn add_topic(&mut self, name: String, config: Settings, placement: Vec<Partition>) {
        // Before 4.0, Kafka does not list a broker that is down.
        for &id in placement.iter().flat_map(|partition| &partition.replicas) {
            if self.deployment.nodes.iter().all(|node| node.id != id) {
                self.deployment.nodes.push(Node {
                    id,
                    is_broker: true,
                    is_down: true,
                    origin: origin(),
                    ..Node::default()
                });
                self.deployment.assumptions.push(format!("Broker {id} is down, and shares its zone with no other."));
            }
        }
        let count = |count: usize| Setting::stated(count as i32, origin());
        let partitions = Some(count(placement.len()));
        let replicas = placement.iter().map(|partition| partition.replicas.len()).min().map(count);
        self.deployment.topics.push(Topic {
            name,
            partitions,
            replicas,
            config,
            placement,
            is_of_connect: false,
            origin: origin(),
        });
    }

    /// Adds the sizes of the partitions. The logs also reveal the topics that ACLs hide.
    async fn sizes(&mut self) {
        let running: Vec<i32> = self.deployment.brokers().filter(|node| !node.is_down).map(|node| node.id).collect();
        let mut sizes: SortedMap<String, SortedMap<usize, u64>> = SortedMap::new();
        for id in running {
            let logs = self.admin.log_sizes(BrokerId(id), None).await.unwrap_or_else(|error| {
                let cause = format!("broker {id} does not list its logs ({error}), so topics may be hidden");
                self.add_gap("hidden-topics", cause, "Describe on the cluster", &[HiddenSetting::Topics]);
                SortedMap::new()
            });
            for (tp, bytes) in logs {
                let largest =
                    sizes.entry(tp.topic.to_string()).or_default().entry(tp.partition.0 as usize).or_default();
                *largest = bytes.max(*largest);
            }
        }

        for topic in &mut self.deployment.topics {
            let of_topic = sizes.remove(&topic.name).unwrap_or_default();
            for (index, partition) in topic.placement.iter_mut().enumerate() {
                partition.size_bytes = of_topic.get(&index).copied();
            }
        }
        let hidden: SortedSet<String> = sizes.into_keys().collect();
        if !hidden.is_empty() {
            let cause = format!("the brokers store topics that they do not describe ({})", some_names(&hidden));
            self.add_gap("hidden-topics", cause, "Describe on all topics", &[HiddenSetting::Topics]);
        }
    }

    async fn controllers(&mut self) {
        let voters = match self.admin.describe_quorum().await {
            Ok(quorum) => quorum.voters,
            Err(error) => {
                let cause = format!("the controllers are unknown ({error}), so the runs have dedicated ones");
                self.add_gap("quorum", cause, "Describe on the cluster", &[]);
                return;
            }
        };

        let nodes = &mut self.deployment.nodes;
        let latest = voters.iter().filter_map(|voter| Some(voter.last_fetch?.0)).max();
        for voter in voters {
            let id = voter.id.0;
            let is_down = voter.last_fetch.map(|time| time.0 + VOTER_SILENCE_MS) < latest;
            match nodes.iter_mut().find(|node| node.id == id) {
                Some(broker) => broker.is_controller = true,
                None => nodes.push(Node { id, is_controller: true, is_down, origin: origin(), ..Node::default() }),
            }
        }
        if nodes.iter().any(|node| !node.is_broker) {
            let sentence = "The controllers have the brokers' configs, such as broker.session.timeout.ms.";
            self.deployment.assumptions.push(sentence.into());
        }
    }
}

/// Returns the version of the broker's code, which is the default of its `inter.broker.protocol.version`.
fn release_of_protocol(entry: &ConfigEntry) -> Option<String> {
    let default = entry.synonyms.iter().find(|synonym| synonym.source == DEFAULT_SOURCE);
    default.and_then(|synonym| synonym.value.clone()).or_else(|| entry.value.clone())
}

/// Returns the values that come from one of these sources, without passwords.
fn settings(entries: &ConfigEntries, sources: &[i8]) -> Settings {
    let set = entries.iter().filter(|(_, entry)| sources.contains(&entry.source) && !entry.is_sensitive);
    set.filter_map(|(key, entry)| Some((key.clone(), Setting::stated(entry.value.clone()?, origin())))).collect()
}

/// Returns a partition as it is, or as it will be after its reassignment.
fn partition(described: &PartitionDescription, reassignment: Option<&Reassignment>) -> Partition {
    let ids = |brokers: &[BrokerId]| -> Vec<i32> { brokers.iter().map(|id| id.0).collect() };
    if let Some(reassignment) = reassignment.filter(|_| described.leader.is_some()) {
        let replicas = ids(&reassignment.target);
        return Partition {
            leader: replicas.first().copied(),
            isr: replicas.clone(),
            replicas,
            ..Partition::default()
        };
    }
    Partition {
        replicas: ids(&described.replicas),
        leader: described.leader.map(|id| id.0),
        isr: ids(&described.isr),
        eligible: ids(described.eligible_leader_replicas.as_deref().unwrap_or_default()),
        size_bytes: None,
    }
}
