//! Tests of the parts of operations other than their decisions: authorization, partial and error responses.

use super::*;
use protocol::api::{API_TABLE, Plane};
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, ElectLeadersRequest, topic_name,
};
use socket_server::{
    authorizer::{Authorizer, Principal},
    context::ConnectionInfo,
};
use std::sync::Arc;

/// Returns the context of an anonymous client on a node that allows only these super users.
fn context(super_users: &str) -> RequestContext {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let properties = Properties::new().with("authorizer.class.name", class).unwrap();
    let authorizer = Arc::new(Authorizer::new(&properties.with("super.users", super_users).unwrap()));
    let connection = ConnectionInfo::new(
        "CONTROLLER".into(),
        Plane::Controller,
        ([0; 4], 0).into(),
        Principal::anonymous(),
        authorizer,
        Arc::default(),
    );
    RequestContext {
        connection: Arc::new(connection),
        api: &API_TABLE[0],
        api_version: 0,
        correlation_id: 0,
        client_id: None,
        deadline: runtime::time::Instant::from_nanos(0),
        request_bytes: 0,
        is_denial_logged: Default::default(),
        security: Default::default(),
        quotas: None,
    }
}

#[test]
fn delete_topics_removes_topics_from_request_unless_client_is_authorized() {
    let by_name = DeleteTopicState::default().with_name(Some(topic_name("orders")));
    let by_id = DeleteTopicState::default().with_name(None).with_topic_id(uuid::Uuid::from_u128(7));
    let request = DeleteTopicsRequest::default().with_topics(vec![by_name, by_id]);
    let mut operation = DeleteTopics { request, version: 6 };
    assert_eq!(operation.authorize(&context("User:ANONYMOUS"), &Image::default()), Ok(None));
    let denied = operation.authorize(&context("User:admin"), &Image::default()).unwrap().unwrap();
    let codes: Vec<_> = denied.responses.iter().map(|result| ErrorCode::from_wire(result.error_code)).collect();
    assert_eq!(codes, [ErrorCode::TopicAuthorizationFailed, ErrorCode::UnknownTopicId]);
    assert_eq!(operation.request.topics, []);
}

/// Returns the response to a request in two equal parts.
fn appended<O: Operation>(part: &O) -> O::Response {
    let mut response = part.error_response(ErrorCode::RequestTimedOut);
    O::append(&mut response, part.error_response(ErrorCode::RequestTimedOut));
    response
}

#[test]
fn appended_response_has_results_of_both_parts() {
    let request = CreateTopicsRequest::default().with_topics(vec![Default::default()]);
    assert_eq!(appended(&CreateTopics { request, topic_ids: Vec::new(), placement_seed: 0 }).topics.len(), 2);
    let request = CreatePartitionsRequest::default().with_topics(vec![Default::default()]);
    assert_eq!(appended(&CreatePartitions { request, placement_seed: 0 }).results.len(), 2);
    let request = DeleteTopicsRequest::default().with_topics(vec![Default::default()]);
    assert_eq!(appended(&DeleteTopics { request, version: 6 }).responses.len(), 2);
}

#[test]
fn elect_leaders_has_top_level_error_since_version_1() {
    for (version, code) in [(0, ErrorCode::None), (1, ErrorCode::NotController), (2, ErrorCode::NotController)] {
        let operation = ElectLeaders { request: ElectLeadersRequest::default(), version };
        assert_eq!(operation.error_response(ErrorCode::NotController).error_code, code.code());
    }
}
