//! The guard against third-party code that reads the clock, draws entropy or starts a thread.
//!
//! With `--cfg madsim`, as in our own builds, madsim intercepts those calls of the C library. Without the flag, as after
//! `cargo install`, nothing does. A seed must give the same run either way, so no event may depend on such a call.

pub(super) use implementation::{SystemClock, intercept};

#[cfg(madsim)]
mod implementation {
    use std::{cell::Cell, time::Duration};

    /// Calls `run` in a context in which the C library's clock, entropy and threads depend on the seed.
    pub(crate) fn intercept<T>(seed: u64, run: impl FnOnce() -> T) -> T {
        // madsim's executor runs a single task that never yields: this crate's executor.
        madsim::runtime::Runtime::with_seed_and_config(seed, madsim::Config::default()).block_on(async move { run() })
    }

    /// The C library's clock, within [`intercept`].
    pub(crate) struct SystemClock {
        handle: madsim::time::TimeHandle,
        /// The virtual time to which it was last advanced, in nanoseconds.
        now: Cell<u64>,
    }

    impl SystemClock {
        pub(crate) fn current() -> Self {
            Self { handle: madsim::time::TimeHandle::current(), now: Cell::new(0) }
        }

        pub(crate) fn advance_to(&self, now: u64) {
            let behind = now - self.now.replace(now);
            if behind > 0 {
                self.handle.advance(Duration::from_nanos(behind));
            }
        }
    }
}

#[cfg(not(madsim))]
mod implementation {
    pub(crate) fn intercept<T>(_seed: u64, run: impl FnOnce() -> T) -> T {
        run()
    }

    /// The host's clock, which virtual time does not move.
    pub(crate) struct SystemClock;

    impl SystemClock {
        pub(crate) fn current() -> Self {
            Self
        }

        #[allow(clippy::unused_self, reason = "the signature is that of the build with madsim")]
        pub(crate) fn advance_to(&self, _now: u64) {}
    }
}
