//! Pure. The contents of `__consumer_offsets`: every batch that a group coordinator has appended, with its records.
//!
//! The queries by group list a transactional offset at its commit marker, if it takes effect there, and nowhere else.

pub(super) mod offsets;
mod streams;

pub use offsets::LoggedOffset;
pub(crate) use streams::LoggedStreamsGroup;

use super::Batch;
use crate::event::PartitionName;
use broker_events::{OffsetsAction, ReplicaEvent};
use collections::SortedMap;
use groups::{
    ids::{GroupEpoch, GroupId, MemberId},
    record::{ClassicGroupValue, CommittedOffset, CurrentAssignmentValue, Record, ShareRecord, StreamsRecord},
};
use protocol::{
    ids::{LeaderEpoch, Offset, ProducerId, TopicId, TopicPartition},
    transaction::TransactionResult,
};
use std::{ops::Range, sync::Arc};

/// What a coordinator wrote in one batch.
#[derive(Clone, Debug)]
pub enum BatchContents {
    /// Records outside a transaction.
    Plain(Arc<[Record]>),
    /// Offsets in the transaction of a producer.
    Transactional(ProducerId, Arc<[Record]>),
    /// The end of a producer's transaction.
    Marker(ProducerId, TransactionResult),
}

/// A batch that a coordinator appended.
#[derive(Clone, Debug)]
struct GroupBatch {
    /// The offset after the last record.
    end: Offset,
    /// The leader epoch in which the batch was written.
    leader_epoch: LeaderEpoch,
    contents: BatchContents,
    /// The records that take effect with this batch.
    records: Arc<[Record]>,
}

impl BatchContents {
    /// Returns the group records in the batch.
    pub fn records(&self) -> &[Record] {
        match self {
            Self::Plain(records) | Self::Transactional(_, records) => records,
            Self::Marker(..) => &[],
        }
    }
}

/// The positions of a group's batches in one partition, so that a query reads no other batches.
#[derive(Clone, Debug, Default)]
struct GroupIndex {
    all: Vec<usize>,
    /// The batches with records other than offsets.
    membership: Vec<usize>,
}

/// The batches of each partition of `__consumer_offsets`, in offset order.
#[derive(Clone, Debug, Default)]
pub struct GroupLogs {
    partitions: SortedMap<TopicPartition, Vec<GroupBatch>>,
    indexes: SortedMap<GroupId, SortedMap<TopicPartition, GroupIndex>>,
    /// The topics in the order of their first batch. There is another one after the quorum is restored from a backup
    /// without `__consumer_offsets`, and a group that has a record there starts anew.
    topics: Vec<TopicId>,
    /// The highest leader epoch in which a coordinator has loaded each partition.
    loaded: SortedMap<TopicPartition, LeaderEpoch>,
    /// Every batch that was ever appended, by partition, leader epoch and base offset.
    appended: SortedMap<(TopicPartition, LeaderEpoch, Offset), BatchContents>,
}

impl GroupLogs {
    /// Records an appended batch. A batch from a superseded coordinator is left out of the log, and so are those that a
    /// new coordinator overwrites. They are committed only if a later leader has them.
    pub(super) fn observe(&mut self, event: &ReplicaEvent) {
        let (partition, leader_epoch, base_offset, end, contents) = match event {
            ReplicaEvent::GroupsWritten { partition, leader_epoch, base_offset, end, records } => {
                (*partition, *leader_epoch, *base_offset, *end, BatchContents::Plain(records.clone()))
            }
            ReplicaEvent::GroupOffsets { partition, leader_epoch, action } => match action {
                OffsetsAction::Written { base_offset, end, producer, records } => {
                    let contents = BatchContents::Transactional(producer.id, records.clone());
                    (*partition, *leader_epoch, *base_offset, *end, contents)
                }
                OffsetsAction::TransactionEnded { offset, producer, result } => {
                    (*partition, *leader_epoch, *offset, offset.plus(1), BatchContents::Marker(producer.id, *result))
                }
            },
            ReplicaEvent::CoordinatorLoaded { partition, leader_epoch, .. } => {
                let latest = self.loaded.entry(*partition).or_insert(*leader_epoch);
                *latest = (*leader_epoch).max(*latest);
                return;
            }
            _ => return,
        };
        self.appended.insert((partition, leader_epoch, base_offset), contents.clone());
        if self.is_latest(partition, leader_epoch) {
            self.push(partition, leader_epoch, base_offset..end, contents);
        }
    }

    /// Removes the batches that end after `to`.
    pub(super) fn truncate(&mut self, partition: TopicPartition, to: Offset) {
        let Some(batches) = self.partitions.get_mut(&partition) else { return };
        let kept = batches.partition_point(|batch| batch.end <= to);
        if kept < batches.len() {
            batches.truncate(kept);
            for index in self.indexes.values_mut().filter_map(|indexes| indexes.get_mut(&partition)) {
                index.all.retain(|at| *at < kept);
                index.membership.retain(|at| *at < kept);
            }
        }
    }

    /// Makes a batch the last one of the log.
    fn push(
        &mut self,
        partition: TopicPartition,
        leader_epoch: LeaderEpoch,
        at: Range<Offset>,
        contents: BatchContents,
    ) {
        let Range { start: base_offset, end } = at;
        self.truncate(partition, base_offset);
        if !self.topics.contains(&partition.topic_id) {
            self.topics.push(partition.topic_id);
        }
        let batches = self.partitions.entry(partition).or_default();
        let kept = batches.len();
        let records = match &contents {
            BatchContents::Plain(records) => records.clone(),
            BatchContents::Marker(id, TransactionResult::Commit) => offsets::taking_effect(batches, *id).into(),
            BatchContents::Transactional(..) | BatchContents::Marker(_, TransactionResult::Abort) => Arc::from([]),
        };
        for record in contents.records().iter().chain(&*records) {
            let index = self.indexes.entry(record.group().clone()).or_default().entry(partition).or_default();
            let add = |positions: &mut Vec<usize>| positions.extend((positions.last() != Some(&kept)).then_some(kept));
            add(&mut index.all);
            if !matches!(record, Record::Offset { .. }) {
                add(&mut index.membership);
            }
        }
        batches.push(GroupBatch { end, leader_epoch, contents, records });
    }

    /// Returns the contents of a batch, if a coordinator reported them.
    pub fn written(&self, tp: TopicPartition, batch: &Batch) -> Option<&BatchContents> {
        self.appended.get(&(tp, batch.leader_epoch, batch.base_offset))
    }

    /// Records that a batch also exists with another leader epoch.
    pub(super) fn copy_to_epoch(&mut self, tp: TopicPartition, batch: &Batch, leader_epoch: LeaderEpoch) {
        if let Some(contents) = self.written(tp, batch).cloned() {
            self.appended.entry((tp, leader_epoch, batch.base_offset)).or_insert(contents);
        }
    }

    /// Returns whether no coordinator has loaded or written the partition in a later leader epoch. The writes of a
    /// superseded coordinator do not count.
    pub fn is_latest(&self, tp: TopicPartition, leader_epoch: LeaderEpoch) -> bool {
        let last = self.partitions.get(&tp).and_then(|all| all.last());
        last.is_none_or(|last| last.leader_epoch <= leader_epoch)
            && self.loaded.get(&tp).is_none_or(|loaded| *loaded <= leader_epoch)
    }

    /// Returns the ids of all groups that have had a record.
    pub fn ids(&self) -> impl Iterator<Item = &GroupId> {
        self.indexes.keys()
    }

    /// Returns the partition that stores a group, once a record of the group has been written.
    pub fn partition_for(&self, group: &str) -> Option<TopicPartition> {
        self.index_of(group).map(|(partition, _)| *partition)
    }

    fn index_of(&self, group: &str) -> Option<(&TopicPartition, &GroupIndex)> {
        let indexes = self.indexes.get(group)?;
        let in_topic = |id: &TopicId| indexes.iter().find(|(tp, index)| tp.topic_id == *id && !index.all.is_empty());
        self.topics.iter().rev().find_map(in_topic)
    }

    /// Returns the records of a group in order, each with the end offset of its batch.
    pub fn records_of<'a>(&'a self, group: &'a str) -> impl DoubleEndedIterator<Item = (Offset, &'a Record)> {
        self.records_in(group, |index| &index.all)
    }

    /// Like [`Self::records_of`], without the batches that have only offsets.
    pub fn membership<'a>(&'a self, group: &'a str) -> impl Iterator<Item = (Offset, &'a Record)> {
        self.records_in(group, |index| &index.membership)
    }

    fn records_in<'a>(
        &'a self,
        group: &'a str,
        positions: fn(&GroupIndex) -> &[usize],
    ) -> impl DoubleEndedIterator<Item = (Offset, &'a Record)> {
        let batches = self.index_of(group).into_iter().flat_map(move |(partition, index)| {
            let log = &self.partitions[partition];
            positions(index).iter().map(|at| &log[*at])
        });
        let records = batches.flat_map(|batch| batch.records.iter().map(|record| (batch.end, record)));
        records.filter(move |(_, record)| &**record.group() == group)
    }

    /// Returns the group's offset commits for a partition in order, each with the end offset of its batch. `None` is a
    /// tombstone.
    pub fn commits<'a>(
        &'a self,
        group: &'a str,
        tp: &'a PartitionName,
    ) -> impl DoubleEndedIterator<Item = (Offset, Option<&'a CommittedOffset>)> {
        self.records_of(group).filter_map(move |(end, record)| match record {
            Record::Offset { topic, partition, value, .. } if **topic == *tp.topic && *partition == tp.partition => {
                Some((end, value.as_ref()))
            }
            _ => None,
        })
    }

    /// Returns the metadata records of a classic group in order, each with the end offset of its batch. `None` is a
    /// tombstone.
    pub fn classic<'a>(
        &'a self,
        group: &'a str,
    ) -> impl DoubleEndedIterator<Item = (Offset, Option<&'a ClassicGroupValue>)> {
        self.records_in(group, |index| &index.membership).filter_map(|(end, record)| match record {
            Record::ClassicGroup { value, .. } => Some((end, value.as_ref())),
            _ => None,
        })
    }

    /// Returns the epochs of a consumer group in order, each with the end offset of its batch. `None` is a tombstone.
    pub fn epochs<'a>(&'a self, group: &'a str) -> impl DoubleEndedIterator<Item = (Offset, Option<GroupEpoch>)> {
        self.records_in(group, |index| &index.membership).filter_map(|(end, record)| match record {
            Record::ConsumerGroup { value, .. } => Some((end, value.as_ref().map(|value| value.epoch))),
            _ => None,
        })
    }

    /// Returns the member assignments of a consumer group in order, each with the end offset of its batch. `None` means
    /// that the member left.
    pub fn assignments<'a>(
        &'a self,
        group: &'a str,
    ) -> impl DoubleEndedIterator<Item = (Offset, &'a MemberId, Option<&'a CurrentAssignmentValue>)> {
        self.records_in(group, |index| &index.membership).filter_map(|(end, record)| match record {
            Record::CurrentAssignment { member, value, .. } => Some((end, member, value.as_ref())),
            _ => None,
        })
    }

    /// Returns how often a group has been created. A batch that only changes its type does not count.
    pub(crate) fn incarnation(&self, group: &str) -> u32 {
        let mut exists_after = SortedMap::new();
        for (end, record) in self.membership(group) {
            let exists = match record {
                Record::ClassicGroup { value, .. } => value.is_some(),
                Record::ConsumerGroup { value, .. } => value.is_some(),
                Record::Share { record: ShareRecord::Epoch(value), .. } => value.is_some(),
                Record::Streams { record: StreamsRecord::Group(value), .. } => value.is_some(),
                _ => continue,
            };
            *exists_after.entry(end).or_insert(false) |= exists;
        }

        let exists_before = [&false].into_iter().chain(exists_after.values());
        exists_before.zip(exists_after.values()).map(|(before, after)| u32::from(!before && *after)).sum()
    }

    /// Returns every partition that has had a record of a group.
    pub(super) fn partitions_with(&self, group: &str) -> impl Iterator<Item = &TopicPartition> {
        self.indexes.get(group).into_iter().flat_map(SortedMap::keys)
    }

    /// Puts the uncommitted batches of the new leader in `epoch` into the log, if they were left out or overwritten.
    pub(super) fn adopt(&mut self, tp: TopicPartition, epoch: LeaderEpoch, uncommitted: &[Batch]) {
        if !self.partitions.contains_key(&tp) || !self.is_latest(tp, epoch) {
            return;
        }
        for batch in uncommitted.iter().filter(|batch| batch.leader_epoch < epoch) {
            self.push_if_left_out(tp, batch);
        }
    }

    /// Makes the leader in `epoch` the latest coordinator again, with the batches at the end of its log. A quorum restore
    /// takes back the elections that had superseded it.
    pub(super) fn reinstate(&mut self, tp: TopicPartition, epoch: LeaderEpoch, batches: &[Batch]) {
        self.loaded.insert(tp, epoch);
        for batch in batches {
            self.push_if_left_out(tp, batch);
        }
    }

    /// Returns whether a coordinator has written the batch, and it is not in the log.
    pub(super) fn is_left_out(&self, tp: TopicPartition, batch: &Batch) -> bool {
        let latest_first = self.partitions.get(&tp).into_iter().flatten().rev();
        let mut candidates = latest_first.take_while(|logged| logged.end >= batch.end());
        self.written(tp, batch).is_some()
            && !candidates.any(|logged| logged.end == batch.end() && logged.leader_epoch == batch.leader_epoch)
    }

    fn push_if_left_out(&mut self, tp: TopicPartition, batch: &Batch) {
        if self.is_left_out(tp, batch)
            && let Some(contents) = self.written(tp, batch).cloned()
        {
            self.push(tp, batch.leader_epoch, batch.base_offset..batch.end(), contents);
        }
    }
}
