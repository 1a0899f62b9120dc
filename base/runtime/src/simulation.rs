//! The deterministic simulator: nodes with their clocks, network and disks, all run on one thread from one seed.
//!
//! Each simulation runs on one OS thread. The executor, clock and network are implemented here. A thread-local holds
//! the node and incarnation of the running code; the rest of this crate calls [`current_process`] to choose
//! between the simulation and the operating system.
//!
//! **All randomness is keyed.** There is no shared generator. Each delay, fault, wake-up latency and random number of a
//! program is a pseudo-random function of the seed, the purpose, the entity concerned and the number of earlier draws
//! with that key. An additional draw, task or message therefore affects only the events that it causes.
//!
//! A scenario drives the simulation from the [`HARNESS`] node, which never crashes: it adds nodes, starts programs on
//! them and injects faults. The simulator is independent of the programs that it runs.
//!
//! Simulated code must not use anything that differs between runs: `std::{time, thread, fs, net}`,
//! `tokio::sync::watch`, an unbiased `select!`, iteration in hash order, or a static that outlives a run. `clippy.toml`
//! bans the types and methods concerned, and `tests/tidy` the macro. A handle to a simulated socket, file or
//! timer is an id; the simulation holds its state.

pub mod allocation;
pub mod canaries;
mod clock;
mod context;
pub mod disk;
pub mod dns;
mod errors;
mod executor;
mod hold;
mod interception;
pub mod net;
mod nodes;
pub mod objects;
mod random;
mod run;
mod trace;

pub use crate::observe::{Event, EventEnvelope, NodeId};
pub use clock::{Timer, now_ns, set_clock, sleep_until_ns};
pub(crate) use clock::{local_now, local_wall};
pub(crate) use context::process_local;
pub use context::{ProcessId, check_alive, current_process};
pub(crate) use executor::{SimJoinHandle, spawn};
pub(crate) use hold::injected_delay;
pub use hold::{MessageCounts, hold, message_counts};
pub use instrumentation::hooks::with_mutant;
pub use nodes::{
    CrashKind, add_node, crash, earliest_send_time, incarnation_of, is_alive, is_paused, is_running, name_of, pause,
    resume, set_slowness, stall, start,
};
pub(crate) use random::program_draw;
pub use random::{between, buggify, chance, count_fault, draw, end_buggify, fault_count, prf, watch_coverage};
pub use run::{SimFailure, SimOptions, SimOutcome, run};
pub use trace::subscribe;
pub(crate) use trace::{is_inspected, show};

/// The node that runs the scenario. It never crashes, its clock has no skew, and its incarnation is zero.
pub const HARNESS: NodeId = NodeId(0);
