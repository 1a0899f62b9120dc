//! Pure. The topic configuration of tiered storage (KIP-405, KIP-950, KIP-1241), and a topic's folder in the object store.
//!
//! The folder is `<quorum id>/<topic id>.<generation>`. Unlike a cluster id, a quorum id is never copied from an example,
//! so clusters can share a bucket. The generation gives a topic a new folder when tiered storage is enabled again, so
//! that deleted records never return. A restored topic keeps the folder of its source.
//!
//! Two internal configs record this, and cannot be altered. They are not described, so that no tool copies them to another
//! topic. [`super::store_id`] says which store has the folders.

use super::effective::{ConfigLayers, broker_value, topic_value};
use super::topic::own_or_default;
use super::{ConfigError, ConfigValue, Properties, TopicKey, broker_keys, topic_keys};
use crate::image::{Image, TopicImage};
use crate::record::ConfigResource;
use collections::SortedMap;
use protocol::ids::{LeaderEpoch, PartitionIndex, TermId, TopicId};
use protocol::topic_name;
use std::fmt;

/// The level of `metadata.version` from which topics can be tiered.
pub const METADATA_VERSION_MIN: i16 = 33;
/// The feature with which a broker registers if it has an object store. It is never finalized.
///
/// All brokers must have it while a topic is tiered. Another one could not serve the offloaded records.
pub const BROKER_FEATURE: &str = "gregor.remote.storage";

const GENERATION: TopicKey<i32> = topic_keys::GREGOR_REMOTE_STORAGE_GENERATION;
const SOURCE: TopicKey<String> = topic_keys::GREGOR_REMOTE_STORAGE_SOURCE;
/// The local retention that stands for the total one.
const AS_TOTAL: i64 = -2;
/// A restored topic needs room for later elections.
const FIRST_EPOCH_MAX: i32 = 1 << 30;

type Overrides = SortedMap<String, String>;

/// The effective configuration of a tiered topic. `None` means no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicTiering {
    /// False with `remote.log.copy.disable` or `gregor.remote.log.copy.disable`.
    pub copies: bool,
    /// `local.retention.ms`, or else `retention.ms`.
    pub local_retention_ms: Option<u64>,
    /// `local.retention.bytes`, or else `retention.bytes`.
    pub local_retention_bytes: Option<u64>,
    /// `remote.copy.lag.ms`, but at most the local retention.
    pub copy_lag_ms: Option<u64>,
    /// `remote.copy.lag.bytes`, but at most the local retention.
    pub copy_lag_bytes: Option<u64>,
}

impl TopicTiering {
    pub(super) fn from_layers(layers: &ConfigLayers<'_>) -> Option<Self> {
        if !topic_value(layers, topic_keys::REMOTE_STORAGE_ENABLE) {
            return None;
        }
        let local_retention_ms = local_limit(layers, topic_keys::LOCAL_RETENTION_MS, topic_keys::RETENTION_MS);
        let local_retention_bytes = local_limit(layers, topic_keys::LOCAL_RETENTION_BYTES, topic_keys::RETENTION_BYTES);
        Some(Self {
            copies: !topic_value(layers, topic_keys::REMOTE_LOG_COPY_DISABLE)
                && !broker_value(layers, broker_keys::GREGOR_REMOTE_LOG_COPY_DISABLE),
            local_retention_ms,
            local_retention_bytes,
            copy_lag_ms: limit(layers, topic_keys::REMOTE_COPY_LAG_MS).into_iter().chain(local_retention_ms).min(),
            copy_lag_bytes: limit(layers, topic_keys::REMOTE_COPY_LAG_BYTES)
                .into_iter()
                .chain(local_retention_bytes)
                .min(),
        })
    }
}

fn limit(layers: &ConfigLayers<'_>, key: TopicKey<i64>) -> Option<u64> {
    u64::try_from(topic_value(layers, key)).ok()
}

fn local_limit(layers: &ConfigLayers<'_>, local: TopicKey<i64>, total: TopicKey<i64>) -> Option<u64> {
    limit(layers, if topic_value(layers, local) == AS_TOTAL { total } else { local })
}

/// The folder of a topic in the object store. It has a folder for each partition, named by its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicFolder {
    /// The cluster that created the folder.
    pub quorum_id: TermId,
    /// The topic for which it did.
    pub topic_id: TopicId,
    /// See [`generation`].
    pub generation: i32,
}

/// Where a restored topic continues. Its text is the value of `gregor.remote.storage.source`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestoreSource {
    /// The folder that the topic takes over.
    pub folder: TopicFolder,
    /// The number of partitions that have a manifest there. They are the first ones.
    pub partition_count: usize,
    /// The leader epoch with which the partitions are created, above all that the manifests have.
    pub first_epoch: LeaderEpoch,
}

impl TopicFolder {
    /// Returns the folder that a topic uses, or `None` if it is not tiered.
    pub fn of(image: &Image, topic: &TopicImage) -> Option<Self> {
        if image.configs.of_topic(&topic.name, topic_keys::REMOTE_STORAGE_ENABLE) != Some(true) {
            return None;
        }
        match RestoreSource::of(image, &topic.name) {
            Some(source) => Some(source.folder),
            None => Some(Self {
                quorum_id: image.quorum_id()?,
                topic_id: topic.id,
                generation: generation(image, &topic.name),
            }),
        }
    }

    /// Returns `None` for a path that is not that of a topic's folder.
    pub fn parse(path: &str) -> Option<Self> {
        let (quorum_id, name) = path.split_once('/')?;
        let (topic_id, generation) = name.split_once('.')?;
        Some(Self {
            quorum_id: TermId(quorum_id.parse().ok()?),
            topic_id: TopicId::parse(topic_id)?,
            generation: generation.parse().ok()?,
        })
    }

    /// Returns the last part of the path.
    pub fn name(&self) -> String {
        format!("{}.{}", self.topic_id, self.generation)
    }
}

impl fmt::Display for TopicFolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.quorum_id, self.name())
    }
}

impl RestoreSource {
    /// Returns the source of a topic that was restored, and has been tiered ever since.
    pub fn of(image: &Image, topic: &str) -> Option<Self> {
        Self::parse(&image.configs.of_topic(topic, SOURCE)?)
    }

    /// Returns whether a partition has a manifest in the folder.
    pub fn has(&self, partition: PartitionIndex) -> bool {
        (partition.0 as usize) < self.partition_count
    }

    fn parse(text: &str) -> Option<Self> {
        let (folder, numbers) = text.split_once(':')?;
        let (partition_count, first_epoch) = numbers.split_once(':')?;
        let first_epoch = first_epoch.parse::<i32>().ok().filter(|epoch| (1..FIRST_EPOCH_MAX).contains(epoch))?;
        Some(Self {
            folder: TopicFolder::parse(folder)?,
            partition_count: partition_count.parse().ok()?,
            first_epoch: LeaderEpoch(first_epoch),
        })
    }
}

impl fmt::Display for RestoreSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.folder, self.partition_count, self.first_epoch)
    }
}

/// Returns how often tiered storage was enabled after the creation of a topic.
pub fn generation(image: &Image, topic: &str) -> i32 {
    image.configs.of_topic(topic, GENERATION).unwrap_or(0)
}

/// Returns whether any topic is tiered.
pub fn is_in_use(image: &Image) -> bool {
    image.topics().any(|topic| image.configs.of_topic(&topic.name, topic_keys::REMOTE_STORAGE_ENABLE) == Some(true))
}

/// Returns whether this is one of the internal configs that locate a topic's folder.
pub fn is_location_key(name: &str) -> bool {
    [GENERATION.name(), SOURCE.name()].contains(&name)
}

/// Returns the configs with which a topic is restored. They include the retention that it gets from the broker, because
/// the defaults of a new cluster could delete its records.
pub fn configs_to_restore(image: &Image, properties: &Properties, topic: &str) -> Vec<(String, String)> {
    let resource = ConfigResource::Topic(topic.to_owned());
    let mut configs = Overrides::new();
    for (name, value) in image.configs.for_resource(&resource) {
        if !is_location_key(name) && !name.ends_with(".throttled.replicas") {
            configs.insert(name.to_owned(), value.to_owned());
        }
    }

    let layers = ConfigLayers::for_topic(image, properties, topic);
    let deletes = topic_value(&layers, topic_keys::CLEANUP_POLICY).iter().any(|policy| policy == "delete");
    for key in [topic_keys::RETENTION_MS, topic_keys::RETENTION_BYTES] {
        let value = if deletes { topic_value(&layers, key).max(-1) } else { -1 };
        configs.insert(key.name().to_owned(), value.to_string());
    }
    configs.into_iter().collect()
}

/// Checks a topic's overrides, which [`super::topic::validate`] has accepted, against the cluster
/// (`LogConfig.validateTopicLogConfigValues`).
#[derive(Clone, Copy)]
pub struct TieringRules<'a> {
    /// The metadata before the change.
    pub image: &'a Image,
    /// The controller's configuration.
    pub properties: &'a Properties,
    /// The name of the topic.
    pub topic: &'a str,
}

impl TieringRules<'_> {
    /// Checks a new topic, and returns the first leader epoch of its partitions.
    ///
    /// # Errors
    /// If the topic cannot be tiered or restored with these configs.
    pub fn check_creation(self, configs: &Overrides) -> Result<LeaderEpoch, ConfigError> {
        if configs.contains_key(GENERATION.name()) {
            return conflict(format!("{GENERATION} cannot be set"));
        }
        if is_enabled(configs) {
            self.check_enabling()?;
            self.check_values(configs)?;
        }

        let Some(text) = configs.get(SOURCE.name()) else { return Ok(LeaderEpoch(0)) };
        let Some(source) = RestoreSource::parse(text).filter(|_| is_enabled(configs)) else {
            return conflict(format!("{} is invalid: use `gregor topic restore`", SOURCE.name()));
        };
        match self.image.topics().find(|topic| TopicFolder::of(self.image, topic) == Some(source.folder)) {
            Some(owner) => conflict(format!("Topic '{}' already has the records in {}", owner.name, source.folder)),
            None => Ok(source.first_epoch),
        }
    }

    /// Checks a change of an existing topic, and puts the configs that locate its folder into `after`.
    ///
    /// # Errors
    /// If the topic cannot be tiered with these configs, or would lose its remote records without consent.
    pub fn apply_change(self, before: &Overrides, after: &mut Overrides) -> Result<(), ConfigError> {
        for name in [GENERATION.name(), SOURCE.name()] {
            if after.contains_key(name) && after.get(name) != before.get(name) {
                return conflict(format!("{name} cannot be set"));
            }
            if let Some(value) = before.get(name) {
                after.insert(name.to_owned(), value.clone());
            }
        }

        match (is_enabled(before), is_enabled(after)) {
            (false, false) => Ok(()),
            (true, true) => self.check_values(after),
            (false, true) => {
                self.check_enabling()?;
                after.insert(GENERATION.name().to_owned(), (own_or_default(before, GENERATION) + 1).to_string());
                self.check_values(after)
            }
            (true, false) if own_or_default(after, topic_keys::REMOTE_LOG_DELETE_ON_DISABLE) => {
                after.remove(SOURCE.name());
                Ok(())
            }
            (true, false) => conflict(
                "It is invalid to disable remote storage without deleting remote data: add \
                 remote.log.delete.on.disable=true, or set remote.log.copy.disable=true instead to keep it readable",
            ),
        }
    }

    fn check_enabling(self) -> Result<(), ConfigError> {
        if !self.properties.value(broker_keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE) {
            return conflict(
                "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log \
                 storage. Set remote.log.storage.system.enable=true on all nodes.",
            );
        }
        if self.image.features.metadata_version() < METADATA_VERSION_MIN {
            return conflict(format!(
                "Tiered storage requires metadata.version {METADATA_VERSION_MIN}: run `gregor cluster upgrade` first"
            ));
        }
        if let Some((id, _)) = self.image.brokers().find(|(_, broker)| !broker.features.contains_key(BROKER_FEATURE)) {
            return conflict(format!(
                "Broker {id} has no tiered storage: restart it with remote.log.storage.system.enable=true, \
                 or unregister it"
            ));
        }
        if topic_name::is_internal(self.topic) {
            return conflict("Remote log storage is unsupported for internal topics");
        }
        Ok(())
    }

    fn check_values(self, configs: &Overrides) -> Result<(), ConfigError> {
        if self.value(configs, topic_keys::CLEANUP_POLICY).iter().any(|policy| policy == "compact") {
            return conflict("Remote log storage is unsupported for compacted topics: set cleanup.policy=delete");
        }
        self.check_local_retention(configs, topic_keys::LOCAL_RETENTION_MS, topic_keys::RETENTION_MS)?;
        self.check_local_retention(configs, topic_keys::LOCAL_RETENTION_BYTES, topic_keys::RETENTION_BYTES)
    }

    fn check_local_retention(
        self,
        configs: &Overrides,
        local_key: TopicKey<i64>,
        total_key: TopicKey<i64>,
    ) -> Result<(), ConfigError> {
        let local = self.value(configs, local_key);
        let total = self.value(configs, total_key);
        if local == AS_TOTAL || local == total {
            return Ok(());
        }
        if total >= 0 && !(0..total).contains(&local) {
            return conflict(format!("{local_key}={local} exceeds {total_key}={total}: lower it, or set it to -2"));
        }
        if own_or_default(configs, topic_keys::REMOTE_LOG_COPY_DISABLE) {
            return conflict(format!("With remote.log.copy.disable=true, new records stay local: set {local_key}=-2"));
        }
        Ok(())
    }

    fn value<T: ConfigValue>(self, configs: &Overrides, key: TopicKey<T>) -> T {
        match configs.get(key.name()) {
            Some(value) => key.read(Some(value)),
            // No topic has this name, so it gets the defaults.
            None => topic_value(&ConfigLayers::for_topic(self.image, self.properties, ""), key),
        }
    }
}

fn is_enabled(configs: &Overrides) -> bool {
    own_or_default(configs, topic_keys::REMOTE_STORAGE_ENABLE)
}

fn conflict<T>(reason: impl Into<String>) -> Result<T, ConfigError> {
    Err(ConfigError::Conflict(reason.into()))
}
