//! Pure. The topics that an operator creates and deletes during a run. All times are in nanoseconds.
//!
//! No final read shows the log of a deleted topic. What is known of it comes from the acknowledgements, and from the
//! records that consumers have received.

use super::{Fate, MeasuredRecord, OwnerPeriod, OwnerPeriods, OwnerState, log::FinalPartition, meter::Records};
use crate::event::{NamedPartition, PartitionName, RecordTag};
use collections::{SortedMap, SortedSet};
use protocol::ids::{Offset, TopicId};
use std::{ops::Range, sync::Arc};

/// The records of each log, by its partition and by the time at which its topic was deleted.
pub(super) type Logs<'a> = SortedMap<(PartitionName, Option<u64>), Vec<&'a MeasuredRecord>>;

#[derive(Clone, Debug)]
struct Deletion {
    topic: Arc<str>,
    topic_id: TopicId,
    at: u64,
    /// The last record that a consumer received at each offset of each partition.
    polls: SortedMap<PartitionName, SortedMap<Offset, RecordTag>>,
}

/// The creations and the deletions of a run, each in order of time.
#[derive(Clone, Debug, Default)]
pub(super) struct TopicChanges {
    creations: Vec<(Arc<str>, u64)>,
    deletions: Vec<Deletion>,
}

impl TopicChanges {
    pub fn create(&mut self, at: u64, topic: &Arc<str>) {
        self.creations.push((topic.clone(), at));
    }

    /// Takes the topic's partitions out of `logs`, because a new topic of that name has the same offsets again.
    pub fn delete(
        &mut self,
        at: u64,
        (topic, topic_id): (&Arc<str>, TopicId),
        logs: &mut SortedMap<PartitionName, FinalPartition>,
    ) {
        let own = logs.iter().filter(|(tp, _)| tp.topic == *topic);
        let polls = own.map(|(tp, log)| (tp.clone(), log.earlier_polls.clone())).collect();
        logs.retain(|tp, _| tp.topic != *topic);
        self.deletions.push(Deletion { topic: topic.clone(), topic_id, at, polls });
    }

    /// Returns the polls of a partition whose topic is deleted. A consumer may still have fetched records of it.
    pub fn polls_of(&mut self, partition: &NamedPartition) -> Option<&mut SortedMap<Offset, RecordTag>> {
        let deletion = self.deletions.iter_mut().find(|deletion| deletion.topic_id == partition.topic_id)?;
        Some(deletion.polls.entry(partition.name()).or_default())
    }

    /// Returns the copies that consumers received from each deleted log, in offset order.
    pub fn copies<'a>(&'a self, records: &'a Records) -> impl Iterator<Item = Vec<&'a MeasuredRecord>> {
        let logs = self.deletions.iter().flat_map(|deletion| deletion.polls.values());
        logs.map(|polls| polls.values().filter_map(|tag| records.get(tag)).collect())
    }

    /// Returns when the operator began to create the topic that was deleted at this time, or that still exists.
    pub fn created_at(&self, topic: &str, deleted_at: Option<u64>) -> Option<u64> {
        let times = self.creations.iter().filter(|(name, _)| **name == *topic).map(|(_, at)| *at);
        times.take_while(|at| deleted_at.is_none_or(|deleted_at| *at < deleted_at)).last()
    }

    fn deleted_at(&self, record: &MeasuredRecord) -> Option<u64> {
        let NamedPartition { topic, topic_id, .. } = &record.partition;
        let written_at = record.acknowledged_at.unwrap_or(record.sent_at);
        let has_it = |deletion: &&Deletion| match *topic_id {
            TopicId::ZERO => deletion.topic == *topic && written_at <= deletion.at,
            id => id == deletion.topic_id,
        };
        self.deletions.iter().find(has_it).map(|deletion| deletion.at)
    }

    /// Groups records by their log. One that the final `read` has found is in no deleted topic, whatever its id says.
    pub fn logs<'a>(&self, records: &'a Records, read: &SortedMap<PartitionName, FinalPartition>) -> Logs<'a> {
        let partitions = read.values().filter(|_| !self.deletions.is_empty());
        let found: SortedSet<RecordTag> = partitions.flat_map(|it| &it.records).map(|(_, tag)| *tag).collect();
        let mut logs = Logs::new();
        for record in records.values() {
            let deleted_at = self.deleted_at(record).filter(|_| !found.contains(&record.tag));
            logs.entry((record.partition.name(), deleted_at)).or_default().push(record);
        }
        logs
    }

    /// Returns the times in which a topic did not exist.
    fn absences(&self, topic: &str) -> Vec<Range<u64>> {
        let created_after = |time: u64| {
            let creation = self.creations.iter().find(|(name, at)| **name == *topic && *at >= time);
            creation.map(|(_, at)| *at)
        };
        let deletions = self.deletions.iter().filter(|deletion| *deletion.topic == *topic);
        let mut absences = Vec::from_iter(deletions.map(|it| it.at..created_after(it.at).unwrap_or(u64::MAX)));
        let first = created_after(0).filter(|at| absences.first().is_none_or(|absence| *at < absence.start));
        absences.extend(first.map(|at| 0..at));
        absences
    }

    /// Takes out of the periods without an owner the times in which the partition did not exist, or had no record yet.
    pub fn remove_absences(&self, owners: &mut OwnerPeriods, records: &Records) {
        for (tp, periods) in owners.iter_mut() {
            for absence in self.absences(&tp.topic) {
                let is_later =
                    |it: &&MeasuredRecord| it.acknowledged_at > Some(absence.end) && it.partition.name() == *tp;
                let first_send = records.values().filter(is_later).map(|record| record.sent_at).min();
                let end = first_send.map_or(u64::MAX, |at| at.max(absence.end));
                *periods = periods.drain(..).flat_map(|period| outside(period, absence.start..end)).collect();
            }
        }
    }
}

fn outside(period: OwnerPeriod, absence: Range<u64>) -> Vec<OwnerPeriod> {
    if period.state == OwnerState::Owned {
        return vec![period];
    }
    let before = OwnerPeriod { to: period.to.min(absence.start), ..period.clone() };
    let after = OwnerPeriod { from: period.from.max(absence.end), ..period };
    [before, after].into_iter().filter(|part| part.from < part.to).collect()
}

/// Adds the fate of each record of a deleted log. One whose offset a later record has got was lost before the deletion.
pub(super) fn judge_deleted(records: &[&MeasuredRecord], fates: &mut SortedMap<RecordTag, Fate>) {
    let mut by_time = records.to_vec();
    by_time.sort_by_key(|record| record.acknowledged_at);
    let owners: SortedMap<Offset, RecordTag> = by_time.iter().filter_map(|it| Some((it.offset?, it.tag))).collect();
    for record in records {
        let is_truncated = record.offset.is_some_and(|offset| owners[&offset] != record.tag);
        fates.insert(record.tag, if is_truncated { Fate::Lost } else { Fate::Deleted });
    }
}
