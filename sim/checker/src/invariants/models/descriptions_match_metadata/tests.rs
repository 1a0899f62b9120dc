use super::*;
use crate::invariants::fixture::{Fixture, assert_violation, messages};
use broker_events::ReplicaEvent;
use metadata::record::ConfigResource;
use protocol::acl::ResourceType;
use protocol::messages::{
    DescribeConfigsResponse, DescribeTopicPartitionsResponse, WireBrokerId,
    describe_configs_request::DescribeConfigsResource,
    describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsResult},
    find_coordinator_response::Coordinator,
    metadata_request::MetadataRequestTopic,
    metadata_response::{MetadataResponsePartition, MetadataResponseTopic},
    topic_name,
};

/// Broker 1 answers. It has its own `log.retention.ms`, besides that of all brokers.
fn verdict<R: Request>(version: i16, request: &R, response: R::Response) -> Result<(), String> {
    let fixture = Fixture::new(INVARIANT)
        .cluster()
        .configure(ConfigResource::Broker(Some(BrokerId(1))), "log.retention.ms", Some("10"))
        .configure(ConfigResource::Broker(None), "log.retention.ms", Some("20"));
    let published = ReplicaEvent::MetadataImage { next: fixture.ledger.metadata.image.offset(), digest: 0 };
    fixture.replica(1, published).serve(1, messages(version, request, Some(response))).verdict
}

fn orders_led_by(leader: i32) -> MetadataResponse {
    let all = || [1, 2, 3].map(WireBrokerId).to_vec();
    let partition = MetadataResponsePartition::default().with_replica_nodes(all()).with_isr_nodes(all());
    let topic = MetadataResponseTopic::default()
        .with_name(Some(topic_name("orders")))
        .with_partitions(vec![partition.with_leader_id(WireBrokerId(leader))]);
    MetadataResponse::default().with_controller_id(WireBrokerId(2)).with_topics(vec![topic])
}

#[test]
fn model_fails_when_metadata_response_differs_from_image() {
    let all = MetadataRequest::default().with_topics(None);
    assert_eq!(verdict(5, &all, orders_led_by(1)), Ok(()));
    assert_violation(verdict(5, &all, orders_led_by(2)), "returned the partition");
    assert_violation(verdict(5, &all, orders_led_by(1).with_topics(Vec::new())), "returned the topics");
    assert_violation(verdict(5, &all, orders_led_by(1).with_controller_id(WireBrokerId(9))), "no unfenced broker");
    assert_violation(verdict(5, &all, orders_led_by(1).with_brokers(vec![Default::default()])), "the brokers");
}

#[test]
fn model_fails_when_metadata_response_has_other_topics_than_request() {
    let asking = |topics| MetadataRequest::default().with_topics(Some(topics));
    let other = MetadataRequestTopic::default().with_name(Some(topic_name("other")));
    assert_violation(verdict(5, &asking(Vec::new()), orders_led_by(1)), "1 topics for 0 requested");
    assert_violation(verdict(5, &asking(vec![other]), orders_led_by(1)), "returned nothing for");
}

#[test]
fn model_fails_when_page_lacks_topic() {
    let request = DescribeTopicPartitionsRequest::default();
    assert_violation(verdict(0, &request, DescribeTopicPartitionsResponse::default()), "returned the page []");
}

#[test]
fn model_fails_when_list_of_all_topics_shows_hidden_one_or_omits_visible_one() {
    let all = MetadataRequest::default().with_topics(None);
    let lists = || messages(5, &all, Some(orders_led_by(1)));
    let omits = || messages(5, &all, Some(orders_led_by(1).with_topics(Vec::new())));
    let empty_page = || messages(0, &DescribeTopicPartitionsRequest::default(), Some(Default::default()));
    let hidden = || Fixture::new(INVARIANT).cluster().publish_metadata(1).secured();
    let visible = || hidden().allow_describe(ResourceType::Topic, "orders");

    assert_eq!(hidden().serve(1, omits()).verdict, Ok(()));
    assert_eq!(hidden().serve(1, empty_page()).verdict, Ok(()));
    assert_eq!(visible().serve(1, lists()).verdict, Ok(()));
    assert_violation(hidden().serve(1, lists()).verdict, "returned the topics");
    assert_violation(visible().serve(1, omits()).verdict, "returned the topics");
    assert_violation(visible().serve(1, empty_page()).verdict, "returned the page []");
}

#[test]
fn model_fails_when_broker_answers_for_controllers() {
    let request = DescribeClusterRequest::default().with_endpoint_type(CONTROLLER_ENDPOINTS);
    assert_violation(verdict(1, &request, DescribeClusterResponse::default()), "returned the error");
}

#[test]
fn model_fails_when_coordinator_is_found_without_its_topic() {
    let request = FindCoordinatorRequest::default();
    let response = |error: ErrorCode| FindCoordinatorResponse::default().with_error_code(error.code());
    assert_eq!(verdict(3, &request, response(ErrorCode::CoordinatorNotAvailable)), Ok(()));
    assert_violation(verdict(3, &request, response(ErrorCode::None)), "returned the coordinator");
}

#[test]
fn model_fails_when_config_comes_from_wider_scope() {
    let resource = DescribeConfigsResource::default().with_resource_type(2).with_resource_name("orders".into());
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = |source, value: &'static str| {
        let entry = DescribeConfigsResourceResult::default().with_name("retention.ms".into());
        let entry = entry.with_config_source(source).with_value(Some(value.into()));
        let result = DescribeConfigsResult::default().with_resource_type(2).with_resource_name("orders".into());
        DescribeConfigsResponse::default().with_results(vec![result.with_configs(vec![entry])])
    };
    assert_eq!(verdict(4, &request, response(2, "10")), Ok(()));
    assert_violation(verdict(4, &request, response(3, "20")), "returned retention.ms");
    assert_violation(verdict(4, &request, DescribeConfigsResponse::default()), "returned nothing for 'orders'");
}

#[test]
fn share_key_is_invalid_when_malformed_or_in_old_version() {
    let rejected = |version, key: &'static str| {
        let request = FindCoordinatorRequest::default().with_key_type(2).with_coordinator_keys(vec![key.into()]);
        let found = Coordinator::default().with_key(key.into()).with_error_code(ErrorCode::InvalidRequest.code());
        verdict(version, &request, FindCoordinatorResponse::default().with_coordinators(vec![found]))
    };
    let key = "workers:s9Is6BnCQ4Gaus5blcN9WQ:0";
    assert_eq!(rejected(5, key), Ok(()));
    assert_eq!(rejected(6, "workers"), Ok(()));
    assert_violation(rejected(6, key), "returned the coordinator");
}
