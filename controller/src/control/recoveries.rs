//! Pure. Where the logs end of partitions without a leader, as their brokers last reported.
//!
//! Known to this controller alone, and forgotten when another becomes active: brokers report again until there is a leader. What
//! follows from it is decided by [`super::partitions::recover`].

use metadata::image::Image;
use protocol::ids::{BrokerEpoch, BrokerId, LeaderEpoch, MonotonicMillis, TopicPartition};
use protocol::internal::{LogExtent, ReplicaLogInfoRequest};
use std::collections::BTreeMap;

/// How long brokers may take to restart after a restore of the metadata, in milliseconds.
const RESTART_MS: u64 = 60_000;

/// What a broker reported of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Report {
    /// It has no log that is of any use.
    NoLog,
    /// It has a log that has to be repaired first.
    Unrepaired,
    /// How much its log has.
    Log {
        /// See there.
        extent: LogExtent,
        /// Whether records in it are not what was written.
        is_damaged: bool,
    },
}

/// What is known of one partition.
#[derive(Clone, Debug)]
pub(super) struct Known {
    /// Since which leader epoch nobody leads. Earlier reports do not count.
    pub leader_epoch: LeaderEpoch,
    /// When the first of its replicas was reported.
    pub since: MonotonicMillis,
    /// What was reported of each, under which broker epoch.
    pub replicas: BTreeMap<BrokerId, (BrokerEpoch, Report)>,
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Recoveries {
    known: BTreeMap<TopicPartition, Known>,
    /// When a broker last reported a restore of the metadata.
    restored_at: Option<MonotonicMillis>,
}

impl Recoveries {
    /// Takes note of a broker's report, if that names its present epoch.
    pub fn note(&mut self, image: &Image, request: &ReplicaLogInfoRequest, now: MonotonicMillis) {
        self.known.retain(|of, known| is_leaderless_since(image, *of, known.leader_epoch));
        if super::brokers::check_epoch(image, request.broker_id, request.broker_epoch).is_err() {
            return;
        }
        for info in &request.replicas {
            let leader_epoch = info.current_leader_epoch;
            if is_leaderless_since(image, info.partition, leader_epoch) {
                let nothing = || Known { leader_epoch, since: now, replicas: BTreeMap::new() };
                let known = self.known.entry(info.partition).or_insert_with(nothing);
                let report = match (info.log.clone(), info.is_damaged) {
                    (None, true) => Report::Unrepaired,
                    (None, false) => Report::NoLog,
                    (Some(extent), is_damaged) => Report::Log { extent, is_damaged },
                };
                known.replicas.insert(request.broker_id, (request.broker_epoch, report));
            }
        }
    }

    /// A broker reports a restore of the metadata.
    pub fn note_restore(&mut self, now: MonotonicMillis) {
        self.restored_at = Some(now);
    }

    /// Whether brokers are restarting after a restore: the first one that is back says nothing about the others.
    pub fn are_brokers_restarting(&self, now: MonotonicMillis) -> bool {
        self.restored_at.is_some_and(|at| now.since(at) < RESTART_MS)
    }

    /// All reports are forgotten.
    pub fn clear(&mut self) {
        self.known.clear();
    }

    /// What is known of a partition that nobody leads.
    pub fn of(&self, image: &Image, partition: TopicPartition) -> Option<&Known> {
        self.known.get(&partition).filter(|known| is_leaderless_since(image, partition, known.leader_epoch))
    }
}

/// Whether nobody leads a partition, since this leader epoch.
fn is_leaderless_since(image: &Image, partition: TopicPartition, epoch: LeaderEpoch) -> bool {
    image.partition(partition).is_some_and(|state| state.leader.is_none() && state.leader_epoch == epoch)
}
