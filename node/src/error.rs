//! The errors of a node, from its configuration to its shutdown.

use broker::{BrokerError, BrokerFailure};
use controller::ControllerError;
use metadata::config::ConfigError;
use protocol::ids::BrokerId;
use std::{io, path::PathBuf};
use storage::LogError;

/// The reason why a node cannot be configured, formatted or started, or why it stopped by itself.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the message of each variant documents it and its fields")]
pub enum NodeError {
    #[error(transparent)]
    InvalidValue(#[from] ConfigError),
    #[error("{key} {reason}")]
    InvalidConfig { key: String, reason: String },
    #[error("--add-scram {0}: write 'SCRAM-SHA-256=[name=NAME,password=PASSWORD]'")]
    InvalidUser(&'static str),
    #[error("{0}")]
    InvalidFormatOption(String),
    #[error("the cluster id is empty: `gregor storage random-uuid` prints one")]
    EmptyClusterId,

    #[error("{0} is not formatted: run `gregor storage format -t ID -c FILE` first")]
    Unformatted(PathBuf),
    #[error("{0} is already formatted: use --ignore-formatted to skip it")]
    AlreadyFormatted(PathBuf),
    #[error(
        "{directory} has no meta.properties but contains {log}, which the broker would delete as a stray partition: use \
         an empty directory"
    )]
    UnknownLogs { directory: PathBuf, log: String },
    #[error("{0} is listed twice in log.dirs: remove the duplicate")]
    DuplicateDirectory(PathBuf),
    #[error("{directory} belongs to cluster {found}, not to {expected}")]
    OtherCluster { directory: PathBuf, found: String, expected: String },
    #[error("{directory} belongs to node {found}, but node.id is {expected}")]
    OtherNode { directory: PathBuf, found: BrokerId, expected: BrokerId },
    #[error("the log directories belong to different clusters")]
    MixedClusters,
    #[error("meta.properties cannot be read in any of the log directories")]
    NoReadableDirectory,
    #[error("{directory}: {source}")]
    Directory { directory: PathBuf, source: LogError },
    #[error("{path}: {source}")]
    Io { path: PathBuf, source: io::Error },
    #[error("{0} is corrupt: delete it")]
    CorruptBootstrapFile(PathBuf),

    #[error(transparent)]
    ControllerStart(#[from] ControllerError),
    #[error(transparent)]
    BrokerStart(#[from] BrokerError),
    #[error("the controller in {directory} has failed: {cause}")]
    ControllerFailed { directory: String, cause: String },
    #[error(transparent)]
    BrokerFailed(#[from] BrokerFailure),
}

impl NodeError {
    /// Returns whether the node shut down only in order to start again, which needs no operator.
    pub fn needs_restart(&self) -> bool {
        matches!(self, Self::BrokerFailed(BrokerFailure::MetadataDiverged(_)))
    }

    /// Returns whether the node shut down because a log directory answers again. The process must exit, and its
    /// supervisor must start it.
    pub fn is_disk_resumed(&self) -> bool {
        matches!(self, Self::BrokerFailed(BrokerFailure::DirectoriesResumed(_)))
    }
}
