//! Pure. Compaction makes a log smaller (`Cleaner.cleanInto`, KIP-534). After each pass of the cleaner, the check reads
//! the segments from the disk. Below the first dirty offset:
//!
//! - no key has two records;
//! - no record belongs to an aborted transaction;
//! - each tombstone has a delete horizon, and that has not passed;
//! - a producer's empty batch is one of its last, the last of its segment, or the first of a leader epoch (KAFKA-8335).
//!   When DeleteRecords moves the log start offset into an epoch, that epoch starts there.
//!
//! `__consumer_offsets` and `__transaction_state` must be compacted topics. `background_work_is_done` requires the passes
//! to run, and `compaction_keeps_latest_value` that they remove nothing else.
//!
//! gregor keeps tombstones while another replica may still need them. So their rule applies only while the ISR is
//! complete, and only until a replica has read from this broker for a repair, or a clock has had a fault. The removal
//! of markers is not checked.

use crate::{
    event::{HandlerEvent, Inspection},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Entity, Guarantee, Slack},
    time::whole_millis,
};
use collections::{SortedMap, SortedSet};
use metadata::{config::topic_keys, record::Record as MetadataRecord};
use protocol::{
    api,
    ids::{BrokerId, Offset, ProducerId, TopicPartition, WallMillis},
    record_batch::{BatchHeader, EndTransactionMarker, Record, batches, check_crc, records},
    topic_name::OFFSETS_TOPIC,
    transaction::{TRANSACTION_STATE_TOPIC, TransactionResult},
};
use std::ops::Range;

/// Detects a cleaner that keeps too much.
pub const INVARIANT: Invariant = Invariant {
    name: "compaction_removes_old_records",
    description: "the clean part of a compacted log has no replaced value, aborted record or expired tombstone",
    ..Invariant::stateful::<CompactionRemovesOldRecords>(&[
        EventKind::Inspection,
        EventKind::Handler,
        EventKind::Controller,
    ])
};

const DECOMPRESSED_BYTES_MAX: usize = 100 << 20;
/// How many of its last batches an idempotent producer may retry.
const RETRIED_BATCHES_MAX: usize = 5;

#[derive(Default)]
struct CompactionRemovesOldRecords {
    /// The brokers from which another one has read for a repair.
    repair_sources: SortedSet<BrokerId>,
}

impl Check for CompactionRemovesOldRecords {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let broker = observed.broker;
        match observed.event {
            AnyEvent::Handler(HandlerEvent::Received(request)) if request.head.api_key == api::REPLICA_READ => {
                self.repair_sources.insert(broker);
                Ok(())
            }
            AnyEvent::Inspection(Inspection::CompactedLog { tp, first_dirty, segments }) => {
                // The cleaner skips what is below the log start offset, and a crash can move that back.
                let own_start = ledger.nodes.replica(broker, *tp).map_or(Offset::ZERO, |log| log.log_start_offset);
                let clean = ledger.committed.deleted_below(*tp).max(own_start)..*first_dirty;
                let verdict = check_log(&segments.concat(), &clean, self.expired_until(ledger, broker, *tp))
                    .and_then(|()| check_empty_batches(segments, &clean));
                verdict.map_err(|what| {
                    failure!(
                        Replica(broker, *tp),
                        "{tp}: broker {broker} has compacted below {first_dirty}, but {what}"
                    )
                })
            }
            AnyEvent::Controller(_) => check_policies(ledger),
            _ => Ok(()),
        }
    }
}

impl CompactionRemovesOldRecords {
    /// Returns a time before the pass that has just ended, if that pass had to let tombstones expire.
    fn expired_until(&self, ledger: &Ledger, broker: BrokerId, tp: TopicPartition) -> Option<WallMillis> {
        let before = ledger.now.saturating_sub(ledger.slack(Slack::Replication));
        let then = ledger.availability().image_when(broker, before)?.partition(tp)?;
        let now = ledger.metadata.image_of(broker).partition(tp)?;

        let must_expire = then.partition_epoch == now.partition_epoch
            && now.isr.len() == now.replicas.len()
            && ledger.undisturbed(before).on(&[broker]).since == before
            && !ledger.has_lost(&Entity::Partition(tp), Guarantee::TrueClocks)
            && !ledger.has_lost(&Entity::Partition(tp), Guarantee::MetadataHistory)
            && !self.repair_sources.contains(&broker);
        must_expire.then(|| WallMillis(ledger.setup.start_date_ms + whole_millis(before.since_start()) as i64))
    }
}

/// Checks a new partition of a coordinator's topic. Without compaction it would grow, until retention deleted its state.
fn check_policies(ledger: &Ledger) -> Verdict {
    let image = &ledger.metadata.image;
    if let Some((_, MetadataRecord::Partition { topic_id, .. }, _)) = &ledger.metadata.new_record
        && let Some(topic) = image.topic(*topic_id)
        && [OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC].contains(&&*topic.name)
        && image.configs.of_topic(&topic.name, topic_keys::CLEANUP_POLICY).unwrap_or_default() != ["compact"]
    {
        return fail!(Cluster, "{} is created without cleanup.policy=compact", topic.name);
    }
    Ok(())
}

fn check_log(bytes: &[u8], clean: &Range<Offset>, expired_until: Option<WallMillis>) -> Result<(), String> {
    let mut offsets_by_key = SortedMap::new();
    for (header, record) in committed_records(bytes, clean)? {
        let offset = record.offset;
        if let Some(other) = offsets_by_key.insert(record.key, offset) {
            return Err(format!("offsets {other} and {offset} have the same key"));
        }

        // A batch has one delete horizon, which it gets once all of it is clean.
        if record.value.is_none()
            && header.next_offset() <= clean.end
            && let Some(expired_until) = expired_until
        {
            let Some(horizon) = header.delete_horizon() else {
                return Err(format!("the tombstone at offset {offset} has no delete horizon"));
            };
            if horizon < expired_until {
                return Err(format!("the tombstone at offset {offset} has expired"));
            }
        }
    }
    Ok(())
}

fn check_empty_batches(segments: &[Vec<u8>], clean: &Range<Offset>) -> Result<(), String> {
    let mut later_batches: SortedMap<ProducerId, usize> = SortedMap::new();
    for segment in segments.iter().rev() {
        let intact =
            batches(segment).map_while(Result::ok).take_while(|(header, batch)| check_crc(header, batch).is_ok());
        let headers: Vec<BatchHeader> = intact.map(|(header, _)| header).collect();
        for (at, header) in headers.iter().enumerate().rev() {
            if !clean.contains(&header.base_offset) || !header.has_producer_id() || header.is_control() {
                continue;
            }

            let later = later_batches.entry(header.producer_id).or_default();
            let is_recent = *later < if header.is_transactional() { 1 } else { RETRIED_BATCHES_MAX };
            *later += 1;

            let ends_segment = at + 1 == headers.len();
            let may_start_epoch = at == 0 || headers[at - 1].leader_epoch != header.leader_epoch;
            if header.record_count == 0 && !is_recent && !ends_segment && !may_start_epoch {
                if header.base_offset != clean.start {
                    return Err(format!("nothing needs the empty batch at offset {}", header.base_offset));
                }
                runtime::mark!("only the log start offset justifies an empty batch");
            }
        }
    }
    Ok(())
}

/// Returns the records in `clean` that are in no transaction or in a committed one, up to the first corrupt batch.
///
/// # Errors
/// A record in `clean` is aborted.
fn committed_records(bytes: &[u8], clean: &Range<Offset>) -> Result<Vec<(BatchHeader, Record)>, String> {
    let mut committed = Vec::new();
    let mut undecided: SortedMap<ProducerId, Vec<(BatchHeader, Record)>> = SortedMap::new();
    for (header, batch) in batches(bytes).map_while(Result::ok) {
        if check_crc(&header, batch).is_err() {
            break;
        }
        if header.is_control() {
            let Some(ended) = undecided.remove(&header.producer_id) else { continue };
            match (EndTransactionMarker::from_batch(batch).map(|marker| marker.result), ended.first()) {
                (Some(TransactionResult::Commit), _) => committed.extend(ended),
                (Some(TransactionResult::Abort), Some((_, record))) => {
                    return Err(format!("offset {} is of an aborted transaction", record.offset));
                }
                _ => {}
            }
        } else if header.base_offset < clean.end {
            let decoded = records(batch, DECOMPRESSED_BYTES_MAX).unwrap_or_default();
            let kept = decoded.into_iter().filter(|record| clean.contains(&record.offset));
            let list = if header.is_transactional() {
                undecided.entry(header.producer_id).or_default()
            } else {
                &mut committed
            };
            list.extend(kept.map(|record| (header, record)));
        }
    }
    Ok(committed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders, partition_record, register};
    use protocol::{
        compression::Compression,
        ids::{CoordinatorEpoch, LeaderEpoch, ProducerEpoch, Sequence},
        record_batch::{BatchBuilder, DecompressedBatch, empty_batch, patch},
        transaction::ProducerIdAndEpoch,
    };

    const PRODUCER: ProducerIdAndEpoch = ProducerIdAndEpoch { id: ProducerId(1), epoch: ProducerEpoch(0) };

    fn plain() -> BatchBuilder {
        BatchBuilder::new(Compression::None)
    }

    fn batch(mut builder: BatchBuilder, value: Option<&[u8]>) -> Vec<u8> {
        builder.push(WallMillis(0), Some(b"key"), value, &[]);
        builder.finish(PRODUCER.id, PRODUCER.epoch, Sequence(0)).to_vec()
    }

    fn verdict(first: Vec<u8>, mut second: Vec<u8>, first_dirty: i64) -> Result<(), String> {
        patch(&mut second, Offset(1), LeaderEpoch(0));
        let segments = vec![first, second];
        let inspection = Inspection::CompactedLog { tp: orders(), first_dirty: Offset(first_dirty), segments };
        Fixture::new(INVARIANT).cluster().inspect(1, &inspection).verdict
    }

    #[test]
    fn check_fails_when_offsets_topic_is_not_compacted() {
        let topic = MetadataRecord::Topic { name: OFFSETS_TOPIC.into(), topic_id: orders().topic_id };
        let fixture = Fixture::new(INVARIANT).record(register(1)).record(topic);
        assert_violation(fixture.record(partition_record(&[1])).verdict, "without cleanup.policy=compact");
    }

    #[test]
    fn check_fails_when_clean_part_has_key_twice() {
        let value = || batch(plain(), Some(b"value"));
        assert_eq!(verdict(value(), value(), 1), Ok(()));
        assert_violation(verdict(value(), value(), 2), "offsets 0 and 1 have the same key");
    }

    #[test]
    fn check_fails_when_clean_part_has_aborted_record() {
        let ended_by = |result| {
            let marker = EndTransactionMarker { result, coordinator_epoch: CoordinatorEpoch(0) };
            verdict(
                batch(plain().transactional(), Some(b"value")),
                marker.to_batch(PRODUCER, WallMillis(0)).to_vec(),
                1,
            )
        };
        assert_eq!(ended_by(TransactionResult::Commit), Ok(()));
        assert_violation(ended_by(TransactionResult::Abort), "offset 0 is of an aborted transaction");
    }

    #[test]
    fn check_fails_when_producer_has_more_empty_batches_than_it_may_retry() {
        let (header, _) = batches(&batch(plain(), None)).next().unwrap().unwrap();
        let mut segment = Vec::new();
        for offset in 0..8 {
            let mut empty = empty_batch(&header);
            patch(&mut empty, Offset(offset), LeaderEpoch(0));
            segment.extend_from_slice(&empty);
        }

        let segments = [segment];
        assert_eq!(check_empty_batches(&segments, &(Offset(0)..Offset(6))), Ok(()));
        assert_violation(check_empty_batches(&segments, &(Offset(0)..Offset(7))), "empty batch at offset 1");

        // The log starts within the segment.
        assert_eq!(check_empty_batches(&segments, &(Offset(1)..Offset(7))), Ok(()));
        assert_violation(check_empty_batches(&segments, &(Offset(1)..Offset(8))), "empty batch at offset 2");
    }

    #[test]
    fn check_fails_when_tombstone_does_not_expire() {
        let clean = Offset(0)..Offset(1);
        let new = batch(plain(), None);
        assert_eq!(check_log(&new, &clean, None), Ok(()));
        assert_violation(check_log(&new, &clean, Some(WallMillis(5))), "has no delete horizon");

        let dated = DecompressedBatch::decompress(&new, 1_000).unwrap().retain(Some(WallMillis(10)), &[true]).unwrap();
        assert_eq!(check_log(&dated, &clean, Some(WallMillis(5))), Ok(()));
        assert_violation(check_log(&dated, &clean, Some(WallMillis(15))), "has expired");
    }
}
