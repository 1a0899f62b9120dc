//! The real [`DiskLock`], on a disk that the test controls.

#[path = "../../../base/runtime/src/disk/holds.rs"]
mod holds;
// From here, rustfmt would not find the file's submodule for the simulator.
#[rustfmt::skip]
#[path = "../../../base/runtime/src/disk/lock.rs"]
mod lock;

pub(crate) use holds::LockHolds;
pub use lock::{DiskLock, Patience, Stalled};

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::{self, Duration},
};

mod health {
    pub const OVERDUE_AFTER_DEFAULT: super::Duration = super::Duration::from_millis(500);
}

/// The interval at which the disk's monitor wakes those who wait for a stall.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// A disk that answers until the test times it out. Only a long hold stalls a lock on it.
#[derive(Clone, Default)]
pub struct Disk {
    has_timed_out: Arc<AtomicBool>,
}

impl Disk {
    pub fn time_out(&self) {
        self.has_timed_out.store(true, SeqCst);
    }

    fn has_timed_out(&self) -> bool {
        self.has_timed_out.load(SeqCst)
    }

    fn stalled_for(&self) -> Option<Duration> {
        None
    }

    async fn timed_out_or(&self, gives_up: impl Fn() -> bool) {
        while !self.has_timed_out() && !gives_up() {
            time::sleep(CHECK_INTERVAL).await;
        }
    }
}
