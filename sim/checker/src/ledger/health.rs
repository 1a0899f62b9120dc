//! Pure. Since when each node and partition has been undisturbed, and what each broker knew at an earlier time.
//!
//! A deadline counts from its cause, or from the end of the last disturbance of the parties that it needs, whichever
//! is later. Faults on other nodes and links do not extend it.
//!
//! A node or a link is *disturbed* during a fault on it, and for a while afterwards, because TCP backs off and takes
//! time to send again. That while is as long as the fault has lasted, up to 11 seconds, plus an allowance for the
//! scenario's timeouts.

use super::Ledger;
use crate::{
    event::{
        ClusterEvent, Impairment,
        observed::{AnyEvent, ObservedEvent},
    },
    time::SimTime,
};
use broker_events::{ReplicaEvent, ShareEvent, TransactionEvent};
use collections::{SortedMap, SortedSet};
use metadata::event::ControllerEvent;
use metadata::{
    config::{BrokerKey, broker_keys, group_keys, topic_keys},
    image::Image,
    record::{ConfigResource, LeaderRecoveryState, Record},
};
use protocol::topic_name::{OFFSETS_TOPIC, SHARE_STATE_TOPIC};
use protocol::{
    ids::{BrokerId, LeaderEpoch, MetadataOffset, Offset, TopicPartition},
    transaction::TRANSACTION_STATE_TOPIC,
};
use scenario::{
    ClusterSpec, Scenario,
    fault::{DiskEffect, FaultKind, NetworkEffect},
};
use std::time::Duration;

/// How long after a fault has ended a message that it delayed may still arrive.
pub const AFTERMATH_MAX: Duration = Duration::from_secs(11);
/// How long a process takes to replace a wrong DNS answer, and to try the new address.
const DNS_AFTERMATH: Duration = Duration::from_millis(1_500);
/// The time for the delays that every run has: scheduling, disks, retry backoffs and `buggify!`.
const SLACK: Duration = Duration::from_millis(1_500);
/// The waits that are part of ordinary operation, by which a deadline is extended as well.
const WAITS: [BrokerKey<Duration>; 3] = [
    broker_keys::REPLICA_FETCH_WAIT_MAX_MS,
    broker_keys::REPLICA_FETCH_BACKOFF_MS,
    broker_keys::GROUP_INITIAL_REBALANCE_DELAY_MS,
];
/// The number of network delays by which a deadline is extended as well.
const DELAYS_MAX: u32 = 20;
/// The timeouts of failure detection. A delay impairs no link if [`DELAYS_MAX`] of them fit into each.
const TIMEOUTS: [BrokerKey<Duration>; 3] = [
    broker_keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS,
    broker_keys::BROKER_SESSION_TIMEOUT_MS,
    broker_keys::REPLICA_LAG_TIME_MAX_MS,
];
/// The server properties and topic configs that limit the size of a batch.
const BATCH_LIMITS: [&str; 4] = [
    broker_keys::LOG_SEGMENT_BYTES.name(),
    broker_keys::MESSAGE_MAX_BYTES.name(),
    topic_keys::SEGMENT_BYTES.name(),
    topic_keys::MAX_MESSAGE_BYTES.name(),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DisturbanceKind {
    Fault(FaultKind),
    /// The node's process does not run.
    Down,
    /// The node's clocks are ahead, behind, too fast or too slow.
    WrongClock,
}

impl DisturbanceKind {
    fn pauses_node(self) -> bool {
        matches!(self, Self::Fault(fault) if fault.pauses_node())
    }

    fn holds_messages(self) -> bool {
        matches!(self, Self::Fault(fault) if fault.effects().network == NetworkEffect::MessagesHeld)
    }

    /// Returns whether no message of the node reaches the other nodes.
    fn silences_node(self) -> bool {
        match self {
            Self::Fault(fault) => fault.pauses_node() || fault.effects().network == NetworkEffect::Isolated,
            Self::Down => true,
            Self::WrongClock => false,
        }
    }
}

#[derive(Clone, Debug)]
struct Disturbance {
    /// The id of the fault, if it is one.
    id: Option<u32>,
    kind: DisturbanceKind,
    impairs: Impairment,
    began_at: SimTime,
    /// When its last effect ends.
    until: SimTime,
}

impl Disturbance {
    /// A link counts only if both ends are among `nodes`.
    fn affects(&self, nodes: &[BrokerId]) -> bool {
        let has = |id: &i32| nodes.contains(&BrokerId(*id));
        match &self.impairs {
            Impairment::Nodes(ids) | Impairment::Cut(ids, _) => ids.iter().any(has),
            Impairment::Link(one, other) | Impairment::Delay(one, other, _) => has(one) && has(other),
            Impairment::Connecting(id, _) | Impairment::Messages(id, _) => has(id),
        }
    }

    /// TCP's backoff doubles, so a retransmission can follow the end of a fault by as long as the fault has lasted.
    fn end(&mut self, now: SimTime, allowance: Duration) {
        let delays_messages = self.kind.holds_messages();
        let aftermath = if delays_messages { AFTERMATH_MAX } else { (now - self.began_at).min(AFTERMATH_MAX) };
        let cached = if matches!(self.impairs, Impairment::Connecting(..)) { DNS_AFTERMATH } else { Duration::ZERO };
        self.until = now + aftermath + cached + allowance;
    }
}

/// The disturbances of a run, and the history of the brokers' views.
#[derive(Clone, Debug, Default)]
pub struct Health {
    disturbances: Vec<Disturbance>,
    cluster: ClusterSpec,
    /// The sum of [`WAITS`] and of the network's delays.
    waits: Duration,
    /// The longest delay that impairs no link.
    slight_delay_max: Duration,
    /// The longest such delay that a fault has added.
    added_delay: Duration,
    /// How much longer than usual the run's timeouts can make the effects of a fault last.
    allowance: Duration,
    /// The time until which `buggify!` injects errors.
    pub injects_until: SimTime,
    /// When the metadata last changed.
    pub metadata_changed_at: SimTime,
    /// Whether a fault has damaged a file.
    pub has_corruption: bool,
    /// Whether a quota has been set.
    pub has_had_quotas: bool,
    /// Whether one of the scenario's topics has been compacted.
    pub compacts: bool,
    /// The lowest limit on the size of a batch that any node or any of the scenario's topics has had, in bytes.
    pub batch_limit_min: u64,
    /// When a config last changed.
    configured_at: SimTime,
    /// The active controller, and since when it has been.
    pub active_controller: Option<(BrokerId, SimTime)>,
    /// The nodes that have acted as controllers.
    pub voters: SortedSet<BrokerId>,
    /// When the metadata of each partition, or its leader's view of the ISR, last changed.
    changed_at: SortedMap<TopicPartition, SimTime>,
    /// The leader's log end offset at each follower's last fetch, and when a fetch last reached the one before.
    fetches: SortedMap<(BrokerId, TopicPartition), (Offset, SimTime)>,
    /// `replica.lag.time.max.ms`.
    replica_lag_max: Duration,
    /// When each replica last changed its role, or loaded a coordinator.
    role_changed_at: SortedMap<(BrokerId, TopicPartition), SimTime>,
    /// When each replica last ceased to be corrupt.
    pub(super) repaired_at: SortedMap<(BrokerId, TopicPartition), SimTime>,
    /// The leader epoch in which each replica last loaded a coordinator.
    loaded: SortedMap<(BrokerId, TopicPartition), LeaderEpoch>,
    /// The next offset of each image that a broker has published, with its time.
    published: SortedMap<BrokerId, Vec<(SimTime, MetadataOffset)>>,
    /// Each high watermark that a replica has set as a leader, with its time.
    high_watermarks: SortedMap<(BrokerId, TopicPartition), Vec<(SimTime, Offset)>>,
}

/// Returns the last value of a history before the time `at`.
fn value_at<T: Copy>(history: Option<&Vec<(SimTime, T)>>, at: SimTime) -> Option<T> {
    let history = history?;
    history[..history.partition_point(|(time, _)| *time < at)].last().map(|(_, value)| *value)
}

impl Health {
    pub(super) fn configure(&mut self, scenario: &Scenario) {
        self.cluster = scenario.cluster.clone();
        let delays = DELAYS_MAX * self.delay_max();
        self.waits = delays + WAITS.iter().map(|key| self.timeout(*key)).sum::<Duration>();
        self.slight_delay_max =
            TIMEOUTS.iter().map(|key| self.timeout(*key) / DELAYS_MAX).min().unwrap_or(Duration::ZERO);
        self.replica_lag_max = self.timeout(broker_keys::REPLICA_LAG_TIME_MAX_MS);
        self.allowance = scenario.failover_allowance();
        let of_nodes = self.cluster.nodes().into_iter().map(|id| self.cluster.properties_of(id));
        let limits =
            of_nodes.flat_map(|all| BATCH_LIMITS.map(|name| all.get(name)?.trim().parse::<u64>().ok())).flatten();
        self.batch_limit_min = limits.fold(self.cluster.longest(broker_keys::MESSAGE_MAX_BYTES), u64::min);
        self.injects_until = if scenario.stress { SimTime::NEVER } else { SimTime::START };
    }

    /// Returns the longest one-way delay of a link that is not impaired.
    pub fn delay_max(&self) -> Duration {
        let ClusterSpec { delay_us, rack_delay, link_delay_max, .. } = &self.cluster;
        Duration::from_micros(delay_us.1) + rack_delay.0 + link_delay_max.0 + self.added_delay
    }

    /// Returns the highest value that a server property in milliseconds has on any node. This is slow: keep the result.
    pub fn timeout(&self, key: BrokerKey<Duration>) -> Duration {
        self.cluster.longest(key)
    }

    /// Returns how long a broker may be silent before it is fenced. Without fast failover, the
    /// controller looks for expired sessions eight times in each, as Kafka does.
    pub fn fencing_time(&self) -> Duration {
        let session = self.timeout(broker_keys::BROKER_SESSION_TIMEOUT_MS);
        if self.has_fast_failover() { session } else { session + session / 8 }
    }

    fn has_fast_failover(&self) -> bool {
        self.cluster.nodes().into_iter().all(|id| self.cluster.value_on(id, broker_keys::GREGOR_FAST_FAILOVER_ENABLE))
    }

    /// Returns how long it takes to notice the failure of the active controller, and that of a broker or a follower.
    pub fn detection_times(&self) -> (Duration, Duration) {
        let of_broker = self.fencing_time().max(self.replica_lag_max * 3 / 2);
        (
            self.timeout(broker_keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS),
            of_broker + self.timeout(broker_keys::BROKER_HEARTBEAT_INTERVAL_MS),
        )
    }

    /// Returns the delay that a fault adds to a link, if it is too small against the timeouts to impair it.
    pub(super) fn slight_delay(&self, impairs: &Impairment) -> Option<Duration> {
        let Impairment::Delay(_, _, delay_ms) = impairs else { return None };
        Some(Duration::from_millis(*delay_ms)).filter(|delay| *delay <= self.slight_delay_max)
    }

    /// Returns the time since which nothing has disturbed these nodes or the links between them. It may be ahead.
    pub fn undisturbed_since(&self, nodes: &[BrokerId]) -> SimTime {
        self.disturbances.iter().filter(|it| it.affects(nodes)).map(|it| it.until).max().unwrap_or(SimTime::START)
    }

    /// Like [`Self::undisturbed_since`], for all nodes and clients.
    pub fn all_undisturbed_since(&self) -> SimTime {
        self.disturbances.iter().map(|it| it.until).max().unwrap_or(SimTime::START)
    }

    /// Like [`Self::undisturbed_since`], for one node and whatever happens to its links.
    pub fn running_since(&self, node: BrokerId) -> SimTime {
        let on_nodes = self.disturbances.iter().filter(|it| matches!(it.impairs, Impairment::Nodes(_)));
        on_nodes.filter(|it| it.affects(&[node])).map(|it| it.until).max().unwrap_or(SimTime::START)
    }

    /// Returns the time since which no message of a node can have reached the others, or [`SimTime::NEVER`].
    pub fn silent_since(&self, node: BrokerId) -> SimTime {
        let of_node = || self.disturbances.iter().filter(|it| it.affects(&[node]));
        // An isolation can also cut off a group of nodes, which may include the controller.
        let is_alone = |it: &Disturbance| self.voters.iter().all(|id| *id == node || !it.affects(&[*id]));
        // A restart ends a pause early.
        let may_end = |pause: &Disturbance, other: &Disturbance| {
            other.kind == DisturbanceKind::Down && other.until > pause.began_at
        };
        let lasts = |it: &Disturbance| {
            it.until == SimTime::NEVER && (!it.kind.pauses_node() || !of_node().any(|other| may_end(it, other)))
        };
        let silences = of_node().filter(|it| lasts(it) && it.kind.silences_node() && is_alone(it));
        let began_at = silences.map(|it| it.began_at).min().unwrap_or(SimTime::NEVER);
        // A faulty link to a controller may still deliver what the node has sent before.
        let delays = |it: &&Disturbance| {
            it.affects(&[node])
                || it.impairs.hosts().contains(&node.0) && self.voters.iter().any(|id| it.affects(&[node, *id]))
        };
        self.disturbances
            .iter()
            .filter(|it| it.began_at < began_at)
            .filter(delays)
            .map(|it| it.until)
            .fold(began_at, SimTime::max)
    }

    /// Returns the high watermark that a replica had last set as a leader before the time `at`.
    pub fn high_watermark_at(&self, broker: BrokerId, tp: TopicPartition, at: SimTime) -> Option<Offset> {
        value_at(self.high_watermarks.get(&(broker, tp)), at)
    }

    fn begin(&mut self, id: Option<u32>, kind: DisturbanceKind, impairs: Impairment, now: SimTime) {
        self.disturbances.push(Disturbance { id, kind, impairs, began_at: now, until: SimTime::NEVER });
    }

    fn end_all(&mut self, kind: DisturbanceKind, node: BrokerId, now: SimTime) {
        let lasts = |it: &&mut Disturbance| it.kind == kind && it.until == SimTime::NEVER && it.affects(&[node]);
        self.disturbances.iter_mut().filter(lasts).for_each(|it| it.until = now);
    }

    fn cluster_event(&mut self, event: &ClusterEvent, now: SimTime) {
        match event {
            // The crash of a client delays none of its messages.
            ClusterEvent::FaultBegan { id, kind, impairs, .. } if !kind.crashes_client() => {
                match self.slight_delay(impairs) {
                    Some(delay) => self.added_delay = self.added_delay.max(delay),
                    None => self.begin(Some(*id), DisturbanceKind::Fault(*kind), impairs.clone(), now),
                }
                self.has_corruption |= kind.effects().disk == DiskEffect::FilesCorrupted;
            }
            ClusterEvent::Corrupted { .. } => self.has_corruption = true,
            ClusterEvent::FaultEnded { id, .. } => {
                self.disturbances.iter_mut().filter(|it| it.id == Some(*id)).for_each(|it| it.end(now, self.allowance));
            }
            ClusterEvent::Crashed { broker, .. } | ClusterEvent::Stopped { broker } => {
                self.begin(None, DisturbanceKind::Down, Impairment::Nodes(vec![*broker]), now);
                self.active_controller.take_if(|(active, _)| active.0 == *broker);
            }
            ClusterEvent::Started { broker } => {
                let broker = BrokerId(*broker);
                self.end_all(DisturbanceKind::Down, broker, now);
                self.published.entry(broker).or_default().push((now, MetadataOffset(0)));
                self.loaded.retain(|(host, _), _| *host != broker);
            }
            ClusterEvent::ClockSet { broker, offset_ms, rate_ppm } => {
                self.end_all(DisturbanceKind::WrongClock, BrokerId(*broker), now);
                if (*offset_ms, *rate_ppm) != (0, 0) {
                    self.begin(None, DisturbanceKind::WrongClock, Impairment::Nodes(vec![*broker]), now);
                }
            }
            ClusterEvent::Healed => self.injects_until = self.injects_until.min(now),
            _ => {}
        }
    }

    fn replica_event(&mut self, broker: BrokerId, event: &ReplicaEvent, now: SimTime) {
        match event {
            ReplicaEvent::MetadataImage { next, .. } | ReplicaEvent::MetadataSnapshot { next, .. } => {
                self.published.entry(broker).or_default().push((now, *next));
            }
            ReplicaEvent::HighWatermark { partition, leading: true, high_watermark, .. } => {
                self.high_watermarks.entry((broker, *partition)).or_default().push((now, *high_watermark));
            }
            ReplicaEvent::BecameLeader { partition, high_watermark, .. } => {
                self.high_watermarks.entry((broker, *partition)).or_default().push((now, *high_watermark));
                self.role_changed_at.insert((broker, *partition), now);
            }
            ReplicaEvent::BecameFollower { partition, .. } | ReplicaEvent::Stopped { partition } => {
                self.role_changed_at.insert((broker, *partition), now);
            }
            ReplicaEvent::IsrProposed { partition, .. } | ReplicaEvent::IsrCommitted { partition, .. } => {
                self.changed_at.insert(*partition, now);
            }
            ReplicaEvent::CoordinatorLoaded { partition, leader_epoch, .. } => {
                self.coordinator_loaded((broker, *partition), *leader_epoch, now);
            }
            _ => {}
        }
    }

    /// Records a fetch. The follower is caught up if it has what its leader had at its last fetch, or has now.
    pub(super) fn follower_fetched(
        &mut self,
        follower: (BrokerId, TopicPartition),
        fetch_offset: Offset,
        leader_end: Offset,
        now: SimTime,
    ) {
        let (end, caught_up_at) = self.fetches.entry(follower).or_insert((leader_end, SimTime::START));
        if fetch_offset >= std::mem::replace(end, leader_end).min(leader_end) {
            *caught_up_at = now;
        }
    }

    fn coordinator_loaded(&mut self, replica: (BrokerId, TopicPartition), leader_epoch: LeaderEpoch, now: SimTime) {
        self.loaded.insert(replica, leader_epoch);
        self.role_changed_at.insert(replica, now);
    }
}

impl Ledger {
    pub(super) fn observe_health(&mut self, observed: &ObservedEvent<'_>) {
        let health = &mut self.health;
        let node = observed.broker;
        let now = observed.at;
        if let Some((_, record, _)) = &self.new_record {
            health.metadata_changed_at = now;
            health.has_had_quotas |= self.image.security.quotas().next().is_some();
            match record {
                Record::Partition { topic_id, partition, .. } | Record::PartitionChange { topic_id, partition, .. } => {
                    health.changed_at.insert(TopicPartition { topic_id: *topic_id, partition: *partition }, now);
                }
                Record::Config { resource, name, value } => {
                    health.configured_at = now;
                    let value = value.as_deref();
                    let is_own = |topic: &str| !topic.starts_with("__");
                    match (resource, name.as_str()) {
                        (ConfigResource::Topic(topic), name)
                            if name == topic_keys::CLEANUP_POLICY.name() && is_own(topic) =>
                        {
                            health.compacts |= value.is_some_and(|policy| policy.contains("compact"));
                        }
                        (ConfigResource::Topic(topic), _) if !is_own(topic) => {}
                        (_, name) if BATCH_LIMITS.contains(&name) => {
                            let limit = value.and_then(|value| value.parse().ok());
                            health.batch_limit_min = health.batch_limit_min.min(limit.unwrap_or(u64::MAX));
                        }
                        (ConfigResource::Group(group), name)
                            if name == group_keys::CONSUMER_SESSION_TIMEOUT_MS.name() =>
                        {
                            let timeout_ms = value.and_then(|value| value.parse::<u64>().ok());
                            let group = self.sessions.groups.entry(group.clone()).or_default();
                            timeout_ms.into_iter().for_each(|ms| group.add_session_timeout(Duration::from_millis(ms)));
                        }
                        _ => {}
                    }
                }
                _ => {}
            }
        }
        match observed.event {
            AnyEvent::Simulator(event) => health.cluster_event(event, now),
            AnyEvent::Replica(event) => health.replica_event(node, event, now),
            AnyEvent::Coordinator(TransactionEvent::Loaded { partition, leader_epoch, .. })
            | AnyEvent::Share(ShareEvent::Loaded { partition, leader_epoch, .. }) => {
                health.coordinator_loaded((node, *partition), *leader_epoch, now);
            }
            AnyEvent::Controller(ControllerEvent::Activated { .. }) => health.active_controller = Some((node, now)),
            AnyEvent::Controller(ControllerEvent::Resigned { .. }) => {
                health.active_controller.take_if(|(active, _)| *active == node);
            }
            AnyEvent::Controller(_) => drop(health.voters.insert(node)),
            _ => {}
        }
    }

    /// Returns the time by which every deadline is extended.
    pub fn slack(&self) -> Duration {
        SLACK + self.health.waits + DELAYS_MAX * self.health.added_delay
    }

    /// Returns the image that a broker had published at the time `at`, if it had one that is still kept.
    pub fn image_when(&self, broker: BrokerId, at: SimTime) -> Option<&Image> {
        self.image_at(value_at(self.health.published.get(&broker), at)?)
    }

    /// Returns the kept images from the latest back to the one with this next offset.
    pub fn images_back_to(&self, next: MetadataOffset) -> impl Iterator<Item = &Image> {
        self.images.range(next..).rev().map(|(_, image)| image)
    }

    /// Returns whether any broker has a replication throttle.
    pub fn is_throttled(&self) -> bool {
        let mut configs = self.image.configs.iter().flat_map(|(_, configs)| configs.keys());
        configs.any(|name| name.ends_with("replication.throttled.rate"))
    }

    /// Returns whether a partition stores the state of a coordinator.
    pub fn has_coordinator(&self, tp: TopicPartition) -> bool {
        self.image
            .topic(tp.topic_id)
            .is_some_and(|it| [OFFSETS_TOPIC, TRANSACTION_STATE_TOPIC, SHARE_STATE_TOPIC].contains(&&*it.name))
    }

    /// Returns whether a partition has a coordinator that its leader has not loaded in the current leader epoch.
    pub fn is_coordinator_loading(&self, tp: TopicPartition) -> bool {
        let Some(state) = self.image.partition(tp) else { return false };
        self.has_coordinator(tp)
            && state.leader.is_some_and(|leader| self.health.loaded.get(&(leader, tp)) != Some(&state.leader_epoch))
    }

    /// Returns when a replica last became a leader or a follower, stopped, or loaded its coordinator.
    pub fn role_changed_at(&self, broker: BrokerId, tp: TopicPartition) -> SimTime {
        self.health.role_changed_at.get(&(broker, tp)).copied().unwrap_or(SimTime::START)
    }

    /// Returns the time since which an undisturbed broker has led a partition in its current leader epoch, with its
    /// coordinator loaded if it has one, or [`SimTime::NEVER`].
    pub fn leading_since(&self, broker: BrokerId, tp: TopicPartition) -> SimTime {
        let leads = self.image.partition(tp).is_some_and(|state| {
            state.leader == Some(broker)
                && state.leader_recovery_state == LeaderRecoveryState::Recovered
                && self.replica(broker, tp).is_some_and(|replica| replica.leading == Some(state.leader_epoch))
                && !self.is_coordinator_loading(tp)
        });
        if leads { self.role_changed_at(broker, tp).max(self.intact_since(broker, tp)) } else { SimTime::NEVER }
    }

    /// Returns the time since which a replica has had no damage and its broker no disturbance, or [`SimTime::NEVER`].
    pub fn intact_since(&self, broker: BrokerId, tp: TopicPartition) -> SimTime {
        if self.is_corrupt(broker, tp) || self.has_permanent_loss(tp) {
            return SimTime::NEVER;
        }
        let repaired_at = self.health.repaired_at.get(&(broker, tp)).copied().unwrap_or(SimTime::START);
        repaired_at.max(self.health.undisturbed_since(&[broker]))
    }

    /// Returns the time since which a partition's leader and ISR have been able to commit records, or [`SimTime::NEVER`].
    pub fn committing_since(&self, tp: TopicPartition) -> SimTime {
        let isr = self.image.partition(tp).map(|state| &state.isr[..]).unwrap_or_default();
        // A follower whose log is read-only holds back the high watermark, until it is repaired or leaves the ISR.
        let appends_since = |id: &BrokerId| match self.replica(*id, tp) {
            Some(replica) if !replica.damaged.is_empty() => SimTime::NEVER,
            _ => self.health.repaired_at.get(&(*id, tp)).copied().unwrap_or(SimTime::START),
        };
        let since = isr.iter().map(appends_since).fold(self.writable_since(tp), SimTime::max);
        since.max(self.health.undisturbed_since(isr)).max(self.waits_for_joining_until(tp))
    }

    /// Returns the time until which a disturbed or throttled follower outside the ISR may hold back the high watermark.
    /// A leader waits for an unfenced one that has recently caught up (`Partition.shouldWaitForReplicaToJoinIsr`).
    fn waits_for_joining_until(&self, tp: TopicPartition) -> SimTime {
        let Some((state, leader)) = self.image.partition(tp).and_then(|state| Some((state, state.leader?))) else {
            return SimTime::START;
        };
        let until = |id: &BrokerId| {
            let (_, caught_up_at) = self.health.fetches.get(&(*id, tp))?;
            // It may have been in the ISR until the last change, and the fetches of an idle member have no events.
            let changed_at = self.health.changed_at.get(&tp).unwrap_or(&SimTime::START);
            let recent_until = *caught_up_at.max(changed_at) + self.health.replica_lag_max;
            // After a crash, its first flush covers all segments that it has recovered.
            let is_slow = self.is_throttled() || self.replica(*id, tp).is_some_and(|replica| replica.unclean);
            let slowed_until = if is_slow { SimTime::NEVER } else { self.health.undisturbed_since(&[leader, *id]) };
            Some(recent_until.min(slowed_until))
        };
        let joining = state.replicas.iter().filter(|id| !state.isr.contains(id) && self.image.is_active(**id));
        joining.filter_map(until).max().unwrap_or(SimTime::START)
    }

    /// Returns the time since which a partition's leader has accepted records with `acks=all`, or [`SimTime::NEVER`].
    pub fn writable_since(&self, tp: TopicPartition) -> SimTime {
        let Some((state, leader)) = self.image.partition(tp).and_then(|state| Some((state, state.leader?))) else {
            return SimTime::NEVER;
        };
        let min_isr = self.effective_min_isr(tp).max(self.min_isr.get(&tp).copied().unwrap_or(1));
        let is_agreed = self.replica(leader, tp).is_some_and(|replica| {
            replica.maximal_isr.len() == state.isr.len() && state.isr.iter().all(|id| replica.isr.contains(id))
        });
        if !is_agreed || state.isr.len() < min_isr {
            return SimTime::NEVER;
        }
        let changed_at =
            self.health.changed_at.get(&tp).copied().unwrap_or(SimTime::START).max(self.health.configured_at);
        self.leading_since(leader, tp).max(changed_at)
    }

    /// Returns whether a partition's leader has failed, and `controller` has not been active for long enough at the time
    /// `at` for that leader's session to expire.
    pub fn waits_for_session_expiry(&self, tp: TopicPartition, controller: BrokerId, at: SimTime) -> bool {
        let Some((_, since)) = self.health.active_controller.filter(|(id, _)| *id == controller) else { return false };
        let Some(leader) = self.image.partition(tp).and_then(|state| state.leader) else { return false };
        // Only a probe shows earlier that the registered process has been replaced.
        let is_replaced = self.replica(leader, tp).is_none_or(|replica| replica.leading.is_none());
        at <= since + self.health.fencing_time()
            && (self.health.silent_since(leader) <= since || is_replaced && !self.health.has_fast_failover())
    }

    /// Returns the time since which the quorum has been able to decide for `parties` without the node `without`.
    pub fn deciding_since(&self, parties: &[BrokerId], without: BrokerId) -> SimTime {
        let Some((_, since)) = self.health.active_controller.filter(|(active, _)| *active != without) else {
            return SimTime::NEVER;
        };
        let mut nodes: Vec<BrokerId> = self.health.voters.iter().copied().filter(|id| *id != without).collect();
        if 2 * nodes.len() <= self.controllers || !self.catching_up.is_empty() {
            return SimTime::NEVER;
        }
        nodes.extend(parties);
        since.max(self.health.undisturbed_since(&nodes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        invariants::fixture::{Fixture, in_sync, orders},
        time::SECOND,
    };
    use protocol::ids::BrokerEpoch;
    use storage::event::AppendOrigin;

    #[test]
    fn follower_outside_isr_delays_commits_only_while_it_is_disturbed_and_has_caught_up() {
        let is_committing = |link, fetch_offset, silent_seconds| {
            let fixture = Fixture::default().cluster().record(in_sync(&[1, 2]));
            let mut fixture = fixture
                .lead(1, 0, 0)
                .append(1, 0, 0, 9, AppendOrigin::Leader)
                .high_watermark(1, 0, 0, &[1, 2], &[1, 2])
                .wait(5);
            fixture.ledger.health.replica_lag_max = 2 * SECOND;
            let slow =
                ClusterEvent::FaultBegan { id: 1, kind: FaultKind::SlowLink, what: String::new(), impairs: link };
            let fetched = || ReplicaEvent::FollowerFetched {
                partition: orders(),
                leader_epoch: LeaderEpoch(0),
                follower: BrokerId(3),
                broker_epoch: BrokerEpoch(3),
                fetch_offset: Offset(fetch_offset),
            };
            let ledger = fixture.inject(slow).replica(1, fetched()).ledger;
            ledger.committing_since(orders()) <= ledger.now + silent_seconds * SECOND
        };
        assert!(!is_committing(Impairment::Link(3, 1), 1, 1));
        assert!(is_committing(Impairment::Link(3, 1), 0, 0));
        assert!(is_committing(Impairment::Link(3, 1), 1, 3));
        assert!(is_committing(Impairment::Link(3, 2), 1, 0));
    }
}
