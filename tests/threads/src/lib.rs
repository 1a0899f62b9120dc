//! The server's own source files, compiled against shuttle.
//!
//! Each module with a `#[path]` is such a file. The rest of this crate supplies what those files import from their
//! crates, under the same names.

// The included files import from these crates.
extern crate self as collections;
extern crate self as instrumentation;
extern crate self as protocol;
extern crate self as runtime;
extern crate self as storage;

/// Shadows the standard macro, whose values all of shuttle's threads would share.
macro_rules! thread_local {
    ($($(#[$doc:meta])* static $name:ident: $type:ty = const { $value:expr };)*) => {$(
        static $name: std::thread::LocalKey<$type> = {
            shuttle::thread_local!(static KEY: $type = $value);
            std::thread::LocalKey(&KEY)
        };
    )*};
}

/// `#[mutant]` expands to this. As in production, there are no mutants.
macro_rules! mutated {
    ($name:literal, $correct:expr, $mutant:expr) => {
        $correct
    };
}

#[path = "../../../base/runtime/src/fatal.rs"]
pub mod fatal;
#[path = "../../../base/runtime/src/select.rs"]
mod select;

pub mod disk;
pub mod partition;
pub mod sync;
pub mod task;

use macros::mutant;
use mutated;
use std::{
    collections::{BTreeMap as SortedMap, BTreeSet as SortedSet},
    sync::{Mutex, MutexGuard},
    time,
};

const COSTLY_CHECKS: bool = true;

/// The number of records in a log.
type Log = usize;

mod ids {
    pub type TopicPartition = u32;
}

mod __private {
    pub use tokio::select as tokio_select;
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap()
}
