//! Tests of the transaction state machine. Each passes responses by hand, and checks the requests and results.

use super::*;
use crate::CloseCause;
use crate::consumer::{Generation, MemberId, OffsetAndMetadata};
use TransactionOperation::{Abort, Commit, Init};
use TransactionRequest::{
    AddOffsetsToTxn, AddPartitionsToTxn, ApiVersions, DescribeTransactions, EndTxn, InitProducerId,
};
use TransactionResponse::{Description, Empty, Features};
use TransactionVersion::{V1, V2};
use protocol::ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId};

const NOW: MonotonicMillis = MonotonicMillis(0);
const TIMEOUT_MS: u64 = 1000;
const END_COMMIT: TransactionRequest = EndTxn(TransactionResult::Commit);
const END_ABORT: TransactionRequest = EndTxn(TransactionResult::Abort);

fn producer(id: i64, epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

fn granted(id: i64, epoch: i16) -> TransactionResponse {
    TransactionResponse::Producer(producer(id, epoch))
}

fn tp() -> PartitionName {
    PartitionName::new("orders", PartitionIndex(0))
}

fn add_partition() -> TransactionRequest {
    AddPartitionsToTxn([tp()].into())
}

fn broker(code: ErrorCode) -> ClientError {
    ClientError::Broker { code, message: None }
}

fn lost() -> ClientError {
    ClientError::Closed { address: "b1:9092".to_owned(), cause: CloseCause::Peer, sent: true }
}

fn misuse<T>(misuse: TransactionMisuse) -> Result<T, TransactionError> {
    Err(misuse.into())
}

impl TransactionManager {
    /// A manager with producer id 7 in epoch 0, in a cluster whose feature level is `version`.
    fn ready(version: TransactionVersion) -> Self {
        let mut manager = Self::new(TIMEOUT_MS, V2);
        manager.start(Init).unwrap();
        manager.accept(ApiVersions, Features { epoch: 10, level: version.level() });
        manager.accept(InitProducerId, granted(7, 0));
        assert_eq!(manager.result(Init), Ok(()));
        manager
    }

    /// A manager whose open transaction has a record that may be sent.
    fn writing(version: TransactionVersion) -> Self {
        let mut manager = Self::ready(version);
        manager.enqueue();
        if version == V1 {
            manager.accept(add_partition(), Empty);
        }
        assert!(manager.may_send_to(&tp()));
        manager
    }

    fn enqueue(&mut self) {
        self.begin(NOW).unwrap();
        let number = self.start_send().unwrap();
        self.add_record(number, &tp()).unwrap();
    }

    /// Queues offsets, and returns the request that commits them.
    fn queue_offsets(&mut self) -> TransactionRequest {
        let group = ConsumerGroupMetadata {
            group_id: Arc::from("g"),
            generation: Generation(3),
            member_id: MemberId::from("m"),
            instance_id: None,
        };
        let offsets = OffsetMap::from([(
            tp(),
            OffsetAndMetadata { offset: Offset(5), leader_epoch: None, metadata: String::new() },
        )]);
        self.add_offsets(&group, offsets.clone(), NOW).unwrap();
        TransactionRequest::TxnOffsetCommit(group, offsets)
    }

    #[track_caller]
    fn accept(&mut self, expected: TransactionRequest, response: TransactionResponse) {
        assert_eq!(self.next_request(BatchProgress::Complete).as_ref(), Some(&expected));
        self.on_response(expected, response);
    }

    #[track_caller]
    fn reject(&mut self, expected: TransactionRequest, error: ClientError) {
        assert_eq!(self.next_request(BatchProgress::Complete).as_ref(), Some(&expected));
        self.on_error(&expected, error, NOW);
    }

    /// Returns the result of an operation that must need no more requests.
    #[track_caller]
    fn result(&mut self, operation: TransactionOperation) -> Result<(), TransactionError> {
        assert_eq!(self.next_request(BatchProgress::Complete), None);
        self.take_result(operation).expect("the operation is complete")
    }
}

#[test]
fn manager_rejects_calls_out_of_order() {
    let mut manager = TransactionManager::new(TIMEOUT_MS, V2);
    assert_eq!(manager.begin(NOW), misuse(TransactionMisuse::NotInitialized));
    manager.start(Init).unwrap();
    assert_eq!(manager.begin(NOW), misuse(TransactionMisuse::Pending(Init)));
    let mut manager = TransactionManager::ready(V2);
    assert_eq!(manager.start(Init), misuse(TransactionMisuse::AlreadyInitialized));
    assert_eq!(manager.start(Commit), misuse(TransactionMisuse::NoTransaction));
    assert_eq!(manager.start(Abort), misuse(TransactionMisuse::NoTransaction));
    assert_eq!(manager.start_send().unwrap_err().code(), Some(ErrorCode::InvalidTxnState));
    manager.begin(NOW).unwrap();
    assert_eq!(manager.begin(NOW), misuse(TransactionMisuse::AlreadyOpen));
}

#[test]
fn empty_transaction_ends_without_request() {
    for (version, operation) in [(V1, Commit), (V1, Abort), (V2, Commit), (V2, Abort)] {
        let mut manager = TransactionManager::ready(version);
        manager.begin(NOW).unwrap();
        manager.start(operation).unwrap();
        assert_eq!(manager.result(operation), Ok(()));
    }
}

#[test]
fn tv1_commit_waits_for_partitions_offsets_and_batches() {
    let mut manager = TransactionManager::ready(V1);
    manager.enqueue();
    let commit_offsets = manager.queue_offsets();
    manager.queue_offsets();
    manager.start(Commit).unwrap();
    manager.reject(add_partition(), broker(ErrorCode::ConcurrentTransactions));
    assert!(!manager.may_send_to(&tp()));
    manager.accept(add_partition(), Empty);
    manager.accept(AddOffsetsToTxn(Arc::from("g")), Empty);
    manager.accept(commit_offsets, Empty);
    assert_eq!(manager.next_request(BatchProgress::Incomplete), None);
    manager.accept(END_COMMIT, Empty);
    assert_eq!(manager.result(Commit), Ok(()));
    assert_eq!(manager.identity(), TransactionIdentity { producer: producer(7, 0), version: V1 });
    assert!(!manager.may_send_to(&tp()), "the next transaction adds the partition again");
}

#[test]
fn tv2_commit_adds_nothing_and_adopts_returned_producer() {
    let mut manager = TransactionManager::writing(V2);
    let commit_offsets = manager.queue_offsets();
    manager.accept(commit_offsets, Empty);
    manager.start(Commit).unwrap();
    manager.accept(END_COMMIT, granted(8, 0));
    assert_eq!(manager.result(Commit), Ok(()));
    assert_eq!(manager.identity().producer, producer(8, 0));
}

#[test]
fn pending_commit_allows_only_another_commit() {
    let mut manager = TransactionManager::writing(V2);
    manager.start(Commit).unwrap();
    manager.reject(END_COMMIT, lost());
    assert_eq!(manager.take_result(Commit), None);
    assert_eq!(manager.start(Abort), misuse(TransactionMisuse::Pending(Commit)));
    manager.accept(END_COMMIT, granted(7, 1));
    assert_eq!(manager.begin(NOW), misuse(TransactionMisuse::Pending(Commit)), "the caller has not seen the result");
    manager.start(Commit).unwrap();
    assert_eq!(manager.result(Commit), Ok(()));
}

#[test]
fn failed_send_fails_commit_and_tv1_abort_bumps_epoch() {
    let mut manager = TransactionManager::writing(V1);
    manager.start(Commit).unwrap();
    manager.on_send_failed(&lost());
    assert_eq!(manager.result(Commit), Err(TransactionError::Abortable(lost())));
    assert_eq!(manager.start(Commit), Err(TransactionError::Abortable(lost())));
    manager.start(Abort).unwrap();
    assert_eq!(manager.next_request(BatchProgress::Incomplete), None);
    assert_eq!(manager.next_request(BatchProgress::NeedsEpochBump), Some(END_ABORT));
    manager.accept(END_ABORT, Empty);
    manager.accept(InitProducerId, granted(7, 1));
    assert_eq!(manager.result(Abort), Ok(()));
    assert_eq!(manager.failure(), None);
}

#[test]
fn tv1_abort_bumps_epoch_when_add_partitions_may_still_arrive() {
    let mut manager = TransactionManager::ready(V1);
    manager.enqueue();
    manager.reject(add_partition(), lost());
    manager.start(Abort).unwrap();
    manager.reject(END_ABORT, broker(ErrorCode::InvalidTxnState));
    manager.accept(InitProducerId, granted(7, 1));
    assert_eq!(manager.result(Abort), Ok(()));
}

#[test]
fn tv1_abort_is_fatal_when_coordinator_has_committed() {
    let mut manager = TransactionManager::writing(V1);
    manager.start(Abort).unwrap();
    manager.reject(END_ABORT, broker(ErrorCode::InvalidTxnState));
    assert_eq!(manager.result(Abort), Err(TransactionError::Fatal(broker(ErrorCode::InvalidTxnState))));
}

#[test]
fn commit_is_abortable_when_a_send_has_not_enqueued_its_record() {
    let mut manager = TransactionManager::writing(V2);
    manager.start_send().unwrap();
    assert!(matches!(manager.start(Commit), Err(TransactionError::Abortable(_))));
}

#[test]
fn record_does_not_join_later_transaction() {
    let mut manager = TransactionManager::ready(V2);
    manager.begin(NOW).unwrap();
    let number = manager.start_send().unwrap();
    manager.start(Abort).unwrap();
    assert_eq!(manager.result(Abort), Ok(()));
    manager.begin(NOW).unwrap();
    assert!(manager.add_record(number, &tp()).is_err());
    manager.on_enqueue_failed(number, &lost());
    assert_eq!(manager.failure(), None);
}

#[test]
fn offsets_fail_transaction_when_retries_outlast_its_timeout() {
    let mut manager = TransactionManager::writing(V2);
    let request = manager.queue_offsets();
    let unknown = broker(ErrorCode::UnknownTopicOrPartition);
    manager.reject(request.clone(), unknown.clone());
    assert_eq!(manager.offsets_result(1), None);
    manager.on_error(&request, unknown.clone(), NOW.plus(TIMEOUT_MS));
    assert_eq!(manager.offsets_result(1), Some(Err(TransactionError::Abortable(unknown))));
}

#[test]
fn fenced_producer_asks_for_epoch_only_without_sign_of_successor() {
    let cases = [
        (producer(7, 1), true, true),
        (producer(8, 0), false, true),
        (producer(7, 1), false, false),
        (producer(7, 2), true, false),
    ];
    for (producer, is_aborted, asks) in cases {
        let mut manager = TransactionManager::writing(V1);
        manager.start(Commit).unwrap();
        manager.reject(END_COMMIT, fenced());
        manager.reject(END_ABORT, fenced());
        manager.accept(DescribeTransactions, Description { producer, is_aborted });
        if asks {
            manager.reject(InitProducerId, broker(ErrorCode::InvalidProducerEpoch));
        }
        assert!(manager.result(Commit).unwrap_err().is_fenced());
        assert!(manager.begin(NOW).unwrap_err().is_fenced());
    }
}

#[test]
fn commit_in_doubt_is_abortable_only_when_coordinator_confirms_abort() {
    let in_doubt = |version, code| {
        let mut manager = TransactionManager::writing(version);
        manager.start(Commit).unwrap();
        manager.reject(END_COMMIT, broker(ErrorCode::NotCoordinator));
        manager.reject(END_COMMIT, broker(code));
        manager
    };
    let mut manager = in_doubt(V2, ErrorCode::InvalidTxnState);
    manager.accept(END_ABORT, granted(7, 1));
    assert_eq!(manager.result(Commit), Err(TransactionError::Abortable(broker(ErrorCode::InvalidTxnState))));
    manager.start(Abort).unwrap();
    assert_eq!(manager.result(Abort), Ok(()));
    for (version, code) in [(V1, ErrorCode::ProducerFenced), (V2, ErrorCode::InvalidProducerIdMapping)] {
        let mut manager = in_doubt(version, code);
        manager.reject(END_ABORT, broker(code));
        assert_eq!(manager.result(Commit), Err(TransactionError::Fatal(broker(code))));
    }
}

#[test]
fn tv1_commit_in_doubt_is_fatal_when_late_request_may_have_opened_another_transaction() {
    let mut manager = TransactionManager::ready(V1);
    manager.enqueue();
    manager.reject(add_partition(), lost());
    manager.accept(add_partition(), Empty);
    manager.start(Commit).unwrap();
    manager.reject(END_COMMIT, lost());
    manager.reject(END_COMMIT, broker(ErrorCode::UnknownProducerId));
    assert_eq!(manager.result(Commit), Err(TransactionError::Fatal(broker(ErrorCode::UnknownProducerId))));
    assert_eq!(manager.unanswered(), UnansweredRequests { writes: 1, commits: 1, ..UnansweredRequests::default() });
}

#[test]
fn tv1_abort_bumps_epoch_when_coordinator_returned_unknown_producer_id() {
    let unknown = broker(ErrorCode::UnknownProducerId);
    let mut adding = TransactionManager::ready(V1);
    adding.enqueue();
    adding.reject(add_partition(), unknown.clone());
    adding.start(Abort).unwrap();
    let mut committing = TransactionManager::writing(V1);
    committing.start(Commit).unwrap();
    committing.reject(END_COMMIT, unknown.clone());
    for manager in [&mut adding, &mut committing] {
        manager.accept(END_ABORT, Empty);
        manager.accept(InitProducerId, granted(7, 1));
    }
    assert_eq!(adding.result(Abort), Ok(()));
    assert_eq!(committing.result(Commit), Err(TransactionError::Abortable(unknown)));
}

#[test]
fn protocol_changes_with_epoch_bump_after_transaction() {
    let mut manager = TransactionManager::writing(V1);
    manager.on_features(Features { epoch: 12, level: 2 });
    manager.on_features(Features { epoch: 11, level: 1 });
    manager.start(Commit).unwrap();
    manager.accept(END_COMMIT, Empty);
    assert_eq!(manager.identity().version, V1);
    manager.accept(InitProducerId, granted(7, 1));
    assert_eq!(manager.result(Commit), Ok(()));
    assert_eq!(manager.identity(), TransactionIdentity { producer: producer(7, 1), version: V2 });
    assert_eq!(manager.begin(NOW.plus(FEATURES_AGE_MAX_MS)), Ok(true));
}

#[test]
fn acknowledged_commit_succeeds_when_following_epoch_bump_is_fenced() {
    let mut manager = TransactionManager::writing(V1);
    manager.on_features(Features { epoch: 12, level: 2 });
    manager.start(Commit).unwrap();
    manager.accept(END_COMMIT, Empty);
    manager.reject(InitProducerId, fenced());
    assert_eq!(manager.result(Commit), Ok(()));
    assert!(manager.begin(NOW).unwrap_err().is_fenced());
}

#[test]
fn producer_capped_at_tv1_never_reads_features() {
    let mut manager = TransactionManager::new(TIMEOUT_MS, V1);
    manager.start(Init).unwrap();
    manager.accept(InitProducerId, granted(7, 0));
    assert_eq!(manager.result(Init), Ok(()));
    assert_eq!(manager.begin(NOW), Ok(false));
    assert_eq!(manager.identity().version, V1);
}

#[test]
fn commit_is_abortable_when_late_offset_commit_could_replace_later_offset() {
    for (is_lost, later) in [(false, 6), (true, 5), (true, 6)] {
        let mut manager = TransactionManager::writing(V2);
        let first = manager.queue_offsets();
        if is_lost {
            manager.reject(first.clone(), lost());
        }
        manager.accept(first.clone(), Empty);
        let TransactionRequest::TxnOffsetCommit(group, mut offsets) = first else { unreachable!() };
        offsets.values_mut().for_each(|committed| committed.offset = Offset(later));
        manager.add_offsets(&group, offsets.clone(), NOW).unwrap();
        manager.accept(TransactionRequest::TxnOffsetCommit(group, offsets), Empty);
        let is_abortable = matches!(manager.start(Commit), Err(TransactionError::Abortable(_)));
        assert_eq!(is_abortable, is_lost && later != 5, "{is_lost} {later}");
    }
}

#[test]
fn tv1_commit_bumps_epoch_when_offset_commit_may_still_arrive() {
    let mut manager = TransactionManager::writing(V1);
    let offset_commit = manager.queue_offsets();
    manager.accept(AddOffsetsToTxn("g".into()), Empty);
    manager.reject(offset_commit.clone(), lost());
    manager.accept(offset_commit, Empty);
    manager.start(Commit).unwrap();
    manager.accept(END_COMMIT, Empty);
    manager.accept(InitProducerId, granted(7, 1));
    assert_eq!(manager.result(Commit), Ok(()));
}
