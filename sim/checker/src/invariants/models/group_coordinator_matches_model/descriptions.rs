//! Pure. What DescribeGroups, ConsumerGroupDescribe and ListGroups must say about a group.

use super::{
    Decision, OMITTED, Poll,
    classic::Phase,
    consumer::{PartitionSet, sent_partitions},
    group::Protocol,
    require_equal, streams,
};
use bytes::Bytes;
use collections::SortedSet;
use protocol::{
    acl::{CLUSTER_NAME, ResourceType},
    error_code::ErrorCode,
    messages::{ConsumerGroupDescribeRequest, DescribeGroupsRequest, ListGroupsRequest, StrBytes},
};

/// The first version of DescribeGroups with instance ids (KIP-345).
const INSTANCES_SINCE: i16 = 4;

/// Returns the name of the group's state, if it exists.
fn state(poll: &Poll) -> String {
    let group = &poll.before;
    match group.protocol() {
        Protocol::Classic => format!("{:?}", poll.classic.phase),
        Protocol::Consumer => group.consumer.state().to_owned(),
        Protocol::Share if group.share.members.is_empty() => "Empty".to_owned(),
        Protocol::Share => "Stable".to_owned(),
        Protocol::Streams => streams::state(&group.streams).to_owned(),
    }
}

fn check_state(returned: &str, poll: &Poll) -> Result<(), String> {
    let expected = state(poll);
    if returned == expected { Ok(()) } else { Err(format!("returned the state {returned} instead of {expected}")) }
}

/// Checks one group of a DescribeGroups (`GroupMetadataManager.describeGroups`).
pub(super) fn check_classic(decision: Decision<'_>) -> Result<(), String> {
    let Some((_, response)) = decision.messages::<DescribeGroupsRequest>() else { return Ok(()) };
    let described = response.groups.iter().find(|group| group.group_id.as_str() == decision.group_id).ok_or(OMITTED)?;
    let group = decision.group();
    let state = described.group_state.as_str();

    // Before version 6, only the state shows that there is no such group (KIP-1043).
    let is_dead = decision.served.version() < 6 && state == "Dead";
    let code = if is_dead { ErrorCode::GroupIdNotFound.code() } else { described.error_code };
    let if_present = if group.protocol() == Protocol::Classic { ErrorCode::None } else { ErrorCode::GroupIdNotFound };
    if !decision.check_code(code, &decision.poll.or_if_absent(vec![if_present], ErrorCode::GroupIdNotFound))? {
        return Ok(());
    }
    check_state(state, decision.poll)?;

    // Only a stable group shows its protocol and the metadata of its members.
    let classic = &decision.poll.classic;
    let is_stable = classic.phase == Phase::Stable;
    let protocol = classic.protocol.as_deref().filter(|_| is_stable).unwrap_or_default();
    let returned = (described.protocol_type.as_str(), described.protocol_data.as_str());
    require_equal("returned the protocol", returned, (&classic.protocol_type, protocol))?;

    let has_instances = decision.served.version() >= INSTANCES_SINCE;
    let mut expected = SortedSet::new();
    for (id, member) in &classic.members {
        let metadata = if is_stable { classic.metadata_of(member) } else { Bytes::new() };
        expected.insert((&**id, member.instance.as_deref().filter(|_| has_instances), metadata, &member.assignment));
    }
    let returned = described.members.iter().map(|member| {
        let instance = member.group_instance_id.as_deref();
        (member.member_id.as_str(), instance, member.member_metadata.clone(), &member.member_assignment)
    });
    require_equal("returned the members", returned.collect(), expected)
}

/// Checks one group of a ConsumerGroupDescribe (`ConsumerGroup.asDescribedGroup`).
pub(super) fn check_consumer(decision: Decision<'_>) -> Result<(), String> {
    let Some((_, response)) = decision.messages::<ConsumerGroupDescribeRequest>() else { return Ok(()) };
    let described = response.groups.iter().find(|group| group.group_id.as_str() == decision.group_id).ok_or(OMITTED)?;
    let group = decision.group();
    let consumer = &group.consumer;

    let allowed = if group.protocol() == Protocol::Consumer { ErrorCode::None } else { ErrorCode::GroupIdNotFound };
    if !decision.check_code(described.error_code, &[allowed])? {
        return Ok(());
    }
    check_state(described.group_state.as_str(), decision.poll)?;
    let epochs = (consumer.group_epoch(), consumer.target_epoch);
    require_equal("returned the epochs", (described.group_epoch, described.assignment_epoch), epochs)?;

    let logged =
        consumer.members.iter().map(|(id, member)| (&**id, member.instance.as_deref(), consumer.member_epoch(id)));
    let members = described.members.iter();
    let returned =
        members.map(|member| (member.member_id.as_str(), member.instance_id.as_deref(), member.member_epoch));
    require_equal::<SortedSet<_>>("returned the members", returned.collect(), logged.collect())?;

    for member in &described.members {
        let id = member.member_id.as_str();
        for (returned, logged) in
            [(&member.assignment, consumer.owned(id)), (&member.target_assignment, consumer.target(id))]
        {
            let returned = returned.topic_partitions.iter().map(|topic| (topic.topic_id, &topic.partitions));
            let existing = logged.into_iter().filter(|(topic, _)| decision.poll.image.topic(*topic).is_some());
            require_equal::<PartitionSet>("returned the assignment", sent_partitions(returned), existing.collect())?;
        }
    }
    Ok(())
}

fn passes(filter: &[StrBytes], name: &str) -> bool {
    filter.is_empty() || filter.iter().any(|wanted| wanted.eq_ignore_ascii_case(name))
}

/// Checks that a ListGroups has the group if, and only if, it exists and passes the filters (KIP-518, KIP-848), and
/// the sender may describe it or the cluster (`KafkaApis.handleListGroupsRequest`).
pub(super) fn check_listing(decision: Decision<'_>) -> Result<(), String> {
    let Some((request, response)) = decision.messages::<ListGroupsRequest>() else { return Ok(()) };
    let group = decision.group();
    let group_type = format!("{:?}", group.protocol()).to_lowercase();
    let poll = decision.poll;
    let is_wanted = passes(&request.states_filter, &state(poll)) && passes(&request.types_filter, &group_type);

    let is_visible = decision.may_describe(ResourceType::Cluster, CLUSTER_NAME)
        || decision.may_describe(ResourceType::Group, decision.group_id);
    runtime::mark!(!is_visible && poll.must_exist(), "ListGroups omits a hidden group");

    let Some(listing) = response.groups.iter().find(|listing| listing.group_id.as_str() == decision.group_id) else {
        let is_due = response.error_code == 0 && poll.must_exist() && is_wanted && is_visible;
        return if is_due { Err(OMITTED.to_owned()) } else { Ok(()) };
    };
    if !is_visible {
        return Err("listed a group that its sender may not describe".to_owned());
    }
    if !poll.must_exist() && !group.may_be_in_memory {
        return Err("listed a group that it does not have".to_owned());
    }
    if !is_wanted {
        return Err("listed a group that the filters exclude".to_owned());
    }
    if poll.before.protocol() == Protocol::Classic {
        require_equal("returned the protocol type", listing.protocol_type.as_str(), &poll.classic.protocol_type)?;
    }
    if decision.served.version() >= 4 {
        check_state(listing.group_state.as_str(), poll)?;
    }
    if decision.served.version() >= 5 {
        require_equal("returned the type", listing.group_type.as_str(), &group_type)?;
    }
    Ok(())
}
