//! ListOffsets for many partitions: one attempt at each leader that responds, all at once.
//!
//! The consumer's lookup retries until every partition has an offset. The console shows those that it can get.

use crate::snapshot::ClusterSnapshot;
use administration::health::ProbePlan;
use client::{ClientError, IsolationLevel, Offset, PartitionIndex, PartitionName, WallMillis};
use collections::SortedMap;
use futures_util::future::join_all;
use protocol::messages::{
    ListOffsetsRequest, WireBrokerId,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
    topic_name,
};

/// The timestamps that stand for the log start offset and for the end.
pub(crate) const EARLIEST: WallMillis = WallMillis(-2);
pub(crate) const LATEST: WallMillis = WallMillis(-1);

/// For each partition its offset, `None` if no record has such a time, or why the lookup failed.
pub(crate) type ListedOffsets = SortedMap<PartitionName, Result<Option<Offset>, String>>;

/// Looks up the first offset at or after `time`. The partitions of a topic must be adjacent.
pub(crate) async fn list(
    brokers: &ProbePlan,
    cluster: &ClusterSnapshot,
    partitions: &[PartitionName],
    time: WallMillis,
    isolation: IsolationLevel,
) -> ListedOffsets {
    let mut listed = ListedOffsets::new();
    let mut by_leader = SortedMap::<&str, Vec<&PartitionName>>::new();
    for tp in partitions {
        match cluster.leader_address(tp) {
            Ok(address) => by_leader.entry(address).or_default().push(tp),
            Err(reason) => drop(listed.insert(tp.clone(), Err(reason))),
        }
    }
    let mut calls = Vec::new();
    for (address, led) in &by_leader {
        calls.push(Box::pin(ask(brokers, address, led, time, isolation)));
    }
    listed.extend(join_all(calls).await.into_iter().flatten());
    listed
}

async fn ask(
    brokers: &ProbePlan,
    address: &str,
    partitions: &[&PartitionName],
    time: WallMillis,
    isolation: IsolationLevel,
) -> ListedOffsets {
    let request = ListOffsetsRequest::default()
        .with_replica_id(WireBrokerId(-1))
        .with_isolation_level(i8::from(isolation == IsolationLevel::ReadCommitted))
        .with_topics(topics(partitions, time));
    let response = match brokers.call(address, &request).await {
        Ok(response) => response,
        Err(error) => return partitions.iter().map(|tp| ((*tp).clone(), Err(error.to_string()))).collect(),
    };
    let mut listed = ListedOffsets::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            let offset = (partition.offset >= 0).then_some(Offset(partition.offset));
            let result =
                ClientError::from_code(partition.error_code, None).map_or(Ok(offset), |it| Err(it.to_string()));
            listed.insert(PartitionName::new(&topic.name, PartitionIndex(partition.partition_index)), result);
        }
    }
    listed
}

fn topics(partitions: &[&PartitionName], time: WallMillis) -> Vec<ListOffsetsTopic> {
    let entry = |tp: &&PartitionName| {
        ListOffsetsPartition::default().with_partition_index(tp.partition.0).with_timestamp(time.0)
    };
    let topic = |same: &[&PartitionName]| {
        ListOffsetsTopic::default()
            .with_name(topic_name(&same[0].topic))
            .with_partitions(same.iter().map(entry).collect())
    };
    partitions.chunk_by(|one, other| one.topic == other.topic).map(topic).collect()
}
