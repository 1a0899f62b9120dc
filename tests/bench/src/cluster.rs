//! A cluster of child processes on this machine. gregor and Kafka get the same properties: each node is a broker and a
//! controller. Dropping a cluster kills its nodes and deletes their data.

use crate::{
    admin::Admin,
    target::{Program, SetupArgs, Target},
    tls::TlsSetup,
    usage, waiting,
    wire::Connection,
};
use anyhow::{Context, Result, bail, ensure};
use nix::{
    sys::signal::{self, Signal},
    unistd::Pid,
};
use std::{
    ffi::OsString,
    fs::{self, File},
    io::{self, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    ops::RangeInclusive,
    path::PathBuf,
    process::{Child, Stdio},
    sync::{Mutex, MutexGuard},
    time::{Duration, Instant},
};
use tempfile::TempDir;

/// The `node.id` of a node. The first is 1.
pub type NodeId = i32;

/// In the settings of a cluster, this stands for a free address of each node. See [`Cluster::metric`].
const HTTP_ADDRESS: &str = "{http}";
/// The interval between the lines that explain a long wait.
const WAIT_NOTICE_INTERVAL: Duration = Duration::from_secs(30);
const METRICS_TIMEOUT: Duration = Duration::from_secs(5);
/// The interval between two looks at a node that is shutting down.
const EXIT_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The nodes of one target.
pub struct Cluster {
    pub target: Target,
    // The nodes are dropped before their directory.
    nodes: Vec<Node>,
    directory: TempDir,
    tls: Option<TlsSetup>,
    environment: Vec<(&'static str, OsString)>,
    wait_timeout: Duration,
    /// Whether [`Self::stop`] shuts the nodes down instead of killing them.
    has_clean_shutdown: bool,
}

struct Node {
    address: SocketAddr,
    tls_address: SocketAddr,
    http_address: SocketAddr,
    properties: PathBuf,
    log_directories: Vec<PathBuf>,
    log: PathBuf,
    /// The process, unless it has been killed on purpose.
    process: Mutex<Option<Child>>,
}

impl Node {
    fn process(&self) -> MutexGuard<'_, Option<Child>> {
        self.process.lock().expect("no thread panics with the lock")
    }

    fn kill(&self) -> Result<()> {
        let Some(mut process) = self.process().take() else { return Ok(()) };
        process.kill()?;
        process.wait()?;
        Ok(())
    }

    /// Fails unless the process, if there is one, exits with 0 before the deadline.
    fn wait_for_exit(&self, deadline: Instant) -> Result<()> {
        let mut process = self.process();
        let Some(process) = process.as_mut() else { return Ok(()) };
        let log = self.log.display();
        loop {
            if let Some(status) = process.try_wait()? {
                ensure!(status.success(), "the shutdown of a node ended with {status}: see {log}");
                return Ok(());
            }
            ensure!(Instant::now() < deadline, "timed out waiting for the shutdown of a node: see {log}");
            waiting::sleep(EXIT_CHECK_INTERVAL)?;
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill().unwrap_or_else(|error| eprintln!("gregor-bench: cannot kill a node: {error}"));
    }
}

fn free_addresses(count: usize) -> Result<Vec<SocketAddr>> {
    let listeners = (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<Vec<_>, _>>()?;
    listeners.iter().map(|listener| Ok(listener.local_addr()?)).collect()
}

impl Cluster {
    /// Starts a new cluster and waits for its brokers. `purpose` names its logs, and `settings` are lines of
    /// properties.
    pub fn start(setup: &SetupArgs, target: &Target, size: usize, purpose: &str, settings: &str) -> Result<Self> {
        Self::start_with(setup, target, size, purpose, settings, false)
    }

    /// Like [`Self::start`]. With `has_tls`, each broker has a second listener, `SSL`.
    pub fn start_with(
        setup: &SetupArgs,
        target: &Target,
        size: usize,
        purpose: &str,
        settings: &str,
        has_tls: bool,
    ) -> Result<Self> {
        let logs = setup.output.join("logs");
        fs::create_dir_all(&logs).with_context(|| format!("cannot create {}", logs.display()))?;
        let directory = TempDir::with_prefix_in("data-", fs::canonicalize(&setup.output)?)?;
        let tls = has_tls.then(|| TlsSetup::create(directory.path())).transpose()?;
        let addresses = free_addresses(4 * size)?;
        let (controllers, brokers) = addresses.split_at(size);
        let voters: Vec<String> = (1..).zip(controllers).map(|(id, address)| format!("{id}@{address}")).collect();

        let mut nodes = Vec::new();
        for (id, (broker, controller)) in (1..).zip(brokers.chunks(3).zip(controllers)) {
            let node = Node {
                address: broker[0],
                tls_address: broker[1],
                http_address: broker[2],
                properties: directory.path().join(format!("node-{id}.properties")),
                log_directories: (1..=target.log_directories)
                    .map(|nth| directory.path().join(format!("node-{id}-{nth}")))
                    .collect(),
                log: logs.join(format!("{purpose}-{}-node-{id}.log", target.name)),
                process: Mutex::default(),
            };
            let log_directories: Vec<_> = node.log_directories.iter().map(|it| it.display().to_string()).collect();
            let mut listeners = format!("PLAINTEXT://{}", node.address);
            if has_tls {
                listeners += &format!(",SSL://{}", node.tls_address);
            }
            let properties = [
                "process.roles=broker,controller".to_owned(),
                format!("node.id={id}"),
                format!("listeners={listeners},CONTROLLER://{controller}"),
                format!("advertised.listeners={listeners}"),
                "controller.listener.names=CONTROLLER".to_owned(),
                format!("controller.quorum.voters={}", voters.join(",")),
                format!("log.dirs={}", log_directories.join(",")),
                format!("default.replication.factor={size}"),
                format!("min.insync.replicas={}", size / 2 + 1),
                "auto.create.topics.enable=false".to_owned(),
                // Kafka has no default for the controller listener once another one has TLS.
                "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT".to_owned(),
                tls.as_ref().map(|tls| tls.properties.clone()).unwrap_or_default(),
                // gregor's default port can serve only one node. Kafka ignores the key.
                "gregor.http.listener=".to_owned(),
                settings.replace(HTTP_ADDRESS, &node.http_address.to_string()),
                target.property().to_owned(),
                setup.overrides.join("\n"),
            ];
            fs::write(&node.properties, properties.join("\n"))?;
            File::create(&node.log)?;
            if id == 1 && !setup.overrides.is_empty() {
                target.program.print_warnings(&node.properties)?;
            }
            target.program.format(&node.properties)?;
            nodes.push(node);
        }

        let wait_timeout = Duration::from_secs(setup.timeout);
        let has_clean_shutdown = setup.clean_shutdown && matches!(target.program, Program::Gregor(_));
        let environment = setup.environment(directory.path())?;
        let cluster =
            Self { target: target.clone(), nodes, directory, tls, environment, wait_timeout, has_clean_shutdown };
        cluster.ids().try_for_each(|id| cluster.start_node(id))?;
        cluster.ids().try_for_each(|node| Admin { cluster: &cluster, node }.wait_for_brokers())?;
        Ok(cluster)
    }

    fn node(&self, id: NodeId) -> &Node {
        &self.nodes[id as usize - 1]
    }

    /// Returns the number of nodes.
    pub fn size(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the ids of the nodes.
    pub fn ids(&self) -> RangeInclusive<NodeId> {
        1..=self.size() as NodeId
    }

    /// Returns an admin client of the first node.
    pub fn admin(&self) -> Admin<'_> {
        Admin { cluster: self, node: 1 }
    }

    /// Returns the value of `bootstrap.servers`.
    pub fn bootstrap_servers(&self) -> String {
        self.nodes.iter().map(|node| node.address.to_string()).collect::<Vec<_>>().join(",")
    }

    /// Connects to a node. The id may come from a response, where -1 means that a partition has no leader.
    pub fn connect(&self, id: NodeId) -> Result<Connection> {
        if !self.ids().contains(&id) {
            bail!("there is no node {id}");
        }
        Connection::open(self.node(id).address)
    }

    /// Like [`Self::connect`], to the node's TLS listener.
    pub fn connect_with_tls(&self, id: NodeId) -> Result<Connection> {
        let tls = self.tls.as_ref().context("the cluster has no TLS listener")?;
        if !self.ids().contains(&id) {
            bail!("there is no node {id}");
        }
        Connection::open_with_tls(self.node(id).tls_address, tls.client.clone())
    }

    /// Returns a metric without labels, of a node whose settings have `gregor.http.listener={http}`.
    pub fn metric(&self, id: NodeId, name: &str) -> Result<f64> {
        let mut stream = TcpStream::connect(self.node(id).http_address)?;
        stream.set_read_timeout(Some(METRICS_TIMEOUT))?;
        stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")?;
        let response = io::read_to_string(stream)?;
        let value = response.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        Ok(value.with_context(|| format!("node {id} has no metric {name}"))?.parse()?)
    }

    /// Returns the ports at which one broker can reach another.
    pub fn broker_ports(&self) -> impl Iterator<Item = u16> {
        self.nodes.iter().flat_map(|node| [node.address.port(), node.tls_address.port()])
    }

    /// Returns the log directories of a node.
    pub fn log_directories(&self, id: NodeId) -> &[PathBuf] {
        &self.node(id).log_directories
    }

    /// Starts the process of a node, without waiting for it.
    pub fn start_node(&self, id: NodeId) -> Result<()> {
        let node = self.node(id);
        let log = File::options().append(true).open(&node.log)?;
        let brokers: Vec<SocketAddr> = self.nodes.iter().map(|node| node.address).collect();
        let mut command = self.target.program.server(&node.properties, id, &brokers, &node.log_directories[0])?;
        command.envs(self.environment.iter().cloned());
        *node.process() = Some(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?);
        Ok(())
    }

    /// Kills a node with SIGKILL. Fails if a node has exited by itself.
    pub fn kill_node(&self, id: NodeId) -> Result<()> {
        self.check_running()?;
        self.node(id).kill()
    }

    /// Stops the process of a node with SIGSTOP for some time.
    pub fn pause_node(&self, id: NodeId, duration: Duration) -> Result<()> {
        self.check_running()?;
        let pid = Pid::from_raw(self.pid(id).context("a node that is down cannot be paused")? as i32);
        signal::kill(pid, Signal::SIGSTOP)?;
        let slept = waiting::sleep(duration);
        signal::kill(pid, Signal::SIGCONT)?;
        slept
    }

    /// Returns the process id of a node, unless it has been killed.
    pub fn pid(&self, id: NodeId) -> Option<u32> {
        self.node(id).process().as_ref().map(Child::id)
    }

    /// Returns the process ids of the running nodes.
    pub fn pids(&self) -> impl Iterator<Item = u32> {
        self.ids().filter_map(|id| self.pid(id))
    }

    /// Returns the CPU seconds of all running nodes together.
    pub fn cpu_seconds(&self) -> Result<f64> {
        Ok(self.pids().map(usage::cpu_time).sum::<Result<Duration>>()?.as_secs_f64())
    }

    /// Like [`Self::cpu_seconds`], without the time of the JVM's compilers.
    pub fn cpu_seconds_without_compilers(&self) -> Result<f64> {
        let compilers = usage::thread_cpu_seconds(&self.compiler_threads()?)?;
        Ok(self.cpu_seconds()? - compilers)
    }

    /// Returns the ids of the compiler threads of all JVMs. Only Kafka has any.
    pub fn compiler_threads(&self) -> Result<Vec<u32>> {
        Ok(self.pids().map(usage::compiler_threads).collect::<Result<Vec<_>>>()?.concat())
    }

    /// Returns the memory of all running nodes together.
    pub fn memory_bytes(&self) -> Result<u64> {
        self.pids().map(usage::memory_bytes).sum()
    }

    /// Fails if a node has exited by itself, or if this program has been interrupted.
    pub fn check_running(&self) -> Result<()> {
        waiting::check_interrupted()?;
        for node in &self.nodes {
            if let Some(status) = node.process().as_mut().map(Child::try_wait).transpose()?.flatten() {
                bail!("a node of {} ended with {status}: see {}", self.target.name, node.log.display());
            }
        }
        Ok(())
    }

    /// Repeats an attempt until it succeeds, while the nodes run. A pause is 2 % of the time so far, and at least 5 ms.
    pub fn wait_for<T>(&self, what: &str, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
        let started_at = Instant::now();
        let mut next_notice = WAIT_NOTICE_INTERVAL;
        loop {
            let error = match attempt() {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            self.check_running()?;
            let name = &self.target.name;
            let waited = started_at.elapsed();
            if waited > self.wait_timeout {
                return Err(error.context(format!("{name}: timed out waiting for {what}")));
            }
            if waited > next_notice {
                waiting::progress(format!("{name}: waiting for {what}: {error:#}"));
                next_notice = waited + WAIT_NOTICE_INTERVAL;
            }
            waiting::sleep((waited / 50).max(Duration::from_millis(5)))?;
        }
    }

    /// Ends the nodes and deletes their data. With `--clean-shutdown`, fails unless each running node shuts down.
    pub fn stop(self) -> Result<()> {
        if !self.has_clean_shutdown {
            return Ok(());
        }

        self.check_running()?;
        for pid in self.pids() {
            signal::kill(Pid::from_raw(pid as i32), Signal::SIGTERM)?;
        }
        let deadline = Instant::now() + self.wait_timeout;
        self.nodes.iter().try_for_each(|node| node.wait_for_exit(deadline))
    }

    /// Kills the nodes but keeps their data, and returns its directory.
    pub fn keep_data(self) -> PathBuf {
        self.directory.keep()
    }
}
