//! Starts or attaches to a cluster, and locks it.

use crate::http::{self, Arguments};
use serde::Deserialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    io::{self, BufRead, BufReader, ErrorKind, Write},
    net::{Ipv4Addr, UdpSocket},
    path::PathBuf,
    process::{Child, Command, Stdio},
    sync::{Mutex, PoisonError, mpsc},
    thread::{self, ThreadId},
    time::{Duration, Instant},
};

/// Describes a cluster. Tests with equal options share one. Under `gregor test -- cargo test`, the cluster of that
/// command is used instead: the test fails if it contradicts an option, and `properties` only cause a warning.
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
    /// Gives the brokers a second address, for containers, such as `host.docker.internal`. It is in
    /// [`Cluster::environment`], as `ADVERTISED_BOOTSTRAP_SERVERS`. A host name opens it to other machines, unless
    /// `GREGOR_LISTEN_ADDRESS` names one interface.
    pub advertised_host: Option<&'a str>,
    /// Also serves broker 1 on this port, and the others on the next ones, at `advertised_host` or at localhost.
    pub advertised_port: Option<u16>,
}

impl ClusterOptions<'_> {
    fn arguments(&self) -> Vec<String> {
        let mut arguments = vec!["test".into(), "--serve".into(), format!("-n{}", self.nodes.unwrap_or(3))];
        arguments.extend((!self.racks.is_empty()).then(|| format!("--racks={}", self.racks.join(","))));
        arguments.extend(self.properties.iter().map(|(key, value)| format!("--override={key}={value}")));
        arguments.extend(self.tls.then(|| "--tls".into()));
        arguments.extend(self.sasl.map(|mechanism| format!("--sasl={mechanism}")));
        arguments.extend(self.advertised_host.map(|host| format!("--advertised-host={host}")));
        arguments.extend(self.advertised_port.map(|port| format!("--advertised-port={port}")));
        arguments
    }

    /// Returns the options of `gregor test` with which a cluster was not started.
    fn unmet(&self, cluster: &Cluster) -> Vec<String> {
        // The variable lacks the brokers that tests have added.
        let count = variable("GREGOR_BOOTSTRAP").as_ref().unwrap_or(&cluster.bootstrap_servers).split(',').count();
        let brokers = cluster.nodes.iter().filter(|node| node.address.is_some()).take(count);
        let racks_differ =
            brokers.zip(self.racks.iter().cycle()).any(|(node, rack)| node.rack.as_deref() != Some(rack));
        let properties = cluster.client_properties.as_ref().and_then(|path| fs::read_to_string(path).ok());
        let properties = properties.unwrap_or_default();
        let lacks = |mechanism: &&str| !properties.contains(&format!("sasl.mechanism={}", mechanism.to_uppercase()));
        let advertised = cluster.environment.get("ADVERTISED_BOOTSTRAP_SERVERS");
        let (host, port) = advertised.and_then(|all| all.split(',').next()?.rsplit_once(':')).unwrap_or_default();
        let host = host.trim_matches(['[', ']']);
        let port = port.parse().ok();
        let options = [
            self.nodes.filter(|nodes| *nodes as usize != count).map(|nodes| format!("-n {nodes}")),
            racks_differ.then(|| format!("--racks {}", self.racks.join(","))),
            (self.tls && !cluster.security_protocol.ends_with("SSL")).then(|| "--tls".into()),
            self.sasl.filter(lacks).map(|mechanism| format!("--sasl {mechanism}")),
            self.advertised_host.filter(|it| *it != host).map(|host| format!("--advertised-host {host}")),
            self.advertised_port.filter(|it| Some(*it) != port).map(|port| format!("--advertised-port {port}")),
        ];
        options.into_iter().flatten().collect()
    }
}

/// The addresses of a cluster and the state of its nodes.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct Cluster {
    /// The brokers' addresses, comma-separated.
    pub bootstrap_servers: String,
    /// The URL of the control API. With SASL, it has a user and a password.
    pub http: String,
    /// The nodes' data and logs.
    pub directory: PathBuf,
    /// Variables for a service in another process.
    pub environment: BTreeMap<String, String>,
    /// With TLS or SASL, a properties file for Java clients.
    pub client_properties: Option<PathBuf>,
    /// With TLS or SASL, a file of `key=value` lines for librdkafka.
    pub librdkafka_properties: Option<PathBuf>,
    /// A file with the URL of the schema registry.
    pub schema_registry_url_file: PathBuf,
    /// `PLAINTEXT`, `SSL`, `SASL_PLAINTEXT` or `SASL_SSL`.
    pub security_protocol: String,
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
    if let Some(url) = variable("GREGOR_HTTP") {
        return attach(&url, options);
    }
    let mut clusters = CLUSTERS.lock().unwrap_or_else(PoisonError::into_inner);
    let started = clusters.entry(options.arguments()).or_insert_with_key(|arguments| start(arguments));
    started.as_ref().map(|(cluster, _)| cluster.clone()).map_err(String::clone)
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// Prints a line at once. The test harness would hold back the output of `eprintln!`.
fn notify(line: &str) {
    writeln!(io::stderr(), "gregor: {line}").ok();
}

fn attach(url: &str, options: &ClusterOptions) -> Result<Cluster, String> {
    static WARNED: Mutex<BTreeSet<Vec<String>>> = Mutex::new(BTreeSet::new());
    let cluster = http::send(url, "GET", "/v1/cluster", Arguments::None)?;
    let advice = |words: &[String]| format!("pass `{}` to `gregor test`", words.join(" "));
    let unmet = options.unmet(&cluster);
    if !unmet.is_empty() {
        return Err(format!("the cluster in GREGOR_HTTP contradicts the options: {}", advice(&unmet)));
    }
    let overrides = Vec::from_iter(options.properties.iter().map(|(key, value)| format!("--override {key}={value}")));
    if !overrides.is_empty() && WARNED.lock().unwrap_or_else(PoisonError::into_inner).insert(overrides.clone()) {
        notify(&format!("properties do not change the cluster in GREGOR_HTTP: {}", advice(&overrides)));
    }
    Ok(cluster)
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
    let stdout = BufReader::new(child.stdout.take().expect("stdout is a pipe"));
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || stdout.lines().map_while(Result::ok).for_each(|line| drop(sender.send(line))));
    let line = lines.recv_timeout(Duration::from_secs(120));
    if line == Err(mpsc::RecvTimeoutError::Timeout) {
        child.kill().ok();
    }
    let line = line.unwrap_or_default();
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
        let mut notice_time = Some(Instant::now() + Duration::from_secs(10));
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
            if notice_time.take_if(|time| *time <= Instant::now()).is_some() {
                notify(&format!("waiting for another test to release the cluster (it holds UDP port {})", port + 1));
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
