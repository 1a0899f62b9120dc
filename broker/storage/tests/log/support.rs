//! Test support: batch builders, simulated disks, and a reference model of a log.

use gregor_storage::{
    Log, LogConfig, LogError, RecoveryMode, leader_epochs::LeaderEpochs, producer_state::ProducerState,
};
use gregor_storage::{
    log::{TimestampAndOffset, TimestampLookup},
    producer_state::AppendSource,
};
use protocol::{
    compression::Compression,
    ids::{LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicId, WallMillis},
    record_batch::{BatchBuilder, BatchHeader, batches, validate_replicated},
    transaction::TransactionVersion,
};
use runtime::{
    disk::Disk,
    simulation::{self, SimOptions},
};
use std::future::Future;
use std::ops::ControlFlow;

pub const DIRECTORY: &str = "orders-3";
pub const CHECK_ALL: RecoveryMode = RecoveryMode::Unclean { recovery_point: Offset(0) };
pub const NOW: WallMillis = WallMillis(1_000_000);

pub fn topic_id() -> TopicId {
    TopicId(uuid::Uuid::from_u128(42))
}

/// Returns a config with small segments and an index entry for nearly every batch.
pub fn tiny_config() -> LogConfig {
    LogConfig {
        segment_bytes: 700,
        index_interval_bytes: 100,
        // Test timestamps are in 1970, so producer ids must not expire.
        producer_id_expiration_ms: i64::MAX,
        ..LogConfig::default()
    }
}

/// Runs a test body in a simulation with an empty disk.
pub fn simulated<T, F>(seed: u64, scenario: impl FnOnce(Disk, simulation::disk::SimDisk) -> F + Send + 'static) -> T
where
    T: Send + 'static,
    F: Future<Output = T> + 'static,
{
    run_with(seed, SimOptions::default(), scenario).result.expect("scenario should pass")
}

pub fn run_with<T, F>(
    seed: u64,
    options: SimOptions,
    scenario: impl FnOnce(Disk, simulation::disk::SimDisk) -> F + Send + 'static,
) -> simulation::SimOutcome<T>
where
    T: Send + 'static,
    F: Future<Output = T> + 'static,
{
    simulation::run(seed, options, || {
        let device = simulation::disk::SimDisk::new(1);
        scenario(Disk::simulated(device.clone()), device)
    })
}

pub async fn create(disk: &Disk, config: LogConfig) -> Log {
    Log::create(disk, DIRECTORY, topic_id(), PartitionIndex(3), config, NOW).await.expect("log should be created")
}

pub async fn open(disk: &Disk, config: LogConfig, recovery: RecoveryMode) -> Result<Log, LogError> {
    Log::open_from(disk, DIRECTORY, config, (recovery, Offset::ZERO), NOW).await
}

/// Opens the log as a broker does after a crash: the journal is replayed first.
pub async fn recover(disk: &Disk, config: LogConfig, recovery_point: Offset) -> Result<Log, LogError> {
    let replayed = gregor_storage::journal::replay(std::slice::from_ref(disk)).await.remove(0);
    replayed.failure.map_or(Ok(()), Err)?;
    let recovery_point =
        replayed.durable_offsets.get(DIRECTORY).map_or(recovery_point, |durable| recovery_point.max(*durable));
    open(disk, config, RecoveryMode::Unclean { recovery_point }).await
}

/// Builds a batch as a producer sends it: records of about 20 bytes, with timestamps that increase from `timestamp`.
pub fn producer_batch(producer: (i64, i16, i32), records: usize, timestamp: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None);
    for at in 0..records {
        builder.push(WallMillis(timestamp + at as i64), None, Some(&[at as u8; 12]), &[]);
    }
    builder.finish(ProducerId(producer.0), ProducerEpoch(producer.1), Sequence(producer.2)).to_vec()
}

/// Builds a batch without a producer id.
pub fn plain_batch(records: usize, timestamp: i64) -> Vec<u8> {
    producer_batch((-1, -1, -1), records, timestamp)
}

pub fn header(batch: &[u8]) -> BatchHeader {
    BatchHeader::parse(batch).expect("batch header should parse")
}

/// Appends one produced batch as the leader.
pub fn leader_append(
    log: &mut Log,
    mut batch: Vec<u8>,
    leader_epoch: i32,
) -> Result<gregor_storage::LogAppendInfo, gregor_storage::AppendError> {
    let header = header(&batch);
    log.append_from(AppendSource::Client(TransactionVersion::V0), &mut batch, &[header], LeaderEpoch(leader_epoch), NOW)
}

/// Applies retention without checkpointing the log start offset. Returns the number of deleted segments.
pub fn delete_old_segments(log: &mut Log, now: WallMillis, high_watermark: Offset) -> usize {
    let before = log.segment_count();
    log.apply_retention(now, high_watermark).expect("disk is healthy");
    let rolled = log.segment_count() - before;
    log.delete_segments_below(log.log_start_offset()).expect("disk is healthy");
    before + rolled - log.segment_count()
}

/// The reference model of a log: a list of batches, each with its stored bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogModel {
    pub batches: Vec<(BatchHeader, Vec<u8>)>,
    pub start_offset: Offset,
}

impl LogModel {
    pub fn end(&self) -> Offset {
        self.batches.last().map_or(self.start_offset, |(header, _)| header.next_offset())
    }

    pub fn bytes(&self) -> Vec<u8> {
        self.batches.iter().flat_map(|(_, bytes)| bytes.clone()).collect()
    }

    /// Appends a batch at the end offset with the given leader epoch. Returns its stored bytes.
    pub fn append(&mut self, batch: &[u8], leader_epoch: i32) -> Vec<u8> {
        let mut bytes = batch.to_vec();
        protocol::record_batch::patch(&mut bytes, self.end(), LeaderEpoch(leader_epoch));
        self.batches.push((header(&bytes), bytes.clone()));
        bytes
    }

    pub fn truncate(&mut self, offset: Offset) {
        self.batches.retain(|(header, _)| header.last_offset() < offset);
    }

    pub fn is_prefix_of(&self, other: &Self) -> bool {
        self.start_offset == other.start_offset && other.batches.starts_with(&self.batches)
    }

    /// Derives the leader epochs from the batches.
    pub fn epochs(&self) -> LeaderEpochs {
        let mut epochs = LeaderEpochs::default();
        for (header, _) in &self.batches {
            epochs.assign(header.leader_epoch, header.base_offset);
        }
        epochs
    }

    /// Derives the producer state from the batches.
    pub fn producers(&self) -> ProducerState {
        let mut producers = ProducerState::new(self.start_offset);
        for (header, _) in &self.batches {
            producers.apply(header, None);
        }
        producers
    }

    /// Reads a whole log into a model, and asserts that all CRCs match and that there are no offset gaps.
    pub fn from_log(log: &Log) -> Self {
        let mut model = Self { batches: Vec::new(), start_offset: log.log_start_offset() };
        let mut at = log.log_start_offset();
        while at < log.log_end_offset() {
            let read = log.read(at, log.log_end_offset(), 300, true).expect("offset should be in range");
            let bytes = read.slice.read().expect("read should succeed");
            assert!(!bytes.is_empty(), "read at {at} of {} must make progress", log.log_end_offset());
            let headers = validate_replicated(&bytes, read.base_offset)
                .expect("batches should be complete, valid and contiguous");
            assert_eq!(headers.last().map(BatchHeader::next_offset), Some(read.next_offset));
            assert_eq!(
                headers.iter().map(BatchHeader::size).sum::<usize>(),
                bytes.len(),
                "read must not return a partial batch"
            );
            for batch in batches(&bytes) {
                let (header, batch) = batch.expect("just checked");
                model.batches.push((header, batch.to_vec()));
            }
            at = read.next_offset;
        }
        model.start_offset = model.batches.first().map_or(log.log_start_offset(), |(header, _)| header.base_offset);
        model
    }
}

/// Asserts that the log matches the model in end offset, size, batches, producer state and leader epochs.
pub fn assert_matches_model(log: &Log, model: &LogModel) {
    assert!(!log.is_damaged(), "{:?}", log.damage());
    assert_eq!(log.log_end_offset(), model.end());
    assert_eq!(log.size(), model.bytes().len() as u64);
    assert_eq!(LogModel::from_log(log).batches, model.batches);
    assert_eq!(log.producers(), &model.producers());
    let mut epochs = LeaderEpochs::default();
    for entry in log.epochs().iter().filter(|entry| entry.start_offset < log.log_end_offset()) {
        epochs.assign(entry.leader_epoch, entry.start_offset);
    }
    assert_eq!(epochs, model.epochs(), "leader epochs must match the batches");
}

/// Returns the base offsets of all batches outside the known damage, and asserts that each is valid.
pub fn base_offsets(log: &Log) -> Vec<i64> {
    let mut at = log.log_start_offset();
    let mut found = Vec::new();
    while at < log.log_end_offset() {
        if let Some(damage) = log.damage().iter().find(|damage| damage.contains(&at)) {
            at = damage.end;
            continue;
        }
        let read = log.read(at, log.log_end_offset(), 1 << 20, true).expect("offset should be in range");
        read.check().expect("data should be valid");
        let bytes = read.slice.read().expect("read should succeed");
        found.extend(batches(&bytes).map(|batch| batch.expect("batch is complete").0.base_offset.0));
        at = read.next_offset.max(at.plus(1));
    }
    found
}

/// Returns the paths of the log's segment files.
pub fn segments(device: &simulation::disk::SimDisk) -> Vec<String> {
    device.files().into_iter().filter(|path| path.starts_with("orders-3/") && path.ends_with(".log")).collect()
}

/// Verifies all segments, and records their damage.
pub fn scrub(log: &mut Log) {
    let mut offset = Offset(-1);
    while let Some(scrub) = log.scrub(offset) {
        let scrubbed = scrub.run().expect("disk is healthy");
        offset = scrubbed.offsets.end;
        log.record_damage(scrubbed);
    }
}

/// Returns the damaged offsets.
pub fn damaged(log: &Log) -> Vec<i64> {
    log.damage().into_iter().flat_map(|damage| damage.start.0..damage.end.0).collect()
}

/// Gives the log the `partition.metadata` that Kafka writes.
pub async fn mark_as_from_kafka(disk: &Disk) {
    let contents = format!("version: 0\ntopic_id: {}", topic_id());
    disk.write_atomically("orders-3/partition.metadata", contents.as_bytes()).await.expect("disk is healthy");
}

pub async fn close(mut log: Log) {
    log.close().expect("disk is healthy").await.expect("disk is healthy");
}

/// Runs all steps of a lookup.
pub fn search(mut lookup: TimestampLookup) -> Result<Option<TimestampAndOffset>, LogError> {
    loop {
        match lookup.step()? {
            ControlFlow::Continue(rest) => lookup = rest,
            ControlFlow::Break(found) => return Ok(found),
        }
    }
}
