//! What operators do to controllers whose processes are down: other disks, other voters, a newer build.

use super::SimCluster;
use crate::event::{ClusterEvent, DiskChange};
use metadata::{config::PropertyOrigin, image::METADATA_VERSION_RANGE};
use protocol::ids::{BrokerId, MetadataOffset};
use runtime::{observe, simulation, simulation::disk::SimDisk};
use std::{collections::BTreeMap, sync::Arc};

/// The setting with which a node behaves as an older build: it refuses records above that level.
pub const VERSION_LIMIT: &str = "gregor.metadata.version.max";

/// The disks of all controllers at one moment.
pub struct QuorumBackup {
    disks: BTreeMap<i32, SimDisk>,
    /// How far the metadata was committed then.
    offset: MetadataOffset,
}

impl SimCluster {
    /// The nodes that `controller.quorum.voters` names.
    pub fn voters(&self) -> Vec<i32> {
        self.controllers().into_keys().map(|id| id.0).collect()
    }

    /// A voter that has not caught up since it lost its disk, or since the voters changed.
    pub fn voter_catching_up(&self) -> Option<i32> {
        self.shared.borrow().checker.ledger.catching_up.first().map(|id| id.0)
    }

    /// Whether the quorum can bear another change: a voter may need all others to catch up.
    fn is_quorum_healthy(&self) -> bool {
        self.lost.is_empty() && self.voter_catching_up().is_none()
    }

    /// A copy of a controller's disk.
    ///
    /// # Errors
    /// Where the node is no controller.
    pub fn copy_metadata(&self, id: i32) -> Result<SimDisk, &'static str> {
        let host = self.hosts.get(&id).filter(|host| host.is_controller).ok_or("it is no controller")?;
        Ok(host.metadata_disk.copy())
    }

    /// Gives a controller that is down an earlier copy of its disk, or an empty one.
    ///
    /// # Errors
    /// Where committed metadata could be lost with it.
    pub fn lose_metadata(&mut self, id: i32, copy: Option<SimDisk>) -> Result<(), &'static str> {
        let voters = self.voters();
        if !voters.contains(&id) || voters.len() == 1 || !self.is_quorum_healthy() {
            return Err("the other voters must keep all metadata");
        }
        // A controller cannot know that its disk is an older copy, and votes at once.
        let has_all = |other: &i32| self.shared.borrow().checker.ledger.has_all_metadata(BrokerId(*other));
        if copy.is_some() && !voters.iter().filter(|other| **other != id).all(has_all) {
            return Err("it could elect a voter that lags");
        }
        self.replace_metadata_disk(id, copy);
        Ok(())
    }

    fn replace_metadata_disk(&mut self, id: i32, copy: Option<SimDisk>) {
        let host = self.hosts.get_mut(&id).expect("it is a controller");
        host.replacements += 1;
        host.io_errors += host.metadata_disk.injected_errors();
        let empty = || SimDisk::new((host.replacements << 32) + 2 * id as u64);
        let change = if copy.is_some() { DiskChange::MetadataRestored } else { DiskChange::MetadataLost };
        host.metadata_disk = copy.unwrap_or_else(empty);
        observe::emit(|| ClusterEvent::DiskChanged { broker: id, change });
        self.apply_disk_faults(id);
    }

    /// Copies the disks of all voters.
    pub fn back_up_quorum(&self) -> QuorumBackup {
        let disks = self.voters().into_iter().map(|id| (id, self.hosts[&id].metadata_disk.copy())).collect();
        QuorumBackup { disks, offset: self.shared.borrow().checker.ledger.image.offset() }
    }

    /// Gives all voters, which are down, their disks of the backup.
    pub fn restore_quorum(&mut self, backup: QuorumBackup) {
        for (id, disk) in backup.disks {
            self.replace_metadata_disk(id, Some(disk));
        }
        observe::emit(|| ClusterEvent::QuorumRestored { offset: backup.offset });
    }

    /// Whether a node can be taken out of the quorum, or back into it.
    pub fn may_change_voter(&self, id: i32) -> bool {
        let is_controller = self.hosts.get(&id).is_some_and(|host| host.is_controller);
        is_controller && (self.removed_voters.contains(&id) || self.controllers().len() > 1) && self.is_quorum_healthy()
    }

    /// Takes a controller out of `controller.quorum.voters` of all nodes, which are down, or puts it back: with its old disk or,
    /// by the seed, as a new machine.
    pub fn change_voter(&mut self, id: i32) {
        if !self.removed_voters.remove(&id) {
            self.removed_voters.insert(id);
        } else if simulation::draw("new-voter", id as u64, 0).is_multiple_of(2) {
            self.replace_metadata_disk(id, None);
        }
        let voters = self.voters();
        observe::emit(|| ClusterEvent::VotersChanged { voters });
    }

    /// Lets a node support every metadata version of this build from its next start on.
    pub fn upgrade(&mut self, id: i32) {
        let properties = Arc::make_mut(self.properties.get_mut(&id).expect("it is a node"));
        properties
            .set(VERSION_LIMIT, &METADATA_VERSION_RANGE.max.to_string(), PropertyOrigin::CommandLine)
            .expect("it is a level");
    }
}
