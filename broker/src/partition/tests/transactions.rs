//! Tests of verification guards, tentative sequences and repeated markers on the leader.

use super::*;
use crate::partition::replica::transactions::{TransactionMarker, VerificationGuard};
use protocol::ids::CoordinatorEpoch;
use protocol::transaction::{ProducerIdAndEpoch, TransactionResult, TransactionVersion};

const PRODUCER: ProducerIdAndEpoch = ProducerIdAndEpoch { id: ProducerId(7), epoch: ProducerEpoch(0) };
const UNVERIFIED: Result<i64, ErrorCode> = Err(ErrorCode::InvalidTxnState);

fn batch(sequence: i32) -> (Vec<u8>, BatchHeader) {
    let mut builder = BatchBuilder::new(Compression::None).transactional();
    builder.push(WallMillis(0), None, Some(b"value"), &[]);
    let batch = builder.finish(PRODUCER.id, PRODUCER.epoch, Sequence(sequence)).to_vec();
    let header = BatchHeader::parse(&batch).unwrap();
    (batch, header)
}

fn marker(coordinator_epoch: i32, decided_at: i64) -> TransactionMarker {
    TransactionMarker {
        producer: PRODUCER,
        result: TransactionResult::Commit,
        coordinator_epoch: CoordinatorEpoch(coordinator_epoch),
        version: TransactionVersion::V0,
        decided_at: Some(Offset(decided_at)),
    }
}

impl Fixture {
    fn guard(&self) -> VerificationGuard {
        self.partition.locked().start_verification(PRODUCER).unwrap()
    }

    /// Appends a transactional batch of one record, and returns its offset.
    fn produce(&self, sequence: i32, guard: Option<&VerificationGuard>) -> Result<i64, ErrorCode> {
        let (mut batch, header) = batch(sequence);
        let appended =
            self.partition.locked().append_transactional(&mut batch, header, Acks::All, TransactionVersion::V0, guard);
        appended.map(|appended| appended.base_offset.0).map_err(|error| error.error_code())
    }

    /// Writes a marker, and returns whether the leader appended it.
    fn end(&self, leader_epoch: i32, marker: TransactionMarker) -> Result<bool, ErrorCode> {
        let appended = self.partition.locked().append_marker(LeaderEpoch(leader_epoch), &marker);
        appended.map(|appended| !appended.duplicate).map_err(|error| error.error_code())
    }
}

#[test]
fn only_first_batch_of_transaction_needs_guard() {
    run(|| async {
        let fixture = Fixture::leading(&[1]).await;
        assert_eq!(fixture.produce(0, None), UNVERIFIED);
        assert_eq!(fixture.produce(0, Some(&fixture.guard())), Ok(0));
        assert_eq!(fixture.produce(1, None), Ok(1));
        assert!(fixture.guard().is_open());
        assert_eq!(fixture.end(0, marker(0, 1)), Ok(true));
        assert_eq!(fixture.produce(2, None), UNVERIFIED);
        assert_eq!(fixture.produce(1, None), Ok(1), "a duplicate is acknowledged after the marker");
        assert_eq!(fixture.guard().coordinator_epoch(), Some(CoordinatorEpoch(0)));
    });
}

#[test]
fn marker_invalidates_guard_even_if_next_verification_has_started() {
    run(|| async {
        let fixture = Fixture::leading(&[1]).await;
        let stale = fixture.guard();
        assert_eq!(fixture.end(0, marker(0, 1)), Ok(true));
        let fresh = fixture.guard();
        assert_eq!(fixture.produce(0, Some(&stale)), UNVERIFIED);
        let (mut bytes, header) = batch(0);
        let rejected = fixture.partition.locked().append_verified_in_epoch(LeaderEpoch(0), &mut bytes, header, &stale);
        assert_eq!(rejected.unwrap_err().error_code(), ErrorCode::InvalidTxnState);
        drop(stale);
        assert_eq!(fixture.produce(0, Some(&fresh)), Ok(1));
    });
}

#[test]
fn new_leader_epoch_rejects_earlier_guards_and_markers() {
    run(|| async {
        let fixture = Fixture::leading(&[1]).await;
        let guard = fixture.guard();
        fixture.elect(2, 2, &[1]).finish().await;
        assert_eq!(fixture.produce(0, Some(&guard)), Err(ErrorCode::NotLeaderOrFollower));
        assert_eq!(fixture.end(0, marker(0, 1)), Err(ErrorCode::NotLeaderOrFollower));
        assert_eq!(fixture.end(2, marker(0, 1)), Ok(true));
    });
}

#[test]
fn fenced_producer_is_rejected_without_verification() {
    run(|| async {
        let fixture = Fixture::leading(&[1]).await;
        let producer = ProducerIdAndEpoch { epoch: ProducerEpoch(1), ..PRODUCER };
        assert_eq!(fixture.end(0, TransactionMarker { producer, ..marker(0, 1) }), Ok(true));
        assert_eq!(fixture.produce(0, None), Err(ErrorCode::InvalidProducerEpoch));
    });
}

#[test]
fn pipelined_batch_does_not_overtake_retry_of_producer_without_state() {
    run(|| async {
        let fixture = Fixture::leading(&[1]).await;
        fixture.append(Acks::Leader).unwrap();
        fixture.partition.locked().expect_retry(&batch(10).1);
        assert_eq!(fixture.produce(11, Some(&fixture.guard())), Err(ErrorCode::OutOfOrderSequenceNumber));
        assert_eq!(fixture.produce(10, Some(&fixture.guard())), Ok(1));
        assert_eq!(fixture.produce(11, None), Ok(2));
    });
}

#[test]
fn leader_reports_small_isr_first_when_idempotent_batch_overtakes_retry() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        fixture.append(Acks::Leader).unwrap();
        fixture.partition.expect_retry_after_stall(&batch(10).1);

        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(WallMillis(0), None, Some(b"value"), &[]);
        let mut bytes = builder.finish(PRODUCER.id, PRODUCER.epoch, Sequence(11)).to_vec();
        let header = BatchHeader::parse(&bytes).unwrap();
        let mut rejection = || {
            let appended = fixture.partition.locked().append_as_leader(&mut bytes, &[header], Acks::All);
            appended.unwrap_err().error_code()
        };

        assert_eq!(rejection(), ErrorCode::OutOfOrderSequenceNumber);
        assert!(matches!(fixture.update(1, 0, 1, &[1]), UpdateResult::StillLeader));
        assert_eq!(rejection(), ErrorCode::NotEnoughReplicas);
    });
}

#[test]
fn late_marker_does_not_end_next_transaction() {
    run(|| async {
        let fixture = Fixture::leading(&[1]).await;
        for (sequence, decided_at) in [(0, 10), (1, 20)] {
            fixture.produce(sequence, Some(&fixture.guard())).unwrap();
            assert_eq!(fixture.end(0, marker(3, decided_at)), Ok(true));
        }
        let guard = fixture.guard();
        assert_eq!(fixture.end(0, marker(3, 20)), Ok(false));
        assert_eq!(fixture.produce(2, Some(&guard)), Ok(4));
        assert_eq!([marker(3, 10), marker(3, 20), marker(2, 30)].map(|late| fixture.end(0, late)), [Ok(false); 3]);
        assert!(fixture.guard().is_open());
        assert_eq!(fixture.end(0, TransactionMarker { decided_at: None, ..marker(3, 0) }), Ok(true));
        assert!(!fixture.guard().is_open());
    });
}

#[test]
fn repeated_marker_is_acknowledged_only_when_first_is_committed() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        assert_eq!(fixture.end(0, marker(0, 1)), Ok(true));
        let mut delayed =
            fixture.partition.locked().append_marker(LeaderEpoch(0), &marker(0, 1)).unwrap().delayed.unwrap();
        assert_eq!(delayed.wait().now_or_never(), None);
        fixture.fetch(2, 1);
        assert_eq!(delayed.wait().now_or_never(), Some(Ok(())));
        assert_eq!(fixture.partition.status().log_end_offset, Offset(1));
    });
}

#[test]
fn mirror_ends_transaction_without_marker() {
    run(|| async {
        let fixture = Fixture::leading(&[1]).await;
        let log = LogConfig { is_mirror: true, ..LogConfig::default() };
        let config = ReplicaConfig { log, min_insync_replicas: 1, throttled: ThrottledRoles::default() };
        fixture.partition.locked().set_config(config);
        let guard = fixture.guard();
        assert_eq!(fixture.produce(0, Some(&guard)), Err(ErrorCode::PolicyViolation));

        let ended = fixture.partition.locked().end_transaction(LeaderEpoch(0), &marker(0, 1));
        assert!(ended.unwrap().is_none());
        assert_eq!(fixture.partition.locked().mirrored_offsets(), Ok(Offset(0)..Offset(0)));

        fixture.configure(1, ThrottledRoles::default());
        assert_eq!(fixture.produce(0, Some(&guard)), UNVERIFIED);
    });
}
