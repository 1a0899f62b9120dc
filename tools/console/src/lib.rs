//! The console: web pages that show a cluster, change its topics and groups, and break the nodes of a local one.
//!
//! It is a Kafka client with the credentials of the user who started it, so it works against Apache Kafka too. The
//! `monitor` samples the cluster in the background. The `pages` render its latest snapshots and their `history`, and so
//! do not wait for a broker that has failed. The browser fetches its page again each second, and patches what differs.
//! Only a `search` streams its results. Every change is one of the `actions`, and `access` guards every request.

mod access;
mod actions;
mod configs;
mod history;
mod monitor;
mod offsets;
mod pages;
mod parameters;
mod rebalances;
mod routes;
mod scenario_file;
mod search;
mod snapshot;
mod traffic;
mod transactions;
mod what_if;

use administration::{
    changes::ChangeFailure,
    health::{AddressOrigin, LocalNodes, ProbePlan, QuorumState},
    schema_registry::RegistryLocation,
    shell,
};
use client::ClusterOptions;
use collections::{SortedMap, SortedSet};
use futures_util::future::BoxFuture;
use runtime::{
    net::Listener,
    sync::{AsyncMutex, Lock, LockRank, Semaphore, Shutdown},
    task,
};
use scenario::{ClusterSpec, fault::real::NodeFault};
use std::{io, sync::Arc};

/// The port of the console of a cluster at Kafka's default port.
pub const DEFAULT_PORT: u16 = 9642;
/// The number of searches, exports and live tails that may run at once, which bounds their memory.
const SEARCHES_MAX: usize = 8;

/// Which cluster a console shows, and what it may do to it.
pub struct ConsoleOptions {
    /// The bootstrap servers and the credentials. With TLS or SASL, the console's address has a token.
    pub client: ClusterOptions,
    /// Where the bootstrap servers come from.
    pub origin: AddressOrigin,
    /// The arguments with which a `gregor` command reaches the same cluster.
    pub command_arguments: Vec<String>,
    /// The nodes, if the cluster is a local one.
    pub local: Option<Box<dyn LocalControl>>,
    /// Where the schemas of the records are.
    pub registry: RegistryLocation,
    /// Whether the console refuses every change.
    pub is_read_only: bool,
}

impl ConsoleOptions {
    /// Returns the argument with which `gregor consume` or `gregor produce` uses the same registry, if it needs one.
    fn registry_argument(&self) -> Option<String> {
        let RegistryLocation::Named(registry) = &self.registry else { return None };
        Some(format!("--schema-registry={}", registry.url()))
    }
}

/// A local cluster and its control API. An error is one line for the user.
pub trait LocalControl: Send + Sync {
    /// Returns the current state of the nodes, unless the cluster has been deleted.
    fn observe(&self) -> BoxFuture<'_, Option<LocalObservation>>;
    /// Injects a fault into one node.
    fn inject(&self, fault: NodeFault, node: i32) -> BoxFuture<'_, Result<(), ChangeFailure>>;
    /// Ends every fault, and waits until every replica is in sync.
    fn heal(&self) -> BoxFuture<'_, Result<(), ChangeFailure>>;
    /// Returns the nodes, their racks and their server properties, as a scenario has them.
    fn spec(&self) -> Result<ClusterSpec, String>;
}

/// The nodes of a local cluster at one moment.
#[derive(Clone, Debug)]
pub struct LocalObservation {
    /// Their states and roles.
    pub nodes: LocalNodes,
    /// The quorum, as the controllers themselves report it.
    pub quorum: QuorumState,
    /// The rack of each node that has one.
    pub racks: SortedMap<i32, String>,
    /// The process of each node that has one.
    pub pids: SortedMap<i32, i32>,
    /// The nodes whose latest process has been asked to shut down.
    pub stopped: SortedSet<i32>,
    /// The absolute path of the cluster's directory.
    pub directory: String,
    /// Whether the faults of the network can be injected.
    pub has_proxy: bool,
}

/// The state that all requests share.
struct Console {
    options: Arc<ConsoleOptions>,
    monitor: Arc<monitor::Monitor>,
    /// The connections for what a page asks a broker itself.
    brokers: ProbePlan,
    /// The connections that look up the outcomes of transactions, for one request at a time.
    outcome_lookups: AsyncMutex<ProbePlan>,
    traffic: traffic::SampleTraffic,
    searches: Arc<Semaphore>,
    /// Held while a single record is read, which must not wait for a search to end.
    reading: Arc<AsyncMutex<()>>,
    /// What the last export has left out. A download has no place for that, so the page of its search says it.
    export_problem: Lock<Option<pages::export::ExportProblem>>,
}

/// Listens on the loopback interface. Port 0 is any free port.
///
/// # Errors
/// The port is in use.
pub async fn listen(port: u16) -> io::Result<Listener> {
    Listener::bind(&format!("127.0.0.1:{port}")).await
}

/// Serves the console in the background until `stop` is requested. Returns its URL, with the token if it needs one.
///
/// It sends the cluster nothing before its first visit.
pub fn serve(listener: Listener, options: ConsoleOptions, stop: Shutdown) -> String {
    let policy = access::AccessPolicy::new(listener.local_address(), &options);
    let url = policy.url();
    let options = Arc::new(options);
    let console = Console {
        monitor: monitor::Monitor::start(options.clone(), &stop),
        brokers: ProbePlan::new(&options.client, monitor::REQUEST_TIMEOUT),
        outcome_lookups: AsyncMutex::new(ProbePlan::new(&options.client, monitor::REQUEST_TIMEOUT)),
        traffic: traffic::SampleTraffic::new(),
        searches: Arc::new(Semaphore::new(SEARCHES_MAX)),
        reading: Arc::default(),
        export_problem: Lock::new(LockRank::Console, None),
        options,
    };
    task::spawn("console", runtime::http::serve(listener, routes::router(Arc::new(console), policy), stop));
    url
}
