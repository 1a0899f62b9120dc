//! Details of responses that `tests/interop/differential` has compared with Apache Kafka 4.3.1.

use crate::{
    data::fetch_request,
    groups::coordinator,
    support::{Cluster, batch, connect_to_leader, create_topic, eventually, leader, list_offset, produce, run, text},
};
use client::Connection;
use protocol::{
    error_code::ErrorCode,
    messages::{
        AlterClientQuotasRequest, AlterPartitionReassignmentsRequest, ConsumerGroupDescribeRequest,
        ConsumerGroupHeartbeatRequest, DeleteGroupsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
        DescribeGroupsRequest, GroupId, InitProducerIdRequest, JoinGroupRequest, LeaveGroupRequest, ListOffsetsRequest,
        OffsetFetchRequest, TransactionalId,
        alter_client_quotas_request::{EntityData, EntryData, OpData},
        alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
        delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
        leave_group_request::MemberIdentity,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        offset_fetch_request::OffsetFetchRequestTopic,
        topic_name,
    },
};
use runtime::{task, time};
use std::time::Duration;

async fn move_replica(connection: &Connection, to: i32) {
    let partition = ReassignablePartition::default().with_replicas(Some(vec![to.into()]));
    let topic = ReassignableTopic::default().with_name(topic_name("orders")).with_partitions(vec![partition]);
    connection.call(&AlterPartitionReassignmentsRequest::default().with_topics(vec![topic])).await.unwrap();
}

/// Parks a consumer's fetch at the only replica of a partition, and returns its error after `change`, which gets a
/// connection and the id of another broker.
async fn error_of_waiting_fetch(change: impl AsyncFnOnce(&Connection, i32)) -> ErrorCode {
    let cluster = Cluster::start(3);
    let connection = cluster.connect_when_ready().await;
    let id = create_topic(&connection, "orders", 1, 1, &[]).await;
    let to_leader = connect_to_leader(&connection, "orders").await;
    let request = fetch_request("orders", id, 0, 1, 20_000);
    let waiting = task::spawn("fetch", async move { to_leader.call_at(16, &request).await.unwrap() });
    time::sleep(Duration::from_millis(500)).await;
    let other = leader(&connection, "orders", 0).await % 3 + 1;
    change(&connection, other).await;
    ErrorCode::from_wire(waiting.await.unwrap().responses[0].partitions[0].error_code)
}

#[test]
fn waiting_fetch_gets_not_leader_when_its_replica_moves_away() {
    run(1, || async {
        let error = error_of_waiting_fetch(move_replica);
        assert_eq!(error.await, ErrorCode::NotLeaderOrFollower);
    });
}

#[test]
fn waiting_fetch_gets_unknown_topic_when_its_topic_is_deleted() {
    run(1, || async {
        let error = error_of_waiting_fetch(async |connection, _| {
            let request = DeleteTopicsRequest::default().with_topic_names(vec![topic_name("orders")]);
            connection.call_at(5, &request.with_timeout_ms(10_000)).await.unwrap();
        });
        assert_eq!(error.await, ErrorCode::UnknownTopicOrPartition);
    });
}

#[test]
fn delete_records_returns_low_watermark_when_it_times_out() {
    run(1, || async {
        let mut cluster = Cluster::start(3);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 3, &[]).await;
        let to_leader = connect_to_leader(&connection, "orders").await;
        produce(&to_leader, "orders", 0, batch(&["a", "b"]), -1).await;
        cluster.power_off(leader(&connection, "orders", 0).await % 3 + 1);
        let partition = DeleteRecordsPartition::default().with_offset(1);
        let topic = DeleteRecordsTopic::default().with_name(topic_name("orders")).with_partitions(vec![partition]);
        let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(1);
        let response = to_leader.call(&request).await.unwrap();
        let result = &response.topics[0].partitions[0];
        assert_eq!((ErrorCode::from_wire(result.error_code), result.low_watermark), (ErrorCode::RequestTimedOut, 0));
    });
}

#[test]
fn other_broker_than_coordinator_validates_request_and_lists_no_offsets() {
    run(1, || async {
        let cluster = Cluster::start(3);
        cluster.await_brokers().await;
        let (id, _) = coordinator(1, "readers", None).await;
        let other = Cluster::connect(id % 3 + 1).await;
        let group = GroupId(text("readers"));

        let topic = OffsetFetchRequestTopic::default().with_name(topic_name("orders")).with_partition_indexes(vec![0]);
        let request = OffsetFetchRequest::default().with_group_id(group.clone()).with_topics(Some(vec![topic]));
        let response = other.call_at(7, &request).await.unwrap();
        assert_eq!((ErrorCode::from_wire(response.error_code), response.topics.len()), (ErrorCode::NotCoordinator, 0));

        let request = JoinGroupRequest::default().with_group_id(group.clone()).with_session_timeout_ms(1);
        assert_eq!(
            ErrorCode::from_wire(other.call(&request).await.unwrap().error_code),
            ErrorCode::InvalidSessionTimeout
        );

        let request = ConsumerGroupHeartbeatRequest::default().with_group_id(group).with_member_epoch(-3);
        assert_eq!(ErrorCode::from_wire(other.call(&request).await.unwrap().error_code), ErrorCode::InvalidRequest);

        let request = InitProducerIdRequest::default().with_transactional_id(Some(TransactionalId(text("payments"))));
        let response = other.call(&request.with_transaction_timeout_ms(0)).await.unwrap();
        assert_eq!(ErrorCode::from_wire(response.error_code), ErrorCode::InvalidTransactionTimeout);
    });
}

#[test]
fn group_description_has_no_authorized_operations_when_it_is_an_error() {
    run(1, || async {
        let cluster = Cluster::start(3);
        cluster.await_brokers().await;
        let (_, connection) = coordinator(1, "absent", None).await;
        let groups = vec![GroupId(text("absent"))];
        let request = DescribeGroupsRequest::default().with_groups(groups.clone());
        let request = request.with_include_authorized_operations(true);
        // Before version 6, a missing group is no error.
        assert_eq!(connection.call_at(5, &request).await.unwrap().groups[0].authorized_operations, 0x0d48);
        assert_eq!(connection.call_at(6, &request).await.unwrap().groups[0].authorized_operations, i32::MIN);
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(groups);
        let response = connection.call(&request.with_include_authorized_operations(true)).await.unwrap();
        assert_eq!(response.groups[0].authorized_operations, i32::MIN);
    });
}

#[test]
fn leave_group_fails_for_each_member_when_group_does_not_exist() {
    run(1, || async {
        let cluster = Cluster::start(3);
        cluster.await_brokers().await;
        let (_, connection) = coordinator(1, "absent", None).await;
        let members = vec![MemberIdentity::default().with_member_id(text("stranger"))];
        let request = LeaveGroupRequest::default().with_group_id(GroupId(text("absent"))).with_members(members);
        let response = connection.call(&request).await.unwrap();
        let codes = [response.error_code, response.members[0].error_code].map(ErrorCode::from_wire);
        assert_eq!(codes, [ErrorCode::None, ErrorCode::UnknownMemberId]);
    });
}

#[test]
fn empty_group_id_is_looked_up_by_describe_and_delete() {
    run(1, || async {
        let cluster = Cluster::start(3);
        cluster.await_brokers().await;
        let (_, connection) = coordinator(1, "", None).await;
        let groups = vec![GroupId(text(""))];
        let described = connection.call(&DescribeGroupsRequest::default().with_groups(groups.clone())).await.unwrap();
        let deleted = connection
            .call(&DeleteGroupsRequest::default().with_groups_names([&groups[..]; 2].concat()))
            .await
            .unwrap();
        let codes = [described.groups[0].error_code, deleted.results[0].error_code].map(ErrorCode::from_wire);
        assert_eq!(codes, [ErrorCode::GroupIdNotFound; 2]);
        assert_eq!(deleted.results.len(), 1, "a repeated name gets one result");
    });
}

#[test]
fn leader_names_itself_from_version_16_when_leader_epoch_of_fetch_is_old() {
    run(1, || async {
        let cluster = Cluster::start(3);
        let connection = cluster.connect_when_ready().await;
        let id = create_topic(&connection, "orders", 1, 1, &[]).await;
        let other = leader(&connection, "orders", 0).await % 3 + 1;
        move_replica(&connection, other).await;
        eventually("the move", async || leader(&connection, "orders", 0).await == other).await;
        let to_leader = connect_to_leader(&connection, "orders").await;
        let mut request = fetch_request("orders", id, 0, 1, 0);
        request.topics[0].partitions[0].current_leader_epoch = 0;
        for (version, hint) in [(15, -1), (16, other)] {
            let response = to_leader.call_at(version, &request).await.unwrap();
            let partition = &response.responses[0].partitions[0];
            assert_eq!(ErrorCode::from_wire(partition.error_code), ErrorCode::FencedLeaderEpoch);
            assert_eq!(partition.current_leader.leader_id.0, hint);
        }
    });
}

#[test]
fn list_offsets_rejects_duplicate_once_and_unsupported_timestamp_first() {
    run(1, || async {
        let cluster = Cluster::start(1);
        let connection = cluster.connect_when_ready().await;
        create_topic(&connection, "orders", 1, 1, &[]).await;
        let partitions = vec![ListOffsetsPartition::default(); 2];
        let topic = ListOffsetsTopic::default().with_name(topic_name("orders")).with_partitions(partitions);
        let response = connection.call(&ListOffsetsRequest::default().with_topics(vec![topic])).await.unwrap();
        let codes = response.topics[0].partitions.iter().map(|partition| ErrorCode::from_wire(partition.error_code));
        assert_eq!(codes.collect::<Vec<_>>(), [ErrorCode::InvalidRequest]);
        let (code, _) = list_offset(&connection, "missing", -3, 6).await;
        assert_eq!(ErrorCode::from_wire(code), ErrorCode::UnsupportedVersion);
    });
}

#[test]
fn unknown_quota_can_be_removed_but_not_set() {
    run(1, || async {
        let cluster = Cluster::start(1);
        let connection = cluster.connect_when_ready().await;
        for (remove, expected) in [(true, ErrorCode::None), (false, ErrorCode::InvalidRequest)] {
            let user = EntityData::default().with_entity_type(text("user")).with_entity_name(Some(text("alice")));
            let operation = OpData::default().with_key(text("no_such_rate")).with_value(1.0).with_remove(remove);
            let entry = EntryData::default().with_entity(vec![user]).with_ops(vec![operation]);
            let response =
                connection.call(&AlterClientQuotasRequest::default().with_entries(vec![entry])).await.unwrap();
            assert_eq!(ErrorCode::from_wire(response.entries[0].error_code), expected);
        }
    });
}
