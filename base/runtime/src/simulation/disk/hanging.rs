//! A simulated disk that hangs: see `base/runtime/src/disk/health.rs`.

use super::{EIO, SimDisk, faults::DiskDraw};
use crate::{
    disk::timeout_error,
    lock,
    simulation::{count_fault, current_process, is_alive, now_ns, sleep_until_ns},
    sync::Notify,
};
use std::{io, time::Duration};

/// The interval at which a waiting operation checks whether the hang has ended, in nanoseconds.
const TICK_NS: u64 = 50_000_000;

impl SimDisk {
    pub(super) fn begin_hang(&self) {
        count_fault("disk hang");
        lock(&self.state).hung_at = now_ns();
        self.changed.notify_waiters();
    }

    /// Returns the start and the age of the current hang.
    pub(crate) fn hang(&self) -> Option<(u64, Duration)> {
        let state = lock(&self.state);
        state.faults.hung.then(|| (state.hung_at, Duration::from_nanos(now_ns() - state.hung_at)))
    }

    pub(crate) fn changed(&self) -> &Notify {
        &self.changed
    }

    /// Fails all further operations of the calling process.
    pub(crate) fn time_out(&self) {
        let mut state = lock(&self.state);
        state.timed_out_for = current_process();
        state.injected_errors += 1;
    }

    pub(crate) fn has_timed_out(&self) -> bool {
        lock(&self.state).timed_out_for.is_some_and(|process| current_process() == Some(process))
    }

    /// Returns whether the disk has timed out for a process that still runs.
    pub fn is_given_up(&self) -> bool {
        lock(&self.state).timed_out_for.is_some_and(is_alive)
    }

    /// Implements [`crate::disk::Disk::answers_again`]. No simulated call outlasts the timeout.
    pub(crate) fn answers_again(&self) -> io::Result<bool> {
        let faults = self.faults();
        if faults.offline && !faults.hung { self.fail_with(EIO) } else { Ok(!faults.hung) }
    }

    /// Draws whether a lock stalls now, and for how long: a power of two of milliseconds, so that most stalls are short.
    pub(crate) fn draw_lock_stall(&self) -> Option<Duration> {
        if !self.should_inject(DiskDraw::LockStall, 0, self.faults().stalled_lock) {
            return None;
        }
        let exponent = self.draw(DiskDraw::LockStallTime, 0) % 13;
        Some(Duration::from_millis(1 << exponent))
    }

    /// Draws whether a write is slow, and if so waits until it is done or the fault has ended.
    pub(crate) async fn wait_for_write(&self) {
        let faults = self.faults();
        if !self.should_inject(DiskDraw::SlowAppend, 0, faults.slow_sync) {
            return;
        }
        let ends_at = now_ns() + faults.slow_write_ms * 1_000_000;
        while now_ns() < ends_at && self.faults().slow_write_ms > 0 {
            sleep_until_ns(ends_at.min(now_ns() + TICK_NS)).await;
        }
    }

    /// Draws whether a blocked call held a lock when the disk timed out.
    pub(crate) fn draw_lock_loss(&self) -> bool {
        self.should_inject(DiskDraw::LockLoss, 0, 500)
    }

    /// Waits until the disk does not hang, or fails once it has timed out.
    pub(crate) async fn wait_while_hung(&self) -> io::Result<()> {
        while self.faults().hung && !self.has_timed_out() {
            sleep_until_ns(now_ns() + TICK_NS).await;
        }
        if self.has_timed_out() { Err(timeout_error()) } else { Ok(()) }
    }
}
