//! Pure. The rules for joining a share group, staying in it and leaving it (KIP-932).

use super::{
    Decision,
    consumer::{PartitionSet, logged_partitions, sent_partitions},
    group::{Group, Identity, Protocol},
    require_equal,
};
use protocol::{error_code::ErrorCode, messages::ShareGroupHeartbeatRequest};

/// Checks the sender of a heartbeat to a group that exists (`throwIfShareGroupMemberEpochIsInvalid`).
pub(super) fn validate_heartbeat(group: &Group, sender: Identity<'_>) -> ErrorCode {
    let own = group.share.assignments.get(sender.member).cloned().unwrap_or_default();
    match sender.epoch {
        _ if group.protocol() != Protocol::Share => ErrorCode::GroupIdNotFound,
        0 => ErrorCode::None,
        _ if !group.share.members.contains(sender.member) => ErrorCode::UnknownMemberId,
        epoch if [-1, own.member_epoch.0, own.previous_member_epoch.0].contains(&epoch) => ErrorCode::None,
        _ => ErrorCode::FencedMemberEpoch,
    }
}

/// Checks a ShareGroupHeartbeat (`shareGroupHeartbeat`).
pub(super) fn check_heartbeat(decision: Decision<'_>) -> Result<(), String> {
    let Some((request, response)) = decision.messages::<ShareGroupHeartbeatRequest>() else { return Ok(()) };
    let sender = Identity::new(&request.member_id, None, request.member_epoch);
    let group = decision.group();
    let before = group.share.assignments.get(sender.member).cloned().unwrap_or_default();

    let if_present = validate_heartbeat(group, sender);
    let if_absent = if sender.epoch == 0 { ErrorCode::None } else { ErrorCode::GroupIdNotFound };
    let allowed = decision.poll.or_if_absent(vec![if_present], if_absent);
    decision.check_code(response.error_code, &allowed).map_err(|what| sender.blame(&what))?;
    if response.error_code != 0 {
        return Ok(());
    }

    let share = &decision.poll.after.share;
    require_equal("left the membership", share.members.contains(sender.member), sender.epoch >= 0)?;
    let Some(after) = share.assignments.get(sender.member) else { return Ok(()) };
    require_equal("returned the epoch", response.member_epoch, after.member_epoch.0)?;
    if after.member_epoch != before.member_epoch {
        require_equal("stored the previous epoch", after.previous_member_epoch, before.member_epoch)?;
    }

    let topics = response.assignment.as_ref().map(|assignment| assignment.topic_partitions.iter());
    let returned = topics.map(|topics| sent_partitions(topics.map(|topic| (topic.topic_id, &topic.partitions))));
    let implied: Option<PartitionSet> =
        request.subscribed_topic_names.is_none().then(|| logged_partitions(&before.assigned));
    require_equal("returned the assignment", returned.or(implied), Some(logged_partitions(&after.assigned)))
}
