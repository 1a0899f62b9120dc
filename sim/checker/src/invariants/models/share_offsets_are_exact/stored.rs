//! Pure. The state of each share partition on its coordinators, offset by offset (`ShareCoordinatorShard`).
//!
//! A record of a share coordinator does one of these, whether it is an update or a snapshot:
//!
//! - It changes nothing.
//! - It merges one write that a leader has sent in this state epoch. That need not be the latest: a write can be late.
//! - It starts a later state epoch, or deletes the state, as the group coordinator has recorded.
//! - It deletes the state of a deleted topic.
//!
//! A leader loads a state that a coordinator has had, and a write is confirmed only once such a state includes it.
//! It may also load the start offset that it has just chosen, if the late write of an earlier choice has overtaken it.
//! `share_state_matches_log` checks the state with which a coordinator starts.

use super::{group::StateChange, start::StartLookup};
use crate::{
    invariants::Verdict,
    ledger::{Ledger, each_offset},
    time::SimTime,
};
use broker_events::{DeliveryAction, ShareEvent};
use collections::{SortedMap, SortedSet};
use protocol::{
    ids::{BrokerId, Offset, TopicId, TopicPartition},
    share::{DeliveryState, SharePartitionKey, StateBatch, StateEpoch},
};
use shares::{partition::StateWrite, record::ShareStateRecord, state::ShareState};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredState {
    pub epoch: StateEpoch,
    pub start: Option<Offset>,
    /// The delivery count and the state of the records from `start` on.
    records: SortedMap<Offset, (i16, DeliveryState)>,
}

/// A replica of `__share_group_state`.
type Coordinator = (BrokerId, TopicPartition);

struct Version {
    coordinator: Coordinator,
    since: SimTime,
    state: Option<StoredState>,
}

#[derive(Default)]
struct PartitionHistory {
    versions: Vec<Version>,
    /// The initializations that group coordinators have recorded.
    initializations: SortedSet<(StateEpoch, Option<Offset>)>,
    lookups: SortedMap<BrokerId, StartLookup>,
    /// The offsets that leaders have found by `share.auto.offset.reset`.
    chosen_starts: Vec<Offset>,
    /// The latest of these on each broker, until it loads.
    unloaded_choices: SortedMap<BrokerId, Offset>,
    writes: Vec<(StateEpoch, StateWrite)>,
}

#[derive(Default)]
pub struct ShareCoordinators {
    partitions: SortedMap<SharePartitionKey, PartitionHistory>,
    /// The highest state epoch up to which each group has deleted each topic.
    deletions: SortedMap<(String, TopicId), StateEpoch>,
}

impl StoredState {
    fn new(epoch: StateEpoch, start: Option<Offset>, batches: &[StateBatch]) -> Self {
        Self { epoch, start, records: SortedMap::new() }.merged(start, batches)
    }

    fn of_snapshot(state: &ShareState) -> Self {
        Self::new(state.state_epoch, state.start_offset, &state.batches)
    }

    /// The higher delivery count wins, and then the later state (`PersisterStateBatchCombiner`). Unlike in Kafka, a
    /// record whose delivery has ended never becomes available again.
    fn merged(&self, start: Option<Offset>, batches: &[StateBatch]) -> Self {
        let mut merged = self.clone();
        for (offset, batch) in each_offset(batches) {
            let written = (batch.delivery_count, batch.state);
            let record = merged.records.entry(offset).or_insert(written);
            *record = std::cmp::max_by_key(*record, written, |record| (record.1 > DeliveryState::Acquired, *record));
        }

        merged.start = self.start.max(start);
        merged.records = merged.records.split_off(&merged.start.unwrap_or(Offset::ZERO));
        merged
    }

    fn after(&self, write: &StateWrite) -> Self {
        self.merged(Some(write.start_offset), &write.batches)
    }

    /// Returns the number of unfinished offsets below the high watermark (KIP-1226). In Kafka it can be negative.
    pub fn lag(&self, high_watermark: Offset) -> i64 {
        let finished = self.records.values().filter(|(_, state)| state.is_finished()).count();
        (high_watermark.0 - self.start.unwrap_or(Offset::ZERO).0 - finished as i64).max(0)
    }
}

impl PartitionHistory {
    fn current(&self, coordinator: Coordinator) -> Option<&StoredState> {
        self.versions.iter().rfind(|version| version.coordinator == coordinator)?.state.as_ref()
    }

    fn latest_first(&self, epoch: StateEpoch) -> impl Iterator<Item = &StoredState> {
        self.versions
            .iter()
            .rev()
            .filter_map(|version| version.state.as_ref())
            .filter(move |state| state.epoch == epoch)
    }

    fn explains(&self, old: Option<&StoredState>, new: &StoredState) -> bool {
        match old {
            Some(old) if old.epoch >= new.epoch => {
                old == new
                    || self.writes.iter().rev().any(|(epoch, write)| *epoch == old.epoch && old.after(write) == *new)
                    || self.chosen_starts.iter().any(|start| old.merged(Some(*start), &[]) == *new)
            }
            _ => new.records.is_empty() && self.initializations.contains(&(new.epoch, new.start)),
        }
    }

    fn follow_leader(
        &mut self,
        ledger: &Ledger,
        broker: BrokerId,
        key: &SharePartitionKey,
        action: &DeliveryAction,
    ) -> Result<(), String> {
        match (action, ledger.nodes.replica(broker, key.tp), ledger.shares.leader(key, broker)) {
            (DeliveryAction::ChoosingStart, Some(replica), _) => {
                self.lookups.insert(broker, StartLookup::begin(ledger, broker, key, replica));
            }
            (DeliveryAction::ChoseStart(start), replica, _) => {
                self.chosen_starts.push(*start);
                self.unloaded_choices.insert(broker, *start);
                if let Some((lookup, replica)) = self.lookups.remove(&broker).zip(replica) {
                    lookup.check(ledger, replica, *start)?;
                }
            }
            (DeliveryAction::Loaded(epoch, loaded), ..) => {
                let loaded = StoredState::new(*epoch, Some(loaded.start_offset), &loaded.batches);
                // The late write of an earlier attempt may have stored a higher offset than the leader has just chosen.
                let is_chosen = self.unloaded_choices.remove(&broker) == loaded.start && loaded.records.is_empty();
                if !self.latest_first(*epoch).any(|state| *state == loaded || is_chosen && state.start > loaded.start) {
                    return Err(format!("loads {loaded:?}, but {:?} is stored", self.latest_first(*epoch).next()));
                }
            }
            (DeliveryAction::Writing(write), _, Some(leader)) => self.writes.push((leader.state_epoch, write.clone())),
            (DeliveryAction::Stored(_), _, Some(leader)) => {
                let is_stored = self.latest_first(leader.state_epoch).any(|state| state.after(&leader.write) == *state);
                if !is_stored {
                    return Err(format!("takes {:?} for stored, which no coordinator has", leader.write));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl ShareCoordinators {
    pub fn expect_change(&mut self, change: &StateChange) {
        let StateChange { topic_id, epoch, start, .. } = *change;
        let group_id = change.group.clone();
        if let Some(partition) = change.partition {
            let key = SharePartitionKey { group_id, tp: TopicPartition { topic_id, partition } };
            self.partitions.entry(key).or_default().initializations.insert((epoch, start));
        } else {
            let highest = self.deletions.entry((group_id, topic_id)).or_insert(epoch);
            *highest = epoch.max(*highest);
        }
    }

    /// Returns whether a group has asked to delete its state of this epoch.
    pub fn may_delete(&self, group: &str, topic_id: TopicId, epoch: StateEpoch) -> bool {
        self.deletions.get(&(group.to_owned(), topic_id)).is_some_and(|highest| epoch <= *highest)
    }

    /// Returns the states that a share partition has had since a time, on the brokers that took themselves for its
    /// coordinator.
    pub fn states_since(&self, ledger: &Ledger, key: &SharePartitionKey, since: SimTime) -> Vec<Option<&StoredState>> {
        let versions = self.partitions.get(key).map_or(&[][..], |history| &history.versions);
        let (earlier, later) = versions.split_at(versions.partition_point(|version| version.since < since));
        let mut states = Vec::from_iter(later.iter().map(|version| version.state.as_ref()));

        let current_log = ledger.metadata.share_state_partition(&key.to_string());
        let logs =
            SortedSet::from_iter(earlier.last().map(|version| version.coordinator.1).into_iter().chain(current_log));
        for tp in logs {
            for broker in ledger.nodes.ids() {
                let leads = ledger.nodes.replica(broker, tp).is_some_and(|replica| replica.leading.is_some());
                if leads || ledger.health.role_changed_at(broker, tp).max(ledger.health.running_since(broker)) >= since
                {
                    let version = earlier.iter().rfind(|version| version.coordinator == (broker, tp));
                    states.push(version.and_then(|version| version.state.as_ref()));
                }
            }
        }
        states
    }

    pub fn observe(&mut self, ledger: &Ledger, broker: BrokerId, event: &ShareEvent) -> Verdict {
        match event {
            ShareEvent::Leader(key, _, action) => {
                let followed =
                    self.partitions.entry(key.clone()).or_default().follow_leader(ledger, broker, key, action);
                followed
                    .map_err(|what| failure!(SharePartition(key.clone()), "for {} in {} {what}", key.group_id, key.tp))
            }
            ShareEvent::Loaded { partition, stored, .. } => {
                let coordinator = (broker, *partition);
                for (key, history) in self.partitions.iter_mut() {
                    let state = stored.get(key).map(StoredState::of_snapshot);
                    if state.as_ref() != history.current(coordinator) {
                        history.versions.push(Version { coordinator, since: ledger.now, state });
                    }
                }
                Ok(())
            }
            ShareEvent::Written { partition, records, .. } => {
                records.iter().try_for_each(|record| self.apply(ledger, (broker, *partition), record))
            }
            ShareEvent::Disconnected(_) => Ok(()),
        }
    }

    fn apply(&mut self, ledger: &Ledger, coordinator: Coordinator, record: &ShareStateRecord) -> Verdict {
        let SharePartitionKey { group_id, tp } = &record.key;
        let history = self.partitions.entry(record.key.clone()).or_default();
        let old = history.current(coordinator).cloned();
        let new = match &record.value {
            None => None,
            Some(value) if value.snapshot_times.is_some() => Some(StoredState::of_snapshot(&value.state)),
            Some(value) => old.as_ref().map(|old| old.merged(value.state.start_offset, &value.state.batches)),
        };
        history.versions.push(Version { coordinator, since: ledger.now, state: new.clone() });

        let is_explained = match (&old, &new) {
            (_, Some(new)) => history.explains(old.as_ref(), new),
            (Some(old), None) => {
                self.may_delete(group_id, tp.topic_id, old.epoch)
                    || ledger.metadata.is_topic_deleted(*tp)
                    || ledger.metadata.is_topic_rolled_back(tp.topic_id)
            }
            (None, None) => true,
        };
        if !is_explained {
            return fail!(
                SharePartition(record.key.clone()),
                "changes the stored state of {group_id} in {tp} unasked, from {old:?} to {new:?}"
            );
        }
        Ok(())
    }
}
