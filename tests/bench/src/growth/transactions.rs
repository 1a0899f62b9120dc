//! Small transactions, as an exactly-once pipeline commits them: each has one record and one offset.

mod producer;

use super::{Case, Figures, Trial};
use crate::{batch, fetcher::Fetcher, statistics::quantile, waiting};
use anyhow::{Context, Result, ensure};
use bytes::{Buf, BufMut};
use producer::TransactionalProducer;
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    thread,
    time::{Duration, Instant},
};

const PARTITIONS: usize = 12;
const VALUE_BYTES: usize = 100;
/// One in this many transactions aborts, so that the consumers have records to leave out.
const ABORT_PERIOD: i64 = 10;
/// The longest time from the end of the producers until the consumers have every committed record.
const DELIVERY_TIME_MAX: Duration = Duration::from_secs(30);
const DELIVERY_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// The transactions on three nodes.
pub const CASE: Case = Case {
    name: "transactions",
    title: "Small transactions",
    unit: "Producers",
    method: "Three nodes, and 12 partitions with three replicas. Each producer runs one transaction after another, \
        with a record of 100 B and an offset. Every tenth aborts: it adds to the CPU time, but not to the commits. The \
        delay lasts from when EndTxn is sent until a `read_committed` consumer has the record.",
    nodes: 3,
    // Kafka visits each partition in each replica fetch, so 50 of each would slow it down.
    settings: &["offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3"],
    sizes: |args| &args.producers,
    run,
};

/// The number of a producer, and that of one of its transactions. The transaction's record starts with both.
type TransactionNumber = (usize, i64);

/// Transactions, each with the time of its EndTxn request, or that at which a consumer got its record.
type Timeline = Vec<(TransactionNumber, Instant)>;

/// What the consumers share with the thread that waits for them.
#[derive(Default)]
struct Delivery {
    records: AtomicUsize,
    is_over: AtomicBool,
}

fn run(trial: &Trial<'_>) -> Result<Figures> {
    let cluster = trial.cluster;
    let topic = &trial.name;
    cluster.admin().create_topic(topic, PARTITIONS, &[])?;
    cluster.admin().wait_for_leaders(topic)?;
    cluster.admin().wait_until_in_sync(topic)?;

    let mut fetchers = Vec::new();
    let mut leaders = BTreeMap::new();
    for (leader, partitions) in cluster.admin().leaders(topic)? {
        fetchers.push(Fetcher::new(cluster.connect(leader)?, topic, &partitions).read_committed());
        leaders.extend(partitions.into_iter().map(|partition| (partition, leader)));
    }
    let mut producers = Vec::new();
    for number in 0..trial.size {
        let partition = (number % PARTITIONS) as i32;
        let id = format!("{topic}-{number}");
        producers.push(TransactionalProducer::start(cluster, id, topic, partition, leaders[&partition])?);
    }

    let delivery = &Delivery::default();
    let (measured, received) = thread::scope(|scope| {
        let consumers: Vec<_> = fetchers.into_iter().map(|it| scope.spawn(move || consume(it, delivery))).collect();
        let measured = trial.measure(|| produce_and_deliver(&mut producers, trial.duration, delivery));
        delivery.is_over.store(true, Ordering::Relaxed);
        (measured, consumers.into_iter().map(waiting::join).collect::<Result<Vec<_>>>())
    });
    let received = received?.concat();
    let (committed, cost) = measured?;

    let delays = delays_ms(&committed.concat(), &received)?;
    for (producer, commits) in producers.iter_mut().zip(&committed) {
        let ((_, last), _) = commits.last().context("a producer has committed nothing")?;
        // The marker may reach the group after it has reached the partition.
        cluster.wait_for("the offset of the last transaction", || producer.check_committed_offset(*last))?;
    }
    cluster.admin().delete_topic(topic)?;

    let commits = delays.len() as f64;
    Ok(vec![
        ("Commits per second", commits / cost.seconds),
        ("CPU time per commit, µs", cost.cpu_seconds * 1e6 / commits),
        ("Delay until read, p50, ms", quantile(delays.iter().copied(), 0.5)),
        ("Delay until read, p99, ms", quantile(delays, 0.99)),
    ])
}

/// Runs the producers for some time, and waits for the consumers. Returns the commits of each producer.
fn produce_and_deliver(
    producers: &mut [TransactionalProducer<'_>],
    duration: Duration,
    delivery: &Delivery,
) -> Result<Vec<Timeline>> {
    let end = Instant::now() + duration;
    let committed = thread::scope(|scope| {
        let numbered = producers.iter_mut().enumerate();
        let threads: Vec<_> = numbered.map(|(number, it)| scope.spawn(move || produce(it, number, end))).collect();
        threads.into_iter().map(waiting::join).collect::<Result<Vec<_>>>()
    })?;

    let commits = committed.iter().map(Vec::len).sum();
    let deadline = Instant::now() + DELIVERY_TIME_MAX;
    while delivery.records.load(Ordering::Relaxed) < commits && Instant::now() < deadline {
        waiting::sleep(DELIVERY_CHECK_INTERVAL)?;
    }
    Ok(committed)
}

/// Ends with a commit, so that a consumer which has every committed record has also passed every aborted one.
fn produce(producer: &mut TransactionalProducer<'_>, number: usize, end: Instant) -> Result<Timeline> {
    let mut committed = Timeline::new();
    for transaction in 1.. {
        waiting::check_interrupted()?;
        let mut value = Vec::new();
        value.put_u64(number as u64);
        value.put_i64(transaction);
        value.resize(VALUE_BYTES, b'x');
        producer.send_record(value)?;
        producer.send_offset(transaction)?;
        if transaction % ABORT_PERIOD == 0 {
            producer.abort()?;
            continue;
        }

        committed.push(((number, transaction), Instant::now()));
        producer.commit()?;
        if Instant::now() >= end {
            break;
        }
    }
    Ok(committed)
}

fn consume(mut fetcher: Fetcher<'_>, delivery: &Delivery) -> Result<Timeline> {
    let mut received = Timeline::new();
    while !delivery.is_over.load(Ordering::Relaxed) {
        let batches = fetcher.fetch()?;
        let now = Instant::now();
        for (_, batch) in batches {
            for mut record in batch::decode_records(batch)? {
                let producer = record.value.try_get_u64()? as usize;
                let transaction = record.value.try_get_i64()?;
                received.push(((producer, transaction), now));
                delivery.records.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
    Ok(received)
}

/// Returns the delay of each commit. Fails unless exactly the committed records were received, each once.
fn delays_ms(committed: &Timeline, received: &Timeline) -> Result<Vec<f64>> {
    let mut unread: BTreeMap<_, _> = committed.iter().copied().collect();
    let mut delays = Vec::new();
    for (number, received_at) in received {
        let (producer, transaction) = number;
        let sent_at = unread.remove(number).with_context(|| {
            format!("transaction {transaction} of producer {producer} was read twice, or without a commit")
        })?;
        ensure!(*received_at > sent_at, "transaction {transaction} of producer {producer} was read before its commit");
        delays.push((*received_at - sent_at).as_secs_f64() * 1e3);
    }
    ensure!(unread.is_empty(), "{} of {} committed records were not read", unread.len(), committed.len());
    Ok(delays)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delivery_check_accepts_exactly_the_committed_records() {
        let start = Instant::now();
        let timeline = |transactions: &[i64], second: u64| -> Timeline {
            transactions.iter().map(|number| ((0, *number), start + Duration::from_secs(second))).collect()
        };
        let committed = timeline(&[1, 3], 1);
        assert_eq!(delays_ms(&committed, &timeline(&[1, 3], 2)).unwrap(), [1000.0, 1000.0]);
        for wrong in [timeline(&[1], 2), timeline(&[1, 2, 3], 2), timeline(&[1, 3, 3], 2), timeline(&[1, 3], 0)] {
            assert!(delays_ms(&committed, &wrong).is_err());
        }
    }
}
