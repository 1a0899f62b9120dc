//! The node's clocks, in the types that the state machines take.

use crate::expiry::ExpiryClock;
use protocol::ids::{MonotonicMillis, WallMillis};
use runtime::sync::{Lock, LockRank};

/// The clock by which records, producers and offsets expire: the wall clock without unconfirmed jumps.
pub struct SharedExpiryClock(Lock<ExpiryClock>);

impl Default for SharedExpiryClock {
    fn default() -> Self {
        let clock = Self(Lock::new(LockRank::ExpiryClock, ExpiryClock::default()));
        // Jumps are measured from the first reading, and the wall clock is most often stepped just after boot.
        clock.now();
        clock
    }
}

impl SharedExpiryClock {
    /// Returns the current time. Call it at least every few seconds.
    pub fn now(&self) -> WallMillis {
        self.0.lock().now(wall_now(), monotonic_now())
    }
}

/// Returns the node's monotonic time.
pub fn monotonic_now() -> MonotonicMillis {
    MonotonicMillis(runtime::time::now().as_millis())
}

/// Returns the node's wall-clock time.
pub fn wall_now() -> WallMillis {
    WallMillis(runtime::time::wall_now())
}
