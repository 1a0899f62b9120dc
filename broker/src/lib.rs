//! The broker: serves the Kafka APIs, and stores and replicates partitions.
//!
//! This file only wires the components together. The layers, each of which uses only those below it: `server` reads
//! requests and sends responses; `handlers` implement the APIs; `replication` fetches from leaders and reports ISR
//! changes to the controller; `partitions` applies metadata changes to the replicas, and `lifecycle` manages
//! registration and heartbeats; `partition` is one replica, and `metadata_cache` holds the cluster metadata.

pub mod config;
pub mod controller_link;
pub mod coordinator;
pub mod event;
mod expiry;
pub mod fetch_sessions;
pub mod group_coordinator;
pub mod inter_broker;
pub mod metrics;
pub mod partition;
pub mod replica_manager;
pub mod replication;
pub mod report;
pub mod throttle;
pub mod transaction_coordinator;

mod failure;
mod handlers;
mod lifecycle;
mod metadata_cache;
mod server;

pub use config::{BrokerConfig, ListenerConfig, ServerConfig};
pub use failure::{BrokerFailure, METADATA_CHECKPOINT};
pub use replica_manager::LogDirLoadError;

use controller_link::ControllerLink;
use handlers::{NodeLinks, Services};
use inter_broker::InterBrokerClient;
use lifecycle::{BrokerLifecycle, RegistrationInfo};
use metadata::config::PropertyOrigin;
use metadata::delta::MetadataChanges;
use metadata::image::{Image, SOLE_LISTENER, supported_features, supported_metadata_versions};
use metadata::record::{Endpoint, FeatureRange, SecurityProtocol};
use metadata_cache::MetadataSource;
use protocol::ids::{BrokerEpoch, BrokerId, IncarnationId, MetadataOffset};
use replica_manager::{LoadedReplicas, ReplicaManager, ReplicaManagerConfig};
use replication::{
    assignments, fetcher::FetcherConfig, fetchers::FetcherManager, isr_updates::AlterPartitionManager, log_info,
};
use requests::node_security::NodeSecurity;
use runtime::{
    disk::Disk,
    rand,
    sync::{Shutdown, ShutdownTrigger, shutdown, watch},
    task::{self, JoinHandle},
    time,
};
use security::{ClientSecurity, ListenerSecurity, SecurityConfigError};
use server::{BoundListener, ListenerRole, SocketServer};
use std::{io, sync::Arc, time::Duration};

/// How long a controlled shutdown waits for the controller to move leaderships before the broker stops anyway.
const CONTROLLED_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a controlled shutdown waits without any controller response. When a whole cluster stops, no controller may
/// be left.
const CONTROLLER_RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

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
    /// See [`ListenerRole::Interim`].
    interim: Option<BoundListener>,
    /// Serve only clients.
    others: Vec<BoundListener>,
    security: NodeSecurity,
    brokers: InterBrokerClient,
    controller_login: Option<Arc<ClientSecurity>>,
}

/// The channel on which a task reports a fatal error.
type FailureSlot = Arc<watch::Sender<Option<BrokerFailure>>>;

/// A running broker. Dropping it stops it abruptly; [`Broker::stop`] first moves its leaderships to other brokers.
pub struct Broker {
    services: Arc<Services>,
    server: Arc<SocketServer>,
    serving: watch::Receiver<bool>,
    failure: FailureSlot,
    /// The broker epoch of the last clean shutdown. It remains valid until the broker registers.
    unused_proof: Option<BrokerEpoch>,
    stop_heartbeats: ShutdownTrigger,
    stop_tasks: ShutdownTrigger,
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
            let (properties, id) = (Arc::make_mut(&mut config.properties), config.node_id.to_string());
            properties.set("node.id", &id, PropertyOrigin::CommandLine).expect("the broker id is not negative");
        }
        if config.controllers.is_empty() {
            return Err(BrokerError::NoControllers);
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
        let LoadedReplicas { partitions, previous_broker_epoch, corrupt_logs: corrupt, channels } = loaded;
        let mut registration = registration(&config, incarnation_id, network.endpoints(), &partitions);
        let BrokerNetwork { inter_broker, interim, others, security, brokers, controller_login: login } = network;
        let unused_proof = previous_broker_epoch.filter(|_| corrupt.is_empty());
        registration.corrupt_logs = corrupt;
        let fetching = fetcher_config(&config, brokers.clone());
        let (principal, cluster_id) = (metadata_cache::principal(config.node_id), config.cluster_id.clone());
        let client_id = |name| format!("broker-{}{name}", config.node_id);
        let link = |name| ControllerLink::new(config.controllers.clone(), client_id(name), login.clone());
        // Responses keep their order on a connection: a client's large request must not hold up an ISR change.
        let (controllers, forwarding) = (Arc::new(link("")), Arc::new(link("-forwarding")));
        let heartbeat_link = Arc::new(link("-heartbeat").notifying(controllers.clone()).notifying(forwarding.clone()));
        let source = MetadataSource {
            node_id: config.node_id,
            cluster_id: config.cluster_id.clone(),
            controllers: config.controllers.clone(),
            security: login,
            metadata_versions: supported_metadata_versions(&config.properties),
            heartbeats: heartbeat_link.clone(),
        };
        let lifecycle = BrokerLifecycle::new(incarnation_id, previous_broker_epoch);
        let links = NodeLinks { controllers: controllers.clone(), forwarding, brokers };
        let services = Arc::new(Services::new(config, partitions.clone(), links, security, lifecycle));
        let failure = Arc::new(watch::channel(None).0);

        let (stop_heartbeats, heartbeat_shutdown) = shutdown();
        let heartbeats = spawn_vital(
            "broker-heartbeat",
            &failure,
            heartbeats(services.clone(), registration, heartbeat_link, heartbeat_shutdown),
        );
        let (serve_clients, serving) = watch::channel(false);
        let server = Arc::new(SocketServer::new(services.clone(), serving.clone()));
        let listeners: Vec<String> = [&inter_broker].into_iter().chain(&others).map(ToString::to_string).collect();
        [inter_broker].into_iter().chain(interim).for_each(|listener| server.serve(listener));
        let (stop_tasks, stop) = shutdown();
        let fetchers = FetcherManager::new(partitions.context().clone(), fetching, channels.fetching);
        let isr_updates = AlterPartitionManager::new(partitions.clone(), controllers.clone(), channels.proposals);
        let tasks = vec![
            spawn_vital("metadata-follower", &failure, follow_metadata(services.clone(), source, stop.clone())),
            task::spawn_critical("replica-fetcher-manager", fetchers.run(stop.clone())),
            task::spawn_critical("isr-updates", isr_updates.run(stop.clone())),
            task::spawn_critical(
                "directory-assignments",
                assignments::run(partitions.context().clone(), controllers.clone(), channels.assignments, stop.clone()),
            ),
            task::spawn_critical(
                "log-info",
                log_info::run(partitions.clone(), controllers, (principal, cluster_id), stop.clone()),
            ),
            task::spawn_critical("replica-manager", partitions.clone().run(stop.clone())),
            task::spawn_critical("log-cleaner", partitions.run_cleaner(stop.clone())),
            task::spawn_critical(
                "client-listeners",
                serve_when_unfenced(services.clone(), server.clone(), others, serve_clients, stop),
            ),
        ];
        tracing::info!(node_id = %services.config.node_id, listeners = listeners.join(","), "broker started");
        Self { services, server, serving, failure, unused_proof, stop_heartbeats, stop_tasks, heartbeats, tasks }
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

    /// Returns whether the broker serves clients: it is registered, has recovered its partitions, and is not fenced.
    pub fn is_ready(&self) -> bool {
        *self.serving.borrow() && self.image().is_active(self.node_id())
    }

    /// Returns the broker's metrics for a scrape: see [`report::samples`].
    pub fn samples(&self, all_partitions: bool) -> Vec<report::Sample> {
        report::samples(&self.services, all_partitions)
    }

    /// Waits until the broker serves clients.
    pub async fn ready(&self) {
        // An error means that the broker is stopping and will never be ready.
        let _ = self.serving.clone().wait_for(|serving| *serving).await;
    }

    /// Waits for a fatal error. The caller must then stop the broker.
    pub async fn failed(&self) -> BrokerFailure {
        let mut failure = self.failure.subscribe();
        let task_failure = async { failure.wait_for(Option::is_some).await.ok().and_then(|failure| failure.clone()) };
        runtime::select! {
            () = self.services.partitions.all_directories_failed() => BrokerFailure::LogDirectories,
            failure = task_failure => failure.expect("self owns the sender, and the wait ends only with a failure"),
        }
    }

    /// Shuts down gracefully: moves leaderships to other brokers (if `controlled.shutdown.enable` is set), closes all
    /// connections and logs, and writes the clean shutdown file.
    pub async fn stop(self) {
        let Self { services, server, .. } = self;
        let Services { config, server_config, partitions, lifecycle, .. } = &*services;
        // Skip controlled shutdown after a fatal error: the controller's state for this broker differs from its own.
        let has_failed = self.failure.borrow().is_some();
        if !has_failed
            && server_config.controlled_shutdown
            && !lifecycle.controlled_shutdown(CONTROLLED_SHUTDOWN_TIMEOUT, CONTROLLER_RESPONSE_TIMEOUT).await
        {
            tracing::warn!("controlled shutdown timed out: stopping without the controller's approval");
        }
        self.stop_tasks.request();
        server.stop().await;
        for task in self.tasks {
            // A panic has already been logged, and leaves nothing to stop.
            let _ = task.await;
        }
        services.transactions.stop();
        services.coordinator.stop();
        self.stop_heartbeats.request();
        let _ = self.heartbeats.await;
        partitions.shutdown(lifecycle.broker_epoch().or(self.unused_proof)).await;
        tracing::info!(node_id = %config.node_id, "broker stopped");
    }
}

impl BrokerNetwork {
    async fn bind(config: &BrokerConfig) -> Result<Self, BrokerError> {
        let (name, mut security) = (config.inter_broker_listener.clone(), NodeSecurity::new(config.properties.clone()));
        let (mut inter_broker, mut interim, mut others) = (None, None, Vec::new());
        for listener in &config.listeners {
            let secured = security.add_listener(&listener.name)?;
            if listener.name != name {
                others.push(bind(listener, ListenerRole::Clients, secured).await?);
                continue;
            }
            inter_broker = Some(bind(listener, ListenerRole::Shared, secured.clone()).await?);
            if config.listeners.len() == 1 && secured.protocol == SecurityProtocol::Plaintext {
                let host = listener.bind.rsplit_once(':').map_or(listener.bind.as_str(), |(host, _)| host);
                let ephemeral = ListenerConfig { bind: format!("{host}:0"), advertised_port: 0, ..listener.clone() };
                interim = Some(bind(&ephemeral, ListenerRole::Interim, secured).await?);
            }
        }
        let inter_broker = inter_broker.ok_or_else(|| BrokerError::NoInterBrokerListener(name.clone()))?;
        let login = security.add_broker_login(&name)?;
        let brokers = InterBrokerClient { local: config.node_id, security: login, listener: name };
        let controller_login = security.add_controller_login()?;
        Ok(Self { inter_broker, interim, others, security, brokers, controller_login })
    }

    /// Returns the endpoints to register. The first has the name of the inter-broker listener.
    fn endpoints(&self) -> Vec<Endpoint> {
        let shared = self.inter_broker.endpoint().clone();
        match &self.interim {
            Some(interim) => vec![interim.endpoint().clone(), Endpoint { name: SOLE_LISTENER.to_owned(), ..shared }],
            None => [shared].into_iter().chain(self.others.iter().map(|other| other.endpoint().clone())).collect(),
        }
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
    let failed_directories = || services.partitions.failed_directories();
    services
        .lifecycle
        .run(registration, link, &services.metadata, failed_directories, &services.server_config, stop)
        .await
}

/// Follows the metadata log, and applies each change to the replicas and the coordinators.
async fn follow_metadata(services: Arc<Services>, source: MetadataSource, stop: Shutdown) -> Result<(), BrokerFailure> {
    let apply_changes = |image: &Image, changes: &MetadataChanges| {
        services.partitions.apply(image, changes);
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

/// Requests unfencing once the metadata has this broker's registration, and starts serving clients once the broker is
/// unfenced. From then on, keeps the certificates current.
async fn serve_when_unfenced(
    services: Arc<Services>,
    server: Arc<SocketServer>,
    listeners: Vec<BoundListener>,
    serving: watch::Sender<bool>,
    stop: Shutdown,
) {
    let (metadata, lifecycle, node_id) = (&services.metadata, &services.lifecycle, services.config.node_id);
    let security = &services.security;
    let unfenced = async {
        let far_future = time::now() + Duration::from_secs(u64::from(u32::MAX));
        let broker_epoch = lifecycle.registered().await;
        metadata.wait_until(far_future, |image| image.offset() > MetadataOffset(broker_epoch.0)).await;
        lifecycle.set_ready();
        metadata.wait_until(far_future, |image| image.is_active(node_id)).await;
        if security.needs_refresh() {
            // No client may see a certificate that a dynamic config has replaced by a valid one.
            security.refresh(&metadata.image()).await;
        }
    };
    runtime::select! {
        () = stop.requested() => return,
        () = unfenced => {}
    }
    listeners.into_iter().for_each(|listener| server.serve(listener));
    serving.send_replace(true);
    tracing::info!(%node_id, "broker unfenced: serving clients");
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
    RegistrationInfo {
        node_id: config.node_id,
        cluster_id: config.cluster_id.clone(),
        incarnation_id,
        listeners,
        features: supported_features(supported_metadata_versions(&config.properties))
            .map(|feature| (feature.name.to_owned(), FeatureRange { min: feature.min, max: feature.max }))
            .into(),
        rack: config.rack.clone(),
        directories: partitions.online_directories(),
        corrupt_logs: Vec::new(),
        checkpoint: partitions.read_metadata_checkpoint(),
    }
}

fn fetcher_config(config: &BrokerConfig, brokers: InterBrokerClient) -> FetcherConfig {
    let properties = &config.properties;
    let millis = |name| Duration::from_millis(properties.unsigned(name));
    FetcherConfig {
        brokers,
        rack: config.rack.clone().unwrap_or_default(),
        wait_max: millis("replica.fetch.wait.max.ms"),
        bytes_min: properties.int("replica.fetch.min.bytes"),
        partition_bytes_max: properties.int("replica.fetch.max.bytes"),
        response_bytes_max: properties.int("replica.fetch.response.max.bytes"),
        // Without a pause, a fetcher whose attempts fail at once would never yield.
        backoff_max: millis("replica.fetch.backoff.ms").max(Duration::from_millis(1)),
        socket_timeout: millis("replica.socket.timeout.ms"),
    }
}
