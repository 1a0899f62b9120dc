//! Pure. The delivery state of one share partition on its leader: which member holds which records, until when, and how
//! often each was delivered (`SharePartition.java`).
//!
//! | From | Event | To |
//! |---|---|---|
//! | Available | fetch | Acquired, with the delivery count plus one |
//! | Available | the log has no record to deliver there | Archived |
//! | Acquired | renew | Acquired, with a new deadline |
//! | Acquired | accept | Acknowledged |
//! | Acquired | gap | Archived |
//! | Acquired | release, expiry, end of the session | Available; given up at the delivery limit |
//! | Acquired | reject | Given up: Archiving if the group has a dead-letter topic, otherwise Archived |
//! | Archiving | written to the dead-letter topic | Archived |
//!
//! Locks are not stored, so a new leader can repeat a delivery count. Every other change *freezes* its records until the
//! share coordinator has stored it. One write is in flight at a time, and takes all changes since the last one.
//!
//! Unlike Kafka, the leader never rolls a change back, because a write that timed out may still land. It repeats the
//! write, or discards this state and loads it again. The start offset moves only with a completed write.

mod acknowledging;
mod acquiring;
mod window;

pub use acknowledging::{AcknowledgeError, Acknowledgements};
pub use acquiring::{AcquireLimits, AcquireMode, Acquisition, LogBatch};

use instrumentation::{mutant, sometimes};
use protocol::{
    ids::{MonotonicMillis, Offset},
    share::{DeliveryState, StateBatch},
};
use std::{ops::Range, sync::Arc};
use window::{Durability, RecordLock, RecordStatus, Window};

/// The settings of a group that decide on deliveries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeliveryConfig {
    /// `share.record.lock.duration.ms`.
    pub lock_duration_ms: u64,
    /// `share.delivery.count.limit`.
    pub delivery_count_limit: i16,
    /// `share.partition.max.record.locks`: how far above the start offset an acquisition may begin.
    pub record_locks_max: u32,
    /// `share.renew.acknowledge.enable`.
    pub allows_renewal: bool,
    /// Whether records that are given up go to a dead-letter topic (KIP-1191).
    pub has_dead_letter_topic: bool,
}

/// The changes for one WriteShareGroupState request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateWrite {
    /// The first unfinished offset, counting these changes.
    pub start_offset: Offset,
    /// The changed records from there on, in offset order.
    pub batches: Vec<StateBatch>,
}

/// Records that are stored as `Archiving`, and wait for the dead-letter topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeadLetters {
    /// The offsets and their delivery count.
    pub batch: StateBatch,
    /// Whether a member rejected them. Otherwise they reached the delivery limit.
    pub is_rejected: bool,
}

/// The records of one share partition from its start offset on. A method that changes records returns their new states.
#[derive(Debug)]
pub struct SharePartitionState {
    /// The current settings. A change applies from the next event of each record.
    pub config: DeliveryConfig,
    window: Window,
}

impl SharePartitionState {
    /// Restores the state from the share coordinator's `batches`, which are in offset order. The records between them
    /// were acquired at most, and are available again.
    #[mutant(
        "share-load-skips-holes",
        RecordStatus::NEW => RecordStatus { state: DeliveryState::Archived, ..RecordStatus::NEW },
        in window.extend(batch.first_offset, RecordStatus::NEW)
    )]
    pub fn load(config: DeliveryConfig, start_offset: Offset, batches: &[StateBatch]) -> Self {
        let mut window = Window::new(start_offset);
        for batch in batches {
            sometimes!(batch.first_offset > window.end_offset(), "stored share state has a hole");
            window.extend(batch.first_offset, RecordStatus::NEW);
            let status = RecordStatus {
                state: if batch.state == DeliveryState::Acquired { DeliveryState::Available } else { batch.state },
                delivery_count: batch.delivery_count.max(0),
                // The cause is not stored.
                is_rejected: batch.delivery_count < config.delivery_count_limit,
                first_delivery_size: offsets(batch).end.0.saturating_sub(batch.first_offset.0),
                ..RecordStatus::NEW
            };
            window.extend(offsets(batch).end, status);
        }
        window.advance(|status| status.state.is_finished());
        Self { config, window }
    }

    /// Returns the share-partition start offset. All records below it are finished, and stored as such.
    pub fn start_offset(&self) -> Offset {
        self.window.start_offset()
    }

    /// Returns the offset from which no record has been delivered or archived.
    pub fn end_offset(&self) -> Offset {
        self.window.end_offset()
    }

    /// Returns when the next lock expires.
    pub fn next_expiry(&self) -> Option<MonotonicMillis> {
        self.window.spans().filter_map(|span| Some(span.status.lock.as_ref()?.deadline)).min()
    }

    /// Returns the number of offsets that a member holds.
    pub fn held_by(&self, member_id: &str) -> i64 {
        let held = self.locked(&|lock| *lock.member_id == *member_id);
        held.iter().map(|offsets| offsets.end.0 - offsets.start.0).sum()
    }

    /// Returns whether loading the state again would lose nothing, and no dead letter waits.
    pub fn is_at_rest(&self) -> bool {
        self.window.spans().all(|span| {
            let state = span.status.state;
            span.status.is_stored() && (state.is_finished() || state == DeliveryState::Available)
        })
    }

    /// Releases the records whose locks have expired.
    pub fn expire(&mut self, now: MonotonicMillis) -> Vec<StateBatch> {
        let expired = self.locked(&|lock| lock.deadline <= now);
        sometimes!(!expired.is_empty(), "the lock of a shared record expired");
        self.window.change(&expired, &mut |_, status| status.release(&self.config, status.delivery_count))
    }

    /// Releases the records of a member whose session has ended. The delivery counts, because the record may be what
    /// made the member fail (KAFKA-19972).
    #[mutant("share-close-keeps-locks", *lock.member_id == *member_id => false)]
    #[mutant("share-close-refunds-delivery", status.delivery_count => status.delivery_count - 1)]
    pub fn release(&mut self, member_id: &str) -> Vec<StateBatch> {
        let held = self.locked(&|lock| *lock.member_id == *member_id);
        sometimes!(!held.is_empty(), "a share session ended with acquired records");
        self.window.change(&held, &mut |_, status| status.release(&self.config, status.delivery_count))
    }

    fn locked(&self, is_wanted: &dyn Fn(&RecordLock) -> bool) -> Vec<Range<Offset>> {
        self.window.select(&|status| status.lock.as_ref().is_some_and(is_wanted))
    }

    fn new_lock(&self, member_id: &Arc<str>, now: MonotonicMillis) -> RecordLock {
        RecordLock { member_id: member_id.clone(), deadline: now.plus(self.config.lock_duration_ms) }
    }

    /// Returns whether changes wait for the next write.
    pub fn has_queued_changes(&self) -> bool {
        self.window.spans().any(|span| span.status.durability == Durability::Queued)
    }

    /// Returns the changes since the last write, which must have completed.
    pub fn start_write(&mut self) -> StateWrite {
        let queued = self.window.select(&|status| status.durability == Durability::Queued);
        let mut batches = self.window.change(&queued, &mut |_, status| status.durability = Durability::Writing);
        let unfinished = self.window.spans().find(|span| !span.status.state.is_finished());
        let start_offset = unfinished.map_or(self.end_offset(), |span| span.offsets.start);
        batches.retain(|batch| batch.first_offset >= start_offset);
        StateWrite { start_offset, batches }
    }

    /// Thaws the records of the write in flight, and moves the start offset to that of the write.
    #[mutant("share-start-passes-unwritten", status.is_stored() => true)]
    pub fn complete_write(&mut self) {
        let written = self.window.select(&|status| status.durability == Durability::Writing);
        self.window.change(&written, &mut |_, status| status.durability = Durability::Stored);
        sometimes!(self.has_queued_changes(), "a share partition changed during a write of its state");
        self.window.advance(|status| status.state.is_finished() && status.is_stored());
    }

    /// Returns the records to write to the dead-letter topic, in offset order.
    pub fn dead_letters(&self) -> impl Iterator<Item = DeadLetters> {
        let spans = self.window.spans().filter(|span| span.status.state == DeliveryState::Archiving);
        spans
            .filter(|span| span.status.is_stored())
            .map(|span| DeadLetters { batch: span.batch(), is_rejected: span.status.is_rejected })
    }

    /// Archives records of [`Self::dead_letters`] that the dead-letter topic now has.
    pub fn complete_dead_letters(&mut self, letters: &DeadLetters) -> Vec<StateBatch> {
        self.archive(&[offsets(&letters.batch)])
    }

    fn archive(&mut self, ranges: &[Range<Offset>]) -> Vec<StateBatch> {
        self.window.change(ranges, &mut |_, status| status.set_state(DeliveryState::Archived))
    }
}

impl RecordStatus {
    fn release(&mut self, config: &DeliveryConfig, delivery_count: i16) {
        self.delivery_count = delivery_count;
        let is_exhausted = delivery_count >= config.delivery_count_limit;
        sometimes!(is_exhausted, "a shared record reached the delivery limit");
        if is_exhausted { self.give_up(config, false) } else { self.set_state(DeliveryState::Available) }
    }

    fn give_up(&mut self, config: &DeliveryConfig, is_rejected: bool) {
        self.is_rejected = is_rejected;
        self.set_state(if config.has_dead_letter_topic { DeliveryState::Archiving } else { DeliveryState::Archived });
    }

    fn set_state(&mut self, state: DeliveryState) {
        (self.state, self.lock, self.durability) = (state, None, Durability::Queued);
    }
}

fn offsets(batch: &StateBatch) -> Range<Offset> {
    batch.first_offset..after(batch.last_offset, 1)
}

/// Adds without overflow, because an admin client may reset a group to any offset.
fn after(offset: Offset, count: i64) -> Offset {
    Offset(offset.0.saturating_add(count))
}

#[cfg(test)]
mod tests;
