//! Pure. Unclean recovery: elects the replica with the most complete log when none is known to have all committed
//! records (KIP-966; no Kafka release implements this part).
//!
//! Kafka elects the last known leader as soon as it returns. After all replicas have crashed, that one may have lost
//! the most records or have been restored from an old backup. The other replicas would then truncate the records that
//! it is missing.
//!
//! [`LogExtent::compare`] ranks the logs. If only one ends in a leader epoch that never had a leader, that epoch
//! is corrupt, and the log is ranked by its previous epoch. A flipped bit can also give an epoch that had one, so the
//! runner-up is elected if it [refutes](LogExtent::refutes) the last epoch of the first log. That takes a second report.
//!
//! # Unclean leader election
//!
//! An election is unclean if the new leader is in neither the ISR nor the ELR, so committed records may be lost.
//! `unclean.recovery.strategy` determines when the controller holds one:
//!
//! - `None`: only when an operator requests it.
//! - `Balanced`: when the ISR and the ELR are empty, and every replica on a registered broker has reported its log.
//!   A log that is in a missing directory or cannot be opened may be the most complete one, and may return: only an
//!   operator can give it up, even if the broker has created an empty placeholder for it.
//! - `Aggressive`: when the active replicas have reported or three seconds have passed, even if a complete replica is
//!   offline. `unclean.leader.election.enable=true` selects this strategy.
//!
//! The other files involved:
//!
//! - `controller/src/control/partitions/last_known_leader.rs` has Kafka's rule, which
//!   `gregor.unclean.recovery.enable=false` selects.
//! - `broker/src/replication/log_info.rs` reports where each log ends, and `controller/src/control/recoveries.rs` holds
//!   the reports.
//! - `controller/src/control/partitions/elections.rs` handles an operator's ElectLeaders request.
//! - `broker/src/partition/quarantine.rs` and `broker/src/replica_manager/removal.rs` preserve the records that the elected
//!   leader may be missing.

use super::{ChangeBuilder, Election, is_electable, push_change, recompute};
use crate::control::brokers::check_epoch;
use crate::control::draft::MetadataDraft;
use crate::control::recoveries::{PartitionReports, RecoveryTracker};
use collections::SortedMap;
use metadata::config::RecoveryStrategy;
use metadata::image::{Image, PartitionImage};
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, DirectoryId, MonotonicMillis, Offset, TopicPartition};
use protocol::internal::{LogExtent, ReplicaLogInfo, ReplicaLogInfoRequest, ReplicaLogInfoResponse};

/// How long the aggressive strategy waits for reports from active brokers, in milliseconds.
const REPORT_TIMEOUT_MS: u64 = 3_000;

/// Elects a leader for each reported partition once enough of its replicas have reported. Brokers repeat their reports
/// every second until there is a leader, so all other conditions of an election are rechecked at that rate.
#[instrumentation::mutate]
pub(in crate::control) fn recover(
    draft: &mut MetadataDraft<'_>,
    recoveries: &RecoveryTracker,
    request: &ReplicaLogInfoRequest,
    now: MonotonicMillis,
) -> ReplicaLogInfoResponse {
    let image = draft.image().clone();
    if let Err(code) = check_epoch(&image, request.broker_id, request.broker_epoch) {
        return ReplicaLogInfoResponse { error_code: code.code(), disputed: Vec::new() };
    }
    let (mut configs, mut disputed) = (SortedMap::new(), Vec::new());
    for tp in request.replicas.iter().map(|info| info.partition) {
        let Some(reports) = recoveries.get(draft.image(), tp) else { continue };
        disputed.extend(Some((tp, reports.disputed_offsets())).filter(|(_, offsets)| !offsets.is_empty()));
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
        if let Some(leader) = choose_leader(&image, state, reports, strategy, now) {
            runtime::reachable!("controller: unclean recovery elects the most complete replica");
            let acceptable = |replica| is_electable(&image, state, replica);
            let mut change = ChangeBuilder::new(state, config, &acceptable);
            change.election = Election::Recovery(leader);
            push_change(draft, tp, state, &change.build());
        }
    }
    super::restore::bump_past_log_epochs(draft, request);
    request.replicas.iter().for_each(|info| super::damaged::hand_over(draft, request.broker_id, info));
    ReplicaLogInfoResponse { error_code: ErrorCode::None.code(), disputed }
}

/// Returns the replica to elect, or `None` while the strategy requires waiting.
#[instrumentation::mutate]
fn choose_leader(
    image: &Image,
    state: &PartitionImage,
    reports: &PartitionReports,
    strategy: RecoveryStrategy,
    now: MonotonicMillis,
) -> Option<BrokerId> {
    match strategy {
        RecoveryStrategy::None => None,
        RecoveryStrategy::Balanced => {
            let is_known_complete = !state.isr.is_empty() || !state.elr.is_empty();
            let may_have = |replica| may_have_records(image, state, replica);
            let has_log =
                |replica| reported(image, reports, replica).is_some_and(|it| it.log.is_some() && !it.is_placeholder);
            let is_decided = !is_known_complete
                && state.replicas.iter().copied().filter(|replica| may_have(*replica)).all(has_log)
                && !is_any_unreported(image, state, reports, may_have);
            // Also wait for a broker that has registered again but is not yet active.
            let most_complete = is_decided.then(|| most_complete(image, state, reports, may_have)).flatten();
            most_complete.filter(|most_complete| is_electable(image, state, *most_complete))
        }
        RecoveryStrategy::Aggressive => {
            let acceptable = |replica| is_electable(image, state, replica);
            let is_decided =
                now.since(reports.since) >= REPORT_TIMEOUT_MS || !is_any_unreported(image, state, reports, acceptable);
            is_decided.then(|| most_complete(image, state, reports, acceptable)).flatten()
        }
    }
}

/// Returns an operator's unclean election, which does not wait for inactive brokers: that of the most complete active
/// replica, or of any if none has a usable log. Returns `None` until all of them have reported.
#[instrumentation::mutate]
pub(super) fn choose_now(
    image: &Image,
    (tp, state): (TopicPartition, &PartitionImage),
    recoveries: &RecoveryTracker,
) -> Option<Election> {
    let acceptable = |replica| is_electable(image, state, replica);
    if !state.replicas.iter().copied().any(acceptable) {
        return Some(Election::Unclean);
    }
    let reports = recoveries.get(image, tp).filter(|reports| !is_any_unreported(image, state, reports, acceptable))?;
    Some(most_complete(image, state, reports, acceptable).map_or(Election::Unclean, Election::Recovery))
}

/// Returns whether a replica that matches the filter has not reported, or not its disputed batches.
#[instrumentation::mutate]
fn is_any_unreported(
    image: &Image,
    state: &PartitionImage,
    reports: &PartitionReports,
    filter: impl Fn(BrokerId) -> bool,
) -> bool {
    let has_reported = |replica| reported(image, reports, replica).is_some_and(|info| reports.is_complete(info));
    state.replicas.iter().any(|replica| filter(*replica) && !has_reported(*replica))
}

/// Returns whether a replica may still have records: its broker is registered, and has not given up the log
/// in favour of a complete replica (`controller/src/control/partitions/lost.rs`).
#[instrumentation::mutate]
fn may_have_records(image: &Image, state: &PartitionImage, replica: BrokerId) -> bool {
    let may_return = instrumentation::mutated!(
        "missing-directory-is-not-awaited",
        state.directory_of(replica) != DirectoryId::LOST,
        image.is_online(state, replica)
    );
    image.broker(replica).is_some() && (!image.is_active(replica) || may_return)
}

/// Returns a replica's report, if it was sent with the broker's current epoch.
#[instrumentation::mutate]
fn reported<'a>(image: &Image, reports: &'a PartitionReports, replica: BrokerId) -> Option<&'a ReplicaLogInfo> {
    let (broker_epoch, report) = reports.replicas.get(&replica)?;
    image.broker(replica).is_some_and(|broker| broker.epoch == *broker_epoch).then_some(report)
}

/// Returns the reported candidate with the most complete log. Ties go to a log with intact leader epochs, then to one
/// without damage, then to the last known leader, then to the first replica in the assignment.
#[instrumentation::mutate]
fn most_complete(
    image: &Image,
    state: &PartitionImage,
    reports: &PartitionReports,
    is_candidate: impl Fn(BrokerId) -> bool,
) -> Option<BrokerId> {
    let candidates = state.replicas.iter().copied().filter(|replica| is_candidate(*replica));
    let reported = candidates.filter_map(|replica| {
        let info = reported(image, reports, replica)?;
        Some((replica, info.log.as_ref()?, info.is_corrupt))
    });
    // The CRC does not cover a batch's leader epoch. An epoch that never had a leader is treated as corrupt, and the
    // log is ranked by its previous epoch. The exception is a second log with such an epoch, as after a metadata
    // restore.
    let is_ahead = |extent: &LogExtent| extent.last_epoch >= Some(state.leader_epoch);
    let is_confirmed = reported.clone().filter(|(_, extent, _)| is_ahead(extent)).count() > 1;
    let abandoned = runtime::mutated!("abandoned-epoch-is-elected", &state.abandoned_epochs[..], &[]);
    let mut corrected: Vec<_> = reported
        .map(|(replica, extent, is_corrupt)| {
            let is_epoch_corrupt = is_ahead(extent) && !is_confirmed;
            let last_led = extent.epochs.iter().map(|(epoch, _)| *epoch).rfind(|epoch| *epoch < state.leader_epoch);
            let last_epoch = if is_epoch_corrupt { last_led } else { extent.last_epoch };
            let rank = (!is_epoch_corrupt, !is_corrupt, state.last_known_elr.contains(&replica));
            (replica, LogExtent { last_epoch, ..extent.clone() }, rank)
        })
        .collect();
    // Emptied logs make this no total order, so it is not for sorting.
    let take_best = || {
        let at = (0..corrected.len()).reduce(|best_at, next_at| {
            let (best, next) = (&corrected[best_at], &corrected[next_at]);
            let is_better = next.1.compare(&best.1, abandoned).then(next.2.cmp(&best.2)).is_gt();
            let is_better = runtime::mutated!(
                "replaced-disk-is-trusted",
                is_better,
                best.1.end != Offset::ZERO && (next.1.end == Offset::ZERO || is_better)
            );
            if is_better { next_at } else { best_at }
        })?;
        Some(corrected.remove(at))
    };
    let ranked: Vec<_> = std::iter::from_fn(take_best).collect();
    let winner = ranked
        .iter()
        .rev()
        .reduce(|lower, higher| if lower.1.refutes(&higher.1, state.unclean_epoch) { lower } else { higher });
    let most_complete = winner.map(|(replica, ..)| *replica);
    runtime::mutated!(
        "last-leader-leads",
        most_complete,
        state.last_known_elr.first().copied().filter(|last| is_electable(image, state, *last)).or(most_complete)
    )
}

#[cfg(test)]
mod tests {
    use crate::control::fixture::{Fixture, TIMEOUT};
    use crate::control::operations::ElectLeaders;
    use protocol::error_code::ErrorCode;
    use protocol::ids::{LeaderEpoch, Offset};
    use protocol::internal::{LogExtent, with_inherited_epoch};
    use protocol::messages::ElectLeadersRequest;

    /// Crashes and re-registers three brokers in turn, then unfences those in `unfenced`.
    fn crashed(configs: &[(&str, &str)], unfenced: &[i32]) -> Fixture {
        let mut fixture = Fixture::with_brokers(&[], 3);
        fixture.topic("orders", &[&[1, 2, 3]], configs);
        (1..=3).for_each(|id| fixture.restart(id, 2, None));
        unfenced.iter().for_each(|id| drop(fixture.send_heartbeat(*id)));
        assert_eq!(leader(&fixture), None);
        fixture
    }

    fn leader(fixture: &Fixture) -> Option<i32> {
        fixture.partition("orders").leader.map(|leader| leader.0)
    }

    /// Sends the reports in order and returns the leader after each one.
    fn leaders_after(fixture: &mut Fixture, reports: &[(i32, (i32, i64))]) -> Vec<Option<i32>> {
        let report = |(id, log_end): &(i32, (i32, i64))| {
            assert_eq!(fixture.report_log_end(*id, "orders", *log_end), ErrorCode::None);
            leader(fixture)
        };
        reports.iter().map(report).collect()
    }

    #[test]
    fn recovery_elects_most_complete_replica_after_all_report() {
        let leaders = |ends: [(i32, i64); 3]| {
            let reports: Vec<_> = (1..=3).zip(ends).collect();
            leaders_after(&mut crashed(&[], &[1, 2, 3]), &reports)
        };
        assert_eq!(leaders([(0, 10), (0, 30), (0, 20)]), [None, None, Some(2)]);
        assert_eq!(
            leaders([(2, 10), (0, 30), (1, 20)]),
            [None, None, Some(1)],
            "a later leader epoch wins over a longer log"
        );
        assert_eq!(leaders([(18, 10), (2, 30), (2, 20)]), [None, None, Some(2)], "epoch 18 is corrupt");
        assert_eq!(
            leaders([(18, 10), (2, 30), (18, 20)]),
            [None, None, Some(3)],
            "two logs with a future epoch mean that the metadata is behind"
        );
        assert_eq!(leaders([(0, 10), (0, 10), (0, 10)]), [None, None, Some(3)], "the last known leader wins a tie");
        assert_eq!(
            leaders([(0, 10), (-1, 30), (-1, 0)]),
            [None, None, Some(2)],
            "a log emptied by retention is ranked by its end offset"
        );
    }

    #[test]
    fn recovery_prefers_log_with_corrupt_last_epoch_to_longer_diverged_log() {
        let mut fixture = crashed(&[], &[1, 2, 3]);
        leaders_after(&mut fixture, &[(1, (2, 100)), (3, (1, 150))]);
        let (tp, _) = fixture.image.partitions().next().expect("the topic has one partition");
        let epochs = [(1, 0), (2, 50), (18, 100)].map(|(epoch, start)| (LeaderEpoch(epoch), Offset(start))).to_vec();
        fixture.report_extent(
            2,
            tp,
            LogExtent {
                last_epoch: Some(LeaderEpoch(18)),
                end: Offset(101),
                epochs,
                batches: vec![(Offset(0), None), (Offset(100), None)],
                ..LogExtent::default()
            },
        );
        assert_eq!(leader(&fixture), Some(2));
    }

    #[test]
    fn recovery_compares_only_batch_of_last_leader_epoch_with_longer_log() {
        for (crc, elected) in [(7, 1), (8, 3)] {
            let mut fixture = crashed(&[], &[1, 2, 3]);
            let (tp, _) = fixture.image.partitions().next().expect("the topic has one partition");
            let epochs = [(LeaderEpoch(0), Offset(0)), (LeaderEpoch(1), Offset(9))];
            for has_batches in [false, true] {
                for (id, last, end, crc) in [(1, 0, 100, Some(7)), (2, 0, 5, None), (3, 1, 10, Some(crc))] {
                    assert_eq!(leader(&fixture), None);
                    let log = LogExtent {
                        last_epoch: Some(epochs[last].0),
                        end: Offset(end),
                        epochs: epochs[..=last].to_vec(),
                        high_watermark: Offset::ZERO,
                        is_last_epoch_confirmed: false,
                        batches: Vec::from_iter(has_batches.then_some((Offset(9), crc.map(|crc| (Offset(10), crc))))),
                    };
                    fixture.report_extent(id, tp, log);
                }
            }
            assert_eq!(leader(&fixture), Some(elected));
        }
    }

    #[test]
    fn recovery_ignores_records_of_abandoned_epoch_unless_logs_tie() {
        for (inherited, end, elected) in [(Some(0), 10, 3), (Some(0), 9, 2), (None, 10, 2)] {
            let mut fixture = Fixture::with_brokers(&[], 3);
            fixture.topic("orders", &[&[1, 2, 3]], &[]);
            (1..=2).for_each(|id| fixture.restart(id, 2, None));
            let (tp, proposal) = fixture.isr_proposal("orders", &[3]);
            let proposal = with_inherited_epoch(proposal, inherited.map(LeaderEpoch));
            assert_eq!(fixture.alter_as(3, (tp, proposal)), ErrorCode::None);
            fixture.restart(3, 2, None);
            (1..=3).for_each(|id| drop(fixture.send_heartbeat(id)));
            leaders_after(&mut fixture, &[(1, (0, 5)), (3, (0, end))]);
            let epochs = vec![(LeaderEpoch(0), Offset(0)), (LeaderEpoch(1), Offset(9))];
            let log = LogExtent { last_epoch: Some(LeaderEpoch(1)), end: Offset(20), epochs, ..LogExtent::default() };
            fixture.report_extent(2, tp, log);
            assert_eq!(leader(&fixture), Some(elected), "{inherited:?} {end}");
        }
    }

    #[test]
    fn recovery_waits_when_most_complete_replica_is_fenced() {
        let mut fixture = crashed(&[], &[1, 2]);
        assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10)), (2, (0, 20)), (3, (0, 30))]), [None; 3]);
        fixture.send_heartbeat(3);
        assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10))]), [Some(3)]);
    }

    #[test]
    fn recovery_does_not_elect_empty_adding_replica() {
        let mut fixture = Fixture::with_brokers(&[], 3);
        fixture.topic("orders", &[&[1, 2]], &[]);
        assert_eq!(fixture.reassign("orders", Some(&[3]), true).0, ErrorCode::None);
        [1, 2].iter().for_each(|id| fixture.restart(*id, 2, None));
        assert_eq!(leaders_after(&mut fixture, &[(1, (0, 20)), (2, (0, 10)), (3, (-1, 0))]), [None; 3]);
        fixture.send_heartbeat(2);
        assert_eq!(leaders_after(&mut fixture, &[(2, (0, 10))]), [None]);
        fixture.send_heartbeat(1);
        assert_eq!(leaders_after(&mut fixture, &[(1, (0, 20))]), [Some(1)]);
    }

    #[test]
    fn recovery_ignores_reports_from_earlier_leader_epoch() {
        let mut fixture = crashed(&[], &[1, 2, 3]);
        assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10)), (2, (0, 30)), (3, (0, 20))]), [None, None, Some(2)]);
        (1..=3).for_each(|id| fixture.restart(id, 3, None));
        (1..=3).for_each(|id| drop(fixture.send_heartbeat(id)));
        assert_eq!(leaders_after(&mut fixture, &[(1, (2, 40)), (3, (2, 50)), (2, (2, 45))]), [None, None, Some(3)]);
    }

    #[test]
    fn recovery_waits_for_absent_broker_until_unregistered() {
        let mut fixture = crashed(&[], &[1, 2]);
        assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10)), (2, (0, 20))]), [None, None]);
        fixture.unregister(3);
        assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10))]), [Some(2)]);
    }

    #[test]
    fn recovery_waits_for_replica_without_usable_log() {
        let mut fixture = crashed(&[], &[1, 2, 3]);
        assert_eq!(leaders_after(&mut fixture, &[(1, (-1, -1)), (2, (0, 10)), (3, (0, 20))]), [None; 3]);
        assert_eq!(leaders_after(&mut fixture, &[(1, (0, 30))]), [Some(1)]);
    }

    #[test]
    fn recovery_waits_for_log_behind_placeholder_until_operator_forces_election() {
        let mut fixture = crashed(&[], &[1, 2, 3]);
        let (tp, _) = fixture.image.partitions().next().expect("the topic has one partition");
        fixture.report_placeholder(1, tp);
        assert_eq!(leaders_after(&mut fixture, &[(2, (0, 20)), (3, (0, 10))]), [None; 2]);
        let request = ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
        fixture.decide(ElectLeaders { request, version: 2 });
        assert_eq!(leader(&fixture), Some(2));
    }

    #[test]
    fn recovery_waits_when_directory_of_most_complete_replica_fails() {
        let mut fixture = crashed(&[], &[1, 2]);
        let (orders, other) = (fixture.partition("orders").directories[2].0, uuid::Uuid::from_u128(9_999));
        fixture.now = fixture.now.plus(TIMEOUT);
        let request = fixture.registration(3, 3, None).with_log_dirs(vec![orders, other]);
        fixture.decide(request);
        assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10)), (3, (0, 30))]), [None; 2]);
        fixture.send_heartbeat(3);
        let request = fixture.heartbeat_request(3).with_offline_log_dirs(vec![orders]);
        fixture.send(request);
        assert_eq!(leaders_after(&mut fixture, &[(2, (0, 20))]), [None]);
    }

    #[test]
    fn operator_election_requires_reports_from_all_active_replicas() {
        let mut fixture = crashed(&[], &[1, 2]);
        let elect = |fixture: &mut Fixture| {
            let request = ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
            fixture.decide(ElectLeaders { request, version: 2 });
            leader(fixture)
        };
        assert_eq!(elect(&mut fixture), None);
        leaders_after(&mut fixture, &[(1, (0, 10))]);
        fixture.now = fixture.now.plus(3_600_000);
        assert_eq!(elect(&mut fixture), None, "broker 2 is active and has not reported");
        leaders_after(&mut fixture, &[(2, (0, 20))]);
        assert_eq!(elect(&mut fixture), Some(2));
    }

    #[test]
    fn aggressive_recovery_does_not_wait_for_fenced_broker() {
        for aggressive in [("unclean.leader.election.enable", "true"), ("unclean.recovery.strategy", "Aggressive")] {
            let mut fixture = crashed(&[aggressive], &[1, 2]);
            assert_eq!(leaders_after(&mut fixture, &[(1, (0, 20)), (2, (0, 10))]), [None, Some(1)]);
        }
    }

    #[test]
    fn operator_election_chooses_most_complete_active_replica() {
        let mut fixture = crashed(&[("unclean.recovery.strategy", "none")], &[1, 2, 3]);
        assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10)), (2, (0, 20)), (3, (0, 15))]), [None; 3]);
        let request = ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
        fixture.decide(ElectLeaders { request, version: 2 });
        assert_eq!(leader(&fixture), Some(2));
    }

    #[test]
    fn recovery_ignores_reports_from_earlier_broker_epoch() {
        let mut fixture = crashed(&[], &[1, 2, 3]);
        leaders_after(&mut fixture, &[(1, (0, 30)), (2, (0, 20))]);
        fixture.restart(1, 3, None);
        fixture.send_heartbeat(1);
        assert_eq!(leaders_after(&mut fixture, &[(3, (0, 10)), (1, (0, 10))]), [None, Some(2)]);
    }

    #[test]
    fn recovery_treats_epoch_of_leaderless_partition_as_corrupt() {
        let mut fixture = crashed(&[], &[1, 2, 3]);
        let current = fixture.partition("orders").leader_epoch.0;
        leaders_after(&mut fixture, &[(1, (current, 10)), (2, (2, 30)), (3, (2, 20))]);
        assert_eq!(leader(&fixture), Some(2));
    }

    #[test]
    fn recovery_elects_first_intact_replica_when_logs_tie_and_last_leader_is_corrupt() {
        let mut fixture = crashed(&[], &[1, 2, 3]);
        leaders_after(&mut fixture, &[(1, (2, 10)), (2, (2, 10)), (3, (18, 10))]);
        assert_eq!(leader(&fixture), Some(1));
    }

    #[test]
    fn balanced_recovery_waits_for_fenced_elr_member_after_all_report() {
        let mut fixture = Fixture::with_brokers(&[], 2);
        fixture.topic("orders", &[&[1, 2]], &[]);
        [1, 2].into_iter().for_each(|id| fixture.fence(id));
        fixture.send_heartbeat(1);
        assert_eq!(leaders_after(&mut fixture, &[(1, (0, 30)), (2, (0, 20))]), [None; 2]);
    }

    #[test]
    fn recovery_waits_for_missing_directory_until_it_returns() {
        let mut fixture = crashed(&[], &[1, 2]);
        fixture.wait(TIMEOUT);
        fixture.decide(fixture.registration(3, 3, None).with_log_dirs(vec![uuid::Uuid::from_u128(9_999)]));
        assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10)), (2, (0, 20))]), [None; 2]);
        fixture.send_heartbeat(3);
        assert_eq!(leaders_after(&mut fixture, &[(3, (-1, -1)), (1, (0, 10))]), [None; 2]);
        fixture.restart(3, 4, None);
        fixture.send_heartbeat(3);
        assert_eq!(leaders_after(&mut fixture, &[(3, (0, 30))]), [Some(3)]);
    }

    #[test]
    fn aggressive_recovery_stops_waiting_for_active_broker_after_three_seconds() {
        let mut fixture = crashed(&[("unclean.recovery.strategy", "Aggressive")], &[1, 2]);
        for (wait_ms, expected) in [(0, None), (2_999, None), (1, Some(1))] {
            fixture.wait(wait_ms);
            assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10))]), [expected]);
        }
    }

    #[test]
    fn disabled_recovery_elects_no_leader_after_restore() {
        let mut fixture = crashed(&[("unclean.recovery.strategy", "none")], &[1, 2, 3]);
        fixture.control.recoveries.record_restore(fixture.now);
        assert_eq!(leaders_after(&mut fixture, &[(1, (0, 10)), (2, (0, 20)), (3, (0, 15))]), [None; 3]);
    }

    #[test]
    fn operator_election_chooses_any_active_replica_when_none_has_log() {
        let mut fixture = crashed(&[], &[2]);
        leaders_after(&mut fixture, &[(2, (-1, -1))]);
        let request = ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
        fixture.decide(ElectLeaders { request, version: 2 });
        assert_eq!(leader(&fixture), Some(2));
    }
}
