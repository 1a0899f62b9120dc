//! Pure. Invariants of one replica's log: recovery, retention, compaction, corruption and disk failures.

use super::Invariant;

pub(super) mod compaction_keeps_latest_value;
mod compaction_waits_for_lag;
mod copies_miss_no_deletion;
mod corruption_is_never_served;
mod damage_is_repaired;
mod deletion_is_allowed;
mod epoch_cache_matches_log;
mod failure_is_final;
mod flushed_before_visible;
mod indexes_match_log;
pub(super) mod log_files;
mod log_matches_topic_id;
mod moves_complete_unnoticed;
mod no_false_corruption_reports;
mod node_runs_until_stopped;
mod promises_are_durable;
mod quarantine_has_cause;
mod recovery_keeps_synced;
mod truncated_data_is_quarantined;
mod truncation_is_durable;
mod unflushed_data_is_recovered;

pub(super) const ALL: &[Invariant] = &[
    truncated_data_is_quarantined::INVARIANT,
    flushed_before_visible::INVARIANT,
    log_matches_topic_id::INVARIANT,
    recovery_keeps_synced::INVARIANT,
    epoch_cache_matches_log::INVARIANT,
    deletion_is_allowed::INVARIANT,
    compaction_keeps_latest_value::INVARIANT,
    compaction_waits_for_lag::INVARIANT,
    unflushed_data_is_recovered::INVARIANT,
    corruption_is_never_served::INVARIANT,
    no_false_corruption_reports::INVARIANT,
    failure_is_final::INVARIANT,
    node_runs_until_stopped::INVARIANT,
    moves_complete_unnoticed::INVARIANT,
    quarantine_has_cause::INVARIANT,
    copies_miss_no_deletion::INVARIANT,
    damage_is_repaired::INVARIANT,
    truncation_is_durable::INVARIANT,
    promises_are_durable::INVARIANT,
    indexes_match_log::INVARIANT,
];
