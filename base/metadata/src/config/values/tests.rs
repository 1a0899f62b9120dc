//! Tests of configuration value validation.

use super::*;

fn topic_key(name: &str) -> &'static ConfigKey {
    keys::find(ConfigScope::Topic, name).expect("a topic key")
}

fn rejection(name: &str, value: &str) -> String {
    topic_key(name).check(value).expect_err("value should be rejected").to_string()
}

#[test]
fn check_rejects_invalid_value_with_kafka_error_message() {
    let rejections = [
        rejection("retention.ms", "soon"),
        rejection("retention.ms", "-2"),
        rejection("max.message.bytes", "3000000000"),
        rejection("preallocate", "maybe"),
        rejection("compression.type", "brotli"),
        rejection("cleanup.policy", "delete,burn"),
        rejection("min.cleanable.dirty.ratio", "1.5"),
        rejection("compression.lz4.level", "18"),
    ];
    insta::assert_snapshot!(rejections.join("\n"), @"
    Invalid value soon for configuration retention.ms: Not a number of type LONG
    Invalid value -2 for configuration retention.ms: Value must be at least -1
    Invalid value 3000000000 for configuration max.message.bytes: Not a number of type INT
    Invalid value maybe for configuration preallocate: Expected value to be either true or false
    Invalid value brotli for configuration compression.type: String must be one of: uncompressed, zstd, lz4, snappy, gzip, producer
    Invalid value delete,burn for configuration cleanup.policy: String must be one of: compact, delete
    Invalid value 1.5 for configuration min.cleanable.dirty.ratio: Value must be no more than 1
    Invalid value 18 for configuration compression.lz4.level: Value must be no more than 17
    ");
}

#[test]
fn check_accepts_values_that_kafka_accepts() {
    for (name, value) in [
        ("retention.ms", "-1"),
        ("preallocate", "TRUE"),
        ("cleanup.policy", "compact,delete"),
        ("cleanup.policy", " delete "),
        ("compression.gzip.level", "-1"),
        ("compression.zstd.level", "-131072"),
        ("min.cleanable.dirty.ratio", "0"),
        ("leader.replication.throttled.replicas", "*"),
        ("leader.replication.throttled.replicas", "0:1,1:2"),
        ("leader.replication.throttled.replicas", ""),
        ("segment.bytes", "16384"),
    ] {
        assert_eq!(topic_key(name).check(value), Ok(()), "{name}={value}");
    }
}

#[test]
fn migration_policy_accepts_four_values_ignoring_case() {
    let key = keys::find(ConfigScope::Broker, "group.consumer.migration.policy").expect("a broker key");
    for value in ["bidirectional", "Upgrade", "DOWNGRADE", "disabled"] {
        assert_eq!(key.check(value), Ok(()), "{value}");
    }
    let error = key.check("both").expect_err("policy should be rejected").to_string();
    assert!(error.ends_with("one of (case insensitive): BIDIRECTIONAL, UPGRADE, DOWNGRADE, DISABLED"), "{error}");
}

#[test]
fn config_error_hides_password() {
    let key = ConfigKey {
        check: ConfigValidator::OneOf(&["right"]),
        ..*keys::find(ConfigScope::Broker, "ssl.key.password").expect("a key")
    };
    let error = key.check("secret").expect_err("password should be rejected");
    assert!(!error.to_string().contains("secret"), "{error}");
}

#[test]
fn unknown_key_error_suggests_similar_key() {
    let error = lookup_key(ConfigScope::Topic, "retention.mss").expect_err("no such key");
    insta::assert_snapshot!(error, @"Unknown topic config name: retention.mss (did you mean retention.ms?)");
    let error = lookup_key(ConfigScope::Topic, "colour").expect_err("no such key");
    insta::assert_snapshot!(error, @"Unknown topic config name: colour");
}
