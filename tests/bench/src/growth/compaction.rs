//! The compaction of one partition with many keys.
//!
//! The partition is written under `cleanup.policy=delete`, and a change of the policy starts the cleaner. So each
//! target compacts the same log, and the cost of writing it is left out. This is done twice: the first compaction gives
//! the CPU time and the memory, and a producer writes to the partition during the second.

use super::{Case, Figures, Trial, bystander};
use crate::{
    batch::{self, Record},
    cluster::Cluster,
    fetcher::Fetcher,
    statistics::quantile,
    waiting,
    wire::Connection,
};
use anyhow::{Context, Result, ensure};
use std::{mem, time::Duration};

const KEY_BYTES: usize = 16;
const VALUE_BYTES: usize = 48;
const BATCH_RECORDS: usize = 1_000;
/// Pass `n` writes version `n` of the keys that are multiples of `2^n`. So the cleaner must rewrite batches, and cannot
/// just keep or drop them whole.
const LAST_PASS: u32 = 2;
/// More than the default of `segment.ms`, so that the first record with the present time rolls the segment.
const RECORD_AGE: Duration = Duration::from_secs(8 * 24 * 3600);
/// The time that a node gets to flush the rolled segment, and to delete the topic of the previous compaction.
const SETTLING_TIME: Duration = Duration::from_secs(3);
const PRODUCE_INTERVAL: Duration = Duration::from_millis(5);

/// The compaction on one node.
pub const CASE: Case = Case {
    name: "compaction",
    title: "Compaction",
    unit: "Keys",
    method: "One node and one partition, with 1.75 records of 64 B for each key. The duration lasts from the change to \
        `cleanup.policy=compact` until a fetch shows that the last obsolete record is gone. Memory is the peak of the \
        resident anonymous memory meanwhile; Kafka's mostly reflects its heap of 1 GiB. During a second compaction, a \
        producer writes a record to the same partition every 5 ms.",
    nodes: 1,
    settings: &["log.cleaner.backoff.ms=100", "log.segment.delete.delay.ms=250", "log.initial.task.delay.ms=0"],
    sizes: |args| &args.keys,
    run,
};

fn run(trial: &Trial<'_>) -> Result<Figures> {
    let log = KeyedLog::write(trial, "alone")?;
    let (memory_bytes, cost) = trial.measure(|| log.compact())?;
    log.verify_and_delete()?;

    let log = KeyedLog::write(trial, "with-producer")?;
    let mut connection = trial.cluster.connect(1)?;
    let produce = || log.append_unrelated(&mut connection);
    let latencies = bystander::latencies_during(PRODUCE_INTERVAL, produce, || log.compact().map(drop))?;
    log.verify_and_delete()?;

    Ok(vec![
        ("CPU time, s", cost.cpu_seconds),
        ("CPU time per key, µs", cost.cpu_seconds * 1e6 / trial.size as f64),
        ("Duration, s", cost.seconds),
        ("Memory, MB", memory_bytes as f64 / 1e6),
        ("A producer's requests, p99, ms", quantile(latencies.iter().copied(), 0.99)),
        ("A producer's requests, slowest, ms", quantile(latencies, 1.0)),
    ])
}

/// Returns the key and the value of a record, one after the other. Both start with the number of the key.
fn record_bytes(key: usize, version: u32) -> [u8; KEY_BYTES + VALUE_BYTES] {
    let mut bytes = [b'x'; KEY_BYTES + VALUE_BYTES];
    let number = (key as u64).to_be_bytes();
    bytes[..8].copy_from_slice(&number);
    bytes[KEY_BYTES..][..8].copy_from_slice(&number);
    bytes[KEY_BYTES + 8] = version as u8;
    bytes
}

fn as_record(bytes: &[u8]) -> Record<'_> {
    let (key, value) = bytes.split_at(KEY_BYTES);
    Record { key: Some(key), value }
}

fn last_version(key: usize) -> u32 {
    key.trailing_zeros().min(LAST_PASS)
}

/// A topic of one partition, whose keys are all in closed segments.
struct KeyedLog<'a> {
    cluster: &'a Cluster,
    topic: String,
    keys: usize,
    /// The offset of the last batch of the closed segments. It has an obsolete record of key 0, and the key's last.
    last_batch_offset: i64,
}

impl<'a> KeyedLog<'a> {
    fn write(trial: &Trial<'a>, purpose: &str) -> Result<Self> {
        let cluster = trial.cluster;
        let topic = format!("{}-{purpose}", trial.name);
        cluster.admin().create_topic(&topic, 1, &[("retention.ms", "-1")])?;
        cluster.admin().wait_for_leaders(&topic)?;

        let mut log = Self { cluster, topic, keys: trial.size, last_batch_offset: 0 };
        let mut connection = cluster.connect(1)?;
        for pass in 0..=LAST_PASS {
            let keys: Vec<usize> = (0..log.keys).step_by(1 << pass).collect();
            for chunk in keys.chunks(BATCH_RECORDS) {
                log.append(&mut connection, chunk, pass, RECORD_AGE)?;
            }
            log.last_batch_offset += keys.len() as i64;
        }
        log.append(&mut connection, &[0, 0], last_version(0), RECORD_AGE)?;
        log.append_unrelated(&mut connection)?;

        if !trial.is_warm_up {
            waiting::sleep(SETTLING_TIME)?;
        }
        Ok(log)
    }

    fn append(&self, connection: &mut Connection, keys: &[usize], version: u32, age: Duration) -> Result<()> {
        waiting::check_interrupted()?;
        let contents: Vec<_> = keys.iter().map(|key| record_bytes(*key, version)).collect();
        let records: Vec<_> = contents.iter().map(|bytes| as_record(bytes)).collect();
        let mut batch = batch::encode_records(&records);
        batch::backdate(&mut batch, age);
        batch::check_acknowledged(connection.call(&batch::produce_request(&self.topic, &[0], 1, &batch))?)
    }

    /// Writes a record with another key and the present time, which stays in the active segment.
    fn append_unrelated(&self, connection: &mut Connection) -> Result<()> {
        self.append(connection, &[self.keys], 0, Duration::ZERO)
    }

    /// Starts the cleaner, and waits until it has reached the last batch. Returns the node's peak memory.
    fn compact(&self) -> Result<u64> {
        let mut fetcher = Fetcher::new(self.cluster.connect(1)?, &self.topic, &[0]);
        let mut memory_bytes = 0;
        self.cluster.admin().set_topic_config(&self.topic, "cleanup.policy", "compact")?;
        self.cluster.wait_for("the cleaner", || {
            memory_bytes = self.cluster.memory_bytes()?.max(memory_bytes);
            fetcher.seek(0, self.last_batch_offset);
            let (_, batch) = *fetcher.fetch()?.first().context("Fetch returned nothing")?;
            ensure!(batch::record_count(batch) == 1, "the last batch still has its obsolete record");
            Ok(memory_bytes)
        })
    }

    /// Fails unless the closed segments have exactly one record of each key, with its last value.
    fn verify_and_delete(self) -> Result<()> {
        let mut fetcher = Fetcher::new(self.cluster.connect(1)?, &self.topic, &[0]).allow_gaps();
        let mut is_read = vec![false; self.keys];
        while fetcher.records() <= self.last_batch_offset as u64 {
            waiting::check_interrupted()?;
            let batches = fetcher.fetch()?;
            ensure!(!batches.is_empty(), "Fetch returned nothing before the end of the log");
            for (_, batch) in batches {
                if batch::base_offset(batch) <= self.last_batch_offset {
                    batch::decode_records(batch)?.iter().try_for_each(|record| check_record(record, &mut is_read))?;
                }
            }
        }

        let lost = is_read.iter().filter(|is_read| !**is_read).count();
        ensure!(lost == 0, "compaction has lost {lost} of {} keys", self.keys);
        self.cluster.admin().delete_topic(&self.topic)
    }
}

/// Notes that the record's key was read. Fails if it was before, or if the value is not the last.
fn check_record(record: &Record<'_>, is_read: &mut [bool]) -> Result<()> {
    let number = record.key.and_then(<[u8]>::first_chunk).context("a record has no key")?;
    let key = u64::from_be_bytes(*number) as usize;
    let is_read = is_read.get_mut(key).with_context(|| format!("key {key} was never written"))?;
    ensure!(*record == as_record(&record_bytes(key, last_version(key))), "key {key} has another value than its last");
    ensure!(!mem::replace(is_read, true), "key {key} has two records");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_check_accepts_only_last_value_and_only_once() {
        let mut is_read = [false; 8];
        let mut is_accepted =
            |key, version| check_record(&as_record(&record_bytes(key, version)), &mut is_read).is_ok();
        assert!(!is_accepted(4, 1));
        assert!(is_accepted(4, 2));
        assert!(!is_accepted(4, 2));
        assert!(!is_accepted(9, 0));
    }
}
