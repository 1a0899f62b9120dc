//! The standard library, with threads that shuttle schedules and a virtual clock.

pub mod sync;
pub mod thread;
pub mod time;

pub use std::*;
