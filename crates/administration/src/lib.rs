//! What an operator asks of a cluster, on top of the client: its [`health`], the lag and the offsets of its
//! [`consumer_groups`], its [`open_transactions`], and a search in its [`records`].
//!
//! The command line and the console both use it, and so give the same answers. It prints nothing, and works against
//! Apache Kafka too.

pub mod consumer_groups;
pub mod health;
pub mod open_transactions;
pub mod records;
