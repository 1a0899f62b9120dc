//! A standalone consumer that reads all partitions of a topic from the beginning and then tails them.

use super::{consumer_options, emit_polled, on_poll_error};
use crate::scenario::Workload;
use client::{PartitionName, cluster::Cluster, consumer::Consumer};
use protocol::ids::PartitionIndex;
use runtime::sync::Shutdown;
use std::time::Duration;

pub(super) async fn run(cluster: Cluster, workload: &Workload, partitions: i32, reader: u32, stopping: Shutdown) {
    let consumer = Consumer::new(cluster.clone(), consumer_options(workload, reader, None));
    let mut assigned = 0;
    while !stopping.is_requested() {
        // An operator may have added partitions.
        let known = cluster.cached_topic(&workload.topic).map_or(0, |topic| topic.partitions.len() as i32);
        let wanted = partitions.max(known).max(assigned);
        if wanted > assigned {
            let all = (0..wanted).map(|partition| PartitionName::new(&workload.topic, PartitionIndex(partition)));
            let all: Vec<PartitionName> = all.collect();
            consumer.assign(all.iter().cloned());
            for partition in &all[assigned as usize..] {
                consumer.seek_to_beginning(partition);
            }
            assigned = wanted;
        }
        match consumer.poll(Duration::from_millis(500)).await {
            Ok(records) => records.iter().for_each(|record| emit_polled(record, reader)),
            // Continue after a truncation: the invariants detect it in the records that were read.
            Err(error) => on_poll_error(&cluster, &consumer, &error).await,
        }
    }
}
