//! The trace of a run: a rolling hash of all events with periodic checkpoints, and event delivery to subscribers.

use super::context::{ProcessId, Simulation, Subscriber, current_process, sim};
use crate::observe::{Digest, Event, EventEnvelope, NodeId};
use bytes::Bytes;
use std::{fmt, ops::Range};

/// The number of events between two checkpoints of the hash.
pub(super) const CHECKPOINT_EVENTS: u64 = 1_024;

pub(super) struct Trace {
    digest: Digest,
    pub(super) events: u64,
    pub(super) checkpoints: Vec<u128>,
    keep: Range<u64>,
    pub(super) lines: Vec<String>,
}

impl Trace {
    pub(super) fn new(keep: Range<u64>) -> Self {
        Self { digest: Digest::new(), events: 0, checkpoints: Vec::new(), keep, lines: Vec::new() }
    }

    pub(super) fn hash(&self) -> u128 {
        self.digest.value()
    }

    /// Adds an event to the hash and returns its ordinal.
    fn record(
        &mut self,
        at: u64,
        node: NodeId,
        incarnation: u32,
        event: &dyn Event,
        name: impl FnOnce() -> String,
    ) -> u64 {
        let ordinal = self.events;
        self.digest.u64(at);
        self.digest.u64(u64::from(node.0) << 32 | u64::from(incarnation));
        self.digest.str(event.kind());
        event.digest(&mut self.digest);
        self.events += 1;
        if self.events.is_multiple_of(CHECKPOINT_EVENTS) {
            self.checkpoints.push(self.digest.value());
        }
        if self.keep.contains(&ordinal) {
            let seconds = at / 1_000_000_000;
            let nanos = at % 1_000_000_000;
            self.lines.push(format!("{ordinal} {seconds}.{nanos:09} {} {event:?}", name()));
        }
        ordinal
    }
}

impl Simulation {
    /// Records a node's event without notifying the subscribers.
    fn record(&self, node: NodeId, incarnation: u32, event: &dyn Event) -> Option<EventEnvelope> {
        if self.ended.get() {
            return None;
        }
        let at = self.now.get();
        let name = || self.nodes.borrow()[node.0 as usize].name.clone();
        let ordinal = self.trace.borrow_mut().record(at, node, incarnation, event, name);
        Some(EventEnvelope { at, node, incarnation, ordinal })
    }

    /// Records a network event, and notifies the subscribers if the run enables `observe_network`.
    pub(super) fn record_network(&self, node: NodeId, event: &NetworkEvent) {
        let envelope = self.record(node, 0, event);
        if let Some(envelope) = envelope.filter(|_| self.observe_network) {
            self.notify(&envelope, event);
        }
    }

    /// Notifies the subscribers. An event that a subscriber emits meanwhile is added to the trace, but not delivered to
    /// subscribers.
    fn notify(&self, envelope: &EventEnvelope, event: &dyn Event) {
        let mut active = std::mem::take(&mut *self.subscribers.borrow_mut());
        for subscriber in active.iter_mut() {
            subscriber(envelope, event);
        }
        let mut subscribers = self.subscribers.borrow_mut();
        let added = std::mem::replace(&mut *subscribers, active);
        subscribers.extend(added);
    }
}

/// Adds a program's event to the trace and notifies the subscribers.
pub(super) fn emit(event: &dyn Event) {
    let Some(process) = current_process() else { return };
    sim(|sim| {
        if let Some(envelope) = sim.record(process.node, process.incarnation, event) {
            sim.notify(&envelope, event);
        }
    });
}

pub(crate) fn is_inspected() -> bool {
    current_process().is_some() && sim(|sim| sim.inspects_nodes)
}

/// Notifies the subscribers of an event that is no part of the trace. It gets the ordinal of the last one that is.
pub(crate) fn show(event: &dyn Event) {
    let Some(ProcessId { node, incarnation }) = current_process() else { return };
    sim(|sim| {
        if !sim.ended.get() {
            let ordinal = sim.trace.borrow().events.saturating_sub(1);
            sim.notify(&EventEnvelope { at: sim.now.get(), node, incarnation, ordinal }, event);
        }
    });
}

/// Subscribes to all later events of this run. The subscriber runs synchronously in the emitting task. It may crash or
/// pause nodes and block links, but must not block the thread. Events that it emits are not delivered to subscribers.
///
/// # Panics
/// Panics outside a simulation.
pub fn subscribe(subscriber: Subscriber) {
    sim(|sim| sim.subscribers.borrow_mut().push(subscriber));
}

/// The type of a packet or connection event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NetworkEventKind {
    /// A client started to connect.
    Connecting,
    /// A connection was established.
    Connected,
    /// A connection was refused because the port has no listener.
    Refused,
    /// Bytes were sent.
    Sent,
    /// Bytes arrived at the receiver.
    Delivered,
    /// Bytes were permanently lost.
    Dropped,
    /// The sender's FIN arrived.
    Finished,
    /// The connection was reset.
    Reset,
    /// The sender's retransmission timeout expired.
    GaveUp,
}

/// An event on the simulated network, attributed to the node on which it occurred.
#[derive(Clone, PartialEq, Eq)]
pub struct NetworkEvent {
    /// The type of the event.
    pub kind: NetworkEventKind,
    /// The sending node.
    pub from: NodeId,
    /// The receiving node.
    pub to: NodeId,
    /// The connection id, unique within the run.
    pub connection: u64,
    /// Whether the sender is the side that opened the connection. A node can connect to itself.
    pub is_from_initiator: bool,
    /// The number of bytes sent, delivered or dropped.
    pub bytes: u64,
    /// The hash of the sent bytes; zero for other kinds of event.
    pub digest: u64,
    /// The sent bytes, if the run enables `observe_network`. Never part of the trace.
    pub payload: Vec<Bytes>,
}

impl fmt::Debug for NetworkEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, from, to, connection, bytes, digest, .. } = self;
        write!(f, "{kind:?} {from}->{to} connection {connection} bytes {bytes} digest {digest:016x}")
    }
}

impl Event for NetworkEvent {
    fn kind(&self) -> &'static str {
        match self.kind {
            NetworkEventKind::Connecting => "net-connecting",
            NetworkEventKind::Connected => "net-connected",
            NetworkEventKind::Refused => "net-refused",
            NetworkEventKind::Sent => "net-sent",
            NetworkEventKind::Delivered => "net-delivered",
            NetworkEventKind::Dropped => "net-dropped",
            NetworkEventKind::Finished => "net-finished",
            NetworkEventKind::Reset => "net-reset",
            NetworkEventKind::GaveUp => "net-gave-up",
        }
    }

    fn digest(&self, into: &mut Digest) {
        into.u64(u64::from(self.from.0) << 32 | u64::from(self.to.0));
        into.u64(self.connection);
        into.u64(self.bytes);
        into.u64(self.digest);
    }
}
