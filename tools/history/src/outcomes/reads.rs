//! Pure. The fate of each record for each application that reads its topic, and the read outages.

use super::{Fate, MeasuredRecord, Outage, rebalances::GroupRebalances, shares::ShareDeliveries};
use crate::event::{Application, PartitionName, ReaderAction, RecordTag};
use collections::{SortedMap, SortedSet};
use protocol::ids::Offset;

/// What one application has read from one partition.
#[derive(Clone, Debug, Default)]
pub(super) struct PartitionProgress {
    /// The time and the tag of each record when the application first received it.
    pub first_polls: Vec<(u64, RecordTag)>,
    /// When it first processed each record.
    pub processed: SortedMap<RecordTag, u64>,
    pub share: ShareDeliveries,
    copies: SortedSet<(Offset, RecordTag)>,
    /// The first position, and each higher one that the application has polled or committed, with its time.
    positions: Vec<(u64, Offset)>,
}

impl PartitionProgress {
    pub fn reached(&mut self, at: u64, position: Offset) {
        // The positions of a pipeline are added late, so they may belong before those that its members have fetched.
        let index = self.positions.partition_point(|(earlier, _)| *earlier <= at);
        if self.positions[..index].last().is_none_or(|(_, highest)| *highest < position) {
            let end = self.positions.partition_point(|(_, other)| *other <= position).max(index);
            self.positions.splice(index..end, [(at, position)]);
        }
    }

    /// Returns whether the application has processed this copy of the record before.
    pub fn process(&mut self, at: u64, offset: Offset, tag: RecordTag) -> bool {
        self.reached(at, offset);
        self.reached(at, offset.plus(1));
        self.process_in_any_order(at, offset, tag)
    }

    /// Like [`Self::process`], for a share group, which does not pass the records before this one.
    pub fn process_in_any_order(&mut self, at: u64, offset: Offset, tag: RecordTag) -> bool {
        if !self.processed.contains_key(&tag) {
            self.processed.insert(tag, at);
            self.first_polls.push((at, tag));
        }
        !self.copies.insert((offset, tag))
    }

    /// Notes that a member of a share group has failed to process a record. The wait for that record has still ended.
    pub fn fail(&mut self, at: u64, tag: RecordTag) {
        if self.share.failed.insert(tag) {
            self.first_polls.push((at, tag));
        }
    }

    /// Returns when the position first moved past a record.
    pub fn passed_at(&self, record: &MeasuredRecord) -> Option<u64> {
        let offset = record.known_offset()?;
        self.positions.get(self.positions.partition_point(|(_, position)| *position <= offset)).map(|(at, _)| *at)
    }

    /// Returns whether the application has processed a value that this tombstone deletes, and no later record of its
    /// key is left to replace that value.
    fn needs(&self, tombstone: &MeasuredRecord, records: &[&MeasuredRecord]) -> bool {
        let Some(key) = tombstone.key.filter(|key| key.is_tombstone) else { return false };
        let same_key = records.iter().filter(|record| record.key.is_some_and(|other| other.key == key.key));
        let (mut earlier, later): (Vec<&&MeasuredRecord>, Vec<_>) =
            same_key.partition(|record| record.known_offset() <= tombstone.known_offset());
        earlier.retain(|record| self.processed.contains_key(&record.tag));
        let last = earlier.into_iter().max_by_key(|record| record.known_offset());
        last.is_some_and(|last| last.key != tombstone.key) && later.iter().all(|record| record.promised_at.is_none())
    }

    /// Stores the longest wait for one of the `readable` records. One that it never reached counts until `end`.
    pub fn time_waits(&self, tp: &PartitionName, readable: &[&MeasuredRecord], end: u64, longest: &mut Option<Outage>) {
        let promises: SortedMap<RecordTag, u64> =
            readable.iter().filter_map(|record| Some((record.tag, record.promised_at?))).collect();
        let mut progressed_at = 0;
        for (at, tag) in &self.first_polls {
            Outage::keep_longest(longest, tp, progressed_at.max(*promises.get(tag).unwrap_or(at)), *at);
            progressed_at = *at;
        }
        // A record that it missed was work until it got any other, or its position passed the record.
        for record in readable.iter().filter(|record| !self.processed.contains_key(&record.tag)) {
            let Some(promised_at) = record.promised_at else { continue };
            let to = self.passed_at(record).filter(|at| *at > promised_at).unwrap_or(end);
            let next_poll = self.first_polls.get(self.first_polls.partition_point(|(at, _)| *at <= promised_at));
            Outage::keep_longest(longest, tp, promised_at, next_poll.map_or(to, |(at, _)| to.min(*at)));
        }
        let unread = readable.iter().filter(|record| !self.processed.contains_key(&record.tag));
        if let Some(since) = unread.filter(|it| self.passed_at(it).is_none()).filter_map(|it| it.promised_at).min() {
            Outage::keep_longest(longest, tp, since.max(progressed_at), end);
        }
    }
}

/// What one application has read before the final read.
#[derive(Clone, Debug, Default)]
pub(super) struct ApplicationReads {
    /// The topics that it must read: those of its workloads, and those that its pattern has matched.
    pub topics: SortedSet<String>,
    pub partitions: SortedMap<PartitionName, PartitionProgress>,
    pub rebalances: GroupRebalances,
    starts_at_beginning: bool,
    has_finished: bool,
    /// Whether a fault has removed one of its processes for good.
    has_departed: bool,
}

impl ApplicationReads {
    pub fn observe(&mut self, at: u64, action: &ReaderAction) {
        match action {
            ReaderAction::Started { topic, starts_at_beginning, .. } => {
                self.topics.insert(topic.clone());
                self.starts_at_beginning |= starts_at_beginning;
            }
            ReaderAction::Reached(positions) => {
                for (tp, to) in positions.iter() {
                    self.of(tp).reached(at, *to);
                }
            }
            ReaderAction::Finished => self.has_finished = true,
            ReaderAction::Departed => self.has_departed = true,
        }
    }

    pub fn of(&mut self, partition: &PartitionName) -> &mut PartitionProgress {
        self.partitions.entry(partition.clone()).or_default()
    }

    /// Returns when it first had a position in any partition, unless it owes the records from before that time too.
    pub fn joined_at(&self) -> Option<u64> {
        let first_positions = self.partitions.values().filter_map(|reads| reads.positions.first());
        first_positions.map(|(at, _)| *at).min().filter(|_| !self.starts_at_beginning)
    }

    /// Returns the fate of a record whose fate in the log is `in_log`. `records` are all records of its partition.
    pub fn fate(
        &self,
        (reads, joined_at): (&PartitionProgress, Option<u64>),
        (record, in_log, deleted_at): (&MeasuredRecord, Fate, Option<u64>),
        records: &[&MeasuredRecord],
    ) -> Option<Fate> {
        let passed_at = reads.passed_at(record);
        let is_before_start = Some(record.sent_at) < joined_at
            && reads.positions.first().is_some_and(|(_, first)| record.known_offset() < Some(*first));
        match in_log {
            _ if reads.share.is_dead_lettered(record, in_log) => Some(Fate::DeadLettered),
            _ if reads.processed.contains_key(&record.tag) => Some(Fate::Processed),
            Fate::Lost => Some(Fate::Lost),
            _ if passed_at.is_some() && reads.share.is_given_up(record, in_log) => Some(Fate::GivenUp),
            _ if is_before_start => Some(Fate::BeforeStart),
            _ if passed_at.is_none() && self.has_departed && !self.has_finished => Some(Fate::ReaderGone),
            Fate::Compacted if reads.needs(record, records) => Some(Fate::Expired),
            Fate::Compacted => Some(Fate::Superseded),
            Fate::Deleted if passed_at.is_none() || deleted_at <= passed_at => Some(Fate::Expired),
            _ if passed_at.is_some() => Some(Fate::Skipped),
            _ => self.has_finished.then_some(Fate::Unread),
        }
    }
}

/// The applications, and the reader ids under which they poll.
#[derive(Clone, Debug, Default)]
pub(super) struct Readers {
    pub applications: SortedMap<Application, ApplicationReads>,
    /// The application of each process and each group member.
    pub ids: SortedMap<u32, Application>,
    pub reprocessed: u64,
}

impl Readers {
    /// Returns the reads of the application that a reader id belongs to. Other consumers, such as those that read a
    /// topic again and again, owe nothing.
    pub fn of(&mut self, reader: u32) -> Option<&mut ApplicationReads> {
        self.applications.get_mut(self.ids.get(&reader)?)
    }

    pub fn process(&mut self, at: u64, reader: u32, (partition, offset): (&PartitionName, Offset), tag: RecordTag) {
        let is_again = self.of(reader).is_some_and(|reads| reads.of(partition).process(at, offset, tag));
        // A consumer without a group starts at the beginning after each restart.
        self.reprocessed += u64::from(is_again && matches!(self.ids[&reader], Application::Group(_)));
    }

    /// Returns the time at which any application first received each record, in ascending order.
    pub fn consumed_at(&self) -> Vec<u64> {
        let partitions = self.applications.values().flat_map(|reads| reads.partitions.values());
        let mut polls: Vec<(u64, RecordTag)> = partitions.flat_map(|reads| reads.first_polls.clone()).collect();
        polls.sort_unstable();
        let mut seen = SortedSet::new();
        polls.into_iter().filter(|(_, tag)| seen.insert(*tag)).map(|(at, _)| at).collect()
    }
}
