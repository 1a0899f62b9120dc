//! `gregor server`: runs one node from a properties file or from container environment variables.
//!
//! The process exits when its last log directory or the controller's metadata directory fails. If the cause is a full
//! disk, the node instead restarts once space is available. It also exits when a log directory that has timed out answers
//! again, for its supervisor to start it.

mod companions;
pub mod container;
mod initial_topics;
mod loading;
mod zookeeper;

pub use loading::load;

use super::SERVER_LOG_FILTER;
use crate::{
    environment,
    logging::{LogFormat, LogOptions, announce},
    node_process::{self, NodeSignals, restart_process},
    output::CliError,
};
use metadata::config::{Properties, UnknownKey, broker_keys, keys::KeyTreatment};
use runtime::{
    disk::Disk,
    sync::shutdown,
    task::{self, block_on_real},
    time,
};
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};
use storage::{
    LogError,
    directory::{MetaProperties, check_quota, release_reserve},
};
use tracing::Level;
use zookeeper::ZooKeeperBroker;

/// A disk with fewer usable bytes than this counts as full.
const FULL_BYTES: u64 = 4 << 20;
/// How long a disk may take to show whether it is full.
const SPACE_CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// The usable bytes that every directory needs before a node that stopped on a full disk restarts.
const RESTART_FREE_BYTES: u64 = 16 << 20;
/// How often the free space is checked while the node waits to restart.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Run a node from a server.properties file
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor server --config server.properties\n  gregor server --config server.properties --override log.retention.hours=1\n  gregor server --container"
)]
pub struct ServerArgs {
    /// Path to a Kafka-style server.properties file
    #[arg(long, short, value_name = "FILE", required_unless_present = "container")]
    pub config: Option<PathBuf>,
    /// Start as Kafka's container images do: read /mnt/shared/config/server.properties if it exists, override it with
    /// KAFKA_* environment variables, and format the log directories for CLUSTER_ID. A single broker that is configured
    /// for ZooKeeper becomes its own controller
    #[arg(long, conflicts_with = "config")]
    pub container: bool,
    /// Override a property from the file; can be repeated
    #[arg(long = "override", value_name = "KEY=VALUE")]
    pub overrides: Vec<String>,
}

impl ServerArgs {
    /// Runs the node until it shuts down. `log` holds the logging options from the command line.
    pub fn run(self, log: LogOptions) -> Result<ExitCode, CliError> {
        let loaded = self.properties();
        let format = loaded
            .as_ref()
            .ok()
            .and_then(|(properties, _)| LogFormat::parse(properties.text(broker_keys::GREGOR_LOG_FORMAT)?));
        let variable = |name: &str| std::env::var(name).ok();
        let root = variable("KAFKA_LOG4J_ROOT_LOGLEVEL");
        let loggers = variable("KAFKA_LOG4J_LOGGERS");
        let default = environment::log_filter(SERVER_LOG_FILTER, root.as_deref(), loggers.as_deref());
        let filter = LogOptions { format: log.format.or(format), ..log }.start(&default);
        socket_server::log_levels::expose(Box::new(filter));
        let (properties, zookeeper) = loaded?;
        if let Some(broker) = &zookeeper {
            announce(Level::WARN, &broker.notice);
        }
        let has_zookeeper = zookeeper.is_some();
        let topics = zookeeper.and_then(|broker| broker.topics);
        log_unused_config(&properties, has_zookeeper, self.container);
        let node = node_process::configure(&properties)?;
        if self.container {
            container::warn(node.config());
        }
        let directories = node.config().directories();
        let served = block_on_real(async {
            let signals = NodeSignals::install()?;
            let (_trigger, stop) = shutdown();
            for directory in directories.clone() {
                let check = task::blocking(move || disk_to_probe(&directory).inspect(check_quota));
                // The node finds a disk that hangs or fails by itself.
                let _ = time::timeout(SPACE_CHECK_TIMEOUT, check).await;
            }
            if self.container {
                container::format(&node, has_zookeeper).await?;
                companions::serve(&properties, stop).await?;
            }
            let create_topics = async {
                let Some(topics) = &topics else { return Ok(()) };
                topics.create().await
            };
            node_process::serve(&node, signals, create_topics, |address| {
                if self.container {
                    container::announce_start(node.config(), has_zookeeper);
                }
                let clients = address.map_or(String::new(), |address| format!(", serving clients at {address}"));
                announce(Level::INFO, &format!("node {} is ready{clients}", node.config().id));
            })
            .await
        });
        let Err(stop_reason) = served else { return Ok(ExitCode::SUCCESS) };
        let checked: Vec<(PathBuf, bool)> = block_on_real(check_space(directories));
        let directories: Vec<PathBuf> = checked.iter().map(|(directory, _)| directory.clone()).collect();
        match checked.iter().find(|(_, has_space)| !has_space) {
            Some((directory, _)) => restart_when_space_is_available(&stop_reason, directory, &directories),
            None => Err(stop_reason),
        }
    }

    fn properties(&self) -> Result<(Properties, Option<ZooKeeperBroker>), CliError> {
        match &self.config {
            Some(config) => Ok((load(Some(config), &self.overrides)?, None)),
            None => container::load(&self.overrides),
        }
    }
}

/// Returns whether each directory has some free space. Leaves out failed mounts and disks that hang: they never report
/// any, and the node starts without them.
async fn check_space(directories: Vec<PathBuf>) -> Vec<(PathBuf, bool)> {
    let mut checked = Vec::new();
    for directory in directories {
        let check = task::blocking(move || has_space(&directory, FULL_BYTES).map(|has_space| (directory, has_space)));
        if let Ok(Ok(found)) = time::timeout(SPACE_CHECK_TIMEOUT, check).await {
            checked.extend(found);
        }
    }
    checked
}

/// Returns whether `bytes` can be written in a directory, or `None` if that cannot be determined. A quota may not show in
/// the free space, so this also tries to write.
fn has_space(directory: &Path, bytes: u64) -> Option<bool> {
    let disk = disk_to_probe(directory)?;
    Some(disk.space().ok()?.usable_bytes >= bytes && disk.can_allocate(bytes))
}

/// Returns `None` for a directory of Apache Kafka. A node refuses it however much space it has, and must not change it.
fn disk_to_probe(directory: &Path) -> Option<Disk> {
    let disk = Disk::real_unchecked(directory);
    let is_of_kafka = matches!(MetaProperties::read(&disk), Err(LogError::KafkaDirectory { .. }));
    (!is_of_kafka).then_some(disk)
}

/// Restarts a node that stopped on a full disk. This is safe because the node acknowledged nothing that it did not
/// write, and it recovers from its disks as after any crash. The first restart uses the reserved space, so that
/// retention can delete segments. Later restarts wait until an operator frees space.
fn restart_when_space_is_available(
    stop_reason: &CliError,
    directory: &Path,
    directories: &[PathBuf],
) -> Result<ExitCode, CliError> {
    let path = directory.display();
    let required_mib = RESTART_FREE_BYTES >> 20;
    let releases = |directory: &PathBuf| release_reserve(&Disk::real(directory).ok()?).ok();
    let action = if directories.iter().filter_map(releases).any(|released| released) {
        "releasing the reserved disk space to restart the node".to_owned()
    } else {
        format!("waiting for {required_mib} MiB of free disk space before restarting")
    };
    announce(Level::ERROR, &format!("{stop_reason}; {path} is full: {action}"));
    let terminated = block_on_real(async {
        loop {
            runtime::select! {
                stop_reason = task::termination_requested() => return stop_reason.map(|()| true),
                () = time::sleep(SPACE_CHECK_INTERVAL) => {}
            }
            if directories.iter().all(|directory| has_space(directory, RESTART_FREE_BYTES) == Some(true)) {
                return Ok(false);
            }
        }
    })?;
    if terminated {
        return Ok(ExitCode::SUCCESS);
    }
    announce(Level::INFO, &format!("disk space is available in {path}: restarting the node"));
    Err(restart_process())
}

/// Logs each configured key that is unknown, has no effect or behaves differently than in Kafka, and each unused
/// `GREGOR_*` variable.
fn log_unused_config(properties: &Properties, has_zookeeper: bool, is_container: bool) {
    for key in properties.without_effect() {
        let name = properties.variable(key.name).unwrap_or(key.name);
        match key.treatment {
            KeyTreatment::Honoured => {}
            KeyTreatment::Mapped if key.name.ends_with(".reporters") => {
                let classes = properties.get(key.name).map(|property| property.as_written());
                if let Some(classes) = classes.filter(|classes| !classes.is_empty()) {
                    tracing::warn!(key = name, classes, "plug-in is ignored: gregor serves its metrics over HTTP");
                }
            }
            KeyTreatment::Mapped => tracing::info!(key = name, "{}", key.documentation),
            KeyTreatment::Ignored => tracing::warn!(key = name, "Kafka configuration key has no effect in gregor"),
        }
    }
    let is_read =
        |name: &str| has_zookeeper && zookeeper::reads(environment::property(name).as_deref().unwrap_or(name));
    for (key, suggestion, advice) in unknown_keys(properties).into_iter().filter(|(key, ..)| !is_read(key)) {
        match advice {
            Some(advice) => tracing::warn!(key = key.as_str(), "configuration key was removed in Kafka 4: {advice}"),
            None => tracing::warn!(key = key.as_str(), suggestion = suggestion.as_deref(), "unknown configuration key"),
        }
    }
    let cluster_ids = environment::CLUSTER_ID_VARIABLES.iter().copied().map(String::from);
    let cluster_ids = cluster_ids.filter(|name| has_zookeeper && std::env::var_os(name).is_some());
    let mut unused = unused_variables();
    if is_container {
        unused.retain(|name| !environment::CONTAINER_VARIABLES.contains(&name.as_str()));
    }
    for variable in unused.into_iter().chain(cluster_ids) {
        let suggestion = environment::replacement(&variable);
        tracing::warn!(
            variable = variable.as_str(),
            suggestion = suggestion.as_deref(),
            "environment variable has no effect"
        );
    }
}

/// Returns the unknown keys as the user wrote them, each with a suggested correction in the same form: a key or a
/// variable. A key that Kafka 4 has removed comes with advice.
pub fn unknown_keys(properties: &Properties) -> Vec<(String, Option<String>, Option<&'static str>)> {
    let as_written = |key: UnknownKey| match properties.variable(&key.name) {
        Some(variable) => (variable.to_owned(), key.suggestion.map(environment::variable), key.advice),
        None => (key.name, key.suggestion.map(str::to_owned), key.advice),
    };
    properties.unknown().into_iter().map(as_written).collect()
}

/// Returns the `GREGOR_*` variables of this process that have no effect.
pub fn unused_variables() -> Vec<String> {
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    names.filter(|name| environment::is_unused(name)).collect()
}
