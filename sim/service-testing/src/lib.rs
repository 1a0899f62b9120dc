//! Tests a user's own Kafka program: runs it unmodified, injects faults at its requests, judges its output, and
//! explains a failure.
//!
//! ```text
//!  service ── real socket ──> host ── events ──> harness ── proxy ──> brokers, simulated or real
//!  processes <── signals ──── host <─ commands ─ harness <── steps ── timeline
//! ```
//!
//! The [`Host`] owns what cannot be simulated: processes, sockets and the wall clock. It decides nothing. The
//! [`Harness`] writes the input, runs the proxy and judges the output, and uses only `runtime`. Inside the simulator,
//! all that it learns from the host passes the `gateway`, which records it. A [`Recording`] therefore replays the
//! cluster, the faults and the verdict exactly, without the service.
//!
//! [`jobs`] runs services in child processes, for the [`sweep`] of the faults that [`search`] plans, and to
//! [`minimize`] a failure with the candidates of [`shrink`].

mod database;
mod explanation;
mod gateway;
mod harness;
mod host;
mod http;
mod input;
pub mod jobs;
mod journal;
mod made_ids;
pub mod minimize;
mod obstacle;
mod oracle;
mod overlap;
mod record_schemas;
mod run;
pub mod search;
pub mod shrink;
pub mod sweep;

pub use explanation::place;
pub use gateway::Recording;
pub use harness::Harness;
pub use host::{Host, HostLink};
pub use input::is_made_up;
pub use overlap::Overlap;
pub use run::{LiveFiles, attach_output, keep_output, replay, run_live, with_short_waits};
