//! `gregor server --container`: the conventions of the images `apache/kafka` and `bitnami/kafka`.
//!
//! Kafka's image keeps its data in `/tmp` unless `log.dirs` is set, although it declares a volume. Here the data goes to
//! the volume, and a directory that would be lost with the container causes a warning.

use crate::{environment, logging::announce, node_process, output::CliError};
use metadata::config::{Properties, PropertyOrigin};
use node::{Node, NodeConfig, NodeError};
use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
};
use tracing::Level;

/// The path from which Kafka's container images read a properties file.
pub const CONFIG_FILE: &str = "/mnt/shared/config/server.properties";
/// The volume that the image declares.
const DATA_VOLUME: &str = "/var/lib/kafka/data";
/// Where the images of Bitnami and Kafka keep their data by default, and so where their users mount a volume.
const OTHER_DATA_DIRECTORIES: &[&str] = &["/bitnami/kafka/data", "/tmp/kraft-combined-logs", "/tmp/kafka-logs"];
const ADVERTISED: &str = "advertised.listeners";

/// Loads the configuration as Kafka's container images do. If neither the file nor a variable sets a Kafka key, the
/// image's defaults apply.
pub fn load(overrides: &[String]) -> Result<Properties, CliError> {
    let mut properties = super::load(Some(Path::new(CONFIG_FILE)).filter(|file| file.is_file()), overrides)?;
    let set = || properties.iter().filter(|(_, property)| property.origin != PropertyOrigin::CommandLine);
    // Keys with the `gregor.` prefix, some of which the image itself sets, do not disable the defaults.
    let is_configured = set().any(|(key, _)| !key.starts_with("gregor."));
    let is_bitnami = set().any(|(_, property)| property.variable.as_deref().is_some_and(environment::is_bitnami));
    let node = environment::IMAGE_DEFAULTS.iter().filter(|_| !is_configured);
    let replicas = environment::SINGLE_REPLICA_DEFAULTS.iter().filter(|_| is_bitnami || !is_configured);
    for (key, value) in node.chain(replicas) {
        properties.set(key, value, PropertyOrigin::DevelopmentMode)?;
    }
    if properties.get("log.dir").is_none() {
        properties.set("log.dirs", default_directory(&mounts()), PropertyOrigin::DevelopmentMode)?;
    }
    if is_configured && properties.list("process.roles").contains(&"broker") {
        complete_listeners(&mut properties, &node_process::host_name())?;
    }
    Ok(properties)
}

/// Derives `listeners` from `advertised.listeners` (the image's `configure`), and advertises the host name for a
/// listener without a host (`KafkaConfig.effectiveAdvertisedBrokerListeners`), because other containers are clients.
fn complete_listeners(properties: &mut Properties, host_name: &str) -> Result<(), CliError> {
    let source = if properties.get(ADVERTISED).is_some() { ADVERTISED } else { "listeners" };
    let Some(given) = properties.get(source).cloned() else { return Ok(()) };
    let controllers = properties.list("controller.listener.names");
    let is_for_broker = |listener: &&str| {
        let name = listener.split_once("://").unwrap_or_default().0;
        source == ADVERTISED || !controllers.iter().any(|controller| controller.eq_ignore_ascii_case(name))
    };
    let advertised = properties.list(source).into_iter().filter(is_for_broker).collect::<Vec<_>>().join(",");
    let mut derived = Vec::new();
    if properties.get("listeners").is_none() {
        derived.push(("listeners", environment::wildcard_listeners(&advertised)));
    }
    if advertised.contains("://:") {
        derived.push((ADVERTISED, advertised.replace("://:", &format!("://{host_name}:"))));
    }
    for (key, value) in derived {
        match &given.variable {
            Some(variable) => properties.set_from_variable(key, &value, variable)?,
            None => properties.set(key, &value, given.origin)?,
        }
        if let Some(provided) = given.provided.clone() {
            properties.mark_provided(key, provided);
        }
    }
    Ok(())
}

/// Returns the mount table, or nothing on a system that has no `/proc`.
#[allow(clippy::disallowed_methods, reason = "a file of /proc has no length, and is not on a node's disk")]
fn mounts() -> String {
    String::from_utf8_lossy(&std::fs::read("/proc/self/mounts").unwrap_or_default()).into_owned()
}

/// Returns whether a directory outlives the container: its file system is neither the root nor in memory.
fn is_on_volume(directory: &Path, mounts: &str) -> bool {
    let entries = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(1);
        Some((PathBuf::from(fields.next()?.replace("\\040", " ")), fields.next()?))
    });
    let above = entries.filter(|(point, _)| directory.starts_with(point));
    let innermost = above.max_by_key(|(point, _)| point.components().count());
    innermost.is_some_and(|(point, file_system)| point != Path::new("/") && file_system != "tmpfs")
}

/// Returns the value of `log.dirs` if it is not set: the directory that has data, or else one that the user mounted.
fn default_directory(mounts: &str) -> &'static str {
    let others = || OTHER_DATA_DIRECTORIES.iter().copied();
    let formatted = others().chain([DATA_VOLUME]).find(|it| Path::new(it).join("meta.properties").exists());
    formatted.or_else(|| others().find(|it| is_on_volume(Path::new(it), mounts))).unwrap_or(DATA_VOLUME)
}

/// Warns about a node that remote clients cannot reach, or whose data would be lost with the container.
pub fn warn(config: &NodeConfig) {
    let is_advertised = config.properties().get(ADVERTISED).is_some();
    if config.client_listener().is_some_and(|listener| !is_advertised && listener.advertised_host == "localhost") {
        let advice = "set KAFKA_ADVERTISED_LISTENERS to accept remote clients";
        announce(Level::WARN, &format!("advertising localhost, which only clients on this host can reach; {advice}"));
    }
    let mounts = mounts();
    for directory in config.directories() {
        let real = directory.canonicalize().or_else(|_| std::path::absolute(&directory));
        if !real.is_ok_and(|real| is_on_volume(&real, &mounts)) {
            let message = "is not on a volume, so its data is lost with the container: mount a volume there";
            announce(Level::WARN, &format!("{} {message}", directory.display()));
        }
    }
}

/// Formats the unformatted directories for `CLUSTER_ID`, Bitnami's variable, or the default id of Kafka's image.
pub async fn format(node: &Node) -> Result<(), CliError> {
    let variable = |name: &str| std::env::var(name).ok().filter(|id| !id.is_empty());
    let cluster_id = variable("CLUSTER_ID").or_else(|| variable("KAFKA_KRAFT_CLUSTER_ID"));
    let Err(error) = node.format(cluster_id.as_deref().unwrap_or(environment::CLUSTER_ID), true, &[]).await else {
        return Ok(());
    };
    let kind = match &error {
        NodeError::Io { source, .. } => Some(source.kind()),
        NodeError::Directory { source: storage::LogError::Io { source, .. }, .. } => Some(source.kind()),
        _ => None,
    };
    if kind == Some(ErrorKind::PermissionDenied) {
        let user = rustix::process::geteuid().as_raw();
        return Err(CliError::new(format!("{error}: give the directory to the user {user}, or use {DATA_VOLUME}")));
    }
    Err(error.into())
}

/// Logs the lines of Kafka's that Testcontainers and start scripts wait for (`BrokerLifecycleManager`,
/// `KafkaRaftServer`).
pub fn announce_start(config: &NodeConfig) {
    if config.client_listener().is_some() {
        announce(Level::INFO, "The broker has been unfenced. Transitioning from RECOVERY to RUNNING.");
    }
    announce(Level::INFO, "Kafka Server started");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_is_on_volume_unless_its_file_system_is_root_or_memory() {
        let mounts =
            "overlay / overlay rw 0 0\n/dev/sda /my\\040data ext4 rw 0 0\ntmpfs /my\\040data/ram tmpfs rw 0 0\n";
        let directories = ["/my data", "/my data/logs", "/my data/ram/logs", "/my database", "/tmp/kafka-logs"];
        assert_eq!(directories.map(|it| is_on_volume(Path::new(it), mounts)), [true, true, false, false, false]);
    }

    #[test]
    fn listener_without_host_advertises_host_name() {
        let advertised = |key: &str, value: &str| {
            let mut properties =
                Properties::new().with("controller.listener.names", "c").unwrap().with(key, value).unwrap();
            complete_listeners(&mut properties, "kafka").unwrap();
            [ADVERTISED, "listeners"].map(|key| properties.text(key).unwrap_or_default().to_owned())
        };
        assert_eq!(advertised("listeners", "A://:1,C://:2"), ["A://kafka:1", "A://:1,C://:2"]);
        assert_eq!(advertised(ADVERTISED, "A://:1,B://b:2"), ["A://kafka:1,B://b:2", "A://0.0.0.0:1,B://0.0.0.0:2"]);
    }
}
