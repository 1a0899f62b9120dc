//! Pure. Group offsets in transactions, and exactly-once pipelines (KIP-447).
//!
//! Clients send each group only offsets that do not decrease. Once a transaction is visible, a fetch of stable offsets
//! must therefore return at least its offsets. In a pipeline, each committed input record below the group's offset must
//! be the input of exactly one visible transaction.

use super::{AnomalyKind, IsRemoved, Ordinal, Outcome, TransactionHistory};
use crate::event::{CommitValue, NamedPartition, PartitionName, TransactionName};
use collections::{SortedMap, SortedSet};
use protocol::ids::{Offset, ProducerId, TopicId};
use std::{ops::Range, sync::Arc};

/// One partition of one group.
#[derive(Clone, Copy, Default)]
struct GroupOffset {
    /// The highest offset that is known to be committed, and the transaction in which it was sent.
    committed: Option<(Offset, TransactionName)>,
    /// When the coordinator last deleted the offset, or zero.
    deleted_at: Ordinal,
    /// The offset below which a pipeline must have processed its input.
    processed_below: Offset,
}

type GroupOffsets = SortedMap<PartitionName, GroupOffset>;

/// The input runs of one pipeline in one partition.
#[derive(Default)]
struct PartitionInput {
    /// The runs of visible transactions.
    processed: Vec<(Range<Offset>, TransactionName)>,
    /// The runs of transactions that may have committed their offsets without any sign of it in the history.
    uncertain: Vec<(Range<Offset>, TransactionName)>,
}

#[derive(Default)]
pub(super) struct Groups {
    offsets: SortedMap<Arc<str>, GroupOffsets>,
    /// When the coordinator deleted each offset.
    deletions: SortedMap<(Arc<str>, PartitionName), Vec<Ordinal>>,
    /// The group of each client that consumes as a member.
    members: SortedMap<u32, Arc<str>>,
    /// The group of each client's pending offset fetch, and its offsets when the fetch was invoked.
    fetches: SortedMap<u32, (Arc<str>, GroupOffsets)>,
}

impl Groups {
    pub(super) fn add_member(&mut self, client: u32, group: &Arc<str>) {
        self.members.insert(client, group.clone());
    }

    fn entry(&mut self, group: &Arc<str>, tp: &PartitionName) -> &mut GroupOffset {
        self.offsets.entry(group.clone()).or_default().entry(tp.clone()).or_default()
    }

    fn get(&self, group: &str, tp: &PartitionName) -> GroupOffset {
        self.offsets.get(group).and_then(|offsets| offsets.get(tp)).copied().unwrap_or_default()
    }

    /// Records offsets that were committed after `since`, and which a deletion since then may have removed.
    pub(super) fn advance(
        &mut self,
        group: &Arc<str>,
        offsets: &SortedMap<PartitionName, Offset>,
        (name, since): (TransactionName, Ordinal),
    ) {
        for (tp, offset) in offsets {
            let known = self.entry(group, tp);
            known.processed_below = known.processed_below.max(*offset);
            if since > known.deleted_at && known.committed.is_none_or(|(committed, _)| committed < *offset) {
                known.committed = Some((*offset, name));
            }
        }
    }
}

impl TransactionHistory {
    /// Records that the coordinator deleted a group's offset, which clients cannot observe. The group may then process
    /// the partition once more.
    pub fn offset_deleted(&mut self, group: &str, tp: &PartitionName) {
        self.now += 1;
        let known = self.groups.entry(&group.into(), tp);
        known.committed = None;
        known.deleted_at = self.now;
        self.groups.deletions.entry((group.into(), tp.clone())).or_default().push(self.now);
    }

    /// Returns the producer ids of the transactions of a group's members.
    pub fn producers_in(&self, group: &str) -> SortedSet<ProducerId> {
        let is_member =
            |name: &TransactionName| self.groups.members.get(&name.client).is_some_and(|own| **own == *group);
        self.transactions.iter().filter(|(name, _)| is_member(name)).map(|(_, own)| own.producer.id).collect()
    }

    pub(super) fn overwritten(&mut self, client: u32, group: &Arc<str>, offsets: &SortedMap<PartitionName, Offset>) {
        if let Some(name) = self.current.get(&client) {
            self.groups.advance(group, offsets, (*name, self.transactions[name].began_at));
        }
    }

    pub(super) fn input_ended(&mut self, group: &Arc<str>, ends: &SortedMap<PartitionName, Offset>) {
        for (tp, end) in ends {
            let known = self.groups.entry(group, tp);
            known.processed_below = known.processed_below.max(*end);
        }
    }

    pub(super) fn offset_fetch_invoked(&mut self, client: u32, group: &Arc<str>) {
        let known = self.groups.offsets.get(group).cloned().unwrap_or_default();
        self.groups.fetches.insert(client, (group.clone(), known));
    }

    pub(super) fn offsets_fetched(&mut self, client: u32, offsets: &SortedMap<PartitionName, Option<CommitValue>>) {
        let Some((group, before)) = self.groups.fetches.remove(&client) else { return };
        for (tp, fetched) in offsets {
            let offset = fetched.as_ref().map(|(offset, _)| *offset);
            let sender = fetched.as_ref().and_then(|(_, metadata)| TransactionName::parse(metadata));
            let sender = sender.filter(|name| self.transactions.contains_key(name));
            let what = || {
                let offset = offset.map_or("no offset".to_owned(), |offset| format!("offset {offset}"));
                format!("fetched {offset} for {tp} in {group}")
            };
            if let Some(name) = sender {
                self.observed(name, client, what);
            }
            let before = before.get(tp).filter(|before| before.deleted_at == self.groups.get(&group, tp).deleted_at);
            let Some((committed, name)) = before.and_then(|before| before.committed) else { continue };
            if offset < Some(committed) && !self.exempt_offsets(&[name], AnomalyKind::StaleOffset) {
                let message = format!(
                    "{} {}, after offset {committed} was committed during {name}",
                    self.names.name(client),
                    what()
                );
                if let Some(anomaly) = self.report(AnomalyKind::StaleOffset, &[name], message) {
                    let record = (NamedPartition::new(tp.clone(), TopicId::ZERO), committed);
                    anomaly.record = Some(record);
                    anomaly.group = Some(group.clone());
                }
            }
        }
    }

    pub(super) fn check_pipelines(&mut self, is_removed: IsRemoved<'_>) {
        for ((group, tp), mut input) in self.pipeline_inputs(is_removed) {
            let known = self.groups.get(&group, &tp.name());
            input.processed.sort_by_key(|(run, name)| (run.start, *name));
            input.uncertain.sort_by_key(|(run, name)| (run.start, *name));
            self.check_processed_once((&group, &tp), &input.processed);
            let mut unprocessed = Vec::new();
            let mut end = Offset::ZERO;
            for (run, _) in &input.processed {
                unprocessed.push(end..run.start);
                end = end.max(run.end);
            }
            unprocessed.push(end..known.processed_below);
            // Only the final read shows which commits without a result succeeded.
            if self.has_final_read {
                self.check_unprocessed((&group, &tp), unprocessed, &input.uncertain, is_removed);
            }
        }
    }

    /// Reports the sorted runs that overlap although the group's offset was not deleted between their commits.
    fn check_processed_once(
        &mut self,
        (group, tp): (&Arc<str>, &NamedPartition),
        processed: &[(Range<Offset>, TransactionName)],
    ) {
        let deletions = self.groups.deletions.get(&(group.clone(), tp.name())).cloned().unwrap_or_default();
        // For each number of earlier deletions, the highest end of a run and its transaction.
        let mut highest: SortedMap<usize, (Offset, TransactionName)> = SortedMap::new();
        for (run, name) in processed {
            let period = deletions.partition_point(|at| *at < self.transactions[name].commit_invoked_at);
            let overlapped = highest.get(&period).filter(|(end, _)| run.start < *end).map(|(_, last)| *last);
            match overlapped {
                Some(last) if !self.exempt_offsets(&[*name, last], AnomalyKind::ProcessedTwice) => {
                    let message = format!("{last} and {name} of {group} both processed {tp} offset {}", run.start);
                    if let Some(anomaly) = self.report(AnomalyKind::ProcessedTwice, &[*name, last], message) {
                        anomaly.record = Some((tp.clone(), run.start));
                        anomaly.group = Some(group.clone());
                    }
                }
                Some(_) => {}
                None => self.stats.reprocessed += u64::from(highest.values().any(|(end, _)| run.start < *end)),
            }
            if highest.get(&period).is_none_or(|(end, _)| *end < run.end) {
                highest.insert(period, (run.end, *name));
            }
        }
    }

    /// Reports the first record in the `unprocessed` ranges that no `uncertain` run accounts for. Both are sorted.
    fn check_unprocessed(
        &mut self,
        (group, tp): (&str, &NamedPartition),
        unprocessed: Vec<Range<Offset>>,
        uncertain: &[(Range<Offset>, TransactionName)],
        is_removed: IsRemoved<'_>,
    ) {
        let Some(reads) = self.reads.partitions.get(tp) else { return };
        let records = unprocessed.into_iter().flat_map(|range| reads.received(range));
        let mut records = records.filter(|(offset, _)| !is_removed(tp, Some(*offset)));
        let mut uncertain = uncertain.iter().peekable();
        let mut exempted = Vec::new();
        let missing = records.find(|(offset, _)| {
            while uncertain.next_if(|(run, _)| run.end <= *offset).is_some() {}
            let covering = uncertain.peek().filter(|(run, _)| run.contains(offset));
            covering.inspect(|(_, name)| exempted.push(*name)).is_none()
        });
        drop(records);
        exempted.dedup();
        for name in exempted {
            self.exempt_offsets(&[name], AnomalyKind::NotProcessed);
        }
        if let Some((offset, name)) = missing {
            let message = format!("the record at {tp} offset {offset} is committed, but {group} never processed it");
            if let Some(anomaly) = self.report(AnomalyKind::NotProcessed, name.as_slice(), message) {
                anomaly.record = Some((tp.clone(), offset));
                anomaly.group = Some(group.into());
            }
        }
    }

    fn pipeline_inputs(&self, is_removed: IsRemoved<'_>) -> SortedMap<(Arc<str>, NamedPartition), PartitionInput> {
        let mut inputs: SortedMap<_, PartitionInput> = SortedMap::new();
        // A pipeline may have processed nothing of a partition.
        for group in self.groups.members.values() {
            let is_input = |tp: &&NamedPartition| self.groups.get(group, &tp.name()).processed_below > Offset::ZERO;
            for tp in self.reads.partitions.keys().filter(is_input) {
                inputs.entry((group.clone(), tp.clone())).or_default();
            }
        }
        for (name, transaction) in &self.transactions {
            let Some(group) = self.groups.members.get(&name.client) else { continue };
            let is_output_removed = || transaction.unread.values().all(|(tp, offset)| is_removed(tp, *offset));
            let is_uncertain = self.may_be_affected_by_late_request(*name)
                || transaction.outcome == Outcome::Unknown && is_output_removed();
            for (tp, run) in &transaction.input {
                let input = inputs.entry((group.clone(), tp.clone())).or_default();
                if transaction.is_visible {
                    input.processed.push((run.clone(), *name));
                } else if is_uncertain {
                    input.uncertain.push((run.clone(), *name));
                }
            }
        }
        inputs
    }
}
