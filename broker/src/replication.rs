//! Replication: followers fetch from leaders, and leaders propose ISR changes to the controller.
//!
//! The decisions are made in pure modules: [`truncation`] chooses the truncation offset, and `partition::isr` the ISR.
//! `partitions` drives this module as it applies metadata changes.

pub mod assignments;
pub mod fetcher;
pub mod fetchers;
pub mod isr_updates;
pub mod log_info;
pub mod session;
pub mod truncation;
