//! Tests of config precedence.

use super::*;
use crate::config::topic_keys;
use crate::image::tests::Fixture;
use crate::record::Record;

fn set(resource: ConfigResource, name: &str, value: &str) -> Record {
    Record::Config { resource, name: name.into(), value: Some(value.into()) }
}

fn node(configs: &[(&str, &str)]) -> Properties {
    let with =
        |properties: Properties, (name, value): &(&str, &str)| properties.with(name, value).expect("a valid value");
    configs.iter().fold(Properties::new().with("node.id", "1").expect("a valid node id"), with)
}

/// Formats the values of a topic key, one per line, in order of precedence.
fn candidates(image: &Image, properties: &Properties, name: &str) -> String {
    let layers = ConfigLayers::for_topic(image, properties, "orders");
    let key = keys::find(ConfigScope::Topic, name).expect("a topic key");
    let line = |candidate: ConfigCandidate| format!("{:?} {} {}", candidate.source, candidate.name, candidate.value);
    topic_candidates(&layers, key).into_iter().map(line).collect::<Vec<_>>().join("\n")
}

#[test]
fn precedence_is_topic_then_broker_then_cluster_then_static_then_default() {
    let image = Fixture::default()
        .record(set(ConfigResource::Topic("orders".into()), "retention.ms", "1"))
        .record(set(ConfigResource::Broker(Some(BrokerId(1))), "log.retention.ms", "2"))
        .record(set(ConfigResource::Broker(Some(BrokerId(2))), "log.retention.ms", "22"))
        .record(set(ConfigResource::Broker(None), "log.retention.ms", "3"))
        .0;
    insta::assert_snapshot!(candidates(&image, &node(&[("log.retention.ms", "4")]), "retention.ms"), @"
    DynamicTopic retention.ms 1
    DynamicBroker log.retention.ms 2
    DynamicDefaultBroker log.retention.ms 3
    StaticBroker log.retention.ms 4
    Default log.retention.hours 604800000
    ");
}

#[test]
fn synonyms_in_hours_and_minutes_convert_to_milliseconds() {
    let image = Image::default();
    insta::assert_snapshot!(candidates(&image, &node(&[("log.retention.hours", "2")]), "retention.ms"), @"
    StaticBroker log.retention.hours 7200000
    Default log.retention.hours 604800000
    ");
    let both = node(&[("log.retention.hours", "2"), ("log.retention.minutes", "3")]);
    insta::assert_snapshot!(candidates(&image, &both, "retention.ms"), @"
    StaticBroker log.retention.minutes 180000
    StaticBroker log.retention.hours 7200000
    Default log.retention.hours 604800000
    ");
    let never = node(&[("log.retention.hours", "-1")]);
    insta::assert_snapshot!(candidates(&image, &never, "retention.ms"), @"
    StaticBroker log.retention.hours -1
    Default log.retention.hours 604800000
    ");
}

#[test]
fn topic_defaults_match_defaults_of_broker_synonyms() {
    let image = Image::default();
    let properties = Properties::new();
    let layers = ConfigLayers::for_topic(&image, &properties, "orders");
    for key in keys::all(ConfigScope::Topic) {
        let effective = topic_candidates(&layers, key).into_iter().next().map(|candidate| candidate.value);
        assert_eq!(effective.as_deref(), key.default, "{}", key.name);
    }
}

#[test]
fn stored_value_is_skipped_when_invalid() {
    let image = Fixture::default().record(set(ConfigResource::Topic("orders".into()), "retention.ms", "soon")).0;
    let properties = Properties::new();
    let layers = ConfigLayers::for_topic(&image, &properties, "orders");
    assert_eq!(topic_value(&layers, topic_keys::RETENTION_MS), 604_800_000);
}

/// A value that does not apply leaves the default in force, which for retention deletes records.
#[test]
fn each_number_that_a_broker_accepts_applies_to_its_topics() {
    let image = Image::default();
    let mut ignored = Vec::new();
    for key in keys::all(ConfigScope::Topic) {
        for synonym in keys::synonyms(key.name) {
            for value in ["-5", "-2", "-1", "0", "1", "1000", "2147483647"] {
                let Ok(properties) = Properties::new().with(synonym.name, value) else { continue };
                let found = topic_candidates(&ConfigLayers::for_topic(&image, &properties, "orders"), key);
                if !found.iter().any(|found| found.name == synonym.name && found.source != ConfigSource::Default) {
                    ignored.push(format!("{}={value}", synonym.name));
                }
            }
        }
    }
    assert_eq!(ignored, [""; 0]);

    let properties = node(&[("log.retention.hours", "-2")]);
    assert_eq!(topic_value(&ConfigLayers::for_topic(&image, &properties, "orders"), topic_keys::RETENTION_MS), -1);
}
