//! Members of a share group (KIP-932). Each processes the records of a poll in turn, and acknowledges them afterwards.
//!
//! With churn, members keep closing, crashing and stalling while they hold records, and vary how they commit. Once the
//! producers have stopped, all members stay until the cluster reports a lag of zero.

use super::{ClientSpec, processing::RecordProcessor, with_topic_id};
use client::{
    AcknowledgementMode, AcknowledgementOutcome, AcknowledgementResult, PartitionName, ShareConsumer,
    ShareConsumerError, ShareRecord,
    admin::Admin,
    cluster::{Cluster, ClusterOptions},
    consumer::{Consumer, ConsumerOptions},
};
use collections::SortedMap;
use history::{
    clients::{emit_share, partitions_of, source_of, tag_of},
    event::{AcknowledgeReply, ClientEvent, NamedPartition, ReaderAction, ShareAction, ShareDelivery},
};
use protocol::{ids::Offset, share::AcknowledgeType};
use runtime::{
    observe, rand,
    time::{self, Instant},
};
use scenario::{PoisonHandling, ShareWorkload};
use std::{ops::Range, time::Duration};

const POLL_TIMEOUT: Duration = Duration::from_millis(500);
const ERROR_BACKOFF: Duration = Duration::from_millis(200);
/// The timeout for closing the consumer, and for each lookup of the lag.
const API_TIMEOUT: Duration = Duration::from_secs(5);
/// Java's `default.api.timeout.ms`.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(60);
const RESTART_DELAY: Duration = Duration::from_secs(1);
/// With churn: how long a member stays, how long its successor waits, and how long it stalls, in milliseconds.
const LIFETIME_MS: Range<u64> = 500..7_000;
const REJOIN_DELAY_MS: Range<u64> = 0..3_000;
const STALL_MS: Range<u64> = 200..5_000;
/// With churn: one in this many polls is followed by a stall, and one in this many members crashes.
const STALL_EVERY: u64 = 25;
const CRASHES_EVERY: u64 = 3;

/// How a member ends.
#[derive(Clone, Copy, PartialEq)]
enum Exit {
    Close,
    Crash,
    /// The run is over.
    Finish,
}

/// Runs one member after another until the run stops. `number` is the unique number of the process.
pub(super) async fn run(
    mut cluster: Cluster,
    options: ClusterOptions,
    spec: &ClientSpec,
    workload: &ShareWorkload,
    number: u32,
) {
    let processor = RecordProcessor::new(spec, number);
    loop {
        let member = ShareMember::new(cluster, spec, workload, &processor);
        let exit = member.read(number).await;
        member.end(exit).await;
        if exit == Exit::Finish || spec.signals.termination.is_received() {
            return;
        }
        time::sleep(if has_churn(spec, workload) { drawn(REJOIN_DELAY_MS) } else { RESTART_DELAY }).await;
        cluster = Cluster::new(options.clone());
    }
}

fn has_churn(spec: &ClientSpec, workload: &ShareWorkload) -> bool {
    workload.churn && !spec.signals.healed.is_requested()
}

fn drawn(millis: Range<u64>) -> Duration {
    Duration::from_millis(rand::range(millis))
}

/// One incarnation of a member, with its own connections.
struct ShareMember<'a> {
    cluster: Cluster,
    consumer: ShareConsumer,
    spec: &'a ClientSpec,
    workload: &'a ShareWorkload,
    processor: &'a RecordProcessor,
    is_explicit: bool,
}

impl<'a> ShareMember<'a> {
    fn new(
        cluster: Cluster,
        spec: &'a ClientSpec,
        workload: &'a ShareWorkload,
        processor: &'a RecordProcessor,
    ) -> Self {
        let group = spec.group.group_id.clone();
        let mut options = spec.options.share_consumer(&group);
        if workload.needs_explicit_acknowledgement() {
            options.acknowledgement_mode = AcknowledgementMode::Explicit;
        }
        let is_explicit = options.acknowledgement_mode == AcknowledgementMode::Explicit;
        let consumer = ShareConsumer::new(cluster.clone(), options);
        let member_id = consumer.member_id();
        consumer.on_acknowledgement(move |result| emit_share(&group, &member_id, completed(result)));
        consumer.subscribe([workload.topic.as_str()]);
        Self { cluster, consumer, spec, workload, processor, is_explicit }
    }

    fn emit(&self, action: ShareAction) {
        emit_share(&self.spec.group.group_id, &self.consumer.member_id(), action);
    }

    fn delivery(&self, ShareRecord { record, delivery_count, broker, .. }: &ShareRecord) -> ShareDelivery {
        ShareDelivery {
            from: source_of(record),
            offset: record.offset,
            tag: tag_of(record),
            delivery_count: *delivery_count,
            broker: *broker,
            is_read_committed: self.spec.share_group_reads_committed,
        }
    }

    async fn read(&self, number: u32) -> Exit {
        let spec = self.spec;
        let leaves_at = time::now() + drawn(LIFETIME_MS);
        loop {
            if spec.signals.termination.is_received() {
                return Exit::Close;
            }
            let records = self.poll().await;
            if !spec.signals.begun.is_requested() && !self.consumer.assignment().is_empty() {
                spec.progress.share_member_assigned(number);
            }
            if has_churn(spec, self.workload) && time::now() >= leaves_at {
                return if rand::range(0..CRASHES_EVERY) == 0 { Exit::Crash } else { Exit::Close };
            }
            if has_churn(spec, self.workload) && rand::range(0..STALL_EVERY) == 0 {
                time::sleep(drawn(STALL_MS)).await;
            }
            let is_stopping = spec.signals.stopping.is_requested();
            let exit = match is_stopping && time::now() >= self.processor.gives_up_at() {
                true => Some(Exit::Finish),
                false => self.process(&records).await,
            };
            match exit {
                Some(Exit::Finish) => return self.finish(measure_lag(spec).await),
                Some(exit) => return exit,
                None if is_stopping && records.is_empty() => {
                    if let Some(measured) = measure_lag(spec).await.filter(|measured| measured.lag == Some(0)) {
                        return self.finish(Some(measured));
                    }
                }
                None => {}
            }
        }
    }

    async fn poll(&self) -> Vec<ShareRecord> {
        match self.consumer.poll(POLL_TIMEOUT).await {
            Ok(records) => {
                let new = records.iter().filter(|record| !record.is_renewed);
                for record in new {
                    self.emit(ShareAction::Delivered(self.delivery(record)));
                }
                records
            }
            Err(error) => {
                if let ShareConsumerError::CorruptBatch { partition, offset, .. } = error {
                    let from = with_topic_id(&self.cluster, partition);
                    observe::emit(|| ClientEvent::PolledCorrupt { from, offset });
                }
                time::sleep(ERROR_BACKOFF).await;
                Vec::new()
            }
        }
    }

    /// Processes and acknowledges the records of one poll, unless the member must end first.
    async fn process(&self, records: &[ShareRecord]) -> Option<Exit> {
        let workload = self.workload;
        let mut done_at = time::now();
        let mut renewed_at = time::now();
        for (index, record) in records.iter().enumerate() {
            done_at = self.processor.next_done_at(done_at);
            if workload.is_slow() && !self.work_until(done_at, &records[index..], &mut renewed_at).await {
                return Some(Exit::Finish);
            }
            let delivery = self.delivery(record);
            let is_poison = delivery.tag.is_some_and(|tag| workload.poison.records.contains(&tag.operation));
            self.emit(if is_poison { ShareAction::Failed(delivery) } else { ShareAction::Processed(delivery) });
            match workload.poison.handling {
                _ if !is_poison => self.acknowledge(record, AcknowledgeType::Accept),
                PoisonHandling::Release => self.acknowledge(record, AcknowledgeType::Release),
                PoisonHandling::Reject => self.acknowledge(record, AcknowledgeType::Reject),
                PoisonHandling::Crash => return Some(Exit::Crash),
            }
        }
        // Without a commit, the next poll sends the acknowledgements.
        match if workload.churn { rand::range(0..3) } else { u64::from(self.is_explicit) } {
            1 if !records.is_empty() => drop(self.consumer.commit(COMMIT_TIMEOUT).await),
            2 => self.consumer.commit_async(),
            _ => {}
        }
        None
    }

    /// Works on the first of the `held` records, and renews all whenever half of the lock duration has passed
    /// (KIP-1222). Returns `false` if the time to catch up ends first.
    async fn work_until(&self, done_at: Instant, held: &[ShareRecord], renewed_at: &mut Instant) -> bool {
        let lock = self.consumer.acquisition_lock_timeout().filter(|_| self.workload.renews);
        while let Some(at) = lock.map(|lock| *renewed_at + lock / 2).filter(|at| *at < done_at) {
            if !self.processor.work_until(at).await {
                return false;
            }
            *renewed_at = time::now();
            for record in held {
                self.acknowledge(record, AcknowledgeType::Renew);
            }
            self.consumer.commit(COMMIT_TIMEOUT).await;
        }
        self.processor.work_until(done_at).await
    }

    /// The consumer refuses a record whose renewal has failed.
    fn acknowledge(&self, record: &ShareRecord, kind: AcknowledgeType) {
        if !self.is_explicit || self.consumer.acknowledge(record, kind).is_ok() {
            self.emit(ShareAction::AcknowledgeInvoked(self.delivery(record), kind));
        }
    }

    fn finish(&self, measured: Option<MeasuredLag>) -> Exit {
        let MeasuredLag { lag, finished_below } = measured.unwrap_or_default();
        self.spec.emit_reader(ReaderAction::Reached(finished_below));
        self.emit(ShareAction::Finished { topic: self.workload.topic.clone(), lag });
        Exit::Finish
    }

    async fn end(self, exit: Exit) {
        if exit == Exit::Crash {
            self.emit(ShareAction::Crashed);
        } else {
            self.emit(ShareAction::Closing);
            self.consumer.close(API_TIMEOUT).await;
        }
        self.cluster.close();
    }
}

fn completed(result: &AcknowledgementResult) -> ShareAction {
    let reply = match &result.outcome {
        AcknowledgementOutcome::Confirmed => AcknowledgeReply::Confirmed,
        AcknowledgementOutcome::Refused(error) => {
            AcknowledgeReply::Refused { code: error.code(), error: error.to_string() }
        }
        AcknowledgementOutcome::Unknown(_) => AcknowledgeReply::Unknown,
    };
    let from = NamedPartition::new(result.partition.clone(), result.topic_id);
    ShareAction::AcknowledgeCompleted { from, offsets: result.offsets.clone(), reply }
}

/// How far a group has got in a topic.
#[derive(Default)]
struct MeasuredLag {
    /// The sum of all partitions, if each has a lag.
    lag: Option<i64>,
    finished_below: SortedMap<PartitionName, Offset>,
}

/// Asks the cluster with a separate client, because the members must discover added partitions without help.
async fn measure_lag(spec: &ClientSpec) -> Option<MeasuredLag> {
    let cluster = spec.progress.new_client();
    let group = spec.workload.group();
    let topic = spec.workload.topic();
    cluster.topic(topic, API_TIMEOUT).await.ok()?;
    let partitions = partitions_of(&cluster, topic, 0);
    let consumer = Consumer::new(cluster.clone(), ConsumerOptions::default());
    let ends = consumer.end_offsets(&partitions, API_TIMEOUT).await.unwrap_or_default();
    let mut described = Admin::new(cluster, API_TIMEOUT).list_share_group_offsets(&[group.clone()].into()).await;
    let offsets = described.remove(&group)?.ok()?;
    let lag_of = |tp: &PartitionName| offsets.get(tp)?.lag.filter(|_| ends.contains_key(tp));
    // Kafka stores the start offset one write late, so only the lag shows that the last records are finished.
    let finished = |tp: &PartitionName| match lag_of(tp) {
        Some(0) => Some((tp.clone(), ends[tp])),
        _ => Some((tp.clone(), offsets.get(tp)?.start_offset?)),
    };
    let lag = partitions.iter().map(lag_of).sum();
    let finished_below = partitions.iter().filter_map(finished).collect();
    Some(MeasuredLag { lag, finished_below })
}
