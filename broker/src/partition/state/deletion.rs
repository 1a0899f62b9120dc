//! Pure. DeleteRecords validation and the low watermark.
//!
//! [`crate::partition::replica::deletion`] performs the deletion.

use super::super::isr::BrokerLookup;
use super::super::rejection::DeleteRecordsError;
use super::{PartitionState, ReplicaRole};
use protocol::ids::Offset;

impl PartitionState {
    /// Returns the offset up to which DeleteRecords may delete: `before`, or the high watermark for `None`
    /// (`Partition.deleteRecordsOnLeader`). Uncommitted records are never deleted.
    ///
    /// # Errors
    /// `NotLeader`, `Offline`, or `OffsetOutOfRange` if the offset is negative or above the high watermark.
    pub fn check_deletion(&self, before: Option<Offset>) -> Result<Offset, DeleteRecordsError> {
        match &self.role {
            ReplicaRole::Leader(_) => {}
            ReplicaRole::Follower | ReplicaRole::BecomingLeader(_) => return Err(DeleteRecordsError::NotLeader),
            ReplicaRole::Offline => return Err(DeleteRecordsError::Offline),
        }
        let offset = before.unwrap_or(self.high_watermark);
        let high_watermark = self.high_watermark;
        if offset < Offset::ZERO || offset > high_watermark {
            return Err(DeleteRecordsError::OffsetOutOfRange { offset, high_watermark });
        }
        Ok(offset)
    }

    /// Returns the offset below which no live replica has records (`Partition.lowWatermarkIfLeader`). A leader knows
    /// it before its epoch is durable, so a new leader epoch fails no waiting request.
    ///
    /// # Errors
    /// `NotLeader` or `Offline`.
    pub fn low_watermark(&self, brokers: &impl BrokerLookup) -> Result<Offset, DeleteRecordsError> {
        match &self.role {
            ReplicaRole::BecomingLeader(progress) | ReplicaRole::Leader(progress) => {
                Ok(progress.low_watermark(self.local_start_offset, brokers))
            }
            ReplicaRole::Follower => Err(DeleteRecordsError::NotLeader),
            ReplicaRole::Offline => Err(DeleteRecordsError::Offline),
        }
    }
}
