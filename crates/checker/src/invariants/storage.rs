//! Pure. Invariants of one replica's log: recovery, retention, compaction, corruption and disk failures.

use super::Invariant;

mod calm;
pub(super) mod compaction_keeps_latest_value;
mod copies_miss_no_deletion;
mod corruption_is_never_served;
mod deletion_is_allowed;
mod epoch_cache_matches_log;
mod failure_is_final;
mod flushed_before_visible;
mod log_matches_topic_id;
mod moves_complete_unnoticed;
mod no_false_corruption_reports;
mod node_runs_until_stopped;
mod out_of_range_is_justified;
mod quarantine_has_cause;
mod recovery_keeps_synced;
mod truncated_data_is_quarantined;
mod unflushed_data_is_recovered;

pub(super) fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(truncated_data_is_quarantined::TruncatedDataIsQuarantined::default()),
        Box::new(flushed_before_visible::FlushedBeforeVisible::default()),
        Box::new(log_matches_topic_id::LogMatchesTopicId::default()),
        Box::new(recovery_keeps_synced::RecoveryKeepsSynced::default()),
        Box::new(epoch_cache_matches_log::EpochCacheMatchesLog::default()),
        Box::new(out_of_range_is_justified::OutOfRangeIsJustified),
        Box::new(deletion_is_allowed::DeletionIsAllowed::default()),
        Box::new(compaction_keeps_latest_value::CompactionKeepsLatestValue::default()),
        Box::new(unflushed_data_is_recovered::UnflushedDataIsRecovered::default()),
        Box::new(corruption_is_never_served::CorruptionIsNeverServed::default()),
        Box::new(no_false_corruption_reports::NoFalseCorruptionReports),
        Box::new(failure_is_final::FailureIsFinal::default()),
        Box::new(node_runs_until_stopped::NodeRunsUntilStopped),
        Box::new(moves_complete_unnoticed::MovesCompleteUnnoticed::default()),
        Box::new(quarantine_has_cause::QuarantineHasCause::default()),
        Box::new(copies_miss_no_deletion::CopiesMissNoDeletion::default()),
    ]
}
