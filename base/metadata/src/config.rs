//! Pure. Configuration: Kafka's config keys, validation of their values, and precedence between config sources.
//!
//! [`keys`] defines the keys. [`Properties`] holds a node's static configuration, and the metadata image holds the
//! dynamic configuration. In order of precedence, a topic config comes from the topic override, the dynamic per-broker
//! config, the dynamic cluster-wide default, the static broker config, or the built-in default ([`effective`]).
//!
//! Code reads a key through its constant in [`broker_keys`], [`topic_keys`] or [`group_keys`], which has the type of
//! the value. Names are strings only in what users and clients supply.

pub mod client_metrics;
pub mod cordon;
pub mod describe;
pub mod duration;
pub mod dynamic;
pub mod effective;
pub mod file;
pub mod group;
pub mod keys;
pub mod limits;
pub mod memory;
pub mod mirror;
mod properties;
pub mod retention;
pub mod share;
pub mod store_id;
pub mod streams;
pub mod tiering;
pub mod topic;
pub mod values;

pub use effective::ConfigSource;
pub use keys::{BrokerKey, ConfigValue, GroupKey, TopicKey, broker_keys, group_keys, topic_keys};
pub use properties::{Properties, Property, PropertyOrigin, ProvidedValue, UnknownKey};
pub use topic::{CleanupPolicy, CompressionType, ElectionConfig, RecoveryStrategy, TimestampType, TopicConfig};
pub use values::ConfigError;
