//! Pure. What `read_committed` consumers received from each partition, and what they passed over. All of them must
//! agree: an offset that one receives, no other skips.

use super::{AnomalyKind, IsRemoved, Outcome, TransactionHistory};
use crate::event::{ClientEvent, NamedPartition, RecordTag, TransactionName};
use collections::SortedMap;
use protocol::ids::Offset;
use std::{ops::Range, sync::Arc};

struct Reader {
    client: u32,
    group: Option<Arc<str>>,
    /// For a reader without a group, the offset after the last record from each partition.
    positions: SortedMap<NamedPartition, Offset>,
}

#[derive(Default)]
pub(super) struct PartitionReads {
    /// The offsets that were received, in runs of one transaction: the end and the transaction, by the first offset.
    received: SortedMap<Offset, (Offset, Option<TransactionName>)>,
    /// The offsets that were passed over: the end of the longest gap and its reader, by the first offset.
    gaps: SortedMap<Offset, (Offset, u32)>,
}

impl PartitionReads {
    /// Returns each offset of the range that was received, with the transaction of its record.
    pub(super) fn received(&self, range: Range<Offset>) -> impl Iterator<Item = (Offset, Option<TransactionName>)> {
        let Range { start, end } = range;
        let first = self.received.range(..=start).next_back().map_or(start, |(first, _)| *first);
        self.received.range(first..end.max(first)).flat_map(move |(from, (to, name))| {
            (from.0.max(start.0)..to.0.min(end.0)).map(move |offset| (Offset(offset), *name))
        })
    }

    /// Adds a received offset, and returns whether it is new.
    fn receive(&mut self, offset: Offset, name: Option<TransactionName>) -> bool {
        let start = match self.received.range(..=offset).next_back() {
            Some((_, (end, _))) if offset < *end => return false,
            Some((start, run)) if *run == (offset, name) => *start,
            _ => offset,
        };
        self.received.insert(start, (offset.plus(1), name));
        true
    }

    fn skipped_by(&self, offset: Offset) -> Option<u32> {
        self.gaps.range(..=offset).next_back().and_then(|(_, (end, reader))| (offset < *end).then_some(*reader))
    }
}

#[derive(Default)]
pub(super) struct Reads {
    readers: SortedMap<u32, Reader>,
    pub(super) partitions: SortedMap<NamedPartition, PartitionReads>,
}

impl TransactionHistory {
    /// Returns whether the consumer with this reader id uses `read_committed`.
    pub fn is_read_committed(&self, reader: u32) -> bool {
        self.reads.readers.contains_key(&reader)
    }

    /// Reports the visible transactions with records that a consumer read and a completed final read did not. A lost
    /// end of a log leaves no gap, so no other check finds it. This holds only if the cluster removes no records, and
    /// the final read looked up its end offsets after all other consumers had stopped.
    pub fn check_final_read_is_complete(&mut self) {
        if !self.has_final_read {
            return;
        }
        let mut lost = Vec::new();
        for (name, transaction) in &self.transactions {
            let seen = transaction.seen;
            let again = transaction.in_final_read;
            if transaction.is_visible && again < seen {
                lost.push((*name, format!("consumers read {seen} records of {name}, but the final read only {again}")));
            }
        }
        for (name, message) in lost {
            self.report(AnomalyKind::LostCommit, &[name], message);
        }
    }

    pub(super) fn add_reader(&mut self, client: u32, reader: u32, group: Option<Arc<str>>) {
        if let Some(group) = &group {
            self.groups.add_member(client, group);
        }
        self.reads.readers.insert(reader, Reader { client, group, positions: SortedMap::new() });
    }

    pub(super) fn polled(
        &mut self,
        reader: u32,
        (from, offset): (&NamedPartition, Offset),
        tag: Option<RecordTag>,
        is_removed: IsRemoved<'_>,
    ) {
        let Some(Reader { client, group, positions }) = self.reads.readers.get_mut(&reader) else { return };
        let client = *client;
        let is_member = group.is_some();
        let position = match is_member {
            true => offset,
            false => positions.insert(from.clone(), offset.plus(1)).unwrap_or(Offset::ZERO),
        };
        let name = tag.and_then(|tag| self.transaction_of(tag));
        let is_new = self.check_skips(reader, (from, position..offset), name, is_removed);
        self.stats.read += u64::from(is_new);
        if let Some(own) = self.current_mut(client) {
            if name.is_some() && own.read_from.last() != name.as_ref() {
                own.read_from.extend(name);
            }
            match own.input.last_mut() {
                Some((tp, run)) if tp == from && run.end == offset => run.end = offset.plus(1),
                _ if is_member => own.input.push((from.clone(), offset..offset.plus(1))),
                _ => {}
            }
        }
        let Some((tag, name)) = tag.zip(name) else { return };
        self.observed(name, reader, || format!("read record {tag} at {from} offset {offset}"));
        let transaction = self.transaction_mut(name);
        let was_unread = transaction.unread.remove(&tag.operation).is_some();
        transaction.seen += usize::from(was_unread);
        transaction.in_final_read += usize::from(reader == ClientEvent::COMMITTED_DRAIN);
        if transaction.unread.is_empty() {
            // An emptied map keeps its root node.
            transaction.unread = SortedMap::new();
        }
        if is_new && !was_unread && transaction.outcome != Outcome::Aborted {
            let message = format!("record {tag} of {name} is visible a second time, at {from} offset {offset}");
            self.report(AnomalyKind::DuplicateRecord, &[name], message);
        }
    }

    /// Records that a reader passed over `gap` and received the record at its end, which belongs to `name`. Returns
    /// whether it is the first reader of that record.
    fn check_skips(
        &mut self,
        reader: u32,
        (tp, gap): (&NamedPartition, Range<Offset>),
        name: Option<TransactionName>,
        is_removed: IsRemoved<'_>,
    ) -> bool {
        let reads = self.reads.partitions.entry(tp.clone()).or_default();
        let offset = gap.end;
        let mut skips = Vec::new();
        if !gap.is_empty() {
            let longest = reads.gaps.entry(gap.start).or_insert((offset, reader));
            *longest = (offset, reader).max(*longest);
            let skipped = reads.received(gap).find(|(offset, _)| !is_removed(tp, Some(*offset)));
            skips.extend(skipped.map(|skipped| (reader, skipped)));
        }
        let is_new = reads.receive(offset, name);
        if is_new {
            let other = reads.skipped_by(offset).filter(|_| !is_removed(tp, Some(offset)));
            skips.extend(other.map(|other| (other, (offset, name))));
        }
        for (reader, (offset, name)) in skips {
            let of = name.map_or_else(String::new, |name| format!(" of {name}"));
            let reader = self.names.name(reader);
            let message = format!("{reader} skipped the record{of} at {tp} offset {offset}, which another read");
            if let Some(anomaly) = self.report(AnomalyKind::SkippedRecord, name.as_slice(), message) {
                anomaly.record = Some((tp.clone(), offset));
            }
        }
        is_new
    }
}

#[cfg(test)]
mod tests {
    use super::{super::script::Script, *};
    use crate::transactions::script::{named_partition, tag};

    #[test]
    fn history_reports_record_that_is_visible_at_two_offsets() {
        let once = || Script::new().init(1).begin(1).send(1, 0).commit(1).read(8, 0);
        assert_eq!(once().read(9, 0).history().anomalies(), []);
        let again = ClientEvent::Polled { from: named_partition(), offset: Offset(1), tag: tag(0), reader: 8 };
        let history = once().record(again).history();
        assert_eq!(history.anomalies()[0].kind, AnomalyKind::DuplicateRecord);
    }

    #[test]
    fn history_reports_lost_commit_when_final_read_lacks_record_that_was_read() {
        let kinds = |script: Script| -> Vec<AnomalyKind> {
            let mut history = script.history();
            history.check_final_read_is_complete();
            history.anomalies().iter().map(|anomaly| anomaly.kind).collect()
        };
        let last = ClientEvent::COMMITTED_DRAIN;
        let read = || Script::new().init(1).begin(1).send(1, 0).send(1, 1).commit(1).read(8, 0).read(8, 1).read(9, 0);
        assert!(kinds(read()).is_empty());
        assert!(kinds(read().read(last, 0).read(last, 1).final_read()).is_empty());
        assert_eq!(kinds(read().read(last, 0).final_read()), [AnomalyKind::LostCommit]);
        assert_eq!(kinds(read().final_read()), [AnomalyKind::LostCommit]);
    }

    #[test]
    fn history_keeps_one_run_and_no_record_of_transaction_that_was_read() {
        let script = (0..100).fold(Script::new().init(1).begin(1), |script, offset| script.send(1, offset));
        let history = (0..100).fold(script.commit(1), |script, offset| script.read(9, offset)).history();
        assert!(history.transactions.values().all(|transaction| transaction.unread.is_empty()));
        assert_eq!(history.reads.partitions[&named_partition()].received.len(), 1);
        assert_eq!((history.stats().sent, history.stats().read), (100, 100));
    }
}
