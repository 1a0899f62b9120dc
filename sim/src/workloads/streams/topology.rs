//! Pure. The topologies of the `streams` workload. The bits of a topology's epoch choose its shape, so a client that
//! learns its group's epoch can send the same topology.
//!
//! ```text
//! topic --> subtopology 0 --> "first" --> subtopology 1 --> "second" --> subtopology 2
//! ```

use metadata::config::topic_keys;
use protocol::messages::{
    TopicName,
    streams_group_heartbeat_request::{CopartitionGroup, KeyValue, Subtopology, TopicInfo, Topology},
    topic_name,
};
use scenario::TopicSpec;

/// The number of topology epochs.
pub(super) const SHAPES: u64 = 32;
/// Subtopology 0 has state. Subtopology 1 always has.
const STATEFUL_SOURCE: i32 = 1;
/// The first repartition topic has two partitions, whatever the source has.
const DECLARED_COUNT: i32 = 2;
/// Subtopology 1 also reads the source topic, and with the next bit joins it.
const SECOND_INPUT: i32 = 4;
const JOIN: i32 = 8;
/// Subtopology 2 exists.
const CHAIN: i32 = 16;

/// What all processes of a workload have in common.
pub(super) struct StreamsApplication<'a> {
    pub id: String,
    pub source: &'a TopicSpec,
}

impl StreamsApplication<'_> {
    pub fn topology(&self, epoch: i32) -> Topology {
        let mut parts = Vec::from(["0", "1", "2"].map(|id| Subtopology::default().with_subtopology_id(id.into())));
        let declared = if epoch & DECLARED_COUNT != 0 { 2 } else { 0 };
        parts[0].source_topics.push(self.input_of("0"));
        parts[0].repartition_sink_topics.push(self.input_of("1"));
        parts[1].repartition_source_topics.push(self.internal_topic("first").with_partitions(declared));
        parts[1].state_changelog_topics.push(self.internal_topic("sums"));

        if epoch & STATEFUL_SOURCE != 0 {
            parts[0].state_changelog_topics.push(self.internal_topic("table"));
        }
        if epoch & SECOND_INPUT != 0 {
            parts[1].source_topics.push(self.input_of("0"));
            if epoch & JOIN != 0 {
                let both =
                    CopartitionGroup::default().with_source_topics(vec![0]).with_repartition_source_topics(vec![0]);
                parts[1].copartition_groups.push(both);
            }
        }
        if epoch & CHAIN != 0 {
            parts[1].repartition_sink_topics.push(self.input_of("2"));
            parts[2].repartition_source_topics.push(self.internal_topic("second"));
        } else {
            parts.pop();
        }
        Topology::default().with_epoch(epoch).with_subtopologies(parts)
    }

    /// Returns a topic that a subtopology reads in every shape.
    pub fn input_of(&self, subtopology: &str) -> TopicName {
        match subtopology {
            "0" => topic_name(&self.source.name),
            "1" => self.internal_topic("first").name,
            _ => self.internal_topic("second").name,
        }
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
