//! What gregor knows about Apache Kafka and its clients, and applies to a run of a scenario.
//!
//! [`differences`] lists where gregor behaves otherwise. [`questions`] decides whether Kafka might have done worse than a run.
//! [`advice`] proposes the changes of configuration that may reduce a harm.

pub mod advice;
pub mod differences;
pub mod questions;
