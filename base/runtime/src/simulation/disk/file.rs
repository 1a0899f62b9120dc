//! Reads, writes and syncs of an open simulated file, with fault injection.

use super::contents::{FileContents, SyncToken};
use super::faults::{DiskDraw, DiskFaults};
use super::{EIO, ENOSPC, Inode, SimFile, lock};
use crate::simulation::{between, check_alive, count_fault, local_wall, stall};
use std::cell::Cell;
use std::io;
use std::sync::Arc;
use std::time::Duration;

thread_local! {
    static IS_ALL_CACHED: Cell<bool> = const { Cell::new(false) };
}

/// Runs reads without slow-read faults, so that they do not block the node. A real node runs such reads on other
/// threads.
pub(crate) fn as_if_cached<T>(reads: impl FnOnce() -> T) -> T {
    let before = IS_ALL_CACHED.replace(true);
    let result = reads();
    IS_ALL_CACHED.set(before);
    result
}

impl SimFile {
    pub(crate) fn append(&self, data: &[u8]) -> io::Result<u64> {
        let mut length = lock(&self.length);
        self.write(data, *length)?;
        *length += data.len() as u64;
        Ok(*length - data.len() as u64)
    }

    pub(crate) fn write_at(&self, data: &[u8], position: u64) -> io::Result<()> {
        let mut length = lock(&self.length);
        self.write(data, position)?;
        *length = (*length).max(position + data.len() as u64);
        Ok(())
    }

    fn write(&self, data: &[u8], position: u64) -> io::Result<()> {
        let (process, faults) = self.disk.check()?;
        let contents = &mut *lock(&self.contents);
        let file = contents.key;
        contents.modified = local_wall(process);
        if faults.no_space {
            count_fault("disk full");
            if self.disk.draw(DiskDraw::LastBlock, file).is_multiple_of(2) {
                self.write_prefix(contents, data, position);
            }
            return self.disk.fail_with(ENOSPC);
        }
        if self.disk.should_inject(DiskDraw::Append, file, faults.append_error) {
            return self.disk.fail_with(EIO);
        }
        if self.disk.should_inject(DiskDraw::SlowAppend, file, faults.slow_append) {
            // A blocked write stalls the whole node, and also delays the bytes that are sent later in this poll.
            let millis = between(self.disk.draw(DiskDraw::SlowAppendTime, file), 20, 1000);
            stall(process.node, Duration::from_millis(millis));
        }
        if self.disk.should_inject(DiskDraw::ShortWrite, file, faults.short_write) {
            self.write_prefix(contents, data, position);
            return self.disk.fail_with(EIO);
        }
        contents.write(position as usize, data);
        Ok(())
    }

    /// Writes a random part of the data from its start, but never all of it.
    fn write_prefix(&self, contents: &mut FileContents, data: &[u8], position: u64) {
        let part = self.disk.draw(DiskDraw::ShortWriteLength, contents.key) as usize % data.len().max(1);
        contents.write(position as usize, &data[..part]);
    }

    pub(crate) fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.read_cached(buffer, position).unwrap_or_else(|| {
            let (process, faults) = self.disk.check()?;
            stall(process.node, self.device_latency());
            self.copy(buffer, position, &faults)
        })
    }

    /// Like [`Self::read_at`], but returns `None` on a page cache miss.
    pub(crate) fn read_cached(&self, buffer: &mut [u8], position: u64) -> Option<io::Result<usize>> {
        let faults = match self.disk.check() {
            Ok((_, faults)) => faults,
            Err(error) => return Some(Err(error)),
        };
        let is_miss = !IS_ALL_CACHED.get()
            && self.disk.should_inject(DiskDraw::SlowRead, lock(&self.contents).key, faults.slow_read);
        (!is_miss).then(|| self.copy(buffer, position, &faults))
    }

    /// Returns a range of the file whatever faults the disk has, or `None` if the file is shorter.
    pub(crate) fn peek(&self, position: u64, length: u64) -> Option<Vec<u8>> {
        let range = position as usize..(position + length) as usize;
        lock(&self.contents).written().get(range).map(<[u8]>::to_vec)
    }

    /// Waits for the device's read latency without blocking the node's other tasks.
    pub(crate) async fn load(&self) -> io::Result<()> {
        check_alive()?;
        crate::time::sleep(self.device_latency()).await;
        self.disk.wait_while_hung().await
    }

    fn device_latency(&self) -> Duration {
        Duration::from_millis(between(self.disk.draw(DiskDraw::SlowReadTime, lock(&self.contents).key), 5, 100))
    }

    fn copy(&self, buffer: &mut [u8], position: u64, faults: &DiskFaults) -> io::Result<usize> {
        let contents = lock(&self.contents);
        if self.disk.should_inject(DiskDraw::Read, contents.key, faults.read_error) {
            return self.disk.fail_with(EIO);
        }
        let written = contents.written();
        let start = usize::try_from(position).map_or(written.len(), |position| position.min(written.len()));
        let count = buffer.len().min(written.len() - start);
        buffer[..count].copy_from_slice(&written[start..start + count]);
        Ok(count)
    }

    pub(crate) fn is_removed(&self) -> bool {
        let root = lock(&self.disk.state).root.clone();
        !self.is_in(&root)
    }

    fn is_in(&self, inode: &Inode) -> bool {
        match inode {
            Inode::File(contents) => Arc::ptr_eq(contents, &self.contents),
            Inode::Directory(directory) => lock(directory).names.values().any(|entry| self.is_in(entry)),
        }
    }

    pub(crate) fn modified(&self) -> io::Result<i64> {
        check_alive()?;
        Ok(lock(&self.contents).modified)
    }

    pub(crate) fn set_modified(&self, millis: i64) -> io::Result<()> {
        check_alive()?;
        lock(&self.contents).modified = millis;
        Ok(())
    }

    pub(crate) fn len(&self) -> io::Result<u64> {
        check_alive()?;
        Ok(*lock(&self.length))
    }

    pub(crate) fn truncate(&self, to: u64) -> io::Result<()> {
        self.disk.check()?;
        let mut length = lock(&self.length);
        lock(&self.contents).truncate(to as usize);
        *length = to;
        Ok(())
    }

    pub(crate) async fn write_and_sync(&self, data: &[u8], position: u64) -> io::Result<()> {
        self.disk.wait_while_hung().await?;
        self.write_at(data, position)?;
        self.sync(self.begin_sync()).await
    }

    /// Starts a sync that covers all earlier writes.
    pub(crate) fn begin_sync(&self) -> io::Result<SyncToken> {
        self.disk.check()?;
        Ok(lock(&self.contents).begin_sync())
    }

    /// # Panics
    /// Panics if this sync succeeds after an earlier one failed with no caller waiting. The caller would treat the
    /// success as proof of durability although data was lost.
    pub(crate) async fn sync(&self, token: io::Result<SyncToken>) -> io::Result<()> {
        let guard = SyncGuard { file: self, token: Some(token?) };
        let process = check_alive()?;
        let file = lock(&self.contents).key;
        self.disk.wait_for_sync(process, file).await?;
        check_alive()?;
        let failed = guard.end();
        assert!(
            failed || !lock(&self.contents).has_unreported_error,
            "sync succeeded after an earlier sync failure was not reported"
        );
        if failed { self.disk.fail_with(EIO) } else { Ok(()) }
    }
}

/// Models that the kernel continues a sync whose future is dropped. If that sync fails, the error reaches no caller.
struct SyncGuard<'a> {
    file: &'a SimFile,
    token: Option<SyncToken>,
}

impl SyncGuard<'_> {
    /// Completes the sync and returns whether it failed.
    fn end(mut self) -> bool {
        let SimFile { disk, contents, .. } = self.file;
        let faults = disk.faults();
        let file = lock(contents).key;
        let failed = faults.offline || disk.should_inject(DiskDraw::Sync, file, faults.sync_error);
        if let Some(token) = self.token.take() {
            lock(contents).end_sync(token, !failed);
        }
        failed
    }
}

impl Drop for SyncGuard<'_> {
    fn drop(&mut self) {
        let SimFile { disk, contents, .. } = self.file;
        let Some(token) = self.token.take().filter(|_| check_alive().is_ok()) else { return };
        let faults = disk.faults();
        let file = lock(contents).key;
        if disk.should_inject(DiskDraw::Sync, file, faults.sync_error) {
            let contents = &mut *lock(contents);
            contents.end_sync(token, false);
            contents.has_unreported_error = true;
        }
    }
}
