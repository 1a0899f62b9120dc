//! Pure. The effective configuration of a streams group (KIP-1071).

use super::share::BoundedKey;
use super::{Properties, broker_keys, group_keys};
use crate::image::Image;
use collections::SortedSet;
use std::time::Duration;

/// The keys of a streams group that have a minimum and a maximum.
pub(super) const BOUNDED: [BoundedKey; 3] = [
    BoundedKey {
        key: group_keys::STREAMS_HEARTBEAT_INTERVAL_MS.as_number(),
        default: broker_keys::GROUP_STREAMS_HEARTBEAT_INTERVAL_MS.as_number(),
        min: broker_keys::GROUP_STREAMS_MIN_HEARTBEAT_INTERVAL_MS.as_number(),
        max: broker_keys::GROUP_STREAMS_MAX_HEARTBEAT_INTERVAL_MS.as_number(),
    },
    BoundedKey {
        key: group_keys::STREAMS_SESSION_TIMEOUT_MS.as_number(),
        default: broker_keys::GROUP_STREAMS_SESSION_TIMEOUT_MS.as_number(),
        min: broker_keys::GROUP_STREAMS_MIN_SESSION_TIMEOUT_MS.as_number(),
        max: broker_keys::GROUP_STREAMS_MAX_SESSION_TIMEOUT_MS.as_number(),
    },
    BoundedKey {
        key: group_keys::STREAMS_ASSIGNMENT_INTERVAL_MS.as_number(),
        default: broker_keys::GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS.as_number(),
        min: broker_keys::GROUP_STREAMS_MIN_ASSIGNMENT_INTERVAL_MS.as_number(),
        max: broker_keys::GROUP_STREAMS_MAX_ASSIGNMENT_INTERVAL_MS.as_number(),
    },
];

/// Checks the client tags that a broker key or a group key with this name lists.
pub(super) fn check_tags(name: &str, tags: &[String]) -> Result<(), String> {
    let distinct: SortedSet<&String> = tags.iter().collect();
    if distinct.len() == tags.len() { Ok(()) } else { Err(format!("{name} must not contain duplicate tag keys.")) }
}

/// The configuration of one streams group on one broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamsGroupConfig {
    /// The time without a heartbeat after which a member is removed.
    pub session_timeout: Duration,
    /// The heartbeat interval that members are given.
    pub heartbeat_interval: Duration,
    /// The minimum time between two assignments.
    pub assignment_interval: Duration,
    /// How long an empty group waits for further members.
    pub initial_rebalance_delay: Duration,
    /// How often members report the offsets of their state.
    pub task_offset_interval: Duration,
    /// The lag, in records, up to which members count a task as restored.
    pub acceptable_recovery_lag: i64,
    /// The number of standbys of each stateful task.
    pub standby_replicas: usize,
    /// The client tags that members should have.
    pub rack_aware_tags: Vec<String>,
}

impl StreamsGroupConfig {
    /// Resolves the configuration of a group, which need not exist.
    pub fn of(image: &Image, properties: &Properties, group_id: &str) -> Self {
        let [heartbeat_interval, session_timeout, assignment_interval] =
            BOUNDED.map(|bounded| Duration::from_millis(bounded.resolve(image, properties, group_id)));
        let configs = &image.configs;
        Self {
            session_timeout,
            heartbeat_interval,
            assignment_interval,
            initial_rebalance_delay: configs
                .of_group(group_id, group_keys::STREAMS_INITIAL_REBALANCE_DELAY_MS)
                .unwrap_or_else(|| properties.value(broker_keys::GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS)),
            task_offset_interval: configs
                .of_group(group_id, group_keys::STREAMS_TASK_OFFSET_INTERVAL_MS)
                .unwrap_or_else(|| properties.value(broker_keys::GROUP_STREAMS_TASK_OFFSET_INTERVAL_MS))
                .max(properties.value(broker_keys::GROUP_STREAMS_MIN_TASK_OFFSET_INTERVAL_MS)),
            acceptable_recovery_lag: configs
                .of_group(group_id, group_keys::STREAMS_ACCEPTABLE_RECOVERY_LAG.as_number())
                .unwrap_or_else(|| properties.value(broker_keys::GROUP_STREAMS_ACCEPTABLE_RECOVERY_LAG.as_number())),
            standby_replicas: configs
                .of_group(group_id, group_keys::STREAMS_NUM_STANDBY_REPLICAS)
                .unwrap_or_else(|| properties.value(broker_keys::GROUP_STREAMS_NUM_STANDBY_REPLICAS))
                .min(properties.value(broker_keys::GROUP_STREAMS_MAX_STANDBY_REPLICAS)),
            rack_aware_tags: configs
                .of_group(group_id, group_keys::STREAMS_RACK_AWARE_ASSIGNMENT_TAGS)
                .unwrap_or_else(|| properties.value(broker_keys::GROUP_STREAMS_RACK_AWARE_ASSIGNMENT_TAGS)),
        }
    }
}
