use super::*;
use crate::event::{
    Application, ClientEvent, NamedPartition, ReaderAction, ReaderEvent, RecordKey, RecordTag, ShareAction,
    ShareClientEvent, ShareDelivery, TransactionAction, TransactionEvent,
};
use client::UnansweredRequests;
use protocol::{
    ids::{BrokerId, Offset, PartitionIndex, ProducerEpoch, ProducerId, TopicId},
    transaction::{ProducerIdAndEpoch, TransactionVersion},
};
use std::any::Any;

mod keys;
mod removals;
mod scopes;
mod topics;

const MS: u64 = 1_000_000;

/// The history of producer 1 and one partition.
#[derive(Default)]
struct History {
    meter: OutcomeMeter,
    removal: TopicRemoval,
    deleted_at_ms: Option<u64>,
    is_stored: bool,
    transactions: u32,
}

fn orders() -> NamedPartition {
    NamedPartition { topic: "orders".into(), topic_id: TopicId::ZERO, partition: PartitionIndex(0) }
}

fn tag(operation: u64) -> RecordTag {
    RecordTag { writer: 1, operation }
}

impl History {
    fn deleting() -> Self {
        Self { removal: TopicRemoval { deletes: true, compacts: false }, ..Self::default() }
    }

    fn at(mut self, millis: u64, event: &dyn Any) -> Self {
        self.meter.observe(millis * MS, event);
        self
    }

    fn act(self, millis: u64, action: TransactionAction) -> Self {
        self.at(millis, &TransactionEvent { client: 1, action })
    }

    fn init(self) -> Self {
        self.act(0, TransactionAction::InitInvoked { transactional_id: "id".into() })
    }

    fn begin(mut self) -> Self {
        self.transactions += 1;
        let number = self.transactions;
        let producer = ProducerIdAndEpoch { id: ProducerId(1), epoch: ProducerEpoch(0) };
        let version = TransactionVersion::V1;
        let unanswered = UnansweredRequests::default();
        self.act(0, TransactionAction::Began { number, producer, version, unanswered })
    }

    fn commit(self) -> Self {
        self.act(9, TransactionAction::CommitInvoked).act(9, TransactionAction::Committed)
    }

    fn reader(self, millis: u64, action: ReaderAction) -> Self {
        self.at(millis, &ReaderEvent { application: Application::Standalone(2), action })
    }

    /// Starts the consumer with the reader id 2, or one of its later processes.
    fn start(self, process: u32, starts_at_beginning: bool) -> Self {
        self.reader(0, ReaderAction::Started { process, topic: "orders".into(), starts_at_beginning })
    }

    /// Lets consumer 2 process these operations, each at the offset that equals its number.
    fn reads(self, millis: u64, operations: &[u64]) -> Self {
        operations.iter().fold(self, |history, number| history.poll(millis, 2, *number as i64, tag(*number)))
    }

    fn finished(self) -> Self {
        self.reader(50_000, ReaderAction::Finished)
    }

    /// Lets the final `read_committed` consumer receive these operations, and stop at offset `end`.
    fn committed_read(self, operations: &[u64], end: i64) -> Self {
        let reader = ClientEvent::COMMITTED_DRAIN;
        let action = TransactionAction::ReadsCommitted { reader, group: None };
        let history = self.at(70_000, &TransactionEvent { client: reader, action });
        let history =
            operations.iter().fold(history, |all, number| all.poll(70_000, reader, *number as i64, tag(*number)));
        let action = ReaderAction::Reached([(orders().name(), Offset(end))].into());
        history.at(70_000, &ReaderEvent { application: Application::Standalone(reader), action })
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
    fn final_read(self, start: i64, operations: &[u64]) -> Measurements {
        let end = RecordTag { writer: RecordTag::DRAIN_WRITER, operation: 0 };
        let tags = operations.iter().copied().map(tag).chain([end]);
        (start..).zip(tags).fold(self, |all, (offset, tag)| all.poll(60_000, ClientEvent::DRAIN, offset, tag)).measure()
    }

    /// Like [`Self::final_read`], and checks that the fates add up.
    fn ends_with(self, start: i64, operations: &[u64]) -> Outcomes {
        let measured = self.final_read(start, operations);
        assert_eq!(measured.fates.as_ref().map(Fates::check), Some(Ok(())));
        measured.outcomes
    }

    fn measure(self) -> Measurements {
        let deleted_at =
            |_: &NamedPartition, offset: Offset| self.deleted_at_ms.filter(|_| offset < Offset(3)).map(|at| at * MS);
        let removal = |_: &MeasuredRecord| self.removal;
        let is_stored = |_: &MeasuredRecord| self.is_stored;
        self.meter.finish(Some(&FinalLog { removal: &removal, deleted_at: &deleted_at, is_stored: &is_stored }))
    }

    fn finish(self) -> Outcomes {
        self.measure().outcomes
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
fn record_is_duplicated_when_it_is_written_again_after_its_acknowledged_copy_was_deleted() {
    let duplicated = |log: &[u64]| History::deleting().write(&[None; 3]).ends_with(2, log).duplicated;
    assert_eq!([duplicated(&[2]), duplicated(&[2, 0])], [Some(0), Some(1)]);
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
    let lost = |end| History::default().begin().write(&[None]).act(1, end).ends_with(0, &[]).lost;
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
    let cause = crate::event::RejectionCause::Code(protocol::error_code::ErrorCode::InvalidProducerEpoch);
    let fenced = ClientEvent::SendRejected { to: orders(), tag: tag(1), cause, error: "INVALID_PRODUCER_EPOCH".into() };
    let history = History::default().write(&[None]).send(9_000, 1, None).at(10_000, &fenced).init();
    let history = history.act(0, TransactionAction::Aborted);
    assert_eq!(history.send(90_000, 2, None).acknowledge(90_500, 2).finish().write_outage_ms, Some(1_000));
}

#[test]
fn read_outage_begins_when_a_record_is_acknowledged() {
    let history = History::default()
        .start(2, true)
        .write(&[None])
        .poll(1, 2, 0, tag(0))
        .send(8_000, 1, None)
        .acknowledge(9_000, 1);
    assert_eq!(history.poll(9_700, 2, 1, tag(1)).ends_with(0, &[0, 1]).read_outage_ms, Some(700));
}

#[test]
fn read_outage_counts_when_next_record_was_never_acknowledged() {
    let unknown = ClientEvent::SendUnknown { to: orders(), tag: tag(0) };
    let history = History::default().start(2, true).send(1_000, 0, None).at(3_000, &unknown);
    let history = history.send(4_000, 1, None).acknowledge(4_000, 1).reads(30_000, &[0, 1]);
    assert_eq!(history.ends_with(0, &[0, 1]).read_outage_ms, Some(26_000));
}

#[test]
fn read_outage_counts_when_next_record_was_acknowledged_last() {
    let history = History::default().start(2, true).send(1_000, 0, None).send(2_000, 1, None);
    let history = history.acknowledge(2_000, 1).acknowledge(29_000, 0).reads(30_000, &[0, 1]);
    assert_eq!(history.ends_with(0, &[0, 1]).read_outage_ms, Some(28_000));
}

#[test]
fn read_outage_counts_when_backlog_expires_during_stall() {
    let history = History::deleting().start(2, true).write(&[None, None]).reads(1_000, &[0]);
    let history = history.send(30_000, 2, None).acknowledge(30_000, 2).reads(30_000, &[2]);
    assert_eq!(history.finished().ends_with(2, &[2]).read_outage_ms, Some(29_000));
}

#[test]
fn read_outage_and_lag_count_when_backlog_is_compacted_during_stall() {
    let history = History { removal: TopicRemoval { deletes: false, compacts: true }, ..History::default() };
    let history = history.start(2, true).write(&[Some(7); 3]).send(29_000, 3, Some(7)).acknowledge(29_000, 3);
    let all = history.reads(30_000, &[3]).finished().ends_with(3, &[3]);
    assert_eq!([all.read_outage_ms, all.lag, all.expired], [30_000, 4, 0].map(Some));
}

#[test]
fn read_outage_and_lag_count_when_compacted_backlog_has_no_offsets() {
    let history = History { removal: TopicRemoval { deletes: false, compacts: true }, ..History::default() };
    let sent = [0, 1, 2, 29_000].into_iter().zip(0..).fold(history.start(2, true), |history, (at, number)| {
        let acknowledged = ClientEvent::SendAcknowledged { to: orders(), tag: tag(number), offset: None, safe: false };
        history.send(at, number, Some(7)).at(at, &acknowledged)
    });
    let all = sent.reads(30_000, &[3]).finished().ends_with(3, &[3]);
    assert_eq!([all.read_outage_ms, all.lag], [30_000, 4].map(Some));
}

#[test]
fn lag_leaves_out_compacted_records_from_before_reader_started() {
    let history = History { removal: TopicRemoval { deletes: false, compacts: true }, ..History::default() };
    let started = ReaderAction::Started { process: 2, topic: "orders".into(), starts_at_beginning: true };
    let history = history.write(&[Some(7); 4]).reader(30_000, started).reads(30_100, &[3]);
    let all = history.finished().ends_with(3, &[3]);
    assert_eq!([all.read_outage_ms, all.lag], [100, 1].map(Some));
}

#[test]
fn read_outage_ends_when_last_awaited_record_is_deleted() {
    let history = History { deleted_at_ms: Some(4_000), ..History::deleting() }.start(2, true).write(&[None]);
    let history = history.send(40_000, 1, None).acknowledge(40_000, 1).reads(40_000, &[1]);
    let all = history.finished().ends_with(1, &[1]);
    assert_eq!([all.expired, all.read_outage_ms], [1, 4_000].map(Some));
}

#[test]
fn share_group_waits_for_expired_record_until_its_deletion() {
    let group = |action| ReaderEvent { application: Application::Group("g".into()), action };
    let processed = |number: u64| {
        let delivery = ShareDelivery {
            from: orders(),
            offset: Offset(number as i64),
            tag: Some(tag(number)),
            delivery_count: 1,
            broker: BrokerId(1),
            is_read_committed: false,
        };
        ShareClientEvent { group: "g".into(), member_id: "m".into(), action: ShareAction::Processed(delivery) }
    };
    let started = ReaderAction::Started { process: 2, topic: "orders".into(), starts_at_beginning: true };
    let outage = |deleted_at_ms| {
        let history = History { deleted_at_ms, ..History::deleting() }.at(0, &group(started.clone()));
        let history = history.write(&[None; 2]).at(6_000, &processed(1));
        let history = history.send(40_000, 2, None).acknowledge(40_000, 2).at(40_100, &processed(2));
        let history = history.at(45_000, &group(ReaderAction::Reached([(orders().name(), Offset(3))].into())));
        let all = history.at(45_000, &group(ReaderAction::Finished)).ends_with(1, &[1, 2]);
        assert_eq!(all.expired, Some(1));
        all.read_outage_ms
    };
    assert_eq!(outage(Some(25_000)), Some(19_000));
    // Without the time of the deletion, the later record ends the wait.
    assert_eq!(outage(None), Some(6_000));
}

#[test]
fn read_outage_ends_with_each_new_record_and_leaves_out_idle_time() {
    let history = History::default().start(2, true).write(&[None; 3]);
    let history = history.reads(1_000, &[0]).reads(4_000, &[1]).reads(6_000, &[2]);
    let history = history.send(40_000, 3, None).acknowledge(40_000, 3).reads(40_100, &[3]);
    assert_eq!(history.ends_with(0, &[0, 1, 2, 3]).read_outage_ms, Some(3_000));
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
                history.begin().poll(1, 9, 0, input).send(1, operation, None).acknowledge(1, operation).act(1, end);
        }
        history.ends_with(0, &[0, 1]).duplicated
    };
    assert_eq!((duplicated(TransactionAction::Committed), duplicated(TransactionAction::Aborted)), (Some(1), Some(0)));
}

#[test]
fn wait_for_commit_is_write_outage() {
    let history = History::default().init().act(0, TransactionAction::Aborted).begin().write(&[None]);
    let history = history.act(1_000, TransactionAction::CommitInvoked).act(21_000, TransactionAction::Committed);
    assert_eq!(history.finish().write_outage_ms, Some(20_000));
}

#[test]
fn unanswered_commit_is_write_outage_until_its_process_ends() {
    let waiting = || History::default().begin().write(&[None]).act(1_000, TransactionAction::CommitInvoked);
    let outage = |history: History| history.poll(50_000, 2, 0, tag(0)).finish().write_outage_ms;
    assert_eq!(outage(waiting()), Some(49_000));
    assert_eq!(outage(waiting().act(4_000, TransactionAction::Ended)), Some(3_000));
}

#[test]
fn wait_for_coordinator_before_first_send_is_write_outage() {
    let history = History::default().init().act(7_000, TransactionAction::Ended);
    assert_eq!(history.send(9_000, 0, None).acknowledge(9_001, 0).finish().write_outage_ms, Some(7_000));
}

#[test]
fn write_outage_lasts_from_failed_transaction_until_a_record_is_committed() {
    use TransactionAction::{AbortInvoked, Aborted, CommitRejected, Committed};
    let outage = |history: History| {
        let history = history.act(1_000, Aborted).begin().act(2_000, Committed);
        let history = history.begin().send(7_000, 1, None).acknowledge(7_000, 1).act(8_000, Committed);
        history.poll(50_000, 2, 1, tag(1)).finish().write_outage_ms
    };
    let rejected = || CommitRejected { error: String::new() };
    assert_eq!(outage(History::default().begin().write(&[None]).act(1_000, rejected())), Some(7_000));
    let unknown = ClientEvent::SendUnknown { to: orders(), tag: tag(0) };
    assert_eq!(outage(History::default().begin().send(1_000, 0, None).at(1_000, &unknown)), Some(7_000));
    // An abort by choice, and a member of a pipeline.
    assert_eq!(outage(History::default().begin().write(&[None]).act(1_000, AbortInvoked)), Some(0));
    assert_eq!(outage(History::default().start(1, true).begin().write(&[None]).act(1_000, rejected())), Some(0));
}

#[test]
fn unread_record_is_awaited_after_the_last_send_even_if_its_partition_is_offline() {
    let history = History { is_stored: true, ..History::default() }.start(2, true).write(&[None]);
    let all = history.finished().finish();
    assert_eq!([all.unread, all.lag, all.read_outage_ms, all.end_to_end_latency_ms], [1, 1, 50_000, 50_000].map(Some));
}

#[test]
fn restarted_consumer_ends_read_outage_of_its_predecessor() {
    let history = History::default().start(2, true).write(&[None]).reads(1, &[0]);
    let history = history.send(1_000, 1, None).acknowledge(1_000, 1).start(3, true);
    let history = history.poll(3_000, 3, 0, tag(0)).poll(3_000, 3, 1, tag(1)).send(50_000, 2, None);
    assert_eq!(history.final_read(0, &[0, 1]).outcomes.read_outage_ms, Some(2_000));
}

fn missed(Outcomes { skipped, expired, unread, .. }: Outcomes) -> [u64; 3] {
    [skipped, expired, unread].map(Option::unwrap)
}

#[test]
fn record_that_reader_misses_is_skipped_if_passed_before_its_deletion_and_else_expired() {
    let run = |deleted_at_ms| {
        let history = History { deleted_at_ms, ..History::deleting() }.start(2, true).write(&[None; 6]);
        missed(history.reads(10, &[0]).reads(100, &[4]).finished().ends_with(3, &[3, 4, 5]))
    };
    assert_eq!([run(Some(50)), run(None), run(Some(200))], [[1, 2, 1], [1, 2, 1], [3, 0, 1]]);
}

#[test]
fn reader_that_never_gets_a_partition_has_not_read_it() {
    let history = || History::default().start(2, false).write(&[None; 2]);
    assert_eq!(missed(history().finished().ends_with(0, &[0, 1])), [0, 0, 2]);
    assert_eq!(missed(history().reader(5, ReaderAction::Departed).ends_with(0, &[0, 1])), [0, 0, 0]);
}

#[test]
fn only_reader_that_starts_at_the_end_owes_nothing_from_before_it_joined() {
    let run = |starts_at_beginning| {
        let history = History::default().start(2, starts_at_beginning).write(&[None; 4]).reads(10, &[2]);
        let history = history.send(20, 4, None).acknowledge(20, 4).reads(30, &[4]).finished();
        missed(history.ends_with(0, &[0, 1, 2, 3, 4]))
    };
    assert_eq!([run(false), run(true)], [[1, 0, 0], [3, 0, 0]]);
}

#[test]
fn fates_do_not_add_up_without_evidence() {
    let check = |history: History| history.final_read(0, &[0]).fates.unwrap().check();
    assert_eq!(check(History::default().write(&[None])), Ok(()));
    assert!(check(History::default().send(0, 0, None)).unwrap_err().starts_with("1 sends have 0 results"));
    assert!(check(History::default().write(&[None]).acknowledge(1, 0)).unwrap_err().starts_with("1 sends have 2"));
    assert!(check(History::default().start(2, true).write(&[None])).unwrap_err().starts_with("1 reads have 0"));
}

#[test]
fn removed_tombstone_has_expired_only_for_reader_that_has_the_deleted_value() {
    let run = |read: &[u64]| {
        let history = History { removal: TopicRemoval { deletes: false, compacts: true }, ..History::default() };
        let keyed = Some(RecordKey { key: 7, is_tombstone: true });
        let tombstone = ClientEvent::SendInvoked { to: orders(), tag: tag(1), safe: true, keyed };
        let history = history.start(2, true).write(&[Some(7)]).at(1, &tombstone).acknowledge(1, 1);
        missed(history.reads(5, read).finished().ends_with(2, &[]))
    };
    assert_eq!([run(&[0]), run(&[]), run(&[0, 1])], [[0, 1, 0], [0; 3], [0; 3]]);
}

#[test]
fn retention_excuses_no_more_records_without_offsets_than_it_has_deleted() {
    let sent = (0..5).fold(History::deleting(), |history, number| {
        let acknowledged = ClientEvent::SendAcknowledged { to: orders(), tag: tag(number), offset: None, safe: false };
        history.send(number, number, None).at(number, &acknowledged)
    });
    assert_eq!(sent.ends_with(1, &[4]).lost, Some(3));
}

#[test]
fn final_committed_read_shows_lost_torn_aborted_and_blocked_records() {
    let run = |end: fn(History) -> History, visible: &[u64], position| {
        let history = end(History::default().begin().write(&[None; 2])).committed_read(visible, position);
        let Outcomes { lost, torn, aborted_reads, unread, .. } = history.ends_with(0, &[0, 1]);
        [lost, torn, aborted_reads, unread].map(Option::unwrap)
    };
    let abort = |history: History| history.act(9, TransactionAction::AbortInvoked);
    let unknown = |history: History| history.act(9, TransactionAction::CommitInvoked);
    assert_eq!([run(History::commit, &[0, 1], 3), run(abort, &[], 3)], [[0; 4]; 2]);
    assert_eq!([run(unknown, &[0, 1], 3), run(unknown, &[], 3)], [[0; 4]; 2]);
    assert_eq!([run(History::commit, &[], 3), run(History::commit, &[1], 3)], [[2, 0, 0, 0], [1, 1, 0, 0]]);
    assert_eq!([run(unknown, &[1], 3), run(abort, &[0, 1], 3)], [[0, 1, 0, 0], [0, 0, 2, 0]]);
    assert_eq!([run(|open| open, &[0], 3), run(History::commit, &[], 0)], [[0, 1, 1, 0], [0, 0, 0, 2]]);
}

#[test]
fn transaction_is_torn_when_its_offsets_are_missing_after_the_commit() {
    let torn = |fetched| {
        let offsets = [(orders().name(), Offset(5))].into();
        let history = History::default().begin().act(0, TransactionAction::OffsetsSent { group: "g".into(), offsets });
        let history = history.commit().act(9, TransactionAction::OffsetFetchInvoked { group: "g".into() });
        let offsets = [(orders().name(), Some((Offset(fetched), String::new())))].into();
        history.act(9, TransactionAction::OffsetsFetched { offsets }).finish().torn
    };
    assert_eq!([torn(5), torn(4)], [Some(0), Some(1)]);
}

#[test]
fn compaction_excuses_no_more_records_without_offsets_than_the_log_has_had() {
    let history = History { removal: TopicRemoval { deletes: false, compacts: true }, ..History::default() };
    let sent = (0..5).fold(history, |history, number| {
        let acknowledged = ClientEvent::SendAcknowledged { to: orders(), tag: tag(number), offset: None, safe: false };
        history.send(number, number, Some(7)).at(number, &acknowledged)
    });
    assert_eq!(sent.ends_with(1, &[4]).lost, Some(3));
}

#[test]
fn copy_that_a_consumer_received_is_a_duplicate_even_after_its_deletion() {
    let history = History::deleting().start(2, true).write(&[None]).reads(1, &[0]).poll(2, 2, 1, tag(0));
    assert_eq!(history.finished().ends_with(2, &[]).duplicated, Some(1));
}

#[test]
fn read_outage_includes_the_wait_for_records_that_expire() {
    let history = History::deleting().start(2, true).write(&[None]).send(9_000, 1, None).acknowledge(9_000, 1);
    assert_eq!(history.reads(9_000, &[1]).finished().ends_with(1, &[1]).read_outage_ms, Some(9_000));
}

#[test]
fn share_group_has_a_harm_for_each_record_that_it_has_not_processed() {
    use ShareAction::{DeadLetterRead, Delivered, Failed, Processed};
    let of = |number: u64, delivery_count| {
        let offset = Offset(number as i64);
        let tag = Some(tag(number));
        ShareDelivery { from: orders(), offset, tag, delivery_count, broker: BrokerId(1), is_read_committed: false }
    };
    let group = |action| ReaderEvent { application: Application::Group("g".into()), action };
    let started = ReaderAction::Started { process: 2, topic: "orders".into(), starts_at_beginning: true };
    let mut history = History::default().at(0, &group(started.clone())).write(&[None; 6]);
    // Record 0 is poison, 1 is given up beside it, 3 never arrives, and the processed 5 does not pass 4.
    let deliveries = [of(0, 1), of(1, 1), of(0, 2), of(2, 2), of(4, 1), of(5, 1)].map(Delivered);
    let results = [Failed(of(0, 2)), Processed(of(5, 1)), DeadLetterRead(orders().name(), Offset(2), None)];
    for action in deliveries.into_iter().chain(results) {
        history = history.at(9, &ShareClientEvent { group: "g".into(), member_id: "m".into(), action });
    }
    let history = history.at(10, &group(ReaderAction::Reached([(orders().name(), Offset(4))].into())));
    let all = history.at(10, &group(ReaderAction::Finished)).ends_with(0, &[0, 1, 2, 3, 4, 5]);
    assert_eq!([all.given_up, all.dead_lettered, all.skipped, all.unread, all.redelivered], [2, 1, 1, 1, 2].map(Some));

    // The wait for a record counts, although the group then gives it up.
    let failed = ShareClientEvent { group: "g".into(), member_id: "m".into(), action: Failed(of(0, 1)) };
    let history = History::default().at(0, &group(started)).write(&[None]).at(900, &failed);
    let history = history.at(5_000, &group(ReaderAction::Reached([(orders().name(), Offset(1))].into())));
    assert_eq!(history.ends_with(0, &[0]).read_outage_ms, Some(900));
}
