//! The Kafka wire protocol: framing, messages, record batches, error codes and id types.
//!
//! All functions in this crate are pure. It uses no clock, I/O or tasks, and depends on no other gregor crate.

pub mod acl;
pub mod address;
pub mod api;
pub mod compression;
pub mod coordinator;
pub mod cost;
pub mod error_code;
pub mod error_message;
pub mod fetch_response;
pub mod frame;
pub mod guard;
pub mod ids;
pub mod internal;
pub mod messages;
pub mod pattern;
pub mod quota;
pub mod record_batch;
pub mod security;
pub mod security_errors;
pub mod share;
pub mod topic_name;
pub mod transaction;
pub mod tree;
pub mod wording;
