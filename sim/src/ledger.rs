//! Pure. What is true of the cluster, learned from events alone: every replica's log, what was ever committed, who runs
//! under which epoch, what the controllers decided. Invariants read it; nothing here asks a broker.
//!
//! One ledger serves all invariants, so that each event is accounted for once.

use crate::event::{Budget, ClusterEvent, DiskChange, NamedPartition, PartitionName};
use crate::observed::{AnyEvent, ObservedEvent};
use crate::operations::AdminOperation;
use crate::sorted_map::{SortedMap, count_below};
use broker::event::ReplicaEvent;
use metadata::{
    delta,
    image::{Image, PartitionImage},
    record::{ConfigResource, Record},
};
use protocol::ids::{
    BrokerEpoch, BrokerId, DirectoryId, LeaderEpoch, MetadataOffset, Offset, PartitionIndex, ProducerEpoch, ProducerId,
    Sequence, TopicId, TopicPartition,
};
use std::collections::{BTreeMap, BTreeSet};

mod agreement;
mod budget;
mod committed;
mod compaction;
mod disks;
mod groups;
mod logs;
mod quorum;
mod reads;
mod sent;

pub use agreement::LogDivergence;
pub use committed::CommittedLog;
pub use compaction::CompactionHistory;
pub use groups::GroupLogs;
pub use reads::GroupReads;
pub use sent::{SentRecord, SentRecords};

/// One batch in a replica's log, by its outside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Batch {
    /// First offset.
    pub base_offset: Offset,
    /// Last offset.
    pub last_offset: Offset,
    /// The leader epoch stamped into it.
    pub leader_epoch: LeaderEpoch,
    /// Its CRC-32C: stands for its bytes.
    pub crc: u32,
    /// Who produced it.
    pub producer_id: ProducerId,
    /// In which epoch of the producer.
    pub producer_epoch: ProducerEpoch,
    /// Sequence of its first record.
    pub base_sequence: Sequence,
}

impl Batch {
    /// One past the last offset.
    pub fn end(&self) -> Offset {
        self.last_offset.plus(1)
    }
}

/// Batches in a row.
#[derive(Clone, Debug, Default)]
pub struct Batches {
    batches: Vec<Batch>,
}

impl Batches {
    /// The batches, by offset.
    pub fn all(&self) -> &[Batch] {
        &self.batches
    }

    /// One past the last offset; zero when empty.
    pub fn end(&self) -> Offset {
        self.batches.last().map_or(Offset::ZERO, Batch::end)
    }

    /// The batch that begins at this offset.
    pub fn at(&self, base_offset: Offset) -> Option<&Batch> {
        self.batches.get(self.count_below(base_offset)).filter(|batch| batch.base_offset == base_offset)
    }

    /// The batch that holds this offset.
    pub fn containing(&self, offset: Offset) -> Option<&Batch> {
        let batch = self.batches.get(count_below(&self.batches, |batch| batch.last_offset < offset))?;
        (batch.base_offset <= offset).then_some(batch)
    }

    /// The batches that begin in `[from, to)`.
    pub fn between(&self, from: Offset, to: Offset) -> &[Batch] {
        let (first, end) = (self.count_below(from), self.count_below(to));
        &self.batches[first.min(end)..end]
    }

    fn count_below(&self, offset: Offset) -> usize {
        count_below(&self.batches, |batch| batch.base_offset < offset)
    }

    fn push(&mut self, batch: Batch) {
        self.batches.push(batch);
    }

    fn remove(&mut self, from: Offset, to: Offset) {
        let (first, end) = (self.count_below(from), self.count_below(to));
        self.batches.drain(first..end.max(first));
    }

    fn truncate(&mut self, to: Offset) {
        let keep = count_below(&self.batches, |batch| batch.end() <= to);
        self.batches.truncate(keep);
    }
}

/// One replica of one partition, as its own events describe it.
#[derive(Clone, Debug, Default)]
pub struct Replica {
    /// Its log.
    pub log: Batches,
    /// Where its log begins.
    pub log_start_offset: Offset,
    /// Where its log ends, for a log that was restarted at an offset and is empty.
    pub log_end_offset: Offset,
    /// Everything below this was on the device when last told.
    pub synced: Offset,
    /// Its high watermark, by its last event.
    pub high_watermark: Offset,
    /// The leader epoch it leads in, while it leads.
    pub leading: Option<LeaderEpoch>,
    /// The committed in-sync replicas as it knows them, while it leads.
    pub isr: BTreeSet<BrokerId>,
    /// The maximal in-sync replicas by its last high watermark event.
    pub maximal_isr: BTreeSet<BrokerId>,
    /// While it leads: the broker epochs under which its followers last fetched from it.
    pub follower_epochs: BTreeMap<BrokerId, BrokerEpoch>,
    /// A truncation that may not be on the device: to where, and from where.
    pub unsynced_truncation: Option<(Offset, Offset)>,
    /// What that took away: segments whose removal is not on the device come back.
    truncated_batches: Vec<Batch>,
    /// Up to where it was on the device before.
    previously_synced: Offset,
    /// It was to begin anew, and has not yet: what it had is nothing that anybody counts on.
    pub emptying: bool,
    /// One past what a write that failed may have left a part of, since the log was opened.
    pub failed_write_end: Offset,
    /// The gaps in its log, each with its first offset and the one after, as of when it was last opened.
    pub missing: Vec<(Offset, Offset)>,
    /// The same, of a log that is about to be opened.
    pub found_missing: Vec<(Offset, Offset)>,
    /// The CRCs of the batches that were in a missing range. The log keeps the sound ones between two corrupt ones of a segment.
    pub missing_crcs: BTreeMap<Offset, u32>,
    /// What a recovery under way has gone through.
    recovered: Vec<Batch>,
    /// Its log equals what is committed up to here.
    verified_end: Offset,
    /// It ended without a clean stop, and the controllers have not taken its new life into the in-sync replicas since.
    pub unclean: bool,
    /// And it lost bytes that were not on the device.
    pub lost_data: bool,
    /// What it lost was below this offset.
    pub lost_below: Offset,
}

/// One node of the cluster.
#[derive(Clone, Debug, Default)]
pub struct Node {
    /// Its process runs.
    pub running: bool,
    /// The epoch of its current registration, once it has one.
    pub broker_epoch: Option<BrokerEpoch>,
    /// The offset of the next metadata record that it has to apply.
    applied: MetadataOffset,
    /// Its replicas.
    pub replicas: BTreeMap<TopicPartition, Replica>,
    /// Those that it had, and deleted.
    deleted: BTreeMap<TopicPartition, Replica>,
    /// Those in the last backup of its disks.
    backup: BTreeMap<TopicPartition, Replica>,
}

impl Node {
    /// The partitions of which it may find a log when it starts: a power loss undoes a deletion that was not on the device.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.replicas.keys().chain(self.deleted.keys())
    }
}

/// See the module.
#[derive(Default)]
pub struct Ledger {
    /// How many nodes are controllers.
    pub controllers: usize,
    /// How much may be lost in this run.
    pub budget: Budget,
    /// The server properties that the scenario sets on any node.
    pub server_properties: BTreeSet<String>,
    /// Virtual time of the last event, in nanoseconds.
    pub now: u64,
    /// The smallest `min.insync.replicas` that each topic has asked for since it was created, where it was created with one.
    pub lowest_configured_min_isr: BTreeMap<TopicId, usize>,
    /// The smallest number of replicas that each partition has had.
    lowest_replica_count: BTreeMap<TopicPartition, usize>,
    /// The partitions for which an operator asked for an unclean election that has not been held.
    unclean_requests: BTreeSet<TopicPartition>,
    /// The topics to which others write than those who tag their records; nothing where a tested program may write to any.
    pub untagged_topics: Option<BTreeSet<String>>,
    /// The nodes, by id.
    pub nodes: BTreeMap<BrokerId, Node>,
    /// What was committed, by partition.
    pub committed: BTreeMap<TopicPartition, CommittedLog>,
    /// The cluster's metadata, as far as any node has applied it.
    pub image: Image,
    /// The image before each of the last records, by next offset, to compare snapshots with.
    images: BTreeMap<MetadataOffset, Image>,
    /// The images that a restore of the quorum has undone; `None` where there was none.
    lost_images: Option<Vec<Image>>,
    /// The controllers that have not caught up since they lost their disks, or since the voters changed.
    pub catching_up: BTreeSet<BrokerId>,
    /// Faults begun, by kind.
    pub faults: BTreeMap<&'static str, u64>,
    /// Leader changes: to another broker than led last.
    pub leader_changes: u64,
    last_leader: BTreeMap<TopicPartition, BrokerId>,
    /// `min(min.insync.replicas, replicas)` by partition, as its leaders last said.
    pub min_isr: BTreeMap<TopicPartition, usize>,
    /// The smallest of those: what was acknowledged under it is promised no more than it.
    lowest_min_isr: BTreeMap<TopicPartition, usize>,
    /// Up to where any replica has deleted from the beginning of its log.
    pub deleted: BTreeMap<TopicPartition, Offset>,
    /// The batches that the last event committed, with their partition.
    pub newly_committed: Vec<(TopicPartition, Batch)>,
    /// What clients were told of the records that they sent.
    pub sent: SentRecords,
    /// The CRC with which the first batch of a leader epoch at an offset was written to a partition, wherever.
    written_crcs: BTreeMap<TopicPartition, SortedMap<(LeaderEpoch, Offset), u32>>,
    /// What coordinators wrote of groups.
    pub groups: GroupLogs,
    /// What the members of groups have read.
    reads: GroupReads,
    /// The ids of the topics that have had a name.
    names: BTreeMap<String, Vec<TopicId>>,
    /// What cleaners took out of logs.
    cleaned: BTreeMap<TopicPartition, CompactionHistory>,
    /// What rotted, until it was copied anew.
    corruption: BTreeMap<(BrokerId, TopicPartition), budget::ReplicaCorruption>,
    /// How much of the metadata each node has, as a controller and as a broker.
    metadata: BTreeMap<(BrokerId, bool), MetadataOffset>,
    /// The metadata record that the last event brought for the first time, with the image before it.
    pub new_record: Option<(MetadataOffset, Record, Image)>,
}

/// No broker has this epoch.
const NO_BROKER_EPOCH: BrokerEpoch = BrokerEpoch(-1);
/// How many images are kept to compare late snapshots with.
const IMAGES_KEPT: usize = 4096;

impl Ledger {
    /// Accounts for one event.
    pub fn apply(&mut self, observed: &ObservedEvent<'_>) {
        self.now = observed.at;
        self.newly_committed.clear();
        self.new_record = None;
        self.track_metadata_offset(observed);
        match observed.event {
            AnyEvent::Log(event) => self.log_event(observed.broker, event),
            AnyEvent::Replica(event) => self.replica_event(observed.broker, event),
            AnyEvent::Controller(event) => self.controller_event(observed.broker, event),
            AnyEvent::Simulator(event) => self.world_event(event),
            AnyEvent::Client(event) => {
                self.sent.observe(event);
                self.reads.client_event(event);
            }
            AnyEvent::Member(event) => self.reads.member_event(event),
        }
    }

    /// One replica, if its node ever had it.
    pub fn replica(&self, broker: BrokerId, partition: TopicPartition) -> Option<&Replica> {
        self.nodes.get(&broker)?.replicas.get(&partition)
    }

    /// Whether the broker's process runs under the epoch that the controllers hold: only then is it what they speak of.
    pub fn is_current(&self, broker: BrokerId) -> bool {
        let held = self.image.broker(broker).map(|registration| registration.epoch);
        self.nodes
            .get(&broker)
            .is_some_and(|node| node.running && node.broker_epoch.is_some() && node.broker_epoch == held)
    }

    /// Whether the leader last heard of the follower from another life of it than the one that runs: what it counts on may
    /// be lost, and the controllers do not count on it.
    pub fn has_stale_follower_epoch(&self, leader: BrokerId, partition: TopicPartition, follower: BrokerId) -> bool {
        let fetched = self.replica(leader, partition).and_then(|replica| replica.follower_epochs.get(&follower));
        let running = self.nodes.get(&follower).and_then(|node| node.broker_epoch);
        fetched.is_some_and(|fetched| Some(*fetched) != running)
    }

    /// A partition by the names that clients know, as long as there is such a topic.
    pub fn resolve_name(&self, name: &PartitionName) -> Option<TopicPartition> {
        let topic = self.image.topic_by_name(&name.topic)?;
        Some(TopicPartition { topic_id: topic.id, partition: name.partition })
    }

    /// Whether clients alone said what happened: nothing is known of the cluster's metadata.
    pub fn has_only_client_history(&self) -> bool {
        self.image.offset() == MetadataOffset(0)
    }

    /// The metadata as far as a broker has applied it.
    pub fn image_of(&self, broker: BrokerId) -> &Image {
        let applied = self.nodes.get(&broker).and_then(|node| self.images.get(&node.applied));
        applied.unwrap_or(&self.image)
    }

    /// The partition that has this name now, as clients see it.
    pub fn current_partition(&self, topic: &str, partition: PartitionIndex) -> Option<NamedPartition> {
        let topic_id = self.image.topic_by_name(topic)?.id;
        Some(NamedPartition::new(PartitionName::new(topic, partition), topic_id))
    }

    /// The partition that a client means which does not know yet which topic has this name.
    pub fn resolve_topic_id(&self, by_name: &NamedPartition) -> NamedPartition {
        let current_partition = || self.current_partition(&by_name.topic, by_name.partition);
        (by_name.topic_id == TopicId::ZERO).then(current_partition).flatten().unwrap_or_else(|| by_name.clone())
    }

    /// Up to where records were deleted from a partition as clients see it.
    pub fn deleted_below(&self, tp: &NamedPartition) -> Offset {
        self.deleted.get(&tp.by_id()).copied().unwrap_or(Offset::ZERO)
    }

    /// The image whose next offset is this, while it is remembered.
    pub fn image_at(&self, next: MetadataOffset) -> Option<&Image> {
        self.images.get(&next)
    }

    /// A broker to which a partition no longer belongs, or whose replica the controllers know to be lost, has dropped its log: a
    /// leader that has not heard of it yet does not speak of the one that it begins next.
    fn replica_removed(&mut self, broker: BrokerId, tp: TopicPartition) {
        let is_hosted = |state: &PartitionImage| {
            state.replicas.contains(&broker) && state.directory_of(broker) != DirectoryId::LOST
        };
        if self.image.partition(tp).is_some_and(is_hosted) {
            return;
        }
        let copies = self.nodes.values_mut().filter_map(|node| node.replicas.get_mut(&tp));
        for leader in copies.filter(|replica| replica.leading.is_some()) {
            leader.follower_epochs.insert(broker, NO_BROKER_EPOCH);
        }
    }

    fn replica_event(&mut self, broker: BrokerId, event: &ReplicaEvent) {
        match event {
            ReplicaEvent::Registered { broker_epoch } => {
                self.nodes.entry(broker).or_default().broker_epoch = Some(*broker_epoch);
            }
            ReplicaEvent::GroupsWritten { .. } => self.groups.observe(event),
            ReplicaEvent::MetadataApplied { offset, record } => self.broker_applied(broker, *offset, record),
            ReplicaEvent::MetadataSnapshot { next, .. } | ReplicaEvent::MetadataImage { next, .. } => {
                self.nodes.entry(broker).or_default().applied = *next;
            }
            ReplicaEvent::BecameLeader { partition, leader_epoch, isr, high_watermark, .. } => {
                let replica = self.replica_mut(broker, *partition);
                if replica.leading.replace(*leader_epoch) != Some(*leader_epoch) {
                    replica.follower_epochs.clear();
                }
                replica.isr.clone_from(isr);
                replica.maximal_isr.clone_from(isr);
                replica.high_watermark = *high_watermark;
                self.accept_unclean_data_loss(broker, *partition);
                self.record_unclean_election(*partition, *high_watermark);
            }
            ReplicaEvent::BecameFollower { partition, high_watermark, .. } => {
                let replica = self.replica_mut(broker, *partition);
                replica.leading = None;
                replica.high_watermark = *high_watermark;
            }
            ReplicaEvent::HighWatermark { partition, leading: false, high_watermark, .. } => {
                self.replica_mut(broker, *partition).high_watermark = *high_watermark;
            }
            ReplicaEvent::HighWatermark { partition, high_watermark, isr, maximal_isr, effective_min_isr, .. } => {
                self.record_leader_min_isr(*partition, *effective_min_isr);
                let replica = self.replica_mut(broker, *partition);
                replica.high_watermark = *high_watermark;
                // It moves far more often than they do.
                if replica.isr != *isr {
                    replica.isr.clone_from(isr);
                }
                if replica.maximal_isr != *maximal_isr {
                    replica.maximal_isr.clone_from(maximal_isr);
                }
                self.commit(broker, *partition, *high_watermark);
            }
            ReplicaEvent::FollowerFetched { partition, follower, broker_epoch, .. } => {
                self.replica_mut(broker, *partition).follower_epochs.insert(*follower, *broker_epoch);
            }
            ReplicaEvent::IsrProposed { partition, isr, proposed, .. } => {
                let replica = self.replica_mut(broker, *partition);
                replica.isr.clone_from(isr);
                replica.maximal_isr = isr.union(proposed).copied().collect();
            }
            ReplicaEvent::IsrCommitted { partition, isr, .. } => {
                let replica = self.replica_mut(broker, *partition);
                replica.isr.clone_from(isr);
                replica.maximal_isr.clone_from(isr);
            }
            ReplicaEvent::Stopped { partition } => self.replica_mut(broker, *partition).leading = None,
            ReplicaEvent::OutOfRange { .. }
            | ReplicaEvent::ProduceDelayed { .. }
            | ReplicaEvent::ProduceDelayEnded { .. }
            | ReplicaEvent::Acknowledged { .. }
            | ReplicaEvent::Quarantined { .. }
            | ReplicaEvent::CorruptionFound { .. }
            | ReplicaEvent::CoordinatorLoaded { .. }
            | ReplicaEvent::CorruptBatch { .. }
            | ReplicaEvent::Diverged { .. } => {}
        }
    }

    fn record_leader_min_isr(&mut self, tp: TopicPartition, min_isr: usize) {
        // It may not have heard yet that there are fewer.
        let replicas = self.image.partition(tp).map_or(min_isr, |state| state.replicas.len());
        let min_isr = min_isr.min(replicas);
        if self.min_isr.insert(tp, min_isr) != Some(min_isr) {
            let lowest = self.lowest_min_isr.entry(tp).or_insert(min_isr);
            *lowest = (*lowest).min(min_isr);
        }
    }

    fn world_event(&mut self, event: &ClusterEvent) {
        match event {
            ClusterEvent::Built { controllers, budget, .. } => {
                (self.controllers, self.budget) = (*controllers as usize, *budget);
            }
            ClusterEvent::VotersChanged { voters } => {
                (self.controllers, self.catching_up) = (voters.len(), voters.iter().copied().map(BrokerId).collect())
            }
            ClusterEvent::QuorumRestored { offset } => self.quorum_restored(*offset),
            ClusterEvent::FaultBegan { kind, .. } => *self.faults.entry(kind).or_default() += 1,
            ClusterEvent::Crashed { broker, power } => {
                let node = self.nodes.entry(BrokerId(*broker)).or_default();
                (node.running, node.broker_epoch) = (false, None);
                for replica in node.replicas.values_mut() {
                    replica.leading = None;
                    // A recovery that did not come to its end begins anew.
                    replica.recovered.clear();
                    replica.unclean = true;
                    if *power && replica.log_end_offset > replica.synced {
                        replica.lost_data = true;
                        replica.lost_below = replica.lost_below.max(replica.log_end_offset);
                    }
                }
            }
            ClusterEvent::DiskReplaced { broker } => {
                let node = self.nodes.entry(BrokerId(*broker)).or_default();
                node.deleted.clear();
                for replica in node.replicas.values_mut() {
                    *replica = replica.lost();
                }
                self.drop_corruption(BrokerId(*broker));
            }
            ClusterEvent::DiskChanged { broker, change } => self.disk_changed(BrokerId(*broker), change),
            ClusterEvent::Stopped { broker } => {
                let node = self.nodes.entry(BrokerId(*broker)).or_default();
                (node.running, node.broker_epoch) = (false, None);
                node.replicas.values_mut().for_each(|replica| replica.leading = None);
            }
            ClusterEvent::Started { broker } => self.nodes.entry(BrokerId(*broker)).or_default().running = true,
            ClusterEvent::Operation { what } => {
                if let Ok(AdminOperation::ElectUncleanly(name)) = AdminOperation::parse(what) {
                    self.unclean_requests.extend(self.resolve_name(&name));
                }
            }
            ClusterEvent::Corrupted { broker, partition, offset } => {
                self.corrupt_batch(BrokerId(*broker), *partition, *offset)
            }
            ClusterEvent::FaultEnded { .. }
            | ClusterEvent::Exited { .. }
            | ClusterEvent::NodeLost { .. }
            | ClusterEvent::Healed
            | ClusterEvent::Settled => {}
        }
    }

    fn replica_mut(&mut self, broker: BrokerId, partition: TopicPartition) -> &mut Replica {
        self.nodes.entry(broker).or_default().replicas.entry(partition).or_default()
    }

    fn record(&mut self, offset: MetadataOffset, record: &Record) {
        if offset < self.image.offset() {
            return;
        }
        let before = self.image.clone();
        delta::apply(&mut self.image, offset, record);
        if let Record::Partition { topic_id, partition, .. } | Record::PartitionChange { topic_id, partition, .. } =
            record
        {
            let tp = TopicPartition { topic_id: *topic_id, partition: *partition };
            self.partition_changed(tp);
        }
        if let Record::Topic { name, topic_id } = record {
            self.names.entry(name.to_string()).or_default().push(*topic_id);
        }
        if let Record::Config { resource: ConfigResource::Topic(topic), name, value } = record
            && name == "min.insync.replicas"
        {
            self.record_topic_min_isr(topic, value.as_deref().and_then(|value| value.parse().ok()).unwrap_or(1));
        }
        self.images.insert(self.image.offset(), self.image.clone());
        if self.images.len() > IMAGES_KEPT {
            self.images.pop_first();
        }
        self.new_record = Some((offset, record.clone(), before));
    }
}

impl Ledger {
    /// While a topic asks for so few in sync, a leader alone may be all that is in sync, and nobody else is eligible
    /// (KIP-966): whether or not it acknowledges anything meanwhile, no more is promised.
    fn record_topic_min_isr(&mut self, topic: &str, min_isr: usize) {
        let Some(topic) = self.image.topic_by_name(topic) else { return };
        match self.lowest_configured_min_isr.get_mut(&topic.id) {
            Some(lowest) => *lowest = (*lowest).min(min_isr),
            // A topic that had none has the default of its brokers.
            None if topic.partitions().next().is_none() => {
                drop(self.lowest_configured_min_isr.insert(topic.id, min_isr))
            }
            None => {}
        }
        for (partition, state) in topic.partitions() {
            let tp = TopicPartition { topic_id: topic.id, partition };
            let effective = min_isr.min(state.replicas.len());
            let lowest = self.lowest_min_isr.entry(tp).or_insert(effective);
            *lowest = (*lowest).min(effective);
        }
    }

    /// On so many replicas a partition must have had every record that it commits, whatever its leader says.
    pub fn min_isr_lower_bound(&self, tp: TopicPartition) -> usize {
        let min_isr = self.lowest_configured_min_isr.get(&tp.topic_id).copied().unwrap_or(1);
        min_isr.min(self.lowest_replica_count.get(&tp).copied().unwrap_or(1))
    }

    fn partition_changed(&mut self, tp: TopicPartition) {
        let Some(state) = self.image.partition(tp) else { return };
        let (leader, isr, replicas) = (state.leader, state.isr.clone(), state.replicas.len());
        let lowest = self.lowest_replica_count.entry(tp).or_insert(replicas);
        *lowest = (*lowest).min(replicas);
        // Of fewer replicas no more are asked for, whether or not their leader has said so yet.
        for min_isr in [self.min_isr.get_mut(&tp), self.lowest_min_isr.get_mut(&tp)].into_iter().flatten() {
            *min_isr = (*min_isr).min(replicas);
        }
        if let Some(leader) = leader {
            let last = self.last_leader.insert(tp, leader);
            self.leader_changes += u64::from(last.is_some_and(|last| last != leader));
        }
        for member in isr.into_iter().filter(|member| self.is_current(*member)).collect::<Vec<_>>() {
            let replica = self.replica_mut(member, tp);
            (replica.unclean, replica.lost_data) = (false, false);
            self.clear_repaired_corruption(member, tp);
        }
    }
}

impl Replica {
    fn truncate(&mut self, to: Offset) {
        self.log.truncate(to);
        self.synced = self.synced.min(to);
        self.verified_end = self.verified_end.min(to);
        self.high_watermark = self.high_watermark.min(to);
    }
}
