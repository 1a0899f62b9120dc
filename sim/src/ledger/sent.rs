//! Pure. What clients were told of every record that they sent.

use crate::{
    event::{ClientEvent, NamedPartition, RecordTag},
    sorted_map::SortedMap,
};
use protocol::ids::Offset;
use std::collections::BTreeMap;

/// One record, from the moment at which a writer was about to send it.
#[derive(Clone, Debug)]
pub struct SentRecord {
    /// Where to.
    pub to: NamedPartition,
    /// Where it lies there, as whoever spoke first of it was told.
    pub offset: Option<Offset>,
    /// With acks=all by an idempotent producer: the strongest promise.
    pub safe: bool,
    /// It was acknowledged with acks=all.
    pub acked: bool,
    /// It was refused for certain.
    pub rejected: bool,
    /// Somebody has read it.
    pub read: bool,
    /// The final drain has.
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

/// All of them, by writer and operation.
#[derive(Clone, Debug, Default)]
pub struct SentRecords {
    writers: BTreeMap<u32, SortedMap<u64, SentRecord>>,
}

impl SentRecords {
    /// What is known of one.
    pub fn get(&self, tag: RecordTag) -> Option<&SentRecord> {
        self.writers.get(&tag.writer)?.get(tag.operation)
    }

    /// All of them, in the order of their tags.
    pub fn all(&self) -> impl Iterator<Item = (RecordTag, &SentRecord)> {
        let of_writer = |(writer, records): (&u32, _)| (*writer, records);
        self.writers.iter().map(of_writer).flat_map(|(writer, records): (u32, &SortedMap<u64, SentRecord>)| {
            records.iter().map(move |(operation, sent)| (RecordTag { writer, operation }, sent))
        })
    }

    pub(super) fn observe(&mut self, event: &ClientEvent) {
        match event {
            ClientEvent::SendInvoked { to, tag, safe, .. } => self.entry(*tag, to).safe = *safe,
            ClientEvent::SendAcknowledged { to, tag, offset, safe } => {
                let sent = self.entry(*tag, to);
                // The topic may have been deleted and created again since it was sent. A broker that no longer knows where a
                // record lies that it was sent twice says that it has it.
                match offset {
                    Some(offset) if sent.safe => sent.set_offset(to, *offset),
                    // Without idempotence it may be there twice, and this one is promised.
                    Some(offset) => (sent.to, sent.offset) = (to.clone(), Some(*offset)),
                    None if sent.to.topic_id != to.topic_id => (sent.to, sent.offset) = (to.clone(), None),
                    None => {}
                }
                sent.acked = *safe;
            }
            ClientEvent::SendRejected { to, tag, .. } => self.entry(*tag, to).rejected = true,
            ClientEvent::Polled { from, offset, tag, reader } => {
                let writer = self.writers.get_mut(&tag.writer);
                let Some(sent) = writer.and_then(|records| records.get_mut(tag.operation)) else { return };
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
        self.writers.entry(tag.writer).or_default().or_insert_with(tag.operation, || SentRecord {
            to: to.clone(),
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

    /// Where a record lies that was read at 3 before it was acknowledged at 5.
    fn recorded_offset(safe: bool) -> Option<Offset> {
        let (to, tag) = (named_partition(), tag(1));
        let mut sent = SentRecords::default();
        sent.observe(&ClientEvent::SendInvoked { to: to.clone(), tag, safe, keyed: None });
        sent.observe(&ClientEvent::Polled { from: to.clone(), offset: Offset(3), tag, reader: 1 });
        sent.observe(&ClientEvent::SendAcknowledged { to, tag, offset: Some(Offset(5)), safe });
        sent.get(tag).and_then(|sent| sent.offset)
    }

    #[test]
    fn acknowledged_offset_replaces_read_offset_only_without_idempotence() {
        assert_eq!(recorded_offset(false), Some(Offset(5)));
        assert_eq!(
            recorded_offset(true),
            Some(Offset(3)),
            "it lies in one place, or `one_offset_per_value` reports it"
        );
    }
}
