//! A load as services produce it: a fixed rate, TLS, lz4, idempotent producers and two consumer groups.
//!
//! The batches are numbered, and go to the partitions in turn. So a consumer knows from a record's partition and offset
//! when it was due. Latency counts from that time, not from when the record was sent: a broker that stalls its
//! producers does not hide the records that wait for it (coordinated omission).

use crate::{
    admin::CoordinatorType,
    batch::{self, ProducerIdentity},
    cluster::Cluster,
    fetcher::Fetcher,
    group::GroupMember,
    load::{Client, Completed},
    waiting,
    wire::Connection,
};
use anyhow::{Result, ensure};
use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::{
        OnceLock,
        atomic::{AtomicI64, Ordering},
    },
    time::{Duration, Instant},
};

/// The rate of all producers together.
pub const RECORDS_PER_SECOND: usize = 10_000;
/// A multiple of the producers, so that each partition has one of them.
pub const PARTITIONS: usize = 12;
const PRODUCERS: usize = 2;
const GROUPS: usize = 2;
const VALUE_BYTES: usize = 1024;
/// Twice the default of `linger.ms`, so that three JVMs on two cores have CPU time to spare.
const LINGER: Duration = Duration::from_millis(10);
/// The default of `max.in.flight.requests.per.connection`.
const IN_FLIGHT: usize = 5;
/// The records that a producer collects while it lingers.
const BATCH_RECORDS: usize = RECORDS_PER_SECOND / PRODUCERS * LINGER.as_millis() as usize / 1000;
/// The interval of heartbeats and commits. It is shorter than their defaults, so that a short run has some.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// One run of the load on a topic.
pub struct ProductionLoad<'a> {
    topic: &'a str,
    batch: Vec<u8>,
    batches_per_partition: usize,
    /// The end of each partition before the run.
    start_offsets: Vec<i64>,
    /// The offsets that each group commits next.
    positions: [[AtomicI64; PARTITIONS]; GROUPS],
    started_at: OnceLock<Instant>,
}

/// Returns the time from the start of the run at which the record with a sequence number is due in a partition.
fn due(partition: usize, sequence: usize) -> Duration {
    let batch_number = sequence / BATCH_RECORDS * PARTITIONS + partition;
    let batch_opens = LINGER * batch_number as u32 / PRODUCERS as u32;
    let place_in_batch = sequence % BATCH_RECORDS + 1;
    batch_opens + LINGER * place_in_batch as u32 / BATCH_RECORDS as u32
}

/// Returns text like JSON, whose names repeat and whose numbers do not.
fn value(record: usize) -> Vec<u8> {
    let mut text = String::new();
    while text.len() < VALUE_BYTES {
        let random = BuildHasherDefault::<DefaultHasher>::new().hash_one((record, text.len()));
        text += &format!(r#"{{"item":"{random:016x}","status":"shipped","cents":{}}},"#, random % 99_991);
    }
    text.truncate(VALUE_BYTES);
    text.into_bytes()
}

impl<'a> ProductionLoad<'a> {
    /// Prepares a run of about this length.
    pub fn new(cluster: &Cluster, topic: &'a str, length: Duration) -> Result<Self> {
        let values: Vec<Vec<u8>> = (0..BATCH_RECORDS).map(value).collect();
        let batches = length.div_duration_f64(LINGER).ceil() as usize * PRODUCERS;
        Ok(Self {
            topic,
            batch: batch::compress(&batch::encode_values(&values))?,
            batches_per_partition: batches.div_ceil(PARTITIONS),
            start_offsets: cluster.admin().wait_for_leaders(topic)?.into_values().collect(),
            positions: Default::default(),
            started_at: OnceLock::new(),
        })
    }

    /// Connects each producer and each group to each leader. The producers count the records, and the consumers
    /// measure their latencies.
    pub fn clients(&self, cluster: &Cluster) -> Result<Vec<Client<'_>>> {
        let leaders = cluster.admin().leaders(self.topic)?;
        let mut clients: Vec<Client<'_>> = Vec::new();
        for (number, positions) in self.positions.iter().enumerate() {
            let group = format!("{}-{number}", self.topic);
            let member = cluster.wait_for("a group", || {
                let coordinator = cluster.admin().coordinator(CoordinatorType::Group, &group)?;
                GroupMember::join_alone(cluster.connect_with_tls(coordinator)?, &group, self.topic, PARTITIONS)
            })?;
            clients.push(Box::new(move || self.commit(member, positions)));

            for (leader, partitions) in &leaders {
                let mut fetcher = Fetcher::new(cluster.connect_with_tls(*leader)?, self.topic, partitions);
                // This opens the session, and reads the records from before the run.
                fetcher.fetch()?;
                let records = self.records_in(partitions);
                clients.push(Box::new(move || self.consume(fetcher, records, positions)));
            }
        }

        for number in 0..PRODUCERS {
            let producer =
                cluster.wait_for("a producer id", || ProducerIdentity::request(&mut cluster.connect(1)?, None))?;
            for (leader, mut partitions) in leaders.clone() {
                partitions.retain(|partition| *partition as usize % PRODUCERS == number);
                partitions.sort_unstable();
                let connection = cluster.connect_with_tls(leader)?;
                clients.push(Box::new(move || self.produce(connection, producer, &partitions)));
            }
        }
        Ok(clients)
    }

    fn records_in(&self, partitions: &[i32]) -> usize {
        partitions.len() * self.batches_per_partition * BATCH_RECORDS
    }

    /// Returns the time since the first client has started.
    fn elapsed(&self) -> Duration {
        self.started_at.get_or_init(Instant::now).elapsed()
    }

    fn sleep_until(&self, time: Duration) -> Result<()> {
        waiting::sleep(time.saturating_sub(self.elapsed()))
    }

    fn produce(&self, mut connection: Connection, producer: ProducerIdentity, partitions: &[i32]) -> Result<Completed> {
        let mut batch = self.batch.clone();
        let mut sent = 0;
        for turn in 0..self.batches_per_partition {
            let sequence = turn * BATCH_RECORDS;
            batch::set_producer(&mut batch, producer, sequence as i32);
            let closes_at = |partition: i32| due(partition as usize, sequence + BATCH_RECORDS - 1);

            let mut unsent = partitions;
            while let Some(next) = unsent.first() {
                if sent >= IN_FLIGHT {
                    batch::check_acknowledged(connection.receive()?)?;
                }
                self.sleep_until(closes_at(*next))?;

                // Like Kafka's producer, one that is late sends the batches of several partitions in one request.
                let now = self.elapsed();
                let (ready, later) = unsent.split_at(unsent.partition_point(|partition| closes_at(*partition) <= now));
                connection.send(&batch::produce_request(self.topic, ready, batch::ACKS_ALL, &batch))?;
                unsent = later;
                sent += 1;
            }
        }

        for _ in 0..sent.min(IN_FLIGHT) {
            batch::check_acknowledged(connection.receive()?)?;
        }
        Ok(Completed { records: self.records_in(partitions) as u64, latencies: Vec::new() })
    }

    fn consume(&self, mut fetcher: Fetcher<'_>, records: usize, positions: &[AtomicI64]) -> Result<Completed> {
        let mut latencies = Vec::with_capacity(records);
        let mut last_arrival = Duration::ZERO;
        while latencies.len() < records {
            let batches = fetcher.fetch()?;
            let now = self.elapsed();
            for (partition, batch) in batches {
                let partition = partition as usize;
                let offset = batch::base_offset(batch);
                let first = batch::base_sequence(batch);
                let is_in_place = offset == self.start_offsets[partition] + i64::from(first);
                ensure!(is_in_place && batch::is_valid(batch), "partition {partition} has a wrong batch at {offset}");

                for sequence in (first as usize..).take(BATCH_RECORDS) {
                    latencies.push(now.saturating_sub(due(partition, sequence)));
                }
                positions[partition].store(offset + BATCH_RECORDS as i64, Ordering::Relaxed);
                last_arrival = now;
            }
            waiting::check_interrupted()?;
            ensure!(now - last_arrival < STALL_TIMEOUT, "a consumer got only {} of {records} records", latencies.len());
        }
        Ok(Completed { records: 0, latencies })
    }

    fn commit(&self, mut member: GroupMember, positions: &[AtomicI64]) -> Result<Completed> {
        let end = due(0, self.batches_per_partition * BATCH_RECORDS);
        while self.elapsed() < end {
            self.sleep_until(end.min(self.elapsed() + COMMIT_INTERVAL))?;
            let offsets: Vec<i64> = positions.iter().map(|position| position.load(Ordering::Relaxed)).collect();
            member.heartbeat()?;
            member.commit(self.topic, &offsets)?;
        }
        member.leave()?;
        Ok(Completed::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_thousand_records_are_due_each_second() {
        let times = (0..PARTITIONS).flat_map(|partition| (0..2_000).map(move |sequence| due(partition, sequence)));
        assert_eq!(times.filter(|time| time.as_secs() == 1).count(), 10_000);
    }

    #[test]
    fn batch_compresses_to_about_half() {
        let plain = batch::encode_values(&(0..BATCH_RECORDS).map(value).collect::<Vec<_>>());
        let compressed = batch::compress(&plain).unwrap();
        let share = compressed.len() as f64 / plain.len() as f64;
        assert!((0.4..0.6).contains(&share), "{share}");
        assert!(batch::is_valid(&compressed));
    }
}
