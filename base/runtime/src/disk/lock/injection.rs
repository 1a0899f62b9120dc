//! What a simulation does in place of a thread that is blocked on the disk while it holds a [`DiskLock`].
//!
//! | The disk | The lock |
//! |---|---|
//! | has the fault `throttled_write_ms` | is busy for that long after each write |
//! | has the fault `slow_write_ms` | makes each writer in turn wait for that long before its write |
//! | has the fault `stalled_lock` | may stall at any attempt to acquire it, even if the caller has just checked it |
//! | has timed out | is lost, with a chance of one half |
//!
//! A caller with [`Patience::UntilLost`] gets a busy or stalled lock at once, because a simulated call cannot block.

use super::{DiskLock, Patience};
use crate::{
    disk::{Backend, Disk},
    lock,
    simulation::disk::SimDisk,
    time::{self, Instant},
};
use std::{
    ops::Range,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

/// What has been injected into one lock.
pub(super) struct InjectedStalls {
    /// Spares a real server that is built with the simulator a look at its disk.
    is_simulated: bool,
    last_stall: Mutex<Option<Range<Instant>>>,
    has_drawn_loss: AtomicBool,
}

impl InjectedStalls {
    pub(super) fn new(disk: &Disk) -> Self {
        Self {
            is_simulated: simulated(disk).is_some(),
            last_stall: Mutex::new(None),
            has_drawn_loss: AtomicBool::new(false),
        }
    }

    /// Returns the age of the current stall. It ends early with the fault.
    pub(super) fn stalled_for(&self, disk: &Disk) -> Option<Duration> {
        let disk = simulated(disk)?;
        let stall = lock(&self.last_stall).clone()?;
        let lasts = time::now() < stall.end && disk.faults().stalled_lock > 0;
        lasts.then(|| stall.start.elapsed())
    }

    /// Returns whether the lock has worked for half as long as its last stall took. Stalls without such a pause would add
    /// up to a hung disk that no timeout detects.
    fn may_stall_again(&self) -> bool {
        let Some(stall) = lock(&self.last_stall).clone() else { return true };
        time::now() >= stall.end + (stall.end - stall.start) / 2
    }
}

impl<T> DiskLock<T> {
    /// May stall or lose the lock, ahead of an attempt to acquire it.
    pub(super) fn inject_stall(&self, patience: Patience) {
        if !self.injected.is_simulated {
            return;
        }
        let disk = self.disk.lock();
        let Some(faulty) = simulated(&disk) else { return };
        if faulty.has_timed_out() {
            let is_first_attempt = !self.injected.has_drawn_loss.swap(true, SeqCst);
            if is_first_attempt && faulty.draw_lock_loss() {
                self.is_lost.store(true, SeqCst);
            }
        } else if self.injected.stalled_for(&disk).is_some() {
            // On a real disk, the monitor does this for the callers of `timed_out_or`.
            faulty.changed().notify_waiters();
        } else if patience != Patience::UntilLost
            && self.injected.may_stall_again()
            && let Some(duration) = faulty.draw_lock_stall()
        {
            let now = time::now();
            *lock(&self.injected.last_stall) = Some(now..now + duration);
            crate::mark!("a replica stalls just as a task locks it");
        }
    }

    /// Returns the lock's disk if that is simulated and has slow writes.
    pub(super) fn disk_with_slow_writes(&self) -> Option<SimDisk> {
        if !self.injected.is_simulated {
            return None;
        }
        let disk = self.disk();
        let faulty = simulated(&disk)?;
        if faulty.faults().slow_write_ms > 0 { Some(faulty.clone()) } else { None }
    }

    /// Waits for the slow writes of earlier writers, and then for the caller's own.
    pub(super) async fn queue_for_slow_write(&self, disk: SimDisk) {
        let _first_in_queue = self.writers.lock().await;
        disk.wait_for_write().await;
    }

    /// Keeps the lock busy for as long as the write that has just ended would have taken.
    pub(super) fn inject_slow_write(&self) {
        if let Some(disk) = simulated(&self.disk.lock()) {
            let now = time::now();
            self.holds.record(now, now + Duration::from_millis(disk.faults().throttled_write_ms));
        }
    }
}

fn simulated(disk: &Disk) -> Option<&SimDisk> {
    match &disk.0 {
        Backend::Simulated(disk) => Some(disk),
        Backend::Real(_) => None,
    }
}
