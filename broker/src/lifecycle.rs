//! A broker's life as the controller sees it: registration, heartbeats, fencing, leaving in good order.
//!
//! It never touches a partition: it says what the broker is, and hears what the controller makes of that. Heartbeats go
//! over a connection of their own, whose break is the controller's first evidence that this process is gone. Driven by
//! the assembly in `lib.rs`; the rules are in [`state`].

mod state;

use crate::{
    config::ServerConfig,
    controller_link::{ControllerLink, ControllerLinkError},
    event::ReplicaEvent,
    failure::BrokerFailure,
    metadata_cache::MetadataCache,
};
use metadata::record::{Endpoint, FeatureRange};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerEpoch, BrokerId, DirectoryId, IncarnationId, PartitionIndex},
    internal::{CleanShutdownProof, MetadataCheckpoint, heartbeat_age},
    messages::{
        BrokerHeartbeatRequest, BrokerRegistrationRequest, StrBytes,
        broker_registration_request::{Feature, Listener},
    },
};
use runtime::{
    buggify, observe, rand,
    sync::{Notify, Shutdown, watch},
    time,
};
use state::{LifecyclePhase, LifecycleState, LifecycleStep};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// How long one registration or heartbeat may take, the search for the active controller included.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(2_000);

/// What a broker says of itself when it registers.
#[derive(Clone, Debug)]
pub struct RegistrationInfo {
    /// Its id.
    pub node_id: BrokerId,
    /// The cluster that it belongs to.
    pub cluster_id: String,
    /// This start of the process.
    pub incarnation_id: IncarnationId,
    /// Where it is reached.
    pub listeners: Vec<Endpoint>,
    /// The feature levels that it can run at.
    pub features: BTreeMap<String, FeatureRange>,
    /// Its rack.
    pub rack: Option<String>,
    /// Its log directories.
    pub directories: Vec<DirectoryId>,
    /// The logs that have lost records since its clean shutdown, if there was one.
    pub corrupt_logs: Vec<(String, PartitionIndex)>,
    /// The metadata that it followed before this start.
    pub checkpoint: Option<MetadataCheckpoint>,
}

/// The broker's standing with the controller.
pub struct BrokerLifecycle {
    incarnation_id: IncarnationId,
    state: watch::Sender<LifecycleState>,
    /// Woken when there is something to say before the next heartbeat is due.
    wakeup: Notify,
}

impl BrokerLifecycle {
    /// A broker that just started. `previous_broker_epoch` is what its clean shutdown file holds, if it has one.
    pub fn new(incarnation_id: IncarnationId, previous_broker_epoch: Option<BrokerEpoch>) -> Self {
        let state = LifecycleState::new(previous_broker_epoch.unwrap_or(BrokerEpoch::UNKNOWN));
        Self { incarnation_id, state: watch::channel(state).0, wakeup: Notify::new() }
    }

    /// This start of the process.
    pub fn incarnation_id(&self) -> IncarnationId {
        self.incarnation_id
    }

    /// Under which registration the broker acts; `None` until the first was accepted.
    pub fn broker_epoch(&self) -> Option<BrokerEpoch> {
        self.state.borrow().broker_epoch()
    }

    /// Waits for the first registration.
    pub async fn registered(&self) -> BrokerEpoch {
        let mut states = self.state.subscribe();
        let registered = states.wait_for(|state| state.broker_epoch().is_some()).await;
        registered
            .ok()
            .and_then(|state| state.broker_epoch())
            .expect("the sender lives in self, and waited for an epoch")
    }

    /// Says that logs are recovered and the metadata holds this registration: from here on it wants to be unfenced.
    pub fn set_ready(&self) {
        self.advance(LifecyclePhase::Running);
    }

    /// Asks the controller to move this broker's leaderships, and waits until it lets the broker go: at most `limit`, and not
    /// past a `silence` in which no controller answers. Returns whether it did. Afterwards no more heartbeats are sent.
    pub async fn controlled_shutdown(&self, limit: Duration, response_timeout: Duration) -> bool {
        self.advance(LifecyclePhase::ControlledShutdown);
        let deadline = time::now() + limit;
        let mut states = self.state.subscribe();
        let granted = loop {
            if self.state.borrow().next() == LifecycleStep::Done {
                break true;
            }
            // Every answer to a heartbeat counts as a change.
            let next_deadline = deadline.min(time::now() + response_timeout);
            if !matches!(time::timeout_at(next_deadline, states.changed()).await, Ok(Ok(()))) {
                break false;
            }
        };
        self.advance(LifecyclePhase::ShuttingDown);
        granted
    }

    /// Registers again, with the metadata that the broker has now, and waits for that up to `limit`.
    pub async fn register_again(&self, limit: Duration) {
        self.state.send_modify(LifecycleState::register_again);
        self.wakeup.notify_one();
        let mut states = self.state.subscribe();
        drop(
            time::timeout(limit, states.wait_for(|state| !matches!(state.next(), LifecycleStep::Register { .. })))
                .await,
        );
    }

    fn advance(&self, phase: LifecyclePhase) {
        self.state.send_modify(|state| state.advance(phase));
        self.wakeup.notify_one();
    }

    /// Registers and sends heartbeats until the broker has left or the shutdown is requested. Each heartbeat names the log
    /// directories that have failed.
    ///
    /// # Errors
    /// [`BrokerFailure::RegistrationRefused`].
    pub async fn run(
        &self,
        registration: RegistrationInfo,
        link: Arc<ControllerLink>,
        metadata: &MetadataCache,
        failed_directories: impl Fn() -> Vec<DirectoryId> + Send,
        config: &ServerConfig,
        shutdown: Shutdown,
    ) -> Result<(), BrokerFailure> {
        let interval = config.heartbeat_interval;
        loop {
            let step = self.state.borrow().next();
            let attempt = async {
                if buggify!("a heartbeat is late") {
                    time::sleep(interval * rand::range(1..500) as u32 / 250).await;
                }
                match step {
                    LifecycleStep::Register { previous_broker_epoch } => {
                        let failed = failed_directories();
                        let mut registration = registration.clone();
                        registration.directories.retain(|directory| !failed.contains(directory));
                        if self.broker_epoch().is_some() {
                            registration.checkpoint = Some(metadata.image().checkpoint());
                        }
                        Some(self.register(&registration, previous_broker_epoch, &link, config).await)
                    }
                    LifecycleStep::Heartbeat { broker_epoch, want_fence, want_shut_down } => {
                        let is_late = buggify!("a failed log directory is reported late");
                        let failed = if is_late { Vec::new() } else { failed_directories() };
                        let request = BrokerHeartbeatRequest::default()
                            .with_broker_id(registration.node_id.into())
                            .with_broker_epoch(broker_epoch.0)
                            // The offset of the last record that was applied, not of the next.
                            .with_current_metadata_offset(metadata.image().offset().0 - 1)
                            .with_want_fence(want_fence)
                            .with_want_shut_down(want_shut_down)
                            .with_offline_log_dirs(failed.iter().map(|id| id.0).collect());
                        Some(Ok(self.heartbeat(&request, &link, interval).await))
                    }
                    LifecycleStep::Done => None,
                }
            };
            let wait = runtime::select! {
                wait = attempt => wait,
                () = shutdown.requested() => None,
            };
            let Some(wait) = wait.transpose()? else { return Ok(()) };
            runtime::select! {
                () = shutdown.requested() => return Ok(()),
                // The controller suspects a broker whose connection broke, until its next heartbeat.
                () = link.disconnected() => {}
                () = self.wakeup.notified() => {}
                () = time::sleep(wait) => {}
            }
        }
    }

    async fn register(
        &self,
        registration: &RegistrationInfo,
        previous_broker_epoch: BrokerEpoch,
        link: &ControllerLink,
        config: &ServerConfig,
    ) -> Result<Duration, BrokerFailure> {
        let request = registration.request(previous_broker_epoch);
        Ok(match link.call(&request, time::now() + REQUEST_TIMEOUT).await {
            Ok(response) => match ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError) {
                ErrorCode::None => {
                    let broker_epoch = BrokerEpoch(response.broker_epoch);
                    tracing::info!(broker_epoch = broker_epoch.0, "registered");
                    observe::emit(|| ReplicaEvent::Registered { broker_epoch });
                    self.update(|state| state.on_registered(broker_epoch))
                }
                code => {
                    let state = self.state.borrow().clone();
                    if state.is_fatal(code, heartbeat_age(&response), config.session_timeout) {
                        return Err(BrokerFailure::RegistrationRejected { broker_id: registration.node_id, code });
                    }
                    if state.is_first_rejection() {
                        tracing::warn!(%code, "the controller refuses the registration; retrying");
                    }
                    self.update(LifecycleState::on_registration_rejected)
                }
            },
            Err(error) => on_call_failure(&error, config.heartbeat_interval),
        })
    }

    async fn heartbeat(&self, request: &BrokerHeartbeatRequest, link: &ControllerLink, interval: Duration) -> Duration {
        match link.call(request, time::now() + REQUEST_TIMEOUT).await {
            Ok(response) => match ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError) {
                ErrorCode::None => {
                    self.update(|state| state.on_heartbeat(response.is_fenced, response.should_shut_down, interval))
                }
                code => {
                    tracing::info!(%code, "the controller refuses a heartbeat");
                    self.update(|state| state.on_heartbeat_rejected(code, interval))
                }
            },
            Err(error) => on_call_failure(&error, interval),
        }
    }

    /// Changes the state, and says when to go on.
    fn update(&self, update: impl FnOnce(&mut LifecycleState) -> Duration) -> Duration {
        let mut wait = Duration::ZERO;
        self.state.send_modify(|state| wait = update(state));
        wait
    }
}

impl RegistrationInfo {
    /// The request for it (KIP-631; `log_dirs` KIP-858, `previous_broker_epoch` KIP-966).
    fn request(&self, previous_broker_epoch: BrokerEpoch) -> BrokerRegistrationRequest {
        let text = |text: &str| StrBytes::from_string(text.to_owned());
        let listener = |endpoint: &Endpoint| {
            Listener::default()
                .with_name(text(&endpoint.name))
                .with_host(text(&endpoint.host))
                .with_port(endpoint.port)
                .with_security_protocol(endpoint.security_protocol.code())
        };
        let feature = |(name, range): (&String, &FeatureRange)| {
            Feature::default()
                .with_name(text(name))
                .with_min_supported_version(range.min)
                .with_max_supported_version(range.max)
        };
        let mut request = BrokerRegistrationRequest::default()
            .with_broker_id(self.node_id.into())
            .with_cluster_id(text(&self.cluster_id))
            .with_incarnation_id(self.incarnation_id.0)
            .with_listeners(self.listeners.iter().map(listener).collect())
            .with_features(self.features.iter().map(feature).collect())
            .with_rack(self.rack.as_deref().map(text))
            .with_log_dirs(self.directories.iter().map(|directory| directory.0).collect());
        if previous_broker_epoch != BrokerEpoch::UNKNOWN {
            let corrupt_logs = self.corrupt_logs.clone();
            CleanShutdownProof { broker_epoch: previous_broker_epoch, corrupt_logs }.add_to(&mut request);
        }
        if let Some(checkpoint) = &self.checkpoint {
            checkpoint.add_to(&mut request);
        }
        request
    }
}

/// What to wait after a call without an answer: the call itself has waited already.
fn on_call_failure(error: &ControllerLinkError, interval: Duration) -> Duration {
    tracing::debug!(%error, "no answer from the controller");
    interval.min(Duration::from_millis(100))
}
