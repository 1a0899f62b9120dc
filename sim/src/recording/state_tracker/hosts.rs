//! Pure. Follows the process of each node, the registration of each broker, and the faults that hosts are under.

use super::{Update, changed_partition};
use crate::{
    event::{
        ClusterEvent, FIRST_CLIENT, Impairment,
        observed::{AnyEvent, ObservedEvent},
    },
    recording::cluster_state::{BrokerState, HostFault, HostState, ProcessChange, ProcessEnd, Since, StateChange},
};
use broker::event::ReplicaEvent;
use collections::SortedMap;
use protocol::{api, ids::MetadataOffset};
use scenario::{
    Scenario,
    fault::{FaultKind, ProcessEffect},
};

/// Returns the node whose process has ended with this event. All that it had in memory is gone.
pub(super) fn ended_node(event: AnyEvent<'_>) -> Option<i32> {
    match event {
        AnyEvent::Simulator(ClusterEvent::Crashed { broker, .. } | ClusterEvent::Stopped { broker }) => Some(*broker),
        _ => None,
    }
}

/// Returns the offset of the last record before `end`.
pub(super) fn last_offset(end: MetadataOffset) -> Option<i64> {
    (end.0 > 0).then_some(end.0 - 1)
}

#[derive(Clone, Debug)]
struct ActiveFault {
    kind: FaultKind,
    impairs: Impairment,
    since: Since,
}

/// The faults in progress, and what the scenario says about the nodes.
#[derive(Clone, Debug, Default)]
pub(super) struct HostTracker {
    /// The highest id of a broker.
    brokers: i32,
    pub initial_voters: Vec<i32>,
    faults: SortedMap<u32, ActiveFault>,
}

impl HostTracker {
    pub fn new(scenario: &Scenario) -> Self {
        Self { brokers: scenario.cluster.brokers, initial_voters: scenario.cluster.initial_voters(), ..Self::default() }
    }

    pub fn is_paused(&self, node: i32) -> bool {
        self.faults_of(node).any(|fault| fault.kind.effects().process == ProcessEffect::Paused)
    }

    /// Returns whether a fault blocks the link between two nodes in either direction, so that no request is answered.
    pub fn is_cut(&self, one: i32, other: i32) -> bool {
        let is_between = |link: (i32, i32)| link == (one, other) || link == (other, one);
        self.faults.values().any(|fault| match &fault.impairs {
            Impairment::Cut(_, links) => links.iter().copied().any(is_between),
            Impairment::Link(from, to) => fault.kind.effects().network.blocks_links() && is_between((*from, *to)),
            Impairment::Nodes(_) | Impairment::Delay(..) | Impairment::Connecting(..) | Impairment::Messages(..) => {
                false
            }
        })
    }

    fn faults_of(&self, host: i32) -> impl Iterator<Item = &ActiveFault> {
        self.faults.values().filter(move |fault| fault.impairs.hosts().contains(&host))
    }

    fn change(&self, id: i32, update: &mut Update<'_>, change: impl FnOnce(&mut HostState)) {
        let mut host = update.state.hosts.get(&id).cloned().unwrap_or_else(|| HostState {
            name: update.names.hosts.name(id),
            is_running: (id < FIRST_CLIENT).then_some(false),
            broker: (id <= self.brokers).then(BrokerState::default),
            ..HostState::default()
        });
        change(&mut host);
        update.set(StateChange::Host(id, Box::new(host)));
    }

    fn change_broker(&self, id: i32, update: &mut Update<'_>, change: impl FnOnce(&mut BrokerState)) {
        self.change(id, update, |host| change(host.broker.get_or_insert_default()));
    }

    pub fn observe(&mut self, observed: &ObservedEvent<'_>, update: &mut Update<'_>) {
        let node = observed.broker.0;
        match observed.event {
            AnyEvent::Simulator(event) => self.cluster_event(event, update),
            AnyEvent::Replica(ReplicaEvent::Registered { broker_epoch }) => {
                self.change_broker(node, update, |broker| broker.epoch = Some(broker_epoch.0));
            }
            AnyEvent::Replica(ReplicaEvent::MetadataImage { next, .. }) => {
                self.change_broker(node, update, |broker| broker.metadata_offset = last_offset(*next));
            }
            _ => {}
        }

        if update.record.is_some_and(|record| changed_partition(record).is_none()) {
            let now = update.now();
            for (id, registration) in update.ledger.metadata.image.brokers() {
                self.change_broker(id.0, update, |broker| {
                    broker.fenced_since = registration.fenced.then_some(broker.fenced_since.unwrap_or(now));
                });
            }
        }
    }

    fn cluster_event(&mut self, event: &ClusterEvent, update: &mut Update<'_>) {
        let since = update.now();
        let end = |host: &mut HostState, after| {
            host.is_running = Some(false);
            host.process = Some(ProcessChange { since, after });
            if let Some(broker) = &mut host.broker {
                *broker = BrokerState { fenced_since: broker.fenced_since, ..BrokerState::default() };
            }
        };
        match event {
            ClusterEvent::FaultBegan { id, kind, impairs, .. } => {
                self.faults.insert(*id, ActiveFault { kind: *kind, impairs: impairs.clone(), since });
                self.write_faults(&impairs.hosts(), update);
            }
            ClusterEvent::FaultEnded { id, .. } => {
                let hosts = self.faults.remove(id).map(|fault| fault.impairs.hosts());
                self.write_faults(&hosts.unwrap_or_default(), update);
            }
            ClusterEvent::Started { broker } => self.change(*broker, update, |host| {
                host.is_running = Some(true);
                host.process = host.process.map(|process| ProcessChange { since, ..process });
            }),
            ClusterEvent::Crashed { broker, power } => self.change(*broker, update, |host| {
                end(host, if *power { ProcessEnd::PowerLoss } else { ProcessEnd::Crash });
            }),
            ClusterEvent::Stopped { broker } => self.change(*broker, update, |host| end(host, ProcessEnd::Shutdown)),
            ClusterEvent::DiskReplaced { broker } => self.change(*broker, update, |host| {
                let since = host.process.map_or(since, |process| process.since);
                host.process = Some(ProcessChange { since, after: ProcessEnd::DiskLoss });
            }),
            _ => {}
        }
    }

    fn write_faults(&self, hosts: &[i32], update: &mut Update<'_>) {
        for id in hosts.iter().copied() {
            let of_host = |ActiveFault { kind, impairs, since }: &ActiveFault| {
                let mut fault = HostFault { kind: *kind, since: *since, peer: None, api: None };
                match *impairs {
                    Impairment::Link(one, other) | Impairment::Delay(one, other, _) => {
                        fault.peer = Some(update.names.hosts.name(if one == id { other } else { one }));
                    }
                    Impairment::Messages(_, key) => fault.api = api::find(key).map(|api| api.name.to_owned()),
                    Impairment::Nodes(_) | Impairment::Cut(..) | Impairment::Connecting(..) => {}
                }
                fault
            };
            let faults = self.faults_of(id).map(of_host).collect();
            self.change(id, update, |host| host.faults = faults);
        }
    }
}
