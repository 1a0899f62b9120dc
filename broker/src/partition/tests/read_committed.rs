//! Tests of `read_committed` fetches and offset lookups, on a follower that replicates a transaction.

use super::*;
use crate::partition::replica::replicating::LeaderData;
use protocol::ids::CoordinatorEpoch;
use protocol::record_batch::{EndTransactionMarker, patch};
use protocol::transaction::{ProducerIdAndEpoch, TransactionResult};

const PRODUCER: ProducerIdAndEpoch = ProducerIdAndEpoch { id: ProducerId(7), epoch: ProducerEpoch(0) };
const READER: FetchOrigin = FetchOrigin::Consumer { isolation: IsolationLevel::ReadCommitted, leader_only: false };

fn replicate(fixture: &Fixture, records: &[u8], high_watermark: i64) {
    let position = fixture.partition.locked().follower_position(LeaderEpoch(0)).unwrap();
    let data = LeaderData {
        records,
        high_watermark: Offset(high_watermark),
        offloaded_start: None,
        log_start_offset: Offset(0),
        compaction: Default::default(),
        sync_request: None,
        awaits_store: false,
    };
    assert!(fixture.partition.locked().append_as_follower(&position, &data).unwrap().is_current);
}

/// Returns a follower with a transactional record at offset 0, and its ABORT marker at the high watermark.
async fn follower() -> Fixture {
    let fixture = Fixture::new(2).await;
    fixture.update(1, 0, 0, &[1, 2]);
    let mut builder = BatchBuilder::new(Compression::None).transactional();
    builder.push(WallMillis(5), None, Some(b"value"), &[]);
    let marker = EndTransactionMarker { result: TransactionResult::Abort, coordinator_epoch: CoordinatorEpoch(0) };
    let batches = [builder.finish(PRODUCER.id, PRODUCER.epoch, Sequence(0)), marker.to_batch(PRODUCER, WallMillis(5))];
    for (offset, batch) in (0..).zip(batches) {
        let mut batch = batch.to_vec();
        patch(&mut batch, Offset(offset), LeaderEpoch(0));
        replicate(&fixture, &batch, 1);
    }
    fixture.renew_lease();
    fixture
}

#[test]
fn delayed_fetch_returns_aborted_transaction_once_marker_is_replicated() {
    run(|| async {
        let fixture = follower().await;
        let (position, _) = consumer_at(0);
        let fetch = || fixture.partition.locked().fetch(&position, &READER, ALL, FetchAttempt::Blocking).unwrap();
        let blocked = fetch();
        assert!(blocked.records.is_none());
        assert_eq!((blocked.last_stable_offset, blocked.high_watermark), (Offset(0), Offset(1)));
        let wait = DelayedFetch::new();
        fixture.partition.locked().delay_fetch(&wait, &position, &READER, blocked.max_offset);
        assert!(!wait.is_notified());
        replicate(&fixture, &[], 2);
        assert!(wait.is_notified());
        let fetched = fetch();
        assert_eq!(fetched.aborted_transactions, [(PRODUCER.id, Offset(0))]);
        assert_eq!(fetched.records.map(|records| records.next_offset), Some(Offset(2)));
    });
}

#[test]
fn delayed_fetch_ends_when_follower_loses_lease() {
    run(|| async {
        let fixture = follower().await;
        let (position, _) = consumer_at(0);
        let wait = DelayedFetch::new();
        fixture.partition.locked().delay_fetch(&wait, &position, &READER, Offset(0));
        fixture.renew_lease();
        assert!(!wait.is_notified());
        let sent = fixture.partition.locked().follower_position(LeaderEpoch(0)).unwrap();
        fixture.partition.locked().on_leader_response(&sent, Some(Offset(9)), monotonic_now());
        assert!(wait.is_notified());
        let fetched = fixture.partition.locked().fetch(&position, &READER, ALL, FetchAttempt::Delayed);
        assert_eq!(fetched.unwrap().preferred_read_replica, Some(BrokerId(1)));
    });
}

#[test]
fn list_offsets_stops_at_last_stable_offset_until_marker_is_replicated() {
    run(|| async {
        let fixture = follower().await;
        fixture.elect(1, 1, &[1, 2]).finish().await;
        let list = async |spec| {
            let listed = fixture.partition.list_offset(None, spec, LookupOrigin::Client(IsolationLevel::ReadCommitted));
            listed.await.ok().flatten().map(|listed| listed.offset.0)
        };
        let specs = [OffsetSpec::Latest, OffsetSpec::AtTimestamp(WallMillis(5)), OffsetSpec::MaxTimestamp];
        for spec in specs {
            assert_eq!(list(spec).await, None);
        }
        fixture.fetch(1, 2);
        for (spec, offset) in specs.into_iter().zip([2, 0, 0]) {
            assert_eq!(list(spec).await, Some(offset));
        }
    });
}

#[test]
fn replica_rebuilds_transaction_index_when_fetch_finds_it_corrupt() {
    for is_marker_corrupt in [false, true] {
        run(move || async move {
            let fixture = follower().await;
            let (position, _) = consumer_at(0);
            replicate(&fixture, &[], 2);
            assert!(fixture.partition.locked().log_mut().roll(WallMillis(5)).unwrap());
            let flip = |suffix, position| {
                let corruption = simulated::FileCorruption::FlipBit { position, bit: 0 };
                assert!(fixture.sim_disk.corrupt(&format!("orders-0/{:020}.{suffix}", 0), corruption));
            };
            flip("txnindex", 9);
            if is_marker_corrupt {
                flip("log", fixture.partition.status().size - 1);
            }
            let fetch = || {
                let fetched = fixture.partition.locked().fetch(&position, &READER, ALL, FetchAttempt::Blocking);
                fetched.map(|fetched| fetched.aborted_transactions).map_err(|error| error.error_code())
            };
            let failed = Err(ErrorCode::KafkaStorageError);
            assert_eq!(fetch(), failed);
            assert_eq!(fetch(), if is_marker_corrupt { failed } else { Ok(vec![(PRODUCER.id, Offset(0))]) });
            let is_damaged = fixture.partition.locked().is_damaged();
            assert_eq!((is_damaged, fixture.partition.locked().is_offline()), (is_marker_corrupt, false));
        });
    }
}
