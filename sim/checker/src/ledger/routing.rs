//! Pure. Passes each event to the subjects of the ledger that it concerns, with what they need to know of the others.

use super::Ledger;
use crate::event::observed::{AnyEvent, ObservedEvent};
use history::event::ProcessStarted;
use metadata::event::ControllerEvent;
use scenario::Scenario;

mod clients;
mod cluster;
mod logs;
mod records;
mod replicas;
mod tiers;

impl Ledger {
    /// Takes the properties and timeouts of a run from its scenario.
    pub fn configure(&mut self, scenario: &Scenario) {
        self.setup.configure(scenario);
        self.health.configure(scenario);
        self.reads.configure(scenario);
        self.access.is_enforced = scenario.cluster.secured;
        self.access.allows_unprotected = scenario.cluster.allows_unprotected();
    }

    /// Records which client a process belongs to.
    pub fn name_process(&mut self, started: &ProcessStarted) {
        self.client_transactions.names.observe(started);
    }

    /// Returns the name of the client that has a writer id or a reader id.
    pub fn client_name(&self, id: u32) -> String {
        self.client_transactions.names.name(id)
    }

    /// Updates the ledger with one event.
    pub fn apply(&mut self, observed: &ObservedEvent<'_>) {
        let node = observed.broker;
        self.forget_previous_event();
        self.now = observed.at;
        // An inspection must not change the run, so it reaches only what no choice of faults depends on.
        match observed.event {
            AnyEvent::Handler(event) => return self.requests.observe(node, event, &self.metadata, self.now),
            AnyEvent::GroupOperation(event) => return self.sessions.group_operation(event, self.now),
            AnyEvent::Inspection(_) => return,
            _ => {}
        }
        self.journal.observe(observed.event);
        self.metadata.track_offsets(observed);
        self.quorum.forget_abandoned_removals(&self.health, self.now);

        match observed.event {
            AnyEvent::Log(event) => self.log_event(node, event),
            AnyEvent::Replica(event) => self.replica_event(node, event),
            AnyEvent::Coordinator(event) => self.transactions.observe(node, event, &self.committed, self.now),
            AnyEvent::Controller(ControllerEvent::Applied { offset, record }) => self.metadata_record(*offset, record),
            AnyEvent::Controller(event) => {
                self.quorum.observe(node, event);
                self.raft.observe(node, event);
            }
            AnyEvent::Simulator(event) => {
                self.objects.cluster_event(event, self.now);
                self.cluster_event(event);
            }
            AnyEvent::Tier(event) => self.tier_event(node, event),
            AnyEvent::Object(event) => self.objects.observe(event, self.now),
            AnyEvent::Client(event) => {
                self.sent.observe(event, self.now);
                self.reads.client_event(event);
            }
            AnyEvent::Share(event) => self.shares.observe(node, event, self.now),
            AnyEvent::ShareClient(event) => self.shares.client_event(event),
            AnyEvent::Member(event) => self.reads.member_event(event),
            AnyEvent::Exchange(exchange) => self.sessions.observe(node, exchange, &self.setup, &self.health, self.now),
            AnyEvent::Transaction(_)
            | AnyEvent::ClientDecision(_)
            | AnyEvent::Tenant(_)
            | AnyEvent::Mirror(_)
            | AnyEvent::Handler(_)
            | AnyEvent::GroupOperation(_)
            | AnyEvent::Inspection(_) => {}
        }

        self.mirrors.observe(&self.metadata);
        self.transactions.date_transitions(self.now);
        self.health.observe(observed);
        self.access.observe(observed, &self.metadata, &self.nodes);
        self.observe_client_transactions(observed.event);
    }

    /// Forgets what the latest event has changed, which concerns no later one.
    pub fn forget_previous_event(&mut self) {
        self.requests.forget_previous_event();
        self.metadata.new_record = None;
        self.committed.new_batches.clear();
        self.transactions.newly_committed.clear();
        self.committed.newly_cut = None;
    }
}
