//! Log creation for newly assigned replicas, including the choice of a log directory.
//!
//! A replaced disk is a different log directory, so an empty log on it is never mistaken for the old one
//! (`Image::is_online`). The broker creates that log only if another replica is the leader, or if no other replica can
//! have the records. In the second case only one replica creates its log, as the candidate of an operator's unclean
//! election. It reports that log as a [placeholder] and the others report no log, so that unclean recovery keeps waiting
//! for all the missing directories. The same holds for a partition with one replica.
//!
//! A full disk does not fail the log directory here: the creation is retried.
//!
//! On a file system that ignores case, `Orders-0` and `orders-0` are one directory. The controller rejects the second
//! topic, but both may be older than this broker. The first log then keeps the directory, and the other replica is offline.

use super::loading::METADATA_LOG;
use super::removal::observe_quarantine;
use super::{HostedPartition, LogDirectory, ReplicaManager, ReplicaMap, is_out_of_sync, log_config};
use crate::clock::wall_now;
use crate::partition::Partition;
use crate::partition::context::DirAssignment;
use crate::partition::placeholder;
use collections::SortedMap;
use metadata::image::{Image, PartitionImage};
use protocol::ids::{BrokerId, DirectoryId, LeaderEpoch, Offset, PartitionEpoch, TopicPartition};
use runtime::disk::{Disk, DiskWork, OpenMode};
use runtime::{mutant, reachable, task, time};
use std::sync::Arc;
use std::time::Duration;
use storage::{Log, LogError, directory};

/// The poll interval while an earlier topic of the same name still occupies the directory name.
const NAME_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The backoff before a failed log creation is retried.
const RETRY_BACKOFF: Duration = Duration::from_secs(10);
/// The amortized number of replicas recounted per directory choice. It determines how often the counts are rebuilt.
const COUNTED_PER_CHOICE: usize = 64;

/// A replica whose log was just created.
pub(super) struct CreatedReplica {
    partition: Arc<Partition>,
    /// The id of the creation attempt.
    creation: u64,
}

impl ReplicaManager {
    /// Creates a replica's log and applies its role from the latest metadata. Deletes the log if the replica is no
    /// longer assigned to this broker.
    pub(super) async fn create(self: Arc<Self>, tp: TopicPartition, topic: Arc<str>, creation: u64) {
        let name = Log::directory_name(&topic, tp.partition);
        while !self.replicas.lock().reserve_name(&name, self.ignores_case()) {
            time::sleep(NAME_POLL_INTERVAL).await;
        }
        let created = loop {
            if !self.is_creation_current(tp, creation) {
                break None;
            }
            if self.defer_until_leader(tp, creation) {
                reachable!("replica from a missing log directory waits for a leader");
                tracing::warn!(
                    partition = %tp, %topic,
                    "log directory of this replica is missing and the partition has no leader; it will be \
                     re-replicated once a leader is elected"
                );
                break None;
            }
            match self.create_log(tp, &topic, &name, creation).await {
                Ok(Some(created)) => break Some(created),
                Ok(None) => time::sleep(NAME_POLL_INTERVAL).await,
                Err(error) => {
                    tracing::error!(partition = %tp, %topic, %error, "failed to create log");
                    if !matches!(error, LogError::Offline { .. }) {
                        // Report the replica as lost, so that one with all committed records leads until this one has a
                        // log.
                        let _ = self
                            .context
                            .assignments
                            .send(DirAssignment { partition: tp, directory: DirectoryId::LOST });
                    }
                    self.schedule_creation_retry(tp);
                    break None;
                }
            }
        };
        match created {
            Some((log, dir_index)) => {
                if self.context.image.get().partition(tp).is_some_and(|state| state.replicas.len() == 1) {
                    self.checkpoint_new_log(dir_index, &name, tp.topic_id).await;
                }
                let partition = Partition::new(tp, topic, dir_index, log, None, self.context.clone());
                // This blocks while a large metadata change is being applied.
                let partitions = self.clone();
                let replica = CreatedReplica { partition, creation };
                let adopted = self.adoptions.run(replica, move |replicas| partitions.adopt_all(replicas)).await;
                adopted.expect("the task neither panics nor is dropped while the broker runs");
            }
            None => {
                self.replicas.lock().abandon_creation(tp, creation);
                self.context.leader_lost.notify_one();
                self.election_ended.notify_waiters();
            }
        }
        let mut replicas = self.replicas.lock();
        replicas.created.remove(&name);
        replicas.creating.remove(&name);
    }

    /// Returns whether a new replica is still creating its log or waiting for its first leadership.
    pub fn is_starting(&self, tp: TopicPartition) -> bool {
        let hosted = self.replicas.lock().hosted.get(&tp).cloned();
        match hosted {
            Some(HostedPartition::Creating(_)) => true,
            Some(HostedPartition::Online(partition)) => partition.awaits_first_leadership(),
            None => false,
        }
    }

    /// Waits until [`Self::is_starting`] returns false or the deadline passes.
    pub async fn wait_until_started(&self, tp: TopicPartition, deadline: time::Instant) {
        loop {
            let ended = self.election_ended.notified();
            if !self.is_starting(tp) || time::timeout_at(deadline, ended).await.is_err() {
                return;
            }
        }
    }

    /// Schedules a retry of the log creation. It runs only if the replica is still assigned to this broker.
    fn schedule_creation_retry(self: &Arc<Self>, tp: TopicPartition) {
        if !self.replicas.lock().retried.insert(tp) {
            return;
        }
        let partitions = self.clone();
        task::spawn("log-creation-retry", async move {
            time::sleep(RETRY_BACKOFF).await;
            let retry = task::blocking(move || {
                let _guard = partitions.apply_lock.lock();
                let is_stopped = {
                    let mut replicas = partitions.replicas.lock();
                    replicas.retried.remove(&tp);
                    replicas.stopped
                };
                if !is_stopped {
                    partitions.reconcile_each([tp], Arc::default());
                }
            });
            let _ = retry.await;
        });
    }

    /// Adopts replicas under the ordering lock, because they missed earlier images and later ones must not overtake the
    /// current one. Returns an entry for each.
    fn adopt_all(self: &Arc<Self>, replicas: Vec<CreatedReplica>) -> Vec<()> {
        let adopted = vec![(); replicas.len()];
        let mut jobs: Vec<task::BlockingJob> = Vec::new();
        for replica in replicas {
            let this = self.clone();
            jobs.push(Box::new(move || this.adopt(&replica.partition, replica.creation)));
        }

        let _guard = self.apply_lock.lock();
        task::run_in_order(jobs);
        adopted
    }

    /// Registers a new replica and applies its current role and configuration, or deletes it if it is no longer needed.
    fn adopt(self: &Arc<Self>, partition: &Arc<Partition>, creation: u64) {
        if !self.register(partition, creation) {
            return;
        }
        self.correct_assignment(&self.context.image.get(), partition);
        self.update_or_defer(partition.id(), |image| {
            self.configure(image, partition);
            if let Some(state) = image.partition(partition.id()) {
                if is_new_partition(state, self.context.local)
                    && let Ok(mut replica) = partition.lock()
                {
                    replica.trust_log();
                }
                self.update(partition, state, None);
            }
        });
    }

    /// Adds the replica to the map if this creation is still current, and otherwise deletes it. Returns whether it was
    /// added.
    fn register(self: &Arc<Self>, partition: &Arc<Partition>, creation: u64) -> bool {
        let tp = partition.id();
        let is_added = {
            let mut replicas = self.replicas.lock();
            let wanted = replicas.is_creating(tp, creation) && !replicas.stopped;
            if wanted {
                replicas.hosted.insert(tp, HostedPartition::Online(partition.clone()));
                replicas.without_log.remove(&tp);
            }
            wanted
        };
        if is_added {
            partition.changes().on_added_or_removed();
        } else {
            reachable!("replica was removed before its log was created");
            self.delete(partition);
        }
        is_added
    }

    /// Abandons the creation if the replica must wait for a leader, and returns whether it did. Later metadata restarts
    /// the creation.
    fn defer_until_leader(&self, tp: TopicPartition, creation: u64) -> bool {
        if !self.waits_for_leader(tp) {
            return false;
        }
        // Check again under the lock: metadata that arrived in the meantime skipped this replica as being created.
        let mut replicas = self.replicas.lock();
        let waits = self.waits_for_leader(tp);
        if waits {
            replicas.abandon_creation(tp, creation);
        }
        waits
    }

    /// Returns whether the replica's log directory is missing, the partition has no leader, and another replica may
    /// have the records or is the one to start empty. An empty log must not be elected ahead of the records. An ELR
    /// member counts even if its directory has failed.
    #[mutant(
        "replaced-disk-is-trusted",
        is_directory_missing && (other_may_have_records || replica_to_start_empty(&image, state) != Some(local))
            => false
    )]
    fn waits_for_leader(&self, tp: TopicPartition) -> bool {
        let image = self.context.image.get();
        let local = self.context.local;
        let Some(state) = image.partition(tp) else { return false };
        if state.leader.is_some() {
            return false;
        }

        let is_directory_missing = !image.is_online(state, local);
        let mut others = state.replicas.iter().filter(|replica| **replica != local);
        let other_may_have_records = others.any(|other| state.elr.contains(other) || image.is_online(state, *other));
        is_directory_missing && (other_may_have_records || replica_to_start_empty(&image, state) != Some(local))
    }

    fn is_creation_current(&self, tp: TopicPartition, creation: u64) -> bool {
        let replicas = self.replicas.lock();
        !replicas.stopped && replicas.is_creating(tp, creation)
    }

    /// Creates the log and returns it with its log directory index. Returns `None` if the caller must try again, for
    /// example while another log occupies the name.
    async fn create_log(
        &self,
        tp: TopicPartition,
        topic: &Arc<str>,
        name: &str,
        creation: u64,
    ) -> Result<Option<(Log, usize)>, LogError> {
        let image = self.context.image.get();
        let local = self.context.local;
        let state = image.partition(tp);
        let is_out_of_sync = state.is_some_and(|state| is_out_of_sync(state, local));
        let is_new = state.is_some_and(|state| state.partition_epoch == PartitionEpoch(0));
        let has_offline_dir = self.has_offline_directory();
        let assigned = state.map(|state| state.directory_of(local));
        let is_assigned_here = self.live_directories().any(|(_, directory)| Some(directory.id) == assigned);
        if has_offline_dir && !is_new && !is_out_of_sync && !is_assigned_here {
            // The log may be in an offline directory, and it may be the only copy (`LogManager.getOrCreateLog`).
            return Err(LogError::Offline { directory: name.to_owned() });
        }
        // Check for an existing log that could not be opened or belongs to an earlier topic.
        let existing = self.find_log(name, |directory| is_new && Some(directory.id) != assigned).await;
        let dir_index = existing.unwrap_or_else(|| self.choose_directory(tp, topic, state));
        if existing.is_none() && !self.claim_directory(tp, &self.directories[dir_index], creation).await {
            return Ok(None);
        }
        if !self.free_name(dir_index, name).await? {
            return Ok(None);
        }
        let disk = &self.directories[dir_index].disk;
        let config = log_config(&self.topic_configs.get(&image, topic));
        let earlier = if is_new {
            None
        } else {
            self.directories[dir_index].checkpoints.lock().await.start_of_removed_log(topic, tp)
        };
        if earlier.is_some() && is_broken_link(disk, name) {
            let reason = "it is a symbolic link to a directory that is missing".to_owned();
            return Err(LogError::Malformed { path: name.to_owned(), reason });
        }
        let permit = self.directories[dir_index].creations.acquire().await;
        // The checkpoint entries of a log that could not be opened remain valid while that log exists.
        let cleared = if has_log(disk, name).await {
            Ok(())
        } else {
            self.remove_checkpoints(dir_index, topic, tp.partition).await
        };
        let placeholder = state.and_then(|state| placeholder::for_new_log(&image, state, local, earlier.is_some()));
        if placeholder.is_some() {
            tracing::warn!(
                partition = %tp, %topic,
                "log of this replica is missing and the partition has no leader: creating an empty placeholder"
            );
        }
        // The placeholder keeps the checkpoint's entry alive, so that deleted records do not return with the log.
        let start = earlier.filter(|start| placeholder.is_some() && *start > Offset::ZERO);
        let created = async {
            cleared?;
            let mut log = Log::create_with(disk, name, tp, config, placeholder, wall_now()).await?;
            if let Some(start) = start {
                log.truncate_fully_and_start_at(start)?.await?;
            }
            Ok(log)
        };
        let created: Result<Log, LogError> = created.await;
        drop(permit);
        match created {
            Ok(log) => Ok(Some((log, dir_index))),
            Err(error @ LogError::AlreadyExists { .. }) => {
                if self.is_in_use(name) {
                    return Ok(None);
                }
                // A log exists that could not be opened at startup. An out-of-sync follower can re-replicate it from
                // the leader. Any other replica may hold the only copy, unless the log belongs to an earlier topic of
                // the same name.
                let is_other_topic =
                    directory::read_topic_id(disk, name).map_or(is_new, |topic_id| topic_id != tp.topic_id);
                if !is_out_of_sync && !is_other_topic {
                    return Err(error);
                }
                if !is_other_topic && !directory::has_room(disk, size_of(disk, name)) {
                    let full = std::io::Error::new(std::io::ErrorKind::StorageFull, "no storage space");
                    return Err(LogError::io("replace", name, full));
                }
                tracing::warn!(partition = %tp, %topic, "quarantining log that cannot be opened");
                self.quarantine(dir_index, name, self.kind_of_unopened_log(dir_index, name));
                observe_quarantine(tp);
                Ok(None)
            }
            Err(error) => {
                if !matches!(error, LogError::Malformed { .. }) && !error.is_disk_full() {
                    self.fail_directory(dir_index);
                }
                Err(error)
            }
        }
    }

    /// Returns whether no directory has this name in another case. If one has, and its replica is no longer assigned to
    /// this broker, it is on its way out and the caller must try again.
    ///
    /// # Errors
    /// `NameTaken` if the other directory must stay.
    async fn free_name(&self, dir_index: usize, name: &str) -> Result<bool, LogError> {
        if !self.directories[dir_index].ignores_case {
            return Ok(true);
        }
        let disk = &self.directories[dir_index].disk;
        let owned_disk = disk.clone();
        let owned_name = name.to_owned();
        let found = disk.blocking(DiskWork::Lookup, move || directory::find_in_other_case(&owned_disk, &owned_name));
        let found = found.await.flatten().map_err(|error| LogError::io("list", disk.root(), error))?;
        let Some(other) = found else { return Ok(true) };

        if self.is_needed(&other) {
            return Err(LogError::NameTaken { directory: name.to_owned(), other });
        }
        if self.is_in_use(&other) {
            return Ok(false);
        }
        if has_log(disk, &other).await {
            tracing::warn!(directory = %other, "quarantining log as stray: it is not assigned to this broker");
            self.quarantine(dir_index, &other, self.kind_of_unopened_log(dir_index, &other));
        } else if disk.exists(&other) {
            // A directory without a log is not the broker's.
            return Err(LogError::NameTaken { directory: name.to_owned(), other });
        }
        Ok(false)
    }

    /// Returns whether this is the directory name of the metadata log, or of a replica that is assigned to this broker.
    fn is_needed(&self, name: &str) -> bool {
        let Some((topic, partition)) = directory::parse_name(name) else { return false };
        let image = self.context.image.get();
        let state = image.topic_by_name(topic).and_then(|topic| topic.partition(partition));
        topic == METADATA_LOG || state.is_some_and(|state| state.replicas.contains(&self.context.local))
    }

    /// Reports `directory` for as long as the metadata assigns the replica to another online one. The controller would
    /// otherwise miss the loss of the log, and elect an empty one. Returns `false` if the wait has become pointless.
    async fn claim_directory(&self, tp: TopicPartition, directory: &LogDirectory, creation: u64) -> bool {
        let is_assigned_elsewhere = || {
            let image = self.context.image.get();
            let local = self.context.local;
            let online = image.partition(tp).filter(|state| image.is_online(state, local));
            online.is_some_and(|state| ![DirectoryId::ZERO, directory.id].contains(&state.directory_of(local)))
        };
        while is_assigned_elsewhere() {
            // The send fails only if the receiver has already stopped.
            let _ = self.context.assignments.send(DirAssignment { partition: tp, directory: directory.id });
            time::sleep(super::moving::POLL_INTERVAL).await;
            if directory.has_failed() || !self.is_creation_current(tp, creation) {
                return false;
            }
        }
        true
    }

    /// Returns the index of the online log directory that contains a log with this name.
    /// Does not wait for a stalled directory that `is_unlikely` to have it.
    async fn find_log(&self, name: &str, is_unlikely: impl Fn(&LogDirectory) -> bool) -> Option<usize> {
        for (dir_index, directory) in self.live_directories() {
            runtime::select! {
                () = directory.disk.unresponsive(Duration::ZERO), if is_unlikely(directory) => {}
                is_found = has_log(&directory.disk, name) => if is_found {
                    return Some(dir_index);
                }
            }
        }
        None
    }

    /// Returns whether a local replica still uses this directory name.
    pub(super) fn is_in_use(&self, name: &str) -> bool {
        let uses_name = |partition: Arc<Partition>| {
            has_name(&partition, name, self.directories[partition.directory()].ignores_case)
        };
        self.replicas.lock().with_open_log().any(uses_name)
    }

    /// Returns the log directory that the operator requested or the metadata assigns, if it is local and online.
    /// Otherwise returns the one with the fewest replicas (KIP-858), and a stalled one only if all are.
    /// A cordoned directory is used only if all are: the replica is already assigned to this broker
    /// (`LogManager.nextLogDirs`).
    fn choose_directory(&self, tp: TopicPartition, topic: &Arc<str>, state: Option<&PartitionImage>) -> usize {
        let count = self.directories.len();
        let mut candidates: Vec<usize> =
            (0..count).filter(|dir_index| !self.directories[*dir_index].has_failed()).collect();
        narrow(&mut candidates, &|dir_index| !self.is_cordoned(&self.directories[dir_index].disk));

        let requested = self.moves.lock().preferred.remove(&(topic.clone(), tp.partition));
        if let Some(requested) = requested
            && candidates.contains(&requested)
        {
            return requested;
        }

        if let Some(state) = state {
            let assigned = state.directory_of(self.context.local);
            for &dir_index in &candidates {
                if self.directories[dir_index].id == assigned {
                    return dir_index;
                }
            }
        }

        narrow(&mut candidates, &|dir_index| !self.directories[dir_index].disk.is_stalled());
        self.replicas.lock().assign_least_loaded(tp, count, |dir_index| candidates.contains(dir_index))
    }
}

/// Returns whether `name` leads to the directory of a replica.
pub(super) fn has_name(partition: &Partition, name: &str, ignores_case: bool) -> bool {
    let own = partition.directory_name();
    if ignores_case { own.eq_ignore_ascii_case(name) } else { own == name }
}

/// Retains the preferred log directories, if there are any.
fn narrow(dir_indexes: &mut Vec<usize>, is_preferred: &dyn Fn(usize) -> bool) {
    let preferred: Vec<usize> = dir_indexes.iter().copied().filter(|dir_index| is_preferred(*dir_index)).collect();
    if !preferred.is_empty() {
        *dir_indexes = preferred;
    }
}

/// Returns the replica that creates an empty log when the log directories of all replicas are missing.
///
/// The first choice is one that has already given its log up, and the last choice is in the LastKnownELR. Fenced
/// brokers count, or else each broker in turn could find itself the only active one.
fn replica_to_start_empty(image: &Image, state: &PartitionImage) -> Option<BrokerId> {
    let registered = state.replicas.iter().copied().filter(|replica| image.broker(*replica).is_some());
    registered.min_by_key(|replica| {
        (state.directory_of(*replica) != DirectoryId::LOST, state.last_known_elr.contains(replica), *replica)
    })
}

/// Returns whether the partition of a log that was just created cannot be older than this broker's process: it still has
/// its first leader, or has this replica in its ISR although the replica has never fetched.
fn is_new_partition(state: &PartitionImage, local: BrokerId) -> bool {
    state.leader_epoch == LeaderEpoch(0) || state.isr.contains(&local) && state.leader != Some(local)
}

fn is_broken_link(disk: &Disk, name: &str) -> bool {
    !disk.exists(name) && disk.list("").is_ok_and(|entries| entries.iter().any(|entry| entry.name == name))
}

/// Returns the total size of the files in a directory, in bytes.
fn size_of(disk: &Disk, directory: &str) -> u64 {
    let size = |name: &str| disk.open(&format!("{directory}/{name}"), OpenMode::Existing)?.len();
    disk.list(directory).unwrap_or_default().iter().filter_map(|file| size(&file.name).ok()).sum()
}

async fn has_log(disk: &Disk, name: &str) -> bool {
    let owned_disk = disk.clone();
    let name = name.to_owned();
    disk.blocking(DiskWork::Lookup, move || directory::has_log(&owned_disk, &name)).await.unwrap_or(true)
}

/// The number of replicas in each log directory, including those whose logs are being created.
#[derive(Default)]
pub(super) struct DirectoryLoad {
    replicas: Vec<usize>,
    /// The log directories chosen for logs that are being created.
    chosen: SortedMap<TopicPartition, usize>,
    choices_since_count: usize,
}

impl ReplicaMap {
    fn assign_least_loaded(
        &mut self,
        tp: TopicPartition,
        directories: usize,
        is_online: impl Fn(&usize) -> bool,
    ) -> usize {
        let Self { hosted, load, .. } = self;
        load.choices_since_count += 1;
        if load.replicas.is_empty() || load.choices_since_count * COUNTED_PER_CHOICE >= hosted.len() {
            load.chosen
                .retain(|other, _| *other != tp && matches!(hosted.get(other), Some(HostedPartition::Creating(_))));
            load.replicas = vec![0; directories];
            load.choices_since_count = 0;
            for dir_index in load.chosen.values() {
                load.replicas[*dir_index] += 1;
            }
            for replica in hosted.values() {
                if let HostedPartition::Online(partition) = replica {
                    load.replicas[partition.directory()] += 1;
                }
            }
        }
        let least_loaded =
            (0..directories).filter(is_online).min_by_key(|dir_index| load.replicas[*dir_index]).unwrap_or(0);
        load.replicas[least_loaded] += 1;
        load.chosen.insert(tp, least_loaded);
        least_loaded
    }
}
