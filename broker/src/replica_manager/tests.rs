//! Tests of the replica manager across restarts and metadata changes, on simulated disks.

mod background_flush;
mod changes;
mod compaction;
mod corruption;
mod creation;
mod loading;
mod moved_logs;
mod moving;
mod strays;
mod topic_ids;

use super::*;
use crate::partition::{
    Replica,
    acknowledgement::Acks,
    rejection::AppendRejection,
    replica::appending::{AppendError, LogAppendResult},
};
use metadata::delta::Delta;
use metadata::record::{LeaderRecoveryState, Record};
use protocol::compression::Compression;
use protocol::error_code::ErrorCode;
use protocol::ids::{
    BrokerEpoch, Offset, PartitionEpoch, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicId, WallMillis,
};
use protocol::record_batch::{BatchBuilder, BatchHeader};
use runtime::simulation::{self, SimOptions, disk as simulated};
use runtime::time;
use std::future::Future;
use std::time::Duration;

const LOCAL: BrokerId = BrokerId(1);
const CLUSTER: &str = "AAAAAAAAAAAAAAAAAAAAAQ";

pub(crate) fn run<F: Future<Output = ()> + 'static>(test: impl FnOnce() -> F + Send + 'static) {
    simulation::run(1, SimOptions::default(), test).result.expect("the test passes");
}

fn incarnation(start: u128) -> IncarnationId {
    IncarnationId(uuid::Uuid::from_u128(start))
}

fn topic_id(topic: u128) -> TopicId {
    TopicId(uuid::Uuid::from_u128(topic))
}

fn tp(topic: u128) -> TopicPartition {
    TopicPartition { topic_id: topic_id(topic), partition: PartitionIndex(0) }
}

/// A broker that can be restarted on the same disks, and the metadata image that it receives.
pub(crate) struct Fixture {
    disk: simulated::SimDisk,
    /// The log directories other than the first.
    other_disks: Vec<simulated::SimDisk>,
    starts: u128,
    pub(crate) image: Image,
    partitions: Option<Arc<ReplicaManager>>,
    channels: Option<ReplicationChannels>,
    /// The logs that the last start reported as corrupt.
    corrupt_logs: Vec<(String, PartitionIndex)>,
    /// The logs that it reported as removed.
    removed_logs: Vec<TopicPartition>,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        Self {
            disk: simulated::SimDisk::new(1),
            other_disks: Vec::new(),
            starts: 0,
            image: Image::default(),
            partitions: None,
            channels: None,
            corrupt_logs: Vec::new(),
            removed_logs: Vec::new(),
        }
    }

    /// Returns a broker that has started with an empty disk, and has registered.
    pub(crate) async fn registered() -> Self {
        let mut fixture = Self::new();
        fixture.start().await;
        fixture.register();
        fixture
    }

    /// Loads the log directories, and returns the broker epoch of the previous clean shutdown, if any.
    pub(crate) async fn start(&mut self) -> Option<BrokerEpoch> {
        // Release the directory locks, as the exit of a process does.
        (self.partitions, self.channels) = (None, None);
        self.starts += 1;
        let loaded = self.load(CLUSTER).await.expect("the log directory belongs to this broker");
        self.partitions = Some(loaded.partitions);
        self.channels = Some(loaded.channels);
        self.corrupt_logs = loaded.corrupt_logs;
        self.removed_logs = loaded.removed_logs;
        loaded.previous_broker_epoch
    }

    async fn load(&self, cluster_id: &str) -> Result<LoadedReplicas, LogDirLoadError> {
        let config = ReplicaManagerConfig {
            node_id: LOCAL,
            cluster_id: cluster_id.to_owned(),
            incarnation_id: incarnation(self.starts),
            properties: Arc::new(Properties::new().with("gregor.single.machine.sync.enable", "false").unwrap()),
        };
        let disks = [&self.disk].into_iter().chain(&self.other_disks).cloned().map(Disk::simulated).collect();
        ReplicaManager::load(config, disks).await
    }

    pub(crate) fn partitions(&self) -> &Arc<ReplicaManager> {
        self.partitions.as_ref().expect("the broker is started")
    }

    /// Applies records to the metadata image and delivers the result to the broker.
    pub(crate) fn publish(&mut self, records: &[Record]) {
        let mut delta = Delta::new(&self.image);
        records.iter().for_each(|record| delta.apply(record));
        let (image, changes) = delta.finish();
        self.image = image;
        self.partitions().apply(&self.image, &changes);
    }

    pub(crate) fn register(&mut self) {
        self.publish(&[Record::RegisterBroker {
            broker_id: LOCAL,
            incarnation_id: incarnation(self.starts),
            listeners: Vec::new(),
            rack: None,
            directories: self.partitions().online_directories(),
            fenced: false,
            controlled_shutdown: false,
            features: SortedMap::new(),
        }]);
    }

    fn create_topic(&mut self, topic: u128, leader: i32) {
        self.create_named(topic, "orders", leader);
    }

    pub(crate) fn create_named(&mut self, topic: u128, name: &str, leader: i32) {
        let replicas = vec![LOCAL, BrokerId(2)];
        self.publish(&[
            Record::Topic { name: name.to_owned(), topic_id: topic_id(topic) },
            Record::Partition {
                topic_id: topic_id(topic),
                partition: PartitionIndex(0),
                replicas,
                directories: Vec::new(),
                isr: vec![BrokerId(leader)],
                elr: Vec::new(),
                last_known_elr: Vec::new(),
                leader: Some(BrokerId(leader)),
                leader_epoch: LeaderEpoch(0),
                partition_epoch: PartitionEpoch(0),
                leader_recovery_state: LeaderRecoveryState::Recovered,
            },
        ]);
    }

    fn delete_topic(&mut self, topic: u128) {
        self.publish(&[Record::RemoveTopic { topic_id: topic_id(topic) }]);
    }

    /// Waits until this broker leads the topic's partition, and returns the replica.
    async fn await_leader(&self, topic: u128) -> Arc<Partition> {
        for _ in 0..1_000 {
            let found = self.partitions().get(tp(topic));
            if let Some(found) = found.filter(|partition| partition.status().is_leader) {
                return found;
            }
            time::sleep(Duration::from_millis(5)).await;
        }
        panic!("the broker never became the leader of topic {topic}");
    }

    fn directories(&self) -> Vec<String> {
        let kept = directory::list(&Disk::simulated(self.disk.clone())).unwrap();
        kept.into_iter().map(|(name, _)| name).collect()
    }
}

use storage::directory;

/// Returns a record that sets the leader and ISR of partition 0. With an empty ISR, this broker is the last known ELR.
/// The election of a sole ISR member from outside the previous ISR is unclean.
pub(crate) fn leader_change(topic: u128, leader: Option<i32>, isr: &[i32]) -> Record {
    Record::PartitionChange {
        topic_id: topic_id(topic),
        partition: PartitionIndex(0),
        isr: Some(isr.iter().copied().map(BrokerId).collect()),
        elr: None,
        last_known_elr: isr.is_empty().then(|| vec![LOCAL]),
        leader: Some(leader.map(BrokerId)),
        leader_recovery_state: Some(match isr {
            [_] => LeaderRecoveryState::Recovering,
            _ => LeaderRecoveryState::Recovered,
        }),
        replicas: None,
        adding_replicas: None,
        removing_replicas: None,
    }
}

/// Adds a new replica assignment to a partition change.
fn with_replicas(mut change: Record, to: &[i32]) -> Record {
    if let Record::PartitionChange { replicas, .. } = &mut change {
        *replicas = Some(to.iter().copied().map(BrokerId).collect());
    }
    change
}

fn append(partition: &Arc<Partition>) {
    try_append(partition).unwrap();
}

fn try_append(partition: &Arc<Partition>) -> Result<LogAppendResult, AppendError> {
    try_append_value(partition, b"value")
}

fn try_append_value(partition: &Arc<Partition>, value: &[u8]) -> Result<LogAppendResult, AppendError> {
    append_to(&mut partition.locked(), value)
}

fn append_to(replica: &mut Replica, value: &[u8]) -> Result<LogAppendResult, AppendError> {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.push(WallMillis(0), None, Some(value), &[]);
    let mut batch = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE).to_vec();
    let header = BatchHeader::parse(&batch).unwrap();
    replica.append_as_leader(&mut batch, &[header], Acks::Leader)
}

#[test]
fn broker_hosts_replicas_only_after_its_incarnation_is_registered() {
    run(|| async {
        let mut fixture = Fixture::new();
        assert_eq!(fixture.start().await, None);
        // The broker ignores metadata that precedes the registration of this incarnation.
        fixture.create_topic(1, 1);
        time::sleep(Duration::from_secs(1)).await;
        assert!(fixture.partitions().get(tp(1)).is_none());
        fixture.register();
        let partition = fixture.await_leader(1).await;
        append(&partition);
        assert_eq!(partition.status().high_watermark, Offset(1));
    });
}

#[test]
fn follower_starts_fetching_and_stops_when_elected() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 2);
        let mut fetching = fixture.channels.take().unwrap().fetching;
        match fetching.recv().await {
            Some(FetcherCommand::Follow { leader, leader_epoch, .. }) => {
                assert_eq!((leader, leader_epoch), (BrokerId(2), LeaderEpoch(0)));
            }
            other => panic!("{other:?}"),
        }
        fixture.publish(&[leader_change(1, Some(1), &[1, 2])]);
        assert!(matches!(fetching.recv().await, Some(FetcherCommand::Stop { .. })));
        assert_eq!(fixture.await_leader(1).await.status().leader_epoch, LeaderEpoch(1));
    });
}

/// Returns a record that sets `min.insync.replicas` of the topic `orders`.
fn min_insync_replicas(value: i32) -> Record {
    let name = "min.insync.replicas".to_owned();
    Record::Config { resource: ConfigResource::Topic("orders".into()), name, value: Some(value.to_string()) }
}

#[test]
fn leader_commits_nothing_when_one_update_lowers_min_isr_and_moves_leadership() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 1);
        fixture.publish(&[min_insync_replicas(2)]);
        let partition = fixture.await_leader(1).await;
        append(&partition);
        assert_eq!(partition.status().high_watermark, Offset(0), "the ISR is below min.insync.replicas");
        // The broker was isolated: broker 2, which may not have the record, is already the leader.
        fixture.publish(&[leader_change(1, Some(2), &[2]), min_insync_replicas(1)]);
        let status = partition.status();
        assert_eq!((status.is_leader, status.high_watermark), (false, Offset(0)));
        // If the broker is still the leader, the lower minimum advances the high watermark.
        fixture.publish(&[min_insync_replicas(2)]);
        fixture.publish(&[leader_change(1, Some(1), &[1])]);
        let partition = fixture.await_leader(1).await;
        append(&partition);
        assert_eq!(partition.status().high_watermark, Offset(0));
        fixture.publish(&[min_insync_replicas(1)]);
        assert_eq!(partition.status().high_watermark, Offset(2));
    });
}

#[test]
fn clean_shutdown_epoch_is_reported_only_by_next_start() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 1);
        append(&fixture.await_leader(1).await);
        fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
        assert_eq!(fixture.start().await, Some(BrokerEpoch(7)));
        let found = |fixture: &Fixture| {
            let replicas = fixture.partitions().replicas.lock();
            let status = replicas.unclaimed[&tp(1)].status();
            (status.log_end_offset, status.high_watermark)
        };
        assert_eq!(found(&fixture), (Offset(1), Offset(1)), "the high watermark is restored");
        assert_eq!(fixture.start().await, None, "the previous incarnation crashed");
        assert_eq!(found(&fixture).0, Offset(1));
    });
}

#[test]
fn checkpointed_high_watermark_survives_power_loss() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 1);
        let partition = fixture.await_leader(1).await;
        append(&partition);
        let closed = partition.locked().close().unwrap();
        closed.await.unwrap();
        fixture.partitions().write_high_watermarks(0).await;
        drop(partition);
        fixture.disk.power_loss();
        fixture.start().await;
        let replicas = fixture.partitions().replicas.lock();
        assert_eq!(replicas.unclaimed[&tp(1)].status().high_watermark, Offset(1));
    });
}

fn pending_deletions(fixture: &Fixture) -> usize {
    fixture.disk.files().iter().filter(|path| path.ends_with(".deleted")).count()
}

#[test]
fn segments_deleted_by_retention_stay_deleted_after_power_loss() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 1);
        let partition = fixture.await_leader(1).await;
        (0..3).for_each(|_| append(&partition));
        // The records have timestamp 0, so retention has expired them.
        fixture.partitions().delete_old_segments(0, true).await;
        assert_eq!(partition.status().log_start_offset, Offset(3));
        assert!(pending_deletions(&fixture) > 0);
        time::sleep(Duration::from_secs(61)).await;
        assert_eq!(pending_deletions(&fixture), 0);
        append(&partition);
        drop(partition);
        fixture.disk.power_loss();
        fixture.start().await;
        let replicas = fixture.partitions().replicas.lock();
        assert_eq!(replicas.unclaimed[&tp(1)].status().log_start_offset, Offset(3));
    });
}

#[test]
fn recreated_topic_does_not_inherit_checkpoints() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 1);
        let old = fixture.await_leader(1).await;
        (0..3).for_each(|_| append(&old));
        fixture.partitions().delete_old_segments(0, true).await;
        fixture.partitions().write_high_watermarks(0).await;
        assert_eq!(old.status().log_start_offset, Offset(3));
        fixture.delete_topic(1);
        fixture.create_topic(2, 1);
        let new = fixture.await_leader(2).await;
        append(&new);
        let closed = new.locked().close().unwrap();
        closed.await.unwrap();
        drop((old, new));
        fixture.disk.power_loss();
        fixture.start().await;
        let replicas = fixture.partitions().replicas.lock();
        let status = replicas.unclaimed[&tp(2)].status();
        assert_eq!((status.log_start_offset, status.log_end_offset), (Offset(0), Offset(1)));
        assert_eq!(status.high_watermark, Offset(0), "the new topic has no checkpoint yet");
    });
}

#[test]
fn recreated_topic_gets_new_log() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 1);
        let old = fixture.await_leader(1).await;
        append(&old);
        fixture.delete_topic(1);
        let rejected = old.locked().append_as_leader(&mut [], &[], Acks::Leader).map(|_| ());
        assert!(matches!(
            rejected,
            Err(crate::partition::replica::appending::AppendError::Rejected(AppendRejection::Offline))
        ));
        fixture.create_topic(2, 1);
        let new = fixture.await_leader(2).await;
        assert_eq!(new.status().log_end_offset, Offset(0));
        assert_eq!(fixture.directories().len(), 2, "the old log awaits deletion: {:?}", fixture.directories());
        time::sleep(Duration::from_secs(61)).await;
        assert_eq!(fixture.directories(), ["orders-0"]);
    });
}

#[test]
fn topic_leaves_no_directory_when_deleted_during_log_creation() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        for topic in 1..20 {
            fixture.create_topic(topic, 1);
            fixture.delete_topic(topic);
            time::sleep(Duration::from_millis(topic as u64 % 3)).await;
        }
        fixture.create_topic(20, 1);
        assert_eq!(fixture.await_leader(20).await.status().log_end_offset, Offset(0));
        time::sleep(Duration::from_secs(61)).await;
        assert_eq!(fixture.directories(), ["orders-0"]);
    });
}

#[test]
fn log_is_quarantined_when_metadata_does_not_assign_it() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 1);
        append(&fixture.await_leader(1).await);
        fixture.start().await;
        // The topic was deleted and recreated while the broker was down.
        fixture.delete_topic(1);
        fixture.create_topic(2, 1);
        fixture.register();
        assert_eq!(fixture.await_leader(2).await.status().log_end_offset, Offset(0));
        assert!(fixture.partitions().get(tp(1)).is_none());
        let directories = fixture.directories();
        assert!(directories.len() == 2 && directories[1].ends_with("-stray"), "{directories:?}");
    });
}

#[test]
fn unopenable_log_is_reported_at_start_and_recreated_on_follower() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 1);
        append(&fixture.await_leader(1).await);
        fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
        fixture.disk.corrupt("orders-0/partition.metadata", simulated::FileCorruption::FlipBit { position: 3, bit: 1 });
        assert_eq!(fixture.start().await, Some(BrokerEpoch(7)));
        assert_eq!(fixture.corrupt_logs, [("orders".to_owned(), PartitionIndex(0))]);
        fixture.publish(&[leader_change(1, Some(2), &[2])]);
        fixture.register();
        for _ in 0..100 {
            time::sleep(Duration::from_millis(5)).await;
        }
        let recreated = fixture.partitions().get(tp(1)).expect("the replica has a new log");
        assert_eq!(recreated.status().log_end_offset, Offset(0));
    });
}

#[test]
fn load_fails_when_directory_is_locked_or_belongs_to_another_cluster() {
    run(|| async {
        let mut fixture = Fixture::new();
        fixture.start().await;
        assert!(matches!(fixture.load(CLUSTER).await, Err(LogDirLoadError::Log { .. })), "the directory is locked");
        (fixture.partitions, fixture.channels) = (None, None);
        assert!(matches!(fixture.load("AAAAAAAAAAAAAAAAAAAAAg").await, Err(LogDirLoadError::Foreign { .. })));
    });
}

#[test]
fn load_ignores_malformed_checkpoint_files() {
    for name in ["recovery-point-offset-checkpoint", "replication-offset-checkpoint", "log-start-offset-checkpoint"] {
        for length in [0, 1, 9] {
            run(move || async move {
                let mut fixture = Fixture::registered().await;
                fixture.create_topic(1, 1);
                append(&fixture.await_leader(1).await);
                // The record has timestamp 0, so retention moves the log start offset past it.
                fixture.partitions().delete_old_segments(0, true).await;
                append(&fixture.await_leader(1).await);
                fixture.partitions().shutdown(Some(BrokerEpoch(7))).await;
                assert!(fixture.disk.corrupt(name, simulated::FileCorruption::LoseTail { length }), "{name}");
                assert_eq!(fixture.start().await, Some(BrokerEpoch(7)));
                let replicas = fixture.partitions().replicas.lock();
                let status = replicas.unclaimed[&tp(1)].status();
                assert_eq!((status.log_start_offset, status.log_end_offset), (Offset(1), Offset(2)));
            });
        }
    }
}

#[test]
fn disk_failure_takes_only_its_replicas_offline_and_new_logs_use_other_disk() {
    run(|| async {
        let mut fixture = Fixture::new();
        fixture.other_disks = vec![simulated::SimDisk::new(2)];
        fixture.start().await;
        fixture.register();
        fixture.create_named(1, "orders", 1);
        let first = fixture.await_leader(1).await;
        fixture.create_named(2, "audit", 1);
        let second = fixture.await_leader(2).await;
        assert_eq!(
            (first.directory(), second.directory()),
            (0, 1),
            "each log goes to the directory with the fewest logs"
        );
        let (_trigger, stop) = runtime::sync::shutdown();
        task::spawn("replica-manager", fixture.partitions().clone().run(stop));
        fixture.disk.set_faults(simulated::DiskFaults { offline: true, ..simulated::DiskFaults::default() });
        let rejected = first.locked().append_as_leader(&mut [], &[], Acks::Leader).map(|_| ()).unwrap_err();
        assert_eq!(rejected.error_code(), ErrorCode::KafkaStorageError);
        for _ in 0..100 {
            time::sleep(Duration::from_millis(5)).await;
        }
        assert_eq!(fixture.partitions().failed_directories().len(), 1);
        append(&second);
        assert_eq!(second.status().log_end_offset, Offset(1));
        for topic in 3..6 {
            fixture.create_named(topic, &format!("new-{topic}"), 1);
            assert_eq!(fixture.await_leader(topic).await.directory(), 1);
        }
    });
}

#[test]
fn failure_of_only_disk_leaves_no_directory_online() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 1);
        let partition = fixture.await_leader(1).await;
        let (_trigger, stop) = runtime::sync::shutdown();
        task::spawn("replica-manager", fixture.partitions().clone().run(stop));
        fixture.disk.set_faults(simulated::DiskFaults { offline: true, ..simulated::DiskFaults::default() });
        let mut batch = [0; 0];
        let failed = partition.locked().append_as_leader(&mut batch, &[], Acks::Leader).map(|_| ());
        assert!(failed.is_err(), "{failed:?}");
        time::timeout(Duration::from_secs(1), fixture.partitions().all_directories_failed())
            .await
            .expect("all directories have failed");
        assert!(fixture.partitions().online_directories().is_empty());
    });
}

/// Returns a cleanly stopped broker with one topic in each of two log directories.
async fn stopped_with_two_directories() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.other_disks.push(simulated::SimDisk::new(2));
    fixture.start().await;
    fixture.register();
    for topic in 1..=2 {
        fixture.create_named(topic, &format!("topic-{topic}"), 1);
        append(&fixture.await_leader(topic).await);
    }
    fixture.partitions().shutdown(Some(BrokerEpoch(9))).await;
    fixture
}

const OFFLINE: simulated::DiskFaults = simulated::DiskFaults {
    read_error: 0,
    append_error: 0,
    short_write: 0,
    sync_error: 0,
    slow_sync: 0,
    slow_sync_ms: 0,
    slow_write_ms: 0,
    stalled_sync: false,
    hung: false,
    slow_read: 0,
    slow_append: 0,
    throttled_write_ms: 0,
    stalled_lock: 0,
    no_space: false,
    offline: true,
};

#[test]
fn load_skips_offline_directory_and_reports_unclean_shutdown() {
    run(|| async {
        let mut fixture = stopped_with_two_directories().await;
        fixture.disk.set_faults(OFFLINE);
        assert_eq!(fixture.start().await, None, "the offline directory may have lost records");
        assert_eq!(fixture.partitions().online_directories().len(), 1);
        let described = fixture.partitions().describe_directories();
        assert_eq!(described.iter().map(|directory| directory.failed).collect::<Vec<_>>(), [false, true]);
        fixture.publish(&[leader_change(1, None, &[]), leader_change(2, None, &[])]);
        fixture.register();
        fixture.create_named(3, "topic-3", 1);
        fixture.await_leader(3).await;
        assert_eq!(fixture.partitions().get(tp(2)).expect("the log was loaded").status().log_end_offset, Offset(1));
        assert!(fixture.partitions().get(tp(1)).is_none(), "its only log may be in the offline directory");
    });
}

#[test]
fn load_fails_when_all_directories_are_offline() {
    run(|| async {
        let fixture = stopped_with_two_directories().await;
        fixture.disk.set_faults(OFFLINE);
        fixture.other_disks[0].set_faults(OFFLINE);
        assert!(matches!(fixture.load(CLUSTER).await, Err(LogDirLoadError::Log { .. })));
    });
}

#[test]
fn directory_fails_on_read_error_during_log_loading() {
    run(|| async {
        let mut fixture = stopped_with_two_directories().await;
        let mut failed_late = false;
        fixture.disk.set_faults(simulated::DiskFaults { read_error: 60, ..simulated::DiskFaults::default() });
        for _ in 0..60 {
            fixture.start().await;
            failed_late |= !fixture.partitions().failed_directories().is_empty();
            assert!(fixture.partitions().replicas.lock().unclaimed.contains_key(&tp(2)), "the second disk is healthy");
            let files = fixture.disk.files();
            assert!(files.iter().any(|path| path.starts_with("topic-1-0/")), "the log must stay in place: {files:?}");
        }
        assert!(failed_late, "no start detected the failure while loading logs");
    });
}

#[test]
fn directory_stays_online_when_full_disk_prevents_checkpoint() {
    run(|| async {
        let mut fixture = Fixture::registered().await;
        fixture.create_topic(1, 1);
        let partition = fixture.await_leader(1).await;
        (0..3).for_each(|_| append(&partition));
        partition.locked().delete_records(Some(Offset(2))).unwrap();
        let stored = |checkpoint: Checkpoint| checkpoint.get(partition.topic(), PartitionIndex(0));
        fixture.disk.set_faults(simulated::DiskFaults { no_space: true, ..simulated::DiskFaults::default() });
        assert_eq!(stored(fixture.partitions().checkpoint_log_starts(0).await), None);
        assert_eq!(fixture.partitions().online_directories().len(), 1);
        fixture.disk.set_faults(simulated::DiskFaults::default());
        assert_eq!(stored(fixture.partitions().checkpoint_log_starts(0).await), Some(Offset(2)));
    });
}

#[test]
fn abandoned_log_creation_does_not_cancel_later_one() {
    let mut replicas = ReplicaMap::default();
    let tp = tp(1);
    let mut begin = || {
        let creating = replicas.begin_creation();
        replicas.hosted.insert(tp, creating);
        replicas.creations
    };
    let earlier = begin();
    let later = begin();
    replicas.abandon_creation(tp, earlier);
    assert!(replicas.is_creating(tp, later) && replicas.without_log.is_empty());
    replicas.abandon_creation(tp, later);
    assert!(!replicas.hosted.contains_key(&tp) && replicas.without_log.contains(&tp));
}

#[test]
fn directory_writes_checkpoint_while_fsync_hangs_on_another() {
    run(|| async {
        let mut broker = Fixture::new();
        broker.other_disks = vec![simulated::SimDisk::new(2)];
        broker.start().await;
        broker.register();
        broker.create_named(1, "orders", 1);
        let first = broker.await_leader(1).await;
        broker.create_named(2, "audit", 1);
        let second = broker.await_leader(2).await;
        assert_eq!((first.directory(), second.directory()), (0, 1));
        append(&first);
        broker.disk.set_faults(simulated::DiskFaults { stalled_sync: true, ..simulated::DiskFaults::default() });
        let (_trigger, stop) = runtime::sync::shutdown();
        task::spawn("replica-manager", broker.partitions().clone().run(stop));
        time::sleep(Duration::from_secs(12)).await;
        append(&second);
        time::sleep(Duration::from_secs(12)).await;
        let healthy = Disk::simulated(broker.other_disks[0].clone());
        let written = storage::Checkpoint::read(&healthy, storage::checkpoint::HIGH_WATERMARK).unwrap();
        assert_eq!(written.get("audit", PartitionIndex(0)), Some(Offset(1)));
    });
}

#[test]
fn timestamp_lookup_searches_later_segments_when_record_of_first_is_deleted() {
    use crate::partition::replica::offset_lookup::{LookupOrigin, OffsetSpec};

    run(|| async {
        let mut fixture = Fixture::new();
        fixture.start().await;
        fixture.register();
        let resource = ConfigResource::Topic("orders".into());
        fixture.publish(&[Record::Config {
            resource,
            name: "internal.segment.bytes".into(),
            value: Some("400".into()),
        }]);
        fixture.create_topic(1, 1);
        let partition = fixture.await_leader(1).await;
        for offset in 0..=20 {
            let timestamp = WallMillis(if offset % 20 == 0 { 9 } else { 0 });
            let mut builder = BatchBuilder::new(Compression::None);
            builder.push(timestamp, None, Some(b"value"), &[]);
            let mut batch = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE).to_vec();
            let header = BatchHeader::parse(&batch).unwrap();
            partition.locked().append_as_leader(&mut batch, &[header], Acks::Leader).unwrap();
        }
        drop(partition.locked().delete_records(Some(Offset(1))).unwrap());
        assert!(partition.locked().log().first_segment_lookup(WallMillis(9), Offset(21)).is_partial());

        let found = partition.list_offset(None, OffsetSpec::AtTimestamp(WallMillis(9)), LookupOrigin::Replica).await;
        assert_eq!(found.unwrap().map(|found| found.offset), Some(Offset(20)));
    });
}
