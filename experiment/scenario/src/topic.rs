//! Pure. The topics of a scenario.

use crate::{InvalidValue, PropertyMap, Scenario, is_default, is_one, one, properties::PropertyOwner};
use client::PartitionName;
use collections::{SortedMap, SortedSet};
use metadata::config::{broker_keys, topic_keys};
use protocol::{ids::PartitionIndex, topic_name::OFFSETS_TOPIC};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most partitions that a topic of a scenario may have.
const PARTITIONS_MAX: i32 = 10_000;

/// A topic. Unless it has an `assignment`, the controller places its replicas, across racks if the cluster has them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TopicSpec {
    /// The name by which the rest of the scenario refers to the topic.
    pub name: String,
    /// The number of partitions. The default is 1.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub partitions: i32,
    /// The replication factor. The default is `default.replication.factor` if the cluster sets it. Otherwise it is
    /// Kafka's 1 if the cluster has a `config` file, and without one 3, or the number of brokers if there are fewer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<i16>,
    /// The topic's `min.insync.replicas`. By default the topic inherits the cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_insync_replicas: Option<i32>,
    /// The brokers of each partition, the leader first, such as `[[1, 2], [2, 3]]`. It must agree with `partitions` and
    /// `replicas`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub assignment: Vec<Vec<i32>>,
    /// Kafka's topic configs, such as `cleanup.policy`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub properties: PropertyMap,
}

fn is_true(value: Option<&String>) -> bool {
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

impl TopicSpec {
    /// Returns whether the topic starts with `remote.storage.enable=true`.
    fn is_tiered(&self) -> bool {
        is_true(self.properties.get(topic_keys::REMOTE_STORAGE_ENABLE.name()))
    }

    /// Returns a topic that inherits everything else from the cluster.
    pub fn new(name: &str, partitions: i32) -> Self {
        Self {
            name: name.into(),
            partitions,
            replicas: None,
            min_insync_replicas: None,
            assignment: Vec::new(),
            properties: PropertyMap::new(),
        }
    }

    /// Returns the name of the partition with this index, counted from 0.
    pub fn partition(&self, index: i32) -> PartitionName {
        PartitionName::new(&self.name, PartitionIndex(index))
    }

    /// Sets the replication factor. An assigned partition loses its last replicas, or gains those of the `brokers` with
    /// the lowest ids.
    pub(crate) fn set_replicas(&mut self, count: i16, brokers: i32) {
        self.replicas = Some(count);
        for replicas in &mut self.assignment {
            let unused: Vec<i32> = (1..=brokers).filter(|id| !replicas.contains(id)).collect();
            replicas.extend(unused);
            replicas.truncate(count as usize);
        }
    }

    /// Returns the configs with which the topic is created.
    pub fn configs(&self) -> SortedMap<String, String> {
        let min_isr = self.min_insync_replicas.map(|count| ("min.insync.replicas".to_owned(), count.to_string()));
        (*self.properties).clone().into_iter().chain(min_isr).collect()
    }
}

impl Scenario {
    /// Returns the replication factor of a topic.
    pub fn replicas(&self, topic: &TopicSpec) -> i16 {
        let configured =
            || self.cluster.properties.get(broker_keys::DEFAULT_REPLICATION_FACTOR.name())?.trim().parse().ok();
        // A file describes real brokers, which give a topic one replica unless the file says otherwise.
        let has_file = self.cluster.copied_from.is_some() || self.cluster.config.is_some();
        let default = if has_file { 1 } else { self.cluster.brokers.min(3) as i16 };
        topic.replicas.or_else(configured).unwrap_or(default)
    }

    /// Returns a topic with the replication factor that it inherits from the scenario.
    pub fn resolved(&self, topic: &TopicSpec) -> TopicSpec {
        TopicSpec { replicas: Some(self.replicas(topic)), ..topic.clone() }
    }

    pub(crate) fn check_offsets_topic(&self) -> Result<(), InvalidValue> {
        let Some(topic) = &self.offsets_topic else { return Ok(()) };
        if topic.name != OFFSETS_TOPIC || topic.assignment.is_empty() {
            return Err(InvalidValue::at(&["name"], format!("write name = \"{OFFSETS_TOPIC}\", and an 'assignment'")));
        }
        let policy = topic_keys::CLEANUP_POLICY.name();
        if !topic.properties.get(policy).is_some_and(|value| value.contains("compact")) {
            let message = format!("a coordinator's log must be compacted: write {policy} = \"compact\"");
            return Err(InvalidValue::at(&["properties"], message));
        }
        self.check_assignment(topic)
    }

    /// Returns whether a topic starts with tiered storage, or the timeline enables it.
    pub fn has_tiered_topic(&self) -> bool {
        let key = topic_keys::REMOTE_STORAGE_ENABLE.name();
        self.topics.iter().any(TopicSpec::is_tiered)
            || self.config_changes().any(|change| change.key == key && is_true(change.value.as_ref()))
    }

    fn check_assignment(&self, topic: &TopicSpec) -> Result<(), InvalidValue> {
        let fail = |message: String| Err(InvalidValue::at(&["assignment"], message));
        let partitions = topic.assignment.len();
        if partitions > 0 && partitions != topic.partitions as usize {
            return fail(format!("the assignment has one list for each partition: write partitions = {partitions}"));
        }

        let brokers = self.cluster.brokers;
        let replicas = self.replicas(topic) as usize;
        for ids in &topic.assignment {
            let valid: SortedSet<&i32> = ids.iter().filter(|id| (1..=brokers).contains(*id)).collect();
            if valid.is_empty() || valid.len() < ids.len() {
                return fail(format!("{ids:?} is no list of replicas: write different ids from 1 to {brokers}"));
            }
            if ids.len() != replicas {
                return fail(format!("the replication factor is {replicas}: change {ids:?}, or 'replicas'"));
            }
        }
        Ok(())
    }

    /// Returns the replicas of all partitions of a topic, with each number cut to what [`Self::check_topic`] allows.
    pub(crate) fn replicas_within_range(&self, topic: &TopicSpec) -> u64 {
        let replicas = i32::from(self.replicas(topic)).min(self.cluster.brokers).max(1);
        topic.partitions.clamp(1, PARTITIONS_MAX) as u64 * replicas as u64
    }

    /// Checks a topic, and adds its name to those of the `earlier` ones.
    pub(crate) fn check_topic<'a>(
        &self,
        topic: &'a TopicSpec,
        earlier: &mut SortedSet<&'a str>,
    ) -> Result<(), InvalidValue> {
        let fail = |key, message: String| Err(InvalidValue::at(&[key], message));
        let name = &topic.name;
        let replicas = self.replicas(topic);
        let brokers = self.cluster.brokers;
        if let Err(error) = protocol::topic_name::validate(name) {
            return fail("name", format!("'{name}' is not a topic name: {error}"));
        }
        if name.starts_with("__") {
            return fail("name", format!("'{name}' is the name of an internal topic: remove the underscores"));
        }
        if !earlier.insert(name) {
            return fail("name", format!("the topic '{name}' is defined twice: remove one"));
        }
        if !(1..=PARTITIONS_MAX).contains(&topic.partitions) {
            return fail("partitions", format!("a topic needs from 1 to {PARTITIONS_MAX} partitions"));
        }
        if !(1..=brokers).contains(&i32::from(replicas)) {
            let message = format!("'{name}' cannot have {replicas} replicas: write replicas = 1 to {brokers}");
            return fail("replicas", format!("{message}, or raise 'brokers' in [cluster]"));
        }
        self.check_assignment(topic)?;
        if topic.min_insync_replicas.is_some_and(|count| count < 1) {
            return fail("min_insync_replicas", "write at least 1, or remove the key to inherit the cluster's".into());
        }
        if topic.min_insync_replicas.is_some() && topic.properties.contains_key(topic_keys::MIN_INSYNC_REPLICAS.name())
        {
            return fail("min_insync_replicas", "the properties also set min.insync.replicas: remove one".into());
        }
        for (key, value) in topic.properties.iter() {
            PropertyOwner::Topic
                .check_used(key, value)
                .map_err(|message| InvalidValue::at(&["properties", key], message))?;
        }
        let system_key = broker_keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name();
        if topic.is_tiered() && !is_true(self.cluster.properties_of(1).get(system_key)) {
            return fail(
                "properties",
                format!("a tiered topic needs \"{system_key}\" = true in the cluster's properties"),
            );
        }
        metadata::config::topic::validate(&topic.configs()).or_else(|error| fail("properties", error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ScenarioError;

    fn assigned(assignment: &str) -> Result<Scenario, ScenarioError> {
        let topic = format!("{{ name = 'orders', partitions = 2, replicas = 2, assignment = {assignment} }}");
        Scenario::parse(&format!("title = 'Assigned'\nduration = '1s'\ntopic = [{topic}]"))
    }

    #[test]
    fn assignment_must_agree_with_partitions_replicas_and_brokers() {
        for (assignment, expected) in [
            ("[[1, 2]]", "write partitions = 1"),
            ("[[1, 2], [3]]", "the replication factor is 2"),
            ("[[1, 2], [3, 3]]", "different ids from 1 to 3"),
            ("[[1, 2], [3, 4]]", "different ids from 1 to 3"),
        ] {
            let error = assigned(assignment).unwrap_err();
            assert!(error.message.contains(expected), "{assignment}: {error}");
        }
    }

    #[test]
    fn assignment_keeps_its_leaders_when_the_replication_factor_changes() {
        let mut scenario = assigned("[[1, 2], [3, 2]]").unwrap();
        scenario.apply("topic.replicas", "3").unwrap();
        assert_eq!(scenario.topics[0].assignment, [[1, 2, 3], [3, 2, 1]]);
        scenario.apply("topic.replicas", "1").unwrap();
        assert_eq!(scenario.topics[0].assignment, [[1], [3]]);
    }
}
