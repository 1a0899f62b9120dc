//! Pure. Rebuilds the leader epoch cache from a log's batches, using the `leader-epoch-checkpoint` file for offset
//! gaps.

use crate::leader_epochs::LeaderEpochs;
use protocol::{
    ids::{LeaderEpoch, Offset},
    record_batch::BatchHeader,
};

/// Assigns the epochs that start in the offset gap between `from` and this batch. The gap may have held the first batch
/// of an epoch, so the checkpoint's start offset is used unless a batch contradicts it. Too high a start offset would
/// let a follower keep records that it must truncate. Therefore, without a checkpoint entry, the batch's epoch starts
/// at the start of the gap if the records are damaged (`is_damaged`), but not if they were compacted.
///
/// Too low a start offset makes a follower truncate committed records, which a repair needs. The checkpoint has every
/// epoch that starts below `flushed_below`, so the epoch of a later batch starts no earlier than that.
pub(super) fn assign_epochs_in_gap(
    epochs: &mut LeaderEpochs,
    (stored, flushed_below): (Option<&LeaderEpochs>, Offset),
    from: Offset,
    header: &BatchHeader,
    is_damaged: bool,
) {
    // A checkpoint without this batch's epoch is older than the batch. Its epochs in the gap may have been truncated
    // since, and a leader that reported one of them would let a follower keep that epoch's uncommitted records.
    let has_epoch =
        |stored: &LeaderEpochs| stored.entries().iter().any(|entry| entry.leader_epoch == header.leader_epoch);
    let stored = stored.filter(|stored| is_damaged || has_epoch(stored));
    let within = stored.into_iter().flat_map(LeaderEpochs::entries).filter(|entry| {
        from <= entry.start_offset
            && entry.start_offset <= header.base_offset
            && entry.leader_epoch <= header.leader_epoch
    });
    for entry in within {
        assign_if_newer(epochs, entry.leader_epoch, entry.start_offset);
    }
    if is_damaged {
        let is_after_flush = stored.is_some() && flushed_below <= header.base_offset;
        let start = if is_after_flush { from.max(flushed_below) } else { from };
        assign_if_newer(epochs, header.leader_epoch, start);
    }
}

/// Assigns a leader epoch if it is newer than the latest entry.
pub(super) fn assign_if_newer(epochs: &mut LeaderEpochs, leader_epoch: LeaderEpoch, start_offset: Offset) {
    if leader_epoch.0 >= 0 && epochs.latest().is_none_or(|latest| leader_epoch > latest.leader_epoch) {
        epochs.assign(leader_epoch, start_offset);
    }
}
