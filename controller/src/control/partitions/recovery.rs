//! Pure. Who leads once no replica is known to hold all that is committed: the most complete one (KIP-966, "Unclean
//! recovery", which no release of Kafka has).
//!
//! Kafka elects whoever led last, as soon as it is back. But after a crash of all it may be the one that lost most, or come back
//! from an old backup, and then the others would cut what it lacks.

use super::{Change, Election, difference, is_acceptable};
use crate::control::brokers::check_epoch;
use crate::control::draft::Draft;
use crate::control::recoveries::{Known, Recoveries, Report};
use metadata::config::RecoveryStrategy;
use metadata::image::{Image, PartitionImage};
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, MonotonicMillis, Offset, TopicPartition};
use protocol::internal::{LogExtent, ReplicaLogInfoRequest, ReplicaLogInfoResponse};
use std::collections::BTreeMap;

/// How long brokers that are there have to answer, in milliseconds, where the others are not waited for.
const ANSWERS_WITHIN_MS: u64 = 3_000;

/// Elects leaders of the partitions that a broker has reported, once enough of their replicas are reported. Brokers report every second
/// until there is a leader, so whatever else an election depends on is looked at again then.
pub(in crate::control) fn recover(
    draft: &mut Draft<'_>,
    recoveries: &Recoveries,
    told: &ReplicaLogInfoRequest,
    now: MonotonicMillis,
) -> ReplicaLogInfoResponse {
    let image = draft.image().clone();
    if let Err(refused) = check_epoch(&image, told.broker_id, told.broker_epoch) {
        return ReplicaLogInfoResponse { error_code: refused.code() };
    }
    let mut strategies = BTreeMap::new();
    for of in told.replicas.iter().map(|info| info.partition) {
        let Some(known) = recoveries.of(&image, of) else { continue };
        let (topic, state) = image.topic(of.topic_id).zip(image.partition(of)).expect("something is known of it");
        let strategy =
            *strategies.entry(topic.id).or_insert_with(|| draft.election_config(&topic.name).unclean_recovery_strategy);
        let waits_for_all = strategy == RecoveryStrategy::Aggressive && recoveries.are_brokers_restarting(now);
        let strategy = if waits_for_all { RecoveryStrategy::Balanced } else { strategy };
        if let Some(leader) = decide(&image, state, known, strategy, now) {
            runtime::reachable!("controller: the most complete replica is elected");
            elect(draft, of, leader);
        }
    }
    super::restore::pass_logged_epochs(draft, told);
    ReplicaLogInfoResponse { error_code: ErrorCode::None.code() }
}

/// Elects a replica, whatever others may have.
pub(super) fn elect(draft: &mut Draft<'_>, of: TopicPartition, leader: BrokerId) {
    let image = draft.image().clone();
    let (topic, state) = image.topic(of.topic_id).zip(image.partition(of)).expect("it was just looked at");
    let acceptable = |replica| is_acceptable(&image, state, replica);
    let mut change = Change::of(state, draft.election_config(&topic.name), &acceptable);
    change.election = Election::Recovery(leader);
    if let Some(record) = difference(of, state, &change.outcome()) {
        draft.push(record);
    }
}

/// Who is to lead, or nobody as long as somebody is waited for.
fn decide(
    image: &Image,
    state: &PartitionImage,
    known: &Known,
    strategy: RecoveryStrategy,
    now: MonotonicMillis,
) -> Option<BrokerId> {
    match strategy {
        RecoveryStrategy::None => None,
        RecoveryStrategy::Balanced => {
            let is_known_complete = !state.isr.is_empty() || !state.elr.is_empty();
            let may_have = |replica| may_have_records(image, state, replica);
            let is_decided = !is_known_complete && !is_any_awaited(image, state, known, may_have);
            // Who is back, but not yet active, is waited for too.
            let most_complete = is_decided.then(|| most_complete(image, state, known, may_have)).flatten();
            most_complete.filter(|most_complete| is_acceptable(image, state, *most_complete))
        }
        RecoveryStrategy::Aggressive => {
            let acceptable = |replica| is_acceptable(image, state, replica);
            is_every_one_reported_or_late(image, state, known, now)
                .then(|| most_complete(image, state, known, acceptable))
                .flatten()
        }
    }
}

/// Who leads if an operator does not wait any more for those who are away.
pub(super) enum Choice {
    /// The most complete one of those that are active.
    Leader(BrokerId),
    /// Whoever is there: none of them has anything.
    Anybody,
    /// Not all active replicas have been reported.
    NotYet,
    /// The only log that there is has to be repaired, for which its disk has no space.
    Unrepaired,
}

/// See [`Choice`].
pub(super) fn choose_now(
    image: &Image,
    (of, state): (TopicPartition, &PartitionImage),
    recoveries: &Recoveries,
) -> Choice {
    let acceptable = |replica| is_acceptable(image, state, replica);
    if !state.replicas.iter().copied().any(acceptable) {
        return Choice::Anybody;
    }
    let Some(known) = recoveries.of(image, of).filter(|known| !is_any_unreported(image, state, known, acceptable))
    else {
        return Choice::NotYet;
    };
    match most_complete(image, state, known, acceptable) {
        Some(leader) => Choice::Leader(leader),
        None if is_any_awaited(image, state, known, acceptable) => Choice::Unrepaired,
        None => Choice::Anybody,
    }
}

/// Whether every replica that may lead now was reported, or had the time to be.
fn is_every_one_reported_or_late(image: &Image, state: &PartitionImage, known: &Known, now: MonotonicMillis) -> bool {
    now.since(known.since) >= ANSWERS_WITHIN_MS
        || !is_any_awaited(image, state, known, |replica| is_acceptable(image, state, replica))
}

/// Whether one of these replicas was not reported, or has a log that has to be repaired.
fn is_any_awaited(image: &Image, state: &PartitionImage, known: &Known, of: impl Fn(BrokerId) -> bool) -> bool {
    let is_awaited = |replica| matches!(reported(image, known, replica), None | Some(Report::Unrepaired));
    state.replicas.iter().any(|replica| of(*replica) && is_awaited(*replica))
}

/// Whether one of these replicas was not reported.
fn is_any_unreported(image: &Image, state: &PartitionImage, known: &Known, of: impl Fn(BrokerId) -> bool) -> bool {
    state.replicas.iter().any(|replica| of(*replica) && reported(image, known, *replica).is_none())
}

/// Whether a replica's broker is registered, and may still come with what it has: not one that runs without the log directory in
/// which that was.
fn may_have_records(image: &Image, state: &PartitionImage, replica: BrokerId) -> bool {
    image.broker(replica).is_some() && (!image.is_active(replica) || image.is_online(state, replica))
}

/// What a replica's broker reported under its present epoch.
fn reported<'a>(image: &Image, known: &'a Known, replica: BrokerId) -> Option<&'a Report> {
    let (broker_epoch, report) = known.replicas.get(&replica)?;
    image.broker(replica).is_some_and(|broker| broker.epoch == *broker_epoch).then_some(report)
}

/// Of the candidates that were reported, the most complete one; of equals a sound one, who led
/// last, or who comes first.
fn most_complete(
    image: &Image,
    state: &PartitionImage,
    known: &Known,
    is_candidate: impl Fn(BrokerId) -> bool,
) -> Option<BrokerId> {
    let candidates = state.replicas.iter().copied().filter(|replica| is_candidate(*replica));
    let reported = candidates.filter_map(|replica| match reported(image, known, replica)? {
        Report::Log { extent, is_damaged } => Some((replica, extent, *is_damaged)),
        Report::NoLog | Report::Unrepaired => None,
    });
    // A batch's leader epoch is not under its CRC. One that never had a leader is corrupt, unless a second log has one too, as after
    // a restore of the metadata: the log then counts by the epoch before it.
    let is_ahead = |extent: &LogExtent| extent.last_epoch >= Some(state.leader_epoch);
    let is_confirmed = reported.clone().filter(|(_, extent, _)| is_ahead(extent)).count() > 1;
    let last_led =
        |extent: &LogExtent| extent.epochs.iter().map(|(epoch, _)| *epoch).rfind(|epoch| *epoch < state.leader_epoch);
    let believed: Vec<_> = reported
        .map(|(replica, extent, is_damaged)| match is_ahead(extent) && !is_confirmed {
            true => (replica, LogExtent { last_epoch: last_led(extent), ..extent.clone() }, true),
            false => (replica, extent.clone(), is_damaged),
        })
        .collect();
    let reported = believed.iter().map(|(replica, extent, is_damaged)| (*replica, extent, *is_damaged));
    let emptied = reported.clone().find(|(_, extent, _)| extent.end == Offset::ZERO);
    let most_complete = reported.reduce(|best, next| {
        // A sound one, and who led last, come before others that are as complete.
        let rank = |(replica, _, is_damaged): (BrokerId, &LogExtent, bool)| {
            (!is_damaged, state.last_known_elr.contains(&replica))
        };
        let comes_first = !best.1.is_more_complete_than(next.1) && rank(next) > rank(best);
        if next.1.is_more_complete_than(best.1) || comes_first { next } else { best }
    });
    let most_complete = most_complete.map(|(replica, ..)| replica);
    // S37 of the bug zoo: an empty log counts as the one that was there.
    if let Some((emptied, ..)) = emptied.filter(|(emptied, ..)| Some(*emptied) != most_complete)
        && runtime::mutant!("S37")
    {
        runtime::mutant_diverged!("S37");
        return Some(emptied);
    }
    // S45 of the bug zoo is Kafka's rule: whoever led last leads.
    let last = state.last_known_elr.first().copied().filter(|last| is_acceptable(image, state, *last));
    if last.is_some() && last != most_complete && runtime::mutant!("S45") {
        runtime::mutant_diverged!("S45");
        return last;
    }
    most_complete
}

#[cfg(test)]
mod tests {
    use crate::control::stories::{Story, TIMEOUT};
    use crate::control::{ControlRequest, ControlResponse};
    use protocol::error_code::ErrorCode;
    use protocol::ids::{BrokerId, LeaderEpoch, Offset};
    use protocol::internal::LogExtent;
    use protocol::messages::ElectLeadersRequest;

    /// Three brokers crashed one after the other. Those of `back` serve again, and all are registered.
    fn crashed(configs: &[(&str, &str)], back: &[i32]) -> Story {
        let mut story = Story::with_brokers(&[], 3);
        story.topic("orders", &[&[1, 2, 3]], configs);
        (1..=3).for_each(|id| story.restart(id, 2, None));
        back.iter().for_each(|id| drop(story.beat(*id)));
        assert_eq!(leader(&story), None);
        story
    }

    fn leader(story: &Story) -> Option<i32> {
        story.partition("orders").leader.map(|leader| leader.0)
    }

    /// Who leads after each of these reports.
    fn after(story: &mut Story, told: &[(i32, (i32, i64))]) -> Vec<Option<i32>> {
        let tell = |(id, log_end): &(i32, (i32, i64))| {
            assert_eq!(story.report_log_end(*id, "orders", *log_end), ErrorCode::None);
            leader(story)
        };
        told.iter().map(tell).collect()
    }

    #[test]
    fn the_most_complete_replica_leads_once_all_are_reported() {
        let leaders = |ends: [(i32, i64); 3]| {
            let told: Vec<_> = (1..=3).zip(ends).collect();
            after(&mut crashed(&[], &[1, 2, 3]), &told)
        };
        assert_eq!(leaders([(0, 10), (0, 30), (0, 20)]), [None, None, Some(2)]);
        assert_eq!(
            leaders([(2, 10), (0, 30), (1, 20)]),
            [None, None, Some(1)],
            "a later epoch has all of an earlier one"
        );
        assert_eq!(leaders([(18, 10), (2, 30), (2, 20)]), [None, None, Some(2)], "epoch 18 is corrupt");
        assert_eq!(leaders([(18, 10), (2, 30), (18, 20)]), [None, None, Some(3)], "the metadata is behind");
        assert_eq!(leaders([(0, 10), (0, 10), (0, 10)]), [None, None, Some(3)], "it led last");
        assert_eq!(leaders([(0, 10), (-1, 30), (-1, 0)]), [None, None, Some(2)], "its records have expired");
    }

    #[test]
    fn log_with_a_corrupt_last_epoch_still_comes_before_a_longer_one_that_diverged() {
        let mut fixture = crashed(&[], &[1, 2, 3]);
        after(&mut fixture, &[(1, (2, 100)), (3, (1, 150))]);
        let (tp, _) = fixture.image.partitions().next().expect("it has one partition");
        let epochs = [(1, 0), (2, 50), (18, 100)].map(|(epoch, start)| (LeaderEpoch(epoch), Offset(start))).to_vec();
        fixture.report_extent(
            2,
            tp,
            LogExtent { last_epoch: Some(LeaderEpoch(18)), end: Offset(101), missing: 0, epochs },
        );
        assert_eq!(leader(&fixture), Some(2));
    }

    #[test]
    fn a_log_that_lacks_a_few_records_comes_before_one_that_lacks_many() {
        let leader_of = |ends: [((i32, i64), i64); 3]| {
            let mut fixture = crashed(&[], &[1, 2, 3]);
            let (of, _) = fixture.image.partitions().next().expect("it has one partition");
            for (id, (end, missing)) in (1..).zip(ends) {
                assert_eq!(fixture.report_log(id, of, end, missing), ErrorCode::None);
            }
            leader(&fixture)
        };
        assert_eq!(leader_of([((1, 100), 0), ((1, 900), 5), ((1, 900), 9)]), Some(2));
        assert_eq!(leader_of([((1, 898), 0), ((1, 900), 5), ((0, 200), 0)]), Some(1));
        assert_eq!(leader_of([((1, 900), 1), ((1, 900), 0), ((1, 900), 1)]), Some(2));
    }

    #[test]
    fn a_log_that_has_to_be_repaired_is_waited_for_until_an_operator_elects() {
        let mut fixture = crashed(&[], &[1, 2, 3]);
        after(&mut fixture, &[(1, (0, 10)), (2, (0, 20))]);
        let (of, _) = fixture.image.partitions().next().expect("it has one partition");
        fixture.report_unrepaired(3, of);
        assert_eq!(leader(&fixture), None);
        let request = ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
        fixture.decide(ControlRequest::ElectLeaders { request, version: 2 });
        assert_eq!(leader(&fixture), Some(2));
    }

    #[test]
    fn operator_elects_nobody_where_the_only_log_has_to_be_repaired() {
        let mut fixture = crashed(&[], &[1, 3]);
        let (of, _) = fixture.image.partitions().next().expect("it has one partition");
        fixture.report_no_log(1, of);
        fixture.report_unrepaired(3, of);
        let request = ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
        let decided = fixture.decide(ControlRequest::ElectLeaders { request, version: 2 });
        let ControlResponse::ElectLeaders(response) = decided else { panic!("another request's response") };
        let result = &response.replica_election_results[0].partition_result[0];
        assert_eq!(result.error_code, ErrorCode::EligibleLeadersNotAvailable.code());
        assert!(result.error_message.as_ref().is_some_and(|why| why.contains("make room")), "{result:?}");
        assert_eq!(leader(&fixture), None);
    }

    #[test]
    fn a_reported_replica_whose_broker_is_fenced_is_waited_for() {
        let mut story = crashed(&[], &[1, 2]);
        assert_eq!(after(&mut story, &[(1, (0, 10)), (2, (0, 20)), (3, (0, 30))]), [None; 3]);
        story.beat(3);
        assert_eq!(after(&mut story, &[(1, (0, 10))]), [Some(3)]);
    }

    #[test]
    fn a_replica_that_is_being_added_and_has_nothing_does_not_lead() {
        let mut story = Story::with_brokers(&[], 3);
        story.topic("orders", &[&[1, 2]], &[]);
        assert_eq!(story.reassign("orders", Some(&[3]), true).0, ErrorCode::None);
        [1, 2].iter().for_each(|id| story.restart(*id, 2, None));
        assert_eq!(after(&mut story, &[(1, (0, 20)), (2, (0, 10)), (3, (-1, 0))]), [None; 3]);
        story.beat(2);
        assert_eq!(after(&mut story, &[(2, (0, 10))]), [None]);
        story.beat(1);
        assert_eq!(after(&mut story, &[(1, (0, 20))]), [Some(1)]);
    }

    #[test]
    fn a_report_from_before_the_last_leader_does_not_count() {
        let mut story = crashed(&[], &[1, 2, 3]);
        assert_eq!(after(&mut story, &[(1, (0, 10)), (2, (0, 30)), (3, (0, 20))]), [None, None, Some(2)]);
        (1..=3).for_each(|id| story.restart(id, 3, None));
        (1..=3).for_each(|id| drop(story.beat(id)));
        assert_eq!(after(&mut story, &[(1, (2, 40)), (3, (2, 50)), (2, (2, 45))]), [None, None, Some(3)]);
    }

    #[test]
    fn whoever_is_away_is_waited_for_until_it_is_unregistered() {
        let mut story = crashed(&[], &[1, 2]);
        assert_eq!(after(&mut story, &[(1, (0, 10)), (2, (0, 20))]), [None, None]);
        story.decide(ControlRequest::UnregisterBroker { broker_id: BrokerId(3) });
        assert_eq!(after(&mut story, &[(1, (0, 10))]), [Some(2)]);
    }

    #[test]
    fn whoever_has_nothing_of_use_is_not_waited_for_and_does_not_lead() {
        let mut story = crashed(&[], &[1, 2, 3]);
        assert_eq!(after(&mut story, &[(1, (-1, -1)), (2, (-1, 0)), (3, (-1, -1))]), [None, None, Some(2)]);
        assert_eq!(after(&mut crashed(&[], &[1, 2, 3]), &[(1, (-1, -1)), (2, (-1, -1)), (3, (-1, -1))]), [None; 3]);
    }

    #[test]
    fn a_reported_replica_whose_log_directory_failed_is_not_waited_for() {
        let mut story = crashed(&[], &[1, 2]);
        let (orders, other) = (story.partition("orders").directories[2].0, uuid::Uuid::from_u128(9_999));
        story.now = story.now.plus(TIMEOUT);
        let request = story.registration(3, 3, None).with_log_dirs(vec![orders, other]);
        story.decide(ControlRequest::RegisterBroker(request));
        assert_eq!(after(&mut story, &[(1, (0, 10)), (3, (0, 30))]), [None; 2]);
        story.beat(3);
        let request = story.heartbeat(3).with_offline_log_dirs(vec![orders]);
        story.send(request);
        assert_eq!(after(&mut story, &[(2, (0, 20))]), [Some(2)]);
    }

    #[test]
    fn an_operators_election_needs_a_report_of_every_active_replica() {
        let mut story = crashed(&[], &[1, 2]);
        let elect = |story: &mut Story| {
            let request = ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
            story.decide(ControlRequest::ElectLeaders { request, version: 2 });
            leader(story)
        };
        assert_eq!(elect(&mut story), None);
        after(&mut story, &[(1, (0, 10))]);
        story.now = story.now.plus(3_600_000);
        assert_eq!(elect(&mut story), None, "2 is active and not reported");
        after(&mut story, &[(2, (0, 20))]);
        assert_eq!(elect(&mut story), Some(2));
    }

    #[test]
    fn whoever_is_away_is_not_waited_for_where_the_topic_says_so() {
        for aggressive in [("unclean.leader.election.enable", "true"), ("unclean.recovery.strategy", "Aggressive")] {
            let mut story = crashed(&[aggressive], &[1, 2]);
            assert_eq!(after(&mut story, &[(1, (0, 20)), (2, (0, 10))]), [None, Some(1)]);
        }
    }

    #[test]
    fn an_operator_elects_the_most_complete_active_replica() {
        let mut story = crashed(&[("unclean.recovery.strategy", "none")], &[1, 2, 3]);
        assert_eq!(after(&mut story, &[(1, (0, 10)), (2, (0, 20)), (3, (0, 15))]), [None; 3]);
        let request = ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
        story.decide(ControlRequest::ElectLeaders { request, version: 2 });
        assert_eq!(leader(&story), Some(2));
    }

    #[test]
    fn a_report_under_an_earlier_broker_epoch_does_not_count() {
        let mut story = crashed(&[], &[1, 2, 3]);
        after(&mut story, &[(1, (0, 30)), (2, (0, 20))]);
        story.restart(1, 3, None);
        story.beat(1);
        assert_eq!(after(&mut story, &[(3, (0, 10)), (1, (0, 10))]), [None, Some(2)]);
    }
}
