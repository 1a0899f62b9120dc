//! Slow and hung log directories: a slow call affects only its own partition, and a disk whose calls never return only
//! its own partitions.
//!
//! The runtime blocks only the task that made the call. That task may hold the lock of a replica or a coordinator's
//! shard. The replica is then *busy*, and after a second *stalled* (`base/runtime/src/disk/lock.rs`). All replicas of
//! a disk are stalled if it answers nothing (`base/runtime/src/disk/health.rs`).
//!
//! - A busy replica causes no error. Appends queue, and take turns with all other work. Fetch and the replica fetchers
//!   go on with their other partitions.
//! - No new work starts on a stalled replica. Produce and OffsetCommit wait, Fetch and the replica fetchers skip it,
//!   other requests get a retriable error, and metadata updates are deferred ([`super::updates`]).
//! - A task that serves several directories is never the one that stays blocked: it gives the work to another task or
//!   thread, or it is replaced, like a replica fetcher. The exception is a connection whose Fetch or coordinator
//!   request makes the call that hangs. Its client times out and reconnects.
//! - After `gregor.log.dir.io.timeout.ms` without an answer the directory fails as after an I/O error, so the next
//!   heartbeat makes the controller move the leaderships (KIP-858). A call that returns later reports an error and is
//!   not acknowledged. If the disk answers again, the node restarts ([`super::resuming`]).

use super::{FetcherCommand, ReplicaManager};
use crate::partition::STALL_WAIT_MAX;
use futures_util::future::{join_all, select_all};
use metadata::config::broker_keys;
use runtime::sync::{Shutdown, oneshot};
use runtime::{mutant, reachable, task};
use std::sync::Arc;
use std::time::Duration;

impl ReplicaManager {
    /// Watches every log directory until shutdown is requested, and fails those that hang.
    pub async fn monitor_directories(self: Arc<Self>, shutdown: Shutdown) {
        runtime::select! {
            () = shutdown.requested() => {}
            _ = join_all((0..self.directories.len()).map(|dir_index| self.monitor(dir_index))) => {}
        }
    }

    #[mutant("slow-directory-fails", self.io_timeout() => Duration::ZERO)]
    #[mutant("hung-directory-never-fails", timeout => Duration::MAX, in disk.monitor(timeout, on_overdue))]
    async fn monitor(self: &Arc<Self>, dir_index: usize) {
        let disk = &self.directories[dir_index].disk;
        let timeout = self.io_timeout();
        let on_overdue = || {
            tracing::warn!(directory = %disk.root(), "log directory is slow: a read or write has not returned");
            self.send_to_fetchers(FetcherCommand::Restart);
        };
        disk.monitor(timeout, on_overdue).await;
        reachable!("a hung log directory timed out");
        tracing::error!(directory = %disk.root(), ?timeout, "log directory timed out: an operation does not return");
        self.send_to_fetchers(FetcherCommand::Restart);
        self.replicas.lock().updating.retain(|_, partition| partition.directory() != dir_index);
        self.fail_directory(dir_index);
    }

    /// Returns `gregor.log.dir.io.timeout.ms`.
    pub fn io_timeout(&self) -> Duration {
        self.properties.value(broker_keys::GREGOR_LOG_DIR_IO_TIMEOUT_MS)
    }

    /// Waits until any log directory has had an overdue call for seconds, or has timed out. Tasks may then never end.
    pub async fn any_directory_hangs(&self) {
        select_all(self.directories.iter().map(|directory| Box::pin(directory.disk.blocked(STALL_WAIT_MAX)))).await;
    }

    /// Returns whether a call is overdue on a log directory that has not timed out.
    pub fn has_slow_directory(&self) -> bool {
        self.directories.iter().any(|directory| directory.disk.has_overdue_call() && !directory.disk.has_timed_out())
    }

    /// Returns whether the broker can go on if a log directory hangs.
    pub fn has_several_directories(&self) -> bool {
        self.directories.len() > 1
    }

    /// Runs `work`, which may write to any log directory. If there are several, returns `None` once it blocks, and it
    /// finishes later on another thread.
    pub fn unless_blocked<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
        if !self.has_several_directories() {
            return Some(work());
        }
        let (sender, mut output) = oneshot::channel();
        task::run_in_order(vec![Box::new(move || drop(sender.send(work())))]);
        output.try_recv().ok()
    }
}
