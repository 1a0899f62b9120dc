//! Says when the records of a partition cannot be read, which would otherwise look like a partition without new ones.

use crate::session::{Session, WaitNotice};
use client::{Consumer, PartitionName, consumer::FetchStall};
use protocol::wording::counted;
use runtime::time::{self, Instant};
use std::time::Duration;

/// A shorter stall may be an election, or the download of offloaded records.
const PATIENCE: Duration = Duration::from_secs(5);
/// The pause between two requests for the state of the object store.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Prints each stall of a consumer on standard error, and again when its cause changes.
#[derive(Default)]
pub(super) struct StallReporter {
    notice: WaitNotice,
    reported_at: Option<Instant>,
}

impl StallReporter {
    /// Returns whether a partition has stalled.
    pub(super) async fn check(&mut self, session: &Session, consumer: &Consumer) -> bool {
        let mut stalls = consumer.stalls();
        stalls.retain(|(_, stall)| stall.duration >= PATIENCE);
        let Some((tp, stall)) = stalls.first() else {
            *self = Self::default();
            return false;
        };

        if self.reported_at.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL) {
            let store_failure = Box::pin(session.store_failure(&tp.topic)).await;
            self.notice.show(describe(tp, stall, stalls.len() - 1, store_failure));
            self.reported_at = Some(time::now());
        }
        true
    }
}

fn describe(tp: &PartitionName, stall: &FetchStall, others: usize, store_failure: Option<String>) -> String {
    let more = if others > 0 { format!(", and {}", counted(others, "more partition")) } else { String::new() };
    let error = stall.error.map(|code| format!("the leader responds with {code}: run `gregor doctor`"));
    let cause =
        store_failure.or(error).unwrap_or_else(|| "the leader has records, but does not return them".to_owned());
    format!("cannot read {tp} at offset {}{more}: {cause}", stall.offset)
}
