//! Pure. Each batch that a copier appends is what a `read_committed` consumer could have read at its offsets of the source.
//!
//! - It has no producer, and has the source's leader epoch in place of a sequence number.
//! - Each record has the timestamp, key, value and headers of the source's, which is committed and not aborted.
//! - It leaves out a record only if compaction has removed that, or if it was deleted before the copy began.
//! - It leaves out no tombstone whose key would otherwise live on in the mirror.
//! - It does not continue records that the source has lost.
//!
//! A batch is excused if the source has lost records at or after it, because the copier may have read those. The rule about
//! tombstones needs true timestamps and one `delete.retention.ms`. It omits those from before the mirror's creation: as a
//! consumer, the copier may read the value from one replica and miss the tombstone on another.

use super::MirrorWrite;
use crate::invariants::{Check, EventKind, Invariant, Ledger, ObservedEvent};
use crate::ledger::{Batch, Batches, Visibility, WrittenRecord};
use crate::time::whole_millis;
use collections::SortedSet;
use metadata::config::topic_keys;
use protocol::ids::{Offset, ProducerId, Sequence, TopicPartition};
use storage::event::BatchKind;

/// Compares each batch of a copier with the committed log of its source.
pub const INVARIANT: Invariant = Invariant {
    name: "mirrors_match_source",
    description: "a mirror has the committed records of its source at their offsets, and no others",
    holds_after_quorum_restore: false,
    ..Invariant::stateful::<MirrorsMatchSource>(&[EventKind::Log, EventKind::Replica])
};

#[derive(Default)]
struct MirrorsMatchSource {
    /// The partitions that have committed a timestamp before its time.
    postdated: SortedSet<TopicPartition>,
}

impl Check for MirrorsMatchSource {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        let ledger = &*ledger;
        let now_ms = ledger.setup.start_date_ms + whole_millis(ledger.now.since_start()) as i64;
        for (tp, batch) in &ledger.committed.new_batches {
            if ledger.written.get(*tp, batch).is_some_and(|written| written.header.max_timestamp.0 > now_ms) {
                self.postdated.insert(*tp);
            }
        }

        let Some(write) = MirrorWrite::of(ledger, observed).filter(|write| write.is_copied) else { return Ok(()) };
        let source = write.topic.source_of(write.tp);
        let Some(committed) = ledger.committed.get(source) else {
            return Err(format!("{}: a copier appends, but {source} has never had a leader", write.tp));
        };
        let comparison = Comparison { ledger, write: &write, source, log: &committed.log };
        let verdict = comparison.check(!self.postdated.contains(&source));
        verdict.map_err(|what| format!("{}: the batch at offset {} {what}", write.tp, write.batch.base_offset))
    }
}

/// Returns the records of these batches, without markers.
fn records_of(ledger: &Ledger, tp: TopicPartition, batches: &[Batch]) -> Vec<WrittenRecord> {
    let data = batches.iter().filter(|batch| !matches!(batch.kind, BatchKind::Control(_)));
    data.filter_map(|batch| ledger.written.get(tp, batch)).flat_map(|written| written.records()).collect()
}

struct Comparison<'a> {
    ledger: &'a Ledger,
    write: &'a MirrorWrite<'a>,
    source: TopicPartition,
    /// The committed log of the source.
    log: &'a Batches,
}

impl Comparison<'_> {
    fn check(&self, has_true_timestamps: bool) -> Result<(), String> {
        let batch = self.write.batch;
        if batch.producer_id != ProducerId::NONE {
            return Err(format!("has the producer id {}", batch.producer_id));
        }
        if batch.base_sequence == Sequence::NONE {
            return self.check_lead_in();
        }

        // A copier that starts cannot know a batch that the mirror's retention has deleted.
        let deleted_below = self.ledger.committed.expired_below(self.write.tp);
        let previous = self.write.earlier.last().filter(|last| last.end() > deleted_below && last.base_sequence.0 >= 0);
        if self.has_source_epoch(batch) == Some(true)
            && previous.and_then(|last| self.has_source_epoch(last)) == Some(false)
        {
            return Err("continues records that the source has lost".to_owned());
        }

        match self.check_records(has_true_timestamps) {
            Err(_) if self.ledger.excuses().covers_offsets_from(self.source, batch.base_offset) => Ok(()),
            verdict => verdict,
        }
    }

    /// Returns whether the source's batch at the end of a copied one has the leader epoch that the copy names.
    fn has_source_epoch(&self, copied: &Batch) -> Option<bool> {
        Some(self.log.containing(copied.last_offset)?.leader_epoch.0 == copied.base_sequence.0)
    }

    fn check_lead_in(&self) -> Result<(), String> {
        let MirrorWrite { batch, earlier, .. } = self.write;
        let is_first = earlier.iter().all(|earlier| earlier.base_sequence.0 < 0);
        if is_first && batch.is_gap_marker() && batch.end() <= self.ledger.committed.expired_below(self.source) {
            return Ok(());
        }
        Err("has no source epoch, but does not lead up to the source's log start offset".to_owned())
    }

    fn check_records(&self, has_true_timestamps: bool) -> Result<(), String> {
        let Self { ledger, write, source, .. } = *self;
        if self.has_source_epoch(write.batch) != Some(true) {
            return Err(format!("names the source epoch {}, which has not committed it", write.batch.base_sequence));
        }

        let copied = records_of(ledger, write.tp, &[*write.batch]);
        let originals = self.unaborted(write.batch.base_offset, write.batch.end());
        for record in &copied {
            if !originals.contains(record) || ledger.committed.visibility(source, record.offset) != Visibility::Visible
            {
                return Err(format!("has a record at {} that the source has not committed there", record.offset));
            }
        }
        for record in originals.iter().filter(|record| !copied.contains(record)) {
            if !ledger.compaction.history(source).is_some_and(|history| history.is_record_removed(record.offset)) {
                return Err(format!("leaves out the record at {}", record.offset));
            }
            if record.contents.value.is_none() && has_true_timestamps && self.needs_tombstone(record) {
                return Err(format!("leaves out the tombstone at {}, whose key the mirror has", record.offset));
            }
        }
        Ok(())
    }

    /// Returns the source's records in `[from, to)` that are not known to be aborted.
    fn unaborted(&self, from: Offset, to: Offset) -> Vec<WrittenRecord> {
        let first = self.log.containing(from).map_or(from, |batch| batch.base_offset);
        let mut records = records_of(self.ledger, self.source, self.log.between(first, to));
        records.retain(|record| (from..to).contains(&record.offset));
        records.retain(|record| !self.ledger.committed.is_skipped(self.source, record.offset));
        records
    }

    fn needs_tombstone(&self, tombstone: &WrittenRecord) -> bool {
        let Self { ledger, write, source, log } = *self;
        let key = topic_keys::DELETE_RETENTION_MS.in_millis();
        let lifetimes = SortedSet::from_iter(ledger.configs().all_topic_values(source.topic_id, key));
        let policies = ledger.configs().all_topic_values(source.topic_id, topic_keys::CLEANUP_POLICY);
        let is_steady = lifetimes.len() <= 1 && SortedSet::from_iter(policies).len() <= 1 && ledger.clocks.are_exact();
        if !is_steady || tombstone.timestamp < write.topic.origin.created_at {
            return false;
        }

        let has_key = |record: &WrittenRecord| record.contents.key == tombstone.contents.key;
        let is_replaced = self.unaborted(tombstone.offset.plus(1), log.end()).iter().any(has_key);
        let held = records_of(ledger, write.tp, write.earlier).into_iter().rfind(has_key);
        let held = held.filter(|record| record.offset >= ledger.committed.expired_below(write.tp));
        !is_replaced && held.is_some_and(|record| record.contents.value.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::{
        fixture::{Fixture, assert_violation, orders, producer},
        mirrors::fixture::{COPY, gap, record, record_of_epoch, with_mirror},
    };
    use protocol::transaction::TransactionResult;
    use storage::event::{CleanedBatch, LogEvent};

    fn with_records() -> Fixture {
        with_mirror(INVARIANT).write_batch(orders(), &record(0, Some("a"))).write_batch(orders(), &record(1, None))
    }

    #[test]
    fn copy_must_have_each_record_at_its_offset() {
        assert_eq!(with_records().copy_batch(&record(0, Some("a"))).copy_batch(&record(1, None)).verdict, Ok(()));
        assert_violation(with_records().copy_batch(&record(0, None)).verdict, "has not committed there");
        assert_violation(with_records().copy_batch(&gap(0, 1, 0)).verdict, "leaves out the record at 0");
        assert_violation(with_records().copy_batch(&record_of_epoch(0, Some("a"), 3)).verdict, "source epoch 3");
    }

    #[test]
    fn aborted_transaction_must_become_gap() {
        let aborted = || with_mirror(INVARIANT).data(producer(7, 0)).marker(producer(7, 0), TransactionResult::Abort);
        assert_eq!(aborted().copy_batch(&gap(0, 2, 0)).verdict, Ok(()));
        assert_violation(aborted().copy_batch(&record(0, Some("a"))).verdict, "has not committed there");
    }

    #[test]
    fn lead_in_covers_only_deleted_offsets() {
        assert_eq!(with_records().delete_below(1, 1).copy_batch(&gap(0, 1, -1)).verdict, Ok(()));
        assert_violation(with_records().delete_below(1, 1).copy_batch(&gap(0, 2, -1)).verdict, "no source epoch");
    }

    #[test]
    fn copy_must_not_continue_batch_of_another_history() {
        // The check passes over this batch, because no copier appends it.
        let diverged = with_records().write_batch(COPY, &record_of_epoch(0, Some("lost"), 3));
        assert_violation(diverged.copy_batch(&record(1, None)).verdict, "that the source has lost");
    }

    /// The source's cleaner removes both the value and its tombstone.
    fn compacted(fixture: Fixture) -> Fixture {
        let removed =
            |offset| CleanedBatch { base_offset: offset, last_offset: offset, crc: None, removed: vec![offset] };
        let batches = vec![removed(Offset(0)), removed(Offset(1))];
        fixture.log(1, LogEvent::Cleaned { partition: orders(), from: Offset(0), to: Offset(2), batches })
    }

    #[test]
    fn copy_may_miss_tombstone_only_together_with_its_value() {
        assert_eq!(compacted(with_records()).copy_batch(&gap(0, 2, 0)).verdict, Ok(()));
        let with_value = with_records().copy_batch(&record(0, Some("a")));
        assert_violation(compacted(with_value).copy_batch(&gap(1, 2, 0)).verdict, "leaves out the tombstone at 1");
    }
}
