//! Gives tests a local Kafka-compatible cluster, and injects faults into it.
//!
//! ```no_run
//! use gregor_testkit::{Kafka, RequestFault, Selector};
//!
//! let kafka = Kafka::acquire();
//! let orders = kafka.topic("orders");
//! let fault = kafka.inject(RequestFault::close("Produce").topic(&orders).after());
//! // Start the service with `kafka.bootstrap_servers()`, and place an order.
//! fault.wait();
//! kafka.kill(Selector::leader_of(&orders, 0));
//! ```
//!
//! The first test starts the program in `GREGOR`, or else `gregor` from the `PATH`. The cluster stops when the test
//! process ends, even by SIGKILL. Under `gregor test -- cargo test`, the tests use the cluster of that command.
//!
//! Every call blocks, and panics if it fails. If tasks must run while an async test waits in a call, give them other
//! threads: `#[tokio::test(flavor = "multi_thread")]`.

mod cluster;
mod faults;
mod http;

pub use cluster::{Cluster, ClusterOptions, Node, NodeState};
pub use faults::{Fault, RequestFault, Selector};

use cluster::ClusterLock;
use faults::FaultStatus;
use http::{Arguments, encode};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    hash::{BuildHasher, RandomState},
    sync::{Mutex, MutexGuard, PoisonError},
    thread,
    time::Duration,
};

/// One test's use of a cluster. Faults affect the whole cluster, so other tests wait until this value is dropped.
///
/// Dropping it heals the cluster, and panics if a fault never fired. If the test has panicked, its output names a
/// directory with the nodes' logs.
#[derive(Debug)]
pub struct Kafka {
    cluster: Cluster,
    injected: Mutex<Injected>,
    /// The faults that existed when the test began.
    earlier: Vec<FaultStatus>,
    _lock: ClusterLock,
}

#[derive(Debug, Default)]
struct Injected {
    needs_heal: bool,
    /// The faults that a reset has removed.
    removed: Vec<FaultStatus>,
}

/// Describes a topic. The defaults are the cluster's.
#[derive(Clone, Copy, Debug, Default)]
pub struct TopicOptions<'a> {
    /// The number of partitions.
    pub partitions: Option<u32>,
    /// The number of replicas of each partition.
    pub replication_factor: Option<u32>,
    /// Configs such as `("cleanup.policy", "compact")`.
    pub configs: &'a [(&'a str, &'a str)],
}

/// The state for which [`Kafka::ready`] waits.
#[derive(Clone, Copy, Debug, Default)]
pub struct Readiness<'a> {
    /// Every partition has a leader. The default is all topics.
    pub topics: &'a [&'a str],
    /// Each group is stable and has members.
    pub groups: &'a [&'a str],
    /// Each group has at least this many members.
    pub members: Option<u32>,
    /// Each group has committed every record of `topics`. It may then be empty.
    pub no_lag: bool,
    /// Every replica is in its ISR.
    pub in_sync: bool,
    /// The default is 30 seconds.
    pub timeout: Option<Duration>,
}

/// Selects requests. The default matches the last 100.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct RequestFilter<'a> {
    /// An API, such as `Produce`.
    pub api: Option<&'a str>,
    /// One of the request's topics.
    pub topic: Option<&'a str>,
    /// One of the request's groups.
    pub group: Option<&'a str>,
    /// The sender's `client.id`.
    pub client_id: Option<&'a str>,
    /// The sender's transactional id.
    pub transactional_id: Option<&'a str>,
    /// The maximum number of requests.
    pub last: Option<u32>,
}

/// A request that a client has sent.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct Request {
    /// Milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The broker to which the client sent it.
    pub node: i32,
    /// Its API, such as `Produce`.
    pub api: String,
    /// The version of the API.
    pub version: i16,
    /// The sender's `client.id`.
    pub client_id: String,
    /// The partitions of each topic.
    pub topics: BTreeMap<String, Vec<i32>>,
    /// The groups that it names.
    pub groups: Vec<String>,
    /// The transactional id that it names.
    pub transactional_id: Option<String>,
    /// The id of the fault that it got.
    pub fault: Option<u64>,
    /// The errors in the response that the client got.
    pub errors: Vec<String>,
}

fn milliseconds(duration: Duration) -> u64 {
    duration.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX)
}

#[track_caller]
fn or_panic<T>(result: Result<T, String>) -> T {
    match result {
        Ok(value) => value,
        Err(message) => panic!("gregor: {message}"),
    }
}

impl Kafka {
    /// Starts a cluster of three nodes, unless an earlier test has, and waits until no other test holds it.
    #[track_caller]
    #[must_use = "the test holds the cluster only while this value exists"]
    pub fn acquire() -> Self {
        Self::acquire_with(ClusterOptions::default())
    }

    /// Like [`Kafka::acquire`], with options.
    #[track_caller]
    #[must_use = "the test holds the cluster only while this value exists"]
    pub fn acquire_with(options: ClusterOptions) -> Self {
        let cluster = or_panic(cluster::cluster_for(&options));
        let lock = or_panic(ClusterLock::acquire(&cluster));
        let mut kafka = Self { cluster, injected: Mutex::default(), earlier: Vec::new(), _lock: lock };
        kafka.call::<Value>("DELETE", "/v1/requests", Arguments::None);
        kafka.earlier = or_panic(kafka.field("GET", "/v1/faults", Arguments::None, "faults"));
        kafka
    }

    fn injected(&self) -> MutexGuard<'_, Injected> {
        self.injected.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[track_caller]
    fn call<T: DeserializeOwned>(&self, method: &str, path: &str, arguments: Arguments) -> T {
        or_panic(http::send(&self.cluster.http, method, path, arguments))
    }

    /// Makes a call, and returns one field of the response.
    fn field<T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        arguments: Arguments,
        name: &str,
    ) -> Result<T, String> {
        let response: Value = http::send(&self.cluster.http, method, path, arguments)?;
        T::deserialize(&response[name]).map_err(|error| format!("{method} {path} got an invalid {name}: {error}"))
    }

    /// Returns the brokers' addresses, comma-separated.
    pub fn bootstrap_servers(&self) -> &str {
        &self.cluster.bootstrap_servers
    }

    /// Returns the brokers' addresses, as a list.
    pub fn brokers(&self) -> Vec<String> {
        self.bootstrap_servers().split(',').map(String::from).collect()
    }

    /// Returns the URL of the schema registry. With TLS or SASL, it has a user and a password.
    #[track_caller]
    pub fn schema_registry_url(&self) -> String {
        std::fs::read_to_string(&self.cluster.schema_registry_url_file).expect("a running cluster has this file")
    }

    /// Returns the addresses of the cluster and the present state of its nodes.
    #[track_caller]
    pub fn cluster(&self) -> Cluster {
        self.call("GET", "/v1/cluster", Arguments::None)
    }

    /// Creates a topic whose name is `prefix` with a unique suffix, waits until it has leaders, and returns the name.
    #[track_caller]
    pub fn topic(&self, prefix: &str) -> String {
        self.topic_with(prefix, TopicOptions::default())
    }

    /// Like [`Kafka::topic`], with options.
    #[track_caller]
    pub fn topic_with(&self, prefix: &str, options: TopicOptions) -> String {
        let name = self.group(prefix);
        let topic = json!({
            "name": name,
            "partitions": options.partitions,
            "replication_factor": options.replication_factor,
            "configs": BTreeMap::from_iter(options.configs.iter().copied()),
        });
        self.call::<Value>("POST", "/v1/topics", Arguments::Body(topic));
        name
    }

    /// Returns `prefix` with a unique suffix, as a group id or a transactional id.
    pub fn group(&self, prefix: &str) -> String {
        format!("{prefix}-{:08x}", RandomState::new().hash_one(prefix) >> 32)
    }

    /// Waits until the cluster is in a state. After a node fault, it returns when the failover is complete.
    #[track_caller]
    pub fn ready(&self, state: Readiness) {
        let query = json!({
            "topics": state.topics.join(","),
            "groups": state.groups.join(","),
            "members": state.members,
            "lag": state.no_lag.then_some(0),
            "in_sync": state.in_sync,
            "timeout_ms": state.timeout.map(milliseconds),
        });
        self.call::<Value>("GET", "/v1/ready", Arguments::Query(query));
    }

    /// Adds a fault. The test fails if the fault never fires.
    #[track_caller]
    pub fn inject(&self, fault: RequestFault) -> Fault<'_> {
        self.injected().needs_heal = true;
        let status: FaultStatus = self.call("POST", "/v1/faults", Arguments::Body(fault.0));
        Fault { kafka: self, id: status.id }
    }

    /// Returns the ids of the nodes that a selector matches now.
    #[track_caller]
    pub fn select(&self, nodes: impl Into<Selector>) -> Vec<i32> {
        let Selector { text, query } = nodes.into();
        or_panic(self.field("GET", &format!("/v1/nodes/{}", encode(&text)), Arguments::Query(query), "nodes"))
    }

    #[track_caller]
    fn node_fault(&self, fault: &str, Selector { text, query }: Selector) -> Vec<i32> {
        self.injected().needs_heal = true;
        or_panic(self.field("POST", &format!("/v1/nodes/{}/{fault}", encode(&text)), Arguments::Query(query), "nodes"))
    }

    /// Sends SIGKILL to nodes, and returns their ids once their ports refuse connections.
    #[track_caller]
    pub fn kill(&self, nodes: impl Into<Selector>) -> Vec<i32> {
        self.node_fault("kill", nodes.into())
    }

    /// Sends SIGSTOP to nodes, and returns their ids.
    #[track_caller]
    pub fn pause(&self, nodes: impl Into<Selector>) -> Vec<i32> {
        self.node_fault("pause", nodes.into())
    }

    /// Shuts nodes down cleanly if they are running, starts them, and returns their ids once they serve.
    #[track_caller]
    pub fn restart(&self, nodes: impl Into<Selector>) -> Vec<i32> {
        self.node_fault("restart", nodes.into())
    }

    /// Restarts nodes one at a time, each once all replicas are in sync, and returns their ids.
    #[track_caller]
    pub fn rolling_restart(&self, nodes: impl Into<Selector>) -> Vec<i32> {
        self.node_fault("rolling-restart", nodes.into())
    }

    /// Cuts nodes off from all other nodes, and returns their ids. Clients still reach them.
    #[track_caller]
    pub fn isolate(&self, nodes: impl Into<Selector>) -> Vec<i32> {
        self.node_fault("isolate", nodes.into())
    }

    /// Cuts the clients off from nodes, and returns their ids.
    #[track_caller]
    pub fn client_cut(&self, nodes: impl Into<Selector>) -> Vec<i32> {
        self.node_fault("client-cut", nodes.into())
    }

    /// Adds a broker, and returns its id once it serves. The broker stays for later tests.
    #[track_caller]
    pub fn add_broker(&self, rack: Option<&str>) -> i32 {
        let [id] = or_panic(self.field("POST", "/v1/nodes", Arguments::Body(json!({ "rack": rack })), "nodes"));
        id
    }

    /// Removes all members of a group, as a session timeout would, and returns their ids.
    #[track_caller]
    pub fn expire(&self, group: &str) -> Vec<String> {
        self.expire_member(group, "")
    }

    /// Like [`Kafka::expire`], for the members with a member id, `group.instance.id` or `client.id`.
    #[track_caller]
    pub fn expire_member(&self, group: &str, member: &str) -> Vec<String> {
        let path = format!("/v1/groups/{}/expire", encode(group));
        or_panic(self.field("POST", &path, Arguments::Query(json!({ "member": member })), "members"))
    }

    /// Aborts the open transaction of a transactional id and fences its producer, as a timeout would.
    #[track_caller]
    pub fn abort(&self, transactional_id: &str) {
        self.call::<Value>("POST", &format!("/v1/transactions/{}/abort", encode(transactional_id)), Arguments::None);
    }

    /// Returns the latest requests of clients since the test began, oldest first.
    #[track_caller]
    pub fn requests(&self, filter: RequestFilter) -> Vec<Request> {
        or_panic(self.field("GET", "/v1/requests", Arguments::Query(json!(filter)), "requests"))
    }

    /// Ends every fault, starts the nodes that are down, and waits until every replica is in its ISR.
    #[track_caller]
    pub fn heal(&self) {
        self.call::<Value>("POST", "/v1/heal", Arguments::None);
    }

    /// Heals the cluster, and removes all topics, groups, offsets, faults and recorded requests.
    #[track_caller]
    pub fn reset(&self) {
        or_panic(self.remove_faults("POST", "/v1/reset"));
    }

    fn remove_faults(&self, method: &str, path: &str) -> Result<(), String> {
        let faults: Vec<FaultStatus> = self.field(method, path, Arguments::None, "faults")?;
        self.injected().removed.extend(faults);
        Ok(())
    }
}

impl Drop for Kafka {
    fn drop(&mut self) {
        let mut problems = Vec::new();
        let nodes = self.field::<Vec<Node>>("GET", "/v1/cluster", Arguments::None, "nodes");
        let all_run = nodes.is_ok_and(|nodes| nodes.iter().all(|node| node.state == NodeState::Running));
        if self.injected().needs_heal || !all_run {
            problems.extend(http::send::<Value>(&self.cluster.http, "POST", "/v1/heal", Arguments::None).err());
        }
        problems.extend(self.remove_faults("DELETE", "/v1/faults").err());
        for fault in self.injected().removed.iter().filter(|fault| fault.fired == 0) {
            let is_earlier = self.earlier.iter().any(|earlier| earlier.id == fault.id);
            let subject = if is_earlier { "a fault that predates this test" } else { "a fault" };
            problems.push(format!("{subject} never fired: {}", fault.description));
        }
        if problems.is_empty() && !thread::panicking() {
            return;
        }
        problems.push(match self.field::<String>("POST", "/v1/logs", Arguments::None, "directory") {
            Ok(directory) => format!("the cluster's logs are in {directory}"),
            Err(message) => message,
        });
        let report = format!("gregor: {}", problems.join("\ngregor: "));
        // A second panic would abort the process.
        assert!(thread::panicking(), "{report}");
        eprintln!("{report}");
    }
}
