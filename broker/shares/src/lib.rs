//! The state machines of share groups (KIP-932), in which the members read the same partitions, and the leader lends each
//! record to one of them for a limited time. The membership of such a group is in the crate `groups`.
//!
//! This crate does no I/O. Requests and the time go in; records, writes and responses come out.

pub mod partition;
pub mod record;
pub mod sessions;
pub mod shard;
pub mod state;
pub mod state_requests;
