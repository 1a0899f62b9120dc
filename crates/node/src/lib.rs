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
mod running;

pub use config::NodeConfig;
pub use directories::random_cluster_id;
pub use error::NodeError;
pub use running::{NodeRoles, RunningNode};

use runtime::disk::Disk;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// A node that has not started: its configuration and its disks.
pub struct Node {
    config: NodeConfig,
    /// The disk of each of [`NodeConfig::directories`].
    disks: BTreeMap<PathBuf, Disk>,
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
        // Several nodes may advertise one DNS name, which the configuration of a single node does not show.
        if self.config.is_standalone() {
            tracing::warn!("this node is the only controller: to have several, list them in controller.quorum.voters");
        }
        let metadata_disk = &self.disks[&self.config.metadata_directory];
        let mut controller = self.config.controller(&cluster_id);
        if let Some(controller) = &mut controller {
            controller.bootstrap_records = bootstrap::read(metadata_disk)?;
        }
        let log_disks = self.config.log_directories.iter().map(|directory| self.disks[directory].clone()).collect();
        Ok(NodeRoles {
            controller: controller.map(|config| (config, metadata_disk.clone())),
            broker: self.config.broker(&cluster_id).map(|config| (config, log_disks)),
        })
    }
}
