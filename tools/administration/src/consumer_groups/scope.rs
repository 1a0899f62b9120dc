//! Pure. Partition selection for group commands: whole topics, individual partitions, or all partitions with a
//! committed offset.

use client::PartitionName;
use collections::{SortedMap, SortedSet};
use protocol::ids::PartitionIndex;

/// A whole topic, or some of its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicScope {
    /// The topic that the command applies to.
    pub topic: String,
    /// The selected partitions. An empty set selects all of them.
    pub partitions: SortedSet<PartitionIndex>,
}

impl TopicScope {
    /// Parses `orders` or `orders:0,2`.
    ///
    /// # Errors
    /// Returns a message that shows the expected format.
    pub fn parse(text: &str) -> Result<Self, String> {
        let invalid = || format!("invalid topic '{text}': expected TOPIC or TOPIC:PARTITION,..");
        let (topic, list) = text.split_once(':').unwrap_or((text, ""));
        if topic.is_empty() || text.ends_with(':') {
            return Err(invalid());
        }
        let index = |part: &str| part.trim().parse().ok().filter(|index| *index >= 0).map(PartitionIndex);
        let listed = list.split(',').filter(|_| !list.is_empty()).map(index);
        let partitions = listed.collect::<Option<SortedSet<_>>>().ok_or_else(invalid)?;
        Ok(Self { topic: topic.to_owned(), partitions })
    }

    /// Returns the listed partitions whether or not they exist. If none are listed, returns all of the topic's
    /// partitions in `existing`.
    pub fn select<'a>(&self, existing: impl Iterator<Item = &'a PartitionName>) -> SortedSet<PartitionName> {
        if self.partitions.is_empty() {
            return existing.filter(|partition| *partition.topic == *self.topic).cloned().collect();
        }
        self.partitions.iter().map(|index| PartitionName::new(&self.topic, *index)).collect()
    }
}

/// The partitions whose offsets are reset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResetScope {
    /// All partitions for which the group has a committed offset.
    Committed,
    /// The listed topics or partitions.
    Topics(Vec<TopicScope>),
    /// The partitions in a reset plan.
    Plan,
}

/// Groups partition indexes by topic. A table prints the result as `orders:0,1;payments:2`.
pub fn by_topic<'a>(partitions: impl IntoIterator<Item = &'a PartitionName>) -> SortedMap<&'a str, Vec<i32>> {
    let mut topics: SortedMap<&str, Vec<i32>> = SortedMap::new();
    for partition in partitions {
        topics.entry(&partition.topic).or_default().push(partition.partition.0);
    }
    topics
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topic_scope_parses_with_and_without_partition_list() {
        let indexes = |text: &str| {
            TopicScope::parse(text).map(|scope| scope.partitions.iter().map(|index| index.0).collect::<Vec<_>>())
        };
        assert_eq!(indexes("orders"), Ok(vec![]));
        assert_eq!(indexes("orders:2,0"), Ok(vec![0, 2]));
        for invalid in ["", ":1", "orders:", "orders:x", "orders:-1", "orders:1,"] {
            assert!(indexes(invalid).is_err(), "{invalid}");
        }
    }

    #[test]
    fn topic_scope_selects_all_existing_partitions_when_none_are_listed() {
        let name = |topic: &str, index| PartitionName::new(topic, PartitionIndex(index));
        let existing = [name("a", 0), name("a", 1), name("b", 0)];
        let selected = |text: &str| TopicScope::parse(text).expect("valid").select(existing.iter());
        assert_eq!(selected("a"), [name("a", 0), name("a", 1)].into());
        assert_eq!(selected("a:7"), [name("a", 7)].into());
        assert_eq!(selected("c"), SortedSet::new());
    }
}
