use super::*;
use crate::event::{ClientEvent, NamedPartition, RecordKey, RecordTag, TransactionAction, TransactionEvent};
use protocol::ids::{Offset, PartitionIndex, TopicId};

const MS: u64 = 1_000_000;

/// The history of producer 1 and one partition.
#[derive(Default)]
struct History {
    meter: OutcomeMeter,
    removal: TopicRemoval,
    is_stored: bool,
}

fn orders() -> NamedPartition {
    NamedPartition { topic: "orders".into(), topic_id: TopicId::ZERO, partition: PartitionIndex(0) }
}

fn tag(operation: u64) -> RecordTag {
    RecordTag { writer: 1, operation }
}

impl History {
    fn at(mut self, millis: u64, event: &ClientEvent) -> Self {
        self.meter.observe_client(millis * MS, event);
        self
    }

    fn act(mut self, millis: u64, action: TransactionAction) -> Self {
        self.meter.observe_transaction(millis * MS, &TransactionEvent { client: 1, action });
        self
    }

    fn init(self) -> Self {
        self.act(0, TransactionAction::InitInvoked { transactional_id: "id".into() })
    }

    fn send(self, millis: u64, operation: u64, key: Option<u32>) -> Self {
        let keyed = key.map(|key| RecordKey { key, is_tombstone: false });
        self.at(millis, &ClientEvent::SendInvoked { to: orders(), tag: tag(operation), safe: true, keyed })
    }

    /// Acknowledges a record at the offset that equals its operation number.
    fn acknowledge(self, millis: u64, operation: u64) -> Self {
        let offset = Some(Offset(operation as i64));
        self.at(millis, &ClientEvent::SendAcknowledged { to: orders(), tag: tag(operation), offset, safe: true })
    }

    fn write(self, keys: &[Option<u32>]) -> Self {
        (0..).zip(keys).fold(self, |history, (at, key)| history.send(at, at, *key).acknowledge(at, at))
    }

    fn poll(self, millis: u64, reader: u32, offset: i64, tag: RecordTag) -> Self {
        self.at(millis, &ClientEvent::Polled { from: orders(), offset: Offset(offset), tag, reader })
    }

    /// Completes a final read that finds these operations at consecutive offsets from `start`.
    fn ends_with(self, start: i64, operations: &[u64]) -> Outcomes {
        let end = RecordTag { writer: RecordTag::DRAIN_WRITER, operation: 0 };
        let tags = operations.iter().copied().map(tag).chain([end]);
        (start..).zip(tags).fold(self, |all, (offset, tag)| all.poll(60_000, ClientEvent::DRAIN, offset, tag)).finish()
    }

    fn finish(self) -> Outcomes {
        self.meter.finish(Some(&FinalLog { removal: &|_| self.removal, is_stored: &|_| self.is_stored })).outcomes
    }
}

#[test]
fn final_log_shows_lost_duplicated_and_reordered_records() {
    let outcomes = History::default().write(&[None; 5]).ends_with(0, &[0, 3, 1, 0, 0]);
    assert_eq!((outcomes.lost, outcomes.duplicated, outcomes.reordered), (Some(2), Some(2), Some(1)));
}

#[test]
fn record_without_acknowledgement_is_failed_and_not_lost() {
    let unknown = ClientEvent::SendUnknown { to: orders(), tag: tag(0) };
    let outcomes = History::default().send(0, 0, None).at(5, &unknown).ends_with(0, &[]);
    assert_eq!((outcomes.acknowledged, outcomes.failed, outcomes.lost), (Some(0), Some(1), Some(0)));
}

#[test]
fn retention_excuses_only_records_before_log_start() {
    let lost = |deletes| {
        let history = History { removal: TopicRemoval { deletes, compacts: false }, ..History::default() };
        history.write(&[None; 5]).ends_with(2, &[2, 3]).lost
    };
    assert_eq!((lost(true), lost(false)), (Some(1), Some(3)));
}

#[test]
fn compaction_excuses_only_records_whose_key_has_a_later_one() {
    let history = History { removal: TopicRemoval { deletes: false, compacts: true }, ..History::default() };
    assert_eq!(history.write(&[Some(7), Some(8), Some(7)]).ends_with(2, &[2]).lost, Some(1));
}

#[test]
fn records_of_offline_partition_are_lost_only_if_no_replica_stores_them() {
    let lost = |is_stored| History { is_stored, ..History::default() }.write(&[None; 2]).finish().lost;
    assert_eq!((lost(true), lost(false)), (Some(0), Some(2)));
}

#[test]
fn transactional_record_can_be_lost_only_after_commit() {
    let lost = |end| History::default().init().write(&[None]).act(1, end).ends_with(0, &[]).lost;
    assert_eq!((lost(TransactionAction::Committed), lost(TransactionAction::Aborted)), (Some(1), Some(0)));
}

#[test]
fn write_outage_spans_failed_sends_but_not_idle_time() {
    let unknown = ClientEvent::SendUnknown { to: orders(), tag: tag(1) };
    let history = History::default().write(&[None]).send(9_000, 1, None).at(10_000, &unknown);
    assert_eq!(history.send(10_500, 2, None).acknowledge(12_000, 2).finish().write_outage_ms, Some(3_000));
}

#[test]
fn write_outage_ends_with_failed_send_when_producer_is_replaced() {
    let fenced = ClientEvent::SendRejected { to: orders(), tag: tag(1), error: "INVALID_PRODUCER_EPOCH".into() };
    let history = History::default().write(&[None]).send(9_000, 1, None).at(10_000, &fenced).init();
    assert_eq!(history.send(90_000, 2, None).acknowledge(90_500, 2).finish().write_outage_ms, Some(1_000));
}

#[test]
fn read_outage_begins_when_a_record_is_acknowledged() {
    let history = History::default().write(&[None]).poll(1, 2, 0, tag(0)).send(8_000, 1, None).acknowledge(9_000, 1);
    assert_eq!(history.poll(9_700, 2, 1, tag(1)).ends_with(0, &[0, 1]).read_outage_ms, Some(700));
}

#[test]
fn outcomes_of_the_log_are_unknown_without_final_read() {
    let outcomes = History::default().write(&[None]).meter.finish(None).outcomes;
    assert_eq!((outcomes.acknowledged, outcomes.lost, outcomes.skipped), (Some(1), None, None));
}

#[test]
fn removal_does_not_excuse_record_whose_offset_was_reused() {
    let reuse = ClientEvent::SendAcknowledged { to: orders(), tag: tag(2), offset: Some(Offset(0)), safe: true };
    for (deletes, compacts) in [(true, false), (false, true)] {
        let history = History { removal: TopicRemoval { deletes, compacts }, ..History::default() };
        let history = history.write(&[Some(7), Some(7)]).send(5, 2, Some(7)).at(5, &reuse);
        assert_eq!(history.ends_with(1, &[1]).lost, Some(1));
    }
}

#[test]
fn pipeline_duplicates_input_only_if_both_transactions_commit() {
    let duplicated = |second| {
        let mut history = History::default();
        let reads = TransactionAction::ReadsCommitted { reader: 9, group: Some("pipeline".into()) };
        history = history.act(0, reads);
        for (operation, end) in [(0, TransactionAction::Committed), (1, second)] {
            let input = RecordTag { writer: 5, operation: 0 };
            history =
                history.init().poll(1, 9, 0, input).send(1, operation, None).acknowledge(1, operation).act(1, end);
        }
        history.ends_with(0, &[0, 1]).duplicated
    };
    assert_eq!((duplicated(TransactionAction::Committed), duplicated(TransactionAction::Aborted)), (Some(1), Some(0)));
}

#[test]
fn wait_for_commit_is_write_outage() {
    let history = History::default().init().act(0, TransactionAction::Aborted).write(&[None]);
    let history = history.act(1_000, TransactionAction::CommitInvoked).act(21_000, TransactionAction::Committed);
    assert_eq!(history.finish().write_outage_ms, Some(20_000));
}

#[test]
fn restarted_consumer_ends_read_outage_of_its_predecessor() {
    let mut history =
        History::default().write(&[None]).poll(1, 2, 0, tag(0)).send(1_000, 1, None).acknowledge(1_000, 1);
    history.meter.observe_restart(3, 2);
    let history = history.poll(3_000, 3, 0, tag(0)).poll(3_000, 3, 1, tag(1)).send(50_000, 2, None);
    assert_eq!(history.ends_with(0, &[0, 1]).read_outage_ms, Some(2_000));
}
