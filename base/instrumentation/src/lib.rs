//! Instrumentation for simulation testing: coverage points, marks, rare behavior injection, mutants and events.
//!
//! This crate does no I/O and depends on no executor, so a pure state machine can use it. The simulator installs its
//! hooks on the thread of a run. On any other thread, coverage points do nothing and `buggify!` never fires. A build
//! without the feature `simulation` keeps only the events. `runtime` re-exports the macros and, in `runtime::observe`, the rest.

mod digest;
mod event;
mod macros;

#[cfg(feature = "simulation")]
pub mod auto;
#[cfg(feature = "simulation")]
pub mod hooks;
#[cfg(feature = "simulation")]
pub mod sites;

pub use ::macros::mutant;
#[cfg(feature = "auto-mutants")]
pub use ::macros::mutate;
pub use digest::{Digest, fold, name_hash};
pub use event::{Event, emit, is_observed, set_process_sink};

/// Whether to make the assertions that are too costly for a production server. The development build and the simulator
/// make them.
pub const COSTLY_CHECKS: bool = cfg!(feature = "simulation");

#[cfg(feature = "simulation")]
#[doc(hidden)]
pub use linkme as __linkme;
