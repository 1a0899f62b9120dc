//! Tests of a replica's I/O layer on a simulated disk: how and when requests complete. [`super::state`] tests the
//! replication rules.

mod cluster;
mod idle;
mod leader_epochs;
mod mirroring;
mod quarantine;
mod read_committed;
mod transactions;

use super::*;
use crate::clock::{SharedExpiryClock, monotonic_now};
use crate::current_image::CurrentImage;
use crate::delayed_fetch::DelayedFetch;
use crate::partition::replica::{appending, replicating};
use crate::partition::{
    acknowledgement::{AckError, Acks},
    config::{ReplicaConfig, ThrottledRoles},
    context::{QueuedIsrProposal, ReplicaContext},
    isr::{CommittedIsr, FollowerFetch, IsrResponse},
    position::{FetchOrigin, FetchPosition, FollowerPosition, IsolationLevel},
    replica::{
        appending::LogAppendResult,
        fetching::{FetchAttempt, FetchLimits, LogReadResult},
        offset_lookup::{LookupOrigin, OffsetSpec},
        roles::{PendingElection, UpdateResult},
    },
    update::PartitionUpdate,
};
use crate::throttle::Throttles;
use collections::{SortedMap, SortedSet};
use futures_util::FutureExt;
pub(crate) use idle::following;
pub(crate) use leader_epochs::between_epochs;
use metadata::config::Properties;
use metadata::delta::Delta;
use metadata::image::Image;
use metadata::record::Record;
use protocol::compression::Compression;
use protocol::error_code::ErrorCode;
use protocol::ids::{
    BrokerEpoch, BrokerId, IncarnationId, LeaderEpoch, Offset, PartitionEpoch, PartitionIndex, ProducerEpoch,
    ProducerId, Sequence, TopicId, TopicPartition, WallMillis,
};
use protocol::record_batch::{BatchBuilder, BatchHeader};
use runtime::disk::Disk;
use runtime::simulation::{self, SimOptions, disk as simulated};
use runtime::sync::{Semaphore, mpsc};
use runtime::time::{self, Instant};
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;
use storage::{Log, LogConfig, RecoveryMode};

const LAG_MAX: Duration = Duration::from_secs(2);
const ALL: FetchLimits = FetchLimits { bytes_max: 1 << 20, at_least_one: true };

fn tp() -> TopicPartition {
    TopicPartition { topic_id: TopicId(uuid::Uuid::from_u128(7)), partition: PartitionIndex(0) }
}

fn ids(brokers: &[i32]) -> Vec<BrokerId> {
    brokers.iter().copied().map(BrokerId).collect()
}

/// Returns an image with active brokers 1, 2 and 3, each with its id as its broker epoch.
fn image() -> Image {
    let mut delta = Delta::new(&Image::default());
    delta.apply(&Record::NoOp);
    for id in ids(&[1, 2, 3]) {
        let incarnation_id = IncarnationId(uuid::Uuid::from_u128(id.0 as u128));
        delta.apply(&registration(id, incarnation_id));
    }
    delta.finish().0
}

fn registration(broker_id: BrokerId, incarnation_id: IncarnationId) -> Record {
    Record::RegisterBroker {
        broker_id,
        incarnation_id,
        listeners: Vec::new(),
        rack: None,
        directories: Vec::new(),
        fenced: false,
        controlled_shutdown: false,
        features: SortedMap::new(),
    }
}

/// A broker with one replica.
struct Fixture {
    context: Arc<ReplicaContext>,
    partition: Arc<Partition>,
    proposals: mpsc::UnboundedReceiver<QueuedIsrProposal>,
    sim_disk: simulated::SimDisk,
}

fn context(local: i32) -> (Arc<ReplicaContext>, mpsc::UnboundedReceiver<QueuedIsrProposal>) {
    let (proposals, receiver) = mpsc::unbounded_channel();
    let image = Arc::new(CurrentImage::default());
    image.set(Arc::new(self::image()), &Default::default());
    let failures = mpsc::unbounded_channel().0;
    let assignments = mpsc::unbounded_channel().0;
    let local = BrokerId(local);
    let throttles = Throttles::new(&Properties::new());
    let lag_max = LAG_MAX;
    let expiry = Arc::new(SharedExpiryClock::default());
    let quarantine_permits = vec![Semaphore::new(1)];
    let disk = Disk::simulated(runtime::simulation::disk::SimDisk::new(0));
    let context = ReplicaContext {
        syncs: vec![context::DirectorySyncs::new(0, disk, failures.clone())],
        producers: Arc::default(),
        local,
        lag_max,
        transaction_timeout_max_ms: 900_000,
        image,
        proposals,
        failures,
        assignments,
        throttles,
        expiry,
        quarantine_permits,
        checkpoint_requests: vec![mpsc::unbounded_channel().0],
        repairs: mpsc::unbounded_channel().0,
        leader_lost: Default::default(),
        jobs: Arc::default(),
        remote: crate::remote_storage::RemoteStorage::new(Arc::new(metadata::config::Properties::new())),
        syncs_on_one_machine: false,
    };
    (Arc::new(context), receiver)
}

impl Fixture {
    /// Lets this follower serve consumers, as a response of its leader does.
    fn renew_lease(&self) {
        let leader_epoch = self.partition.status().leader_epoch;
        let sent = self.partition.locked().follower_position(leader_epoch).unwrap();
        self.partition.locked().on_leader_response(&sent, Some(sent.high_watermark), monotonic_now());
    }

    async fn new(local: i32) -> Self {
        let sim_disk = simulated::SimDisk::new(local as u64);
        let disk = Disk::simulated(sim_disk.clone());
        let created =
            Log::create(&disk, "orders-0", tp().topic_id, tp().partition, LogConfig::default(), WallMillis(0)).await;
        let (context, proposals) = context(local);
        let partition = Partition::new(tp(), "orders".into(), 0, created.unwrap(), None, context.clone());
        Self { context, partition, proposals, sim_disk }
    }

    /// Returns broker 1 as the leader in leader epoch 0.
    async fn leading(isr: &[i32]) -> Self {
        let fixture = Self::new(1).await;
        fixture.configure(isr.len(), ThrottledRoles::default());
        fixture.elect(0, 0, isr).finish().await;
        fixture
    }

    fn configure(&self, min_insync_replicas: usize, throttled: ThrottledRoles) {
        self.partition.locked().set_config(ReplicaConfig { log: LogConfig::default(), min_insync_replicas, throttled });
    }

    fn update(&self, leader: i32, leader_epoch: i32, partition_epoch: i32, isr: &[i32]) -> UpdateResult {
        self.partition.locked().update(
            &PartitionUpdate {
                leader: BrokerId::from_wire(leader),
                leader_epoch: LeaderEpoch(leader_epoch),
                partition_epoch: PartitionEpoch(partition_epoch),
                replicas: &ids(&[1, 2, 3]),
                isr: &ids(isr),
                adding_replicas: &[],
                removing_replicas: &[],
            },
            None,
        )
    }

    fn elect(&self, leader_epoch: i32, partition_epoch: i32, isr: &[i32]) -> PendingElection {
        match self.update(self.context.local.0, leader_epoch, partition_epoch, isr) {
            UpdateResult::Elected(election) => election,
            _ => panic!("broker {} was not elected", self.context.local),
        }
    }

    fn append(&self, acks: Acks) -> Result<LogAppendResult, appending::AppendError> {
        append(&self.partition, b"value", acks)
    }

    fn fetch(&self, follower: i32, offset: i64) -> LogReadResult {
        let (position, reader) = follower_at(follower, offset, None);
        self.partition.locked().fetch(&position, &reader, ALL, FetchAttempt::First).unwrap()
    }
}

fn append(partition: &Arc<Partition>, value: &[u8], acks: Acks) -> Result<LogAppendResult, appending::AppendError> {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.push(WallMillis(0), None, Some(value), &[]);
    let mut batch = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE).to_vec();
    let header = BatchHeader::parse(&batch).unwrap();
    partition.locked().append_as_leader(&mut batch, &[header], acks)
}

fn follower_at(follower: i32, offset: i64, high_watermark: Option<i64>) -> (FetchPosition, FetchOrigin) {
    let position = FetchPosition { current_leader_epoch: None, fetch_offset: Offset(offset), last_fetched_epoch: None };
    let reader = FetchOrigin::Follower(FollowerFetch {
        follower: BrokerId(follower),
        broker_epoch: BrokerEpoch(i64::from(follower)),
        fetch_offset: Offset(offset),
        log_start_offset: Offset(0),
        high_watermark: high_watermark.map(Offset),
        synced_offset: None,
    });
    (position, reader)
}

fn consumer_at(offset: i64) -> (FetchPosition, FetchOrigin) {
    let position = FetchPosition { current_leader_epoch: None, fetch_offset: Offset(offset), last_fetched_epoch: None };
    (position, FetchOrigin::Consumer { isolation: IsolationLevel::ReadUncommitted, leader_only: true })
}

fn simulate<T, F>(
    seed: u64,
    options: SimOptions,
    test: impl FnOnce() -> F + Send + 'static,
) -> simulation::SimOutcome<T>
where
    T: Send + 'static,
    F: Future<Output = T> + 'static,
{
    simulation::run(seed, options, test)
}

pub(crate) fn run<F: Future<Output = ()> + 'static>(test: impl FnOnce() -> F + Send + 'static) {
    simulate(1, SimOptions::default(), test).result.expect("the test passes in the simulation");
}

fn soon() -> Instant {
    time::now() + Duration::from_secs(1)
}

#[test]
fn produce_waits_for_all_isr_members_with_acks_all() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2, 3]).await;
        let mut delayed = fixture.append(Acks::All).unwrap().delayed.expect("no follower has the batch yet");
        fixture.fetch(2, 1);
        assert_eq!(delayed.wait().now_or_never(), None);
        fixture.fetch(3, 1);
        assert_eq!(delayed.wait().now_or_never(), Some(Ok(())));
        assert!(fixture.append(Acks::Leader).unwrap().delayed.is_none());
    });
}

#[test]
fn delayed_produce_fails_when_leader_steps_down() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        let delayed = fixture.append(Acks::All).unwrap().delayed.unwrap();
        assert!(matches!(fixture.update(2, 1, 1, &[1, 2]), UpdateResult::Follows { new_epoch: true, .. }));
        assert_eq!(delayed.wait_until(soon()).await, Err(AckError::NotLeader));
        let rejected = fixture.append(Acks::All).map(|_| ()).map_err(|error| error.error_code());
        assert_eq!(rejected, Err(ErrorCode::NotLeaderOrFollower));
    });
}

#[test]
fn leader_stops_committing_and_rejects_acks_all_when_under_min_isr() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        let delayed = fixture.append(Acks::All).unwrap().delayed.unwrap();
        assert!(matches!(fixture.update(1, 0, 1, &[1]), UpdateResult::StillLeader));
        assert_eq!(fixture.partition.status().high_watermark, Offset(0));
        assert_eq!(delayed.wait_until(soon()).await, Err(AckError::TimedOut));
        let rejected = fixture.append(Acks::All).map(|_| ()).map_err(|error| error.error_code());
        assert_eq!(rejected, Err(ErrorCode::NotEnoughReplicas));
        assert!(fixture.append(Acks::Leader).is_ok());
    });
}

#[test]
fn delayed_produce_leaves_purgatory_when_dropped_or_timed_out() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        let late = fixture.append(Acks::All).unwrap().delayed.unwrap();
        let cancelled = fixture.append(Acks::All).unwrap().delayed;
        drop(cancelled);
        assert_eq!(late.wait_until(soon()).await, Err(AckError::TimedOut));
        assert!(!fixture.partition.locked().purgatory().has_produces());
        fixture.fetch(2, 2);
        assert_eq!(fixture.partition.status().high_watermark, Offset(2));
    });
}

#[test]
fn new_leader_checkpoints_its_epoch_only_with_next_flush() {
    run(|| async {
        let fixture = Fixture::new(1).await;
        let election = fixture.elect(3, 0, &[1]);
        let rejected = fixture.append(Acks::Leader).map(|_| ()).map_err(|error| error.error_code());
        assert_eq!(rejected, Err(ErrorCode::NotLeaderOrFollower));
        election.finish().await;
        let durable = || fixture.sim_disk.durable("orders-0/leader-epoch-checkpoint");
        assert_eq!(durable(), None);
        assert_eq!(fixture.append(Acks::Leader).unwrap().leader_epoch, LeaderEpoch(3));
        assert!(fixture.partition.flush_in_background().await);
        assert!(durable().unwrap().ends_with(b"\n3 0\n"));
    });
}

#[test]
fn pending_election_is_abandoned_when_newer_metadata_arrives() {
    run(|| async {
        let fixture = Fixture::new(1).await;
        let election = fixture.elect(3, 0, &[1]);
        fixture.update(2, 4, 1, &[2]);
        election.finish().await;
        assert!(!fixture.partition.status().is_leader);
    });
}

#[test]
fn replica_declines_leadership_when_log_has_later_epoch() {
    run(|| async {
        let fixture = Fixture::new(1).await;
        fixture.elect(3, 5, &[1]).finish().await;
        fixture.append(Acks::Leader).unwrap();
        let log = {
            let disk = Disk::simulated(fixture.sim_disk.clone());
            let recovery = RecoveryMode::Unclean { recovery_point: Offset(0) };
            Log::open_from(&disk, "orders-0", LogConfig::default(), (recovery, Offset::ZERO), WallMillis(0))
                .await
                .unwrap()
        };
        let (context, _proposals) = context(1);
        let again = Partition::new(tp(), "orders".into(), 0, log, None, context.clone());
        let fixture = Fixture { context, partition: again, ..fixture };
        assert!(matches!(fixture.update(1, 2, 4, &[1]), UpdateResult::BehindLog));
        fixture.elect(4, 6, &[1]).finish().await;
        assert!(fixture.partition.status().is_leader);
        assert_eq!(fixture.partition.status().leader_epoch, LeaderEpoch(4));
    });
}

#[test]
fn delayed_fetch_wakes_followers_on_append_and_consumers_on_commit() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        let follower = DelayedFetch::new();
        let consumer = DelayedFetch::new();
        let (position, reader) = follower_at(2, 0, Some(0));
        fixture.partition.locked().delay_fetch(&follower, &position, &reader, Offset(0));
        let (position, reader) = consumer_at(0);
        fixture.partition.locked().delay_fetch(&consumer, &position, &reader, Offset(0));
        fixture.append(Acks::None).unwrap();
        let start = time::now();
        follower.ready().await;
        assert_eq!(start.elapsed(), Duration::ZERO);
        assert!(time::timeout(Duration::from_millis(1), consumer.ready()).await.is_err());
        fixture.fetch(2, 1);
        consumer.ready().await;
    });
}

#[test]
fn follower_fetch_completes_after_linger_when_only_high_watermark_changed() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2, 3]).await;
        fixture.append(Acks::None).unwrap();
        fixture.fetch(2, 1);
        let wait = DelayedFetch::new();
        let (position, reader) = follower_at(2, 1, Some(0));
        fixture.partition.locked().delay_fetch(&wait, &position, &reader, Offset(1));
        fixture.fetch(3, 1);
        let start = time::now();
        wait.ready().await;
        assert!(start.elapsed() >= Duration::from_millis(10), "{:?}", start.elapsed());
        // A follower that already has the high watermark is not woken.
        let wait = DelayedFetch::new();
        let (position, reader) = follower_at(2, 1, Some(1));
        fixture.partition.locked().delay_fetch(&wait, &position, &reader, Offset(1));
        assert!(time::timeout(Duration::from_millis(500), wait.ready()).await.is_err());
    });
}

#[test]
fn delayed_fetch_wakes_immediately_when_state_changed_before_registration() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        let wait = DelayedFetch::new();
        let (position, reader) = follower_at(2, 0, None);
        fixture.append(Acks::None).unwrap();
        fixture.partition.locked().delay_fetch(&wait, &position, &reader, Offset(0));
        wait.ready().await;
        let wait = DelayedFetch::new();
        let (position, reader) = consumer_at(0);
        fixture.update(2, 1, 1, &[1, 2]);
        fixture.partition.locked().delay_fetch(&wait, &position, &reader, Offset(0));
        wait.ready().await;
    });
}

#[test]
fn follower_lists_offsets_only_for_debugging_tool() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        fixture.append(Acks::None).unwrap();
        fixture.update(2, 1, 1, &[1, 2]);
        let list = |origin| fixture.partition.list_offset(None, OffsetSpec::Latest, origin);
        assert_eq!(list(LookupOrigin::Debugger).await.unwrap().unwrap().offset, Offset(1));
        assert_eq!(list(LookupOrigin::Replica).await.unwrap_err().error_code(), ErrorCode::NotLeaderOrFollower);
    });
}

#[test]
fn leader_returns_offset_not_available_when_high_watermark_is_stale() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        fixture.append(Acks::None).unwrap();
        fixture.elect(1, 1, &[1, 2]).finish().await;
        let list = |origin| fixture.partition.list_offset(None, OffsetSpec::Latest, origin);
        let client = LookupOrigin::Client(IsolationLevel::ReadUncommitted);
        assert_eq!(list(client).await.map_err(|error| error.error_code()), Err(ErrorCode::OffsetNotAvailable));
        let no_match = fixture
            .partition
            .list_offset(None, OffsetSpec::AtTimestamp(protocol::ids::WallMillis(i64::MAX)), client)
            .await;
        assert_eq!(no_match.map_err(|error| error.error_code()), Err(ErrorCode::OffsetNotAvailable));
        assert_eq!(list(LookupOrigin::Replica).await.unwrap().unwrap().offset, Offset(1));
        fixture.fetch(2, 1);
        assert_eq!(list(client).await.unwrap().unwrap().offset, Offset(1));
    });
}

#[test]
fn replica_goes_offline_and_fails_delayed_produces_on_disk_error() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        let delayed = fixture.append(Acks::All).unwrap().delayed.unwrap();
        fixture.sim_disk.set_faults(simulated::DiskFaults { no_space: true, ..simulated::DiskFaults::default() });
        let code = |appended: Result<LogAppendResult, appending::AppendError>| {
            appended.map(|_| ()).map_err(|error| error.error_code())
        };
        assert_eq!(code(fixture.append(Acks::All)), Err(ErrorCode::KafkaStorageError));
        assert_eq!(delayed.wait_until(soon()).await, Err(AckError::Offline));
        fixture.sim_disk.set_faults(simulated::DiskFaults::default());
        assert_eq!(code(fixture.append(Acks::Leader)), Err(ErrorCode::KafkaStorageError), "the replica stays offline");
        let (position, reader) = consumer_at(0);
        let fetched = fixture.partition.locked().fetch(&position, &reader, ALL, FetchAttempt::First).map(|_| ());
        assert_eq!(fetched.map_err(|error| error.error_code()), Err(ErrorCode::KafkaStorageError));
    });
}

#[test]
fn follower_waits_for_its_throttle_only_outside_isr() {
    run(|| async {
        let fixture = Fixture::new(2).await;
        fixture.configure(1, ThrottledRoles { leader: false, follower: true });
        fixture.update(1, 0, 0, &[1, 3]);
        assert!(fixture.partition.locked().waits_for_follower_throttle());
        fixture.update(3, 1, 1, &[1, 2, 3]);
        assert!(
            !fixture.partition.locked().waits_for_follower_throttle(),
            "the new leader cannot commit without this replica"
        );
        assert!(fixture.partition.summary().throttled.follower, "its bytes still count");
    });
}

#[test]
fn leader_throttles_out_of_sync_follower_when_quota_is_exceeded() {
    run(|| async {
        let fixture = Fixture::leading(&[1, 2]).await;
        let throttled = ThrottledRoles { leader: true, follower: false };
        fixture.configure(1, throttled);
        fixture.append(Acks::Leader).unwrap();
        fixture.context.throttles.leaders.set_rate(1);
        assert!(fixture.fetch(3, 0).records.is_some(), "the quota is unused");
        fixture.partition.on_sent_to_follower(100);
        assert!(fixture.fetch(3, 0).records.is_none());
        assert!(fixture.fetch(2, 0).records.is_some(), "ISR members are not throttled");
        fixture.configure(1, ThrottledRoles::default());
        assert!(fixture.fetch(3, 0).records.is_some(), "the replica is no longer throttled");
    });
}

#[test]
fn follower_discards_last_epoch_when_last_leader_epoch_is_corrupt() {
    run(|| async {
        let leader = Fixture::leading(&[1, 2]).await;
        let follower = Fixture::new(2).await;
        (0..2).for_each(|_| drop(leader.append(Acks::None).unwrap()));
        follower.update(1, 5, 0, &[1, 2]);
        let mut records = leader.fetch(2, 0).records.unwrap().slice.read().unwrap();
        let second = records.split_off(records.len() / 2);
        // A batch's leader epoch occupies bytes 12 to 16, which the CRC does not cover.
        records[15] = 5;
        let append = |records: &[u8]| {
            let position = follower.partition.locked().follower_position(LeaderEpoch(5)).unwrap();
            let data = replicating::LeaderData {
                records,
                high_watermark: Offset(0),
                offloaded_start: None,
                log_start_offset: Offset(0),
                compaction: Default::default(),
                sync_request: None,
                awaits_store: false,
            };
            follower.partition.locked().append_as_follower(&position, &data).map(|result| result.is_current)
        };
        assert!(append(&records).unwrap());
        for log_end_offset in [1, 0] {
            assert!(append(&second).unwrap());
            assert_eq!(follower.partition.status().log_end_offset, Offset(log_end_offset), "it is quarantined first");
            time::sleep(Duration::from_secs(1)).await;
        }
    });
}

#[test]
fn follower_discards_fetch_response_when_offset_or_epoch_is_stale() {
    run(|| async {
        let leader = Fixture::leading(&[1, 2]).await;
        let follower = Fixture::new(2).await;
        leader.append(Acks::None).unwrap();
        follower.update(1, 0, 0, &[1, 2]);
        let position = follower.partition.locked().follower_position(LeaderEpoch(0)).unwrap();
        let records = leader.fetch(2, 0).records.unwrap().slice.read().unwrap();
        let data = replicating::LeaderData {
            records: &records,
            high_watermark: Offset(0),
            offloaded_start: None,
            log_start_offset: Offset(0),
            compaction: Default::default(),
            sync_request: None,
            awaits_store: false,
        };
        assert!(follower.partition.locked().append_as_follower(&position, &data).unwrap().is_current);
        assert!(
            !follower.partition.locked().append_as_follower(&position, &data).unwrap().is_current,
            "duplicate response"
        );
        let position = follower.partition.locked().follower_position(LeaderEpoch(0)).unwrap();
        assert_eq!(position.fetch_offset, Offset(1));
        follower.update(3, 1, 1, &[2, 3]);
        let late = replicating::LeaderData {
            records: &[],
            high_watermark: Offset(1),
            offloaded_start: None,
            log_start_offset: Offset(0),
            compaction: Default::default(),
            sync_request: None,
            awaits_store: false,
        };
        assert!(
            !follower.partition.locked().append_as_follower(&position, &late).unwrap().is_current,
            "stale leader epoch"
        );
        assert_eq!(follower.partition.status().high_watermark, Offset(0));
        assert_eq!(follower.partition.locked().follower_position(LeaderEpoch(0)), None::<FollowerPosition>);
    });
}

/// Returns the ISR that a new leader proposes when a follower fetches at offset 4. The leader's high watermark is 0,
/// but all ten of its records may be committed.
async fn proposed_isr_below_epoch_start() -> Option<SortedSet<BrokerId>> {
    let mut fixture = Fixture::leading(&[1, 2]).await;
    (0..10).for_each(|_| assert!(fixture.append(Acks::None).is_ok()));
    fixture.elect(1, 1, &[1, 2]).finish().await;
    fixture.fetch(3, 4);
    fixture.proposals.try_recv().ok().map(|proposed| proposed.proposal.isr())
}

#[test]
fn mutant_adds_follower_to_isr_below_epoch_start() {
    let correct = simulate(1, SimOptions::default(), proposed_isr_below_epoch_start);
    assert_eq!(correct.result.unwrap(), None);
    let options = SimOptions { mutant: Some("isr-join-below-epoch-start".to_owned()), ..SimOptions::default() };
    let mutated = simulate(1, options, proposed_isr_below_epoch_start);
    assert_eq!(mutated.result.unwrap(), Some(ids(&[1, 2, 3]).into_iter().collect()));
    assert_eq!(mutated.diverged.get("isr-join-below-epoch-start"), Some(&1));
}

/// Returns the result of a delayed produce after a follower stops fetching and leaves the ISR, with no further events.
async fn produce_result_after_shrink() -> Result<(), AckError> {
    let mut fixture = Fixture::leading(&[1, 2]).await;
    fixture.configure(1, ThrottledRoles::default());
    let delayed = fixture.append(Acks::All).unwrap().delayed.unwrap();
    time::sleep(LAG_MAX * 2).await;
    fixture.partition.locked().tick();
    let proposal = fixture.proposals.try_recv().unwrap().proposal;
    let leader_epoch = proposal.leader_epoch;
    let isr = proposal.isr();
    let committed = Some(CommittedIsr { leader_epoch, partition_epoch: PartitionEpoch(1), isr, min_isr: 1 });
    fixture.partition.locked().on_isr_response(&proposal, &IsrResponse { error: ErrorCode::None, committed });
    delayed.wait_until(soon()).await
}

#[test]
fn mutant_leaves_produce_waiting_after_isr_shrink() {
    assert_eq!(simulate(1, SimOptions::default(), produce_result_after_shrink).result.unwrap(), Ok(()));
    let options = SimOptions { mutant: Some("hw-advance-unnoticed".to_owned()), ..SimOptions::default() };
    let mutated = simulate(1, options, produce_result_after_shrink);
    assert_eq!(mutated.result.unwrap(), Err(AckError::TimedOut));
    assert!(mutated.diverged.contains_key("hw-advance-unnoticed"));
}

/// Returns broker 1 as the only ISR member of a topic with the given `flush.messages`.
async fn flushing(flush_messages: u64) -> Fixture {
    let fixture = Fixture::leading(&[1]).await;
    let log = LogConfig { flush_messages, ..LogConfig::default() };
    fixture.partition.locked().set_config(ReplicaConfig {
        log,
        min_insync_replicas: 1,
        throttled: ThrottledRoles::default(),
    });
    fixture
}

#[test]
fn record_commits_only_after_forced_flush() {
    run(|| async {
        let fixture = flushing(1).await;
        let high_watermark = || fixture.partition.status().high_watermark;
        let produces: Vec<_> =
            (0..3).map(|_| fixture.append(Acks::All).unwrap().delayed.expect("the produce is delayed")).collect();
        assert_eq!(high_watermark(), Offset(0));
        for (at, delayed) in produces.into_iter().enumerate() {
            delayed.wait_until(soon()).await.unwrap();
            let committed = high_watermark();
            assert!(committed > Offset(at as i64));
            assert!(fixture.partition.locked().log().recovery_point() >= committed);
        }
        fixture.append(Acks::Leader).unwrap().flush.expect("a flush is pending").finish().await.unwrap();
        assert_eq!(fixture.partition.locked().log().recovery_point(), Offset(4));
    });
}

#[test]
fn produce_times_out_when_flush_hangs() {
    run(|| async {
        let fixture = flushing(1).await;
        fixture.sim_disk.set_faults(simulated::DiskFaults { stalled_sync: true, ..simulated::DiskFaults::default() });
        let delayed = fixture.append(Acks::All).unwrap().delayed.expect("the produce is delayed");
        assert_eq!(delayed.wait_until(soon()).await, Err(AckError::TimedOut));
    });
}

#[test]
fn replica_goes_offline_when_flush_fails_after_produce_is_cancelled() {
    run(|| async {
        let fixture = flushing(1).await;
        fixture.sim_disk.set_faults(simulated::DiskFaults { sync_error: 1000, ..simulated::DiskFaults::default() });
        drop(fixture.append(Acks::All).unwrap());
        time::sleep(Duration::from_secs(9)).await;
        fixture.sim_disk.set_faults(simulated::DiskFaults::default());
        assert_eq!(fixture.append(Acks::All).unwrap_err().error_code(), ErrorCode::KafkaStorageError);
    });
}

#[test]
fn records_appended_during_flush_commit_when_below_flush_messages() {
    run(|| async {
        let fixture = flushing(3).await;
        let flushes: Vec<_> = (0..5).map(|_| fixture.append(Acks::Leader).unwrap().flush).collect();
        assert_eq!(flushes.iter().map(Option::is_some).collect::<Vec<_>>(), [false, false, true, true, true]);
        for flush in flushes.into_iter().flatten() {
            time::timeout_at(soon(), flush.finish()).await.expect("the flush completes").unwrap();
        }
        assert_eq!(fixture.partition.status().high_watermark, Offset(5));
    });
}

#[test]
fn new_leader_does_not_commit_records_with_pending_flush() {
    run(|| async {
        let fixture = flushing(1).await;
        let delayed = fixture.append(Acks::All).unwrap().delayed;
        fixture.sim_disk.set_faults(simulated::DiskFaults { stalled_sync: true, ..simulated::DiskFaults::default() });
        assert!(matches!(fixture.update(2, 1, 1, &[1, 2]), UpdateResult::Follows { .. }));
        let election = fixture.elect(2, 2, &[1]);
        fixture.sim_disk.set_faults(simulated::DiskFaults::default());
        election.finish().await;
        let status = fixture.partition.status();
        assert!(status.high_watermark <= fixture.partition.locked().log().recovery_point(), "{status:?}");
        drop(delayed);
    });
}

#[test]
fn expiry_ignores_clock_jump_before_first_retention_check() {
    run(|| async {
        let node = runtime::simulation::add_node("broker", [10, 0, 0, 1].into());
        let (report, mut reported) = mpsc::unbounded_channel();
        runtime::simulation::start(node, async move {
            let clock = SharedExpiryClock::default();
            let started_at = runtime::time::wall_now();
            runtime::simulation::set_clock(node, 86_400_000, 0);
            report.send(clock.now().0 - started_at).unwrap();
        });
        assert_eq!(reported.recv().await, Some(0));
    });
}
