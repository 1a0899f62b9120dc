//! Tests of each question that decides a record's fate. Producer 1 sends all records to one partition.

use super::*;
use crate::event::{RecordKey, TransactionName};
use Fate::{Blocked, Compacted, Deleted, Lost, Offline, Present};
use protocol::ids::PartitionIndex;
use uuid::Uuid;

const ORDERS: TopicId = TopicId(Uuid::from_u128(1));
const DELETES: TopicRemoval = TopicRemoval { deletes: true, compacts: false };
const COMPACTS: TopicRemoval = TopicRemoval { deletes: false, compacts: true };

/// The final read, and what the brokers did to every record.
#[derive(Default)]
struct Fixture {
    read: FinalPartition,
    removal: TopicRemoval,
    deleted_at: Option<u64>,
    is_stored: bool,
}

impl Fixture {
    /// Returns a log from `start` to `end` that holds these operations, each after its offset.
    fn new(start: i64, records: &[(i64, u64)], end: i64) -> Self {
        let read = FinalPartition {
            start: Some((ORDERS, Offset(start))),
            records: records.iter().map(|(offset, operation)| (Offset(*offset), tag(*operation))).collect(),
            end: Some(Offset(end)),
            committed_end: Some(Offset(end)),
            ..FinalPartition::default()
        };
        Self { read, ..Self::default() }
    }

    fn fates(&self, records: &[MeasuredRecord]) -> Vec<Fate> {
        let log = FinalLog {
            removal: &|_| self.removal,
            deleted_at: &|_, _| self.deleted_at,
            is_stored: &|_| self.is_stored,
        };
        let records: Vec<&MeasuredRecord> = records.iter().collect();
        let mut fates = SortedMap::new();
        self.read.judge(&records, &log, &mut fates);
        fates.values().copied().collect()
    }
}

fn tag(operation: u64) -> RecordTag {
    RecordTag { writer: 1, operation }
}

/// Returns a record whose send has no result.
fn unanswered(operation: u64) -> MeasuredRecord {
    MeasuredRecord {
        tag: tag(operation),
        partition: NamedPartition { topic: "orders".into(), topic_id: ORDERS, partition: PartitionIndex(0) },
        offset: None,
        sent_at: operation,
        acknowledged_at: None,
        is_acks_all: false,
        input: None,
        transaction: None,
        reader: None,
        promised_at: None,
        key: None,
        polled_offset: None,
        was_read_early: None,
        is_in_committed_read: false,
    }
}

/// Returns a record that was acknowledged without an offset, as with `acks=0`.
fn without_offset(operation: u64) -> MeasuredRecord {
    MeasuredRecord { acknowledged_at: Some(operation), promised_at: Some(operation), ..unanswered(operation) }
}

fn acknowledged(operation: u64, offset: i64) -> MeasuredRecord {
    MeasuredRecord { offset: Some(Offset(offset)), ..without_offset(operation) }
}

fn transactional(record: MeasuredRecord, is_in_committed_read: bool) -> MeasuredRecord {
    MeasuredRecord { transaction: Some(TransactionName { client: 1, number: 0 }), is_in_committed_read, ..record }
}

fn keyed(record: MeasuredRecord, key: u32) -> MeasuredRecord {
    MeasuredRecord { key: Some(RecordKey { key, is_tombstone: false }), ..record }
}

fn tombstone(record: MeasuredRecord, key: u32) -> MeasuredRecord {
    MeasuredRecord { key: Some(RecordKey { key, is_tombstone: true }), ..record }
}

#[test]
fn record_is_present_only_when_final_read_returns_it() {
    let fixture = Fixture::new(0, &[(0, 0)], 2);
    assert_eq!(fixture.fates(&[acknowledged(0, 0), acknowledged(1, 1)]), [Present, Lost]);
}

#[test]
fn transactional_record_is_present_only_when_committed_read_returns_it() {
    let fixture = Fixture::new(0, &[(0, 0), (1, 1)], 2);
    let records = [transactional(acknowledged(0, 0), true), transactional(acknowledged(1, 1), false)];
    assert_eq!(fixture.fates(&records), [Present, Lost]);
}

#[test]
fn transactional_record_in_log_is_offline_when_committed_read_is_missing() {
    let mut fixture = Fixture::new(0, &[(0, 0)], 2);
    fixture.read.committed_end = None;
    let records = [transactional(acknowledged(0, 0), false), transactional(acknowledged(1, 1), false)];
    assert_eq!(fixture.fates(&records), [Offline, Lost]);
}

#[test]
fn transactional_record_is_blocked_when_committed_read_stops_before_it() {
    let mut fixture = Fixture::new(0, &[(0, 0), (1, 1)], 2);
    fixture.read.committed_end = Some(Offset(1));
    let records = [transactional(acknowledged(0, 0), false), transactional(acknowledged(1, 1), false)];
    assert_eq!(fixture.fates(&records), [Lost, Blocked]);
}

#[test]
fn record_is_deleted_with_its_topic_only_when_both_topic_ids_are_known() {
    let other = TopicId(Uuid::from_u128(2));
    for (sent_to, found, fate) in
        [(other, ORDERS, Deleted), (ORDERS, ORDERS, Lost), (TopicId::ZERO, ORDERS, Lost), (other, TopicId::ZERO, Lost)]
    {
        let mut fixture = Fixture::new(0, &[], 1);
        fixture.read.start = Some((found, Offset::ZERO));
        let mut record = acknowledged(0, 0);
        record.partition.topic_id = sent_to;
        assert_eq!(fixture.fates(&[record]), [fate], "{sent_to:?}, {found:?}");
    }
}

#[test]
fn record_is_deleted_when_log_start_offset_has_passed_it() {
    let records = [acknowledged(0, 0), acknowledged(1, 1)];
    let mut fixture = Fixture::new(1, &[], 2);
    assert_eq!(fixture.fates(&records), [Lost, Lost]);
    fixture.removal = DELETES;
    assert_eq!(fixture.fates(&records), [Deleted, Lost]);
    fixture.deleted_at = Some(9);
    assert_eq!(fixture.fates(&records), [Deleted, Deleted]);
}

#[test]
fn truncated_record_is_lost_when_topic_deletes_records() {
    let fixture = Fixture { removal: DELETES, deleted_at: Some(9), ..Fixture::new(1, &[], 1) };
    // The second record has the offset of the first, and the log ends before the third.
    let records = [acknowledged(0, 0), acknowledged(1, 0), acknowledged(2, 1)];
    assert_eq!(fixture.fates(&records), [Lost, Deleted, Lost]);
}

#[test]
fn record_without_offset_is_deleted_only_while_free_offsets_before_start_remain() {
    let fixture = Fixture { removal: DELETES, ..Fixture::new(2, &[], 9) };
    let records = [acknowledged(0, 0), unanswered(1), without_offset(2), without_offset(3), unanswered(4)];
    assert_eq!(fixture.fates(&records), [Deleted, Deleted, Deleted, Lost, Deleted]);
}

#[test]
fn record_without_offset_is_lost_when_earlier_record_of_its_producer_is_kept() {
    let fixture = Fixture { removal: DELETES, ..Fixture::new(5, &[(5, 1)], 6) };
    let records = [without_offset(0), without_offset(1), without_offset(2)];
    assert_eq!(fixture.fates(&records), [Deleted, Present, Lost]);
}

#[test]
fn record_is_compacted_when_it_is_tombstone_or_its_key_has_later_record() {
    let records = [
        keyed(acknowledged(0, 0), 7),
        keyed(acknowledged(1, 1), 7),
        keyed(acknowledged(2, 2), 7),
        tombstone(acknowledged(3, 3), 8),
    ];
    let mut fixture = Fixture::new(1, &[(1, 1)], 4);
    assert_eq!(fixture.fates(&records), [Lost, Present, Lost, Lost]);
    fixture.removal = COMPACTS;
    assert_eq!(fixture.fates(&records), [Compacted, Present, Lost, Compacted]);
}

#[test]
fn record_without_offset_is_compacted_only_while_deletion_leaves_free_offsets() {
    let removal = TopicRemoval { deletes: true, compacts: true };
    let fixture = Fixture { removal, ..Fixture::new(1, &[(2, 3)], 3) };
    let records = [0, 1, 2, 3].map(|operation| keyed(without_offset(operation), 7));
    // Nothing shows which of the three is lost. A gap is filled from its end.
    assert_eq!(fixture.fates(&records), [Lost, Deleted, Compacted, Present]);
}

#[test]
fn missing_record_is_offline_only_when_read_is_incomplete_and_replica_stores_it() {
    for (end, is_stored, fate) in [(None, true, Offline), (None, false, Lost), (Some(Offset(1)), true, Lost)] {
        let mut fixture = Fixture { is_stored, ..Fixture::new(0, &[], 1) };
        fixture.read.end = end;
        assert_eq!(fixture.fates(&[acknowledged(0, 0)]), [fate], "{end:?}, {is_stored}");
    }
}
