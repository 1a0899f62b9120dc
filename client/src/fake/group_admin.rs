//! Handles admin requests for the single group of the fake cluster. The group exists once it has a member or a
//! committed offset.

use super::{FakeCluster, RequestFault};
use bytes::BytesMut;
use protocol::api;
use protocol::error_code::ErrorCode;
use protocol::frame::RequestHead;
use protocol::ids::BrokerId;
use protocol::messages::delete_groups_response::DeletableGroupResult;
use protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use protocol::messages::list_groups_response::ListedGroup;
use protocol::messages::offset_delete_response::{OffsetDeleteResponsePartition, OffsetDeleteResponseTopic};
use protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DeleteGroupsRequest, DeleteGroupsResponse,
    DescribeGroupsRequest, DescribeGroupsResponse, GroupId, ListGroupsRequest, ListGroupsResponse, OffsetDeleteRequest,
    OffsetDeleteResponse, ShareGroupDescribeRequest, ShareGroupDescribeResponse, StrBytes, StreamsGroupDescribeRequest,
    StreamsGroupDescribeResponse, consumer_group_describe_response, share_group_describe_response,
    streams_group_describe_response,
};

/// The group id that ListGroups returns.
pub(crate) const GROUP: &str = "billing";

/// Handles a group admin request. Returns `None` for any other API.
pub(super) fn handle(
    cluster: &FakeCluster,
    broker: BrokerId,
    head: &RequestHead,
    fault: Option<RequestFault>,
) -> Option<BytesMut> {
    let rejection = match fault {
        Some(RequestFault::Reject(code) | RequestFault::ApplyAndReject(code)) => Some(code),
        _ => None,
    };
    let is_coordinator = cluster.group(|group| group.coordinator) == broker;
    let error = rejection.or((!is_coordinator).then_some(ErrorCode::NotCoordinator));
    use super::handlers::{body, encode};
    Some(match head.api_key {
        api::LIST_GROUPS => {
            let request: ListGroupsRequest = body(head);
            let listed = is_coordinator.then(|| list(cluster, &request)).flatten();
            let response = ListGroupsResponse::default().with_groups(listed.into_iter().collect());
            encode(head, &response.with_error_code(rejection.map_or(0, ErrorCode::code)))
        }
        api::DESCRIBE_GROUPS => encode(head, &describe(cluster, body(head), error)),
        api::CONSUMER_GROUP_DESCRIBE => encode(head, &describe_consumer(body(head), error)),
        api::SHARE_GROUP_DESCRIBE => encode(head, &describe_share(body(head))),
        api::STREAMS_GROUP_DESCRIBE => encode(head, &describe_streams(body(head))),
        api::DELETE_GROUPS => encode(head, &delete(cluster, body(head), error)),
        api::OFFSET_DELETE => encode(head, &delete_offsets(cluster, body(head), error)),
        _ => return None,
    })
}

/// Returns the name of the group's state, or `None` if the group does not exist.
fn state(cluster: &FakeCluster) -> Option<&'static str> {
    cluster.group(|group| match (group.members().is_empty(), group.committed.is_empty()) {
        (true, true) => None,
        (true, false) => Some("Empty"),
        (false, _) if group.stable_generation().is_some() => Some("Stable"),
        (false, _) => Some("PreparingRebalance"),
    })
}

/// The fake cluster has no share groups.
fn describe_share(request: ShareGroupDescribeRequest) -> ShareGroupDescribeResponse {
    let absent =
        share_group_describe_response::DescribedGroup::default().with_error_code(ErrorCode::GroupIdNotFound.code());
    let groups = request.group_ids.into_iter().map(|id| absent.clone().with_group_id(id));
    ShareGroupDescribeResponse::default().with_groups(groups.collect())
}

/// Nor has it streams groups.
fn describe_streams(request: StreamsGroupDescribeRequest) -> StreamsGroupDescribeResponse {
    let absent =
        streams_group_describe_response::DescribedGroup::default().with_error_code(ErrorCode::GroupIdNotFound.code());
    let groups = request.group_ids.into_iter().map(|id| absent.clone().with_group_id(id));
    StreamsGroupDescribeResponse::default().with_groups(groups.collect())
}

fn list(cluster: &FakeCluster, request: &ListGroupsRequest) -> Option<ListedGroup> {
    let state = state(cluster)?;
    let accepts = |filter: &[StrBytes], name: &str| filter.is_empty() || filter.iter().any(|one| **one == *name);
    let is_wanted = accepts(&request.states_filter, state) && accepts(&request.types_filter, "Classic");
    is_wanted.then(|| {
        ListedGroup::default()
            .with_group_id(GroupId(StrBytes::from_static_str(GROUP)))
            .with_protocol_type(StrBytes::from_static_str("consumer"))
            .with_group_state(StrBytes::from_static_str(state))
            .with_group_type(StrBytes::from_static_str("Classic"))
    })
}

fn describe(
    cluster: &FakeCluster,
    request: DescribeGroupsRequest,
    rejection: Option<ErrorCode>,
) -> DescribeGroupsResponse {
    let groups = request.groups.into_iter().map(|group| {
        let described = DescribedGroup::default().with_group_id(group);
        match (rejection, state(cluster)) {
            (Some(code), _) => described.with_error_code(code.code()),
            (None, None) => described.with_error_code(ErrorCode::GroupIdNotFound.code()),
            (None, Some(state)) => {
                let members = cluster.group(|group| group.assignments());
                let members = members.into_iter().map(|(member, assignment)| {
                    DescribedGroupMember::default()
                        .with_member_id(StrBytes::from_string(member))
                        .with_client_host(StrBytes::from_static_str("/127.0.0.1"))
                        .with_member_assignment(assignment)
                });
                described
                    .with_group_state(StrBytes::from_static_str(state))
                    .with_protocol_type(StrBytes::from_static_str("consumer"))
                    .with_protocol_data(StrBytes::from_static_str("range"))
                    .with_members(members.collect())
            }
        }
    });
    DescribeGroupsResponse::default().with_groups(groups.collect())
}

/// Returns `GROUP_ID_NOT_FOUND` by default, because the fake describes its group as a classic group.
fn describe_consumer(
    request: ConsumerGroupDescribeRequest,
    rejection: Option<ErrorCode>,
) -> ConsumerGroupDescribeResponse {
    let code = rejection.unwrap_or(ErrorCode::GroupIdNotFound).code();
    let described =
        |group| consumer_group_describe_response::DescribedGroup::default().with_group_id(group).with_error_code(code);
    ConsumerGroupDescribeResponse::default().with_groups(request.group_ids.into_iter().map(described).collect())
}

fn delete(cluster: &FakeCluster, request: DeleteGroupsRequest, rejection: Option<ErrorCode>) -> DeleteGroupsResponse {
    let results = request.groups_names.into_iter().map(|group| {
        let code = rejection.unwrap_or_else(|| match state(cluster) {
            None => ErrorCode::GroupIdNotFound,
            Some("Empty") => {
                cluster.group(|group| group.committed.clear());
                ErrorCode::None
            }
            Some(_) => ErrorCode::NonEmptyGroup,
        });
        DeletableGroupResult::default().with_group_id(group).with_error_code(code.code())
    });
    DeleteGroupsResponse::default().with_results(results.collect())
}

fn delete_offsets(
    cluster: &FakeCluster,
    request: OffsetDeleteRequest,
    rejection: Option<ErrorCode>,
) -> OffsetDeleteResponse {
    if let Some(code) = rejection.or_else(|| state(cluster).is_none().then_some(ErrorCode::GroupIdNotFound)) {
        return OffsetDeleteResponse::default().with_error_code(code.code());
    }
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|one| {
            let key = (topic.name.to_string(), one.partition_index);
            let code = match cluster.group(|group| group.committed.remove(&key)) {
                Some(_) => ErrorCode::None,
                None => ErrorCode::UnknownTopicOrPartition,
            };
            OffsetDeleteResponsePartition::default()
                .with_partition_index(one.partition_index)
                .with_error_code(code.code())
        });
        let partitions = partitions.collect();
        OffsetDeleteResponseTopic::default().with_name(topic.name.clone()).with_partitions(partitions)
    });
    OffsetDeleteResponse::default().with_topics(topics.collect())
}
