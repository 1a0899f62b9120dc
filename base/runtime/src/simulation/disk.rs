//! A simulated disk that survives its node's crashes and distinguishes written from synced data.
//!
//! A process crash keeps all written data, because the page cache belongs to the kernel. [`SimDisk::power_loss`] keeps
//! the synced data and a random part of the rest, and so it does with the changes of a directory (`directory`). A file
//! whose directory entry is lost is lost too, even if its contents were synced.
//!
//! [`DiskFaults`] can be set while the node runs. Draws are keyed by file and kind of operation, so that an additional
//! operation on one file does not change the faults of another.

mod case;
mod contents;
mod copying;
mod directory;
mod faults;
mod file;
mod hanging;
mod image;

pub use faults::{DiskFaults, FileCorruption};
pub(crate) use file::as_if_cached;
pub use image::{DirectoryImage, EntryChange, FileImage};

use self::{contents::FileContents, directory::Directory, faults::DiskDraw};
use super::{
    ProcessId, between, chance, check_alive, count_fault, draw, earliest_send_time,
    errors::{EIO, ENOSPC, io_error},
    is_alive, now_ns, prf, sleep_until_ns,
};
use crate::{
    disk::{DirEntry, DiskSpace, OpenMode},
    lock, observe,
    sync::Notify,
};
use collections::SortedMap;
use std::{
    fmt, io,
    sync::{Arc, Mutex},
};

/// The capacity that a simulated disk reports.
const SPACE_BYTES: u64 = 1 << 40;
/// The interval at which a stalled sync checks whether the stall has ended.
const STALL_TICK_NS: u64 = 5_000_000;

/// A simulated disk. Cheap to clone; clones refer to the same disk. The scenario keeps one to inject faults.
#[derive(Clone)]
pub struct SimDisk {
    key: u64,
    state: Arc<Mutex<DiskState>>,
    /// Notified when the disk begins to hang, and by its monitor.
    changed: Arc<Notify>,
}

struct DiskState {
    root: Inode,
    faults: DiskFaults,
    /// Whether names that differ only in case lead to the same entry.
    ignores_case: bool,
    /// The holder and lock id of each locked path.
    locks: SortedMap<String, (ProcessId, u64)>,
    last_lock_id: u64,
    /// The number of operations that failed because of [`DiskFaults`].
    injected_errors: u64,
    /// The time at which the disk last began to hang, in nanoseconds.
    hung_at: u64,
    /// The process for which the disk has timed out.
    timed_out_for: Option<ProcessId>,
}

/// The file or directory that a directory entry refers to.
#[derive(Clone)]
enum Inode {
    File(Arc<Mutex<FileContents>>),
    Directory(Arc<Mutex<Directory>>),
}

/// A process's handle to an open simulated file.
#[derive(Clone)]
pub struct SimFile {
    disk: SimDisk,
    contents: Arc<Mutex<FileContents>>,
    /// The position of this handle's next append.
    length: Arc<Mutex<u64>>,
}

/// A file lock held by one incarnation of a node. Any kind of crash releases it.
pub struct SimLock {
    disk: SimDisk,
    path: String,
    lock_id: u64,
}

impl SimDisk {
    /// Creates an empty disk. `key` makes its random draws independent of those of other disks.
    pub fn new(key: u64) -> Self {
        let state = DiskState {
            root: Inode::Directory(Arc::default()),
            faults: DiskFaults::default(),
            ignores_case: false,
            locks: SortedMap::new(),
            last_lock_id: 0,
            injected_errors: 0,
            hung_at: 0,
            timed_out_for: None,
        };
        Self { key, state: Arc::new(Mutex::new(state)), changed: Arc::default() }
    }

    /// Returns a fictitious root path, for messages.
    pub fn root(&self) -> String {
        format!("/simulated/{}", self.key)
    }

    /// Replaces the faults that the disk injects.
    pub fn set_faults(&self, faults: DiskFaults) {
        let before = std::mem::replace(&mut lock(&self.state).faults, faults);
        if faults.hung && !before.hung {
            self.begin_hang();
        }
    }

    /// Returns the faults that the disk currently injects.
    pub fn faults(&self) -> DiskFaults {
        lock(&self.state).faults
    }

    /// Returns the number of operations that have failed because of injected faults.
    pub fn injected_errors(&self) -> u64 {
        lock(&self.state).injected_errors
    }

    /// Reports the disk as either empty or full; written bytes are not counted.
    pub(crate) fn space(&self) -> io::Result<DiskSpace> {
        let (_, faults) = self.check()?;
        Ok(DiskSpace { total_bytes: SPACE_BYTES, usable_bytes: if faults.no_space { 0 } else { SPACE_BYTES } })
    }

    fn fail_with<T>(&self, kind: io::ErrorKind) -> io::Result<T> {
        lock(&self.state).injected_errors += 1;
        Err(io_error(kind))
    }

    /// Simulates a power loss: the disk keeps the synced data and a random part of the rest. Crash the node first.
    pub fn power_loss(&self) {
        count_fault("disk power loss");
        let root = lock(&self.state).root.clone();
        lock(&self.state).locks.clear();
        self.lose_power(&root, self.key);
    }

    fn lose_power(&self, inode: &Inode, key: u64) {
        match inode {
            Inode::File(contents) => {
                let contents = &mut *lock(contents);
                let file = contents.key;
                contents.power_loss(|| draw("disk.power-loss", self.key, file));
            }
            Inode::Directory(directory) => {
                let children = {
                    let directory = &mut *lock(directory);
                    directory.power_loss(|purpose| draw(purpose, self.key, key));
                    directory.names.clone()
                };
                for (name, child) in &children {
                    self.lose_power(child, path_key(key, name));
                }
            }
        }
    }

    /// Corrupts a file at rest. Returns whether the file existed.
    pub fn corrupt(&self, path: &str, corrupt: FileCorruption) -> bool {
        let Ok(Inode::File(contents)) = self.find(path) else { return false };
        let (directory, name) = self.directory_of(path).expect("the file was just found");
        lock(&directory).corrupted.insert(name.to_owned());
        match corrupt {
            FileCorruption::FlipBit { position, bit } => lock(&contents).flip_bit(position as usize, bit),
            FileCorruption::LoseTail { length } => lock(&contents).lose_tail(length as usize),
            FileCorruption::Misdirect { from, to } => lock(&contents).misdirect(from as usize, to as usize),
            FileCorruption::Remove => lock(&directory).lose(name),
        }
        true
    }

    /// Returns the paths of all files visible to the running system, sorted.
    pub fn files(&self) -> Vec<String> {
        fn walk(directory: &Mutex<Directory>, prefix: &str, into: &mut Vec<String>) {
            for (name, inode) in &lock(directory).names {
                match inode {
                    Inode::File(_) => into.push(format!("{prefix}{name}")),
                    Inode::Directory(inner) => walk(inner, &format!("{prefix}{name}/"), into),
                }
            }
        }
        let root = lock(&self.state).root.clone();
        let mut found = Vec::new();
        if let Inode::Directory(root) = root {
            walk(&root, "", &mut found);
        }
        found
    }

    /// Returns the total size of all files visible to the running system, in bytes.
    pub fn used_bytes(&self) -> usize {
        fn size(inode: &Inode) -> usize {
            match inode {
                Inode::File(contents) => lock(contents).written().len(),
                Inode::Directory(directory) => lock(directory).names.values().map(size).sum(),
            }
        }
        let root = lock(&self.state).root.clone();
        size(&root)
    }

    /// Returns the contents of a file, unsynced writes included. Ignores injected faults and the state of the caller's
    /// node.
    pub fn written(&self, path: &str) -> Option<Vec<u8>> {
        match self.find(path).ok()? {
            Inode::File(contents) => Some(lock(&contents).written().to_vec()),
            Inode::Directory(_) => None,
        }
    }

    /// Returns the synced contents of a file, or `None` if any directory entry on its path is not durable. This is the
    /// worst case after a power loss.
    pub fn durable(&self, path: &str) -> Option<Vec<u8>> {
        let mut inode = lock(&self.state).root.clone();
        for name in path.split('/').filter(|name| !name.is_empty()) {
            let Inode::Directory(directory) = inode else { return None };
            inode = lock(&directory).durable.get(name)?.clone();
        }
        match inode {
            Inode::File(contents) => Some(lock(&contents).durable()),
            Inode::Directory(_) => None,
        }
    }

    /// Draws whether to inject a fault into this operation, and counts it if so.
    fn should_inject(&self, kind: DiskDraw, file: u64, per_thousand: u64) -> bool {
        let is_injected = per_thousand > 0 && chance(self.draw(kind, file), per_thousand);
        if is_injected {
            count_fault(kind.name());
        }
        is_injected
    }

    fn draw(&self, kind: DiskDraw, file: u64) -> u64 {
        draw("disk", self.key ^ ((kind as u64) << 56), file)
    }

    /// Fails if the calling process has crashed, or the disk is offline or has timed out.
    fn check(&self) -> io::Result<(ProcessId, DiskFaults)> {
        let process = check_alive()?;
        let faults = self.faults();
        if faults.offline || self.has_timed_out() { self.fail_with(EIO) } else { Ok((process, faults)) }
    }

    fn find(&self, path: &str) -> io::Result<Inode> {
        let mut inode = lock(&self.state).root.clone();
        for name in path.split('/').filter(|name| !name.is_empty()) {
            let Inode::Directory(directory) = inode else { return Err(io_error(io::ErrorKind::NotADirectory)) };
            inode = lock(&directory).names.get(name).cloned().ok_or_else(|| io_error(io::ErrorKind::NotFound))?;
        }
        Ok(inode)
    }

    fn find_directory(&self, path: &str) -> io::Result<Arc<Mutex<Directory>>> {
        match self.find(path)? {
            Inode::Directory(directory) => Ok(directory),
            Inode::File(_) => Err(io_error(io::ErrorKind::NotADirectory)),
        }
    }

    /// Returns the parent directory of a path and the path's last component.
    fn directory_of<'a>(&self, path: &'a str) -> io::Result<(Arc<Mutex<Directory>>, &'a str)> {
        let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
        Ok((self.find_directory(directory)?, name))
    }

    pub(crate) fn open(&self, path: &str, mode: OpenMode) -> io::Result<SimFile> {
        let path = &*self.stored_path(path);
        let (_, faults) = self.check()?;
        let (directory, name) = self.directory_of(path)?;
        let directory = &mut *lock(&directory);
        let contents = match directory.names.get(name) {
            Some(_) if mode == OpenMode::CreateNew => return Err(io_error(io::ErrorKind::AlreadyExists)),
            Some(Inode::File(contents)) => contents.clone(),
            Some(Inode::Directory(_)) => return Err(io_error(io::ErrorKind::IsADirectory)),
            None if mode == OpenMode::Existing => return Err(io_error(io::ErrorKind::NotFound)),
            None if faults.no_space => return self.fail_with(ENOSPC),
            None => {
                let contents = Arc::new(Mutex::new(FileContents::new(path_key(self.key, path))));
                directory.change(None, Some((name.to_owned(), Inode::File(contents.clone()))));
                contents
            }
        };
        let length = {
            let contents = &mut *lock(&contents);
            contents.has_unreported_error = false;
            contents.written().len() as u64
        };
        Ok(SimFile { disk: self.clone(), contents, length: Arc::new(Mutex::new(length)) })
    }

    pub(crate) fn create_directory(&self, path: &str) -> io::Result<()> {
        let path = &*self.stored_path(path);
        let (_, faults) = self.check()?;
        let mut directory = self.find_directory("")?;
        for name in path.split('/').filter(|name| !name.is_empty()) {
            let known = lock(&directory).names.get(name).cloned();
            directory = match known {
                Some(Inode::Directory(inner)) => inner,
                Some(Inode::File(_)) => return Err(io_error(io::ErrorKind::AlreadyExists)),
                None if faults.no_space => return self.fail_with(ENOSPC),
                None => {
                    let inner = Arc::<Mutex<Directory>>::default();
                    lock(&directory).change(None, Some((name.to_owned(), Inode::Directory(inner.clone()))));
                    inner
                }
            };
        }
        Ok(())
    }

    pub(crate) fn list(&self, path: &str) -> io::Result<Vec<DirEntry>> {
        let path = &*self.stored_path(path);
        self.check()?;
        let directory = self.find_directory(path)?;
        let directory = lock(&directory);
        let entry = |(name, inode): (&String, &Inode)| DirEntry {
            name: name.clone(),
            is_directory: matches!(inode, Inode::Directory(_)),
        };
        Ok(directory.names.iter().map(entry).collect())
    }

    /// Shows the run's subscribers that an entry is about to be renamed or removed, if it exists.
    fn announce(&self, path: &str, new_name: Option<&str>) {
        if self.find(path).is_ok() {
            let new_name = new_name.map(str::to_owned);
            observe::show(|| EntryChange { disk: self.clone(), path: path.to_owned(), new_name });
        }
    }

    pub(crate) fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let from = &*self.stored_path(from);
        let to = &*self.stored_path(to);
        self.check()?;
        let (directory, old_name) = self.directory_of(from)?;
        let (_, new_name) = self.directory_of(to)?;
        self.announce(from, Some(new_name));
        let directory = &mut *lock(&directory);
        let inode = directory.names.get(old_name).cloned().ok_or_else(|| io_error(io::ErrorKind::NotFound))?;
        if let (Some(Inode::Directory(_)), _) | (Some(Inode::File(_)), Inode::Directory(_)) =
            (directory.names.get(new_name), &inode)
        {
            return Err(io_error(io::ErrorKind::AlreadyExists));
        }
        directory.change(Some(old_name.to_owned()), Some((new_name.to_owned(), inode)));
        Ok(())
    }

    pub(crate) fn remove_file(&self, path: &str) -> io::Result<()> {
        let path = &*self.stored_path(path);
        self.check()?;
        let (directory, name) = self.directory_of(path)?;
        self.announce(path, None);
        let directory = &mut *lock(&directory);
        match directory.names.get(name) {
            Some(Inode::File(_)) => directory.change(Some(name.to_owned()), None),
            Some(Inode::Directory(_)) => return Err(io_error(io::ErrorKind::IsADirectory)),
            None => return Err(io_error(io::ErrorKind::NotFound)),
        }
        Ok(())
    }

    pub(crate) fn remove_directory(&self, path: &str) -> io::Result<()> {
        let path = &*self.stored_path(path);
        self.check()?;
        let inner = self.find_directory(path)?;
        lock(&inner).clear();
        let (directory, name) = self.directory_of(path)?;
        lock(&directory).change(Some(name.to_owned()), None);
        Ok(())
    }

    pub(crate) fn exists(&self, path: &str) -> bool {
        let path = &*self.stored_path(path);
        self.check().is_ok() && self.find(path).is_ok()
    }

    pub(crate) async fn sync_directory(&self, path: &str) -> io::Result<()> {
        let path = &*self.stored_path(path);
        let (process, _) = self.check()?;
        let directory = self.find_directory(path)?;
        let until = lock(&directory).changes();
        let file = path_key(self.key, path) ^ DiskDraw::Directory as u64;
        self.wait_for_sync(process, file).await?;
        let (_, faults) = self.check()?;
        if self.should_inject(DiskDraw::Sync, file, faults.sync_error) {
            return self.fail_with(EIO);
        }
        lock(&directory).persist_until(until);
        Ok(())
    }

    pub(crate) fn order_changes(&self, path: &str) -> io::Result<()> {
        self.check()?;
        let directory = self.find_directory(&self.stored_path(path))?;
        lock(&directory).add_barrier();
        Ok(())
    }

    pub(crate) fn lock(&self, path: &str) -> io::Result<SimLock> {
        let (process, _) = self.check()?;
        self.open(path, OpenMode::Create)?;
        let state = &mut *lock(&self.state);
        if state.locks.get(path).is_some_and(|(holder, _)| is_alive(*holder)) {
            return Err(io_error(io::ErrorKind::WouldBlock));
        }
        state.last_lock_id += 1;
        state.locks.insert(path.to_owned(), (process, state.last_lock_id));
        Ok(SimLock { disk: self.clone(), path: path.to_owned(), lock_id: state.last_lock_id })
    }

    /// Waits for the duration of a sync that starts now, including any stall. If the node is blocked in a slow write, the
    /// sync starts after it.
    async fn wait_for_sync(&self, process: ProcessId, file: u64) -> io::Result<()> {
        let DiskFaults { slow_sync, slow_sync_ms, .. } = self.faults();
        let (drawn_ms, given_ms) = match self.should_inject(DiskDraw::SlowSync, file, slow_sync) {
            true if slow_sync_ms == 0 => (between(self.draw(DiskDraw::SlowSyncTime, file), 50, 3000), 0),
            true => (0, slow_sync_ms),
            false => (0, 0),
        };
        let usual = between(self.draw(DiskDraw::SyncTime, file), 100_000, 3_000_000);
        let ends_at = earliest_send_time(process.node).max(now_ns()) + drawn_ms * 1_000_000 + usual;
        sleep_until_ns(ends_at).await;
        let ends_at = ends_at + given_ms * 1_000_000;
        while now_ns() < ends_at && self.faults().slow_sync_ms > 0 {
            sleep_until_ns(ends_at.min(now_ns() + 20 * STALL_TICK_NS)).await;
        }
        if self.faults().stalled_sync {
            count_fault("disk stalled sync");
        }
        while self.faults().stalled_sync {
            sleep_until_ns(now_ns() + STALL_TICK_NS).await;
        }
        self.wait_while_hung().await
    }
}

/// Derives the key of a path for random draws.
fn path_key(parent_key: u64, path: &str) -> u64 {
    path.split('/').filter(|name| !name.is_empty()).fold(parent_key, |key, name| {
        name.as_bytes().chunks(8).fold(prf(key, &[name.len() as u64]), |key, chunk| {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            prf(key, &[u64::from_le_bytes(word)])
        })
    })
}

impl Drop for SimLock {
    fn drop(&mut self) {
        let state = &mut *lock(&self.disk.state);
        if state.locks.get(&self.path).is_some_and(|(_, lock_id)| *lock_id == self.lock_id) {
            state.locks.remove(&self.path);
        }
    }
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Disk").field("key", &self.key).finish()
    }
}

impl fmt::Debug for SimLock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lock").field("path", &self.path).finish()
    }
}

#[cfg(test)]
mod tests;
