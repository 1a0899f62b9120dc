//! Maintenance on stopped controllers: the loss of a disk or a log, backup and restore, and upgrades.

use super::{SimCluster, SkipReason};
use crate::event::{ClusterEvent, DiskChange};
use collections::SortedMap;
use metadata::{config::PropertyOrigin, image::METADATA_VERSION_RANGE};
use protocol::ids::{BrokerId, MetadataOffset};
use runtime::{disk::Disk, observe, simulation::disk::SimDisk};
use scenario::VERSION_LIMIT;

/// A point-in-time copy of the metadata disks of all voters.
pub struct QuorumBackup {
    disks: SortedMap<i32, SimDisk>,
    /// The committed metadata offset at the time of the backup.
    offset: MetadataOffset,
}

impl SimCluster {
    /// Returns the node ids in `controller.quorum.voters`.
    pub fn voters(&self) -> Vec<i32> {
        self.hosts.iter().filter(|(_, host)| host.is_controller).map(|(id, _)| *id).collect()
    }

    /// Returns a voter that has not caught up since it lost its disk or its log.
    pub fn voter_catching_up(&self) -> Option<i32> {
        self.shared.borrow().checker.ledger.quorum.catching_up.first().map(|id| id.0)
    }

    /// Returns whether every controller votes, and none is about to be removed.
    pub(super) fn has_all_voters(&self) -> bool {
        let all_vote = self.voter_catching_up().is_none() && !self.dynamic_quorum.has_removed_voter();
        let is_one_leaving = !self.ledger().quorum.leaving_voters().is_empty();
        runtime::mark!(all_vote && is_one_leaving, "a fault is withheld because the removal of a voter is in flight");
        all_vote && !is_one_leaving
    }

    /// Returns whether the quorum can tolerate another change. A voter may need all other voters in order to catch up.
    fn is_quorum_healthy(&self) -> bool {
        self.lost.is_empty() && self.has_all_voters()
    }

    /// Returns a copy of a controller's metadata disk.
    ///
    /// # Errors
    /// Fails if the node is not a controller.
    pub fn copy_metadata(&self, id: i32) -> Result<SimDisk, &'static str> {
        let host = self.hosts.get(&id).filter(|host| host.is_controller).ok_or("the node is not a controller")?;
        Ok(host.metadata_disk.copy())
    }

    /// Replaces the disk of a stopped controller with an earlier copy, or with an empty disk.
    ///
    /// # Errors
    /// Fails if committed metadata could be lost as a result.
    pub fn lose_metadata(&mut self, id: i32, copy: Option<SimDisk>) -> Result<(), SkipReason> {
        self.check_metadata_loss(id, copy.is_some())?;
        self.replace_metadata_disk(id, copy);
        Ok(())
    }

    /// Deletes the metadata log of a stopped controller, and leaves the rest of its disk.
    ///
    /// # Errors
    /// Fails if committed metadata could be lost as a result.
    pub fn lose_metadata_log(&mut self, id: i32) -> Result<(), SkipReason> {
        self.check_metadata_loss(id, false)?;
        self.install_metadata_disk(id, Some(self.without_metadata_log(id)), DiskChange::MetadataLost);
        Ok(())
    }

    /// Returns a copy of a controller's disk that lacks the metadata log.
    pub(super) fn without_metadata_log(&self, id: i32) -> SimDisk {
        let copy = self.hosts[&id].metadata_disk.copy();
        // A copy has no faults, so this fails only if there is no log.
        Disk::simulated(copy.clone()).remove_directory("__cluster_metadata-0").ok();
        // No power loss undoes the deletion in a second copy.
        copy.copy()
    }

    /// Checks that a controller may lose its metadata log or, with `is_partial`, the end of it.
    pub(super) fn check_metadata_loss(&self, id: i32, is_partial: bool) -> Result<(), &'static str> {
        let voters = self.voters();
        // An upgraded quorum must remove the old voter, which takes a majority without it.
        let voters_min = if self.has_dynamic_quorum() && !self.cluster.dynamic_quorum { 3 } else { 2 };
        if !voters.contains(&id) || voters.len() < voters_min || !self.is_quorum_healthy() {
            return Err("the other voters must keep all metadata");
        }
        // A controller cannot detect that its disk is an older copy, so it votes immediately.
        let has_all = |other: &i32| self.shared.borrow().checker.ledger.metadata.has_all_metadata(BrokerId(*other));
        if is_partial && !voters.iter().filter(|other| **other != id).all(has_all) {
            return Err("a stale disk could let a lagging voter win the election");
        }
        let is_electing = self.ledger().health.active_controller.is_none_or(|(active, _)| !self.is_up(active.0));
        if is_partial && is_electing && voters.iter().any(|other| *other != id && !self.is_up(*other)) {
            return Err("a stale disk could vote twice in one term");
        }
        Ok(())
    }

    pub(super) fn replace_metadata_disk(&mut self, id: i32, copy: Option<SimDisk>) {
        if copy.is_none() {
            self.choose_directory_id(id);
        }
        let change = if copy.is_some() { DiskChange::MetadataRestored } else { DiskChange::MetadataLost };
        self.install_metadata_disk(id, copy, change);
    }

    fn install_metadata_disk(&mut self, id: i32, copy: Option<SimDisk>, change: DiskChange) {
        // The controller will start on the new disk, and as a member of the first quorum.
        if self.is_standalone(id) {
            runtime::mark!("a standalone controller gets another disk");
            self.return_own_disks();
        }
        let host = self.hosts.get_mut(&id).expect("the controller exists");
        host.replacements += 1;
        host.io_errors += host.metadata_disk.injected_errors();
        let empty = || SimDisk::new((host.replacements << 32) + 2 * id as u64);
        host.metadata_disk = copy.unwrap_or_else(empty);
        observe::emit(|| ClusterEvent::DiskChanged { broker: id, change });
        self.apply_disk_faults(id);
    }

    /// Backs up the metadata disks of all voters.
    pub fn back_up_quorum(&self) -> QuorumBackup {
        let disks = self.voters().into_iter().map(|id| (id, self.hosts[&id].metadata_disk.copy())).collect();
        QuorumBackup { disks, offset: self.shared.borrow().checker.ledger.metadata.image.offset() }
    }

    /// Restores the disks of all voters from a backup. The voters must be stopped.
    pub fn restore_quorum(&mut self, backup: QuorumBackup) {
        for (id, disk) in backup.disks {
            self.replace_metadata_disk(id, Some(disk));
        }
        observe::emit(|| ClusterEvent::QuorumRestored { offset: backup.offset });
    }

    /// Makes a node support every metadata version of this build, from its next start.
    pub fn upgrade(&mut self, id: i32) {
        let properties = self.properties.get_mut(&id).expect("the node exists");
        properties
            .set(VERSION_LIMIT, &METADATA_VERSION_RANGE.max.to_string(), PropertyOrigin::CommandLine)
            .expect("the metadata version is valid");
    }
}
