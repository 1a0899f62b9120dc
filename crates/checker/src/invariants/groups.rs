//! Pure. Invariants of consumer groups and their committed offsets.

use super::Invariant;

mod active_offsets_do_not_expire;
mod commits_are_fenced;
mod coordinator_state_matches_log;
mod generations_advance;
mod groups_keep_their_partition;
mod groups_skip_nothing;
mod members_are_admitted;
mod offset_commits_are_durable;
mod offsets_belong_to_topic;
mod one_coordinator;
mod one_owner;
mod processed_once;
mod served_offsets_match_log;
mod stable_offsets_are_decided;

pub(super) fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(groups_keep_their_partition::GroupsKeepTheirPartition::default()),
        Box::new(offsets_belong_to_topic::OffsetsBelongToTopic::default()),
        Box::new(offset_commits_are_durable::OffsetCommitsAreDurable::default()),
        Box::new(served_offsets_match_log::ServedOffsetsMatchLog),
        Box::new(stable_offsets_are_decided::StableOffsetsAreDecided),
        Box::new(active_offsets_do_not_expire::ActiveOffsetsDoNotExpire::default()),
        Box::new(commits_are_fenced::CommitsAreFenced::default()),
        Box::new(one_owner::OneOwner::default()),
        Box::new(generations_advance::GenerationsAdvance),
        Box::new(one_coordinator::OneCoordinator::default()),
        Box::new(coordinator_state_matches_log::CoordinatorStateMatchesLog::default()),
        Box::new(groups_skip_nothing::GroupsSkipNothing::default()),
        Box::new(processed_once::ProcessedOnce::default()),
        Box::new(members_are_admitted::MembersAreAdmitted),
    ]
}
