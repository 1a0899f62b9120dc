//! Pure. Since when each node and partition has been undisturbed, and what each broker knew at an earlier time.
//!
//! A deadline counts from its cause, or from the end of the last disturbance of the parties that it needs, whichever
//! is later. Faults on other nodes and links do not extend it.
//!
//! A node or a link is *disturbed* during a fault on it, and for a while afterwards, because TCP backs off and takes
//! time to send again. That while is as long as the fault has lasted, up to 11 seconds, plus an allowance for the
//! scenario's timeouts. After a cut it is at least 3 seconds, for which the simulated network may still hold a packet.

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
    config::{BrokerKey, broker_keys, topic_keys},
    image::Image,
    record::{ConfigResource, Record},
};
use protocol::ids::{BrokerId, LeaderEpoch, MetadataOffset, Offset, TopicPartition};
use scenario::{
    ClusterSpec, Scenario,
    fault::{DiskEffect, FaultKind, NetworkEffect, ProcessEffect},
};
use std::time::Duration;
use storage::event::LogEvent;

/// How long after a fault has ended a message that it delayed may still arrive.
pub const AFTERMATH_MAX: Duration = Duration::from_secs(11);
/// How long `runtime::simulation::net::heal` may hold the packets of a link that was cut, however short the cut was.
const CUT_AFTERMATH_MIN: Duration = Duration::from_secs(3);
/// How long a process takes to replace a wrong DNS answer, and to try the new address.
const DNS_AFTERMATH: Duration = Duration::from_millis(1_500);
/// The time for the delays that every run has: scheduling, disks and retry backoffs.
pub(super) const SCHEDULING_SLACK: Duration = Duration::from_millis(750);
/// The time for the delays that `buggify!` adds to a run with `stress`.
const STRESS_SLACK: Duration = Duration::from_millis(750);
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

    /// Returns whether a process that stays up can run late, or can wait for its disk.
    fn hinders_tasks(self) -> bool {
        let Self::Fault(fault) = self else { return false };
        let effects = fault.effects();
        matches!(effects.process, ProcessEffect::Slow | ProcessEffect::Paused) || effects.disk != DiskEffect::None
    }

    fn holds_messages(self) -> bool {
        matches!(self, Self::Fault(fault) if fault.effects().network == NetworkEffect::MessagesHeld)
    }

    /// Returns whether the fault cuts links, all the time or repeatedly. A clog drops nothing, so nothing is resent.
    fn cuts_links(self) -> bool {
        match self {
            Self::Fault(FaultKind::FlappingLink) => true,
            Self::Fault(FaultKind::Clog) | Self::Down | Self::WrongClock => false,
            Self::Fault(fault) => fault.effects().network.blocks_links(),
        }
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
    /// When its fault has ended.
    ended_at: SimTime,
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
        let aftermath_min = if self.kind.cuts_links() { CUT_AFTERMATH_MIN } else { Duration::ZERO };
        let backoff = (now - self.began_at).clamp(aftermath_min, AFTERMATH_MAX);
        let aftermath = if delays_messages { AFTERMATH_MAX } else { backoff };
        let cached = if matches!(self.impairs, Impairment::Connecting(..)) { DNS_AFTERMATH } else { Duration::ZERO };
        self.ended_at = now;
        self.until = now + aftermath + cached + allowance;
    }
}

/// The disturbances of a run, and the history of the brokers' views.
#[derive(Clone, Debug, Default)]
pub struct Health {
    disturbances: Vec<Disturbance>,
    cluster: ClusterSpec,
    /// The cluster after each step that restarts nodes with other properties.
    later_clusters: Vec<ClusterSpec>,
    /// The sum of [`WAITS`].
    waits: Duration,
    /// The sum of the delays of the network, and of those that `buggify!` adds.
    delays: Duration,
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
    /// The nodes on which a fault has damaged any files, and not just batches that the ledger knows.
    with_corrupt_files: SortedSet<BrokerId>,
    /// Whether a quota has been set.
    pub has_had_quotas: bool,
    /// Whether one of the scenario's topics has been compacted.
    pub compacts: bool,
    /// When a config last changed.
    pub(super) configured_at: SimTime,
    /// The active controller, and since when it has been.
    pub active_controller: Option<(BrokerId, SimTime)>,
    /// The nodes that have acted as controllers.
    pub voters: SortedSet<BrokerId>,
    /// When the metadata of each partition, or its leader's view of the ISR, last changed.
    pub(super) changed_at: SortedMap<TopicPartition, SimTime>,
    /// The leader's log end offset at each follower's last fetch, and when a fetch last reached the one before.
    pub(super) fetches: SortedMap<(BrokerId, TopicPartition), (Offset, SimTime)>,
    /// `replica.lag.time.max.ms`.
    pub(super) replica_lag_max: Duration,
    /// When each replica last changed its role, or loaded a coordinator.
    role_changed_at: SortedMap<(BrokerId, TopicPartition), SimTime>,
    /// See [`Self::log_rewritten_at`].
    log_rewritten_at: SortedMap<(BrokerId, TopicPartition), SimTime>,
    /// When each replica last ceased to be corrupt.
    pub(super) repaired_at: SortedMap<(BrokerId, TopicPartition), SimTime>,
    /// The leader epoch in which each replica last loaded a coordinator.
    pub(super) loaded: SortedMap<(BrokerId, TopicPartition), LeaderEpoch>,
    /// The next offset of each image that a broker has published, with its time.
    published: SortedMap<BrokerId, Vec<(SimTime, MetadataOffset)>>,
}

/// Returns the last value of a history before the time `at`.
fn value_at<T: Copy>(history: Option<&Vec<(SimTime, T)>>, at: SimTime) -> Option<T> {
    let history = history?;
    history[..history.partition_point(|(time, _)| *time < at)].last().map(|(_, value)| *value)
}

impl Health {
    pub(super) fn configure(&mut self, scenario: &Scenario) {
        self.cluster = scenario.cluster.clone();
        self.later_clusters = scenario.later_clusters().into_iter().map(|(_, cluster)| cluster).collect();
        self.replica_lag_max = self.timeout(broker_keys::REPLICA_LAG_TIME_MAX_MS);
        self.allowance = scenario.failover_allowance();
        self.injects_until = if scenario.stress { SimTime::NEVER } else { SimTime::START };

        self.waits = WAITS.iter().map(|key| self.timeout(*key)).sum();
        self.delays = DELAYS_MAX * self.delay_max() + if scenario.stress { STRESS_SLACK } else { Duration::ZERO };

        let shortest_timeout = TIMEOUTS.iter().map(|key| self.timeout(*key)).min();
        self.slight_delay_max = shortest_timeout.expect("`TIMEOUTS` is not empty") / DELAYS_MAX;
    }

    /// Returns whether a fault has damaged files of a node without saying which. Any of its logs may be affected.
    pub fn has_corrupt_files(&self, node: BrokerId) -> bool {
        self.with_corrupt_files.contains(&node)
    }

    /// Returns the longest one-way delay of a link that is not impaired.
    pub fn delay_max(&self) -> Duration {
        let ClusterSpec { delay_us, rack_delay, link_delay_max, .. } = &self.cluster;
        Duration::from_micros(delay_us.1) + rack_delay.0 + link_delay_max.0 + self.added_delay
    }

    /// Returns the highest value that a server property in milliseconds has on any node. This is slow: keep the result.
    pub fn timeout(&self, key: BrokerKey<Duration>) -> Duration {
        self.later_clusters.iter().map(|later| later.longest(key)).fold(self.cluster.longest(key), Duration::max)
    }

    /// Returns how long a broker may be silent before it is fenced. Without fast failover, the
    /// controller looks for expired sessions eight times in each, as Kafka does.
    pub fn fencing_time(&self) -> Duration {
        let session = self.timeout(broker_keys::BROKER_SESSION_TIMEOUT_MS);
        if self.has_fast_failover() { session } else { session + session / 8 }
    }

    pub(super) fn has_fast_failover(&self) -> bool {
        self.later_clusters.iter().chain([&self.cluster]).all(|cluster| {
            cluster.nodes().into_iter().all(|id| cluster.value_on(id, broker_keys::GREGOR_FAST_FAILOVER_ENABLE))
        })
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

    /// Returns the time since which no fault of its process or its disks can have kept a node from running its timers.
    pub fn unhindered_since(&self, node: BrokerId) -> SimTime {
        let hindrances = self.disturbances.iter().filter(|disturbance| disturbance.kind.hinders_tasks());
        let on_node = hindrances.filter(|disturbance| disturbance.affects(&[node]));
        on_node.map(|disturbance| disturbance.ended_at).max().unwrap_or(SimTime::START)
    }

    /// Returns the time since which no message of a node can have reached the others, or [`SimTime::NEVER`].
    pub fn silent_since(&self, node: BrokerId) -> SimTime {
        let mut silenced_at = SimTime::NEVER;
        for disturbance in &self.disturbances {
            if self.still_silences(disturbance, node) {
                silenced_at = silenced_at.min(disturbance.began_at);
            }
        }

        // A faulty link to a controller may still deliver what the node has sent before.
        let mut since = silenced_at;
        for disturbance in &self.disturbances {
            if disturbance.began_at < silenced_at && self.delays_messages_to_quorum(disturbance, node) {
                since = since.max(disturbance.until);
            }
        }
        since
    }

    fn still_silences(&self, disturbance: &Disturbance, node: BrokerId) -> bool {
        let lasts = disturbance.until == SimTime::NEVER;
        if !lasts || !disturbance.affects(&[node]) || !disturbance.kind.silences_node() {
            return false;
        }
        // A restart ends a pause early.
        if disturbance.kind.pauses_node() && self.was_down_after(node, disturbance.began_at) {
            return false;
        }
        // An isolation can also cut off a group of nodes, which may include the controller.
        self.voters.iter().all(|voter| *voter == node || !disturbance.affects(&[*voter]))
    }

    fn was_down_after(&self, node: BrokerId, at: SimTime) -> bool {
        let mut downtimes = self.disturbances.iter().filter(|disturbance| disturbance.kind == DisturbanceKind::Down);
        downtimes.any(|downtime| downtime.affects(&[node]) && downtime.until > at)
    }

    fn delays_messages_to_quorum(&self, disturbance: &Disturbance, node: BrokerId) -> bool {
        if disturbance.affects(&[node]) {
            return true;
        }
        let is_on_own_link = disturbance.impairs.hosts().contains(&node.0);
        is_on_own_link && self.voters.iter().any(|voter| disturbance.affects(&[node, *voter]))
    }

    fn begin(&mut self, id: Option<u32>, kind: DisturbanceKind, impairs: Impairment, now: SimTime) {
        self.disturbances.push(Disturbance {
            id,
            kind,
            impairs,
            began_at: now,
            ended_at: SimTime::NEVER,
            until: SimTime::NEVER,
        });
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
                if kind.effects().disk == DiskEffect::FilesCorrupted {
                    self.has_corruption = true;
                    self.with_corrupt_files.extend(impairs.hosts().into_iter().map(BrokerId));
                }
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
            ReplicaEvent::BecameLeader { partition, .. }
            | ReplicaEvent::BecameFollower { partition, .. }
            | ReplicaEvent::Stopped { partition } => {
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

    /// Returns the time by which every deadline is extended.
    pub fn slack(&self) -> Duration {
        self.commit_slack() + self.waits
    }

    /// Like [`Self::slack`], for work that needs only the controllers, and so waits for no fetch.
    pub(super) fn commit_slack(&self) -> Duration {
        SCHEDULING_SLACK + self.delays + DELAYS_MAX * self.added_delay
    }

    /// Returns when a replica last became a leader or a follower, stopped, or loaded its coordinator.
    pub fn role_changed_at(&self, broker: BrokerId, tp: TopicPartition) -> SimTime {
        self.role_changed_at.get(&(broker, tp)).copied().unwrap_or(SimTime::START)
    }

    /// Returns when a log was last truncated, or reported its leader epochs, as it does when a copy replaces it.
    pub fn log_rewritten_at(&self, broker: BrokerId, tp: TopicPartition) -> SimTime {
        self.log_rewritten_at.get(&(broker, tp)).copied().unwrap_or(SimTime::START)
    }

    /// Follows a metadata record, which `image` includes.
    pub(super) fn apply(&mut self, record: &Record, image: &Image, now: SimTime) {
        if matches!(record, Record::NoOp) {
            return;
        }
        self.metadata_changed_at = now;
        self.has_had_quotas |= image.security.quotas().next().is_some();
        match record {
            Record::Partition { topic_id, partition, .. } | Record::PartitionChange { topic_id, partition, .. } => {
                self.changed_at.insert(TopicPartition { topic_id: *topic_id, partition: *partition }, now);
            }
            Record::Config { resource, name, value } => {
                self.configured_at = now;
                let value = value.as_deref();
                let is_own = |topic: &str| !topic.starts_with("__");
                match (resource, name.as_str()) {
                    (ConfigResource::Broker(_), name) if name == broker_keys::LOG_CLEANUP_POLICY.name() => {
                        self.compacts |= value.is_some_and(|policy| policy.contains("compact"));
                    }
                    (ConfigResource::Topic(topic), name)
                        if name == topic_keys::CLEANUP_POLICY.name() && is_own(topic) =>
                    {
                        self.compacts |= value.is_some_and(|policy| policy.contains("compact"));
                    }
                    _ => {}
                }
            }
            _ => {}
        }
    }

    pub(super) fn observe(&mut self, observed: &ObservedEvent<'_>) {
        let node = observed.broker;
        let now = observed.at;
        match observed.event {
            AnyEvent::Simulator(event) => self.cluster_event(event, now),
            AnyEvent::Replica(event) => self.replica_event(node, event, now),
            AnyEvent::Log(LogEvent::Truncated { partition, .. } | LogEvent::Epochs { partition, .. }) => {
                self.log_rewritten_at.insert((node, *partition), now);
            }
            AnyEvent::Coordinator(TransactionEvent::Loaded { partition, leader_epoch, .. })
            | AnyEvent::Share(ShareEvent::Loaded { partition, leader_epoch, .. }) => {
                self.coordinator_loaded((node, *partition), *leader_epoch, now);
            }
            AnyEvent::Controller(ControllerEvent::Activated { .. }) => self.active_controller = Some((node, now)),
            AnyEvent::Controller(ControllerEvent::Resigned { .. }) => {
                self.active_controller.take_if(|(active, _)| *active == node);
            }
            // A controller that has not joined the quorum also calls its voters.
            AnyEvent::Controller(ControllerEvent::MajorityLost { .. } | ControllerEvent::MajorityRegained { .. }) => {}
            AnyEvent::Controller(_) => drop(self.voters.insert(node)),
            _ => {}
        }
    }

    /// Returns the next offset of the image that a broker had published at the time `at`.
    pub(super) fn published_at(&self, broker: BrokerId, at: SimTime) -> Option<MetadataOffset> {
        value_at(self.published.get(&broker), at)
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
    fn restarted_isr_member_delays_commits_until_it_has_registered() {
        let fixture = Fixture::default().cluster().record(in_sync(&[1, 2])).lead(1, 0, 0);
        let fixture = fixture.high_watermark(1, 0, 0, &[1, 2], &[1, 2]).wait(5);
        assert!(fixture.ledger.availability().committing_since(orders()) <= fixture.ledger.now);

        let fixture = fixture.inject(ClusterEvent::Crashed { broker: 2, power: false });
        let ledger = fixture.inject(ClusterEvent::Started { broker: 2 }).wait(1).ledger;
        assert_eq!(ledger.availability().committing_since(orders()), SimTime::NEVER);
    }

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
                synced_offset: None,
            };
            let ledger = fixture.inject(slow).replica(1, fetched()).ledger;
            ledger.availability().committing_since(orders()) <= ledger.now + silent_seconds * SECOND
        };
        assert!(!is_committing(Impairment::Link(3, 1), 1, 1));
        assert!(is_committing(Impairment::Link(3, 1), 0, 0));
        assert!(is_committing(Impairment::Link(3, 1), 1, 3));
        assert!(is_committing(Impairment::Link(3, 2), 1, 0));
    }
}
