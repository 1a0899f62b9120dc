//! Every replica on this broker, and what the metadata makes of each.
//!
//! It never decides who leads or what is committed: it brings the metadata's changes to the partitions ([`crate::partition`])
//! and says what is to be copied from whom. It takes no part until the metadata holds this very start of the broker: what
//! came before is history, and acting on it would undo what the logs know better. Driven by the metadata cache, which
//! gives it every image in order.

mod checkpoints;
mod compaction;
mod creation;
mod loading;
mod metadata_checkpoint;
pub mod moving;
mod removal;
mod retention;

pub use compaction::{CleanerStats, CleanerStatus};
pub use loading::{LoadedReplicas, LogDirLoadError, ReplicaManagerConfig, ReplicationChannels};

use crate::partition::context::ReplicaContext;
use crate::partition::state::PartitionUpdate;
use crate::partition::{
    Partition, UpdateResult,
    config::{ReplicaConfig, ThrottledRoles, log_config},
};
use metadata::config::effective::{ConfigLayers, broker_long};
use metadata::config::{Properties, TopicConfig};
use metadata::delta::MetadataChanges;
use metadata::image::{Image, PartitionImage};
use metadata::record::ConfigResource;
use protocol::ids::{
    BrokerId, DirectoryId, IncarnationId, LeaderEpoch, MetadataOffset, PartitionIndex, TopicPartition,
};
use removal::observe_quarantine;
use runtime::disk::{DirectoryLock, Disk};
use runtime::sync::{AsyncMutex, Lock, Notify, Semaphore, mpsc};
use runtime::{mutant, mutant_diverged, reachable, sometimes, task};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use storage::{Checkpoint, LogError};

/// How many logs are created, and epochs made durable, at once: each of them waits for the device, on a thread.
const DISK_CONCURRENCY: usize = 64;

/// The rank of the list of replicas: a partition's lock may be taken under it.
const RANK: u8 = 5;
/// The rank of the right to bring metadata to the replicas: taken first.
const ORDER_RANK: u8 = 2;

/// Something that fetchers must do.
#[derive(Clone, Debug)]
pub enum FetcherCommand {
    /// Copy this partition from this leader, in this leader epoch.
    Follow {
        /// What to copy.
        partition: Arc<Partition>,
        /// From whom.
        leader: BrokerId,
        /// In which leader epoch.
        leader_epoch: LeaderEpoch,
    },
    /// Copy this partition no more.
    Stop {
        /// What was copied.
        partition: TopicPartition,
    },
}

/// One log directory.
struct LogDirectory {
    disk: Disk,
    id: DirectoryId,
    failed: AtomicBool,
    /// Whether a checkpoint file could not be written for lack of space.
    has_stale_checkpoint: AtomicBool,
    /// How many logs, and parts of logs, were set aside in it, as of the last look.
    strays: AtomicUsize,
    /// Limits the logs that are being created.
    creations: Semaphore,
    /// Limits the leader epochs that are being made durable. Elections must not queue behind creations.
    elections: Arc<Semaphore>,
    /// What the checkpoint files hold, and the right to replace them.
    checkpoints: AsyncMutex<Checkpoints>,
    _lock: DirectoryLock,
}

/// A log directory, for whoever describes it.
#[derive(Clone, Debug)]
pub struct DirectoryDescription {
    /// Where it is.
    pub disk: Disk,
    /// Whether its disk failed.
    pub failed: bool,
    /// How many logs, and parts of logs, were set aside in it (`…-stray`).
    pub strays: usize,
}

#[derive(Default)]
struct Checkpoints {
    high_watermarks: Checkpoint,
    recovery_points: Checkpoint,
    log_starts: Checkpoint,
    first_dirty_offsets: Checkpoint,
    /// The logs that are there and could not be opened: what the files say of them is kept.
    unopened: BTreeMap<(String, PartitionIndex), OpenFailure>,
    /// Whether the directory of one of them could not be marked, so that a clean shutdown would say too much.
    is_any_unmarked: bool,
    /// The offset in the metadata checkpoint, once this process has written one.
    metadata_offset: MetadataOffset,
}

/// Why a log could not be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OpenFailure {
    Corrupt,
    /// It is damaged, and the disk too full to repair it.
    NoSpaceToRepair,
}

impl From<&LogError> for OpenFailure {
    fn from(error: &LogError) -> Self {
        match error {
            LogError::NoSpaceToRepair { .. } => Self::NoSpaceToRepair,
            _ => Self::Corrupt,
        }
    }
}

/// A replica that the metadata assigns to this broker, or did when the broker stopped.
#[derive(Clone)]
enum HostedPartition {
    /// Its log is open. It may be offline.
    Online(Arc<Partition>),
    /// Its log is being created, by this creation: an earlier one may still be under way.
    Creating(u64),
}

#[derive(Default)]
struct ReplicaMap {
    hosted: BTreeMap<TopicPartition, HostedPartition>,
    /// The directory names for which a log is being created.
    creating: BTreeSet<String>,
    /// How many creations have begun.
    creations: u64,
    load: creation::DirectoryLoad,
    /// Logs that were found at the start and that no metadata has spoken of yet.
    unclaimed: BTreeMap<TopicPartition, Arc<Partition>>,
    /// Replicas whose log could not be opened, or not be created; and whether it only waits for space to be repaired.
    without_log: BTreeMap<TopicPartition, bool>,
    /// Those of them whose creation is tried again after a while.
    retried: BTreeSet<TopicPartition>,
    /// Whether the metadata holds this start of the broker.
    is_active: bool,
    stopped: bool,
}

/// Replicas that move between directories.
#[derive(Default)]
struct Moves {
    in_progress: BTreeMap<TopicPartition, moving::ReplicaMove>,
    /// Where replicas are to be created that are not here yet.
    preferred: BTreeMap<TopicPartition, usize>,
    /// What was moving when the broker stopped: topic, partition, and where to.
    interrupted: Vec<(String, PartitionIndex, usize)>,
}

/// Every replica on this broker.
pub struct ReplicaManager {
    context: Arc<ReplicaContext>,
    properties: Arc<Properties>,
    incarnation_id: IncarnationId,
    directories: Vec<LogDirectory>,
    /// Log directories that could not be used at the start.
    unusable: Vec<Disk>,
    replicas: Lock<ReplicaMap>,
    /// Held while metadata is brought to a replica, and on to its fetcher: what is older must not come after what is newer.
    apply_lock: Lock<()>,
    /// Woken when nobody leads any more what this broker has a replica of, and when another such replica is here.
    leader_lost: Notify,
    /// Woken when a replica has become leader, or failed to.
    election_ended: Arc<Notify>,
    fetcher_commands: mpsc::UnboundedSender<FetcherCommand>,
    moves: Lock<Moves>,
    failures: Lock<Option<mpsc::UnboundedReceiver<usize>>>,
    /// Woken when a log directory fails.
    failed: Notify,
    cleaner: Lock<CleanerStatus>,
}

impl ReplicaManager {
    /// What all replicas share.
    pub fn context(&self) -> &Arc<ReplicaContext> {
        &self.context
    }

    /// The log directories that have not failed, for the broker's registration and its heartbeats.
    pub fn online_directories(&self) -> Vec<DirectoryId> {
        self.directories.iter().filter(|directory| !directory.has_failed()).map(|directory| directory.id).collect()
    }

    /// The log directories whose disks failed.
    pub fn failed_directories(&self) -> Vec<DirectoryId> {
        self.directories.iter().filter(|directory| directory.has_failed()).map(|directory| directory.id).collect()
    }

    /// Every log directory, in the order of their numbers; after those the ones that could not be used at the start.
    pub fn describe_directories(&self) -> Vec<DirectoryDescription> {
        let describe = |directory: &LogDirectory| DirectoryDescription {
            disk: directory.disk.clone(),
            failed: directory.has_failed(),
            strays: directory.strays.load(Ordering::Relaxed),
        };
        let unusable =
            self.unusable.iter().map(|disk| DirectoryDescription { disk: disk.clone(), failed: true, strays: 0 });
        self.directories.iter().map(describe).chain(unusable).collect()
    }

    /// Waits until every log directory has failed: then the broker can do nothing but stop (`LogManager`, KIP-112).
    pub async fn all_directories_failed(&self) {
        loop {
            let failed = self.failed.notified();
            if self.online_directories().is_empty() {
                return;
            }
            failed.await;
        }
    }

    /// The replica of a partition, if this broker has one whose log is open.
    pub fn get(&self, tp: TopicPartition) -> Option<Arc<Partition>> {
        match self.replicas.lock().hosted.get(&tp) {
            Some(HostedPartition::Online(partition)) => Some(partition.clone()),
            Some(HostedPartition::Creating(_)) | None => None,
        }
    }

    /// Every replica whose log is open.
    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.replicas.lock().online().collect()
    }

    /// Every replica that is to be here and has no log that is of use; and whether it has one that a start with more space repairs.
    pub fn without_log(&self) -> BTreeMap<TopicPartition, bool> {
        self.replicas.lock().without_log.clone()
    }

    /// Notified when a partition has no leader any more, a replica no log, or a leader a log with a later leader epoch.
    pub fn leader_lost(&self) -> &Notify {
        &self.leader_lost
    }

    /// Time passed: leaders look for followers that lag.
    pub fn tick(&self) {
        self.all().iter().for_each(|partition| partition.tick());
    }

    /// Takes the next image and what changed in it. Never waits: what must (creating a log, making an epoch durable) goes
    /// on by itself, and is overtaken by newer metadata where that comes first.
    pub fn apply(self: &Arc<Self>, image: &Image, changes: &MetadataChanges) {
        let _guard = self.apply_lock.lock();
        let image = Arc::new(image.clone());
        self.context.image.set(image.clone());
        let is_active = {
            let replicas = self.replicas.lock();
            if replicas.stopped {
                return;
            }
            replicas.is_active
        };
        if !is_active {
            let registered = image.broker(self.context.local).map(|broker| broker.incarnation_id);
            if registered == Some(self.incarnation_id) {
                self.activate(&image);
            }
            return;
        }
        for topic in changes.topics_removed.values() {
            for (partition, _) in topic.partitions() {
                self.remove(&image, TopicPartition { topic_id: topic.id, partition });
            }
        }
        let reconfigured = ConfigChanges::new(&changes.configs, self.context.local);
        if reconfigured.all_topics {
            self.configure_throttles(&image);
        }
        if mutant!("S33") && !changes.partitions.is_empty() && !reconfigured.is_empty() {
            mutant_diverged!("S33");
            self.reconfigure(&image, &reconfigured, &BTreeSet::new());
        }
        for tp in &changes.partitions {
            self.reconcile(&image, *tp, &reconfigured);
        }
        if !reconfigured.is_empty() {
            // Those whose place changed too had both at once.
            self.reconfigure(&image, &reconfigured, &changes.partitions);
        }
        if !changes.brokers.is_empty() {
            self.all().iter().for_each(|partition| partition.on_brokers_changed());
            self.reconcile_leaderless(&image);
        }
    }

    /// The metadata holds this start of the broker: from here on it says what this broker keeps. Logs that it does not
    /// assign to this broker are set aside, and never used again (KAFKA-14616).
    fn activate(self: &Arc<Self>, image: &Arc<Image>) {
        self.replicas.lock().is_active = true;
        self.check_min_insync_replicas(image);
        self.configure_throttles(image);
        for (tp, partition) in image.partitions() {
            if partition.replicas.contains(&self.context.local) {
                self.reconcile(image, tp, &ConfigChanges::default());
            }
        }
        self.resume_moves(image);
        let stray: Vec<_> = self.replicas.lock().unclaimed.values().cloned().collect();
        sometimes!(!stray.is_empty(), "a log was found that the metadata does not assign to this broker");
        for partition in stray {
            tracing::warn!(partition = %partition.id(), topic = %partition.topic(), "a stray log is set aside");
            partition.stop();
            if !mutant!("Z12") {
                self.quarantine(partition.directory(), &partition.directory_name());
                observe_quarantine(partition.id());
            }
            // Only now may another log have its name.
            self.replicas.lock().unclaimed.remove(&partition.id());
        }
    }

    /// Says where this node's file asks for something that does not hold: all nodes have one `min.insync.replicas`.
    fn check_min_insync_replicas(&self, image: &Image) {
        let name = "min.insync.replicas";
        let (own, all) = (self.properties.get(name), image.configs.get(&ConfigResource::Broker(None), name));
        if let (Some(own), Some(all)) = (own, all)
            && own.value != all
        {
            tracing::warn!(
                "{name}={} in this node's settings has no effect: the cluster has {all}; change it for all nodes with \
                 `kafka-configs --alter --entity-type brokers --entity-default --add-config {name}=N`",
                own.value
            );
        }
    }

    /// Looks again at replicas that are not here because another broker might have their records.
    fn reconcile_leaderless(self: &Arc<Self>, image: &Image) {
        let local = self.context.local;
        let is_unavailable = |state: &PartitionImage| {
            state.leader.is_none() && state.replicas.contains(&local) && !image.is_online(state, local)
        };
        for (tp, _) in image.partitions().filter(|(_, state)| is_unavailable(state)) {
            self.reconcile(image, tp, &ConfigChanges::default());
        }
    }

    /// Gives a partition the place that the metadata gives it: here, in some role, or not here.
    fn reconcile(self: &Arc<Self>, image: &Image, tp: TopicPartition, reconfigured: &ConfigChanges) {
        let state = image.partition(tp).filter(|state| state.replicas.contains(&self.context.local));
        let (Some(state), Some(topic)) = (state, image.topic(tp.topic_id)) else {
            self.remove(image, tp);
            return;
        };
        let lost = is_replaceable(state, self.context.local);
        let (partition, corrupt, creation) = {
            let mut replicas = self.replicas.lock();
            let (partition, corrupt) = match replicas.hosted.get(&tp).cloned() {
                Some(HostedPartition::Online(corrupt)) if lost && corrupt.is_corrupt() => {
                    let creating = replicas.begin_creation();
                    replicas.hosted.insert(tp, creating);
                    (None, Some(corrupt))
                }
                Some(HostedPartition::Online(partition)) => {
                    if lost {
                        self.correct_assignment(image, &partition);
                    }
                    (Some(partition), None)
                }
                // Whoever creates it looks at the newest metadata afterwards.
                Some(HostedPartition::Creating(_)) => return,
                None => {
                    let (found, corrupt) = match replicas.unclaimed.remove(&tp) {
                        corrupt if lost => (None, corrupt),
                        found => (found, None),
                    };
                    let hosted = found.clone().map_or_else(|| replicas.begin_creation(), HostedPartition::Online);
                    replicas.hosted.insert(tp, hosted);
                    if let Some(found) = &found {
                        found.set_config(self.replica_config(image, found));
                        self.correct_assignment(image, found);
                    }
                    (found, corrupt)
                }
            };
            (partition, corrupt, replicas.creations)
        };
        if let Some(corrupt) = corrupt {
            self.quarantine_corrupt(&corrupt);
        }
        match partition {
            Some(partition) => {
                let config = reconfigured.affects(&partition).then(|| self.replica_config(image, &partition));
                self.update(&partition, state, config);
            }
            None => {
                let (partitions, topic) = (self.clone(), topic.name.clone());
                task::spawn(async move {
                    // The inner future is large, and thousands may wait: it is allocated when its turn has come.
                    let job = async move { Box::pin(partitions.create(tp, topic, creation)).await };
                    task::paced(Box::pin(job)).await;
                });
            }
        }
    }

    /// Brings the metadata of a partition, and settings that changed with it, to its replica, and what that makes of it to the
    /// fetchers.
    fn update(self: &Arc<Self>, partition: &Arc<Partition>, state: &PartitionImage, config: Option<ReplicaConfig>) {
        let updated = partition.update(&update_of(state), config);
        self.change_role(partition, updated);
    }

    /// What must follow an update: an election, or another leader to copy from.
    fn change_role(&self, partition: &Arc<Partition>, updated: UpdateResult) {
        match updated {
            UpdateResult::Ignored | UpdateResult::StillLeader | UpdateResult::Follows { new_epoch: false, .. } => {}
            UpdateResult::BehindLog => {
                self.leader_lost.notify_one();
                self.send_to_fetchers(FetcherCommand::Stop { partition: partition.id() });
            }
            UpdateResult::Elected(election) => {
                self.send_to_fetchers(FetcherCommand::Stop { partition: partition.id() });
                let elections = self.directories[partition.directory()].elections.clone();
                let ended = self.election_ended.clone();
                task::spawn(async move {
                    let _permit = elections.acquire().await;
                    election.finish().await;
                    ended.notify_waiters();
                });
            }
            UpdateResult::Follows { new_epoch: true, leader: None, .. } => {
                self.leader_lost.notify_one();
                self.send_to_fetchers(FetcherCommand::Stop { partition: partition.id() });
            }
            UpdateResult::Follows { new_epoch: true, leader: Some(leader), leader_epoch } => {
                self.send_to_fetchers(FetcherCommand::Follow { partition: partition.clone(), leader, leader_epoch });
            }
        }
    }

    fn send_to_fetchers(&self, command: FetcherCommand) {
        // A receiver that is gone has stopped already.
        let _ = self.fetcher_commands.send(command);
    }

    /// Brings changed settings to the replicas that they concern, but for some.
    fn reconfigure(&self, image: &Image, reconfigured: &ConfigChanges, except: &BTreeSet<TopicPartition>) {
        let is_affected =
            |partition: &Arc<Partition>| reconfigured.affects(partition) && !except.contains(&partition.id());
        for partition in self.all().into_iter().filter(is_affected) {
            reachable!("the settings of a replica changed");
            partition.set_config(self.replica_config(image, &partition));
        }
    }

    fn configure_throttles(&self, image: &Image) {
        let layers = ConfigLayers::for_broker(image, &self.properties, Some(self.context.local));
        let rate = |name| broker_long(&layers, name).unsigned_abs();
        self.context.throttles.leaders.set_rate(rate("leader.replication.throttled.rate"));
        self.context.throttles.followers.set_rate(rate("follower.replication.throttled.rate"));
        self.context.throttles.moves.set_rate(rate("replica.alter.log.dirs.io.max.bytes.per.second"));
    }

    fn replica_config(&self, image: &Image, partition: &Partition) -> ReplicaConfig {
        let config = TopicConfig::resolve(image, &self.properties, partition.topic());
        let (index, local) = (partition.id().partition, self.context.local);
        let throttled = ThrottledRoles {
            leader: config.leader_throttled_replicas.contains(index, local),
            follower: config.follower_throttled_replicas.contains(index, local),
        };
        ReplicaConfig { log: log_config(&config), min_insync_replicas: config.min_insync_replicas, throttled }
    }

    /// The disk of a log directory failed: every log on it goes offline (KIP-112).
    fn fail_directory(&self, failed: usize) {
        let directory = &self.directories[failed];
        if directory.failed.swap(true, Ordering::AcqRel) {
            return;
        }
        tracing::error!(directory = %directory.disk.root(), "a log directory failed");
        reachable!("a log directory failed");
        for partition in self.all().iter().filter(|partition| partition.directory() == failed) {
            partition.go_offline();
        }
        self.failed.notify_waiters();
    }
}

/// Of which replicas the settings changed.
#[derive(Default)]
struct ConfigChanges {
    all_topics: bool,
    topics: BTreeSet<String>,
}

impl ConfigChanges {
    fn new(changed: &BTreeSet<ConfigResource>, local: BrokerId) -> Self {
        let mut reconfigured = Self::default();
        for resource in changed {
            match resource {
                ConfigResource::Broker(broker_id) => {
                    reconfigured.all_topics |= broker_id.is_none_or(|broker_id| broker_id == local);
                }
                ConfigResource::Topic(topic) => drop(reconfigured.topics.insert(topic.clone())),
                ConfigResource::Group(_) | ConfigResource::ClientMetrics(_) => {}
            }
        }
        reconfigured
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

    /// Gives up a creation, unless a later one has begun.
    fn abandon_creation(&mut self, tp: TopicPartition, creation: u64, is_unrepaired: bool) {
        if self.is_creating(tp, creation) {
            self.hosted.remove(&tp);
            self.without_log.insert(tp, is_unrepaired);
        }
    }

    fn online(&self) -> impl Iterator<Item = Arc<Partition>> {
        self.hosted.values().filter_map(|hosted| match hosted {
            HostedPartition::Online(partition) => Some(partition.clone()),
            HostedPartition::Creating(_) => None,
        })
    }
}

impl LogDirectory {
    fn has_failed(&self) -> bool {
        self.failed.load(Ordering::Acquire)
    }
}

fn update_of(state: &PartitionImage) -> PartitionUpdate<'_> {
    PartitionUpdate {
        leader: state.leader,
        leader_epoch: state.leader_epoch,
        partition_epoch: state.partition_epoch,
        replicas: &state.replicas,
        isr: &state.isr,
    }
}

/// Whether the controller counts on a broker's replica no more (KIP-858).
fn is_lost(state: &PartitionImage, local: BrokerId) -> bool {
    state.directory_of(local) == DirectoryId::LOST
}

/// Whether it does not, and somebody else leads who has all that is committed.
fn is_replaceable(state: &PartitionImage, local: BrokerId) -> bool {
    let has_other_leader = state.leader.is_some_and(|leader| leader != local);
    is_lost(state, local) && has_other_leader && !state.isr.contains(&local)
}

#[cfg(test)]
#[cfg(madsim)]
mod tests;
