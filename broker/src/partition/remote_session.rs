//! What the leader of a tiered partition keeps for one leader epoch. Dropping it stops the task that copies its segments,
//! and wakes the requests that wait for that task.

use crate::remote_storage::{RemoteWait, downloads::RemoteReader};
use protocol::ids::{LeaderEpoch, Offset};
use protocol::internal::StoredTopicReport;
use runtime::sync::{Notify, ShutdownTrigger};
use runtime::time::Instant;
use std::{sync::Arc, time::Duration};
use storage::remote::{Manifest, RemoteTier};

/// For how long a failed read is reported to operators.
const READ_FAILURE_SHOWN: Duration = Duration::from_secs(60);

/// Tells a replica's sessions apart. The task of an old one runs on until it next waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RemoteSessionId {
    pub leader_epoch: LeaderEpoch,
    /// See [`storage::LogConfig::tiering_generation`].
    pub generation: i32,
}

pub(super) struct RemoteSession {
    pub id: RemoteSessionId,
    pub started_at: runtime::time::Instant,
    /// `None` until the manifest has been read.
    pub loaded: Option<LoadedTier>,
    /// Whether the replica must not lead yet. It may lack committed records that the store has.
    pub holds_election: bool,
    /// What keeps the leader from using the manifest. The replica's next session in this generation starts with it.
    pub conflict: Option<ManifestConflict>,
    /// What the store has said about the topic, until this leader has written the manifest.
    pub stored_topic: StoredTopicReport,
    /// Why the task's last round failed.
    pub failure: Option<String>,
    /// Why a read has last failed, and when.
    pub read_failure: Option<(String, Instant)>,
    /// Since when each round has found segments that are due to be copied.
    pub behind_since: Option<Instant>,
    progress: RemoteWait,
    wake_task: Arc<Notify>,
    _stop_task: ShutdownTrigger,
}

/// A manifest of the leader's own topic that has a later leader epoch, or records that the leader's log does not have.
#[derive(Clone)]
pub(super) struct ManifestConflict {
    pub manifest: Arc<Manifest>,
    /// The offset from which the log lacks the manifest's records or has others. `None` if only the epoch is later.
    pub divergence: Option<Offset>,
}

#[derive(Clone)]
pub(super) struct LoadedTier {
    pub tier: RemoteTier,
    pub reader: RemoteReader,
}

impl RemoteSession {
    pub fn new(id: RemoteSessionId, holds_election: bool, wake_task: Arc<Notify>, stop_task: ShutdownTrigger) -> Self {
        Self {
            id,
            started_at: runtime::time::now(),
            loaded: None,
            holds_election,
            conflict: None,
            stored_topic: StoredTopicReport::Unread,
            failure: None,
            read_failure: None,
            behind_since: None,
            progress: RemoteWait::default(),
            wake_task,
            _stop_task: stop_task,
        }
    }

    pub fn recent_read_failure(&self) -> Option<&str> {
        let (reason, failed_at) = self.read_failure.as_ref()?;
        let is_over = self.loaded.as_ref()?.reader.storage.has_recovered_since(*failed_at);
        (!is_over && failed_at.elapsed() < READ_FAILURE_SHOWN).then_some(reason.as_str())
    }

    /// Makes the task read or write the manifest soon, and returns the wait for that attempt.
    pub fn request_progress(&self) -> RemoteWait {
        self.wake_task.notify_one();
        self.progress.clone()
    }

    pub fn notify_progress(&mut self) {
        std::mem::take(&mut self.progress).complete();
    }
}

impl Drop for RemoteSession {
    fn drop(&mut self) {
        self.progress.complete();
    }
}
