//! Pure. The active controller's state machine: turns a request and a metadata image into records and a response.
//!
//! A decision has no side effects. The I/O layer (`server.rs`) takes one request at a time and decides it against an
//! image that includes committed *and already proposed* records. It proposes the records as one batch, and sends the
//! response once they are committed and applied. A batch is applied atomically, and the image is also valid after each
//! individual record: a broker leaves every ISR before it is fenced, and is unfenced before it becomes a leader.
//!
//! Each request type has one file in `control/operations/`, which calls the decision logic in the other modules.
//!
//! Broker liveness is not replicated: [`BrokerSessions`] tracks heartbeats in memory. The I/O layer makes these calls:
//!
//! ```text
//!   became active    control.activate(&image, now)             -> effects: probe every broker
//!   a request        request.handle(&mut control, &image, now) -> Decision { records, response, .. }
//!   records applied  control.applied(&image, now)
//!   a timer          control.sessions_mut().tick(now)          -> effects: probe, fence
//! ```

mod acls;
mod alter_configs;
mod brokers;
mod changes;
mod configs;
mod directories;
mod draft;
mod features;
pub(crate) mod operations;
mod partitions;
mod placement;
mod producer_ids;
mod quotas;
mod recoveries;
mod sessions;
mod slices;
mod topics;
mod users;

pub use changes::ChangeSet;
pub use sessions::{BrokerSessions, ProbeResult, SessionEffect};

pub(crate) use draft::MetadataDraft;
use metadata::config::Properties;
use metadata::image::Image;
use metadata::record::Record;
use operations::Operation;
use protocol::ids::{MonotonicMillis, TermId};
use protocol::security::ClusterSecret;
use recoveries::RecoveryTracker;
use runtime::mutant;
use std::sync::Arc;

/// The static configuration of the controller state machine.
#[derive(Clone, Debug)]
pub struct ControllerStateConfig {
    /// The cluster id from `meta.properties`. A broker must register with the same id.
    pub cluster_id: String,
    /// This node's static configuration, which includes topic defaults and limits on admin operations.
    pub properties: Arc<Properties>,
    /// `broker.session.timeout.ms`: the time without a heartbeat after which a broker is fenced, in milliseconds.
    pub session_timeout_ms: u64,
}

/// The result of a request: one atomic batch of records, and a response. If there are no records, the response may be
/// sent once the image that the decision was based on is committed.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision<R> {
    /// The metadata records to commit, in order.
    pub records: Vec<Record>,
    /// What the records change, and why.
    pub changes: ChangeSet,
    /// The response to send after the commit.
    pub response: R,
}

/// The controller state machine. It holds the state that is not replicated: broker sessions, the log reports for
/// unclean recovery, and the id of the current term.
#[derive(Debug)]
pub struct ControllerState {
    config: ControllerStateConfig,
    sessions: BrokerSessions,
    recoveries: RecoveryTracker,
    term_id: Option<TermId>,
    /// Becomes the cluster secret, unless the cluster has one.
    secret: Option<ClusterSecret>,
    /// The features and the users that a new cluster starts with.
    bootstrap_records: Vec<Record>,
}

impl ControllerState {
    /// Creates an inactive controller without broker sessions.
    #[mutant("session-expires-late", config.session_timeout_ms => config.session_timeout_ms * 3)]
    pub fn new(config: ControllerStateConfig) -> Self {
        let sessions = BrokerSessions::new(config.session_timeout_ms, config.properties.has_fast_failover());
        Self {
            config,
            sessions,
            recoveries: RecoveryTracker::default(),
            term_id: None,
            secret: None,
            bootstrap_records: Vec::new(),
        }
    }

    /// Sets the random id of the term that this controller now leads. The `Bootstrap` operation records it.
    pub fn begin_term(&mut self, term_id: TermId) {
        self.term_id = Some(term_id);
    }

    /// Sets the random bytes for a cluster without a secret, and the features and users of a new cluster.
    pub fn with_bootstrap(self, secret: ClusterSecret, bootstrap_records: Vec<Record>) -> Self {
        Self { secret: Some(secret), bootstrap_records, ..self }
    }

    /// Returns the broker sessions.
    pub fn sessions(&self) -> &BrokerSessions {
        &self.sessions
    }

    /// Returns the broker sessions, so that the caller can report probe results and broken connections.
    pub fn sessions_mut(&mut self) -> &mut BrokerSessions {
        &mut self.sessions
    }

    /// Called when this controller becomes active. Restarts all broker sessions and returns an immediate probe for each
    /// broker.
    pub fn activate(&mut self, image: &Image, now: MonotonicMillis) -> Vec<SessionEffect> {
        self.recoveries.clear();
        if partitions::is_recovering_from_restore(image) {
            self.recoveries.record_restore(now);
        }
        self.sessions.activate(image, now)
    }

    /// Updates the broker sessions from the new image after records were committed and applied.
    pub fn applied(&mut self, image: &Image, now: MonotonicMillis) {
        self.sessions.applied(image, now);
    }

    /// Decides an operation against an image, without side effects.
    fn decide<O: Operation>(&self, image: &Image, operation: &O, now: MonotonicMillis) -> Decision<O::Response> {
        let mut draft = MetadataDraft::new(image, &self.config.properties);
        let response = operation.decide(self, &mut draft, now);
        draft.into_decision(response)
    }
}

#[cfg(test)]
mod fixture;
#[cfg(test)]
mod invariants;
#[cfg(test)]
mod tests;
