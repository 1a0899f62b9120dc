//! The cluster controller: manages cluster metadata and commits every change through Raft before it responds.
//!
//! The Kafka logic is in [`control`], a pure state machine. Two I/O layers surround it: `server` receives requests,
//! runs them through the state machine and responds, and `raft` commits and applies the records. The crate does not
//! depend on the broker; brokers reach it over the controller plane.
//!
//! ```text
//! server -> server/handlers -> server/decisions -> control          generates records; no state change yet
//!                                               -> raft             commits and applies the records
//!                                               <- responses
//! ```

mod config;
pub mod control;
mod raft;
mod report;
mod server;

pub use config::ControllerConfig;
pub use metadata::event;
pub use protocol::address;
pub use raft::{
    DynamicQuorumConfig, IDENTITY_FILE, Leadership, LogOpenError, MemberEndpoint, QuorumOptions, RaftStartError,
    describe_raft_request, describe_raft_response, raft_snapshot_end, replay_raft_frame,
};

use control::{ControllerState, ControllerStateConfig};
use futures_util::future::BoxFuture;
use metadata::config::broker_keys;
use metadata::image::{Image, supported_metadata_versions};
use protocol::{
    ids::BrokerId,
    security::{ClusterSecret, SecurityProtocol},
};
use raft::{QuorumConfig, Raft};
use runtime::{
    disk::{DirectoryLock, Disk},
    net::Listener,
    sync::{Lock, LockRank, Shutdown, ShutdownTrigger, shutdown},
    task::{self, JoinHandle},
};
use security::{ListenerPeers, ListenerSecurity, SecurityConfigError};
use server::{
    ActiveController, BrokerFetches, BrokerProber, ChangeCounts, ChangeLog, ControllerApis, ControllerHandle,
};
use socket_server::{
    authorizer::{Authorizer, Principal},
    metrics::ServerMetrics,
    node_security::NodeSecurity,
    quotas::QuotaManager,
};
use std::{io, net::SocketAddr, sync::Arc, time::Duration};
use thiserror::Error;

/// An error that prevents the controller from starting.
#[derive(Debug, Error)]
pub enum ControllerError {
    /// This node is not listed in `controller.quorum.voters`.
    #[error("node {0} is not in controller.quorum.voters")]
    NotAVoter(BrokerId),
    /// The listener address is in use or is not an address of this host.
    #[error("cannot listen on {address}")]
    Bind {
        /// The listener address, as `host:port`.
        address: String,
        /// The underlying OS error.
        #[source]
        cause: io::Error,
    },
    /// The metadata log directory cannot be locked, usually because another process holds the lock.
    #[error("{directory} is in use by another process, or cannot be locked")]
    Locked {
        /// The path of the metadata log directory.
        directory: String,
        /// The underlying OS error.
        #[source]
        cause: io::Error,
    },
    /// The configuration of TLS or SASL cannot be used.
    #[error(transparent)]
    Security(#[from] SecurityConfigError),
    /// Raft cannot start from the state on disk.
    #[error(transparent)]
    Raft(#[from] RaftStartError),
}

/// A running controller. Dropping it stops it abruptly; [`Controller::stop`] transfers leadership first.
pub struct Controller {
    node_id: BrokerId,
    address: SocketAddr,
    raft: Raft,
    /// The value of `gregor.log.dir.io.timeout.ms`.
    io_timeout: Duration,
    change_counts: Arc<Lock<ChangeCounts>>,
    metrics: Arc<ServerMetrics>,
    security: Arc<NodeSecurity>,
    disk: Disk,
    stop_event_loop: ShutdownTrigger,
    stop_serving: Arc<ShutdownTrigger>,
    event_loop: JoinHandle<()>,
    serving: Vec<JoinHandle<()>>,
    _lock: DirectoryLock,
}

impl Controller {
    /// Binds the configured listener and joins the quorum.
    ///
    /// # Errors
    /// [`ControllerError`].
    pub async fn start(config: ControllerConfig, disk: Disk) -> Result<Self, ControllerError> {
        Self::start_on(bind(&config.bind).await?, config, disk).await
    }

    /// Like [`Controller::start`], but uses an existing listener and ignores `bind`. With ephemeral ports, bind all
    /// listeners first to learn the voters' addresses.
    ///
    /// # Errors
    /// [`ControllerError`].
    pub fn start_on(
        listener: Listener,
        config: ControllerConfig,
        disk: Disk,
    ) -> BoxFuture<'static, Result<Self, ControllerError>> {
        // The crate that polls a future compiles it. Without the box, each caller would compile all of openraft.
        Box::pin(Self::join_quorum(listener, config, disk))
    }

    async fn join_quorum(listener: Listener, config: ControllerConfig, disk: Disk) -> Result<Self, ControllerError> {
        let node_id = config.node_id;
        if !config.voters.is_empty() && !config.voters.contains_key(&node_id) {
            return Err(ControllerError::NotAVoter(node_id));
        }
        let lock = lock(&disk)?;
        let address = listener.local_address();
        let mut security = NodeSecurity::new(config.properties.clone());
        let listeners = secure_listeners(listener, &config, &mut security).await?;
        let quorum = QuorumConfig {
            node_id,
            cluster_id: config.cluster_id.clone(),
            voters: config.voters.clone(),
            dynamic: config.dynamic.clone(),
            metadata_versions: supported_metadata_versions(&config.properties),
            security: security.add_controller_login().await?,
        };
        if config.properties.list(broker_keys::PROCESS_ROLES).contains(&"broker") {
            // The node's own broker connects to this controller.
            security.check_logins()?;
        }
        let raft = Raft::start(&disk, quorum.clone(), config.quorum.clone()).await?;
        let (stop_event_loop, event_loop) = shutdown();
        let (stop_serving, serving) = shutdown();
        let stop_serving = Arc::new(stop_serving);
        let (decisions, commands) = ControllerHandle::channel();
        let prober = Arc::new(BrokerProber::new(&config, &mut security).await);
        let change_log = ChangeLog::new();
        let change_counts = change_log.counts();
        let active_controller = ActiveController {
            raft: raft.clone(),
            control: new_state(&config),
            change_log,
            commands,
            handle: decisions.clone(),
            prober: prober.clone(),
            balance_interval: config.balance_interval,
            shutdown: event_loop,
        };
        let handlers = Arc::new(new_apis(&config, quorum, &raft, &decisions));
        let metrics = handlers.metrics.clone();
        let security = Arc::new(security);
        tracing::info!(%node_id, %address, "controller started");
        let mut tasks =
            vec![task::spawn_critical("controller-server", server::serve(listeners, handlers, serving.clone()))];
        if security.needs_refresh() {
            let security = security.clone();
            let applied = raft.applied().clone();
            // The probes must not log in to a broker by a trust store that a dynamic config has replaced.
            security.refresh(&applied.image()).await;
            tasks.push(task::spawn_critical(
                "controller-security",
                security.run(move || applied.image(), serving.clone()),
            ));
        }
        tasks.push(spawn_vital("controller-background", &raft, run_background_tasks(raft.clone(), prober, serving)));
        let event_loop =
            spawn_vital("controller-event-loop", &raft, run_event_loop(active_controller, stop_serving.clone()));
        Ok(Self {
            node_id,
            address,
            raft,
            io_timeout: config.properties.value(broker_keys::GREGOR_LOG_DIR_IO_TIMEOUT_MS),
            change_counts,
            metrics,
            security,
            disk,
            stop_event_loop,
            stop_serving,
            event_loop,
            serving: tasks,
            _lock: lock,
        })
    }

    /// Returns the listener's local address.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns this controller's `node.id`.
    pub fn node_id(&self) -> BrokerId {
        self.node_id
    }

    /// Returns the metadata that is committed and applied on this node.
    pub fn image(&self) -> Image {
        self.raft.applied().image()
    }

    /// Returns the quorum leader known to this node, if any.
    pub fn leader(&self) -> Option<BrokerId> {
        self.leadership().leader
    }

    /// Returns this node's view of the current term and leader.
    pub fn leadership(&self) -> Leadership {
        self.raft.leadership().current()
    }

    /// Returns whether this controller votes. It does not while it catches up after starting with an empty log.
    pub fn is_voting(&self) -> bool {
        self.raft.is_voting()
    }

    /// Waits until this controller fails, for example on a disk error or a hung disk, and returns the reason. A failed
    /// controller serves no requests; the caller can only stop it and start a new one.
    pub async fn failed(&self) -> String {
        let mut leadership = self.raft.leadership();
        runtime::select! {
            () = async { while leadership.changed().await {} } => {}
            reason = self.raft.directory_hangs(self.io_timeout) => {
                runtime::mark!("controller: stops because its metadata disk hangs");
                tracing::error!(reason, "controller failed");
                return reason;
            }
        }
        self.raft.failure().unwrap_or_else(|| "the controller was stopped".to_owned())
    }

    /// Shuts down gracefully: stops processing requests, transfers leadership to another controller and flushes the
    /// log. It gives up if the metadata log directory hangs.
    pub async fn stop(self) {
        let raft = self.raft.clone();
        let io_timeout = self.io_timeout;
        runtime::select! {
            // In another task, because it takes the lock of the log.
            _ = task::spawn("controller-shutdown", self.stop_gracefully()) => {}
            reason = raft.directory_hangs(io_timeout) => tracing::error!(reason, "controller shutdown failed"),
        }
    }

    async fn stop_gracefully(self) {
        self.stop_event_loop.request();
        // If the task panicked, the panic was already reported and nothing is left to stop.
        let _ = self.event_loop.await;
        self.raft.transfer_leadership().await;
        self.raft.stop().await;
        self.stop_serving.request();
        for task in self.serving {
            let _ = task.await;
        }
        tracing::info!(node_id = %self.node_id, "controller stopped");
    }
}

async fn bind(address: &str) -> Result<Listener, ControllerError> {
    Listener::bind(address).await.map_err(|cause| ControllerError::Bind { address: address.to_owned(), cause })
}

/// Binds the listeners after the `first`, and loads the TLS and SASL configuration of all.
async fn secure_listeners(
    first: Listener,
    config: &ControllerConfig,
    security: &mut NodeSecurity,
) -> Result<Vec<(Listener, Arc<ListenerSecurity>)>, ControllerError> {
    let mut listeners = vec![(first, security.add_listener(&config.listener, ListenerPeers::Nodes).await?)];
    let is_anonymous = listeners[0].1.protocol == SecurityProtocol::Plaintext;
    // A quorum could never form, because a controller admits only super users until it has caught up.
    let has_peers = config.voters.len().max(config.dynamic.initial_voters.len()) != 1;
    if is_anonymous && has_peers && Authorizer::new(&config.properties).restricts(&Principal::anonymous()) {
        let reason = "lacks User:ANONYMOUS, which nodes are on a PLAINTEXT controller listener: add it";
        return Err(SecurityConfigError { key: "super.users".to_owned(), reason: reason.to_owned() }.into());
    }
    for (name, address) in &config.other_listeners {
        listeners.push((bind(address).await?, security.add_listener(name, ListenerPeers::Clients).await?));
    }
    Ok(listeners)
}

fn new_apis(
    config: &ControllerConfig,
    quorum: QuorumConfig,
    raft: &Raft,
    decisions: &ControllerHandle,
) -> ControllerApis {
    ControllerApis {
        listener: config.listener.as_str().into(),
        quorum,
        raft: raft.clone(),
        controller: decisions.clone(),
        authorizer: Arc::new(Authorizer::new(&config.properties)),
        quotas: QuotaManager::new(&config.properties),
        broker_fetches: Lock::new(LockRank::Innermost, BrokerFetches::default()),
        metrics: Arc::default(),
        request_timeout: config.request_timeout,
        properties: config.properties.clone(),
    }
}

fn new_state(config: &ControllerConfig) -> ControllerState {
    let mut secret = ClusterSecret([0; 32]);
    runtime::rand::fill(&mut secret.0);
    let state = ControllerState::new(ControllerStateConfig {
        cluster_id: config.cluster_id.clone(),
        properties: config.properties.clone(),
        session_timeout_ms: config.broker_session_timeout.as_millis() as u64,
    });
    state.with_bootstrap(secret, config.bootstrap_records.clone())
}

/// Locks the metadata log directory for this process.
fn lock(disk: &Disk) -> Result<DirectoryLock, ControllerError> {
    let directory = raft::DIRECTORY;
    let locked = disk.create_directory(directory).and_then(|()| disk.lock(&format!("{directory}/.lock")));
    locked.map_err(|cause| ControllerError::Locked { directory: format!("{}/{directory}", disk.root()), cause })
}

/// Runs the controller's event loop. If Raft fails, also stops the server, which would otherwise serve stale metadata
/// and keep reporting the last known leader.
async fn run_event_loop(active_controller: ActiveController, stop_serving: Arc<ShutdownTrigger>) {
    if let Err(failure) = active_controller.run().await {
        tracing::error!(failure, "Raft has stopped unexpectedly: controller no longer serves requests");
        stop_serving.request();
    }
}

/// Runs the background tasks of both active and standby controllers.
async fn run_background_tasks(raft: Raft, prober: Arc<BrokerProber>, shutdown: Shutdown) {
    runtime::select! {
        () = shutdown.requested() => {}
        () = raft.run_background_tasks() => {}
        () = prober.probe_new_brokers(raft.applied()) => {}
    }
}

/// Spawns a task whose panic fails the controller, which would otherwise remain leader without processing requests.
fn spawn_vital(name: &'static str, raft: &Raft, work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    let raft = raft.clone();
    let work = task::spawn(name, work);
    task::spawn("vital-task-monitor", async move {
        if let Err(error) = work.await {
            raft.fail(error.to_string()).await;
        }
    })
}
