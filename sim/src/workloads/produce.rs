//! A producer that writes tagged records to a topic's partitions at a given rate, by key or round-robin, and records
//! the outcome of each send.

use super::{ClientSpec, Signals};
use crate::{
    event::{ClientEvent, NamedPartition, RecordKey, RecordTag},
    world::RateChanges,
};
use client::{
    PartitionName,
    cluster::Cluster,
    producer::{self, Acks, Producer},
};
use history::clients::{PendingOperations, emit_failure, tagged_record, with_topic_id};
use protocol::ids::{PartitionIndex, WallMillis};
use runtime::{observe, rand, task, time};
use scenario::ProduceWorkload;
use std::{sync::Arc, time::Duration};

/// The number of different timestamps within a `timestamp_spread`.
const TIMESTAMP_STEPS: u64 = 50;
/// How often a producer that waits for its next send looks for a change of its rate.
const RATE_CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// How far a producer may be behind its rate and still catch up. A real timer is too coarse for a high rate.
const CATCH_UP_MAX: Duration = Duration::from_millis(5);

/// Times the sends of a producer whose rate can change.
struct ChangingPace<'a> {
    rates: &'a RateChanges,
    /// The rate of its workload.
    usual: u32,
    /// When the previous send was due.
    previous: Option<time::Instant>,
}

impl ChangingPace<'_> {
    /// Waits until the next send is due, or the process is to end.
    async fn next_send(&mut self, signals: &Signals) {
        while !signals.stopping.is_requested() && !signals.termination.is_received() {
            let now = time::now();
            let pause = Duration::from_secs(1).checked_div(self.rates.current().unwrap_or(self.usual));
            let due = pause.map(|pause| self.previous.map_or(now, |previous| previous + pause));
            match due {
                Some(due) if due <= now => {
                    self.previous = Some(if due + CATCH_UP_MAX < now { now } else { due });
                    return;
                }
                Some(due) => time::sleep(RATE_CHECK_INTERVAL.min(due - now)).await,
                None => time::sleep(RATE_CHECK_INTERVAL).await,
            }
        }
    }
}

/// Runs the producer. `writer` is the writer id in the tags of its records.
pub(super) async fn run(cluster: Cluster, spec: &ClientSpec, workload: &ProduceWorkload, writer: u32) {
    let pending = &spec.pending;
    let traffic = &workload.traffic;
    let partitions = spec.topic.partitions;
    let stopping = &spec.signals.stopping;
    let options = spec.options.producer();
    let partitioner = spec.options.partitioner();
    let is_acks_all = options.acks == Acks::All;
    let safe = options.idempotent;
    let producer = Producer::new(cluster.clone(), options);
    let pause = Duration::from_nanos(1_000_000_000 / u64::from(traffic.rate_per_s.max(1)));
    let silence = workload.silence.0;
    let mut sends_since = time::now();
    let mut pace = spec.rates.as_ref().map(|rates| ChangingPace { rates, usual: traffic.rate_per_s, previous: None });
    let unreported = Arc::new(());
    for operation in 0..traffic.records.unwrap_or(u64::MAX) {
        if let Some(pace) = &mut pace {
            pace.next_send(&spec.signals).await;
        }
        if !silence.is_zero() && time::now() >= sends_since + silence / 2 {
            time::timeout(silence, spec.signals.healed.requested()).await.ok();
            sends_since = time::now();
        }
        if stopping.is_requested() || spec.signals.termination.is_received() {
            break;
        }
        // Include partitions that an operator has added, once they appear in the metadata.
        let known = cluster.cached_topic(&workload.topic).map_or(0, |topic| topic.partitions.len() as i32);
        let partitions = partitions.max(known);
        let tag = RecordTag { writer, operation };
        let keyed = traffic.keys.map(|keys| RecordKey::from_tag(tag, keys));
        // After the timeline, the liveness check needs a new record in every partition.
        let is_probing = spec.workload.is_endless() && spec.signals.healed.is_requested();
        let partition = match keyed.zip(partitioner) {
            Some((keyed, partitioner)) if !is_probing => partitioner.partition(&keyed.key.to_be_bytes(), partitions),
            _ => PartitionIndex((operation % partitions as u64) as i32),
        };
        let to = with_topic_id(&cluster, PartitionName::new(&workload.topic, partition));
        observe::emit(|| ClientEvent::SendInvoked { to: to.clone(), tag, safe, keyed });
        pending.send(tag, &to);
        let mut record = tagged_record(tag, keyed, traffic.record_bytes);
        record.timestamp = draw_timestamp(workload.timestamp_spread.0);
        match producer.enqueue(&workload.topic, Some(partition), record).await {
            Ok(delivery) if workload.waits => await_outcome(to, tag, is_acks_all, delivery, pending.clone()).await,
            Ok(delivery) => {
                let outcome = await_outcome(to, tag, is_acks_all, delivery, pending.clone());
                let unreported = unreported.clone();
                task::spawn("delivery", async move {
                    outcome.await;
                    drop(unreported);
                });
            }
            Err(error) => {
                pending.complete(tag);
                emit_failure(&to, tag, &error);
            }
        }
        if pace.is_none() {
            runtime::select! {
                () = stopping.requested() => break,
                () = time::sleep(pause) => {}
            }
        }
    }
    match spec.options.close_timeout() {
        Some(timeout) => producer.close(timeout).await,
        None => producer.flush().await,
    }
    // Let the spawned tasks report the last outcomes: they are cancelled when this program ends. After a pause, this task
    // may run before them.
    loop {
        time::sleep(Duration::from_millis(1)).await;
        if Arc::strong_count(&unreported) == 1 {
            return;
        }
    }
}

/// Returns a time up to `spread` from now, or `None` if there is no spread. It is rounded, so that some are equal.
fn draw_timestamp(spread: Duration) -> Option<WallMillis> {
    let step_ms = spread.as_millis() as u64 / TIMESTAMP_STEPS;
    if step_ms == 0 {
        return None;
    }
    let step = time::wall_now().unsigned_abs().div_ceil(step_ms) + rand::range(0..TIMESTAMP_STEPS);
    Some(WallMillis((step * step_ms) as i64))
}

async fn await_outcome(
    to: NamedPartition,
    tag: RecordTag,
    safe: bool,
    delivery: producer::FutureRecordMetadata,
    pending: PendingOperations,
) {
    let outcome = delivery.await;
    pending.complete(tag);
    match outcome {
        Ok(metadata) => {
            let to = NamedPartition { topic_id: metadata.topic_id, ..to };
            let offset = metadata.offset;
            observe::emit(|| ClientEvent::SendAcknowledged { to, tag, offset, safe });
        }
        Err(error) => emit_failure(&to, tag, &error),
    }
}
