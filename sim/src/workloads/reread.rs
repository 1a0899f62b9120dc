//! A consumer that repeatedly reads all partitions of a topic from the beginning to their end offsets, to exercise
//! reads of old data.

use super::{ClientSpec, emit_polled, on_poll_error};
use crate::event::ClientEvent;
use client::{PartitionName, cluster::Cluster, consumer::Consumer};
use protocol::ids::PartitionIndex;
use runtime::time;
use std::time::Duration;

/// The timeout for a poll and for an end offset lookup, and the pause between two passes.
const TIMEOUT: Duration = Duration::from_millis(500);

pub(super) async fn run(cluster: Cluster, spec: &ClientSpec, reader: u32) {
    let topic = &spec.topic.name;
    let partitions = spec.topic.partitions;
    let stopping = &spec.signals.stopping;
    for pass in 1.. {
        // An operator may have added partitions.
        let known = cluster.cached_topic(topic).map_or(0, |topic| topic.partitions.len() as i32);
        let all = (0..partitions.max(known)).map(|at| PartitionName::new(topic, PartitionIndex(at)));
        let all: Vec<PartitionName> = all.collect();
        let reader = reader + pass * ClientEvent::FIRST_REREADER;
        let consumer = Consumer::new(cluster.clone(), spec.consumer_options(reader, None));
        consumer.assign(all.iter().cloned());
        for partition in &all {
            consumer.seek_to_beginning(partition);
        }
        let mut remaining = consumer.end_offsets(&all, TIMEOUT).await.unwrap_or_default();
        while !remaining.is_empty() && !stopping.is_requested() {
            match consumer.poll(TIMEOUT).await {
                Ok(records) => {
                    for record in &records {
                        emit_polled(record, reader);
                    }
                }
                Err(error) => on_poll_error(&cluster, &consumer, &error).await,
            }
            remaining.retain(|partition, end| consumer.position(partition).is_none_or(|at| at.offset < *end));
        }
        if stopping.is_requested() {
            return;
        }
        time::sleep(TIMEOUT).await;
    }
}
