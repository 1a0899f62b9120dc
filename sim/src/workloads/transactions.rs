//! Starts the [`transact`] and [`pipeline`] clients of a scenario.

use super::{ClientSpec, member};
use client::{GroupOptions, ProducerOptions, cluster::Cluster};
use history::clients::{
    TransactionOptions, TransactionalProducer, pipeline, pipeline::PipelineOptions, transact, transact::TransactOptions,
};
use protocol::transaction::TransactionVersion;
use scenario::{PipelineWorkload, Scenario, TransactWorkload, TransactionProtocol, TransactionSpec, WorkloadKind};
use std::time::Duration;

/// The `max.block.ms`, after which the client calls an operation again.
const BLOCK_MAX: Duration = Duration::from_secs(10);
/// The maximum number of records in a `transact` transaction, and in a `pipeline` transaction.
const TRANSACT_RECORDS_MAX: usize = 8;
const PIPELINE_RECORDS_MAX: usize = 50;
/// How long a `transact` client may take to end its last transaction.
const TRANSACT_STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a pipeline may take to process the rest of its input. A fetch ends at the end of a segment, so after
/// `early-segment-roll` a transaction may have only a few records.
pub(crate) const PIPELINE_STOP_TIMEOUT: Duration = Duration::from_secs(180);

/// What all processes of one client have in common.
#[derive(Clone)]
pub(super) struct TransactionalClient {
    transactional_id: String,
    /// The name and initial partition count of each of [`scenario::Workload::topics`], except the recreated ones.
    topics: Vec<(String, i32)>,
    /// The further topics of a `transact` client that a `recreate` workload deletes.
    recreated_topics: Vec<(String, i32)>,
}

impl TransactionalClient {
    /// Describes a client of the workload with this index.
    pub(super) fn new(scenario: &Scenario, index: usize, client: i32) -> Self {
        let workload = &scenario.workloads[index];
        let kind = if workload.kind() == WorkloadKind::Pipeline { "pipeline" } else { "transact" };
        let client =
            if workload.transactions().is_some_and(|transactions| transactions.shares_id) { 0 } else { client };
        let topics = workload.topics().filter_map(|name| scenario.topic(name));
        let is_recreated = |name: &str| {
            workload.kind() == WorkloadKind::Transact && name != workload.topic() && scenario.is_recreated(name)
        };
        let (recreated_topics, topics) =
            topics.map(|topic| (topic.name.clone(), topic.partitions)).partition(|(name, _)| is_recreated(name));
        Self { transactional_id: format!("{kind}-{index}-{client}"), topics, recreated_topics }
    }
}

/// Returns the producer of one process of a client. `writer` is the writer id in the tags of its records.
fn new_producer(cluster: Cluster, client: &ClientSpec, spec: &TransactionSpec, writer: u32) -> TransactionalProducer {
    let options = TransactionOptions {
        producer: ProducerOptions {
            transactional_id: Some(client.transactional.transactional_id.clone()),
            transaction_version_max: match spec.protocol {
                TransactionProtocol::Automatic => TransactionVersion::LATEST,
                TransactionProtocol::V1 => TransactionVersion::V1,
            },
            block_max: BLOCK_MAX,
            ..client.options.producer()
        },
        keys: client.workload.keys(),
        record_bytes: client.workload.record_bytes(),
        abort_percent: spec.abort_percent,
        pause_percent: spec.pause_percent,
    };
    TransactionalProducer::new(cluster, writer, options, client.pending.clone(), client.signals.healed.clone())
}

/// Runs one process of a `transact` client.
pub(super) async fn run_transact(cluster: Cluster, client: &ClientSpec, workload: &TransactWorkload, writer: u32) {
    let producer = new_producer(cluster, client, &workload.transactions, writer);
    let options = TransactOptions {
        topics: client.transactional.topics.clone(),
        recreated_topics: client.transactional.recreated_topics.clone(),
        rate_per_s: workload.traffic.rate_per_s,
        records: workload.traffic.records,
        records_max: TRANSACT_RECORDS_MAX,
        offsets_percent: workload.transactions.offsets_percent,
        stop_timeout: TRANSACT_STOP_TIMEOUT,
    };
    transact::run(producer, options, client.signals.stopping.clone()).await;
}

/// Runs one process of a pipeline's member.
pub(super) async fn run_pipeline(cluster: Cluster, client: &ClientSpec, workload: &PipelineWorkload, writer: u32) {
    let producer = new_producer(cluster, client, &workload.transactions, writer);
    let protocol = member::group_protocol(client, workload.mixed_protocols);
    let mut topics = client.transactional.topics.clone();
    let options = PipelineOptions {
        group: GroupOptions { protocol, ..client.group.clone() },
        input: topics.remove(0),
        outputs: topics,
        records_max: PIPELINE_RECORDS_MAX,
        stop_timeout: PIPELINE_STOP_TIMEOUT,
    };
    pipeline::run(producer, options, client.signals.stopping.clone()).await;
}
