//! Pure. The effective configuration of a share group (KIP-932), and the rules for its dead-letter topic (KIP-1191).

use super::Properties;
use super::effective::{ConfigLayers, broker_long, broker_value};
use super::values::{parse_boolean, parse_long};
use crate::{image::Image, record::ConfigResource};
use std::time::Duration;

pub(super) const AUTO_OFFSET_RESET: &str = "share.auto.offset.reset";
pub(super) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
/// The topic key with which a topic accepts dead letters.
pub const ACCEPTS_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";

/// The numeric group keys, each with the broker keys of its default, its minimum and its maximum.
pub(super) const BOUNDED: [[&str; 4]; 6] = [
    [
        "share.heartbeat.interval.ms",
        "group.share.heartbeat.interval.ms",
        "group.share.min.heartbeat.interval.ms",
        "group.share.max.heartbeat.interval.ms",
    ],
    [
        "share.session.timeout.ms",
        "group.share.session.timeout.ms",
        "group.share.min.session.timeout.ms",
        "group.share.max.session.timeout.ms",
    ],
    [
        "share.record.lock.duration.ms",
        "group.share.record.lock.duration.ms",
        "group.share.min.record.lock.duration.ms",
        "group.share.max.record.lock.duration.ms",
    ],
    [
        "share.delivery.count.limit",
        "group.share.delivery.count.limit",
        "group.share.min.delivery.count.limit",
        "group.share.max.delivery.count.limit",
    ],
    [
        "share.partition.max.record.locks",
        "group.share.partition.max.record.locks",
        "group.share.min.partition.max.record.locks",
        "group.share.max.partition.max.record.locks",
    ],
    [
        "share.assignment.interval.ms",
        "group.share.assignment.interval.ms",
        "group.share.min.assignment.interval.ms",
        "group.share.max.assignment.interval.ms",
    ],
];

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
    /// Resolves the configuration of a group, which need not exist. Its overrides are clamped to this broker's bounds,
    /// because the controller may have validated them against others (`GroupConfig.evaluate`).
    pub fn of(image: &Image, properties: &Properties, group_id: &str) -> Self {
        let layers = ConfigLayers::for_broker(image, properties, properties.node_id());
        let resource = ConfigResource::Group(group_id.to_owned());
        let own = |name: &str| image.configs.get(&resource, name).map(str::trim);
        let [heartbeat, session, lock, deliveries, locks, assignment] = BOUNDED.map(|[name, default, min, max]| {
            let clamped =
                own(name).and_then(parse_long).map(|value| value.min(properties.long(max)).max(properties.long(min)));
            clamped.unwrap_or_else(|| broker_long(&layers, default)).unsigned_abs()
        });
        let dead_letter_topic =
            own(DEAD_LETTER_TOPIC).filter(|topic| !topic.is_empty() && image.features.has_dead_letters());
        Self {
            session_timeout: Duration::from_millis(session),
            heartbeat_interval: Duration::from_millis(heartbeat),
            assignment_interval: Duration::from_millis(assignment),
            record_lock_duration: Duration::from_millis(lock),
            delivery_count_limit: i16::try_from(deliveries).unwrap_or(i16::MAX),
            record_locks_max: u32::try_from(locks).unwrap_or(u32::MAX),
            auto_offset_reset: own(AUTO_OFFSET_RESET)
                .and_then(ShareOffsetReset::parse)
                .unwrap_or(ShareOffsetReset::Latest),
            is_read_committed: own("share.isolation.level") == Some("read_committed"),
            allows_renewal: own("share.renew.acknowledge.enable").and_then(parse_boolean).unwrap_or(true),
            dead_letter_topic: dead_letter_topic.map(str::to_owned),
            copies_dead_letters: own("errors.deadletterqueue.copy.record.enable").and_then(parse_boolean) == Some(true),
        }
    }
}

/// Returns whether the configuration of a topic allows brokers to write dead letters to it.
pub fn accepts_dead_letters(image: &Image, topic: &str) -> bool {
    let value = image.configs.get(&ConfigResource::Topic(topic.to_owned()), ACCEPTS_DEAD_LETTERS);
    value.and_then(parse_boolean) == Some(true)
}

/// Checks that a broker may write dead letters to `topic`, and may create it if it is missing
/// (`ShareGroupDLQStateManager.validateDlqTopic`).
///
/// # Errors
/// A message that says what to change.
pub fn check_dead_letter_topic(image: &Image, properties: &Properties, topic: &str) -> Result<(), String> {
    const PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
    const CREATES: &str = "errors.deadletterqueue.auto.create.topics.enable";
    let layers = ConfigLayers::for_broker(image, properties, properties.node_id());
    let [prefix, creates] =
        [PREFIX, CREATES].map(|name| broker_value(&layers, name).map(|it| it.value).unwrap_or_default());
    if topic.starts_with("__") || protocol::topic_name::validate(topic).is_err() {
        return Err(format!("the group's {DEAD_LETTER_TOPIC} is not a valid topic name: change it"));
    }
    if !topic.starts_with(prefix.trim()) {
        return Err(format!("topic {topic} does not start with '{prefix}': choose another, or change {PREFIX}"));
    }
    match image.topic_by_name(topic) {
        Some(_) if accepts_dead_letters(image, topic) => Ok(()),
        Some(_) => Err(format!("topic {topic} accepts no dead letters: set {ACCEPTS_DEAD_LETTERS}=true on it")),
        None if parse_boolean(&creates) == Some(true) => Ok(()),
        None => Err(format!(
            "topic {topic} does not exist: create it with {ACCEPTS_DEAD_LETTERS}=true, or set {CREATES}=true"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{delta, image::SHARE_VERSION, record::Record};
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
            (DEAD_LETTER_TOPIC, "dlq.a"),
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
        set(&mut image, ConfigResource::Topic("dlq.a".into()), ACCEPTS_DEAD_LETTERS, "true");
        assert_eq!(error(&image, "dlq.a"), "");
    }
}
