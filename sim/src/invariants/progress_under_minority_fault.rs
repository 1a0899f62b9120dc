//! Pure. No. 75: while a partition and the controller quorum can spare the nodes that are impaired, every producer with acks=all
//! goes on being acknowledged by that partition, with no gap above ten seconds.
//!
//! Each producer is judged at each partition by itself: what other partitions acknowledge, or what this one acknowledges to
//! others, is no progress. What excuses a partition, and why it must:
//!
//! - More of its replicas, or more controllers, are impaired than it can spare. Impaired is a node under a fault, and one end of
//!   each link that is bad, whichever.
//! - A replica outside the in-sync set counts as impaired for as long as catching up may take ([`CATCHES_UP`]), and while
//!   replication is throttled. One that stays outside for longer is no excuse.
//! - Its leader is under a fault that leaves it its session ([`KEEPS_SESSION`]): the controllers hear of it, and elect no other.
//!   Kafka's do neither.
//! - A controller that catches up after it lost its disk, or after the voters changed, counts as impaired while any fault lasts: it
//!   may need every other voter for that.
//! - The producer itself is under a fault.
//! - Its leader's process ended a moment ago ([`RETRIES`]): a client that failed often waits before it connects, and again before it
//!   sends, as Kafka's do. A leader that lives for less than that may never hear of it.
//! - One that has led it is cut off and does not know that it was replaced: it tells clients that it leads, and who believes it
//!   waits for a request timeout each time. Kafka's do so too.
//! - Nobody is known to hold all that is committed, and a replica that may go further than the others is away: it is waited for
//!   (KIP-966, "Unclean recovery").
//! - A fault holds back its leader's AlterPartition request or the response, while a follower is impaired or outside the ISR. The
//!   leader must not change the ISR by itself (KIP-497). To hand the partition over it would need a request to the same controller,
//!   and the controller cannot see the stall because heartbeats arrive. Kafka stalls too. A real network cannot delay one API
//!   on every new connection, and the leader reconnects when a request times out; a leader that loses all requests is fenced.

use super::Invariant;
use crate::{
    event::{ClientEvent, Impairs, Tag, WorldEvent},
    ledger::Ledger,
    observed::{Fact, Kinds, Observed},
};
use broker::event::ReplicaEvent;
use metadata::{
    image::PartitionImage,
    record::{ConfigResource, Record},
};
use protocol::ids::{BrokerId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

const SECOND: u64 = 1_000_000_000;
/// The longest time without an acknowledgement, in nanoseconds, where leaders count on a silent follower for no longer than
/// [`LAG`]. Where they do for longer, what they write waits for longer.
const GAP: u64 = 10 * SECOND;
const LAG: u64 = 5 * SECOND;
/// How long a replica may take to be in sync again, in nanoseconds, once no fault hinders it or its leader.
const CATCHES_UP: u64 = 15 * SECOND;
/// The longest that a client waits before it sends a record again, in nanoseconds: `reconnect.backoff.max.ms` and
/// `retry.backoff.max.ms`, each with its jitter.
const RETRIES: u64 = 5 * SECOND / 2;
/// A request for another in-sync set is unanswered after so many nanoseconds.
const UNANSWERED: u64 = SECOND;
/// How often excuses are looked at, in nanoseconds.
const LOOKS_EVERY: u64 = SECOND / 4;

/// Faults under which a leader may serve nobody while its heartbeats arrive.
const KEEPS_SESSION: [&str; 2] = ["client-cut", "data-cut"];

/// Faults under which a node says nothing to any client.
const UNHEARD: [&str; 2] = ["isolate", "pause"];

/// A producer at a partition.
type Flow = (TopicPartition, u32);

/// See the module.
#[derive(Default)]
pub struct ProgressUnderMinorityFault {
    faults: BTreeMap<u32, (&'static str, Impairs)>,
    /// Who has said something as a controller.
    controllers: BTreeSet<BrokerId>,
    /// The records that were sent and have no result, with when they were handed over.
    waiting: BTreeMap<Flow, BTreeMap<Tag, u64>>,
    /// The machine of each producer.
    machines: BTreeMap<u32, BrokerId>,
    /// The last instant at which each made progress, or was owed none.
    excused_at: BTreeMap<Flow, u64>,
    /// When the first of the records was handed over that came to nothing since, and when the last of them did: to give up a
    /// record is no progress.
    failing: BTreeMap<Flow, (u64, u64)>,
    /// Since when a replica is outside the in-sync set.
    outside: BTreeMap<(TopicPartition, BrokerId), u64>,
    /// When a node was last under a fault.
    hindered: BTreeMap<BrokerId, u64>,
    /// When a node's process ended last.
    ended: BTreeMap<BrokerId, u64>,
    /// Since when a leader waits for the answer to its request for another in-sync set.
    unanswered: BTreeMap<TopicPartition, (BrokerId, u64)>,
    looks_at: u64,
    healed: bool,
    /// How much longer than [`LAG`] a leader counts on a silent follower.
    longer: u64,
}

/// What is impaired at one moment.
struct Impaired {
    nodes: BTreeSet<BrokerId>,
    links: Vec<(BrokerId, BrokerId)>,
}

/// What one partition needs: so many of these sets may be left out.
struct Needs<'a> {
    sets: [(&'a BTreeSet<BrokerId>, usize); 2],
}

impl Needs<'_> {
    /// Whether all that is wrong is out of the way once some nodes are left out, which can be spared.
    fn can_spare(&self, left_out: &BTreeSet<BrokerId>, links: &[(BrokerId, BrokerId)]) -> bool {
        if self.sets.iter().any(|(set, spare)| left_out.intersection(set).count() > *spare) {
            return false;
        }
        let needs = |node: &BrokerId| self.sets.iter().any(|(set, _)| set.contains(node));
        let is_wrong = |(one, other): &&(BrokerId, BrokerId)| {
            !left_out.contains(one) && !left_out.contains(other) && needs(one) && needs(other)
        };
        let Some((one, other)) = links.iter().find(is_wrong) else { return true };
        [one, other].into_iter().any(|node| {
            let mut left_out = left_out.clone();
            left_out.insert(*node);
            self.can_spare(&left_out, links)
        })
    }
}

impl ProgressUnderMinorityFault {
    fn impaired(&self) -> Impaired {
        let mut impaired = Impaired { nodes: BTreeSet::new(), links: Vec::new() };
        for (_, impairs) in self.faults.values() {
            match impairs {
                Impairs::Nodes(nodes) => impaired.nodes.extend(nodes.iter().copied().map(BrokerId)),
                Impairs::Link(one, other) => impaired.links.push((BrokerId(*one), BrokerId(*other))),
            }
        }
        impaired
    }

    /// Whether a partition need not go on now.
    fn is_excused(&self, ledger: &Ledger, of: TopicPartition, impaired: &Impaired, now: u64) -> bool {
        // What a topic had goes with it.
        let Some(state) = ledger.image.partition(of) else { return true };
        let replicas: BTreeSet<BrokerId> =
            state.replicas.iter().filter(|id| !state.adding_replicas.contains(id)).copied().collect();
        let catches_up = |id: &&BrokerId| !state.isr.contains(id) && self.may_catch_up(ledger, of, state, **id, now);
        let left_out = impaired.nodes.iter().chain(replicas.iter().filter(catches_up)).copied().collect();
        let votes = |id: &BrokerId| self.faults.is_empty() || !ledger.catching_up.contains(id);
        let voting: BTreeSet<BrokerId> = self.controllers.iter().copied().filter(votes).collect();
        let minority = ledger.controllers.saturating_sub(1) / 2;
        let Some(spare_voters) = minority.checked_sub(self.controllers.len() - voting.len()) else { return true };
        let needs =
            Needs { sets: [(&replicas, replicas.len().saturating_sub(min_isr(ledger, of))), (&voting, spare_voters)] };
        let has_just_begun = state.leader.and_then(|id| self.ended.get(&id)).is_some_and(|at| now <= at + RETRIES);
        !needs.can_spare(&left_out, &impaired.links)
            || waits_for_others(ledger, state)
            || has_just_begun
            || self.leads_on(of, state, now)
            || self.has_rival(ledger, of, state, now)
    }

    /// Whether a replica that is not in sync may still be on its way.
    fn may_catch_up(
        &self,
        ledger: &Ledger,
        of: TopicPartition,
        state: &PartitionImage,
        id: BrokerId,
        now: u64,
    ) -> bool {
        let hindered = [Some(id), state.leader].into_iter().flatten().filter_map(|id| self.hindered.get(&id));
        let since = hindered.chain(self.outside.get(&(of, id))).max();
        since.is_none_or(|since| now <= since + CATCHES_UP) || is_throttled(ledger)
    }

    /// Whether a replica that a fault has hindered a moment ago still takes itself for the leader.
    fn has_rival(&self, ledger: &Ledger, of: TopicPartition, state: &PartitionImage, now: u64) -> bool {
        let leads = |id: &BrokerId| ledger.replica(*id, of).is_some_and(|replica| replica.leading.is_some());
        let is_heard = |id: &BrokerId| {
            let mut silent = self.faults.values().filter(|(kind, _)| UNHEARD.contains(kind));
            !silent.any(|(_, impairs)| matches!(impairs, Impairs::Nodes(nodes) if nodes.contains(&id.0)))
        };
        let mut rivals = state.replicas.iter().filter(|id| Some(**id) != state.leader && leads(id) && is_heard(id));
        rivals.any(|id| self.hindered.get(id).is_some_and(|at| now <= at + CATCHES_UP))
    }

    /// Whether the leader is under a fault that keeps it from serving, and not from leading.
    fn leads_on(&self, of: TopicPartition, state: &PartitionImage, now: u64) -> bool {
        let Some(leader) = state.leader else { return false };
        let of_leader = |impairs: &Impairs| matches!(impairs, Impairs::Nodes(nodes) if nodes.contains(&leader.0));
        let mut its = self.faults.values().filter(|(_, impairs)| of_leader(impairs)).map(|(kind, _)| *kind);
        let is_unanswered = self.unanswered.get(&of).is_some_and(|(who, at)| *who == leader && now >= at + UNANSWERED);
        let is_away =
            |id: &BrokerId| !state.isr.contains(id) || self.hindered.get(id).is_some_and(|at| now <= at + CATCHES_UP);
        let needs_change = is_unanswered && state.replicas.iter().any(|id| *id != leader && is_away(id));
        its.any(|kind| KEEPS_SESSION.contains(&kind) || needs_change && kind.starts_with("hold-"))
    }

    /// What waits must not have waited for longer than it may, unless that is excused.
    fn look(&mut self, ledger: &Ledger, now: u64) -> Result<(), String> {
        self.looks_at = now + LOOKS_EVERY;
        let impaired = self.impaired();
        let ends = impaired.links.iter().flat_map(|(one, other)| [one, other]);
        for id in impaired.nodes.iter().chain(ends) {
            self.hindered.insert(*id, now);
        }
        let mut excused = BTreeMap::new();
        let mut silent: BTreeMap<TopicPartition, (u64, Tag)> = BTreeMap::new();
        for ((of, writer), records) in &self.waiting {
            let Some((tag, invoked)) = records.first_key_value() else { continue };
            let is_impaired = self.machines.get(writer).is_some_and(|machine| impaired.nodes.contains(machine));
            if is_impaired || *excused.entry(*of).or_insert_with(|| self.is_excused(ledger, *of, &impaired, now)) {
                self.excused_at.insert((*of, *writer), now);
                continue;
            }
            let invoked = self.failing.get(&(*of, *writer)).map_or(*invoked, |(first, _)| (*first).min(*invoked));
            let since = self.excused_at.get(&(*of, *writer)).copied().unwrap_or(0).max(invoked);
            let longest = silent.entry(*of).or_insert((since, *tag));
            *longest = (*longest).min((since, *tag));
        }
        if silent.values().all(|(since, _)| now <= since + GAP + self.longer) {
            return Ok(());
        }
        // Those that are about to be silent for too long have the same cause.
        let about_to = silent.iter().filter(|(_, (since, _))| now > since + GAP / 2);
        let each = about_to.map(|(of, (since, tag))| {
            format!(
                "{of} has acknowledged nothing to a producer for {:.1} s, and {tag} waits",
                (now - since) as f64 / 1e9
            )
        });
        Err(format!("{}; they can spare what is impaired", each.collect::<Vec<_>>().join("; ")))
    }

    fn heard(&mut self, ledger: &Ledger, machine: BrokerId, event: &ClientEvent, at: u64) {
        match event {
            ClientEvent::SendInvoked { to, tag, safe: true, .. } => {
                self.machines.insert(tag.writer, machine);
                let flow = (ledger.meant(to).by_id(), tag.writer);
                // Whoever sends nothing for a while waits for nothing.
                if self.failing.get(&flow).is_some_and(|(_, last)| at > last + RETRIES) {
                    self.failing.remove(&flow);
                }
                self.waiting.entry(flow).or_default().insert(*tag, at);
            }
            ClientEvent::SendAcknowledged { tag, .. }
            | ClientEvent::SendRefused { tag, .. }
            | ClientEvent::SendUnknown { tag, .. } => {
                // The topic may be another by now than it was when the record was handed over.
                let flows = self.waiting.iter_mut().filter(|((_, writer), _)| *writer == tag.writer);
                for (flow, records) in flows {
                    let Some(invoked) = records.remove(tag) else { continue };
                    if matches!(event, ClientEvent::SendAcknowledged { .. }) {
                        self.excused_at.insert(*flow, at);
                        self.failing.remove(flow);
                    } else {
                        self.failing.entry(*flow).or_insert((invoked, at)).1 = at;
                    }
                }
            }
            _ => {}
        }
    }

    fn replica_event(&mut self, broker: BrokerId, event: &ReplicaEvent, at: u64) {
        match event {
            ReplicaEvent::IsrProposed { partition, .. } => {
                self.unanswered.entry(*partition).or_insert((broker, at));
            }
            ReplicaEvent::IsrCommitted { partition, .. } | ReplicaEvent::BecameLeader { partition, .. } => {
                self.unanswered.remove(partition);
            }
            _ => {}
        }
    }

    /// Notes who has left the in-sync set of a partition, and who is back.
    fn partition_changed(&mut self, ledger: &Ledger, of: TopicPartition, at: u64) {
        let Some(state) = ledger.image.partition(of) else { return };
        self.outside.retain(|(other, id), _| *other != of || !state.isr.contains(id));
        for id in state.replicas.iter().filter(|id| !state.isr.contains(id)) {
            self.outside.entry((of, *id)).or_insert(at);
        }
    }
}

/// Whether a partition has no leader because a registered broker may yet come with more than the others have.
fn waits_for_others(ledger: &Ledger, state: &PartitionImage) -> bool {
    let is_away = |id: &BrokerId| ledger.image.broker(*id).is_some() && !ledger.image.is_active(*id);
    state.leader.is_none() && state.isr.is_empty() && state.elr.is_empty() && state.replicas.iter().any(is_away)
}

/// How many in sync a partition needs to take a record.
fn min_isr(ledger: &Ledger, of: TopicPartition) -> usize {
    let topic = ledger.image.topic(of.topic_id).map(|topic| ConfigResource::Topic(topic.name.to_string()));
    let asked = topic.and_then(|topic| ledger.image.configs.get(&topic, "min.insync.replicas")?.parse().ok());
    asked.or_else(|| ledger.min_isr.get(&of).copied()).unwrap_or(1)
}

/// Whether any broker's replication is throttled.
fn is_throttled(ledger: &Ledger) -> bool {
    let mut settings = ledger.image.configs.iter().flat_map(|(_, settings)| settings.keys());
    settings.any(|name| name.ends_with("replication.throttled.rate"))
}

impl Invariant for ProgressUnderMinorityFault {
    fn name(&self) -> &'static str {
        "progress_under_minority_fault"
    }

    fn claim(&self) -> &'static str {
        "75: while a partition can spare what is impaired, it goes on acknowledging with acks=all"
    }

    fn judges(&self) -> Kinds {
        Kinds::REPLICA | Kinds::CONTROLLER | Kinds::CLIENT | Kinds::WORLD
    }

    fn looks_before(&self) -> Kinds {
        Kinds::REPLICA | Kinds::CLIENT | Kinds::WORLD
    }

    fn before(&mut self, ledger: &Ledger, observed: &Observed<'_>) -> Result<(), String> {
        let changes = matches!(
            observed.fact,
            Fact::World(WorldEvent::FaultBegan { .. } | WorldEvent::FaultEnded { .. } | WorldEvent::Healed)
        );
        if self.healed || (observed.at < self.looks_at && !changes) {
            return Ok(());
        }
        self.look(ledger, observed.at)
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &Observed<'_>) -> Result<(), String> {
        let at = observed.at;
        if let Some((
            _,
            Record::Partition { topic_id, partition, .. } | Record::PartitionChange { topic_id, partition, .. },
            _,
        )) = &ledger.new_record
        {
            self.partition_changed(ledger, TopicPartition { topic_id: *topic_id, partition: *partition }, at);
        }
        match observed.fact {
            Fact::World(WorldEvent::VotersChanged { voters }) => {
                self.controllers = voters.iter().copied().map(BrokerId).collect()
            }
            Fact::World(WorldEvent::FaultBegan { id, kind, impairs, .. }) => {
                self.faults.insert(*id, (kind, impairs.clone()));
                return self.look(ledger, at);
            }
            Fact::World(WorldEvent::FaultEnded { id, .. }) => drop(self.faults.remove(id)),
            Fact::World(WorldEvent::Healed) => self.healed = true,
            // Nobody ends this one.
            Fact::World(WorldEvent::TakenAway { broker }) => {
                self.faults.insert(u32::MAX - *broker as u32, ("gone", Impairs::Nodes(vec![*broker])));
            }
            Fact::World(WorldEvent::Crashed { broker, .. } | WorldEvent::Stopped { broker }) => {
                self.ended.insert(BrokerId(*broker), at);
            }
            Fact::World(WorldEvent::Built { replica_lag_ms, .. }) => {
                self.longer = (replica_lag_ms * 1_000_000).saturating_sub(LAG);
            }
            Fact::Client(event) => self.heard(ledger, observed.broker, event, at),
            Fact::Controller(_) => drop(self.controllers.insert(observed.broker)),
            Fact::Replica(event) => self.replica_event(observed.broker, event, at),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::stories::{Story, in_sync, named_partition, orders, set, tag},
        *,
    };
    use crate::event::{Budget, NamedPartition};
    use protocol::ids::{LeaderEpoch, Offset, PartitionEpoch, TopicId};

    /// One producer has sent a record to the partition, which needs two of its three replicas in sync.
    fn story() -> Story<ProgressUnderMinorityFault> {
        let story = Story::new(ProgressUnderMinorityFault::default()).cluster();
        story.high_watermark(1, 0, 0, &[1, 2, 3], &[1, 2, 3]).invoked(1)
    }

    fn fault_of(id: u32, kind: &'static str, impairs: Impairs) -> WorldEvent {
        WorldEvent::FaultBegan { id, kind, what: String::new(), impairs }
    }

    fn fault(id: u32, impairs: Impairs) -> WorldEvent {
        fault_of(id, "kill", impairs)
    }

    fn nodes(ids: &[i32]) -> Impairs {
        Impairs::Nodes(ids.to_vec())
    }

    #[test]
    fn a_long_silence_with_one_broker_down_is_found() {
        assert!(story().world(fault(1, nodes(&[1]))).wait(9).acknowledged(1, 0).verdict.is_ok());
        assert!(story().world(fault(1, nodes(&[1]))).wait(11).acknowledged(1, 0).verdict.is_err());
    }

    #[test]
    fn a_leader_that_counts_on_its_followers_for_longer_may_be_silent_for_longer() {
        let lags = |replica_lag_ms| {
            let built = WorldEvent::Built { controllers: 3, budget: Budget::Within, replica_lag_ms };
            story().world(built).world(fault(1, nodes(&[1]))).wait(14).acknowledged(1, 0).verdict
        };
        assert!(lags(10_000).is_ok());
        assert!(lags(8_000).is_err() && lags(2_000).is_err());
    }

    #[test]
    fn a_long_silence_with_two_brokers_down_is_excused() {
        assert!(story().world(fault(1, nodes(&[1, 2]))).wait(11).acknowledged(1, 0).verdict.is_ok());
        // Neither is a replica or a controller.
        assert!(story().world(fault(1, nodes(&[4, 5]))).wait(11).acknowledged(1, 0).verdict.is_err());
    }

    #[test]
    fn voter_that_catches_up_counts_against_the_quorum_and_not_against_the_replicas() {
        let verdict = |down| {
            let mut fixture = story().world(WorldEvent::VotersChanged { voters: vec![3, 4, 5] });
            fixture.ledger.catching_up = [BrokerId(3)].into();
            fixture.world(fault(1, nodes(&[down]))).wait(11).acknowledged(1, 0).verdict
        };
        assert!(verdict(4).is_ok());
        assert!(verdict(2).is_err());
    }

    #[test]
    fn one_bad_link_can_be_lived_with_and_a_triangle_of_them_cannot() {
        let link = |story: Story<_>, id, one, other| story.world(fault(id, Impairs::Link(one, other)));
        let one = || link(story(), 1, 1, 2);
        assert!(one().wait(11).acknowledged(1, 0).verdict.is_err());
        assert!(link(one(), 2, 3, 2).wait(11).acknowledged(1, 0).verdict.is_err());
        assert!(link(link(one(), 2, 3, 2), 3, 1, 3).wait(11).acknowledged(1, 0).verdict.is_ok());
        assert!(one().world(fault(2, nodes(&[3]))).wait(11).acknowledged(1, 0).verdict.is_ok());
    }

    /// Another record is sent and acknowledged every few seconds.
    fn meanwhile(to: TopicPartition, writer: u32) -> Result<(), String> {
        let to = crate::event::NamedPartition { topic_id: to.topic_id, partition: to.partition, ..named_partition() };
        let sends = |story: Story<_>, operation| {
            let tag = Tag { writer, operation };
            let story = story.client(ClientEvent::SendInvoked { to: to.clone(), tag, safe: true, keyed: None }).wait(4);
            let offset = Some(Offset(operation as i64));
            story.client(ClientEvent::SendAcknowledged { to: to.clone(), tag, offset, safe: true })
        };
        (10..13).fold(story(), sends).verdict
    }

    #[test]
    fn what_others_are_acknowledged_is_no_progress() {
        let other = TopicPartition { partition: protocol::ids::PartitionIndex(1), ..orders() };
        assert!(meanwhile(other, tag(0).writer).is_err(), "another partition");
        assert!(meanwhile(orders(), 9).is_err(), "another producer");
        assert!(meanwhile(orders(), tag(0).writer).is_ok());
    }

    #[test]
    fn a_replica_that_stays_outside_the_in_sync_set_is_no_excuse() {
        let outside = |seconds| {
            let story = Story::new(ProgressUnderMinorityFault::default()).cluster();
            let story = story.high_watermark(1, 0, 0, &[1, 2, 3], &[1, 2, 3]).record(in_sync(&[1, 2])).wait(seconds);
            story.invoked(1).world(fault(1, nodes(&[2]))).wait(11).acknowledged(1, 0).verdict
        };
        assert!(outside(1).is_ok());
        assert!(outside(16).is_err());
    }

    #[test]
    fn a_producer_that_is_under_a_fault_excuses_only_itself() {
        let paused =
            |machine| story().world(fault_of(1, "client-pause", nodes(&[machine]))).wait(11).acknowledged(1, 0);
        // The producers of these tests have the machine -1.
        assert!(paused(-1).verdict.is_ok());
        assert!(paused(1004).verdict.is_err());
    }

    #[test]
    fn a_leader_that_is_killed_again_and_again_is_excused() {
        let killed_every = |seconds| {
            let kill = |story: Story<_>, _| story.world(WorldEvent::Crashed { broker: 1, power: false }).wait(seconds);
            (0..=12 / seconds).fold(story(), kill).acknowledged(1, 0).verdict
        };
        assert!(killed_every(1).is_ok());
        assert!(killed_every(12).is_err());
    }

    #[test]
    fn a_leader_that_the_controllers_hear_of_leads_on() {
        let cut = |node| story().world(fault_of(1, "data-cut", nodes(&[node]))).wait(11).acknowledged(1, 0).verdict;
        assert!(cut(1).is_ok());
        assert!(cut(2).is_err());
    }

    #[test]
    fn unanswered_alter_partition_excuses_a_leader_only_while_a_follower_is_away() {
        let verdict = |is_away, answered| {
            let story = if is_away { story().world(fault_of(2, "partition", Impairs::Link(1, 3))) } else { story() };
            let story = story.world(fault_of(1, "hold-requests", nodes(&[1])));
            let (partition, leader_epoch, isr) = (orders(), LeaderEpoch(0), set(&[1, 2]));
            let proposed =
                ReplicaEvent::IsrProposed { partition, leader_epoch, isr: set(&[1, 2, 3]), proposed: isr.clone() };
            let mut story = story.replica(1, proposed);
            if answered {
                let partition_epoch = PartitionEpoch(1);
                story = story.replica(1, ReplicaEvent::IsrCommitted { partition, leader_epoch, partition_epoch, isr });
            }
            story.wait(2).invoked(2).wait(11).acknowledged(1, 0).verdict
        };
        assert!(verdict(true, false).is_ok());
        assert!(verdict(true, true).is_err());
        assert!(verdict(false, false).is_err());
    }

    #[test]
    fn every_fault_that_is_excused_exists() {
        assert!(KEEPS_SESSION.iter().all(|kind| crate::faults::find(kind).is_some()));
    }

    #[test]
    fn a_leader_that_was_replaced_and_cannot_know_it_misleads_clients() {
        let cut = |story: Story<_>| story.world(fault(1, Impairs::Link(2, 1))).wait(11).acknowledged(1, 0).verdict;
        assert!(cut(story().lead(2, 0, 0)).is_ok());
        assert!(cut(story()).is_err());
    }

    #[test]
    fn a_replaced_leader_that_no_client_hears_misleads_nobody() {
        let hindered = |kind| {
            let fault = fault_of(1, kind, nodes(&[2]));
            story().lead(2, 0, 0).world(fault).wait(11).acknowledged(1, 0).verdict
        };
        assert!(hindered("data-cut").is_ok());
        assert!(UNHEARD.into_iter().all(|kind| crate::faults::find(kind).is_some() && hindered(kind).is_err()));
    }

    /// So many records in a row are given up after a second each.
    fn gives_up(count: u64, pause: u64) -> Result<(), String> {
        let fails = |story: Story<_>, operation| {
            let unknown = ClientEvent::SendUnknown { to: named_partition(), tag: tag(operation) };
            story.invoked(operation).wait(1).client(unknown).wait(pause)
        };
        let story = Story::new(ProgressUnderMinorityFault::default()).cluster();
        let story = story.high_watermark(1, 0, 0, &[1, 2, 3], &[1, 2, 3]).world(fault(1, nodes(&[2])));
        (0..count).fold(story, fails).verdict
    }

    #[test]
    fn a_record_that_is_given_up_is_no_progress() {
        assert!(gives_up(9, 0).is_ok());
        assert!(gives_up(13, 0).is_err());
        assert!(gives_up(13, 3).is_ok(), "nothing is sent for longer than a retry takes");
    }

    #[test]
    fn a_producer_that_has_not_heard_of_its_topic_yet_is_owed_progress_too() {
        let to = NamedPartition { topic_id: TopicId::ZERO, ..named_partition() };
        let invoked = ClientEvent::SendInvoked { to, tag: tag(1), safe: true, keyed: None };
        let story = Story::new(ProgressUnderMinorityFault::default()).cluster();
        let story = story.high_watermark(1, 0, 0, &[1, 2, 3], &[1, 2, 3]).client(invoked);
        assert!(story.world(fault(1, nodes(&[2]))).wait(11).acknowledged(1, 0).verdict.is_err());
    }
}
