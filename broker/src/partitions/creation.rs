//! Making the log of a new replica.

use super::removal::observe_quarantine;
use super::{
    ConfigChanges, HostedPartition, LogDirectory, OpenFailure, ReplicaManager, ReplicaMap, log_config, update_of,
};
use crate::partition::Partition;
use crate::partition::context::DirAssignment;
use crate::partition::context::wall_now;
use metadata::config::TopicConfig;
use metadata::image::PartitionImage;
use protocol::ids::{BrokerId, DirectoryId, PartitionEpoch, PartitionIndex, TopicPartition};
use runtime::disk::{Disk, DiskWork};
use runtime::{mutant, mutant_diverged, rand, reachable, task, time};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use storage::{Log, LogError, directory};

/// How long to wait for a directory that still has the name of an earlier topic of the same name.
const NAME_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How soon the creation of a log is tried again that failed.
const RETRY_BACKOFF: Duration = Duration::from_secs(10);
/// The replicas are counted again so seldom that each choice of a directory pays for counting this many.
const COUNTED_PER_CHOICE: usize = 64;

impl ReplicaManager {
    /// Creates a replica's log and gives it the role that the metadata has for it by then. Nothing is left of it if the
    /// metadata does not assign it to this broker any more.
    pub(super) async fn create(self: Arc<Self>, tp: TopicPartition, topic: Arc<str>, creation: u64) {
        let name = Log::directory_name(&topic, tp.partition);
        while !self.replicas.lock().creating.insert(name.clone()) {
            time::sleep(NAME_POLL_INTERVAL).await;
        }
        let mut is_unrepaired = false;
        let created = loop {
            if !self.is_creation_current(tp, creation) {
                break None;
            }
            if self.defer_until_leader(tp, creation) {
                reachable!("a replica that was on another disk waits for a leader");
                tracing::warn!(
                    partition = %tp, %topic,
                    "the log directory that kept this replica is not there, and no other replica leads: it is copied once one does"
                );
                break None;
            }
            match self.create_log(tp, &topic, &name).await {
                Ok(Some(created)) => break Some(created),
                Ok(None) => time::sleep(NAME_POLL_INTERVAL).await,
                Err(error) => {
                    tracing::error!(partition = %tp, %topic, %error, "a log cannot be created");
                    is_unrepaired = matches!(error, LogError::NoSpaceToRepair { .. });
                    if !matches!(error, LogError::Offline { .. }) {
                        // Where another replica has all that is committed, it is to lead until this one has a log.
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
                let partition = Partition::new(tp, topic, dir_index, log, None, self.context.clone());
                if mutant!("S44") {
                    self.adopt_late(&partition, creation).await;
                } else {
                    // Whoever brings metadata to many replicas keeps it waiting.
                    let partitions = self.clone();
                    let adopted = task::blocking(move || partitions.adopt(&partition, creation)).await;
                    adopted.expect("it neither panics nor is dropped while the broker runs");
                }
            }
            None => {
                self.replicas.lock().abandon_creation(tp, creation, is_unrepaired);
                self.leader_lost.notify_one();
                self.election_ended.notify_waiters();
            }
        }
        self.replicas.lock().creating.remove(&name);
    }

    /// Whether a replica that the metadata names as first leader is still on its way there.
    pub fn is_starting(&self, tp: TopicPartition) -> bool {
        let hosted = self.replicas.lock().hosted.get(&tp).cloned();
        match hosted {
            Some(HostedPartition::Creating(_)) => true,
            Some(HostedPartition::Online(partition)) => partition.awaits_first_leadership(),
            None => false,
        }
    }

    /// Waits until [`Self::is_starting`] ends, at most until the deadline.
    pub async fn wait_until_started(&self, tp: TopicPartition, deadline: time::Instant) {
        loop {
            let ended = self.election_ended.notified();
            if !self.is_starting(tp) || time::timeout_at(deadline, ended).await.is_err() {
                return;
            }
        }
    }

    /// Tries again after a while to create a log, if the metadata still assigns it to this broker.
    fn schedule_creation_retry(self: &Arc<Self>, tp: TopicPartition) {
        if !self.replicas.lock().retried.insert(tp) {
            return;
        }
        let partitions = self.clone();
        task::spawn(async move {
            time::sleep(RETRY_BACKOFF).await;
            let retry = task::blocking(move || {
                let _guard = partitions.apply_lock.lock();
                let is_stopped = {
                    let mut replicas = partitions.replicas.lock();
                    replicas.retried.remove(&tp);
                    replicas.stopped
                };
                if !is_stopped {
                    let image = partitions.context.image.get();
                    partitions.reconcile(&image, tp, &ConfigChanges::default());
                }
            });
            let _ = retry.await;
        });
    }

    /// Lists a replica whose log was just created, and gives it the role and the settings that the metadata has for it: what was
    /// published before has not reached it, and what comes after must not come before this. Or removes it, if nobody wants it any
    /// more.
    fn adopt(self: &Arc<Self>, partition: &Arc<Partition>, creation: u64) {
        let _guard = self.apply_lock.lock();
        if !self.register(partition, creation) {
            return;
        }
        let image = self.context.image.get();
        partition.set_config(self.replica_config(&image, partition));
        self.correct_assignment(&image, partition);
        if let Some(state) = image.partition(partition.id()) {
            self.update(partition, state, None);
        }
    }

    /// Answers whether it is wanted.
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
        if !is_added {
            reachable!("a replica was gone before its log was created");
            self.delete(partition);
        }
        is_added
    }

    /// S44 of the bug zoo: another thread brings later metadata between two steps of this one.
    async fn adopt_late(self: &Arc<Self>, partition: &Arc<Partition>, creation: u64) {
        if !self.register(partition, creation) {
            return;
        }
        let image = self.context.image.get();
        self.correct_assignment(&image, partition);
        let Some(state) = image.partition(partition.id()) else { return };
        let updated = partition.update(&update_of(state), None);
        time::sleep(Duration::from_millis(rand::range(1..1_000))).await;
        if self.context.image.get().partition(partition.id()) != Some(state) {
            mutant_diverged!("S44");
        }
        partition.set_config(self.replica_config(&image, partition));
        self.change_role(partition, updated);
    }

    /// Gives up the creation of a replica that has to wait for a leader. Metadata that comes later finds that it is not there.
    fn defer_until_leader(&self, tp: TopicPartition, creation: u64) -> bool {
        if !self.waits_for_leader(tp) {
            return false;
        }
        // What came meanwhile has found it being created.
        let mut replicas = self.replicas.lock();
        let waits = self.waits_for_leader(tp);
        if waits {
            replicas.abandon_creation(tp, creation, false);
        }
        waits
    }

    /// Whether this replica was in a log directory that is not there any more, and another may still have its records while
    /// nobody leads: an empty log must not be elected before it. An eligible replica has them, even if its directory has failed.
    fn waits_for_leader(&self, tp: TopicPartition) -> bool {
        let (image, local) = (self.context.image.get(), self.context.local);
        let Some(state) = image.partition(tp).filter(|state| state.leader.is_none()) else { return false };
        let has = |replica| state.elr.contains(&replica) || image.is_online(state, replica);
        let may_have = |replica: &BrokerId| *replica != local && has(*replica);
        let waits = !image.is_online(state, local) && state.replicas.iter().any(may_have);
        // S37 of the bug zoo, here and in the controller: an empty log counts as the one that was there.
        if waits && runtime::mutant!("S37") {
            runtime::mutant_diverged!("S37");
            return false;
        }
        waits
    }

    fn is_creation_current(&self, tp: TopicPartition, creation: u64) -> bool {
        let replicas = self.replicas.lock();
        !replicas.stopped && replicas.is_creating(tp, creation)
    }

    /// A new log and the number of its directory; nothing while another log has its name.
    async fn create_log(
        &self,
        tp: TopicPartition,
        topic: &Arc<str>,
        name: &str,
    ) -> Result<Option<(Log, usize)>, LogError> {
        let image = self.context.image.get();
        let local = self.context.local;
        let is_out_of_sync = image
            .partition(tp)
            .is_some_and(|state| state.leader.is_some_and(|leader| leader != local) && !state.isr.contains(&local));
        let is_new = image.partition(tp).is_some_and(|state| state.partition_epoch == PartitionEpoch(0));
        let has_offline_dir = !self.unusable.is_empty() || self.directories.iter().any(LogDirectory::has_failed);
        let assigned = image.partition(tp).map(|state| state.directory_of(local));
        let is_assigned_here = self.live_directories().any(|(_, directory)| Some(directory.id) == assigned);
        if has_offline_dir && !is_new && !is_out_of_sync && !is_assigned_here {
            // Its log may lie in a directory that cannot be used, and nobody else may have one (`LogManager.getOrCreateLog`).
            return Err(LogError::Offline { directory: name.to_owned() });
        }
        // One that could not be opened, or is of an earlier topic, must not be overlooked.
        let existing = self.find_log(name).await;
        let dir_index = existing.unwrap_or_else(|| self.choose_directory(tp, image.partition(tp)));
        let disk = &self.directories[dir_index].disk;
        let config = log_config(&TopicConfig::resolve(&image, &self.properties, topic));
        let permit = self.directories[dir_index].creations.acquire().await;
        // What was written down of a log that could not be opened still holds, as long as that is there.
        let cleared = match has_log(disk, name).await {
            true => Ok(()),
            false => self.remove_checkpoints(dir_index, topic, tp.partition).await,
        };
        let created = match cleared {
            Ok(()) => Log::create(disk, name, tp.topic_id, tp.partition, config, wall_now()).await,
            Err(error) => Err(error),
        };
        drop(permit);
        match created {
            Ok(log) => Ok(Some((log, dir_index))),
            Err(error @ LogError::AlreadyExists { .. }) => {
                if self.is_in_use(name) {
                    return Ok(None);
                }
                // A log is there that could not be opened when the broker started. A follower gets its records again from
                // its leader; anybody else may have the only ones, unless they are of an earlier topic of this name.
                let is_other_topic =
                    directory::read_topic_id(disk, name).map_or(is_new, |topic_id| topic_id != tp.topic_id);
                if !is_out_of_sync && !is_other_topic {
                    let unopened = self.open_failure(dir_index, topic, tp.partition).await;
                    return Err(match unopened {
                        Some(OpenFailure::NoSpaceToRepair) => LogError::NoSpaceToRepair { path: name.to_owned() },
                        Some(OpenFailure::Corrupt) | None => error,
                    });
                }
                tracing::warn!(partition = %tp, %topic, "a log that cannot be opened is set aside");
                self.quarantine(dir_index, name);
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

    /// The working directory that has a log of this name.
    async fn find_log(&self, name: &str) -> Option<usize> {
        for (dir_index, directory) in self.directories.iter().enumerate() {
            if !directory.has_failed() && has_log(&directory.disk, name).await {
                return Some(dir_index);
            }
        }
        None
    }

    async fn open_failure(&self, dir_index: usize, topic: &str, partition: PartitionIndex) -> Option<OpenFailure> {
        let checkpoints = self.directories[dir_index].checkpoints.lock().await;
        checkpoints.unopened.get(&(topic.to_owned(), partition)).copied()
    }

    /// Whether a replica that is here still has that directory.
    pub(super) fn is_in_use(&self, name: &str) -> bool {
        let replicas = self.replicas.lock();
        replicas
            .online()
            .chain(replicas.unclaimed.values().cloned())
            .any(|partition| partition.directory_name() == name)
    }

    /// The directory that an operator chose, or that the metadata assigns, if it is one of ours and works; otherwise the one with the fewest replicas
    /// (KIP-858).
    fn choose_directory(&self, tp: TopicPartition, state: Option<&PartitionImage>) -> usize {
        if let Some(preferred) =
            self.moves.lock().preferred.remove(&tp).filter(|dir_index| !self.directories[*dir_index].has_failed())
        {
            return preferred;
        }
        let assigned = state.map(|state| state.directory_of(self.context.local));
        let is_online = |dir_index: &usize| !self.directories[*dir_index].has_failed();
        let named = self.directories.iter().position(|directory| Some(directory.id) == assigned).filter(is_online);
        named.unwrap_or_else(|| self.replicas.lock().assign_least_loaded(tp, self.directories.len(), is_online))
    }
}

async fn has_log(disk: &Disk, name: &str) -> bool {
    let (owned_disk, name) = (disk.clone(), name.to_owned());
    disk.blocking(DiskWork::Lookup, move || directory::has_log(&owned_disk, &name)).await.unwrap_or(true)
}

/// How many replicas each log directory has, including those whose logs are being created.
#[derive(Default)]
pub(super) struct DirectoryLoad {
    replicas: Vec<usize>,
    /// The directories of logs that are being created.
    chosen: BTreeMap<TopicPartition, usize>,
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
            (load.replicas, load.choices_since_count) = (vec![0; directories], 0);
            load.chosen.values().for_each(|dir_index| load.replicas[*dir_index] += 1);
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
