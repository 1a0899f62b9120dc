//! Pure. The configuration by which one broker coordinates groups.

use crate::ledger::Ledger;
use metadata::{
    config::{BrokerKey, GroupKey, broker_keys, group_keys},
    image::Image,
};
use protocol::ids::BrokerId;
use std::{ops::RangeInclusive, time::Duration};

/// A broker's value of a key that each group can override within limits, in milliseconds.
pub(super) struct GroupSetting {
    key: GroupKey<Duration>,
    default_ms: u64,
    min_ms: u64,
    max_ms: u64,
}

impl GroupSetting {
    /// Returns the value for a group. An override outside this broker's limits counts as the limit (`GroupConfig.evaluate`).
    pub fn of(&self, image: &Image, group: &str) -> u64 {
        match image.configs.of_group(group, self.key.in_millis()) {
            None => self.default_ms,
            Some(value_ms) if value_ms < self.min_ms => self.min_ms,
            Some(value_ms) => value_ms.min(self.max_ms),
        }
    }
}

pub(super) struct Settings {
    pub initial_delay_ms: u64,
    /// The session timeouts that a classic member may ask for.
    pub classic_sessions_ms: RangeInclusive<i64>,
    pub classic_size_max: usize,
    pub consumer_size_max: usize,
    /// The most that the members of a classic group may take up in its record.
    pub record_bytes_max: usize,
    pub may_upgrade: bool,
    pub may_downgrade: bool,
    pub assignors: Vec<String>,
    pub session_timeout: GroupSetting,
    pub share_session_timeout: GroupSetting,
    pub streams_session_timeout: GroupSetting,
    pub heartbeat_interval: GroupSetting,
    pub assignment_interval: GroupSetting,
}

impl Settings {
    pub fn new(ledger: &Ledger, image: &Image, node: BrokerId) -> Self {
        use broker_keys::*;
        let configs = ledger.configs();
        let millis = |key: BrokerKey<Duration>| configs.broker_value_in(image, node, key.in_millis());
        let policy = configs.broker_value_in(image, node, GROUP_CONSUMER_MIGRATION_POLICY).to_lowercase();
        let segment_bytes = configs.broker_value_in(image, node, OFFSETS_TOPIC_SEGMENT_BYTES).unsigned_abs() as usize;
        let session_min_ms = configs.broker_value_in(image, node, GROUP_MIN_SESSION_TIMEOUT_MS.as_number());
        let session_max_ms = configs.broker_value_in(image, node, GROUP_MAX_SESSION_TIMEOUT_MS.as_number());

        Self {
            initial_delay_ms: millis(GROUP_INITIAL_REBALANCE_DELAY_MS),
            classic_sessions_ms: session_min_ms..=session_max_ms,
            classic_size_max: configs.broker_value_in(image, node, GROUP_MAX_SIZE),
            consumer_size_max: configs.broker_value_in(image, node, GROUP_CONSUMER_MAX_SIZE),
            record_bytes_max: segment_bytes / 4 * 3,
            may_upgrade: policy == "bidirectional" || policy == "upgrade",
            may_downgrade: policy == "bidirectional" || policy == "downgrade",
            assignors: configs.broker_value_in(image, node, GROUP_CONSUMER_ASSIGNORS),
            session_timeout: GroupSetting {
                key: group_keys::CONSUMER_SESSION_TIMEOUT_MS,
                default_ms: millis(GROUP_CONSUMER_SESSION_TIMEOUT_MS),
                min_ms: millis(GROUP_CONSUMER_MIN_SESSION_TIMEOUT_MS),
                max_ms: millis(GROUP_CONSUMER_MAX_SESSION_TIMEOUT_MS),
            },
            share_session_timeout: GroupSetting {
                key: group_keys::SHARE_SESSION_TIMEOUT_MS,
                default_ms: millis(GROUP_SHARE_SESSION_TIMEOUT_MS),
                min_ms: millis(GROUP_SHARE_MIN_SESSION_TIMEOUT_MS),
                max_ms: millis(GROUP_SHARE_MAX_SESSION_TIMEOUT_MS),
            },
            streams_session_timeout: GroupSetting {
                key: group_keys::STREAMS_SESSION_TIMEOUT_MS,
                default_ms: millis(GROUP_STREAMS_SESSION_TIMEOUT_MS),
                min_ms: millis(GROUP_STREAMS_MIN_SESSION_TIMEOUT_MS),
                max_ms: millis(GROUP_STREAMS_MAX_SESSION_TIMEOUT_MS),
            },
            heartbeat_interval: GroupSetting {
                key: group_keys::CONSUMER_HEARTBEAT_INTERVAL_MS,
                default_ms: millis(GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS),
                min_ms: millis(GROUP_CONSUMER_MIN_HEARTBEAT_INTERVAL_MS),
                max_ms: millis(GROUP_CONSUMER_MAX_HEARTBEAT_INTERVAL_MS),
            },
            assignment_interval: GroupSetting {
                key: group_keys::CONSUMER_ASSIGNMENT_INTERVAL_MS,
                default_ms: millis(GROUP_CONSUMER_ASSIGNMENT_INTERVAL_MS),
                min_ms: millis(GROUP_CONSUMER_MIN_ASSIGNMENT_INTERVAL_MS),
                max_ms: millis(GROUP_CONSUMER_MAX_ASSIGNMENT_INTERVAL_MS),
            },
        }
    }
}
