//! Coordinator loading: rebuilds a shard by replaying the log of its partition.
//!
//! The whole log is replayed, including records above the high watermark: this leader will either commit them or lose
//! leadership. A batch or record that cannot be decoded is counted and skipped; it never prevents the coordinator from
//! serving (`CoordinatorLoaderImpl`).

use super::{CoordinatorShard, ShardContext};
use crate::partition::{Partition, replica::fetching::FetchError};
use protocol::{
    ids::Offset,
    record_batch::{Record, batches, records},
};
use runtime::disk::{DiskWork, Stalled};
use runtime::mutant;
use runtime::{buggify, rand, sometimes, task, time};
use std::sync::Arc;
use std::time::Duration;

/// The maximum decompressed size of a batch, in bytes.
const BATCH_BYTES_MAX: usize = 100 << 20;

/// The state after replaying the log up to the offset `end`.
pub(super) struct ReplayedLog<S: CoordinatorShard> {
    pub partition: Arc<Partition>,
    pub loader: S::Loader,
    pub end: Offset,
}

/// The reason why a shard was not loaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ShardLoadError {
    /// This broker does not lead the partition in that leader epoch, or not yet.
    NotLeader,
    /// The log cannot be read. Corruption is reported, so that a replica with an intact copy becomes the leader.
    Unreadable,
}

impl From<Stalled> for ShardLoadError {
    fn from(_: Stalled) -> Self {
        Self::NotLeader
    }
}

/// Replays the whole log of a partition that this broker leads, `load_bytes` at a time.
///
/// # Errors
/// See [`ShardLoadError`].
#[mutant("serves-before-loaded", Offset::ZERO => end)]
pub(super) async fn load<S: CoordinatorShard>(
    context: &ShardContext<S>,
    load_bytes: usize,
) -> Result<ReplayedLog<S>, ShardLoadError> {
    let ShardContext { tp, leader_epoch, .. } = *context;
    let partition = context.partitions.get(tp).ok_or(ShardLoadError::NotLeader)?;
    let end = partition.lock()?.log_end_if_leader(leader_epoch).ok_or(ShardLoadError::NotLeader)?;
    let mut loader = S::loader(context);
    let mut reads = 0;
    let mut skipped = 0;
    let mut offset = Offset::ZERO;
    while offset < end {
        if buggify!("slow-coordinator-load") {
            time::sleep(Duration::from_millis(rand::range(1..300))).await;
        }
        partition.prefetch(DiskWork::InternalRead, offset..end, load_bytes).await;
        let read = partition.lock()?.read_in_epoch(leader_epoch, offset, load_bytes);
        let (slice, generation) = match read {
            Ok(Some(slice)) => slice,
            Ok(None) => break,
            Err(FetchError::Rejected(_)) => return Err(ShardLoadError::NotLeader),
            Err(FetchError::Read(error)) => {
                tracing::error!(partition = %tp, %error, "{} loading failed: cannot read the log", S::NAME);
                return Err(ShardLoadError::Unreadable);
            }
        };
        let unverified_end = slice.next_offset;
        let checked = partition.disk().blocking(DiskWork::InternalRead, move || (slice.check(), slice.read())).await;
        match checked {
            Ok((Ok(()), Ok((bytes, next_offset)))) => {
                runtime::mark!(
                    next_offset < unverified_end,
                    "coordinator resumes its load below the next header's base offset"
                );
                offset = next_offset;
                skipped += replay::<S>(&bytes, &mut loader);
                reads += 1;
            }
            Ok((Err(error), _)) => {
                // The log was truncated or moved during the read, so the error does not indicate corruption.
                if !partition.on_read_error(&error, generation) {
                    return Err(ShardLoadError::NotLeader);
                }
                tracing::error!(partition = %tp, %error, "{} loading failed: the log is corrupt", S::NAME);
                return Err(ShardLoadError::Unreadable);
            }
            Ok((_, Err(error))) | Err(error) => {
                tracing::error!(partition = %tp, %error, "{} loading failed: cannot read the log", S::NAME);
                return Err(ShardLoadError::Unreadable);
            }
        }
        task::yield_now().await;
    }
    if skipped > 0 {
        tracing::warn!(partition = %tp, skipped, "{} skipped undecodable batches or records", S::NAME);
    }
    sometimes!(reads > 1, "coordinator loads its log in several reads");
    Ok(ReplayedLog { partition, loader, end })
}

/// Replays the batches of one read, and returns how many batches and records cannot be decoded.
#[mutant("tombstones-skipped-on-load", key.as_deref() => value.as_ref().and(key.as_deref()))]
fn replay<S: CoordinatorShard>(bytes: &[u8], loader: &mut S::Loader) -> u64 {
    let mut skipped = 0;
    for batch in batches(bytes) {
        let Ok((header, batch)) = batch else { return skipped + 1 };
        let Ok(decoded) = records(batch, BATCH_BYTES_MAX) else {
            skipped += 1;
            continue;
        };
        for Record { key, value, .. } in decoded {
            if let Err(error) = S::load(loader, &header, key.as_deref().unwrap_or_default(), value.as_deref()) {
                tracing::debug!(%error, "{} failed to decode a record", S::NAME);
                skipped += 1;
            }
        }
    }
    skipped
}
