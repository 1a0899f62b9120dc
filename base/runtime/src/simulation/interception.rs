//! The guard against third-party code that reads the clock, draws entropy or starts a thread.
//!
//! With `--cfg madsim`, as in our own builds, madsim intercepts those calls of the C library. Without the flag, as after
//! `cargo install`, nothing does. A seed must give the same run either way, so no event may depend on such a call.

use std::{cell::Cell, time::Duration};

/// Calls `run` in a context in which the C library's clock, entropy and threads depend on the seed.
#[cfg(madsim)]
pub(super) fn intercept<T>(seed: u64, run: impl FnOnce() -> T) -> T {
    // madsim's executor runs a single task that never yields: this crate's executor.
    madsim::runtime::Runtime::with_seed_and_config(seed, madsim::Config::default()).block_on(async move { run() })
}

#[cfg(not(madsim))]
pub(super) fn intercept<T>(_seed: u64, run: impl FnOnce() -> T) -> T {
    run()
}

/// The C library's clock, within [`intercept`].
#[derive(Default)]
pub(super) struct SystemClock {
    /// The virtual time to which it was last advanced, in nanoseconds.
    now: Cell<u64>,
}

impl SystemClock {
    pub(super) fn advance_to(&self, now: u64) {
        let behind = Duration::from_nanos(now - self.now.replace(now));
        if !behind.is_zero() {
            #[cfg(madsim)]
            madsim::time::TimeHandle::current().advance(behind);
        }
    }
}
