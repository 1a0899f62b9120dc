//! Pure. Unclean recovery: elects the replica with the most complete log when none is known to have all committed
//! records (KIP-966; no Kafka release implements this part).
//!
//! Kafka elects the last known leader as soon as it returns. After all replicas have crashed, that one may have lost
//! the most records or have been restored from an old backup. The other replicas would then truncate the records that
//! it is missing.
//!
//! # Unclean leader election
//!
//! An election is unclean if the new leader is in neither the ISR nor the ELR, so committed records may be lost.
//! `unclean.recovery.strategy` determines when the controller holds one:
//!
//! - `None`: only when an operator requests it.
//! - `Balanced`: when the ISR and the ELR are empty, and the LastKnownELR has reported its logs. The other replicas
//!   get three more seconds. If a replica of the LastKnownELR has lost synced records, or none is left, every replica
//!   on a registered broker must report. A log that is in a missing directory or cannot be opened may return: only an
//!   operator can give it up, even if the broker has created an empty placeholder for it. The same holds for a log that
//!   was removed from its directory, unless another replica of the LastKnownELR is intact. Nor is a placeholder elected if
//!   no replica is in the LastKnownELR.
//! - `Aggressive`: when the active replicas have reported or three seconds have passed, even if a complete replica is
//!   offline. `unclean.leader.election.enable=true` selects this strategy.
//!
//! The other files involved:
//!
//! - `controller/src/control/partitions/recovery/candidates.rs` compares the logs, and says why that is safe.
//! - `controller/src/control/partitions/last_known_leader.rs` has Kafka's rule, which
//!   `gregor.unclean.recovery.enable=false` selects.
//! - `broker/src/replication/log_info.rs` reports where each log ends, and `controller/src/control/recoveries.rs` holds
//!   the reports.
//! - `controller/src/control/partitions/elect_leaders.rs` handles an operator's ElectLeaders request.
//! - `broker/src/partition/replica/quarantine.rs` and `broker/src/replica_manager/removal.rs` preserve the records that the elected
//!   leader may be missing.

mod candidates;

use super::{ChangeBuilder, Election, is_electable, push_change, recompute};
use crate::control::brokers::check_epoch;
use crate::control::draft::MetadataDraft;
use crate::control::recoveries::{PartitionReports, RecoveryTracker, ReplicaReport};
use candidates::{Candidate, LogCondition, choose_balanced, do_members_suffice, ends_before, most_complete};
use collections::SortedMap;
use instrumentation::mutant;
use metadata::config::RecoveryStrategy;
use metadata::event::ChangeCause;
use metadata::image::{Image, PartitionImage};
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, DirectoryId, MonotonicMillis, TopicPartition};
use protocol::internal::{ReplicaLogInfoRequest, ReplicaLogInfoResponse};

/// How long the controller waits for a report that it can do without, in milliseconds.
const REPORT_TIMEOUT_MS: u64 = 3_000;

/// Elects a leader for each reported partition once enough of its replicas have reported. Brokers repeat their reports
/// every second until there is a leader, so all other conditions of an election are rechecked at that rate.
pub(in crate::control) fn recover(
    draft: &mut MetadataDraft<'_>,
    recoveries: &RecoveryTracker,
    request: &ReplicaLogInfoRequest,
    now: MonotonicMillis,
) -> ReplicaLogInfoResponse {
    let image = draft.image().clone();
    if let Err(code) = check_epoch(&image, request.broker_id, request.broker_epoch) {
        return ReplicaLogInfoResponse { error_code: code.code() };
    }
    let mut configs = SortedMap::new();
    for tp in request.replicas.iter().map(|info| info.partition) {
        let Some(reports) = recoveries.get(draft.image(), tp) else { continue };
        let (topic, state) =
            image.topic(tp.topic_id).zip(image.partition(tp)).expect("a partition with reports exists");
        let config = *configs.entry(topic.id).or_insert_with(|| draft.election_config(&topic.name));
        if !config.compares_logs {
            // Unclean elections may have been enabled since the partition lost its leader.
            push_change(draft, tp, state, &recompute(&image, state, config));
            continue;
        }
        let strategy = config.unclean_recovery_strategy;
        let waits_for_all = strategy == RecoveryStrategy::Aggressive && recoveries.are_brokers_restarting(now);
        let strategy = if waits_for_all { RecoveryStrategy::Balanced } else { strategy };
        if let Some(leader) = choose_from_reports(&image, state, reports, strategy, now) {
            runtime::reachable!("controller: unclean recovery elects the most complete replica");
            let acceptable = |replica| is_electable(&image, state, replica);
            let mut change = ChangeBuilder::new(&image, state, config, &acceptable);
            change.election = Election::Recovery(leader);
            change.has_compared_members = strategy == RecoveryStrategy::Balanced;
            draft.set_recovery_cause(cause_of_election(&image, state, reports, leader), reports);
            push_change(draft, tp, state, &change.build());
        }
    }
    super::restore::bump_past_log_epochs(draft, request);
    request.replicas.iter().for_each(|info| super::damaged::hand_over(draft, request.broker_id, info));
    ReplicaLogInfoResponse { error_code: ErrorCode::None.code() }
}

/// Returns what the log says about the election of `leader`.
fn cause_of_election(
    image: &Image,
    state: &PartitionImage,
    reports: &PartitionReports,
    leader: BrokerId,
) -> ChangeCause {
    if has_compared_all_members(image, state, reports, leader) {
        ChangeCause::AllMembersCompared
    } else if state.replicas.iter().any(|replica| state.had_all_committed(*replica)) {
        ChangeCause::MemberMissing
    } else {
        ChangeCause::NoMembers
    }
}

/// Returns the replica to elect, or `None` while the strategy requires waiting.
fn choose_from_reports(
    image: &Image,
    state: &PartitionImage,
    reports: &PartitionReports,
    strategy: RecoveryStrategy,
    now: MonotonicMillis,
) -> Option<BrokerId> {
    let mut candidates = candidates(image, state, reports);
    match strategy {
        RecoveryStrategy::None => None,
        RecoveryStrategy::Balanced => {
            if !state.isr.is_empty() || !state.elr.is_empty() {
                return None;
            }
            let mut of_members = state.last_known_elr.iter().filter_map(|member| reported(image, reports, *member));
            let has_waited = of_members.all(|report| now.since(report.since) >= REPORT_TIMEOUT_MS);
            let leader = choose_balanced(&candidates, has_waited)?;
            runtime::sometimes!(
                is_any_unreported(&candidates),
                "controller: unclean recovery goes on without a replica outside the LastKnownELR"
            );
            Some(leader)
        }
        RecoveryStrategy::Aggressive => {
            candidates.retain(|candidate| candidate.is_electable);
            if is_any_unreported(&candidates) && now.since(reports.since) < REPORT_TIMEOUT_MS {
                return None;
            }
            most_complete(&candidates).map(|best| best.broker_id)
        }
    }
}

/// Returns an operator's unclean election, which does not wait for inactive brokers: that of the most complete active
/// replica, or of any if none has a usable log. Returns `None` until all of them have reported.
pub(super) fn choose_now(
    image: &Image,
    (tp, state): (TopicPartition, &PartitionImage),
    recoveries: &RecoveryTracker,
) -> Option<Election> {
    let acceptable = |replica| is_electable(image, state, replica);
    if !state.replicas.iter().copied().any(acceptable) {
        return Some(Election::Unclean);
    }
    let mut candidates = candidates(image, state, recoveries.get(image, tp)?);
    candidates.retain(|candidate| candidate.is_electable);
    if is_any_unreported(&candidates) {
        return None;
    }
    Some(most_complete(&candidates).map_or(Election::Unclean, |best| Election::Recovery(best.broker_id)))
}

/// Returns whether the election of `leader` gives up no committed record that any member still has: all of them have
/// reported intact logs, and none of them is better. Only the log and the metrics depend on this.
pub(super) fn has_compared_all_members(
    image: &Image,
    state: &PartitionImage,
    reports: &PartitionReports,
    leader: BrokerId,
) -> bool {
    let mut candidates = candidates(image, state, reports);
    if !do_members_suffice(&candidates) {
        return false;
    }
    candidates.retain(|candidate| candidate.is_member || candidate.is_electable);
    most_complete(&candidates).is_some_and(|best| best.broker_id == leader)
}

fn is_any_unreported(candidates: &[Candidate<'_>]) -> bool {
    candidates.iter().any(|candidate| candidate.condition == LogCondition::Unreported)
}

/// Returns what the metadata and the reports say about each replica, in the order of the assignment.
fn candidates<'a>(image: &Image, state: &PartitionImage, reports: &'a PartitionReports) -> Vec<Candidate<'a>> {
    let mut candidates = Vec::with_capacity(state.replicas.len());
    for &broker_id in &state.replicas {
        let is_member = state.had_all_committed(broker_id);
        // A replica that gets another log directory is no longer a member (`reset_replica`).
        let has_same_directory = is_member && image.is_online(state, broker_id);
        let info = reported(image, reports, broker_id).map(|report| &report.info);
        let condition = match info {
            _ if !may_have_records(image, state, broker_id) => LogCondition::GivenUp,
            None => LogCondition::Unreported,
            Some(info) if info.log.is_none() => LogCondition::Missing,
            Some(info) if info.is_placeholder && info.is_corrupt => LogCondition::Removed,
            Some(info) if info.is_placeholder && !has_same_directory => LogCondition::Missing,
            Some(info) if info.is_placeholder || info.is_corrupt => LogCondition::Damaged,
            Some(_) => LogCondition::Intact,
        };
        let log = info.and_then(|info| info.log.as_ref()).filter(|_| condition != LogCondition::GivenUp);
        let is_electable = is_electable(image, state, broker_id);
        let predates_unclean_election =
            log.zip(state.unclean_epoch).is_some_and(|(log, epoch)| ends_before(log, epoch, is_member));
        candidates.push(Candidate { broker_id, is_member, predates_unclean_election, is_electable, condition, log });
    }
    candidates
}

/// Returns whether a replica may still have records: its broker is registered, and has not given up the log
/// in favour of a complete replica (`controller/src/control/partitions/lost.rs`).
#[mutant(
    "missing-directory-is-not-awaited",
    state.directory_of(replica) != DirectoryId::LOST => image.is_online(state, replica)
)]
fn may_have_records(image: &Image, state: &PartitionImage, replica: BrokerId) -> bool {
    let may_return = state.directory_of(replica) != DirectoryId::LOST;
    image.broker(replica).is_some() && (!image.is_active(replica) || may_return)
}

/// Returns a replica's report, if it was sent with the broker's current epoch.
fn reported<'a>(image: &Image, reports: &'a PartitionReports, replica: BrokerId) -> Option<&'a ReplicaReport> {
    let report = reports.replicas.get(&replica)?;
    image.broker(replica).is_some_and(|broker| broker.epoch == report.broker_epoch).then_some(report)
}

#[cfg(test)]
mod tests;
