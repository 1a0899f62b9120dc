//! The supervisor: what the control API does to a cluster.

mod clients;
mod faults;
mod readiness;
mod selection;

pub use clients::{leave_share_group, leave_streams_group};
pub use readiness::Readiness;
pub use selection::SelectorContext;

use crate::{
    DIRECTORY_VARIABLE, LocalCluster, NodeState, SupervisorError, control,
    detached::{DetachedProcess, SupervisorLock},
    files,
    proxy::{CLIENTS, FaultStatus, Link, LinkFault, Proxy},
    schema_registry,
};
use client::Connection;
use collections::SortedMap;
use futures_util::future::try_join_all;
use runtime::{
    net::Listener,
    sync::{AsyncMutex, AsyncMutexGuard, Lock, LockRank, ShutdownTrigger, shutdown},
    task,
};
use serde_json::{Value, json};
use std::{fs, path::PathBuf, sync::Arc, time::Duration};

/// How long a cluster may take to bring every replica back into its ISR.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);

/// Runs the proxy, the control API and the schema registry of one cluster.
pub struct Supervisor {
    cluster: Lock<Arc<LocalCluster>>,
    proxy: Option<Arc<Proxy>>,
    /// The URL of the control API. With SASL, it has a password.
    address: String,
    registry_urls: schema_registry::RegistryUrls,
    /// Held while nodes are started. The value says whether they may be.
    starting: AsyncMutex<bool>,
    /// A connection to each broker, because a login takes longer than the checks of a test.
    connections: Lock<SortedMap<i32, Connection>>,
    stop: ShutdownTrigger,
    lock: SupervisorLock,
}

impl Supervisor {
    /// Opens the ports of the proxy and of the control API. Starts no node.
    pub(crate) async fn start(
        mut cluster: LocalCluster,
        detached: Option<DetachedProcess>,
    ) -> Result<Arc<Self>, SupervisorError> {
        let lock = SupervisorLock::acquire(cluster.folder()).await?;
        // The proxy needs two descriptors for each connection. It serves fewer if this fails.
        runtime::descriptors::raise_limit().ok();
        cluster.reserve_ports();
        let (stop, stopping) = shutdown();
        let mut proxy = None;
        if cluster.has_proxy() {
            let encryption = cluster.security().encryption(cluster.read_properties(1)?)?;
            let proxy = proxy.insert(Proxy::new(encryption, cluster.external.clone(), stopping.clone()));
            for node in &cluster.nodes {
                proxy.listen(node).await?;
            }
        }
        let listener = match Listener::bind(&format!("127.0.0.1:{}", cluster.control_port)).await {
            Ok(listener) => listener,
            Err(_) => Listener::bind("127.0.0.1:0").await?,
        };
        let registry_urls = schema_registry::serve(&cluster, stopping.clone()).await?;
        let has_login = cluster.security().flags.sasl.is_some();
        let password = registry::password_for(&cluster.client_options()?).filter(|_| has_login);
        let address = registry::url_of(&format!("localhost:{}", listener.local_address().port()), password.as_deref());
        let supervisor = Arc::new(Self {
            cluster: Lock::new(LockRank::Supervisor, Arc::new(cluster)),
            proxy,
            address,
            registry_urls,
            starting: AsyncMutex::new(true),
            connections: Lock::new(LockRank::Supervisor, SortedMap::new()),
            stop,
            lock,
        });
        let router = control::router(supervisor.clone(), password);
        task::spawn("control-api", runtime::http::serve(listener, router, stopping));
        supervisor.lock.announce(&supervisor.address, detached)?;
        Ok(supervisor)
    }

    /// Kills the nodes for good, and closes all ports.
    pub(crate) async fn shut_down(&self) -> Result<(), SupervisorError> {
        // This cancels the calls in progress.
        self.stop.request();
        *self.starting.lock().await = false;
        if let Some(proxy) = &self.proxy {
            proxy.stopped().await;
        }
        let cluster = self.cluster();
        cluster.kill_all(&cluster.ids()).await.map(drop)
    }

    /// Returns the cluster with the nodes that it has now.
    pub fn cluster(&self) -> Arc<LocalCluster> {
        self.cluster.lock().clone()
    }

    /// Returns the proxy.
    ///
    /// # Errors
    /// The cluster has none.
    pub fn proxy(&self) -> Result<&Arc<Proxy>, SupervisorError> {
        self.proxy.as_ref().ok_or_else(|| {
            SupervisorError::conflict(
                "this needs the proxy, but clients connect to the nodes directly: run `gregor cluster stop` and \
                 `gregor cluster start --faults`, or `gregor test` without --no-faults",
            )
        })
    }

    /// Returns the request faults; none without a proxy.
    pub fn request_faults(&self) -> Vec<FaultStatus> {
        self.proxy.iter().flat_map(|proxy| proxy.faults.list()).collect()
    }

    pub(crate) fn remove_request_faults(&self, is_selected: impl Fn(u64) -> bool) -> Vec<FaultStatus> {
        self.proxy.as_ref().map(|proxy| proxy.faults.remove(is_selected)).unwrap_or_default()
    }

    pub(crate) fn forget_requests(&self) {
        if let Some(proxy) = &self.proxy {
            proxy.log.clear();
        }
    }

    /// Returns the variables that a client of the cluster needs. Those without a value must not be inherited, because
    /// they belong to another cluster.
    pub fn environment(&self) -> Vec<(&'static str, Option<String>)> {
        let cluster = self.cluster();
        let own = [
            ("KAFKA_BOOTSTRAP_SERVERS", cluster.bootstrap().join(",")),
            ("GREGOR_BOOTSTRAP", cluster.bootstrap().join(",")),
            ("GREGOR_HTTP", self.address.clone()),
            (registry::URL_VARIABLE, self.registry_urls.local.clone()),
            (DIRECTORY_VARIABLE, cluster.folder().display().to_string()),
        ];
        let external = [
            ("ADVERTISED_BOOTSTRAP_SERVERS", cluster.external_bootstrap()),
            ("ADVERTISED_SCHEMA_REGISTRY_URL", self.registry_urls.external.clone()),
        ];
        own.into_iter()
            .map(|(name, value)| (name, Some(value)))
            .chain(external)
            .chain(cluster.security().variables())
            .collect()
    }

    /// Returns the schema `Cluster` of `openapi.yaml`.
    pub fn describe(&self) -> Value {
        let cluster = self.cluster();
        let states = self.states();
        let nodes = cluster.nodes.iter().map(|node| {
            let id = node.id;
            let pid = cluster.pid(node.id).map(|pid| pid.as_raw_nonzero().get());
            let state = states.get(&id).unwrap_or(&NodeState::Down);
            json!({"id": id, "roles": node.roles, "rack": node.rack, "address": node.address(), "pid": pid, "state": state})
        });
        let environment = self.environment().into_iter().filter_map(|(name, value)| Some((name, value?)));
        // With TLS alone, every user of the host can call the control API, and a registry's password stands for the
        // credentials.
        let has_password = cluster.security().flags.is_enabled();
        let environment = environment.filter(|(name, _)| !(has_password && name.ends_with(registry::URL_VARIABLE)));
        let text = |path: PathBuf| path.display().to_string();
        json!({
            "bootstrap_servers": cluster.bootstrap().join(","),
            "http": self.address,
            "directory": text(cluster.folder().to_owned()),
            "environment": environment.collect::<SortedMap<_, _>>(),
            "client_properties": cluster.security().client_file().map(text),
            "librdkafka_properties": cluster.security().librdkafka_file().map(text),
            "schema_registry_url_file": text(cluster.folder().join(schema_registry::URL_FILE)),
            "security_protocol": cluster.security().flags.protocol().name(),
            "nodes": nodes.collect::<Vec<_>>(),
            "slow_links": self.proxy.as_ref().map(|proxy| proxy.network.slow_links()).unwrap_or_default(),
        })
    }

    fn states(&self) -> SortedMap<i32, NodeState> {
        let cluster = self.cluster();
        let state = |id: i32| match cluster.process_state(id) {
            NodeState::Running if self.is_isolated(id) => NodeState::Isolated,
            NodeState::Running if self.is_blocked((CLIENTS, id)) => NodeState::CutFromClients,
            state => state,
        };
        cluster.ids().into_iter().map(|id| (id, state(id))).collect()
    }

    fn is_blocked(&self, link: Link) -> bool {
        self.proxy.as_ref().is_some_and(|proxy| proxy.network.is_blocked(link))
    }

    fn is_isolated(&self, id: i32) -> bool {
        let cluster = self.cluster();
        let cut_off = cluster.controllers().filter(|it| self.is_blocked((id, it.id)) || self.is_blocked((it.id, id)));
        2 * cut_off.count() >= cluster.controllers().count()
    }

    async fn may_start(&self) -> Result<AsyncMutexGuard<'_, bool>, SupervisorError> {
        Some(self.starting.lock().await).filter(|it| **it).ok_or_else(|| SupervisorError::conflict("the run has ended"))
    }

    /// Starts the nodes that are down, and returns them. Does not wait until they serve.
    ///
    /// # Errors
    /// A process cannot be started, or the supervisor has shut down.
    pub async fn start_nodes(&self, ids: &[i32]) -> Result<Vec<i32>, SupervisorError> {
        let _starting = self.may_start().await?;
        let cluster = self.cluster();
        let were_down = try_join_all(ids.iter().map(|id| cluster.start(*id))).await?;
        Ok(ids.iter().zip(were_down).filter(|(_, was_down)| *was_down).map(|(id, _)| *id).collect())
    }

    fn has_quorum(&self, states: &SortedMap<i32, NodeState>) -> bool {
        self.cluster().has_quorum(states)
    }

    /// Ends every fault, and waits until every replica is in its ISR.
    ///
    /// # Errors
    /// A node fails to start, or the cluster does not recover in time.
    pub async fn heal(&self) -> Result<(), SupervisorError> {
        self.end_faults().await?;
        self.wait_until_in_sync().await
    }

    async fn wait_until_in_sync(&self) -> Result<(), SupervisorError> {
        self.wait_until_ready(&Readiness { in_sync: true, ..Readiness::default() }, RECOVERY_TIMEOUT).await
    }

    async fn end_faults(&self) -> Result<(), SupervisorError> {
        if let Some(proxy) = &self.proxy {
            proxy.network.clear();
            proxy.faults.deactivate();
        }
        let cluster = self.cluster();
        for id in cluster.ids().into_iter().filter(|id| cluster.is_paused(*id)) {
            cluster.resume(id);
        }
        let started = self.start_nodes(&cluster.ids()).await?;
        try_join_all(started.iter().map(|id| cluster.wait_ready(*id))).await.map(drop)
    }

    /// Heals the cluster, and removes what tests have put into it. Returns the request faults that it had.
    ///
    /// # Errors
    /// Those of [`Self::heal`].
    pub async fn reset(&self) -> Result<Vec<FaultStatus>, SupervisorError> {
        self.heal().await?;
        self.remove_data().await?;
        self.forget_requests();
        Ok(self.remove_request_faults(|_| true))
    }

    /// Adds a broker, waits until it serves, and returns its id.
    ///
    /// # Errors
    /// The cluster has no quorum or no racks, or the broker fails to start.
    pub async fn add_broker(&self, rack: Option<String>) -> Result<i32, SupervisorError> {
        if !self.has_quorum(&self.states()) {
            return Err(SupervisorError::conflict("a broker cannot join without a majority of the controllers"));
        }
        let starting = self.may_start().await?;
        let mut cluster = LocalCluster::clone(&self.cluster());
        let node = cluster.add_broker(rack)?;
        *self.cluster.lock() = Arc::new(cluster);
        if let Some(proxy) = &self.proxy {
            proxy.listen(&node).await?;
            // An isolated node is cut off from the new one too.
            let isolated = self.cluster().ids().into_iter().filter(|id| self.is_isolated(*id));
            let links: Vec<_> = isolated.flat_map(|id| [(id, node.id), (node.id, id)]).collect();
            proxy.network.add(&links, LinkFault::Block);
        }
        drop(starting);
        self.start_nodes(&[node.id]).await?;
        self.cluster().wait_ready(node.id).await?;
        self.wait_until_ready(&Readiness { topics: Some(Vec::new()), ..Readiness::default() }, RECOVERY_TIMEOUT)
            .await?;
        Ok(node.id)
    }

    /// Copies the nodes' logs and the latest requests into a new temporary directory, and returns it.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn save_logs(&self) -> Result<PathBuf, SupervisorError> {
        let cluster = self.cluster();
        let folder = files::private_temporary_directory("gregor-logs-", &std::env::temp_dir())?;
        for id in cluster.ids().into_iter().filter(|id| cluster.log_file(*id).exists()) {
            let copy = folder.path().join(format!("node-{id}.log"));
            fs::copy(cluster.log_file(id), &copy).map_err(files::at(&copy))?;
        }
        if let Some(proxy) = &self.proxy {
            let lines: Vec<String> =
                proxy.log.all().iter().map(|request| json!(**request).to_string() + "\n").collect();
            files::write(&folder.path().join("requests.jsonl"), &lines.concat())?;
        }
        Ok(folder.keep())
    }
}
