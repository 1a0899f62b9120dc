//! Pure. Derives the tasks and the internal topics of a topology from the topic metadata. Source: Kafka's
//! `InternalTopicManager.configureTopics`.
//!
//! 1. All source topics must exist.
//! 2. A repartition topic has its declared partition count, or the largest among the inputs of its writers.
//! 3. Copartitioned topics must agree. Repartition topics without a declared count adapt.
//! 4. A subtopology has as many tasks, and each of its changelogs as many partitions, as its largest input.
//! 5. The internal topics that exist must have those counts.
//!
//! In step 2, Kafka takes the first writer in the order of a hash table, and only those of its inputs that it has
//! decided by then. The result here depends on no order.

use super::{Status, StatusCode, StreamsGroupError, TaskOffsets};
use crate::consumer::{Topics, existing, metadata_hash};
use crate::ids::{SubtopologyId, TopicName};
use crate::record::{CopartitionGroup, InternalTopic, Subtopology, TaskId, Topology};
use collections::{SortedMap, SortedSet};
use instrumentation::mutant;
use protocol::ids::MetadataOffset;
use std::sync::Arc;

/// Kafka's words before the name of an internal topic that has the wrong partition count. The status of a heartbeat has
/// no field for that topic, so a client can only take it from this text.
pub const WRONG_PARTITION_COUNT: &str = "Existing topic ";

/// The maximum number of tasks. A single member must be able to list them three times in one request: as owned, and
/// with both offsets.
const TASKS_MAX: usize = 25_000;
/// The maximum sum, over all tasks, of their inputs and changelogs. It bounds the endpoints in a response.
const PARTITIONS_MAX: usize = 1_000_000;
/// The number of topics that a status names.
const NAMED_TOPICS_MAX: usize = 3;

type PartitionCounts = SortedMap<TopicName, i32>;

/// What a topology amounts to with the topics at one metadata offset.
#[derive(Debug, Default)]
pub(super) struct ConfiguredTopology {
    pub metadata_offset: MetadataOffset,
    pub metadata_hash: i64,
    /// The topics of the topology that exist.
    pub existing: PartitionCounts,
    /// The number of tasks of each subtopology; empty if there is a problem.
    pub task_counts: SortedMap<SubtopologyId, i32>,
    /// The internal topics to create, with their partition counts.
    pub missing: Vec<InternalTopic>,
    /// Why the group is not ready.
    pub problem: Option<Status>,
}

/// Why a topology has no tasks.
enum Failure {
    /// A change of the topics can cure it.
    NotReady(StatusCode, String),
    Invalid(String),
}

impl ConfiguredTopology {
    /// Takes the steps at the top of this file.
    ///
    /// # Errors
    /// If the topology leaves a partition count undecided, or has too many tasks.
    pub fn new(topology: &Topology, topics: &dyn Topics) -> Result<Self, StreamsGroupError> {
        let names = topology
            .subtopologies
            .values()
            .flat_map(|subtopology| subtopology.inputs().chain(subtopology.changelogs.iter().map(|topic| &topic.name)));
        let found = existing(topics, names);
        let counts =
            found.iter().map(|(name, topic)| (name.clone(), i32::try_from(topic.partitions).unwrap_or(i32::MAX)));
        let mut configured = Self {
            metadata_offset: topics.version(),
            metadata_hash: metadata_hash(&found),
            existing: counts.collect(),
            ..Self::default()
        };

        match configured.derive_tasks(topology) {
            Ok(()) => {}
            Err(Failure::NotReady(code, detail)) => configured.problem = Some(Status { code, detail }),
            Err(Failure::Invalid(reason)) => return Err(StreamsGroupError::InvalidTopology(reason)),
        }
        Ok(configured)
    }

    fn derive_tasks(&mut self, topology: &Topology) -> Result<(), Failure> {
        let sources = topology.subtopologies.values().flat_map(|subtopology| &subtopology.source_topics);
        let absent: SortedSet<&TopicName> = sources.filter(|name| !self.existing.contains_key(*name)).collect();
        if !absent.is_empty() {
            instrumentation::reachable!("streams group lacks a source topic");
            let detail = format!("Source topics {} are missing.", summarize(absent.into_iter()));
            return Err(Failure::NotReady(StatusCode::MissingSourceTopics, detail));
        }

        let mut plan = PartitionPlan::new(topology, &self.existing);
        plan.decide_repartition_topics()?;
        plan.enforce_copartitioning()?;
        let task_counts = plan.decide_tasks()?;

        self.missing = plan.missing_topics()?;
        if !self.missing.is_empty() {
            let names = summarize(self.missing.iter().map(|topic| &topic.name));
            let detail = format!("Internal topics are missing: {names}");
            return Err(Failure::NotReady(StatusCode::MissingInternalTopics, detail));
        }
        self.task_counts = task_counts;
        Ok(())
    }

    /// Returns the offsets of the tasks that exist, which bounds what a member keeps in the coordinator's memory. Its
    /// state directory may have others, so they are no error.
    pub fn of_own_tasks(&self, sent: &TaskOffsets) -> Arc<TaskOffsets> {
        let mut kept = TaskOffsets::new();
        for (task, offset) in sent {
            if let Some((id, count)) = self.task_counts.get_key_value(&task.subtopology)
                && (0..*count).contains(&task.partition.0)
            {
                kept.insert(TaskId { subtopology: id.clone(), partition: task.partition }, *offset);
            }
        }
        Arc::new(kept)
    }

    /// Checks a task that a member reports as owned (`throwIfRequestContainsInvalidTasks`).
    pub fn check_task(&self, TaskId { subtopology, partition }: &TaskId) -> Result<(), StreamsGroupError> {
        let reason = match self.task_counts.get(subtopology) {
            _ if self.problem.is_some() => return Ok(()),
            Some(count) if (0..*count).contains(&partition.0) => return Ok(()),
            Some(count) => format!(
                "Task {partition} for subtopology {subtopology} is invalid. Number of tasks for this subtopology: \
                 {count}"
            ),
            None => format!("Subtopology {subtopology} does not exist in the topology."),
        };
        Err(StreamsGroupError::InvalidRequest(reason))
    }
}

/// The partition counts of a topology whose source topics exist.
struct PartitionPlan<'a> {
    topology: &'a Topology,
    existing: &'a PartitionCounts,
    /// The repartition topics whose counts the topology declares.
    declared: PartitionCounts,
    /// The counts that the internal topics must have.
    decided: PartitionCounts,
}

impl<'a> PartitionPlan<'a> {
    fn new(topology: &'a Topology, existing: &'a PartitionCounts) -> Self {
        let repartitions = topology.subtopologies.values().flat_map(|subtopology| &subtopology.repartition_sources);
        let with_count = repartitions.filter(|topic| topic.partitions > 0);
        let declared: PartitionCounts = with_count.map(|topic| (topic.name.clone(), topic.partitions)).collect();
        Self { topology, existing, decided: declared.clone(), declared }
    }

    /// Returns the count that an input has, or will have (`getPartitionCount`). Call after step 2.
    fn count(&self, input: &TopicName) -> i32 {
        *self.existing.get(input).or_else(|| self.decided.get(input)).expect("an input exists or is decided")
    }

    /// Passes the counts downstream, the largest first, so that the first one to reach a topic is its count
    /// (`RepartitionTopics`).
    fn decide_repartition_topics(&mut self) -> Result<(), Failure> {
        let topology = self.topology;
        let mut undecided: SortedMap<&TopicName, Vec<&SubtopologyId>> = SortedMap::new();
        let mut queue: SortedSet<(i32, &SubtopologyId)> = SortedSet::new();
        for (id, subtopology) in &topology.subtopologies {
            for name in &subtopology.source_topics {
                queue.insert((self.existing[name], id));
            }
            for topic in &subtopology.repartition_sources {
                match self.declared.get(&topic.name) {
                    Some(count) => _ = queue.insert((*count, id)),
                    None => undecided.entry(&topic.name).or_default().push(id),
                }
            }
        }

        let mut visited = SortedSet::new();
        while let Some((count, writer)) = queue.pop_last() {
            if !visited.insert(writer) {
                continue;
            }
            for sink in &topology.subtopologies[writer].repartition_sinks {
                if let Some(readers) = undecided.remove(&sink) {
                    self.decided.insert(sink.clone(), count);
                    queue.extend(readers.into_iter().map(|reader| (count, reader)));
                }
            }
        }
        if undecided.is_empty() {
            return Ok(());
        }

        let mut sinks = topology.subtopologies.values().flat_map(|subtopology| &subtopology.repartition_sinks);
        let cause = if sinks.any(|sink| undecided.contains_key(&sink)) {
            ". There may be loops in the topology that cannot be resolved."
        } else {
            ", because a repartition source topic is never used as a sink topic."
        };
        Err(Failure::Invalid(format!("Failed to compute number of partitions for all repartition topics{cause}")))
    }

    /// Gives the repartition topics of each join one count (`CopartitionedTopicsEnforcer`).
    fn enforce_copartitioning(&mut self) -> Result<(), Failure> {
        let topology = self.topology;
        // For a join of repartition topics alone, Kafka consults every declared count, also outside the join.
        let declared_count = self.common_count(&self.declared.keys().collect::<Vec<_>>());
        for subtopology in topology.subtopologies.values() {
            for group in &subtopology.copartition_groups {
                let (sources, repartitions) = joined_topics(subtopology, group);
                let largest = repartitions.iter().map(|name| self.count(name)).max();
                let count = match (self.common_count(&sources).map_err(mispartitioned)?, largest) {
                    (Some(count), _) => count,
                    (None, Some(largest)) => declared_count.clone().map_err(mispartitioned)?.unwrap_or(largest),
                    (None, None) => continue,
                };
                for name in repartitions {
                    self.adapt(name, count)?;
                }
            }
        }
        Ok(())
    }

    /// Returns the count that all these inputs have, or the detail of a status if they differ.
    fn common_count(&self, inputs: &[&TopicName]) -> Result<Option<i32>, String> {
        let counts: SortedSet<i32> = inputs.iter().map(|name| self.count(name)).collect();
        if counts.len() <= 1 {
            return Ok(counts.first().copied());
        }
        let listed: Vec<String> = inputs.iter().map(|name| format!("{name}={}", self.count(name))).collect();
        Err(format!("Following topics do not have the same number of partitions: [{{{}}}]", listed.join(", ")))
    }

    fn adapt(&mut self, name: &TopicName, count: i32) -> Result<(), Failure> {
        let own = self.count(name);
        if !self.declared.contains_key(name) {
            self.decided.insert(name.clone(), count);
        } else if own != count {
            return Err(mispartitioned(format!(
                "Number of partitions [{own}] of repartition topic [{name}] doesn't match number of partitions \
                 [{count}] of the source topic."
            )));
        }
        Ok(())
    }

    /// Returns the number of tasks of each subtopology, and decides the changelogs (`ChangelogTopics`).
    #[mutant(
        "changelog-ignores-repartition-inputs",
        count => subtopology.source_topics.iter().map(|name| self.count(name)).max().unwrap_or(1),
        in self.decided.insert(changelog.name.clone(), count)
    )]
    fn decide_tasks(&mut self) -> Result<SortedMap<SubtopologyId, i32>, Failure> {
        let topology = self.topology;
        let mut task_counts = SortedMap::new();
        let mut tasks = 0;
        let mut partitions = 0;
        for (id, subtopology) in &topology.subtopologies {
            let Some(count) = subtopology.inputs().map(|name| self.count(name)).max() else {
                return Err(Failure::Invalid(format!("No source topics found for subtopology {id}")));
            };
            task_counts.insert(id.clone(), count);
            tasks += count as usize;
            partitions += count as usize * (subtopology.inputs().count() + subtopology.changelogs.len());

            for changelog in &subtopology.changelogs {
                self.decided.insert(changelog.name.clone(), count);
            }
        }

        if tasks > TASKS_MAX || partitions > PARTITIONS_MAX {
            return Err(Failure::Invalid(format!(
                "The topology has {tasks} tasks with {partitions} partitions, and may have at most {TASKS_MAX} tasks \
                 with {PARTITIONS_MAX} partitions."
            )));
        }
        Ok(task_counts)
    }

    /// Compares the internal topics with their counts, and returns those that do not exist (`missingInternalTopics`).
    fn missing_topics(&self) -> Result<Vec<InternalTopic>, Failure> {
        let mut missing = SortedMap::new();
        for topic in self.topology.subtopologies.values().flat_map(Subtopology::internal_topics) {
            let name = &topic.name;
            let partitions = self.decided[name];
            match self.existing.get(name) {
                None => _ = missing.insert(name, InternalTopic { partitions, ..topic.clone() }),
                Some(found) if *found == partitions => {}
                Some(found) => {
                    return Err(mispartitioned(format!(
                        "{WRONG_PARTITION_COUNT}{name} has different number of partitions: expected {partitions}, \
                         found {found}"
                    )));
                }
            }
        }
        Ok(missing.into_values().collect())
    }
}

/// Returns the source topics and the repartition topics of a copartition group.
fn joined_topics<'a>(
    subtopology: &'a Subtopology,
    group: &CopartitionGroup,
) -> (Vec<&'a TopicName>, Vec<&'a TopicName>) {
    let sources = group.source_topics.iter().filter_map(|index| subtopology.source_topics.get(*index as usize));
    let repartitions =
        group.repartition_sources.iter().filter_map(|index| subtopology.repartition_sources.get(*index as usize));
    let distinct_sources: SortedSet<&TopicName> = sources.collect();
    (distinct_sources.into_iter().collect(), repartitions.map(|topic| &topic.name).collect())
}

fn mispartitioned(detail: String) -> Failure {
    instrumentation::reachable!("streams group has a topic with the wrong partition count");
    Failure::NotReady(StatusCode::IncorrectlyPartitionedTopics, detail)
}

/// Lists the first few topics, and counts the others (`summarizeTopics`).
fn summarize<'a>(names: impl ExactSizeIterator<Item = &'a TopicName>) -> String {
    let others = names.len().saturating_sub(NAMED_TOPICS_MAX);
    let named: Vec<&str> = names.take(NAMED_TOPICS_MAX).map(|name| &**name).collect();
    if others == 0 { named.join(", ") } else { format!("{} and {others} additional topics", named.join(", ")) }
}
