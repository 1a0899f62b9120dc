//! Dedicated controllers that run on another disk for a while, as when a volume is not mounted. Their own disks keep
//! all metadata, so to the quorum they are only down, unless a node mistakes them for what they were.

use super::{SimCluster, SkipReason};
use protocol::{ids::BrokerId, internal::MetadataCheckpoint};
use runtime::simulation::disk::SimDisk;

impl SimCluster {
    /// Restarts a controller on an empty disk that it formats with `--standalone`, with itself as its only bootstrap
    /// server, as in the file that Kafka ships. It founds a second quorum, unless a dynamic one calls it in time.
    ///
    /// # Errors
    /// The node is no running dedicated controller, or some node could not tell the two quorums apart.
    pub fn format_standalone(&mut self, id: i32) -> Result<(), SkipReason> {
        if !self.nodes().into_iter().all(|id| !self.hosts[&id].running || self.knows_quorum(id)) {
            return Err("a node has not recorded its quorum yet".into());
        }
        if self.dynamic_quorum.is_managed(id) {
            return Err("the operator could make a voter of the temporary disk".into());
        }
        self.check_stand_ins(&[id])?;
        self.crash(id, false);
        self.shared.borrow_mut().standalone = Some(BrokerId(id));
        self.stand_ins.insert(id, SimDisk::new(u64::MAX - id as u64));
        self.start(id);
        Ok(())
    }

    /// Restarts all controllers without their metadata logs.
    ///
    /// # Errors
    /// One of them is also a broker, is down, or is catching up.
    pub fn take_metadata_logs_away(&mut self) -> Result<(), SkipReason> {
        self.check_stand_ins(&self.voters())?;
        for id in self.voters() {
            self.crash(id, false);
            self.stand_ins.insert(id, self.without_metadata_log(id));
            self.start(id);
        }
        Ok(())
    }

    /// Gives every controller its own disk back, and restarts those that run.
    pub fn return_own_disks(&mut self) {
        self.shared.borrow_mut().standalone = None;
        for id in std::mem::take(&mut self.stand_ins).into_keys() {
            let is_up = self.is_up(id);
            self.crash(id, false);
            if is_up {
                self.start(id);
            }
        }
    }

    /// Keeps a start within the fault budget: a node that has lost the id of its quorum may join either of two.
    pub(super) fn end_second_quorum_before_start(&mut self, id: i32) {
        let is_beside_second = self.shared.borrow().standalone.is_some_and(|standalone| standalone.0 != id);
        if is_beside_second && !self.knows_quorum(id) {
            self.return_own_disks();
        }
    }

    pub(super) fn is_standalone(&self, id: i32) -> bool {
        self.shared.borrow().standalone == Some(BrokerId(id))
    }

    fn check_stand_ins(&self, ids: &[i32]) -> Result<(), SkipReason> {
        if !ids.iter().all(|id| self.is_up(*id) && !self.hosts[id].is_broker) || !self.stand_ins.is_empty() {
            return Err("it needs dedicated controllers that run on their own disks".into());
        }
        let is_sound = |id: &i32| self.knows_quorum(*id) && !self.disks.corrupt.contains_key(id);
        if ids.iter().all(|id| is_sound(id) && self.may_crash(*id, false)) {
            Ok(())
        } else {
            Err(SkipReason::OverBudget)
        }
    }

    /// Returns whether the disks of a node with one role name its quorum.
    fn knows_quorum(&self, id: i32) -> bool {
        let host = &self.hosts[&id];
        let checkpoint = |disk: &SimDisk| MetadataCheckpoint::decode(&disk.written(broker::METADATA_CHECKPOINT)?);
        if host.is_broker {
            return host.log_disks.iter().all(|disk| checkpoint(disk).is_some());
        }
        host.metadata_disk.written(controller::IDENTITY_FILE).is_some()
            && !self.ledger().quorum.catching_up.contains(&BrokerId(id))
    }
}
