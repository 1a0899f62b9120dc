//! Pure. Invariants of the metadata log, leader election and replication.

use super::Invariant;

mod acknowledged_is_replicated;
mod commits_survive_power_loss;
mod committed_copies_survive;
mod crashed_replica_is_ineligible;
mod delayed_produces_complete;
mod epochs_advance;
mod fenced_broker_is_not_leader;
mod follower_high_watermark_is_committed;
mod follower_log_is_leader_prefix;
mod followers_serve_committed_records;
mod followers_serve_under_lease;
mod high_watermark_is_covered;
mod isr_covers_high_watermark;
mod isr_expansion_needs_recent_fetch;
mod leader_has_directory;
mod leader_is_complete;
mod maximal_isr_is_superset;
mod metadata_prefixes_agree;
mod missing_disks_are_awaited;
mod no_truncation_of_committed;
mod one_broker_epoch;
mod one_leader_per_epoch;
mod only_dead_brokers_unregister;
mod partition_state_is_valid;
mod prefixes_agree;
mod quorum_is_founded_once;
mod served_metadata_is_committed;
mod truncation_converges;
mod voters_change_one_at_a_time;

pub(super) const ALL: &[Invariant] = &[
    quorum_is_founded_once::INVARIANT,
    metadata_prefixes_agree::INVARIANT,
    voters_change_one_at_a_time::INVARIANT,
    epochs_advance::INVARIANT,
    one_broker_epoch::INVARIANT,
    fenced_broker_is_not_leader::INVARIANT,
    isr_covers_high_watermark::INVARIANT,
    leader_is_complete::INVARIANT,
    prefixes_agree::INVARIANT,
    maximal_isr_is_superset::INVARIANT,
    high_watermark_is_covered::INVARIANT,
    commits_survive_power_loss::INVARIANT,
    isr_expansion_needs_recent_fetch::INVARIANT,
    one_leader_per_epoch::INVARIANT,
    no_truncation_of_committed::INVARIANT,
    only_dead_brokers_unregister::INVARIANT,
    leader_has_directory::INVARIANT,
    committed_copies_survive::INVARIANT,
    missing_disks_are_awaited::INVARIANT,
    follower_log_is_leader_prefix::INVARIANT,
    acknowledged_is_replicated::INVARIANT,
    crashed_replica_is_ineligible::INVARIANT,
    follower_high_watermark_is_committed::INVARIANT,
    followers_serve_committed_records::INVARIANT,
    followers_serve_under_lease::INVARIANT,
    served_metadata_is_committed::INVARIANT,
    truncation_converges::INVARIANT,
    delayed_produces_complete::INVARIANT,
    partition_state_is_valid::INVARIANT,
];
