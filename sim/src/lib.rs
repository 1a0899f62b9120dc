//! Deterministic simulation testing: runs a whole cluster in one process from one seed, injects faults, checks
//! invariants, and prints an event log.
//!
//! The building blocks of scenarios are written in Rust, one per file: [`faults`], [`workloads`], [`invariants`].
//! Everything except [`world`], [`run`] and the workloads is plain code that is tested without a simulated cluster. The
//! simulator itself is compiled only with `--cfg madsim`.

#![cfg_attr(not(madsim), allow(unused))]

pub mod access;
pub mod clients;
#[cfg(madsim)]
pub mod coverage;
pub mod delivery;
#[cfg(madsim)]
pub mod driver;
pub mod event;
pub mod event_log;
#[cfg(madsim)]
pub mod faults;
#[cfg(madsim)]
pub mod guide;
pub mod history;
pub mod invariants;
pub mod ledger;
pub mod liveness;
#[cfg(madsim)]
pub mod logs;
pub mod mutants;
pub mod observed;
pub mod operations;
pub mod recording;
pub mod report;
#[cfg(madsim)]
pub mod run;
#[cfg(madsim)]
pub mod scenario;
#[cfg(madsim)]
pub mod service;
#[cfg(madsim)]
pub mod shrink;
pub mod sorted_map;
mod stable_keys;
pub mod summary;
#[cfg(madsim)]
pub mod swarm;
pub mod timeline;
#[cfg(madsim)]
pub mod token;
pub mod transaction_history;
#[cfg(madsim)]
pub mod when;
#[cfg(madsim)]
pub mod workloads;
#[cfg(madsim)]
pub mod world;

/// The digest of the source that this binary was built from.
pub const CODE_VERSION: &str = env!("GREGOR_CODE_VERSION");
