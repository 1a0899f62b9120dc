//! Starts the [`transact`] and [`pipeline`] clients of a scenario.

use super::{ClientSpec, Signals, member};
use client::{GroupOptions, ProducerOptions, cluster::Cluster};
use history::clients::{
    TransactionOptions, TransactionalProducer, pipeline, pipeline::PipelineOptions, transact, transact::TransactOptions,
};
use protocol::transaction::TransactionVersion;
use scenario::{Scenario, TransactionProtocol, Workload, WorkloadKind};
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
    /// The name and initial partition count of each of [`Workload::topics`], except the recreated ones.
    topics: Vec<(String, i32)>,
    /// The further topics of a `transact` client that a `recreate` workload deletes.
    recreated_topics: Vec<(String, i32)>,
}

impl TransactionalClient {
    /// Describes a client of the workload with this index.
    pub(super) fn new(scenario: &Scenario, index: usize, client: i32) -> Self {
        let workload = &scenario.workloads[index];
        let kind = if workload.kind == WorkloadKind::Pipeline { "pipeline" } else { "transact" };
        let client = if workload.transactions.shares_id { 0 } else { client };
        let topics = workload.topics().filter_map(|name| scenario.topic(name));
        let is_recreated = |name: &String| {
            let recreates = |load: &Workload| load.kind == WorkloadKind::Recreate && load.topic == *name;
            workload.kind == WorkloadKind::Transact
                && *name != workload.topic
                && scenario.workloads.iter().any(recreates)
        };
        let (recreated_topics, topics) =
            topics.map(|topic| (topic.name.clone(), topic.partitions)).partition(|(name, _)| is_recreated(name));
        Self { transactional_id: format!("{kind}-{index}-{client}"), topics, recreated_topics }
    }
}

/// Runs one process of a client. `writer` is the writer id in the tags of its records.
pub(super) async fn run(cluster: Cluster, client: &ClientSpec, writer: u32) {
    let mut this = client.transactional.clone();
    let workload = &client.workload;
    let Signals { healed, stopping, .. } = client.signals.clone();
    let spec = &workload.transactions;
    let options = TransactionOptions {
        producer: ProducerOptions {
            transactional_id: Some(this.transactional_id),
            transaction_version_max: match spec.protocol {
                TransactionProtocol::Automatic => TransactionVersion::LATEST,
                TransactionProtocol::V1 => TransactionVersion::V1,
            },
            block_max: BLOCK_MAX,
            ..client.options.producer()
        },
        keys: workload.keys,
        record_bytes: workload.record_bytes,
        abort_percent: spec.abort_percent,
        pause_percent: spec.pause_percent,
    };
    let producer = TransactionalProducer::new(cluster, writer, options, client.pending.clone(), healed);
    if workload.kind == WorkloadKind::Transact {
        let options = TransactOptions {
            topics: this.topics,
            recreated_topics: this.recreated_topics,
            rate_per_s: workload.rate_per_s,
            records: workload.records,
            records_max: TRANSACT_RECORDS_MAX,
            offsets_percent: spec.offsets_percent,
            stop_timeout: TRANSACT_STOP_TIMEOUT,
        };
        transact::run(producer, options, stopping).await;
        return;
    }
    let options = PipelineOptions {
        group: GroupOptions { protocol: member::group_protocol(client), ..client.group.clone() },
        input: this.topics.remove(0),
        outputs: this.topics,
        records_max: PIPELINE_RECORDS_MAX,
        stop_timeout: PIPELINE_STOP_TIMEOUT,
    };
    pipeline::run(producer, options, stopping).await;
}
