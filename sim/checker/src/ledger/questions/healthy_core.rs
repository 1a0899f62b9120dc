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
//! - Its ISR has to change, and a fault delays the leader's request for that.
//! - A member of its ISR has a slow disk or link. That member stays in the ISR, and delays every commit.
//! - A faulty broker gives the client metadata without the partition or its leader. The client may keep asking that
//!   broker.
//!
//! A short delay on a link is no fault: up to a twentieth of the shortest timeout by which nodes detect failures.

use crate::{
    event::FIRST_CLIENT,
    ledger::{Availability, BACKOFF, Ledger, faults::Obstacle},
    time::SimTime,
};
use metadata::{config::RecoveryStrategy, image::PartitionImage};
use protocol::{
    api::{self, ApiKey},
    ids::{BrokerId, TopicPartition},
};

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

/// The cluster under some of its faults.
struct Faulted<'a> {
    ledger: &'a Ledger,
    obstacles: Vec<&'a Obstacle>,
}

/// Returns whether the nodes in `outside` and one end of each link leave a core. Each set can spare so many nodes.
fn leaves_core(sets: &[(&[BrokerId], usize)], outside: &[BrokerId], links: &[(BrokerId, BrokerId)]) -> bool {
    let is_inside = |id: &BrokerId| !outside.contains(id) && sets.iter().any(|(set, _)| set.contains(id));
    sets.iter().all(|(set, spare)| set.iter().filter(|id| outside.contains(id)).count() <= *spare)
        && (links.iter().find(|(one, other)| is_inside(one) && is_inside(other))).is_none_or(|(one, other)| {
            [one, other].iter().any(|id| leaves_core(sets, &[outside, &[**id]].concat(), links))
        })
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
        self.controller().map_or_else(|| self.may_reach_majority(broker), |active| self.may_reach(broker, active))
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

    /// Returns whether a partition has a core. With `may_catch_up`, replicas outside the ISR can belong to it.
    fn has_core(&self, tp: TopicPartition, state: &PartitionImage, may_catch_up: bool) -> bool {
        let ledger = self.ledger;
        let controller = self.controller();
        let leader = state.leader.filter(|id| self.may_keep_session(*id));
        let mut outside: Vec<_> = self.obstacles.iter().flat_map(|it| &it.nodes).copied().collect();
        outside.extend(self.peers(controller));
        outside.extend(self.peers(leader).filter(|id| Some(*id) != controller && state.replicas.contains(id)));
        // To catch up, a voter may need all the others, and so may a corrupt replica.
        let is_whole = self.obstacles.is_empty();
        let votes = |id: &BrokerId| {
            is_whole || !ledger.quorum.catching_up.contains(id) && !ledger.quorum.leaving_voters().contains(id)
        };
        let voters: Vec<_> = ledger.health.voters.iter().copied().filter(votes).collect();
        let minority = ledger.setup.controllers.saturating_sub(1) / 2;
        let counts = |id: &BrokerId| {
            state.isr.contains(id) || may_catch_up && (is_whole || !ledger.corruption.is_corrupt(*id, tp))
        };
        let is_known = |id: &BrokerId| leader.is_none_or(|leader| !self.is_hidden_from(leader, *id, tp, state));
        let replicas: Vec<_> = state.replicas.iter().copied().filter(counts).filter(is_known).collect();
        let min_isr = ledger.replication().effective_min_isr(tp).max(ledger.min_isr.reported(tp).unwrap_or(1));
        let spare_voters = minority.checked_sub(ledger.health.voters.len() - voters.len());
        let Some((spare_voters, spare)) = spare_voters.zip(replicas.len().checked_sub(min_isr)) else { return false };
        // Without an ISR and an ELR, the election compares the logs of all replicas (KIP-966).
        let electable = [&state.isr[..], &state.elr[..]].concat();
        let candidates = electable.len().checked_sub(1).map_or((&state.replicas[..], 0), |it| (&electable[..], it));
        let needs_operator = electable.is_empty()
            && ledger
                .replication()
                .election_configs(tp)
                .any(|config| config.unclean_recovery_strategy == RecoveryStrategy::None);
        // A leader must not change an ISR alone (KIP-497).
        let is_frozen = leader.is_some_and(|id| self.is_delayed(id, api::ALTER_PARTITION));
        let stays = |id: &BrokerId| {
            Some(*id) == leader
                || state.isr.contains(id) && !outside.contains(id) && self.peers(leader).all(|it| it != *id)
        };
        let sets = [(&voters[..], spare_voters), (&replicas[..], spare), candidates];
        // A replica that is slow but keeps up stays in the ISR, and delays every commit.
        let is_slowed = self.obstacles.iter().any(|obstacle| obstacle.slows_replication(leader, &state.isr));
        !ledger.guarantees.is_exposed(tp)
            && !needs_operator
            && !is_slowed
            && (!is_frozen || state.replicas.iter().all(stays))
            && leaves_core(&sets, &outside, &Vec::from_iter(self.links()))
    }

    fn status(&self, tp: TopicPartition, client: BrokerId) -> CoreStatus {
        let ledger = self.ledger;
        let Some(state) = ledger.metadata.image.partition(tp) else { return CoreStatus::Missing };
        let leader = state.leader.filter(|id| self.may_keep_session(*id));
        // The metadata of the brokers that may get no updates, but answer this client.
        let views = || {
            let brokers = ledger.metadata.image.brokers().map(|(id, _)| id).filter(|id| self.may_reach(client, *id));
            let faulty = brokers.filter(|id| self.is_impaired(*id) || self.peers(Some(*id)).next().is_some());
            faulty.map(|id| ledger.metadata.image_of(id))
        };
        // A client asks only the brokers that its metadata lists, and so may never leave one that omits the leader.
        let is_misled =
            views().any(|view| view.partition(tp).is_none() || leader.is_some_and(|id| !view.is_active(id)));
        let is_current = views().all(|view| view.partition(tp).is_some_and(|it| it.leader == state.leader));
        if self.is_impaired(client) || is_misled || self.peers(leader).any(|id| id == client) {
            CoreStatus::Missing
        } else if is_current && self.has_core(tp, state, false) {
            CoreStatus::Ready
        } else if self.has_core(tp, state, !ledger.metadata.is_throttled()) {
            CoreStatus::CatchingUp
        } else {
            CoreStatus::Missing
        }
    }

    /// Returns whether every partition has a core, and no client has to wait for a host that stays slow or out of
    /// reach: a consumer may read from any member of an ISR, and a transaction or a share group spans the leaders.
    fn serves_all(&self, spans_leaders: bool) -> bool {
        let partitions = || self.ledger.metadata.image.partitions();
        let is_client = |id: &BrokerId| id.0 >= FIRST_CLIENT;
        let leads = |id: &BrokerId| self.may_keep_session(*id) && partitions().any(|(_, it)| it.leader == Some(*id));
        let serves = |id: &BrokerId| self.may_keep_session(*id) && self.ledger.metadata.image.is_active(*id);
        let is_needed = |id: &BrokerId| is_client(id) || serves(id) || self.controller() == Some(*id);
        let delays = |it: &&Obstacle| {
            let matters = |(one, other): &(BrokerId, BrokerId)| match it.is_cut {
                true => is_client(one) && serves(other) || spans_leaders && leads(one) && leads(other),
                false => is_needed(one) && is_needed(other),
            };
            let gives_up_partitions = it.kind.effects().disk.takes_directory_offline();
            it.links.iter().any(matters) || !gives_up_partitions && it.nodes.iter().any(is_needed)
        };
        !self.obstacles.iter().any(delays)
            && partitions().all(|(tp, _)| self.status(tp, BrokerId::NONE) != CoreStatus::Missing)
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
        let ledger = self.ledger;
        let all = ledger.faults.obstacles().iter().filter(|it| it.id.is_none_or(|id| candidates.contains(&id)));
        let (lost, rest): (Vec<_>, Vec<_>) = all.partition(|it| it.id.is_none());
        let mut faulted = Faulted { ledger, obstacles: lost };
        // The faults of one step stay together, because only all of its cuts may take a role from a node.
        for step in rest.chunk_by(|one, next| (one.kind, one.began_at) == (next.kind, next.began_at)) {
            let before = faulted.obstacles.len();
            faulted.obstacles.extend(step);
            if !faulted.serves_all(spans_leaders) {
                faulted.obstacles.truncate(before);
            }
        }
        let kept = || faulted.obstacles.iter().filter(|it| it.id.is_some());
        let since = kept().filter(|it| !it.nodes.is_empty() || !it.links.is_empty()).map(|it| it.began_at).max();
        let is_healthy =
            |id: &BrokerId| !faulted.is_impaired(*id) && faulted.peers(faulted.controller()).all(|it| it != *id);
        let healthy_brokers = ledger.metadata.image.brokers().map(|(id, _)| id).filter(is_healthy).collect();
        since
            .map(|since| LastingFaults { ids: kept().filter_map(|it| it.id).collect(), since, healthy_brokers })
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::{CoreStatus::*, *};
    use crate::{
        event::{ClusterEvent, Impairment, observed::AnyEvent},
        invariants::fixture::{Fixture, elected, in_sync, orders, register},
    };
    use Impairment::{Cut, Delay, Link, Messages, Nodes};
    use metadata::{event::ControllerEvent, record::Record};
    use scenario::fault::FaultKind;

    /// Broker 1 leads three replicas, of which two must be in sync. 101 is the active one of three controllers.
    fn under(faults: &[Impairment]) -> Fixture {
        let mut fixture = Fixture::default().cluster().high_watermark(1, 0, 0, &[1, 2, 3], &[1, 2, 3]);
        fixture.ledger.health.configure(&scenario::Scenario::default());
        fixture.ledger.health.voters = [101, 102, 103].map(BrokerId).into();
        let fixture = fixture.observe(101, AnyEvent::Controller(&ControllerEvent::Activated { term: 1 }));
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
