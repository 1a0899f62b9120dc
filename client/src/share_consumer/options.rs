//! The configuration of a share consumer.

use crate::ConsumerOptions;
use std::{sync::Arc, time::Duration};

/// How records are acknowledged (`share.acknowledgement.mode`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AcknowledgementMode {
    /// A poll or a commit accepts all records of the last poll.
    #[default]
    Implicit,
    /// The application acknowledges each record before it polls again.
    Explicit,
}

/// How many records a fetch acquires (`share.acquire.mode`, KIP-1206). The discriminant is the value on the wire.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AcquireMode {
    /// The consumer fetches from all leaders at once, and each may exceed `max.poll.records` to finish a batch.
    #[default]
    BatchOptimized = 0,
    /// The consumer fetches from one leader at a time, and holds at most `max.poll.records`.
    RecordLimit = 1,
}

/// The share consumer configuration, with the defaults of the Java client.
#[derive(Clone, Debug)]
pub struct ShareConsumerOptions {
    /// The share group to join (`group.id`).
    pub group_id: Arc<str>,
    /// Whether the application acknowledges each record.
    pub acknowledgement_mode: AcknowledgementMode,
    /// Whether `max.poll.records` is a strict limit.
    pub acquire_mode: AcquireMode,
    /// The time without a poll after which the member leaves, until its next poll (`max.poll.interval.ms`).
    pub max_poll_interval: Duration,
    /// The sizes and timeouts of fetches. `group` and `max_partition_fetch_bytes` do not apply. The isolation level and
    /// the offset reset are configurations of the group: `share.isolation.level` and `share.auto.offset.reset`.
    pub consumer: ConsumerOptions,
}

impl ShareConsumerOptions {
    /// Returns the default options for a member of `group_id`.
    pub fn new(group_id: &str) -> Self {
        Self {
            group_id: group_id.into(),
            acknowledgement_mode: AcknowledgementMode::default(),
            acquire_mode: AcquireMode::default(),
            max_poll_interval: Duration::from_secs(300),
            consumer: ConsumerOptions::default(),
        }
    }
}
