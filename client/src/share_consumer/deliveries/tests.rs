//! Tests of acquisitions and acknowledgements, with scripted responses.

use super::*;
use crate::share_consumer::messages::topic_partition;
use AcknowledgeType::{Accept, Gap, Reject, Release, Renew};
use bytes::BytesMut;
use protocol::compression::Compression;
use protocol::ids::{LeaderEpoch, ProducerEpoch, ProducerId, Sequence, WallMillis};
use protocol::messages::ShareFetchResponse;
use protocol::messages::share_fetch_response::{AcquiredRecords, PartitionData, ShareFetchableTopicResponse};
use protocol::record_batch::{BatchBuilder, patch};

const LEADER: BrokerId = BrokerId(1);
const NEVER: MonotonicMillis = MonotonicMillis(u64::MAX);

fn tp(index: i32) -> TopicPartition {
    topic_partition(uuid::Uuid::from_u128(7), index)
}

fn error(code: ErrorCode) -> ClientError {
    ClientError::Broker { code, message: None }
}

/// Returns a batch with the offsets 10 to 13.
fn batch() -> BytesMut {
    let mut builder = BatchBuilder::new(Compression::None);
    for _ in 0..4 {
        builder.push(WallMillis(0), None, Some(b"job".as_slice()), &[]);
    }
    let mut bytes = BytesMut::from(&builder.finish(ProducerId::NONE, ProducerEpoch(0), Sequence(0))[..]);
    patch(&mut bytes, Offset(10), LeaderEpoch(0));
    bytes
}

struct Fixture {
    deliveries: Deliveries,
    routes: Routes,
    now: MonotonicMillis,
}

impl Fixture {
    /// Returns a consumer whose first fetch is in flight.
    fn new(acknowledgement_mode: AcknowledgementMode) -> Self {
        let deliveries =
            Deliveries::new(ShareConsumerOptions { acknowledgement_mode, ..ShareConsumerOptions::new("g") });
        let mut fixture = Self { deliveries, routes: Routes::default(), now: MonotonicMillis(0) };
        fixture.lead(0, LEADER);
        assert!(fixture.poll().is_empty());
        assert_eq!(fixture.send(), ("fetch", 0, vec![]));
        fixture
    }

    /// Returns a consumer that has polled the offsets 10 and 11.
    fn holding(mode: AcknowledgementMode) -> (Self, Vec<ShareRecord>) {
        let mut fixture = Self::new(mode);
        fixture.deliver(batch(), &[(10, 11)]);
        let records = fixture.poll();
        (fixture, records)
    }

    fn lead(&mut self, index: i32, broker: BrokerId) {
        self.routes.leaders.insert(tp(index), (PartitionName::new("t", tp(index).partition), broker));
        self.routes.connected.insert(broker);
    }

    fn poll(&mut self) -> Vec<ShareRecord> {
        self.deliveries.poll().unwrap()
    }

    /// Plans after every backoff has ended.
    fn plan(&mut self) -> Vec<(BrokerId, ShareRequest)> {
        self.now = self.now.plus(2000);
        self.deliveries.plan(&self.routes, self.now)
    }

    /// Returns the API, the session epoch and the acknowledgements of the only request.
    fn send(&mut self) -> (&'static str, i32, Vec<(i64, i64, AcknowledgeType)>) {
        let [(_, request)] = <[_; 1]>::try_from(self.plan()).unwrap();
        let ranges = request.acknowledgements.iter().flat_map(|it| it.ranges());
        let api = if request.fetch.is_some() { "fetch" } else { "acknowledge" };
        (api, request.session_epoch, ranges.map(|it| (it.first.0, it.last.0, it.kind)).collect())
    }

    fn deliver(&mut self, bytes: BytesMut, acquired: &[(i64, i64)]) {
        let range = |it: &(i64, i64)| AcquiredRecords::default().with_first_offset(it.0).with_last_offset(it.1);
        let data = PartitionData::default()
            .with_records(Some(bytes.freeze()))
            .with_acquired_records(acquired.iter().map(range).collect());
        let topic = ShareFetchableTopicResponse::default().with_topic_id(tp(0).topic_id.0).with_partitions(vec![data]);
        let partitions = Partitions::from([(tp(0), PartitionName::new("t", tp(0).partition))]);
        let response = ShareFetchResponse::default().with_responses(vec![topic]);
        let response = ShareResponse::from_fetch(&response, LEADER, &partitions, &self.deliveries.options.consumer);
        self.deliveries.on_response(LEADER, response, self.now, 0);
    }

    fn respond(&mut self, code: ErrorCode) {
        let acknowledged = SortedMap::from([(tp(0), ClientError::check(code.code(), None))]);
        self.deliveries.on_response(
            LEADER,
            Ok(ShareResponse { acknowledged, ..ShareResponse::default() }),
            self.now,
            0,
        );
    }

    fn outcomes(&mut self) -> Vec<AcknowledgementOutcome> {
        self.deliveries.take_results().into_iter().map(|result| result.outcome).collect()
    }
}

#[test]
fn poll_accepts_previous_records_in_next_fetch_when_implicit() {
    let (mut fixture, _) = Fixture::holding(AcknowledgementMode::Implicit);
    assert!(fixture.plan().is_empty());
    fixture.poll();
    assert_eq!(fixture.send(), ("fetch", 1, vec![(10, 11, Accept)]));
    fixture.respond(ErrorCode::None);
    assert_eq!(fixture.outcomes(), [AcknowledgementOutcome::Confirmed]);
}

#[test]
fn poll_returns_only_acquired_records_and_acknowledges_gaps() {
    let mut fixture = Fixture::new(AcknowledgementMode::Implicit);
    fixture.deliver(batch(), &[(13, 1 << 40), (8, 10)]);
    assert_eq!(Vec::from_iter(fixture.poll().iter().map(|it| it.record.offset.0)), [10, 13]);
    assert_eq!(fixture.send(), ("acknowledge", 1, vec![(8, 9, Gap), (14, 1 << 40, Gap)]));
}

#[test]
fn consumer_releases_records_of_corrupt_batch() {
    let mut fixture = Fixture::new(AcknowledgementMode::Implicit);
    let mut bytes = batch();
    *bytes.last_mut().unwrap() ^= 1;
    fixture.deliver(bytes, &[(10, 13)]);
    assert!(matches!(fixture.deliveries.poll(), Err(ShareConsumerError::CorruptBatch { .. })));
    assert_eq!(fixture.send().2, [(10, 13, Release)]);
}

#[test]
fn commit_is_refused_only_when_no_attempt_can_have_been_stored() {
    use AcknowledgementOutcome::{Confirmed, Refused, Unknown};
    use ErrorCode::{CoordinatorNotAvailable, InvalidRecordState, NotLeaderOrFollower};
    for (codes, outcome) in [
        (vec![InvalidRecordState], Refused(error(InvalidRecordState))),
        (vec![NotLeaderOrFollower], Unknown(error(NotLeaderOrFollower))),
        (vec![CoordinatorNotAvailable, ErrorCode::None], Confirmed),
        (vec![CoordinatorNotAvailable, InvalidRecordState], Unknown(error(CoordinatorNotAvailable))),
    ] {
        let (mut fixture, _) = Fixture::holding(AcknowledgementMode::Implicit);
        fixture.deliveries.commit(NEVER);
        fixture.deliveries.await_results(Duration::ZERO);
        for (session_epoch, code) in (1..).zip(codes) {
            assert!(fixture.deliveries.is_awaiting());
            assert_eq!(fixture.send(), ("acknowledge", session_epoch, vec![(10, 11, Accept)]));
            fixture.respond(code);
        }
        assert!(!fixture.deliveries.is_awaiting());
        assert_eq!(fixture.deliveries.take_awaited()[0].outcome, outcome);
        assert_eq!(fixture.outcomes(), [outcome]);
    }
}

#[test]
fn acknowledgements_are_refused_unsent_after_disconnection_or_leader_change() {
    let (mut fixture, _) = Fixture::holding(AcknowledgementMode::Implicit);
    fixture.routes.connected.clear();
    assert!(fixture.plan().is_empty());
    fixture.lead(0, LEADER);
    fixture.poll();
    assert_eq!(fixture.send(), ("fetch", 0, vec![]));
    assert_eq!(fixture.outcomes(), [AcknowledgementOutcome::Refused(error(ErrorCode::ShareSessionNotFound))]);

    let (mut fixture, _) = Fixture::holding(AcknowledgementMode::Implicit);
    fixture.lead(0, BrokerId(2));
    fixture.deliveries.commit(NEVER);
    assert_eq!(fixture.send(), ("acknowledge", -1, vec![]));
    assert_eq!(fixture.outcomes(), [AcknowledgementOutcome::Refused(error(ErrorCode::NotLeaderOrFollower))]);
}

#[test]
fn poll_returns_renewed_record_until_renewal_fails() {
    let (mut fixture, records) = Fixture::holding(AcknowledgementMode::Explicit);
    fixture.deliveries.acknowledge(&records[0], Renew).unwrap();
    assert_eq!(fixture.deliveries.poll(), Err(ShareConsumerError::Unacknowledged));
    fixture.deliveries.acknowledge(&records[1], Reject).unwrap();
    assert!(fixture.poll().is_empty());
    assert_eq!(fixture.send(), ("acknowledge", 1, vec![(10, 10, Renew), (11, 11, Reject)]));
    fixture.respond(ErrorCode::None);
    assert_eq!(fixture.poll(), [ShareRecord { is_renewed: true, ..records[0].clone() }]);
    fixture.deliveries.acknowledge(&records[0], Renew).unwrap();
    fixture.poll();
    fixture.send();
    fixture.respond(ErrorCode::InvalidRecordState);
    assert!(fixture.poll().is_empty());
    assert!(matches!(fixture.deliveries.acknowledge(&records[0], Accept), Err(ShareConsumerError::NotHeld { .. })));
}

#[test]
fn close_sends_only_explicit_acknowledgements() {
    for mode in [AcknowledgementMode::Implicit, AcknowledgementMode::Explicit] {
        let (mut fixture, records) = Fixture::holding(mode);
        let accepted = fixture.deliveries.acknowledge(&records[1], Accept).ok().map(|()| (11, 11, Accept));
        assert_eq!(accepted.is_some(), mode == AcknowledgementMode::Explicit);
        fixture.deliveries.close();
        assert_eq!(fixture.send(), ("acknowledge", -1, Vec::from_iter(accepted)));
        fixture.respond(ErrorCode::None);
        assert!(fixture.deliveries.is_idle());
    }
}

#[test]
fn leaders_take_turns_with_record_limit() {
    let mut fixture = Fixture::new(AcknowledgementMode::Implicit);
    fixture.deliveries.options.acquire_mode = AcquireMode::RecordLimit;
    fixture.lead(1, BrokerId(2));
    assert!(fixture.plan().is_empty());
    fixture.respond(ErrorCode::None);
    assert_eq!(Vec::from_iter(fixture.plan().iter().map(|(broker, _)| broker.0)), [2]);
}
