//! The fatal errors of a running broker.
//!
//! The broker stops when its last log directory fails. A failed fsync is never retried: a retry could succeed although
//! the kernel dropped the dirty pages. A panic under a lock or in a background task also ends the process
//! (`base/runtime/src/fatal.rs`).

use protocol::{error_code::ErrorCode, ids::BrokerId, internal::MetadataPosition};
use security::SecurityConfigError;

/// The file in each log directory that records the broker's position in the metadata log.
pub const METADATA_CHECKPOINT: &str = "metadata-checkpoint";

/// A fatal error, as returned by [`Broker::failed`](crate::Broker::failed). The message states what an operator can do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BrokerFailure {
    /// All log directories are offline (KIP-112).
    #[error("all log directories have failed: see the log for the first error of each")]
    LogDirectories,
    /// These log directories have timed out, and answer again. Only a new process can use them.
    #[error("log directory {} answers again: exiting, so that the supervisor starts the node with it", .0.join(","))]
    DirectoriesResumed(Vec<String>),
    /// The controllers have lost records that the broker has applied. The broker must be restarted, which needs no
    /// operator.
    #[error(
        "the metadata log has diverged: this broker is at {0}, which the active controller does not have; the controllers were \
         restored from a backup"
    )]
    MetadataDiverged(MetadataPosition),
    /// A committed record or snapshot has a newer version than this broker supports. Continuing would serve stale
    /// metadata indefinitely.
    #[error("this broker cannot apply the metadata log: {0}")]
    UnknownMetadata(String),
    /// With its dynamic configs, the broker has a trust store that it cannot load, or would reject its own login.
    #[error(transparent)]
    Security(#[from] SecurityConfigError),
    /// The metadata task or the heartbeat task panicked.
    #[error("a critical broker task panicked: see the log")]
    Panicked,
    /// The controller has rejected the registration for two session timeouts.
    #[error("the controller rejected the registration of broker {broker_id} with {code}: {}", advice(*code))]
    RegistrationRejected {
        /// `node.id`.
        broker_id: BrokerId,
        /// The error code of the last rejection.
        code: ErrorCode,
    },
}

fn advice(code: ErrorCode) -> String {
    match code {
        ErrorCode::DuplicateBrokerRegistration => {
            "another running broker has this node.id; stop it, or choose another id".into()
        }
        ErrorCode::UnsupportedVersion => {
            "this broker does not support the cluster's metadata.version; upgrade it. Or the cluster has tiered \
             topics; set remote.log.storage.system.enable=true"
                .into()
        }
        ErrorCode::InconsistentClusterId => format!(
            "the controllers belong to another cluster, or started with empty metadata. Check \
             their addresses and that only one quorum runs, or restore their metadata; to join them anyway, and \
             quarantine every log that is unknown to them, delete the file {METADATA_CHECKPOINT} in each log \
             directory"
        ),
        ErrorCode::InvalidRegistration => {
            "two log directories have the same directory.id, or two listeners have the same name".into()
        }
        other => other.message().into(),
    }
}
