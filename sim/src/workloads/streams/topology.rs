//! Pure. The topologies of the `streams` workload. The digits of a topology's epoch choose its shape, so a client that
//! learns its group's epoch can send the same topology.
//!
//! A topology has one to three subtopologies. Each reads the source topic, the repartition topics of earlier ones, or
//! several of these, which it may join. It may have state. So the smallest topology has no internal topic, and this is
//! a larger one:
//!
//! ```text
//! topic --> subtopology 0 --> "repartition-0" --> subtopology 1 --> "repartition-1" --> subtopology 2
//!                                    |                                                        ^
//!                                    +--------------------------------------------------------+
//! ```

use metadata::config::topic_keys;
use protocol::messages::{
    TopicName,
    streams_group_heartbeat_request::{CopartitionGroup, KeyValue, Subtopology, TopicInfo, Topology},
    topic_name,
};
use scenario::TopicSpec;

/// The number of topology epochs. It exceeds the product of the choices in any shape.
pub(super) const SHAPES: u64 = 1 << 30;
const SUBTOPOLOGIES_MAX: i32 = 3;
/// The most partitions that a topology declares for a repartition topic.
const DECLARED_PARTITIONS_MAX: i32 = 3;

/// The digits of an epoch that have not decided anything yet.
struct Choices(i32);

impl Choices {
    /// Returns a number in `0..count`.
    fn take(&mut self, count: i32) -> i32 {
        let digit = self.0 % count;
        self.0 /= count;
        digit
    }

    fn one_in(&mut self, count: i32) -> bool {
        self.take(count) == 0
    }

    /// Returns the partition count of a repartition topic. With 0, the coordinator derives it.
    fn declared_partitions(&mut self) -> i32 {
        if self.one_in(4) { 1 + self.take(DECLARED_PARTITIONS_MAX) } else { 0 }
    }
}

/// What all processes of a workload have in common.
pub(super) struct StreamsApplication<'a> {
    pub id: String,
    pub source: &'a TopicSpec,
}

impl StreamsApplication<'_> {
    pub fn topology(&self, epoch: i32) -> Topology {
        let mut choices = Choices(epoch);
        let mut parts: Vec<Subtopology> = Vec::new();
        // The repartition topic that each of the parts writes, if a later one reads it.
        let mut outputs: Vec<TopicInfo> = Vec::new();
        for number in 0..=choices.take(SUBTOPOLOGIES_MAX) {
            let mut part = Subtopology::default().with_subtopology_id(number.to_string().into());
            for (writer, output) in parts.iter_mut().zip(&outputs) {
                if !choices.one_in(4) {
                    writer.repartition_sink_topics = vec![output.name.clone()];
                    part.repartition_source_topics.push(output.clone());
                }
            }
            if part.repartition_source_topics.is_empty() || choices.one_in(3) {
                part.source_topics.push(topic_name(&self.source.name));
            }

            if part.source_topics.len() + part.repartition_source_topics.len() > 1 && choices.one_in(2) {
                part.copartition_groups.push(join_of_inputs(&part));
            }
            if !choices.one_in(3) {
                part.state_changelog_topics.push(self.internal_topic(&format!("changelog-{number}")));
            }

            let output = self.internal_topic(&format!("repartition-{number}"));
            outputs.push(output.with_partitions(choices.declared_partitions()));
            parts.push(part);
        }
        Topology::default().with_epoch(epoch).with_subtopologies(parts)
    }

    /// Returns the topics that a subtopology reads. If this epoch's topology lacks it, that is the source topic.
    pub fn inputs_of(&self, epoch: i32, subtopology: &str) -> Vec<TopicName> {
        let mut parts = self.topology(epoch).subtopologies.into_iter();
        let Some(part) = parts.find(|part| part.subtopology_id.as_str() == subtopology) else {
            return vec![topic_name(&self.source.name)];
        };
        let repartitions = part.repartition_source_topics.into_iter().map(|topic| topic.name);
        part.source_topics.into_iter().chain(repartitions).collect()
    }

    /// Returns a topic that survives the same faults as the source topic.
    fn internal_topic(&self, suffix: &str) -> TopicInfo {
        let key = topic_keys::MIN_INSYNC_REPLICAS.name();
        let min_isr = self.source.configs().remove(key);
        let config = min_isr.map(|value| KeyValue::default().with_key(key.into()).with_value(value.into()));
        TopicInfo::default()
            .with_name(topic_name(&format!("{}-{suffix}", self.id)))
            .with_replication_factor(self.source.replicas.expect("the replication factor was resolved"))
            .with_topic_configs(Vec::from_iter(config))
    }
}

fn join_of_inputs(part: &Subtopology) -> CopartitionGroup {
    let indexes = |count: usize| Vec::from_iter(0..count as i16);
    CopartitionGroup::default()
        .with_source_topics(indexes(part.source_topics.len()))
        .with_repartition_source_topics(indexes(part.repartition_source_topics.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use collections::SortedSet;

    fn topologies() -> Vec<Topology> {
        let source = TopicSpec { replicas: Some(1), ..TopicSpec::new("orders", 1) };
        let application = StreamsApplication { id: "streams".into(), source: &source };
        (0..2_000).map(|nth| application.topology(nth * 500_009)).collect()
    }

    #[test]
    fn topology_has_a_writer_for_each_repartition_topic_and_an_input_for_each_subtopology() {
        for Topology { subtopologies: parts, .. } in topologies() {
            let sinks = parts.iter().flat_map(|part| &part.repartition_sink_topics);
            let sources = parts.iter().flat_map(|part| &part.repartition_source_topics);
            let written: SortedSet<&str> = sinks.map(|name| name.as_str()).collect();
            let read: SortedSet<&str> = sources.map(|topic| topic.name.as_str()).collect();
            assert_eq!(written, read);
            assert!(parts.iter().all(|part| part.source_topics.len() + part.repartition_source_topics.len() > 0));
        }
    }

    #[test]
    fn topologies_have_state_and_repartition_topics_independently() {
        let traits = |Topology { subtopologies: parts, .. }: Topology| {
            let has_state = parts.iter().any(|part| !part.state_changelog_topics.is_empty());
            let repartitions = parts.iter().any(|part| !part.repartition_source_topics.is_empty());
            (has_state, repartitions)
        };
        let drawn: SortedSet<(bool, bool)> = topologies().into_iter().map(traits).collect();
        assert_eq!(drawn.len(), 4, "{drawn:?}");
    }
}
