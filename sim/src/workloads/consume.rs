//! A standalone consumer that reads all partitions of a topic from the beginning and then tails them. After the
//! producers have stopped, it reads to the end.

use super::{ADMIN_TIMEOUT, ClientSpec, on_poll_error, processing::RecordProcessor};
use crate::operations::topics;
use client::{PartitionName, admin::Admin, cluster::Cluster, consumer::Consumer};
use history::clients::{emit_positions, partitions_of};
use runtime::time;
use scenario::ConsumeWorkload;
use std::time::Duration;

const POLL_TIMEOUT: Duration = Duration::from_millis(500);

pub(super) async fn run(cluster: Cluster, spec: &ClientSpec, workload: &ConsumeWorkload, reader: u32) {
    let consumer = Consumer::new(cluster.clone(), spec.consumer_options(reader, None));
    let mut assigned = Vec::<PartitionName>::new();
    let processor = RecordProcessor::new(spec, reader);
    loop {
        if spec.signals.termination.is_received() {
            return;
        }
        let all = partitions_of(&cluster, &workload.topic, spec.topic.partitions);
        if all.len() > assigned.len() {
            consumer.assign(all.iter().cloned());
            for partition in &all[assigned.len()..] {
                consumer.seek_to_beginning(partition);
            }
            assigned = all;
        }
        if spec.signals.stopping.is_requested() {
            let admin = || Admin::new(cluster.clone(), ADMIN_TIMEOUT);
            if spec.may_lack_topic && topics::is_missing(&admin(), &workload.topic).await {
                break;
            }
            let has_reached = |(partition, end)| consumer.position(&partition).is_some_and(|at| at.offset >= end);
            let ends = consumer.end_offsets(&assigned, 2 * POLL_TIMEOUT).await;
            let is_late = time::now() >= processor.gives_up_at();
            if is_late || ends.is_ok_and(|ends| ends.into_iter().all(has_reached)) {
                break;
            }
        }
        match consumer.poll(POLL_TIMEOUT).await {
            Ok(records) => processor.process(&consumer, &records).await,
            // Continue after a truncation: the invariants detect it in the records that were read.
            Err(error) => on_poll_error(&cluster, &consumer, &error).await,
        }
    }
    emit_positions(spec.application().expect("the process has started"), &consumer);
}
