//! Formats a node's directories, and checks at startup that they belong to it (`Formatter`, `MetaPropertiesEnsemble`).

use crate::{
    FormatOptions, Node, NodeError,
    bootstrap::{self, METADATA_LOG},
};
use collections::SortedSet;
use protocol::ids::{ClusterUuid, DirectoryId};
use std::path::{Path, PathBuf};
use storage::{
    LogError,
    directory::{MetaProperties, SubdirectoryKind},
};

impl Node {
    /// Checks all directories, then writes `meta.properties` into the unformatted ones and returns them.
    ///
    /// # Errors
    /// An argument is invalid, or a directory cannot be written, belongs to another cluster or node, or is already
    /// formatted and the options do not ignore that.
    pub async fn format(&self, cluster_id: &str, options: &FormatOptions) -> Result<Vec<PathBuf>, NodeError> {
        let users = options.users.iter().map(|user| bootstrap::parse_user(user)).collect::<Result<Vec<_>, _>>()?;
        if cluster_id.trim().is_empty() {
            return Err(NodeError::EmptyClusterId);
        }
        let unformatted = self.unformatted_directories(cluster_id, options.ignore_formatted)?;
        let directory_ids: Vec<_> = unformatted.iter().map(|_| DirectoryId(runtime::rand::uuid())).collect();
        // The options count only for a new metadata directory, so a start script may repeat them after a change.
        let metadata = unformatted.iter().position(|directory| *directory == self.config.metadata_directory);
        let format = metadata.map(|at| options.resolve(&self.config, directory_ids[at])).transpose()?;
        for (directory, mut directory_id) in unformatted.iter().zip(directory_ids) {
            let disk = &self.disks[directory];
            disk.create_root().map_err(|source| NodeError::Io { path: directory.clone(), source })?;
            if let Some(format) = format.as_ref().filter(|_| *directory == self.config.metadata_directory) {
                if !users.is_empty() {
                    bootstrap::write(disk, &users).await?;
                }
                if self.config.is_controller() {
                    bootstrap::forget_quorum(disk)?;
                    bootstrap::write_format(disk, format).await?;
                    directory_id = format.voters.get(&self.config.id).map_or(directory_id, |own| own.directory_id);
                }
            }
            let directory_id = Some(directory_id);
            let meta = MetaProperties { cluster_id: cluster_id.into(), node_id: self.config.id, directory_id };
            meta.write(disk).await.map_err(|source| NodeError::Directory { directory: directory.clone(), source })?;
        }
        Ok(unformatted)
    }

    fn unformatted_directories(&self, cluster_id: &str, ignore_formatted: bool) -> Result<Vec<PathBuf>, NodeError> {
        let mut unformatted = Vec::new();
        for directory in self.config.directories() {
            match self.inspect(&directory) {
                Err(error) if ignore_formatted && self.can_start_without(&directory, &error) => {}
                Err(source) => return Err(NodeError::Directory { directory, source }),
                Ok(Some(MetaProperties { cluster_id: found, .. })) if found != cluster_id => {
                    return Err(NodeError::OtherCluster { directory, found, expected: cluster_id.into() });
                }
                Ok(Some(meta)) => {
                    self.check_node_id(&directory, &meta)?;
                    if !ignore_formatted {
                        return Err(NodeError::AlreadyFormatted(directory));
                    }
                }
                Ok(None) if !unformatted.contains(&directory) => {
                    self.check_no_unknown_logs(&directory)?;
                    unformatted.push(directory);
                }
                Ok(None) if ignore_formatted => {}
                Ok(None) => return Err(NodeError::DuplicateDirectory(directory)),
            }
        }
        Ok(unformatted)
    }

    /// Refuses partition logs that gregor did not write, such as Kafka's after its `meta.properties` was deleted. Its
    /// own are beside a metadata checkpoint.
    fn check_no_unknown_logs(&self, directory: &PathBuf) -> Result<(), NodeError> {
        let disk = &self.disks[directory];
        if !self.config.log_directories.contains(directory)
            || !disk.exists("")
            || disk.exists(broker::METADATA_CHECKPOINT)
        {
            return Ok(());
        }
        let entries = storage::directory::list(disk)
            .map_err(|source| NodeError::Directory { directory: directory.clone(), source })?;
        match entries.into_iter().find(|(name, kind)| name != METADATA_LOG && *kind != SubdirectoryKind::Other) {
            Some((log, _)) => Err(NodeError::UnknownLogs { directory: directory.clone(), log }),
            None => Ok(()),
        }
    }

    /// Returns the cluster id that the directories were formatted with.
    pub(crate) fn cluster_id(&self) -> Result<String, NodeError> {
        let mut found = SortedSet::new();
        let mut unformatted = None;
        for directory in self.config.directories() {
            match self.inspect(&directory) {
                Err(error) if self.can_start_without(&directory, &error) => {}
                Err(source) => return Err(NodeError::Directory { directory, source }),
                Ok(None) => unformatted = unformatted.or(Some(directory)),
                Ok(Some(meta)) => {
                    self.check_node_id(&directory, &meta)?;
                    found.insert(meta.cluster_id);
                }
            }
        }
        // This comes last, because formatting does not help while another directory has the wrong owner.
        if let Some(directory) = unformatted {
            return Err(NodeError::Unformatted(directory));
        }
        let cluster_id = found.pop_first().ok_or(NodeError::NoReadableDirectory)?;
        if found.is_empty() { Ok(cluster_id) } else { Err(NodeError::MixedClusters) }
    }

    /// Returns the owner of a directory, or `None` if it is unformatted. A directory of Apache Kafka is an error.
    pub(crate) fn inspect(&self, directory: &Path) -> Result<Option<MetaProperties>, LogError> {
        MetaProperties::read(&self.disks[directory])
    }

    fn check_node_id(&self, directory: &Path, meta: &MetaProperties) -> Result<(), NodeError> {
        if meta.node_id == self.config.id {
            return Ok(());
        }
        Err(NodeError::OtherNode { directory: directory.into(), found: meta.node_id, expected: self.config.id })
    }

    /// Returns whether the node can start without a directory that fails with this error. The broker takes it offline
    /// (KIP-112).
    fn can_start_without(&self, directory: &Path, error: &LogError) -> bool {
        let has_metadata_log = self.config.is_controller() && directory == self.config.metadata_directory;
        error.is_disk_failure() && self.config.log_directories.len() > 1 && !has_metadata_log
    }
}

/// Returns a new cluster id. As with `kafka-storage random-uuid`, it never starts with a dash.
pub fn random_cluster_id() -> String {
    loop {
        let id = ClusterUuid(runtime::rand::uuid()).to_string();
        if !id.starts_with('-') {
            return id;
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "these tests use real directories")]

    use super::*;
    use crate::NodeConfig;
    use metadata::config::{Properties, PropertyOrigin};
    use runtime::{disk::Disk, task::block_on_real};
    use std::fs;

    const CLUSTER: &str = "HLdS4WhQSxKJZoeqei4mHQ";
    /// Each value of `process.roles`, with its listeners and voters.
    const ROLES: [[&str; 3]; 3] = [
        ["broker,controller", "PLAINTEXT://:9092,CONTROLLER://:9093", "1@localhost:9093"],
        ["broker", "PLAINTEXT://:9092", "2@localhost:9093"],
        ["controller", "CONTROLLER://:9093", "1@localhost:9093"],
    ];

    /// Returns node 1 with the directories `data` and `metadata` in `root`.
    fn node(root: &Path, [roles, listeners, voters]: [&str; 3]) -> Node {
        let mut properties = Properties::new();
        for (key, value) in [
            ("node.id", "1"),
            ("process.roles", roles),
            ("listeners", listeners),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.voters", voters),
            ("log.dirs", root.join("data").to_str().unwrap()),
            ("metadata.log.dir", root.join("metadata").to_str().unwrap()),
        ] {
            properties.set(key, value, PropertyOrigin::File).unwrap();
        }
        Node::new(NodeConfig::parse(properties, "localhost").unwrap(), |directory| Disk::real_unchecked(directory))
    }

    fn write(path: &Path, text: &str) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// Returns every path from `path` down, with the contents of the files.
    fn tree(path: &Path) -> SortedSet<(PathBuf, Option<Vec<u8>>)> {
        let below = fs::read_dir(path).into_iter().flatten().flat_map(|entry| tree(&entry.unwrap().path()));
        below.chain([(path.to_owned(), fs::read(path).ok())]).collect()
    }

    fn assert_refused(file: &str, text: &str) {
        for roles in ROLES {
            for name in ["data", "metadata"] {
                let root = tempfile::tempdir().unwrap();
                let directory = root.path().join(name);
                write(&directory.join(file), text);
                let before = tree(root.path());
                let node = node(root.path(), roles);
                let expected = format!("{}: Apache Kafka wrote {file}, ", directory.display());
                block_on_real(async {
                    for error in
                        [node.format(CLUSTER, &FormatOptions::unless_formatted()).await.err(), node.start().await.err()]
                    {
                        let error = error.expect("the node refuses").to_string();
                        assert!(error.starts_with(&expected) && !error.contains('\n'), "{roles:?}: {error}");
                    }
                });
                assert_eq!(tree(root.path()), before);
            }
        }
    }

    #[test]
    fn node_refuses_and_changes_nothing_when_kafka_formatted_directory() {
        let kraft = format!("#\n#Sat Nov 21 09:05:57 UTC 2026\nnode.id=1\nversion=1\ncluster.id={CLUSTER}\n");
        assert_refused("meta.properties", &kraft);
        assert_refused("meta.properties", &format!("broker.id=1\nversion=0\ncluster.id={CLUSTER}\n"));
    }

    #[test]
    fn node_refuses_and_changes_nothing_when_directory_has_kraft_metadata() {
        assert_refused("__cluster_metadata-0/quorum-state", "");
        assert_refused("__cluster_metadata-0/partition.metadata", "");
        assert_refused("bootstrap.checkpoint", "");
    }

    #[test]
    fn format_refuses_partition_logs_unless_gregor_wrote_them() {
        let root = tempfile::tempdir().unwrap();
        write(&root.path().join("data/orders-0/00000000000000000000.log"), "");
        let before = tree(root.path());
        let node = node(root.path(), ROLES[0]);
        let error = block_on_real(node.format(CLUSTER, &FormatOptions::unless_formatted())).unwrap_err();
        assert!(matches!(&error, NodeError::UnknownLogs { log, .. } if log == "orders-0"), "{error}");
        assert_eq!(tree(root.path()), before);

        write(&root.path().join("data").join(broker::METADATA_CHECKPOINT), "");
        assert_eq!(block_on_real(node.format(CLUSTER, &FormatOptions::unless_formatted())).unwrap().len(), 2);
    }

    #[test]
    fn node_accepts_own_directory_with_partition_copied_from_kafka() {
        let root = tempfile::tempdir().unwrap();
        let node = node(root.path(), ROLES[0]);
        block_on_real(node.format(CLUSTER, &FormatOptions::default())).unwrap();
        for file in ["t-0/partition.metadata", "t-0/00000000000000000000.log", "cleaner-offset-checkpoint"] {
            write(&root.path().join("data").join(file), "");
        }
        assert_eq!(node.cluster_id().unwrap(), CLUSTER);
    }
}
