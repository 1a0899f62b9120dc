//! A simulated disk that hangs: see `base/runtime/src/disk/health.rs`.

use super::SimDisk;
use crate::{
    disk::timeout_error,
    lock,
    simulation::{count_fault, current_process, now_ns, sleep_until_ns},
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

    /// Waits until the disk does not hang, or fails once it has timed out.
    pub(crate) async fn wait_while_hung(&self) -> io::Result<()> {
        while self.faults().hung && !self.has_timed_out() {
            sleep_until_ns(now_ns() + TICK_NS).await;
        }
        if self.has_timed_out() { Err(timeout_error()) } else { Ok(()) }
    }
}
