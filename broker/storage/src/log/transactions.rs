//! What a `read_committed` consumer may see of a log: the last stable offset, and the aborted transactions below it.

use super::Log;
use crate::{error::LogError, producer_state::AbortedTransaction, segment::Segment};
use protocol::ids::Offset;
use std::{iter::successors, ops::Range};

impl Log {
    /// Returns the read limit for `read_committed` consumers: the high watermark, or the first offset of the earliest
    /// transaction that is open or whose marker is not below the high watermark. A transaction that began in deleted
    /// records holds it at the log start offset (`UnifiedLog.lastStableOffset`).
    pub fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        self.producers.last_stable_offset(high_watermark).max(self.log_start_offset).min(high_watermark)
    }

    /// Releases the completed transactions whose markers are below the high watermark. Call it when the high watermark
    /// rises, and after opening or truncating the log: until then they take memory and slow down
    /// [`Self::last_stable_offset`].
    pub fn release_transactions(&mut self, high_watermark: Offset) {
        self.producers.remove_transactions_below(high_watermark);
    }

    /// Returns the aborted transactions that start below the end of `offsets` and whose markers are not below its
    /// start, in the order of their markers (`LocalLog.collectAbortedTransactions`). The list is complete if `offsets`
    /// ends at or below the last stable offset. May read index files of closed segments.
    ///
    /// # Errors
    /// `CorruptTransactionIndex` if an index file has changed since the log was opened, `ReadOnly`, or an I/O error.
    pub fn aborted_transactions(&self, offsets: Range<Offset>) -> Result<Vec<AbortedTransaction>, LogError> {
        self.check_not_read_only()?;
        let mut found = Vec::new();
        for segment in self.segments_with_aborts_from(offsets.start) {
            if segment.transaction_index.collect(segment.stem(), &offsets, &mut found)?.is_break() {
                break;
            }
        }
        Ok(found)
    }

    /// Iterates over the segments that end above `offset` and may have aborted transactions.
    pub(crate) fn segments_with_aborts_from(&self, offset: Offset) -> impl Iterator<Item = &Segment> {
        let containing = |offset| self.segments.partition_point(|segment| segment.end_offset <= offset);
        let first_from = move |at: usize| {
            let noted = self.segments_with_aborts.range(self.segments.get(at)?.base_offset..).next()?;
            Some(containing(*noted))
        };
        successors(first_from(containing(offset)), move |at| first_from(at + 1)).map_while(|at| self.segments.get(at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{LogConfig, producer_state::AppendSource};
    use protocol::{
        compression::Compression,
        ids::{
            CoordinatorEpoch, LeaderEpoch, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicId, WallMillis,
        },
        record_batch::{BatchBuilder, BatchHeader, EndTransactionMarker},
        transaction::{ProducerIdAndEpoch, TransactionResult, TransactionVersion},
    };
    use runtime::{
        disk::Disk,
        simulation::{self, SimOptions, disk::SimDisk},
    };

    #[test]
    fn lookup_visits_only_segments_with_aborted_transactions() {
        let test = || async {
            let disk = Disk::simulated(SimDisk::new(1));
            let topic = TopicId(uuid::Uuid::from_u128(42));
            let now = WallMillis(5);
            let mut log = Log::create(&disk, "t-0", topic, PartitionIndex(0), LogConfig::default(), now).await.unwrap();
            let producer = ProducerIdAndEpoch { id: ProducerId(7), epoch: ProducerEpoch(0) };
            for at in 0..9 {
                let mut builder = BatchBuilder::new(Compression::None).transactional();
                builder.push(now, None, Some(b"value"), &[]);
                let result = TransactionResult::from_committed(at % 4 != 2);
                let marker = EndTransactionMarker { result, coordinator_epoch: CoordinatorEpoch(0) };
                for batch in [builder.finish(producer.id, producer.epoch, Sequence(0)), marker.to_batch(producer, now)]
                {
                    let headers = [BatchHeader::parse(&batch).unwrap()];
                    let source = AppendSource::Coordinator(TransactionVersion::V1);
                    log.append_from(source, &mut batch.to_vec(), &headers, LeaderEpoch(0), now).unwrap();
                }
                assert!(log.roll(now).unwrap());
            }
            for (from, expected) in [(0, &[4, 12][..]), (5, &[4, 12]), (6, &[12]), (14, &[])] {
                let visited = log.segments_with_aborts_from(Offset(from)).map(|segment| segment.base_offset.0);
                assert_eq!(visited.collect::<Vec<_>>(), expected);
            }
        };
        simulation::run(1, SimOptions::default(), test).result.expect("the test passes");
    }
}
