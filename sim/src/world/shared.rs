//! What the subscribers of a run learn from every event.

use crate::{
    invariants::InvariantChecker,
    observed::{AnyEvent, ObservedEvent},
    recording::Recorder,
};
use protocol::ids::BrokerId;
use runtime::observe::{Event, EventEnvelope, NodeId};
use std::{any::Any, collections::BTreeMap};

/// What the subscribers of a run share with the run.
#[derive(Default)]
pub struct RunObservers {
    /// Ledger and invariants.
    pub checker: InvariantChecker,
    /// The story so far.
    pub timeline: crate::timeline::Timeline,
    /// What clients were told.
    pub history: crate::history::HistoryStats,
    /// How often groups processed what was written.
    pub delivery: crate::delivery::DeliveryStats,
    /// Which clients go on once the faults are over.
    pub liveness: crate::liveness::ClientLiveness,
    /// Everything that happened, where it is recorded.
    pub recorder: Option<Recorder>,
    /// The ids that the cluster's nodes and the clients have, of the nodes of the runtime.
    pub(super) ids: BTreeMap<NodeId, i32>,
}

impl RunObservers {
    /// Takes an event in.
    ///
    /// What the network does is observed only in runs that are recorded: nothing may follow from it, or a run that is recorded
    /// would be another run.
    pub(super) fn observe(&mut self, envelope: &EventEnvelope, event: &dyn Event) -> EventEffects {
        let any: &dyn Any = event;
        let fact = if let Some(event) = any.downcast_ref() {
            AnyEvent::Replica(event)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::Log(event)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::Client(event)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::Member(event)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::Controller(event)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::Simulator(event)
        } else {
            if let (Some(recorder), Some(event)) = (&self.recorder, any.downcast_ref()) {
                recorder.lock().network(envelope.at, event);
            }
            return EventEffects::default();
        };
        let broker = BrokerId(self.ids.get(&envelope.node).copied().unwrap_or(-1));
        let observed = ObservedEvent { at: envelope.at, ordinal: envelope.ordinal, broker, event: fact };
        if let AnyEvent::Client(event) = fact {
            self.history.count(event);
        }
        self.delivery.count(&fact);
        self.liveness.observe(&fact);
        let held = self.checker.violation.is_none();
        self.checker.observe(&observed);
        self.timeline.observe(&observed, &self.checker.ledger);
        let violation = self.checker.violation.as_ref().filter(|_| held);
        if let Some(recorder) = &self.recorder {
            let mut recording = recorder.lock();
            recording.observe(envelope.node, &observed, &self.checker.ledger, held);
            if let Some(violation) = violation {
                recording.record_violation(envelope.at, violation.invariant, &violation.message);
            }
        }
        EventEffects { is_violation: violation.is_some(), is_new_metadata: self.checker.ledger.new_record.is_some() }
    }
}

/// What one event came to.
#[derive(Default)]
pub(super) struct EventEffects {
    /// It is the first that breaks an invariant.
    pub is_violation: bool,
    /// The controllers committed something.
    pub is_new_metadata: bool,
}
