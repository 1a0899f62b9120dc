//! Groups the partitions of a follower's fetch request by topic.

use crate::partition::position::FollowerPosition;
use protocol::ids::{LeaderEpoch, TopicPartition};
use protocol::internal::with_synced_offset;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use runtime::mutant;

#[mutant("fetch-omits-last-epoch", position.last_fetched_epoch => None::<LeaderEpoch>)]
pub(super) fn topics(named: &[(TopicPartition, FollowerPosition)], partition_bytes_max: i32) -> Vec<FetchTopic> {
    let mut topics: Vec<FetchTopic> = Vec::new();
    for (tp, position) in named {
        let partition = FetchPartition::default()
            .with_partition(tp.partition.0)
            .with_current_leader_epoch(position.leader_epoch.0)
            .with_fetch_offset(position.fetch_offset.0)
            .with_last_fetched_epoch(position.last_fetched_epoch.unwrap_or(LeaderEpoch::UNKNOWN).0)
            .with_log_start_offset(position.stored_start_offset.0)
            .with_partition_max_bytes(partition_bytes_max)
            .with_high_watermark(position.high_watermark.0);
        let partition = with_synced_offset(partition, position.synced_offset);
        match topics.last_mut().filter(|topic| topic.topic_id == tp.topic_id.0) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(FetchTopic::default().with_topic_id(tp.topic_id.0).with_partitions(vec![partition])),
        }
    }
    topics
}

pub(super) fn forgotten(forgotten: &[TopicPartition]) -> Vec<ForgottenTopic> {
    let mut topics: Vec<ForgottenTopic> = Vec::new();
    for tp in forgotten {
        match topics.last_mut().filter(|topic| topic.topic_id == tp.topic_id.0) {
            Some(topic) => topic.partitions.push(tp.partition.0),
            None => topics
                .push(ForgottenTopic::default().with_topic_id(tp.topic_id.0).with_partitions(vec![tp.partition.0])),
        }
    }
    topics
}
