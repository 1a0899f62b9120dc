//! The runtime abstraction: time, tasks, network, disk, randomness and events, either real or simulated.
//!
//! Each function checks a thread-local to find out whether its caller is a task of a simulated node. If so, it acts on
//! the simulation; otherwise it uses tokio and the operating system. The types are small enums with a real and a
//! simulated variant, so callers need no type parameter, and the production server and the simulated cluster run the
//! same source. Only a build with the feature `simulation` has the simulated variants.
//!
//! This crate contains nothing specific to Kafka and depends on no gregor crate but `instrumentation`. The other crates
//! do their I/O through it.

// This crate wraps the APIs that clippy.toml forbids in the other crates.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

/// Matches on an enum with `Real` and `Simulated` variants. The second arm is compiled only with the simulator.
macro_rules! either {
    ($value:expr, $kind:ident, $real:pat => $on_real:expr, $simulated:pat => $on_simulated:expr $(,)?) => {
        match $value {
            $kind::Real($real) => $on_real,
            #[cfg(feature = "simulation")]
            $kind::Simulated($simulated) => $on_simulated,
        }
    };
}

mod select;

pub mod descriptors;
pub mod disk;
pub mod fatal;
pub mod histogram;
pub mod hold;
pub mod http;
pub mod log_writer;
pub mod net;
#[cfg(feature = "objects")]
pub mod objects;
pub mod observe;
pub mod process;
#[cfg(feature = "raft")]
pub mod raft;
pub mod rand;
pub mod sync;
pub mod task;
pub mod text;
pub mod time;

#[cfg(feature = "simulation")]
pub mod simulation;

pub use instrumentation::{COSTLY_CHECKS, buggify, mark, mutant, mutated, reachable, sometimes};

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Whether this build has the simulated variants, and with them the mutants and the coverage points.
pub const HAS_SIMULATION: bool = cfg!(feature = "simulation");

/// Locks a mutex, even if a thread panicked while holding it.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Items used by the expansions of this crate's macros; not public API.
#[doc(hidden)]
pub mod __private {
    pub use tokio::select as tokio_select;
}
