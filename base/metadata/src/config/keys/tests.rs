//! Tests of the config key definitions.

use super::*;
use collections::SortedSet;
use strsim::osa_distance;

#[test]
fn defaults_pass_validation() {
    for scope in [ConfigScope::Broker, ConfigScope::Topic, ConfigScope::Group] {
        for key in all(scope) {
            if let Some(default) = key.default {
                assert_eq!(key.check(default), Ok(()), "{scope} {}", key.name);
            }
        }
    }
}

#[test]
fn no_key_accepts_class_that_gregor_does_not_have() {
    let others = ["authorizer.class.name", "security.providers", "ssl.provider", "ssl.trustmanager.algorithm"];
    for key in all(ConfigScope::Broker).filter(|key| key.kind == ConfigType::Class || others.contains(&key.name)) {
        assert!(key.check("com.example.Strict").is_err(), "{}", key.name);
    }
}

#[test]
fn key_names_are_unique_within_scope() {
    for scope in [ConfigScope::Broker, ConfigScope::Topic, ConfigScope::Group] {
        let names: SortedSet<&str> = all(scope).map(|key| key.name).collect();
        assert_eq!(names.len(), all(scope).count(), "{scope}");
    }
}

#[test]
fn find_returns_every_key_by_name() {
    for scope in [ConfigScope::Broker, ConfigScope::Topic, ConfigScope::Group] {
        for key in all(scope) {
            assert_eq!(find(scope, key.name), Some(key), "the {scope} keys must be sorted by name");
        }
    }
}

#[test]
fn honoured_keys_have_documentation() {
    for scope in [ConfigScope::Broker, ConfigScope::Topic, ConfigScope::Group] {
        for key in all(scope).filter(|key| key.treatment == KeyTreatment::Honoured) {
            assert!(key.documentation.ends_with('.'), "{}", key.name);
        }
    }
}

#[test]
fn key_counts_match_kafka() {
    let count = |scope| all(scope).count();
    // Broker keys: 373 from Kafka's ConfigDef, three that are dynamic only, three that Kafka reads elsewhere, and 19
    // specific to gregor. The broker and topic tables each add one key from KIP-966 that Kafka does not have yet.
    // Three topic keys are specific to gregor.
    assert_eq!(
        (count(ConfigScope::Broker), count(ConfigScope::Topic), count(ConfigScope::Group)),
        (373 + 3 + 3 + 19 + 1, 38 + 1 + 3, 27)
    );
}

#[test]
fn failure_detection_defaults_are_lower_than_kafka_and_documented() {
    let default = |name| find(ConfigScope::Broker, name).and_then(|key| key.default);
    assert_eq!(default("broker.heartbeat.interval.ms"), Some("500"));
    assert_eq!(default("broker.session.timeout.ms"), Some("3000"));
    for key in all(ConfigScope::Broker) {
        let mentions_kafka_default = key.documentation.contains("Kafka's default is");
        assert_eq!(
            key.kafka_default().is_some(),
            mentions_kafka_default,
            "the documentation of {} must state Kafka's default exactly when it differs",
            key.name
        );
    }
}

#[test]
fn did_you_mean_suggests_closest_key_for_typo() {
    assert_eq!(did_you_mean(ConfigScope::Broker, "log.retention.hour"), Some("log.retention.hours"));
    assert_eq!(did_you_mean(ConfigScope::Broker, "num.partition"), Some("num.partitions"));
    assert_eq!(did_you_mean(ConfigScope::Broker, "node.di"), Some("node.id"));
    assert_eq!(did_you_mean(ConfigScope::Topic, "retention.msec"), Some("retention.ms"));
    assert_eq!(did_you_mean(ConfigScope::Topic, "min.insync.replica"), Some("min.insync.replicas"));
    assert_eq!(did_you_mean(ConfigScope::Group, "num.standby.replicas"), Some("streams.num.standby.replicas"));
    assert_eq!(did_you_mean(ConfigScope::Topic, "colour"), None);
}

#[test]
fn did_you_mean_suggests_internal_key_only_if_operator_sets_it() {
    assert_eq!(did_you_mean(ConfigScope::Broker, "gregor.http.listner"), Some("gregor.http.listener"));
    assert_eq!(did_you_mean(ConfigScope::Broker, "super.user"), Some("super.users"));
    assert_eq!(did_you_mean(ConfigScope::Broker, "unstable.api.version.enable"), None);
    assert_eq!(did_you_mean(ConfigScope::Topic, "gregor.miror"), None);
}

#[test]
fn did_you_mean_skips_keys_of_other_length_or_characters() {
    let compared = |name: &str| candidates(ConfigScope::Broker, name, 3).collect::<Vec<_>>();
    assert!(compared(&"log.retention.ms".repeat(2_000)).is_empty());
    for length in 1..100 {
        assert!(compared(&"e".repeat(length)).is_empty(), "{length}");
    }
    assert_eq!(compared("elbane.noitcele.redael.naelcnu"), ["unclean.leader.election.enable"]);
}

#[test]
fn did_you_mean_skips_no_key_within_allowed_distance() {
    for scope in [ConfigScope::Broker, ConfigScope::Topic, ConfigScope::Group, ConfigScope::ClientMetrics] {
        for key in suggestible(scope) {
            assert!(key.is_ascii() && key.len() < 255, "{key}");
            let first = &key[..1];
            let second = &key[1..2];
            let rest = &key[2..];
            let typos = [rest.to_owned(), format!("{key}ééé"), format!("éé{rest}"), format!("{second}{first}{rest}")];
            for name in typos {
                let allowed = osa_distance(key, &name);
                assert!(candidates(scope, &name, allowed).any(|candidate| candidate == key), "{name}");
            }
        }
    }
}

#[test]
fn synonyms_are_broker_keys_of_compatible_type() {
    for key in all(ConfigScope::Topic) {
        for synonym in synonyms(key.name) {
            let broker_key = find(ConfigScope::Broker, synonym.name).expect("every synonym is a broker key");
            let numbers = [ConfigType::Int, ConfigType::Long];
            let is_compatible =
                broker_key.kind == key.kind || (numbers.contains(&broker_key.kind) && numbers.contains(&key.kind));
            assert!(is_compatible, "{} for {}", synonym.name, key.name);
            assert!(topic_keys_for(synonym.name).any(|name| name == key.name));
        }
    }
}
