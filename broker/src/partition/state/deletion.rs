//! Pure. What may be deleted from the beginning of a log by request, and what counts as deleted.
//!
//! It never deletes: [`super::super::deletion`] does.

use super::super::isr::BrokerLookup;
use super::super::rejection::DeleteRecordsError;
use super::{PartitionState, ReplicaRole};
use protocol::ids::Offset;

impl PartitionState {
    /// Up to where records may be deleted by request (`Partition.deleteRecordsOnLeader`): `before`, or the high watermark
    /// where none is given. Never past the high watermark: what is not committed is not deleted.
    ///
    /// # Errors
    /// Not the leader, offline, or an offset out of range.
    pub fn check_deletion(&self, before: Option<Offset>) -> Result<Offset, DeleteRecordsError> {
        match &self.role {
            ReplicaRole::Leader(_) => {}
            ReplicaRole::Follower | ReplicaRole::BecomingLeader(_) => return Err(DeleteRecordsError::NotLeader),
            ReplicaRole::Offline => return Err(DeleteRecordsError::Offline),
        }
        let (offset, high_watermark) = (before.unwrap_or(self.high_watermark), self.high_watermark);
        if offset < Offset::ZERO || offset > high_watermark {
            return Err(DeleteRecordsError::OffsetOutOfRange { offset, high_watermark });
        }
        Ok(offset)
    }

    /// Below this no live replica has records (`Partition.lowWatermarkIfLeader`).
    ///
    /// # Errors
    /// Not the leader, or offline.
    pub fn low_watermark(&self, brokers: &impl BrokerLookup) -> Result<Offset, DeleteRecordsError> {
        match &self.role {
            ReplicaRole::Leader(progress) => Ok(progress.low_watermark(self.log_start_offset, brokers)),
            ReplicaRole::Follower | ReplicaRole::BecomingLeader(_) => Err(DeleteRecordsError::NotLeader),
            ReplicaRole::Offline => Err(DeleteRecordsError::Offline),
        }
    }
}
