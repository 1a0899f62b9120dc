//! Tests of topic configuration.

use super::*;
use crate::image::tests::Fixture;
use crate::record::{ConfigResource, Record};

fn configs(pairs: &[(&str, &str)]) -> SortedMap<String, String> {
    pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

#[test]
fn topic_has_kafka_defaults_without_overrides() {
    insta::assert_debug_snapshot!(TopicConfig::resolve(&Image::default(), &Properties::new(), "orders"), @"
    TopicConfig {
        cleanup_policy: CleanupPolicy {
            delete: true,
            compact: false,
        },
        compression_type: Producer,
        compression_gzip_level: -1,
        compression_zstd_level: 3,
        delete_retention_ms: 86400000,
        file_delete_delay_ms: 60000,
        flush_messages: 9223372036854775807,
        flush_ms: 9223372036854775807,
        follower_throttled_replicas: Listed(
            {},
        ),
        index_interval_bytes: 4096,
        is_mirror: false,
        leader_throttled_replicas: Listed(
            {},
        ),
        max_compaction_lag_ms: 9223372036854775807,
        max_decompressed_message_bytes: 2147483639,
        max_message_bytes: 1048588,
        message_timestamp_after_max_ms: 3600000,
        message_timestamp_before_max_ms: 9223372036854775807,
        message_timestamp_type: CreateTime,
        min_cleanable_dirty_ratio: 0.5,
        min_compaction_lag_ms: 0,
        min_insync_replicas: 1,
        preallocate: false,
        producer_id_expiration_ms: 86400000,
        retention_bytes: None,
        retention_ms: Some(
            604800000,
        ),
        segment_bytes: 1073741824,
        segment_index_bytes: 10485760,
        segment_ms: 604800000,
        tiering: None,
        tiering_generation: 0,
        unclean_recovery_strategy: Balanced,
    }
    ");
}

#[test]
fn topic_overrides_take_effect() {
    let set = |name: &str, value: &str| Record::Config {
        resource: ConfigResource::Topic("orders".into()),
        name: name.into(),
        value: Some(value.into()),
    };
    let image = Fixture::default()
        .record(set("retention.ms", "-1"))
        .record(set("retention.bytes", "1000"))
        .record(set("cleanup.policy", "compact,delete"))
        .record(set("min.insync.replicas", "2"))
        .record(set("internal.segment.bytes", "512"))
        .record(set("compression.type", "zstd"))
        .0;
    let config = TopicConfig::resolve(&image, &Properties::new(), "orders");
    assert_eq!((config.retention_ms, config.retention_bytes), (None, Some(1000)));
    assert_eq!(config.cleanup_policy, CleanupPolicy { delete: true, compact: true });
    assert_eq!(config.segment_bytes, 512);
    assert_eq!(config.compression_type, CompressionType::Zstd);
    assert_eq!(config.min_insync_replicas, 2);
    let config = ElectionConfig::resolve(&image, &Properties::new(), "orders");
    assert_eq!((config.effective_min_isr(3), config.effective_min_isr(1)), (2, 1));
}

#[test]
fn throttled_replicas_parse_as_pairs_or_wildcard() {
    let named = |text: &str| {
        let replicas = throttled_replicas(text);
        [(0, 1), (1, 2), (1, 1)]
            .map(|(partition, broker)| replicas.contains(PartitionIndex(partition), BrokerId(broker)))
    };
    assert_eq!(named(""), [false, false, false]);
    assert_eq!(named("*"), [true, true, true]);
    assert_eq!(named("0:1, 1:2"), [true, true, false]);
    assert_eq!(named("0:99999999999,1:1"), [false, false, true]);
}

#[test]
fn validation_rejects_invalid_topic_configs() {
    let error = |pairs: &[(&str, &str)]| validate(&configs(pairs)).expect_err("the config is rejected").to_string();
    let errors = [
        error(&[("retention.msec", "1")]),
        error(&[("retention.ms", "one")]),
        error(&[("min.compaction.lag.ms", "10"), ("max.compaction.lag.ms", "5")]),
    ];
    insta::assert_snapshot!(errors.join("\n"), @"
    Unknown topic config name: retention.msec (did you mean retention.ms?)
    Invalid value one for configuration retention.ms: Not a number of type LONG
    conflict topic config setting min.compaction.lag.ms (10) > max.compaction.lag.ms (5)
    ");
    assert_eq!(validate(&configs(&[("retention.ms", "1"), ("remote.storage.enable", "false")])), Ok(()));
}

#[test]
fn stored_segment_size_takes_effect_when_below_kafka_minimum() {
    let resource = ConfigResource::Topic("orders".into());
    let record = Record::Config { resource, name: "segment.bytes".into(), value: Some("1024".into()) };
    let image = Fixture::default().record(record).0;
    assert_eq!(TopicConfig::resolve(&image, &Properties::new(), "orders").segment_bytes, 1024);
}
