//! Tests of the static configuration.

use super::*;

#[test]
fn getters_return_default_when_key_is_unset() {
    let properties = Properties::new();
    assert_eq!(properties.value(broker_keys::NUM_PARTITIONS), 1);
    assert_eq!(properties.value(broker_keys::BROKER_SESSION_TIMEOUT_MS.in_millis()), 3000);
    assert!(properties.value(broker_keys::AUTO_CREATE_TOPICS_ENABLE));
    assert_eq!(properties.value(broker_keys::LOG_RETENTION_MS), None);
    assert_eq!(properties.list(broker_keys::PROCESS_ROLES), Vec::<&str>::new());
    assert_eq!(properties.node_id(), None);
}

#[test]
fn higher_precedence_origin_wins_regardless_of_order() {
    let mut properties = Properties::new();
    properties.set("num.partitions", "3", PropertyOrigin::CommandLine).expect("a valid value");
    properties.set("num.partitions", "2", PropertyOrigin::File).expect("a valid value");
    assert_eq!(properties.value(broker_keys::NUM_PARTITIONS), 3);
    properties.set("num.partitions", "4", PropertyOrigin::CommandLine).expect("a valid value");
    assert_eq!(properties.value(broker_keys::NUM_PARTITIONS), 4);
}

#[test]
fn set_rejects_invalid_value_without_changing_state() {
    let mut properties = Properties::new();
    let error = properties.set("num.partitions", "0", PropertyOrigin::File).expect_err("the minimum is 1");
    insta::assert_snapshot!(error, @"Invalid value 0 for configuration num.partitions: Value must be at least 1");
    assert_eq!(properties, Properties::new());
}

#[test]
fn removed_key_is_accepted_and_reported_with_migration_advice() {
    for name in ["zookeeper.connect", "inter.broker.protocol.version"] {
        let unknown = Properties::new().with(name, "3.9").expect("the key is accepted").unknown();
        assert!(
            matches!(&unknown[..], [key] if key.advice.is_some_and(|advice| advice.contains("delete it"))),
            "{name}"
        );
    }
}

#[test]
fn redaction_restores_placeholders_of_mentioned_keys_except_passwords() {
    let mut properties = Properties::new();
    for (name, text) in [("listeners", "hunter2,other"), ("ssl.key.password", "kafka")] {
        properties.set(name, text, PropertyOrigin::File).expect("any text is valid");
        let replacements = vec![("${env:A}".to_owned(), text.to_owned())];
        properties.mark_provided(name, ProvidedValue { written: "${env:A}".to_owned(), replacements });
    }
    assert_eq!(properties.redact("listeners has 'hunter2'"), "listeners has '${env:A}'");
    for message in ["ssl.key.password does not open /etc/kafka/key", "the other node is down"] {
        assert_eq!(properties.redact(message), message);
    }
}

#[test]
fn unknown_key_is_accepted_and_reported() {
    let mut properties = Properties::new();
    for name in [
        "jmx.port",
        "num.partiton",
        "super.users",
        "listener.name.a.max.connections",
        "listener.name.A.max.connections",
        "num.io.threads",
    ] {
        properties.set(name, "8", PropertyOrigin::Environment).expect("unknown keys are accepted");
    }
    let unknown = properties.unknown().into_iter().map(|key| (key.name, key.suggestion)).collect::<Vec<_>>();
    assert_eq!(
        unknown,
        [
            ("jmx.port".into(), None),
            ("listener.name.A.max.connections".into(), None),
            ("num.partiton".into(), Some("num.partitions"))
        ]
    );
    assert_eq!(properties.without_effect().into_iter().map(|key| key.name).collect::<Vec<_>>(), ["num.io.threads"]);
}

#[test]
fn line_that_may_be_secret_is_reported_only_by_number() {
    let text = "listeners=A://:1\nMIGH+yq/GSM49\nabc==\nuser_a.b=\"secret\";\nmy.secret\nlistener=B\njmx.port=1";
    let mut properties = Properties::new();
    for (line, name, value) in crate::config::file::parse_lines(text).expect("there is no escape") {
        properties.set_from_line(&name, &value, line).expect("unknown keys are accepted");
    }
    let unknown: Vec<_> = properties.unknown().into_iter().map(|key| key.name).collect();
    assert_eq!(unknown, ["jmx.port", "listener", "line 2", "line 3", "line 4", "line 5"]);
    assert_eq!(properties.iter().map(|(name, _)| name).collect::<Vec<_>>(), ["jmx.port", "listener", "listeners"]);
}

#[test]
fn node_id_falls_back_to_broker_id() {
    let old = Properties::new().with("broker.id", "4").expect("a valid value");
    assert_eq!(old.node_id(), Some(BrokerId(4)));
    assert_eq!(old.with("node.id", "5").expect("a valid value").node_id(), Some(BrokerId(5)));
}

#[test]
fn message_names_variable_when_its_value_takes_effect() {
    let mut properties = Properties::new();
    properties.set_from_variable("log.dirs", "/a", "KAFKA_Log_Dirs").expect("a valid value");
    properties.set_from_variable("node.id", "1", "KAFKA_NODE_ID").expect("a valid value");
    properties.set("node.id", "2", PropertyOrigin::CommandLine).expect("a valid value");
    let named = properties.name_variables("node.id and 'log.dirs': change log.dirs.");
    assert_eq!(named, "KAFKA_Log_Dirs in the environment: node.id and 'log.dirs': change log.dirs.");
    assert_eq!(properties.name_variables("log.dir is wrong"), "log.dir is wrong");
}

#[test]
fn set_trims_trailing_whitespace() {
    let properties = Properties::new().with("compression.type", "gzip ").expect("Kafka trims values");
    assert_eq!(properties.get("compression.type").map(|property| property.value.as_str()), Some("gzip"));
}
