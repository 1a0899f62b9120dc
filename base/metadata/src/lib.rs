//! Pure. Cluster metadata: metadata log records ([`record`]), the resulting state ([`image`]), record replay
//! ([`delta`]), configuration definitions ([`config`]), and the events of a controller ([`event`]).
//!
//! The active controller generates the records, and every node applies them in the same order to build the same image.
//! This crate uses no clock, disk or network.

pub mod config;
pub mod delta;
pub mod event;
pub mod image;
pub mod record;
