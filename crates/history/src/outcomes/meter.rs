//! Pure. Measures the outcomes of a run from its client history. All times are in nanoseconds.

use super::{Outcomes, reads::ConsumerReads};
use crate::event::{
    ClientEvent, MemberEvent, NamedPartition, PartitionName, RecordKey, RecordTag, TransactionAction, TransactionEvent,
};
use collections::{SortedMap, SortedSet};
use protocol::ids::{Offset, TopicId};

/// How the brokers may remove the records of a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicRemoval {
    /// Retention or DeleteRecords may advance the log start offset.
    pub deletes: bool,
    /// Log compaction may remove a tombstone, and a record that has a later one with its key.
    pub compacts: bool,
}

/// What the history cannot tell about the logs at the end of a run.
pub struct FinalLog<'a> {
    /// Returns the removal that a topic's configs allow.
    pub removal: &'a dyn Fn(&str) -> TopicRemoval,
    /// Returns whether some replica still stores a record that the final read did not reach, because its partition is
    /// offline.
    pub is_stored: &'a dyn Fn(&MeasuredRecord) -> bool,
}

/// One record and the result of its send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeasuredRecord {
    /// The producer and its operation number.
    pub tag: RecordTag,
    /// The destination partition.
    pub partition: NamedPartition,
    /// The offset in the acknowledgement. `acks=0` has none.
    pub offset: Option<Offset>,
    /// When the application sent the record.
    pub sent_at: u64,
    /// When the send succeeded.
    pub acknowledged_at: Option<u64>,
    /// Whether it was acknowledged with `acks=all`.
    pub is_acks_all: bool,
    /// For the output of a pipeline: the offset and the tag of its input.
    pub input: Option<(Offset, RecordTag)>,
    /// When the application could rely on the record: at the acknowledgement, or at the commit of its transaction.
    pub(super) promised_at: Option<u64>,
    pub(super) is_transactional: bool,
    key: Option<RecordKey>,
}

/// A time in which a client had work for a partition and made no progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    /// The partition that the client waited for.
    pub partition: PartitionName,
    /// The start of the wait.
    pub from: u64,
    /// The end of the wait.
    pub to: u64,
}

impl Outage {
    /// Stores the outage in `longest` if it is longer than the one there.
    pub(super) fn keep_longest(longest: &mut Option<Self>, partition: &PartitionName, from: u64, to: u64) {
        if longest.as_ref().is_none_or(|known| to.saturating_sub(from) > known.to - known.from) {
            *longest = Some(Self { partition: partition.clone(), from: from.min(to), to });
        }
    }

    fn millis(outage: Option<&Self>) -> u64 {
        outage.map_or(0, |outage| (outage.to - outage.from) / 1_000_000)
    }
}

/// The outcomes of a run, and the records and times behind them.
#[derive(Clone, Debug, Default)]
pub struct Measurements {
    /// The outcomes, except `offline` and `leader_changes`, which the history does not show.
    pub outcomes: Outcomes,
    /// The records that count as lost.
    pub lost: Vec<MeasuredRecord>,
    /// The record of each extra copy.
    pub duplicated: Vec<MeasuredRecord>,
    /// The records that count as reordered.
    pub reordered: Vec<MeasuredRecord>,
    /// The records that count as skipped, once for each group.
    pub skipped: Vec<MeasuredRecord>,
    /// The longest write outage.
    pub write_outage: Option<Outage>,
    /// The longest read outage.
    pub read_outage: Option<Outage>,
    /// The time of each acknowledgement, in ascending order.
    pub acknowledged_at: Vec<u64>,
    /// The time at which any consumer first received each record, in ascending order.
    pub consumed_at: Vec<u64>,
}

/// The sends of one producer to one partition that have no result yet.
#[derive(Clone, Copy, Debug, Default)]
struct Waiting {
    sends: u64,
    /// Since when the producer has had work and no acknowledgement. A failed send does not end the wait, unless the
    /// client then replaces its transactional producer, as it does after being fenced.
    since: Option<u64>,
}

/// What the final read found in one partition.
#[derive(Clone, Debug, Default)]
pub(super) struct FinalPartition {
    topic_id: Option<TopicId>,
    /// The tagged records, in offset order.
    pub records: Vec<(Offset, RecordTag)>,
    first_offset: Option<Offset>,
    /// The offset of the record that was produced to mark the end, if the read reached it.
    end: Option<Offset>,
}

/// Collects the client history of a run.
#[derive(Clone, Debug, Default)]
pub struct OutcomeMeter {
    records: SortedMap<RecordTag, MeasuredRecord>,
    /// The records of each transactional producer's open transaction.
    transactions: SortedMap<u32, Vec<RecordTag>>,
    /// The producer of each pipeline member, by the id of its consumer.
    pipelines: SortedMap<u32, u32>,
    /// The input for which each pipeline member sends its next record.
    inputs: SortedMap<u32, (Offset, RecordTag)>,
    /// Since when each transactional producer has waited for its coordinator.
    coordinator_waits: SortedMap<u32, u64>,
    waiting: SortedMap<(u32, PartitionName), Waiting>,
    write_outage: Option<Outage>,
    failed: u64,
    last_send_at: u64,
    last_event_at: u64,
    reads: ConsumerReads,
    log: SortedMap<PartitionName, FinalPartition>,
}

impl OutcomeMeter {
    /// Records an event of a producer or a consumer.
    pub fn observe_client(&mut self, at: u64, event: &ClientEvent) {
        self.last_event_at = at;
        match event {
            ClientEvent::SendInvoked { to, tag, keyed, .. } if tag.writer < RecordTag::DRAIN_WRITER => {
                self.sent(at, to, *tag, *keyed);
            }
            ClientEvent::SendAcknowledged { to, tag, offset, safe } => {
                let Some(record) = self.records.get_mut(tag) else { return };
                record.partition = to.clone();
                record.offset = *offset;
                record.acknowledged_at = Some(at);
                record.is_acks_all = *safe;
                if !record.is_transactional {
                    record.promised_at = Some(at);
                }
                self.completed(at, to, *tag, true);
            }
            ClientEvent::SendRejected { to, tag, .. } | ClientEvent::SendUnknown { to, tag } => {
                self.failed += 1;
                self.completed(at, to, *tag, false);
            }
            ClientEvent::Polled { from, offset, tag, reader: ClientEvent::DRAIN } => {
                let partition = self.final_partition(from, *offset);
                match tag.writer {
                    RecordTag::DRAIN_WRITER => partition.end = Some(*offset),
                    _ if partition.records.last().is_some_and(|(last, _)| last >= offset) => {}
                    _ => partition.records.push((*offset, *tag)),
                }
            }
            ClientEvent::PolledForeign { from, offset, reader: ClientEvent::DRAIN } => {
                self.final_partition(from, *offset);
            }
            ClientEvent::Polled { offset, tag, reader, .. } if self.pipelines.contains_key(reader) => {
                self.inputs.insert(self.pipelines[reader], (*offset, *tag));
            }
            // A transactional producer reads only now and then, as part of a transaction.
            ClientEvent::Polled { reader, .. } if self.transactions.contains_key(reader) => {}
            ClientEvent::Polled { from, offset, tag, reader } => self.reads.polled(at, *reader, from, *offset, *tag),
            _ => {}
        }
    }

    /// Records an event of a group member.
    pub fn observe_member(&mut self, event: &MemberEvent) {
        self.reads.observe_member(event);
    }

    /// Records that a consumer without a group has restarted with a new reader id.
    pub fn observe_restart(&mut self, reader: u32, first_reader: u32) {
        self.reads.restarted(reader, first_reader);
    }

    /// Records an event of a transactional client.
    pub fn observe_transaction(&mut self, at: u64, TransactionEvent { client, action }: &TransactionEvent) {
        self.time_coordinator(at, *client, action);
        if matches!(action, TransactionAction::InitInvoked { .. }) {
            // The new producer may have no record for such a partition for a long time.
            self.waiting.retain(|(writer, _), waiting| writer != client || waiting.sends > 0);
        }
        match action {
            TransactionAction::InitInvoked { .. } | TransactionAction::Began { .. } => {
                self.transactions.insert(*client, Vec::new());
            }
            TransactionAction::Committed => {
                for tag in self.transactions.get_mut(client).map(std::mem::take).unwrap_or_default() {
                    self.records.entry(tag).and_modify(|record| record.promised_at = Some(at));
                }
            }
            TransactionAction::ReadsCommitted { reader, group: Some(_) } if reader != client => {
                self.pipelines.insert(*reader, *client);
            }
            TransactionAction::ReadsCommitted { reader, .. } => self.reads.reads_committed(*reader),
            _ => {}
        }
    }

    /// A producer writes nothing while it waits for its coordinator, so that is an outage of its last partition.
    fn time_coordinator(&mut self, at: u64, client: u32, action: &TransactionAction) {
        use TransactionAction::{AbortInvoked, Aborted, CommitInvoked, Committed, InitInvoked, Initialized};
        match action {
            InitInvoked { .. } | CommitInvoked | AbortInvoked => {
                self.coordinator_waits.entry(client).or_insert(at);
            }
            Initialized { .. } | Committed | Aborted => {
                let own =
                    RecordTag { writer: client, operation: 0 }..=RecordTag { writer: client, operation: u64::MAX };
                let last = self.records.range(own).next_back().map(|(_, record)| record.partition.name());
                if let (Some(since), Some(partition)) = (self.coordinator_waits.remove(&client), last) {
                    Outage::keep_longest(&mut self.write_outage, &partition, since, at);
                }
            }
            _ => {}
        }
    }

    fn sent(&mut self, at: u64, to: &NamedPartition, tag: RecordTag, key: Option<RecordKey>) {
        let transaction = self.transactions.get_mut(&tag.writer);
        let record = MeasuredRecord {
            tag,
            partition: to.clone(),
            offset: None,
            sent_at: at,
            acknowledged_at: None,
            is_acks_all: false,
            input: self.inputs.remove(&tag.writer),
            promised_at: None,
            is_transactional: transaction.is_some(),
            key,
        };
        transaction.into_iter().for_each(|open| open.push(tag));
        self.records.insert(tag, record);
        self.last_send_at = at;
        let waiting = self.waiting.entry((tag.writer, to.name())).or_default();
        waiting.sends += 1;
        waiting.since.get_or_insert(at);
    }

    fn completed(&mut self, at: u64, to: &NamedPartition, tag: RecordTag, is_progress: bool) {
        let name = to.name();
        let Some(waiting) = self.waiting.get_mut(&(tag.writer, name.clone())) else { return };
        waiting.sends = waiting.sends.saturating_sub(1);
        Outage::keep_longest(&mut self.write_outage, &name, waiting.since.unwrap_or(at), at);
        if is_progress {
            waiting.since = (waiting.sends > 0).then_some(at);
        }
    }

    fn final_partition(&mut self, from: &NamedPartition, offset: Offset) -> &mut FinalPartition {
        let partition = self.log.entry(from.name()).or_default();
        partition.topic_id = Some(from.topic_id);
        partition.first_offset.get_or_insert(offset);
        partition
    }

    /// Returns the outcomes. Without `final_log`, the run ended before its final read, and the outcomes that depend on
    /// the logs are `None`.
    pub fn finish(&self, final_log: Option<&FinalLog<'_>>) -> Measurements {
        let mut write_outage = self.write_outage.clone();
        for ((_, partition), waiting) in self.waiting.iter().filter(|(_, waiting)| waiting.sends > 0) {
            let since = waiting.since.unwrap_or(self.last_event_at);
            Outage::keep_longest(&mut write_outage, partition, since, self.last_event_at);
        }
        let mut acknowledged_at: Vec<u64> = self.records.values().filter_map(|record| record.acknowledged_at).collect();
        acknowledged_at.sort_unstable();
        let outcomes = Outcomes {
            acknowledged: Some(acknowledged_at.len() as u64),
            failed: Some(self.failed),
            write_outage_ms: Some(Outage::millis(write_outage.as_ref())),
            reprocessed: Some(self.reads.reprocessed),
            ..Outcomes::default()
        };
        let consumed_at = self.reads.consumed_at();
        let mut all = Measurements { outcomes, write_outage, acknowledged_at, consumed_at, ..Measurements::default() };
        let Some(final_log) = final_log else { return all };
        let in_log = self.check_order(&mut all);
        let unread = self.find_lost(&in_log, final_log, &mut all);
        all.skipped = self.reads.skipped(&self.log, &self.records);
        let is_readable = |tag: &RecordTag| in_log.contains(tag) || unread.contains(tag);
        all.read_outage = self.reads.longest_outage(&self.records, &is_readable, self.last_send_at);
        all.outcomes = Outcomes {
            lost: Some(all.lost.len() as u64),
            duplicated: Some(all.duplicated.len() as u64),
            reordered: Some(all.reordered.len() as u64),
            skipped: Some(all.skipped.len() as u64),
            read_outage_ms: Some(Outage::millis(all.read_outage.as_ref())),
            ..all.outcomes
        };
        all
    }

    /// Finds the duplicated and the reordered records. Returns all records that the final read found.
    fn check_order(&self, all: &mut Measurements) -> SortedSet<RecordTag> {
        let (mut seen, mut processed) = (SortedSet::new(), SortedSet::new());
        for partition in self.log.values() {
            let mut latest: SortedMap<u32, u64> = SortedMap::new();
            for (_, tag) in &partition.records {
                let latest = latest.entry(tag.writer).or_default();
                let input = self.records.get(tag).and_then(|record| record.promised_at.and(record.input));
                if !seen.insert(*tag) || input.is_some_and(|input| !processed.insert(input)) {
                    all.duplicated.extend(self.records.get(tag).cloned());
                } else if tag.operation < *latest {
                    all.reordered.extend(self.records.get(tag).cloned());
                }
                *latest = tag.operation.max(*latest);
            }
        }
        seen
    }

    /// Finds the lost records. Returns those that are stored, but that the final read did not reach.
    fn find_lost(
        &self,
        in_log: &SortedSet<RecordTag>,
        final_log: &FinalLog<'_>,
        all: &mut Measurements,
    ) -> SortedSet<RecordTag> {
        let (mut unread, nothing) = (SortedSet::new(), FinalPartition::default());
        let (overwritten_below, owners) = (self.overwritten_below(), self.offset_owners());
        let mut first_kept: SortedMap<(u32, PartitionName), u64> = SortedMap::new();
        for record in in_log.iter().filter_map(|tag| self.records.get(tag)) {
            first_kept.entry((record.tag.writer, record.partition.name())).or_insert(record.tag.operation);
        }
        let is_missing = |record: &&MeasuredRecord| record.promised_at.is_some() && !in_log.contains(&record.tag);
        for record in self.records.values().filter(is_missing) {
            let name = record.partition.name();
            let (found, removal) = (self.log.get(&name).unwrap_or(&nothing), (final_log.removal)(&name.topic));
            let is_other_id = |id| id != record.partition.topic_id && record.partition.topic_id != TopicId::ZERO;
            let is_before_start = |start: Offset| match record.offset {
                Some(offset) => offset < start,
                None => {
                    let kept = first_kept.get(&(record.tag.writer, name.clone()));
                    start > Offset::ZERO && kept.is_none_or(|kept| record.tag.operation < *kept)
                }
            };
            let is_overwritten = |key: RecordKey| {
                let below = overwritten_below.get(&(name.clone(), key.key));
                key.is_tombstone || below.is_some_and(|below| record.offset.is_none_or(|offset| offset < *below))
            };
            // Retention and compaction never reuse an offset. Only a truncation does, so they excuse no such record.
            let was_truncated = record.offset.is_some_and(|offset| {
                owners[&(&record.partition, offset)] != record.tag || found.end.is_some_and(|end| offset >= end)
            });
            let may_be_removed = (removal.deletes && found.first_offset.is_some_and(is_before_start))
                || (removal.compacts && record.key.is_some_and(is_overwritten));
            if found.topic_id.is_some_and(is_other_id) || (may_be_removed && !was_truncated) {
                continue;
            }
            if found.end.is_none() && (final_log.is_stored)(record) {
                unread.insert(record.tag);
            } else {
                all.lost.push(record.clone());
            }
        }
        unread
    }

    /// Returns the record that has each acknowledged offset: the one in the log, or else the last one acknowledged.
    fn offset_owners(&self) -> SortedMap<(&NamedPartition, Offset), RecordTag> {
        let mut acknowledged: Vec<&MeasuredRecord> = self.records.values().collect();
        acknowledged.sort_by_key(|record| record.acknowledged_at);
        let acknowledged = acknowledged.into_iter().filter_map(|record| Some((record, record.offset?)));
        let in_log = self.log.values().flat_map(|partition| &partition.records);
        let in_log = in_log.filter_map(|(offset, tag)| Some((self.records.get(tag)?, *offset)));
        let mut owners = SortedMap::new();
        owners.extend(acknowledged.chain(in_log).map(|(record, offset)| ((&record.partition, offset), record.tag)));
        owners
    }

    /// Returns, for each key, the offset below which compaction may remove its records: that of its last record in the
    /// log, or of its last tombstone, which may itself be gone.
    fn overwritten_below(&self) -> SortedMap<(PartitionName, u32), Offset> {
        let in_log = self.log.values().flat_map(|partition| &partition.records);
        let in_log = in_log.filter_map(|(offset, tag)| Some((self.records.get(tag)?, *offset)));
        let tombstones = self.records.values().filter(|record| record.key.is_some_and(|key| key.is_tombstone));
        let tombstones = tombstones.map(|record| (record, record.offset.unwrap_or(Offset(i64::MAX))));
        let mut below = SortedMap::new();
        for (record, offset) in in_log.chain(tombstones) {
            let Some(key) = record.key else { continue };
            let highest = below.entry((record.partition.name(), key.key)).or_insert(offset);
            *highest = offset.max(*highest);
        }
        below
    }
}
