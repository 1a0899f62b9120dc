//! Tests of DescribeConfigs entries.

use super::*;
use crate::image::tests::Fixture;
use crate::record::{ConfigResource, Record};

fn set(resource: ConfigResource, name: &str, value: &str) -> Record {
    Record::Config { resource, name: name.into(), value: Some(value.into()) }
}

#[test]
fn topic_description_lists_every_public_key_with_source() {
    let image = Fixture::default().record(set(ConfigResource::Topic("orders".into()), "retention.ms", "1000")).0;
    let configs =
        topic(&image, &Properties::new().with("log.segment.bytes", "65536").expect("a valid value"), "orders");
    assert_eq!(configs.len(), 38, "all keys except internal.segment.bytes, which is not set");
    let lines = configs
        .iter()
        .filter(|config| config.source != ConfigSource::Default)
        .map(|config| format!("{} {:?} {:?} {:?}", config.name, config.value, config.source, config.synonyms));
    insta::assert_snapshot!(lines.collect::<Vec<_>>().join("\n"), @r#"
    retention.ms Some("1000") DynamicTopic [DescribedSynonym { name: "retention.ms", value: Some("1000"), source: DynamicTopic }, DescribedSynonym { name: "log.retention.hours", value: Some("168"), source: Default }]
    segment.bytes Some("65536") StaticBroker [DescribedSynonym { name: "log.segment.bytes", value: Some("65536"), source: StaticBroker }, DescribedSynonym { name: "log.segment.bytes", value: Some("1073741824"), source: Default }]
    "#);
}

#[test]
fn broker_description_lists_configs_and_hides_sensitive_values() {
    let properties = Properties::new().with("ssl.key.password", "secret").expect("a valid value");
    let configs = broker(&Image::default(), &properties, Some(BrokerId(1)));
    let find = |name: &str| configs.iter().find(|config| config.name == name).expect("every public key is described");
    assert_eq!((find("ssl.key.password").sensitive, find("ssl.key.password").value.clone()), (true, None));
    assert_eq!(find("ssl.key.password").source, ConfigSource::StaticBroker);
    assert!(find("log.retention.hours").read_only);
    assert!(!find("log.retention.ms").read_only);
    assert_eq!(find("broker.session.timeout.ms").value.as_deref(), Some("3000"));
}

#[test]
fn cluster_default_description_lists_only_cluster_wide_overrides() {
    let image = Fixture::default()
        .record(set(ConfigResource::Broker(None), "log.retention.ms", "5"))
        .record(set(ConfigResource::Broker(Some(BrokerId(1))), "log.retention.ms", "6"))
        .0;
    let configs = broker(&image, &Properties::new(), None);
    let values: Vec<_> = configs.iter().map(|config| (&*config.name, config.value.as_deref())).collect();
    assert_eq!(values, [("log.retention.ms", Some("5"))]);
}

#[test]
fn broker_description_lists_synonyms_in_other_time_units() {
    let properties = Properties::new().with("log.retention.ms", "1000").expect("a valid value");
    let configs = broker(&Image::default(), &properties, Some(BrokerId(1)));
    let line = |name: &str| {
        let config = configs.iter().find(|config| config.name == name).expect("every public key is described");
        let synonyms =
            config.synonyms.iter().map(|one| format!("{}={}", one.name, one.value.as_deref().unwrap_or("-")));
        let synonyms: Vec<String> = synonyms.collect();
        format!("{name} {:?} {:?} [{}]", config.value, config.source, synonyms.join(" "))
    };
    let lines = ["log.retention.ms", "log.retention.minutes", "log.retention.hours", "log.roll.ms"].map(line);
    insta::assert_snapshot!(lines.join("\n"), @r#"
    log.retention.ms Some("1000") StaticBroker [log.retention.ms=1000 log.retention.hours=168]
    log.retention.minutes None Default []
    log.retention.hours Some("168") Default [log.retention.hours=168]
    log.roll.ms None Default []
    "#);
}

#[test]
fn broker_description_documents_every_config() {
    let configs = broker(&Image::default(), &Properties::new(), Some(BrokerId(1)));
    assert!(configs.len() > 300 && configs.iter().all(|config| config.documentation.is_some()));
    assert!(
        configs.iter().all(|config| !config.name.ends_with("throttled.rate")),
        "throttle rates are described only when set"
    );
}

/// Formats one config as its value followed by its synonyms, each prefixed with the code of its source.
fn with_synonyms(configs: &[DescribedConfig], name: &str) -> String {
    let config = configs.iter().find(|config| config.name == name).expect("a known key");
    let synonym = |synonym: &DescribedSynonym| {
        format!(" {}:{}={}", synonym.source.code(), synonym.name, synonym.value.as_deref().unwrap_or("null"))
    };
    let synonyms: String = config.synonyms.iter().map(synonym).collect();
    format!("{}:{}{synonyms}", config.source.code(), config.value.as_deref().unwrap_or("null"))
}

#[test]
fn group_config_falls_back_to_broker_key_when_unset() {
    let image =
        Fixture::default().record(set(ConfigResource::Group("g".into()), "consumer.session.timeout.ms", "50000")).0;
    let properties = Properties::new().with("group.consumer.heartbeat.interval.ms", "6000").expect("a valid value");
    let configs = group(&image, &properties, "g");
    assert_eq!(
        with_synonyms(&configs, "consumer.session.timeout.ms"),
        "8:50000 8:consumer.session.timeout.ms=50000 5:group.consumer.session.timeout.ms=45000"
    );
    assert_eq!(
        with_synonyms(&configs, "consumer.heartbeat.interval.ms"),
        "4:6000 4:group.consumer.heartbeat.interval.ms=6000 5:group.consumer.heartbeat.interval.ms=5000"
    );
    assert_eq!(with_synonyms(&configs, "share.auto.offset.reset"), "5:latest 5:share.auto.offset.reset=latest");
}

#[test]
fn topic_config_has_only_broker_keys_as_default_synonyms() {
    let configs = topic(&Image::default(), &Properties::new(), "orders");
    assert_eq!(with_synonyms(&configs, "leader.replication.throttled.replicas"), "5:");
    assert_eq!(with_synonyms(&configs, "flush.ms"), "5:9223372036854775807");
    assert_eq!(with_synonyms(&configs, "compression.type"), "5:producer 5:compression.type=producer");
}

#[test]
fn canonical_value_is_spelled_as_in_kafka() {
    for (name, written, shown) in [
        ("unclean.leader.election.enable", "FALSE", "false"),
        ("retention.ms", " +5 ", "5"),
        ("cleanup.policy", " delete , compact", "delete,compact"),
        ("min.cleanable.dirty.ratio", "1", "1.0"),
        ("min.cleanable.dirty.ratio", "0.0001", "1.0E-4"),
        ("min.cleanable.dirty.ratio", ".00025", "2.5E-4"),
    ] {
        let image = Fixture::default().record(set(ConfigResource::Topic("orders".into()), name, written)).0;
        let configs = topic(&image, &Properties::new(), "orders");
        let config = configs.into_iter().find(|it| it.name == name).expect("the key is public").with_canonical_value();
        assert_eq!([config.value.as_deref(), config.synonyms[0].value.as_deref()], [Some(shown); 2], "{name}");
    }
}

#[test]
fn client_metrics_config_has_synonym_only_when_set() {
    let image = Fixture::default().record(set(ConfigResource::ClientMetrics("m".into()), "metrics", "*")).0;
    let configs = client_metrics(&image, "m");
    assert_eq!(with_synonyms(&configs, "metrics"), "7:* 7:metrics=*");
    assert_eq!(with_synonyms(&configs, "interval.ms"), "5:300000");
}

#[test]
fn broker_description_lists_listener_overrides_and_hides_their_secrets() {
    let jaas = "listener.name.a.plain.sasl.jaas.config";
    let store = "listener.name.a.ssl.keystore.location";
    let properties = Properties::new().with(jaas, "secret").and_then(|all| all.with(store, "old")).unwrap();
    let image = Fixture::default().record(set(ConfigResource::Broker(Some(BrokerId(1))), store, "new")).0;
    let mut configs = broker(&image, &properties, Some(BrokerId(1)));
    configs.retain(|config| config.name.starts_with("listener.name."));
    let values: Vec<_> =
        configs.iter().map(|config| (&*config.name, config.value.as_deref(), config.read_only)).collect();
    assert_eq!(values, [(jaas, None, true), (store, Some("new"), false)]);
    assert!(!format!("{configs:?}").contains("secret"));
}

#[test]
fn broker_description_lists_cluster_wide_listener_limit_and_hides_value_of_unknown_key() {
    let limit = "listener.name.a.max.connections";
    let image = Fixture::default()
        .record(set(ConfigResource::Broker(None), limit, "5"))
        .record(set(ConfigResource::Broker(None), "key.of.a.plugin", "secret"))
        .0;
    for id in [None, Some(BrokerId(1))] {
        let configs = broker(&image, &Properties::new(), id);
        assert_eq!(with_synonyms(&configs, limit), format!("3:5 3:{limit}=5"));
        assert_eq!(with_synonyms(&configs, "key.of.a.plugin"), "3:null 3:key.of.a.plugin=null");
    }
}

#[test]
fn broker_description_has_no_text_from_config_provider() {
    let mut properties = Properties::new();
    for (name, text) in [("broker.rack", "secret"), ("ssl.key.password", "secret"), ("num.partitions", "7")] {
        properties = properties.with(name, text).expect("a valid value");
        let provided = crate::config::ProvidedValue { written: "${env:A}".to_owned(), replacements: Vec::new() };
        properties.mark_provided(name, provided);
    }
    let configs = broker(&Image::default(), &properties, Some(BrokerId(1)));
    assert_eq!(with_synonyms(&configs, "broker.rack"), "4:${env:A} 4:broker.rack=${env:A}");
    assert_eq!(with_synonyms(&configs, "ssl.key.password"), "4:null 4:ssl.key.password=null");
    assert!(with_synonyms(&configs, "num.partitions").starts_with("4:7 "));
}
