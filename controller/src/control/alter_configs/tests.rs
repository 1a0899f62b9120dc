//! Tests of AlterConfigs and IncrementalAlterConfigs.

use super::super::fixture::Fixture;
use super::super::operations::AlterConfigs;
use super::*;
use protocol::messages::alter_configs_request::{self as legacy};
use protocol::messages::broker_registration_request::Feature;
use protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn resource(resource_type: i8, name: &str, changes: &[(&str, i8, Option<&str>)]) -> AlterConfigsResource {
    let change = |(name, operation, value): &(&str, i8, Option<&str>)| {
        AlterableConfig::default().with_name(text(name)).with_config_operation(*operation).with_value(value.map(text))
    };
    AlterConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(text(name))
        .with_configs(changes.iter().map(change).collect())
}

fn outcome(name: &StrBytes, code: i16, message: Option<StrBytes>) -> String {
    let code = ErrorCode::from_code(code).expect("the error code is known");
    let message = message.map(|message| message.to_string()).unwrap_or_default();
    format!("{:?} {code} {message}", name.as_str()).trim_end().to_owned()
}

/// Returns a request as a broker forwards it to a quorum of the controller 3000.
pub(in crate::control) fn forwarded<R>(request: R) -> AlterConfigs<R> {
    AlterConfigs {
        request,
        context: ConfigChangeContext { is_forwarded: true, controller_ids: [BrokerId(3000)].into() },
    }
}

/// Sends an IncrementalAlterConfigs request and returns one result line per resource.
fn change(fixture: &mut Fixture, resources: Vec<AlterConfigsResource>) -> String {
    let request = IncrementalAlterConfigsRequest::default().with_resources(resources);
    let response = fixture.decide(forwarded(request));
    let line = |one: incremental_alter_configs_response::AlterConfigsResourceResponse| {
        outcome(&one.resource_name, one.error_code, one.error_message)
    };
    response.responses.into_iter().map(line).collect::<Vec<_>>().join("\n")
}

fn replace(fixture: &mut Fixture, resource_type: i8, name: &str, configs: &[(&str, Option<&str>)]) -> String {
    let config = |(name, value): &(&str, Option<&str>)| {
        legacy::AlterableConfig::default().with_name(text(name)).with_value(value.map(text))
    };
    let resource = legacy::AlterConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(text(name))
        .with_configs(configs.iter().map(config).collect());
    let request = AlterConfigsRequest::default().with_resources(vec![resource]);
    let response = fixture.decide(forwarded(request));
    let one = response.responses.into_iter().next().expect("the response has one resource");
    outcome(&one.resource_name, one.error_code, one.error_message)
}

fn configs(fixture: &Fixture, resource: &ConfigResource) -> String {
    fixture
        .image
        .configs
        .for_resource(resource)
        .map(|(name, value)| format!("{name}={value}"))
        .collect::<Vec<_>>()
        .join(" ")
}

fn orders() -> ConfigResource {
    ConfigResource::Topic("orders".to_owned())
}

/// Creates three brokers and a topic with a replica on each.
fn fixture() -> Fixture {
    let mut fixture = Fixture::with_brokers(&[], 3);
    fixture.topic("orders", &[&[1, 2, 3]], &[("retention.ms", "1000"), ("min.insync.replicas", "2")]);
    fixture
}

#[test]
fn incremental_alter_applies_set_delete_append_and_subtract() {
    let mut fixture = fixture();
    let changes = [
        ("retention.ms", DELETE, None),
        ("segment.bytes", SET, Some("1048576")),
        ("cleanup.policy", APPEND, Some("compact")),
        ("leader.replication.throttled.replicas", APPEND, Some("0:1,0:1,0:2")),
        ("follower.replication.throttled.replicas", SUBTRACT, Some("0:1")),
    ];
    insta::assert_snapshot!(change(&mut fixture, vec![resource(TOPIC, "orders", &changes)]), @r#""orders" NONE"#);
    insta::assert_snapshot!(configs(&fixture, &orders()), @"cleanup.policy=delete,compact follower.replication.throttled.replicas= leader.replication.throttled.replicas=0:1,0:2 min.insync.replicas=2 segment.bytes=1048576");
    let changes = [("cleanup.policy", SUBTRACT, Some("delete")), ("retention.ms", DELETE, None)];
    change(&mut fixture, vec![resource(TOPIC, "orders", &changes)]);
    assert_eq!(fixture.image.configs.get(&orders(), "cleanup.policy"), Some("compact"));
    assert_eq!(fixture.records.len(), 1, "deleting an unset config writes no record: {:?}", fixture.records);
}

#[test]
fn incremental_alter_is_atomic_per_resource() {
    let mut fixture = fixture();
    let before = configs(&fixture, &orders());
    let changes = [("retention.ms", SET, Some("5")), ("segment.bytes", SET, Some("few"))];
    let valid = resource(BROKER, "", &[("log.retention.ms", SET, Some("7"))]);
    insta::assert_snapshot!(change(&mut fixture, vec![resource(TOPIC, "orders", &changes), valid]), @r#"
    "orders" INVALID_CONFIG Invalid value few for configuration segment.bytes: Not a number of type INT
    "" NONE
    "#);
    assert_eq!(configs(&fixture, &orders()), before);
    assert_eq!(configs(&fixture, &ConfigResource::Broker(None)), "log.retention.ms=7 min.insync.replicas=1");
}

#[test]
fn incremental_alter_writes_nothing_when_validate_only() {
    let mut fixture = fixture();
    let before = configs(&fixture, &orders());
    for value in ["5", "five"] {
        let resources = vec![resource(TOPIC, "orders", &[("retention.ms", SET, Some(value))])];
        let request = IncrementalAlterConfigsRequest::default().with_resources(resources).with_validate_only(true);
        let response = fixture.decide(forwarded(request));
        let rejected = response.responses[0].error_code == ErrorCode::InvalidConfig.code();
        assert_eq!(rejected, value == "five");
        assert!(fixture.records.is_empty());
    }
    assert_eq!(configs(&fixture, &orders()), before);
}

#[test]
fn legacy_alter_replaces_all_configs_of_resource() {
    let mut fixture = fixture();
    insta::assert_snapshot!(replace(&mut fixture, TOPIC, "orders", &[("segment.ms", Some("9"))]), @r#""orders" NONE"#);
    assert_eq!(configs(&fixture, &orders()), "segment.ms=9");
    insta::assert_snapshot!(replace(&mut fixture, TOPIC, "orders", &[("segment.ms", None)]), @r#""orders" INVALID_REQUEST Null value not supported for : segment.ms"#);
    insta::assert_snapshot!(replace(&mut fixture, TOPIC, "orders", &[("segment.ms", Some("x"))]), @r#""orders" INVALID_CONFIG Invalid value x for configuration segment.ms: Not a number of type LONG"#);
    assert_eq!(configs(&fixture, &orders()), "segment.ms=9");
    replace(&mut fixture, TOPIC, "orders", &[]);
    assert_eq!(configs(&fixture, &orders()), "");
}

#[test]
fn incremental_alter_rejects_invalid_resources() {
    let mut fixture = fixture();
    let set = |resource_type, name| resource(resource_type, name, &[("retention.ms", SET, Some("5"))]);
    let of_broker = |name| resource(BROKER, name, &[("log.retention.ms", SET, Some("5"))]);
    let resources = vec![
        set(TOPIC, ""),
        set(TOPIC, "a/b"),
        set(TOPIC, "nowhere"),
        set(TOPIC, "orders"),
        set(TOPIC, "orders"),
        of_broker("one"),
        of_broker("-1"),
        of_broker("9"),
        of_broker("2"),
        set(8, "1"),
        set(99, "x"),
    ];
    insta::assert_snapshot!(change(&mut fixture, resources), @r#"
    "" INVALID_REQUEST Default topic resources are not allowed.
    "a/b" INVALID_TOPIC_EXCEPTION Topic name is invalid: it contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'
    "nowhere" UNKNOWN_TOPIC_OR_PARTITION The topic 'nowhere' does not exist.
    "orders" INVALID_REQUEST Each resource must appear at most once.
    "orders" INVALID_REQUEST Each resource must appear at most once.
    "one" INVALID_REQUEST Unable to parse broker name as a base 10 number.
    "-1" INVALID_REQUEST Invalid negative broker ID.
    "9" BROKER_ID_NOT_REGISTERED No node with id 9 found.
    "2" NONE
    "1" INVALID_REQUEST Unknown resource type 8
    "x" INVALID_REQUEST Unknown resource type 99
    "#);
}

#[test]
fn incremental_alter_rejects_invalid_operations_and_values() {
    let mut fixture = fixture();
    let long = "9".repeat(VALUE_BYTES_MAX + 1);
    let mut rejection = |resource_type, name: &str, changes: &[(&str, i8, Option<&str>)]| {
        change(&mut fixture, vec![resource(resource_type, name, changes)])
    };
    let rejections = [
        rejection(TOPIC, "orders", &[("retention.ms", SET, Some("1")), ("retention.ms", DELETE, None)]),
        rejection(TOPIC, "orders", &[("retention.ms", SET, None), ("segment.ms", APPEND, None)]),
        rejection(TOPIC, "orders", &[("retention.ms", 4, Some("1"))]),
        rejection(TOPIC, "orders", &[("retention.ms", APPEND, Some("1"))]),
        rejection(TOPIC, "orders", &[("retention.msec", SET, Some("1"))]),
        rejection(TOPIC, "orders", &[("cleanup.policy", SET, Some("keep"))]),
        rejection(
            TOPIC,
            "orders",
            &[("max.compaction.lag.ms", SET, Some("1")), ("min.compaction.lag.ms", SET, Some("2"))],
        ),
        rejection(TOPIC, "orders", &[("retention.ms", SET, Some(&long))]),
        rejection(BROKER, "", &[("listeners", SET, Some("PLAINTEXT://:1")), ("node.id", SET, Some("7"))]),
        rejection(BROKER, "1", &[("log.retention.ms", SET, Some("soon"))]),
        rejection(BROKER, "1", &[("min.insync.replicas", SET, Some("2"))]),
    ];
    insta::assert_snapshot!(rejections.join("\n"), @r#"
    "orders" INVALID_REQUEST Error due to duplicate config keys
    "orders" INVALID_REQUEST Null value not supported for : retention.ms, segment.ms
    "orders" INVALID_REQUEST Unknown operations type 4
    "orders" INVALID_CONFIG Can't APPEND to key retention.ms because its type is not LIST.
    "orders" INVALID_CONFIG Unknown topic config name: retention.msec (did you mean retention.ms?)
    "orders" INVALID_CONFIG Invalid value keep for configuration cleanup.policy: String must be one of: compact, delete
    "orders" INVALID_CONFIG conflict topic config setting min.compaction.lag.ms (2) > max.compaction.lag.ms (1)
    "orders" INVALID_CONFIG The configuration value cannot be added because it exceeds the maximum value size of 32767 bytes.
    "" INVALID_REQUEST Cannot update these configs dynamically: [listeners, node.id]
    "1" INVALID_REQUEST Invalid value soon for configuration log.retention.ms: Not a number of type LONG
    "1" INVALID_CONFIG Broker-level min.insync.replicas cannot be altered while ELR is enabled.
    "#);
}

#[test]
fn incremental_alter_returns_kafka_error_code_when_value_violates_limit() {
    let mut cluster = fixture();
    for (resource_type, name, key, value, code) in [
        (TOPIC, "orders", "segment.bytes", "1048575", "INVALID_CONFIG"),
        (TOPIC, "orders", "cleanup.policy", "delete,,compact", "INVALID_CONFIG"),
        (BROKER, "", "log.segment.bytes", "1048575", "INVALID_REQUEST"),
        (BROKER, "", "max.connections.per.ip", "0", "INVALID_REQUEST"),
        (BROKER, "", "sasl.kerberos.service.name", "kafka", "INVALID_REQUEST"),
        (BROKER, "", "listener.name.a.ssl.keystore.location", "a.pem", "INVALID_REQUEST"),
        (BROKER, "1", "log.retention.ms", "0", "INVALID_REQUEST"),
        (BROKER, "1", "log.cleaner.threads", "0", "INVALID_REQUEST"),
        (BROKER, "1", "log.cleaner.dedupe.buffer.size", "1000", "INVALID_REQUEST"),
        (BROKER, "1", "min.insync.replicas", "0", "INVALID_REQUEST"),
    ] {
        let result = change(&mut cluster, vec![resource(resource_type, name, &[(key, SET, Some(value))])]);
        assert!(result.contains(code) && result.contains(key), "{key}={value}: {result}");
    }
}

#[test]
fn elr_is_cleared_before_topic_min_isr_is_lowered() {
    let mut fixture = fixture();
    fixture.isr("orders", &[1]);
    assert_eq!(fixture.partition("orders").elr, [BrokerId(2), BrokerId(3)]);
    let change_to = |fixture: &mut Fixture, min: &str| {
        change(fixture, vec![resource(TOPIC, "orders", &[(MIN_INSYNC_REPLICAS, SET, Some(min))])]);
    };
    change_to(&mut fixture, "3");
    assert_eq!(fixture.partition("orders").elr.len(), 2, "the ISR is still below min.insync.replicas");
    change_to(&mut fixture, "1");
    assert!(fixture.partition("orders").elr.is_empty());
    let names: Vec<&str> = fixture.records.iter().map(Record::name).collect();
    assert_eq!(names, ["PartitionChange", "Config"], "the ELR is cleared before min.insync.replicas is lowered");
}

#[test]
fn cluster_min_isr_applies_to_topics_without_override_and_cannot_be_removed() {
    let mut fixture = Fixture::with_brokers(&[("min.insync.replicas", "2")], 3);
    fixture.topic("orders", &[&[1, 2, 3]], &[]);
    fixture.topic("payments", &[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
    for name in ["orders", "payments"] {
        fixture.isr(name, &[1]);
    }
    change(&mut fixture, vec![resource(BROKER, "", &[(MIN_INSYNC_REPLICAS, SET, Some("1"))])]);
    assert!(fixture.partition("orders").elr.is_empty());
    assert_eq!(fixture.partition("payments").elr.len(), 2);
    let removed = change(&mut fixture, vec![resource(BROKER, "", &[(MIN_INSYNC_REPLICAS, DELETE, None)])]);
    insta::assert_snapshot!(removed, @r#""" INVALID_CONFIG Cluster-level min.insync.replicas cannot be removed while ELR is enabled."#);
}

#[test]
fn leaderless_partition_gets_leader_after_unclean_election_is_enabled() {
    let mut fixture = Fixture::with_brokers(&[], 3);
    fixture.topic("orders", &[&[1, 2]], &[]);
    fixture.isr("orders", &[1]);
    fixture.fence(1);
    assert_eq!(fixture.partition("orders").leader, None);
    change(&mut fixture, vec![resource(TOPIC, "orders", &[("unclean.leader.election.enable", SET, Some("true"))])]);
    fixture.report_log_end(2, "orders", (0, 10));
    assert_eq!(fixture.partition("orders").leader, Some(BrokerId(2)));
}

#[test]
fn controller_stores_group_and_client_metrics_configs_when_valid() {
    let mut fixture = Fixture::with_brokers(&[], 1);
    let session = |name, value| resource(GROUP, name, &[("consumer.session.timeout.ms", SET, Some(value))]);
    let resources = vec![
        session("g", "50000"),
        session("short", "1000"),
        session("", "50000"),
        resource(GROUP, "typo", &[("colour", SET, Some("red"))]),
        resource(CLIENT_METRICS, "m", &[("metrics", APPEND, Some("a.,b."))]),
        resource(CLIENT_METRICS, "typo", &[("colour", SET, Some("red"))]),
        resource(CLIENT_METRICS, "", &[]),
    ];
    insta::assert_snapshot!(change(&mut fixture, resources), @r#"
    "g" NONE
    "short" INVALID_CONFIG consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive. The nodes' group.consumer.min.session.timeout.ms sets this limit.
    "" INVALID_REQUEST Default group resources are not allowed.
    "typo" INVALID_CONFIG Unknown group config name: colour
    "m" NONE
    "typo" INVALID_REQUEST Unknown client metrics configuration: colour
    "" INVALID_REQUEST Subscription name can't be empty
    "#);
    assert_eq!(fixture.records.len(), 2);
    assert_eq!(configs(&fixture, &ConfigResource::Group("g".into())), "consumer.session.timeout.ms=50000");
    assert_eq!(configs(&fixture, &ConfigResource::ClientMetrics("m".into())), "metrics=a.,b.");
}

#[test]
fn controller_rejects_remaining_resources_when_request_exceeds_byte_limit() {
    let mut fixture = Fixture::with_brokers(&[], 1);
    let changes = [("consumer.session.timeout.ms", SET, Some("50000"))];
    let resources = (0..300).map(|number| resource(GROUP, &format!("{number:032000}"), &changes)).collect();
    let rejected = change(&mut fixture, resources).matches("POLICY_VIOLATION").count();
    assert_eq!((fixture.records.len(), rejected), (261, 39));
}

#[test]
fn controller_rejects_duplicate_broker_resource_when_id_is_spelled_differently() {
    let mut fixture = Fixture::with_brokers(&[], 1);
    let outcomes = change(&mut fixture, vec![resource(BROKER, "1", &[]), resource(BROKER, "01", &[])]);
    assert_eq!(outcomes.matches("at most once").count(), 2, "{outcomes}");
}

#[test]
fn legacy_alter_writes_nothing_when_validate_only() {
    let mut fixture = fixture();
    let resource = legacy::AlterConfigsResource::default().with_resource_type(TOPIC).with_resource_name(text("orders"));
    let request = AlterConfigsRequest::default().with_resources(vec![resource]).with_validate_only(true);
    assert_eq!(fixture.decide(forwarded(request)).responses[0].error_code, 0);
    assert_eq!(fixture.records, []);
}

#[test]
fn incremental_alter_accepts_broker_zero_numeric_names_and_longest_value() {
    let mut fixture = fixture();
    fixture.register(0, 1, None);
    let longest = "m".repeat(32_767);
    let subscription = |name| resource(CLIENT_METRICS, name, &[("metrics", SET, Some(&longest))]);
    let outcomes = change(&mut fixture, vec![resource(BROKER, "0", &[]), subscription("1"), subscription("01")]);
    assert_eq!(outcomes, "\"0\" NONE\n\"1\" NONE\n\"01\" NONE");
}

#[test]
fn subtract_removes_one_occurrence_per_given_item() {
    let rest = apply_op(&orders(), "cleanup.policy", &ConfigOp::Subtract("delete"), Some("delete,compact,delete"));
    assert_eq!(rest, Ok(Some("compact,delete".to_owned())));
}

#[test]
fn byte_limit_is_charged_only_for_changed_configs() {
    let fixture = fixture();
    let properties = metadata::config::Properties::new();
    let mut draft = MetadataDraft::new(&fixture.image, &properties);
    let request = resource(TOPIC, "orders", &[("retention.ms", DELETE, None), ("segment.ms", SET, Some("9"))]);
    let mut remaining_bytes = 2 * (RECORD_OVERHEAD_BYTES + "orders".len()) + "retention.ms".len() + "segment.ms9".len();
    let context = forwarded(()).context;
    assert_eq!(alter_one(&mut draft, &parse_incremental(&request), &context, &mut remaining_bytes), Ok(()));
    assert_eq!(remaining_bytes, 0);
}

const TIERED: (&str, &str) = ("remote.storage.enable", "true");

/// Returns a cluster whose only broker has an object store.
fn with_object_store() -> Fixture {
    let mut fixture = Fixture::new(&[("remote.log.storage.system.enable", "true")]);
    let mut request = fixture.registration(1, 1, None);
    let feature = Feature::default().with_name(text(metadata::config::tiering::BROKER_FEATURE));
    request.features.push(feature.with_max_supported_version(1));
    fixture.decide(request);
    fixture.send_heartbeat(1);
    fixture
}

fn with_tiered_topic() -> Fixture {
    let mut fixture = with_object_store();
    fixture.topic("orders", &[&[1]], &[TIERED]);
    fixture
}

fn set_on_orders(fixture: &mut Fixture, configs: &[(&str, &str)]) -> String {
    let changes: Vec<_> = configs.iter().map(|(name, value)| (*name, SET, Some(*value))).collect();
    change(fixture, vec![resource(TOPIC, "orders", &changes)])
}

#[test]
fn tiered_topic_rejects_conflicting_configs() {
    let cases: [(&[(&str, &str)], &str); 6] = [
        (&[("cleanup.policy", "compact,delete")], "unsupported for compacted topics"),
        (&[("local.retention.ms", "-1")], "exceeds retention.ms=604800000"),
        (&[("local.retention.bytes", "2"), ("retention.bytes", "1")], "exceeds retention.bytes=1"),
        (&[("local.retention.ms", "1"), ("remote.log.copy.disable", "true")], "set local.retention.ms=-2"),
        (&[("remote.storage.enable", "false")], "without deleting remote data"),
        (&[("gregor.remote.storage.generation", "7")], "cannot be set"),
    ];
    for (configs, reason) in cases {
        let result = set_on_orders(&mut with_tiered_topic(), configs);
        assert!(result.contains("INVALID_CONFIG") && result.contains(reason), "{result}");
    }
}

#[test]
fn topic_cannot_be_tiered_unless_cluster_is() {
    let mut fixture = Fixture::with_brokers(&[], 1);
    fixture.topic("orders", &[&[1]], &[]);
    assert!(set_on_orders(&mut fixture, &[TIERED]).contains("Tiered Storage functionality is disabled"));
}

#[test]
fn topic_cannot_be_tiered_while_broker_has_no_object_store() {
    let mut fixture = with_object_store();
    fixture.topic("orders", &[&[1]], &[]);
    fixture.register(2, 1, None);
    assert!(set_on_orders(&mut fixture, &[TIERED]).contains("Broker 2 has no tiered storage"));
}

#[test]
fn broker_without_object_store_cannot_register_while_topic_is_tiered() {
    let mut fixture = with_tiered_topic();
    assert_eq!(fixture.register(2, 1, None).error_code, ErrorCode::UnsupportedVersion.code());

    set_on_orders(&mut fixture, &[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]);
    assert_eq!(fixture.register(2, 1, None).error_code, ErrorCode::None.code());
}

#[test]
fn tiered_topic_gets_new_generation_when_enabled_again_and_keeps_it() {
    let mut fixture = with_tiered_topic();
    set_on_orders(&mut fixture, &[("remote.storage.enable", "false"), ("remote.log.delete.on.disable", "true")]);
    set_on_orders(&mut fixture, &[TIERED]);
    replace(&mut fixture, TOPIC, "orders", &[("remote.storage.enable", Some("true"))]);
    assert_eq!(metadata::config::tiering::generation(&fixture.image, "orders"), 1);
}

#[test]
fn restored_topic_starts_above_leader_epochs_of_its_source() {
    let mut fixture = with_tiered_topic();
    fixture.topic("old", &[&[1]], &[TIERED, ("gregor.remote.storage.source", "5/AAAAAAAAAAAAAAAAAAAAAQ.0:1:1007")]);
    assert_eq!(fixture.partition("old").leader_epoch.0, 1007);
}

#[test]
fn partition_that_is_added_to_tiered_topic_starts_in_leader_epoch_of_the_others() {
    use protocol::messages::{CreatePartitionsRequest, create_partitions_request::CreatePartitionsTopic, topic_name};

    let mut fixture = with_object_store();
    fixture.topic("old", &[&[1]], &[TIERED, ("gregor.remote.storage.source", "5/AAAAAAAAAAAAAAAAAAAAAQ.0:1:1007")]);
    let topic = CreatePartitionsTopic::default().with_name(topic_name("old")).with_count(2).with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![topic]);
    fixture.decide(crate::control::operations::CreatePartitions { request, placement_seed: 1 });

    let partitions = fixture.image.topic_by_name("old").unwrap().partitions();
    assert_eq!(partitions.map(|(_, partition)| partition.leader_epoch.0).collect::<Vec<_>>(), [1007, 1007]);
}

#[test]
fn controller_takes_config_without_registration() {
    let mut fixture = Fixture::with_brokers(&[], 1);
    let set = |id| resource(BROKER, id, &[("leader.replication.throttled.rate", SET, Some("1000"))]);
    insta::assert_snapshot!(change(&mut fixture, vec![set("3000"), set("3001")]), @r#"
    "3000" NONE
    "3001" BROKER_ID_NOT_REGISTERED No node with id 3001 found.
    "#);
}

#[test]
fn direct_change_may_only_remove_cordoned_directories() {
    let cordon = |value: &str| SortedMap::from([(cordon::KEY.to_owned(), value.to_owned())]);
    for (after, is_accepted) in [("/b", true), ("", true), ("/a,/c", false), ("*", false)] {
        assert_eq!(check_cordons_no_more(&cordon("/a, /b"), &cordon(after)).is_ok(), is_accepted, "{after}");
    }
}
