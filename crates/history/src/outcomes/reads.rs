//! Pure. The consumers' part of the outcomes: skipped and reprocessed records, and read outages.

use super::meter::{FinalPartition, MeasuredRecord, Outage};
use crate::event::{ClientEvent, MemberAction, MemberEvent, NamedPartition, PartitionName, RecordTag};
use collections::{SortedMap, SortedSet};
use protocol::ids::Offset;

/// A group, or a consumer without one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Application {
    Group(String),
    Standalone(u32),
}

/// What one application has read from one partition.
#[derive(Clone, Debug, Default)]
struct PartitionReads {
    /// The time and the tag of each record when the application first received it.
    first_polls: Vec<(u64, RecordTag)>,
    tags: SortedSet<RecordTag>,
    copies: SortedSet<(Offset, RecordTag)>,
    /// The highest offset that the application has read past or committed.
    passed: Offset,
}

/// What all consumers have read before the final read.
#[derive(Clone, Debug, Default)]
pub(super) struct ConsumerReads {
    /// The group of each member.
    groups: SortedMap<u32, String>,
    committed_readers: SortedSet<u32>,
    /// The first reader id of each consumer without a group that has restarted, by its later ids.
    first_readers: SortedMap<u32, u32>,
    partitions: SortedMap<(Application, PartitionName), PartitionReads>,
    pub reprocessed: u64,
}

impl ConsumerReads {
    pub fn observe_member(&mut self, MemberEvent { member, action }: &MemberEvent) {
        self.groups.entry(member.reader).or_insert_with(|| member.group.clone());
        let key = |partition: &PartitionName| (Application::Group(member.group.clone()), partition.clone());
        match action {
            MemberAction::Assigned { partitions, .. } => {
                for partition in partitions {
                    self.partitions.entry(key(partition)).or_default();
                }
            }
            MemberAction::CommitInvoked { offsets, .. } => {
                for (partition, (offset, _)) in offsets {
                    let reads = self.partitions.entry(key(partition)).or_default();
                    reads.passed = reads.passed.max(*offset);
                }
            }
            _ => {}
        }
    }

    pub fn reads_committed(&mut self, reader: u32) {
        self.committed_readers.insert(reader);
    }

    pub fn restarted(&mut self, reader: u32, first_reader: u32) {
        self.first_readers.insert(reader, first_reader);
    }

    pub fn polled(&mut self, at: u64, reader: u32, from: &NamedPartition, offset: Offset, tag: RecordTag) {
        let application = match self.groups.get(&reader) {
            Some(group) => Application::Group(group.clone()),
            None if reader < ClientEvent::FIRST_REREADER => {
                Application::Standalone(self.first_readers.get(&reader).copied().unwrap_or(reader))
            }
            // These readers go back to earlier offsets by design, or read only at the end.
            None => return,
        };
        let is_group = matches!(application, Application::Group(_));
        let reads = self.partitions.entry((application, from.name())).or_default();
        self.reprocessed += u64::from(is_group && !reads.copies.insert((offset, tag)));
        reads.passed = reads.passed.max(offset.plus(1));
        if reads.tags.insert(tag) {
            reads.first_polls.push((at, tag));
        }
    }

    /// Returns the time at which any application first received each record, in ascending order.
    pub fn consumed_at(&self) -> Vec<u64> {
        let mut first: SortedMap<RecordTag, u64> = SortedMap::new();
        for (at, tag) in self.partitions.values().flat_map(|reads| &reads.first_polls) {
            let known = first.entry(*tag).or_insert(*at);
            *known = (*known).min(*at);
        }
        let mut times: Vec<u64> = first.into_values().collect();
        times.sort_unstable();
        times
    }

    /// Returns the records in the log that a group passed without processing any copy. A `read_committed` group owes
    /// nothing to a transaction that is not known to have committed.
    pub fn skipped(
        &self,
        log: &SortedMap<PartitionName, FinalPartition>,
        records: &SortedMap<RecordTag, MeasuredRecord>,
    ) -> Vec<MeasuredRecord> {
        let mut skipped = Vec::new();
        for ((application, partition), reads) in &self.partitions {
            let (Application::Group(group), Some(found)) = (application, log.get(partition)) else { continue };
            let reads_committed = self.committed_readers.iter().any(|reader| self.groups.get(reader) == Some(group));
            let passed = found.records.iter().filter(|(offset, _)| *offset < reads.passed);
            let missed: SortedSet<&RecordTag> =
                passed.map(|(_, tag)| tag).filter(|tag| !reads.tags.contains(tag)).collect();
            let is_owed = |record: &&MeasuredRecord| {
                !(reads_committed && record.is_transactional && record.promised_at.is_none())
            };
            skipped.extend(missed.into_iter().filter_map(|tag| records.get(tag)).filter(is_owed).cloned());
        }
        skipped
    }

    /// Returns the longest wait for a record. One that an application never reached counts until `end`.
    pub fn longest_outage(
        &self,
        records: &SortedMap<RecordTag, MeasuredRecord>,
        is_readable: &dyn Fn(&RecordTag) -> bool,
        end: u64,
    ) -> Option<Outage> {
        let mut readable: SortedMap<PartitionName, Vec<&MeasuredRecord>> = SortedMap::new();
        for record in records.values().filter(|record| is_readable(&record.tag)) {
            readable.entry(record.partition.name()).or_default().push(record);
        }
        let mut longest = None;
        for ((_, partition), reads) in &self.partitions {
            let mut progressed_at = 0;
            for (at, tag) in &reads.first_polls {
                let promised_at = records.get(tag).and_then(|record| record.promised_at).unwrap_or(*at);
                Outage::keep_longest(&mut longest, partition, promised_at.max(progressed_at), *at);
                progressed_at = *at;
            }
            // A record that was skipped is no longer work, but one that was written since the last progress is.
            let is_ahead = |record: &&&MeasuredRecord| {
                !reads.tags.contains(&record.tag)
                    && (record.sent_at > progressed_at || record.offset.is_some_and(|offset| offset >= reads.passed))
            };
            let ahead = readable.get(partition).into_iter().flatten().filter(is_ahead);
            if let Some(promised_at) = ahead.filter_map(|record| record.promised_at).min() {
                Outage::keep_longest(&mut longest, partition, promised_at.max(progressed_at), end);
            }
        }
        longest
    }
}
