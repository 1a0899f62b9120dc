//! The `server.properties` of the nodes. The cluster manages the keys for a node's identity, listeners and directories,
//! and keeps all others as the user has written them.

use super::{LocalCluster, LocalNode};
use crate::{KafkaInstallation, SecurityFlags, SupervisorError, files};
use collections::SortedMap;
use metadata::config::{Properties, PropertyOrigin, broker_keys, file};
use std::path::{Path, PathBuf};

const MANAGED_KEYS: [&str; 15] = [
    "advertised.listeners",
    "broker.id",
    "broker.rack",
    "controller.listener.names",
    "controller.quorum.bootstrap.servers",
    "controller.quorum.voters",
    "gregor.http.listener",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "log.dir",
    "log.dirs",
    "node.id",
    "process.roles",
    "security.inter.broker.protocol",
];

/// Returns whether a local cluster chooses the value of a server property for each node.
pub fn is_managed_key(key: &str) -> bool {
    // Nodes that shared this directory would overwrite each other's metadata.
    MANAGED_KEYS.contains(&key) || key == "metadata.log.dir"
}

/// Checks a property that a user gives to all nodes.
///
/// # Errors
/// The key is unknown or managed, or the value is invalid.
pub fn check_property(key: &str, value: &str) -> Result<(), SupervisorError> {
    let invalid = |message: String| Err(SupervisorError::invalid(key, message));
    if is_managed_key(key) {
        let advice = if key == "broker.rack" { "write --racks a,b,c" } else { "omit it" };
        return invalid(format!("a local cluster chooses {key} for each node: {advice}"));
    }
    let mut properties = Properties::new();
    properties.set(key, value, PropertyOrigin::CommandLine).or_else(|error| invalid(error.to_string()))?;
    match properties.unknown().pop().map(|unknown| unknown.suggestion) {
        Some(Some(nearest)) => invalid(format!("unknown server property '{key}': did you mean '{nearest}'?")),
        Some(None) => invalid(format!("unknown server property '{key}': omit it")),
        None => Ok(()),
    }
}

/// Sets values in the lines of a file. Returns whether any has changed.
fn set_all(pairs: &mut Vec<(String, String)>, changes: impl IntoIterator<Item = (String, String)>) -> bool {
    let mut is_changed = false;
    for (key, value) in changes {
        match pairs.iter_mut().rfind(|(other, _)| *other == key) {
            Some((_, old)) => is_changed |= std::mem::replace(old, value.clone()) != value,
            None => {
                pairs.push((key, value));
                is_changed = true;
            }
        }
    }
    is_changed
}

impl LocalCluster {
    pub(super) fn properties_file(&self, id: i32) -> PathBuf {
        self.node_folder(id).join("server.properties")
    }

    pub(crate) fn read_properties(&self, id: i32) -> Result<Vec<(String, String)>, SupervisorError> {
        let path = self.properties_file(id);
        let parsed = file::parse(&files::read_text(&path)?);
        parsed.map_err(|reason| SupervisorError::failed(format!("{}: {reason}", path.display())))
    }

    /// Sets properties in the file of each node. Returns the running nodes that need a restart to apply them.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn set_properties(&self, properties: &SortedMap<String, String>) -> Result<Vec<i32>, SupervisorError> {
        let mut outdated = Vec::new();
        for node in &self.nodes {
            if self.set_properties_of(node.id, properties)? && self.pid(node.id).is_some() {
                outdated.push(node.id);
            }
        }
        Ok(outdated)
    }

    /// Sets properties in the file of one node. Returns whether any has changed.
    pub(crate) fn set_properties_of(
        &self,
        id: i32,
        properties: &SortedMap<String, String>,
    ) -> Result<bool, SupervisorError> {
        let mut pairs = self.read_properties(id)?;
        let is_changed = set_all(&mut pairs, properties.clone());
        self.save_properties(id, pairs).map(|()| is_changed)
    }

    /// Writes the current ports into the file of each node. The user may have moved its directories.
    pub(super) fn update_listeners(&self) -> Result<(), SupervisorError> {
        self.nodes.iter().try_for_each(|node| {
            let listeners = self.managed_properties(node).into_iter().filter(|(key, _)| *key != "log.dirs");
            let mut pairs = self.read_properties(node.id)?;
            set_all(&mut pairs, listeners.map(|(key, value)| (key.to_owned(), value)));
            self.save_properties(node.id, pairs)
        })
    }

    /// Fails if the cluster is a copy of the one in `original`, and both have a log directory outside of theirs.
    pub(super) fn check_shares_nothing_with(&self, original: &Path) -> Result<(), SupervisorError> {
        let directories = |cluster: &Self, id| {
            let properties = SortedMap::from_iter(cluster.read_properties(id).unwrap_or_default());
            let values =
                [broker_keys::LOG_DIRS.name(), broker_keys::LOG_DIR.name(), broker_keys::METADATA_LOG_DIR.name()]
                    .into_iter()
                    .filter_map(|key| properties.get(key));
            values.flat_map(|value| file::split_list(value)).map(PathBuf::from).collect::<Vec<_>>()
        };
        let other = Self { folder: original.to_owned(), ..Self::default() };
        for id in self.ids() {
            let mut outside = directories(self, id).into_iter().filter(|path| !path.starts_with(original));
            if let Some(shared) = outside.find(|path| directories(&other, id).contains(path)) {
                return Err(SupervisorError::conflict(format!(
                    "the cluster in {} uses {} too: copy that directory, and name the copy in {}",
                    original.display(),
                    shared.display(),
                    self.properties_file(id).display()
                )));
            }
        }
        Ok(())
    }

    /// Replaces the paths into the directory from which the cluster was moved or copied.
    pub(super) fn update_paths(&self, before: &Path) -> Result<(), SupervisorError> {
        let [before, after] = [before, &self.folder].map(|folder| format!("{}/", folder.display()));
        self.nodes.iter().try_for_each(|node| {
            let mut pairs = self.read_properties(node.id)?;
            for (_, value) in pairs.iter_mut().filter(|(_, value)| value.contains(&before)) {
                if let Some(rest) = value.strip_prefix("file://").and_then(|path| path.strip_prefix(&before)) {
                    *value = format!("file://{after}{rest}");
                    continue;
                }
                let moved =
                    |path: &str| path.strip_prefix(&before).map_or(path.to_owned(), |rest| after.clone() + rest);
                *value = file::split_list(value).map(moved).collect::<Vec<_>>().join(",");
            }
            self.save_properties(node.id, pairs)
        })
    }

    fn save_properties(&self, id: i32, mut pairs: Vec<(String, String)>) -> Result<(), SupervisorError> {
        pairs.retain(|(key, value)| {
            !(value.is_empty() && is_managed_key(key)) && (self.kafka.is_none() || KafkaInstallation::knows(key))
        });
        files::write(&self.properties_file(id), &file::format(&pairs))
    }

    /// Writes the managed properties of a node, and the `others`, of which a later one overrides an earlier one.
    pub(super) fn write_properties(
        &self,
        node: &LocalNode,
        others: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(), SupervisorError> {
        let others = SortedMap::from_iter(others.into_iter().filter(|(key, _)| !is_managed_key(key)));
        let managed = self.managed_properties(node).into_iter().map(|(key, value)| (key.to_owned(), value));
        self.save_properties(node.id, managed.chain(others).collect())
    }

    /// Behind the proxy, which ends the clients' TLS, the nodes talk without TLS, so that it can read who is talking.
    fn managed_properties(&self, node: &LocalNode) -> [(&'static str, String); 11] {
        let LocalNode { id, kafka_port, replication_port, controller_port, behind, .. } = node;
        let between_nodes = self.login_between_nodes();
        let [protocol, between_brokers] = match behind {
            0 => [self.security; 2],
            _ => [SecurityFlags { tls: false, ..self.security }, between_nodes],
        }
        .map(|flags| flags.protocol().name());
        let to_controllers = between_nodes.of_controllers().protocol().name();
        let mut listeners = Vec::new();
        let mut advertised = Vec::new();
        if node.is_broker() {
            let replication = |port| format!("REPLICATION://127.0.0.1:{port}");
            advertised.extend([format!("{protocol}://localhost:{kafka_port}"), replication(*replication_port)]);
            let client = format!("{protocol}://127.0.0.1:{}", kafka_port + behind);
            listeners.extend([client, replication(replication_port + behind)]);
        }
        if node.is_controller() {
            let controller = |port| format!("CONTROLLER://127.0.0.1:{port}");
            listeners.push(controller(controller_port + behind));
            // Kafka's quorum leader tells the other nodes this address, which must not lead past the proxy.
            if *behind > 0 {
                advertised.push(controller(*controller_port));
            }
        }
        let voter = |node: &LocalNode| format!("{}@127.0.0.1:{}", node.id, node.controller_port);
        let directory = |name: String| self.node_folder(*id).join(name).display().to_string();
        let directories: Vec<String> = match node.log_directories {
            Some(count) => (1..=count).map(|number| directory(format!("data-{number}"))).collect(),
            None => vec![directory("data".into())],
        };
        let protocols = format!("{protocol}:{protocol},REPLICATION:{between_brokers},CONTROLLER:{to_controllers}");
        [
            ("process.roles", node.roles.name().into()),
            ("node.id", id.to_string()),
            ("broker.rack", node.rack.clone().unwrap_or_default()),
            ("advertised.listeners", advertised.join(",")),
            ("listeners", listeners.join(",")),
            ("listener.security.protocol.map", protocols),
            ("inter.broker.listener.name", "REPLICATION".into()),
            ("controller.listener.names", "CONTROLLER".into()),
            ("controller.quorum.voters", self.controllers().map(voter).collect::<Vec<_>>().join(",")),
            ("log.dirs", directories.join(",")),
            ("gregor.http.listener", format!("127.0.0.1:{}", node.http_port)),
        ]
    }
}
