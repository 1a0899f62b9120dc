//! Pure. A fetcher gets the records that exist.
//!
//! - If any partition has records for a consumer, the response has at least one batch, whatever its size (KIP-74).
//! - Beyond that, a broker may put off a partition whose records are not in the page cache, so that the others need not
//!   wait. It must not keep doing so while the response is empty, or has room for the next batch.
//! - A waiting fetch is woken when one of its partitions gets records (`DelayedFetch`).
//!
//! Offloaded records come when their download ends, and the final drain shows that it does.
//!
//! None of this holds while a fault slows the broker, or while a replication throttle may apply. For consumers it does
//! not hold while any client has a `consumer_byte_rate`, or just after a change of users, ACLs or quotas.

use super::{
    PartitionFetch,
    answers::{FetchAnswer, FetchOutcome, Fetcher},
    records::next_batch,
};
use crate::{
    invariants::{AnyEvent, ObservedEvent},
    ledger::{Batch, Ledger, ServedLog},
    time::{SECOND, SimTime},
};
use broker_events::ReplicaEvent;
use collections::SortedMap;
use metadata::config::broker_keys;
use protocol::{
    ids::{BrokerId, Offset, TopicPartition},
    quota::QuotaKind,
};
use std::{net::SocketAddr, time::Duration};
use storage::event::LogEvent;

/// How long a broker may take to wake a fetch. The fetch may be waiting for a read of the disk.
const WAKE_UP_MAX: Duration = Duration::from_millis(200);
/// A broker may put off a partition for this many responses, or for a second.
const DEFERRALS_MAX: u32 = 3;
/// While `buggify!` is on, one read in four has a limit of one byte, and so returns nothing unless it is the first of its
/// response. Chance does not explain more than this many in a row.
const INJECTED_DEFERRALS_MAX: u32 = 20;

/// Consecutive responses that have lacked the records at one offset.
struct Deferrals {
    offset: Offset,
    since: SimTime,
    count: u32,
}

/// The records of a whole response.
#[derive(Clone, Copy)]
pub(super) struct ResponseContent {
    pub bytes: usize,
    /// Whether any partition [`has_dropped_records`].
    pub has_dropped_records: bool,
}

#[derive(Default)]
pub(super) struct FetchProgress {
    /// When the end or the high watermark of each log has last moved.
    moved_at: SortedMap<(BrokerId, TopicPartition), SimTime>,
    /// By the fetcher's connection.
    deferrals: SortedMap<(TopicPartition, SocketAddr), Deferrals>,
}

impl FetchProgress {
    pub fn observe(&mut self, observed: &ObservedEvent<'_>) {
        if let AnyEvent::Log(LogEvent::Appended { partition, .. } | LogEvent::StartAdvanced { partition, .. })
        | AnyEvent::Replica(ReplicaEvent::HighWatermark { partition, .. }) = observed.event
        {
            self.moved_at.insert((observed.broker, *partition), observed.at);
        }
    }

    /// Checks a partition whose answer has changed since the previous poll.
    pub fn check_woken(&self, ledger: &Ledger, fetcher: Fetcher, partition: &PartitionFetch) -> Result<(), String> {
        let [.., before, now] = &partition.answers[..] else { return Ok(()) };
        let offset = partition.asked.fetch_offset;
        let has_new_records = before.outcome == FetchOutcome::Read { end: offset } && readable_end(now) > offset;
        if !has_new_records || fetcher.bytes_min > 1 {
            return Ok(());
        }
        let moved_at = self.moved_at.get(&(fetcher.broker, now.tp)).filter(|at| **at > fetcher.received_at);
        let delay = moved_at.map_or(Duration::ZERO, |at| ledger.now.saturating_since(*at));
        if delay <= WAKE_UP_MAX || may_withhold(ledger, fetcher, now) {
            return Ok(());
        }
        Err(format!("goes on waiting for {} ms after records have arrived", delay.as_millis()))
    }

    /// Checks that a response does not withhold the records of a partition.
    pub fn check_served(
        &mut self,
        ledger: &Ledger,
        fetcher: Fetcher,
        partition: &PartitionFetch,
        content: ResponseContent,
    ) -> Result<(), String> {
        let response_bytes = content.bytes;
        let Some(answer) = partition.answers.last() else { return Ok(()) };
        let key = (answer.tp, fetcher.peer);
        let earlier = self.deferrals.remove(&key);
        let Some(batch) = withheld_batch(ledger, fetcher, partition) else { return Ok(()) };
        let size = ledger.written.get(answer.tp, batch).map_or(0, |written| written.header.size());
        let is_due = response_bytes == 0 || has_room(ledger, fetcher, partition, response_bytes, size);
        if !is_due || may_withhold(ledger, fetcher, answer) {
            return Ok(());
        }

        let offset = batch.base_offset;
        if response_bytes == 0 && fetcher.follower.is_none() && !content.has_dropped_records {
            return Err(format!("returns no records at all, although the log has a batch at offset {offset}"));
        }
        let first = Deferrals { offset, since: ledger.now, count: 0 };
        let mut deferrals = earlier.filter(|earlier| earlier.offset == offset).unwrap_or(first);
        deferrals.count += 1;
        let may_be_injected = deferrals.since <= ledger.undisturbed(SimTime::START).without_stress().since;
        let count_max = if may_be_injected { INJECTED_DEFERRALS_MAX } else { DEFERRALS_MAX };
        if deferrals.count > count_max && ledger.now > deferrals.since + SECOND {
            return Err(format!("has withheld the batch at offset {offset} from {} responses", deferrals.count));
        }
        self.deferrals.insert(key, deferrals);
        Ok(())
    }
}

/// Returns whether a partition has an error in place of its records, such as those that have failed their CRC check.
/// They may have taken the room of other partitions, which are then put off like those of a full response.
pub(super) fn has_dropped_records(partition: &PartitionFetch) -> bool {
    let had_records = |answer| readable_end(answer) > partition.asked.fetch_offset;
    partition.has_error && partition.answers.last().is_some_and(had_records)
}

fn readable_end(answer: &FetchAnswer) -> Offset {
    match answer.outcome {
        FetchOutcome::Read { end } => end,
        FetchOutcome::Diverges(_) | FetchOutcome::Error(_) => Offset::UNKNOWN,
    }
}

/// Returns a batch that the response lacks, although it was readable in every poll.
fn withheld_batch<'a>(ledger: &'a Ledger, fetcher: Fetcher, partition: &PartitionFetch) -> Option<&'a Batch> {
    let offset = partition.asked.fetch_offset;
    let end = partition.answers.iter().map(readable_end).min()?;
    if partition.is_served || partition.had_no_role || offset >= end {
        return None;
    }
    let log = ServedLog::find(ledger, fetcher.broker, partition.answers[0].tp)?;
    next_batch(ledger, log, offset)
        .filter(|batch| batch.end() <= end && !log.is_damaged() && !log.replica.is_offloaded(offset))
}

fn has_room(ledger: &Ledger, fetcher: Fetcher, partition: &PartitionFetch, response_bytes: usize, size: usize) -> bool {
    // Compaction changes the sizes of batches.
    let history = ledger.compaction.history(partition.answers[0].tp);
    let is_compacted = history.is_some_and(|history| history.has_removals());
    !is_compacted
        && size <= partition.asked.bytes_max
        && response_bytes + size <= fetcher.bytes_max
        && response_bytes + size <= ledger.configs().broker_value(fetcher.broker, broker_keys::FETCH_MAX_BYTES)
}

fn may_withhold(ledger: &Ledger, fetcher: Fetcher, answer: &FetchAnswer) -> bool {
    // The limits may have been lifted while the fetch waited.
    let at_arrival = ledger.availability().image_when(fetcher.broker, fetcher.received_at.saturating_sub(SECOND));
    let mut images = ledger.metadata.images_back_to(at_arrival.map(|image| image.offset()).unwrap_or_default());
    let may_be_limited = match fetcher.follower {
        Some(_) => answer.is_outside_isr && ledger.setup.has_property(broker_keys::LEADER_REPLICATION_THROTTLED_RATE),
        // A consumer whose user is deleted gets no records either.
        None => images.any(|image| {
            let has_fetch_quota =
                image.security.quotas().any(|(_, quotas)| quotas.contains_key(&QuotaKind::ConsumerByteRate));
            has_fetch_quota || !std::sync::Arc::ptr_eq(&image.security, &ledger.metadata.image.security)
        }),
    };
    may_be_limited || fetcher.is_disturbed(ledger)
}
