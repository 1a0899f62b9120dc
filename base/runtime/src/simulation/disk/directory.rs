//! A simulated directory: its entries, and which of its unsynced changes survive a power loss.
//!
//! A creation, a rename or a removal survives whole or not at all. POSIX promises no order among them, and btrfs keeps
//! none (Pillai et al., 2014). So any of them may survive without an earlier one, unless both change the same name, or a
//! barrier ([`crate::disk::Disk::order_changes`]) stands between them.

use super::{Inode, lock};
use collections::{SortedMap, SortedSet};
use std::collections::VecDeque;

#[derive(Default)]
pub(super) struct Directory {
    /// The entries visible to the running system.
    pub names: SortedMap<String, Inode>,
    /// The entries that are durable on the device.
    pub durable: SortedMap<String, Inode>,
    /// The names of the files that [`super::SimDisk::corrupt`] has ever changed or removed here.
    pub corrupted: SortedSet<String>,
    /// Changes since the last sync, in order.
    pending: VecDeque<DirectoryChange>,
    /// The number of changes that have left `pending`. A sync uses it to identify the changes that preceded it.
    persisted: u64,
    /// The number of barriers so far.
    barriers: u64,
}

/// One atomic change of a directory. A rename both removes and adds an entry.
struct DirectoryChange {
    removed: Option<String>,
    added: Option<(String, Inode)>,
    /// The number of barriers before this change.
    barriers: u64,
}

impl Directory {
    /// Returns a directory whose entries are durable.
    pub fn synced(names: SortedMap<String, Inode>, corrupted: SortedSet<String>) -> Self {
        Self { durable: names.clone(), names, corrupted, ..Self::default() }
    }

    pub fn change(&mut self, removed: Option<String>, added: Option<(String, Inode)>) {
        let change = DirectoryChange { removed, added, barriers: self.barriers };
        change.apply(&mut self.names);
        self.pending.push_back(change);
    }

    /// Removes an entry for good, as a fault of the device does. A pending creation or rename no longer adds it, because
    /// the next sync would then make an entry durable that the running system can neither see nor remove.
    pub fn lose(&mut self, name: &str) {
        self.names.remove(name);
        self.durable.remove(name);
        for change in &mut self.pending {
            change.added.take_if(|(added, _)| added.as_str() == name);
        }
    }

    /// Lets a later change survive a power loss only together with all earlier ones.
    pub fn add_barrier(&mut self) {
        self.barriers += 1;
    }

    pub fn is_synced(&self) -> bool {
        self.pending.is_empty()
    }

    /// Returns the total number of changes, pending ones included.
    pub fn changes(&self) -> u64 {
        self.persisted + self.pending.len() as u64
    }

    /// Makes the changes durable that preceded a call of [`Self::changes`] with this result.
    pub fn persist_until(&mut self, changes: u64) {
        while self.persisted < changes {
            let Some(change) = self.pending.pop_front() else { return };
            change.apply(&mut self.durable);
            self.persisted += 1;
        }
    }

    /// Loses one of the pending changes, or none. Those before it survive, and every other time so do some after it.
    pub fn power_loss(&mut self, mut draw: impl FnMut(&'static str) -> u64) {
        if !self.is_synced() {
            let all = self.changes();
            let in_order = draw("disk.power-loss") % (self.pending.len() as u64 + 1);
            self.persist_until(self.persisted + in_order);

            let mut is_kept = || draw("disk.reordering").is_multiple_of(2);
            if is_kept() {
                self.persist_out_of_order(is_kept);
            }
            self.pending.clear();
            self.persisted = all;
        }
        self.names = self.durable.clone();
    }

    /// Makes some changes durable that do not depend on the first pending one, or on another that is lost.
    fn persist_out_of_order(&mut self, mut is_kept: impl FnMut() -> bool) {
        let Some(first) = self.pending.front() else { return };
        let mut lost_names: SortedSet<&str> = first.names().collect();
        for change in self.pending.iter().skip(1).take_while(|change| change.barriers == first.barriers) {
            if !change.names().any(|name| lost_names.contains(name)) && is_kept() {
                change.apply(&mut self.durable);
            } else {
                lost_names.extend(change.names());
            }
        }
    }

    /// Removes all entries recursively.
    pub fn clear(&mut self) {
        for (name, inode) in self.names.clone() {
            if let Inode::Directory(inner) = inode {
                lock(&inner).clear();
            }
            self.change(Some(name), None);
        }
    }
}

impl DirectoryChange {
    fn names(&self) -> impl Iterator<Item = &str> {
        self.removed.iter().chain(self.added.iter().map(|(name, _)| name)).map(String::as_str)
    }

    fn apply(&self, names: &mut SortedMap<String, Inode>) {
        if let Some(removed) = &self.removed {
            names.remove(removed);
        }
        if let Some((name, inode)) = &self.added {
            names.insert(name.clone(), inode.clone());
        }
    }
}
