//! The table of partitions that `gregor topic describe` and `gregor cluster status` print.

use crate::output::{OutputFormat, counted};
use administration::health::is_under_replicated;
use client::{BrokerId, admin::TopicDescription};
use collections::SortedMap;
use serde::Serialize;
use serde_json::Value;

/// The headings of [`rows`].
pub const HEADINGS: [&str; 6] = ["TOPIC", "PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR"];

/// Returns a row for each partition of these topics.
pub fn rows<'a>(
    topics: impl Iterator<Item = (&'a String, &'a TopicDescription)>,
    format: OutputFormat,
) -> Vec<Vec<Value>> {
    let ids = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect::<Value>();
    let no_leader = if format == OutputFormat::Table { "none".into() } else { Value::Null };
    let mut rows = Vec::new();
    for (name, topic) in topics {
        rows.extend(topic.partitions.iter().map(|partition| {
            vec![
                name.as_str().into(),
                partition.partition.0.into(),
                partition.leader.map_or_else(|| no_leader.clone(), |leader| leader.0.into()),
                partition.leader_epoch.0.into(),
                ids(&partition.replicas),
                ids(&partition.isr),
            ]
        }));
    }
    rows
}

/// A summary of the internal topics, whose hundred partitions would hide the user's.
#[derive(Serialize)]
pub struct InternalTopics {
    names: Vec<String>,
    partitions: usize,
    without_leader: usize,
    under_replicated: usize,
}

impl InternalTopics {
    /// Summarizes those of `topics` that are internal.
    pub fn of(topics: &SortedMap<String, TopicDescription>) -> Self {
        let internal = || topics.iter().filter(|(name, _)| is_internal(name));
        let partitions = || internal().flat_map(|(_, topic)| &topic.partitions);
        Self {
            names: internal().map(|(name, _)| name.clone()).collect(),
            partitions: partitions().count(),
            without_leader: partitions().filter(|partition| partition.leader.is_none()).count(),
            under_replicated: partitions().filter(|partition| is_under_replicated(partition)).count(),
        }
    }

    /// Prints the summary as one line after an empty one, unless there is no internal topic.
    pub fn print(&self) {
        let mut facts = vec![counted(self.partitions, "partition")];
        for (number, state) in [(self.without_leader, "without a leader"), (self.under_replicated, "under-replicated")]
        {
            if number > 0 {
                facts.push(format!("{number} {state}"));
            }
        }
        if !self.names.is_empty() {
            println!("\ninternal topics ({}): {}", self.names.join(", "), facts.join(", "));
        }
    }
}

/// Returns whether a topic holds the state of the brokers' coordinators or of the schema registry.
pub fn is_internal(topic: &str) -> bool {
    protocol::topic_name::is_internal(topic) || topic == registry::TOPIC
}
