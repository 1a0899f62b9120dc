//! Pure. The start of a log that may have offloaded records, and the restart of a leader's log at the end of the manifest.

use super::{PartitionState, ReplicaRole};
use protocol::ids::Offset;
use protocol::internal::LogStart;
use runtime::mutant;

impl PartitionState {
    /// Returns what this replica knows of the start of the log in both tiers.
    pub fn log_start(&self) -> LogStart {
        self.log_start
    }

    /// Returns that start if it is below the local start offset. Followers and the checkpoint are told only this.
    pub fn offloaded_start(&self) -> Option<LogStart> {
        (self.log_start.offset < self.local_start_offset).then_some(self.log_start)
    }

    /// Replaces the start. The caller must keep the local start offset from lagging it.
    pub fn set_log_start(&mut self, start: LogStart) {
        self.log_start = start;
    }

    /// Records that the log of an elected replica is now empty, and starts at `offset`. All earlier records were committed.
    #[mutant("hw-below-local-start", offset => self.high_watermark, in self.high_watermark = offset)]
    pub fn on_history_adopted(&mut self, offset: Offset) {
        let ReplicaRole::BecomingLeader(progress) = &mut self.role else {
            panic!("the log restarts at {offset} in role {:?}", self.role)
        };
        progress.restart_at(offset);
        self.log_start.offset = self.log_start.offset.min(offset);
        self.local_start_offset = offset;
        self.log_end_offset = offset;
        self.high_watermark = offset;
        self.unflushed_from = None;
        self.assert_invariants();
    }
}
