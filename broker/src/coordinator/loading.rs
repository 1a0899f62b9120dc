//! Coordinator loading: rebuilds the groups of a `__consumer_offsets` partition by replaying its log.
//!
//! The whole log is replayed, including records above the high watermark: this leader will either commit them or lose
//! leadership. A record that cannot be decoded is counted and skipped; it never prevents the coordinator from serving
//! (`CoordinatorLoaderImpl`).

use super::{CoordinatorConfig, transactions::PendingCommits};
use crate::partition::{Partition, fetching::FetchError};
use crate::partitions::ReplicaManager;
use groups::{record::Record, shard::GroupShard};
use protocol::{
    ids::{LeaderEpoch, Offset, TopicPartition},
    record_batch::{batches, records},
};
use runtime::disk::DiskWork;
use runtime::{buggify, rand, sometimes, task, time};
use std::sync::Arc;
use std::time::Duration;

/// The maximum decompressed size of a batch, in bytes.
const BATCH_BYTES_MAX: usize = 100 << 20;

/// The group state after replaying the log up to the offset `end`.
pub(super) struct LoadedShard {
    pub replica: Arc<Partition>,
    pub groups: GroupShard,
    pub end: Offset,
}

/// The counters and the open transactions of one replay.
#[derive(Default)]
struct ReplayState {
    records: u64,
    skipped: u64,
    reads: u64,
    /// Tombstones for groups that have no earlier record left after compaction.
    orphan_tombstones: u64,
    pending: PendingCommits,
}

/// The reason why a shard was not loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ShardLoadError {
    /// This broker does not lead the partition in that leader epoch, or not yet.
    NotLeader,
    /// The log cannot be read. Corruption is reported, so that a replica with an intact copy becomes the leader.
    Unreadable,
}

/// Replays the whole log of a partition that this broker leads in `leader_epoch`.
///
/// # Errors
/// See [`ShardLoadError`].
pub(super) async fn load(
    partitions: &ReplicaManager,
    tp: TopicPartition,
    leader_epoch: LeaderEpoch,
    config: &CoordinatorConfig,
) -> Result<LoadedShard, ShardLoadError> {
    let replica = partitions.get(tp).ok_or(ShardLoadError::NotLeader)?;
    let end = replica.log_end_if_leader(leader_epoch).ok_or(ShardLoadError::NotLeader)?;
    let (mut groups, mut state, mut offset) =
        (GroupShard::new(config.groups.clone()), ReplayState::default(), Offset::ZERO);
    if offset < end && runtime::mutant!("S21") {
        runtime::mutant_diverged!("S21");
        offset = end;
    }
    while offset < end {
        if buggify!("group coordinator loads slowly") {
            time::sleep(Duration::from_millis(rand::range(1..300))).await;
        }
        replica.prefetch(DiskWork::InternalRead, offset..end, config.load_bytes).await;
        let (slice, generation) = match replica.read_in_epoch(leader_epoch, offset, config.load_bytes) {
            Ok(Some(slice)) => slice,
            Ok(None) => break,
            Err(FetchError::Rejected(_)) => return Err(ShardLoadError::NotLeader),
            Err(FetchError::Read(error)) => {
                tracing::error!(partition = %tp, %error, "group coordinator loading failed: cannot read the log");
                return Err(ShardLoadError::Unreadable);
            }
        };
        offset = slice.next_offset;
        let checked =
            replica.disk().blocking(DiskWork::InternalRead, move || (slice.check(), slice.slice.read())).await;
        match checked {
            Ok((Ok(()), Ok(bytes))) => {
                replay(&bytes, &mut groups, &mut state);
                state.reads += 1;
                if state.orphan_tombstones > 0 && runtime::mutant!("S30") {
                    runtime::mutant_diverged!("S30");
                    return Err(ShardLoadError::Unreadable);
                }
            }
            Ok((Err(error), _)) => {
                // The log was truncated or moved during the read, so the error does not indicate corruption.
                if !replica.on_read_error(&error, generation) {
                    return Err(ShardLoadError::NotLeader);
                }
                tracing::error!(partition = %tp, %error, "group coordinator loading failed: the log is corrupt");
                return Err(ShardLoadError::Unreadable);
            }
            Ok((_, Err(error))) | Err(error) => {
                tracing::error!(partition = %tp, %error, "group coordinator loading failed: cannot read the log");
                return Err(ShardLoadError::Unreadable);
            }
        }
        task::yield_now().await;
    }
    if state.skipped > 0 {
        tracing::warn!(partition = %tp, skipped = state.skipped, "group coordinator skipped undecodable records");
    }
    sometimes!(state.records > 0, "group coordinator loads records");
    sometimes!(state.orphan_tombstones > 0, "group coordinator loads a tombstone whose record was compacted away");
    sometimes!(state.reads > 1, "group coordinator loads its log in several reads");
    tracing::debug!(partition = %tp, %leader_epoch, records = state.records, "group coordinator finished loading");
    Ok(LoadedShard { replica, groups, end })
}

fn replay(bytes: &[u8], groups: &mut GroupShard, state: &mut ReplayState) {
    for batch in batches(bytes) {
        let Ok((header, batch)) = batch else {
            state.skipped += 1;
            return;
        };
        let Ok(decoded) = records(batch, BATCH_BYTES_MAX) else {
            state.skipped += 1;
            continue;
        };
        for record in state.pending.replay(&header, decoded) {
            state.replay_record(record.key.as_deref().unwrap_or_default(), record.value.as_deref(), groups);
        }
    }
}

impl ReplayState {
    fn replay_record(&mut self, key: &[u8], value: Option<&[u8]>, groups: &mut GroupShard) {
        if value.is_none() && self.reads > 0 && runtime::mutant!("S32") {
            runtime::mutant_diverged!("S32");
            return;
        }
        match Record::decode(key, value) {
            Ok(record) => {
                self.records += 1;
                self.orphan_tombstones += u64::from(value.is_none() && !groups.has_loaded(record.group()));
                groups.load(record);
            }
            Err(error) => {
                tracing::debug!(%error, "group coordinator failed to decode a record");
                self.skipped += 1;
            }
        }
    }
}
