//! A consumer's fetches from one leader, with the defaults of Kafka's consumer. They use a fetch session (KIP-227) if
//! the broker grants one.

use crate::{
    batch,
    wire::{self, Connection, Decode, Encode},
};
use anyhow::{Context, Result, ensure};
use bytes::{Buf, BufMut};
use std::collections::{BTreeMap, BTreeSet};

/// The defaults of `fetch.max.bytes`, `max.partition.fetch.bytes` and `fetch.max.wait.ms`.
pub const FETCH_BYTES_MAX: i32 = 50 << 20;
const PARTITION_BYTES_MAX: i32 = 1 << 20;
const FETCH_WAIT_MS: i32 = 500;
const NO_SESSION: i32 = 0;

/// Reads some partitions of a topic from their start.
pub struct Fetcher<'a> {
    connection: Connection,
    topic: &'a str,
    positions: BTreeMap<i32, i64>,
    /// The partitions whose positions the broker does not know.
    changed: BTreeSet<i32>,
    session_id: i32,
    session_epoch: i32,
}

impl<'a> Fetcher<'a> {
    /// Returns a fetcher that asks for a session with its first fetch.
    pub fn new(connection: Connection, topic: &'a str, partitions: &[i32]) -> Self {
        let positions = partitions.iter().map(|partition| (*partition, 0)).collect();
        let changed = partitions.iter().copied().collect();
        Self { connection, topic, positions, changed, session_id: NO_SESSION, session_epoch: 0 }
    }

    /// Returns the number of records so far.
    pub fn records(&self) -> u64 {
        self.positions.values().sum::<i64>() as u64
    }

    /// Fetches once, and returns each whole batch with its partition. Fails if an offset is skipped or repeated.
    pub fn fetch(&mut self) -> Result<Vec<(i32, &[u8])>> {
        let request = self.request();
        let mut response = self.connection.call(&request)?;
        response.get_slice(4)?; // throttle_time_ms
        wire::check_error_code(&mut response)?;
        self.session_id = response.try_get_i32()?;
        if self.session_id != NO_SESSION {
            self.session_epoch += 1;
            self.changed.clear();
        }

        let batches = read_batches(response)?;
        for (partition, batch) in &batches {
            let position = self.positions.get_mut(partition).context("Fetch returned an unknown partition")?;
            let offset = batch::base_offset(batch);
            ensure!(offset == *position, "Fetch returned offset {offset} instead of {position}");
            *position += batch::offset_count(batch);
            self.changed.insert(*partition);
        }
        Ok(batches)
    }

    fn request(&self) -> Vec<u8> {
        wire::request(wire::FETCH, |body| {
            body.put_i32(-1); // replica_id
            body.put_i32(FETCH_WAIT_MS);
            body.put_i32(1); // min_bytes
            body.put_i32(FETCH_BYTES_MAX);
            body.put_i8(0); // isolation_level
            body.put_i32(self.session_id);
            body.put_i32(self.session_epoch);
            wire::put_only_topic(body, self.topic, self.changed.len());
            for partition in &self.changed {
                body.put_i32(*partition);
                body.put_i32(-1); // current_leader_epoch
                body.put_i64(self.positions[partition]);
                body.put_i64(-1); // log_start_offset
                body.put_i32(PARTITION_BYTES_MAX);
            }
            body.put_length(0); // forgotten_topics_data
            body.put_string(""); // rack_id
        })
    }
}

fn read_batches(mut topics: &[u8]) -> Result<Vec<(i32, &[u8])>> {
    let mut batches = Vec::new();
    for _ in 0..topics.get_length()? {
        topics.get_string()?; // topic
        for _ in 0..topics.get_length()? {
            let partition = topics.try_get_i32()?;
            wire::check_error_code(&mut topics)?;
            topics.get_slice(24)?; // high_watermark, last_stable_offset, log_start_offset
            topics.skip_array(16)?; // aborted_transactions
            topics.get_slice(4)?; // preferred_read_replica
            let size = topics.get_length()?;
            batches.extend(batch::split(topics.get_slice(size)?).map(|batch| (partition, batch)));
        }
    }
    Ok(batches)
}
