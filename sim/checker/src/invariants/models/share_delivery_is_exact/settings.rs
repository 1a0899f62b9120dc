//! Pure. What a leader's decisions depend on besides the requests: the group's configs, and its clock.

use crate::{ledger::Ledger, time::SimTime};
use metadata::config::{BrokerKey, GroupKey, broker_keys, group_keys};
use protocol::ids::{BrokerId, MonotonicMillis};
use std::time::Duration;

/// How long an undisturbed broker may take to act on a timer, or to wake a fetch.
const REACTION_TIME: Duration = Duration::from_millis(250);

/// The configs of a share group on one broker (`ShareGroupConfigProvider`).
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct GroupSettings {
    pub lock_duration_ms: i64,
    pub delivery_count_limit: i64,
    pub record_locks_max: i64,
    pub is_read_committed: bool,
    pub allows_renewal: bool,
    pub has_dead_letter_topic: bool,
}

/// A broker that serves a share group, at the time of the latest event.
pub struct LeaderContext<'a> {
    pub ledger: &'a Ledger,
    pub broker: BrokerId,
    pub settings: GroupSettings,
    pub now: MonotonicMillis,
}

impl<'a> LeaderContext<'a> {
    pub fn new(ledger: &'a Ledger, broker: BrokerId, group: &str) -> Self {
        let now = MonotonicMillis(ledger.monotonic_ms(broker).unsigned_abs());
        Self { ledger, broker, settings: GroupSettings::of(ledger, broker, group), now }
    }

    /// Returns the latest time to which the broker must have reacted by now, unless it was disturbed after `since`.
    pub fn reacted_until(&self, since: SimTime) -> Option<SimTime> {
        let Ledger { clocks, health, now, .. } = self.ledger;
        // A timer fires late if the clock speeds up after it was set.
        let drift = Duration::from_millis(clocks.error(self.broker, since, *now).drift_ms);
        let until = now.saturating_sub(REACTION_TIME + drift);
        (since < until && health.running_since(self.broker) < since).then_some(until)
    }
}

impl GroupSettings {
    fn of(ledger: &Ledger, broker: BrokerId, group: &str) -> Self {
        let image = ledger.metadata.published_by(broker);
        let configs = &image.configs;
        let of_broker = |key: BrokerKey<i64>| ledger.configs().broker_value(broker, key);
        let bounded = |key: GroupKey<i64>, default, min, max| match configs.of_group(group, key) {
            Some(own) => own.min(of_broker(max)).max(of_broker(min)),
            None => of_broker(default),
        };

        let isolation_level = configs.of_group(group, group_keys::SHARE_ISOLATION_LEVEL).unwrap_or_default();
        let dead_letters = configs.of_group(group, group_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME).unwrap_or_default();
        Self {
            lock_duration_ms: bounded(
                group_keys::SHARE_RECORD_LOCK_DURATION_MS.as_number(),
                broker_keys::GROUP_SHARE_RECORD_LOCK_DURATION_MS.as_number(),
                broker_keys::GROUP_SHARE_MIN_RECORD_LOCK_DURATION_MS.as_number(),
                broker_keys::GROUP_SHARE_MAX_RECORD_LOCK_DURATION_MS.as_number(),
            ),
            delivery_count_limit: bounded(
                group_keys::SHARE_DELIVERY_COUNT_LIMIT.as_number(),
                broker_keys::GROUP_SHARE_DELIVERY_COUNT_LIMIT.as_number(),
                broker_keys::GROUP_SHARE_MIN_DELIVERY_COUNT_LIMIT.as_number(),
                broker_keys::GROUP_SHARE_MAX_DELIVERY_COUNT_LIMIT.as_number(),
            ),
            record_locks_max: bounded(
                group_keys::SHARE_PARTITION_MAX_RECORD_LOCKS.as_number(),
                broker_keys::GROUP_SHARE_PARTITION_MAX_RECORD_LOCKS.as_number(),
                broker_keys::GROUP_SHARE_MIN_PARTITION_MAX_RECORD_LOCKS.as_number(),
                broker_keys::GROUP_SHARE_MAX_PARTITION_MAX_RECORD_LOCKS.as_number(),
            ),
            is_read_committed: isolation_level.trim() == "read_committed",
            allows_renewal: configs.of_group(group, group_keys::SHARE_RENEW_ACKNOWLEDGE_ENABLE) != Some(false),
            has_dead_letter_topic: !dead_letters.trim().is_empty() && image.features.has_dead_letters(),
        }
    }
}
