//! Pure. The decisions of a run with their reasons, and who owned which partition, for the explanations to follow.

use crate::{
    event::{
        ClientEvent, ClusterEvent, Exchange, MemberAction, MemberEvent, PartitionName, TransactionAction,
        TransactionEvent,
        observed::{AnyEvent, ObservedEvent},
    },
    time::SimTime,
};
use broker::event::{IsrProposalReason, ReplicaEvent, TransactionEvent as CoordinatorEvent};
use client::decision::ClientDecision;
use collections::SortedMap;
use groups::{decision::Decision, record::Record};
use history::outcomes::RebalanceSpan;
use metadata::event::{ControllerEvent, PartitionChange, ResignationReason};
use protocol::{
    api,
    error_code::ErrorCode,
    ids::{ProducerId, TopicPartition},
};
use std::{sync::Arc, time::Duration};
use transactions::decision::CoordinatorDecision;

/// A commit that takes no longer than this is not worth a time of its own.
const PROMPT_COMMIT: Duration = Duration::from_millis(50);

/// Returns when an event happened. A group coordinator reports a decision only once it is committed, but all except the
/// end of a rebalance are in effect before.
pub fn decided_at(observed: &ObservedEvent<'_>) -> SimTime {
    match observed.event {
        AnyEvent::Replica(ReplicaEvent::GroupDecided { decision, waited, .. })
            if *waited > PROMPT_COMMIT && !matches!(decision.what, Decision::RebalanceEnded { .. }) =>
        {
            observed.at.saturating_sub(*waited)
        }
        _ => observed.at,
    }
}

/// A decision or an action, with its time and the node or client that made it.
#[derive(Clone, Debug)]
pub struct Dated<T> {
    /// When it happened.
    pub at: SimTime,
    /// The id of the node, or of the client's host.
    pub host: i32,
    /// What it decided or did.
    pub what: T,
}

/// A time without an active controller, in which no leader and no ISR can change.
#[derive(Clone, Copy, Debug)]
pub struct ControllerGap {
    /// The controller that was active before.
    pub previous: i32,
    /// When that one could no longer commit.
    pub from: SimTime,
    /// When the next one became active, or [`SimTime::NEVER`].
    pub to: SimTime,
}

/// The time for which a group member took itself for the owner of a partition.
#[derive(Clone, Debug)]
pub struct OwnerSpan {
    /// The member's group.
    pub group: String,
    /// The member's host.
    pub host: i32,
    /// The member's reader id.
    pub reader: u32,
    /// When it got the partition.
    pub from: SimTime,
    /// When it gave it up, lost it or ended, or [`SimTime::NEVER`].
    pub to: SimTime,
    /// Whether it gave it up in a rebalance.
    pub is_revoked: bool,
}

/// A Metadata or FindCoordinator request that has ended, with or without a response.
#[derive(Clone, Copy, Debug)]
pub struct BrokerLookup {
    /// The broker to which it went.
    pub broker: i32,
    /// When the client sent it.
    pub sent_at: SimTime,
    /// Whether it is a Metadata request that got its response.
    pub has_metadata: bool,
}

/// The decisions of a run. Each list is in order of time.
#[derive(Debug, Default)]
pub struct Decisions {
    /// What the controllers decided about each partition.
    pub partitions: SortedMap<TopicPartition, Vec<Dated<PartitionChange>>>,
    /// Why the leaders of each partition proposed to shrink its ISR.
    pub shrinks: SortedMap<TopicPartition, Vec<Dated<IsrProposalReason>>>,
    /// The times without an active controller, after the first one.
    pub gaps: Vec<ControllerGap>,
    /// The voters that did not respond, each time that a controller found no majority.
    pub minorities: Vec<Dated<Vec<i32>>>,
    /// When each broker could not register, because its previous process still had a session.
    pub duplicate_registrations: SortedMap<i32, Vec<SimTime>>,
    /// When each node's process ended itself after an error.
    pub exits: SortedMap<i32, Vec<SimTime>>,
    /// What the coordinators decided about each group.
    pub groups: SortedMap<String, Vec<Dated<Decision>>>,
    /// When a group coordinator took over each partition of `__consumer_offsets`.
    coordinator_loads: SortedMap<TopicPartition, Vec<SimTime>>,
    /// When a coordinator deleted the committed offset of each group and partition.
    pub offset_deletions: SortedMap<(String, PartitionName), Vec<SimTime>>,
    /// What the transaction coordinators decided.
    pub transactions: Vec<Dated<CoordinatorDecision>>,
    /// What the clients decided.
    pub clients: Vec<Dated<ClientDecision>>,
    /// The requests with which clients looked for leaders and coordinators.
    pub lookups: Vec<Dated<BrokerLookup>>,
    /// The owners of each partition, in all groups.
    pub owners: SortedMap<PartitionName, Vec<OwnerSpan>>,
    /// When the first member of any group stopped at the end of the run. Later rebalances are no outcome.
    pub members_stopped_at: Option<SimTime>,
    /// The host of each writer id, and of each member's reader id.
    pub hosts: SortedMap<u32, i32>,
    /// The `transactional.id` that each host used last.
    pub transactional_ids: SortedMap<i32, Arc<str>>,
    /// The host that last got each transactional producer id.
    pub producers: SortedMap<ProducerId, i32>,
    /// The controller that became active last, unless it has resigned or ended.
    active: Option<i32>,
    /// When each controller last stopped hearing from the active one.
    leader_losses: SortedMap<i32, SimTime>,
}

impl Decisions {
    /// Records an event, if it is a decision or says who is who.
    pub fn observe(&mut self, observed: &ObservedEvent<'_>) {
        let at = decided_at(observed);
        let host = observed.broker.0;
        match observed.event {
            AnyEvent::Controller(event) => self.controller_event(at, host, event),
            AnyEvent::Simulator(ClusterEvent::Crashed { broker, .. } | ClusterEvent::Stopped { broker }) => {
                self.open_gap(at, *broker);
            }
            AnyEvent::Simulator(ClusterEvent::Exited { broker, .. }) => {
                self.exits.entry(*broker).or_default().push(at);
                self.open_gap(at, *broker);
            }
            AnyEvent::Replica(ReplicaEvent::RegistrationRejected(rejection))
                if rejection.0 == ErrorCode::DuplicateBrokerRegistration =>
            {
                self.duplicate_registrations.entry(host).or_default().push(at);
            }
            AnyEvent::Replica(ReplicaEvent::IsrProposed {
                partition,
                reason: reason @ IsrProposalReason::Lagging { .. },
                ..
            }) => self.shrinks.entry(*partition).or_default().push(Dated { at, host, what: reason.clone() }),
            AnyEvent::Replica(ReplicaEvent::GroupDecided { decision, .. }) if !decision.is_routine() => {
                let what = decision.what.clone();
                self.groups.entry(decision.group.to_string()).or_default().push(Dated { at, host, what });
            }
            AnyEvent::Replica(ReplicaEvent::CoordinatorLoaded { partition, .. }) => {
                self.coordinator_loads.entry(*partition).or_default().push(at);
            }
            AnyEvent::Replica(ReplicaEvent::GroupsWritten { records, .. }) => {
                for record in records.iter() {
                    if let Record::Offset { group, topic, partition, value: None } = record {
                        let key = (group.to_string(), PartitionName::new(topic, *partition));
                        self.offset_deletions.entry(key).or_default().push(at);
                    }
                }
            }
            AnyEvent::Coordinator(CoordinatorEvent::Decided { decision, .. }) => {
                self.transactions.push(Dated { at, host, what: decision.clone() });
            }
            AnyEvent::ClientDecision(decision) => self.clients.push(Dated { at, host, what: decision.clone() }),
            AnyEvent::Exchange(exchange) if exchange.is(&[api::METADATA, api::FIND_COORDINATOR]) => {
                self.lookup(at, host, exchange);
            }
            AnyEvent::Member(event) => self.member_event(at, host, event),
            AnyEvent::Client(ClientEvent::SendInvoked { tag, .. }) => {
                self.hosts.entry(tag.writer).or_insert(host);
            }
            AnyEvent::Transaction(TransactionEvent {
                client,
                action: TransactionAction::InitInvoked { transactional_id },
            }) => {
                self.hosts.insert(*client, host);
                self.transactional_ids.insert(host, transactional_id.clone());
            }
            AnyEvent::Transaction(TransactionEvent {
                action: TransactionAction::Initialized { producer, .. }, ..
            }) => {
                self.producers.insert(producer.id, host);
            }
            _ => {}
        }
    }

    /// Returns the rebalances of a group that is stored in this partition of `__consumer_offsets`.
    pub fn rebalance_spans(&self, group: &str, partition: Option<TopicPartition>) -> Vec<RebalanceSpan> {
        let loads = partition.and_then(|tp| self.coordinator_loads.get(&tp)).map_or(&[][..], Vec::as_slice);
        let next_load = |after: u64| loads.iter().map(|at| at.as_nanos()).find(|at| *at > after);
        let mut spans: Vec<RebalanceSpan> = Vec::new();
        for Dated { at, what, .. } in self.groups.get(group).into_iter().flatten() {
            let at = at.as_nanos();
            // Until it ends, a rebalance counts as interrupted by the next coordinator.
            let is_open = |last: &&mut RebalanceSpan| last.is_interrupted && last.to.is_none_or(|to| to > at);
            match (what, spans.last_mut().filter(is_open)) {
                (Decision::RebalanceStarted { .. }, None) => {
                    spans.push(RebalanceSpan {
                        group: group.into(),
                        from: at,
                        to: next_load(at),
                        is_interrupted: true,
                    });
                }
                // A new coordinator can end a rebalance of the consumer protocol that it has not started.
                (Decision::RebalanceEnded { .. }, _) => {
                    if let Some(last) = spans.last_mut().filter(|last| last.is_interrupted) {
                        last.to = Some(at);
                        last.is_interrupted = false;
                    }
                }
                _ => {}
            }
        }
        spans
    }

    fn controller_event(&mut self, at: SimTime, host: i32, event: &ControllerEvent) {
        match event {
            ControllerEvent::PartitionChanged(change) => {
                self.partitions.entry(change.partition).or_default().push(Dated { at, host, what: change.clone() });
            }
            ControllerEvent::Activated { .. } => {
                // A controller that is paused or isolated may resign only after its successor has been elected.
                if let Some(previous) = self.active {
                    let from = self.leader_losses.get(&host).copied().unwrap_or(at);
                    self.open_gap(from, previous);
                }
                if let Some(gap) = self.gaps.last_mut() {
                    gap.to = gap.to.min(at);
                }
                self.leader_losses.clear();
                self.active = Some(host);
            }
            ControllerEvent::Resigned { reason: ResignationReason::NoMajority { timeout }, .. } => {
                self.open_gap(at.saturating_sub(*timeout), host);
            }
            ControllerEvent::Resigned { .. } => self.open_gap(at, host),
            ControllerEvent::LeaderLost { .. } => {
                self.leader_losses.insert(host, at);
            }
            ControllerEvent::MajorityLost { unreachable, .. } => {
                self.minorities.push(Dated { at, host, what: unreachable.iter().map(|id| id.0).collect() });
            }
            _ => {}
        }
    }

    /// Begins a time without an active controller, if `node` is the active one.
    fn open_gap(&mut self, from: SimTime, node: i32) {
        if self.active == Some(node) {
            self.active = None;
            self.gaps.push(ControllerGap { previous: node, from, to: SimTime::NEVER });
        }
    }

    fn lookup(&mut self, at: SimTime, host: i32, exchange: &Exchange) {
        if at > exchange.sent_at {
            let has_metadata = exchange.is(&[api::METADATA]) && exchange.response().is_some();
            let what = BrokerLookup { broker: exchange.broker.0, sent_at: exchange.sent_at, has_metadata };
            self.lookups.push(Dated { at, host, what });
        }
    }

    fn member_event(&mut self, at: SimTime, host: i32, MemberEvent { member, action }: &MemberEvent) {
        let reader = member.reader;
        match action {
            MemberAction::Assigned { partitions, .. } => {
                self.hosts.insert(reader, host);
                for partition in partitions {
                    let group = member.group.clone();
                    let span = OwnerSpan { group, host, reader, from: at, to: SimTime::NEVER, is_revoked: false };
                    self.owners.entry(partition.clone()).or_default().push(span);
                }
            }
            MemberAction::Revoked { partitions, lost } => {
                for partition in partitions {
                    if let Some(spans) = self.owners.get_mut(partition) {
                        end_ownership(spans, reader, at, !lost);
                    }
                }
            }
            MemberAction::StoppedPolling => {
                self.members_stopped_at.get_or_insert(at);
            }
            MemberAction::Ended => {
                for spans in self.owners.values_mut() {
                    end_ownership(spans, reader, at, false);
                }
            }
            _ => {}
        }
    }
}

fn end_ownership(spans: &mut [OwnerSpan], reader: u32, at: SimTime, is_revoked: bool) {
    for span in spans.iter_mut().filter(|span| span.reader == reader && span.to == SimTime::NEVER) {
        span.to = at;
        span.is_revoked = is_revoked;
    }
}
