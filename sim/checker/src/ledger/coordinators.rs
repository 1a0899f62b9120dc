//! Pure. The contents of `__transaction_state`: every batch that a transaction coordinator has appended, and the state
//! of each transactional id according to the committed ones.

use super::{Batch, CommittedLog, CommittedLogs};
use crate::time::SimTime;
use broker_events::TransactionEvent;
use collections::{SortedMap, SortedSet};
use protocol::ids::{BrokerId, LeaderEpoch, Offset, ProducerId, TopicPartition};
use std::sync::Arc;
use transactions::{
    metadata::{TransactionMetadata, TransactionState},
    record::{TransactionRecord, TransactionalId},
};

/// A committed change to the state of one transactional id.
#[derive(Clone, Debug)]
pub struct TransactionTransition {
    /// The transactional id.
    pub id: TransactionalId,
    /// The previous state, or `None` if the id was unknown.
    pub before: Option<Arc<TransactionMetadata>>,
    /// The new state, or `None` if the id expired.
    pub after: Option<Arc<TransactionMetadata>>,
}

/// The records of all partitions of `__transaction_state`.
#[derive(Clone, Debug, Default)]
pub struct TransactionLogs {
    /// The transitions that the latest event committed.
    pub newly_committed: Vec<TransactionTransition>,
    /// The broker that appended the latest record.
    pub last_writer: Option<BrokerId>,
    /// Whether a batch with unknown contents was committed: a write that failed may be in the log, although its
    /// broker never reported it. The state of the transactional ids is unknown from then on.
    pub is_incomplete: bool,
    /// The number of records that were appended with the successor of an exhausted producer id.
    pub next_producer_ids: u64,
    /// The number of records that were appended with each state.
    counts: SortedMap<TransactionState, u64>,
    /// Every batch that was ever appended, by partition, leader epoch and base offset.
    appended: SortedMap<(TopicPartition, LeaderEpoch, Offset), Arc<[TransactionRecord]>>,
    /// The offset up to which each partition's committed log has been applied to `stored`.
    applied: SortedMap<TopicPartition, Offset>,
    /// The partitions that have had a failed write.
    pub(super) failed: SortedSet<TopicPartition>,
    stored: SortedMap<TransactionalId, Arc<TransactionMetadata>>,
    /// When a coordinator last appended a record of each transactional id, and its state.
    last_written: SortedMap<TransactionalId, (SimTime, Option<TransactionState>)>,
    /// Since when all those records of an id have had that state.
    state_written_at: SortedMap<TransactionalId, SimTime>,
    /// When the latest record of each transactional id was committed.
    committed_at: SortedMap<TransactionalId, SimTime>,
    /// The transactional id that last had each producer id.
    owners: SortedMap<ProducerId, TransactionalId>,
    /// How often each transactional id has been created.
    incarnations: SortedMap<TransactionalId, u32>,
}

impl TransactionLogs {
    /// Returns the records of a batch in a partition of `__transaction_state`, if a coordinator reported them.
    pub fn written(&self, tp: TopicPartition, batch: &Batch) -> Option<&[TransactionRecord]> {
        self.appended.get(&(tp, batch.leader_epoch, batch.base_offset)).map(AsRef::as_ref)
    }

    /// Records that a batch also exists with another leader epoch.
    pub(super) fn copy_to_epoch(&mut self, tp: TopicPartition, batch: &Batch, leader_epoch: LeaderEpoch) {
        if let Some(records) = self.written(tp, batch).map(Arc::from) {
            self.appended.entry((tp, leader_epoch, batch.base_offset)).or_insert(records);
        }
    }

    /// Returns whether a write to any replica of a partition has failed.
    pub fn has_failed_write(&self, tp: TopicPartition) -> bool {
        self.failed.contains(&tp)
    }

    /// Returns the committed state of a transactional id.
    pub fn get(&self, id: &str) -> Option<&TransactionMetadata> {
        self.stored.get(id).map(AsRef::as_ref)
    }

    /// Returns the committed state of every transactional id.
    pub fn all(&self) -> impl Iterator<Item = (&str, &TransactionMetadata)> {
        self.stored.iter().map(|(id, metadata)| (&**id, &**metadata))
    }

    /// Returns when a coordinator last appended a record of a transactional id, and its state.
    pub fn last_written(&self, id: &str) -> Option<(SimTime, Option<TransactionState>)> {
        self.last_written.get(id).copied()
    }

    /// Returns whether a transactional id is still in its committed state: no other state has been appended since, even
    /// if a later transaction has returned to this one.
    pub fn is_in_committed_state(&self, id: &str) -> bool {
        let Some((committed_at, committed)) = self.committed_at.get(id).zip(self.get(id)) else {
            return false;
        };
        self.last_written(id).is_some_and(|(_, state)| state == Some(committed.state))
            && self.state_written_at.get(id).is_some_and(|written_at| written_at <= committed_at)
    }

    /// Returns when a coordinator last appended any record.
    pub fn written_at(&self) -> SimTime {
        self.last_written.values().map(|(at, _)| *at).max().unwrap_or(SimTime::START)
    }

    /// Records the time of the transitions that the latest event has committed.
    pub(super) fn date_transitions(&mut self, now: SimTime) {
        for change in &self.newly_committed {
            self.committed_at.insert(change.id.clone(), now);
        }
    }

    /// Returns the number of records with this state that coordinators have appended.
    pub fn count(&self, state: TransactionState) -> u64 {
        self.counts.get(&state).copied().unwrap_or(0)
    }

    /// Returns the committed state of the transactional id that currently has this producer id.
    pub fn of_producer(&self, producer_id: ProducerId) -> Option<&TransactionMetadata> {
        let metadata = self.stored.get(self.owners.get(&producer_id)?)?;
        (metadata.producer.id == producer_id).then_some(metadata)
    }

    /// Returns the transactional id that last had this producer id.
    pub(crate) fn owner_of(&self, producer_id: ProducerId) -> Option<&TransactionalId> {
        self.owners.get(&producer_id)
    }

    /// Returns how often a transactional id has been created.
    pub(crate) fn incarnation(&self, id: &str) -> u32 {
        self.incarnations.get(id).copied().unwrap_or(0)
    }

    /// Records that a partition's committed log now ends at `end`. The states of the ids with lost records are unknown.
    pub(super) fn rewind(&mut self, tp: TopicPartition, end: Offset) {
        self.applied.entry(tp).and_modify(|applied| *applied = end.min(*applied));
    }

    /// Applies the records that a partition has committed since the last call. A sole replica commits a batch before
    /// its coordinator reports the records.
    pub(super) fn apply_committed(&mut self, tp: TopicPartition, committed: &CommittedLog) {
        let Some(applied) = self.applied.get_mut(&tp) else { return };
        for batch in committed.log.between(*applied, committed.log.end()) {
            let Some(records) = self.appended.get(&(tp, batch.leader_epoch, batch.base_offset)) else {
                self.is_incomplete |= self.failed.contains(&tp);
                return;
            };
            *applied = batch.end();
            for TransactionRecord { id, metadata } in records.iter().filter(|record| !record.is_no_op()).cloned() {
                self.owners.extend(metadata.as_ref().map(|metadata| (metadata.producer.id, id.clone())));
                let before = match metadata.clone() {
                    Some(metadata) => self.stored.insert(id.clone(), metadata),
                    None => self.stored.remove(&id),
                };
                if before.is_none() && metadata.is_some() {
                    *self.incarnations.entry(id.clone()).or_default() += 1;
                }
                self.newly_committed.push(TransactionTransition { id, before, after: metadata });
            }
        }
    }

    pub(super) fn observe(
        &mut self,
        broker: BrokerId,
        event: &TransactionEvent,
        committed: &CommittedLogs,
        now: SimTime,
    ) {
        let TransactionEvent::Written { partition, leader_epoch, base_offset, records, .. } = event else { return };
        self.last_writer = Some(broker);
        for record in records.iter().filter(|record| !record.is_no_op()) {
            let state = record.metadata.as_ref().map(|it| it.state);
            if self.last_written.insert(record.id.clone(), (now, state)).is_none_or(|(_, last)| last != state) {
                self.state_written_at.insert(record.id.clone(), now);
            }
        }
        for metadata in records.iter().filter_map(|record| record.metadata.as_ref()) {
            *self.counts.entry(metadata.state).or_default() += 1;
            self.next_producer_ids += u64::from(metadata.next_producer_id.is_some());
        }
        self.appended.insert((*partition, *leader_epoch, *base_offset), records.clone());
        self.applied.entry(*partition).or_default();
        if let Some(committed) = committed.get(*partition) {
            self.apply_committed(*partition, committed);
        }
    }
}

/// Returns whether a transaction has begun and is not complete.
pub fn is_in_progress(metadata: &TransactionMetadata) -> bool {
    matches!(
        metadata.state,
        TransactionState::Ongoing | TransactionState::PrepareCommit | TransactionState::PrepareAbort
    )
}
