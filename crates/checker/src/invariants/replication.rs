//! Pure. Invariants of the metadata log, leader election and replication.

use super::Invariant;

mod acknowledged_is_replicated;
mod committed_copies_survive;
mod crashed_replica_is_ineligible;
mod delayed_produces_complete;
mod epochs_advance;
mod fenced_broker_is_not_leader;
mod follower_high_watermark_is_committed;
mod follower_log_is_leader_prefix;
mod followers_serve_committed_records;
mod high_watermark_is_covered;
mod isr_covers_high_watermark;
mod isr_expansion_needs_recent_fetch;
mod leader_has_directory;
mod leader_is_complete;
mod maximal_isr_is_superset;
mod metadata_prefixes_agree;
mod no_truncation_of_committed;
mod one_broker_epoch;
mod one_leader_per_epoch;
mod only_dead_brokers_unregister;
mod prefixes_agree;
mod reassignment_ends_in_sync;
mod served_metadata_is_committed;
mod truncation_converges;
mod unclean_election_is_declared;
mod voters_change_one_at_a_time;

pub(super) fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(metadata_prefixes_agree::MetadataPrefixesAgree::default()),
        Box::new(voters_change_one_at_a_time::VotersChangeOneAtATime::default()),
        Box::new(epochs_advance::EpochsAdvance::default()),
        Box::new(one_broker_epoch::OneBrokerEpoch::default()),
        Box::new(fenced_broker_is_not_leader::FencedBrokerIsNotLeader::default()),
        Box::new(unclean_election_is_declared::UncleanElectionIsDeclared),
        Box::new(isr_covers_high_watermark::IsrCoversHighWatermark),
        Box::new(leader_is_complete::LeaderIsComplete),
        Box::new(prefixes_agree::PrefixesAgree),
        Box::new(maximal_isr_is_superset::MaximalIsrIsSuperset),
        Box::new(high_watermark_is_covered::HighWatermarkIsCovered::default()),
        Box::new(isr_expansion_needs_recent_fetch::IsrExpansionNeedsRecentFetch::default()),
        Box::new(one_leader_per_epoch::OneLeaderPerEpoch::default()),
        Box::new(no_truncation_of_committed::NoTruncationOfCommitted::default()),
        Box::new(only_dead_brokers_unregister::OnlyDeadBrokersUnregister),
        Box::new(leader_has_directory::LeaderHasDirectory::default()),
        Box::new(committed_copies_survive::CommittedCopiesSurvive::default()),
        Box::new(follower_log_is_leader_prefix::FollowerLogIsLeaderPrefix::default()),
        Box::new(acknowledged_is_replicated::AcknowledgedIsReplicated),
        Box::new(crashed_replica_is_ineligible::CrashedReplicaIsIneligible::default()),
        Box::new(follower_high_watermark_is_committed::FollowerHighWatermarkIsCommitted::default()),
        Box::new(followers_serve_committed_records::FollowersServeCommittedRecords),
        Box::new(served_metadata_is_committed::ServedMetadataIsCommitted::default()),
        Box::new(reassignment_ends_in_sync::ReassignmentEndsInSync),
        Box::new(truncation_converges::TruncationConverges::default()),
        Box::new(delayed_produces_complete::DelayedProducesComplete::default()),
    ]
}
