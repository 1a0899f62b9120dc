//! What operators do to the disks of a node whose process is down, and what a broker does that starts without one of them.

use super::{World, disks::log_disk};
use crate::event::{DiskChange, WorldEvent};
use protocol::ids::{BrokerId, PartitionIndex, TopicPartition};
use runtime::{observe, simulation::disk};

/// Why an operator leaves the disks alone.
const BEYOND: &str = "it would exceed the fault budget";

fn changed(broker: i32, change: DiskChange) {
    observe::emit(|| WorldEvent::DiskChanged { broker, change });
}

impl World {
    /// How many log directories a node has: none where it is no broker.
    pub fn log_directories(&self, id: i32) -> usize {
        self.machines.get(&id).filter(|machine| machine.is_broker).map_or(0, |machine| machine.log_disks.len())
    }

    /// Whether a broker has a disk that its next start will format.
    pub fn has_unformatted_disk(&self, id: i32) -> bool {
        self.machines[&id].log_disks.iter().any(|disk| disk.files().is_empty())
    }

    /// Gives a broker that is down empty disks for its partitions.
    ///
    /// # Errors
    /// Where it would exceed the fault budget.
    pub fn replace_disks(&mut self, id: i32) -> Result<(), &'static str> {
        if !self.may_lose_disk(id) {
            return Err(BEYOND);
        }
        self.empty_disks(id);
        Ok(())
    }

    /// Takes one of several log directories out of the configuration of a broker that is down: it starts without it.
    ///
    /// # Errors
    /// Where there is only one, or it would exceed the fault budget.
    pub fn remove_directory(&mut self, id: i32) -> Result<(), &'static str> {
        let count = self.machines[&id].log_disks.len();
        let lost = self.partitions_on(id, count - 1);
        if count < 2 {
            return Err("it has one log directory only");
        }
        if !self.may_lose(id, &lost) {
            return Err(BEYOND);
        }
        let machine = self.machines.get_mut(&id).expect("it is a node");
        machine.refusals += machine.log_disks.pop().map_or(0, |disk| disk.refusals());
        changed(id, DiskChange::DirectoryLost(lost));
        Ok(())
    }

    /// Makes a backup of the disks with partitions, while the broker runs or not.
    ///
    /// # Errors
    /// Where something there has rotted, which a backup would bring back, or where the disks are another broker's.
    pub fn copy_disks(&mut self, id: i32) -> Result<(), &'static str> {
        if self.disks.swapped.contains(&id) {
            return Err("it has another broker's disks");
        }
        if self.shared.borrow().judge.ledger.has_rot(BrokerId(id)) {
            return Err("what it has is damaged");
        }
        let machine = self.machines.get_mut(&id).filter(|machine| machine.is_broker).ok_or("it keeps no partitions")?;
        machine.copies = machine.log_disks.iter().map(disk::Disk::copy).collect();
        changed(id, DiskChange::PartitionsCopied);
        Ok(())
    }

    /// Restores the disks of a broker that is down from the last backup.
    ///
    /// # Errors
    /// Where it would exceed the fault budget, or there is no backup.
    pub fn restore_disks(&mut self, id: i32) -> Result<(), &'static str> {
        if !self.may_lose_disk(id) {
            return Err(BEYOND);
        }
        let machine = self.machines.get_mut(&id).filter(|machine| !machine.copies.is_empty()).ok_or("no backup")?;
        machine.refusals += machine.log_disks.iter().map(disk::Disk::refusals).sum::<u64>();
        machine.log_disks = std::mem::take(&mut machine.copies);
        changed(id, DiskChange::PartitionsRestored);
        self.set_disks(id);
        Ok(())
    }

    /// Puts the disks with the partitions of two brokers that are down into each other's machine. Each of them is to refuse
    /// them.
    pub fn swap_disks(&mut self, one: i32, other: i32) {
        let theirs = std::mem::take(&mut self.machines.get_mut(&other).expect("it is a node").log_disks);
        let own = std::mem::replace(&mut self.machines.get_mut(&one).expect("it is a node").log_disks, theirs);
        self.machines.get_mut(&other).expect("it is a node").log_disks = own;
        for (id, owner) in [(one, other), (other, one)] {
            let is_own = self.disks.swapped.remove(&id) || !self.disks.swapped.insert(id);
            changed(id, DiskChange::SwappedWith(if is_own { id } else { owner }));
            self.set_disks(id);
        }
    }

    /// Whether a node has anything to do: a controller of its own has not once it was taken out of the quorum.
    pub fn has_work(&self, id: i32) -> bool {
        let machine = self.machines.get(&id);
        machine.is_some_and(|machine| machine.is_broker || (machine.is_controller && !self.retired.contains(&id)))
    }

    /// What a broker does that is to start while some of its log directories do not work: it starts without them, and an
    /// operator replaces their disks, so that no partition is ever found in two directories. Returns false where it has to
    /// wait until they work: what they hold must not be lost, or nobody knows which of them will fail.
    pub(super) fn leave_failed_directories(&mut self, id: i32) -> bool {
        let Some(machine) = self.machines.get(&id).filter(|one| one.log_disks.len() > 1 && !one.running) else {
            return true;
        };
        let faults: Vec<disk::Faults> = machine.log_disks.iter().map(disk::Disk::faults).collect();
        let failed: Vec<usize> = (0..faults.len()).filter(|number| faults[*number].offline).collect();
        let errors = |one: &disk::Faults| one.read_error + one.append_error + one.short_write + one.sync_error;
        let is_erratic = faults.iter().any(|one| errors(one) > 0 || one.no_space);
        if !is_erratic && (failed.is_empty() || failed.len() == faults.len()) {
            return true;
        }
        let lost: Vec<_> = failed.iter().map(|number| (*number, self.partitions_on(id, *number))).collect();
        if is_erratic || !lost.iter().all(|(_, lost)| self.may_lose(id, lost)) {
            self.disks.wait(id);
            return false;
        }
        for (number, lost) in lost {
            let machine = self.machines.get_mut(&id).expect("it is a broker's");
            machine.replaced += 1;
            machine.refusals += machine.log_disks[number].refusals();
            machine.log_disks[number] = log_disk(id, number as u64, machine.replaced);
            changed(id, DiskChange::DirectoryLost(lost));
        }
        self.set_disks(id);
        true
    }

    fn may_lose(&self, id: i32, lost: &[TopicPartition]) -> bool {
        let ledger = &self.shared.borrow().judge.ledger;
        !self.disks.swapped.contains(&id) && ledger.may_lose(BrokerId(id), lost, &self.disks.at_risk())
    }

    /// The partitions whose logs lie in one of a broker's directories.
    fn partitions_on(&self, id: i32, number: usize) -> Vec<TopicPartition> {
        let disk = &self.machines[&id].log_disks[number];
        let image = &self.shared.borrow().judge.ledger.image;
        let files = disk.files();
        let directories = files.iter().filter_map(|path| path.strip_suffix("/partition.metadata"));
        let found = directories.filter_map(|directory| {
            let (topic, partition) = directory.rsplit_once('-')?;
            let topic_id = image.topic_by_name(topic)?.id;
            let metadata = disk.written(&format!("{directory}/partition.metadata"))?;
            let is_its = String::from_utf8_lossy(&metadata).contains(&topic_id.to_string());
            let partition = PartitionIndex(partition.parse().ok()?);
            is_its.then_some(TopicPartition { topic_id, partition })
        });
        found.collect()
    }
}
