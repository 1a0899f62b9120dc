//! Pure. The share partitions of one `__share_group_state` partition (Kafka's `ShareCoordinatorShard`).
//!
//! The log is not compacted. Each share partition has a snapshot and the updates that follow it, and the log is pruned
//! below the oldest such snapshot. Idle share partitions get a new one, so that they do not hold the log back.
//!
//! Any request may arrive late, twice, or at a deposed coordinator. Unlike in Kafka, therefore:
//!
//! - An initialization in the stored state epoch changes nothing, and a deletion spares a later state epoch.
//! - A write needs exactly the stored state epoch. A higher one belongs to a deleted group of the same name.
//! - A read, an initialization or a deletion that changes nothing still has a record, which only the current
//!   coordinator can commit.
//! - The number of finished records is counted here, and not taken from the leader.

use crate::record::{ShareStateRecord, ShareStateValue};
use crate::state::ShareState;
use collections::SortedMap;
use instrumentation::mutant;
use protocol::{
    error_code::ErrorCode,
    ids::{LeaderEpoch, Offset, TopicId, WallMillis},
    share::{SharePartitionKey, StateBatch, StateEpoch},
};

/// The most batches of one share partition. Their snapshot is just below the default `max.message.bytes`.
const BATCHES_MAX: usize = 50_000;

/// What a request asks of the share coordinator for one share partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateOperation {
    /// Replaces the state of an earlier state epoch by this start offset.
    Initialize(StateEpoch, Option<Offset>),
    /// Returns the state, and fences the leaders of earlier epochs.
    Read(LeaderEpoch),
    /// Merges a start offset and batches into the state.
    Write(StateEpoch, LeaderEpoch, Option<Offset>, Vec<StateBatch>),
    /// Deletes the state, unless it has a later state epoch.
    Delete(StateEpoch),
    /// Returns the state without its batches.
    ReadSummary,
}

/// The error of one share partition in a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateError {
    /// The code that Kafka returns.
    pub code: ErrorCode,
    /// Kafka's message, if it has this error.
    pub message: &'static str,
}

impl StateError {
    pub(crate) const fn invalid(message: &'static str) -> Self {
        Self { code: ErrorCode::InvalidRequest, message }
    }
}

impl From<ErrorCode> for StateError {
    fn from(code: ErrorCode) -> Self {
        Self { code, message: code.message() }
    }
}

/// The result of an operation. For those that read nothing, the state is the default.
pub type StateResult = Result<ShareState, StateError>;

/// The state of every share partition of a shard. It does not depend on where the log was pruned.
pub type StoredShares = SortedMap<SharePartitionKey, ShareState>;

#[derive(Clone, Debug)]
struct StoredShare {
    state: ShareState,
    snapshot_epoch: i32,
    created: WallMillis,
    /// The offset from which a replay finds the snapshot.
    snapshot_offset: Offset,
    /// The number of updates since the snapshot.
    updates: u64,
}

/// The state machine of one `__share_group_state` partition.
#[derive(Clone, Debug, Default)]
pub struct ShareShard {
    shares: SortedMap<SharePartitionKey, StoredShare>,
    updates_per_snapshot: u64,
    /// The offset of the latest [`Self::apply`].
    latest_offset: Offset,
    /// What that offset was at the last call of [`Self::snapshot_cold`].
    cold_offset: Option<Offset>,
}

impl ShareShard {
    /// Creates an empty shard, which writes a snapshot after this many updates of a share partition.
    pub fn new(updates_per_snapshot: u64) -> Self {
        Self { updates_per_snapshot, ..Self::default() }
    }

    /// Returns a copy of the state, for comparison with another replay of the log.
    pub fn stored(&self) -> StoredShares {
        self.shares.iter().map(|(key, share)| (key.clone(), share.state.clone())).collect()
    }

    /// Returns the state of a share partition, if it is initialized.
    pub fn get(&self, key: &SharePartitionKey) -> Option<&ShareState> {
        self.shares.get(key).map(|share| &share.state)
    }

    /// Returns the number of initialized share partitions.
    pub fn partition_count(&self) -> usize {
        self.shares.len()
    }

    /// Applies a record. `offset` is the start of its batch, or of an earlier one.
    pub fn apply(&mut self, offset: Offset, record: &ShareStateRecord) {
        self.latest_offset = offset;
        let Some(ShareStateValue { snapshot_epoch, snapshot_times, state }) = &record.value else {
            self.shares.remove(&record.key);
            return;
        };
        // An update whose snapshot is pruned has no effect: a later snapshot or a tombstone follows it.
        if let Some((created, _)) = *snapshot_times {
            let state = state.clone();
            let snapshot_epoch = *snapshot_epoch;
            let share = StoredShare { state, snapshot_epoch, created, snapshot_offset: offset, updates: 0 };
            self.shares.insert(record.key.clone(), share);
        } else if let Some(share) = self.shares.get_mut(&record.key) {
            share.state = share.state.merged(state.leader_epoch, state.start_offset, &state.batches);
            share.updates += 1;
        }
    }

    /// Decides an operation, and returns its result and its record. `exists` says whether the metadata has the partition.
    ///
    /// # Errors
    /// `INVALID_REQUEST`, `FENCED_LEADER_EPOCH`, `FENCED_STATE_EPOCH` and `UNKNOWN_TOPIC_OR_PARTITION`, in Kafka's order.
    #[mutant("share-read-does-not-fence", Some(*leader_epoch) => None)]
    pub fn execute(
        &self,
        key: &SharePartitionKey,
        operation: &StateOperation,
        exists: bool,
        now: WallMillis,
    ) -> Result<(ShareState, Option<ShareStateRecord>), StateError> {
        let share = self.shares.get(key);
        let state = self.get(key);
        check(key, operation, state)?;
        if !exists {
            return Err(ErrorCode::UnknownTopicOrPartition.into());
        }
        let initialized = || share.expect("`check` rejects a read or a write without state");
        let mut result = ShareState::default();
        let value = match operation {
            StateOperation::ReadSummary => return Ok((state.map_or(result, ShareState::summary), None)),
            StateOperation::Delete(epoch) if state.is_some_and(|state| state.state_epoch > *epoch) => {
                return Ok((result, None));
            }
            StateOperation::Delete(_) => None,
            StateOperation::Initialize(state_epoch, start_offset) => Some(match share {
                Some(share) if share.state.state_epoch == *state_epoch => self.update(share, None, None, &[], now)?,
                _ => {
                    let empty = ShareState { state_epoch: *state_epoch, ..ShareState::default() };
                    ShareStateValue {
                        snapshot_epoch: share.map_or(0, |share| share.snapshot_epoch.wrapping_add(1)),
                        snapshot_times: Some((now, now)),
                        state: empty.merged(state.unwrap_or(&empty).leader_epoch, *start_offset, &[]),
                    }
                }
            }),
            StateOperation::Read(leader_epoch) => {
                result = ShareState { leader_epoch: *leader_epoch, ..initialized().state.clone() };
                Some(self.update(initialized(), Some(*leader_epoch), None, &[], now)?)
            }
            StateOperation::Write(_, _, start_offset, batches) => {
                Some(self.update(initialized(), None, *start_offset, batches, now)?)
            }
        };
        Ok((result, Some(ShareStateRecord { key: key.clone(), value })))
    }

    /// Returns the update for a change, or a snapshot that includes it if one is due.
    fn update(
        &self,
        share: &StoredShare,
        leader_epoch: Option<LeaderEpoch>,
        start_offset: Option<Offset>,
        batches: &[StateBatch],
        now: WallMillis,
    ) -> Result<ShareStateValue, StateError> {
        let state = share.state.merged(leader_epoch.unwrap_or(share.state.leader_epoch), start_offset, batches);
        if state.batches.len().max(batches.len()) > BATCHES_MAX {
            return Err(StateError::invalid("The share partition would have too many state batches."));
        }
        if share.updates >= self.updates_per_snapshot {
            let snapshot_epoch = share.snapshot_epoch.wrapping_add(1);
            return Ok(ShareStateValue { snapshot_epoch, snapshot_times: Some((now, now)), state });
        }
        let written = ShareState::default().merged(state.leader_epoch, state.start_offset, batches);
        let state = ShareState { delivery_complete_count: state.delivery_complete_count, ..written };
        Ok(ShareStateValue { snapshot_epoch: share.snapshot_epoch, snapshot_times: None, state })
    }

    /// Returns the offset below which a replay needs no record (`ShareCoordinatorOffsetsManager`).
    #[mutant("share-state-pruned-too-far", snapshots.min() => None)]
    pub fn first_needed_offset(&self) -> Offset {
        let snapshots = self.shares.values().map(|share| share.snapshot_offset);
        snapshots.min().unwrap_or(self.latest_offset)
    }

    /// Returns a new snapshot of each share partition that has had none since the last call. Returns none if that
    /// would not shorten the log, so that an idle shard stops writing.
    pub fn snapshot_cold(&mut self, now: WallMillis) -> Vec<ShareStateRecord> {
        let cold_offset = self.cold_offset.replace(self.latest_offset).unwrap_or(self.latest_offset);
        if self.latest_offset.0 - self.first_needed_offset().0 < self.shares.len() as i64 {
            return Vec::new();
        }
        let cold = self.shares.iter().filter(|(_, share)| share.snapshot_offset <= cold_offset);
        let snapshots = cold.map(|(key, share)| {
            let snapshot_epoch = share.snapshot_epoch.wrapping_add(1);
            let snapshot_times = Some((share.created, now));
            let value = ShareStateValue { snapshot_epoch, snapshot_times, state: share.state.clone() };
            ShareStateRecord { key: key.clone(), value: Some(value) }
        });
        snapshots.collect()
    }

    /// Removes the share partitions of deleted topics, and returns their tombstones, which are thus applied already.
    pub fn remove_topics(&mut self, is_deleted: &dyn Fn(TopicId) -> bool) -> Vec<ShareStateRecord> {
        let deleted = self.shares.keys().filter(|key| is_deleted(key.tp.topic_id));
        let tombstones = deleted.map(|key| ShareStateRecord { key: key.clone(), value: None }).collect();
        self.shares.retain(|key, _| !is_deleted(key.tp.topic_id));
        tombstones
    }
}

/// Validates an operation, and compares its epochs with the stored ones.
fn check(key: &SharePartitionKey, operation: &StateOperation, state: Option<&ShareState>) -> Result<(), StateError> {
    use StateOperation::{Initialize, Read, Write};
    let invalid = |message| Err(StateError::invalid(message));
    match (operation, state) {
        _ if key.group_id.len() > i16::MAX as usize => invalid("The group id is longer than 32767 bytes."),
        _ if key.tp.partition.0 < 0 => invalid("The partition id cannot be a negative number."),
        (Read(epoch) | Write(_, epoch, ..), _) if epoch.0 < 0 => {
            invalid("The leader epoch cannot be a negative number.")
        }
        (Initialize(epoch, _) | Write(epoch, ..), _) if epoch.0 < 0 => {
            invalid("The state epoch cannot be a negative number.")
        }
        (Read(_), None) => invalid("Read operation on uninitialized share partition not allowed."),
        (Write(..), None) => invalid("Write operation on uninitialized share partition not allowed."),
        (Read(epoch) | Write(_, epoch, ..), Some(state)) if *epoch < state.leader_epoch => {
            Err(ErrorCode::FencedLeaderEpoch.into())
        }
        (Initialize(epoch, _), Some(state)) if *epoch < state.state_epoch => Err(ErrorCode::FencedStateEpoch.into()),
        (Write(epoch, ..), Some(state)) if *epoch != state.state_epoch => Err(ErrorCode::FencedStateEpoch.into()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
