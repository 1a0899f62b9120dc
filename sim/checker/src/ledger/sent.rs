//! Pure. The client history of every produced record: whether it was acknowledged, rejected or read, and at which
//! offset.

use crate::{
    event::{ClientEvent, NamedPartition, RecordTag},
    time::SimTime,
};
use collections::SortedMap;
use protocol::ids::Offset;

/// The history of one record, from just before its producer sent it.
#[derive(Clone, Debug)]
pub struct SentRecord {
    /// The destination partition.
    pub to: NamedPartition,
    /// When it was sent.
    pub sent_at: SimTime,
    /// The record's offset, as first reported to a producer or a consumer.
    pub offset: Option<Offset>,
    /// Whether an idempotent producer sent it with acks=all, which is the strongest guarantee.
    pub safe: bool,
    /// Whether it was acknowledged with acks=all.
    pub acked: bool,
    /// Whether it was definitely rejected.
    pub rejected: bool,
    /// Whether any consumer has read it.
    pub read: bool,
    /// Whether the final drain has read it.
    pub drained: bool,
}

impl SentRecord {
    fn set_offset(&mut self, tp: &NamedPartition, offset: Offset) {
        if self.to.topic_id != tp.topic_id {
            (self.to, self.offset) = (tp.clone(), None);
        }
        self.offset.get_or_insert(offset);
    }
}

/// The histories of all produced records, by writer and operation number.
#[derive(Clone, Debug, Default)]
pub struct SentRecords {
    writers: SortedMap<u32, SortedMap<u64, SentRecord>>,
}

impl SentRecords {
    /// Returns the history of the record with this tag.
    pub fn get(&self, tag: RecordTag) -> Option<&SentRecord> {
        self.writers.get(&tag.writer)?.get(&tag.operation)
    }

    /// Returns all records in tag order.
    pub fn all(&self) -> impl Iterator<Item = (RecordTag, &SentRecord)> {
        self.writers.iter().flat_map(|(&writer, records)| {
            records.iter().map(move |(&operation, sent)| (RecordTag { writer, operation }, sent))
        })
    }

    pub(super) fn observe(&mut self, event: &ClientEvent, now: SimTime) {
        match event {
            ClientEvent::SendInvoked { to, tag, safe, .. } => {
                let sent = self.entry(*tag, to);
                (sent.safe, sent.sent_at) = (*safe, now);
            }
            ClientEvent::SendAcknowledged { to, tag, offset, safe } => {
                let sent = self.entry(*tag, to);
                // The topic may have been deleted and recreated since the send. A broker that no longer knows the
                // offset of a duplicate acknowledges it without an offset.
                match offset {
                    Some(offset) if sent.safe => sent.set_offset(to, *offset),
                    // Without idempotence the log may have duplicates; the guarantee covers this copy.
                    Some(offset) => (sent.to, sent.offset) = (to.clone(), Some(*offset)),
                    None if sent.to.topic_id != to.topic_id => (sent.to, sent.offset) = (to.clone(), None),
                    None => {}
                }
                sent.acked = *safe;
            }
            ClientEvent::SendRejected { to, tag, .. } => self.entry(*tag, to).rejected = true,
            ClientEvent::Polled { from, offset, tag, reader } => {
                let writer = self.writers.get_mut(&tag.writer);
                let Some(sent) = writer.and_then(|records| records.get_mut(&tag.operation)) else { return };
                if !sent.acked && sent.to.has_same_name(from) {
                    sent.set_offset(from, *offset);
                }
                sent.read = true;
                sent.drained |= *reader == ClientEvent::DRAIN;
            }
            _ => {}
        }
    }

    fn entry(&mut self, tag: RecordTag, to: &NamedPartition) -> &mut SentRecord {
        self.writers.entry(tag.writer).or_default().entry(tag.operation).or_insert_with(|| SentRecord {
            to: to.clone(),
            sent_at: SimTime::START,
            offset: None,
            safe: false,
            acked: false,
            rejected: false,
            read: false,
            drained: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{named_partition, tag};

    /// Returns the recorded offset of a record that was read at 3 and then acknowledged at 5.
    fn recorded_offset(safe: bool) -> Option<Offset> {
        let to = named_partition();
        let tag = tag(1);
        let mut sent = SentRecords::default();
        sent.observe(&ClientEvent::SendInvoked { to: to.clone(), tag, safe, keyed: None }, SimTime::START);
        sent.observe(&ClientEvent::Polled { from: to.clone(), offset: Offset(3), tag, reader: 1 }, SimTime::START);
        sent.observe(&ClientEvent::SendAcknowledged { to, tag, offset: Some(Offset(5)), safe }, SimTime::START);
        sent.get(tag).and_then(|sent| sent.offset)
    }

    #[test]
    fn acknowledged_offset_replaces_read_offset_only_without_idempotence() {
        assert_eq!(recorded_offset(false), Some(Offset(5)));
        assert_eq!(
            recorded_offset(true),
            Some(Offset(3)),
            "the record has one offset, or `one_offset_per_value` reports it"
        );
    }
}
