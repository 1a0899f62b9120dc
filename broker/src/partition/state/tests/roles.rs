//! Role transitions.

use super::*;

#[test]
fn replica_ignores_metadata_when_offline_or_either_epoch_is_older() {
    let follower = replica(&[1, 2, 3], 0, 0).metadata(2, 4, 8, &[1, 2, 3]);
    let leader_after = |fixture: &Fixture, leader_epoch, partition_epoch| {
        fixture.clone().metadata(3, leader_epoch, partition_epoch, &[1, 2, 3]).state.leader()
    };
    assert_eq!(leader_after(&follower, 5, 9), Some(BrokerId(3)));
    assert_eq!(leader_after(&follower, 4, 7), Some(BrokerId(2)), "an older partition epoch");
    assert_eq!(leader_after(&follower, 3, 9), Some(BrokerId(2)), "an older leader epoch");
    let mut offline = follower;
    offline.state.go_offline();
    assert!(matches!(offline.metadata(3, 5, 9, &[3]).state.role(), ReplicaRole::Offline));
}

#[test]
fn replica_leads_only_when_its_current_leader_epoch_is_durable() {
    let reelected = replica(&[1, 2], 0, 0).metadata(1, 3, 7, &[1, 2]).metadata(1, 4, 8, &[1, 2]);
    assert!(!reelected.clone().durable(3).state.is_leader());
    assert!(reelected.durable(4).durable(4).state.is_leader(), "a repeated report changes nothing");
}

#[test]
#[should_panic(expected = "broker 1 leads, but the leader is None")]
fn append_panics_when_role_contradicts_metadata() {
    let mut fixture = leader_of(&[1, 2]);
    fixture.state.leader = None;
    fixture.appended(5);
}
