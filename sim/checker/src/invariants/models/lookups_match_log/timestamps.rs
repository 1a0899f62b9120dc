//! Pure. Finds a record by its timestamp, with a scan of all records and no index.
//!
//! A replica may or may not have these records, so a search has one more result for each that would win:
//!
//! - A record that the cleaner has removed from another replica, or from this one before it restarted. The replica may
//!   have copied the log after that, and a crash can undo a compaction.
//! - In a search for the largest timestamp, a record below the log start offset. Kafka finds it for as long as its segment
//!   exists (`UnifiedLog.fetchOffsetByTimestamp`).

use crate::ledger::{Ledger, ServedLog};
use protocol::ids::{Offset, WallMillis};
use storage::log::TimestampAndOffset;

#[derive(Clone, Copy)]
pub(super) enum SearchTarget {
    AtLeast(WallMillis),
    Largest,
}

#[derive(Default)]
pub(super) struct RecordSearch {
    /// What a search may have found in any poll so far.
    pub results: Vec<Option<TimestampAndOffset>>,
    /// The offsets of the log and the number of its compacted records at the last scan. Most polls find them unchanged.
    scanned: Option<(std::ops::Range<Offset>, usize)>,
}

struct StoredRecord {
    record: TimestampAndOffset,
    is_certain: bool,
}

impl RecordSearch {
    pub fn run(&mut self, ledger: &Ledger, log: ServedLog<'_>, target: SearchTarget, start: Offset) {
        let replica = log.replica;
        let state = Some((start..replica.log_end_offset, replica.compacted_records.len()));
        if self.scanned == state {
            return;
        }
        self.scanned = state;

        let mut candidates = stored_records(ledger, log, start);
        match target {
            SearchTarget::AtLeast(timestamp) => {
                candidates.retain(|stored| stored.record.timestamp >= timestamp && stored.record.offset >= start);
            }
            SearchTarget::Largest => {
                let certain = candidates.iter().filter(|stored| stored.is_certain);
                let largest = certain.map(|stored| stored.record.timestamp).fold(WallMillis(0), WallMillis::max);
                candidates.retain(|stored| stored.record.timestamp >= largest);
                candidates.sort_by_key(|stored| std::cmp::Reverse(stored.record.timestamp));
            }
        }

        for stored in candidates {
            self.results.push(Some(stored.record));
            if stored.is_certain {
                return;
            }
        }
        self.results.push(None);
    }
}

/// Returns the records that the replica may have, in the order of their offsets.
fn stored_records(ledger: &Ledger, log: ServedLog<'_>, start: Offset) -> Vec<StoredRecord> {
    let compaction = ledger.compaction.history(log.tp);
    let mut records = Vec::new();
    let local = log.replica.log.all();
    let first_local = local.first().map_or(log.replica.log_end_offset, |batch| batch.base_offset);
    let offloaded = ledger.batches_from(log.tp, log.replica, start).between(Offset::ZERO, first_local);
    let certain_from = ledger.committed.expired_below(log.tp).min(log.replica.log_start_offset).max(start);
    for batch in offloaded.iter().chain(local) {
        let Some(written) = ledger.written.get(log.tp, batch) else { continue };
        for &(offset, timestamp) in &written.timestamps {
            if log.replica.compacted_records.contains(&offset) {
                continue;
            }
            let may_be_compacted = compaction.is_some_and(|history| history.is_record_removed(offset));
            records.push(StoredRecord {
                record: TimestampAndOffset { offset, timestamp, leader_epoch: batch.leader_epoch },
                is_certain: !may_be_compacted && offset >= certain_from,
            });
        }
    }
    records
}
