//! Disk maintenance on stopped brokers (replacement, backup, restore and swap), and broker startup with a failed log
//! directory.

use super::{SimCluster, SkipReason, disks::log_disk};
use crate::event::{ClusterEvent, DiskChange};
use metadata::config::Properties;
use protocol::ids::{BrokerId, PartitionIndex, TopicId, TopicPartition};
use runtime::{observe, simulation::disk};

/// The way in which a broker starts without one of its log directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absence {
    /// The directory is in `log.dirs`, but every operation on it fails.
    Unreadable,
    /// The directory is not in `log.dirs`.
    LeftOut,
}

pub(super) fn emit_change(broker: i32, change: DiskChange) {
    observe::emit(|| ClusterEvent::DiskChanged { broker, change });
}

impl SimCluster {
    /// Returns the number of log directories of a node, which is zero unless it is a broker.
    pub fn log_directories(&self, id: i32) -> usize {
        self.hosts.get(&id).filter(|host| host.is_broker).map_or(0, |host| host.log_disks.len())
    }

    /// Returns whether a broker has an empty disk, which its next start will format.
    pub fn has_unformatted_disk(&self, id: i32) -> bool {
        self.hosts[&id].log_disks.iter().any(|disk| disk.files().is_empty())
    }

    /// Replaces the log disks of a stopped broker with empty ones.
    ///
    /// # Errors
    /// Fails if the fault budget would be exceeded.
    pub fn replace_disks(&mut self, id: i32) -> Result<(), SkipReason> {
        if !self.may_lose_disk(id) {
            return Err(SkipReason::OverBudget);
        }
        self.empty_disks(id);
        Ok(())
    }

    /// Removes the last log directory from the configuration of a stopped broker, which then starts without it.
    ///
    /// # Errors
    /// Fails if the broker has only one log directory, or if the fault budget would be exceeded.
    pub fn remove_directory(&mut self, id: i32) -> Result<(), SkipReason> {
        let count = self.hosts[&id].log_disks.len();
        let lost = self.partitions_on(id, count - 1);
        if count < 2 {
            return Err("the broker has only one log directory".into());
        }
        if !self.may_lose(id, &lost) {
            return Err(SkipReason::OverBudget);
        }
        let host = self.hosts.get_mut(&id).expect("the node exists");
        host.io_errors += host.log_disks.pop().map_or(0, |disk| disk.injected_errors());
        emit_change(id, DiskChange::DirectoryLost(lost));
        Ok(())
    }

    /// Makes a broker start without the log directory that `pick` selects, until [`SimCluster::return_directory`].
    ///
    /// # Errors
    /// Fails if the broker has no directory to spare or has corrupt data, or if the fault budget would be exceeded.
    pub fn take_directory_away(&mut self, id: i32, pick: u64, absence: Absence) -> Result<(), SkipReason> {
        if self.log_directories(id) < 2 || self.disks.absent.contains_key(&id) || self.disks.swapped.contains(&id) {
            return Err("the node has fewer than two log directories of its own".into());
        }
        if self.ledger().corruption.affects_broker(BrokerId(id)) {
            return Err("the broker has corrupt data".into());
        }
        let number = pick as usize % self.log_directories(id);
        let partitions = self.partitions_on(id, number);
        // With Kafka's elections, a partition whose only directory is not configured starts again empty.
        let waits_for_directory = self.ledger().setup.node_properties.values().all(Properties::has_unclean_recovery);
        let may_start_empty = absence == Absence::LeftOut && !waits_for_directory;
        if !self.may_crash(id, false) || (may_start_empty && !self.may_lose(id, &partitions)) {
            return Err(SkipReason::OverBudget);
        }
        self.disks.absent.insert(id, (self.hosts[&id].log_disks[number].root(), absence));
        emit_change(id, DiskChange::ProofLost(partitions));
        Ok(())
    }

    /// Gives a broker all its log directories again, from its next start.
    pub fn return_directory(&mut self, id: i32) {
        self.disks.absent.remove(&id);
    }

    /// Returns the log disks with which a broker starts now.
    pub(super) fn present_log_disks(&self, id: i32) -> Vec<disk::SimDisk> {
        let disks = &self.hosts[&id].log_disks;
        let absent = self.disks.absent.get(&id).filter(|_| disks.len() > 1);
        let present = |disk: &disk::SimDisk| match absent.filter(|(root, _)| *root == disk.root()) {
            None => Some(disk.clone()),
            Some((_, Absence::LeftOut)) => None,
            Some((_, Absence::Unreadable)) => {
                let failed = disk.copy();
                failed.set_faults(disk::DiskFaults { offline: true, ..disk::DiskFaults::default() });
                Some(failed)
            }
        };
        disks.iter().filter_map(present).collect()
    }

    /// Backs up a broker's log disks, whether or not it is running.
    ///
    /// # Errors
    /// Fails if the disks belong to another broker, or contain corrupt data that a restore would bring back.
    pub fn back_up_disks(&mut self, id: i32) -> Result<(), SkipReason> {
        if self.disks.swapped.contains(&id) {
            return Err("the broker has another broker's disks".into());
        }
        if self.shared.borrow().checker.ledger.corruption.affects_broker(BrokerId(id)) {
            return Err("the broker has corrupt data".into());
        }
        if self.disks.absent.contains_key(&id) || !self.second_logs(id).is_empty() {
            return Err("the broker may have two logs of a partition".into());
        }
        let host = self.hosts.get_mut(&id).filter(|host| host.is_broker).ok_or("the node is not a broker")?;
        host.backups = host.log_disks.iter().map(disk::SimDisk::copy).collect();
        emit_change(id, DiskChange::PartitionsBackedUp);
        Ok(())
    }

    /// Restores the log disks of a stopped broker from the latest backup.
    ///
    /// # Errors
    /// Fails if there is no backup, or if the fault budget would be exceeded.
    pub fn restore_disks(&mut self, id: i32) -> Result<(), SkipReason> {
        if !self.may_lose_disk(id) {
            return Err(SkipReason::OverBudget);
        }
        let host = self.hosts.get_mut(&id).filter(|host| !host.backups.is_empty()).ok_or("no backup")?;
        host.io_errors += host.log_disks.iter().map(disk::SimDisk::injected_errors).sum::<u64>();
        host.log_disks = std::mem::take(&mut host.backups);
        emit_change(id, DiskChange::PartitionsRestored);
        self.apply_disk_faults(id);
        Ok(())
    }

    /// Swaps the log disks of two stopped brokers. Each broker must then reject the other's disks at startup.
    pub fn swap_disks(&mut self, one: i32, other: i32) {
        let of_other = std::mem::take(&mut self.hosts.get_mut(&other).expect("the node exists").log_disks);
        let own = std::mem::replace(&mut self.hosts.get_mut(&one).expect("the node exists").log_disks, of_other);
        self.hosts.get_mut(&other).expect("the node exists").log_disks = own;
        for (id, owner) in [(one, other), (other, one)] {
            let is_own = self.disks.swapped.remove(&id) || !self.disks.swapped.insert(id);
            emit_change(id, DiskChange::SwappedWith(if is_own { id } else { owner }));
            self.apply_disk_faults(id);
        }
    }

    /// Prepares a broker's start while some of its log directories are offline: replaces their disks, as an operator
    /// would. Returns `false` if the start must wait until the
    /// disks work again, because there is no operator, their data must not be lost, or any of them may fail.
    pub(super) fn replace_failed_directories(&mut self, id: i32) -> bool {
        let Some(host) = self.hosts.get(&id).filter(|one| one.log_disks.len() > 1 && !one.running) else {
            return true;
        };
        let faults: Vec<disk::DiskFaults> = host.log_disks.iter().map(disk::SimDisk::faults).collect();
        let failed: Vec<usize> = (0..faults.len()).filter(|number| faults[*number].offline).collect();
        let errors = |one: &disk::DiskFaults| one.read_error + one.append_error + one.short_write + one.sync_error;
        let is_erratic = faults.iter().any(|one| errors(one) > 0 || one.no_space);
        if !is_erratic && (failed.is_empty() || failed.len() == faults.len()) {
            return true;
        }
        let lost: Vec<_> = failed.iter().map(|number| (*number, self.partitions_on(id, *number))).collect();
        if is_erratic || !self.has_operator || !lost.iter().all(|(_, lost)| self.may_lose(id, lost)) {
            self.disks.defer_start(id);
            return false;
        }
        for (number, lost) in lost {
            let host = self.hosts.get_mut(&id).expect("the broker exists");
            host.replacements += 1;
            host.io_errors += host.log_disks[number].injected_errors();
            host.log_disks[number] = log_disk(id, number as u64, host.replacements);
            emit_change(id, DiskChange::DirectoryLost(lost));
        }
        self.apply_disk_faults(id);
        true
    }

    fn may_lose(&self, id: i32, lost: &[TopicPartition]) -> bool {
        let ledger = &self.shared.borrow().checker.ledger;
        !self.disks.swapped.contains(&id) && ledger.budget().may_lose(BrokerId(id), lost, &self.disks.at_risk())
    }

    /// Returns the partitions that have a log in the given log directory of a broker.
    pub(super) fn partitions_on(&self, id: i32, number: usize) -> Vec<TopicPartition> {
        let disk = &self.hosts[&id].log_disks[number];
        let files = disk.files();
        let directories = files.iter().filter_map(|path| path.strip_suffix("/partition.metadata"));
        directories.filter_map(|directory| self.partition_in(disk, directory)).collect()
    }

    /// Returns the partition whose log is in this directory, unless its topic is deleted or it is a second log.
    pub(super) fn partition_in(&self, disk: &disk::SimDisk, directory: &str) -> Option<TopicPartition> {
        let exists = |tp: &TopicPartition| self.ledger().metadata.image.topic(tp.topic_id).is_some();
        self.owner_of(disk, directory).filter(|tp| exists(tp) && !self.is_second_log(disk, *tp))
    }

    /// Returns the disks and the directories of the logs that a broker does not use, because it has other ones.
    pub(super) fn second_logs(&self, id: i32) -> Vec<(disk::SimDisk, String)> {
        let mut found = Vec::new();
        for disk in self.hosts.get(&id).into_iter().flat_map(|host| &host.log_disks) {
            let files = disk.files();
            let directories = files.iter().filter_map(|path| path.strip_suffix("/partition.metadata"));
            let is_second = |name: &&str| self.owner_of(disk, name).is_some_and(|tp| self.is_second_log(disk, tp));
            found.extend(directories.filter(is_second).map(|name| (disk.clone(), name.to_owned())));
        }
        found
    }

    fn is_second_log(&self, disk: &disk::SimDisk, tp: TopicPartition) -> bool {
        self.shared.borrow().locations.as_ref().is_some_and(|locations| locations.is_second_log(tp, &disk.root()))
    }

    fn owner_of(&self, disk: &disk::SimDisk, directory: &str) -> Option<TopicPartition> {
        let (topic, partition) = directory.rsplit_once('-')?;
        let partition = PartitionIndex(partition.parse().ok()?);
        let metadata = disk.written(&format!("{directory}/partition.metadata"))?;
        let ledger = self.ledger();
        // The file may have a flipped bit.
        let is_stored = |topic_id: &&TopicId| {
            let line = format!("version: 0\ntopic_id: {topic_id}");
            line.bytes().zip(&metadata).filter(|(one, other)| one != *other).count() <= 1
        };
        ledger
            .metadata
            .topic_ids(topic)
            .iter()
            .find(is_stored)
            .map(|topic_id| TopicPartition { topic_id: *topic_id, partition })
    }
}
