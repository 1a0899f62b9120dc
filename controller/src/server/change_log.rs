//! The log lines and the counters of fencings, elections and ISR changes (`docs/monitoring.md`).
//!
//! Only the active controller writes them, so the cluster has each line once, and it does so after the commit. Unclean
//! elections are the exception: they are written before it, so that a failure of this controller cannot hide them.
//!
//! A partition's line is a warning only for an unclean election. The fault that has caused any other has its own.

mod summaries;

use crate::control::{
    ChangeCause, ChangeSet, ClusterChange, FencingReason, PartitionChange, PartitionChangeKind, RestartKind,
};
use collections::SortedMap;
use protocol::{
    ids::{BrokerId, MonotonicMillis},
    wording::comma_list,
};
use runtime::sync::{Lock, LockRank};
use std::{sync::Arc, time::Duration};
use summaries::{ChangeLine, ChangeSummariser, ChangeSummary};

/// Logs a line about partitions at the level of its kind, with its message.
macro_rules! log_change {
    ($kind:expr, $($fields:tt)*) => {
        match $kind {
            kind @ PartitionChangeKind::UncleanElection => tracing::warn!($($fields)*, "{}", message(kind)),
            kind => tracing::info!($($fields)*, "{}", message(kind)),
        }
    };
}

/// The changes that this controller has made since it started.
#[derive(Clone, Default)]
pub struct ChangeCounts {
    /// The fencings of each broker, by reason.
    pub fencings: SortedMap<(BrokerId, FencingReason), u64>,
    /// The registrations of each broker after its first.
    pub restarts: SortedMap<(BrokerId, RestartKind), u64>,
    /// The elections and the ISR changes.
    pub partitions: SortedMap<PartitionChangeKind, u64>,
}

/// Logs and counts the changes of the active controller.
pub struct ChangeLog {
    summariser: ChangeSummariser,
    counts: Arc<Lock<ChangeCounts>>,
}

impl ChangeLog {
    /// Creates a log that has counted nothing.
    pub fn new() -> Self {
        let counts = Arc::new(Lock::new(LockRank::Innermost, ChangeCounts::default()));
        Self { summariser: ChangeSummariser::default(), counts }
    }

    /// Returns the counters, which go on changing.
    pub fn counts(&self) -> Arc<Lock<ChangeCounts>> {
        self.counts.clone()
    }

    /// Counts the changes of one batch, and logs them now or in a later summary.
    pub fn write(&mut self, changes: ChangeSet, now: MonotonicMillis) {
        self.counts.lock().add(&changes);
        log_lines(self.summariser.add(changes, now), now);
    }

    /// Logs the summaries that are due.
    pub fn write_due_summaries(&mut self, now: MonotonicMillis) {
        log_lines(self.summariser.take_due(now), now);
    }

    /// Logs all summaries, because this controller resigns.
    pub fn write_all_summaries(&mut self, now: MonotonicMillis) {
        log_lines(self.summariser.take_all(), now);
    }
}

impl ChangeCounts {
    fn add(&mut self, changes: &ChangeSet) {
        for change in &changes.cluster {
            if let ClusterChange::Fenced(broker_id, reason) = change {
                *self.fencings.entry((*broker_id, *reason)).or_default() += 1;
            }
            if let ClusterChange::Registered(broker_id, Some(kind)) = change {
                *self.restarts.entry((*broker_id, *kind)).or_default() += 1;
            }
        }
        for change in &changes.partitions {
            *self.partitions.entry(change.kind).or_default() += 1;
        }
    }
}

fn log_lines(lines: Vec<ChangeLine>, now: MonotonicMillis) {
    for line in lines {
        match line {
            ChangeLine::Cluster(change) => log_cluster_change(change),
            ChangeLine::Partition(change) => log_partition_change(&change),
            ChangeLine::Summary(kind, cause, summary) => log_summary(kind, cause, summary, now),
        }
    }
}

fn log_cluster_change(change: ClusterChange) {
    match change {
        ClusterChange::Registered(broker_id, restart) => {
            let reason = restart.map_or("it is new to the cluster", RestartKind::describe);
            tracing::info!(broker_id = broker_id.0, "broker registered: {reason}");
        }
        ClusterChange::Unfenced(broker_id) => {
            tracing::info!(broker_id = broker_id.0, "broker unfenced: it sends heartbeats and has current metadata");
        }
        ClusterChange::ShuttingDown(broker_id) => {
            tracing::info!(broker_id = broker_id.0, "broker begins a controlled shutdown");
        }
        ClusterChange::Fenced(broker_id, reason @ (FencingReason::Shutdown | FencingReason::Requested)) => {
            tracing::info!(broker_id = broker_id.0, "broker fenced: {}", reason.describe());
        }
        ClusterChange::Fenced(broker_id, reason) => {
            tracing::warn!(broker_id = broker_id.0, "broker fenced: {}", reason.describe());
        }
        ClusterChange::DirectoryFailed(broker_id) => {
            tracing::warn!(broker_id = broker_id.0, "broker reports a failed log directory: its log has the cause");
        }
        ClusterChange::Unregistered(broker_id) => {
            tracing::info!(broker_id = broker_id.0, "broker unregistered: an operator has requested it");
        }
        ClusterChange::RestoreDetected(broker_id) => {
            tracing::warn!(broker_id = broker_id.0, "metadata restore detected: a broker knows of later changes");
        }
        ClusterChange::FeatureLevel { name, previous, level } => {
            tracing::info!(feature = name.as_str(), from = previous, to = level, "feature level finalized");
        }
    }
}

fn log_partition_change(change: &PartitionChange) {
    log_change!(
        change.kind,
        topic = %change.topic,
        partition = change.partition.0,
        leader = change.leader.map(|leader| leader.0),
        previous_leader = change.previous_leader.map(|leader| leader.0),
        leader_epoch = change.leader_epoch.0,
        isr = comma_list(&change.isr),
        left_isr = listed(&change.left),
        joined_isr = listed(&change.joined),
        reason = change.cause.to_string()
    );
}

fn log_summary(kind: PartitionChangeKind, cause: ChangeCause, summary: ChangeSummary, now: MonotonicMillis) {
    let leaders: Vec<BrokerId> = summary.leaders.into_iter().collect();
    let left: Vec<BrokerId> = summary.left.into_iter().collect();
    let joined: Vec<BrokerId> = summary.joined.into_iter().collect();
    let within = Duration::from_millis(now.since(summary.first_at));
    log_change!(
        kind,
        partitions = summary.count,
        within = ?within,
        leaders = listed(&leaders),
        left_isr = listed(&left),
        joined_isr = listed(&joined),
        reason = cause.to_string(),
        examples = summary.examples.join(",")
    );
}

/// Formats a list of brokers. A field without a value is left out of its line.
fn listed(brokers: &[BrokerId]) -> Option<String> {
    (!brokers.is_empty()).then(|| comma_list(brokers))
}

fn message(kind: PartitionChangeKind) -> &'static str {
    match kind {
        PartitionChangeKind::Election => "leader elected",
        PartitionChangeKind::Recovery => "leader elected after all in-sync replicas crashed: it has the longest log",
        PartitionChangeKind::UncleanElection => "electing a leader uncleanly: it may be missing committed records",
        PartitionChangeKind::Offline => "partition lost its leader: no replica can be elected",
        PartitionChangeKind::IsrShrink => "ISR shrank",
        PartitionChangeKind::IsrExpansion => "ISR expanded",
    }
}
