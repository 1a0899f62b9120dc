//! Tests of the coordinator runtime with a shard that is not a group: a counter.

use super::*;
use crate::partition::replica::{moving::FreezeGuard, transactions::TransactionMarker};
use crate::replica_manager::tests::{Fixture, leader_change, run};
use metadata::{
    delta::Delta,
    record::{ConfigResource, Record},
};
use protocol::{
    coordinator::Ticket,
    error_code::ErrorCode,
    ids::{CoordinatorEpoch, ProducerEpoch, ProducerId},
    transaction::{ProducerIdAndEpoch, TransactionResult, TransactionVersion},
};
use runtime::time;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(1);

/// The sum of all records. A waiting request adds one at its deadline, and then gets the sum.
#[derive(Default)]
struct Counter {
    sum: u8,
    waiting: Option<(MonotonicMillis, Ticket)>,
    /// Local state, which a reload loses.
    failed_appends: u8,
    /// The sum of the open transaction.
    pending: u8,
}

impl CoordinatorShard for Counter {
    const NAME: &'static str = "counter";
    const TOPIC: &'static str = "counters";

    type Config = ();
    type Loader = Self;
    type Record = u8;
    type Prepared = ();
    type Response = u8;

    fn loader(_: &ShardContext<Self>) -> Self {
        Self::default()
    }

    fn load(counter: &mut Self, _: &BatchHeader, _: &[u8], value: Option<&[u8]>) -> Result<(), RecordError> {
        value.into_iter().for_each(|value| counter.apply(Offset::ZERO, &value[0], &mut Vec::new()));
        Ok(())
    }

    fn on_loaded(counter: Self, _: &ShardContext<Self>, _: Offset, _: CoordinatorTime) -> (Self, Vec<u8>) {
        (counter, Vec::new())
    }

    fn encode(record: &u8) -> (Bytes, Option<Bytes>) {
        (Bytes::from_static(b"key"), Some(Bytes::from(vec![*record])))
    }

    fn apply(&mut self, _start: Offset, record: &u8, _: &mut Vec<()>) {
        self.sum += record;
    }

    fn on_append_failed(&mut self, _: &[u8]) {
        self.failed_appends += 1;
    }

    fn next_deadline(&self) -> Option<MonotonicMillis> {
        self.waiting.map(|(deadline, _)| deadline)
    }

    fn expire(&mut self, _: &ShardContext<Self>, clock: CoordinatorTime) -> ShardEffects<Self> {
        match self.waiting.take_if(|(deadline, _)| *deadline <= clock.now) {
            Some((_, ticket)) => Effects { records: vec![1], ..Effects::response(ticket, self.sum + 1) },
            None => Effects::default(),
        }
    }
}

impl TransactionalShard for Counter {
    fn on_transactional_batch(
        &mut self,
        _: &ShardContext<Self>,
        _: ProducerIdAndEpoch,
        _: Range<Offset>,
        records: &[u8],
    ) {
        self.pending += records.iter().sum::<u8>();
    }

    fn on_marker(&mut self, _: &ShardContext<Self>, marker: &TransactionMarker, _: Offset) {
        self.sum += std::mem::take(&mut self.pending) * u8::from(marker.result.is_commit());
    }
}

/// A broker that leads the one partition of `counters`, and is its only in-sync replica.
struct CounterBroker {
    fixture: Fixture,
    runtime: CoordinatorRuntime<Counter>,
}

impl CounterBroker {
    async fn start() -> Self {
        let mut fixture = Fixture::registered().await;
        fixture.create_named(1, Counter::TOPIC, 1);
        let runtime = CoordinatorRuntime::new(BrokerId(1), (), 1 << 10, fixture.partitions().clone());
        let mut broker = Self { fixture, runtime };
        broker.publish(leader_change(1, Some(1), &[1])).await;
        broker
    }

    /// Delivers a metadata record, and waits for the shard to load.
    async fn publish(&mut self, record: Record) {
        let mut delta = Delta::new(&self.fixture.image);
        delta.apply(&record);
        let (image, changes) = delta.finish();
        self.fixture.publish(&[record]);
        self.runtime.apply(&image, &changes);
        time::sleep(TIMEOUT).await;
    }

    fn shard(&self) -> Arc<Shard<Counter>> {
        self.runtime.shard(PartitionIndex(0)).expect("the broker leads the partition")
    }

    async fn require_in_sync(&mut self, replicas: &str) {
        let resource = ConfigResource::Topic(Counter::TOPIC.into());
        self.publish(Record::Config { resource, name: "min.insync.replicas".into(), value: Some(replicas.into()) })
            .await;
    }
}

/// Appends `records`, and returns the sum and the number of failed appends from before.
async fn add(shard: &Shard<Counter>, records: &[u8]) -> Result<(u8, u8), ErrorCode> {
    let effects = Effects { records: records.to_vec(), ..Effects::default() };
    let (result, barrier) = shard.execute(|counter, _| ((counter.sum, counter.failed_appends), effects))?;
    barrier.committed(time::now() + TIMEOUT).await?;
    Ok(result)
}

#[test]
fn shard_is_loaded_from_its_log_in_next_leader_epoch() {
    run(|| async {
        let mut broker = CounterBroker::start().await;
        let first = broker.shard();
        assert_eq!(add(&first, &[2, 3]).await, Ok((0, 0)));
        broker.publish(leader_change(1, Some(2), &[2])).await;
        assert!(broker.runtime.all().is_empty());
        broker.publish(leader_change(1, Some(1), &[1])).await;
        assert_eq!(add(&first, &[1]).await, Err(ErrorCode::NotCoordinator));
        assert_eq!(add(&broker.shard(), &[]).await, Ok((5, 0)));
    });
}

#[test]
fn shard_cannot_append_in_later_leader_epoch_before_it_is_closed() {
    run(|| async {
        let mut broker = CounterBroker::start().await;
        broker.fixture.publish(&[leader_change(1, Some(2), &[2]), leader_change(1, Some(1), &[1])]);
        time::sleep(TIMEOUT).await;
        assert_eq!(add(&broker.shard(), &[1]).await, Err(ErrorCode::NotCoordinator));
        broker.publish(leader_change(1, Some(1), &[1])).await;
        assert_eq!(add(&broker.shard(), &[]).await, Ok((0, 0)));
    });
}

#[test]
fn read_does_not_reveal_uncommitted_record() {
    run(|| async {
        let mut broker = CounterBroker::start().await;
        // Broker 2 never fetches, so the high watermark stays.
        broker.publish(leader_change(1, Some(1), &[1, 2])).await;
        assert_eq!(add(&broker.shard(), &[]).await, Ok((0, 0)));
        assert_eq!(add(&broker.shard(), &[7]).await, Err(ErrorCode::CoordinatorNotAvailable));
        assert_eq!(add(&broker.shard(), &[]).await, Err(ErrorCode::CoordinatorNotAvailable));
    });
}

#[test]
fn waiting_request_gets_its_response_from_timer() {
    run(|| async {
        let broker = CounterBroker::start().await;
        let shard = broker.shard();
        let started = time::now();
        let waited = shard.execute_and_wait(TIMEOUT, |counter, ticket, clock| {
            counter.waiting = Some((clock.now.plus(5_000), ticket));
            Effects::default()
        });
        assert_eq!(waited.await, Ok(1));
        assert!(time::now() - started >= Duration::from_millis(4_999));
        assert_eq!(add(&shard, &[]).await, Ok((1, 0)));
    });
}

/// Freezes the shard's log, as the last step of a move does.
fn freeze(shard: &Shard<Counter>) -> FreezeGuard {
    let partition = shard.context().partitions.get(shard.context().tp).unwrap();
    let origin = partition.locked().move_source().unwrap();
    partition.locked().freeze(&origin).unwrap()
}

#[test]
fn request_and_timer_wait_while_log_is_frozen() {
    run(|| async {
        let broker = CounterBroker::start().await;
        let shard = broker.shard();
        let waited = shard.execute_and_wait(TIMEOUT, |counter, ticket, clock| {
            counter.waiting = Some((clock.now.plus(10), ticket));
            Effects::default()
        });
        let swap = async {
            let frozen = freeze(&shard);
            time::sleep(TIMEOUT).await;
            drop(frozen);
        };
        let request = async {
            shard.wait_until_unfrozen().await;
            add(&shard, &[7]).await
        };

        let (waited, (), added) = futures_util::future::join3(waited, swap, request).await;
        assert!(waited.is_ok() && added.is_ok(), "{waited:?}, {added:?}");
        assert_eq!(add(&shard, &[]).await, Ok((8, 0)));
    });
}

#[test]
fn shard_waits_only_once_when_swap_has_stalled() {
    run(|| async {
        let broker = CounterBroker::start().await;
        let shard = broker.shard();
        let _frozen = freeze(&shard);
        assert!(shard.is_frozen());

        shard.wait_until_unfrozen().await;
        assert!(!shard.is_frozen());
        assert_eq!(add(&shard, &[7]).await, Err(ErrorCode::CoordinatorNotAvailable));
        assert_eq!(add(&shard, &[]).await, Ok((0, 1)));
    });
}

#[test]
fn rejected_append_applies_nothing_and_reloads_nothing() {
    run(|| async {
        let mut broker = CounterBroker::start().await;
        broker.require_in_sync("2").await;
        assert_eq!(add(&broker.shard(), &[7]).await, Err(ErrorCode::CoordinatorNotAvailable));
        broker.require_in_sync("1").await;
        assert_eq!(add(&broker.shard(), &[]).await, Ok((0, 1)));
    });
}

#[test]
fn records_of_update_are_appended_once_partition_accepts_them() {
    run(|| async {
        let mut broker = CounterBroker::start().await;
        broker.require_in_sync("2").await;
        broker.shard().update(|counter| {
            counter.apply(Offset::ZERO, &4, &mut Vec::new());
            vec![4]
        });
        broker.require_in_sync("1").await;
        assert_eq!(add(&broker.shard(), &[1]).await, Ok((4, 0)));
        broker.publish(leader_change(1, Some(2), &[2])).await;
        broker.publish(leader_change(1, Some(1), &[1])).await;
        assert_eq!(add(&broker.shard(), &[]).await, Ok((5, 0)));
    });
}

fn producer(epoch: i16) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { id: ProducerId(7), epoch: ProducerEpoch(epoch) }
}

/// Appends a record in a transaction, and runs `meanwhile` between the verification and the append.
fn add_in_transaction(shard: &Shard<Counter>, epoch: i16, record: u8, meanwhile: impl FnOnce()) -> Option<ErrorCode> {
    let guard = shard.writable_replica().unwrap().locked().start_verification(producer(epoch)).unwrap();
    meanwhile();
    shard.execute_transactional(producer(epoch), &guard, |_, _| ((), vec![record])).err()
}

/// Writes a marker, and returns the offset that its sender waits for.
fn commit_transaction(shard: &Shard<Counter>, decided_at: i64) -> Offset {
    let marker = TransactionMarker {
        producer: producer(1),
        result: TransactionResult::Commit,
        coordinator_epoch: CoordinatorEpoch(0),
        version: TransactionVersion::V0,
        decided_at: Some(Offset(decided_at)),
    };
    shard.complete_transaction(&marker).unwrap().1.end()
}

#[test]
fn repeated_marker_does_not_end_next_transaction() {
    run(|| async {
        let broker = CounterBroker::start().await;
        let shard = broker.shard();
        assert_eq!(add_in_transaction(&shard, 1, 2, || {}), None);
        assert_eq!(add(&shard, &[]).await, Ok((0, 0)));
        commit_transaction(&shard, 10);
        assert_eq!(add_in_transaction(&shard, 1, 3, || {}), None);
        commit_transaction(&shard, 10);
        assert_eq!(add(&shard, &[]).await, Ok((2, 0)));
        commit_transaction(&shard, 11);
        assert_eq!(add(&shard, &[]).await, Ok((5, 0)));
    });
}

#[test]
fn transactional_write_applies_nothing_when_overtaken_by_marker_or_fenced() {
    run(|| async {
        let broker = CounterBroker::start().await;
        let shard = broker.shard();
        let overtaken = add_in_transaction(&shard, 1, 2, || _ = commit_transaction(&shard, 10));
        assert_eq!(overtaken, Some(ErrorCode::CoordinatorLoadInProgress));
        assert_eq!(add_in_transaction(&shard, 0, 3, || {}), Some(ErrorCode::InvalidProducerEpoch));
        commit_transaction(&shard, 11);
        assert_eq!(add(&shard, &[]).await, Ok((0, 0)));
    });
}

#[test]
fn repeated_marker_does_not_wait_for_later_records() {
    run(|| async {
        let broker = CounterBroker::start().await;
        let shard = broker.shard();
        let marker_end = commit_transaction(&shard, 10);
        assert_eq!(add(&shard, &[1]).await, Ok((0, 0)));
        assert_eq!(commit_transaction(&shard, 10), marker_end);
    });
}
