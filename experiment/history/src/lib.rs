//! The client history: what clients asked of a cluster, and what they were told.
//!
//! The [`clients`] emit each operation and its result as an [`event`]. [`transactions`] checks those events for
//! anomalies, and [`outcomes`] measures loss and outages. Nothing here looks inside a broker, so
//! the simulator and `gregor verify` use the same code, and it applies to any Kafka cluster.

pub mod clients;
pub mod event;
pub mod outcomes;
pub mod transactions;
