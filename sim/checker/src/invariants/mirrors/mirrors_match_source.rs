//! Pure. Each batch that a copier appends is what a `read_committed` consumer could have read at its offsets of the source.
//!
//! - It has no producer, and has the source's leader epoch in place of a sequence number.
//! - Each record has the timestamp, key, value and headers of the source's, which is committed and not aborted.
//! - It leaves out a record only if compaction has removed that, or as a *lead-in*, which ends at or below the source's log
//!   start offset.
//! - A lead-in takes the mirror's records with it. So it follows records only in a first copy, or if the mirror's retention
//!   is no longer than the source's. No simulated operator asks for more. The nearest mutants are
//!   `mirror-starts-after-source` and `mirror-ignores-longer-retention`.
//! - It follows a lead-in only once the mirror starts after that, unless the mirror is only compacted.
//! - It leaves out no tombstone whose key would otherwise live on in the mirror.
//! - It does not continue records that the source has lost.
//!
//! A batch is excused if the source has lost records at or after it, because the copier may have read those. The rule about
//! tombstones needs true timestamps and one `delete.retention.ms`. It omits those from before the mirror's creation: as a
//! consumer, the copier may read the value from one replica and miss the tombstone on another.

use super::{MirrorWrite, retention::RetentionHistory};
use crate::{
    invariants::{Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Batch, Batches, Entity, Guarantee, Visibility, WrittenRecord},
    time::whole_millis,
};
use collections::{SortedMap, SortedSet};
use metadata::config::topic_keys;
use protocol::ids::{Offset, ProducerId, Sequence, TopicPartition};
use storage::event::BatchKind;

/// Compares each batch of a copier with the committed log of its source.
pub const INVARIANT: Invariant = Invariant {
    name: "mirrors_match_source",
    description: "a mirror has the committed records of its source at their offsets, and no others",
    needs: &[Guarantee::MetadataHistory, Guarantee::LaterRecords],
    ..Invariant::stateful::<MirrorsMatchSource>(&[EventKind::Log, EventKind::Replica])
};

#[derive(Default)]
struct MirrorsMatchSource {
    /// The partitions that have committed a timestamp before its time.
    postdated: SortedSet<TopicPartition>,
    /// The source's high watermark when each partition of a mirror was last empty, and got a batch of the source.
    first_copy_ends: SortedMap<TopicPartition, Offset>,
}

impl Check for MirrorsMatchSource {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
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
            return fail!(Partition(write.tp), "{}: a copier appends, but {source} has never had a leader", write.tp);
        };
        let first_copy_end = self.first_copy_ends.entry(write.tp).or_default();
        if !write.batch.is_lead_in() && was_empty(ledger, &write) {
            *first_copy_end = committed.highest_high_watermark;
        }
        let is_first_copy = write.batch.base_offset < *first_copy_end;

        let comparison = Comparison { ledger, write: &write, source, log: &committed.log, is_first_copy };
        let verdict = comparison.compare(!self.postdated.contains(&source));
        verdict.map_err(|what| {
            failure!(Partition(write.tp), "{}: the batch at offset {} {what}", write.tp, write.batch.base_offset)
        })
    }
}

/// Returns whether the mirror had no batch of the source before this one.
fn was_empty(ledger: &Ledger, write: &MirrorWrite<'_>) -> bool {
    let deleted_below = ledger.committed.expired_below(write.tp);
    write.earlier.last().is_none_or(|last| last.is_lead_in() || last.end() <= deleted_below)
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
    /// Whether the mirror has not yet reached the offset at which the source ended when the copy began.
    is_first_copy: bool,
}

impl Comparison<'_> {
    fn compare(&self, has_true_timestamps: bool) -> Result<(), String> {
        let batch = self.write.batch;
        if batch.producer_id != ProducerId::NONE {
            return Err(format!("has the producer id {}", batch.producer_id));
        }
        if batch.base_sequence == Sequence::NONE {
            return self.check_lead_in();
        }

        let deleted_below = self.ledger.committed.expired_below(self.write.tp);
        if self.write.earlier.last().is_some_and(|last| last.is_lead_in() && last.end() > deleted_below)
            && RetentionHistory::of(self.ledger, self.write.tp.topic_id).has_always_deleted
        {
            return Err("follows a lead-in, but the mirror still starts before that".to_owned());
        }

        // A copier that starts cannot know a batch that the mirror's retention has deleted.
        let previous = self.write.earlier.last().filter(|last| last.end() > deleted_below && last.base_sequence.0 >= 0);
        if self.has_source_epoch(batch) == Some(true)
            && previous.and_then(|last| self.has_source_epoch(last)) == Some(false)
        {
            return Err("continues records that the source has lost".to_owned());
        }

        match self.check_records(has_true_timestamps) {
            Err(_) if INVARIANT.is_excused(self.ledger, &Entity::offset(self.source, batch.base_offset)) => Ok(()),
            verdict => verdict,
        }
    }

    /// Returns whether the source's batch at the end of a copied one has the leader epoch that the copy names.
    fn has_source_epoch(&self, copied: &Batch) -> Option<bool> {
        Some(self.log.containing(copied.last_offset)?.leader_epoch.0 == copied.base_sequence.0)
    }

    fn check_lead_in(&self) -> Result<(), String> {
        let Self { ledger, write, source, .. } = *self;
        if !write.batch.is_gap_marker() || write.batch.end() > ledger.committed.expired_below(source) {
            return Err("has no source epoch, but does not lead up to the source's log start offset".to_owned());
        }
        if was_empty(ledger, write) {
            return Ok(());
        }

        let own = RetentionHistory::of(ledger, write.tp.topic_id);
        if !own.has_deleted {
            return Err("leaves a hole in a mirror that is only compacted".to_owned());
        }
        if !self.is_first_copy && !own.may_be_within(&RetentionHistory::of(ledger, source.topic_id)) {
            return Err("gives up the records of a mirror with a longer retention than its source".to_owned());
        }
        Ok(())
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
        let Self { ledger, write, source, log, .. } = *self;
        let key = topic_keys::DELETE_RETENTION_MS.in_millis();
        let lifetimes = SortedSet::from_iter(ledger.configs().all_topic_values(source.topic_id, key));
        let policies = ledger.configs().all_topic_values(source.topic_id, topic_keys::CLEANUP_POLICY);
        let is_steady = lifetimes.len() <= 1
            && SortedSet::from_iter(policies).len() <= 1
            && !ledger.has_lost(&Entity::Partition(source), Guarantee::TrueClocks);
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
        mirrors::fixture::{COPY, gap, record, record_of_epoch, with_configured_mirror, with_mirror},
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

    /// The source has three records, of which it deletes two. The first was copied when it had `at_first` of them.
    fn overtaken(configs: &[(&str, &str)], at_first: i64) -> Fixture {
        let mut fixture = with_configured_mirror(INVARIANT, configs);
        for offset in 0..3 {
            fixture = fixture.write_batch(orders(), &record(offset, Some("a")));
            if offset + 1 == at_first {
                fixture = fixture.copy_batch(&record(0, Some("a")));
            }
        }
        fixture.delete_below(1, 2)
    }

    #[test]
    fn lead_in_follows_records_only_in_first_copy_or_without_longer_retention() {
        let verdict =
            |configs: &[(&str, &str)], at_first| overtaken(configs, at_first).copy_batch(&gap(1, 2, -1)).verdict;
        assert_eq!(verdict(&[], 1), Ok(()));
        assert_eq!(verdict(&[("retention.ms", "-1")], 2), Ok(()));
        assert_violation(verdict(&[("retention.ms", "-1")], 1), "a longer retention");
        assert_violation(verdict(&[("cleanup.policy", "compact")], 2), "leaves a hole");
        assert_violation(overtaken(&[], 1).copy_batch(&gap(1, 3, -1)).verdict, "does not lead up to");
    }

    #[test]
    fn record_follows_lead_in_only_once_mirror_starts_there() {
        let led_in = || overtaken(&[], 1).copy_batch(&gap(1, 2, -1));
        assert_eq!(led_in().start_mirror_at(2).copy_batch(&record(2, Some("a"))).verdict, Ok(()));
        assert_violation(led_in().copy_batch(&record(2, Some("a"))).verdict, "still starts before");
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
