//! Tests of what the coordinator derives from a topology, and of the topologies that it rejects.

use super::*;

/// Returns an application that repartitions `orders` (2 partitions) and joins it with `customers` (3).
fn joining(declared_partitions: i32) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.topics.set("customers", 3);
    let group = wire::CopartitionGroup::default().with_source_topics(vec![0]).with_repartition_source_topics(vec![0]);
    fixture.subtopologies = vec![
        subtopology("0", &["orders"]).with_repartition_sink_topics(vec![topic_name("keyed")]),
        subtopology("1", &["customers"])
            .with_repartition_source_topics(internal("keyed", declared_partitions))
            .with_state_changelog_topics(internal("store", 0))
            .with_copartition_groups(vec![group]),
    ];
    fixture
}

fn missing_topics(fixture: &mut Fixture) -> Vec<String> {
    let result = fixture.send(&fixture.request("a1")).unwrap();
    result.missing_topics.iter().map(|topic| format!("{}={}", topic.name, topic.partitions)).collect()
}

#[test]
fn group_has_tasks_only_while_all_topics_have_right_partition_counts() {
    let mut fixture = joining(0);
    fixture.topics.partitions.remove("customers");
    assert_eq!(fixture.statuses("a1"), [1]);

    fixture.topics.set("customers", 3);
    assert_eq!(fixture.statuses("a1"), [3]);
    assert_eq!(missing_topics(&mut fixture), ["keyed=3", "store=3"]);
    assert_eq!(fixture.state(), "NotReady");

    fixture.topics.set("keyed", 3);
    fixture.topics.set("store", 3);
    assert_eq!(fixture.beat("a1"), "4: 0_0 0_1 1_0 1_1 1_2");

    fixture.topics.set("customers", 4);
    assert_eq!(fixture.statuses("a1"), [2]);
    assert_eq!(fixture.beat("a1"), "5:");
}

#[test]
fn declared_partition_count_must_suit_join_and_otherwise_decides_changelog() {
    assert_eq!(joining(5).statuses("a1"), [2]);

    let mut fixture = joining(5);
    fixture.subtopologies[1].copartition_groups.clear();
    assert_eq!(missing_topics(&mut fixture), ["keyed=5", "store=5"]);
}

#[test]
fn repartition_topic_has_largest_count_among_inputs_of_all_its_writers() {
    let mut fixture = joining(0);
    fixture.subtopologies[1] = subtopology("1", &[]).with_repartition_source_topics(internal("keyed", 0));
    let second_writer = subtopology("2", &["customers"]).with_repartition_sink_topics(vec![topic_name("keyed")]);
    fixture.subtopologies.push(second_writer);
    assert_eq!(missing_topics(&mut fixture), ["keyed=3"]);
}

#[test]
fn malformed_or_oversized_topology_creates_no_group() {
    let mistakes: [fn(&mut Vec<wire::Subtopology>); 8] = [
        |parts| parts[0].repartition_sink_topics.clear(),
        |parts| parts.push(subtopology("2", &[])),
        |parts| parts.push(subtopology("0", &["orders"])),
        |parts| parts[0].subtopology_id = text(&"0".repeat(250)),
        |parts| parts[0].source_topics = vec![topic_name(&"x".repeat(200)); 6_000],
        |parts| parts[0].repartition_source_topics = internal("huge", i32::MAX),
        |parts| parts[1].state_changelog_topics[0].partitions = 3,
        |parts| parts[1].copartition_groups[0].source_topics = vec![-1],
    ];
    for (index, mistake) in mistakes.into_iter().enumerate() {
        let mut fixture = joining(0);
        mistake(&mut fixture.subtopologies);
        assert_eq!(fixture.error(&fixture.request("a1")), ErrorCode::StreamsInvalidTopology, "mistake {index}");
        assert_eq!(fixture.group_type(), None);
    }
}

#[test]
fn changed_topology_is_rejected_until_group_is_deleted() {
    let mut fixture = Fixture::new();
    fixture.beat("a1");
    fixture.leave("a1");
    fixture.subtopologies[0].state_changelog_topics.clear();
    assert_eq!(fixture.error(&fixture.request("a1")), ErrorCode::InvalidRequest);

    let (_, effects) = fixture.shard.delete("g");
    fixture.write(effects);
    assert_eq!(fixture.beat("a1"), "2: 0_0 0_1");
}

#[test]
fn member_with_stale_topology_creates_no_topics() {
    let mut fixture = joining(0);
    let mut newer = fixture.request("b1");
    newer.topology.as_mut().unwrap().epoch = 1;
    assert_eq!(fixture.send(&newer).unwrap().missing_topics.len(), 2);

    assert_eq!(fixture.statuses("a1"), [0, 3]);
    assert!(missing_topics(&mut fixture).is_empty());
}
