//! The start and end offsets of partitions, as far as their leaders respond.

use client::{
    BrokerId, ClientError, Offset, PartitionName,
    cluster::Cluster,
    consumer::{Consumer, ConsumerOptions},
};
use collections::SortedMap;
use futures_util::future::join_all;
use std::{ops::Range, time::Duration};

/// For each partition the offsets from its log start offset up to its high watermark, or why they are unknown.
pub type LogRanges = SortedMap<PartitionName, Result<Range<Offset>, ClientError>>;

/// Looks up partitions, each of which comes with its leader. A leader that fails does not affect those of the others.
pub async fn list(
    cluster: &Cluster,
    partitions: impl IntoIterator<Item = (PartitionName, BrokerId)>,
    timeout: Duration,
) -> LogRanges {
    let mut by_leader = SortedMap::<BrokerId, Vec<PartitionName>>::new();
    for (tp, leader) in partitions {
        by_leader.entry(leader).or_default().push(tp);
    }
    let mut calls = Vec::new();
    for led in by_leader.values() {
        calls.push(Box::pin(ask(cluster, led, timeout)));
    }
    join_all(calls).await.into_iter().flatten().collect()
}

async fn ask(cluster: &Cluster, led: &[PartitionName], timeout: Duration) -> LogRanges {
    let consumer = Consumer::new(cluster.clone(), ConsumerOptions::default());
    // In this order, a deletion in between cannot put the start beyond the end.
    let listed: Result<_, ClientError> =
        async { Ok((consumer.beginning_offsets(led, timeout).await?, consumer.end_offsets(led, timeout).await?)) }
            .await;
    let range = |tp: &PartitionName| {
        let (starts, ends) = listed.as_ref().map_err(Clone::clone)?;
        let missing = || ClientError::NoLeader { topic: tp.topic.to_string(), partition: tp.partition.0 };
        Ok(*starts.get(tp).ok_or_else(missing)?..*ends.get(tp).ok_or_else(missing)?)
    };
    led.iter().map(|tp| (tp.clone(), range(tp))).collect()
}
