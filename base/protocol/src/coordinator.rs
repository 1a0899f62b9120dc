//! Pure. The types that a coordinator's state machine exchanges with the broker's coordinator runtime: the time goes
//! in, and records and responses come out. Source: Kafka's `CoordinatorResult`.

pub mod wire;

use crate::ids::{MonotonicMillis, PartitionIndex, WallMillis};

/// The tag of gregor's field in a group of a StreamsGroupDescribe response. It has the statuses that concern the whole
/// group, such as a missing source topic, as lines of UTF-8 text.
pub const STREAMS_STATUSES_TAG: i32 = 10_000;

/// The time of a coordinator operation, on each clock that a shard uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CoordinatorTime {
    /// The monotonic time, for timeouts.
    pub now: MonotonicMillis,
    /// The wall clock time, for timestamps in records.
    pub wall: WallMillis,
    /// The wall clock time for the expiration of stored state, which ignores a recent forward jump of the clock.
    pub expiry: WallMillis,
}

/// Identifies a pending request until it gets its response. The caller of the state machine allocates tickets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub u64);

/// The work that the caller must do, in order: append the records, apply them, and send the responses once these
/// records and all that the operation observed are committed.
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct Effects<Record, Response, Prepared> {
    /// The records to append.
    pub records: Vec<Record>,
    /// The changes of state that the log does not store, and that take effect only with these records. The caller
    /// passes them back when it applies the records, even if there are none, and drops them if the append fails.
    pub prepared: Vec<Prepared>,
    /// The responses to send, each with the ticket of its request.
    pub responses: Vec<(Ticket, Response)>,
}

impl<Record, Response, Prepared> Default for Effects<Record, Response, Prepared> {
    fn default() -> Self {
        Self { records: Vec::new(), prepared: Vec::new(), responses: Vec::new() }
    }
}

impl<Record, Response, Prepared> Effects<Record, Response, Prepared> {
    /// Creates effects with one response and no records.
    pub fn response(ticket: Ticket, response: Response) -> Self {
        Self { responses: vec![(ticket, response)], ..Self::default() }
    }

    /// Appends the records, prepared changes and responses of `more`.
    pub fn extend(&mut self, more: Self) {
        self.records.extend(more.records);
        self.prepared.extend(more.prepared);
        self.responses.extend(more.responses);
    }
}

/// Returns the partition of `__consumer_offsets` or `__transaction_state` that stores a group or a transactional id:
/// the non-negative Java `String.hashCode` of the key, modulo the partition count
/// (`GroupCoordinatorService.partitionFor`, `TransactionStateManager.partitionFor`, `Utils.abs`).
pub fn partition_for(key: &str, partitions: usize) -> PartitionIndex {
    let hash = key.encode_utf16().fold(0, |hash: i32, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    let count = i32::try_from(partitions).expect("the partition count fits an i32").max(1);
    PartitionIndex(hash.checked_abs().unwrap_or(0) % count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_for_matches_kafka_hash() {
        // The hash of "my-group" is negative, and the hash of "polygenelubricants" is Integer.MIN_VALUE.
        for (key, partition) in [
            ("", 0),
            ("a", 47),
            ("my-group", 12),
            ("polygenelubricants", 0),
            ("gr\u{fc}\u{df}e", 23),
            ("\u{1f600}", 49),
        ] {
            assert_eq!(partition_for(key, 50), PartitionIndex(partition), "{key}");
        }
    }
}
