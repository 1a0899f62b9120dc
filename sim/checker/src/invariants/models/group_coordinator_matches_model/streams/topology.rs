//! Pure. The tasks that a topology has with the topics of an image, or the status that says why it has none
//! (`InternalTopicManager`).

use collections::{SortedMap, SortedSet};
use groups::{
    ids::TopicName,
    record::{CopartitionGroup, Subtopology, TaskId, Topology},
};
use metadata::image::Image;
use protocol::ids::PartitionIndex;

const MISSING_SOURCE_TOPICS: i8 = 1;
const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
const MISSING_INTERNAL_TOPICS: i8 = 3;

pub(super) fn partition_count(image: &Image, topic: &str) -> Option<i32> {
    image.topic_by_name(topic).map(|found| found.partition_count() as i32)
}

/// The partition counts that the internal topics should have.
struct WantedCounts<'a> {
    image: &'a Image,
    counts: SortedMap<TopicName, i32>,
    declared: SortedSet<TopicName>,
}

/// Returns the tasks of a topology that the coordinator has accepted, or the code of the status.
pub(super) fn tasks(topology: &Topology, image: &Image) -> Result<SortedSet<TaskId>, i8> {
    let mut sources = topology.subtopologies.values().flat_map(|part| &part.source_topics);
    if sources.any(|topic| partition_count(image, topic).is_none()) {
        return Err(MISSING_SOURCE_TOPICS);
    }

    let mut wanted = WantedCounts { image, counts: SortedMap::new(), declared: SortedSet::new() };
    for topic in topology.subtopologies.values().flat_map(|part| &part.repartition_sources) {
        wanted.counts.insert(topic.name.clone(), topic.partitions);
        if topic.partitions > 0 {
            wanted.declared.insert(topic.name.clone());
        }
    }
    // No chain of repartition topics is longer than the topology.
    for _ in 0..topology.subtopologies.len() {
        for part in topology.subtopologies.values() {
            wanted.raise_sinks(part);
        }
    }
    for part in topology.subtopologies.values() {
        for group in &part.copartition_groups {
            wanted.align(part, group)?;
        }
    }

    let mut tasks = SortedSet::new();
    for (id, part) in &topology.subtopologies {
        let count = part.inputs().map(|topic| wanted.actual(topic)).max().unwrap_or(0);
        tasks.extend((0..count).map(|index| TaskId { subtopology: id.clone(), partition: PartitionIndex(index) }));
        for changelog in &part.changelogs {
            wanted.counts.insert(changelog.name.clone(), count);
        }
    }

    if wanted.counts.iter().any(|(topic, count)| wanted.actual(topic) != *count) {
        return Err(INCORRECTLY_PARTITIONED_TOPICS);
    }
    if wanted.counts.keys().any(|topic| partition_count(image, topic).is_none()) {
        return Err(MISSING_INTERNAL_TOPICS);
    }
    Ok(tasks)
}

impl WantedCounts<'_> {
    /// Returns the count that a topic has, or will get.
    fn actual(&self, topic: &TopicName) -> i32 {
        partition_count(self.image, topic).unwrap_or_else(|| self.counts[topic])
    }

    fn raise_sinks(&mut self, writer: &Subtopology) {
        let of_sources = writer.source_topics.iter().map(|topic| self.actual(topic));
        let of_repartitions = writer.repartition_sources.iter().map(|topic| self.counts[&topic.name]);
        let largest = of_sources.chain(of_repartitions).max().unwrap_or(0);
        for sink in &writer.repartition_sinks {
            if !self.declared.contains(sink)
                && let Some(count) = self.counts.get_mut(sink)
            {
                *count = largest.max(*count);
            }
        }
    }

    fn align(&mut self, part: &Subtopology, group: &CopartitionGroup) -> Result<(), i8> {
        let sources = group.source_topics.iter().map(|index| &part.source_topics[*index as usize]);
        let repartitions =
            group.repartition_sources.iter().map(|index| &part.repartition_sources[*index as usize].name);
        let (mut fixed, flexible): (Vec<&TopicName>, Vec<&TopicName>) =
            repartitions.partition(|topic| self.declared.contains(*topic));
        fixed.extend(sources);
        // Without a source topic, Kafka takes the declared counts of the whole topology.
        if group.source_topics.is_empty() && !group.repartition_sources.is_empty() {
            fixed.extend(self.declared.iter());
        }

        let required: SortedSet<i32> = fixed.into_iter().map(|topic| self.actual(topic)).collect();
        if required.len() > 1 {
            return Err(INCORRECTLY_PARTITIONED_TOPICS);
        }
        let largest = flexible.iter().map(|topic| self.actual(topic)).max().unwrap_or(0);
        for topic in flexible {
            self.counts.insert(topic.clone(), required.first().copied().unwrap_or(largest));
        }
        Ok(())
    }
}
