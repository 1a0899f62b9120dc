//! Pure. The simulator's model of the cluster, built from events alone: every replica's log, the committed records, the
//! broker epochs, and the cluster metadata. Invariants read it; it never queries a broker.
//!
//! All invariants share one ledger, so that each event is applied once.

use crate::{
    event::{
        Budget, ClusterEvent, DiskChange, NamedPartition, PartitionName,
        observed::{AnyEvent, ObservedEvent},
    },
    time::SimTime,
};
use collections::{SortedMap, SortedSet};
use history::transactions::TransactionHistory;
use metadata::{
    config::{Properties, topic_keys},
    delta,
    image::Image,
    record::{ConfigResource, Record},
};
use protocol::ids::{
    BrokerEpoch, BrokerId, LeaderEpoch, MetadataOffset, Offset, PartitionIndex, TopicId, TopicPartition,
};
use scenario::{AdminOperation, fault::FaultKind};
use std::{cell::RefCell, time::Duration};

mod access;
mod agreement;
mod answers;
mod batches;
mod budget;
mod client_transactions;
mod clocks;
mod committed;
mod compaction;
mod coordinators;
mod disks;
mod exemptions;
mod groups;
mod guarantees;
mod health;
mod healthy_core;
mod locations;
mod logs;
mod losses;
mod quorum;
mod reads;
mod replicas;
mod sent;
mod sessions;
mod setup;
mod shares;
mod transactions;

pub use access::{AccessHistory, SentRequest};
pub use agreement::LogDivergence;
pub use answers::AnswerSource;
pub use batches::{Batch, Batches};
pub use clocks::ClockError;
pub use committed::CommittedLog;
pub use compaction::CompactionHistory;
pub use coordinators::{TransactionLogs, TransactionTransition, is_in_progress};
pub use exemptions::Exemption;
pub use groups::{BatchContents, GroupLogs, LoggedOffset};
pub use health::{AFTERMATH_MAX, Health};
pub use healthy_core::{BACKOFF, CoreStatus, LastingFaults};
pub use locations::{LogLocations, RoutedEvent};
pub use reads::GroupReads;
pub use sent::{SentRecord, SentRecords};
pub use sessions::{ClientSessions, GroupSessions, MemberSession, MessageCount, ReceivedEpoch, assignment_in};
pub use shares::{HeldLock, ShareHistory, ShareLeader, SharedRecord, each_offset};
pub use transactions::{PartitionTransaction, PartitionTransactions, Visibility};

/// The state of one replica, reconstructed from its events.
#[derive(Clone, Debug, Default)]
pub struct Replica {
    /// The batches in the log.
    pub log: Batches,
    /// The offset at which the log starts.
    pub log_start_offset: Offset,
    /// The log end offset. It differs from the end of `log` if the log was reset to an offset and is still empty.
    pub log_end_offset: Offset,
    /// The offset below which the log is durable, according to its latest events.
    pub synced: Offset,
    /// The high watermark in the replica's latest event.
    pub high_watermark: Offset,
    /// The leader epoch, while this replica is the leader.
    pub leading: Option<LeaderEpoch>,
    /// When it last became the leader. A new leader epoch with the same leader does not count.
    pub elected_at: SimTime,
    /// The leader's view of the committed ISR, while this replica is the leader.
    pub isr: SortedSet<BrokerId>,
    /// The maximal ISR in the replica's latest high watermark event.
    pub maximal_isr: SortedSet<BrokerId>,
    /// The broker epoch in each follower's latest fetch, while this replica is the leader.
    pub follower_epochs: SortedMap<BrokerId, BrokerEpoch>,
    /// The log end offset before a truncation, until that is durable.
    pub unsynced_truncation: Option<Offset>,
    /// The batches that this truncation removed. They reappear if the removal of their segments is not durable.
    truncated_batches: Vec<Batch>,
    /// The offset below which the log was durable before this truncation.
    previously_synced: Offset,
    /// Whether a full truncation has started and not finished. The old contents need not survive.
    pub emptying: bool,
    /// The offset after the records that a failed write may have left partly written, since the log was opened.
    pub failed_write_end: Offset,
    /// The damage that log recovery has found, as half-open offset ranges, until the log is rebuilt. `log` has its batches.
    pub damaged: Vec<(Offset, Offset)>,
    /// The damage reported for a log that is about to be opened.
    pub found_damaged: Vec<(Offset, Offset)>,
    /// The stored recovery point of a log that is about to be opened after a crash.
    recovered_from: Option<Offset>,
    /// Whether a rebuilt copy has replaced the log, and a power loss may still undo that.
    is_being_replaced: bool,
    /// Whether the broker has stopped or crashed, and has not opened the log since.
    is_closed: bool,
    /// The batches that the log recovery in progress has scanned.
    recovered: Vec<Batch>,
    /// The offset up to which the log is known to match the committed log.
    verified_end: Offset,
    /// Whether the broker shut down uncleanly and its new incarnation has not rejoined the ISR.
    pub unclean: bool,
    /// Whether the replica also lost data, such as unsynced bytes in a power loss.
    pub lost_data: bool,
    /// The upper bound (exclusive) of the offsets that it lost.
    pub lost_below: Offset,
}

/// The state of one node, reconstructed from events.
#[derive(Clone, Debug, Default)]
pub struct Node {
    /// Whether the node's process is running.
    pub running: bool,
    /// The broker epoch of the current registration, if the node has registered.
    pub broker_epoch: Option<BrokerEpoch>,
    /// Whether it has shut down without knowing its broker epoch. The controller may have registered it, and then takes
    /// that shutdown for a crash (KIP-966).
    has_stopped_unregistered: bool,
    /// The offset of the next metadata record to apply.
    applied: MetadataOffset,
    /// The replicas that the node hosts.
    pub replicas: SortedMap<TopicPartition, Replica>,
    /// The replicas that the node has deleted.
    deleted: SortedMap<TopicPartition, Replica>,
    /// The logs that are not in use, but which a start may find in another log directory.
    pub second_logs: SortedMap<TopicPartition, Replica>,
    /// The replicas in the latest backup of the node's disks.
    backup: SortedMap<TopicPartition, Replica>,
    /// The id of the fault that keeps one of the node's log directories away.
    directory_fault: Option<u32>,
}

impl Node {
    /// Returns the partitions whose logs may exist at startup: a power loss undoes a deletion that was not durable.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.replicas.keys().chain(self.deleted.keys())
    }
}

/// The model of the cluster that invariants and the fault budget consult.
#[derive(Default)]
pub struct Ledger {
    /// The number of controllers.
    pub controllers: usize,
    /// The fault budget of this run.
    pub budget: Budget,
    /// The server properties that the scenario sets on any node.
    pub server_properties: SortedSet<String>,
    /// The server properties of each controller, which decide whether it elects leaders uncleanly.
    pub controller_properties: Vec<Properties>,
    /// The server properties of each node.
    pub node_properties: SortedMap<BrokerId, Properties>,
    /// Whether the clients write so much that requests may queue behind their records.
    pub has_heavy_load: bool,
    /// When `buggify!` last injected an error.
    pub injected_at: Option<SimTime>,
    /// How much longer than with short timeouts a client may have to wait for a failover.
    pub failover_allowance: Duration,
    /// The hosts of the consumers that take time for each record.
    pub slow_clients: SortedSet<BrokerId>,
    /// The longest time that a member of each such group takes for one record.
    pub slow_groups: SortedMap<String, Duration>,
    /// The partitions that have been exposed at any time.
    unguaranteed: SortedSet<TopicPartition>,
    /// The partitions that may lose committed records now.
    exposed: SortedSet<TopicPartition>,
    /// The committed batches that each partition has lost.
    losses: SortedMap<TopicPartition, losses::PartitionLoss>,
    /// The partition from whose committed log the latest event removed batches.
    pub newly_lost: Option<TopicPartition>,
    /// How often each exemption has applied.
    exemptions: RefCell<SortedMap<Exemption, u64>>,
    /// For each harm that an exemption has excused, the outcomes of which one must show it.
    excused_harms: std::cell::RefCell<collections::SortedSet<&'static [history::outcomes::OutcomeName]>>,
    /// The settings that the clocks of each node have had.
    clocks: SortedMap<BrokerId, Vec<clocks::ClockSetting>>,
    /// The lowest retention limits that any broker has for topics without their own: milliseconds and bytes.
    pub default_retention: (Option<u64>, Option<u64>),
    /// The lowest `delete.retention.ms` that any broker sets for topics without their own.
    pub default_delete_retention_ms: Option<u64>,
    /// The lowest `producer.id.expiration.ms` that any broker sets.
    pub producer_expiration: Option<Duration>,
    /// The offsets of the retries that were appended again because their producer's state had expired.
    pub expired_retries: SortedMap<TopicPartition, SortedSet<Offset>>,
    /// What an exact wall clock reads at the virtual time 0, in milliseconds since the Unix epoch.
    pub start_date_ms: i64,
    /// The virtual time of the latest event.
    pub now: SimTime,
    /// The lowest `min.insync.replicas` ever configured for each topic that was created with that config.
    pub lowest_configured_min_isr: SortedMap<TopicId, usize>,
    /// The lowest replication factor that each partition has had.
    lowest_replica_count: SortedMap<TopicPartition, usize>,
    /// The partitions for which an operator requested, or the configuration permits, an unclean election, until
    /// they are no longer exposed. Each has the time of the request.
    unclean_requests: SortedMap<TopicPartition, SimTime>,
    /// The topics that also receive untagged records, or `None` if a program under test may write to any topic.
    pub untagged_topics: Option<SortedSet<String>>,
    /// The nodes, by id.
    pub nodes: SortedMap<BrokerId, Node>,
    /// The committed log of each partition.
    pub committed: SortedMap<TopicPartition, CommittedLog>,
    /// The cluster metadata, up to the latest record that any node has applied.
    pub image: Image,
    /// Recent metadata images by next offset, for comparison with snapshots.
    images: SortedMap<MetadataOffset, Image>,
    /// What the restores of the quorum have rolled back, or `None` if there was none.
    rollback: Option<quorum::Rollback>,
    /// The controllers that have not caught up since they lost their disks, and those that a
    /// dynamic quorum has removed.
    pub catching_up: SortedSet<BrokerId>,
    /// The voters whose removal is requested and not committed. Raft applies it as soon as it is appended.
    leaving_voters: SortedSet<BrokerId>,
    /// The latest voters that a dynamic quorum has committed, with the index of their Raft entry.
    committed_voters: Option<(u64, SortedSet<BrokerId>)>,
    /// The number of faults started, by kind.
    pub faults: SortedMap<FaultKind, u64>,
    /// For each topic, the number of times that the leadership of a partition moved to a different broker.
    pub leader_changes: SortedMap<TopicId, u64>,
    last_leader: SortedMap<TopicPartition, BrokerId>,
    /// `min(min.insync.replicas, replicas)` of each partition, as last reported by its leader.
    pub min_isr: SortedMap<TopicPartition, usize>,
    /// The lowest value that `min_isr` has had. It bounds the durability guarantee of acknowledged records.
    lowest_min_isr: SortedMap<TopicPartition, usize>,
    /// The highest log start offset that any replica of each partition has advanced to.
    pub deleted: SortedMap<TopicPartition, Offset>,
    /// The batches that the latest event committed, each with its partition.
    pub newly_committed: Vec<(TopicPartition, Batch)>,
    /// The client history of every produced record.
    pub sent: SentRecords,
    /// The transactions as their clients saw them.
    pub client_transactions: TransactionHistory,
    /// For each of their anomalies, whether a loss of data explains it.
    excused_anomalies: Vec<bool>,
    /// The CRC of the first batch that any replica appended, by partition, leader epoch and base offset.
    written_crcs: SortedMap<TopicPartition, SortedMap<(LeaderEpoch, Offset), u32>>,
    /// The records that group coordinators wrote.
    pub groups: GroupLogs,
    /// The records that transaction coordinators wrote.
    pub transactions: TransactionLogs,
    /// The share partitions on their leaders.
    pub shares: ShareHistory,
    /// The permissions of tenants, and their requests.
    pub access: AccessHistory,
    /// The disturbances of nodes and links, from which deadlines count.
    pub health: Health,
    /// The faults that are in progress or have just ended.
    obstacles: Vec<healthy_core::Obstacle>,
    /// The requests of well-behaved clients.
    pub sessions: ClientSessions,
    /// The records that group members have read.
    reads: GroupReads,
    /// The ids of all topics that have had each name.
    names: SortedMap<String, Vec<TopicId>>,
    /// The changes that log compaction made to each partition.
    cleaned: SortedMap<TopicPartition, CompactionHistory>,
    /// The replicas with injected corruption, until they are re-replicated.
    corruption: SortedMap<(BrokerId, TopicPartition), budget::ReplicaCorruption>,
    /// The replicas that have ever had injected corruption.
    ever_corrupt: SortedSet<(BrokerId, TopicPartition)>,
    /// The next metadata offset of each node, as a controller (`true`) and as a broker (`false`).
    metadata: SortedMap<(BrokerId, bool), MetadataOffset>,
    /// The metadata record that the latest event was the first to apply, with the image before it.
    pub new_record: Option<(MetadataOffset, Record, Image)>,
}

/// The number of images kept for comparison with late snapshots.
const IMAGES_KEPT: usize = 4096;

impl Ledger {
    /// Updates the ledger with one event.
    pub fn apply(&mut self, observed: &ObservedEvent<'_>) {
        self.now = observed.at;
        self.newly_committed.clear();
        self.transactions.newly_committed.clear();
        (self.new_record, self.newly_lost) = (None, None);
        self.track_metadata_offset(observed);
        self.forget_abandoned_removals();
        match observed.event {
            AnyEvent::Log(event) => self.log_event(observed.broker, event),
            AnyEvent::Replica(event) => self.replica_event(observed.broker, event),
            AnyEvent::Coordinator(event) => self.coordinator_event(observed.broker, event),
            AnyEvent::Controller(event) => self.controller_event(observed.broker, event),
            AnyEvent::Simulator(event) => {
                self.check_guarantees(event);
                self.track_obstacles(event);
                self.world_event(event);
            }
            AnyEvent::Client(event) => {
                self.sent.observe(event, observed.at);
                self.reads.client_event(event);
            }
            AnyEvent::Share(event) => self.shares.observe(observed.broker, event, observed.at),
            AnyEvent::ShareClient(event) => self.shares.client_event(event),
            AnyEvent::Member(event) => self.reads.member_event(event),
            AnyEvent::Exchange(exchange) => self.observe_exchange(observed.broker, exchange),
            AnyEvent::Transaction(_) | AnyEvent::Tenant(_) => {}
        }
        self.transactions.date_transitions(observed.at);
        self.observe_health(observed);
        self.observe_access(observed);
        self.observe_client_transactions(observed.event);
    }

    /// Returns the broker's replica of a partition, if it hosts one.
    pub fn replica(&self, broker: BrokerId, partition: TopicPartition) -> Option<&Replica> {
        self.nodes.get(&broker)?.replicas.get(&partition)
    }

    /// Returns whether the broker is running under the broker epoch that is registered in the metadata.
    pub fn is_current(&self, broker: BrokerId) -> bool {
        let held = self.image.broker(broker).map(|registration| registration.epoch);
        self.nodes
            .get(&broker)
            .is_some_and(|node| node.running && node.broker_epoch.is_some() && node.broker_epoch == held)
    }

    /// Returns whether the follower's latest fetch at this leader came from an earlier incarnation. The data that the
    /// leader credits it with may be lost, and the controller does not rely on it.
    pub fn has_stale_follower_epoch(&self, leader: BrokerId, partition: TopicPartition, follower: BrokerId) -> bool {
        let fetched = self.replica(leader, partition).and_then(|replica| replica.follower_epochs.get(&follower));
        let running = self.nodes.get(&follower).and_then(|node| node.broker_epoch);
        fetched.is_some_and(|fetched| Some(*fetched) != running)
    }

    /// Resolves a topic name and partition index, if the topic exists.
    pub fn resolve_name(&self, name: &PartitionName) -> Option<TopicPartition> {
        let topic = self.image.topic_by_name(&name.topic)?;
        Some(TopicPartition { topic_id: topic.id, partition: name.partition })
    }

    /// Returns whether the ledger has seen only client events and no cluster metadata.
    pub fn has_only_client_history(&self) -> bool {
        self.image.offset() == MetadataOffset(0)
    }

    /// Returns the metadata image that a broker has applied.
    pub fn image_of(&self, broker: BrokerId) -> &Image {
        let applied = self.nodes.get(&broker).and_then(|node| self.images.get(&node.applied));
        applied.unwrap_or(&self.image)
    }

    /// Returns the partition that currently has this topic name and index, with its topic id.
    pub fn current_partition(&self, topic: &str, partition: PartitionIndex) -> Option<NamedPartition> {
        let topic_id = self.image.topic_by_name(topic)?.id;
        Some(NamedPartition::new(PartitionName::new(topic, partition), topic_id))
    }

    /// Fills in the current topic id if the client does not know it yet.
    pub fn resolve_topic_id(&self, by_name: &NamedPartition) -> NamedPartition {
        let current_partition = || self.current_partition(&by_name.topic, by_name.partition);
        (by_name.topic_id == TopicId::ZERO).then(current_partition).flatten().unwrap_or_else(|| by_name.clone())
    }

    /// Returns the offset below which records were deleted from a partition.
    pub fn deleted_below(&self, tp: TopicPartition) -> Offset {
        self.deleted.get(&tp).copied().unwrap_or(Offset::ZERO)
    }

    /// Returns the image with this next offset, if it is still kept.
    pub fn image_at(&self, next: MetadataOffset) -> Option<&Image> {
        self.images.get(&next)
    }

    fn world_event(&mut self, event: &ClusterEvent) {
        match event {
            ClusterEvent::Built { controllers, budget, .. } => {
                (self.controllers, self.budget) = (*controllers as usize, *budget);
            }
            ClusterEvent::QuorumRestored { offset } => self.quorum_restored(*offset),
            ClusterEvent::FaultBegan { id, kind, impairs, .. } => self.fault_began(*id, *kind, impairs),
            ClusterEvent::FaultEnded { id, .. } => self.fault_ended(*id),
            ClusterEvent::Crashed { broker, power } => {
                self.interrupt_repairs(BrokerId(*broker));
                let node = self.nodes.entry(BrokerId(*broker)).or_default();
                (node.running, node.broker_epoch) = (false, None);
                for replica in node.replicas.values_mut() {
                    (replica.leading, replica.is_closed) = (None, true);
                    // An interrupted log recovery starts over.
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
                node.has_stopped_unregistered = node.broker_epoch.is_none();
                (node.running, node.broker_epoch) = (false, None);
                node.replicas.values_mut().for_each(|replica| (replica.leading, replica.is_closed) = (None, true));
            }
            ClusterEvent::Started { broker } => self.nodes.entry(BrokerId(*broker)).or_default().running = true,
            ClusterEvent::Operation { what } => {
                if let Ok(AdminOperation::ElectUncleanly(name)) = AdminOperation::parse(what) {
                    self.unclean_requests.extend(self.resolve_name(&name).map(|tp| (tp, self.now)));
                }
            }
            ClusterEvent::ClockSet { broker, offset_ms, rate_ppm } => {
                let setting = clocks::ClockSetting { at: self.now, offset_ms: *offset_ms, rate_ppm: *rate_ppm };
                self.clocks.entry(BrokerId(*broker)).or_default().push(setting);
            }
            ClusterEvent::Corrupted { broker, partition, offset } => {
                self.corrupt_batch(BrokerId(*broker), *partition, *offset)
            }
            ClusterEvent::FutureLog { .. }
            | ClusterEvent::JoinedSecondQuorum { .. }
            | ClusterEvent::Exited { .. }
            | ClusterEvent::NodeLost { .. }
            | ClusterEvent::Stalled { .. }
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
        self.access.apply(offset, record);
        if let Record::Partition { topic_id, partition, .. } | Record::PartitionChange { topic_id, partition, .. } =
            record
        {
            let tp = TopicPartition { topic_id: *topic_id, partition: *partition };
            self.partition_changed(tp);
        }
        self.check_guarantees_after(record, &before);
        if let Record::Topic { name, topic_id } = record {
            self.names.entry(name.to_string()).or_default().push(*topic_id);
        }
        if let Record::Config { resource: ConfigResource::Topic(topic), name, value } = record
            && name == topic_keys::MIN_INSYNC_REPLICAS.name()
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
    /// Records a topic's `min.insync.replicas`. While it is low, the ISR may shrink to the leader with an empty ELR
    /// (KIP-966), so the guarantee is weakened even if no record is acknowledged meanwhile.
    fn record_topic_min_isr(&mut self, topic: &str, min_isr: usize) {
        let Some(topic) = self.image.topic_by_name(topic) else { return };
        match self.lowest_configured_min_isr.get_mut(&topic.id) {
            Some(lowest) => *lowest = (*lowest).min(min_isr),
            // A topic that was created without the config used the broker default until now.
            None if topic.partitions().next().is_none() => {
                self.lowest_configured_min_isr.insert(topic.id, min_isr);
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

    /// Returns a lower bound on the replicas that must have each committed record, independent of the leader.
    pub fn min_isr_lower_bound(&self, tp: TopicPartition) -> usize {
        let min_isr = self.lowest_configured_min_isr.get(&tp.topic_id).copied().unwrap_or(1);
        min_isr.min(self.lowest_replica_count.get(&tp).copied().unwrap_or(1))
    }

    fn partition_changed(&mut self, tp: TopicPartition) {
        let Some(state) = self.image.partition(tp) else { return };
        let leader = state.leader;
        let isr = state.isr.clone();
        let replicas = state.replicas.len();
        let lowest = self.lowest_replica_count.entry(tp).or_insert(replicas);
        *lowest = (*lowest).min(replicas);
        // The effective minimum ISR is capped by the replication factor, even before the leader reports it.
        for min_isr in [self.min_isr.get_mut(&tp), self.lowest_min_isr.get_mut(&tp)].into_iter().flatten() {
            *min_isr = (*min_isr).min(replicas);
        }
        if let Some(leader) = leader {
            let last = self.last_leader.insert(tp, leader);
            *self.leader_changes.entry(tp.topic_id).or_default() += u64::from(last.is_some_and(|last| last != leader));
        }
        // An election can make a replica the only member of the ISR without any leader having compared their logs.
        let is_only_elected = isr.len() == 1 && !self.has_leader_started(tp);
        for member in isr.into_iter().filter(|member| self.is_current(*member)).collect::<Vec<_>>() {
            let replica = self.replica_mut(member, tp);
            (replica.unclean, replica.lost_data) = (false, false);
            self.clear_repaired_corruption(member, tp);
            if !is_only_elected {
                self.replica_rejoined(member, tp);
            }
        }
        self.end_exposure_if_repaired(tp);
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
