//! A node: one process with the broker role, the controller role or both, like Kafka's `KafkaRaftServer`.
//!
//! The server, the simulator and the tests all run a node in these steps, and differ only in the disks that they pass:
//!
//! 1. [`NodeConfig::parse`] validates the properties.
//! 2. [`Node::format`] prepares new directories.
//! 3. [`Node::start`] checks the directories, and starts the controller and then the broker.
//! 4. [`RunningNode::run_until`] waits for a stop request or a failure, and stops them in the opposite order.
//!
//! Signals, logging and the HTTP endpoints belong to the process, and are in the command line's crate.

mod bootstrap;
mod config;
mod directories;
mod error;
mod format_options;
mod running;

pub use config::NodeConfig;
pub use directories::random_cluster_id;
pub use error::NodeError;
pub use format_options::{FormatOptions, InitialControllers};
pub use running::{NodeRoles, RunningNode};

use collections::SortedMap;
use controller::ControllerConfig;
use metadata::record::Record;
use runtime::disk::Disk;
use std::path::{Path, PathBuf};

/// A node that has not started: its configuration and its disks.
pub struct Node {
    config: NodeConfig,
    /// The disk of each of [`NodeConfig::directories`].
    disks: SortedMap<PathBuf, Disk>,
}

impl Node {
    /// Creates a node without any I/O. `disk_at` returns the disk of a configured directory.
    pub fn new(config: NodeConfig, disk_at: impl Fn(&Path) -> Disk) -> Self {
        let disks = config.directories().iter().map(|directory| (directory.clone(), disk_at(directory))).collect();
        Self { config, disks }
    }

    /// Returns the validated configuration.
    pub fn config(&self) -> &NodeConfig {
        &self.config
    }

    /// Starts the node. It returns after log recovery, and before the node serves clients ([`RunningNode::ready`]).
    ///
    /// # Errors
    /// Those of [`Node::roles`] and [`NodeRoles::start`].
    pub async fn start(&self) -> Result<RunningNode, NodeError> {
        self.roles()?.start().await
    }

    /// Checks the directories without changing them, and returns what each role starts with.
    ///
    /// # Errors
    /// A directory is unformatted, belongs to another node or cluster, or is unreadable and indispensable.
    pub fn roles(&self) -> Result<NodeRoles, NodeError> {
        let cluster_id = self.cluster_id()?;
        let metadata_disk = &self.disks[&self.config.metadata_directory];
        let controller = self.config.controller(&cluster_id).map(|config| self.with_format(config)).transpose()?;
        let log_disks = self.config.log_directories.iter().map(|directory| self.disks[directory].clone()).collect();
        Ok(NodeRoles {
            controller: controller.map(|config| (config, metadata_disk.clone())),
            broker: self.config.broker(&cluster_id).map(|config| (config, log_disks)),
        })
    }

    /// Adds what the metadata directory says to a controller's configuration.
    fn with_format(&self, mut config: ControllerConfig) -> Result<ControllerConfig, NodeError> {
        let directory = &self.config.metadata_directory;
        let disk = &self.disks[directory];
        let meta = self.inspect(directory);
        let meta = meta.map_err(|source| NodeError::Directory { directory: directory.clone(), source })?;
        config.dynamic.directory_id = meta.and_then(|meta| meta.directory_id).unwrap_or_default();
        let format = bootstrap::read_format(disk)?;
        if format.is_dynamic() {
            config.voters.clear();
        } else if self.config.is_standalone() {
            // Several nodes may advertise one DNS name, which the configuration of a single node does not show.
            tracing::warn!(
                "this node is the only controller of a static quorum: `gregor quorum upgrade` lets others join"
            );
        }
        config.dynamic.initial_voters = format.voters;
        let features = format.features.into_iter().map(|(name, level)| Record::FeatureLevel { name, level });
        config.bootstrap_records = features.chain(bootstrap::read(disk)?).collect();
        Ok(config)
    }
}
