//! Tests of ACLs in a running cluster, with principals that have some permissions but not all.

use crate::{
    authentication::{authenticate, connect_as, start},
    authorization::{AUTHORIZER, error_codes},
    data::fetch_request,
    share_delivery::share_fetch_request,
    support::{Cluster, RawConnection, batch, create_topic, eventually, list_offset, produce, run, text},
};
use client::Connection;
use protocol::{
    acl::{
        ANY,
        AclOperation::{self, *},
        ResourceType,
    },
    error_code::ErrorCode,
    frame::{decode_response, encode_request},
    messages::{create_acls_request::AclCreation, delete_acls_request::DeleteAclsFilter, *},
};

const DENIED: ErrorCode = ErrorCode::TopicAuthorizationFailed;

pub fn acl(operation: AclOperation, resource_type: ResourceType, name: &str) -> AclCreation {
    let acl = AclCreation::default().with_resource_type(resource_type.code()).with_resource_pattern_type(3);
    let acl = acl.with_resource_name(text(name)).with_principal(text("User:alice")).with_host(text("*"));
    acl.with_operation(operation.code()).with_permission_type(3)
}

pub async fn create(admin: &Connection, acls: Vec<AclCreation>) -> Vec<ErrorCode> {
    error_codes(&admin.call(&CreateAclsRequest::default().with_creations(acls)).await.unwrap())
}

/// Returns a filter for all ACLs with this operation.
fn filter(operation: i8) -> DeleteAclsFilter {
    let filter = DeleteAclsFilter::default().with_resource_type_filter(ANY).with_pattern_type_filter(ANY);
    let filter = filter.with_resource_name_filter(None).with_principal_filter(None).with_host_filter(None);
    filter.with_operation(operation).with_permission_type(ANY)
}

async fn count(admin: &Connection) -> Vec<usize> {
    let request = DescribeAclsRequest::default().with_resource_type_filter(ANY).with_pattern_type_filter(ANY);
    let request = request.with_resource_name_filter(None).with_principal_filter(None).with_host_filter(None);
    let response = admin.call(&request.with_operation(ANY).with_permission_type(ANY)).await.unwrap();
    response.resources.iter().map(|resource| resource.acls.len()).collect()
}

#[test]
fn removed_acl_applies_to_next_request_also_within_fetch_session() {
    run(1, || async {
        let (_cluster, admin) = start(1, &[]).await;
        let id = create_topic(&admin, "orders", 1, 1, &[]).await;
        eventually("the leader", async || list_offset(&admin, "orders", -1, 5).await.0 == 0).await;
        let alice = connect_as("alice", 1).await;
        let bob = connect_as("bob", 1).await;
        let write = async |user| ErrorCode::from_wire(produce(user, "orders", 0, batch(&["a"]), -1).await.error_code);
        assert_eq!(write(&alice).await, DENIED);
        let acls = [Write, Read, Read].map(|operation| acl(operation, ResourceType::Topic, "orders"));
        assert_eq!((create(&admin, acls.into()).await, count(&admin).await), (Vec::new(), vec![2]));
        assert_eq!((write(&alice).await, write(&bob).await), (ErrorCode::None, DENIED));
        let first = alice.call(&fetch_request("orders", id, 0, 0, 0).with_session_epoch(0)).await.unwrap();
        assert!(!first.responses[0].partitions[0].records.as_ref().unwrap().is_empty());

        let deleted = admin
            .call(&DeleteAclsRequest::default().with_filters(vec![filter(Read.code()), filter(ANY)]))
            .await
            .unwrap();
        assert_eq!(deleted.filter_results.iter().map(|result| result.matching_acls.len()).collect::<Vec<_>>(), [1, 2]);
        let next = FetchRequest::default().with_session_id(first.session_id).with_session_epoch(1);
        assert_eq!(error_codes(&bob.call(&next).await.unwrap()), [ErrorCode::FetchSessionIdNotFound]);
        let last = alice.call(&next).await.unwrap();
        assert_eq!((error_codes(&last), last.session_id), (vec![DENIED], 0));
        assert_eq!((write(&alice).await, list_offset(&admin, "orders", -1, 5).await), (DENIED, (0, 1)));
    });
}

#[test]
fn controller_authorizes_forwarded_request_for_client_and_its_address() {
    run(2, || async {
        let (_cluster, admin) = start(1, &[]).await;
        let alice = connect_as("alice", 1).await;
        let create_as_alice = async |name: &str| {
            let topic = create_topics_request::CreatableTopic::default().with_name(topic_name(name));
            let topics = vec![topic.with_num_partitions(1).with_replication_factor(1)];
            let created =
                alice.call(&CreateTopicsRequest::default().with_topics(topics)).await.unwrap().topics.remove(0);
            (ErrorCode::from_wire(created.error_code), created.configs.is_some_and(|configs| !configs.is_empty()))
        };
        let topic = |operation, name| acl(operation, ResourceType::Topic, name);
        let from_broker = topic(Create, "a").with_host(text("10.0.0.1"));
        create(&admin, vec![from_broker, topic(Create, "b"), topic(Create, "c"), topic(DescribeConfigs, "c")]).await;
        assert_eq!(create_as_alice("a").await, (DENIED, false));
        assert_eq!(create_as_alice("b").await, (ErrorCode::None, false));
        assert_eq!(create_as_alice("c").await, (ErrorCode::None, true));
        assert_eq!(create(&alice, vec![topic(All, "*")]).await, [ErrorCode::ClusterAuthorizationFailed]);
        assert_eq!(create(&admin, vec![topic(All, "")]).await, [ErrorCode::InvalidRequest]);
    });
}

#[test]
fn member_without_create_permission_joins_group_and_regex_matches_only_visible_topics() {
    run(3, || async {
        let (_cluster, admin) = start(1, &[]).await;
        let visible = create_topic(&admin, "orders", 1, 1, &[]).await;
        create_topic(&admin, "orders-secret", 1, 1, &[]).await;
        create(&admin, vec![acl(Read, ResourceType::Group, "readers"), acl(Read, ResourceType::Topic, "orders")]).await;
        let alice = connect_as("alice", 1).await;
        let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![text("readers")]);
        eventually("a coordinator", async || error_codes(&alice.call(&find).await.unwrap()).is_empty()).await;

        let mut heartbeat = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text("readers")))
            .with_member_id(text("member"))
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_regex(Some(text("orders.*")))
            .with_topic_partitions(Some(Vec::new()));
        let mut assigned = Vec::new();
        eventually("an assignment", async || {
            let response = alice.call(&heartbeat).await.unwrap();
            heartbeat.member_epoch = response.member_epoch;
            assigned
                .extend(response.assignment.into_iter().flat_map(|it| it.topic_partitions).map(|topic| topic.topic_id));
            !assigned.is_empty()
        })
        .await;
        assert_eq!(assigned, [visible.0]);
    });
}

#[test]
fn waiting_fetch_gets_no_record_that_was_written_after_its_acl_was_removed() {
    run(5, || async {
        let (_cluster, admin) = start(1, &[]).await;
        let id = create_topic(&admin, "orders", 1, 1, &[]).await;
        eventually("the leader", async || list_offset(&admin, "orders", -1, 5).await.0 == 0).await;
        create(&admin, vec![acl(Read, ResourceType::Topic, "orders")]).await;
        let alice = connect_as("alice", 1).await;
        let timeout = std::time::Duration::from_secs(30);
        let waiting = alice.submit(13, &fetch_request("orders", id, 0, 1, 20_000), timeout).unwrap();
        runtime::time::sleep(timeout / 30).await;
        admin.call(&DeleteAclsRequest::default().with_filters(vec![filter(ANY)])).await.unwrap();
        produce(&admin, "orders", 0, batch(&["a"]), -1).await;
        assert_eq!(error_codes(&waiting.wait().await.unwrap()), [DENIED]);
    });
}

#[test]
fn share_fetch_and_its_acknowledgements_need_the_topic_as_well_as_the_group() {
    run(5, || async {
        let (_cluster, admin) = start(1, &[]).await;
        let mut request = share_fetch_request("a", create_topic(&admin, "orders", 1, 1, &[]).await);
        create(&admin, vec![acl(Read, ResourceType::Group, "workers")]).await;
        let alice = connect_as("alice", 1).await;
        assert_eq!(error_codes(&alice.call(&request).await.unwrap()), [DENIED]);
        request.topics[0].partitions[0].acknowledgement_batches.push(Default::default());
        assert_eq!(error_codes(&alice.call(&request.with_share_session_epoch(1)).await.unwrap()), [DENIED; 2]);
    });
}

#[test]
fn request_behind_unread_response_is_denied_when_its_acl_is_removed_meanwhile() {
    run(6, || async {
        let (_cluster, admin) = start(1, &[]).await;
        let id = create_topic(&admin, "orders", 1, 1, &[]).await;
        eventually("the leader", async || list_offset(&admin, "orders", -1, 5).await.0 == 0).await;
        for _ in 0..8 {
            produce(&admin, "orders", 0, batch(&[&"x".repeat(900_000)]), -1).await;
        }
        create(&admin, vec![acl(Read, ResourceType::Topic, "orders"), acl(Delete, ResourceType::Group, "g")]).await;
        let mut alice = RawConnection::connect(&Cluster::address(1)).await;
        authenticate(&mut alice, "\0alice\0alice").await;
        let mut fetch = fetch_request("orders", id, 0, 0, 0).with_max_bytes(10 << 20);
        fetch.topics[0].partitions[0].partition_max_bytes = 10 << 20;
        let deletion = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text("g"))]);
        let frames = [encode_request(4, None, 13, &fetch).unwrap(), encode_request(5, None, 2, &deletion).unwrap()];
        alice.send(&frames.concat()).await;
        runtime::time::sleep(std::time::Duration::from_secs(2)).await;
        admin.call(&DeleteAclsRequest::default().with_filters(vec![filter(ANY)])).await.unwrap();
        assert!(alice.next().await.unwrap().len() > 7_000_000);
        let response = decode_response::<DeleteGroupsRequest>(2, alice.next().await.unwrap()).unwrap();
        assert_eq!(error_codes(&response), [ErrorCode::GroupAuthorizationFailed]);
    });
}

#[test]
fn client_gets_no_fetch_session_for_denied_or_overlong_names_and_metadata_only_once() {
    run(6, || async {
        let (_cluster, admin) = start(1, &[]).await;
        let id = create_topic(&admin, "orders", 1, 1, &[]).await;
        let alice = connect_as("alice", 1).await;
        for (user, name, has_session) in
            [(&admin, "orders", true), (&alice, "orders", false), (&admin, &"x".repeat(250), false)]
        {
            let response = user.call_at(12, &fetch_request(name, id, 0, 0, 0).with_session_epoch(0)).await.unwrap();
            assert_eq!(response.session_id != 0, has_session, "{name}");
        }
        create(&admin, vec![acl(Read, ResourceType::Topic, "orders")]).await;
        eventually("the leader", async || list_offset(&admin, "orders", -1, 5).await.0 == 0).await;
        for (name, partition, error) in [("hidden", 0, DENIED), ("orders", 1, ErrorCode::UnknownTopicOrPartition)] {
            let first = alice.call_at(12, &fetch_request("orders", id, 0, 0, 0).with_session_epoch(0)).await.unwrap();
            let mut more = fetch_request(name, id, 0, 0, 0).with_session_id(first.session_id).with_session_epoch(1);
            more.topics[0].partitions[0].partition = partition;
            let last = alice.call_at(12, &more).await.unwrap();
            assert_eq!((error_codes(&last), last.session_id), (vec![error], 0), "{name}");
            let closed = alice.call_at(12, &more.with_session_epoch(2)).await.unwrap();
            assert_eq!(error_codes(&closed), [ErrorCode::FetchSessionIdNotFound], "{name}");
        }
        assert_eq!(crate::support::metadata(&admin, &["orders"; 3]).await.topics.len(), 1);
    });
}

#[test]
fn deny_applies_to_anonymous_client_that_is_super_user_only_on_controller() {
    run(7, || async {
        let mut cluster = Cluster::start(1);
        create_topic(&Cluster::connect(1).await, "orders", 1, 1, &[]).await;
        cluster.stop(1).await;
        let open = [AUTHORIZER, ("allow.everyone.if.no.acl.found", "true")];
        cluster.boot_with(1, &open, &[&open[..], &[("super.users", "User:ANONYMOUS")]].concat());
        let client = Cluster::connect(1).await;
        let deny = acl(Describe, ResourceType::Topic, "orders").with_principal(text("User:*")).with_permission_type(2);
        let allow = acl(Delete, ResourceType::Topic, "orders").with_principal(text("User:*"));
        let protect_cluster = acl(Describe, ResourceType::Cluster, "kafka-cluster");
        assert_eq!(create(&client, vec![deny, allow, protect_cluster]).await, []);
        let delete = DeleteTopicsRequest::default().with_topic_names(vec![topic_name("orders")]).with_timeout_ms(5_000);
        assert_eq!(error_codes(&client.call_at(5, &delete).await.unwrap()), [DENIED]);
    });
}
