//! Disk faults on simulated hosts, and the data loss that they cause.

use super::{
    Absence, SimCluster, SkipReason, file_kinds::FileKind, maintenance::emit_change, refusals::CorruptFile,
    topic_id_repair::CorruptTopicId,
};
use crate::event::{ClusterEvent, DiskChange};
use collections::{SortedMap, SortedSet};
use protocol::ids::BrokerId;
use runtime::{
    observe, simulation,
    simulation::disk::{self, DiskFaults, FileCorruption},
};

/// The number of bits that are flipped to scramble a file.
const FLIPS: u64 = 16;

/// Selects the disks of a host that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskSelector {
    /// The metadata disk and all log disks.
    All,
    /// A broker's log disks, or a dedicated controller's metadata disk.
    Data,
    /// The last log directory of a broker that has several. It selects no disk on other nodes.
    LastDirectory,
    /// The log directory with this index.
    Directory(usize),
}

/// The disk faults that currently affect each host.
#[derive(Default)]
pub(super) struct DiskFaultState {
    /// The active faults of each host, one entry per fault.
    active: SortedMap<i32, Vec<(DiskSelector, DiskFaults)>>,
    /// The faults of each host that may make its process exit at any time.
    failing: SortedMap<i32, Vec<IoErrorFault>>,
    /// The hosts that are shutting down, and whose disks hung for a part of that time.
    hung_in_shutdown: SortedSet<i32>,
    /// The hosts whose process has given up on a log directory, and whose disks have all answered since.
    resumed: SortedSet<i32>,
    /// The hosts whose start is deferred until their disks work again.
    waiting: SortedSet<i32>,
    /// The hosts that currently have another host's disks.
    pub(super) swapped: SortedSet<i32>,
    /// The path of the log directory that each broker leaves out while the fault lasts.
    pub(super) absent: SortedMap<i32, (String, Absence)>,
    /// The corrupt files of each host that may keep its node from starting.
    pub(super) corrupt: SortedMap<i32, Vec<CorruptFile>>,
    /// Each `partition.metadata` in which a bit has flipped.
    pub(super) corrupt_topic_ids: Vec<CorruptTopicId>,
}

/// A fault that makes disk operations fail, so that the process may exit.
#[derive(Clone, Copy)]
struct IoErrorFault {
    faults: DiskFaults,
    /// Whether unsynced data is lost when the process exits.
    loses_unsynced: bool,
    /// The host's count of failed disk operations when the fault started.
    io_errors: u64,
}

impl DiskFaultState {
    /// Defers the start of a host's process until its disks work again.
    pub fn defer_start(&mut self, id: i32) {
        self.waiting.insert(id);
    }

    /// Returns the nodes whose process may end as in a crash at any time, and for each whether it may lose unsynced data.
    pub fn at_risk(&self) -> SortedMap<BrokerId, bool> {
        let mut at_risk = SortedMap::new();
        for id in self.hung_in_shutdown.iter().copied() {
            at_risk.insert(BrokerId(id), false);
        }
        for (id, faults) in self.failing.iter().filter(|(_, faults)| !faults.is_empty()) {
            at_risk.insert(BrokerId(*id), faults.iter().any(|fault| fault.loses_unsynced));
        }
        at_risk
    }

    /// Records the end of a host's process, and returns whether a disk hangs now or hung during its shutdown.
    pub fn end_process(&mut self, id: i32) -> bool {
        self.resumed.remove(&id);
        let has_hung = self.hung_in_shutdown.remove(&id);
        let mut failing = self.failing.get(&id).into_iter().flatten();
        has_hung || failing.any(|fault| fault.faults.hung)
    }
}

impl SimCluster {
    /// Applies `faults` to all disks of a host, until [`SimCluster::repair_disks`] is called with the same value.
    pub fn degrade_disks(&mut self, id: i32, faults: DiskFaults) {
        self.add_disk_faults(id, DiskSelector::All, faults);
    }

    fn add_disk_faults(&mut self, id: i32, selector: DiskSelector, faults: DiskFaults) {
        self.disks.active.entry(id).or_default().push((selector, faults));
        self.apply_disk_faults(id);
    }

    /// Removes faults that [`SimCluster::degrade_disks`] applied.
    pub fn repair_disks(&mut self, id: i32, faults: DiskFaults) {
        let all = self.disks.active.entry(id).or_default();
        if let Some(at) = all.iter().position(|(_, one)| *one == faults) {
            all.remove(at);
        }
        self.apply_disk_faults(id);
    }

    /// Makes operations on a host's disks fail, so that its process may exit at any time. With `loses_unsynced`,
    /// unsynced data is then lost. Until [`SimCluster::stop_disk_errors`] is called, the fault budget counts the node
    /// as having crashed in that way.
    ///
    /// # Errors
    /// Fails if the node is down, or if the fault budget would be exceeded.
    pub fn start_disk_errors(
        &mut self,
        id: i32,
        selector: DiskSelector,
        faults: DiskFaults,
        loses_unsynced: bool,
    ) -> Result<(), SkipReason> {
        if self.down().contains(&id) {
            return Err("the node is already down".into());
        }
        let io_errors = self.io_errors(id);
        self.disks.failing.entry(id).or_default().push(IoErrorFault { faults, loses_unsynced, io_errors });
        if !self.may_crash(id, loses_unsynced) {
            self.disks.failing.entry(id).or_default().pop();
            return Err(SkipReason::OverBudget);
        }
        self.add_disk_faults(id, selector, faults);
        Ok(())
    }

    /// Removes a fault that [`SimCluster::start_disk_errors`] applied. Restarts the process if any disk operation
    /// failed in the meantime.
    pub fn stop_disk_errors(&mut self, id: i32, faults: DiskFaults) {
        self.repair_disks(id, faults);
        self.restart_after_errors(id, faults);
    }

    /// Ends a hang that [`SimCluster::start_disk_errors`] began, and returns whether its fault is over. If the broker
    /// must now restart by itself, the fault lasts until it has exited: call this again, until it starts the process as a
    /// supervisor would. `selector` is that of the hang in the first call, and `None` in the later ones.
    pub fn end_hang(&mut self, id: i32, selector: Option<DiskSelector>, faults: DiskFaults) -> bool {
        let active = self.disks.active.entry(id).or_default();
        if let Some(at) = active.iter().position(|(one, applied)| Some(*one) == selector && *applied == faults) {
            active.remove(at);
            self.apply_disk_faults(id);
        }
        if !self.restarts_by_itself(id) {
            self.restart_after_errors(id, faults);
            return true;
        }

        // The last of several hangs waits for the restart. It keeps the first entry, which has seen the timeout.
        let hangs = self.disks.failing.entry(id).or_default();
        if hangs.len() > 1 {
            hangs.pop();
            return true;
        }
        self.disks.resumed.insert(id);
        if selector.is_some() {
            observe::emit(|| ClusterEvent::DisksResumed { broker: id });
        }
        false
    }

    /// Returns whether a running broker has given up on a hung log directory, and can have had no I/O error.
    fn restarts_by_itself(&self, id: i32) -> bool {
        let disks = &self.hosts[&id].log_disks;
        let in_use = disks.iter().filter(|disk| !disk.is_given_up()).count();
        let ledger = self.ledger();
        let registered = ledger.metadata.image.broker(BrokerId(id)).map_or(0, |broker| broker.directories.len());
        let only_hangs = self.disks.failing.get(&id).into_iter().flatten().all(|fault| fault.faults.hung);
        // A lost file can fail a log directory too.
        let may_have_error = !only_hangs || registered < in_use || ledger.health.has_corruption;
        self.is_up(id) && in_use < disks.len() && !may_have_error
    }

    fn restart_after_errors(&mut self, id: i32, faults: DiskFaults) {
        let is_shutting_down = self.hosts.get(&id).is_some_and(|host| host.running && host.stop.is_none());
        if faults.hung && is_shutting_down {
            self.disks.hung_in_shutdown.insert(id);
        }

        let io_errors = self.io_errors(id);
        let all = self.disks.failing.entry(id).or_default();
        let Some(at) = all.iter().position(|one| one.faults == faults) else { return };
        let has_failed = all[at].io_errors < io_errors;
        if has_failed {
            // The process may still be running: another log directory works, or the failed operation was not critical.
            self.crash(id, false);
        }
        self.disks.failing.entry(id).or_default().remove(at);
        if self.disks.waiting.remove(&id) || has_failed {
            self.start(id);
        }
    }

    /// Reports a graceful shutdown that has given up on a hung log directory. No operation has failed, but the clean
    /// shutdown file is missing, so the controller takes the next start for one after a crash.
    pub(super) fn report_unfinished_shutdown(&self, id: i32) {
        let is_proof = |path: &String| matches!(FileKind::of(path), Some(FileKind::CleanShutdown));
        let host = &self.hosts[&id];
        if !host.is_broker || host.log_disks.iter().all(|disk| disk.files().iter().any(is_proof)) {
            return;
        }
        let partitions = (0..host.log_disks.len()).flat_map(|number| self.partitions_on(id, number));
        emit_change(id, DiskChange::ProofLost(partitions.collect()));
    }

    /// Records the processes that have exited on their own, and restarts those that shut down in order to restart. A
    /// node whose disk dropped data in a failed fsync later starts without that data, as if the readable contents had
    /// been copied to a new disk.
    pub fn reap_exited(&mut self) {
        let exited = self
            .hosts
            .iter()
            .filter(|(_, host)| host.running && host.stop.is_some() && !simulation::is_running(host.node));
        for id in exited.map(|(id, _)| *id).collect::<Vec<_>>() {
            if self.hosts[&id].exit_error.get().is_some_and(node::NodeError::needs_restart) {
                let justified = self.shared.borrow().checker.ledger.metadata.is_quorum_restored();
                observe::emit(|| ClusterEvent::Exited { broker: id, justified });
                self.stop(id);
                self.crash(id, false);
                self.start(id);
                continue;
            }
            let justified = if self.hosts[&id].exit_error.get().is_some_and(node::NodeError::is_disk_resumed) {
                self.disks.resumed.contains(&id)
            } else {
                self.disks.swapped.contains(&id) || self.disk_failure(id).is_some()
            };
            if justified || !self.remedy_refusal(id) {
                observe::emit(|| ClusterEvent::Exited { broker: id, justified });
                self.crash(id, false);
            }
        }
    }

    /// Powers off a broker and replaces its log disks, so that it restarts with empty ones.
    ///
    /// # Errors
    /// Fails if the node is not a broker or is already down, or if the fault budget would be exceeded.
    pub fn replace_disk(&mut self, id: i32) -> Result<(), SkipReason> {
        if !self.hosts.get(&id).is_some_and(|host| host.is_broker) {
            return Err("the node is not a broker".into());
        }
        if !self.may_lose_disk(id) {
            return Err(SkipReason::OverBudget);
        }
        if !self.crash(id, true) {
            return Err("the node is already down".into());
        }
        self.empty_disks(id);
        Ok(())
    }

    pub(super) fn may_lose_disk(&self, id: i32) -> bool {
        let ledger = &self.shared.borrow().checker.ledger;
        !self.disks.swapped.contains(&id) && ledger.budget().may_lose_disk(BrokerId(id), &self.disks.at_risk())
    }

    pub(super) fn empty_disks(&mut self, id: i32) {
        let host = self.hosts.get_mut(&id).expect("the broker exists");
        host.replacements += 1;
        host.io_errors += host.log_disks.iter().map(disk::SimDisk::injected_errors).sum::<u64>();
        let directories = 0..host.log_disks.len() as u64;
        host.log_disks = directories.map(|number| log_disk(id, number, host.replacements)).collect();
        observe::emit(|| ClusterEvent::DiskReplaced { broker: id });
        self.apply_disk_faults(id);
    }

    /// Deletes, truncates or scrambles files that a stopped broker can rebuild from its logs. `pick` determines the
    /// files and the kind of corruption. Returns the number of files affected.
    pub fn lose_files(&mut self, id: i32, pick: u64) -> usize {
        let disks = self.hosts[&id].log_disks.iter().filter(|_| !self.disks.swapped.contains(&id));
        disks.map(|disk| lose_files_of(disk, pick)).sum()
    }

    /// Returns `Some` if a disk operation has failed during a fault that may make the process exit, and `Some(true)` if
    /// that fault drops unsynced data.
    pub(super) fn disk_failure(&self, id: i32) -> Option<bool> {
        let io_errors = self.io_errors(id);
        let all = self.disks.failing.get(&id).map(Vec::as_slice).unwrap_or_default();
        all.iter().filter(|fault| fault.io_errors < io_errors).map(|fault| fault.loses_unsynced).max()
    }

    /// Returns the size of the files in each log directory of a broker, in bytes.
    pub fn used_bytes(&self, id: i32) -> Vec<u64> {
        self.hosts[&id].log_disks.iter().map(|disk| disk.used_bytes() as u64).collect()
    }

    pub(super) fn io_errors(&self, id: i32) -> u64 {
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
            disk.set_faults(faults_for(&|selector| match selector {
                DiskSelector::All | DiskSelector::Data => true,
                DiskSelector::LastDirectory => number == last && last > 0,
                DiskSelector::Directory(index) => index == number,
            }));
        }
    }
}

/// Creates an empty disk for a broker's log directory: the initial one, or a replacement.
pub(super) fn log_disk(id: i32, number: u64, replaced: u64) -> disk::SimDisk {
    disk::SimDisk::new((replaced << 32) + (number << 24) + 2 * id as u64 + 1)
}

fn lose_files_of(disk: &disk::SimDisk, pick: u64) -> usize {
    let files = disk.files();
    // A producer snapshot cannot be rebuilt once retention has deleted the records.
    let first_segment = format!("/{:020}.log", 0);
    let complete: SortedSet<&str> = files.iter().filter_map(|file| file.strip_suffix(&first_segment)).collect();
    let corrupt = |(at, path): (usize, &String)| {
        let choice = simulation::prf(pick, &[at as u64]);
        let directory = path.rsplit_once('/').map_or("", |(directory, _)| directory);
        let may_be_scrambled = match FileKind::of(path) {
            Some(FileKind::Index) => true,
            Some(FileKind::ProducerSnapshot) if complete.contains(directory) => true,
            Some(FileKind::Checkpoint { may_be_lost: true }) => false,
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

/// Combines faults by taking the worst value of each field.
fn combine<'a>(all: impl Iterator<Item = &'a DiskFaults>) -> DiskFaults {
    all.fold(DiskFaults::default(), |sum, one| DiskFaults {
        read_error: sum.read_error.max(one.read_error),
        append_error: sum.append_error.max(one.append_error),
        short_write: sum.short_write.max(one.short_write),
        sync_error: sum.sync_error.max(one.sync_error),
        slow_sync: sum.slow_sync.max(one.slow_sync),
        slow_sync_ms: sum.slow_sync_ms.max(one.slow_sync_ms),
        slow_write_ms: sum.slow_write_ms.max(one.slow_write_ms),
        stalled_sync: sum.stalled_sync || one.stalled_sync,
        slow_read: sum.slow_read.max(one.slow_read),
        slow_append: sum.slow_append.max(one.slow_append),
        throttled_write_ms: sum.throttled_write_ms.max(one.throttled_write_ms),
        no_space: sum.no_space || one.no_space,
        offline: sum.offline || one.offline,
        stalled_lock: sum.stalled_lock.max(one.stalled_lock),
        hung: sum.hung || one.hung,
    })
}
