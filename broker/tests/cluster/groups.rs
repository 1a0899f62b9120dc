//! Protocol-level tests of consumer groups: rebalances, offset commits and coordinator failover.

use crate::support::{Cluster, RELAXED_LIMITS, create_topic, eventually, metadata, run, text};
use bytes::Bytes;
use client::Connection;
use protocol::{
    error_code::ErrorCode,
    internal::RebalanceHistory,
    messages::{
        ConsumerGroupHeartbeatRequest, DeleteGroupsRequest, DeleteTopicsRequest, DescribeGroupsRequest,
        FindCoordinatorRequest, GroupId, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
        ListGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, SyncGroupRequest,
        SyncGroupResponse,
        consumer_group_heartbeat_request::TopicPartitions,
        join_group_request::JoinGroupRequestProtocol,
        leave_group_request::MemberIdentity,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic},
        offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics},
        sync_group_request::SyncGroupRequestAssignment,
        topic_name,
    },
};
use runtime::{
    simulation::{disk::FileCorruption, net},
    task, time,
};
use std::time::Duration;

fn group(name: &str) -> GroupId {
    GroupId(text(name))
}

/// Returns the coordinator of a group according to node `id`.
pub(crate) async fn coordinator_id(id: i32, name: &str) -> Result<i32, ErrorCode> {
    let connection = Cluster::connect(id).await;
    let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![text(name)]);
    let response = connection.call(&request).await.unwrap();
    match ErrorCode::from_wire(response.coordinators[0].error_code) {
        ErrorCode::None => Ok(response.coordinators[0].node_id.0),
        error => Err(error),
    }
}

/// Waits for a coordinator other than node `excluded` that has loaded the group. Returns its id and a connection to it.
pub(crate) async fn coordinator(bootstrap: i32, name: &str, excluded: Option<i32>) -> (i32, Connection) {
    let mut found = None;
    eventually("a coordinator", async || {
        let Ok(id) = coordinator_id(bootstrap, name).await else { return false };
        if Some(id) == excluded {
            return false;
        }
        let connection = Cluster::connect(id).await;
        let is_loaded = fetch(&connection, name, 0).await.is_ok();
        found = is_loaded.then_some((id, connection));
        is_loaded
    })
    .await;
    found.unwrap()
}

fn join(name: &str, member: &str) -> JoinGroupRequest {
    let protocol =
        JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(Bytes::from_static(b"mine"));
    JoinGroupRequest::default()
        .with_group_id(group(name))
        .with_member_id(text(member))
        .with_session_timeout_ms(10_000)
        .with_rebalance_timeout_ms(5_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol])
}

/// Joins as a new member: the first JoinGroup obtains a member id, and the second joins with it.
async fn join_as_new_member(connection: &Connection, name: &str) -> JoinGroupResponse {
    let first = connection.call(&join(name, "")).await.unwrap();
    assert_eq!(ErrorCode::from_wire(first.error_code), ErrorCode::MemberIdRequired);
    let joined = connection.call(&join(name, &first.member_id)).await.unwrap();
    assert_eq!(ErrorCode::from_wire(joined.error_code), ErrorCode::None);
    joined
}

async fn sync(connection: &Connection, name: &str, joined: &JoinGroupResponse, assigned: &[&str]) -> SyncGroupResponse {
    let assignment = |member: &&str| {
        let bytes = Bytes::from(format!("for {member}"));
        SyncGroupRequestAssignment::default().with_member_id(text(member)).with_assignment(bytes)
    };
    let request = SyncGroupRequest::default()
        .with_group_id(group(name))
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id.clone())
        .with_protocol_type(Some(text("consumer")))
        .with_protocol_name(Some(text("range")))
        .with_assignments(assigned.iter().map(assignment).collect());
    connection.call(&request).await.unwrap()
}

async fn heartbeat(connection: &Connection, name: &str, member: &str, generation: i32) -> ErrorCode {
    let request = HeartbeatRequest::default()
        .with_group_id(group(name))
        .with_member_id(text(member))
        .with_generation_id(generation);
    ErrorCode::from_wire(connection.call(&request).await.unwrap().error_code)
}

/// Commits an offset for partitions 0 and 99 of `orders`, and returns their error codes in that order.
pub(crate) async fn commit(
    connection: &Connection,
    name: &str,
    (member, generation): (&str, i32),
    offset: i64,
    offset_metadata: &str,
) -> (ErrorCode, ErrorCode) {
    let partition = |index| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(index)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(text(offset_metadata)))
    };
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("orders"))
        .with_partitions(vec![partition(99), partition(0)]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group(name))
        .with_member_id(text(member))
        .with_generation_id_or_member_epoch(generation)
        .with_topics(vec![topic]);
    let response = connection.call_at(9, &request).await.unwrap();
    let code = |index: usize| ErrorCode::from_wire(response.topics[0].partitions[index].error_code);
    (code(1), code(0))
}

/// Returns the committed offset and metadata of a partition of `orders`.
pub(crate) async fn fetch(connection: &Connection, name: &str, partition: i32) -> Result<(i64, String), ErrorCode> {
    let topic =
        OffsetFetchRequestTopics::default().with_name(topic_name("orders")).with_partition_indexes(vec![partition]);
    let group_request = OffsetFetchRequestGroup::default().with_group_id(group(name)).with_topics(Some(vec![topic]));
    let request = OffsetFetchRequest::default().with_groups(vec![group_request]);
    let response = connection.call_at(9, &request).await.unwrap();
    match ErrorCode::from_wire(response.groups[0].error_code) {
        ErrorCode::None => {
            let entry = &response.groups[0].topics[0].partitions[0];
            Ok((entry.committed_offset, entry.metadata.as_ref().unwrap().to_string()))
        }
        error => Err(error),
    }
}

#[test]
fn offsets_by_topic_id_do_not_cross_recreation_of_topic() {
    run(1, || async {
        let _cluster = cluster(1).await;
        let (_, connection) = coordinator(1, "g", None).await;
        let commit = async |id| {
            let partitions = vec![OffsetCommitRequestPartition::default().with_committed_offset(7)];
            let topic = OffsetCommitRequestTopic::default().with_topic_id(id).with_partitions(partitions);
            let request = OffsetCommitRequest::default().with_group_id(group("g")).with_topics(vec![topic]);
            let topic = connection.call_at(10, &request).await.unwrap().topics.remove(0);
            (topic.topic_id, topic.partitions[0].error_code)
        };
        let fetch = async |id: Option<_>| {
            let topic =
                |id| vec![OffsetFetchRequestTopics::default().with_topic_id(id).with_partition_indexes(vec![0])];
            let wanted = OffsetFetchRequestGroup::default().with_group_id(group("g")).with_topics(id.map(topic));
            let request = OffsetFetchRequest::default().with_groups(vec![wanted]);
            let topic = connection.call_at(10, &request).await.unwrap().groups.remove(0).topics.remove(0);
            (topic.topic_id, topic.partitions[0].error_code, topic.partitions[0].committed_offset)
        };
        let old = create_topic(&connection, "bills", 1, 1, &[]).await.0;
        assert_eq!(commit(old).await, (old, 0));
        assert_eq!([fetch(Some(old)).await, fetch(None).await], [(old, 0, 7); 2]);

        let delete = DeleteTopicsRequest::default().with_topic_names(vec![topic_name("bills")]).with_timeout_ms(5_000);
        connection.call_at(5, &delete).await.unwrap();
        let new = create_topic(&connection, "bills", 1, 1, &[]).await.0;
        let unknown = ErrorCode::UnknownTopicId.code();
        assert_eq!(commit(old).await, (old, unknown));
        assert_eq!([fetch(Some(old)).await, fetch(Some(new)).await], [(old, unknown, -1), (new, 0, -1)]);
    });
}

pub(crate) async fn cluster(nodes: i32) -> Cluster {
    let replicas = nodes.to_string();
    let cluster = Cluster::start_with(
        nodes,
        &[
            ("offsets.topic.num.partitions", "1"),
            ("offsets.topic.replication.factor", &replicas),
            ("group.initial.rebalance.delay.ms", "100"),
        ],
    );
    let connection = cluster.connect_when_ready().await;
    create_topic(&connection, "orders", 1, nodes as i16, &[]).await;
    cluster
}

#[test]
fn broker_is_not_coordinator_before_it_knows_offsets_topic() {
    run(30, || async {
        let _cluster = cluster(1).await;
        let connection = Cluster::connect(1).await;
        assert_eq!(connection.call(&join("g", "")).await.unwrap().error_code, ErrorCode::NotCoordinator.code());
        assert_fetches_fail(&connection, ErrorCode::CoordinatorLoadInProgress).await;
    });
}

/// Fetches the offset of `orders-0` for the group `g` in each version, stable where the version allows it. Checks that
/// each response has this error, and a stable one also what makes librdkafka ask again. Any other must list no
/// partition, whose code Sarama would prefer.
async fn assert_fetches_fail(connection: &Connection, expected: ErrorCode) {
    let ask_again = (ErrorCode::UnstableOffsetCommit.code(), -1_000);
    for version in 1..=7 {
        let topic = OffsetFetchRequestTopic::default().with_name(topic_name("orders")).with_partition_indexes(vec![0]);
        let request = OffsetFetchRequest::default().with_group_id(group("g")).with_topics(Some(vec![topic]));
        let response = connection.call_at(version, &request.clone().with_require_stable(version == 7)).await.unwrap();
        let code = if version == 1 { response.topics[0].partitions[0].error_code } else { response.error_code };
        assert_eq!(ErrorCode::from_wire(code), expected, "version {version}");
        if version == 7 {
            let partition = &response.topics[0].partitions[0];
            assert_eq!((partition.error_code, partition.committed_offset), ask_again);
            assert!(connection.call_at(version, &request).await.unwrap().topics.is_empty());
        }
    }
    for version in 8..=10 {
        let name = topic_name(if version < 10 { "orders" } else { "" });
        let topic = OffsetFetchRequestTopics::default().with_name(name.clone()).with_partition_indexes(vec![0]);
        let wanted = OffsetFetchRequestGroup::default().with_group_id(group("g")).with_topics(Some(vec![topic]));
        let request = OffsetFetchRequest::default().with_groups(vec![wanted]).with_require_stable(true);
        let response = connection.call_at(version, &request).await.unwrap().groups.remove(0);
        assert_eq!(ErrorCode::from_wire(response.error_code), expected, "version {version}");
        assert_eq!(response.topics[0].name, name, "version {version}");
        let partition = &response.topics[0].partitions[0];
        assert_eq!((partition.error_code, partition.committed_offset), ask_again, "version {version}");

        let response = connection.call_at(version, &request.with_require_stable(false)).await.unwrap();
        assert!(response.groups[0].topics.is_empty(), "version {version}");
    }
}

#[test]
fn coordinator_redirects_stable_fetch_when_it_is_cut_off() {
    run(30, || async {
        let cluster = cluster(3).await;
        let (id, connection) = coordinator(1, "g", None).await;
        for other in (1..=3).filter(|other| *other != id) {
            net::block(cluster.host(id), cluster.host(other));
            net::block(cluster.host(other), cluster.host(id));
        }
        time::sleep(Duration::from_secs(10)).await;

        let wanted = OffsetFetchRequestGroup::default().with_group_id(group("g")).with_topics(None);
        let request = OffsetFetchRequest::default().with_groups(vec![wanted]).with_require_stable(true);
        let response = connection.call_at(9, &request).await.unwrap();
        assert_eq!(ErrorCode::from_wire(response.groups[0].error_code), ErrorCode::NotCoordinator);
    });
}

#[test]
fn offset_fetch_is_redirected_only_while_another_broker_leads() {
    run(30, || async {
        let configs = [("offsets.topic.num.partitions", "1"), ("offsets.topic.replication.factor", "1")];
        let mut cluster = Cluster::start_with(5, &configs);
        cluster.await_brokers().await;
        let (id, _) = coordinator(1, "g", None).await;
        let other = id % 5 + 1;
        let connection = Cluster::connect(other).await;
        assert_fetches_fail(&connection, ErrorCode::NotCoordinator).await;

        cluster.stop(id).await;
        eventually("the partition to lose its leader", async || {
            metadata(&connection, &["__consumer_offsets"]).await.topics[0].partitions[0].leader_id.0 == -1
        })
        .await;
        assert_fetches_fail(&connection, ErrorCode::CoordinatorLoadInProgress).await;
    });
}

#[test]
fn members_generation_and_offsets_survive_coordinator_failover() {
    run(31, || async {
        let mut cluster = cluster(3).await;
        let (first, one) = coordinator(1, "g", None).await;
        let two = Cluster::connect(first).await;
        let joining = task::spawn("join-group", async move { (join_as_new_member(&two, "g").await, two) });
        let leader = join_as_new_member(&one, "g").await;
        let (follower, two) = joining.await.unwrap();
        let (leader, follower, one, two) = match leader.members.is_empty() {
            true => (follower, leader, two, one),
            false => (leader, follower, one, two),
        };
        assert_eq!((leader.generation_id, follower.generation_id, leader.members.len()), (1, 1, 2));
        let name = follower.member_id.to_string();
        let waiting = follower.clone();
        let synced = task::spawn("sync-group", async move { sync(&two, "g", &waiting, &[]).await });
        let own = sync(&one, "g", &leader, &[&leader.member_id, &name]).await;
        assert_eq!(own.assignment, Bytes::from(format!("for {}", leader.member_id)));
        assert_eq!(synced.await.unwrap().assignment, Bytes::from(format!("for {name}")));
        assert_eq!(heartbeat(&one, "g", &leader.member_id, 1).await, ErrorCode::None);
        let committed = commit(&one, "g", (&leader.member_id, 1), 42, "so far").await;
        assert_eq!(committed, (ErrorCode::None, ErrorCode::UnknownTopicOrPartition));

        cluster.power_off(first);
        let bootstrap = if first == 1 { 2 } else { 1 };
        let (second, other) = coordinator(bootstrap, "g", Some(first)).await;
        assert_ne!(second, first);
        assert_eq!(fetch(&other, "g", 0).await, Ok((42, "so far".to_owned())));
        assert_eq!(heartbeat(&other, "g", &leader.member_id, 1).await, ErrorCode::None);
        assert_eq!(heartbeat(&other, "g", &name, 1).await, ErrorCode::None);
        assert_eq!(heartbeat(&other, "g", &name, 2).await, ErrorCode::IllegalGeneration);
        let again = sync(&other, "g", &follower, &[]).await;
        assert_eq!(again.assignment, Bytes::from(format!("for {name}")));
    });
}

#[test]
fn group_rebalances_without_member_whose_session_expired() {
    run(32, || async {
        let _cluster = cluster(1).await;
        let (_, connection) = coordinator(1, "g", None).await;
        let joined = join_as_new_member(&connection, "g").await;
        let me = joined.member_id.to_string();
        assert_eq!(sync(&connection, "g", &joined, &[&me]).await.error_code, 0);
        let silent = Cluster::connect(1).await;
        let joining = task::spawn("join-group", async move { join_as_new_member(&silent, "g").await });
        eventually("a rebalance", async || heartbeat(&connection, "g", &me, 1).await == ErrorCode::RebalanceInProgress)
            .await;
        let again = connection.call(&join("g", &me)).await.unwrap();
        assert_eq!((again.generation_id, again.members.len()), (2, 2));
        let other = joining.await.unwrap().member_id.to_string();
        assert_eq!(sync(&connection, "g", &again, &[&me, &other]).await.error_code, 0);
        eventually("the silent member's session to expire", async || {
            time::sleep(Duration::from_secs(1)).await;
            heartbeat(&connection, "g", &me, 2).await == ErrorCode::RebalanceInProgress
        })
        .await;
        let alone = connection.call(&join("g", &me)).await.unwrap();
        assert_eq!((alone.generation_id, alone.members.len()), (3, 1));
        assert_eq!(heartbeat(&connection, "g", &other, 3).await, ErrorCode::UnknownMemberId);
    });
}

#[test]
fn invalid_group_requests_return_matching_error_codes() {
    run(33, || async {
        let _cluster = cluster(1).await;
        let (_, connection) = coordinator(1, "g", None).await;
        let no_member = ("", -1);
        assert_eq!(commit(&connection, "g", no_member, 7, "").await.0, ErrorCode::None);
        assert_eq!(commit(&connection, "g", no_member, 8, &"x".repeat(4_096)).await.0, ErrorCode::None);
        let long = "x".repeat(4_097);
        assert_eq!(commit(&connection, "g", no_member, 9, &long).await.0, ErrorCode::OffsetMetadataTooLarge);
        assert_eq!(commit(&connection, "g", ("stranger", 3), 9, "").await.0, ErrorCode::UnknownMemberId);
        assert_eq!(commit(&connection, "other", ("stranger", 3), 9, "").await.0, ErrorCode::GroupIdNotFound);
        assert_eq!(fetch(&connection, "g", 0).await.unwrap().0, 8);
        assert_eq!(fetch(&connection, "g", 1).await.unwrap().0, -1);
        assert_eq!(heartbeat(&connection, "", "stranger", 1).await, ErrorCode::InvalidGroupId);
        assert_eq!(heartbeat(&connection, "g", "stranger", 1).await, ErrorCode::UnknownMemberId);
        let join_error =
            async |request: JoinGroupRequest| ErrorCode::from_wire(connection.call(&request).await.unwrap().error_code);
        assert_eq!(join_error(join("", "")).await, ErrorCode::InvalidGroupId);
        assert_eq!(join_error(join("g", "stranger")).await, ErrorCode::UnknownMemberId);
        assert_eq!(join_error(join("g", "").with_session_timeout_ms(1)).await, ErrorCode::InvalidSessionTimeout);
        assert_eq!(join_error(join("g", "").with_protocols(vec![])).await, ErrorCode::InconsistentGroupProtocol);
        let share = FindCoordinatorRequest::default().with_key_type(2).with_coordinator_keys(vec![text("s")]);
        let response = connection.call(&share).await.unwrap();
        assert_eq!(ErrorCode::from_wire(response.coordinators[0].error_code), ErrorCode::InvalidRequest);
    });
}

#[test]
fn groups_are_listed_described_and_deleted() {
    run(34, || async {
        let _cluster = cluster(1).await;
        let (_, connection) = coordinator(1, "busy", None).await;
        assert_eq!(commit(&connection, "idle", ("", -1), 7, "").await.0, ErrorCode::None);
        let joined = join_as_new_member(&connection, "busy").await;
        let me = joined.member_id.to_string();
        assert_eq!(sync(&connection, "busy", &joined, &[&me]).await.error_code, 0);

        let listed = connection.call(&ListGroupsRequest::default()).await.unwrap().groups;
        let names: Vec<(&str, &str)> =
            listed.iter().map(|one| (one.group_id.as_str(), one.group_state.as_str())).collect();
        assert_eq!(names, [("busy", "Stable"), ("idle", "Empty")]);
        let stable = ListGroupsRequest::default().with_states_filter(vec![text("stable")]);
        assert_eq!(connection.call(&stable).await.unwrap().groups.len(), 1);

        let request = DescribeGroupsRequest::default()
            .with_groups(vec![group("busy"), group("absent")])
            .with_include_authorized_operations(true);
        let described = connection.call(&request).await.unwrap().groups;
        assert_eq!((described[0].group_state.as_str(), described[0].protocol_data.as_str()), ("Stable", "range"));
        assert_eq!(described[0].members[0].member_assignment, Bytes::from(format!("for {me}")));
        assert_eq!(described[0].members[0].client_host.as_str().chars().next(), Some('/'));
        // The same value as Apache Kafka 4.3.1: READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS and ALTER_CONFIGS.
        assert_eq!(described[0].authorized_operations, 0x0d48);
        assert_eq!(ErrorCode::from_wire(described[1].error_code), ErrorCode::GroupIdNotFound);

        // The history of rebalances comes only on request, and only with a description.
        assert!(described[0].unknown_tagged_fields.is_empty());
        let request = request.with_unknown_tagged_field(RebalanceHistory::TAG, Bytes::new());
        let described = connection.call(&request).await.unwrap().groups;
        let history = RebalanceHistory::decode(described[0].unknown_tagged_fields.get(&RebalanceHistory::TAG)).unwrap();
        assert_eq!(history.rebalances[0].caused_by, Some(me.to_string()));
        assert_eq!(history.rebalances[0].moved, None, "the assignment is not that of a consumer");
        assert!(described[1].unknown_tagged_fields.is_empty());

        let names = ["busy", "idle", "absent"].map(group).to_vec();
        let deleted = connection.call(&DeleteGroupsRequest::default().with_groups_names(names)).await.unwrap();
        let codes: Vec<_> = deleted.results.iter().map(|one| ErrorCode::from_wire(one.error_code)).collect();
        assert_eq!(codes, [ErrorCode::NonEmptyGroup, ErrorCode::None, ErrorCode::GroupIdNotFound]);
        assert_eq!(fetch(&connection, "idle", 0).await.unwrap().0, -1);

        let leave = LeaveGroupRequest::default()
            .with_group_id(group("busy"))
            .with_members(vec![MemberIdentity::default().with_member_id(text(&me))]);
        assert_eq!(connection.call(&leave).await.unwrap().members[0].error_code, 0);
        assert_eq!(commit(&connection, "busy", ("", -1), 5, "").await.0, ErrorCode::None);
        let offset_delete = OffsetDeleteRequest::default().with_group_id(group("busy")).with_topics(vec![
            OffsetDeleteRequestTopic::default()
                .with_name(topic_name("orders"))
                .with_partitions(vec![OffsetDeleteRequestPartition::default().with_partition_index(0)]),
        ]);
        assert_eq!(connection.call(&offset_delete).await.unwrap().topics[0].partitions[0].error_code, 0);
        assert_eq!(fetch(&connection, "busy", 0).await.unwrap().0, -1);
        assert!(metadata(&connection, &["__consumer_offsets"]).await.topics[0].is_internal);
    });
}

#[test]
fn coordinator_is_unavailable_and_keeps_member_while_below_min_isr() {
    run(35, || async {
        let configs = [
            ("offsets.topic.num.partitions", "1"),
            ("offsets.topic.replication.factor", "3"),
            ("min.insync.replicas", "2"),
            ("group.initial.rebalance.delay.ms", "100"),
        ];
        let mut cluster = Cluster::start_with(5, &configs);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 3, &[]).await;
        let (id, connection) = coordinator(1, "g", None).await;
        let joined = join_as_new_member(&connection, "g").await;
        let me = joined.member_id.to_string();
        assert_eq!(sync(&connection, "g", &joined, &[&me]).await.error_code, 0);

        let response = metadata(&connection, &["__consumer_offsets"]).await;
        let replicas: Vec<i32> = response.topics[0].partitions[0].replica_nodes.iter().map(|node| node.0).collect();
        let others: Vec<i32> = replicas.into_iter().filter(|node| *node != id).collect();
        others.iter().for_each(|node| cluster.power_off(*node));
        // The commit is appended while both followers are still in the ISR, but only the leader has it.
        assert_eq!(commit(&connection, "g", (&me, 1), 8, "").await.0, ErrorCode::CoordinatorNotAvailable);
        eventually("the ISR to shrink", async || {
            let response = metadata(&connection, &["__consumer_offsets"]).await;
            response.topics[0].partitions[0].isr_nodes.len() == 1
        })
        .await;
        assert_eq!(commit(&connection, "g", (&me, 1), 9, "").await.0, ErrorCode::CoordinatorNotAvailable);
        // Reads fail too: the first of the two commits is still above the high watermark.
        assert_eq!(fetch(&connection, "g", 0).await, Err(ErrorCode::CoordinatorLoadInProgress));
        let wanted = OffsetFetchRequestGroup::default().with_group_id(group("g")).with_topics(None);
        let stable = OffsetFetchRequest::default().with_groups(vec![wanted]).with_require_stable(true);
        let rejected = connection.call_at(9, &stable).await.unwrap();
        assert_eq!(ErrorCode::from_wire(rejected.groups[0].error_code), ErrorCode::CoordinatorLoadInProgress);
        // The last member's leave cannot be written, so the group reverts to its state in the log and keeps the member.
        let leave = LeaveGroupRequest::default()
            .with_group_id(group("g"))
            .with_members(vec![MemberIdentity::default().with_member_id(text(&me))]);
        let left = connection.call(&leave).await.unwrap();
        assert_eq!(ErrorCode::from_wire(left.error_code), ErrorCode::CoordinatorNotAvailable);
        others.iter().for_each(|node| cluster.boot(*node));
        eventually("the ISR to reach min.insync.replicas", async || {
            commit(&connection, "g", (&me, 1), 10, "").await.0 == ErrorCode::None
        })
        .await;
        assert_eq!(fetch(&connection, "g", 0).await.unwrap().0, 10);
    });
}

#[test]
fn coordinator_with_corrupt_log_fails_over_to_intact_replica() {
    run(36, || async {
        let configs = [("offsets.topic.num.partitions", "1"), ("offsets.topic.replication.factor", "2")];
        let mut cluster = Cluster::start_with(5, &configs);
        cluster.await_brokers().await;
        let bootstrap = Cluster::connect(1).await;
        create_topic(&bootstrap, "orders", 1, 3, &[]).await;
        let (intact, connection) = coordinator(1, "g", None).await;
        assert_eq!(commit(&connection, "g", ("", -1), 42, "so far").await.0, ErrorCode::None);
        let offsets_partition = async |bootstrap: &Connection| {
            metadata(bootstrap, &["__consumer_offsets"]).await.topics[0].partitions[0].clone()
        };
        let nodes = offsets_partition(&connection).await.replica_nodes;
        let corrupt = nodes.iter().map(|node| node.0).find(|node| *node != intact).unwrap();
        let other = (1..=5).find(|node| ![intact, corrupt].contains(node)).unwrap();
        let bootstrap = Cluster::connect(other).await;

        cluster.stop(corrupt).await;
        let corruption = FileCorruption::FlipBit { position: 75, bit: 1 };
        assert!(cluster.corrupt(corrupt, "__consumer_offsets-0/00000000000000000000.log", corruption));
        cluster.boot(corrupt);
        eventually("both replicas to join the ISR", async || offsets_partition(&bootstrap).await.isr_nodes.len() == 2)
            .await;
        cluster.stop(intact).await;
        eventually("the corrupt replica to become leader", async || {
            offsets_partition(&bootstrap).await.leader_id.0 == corrupt
        })
        .await;
        time::sleep(Duration::from_secs(3)).await;
        let connection = Cluster::connect(corrupt).await;
        assert_eq!(fetch(&connection, "g", 0).await, Err(ErrorCode::CoordinatorLoadInProgress));
        cluster.boot(intact);
        let (id, connection) = coordinator(other, "g", None).await;
        assert_eq!((id, fetch(&connection, "g", 0).await), (intact, Ok((42, "so far".to_owned()))));
    });
}

/// Sends a ConsumerGroupHeartbeat. Returns the error code, the member epoch and the assigned partitions of `orders`, if
/// any.
pub(crate) async fn consumer_heartbeat(
    connection: &Connection,
    member: &str,
    epoch: i32,
    owned: Option<&[i32]>,
) -> (ErrorCode, i32, Option<Vec<i32>>) {
    let topic_id = metadata(connection, &["orders"]).await.topics[0].topic_id;
    let held = |partitions: &[i32]| {
        let partitions = partitions.to_vec();
        vec![TopicPartitions::default().with_topic_id(topic_id).with_partitions(partitions)]
    };
    let joins = epoch == 0;
    let request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group("g"))
        .with_member_id(text(member))
        .with_member_epoch(epoch)
        .with_rebalance_timeout_ms(if joins { 5_000 } else { -1 })
        .with_subscribed_topic_names(joins.then(|| vec![topic_name("orders")]))
        .with_topic_partitions(if joins { Some(vec![]) } else { owned.map(held) });
    let response = connection.call_at(1, &request).await.unwrap();
    let partitions = response.assignment.map(|assigned| {
        assigned.topic_partitions.iter().flat_map(|topic| topic.partitions.iter().copied()).collect::<Vec<_>>()
    });
    (ErrorCode::from_wire(response.error_code), response.member_epoch, partitions)
}

#[test]
fn list_returns_groups_when_partition_cannot_commit() {
    run(1, || async {
        let mut cluster = Cluster::start_with(3, &[("offsets.topic.num.partitions", "1")]);
        cluster.await_brokers().await;
        create_topic(&Cluster::connect(1).await, "orders", 1, 3, &[]).await;
        let (id, connection) = coordinator(1, "g", None).await;
        assert_eq!(commit(&connection, "g", ("", -1), 7, "").await.0, ErrorCode::None);
        (1..=3).filter(|other| *other != id).for_each(|other| cluster.power_off(other));
        assert!(time::timeout(Duration::from_millis(200), commit(&connection, "g", ("", -1), 8, "")).await.is_err());
        let listed = Cluster::connect(id).await.call(&ListGroupsRequest::default()).await.unwrap();
        assert_eq!((listed.error_code, listed.groups.len()), (0, 1));
    });
}

#[test]
fn consumer_group_reconciles_assignment_and_survives_coordinator_failover() {
    run(37, || async {
        let configs = [
            ("offsets.topic.num.partitions", "1"),
            RELAXED_LIMITS,
            ("group.consumer.session.timeout.ms", "6000"),
            ("group.consumer.heartbeat.interval.ms", "1000"),
            ("group.consumer.assignment.interval.ms", "0"),
        ];
        let mut cluster = Cluster::start_with(3, &configs);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 2, 3, &[]).await;
        let (first, connection) = coordinator(1, "g", None).await;
        assert_eq!(consumer_heartbeat(&connection, "one", 0, None).await, (ErrorCode::None, 2, Some(vec![0, 1])));
        // The second member gets no partition until the first has revoked one.
        assert_eq!(consumer_heartbeat(&connection, "two", 0, None).await, (ErrorCode::None, 3, Some(vec![])));
        let (error, epoch, kept) = consumer_heartbeat(&connection, "one", 2, Some(&[0, 1])).await;
        assert_eq!((error, epoch, kept.as_ref().map(Vec::len)), (ErrorCode::None, 2, Some(1)));
        assert_eq!(consumer_heartbeat(&connection, "two", 3, None).await, (ErrorCode::None, 3, None));
        let kept = kept.unwrap();
        assert_eq!(consumer_heartbeat(&connection, "one", 2, Some(&kept)).await.1, 3);
        let (_, _, assigned) = consumer_heartbeat(&connection, "two", 3, None).await;
        assert_eq!(assigned.unwrap(), vec![1 - kept[0]]);
        // The commit is for partition 0, which only the first member had in epoch 2.
        assert_eq!(kept, [0]);
        assert_eq!(commit(&connection, "g", ("two", 2), 7, "").await.0, ErrorCode::StaleMemberEpoch);
        assert_eq!(commit(&connection, "g", ("one", 2), 7, "").await.0, ErrorCode::None);
        assert_eq!(commit(&connection, "g", ("one", 3), 7, "").await.0, ErrorCode::None);

        cluster.power_off(first);
        let bootstrap = if first == 1 { 2 } else { 1 };
        let (_, connection) = coordinator(bootstrap, "g", Some(first)).await;
        assert_eq!(consumer_heartbeat(&connection, "one", 3, None).await.0, ErrorCode::None);
        assert_eq!(consumer_heartbeat(&connection, "one", 6, None).await.0, ErrorCode::FencedMemberEpoch);
        assert_eq!(fetch(&connection, "g", 0).await.unwrap().0, 7);
        // Member "two" stops sending heartbeats, so "one" eventually gets all partitions.
        let mut all = None;
        eventually("all partitions", async || {
            time::sleep(Duration::from_secs(1)).await;
            let epoch = if all.is_none() { 3 } else { 4 };
            let (error, epoch, assigned) = consumer_heartbeat(&connection, "one", epoch, None).await;
            assert_eq!(error, ErrorCode::None);
            all = assigned.filter(|_| epoch == 4).or(all.take());
            all == Some(vec![0, 1])
        })
        .await;
    });
}
