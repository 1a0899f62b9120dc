//! Pure. The effective configuration of a share group (KIP-932), and the rules for its dead-letter topic (KIP-1191).

use super::effective::{ConfigLayers, broker_value};
use super::{BrokerKey, GroupKey, Properties, TopicKey, broker_keys, group_keys, topic_keys};
use crate::image::Image;
use std::time::Duration;

/// A numeric group key, with the broker keys of its default, its minimum and its maximum.
#[derive(Clone, Copy)]
pub(super) struct BoundedKey {
    pub key: GroupKey<i64>,
    pub default: BrokerKey<i64>,
    pub min: BrokerKey<i64>,
    pub max: BrokerKey<i64>,
}

impl BoundedKey {
    /// Returns the value for a group. Its override is clamped to this broker's bounds, because the controller may have
    /// validated it against others (`GroupConfig.evaluate`).
    pub fn resolve(self, image: &Image, properties: &Properties, group_id: &str) -> u64 {
        let value = match image.configs.of_group(group_id, self.key) {
            Some(own) => own.min(properties.value(self.max)).max(properties.value(self.min)),
            None => broker_value(&ConfigLayers::for_broker(image, properties, properties.node_id()), self.default),
        };
        value.unsigned_abs()
    }
}

/// The numeric keys of a share group.
pub(super) const BOUNDED: [BoundedKey; 6] = [
    BoundedKey {
        key: group_keys::SHARE_HEARTBEAT_INTERVAL_MS.as_number(),
        default: broker_keys::GROUP_SHARE_HEARTBEAT_INTERVAL_MS.as_number(),
        min: broker_keys::GROUP_SHARE_MIN_HEARTBEAT_INTERVAL_MS.as_number(),
        max: broker_keys::GROUP_SHARE_MAX_HEARTBEAT_INTERVAL_MS.as_number(),
    },
    BoundedKey {
        key: group_keys::SHARE_SESSION_TIMEOUT_MS.as_number(),
        default: broker_keys::GROUP_SHARE_SESSION_TIMEOUT_MS.as_number(),
        min: broker_keys::GROUP_SHARE_MIN_SESSION_TIMEOUT_MS.as_number(),
        max: broker_keys::GROUP_SHARE_MAX_SESSION_TIMEOUT_MS.as_number(),
    },
    BoundedKey {
        key: group_keys::SHARE_RECORD_LOCK_DURATION_MS.as_number(),
        default: broker_keys::GROUP_SHARE_RECORD_LOCK_DURATION_MS.as_number(),
        min: broker_keys::GROUP_SHARE_MIN_RECORD_LOCK_DURATION_MS.as_number(),
        max: broker_keys::GROUP_SHARE_MAX_RECORD_LOCK_DURATION_MS.as_number(),
    },
    BoundedKey {
        key: group_keys::SHARE_DELIVERY_COUNT_LIMIT.as_number(),
        default: broker_keys::GROUP_SHARE_DELIVERY_COUNT_LIMIT.as_number(),
        min: broker_keys::GROUP_SHARE_MIN_DELIVERY_COUNT_LIMIT.as_number(),
        max: broker_keys::GROUP_SHARE_MAX_DELIVERY_COUNT_LIMIT.as_number(),
    },
    BoundedKey {
        key: group_keys::SHARE_PARTITION_MAX_RECORD_LOCKS.as_number(),
        default: broker_keys::GROUP_SHARE_PARTITION_MAX_RECORD_LOCKS.as_number(),
        min: broker_keys::GROUP_SHARE_MIN_PARTITION_MAX_RECORD_LOCKS.as_number(),
        max: broker_keys::GROUP_SHARE_MAX_PARTITION_MAX_RECORD_LOCKS.as_number(),
    },
    BoundedKey {
        key: group_keys::SHARE_ASSIGNMENT_INTERVAL_MS.as_number(),
        default: broker_keys::GROUP_SHARE_ASSIGNMENT_INTERVAL_MS.as_number(),
        min: broker_keys::GROUP_SHARE_MIN_ASSIGNMENT_INTERVAL_MS.as_number(),
        max: broker_keys::GROUP_SHARE_MAX_ASSIGNMENT_INTERVAL_MS.as_number(),
    },
];

/// Returns the broker key that supplies the default of `key`, if that is a key of share groups.
pub fn broker_default(key: GroupKey<u64>) -> Option<BrokerKey<i64>> {
    let bounded = BOUNDED.iter().find(|bounded| bounded.key == key.as_number())?;
    Some(bounded.default)
}

/// Where a share group starts to read a partition (`ShareGroupAutoOffsetResetStrategy`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareOffsetReset {
    /// At the log start offset.
    Earliest,
    /// At the end of the log.
    Latest,
    /// At the first record that is at most this old.
    ByDuration(Duration),
}

impl ShareOffsetReset {
    pub(super) fn parse(value: &str) -> Option<Self> {
        match value.trim() {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            other => {
                let duration = super::duration::parse_iso8601(other.strip_prefix("by_duration:")?)?;
                duration.try_into().ok().map(Self::ByDuration)
            }
        }
    }
}

/// The configuration of one share group on one broker (`ShareGroupConfigProvider`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupConfig {
    /// The time without a heartbeat after which a member is removed.
    pub session_timeout: Duration,
    /// The heartbeat interval that members are given.
    pub heartbeat_interval: Duration,
    /// The minimum time between two assignments.
    pub assignment_interval: Duration,
    /// How long a member holds a record.
    pub record_lock_duration: Duration,
    /// The number of deliveries after which a record is given up.
    pub delivery_count_limit: i16,
    /// The maximum number of records in flight in one partition.
    pub record_locks_max: u32,
    /// Where a share partition without a start offset starts.
    pub auto_offset_reset: ShareOffsetReset,
    /// Whether the records of open and aborted transactions are withheld.
    pub is_read_committed: bool,
    /// Whether members may renew their locks (KIP-1222).
    pub allows_renewal: bool,
    /// The topic for the records that are given up. It is `None` below `share.version` 2.
    pub dead_letter_topic: Option<String>,
    /// Whether a dead letter has the key and the value of its record.
    pub copies_dead_letters: bool,
}

impl ShareGroupConfig {
    /// Resolves the configuration of a group, which need not exist.
    pub fn of(image: &Image, properties: &Properties, group_id: &str) -> Self {
        let configs = &image.configs;
        let [heartbeat, session, lock, deliveries, locks, assignment] =
            BOUNDED.map(|bounded| bounded.resolve(image, properties, group_id));

        let offset_reset = configs.of_group(group_id, group_keys::SHARE_AUTO_OFFSET_RESET);
        let isolation_level = configs.of_group(group_id, group_keys::SHARE_ISOLATION_LEVEL);
        let topic_name = configs.of_group(group_id, group_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME);
        let dead_letter_topic =
            topic_name.as_deref().map(str::trim).filter(|topic| !topic.is_empty() && image.features.has_dead_letters());

        Self {
            session_timeout: Duration::from_millis(session),
            heartbeat_interval: Duration::from_millis(heartbeat),
            assignment_interval: Duration::from_millis(assignment),
            record_lock_duration: Duration::from_millis(lock),
            delivery_count_limit: i16::try_from(deliveries).unwrap_or(i16::MAX),
            record_locks_max: u32::try_from(locks).unwrap_or(u32::MAX),
            auto_offset_reset: offset_reset
                .as_deref()
                .and_then(ShareOffsetReset::parse)
                .unwrap_or(ShareOffsetReset::Latest),
            is_read_committed: isolation_level.is_some_and(|level| level.trim() == "read_committed"),
            allows_renewal: configs.of_group(group_id, group_keys::SHARE_RENEW_ACKNOWLEDGE_ENABLE).unwrap_or(true),
            dead_letter_topic: dead_letter_topic.map(str::to_owned),
            copies_dead_letters: configs.of_group(group_id, group_keys::ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE)
                == Some(true),
        }
    }
}

/// Returns whether the configuration of a topic allows brokers to write dead letters to it.
pub fn accepts_dead_letters(image: &Image, topic: &str) -> bool {
    image.configs.of_topic(topic, topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE) == Some(true)
}

/// Checks that a broker may write dead letters to `topic`, and may create it if it is missing
/// (`ShareGroupDLQStateManager.validateDlqTopic`).
///
/// # Errors
/// A message that says what to change.
pub fn check_dead_letter_topic(image: &Image, properties: &Properties, topic: &str) -> Result<(), String> {
    const NAME: GroupKey<String> = group_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME;
    const PREFIX: BrokerKey<String> = broker_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX;
    const CREATES: BrokerKey<bool> = broker_keys::ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE;
    const ACCEPTS: TopicKey<bool> = topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE;

    let layers = ConfigLayers::for_broker(image, properties, properties.node_id());
    let prefix = broker_value(&layers, PREFIX);
    if topic.starts_with("__") || protocol::topic_name::validate(topic).is_err() {
        return Err(format!("the group's {NAME} is not a valid topic name: change it"));
    }
    if !topic.starts_with(prefix.trim()) {
        return Err(format!("topic {topic} does not start with '{prefix}': choose another, or change {PREFIX}"));
    }
    match image.topic_by_name(topic) {
        Some(_) if accepts_dead_letters(image, topic) => Ok(()),
        Some(_) => Err(format!("topic {topic} accepts no dead letters: set {ACCEPTS}=true on it")),
        None if broker_value(&layers, CREATES) => Ok(()),
        None => Err(format!("topic {topic} does not exist: create it with {ACCEPTS}=true, or set {CREATES}=true")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        delta,
        image::SHARE_VERSION,
        record::{ConfigResource, Record},
    };
    use protocol::ids::TopicId;

    fn apply(image: &mut Image, record: &Record) {
        let offset = image.offset();
        delta::apply(image, offset, record);
    }

    fn set(image: &mut Image, resource: ConfigResource, name: &str, value: &str) {
        apply(image, &Record::Config { resource, name: name.into(), value: Some(value.into()) });
    }

    #[test]
    fn overrides_are_clamped_and_dead_letters_need_level_2() {
        let mut image = Image::default();
        for (name, value) in [
            ("share.record.lock.duration.ms", "1000"),
            ("share.delivery.count.limit", "99"),
            ("errors.deadletterqueue.topic.name", "dlq.a"),
        ] {
            set(&mut image, ConfigResource::Group("g".into()), name, value);
        }
        for (level, topic) in [(1, None), (2, Some("dlq.a"))] {
            apply(&mut image, &Record::FeatureLevel { name: SHARE_VERSION.into(), level });
            let config = ShareGroupConfig::of(&image, &Properties::new(), "g");
            assert_eq!((config.record_lock_duration.as_secs(), config.delivery_count_limit), (15, 10));
            assert_eq!((config.record_locks_max, config.dead_letter_topic.as_deref()), (2_000, topic));
        }
    }

    #[test]
    fn dead_letter_topic_needs_prefix_and_consent() {
        let mut image = Image::default();
        let error = |image: &Image, topic: &str| {
            check_dead_letter_topic(image, &Properties::new(), topic).err().unwrap_or_default()
        };
        assert!(error(&image, "dlq.a").contains("does not exist"));
        set(&mut image, ConfigResource::Broker(None), "errors.deadletterqueue.auto.create.topics.enable", "true");
        assert_eq!(error(&image, "dlq.a"), "");
        assert!(error(&image, "orders").contains("does not start with 'dlq.'"));
        assert!(error(&image, "dlq./").contains("not a valid topic name"));
        apply(&mut image, &Record::Topic { name: "dlq.a".into(), topic_id: TopicId(uuid::Uuid::from_u128(7)) });
        assert!(error(&image, "dlq.a").contains("accepts no dead letters"));
        set(&mut image, ConfigResource::Topic("dlq.a".into()), "errors.deadletterqueue.group.enable", "true");
        assert_eq!(error(&image, "dlq.a"), "");
    }
}
