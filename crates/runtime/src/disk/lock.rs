//! A lock that is held during calls on a disk, and whose holder may therefore never release it.

use super::Disk;
use crate::sync::{Lock, LockGuard, LockRank};
use std::{
    cell::Cell,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

thread_local! {
    /// Inside [`DiskLock::unless_stalled`], whether a lock has given up.
    static HAS_GIVEN_UP: Cell<Option<bool>> = const { Cell::new(None) };
}

/// A [`Lock`] for state that is stored on a disk. No caller waits for it longer than the disk's timeout: if the holder
/// is still blocked then, a *stand-in* takes the place of the value for good. The stand-in should behave as the value
/// does after a disk failure.
pub struct DiskLock<T> {
    rank: LockRank,
    value: Lock<T>,
    disk: Lock<Disk>,
    is_replaced: AtomicBool,
    stand_in: OnceLock<Box<Lock<T>>>,
    new_stand_in: Box<dyn Fn() -> T + Send + Sync>,
    before_release: fn(&mut T),
}

impl<T> DiskLock<T> {
    /// Creates a lock of this rank. `new_stand_in` is called at most once.
    pub fn new(rank: LockRank, disk: Disk, value: T, new_stand_in: impl Fn() -> T + Send + Sync + 'static) -> Self {
        Self {
            rank,
            value: Lock::new(rank, value),
            disk: Lock::new(LockRank::Innermost, disk),
            is_replaced: AtomicBool::new(false),
            stand_in: OnceLock::new(),
            new_stand_in: Box::new(new_stand_in),
            before_release: |_| {},
        }
    }

    /// Makes every holder of the lock call `hook` with the value before it releases the lock, so that the hook sees
    /// each change.
    pub fn with_release_hook(self, hook: fn(&mut T)) -> Self {
        Self { before_release: hook, ..self }
    }

    /// Acquires the lock of the value or of its stand-in.
    #[track_caller]
    pub fn lock(&self) -> LockGuard<'_, T> {
        if !self.is_replaced.load(Ordering::Acquire)
            && let Some(value) = self.value.lock_unless(|| self.gives_up())
        {
            return value.with_release_hook(self.before_release);
        }
        if self.disk.lock().has_timed_out() {
            self.is_replaced.store(true, Ordering::Release);
        } else {
            HAS_GIVEN_UP.set(HAS_GIVEN_UP.get().map(|_| true));
        }
        self.stand_in.get_or_init(|| Box::new(Lock::new(self.rank, (self.new_stand_in)()))).lock()
    }

    fn gives_up(&self) -> bool {
        let disk = self.disk.lock();
        disk.has_timed_out() || HAS_GIVEN_UP.get().is_some() && disk.is_stalled()
    }

    /// Runs `work`, which takes this lock, for a caller that must not wait for the disk. Returns `None` if the disk is
    /// stalled, or stalls while `work` waits for the lock. In the second case `work` runs on with the stand-in, and its
    /// result is discarded.
    pub fn unless_stalled<R>(&self, work: impl FnOnce() -> R) -> Option<R> {
        if self.disk.lock().is_stalled() {
            return None;
        }
        let outer = HAS_GIVEN_UP.replace(Some(false));
        let result = work();
        (HAS_GIVEN_UP.replace(outer) != Some(true)).then_some(result)
    }

    /// Returns the disk that stores the value.
    pub fn disk(&self) -> Disk {
        self.disk.lock().clone()
    }

    /// Records that the value has moved to another disk. The caller holds the lock.
    pub fn set_disk(&self, disk: Disk) {
        *self.disk.lock() = disk;
    }
}
