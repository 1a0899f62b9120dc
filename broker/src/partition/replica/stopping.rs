//! The end of a replica, at shutdown or when it leaves this broker.

use super::Replica;
use crate::event::ReplicaEvent;
use runtime::observe;
use storage::{LogError, SyncTask};

impl Replica {
    /// Stops serving and completes all delayed requests, ahead of [`Self::close`] or a rename of the directory.
    pub fn stop(&mut self) {
        if !self.is_offline() {
            self.step_down();
            self.state.go_offline();
            observe::emit(|| ReplicaEvent::Stopped { partition: self.id });
        }
    }

    /// Stops the replica and closes the log. Records, indexes and producer state are durable once the task completes.
    ///
    /// # Errors
    /// If an I/O error occurs or occurred earlier, in which case the log is not cleanly closed.
    pub fn close(&mut self) -> Result<SyncTask, LogError> {
        self.stop();
        self.log.close()
    }

    /// Stops the replica and all writes to its directory, so that another log can reuse the name.
    pub fn abandon(&mut self) {
        self.stop();
        self.log.abandon();
    }
}
