//! Tests of committing, fetching, deleting and expiring offsets.

use super::*;
use crate::offsets::tombstone;

fn orders_tombstone() -> Record {
    tombstone(&"g".into(), &"orders".into(), PartitionIndex(0))
}

#[test]
fn commit_accepts_metadata_of_maximum_size() {
    let longest = PartitionCommit { metadata: "x".repeat(4_096), ..commit(0, 7) };
    let (result, _) = shard().commit(&"g".into(), &non_member(), vec![longest], None, &Orders, clock(0));
    assert_eq!(result, Ok(vec![ErrorCode::None]));
}

#[test]
fn commit_error_depends_on_api_version_when_group_does_not_exist() {
    let old = ErrorCode::IllegalGeneration;
    let new = ErrorCode::GroupIdNotFound;
    for (is_transactional, api_version, error) in [(false, 8, old), (false, 9, new), (true, 5, old), (true, 6, new)] {
        let committer = Committer { generation_or_member_epoch: 0, api_version, is_transactional, ..non_member() };
        assert_eq!(shard().commit(&"g".into(), &committer, vec![commit(0, 7)], None, &Orders, clock(0)).0, Err(error));
    }
}

#[test]
fn fetch_is_valid_when_group_does_not_exist() {
    assert_eq!(shard().check_fetch("g", Some(&"m".into()), MemberEpoch(3)), Ok(()));
    assert_eq!(shard().check_fetch("g", None, MemberEpoch(-1)), Ok(()));
}

#[test]
fn delete_offsets_removes_only_committed_offsets_of_unsubscribed_topics() {
    for (subscribed, code, tombstones) in
        [("orders", ErrorCode::GroupSubscribedToTopic, vec![]), ("bills", ErrorCode::None, vec![orders_tombstone()])]
    {
        let mut shard = shard();
        committed(&mut shard, "g", 0);
        let request = HeartbeatRequest { topics: Some(vec![subscribed.into()]), ..heartbeat("m", 0) };
        assert_eq!(send(&mut shard, &request, 0).0, Ok(2));
        let partitions = [0, 1].map(|index| ("orders".into(), PartitionIndex(index)));
        let (codes, effects) = shard.delete_offsets(&"g".into(), &partitions);
        assert_eq!((codes, effects.records), (Ok(vec![code; 2]), tombstones));
    }
}

#[test]
fn remove_deleted_topics_removes_offset_only_when_its_topic_id_is_gone() {
    let mut shard = shard();
    committed(&mut shard, "g", 0);
    // The offset was committed after the topic was recreated.
    assert_eq!(shard.remove_deleted_topics(&SortedSet::from(["orders".into()]), &Orders), []);
    assert_eq!(shard.remove_deleted_topics(&SortedSet::from(["orders".into()]), &Recreated), [orders_tombstone()]);
    assert_eq!(shard.offsets_of("g"), None);
}

#[test]
fn offset_with_own_retention_time_is_removed_when_topic_was_recreated_before_load() {
    let (_, effects) = shard().commit(&"g".into(), &non_member(), vec![commit(0, 7)], Some(5_000), &Orders, clock(0));
    let (key, value) = effects.records[0].encode();
    let decoded = Record::decode(&key, value.as_deref()).unwrap();
    assert_eq!(decoded, effects.records[0]);
    let mut next = shard();
    next.load(decoded);
    next.loaded(clock(0));
    assert_eq!(next.remove_stale_topics(&Recreated), [orders_tombstone()]);
}

#[test]
fn offset_of_partition_that_a_restore_has_taken_away_is_removed_at_load() {
    let commits = vec![commit(2, 7), commit(3, 7)];
    let mut shard = shard();
    let (_, effects) = shard.commit(&"g".into(), &non_member(), commits, None, &Orders, clock(0));
    let mut next = self::shard();
    effects.records.into_iter().for_each(|record| next.load(record));
    next.loaded(clock(0));

    let removed = next.remove_stale_topics(&Orders);
    assert!(matches!(removed[..], [Record::Offset { partition: PartitionIndex(3), value: None, .. }]), "{removed:?}");
}

#[test]
fn retention_check_keeps_classic_group_with_member_or_pending_member() {
    for member_id_required in [false, true] {
        let mut shard = shard();
        let request = JoinRequest { member_id_required, ..join("") };
        let _ = shard.join(&"g".into(), request, Ticket(1), Uuid::nil(), &Orders, clock(0));
        assert_eq!(shard.expire(clock(1_000), &Orders).records, []);
        // The next check follows after one interval.
        assert_eq!(shard.next_deadline(), Some(MonotonicMillis(2_000)));
    }
}

#[test]
fn offset_of_unsubscribed_topic_expires_while_consumer_group_has_members() {
    let mut shard = shard();
    committed(&mut shard, "g", 0);
    let request = HeartbeatRequest { topics: Some(vec!["bills".into()]), ..heartbeat("m", 0) };
    assert_eq!(send(&mut shard, &request, 30_000).0, Ok(2));
    assert_eq!(shard.expire(clock(60_000), &Orders).records, [orders_tombstone()]);
}
