//! Pure. Where a replica knows its log to start, including the records that are only in the object store (KIP-405).
//!
//! It is a lower bound: all records below it are deleted. A replica that forgets it, and falls back to zero, takes no
//! offloaded record for deleted. A value that is too high would delete objects, so it rises only for a known cause.
//!
//! A leader sends it to its followers beside the local start offset, and each replica checkpoints both in one file.

use crate::ids::Offset;
use crate::messages::fetch_response::PartitionData;
use serde::{Deserialize, Serialize};

/// The log start offset of a replica. Without offloaded records it equals the local start offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogStart {
    /// All records below this offset are deleted.
    pub offset: Offset,
    /// The generation of tiered storage that has the records from there to the local start offset, if that is known.
    pub generation: Option<i32>,
}

impl LogStart {
    /// The tag of the field in a partition of a Fetch response to a follower.
    pub(crate) const TAG: i32 = 20_001;

    /// Returns the start of a log that has offloaded nothing.
    pub fn at(offset: Offset) -> Self {
        Self { offset, generation: None }
    }

    /// Returns the start after the records below `offset` are deleted.
    #[must_use]
    pub fn advanced_to(self, offset: Offset) -> Self {
        Self { offset: self.offset.max(offset), ..self }
    }

    /// Returns the start in a topic that is tiered in `generation`. The objects of earlier generations are deleted.
    #[must_use]
    pub fn with_tiering(self, generation: i32, local_start_offset: Offset) -> Self {
        let is_discarded = self.generation.is_some_and(|own| own < generation);
        let start = if is_discarded { self.advanced_to(local_start_offset) } else { self };
        Self { generation: start.generation.max(Some(generation)), ..start }
    }

    /// Returns the start in a topic that is not tiered, and last was in `generation`. Metadata that is restored from a
    /// backup may not know of a later generation, whose records still exist.
    #[must_use]
    pub fn without_tiering(self, generation: i32, local_start_offset: Offset) -> Self {
        let is_forgotten = self.generation > Some(generation);
        if is_forgotten { self } else { self.advanced_to(local_start_offset) }
    }

    /// Returns the start of a follower that learns its leader's. The follower's own local start offset proves nothing: it
    /// may have skipped records that the leader still has (KIP-1023).
    #[must_use]
    pub fn following(self, leader: Self, log_end_offset: Offset) -> Self {
        Self { generation: leader.generation, ..self.advanced_to(leader.offset.min(log_end_offset)) }
    }

    /// Returns the leader's start from a Fetch response. The leader omits it if it equals the local start offset.
    pub fn of_leader(data: &PartitionData) -> Option<Self> {
        let bytes = data.unknown_tagged_fields.get(&Self::TAG)?;
        Some(postcard::from_bytes(bytes).unwrap_or_default())
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("integers can be serialized")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCAL: Offset = Offset(50);
    const OFFLOADED: LogStart = LogStart { offset: Offset(10), generation: Some(1) };

    #[test]
    fn offloaded_records_are_deleted_when_their_generation_ends() {
        assert_eq!(OFFLOADED.with_tiering(1, LOCAL), OFFLOADED);
        assert_eq!(OFFLOADED.with_tiering(2, LOCAL), LogStart { offset: LOCAL, generation: Some(2) });
        assert_eq!(OFFLOADED.without_tiering(1, LOCAL).offset, LOCAL);
    }

    #[test]
    fn metadata_from_backup_deletes_no_records_of_later_generation() {
        assert_eq!(OFFLOADED.without_tiering(0, LOCAL), OFFLOADED);
        assert_eq!(OFFLOADED.with_tiering(0, LOCAL), OFFLOADED);
    }

    #[test]
    fn new_replica_does_not_take_its_local_start_for_the_log_start() {
        assert_eq!(LogStart::default().with_tiering(2, LOCAL).offset, Offset::ZERO);
        assert_eq!(LogStart::default().following(OFFLOADED, LOCAL), OFFLOADED);
    }

    #[test]
    fn follower_that_skipped_local_records_of_its_leader_keeps_them_in_next_generation() {
        for leader in [LogStart::at(Offset(20)), LogStart { offset: Offset(20), generation: Some(2) }] {
            assert_eq!(OFFLOADED.following(leader, LOCAL).with_tiering(2, LOCAL).offset, Offset(20));
        }
    }

    #[test]
    fn follower_keeps_deletion_that_its_leader_has_missed() {
        assert_eq!(LogStart::at(LOCAL).following(OFFLOADED, LOCAL).offset, LOCAL);
    }
}
