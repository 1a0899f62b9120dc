//! `gregor server`: runs one node from a properties file or from container environment variables.
//!
//! The process exits when its last log directory or the controller's metadata directory fails. If the cause is a full
//! disk, the node instead restarts once space is available.

use super::SERVER_LOG_FILTER;
use crate::{
    environment,
    logging::{LogFormat, LogOptions, announce},
    node_process::{self, NodeSignals, restart_process},
    output::CliError,
    properties,
};
use metadata::config::{Properties, PropertyOrigin, UnknownKey, keys::KeyTreatment};
use runtime::{
    disk::Disk,
    task::{self, block_on_real},
    time,
};
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};
use storage::directory::release_reserve;
use tracing::Level;

/// The gregor-specific key for the log format: `text` or `json`.
const LOG_FORMAT: &str = "gregor.log.format";
/// A disk with fewer usable bytes than this counts as full.
const FULL_BYTES: u64 = 4 << 20;
/// The usable bytes that every directory needs before a node that stopped on a full disk restarts.
const RESTART_FREE_BYTES: u64 = 16 << 20;
/// How often the free space is checked while the node waits to restart.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The path from which Kafka's container images read a properties file.
const CONTAINER_CONFIG: &str = "/mnt/shared/config/server.properties";

/// Run a node from a server.properties file
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor server --config server.properties\n  gregor server --config server.properties -o log.retention.hours=1\n  gregor server --container"
)]
pub struct ServerArgs {
    /// Path to a Kafka-style server.properties file
    #[arg(long, short, value_name = "FILE", required_unless_present = "container")]
    pub config: Option<PathBuf>,
    /// Start as Kafka's container images do: read /mnt/shared/config/server.properties if it exists, override it with
    /// KAFKA_* environment variables, and format the log directories for CLUSTER_ID
    #[arg(long, conflicts_with = "config")]
    pub container: bool,
    /// Override a property from the file; can be repeated
    #[arg(long = "override", short = 'o', value_name = "KEY=VALUE")]
    pub overrides: Vec<String>,
}

impl ServerArgs {
    /// Runs the node until it shuts down. `log` holds the logging options from the command line.
    pub fn run(self, log: LogOptions) -> Result<ExitCode, CliError> {
        let loaded = self.properties();
        let format = loaded.as_ref().ok().and_then(|properties| LogFormat::parse(properties.text(LOG_FORMAT)?));
        let variable = |name: &str| std::env::var(name).ok();
        let (root, loggers) = (variable("KAFKA_LOG4J_ROOT_LOGLEVEL"), variable("KAFKA_LOG4J_LOGGERS"));
        let default = environment::log_filter(SERVER_LOG_FILTER, root.as_deref(), loggers.as_deref());
        LogOptions { format: log.format.or(format), ..log }.start(&default);
        let properties = loaded?;
        log_unused_config(&properties);
        let is_advertised = properties.get("advertised.listeners").is_some();
        let node = node_process::configure(&properties)?;
        let address = node.config().client_address();
        if let Some(address) =
            address.filter(|address| self.container && !is_advertised && address.starts_with("localhost:"))
        {
            let advice = "set KAFKA_ADVERTISED_LISTENERS to accept remote clients";
            announce(
                Level::WARN,
                &format!("advertising {address}, which only clients on this host can reach; {advice}"),
            );
        }
        let directories = node.config().directories();
        let served = block_on_real(async {
            let signals = NodeSignals::install()?;
            if self.container {
                let cluster_id = variable("CLUSTER_ID").filter(|id| !id.is_empty());
                node.format(cluster_id.as_deref().unwrap_or(environment::CLUSTER_ID), true, &[]).await?;
            }
            node_process::serve(&node, signals, || {
                let clients = node
                    .config()
                    .client_address()
                    .map_or(String::new(), |address| format!(", serving clients at {address}"));
                announce(Level::INFO, &format!("node {} is ready{clients}", node.config().id));
            })
            .await
        });
        let Err(stop_reason) = served else { return Ok(ExitCode::SUCCESS) };
        // Ignore failed mounts: they never report free space, and the node starts without them.
        let directories: Vec<PathBuf> =
            directories.into_iter().filter(|directory| usable_bytes(directory).is_some()).collect();
        match first_full_directory(&directories) {
            Some(directory) => restart_when_space_is_available(&stop_reason, directory, &directories),
            None => Err(stop_reason),
        }
    }

    fn properties(&self) -> Result<Properties, CliError> {
        let mut properties = match &self.config {
            Some(config) => load(config)?,
            None => load_container(Path::new(CONTAINER_CONFIG))?,
        };
        apply_overrides(&mut properties, &self.overrides)?;
        Ok(properties)
    }
}

/// Returns the first directory whose disk is full.
fn first_full_directory(directories: &[PathBuf]) -> Option<&PathBuf> {
    directories.iter().find(|directory| usable_bytes(directory).is_some_and(|bytes| bytes < FULL_BYTES))
}

/// Returns the usable bytes in a directory, or `None` if they cannot be determined.
fn usable_bytes(directory: &Path) -> Option<u64> {
    Some(Disk::real_unchecked(directory).space().ok()?.usable_bytes)
}

/// Restarts a node that stopped on a full disk. This is safe because the node acknowledged nothing that it did not
/// write, and it recovers from its disks as after any crash. The first restart uses the reserved space, so that
/// retention can delete segments. Later restarts wait until an operator frees space.
fn restart_when_space_is_available(
    stop_reason: &CliError,
    directory: &Path,
    directories: &[PathBuf],
) -> Result<ExitCode, CliError> {
    let (path, required_mib) = (directory.display(), RESTART_FREE_BYTES >> 20);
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
            if directories
                .iter()
                .all(|directory| usable_bytes(directory).is_some_and(|bytes| bytes >= RESTART_FREE_BYTES))
            {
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

/// Loads the configuration as Kafka's container images do: the file if it exists, then the environment variables. If
/// neither sets a Kafka key, the image's defaults apply.
fn load_container(file: &Path) -> Result<Properties, CliError> {
    let mut properties = if file.is_file() { load(file)? } else { Properties::new() };
    apply_environment(&mut properties)?;
    let text = |properties: &Properties, key: &str| properties.get(key).map(|property| property.value.clone());
    // Keys with the `gregor.` prefix, some of which the image itself sets, do not disable the defaults.
    if !properties.iter().any(|(key, _)| !key.starts_with("gregor.")) {
        for (key, value) in environment::IMAGE_DEFAULTS {
            properties.set(key, value, PropertyOrigin::DevelopmentMode)?;
        }
    }
    let (roles, listeners) = (text(&properties, "process.roles"), text(&properties, "listeners"));
    if let (None, Some(advertised)) = (listeners, text(&properties, "advertised.listeners"))
        && roles.as_deref() != Some("controller")
    {
        let listeners = environment::wildcard_listeners(&advertised);
        match properties.variable("advertised.listeners").map(str::to_owned) {
            Some(variable) => properties.set_from_variable("listeners", &listeners, &variable)?,
            None => properties.set("listeners", &listeners, PropertyOrigin::Environment)?,
        }
    }
    Ok(properties)
}

/// Applies `KEY=VALUE` overrides from the command line.
///
/// # Errors
/// Fails if an override is not `KEY=VALUE`, or if its value is invalid for its key.
pub fn apply_overrides(properties: &mut Properties, pairs: &[String]) -> Result<(), CliError> {
    for pair in pairs {
        let (key, value) = pair
            .split_once('=')
            .ok_or_else(|| CliError::usage(format!("invalid override '{pair}': expected KEY=VALUE")))?;
        properties.set(key.trim(), value, PropertyOrigin::CommandLine)?;
    }
    Ok(())
}

/// Logs each configured key that is unknown, has no effect or behaves differently than in Kafka, and each unused
/// `GREGOR_*` variable.
fn log_unused_config(properties: &Properties) {
    for key in properties.without_effect() {
        let name = properties.variable(key.name).unwrap_or(key.name);
        match key.treatment {
            KeyTreatment::Honoured => {}
            KeyTreatment::Mapped => tracing::info!(key = name, "{}", key.documentation),
            KeyTreatment::Ignored => tracing::warn!(key = name, "Kafka configuration key has no effect in gregor"),
        }
    }
    for (key, suggestion) in unknown_keys(properties) {
        tracing::warn!(key = key.as_str(), suggestion = suggestion.as_deref(), "unknown configuration key");
    }
    for variable in unused_variables() {
        let suggestion = environment::replacement(&variable);
        tracing::warn!(
            variable = variable.as_str(),
            suggestion = suggestion.as_deref(),
            "environment variable has no effect"
        );
    }
}

/// Returns the unknown keys as the user wrote them, each with a suggested correction in the same form: a key or a
/// variable.
pub fn unknown_keys(properties: &Properties) -> Vec<(String, Option<String>)> {
    let as_written = |key: UnknownKey| match properties.variable(&key.name) {
        Some(variable) => (variable.to_owned(), key.suggestion.map(environment::variable)),
        None => (key.name, key.suggestion.map(str::to_owned)),
    };
    properties.unknown().into_iter().map(as_written).collect()
}

/// Returns the `GREGOR_*` variables of this process that have no effect.
pub fn unused_variables() -> Vec<String> {
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    names.filter(|name| environment::is_unused(name)).collect()
}

/// Reads a properties file, and overrides it with the `KAFKA_*` environment variables.
///
/// # Errors
/// Fails if the file is missing or unreadable, or if a value is invalid. The message names the key.
pub fn load(path: &Path) -> Result<Properties, CliError> {
    let file = path.display();
    let mut properties = Properties::new();
    for (line, key, value) in properties::read_lines(path)? {
        properties.set_from_line(&key, &value, line).map_err(|error| CliError::new(format!("{file}: {error}")))?;
    }
    apply_environment(&mut properties)?;
    Ok(properties)
}

/// Applies the `KAFKA_*` environment variables.
fn apply_environment(properties: &mut Properties) -> Result<(), CliError> {
    for (variable, value) in std::env::vars_os() {
        let (Some(variable), Some(value)) = (variable.to_str(), value.to_str()) else { continue };
        if let Some(key) = environment::property(variable).filter(|key| !key.is_empty()) {
            let set = properties.set_from_variable(&key, value, variable);
            set.map_err(|error| CliError::new(format!("environment variable {variable}: {error}")))?;
        }
    }
    if let Some(path) = environment::jaas_file(&std::env::var("KAFKA_OPTS").unwrap_or_default()) {
        properties.set_from_variable(security::JAAS_FILE, path, "KAFKA_OPTS")?;
    }
    for (variable, key) in environment::SECRET_FILES {
        let Some(name) = std::env::var_os(variable).filter(|name| !name.is_empty()) else { continue };
        let path = Path::new(environment::SECRETS_DIRECTORY).join(name).display().to_string();
        let unreadable = |error| CliError::new(format!("environment variable {variable}: {path}: {error}"));
        let value = if key.ends_with(".location") {
            path.clone()
        } else {
            String::from_utf8_lossy(&security::read_file(&path).map_err(unreadable)?).into_owned()
        };
        properties.set_from_variable(key, &value, variable)?;
    }
    Ok(())
}
