//! The quarantined data of replicas that are re-replicated after corruption: when it is deleted, and how it is kept
//! from filling the disk.
//!
//! A cleanly elected leader has all committed records, but its log may have corruption that nobody has read yet. So the
//! data is deleted once the replica is back in the ISR, which shows that the leader could read all of it. If the disk
//! needs the space earlier, the data is deleted only if two other replicas are in sync.
//!
//! The data stays for `log.stray.retention.ms` if the replica is reassigned first, or after an unclean election, whose
//! leader may be missing some of the records. While data that must be kept leaves no room for a second copy, the
//! replica waits.
//!
//! **Limitation.** A restart forgets the pending repairs. Their data stays for that time too, and the replica no longer
//! waits for room.

use super::ReplicaManager;
use crate::event::DirectoryAction;
use crate::partition::context::PendingRepair;
use protocol::ids::{BrokerId, TopicPartition};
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
    /// A full disk, if the quarantined log of `tp` must be kept and there is no room for all the new copies.
    pub(super) async fn make_room_for_repair(&self, tp: TopicPartition, dir_index: usize) -> Result<(), LogError> {
        let disk = &self.directories[dir_index].disk;
        let pending = || {
            let mut repairs = self.context.repairs.in_directory(dir_index);
            // An operator may have removed the data.
            repairs.retain(|repair| disk.exists(&repair.stray));
            repairs
        };
        let blocked = |repairs: Vec<PendingRepair>| {
            let copied = |tp| self.get(tp).map_or(0, |replica| replica.status().size);
            let bytes: u64 = repairs.iter().map(|repair| repair.bytes.saturating_sub(copied(repair.partition))).sum();
            let own = repairs.into_iter().find(|repair| repair.partition == tp)?;
            (!directory::has_room(disk, bytes)).then_some((own.stray, bytes))
        };
        if blocked(pending()).is_none() {
            return Ok(());
        }
        for repair in pending() {
            self.delete_if_redundant(&repair).await;
        }
        match blocked(pending()) {
            None => Ok(()),
            Some((stray, bytes)) => {
                tracing::error!(
                    partition = %tp, directory = stray, bytes,
                    "waiting for space to re-replicate a corrupt log, whose quarantined records may be the only valid \
                     copy: free disk space, or move the quarantined log to another disk"
                );
                Err(LogError::io("replace", stray, ErrorKind::StorageFull.into()))
            }
        }
    }

    /// Ends the repairs of a log directory whose replicas are in sync again or gone. Deletes the redundant data of
    /// these, and of the others too if the disk is nearly full.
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
        self.is_repaired(tp, &state.isr)
    }

    fn is_repaired(&self, tp: TopicPartition, isr: &[BrokerId]) -> bool {
        isr.contains(&self.context.local) && self.get(tp).is_some_and(|replica| !replica.is_missing_records())
    }

    /// Returns whether the topic was deleted, or the records are safe without the quarantined data.
    fn is_redundant(&self, repair: &PendingRepair) -> bool {
        let image = self.context.image.get();
        let Some(state) = image.partition(repair.partition) else { return true };
        let is_clean = !repair.predates_unclean_election && state.unclean_epoch == repair.unclean_epoch;
        let has_spares = self.context.has_spare_copies(state);
        state.leader.is_some() && is_clean && (has_spares || self.is_repaired(repair.partition, &state.isr))
    }

    async fn delete_if_redundant(&self, repair: &PendingRepair) {
        if !runtime::mutated!("repaired-log-stays-quarantined", self.is_redundant(repair), false) {
            return;
        }
        tracing::info!(partition = %repair.partition, directory = repair.stray, "deleting redundant quarantined data");
        let (disk, stray) = (self.directories[repair.directory].disk.clone(), repair.stray.clone());
        match disk.clone().blocking(DiskWork::Maintenance, move || directory::remove(&disk, &stray)).await {
            Ok(Ok(())) => {
                self.context.repairs.remove(repair);
                DirectoryAction::QuarantineDeleted.emit(repair.partition);
            }
            error => tracing::warn!(?error, directory = repair.stray, "failed to delete quarantined data"),
        }
        // This also counts the remaining ones.
        self.remove_old_strays(repair.directory).await;
    }
}
