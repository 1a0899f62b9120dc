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
    is_read_committed: bool,
    allows_gaps: bool,
}

impl<'a> Fetcher<'a> {
    /// Returns a fetcher that asks for a session with its first fetch.
    pub fn new(connection: Connection, topic: &'a str, partitions: &[i32]) -> Self {
        let positions = partitions.iter().map(|partition| (*partition, 0)).collect();
        let changed = partitions.iter().copied().collect();
        Self {
            connection,
            topic,
            positions,
            changed,
            session_id: NO_SESSION,
            session_epoch: 0,
            is_read_committed: false,
            allows_gaps: false,
        }
    }

    /// Sets `isolation.level=read_committed`.
    pub fn read_committed(self) -> Self {
        Self { is_read_committed: true, ..self }
    }

    /// Accepts that offsets are skipped, as in a compacted topic.
    pub fn allow_gaps(self) -> Self {
        Self { allows_gaps: true, ..self }
    }

    /// Moves to the start of a batch.
    pub fn seek(&mut self, partition: i32, offset: i64) {
        self.positions.insert(partition, offset);
        self.changed.insert(partition);
    }

    /// Returns the number of records so far.
    pub fn records(&self) -> u64 {
        self.positions.values().sum::<i64>() as u64
    }

    /// Fetches once, and returns each whole batch of records with its partition. Fails if an offset is skipped or
    /// repeated.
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

        let mut batches = Vec::new();
        for partition in read_partitions(response)? {
            let position = self.positions.get_mut(&partition.index).context("Fetch returned an unknown partition")?;
            for batch in batch::split(partition.batches) {
                let offset = batch::base_offset(batch);
                let is_next = offset == *position || (self.allows_gaps && offset > *position);
                ensure!(is_next, "Fetch returned offset {offset} instead of {position}");
                *position = offset + batch::offset_count(batch);
                self.changed.insert(partition.index);
            }
            batches.extend(partition.visible_batches().into_iter().map(|batch| (partition.index, batch)));
        }
        Ok(batches)
    }

    fn request(&self) -> Vec<u8> {
        wire::request(wire::FETCH, |body| {
            body.put_i32(-1); // replica_id
            body.put_i32(FETCH_WAIT_MS);
            body.put_i32(1); // min_bytes
            body.put_i32(FETCH_BYTES_MAX);
            body.put_i8(self.is_read_committed.into()); // isolation_level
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

/// A partition in a Fetch response.
struct FetchedPartition<'a> {
    index: i32,
    /// The producer id of each aborted transaction, by its first offset. Only `read_committed` gets any.
    aborted: BTreeMap<i64, i64>,
    batches: &'a [u8],
}

impl<'a> FetchedPartition<'a> {
    /// Returns the whole batches that are neither markers nor part of an aborted transaction.
    fn visible_batches(&self) -> Vec<&'a [u8]> {
        let mut aborted = self.aborted.iter().peekable();
        let mut aborting_producers = BTreeSet::new();
        let mut visible = Vec::new();
        for batch in batch::split(self.batches) {
            while let Some((_, producer)) = aborted.next_if(|(first, _)| **first <= batch::base_offset(batch)) {
                aborting_producers.insert(*producer);
            }

            let producer = batch::producer_id(batch);
            if batch::is_marker(batch) {
                aborting_producers.remove(&producer);
            } else if !aborting_producers.contains(&producer) {
                visible.push(batch);
            }
        }
        visible
    }
}

fn read_partitions(mut topics: &[u8]) -> Result<Vec<FetchedPartition<'_>>> {
    let mut partitions = Vec::new();
    for _ in 0..topics.get_length()? {
        topics.get_string()?; // topic
        for _ in 0..topics.get_length()? {
            let index = topics.try_get_i32()?;
            wire::check_error_code(&mut topics)?;
            topics.get_slice(24)?; // high_watermark, last_stable_offset, log_start_offset
            let mut aborted = BTreeMap::new();
            for _ in 0..topics.get_length()? {
                let producer = topics.try_get_i64()?;
                aborted.insert(topics.try_get_i64()?, producer);
            }
            topics.get_slice(4)?; // preferred_read_replica
            let size = topics.get_length()?;
            partitions.push(FetchedPartition { index, aborted, batches: topics.get_slice(size)? });
        }
    }
    Ok(partitions)
}
