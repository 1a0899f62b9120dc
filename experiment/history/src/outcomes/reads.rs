//! Pure. The fate of each record for each application that reads its topic, and the read outages.

use super::{
    Fate, MeasuredRecord, Outage, Scope, WaitingClient, ownership::GroupOwnership, rebalances::GroupRebalances,
    shares::ShareDeliveries, tombstones::KeyHistories,
};
use crate::event::{Application, PartitionName, ReaderAction, RecordTag};
use collections::{SortedMap, SortedSet};
use protocol::ids::Offset;
use std::ops::Range;

/// One time that a member of a group processed a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Processing {
    /// The member's reader id.
    pub reader: u32,
    /// When it finished the record.
    pub at: u64,
}

/// A record that a consumer group processed again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repetition {
    /// The record's partition.
    pub partition: PartitionName,
    /// The record's offset.
    pub offset: Offset,
    /// The time before.
    pub earlier: Processing,
    /// This time.
    pub again: Processing,
}

/// A topic with records that a group never got, because its last subscriber in that group had stopped for good.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AbandonedTopic {
    /// The id of the group.
    pub group: String,
    /// The name of the topic.
    pub topic: String,
}

/// A record for which an application has waited.
pub(super) struct AwaitedRecord<'a> {
    pub record: &'a MeasuredRecord,
    /// Its known or likely offset.
    pub offset: Option<Offset>,
    /// The end of the wait, if the record's removal from the log determines that.
    pub until: Option<u64>,
}

/// What one application has read from one partition.
#[derive(Clone, Debug, Default)]
pub(super) struct PartitionProgress {
    /// The time and the tag of each record when the application first received it.
    pub first_polls: Vec<(u64, RecordTag)>,
    /// When it first processed each record.
    pub processed: SortedMap<RecordTag, u64>,
    pub share: ShareDeliveries,
    copies: SortedSet<(Offset, RecordTag)>,
    /// How often it has processed a copy that it had processed before.
    reprocessed: u64,
    /// Who last processed each offset, unless this is a share group.
    last_processed: SortedMap<Offset, Processing>,
    /// The records that it has processed again, in that order.
    pub repetitions: Vec<Repetition>,
    /// The first position, and each higher one that the application has polled or committed, with its time.
    positions: Vec<(u64, Offset)>,
    /// Each higher offset that it has processed, with its time.
    highest_processed: Vec<(u64, Offset)>,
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

    /// Notes who has processed an offset. `is_again` is the result of [`Self::process`].
    fn note_processing(&mut self, partition: &PartitionName, offset: Offset, again: Processing, is_again: bool) {
        let earlier = self.last_processed.insert(offset, again);
        if let Some(earlier) = earlier.filter(|_| is_again) {
            self.repetitions.push(Repetition { partition: partition.clone(), offset, earlier, again });
        }
    }

    /// Like [`Self::process`], for a share group, which does not pass the records before this one.
    pub fn process_in_any_order(&mut self, at: u64, offset: Offset, tag: RecordTag) -> bool {
        if !self.processed.contains_key(&tag) {
            self.processed.insert(tag, at);
            self.first_polls.push((at, tag));
        }
        if self.highest_processed.last().is_none_or(|(_, highest)| *highest < offset) {
            self.highest_processed.push((at, offset));
        }
        let is_again = !self.copies.insert((offset, tag));
        self.reprocessed += u64::from(is_again);
        is_again
    }

    /// Notes that a member of a share group has failed to process a record. The wait for that record has still ended.
    pub fn fail(&mut self, at: u64, tag: RecordTag) {
        if self.share.failed.insert(tag) {
            self.first_polls.push((at, tag));
        }
    }

    /// Returns when the position first moved past a record.
    pub fn passed_at(&self, record: &MeasuredRecord) -> Option<u64> {
        first_time_above(&self.positions, record.known_offset()?)
    }

    /// Returns when it stopped waiting for an offset that it passed without processing it. The position of a share group
    /// is known only at the end, so the first later record counts too.
    pub fn missed_at(&self, offset: Option<Offset>) -> Option<u64> {
        let overtaken_at = first_time_above(&self.highest_processed, offset?);
        Some(first_time_above(&self.positions, offset?)?.min(overtaken_at.unwrap_or(u64::MAX)))
    }

    /// Returns the end of a wait that began at `from`, for an offset that compaction removed. The offset says nothing if
    /// the position is from before a truncation or a deletion of the topic.
    pub fn superseded_until(&self, offset: Option<Offset>, from: u64) -> Option<u64> {
        self.missed_at(offset).filter(|at| *at > from).or_else(|| self.polls_after(from).next())
    }

    /// Stores the longest time in which it waited for any of the `readable` records, and got no new one. No wait begins
    /// before `start`, and one for a record that it never reached counts until `end`, or until its topic is deleted at
    /// `gone_at`.
    ///
    /// The next record that it gets need not be the one that has waited longest: the send of that record may have
    /// failed, or its transaction may have held up later ones.
    pub fn time_waits(
        &self,
        client: &WaitingClient,
        tp: &PartitionName,
        readable: &[AwaitedRecord<'_>],
        (start, end, gone_at): (u64, u64, u64),
        longest: &mut Option<Outage>,
    ) {
        let polled_at: SortedMap<RecordTag, u64> = self.first_polls.iter().rev().map(|(at, tag)| (*tag, *at)).collect();
        let mut waits = Vec::new();
        for AwaitedRecord { record, offset, until } in readable {
            let Some(from) = record.promised_at.map(|at| at.max(start)) else { continue };
            let is_processed = self.processed.contains_key(&record.tag);
            let to = match (polled_at.get(&record.tag), until, self.missed_at(*offset)) {
                (None, Some(at), _) => gone_at.min(*at),
                (_, None, None) if !is_processed => end.min(gone_at),
                (Some(at), ..) => *at,
                (None, None, Some(at)) if at > from => at.min(gone_at),
                // Its position was already beyond the record, so only another record shows that it reads again.
                (None, None, _) => self.polls_after(from).next().unwrap_or(end).min(end).min(gone_at),
            };
            waits.push(from..to);
        }

        for wait in union(waits) {
            let mut from = wait.start;
            for to in self.polls_after(wait.start).take_while(|at| *at < wait.end).chain([wait.end]) {
                Outage::keep_longest(longest, client, tp, from, to);
                from = to;
            }
        }
    }

    /// Returns the later times at which it has received a new record.
    fn polls_after(&self, time: u64) -> impl Iterator<Item = u64> {
        let later = &self.first_polls[self.first_polls.partition_point(|(at, _)| *at <= time)..];
        later.iter().map(|(at, _)| *at)
    }
}

/// Returns the time of the first of some ascending offsets that is above `offset`.
fn first_time_above(offsets: &[(u64, Offset)], offset: Offset) -> Option<u64> {
    offsets.get(offsets.partition_point(|(_, other)| *other <= offset)).map(|(at, _)| *at)
}

/// Returns the times that any of the ranges covers, as separate ranges in ascending order.
fn union(mut ranges: Vec<Range<u64>>) -> Vec<Range<u64>> {
    ranges.retain(|range| !range.is_empty());
    ranges.sort_by_key(|range| range.start);
    ranges.dedup_by(|later, earlier| {
        let overlaps = later.start <= earlier.end;
        if overlaps {
            earlier.end = earlier.end.max(later.end);
        }
        overlaps
    });
    ranges
}

/// An application's subscription to a topic that one of its workloads names.
#[derive(Clone, Copy, Debug)]
struct Subscription {
    /// When the first process with this topic started.
    since: u64,
    starts_at_beginning: bool,
    /// Whether the last such process has stopped for good.
    is_abandoned: bool,
}

/// What one application has read before the final read.
#[derive(Clone, Debug, Default)]
pub(super) struct ApplicationReads {
    /// The topics that it must read: those of its workloads, and those that its pattern has matched.
    pub topics: SortedSet<String>,
    pub partitions: SortedMap<PartitionName, PartitionProgress>,
    pub rebalances: GroupRebalances,
    pub ownership: GroupOwnership,
    /// The records in the order in which it first processed them. A share group promises no order, and has none.
    pub order: Vec<RecordTag>,
    /// When its first process stopped at the end of the run.
    pub stopped_at: Option<u64>,
    subscriptions: SortedMap<String, Subscription>,
    starts_at_beginning: bool,
    has_finished: bool,
    /// Whether a fault has removed one of its processes for good.
    has_departed: bool,
}

impl ApplicationReads {
    pub fn observe(&mut self, at: u64, action: &ReaderAction) {
        if matches!(action, ReaderAction::Reached(_) | ReaderAction::Finished) {
            self.stopped_at.get_or_insert(at);
        }
        match action {
            ReaderAction::Started { process, topic, starts_at_beginning } => {
                self.ownership.subscribe(at, *process, topic);
                self.topics.insert(topic.clone());
                self.starts_at_beginning |= starts_at_beginning;
                let new = Subscription { since: at, starts_at_beginning: *starts_at_beginning, is_abandoned: false };
                self.subscriptions.entry(topic.clone()).or_insert(new).is_abandoned = false;
            }
            ReaderAction::Reached(positions) => {
                for (tp, to) in positions.iter() {
                    self.of(tp).reached(at, *to);
                }
            }
            ReaderAction::Finished => self.has_finished = true,
            ReaderAction::Departed => self.has_departed = true,
            ReaderAction::Abandoned(topic) => {
                if let Some(subscription) = self.subscriptions.get_mut(topic) {
                    subscription.is_abandoned = true;
                }
            }
        }
    }

    pub fn of(&mut self, partition: &PartitionName) -> &mut PartitionProgress {
        self.partitions.entry(partition.clone()).or_default()
    }

    /// Returns when it first had a position in any partition, unless it owes a topic's records from before that time
    /// too. For a topic to which it subscribed only later, the first position in that topic counts.
    pub fn joined_at(&self, topic: &str) -> Option<u64> {
        let first_position = |only: Option<&str>| {
            let partitions = self.partitions.iter().filter(|(tp, _)| only.is_none_or(|only| *tp.topic == *only));
            partitions.filter_map(|(_, reads)| reads.positions.first()).map(|(at, _)| *at).min()
        };
        let of_any = first_position(None)?;
        match self.subscriptions.get(topic).filter(|subscription| subscription.since > of_any) {
            Some(later) => first_position(Some(topic)).filter(|_| !later.starts_at_beginning),
            None => (!self.starts_at_beginning).then_some(of_any),
        }
    }

    /// Returns the time before which it did not wait for any record of a topic.
    pub fn subscribed_at(&self, topic: &str) -> u64 {
        self.subscriptions.get(topic).map_or(0, |subscription| subscription.since)
    }

    /// Returns whether it was a group with members for a topic at a time. It then owes all records of a new topic.
    pub fn was_subscribed(&self, topic: &str, at: u64) -> bool {
        self.ownership.formed_at.is_some_and(|formed_at| formed_at <= at) && self.subscribed_at(topic) <= at
    }

    /// Returns whether faults have left no process to read a topic.
    fn has_left(&self, topic: &str) -> bool {
        self.has_abandoned(topic) || (self.has_departed && !self.has_finished)
    }

    fn has_abandoned(&self, topic: &str) -> bool {
        self.subscriptions.get(topic).is_some_and(|subscription| subscription.is_abandoned)
    }

    /// Leaves out its reads of all other topics. Their positions stay, because they show when it joined.
    fn retain_topic(&mut self, topic: &str) {
        self.topics.retain(|name| name == topic);
        self.ownership.retain_topic(topic);
        for (_, reads) in self.partitions.iter_mut().filter(|(tp, _)| *tp.topic != *topic) {
            *reads = PartitionProgress { positions: std::mem::take(&mut reads.positions), ..Default::default() };
        }
    }

    /// Returns the fate of a record whose fate in the log is `in_log`. `keys` are those of its partition.
    pub fn fate(
        &self,
        (reads, joined_at): (&PartitionProgress, Option<u64>),
        (record, in_log, deleted_at): (&MeasuredRecord, Fate, Option<u64>),
        keys: &KeyHistories<'_>,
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
            _ if passed_at.is_none() && self.has_left(&record.partition.topic) => Some(Fate::ReaderGone),
            Fate::Compacted if keys.needs(record) => Some(Fate::Expired),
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
        if let Some(reads) = self.of(reader)
            && !reads.of(partition).processed.contains_key(&tag)
        {
            reads.order.push(tag);
        }
        let is_again = self.of(reader).is_some_and(|reads| reads.of(partition).process(at, offset, tag));
        if let Some(reads) = self.of(reader) {
            reads.of(partition).note_processing(partition, offset, Processing { reader, at }, is_again);
        }
        // A consumer without a group starts at the beginning after each restart.
        self.reprocessed += u64::from(is_again && matches!(self.ids[&reader], Application::Group(_)));
    }

    /// Returns the records that consumer groups have processed again.
    pub fn repetitions(&self) -> Vec<Repetition> {
        let groups = self.applications.iter().filter(|(application, _)| matches!(application, Application::Group(_)));
        let partitions = groups.flat_map(|(_, reads)| reads.partitions.values());
        partitions.flat_map(|reads| reads.repetitions.iter().cloned()).collect()
    }

    /// Describes a topic that a group has abandoned, or returns `None` if it has not.
    pub fn abandoned(&self, application: &Application, topic: &str) -> Option<AbandonedTopic> {
        let Application::Group(group) = application else { return None };
        let has_abandoned = self.applications.get(application)?.has_abandoned(topic);
        has_abandoned.then(|| AbandonedTopic { group: group.clone(), topic: topic.to_owned() })
    }

    /// Leaves out the reads that are outside a scope.
    pub fn retain(&mut self, scope: &Scope) {
        match scope {
            Scope::Topic(topic) => {
                for reads in self.applications.values_mut() {
                    reads.retain_topic(topic);
                }
            }
            Scope::Group(id) => {
                self.applications.retain(|application, _| *application == Application::Group(id.clone()))
            }
        }
        let groups = self.applications.iter().filter(|(application, _)| matches!(application, Application::Group(_)));
        self.reprocessed = groups.flat_map(|(_, reads)| reads.partitions.values()).map(|reads| reads.reprocessed).sum();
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
