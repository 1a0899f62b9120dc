//! The metrics of tiered storage. Each leader reports its partitions, summed by topic.

use crate::partition::{Partition, context::ReplicaContext};
use collections::SortedMap;
use protocol::internal::RemoteTierReport;
use socket_server::exposition::MetricWriter;
use std::{fmt, sync::Arc};

/// A name, a help text and the value of one partition.
type TopicGauge = (&'static str, &'static str, fn(&RemoteTierReport) -> u64);

const TOPIC_GAUGES: [TopicGauge; 3] = [
    ("kafka_server_brokertopicmetrics_remotelogsizebytes", "Bytes of records in the object store", |report| {
        report.remote_bytes
    }),
    (
        "kafka_server_brokertopicmetrics_remotecopylagbytes",
        "Bytes of the segments that are due to be copied",
        |report| report.lag_bytes,
    ),
    ("kafka_server_brokertopicmetrics_remotecopylagsegments", "Segments that are due to be copied", |report| {
        report.lag_segments
    }),
];

pub(super) fn write(out: &mut MetricWriter<'_>, context: &ReplicaContext, replicas: &[Arc<Partition>]) -> fmt::Result {
    let remote = &context.remote;
    let image = context.image.get();

    let mut by_topic: SortedMap<&str, Vec<RemoteTierReport>> = SortedMap::new();
    let has_folder = |partition: &&Arc<Partition>| {
        partition.summary().is_tiered() || remote.check_not_forgotten(&image, partition.id().topic_id).is_err()
    };
    for partition in replicas.iter().filter(has_folder) {
        if let Some(report) = partition.lock_unless_stalled().ok().and_then(|replica| replica.remote_report()) {
            by_topic.entry(partition.topic()).or_default().push(report);
        }
    }
    for (name, help, value) in TOPIC_GAUGES {
        let sums = by_topic
            .iter()
            .map(|(topic, reports)| ([("topic", *topic)], reports.iter().map(value).sum::<u64>() as usize));
        out.gauges(name, help, sums)?;
    }

    let reports = || by_topic.values().flatten();
    let failing = reports().filter(|report| report.failure.is_some()).count();
    out.gauge("gregor_remote_failing_partitions", "Partitions whose leader cannot use the object store", failing)?;
    let lag_ms = reports().map(|report| report.lag_ms).max().unwrap_or(0);
    out.gauge(
        "gregor_remote_copy_lag_seconds",
        "The longest time for which a partition has had segments to copy",
        (lag_ms / 1_000) as usize,
    )?;
    out.gauge("gregor_remote_cache_bytes", "Memory of downloads from the object store", remote.cached_bytes())?;

    let metrics = &remote.metrics;
    out.counter("gregor_remote_requests_total", "Requests to the object store", metrics.requests.get())?;
    out.counter(
        "gregor_remote_failed_requests_total",
        "Requests that the object store has refused or not answered",
        metrics.failed_requests.get(),
    )?;
    out.counter(
        "gregor_remote_uploaded_bytes_total",
        "Bytes written to the object store",
        metrics.uploaded_bytes.get(),
    )?;
    out.counter(
        "gregor_remote_downloaded_bytes_total",
        "Bytes read from the object store",
        metrics.downloaded_bytes.get(),
    )
}
