//! Deterministic simulation testing: runs a whole cluster in one process from one seed, injects faults, checks
//! invariants, and prints an event log.
//!
//! The building blocks of scenarios are written in Rust, one per file: [`faults`], [`workloads`], [`invariants`].
//! Everything except [`world`], [`run`] and the workloads is plain code that is tested without a simulated cluster.

pub mod access;
pub mod clients;
pub mod coverage;
pub mod delivery;
pub mod driver;
pub mod event;
pub mod event_log;
pub mod faults;
pub mod guide;
pub mod history;
pub mod invariants;
pub mod ledger;
pub mod liveness;
pub mod logs;
pub mod mutants;
pub mod observed;
pub mod operations;
pub mod recording;
pub mod report;
pub mod run;
pub mod scenario;
pub mod service;
pub mod shrink;
pub mod sorted_map;
mod stable_keys;
pub mod summary;
pub mod swarm;
pub mod timeline;
pub mod token;
pub mod transaction_history;
pub mod when;
pub mod workloads;
pub mod world;
