//! Pure. The events of the cluster that can explain what clients experienced: faults, acknowledgements, elections, and
//! the removal of records from a replica.

pub mod decisions;
pub mod stalls;

use super::shares::ShareGroupTrace;
use crate::{
    event::{
        ClientEvent, ClusterEvent, DiskChange, Exchange, Impairment, MemberAction, MemberEvent, RejectionCause,
        observed::{AnyEvent, ObservedEvent},
    },
    ledger::Ledger,
    time::SimTime,
};
use broker::event::ReplicaEvent;
use collections::SortedMap;
use decisions::Decisions;
use history::outcomes::{MeasuredRecord, TopicRemoval};
use metadata::{
    config::{TopicConfig, broker_keys},
    record::{LeaderRecoveryState, Record},
};
use protocol::{
    api::{self, ApiKey},
    error_code::ErrorCode,
    ids::{BrokerId, Offset, PartitionEpoch, ProducerId, TopicId, TopicPartition},
    transaction::TransactionResult,
};
use scenario::fault::FaultKind;
use std::{ops::RangeInclusive, sync::Arc, time::Duration};
use storage::event::{AppendOrigin, BatchKind, LogEvent};

/// A coordinator that takes this long to say that it is not available has waited for a write.
const STALL_TIME: Duration = Duration::from_secs(1);

/// The error of a send whose record is certain not to be in the log.
#[derive(Clone, Debug)]
pub struct SendRejection {
    /// Why the record was rejected.
    pub cause: RejectionCause,
    /// The producer's message.
    pub message: String,
}

/// A send that has ended without an acknowledgement.
#[derive(Clone, Debug)]
pub struct FailedSend {
    /// When the producer reported it.
    pub at: SimTime,
    /// The producer's error, unless the record may have been written.
    pub error: Option<SendRejection>,
    /// The latest error in any Produce response until then, and its time.
    pub last_produce_error: Option<(SimTime, ErrorCode)>,
}

/// A fault, from its start to its end.
#[derive(Clone, Debug)]
pub struct FaultSpan {
    /// The fault's kind, as named in scenario files.
    pub kind: FaultKind,
    /// The fault and its target, as the event log shows them.
    pub what: String,
    /// What happens at its end, unless that is the start of a node.
    pub ending: Option<String>,
    /// The hosts or the traffic that it impairs.
    pub impairs: Impairment,
    /// The nodes that it affects.
    pub nodes: Vec<i32>,
    /// Its start.
    pub from: SimTime,
    /// Its end, or [`SimTime::NEVER`] while it lasts.
    pub to: SimTime,
}

/// A leader's successful response to a produce request.
#[derive(Clone, Debug)]
pub struct Acknowledgement {
    /// The time of the response.
    pub at: SimTime,
    /// The leader.
    pub broker: BrokerId,
    /// The size of the leader's ISR.
    pub in_sync: usize,
    offsets: RangeInclusive<Offset>,
    crc: Option<u32>,
}

impl Acknowledgement {
    /// Returns the number of records in the batch.
    pub fn records(&self) -> usize {
        (self.offsets.end().0 - self.offsets.start().0 + 1) as usize
    }
}

/// A replica that a reassignment has added while a replication throttle applied to it.
#[derive(Clone, Debug)]
pub struct ThrottledMove {
    /// When it was added.
    pub at: SimTime,
    /// The new replica.
    pub replica: BrokerId,
    /// The lower of the leader's and the follower's rate, as `KEY=VALUE`.
    pub setting: String,
}

/// How a replica lost records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalCause {
    /// It truncated its log to follow this leader.
    Truncation(Option<BrokerId>),
    /// Its node lost power before the records were flushed.
    PowerLoss,
    /// Its disk was replaced, or restored from a backup.
    DiskLoss,
    /// Its node was lost for good.
    NodeLoss,
    /// The records were corrupted on its disk.
    Corruption,
}

/// The loss of a replica's records from an offset on.
#[derive(Clone, Copy, Debug)]
pub struct Removal {
    /// The time of the loss.
    pub at: SimTime,
    /// The replica.
    pub broker: BrokerId,
    /// How it lost the records.
    pub cause: RemovalCause,
    from: Offset,
}

/// The state of a partition after a change in the metadata.
#[derive(Clone, Debug)]
pub struct Leadership {
    /// The time of the change.
    pub at: SimTime,
    /// The leader, if there is one.
    pub leader: Option<BrokerId>,
    /// The partition epoch, which identifies the controller's decision.
    pub partition_epoch: PartitionEpoch,
    /// All replicas.
    pub replicas: Vec<BrokerId>,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// How many of those a commit needed at the time.
    pub min_isr: usize,
    /// Whether this change elected the leader uncleanly.
    pub is_unclean: bool,
    /// The number of eligible leader replicas.
    pub eligible: usize,
    /// Whether this change elected one of those.
    pub is_from_elr: bool,
}

/// The time for which a transaction was open in a partition.
#[derive(Clone, Copy, Debug)]
pub struct TransactionSpan {
    /// Its producer.
    pub producer: ProducerId,
    /// When a leader appended its first record.
    pub from: SimTime,
    /// When a leader appended its marker, and what that said.
    pub end: Option<(SimTime, TransactionResult)>,
}

/// What happened to one partition, each list in order of time.
#[derive(Clone, Debug, Default)]
pub struct PartitionCauses {
    /// The successful responses to produce requests, in order of time.
    pub acknowledgements: Vec<Acknowledgement>,
    removals: Vec<Removal>,
    /// The highest log start offset of any replica, each time that one has advanced.
    starts: Vec<(SimTime, Offset)>,
    /// The changes of the leader and the ISR.
    pub leaderships: Vec<Leadership>,
    /// The replicas that were added under a throttle.
    pub throttled_moves: Vec<ThrottledMove>,
    /// The transactions that have written to it.
    pub transactions: Vec<TransactionSpan>,
    /// The index of each producer's open transaction.
    open: SortedMap<ProducerId, usize>,
}

impl PartitionCauses {
    fn appended(&mut self, at: SimTime, producer: ProducerId, kind: BatchKind) {
        match kind {
            BatchKind::Transactional if !self.open.contains_key(&producer) => {
                self.open.insert(producer, self.transactions.len());
                self.transactions.push(TransactionSpan { producer, from: at, end: None });
            }
            BatchKind::Control(Some(marker)) => {
                if let Some(index) = self.open.remove(&producer) {
                    self.transactions[index].end = Some((at, marker.result));
                }
            }
            _ => {}
        }
    }

    /// Returns the response that acknowledged a record. There is none with `acks=0`.
    pub fn acknowledgement_of(&self, record: &MeasuredRecord) -> Option<&Acknowledgement> {
        let (offset, at) = record.offset.zip(record.acknowledged_at)?;
        let at = SimTime::from_nanos(at);
        let earlier = &self.acknowledgements[..self.acknowledgements.partition_point(|one| one.at <= at)];
        earlier.iter().rev().find(|one| one.offsets.contains(&offset))
    }

    /// Returns how the leader that acknowledged this offset later lost it.
    pub fn removal_after(&self, acknowledgement: &Acknowledgement, offset: Offset) -> Option<&Removal> {
        self.removal_on(acknowledgement.broker, acknowledgement.at, offset)
    }

    /// Returns how a replica first lost an offset, from a time on.
    pub fn removal_on(&self, broker: BrokerId, since: SimTime, offset: Offset) -> Option<&Removal> {
        self.removals.iter().find(|one| one.broker == broker && one.at >= since && one.from <= offset)
    }
}

/// Returns the throttle that limits what a follower copies from its leader, as `KEY=VALUE`.
fn replication_throttle(ledger: &Ledger, tp: TopicPartition, leader: BrokerId, follower: BrokerId) -> Option<String> {
    let image = &ledger.metadata.image;
    let topic = image.topic(tp.topic_id)?;
    let config = TopicConfig::resolve(image, ledger.setup.node_properties.get(&leader)?, &topic.name);

    let mut rates = Vec::new();
    for (broker, replicas, key) in [
        (follower, &config.follower_throttled_replicas, broker_keys::FOLLOWER_REPLICATION_THROTTLED_RATE),
        (leader, &config.leader_throttled_replicas, broker_keys::LEADER_REPLICATION_THROTTLED_RATE),
    ] {
        let rate = ledger.configs().broker_value_in(image, broker, key);
        if replicas.contains(tp.partition, broker) && rate < key.default_value() {
            rates.push((rate, key.name()));
        }
    }
    rates.into_iter().min().map(|(rate, key)| format!("{key}={rate}"))
}

/// Collects the causes from the events of a run.
#[derive(Debug, Default)]
pub struct Causes {
    /// The faults, by id.
    pub faults: SortedMap<u32, FaultSpan>,
    /// The decisions of the nodes and the clients.
    pub decisions: Decisions,
    /// The events of each partition.
    pub partitions: SortedMap<TopicPartition, PartitionCauses>,
    /// The times in which a high watermark waited for a follower.
    pub stalls: stalls::CommitStalls,
    /// When each deleted topic was deleted.
    pub topic_deletions: SortedMap<TopicId, SimTime>,
    /// The times at which a member of each group learned that it had lost its partitions.
    pub lost_assignments: SortedMap<String, Vec<SimTime>>,
    /// What the members of each share group have seen.
    pub share_groups: SortedMap<Arc<str>, ShareGroupTrace>,
    /// The sends that were rejected for their size: the time, the partition and the error of each.
    pub too_large: Vec<(SimTime, String, SendRejection)>,
    /// The other sends that failed, by topic.
    pub failed_sends: SortedMap<String, Vec<FailedSend>>,
    last_produce_error: Option<(SimTime, ErrorCode)>,
    /// The times at which a JoinGroup or SyncGroup request of each group failed because a write had timed out.
    pub stalled_rebalances: SortedMap<String, Vec<SimTime>>,
    /// How static members have returned to their groups.
    pub static_members: super::static_members::StaticMemberReturns,
    /// The responses with which a broker has throttled a client, by API: when each arrived, and its throttle time.
    pub throttles: SortedMap<ApiKey, Vec<(SimTime, Duration)>>,
    /// Whether a leader has rejected a batch because it lacked the producer's earlier ones.
    pub has_sequence_gap: bool,
    /// The time of each node's latest power loss.
    power_losses: SortedMap<BrokerId, SimTime>,
}

impl Causes {
    /// Records an event. The ledger must have applied it already.
    pub fn observe(&mut self, observed: &ObservedEvent<'_>, ledger: &Ledger) {
        let at = observed.at;
        let broker = observed.broker;
        self.decisions.observe(observed);
        self.stalls.observe(observed, ledger);
        if let Some((_, Record::RemoveTopic { topic_id }, _)) = &ledger.metadata.new_record {
            self.topic_deletions.entry(*topic_id).or_insert(at);
        }
        match observed.event {
            AnyEvent::Simulator(event) => self.fault_event(at, event, ledger),
            AnyEvent::Replica(ReplicaEvent::Acknowledged { partition, base_offset, last_offset, .. }) => {
                let replica = ledger.nodes.replica(broker, *partition);
                let crc = replica.and_then(|replica| replica.log.containing(*base_offset)).map(|batch| batch.crc);
                let in_sync = replica.map_or(0, |replica| replica.isr.len());
                let offsets = *base_offset..=*last_offset;
                let all = &mut self.partitions.entry(*partition).or_default().acknowledgements;
                all.push(Acknowledgement { at, broker, in_sync, offsets, crc });
            }
            AnyEvent::Log(LogEvent::Appended {
                partition, producer_id, kind, origin: AppendOrigin::Leader, ..
            }) => {
                self.partitions.entry(*partition).or_default().appended(at, *producer_id, *kind);
            }
            AnyEvent::Exchange(exchange) => self.note_exchange(at, exchange, ledger),
            AnyEvent::ShareClient(event) => {
                self.share_groups.entry(event.group.clone()).or_default().observe(at, &event.member_id, &event.action)
            }
            AnyEvent::Member(MemberEvent { member, action: MemberAction::Revoked { lost: true, .. } }) => {
                self.lost_assignments.entry(member.group.clone()).or_default().push(at);
            }
            AnyEvent::Client(ClientEvent::SendRejected { to, cause, error, .. }) => {
                let rejection = SendRejection { cause: *cause, message: error.clone() };
                if cause.is_too_large() {
                    self.too_large.push((at, to.to_string(), rejection));
                } else {
                    self.note_failed_send(at, &to.topic, Some(rejection));
                }
            }
            AnyEvent::Replica(ReplicaEvent::GroupDecided { decision, .. }) => {
                self.static_members.note_decision(decision)
            }
            AnyEvent::Client(ClientEvent::SendUnknown { to, .. }) => self.note_failed_send(at, &to.topic, None),
            AnyEvent::Log(LogEvent::Truncated { partition, to, .. }) => {
                let leader = ledger.metadata.image.partition(*partition).and_then(|state| state.leader);
                self.remove(*partition, Removal { at, broker, cause: RemovalCause::Truncation(leader), from: *to });
            }
            AnyEvent::Log(LogEvent::StartAdvanced { partition, .. }) => {
                self.partitions
                    .entry(*partition)
                    .or_default()
                    .starts
                    .push((at, ledger.committed.expired_below(*partition)));
            }
            AnyEvent::Log(LogEvent::Opened { partition, log_end_offset, .. }) => {
                if let Some(at) = self.power_losses.get(&broker).copied() {
                    let cause = RemovalCause::PowerLoss;
                    self.remove(*partition, Removal { at, broker, cause, from: *log_end_offset });
                }
            }
            _ => {}
        }
        if let Some((
            _,
            Record::Partition { topic_id, partition, .. } | Record::PartitionChange { topic_id, partition, .. },
            before,
        )) = &ledger.metadata.new_record
        {
            let tp = TopicPartition { topic_id: *topic_id, partition: *partition };
            let Some(state) = ledger.metadata.image.partition(tp) else { return };
            let is_elected =
                state.leader.is_some() && before.partition(tp).is_some_and(|old| old.leader != state.leader);
            let is_unclean = is_elected && state.leader_recovery_state == LeaderRecoveryState::Recovering;
            let is_from_elr =
                before.partition(tp).zip(state.leader).is_some_and(|(old, leader)| old.elr.contains(&leader));
            let leadership = Leadership {
                at,
                leader: state.leader,
                partition_epoch: state.partition_epoch,
                replicas: state.replicas.clone(),
                isr: state.isr.clone(),
                min_isr: ledger.replication().effective_min_isr(tp),
                is_unclean,
                eligible: state.elr.len(),
                is_from_elr,
            };
            let causes = self.partitions.entry(tp).or_default();
            causes.leaderships.push(leadership);

            let is_added = |id: &BrokerId| before.partition(tp).is_some_and(|old| !old.replicas.contains(id));
            for replica in state.replicas.iter().copied().filter(is_added) {
                if let Some(setting) = state.leader.and_then(|leader| replication_throttle(ledger, tp, leader, replica))
                {
                    causes.throttled_moves.push(ThrottledMove { at, replica, setting });
                }
            }
        }
    }

    fn note_failed_send(&mut self, at: SimTime, topic: &str, error: Option<SendRejection>) {
        let send = FailedSend { at, error, last_produce_error: self.last_produce_error };
        self.failed_sends.entry(topic.to_owned()).or_default().push(send);
    }

    fn note_exchange(&mut self, at: SimTime, exchange: &Exchange, ledger: &Ledger) {
        self.static_members.note_exchange(exchange);
        if ledger.health.has_had_quotas {
            self.note_throttle(at, exchange);
        }
        if exchange.is(&[api::PRODUCE]) {
            for answer in exchange.errors() {
                self.has_sequence_gap |=
                    matches!(answer.error(), ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId);
                self.last_produce_error = Some((at, answer.error()));
            }
        }
        if exchange.is(&[api::JOIN_GROUP, api::SYNC_GROUP]) && at >= exchange.sent_at + STALL_TIME {
            for answer in exchange.answers() {
                if answer.error() == ErrorCode::CoordinatorNotAvailable
                    && let Some(group) = answer.group
                {
                    self.stalled_rebalances.entry(group.to_owned()).or_default().push(at);
                }
            }
        }
    }

    fn note_throttle(&mut self, at: SimTime, exchange: &Exchange) {
        let Some(key) = [api::PRODUCE, api::FETCH].into_iter().find(|key| exchange.is(&[*key])) else { return };
        let Some(response) = exchange.response() else { return };
        let millis = response.number("throttle_time_ms");
        if millis > 0 {
            self.throttles.entry(key).or_default().push((at, Duration::from_millis(millis.unsigned_abs())));
        }
    }

    fn remove(&mut self, tp: TopicPartition, removal: Removal) {
        let removals = &mut self.partitions.entry(tp).or_default().removals;
        // The records that a power loss took are known only when the log is opened again.
        removals.insert(removals.partition_point(|earlier| earlier.at <= removal.at), removal);
    }

    fn fault_event(&mut self, at: SimTime, event: &ClusterEvent, ledger: &Ledger) {
        let hosted = |id: &i32| ledger.nodes.get(BrokerId(*id)).into_iter().flat_map(|node| node.replicas.keys());
        let (broker, cause, from, partitions): (_, _, _, Vec<TopicPartition>) = match event {
            ClusterEvent::FaultBegan { id, kind, what, impairs } => {
                let fault = FaultSpan {
                    kind: *kind,
                    what: what.clone(),
                    ending: None,
                    impairs: impairs.clone(),
                    nodes: impairs.hosts(),
                    from: at,
                    to: SimTime::NEVER,
                };
                self.faults.insert(*id, fault);
                return;
            }
            ClusterEvent::FaultEnded { id, what, .. } => {
                if let Some(fault) = self.faults.get_mut(id) {
                    fault.to = at;
                    fault.ending = what.clone();
                }
                return;
            }
            ClusterEvent::Crashed { broker, power: true } => {
                self.power_losses.insert(BrokerId(*broker), at);
                return;
            }
            ClusterEvent::DiskReplaced { broker }
            | ClusterEvent::DiskChanged { broker, change: DiskChange::PartitionsRestored } => {
                self.power_losses.remove(&BrokerId(*broker));
                (broker, RemovalCause::DiskLoss, Offset::ZERO, hosted(broker).copied().collect())
            }
            ClusterEvent::DiskChanged { broker, change: DiskChange::DirectoryLost(partitions) } => {
                (broker, RemovalCause::DiskLoss, Offset::ZERO, partitions.clone())
            }
            ClusterEvent::NodeLost { broker } => {
                (broker, RemovalCause::NodeLoss, Offset::ZERO, hosted(broker).copied().collect())
            }
            ClusterEvent::Corrupted { broker, partition, offset } => {
                (broker, RemovalCause::Corruption, *offset, vec![*partition])
            }
            _ => return,
        };
        for tp in partitions {
            self.remove(tp, Removal { at, broker: BrokerId(*broker), cause, from });
        }
    }

    /// Returns when the log start offset first passed an offset.
    pub fn deleted_at(&self, tp: TopicPartition, offset: Offset) -> Option<SimTime> {
        let starts = &self.partitions.get(&tp)?.starts;
        starts.get(starts.partition_point(|(_, start)| *start <= offset)).map(|(at, _)| *at)
    }

    /// Returns how the brokers may have removed a record on purpose. They cannot have if a fault had destroyed it.
    pub fn removal(&self, ledger: &Ledger, record: &MeasuredRecord) -> TopicRemoval {
        let named = ledger.metadata.resolve_topic_id(&record.partition);
        let tp = named.by_id();
        let start = ledger.committed.expired_below(named.by_id());
        let Some(offset) = record.known_offset() else {
            return TopicRemoval { deletes: start > Offset::ZERO, compacts: ledger.compaction.is_any_removed(&named) };
        };
        let acknowledged = self.partitions.get(&tp).and_then(|partition| partition.acknowledgement_of(record)?.crc);
        let committed = ledger.committed.get(tp).and_then(|committed| committed.log.containing(offset));
        match acknowledged
            .is_some_and(|crc| committed.map_or(ledger.losses.is_lost(tp, offset), |batch| batch.crc != crc))
        {
            true => TopicRemoval::default(),
            false => TopicRemoval { deletes: offset < start, compacts: ledger.compaction.is_removed(&named, offset) },
        }
    }

    /// Returns whether the object store or a replica on a node that `remains` has an intact copy of a record. Without an
    /// offset, any log that is not empty may have it.
    pub fn is_stored(&self, ledger: &Ledger, record: &MeasuredRecord, remains: impl Fn(BrokerId) -> bool) -> bool {
        let tp = ledger.metadata.resolve_topic_id(&record.partition).by_id();
        let crc = self.partitions.get(&tp).and_then(|partition| partition.acknowledgement_of(record)?.crc);
        let has_it = |id: &BrokerId| match (ledger.nodes.replica(*id, tp), record.offset) {
            (None, _) => false,
            (Some(replica), None) => replica.log_end_offset > Offset::ZERO,
            (Some(replica), Some(offset)) => replica.log.containing(offset).is_some_and(|batch| {
                crc.is_none_or(|crc| crc == batch.crc) && !ledger.corruption.is_corrupt_at(*id, tp, batch.base_offset)
            }),
        };
        let is_deleted = record.offset.is_some_and(|offset| offset < ledger.committed.expired_below(tp));
        let copied = record.offset.and_then(|offset| ledger.objects.listed_batch(tp, offset));
        let is_copied = copied.is_some_and(|batch| crc.is_none_or(|crc| crc == batch.crc));
        is_deleted
            || is_copied
            || ledger.metadata.is_topic_deleted(tp)
            || ledger.nodes.ids().any(|id| remains(id) && has_it(&id))
    }
}
