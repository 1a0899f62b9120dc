//! Starts or attaches to a cluster, and locks it.

use crate::http::{self, Arguments};
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    env,
    io::{self, BufRead, BufReader, ErrorKind},
    net::{Ipv4Addr, UdpSocket},
    path::PathBuf,
    process::{Child, Command, Stdio},
    sync::{Mutex, PoisonError},
    thread::{self, ThreadId},
    time::Duration,
};

/// Describes a cluster. Tests with equal options share one. Under `gregor test -- cargo test`, the options of that
/// command apply instead.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClusterOptions<'a> {
    /// The number of nodes. The default is 3.
    pub nodes: Option<u32>,
    /// The racks over which the nodes are spread.
    pub racks: &'a [&'a str],
    /// Properties of every node, such as `("num.partitions", "6")`.
    pub properties: &'a [(&'a str, &'a str)],
    /// Whether clients connect with TLS.
    pub tls: bool,
    /// `scram` or `plain`, if clients must authenticate.
    pub sasl: Option<&'a str>,
}

impl ClusterOptions<'_> {
    fn arguments(&self) -> Vec<String> {
        let mut arguments = vec!["test".into(), "--serve".into(), format!("-n{}", self.nodes.unwrap_or(3))];
        arguments.extend((!self.racks.is_empty()).then(|| format!("--racks={}", self.racks.join(","))));
        arguments.extend(self.properties.iter().map(|(key, value)| format!("-o{key}={value}")));
        arguments.extend(self.tls.then(|| "--tls".into()));
        arguments.extend(self.sasl.map(|mechanism| format!("--sasl={mechanism}")));
        arguments
    }
}

/// The addresses of a cluster and the state of its nodes.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct Cluster {
    /// The brokers' addresses, comma-separated.
    pub bootstrap_servers: String,
    /// The URL of the control API.
    pub http: String,
    /// The nodes' data and logs.
    pub directory: PathBuf,
    /// Variables for a service in another process.
    pub environment: BTreeMap<String, String>,
    /// With TLS or SASL, a properties file for Java clients.
    pub client_properties: Option<PathBuf>,
    /// With TLS or SASL, a file of `key=value` lines for librdkafka.
    pub librdkafka_properties: Option<PathBuf>,
    /// The brokers and the controllers.
    pub nodes: Vec<Node>,
}

/// A broker, a controller, or both.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct Node {
    /// Its `node.id`.
    pub id: i32,
    /// `broker,controller`, `broker` or `controller`.
    pub roles: String,
    /// Its `broker.rack`.
    pub rack: Option<String>,
    /// The address for clients, if it is a broker.
    pub address: Option<String>,
    /// Its process, unless it is down.
    pub pid: Option<u32>,
    /// The fault that it has now.
    pub state: NodeState,
}

/// The fault that a node has, if any.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum NodeState {
    /// It has no fault.
    Running,
    /// It has received SIGSTOP.
    Paused,
    /// It cannot reach the other nodes.
    Isolated,
    /// Clients cannot reach it.
    CutFromClients,
    /// It has no process.
    Down,
}

/// A cluster and its process, or the reason why it did not start.
type Started = Result<(Cluster, Child), String>;

/// The clusters of this process, by their arguments. Each stops when the end of the process closes its stdin.
static CLUSTERS: Mutex<BTreeMap<Vec<String>, Started>> = Mutex::new(BTreeMap::new());

/// Returns the cluster in `GREGOR_HTTP`, or else this process's cluster with these options.
pub(crate) fn cluster_for(options: &ClusterOptions) -> Result<Cluster, String> {
    if let Some(url) = env::var("GREGOR_HTTP").ok().filter(|url| !url.is_empty()) {
        return http::send(&url, "GET", "/v1/cluster", Arguments::None);
    }
    let mut clusters = CLUSTERS.lock().unwrap_or_else(PoisonError::into_inner);
    let started = clusters.entry(options.arguments()).or_insert_with_key(|arguments| start(arguments));
    started.as_ref().map(|(cluster, _)| cluster.clone()).map_err(String::clone)
}

fn start(arguments: &[String]) -> Started {
    let program = env::var_os("GREGOR").filter(|path| !path.is_empty()).unwrap_or("gregor".into());
    let name = program.to_string_lossy();
    let mut child = Command::new(&program)
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| format!("cannot run {name}: set GREGOR to the path of gregor, or add it to PATH ({error})"))?;
    let stderr = child.stderr.take().expect("stderr is a pipe");
    let stderr = thread::spawn(move || io::read_to_string(stderr).unwrap_or_default());
    let stdout = BufReader::new(child.stdout.as_mut().expect("stdout is a pipe"));
    let line = stdout.lines().next().and_then(Result::ok).unwrap_or_default();
    if let Ok(cluster) = serde_json::from_str(&line) {
        return Ok((cluster, child));
    }
    // Waiting closes stdin first.
    let status = child.wait().map_or_else(|error| error.to_string(), |status| status.to_string());
    let stderr = stderr.join().unwrap_or_default();
    Err(format!("`{name} {}` did not start a cluster ({status}): {line}{}", arguments.join(" "), stderr.trim_end()))
}

/// The thread that has locked each cluster, by the port of its control API.
static HOLDERS: Mutex<BTreeMap<u16, ThreadId>> = Mutex::new(BTreeMap::new());

/// Keeps other tests from using a cluster. The lock is the UDP port one above the control API's port: it also
/// excludes the tests of other processes, and the kernel releases it if a process is killed.
#[derive(Debug)]
pub(crate) struct ClusterLock {
    port: u16,
    _socket: UdpSocket,
}

impl ClusterLock {
    /// Waits until no other test holds the cluster.
    pub(crate) fn acquire(cluster: &Cluster) -> Result<Self, String> {
        let port = cluster.http.rsplit(':').next().and_then(|port| port.parse().ok());
        let port = port.ok_or_else(|| format!("{} has no port", cluster.http))?;
        let this_thread = thread::current().id();
        loop {
            let mut holders = HOLDERS.lock().unwrap_or_else(PoisonError::into_inner);
            if holders.get(&port) == Some(&this_thread) {
                return Err("this test already holds the cluster: acquire it once".into());
            }
            match UdpSocket::bind((Ipv4Addr::LOCALHOST, port + 1)) {
                Ok(socket) => {
                    holders.insert(port, this_thread);
                    return Ok(Self { port, _socket: socket });
                }
                Err(error) if error.kind() == ErrorKind::AddrInUse => drop(holders),
                Err(error) => return Err(format!("cannot lock the cluster: {error}")),
            }
            thread::sleep(Duration::from_millis(10));
        }
    }
}

impl Drop for ClusterLock {
    fn drop(&mut self) {
        HOLDERS.lock().unwrap_or_else(PoisonError::into_inner).remove(&self.port);
    }
}
