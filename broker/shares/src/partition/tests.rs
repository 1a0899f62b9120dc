//! Tests of the delivery state: examples, and random operations against a model with one entry for each offset.

use super::*;
use AcquireMode::{BatchOptimized, RecordLimit};
use DeliveryState::{Acknowledged, Acquired, Archived, Archiving, Available};
use proptest::prelude::*;
use protocol::{
    compression::Compression,
    error_code::ErrorCode,
    ids::{ProducerEpoch, ProducerId, Sequence, WallMillis},
    record_batch::{BatchBuilder, BatchHeader},
    share::AcknowledgeType,
};

const CONFIG: DeliveryConfig = DeliveryConfig {
    lock_duration_ms: 10,
    delivery_count_limit: 5,
    record_locks_max: 20,
    allows_renewal: true,
    has_dead_letter_topic: true,
};
const MEMBERS: [&str; 2] = ["a", "b"];
const LOG_END: usize = 64;

/// Batches of four offsets. The seventh is compacted away, and the ninth is aborted.
fn log() -> Vec<LogBatch> {
    let batch = |at: i64| LogBatch { offsets: Offset(4 * at)..Offset(4 * at + 4), is_deliverable: at != 8 };
    (0..LOG_END as i64 / 4).filter(|at| *at != 6).map(batch).collect()
}

fn fetch(state: &mut SharePartitionState, member: &str, mode: AcquireMode, records_max: i64, now: u64) -> Acquisition {
    let Some(wanted) = state.offsets_to_fetch(records_max) else { return Acquisition::default() };
    let batches: Vec<_> = log().into_iter().filter(|batch| batch.offsets.end > wanted.start).collect();
    let limits = AcquireLimits { mode, records_max, room: i64::MAX, batch_size: 8 };
    state.acquire(&member.into(), wanted.start, &batches, limits, MonotonicMillis(now))
}

fn lend(state: &mut SharePartitionState, mode: AcquireMode, records_max: i64) -> Vec<(i64, i64, i16)> {
    let acquired = fetch(state, "a", mode, records_max, 0).acquired;
    acquired.iter().map(|batch| (batch.first_offset.0, batch.last_offset.0, batch.delivery_count)).collect()
}

fn indexes(batch: &StateBatch) -> Range<usize> {
    batch.first_offset.0 as usize..batch.last_offset.0 as usize + 1
}

#[test]
fn fetch_finishes_a_batch_only_when_batch_optimized() {
    let mut state = SharePartitionState::load(CONFIG, Offset(1), &[]);
    assert_eq!(lend(&mut state, RecordLimit, 4), [(1, 4, 1)]);
    assert_eq!(lend(&mut state, BatchOptimized, 1), [(5, 7, 1)]);
    assert_eq!(lend(&mut state, BatchOptimized, 100), [(8, 15, 1), (16, 23, 1)]);
    assert_eq!(state.offsets_to_fetch(1), None, "the limit on locks is reached");
}

#[test]
fn deliveries_shrink_until_one_record_is_given_up() {
    let mut state = SharePartitionState::load(CONFIG, Offset(0), &[]);
    for (count, last) in (1..).zip([7, 7, 7, 3, 0]) {
        assert_eq!(lend(&mut state, BatchOptimized, 8), [(0, last, count)]);
        state.release("a");
        state.start_write();
        state.complete_write();
    }
    let letters: Vec<_> = state.dead_letters().map(|letters| (indexes(&letters.batch), letters.is_rejected)).collect();
    assert_eq!(letters, [(0..1, false)]);
}

#[test]
fn deliveries_do_not_shrink_when_the_limit_is_two() {
    let mut state = SharePartitionState::load(DeliveryConfig { delivery_count_limit: 2, ..CONFIG }, Offset(0), &[]);
    for count in [1, 2] {
        assert_eq!(lend(&mut state, BatchOptimized, 8), [(0, 7, count)]);
        state.release("a");
        state.start_write();
        state.complete_write();
    }
}

#[test]
fn fetch_ends_within_a_batch_when_the_member_has_no_more_room() {
    let mut state = SharePartitionState::load(CONFIG, Offset(0), &[]);
    let limits = AcquireLimits { mode: BatchOptimized, records_max: 100, room: 6, batch_size: 8 };
    state.acquire(&"a".into(), Offset(0), &log(), limits, MonotonicMillis(0));
    assert_eq!(MEMBERS.map(|member| state.held_by(member)), [6, 0]);
}

#[test]
fn start_offset_at_the_largest_offset_does_not_overflow() {
    for start in [i64::MAX - 1, i64::MAX] {
        assert_eq!(lend(&mut SharePartitionState::load(CONFIG, Offset(start), &[]), RecordLimit, 9), []);
    }
}

#[test]
fn malformed_acknowledgements_are_invalid() {
    let cases: [(i64, i64, &[i8]); 7] =
        [(3, 2, &[1]), (1, 2, &[1]), (2, 2, &[]), (2, 4, &[1, 1]), (2, 2, &[5]), (2, 2, &[4]), (2, i64::MAX, &[1])];
    for (first, last, types) in cases {
        let mut acknowledgements = Acknowledgements::default();
        acknowledgements.push(Offset(0), Offset(1), &[1], false).unwrap();
        assert_eq!(acknowledgements.push(Offset(first), Offset(last), types, false), Err(ErrorCode::InvalidRequest));
    }
}

#[test]
fn aborted_batches_end_at_the_marker_of_their_producer() {
    let header = |(offset, (producer, is_marker)): (i64, (i64, bool))| {
        let mut builder = BatchBuilder::new(Compression::None).transactional();
        builder.push(WallMillis(0), None, Some(b"job"), &[]);
        let header = BatchHeader::parse(&builder.finish(ProducerId(producer), ProducerEpoch(0), Sequence(0))).unwrap();
        BatchHeader {
            base_offset: Offset(offset),
            attributes: header.attributes | (i16::from(is_marker) << 5),
            ..header
        }
    };
    let batches = [(1, false), (1, true), (1, false), (2, false), (2, true), (1, false), (1, true), (1, false)];
    let headers: Vec<_> = (0..).zip(batches).map(header).collect();
    let batches = LogBatch::of_headers(&headers, vec![(ProducerId(1), Offset(2))]);
    let delivered: Vec<_> = batches.iter().filter(|it| it.is_deliverable).map(|it| it.offsets.start.0).collect();
    assert_eq!(delivered, [0, 3, 7]);
}

#[derive(Clone, Debug)]
enum Operation {
    Fetch {
        member: usize,
        is_strict: bool,
        records_max: i64,
    },
    Acknowledge {
        member: usize,
        above_start: usize,
        types: Vec<i8>,
    },
    Wait(u64),
    Close(usize),
    /// Starts a write, or completes the one in flight.
    Write,
    DeadLetter,
    DeleteRecords(usize),
    Failover {
        does_write_land: bool,
    },
}

fn operation() -> impl Strategy<Value = Operation> {
    prop_oneof![
        5 => (0..2usize, any::<bool>(), 1..12i64)
            .prop_map(|(member, is_strict, records_max)| Operation::Fetch { member, is_strict, records_max }),
        9 => (0..2usize, 0..12usize, proptest::collection::vec(0..5i8, 1..4))
            .prop_map(|(member, above_start, types)| Operation::Acknowledge { member, above_start, types }),
        2 => (1..8u64).prop_map(Operation::Wait),
        1 => (0..2usize).prop_map(Operation::Close),
        7 => Just(Operation::Write),
        2 => Just(Operation::DeadLetter),
        1 => (0..30usize).prop_map(Operation::DeleteRecords),
        1 => any::<bool>().prop_map(|does_write_land| Operation::Failover { does_write_land }),
    ]
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct ModelRecord {
    state: DeliveryState,
    count: i16,
    lock: Option<(usize, u64)>,
    durability: Durability,
}

const UNDELIVERED: ModelRecord = ModelRecord { state: Available, count: 0, lock: None, durability: Durability::Stored };

impl ModelRecord {
    fn is(&self, state: DeliveryState) -> bool {
        self.state == state && self.durability == Durability::Stored
    }

    fn set(&mut self, state: DeliveryState) {
        let state = if state == Available && self.count == CONFIG.delivery_count_limit { Archiving } else { state };
        *self = Self { state, count: self.count, lock: None, durability: Durability::Queued };
    }
}

struct Model {
    state: SharePartitionState,
    records: [ModelRecord; LOG_END + 16],
    /// What the share coordinator has, from the writes alone.
    stored: [ModelRecord; LOG_END + 16],
    start: usize,
    write: Option<StateWrite>,
    now: u64,
}

impl Model {
    fn set_where(&mut self, state: DeliveryState, condition: impl Fn(usize, &ModelRecord) -> bool) {
        self.records.iter_mut().enumerate().filter(|(at, it)| condition(*at, it)).for_each(|(_, it)| it.set(state));
    }

    fn apply(&mut self, operation: Operation) {
        match operation {
            Operation::Fetch { member, is_strict, records_max } => self.fetch(member, is_strict, records_max),
            Operation::Acknowledge { member, above_start, types } => {
                self.acknowledge(member, (self.start + above_start).saturating_sub(1), &types);
            }
            Operation::Wait(millis) => {
                let now = self.now + millis;
                self.now = now;
                self.state.expire(MonotonicMillis(now));
                self.set_where(Available, |_, record| record.lock.is_some_and(|(_, deadline)| deadline <= now));
            }
            Operation::Close(member) => {
                self.state.release(MEMBERS[member]);
                self.set_where(Available, |_, record| record.lock.is_some_and(|(holder, _)| holder == member));
            }
            Operation::Write => self.write(),
            Operation::DeadLetter => {
                for letters in self.state.dead_letters().collect::<Vec<_>>() {
                    self.state.complete_dead_letters(&letters);
                }
                self.set_where(Archived, |_, record| record.is(Archiving));
            }
            Operation::DeleteRecords(below) => {
                self.state.archive_deleted(Offset(below as i64));
                self.set_where(Archived, |at, record| at < below && record.is(Available));
            }
            Operation::Failover { does_write_land } => self.fail_over(does_write_land),
        }
        self.compare();
    }

    fn fetch(&mut self, member: usize, is_strict: bool, records_max: i64) {
        let mode = if is_strict { RecordLimit } else { BatchOptimized };
        let Acquisition { acquired, archived } = fetch(&mut self.state, MEMBERS[member], mode, records_max, self.now);
        let has_record = |at: usize| ![6, 8].contains(&(at / 4));
        for at in archived.iter().flat_map(indexes) {
            assert!(!has_record(at) && self.records[at].is(Available));
            self.records[at].set(Archived);
        }
        let available: Vec<_> = (self.start..LOG_END).filter(|at| self.records[*at].is(Available)).collect();
        let lent: Vec<_> = acquired.iter().flat_map(indexes).collect();
        assert!(available.starts_with(&lent) && lent.iter().all(|at| has_record(*at)), "{lent:?} of {available:?}");
        assert!(lent.len() as i64 <= records_max + if is_strict { 0 } else { 3 });
        let limit = self.start + CONFIG.record_locks_max as usize;
        assert!(lent.last().map_or(available.iter().all(|at| *at >= limit), |last| *last < limit + 3));
        for batch in &acquired {
            assert!(batch.delivery_count < CONFIG.delivery_count_limit || lent.len() == 1);
            for record in &mut self.records[indexes(batch)] {
                let lock = Some((member, self.now + CONFIG.lock_duration_ms));
                *record = ModelRecord { state: Acquired, count: record.count + 1, lock, ..*record };
                assert_eq!(record.count, batch.delivery_count);
            }
        }
    }

    fn acknowledge(&mut self, member: usize, first: usize, types: &[i8]) {
        let mut acknowledgements = Acknowledgements::default();
        let end = first + types.len();
        acknowledgements.push(Offset(first as i64), Offset(end as i64 - 1), types, true).unwrap();
        let result = self.state.acknowledge(&MEMBERS[member].into(), &acknowledgements, MonotonicMillis(self.now));
        let offsets = first.max(self.start)..end;
        let is_holder = offsets.clone().all(|at| self.records[at].lock.is_some_and(|(holder, _)| holder == member));
        assert_eq!(result.is_ok(), is_holder);
        for at in offsets.filter(|_| is_holder) {
            let record = &mut self.records[at];
            match AcknowledgeType::from_code(types[at - first]).unwrap() {
                AcknowledgeType::Gap => record.set(Archived),
                AcknowledgeType::Accept => record.set(Acknowledged),
                AcknowledgeType::Release => record.set(Available),
                AcknowledgeType::Reject => record.set(Archiving),
                AcknowledgeType::Renew => record.lock = Some((member, self.now + CONFIG.lock_duration_ms)),
            }
        }
    }

    fn write(&mut self) {
        let Some(write) = self.write.take() else {
            self.write = Some(self.state.start_write());
            let queued = self.records.iter_mut().filter(|record| record.durability == Durability::Queued);
            return queued.for_each(|record| record.durability = Durability::Writing);
        };
        self.state.complete_write();
        self.start = write.start_offset.0 as usize;
        for batch in &write.batches {
            let record = ModelRecord { state: batch.state, count: batch.delivery_count, ..UNDELIVERED };
            self.stored[indexes(batch)].fill(record);
        }
        let written = self.records.iter_mut().filter(|record| record.durability == Durability::Writing);
        written.for_each(|record| record.durability = Durability::Stored);
    }

    fn fail_over(&mut self, does_write_land: bool) {
        if does_write_land && self.write.is_some() {
            self.write();
        }
        let batch = |at: usize| {
            let offset = Offset(at as i64);
            let ModelRecord { state, count, .. } = self.stored[at];
            StateBatch { first_offset: offset, last_offset: offset, state, delivery_count: count }
        };
        let batches: Vec<_> = (self.start..LOG_END).filter(|at| self.stored[*at] != UNDELIVERED).map(batch).collect();
        (self.state, self.write) = (SharePartitionState::load(CONFIG, Offset(self.start as i64), &batches), None);
        self.records[self.start..].copy_from_slice(&self.stored[self.start..]);
    }

    fn compare(&self) {
        let unfinished = self.records.iter().position(|record| !record.is(Acknowledged) && !record.is(Archived));
        assert_eq!((self.state.start_offset().0 as usize, unfinished), (self.start, Some(self.start)));
        let mut actual = [UNDELIVERED; LOG_END + 16];
        for span in self.state.window.spans() {
            let RecordStatus { state, delivery_count: count, durability, .. } = span.status;
            let lock = span.status.lock.as_ref().map(|lock| (usize::from(&*lock.member_id == "b"), lock.deadline.0));
            actual[indexes(&span.batch())].fill(ModelRecord { state, count, lock, durability });
        }
        assert_eq!(actual[self.start..], self.records[self.start..]);
        for (record, stored) in self.records.iter().zip(&self.stored).skip(self.start) {
            assert!(record == stored || record.state == Acquired || record.durability != Durability::Stored);
        }
        assert!(!self.state.is_at_rest() || self.records[self.start..] == self.stored[self.start..]);
        let next_expiry = self.records.iter().filter_map(|record| Some(MonotonicMillis(record.lock?.1))).min();
        assert_eq!(self.state.next_expiry(), next_expiry);
    }
}

proptest! {
    #[test]
    fn state_matches_a_model_of_single_offsets(operations in proptest::collection::vec(operation(), 0..200)) {
        let state = SharePartitionState::load(CONFIG, Offset(0), &[]);
        let records = [UNDELIVERED; LOG_END + 16];
        let mut model = Model { state, records, stored: records, start: 0, write: None, now: 0 };
        operations.into_iter().for_each(|operation| model.apply(operation));
    }
}
