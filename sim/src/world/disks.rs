//! The disks of the simulated machines: what is wrong with them, and what a machine loses for it.

use super::SimCluster;
use crate::event::ClusterEvent;
use protocol::ids::BrokerId;
use runtime::{
    observe, simulation,
    simulation::disk::{self, DiskFaults, FileCorruption},
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

/// The checkpoints whose loss costs work and nothing else. In a checkpoint that is scrambled nobody can tell.
const REBUILDABLE: [&str; 2] = ["recovery-point-offset-checkpoint", "replication-offset-checkpoint"];
/// How many bits of a file are scrambled.
const FLIPS: u64 = 16;

/// Which of a machine's disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskSelector {
    /// All of them.
    All,
    /// The one with the partitions; of a controller on a machine of its own, the one with the metadata.
    Data,
    /// The last log directory of a broker that has several; of another, nothing.
    LastDirectory,
}

/// What is wrong with the disks of each machine.
#[derive(Default)]
pub(super) struct DiskFaultState {
    /// Each entry by a fault that lasts.
    active: BTreeMap<i32, Vec<(DiskSelector, DiskFaults)>>,
    /// The machines whose process may end by itself at any time.
    failing: BTreeMap<i32, Vec<IoErrorFault>>,
    /// The machines whose process starts once their disks work.
    waiting: BTreeSet<i32>,
    /// The machines that have the disks of another one.
    pub(super) swapped: BTreeSet<i32>,
}

/// Why a process may end by itself.
#[derive(Clone, Copy)]
struct IoErrorFault {
    faults: DiskFaults,
    /// Whether what was not on the device is lost with it.
    loses_unsynced: bool,
    /// What its disks had refused when it began.
    io_errors: u64,
}

impl DiskFaultState {
    /// A machine's process is to start once its disks work.
    pub fn defer_start(&mut self, id: i32) {
        self.waiting.insert(id);
    }

    /// The machines whose process may end at any time, and whether that may lose what was not on the device.
    pub fn at_risk(&self) -> BTreeMap<BrokerId, bool> {
        let failing = self.failing.iter().filter(|(_, faults)| !faults.is_empty());
        failing.map(|(id, faults)| (BrokerId(*id), faults.iter().any(|fault| fault.loses_unsynced))).collect()
    }
}

impl SimCluster {
    /// Makes a machine's disks worse, until the same is taken back by [`World::mend_disks`].
    pub fn degrade_disks(&mut self, id: i32, faults: DiskFaults) {
        self.add_disk_faults(id, DiskSelector::All, faults);
    }

    fn add_disk_faults(&mut self, id: i32, selector: DiskSelector, faults: DiskFaults) {
        self.disks.active.entry(id).or_default().push((selector, faults));
        self.apply_disk_faults(id);
    }

    /// Takes back what [`World::worsen_disks`] did.
    pub fn repair_disks(&mut self, id: i32, faults: DiskFaults) {
        let all = self.disks.active.entry(id).or_default();
        if let Some(at) = all.iter().position(|(_, one)| *one == faults) {
            all.remove(at);
        }
        self.apply_disk_faults(id);
    }

    /// Makes operations on a machine's disks fail, for which its process may end by itself at any time; with `loses`, what
    /// was not on the device is then gone. Until [`World::cure_disks`] the machine counts as one that has crashed so.
    ///
    /// # Errors
    /// Where it would exceed the fault budget, or the machine is down.
    pub fn start_disk_errors(
        &mut self,
        id: i32,
        selector: DiskSelector,
        faults: DiskFaults,
        loses_unsynced: bool,
    ) -> Result<(), &'static str> {
        if self.down().contains(&id) {
            return Err("it was down already");
        }
        let io_errors = self.io_errors(id);
        self.disks.failing.entry(id).or_default().push(IoErrorFault { faults, loses_unsynced, io_errors });
        if !self.may_crash(id, loses_unsynced) {
            self.disks.failing.entry(id).or_default().pop();
            return Err("it would exceed the fault budget");
        }
        self.add_disk_faults(id, selector, faults);
        Ok(())
    }

    /// Takes back what [`World::ail_disks`] did. A machine of which anything was refused gets its process started anew.
    pub fn stop_disk_errors(&mut self, id: i32, faults: DiskFaults) {
        self.repair_disks(id, faults);
        let io_errors = self.io_errors(id);
        let all = self.disks.failing.entry(id).or_default();
        let Some(at) = all.iter().position(|one| one.faults == faults) else { return };
        let has_failed = all[at].io_errors < io_errors;
        if has_failed {
            // It may not have ended: another of its directories works, or what failed was of no account.
            self.crash(id, false);
        }
        self.disks.failing.entry(id).or_default().remove(at);
        if self.disks.waiting.remove(&id) || has_failed {
            self.start(id);
        }
    }

    /// Accounts for the processes that have ended by themselves. Whoever's disk dropped what it was to sync comes back
    /// without that, as a machine does that was given another disk and what could be read of the old one.
    pub fn reap_exited(&mut self) {
        let exited = self
            .hosts
            .iter()
            .filter(|(_, host)| host.running && host.stop.is_some() && !simulation::is_running(host.node));
        for id in exited.map(|(id, _)| *id).collect::<Vec<_>>() {
            if self.hosts[&id].restarts.load(Ordering::Relaxed) {
                let justified = self.shared.borrow().checker.ledger.is_quorum_restored();
                observe::emit(|| ClusterEvent::Exited { broker: id, justified });
                self.stop(id);
                self.crash(id, false);
                self.start(id);
                continue;
            }
            let justified = self.disks.swapped.contains(&id) || self.disk_failure(id).is_some();
            observe::emit(|| ClusterEvent::Exited { broker: id, justified });
            self.crash(id, false);
        }
    }

    /// Takes the power and the disk with the partitions away from a machine: it starts again on an empty one.
    ///
    /// # Errors
    /// Where it keeps no partitions, is down already, or it would exceed the fault budget.
    pub fn replace_disk(&mut self, id: i32) -> Result<(), &'static str> {
        if !self.hosts.get(&id).is_some_and(|host| host.is_broker) {
            return Err("it keeps no partitions");
        }
        if !self.may_lose_disk(id) {
            return Err("it would exceed the fault budget");
        }
        if !self.crash(id, true) {
            return Err("it was down already");
        }
        self.empty_disks(id);
        Ok(())
    }

    pub(super) fn may_lose_disk(&self, id: i32) -> bool {
        let ledger = &self.shared.borrow().checker.ledger;
        !self.disks.swapped.contains(&id) && ledger.may_lose_disk(BrokerId(id), &self.disks.at_risk())
    }

    pub(super) fn empty_disks(&mut self, id: i32) {
        let host = self.hosts.get_mut(&id).expect("it is a broker's");
        host.replacements += 1;
        host.io_errors += host.log_disks.iter().map(disk::SimDisk::injected_errors).sum::<u64>();
        let directories = 0..host.log_disks.len() as u64;
        host.log_disks = directories.map(|number| log_disk(id, number, host.replacements)).collect();
        observe::emit(|| ClusterEvent::DiskReplaced { broker: id });
        self.apply_disk_faults(id);
    }

    /// Spoils files of a machine that is down which can be made anew from its logs; which ones, and how, is a function of
    /// `pick`. Answers how many.
    pub fn lose_files(&mut self, id: i32, pick: u64) -> usize {
        let disks = self.hosts[&id].log_disks.iter().filter(|_| !self.disks.swapped.contains(&id));
        disks.map(|disk| lose_files_of(disk, pick)).sum()
    }

    /// Whether a machine's disks have refused anything for which its process may end: `Some(true)` if they have dropped what
    /// they were to sync.
    pub(super) fn disk_failure(&self, id: i32) -> Option<bool> {
        let io_errors = self.io_errors(id);
        let all = self.disks.failing.get(&id).map(Vec::as_slice).unwrap_or_default();
        all.iter().filter(|fault| fault.io_errors < io_errors).map(|fault| fault.loses_unsynced).max()
    }

    fn io_errors(&self, id: i32) -> u64 {
        let of_all = |host: &super::Host| {
            let of_logs: u64 = host.log_disks.iter().map(disk::SimDisk::injected_errors).sum();
            host.io_errors + host.metadata_disk.injected_errors() + of_logs
        };
        self.hosts.get(&id).map_or(0, of_all)
    }

    pub(super) fn apply_disk_faults(&self, id: i32) {
        let Some(host) = self.hosts.get(&id) else { return };
        let all = self.disks.active.get(&id).map(Vec::as_slice).unwrap_or_default();
        let faults_for = |hit: &dyn Fn(DiskSelector) -> bool| {
            combine(all.iter().filter(|(selector, _)| hit(*selector)).map(|(_, one)| one))
        };
        let of_metadata = faults_for(&|selector| {
            selector == DiskSelector::All || (selector == DiskSelector::Data && !host.is_broker)
        });
        host.metadata_disk.set_faults(of_metadata);
        let last = host.log_disks.len() - 1;
        for (number, disk) in host.log_disks.iter().enumerate() {
            disk.set_faults(faults_for(&|selector| {
                selector != DiskSelector::LastDirectory || (number == last && last > 0)
            }));
        }
    }
}

/// An empty disk for one of a broker's log directories, the first or one that replaces it.
pub(super) fn log_disk(id: i32, number: u64, replaced: u64) -> disk::SimDisk {
    disk::SimDisk::new((replaced << 32) + (number << 24) + 2 * id as u64 + 1)
}

fn lose_files_of(disk: &disk::SimDisk, pick: u64) -> usize {
    let files = disk.files();
    // A snapshot is not made anew from records that retention has deleted.
    let first_segment = format!("/{:020}.log", 0);
    let complete: BTreeSet<&str> = files.iter().filter_map(|file| file.strip_suffix(&first_segment)).collect();
    let corrupt = |(at, path): (usize, &String)| {
        let choice = simulation::prf(pick, &[at as u64]);
        let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
        let may_be_scrambled = match name.rsplit_once('.') {
            Some((_, "index" | "timeindex")) => true,
            Some((_, "snapshot")) if complete.contains(directory) => true,
            _ if REBUILDABLE.contains(&name) => false,
            _ => return false,
        };
        let length = disk.written(path).map_or(0, |bytes| bytes.len() as u64);
        match choice % 4 {
            0 => disk.corrupt(path, FileCorruption::Remove),
            1 if length > 0 => disk.corrupt(path, FileCorruption::LoseTail { length: choice / 4 % length }),
            2 if may_be_scrambled && length > 0 => (0..FLIPS).all(|flip| {
                let draw = simulation::prf(choice, &[flip]);
                disk.corrupt(path, FileCorruption::FlipBit { position: draw / 8 % length, bit: (draw % 8) as u8 })
            }),
            _ => false,
        }
    };
    files.iter().enumerate().filter(|file| corrupt(*file)).count()
}

/// Everything that is wrong, each to its worst.
fn combine<'a>(all: impl Iterator<Item = &'a DiskFaults>) -> DiskFaults {
    all.fold(DiskFaults::default(), |sum, one| DiskFaults {
        read_error: sum.read_error.max(one.read_error),
        append_error: sum.append_error.max(one.append_error),
        short_write: sum.short_write.max(one.short_write),
        sync_error: sum.sync_error.max(one.sync_error),
        slow_sync: sum.slow_sync.max(one.slow_sync),
        stalled_sync: sum.stalled_sync || one.stalled_sync,
        slow_read: sum.slow_read.max(one.slow_read),
        slow_append: sum.slow_append.max(one.slow_append),
        no_space: sum.no_space || one.no_space,
        offline: sum.offline || one.offline,
    })
}
