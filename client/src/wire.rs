//! Pure. Conversions that several of the client's requests share.

use crate::PartitionName;
use collections::SortedMap;
use protocol::messages::{StrBytes, TopicName, topic_name};
use std::time::Duration;

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

pub(crate) fn millis_on_wire(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

/// Groups the partition entries of a request by topic, in name order, and builds each topic's entry with `topic`.
pub(crate) fn by_topic<'a, P, T>(
    partitions: impl Iterator<Item = (&'a PartitionName, P)>,
    topic: impl Fn(TopicName, Vec<P>) -> T,
) -> Vec<T> {
    let mut topics: SortedMap<&str, Vec<P>> = SortedMap::new();
    for (tp, entry) in partitions {
        topics.entry(&tp.topic).or_default().push(entry);
    }
    topics.into_iter().map(|(name, entries)| topic(topic_name(name), entries)).collect()
}

/// Like [`by_topic`], for a request that lists only partition indexes.
pub(crate) fn indexes_by_topic<'a, T>(
    partitions: impl IntoIterator<Item = &'a PartitionName>,
    topic: impl Fn(TopicName, Vec<i32>) -> T,
) -> Vec<T> {
    by_topic(partitions.into_iter().map(|tp| (tp, tp.partition.0)), topic)
}
