//! What an operator asks of a cluster, on top of the client: its [`health`], the lag and the offsets of its
//! [`consumer_groups`], its [`open_transactions`], a search in its [`records`], and a new [`placement`] of its
//! replicas. Its [`schema_registry`] client reads and writes records that have a schema.
//!
//! The command line and the console both use it, and so give the same answers. It prints nothing, and works against
//! Apache Kafka too.

pub mod changes;
pub mod config_values;
pub mod consumer_groups;
pub mod escaping;
pub mod health;
pub mod log_ranges;
pub mod open_transactions;
pub mod placement;
pub mod record_deletion;
pub mod records;
pub mod schema_registry;
pub mod shell;
pub mod text;
pub mod times;
