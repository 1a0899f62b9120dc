//! Pure. Idempotent producer: the committed batches of one producer in one partition have contiguous sequence numbers
//! without duplicates. A new producer epoch starts at sequence zero, and so does the first batch of a partition
//! (KIP-98, KIP-360, KAFKA-15591).
//!
//! Retention, compaction and the expiration of producer state do not excuse a gap, because this check remembers every
//! committed batch. As in Kafka, a partition that has held records accepts any first sequence from a new producer
//! (KIP-360), unless its transaction has version 2 (KAFKA-18202). Markers and a group's offsets have no sequence
//! numbers, but a marker may start a new epoch. An expired producer may start an epoch again only if its coordinator
//! has lost state. A producer may skip lost batches only if all of its earlier ones are deleted. As in Kafka, a retry
//! outside a transaction is appended again while the timestamp of its producer's latest batch is older than
//! `producer.id.expiration.ms` (`ProducerStateManager.isProducerExpired`).

use crate::event::Exchange;
use crate::invariants::{AnyEvent, Check, EventKind, ExemptionScope, Invariant, Ledger, ObservedEvent};
use crate::ledger::{Batch, Exemption};
use crate::time::SimTime;
use collections::SortedMap;
use protocol::ids::{Offset, ProducerEpoch, ProducerId, Sequence, TopicPartition};
use protocol::{api, record_batch::BatchHeader, topic_name::OFFSETS_TOPIC};
use std::time::Duration;
use storage::event::BatchKind;
use transactions::metadata::TransactionState;

/// Detects gaps and duplicates in the sequence numbers of committed batches.
pub const INVARIANT: Invariant = Invariant {
    name: "producer_sequence",
    description: "a producer's committed batches have contiguous sequence numbers without duplicates",
    exempts: ExemptionScope::Replica,
    ..Invariant::stateful::<ProducerSequence>(&[EventKind::Replica, EventKind::Exchange])
};

#[derive(Default)]
struct ProducerSequence {
    /// The current epoch and the next expected sequence number of each producer, by partition.
    next: SortedMap<(TopicPartition, ProducerId), (ProducerEpoch, Sequence)>,
    /// The offset after the latest batch of each producer, by partition.
    ends: SortedMap<(TopicPartition, ProducerId), Offset>,
    /// The timestamp of that batch, or else when it was committed.
    written_at: SortedMap<(TopicPartition, ProducerId), SimTime>,
    /// The timestamps of the batches that producers have sent, by CRC. A log append time changes the CRC.
    timestamps: SortedMap<(ProducerId, u32), SimTime>,
}

impl Check for ProducerSequence {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        if let AnyEvent::Exchange(exchange) = observed.event {
            self.note_timestamps(ledger, exchange);
            return Ok(());
        }
        if let Some(tp) = ledger.losses.newly_lost {
            // The remaining batches were checked when they were committed, and a lost one leaves a gap.
            self.next.retain(|(other, _), _| *other != tp);
            self.ends.retain(|(other, _), _| *other != tp);
            ledger.committed.forget_lost_retries(tp);
            let log = &ledger.committed[&tp].log;
            for batch in log.all().iter().filter(|batch| !ledger.committed.is_expired_retry(tp, batch.base_offset)) {
                drop(self.append(ledger, &tp, batch));
            }
            return Ok(());
        }
        for (tp, batch) in &ledger.committed.new_batches {
            let key = (*tp, batch.producer_id);
            let idle = self.written_at.get(&key).map_or(Duration::ZERO, |at| ledger.now.saturating_since(*at));
            let may_have_expired = ledger.setup.producer_expiration.is_some_and(|limit| idle >= limit);
            let is_retry = batch.kind == BatchKind::Plain
                && self.next.get(&key).is_some_and(|next| (batch.producer_epoch, batch.base_sequence) < *next);
            // A retry has an old timestamp too, so its producer may expire again at once.
            if is_retry && may_have_expired && ledger.exemptions.grant(Exemption::ExpiredProducer) {
                ledger
                    .committed
                    .expired_retries
                    .entry(*tp)
                    .or_default()
                    .extend((batch.base_offset.0..batch.end().0).map(Offset));
            } else {
                let timestamp = self.timestamps.get(&(batch.producer_id, batch.crc));
                self.written_at.insert(key, timestamp.copied().unwrap_or(ledger.now));
                self.append(ledger, tp, batch)?;
            }
        }
        Ok(())
    }
}

impl ProducerSequence {
    fn note_timestamps(&mut self, ledger: &Ledger, exchange: &Exchange) {
        if ledger.setup.producer_expiration.is_none() || !exchange.is(&[api::PRODUCE]) {
            return;
        }
        let partitions = exchange.requested().into_iter().filter(|entry| entry.fields.has("records"));
        for header in partitions.filter_map(|entry| BatchHeader::parse(entry.fields.bytes("records")).ok()) {
            let at_ms = header.max_timestamp.0.saturating_sub(ledger.setup.start_date_ms).max(0) as u64;
            self.timestamps.insert((header.producer_id, header.crc), SimTime::from_millis(at_ms));
        }
    }

    /// Advances the producer's sequence, even if the batch does not continue it.
    fn append(&mut self, ledger: &Ledger, partition: &TopicPartition, batch: &Batch) -> Result<(), String> {
        if batch.producer_id == ProducerId::NONE {
            return Ok(());
        }
        let key = (*partition, batch.producer_id);
        let previous_end = self.ends.insert(key, batch.end());
        if let BatchKind::Control(_) = batch.kind {
            if self.next.get(&key).is_none_or(|(epoch, _)| *epoch < batch.producer_epoch) {
                self.next.insert(key, (batch.producer_epoch, Sequence(0)));
            }
            return Ok(());
        }
        let is_transactional = batch.kind == BatchKind::Transactional;
        if is_transactional
            && ledger.metadata.image.topic(partition.topic_id).is_some_and(|topic| &*topic.name == OFFSETS_TOPIC)
        {
            return Ok(());
        }
        let has_version_2 = || {
            let stored = ledger.transactions.of_producer(batch.producer_id).filter(|_| is_transactional);
            stored.is_some_and(|stored| stored.state == TransactionState::Ongoing && stored.version.bumps_epoch())
        };
        let records = (batch.last_offset.0 - batch.base_offset.0 + 1) as i32;
        let next = (batch.producer_epoch, batch.base_sequence.plus(records));
        let last = self.next.insert(key, next);
        let starts_again =
            |last: (ProducerEpoch, Sequence)| last > (batch.producer_epoch, Sequence(0)) && batch.base_sequence.0 == 0;
        if is_transactional && last.is_some_and(starts_again) && ledger.excuses().covers_reused_epoch(batch.producer_id)
        {
            return Ok(());
        }
        let expected = match last {
            Some((epoch, sequence)) if epoch == batch.producer_epoch => Some(sequence),
            Some((epoch, _)) if epoch > batch.producer_epoch => {
                return Err(format!(
                    "{partition}: producer {} wrote offset {} in epoch {}, after epoch {epoch}",
                    batch.producer_id, batch.base_offset, batch.producer_epoch
                ));
            }
            Some(_) => Some(Sequence(0)),
            None if batch.base_offset > Offset::ZERO && !has_version_2() => None,
            None => Some(Sequence(0)),
        };
        let Some(expected) = expected.filter(|expected| *expected != batch.base_sequence) else { return Ok(()) };
        if previous_end.is_some_and(|end| ledger.excuses().covers_sequence_gap(*partition, batch, expected, end)) {
            return Ok(());
        }
        Err(format!(
            "{partition}: producer {} wrote sequence {} at offset {}, but {expected} was expected",
            batch.producer_id, batch.base_sequence, batch.base_offset
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        invariants::fixture::{Fixture, assert_violation, orders, producer, transaction},
        time::SECOND,
    };
    use protocol::{
        ids::LeaderEpoch,
        transaction::{TransactionResult, TransactionVersion},
    };
    use storage::event::{AppendOrigin, LogEvent};
    use transactions::metadata::TransactionMetadata;

    fn batch(offset: i64, epoch: i16, sequence: i32) -> LogEvent {
        LogEvent::Appended {
            partition: orders(),
            base_offset: Offset(offset),
            last_offset: Offset(offset),
            leader_epoch: LeaderEpoch(0),
            crc: offset as u32,
            producer_id: ProducerId(3),
            producer_epoch: ProducerEpoch(epoch),
            base_sequence: Sequence(sequence),
            kind: BatchKind::Plain,
            origin: AppendOrigin::Leader,
        }
    }

    fn verdict(second: LogEvent) -> Result<(), String> {
        let fixture = Fixture::new(INVARIANT).log(1, batch(0, 0, 0)).log(1, second);
        fixture.high_watermark(1, 0, 2, &[1, 2], &[1, 2]).verdict
    }

    #[test]
    fn check_fails_when_sequence_is_duplicated_or_skipped() {
        assert_eq!(verdict(batch(1, 0, 1)), Ok(()));
        assert_violation(verdict(batch(1, 0, 0)), "sequence 0 at offset 1, but 1 was expected");
        assert_violation(verdict(batch(1, 0, 2)), "sequence 2 at offset 1, but 1 was expected");
        assert_eq!(verdict(batch(1, 1, 0)), Ok(()));
        assert_violation(verdict(batch(1, 1, 1)), "sequence 1 at offset 1, but 0 was expected");
    }

    #[test]
    fn check_requires_sequence_zero_from_new_producer_when_partition_is_empty() {
        let first = |offset: i32, sequence| {
            let write = |fixture: Fixture, id, sequence| {
                fixture.commit_batch(orders(), producer(id, 0), Sequence(sequence), BatchKind::Plain)
            };
            let fixture = (0..offset).fold(Fixture::new(INVARIANT), |fixture, at| write(fixture, 3, at));
            write(fixture, 4, sequence).verdict
        };
        assert_eq!(first(0, 0), Ok(()));
        assert_eq!(first(2, 0), Ok(()));
        assert_violation(first(0, 5), "sequence 5 at offset 0, but 0 was expected");
        assert_eq!(first(2, 5), Ok(()));
    }

    #[test]
    fn check_restarts_sequence_only_after_marker_with_new_epoch() {
        let next = |epoch, sequence| {
            let fixture = Fixture::new(INVARIANT).cluster().data(producer(1, 0));
            let fixture = fixture.marker(producer(1, epoch), TransactionResult::Commit);
            fixture.commit_batch(orders(), producer(1, epoch), Sequence(sequence), BatchKind::Transactional).verdict
        };
        assert_eq!(next(0, 1), Ok(()));
        assert_eq!(next(1, 0), Ok(()));
        assert_violation(next(0, 0), "sequence 0 at offset 2, but 1 was expected");
        assert_violation(next(1, 1), "sequence 1 at offset 2, but 0 was expected");
    }

    #[test]
    fn check_requires_sequence_zero_from_new_producer_with_transaction_version_2() {
        let first = |version| {
            let ongoing = TransactionMetadata { version, ..transaction(TransactionState::Ongoing, producer(2, 0)) };
            let fixture = Fixture::new(INVARIANT).cluster().data(producer(1, 0));
            let fixture = fixture.stored_as("payments", Some(ongoing));
            fixture.commit_batch(orders(), producer(2, 0), Sequence(5), BatchKind::Transactional).verdict
        };
        assert_eq!(first(TransactionVersion::V0), Ok(()));
        assert_violation(first(TransactionVersion::V2), "sequence 5 at offset 1, but 0 was expected");
    }

    #[test]
    fn check_allows_gap_only_if_later_batches_are_lost_and_earlier_ones_are_deleted() {
        let verdict = |kept, log_start, sequence| {
            let write = |fixture: Fixture, sequence| {
                fixture.commit_batch(orders(), producer(1, 0), Sequence(sequence), BatchKind::Plain)
            };
            let fixture = (0..4).fold(Fixture::new(INVARIANT).cluster(), write);
            let deleted = LogEvent::StartAdvanced { partition: orders(), to: Offset(log_start), kept_bytes: 0 };
            write(fixture.truncate(1, 4, kept).log(1, deleted).elect_uncleanly(1, 0, kept), sequence).verdict
        };
        assert_eq!(verdict(2, 2, 4), Ok(()));
        // The leader has a batch of the producer.
        assert_violation(verdict(2, 1, 4), "sequence 4 at offset 2, but 2 was expected");
        // Nothing was lost.
        assert_violation(verdict(4, 4, 6), "sequence 6 at offset 4, but 4 was expected");
        // A duplicate is not a gap.
        assert_violation(verdict(2, 2, 1), "sequence 1 at offset 2, but 2 was expected");
    }

    fn write_plain(fixture: Fixture, sequence: i32) -> Fixture {
        fixture.commit_batch(orders(), producer(1, 0), Sequence(sequence), BatchKind::Plain)
    }

    /// A producer that expires after 20 s writes the sequences 0 and 1, waits, and writes these.
    fn after_idling(idle_s: u64, sequences: &[i32]) -> Fixture {
        let mut fixture = Fixture::new(INVARIANT).cluster();
        fixture.ledger.setup.producer_expiration = Some(20 * SECOND);
        sequences.iter().copied().fold((0..2).fold(fixture, write_plain).wait(idle_s), write_plain)
    }

    #[test]
    fn check_allows_duplicate_but_no_gap_while_producer_may_have_expired() {
        assert_eq!(after_idling(20, &[0, 1, 0, 2]).verdict, Ok(()));
        assert_violation(after_idling(19, &[1]).verdict, "sequence 1 at offset 2, but 2 was expected");
        // A gap is no retry.
        assert_violation(after_idling(20, &[3]).verdict, "sequence 3 at offset 2, but 2 was expected");
        // The leader knows the producer again.
        assert_violation(after_idling(20, &[2, 1]).verdict, "sequence 1 at offset 3, but 3 was expected");
    }

    #[test]
    fn lost_retry_does_not_excuse_next_record_at_its_offset() {
        let fixture = after_idling(20, &[0, 1]).truncate(1, 4, 3).elect_uncleanly(1, 0, 3);
        assert_eq!([2, 3].map(|at| fixture.ledger.committed.is_expired_retry(orders(), Offset(at))), [true, false]);
    }

    #[test]
    fn check_allows_epoch_to_start_again_only_if_producer_may_expire_and_has_lost_state() {
        let verdict = |may_expire: bool, kept, (epoch, sequence)| {
            let mut fixture = Fixture::new(INVARIANT).cluster();
            fixture.ledger.setup.server_properties.extend(may_expire.then(|| "producer.id.expiration.ms".to_owned()));
            let fixture = fixture.data(producer(1, 1)).marker(producer(1, 1), TransactionResult::Abort);
            let fixture = fixture.commit_batch(orders(), producer(1, 1), Sequence(1), BatchKind::Transactional);
            let fixture = fixture.truncate(1, 3, kept).elect_uncleanly(1, 0, kept);
            let again =
                fixture.commit_batch(orders(), producer(1, epoch), Sequence(sequence), BatchKind::Transactional);
            again.verdict
        };
        for (start, violation) in [((0, 0), "in epoch 0, after epoch 1"), ((1, 0), "wrote sequence 0")] {
            assert_eq!(verdict(true, 2, start), Ok(()), "{start:?}");
            assert_violation(verdict(false, 2, start), violation);
            assert_violation(verdict(true, 3, start), violation);
        }
        assert_violation(verdict(true, 2, (0, 3)), "in epoch 0, after epoch 1");
        assert_violation(verdict(true, 2, (1, 3)), "sequence 3 at offset 2, but 1 was expected");
    }
}
