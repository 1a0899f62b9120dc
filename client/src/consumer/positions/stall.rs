//! Pure. Notices a partition whose fetches keep bringing no records. The consumer retries them for ever, and a poll
//! looks as if the partition were idle, so an application needs this to warn its user.

use super::{FetchToken, SubscriptionState};
use crate::PartitionName;
use protocol::error_code::ErrorCode;
use protocol::ids::{MonotonicMillis, Offset};
use std::time::Duration;

/// A series of fetches of one partition that got an error, or none of the records that the broker has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchStall {
    /// The offset that they asked for.
    pub offset: Offset,
    /// The latest error. There is none while a broker waits for its object store.
    pub error: Option<ErrorCode>,
    /// The time from the first response to the latest.
    pub duration: Duration,
    since: MonotonicMillis,
}

impl SubscriptionState {
    /// Records a response with this error, or one without records although the position is before the end.
    pub fn on_unserved_fetch(
        &mut self,
        tp: &PartitionName,
        token: FetchToken,
        error: Option<ErrorCode>,
        now: MonotonicMillis,
    ) {
        let Some(position) = self.position(tp) else { return };
        let Some(tracked) = self.current(tp, token) else { return };
        let first = FetchStall { offset: position.offset, error, duration: Duration::ZERO, since: now };
        let stall = tracked.stall.filter(|stall| stall.offset == position.offset).unwrap_or(first);
        let duration = Duration::from_millis(now.since(stall.since));
        tracked.stall = Some(FetchStall { error: error.or(stall.error), duration, ..stall });
    }

    /// Records a response with records, or one that shows the position to be at the end.
    pub fn on_served_fetch(&mut self, tp: &PartitionName, token: FetchToken) {
        if let Some(tracked) = self.current(tp, token) {
            tracked.stall = None;
        }
    }

    /// Returns the partitions whose latest fetch was not served, sorted.
    pub fn stalls(&self) -> impl Iterator<Item = (&PartitionName, FetchStall)> {
        self.partitions.iter().filter_map(|(tp, tracked)| Some((tp, tracked.stall?)))
    }
}
