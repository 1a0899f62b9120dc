//! Metrics reporting: collects the broker's counters and gauges on demand as named samples. The names are those of
//! Kafka's exporters (Strimzi's JMX exporter rules, and kafka_exporter), so that existing dashboards work.
//!
//! This module is read-only and on no request path. `cli` renders the exposition format.

use crate::handlers::Services;
use crate::metrics::{Counter, ReplicaTraffic};
use crate::partition::{Partition, context::monotonic_now};
use crate::replica_manager::ReplicaManager;
use metadata::image::{Image, PartitionImage};
use protocol::ids::BrokerId;
use std::collections::BTreeMap;
use std::sync::{Arc, atomic::Ordering};

/// Above this many partitions in the cluster, per-partition samples are omitted by default.
const PARTITION_SAMPLES_MAX: usize = 5_000;

/// The Prometheus type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SampleKind {
    /// A value that only increases, and resets at a restart.
    Counter,
    /// A value that can increase and decrease.
    Gauge,
}

/// The current value of one time series.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// The metric name.
    pub name: &'static str,
    /// The one-line help text, identical in all samples of a metric.
    pub help: &'static str,
    /// The metric type.
    pub kind: SampleKind,
    /// The labels that distinguish the series of one metric.
    pub labels: Vec<(&'static str, String)>,
    /// The value at the time of collection.
    pub value: f64,
}

impl Sample {
    /// Creates a gauge sample without labels.
    pub fn gauge(name: &'static str, help: &'static str, value: f64) -> Self {
        Self { name, help, kind: SampleKind::Gauge, labels: Vec::new(), value }
    }

    /// Creates a counter sample without labels.
    pub fn counter(name: &'static str, help: &'static str, value: u64) -> Self {
        Self { name, help, kind: SampleKind::Counter, labels: Vec::new(), value: value as f64 }
    }

    /// Adds a label to the sample.
    #[must_use]
    pub fn with(mut self, label: &'static str, value: impl ToString) -> Self {
        self.labels.push((label, value.to_string()));
        self
    }
}

/// Collects all metrics of the broker. `all_partitions` includes the per-partition series regardless of the partition
/// count.
pub fn samples(services: &Services, all_partitions: bool) -> Vec<Sample> {
    let image = services.metadata.image();
    let replicas = services.partitions.all();
    let mut samples = requests(services);
    samples.extend(security(services));
    samples.extend(topics(&replicas));
    samples.extend(replica_manager(services.config.node_id, &image, &replicas));
    samples.extend(transactions(services, &replicas));
    samples.extend(cleaner(&services.partitions));
    samples.extend(strays(&services.partitions));
    if all_partitions || image.partitions().count() <= PARTITION_SAMPLES_MAX {
        samples.extend(partitions(services.config.node_id, &image, &replicas));
    }
    samples
}

fn requests(services: &Services) -> Vec<Sample> {
    let metrics = &services.metrics;
    let mut samples: Vec<Sample> = metrics
        .requests()
        .map(|(api, count)| {
            Sample::counter("kafka_network_requestmetrics_requests_total", "Requests, by API", count)
                .with("request", api)
        })
        .collect();
    let open = metrics.connections.get().saturating_sub(metrics.connections_closed.get());
    samples.push(Sample::gauge("kafka_server_socket_server_metrics_connection_count", "Open connections", open as f64));
    samples.push(Sample::counter(
        "kafka_server_socket_server_metrics_connection_creation_total",
        "Connections accepted",
        metrics.connections.get(),
    ));
    samples
}

fn security(services: &Services) -> Vec<Sample> {
    let mut samples = Vec::new();
    for listener in services.security.listeners() {
        let name = "kafka_server_socket_server_metrics_failed_authentication_total";
        let failures =
            Sample::counter(name, "Failed TLS handshakes and SASL logins", listener.failures.load(Ordering::Relaxed));
        let expiry = listener.certificate_expiry().map(|seconds| {
            let help = "When the listener's certificate chain expires, in seconds since the Unix epoch";
            Sample::gauge("gregor_tls_certificate_expiry_timestamp_seconds", help, seconds as f64)
        });
        samples.extend([failures].into_iter().chain(expiry).map(|sample| sample.with("listener", &listener.name)));
    }
    for (kind, entity, total) in services.quotas.throttled() {
        let help = "The time for which a client quota has throttled its clients";
        let sample = Sample::counter("gregor_client_quota_throttle_time_ms_total", help, total.as_millis() as u64);
        let name = |part: Option<Option<String>>| part.flatten().unwrap_or_default();
        let sample = sample.with("quota", kind.key()).with("user", name(entity.user));
        samples.push(sample.with("client_id", name(entity.client_id)).with("ip", name(entity.ip)));
    }
    samples
}

/// A per-topic metric: its name, its help text and the accessor of its [`ReplicaTraffic`] counter.
type TopicCount = (&'static str, &'static str, fn(&ReplicaTraffic) -> &Counter);

const TOPIC_COUNTS: [TopicCount; 7] = [
    ("kafka_server_brokertopicmetrics_messagesin_total", "Records written by producers", |traffic| {
        &traffic.messages_in
    }),
    ("kafka_server_brokertopicmetrics_bytesin_total", "Bytes written by producers", |traffic| &traffic.bytes_in),
    ("kafka_server_brokertopicmetrics_bytesout_total", "Bytes sent to consumers", |traffic| &traffic.bytes_out),
    ("kafka_server_brokertopicmetrics_replicationbytesin_total", "Bytes replicated from leaders", |traffic| {
        &traffic.replication_bytes_in
    }),
    ("kafka_server_brokertopicmetrics_replicationbytesout_total", "Bytes sent to followers", |traffic| {
        &traffic.replication_bytes_out
    }),
    ("kafka_server_brokertopicmetrics_failedproducerequests_total", "Rejected produce batches", |traffic| {
        &traffic.failed_produces
    }),
    (
        "kafka_server_brokertopicmetrics_failedfetchrequests_total",
        "Partition reads by consumers that were rejected",
        |traffic| &traffic.failed_fetches,
    ),
];

fn topics(replicas: &[Arc<Partition>]) -> Vec<Sample> {
    let mut samples = Vec::new();
    for (name, help, count) in TOPIC_COUNTS {
        let mut by_topic: BTreeMap<&str, u64> = BTreeMap::new();
        for replica in replicas {
            *by_topic.entry(replica.topic()).or_default() += count(replica.traffic()).get();
        }
        let topics = by_topic.into_iter().map(|(topic, count)| Sample::counter(name, help, count).with("topic", topic));
        samples.extend(topics);
    }
    samples
}

fn replica_manager(node_id: BrokerId, image: &Image, replicas: &[Arc<Partition>]) -> Vec<Sample> {
    let led = || image.partitions().filter(|(_, state)| state.leader == Some(node_id));
    let count = |count: usize| count as f64;
    let without_leader = image.partitions().filter(|(_, state)| state.leader.is_none()).count();
    let unclean = image.partitions().filter(|(_, state)| state.elr.is_empty() && state.isr.is_empty()).count();
    vec![
        Sample::gauge("kafka_server_replicamanager_partitioncount", "Replicas on this broker", count(replicas.len())),
        Sample::gauge("kafka_server_replicamanager_leadercount", "Partitions led by this broker", count(led().count())),
        Sample::gauge(
            "kafka_server_replicamanager_underreplicatedpartitions",
            "Partitions led by this broker with a replica outside the ISR",
            count(led().filter(|(_, state)| is_under_replicated(state)).count()),
        ),
        Sample::gauge(
            "kafka_controller_kafkacontroller_offlinepartitionscount",
            "Partitions without a leader, according to this broker's metadata",
            count(without_leader),
        ),
        Sample::gauge(
            "gregor_partitions_without_candidate",
            "Partitions with an empty ISR and ELR, where an election may lose data",
            count(unclean),
        ),
        Sample::gauge(
            "gregor_metadata_offset",
            "Offset of the next metadata record that this broker will apply",
            image.offset().0 as f64,
        ),
    ]
}

/// Returns the metrics of this broker as a transaction coordinator, and as the leader of partitions in transactions.
fn transactions(services: &Services, replicas: &[Arc<Partition>]) -> Vec<Sample> {
    let verification = services.verifier.metrics();
    let mut samples = vec![
        Sample::gauge(
            "kafka_server_replicamanager_partitionswithlatetransactionscount",
            "Partitions led by this broker with a transaction that is open for longer than transaction.max.timeout.ms",
            replicas.iter().filter(|replica| replica.has_late_transaction()).count() as f64,
        ),
        Sample::gauge(
            "gregor_transaction_markers_pending",
            "Markers of decided transactions that partition leaders have not acknowledged yet",
            services.transactions.markers().queue_size() as f64,
        ),
        Sample::counter(
            "kafka_server_addpartitionstotxnmanager_verificationfailurerate_count",
            "Partitions that a transaction coordinator did not verify or add",
            verification.failures.get(),
        ),
        Sample::counter(
            "kafka_server_addpartitionstotxnmanager_verificationtimems_count",
            "Verifications with a transaction coordinator",
            verification.count.get(),
        ),
        Sample::counter(
            "kafka_server_addpartitionstotxnmanager_verificationtimems_sum",
            "Total duration of the verifications with a transaction coordinator, in milliseconds",
            verification.micros.get() / 1_000,
        ),
    ];
    samples.extend(services.transactions.counts().map(|(state, count)| {
        let help = "Transactional ids that this broker coordinates, by state";
        Sample::gauge("gregor_transactions", help, count as f64).with("state", state)
    }));
    samples
}

/// Returns the log cleaner metrics, under the JMX names of `LogCleaner` and `LogCleanerManager`. The metrics of a
/// single compaction describe the last completed one, and are absent until then.
pub(crate) fn cleaner(partitions: &ReplicaManager) -> Vec<Sample> {
    let status = partitions.cleaner();
    let mut samples = vec![Sample::gauge(
        "kafka_log_logcleanermanager_max_dirty_percent",
        "Dirty percentage of the dirtiest cleanable log at the cleaner's last check",
        100.0 * status.max_dirty_ratio,
    )];
    if let Some(checked_at) = status.checked_at {
        let since = monotonic_now().since(checked_at) as f64;
        let help = "Milliseconds since the cleaner last checked for cleanable logs";
        samples.push(Sample::gauge("kafka_log_logcleanermanager_time_since_last_run_ms", help, since));
    }
    if let Some(last) = status.last {
        let recopied =
            if last.bytes_read == 0 { 0.0 } else { 100.0 * last.bytes_written as f64 / last.bytes_read as f64 };
        let help = "Bytes written by the last compaction, as a percentage of the bytes that it read";
        samples.push(Sample::gauge("kafka_log_logcleaner_cleaner_recopy_percent", help, recopied));
        let help = "Duration of the last compaction, in seconds";
        samples.push(Sample::gauge("kafka_log_logcleaner_max_clean_time_secs", help, last.duration.as_secs_f64()));
    }
    let uncleanable = partitions.all().into_iter().filter(|partition| status.is_uncleanable(partition));
    let uncleanable: Vec<Arc<Partition>> = uncleanable.collect();
    for (number, directory) in partitions.describe_directories().into_iter().enumerate() {
        let inside = || uncleanable.iter().filter(|partition| partition.directory() == number);
        let bytes: u64 = inside().map(|partition| partition.cleanable_bytes()).sum();
        let gauges: [(&'static str, &'static str, f64); 2] = [
            (
                "kafka_log_logcleanermanager_uncleanable_partitions_count",
                "Partitions marked uncleanable because their compaction failed",
                inside().count() as f64,
            ),
            ("kafka_log_logcleanermanager_uncleanable_bytes", "Dirty bytes in uncleanable partitions", bytes as f64),
        ];
        let root = directory.disk.root();
        samples.extend(gauges.map(|(name, help, value)| Sample::gauge(name, help, value).with("logDirectory", &root)));
    }
    samples
}

/// Returns the number of quarantined (`-stray`) logs in each log directory.
fn strays(partitions: &ReplicaManager) -> impl Iterator<Item = Sample> {
    partitions.describe_directories().into_iter().map(|directory| {
        let help = "Logs and parts of logs quarantined as stray, for an operator to inspect or delete";
        Sample::gauge("gregor_log_strays", help, directory.strays as f64).with("logDirectory", directory.disk.root())
    })
}

fn is_under_replicated(state: &PartitionImage) -> bool {
    state.isr.len() < state.replicas.len()
}

/// Returns the per-partition series: the log size of each local replica, and kafka_exporter's metrics of each partition
/// that this broker leads.
fn partitions(node_id: BrokerId, image: &Image, replicas: &[Arc<Partition>]) -> Vec<Sample> {
    let mut samples = Vec::new();
    for replica in replicas {
        let (tp, status) = (replica.id(), replica.status());
        let gauge = |(name, help, value): (&'static str, &'static str, f64)| {
            Sample::gauge(name, help, value).with("topic", replica.topic()).with("partition", tp.partition)
        };
        samples.push(gauge(("kafka_log_log_size", "Total size of a replica's segments, in bytes", status.size as f64)));
        let Some(state) = image.partition(tp).filter(|state| state.leader == Some(node_id)) else { continue };
        let flag = |holds: bool| f64::from(u8::from(holds));
        let is_preferred = state.replicas.first() == Some(&node_id);
        let gauges: [(&'static str, &'static str, f64); 7] = [
            (
                "kafka_cluster_partition_laststableoffsetlag",
                "Offsets between the last stable offset and the high watermark",
                replica.last_stable_offset_lag() as f64,
            ),
            ("kafka_topic_partition_current_offset", "High watermark", status.high_watermark.0 as f64),
            ("kafka_topic_partition_oldest_offset", "Log start offset", status.log_start_offset.0 as f64),
            ("kafka_topic_partition_replicas", "Replicas", state.replicas.len() as f64),
            ("kafka_topic_partition_in_sync_replica", "Number of in-sync replicas", state.isr.len() as f64),
            (
                "kafka_topic_partition_leader_is_preferred",
                "1 if the preferred replica is the leader",
                flag(is_preferred),
            ),
            (
                "kafka_topic_partition_under_replicated_partition",
                "1 if a replica is outside the ISR",
                flag(is_under_replicated(state)),
            ),
        ];
        samples.extend(gauges.map(gauge));
    }
    samples
}
