//! Dispatches every event of a run to its observers: the invariant checker, the client history, the state with its
//! assertions, and the recorder.

use super::{conditions::LiveState, file_inspector::FileInspector, inspector::Inspector};
use crate::{
    event::{
        ClusterEvent, Exchange, HandlerEvent, Inspection, RaftAction,
        observed::{AnyEvent, ObservedEvent},
    },
    invariants::InvariantChecker,
    ledger::{LogLocations, RoutedEvent},
    recording::{Recorder, states::StateRecorder},
    time::SimTime,
};
use broker::event::ReplicaEvent;
use collections::SortedMap;
use metadata::{event::ControllerEvent, record::Record};
use protocol::{api::ApiKey, ids::BrokerId};
use runtime::{
    observe::{Event, EventEnvelope, NodeId},
    simulation::net::NetworkEvent,
};
use std::any::Any;
use storage::{directory, event::LocatedLogEvent};

/// Gets the checker that has just found a violation.
pub type ViolationHandler = Box<dyn Fn(&InvariantChecker)>;

/// The observers of a run, shared between the event subscriber and the harness.
#[derive(Default)]
pub struct RunObservers {
    /// The ledger and the invariants that are checked against it.
    pub checker: InvariantChecker,
    /// Is called when the checker finds its violation, to keep that where a panic cannot destroy it.
    pub on_violation: Option<ViolationHandler>,
    /// The highest Raft term in which a controller became active, and that controller.
    pub active_controller: Option<(u64, BrokerId)>,
    /// What the clients experienced.
    pub meter: history::outcomes::OutcomeMeter,
    /// The events of the cluster that explain the outcomes.
    pub causes: crate::recording::causes::Causes,
    /// The progress of clients after the faults have ended.
    pub liveness: crate::recording::liveness::ClientLiveness,
    /// The recording of the run.
    pub recorder: Recorder,
    /// The state of the cluster and the assertions about it, if the scenario or the recording needs them.
    pub live: Option<LiveState>,
    /// Whether the run has its verdict. Its tasks may still emit events while they end.
    pub is_finished: bool,
    /// Whether the run looks at the files and the tables of its nodes, which only the self-test needs.
    pub inspects_nodes: bool,
    /// The abstract states, if the run is one of a search.
    pub states: Option<StateRecorder>,
    /// The APIs whose messages a step of the timeline is waiting for.
    pub awaited_apis: Vec<ApiKey>,
    /// The hits of the coverage points for which steps wait.
    pub coverage: super::CoverageHits,
    /// The locations of the logs, if brokers have several log directories.
    pub(super) locations: Option<LogLocations>,
    /// The controller that the operator has formatted with `--standalone`.
    pub(super) standalone: Option<BrokerId>,
    pub(super) inspector: Inspector,
    pub(super) files: FileInspector,
    /// Maps the runtime's node ids to the ids of cluster nodes and clients.
    pub(super) ids: SortedMap<NodeId, i32>,
}

impl RunObservers {
    /// Returns the counts of the client history in one line. It mentions transactions only if there are any.
    pub fn summary(&self) -> String {
        let transactions = self.checker.ledger.client_transactions.stats();
        let mut parts = vec![self.meter.summary()];
        if transactions.transactions > 0 {
            parts.push(transactions.to_string());
        }
        parts.join("  ")
    }

    /// Passes an event to all observers.
    ///
    /// Network events are observed only for a recording. They must affect nothing else, or such a run would
    /// diverge from the others.
    pub(super) fn observe(&mut self, envelope: &EventEnvelope, event: &dyn Event) -> EventEffects {
        if self.is_finished {
            return EventEffects::default();
        }
        let any: &dyn Any = event;
        let broker = BrokerId(self.ids.get(&envelope.node).copied().unwrap_or(-1));
        if let Some(event) = any.downcast_ref() {
            // The ledger does not have the log from which a second quorum answers.
            if self.standalone == Some(broker) {
                return EventEffects::default();
            }
            let fact = AnyEvent::Handler(event);
            return self.inspect(envelope, broker, fact).or(self.dispatch(envelope, broker, fact));
        }
        if let Some(event) = any.downcast_ref() {
            return self.dispatch(envelope, broker, AnyEvent::GroupOperation(event));
        }

        let mut effects = self.observe_other(envelope, broker, any);
        if self.inspects_nodes {
            for inspection in self.inspect_files(broker, any) {
                effects = effects.or(self.dispatch(envelope, broker, AnyEvent::Inspection(&inspection)));
            }
        }
        effects
    }

    /// Passes on any event but those of request handlers.
    fn observe_other(&mut self, envelope: &EventEnvelope, broker: BrokerId, any: &dyn Any) -> EventEffects {
        self.meter.observe(envelope.at, any);
        let exchange = any.downcast_ref().map(|event| Exchange::new(event, SimTime::from_nanos(envelope.at)));
        let fact = if let Some(exchange) = &exchange {
            AnyEvent::Exchange(exchange)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::Replica(event)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::Log(event)
        } else if let Some(LocatedLogEvent { disk, directory, event }) = any.downcast_ref() {
            let is_future = directory::is_future(directory);
            if let Some(locations) = &mut self.locations {
                let routed = locations.route(broker, (disk.root(), is_future), event);
                return self.dispatch_routed(envelope, broker, &routed);
            }
            if is_future {
                return self.dispatch_routed(envelope, broker, &[RoutedEvent::of_future_log(broker, event)]);
            }
            AnyEvent::Log(event)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::Client(event)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::Member(event)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::ShareClient(event)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::Transaction(event)
        } else if let Some(event) = any.downcast_ref() {
            if self.standalone == Some(broker) {
                return self.observe_second_quorum(envelope, broker, event);
            }
            AnyEvent::Controller(event)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::Coordinator(event)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::Share(event)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::Simulator(event)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::Tenant(event)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::Mirror(event)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::Tier(event)
        } else if let Some(event) = any.downcast_ref() {
            AnyEvent::Object(event)
        } else if let Some(decision) = any.downcast_ref() {
            AnyEvent::ClientDecision(decision)
        } else {
            if let Some(event) = any.downcast_ref() {
                self.observe_network(SimTime::from_nanos(envelope.at), event);
            } else if let Some(write) = any.downcast_ref() {
                self.checker.ledger.written.observe(write);
            } else if let Some(started) = any.downcast_ref() {
                self.checker.ledger.name_process(started);
            }
            return EventEffects::default();
        };
        let routed = self.locations.as_mut().map(|locations| locations.observe(broker, fact)).unwrap_or_default();
        let effects = self.dispatch_routed(envelope, broker, &routed).or(self.dispatch(envelope, broker, fact));
        effects.or(self.inspect(envelope, broker, fact))
    }

    /// Looks at a node's files if the event shows that it relies on them, or has rewritten them.
    fn inspect_files(&mut self, node: BrokerId, event: &dyn Any) -> Vec<Inspection> {
        let locations = self.locations.as_ref();
        let metadata_disk = || self.inspector.nodes.get(&node)?.metadata_disk.as_ref();
        let found = if let Some(located) = event.downcast_ref() {
            self.files.on_log_event(node, located, locations)
        } else if let Some(shown) = event.downcast_ref() {
            self.files.on_shown_log(node, shown, locations)
        } else if let Some(change) = event.downcast_ref() {
            return self.files.on_entry_change(node, change).into_iter().map(Inspection::Promise).collect();
        } else if let Some(event) = event.downcast_ref() {
            metadata_disk().and_then(|disk| self.files.on_controller_event(node, disk, event)).map(Inspection::Promise)
        } else if let Some(promise) = event.downcast_ref() {
            let action = RaftAction::Sends(*promise);
            metadata_disk().and_then(|disk| self.files.raft_promise(node, disk, action)).map(Inspection::Promise)
        } else {
            None
        };
        Vec::from_iter(found)
    }

    /// Makes the inspections for which an event is the occasion.
    fn inspect(&mut self, envelope: &EventEnvelope, broker: BrokerId, fact: AnyEvent<'_>) -> EventEffects {
        let ledger = &self.checker.ledger;
        let found = match fact {
            _ if !self.inspects_nodes => Vec::new(),
            // No lock is held when a request arrives, and heartbeats arrive even in an idle cluster.
            AnyEvent::Handler(HandlerEvent::Received(_)) => {
                self.inspector.inspect_if_due(ledger, SimTime::from_nanos(envelope.at))
            }
            AnyEvent::Replica(ReplicaEvent::Compacted { partition, end }) => {
                let log = self.inspector.read_compacted(ledger, broker, *partition, *end);
                Vec::from_iter(log.map(|log| (broker, log)))
            }
            _ => Vec::new(),
        };

        let mut effects = EventEffects::default();
        for (node, inspection) in &found {
            effects = effects.or(self.dispatch(envelope, *node, AnyEvent::Inspection(inspection)));
        }
        effects
    }

    /// The ledger models one quorum. Of a second one, it only hears that a broker has got into it.
    fn observe_second_quorum(
        &mut self,
        envelope: &EventEnvelope,
        node: BrokerId,
        event: &ControllerEvent,
    ) -> EventEffects {
        if let ControllerEvent::Applied { record, .. } = event
            && let Record::RegisterBroker { broker_id, .. } = &**record
        {
            let joined = ClusterEvent::JoinedSecondQuorum { broker: broker_id.0 };
            return self.dispatch(envelope, node, AnyEvent::Simulator(&joined));
        }
        EventEffects::default()
    }

    fn observe_network(&self, at: SimTime, event: &NetworkEvent) {
        self.recorder.lock().network(at, event);
    }

    fn dispatch_routed(&mut self, envelope: &EventEnvelope, broker: BrokerId, routed: &[RoutedEvent]) -> EventEffects {
        let events = routed.iter().map(|routed| match routed {
            RoutedEvent::Log(event) => AnyEvent::Log(event),
            RoutedEvent::Simulator(event) => AnyEvent::Simulator(event),
        });
        events.map(|event| self.dispatch(envelope, broker, event)).fold(EventEffects::default(), EventEffects::or)
    }

    fn dispatch(&mut self, envelope: &EventEnvelope, broker: BrokerId, fact: AnyEvent<'_>) -> EventEffects {
        let observed =
            ObservedEvent { at: SimTime::from_nanos(envelope.at), ordinal: envelope.ordinal, broker, event: fact };
        let held = self.checker.violation.is_none();
        // What the run does and reports must be the same with and without inspections.
        let is_in_trace = !fact.kind().is_inspection();
        if is_in_trace && let Some(live) = &mut self.live {
            live.before_event(&observed, &self.checker.ledger);
        }
        // A client's reason must never excuse anything, and its own events are checked.
        if matches!(fact, AnyEvent::ClientDecision(_)) {
            self.checker.ledger.forget_previous_event();
        } else {
            self.checker.observe(&observed);
        }
        if held && let Some(violation) = &mut self.checker.violation {
            self.recorder.lock().name_members(&mut violation.message);
            if let Some(on_violation) = &self.on_violation {
                on_violation(&self.checker);
            }
        }
        if is_in_trace {
            self.update_summaries(&observed);
        }
        let violation = self.checker.violation.as_ref().filter(|_| held);
        let ledger = &self.checker.ledger;
        if violation.is_some() || (is_in_trace && self.recorder.wants(&observed)) {
            let mut recording = self.recorder.lock();
            recording.observe(envelope.node, &observed, ledger);
            if violation.is_some() {
                recording.record_violating_event(&observed, ledger);
            }
        }
        let live = self.live.as_mut().filter(|_| is_in_trace);
        let wakes_step = live.is_some_and(|live| live.after_event(&observed, ledger, &self.recorder));
        if let Some(violation) = violation {
            self.recorder.lock().record_violation(violation, ledger);
        }
        let is_change = self.checker.ledger.metadata.new_record.is_some() || matches!(fact, AnyEvent::Coordinator(_));
        let is_awaited = matches!(fact, AnyEvent::Exchange(exchange) if exchange.is(&self.awaited_apis));
        EventEffects { is_violation: violation.is_some(), is_change: is_change || is_awaited || wakes_step }
    }

    /// Passes an event that the ledger has applied to the observers from which the run's result is made.
    fn update_summaries(&mut self, observed: &ObservedEvent<'_>) {
        let ledger = &self.checker.ledger;
        self.liveness.observe(&observed.event);
        self.liveness.observe_resets(observed.broker, &observed.event);
        if let AnyEvent::Controller(ControllerEvent::Activated { term, .. }) = observed.event
            && self.active_controller.is_none_or(|(known, _)| known < *term)
        {
            self.active_controller = Some((*term, observed.broker));
        }
        self.causes.observe(observed, ledger);
        if let Some(rejections) = &mut self.liveness.rejections {
            rejections.observe(observed, ledger);
        }
        if let Some(states) = &mut self.states {
            states.observe(observed, ledger);
        }
    }
}

/// The effects of one event that the harness must be notified of.
#[derive(Default)]
pub(super) struct EventEffects {
    /// The event caused the run's first invariant violation.
    pub is_violation: bool,
    /// The event committed a new metadata record, comes from a transaction coordinator, is an awaited message, or has
    /// changed a group for which a step waits.
    pub is_change: bool,
}

impl EventEffects {
    fn or(self, other: Self) -> Self {
        Self { is_violation: self.is_violation || other.is_violation, is_change: self.is_change || other.is_change }
    }
}
