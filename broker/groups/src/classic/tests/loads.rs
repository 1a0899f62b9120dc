//! Tests of loading, unloading and deleting a group.

use super::*;

fn load(value: &ClassicGroupValue, config: ClassicGroupConfig, now: u64) -> Fixture {
    let group = ClassicGroup::from_value("g".into(), value, config, MonotonicMillis(now), WallMillis(1_000_000));
    let mut fixture = Fixture::from_group(group);
    fixture.now = now;
    fixture
}

#[test]
fn load_restores_group_from_record() {
    let (fixture, ids) = Fixture::new().stabilized(vec![static_member("i"), new_member("ann")]);
    let value = fixture.recorded().clone();
    assert_eq!(fixture.group.to_value(), value);
    let mut loaded = load(&value, ClassicGroupConfig::default(), 500_000);
    assert_eq!(loaded.group.to_value(), value);
    assert_eq!(loaded.group.describe(), fixture.group.describe());
    assert_eq!(loaded.heartbeat(&ids[1]), Ok(()));
    let sync = loaded.sync(&ids[1]);
    assert_eq!(loaded.synced(sync).assignment, assignment_for(&ids[1], Generation(1)));
    assert!(loaded.group.is_subscribed("orders"));
    assert!(!loaded.group.is_subscribed("bills"));
    let fenced = loaded.join(JoinRequest { instance: Some("i".into()), ..consumer(&ids[1]) });
    assert_eq!(loaded.join_error(fenced), ErrorCode::FencedInstanceId);
}

#[test]
fn load_restarts_sessions() {
    let (fixture, ids) = Fixture::stable(&["ann"]);
    let mut loaded = load(fixture.recorded(), ClassicGroupConfig::default(), 500_000);
    loaded.advance(SESSION - 1);
    assert_eq!(loaded.heartbeat(&ids[0]), Ok(()));
    loaded.advance(SESSION);
    assert_eq!(loaded.heartbeat(&ids[0]), Err(ErrorCode::UnknownMemberId));
}

#[test]
fn load_keeps_first_member_when_ids_are_duplicated() {
    let (fixture, ids) = Fixture::new().stabilized(vec![static_member("i"), new_member("ann")]);
    let mut value = fixture.recorded().clone();
    let duplicate =
        value.members.iter().find(|member| member.instance.is_some()).expect("the group has a static member").clone();
    let impostor = crate::record::ClassicMemberValue { member: "impostor".into(), ..duplicate.clone() };
    value.members.extend([duplicate, impostor]);
    let loaded = load(&value, ClassicGroupConfig::default(), 500_000);
    assert_eq!(loaded.group.size(), ids.len());
    assert_eq!(loaded.group.to_value(), *fixture.recorded());
}

#[test]
fn load_restores_empty_group_with_state_timestamp() {
    let (mut fixture, ids) = Fixture::stable(&["ann"]);
    fixture.leave(&ids[0]);
    let value = fixture.recorded().clone();
    let mut loaded = load(&value, ClassicGroupConfig::default(), 500_000);
    assert_eq!((loaded.group.state(), loaded.group.generation()), (ClassicGroupState::Empty, Generation(2)));
    assert_eq!(loaded.group.to_value(), value);
    let ann = loaded.join(new_member("ann"));
    assert!(loaded.is_pending(ann));
}

#[test]
fn oversized_group_rejects_last_member_to_rejoin_after_load() {
    let (fixture, ids) = Fixture::stable(&["ann", "bob", "eve"]);
    let mut loaded = load(fixture.recorded(), ClassicGroupConfig { max_size: 2, ..ClassicGroupConfig::default() }, 0);
    assert_eq!(loaded.heartbeat(&ids[0]), Err(ErrorCode::RebalanceInProgress));
    let tickets = [2, 1, 0].map(|at| loaded.join(consumer(&ids[at])));
    assert_eq!(loaded.join_error(tickets[2]), ErrorCode::GroupMaxSizeReached);
    assert_eq!(loaded.joined(tickets[0]).generation, Generation(2));
    assert_eq!(loaded.group.size(), 2);
    assert_eq!(loaded.joined(tickets[1]).leader, loaded.group.leader().cloned().expect("the group has a leader"));
}

#[test]
fn load_accepts_record_without_fields_of_later_versions() {
    let (fixture, ids) = Fixture::stable(&["ann"]);
    let mut value = fixture.recorded().clone();
    value.members[0].rebalance_timeout_ms = -1;
    value.leader = Some("unknown".into());
    value.state_since = None;
    let loaded = load(&value, ClassicGroupConfig::default(), 0);
    assert_eq!(loaded.group.leader(), Some(&ids[0]));
    assert_eq!(loaded.group.to_value().members[0].rebalance_timeout_ms, i32::try_from(SESSION).unwrap());
    value.protocol = None;
    value.members.clear();
    let loaded = load(&value, ClassicGroupConfig::default(), 0);
    assert_eq!(loaded.group.offset_expiration(), Some(OffsetExpiration::SinceCommit));
}

#[test]
fn load_accepts_record_with_members_but_no_protocol() {
    let (fixture, ids) = Fixture::stable(&["ann"]);
    let mut value = fixture.recorded().clone();
    value.protocol = None;
    value.protocol_type = String::new();
    let mut loaded = load(&value, ClassicGroupConfig::default(), 0);
    assert_eq!(loaded.heartbeat(&ids[0]), Ok(()));
    assert_eq!(loaded.leave(&ids[0]), ErrorCode::None);
    assert_eq!(loaded.group.state(), ClassicGroupState::Empty);
}

#[test]
fn upgrade_fails_pending_requests_and_returns_tombstone() {
    let (mut fixture, ids) = Fixture::stable(&["ann", "bob"]);
    fixture.join(consumer(&ids[0]));
    fixture.join(consumer(&ids[1]));
    let sync = fixture.sync(&ids[1]);
    let now = fixture.at();
    let effects = fixture.group.delete_for_upgrade(now);
    assert_eq!(effects.records, [Record::ClassicGroup { group: "g".into(), value: None }]);
    let rejected = DelayedResponse::Sync(SyncResponse::rejected(ErrorCode::RebalanceInProgress));
    assert_eq!(effects.responses, [(sync, rejected)]);
}

#[test]
fn delete_requires_empty_group_and_returns_tombstone() {
    let (mut fixture, ids) = Fixture::stable(&["ann"]);
    assert_eq!(fixture.group.check_delete(), Err(ErrorCode::NonEmptyGroup));
    fixture.leave(&ids[0]);
    assert_eq!(fixture.group.check_delete(), Ok(()));
    assert_eq!(fixture.group.tombstone(), Record::ClassicGroup { group: "g".into(), value: None });
}

#[test]
fn load_keeps_first_dynamic_member_when_member_id_is_duplicated() {
    let (fixture, _) = Fixture::stable(&["ann"]);
    let mut value = fixture.recorded().clone();
    value.members.push(ClassicMemberValue { client_id: "impostor".to_owned(), ..value.members[0].clone() });
    assert_eq!(load(&value, ClassicGroupConfig::default(), 0).group.to_value(), *fixture.recorded());
}

#[test]
fn load_does_not_rebalance_group_of_exactly_max_size() {
    let (fixture, _) = Fixture::stable(&["ann", "bob"]);
    let loaded = load(fixture.recorded(), ClassicGroupConfig { max_size: 2, ..ClassicGroupConfig::default() }, 0);
    assert_eq!(loaded.group.state(), ClassicGroupState::Stable);
}

#[test]
fn group_is_not_simple_when_it_has_or_had_members() {
    let (mut fixture, ids) = Fixture::stable(&["ann"]);
    let untyped = ClassicGroupValue { protocol_type: String::new(), ..fixture.recorded().clone() };
    assert!(!load(&untyped, ClassicGroupConfig::default(), 0).group.is_simple());
    fixture.leave(&ids[0]);
    assert!(!fixture.group.is_simple());
}

#[test]
fn group_matches_its_record_after_last_member_leaves() {
    let (mut fixture, ids) = Fixture::stable(&["ann"]);
    fixture.leave(&ids[0]);
    assert_eq!(fixture.group.to_value(), *fixture.recorded());
}

#[test]
fn apply_does_not_complete_rebalance_with_record_of_previous_generation() {
    let (mut fixture, ids) = Fixture::stable(&["ann", "bob"]);
    let previous = fixture.recorded().clone();
    for (id, state) in ids.iter().zip([ClassicGroupState::PreparingRebalance, ClassicGroupState::CompletingRebalance]) {
        fixture.join(consumer(id));
        fixture.group.apply(&previous);
        assert_eq!(fixture.group.state(), state);
    }
}

#[test]
fn upgrade_sorts_selected_protocol_first() {
    let ann = JoinRequest { protocols: protocols_named(&["sticky", "range", "custom"]), ..new_member("ann") };
    let (fixture, _) = Fixture::new().stabilized(vec![ann, new_member("bob")]);
    let members = fixture.group.converted_members().unwrap();
    assert_eq!(members[0].protocols, protocols_named(&["range", "sticky", "custom"]));
}

#[test]
fn downgraded_group_subscribes_only_to_topics_of_its_members() {
    let (fixture, _) = Fixture::stable(&["ann"]);
    let members = fixture.group.converted_members().unwrap();
    let conversion = ClassicConversion { group: "g".into(), generation: Generation(5), members };
    let group = ClassicGroup::from_consumer_group(conversion, fixture.group.config, fixture.at(), fixture.wall());
    assert_eq!(["orders", "bills"].map(|topic| group.is_subscribed(topic)), [true, false]);
}

#[test]
fn recorded_member_is_subscribed_only_to_topics_of_valid_subscription() {
    let (fixture, _) = Fixture::stable(&["ann"]);
    let mut member = fixture.recorded().members[0].clone();
    assert_eq!(["orders", "bills"].map(|topic| member.is_subscribed_to(&topic.into())), [true, false]);
    member.subscription.truncate(member.subscription.len() - 1);
    assert!(!member.is_subscribed_to(&"orders".into()));
}
