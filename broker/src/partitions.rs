//! Every replica on this broker, and what the metadata makes of each.
//!
//! It never decides who leads or what is committed: it brings the metadata's changes to the partitions ([`crate::partition`])
//! and says what is to be copied from whom. It takes no part until the metadata holds this very start of the broker: what
//! came before is history, and acting on it would undo what the logs know better. Driven by the metadata cache, which
//! gives it every image in order.

mod checkpoints;
mod cleaning;
mod creation;
mod deletion;
mod loading;
mod metadata_checkpoint;
pub mod moving;
mod removal;

pub use cleaning::{Cleaned, CleanerStanding};
pub use loading::{LoadError, Loaded, Outgoing, PartitionsConfig};

use crate::partition::context::ReplicaContext;
use crate::partition::state::PartitionUpdate;
use crate::partition::{
    Partition, Updated,
    settings::{Settings, Throttled, log_config},
};
use metadata::config::effective::{Layers, broker_long};
use metadata::config::{Properties, TopicConfig};
use metadata::delta::Changes;
use metadata::image::{Image, PartitionImage};
use metadata::record::ConfigResource;
use protocol::ids::{
    BrokerId, DirectoryId, IncarnationId, LeaderEpoch, MetadataOffset, PartitionIndex, TopicPartition,
};
use removal::observe_set_aside;
use runtime::disk::{DirectoryLock, Disk};
use runtime::sync::{AsyncMutex, Lock, Notify, Semaphore, mpsc};
use runtime::{mutant, mutant_diverged, reachable, sometimes, task};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use storage::{Checkpoint, LogError};

/// How many logs are created, and epochs made durable, at once: each of them waits for the device, on a thread.
const AT_ONCE: usize = 64;

/// The rank of the list of replicas: a partition's lock may be taken under it.
const RANK: u8 = 5;
/// The rank of the right to bring metadata to the replicas: taken first.
const ORDER_RANK: u8 = 2;

/// Something that fetchers must do.
#[derive(Clone, Debug)]
pub enum FetchChange {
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
struct Directory {
    disk: Disk,
    id: DirectoryId,
    failed: AtomicBool,
    /// Whether a checkpoint file could not be written for lack of space.
    is_behind: AtomicBool,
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
    cleaned: Checkpoint,
    /// The logs that are there and could not be opened: what the files say of them is kept.
    unopened: BTreeMap<(String, PartitionIndex), Unopened>,
    /// Whether the directory of one of them could not be marked, so that a clean shutdown would say too much.
    is_any_unmarked: bool,
    /// The offset in the metadata checkpoint, once this process has written one.
    metadata_offset: MetadataOffset,
}

/// Why a log could not be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Unopened {
    Damaged,
    /// It is damaged, and the disk too full to repair it.
    NoSpaceToRepair,
}

impl From<&LogError> for Unopened {
    fn from(error: &LogError) -> Self {
        match error {
            LogError::NoSpaceToRepair { .. } => Self::NoSpaceToRepair,
            _ => Self::Damaged,
        }
    }
}

/// A replica that the metadata assigns to this broker, or did when the broker stopped.
#[derive(Clone)]
enum Hosted {
    /// Its log is open. It may be offline.
    Here(Arc<Partition>),
    /// Its log is being created, by this creation: an earlier one may still be under way.
    Creating(u64),
}

#[derive(Default)]
struct Replicas {
    hosted: BTreeMap<TopicPartition, Hosted>,
    /// The directory names for which a log is being created.
    creating: BTreeSet<String>,
    /// How many creations have begun.
    creations: u64,
    load: creation::DirectoryLoad,
    /// Logs that were found at the start and that no metadata has spoken of yet.
    found: BTreeMap<TopicPartition, Arc<Partition>>,
    /// Replicas whose log could not be opened, or not be created; and whether it only waits for space to be repaired.
    without_log: BTreeMap<TopicPartition, bool>,
    /// Those of them whose creation is tried again after a while.
    retried: BTreeSet<TopicPartition>,
    /// Whether the metadata holds this start of the broker.
    takes_part: bool,
    stopped: bool,
}

/// Replicas that move between directories.
#[derive(Default)]
struct Moves {
    underway: BTreeMap<TopicPartition, moving::Move>,
    /// Where replicas are to be created that are not here yet.
    preferred: BTreeMap<TopicPartition, usize>,
    /// What was moving when the broker stopped: topic, partition, and where to.
    interrupted: Vec<(String, PartitionIndex, usize)>,
}

/// Every replica on this broker.
pub struct Partitions {
    context: Arc<ReplicaContext>,
    properties: Arc<Properties>,
    incarnation_id: IncarnationId,
    directories: Vec<Directory>,
    /// Log directories that could not be used at the start.
    refused: Vec<Disk>,
    replicas: Lock<Replicas>,
    /// Held while metadata is brought to a replica, and on to its fetcher: what is older must not come after what is newer.
    order: Lock<()>,
    /// Woken when nobody leads any more what this broker has a replica of, and when another such replica is here.
    leader_lost: Notify,
    /// Woken when a replica has become leader, or failed to.
    election_ended: Arc<Notify>,
    fetching: mpsc::UnboundedSender<FetchChange>,
    moves: Lock<Moves>,
    failures: Lock<Option<mpsc::UnboundedReceiver<usize>>>,
    /// Woken when a log directory fails.
    failed: Notify,
    cleaner: Lock<CleanerStanding>,
}

impl Partitions {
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
        let describe = |directory: &Directory| DirectoryDescription {
            disk: directory.disk.clone(),
            failed: directory.has_failed(),
            strays: directory.strays.load(Ordering::Relaxed),
        };
        let refused =
            self.refused.iter().map(|disk| DirectoryDescription { disk: disk.clone(), failed: true, strays: 0 });
        self.directories.iter().map(describe).chain(refused).collect()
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
    pub fn get(&self, of: TopicPartition) -> Option<Arc<Partition>> {
        match self.replicas.lock().hosted.get(&of) {
            Some(Hosted::Here(partition)) => Some(partition.clone()),
            Some(Hosted::Creating(_)) | None => None,
        }
    }

    /// Every replica whose log is open.
    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.replicas.lock().here().collect()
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
    pub fn apply(self: &Arc<Self>, image: &Image, changes: &Changes) {
        let _in_order = self.order.lock();
        let image = Arc::new(image.clone());
        self.context.image.set(image.clone());
        let takes_part = {
            let replicas = self.replicas.lock();
            if replicas.stopped {
                return;
            }
            replicas.takes_part
        };
        if !takes_part {
            let registered = image.broker(self.context.local).map(|broker| broker.incarnation_id);
            if registered == Some(self.incarnation_id) {
                self.take_part(&image);
            }
            return;
        }
        for topic in changes.topics_removed.values() {
            for (partition, _) in topic.partitions() {
                self.remove(&image, TopicPartition { topic_id: topic.id, partition });
            }
        }
        let reconfigured = Reconfigured::new(&changes.configs, self.context.local);
        if reconfigured.all_topics {
            self.configure_throttles(&image);
        }
        if mutant!("S33") && !changes.partitions.is_empty() && !reconfigured.is_empty() {
            mutant_diverged!("S33");
            self.reconfigure(&image, &reconfigured, &BTreeSet::new());
        }
        for of in &changes.partitions {
            self.place(&image, *of, &reconfigured);
        }
        if !reconfigured.is_empty() {
            // Those whose place changed too had both at once.
            self.reconfigure(&image, &reconfigured, &changes.partitions);
        }
        if !changes.brokers.is_empty() {
            self.all().iter().for_each(|partition| partition.on_brokers_changed());
            self.place_waiting(&image);
        }
    }

    /// The metadata holds this start of the broker: from here on it says what this broker keeps. Logs that it does not
    /// assign to this broker are set aside, and never used again (KAFKA-14616).
    fn take_part(self: &Arc<Self>, image: &Arc<Image>) {
        self.replicas.lock().takes_part = true;
        self.compare_min_insync_replicas(image);
        self.configure_throttles(image);
        for (of, partition) in image.partitions() {
            if partition.replicas.contains(&self.context.local) {
                self.place(image, of, &Reconfigured::default());
            }
        }
        self.resume_moves(image);
        let stray: Vec<_> = self.replicas.lock().found.values().cloned().collect();
        sometimes!(!stray.is_empty(), "a log was found that the metadata does not assign to this broker");
        for partition in stray {
            tracing::warn!(partition = %partition.id(), topic = %partition.topic(), "a stray log is set aside");
            partition.stop();
            if !mutant!("Z12") {
                self.set_aside(partition.directory(), &partition.directory_name());
                observe_set_aside(partition.id());
            }
            // Only now may another log have its name.
            self.replicas.lock().found.remove(&partition.id());
        }
    }

    /// Says where this node's file asks for something that does not hold: all nodes have one `min.insync.replicas`.
    fn compare_min_insync_replicas(&self, image: &Image) {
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
    fn place_waiting(self: &Arc<Self>, image: &Image) {
        let local = self.context.local;
        let out_of_reach = |state: &PartitionImage| {
            state.leader.is_none() && state.replicas.contains(&local) && !image.is_online(state, local)
        };
        for (of, _) in image.partitions().filter(|(_, state)| out_of_reach(state)) {
            self.place(image, of, &Reconfigured::default());
        }
    }

    /// Gives a partition the place that the metadata gives it: here, in some role, or not here.
    fn place(self: &Arc<Self>, image: &Image, of: TopicPartition, reconfigured: &Reconfigured) {
        let state = image.partition(of).filter(|state| state.replicas.contains(&self.context.local));
        let (Some(state), Some(topic)) = (state, image.topic(of.topic_id)) else {
            self.remove(image, of);
            return;
        };
        let lost = is_replaceable(state, self.context.local);
        let (partition, damaged, creation) = {
            let mut replicas = self.replicas.lock();
            let (partition, damaged) = match replicas.hosted.get(&of).cloned() {
                Some(Hosted::Here(damaged)) if lost && damaged.is_damaged() => {
                    let creating = replicas.begin_creation();
                    replicas.hosted.insert(of, creating);
                    (None, Some(damaged))
                }
                Some(Hosted::Here(partition)) => {
                    if lost {
                        self.correct_assignment(image, &partition);
                    }
                    (Some(partition), None)
                }
                // Whoever creates it looks at the newest metadata afterwards.
                Some(Hosted::Creating(_)) => return,
                None => {
                    let (found, damaged) = match replicas.found.remove(&of) {
                        damaged if lost => (None, damaged),
                        found => (found, None),
                    };
                    let hosted = found.clone().map_or_else(|| replicas.begin_creation(), Hosted::Here);
                    replicas.hosted.insert(of, hosted);
                    if let Some(found) = &found {
                        found.set_config(self.settings(image, found));
                        self.correct_assignment(image, found);
                    }
                    (found, damaged)
                }
            };
            (partition, damaged, replicas.creations)
        };
        if let Some(damaged) = damaged {
            self.discard_damaged(&damaged);
        }
        match partition {
            Some(partition) => {
                let settings = reconfigured.concerns(&partition).then(|| self.settings(image, &partition));
                self.update(&partition, state, settings);
            }
            None => {
                let (partitions, topic) = (self.clone(), topic.name.clone());
                task::spawn(async move {
                    // The inner future is large, and thousands may wait: it is allocated when its turn has come.
                    let job = async move { Box::pin(partitions.create(of, topic, creation)).await };
                    task::paced(Box::pin(job)).await;
                });
            }
        }
    }

    /// Brings the metadata of a partition, and settings that changed with it, to its replica, and what that makes of it to the
    /// fetchers.
    fn update(self: &Arc<Self>, partition: &Arc<Partition>, state: &PartitionImage, settings: Option<Settings>) {
        let updated = partition.update(&update_of(state), settings);
        self.change_role(partition, updated);
    }

    /// What must follow an update: an election, or another leader to copy from.
    fn change_role(&self, partition: &Arc<Partition>, updated: Updated) {
        match updated {
            Updated::Ignored | Updated::Leads | Updated::Follows { new_epoch: false, .. } => {}
            Updated::BehindLog => {
                self.leader_lost.notify_one();
                self.change_fetching(FetchChange::Stop { partition: partition.id() });
            }
            Updated::Elected(election) => {
                self.change_fetching(FetchChange::Stop { partition: partition.id() });
                let elections = self.directories[partition.directory()].elections.clone();
                let ended = self.election_ended.clone();
                task::spawn(async move {
                    let _turn = elections.acquire().await;
                    election.finish().await;
                    ended.notify_waiters();
                });
            }
            Updated::Follows { new_epoch: true, leader: None, .. } => {
                self.leader_lost.notify_one();
                self.change_fetching(FetchChange::Stop { partition: partition.id() });
            }
            Updated::Follows { new_epoch: true, leader: Some(leader), leader_epoch } => {
                self.change_fetching(FetchChange::Follow { partition: partition.clone(), leader, leader_epoch });
            }
        }
    }

    fn change_fetching(&self, change: FetchChange) {
        // A receiver that is gone has stopped already.
        let _ = self.fetching.send(change);
    }

    /// Brings changed settings to the replicas that they concern, but for some.
    fn reconfigure(&self, image: &Image, reconfigured: &Reconfigured, except: &BTreeSet<TopicPartition>) {
        let concerned =
            |partition: &Arc<Partition>| reconfigured.concerns(partition) && !except.contains(&partition.id());
        for partition in self.all().into_iter().filter(concerned) {
            reachable!("the settings of a replica changed");
            partition.set_config(self.settings(image, &partition));
        }
    }

    fn configure_throttles(&self, image: &Image) {
        let layers = Layers::of_broker(image, &self.properties, Some(self.context.local));
        let rate = |name| broker_long(&layers, name).unsigned_abs();
        self.context.throttles.leaders.set_rate(rate("leader.replication.throttled.rate"));
        self.context.throttles.followers.set_rate(rate("follower.replication.throttled.rate"));
        self.context.throttles.moves.set_rate(rate("replica.alter.log.dirs.io.max.bytes.per.second"));
    }

    fn settings(&self, image: &Image, partition: &Partition) -> Settings {
        let config = TopicConfig::resolve(image, &self.properties, partition.topic());
        let (index, local) = (partition.id().partition, self.context.local);
        let throttled = Throttled {
            leader: config.leader_throttled_replicas.contains(index, local),
            follower: config.follower_throttled_replicas.contains(index, local),
        };
        Settings { log: log_config(&config), min_insync_replicas: config.min_insync_replicas, throttled }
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
struct Reconfigured {
    all_topics: bool,
    topics: BTreeSet<String>,
}

impl Reconfigured {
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

    fn concerns(&self, partition: &Partition) -> bool {
        self.all_topics || self.topics.contains(&**partition.topic())
    }
}

impl Replicas {
    fn begin_creation(&mut self) -> Hosted {
        self.creations += 1;
        Hosted::Creating(self.creations)
    }

    fn is_creating(&self, of: TopicPartition, creation: u64) -> bool {
        matches!(self.hosted.get(&of), Some(Hosted::Creating(current)) if *current == creation)
    }

    /// Gives up a creation, unless a later one has begun.
    fn give_up(&mut self, of: TopicPartition, creation: u64, is_unrepaired: bool) {
        if self.is_creating(of, creation) {
            self.hosted.remove(&of);
            self.without_log.insert(of, is_unrepaired);
        }
    }

    fn here(&self) -> impl Iterator<Item = Arc<Partition>> {
        self.hosted.values().filter_map(|hosted| match hosted {
            Hosted::Here(partition) => Some(partition.clone()),
            Hosted::Creating(_) => None,
        })
    }
}

impl Directory {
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
    let elsewhere = state.leader.is_some_and(|leader| leader != local);
    is_lost(state, local) && elsewhere && !state.isr.contains(&local)
}

#[cfg(test)]
#[cfg(madsim)]
mod tests;
