//! The local replica of a partition: its state, its log and its delayed requests, behind one lock.
//!
//! Tasks share a [`Partition`], and lock it to get the [`Replica`]:
//!
//! ```text
//! let appended = partition.lock()?.append_as_leader(batch, &[header], Acks::All)?;
//! ```
//!
//! The lock is held for an append to the page cache or an index lookup, never for an fsync or across an await. Even so,
//! a hung disk can block its holder for ever. Acquiring it can therefore fail: see [`replica::stalls`].
//!
//! The modules have three layers, and none imports one that imports it:
//!
//! | Layer | Modules | What they do |
//! |---|---|---|
//! | Operations | [`replica`], with a file for each subject | Ask the rules, then read or write the log and wake requests |
//! | Parts | [`purgatory`], [`append_queue`], [`idle`], [`changes`], [`producer_limit`], [`config`], [`context`], `summary`, `remote_session` | Keep track of who waits for the replica, and of what it shares with others |
//! | Pure rules | [`state`], [`isr`], `transactions` | Decide on the role, the ISR and the high watermark |
//! | | [`activity`] | Decides what may happen to the log while it is flushed, copied or repaired |
//! | | [`acknowledgement`] | Decides when a producer gets its response |
//! | | [`update`], [`position`], [`rejection`] | Name the inputs and results of those decisions |
//!
//! A replica never contacts other brokers. The handlers, `replica_manager` and `replication` call it.

pub mod acknowledgement;
pub mod activity;
pub mod append_queue;
pub mod changes;
pub mod config;
pub mod context;
pub mod idle;
pub mod isr;
pub mod placeholder;
pub mod position;
pub mod producer_limit;
pub mod purgatory;
pub mod rejection;
mod remote_session;
pub mod replica;
pub mod state;
pub(crate) mod summary;
mod sync_schedule;
mod transactions;
pub mod update;

pub use replica::stalls::{STALL_POLL_INTERVAL, STALL_WAIT_MAX, storage_error};
pub use replica::{Partition, Replica};

#[cfg(test)]
pub(crate) mod tests;
