//! A monitoring tool. It lists the groups and transactions of a random broker and describes them, and asks a leader for
//! the offsets and leader epochs of a partition. The invariants check the responses, so the client ignores them.

use super::ClientSpec;
use client::{
    Connection, PartitionName,
    cluster::{Cluster, ConnectionPurpose},
};
use protocol::{
    ids::PartitionIndex,
    messages::{
        ConsumerGroupDescribeRequest, DescribeGroupsRequest, DescribeTransactionsRequest, ListGroupsRequest,
        ListOffsetsRequest, ListTransactionsRequest, OffsetForLeaderEpochRequest, Request, WireBrokerId,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic},
        topic_name,
    },
};
use runtime::{rand, time};
use std::time::Duration;

/// The timeout for a connection, for metadata and for a response.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);
/// The `replica_id` of a client.
const NO_REPLICA: WireBrokerId = WireBrokerId(-1);

pub(super) async fn run(cluster: Cluster, spec: &ClientSpec) {
    while keep_pace(spec).await {
        let partition = PartitionIndex(rand::range(0..spec.topic.partitions as u64) as i32);
        let name = PartitionName::new(&spec.topic.name, partition);
        match rand::range(0..2) {
            0 => inspect_coordinators(&cluster, &name).await,
            _ => inspect_log(&cluster, &name).await,
        };
    }
}

/// Waits for a random time, whose mean gives the workload's rate. Returns `false` if the client is to stop.
pub(super) async fn keep_pace(spec: &ClientSpec) -> bool {
    let rate_per_s = spec.workload.rate_per_s().expect("an internal workload has a rate");
    let pause_us = rand::range(0..2_000_000 / u64::from(rate_per_s));
    runtime::select! {
        () = spec.signals.stopping.requested() => false,
        () = time::sleep(Duration::from_micros(pause_us)) => true,
    }
}

/// Sends a request once, and closes the connection if it gets no response.
pub(super) async fn call<R: Request>(connection: &Connection, version: i16, request: &R) -> Option<R::Response> {
    connection.submit(version, request, TIMEOUT).ok()?.wait().await.inspect_err(|_| connection.close()).ok()
}

/// Like [`call`], in the latest version.
pub(super) async fn ask<R: Request>(connection: &Connection, request: &R) -> Option<R::Response> {
    call(connection, connection.version_of::<R>().ok()?, request).await
}

async fn inspect_coordinators(cluster: &Cluster, name: &PartitionName) -> Option<()> {
    cluster.topic(&name.topic, TIMEOUT).await.ok()?;
    let brokers: Vec<_> = cluster.view().brokers().keys().copied().collect();
    let broker = *brokers.get(rand::range(0..brokers.len().max(1) as u64) as usize)?;
    let connection = cluster.connection(broker, ConnectionPurpose::General, TIMEOUT).await.ok()?;
    let listed = ask(&connection, &ListTransactionsRequest::default()).await?.transaction_states;
    let ids: Vec<_> = listed.into_iter().map(|listing| listing.transactional_id).collect();
    let listed = ask(&connection, &ListGroupsRequest::default()).await?.groups;
    let groups: Vec<_> = listed.into_iter().map(|listing| listing.group_id).collect();
    match rand::range(0..3) {
        0 => ask(&connection, &DescribeTransactionsRequest::default().with_transactional_ids(ids)).await.map(drop),
        1 => ask(&connection, &DescribeGroupsRequest::default().with_groups(groups)).await.map(drop),
        _ => ask(&connection, &ConsumerGroupDescribeRequest::default().with_group_ids(groups)).await.map(drop),
    }
}

async fn inspect_log(cluster: &Cluster, name: &PartitionName) -> Option<()> {
    cluster.refresh().await.ok()?;
    let leader = cluster.leader(name)?;
    let connection = cluster.connection(leader.broker, ConnectionPurpose::General, TIMEOUT).await.ok()?;
    let index = name.partition.0;
    let epoch = leader.leader_epoch.0;
    // The end, the start, the record with the highest timestamp, or the first record of the last seconds.
    let timestamp = [-1, -1, -2, -3, time::wall_now() - rand::range(0..5_000) as i64][rand::range(0..5) as usize];
    let partition = ListOffsetsPartition::default().with_partition_index(index).with_current_leader_epoch(epoch);
    let topic = ListOffsetsTopic::default().with_name(topic_name(&name.topic));
    let request = ListOffsetsRequest::default()
        .with_replica_id(NO_REPLICA)
        .with_isolation_level(rand::range(0..2) as i8)
        .with_topics(vec![topic.with_partitions(vec![partition.with_timestamp(timestamp)])]);
    ask(&connection, &request).await?;
    let partition = OffsetForLeaderPartition::default().with_partition(index).with_current_leader_epoch(epoch);
    let partition = partition.with_leader_epoch(rand::range(0..u64::from(epoch.unsigned_abs()) + 1) as i32);
    let topic = OffsetForLeaderTopic::default().with_topic(topic_name(&name.topic)).with_partitions(vec![partition]);
    let request = OffsetForLeaderEpochRequest::default().with_replica_id(NO_REPLICA).with_topics(vec![topic]);
    ask(&connection, &request).await.map(drop)
}
