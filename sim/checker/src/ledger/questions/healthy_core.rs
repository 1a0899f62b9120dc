//! Pure. The healthy core: the nodes with which a partition must serve its clients, whatever happens to the others.
//!
//! A core is a majority of the voters and `min.insync.replicas` of the replicas, one of which can be elected, with no
//! fault on them or on a link between them. As in Kafka, a node loses its role only if it is cut off: the active
//! controller from its majority, and a leader from the active controller. The core therefore needs working links to
//! both while they keep their roles, and a client needs one to the leader. A leader also keeps its role without new
//! metadata (`BrokerHeartbeatManager.calculateNextBrokerState`), and then serves only with the replicas that it knows.
//!
//! Even with enough healthy nodes, a partition has no core in these cases, because a correct cluster may stall in them:
//!
//! - The faults have exceeded its fault budget, so it may have to wait for an operator.
//! - It needs a replica that must first catch up, and replication is throttled.
//! - A replica or a client has to read a corrupt batch of the leader, and all intact copies are outside the core.
//! - Its ISR has to change, and a fault delays the leader's request for that.
//! - A member of its ISR has a slow disk or link. That member stays in the ISR, and delays every commit.
//! - The syncs of its leader stall, and a commit needs them: the ISR lies on one machine, or the log has reached
//!   `flush.messages`. The leader keeps its role, because a simulated stall, unlike a hang, does not make its log
//!   directory time out.
//! - A faulty broker gives the client metadata without the partition or its leader. The client may keep asking that
//!   broker.
//!
//! A short delay on a link is no fault: up to a twentieth of the shortest timeout by which nodes detect failures.

use crate::{
    event::FIRST_CLIENT,
    ledger::{Availability, BACKOFF, Ledger, faults::Obstacle},
    time::SimTime,
};
use metadata::{config::topic_keys::FLUSH_MESSAGES, image::PartitionImage};
use protocol::{
    api::{self, ApiKey},
    ids::{BrokerId, TopicPartition},
};
use scenario::fault::FaultKind;

/// How soon a partition can serve a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CoreStatus {
    /// It has no healthy core.
    Missing,
    /// A replica of the core has to catch up, or the client has to get past a broker with stale metadata.
    CatchingUp,
    /// It needs at most a failover.
    Ready,
}

/// The faults that can stay for good while every client makes progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LastingFaults {
    /// Their ids. There are none unless one of them impairs a node or a link.
    pub ids: Vec<u32>,
    /// When the last of them began.
    pub since: SimTime,
    /// The brokers that they neither impair nor keep from the active controller.
    pub healthy_brokers: Vec<BrokerId>,
}

/// What a core is needed for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// The ISR commits new records.
    Append,
    /// Old records are read too: by a consumer, by a coordinator, or by a replica that catches up to join the core.
    Read,
}

/// The cluster under some of its faults.
struct Faulted<'a> {
    ledger: &'a Ledger,
    obstacles: Vec<&'a Obstacle>,
}

/// Some nodes, of which a core needs all but `spare`.
struct NeededNodes {
    nodes: Vec<BrokerId>,
    spare: usize,
}

impl NeededNodes {
    /// Returns `None` if there are fewer than `count` nodes.
    fn at_least(count: usize, nodes: Vec<BrokerId>) -> Option<Self> {
        let spare = nodes.len().checked_sub(count)?;
        Some(Self { nodes, spare })
    }

    fn can_spare(&self, outside: &[BrokerId]) -> bool {
        let missing = self.nodes.iter().filter(|id| outside.contains(id));
        missing.count() <= self.spare
    }
}

/// Returns whether enough nodes remain without those in `outside`, and without one end of each faulty link.
fn leaves_core(needs: &[NeededNodes], outside: &[BrokerId], links: &[(BrokerId, BrokerId)]) -> bool {
    if !needs.iter().all(|need| need.can_spare(outside)) {
        return false;
    }

    let is_inside = |id| !outside.contains(&id) && needs.iter().any(|need| need.nodes.contains(&id));
    for &(one, other) in links {
        if is_inside(one) && is_inside(other) {
            let without_one = [outside, &[one]].concat();
            let without_other = [outside, &[other]].concat();
            return leaves_core(needs, &without_one, links) || leaves_core(needs, &without_other, links);
        }
    }
    true
}

impl Faulted<'_> {
    fn links(&self) -> impl Iterator<Item = (BrokerId, BrokerId)> {
        self.obstacles.iter().flat_map(|it| &it.links).copied()
    }

    /// Returns the hosts to which this one has a faulty link.
    fn peers(&self, host: Option<BrokerId>) -> impl Iterator<Item = BrokerId> {
        self.links().filter(move |(from, _)| Some(*from) == host).map(|(_, to)| to)
    }

    fn is_impaired(&self, host: BrokerId) -> bool {
        self.obstacles.iter().any(|it| it.nodes.contains(&host))
    }

    fn is_silent(&self, node: BrokerId) -> bool {
        let is_down = self.ledger.nodes.get(node).is_some_and(|node| !node.running);
        self.obstacles.iter().any(|it| it.nodes.contains(&node) && (is_down || it.kind.pauses_node()))
    }

    fn may_reach(&self, from: BrokerId, to: BrokerId) -> bool {
        let is_cut = self.obstacles.iter().any(|it| it.is_cut && it.links.contains(&(from, to)));
        !is_cut && !self.is_silent(from) && !self.is_silent(to)
    }

    fn may_reach_majority(&self, node: BrokerId) -> bool {
        let lost = self.ledger.health.voters.iter().filter(|voter| !self.may_reach(node, **voter));
        !self.is_silent(node) && 2 * lost.count() < self.ledger.setup.controllers
    }

    /// Returns the active controller, unless it must be replaced.
    fn controller(&self) -> Option<BrokerId> {
        self.ledger.health.active_controller.map(|(id, _)| id).filter(|id| self.may_reach_majority(*id))
    }

    fn may_keep_session(&self, broker: BrokerId) -> bool {
        let Some(active) = self.controller() else { return self.may_reach_majority(broker) };
        self.may_reach(broker, active)
    }

    fn is_delayed(&self, node: BrokerId, key: ApiKey) -> bool {
        self.obstacles.iter().any(|it| it.delayed_api == Some(key) && it.nodes == [node])
    }

    /// Returns whether a fault keeps from the leader the metadata that it needs to commit with this replica: the leader
    /// epoch, the assignment and, for a replica that has to join the ISR, its active registration (KIP-841, KIP-903).
    fn is_hidden_from(&self, leader: BrokerId, replica: BrokerId, tp: TopicPartition, state: &PartitionImage) -> bool {
        if !self.is_delayed(leader, api::METADATA_FETCH) {
            return false;
        }
        let view = self.ledger.metadata.image_of(leader);
        let [known, current] =
            [view, &self.ledger.metadata.image].map(|image| image.broker(replica).map(|it| it.epoch));
        let may_be_in_sync = state.isr.contains(&replica) || view.is_active(replica) && known == current;
        let is_assigned = |it: &PartitionImage| it.leader_epoch == state.leader_epoch && it.replicas.contains(&replica);
        !(may_be_in_sync && view.partition(tp).is_some_and(is_assigned))
    }

    /// Returns whether a partition has a core for a purpose.
    fn has_core(&self, tp: TopicPartition, state: &PartitionImage, purpose: Purpose) -> bool {
        if self.ledger.guarantees.is_exposed(tp) {
            return false;
        }
        // A replica that is slow but keeps up stays in the ISR, and delays every commit.
        let leader = self.leader(state);
        if self.obstacles.iter().any(|obstacle| obstacle.slows_replication(leader, &state.isr)) {
            return false;
        }
        if self.waits_for_stalled_sync(tp, state) {
            runtime::mark!("a commit waits for a stalled sync of the leader");
            return false;
        }
        let outside = self.nodes_outside_core(state);
        if self.is_isr_change_blocked(state, &outside) {
            return false;
        }

        let Some(voters) = self.needed_voters() else { return false };
        let may_catch_up = purpose == Purpose::Read && !self.ledger.metadata.is_throttled();
        let Some(replicas) = self.needed_replicas(tp, state, may_catch_up) else { return false };
        let Some(candidates) = self.needed_candidates(tp, state) else { return false };
        let mut needs = vec![voters, replicas, candidates];
        if purpose == Purpose::Read {
            let Some(sources) = self.needed_repair_sources(tp, state) else { return false };
            needs.extend(sources);
        }
        let links = Vec::from_iter(self.links());
        leaves_core(&needs, &outside, &links)
    }

    /// Returns the leader of a partition, unless it must be replaced.
    fn leader(&self, state: &PartitionImage) -> Option<BrokerId> {
        state.leader.filter(|id| self.may_keep_session(*id))
    }

    /// Returns whether a leader that keeps its role must sync its log before it commits, and its syncs stall. A follower
    /// whose syncs stall is no such reason, because it leaves the ISR.
    fn waits_for_stalled_sync(&self, tp: TopicPartition, state: &PartitionImage) -> bool {
        let Some(leader) = self.leader(state) else { return false };
        if !self.obstacles.iter().any(|it| it.kind == FaultKind::DiskStall && it.nodes.contains(&leader)) {
            return false;
        }

        let machines = self.ledger.machines();
        let flush_intervals = self.ledger.configs().recent_topic_values(leader, tp.topic_id, FLUSH_MESSAGES);
        let written = self.ledger.nodes.replica(leader, tp).map_or(0, |replica| replica.log_end_offset.0);
        let forces_flushes = flush_intervals.iter().any(|count| *count <= written.unsigned_abs());
        forces_flushes || machines.must_sync(&state.isr) || machines.may_sync_for_move(leader, tp)
    }

    fn has_faulty_link(&self, from: Option<BrokerId>, to: BrokerId) -> bool {
        self.peers(from).any(|peer| peer == to)
    }

    /// Returns the nodes that are impaired, or have a faulty link to a controller or a leader that keeps its role.
    fn nodes_outside_core(&self, state: &PartitionImage) -> Vec<BrokerId> {
        let controller = self.controller();
        let mut outside = Vec::from_iter(self.peers(controller));
        for obstacle in &self.obstacles {
            outside.extend(&obstacle.nodes);
        }
        for peer in self.peers(self.leader(state)) {
            if Some(peer) != controller && state.replicas.contains(&peer) {
                outside.push(peer);
            }
        }
        outside
    }

    /// Returns whether the ISR may have to change while the leader's requests for that are delayed. A leader must not
    /// change it alone (KIP-497).
    fn is_isr_change_blocked(&self, state: &PartitionImage, outside: &[BrokerId]) -> bool {
        let Some(leader) = self.leader(state) else { return false };
        if !self.is_delayed(leader, api::ALTER_PARTITION) {
            return false;
        }
        let mut followers = state.replicas.iter().filter(|id| **id != leader);
        followers.any(|id| !state.isr.contains(id) || outside.contains(id) || self.has_faulty_link(Some(leader), *id))
    }

    /// Returns the voters from which a majority must come, or `None` if they are too few.
    fn needed_voters(&self) -> Option<NeededNodes> {
        let quorum = &self.ledger.quorum;
        let voters = &self.ledger.health.voters;
        let mut nodes = Vec::from_iter(voters.iter().copied());
        // To catch up, a voter may need all the others.
        if !self.obstacles.is_empty() {
            nodes.retain(|id| !quorum.catching_up.contains(id) && !quorum.leaving_voters().contains(id));
        }

        let minority = self.ledger.setup.controllers.saturating_sub(1) / 2;
        let spare = minority.checked_sub(voters.len() - nodes.len())?;
        Some(NeededNodes { nodes, spare })
    }

    /// Returns the replicas from which `min.insync.replicas` must come, or `None` if they are too few.
    fn needed_replicas(&self, tp: TopicPartition, state: &PartitionImage, may_catch_up: bool) -> Option<NeededNodes> {
        let ledger = self.ledger;
        let leader = self.leader(state);
        let mut replicas = Vec::new();
        for &replica in &state.replicas[..] {
            // To catch up, a corrupt replica may need all the others.
            let can_catch_up = self.obstacles.is_empty() || !ledger.corruption.is_corrupt(replica, tp);
            let can_be_in_sync = state.isr.contains(&replica) || may_catch_up && can_catch_up;
            let is_hidden = leader.is_some_and(|leader| self.is_hidden_from(leader, replica, tp, state));
            if can_be_in_sync && !is_hidden {
                replicas.push(replica);
            }
        }

        let configured = ledger.replication().effective_min_isr(tp);
        let reported = ledger.min_isr.reported(tp).unwrap_or(1);
        NeededNodes::at_least(configured.max(reported), replicas)
    }

    /// Returns the replicas that an election needs, or `None` if it waits for an operator.
    fn needed_candidates(&self, tp: TopicPartition, state: &PartitionImage) -> Option<NeededNodes> {
        let electable = [&state.isr[..], &state.elr[..]].concat();
        if !electable.is_empty() {
            return NeededNodes::at_least(1, electable);
        }

        if self.ledger.replication().disables_unclean_recovery(tp) {
            return None;
        }
        // Without an ISR and an ELR, the election compares the logs of all replicas (KIP-966).
        Some(NeededNodes { nodes: state.replicas.to_vec(), spare: 0 })
    }

    /// Returns the replicas that can replace each corrupt batch of the leader, or `None` if a batch has no such replica.
    fn needed_repair_sources(&self, tp: TopicPartition, state: &PartitionImage) -> Option<Vec<NeededNodes>> {
        let Some(leader) = self.leader(state).filter(|_| !self.obstacles.is_empty()) else { return Some(Vec::new()) };
        let sources = self.ledger.replication().repair_sources(leader, tp);
        sources.into_iter().map(|replicas| NeededNodes::at_least(1, replicas)).collect()
    }

    fn status(&self, tp: TopicPartition, client: BrokerId) -> CoreStatus {
        let metadata = &self.ledger.metadata;
        let Some(state) = metadata.image.partition(tp) else { return CoreStatus::Missing };
        let leader = self.leader(state);
        if self.is_impaired(client) || self.has_faulty_link(leader, client) {
            return CoreStatus::Missing;
        }

        let mut all_know_leader = true;
        for (broker, _) in metadata.image.brokers() {
            let may_be_stale = self.is_impaired(broker) || self.peers(Some(broker)).next().is_some();
            if !may_be_stale || !self.may_reach(client, broker) {
                continue;
            }
            // A client asks only the brokers that its metadata lists, and so may never leave one that omits the leader.
            let image = metadata.image_of(broker);
            let Some(known) = image.partition(tp) else { return CoreStatus::Missing };
            if leader.is_some_and(|leader| !image.is_active(leader)) {
                return CoreStatus::Missing;
            }
            all_know_leader &= known.leader == state.leader;
        }

        let can_append = self.has_core(tp, state, Purpose::Append);
        if all_know_leader && can_append {
            CoreStatus::Ready
        } else if can_append || self.has_core(tp, state, Purpose::Read) {
            CoreStatus::CatchingUp
        } else {
            CoreStatus::Missing
        }
    }

    /// Returns whether every partition has a core, and no client has to wait for a host that stays slow or out of
    /// reach: a consumer may read from any member of an ISR, and a transaction or a share group spans the leaders.
    fn serves_all(&self, spans_leaders: bool) -> bool {
        if self.obstacles.iter().any(|obstacle| self.delays_clients(obstacle, spans_leaders)) {
            return false;
        }
        let mut partitions = self.ledger.metadata.image.partitions();
        partitions.all(|(tp, state)| {
            self.status(tp, BrokerId::NONE) != CoreStatus::Missing && self.has_core(tp, state, Purpose::Read)
        })
    }

    fn delays_clients(&self, obstacle: &Obstacle, spans_leaders: bool) -> bool {
        for &(from, to) in &obstacle.links {
            let is_link_needed = if obstacle.is_cut {
                let cuts_off_client = from.0 >= FIRST_CLIENT && self.stays_active(to);
                cuts_off_client || spans_leaders && self.stays_leader(from) && self.stays_leader(to)
            } else {
                self.is_needed(from) && self.is_needed(to)
            };
            if is_link_needed {
                return true;
            }
        }

        runtime::mark!(
            obstacle.kind == FaultKind::Restart && self.controller().is_some_and(|active| obstacle.nodes == [active]),
            "a restarted controller is active before its pause has ended"
        );
        let gives_up_partitions = obstacle.kind.effects().disk.takes_directory_offline();
        !gives_up_partitions && obstacle.nodes.iter().any(|node| self.is_needed(*node))
    }

    fn stays_active(&self, broker: BrokerId) -> bool {
        self.may_keep_session(broker) && self.ledger.metadata.image.is_active(broker)
    }

    fn stays_leader(&self, broker: BrokerId) -> bool {
        let mut partitions = self.ledger.metadata.image.partitions();
        self.may_keep_session(broker) && partitions.any(|(_, state)| state.leader == Some(broker))
    }

    /// Returns whether a host is a client, or a node that keeps its role.
    fn is_needed(&self, host: BrokerId) -> bool {
        host.0 >= FIRST_CLIENT || self.stays_active(host) || self.controller() == Some(host)
    }

    fn lasting_faults(&self) -> LastingFaults {
        let mut ids = Vec::new();
        let mut last_began_at = None;
        for obstacle in &self.obstacles {
            let Some(id) = obstacle.id else { continue };
            ids.push(id);
            if !obstacle.nodes.is_empty() || !obstacle.links.is_empty() {
                last_began_at = last_began_at.max(Some(obstacle.began_at));
            }
        }
        let Some(since) = last_began_at else { return LastingFaults::default() };

        let mut healthy_brokers = Vec::new();
        for (broker, _) in self.ledger.metadata.image.brokers() {
            if !self.is_impaired(broker) && !self.has_faulty_link(self.controller(), broker) {
                healthy_brokers.push(broker);
            }
        }
        LastingFaults { ids, since, healthy_brokers }
    }
}

impl Availability<'_> {
    /// Returns how soon a partition can serve a client at the time `at`. A fault counts for [`BACKOFF`] after its end.
    pub fn core_status(self, tp: TopicPartition, client: BrokerId, at: SimTime) -> CoreStatus {
        let obstacles = self.ledger.faults.obstacles().iter().filter(|it| at <= it.ended_at + BACKOFF).collect();
        Faulted { ledger: self.ledger, obstacles }.status(tp, client)
    }

    /// Chooses a core that serves all clients, and returns as many of the `candidates` as it can that do not touch it.
    pub fn faults_outside_core(self, candidates: &[u32], spans_leaders: bool) -> LastingFaults {
        let mut lost_nodes = Vec::new();
        let mut optional = Vec::new();
        for obstacle in self.ledger.faults.obstacles() {
            match obstacle.id {
                None => lost_nodes.push(obstacle),
                Some(id) if candidates.contains(&id) => optional.push(obstacle),
                Some(_) => {}
            }
        }

        let mut faulted = Faulted { ledger: self.ledger, obstacles: lost_nodes };
        // The faults of one step stay together, because only all of its cuts may take a role from a node.
        for step in optional.chunk_by(|one, next| one.kind == next.kind && one.began_at == next.began_at) {
            let kept = faulted.obstacles.len();
            faulted.obstacles.extend(step);
            if !faulted.serves_all(spans_leaders) {
                faulted.obstacles.truncate(kept);
            }
        }
        faulted.lasting_faults()
    }
}

#[cfg(test)]
mod tests {
    use super::{CoreStatus::*, *};
    use crate::{
        event::{ClusterEvent, Impairment, observed::AnyEvent},
        invariants::fixture::{Fixture, activated, elected, in_sync, orders, register},
    };
    use Impairment::{Cut, Delay, Link, Messages, Nodes};
    use metadata::record::{ConfigResource, Record};
    use protocol::ids::Offset;
    use storage::event::AppendOrigin;

    /// Broker 1 leads three replicas, of which two must be in sync. 101 is the active one of three controllers.
    fn under(faults: &[Impairment]) -> Fixture {
        let mut fixture = Fixture::default().cluster().high_watermark(1, 0, 0, &[1, 2, 3], &[1, 2, 3]);
        fixture.ledger.health.configure(&scenario::Scenario::default());
        fixture.ledger.health.voters = [101, 102, 103].map(BrokerId).into();
        let fixture = fixture.observe(101, AnyEvent::Controller(&activated(1)));
        (1..).zip(faults.iter().cloned()).fold(fixture, |fixture, (id, impairs)| {
            fixture.inject(ClusterEvent::FaultBegan { id, kind: FaultKind::Loss, what: String::new(), impairs })
        })
    }

    fn status(fixture: Fixture) -> CoreStatus {
        fixture.ledger.availability().core_status(orders(), BrokerId(FIRST_CLIENT), fixture.ledger.now)
    }

    fn cut(node: i32, others: &[i32]) -> Impairment {
        Cut(vec![node], others.iter().map(|other| (node, *other)).collect())
    }

    #[test]
    fn core_needs_majority_and_min_isr_with_links_to_nodes_that_keep_their_roles() {
        let cases = [
            (vec![Nodes(vec![1, 101, 4, FIRST_CLIENT + 1])], Ready),
            (vec![Nodes(vec![1, 2])], Missing),
            (vec![Nodes(vec![102, 103])], Missing),
            (vec![Nodes(vec![FIRST_CLIENT])], Missing),
            (vec![Link(1, 2), Link(3, 2)], Ready),
            (vec![Link(1, 2), Nodes(vec![3])], Missing),
            (vec![cut(1, &[2, 3])], Missing),
            (vec![cut(1, &[2, 3, 101])], Ready),
            (vec![cut(1, &[FIRST_CLIENT])], Missing),
            (vec![cut(2, &[FIRST_CLIENT])], Ready),
            (vec![cut(101, &[1, 2, 3])], Missing),
            (vec![cut(101, &[1, 2, 3, 102, 103])], Ready),
            (vec![cut(101, &[102, 103]), Delay(102, 103, 2)], Ready),
            (vec![cut(101, &[102, 103]), Delay(102, 103, 900)], Missing),
            (vec![Messages(1, api::ALTER_PARTITION)], Ready),
            (vec![Messages(1, api::ALTER_PARTITION), Link(1, 3)], Missing),
        ];
        for (faults, expected) in cases {
            assert_eq!(status(under(&faults)), expected, "{faults:?}");
        }
    }

    #[test]
    fn core_waits_for_replica_outside_isr_and_needs_one_to_elect() {
        assert_eq!(status(under(&[Nodes(vec![2])]).record(in_sync(&[1, 2]))), CatchingUp);
        assert_eq!(status(under(&[Nodes(vec![1])]).record(in_sync(&[1]))), Missing);
    }

    #[test]
    fn core_needs_intact_copy_of_corrupt_batch_only_to_read_it() {
        // The leader's only batch is corrupt, and broker 2 is cut off.
        let corrupt = |with_batch: &[i32], isr: &[i32]| {
            let mut fixture = under(&[cut(2, &[1, 3, 101, 102, 103])]).record(in_sync(isr));
            for broker in with_batch {
                let origin = if *broker == 1 { AppendOrigin::Leader } else { AppendOrigin::Follower };
                fixture = fixture.append(*broker, 0, 0, 7, origin);
            }
            fixture.inject(ClusterEvent::Corrupted { broker: 1, partition: orders(), offset: Offset(0) })
        };
        let can_last = |fixture: Fixture| fixture.ledger.availability().faults_outside_core(&[1], false).ids == [1];

        assert_eq!(status(corrupt(&[1, 2, 3], &[1, 2])), CatchingUp);
        assert_eq!(status(corrupt(&[1, 2], &[1, 2])), Missing, "broker 3 cannot catch up");
        assert_eq!(status(corrupt(&[1, 2], &[1, 2, 3])), Ready, "an append reads no old batch");
        assert!(can_last(corrupt(&[1, 2, 3], &[1, 2, 3])));
        assert!(!can_last(corrupt(&[1, 2], &[1, 2, 3])), "a consumer cannot read the batch");
    }

    #[test]
    fn core_has_only_replicas_that_leader_knows_while_its_metadata_is_delayed() {
        let stale = |node, key| {
            let mut fixture = under(&[Messages(node, key)]);
            let applied = fixture.ledger.metadata.image.offset();
            fixture.ledger.metadata.broker_reached(BrokerId(node), applied);
            fixture
        };
        let in_new_epoch = |fixture: Fixture| status(fixture.record(elected(1, None)).record(in_sync(&[1, 2, 3])));
        assert_eq!(in_new_epoch(stale(1, api::METADATA_FETCH)), Missing);
        assert_eq!(in_new_epoch(stale(2, api::METADATA_FETCH)), Ready, "only a follower is stale");
        assert_eq!(in_new_epoch(stale(1, api::FETCH)), Ready, "no fault explains the stale metadata");
        assert_eq!(status(stale(1, api::METADATA_FETCH)), Ready);
        let shrunk = || stale(1, api::METADATA_FETCH).record(in_sync(&[1, 2]));
        assert_eq!(status(shrunk()), CatchingUp);
        let mut restart = register(3);
        if let Record::RegisterBroker { incarnation_id, .. } = &mut restart {
            incarnation_id.0 = uuid::Uuid::from_u128(33);
        }
        assert_eq!(status(shrunk().record(restart)), Missing, "the follower has a new broker epoch");
    }

    #[test]
    fn core_is_missing_only_when_commit_needs_stalled_sync_of_leader() {
        let stalled = |node, machines: &[&str]| {
            let kind = FaultKind::DiskStall;
            let stall = ClusterEvent::FaultBegan { id: 1, kind, what: String::new(), impairs: Nodes(vec![node]) };
            under(&[]).on_machines(machines).inject(stall)
        };
        assert_eq!(status(stalled(1, &["a", "a", "a"])), Missing);
        assert_eq!(status(stalled(2, &["a", "a", "a"])), Ready, "a follower leaves the ISR");
        assert_eq!(status(stalled(1, &["a", "a", "b"])), Ready, "a commit needs no sync");

        let with_one_record = |flush_messages: &str| {
            let resource = ConfigResource::Topic("orders".into());
            let config = Record::Config { resource, name: "flush.messages".into(), value: Some(flush_messages.into()) };
            stalled(1, &["a", "a", "b"]).record(config).append(1, 0, 0, 9, AppendOrigin::Leader)
        };
        assert_eq!(status(with_one_record("1")), Missing);
        assert_eq!(status(with_one_record("2")), Ready, "no flush is due yet");
    }

    #[test]
    fn core_does_not_count_voter_that_is_catching_up() {
        let mut fixture = under(&[Nodes(vec![102])]);
        fixture.ledger.quorum.catching_up = [BrokerId(103)].into();
        assert_eq!(status(fixture), Missing);
    }

    #[test]
    fn only_faults_outside_core_stay() {
        let faults = [Nodes(vec![2]), cut(101, &[102, 103]), Link(102, 103), Delay(1, 2, 2), cut(3, &[1, 2])];
        let ledger = under(&faults).ledger;
        assert_eq!(ledger.availability().faults_outside_core(&[1, 2, 3, 4, 5], false).ids, [2, 4, 5]);
        assert_eq!(ledger.availability().faults_outside_core(&[1, 4], false), LastingFaults::default());
    }
}
