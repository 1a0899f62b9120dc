//! An open file of a simulated disk: reading, writing, and what a sync makes durable.

use super::contents::SyncBegun;
use super::faults::{Faults, Luck};
use super::{EIO, ENOSPC, File, hold};
use crate::simulation::{between, check_alive, count_fault, local_wall, stall};
use std::cell::Cell;
use std::io;
use std::time::Duration;

thread_local! {
    static IS_ALL_CACHED: Cell<bool> = const { Cell::new(false) };
}

/// Runs reads that do not hold up their node: a real node has other threads for them.
pub(crate) fn as_if_cached<T>(reads: impl FnOnce() -> T) -> T {
    let before = IS_ALL_CACHED.replace(true);
    let result = reads();
    IS_ALL_CACHED.set(before);
    result
}

impl File {
    pub(crate) fn append(&self, data: &[u8]) -> io::Result<u64> {
        let mut length = hold(&self.length);
        self.write(data, *length)?;
        *length += data.len() as u64;
        Ok(*length - data.len() as u64)
    }

    pub(crate) fn write_at(&self, data: &[u8], position: u64) -> io::Result<()> {
        let mut length = hold(&self.length);
        self.write(data, position)?;
        *length = (*length).max(position + data.len() as u64);
        Ok(())
    }

    fn write(&self, data: &[u8], position: u64) -> io::Result<()> {
        let (here, faults) = self.disk.check()?;
        let contents = &mut *hold(&self.contents);
        let file = contents.key;
        contents.modified = local_wall(here);
        if faults.no_space {
            count_fault("disk full");
            return self.disk.refuse(ENOSPC);
        }
        if self.disk.strikes(Luck::Append, file, faults.append_error) {
            return self.disk.refuse(EIO);
        }
        if self.disk.strikes(Luck::SlowAppend, file, faults.slow_append) {
            // A blocked write holds its thread: the whole node stands still, bytes sent later in this poll included.
            let millis = between(self.disk.draw(Luck::SlowAppendTime, file), 20, 1000);
            stall(here.node, Duration::from_millis(millis));
        }
        if self.disk.strikes(Luck::ShortWrite, file, faults.short_write) {
            let part = self.disk.draw(Luck::ShortWriteLength, file) as usize % data.len().max(1);
            contents.write(position as usize, &data[..part]);
            return self.disk.refuse(EIO);
        }
        contents.write(position as usize, data);
        Ok(())
    }

    pub(crate) fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.read_cached(buffer, position).unwrap_or_else(|| {
            let (here, faults) = self.disk.check()?;
            stall(here.node, self.device_latency());
            self.copy(buffer, position, &faults)
        })
    }

    /// As [`Self::read_at`]; `None` where that would wait for the device.
    pub(crate) fn read_cached(&self, buffer: &mut [u8], position: u64) -> Option<io::Result<usize>> {
        let faults = match self.disk.check() {
            Ok((_, faults)) => faults,
            Err(error) => return Some(Err(error)),
        };
        let is_miss =
            !IS_ALL_CACHED.get() && self.disk.strikes(Luck::SlowRead, hold(&self.contents).key, faults.slow_read);
        (!is_miss).then(|| self.copy(buffer, position, &faults))
    }

    /// Waits for the device, while the rest of the node goes on.
    pub(crate) async fn load(&self) -> io::Result<()> {
        check_alive()?;
        crate::time::sleep(self.device_latency()).await;
        Ok(())
    }

    fn device_latency(&self) -> Duration {
        Duration::from_millis(between(self.disk.draw(Luck::SlowReadTime, hold(&self.contents).key), 5, 100))
    }

    fn copy(&self, buffer: &mut [u8], position: u64, faults: &Faults) -> io::Result<usize> {
        let contents = hold(&self.contents);
        if self.disk.strikes(Luck::Read, contents.key, faults.read_error) {
            return self.disk.refuse(EIO);
        }
        let written = contents.written();
        let start = usize::try_from(position).map_or(written.len(), |position| position.min(written.len()));
        let count = buffer.len().min(written.len() - start);
        buffer[..count].copy_from_slice(&written[start..start + count]);
        Ok(count)
    }

    pub(crate) fn modified(&self) -> io::Result<i64> {
        check_alive()?;
        Ok(hold(&self.contents).modified)
    }

    pub(crate) fn set_modified(&self, millis: i64) -> io::Result<()> {
        check_alive()?;
        hold(&self.contents).modified = millis;
        Ok(())
    }

    pub(crate) fn len(&self) -> io::Result<u64> {
        check_alive()?;
        Ok(*hold(&self.length))
    }

    pub(crate) fn truncate(&self, to: u64) -> io::Result<()> {
        self.disk.check()?;
        let mut length = hold(&self.length);
        hold(&self.contents).truncate(to as usize);
        *length = to;
        Ok(())
    }

    /// A sync covers what was written until this call.
    pub(crate) fn begin_sync(&self) -> io::Result<SyncBegun> {
        self.disk.check()?;
        Ok(hold(&self.contents).begin_sync())
    }

    /// # Panics
    /// When an earlier sync of the file failed whose caller had gone: whoever takes this one's success for proof has lost bytes, and
    /// does not know.
    pub(crate) async fn sync(&self, begun: io::Result<SyncBegun>) -> io::Result<()> {
        let awaited = Awaited { file: self, begun: Some(begun?) };
        let here = check_alive()?;
        let file = hold(&self.contents).key;
        self.disk.takes_its_time(here, file).await;
        check_alive()?;
        let failed = awaited.end();
        assert!(failed || !hold(&self.contents).failed_unheard, "a sync succeeds after one that failed unheard");
        if failed { self.disk.refuse(EIO) } else { Ok(()) }
    }
}

/// A sync that goes on when nobody awaits it any more, as in the kernel: then nobody hears whether it failed.
struct Awaited<'a> {
    file: &'a File,
    begun: Option<SyncBegun>,
}

impl Awaited<'_> {
    /// Answers whether it failed.
    fn end(mut self) -> bool {
        let File { disk, contents, .. } = self.file;
        let (faults, file) = (disk.faults(), hold(contents).key);
        let failed = faults.offline || disk.strikes(Luck::Sync, file, faults.sync_error);
        if let Some(begun) = self.begun.take() {
            hold(contents).end_sync(begun, !failed);
        }
        failed
    }
}

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        let File { disk, contents, .. } = self.file;
        let Some(begun) = self.begun.take().filter(|_| check_alive().is_ok()) else { return };
        let (faults, file) = (disk.faults(), hold(contents).key);
        if disk.strikes(Luck::Sync, file, faults.sync_error) {
            let contents = &mut *hold(contents);
            contents.end_sync(begun, false);
            contents.failed_unheard = true;
        }
    }
}
