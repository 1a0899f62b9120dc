//! Pure. The share partitions, record by record: what each leader holds in memory, and what it has stored.

use crate::{
    event::{ShareAction, ShareClientEvent},
    time::SimTime,
};
use broker_events::{ChangeCause, DeliveryAction, DeliveryChange, ShareEvent};
use collections::{SortedMap, SortedSet};
use protocol::{
    ids::{BrokerId, LeaderEpoch, MonotonicMillis, Offset},
    share::{DeliveryState, SharePartitionKey, StateBatch, StateEpoch},
};
use shares::partition::StateWrite;
use std::sync::Arc;

/// The lock of an acquired record.
#[derive(Clone, Debug)]
pub struct HeldLock {
    /// The holder.
    pub member_id: Arc<str>,
    /// When the lock ends, on the leader's clock.
    pub deadline: MonotonicMillis,
    /// When it was acquired or renewed.
    pub since: SimTime,
}

/// One record on one leader.
#[derive(Clone, Debug)]
pub struct SharedRecord {
    /// Its state in memory.
    pub state: DeliveryState,
    /// Its delivery count in memory.
    pub delivery_count: i16,
    /// The delivery count that the share coordinator has confirmed.
    pub stored_count: i16,
    /// Set while a member holds it.
    pub lock: Option<HeldLock>,
}

static UNDELIVERED: SharedRecord =
    SharedRecord { state: DeliveryState::Available, delivery_count: 0, stored_count: 0, lock: None };

/// A share partition on one broker, since that last loaded it.
#[derive(Clone, Debug)]
pub struct ShareLeader {
    /// The epoch of the state that it loaded.
    pub state_epoch: StateEpoch,
    /// The offset below which it has forgotten the records.
    pub start_offset: Offset,
    /// The records from there on that were delivered or archived.
    pub records: SortedMap<Offset, SharedRecord>,
    /// Its latest write, or else what it loaded.
    pub write: StateWrite,
}

/// The state of all share groups.
#[derive(Clone, Debug, Default)]
pub struct ShareHistory {
    leaders: SortedMap<SharePartitionKey, SortedMap<BrokerId, ShareLeader>>,
    /// The highest epochs in which a leader has loaded each share partition.
    loads: SortedMap<SharePartitionKey, (StateEpoch, LeaderEpoch)>,
    /// The groups that an operator has asked to reset or to delete. That may take effect at any later time.
    pub replaced: SortedSet<Arc<str>>,
}

/// Returns each offset of these batches with its batch.
pub fn each_offset(batches: &[StateBatch]) -> impl Iterator<Item = (Offset, &StateBatch)> {
    batches.iter().flat_map(|batch| (batch.first_offset.0..=batch.last_offset.0).map(move |at| (Offset(at), batch)))
}

impl ShareLeader {
    fn load(state_epoch: StateEpoch, stored: &StateWrite) -> Self {
        let records = each_offset(&stored.batches).map(|(offset, &StateBatch { state, delivery_count, .. })| {
            (offset, SharedRecord { state, delivery_count, stored_count: delivery_count, lock: None })
        });
        let start_offset = stored.start_offset;
        let write = stored.clone();
        let mut leader = Self { state_epoch, start_offset, records: records.collect(), write };
        while leader.record(leader.start_offset).state.is_finished() {
            leader.start_offset = leader.start_offset.plus(1);
        }
        leader
    }

    /// Returns the record at an offset that is not below the start offset.
    pub fn record(&self, offset: Offset) -> &SharedRecord {
        self.records.get(&offset).unwrap_or(&UNDELIVERED)
    }

    fn change(&mut self, change: &DeliveryChange, since: SimTime) {
        let deadline = change.now.plus(change.config.lock_duration_ms);
        for (offset, batch) in each_offset(&change.batches) {
            let record = self.records.entry(offset).or_insert_with(|| UNDELIVERED.clone());
            (record.state, record.delivery_count) = (batch.state, batch.delivery_count);
            record.lock = match (&change.cause, batch.state) {
                (ChangeCause::Fetch(id) | ChangeCause::Acknowledgement(id, _), DeliveryState::Acquired) => {
                    Some(HeldLock { member_id: id.clone(), deadline, since })
                }
                _ => None,
            };
        }
    }

    fn complete_write(&mut self, start_offset: Offset) {
        for (offset, batch) in each_offset(&self.write.batches) {
            self.records.entry(offset).and_modify(|record| record.stored_count = batch.delivery_count);
        }
        self.start_offset = start_offset;
        self.records.retain(|offset, _| *offset >= start_offset);
    }
}

impl ShareHistory {
    /// Returns what a broker has of a share partition.
    pub fn leader(&self, key: &SharePartitionKey, broker: BrokerId) -> Option<&ShareLeader> {
        self.leaders.get(key)?.get(&broker)
    }

    /// Returns whether a leader has loaded a later state epoch, or this one in a later leader epoch.
    pub fn is_superseded(&self, key: &SharePartitionKey, epochs: (StateEpoch, LeaderEpoch)) -> bool {
        self.loads.get(key).is_some_and(|latest| *latest > epochs)
    }

    pub(super) fn observe(&mut self, broker: BrokerId, event: &ShareEvent, now: SimTime) {
        let ShareEvent::Leader(key, leader_epoch, action) = event else { return };
        let leaders = self.leaders.entry(key.clone()).or_default();
        match (action, leaders.get_mut(&broker)) {
            (DeliveryAction::Loaded(state_epoch, stored), _) => {
                leaders.insert(broker, ShareLeader::load(*state_epoch, stored));
                if !self.is_superseded(key, (*state_epoch, *leader_epoch)) {
                    self.loads.insert(key.clone(), (*state_epoch, *leader_epoch));
                }
            }
            (DeliveryAction::Changed(change), Some(leader)) => leader.change(change, now),
            (DeliveryAction::Writing(write), Some(leader)) => leader.write = write.clone(),
            (DeliveryAction::Stored(start_offset), Some(leader)) => leader.complete_write(*start_offset),
            (_, None) => panic!("broker {broker} has not loaded {key}, and reports {action:?}"),
        }
    }

    pub(super) fn client_event(&mut self, event: &ShareClientEvent) {
        if matches!(event.action, ShareAction::ResetInvoked(..) | ShareAction::DeleteInvoked(_)) {
            self.replaced.insert(event.group.clone());
        }
    }
}
