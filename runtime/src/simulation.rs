//! The simulated world: machines, their clocks, network and disks, all run on one thread from one seed.
//!
//! One world lives on one operating system thread. Its executor, clock and network are ours; madsim stands underneath
//! for what third-party code asks of the C library (the time, entropy, threads), so that those answers are the seed's
//! too. A thread-local says which node (and which life of it) the code being run belongs to; the rest of this crate asks
//! [`here`] and acts on the world or on the machine.
//!
//! **Everything that happens by chance is keyed.** There is no generator that all share: a delay, a fault, a wake-up's
//! latency, a program's random number is a pseudo-random function of the seed, the purpose, whom it concerns, and how
//! many of that kind came before. So one draw more, one task more, one message more in one place moves nothing anywhere
//! else but by what it causes.
//!
//! A scenario drives the world from the [`HARNESS`] node, which never crashes: it adds nodes, starts programs in them,
//! and breaks things. Nothing here knows what the programs do.

pub mod canaries;
mod clock;
mod context;
pub mod disk;
mod executor;
mod hold;
pub mod net;
mod nodes;
mod random;
mod run;
mod trace;

pub use crate::observe::{Event, EventEnvelope, NodeId};
pub use clock::{Timer, now_ns, set_clock, sleep_until_ns};
pub(crate) use clock::{local_now, local_wall};
pub use context::{ProcessId, check_alive, current_process, seed};
pub(crate) use executor::{SimJoinHandle, spawn};
pub use hold::hold;
pub(crate) use hold::injected_delay;
pub use nodes::{
    CrashKind, add_node, crash, earliest_send_time, incarnation_of, is_alive, is_client, is_paused, is_running,
    mark_client, name_of, nodes, pause, resume, set_slowness, stall, start,
};
pub use random::{between, buggify, chance, count_fault, draw, end_buggify, prf, with_mutant};
pub(crate) use random::{count_diverged, count_reached, is_mutant_enabled, program_draw};
pub use run::{SimFailure, SimOptions, SimOutcome, run};
pub(crate) use trace::emit;
pub use trace::subscribe;

/// The scenario's own node: it never crashes, its clock is right, and its life is number zero.
pub const HARNESS: NodeId = NodeId(0);
