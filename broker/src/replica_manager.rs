//! The replica manager: holds every replica on this broker and applies metadata changes to them.
//!
//! It passes each change to the affected [`crate::partition`] and starts or stops fetching; it never decides leadership
//! or commits. It stays inactive until the metadata contains the registration of this incarnation, because earlier
//! metadata may be older than the logs. Driven by the metadata cache, which delivers every image in order.

mod background_flush;
mod changes;
mod checkpoints;
mod compaction;
mod creation;
mod earlier_cleanup;
mod loading;
mod metadata_checkpoint;
mod monitoring;
pub mod moving;
mod peers;
mod removal;
mod repairs;
mod resuming;
mod retention;
mod strays;
mod topic_ids;
mod updates;

pub use compaction::{CleanerStats, CleanerStatus};
pub use loading::{LoadedReplicas, LogDirLoadError, ReplicaManagerConfig, ReplicationChannels};

use crate::inter_broker::InterBrokerClient;
use crate::partition::{
    Partition,
    changes::Job,
    config::{ReplicaConfig, ThrottledRoles, log_config},
    context::{CheckpointRequest, FailedLog, ReplicaContext},
    replica::roles::UpdateResult,
    update::PartitionUpdate,
};
use crate::remote_storage::ownership;
use crate::topic_configs::TopicConfigCache;
use collections::{SortedMap, SortedSet};
use metadata::config::effective::{ConfigLayers, broker_value};
use metadata::config::{Properties, broker_keys, cordon};
use metadata::image::{Image, PartitionImage};
use metadata::record::ConfigResource;
use protocol::ids::{
    BrokerId, DirectoryId, IncarnationId, LeaderEpoch, MetadataOffset, PartitionIndex, TopicId, TopicPartition,
};
use protocol::internal::DirectoryFault;
use runtime::disk::{DirectoryLock, Disk, Stalled};
use runtime::sync::{AsyncMutex, Lock, Notify, Semaphore, mpsc};
use runtime::{reachable, task, time::Instant};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use storage::Checkpoint;

/// The limit on concurrent syncs for elections, and for retention. Each one blocks a thread on the disk.
const DISK_CONCURRENCY: usize = 64;

/// A command for the replica fetchers.
#[derive(Clone, Debug)]
pub enum FetcherCommand {
    /// Start to fetch a partition from its leader.
    Follow {
        /// The local follower replica.
        partition: Arc<Partition>,
        /// The leader to fetch from.
        leader: BrokerId,
        /// The leader epoch to fetch in.
        leader_epoch: LeaderEpoch,
        /// Whether the follower syncs what it fetches before its next fetch.
        syncs: bool,
    },
    /// Go on fetching a partition, for which the need to sync may have changed.
    Regroup {
        /// The local follower replica.
        partition: Arc<Partition>,
        /// See [`Self::Follow`].
        syncs: bool,
    },
    /// Stop fetching a partition.
    Stop {
        /// The partition to remove from its fetcher.
        partition: TopicPartition,
    },
    /// Replace the fetchers' tasks, which may be blocked on a stalled disk. The new ones skip its partitions.
    Restart,
}

/// The state of one log directory.
struct LogDirectory {
    disk: Disk,
    id: DirectoryId,
    /// Whether `Orders-0` and `orders-0` are the same directory.
    ignores_case: bool,
    /// Whether the disk was nearly full when the broker started.
    started_nearly_full: bool,
    /// How much retention has deleted while the disk was nearly full.
    freed_bytes: AtomicU64,
    failed: AtomicBool,
    /// Whether it has failed for another reason than its timeout.
    has_io_error: AtomicBool,
    /// Whether it has failed because a write found no space.
    has_run_out_of_space: AtomicBool,
    /// Whether the disk was nearly full at the last check.
    is_nearly_full: AtomicBool,
    /// Whether a checkpoint file could not be written because the disk is full.
    has_stale_checkpoint: AtomicBool,
    /// The number of quarantined logs and partial logs that may be the only copy, as of the last check.
    strays: AtomicUsize,
    /// The number of logs that a move replaces or has replaced, and that still have their names. No shutdown closes them.
    replaced_logs: AtomicUsize,
    origins: strays::LogOrigins,
    /// Limits concurrent log creations.
    creations: Semaphore,
    /// Limits concurrent leader epoch syncs. Elections must not queue behind creations.
    elections: Arc<Semaphore>,
    /// The contents of the checkpoint files. The lock serializes writes to them.
    checkpoints: AsyncMutex<Checkpoints>,
    /// When the last complete checkpoint for the logs that have moved here began. Held during the next one.
    moves_checkpointed_at: AsyncMutex<Option<Instant>>,
    /// Held while retention runs, so that a run that finds nothing to delete ends after the one that has found it.
    retention: AsyncMutex<()>,
    _lock: DirectoryLock,
}

/// The status of a log directory, for DescribeLogDirs and metrics.
#[derive(Clone, Debug)]
pub struct DirectoryDescription {
    /// The disk, rooted at the log directory.
    pub disk: Disk,
    /// Whether the log directory has failed.
    pub failed: bool,
    /// Why it has failed, or that it is stalled.
    pub fault: Option<DirectoryFault>,
    /// The number of quarantined logs and partial logs that may be the only copy of acknowledged records.
    pub strays: usize,
    /// Whether the directory receives no new replicas.
    pub cordoned: bool,
}

#[derive(Default)]
struct Checkpoints {
    high_watermarks: Checkpoint,
    recovery_points: Checkpoint,
    log_starts: Checkpoint,
    first_dirty_offsets: Checkpoint,
    topic_ids: topic_ids::TopicIds,
    /// The logs that could not be opened or found. Their checkpoint entries are retained.
    unopened: SortedSet<(String, PartitionIndex)>,
    /// Whether one of those logs could not be marked as unrecovered, in which case no clean shutdown file may be written.
    is_any_unmarked: bool,
    /// The offset in the metadata checkpoint, once this process has written one.
    metadata_offset: MetadataOffset,
}

/// A replica that the metadata assigns to this broker, or assigned to it before the restart.
#[derive(Clone)]
enum HostedPartition {
    /// The log is open. The replica may have gone offline since.
    Online(Arc<Partition>),
    /// The log is being created by the attempt with this id. An earlier attempt may still be running.
    Creating(u64),
}

#[derive(Default)]
struct ReplicaMap {
    hosted: SortedMap<TopicPartition, HostedPartition>,
    /// The names of the partition directories that are being created.
    creating: SortedSet<String>,
    /// Those of them that belong in the topic id checkpoint already, with the index of their log directory.
    created: SortedMap<String, (usize, TopicId)>,
    /// The number of creation attempts started, which is also the id of the latest.
    creations: u64,
    load: creation::DirectoryLoad,
    /// The logs that were loaded at startup and are not yet matched to the metadata.
    unclaimed: SortedMap<TopicPartition, Arc<Partition>>,
    /// The assigned replicas whose log could not be opened or created.
    without_log: SortedSet<TopicPartition>,
    /// The replicas in `without_log` for which a creation retry is scheduled.
    retried: SortedSet<TopicPartition>,
    /// The replicas to which metadata is being applied.
    updating: SortedMap<TopicPartition, Arc<Partition>>,
    /// The replicas that have missed metadata because they were stalled.
    deferred: SortedSet<TopicPartition>,
    /// Whether the task that updates the `deferred` replicas is running.
    is_catching_up: bool,
    /// Whether the metadata contains the registration of this incarnation.
    is_active: bool,
    stopped: bool,
}

/// The state of replica moves between log directories.
#[derive(Default)]
struct Moves {
    /// The moves that are about to swap their logs, even if cancelled. Their replicas have no assigned directory.
    swapping: SortedMap<TopicPartition, Arc<moving::MoveProgress>>,
    in_progress: SortedMap<TopicPartition, moving::ReplicaMove>,
    /// The requested log directory of each replica that does not exist here yet.
    preferred: SortedMap<(Arc<str>, PartitionIndex), usize>,
    /// The moves that the last shutdown interrupted: topic, partition and target directory.
    interrupted: Vec<(String, PartitionIndex, usize)>,
}

/// Manages all replicas and log directories of this broker.
pub struct ReplicaManager {
    context: Arc<ReplicaContext>,
    properties: Arc<Properties>,
    topic_configs: TopicConfigCache,
    incarnation_id: IncarnationId,
    directories: Vec<LogDirectory>,
    /// The log directories that were unusable at startup.
    unusable: Vec<Disk>,
    replicas: Lock<ReplicaMap>,
    /// Held while metadata is applied to a replica and its fetcher, so that an older update cannot follow a newer one.
    apply_lock: Lock<()>,
    /// The new replicas that wait for `apply_lock`.
    adoptions: task::Batcher<creation::CreatedReplica, ()>,
    /// Notified when a replica has become leader or has failed to.
    election_ended: Arc<Notify>,
    fetcher_commands: mpsc::UnboundedSender<FetcherCommand>,
    moves: Lock<Moves>,
    failures: Lock<Option<mpsc::UnboundedReceiver<FailedLog>>>,
    /// The queue of each log directory.
    checkpoint_requests: Vec<AsyncMutex<mpsc::UnboundedReceiver<CheckpointRequest>>>,
    /// Notified when a log directory fails.
    failed: Notify,
    cleaner: Lock<CleanerStatus>,
    earlier_cleanup: Lock<earlier_cleanup::EarlierCleanup>,
    /// How repairs reach the other brokers, once they run.
    brokers: OnceLock<InterBrokerClient>,
}

impl ReplicaManager {
    /// Returns the state shared by all replicas.
    pub fn context(&self) -> &Arc<ReplicaContext> {
        &self.context
    }

    /// Returns the log directories that have not failed, for the broker's registration and heartbeats.
    pub fn online_directories(&self) -> Vec<DirectoryId> {
        self.directories.iter().filter(|directory| !directory.has_failed()).map(|directory| directory.id).collect()
    }

    /// Returns whether the file system of any log directory ignores the case of names.
    pub fn ignores_case(&self) -> bool {
        self.directories.iter().any(|directory| directory.ignores_case)
    }

    /// Returns the ids of the failed log directories.
    pub fn failed_directories(&self) -> Vec<DirectoryId> {
        self.directories.iter().filter(|directory| directory.has_failed()).map(|directory| directory.id).collect()
    }

    /// Returns whether a log directory has failed, or was unusable at startup.
    fn has_offline_directory(&self) -> bool {
        !self.unusable.is_empty() || self.directories.iter().any(LogDirectory::has_failed)
    }

    /// Returns the ids of the cordoned log directories, or `None` while the metadata is from before this incarnation,
    /// and may have an old configuration.
    pub fn cordoned_directories(&self) -> Option<Vec<DirectoryId>> {
        let image = self.context.image.get();
        image.broker(self.context.local).filter(|broker| broker.incarnation_id == self.incarnation_id)?;
        let value = cordon::value(&image, &self.properties);
        let cordoned = self.directories.iter().filter(|directory| cordon::includes(&value, &directory.disk.root()));
        Some(cordoned.map(|directory| directory.id).collect())
    }

    fn is_cordoned(&self, disk: &Disk) -> bool {
        cordon::includes(&cordon::value(&self.context.image.get(), &self.properties), &disk.root())
    }

    /// Describes all log directories in index order, followed by those that were unusable at startup.
    pub fn describe_directories(&self) -> Vec<DirectoryDescription> {
        let describe = |directory: &LogDirectory| DirectoryDescription {
            disk: directory.disk.clone(),
            failed: directory.has_failed(),
            fault: directory.fault(),
            strays: directory.strays.load(Ordering::Relaxed),
            cordoned: self.is_cordoned(&directory.disk),
        };
        let unusable = self.unusable.iter().map(|disk| DirectoryDescription {
            disk: disk.clone(),
            failed: true,
            fault: Some(DirectoryFault::IoError),
            strays: 0,
            cordoned: self.is_cordoned(disk),
        });
        self.directories.iter().map(describe).chain(unusable).collect()
    }

    /// Waits until every log directory has failed, at which point the broker must stop (`LogManager`, KIP-112).
    pub async fn all_directories_failed(&self) {
        loop {
            let failed = self.failed.notified();
            if self.online_directories().is_empty() {
                return;
            }
            failed.await;
        }
    }

    /// Returns the local replica of a partition, if its log is open.
    pub fn get(&self, tp: TopicPartition) -> Option<Arc<Partition>> {
        match self.replicas.lock().hosted.get(&tp) {
            Some(HostedPartition::Online(partition)) => Some(partition.clone()),
            Some(HostedPartition::Creating(_)) | None => None,
        }
    }

    /// Returns every replica whose log is open.
    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.replicas.lock().online().collect()
    }

    /// Returns the assigned replicas whose log could not be opened or created.
    pub fn without_log(&self) -> SortedSet<TopicPartition> {
        self.replicas.lock().without_log.clone()
    }

    /// Returns the signal that fires when a partition loses its leader, a replica has no log, or an elected replica's
    /// log has a later leader epoch.
    pub fn leader_lost(&self) -> &Notify {
        &self.context.leader_lost
    }

    /// Runs the periodic ISR shrink check on every leader replica that may have a lagging follower.
    pub fn tick(&self) {
        for partition in self.take_scheduled(Job::IsrCheck) {
            match partition.lock_unless_stalled() {
                Ok(mut replica) => replica.tick(),
                Err(Stalled::Temporary) => partition.changes().schedule(Job::IsrCheck),
                Err(Stalled::Permanent) => {}
            }
        }
    }

    /// Warns if the node's static `min.insync.replicas` differs from the cluster-wide value, which overrides it.
    fn check_min_insync_replicas(&self, image: &Image) {
        let name = broker_keys::MIN_INSYNC_REPLICAS.name();
        let own = self.properties.get(name);
        let all = image.configs.get(&ConfigResource::Broker(None), name);
        if let (Some(own), Some(all)) = (own, all)
            && own.value != all
        {
            tracing::warn!(
                "{name}={} in this node's configuration has no effect: the cluster has {all}; change it for all \
                 nodes with `kafka-configs --alter --entity-type brokers --entity-default --add-config {name}=N`",
                own.value
            );
        }
    }

    /// Reconciles one partition with the metadata: creates, updates or removes the local replica.
    fn reconcile(self: &Arc<Self>, image: &Arc<Image>, tp: TopicPartition, reconfigured: &ConfigChanges) {
        let state = image.partition(tp).filter(|state| state.replicas.contains(&self.context.local));
        let (Some(state), Some(topic)) = (state, image.topic(tp.topic_id)) else {
            self.remove(image, tp);
            return;
        };
        let lost = is_replaceable(state, self.context.local);
        let unclaimed = self.replicas.lock().unclaimed.get(&tp).cloned();
        if let Some(found) = unclaimed {
            self.configure(image, &found);
            self.correct_assignment(image, &found);
        } else if (lost || self.directories.len() > 1)
            && let Some(hosted) = self.get(tp)
        {
            // The report of a cancelled move may arrive late, and a failure takes all unassigned replicas offline.
            self.correct_assignment(image, &hosted);
        }
        let (partition, creation) = {
            let mut replicas = self.replicas.lock();
            let partition = match replicas.hosted.get(&tp).cloned() {
                Some(HostedPartition::Online(partition)) => Some(partition),
                // The creation task applies the latest metadata when it finishes.
                Some(HostedPartition::Creating(_)) => return,
                None => {
                    let found = replicas.unclaimed.remove(&tp);
                    let hosted = found.clone().map_or_else(|| replicas.begin_creation(), HostedPartition::Online);
                    replicas.hosted.insert(tp, hosted);
                    found
                }
            };
            (partition, replicas.creations)
        };
        match partition {
            Some(partition) => {
                let config = reconfigured.affects(&partition).then(|| self.replica_config(image, &partition));
                self.update(&partition, state, config);
            }
            None => {
                let partitions = self.clone();
                let topic = topic.name.clone();
                task::spawn("log-creation", async move {
                    // The inner future is large and thousands may be queued, so it is allocated only when the job
                    // starts.
                    let job = async move { Box::pin(partitions.create(tp, topic, creation)).await };
                    task::paced(Box::pin(job)).await;
                });
            }
        }
    }

    /// Applies a partition's metadata and any changed configuration to its replica, then updates the fetchers.
    fn update(self: &Arc<Self>, partition: &Arc<Partition>, state: &PartitionImage, config: Option<ReplicaConfig>) {
        let Ok(mut replica) = partition.lock() else { return };
        let updated = replica.update(&update_of(state), config);
        let syncs = replica.syncs_as_follower(&state.isr);
        drop(replica);
        self.change_role(partition, updated, syncs);
    }

    /// Acts on the result of an update: finishes an election, or starts or stops fetching.
    fn change_role(&self, partition: &Arc<Partition>, updated: UpdateResult, syncs: bool) {
        match updated {
            UpdateResult::Ignored | UpdateResult::StillLeader => {}
            UpdateResult::Follows { new_epoch: false, .. } => {
                self.send_to_fetchers(FetcherCommand::Regroup { partition: partition.clone(), syncs });
            }
            UpdateResult::BehindLog | UpdateResult::Follows { new_epoch: true, leader: None, .. } => {
                self.context.leader_lost.notify_one();
                self.send_to_fetchers(FetcherCommand::Stop { partition: partition.id() });
            }
            UpdateResult::Elected(election) => {
                self.send_to_fetchers(FetcherCommand::Stop { partition: partition.id() });
                let elections = self.directories[partition.directory()].elections.clone();
                let ended = self.election_ended.clone();
                task::spawn("leader-transition", async move {
                    let _permit = elections.acquire().await;
                    election.finish().await;
                    ended.notify_waiters();
                });
            }
            UpdateResult::Follows { new_epoch: true, leader: Some(leader), leader_epoch } => {
                self.send_to_fetchers(FetcherCommand::Follow {
                    partition: partition.clone(),
                    leader,
                    leader_epoch,
                    syncs,
                });
            }
        }
    }

    fn send_to_fetchers(&self, command: FetcherCommand) {
        // The send fails only if the receiver has already stopped.
        let _ = self.fetcher_commands.send(command);
    }

    fn apply_broker_configs(&self, image: &Image) {
        let layers = ConfigLayers::for_broker(image, &self.properties, Some(self.context.local));
        let rate = |key| broker_value(&layers, key);
        self.context.throttles.leaders.set_rate(rate(broker_keys::LEADER_REPLICATION_THROTTLED_RATE));
        self.context.throttles.followers.set_rate(rate(broker_keys::FOLLOWER_REPLICATION_THROTTLED_RATE));
        self.context.throttles.moves.set_rate(rate(broker_keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND));
        self.context.remote.copy_quota.set_rate(rate(broker_keys::REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND));
        self.context.remote.fetch_quota.set_rate(rate(broker_keys::REMOTE_LOG_MANAGER_FETCH_MAX_BYTES_PER_SECOND));
        ownership::on_broker_configs(&self.context.remote, image);
        self.context.producers.set_max(broker_value(&layers, broker_keys::GREGOR_PRODUCER_IDS_MAX));
    }

    /// Applies the topic's configuration to a replica whose metadata has not changed with it.
    fn configure(&self, image: &Arc<Image>, partition: &Partition) {
        let config = self.replica_config(image, partition);
        if let Ok(mut replica) = partition.lock() {
            replica.set_config(config);
        }
    }

    fn replica_config(&self, image: &Arc<Image>, partition: &Partition) -> ReplicaConfig {
        let config = self.topic_configs.get(image, partition.topic());
        let index = partition.id().partition;
        let local = self.context.local;
        let throttled = ThrottledRoles {
            leader: config.leader_throttled_replicas.contains(index, local),
            follower: config.follower_throttled_replicas.contains(index, local),
        };
        ReplicaConfig { log: log_config(&config), min_insync_replicas: config.min_insync_replicas, throttled }
    }

    /// Marks a log directory as failed and takes all of its logs offline (KIP-112).
    fn fail_directory(&self, failed: usize) {
        let directory = &self.directories[failed];
        // After the timeout every call fails, which says nothing about the disk.
        if !directory.disk.has_timed_out() {
            directory.has_io_error.store(true, Ordering::Release);
        }
        if directory.failed.swap(true, Ordering::AcqRel) {
            return;
        }
        let reason = directory.failure().describe();
        tracing::error!(directory = %directory.disk.root(), "log directory failed: {reason}");
        reachable!("a log directory failed");
        for partition in self.all().iter().filter(|partition| partition.directory() == failed) {
            partition.go_offline();
        }
        self.failed.notify_waiters();
    }
}

/// The set of topics whose configuration changed.
#[derive(Default)]
struct ConfigChanges {
    all_topics: bool,
    topics: SortedSet<String>,
}

impl ConfigChanges {
    fn new(changed: &SortedSet<ConfigResource>, local: BrokerId) -> Self {
        let mut reconfigured = Self::default();
        for resource in changed {
            match resource {
                ConfigResource::Broker(broker_id) => {
                    reconfigured.all_topics |= broker_id.is_none_or(|broker_id| broker_id == local);
                }
                ConfigResource::Topic(topic) => {
                    reconfigured.topics.insert(topic.clone());
                }
                ConfigResource::Group(_) | ConfigResource::ClientMetrics(_) => {}
            }
        }
        reconfigured
    }

    fn all() -> Self {
        Self { all_topics: true, topics: SortedSet::new() }
    }

    fn is_empty(&self) -> bool {
        !self.all_topics && self.topics.is_empty()
    }

    fn affects(&self, partition: &Partition) -> bool {
        self.all_topics || self.topics.contains(&**partition.topic())
    }
}

impl ReplicaMap {
    fn begin_creation(&mut self) -> HostedPartition {
        self.creations += 1;
        HostedPartition::Creating(self.creations)
    }

    fn is_creating(&self, tp: TopicPartition, creation: u64) -> bool {
        matches!(self.hosted.get(&tp), Some(HostedPartition::Creating(current)) if *current == creation)
    }

    /// Abandons a creation attempt, unless a later one has started.
    fn abandon_creation(&mut self, tp: TopicPartition, creation: u64) {
        if self.is_creating(tp, creation) {
            self.hosted.remove(&tp);
            self.without_log.insert(tp);
        }
    }

    fn online(&self) -> impl Iterator<Item = Arc<Partition>> {
        self.hosted.values().filter_map(|hosted| match hosted {
            HostedPartition::Online(partition) => Some(partition.clone()),
            HostedPartition::Creating(_) => None,
        })
    }

    /// Returns every replica whose log is open, including those not yet matched to the metadata.
    fn with_open_log(&self) -> impl Iterator<Item = Arc<Partition>> {
        self.online().chain(self.unclaimed.values().cloned())
    }
}

impl LogDirectory {
    fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }

    /// Returns why the directory serves no requests, if that is so.
    fn fault(&self) -> Option<DirectoryFault> {
        if self.has_failed() { Some(self.failure()) } else { self.disk.is_stalled().then_some(DirectoryFault::Stalled) }
    }

    /// Returns the cause of a directory that has failed.
    fn failure(&self) -> DirectoryFault {
        // A disk may also hang after its error, and the node then does not restart for it.
        if !self.has_io_error.load(Ordering::Acquire) {
            DirectoryFault::TimedOut
        } else if self.has_run_out_of_space.load(Ordering::Relaxed) {
            DirectoryFault::Full
        } else {
            DirectoryFault::IoError
        }
    }
}

fn update_of(state: &PartitionImage) -> PartitionUpdate<'_> {
    PartitionUpdate {
        leader: state.leader,
        leader_epoch: state.leader_epoch,
        partition_epoch: state.partition_epoch,
        replicas: &state.replicas,
        adding_replicas: &state.adding_replicas,
        removing_replicas: &state.removing_replicas,
        isr: &state.isr,
    }
}

/// Returns whether the broker's replica is out of the ISR, and another broker, which has all committed records, is the
/// leader.
fn is_out_of_sync(state: &PartitionImage, local: BrokerId) -> bool {
    state.leader.is_some_and(|leader| leader != local) && !state.isr.contains(&local)
}

/// Returns whether the replica is out of sync, and the metadata assigns it to the lost directory (KIP-858).
fn is_replaceable(state: &PartitionImage, local: BrokerId) -> bool {
    state.directory_of(local) == DirectoryId::LOST && is_out_of_sync(state, local)
}

#[cfg(test)]
pub(crate) mod tests;
