//! Deterministic simulation testing: runs a whole cluster in one process from one seed, injects faults, and checks
//! invariants and assertions. It takes a scenario and a seed, and gives a recording and a verdict. The crate `analysis`
//! explains and shows those.
//!
//! The building blocks of scenarios are Rust, one per file: [`world::faults`], [`workloads`], [`invariants`].
//! Everything except [`world`], [`run`] and the workloads is plain code that is tested without a simulated cluster.

pub mod built_in;
mod clock;
pub mod external;
pub mod loading;
pub mod mutants;
pub mod operations;
pub mod recording;
pub mod run;
pub mod search;
pub mod workloads;
pub mod world;

pub use checker::{access, event, invariants, ledger, time};
pub use scenario;
