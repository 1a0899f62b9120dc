//! Pure. Which leader epochs a log's batches show, with what their file says where batches are missing.

use crate::leader_epochs::LeaderEpochs;
use protocol::{ids::Offset, record_batch::BatchHeader};

/// Where batches are missing before one, so may be the first batch of an epoch: then its file knows where that began, as
/// long as no batch says otherwise. A later beginning would let a follower keep what it must cut: so where nothing says it, an
/// epoch begins with what `is_lost`, and not with what was cleaned.
pub(super) fn assign_epochs_in_gap(
    epochs: &mut LeaderEpochs,
    stored: Option<&LeaderEpochs>,
    from: Offset,
    header: &BatchHeader,
    is_lost: bool,
) {
    if from >= header.base_offset {
        return;
    }
    // A file without this batch's epoch is older than the batch. Its epochs in the gap may have been truncated since, and a leader
    // that reported one of them would let a follower keep that epoch's uncommitted records.
    let has_epoch =
        |stored: &LeaderEpochs| stored.entries().iter().any(|entry| entry.leader_epoch == header.leader_epoch);
    let stored = stored.filter(|stored| is_lost || has_epoch(stored));
    let within = stored.into_iter().flat_map(LeaderEpochs::entries).filter(|entry| {
        from <= entry.start_offset
            && entry.start_offset <= header.base_offset
            && entry.leader_epoch <= header.leader_epoch
    });
    for entry in within {
        if epochs.latest().is_none_or(|latest| entry.leader_epoch > latest.leader_epoch) {
            epochs.assign(entry.leader_epoch, entry.start_offset);
        }
    }
    if is_lost
        && header.leader_epoch.0 >= 0
        && epochs.latest().is_none_or(|latest| header.leader_epoch > latest.leader_epoch)
    {
        epochs.assign(header.leader_epoch, from);
    }
}

/// Notes the epoch of a batch, if it is a new one.
pub(super) fn assign_epoch(epochs: &mut LeaderEpochs, header: &BatchHeader) {
    let newer = epochs.latest().is_none_or(|latest| header.leader_epoch > latest.leader_epoch);
    if header.leader_epoch.0 >= 0 && newer {
        epochs.assign(header.leader_epoch, header.base_offset);
    }
}
