//! Pure. Works out where a node keeps its data.

use crate::model::{Deployment, Node, Origin, Settings, Storage};
use metadata::config::file::split_list;

/// Kafka's default for `log.dir`.
pub(super) const DEFAULT_DIRECTORY: &str = "/tmp/kafka-logs";

impl Storage {
    /// Returns what the platform says of a node, or else its properties.
    pub(crate) fn of(deployment: &Deployment, node: &Node) -> Self {
        if let Some(storage) = node.storage.as_ref().or(deployment.storage.as_ref()) {
            return storage.clone();
        }
        let mut config = deployment.config.clone();
        config.extend(node.config.clone());
        Self::from_properties(&config, DEFAULT_DIRECTORY, &node.origin)
    }

    /// Returns the directories that a node's properties name. `origin` is the node's.
    pub(super) fn from_properties(config: &Settings, default_directory: &str, origin: &Origin) -> Self {
        let normalized = |path: &str| path.trim_end_matches('/').to_owned();
        let stated = config.get("log.dirs").or(config.get("log.dir"));
        let list = stated.map_or(default_directory, |setting| &setting.value);
        let logs = Vec::from_iter(split_list(list).map(normalized));
        let own_metadata = config.get("metadata.log.dir").map(|setting| normalized(&setting.value));
        Self {
            metadata: own_metadata.or(logs.first().cloned()),
            logs,
            cluster_id: None,
            origin: stated.map_or(origin, |setting| &setting.origin).clone(),
        }
    }
}
