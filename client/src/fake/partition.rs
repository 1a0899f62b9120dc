//! Pure. One partition of the fake cluster: its leader, its log, and its producer state for duplicate detection.

use bytes::{Bytes, BytesMut};
use collections::SortedMap;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, CoordinatorEpoch, LeaderEpoch, Offset, ProducerId, WallMillis};
use protocol::messages::fetch_response::AbortedTransaction;
use protocol::record_batch::{BatchHeader, EndTransactionMarker, batches, patch, records};
use protocol::transaction::{ProducerIdAndEpoch, TransactionResult};

/// The number of batches that are retained per producer for duplicate detection.
const BATCHES_TO_RETAIN: usize = 5;

/// The first sequence, last sequence and base offset of a retained batch.
type BatchMetadata = (i32, i32, Offset);

/// An in-memory partition with a single log and no replication.
#[derive(Clone, Debug)]
pub(crate) struct FakePartition {
    pub(crate) leader: Option<BrokerId>,
    pub(crate) leader_epoch: LeaderEpoch,
    log: Vec<u8>,
    start: Offset,
    end: Offset,
    /// The start offset of each leader epoch.
    epochs: SortedMap<LeaderEpoch, Offset>,
    producers: SortedMap<ProducerId, (i16, Vec<BatchMetadata>)>,
    /// The first offset of each open transaction.
    open: SortedMap<ProducerId, Offset>,
    /// The producer id, first offset and marker offset of each aborted transaction.
    aborted: Vec<(ProducerId, Offset, Offset)>,
}

impl FakePartition {
    pub(crate) fn new(leader: BrokerId) -> Self {
        let leader_epoch = LeaderEpoch(0);
        Self {
            leader: Some(leader),
            leader_epoch,
            log: Vec::new(),
            start: Offset(0),
            end: Offset(0),
            epochs: SortedMap::from([(leader_epoch, Offset(0))]),
            producers: SortedMap::new(),
            open: SortedMap::new(),
            aborted: Vec::new(),
        }
    }

    pub(crate) fn elect(&mut self, leader: Option<BrokerId>) {
        self.leader = leader;
        self.leader_epoch = self.leader_epoch.next();
        self.epochs.insert(self.leader_epoch, self.end);
    }

    /// Appends a batch and returns its base offset. For a duplicate, returns the offset of the original without
    /// appending.
    pub(crate) fn append(&mut self, batch: &Bytes) -> Result<Offset, ErrorCode> {
        let header = BatchHeader::parse(batch).expect("the producer encodes valid batches");
        let base = self.end;
        if header.has_producer_id() && !header.is_control() {
            if let Some(original) = self.check_sequence(&header)? {
                return Ok(original);
            }
            self.retain_batch(&header, base);
            if header.is_transactional() {
                self.open.entry(header.producer_id).or_insert(base);
            }
        }
        let mut bytes = BytesMut::from(&batch[..]);
        patch(&mut bytes, base, self.leader_epoch);
        self.log.extend_from_slice(&bytes);
        self.end = BatchHeader::parse(&bytes).expect("the patched batch is valid").next_offset();
        Ok(base)
    }

    /// Appends the marker that ends the transaction of `producer`.
    pub(crate) fn end_transaction(&mut self, producer: ProducerIdAndEpoch, result: TransactionResult) {
        let marker = EndTransactionMarker { result, coordinator_epoch: CoordinatorEpoch(0) };
        let offset = self.append(&marker.to_batch(producer, WallMillis(0))).expect("a marker has no sequence number");
        let first = self.open.remove(&producer.id).filter(|_| !result.is_commit());
        self.aborted.extend(first.map(|first| (producer.id, first, offset)));
    }

    /// Returns the aborted transactions whose marker is at or after `offset`.
    pub(crate) fn aborted_from(&self, offset: Offset) -> Vec<AbortedTransaction> {
        let aborted = self.aborted.iter().filter(|(_, _, marker)| *marker >= offset);
        aborted
            .map(|(id, first, _)| {
                AbortedTransaction::default().with_producer_id((*id).into()).with_first_offset(first.0)
            })
            .collect()
    }

    /// Returns the end offset for an isolation level, which is the last stable offset for `read_committed` (1).
    pub(crate) fn visible_end(&self, isolation_level: i8) -> Offset {
        self.open.values().copied().min().filter(|_| isolation_level == 1).unwrap_or(self.end)
    }

    fn check_sequence(&self, header: &BatchHeader) -> Result<Option<Offset>, ErrorCode> {
        let first = header.base_sequence.0;
        let last = header.last_sequence().0;
        let Some((epoch, known)) = self.producers.get(&header.producer_id) else {
            // KAFKA-15591: a partition that never held a record accepts only sequence zero.
            let is_gap = self.end == Offset(0) && first != 0;
            return if is_gap { Err(ErrorCode::OutOfOrderSequenceNumber) } else { Ok(None) };
        };
        if header.producer_epoch.0 < *epoch {
            return Err(ErrorCode::InvalidProducerEpoch);
        }
        if header.producer_epoch.0 > *epoch {
            return if first == 0 { Ok(None) } else { Err(ErrorCode::OutOfOrderSequenceNumber) };
        }
        if let Some((_, _, offset)) = known.iter().find(|batch| (batch.0, batch.1) == (first, last)) {
            return Ok(Some(*offset));
        }
        let expected = known.last().map_or(0, |batch| batch.1 + 1);
        if first == expected { Ok(None) } else { Err(ErrorCode::OutOfOrderSequenceNumber) }
    }

    fn retain_batch(&mut self, header: &BatchHeader, base: Offset) {
        let (epoch, known) = self.producers.entry(header.producer_id).or_default();
        if *epoch != header.producer_epoch.0 {
            *epoch = header.producer_epoch.0;
            known.clear();
        }
        known.push((header.base_sequence.0, header.last_sequence().0, base));
        if known.len() > BATCHES_TO_RETAIN {
            known.remove(0);
        }
    }

    /// Truncates the log to `end` and elects `leader`, as an unclean leader election does.
    pub(crate) fn truncate(&mut self, end: Offset, leader: BrokerId) {
        let kept = batches(&self.log).map_while(Result::ok).take_while(|(header, _)| header.next_offset() <= end);
        let bytes: usize = kept.map(|(header, _)| header.size()).sum();
        self.log.truncate(bytes);
        self.end = end;
        self.epochs.retain(|_, start| *start < end);
        self.elect(Some(leader));
    }

    /// Advances the log start offset, as retention does. Deletes only whole batches.
    pub(crate) fn delete_to(&mut self, start: Offset) {
        let deleted = batches(&self.log).map_while(Result::ok).take_while(|(header, _)| header.next_offset() <= start);
        let bytes: usize = deleted.map(|(header, _)| header.size()).sum();
        self.log.drain(..bytes);
        self.start = start;
    }

    /// Flips a bit in the last byte of the log.
    pub(crate) fn corrupt(&mut self) {
        *self.log.last_mut().expect("the log is not empty") ^= 1;
    }

    pub(crate) fn start(&self) -> Offset {
        self.start
    }

    pub(crate) fn end(&self) -> Offset {
        self.end
    }

    /// Reads batches from `offset`, up to `bytes_max`. The first batch is returned even if it is larger.
    pub(crate) fn read(&self, offset: Offset, isolation_level: i8, bytes_max: usize) -> Result<Bytes, ErrorCode> {
        if offset < self.start || offset > self.end {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let mut read = BytesMut::new();
        let end = self.visible_end(isolation_level);
        for (header, batch) in
            batches(&self.log).map_while(Result::ok).take_while(|(header, _)| header.base_offset < end)
        {
            if header.next_offset() > offset && (read.is_empty() || read.len() + batch.len() <= bytes_max) {
                read.extend_from_slice(batch);
            }
        }
        Ok(read.freeze())
    }

    /// Returns the largest leader epoch that is not above `leader_epoch`, and its end offset.
    pub(crate) fn epoch_end(&self, leader_epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let (found, _) = self.epochs.range(..=leader_epoch).next_back()?;
        let next = self.epochs.range(leader_epoch.next()..).next();
        Some((*found, next.map_or(self.end, |(_, start)| *start)))
    }

    /// Returns the values of all records, in offset order.
    pub(crate) fn values(&self) -> Vec<Bytes> {
        let all = batches(&self.log).map_while(Result::ok);
        let all = all.flat_map(|(_, batch)| records(batch, 1 << 20).expect("the producer encodes valid records"));
        all.map(|record| record.value.unwrap_or_default()).collect()
    }

    /// Returns the error for a request to `broker` with the leader epoch `request_epoch`, or `None` if the request is
    /// accepted.
    pub(crate) fn leader_error(&self, broker: BrokerId, request_epoch: LeaderEpoch) -> Option<ErrorCode> {
        if self.leader != Some(broker) {
            Some(ErrorCode::NotLeaderOrFollower)
        } else if request_epoch == LeaderEpoch::UNKNOWN || request_epoch == self.leader_epoch {
            None
        } else if request_epoch < self.leader_epoch {
            Some(ErrorCode::FencedLeaderEpoch)
        } else {
            Some(ErrorCode::UnknownLeaderEpoch)
        }
    }
}
