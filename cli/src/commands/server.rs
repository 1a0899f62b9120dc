//! `gregor server`: one node, as its properties say.

use super::SERVER_LOG_FILTER;
use crate::{
    environment,
    logging::{LogFormat, LogOptions, announce},
    node::{Node, NodeSignals, restart_process},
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

/// The form of the log: `text` or `json`. A key of gregor's own.
const LOG_FORMAT: &str = "gregor.log.format";
/// A disk on which less is left is full.
const FULL_BYTES: u64 = 4 << 20;
/// How much there must be before a node that ended on a full disk begins anew.
const RESTART_FREE_BYTES: u64 = 16 << 20;
/// How often it looks.
const SPACE_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Where Kafka's images look for a file.
const CONTAINER_CONFIG: &str = "/mnt/shared/config/server.properties";

/// Runs a node from a server.properties file
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor server --config server.properties\n  gregor server --config server.properties -o log.retention.hours=1\n  gregor server --container"
)]
pub struct ServerArgs {
    /// The file, as Kafka's
    #[arg(long, short, value_name = "FILE", required_unless_present = "container")]
    pub config: Option<PathBuf>,
    /// Starts as Kafka's container images do: KAFKA_* variables are the settings, above /mnt/shared/config/server.properties
    /// if it is there, and directories are formatted for CLUSTER_ID
    #[arg(long, conflicts_with = "config")]
    pub container: bool,
    /// A property that overrides the file's
    #[arg(long = "override", short = 'o', value_name = "KEY=VALUE")]
    pub overrides: Vec<String>,
}

impl ServerArgs {
    /// Runs the command. `log` is what the command line says of the log.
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
        let node = Node::new(properties)?;
        let address = node.client_address();
        if let Some(address) =
            address.filter(|address| self.container && !is_advertised && address.starts_with("localhost:"))
        {
            let advice = "set KAFKA_ADVERTISED_LISTENERS for others";
            announce(Level::WARN, &format!("advertising {address} (only this machine can connect); {advice}"));
        }
        let directories = node.directories();
        let served = block_on_real(async {
            let signals = NodeSignals::install()?;
            if self.container {
                let cluster_id = variable("CLUSTER_ID").filter(|id| !id.is_empty());
                node.format(cluster_id.as_deref().unwrap_or(environment::CLUSTER_ID), true).await?;
            }
            node.serve(signals, |node| {
                let clients = node.client_address().map_or(String::new(), |address| format!(", clients at {address}"));
                announce(Level::INFO, &format!("node {} is ready{clients}", node.id));
            })
            .await
        });
        let Err(stop_reason) = served else { return Ok(ExitCode::SUCCESS) };
        // A dead mount never has space, and the node starts without it.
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

/// The first directory whose disk is full.
fn first_full_directory(directories: &[PathBuf]) -> Option<&PathBuf> {
    directories.iter().find(|directory| usable_bytes(directory).is_some_and(|bytes| bytes < FULL_BYTES))
}

/// What may still be written there, where that can be said.
fn usable_bytes(directory: &Path) -> Option<u64> {
    Some(Disk::real_unchecked(directory).space().ok()?.usable_bytes)
}

/// A node that ended on a full disk has promised nothing that it does not have. It begins anew, from what is on its disks, as after
/// any crash: with the space that it had kept back, so that it can delete what its topics do not retain, and after that once
/// somebody has made room.
fn restart_when_space_is_available(
    stop_reason: &CliError,
    directory: &Path,
    directories: &[PathBuf],
) -> Result<ExitCode, CliError> {
    let (path, required_mib) = (directory.display(), RESTART_FREE_BYTES >> 20);
    let releases = |directory: &PathBuf| release_reserve(&Disk::real(directory).ok()?).ok();
    if directories.iter().filter_map(releases).any(|released| released) {
        announce(
            Level::ERROR,
            &format!("{stop_reason}; {path} is full: the node begins anew in the space that it had kept back"),
        );
    } else {
        announce(
            Level::ERROR,
            &format!("{stop_reason}; {path} is full: the node waits until there are {required_mib} MiB"),
        );
    }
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
    announce(Level::INFO, &format!("there is room in {path}: the node begins anew"));
    Err(restart_process())
}

/// As Kafka's images start: the file, if it is there, and the variables; what they ship where neither says anything.
fn load_container(file: &Path) -> Result<Properties, CliError> {
    let mut properties = if file.is_file() { load(file)? } else { Properties::new() };
    apply_environment(&mut properties)?;
    let text = |properties: &Properties, key: &str| properties.get(key).map(|property| property.value.clone());
    // Settings of gregor's own (the image gives some) leave Kafka's as they are.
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

/// Sets what stands on the command line, as KEY=VALUE.
///
/// # Errors
/// A text that is not KEY=VALUE, or a value that its key does not take.
pub fn apply_overrides(properties: &mut Properties, pairs: &[String]) -> Result<(), CliError> {
    for pair in pairs {
        let (key, value) = pair.split_once('=').ok_or_else(|| CliError::usage(format!("'{pair}' is not KEY=VALUE")))?;
        properties.set(key.trim(), value, PropertyOrigin::CommandLine)?;
    }
    Ok(())
}

/// Says once of each setting that was given and does nothing, or something else than in Kafka, that it is so.
fn log_unused_config(properties: &Properties) {
    for key in properties.without_effect() {
        let name = properties.variable(key.name).unwrap_or(key.name);
        match key.treatment {
            KeyTreatment::Honoured => {}
            KeyTreatment::Mapped => tracing::info!(key = name, "{}", key.documentation),
            KeyTreatment::Ignored => tracing::warn!(key = name, "a setting of Kafka's that has no effect here"),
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

/// The unknown keys as the user wrote them, each with the probable intention in the same form: a key, or a variable.
pub fn unknown_keys(properties: &Properties) -> Vec<(String, Option<String>)> {
    let as_written = |key: UnknownKey| match properties.variable(&key.name) {
        Some(variable) => (variable.to_owned(), key.suggestion.map(environment::variable)),
        None => (key.name, key.suggestion.map(str::to_owned)),
    };
    properties.unknown().into_iter().map(as_written).collect()
}

/// The `GREGOR_*` variables of this process that have no effect.
pub fn unused_variables() -> Vec<String> {
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    names.filter(|name| environment::is_unused(name)).collect()
}

/// Reads a properties file, and above it what `KAFKA_*` variables say.
///
/// # Errors
/// A file that is not there or cannot be read; a setting with a value that its key does not take, named.
pub fn load(path: &Path) -> Result<Properties, CliError> {
    let file = path.display();
    let mut properties = Properties::new();
    for (key, value) in properties::read(path)? {
        properties
            .set(&key, &value, PropertyOrigin::File)
            .map_err(|error| CliError::new(format!("{file}: {error}")))?;
    }
    apply_environment(&mut properties)?;
    Ok(properties)
}

/// Sets what `KAFKA_*` variables say.
fn apply_environment(properties: &mut Properties) -> Result<(), CliError> {
    for (variable, value) in std::env::vars_os() {
        let (Some(variable), Some(value)) = (variable.to_str(), value.to_str()) else { continue };
        if let Some(key) = environment::property(variable).filter(|key| !key.is_empty()) {
            let set = properties.set_from_variable(&key, value, variable);
            set.map_err(|error| CliError::new(format!("{variable} in the environment: {error}")))?;
        }
    }
    Ok(())
}
