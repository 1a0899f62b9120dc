//! Broker lifecycle: registration, heartbeats, fencing and controlled shutdown.
//!
//! This module reports the broker's state to the controller and applies the responses. It never touches a partition.
//! Heartbeats use a dedicated connection, and a disconnect is the controller's first evidence that the process has
//! died. Driven by `lib.rs`; the state machine is in [`state`].

mod contact;
mod state;

pub use contact::AcceptedHeartbeat;

use crate::{
    config::ServerConfig,
    controller_link::{ControllerLink, ControllerLinkError},
    event::{RegistrationRejection, ReplicaEvent},
    failure::BrokerFailure,
    metadata_cache::MetadataCache,
    replica_manager::ReplicaManager,
};
use collections::SortedMap;
use contact::ControllerContact;
use metadata::record::{Endpoint, FeatureRange};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerEpoch, BrokerId, DirectoryId, IncarnationId, PartitionIndex, TopicPartition},
    internal::{CleanShutdownProof, MetadataCheckpoint, heartbeat_age, with_removed_logs},
    messages::{
        BrokerHeartbeatRequest, BrokerRegistrationRequest, StrBytes,
        broker_registration_request::{Feature, Listener},
    },
};
use runtime::{
    buggify, observe, rand,
    sync::{Lock, LockRank, Notify, Shutdown, watch},
    time::{self, Instant},
};
use state::{LifecyclePhase, LifecycleState, LifecycleStep};
use std::{sync::Arc, time::Duration};

/// The timeout of one registration or heartbeat request, including discovery of the active controller.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(2_000);

/// The contents of this broker's BrokerRegistration request.
#[derive(Clone, Debug)]
pub struct RegistrationInfo {
    /// The broker's `node.id`.
    pub node_id: BrokerId,
    /// The id of the cluster that the broker belongs to.
    pub cluster_id: String,
    /// The id of this process incarnation.
    pub incarnation_id: IncarnationId,
    /// The advertised listeners.
    pub listeners: Vec<Endpoint>,
    /// The supported range of levels for each feature.
    pub features: SortedMap<String, FeatureRange>,
    /// The broker's rack, if configured.
    pub rack: Option<String>,
    /// The ids of the broker's log directories.
    pub directories: Vec<DirectoryId>,
    /// The logs that have lost records since the last clean shutdown, if there was one.
    pub corrupt_logs: Vec<(String, PartitionIndex)>,
    /// The logs that have vanished from the broker's log directories while it was down.
    pub removed_logs: Vec<TopicPartition>,
    /// The metadata position that the broker had reached before this start.
    pub checkpoint: Option<MetadataCheckpoint>,
}

/// Manages the broker's registration and heartbeat session with the active controller.
pub struct BrokerLifecycle {
    incarnation_id: IncarnationId,
    state: watch::Sender<LifecycleState>,
    /// Notified to send the next request without waiting for the heartbeat interval.
    wakeup: Notify,
    contact: Lock<ControllerContact>,
}

impl BrokerLifecycle {
    /// Creates the lifecycle of a starting broker. `previous_broker_epoch` comes from the clean shutdown file, if any.
    pub fn new(incarnation_id: IncarnationId, previous_broker_epoch: Option<BrokerEpoch>) -> Self {
        let state = LifecycleState::new(previous_broker_epoch.unwrap_or(BrokerEpoch::UNKNOWN));
        let contact = Lock::new(LockRank::LastHeartbeat, ControllerContact::default());
        Self { incarnation_id, state: watch::channel(state).0, wakeup: Notify::new(), contact }
    }

    /// Returns the id of this process incarnation.
    pub fn incarnation_id(&self) -> IncarnationId {
        self.incarnation_id
    }

    /// Returns the current broker epoch, or `None` until the first registration is accepted.
    pub fn broker_epoch(&self) -> Option<BrokerEpoch> {
        self.state.borrow().broker_epoch()
    }

    /// Returns whether the active controller has accepted a registration or a heartbeat within `age`. A controller
    /// without a quorum accepts neither.
    pub fn has_controller_within(&self, age: Duration) -> bool {
        self.last_accepted().is_some_and(|last| last.at.elapsed() <= age)
    }

    /// Returns the last registration or heartbeat that the active controller has accepted.
    pub fn last_accepted(&self) -> Option<AcceptedHeartbeat> {
        self.contact.lock().last_accepted
    }

    /// Waits for the first registration to be accepted and returns the broker epoch.
    pub async fn registered(&self) -> BrokerEpoch {
        let mut states = self.state.subscribe();
        let registered = states.wait_for(|state| state.broker_epoch().is_some()).await;
        registered
            .ok()
            .and_then(|state| state.broker_epoch())
            .expect("self owns the sender, and the awaited state has a broker epoch")
    }

    /// Starts to request unfencing. Call it once the logs are recovered and the metadata contains this registration.
    pub fn set_ready(&self) {
        self.advance(LifecyclePhase::Running);
    }

    /// Requests a controlled shutdown and waits until the controller has moved the broker's leaderships and approved
    /// it. Gives up after `limit`, or after `response_timeout` without any response. Returns whether it was approved.
    /// Heartbeats stop in either case.
    pub async fn controlled_shutdown(&self, limit: Duration, response_timeout: Duration) -> bool {
        self.advance(LifecyclePhase::ControlledShutdown);
        let deadline = time::now() + limit;
        let mut states = self.state.subscribe();
        let granted = loop {
            if self.state.borrow().next() == LifecycleStep::Done {
                break true;
            }
            // Every heartbeat response counts as a change.
            let next_deadline = deadline.min(time::now() + response_timeout);
            if !matches!(time::timeout_at(next_deadline, states.changed()).await, Ok(Ok(()))) {
                break false;
            }
        };
        self.advance(LifecyclePhase::ShuttingDown);
        granted
    }

    /// Registers again with the broker's current metadata position, and waits up to `limit` for the registration.
    pub async fn register_again(&self, limit: Duration) {
        self.state.send_modify(LifecycleState::register_again);
        self.wakeup.notify_one();
        let mut states = self.state.subscribe();
        drop(
            time::timeout(limit, states.wait_for(|state| !matches!(state.next(), LifecycleStep::Register { .. })))
                .await,
        );
    }

    /// Sends the next heartbeat without waiting for its interval.
    pub fn heartbeat_now(&self) {
        self.wakeup.notify_one();
    }

    fn advance(&self, phase: LifecyclePhase) {
        self.state.send_modify(|state| state.advance(phase));
        self.wakeup.notify_one();
    }

    /// Registers and sends heartbeats until the controlled shutdown ends or `shutdown` is requested. Each heartbeat
    /// lists the failed and the cordoned log directories.
    ///
    /// # Errors
    /// [`BrokerFailure::RegistrationRejected`] if the controller keeps rejecting the registration.
    pub async fn run(
        &self,
        registration: RegistrationInfo,
        link: Arc<ControllerLink>,
        metadata: &MetadataCache,
        replicas: &ReplicaManager,
        config: &ServerConfig,
        shutdown: Shutdown,
    ) -> Result<(), BrokerFailure> {
        let interval = config.heartbeat_interval;
        loop {
            let step = self.state.borrow().next();
            let attempt = async {
                if buggify!("late-broker-heartbeat") {
                    time::sleep(interval * rand::range(1..500) as u32 / 250).await;
                }
                match step {
                    LifecycleStep::Register { previous_broker_epoch } => {
                        let failed = replicas.failed_directories();
                        let mut registration = registration.clone();
                        registration.directories.retain(|directory| !failed.contains(directory));
                        if self.broker_epoch().is_some() {
                            registration.checkpoint = Some(metadata.image().checkpoint());
                        }
                        Some(self.register(&registration, previous_broker_epoch, &link, config).await)
                    }
                    LifecycleStep::Heartbeat { broker_epoch, want_fence, want_shut_down } => {
                        let is_late = buggify!("late-directory-failure-report");
                        let failed = if is_late { Vec::new() } else { replicas.failed_directories() };
                        let known = MetadataCheckpoint { position: replicas.metadata_position(), ..Default::default() };
                        let cordoned = replicas.cordoned_directories();
                        let request = BrokerHeartbeatRequest::default()
                            .with_unknown_tagged_field(MetadataCheckpoint::TAG, known.encode())
                            .with_broker_id(registration.node_id.into())
                            .with_broker_epoch(broker_epoch.0)
                            // The field holds the offset of the last applied record, not the next offset.
                            .with_current_metadata_offset(metadata.image().offset().0 - 1)
                            .with_want_fence(want_fence)
                            .with_want_shut_down(want_shut_down)
                            .with_cordoned_log_dirs(cordoned.map(|all| all.iter().map(|id| id.0).collect()))
                            .with_offline_log_dirs(failed.iter().map(|id| id.0).collect());
                        Some(Ok(self.heartbeat(&request, &link, config).await))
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
                // After a disconnect, the controller suspects the broker until its next heartbeat.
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
        link: &Arc<ControllerLink>,
        config: &ServerConfig,
    ) -> Result<Duration, BrokerFailure> {
        let request = registration.request(previous_broker_epoch);
        let sent_at = time::now();
        Ok(match link.call(&request, sent_at + REQUEST_TIMEOUT).await {
            Ok(response) => match ErrorCode::from_wire(response.error_code) {
                ErrorCode::None => {
                    let broker_epoch = BrokerEpoch(response.broker_epoch);
                    tracing::debug!(broker_epoch = broker_epoch.0, "broker registered");
                    observe::emit(|| ReplicaEvent::Registered { broker_epoch });
                    self.contact.lock().on_accepted(sent_at);
                    self.update(|state| state.on_registered(broker_epoch))
                }
                code => {
                    let state = self.state.borrow().clone();
                    if state.is_fatal(code, heartbeat_age(&response), config.session_timeout) {
                        return Err(BrokerFailure::RegistrationRejected { broker_id: registration.node_id, code });
                    }
                    if state.is_first_rejection() {
                        let rejection = RegistrationRejection(code);
                        tracing::warn!("broker {rejection}");
                        observe::emit(|| ReplicaEvent::RegistrationRejected(rejection));
                    }
                    self.update(LifecycleState::on_registration_rejected)
                }
            },
            Err(error) => self.on_call_failure(sent_at, &error, config.heartbeat_interval),
        })
    }

    async fn heartbeat(
        &self,
        request: &BrokerHeartbeatRequest,
        link: &Arc<ControllerLink>,
        config: &ServerConfig,
    ) -> Duration {
        let interval = config.heartbeat_interval;
        let sent_at = time::now();
        match link.heartbeat(request, interval, config.session_timeout, sent_at + REQUEST_TIMEOUT).await {
            Ok(response) => match ErrorCode::from_wire(response.error_code) {
                ErrorCode::None => {
                    self.contact.lock().on_accepted(sent_at);
                    self.update(|state| state.on_heartbeat(response.is_fenced, response.should_shut_down, interval))
                }
                code => {
                    tracing::info!(%code, "controller rejected broker heartbeat");
                    self.update(|state| state.on_heartbeat_rejected(code, interval))
                }
            },
            Err(error) => self.on_call_failure(sent_at, &error, interval),
        }
    }

    /// Logs a failed call and returns the retry delay, which is short because the call itself has already waited.
    fn on_call_failure(&self, sent_at: Instant, error: &ControllerLinkError, interval: Duration) -> Duration {
        self.contact.lock().on_failure(sent_at, error);
        interval.min(Duration::from_millis(100))
    }

    /// Applies a state transition and returns the delay before the next request.
    fn update(&self, update: impl FnOnce(&mut LifecycleState) -> Duration) -> Duration {
        let mut wait = Duration::ZERO;
        self.state.send_modify(|state| wait = update(state));
        wait
    }
}

impl RegistrationInfo {
    /// Builds the BrokerRegistration request (KIP-631; `log_dirs` KIP-858, `previous_broker_epoch` KIP-966).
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
        with_removed_logs(request, &self.removed_logs)
    }
}
