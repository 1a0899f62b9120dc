//! A replica whose first segments an operator has removed, in a topic whose `cleanup.policy` is only `delete`.
//!
//! Kafka raises the log start offset to the first remaining segment (`LogLoader.load`). Once that replica leads, its
//! followers delete their copies too. Here the replica keeps its log start offset, and copies nothing back. As a follower
//! it reports the first offset that it has, so a leader knows where the records are:
//!
//! | The records are on | The leader that lacks them | A client that reads them gets |
//! |---|---|---|
//! | An in-sync replica | hands over | the retriable `KAFKA_STORAGE_ERROR` |
//! | Perhaps a replica outside the ISR | goes on leading until that one is in sync | `OFFSET_OUT_OF_RANGE` |
//! | No replica | deletes them | `OFFSET_OUT_OF_RANGE` |
//!
//! The leader does not wait for a replica that is down if another follower needs those offsets to catch up. A preferred
//! election can elect it again, and it then hands over again, until retention or DeleteRecords has passed the offsets.
//! A move to another log directory, or the repair of other damage, copies the records back.
//!
//! With tiered storage, all this moves only the local start offset, and clients never get `OFFSET_OUT_OF_RANGE` for it.
//! If the records were not copied, that leaves a gap between the tiers.
//!
//! A running broker notices the removal at its next retention check, or when it has to open such a file again.

use super::Replica;
use super::fetching::FetchError;
use crate::clock::wall_now;
use crate::partition::isr::BrokerLookup;
use crate::partition::position::FetchOrigin;
use crate::partition::rejection::FetchRejection;
use protocol::ids::Offset;
use storage::{LogError, ReadError};

/// Where the records are that a leader lacks, the best place first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum OtherCopy {
    InSync,
    /// A member of the ISR has not fetched in this leader epoch yet.
    PerhapsInSync,
    PerhapsOutOfSync,
    Nowhere,
}

impl Replica {
    /// Returns the first offset that is neither deleted nor removed.
    pub(super) fn first_local_offset(&self) -> Offset {
        self.log.removed_below().unwrap_or(self.state.local_start_offset())
    }

    /// Returns the log start offset as clients see it.
    pub(super) fn earliest_offset(&self) -> Offset {
        if self.forgotten_offsets().is_some() {
            return Offset::UNKNOWN;
        }
        if self.is_tiered() { self.reported_log_start() } else { self.earliest_local_offset() }
    }

    /// Returns the local start offset, or the end of removed segments that no in-sync replica has.
    pub(super) fn earliest_local_offset(&self) -> Offset {
        match self.other_copy() {
            Some(OtherCopy::PerhapsOutOfSync | OtherCopy::Nowhere) => self.first_local_offset(),
            Some(OtherCopy::InSync | OtherCopy::PerhapsInSync) | None => self.state.local_start_offset(),
        }
    }

    /// Returns `None` unless this is a leader with removed segments.
    pub(super) fn other_copy(&self) -> Option<OtherCopy> {
        let removed_below = self.log.removed_below()?;
        let progress = self.state.follower_progress()?;
        let mut best = OtherCopy::Nowhere;
        for (follower, _) in progress.followers() {
            let copy = match progress.log_start_offset_of(follower) {
                Some(start) if start >= removed_below => OtherCopy::Nowhere,
                _ if !progress.isr().contains(&follower) => OtherCopy::PerhapsOutOfSync,
                Some(_) => OtherCopy::InSync,
                None => OtherCopy::PerhapsInSync,
            };
            best = best.min(copy);
        }
        Some(best)
    }

    /// Looks for first segments that have vanished while the broker runs. Returns whether there are any.
    pub(super) fn close_missing_segments(&mut self) -> bool {
        match self.log.close_missing_segments(wall_now()) {
            Ok(false) => return false,
            Ok(true) => {
                // Reads and copies of the old segments may still fail.
                self.activity.on_segments_removed();
                self.handle_missing_start();
            }
            Err(error) => self.fail(&error),
        }
        true
    }

    /// Acts on missing first segments, after a change of the role, the followers or the `cleanup.policy`.
    pub(super) fn handle_missing_start(&mut self) {
        if self.log.missing_below().is_none() || self.state.leader().is_none() {
            return;
        }
        self.update_repair();
        match self.other_copy() {
            Some(OtherCopy::InSync) => self.context.leader_lost.notify_one(),
            Some(OtherCopy::Nowhere) => self.delete_removed_records(),
            Some(OtherCopy::PerhapsInSync | OtherCopy::PerhapsOutOfSync) | None => {}
        }
    }

    /// Fails a fetch of removed records, which is no sign of corruption.
    pub(super) fn check_not_removed(&mut self, offset: Offset, reader: &FetchOrigin) -> Result<(), FetchError> {
        if !(self.state.local_start_offset()..self.first_local_offset()).contains(&offset) {
            return Ok(());
        }
        let mut log_start_offset = self.earliest_offset();
        if let FetchOrigin::Follower(_) = reader {
            if offset < self.earliest_local_offset() && !self.is_copy_catching_up() {
                self.delete_removed_records();
            }
            log_start_offset = self.state.local_start_offset();
        }
        if offset < log_start_offset {
            let log_end_offset = self.state.log_end_offset();
            return Err(FetchRejection::OffsetOutOfRange { offset, log_start_offset, log_end_offset }.into());
        }
        let missing = std::io::Error::new(std::io::ErrorKind::NotFound, "entity not found");
        let removed = LogError::io("read", self.directory_name(), missing);
        Err(ReadError::Log(removed).into())
    }

    /// Returns whether a running follower has removed records, and can reach the ISR from this log.
    fn is_copy_catching_up(&self) -> bool {
        let Some(progress) = self.state.follower_progress() else { return false };
        let first = self.first_local_offset();
        progress.followers().any(|(follower, end)| {
            let has_records = progress.log_start_offset_of(follower).is_some_and(|start| start < first);
            has_records && end >= first && self.context.brokers_of(self.id).is_active(follower)
        })
    }

    fn delete_removed_records(&mut self) {
        let below = self.first_local_offset();
        tracing::warn!(partition = %self.id, topic = %self.topic, %below, "removed segments count as deleted: no other replica can supply them");
        match self.log.set_log_start_offset(below) {
            Ok(()) => self.state.on_log_start(below),
            Err(error) => self.fail(&error),
        }
    }
}
