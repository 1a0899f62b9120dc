//! Tests of offset commits in transactions.

use super::*;
use proptest::prelude::*;
use protocol::{
    ids::ProducerId,
    transaction::TransactionResult::{self, Abort, Commit},
};

fn producer() -> Committer {
    Committer { is_transactional: true, api_version: 3, ..non_member() }
}

/// Commits an offset of the group `g` as a client without membership, in a transaction if there is a producer id.
fn write(shard: &mut GroupShard, producer_id: Option<i64>, partition: i32, offset: i64, now: u64) -> Record {
    let committer = if producer_id.is_some() { producer() } else { non_member() };
    let (result, mut effects) =
        shard.commit(&"g".into(), &committer, vec![commit(partition, offset)], None, &Orders, clock(now));
    assert_eq!(result, Ok(vec![ErrorCode::None]));
    let record = effects.records.remove(0);
    match producer_id {
        Some(id) => shard.apply_transactional(ProducerId(id), &record),
        None => shard.apply_record(&record),
    }
    record
}

/// Returns the committed offset of a partition, and whether one is pending.
fn read(shard: &GroupShard, partition: i32) -> (Option<i64>, bool) {
    let partition = PartitionIndex(partition);
    let committed = shard.offsets.get("g", "orders", partition).map(|committed| committed.offset.0);
    (committed, shard.pending_offsets().contains("g", "orders", partition))
}

fn end(shard: &mut GroupShard, producer_id: i64, result: TransactionResult) -> usize {
    shard.end_transaction(ProducerId(producer_id), result).len()
}

fn applied(shard: &mut GroupShard, effects: Effects<DelayedResponse>) -> Vec<Record> {
    effects.records.iter().for_each(|record| shard.apply_record(record));
    effects.records
}

fn expire(shard: &mut GroupShard, now: u64) -> Vec<Record> {
    let effects = shard.expire(clock(now), &Orders);
    applied(shard, effects)
}

#[test]
fn offset_is_pending_until_marker_of_its_producer() {
    for (result, expected) in [(Commit, 9), (Abort, 7)] {
        let mut shard = shard();
        write(&mut shard, None, 0, 7, 0);
        write(&mut shard, Some(1), 0, 8, 0);
        write(&mut shard, Some(1), 0, 9, 0);
        assert_eq!((end(&mut shard, 2, Commit), read(&shard, 0)), (0, (Some(7), true)));
        assert_eq!((end(&mut shard, 1, result), read(&shard, 0)), (1, (Some(expected), false)));
        assert_eq!((end(&mut shard, 1, Commit), read(&shard, 0)), (0, (Some(expected), false)));
        assert!(shard.pending_offsets().is_empty());
    }
}

#[test]
fn later_record_wins_regardless_of_marker_order() {
    let mut shard = shard();
    write(&mut shard, Some(1), 0, 1, 0);
    write(&mut shard, None, 0, 2, 0);
    assert_eq!(read(&shard, 0), (Some(2), false));
    assert!(shard.pending_offsets().is_empty());
    for id in [2, 3, 4] {
        write(&mut shard, Some(id), 0, id + 1, 0);
    }
    for (id, result, expected) in
        [(3, Commit, (4, true)), (1, Commit, (4, true)), (2, Commit, (4, true)), (4, Abort, (4, false))]
    {
        end(&mut shard, id, result);
        assert_eq!(read(&shard, 0), (Some(expected.0), expected.1), "after the marker of {id}");
    }
}

#[test]
fn simple_group_of_transaction_exists_until_it_aborts() {
    for (result, groups) in [(Commit, 1), (Abort, 0)] {
        let mut shard = shard();
        write(&mut shard, Some(1), 0, 7, 0);
        assert_eq!((expire(&mut shard, 1_000), shard.list().len()), (vec![], 1));
        end(&mut shard, 1, result);
        assert_eq!(shard.list().len(), groups);
    }
}

#[test]
fn retention_keeps_expired_offset_only_while_its_partition_is_pending() {
    let mut shard = shard();
    write(&mut shard, None, 0, 7, 0);
    write(&mut shard, None, 1, 7, 0);
    write(&mut shard, Some(1), 0, 8, 0);
    assert_eq!(expire(&mut shard, 90_000).len(), 1);
    assert_eq!((read(&shard, 0), read(&shard, 1)), ((Some(7), true), (None, false)));
    end(&mut shard, 1, Abort);
    assert_eq!((expire(&mut shard, 91_000).len(), shard.list()), (2, vec![]));
}

#[test]
fn deleted_pending_offset_does_not_return_at_commit_marker() {
    let deletions: [fn(&mut GroupShard) -> Vec<Record>; 4] = [
        |shard| shard.delete("g").1.records,
        |shard| shard.delete_offsets(&"g".into(), &[0, 1].map(|at| ("orders".into(), PartitionIndex(at)))).1.records,
        |shard| shard.remove_deleted_topics(&SortedSet::from(["orders".into()]), &Recreated),
        |shard| shard.remove_stale_topics(&Recreated),
    ];
    for delete in deletions {
        let mut shard = shard();
        write(&mut shard, None, 0, 7, 0);
        for (id, partition) in [(1, 0), (1, 1), (2, 1)] {
            write(&mut shard, Some(id), partition, 8, 0);
        }
        let records = delete(&mut shard);
        assert_eq!(records.iter().filter(|record| matches!(record, Record::Offset { .. })).count(), 2);
        records.iter().for_each(|record| shard.apply_record(record));
        assert_eq!((end(&mut shard, 1, Commit), end(&mut shard, 2, Commit), shard.offsets_of("g")), (0, 0, None));
    }
}

#[test]
fn transactional_commit_to_recreated_topic_waits_for_deletion_of_earlier_offset() {
    let mut shard = shard();
    write(&mut shard, None, 0, 7, 0);
    let commits = |shard: &mut GroupShard, committer: Committer| {
        let commit = PartitionCommit { topic_id: TopicId(Uuid::max()), ..commit(0, 1) };
        shard.commit(&"g".into(), &committer, vec![commit], None, &Recreated, clock(0)).0
    };
    assert_eq!(commits(&mut shard, producer()), Ok(vec![ErrorCode::UnknownTopicOrPartition]));
    assert_eq!(commits(&mut shard, non_member()), Ok(vec![ErrorCode::None]));
    shard.remove_deleted_topics(&SortedSet::from(["orders".into()]), &Recreated);
    assert_eq!(commits(&mut shard, producer()), Ok(vec![ErrorCode::None]));
}

#[test]
fn consumer_group_validates_transactional_commit_only_when_it_names_a_consumer() {
    let mut shard = shard();
    let check = |shard: &mut GroupShard, member: &str, instance: Option<&str>, generation_or_member_epoch| {
        let member = member.into();
        let instance = instance.map(InstanceId::from);
        let committer = Committer { member, instance, generation_or_member_epoch, ..producer() };
        shard.commit(&"g".into(), &committer, vec![], None, &Orders, clock(0)).0.err()
    };
    assert_eq!(check(&mut shard, "m", None, 1), Some(ErrorCode::IllegalGeneration));
    assert_eq!(send(&mut shard, &heartbeat("m", 0), 0).0, Ok(2));
    for (member, instance, epoch, error) in [
        ("m", None, 2, None),
        ("", None, -1, None),
        ("m", None, 0, Some(ErrorCode::IllegalGeneration)),
        ("m", None, -1, Some(ErrorCode::IllegalGeneration)),
        ("other", None, 2, Some(ErrorCode::UnknownMemberId)),
        ("", None, 2, Some(ErrorCode::UnknownMemberId)),
        ("", Some("instance"), -1, Some(ErrorCode::UnknownMemberId)),
    ] {
        assert_eq!(check(&mut shard, member, instance, epoch), error, "{member} {instance:?} {epoch}");
    }
    let plain = shard.commit(&"g".into(), &non_member(), vec![], None, &Orders, clock(0));
    assert_eq!(plain.0, Err(ErrorCode::UnknownMemberId));
}

#[test]
fn pending_offset_survives_replacement_of_simple_group_by_consumer_group() {
    for (result, expected) in [(Commit, Some(7)), (Abort, None)] {
        let mut shard = shard();
        write(&mut shard, Some(1), 0, 7, 0);
        assert_eq!(send(&mut shard, &heartbeat("m", 0), 0).0, Ok(2));
        end(&mut shard, 1, result);
        assert_eq!((read(&shard, 0), shard.list()[0].group_type), ((expected, false), GroupType::Consumer));
    }
}

/// One record of the log.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "patterns cannot match through a box")]
enum Entry {
    Data(Option<i64>, Record),
    Marker(i64, TransactionResult),
}

/// Returns the outcome of the record at `index`; `None` while its transaction is open.
fn outcome(log: &[Entry], index: usize) -> Option<TransactionResult> {
    let Entry::Data(Some(producer), _) = log[index] else { return Some(Commit) };
    log[index..].iter().find_map(|entry| match entry {
        Entry::Marker(id, result) if *id == producer => Some(*result),
        _ => None,
    })
}

/// Cleans the log below `end` and the last stable offset, as the log cleaner does once `delete.retention.ms` is over.
fn compact(log: &[Entry], end: usize) -> Vec<Entry> {
    let end = (0..log.len()).find(|index| outcome(log, *index).is_none()).unwrap_or(log.len()).min(end);
    let key = |index: usize| match &log[index] {
        Entry::Data(_, record) if outcome(log, index) == Some(Commit) => Some(record.encode().0),
        _ => None,
    };
    let mut kept = Vec::new();
    let mut has_records = SortedSet::new();
    for (index, entry) in log[..end].iter().enumerate() {
        let is_kept = match entry {
            Entry::Data(producer, record) => {
                let is_last = key(index).is_some() && (index + 1..end).all(|later| key(later) != key(index));
                has_records.extend(producer.filter(|_| is_last));
                is_last && record.encode().1.is_some()
            }
            Entry::Marker(producer, _) => has_records.remove(producer),
        };
        kept.extend(is_kept.then(|| entry.clone()));
    }
    [&kept, &log[end..]].concat()
}

fn load(log: &[Entry]) -> GroupShard {
    let mut shard = GroupShard::new(GroupCoordinatorConfig::default());
    for entry in log.iter().cloned() {
        match entry {
            Entry::Data(None, record) => shard.load(record),
            Entry::Data(Some(producer), record) => shard.load_transactional(ProducerId(producer), record),
            Entry::Marker(producer, result) => drop(end(&mut shard, producer, result)),
        }
    }
    shard
}

/// Returns what [`read`] must return: the last committed record decides, and an open one after it is pending.
fn model(log: &[Entry], at: i32) -> (Option<i64>, bool) {
    let mut is_pending = false;
    for (index, entry) in log.iter().enumerate().rev() {
        let Entry::Data(_, Record::Offset { partition, value, .. }) = entry else { continue };
        match outcome(log, index) {
            Some(Commit) if partition.0 == at => return (value.as_ref().map(|value| value.offset.0), is_pending),
            None if partition.0 == at => is_pending = true,
            _ => {}
        }
    }
    (None, is_pending)
}

proptest! {
    #[test]
    fn live_offsets_equal_model_and_reload_of_compacted_log(
        operations in prop::collection::vec((0..12_u8, 0..3_i64, 0..3_i32), 1..50),
        cleaned in 0..60_usize,
    ) {
        let mut shard = shard();
        let mut log = Vec::new();
        let mut now = 0;
        for (offset, (operation, id, partition)) in (0..).zip(operations) {
            let plain = match operation {
                0..=4 => {
                    let producer = (operation > 0).then_some(id);
                    log.push(Entry::Data(producer, write(&mut shard, producer, partition, offset, now)));
                    Effects::default()
                }
                5..=8 => {
                    let result = TransactionResult::from_committed(operation > 6);
                    end(&mut shard, id, result);
                    log.push(Entry::Marker(id, result));
                    Effects::default()
                }
                9 if id == 0 => shard.delete("g").1,
                9 => shard.delete_offsets(&"g".into(), &[("orders".into(), PartitionIndex(partition))]).1,
                _ => {
                    now += 40_000;
                    shard.expire(clock(now), &Orders)
                }
            };
            let pending = |shard: &GroupShard| shard.pending_offsets().partitions("g").count();
            let before = pending(&shard);
            log.extend(applied(&mut shard, plain).into_iter().map(|record| Entry::Data(None, record)));
            prop_assert!(operation == 9 || pending(&shard) == before, "retention deleted a pending offset");
            prop_assert!(pending(&shard) == 0 || !shard.list().is_empty());
            for partition in 0..3 {
                prop_assert_eq!(read(&shard, partition), model(&log, partition));
            }
        }
        let mut reloaded = load(&compact(&log, cleaned));
        prop_assert_eq!(reloaded.replayed_state().difference(&load(&log).replayed_state()), None);
        prop_assert_eq!(reloaded.replayed_state().difference(&shard.replayed_state()), None);
        reloaded.loaded(clock(now));
        prop_assert_eq!(reloaded.list().is_empty(), !shard.offsets.has_group("g"));
    }
}
