//! Pure. The workloads of kind `produce`, and the records that a producer sends.

use super::{ClientSettings, InputValues, RecordFormat, TopicInput, WorkloadKind, with_defaults};
use crate::{ClientOptions, Defaults, InvalidValue, Scenario, TimeSpan, is_default, is_one, one};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const RATE_PER_S: u32 = 20;

/// Producers without transactions. In a scenario with a service, they write its input.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct ProduceWorkload {
    /// The topic to which the producers write.
    pub topic: String,
    /// The number of producers. The default is 1.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub clients: i32,
    /// How many records they send, and how large those are.
    #[serde(flatten)]
    pub traffic: ProducerTraffic,
    /// Whether a producer waits for the result of each record before it sends the next.
    #[serde(default, skip_serializing_if = "is_default")]
    pub waits: bool,
    /// Makes producers pause, so that partitions are idle at times. With 4 seconds, a producer sends for 2 seconds and
    /// pauses for 4, until the timeline ends.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("x-internal" = true))]
    pub silence: TimeSpan,
    /// Makes a producer write timestamps out of order. Each is ahead of the producer's clock by a random time up to
    /// this one.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(extend("x-internal" = true))]
    pub timestamp_spread: TimeSpan,
    /// The library of the clients, and its configuration.
    #[serde(flatten)]
    pub settings: ClientSettings,
    /// For a service's input: the values and the headers.
    #[serde(flatten)]
    pub input: InputValues,
    /// For a service's input: the keys, the schemas and the pace.
    #[serde(flatten)]
    pub topic_input: TopicInput,
}

/// The records that each client of a `produce` or `transact` workload sends.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProducerTraffic {
    /// The records per second that each producer sends. The default is 20.
    #[serde(default = "default_rate", skip_serializing_if = "is_default_rate")]
    pub rate_per_s: u32,
    /// The number of records after which a producer stops. The default is no limit; for a service's input it is 24,
    /// or the number of samples.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub records: Option<u64>,
    /// The size of each value, from 12 bytes, the default, to 20 MB. Values do not compress. If the workload then
    /// writes more than 100 KB/s, it stops when the timeline ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record_bytes: Option<u32>,
    /// The number of distinct record keys. With keys, some records are tombstones, except in a service's input. By
    /// default records have no keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<u32>,
}

pub(super) fn default_rate() -> u32 {
    RATE_PER_S
}

pub(super) fn is_default_rate(rate: &u32) -> bool {
    *rate == RATE_PER_S
}

impl ProduceWorkload {
    /// Returns one producer with the default behaviour.
    pub fn new(topic: &str) -> Self {
        with_defaults(topic)
    }

    /// Returns the options of the producers. The workload must be valid.
    pub fn options(&self, defaults: Defaults) -> ClientOptions {
        self.settings.options(WorkloadKind::Produce, defaults)
    }

    /// Returns the number of records that the workload writes as a service's input.
    pub fn input_records(&self) -> u64 {
        self.input.count(self.traffic.records)
    }

    /// Checks a workload that writes a service's input.
    pub(super) fn check_as_input(&self, scenario: &Scenario) -> Result<(), InvalidValue> {
        let fail = |key, message: &str| Err(InvalidValue::at(&[key], message));
        self.input.check(self.input_records())?;
        self.check_input_keys()?;
        if self.input.value_format != RecordFormat::Text && self.topic_input.value_schema.is_some() {
            return fail("value_format", "the schema already gives the format of the values: remove one of them");
        }

        let mut of_topic = scenario.produce_workloads().filter(|other| other.topic == self.topic);
        if of_topic.any(|other| other.topic_input.schemas() != self.topic_input.schemas()) {
            return fail("topic", "another workload writes this topic with other schemas: give both the same");
        }
        if self.clients > 1 {
            return fail("clients", "one client writes an input: remove it");
        }
        if !self.settings.properties.is_empty() {
            return fail("properties", "a service's input is always written with acks=all: remove the properties");
        }
        if self.settings.library.is_some() {
            return fail("library", "a service brings its own client library: remove 'library'");
        }
        if self.waits {
            return fail("waits", "for a service's input, write lockstep = true");
        }
        Ok(())
    }

    fn check_input_keys(&self) -> Result<(), InvalidValue> {
        let fail = |key, message: &str| Err(InvalidValue::at(&[key], message));
        let TopicInput { key, key_field, key_format, key_schema, .. } = &self.topic_input;
        if self.traffic.keys == Some(0) {
            return fail("keys", "write at least 1, or remove the key for records without keys");
        }
        if let Some(field) = key_field {
            self.input.check_field("key_field", field)?;
        }
        if key.is_some() && key_field.is_some() {
            return fail("key", "'key_field' already gives the keys: remove 'key'");
        }

        let has_keys = self.traffic.keys.is_some() || key.is_some() || key_field.is_some();
        if *key_format != RecordFormat::Text && !has_keys {
            return fail("key_format", "the records have no keys: write 'key', 'keys' or 'key_field'");
        }
        if *key_format != RecordFormat::Text && key_schema.is_some() {
            return fail("key_format", "the schema already gives the format of the keys: remove one of them");
        }
        if key_schema.is_some() && !has_keys {
            return fail("key_schema", "the records have no keys: write 'keys' or 'key_field'");
        }
        Ok(())
    }
}
