//! Log loading and recovery at broker startup, before any request is served.
//!
//! The broker first removes the clean shutdown file from every log directory, and only then opens logs. Otherwise a
//! crash during loading would look like a clean shutdown at the next start (KAFKA-10471).
//!
//! After a crash, it replays the journals of all log directories before it opens any log.
//!
//! After a clean shutdown, the broker lists the logs that failed to open or are missing records when it registers
//! (`CleanShutdownProof`). The controller removes those replicas from the ISR and the ELR. `broker/storage/src/recovery.rs`
//! recovers each log.
//!
//! A partition can have logs in two log directories, after a crash during a move or after a run without one of the
//! disks. If one log continues the other, or starts after its end, the broker quarantines the older one. Otherwise it
//! refuses to start, as Kafka does for any duplicate (`LogManager.loadLog`): a log with a later leader epoch may have
//! started empty.

mod moved_logs;

use super::checkpoints::RECOVERY_POINT_COPY;
use super::strays::LogOrigins;
use super::topic_ids;
use super::{Checkpoints, CleanerStatus, FetcherCommand, LogDirectory, Moves, ReplicaManager, ReplicaMap, log_config};
use crate::clock::wall_now;
use crate::event::DirectoryAction;
use crate::partition::{
    Partition, Replica,
    context::{DirAssignment, DirectorySyncs, QUARANTINE_COPIES_MAX, QueuedIsrProposal, ReplicaContext},
};
use crate::remote_storage::RemoteStorage;
use crate::throttle::Throttles;
use crate::topic_configs::TopicConfigCache;
use collections::{SortedMap, SortedSet};
use futures_util::stream::{self, StreamExt};
use metadata::config::{Properties, TopicConfig, broker_keys};
use metadata::image::Image;
use protocol::ids::{BrokerEpoch, BrokerId, DirectoryId, IncarnationId, Offset, PartitionIndex, TopicPartition};
use runtime::disk::Disk;
use runtime::sync::{AsyncMutex, Lock, LockGuard, LockRank, Notify, Semaphore, mpsc};
use runtime::{mutant, reachable, sometimes, task};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use storage::directory::{CleanShutdown, MetaProperties, SubdirectoryKind};
use storage::journal::{self, ReplayedJournals};
use storage::log::DirectorySync;
use storage::{Checkpoint, Log, LogConfig, LogError, RecoveryMode, StrayKind, checkpoint, directory};

/// The name of the metadata log, which belongs to the controller of a combined node and may be in a log directory
/// (`Topic.CLUSTER_METADATA_TOPIC_NAME`).
pub(super) const METADATA_LOG: &str = "__cluster_metadata";
/// After a crash, this many logs or more have their directories synced together. Fewer gain nothing from that, because
/// one can sync while another loads.
pub(super) const SHARED_SYNC_LOGS_MIN: usize = 128;

/// The broker identity and configuration that [`ReplicaManager::load`] takes.
#[derive(Clone, Debug)]
pub struct ReplicaManagerConfig {
    /// The `node.id` of this broker.
    pub node_id: BrokerId,
    /// The cluster id, which each `meta.properties` must match.
    pub cluster_id: String,
    /// The incarnation id of this broker process.
    pub incarnation_id: IncarnationId,
    /// The static broker configuration.
    pub properties: Arc<Properties>,
}

/// The receiving ends of the channels from the replicas to the tasks in `replication`.
pub struct ReplicationChannels {
    /// ISR proposals, for AlterPartition requests.
    pub proposals: mpsc::UnboundedReceiver<QueuedIsrProposal>,
    /// Commands that start and stop the fetching of a partition.
    pub fetching: mpsc::UnboundedReceiver<FetcherCommand>,
    /// Log directory assignments, for AssignReplicasToDirs requests.
    pub assignments: mpsc::UnboundedReceiver<DirAssignment>,
    /// The replicas whose logs must be rebuilt.
    pub repairs: mpsc::UnboundedReceiver<TopicPartition>,
}

/// The result of loading all log directories.
pub struct LoadedReplicas {
    /// The replica manager. It serves no replica until the metadata contains this incarnation's registration.
    pub partitions: Arc<ReplicaManager>,
    /// The broker epoch of the last shutdown, if it was clean in every log directory. It proves to the controller that
    /// no records were lost (KIP-966).
    pub previous_broker_epoch: Option<BrokerEpoch>,
    /// The logs that failed to open, or that lost records despite the clean shutdown.
    pub corrupt_logs: Vec<(String, PartitionIndex)>,
    /// The logs that the broker had before this start, and that are in none of its log directories.
    pub removed_logs: Vec<TopicPartition>,
    /// The channels that the tasks in `replication` consume.
    pub channels: ReplicationChannels,
}

/// An error that prevents the broker from using its log directories.
#[derive(Debug, thiserror::Error)]
pub enum LogDirLoadError {
    /// No log directory is configured.
    #[error("a broker needs at least one log directory")]
    NoDirectory,
    /// A log directory belongs to another node or cluster.
    #[error("{directory} belongs to node {node_id} of cluster {cluster_id}")]
    Foreign {
        /// The path of the log directory.
        directory: String,
        /// The node id in its `meta.properties`.
        node_id: BrokerId,
        /// The cluster id in its `meta.properties`.
        cluster_id: String,
    },
    /// A partition has two logs, and each may have records that the other is missing.
    #[error("{first} and {second} are different logs of one partition: move one of them out of its log directory")]
    DuplicateLog {
        /// The path and the offsets of one log.
        first: String,
        /// The path and the offsets of the other log.
        second: String,
    },
    /// A log directory cannot be locked, read or written.
    #[error("cannot use log directory {directory}")]
    Log {
        /// The path of the log directory.
        directory: String,
        /// The underlying storage error.
        #[source]
        cause: LogError,
    },
}

/// An open log directory and the state of its last shutdown.
struct OpenedDirectory {
    directory: LogDirectory,
    shutdown: Option<CleanShutdown>,
    /// Whether a checkpoint of the recovery points was readable. A log that it lacks is newer than it.
    has_recovery_points: bool,
    /// The logs that it had at that shutdown, and that an operator has moved to another log directory.
    moved_away: SortedSet<(String, PartitionIndex)>,
    /// The names of the logs that an operator has moved here, and whose checkpoint entries could not follow.
    moved_without_checkpoints: SortedSet<String>,
    replayed: ReplayedJournals,
}

impl OpenedDirectory {
    /// Returns how to open the log with this name and this checkpointed recovery point.
    fn recovery_mode(&self, name: &str, recovery_point: Offset) -> RecoveryMode {
        if self.moved_without_checkpoints.contains(name) {
            RecoveryMode::UnknownRecoveryPoint
        } else if let Some(durable_offset) = self.replayed.durable_offsets.get(name) {
            RecoveryMode::Unclean { recovery_point: recovery_point.max(*durable_offset) }
        } else if self.shutdown.is_some() && !directory::needs_recovery(&self.directory.disk, name, recovery_point) {
            RecoveryMode::Clean
        } else if self.has_recovery_points || recovery_point > Offset::ZERO {
            RecoveryMode::Unclean { recovery_point }
        } else {
            RecoveryMode::UnknownRecoveryPoint
        }
    }
}

impl ReplicaManager {
    /// Opens every log in the log directories, and recovers the logs that were not shut down cleanly.
    ///
    /// A directory with a disk failure goes offline with all its replicas, provided that another directory works.
    ///
    /// A log that fails to open is skipped: the partition is re-replicated from its leader, or has no replica on this
    /// broker.
    ///
    /// # Errors
    /// See [`LogDirLoadError`].
    pub async fn load(config: ReplicaManagerConfig, disks: Vec<Disk>) -> Result<LoadedReplicas, LogDirLoadError> {
        let (mut opened, offline) = open_directories(&config, disks).await?;
        let disks: Vec<Disk> = opened.iter().map(|opened| opened.directory.disk.clone()).collect();
        for (opened, replayed) in opened.iter_mut().zip(journal::replay(&disks).await) {
            opened.replayed = replayed;
        }
        moved_logs::carry_checkpoints(&mut opened).await;
        moved_logs::note_moves_without_checkpoints(&mut opened).await;
        let (proposals, proposals_rx) = mpsc::unbounded_channel();
        let (fetcher_commands, fetching_rx) = mpsc::unbounded_channel();
        let (assignments, assignments_rx) = mpsc::unbounded_channel();
        let (repairs, repairs_rx) = mpsc::unbounded_channel();
        let (failures, failures_rx) = mpsc::unbounded_channel();
        let (checkpoint_requests, checkpoint_requests_rx): (_, Vec<_>) =
            opened.iter().map(|_| mpsc::unbounded_channel()).unzip();
        let syncs_of = |(number, disk)| DirectorySyncs::new(number, disk, failures.clone());
        let context = Arc::new(ReplicaContext {
            syncs: disks.into_iter().enumerate().map(syncs_of).collect(),
            local: config.node_id,
            lag_max: config.properties.value(broker_keys::REPLICA_LAG_TIME_MAX_MS),
            syncs_on_one_machine: config.properties.value(broker_keys::GREGOR_SINGLE_MACHINE_SYNC_ENABLE),
            transaction_timeout_max_ms: config.properties.value(broker_keys::TRANSACTION_MAX_TIMEOUT_MS.in_millis()),
            image: Arc::default(),
            proposals,
            failures,
            assignments,
            throttles: Throttles::new(&config.properties),
            producers: Arc::default(),
            expiry: Arc::default(),
            quarantine_permits: opened.iter().map(|_| Semaphore::new(QUARANTINE_COPIES_MAX)).collect(),
            checkpoint_requests,
            repairs,
            leader_lost: Notify::new(),
            jobs: Arc::default(),
            remote: RemoteStorage::new(config.properties.clone()),
        });
        let mut logs = Vec::new();
        let mut interrupted = Vec::new();
        let mut corrupt_logs = SortedSet::new();
        let epoch_of = |opened: &OpenedDirectory| opened.shutdown.as_ref()?.broker_epoch;
        let mut proof = epoch_of(&opened[0]).filter(|_| offline.is_empty());
        for (number, opened) in opened.iter().enumerate() {
            let loaded = load_logs(&config, &context, number, opened, &mut logs, &mut interrupted).await;
            proof = proof.filter(|_| loaded.is_ok() && epoch_of(opened) == proof);
            match loaded {
                Ok(corrupt) => corrupt_logs.extend(corrupt),
                Err(cause) => fail_during_load(number, opened, cause, &mut logs),
            }
        }
        let unclaimed = deduplicate_logs(logs, &opened).await?;
        let removed_logs = note_removed_logs(&opened, &unclaimed).await;
        sometimes!(proof.is_some(), "a broker starts with proof of a clean shutdown");
        let partitions = Self {
            context,
            topic_configs: TopicConfigCache::new(config.properties.clone()),
            properties: config.properties,
            incarnation_id: config.incarnation_id,
            directories: opened.into_iter().map(|opened| opened.directory).collect(),
            unusable: offline,
            replicas: Lock::new(LockRank::ReplicaMap, ReplicaMap { unclaimed, ..ReplicaMap::default() }),
            apply_lock: Lock::new(LockRank::MetadataUpdate, ()),
            adoptions: task::Batcher::default(),
            earlier_cleanup: Lock::new(LockRank::Innermost, Default::default()),
            election_ended: Arc::default(),
            fetcher_commands,
            moves: Lock::new(LockRank::ReplicaMoves, Moves { interrupted, ..Moves::default() }),
            failures: Lock::new(LockRank::DirectoryFailures, Some(failures_rx)),
            checkpoint_requests: checkpoint_requests_rx.into_iter().map(AsyncMutex::new).collect(),
            failed: Notify::new(),
            cleaner: Lock::new(LockRank::CleanerStatus, CleanerStatus::default()),
            brokers: std::sync::OnceLock::new(),
        };
        let channels = ReplicationChannels {
            proposals: proposals_rx,
            fetching: fetching_rx,
            assignments: assignments_rx,
            repairs: repairs_rx,
        };
        Ok(LoadedReplicas {
            partitions: Arc::new(partitions),
            previous_broker_epoch: proof,
            corrupt_logs: corrupt_logs.into_iter().collect(),
            removed_logs,
            channels,
        })
    }
}

/// Locks and opens every log directory. Returns the open directories and the disks that failed. A disk failure is
/// tolerated as long as another directory works (KIP-112).
async fn open_directories(
    config: &ReplicaManagerConfig,
    disks: Vec<Disk>,
) -> Result<(Vec<OpenedDirectory>, Vec<Disk>), LogDirLoadError> {
    if disks.is_empty() {
        return Err(LogDirLoadError::NoDirectory);
    }
    let mut opened = Vec::with_capacity(disks.len());
    let mut offline = Vec::new();
    let mut first = None;
    for disk in disks {
        let root = disk.root();
        match open_directory(config, disk.clone()).await {
            Ok(Ok(directory)) => opened.push(directory),
            Ok(Err(MetaProperties { cluster_id, node_id, .. })) => {
                return Err(LogDirLoadError::Foreign { directory: root, node_id, cluster_id });
            }
            Err(cause) if cause.is_disk_failure() => {
                tracing::error!(directory = %root, error = %cause, "log directory is offline: failed to open it");
                offline.push(disk);
                first.get_or_insert(LogDirLoadError::Log { directory: root, cause });
            }
            Err(cause) => return Err(LogDirLoadError::Log { directory: root, cause }),
        }
    }
    match first {
        Some(error) if opened.is_empty() => Err(error),
        _ => {
            sometimes!(!offline.is_empty(), "a broker starts without one of its log directories");
            Ok((opened, offline))
        }
    }
}

/// Marks a directory offline after a disk failure during log loading, and drops the logs loaded from it.
fn fail_during_load(number: usize, opened: &OpenedDirectory, cause: LogError, found: &mut Vec<Arc<Partition>>) {
    tracing::error!(directory = %opened.directory.disk.root(), error = %cause, "log directory failed during log loading");
    opened.directory.has_io_error.store(true, Ordering::Release);
    opened.directory.has_run_out_of_space.store(cause.is_disk_full(), Ordering::Relaxed);
    opened.directory.failed.store(true, Ordering::Release);
    found.retain(|partition| partition.directory() != number);
}

/// Locks a directory, formats it if it is new, removes its clean shutdown file and reads its checkpoints.
/// The inner error is the identity of a directory that belongs to another node or cluster.
async fn open_directory(
    config: &ReplicaManagerConfig,
    disk: Disk,
) -> Result<Result<OpenedDirectory, MetaProperties>, LogError> {
    let lock = directory::lock(&disk)?;
    let meta = match MetaProperties::read(&disk)? {
        Some(meta) if meta.cluster_id != config.cluster_id || meta.node_id != config.node_id => return Ok(Err(meta)),
        Some(meta) => meta,
        None => MetaProperties { cluster_id: config.cluster_id.clone(), node_id: config.node_id, directory_id: None },
    };
    let id = match meta.directory_id {
        Some(id) => id,
        None => {
            let id = DirectoryId(runtime::rand::uuid());
            MetaProperties { directory_id: Some(id), ..meta }.write(&disk).await?;
            id
        }
    };
    let shutdown = directory::take_clean_shutdown(&disk).await?;
    let read = |name| match Checkpoint::read(&disk, name) {
        Err(error) if !error.is_disk_failure() => {
            tracing::warn!(%error, "ignoring malformed checkpoint file");
            Ok(Checkpoint::default())
        }
        read => read,
    };
    let first = read(checkpoint::RECOVERY_POINT)?;
    let copy = read(RECOVERY_POINT_COPY)?;
    let at_shutdown = shutdown.as_ref().and_then(|shutdown| shutdown.recovery_points.as_ref());
    let recovery_points = at_shutdown.unwrap_or(if first == Checkpoint::default() { &copy } else { &first }).clone();
    for (stored, name) in [(copy, RECOVERY_POINT_COPY), (first, checkpoint::RECOVERY_POINT)] {
        if stored != recovery_points
            && let Err(error) = recovery_points.write(&disk, name).await
        {
            tracing::warn!(%error, "failed to restore a copy of the recovery points");
        }
    }
    let is_readable = |name| disk.exists(name) && Checkpoint::read(&disk, name).is_ok();
    let has_recovery_points = recovery_points != Checkpoint::default() || is_readable(RECOVERY_POINT_COPY);
    let checkpoints = Checkpoints {
        high_watermarks: read(checkpoint::HIGH_WATERMARK)?,
        recovery_points,
        log_starts: read(checkpoint::LOG_START)?,
        first_dirty_offsets: read(checkpoint::CLEANER)?,
        topic_ids: topic_ids::read(&disk)?,
        ..Checkpoints::default()
    };
    let creations = Semaphore::new(disk.commit_concurrency());
    let ignores_case = directory::ignores_case(&disk);
    let origins = LogOrigins::read(&disk, checkpoints.topic_ids.clone());
    let started_nearly_full = directory::is_nearly_full(&disk);
    let directory = LogDirectory {
        disk,
        id,
        ignores_case,
        started_nearly_full,
        freed_bytes: 0.into(),
        failed: AtomicBool::new(false),
        has_io_error: AtomicBool::new(false),
        has_run_out_of_space: AtomicBool::new(false),
        is_nearly_full: AtomicBool::new(false),
        has_stale_checkpoint: AtomicBool::new(false),
        strays: AtomicUsize::new(0),
        replaced_logs: AtomicUsize::new(0),
        origins,
        checkpoints: AsyncMutex::new(checkpoints),
        creations,
        elections: Arc::new(Semaphore::new(super::DISK_CONCURRENCY)),
        moves_checkpointed_at: AsyncMutex::new(None),
        retention: AsyncMutex::new(()),
        _lock: lock,
    };
    Ok(Ok(OpenedDirectory {
        directory,
        shutdown,
        has_recovery_points,
        moved_away: SortedSet::new(),
        moved_without_checkpoints: SortedSet::new(),
        replayed: ReplayedJournals::default(),
    }))
}

/// Opens every log of a directory, each in its own task so that recovery uses several processors. Returns the logs that
/// failed to open or have lost records since a clean shutdown. An error applies to the whole directory. A disk failure
/// is such an error: the log may be intact, and must not be re-replicated.
async fn load_logs(
    config: &ReplicaManagerConfig,
    context: &Arc<ReplicaContext>,
    number: usize,
    opened: &OpenedDirectory,
    found: &mut Vec<Arc<Partition>>,
    interrupted: &mut Vec<(String, PartitionIndex, usize)>,
) -> Result<Vec<(String, PartitionIndex)>, LogError> {
    opened.replayed.failure.clone().map_or(Ok(()), Err)?;
    let disk = &opened.directory.disk;
    let mut checkpoints = opened.directory.checkpoints.lock().await;
    // A new directory has no recovery points.
    if opened.shutdown.is_none() && opened.has_recovery_points {
        tracing::warn!(directory = %disk.root(), "log directory was not shut down cleanly: recovering its logs");
    }
    let defaults = default_log_config(&config.properties);
    let mut loading = Vec::new();
    directory::finish_replacements(disk).await?;
    topic_ids::restore(disk, &checkpoints.topic_ids).await?;
    let subdirectories = directory::list(disk)?;
    let shares_sync = opened.shutdown.is_none() && subdirectories.len() >= SHARED_SYNC_LOGS_MIN;
    let directory_sync = if shares_sync { DirectorySync::ByCaller } else { DirectorySync::ByRecovery };
    for (name, kind) in subdirectories {
        match kind {
            SubdirectoryKind::Log { topic, .. } if topic == METADATA_LOG => {}
            SubdirectoryKind::Log { .. } if directory::is_without_log(disk, &name) => remove_if_unfinished(disk, &name),
            SubdirectoryKind::Log { topic, partition } => {
                let recovery_point = checkpoints.recovery_points.get(&topic, partition).unwrap_or(Offset::ZERO);
                let recovery = opened.recovery_mode(&name, recovery_point);
                let start = checkpoints.log_starts.get(&topic, partition);
                let offloaded_start = checkpoints.log_starts.offloaded_start(&topic, partition);
                let high_watermark = checkpoints.high_watermarks.get(&topic, partition);
                let cleaned = checkpoints.first_dirty_offsets.get(&topic, partition);
                let defaults = defaults.clone();
                let context = context.clone();
                let disk = disk.clone();
                loading.push(async move {
                    let path = name.clone();
                    let opened = task::spawn("log-loading", async move {
                        let log = open_log(&defaults, &disk, &path, recovery, directory_sync, (start, cleaned)).await?;
                        let id = log.topic_partition();
                        let partition = Partition::new(id, topic.into(), number, log, high_watermark, context);
                        lock(&partition).restore_log_start(start.unwrap_or_default(), offloaded_start);
                        Ok(partition)
                    });
                    let opened = opened
                        .await
                        .map_err(|error| LogError::Malformed { path: name.clone(), reason: error.to_string() });
                    opened.flatten().map_err(|error| (name, error))
                });
            }
            SubdirectoryKind::Deleted => directory::remove(disk, &name)?,
            SubdirectoryKind::Future { topic, partition } => {
                directory::remove(disk, &name)?;
                interrupted.push((topic, partition, number));
            }
            SubdirectoryKind::Stray(_) | SubdirectoryKind::Other => {}
        }
    }
    let concurrency = config.properties.value(broker_keys::NUM_RECOVERY_THREADS_PER_DATA_DIR);
    let mut loaded = stream::iter(loading).buffered(concurrency);
    let mut corrupt_logs = Vec::new();
    while let Some(opened) = loaded.next().await {
        match opened {
            Ok(partition) => found.push(partition),
            Err((.., error)) if error.is_disk_failure() => return Err(error),
            Err((name, cause)) => corrupt_logs.extend(mark_unopened(disk, &mut checkpoints, &name, &cause).await),
        }
    }

    let local_logs: Vec<_> = found.iter().filter(|partition| partition.directory() == number).collect();
    if shares_sync {
        let names: Vec<String> =
            local_logs.iter().map(|partition| lock(partition).log().directory().to_owned()).collect();
        disk.sync_directories(names).await.map_err(|error| LogError::io("sync", disk.root(), error))?;
    }

    // From now on, a power loss can tear any segment of a new log, which must not count as damage.
    if !opened.has_recovery_points
        && let Err(error) = checkpoints.recovery_points.write(disk, RECOVERY_POINT_COPY).await
    {
        tracing::warn!(%error, "failed to create the checkpoint of the recovery points");
    }
    lower_high_watermarks(disk, &mut checkpoints.high_watermarks, &local_logs).await;
    let only_copy = SubdirectoryKind::Stray(StrayKind::OnlyCopy);
    let strays = directory::list(disk)?.into_iter().filter(|(_, kind)| *kind == only_copy);
    opened.directory.strays.store(strays.count(), Ordering::Relaxed);
    if opened.shutdown.is_some() {
        corrupt_logs.extend(incomplete_logs(&local_logs, &checkpoints.recovery_points, &opened.moved_away));
    }
    Ok(corrupt_logs)
}

/// Returns the logs of the topic id checkpoints that are not `found`, and did not merely fail to open. Their entries are
/// retained, in case the broker stops before the controller has heard of them.
async fn note_removed_logs(
    opened: &[OpenedDirectory],
    found: &SortedMap<TopicPartition, Arc<Partition>>,
) -> Vec<TopicPartition> {
    let mut removed = Vec::new();
    for opened in opened.iter().filter(|opened| !opened.directory.has_failed()) {
        let mut checkpoints = opened.directory.checkpoints.lock().await;
        let Checkpoints { topic_ids, unopened, .. } = &mut *checkpoints;
        for (name, topic_id) in &*topic_ids {
            let Some((topic, partition)) = directory::parse_name(name) else { continue };
            let tp = TopicPartition { topic_id: *topic_id, partition };
            if !found.contains_key(&tp) && unopened.insert((topic.to_owned(), partition)) {
                removed.push(tp);
            }
        }
    }
    removed
}

/// Removes a directory without a log if it has only the files of an interrupted creation: the log may have been created
/// in another log directory since. An empty one stays, because an operator may have prepared it on another disk.
fn remove_if_unfinished(disk: &Disk, name: &str) {
    let is_of_creation = |file: &str| {
        ["00000000000000000000.log", "partition.metadata.tmp", "placeholder", "placeholder.tmp"].contains(&file)
    };
    let entries = disk.list(name).unwrap_or_default();
    if !entries.is_empty()
        && entries.iter().all(|entry| is_of_creation(&entry.name))
        && let Err(error) = directory::remove(disk, name)
    {
        tracing::warn!(%error, "failed to remove the directory of a log that was never created");
    }
}

/// Stores the end of each log that has lost records as its high watermark. If all replicas have lost them, new records
/// take their offsets, and after another crash the old entry would count those as committed.
async fn lower_high_watermarks(disk: &Disk, stored: &mut Checkpoint, logs: &[&Arc<Partition>]) {
    let mut lowered = stored.clone();
    for log in logs {
        let end = lock(log).status().log_end_offset;
        if stored.get(log.topic(), log.id().partition) > Some(end) {
            lowered.set(log.topic(), log.id().partition, end);
        }
    }
    if lowered == *stored {
        return;
    }
    match lowered.write(disk, checkpoint::HIGH_WATERMARK).await {
        Ok(()) => *stored = lowered,
        // A broker with a full disk must start. The periodic checkpoint tries again.
        Err(error) => tracing::warn!(%error, "failed to lower the checkpointed high watermarks"),
    }
}

/// Marks a log that failed to open as unrecovered. Returns its topic and partition.
async fn mark_unopened(
    disk: &Disk,
    checkpoints: &mut Checkpoints,
    name: &str,
    error: &LogError,
) -> Option<(String, PartitionIndex)> {
    tracing::error!(directory = name, %error, "failed to open log");
    // The next start may follow a clean shutdown, and must still recover this log.
    let marked = match directory::mark_unrecovered(disk, name) {
        Ok(()) => disk.sync_directory(name).await,
        Err(error) => Err(std::io::Error::other(error)),
    };
    if let Err(error) = marked {
        tracing::warn!(directory = name, %error, "failed to mark log as unrecovered: the next start will recover all logs in this log directory");
        checkpoints.is_any_unmarked = true;
    }
    let tp = directory::parse_name(name).map(|(topic, partition)| (topic.to_owned(), partition))?;
    checkpoints.unopened.insert(tp.clone());
    Some(tp)
}

/// Returns the logs that have lost records since a clean shutdown, at which each recovery point equaled the log end
/// offset.
fn incomplete_logs(
    logs: &[&Arc<Partition>],
    recovery_points: &Checkpoint,
    moved_away: &SortedSet<(String, PartitionIndex)>,
) -> Vec<(String, PartitionIndex)> {
    let mut incomplete_logs = Vec::new();
    let mut ends = SortedMap::new();
    for log in logs {
        ends.insert((&**log.topic(), log.id().partition), lock(log).log().log_end_offset());
        // A replica that only lacks its first segments can lead: it hands over, or has them repaired.
        if lock(log).log().is_damaged_after_start() {
            incomplete_logs.push((log.topic().to_string(), log.id().partition));
        }
    }
    for (topic, partition, recovery_point) in recovery_points.iter().filter(|(_, _, offset)| *offset > Offset::ZERO) {
        let log_end_offset = ends.get(&(topic, partition)).copied().unwrap_or(Offset::ZERO);
        if log_end_offset < recovery_point && !moved_away.contains(&(topic.to_owned(), partition)) {
            tracing::error!(
                topic,
                %partition,
                %recovery_point,
                %log_end_offset,
                "log has lost records since the clean shutdown"
            );
            incomplete_logs.push((topic.to_owned(), partition));
        }
    }
    incomplete_logs
}

/// Indexes the logs by partition, and quarantines each log that another one supersedes.
///
/// # Errors
/// `DuplicateLog` for the first partition with two different logs. All of them are logged, and none is renamed.
async fn deduplicate_logs(
    logs: Vec<Arc<Partition>>,
    opened: &[OpenedDirectory],
) -> Result<SortedMap<TopicPartition, Arc<Partition>>, LogDirLoadError> {
    let describe = |log: &Partition| {
        let root = opened[log.directory()].directory.disk.root();
        let status = lock(log).status();
        format!("{root}/{} (offsets {} to {})", log.directory_name(), status.log_start_offset, status.log_end_offset)
    };
    let mut found: SortedMap<TopicPartition, Arc<Partition>> = SortedMap::new();
    let mut redundant = Vec::new();
    let mut conflict = None;
    for log in logs {
        let Some(other) = found.insert(log.id(), log.clone()) else { continue };
        reachable!("a log was found in two directories");
        // Of two logs with the same records, the one that was in use last has seen the later deletions and elections.
        let progress = |log: &Partition| {
            let replica = lock(log);
            (replica.state().local_start_offset(), replica.log().latest_epoch())
        };
        if supersedes(&other, &log) && !(supersedes(&log, &other) && progress(&log) > progress(&other)) {
            found.insert(other.id(), other);
            redundant.push(log);
        } else if supersedes(&log, &other) {
            redundant.push(other);
        } else {
            let first = describe(&other);
            let second = describe(&log);
            tracing::error!(first, second, "partition has two different logs");
            conflict.get_or_insert(LogDirLoadError::DuplicateLog { first, second });
        }
    }
    if let Some(conflict) = conflict {
        return Err(conflict);
    }
    for log in redundant {
        tracing::warn!(log = describe(&log), "quarantining duplicate log as stray: another log supersedes it");
        let directory = &opened[log.directory()].directory;
        let renamed = directory::quarantine(&directory.disk, &log.directory_name(), StrayKind::Leftover).await;
        renamed.map_err(|cause| LogDirLoadError::Log { directory: directory.disk.root(), cause })?;
        DirectoryAction::DuplicateQuarantined { log_directory: directory.disk.root() }.emit(log.id());
    }
    Ok(found)
}

/// Returns whether `log` has every record of `other` that was not deleted since. Two logs that have the same leader
/// epoch at an offset are equal up to that offset (KIP-101). A log under another name is an operator's copy, and never
/// counts.
#[mutant("newer-duplicate-wins", has_all => inner.compare(&outer).is_le())]
fn supersedes(log: &Partition, other: &Partition) -> bool {
    let inner = lock(other).extent();
    let is_empty = lock(other).state().local_start_offset() == inner.end;
    let replica = lock(log);
    let outer = replica.extent();
    let continues = inner.last_epoch.is_some() && replica.log().epoch_for(inner.end.plus(-1)) == inner.last_epoch;
    let has_deleted_all =
        replica.state().local_start_offset() >= inner.end && replica.log().latest_epoch() >= inner.last_epoch;
    let has_all = !replica.is_damaged() && outer.end >= inner.end && (is_empty || continues || has_deleted_all);
    log.topic() == other.topic() && has_all
}

fn lock(loaded: &Partition) -> LockGuard<'_, Replica> {
    loaded.lock().expect("no other task has a replica before all logs are loaded")
}

/// Returns the broker's defaults, which apply to a loaded log until the metadata provides its topic's configuration.
fn default_log_config(properties: &Properties) -> LogConfig {
    log_config(&TopicConfig::resolve(&Image::default(), properties, ""))
}

async fn open_log(
    defaults: &LogConfig,
    disk: &Disk,
    name: &str,
    recovery: RecoveryMode,
    directory_sync: DirectorySync,
    (start, cleaned): (Option<Offset>, Option<Offset>),
) -> Result<Log, LogError> {
    let start_state = (recovery, start.unwrap_or(Offset::ZERO));
    // A compacted log has offset gaps, whether this broker or Kafka compacted it.
    let opened = LogConfig { compacts: defaults.compacts || cleaned.is_some(), ..defaults.clone() };
    let mut log = Log::open_with(disk, name, opened, start_state, directory_sync, wall_now()).await?;
    log.set_config(defaults.clone());
    if let Some(cleaned) = cleaned {
        log.set_first_dirty_offset(cleaned);
    }
    Ok(log)
}
