//! Pure. The fetched batches of one partition, validated and decoded one at a time as their records are consumed.
//!
//! Control batches are skipped, and with `read_committed` so are the batches of aborted transactions. The position
//! still advances past them. Source: Kafka's `CompletedFetch`.

use super::positions::FetchPosition;
use crate::{ConsumerRecord, PartitionName};
use bytes::Bytes;
use collections::SortedSet;
use protocol::ids::{LeaderEpoch, Offset, ProducerId, TopicId};
use protocol::record_batch::{
    BatchError, BatchHeader, EndTransactionMarker, Record, TimestampType, batches, check_crc, records,
};
use std::collections::VecDeque;

/// The configuration for validating and decoding fetched batches.
#[derive(Clone, Copy, Debug)]
pub struct FetchConfig {
    /// Whether to skip the records of aborted transactions.
    pub read_committed: bool,
    /// Whether to verify the CRC of each batch.
    pub check_crc: bool,
    /// The maximum decompressed size of a batch, in bytes.
    pub batch_budget: usize,
}

/// An iterator over the records that one fetch returned for one partition.
#[derive(Debug)]
pub struct CompletedFetch {
    bytes: Bytes,
    /// The byte position after the last decoded batch.
    cursor: usize,
    position: FetchPosition,
    /// The decoded records of the current batch that have not been consumed.
    records: VecDeque<Record>,
    /// The leader epoch of the current batch.
    leader_epoch: LeaderEpoch,
    /// The timestamp type of the current batch.
    timestamp_type: TimestampType,
    /// The position after the current batch. It can skip offsets, because compaction may remove a batch's last records.
    batch_end: Offset,
    /// The aborted transactions that have not been reached yet, sorted by first offset.
    aborted: VecDeque<(ProducerId, Offset)>,
    /// The producers whose current transaction is aborted.
    aborted_producers: SortedSet<ProducerId>,
    config: FetchConfig,
}

impl CompletedFetch {
    /// Wraps the result of a fetch at `position`. `aborted` lists the aborted transactions in the response, by producer
    /// id and first offset.
    pub fn new(
        bytes: Bytes,
        position: FetchPosition,
        mut aborted: Vec<(ProducerId, Offset)>,
        config: FetchConfig,
    ) -> Self {
        aborted.sort_by_key(|(producer_id, first_offset)| (*first_offset, *producer_id));
        Self {
            bytes,
            cursor: 0,
            position,
            records: VecDeque::new(),
            leader_epoch: LeaderEpoch::UNKNOWN,
            timestamp_type: TimestampType::default(),
            batch_end: position.offset,
            aborted: aborted.into(),
            aborted_producers: SortedSet::new(),
            config,
        }
    }

    /// Returns the position after the records consumed so far.
    pub fn position(&self) -> FetchPosition {
        self.position
    }

    /// Like [`Self::next_record`], in the form that a poll returns.
    pub(crate) fn next_consumer_record(
        &mut self,
        tp: &PartitionName,
        topic_id: TopicId,
    ) -> Result<Option<ConsumerRecord>, BatchError> {
        Ok(self.next_record()?.map(|(leader_epoch, record)| ConsumerRecord {
            topic: tp.topic.clone(),
            topic_id,
            partition: tp.partition,
            offset: record.offset,
            leader_epoch,
            timestamp: record.timestamp,
            timestamp_type: self.timestamp_type,
            key: record.key,
            value: record.value,
            headers: record.headers,
        }))
    }

    /// Returns the next record and its leader epoch, or `None` if the fetch is exhausted.
    ///
    /// # Errors
    /// If the next batch is corrupt. The position stays before it.
    pub fn next_record(&mut self) -> Result<Option<(LeaderEpoch, Record)>, BatchError> {
        loop {
            if let Some(record) = self.records.pop_front() {
                let next = if self.records.is_empty() { self.batch_end } else { record.offset.plus(1) };
                self.position = FetchPosition { offset: next, leader_epoch: Some(self.leader_epoch) };
                return Ok(Some((self.leader_epoch, record)));
            }
            if !self.next_batch()? {
                return Ok(None);
            }
        }
    }

    /// Decodes the next batch. Returns false if there is none.
    fn next_batch(&mut self) -> Result<bool, BatchError> {
        let bytes = self.bytes.clone();
        let Some(next) = batches(&bytes[self.cursor..]).next() else { return Ok(false) };
        let (header, batch) = next?;
        if self.config.check_crc {
            check_crc(&header, batch)?;
        }
        let should_skip = self.should_skip(&header, batch)?;
        let mut decoded = VecDeque::new();
        if !should_skip {
            // The leader sends whole batches, so the first may start before the position.
            let wanted = |record: &Record| record.offset >= self.position.offset;
            decoded = records(batch, self.config.batch_budget)?.into_iter().filter(wanted).collect();
        }
        self.cursor += header.size();
        self.leader_epoch = header.leader_epoch;
        self.timestamp_type = header.timestamp_type();
        self.batch_end = header.next_offset().max(self.position.offset);
        self.records = decoded;
        if self.records.is_empty() {
            self.position = FetchPosition { offset: self.batch_end, leader_epoch: Some(self.leader_epoch) };
        }
        Ok(true)
    }

    /// Returns whether to skip the batch, because it is a control batch or belongs to an aborted transaction.
    fn should_skip(&mut self, header: &BatchHeader, batch: &[u8]) -> Result<bool, BatchError> {
        if self.config.read_committed && header.has_producer_id() {
            while self.aborted.front().is_some_and(|(_, first)| *first <= header.last_offset()) {
                self.aborted_producers.extend(self.aborted.pop_front().map(|(producer_id, _)| producer_id));
            }
            if header.is_control() {
                if is_abort(batch, self.config.batch_budget)? {
                    self.aborted_producers.remove(&header.producer_id);
                }
            } else if header.is_transactional() && self.aborted_producers.contains(&header.producer_id) {
                return Ok(true);
            }
        }
        Ok(header.is_control())
    }
}

/// Returns whether a control batch is an abort marker. Compaction may have left the batch without its record.
fn is_abort(batch: &[u8], budget: usize) -> Result<bool, BatchError> {
    let decode = |record: &Record| EndTransactionMarker::from_record(record.key.as_deref(), record.value.as_deref());
    Ok(records(batch, budget)?.first().and_then(decode).is_some_and(|marker| !marker.result.is_commit()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::BytesMut;
    use proptest::prelude::*;
    use protocol::compression::Compression;
    use protocol::ids::{ProducerEpoch, Sequence, WallMillis};
    use protocol::record_batch::{BatchBuilder, crc32c, patch};

    const CONFIG: FetchConfig = FetchConfig { read_committed: true, check_crc: true, batch_budget: 1 << 20 };
    const CONTROL_BIT: u8 = 0x20;

    /// Builds a batch of one-letter records at `base_offset` in leader epoch 3. It is transactional if `transaction`
    /// holds a producer id.
    fn batch(base_offset: i64, values: &str, transaction: Option<i64>) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::Lz4);
        if transaction.is_some() {
            builder = builder.transactional();
        }
        for value in values.chars() {
            builder.push(WallMillis(0), None, Some(value.to_string().as_bytes()), &[]);
        }
        let producer_id = transaction.map_or(ProducerId::NONE, ProducerId);
        let mut bytes = BytesMut::from(&builder.finish(producer_id, ProducerEpoch(0), Sequence(0))[..]);
        patch(&mut bytes, Offset(base_offset), LeaderEpoch(3));
        bytes.to_vec()
    }

    /// Builds a transaction marker: type 0 aborts, type 1 commits.
    fn marker(offset: i64, producer_id: i64, kind: u8) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::None).transactional();
        builder.push(WallMillis(0), Some(&[0, 0, 0, kind]), Some(&[0; 6]), &[]);
        let bytes = builder.finish(ProducerId(producer_id), ProducerEpoch(0), Sequence::NONE);
        let mut bytes = BytesMut::from(&bytes[..]);
        bytes[22] |= CONTROL_BIT;
        let crc = crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        patch(&mut bytes, Offset(offset), LeaderEpoch(3));
        bytes.to_vec()
    }

    fn fetched(bytes: Vec<u8>, from: i64, aborted: &[(i64, i64)], config: FetchConfig) -> CompletedFetch {
        let aborted = aborted.iter().map(|(producer_id, first)| (ProducerId(*producer_id), Offset(*first))).collect();
        CompletedFetch::new(
            Bytes::from(bytes),
            FetchPosition { offset: Offset(from), leader_epoch: None },
            aborted,
            config,
        )
    }

    /// Consumes all records. Returns their letters with offsets, and the final position.
    fn read(mut fetched: CompletedFetch) -> (String, FetchPosition) {
        let mut read = String::new();
        while let Some((_, record)) = fetched.next_record().expect("every batch is valid") {
            let value = record.value.expect("every record has a value");
            read += &format!("{}{} ", std::str::from_utf8(&value).expect("a letter"), record.offset);
        }
        (read.trim_end().to_owned(), fetched.position())
    }

    fn position_at(offset: i64) -> FetchPosition {
        FetchPosition { offset: Offset(offset), leader_epoch: Some(LeaderEpoch(3)) }
    }

    #[test]
    fn fetch_skips_records_before_position_inside_batch() {
        let bytes = [batch(10, "abc", None), batch(13, "d", None)].concat();
        assert_eq!(read(fetched(bytes, 12, &[], CONFIG)), ("c12 d13".to_owned(), position_at(14)));
    }

    #[test]
    fn read_committed_skips_aborted_transaction_but_not_next_one_of_same_producer() {
        let bytes = [
            batch(0, "a", Some(7)),
            batch(1, "b", Some(8)),
            marker(2, 7, 0),
            batch(3, "c", Some(7)),
            marker(4, 7, 1),
            marker(5, 8, 1),
        ];
        assert_eq!(read(fetched(bytes.concat(), 0, &[(7, 0)], CONFIG)), ("b1 c3".to_owned(), position_at(6)));
        let uncommitted = FetchConfig { read_committed: false, ..CONFIG };
        assert_eq!(read(fetched(bytes.concat(), 0, &[(7, 0)], uncommitted)), ("a0 b1 c3".to_owned(), position_at(6)));
    }

    #[test]
    fn read_committed_skips_aborted_transaction_that_began_before_position() {
        let bytes = [batch(5, "ab", Some(7)), batch(7, "c", None), marker(8, 7, 0), batch(9, "d", Some(7))];
        assert_eq!(read(fetched(bytes.concat(), 6, &[(7, 2)], CONFIG)), ("c7 d9".to_owned(), position_at(10)));
    }

    #[test]
    fn read_committed_skips_each_aborted_transaction_of_one_producer() {
        let transaction = |offset, value, kind| [batch(offset, value, Some(7)), marker(offset + 1, 7, kind)].concat();
        let bytes = [transaction(0, "a", 0), transaction(2, "b", 1), transaction(4, "c", 0)].concat();
        assert_eq!(read(fetched(bytes, 0, &[(7, 4), (7, 0)], CONFIG)), ("b2".to_owned(), position_at(6)));
    }

    #[test]
    fn position_advances_past_control_batch_that_compaction_emptied() {
        let mut empty = marker(4, 7, 0);
        empty.truncate(61);
        empty[8..12].copy_from_slice(&49i32.to_be_bytes());
        empty[57..61].fill(0);
        let crc = crc32c(&empty[21..]);
        empty[17..21].copy_from_slice(&crc.to_be_bytes());
        assert_eq!(read(fetched(empty, 0, &[], CONFIG)), (String::new(), position_at(5)));
    }

    #[test]
    fn position_stops_before_corrupt_batch() {
        let mut corrupt = batch(1, "b", None);
        *corrupt.last_mut().expect("the batch is not empty") ^= 1;
        let mut fetched = fetched([batch(0, "a", None), corrupt].concat(), 0, &[], CONFIG);
        assert!(fetched.next_record().expect("the first batch is valid").is_some());
        assert!(matches!(fetched.next_record(), Err(BatchError::BadCrc { .. })));
        assert_eq!(fetched.position(), position_at(1));
    }

    #[test]
    fn partial_batch_is_left_for_next_fetch() {
        let mut bytes = [batch(0, "a", None), batch(1, "b", None)].concat();
        bytes.truncate(bytes.len() - 1);
        assert_eq!(read(fetched(bytes, 0, &[], CONFIG)), ("a0".to_owned(), position_at(1)));
    }

    proptest! {
        #[test]
        fn fetch_returns_each_record_once_from_position(sizes in prop::collection::vec(1usize..5, 1..6), from in 0i64..30) {
            let mut bytes = Vec::new();
            let mut next = 0i64;
            for size in &sizes {
                bytes.extend(batch(next, &"x".repeat(*size), None));
                next += *size as i64;
            }
            let mut fetched = fetched(bytes, from, &[], CONFIG);
            let mut read = Vec::new();
            while let Some((_, record)) = fetched.next_record().expect("every batch is valid") {
                read.push(record.offset.0);
            }
            prop_assert_eq!(read, (from.min(next)..next).collect::<Vec<_>>());
            prop_assert_eq!(fetched.position().offset.0, next.max(from));
        }

        #[test]
        fn next_record_does_not_panic_on_arbitrary_bytes(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let mut fetched = fetched(bytes, 0, &[], CONFIG);
            while let Ok(Some(_)) = fetched.next_record() {}
        }
    }
}
