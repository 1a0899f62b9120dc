//! Runs a node as this process: real directories, signals, the HTTP endpoints, systemd notifications and restarts.

use crate::{
    http::{self, NodeHealth},
    logging::{self, announce},
    output::CliError,
    watchdog,
};
use broker::{Broker, BrokerError};
use controller::ControllerError;
use futures_util::FutureExt;
use metadata::config::{Properties, PropertyOrigin, broker_keys};
use node::{Node, NodeConfig, NodeError};
use runtime::{
    disk::Disk,
    sync::shutdown,
    task::{self, JoinHandle, TerminationSignals},
};
use sd_notify::NotifyState;
use std::{
    future, io,
    os::unix::process::CommandExt,
    path::PathBuf,
    pin::pin,
    process::Command,
    sync::{Arc, OnceLock, atomic::Ordering},
    time::Duration,
};
use tracing::Level;

/// The exit code of a node that needs nothing but another start: `EX_TEMPFAIL` of `sysexits.h`. It is not zero, so that
/// a supervisor that restarts only after a failure does so too.
const EXIT_START_AGAIN: u8 = 75;

/// Returns the node that these properties describe, on this host's file system.
///
/// # Errors
/// A key is missing or invalid. The message names the key, the correction, and any variable that set the key.
pub fn configure(properties: &Properties) -> Result<Node, CliError> {
    let mut complete = properties.clone();
    complete.memory_limit = crate::cgroup::memory_limit();
    // DescribeConfigs reports the id under both of its keys (`KafkaConfig.populateSynonyms`).
    for key in [broker_keys::BROKER_ID.name(), broker_keys::NODE_ID.name()] {
        if let (None, Some(id)) = (properties.get(key), properties.node_id()) {
            complete.set(key, &id.to_string(), PropertyOrigin::File)?;
        }
    }
    let config = NodeConfig::parse(complete, &host_name()).map_err(|error| name_variables(properties, error.into()))?;
    Ok(Node::new(config, |directory| Disk::real_unchecked(directory)))
}

/// Returns the name of this host.
pub fn host_name() -> String {
    sysinfo::System::host_name().unwrap_or_else(|_| "localhost".into())
}

/// Converts an error of [`Node::format`]. An invalid argument is a usage error.
pub fn format_error(error: NodeError) -> CliError {
    match error {
        NodeError::InvalidUser(_) | NodeError::InvalidFormatOption(_) | NodeError::EmptyClusterId => {
            CliError::usage(error.to_string())
        }
        _ => error.into(),
    }
}

/// Runs the node until SIGINT or SIGTERM arrives. Once the node is serving, it runs `setup`. Then it is ready, and
/// calls `on_ready` with the address that its broker advertises to clients.
///
/// # Errors
/// The node fails to start, or `setup`, its broker or its controller fails.
pub async fn serve(
    node: &Node,
    signals: NodeSignals,
    setup: impl Future<Output = Result<(), CliError>>,
    on_ready: impl FnOnce(Option<String>),
) -> Result<(), CliError> {
    let stop = async {
        signals.running.received().await;
        tracing::info!("node stops: it has received a termination signal");
    };
    let result = run(node, signals.starting, setup, on_ready, stop).await;
    result.map_err(|failure| name_variables(node.config().properties(), failure))
}

/// Keeps systemd from killing a node whose log recovery takes longer than `TimeoutStartSec`, only to begin it again. A
/// hung disk has a timeout of its own.
async fn extend_start_timeout() {
    const INTERVAL: Duration = Duration::from_secs(10);
    const EXTENSION_MICROS: u32 = 600_000_000;
    loop {
        let states = [NotifyState::ExtendTimeoutUsec(EXTENSION_MICROS), NotifyState::Status("loading the logs")];
        // Best effort: the process may not run under systemd.
        let _ = sd_notify::notify(&states);
        runtime::time::sleep(INTERVAL).await;
    }
}

async fn run(
    node: &Node,
    starting: ExitOnSignal,
    setup: impl Future<Output = Result<(), CliError>>,
    on_ready: impl FnOnce(Option<String>),
    stop: impl Future<Output = ()>,
) -> Result<(), CliError> {
    prepare()?;
    task::spawn("memory-release", crate::allocator::release_free_memory());
    let roles = node.roles()?;
    tracing::info!(node_id = node.config().id.0, version = env!("CARGO_PKG_VERSION"), "node starts");
    watchdog::start(roles.disks())?;
    let (stop_http, stopping) = shutdown();
    let health = Arc::new(OnceLock::new());
    let http = http::bind(node.config().properties()).await?;
    let _http = http.map(|listener| task::spawn("http-listener", http::serve(listener, health.clone(), stopping)));
    let extension = task::spawn("start-timeout-extension", extend_start_timeout());
    let running = roles.start().await.map_err(start_error)?;
    extension.abort();
    let health = health.get_or_init(|| NodeHealth {
        broker: running.broker(),
        controller: running.controller(),
        is_set_up: Arc::default(),
    });
    drop(starting);

    let ready = running.ready();
    let broker = running.broker();
    let mut stop = pin!(stop);
    let mut setup_result = Ok(());
    let serving = async {
        runtime::select! {
            result = ready.then(|()| setup) => setup_result = result,
            () = &mut stop => return,
        }
        if setup_result.is_err() {
            return;
        }
        health.is_set_up.store(true, Ordering::Relaxed);
        on_ready(broker.and_then(|broker| client_address(node, &*broker.upgrade()?)));
        // Best effort: the process may not run under systemd.
        let _ = sd_notify::notify(&[NotifyState::Ready, NotifyState::Status("serving clients")]);
        stop.as_mut().await;
    };
    let on_shutdown = |failure: Option<&NodeError>| {
        match failure.filter(|failure| failure.needs_restart()) {
            Some(failure) => announce(Level::ERROR, &format!("{failure}: restarting the node")),
            None => drop(sd_notify::notify(&[NotifyState::Stopping])),
        }
        stop_http.request();
    };
    let result = running.run_until(serving, on_shutdown).await;
    match result {
        Err(failure) if failure.needs_restart() => runtime::select! {
            // Check for a pending stop request first: the restart would lose it.
            () = stop => Ok(()),
            () = future::ready(()) => Err(restart_process()),
        },
        Err(failure) if failure.is_disk_resumed() => {
            Err(CliError { message: failure.to_string(), code: EXIT_START_AGAIN })
        }
        result => result.map_err(CliError::from).and(setup_result),
    }
}

/// Converts an error of a node's start. One about a port in use names the local cluster that has it.
fn start_error(error: NodeError) -> CliError {
    match &error {
        NodeError::BrokerStart(BrokerError::Bind { address, cause })
        | NodeError::ControllerStart(ControllerError::Bind { address, cause }) => {
            CliError::new(supervisor::cannot_listen(address, cause, "write another address in listeners"))
        }
        _ => error.into(),
    }
}

/// Returns the address that a broker has registered for clients, which has the real port of a listener on port 0.
fn client_address(node: &Node, broker: &Broker) -> Option<String> {
    let name = &node.config().client_listener()?.name;
    Some(broker.image().broker(broker.node_id())?.listener(name)?.address())
}

/// Replaces this process with a new one that has the same name and arguments. Returns only if the exec fails.
pub fn restart_process() -> CliError {
    // Linux reports a path that does not exist after the binary was replaced or deleted, but its link still works.
    let running = PathBuf::from("/proc/self/exe");
    let program = std::env::current_exe().ok().filter(|path| path.exists()).unwrap_or(running);
    logging::summarise();
    logging::flush();
    let mut arguments = std::env::args_os();
    Command::new(program).arg0(arguments.next().unwrap_or_default()).args(arguments).exec().into()
}

fn name_variables(properties: &Properties, failure: CliError) -> CliError {
    CliError { message: properties.name_variables(&properties.redact(&failure.message)), code: failure.code }
}

/// Starts background logging, raises the open file limit, and installs the handlers for resource shortages and fatal
/// panics.
fn prepare() -> io::Result<()> {
    logging::write_in_background()?;
    if let Err(error) = runtime::descriptors::raise_limit() {
        tracing::warn!(%error, "failed to raise the open file limit");
    }
    runtime::descriptors::set_shortage_handler(|error| {
        tracing::warn!(%error, "file operation blocked: out of file descriptors or memory");
    });
    runtime::fatal::set_handler(|| exit(Level::ERROR, "node exiting: a panic left its state inconsistent", 1));
    Ok(())
}

/// Exits the process on SIGINT or SIGTERM until this guard is dropped. PID 1 of a container ignores signals that it
/// does not handle, and log recovery can take minutes and is safe to interrupt.
struct ExitOnSignal(JoinHandle<()>);

/// The SIGINT and SIGTERM handlers of a node: immediate exit during startup, graceful shutdown afterwards.
pub struct NodeSignals {
    starting: ExitOnSignal,
    running: TerminationSignals,
}

impl NodeSignals {
    /// Installs the signal handlers.
    ///
    /// # Errors
    /// The operating system rejects a handler.
    pub fn install() -> io::Result<Self> {
        let signals = TerminationSignals::install()?;
        let starting = ExitOnSignal(task::spawn("startup-signals", async {
            signals.received().await;
            exit(Level::INFO, "node exiting: received a termination signal during startup", 0);
        }));
        Ok(Self { starting, running: TerminationSignals::install()? })
    }
}

impl Drop for ExitOnSignal {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn exit(level: Level, message: &str, code: i32) {
    logging::summarise();
    announce(level, message);
    logging::flush();
    std::process::exit(code);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn config_error_names_variable_when_value_is_from_environment() {
        let mut properties = Properties::new();
        properties.set_from_variable("log.retention.ms", "0", "KAFKA_LOG_RETENTION_MS").expect("the value is a number");
        let failure = configure(&properties).err().expect("a retention of 0 is invalid").message;
        assert!(failure.starts_with("KAFKA_LOG_RETENTION_MS in the environment: Invalid value 0"), "{failure}");
    }
}
