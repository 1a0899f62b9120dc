//! Pure. Groups the partitions whose settings make them fail alike, and gives each class its clients.

use super::{
    Layout, PlacedPartition,
    applications::Application,
    sifting::{Sieve, Sifted, values},
};
use crate::{model::Settings, standard::FailureScope};
use collections::{SortedMap, SortedSet};
use scenario::{PropertyMap, Scenario, ScenarioError, TopicSpec, open_question::OpenQuestion};
use std::cmp::Reverse;

/// Topic configs, each with a value that no run reaches. From there on, all values behave alike.
const FLUSH_LIMITS: [(&str, u64); 2] = [("flush.messages", 10_000), ("flush.ms", 600_000)];
/// The same for the configs that decide only in incidents.
const LOG_LIMITS: [(&str, u64); 4] = [
    ("delete.retention.ms", 600_000),
    ("max.message.bytes", 2 << 20),
    ("retention.bytes", 16 << 20),
    ("retention.ms", 600_000),
];
/// The number of record keys in a compacted topic, which rejects records without one.
const KEYS: u32 = 100;

/// The settings that decide what a partition keeps when its replicas fail.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Replication {
    pub replicas: usize,
    pub min_isr: usize,
    pub allows_unclean_election: bool,
    flush_limits: Vec<u64>,
}

/// What the partitions of a class have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClassKey {
    pub replication: Replication,
    /// The properties in which the leader differs from other brokers.
    pub leader_properties: SortedMap<String, String>,
    is_compacted: bool,
    log_limits: Vec<u64>,
}

pub(super) struct TopicClass {
    pub key: ClassKey,
    pub partitions: Vec<PlacedPartition>,
    /// The configs of the first partition's topic, which stands for the others.
    properties: PropertyMap,
    /// The open questions about the configs of all topics.
    questions: SortedSet<OpenQuestion>,
}

/// What follows from the own configs of a topic.
struct TopicTraits {
    sifted: Sifted,
    is_compacted: bool,
    flush_limits: Vec<u64>,
    log_limits: Vec<u64>,
}

impl TopicTraits {
    fn of(settings: &Settings, sieve: &mut Sieve) -> Result<Self, ScenarioError> {
        let sifted = sieve.topic(settings)?;
        let scenario = sieve.scenario(sifted.properties.clone());
        let effective = |key: &str| scenario.values_of(&format!("topic.{key}")).concat();
        // A negative value is no limit.
        let limit = |(key, unreached): (&str, u64)| effective(key).parse().unwrap_or(unreached).min(unreached);
        Ok(Self {
            sifted,
            is_compacted: effective("cleanup.policy").contains("compact"),
            flush_limits: FLUSH_LIMITS.map(limit).into(),
            log_limits: LOG_LIMITS.map(limit).into(),
        })
    }
}

/// Returns the classes of the partitions that applications write, the largest first. Compacted ones come last, because
/// the loss of a record with a later one of its key does not show.
pub(super) fn classes(
    layout: &Layout,
    node_properties: &SortedMap<i32, PropertyMap>,
    sieve: &mut Sieve,
) -> Result<Vec<TopicClass>, ScenarioError> {
    let mut partitions: Vec<&PlacedPartition> =
        layout.partitions.iter().filter(|one| !layout.is_internal(one)).collect();
    partitions.sort_by_key(|partition| partition.topic.starts_with('_'));

    let mut known: SortedMap<SortedMap<String, String>, TopicTraits> = SortedMap::new();
    let mut classes: SortedMap<ClassKey, TopicClass> = SortedMap::new();
    for partition in partitions {
        let settings = &layout.topic_of(partition).config;
        let configs = values(settings);
        if !known.contains_key(&*configs) {
            known.insert((*configs).clone(), TopicTraits::of(settings, sieve)?);
        }
        let traits = &known[&*configs];

        let key = ClassKey {
            replication: Replication {
                replicas: partition.state.replicas.len(),
                min_isr: partition.min_isr,
                allows_unclean_election: partition.allows_unclean_election,
                flush_limits: traits.flush_limits.clone(),
            },
            leader_properties: (*node_properties[&partition.leader()]).clone(),
            is_compacted: traits.is_compacted,
            log_limits: traits.log_limits.clone(),
        };
        let class = classes.entry(key.clone()).or_insert_with(|| TopicClass {
            key,
            partitions: Vec::new(),
            properties: traits.sifted.properties.clone(),
            questions: SortedSet::new(),
        });
        class.partitions.push(partition.clone());
        class.questions.extend(traits.sifted.questions.iter().cloned());
    }

    let mut classes: Vec<TopicClass> = classes.into_values().collect();
    classes.sort_by_key(|class| (class.key.is_compacted, Reverse(class.partitions.len())));
    Ok(classes)
}

/// A class of partitions, and an application that uses them.
#[derive(Clone, Debug)]
pub(crate) struct Subject {
    /// The names of the topics and of the applications.
    pub scope: FailureScope,
    /// The partitions, of which there is at least one. All have the same number of replicas.
    pub partitions: Vec<PlacedPartition>,
    /// A scenario without faults for the first of them.
    pub base: Scenario,
    /// The same before it has nodes and replicas, and so with all properties that some node may use.
    pub template: Scenario,
    pub(super) key: ClassKey,
}

impl Subject {
    /// Returns a subject that has no base yet.
    pub(super) fn new(common: &Scenario, class: &TopicClass, application: &Application) -> Self {
        // A scenario reserves such names for the internal topics.
        let first = &class.partitions[0].topic;
        let name = if first.starts_with("__") { format!("topic{first}") } else { first.clone() };
        let mut template = common.clone();
        template.topics.push(TopicSpec {
            replicas: Some(class.key.replication.replicas as i16),
            properties: class.properties.clone(),
            ..TopicSpec::new(&name, 1)
        });
        template.open_questions.extend(class.questions.iter().cloned());

        let Application { producer, consumer, names } = application;
        let mut producers = producer.workload.on_topic(&name);
        producers.set_keys(class.key.is_compacted.then_some(KEYS));
        template.workloads.push(producers);
        if common.offsets_topic.is_some() {
            template.workloads.push(consumer.workload.on_topic(&name));
        }
        template.open_questions.extend(producer.questions.iter().chain(&consumer.questions).cloned());

        let topics = class.partitions.iter().map(|partition| partition.topic.clone()).collect();
        Self {
            scope: FailureScope { topics, clients: names.clone(), ..FailureScope::default() },
            partitions: class.partitions.clone(),
            base: Scenario::default(),
            template,
            key: class.key.clone(),
        }
    }
}
