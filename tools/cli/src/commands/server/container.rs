//! `gregor server --container`: the conventions of the images of Apache Kafka, Confluent, Bitnami and wurstmeister.
//!
//! Kafka's image keeps its data in `/tmp` unless `log.dirs` is set, although it declares a volume. Here the data goes to
//! the volume, and a directory that would be lost with the container causes a warning.

use super::zookeeper::{self, ControllerAccess, ZooKeeperBroker};
use crate::{environment, logging::announce, node_process, output::CliError};
use metadata::config::{BrokerKey, Properties, PropertyOrigin, broker_keys};
use node::{Node, NodeConfig, NodeError};
use runtime::disk::Disk;
use security::sasl::scram::random_text;
use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
};
use tracing::Level;

/// The paths from which the images of Kafka and Bitnami read a properties file.
const CONFIG_FILES: [&str; 2] = ["/mnt/shared/config/server.properties", "/bitnami/kafka/config/server.properties"];
/// The volume that the image declares.
const DATA_VOLUME: &str = "/var/lib/kafka/data";
/// Where the images of Bitnami and Kafka keep their data by default, and so where their users mount a volume.
const OTHER_DATA_DIRECTORIES: &[&str] = &["/bitnami/kafka/data", "/tmp/kraft-combined-logs", "/tmp/kafka-logs"];
/// The volume of wurstmeister's image, whose log directory is `kafka-logs-HOSTNAME` there. The one here has no host name,
/// which changes with each container.
const WURSTMEISTER_VOLUME: &str = "/kafka";
const WURSTMEISTER_DIRECTORY: &str = "/kafka/kafka-logs";
const ADVERTISED: BrokerKey<Vec<String>> = broker_keys::ADVERTISED_LISTENERS;

/// Returns the properties file that is mounted into the container, if any.
pub fn config_file() -> Option<&'static Path> {
    CONFIG_FILES.into_iter().map(Path::new).find(|file| file.exists())
}

/// Loads the configuration as Kafka's container images do. If neither the file nor a variable sets a Kafka key, the
/// image's defaults apply. A broker that is configured for ZooKeeper becomes its own controller.
pub fn load(overrides: &[String]) -> Result<(Properties, Option<ZooKeeperBroker>), CliError> {
    let mut properties = super::load(config_file(), overrides)?;
    let set = || properties.iter().filter(|(_, property)| property.origin != PropertyOrigin::CommandLine);
    let has_zookeeper = zookeeper::is_configured(&properties);
    // Keys with the `gregor.` prefix, some of which the image itself sets, do not disable the defaults.
    let is_configured = has_zookeeper || set().any(|(key, _)| !key.starts_with("gregor."));
    let is_bitnami = set().any(|(_, property)| property.variable.as_deref().is_some_and(environment::is_bitnami));
    let node = environment::IMAGE_DEFAULTS.iter().filter(|_| !is_configured);
    let replicas =
        environment::SINGLE_REPLICA_DEFAULTS.iter().filter(|_| is_bitnami || has_zookeeper || !is_configured);
    let bitnami = environment::BITNAMI_DEFAULTS.iter().filter(|_| is_bitnami);
    for (key, value) in node.chain(replicas).chain(bitnami) {
        properties.set(key, value, PropertyOrigin::DevelopmentMode)?;
    }
    if properties.explicit(broker_keys::LOG_DIR).is_none() {
        properties.set("log.dirs", &default_directory(&mounts()), PropertyOrigin::DevelopmentMode)?;
    }
    let host_name = node_process::host_name();
    let mut converted = None;
    if has_zookeeper {
        zookeeper::derive_listeners(&mut properties, is_bitnami)?;
        let user = format!("broker-{}", random_text());
        let password = random_text();
        let access = ControllerAccess { port: free_port(&properties)?, user, password };
        converted = Some(zookeeper::add_controller(&mut properties, &host_name, &access)?);
    }
    if is_configured && properties.list(broker_keys::PROCESS_ROLES).contains(&"broker") {
        complete_listeners(&mut properties, &host_name)?;
    }
    Ok((properties, converted))
}

/// Returns a free port that no listener is about to bind. A fixed one could be taken on the host's network.
fn free_port(properties: &Properties) -> std::io::Result<u16> {
    let mut held = Vec::new();
    loop {
        let socket = std::net::TcpListener::bind("127.0.0.1:0")?;
        let port = socket.local_addr()?.port();
        if !properties.list(broker_keys::LISTENERS).iter().any(|listener| listener.ends_with(&format!(":{port}"))) {
            return Ok(port);
        }
        held.push(socket);
    }
}

/// Returns the address of this container's broker, if it has taken the place of the cluster in this ZooKeeper.
pub fn broker_instead_of(connect: &str) -> Option<String> {
    let (properties, Some(_)) = load(&[]).ok()? else { return None };
    zookeeper::local_address(&properties).filter(|_| zookeeper::is_same_ensemble(&properties, connect))
}

/// Derives `listeners` from `advertised.listeners` (the image's `configure`), and advertises the host name for a
/// listener without a host (`KafkaConfig.effectiveAdvertisedBrokerListeners`), because other containers are clients.
fn complete_listeners(properties: &mut Properties, host_name: &str) -> Result<(), CliError> {
    let source = if properties.explicit(ADVERTISED).is_some() { ADVERTISED } else { broker_keys::LISTENERS };
    let Some(given) = properties.explicit(source).cloned() else { return Ok(()) };
    let controllers = properties.list(broker_keys::CONTROLLER_LISTENER_NAMES);
    let is_for_broker = |listener: &&str| {
        let name = listener.split_once("://").unwrap_or_default().0;
        source == ADVERTISED || !controllers.iter().any(|controller| controller.eq_ignore_ascii_case(name))
    };
    let advertised = properties.list(source).into_iter().filter(is_for_broker).collect::<Vec<_>>().join(",");
    let mut derived = Vec::new();
    if properties.explicit(broker_keys::LISTENERS).is_none() {
        derived.push(("listeners", environment::wildcard_listeners(&advertised)));
    }
    if advertised.contains("://:") {
        derived.push((ADVERTISED.name(), advertised.replace("://:", &format!("://{host_name}:"))));
    }
    derived.into_iter().try_for_each(|(key, value)| super::loading::set_like(properties, key, &value, &given))
}

/// Returns the mount table, or nothing on a system that has no `/proc`.
#[allow(clippy::disallowed_methods, reason = "a file of /proc has no length, and is not on a node's disk")]
fn mounts() -> String {
    String::from_utf8_lossy(&std::fs::read("/proc/self/mountinfo").unwrap_or_default()).into_owned()
}

/// Returns the mount point of the volume that has a directory, if that volume outlasts the container.
fn volume_of(directory: &Path, mounts: &str) -> Option<PathBuf> {
    let entries = mounts.lines().filter_map(|line| {
        let (mount, device) = line.split_once(" - ")?;
        let mut fields = mount.split(' ').skip(3);
        let source = fields.next()?;
        let point = PathBuf::from(fields.next()?.replace("\\040", " "));
        Some((point, device.starts_with("tmpfs ") || is_temporary_volume(source)))
    });
    let above = entries.filter(|(point, _)| directory.starts_with(point));
    let (point, is_temporary) = above.max_by_key(|(point, _)| point.components().count())?;
    (point != Path::new("/") && !is_temporary).then_some(point)
}

/// Returns whether a directory of the host is an `emptyDir` of Kubernetes, or an anonymous volume. An engine creates
/// one of those, named by 64 random digits, if the user mounts nothing at the image's volume.
fn is_temporary_volume(source: &str) -> bool {
    let is_random = |name: &str| name.len() == 64 && name.bytes().all(|digit| digit.is_ascii_hexdigit());
    let mut names = source.split("/volumes/").skip(1).filter_map(|rest| rest.split('/').next());
    names.any(|name| name == "kubernetes.io~empty-dir" || is_random(name))
}

/// Returns the value of `log.dirs` if it is not set: the directory that has data, or else one that the user mounted.
/// Kafka's data counts too, so that the node refuses it instead of starting empty beside it.
fn default_directory(mounts: &str) -> String {
    let all = || OTHER_DATA_DIRECTORIES.iter().copied().chain([DATA_VOLUME, WURSTMEISTER_DIRECTORY]);
    let entries = Disk::real_unchecked(WURSTMEISTER_VOLUME).list("").unwrap_or_default();
    let of_hosts = entries.into_iter().map(|entry| format!("{WURSTMEISTER_VOLUME}/{}", entry.name));
    let mut candidates = all().map(String::from).chain(of_hosts.filter(|it| it.starts_with(WURSTMEISTER_DIRECTORY)));
    let formatted = candidates.find(|it| Path::new(it).join("meta.properties").exists());
    formatted.unwrap_or_else(|| mounted_directory(all(), mounts).unwrap_or(DATA_VOLUME).to_owned())
}

/// Returns the first directory that is on a volume. One for all of `/tmp` comes last, because a container with a
/// read-only root has it for scratch files.
fn mounted_directory<'a>(directories: impl Iterator<Item = &'a str>, mounts: &str) -> Option<&'a str> {
    let mounted = directories.filter_map(|it| Some((it, volume_of(Path::new(it), mounts)?)));
    mounted.min_by_key(|(_, point)| point == Path::new("/tmp")).map(|(directory, _)| directory)
}

/// Warns about a node that remote clients cannot reach, or whose data would be lost with the container.
pub fn warn(config: &NodeConfig) {
    let is_advertised = config.properties().explicit(ADVERTISED).is_some();
    if config.client_listener().is_some_and(|listener| !is_advertised && listener.advertised_host == "localhost") {
        let advice = "set KAFKA_ADVERTISED_LISTENERS to accept remote clients";
        announce(Level::WARN, &format!("advertising localhost, which only clients on this host can reach; {advice}"));
    }
    let mounts = mounts();
    for directory in config.directories() {
        let real = directory.canonicalize().or_else(|_| std::path::absolute(&directory));
        if !real.is_ok_and(|real| volume_of(&real, &mounts).is_some()) {
            let message = "is not on a volume that outlasts the container: mount a named volume at this path";
            announce(Level::WARN, &format!("{} {message}", directory.display()));
        }
    }
}

/// Returns the user's volume above a directory, if the image's anonymous volume hides that part of it.
fn hidden_volume(directory: &Path, mounts: &str) -> Option<PathBuf> {
    if !directory.starts_with(DATA_VOLUME) || volume_of(directory, mounts).is_some() {
        return None;
    }
    volume_of(Path::new(DATA_VOLUME).parent()?, mounts)
}

/// Fails if a new node would keep its data beside the volume that the user has mounted for it. A node that has data starts.
fn check_volumes(config: &NodeConfig) -> Result<(), CliError> {
    let mounts = mounts();
    for directory in config.directories() {
        if let Some(volume) = hidden_volume(&directory, &mounts)
            && !directory.join("meta.properties").exists()
        {
            return Err(CliError::new(format!(
                "the records would be lost with the container, because the image's own volume hides {DATA_VOLUME} in \
                 your volume at {}: mount yours at {DATA_VOLUME}",
                volume.display()
            )));
        }
    }
    Ok(())
}

/// Formats the unformatted directories for the cluster id of a variable. Without one, it takes the id of a formatted
/// directory (Bitnami's `kafka_kraft_storage_initialize`), or else the default of Kafka's image.
///
/// A broker that `has_zookeeper` gets a random id instead, as it would from ZooKeeper, so two of them never share one.
pub async fn format(node: &Node, has_zookeeper: bool) -> Result<(), CliError> {
    check_volumes(node.config())?;

    let variable = |name: &&str| std::env::var(name).ok().filter(|value| !value.is_empty() && !has_zookeeper);
    let default = if has_zookeeper { node::random_cluster_id() } else { environment::CLUSTER_ID.to_owned() };
    let given = environment::CLUSTER_ID_VARIABLES.iter().find_map(variable);
    // As in Bitnami's image, a controller that has only bootstrap servers joins them unless it is told to found a quorum.
    let joining = node.config().needs_dynamic_quorum().then_some(node::InitialControllers::Joining);
    let initial_controllers = variable(&"KAFKA_INITIAL_CONTROLLERS").map(node::InitialControllers::Listed).or(joining);
    let options = node::FormatOptions { initial_controllers, ..node::FormatOptions::unless_formatted() };
    let format_for = async |cluster_id: &str| node.format(cluster_id, &options).await;
    let formatted = match format_for(given.as_deref().unwrap_or(&default)).await {
        Err(NodeError::OtherCluster { found, .. }) if given.is_none() => format_for(&found).await,
        formatted => formatted,
    };
    let Err(error) = formatted else { return Ok(()) };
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
/// `KafkaRaftServer`, and `KafkaServer` with ZooKeeper).
pub fn announce_start(config: &NodeConfig, has_zookeeper: bool) {
    if has_zookeeper {
        announce(Level::INFO, &format!("[KafkaServer id={}] started (kafka.server.KafkaServer)", config.id));
    }
    if config.client_listener().is_some() {
        announce(Level::INFO, "The broker has been unfenced. Transitioning from RECOVERY to RUNNING.");
    }
    announce(Level::INFO, "Kafka Server started");
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a mount table with a root and these mounts, each with its source and its mount point.
    fn mounts(entries: &[(&str, &str)]) -> String {
        let line = |(source, point): &(&str, &str)| {
            let file_system = if *source == "memory" { "tmpfs" } else { "ext4" };
            format!("2 1 8:1 {source} {point} rw master:1 - {file_system} /dev/sda rw\n")
        };
        [("/", "/")].iter().chain(entries).map(line).collect()
    }

    #[test]
    fn directory_is_on_volume_only_if_that_outlasts_container() {
        let anonymous = format!("/var/lib/docker/volumes/{}/_data", "0f".repeat(32));
        let mounts = mounts(&[
            ("/var/lib/docker/volumes/named/_data", "/my\\040data"),
            ("memory", "/my\\040data/ram"),
            (anonymous.as_str(), "/my\\040data/anonymous"),
            ("/var/lib/kubelet/pods/1/volumes/kubernetes.io~empty-dir/scratch", "/scratch"),
        ]);
        assert_eq!(volume_of(Path::new("/my data/logs"), &mounts), Some("/my data".into()));
        for directory in ["/my data/ram/logs", "/my data/anonymous", "/scratch", "/my database", "/tmp/kafka-logs"] {
            assert_eq!(volume_of(Path::new(directory), &mounts), None, "{directory}");
        }
    }

    #[test]
    fn volume_is_hidden_only_if_it_is_above_that_of_image() {
        let anonymous = format!("/var/lib/docker/volumes/{}/_data", "0f".repeat(32));
        let of_image = (anonymous.as_str(), DATA_VOLUME);
        let hidden = |entries: &[(&str, &str)]| hidden_volume(Path::new(DATA_VOLUME), &mounts(entries));
        assert_eq!(hidden(&[("/a", "/var/lib/kafka"), of_image]), Some("/var/lib/kafka".into()));
        assert_eq!(hidden(&[("/a", "/var/lib/kafka"), ("/b", DATA_VOLUME)]), None);
        assert_eq!(hidden(&[("/a", "/var/lib/kafka")]), None);
        assert_eq!(hidden(&[("/a", "/etc/kafka"), of_image]), None);
    }

    #[test]
    fn volume_for_all_of_tmp_gets_data_only_if_there_is_no_other() {
        let chosen = |entries: &[(&str, &str)]| {
            mounted_directory(["/tmp/kafka-logs", DATA_VOLUME].into_iter(), &mounts(entries))
        };
        assert_eq!(chosen(&[("/a", "/tmp"), ("/b", DATA_VOLUME)]), Some(DATA_VOLUME));
        assert_eq!(chosen(&[("/a", "/tmp/kafka-logs"), ("/b", DATA_VOLUME)]), Some("/tmp/kafka-logs"));
        assert_eq!(chosen(&[("/a", "/tmp")]), Some("/tmp/kafka-logs"));
    }

    #[test]
    fn listener_without_host_advertises_host_name() {
        let advertised = |key: &str, value: &str| {
            let mut properties =
                Properties::new().with("controller.listener.names", "c").unwrap().with(key, value).unwrap();
            complete_listeners(&mut properties, "kafka").unwrap();
            [ADVERTISED, broker_keys::LISTENERS].map(|key| properties.text(key).unwrap_or_default().to_owned())
        };
        assert_eq!(advertised("listeners", "A://:1,C://:2"), ["A://kafka:1", "A://:1,C://:2"]);
        assert_eq!(
            advertised(ADVERTISED.name(), "A://:1,B://b:2"),
            ["A://kafka:1,B://b:2", "A://0.0.0.0:1,B://0.0.0.0:2"]
        );
    }
}
