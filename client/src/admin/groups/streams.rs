//! Describes streams groups (KIP-1071). Their members have tasks, which this module also translates to partitions, so
//! that a caller can treat them like consumers.

use super::description::{names, sorted};
use super::{
    DescribeScope, DescribedMemberEpoch, GroupDescription, GroupEpoch, GroupState, GroupType, MemberDescription,
    StreamsThread, ids,
};
use crate::admin::{Admin, AdminResults, coordinators::AdminApiHandler};
use crate::{ClientError, PartitionName};
use collections::{SortedMap, SortedSet};
use protocol::coordinator::STREAMS_STATUSES_TAG;
use protocol::ids::BrokerId;
use protocol::internal::RebalanceHistory;
use protocol::messages::streams_group_describe_response::{DescribedGroup, Member, Subtopology, TaskIds};
use protocol::messages::{StreamsGroupDescribeRequest, StreamsGroupDescribeResponse};
use runtime::time::Instant;

type SubtopologiesById<'a> = SortedMap<String, &'a Subtopology>;

impl Admin {
    pub(super) async fn describe_streams_groups(
        &self,
        groups: &SortedSet<String>,
        scope: DescribeScope,
        deadline: Instant,
    ) -> AdminResults<GroupDescription> {
        let mut results = self.call_coordinators(&DescribeStreamsGroupsHandler(scope), groups, deadline).await;
        let topics = assigned_topics(&results);
        // The groups are worth showing even if their topics cannot be described.
        if let Ok(described) = self.describe_topics(&topics).await {
            let counts = described.into_iter().filter_map(|(name, topic)| Some((name, topic.ok()?.partitions.len())));
            remove_absent_partitions(&mut results, &counts.collect());
        }
        results
    }
}

fn assigned_topics(groups: &AdminResults<GroupDescription>) -> Vec<String> {
    let members = groups.values().flatten().flat_map(|group| &group.members);
    let topics: SortedSet<&str> = members.flat_map(|member| &member.assignment).map(|tp| &*tp.topic).collect();
    topics.into_iter().map(str::to_owned).collect()
}

/// An input may have fewer partitions than its subtopology has tasks.
fn remove_absent_partitions(groups: &mut AdminResults<GroupDescription>, counts: &SortedMap<String, usize>) {
    let exists = |tp: &PartitionName| counts.get(&*tp.topic).is_none_or(|count| (tp.partition.0 as usize) < *count);
    for member in groups.values_mut().flatten().flat_map(|group| &mut group.members) {
        member.assignment.retain(exists);
        if let Some(target) = &mut member.target_assignment {
            target.retain(exists);
        }
    }
}

struct DescribeStreamsGroupsHandler(DescribeScope);

impl AdminApiHandler for DescribeStreamsGroupsHandler {
    type Request = StreamsGroupDescribeRequest;
    type Output = GroupDescription;

    fn build_request(&self, groups: &[&str], _version: i16) -> StreamsGroupDescribeRequest {
        StreamsGroupDescribeRequest::default()
            .with_group_ids(ids(groups))
            .with_unknown_tagged_fields(self.0.tagged_fields())
    }

    fn handle_response(
        &self,
        broker: BrokerId,
        _groups: &[&str],
        response: StreamsGroupDescribeResponse,
    ) -> AdminResults<GroupDescription> {
        response.groups.iter().map(|group| (group.group_id.to_string(), describe_group(broker, group))).collect()
    }
}

fn describe_group(coordinator: BrokerId, group: &DescribedGroup) -> Result<GroupDescription, ClientError> {
    ClientError::check(group.error_code, group.error_message.as_deref())?;
    let parts = group.topology.as_ref().and_then(|topology| topology.subtopologies.as_deref()).unwrap_or_default();
    let topology: SubtopologiesById<'_> = parts.iter().map(|part| (part.subtopology_id.to_string(), part)).collect();
    let statuses = group.unknown_tagged_fields.get(&STREAMS_STATUSES_TAG).cloned().unwrap_or_default();
    let statuses: Vec<String> = String::from_utf8_lossy(&statuses).lines().map(str::to_owned).collect();
    Ok(GroupDescription {
        group_type: GroupType::Streams,
        state: GroupState::from_name(&group.group_state),
        assignor: group.assignor_name.as_deref().unwrap_or_default().to_owned(),
        coordinator,
        group_epoch: Some(GroupEpoch(group.group_epoch)),
        target_assignment_epoch: Some(GroupEpoch(group.assignment_epoch)),
        members: sorted(group.members.iter().map(|member| describe_member(member, &topology)).collect()),
        statuses,
        rebalances: RebalanceHistory::decode(group.unknown_tagged_fields.get(&RebalanceHistory::TAG)),
    })
}

fn describe_member(member: &Member, topology: &SubtopologiesById<'_>) -> MemberDescription {
    let thread = StreamsThread {
        process_id: member.process_id.to_string(),
        endpoint: member.user_endpoint.as_ref().map(|endpoint| format!("{}:{}", endpoint.host.as_str(), endpoint.port)),
        active_tasks: task_names(&member.assignment.active_tasks),
        standby_tasks: task_names(&member.assignment.standby_tasks),
    };
    MemberDescription {
        instance_id: member.instance_id.as_ref().map(ToString::to_string),
        assignment: inputs(&member.assignment.active_tasks, topology),
        target_assignment: Some(inputs(&member.target_assignment.active_tasks, topology)),
        member_epoch: Some(DescribedMemberEpoch(member.member_epoch)),
        thread: Some(Box::new(thread)),
        ..MemberDescription::new(&member.member_id, &member.client_id, &member.client_host)
    }
}

fn task_names(tasks: &[TaskIds]) -> Vec<String> {
    let mut named = Vec::new();
    for listed in tasks {
        named.extend(listed.partitions.iter().map(|index| format!("{}_{index}", listed.subtopology_id.as_str())));
    }
    named
}

fn inputs(tasks: &[TaskIds], topology: &SubtopologiesById<'_>) -> SortedSet<PartitionName> {
    let mut partitions = SortedSet::new();
    for listed in tasks {
        let Some(part) = topology.get(listed.subtopology_id.as_str()) else { continue };
        for topic in part.source_topics.iter().chain(part.repartition_source_topics.iter().map(|topic| &topic.name)) {
            partitions.extend(names(topic.as_str(), &listed.partitions));
        }
    }
    partitions
}
