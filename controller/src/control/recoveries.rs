//! Pure. Where the logs end of partitions without a leader, as their brokers last reported.
//!
//! Known to this controller alone, and forgotten when another becomes active: brokers report again until there is a leader. What
//! follows from it is decided by [`super::partitions::recover`].

use metadata::image::Image;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, MonotonicMillis, TopicPartition};
use protocol::internal::{LogExtent, ReplicaLogInfoRequest};
use std::collections::BTreeMap;

/// How long brokers may take to restart after a restore of the metadata, in milliseconds.
const RESTART_GRACE_MS: u64 = 60_000;

/// What a broker reported of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ReplicaReport {
    /// It has no log that is of any use.
    NoLog,
    /// It has a log that has to be repaired first.
    NeedsRepair,
    /// How much its log has.
    Log {
        /// See there.
        extent: LogExtent,
        /// Whether records in it are not what was written.
        is_corrupt: bool,
    },
}

/// What is known of one partition.
#[derive(Clone, Debug)]
pub(super) struct PartitionReports {
    /// Since which leader epoch nobody leads. Earlier reports do not count.
    pub leader_epoch: LeaderEpoch,
    /// When the first of its replicas was reported.
    pub since: MonotonicMillis,
    /// What was reported of each, under which broker epoch.
    pub replicas: BTreeMap<BrokerId, (BrokerEpoch, ReplicaReport)>,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct RecoveryTracker {
    reports: BTreeMap<TopicPartition, PartitionReports>,
    /// When a broker last reported a restore of the metadata.
    restored_at: Option<MonotonicMillis>,
}

impl RecoveryTracker {
    /// Takes note of a broker's report, if that names its present epoch.
    pub fn record_reports(&mut self, image: &Image, request: &ReplicaLogInfoRequest, now: MonotonicMillis) {
        self.reports.retain(|tp, reports| is_leaderless_since(image, *tp, reports.leader_epoch));
        if super::brokers::check_epoch(image, request.broker_id, request.broker_epoch).is_err() {
            return;
        }
        for info in &request.replicas {
            let leader_epoch = info.current_leader_epoch;
            if is_leaderless_since(image, info.partition, leader_epoch) {
                let empty = || PartitionReports { leader_epoch, since: now, replicas: BTreeMap::new() };
                let reports = self.reports.entry(info.partition).or_insert_with(empty);
                let report = match (info.log.clone(), info.is_corrupt) {
                    (None, true) => ReplicaReport::NeedsRepair,
                    (None, false) => ReplicaReport::NoLog,
                    (Some(extent), is_corrupt) => ReplicaReport::Log { extent, is_corrupt },
                };
                reports.replicas.insert(request.broker_id, (request.broker_epoch, report));
            }
        }
    }

    /// A broker reports a restore of the metadata.
    pub fn record_restore(&mut self, now: MonotonicMillis) {
        self.restored_at = Some(now);
    }

    /// Whether brokers are restarting after a restore: the first one that is back says nothing about the others.
    pub fn are_brokers_restarting(&self, now: MonotonicMillis) -> bool {
        self.restored_at.is_some_and(|at| now.since(at) < RESTART_GRACE_MS)
    }

    /// All reports are forgotten.
    pub fn clear(&mut self) {
        self.reports.clear();
    }

    /// What is known of a partition that nobody leads.
    pub fn get(&self, image: &Image, partition: TopicPartition) -> Option<&PartitionReports> {
        self.reports.get(&partition).filter(|reports| is_leaderless_since(image, partition, reports.leader_epoch))
    }
}

/// Whether nobody leads a partition, since this leader epoch.
fn is_leaderless_since(image: &Image, partition: TopicPartition, epoch: LeaderEpoch) -> bool {
    image.partition(partition).is_some_and(|state| state.leader.is_none() && state.leader_epoch == epoch)
}
