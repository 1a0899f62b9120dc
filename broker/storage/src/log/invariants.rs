//! The assertions that follow each change of a log.
//!
//! They cover only what holds whatever the files contain. No checksum protects the base offset of a batch, so a replay
//! may leave the producer state ahead of the log, for example.

use super::Log;

impl Log {
    pub(super) fn assert_invariants(&self) {
        // An I/O error may have interrupted a change.
        if self.is_offline() {
            return;
        }
        let directory = &self.directory;
        let start = self.log_start_offset;
        let end = self.log_end_offset();
        assert!(start <= end, "{directory}: log starts at {start}, after its end {end}");
        let applied = self.producers.end_offset();
        assert!(applied >= end, "{directory}: producer state ends at {applied}, before the log end {end}");
        if let Some(&snapshot) = self.snapshots.last() {
            assert!(snapshot <= end, "{directory}: producer snapshot at {snapshot} is after the log end {end}");
        }
        if runtime::COSTLY_CHECKS {
            for pair in self.segments.windows(2) {
                assert_eq!(pair[0].end_offset, pair[1].base_offset, "{directory}: segments are contiguous");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{LogConfig, ProducerState};
    use protocol::{
        compression::Compression,
        ids::{LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicId, WallMillis},
        record_batch::{BatchBuilder, BatchHeader},
    };
    use runtime::{disk::Disk, task::block_on_real};

    /// Applies `violate` to a log with one record in a closed segment, and then changes the log.
    fn change_after(violate: fn(&mut Log)) {
        let root = tempfile::tempdir().unwrap();
        let disk = Disk::real(root.path()).unwrap();
        let topic = TopicId(uuid::Uuid::from_u128(42));
        let now = WallMillis(5);
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(now, None, Some(b"value"), &[]);
        let mut batch = builder.finish(ProducerId(7), ProducerEpoch(0), Sequence(0)).to_vec();
        let headers = [BatchHeader::parse(&batch).unwrap()];
        block_on_real(async {
            let mut log = Log::create(&disk, "t-0", topic, PartitionIndex(0), LogConfig::default(), now).await.unwrap();
            let source = crate::producer_state::AppendSource::Client(protocol::transaction::TransactionVersion::V0);
            log.append_from(source, &mut batch, &headers, LeaderEpoch(0), now).unwrap();
            assert!(log.roll(now).unwrap());
            violate(&mut log);
            log.assign_epoch(LeaderEpoch(1)).unwrap();
        });
    }

    #[test]
    #[should_panic(expected = "log starts at 2, after its end 1")]
    fn change_panics_when_log_starts_after_its_end() {
        change_after(|log| log.log_start_offset = Offset(2));
    }

    #[test]
    #[should_panic(expected = "producer state ends at 0, before the log end 1")]
    fn change_panics_when_producer_state_lacks_batch() {
        change_after(|log| log.producers = ProducerState::new(Offset(0)));
    }

    #[test]
    #[should_panic(expected = "producer snapshot at 2 is after the log end 1")]
    fn change_panics_when_snapshot_is_after_log_end() {
        change_after(|log| log.snapshots.extend([Offset(2)]));
    }

    #[test]
    #[should_panic(expected = "segments are contiguous")]
    fn change_panics_when_segments_overlap() {
        change_after(|log| log.segments[0].end_offset = Offset(2));
    }
}
