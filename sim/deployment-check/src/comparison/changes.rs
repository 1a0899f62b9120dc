//! Pure. The settings in which two deployments differ, whatever the format and the order of their files.

use super::pairing::ClientPair;
use crate::model::{Basis, Client, ClientName, ClientRole, Deployment, Node, Origin, Setting, Settings, Storage};
use collections::{SortedMap, SortedSet};
use serde::Serialize;

/// A setting that was added, removed or given another value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct SettingChange {
    /// What has the setting: `cluster`, `node 3`, `topic orders` or `producer checkout`. One line can have several.
    pub owners: SortedSet<String>,
    /// A key of Kafka's or of a client library, or a word such as `replicas` or `zone`.
    pub key: String,
    /// The value in the baseline, if it has one.
    pub before: Option<String>,
    /// The new value, if there is one.
    pub after: Option<String>,
    /// The place that states the new value, or else the one that stated the old value.
    pub origin: Origin,
}

impl SettingChange {
    /// Returns the differences, in the order of their places.
    pub fn between(old: &Deployment, new: &Deployment) -> Vec<Self> {
        let pairs = ClientPair::between(old, new);
        let old = flatten(old, pairs.iter().map(|pair| (pair.name(), pair.old)).collect());
        let new = flatten(new, pairs.iter().map(|pair| (pair.name(), pair.new)).collect());

        let mut changes = SortedMap::new();
        for (name @ (owner, key), setting) in new.iter().chain(old.iter().filter(|(name, _)| !new.contains_key(*name)))
        {
            let before = old.get(name).map(|setting| setting.value.clone());
            let after = new.get(name).map(|setting| setting.value.clone());
            if before == after {
                continue;
            }
            let change = changes.entry((&setting.origin, key, before.clone(), after.clone())).or_insert_with(|| Self {
                owners: SortedSet::new(),
                key: key.clone(),
                before,
                after,
                origin: setting.origin.clone(),
            });
            change.owners.insert(owner.clone());
        }
        changes.into_values().collect()
    }
}

/// Returns all settings by their owner and key. The `paired` clients go by the name that both sides use for them.
fn flatten(deployment: &Deployment, paired: Vec<(&ClientName, &Client)>) -> SortedMap<(String, String), Setting> {
    let mut tables = vec![("cluster".to_owned(), cluster_settings(deployment))];
    for node in &deployment.nodes {
        tables.push((format!("node {}", node.id), node_settings(node)));
    }
    for topic in &deployment.topics {
        let mut settings = topic.config.clone();
        add(&mut settings, "name", &topic.name, &topic.origin);
        for (key, count) in [("partitions", &topic.partitions), ("replicas", &topic.replicas)] {
            if let Some(count) = count {
                add(&mut settings, key, &count.value, &count.origin);
            }
        }
        tables.push((format!("topic {}", topic.name), settings));
    }
    let unpaired = deployment.clients.iter().filter(|client| paired.iter().all(|(_, other)| other != client));
    for (name, client) in unpaired.map(|client| (&client.name, client)).chain(paired.iter().copied()) {
        let role = if client.role == ClientRole::Producer { "producer" } else { "consumer" };
        let owner = match name {
            // A properties file has one table, even if both kinds of client read it.
            ClientName::File(file) => file.clone(),
            ClientName::Application { .. } => format!("{role} {name}"),
        };
        tables.push((owner, client.config.clone()));
    }

    let mut all = SortedMap::new();
    for (owner, settings) in tables {
        all.extend(settings.into_iter().map(|(key, setting)| ((owner.clone(), key), setting)));
    }
    all
}

fn cluster_settings(deployment: &Deployment) -> Settings {
    let mut settings = deployment.config.clone();
    if let Some(version) = &deployment.version {
        settings.insert("version".into(), version.clone());
    }
    if let Some(origin) = &deployment.zookeeper {
        add(&mut settings, "metadata", &"ZooKeeper", origin);
    }
    if let Some(servers) = &deployment.zookeeper_servers {
        add(&mut settings, "ZooKeeper servers", &servers.value, &servers.origin);
    }
    add_storage(&mut settings, deployment.storage.as_ref());
    for (feature, level) in &deployment.features {
        add(&mut settings, feature, level, &Origin::default());
    }
    settings
}

fn node_settings(node: &Node) -> Settings {
    let mut settings = node.config.clone();
    let roles = match (node.is_broker, node.is_controller) {
        (true, true) => "broker,controller",
        (true, false) => "broker",
        (false, _) => "controller",
    };
    add(&mut settings, "roles", &roles, &node.origin);
    if let Some(zone) = node.zone.as_ref().filter(|zone| zone.basis != Basis::Assumed) {
        settings.insert("zone".into(), zone.clone());
    }
    if let Some(rack) = &node.rack {
        add(&mut settings, "broker.rack", rack, &node.origin);
    }
    if let Some(origin) = &node.ephemeral {
        add(&mut settings, "storage", &"ephemeral", origin);
    }
    if let Some(pool) = &node.pool {
        settings.insert("pool".into(), pool.clone());
    }
    add_storage(&mut settings, node.storage.as_ref());
    if let Some(bytes) = &node.disk_bytes {
        add(&mut settings, "disk bytes", bytes, &node.origin);
    }
    settings
}

fn add_storage(settings: &mut Settings, storage: Option<&Storage>) {
    let Some(Storage { logs, cluster_id, origin, .. }) = storage else { return };
    if !logs.is_empty() {
        add(settings, "data in", &logs.join(", "), origin);
    }
    if let Some(id) = cluster_id {
        add(settings, "cluster id", id, &Origin::of_file(&origin.file));
    }
}

fn add(settings: &mut Settings, key: &str, value: &dyn ToString, origin: &Origin) {
    settings.insert(key.into(), Setting::stated(value.to_string(), origin.clone()));
}
