//! The quarantined data of replicas that are re-replicated after corruption: when it is deleted, and how it is kept
//! from filling the disk.
//!
//! A cleanly elected leader has all committed records, so the data is redundant. It is kept only in case the leader's
//! log turns out to be corrupt too, and is deleted once the replica is back in the ISR, or as soon as the disk needs
//! the space.
//!
//! After an unclean election the leader may be missing some of the records. The data then stays for
//! `log.stray.retention.ms`, and the replica waits until the disk has room for a second copy.
//!
//! **Limitation.** A restart forgets the pending repairs, so their data stays for that time too.

use super::ReplicaManager;
use crate::partition::context::PendingRepair;
use metadata::image::Image;
use protocol::ids::TopicPartition;
use runtime::disk::{DiskWork, OpenMode};
use std::io::ErrorKind;
use storage::{LogError, directory};

impl ReplicaManager {
    /// Records the repair of a log that could not be opened and is now in `stray`. The age of its records is unknown.
    pub(super) fn begin_repair_of_unopened(&self, tp: TopicPartition, dir_index: usize, stray: String) {
        let disk = &self.directories[dir_index].disk;
        let size = |name: &str| disk.open(&format!("{stray}/{name}"), OpenMode::Existing)?.len();
        let bytes = disk.list(&stray).unwrap_or_default().iter().filter_map(|file| size(&file.name).ok()).sum();
        let unclean_epoch = self.context.image.get().partition(tp).and_then(|state| state.unclean_epoch);
        self.context.repairs.insert(PendingRepair {
            partition: tp,
            directory: dir_index,
            stray,
            bytes,
            unclean_epoch,
            predates_unclean_election: unclean_epoch.is_some(),
        });
    }

    /// Deletes redundant data if a log directory has no room for the new copies of its quarantined logs. Call it before
    /// the log of `tp` is created there.
    ///
    /// # Errors
    /// A full disk, if the quarantined log of `tp` must be kept and leaves no room.
    pub(super) async fn make_room_for_repair(&self, tp: TopicPartition, dir_index: usize) -> Result<(), LogError> {
        let disk = &self.directories[dir_index].disk;
        let pending = || {
            let mut repairs = self.context.repairs.in_directory(dir_index);
            // An operator may have removed the data.
            repairs.retain(|repair| disk.exists(&repair.stray));
            repairs
        };
        let repairs = pending();
        let bytes = repairs.iter().map(|repair| repair.bytes).sum();
        if repairs.iter().all(|repair| repair.partition != tp) || directory::has_room(disk, bytes) {
            return Ok(());
        }
        for repair in repairs {
            self.delete_if_redundant(&repair).await;
        }
        match pending().into_iter().find(|repair| repair.partition == tp && !directory::has_room(disk, repair.bytes)) {
            None => Ok(()),
            Some(PendingRepair { stray, bytes, .. }) => {
                tracing::error!(
                    partition = %tp, directory = stray, bytes,
                    "no space to re-replicate a corrupt log whose quarantined records the leader may not have: free \
                     disk space, or move the quarantined log to another disk"
                );
                Err(LogError::io("replace", stray, ErrorKind::StorageFull.into()))
            }
        }
    }

    /// Ends the repairs of a log directory whose replicas are in sync again or gone, and deletes their redundant data.
    /// If the disk is nearly full, deletes that of the others too.
    pub(super) async fn finish_repairs(&self, dir_index: usize) {
        let directory = &self.directories[dir_index];
        for repair in self.context.repairs.in_directory(dir_index) {
            let is_finished = self.is_repair_finished(repair.partition);
            if !directory.has_failed() && (is_finished || directory::is_nearly_full(&directory.disk)) {
                self.delete_if_redundant(&repair).await;
            }
            if is_finished {
                self.context.repairs.remove(&repair);
            }
        }
    }

    fn is_repair_finished(&self, tp: TopicPartition) -> bool {
        let (image, local) = (self.context.image.get(), self.context.local);
        let Some(state) = image.partition(tp).filter(|state| state.replicas.contains(&local)) else { return true };
        state.isr.contains(&local) && self.get(tp).is_some_and(|replica| !replica.is_missing_records())
    }

    async fn delete_if_redundant(&self, repair: &PendingRepair) {
        if !is_redundant(repair, &self.context.image.get()) {
            return;
        }
        tracing::info!(partition = %repair.partition, directory = repair.stray, "deleting redundant quarantined data");
        let (disk, stray) = (self.directories[repair.directory].disk.clone(), repair.stray.clone());
        match disk.clone().blocking(DiskWork::Maintenance, move || directory::remove(&disk, &stray)).await {
            Ok(Ok(())) => self.context.repairs.remove(repair),
            error => tracing::warn!(?error, directory = repair.stray, "failed to delete quarantined data"),
        }
        // This also counts the remaining ones.
        self.remove_old_strays(repair.directory).await;
    }
}

/// Returns whether the topic was deleted, or its partition has a leader and no unclean election has lost the records.
fn is_redundant(repair: &PendingRepair, image: &Image) -> bool {
    image.partition(repair.partition).is_none_or(|state| {
        state.leader.is_some() && !repair.predates_unclean_election && state.unclean_epoch == repair.unclean_epoch
    })
}
