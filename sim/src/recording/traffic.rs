//! Pure. Measures the traffic between the nodes, the metadata changes and the time to recover, in given periods of the
//! timeline.
//!
//! The controllers must be dedicated. A message counts when it is sent, even if it never arrives. Its size includes
//! Kafka's size prefix, and no header of TCP or IP. The messages of clients do not count.

use super::messages::{FlowId, MessageHeader, MessageParser, api_name};
use crate::{
    event::{
        ClusterEvent, FIRST_CLIENT,
        observed::{AnyEvent, ObservedEvent},
    },
    ledger::Ledger,
    time::SimTime,
};
use broker::event::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use controller::event::ControllerEvent;
use protocol::{api, ids::BrokerId};
use scenario::FIRST_CONTROLLER;
use serde::Serialize;
use std::{ops::Range, time::Duration};

/// A number of messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Traffic {
    /// The number of requests.
    pub requests: u64,
    /// The bytes of requests and responses.
    pub bytes: u64,
}

impl Traffic {
    fn add(&mut self, header: &MessageHeader) {
        self.requests += u64::from(header.is_request);
        self.bytes += header.bytes;
    }
}

/// The measurements of one period. Times are in virtual seconds from its start.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct PeriodTraffic {
    /// The length of the period.
    pub seconds: f64,
    /// The messages to and from the active controller, including those of Raft.
    pub active_controller: Traffic,
    /// The messages to and from any controller.
    pub controllers: Traffic,
    /// The same, by the name of their API.
    pub controllers_by_api: SortedMap<String, Traffic>,
    /// The messages to and from any controller, up to the last of the `metadata_updates` or to `heartbeats_after`.
    pub controllers_until_settled: Traffic,
    /// The messages between brokers.
    pub between_brokers: Traffic,
    /// The connections between brokers that carried a message.
    pub broker_connections: usize,
    /// The metadata records that the controllers committed.
    pub metadata_records: u64,
    /// How often a broker built a new metadata image, summed over the brokers.
    pub metadata_updates: u64,
    /// The time of the first change after which every partition had a leader that knew it, and its ISR consisted of
    /// exactly the replicas without a fault.
    pub recovered_after: Option<f64>,
    /// When a controller that became active in this period had responded to a heartbeat of every broker without a fault.
    pub heartbeats_after: Option<f64>,
}

struct Period {
    /// The time since the start of the timeline.
    range: Range<Duration>,
    measured: PeriodTraffic,
    connections: SortedSet<u64>,
    /// The brokers that have had no heartbeat response from the controller that became active in this period.
    unanswered: SortedSet<i32>,
}

/// Collects a [`PeriodTraffic`] for each period from the events of a run.
pub struct TrafficMeter {
    periods: Vec<Period>,
    began_at: Option<SimTime>,
    parser: MessageParser,
    /// The highest Raft term in which a controller became active, and that controller.
    active: Option<(u64, i32)>,
    /// The nodes that each fault in progress impairs.
    faults: SortedMap<u32, Vec<i32>>,
}

/// Returns the period that contains the virtual time `at`, and the seconds since its start.
fn period_at(periods: &mut [Period], began_at: Option<SimTime>, at: SimTime) -> Option<(&mut Period, f64)> {
    let since = at - began_at?;
    let period = periods.iter_mut().find(|period| period.range.contains(&since))?;
    let seconds = (since - period.range.start).as_secs_f64();
    Some((period, seconds))
}

impl TrafficMeter {
    /// Creates a meter for periods of the timeline that do not overlap.
    pub fn new(periods: Vec<Range<Duration>>) -> Self {
        let period = |range: Range<Duration>| Period {
            measured: PeriodTraffic { seconds: (range.end - range.start).as_secs_f64(), ..PeriodTraffic::default() },
            range,
            connections: SortedSet::new(),
            unanswered: SortedSet::new(),
        };
        let periods = periods.into_iter().map(period).collect();
        Self { periods, began_at: None, parser: MessageParser::default(), active: None, faults: SortedMap::new() }
    }

    /// Starts the timeline at the virtual time `now`.
    pub fn begin(&mut self, now: SimTime) {
        self.began_at = Some(now);
    }

    /// Returns the measurements, in the order of the periods.
    pub fn finish(self) -> Vec<PeriodTraffic> {
        let finish = |period: Period| PeriodTraffic { broker_connections: period.connections.len(), ..period.measured };
        self.periods.into_iter().map(finish).collect()
    }

    /// Registers a new connection. `flow_id` points away from its initiator.
    pub fn connected(&mut self, flow_id: FlowId) {
        self.parser.connected(flow_id);
    }

    /// Counts the messages that begin in these bytes.
    pub fn sent(&mut self, at: SimTime, flow_id: FlowId, pieces: &[bytes::Bytes]) {
        if flow_id.from.max(flow_id.to) >= FIRST_CLIENT {
            return;
        }
        let active = self.active.map(|(_, id)| id);
        let mut current = period_at(&mut self.periods, self.began_at, at);
        self.parser.sent(flow_id, pieces, |header| {
            if let Some((period, seconds)) = &mut current {
                period.count(*seconds, flow_id, &header, active);
            }
        });
    }

    /// Observes an event that the ledger has already applied.
    pub fn observe(&mut self, observed: &ObservedEvent<'_>, ledger: &Ledger) {
        let mut is_new_controller = false;
        match observed.event {
            AnyEvent::Simulator(ClusterEvent::FaultBegan { id, impairs, .. }) if !impairs.is_link() => {
                self.faults.insert(*id, impairs.hosts());
            }
            AnyEvent::Simulator(ClusterEvent::FaultEnded { id, .. }) => {
                self.faults.remove(id);
            }
            AnyEvent::Controller(ControllerEvent::Activated { term }) => {
                let activated = Some((*term, observed.broker.0));
                is_new_controller = activated > self.active;
                self.active = self.active.max(activated);
            }
            _ => {}
        }
        let Some((period, seconds)) = period_at(&mut self.periods, self.began_at, observed.at) else { return };
        let is_healthy = |id: BrokerId| self.faults.values().all(|nodes| !nodes.contains(&id.0));
        if is_new_controller {
            let brokers = ledger.metadata.image.brokers().map(|(id, _)| id);
            period.unanswered = brokers.filter(|id| is_healthy(*id)).map(|id| id.0).collect();
        }
        let measured = &mut period.measured;
        measured.metadata_records += u64::from(ledger.metadata.new_record.is_some());
        if let AnyEvent::Replica(ReplicaEvent::MetadataImage { .. } | ReplicaEvent::MetadataSnapshot { .. }) =
            observed.event
        {
            measured.metadata_updates += 1;
            measured.controllers_until_settled = measured.controllers;
        }
        let is_change = ledger.metadata.new_record.is_some()
            || matches!(observed.event, AnyEvent::Replica(ReplicaEvent::BecameLeader { .. }));
        if is_change && measured.recovered_after.is_none() && has_recovered(ledger, is_healthy) {
            measured.recovered_after = Some(seconds);
        }
    }
}

impl Period {
    fn count(&mut self, seconds: f64, flow_id: FlowId, header: &MessageHeader, active: Option<i32>) {
        let FlowId { connection, from, to } = flow_id;
        let measured = &mut self.measured;
        if from.max(to) < FIRST_CONTROLLER {
            self.connections.insert(connection);
            measured.between_brokers.add(header);
            return;
        }
        measured.controllers.add(header);
        measured.controllers_by_api.entry(api_name(header.key)).or_default().add(header);
        if active == Some(from) || active == Some(to) {
            measured.active_controller.add(header);
        }
        let is_heartbeat_response = active == Some(from) && header.key == api::BROKER_HEARTBEAT;
        if is_heartbeat_response && self.unanswered.remove(&to) && self.unanswered.is_empty() {
            measured.heartbeats_after = Some(seconds);
            measured.controllers_until_settled = measured.controllers;
        }
    }
}

/// Returns whether every partition has a healthy leader that knows it, and exactly its healthy replicas in the ISR.
fn has_recovered(ledger: &Ledger, is_healthy: impl Fn(BrokerId) -> bool) -> bool {
    ledger.metadata.image.partitions().all(|(tp, state)| {
        let leader = state.leader.and_then(|leader| ledger.nodes.replica(leader, tp));
        leader.is_some_and(|replica| replica.leading == Some(state.leader_epoch))
            && state.replicas.iter().all(|id| state.isr.contains(id) == is_healthy(*id))
    })
}
