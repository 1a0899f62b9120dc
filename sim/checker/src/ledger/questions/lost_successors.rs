//! Pure. Which records of a coordinator has compaction removed in favour of a successor that was then lost?
//!
//! Suppose that a key has the values `a` and `b`. The cleaner removes `a`, and an unclean election loses `b`. The key then
//! has no value, although the ledger's uncompacted log has `a`. That lasts until the key is written again.

use super::LogContents;
use crate::ledger::{Batch, BatchContents};
use collections::SortedMap;
use groups::record::Record;
use protocol::ids::{BrokerId, Offset, TopicPartition};

impl<'a> LogContents<'a> {
    /// Returns the group records below `end` that a replica may lack, because their successors are lost.
    pub fn group_records_with_lost_successor(
        self,
        broker: BrokerId,
        tp: TopicPartition,
        end: Offset,
    ) -> Vec<&'a Record> {
        let ledger = self.ledger;
        let history = ledger.compaction.history(tp).filter(|history| !history.lost_after_cleaning().is_empty());
        let Some((history, replica)) = history.zip(ledger.nodes.replica(broker, tp)) else { return Vec::new() };

        let mut removed = SortedMap::new();
        for batch in replica.log.between(Offset::ZERO, end) {
            let Some(contents) = ledger.groups.written(tp, batch) else { continue };
            for (offset, record) in (batch.base_offset.0..).zip(contents.records()) {
                let (key, _) = record.encode();
                // A record in a transaction replaces no other, because the transaction may abort.
                let is_plain = matches!(contents, BatchContents::Plain(_));
                if history.is_record_removed(Offset(offset)) {
                    removed.insert((key, is_plain), record);
                } else if is_plain {
                    removed.remove(&(key, is_plain));
                }
            }
        }

        let lost = history.lost_after_cleaning();
        let has_lost_successor = |record: &&Record| lost.iter().any(|batch| self.may_replace(tp, batch, record));
        removed.values().copied().filter(has_lost_successor).collect()
    }

    /// Returns whether a batch can be the reason for which the cleaner has removed a group record.
    fn may_replace(self, tp: TopicPartition, batch: &Batch, record: &Record) -> bool {
        match self.ledger.groups.written(tp, batch) {
            Some(BatchContents::Plain(records) | BatchContents::Transactional(_, records)) => {
                let (key, _) = record.encode();
                records.iter().any(|successor| successor.encode().0 == key)
            }
            Some(BatchContents::Marker(..)) => matches!(record, Record::Offset { .. }),
            None => true,
        }
    }

    /// Returns whether a replica may lack the record of a transactional id at `offset`, because its successor is lost.
    pub fn has_lost_transaction_successor(self, tp: TopicPartition, id: &str, offset: Offset) -> bool {
        let Some(history) = self.ledger.compaction.history(tp) else { return false };
        let is_successor = |batch: &Batch| {
            let records = self.ledger.transactions.written(tp, batch);
            batch.base_offset > offset && records.is_none_or(|records| records.iter().any(|record| *record.id == *id))
        };
        history.is_record_removed(offset) && history.lost_after_cleaning().iter().any(is_successor)
    }
}
