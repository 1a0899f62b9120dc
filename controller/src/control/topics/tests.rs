//! Tests of CreateTopics and DeleteTopics.

use super::super::fixture::{Fixture, config, line};
use super::*;
use crate::control::operations::DeleteTopics;
use metadata::record::ConfigResource;
use protocol::messages::WireBrokerId;
use protocol::messages::broker_registration_request::Feature;
use protocol::messages::delete_topics_request::DeleteTopicState;
use uuid::Uuid;

fn topic(name: &str, partitions: i32, replication_factor: i16) -> CreatableTopic {
    CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions)
        .with_replication_factor(replication_factor)
}

fn assigned(name: &str, replicas: &[(i32, &[i32])]) -> CreatableTopic {
    let assignment = |(partition, replicas): &(i32, &[i32])| {
        CreatableReplicaAssignment::default()
            .with_partition_index(*partition)
            .with_broker_ids(replicas.iter().copied().map(WireBrokerId).collect())
    };
    topic(name, -1, -1).with_assignments(replicas.iter().map(assignment).collect())
}

/// Sends a CreateTopics request and formats the result as one line per topic.
fn outcomes(fixture: &mut Fixture, topics: Vec<CreatableTopic>) -> String {
    let response = fixture.create(CreateTopicsRequest::default().with_topics(topics));
    let line = |result: CreatableTopicResult| {
        let code = ErrorCode::from_code(result.error_code).expect("the error code is known");
        let message = result.error_message.map(|message| message.to_string()).unwrap_or_default();
        format!("{} {code} {message}", result.name.as_str()).trim_end().to_owned()
    };
    response.topics.into_iter().map(line).collect::<Vec<_>>().join("\n")
}

#[test]
fn create_topics_applies_overrides_and_defaults() {
    let mut fixture = Fixture::with_brokers(&[("num.partitions", "2"), ("default.replication.factor", "3")], 3);
    let requested = topic("orders", -1, -1).with_configs(vec![config(&("retention.ms", "1000"))]);
    let response = fixture.create(CreateTopicsRequest::default().with_topics(vec![requested]));
    let created = &response.topics[0];
    assert_eq!((created.error_code, created.num_partitions, created.replication_factor), (0, 2, 3));
    assert_eq!(created.topic_id, Uuid::from_u128(1));
    let configs = created.configs.as_ref().expect("version 5 returns the configs");
    let find =
        |name: &str| configs.iter().find(|config| config.name.as_str() == name).expect("every config key is returned");
    let value_and_source = |name: &str| (find(name).value.as_ref().map(ToString::to_string), find(name).config_source);
    assert_eq!(value_and_source("retention.ms"), (Some("1000".into()), 1));
    assert_eq!(value_and_source("segment.bytes"), (Some("1073741824".into()), 5));
    let names: Vec<&str> = fixture.records.iter().map(Record::name).collect();
    assert_eq!(names, ["Topic", "Config", "Partition", "Partition"]);
}

#[test]
fn create_topics_writes_no_records_when_validate_only() {
    let mut fixture = Fixture::with_brokers(&[], 1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic("orders", 1, 1)]).with_validate_only(true);
    let response = fixture.create(request);
    assert_eq!((response.topics[0].error_code, response.topics[0].num_partitions), (0, 1));
    assert!(fixture.records.is_empty());
    assert!(fixture.image.topic_by_name("orders").is_none());
}

#[test]
fn create_topics_rejects_invalid_names() {
    let mut fixture = Fixture::with_brokers(&[], 1);
    fixture.topic("a.b", &[&[1]], &[]);
    let names = ["", "..", "a/b", "a_b", "a.b", "__cluster_metadata", "twice", "twice", "fine"];
    let topics = names.map(|name| topic(name, 1, 1)).to_vec();
    insta::assert_snapshot!(outcomes(&mut fixture, topics), @"
     INVALID_TOPIC_EXCEPTION Topic name is invalid: the empty string is not allowed
    .. INVALID_TOPIC_EXCEPTION Topic name is invalid: '..' is not allowed
    a/b INVALID_TOPIC_EXCEPTION Topic name is invalid: it contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'
    a_b INVALID_TOPIC_EXCEPTION Topic 'a_b' collides with existing topic: a.b
    a.b TOPIC_ALREADY_EXISTS Topic 'a.b' already exists.
    __cluster_metadata INVALID_REQUEST Creation of internal topic __cluster_metadata is prohibited.
    twice INVALID_REQUEST Duplicate topic name.
    fine NONE
    ");
}

#[test]
fn create_topics_rejects_name_collision_within_request() {
    let mut fixture = Fixture::with_brokers(&[], 1);
    insta::assert_snapshot!(outcomes(&mut fixture, vec![topic("a.b", 1, 1), topic("a_b", 1, 1)]), @"
    a.b NONE
    a_b INVALID_TOPIC_EXCEPTION Topic 'a_b' collides with existing topic: a.b
    ");
}

#[test]
fn create_topics_rejects_name_in_other_case_only_when_file_system_ignores_case() {
    let topics = || ["Orders", "orders", "__Cluster_Metadata"].map(|name| topic(name, 1, 1)).to_vec();
    let mut fixture = Fixture::with_brokers(&[], 1);
    assert_eq!(outcomes(&mut fixture, topics()), "Orders NONE\norders NONE\n__Cluster_Metadata NONE");

    let mut fixture = Fixture::with_brokers(&[], 1);
    let mut request = fixture.registration(2, 2, None);
    let feature = Feature::default().with_name(protocol::topic_name::IGNORES_CASE_FEATURE.into());
    request.features.push(feature.with_max_supported_version(1));
    fixture.decide(request);
    insta::assert_snapshot!(outcomes(&mut fixture, topics()), @"
    Orders NONE
    orders INVALID_TOPIC_EXCEPTION Topic 'orders' collides with existing topic 'Orders', because the file system of broker 2 ignores case: choose a name that differs in more than case.
    __Cluster_Metadata INVALID_TOPIC_EXCEPTION Topic '__Cluster_Metadata' collides with existing topic '__cluster_metadata', because the file system of broker 2 ignores case: choose a name that differs in more than case.
    ");
}

#[test]
fn create_topics_rejects_invalid_partition_count_or_replication_factor() {
    let mut fixture = Fixture::with_brokers(&[], 2);
    let topics = vec![topic("a", 0, 1), topic("b", -2, 1), topic("c", 1, 0), topic("d", 1, -2), topic("e", 1, 3)];
    insta::assert_snapshot!(outcomes(&mut fixture, topics), @"
    a INVALID_PARTITIONS Number of partitions was set to an invalid non-positive value.
    b INVALID_PARTITIONS Number of partitions was set to an invalid non-positive value.
    c INVALID_REPLICATION_FACTOR Replication factor must be larger than 0, or -1 to use the default value.
    d INVALID_REPLICATION_FACTOR Replication factor must be larger than 0, or -1 to use the default value.
    e INVALID_REPLICATION_FACTOR Unable to replicate the partition 3 time(s): The target replication factor of 3 cannot be reached because only 2 broker(s) are registered or some brokers have all their log directories cordoned.
    ");
    insta::assert_snapshot!(outcomes(&mut fixture, vec![topic("f", 10_001, 1), topic("g", 1, 1)]), @"
    f POLICY_VIOLATION Excessively large number of partitions per request.
    g POLICY_VIOLATION Excessively large number of partitions per request.
    ");
    fixture.fence(1);
    fixture.fence(2);
    insta::assert_snapshot!(outcomes(&mut fixture, vec![topic("h", 1, 1)]), @"h INVALID_REPLICATION_FACTOR Unable to replicate the partition 1 time(s): All brokers are currently fenced, or have all their log directories cordoned.");
}

#[test]
fn create_topics_rejects_invalid_manual_assignments() {
    let mut fixture = Fixture::with_brokers(&[], 3);
    fixture.fence(3);
    let topics = vec![
        assigned("a", &[(0, &[1, 2]), (0, &[2, 1])]),
        assigned("b", &[(0, &[1]), (2, &[2])]),
        assigned("c", &[(0, &[1, 1])]),
        assigned("d", &[(0, &[1, 9])]),
        assigned("e", &[(0, &[])]),
        assigned("f", &[(0, &[1, 2]), (1, &[1])]),
        assigned("g", &[(0, &[3])]),
        assigned("h", &[(0, &[1])]).with_num_partitions(1),
        assigned("i", &[(0, &[1])]).with_replication_factor(1),
        assigned("j", &[(1, &[2, 3]), (0, &[3, 1])]),
    ];
    insta::assert_snapshot!(outcomes(&mut fixture, topics), @"
    a INVALID_REPLICA_ASSIGNMENT Found multiple manual partition assignments for partition 0
    b INVALID_REPLICA_ASSIGNMENT partitions should be a consecutive 0-based integer sequence
    c INVALID_REPLICA_ASSIGNMENT The manual partition assignment includes the broker 1 more than once.
    d INVALID_REPLICA_ASSIGNMENT The manual partition assignment includes broker 9, but no such broker is registered.
    e INVALID_REPLICA_ASSIGNMENT The manual partition assignment includes an empty replica list.
    f INVALID_REPLICA_ASSIGNMENT The manual partition assignment includes a partition with 1 replica(s), but this is not consistent with previous partitions, which have 2 replica(s).
    g INVALID_REPLICA_ASSIGNMENT All brokers specified in the manual partition assignment for partition 0 are fenced or in controlled shutdown.
    h INVALID_REQUEST A manual partition assignment was specified, but numPartitions was not set to -1.
    i INVALID_REQUEST A manual partition assignment was specified, but replication factor was not set to -1.
    j NONE
    ");
    let created = fixture.image.topic_by_name("j").expect("the valid topic was created");
    let lines: Vec<String> = created.partitions().map(|(_, state)| line(state)).collect();
    insta::assert_snapshot!(lines.join("\n"), @"
    leader 1 epoch 0  isr 1
    leader 2 epoch 0  isr 2
    ");
}

#[test]
fn create_topics_rejects_invalid_configs() {
    let mut fixture = Fixture::with_brokers(&[], 1);
    let with = |name: &str, entry: (&str, &str)| topic(name, 1, 1).with_configs(vec![config(&entry)]);
    let mut without_value = with("a", ("retention.ms", ""));
    without_value.configs[0].value = None;
    let topics = vec![
        without_value,
        with("b", ("retention.msec", "1")),
        with("c", ("min.insync.replicas", "0")),
        with("d", ("cleanup.policy", "burn")),
    ];
    insta::assert_snapshot!(outcomes(&mut fixture, topics), @"
    a INVALID_CONFIG Null value not supported for topic configs: retention.ms
    b INVALID_CONFIG Unknown topic config name: retention.msec (did you mean retention.ms?)
    c INVALID_CONFIG Invalid value 0 for configuration min.insync.replicas: Value must be at least 1
    d INVALID_CONFIG Invalid value burn for configuration cleanup.policy: String must be one of: compact, delete
    ");
    assert!(fixture.records.is_empty());
}

/// Sends a DeleteTopics request and formats the result as one line per topic.
fn deletions(fixture: &mut Fixture, request: DeleteTopicsRequest, version: i16) -> String {
    let response = fixture.decide(DeleteTopics { request, version });
    let line = |result: DeletableTopicResult| {
        let code = ErrorCode::from_code(result.error_code).expect("the error code is known");
        let name = result.name.map_or("-".to_owned(), |name| name.to_string());
        let message = result.error_message.map(|message| message.to_string()).unwrap_or_default();
        format!("{name} {} {code} {message}", TopicId(result.topic_id)).trim_end().to_owned()
    };
    response.responses.into_iter().map(line).collect::<Vec<_>>().join("\n")
}

fn state(name: Option<&str>, id: u128) -> DeleteTopicState {
    DeleteTopicState::default().with_name(name.map(topic_name)).with_topic_id(Uuid::from_u128(id))
}

#[test]
fn delete_topics_accepts_name_or_id() {
    let mut fixture = Fixture::with_brokers(&[], 1);
    for name in ["a", "b", "c", "d", "e"] {
        fixture.topic(name, &[&[1]], &[]);
    }
    let older = DeleteTopicsRequest::default().with_topic_names(vec![topic_name("a"), topic_name("gone")]);
    insta::assert_snapshot!(deletions(&mut fixture, older, 5), @"
    a AAAAAAAAAAAAAAAAAAAAAQ NONE
    gone AAAAAAAAAAAAAAAAAAAAAA UNKNOWN_TOPIC_OR_PARTITION This server does not host this topic-partition.
    ");
    let topics = vec![
        state(Some("b"), 0),
        state(None, 3),
        state(None, 99),
        state(Some("d"), 4),
        state(None, 0),
        state(Some("d"), 0),
        state(None, 4),
        state(Some("e"), 0),
        state(Some("e"), 0),
    ];
    let newer = DeleteTopicsRequest::default().with_topics(topics);
    insta::assert_snapshot!(deletions(&mut fixture, newer, 6), @"
    b AAAAAAAAAAAAAAAAAAAAAg NONE
    c AAAAAAAAAAAAAAAAAAAAAw NONE
    - AAAAAAAAAAAAAAAAAAAAYw UNKNOWN_TOPIC_ID This server does not host this topic ID.
    d AAAAAAAAAAAAAAAAAAAABA INVALID_REQUEST You may not specify both topic name and topic id.
    - AAAAAAAAAAAAAAAAAAAAAA INVALID_REQUEST Neither topic name nor id were specified.
    d AAAAAAAAAAAAAAAAAAAAAA INVALID_REQUEST Duplicate topic name.
    - AAAAAAAAAAAAAAAAAAAABA INVALID_REQUEST Duplicate topic id.
    e AAAAAAAAAAAAAAAAAAAAAA INVALID_REQUEST Duplicate topic name.
    ");
    let left: Vec<&str> = fixture.image.topics_by_name().map(|topic| &*topic.name).collect();
    assert_eq!(left, ["d", "e"]);
}

#[test]
fn recreated_topic_gets_new_id_and_no_old_configs() {
    let mut fixture = Fixture::with_brokers(&[], 1);
    fixture.topic("orders", &[&[1]], &[("retention.ms", "1000")]);
    let first = fixture.image.topic_by_name("orders").map(|topic| topic.id);
    deletions(&mut fixture, DeleteTopicsRequest::default().with_topic_names(vec![topic_name("orders")]), 5);
    fixture.topic("orders", &[&[1]], &[]);
    let topic = fixture.image.topic_by_name("orders").expect("the topic was recreated");
    assert_ne!(Some(topic.id), first);
    let is_topic = |resource: &ConfigResource| matches!(resource, ConfigResource::Topic(_));
    assert!(!fixture.image.configs.iter().any(|(resource, _)| is_topic(resource)));
}

#[test]
fn delete_topics_returns_version_specific_error_when_disabled() {
    let mut fixture = Fixture::with_brokers(&[("delete.topic.enable", "false")], 1);
    fixture.topic("orders", &[&[1]], &[]);
    let request = || DeleteTopicsRequest::default().with_topic_names(vec![topic_name("orders")]);
    insta::assert_snapshot!(deletions(&mut fixture, request(), 5), @"orders AAAAAAAAAAAAAAAAAAAAAA TOPIC_DELETION_DISABLED Topic deletion is disabled.");
    insta::assert_snapshot!(deletions(&mut fixture, request(), 2), @"orders AAAAAAAAAAAAAAAAAAAAAA INVALID_REQUEST Topic deletion is disabled.");
    assert!(fixture.records.is_empty());
}

#[test]
fn create_topics_allows_at_most_ten_thousand_partitions() {
    let request = |partitions| CreateTopicsRequest::default().with_topics(vec![topic("orders", partitions, 1)]);
    assert_eq!([10_000, 10_001].map(|count| is_too_large(&Properties::new(), &request(count))), [false, true]);
}

#[test]
fn delete_topics_returns_topic_deletion_disabled_since_version_3() {
    let codes = [2, 3].map(|version| deletion_disabled(version).0);
    assert_eq!(codes, [ErrorCode::InvalidRequest, ErrorCode::TopicDeletionDisabled]);
}

#[test]
fn delete_topics_rejects_duplicate_name_when_topic_is_unknown() {
    let request = DeleteTopicsRequest::default().with_topic_names(vec![topic_name("gone"); 2]);
    insta::assert_snapshot!(deletions(&mut Fixture::new(&[]), request, 5), @"gone AAAAAAAAAAAAAAAAAAAAAA INVALID_REQUEST Duplicate topic name.");
}
