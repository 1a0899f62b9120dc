//! Tests of classic group members against a fake coordinator, in the simulator.

mod consumer_group;

use super::*;
use crate::consumer::{
    Assignor, ClassicProtocol, CommitError, ConsumerOptions, ConsumerRecord, GroupError, OffsetResetStrategy,
    PositionError,
};
use crate::fake::{FakeCluster, RequestFault, TOPIC, run_simulated, wait_until};
use collections::SortedMap;
use protocol::api;
use protocol::compression::Compression;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, WallMillis};
use protocol::record_batch::BatchBuilder;
use runtime::sync::{Lock, LockRank};
use runtime::{task, time};

const LONG: Duration = Duration::from_secs(20);
const SHORT: Duration = Duration::from_millis(50);

fn orders(partition: i32) -> PartitionName {
    PartitionName::new(TOPIC, PartitionIndex(partition))
}

fn append(cluster: &FakeCluster, partition: i32, count: u32) {
    let mut builder = BatchBuilder::new(Compression::None);
    for number in 0..count {
        builder.push(WallMillis(0), None, Some(&number.to_be_bytes()), &[]);
    }
    let batch = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
    cluster.append(PartitionIndex(partition), &batch);
}

fn options(assignor: Assignor) -> GroupOptions {
    let heartbeat_interval = Duration::from_millis(100);
    let protocol = ClassicProtocol { assignors: vec![assignor], heartbeat_interval, ..ClassicProtocol::default() };
    GroupOptions { protocol: GroupProtocol::Classic(protocol), auto_commit_interval: None, ..GroupOptions::new("g") }
}

/// A rebalance listener that records each callback as a line of text.
#[derive(Clone)]
struct RecordingListener(Arc<Lock<Vec<String>>>);

impl RecordingListener {
    fn record(&self, event: &str, partitions: &SortedSet<PartitionName>) -> ListenerFuture<'static> {
        let indexes: Vec<String> = partitions.iter().map(|partition| partition.partition.to_string()).collect();
        self.0.lock().push(format!("{event} {}", indexes.join(" ")).trim_end().to_owned());
        Box::pin(ready(()))
    }

    fn events(&self) -> Vec<String> {
        self.0.lock().clone()
    }
}

impl RebalanceListener for RecordingListener {
    fn on_partitions_assigned<'a>(
        &'a self,
        _: &'a Consumer,
        partitions: &'a SortedSet<PartitionName>,
    ) -> ListenerFuture<'a> {
        self.record("assigned", partitions)
    }

    fn on_partitions_revoked<'a>(
        &'a self,
        _: &'a Consumer,
        partitions: &'a SortedSet<PartitionName>,
    ) -> ListenerFuture<'a> {
        self.record("revoked", partitions)
    }

    fn on_partitions_lost<'a>(
        &'a self,
        _: &'a Consumer,
        partitions: &'a SortedSet<PartitionName>,
    ) -> ListenerFuture<'a> {
        self.record("lost", partitions)
    }
}

/// Creates a consumer that subscribes to the fake cluster's only topic.
fn member(cluster: &FakeCluster, options: GroupOptions) -> (Consumer, RecordingListener) {
    let options = ConsumerOptions { group: Some(options), ..ConsumerOptions::default() };
    let consumer = Consumer::new(cluster.client(), options);
    let listener = RecordingListener(Arc::new(Lock::new(LockRank::Outermost, Vec::new())));
    consumer.set_rebalance_listener(Arc::new(listener.clone())).expect("the consumer has a group");
    consumer.subscribe([TOPIC]).expect("the consumer has a group");
    (consumer, listener)
}

/// Polls the consumers in turn until the condition holds. Returns the records that they consumed.
async fn poll_until(
    consumers: &[&Consumer],
    mut condition: impl FnMut(&[ConsumerRecord]) -> bool,
) -> Vec<ConsumerRecord> {
    let deadline = time::now() + LONG;
    let mut read = Vec::new();
    while !condition(&read) {
        assert!(time::now() < deadline, "timed out after {} records", read.len());
        for consumer in consumers {
            read.extend(consumer.poll(SHORT).await.expect("no errors"));
        }
    }
    read
}

fn owned(consumer: &Consumer) -> usize {
    consumer.assignment().len()
}

#[test]
fn members_consume_all_records_and_split_partitions_with_every_assignor() {
    run_simulated(|| async {
        for assignor in [Assignor::Range, Assignor::RoundRobin, Assignor::CooperativeSticky] {
            let cluster = FakeCluster::start(2, 4).await;
            (0..4).for_each(|partition| append(&cluster, partition, 5));
            let (one, _) = member(&cluster, options(assignor));
            let read = poll_until(&[&one], |read| read.len() == 20).await;
            assert_eq!(read.len(), 20, "each record is consumed once");
            let (two, _) = member(&cluster, options(assignor));
            poll_until(&[&one, &two], |_| owned(&one) == 2 && owned(&two) == 2).await;
            let both: SortedSet<_> = one.assignment().into_iter().chain(two.assignment()).collect();
            assert_eq!(both.len(), 4, "{both:?}");
            one.close(LONG).await;
            poll_until(&[&two], |_| owned(&two) == 4).await;
        }
    });
}

#[test]
fn cooperative_member_revokes_only_moved_partitions() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 4).await;
        let (one, listener) = member(&cluster, options(Assignor::CooperativeSticky));
        poll_until(&[&one], |_| owned(&one) == 4).await;
        let (two, _) = member(&cluster, options(Assignor::CooperativeSticky));
        poll_until(&[&one, &two], |_| owned(&one) == 2 && owned(&two) == 2).await;
        let revoked: Vec<String> = listener.events().into_iter().filter(|line| line.starts_with("revoked")).collect();
        assert_eq!(revoked.len(), 1, "{:?}", listener.events());
        assert_eq!(revoked[0].split(' ').count(), 3, "two of four partitions are revoked: {revoked:?}");
    });
}

async fn check_auto_commit_on_close(options: GroupOptions) {
    let cluster = FakeCluster::start(1, 2).await;
    (0..2).for_each(|partition| append(&cluster, partition, 5));
    let auto_commit = GroupOptions { auto_commit_interval: Some(LONG), ..options };
    let (one, listener) = member(&cluster, auto_commit.clone());
    poll_until(&[&one], |read| read.len() == 10).await;
    one.close(LONG).await;
    assert_eq!(listener.events(), ["assigned 0 1", "revoked 0 1"]);
    assert!(cluster.group(|group| group.members().is_empty()), "the member has left the group");
    let (two, _) = member(&cluster, auto_commit);
    append(&cluster, 0, 3);
    let read = poll_until(&[&two], |read| read.len() >= 3).await;
    assert_eq!(read.iter().map(|record| record.offset.0).collect::<Vec<_>>(), [5, 6, 7]);
}

#[test]
fn next_member_resumes_from_auto_commit_on_close() {
    run_simulated(|| check_auto_commit_on_close(options(Assignor::Range)));
}

#[test]
fn poll_auto_commits_periodically_despite_errors() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        append(&cluster, 0, 5);
        let auto_commit = GroupOptions { auto_commit_interval: Some(SHORT), ..options(Assignor::Range) };
        cluster.inject(
            api::OFFSET_COMMIT,
            [RequestFault::Reject(ErrorCode::CoordinatorLoadInProgress), RequestFault::Disconnect],
        );
        let (one, _) = member(&cluster, auto_commit);
        let is_committed =
            || cluster.group(|group| group.committed.get(&(TOPIC.to_owned(), 0)).map(|committed| committed.0));
        poll_until(&[&one], |_| is_committed() == Some(5)).await;
    });
}

#[test]
fn member_commit_is_not_sent_after_leaving_group() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        append(&cluster, 0, 5);
        let (one, _) = member(&cluster, options(Assignor::Range));
        poll_until(&[&one], |read| read.len() == 5).await;
        let offsets = one.consumed();
        let one = Arc::new(one);
        // Enough errors to outlast the commit timeout.
        cluster.inject(api::OFFSET_COMMIT, [RequestFault::Reject(ErrorCode::CoordinatorLoadInProgress); 200]);
        let committing = task::spawn("commit", {
            let one = one.clone();
            async move { one.commit_offsets(offsets, LONG).await }
        });
        wait_until("the first commit attempt arrives", || !cluster.versions_seen(api::OFFSET_COMMIT).is_empty()).await;
        one.unsubscribe(LONG).await;
        assert_eq!(committing.await.expect("the commit task does not panic"), Err(CommitError::NotMember));
    });
}

#[test]
fn manual_commit_is_retried_and_returned_by_offset_fetch() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(2, 1).await;
        append(&cluster, 0, 5);
        let (one, _) = member(&cluster, options(Assignor::Range));
        poll_until(&[&one], |read| read.len() == 5).await;
        let errors = [ErrorCode::CoordinatorLoadInProgress, ErrorCode::NotCoordinator];
        cluster.inject(api::OFFSET_COMMIT, errors.map(RequestFault::Reject));
        cluster.inject(api::OFFSET_COMMIT, [RequestFault::Disconnect]);
        let leader_epoch = Some(LeaderEpoch(0));
        let metadata = "halfway".to_owned();
        let offsets = SortedMap::from([(orders(0), OffsetAndMetadata { offset: Offset(3), leader_epoch, metadata })]);
        assert_eq!(one.commit_offsets(offsets.clone(), LONG).await, Ok(()));
        assert_eq!(one.committed(&[orders(0)].into(), LONG).await, Ok(offsets));
        cluster.inject(api::OFFSET_COMMIT, [RequestFault::Reject(ErrorCode::OffsetMetadataTooLarge)]);
        let rejected = CommitError::Rejected { partition: Some(orders(0)), code: ErrorCode::OffsetMetadataTooLarge };
        assert_eq!(one.commit(LONG).await, Err(rejected));
        assert_eq!(one.commit(LONG).await, Ok(()));
        let manual = ConsumerOptions { group: Some(options(Assignor::Range)), ..ConsumerOptions::default() };
        let other = Consumer::new(cluster.client(), ConsumerOptions { auto_offset_reset: None, ..manual });
        other.assign([orders(0)]);
        append(&cluster, 0, 1);
        let read = poll_until(&[&other], |read| !read.is_empty()).await;
        assert_eq!(read[0].offset, Offset(5), "manual assignment also starts at the committed offset");
    });
}

#[test]
fn member_keeps_assignment_after_coordinator_failover() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(3, 2).await;
        let (one, listener) = member(&cluster, options(Assignor::Range));
        poll_until(&[&one], |_| owned(&one) == 2).await;
        cluster.group(|group| group.coordinator = BrokerId(2));
        cluster.inject(
            api::FIND_COORDINATOR,
            [RequestFault::Reject(ErrorCode::CoordinatorNotAvailable), RequestFault::Disconnect],
        );
        let is_found = || cluster.heartbeat_count(BrokerId(2)) > 3;
        poll_until(&[&one], |_| is_found()).await;
        cluster.stop_broker(BrokerId(2));
        cluster.group(|group| group.coordinator = BrokerId(3));
        poll_until(&[&one], |_| cluster.heartbeat_count(BrokerId(3)) > 3).await;
        assert_eq!(listener.events(), ["assigned 0 1"]);
        assert_eq!(cluster.group(|group| group.stable_generation()), Some(1));
    });
}

#[test]
fn commit_to_silent_coordinator_is_retried_when_heartbeat_times_out() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let protocol = ClassicProtocol {
            session_timeout: Duration::from_secs(6),
            heartbeat_interval: Duration::from_secs(1),
            ..ClassicProtocol::default()
        };
        let options = GroupOptions { protocol: GroupProtocol::Classic(protocol), ..options(Assignor::Range) };
        let (one, _) = member(&cluster, options);
        poll_until(&[&one], |_| owned(&one) == 1).await;
        append(&cluster, 0, 1);
        poll_until(&[&one], |read| !read.is_empty()).await;

        cluster.inject(api::HEARTBEAT, [RequestFault::Delay(10 * LONG)]);
        cluster.inject(api::OFFSET_COMMIT, [RequestFault::Delay(10 * LONG)]);
        one.commit(LONG).await.expect("the first attempt ends before the request timeout of 30 s");
    });
}

#[test]
fn evicted_member_loses_partitions_and_rejoins() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 2).await;
        let (one, listener) = member(&cluster, options(Assignor::CooperativeSticky));
        poll_until(&[&one], |_| owned(&one) == 2).await;
        let id = cluster.group(|group| group.members()).remove(0);
        cluster.group(|group| group.evict(&id));
        poll_until(&[&one], |_| listener.events().len() == 3 && owned(&one) == 2).await;
        assert_eq!(listener.events(), ["assigned 0 1", "lost 0 1", "assigned 0 1"]);
    });
}

#[test]
fn member_joins_despite_transient_coordinator_errors() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(2, 1).await;
        cluster.inject(
            api::JOIN_GROUP,
            [ErrorCode::CoordinatorLoadInProgress, ErrorCode::NotCoordinator].map(RequestFault::Reject),
        );
        cluster.inject(api::JOIN_GROUP, [RequestFault::Disconnect]);
        cluster
            .inject(api::SYNC_GROUP, [RequestFault::Disconnect, RequestFault::Reject(ErrorCode::RebalanceInProgress)]);
        cluster.inject(
            api::OFFSET_FETCH,
            [RequestFault::Reject(ErrorCode::UnstableOffsetCommit), RequestFault::Disconnect],
        );
        append(&cluster, 0, 2);
        let (one, _) = member(&cluster, options(Assignor::Range));
        poll_until(&[&one], |read| read.len() == 2).await;
    });
}

#[test]
fn poll_reports_rejected_join_and_fenced_instance_id() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        cluster.inject(api::JOIN_GROUP, [RequestFault::Reject(ErrorCode::GroupMaxSizeReached)]);
        let static_member = GroupOptions {
            instance_id: Some("i".try_into().expect("a valid instance id")),
            ..options(Assignor::Range)
        };
        let (one, listener) = member(&cluster, static_member);
        let full = ConsumerError::Group(GroupError::Rejected { code: ErrorCode::GroupMaxSizeReached, message: None });
        assert_eq!(one.poll(LONG).await, Err(full));
        poll_until(&[&one], |_| owned(&one) == 1).await;
        cluster.inject(api::HEARTBEAT, [RequestFault::Reject(ErrorCode::FencedInstanceId)]);
        let fenced = ConsumerError::Group(GroupError::Fenced { instance_id: Arc::from("i") });
        assert_eq!(one.poll(LONG).await, Err(fenced.clone()));
        assert_eq!(one.poll(SHORT).await, Err(fenced));
        assert_eq!(listener.events(), ["assigned 0", "lost 0"]);
        assert_eq!(one.commit(LONG).await, Err(CommitError::NotMember));
    });
}

async fn check_max_poll_interval(options: GroupOptions) {
    let cluster = FakeCluster::start(1, 1).await;
    let short_interval = GroupOptions { max_poll_interval: Duration::from_millis(500), ..options };
    let (one, listener) = member(&cluster, short_interval);
    poll_until(&[&one], |_| owned(&one) == 1).await;
    assert_eq!(
        one.poll(Duration::from_millis(800)).await,
        Ok(Vec::new()),
        "time inside a poll does not count against max.poll.interval.ms"
    );
    assert_eq!(owned(&one), 1);
    wait_until("the member has left the group", || cluster.group(|group| group.members().is_empty())).await;
    poll_until(&[&one], |_| listener.events().len() == 3).await;
    assert_eq!(listener.events(), ["assigned 0", "lost 0", "assigned 0"]);
}

#[test]
fn member_leaves_after_max_poll_interval_and_rejoins_on_next_poll() {
    run_simulated(|| check_max_poll_interval(options(Assignor::Range)));
}

#[test]
fn pattern_subscription_matches_whole_topic_name() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 2).await;
        let group = Some(options(Assignor::Range));
        let consumer = Consumer::new(cluster.client(), ConsumerOptions { group, ..ConsumerOptions::default() });
        assert!(matches!(consumer.subscribe_pattern("("), Err(ConsumerError::InvalidPattern(_))));
        consumer.subscribe_pattern("rder").expect("a valid pattern");
        poll_until(&[&consumer], |_| cluster.group(|group| group.stable_generation()).is_some()).await;
        assert_eq!(owned(&consumer), 0, "a partial match does not subscribe");
        consumer.subscribe_pattern("or.*s").expect("a valid pattern");
        poll_until(&[&consumer], |_| owned(&consumer) == 2).await;
    });
}

#[test]
fn paused_partition_is_fetched_only_after_resume() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 2).await;
        (0..2).for_each(|partition| append(&cluster, partition, 5));
        let (one, _) = member(&cluster, options(Assignor::Range));
        poll_until(&[&one], |_| owned(&one) == 2).await;
        assert!(one.pause(&orders(0)) && one.seek(&orders(0), Offset(2)) && one.seek(&orders(1), Offset(0)));
        let read = poll_until(&[&one], |read| read.len() >= 5).await;
        assert!(read.iter().all(|record| record.partition == PartitionIndex(1)));
        assert!(one.resume(&orders(0)));
        let read = poll_until(&[&one], |read| read.len() >= 3).await;
        assert_eq!(read.iter().map(|record| record.offset.0).collect::<Vec<_>>(), [2, 3, 4]);
    });
}

#[test]
fn consumer_follows_reset_strategy_without_committed_offset() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        append(&cluster, 0, 5);
        let group = Some(options(Assignor::Range));
        let consumer = Consumer::new(
            cluster.client(),
            ConsumerOptions { auto_offset_reset: None, group, ..ConsumerOptions::default() },
        );
        consumer.subscribe([TOPIC]).expect("the consumer has a group");
        let error = loop {
            match consumer.poll(SHORT).await {
                Ok(records) => assert_eq!(records, []),
                Err(error) => break error,
            }
        };
        assert_eq!(error, ConsumerError::Position { partition: orders(0), cause: PositionError::NoOffset });
        let group = Some(GroupOptions { group_id: Arc::from("h"), ..options(Assignor::Range) });
        let auto_offset_reset = Some(OffsetResetStrategy::ByDuration(Duration::from_secs(60)));
        let consumer =
            Consumer::new(cluster.client(), ConsumerOptions { auto_offset_reset, group, ..ConsumerOptions::default() });
        consumer.assign([orders(0)]);
        assert_eq!(
            consumer.poll(Duration::from_millis(300)).await,
            Ok(Vec::new()),
            "all records have timestamps in 1970"
        );
        assert_eq!(consumer.position(&orders(0)).map(|position| position.offset), Some(Offset(5)));
    });
}

#[test]
fn subscribe_and_commit_fail_without_group() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let consumer = Consumer::new(cluster.client(), ConsumerOptions::default());
        assert_eq!(consumer.subscribe([TOPIC]), Err(ConsumerError::NoGroup));
        assert_eq!(consumer.commit(LONG).await, Err(CommitError::NoGroup));
        assert_eq!(consumer.group_metadata(), None);
        consumer.close(LONG).await;
    });
}

#[test]
fn offset_fetch_looks_up_coordinator_again_when_it_is_loading() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        let options = ConsumerOptions { group: Some(options(Assignor::Range)), ..ConsumerOptions::default() };
        let consumer = Consumer::new(cluster.client(), options);
        assert!(consumer.committed(&[orders(0)].into(), LONG).await.is_ok());
        let lookups = cluster.versions_seen(api::FIND_COORDINATOR).len();

        cluster.inject(api::OFFSET_FETCH, [RequestFault::Reject(ErrorCode::CoordinatorLoadInProgress)]);
        assert!(consumer.committed(&[orders(0)].into(), LONG).await.is_ok());
        assert!(cluster.versions_seen(api::FIND_COORDINATOR).len() > lookups);
    });
}

#[test]
fn offset_fetch_ends_at_timeout_when_attempts_fail_without_waiting() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 1).await;
        cluster.set_version_max(api::FIND_COORDINATOR, None);
        let options = ConsumerOptions { group: Some(options(Assignor::Range)), ..ConsumerOptions::default() };
        let consumer = Consumer::new(cluster.client(), options);
        // The first call may time out while it connects.
        for _ in 0..2 {
            let fetched = consumer.committed(&[orders(0)].into(), SHORT * 4).await;
            assert!(matches!(fetched, Err(CommitError::Client(_))), "{fetched:?}");
        }
    });
}
