//! Pure. Idempotent producer: the committed batches of one producer in one partition have contiguous sequence numbers
//! without duplicates. A new producer epoch starts at sequence zero, and so does the first batch of a partition
//! (KIP-98, KIP-360, KAFKA-15591).
//!
//! Retention and compaction do not excuse a gap, because this check remembers every committed batch. Neither does
//! producer state expiration: it takes a day without a record (`producer.id.expiration.ms`), and clocks jump by at most
//! an hour. As in Kafka, a partition that has held records accepts any first sequence from a new producer (KIP-360).

use super::Invariant;
use crate::{
    ledger::Ledger,
    observed::{EventKinds, ObservedEvent},
};
use protocol::ids::{Offset, ProducerEpoch, ProducerId, Sequence, TopicPartition};
use std::collections::BTreeMap;

/// Detects gaps and duplicates in the sequence numbers of committed batches.
#[derive(Default)]
pub struct ProducerSequence {
    /// The current epoch and the next expected sequence number of each producer, by partition.
    next: BTreeMap<(TopicPartition, ProducerId), (ProducerEpoch, Sequence)>,
}

impl Invariant for ProducerSequence {
    fn name(&self) -> &'static str {
        "producer_sequence"
    }

    fn description(&self) -> &'static str {
        "38: a producer's committed batches have contiguous sequence numbers without duplicates"
    }

    fn check_kinds(&self) -> EventKinds {
        EventKinds::REPLICA
    }

    fn check(&mut self, ledger: &mut Ledger, _observed: &ObservedEvent<'_>) -> Result<(), String> {
        for (partition, batch) in &ledger.newly_committed {
            if batch.producer_id == ProducerId::NONE {
                continue;
            }
            let records = (batch.last_offset.0 - batch.base_offset.0 + 1) as i32;
            let next = (batch.producer_epoch, batch.base_sequence.plus(records));
            let last = self.next.insert((*partition, batch.producer_id), next);
            let expected = match last {
                Some((epoch, sequence)) if epoch == batch.producer_epoch => Some(sequence),
                Some((epoch, _)) if epoch > batch.producer_epoch => {
                    return Err(format!(
                        "{partition}: producer {} wrote offset {} in epoch {}, after epoch {epoch}",
                        batch.producer_id, batch.base_offset, batch.producer_epoch
                    ));
                }
                Some(_) => Some(Sequence(0)),
                None if batch.base_offset > Offset::ZERO => None,
                None => Some(Sequence(0)),
            };
            if expected.is_some_and(|expected| expected != batch.base_sequence) {
                return Err(format!(
                    "{partition}: producer {} wrote sequence {} at offset {}, but {} was expected",
                    batch.producer_id,
                    batch.base_sequence,
                    batch.base_offset,
                    expected.expect("checked above")
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::fixture::{Fixture, orders},
        *,
    };
    use protocol::ids::LeaderEpoch;
    use storage::event::{AppendOrigin, LogEvent};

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
            origin: AppendOrigin::Leader,
        }
    }

    fn verdict(second: LogEvent) -> Result<(), String> {
        let fixture = Fixture::new(ProducerSequence::default()).log(1, batch(0, 0, 0)).log(1, second);
        fixture.high_watermark(1, 0, 2, &[1, 2], &[1, 2]).verdict
    }

    #[test]
    fn check_fails_when_sequence_is_duplicated_or_skipped() {
        assert!(verdict(batch(1, 0, 1)).is_ok());
        assert!(verdict(batch(1, 0, 0)).is_err());
        assert!(verdict(batch(1, 0, 2)).is_err());
        assert!(verdict(batch(1, 1, 0)).is_ok());
        assert!(verdict(batch(1, 1, 1)).is_err());
    }

    #[test]
    fn check_requires_sequence_zero_from_new_producer_when_partition_is_empty() {
        let first = |offset: i64, sequence| {
            let other = |batch| match batch {
                LogEvent::Appended {
                    partition,
                    base_offset,
                    last_offset,
                    leader_epoch,
                    crc,
                    base_sequence,
                    origin,
                    ..
                } => {
                    let (producer_id, producer_epoch) = (ProducerId(4), ProducerEpoch(0));
                    LogEvent::Appended {
                        partition,
                        base_offset,
                        last_offset,
                        leader_epoch,
                        crc,
                        producer_id,
                        producer_epoch,
                        base_sequence,
                        origin,
                    }
                }
                other => other,
            };
            let fixture = Fixture::new(ProducerSequence::default());
            let fixture = (0..offset).fold(fixture, |fixture, at| fixture.log(1, batch(at, 0, at as i32)));
            let fixture = fixture.log(1, other(batch(offset, 0, sequence)));
            fixture.high_watermark(1, 0, offset + 1, &[1, 2], &[1, 2]).verdict
        };
        assert!(first(0, 0).is_ok() && first(2, 0).is_ok());
        assert!(first(0, 5).is_err() && first(2, 5).is_ok());
    }
}
