use super::*;
use groups::record::{ClassicMemberMetadata, MemberState};
use metadata::record::ConfigResource;
use protocol::ids::{PartitionIndex, TopicPartition};

fn heartbeat(epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(readers())
        .with_member_id("a".into())
        .with_member_epoch(epoch)
}

fn answered(request: ConsumerGroupHeartbeatRequest, epoch: i32) -> Messages {
    let response = ConsumerGroupHeartbeatResponse::default().with_member_epoch(epoch);
    let response = response.with_member_id(Some(request.member_id.clone()));
    messages(1, &request, Some(response.with_heartbeat_interval_ms(if epoch < 0 { 0 } else { 5_000 })))
}

fn member(id: &str, value: Option<MemberValue>) -> Record {
    Record::Member { group: "readers".into(), member: id.into(), value }
}

/// The coordinator's timers remove `a`.
fn removes(fixture: Fixture, reason: fn(Timeout) -> RemovalReason) -> Result<(), String> {
    let released = Record::CurrentAssignment { group: "readers".into(), member: "a".into(), value: None };
    expire(fixture, vec![released, member("a", None), epoch(6)], removal("a", reason, 6), 0).verdict
}

#[test]
fn heartbeat_is_fenced_stored_and_answered_from_log() {
    let verdict = |request, epoch| operate(consumer(), answered(request, epoch), vec![], vec![]).verdict;
    let owning_nothing = |epoch| heartbeat(epoch).with_topic_partitions(Some(vec![]));
    assert_eq!(verdict(owning_nothing(4), 5), Ok(()));
    assert_violation(verdict(owning_nothing(3), 5), "instead of FENCED_MEMBER_EPOCH");
    assert_violation(verdict(heartbeat(4), 5), "instead of FENCED_MEMBER_EPOCH");
    assert_violation(verdict(heartbeat(5), 6), "returned the epoch 6");
    assert_violation(verdict(heartbeat(-1), -1), "did not remove a (member-left)");
    assert_violation(verdict(heartbeat(5).with_subscribed_topic_names(Some(vec![])), 5), "stored the topics");
    assert_violation(verdict(heartbeat(5).with_rack_id(Some("east".into())), 5), "stored None");
    assert_violation(verdict(heartbeat(5).with_rebalance_timeout_ms(1), 5), "stored the rebalance timeout");
    assert_violation(
        verdict(heartbeat(0).with_subscribed_topic_names(Some(vec![topic_name("orders")])), 5),
        "kept the epochs",
    );

    let full = owning_nothing(5).with_rebalance_timeout_ms(5_000).with_subscribed_topic_regex(Some("".into()));
    assert_violation(verdict(full, 5), "returned the assignment None");
    let lagging = operate(lagging_consumer(), answered(heartbeat(4), 4), vec![], vec![]);
    assert_violation(lagging.verdict, "instead of Progress { epoch: 5");
    assert_violation(consumer().serve(1, answered(heartbeat(5), 5)).verdict, "without having asked the group");
}

#[test]
fn full_group_must_refuse_new_member() {
    let mut fixture = consumer();
    let properties = metadata::config::Properties::new().with("group.consumer.max.size", "1").unwrap();
    fixture.ledger.setup.node_properties.insert(protocol::ids::BrokerId(1), properties);
    let join = answered(heartbeat(0).with_member_id("b".into()), 6);
    let admitted = Decision::MemberJoined { member: named("b"), client_reason: None };
    let joined = operate(fixture.publish_metadata(1), join, vec![member("b", Some(subscriber()))], vec![admitted]);
    assert_violation(joined.verdict, "decided to admit b, which is not due");
}

#[test]
fn static_member_keeps_partitions_when_it_leaves_temporarily() {
    let mut left = assignment("a", -2, &[], &[]);
    if let Record::CurrentAssignment { value: Some(value), .. } = &mut left {
        value.previous_member_epoch = MemberEpoch(4);
    }
    assert_violation(
        operate(consumer(), answered(heartbeat(-2), -2), vec![left], vec![]).verdict,
        "reserved the partitions",
    );
}

#[test]
fn session_has_the_timeout_that_the_group_had_at_the_last_heartbeat() {
    let extended = || {
        let group = ConfigResource::Group("readers".into());
        consumer().configure(group, "consumer.session.timeout.ms", Some("50000")).publish_metadata(1)
    };
    assert_eq!(removes(extended().wait(45), RemovalReason::SessionExpired), Ok(()));

    let renewed = || operate(extended(), answered(heartbeat(5), 5), vec![], vec![]);
    assert_violation(removes(renewed().wait(45), RemovalReason::SessionExpired), "which is not due");
    assert_eq!(removes(renewed().wait(50), RemovalReason::SessionExpired), Ok(()));
}

#[test]
fn heartbeats_do_not_extend_a_revocation() {
    let revoking = || {
        let mut current = assignment("a", 4, &[0], &[1]);
        if let Record::CurrentAssignment { value: Some(value), .. } = &mut current {
            value.state = MemberState::UnrevokedPartitions;
        }
        operate(consumer_with(current).wait(3), answered(heartbeat(4), 4), vec![], vec![])
    };
    assert_eq!(removes(revoking().wait(2), RemovalReason::RevocationTimedOut), Ok(()));
    assert_violation(
        removes(revoking().wait(5), RemovalReason::RevocationTimedOut),
        "late to end the wait for the revocation",
    );
    assert_violation(
        removes(revoking().wait(2), RemovalReason::SessionExpired),
        "but must remove a (revocation-timeout)",
    );
}

#[test]
fn static_member_that_has_left_during_a_revocation_has_only_its_session_after_a_load() {
    let left = || {
        let mut current = assignment("a", -2, &[0], &[]);
        if let Record::CurrentAssignment { value: Some(value), .. } = &mut current {
            value.state = MemberState::UnrevokedPartitions;
        }
        consumer_with(current)
    };
    assert_eq!(removes(left().wait(45), RemovalReason::SessionExpired), Ok(()));
    assert_violation(removes(left().wait(5), RemovalReason::RevocationTimedOut), "which is not due");
}

#[test]
fn postponement_restarts_sessions_but_needs_a_cause() {
    let postponed = |fixture: Fixture| {
        let announced =
            fixture.observe(1, AnyEvent::GroupOperation(&GroupOperationEvent::TimersPostponed(STATE_PARTITION)));
        end(announced, vec![], 0)
    };
    assert_violation(
        removes(postponed(consumer().wait(40)).wait(5), RemovalReason::SessionExpired),
        "which is not due",
    );

    let writable = load(Fixture::new(INVARIANT).coordinator(OFFSETS_TOPIC).publish_metadata(1)).wait(60);
    assert_violation(postponed(writable).verdict, "postponed its timers, although it could write");
}

#[test]
fn group_epoch_rises_exactly_when_a_subscription_or_a_topic_changes() {
    let beats = |fixture, records| operate(fixture, answered(heartbeat(5), 5), records, vec![]).verdict;

    // The coordinator writes the epoch again, so the model knows its topics.
    let known = || end(write(consumer(), vec![epoch(5)]), vec![], 0);
    assert_eq!(beats(known(), vec![]), Ok(()));
    assert_violation(beats(known(), vec![epoch(6)]), "left the group in epoch 6 instead of 5");

    let added = partition_of(TopicPartition { partition: PartitionIndex(1), ..orders() }, &[1]);
    assert_violation(beats(known().record(added).publish_metadata(1), vec![]), "instead of 6 (topics-changed)");

    let request = heartbeat(5).with_subscribed_topic_names(Some(vec![]));
    let stored = member("a", Some(MemberValue { topics: Vec::new(), ..subscriber() }));
    let unsubscribed = operate(known(), answered(request, 5), vec![stored], vec![]);
    assert_violation(unsubscribed.verdict, "instead of 6 (subscription-changed)");
}

#[test]
fn assignor_runs_exactly_when_its_interval_has_passed() {
    let assigning = |seconds| {
        let target = Record::TargetEpoch { group: "readers".into(), value: Some((GroupEpoch(4), WallMillis(1))) };
        let fixture = group(vec![epoch(5), member("a", Some(subscriber())), target, assignment("a", 4, &[], &[])]);
        operate(fixture.wait(seconds), answered(heartbeat(4), 4), vec![], vec![]).verdict
    };
    assert_eq!(assigning(0), Ok(()));
    assert_violation(assigning(1), "left the target assignment in epoch 4 instead of 5");
}

#[test]
fn expression_must_match_the_topics_of_the_broker() {
    let matched = |topics: &[&str], is_current: bool, seconds| {
        let version = if is_current { unloaded().ledger.metadata.image.offset().0 } else { 0 };
        let topics = topics.iter().map(|name| (*name).into()).collect();
        let value = groups::record::RegularExpressionValue { topics, version, resolved_at: WallMillis(0) };
        let resolved = Record::RegularExpression { group: "readers".into(), regex: "ord.*".into(), value: Some(value) };
        let subscriber = member("a", Some(MemberValue { regex: Some("ord.*".into()), ..subscriber() }));
        let target = Record::TargetEpoch { group: "readers".into(), value: Some((GroupEpoch(5), WallMillis(1))) };
        let fixture = group(vec![epoch(5), subscriber, resolved, target, assignment("a", 5, &[], &[])]);
        operate(fixture.wait(seconds), answered(heartbeat(5), 5), vec![], vec![]).verdict
    };
    assert_eq!(matched(&["orders"], true, 0), Ok(()));
    assert_violation(matched(&[], true, 0), "matched ord.* with the topics {}");
    assert_eq!(matched(&[], false, 9), Ok(()));
    assert_violation(matched(&[], false, 11), "with the new topic orders");
}

#[test]
fn group_is_downgraded_when_only_classic_members_remain() {
    let protocols = vec![("range".to_owned(), Bytes::new())];
    let classic =
        MemberValue { classic: Some(ClassicMemberMetadata { session_timeout_ms: 60_000, protocols }), ..subscriber() };
    let mixed = group(vec![epoch(5), member("a", Some(subscriber())), member("b", Some(classic))]);
    assert_violation(removes(mixed.wait(45), RemovalReason::SessionExpired), "did not downgrade");
}

#[test]
fn partition_is_released_only_when_its_owner_no_longer_reports_it() {
    let releases = |owned: Vec<i32>| {
        let reported = consumer_group_heartbeat_request::TopicPartitions::default().with_topic_id(orders().topic_id.0);
        let request = heartbeat(4).with_topic_partitions(Some(vec![reported.with_partitions(owned)]));
        let fixture = consumer_with(assignment("a", 4, &[0, 1], &[]));
        let unavailable = ConsumerGroupHeartbeatResponse::default().with_error_code(ErrorCode::NotCoordinator.code());
        operate(fixture, messages(1, &request, Some(unavailable)), vec![advanced(4, 4)], vec![]).verdict
    };
    assert_eq!(releases(vec![0]), Ok(()));
    assert_violation(releases(vec![0, 1]), "instead of Progress { epoch: 4, state: UnrevokedPartitions");
}

#[test]
fn new_target_has_each_partition_and_is_balanced() {
    let assigns = |of_a: &[i32]| {
        let target_epoch =
            |epoch, at| Record::TargetEpoch { group: "readers".into(), value: Some((GroupEpoch(epoch), at)) };
        let members = [member("a", Some(subscriber())), member("b", Some(subscriber()))];
        let mut fixture = group(
            [epoch(5), target_epoch(4, WallMillis(0)), assignment("a", 4, &[], &[])]
                .into_iter()
                .chain(members)
                .collect(),
        );
        fixture = fixture
            .record(partition_of(TopicPartition { partition: PartitionIndex(1), ..orders() }, &[1]))
            .publish_metadata(1);

        let partitions = [(orders().topic_id, of_a.iter().copied().map(PartitionIndex).collect())].into();
        let target = Record::TargetAssignment { group: "readers".into(), member: "a".into(), value: Some(partitions) };
        // The request and its records come first.
        let assigned_at = WallMillis(fixture.at.since_start().as_millis() as i64 + 2);
        operate(fixture, answered(heartbeat(4), 4), vec![target, target_epoch(5, assigned_at)], vec![]).verdict
    };
    assert_violation(assigns(&[0]), "the target of no member");
    assert_violation(assigns(&[0, 1, 2]), "a target of a, which cannot have it");
    assert_violation(assigns(&[0, 1]), "gave one member 2 partitions");
}
