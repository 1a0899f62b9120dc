//! ListGroups (16): the groups that this broker coordinates (KIP-518 and KIP-848 for the filters).

use super::{
    Services,
    context::{HandlerResult, RequestContext, ResponseAction},
    view::text,
};
use collections::SortedSet;
use groups::shard::GroupListing;
use protocol::{
    error_code::ErrorCode,
    messages::{GroupId, ListGroupsRequest, ListGroupsResponse, list_groups_response::ListedGroup},
};
use socket_server::authorizer::{AclOperation, Resource};
use std::sync::Arc;

/// Lists the groups of all loaded shards. If one is still loading, the whole request gets
/// `COORDINATOR_LOAD_IN_PROGRESS`; a shard that has moved to another broker meanwhile is skipped
/// (`GroupCoordinatorService.listGroups`). Without `Describe` on the cluster, the response omits the groups that the
/// principal may not describe.
///
/// The response waits for no commit, and shows each group as it is now. A failover can revert that state, as it always
/// can for a classic group, whose rebalances are not in the log.
pub(super) fn handle(services: &Arc<Services>, context: &RequestContext, request: ListGroupsRequest) -> HandlerResult {
    let mut listed = Vec::new();
    let matches_filter = filter(&request);
    for shard in services.coordinator.all() {
        match shard.read_without_waiting(|groups, _| groups.list()) {
            Ok(groups) => listed.extend(groups.into_iter().filter(&matches_filter)),
            Err(ErrorCode::NotCoordinator) => {}
            Err(error) => return HandlerResult::Done(respond(context, error, Vec::new())),
        }
    }
    if !context.is_authorized(AclOperation::Describe, Resource::Cluster) {
        listed.retain(|listing| context.is_authorized(AclOperation::Describe, Resource::Group(&listing.group)));
    }
    HandlerResult::Done(respond(context, ErrorCode::None, listed))
}

/// Returns a predicate for the request's state and type filters. Names are case-insensitive, and an unknown name
/// matches nothing.
fn filter(request: &ListGroupsRequest) -> impl Fn(&GroupListing) -> bool {
    let [states, types]: [SortedSet<String>; 2] = [&request.states_filter, &request.types_filter]
        .map(|names| names.iter().map(|name| name.to_ascii_lowercase()).collect());
    let matches =
        |filter: &SortedSet<String>, name: &str| filter.is_empty() || filter.contains(&name.to_ascii_lowercase());
    move |group| matches(&states, group.state) && matches(&types, group.group_type.name())
}

fn respond(context: &RequestContext, error: ErrorCode, groups: Vec<GroupListing>) -> ResponseAction {
    let listed = groups.into_iter().map(|group| {
        ListedGroup::default()
            .with_group_id(GroupId(text(&group.group)))
            .with_protocol_type(text(&group.protocol_type))
            .with_group_state(text(group.state))
            .with_group_type(text(group.group_type.name()))
    });
    let response = ListGroupsResponse::default()
        .with_throttle_time_ms(context.throttle_time_ms())
        .with_error_code(error.code())
        .with_groups(listed.collect());
    context.respond(&response)
}
