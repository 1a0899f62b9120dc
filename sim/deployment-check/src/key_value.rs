//! Pure. A setting with its value, named as in a scenario's `[matrix]`, and Kafka's words for it.

use knowledge::advice::ConfigChange;
use serde::{Serialize, Serializer};
use std::fmt;

/// The key by which a scenario sets the replication factor. Kafka has no such key.
pub(crate) const REPLICAS_KEY: &str = "topic.replicas";

/// A key of a `[matrix]` with a value. It is displayed and serialized as `producer.acks=1`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyValue {
    pub key: String,
    pub value: String,
}

impl KeyValue {
    pub fn new(key: impl Into<String>, value: impl ToString) -> Self {
        Self { key: key.into(), value: value.to_string() }
    }

    /// Returns the settings of a change.
    pub fn all_of(change: &ConfigChange) -> impl Iterator<Item = Self> {
        change.0.iter().map(|(key, value)| Self::new(key, value))
    }

    /// Returns the setting in the words of a user who has never seen a scenario.
    pub fn in_kafka_terms(&self) -> String {
        if self.key == REPLICAS_KEY {
            format!("replication factor {}", self.value)
        } else {
            ConfigChange::describe_one(&self.key, &self.value)
        }
    }
}

impl fmt::Display for KeyValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.key, self.value)
    }
}

impl Serialize for KeyValue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Like [`KeyValue::in_kafka_terms`], for all settings of a change.
pub(crate) fn change_in_kafka_terms(change: &ConfigChange) -> String {
    Vec::from_iter(KeyValue::all_of(change).map(|setting| setting.in_kafka_terms())).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn change_names_replication_factor_as_kafka_does() {
        let change = ConfigChange(vec![("producer.acks".into(), "all".into()), (REPLICAS_KEY.into(), "3".into())]);
        assert_eq!(change_in_kafka_terms(&change), "producer.acks=all replication factor 3");
    }
}
