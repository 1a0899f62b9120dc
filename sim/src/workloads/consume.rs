//! A standalone consumer that reads all partitions of a topic from the beginning and then tails them.

use super::{ClientSpec, emit_polled, on_poll_error};
use client::{PartitionName, cluster::Cluster, consumer::Consumer};
use protocol::ids::PartitionIndex;
use std::time::Duration;

pub(super) async fn run(cluster: Cluster, spec: &ClientSpec, reader: u32) {
    let (workload, partitions, stopping) = (&spec.workload, spec.topic.partitions, &spec.signals.stopping);
    let consumer = Consumer::new(cluster.clone(), spec.consumer_options(reader, None));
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
