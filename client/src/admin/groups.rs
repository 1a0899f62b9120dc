//! Group administration: lists, describes and deletes groups of all types, and manages their offsets.
//!
//! ListGroups goes to every broker. A request for a specific group goes to that group's coordinator.

mod description;
mod offsets;
mod share_offsets;
mod streams;

pub use description::{
    DescribedMemberEpoch, GroupDescription, GroupEpoch, GroupListing, GroupState, GroupType, MemberDescription,
    StreamsThread,
};
pub use offsets::PartitionResults;
pub use share_offsets::SharePartitionOffset;

use super::call::Destination;
use super::coordinators::{AdminApiHandler, is_coordinator_error, only_result};
use super::{Admin, AdminResults, back_off};
use crate::ClientError;
use crate::wire::text;
use bytes::Bytes;
use collections::{SortedMap, SortedSet};
use protocol::error_code::ErrorCode;
use protocol::ids::BrokerId;
use protocol::internal::RebalanceHistory;
use protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DeleteGroupsRequest, DeleteGroupsResponse,
    DescribeGroupsRequest, DescribeGroupsResponse, GroupId, ListGroupsRequest, ShareGroupDescribeRequest,
    ShareGroupDescribeResponse,
};
use runtime::time::{self, Instant};

impl Admin {
    /// Lists the groups of the cluster, sorted by group id (ListGroups). A non-empty `states` (KIP-518) or `types`
    /// (KIP-848) filters the list.
    ///
    /// Retries until the timeout while a coordinator is still loading its groups.
    ///
    /// # Errors
    /// When any broker does not respond, because the list would be incomplete, or when a broker's version does not
    /// support a filter.
    pub async fn list_groups(
        &self,
        states: &SortedSet<GroupState>,
        types: &SortedSet<GroupType>,
    ) -> Result<Vec<GroupListing>, ClientError> {
        let deadline = time::now() + self.timeout;
        let request = ListGroupsRequest::default()
            .with_states_filter(states.iter().map(|state| text(&state.to_string())).collect())
            .with_types_filter(types.iter().map(|kind| text(&kind.to_string())).collect());
        let mut failures = 0u32;
        loop {
            match self.list_once(&request, deadline).await {
                Err(error) if error.is_retriable() => {
                    // A failed broker stays in the broker list until it is fenced, and its groups have no coordinator
                    // until then.
                    if !back_off(deadline, &mut failures).await {
                        return Err(error);
                    }
                }
                Err(error) => return Err(error),
                Ok(groups) => return Ok(groups.into_values().collect()),
            }
        }
    }

    /// Sends ListGroups to every broker, without retries.
    async fn list_once(
        &self,
        request: &ListGroupsRequest,
        deadline: Instant,
    ) -> Result<SortedMap<String, GroupListing>, ClientError> {
        let mut listed = SortedMap::new();
        for broker in self.describe_cluster().await?.brokers {
            let destination = Destination::Coordinator(broker.broker_id);
            let response = self.call_once(destination, &|_| request.clone(), deadline).await?;
            ClientError::check(response.error_code, None)?;
            let groups = response.groups.iter().map(GroupListing::from_wire);
            listed.extend(groups.map(|group| (group.group_id.clone(), group)));
        }
        Ok(listed)
    }

    /// Describes groups of any type: with ConsumerGroupDescribe (KIP-848) first, then with DescribeGroups for classic
    /// groups, with ShareGroupDescribe and with StreamsGroupDescribe.
    ///
    /// # Errors
    /// Errors are returned per group: `GROUP_ID_NOT_FOUND` if the group does not exist.
    pub async fn describe_groups(&self, groups: &SortedSet<String>) -> AdminResults<GroupDescription> {
        self.describe_groups_in(groups, DescribeScope::State).await
    }

    /// Like [`Self::describe_groups`], and also asks for [`GroupDescription::rebalances`].
    ///
    /// # Errors
    /// Those of [`Self::describe_groups`].
    pub async fn describe_groups_with_rebalances(&self, groups: &SortedSet<String>) -> AdminResults<GroupDescription> {
        self.describe_groups_in(groups, DescribeScope::StateAndRebalances).await
    }

    async fn describe_groups_in(
        &self,
        groups: &SortedSet<String>,
        scope: DescribeScope,
    ) -> AdminResults<GroupDescription> {
        let deadline = time::now() + self.timeout;
        let mut results = self.call_coordinators(&DescribeConsumerGroupsHandler(scope), groups, deadline).await;
        let not_found = |results: &AdminResults<GroupDescription>| -> SortedSet<String> {
            results.iter().filter(|(_, result)| may_have_other_type(result)).map(|(group, _)| group.clone()).collect()
        };
        let others = not_found(&results);
        if !others.is_empty() {
            results.extend(self.call_coordinators(&DescribeClassicGroupsHandler(scope), &others, deadline).await);
        }
        let others = not_found(&results);
        if !others.is_empty() {
            let described = self.call_coordinators(&DescribeShareGroupsHandler(scope), &others, deadline).await;
            results.extend(described.into_iter().filter(|(_, result)| !may_have_other_type(result)));
        }
        let others = not_found(&results);
        if !others.is_empty() {
            let described = Box::pin(self.describe_streams_groups(&others, scope, deadline)).await;
            results.extend(described.into_iter().filter(|(_, result)| !may_have_other_type(result)));
        }
        results
    }

    /// Deletes groups and their committed offsets (DeleteGroups, KIP-229).
    ///
    /// If a response is lost, the group is deleted and the retry fails with `GROUP_ID_NOT_FOUND`, as a
    /// [`ClientError::RefusedRetry`].
    ///
    /// # Errors
    /// Errors are returned per group: `NON_EMPTY_GROUP` if the group has members.
    pub async fn delete_groups(&self, groups: &SortedSet<String>) -> AdminResults<()> {
        self.call_coordinators(&DeleteGroupsHandler, groups, time::now() + self.timeout).await
    }
}

/// Returns whether the API for another type of group may find a group with this result.
fn may_have_other_type(result: &Result<GroupDescription, ClientError>) -> bool {
    match result {
        Ok(_) => false,
        Err(ClientError::UnsupportedVersion { .. }) => true,
        Err(other) => matches!(other.code(), Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion)),
    }
}

fn ids(groups: &[&str]) -> Vec<GroupId> {
    groups.iter().map(|group| GroupId(text(group))).collect()
}

/// Returns the group of a request that can have only one.
fn only_id(groups: &[&str]) -> GroupId {
    GroupId(text(groups.first().copied().unwrap_or_default()))
}

/// What a request to describe groups asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DescribeScope {
    State,
    StateAndRebalances,
}

impl DescribeScope {
    /// Returns the tagged fields of the request.
    fn tagged_fields<T: FromIterator<(i32, Bytes)>>(self) -> T {
        (self == Self::StateAndRebalances).then_some((RebalanceHistory::TAG, Bytes::new())).into_iter().collect()
    }
}

struct DescribeConsumerGroupsHandler(DescribeScope);

impl AdminApiHandler for DescribeConsumerGroupsHandler {
    type Request = ConsumerGroupDescribeRequest;
    type Output = GroupDescription;

    fn build_request(&self, groups: &[&str], _version: i16) -> ConsumerGroupDescribeRequest {
        ConsumerGroupDescribeRequest::default()
            .with_group_ids(ids(groups))
            .with_unknown_tagged_fields(self.0.tagged_fields())
    }

    fn handle_response(
        &self,
        broker: BrokerId,
        _groups: &[&str],
        response: ConsumerGroupDescribeResponse,
    ) -> AdminResults<GroupDescription> {
        let described = response.groups.iter();
        described.map(|group| (group.group_id.to_string(), GroupDescription::from_consumer(broker, group))).collect()
    }
}

struct DescribeClassicGroupsHandler(DescribeScope);

impl AdminApiHandler for DescribeClassicGroupsHandler {
    type Request = DescribeGroupsRequest;
    type Output = GroupDescription;

    fn build_request(&self, groups: &[&str], _version: i16) -> DescribeGroupsRequest {
        DescribeGroupsRequest::default().with_groups(ids(groups)).with_unknown_tagged_fields(self.0.tagged_fields())
    }

    fn handle_response(
        &self,
        broker: BrokerId,
        _groups: &[&str],
        response: DescribeGroupsResponse,
    ) -> AdminResults<GroupDescription> {
        let described = response.groups.iter();
        described.map(|group| (group.group_id.to_string(), GroupDescription::from_classic(broker, group))).collect()
    }
}

struct DescribeShareGroupsHandler(DescribeScope);

impl AdminApiHandler for DescribeShareGroupsHandler {
    type Request = ShareGroupDescribeRequest;
    type Output = GroupDescription;

    fn build_request(&self, groups: &[&str], _version: i16) -> ShareGroupDescribeRequest {
        ShareGroupDescribeRequest::default()
            .with_group_ids(ids(groups))
            .with_unknown_tagged_fields(self.0.tagged_fields())
    }

    fn handle_response(
        &self,
        broker: BrokerId,
        _groups: &[&str],
        response: ShareGroupDescribeResponse,
    ) -> AdminResults<GroupDescription> {
        let described = response.groups.iter();
        described.map(|group| (group.group_id.to_string(), GroupDescription::from_share(broker, group))).collect()
    }
}

struct DeleteGroupsHandler;

impl AdminApiHandler for DeleteGroupsHandler {
    type Request = DeleteGroupsRequest;
    type Output = ();
    const CODE_IF_APPLIED: Option<ErrorCode> = Some(ErrorCode::GroupIdNotFound);

    fn build_request(&self, groups: &[&str], _version: i16) -> DeleteGroupsRequest {
        DeleteGroupsRequest::default().with_groups_names(ids(groups))
    }

    fn handle_response(&self, _broker: BrokerId, _groups: &[&str], response: DeleteGroupsResponse) -> AdminResults<()> {
        let result = |code| ClientError::check(code, None);
        response.results.iter().map(|group| (group.group_id.to_string(), result(group.error_code))).collect()
    }
}

#[cfg(test)]
mod tests;
