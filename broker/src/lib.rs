//! The broker: serves the Kafka APIs, and stores and replicates partitions.
//!
//! This file only wires the components together. The layers, each of which uses only those below it: `server` reads
//! requests and sends responses; `handlers` implement the APIs; `replication` fetches from leaders and reports ISR
//! changes to the controller; `replica_manager` applies metadata changes to the replicas, and `lifecycle` manages
//! registration and heartbeats; `partition` is one replica, and `metadata_cache` holds the cluster metadata;
//! `remote_storage` is the object store of tiered storage.

// To prove a task `Send`, the compiler follows its types from the services down to the queues of a disk.
#![recursion_limit = "256"]

pub mod clock;
pub mod config;
mod controller_addresses;
pub mod controller_link;
pub mod coordinator;
pub mod current_image;
pub mod delayed_fetch;
mod expiry;
pub mod fetch_sessions;
pub mod group_coordinator;
pub mod inter_broker;
pub mod metrics;
pub mod partition;
pub mod remote_storage;
pub mod replica_manager;
pub mod replication;
pub mod share_coordinator;
pub mod throttle;
pub mod transaction_coordinator;
mod voter_tracking;

mod auto_creation;
pub mod batch_validation;
mod conditions;
mod failure;
mod forwarding;
mod group_lag;
mod handlers;
mod lifecycle;
mod metadata_cache;
mod not_ready;
mod reachability;
mod report;
mod server;
mod share_partitions;
mod topic_configs;

pub use broker_events as event;
pub use config::{BrokerConfig, ListenerConfig, ServerConfig};
pub use failure::{BrokerFailure, METADATA_CHECKPOINT};
pub use group_lag::GroupLag;
pub use not_ready::BrokerNotReady;
pub use replica_manager::LogDirLoadError;

use collections::SortedMap;
use controller_link::ControllerLink;
use handlers::{NodeLinks, Services};
use inter_broker::InterBrokerClient;
use lifecycle::{BrokerLifecycle, RegistrationInfo};
use metadata::config::{PropertyOrigin, broker_keys, cordon, tiering};
use metadata::delta::MetadataChanges;
use metadata::image::{BrokerImage, Image, Machine, supported_features, supported_metadata_versions};
use metadata::record::{Endpoint, FeatureRange};
use metadata_cache::MetadataSource;
use protocol::ids::{BrokerEpoch, BrokerId, IncarnationId, MetadataOffset};
use protocol::internal::NodeCondition;
use remote_storage::{RemoteStorage, sweeping::FolderSweeper};
use replica_manager::{LoadedReplicas, ReplicaManager, ReplicaManagerConfig};
use replication::{
    assignments, catch_up::CatchUpState, fetcher::FetcherConfig, fetchers::FetcherManager,
    isr_updates::AlterPartitionManager, log_info,
};
use runtime::{
    disk::Disk,
    rand,
    sync::{Shutdown, ShutdownTrigger, shutdown, watch},
    task::{self, JoinHandle},
    time,
};
use security::{ClientSecurity, ListenerPeers, ListenerSecurity, SecurityConfigError};
use server::BoundListener;
use socket_server::{
    conditions::ControllerConditions,
    exposition::MetricWriter,
    metrics::ServerMetrics,
    node_security::NodeSecurity,
    server::{ListenerRole, SocketServer},
};
use std::{fmt, io, sync::Arc, time::Duration};

/// How long a controlled shutdown waits for the controller to move leaderships before the broker stops anyway.
const CONTROLLED_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a controlled shutdown waits without any controller response. When a whole cluster stops, no controller may
/// be left.
const CONTROLLER_RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a shutdown waits for connections and tasks once a log directory hangs.
const BLOCKED_TASKS_WAIT: Duration = Duration::from_secs(1);
/// After a slow disk has caught up, the time to read the requests that wait in sockets, and for followers to fetch them.
const BACKLOG_WAIT: Duration = Duration::from_secs(1);

/// The reason why a broker failed to start.
#[derive(Debug, thiserror::Error)]
pub enum BrokerError {
    /// No controller is configured.
    #[error("a broker needs the address of at least one controller")]
    NoControllers,
    /// No listener has the name of the inter-broker listener.
    #[error("the inter-broker listener {0} is not in 'listeners'")]
    NoInterBrokerListener(String),
    /// The configuration of TLS or SASL cannot be used.
    #[error(transparent)]
    Security(#[from] SecurityConfigError),
    /// Tiered storage is enabled without a usable address of the object store.
    #[error("cannot use the object store of remote.log.storage.url: {0}")]
    RemoteStorage(runtime::objects::ObjectError),
    /// A listener's address is in use, or does not belong to this host.
    #[error("cannot listen on {address}")]
    Bind {
        /// The bind address, `host:port`.
        address: String,
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
    /// The log directories cannot be used.
    #[error(transparent)]
    Load(#[from] LogDirLoadError),
}

/// A broker's listeners, and its logins to the other nodes.
struct BrokerNetwork {
    /// Serves clients, other brokers and the controllers.
    inter_broker: BoundListener,
    /// Serve clients, and the nodes that have another inter-broker listener.
    others: Vec<BoundListener>,
    security: NodeSecurity,
    brokers: InterBrokerClient,
    controller_login: Option<Arc<ClientSecurity>>,
}

/// The listeners that do not accept connections yet.
struct PendingListeners {
    server: Arc<SocketServer>,
    /// Waits for current metadata, if that can revoke its trust.
    inter_broker: Option<BoundListener>,
    /// Wait until the broker is unfenced.
    clients: Vec<BoundListener>,
}

/// The channel on which a task reports a fatal error.
type FailureSlot = Arc<watch::Sender<Option<BrokerFailure>>>;

/// A running broker. Dropping it stops it abruptly; [`Broker::stop`] first moves its leaderships to other brokers.
pub struct Broker {
    services: Arc<Services>,
    server: Arc<SocketServer>,
    last_group_lag: group_lag::GroupLagCache,
    serving: watch::Receiver<bool>,
    failure: FailureSlot,
    /// The broker epoch of the last clean shutdown. It remains valid until the broker registers.
    unused_proof: Option<BrokerEpoch>,
    stop_heartbeats: ShutdownTrigger,
    stop_tasks: ShutdownTrigger,
    /// Stops watching for hung log directories when it is dropped, after the logs are closed.
    _stop_monitor: ShutdownTrigger,
    heartbeats: JoinHandle<()>,
    tasks: Vec<JoinHandle<()>>,
}

impl Broker {
    /// Binds the listeners, opens the log directories with log recovery where needed, and starts registration, metadata
    /// fetching and replication. It returns before clients are served: their connections wait until the controller
    /// unfences the broker ([`Broker::ready`]).
    ///
    /// # Errors
    /// See [`BrokerError`].
    pub async fn start(mut config: BrokerConfig, disks: Vec<Disk>) -> Result<Self, BrokerError> {
        if config.properties.node_id().is_none() {
            // The broker's dynamic configuration is looked up by the `node.id` in its static configuration.
            let properties = Arc::make_mut(&mut config.properties);
            let id = config.node_id.to_string();
            properties.set("node.id", &id, PropertyOrigin::CommandLine).expect("the broker id is not negative");
        }
        if config.controllers.is_empty() && config.bootstrap_servers.is_empty() {
            return Err(BrokerError::NoControllers);
        }
        if let Some(Err(error)) = RemoteStorage::open(&config.properties) {
            return Err(BrokerError::RemoteStorage(error));
        }
        let network = BrokerNetwork::bind(&config).await?;
        let incarnation_id = IncarnationId(rand::uuid());
        let loaded = ReplicaManager::load(partitions_config(&config, incarnation_id), disks).await?;
        Ok(Self::assemble(config, network, incarnation_id, loaded))
    }

    fn assemble(
        config: BrokerConfig,
        network: BrokerNetwork,
        incarnation_id: IncarnationId,
        loaded: LoadedReplicas,
    ) -> Self {
        let LoadedReplicas { partitions, previous_broker_epoch, corrupt_logs: corrupt, removed_logs, channels } =
            loaded;
        partitions.load_earlier_cleanup();
        let mut registration = registration(&config, incarnation_id, network.endpoints(), &partitions);
        let BrokerNetwork { inter_broker, others, security, brokers, controller_login: login } = network;
        let unused_proof = previous_broker_epoch.filter(|_| corrupt.is_empty());
        registration.corrupt_logs = corrupt;
        registration.removed_logs = removed_logs;
        let fetching = fetcher_config(&config, brokers.clone());
        let cluster_id = config.cluster_id.clone();
        let (links, source, voters_link) = links(&config, &partitions, brokers, login);
        let controllers = links.controllers.clone();
        let heartbeat_link = source.heartbeats.clone();
        let lifecycle = BrokerLifecycle::new(incarnation_id, previous_broker_epoch);
        let services = Arc::new(Services::new(config, partitions.clone(), links, security, lifecycle));
        let failure = Arc::new(watch::channel(None).0);

        let (stop_heartbeats, heartbeat_shutdown) = shutdown();
        let heartbeats = spawn_vital(
            "broker-heartbeat",
            &failure,
            heartbeats(services.clone(), registration, heartbeat_link, heartbeat_shutdown),
        );
        let (serve_clients, serving) = watch::channel(false);
        let server = Arc::new(server::create(&services, serving.clone()));
        let listeners: Vec<String> = [&inter_broker].into_iter().chain(&others).map(ToString::to_string).collect();
        let mut held = Some(inter_broker);
        if let Some(listener) = held.take_if(|listener| !listener.has_revocable_trust()) {
            listener.serve(&server);
        }
        let pending = PendingListeners { server: server.clone(), inter_broker: held, clients: others };
        let (stop_tasks, stop) = shutdown();
        let (_stop_monitor, monitoring) = shutdown();
        task::spawn_critical("log-directory-monitor", partitions.clone().monitor_directories(monitoring));
        let repairs = partitions.clone().run_repairs(fetching.brokers.clone(), channels.repairs, stop.clone());
        let catching_up = catch_up(services.clone(), fetching.brokers.clone(), serving.clone(), stop.clone());
        let context = partitions.context().clone();
        let sweeper =
            FolderSweeper::new(context.local, context.remote.clone(), context.image.clone(), context.expiry.clone());
        if let Some(sweeper) = &sweeper {
            let sweeping = sweep(sweeper.clone(), services.forwarding.clone(), serving.clone(), stop.clone());
            task::spawn_critical("remote-folder-sweeper", sweeping);
        }
        let fetchers = FetcherManager::new(context.clone(), fetching, channels.fetching);
        let isr_updates = AlterPartitionManager::new(partitions.clone(), controllers.clone(), channels.proposals);
        let voters = voter_tracking::run(voters_link, services.metadata.clone(), partitions.clone(), stop.clone());
        let assigning = assignments::run(context, controllers.clone(), channels.assignments, stop.clone());
        let clients = serve_when_unfenced(services.clone(), pending, serve_clients, failure.clone(), stop.clone());
        let tasks = vec![
            spawn_vital(
                "metadata-follower",
                &failure,
                follow_metadata(services.clone(), source, sweeper, stop.clone()),
            ),
            task::spawn_critical("replica-fetcher-manager", replicate(&services, fetchers, &serving, stop.clone())),
            task::spawn_critical("catch-up", catching_up),
            task::spawn_critical("voter-tracking", voters),
            task::spawn_critical("isr-updates", isr_updates.run(stop.clone())),
            task::spawn_critical("directory-assignments", assigning),
            task::spawn_critical("log-info", log_info::run(partitions.clone(), controllers, cluster_id, stop.clone())),
            task::spawn_critical("replica-manager", partitions.clone().run(stop.clone())),
            task::spawn_critical("log-repairs", repairs),
            task::spawn_critical("log-cleaner", partitions.run_cleaner(stop)),
            task::spawn_critical("client-listeners", clients),
        ];
        tracing::info!(node_id = %services.config.node_id, listeners = listeners.join(","), "broker started");
        Self {
            services,
            server,
            last_group_lag: Arc::default(),
            serving,
            failure,
            unused_proof,
            stop_heartbeats,
            stop_tasks,
            _stop_monitor,
            heartbeats,
            tasks,
        }
    }

    /// Returns the id under which the broker registers with the controller (`node.id`).
    pub fn node_id(&self) -> BrokerId {
        self.services.config.node_id
    }

    /// Returns the latest metadata image that the broker has applied.
    pub fn image(&self) -> Arc<Image> {
        self.services.metadata.image()
    }

    /// Returns the replicas on this broker, for inspection.
    pub fn partitions(&self) -> &Arc<ReplicaManager> {
        &self.services.partitions
    }

    /// Returns the number of fetch sessions, of consumers and of followers.
    pub fn fetch_session_count(&self) -> usize {
        self.services.fetch_sessions.lock().len()
    }

    /// Returns the number of share sessions, of which a member has at most one.
    pub fn share_session_count(&self) -> usize {
        self.services.shares.session_count()
    }

    /// Returns why a rolling restart must not proceed past this broker, or `None` if it may: the broker serves clients,
    /// the active controller responds to it, and since it started it has caught up with its leaders and other brokers have
    /// reached it. Until it has caught up, a call visits every partition.
    ///
    /// An offline log directory is no reason: Docker Swarm would kill the node, and with it the other directories.
    pub fn not_ready_reason(&self) -> Option<BrokerNotReady> {
        let Services { lifecycle, server_config, .. } = &*self.services;
        let image = self.image();
        if !*self.serving.borrow() || !image.is_active(self.node_id()) {
            return Some(BrokerNotReady::Fenced);
        }
        if !lifecycle.has_controller_within(server_config.session_timeout) {
            return Some(BrokerNotReady::NoController);
        }
        match self.services.catch_up.state(&self.services.partitions) {
            CatchUpState::OutsideIsr => return Some(BrokerNotReady::CatchingUp),
            CatchUpState::Behind(_) => return Some(BrokerNotReady::BehindLeader),
            CatchUpState::Done => {}
        }
        if !self.services.reachability.is_reachable(&image, self.node_id()) {
            return Some(BrokerNotReady::NotReached);
        }
        None
    }

    /// Adds the conditions of the controller in the same process to those that this broker reports.
    pub fn include_conditions_of(&self, controller: ControllerConditions) {
        self.services.local_controller.get_or_init(|| controller);
    }

    /// Returns a future for the node's conditions, the worst first. It does not hold up the shutdown.
    pub fn conditions(&self) -> impl Future<Output = Vec<NodeCondition>> + Send + use<> {
        let services = self.services.clone();
        async move { services.conditions().await }
    }

    /// Returns the metrics of this broker's listeners.
    pub fn server_metrics(&self) -> &ServerMetrics {
        &self.services.metrics
    }

    /// Returns the TLS and SASL state of this broker's listeners and logins.
    pub fn security(&self) -> &NodeSecurity {
        &self.services.security
    }

    /// Writes the metrics that only a broker has. It visits every partition, so it must not run on an async thread.
    /// `all_partitions` includes the per-partition series regardless of the partition count.
    ///
    /// # Errors
    /// Fails only if the encoder does.
    pub fn write_metrics(&self, out: &mut MetricWriter<'_>, all_partitions: bool) -> fmt::Result {
        report::write(out, &self.services, all_partitions)
    }

    /// Waits until the broker serves clients.
    pub async fn ready(&self) {
        // An error means that the broker is stopping and will never be ready.
        let _ = self.serving.clone().wait_for(|serving| *serving).await;
    }

    /// Waits for a fatal error, or until the broker must restart to use a log directory again. The caller must then stop
    /// the broker.
    pub async fn failed(&self) -> BrokerFailure {
        let mut failure = self.failure.subscribe();
        let task_failure = async { failure.wait_for(Option::is_some).await.ok().and_then(|failure| failure.clone()) };
        runtime::select! {
            () = self.services.partitions.all_directories_failed() => BrokerFailure::LogDirectories,
            failure = task_failure => failure.expect("self owns the sender, and the wait ends only with a failure"),
            paths = self.services.partitions.directories_resumed() => BrokerFailure::DirectoriesResumed(paths),
        }
    }

    /// Shuts down gracefully: moves leaderships to other brokers (if `controlled.shutdown.enable` is set), closes all
    /// connections and logs, and writes the clean shutdown file.
    pub async fn stop(self) {
        let Self { services, server, .. } = self;
        let Services { config, server_config, partitions, lifecycle, .. } = &*services;
        // Skip controlled shutdown after a fatal error: the controller's state for this broker differs from its own.
        let has_failed = self.failure.borrow().is_some();
        if !has_failed {
            wait_for_delayed_writes(&server, partitions).await;
        }
        if !has_failed
            && server_config.controlled_shutdown
            && !lifecycle.controlled_shutdown(CONTROLLED_SHUTDOWN_TIMEOUT, CONTROLLER_RESPONSE_TIMEOUT).await
        {
            tracing::warn!("controlled shutdown timed out: stopping without the controller's approval");
        }
        self.stop_tasks.request();
        let stopped = async {
            server.stop().await;
            for task in self.tasks {
                // A panic has already been logged, and leaves nothing to stop.
                let _ = task.await;
            }
        };
        runtime::select! {
            () = stopped => {}
            () = async { partitions.any_directory_hangs().await; time::sleep(BLOCKED_TASKS_WAIT).await } => {}
        }
        services.share_coordinator.stop();
        services.shares.stop();
        services.transactions.stop();
        services.coordinator.stop();
        self.stop_heartbeats.request();
        let _ = self.heartbeats.await;
        partitions.shutdown(lifecycle.broker_epoch().or(self.unused_proof)).await;
        tracing::info!(node_id = %config.node_id, "broker stopped");
    }
}

/// Waits until the writes that a slow disk has delayed are appended, while the broker still leads their partitions. A
/// disk that stays slow gets the time after which a silent one fails.
async fn wait_for_delayed_writes(server: &SocketServer, partitions: &ReplicaManager) {
    let has_delayed_writes = || server.has_queued_writes() || partitions.has_slow_directory();
    if !has_delayed_writes() {
        return;
    }

    tracing::warn!("broker waits for a slow log directory before it stops");
    let started = time::now();
    let mut delayed_at = started;
    while delayed_at.elapsed() < BACKLOG_WAIT && started.elapsed() < partitions.io_timeout() {
        time::sleep(partition::STALL_POLL_INTERVAL).await;
        if has_delayed_writes() {
            delayed_at = time::now();
        }
    }
}

impl BrokerNetwork {
    async fn bind(config: &BrokerConfig) -> Result<Self, BrokerError> {
        let name = config.inter_broker_listener.clone();
        let mut security = NodeSecurity::new(config.properties.clone());
        let mut inter_broker = None;
        let mut others = Vec::new();
        for listener in &config.listeners {
            if listener.name == name {
                let secured = security.add_listener(&listener.name, ListenerPeers::Nodes).await?;
                inter_broker = Some(bind(listener, ListenerRole::Shared, secured).await?);
            } else {
                let secured = security.add_listener(&listener.name, ListenerPeers::Clients).await?;
                others.push(bind(listener, ListenerRole::Clients, secured).await?);
            }
        }
        let inter_broker = inter_broker.ok_or_else(|| BrokerError::NoInterBrokerListener(name.clone()))?;
        let login = security.add_broker_login(&name).await?;
        let brokers = InterBrokerClient { local: config.node_id, security: login, listener: name };
        let controller_login = security.add_controller_login().await?;
        Ok(Self { inter_broker, others, security, brokers, controller_login })
    }

    /// Returns the endpoints to register. The first has the name of the inter-broker listener.
    fn endpoints(&self) -> Vec<Endpoint> {
        [&self.inter_broker].into_iter().chain(&self.others).map(|listener| listener.endpoint().clone()).collect()
    }
}

async fn bind(
    listener: &ListenerConfig,
    role: ListenerRole,
    security: Arc<ListenerSecurity>,
) -> Result<BoundListener, BrokerError> {
    let bound = BoundListener::bind(listener, role, security).await;
    bound.map_err(|cause| BrokerError::Bind { address: listener.bind.clone(), cause })
}

/// Creates the broker's links to the other nodes. Responses keep their order on a connection, so each kind of request
/// has its own: a client's large request must not hold up an ISR change or a heartbeat. The last one asks for the voters.
fn links(
    config: &BrokerConfig,
    partitions: &ReplicaManager,
    brokers: InterBrokerClient,
    login: Option<Arc<ClientSecurity>>,
) -> (NodeLinks, MetadataSource, Arc<ControllerLink>) {
    let addresses = Arc::new(voter_tracking::load(config, partitions));
    let client_id = |name| format!("broker-{}{name}", config.node_id);
    let link = |name| ControllerLink::new(addresses.clone(), client_id(name), login.clone());
    let [controllers, voters] = ["", "-voters"].map(|name| Arc::new(link(name)));
    let idle_ms = u64::try_from(config.properties.value(broker_keys::CONNECTIONS_MAX_IDLE_MS)).ok();
    let forwarding = Arc::new(link("-forwarding").reconnecting_after(idle_ms.map(|ms| Duration::from_millis(ms) / 2)));
    let heartbeats = Arc::new(link("-heartbeat").notifying(controllers.clone()).notifying(forwarding.clone()));
    let source = MetadataSource {
        node_id: config.node_id,
        cluster_id: config.cluster_id.clone(),
        controllers: addresses,
        security: login,
        metadata_versions: supported_metadata_versions(&config.properties),
        heartbeats,
    };
    (NodeLinks { controllers, forwarding, brokers }, source, voters)
}

/// Spawns a task whose error or panic is fatal for the broker.
fn spawn_vital(
    name: &'static str,
    slot: &FailureSlot,
    work: impl Future<Output = Result<(), BrokerFailure>> + Send + 'static,
) -> JoinHandle<()> {
    let slot = slot.clone();
    let work = task::spawn(name, work);
    task::spawn("vital-task-monitor", async move {
        if let Err(failure) = work.await.unwrap_or(Err(BrokerFailure::Panicked)) {
            slot.send_replace(Some(failure));
        }
    })
}

/// Registers the broker and sends its heartbeats.
async fn heartbeats(
    services: Arc<Services>,
    registration: RegistrationInfo,
    link: Arc<ControllerLink>,
    stop: Shutdown,
) -> Result<(), BrokerFailure> {
    services
        .lifecycle
        .run(registration, link, &services.metadata, &services.partitions, &services.server_config, stop)
        .await
}

/// Follows the metadata log, and applies each change to the replicas and the coordinators.
async fn follow_metadata(
    services: Arc<Services>,
    source: MetadataSource,
    sweeper: Option<Arc<FolderSweeper>>,
    stop: Shutdown,
) -> Result<(), BrokerFailure> {
    let apply_changes = |image: &Image, changes: &MetadataChanges| {
        services.partitions.apply(image, changes);
        if let Some(sweeper) = &sweeper {
            sweeper.apply(image, changes);
        }
        report_cordon(&services, image);
        services.share_coordinator.apply(image, changes);
        services.shares.apply(changes);
        services.coordinator.apply(image, changes);
        services.transactions.apply(image, changes);
    };
    let followed = services.metadata.follow(source, apply_changes, stop).await;
    if matches!(followed, Err(BrokerFailure::MetadataDiverged(_))) {
        // The controller must drop the restored ISRs before this broker stops, or it elects from them.
        services.lifecycle.register_again(services.server_config.session_timeout).await;
    }
    followed
}

/// Finds out when the broker has caught up with its leaders, and then ends.
async fn catch_up(
    services: Arc<Services>,
    brokers: InterBrokerClient,
    mut serving: watch::Receiver<bool>,
    stop: Shutdown,
) {
    let work = async {
        let is_serving = serving.wait_for(|serving| *serving).await.is_ok();
        if is_serving {
            services.catch_up.run(&services.partitions, &brokers).await;
        }
    };
    stop.unless_requested(Box::pin(work)).await;
}

/// Deletes unused folders from the object store once the broker serves, and therefore has current metadata.
async fn sweep(
    sweeper: Arc<FolderSweeper>,
    controllers: Arc<ControllerLink>,
    mut serving: watch::Receiver<bool>,
    stop: Shutdown,
) {
    // An error means that the broker is stopping.
    if serving.wait_for(|is_serving| *is_serving).await.is_ok() {
        stop.unless_requested(sweeper.run(&controllers)).await;
    }
}

/// Tells the controller at once if the next image changes `cordoned.log.dirs`.
fn report_cordon(services: &Services, next: &Image) {
    let properties = &services.config.properties;
    let value = cordon::value(next, properties);
    if value == cordon::value(&services.metadata.image(), properties) {
        return;
    }
    match cordon::validate(&value, properties) {
        Ok(()) => tracing::info!(value, "cordoned log directories changed"),
        // A client has set it at a controller, which knows no paths, or `log.dirs` has changed since.
        Err(error) => tracing::warn!(value, %error, "broker ignores an entry of cordoned.log.dirs"),
    }
    services.lifecycle.heartbeat_now();
}

/// Runs the replica fetchers and the tests of reachability. With TLS they start once the broker serves, and so never
/// trust a broker by a store that a dynamic config has replaced. They also wait on a disk that is nearly full, where
/// retention must run first.
fn replicate(
    services: &Services,
    fetchers: FetcherManager,
    serving: &watch::Receiver<bool>,
    stop: Shutdown,
) -> impl Future<Output = ()> + Send + use<> {
    let must_wait = services.security.needs_refresh() || services.partitions.started_nearly_full();
    let mut serving = serving.clone();
    let metadata = services.metadata.clone();
    let brokers = fetchers.brokers().clone();
    async move {
        // An error means that the broker is stopping.
        if !must_wait || serving.wait_for(|is_serving| *is_serving).await.is_ok() {
            runtime::select! {
                () = fetchers.run(metadata.clone(), stop) => {}
                () = reachability::test_others(brokers, metadata) => {}
            }
        }
    }
}

/// Waits until the metadata has this broker's registration, and therefore every earlier change. Then raises a retention
/// that a restore has shortened, switches to the dynamic stores, frees space on full disks and requests unfencing, and
/// starts serving clients once the broker is unfenced. From then on, keeps the certificates current.
async fn serve_when_unfenced(
    services: Arc<Services>,
    PendingListeners { server, inter_broker, clients }: PendingListeners,
    serving: watch::Sender<bool>,
    failure: FailureSlot,
    stop: Shutdown,
) {
    let metadata = &services.metadata;
    let lifecycle = &services.lifecycle;
    let node_id = services.config.node_id;
    let security = &services.security;
    let unfenced = async {
        let far_future = time::now() + Duration::from_secs(u64::from(u32::MAX));
        let broker_epoch = lifecycle.registered().await;
        metadata.wait_until(far_future, |image| image.offset() > MetadataOffset(broker_epoch.0)).await;
        Box::pin(services.partitions.keep_earlier_cleanup(metadata, &services.forwarding)).await;
        security.restore(&metadata.image()).await?;
        if let Some(listener) = inter_broker {
            listener.serve(&server);
        }
        services.partitions.free_space_after_start().await;
        lifecycle.set_ready();
        metadata.wait_until(far_future, |image| image.is_active(node_id)).await;
        Ok::<_, BrokerFailure>(())
    };
    let unfenced = runtime::select! {
        () = stop.requested() => return,
        unfenced = unfenced => unfenced,
    };
    if let Err(error) = unfenced {
        failure.send_replace(Some(error));
        return;
    }
    for listener in clients {
        listener.serve(&server);
    }
    serving.send_replace(true);
    tracing::info!(%node_id, "broker serves clients");
    log_syncing_partitions(&metadata.image(), node_id);
    if security.needs_refresh() {
        security.clone().run(|| Image::clone(&metadata.image()), stop).await;
    }
}

fn partitions_config(config: &BrokerConfig, incarnation_id: IncarnationId) -> ReplicaManagerConfig {
    ReplicaManagerConfig {
        node_id: config.node_id,
        cluster_id: config.cluster_id.clone(),
        incarnation_id,
        properties: config.properties.clone(),
    }
}

fn registration(
    config: &BrokerConfig,
    incarnation_id: IncarnationId,
    listeners: Vec<Endpoint>,
    partitions: &ReplicaManager,
) -> RegistrationInfo {
    let mut features: SortedMap<String, FeatureRange> =
        supported_features(supported_metadata_versions(&config.properties))
            .map(|feature| (feature.name.to_owned(), FeatureRange { min: feature.min, max: feature.max }))
            .into();
    if config.properties.value(broker_keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE) {
        features.insert(tiering::BROKER_FEATURE.to_owned(), FeatureRange { min: 0, max: 1 });
    }
    if partitions.ignores_case() {
        features.insert(protocol::topic_name::IGNORES_CASE_FEATURE.to_owned(), FeatureRange { min: 0, max: 1 });
    }
    if config.properties.value(broker_keys::GREGOR_SINGLE_MACHINE_SYNC_ENABLE) {
        let configured = config.properties.value(broker_keys::GREGOR_MACHINE_ID);
        let boot_id = runtime::process::boot_id();
        let machine = Machine::new(configured.as_deref(), &boot_id.id, boot_id.is_shared);
        log_machine(machine);
        features.extend(machine.features());
    } else {
        tracing::info!(
            "broker syncs no partition whose ISR is on one machine: gregor.single.machine.sync.enable=false"
        );
    }

    RegistrationInfo {
        node_id: config.node_id,
        cluster_id: config.cluster_id.clone(),
        incarnation_id,
        listeners,
        features,
        rack: config.rack.clone(),
        directories: partitions.online_directories(),
        corrupt_logs: Vec::new(),
        removed_logs: Vec::new(),
        checkpoint: partitions.read_metadata_checkpoint(),
    }
}

fn log_machine(machine: Machine<'_>) {
    if machine.is_trusted {
        tracing::info!(%machine, "broker syncs each partition whose whole ISR is on its machine");
    } else {
        tracing::info!(
            %machine,
            "broker cannot tell its machine from another, and syncs as if they were one: on separate machines, set \
             gregor.machine.id"
        );
    }
}

/// Logs how many of the broker's partitions sync at its start. Later, `gregor topic describe` shows that.
fn log_syncing_partitions(image: &Image, node_id: BrokerId) {
    let Some(machine) = image.broker(node_id).and_then(BrokerImage::machine) else { return };
    let hosted = image.partitions().map(|(_, state)| state).filter(|state| state.replicas.contains(&node_id));
    // A partition that recovers from a crash has no ISR yet.
    let isrs = Vec::from_iter(hosted.map(|state| if state.isr.is_empty() { &state.replicas } else { &state.isr }));
    let syncing = isrs.iter().filter(|isr| image.are_on_one_machine(isr.iter().copied())).count();
    tracing::info!(%machine, partitions = isrs.len(), syncing, "broker counts its partitions that sync on one machine");
}

fn fetcher_config(config: &BrokerConfig, brokers: InterBrokerClient) -> FetcherConfig {
    let properties = &config.properties;
    FetcherConfig {
        brokers,
        rack: config.rack.clone().unwrap_or_default(),
        wait_max: properties.value(broker_keys::REPLICA_FETCH_WAIT_MAX_MS),
        bytes_min: properties.value(broker_keys::REPLICA_FETCH_MIN_BYTES),
        partition_bytes_max: properties.value(broker_keys::REPLICA_FETCH_MAX_BYTES),
        response_bytes_max: properties.value(broker_keys::REPLICA_FETCH_RESPONSE_MAX_BYTES),
        // Without a pause, a fetcher whose attempts fail at once would never yield.
        backoff_max: properties.value(broker_keys::REPLICA_FETCH_BACKOFF_MS).max(Duration::from_millis(1)),
        socket_timeout: properties.value(broker_keys::REPLICA_SOCKET_TIMEOUT_MS),
    }
}
