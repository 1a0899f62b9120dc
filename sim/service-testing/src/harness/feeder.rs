//! Writes a service's input.

use super::{Shared, State, now};
use crate::{
    input::{self, ID_HEADER, InputRecord},
    journal::WrittenInput,
};
use client::{PartitionIndex, Producer, ProducerOptions, ProducerRecord, RecordHeader};
use runtime::time;
use scenario::ProduceWorkload;
use std::{sync::Arc, time::Duration};

/// In lockstep, a batch has this many records for each partition.
const RECORDS_PER_PARTITION: usize = 2;
pub const BATCH_RECORDS_MIN: usize = 4;
/// A long input has larger batches, so that a service that commits rarely does not take for ever.
pub const BATCHES_MAX: usize = 20;
/// How long the next batch waits for the partitions of an instance that is down, once another has its records.
const STRAGGLER_WAIT: Duration = Duration::from_millis(700);
/// How long the next batch waits for the commit of the previous one.
const COMMIT_WAIT: Duration = Duration::from_millis(150);
/// How long the last batch waits for a fault to meet a message. Heartbeats and automatic commits are more frequent.
const FAULT_WAIT: Duration = Duration::from_secs(6);
/// Without lockstep, the records that are due are sent this often.
const PACE: Duration = Duration::from_millis(10);
/// No fault may make the input fail.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(48 * 3_600);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

fn producer(shared: &Shared, transactional_id: Option<String>) -> Producer {
    let options = ProducerOptions {
        delivery_timeout: DELIVERY_TIMEOUT,
        block_max: DELIVERY_TIMEOUT,
        request_timeout: REQUEST_TIMEOUT,
        transactional_id,
        ..ProducerOptions::default()
    };
    Producer::new(shared.client(), options)
}

/// Writes records, and returns their offsets.
async fn write(shared: &Shared, producer: &Producer, records: &[InputRecord]) -> Result<Vec<WrittenInput>, String> {
    let mut deliveries = Vec::new();
    for input @ InputRecord { id, topic, partition, .. } in records {
        let (key, value) = shared.state.lock().journal.schemas.encode(input)?;
        // A service may take its own headers by their position.
        let headers = input.headers.iter().cloned().chain([(ID_HEADER.to_owned(), id.clone())]);
        let headers = headers.map(|(name, value)| RecordHeader { key: name, value: Some(value.into()) });
        let record =
            ProducerRecord { key: key.map(Into::into), headers: headers.collect(), ..ProducerRecord::value(value) };
        deliveries.push(producer.enqueue(topic, Some(PartitionIndex(*partition)), record).await);
    }
    producer.flush().await;
    let mut written = Vec::new();
    for (record, delivery) in records.iter().cloned().zip(deliveries) {
        let failed = |error: &dyn std::fmt::Display| format!("its input '{}' cannot be written: {error}", record.topic);
        let metadata = delivery.map_err(|error| failed(&error))?.await.map_err(|error| failed(&error))?;
        let offset = metadata.offset.ok_or_else(|| failed(&"the broker has returned no offset"))?.0;
        written.push(WrittenInput { record, offset, at: now() });
    }
    Ok(written)
}

/// Writes the input of the source with this index, in each round.
pub async fn run(shared: Arc<Shared>, load: ProduceWorkload, source: usize) {
    let producer = producer(&shared, None);
    loop {
        let records = shared.until(|state| state.take_due_input(source)).await;
        if let Err(why) = feed(&shared, &producer, &load, &records).await {
            shared.update(|state| state.give_up(why));
            return;
        }
    }
}

async fn feed(
    shared: &Shared,
    producer: &Producer,
    load: &ProduceWorkload,
    records: &[InputRecord],
) -> Result<(), String> {
    let began_at = now();
    let partitions = shared.scenario.topic(&load.topic).map_or(1, |topic| topic.partitions as usize);
    let in_lockstep = (RECORDS_PER_PARTITION * partitions).max(BATCH_RECORDS_MIN).max(records.len() / BATCHES_MAX);
    let lockstep = load.topic_input.lockstep;
    let mut rest = records;
    while !rest.is_empty() {
        let due = 1 + ((now() - began_at).as_secs_f64() * f64::from(load.traffic.rate_per_s)) as usize;
        let count = if lockstep { in_lockstep } else { due.saturating_sub(records.len() - rest.len()) };
        let batch = rest.split_off(..count.min(rest.len())).expect("the range is within the slice");
        if lockstep && rest.is_empty() && batch.len() < records.len() {
            await_faults(shared).await;
        }
        let written = write(shared, producer, batch).await?;
        shared.update(|state| {
            for input in written.iter().cloned() {
                state.journal.write(input);
            }
        });
        if lockstep { await_service(shared, &written).await } else { time::sleep(PACE).await }
    }
    Ok(())
}

/// Waits until each fault has met its message and each outage has ended, so that input is left to show the effect.
pub async fn await_faults(shared: &Shared) {
    let mut waited = Duration::ZERO;
    loop {
        let (is_in_outage, is_unmet, is_ready) = {
            let state = shared.state.lock();
            (state.is_in_outage(), !state.steps_without_effect().is_empty(), state.journal.is_ready(now()))
        };
        if !is_in_outage && (!is_unmet || waited >= FAULT_WAIT) {
            return;
        }
        waited += if is_ready { PACE } else { Duration::ZERO };
        time::sleep(PACE).await;
    }
}

/// Waits until the service has received a batch, and has had a moment to commit it.
async fn await_service(shared: &Shared, batch: &[WrittenInput]) {
    let is_passed = |state: &State, input: &WrittenInput| state.journal.has_passed(&input.record.id);
    let is_delivered =
        |state: &State, input: &WrittenInput| state.journal.chances(&input.record.id) > 0 || is_passed(state, input);
    shared.until(|state| batch.iter().any(|input| is_delivered(state, input)).then_some(())).await;
    let delivered = shared.until(|state| batch.iter().all(|input| is_delivered(state, input)).then_some(()));
    time::timeout(STRAGGLER_WAIT, delivered).await.ok();
    let committed = shared.until(|state| batch.iter().all(|input| is_passed(state, input)).then_some(()));
    time::timeout(COMMIT_WAIT, committed).await.ok();
}

/// Writes the aborted transactions that the timeline asks for.
pub async fn abort_on_request(shared: Arc<Shared>) {
    /// A reader of uncommitted records may be busy, and must still find them.
    const BEFORE_ABORT: Duration = Duration::from_millis(50);
    loop {
        let earlier = shared.until(|state| (state.aborts_due > 0).then_some(state.journal.aborted.len())).await;
        let records = input::to_abort(&shared.scenario, earlier as u32);
        shared.update(|state| state.journal.aborted.extend(records.iter().map(|record| record.id.clone())));
        let producer = producer(&shared, Some("gregor-aborted-input".into()));
        let attempt = async || {
            producer.init_transactions().await.and_then(|()| producer.begin_transaction()).ok()?;
            write(&shared, &producer, &records).await.ok()?;
            time::sleep(BEFORE_ABORT).await;
            producer.abort_transaction().await.ok()
        };
        // The next attempt aborts what a failed one has left open.
        if Box::pin(attempt()).await.is_none() {
            time::sleep(BEFORE_ABORT).await;
            continue;
        }
        shared.update(|state| {
            state.aborts_due -= 1;
            state.disturb();
        });
    }
}
