//! Pure. A topic's retention, for code that must know beforehand which records it would delete.

use super::effective::{ConfigLayers, topic_value};
use super::topic_keys::{CLEANUP_POLICY, RETENTION_BYTES, RETENTION_MS};
use protocol::ids::WallMillis;

/// A topic's `retention.ms` and `retention.bytes`, as far as they limit it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// Whether `cleanup.policy` includes `delete`. Otherwise the log start offset cannot move.
    pub deletes: bool,
    /// The limit on the age of a record.
    pub ms: Option<i64>,
    /// The limit on the size of each partition.
    pub bytes: Option<i64>,
}

impl Retention {
    /// Takes a lookup of the topic's configs. Without a `cleanup.policy`, it has Kafka's default, which deletes.
    pub fn of<'a>(value_of: impl Fn(&str) -> Option<&'a str>) -> Self {
        let deletes = value_of(CLEANUP_POLICY.name()).is_none_or(|policy| policy.contains("delete"));
        let limit = |key| value_of(key).and_then(|value| value.trim().parse().ok()).unwrap_or(-1);
        Self::new(deletes, limit(RETENTION_MS.name()), limit(RETENTION_BYTES.name()))
    }

    /// Returns the effective retention of a topic.
    pub fn from_layers(layers: &ConfigLayers<'_>) -> Self {
        let deletes = topic_value(layers, CLEANUP_POLICY).iter().any(|policy| policy == "delete");
        Self::new(deletes, topic_value(layers, RETENTION_MS), topic_value(layers, RETENTION_BYTES))
    }

    /// Takes the limits as the configs have them: a negative one is none.
    pub fn new(deletes: bool, ms: i64, bytes: i64) -> Self {
        let limit = |value: i64| (deletes && value >= 0).then_some(value);
        Self { deletes, ms: limit(ms), bytes: limit(bytes) }
    }

    /// Returns the names and values of the configs with which a topic has these limits.
    pub fn configs(self) -> [(&'static str, i64); 2] {
        [(RETENTION_MS.name(), self.ms.unwrap_or(-1)), (RETENTION_BYTES.name(), self.bytes.unwrap_or(-1))]
    }

    /// Returns those of the [configs](Self::configs) of `other` that keep more than this retention does.
    pub fn raised_to(self, other: Self) -> Vec<(&'static str, i64)> {
        let is_lower = |own: Option<i64>, other: Option<i64>| own.unwrap_or(i64::MAX) < other.unwrap_or(i64::MAX);
        let needed = [is_lower(self.ms, other.ms), is_lower(self.bytes, other.bytes)];
        other.configs().into_iter().zip(needed).filter_map(|(config, is_needed)| is_needed.then_some(config)).collect()
    }

    /// Returns the timestamp before which records have expired, if any have.
    pub fn cutoff(self, now: WallMillis) -> Option<WallMillis> {
        let cutoff = now.0.saturating_sub(self.ms?);
        (cutoff > 0).then_some(WallMillis(cutoff))
    }

    /// Returns whether neither limit of this topic is higher than the source's.
    pub fn is_within(self, source: Self) -> bool {
        source.raised_to(self).is_empty()
    }

    /// Returns whether both topics are limited by size, and this one keeps no less. No lookup then shows which records of
    /// the source have expired.
    pub fn shares_size_limit_of(self, source: Self) -> bool {
        let keeps_as_long = self.ms.unwrap_or(i64::MAX) >= source.ms.unwrap_or(i64::MAX);
        keeps_as_long && self.bytes.zip(source.bytes).is_some_and(|(own, source)| own >= source)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_explains_later_start_only_within_limits_of_source() {
        let source = Retention { deletes: true, ms: Some(100), bytes: Some(50) };
        assert_eq!(source.cutoff(WallMillis(300)), Some(WallMillis(200)));
        assert_eq!(source.cutoff(WallMillis(99)), None);

        assert!(source.shares_size_limit_of(source));
        assert!(!source.shares_size_limit_of(Retention { ms: None, ..source }));
        assert!(!source.shares_size_limit_of(Retention { bytes: None, ..source }));
        assert!(!source.shares_size_limit_of(Retention { bytes: Some(51), ..source }));
        assert!(!Retention::default().shares_size_limit_of(source));
    }

    #[test]
    fn retention_is_within_that_of_source_only_if_both_limits_are() {
        let source = Retention { deletes: true, ms: Some(100), bytes: Some(50) };
        assert!(source.is_within(source));
        assert!(source.is_within(Retention::default()));
        assert!(!Retention { ms: Some(101), ..source }.is_within(source));
        assert!(!Retention { ms: Some(1), bytes: None, ..source }.is_within(source));
    }

    #[test]
    fn only_lower_limits_are_raised() {
        let short = Retention::new(true, 10, -1);
        assert_eq!(short.raised_to(Retention::new(true, 20, 5)), [("retention.ms", 20)]);
        assert_eq!(short.raised_to(Retention::new(false, 1, 1)), [("retention.ms", -1)]);
        assert_eq!(short.raised_to(short), []);
    }
}
