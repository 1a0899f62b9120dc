//! Tests of loading a group from a complete or compacted log.

use super::harness::{ConsumerFixture, as_instance, join, owned_by, replay, request};
use crate::consumer::{HeartbeatRequest, MemberTimeout};
use crate::ids::{GroupEpoch, GroupId, MemberEpoch};
use crate::record::{AssignmentEpochs, CurrentAssignmentValue, MemberState, Record, TopicPartitions};
use protocol::ids::{PartitionIndex, WallMillis};

fn rebalancing() -> ConsumerFixture {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&as_instance(join("a", &["t"]), "i"));
    fixture.send_ok(&join("b", &["t"]));
    fixture.send_owned("a", 2, &[("t", &[0, 1])]);
    fixture
}

#[test]
fn reload_restarts_all_timers() {
    let mut fixture = rebalancing();
    fixture.advance(29_000);
    fixture.reload();
    assert_eq!(fixture.advance(29_999), []);
    assert_eq!(fixture.advance(1), [("a".into(), MemberTimeout::Revocation)]);
    assert_eq!(fixture.advance(14_999), []);
    assert_eq!(fixture.advance(1), [("b".into(), MemberTimeout::Session)]);
}

#[test]
fn assignment_expires_when_log_has_lost_its_member() {
    let mut fixture = ConsumerFixture::new(&[("t", 2)]);
    fixture.send_ok(&join("a", &["t"]));
    fixture.log.retain(|record| !matches!(record, Record::Member { .. }));
    fixture.reload();
    assert_eq!(fixture.advance(45_000), [("a".into(), MemberTimeout::Session)]);
    fixture.send_ok(&join("b", &["t"]));
    assert_eq!(owned_by(fixture.state(), &"b".into()).len(), 2);
}

#[test]
fn replay_ignores_tombstones_for_absent_keys() {
    let group = || GroupId::from("g");
    let records = [
        Record::CurrentAssignment { group: group(), member: "a".into(), value: None },
        Record::TargetAssignment { group: group(), member: "a".into(), value: None },
        Record::Member { group: group(), member: "a".into(), value: None },
        Record::RegularExpression { group: group(), regex: "a*".to_owned(), value: None },
        Record::PartitionMetadata { group: group() },
        Record::TargetEpoch { group: group(), value: None },
        Record::ConsumerGroup { group: group(), value: None },
    ];
    assert!(replay(&records).is_absent());
    let mut fixture = rebalancing();
    fixture.log.splice(0..0, records);
    assert_eq!(replay(&fixture.log).state(), fixture.state());
}

#[test]
fn replay_accepts_different_keys_in_any_order() {
    let fixture = rebalancing();
    let mut last: Vec<&Record> = Vec::new();
    for record in fixture.log.iter().rev() {
        if !last.iter().any(|later| key(later) == key(record)) {
            last.push(record);
        }
    }
    let mut group = replay(&[]);
    for record in last {
        group.apply(record);
    }
    assert_eq!(group.state(), fixture.state());
}

/// Returns a string that identifies a record's key.
pub(super) fn key(record: &Record) -> String {
    match record {
        Record::ConsumerGroup { .. } => "group".to_owned(),
        Record::TargetEpoch { .. } => "target".to_owned(),
        Record::Member { member, .. } => format!("member {member}"),
        Record::TargetAssignment { member, .. } => format!("target {member}"),
        Record::CurrentAssignment { member, .. } => format!("current {member}"),
        Record::RegularExpression { regex, .. } => format!("regex {regex}"),
        Record::PartitionMetadata { .. }
        | Record::Offset { .. }
        | Record::ClassicGroup { .. }
        | Record::Share { .. }
        | Record::Streams { .. } => "other".to_owned(),
    }
}

fn current(fixture: &ConsumerFixture, member: &str, epoch: i32, partitions: &[i32]) -> Record {
    let assigned: TopicPartitions =
        if partitions.is_empty() { TopicPartitions::new() } else { fixture.partitions(&[("t", partitions)]) };
    let value = CurrentAssignmentValue {
        member_epoch: MemberEpoch(epoch),
        previous_member_epoch: MemberEpoch(epoch - 1),
        state: MemberState::Stable,
        assigned,
        pending_revocation: TopicPartitions::new(),
        assignment_epochs: AssignmentEpochs::new(),
    };
    Record::CurrentAssignment { group: "g".into(), member: member.into(), value: Some(value) }
}

/// KAFKA-19862: compaction removed the record in which the first member released the partition before the second
/// received it.
#[test]
fn record_of_previous_owner_does_not_release_partition_of_new_owner() {
    let fixture = ConsumerFixture::new(&[("t", 2)]);
    let records =
        [current(&fixture, "a", 1, &[0, 1]), current(&fixture, "b", 2, &[1]), current(&fixture, "a", 3, &[0])];
    let group = replay(&records);
    let owner = |partition| {
        let owner = group
            .state()
            .owner(fixture.cluster.id("t"), PartitionIndex(partition))
            .expect("the partition has an owner");
        (owner.member.to_string(), owner.member_epoch.0)
    };
    assert_eq!((owner(0), owner(1)), (("a".to_owned(), 3), ("b".to_owned(), 2)));
}

#[test]
fn tombstone_of_previous_member_does_not_release_instance_id() {
    let fixture = rebalancing();
    let member = |id: &str, value| Record::Member { group: "g".into(), member: id.into(), value };
    let value = fixture.state().members()["a"].clone();
    let group = replay(&[member("a", Some(value.clone())), member("c", Some(value)), member("a", None)]);
    assert_eq!(group.state().static_member(&"i".into()), Some(&"c".into()));
}

#[test]
#[should_panic(expected = "a record of group h was applied to group g")]
fn apply_panics_on_record_of_another_group() {
    replay(&[Record::TargetEpoch { group: GroupId::from("h"), value: Some((GroupEpoch(1), WallMillis(0))) }]);
}

#[test]
fn heartbeat_changes_nothing_until_records_are_applied() {
    let mut fixture = rebalancing();
    let before = (fixture.state().clone(), fixture.group.next_deadline());
    let _ = fixture.dry_run(&join("c", &["t"])).expect("the heartbeat succeeds");
    let _ = fixture.dry_run(&request("b", -1)).expect("the heartbeat succeeds");
    assert_eq!((fixture.state().clone(), fixture.group.next_deadline()), before);
}

#[test]
fn group_is_not_absent_when_any_one_record_is_live() {
    let mut fixture = ConsumerFixture::new(&[("t", 1)]);
    fixture.send_ok(&HeartbeatRequest { regex: Some("t*".to_owned()), ..join("a", &[]) });
    for record in fixture.log.chunks(1) {
        assert!(!replay(record).is_absent(), "{record:?}");
    }
}

/// A release that computed another hash would rebalance every group that it loads.
#[test]
fn metadata_hash_is_stable_across_releases() {
    let mut fixture = ConsumerFixture::new(&[("t", 3)]);
    fixture.send_ok(&join("a", &["t"]));
    // FNV-1a of the name's length, the name, the topic id and the partition count.
    assert_eq!(fixture.state().metadata_hash().to_be_bytes(), 0x6261_fe5f_1bf7_b90c_u64.to_be_bytes());
}
