//! Share groups for the console consumers. A record is acknowledged only after it has been printed.

use crate::output::CliError;
use client::{
    AcknowledgeType, AcknowledgementMode, AcknowledgementResult, AcquireMode, Cluster, ShareConsumer,
    ShareConsumerOptions, ShareRecord,
};
use std::time::Duration;

const POLL_TIMEOUT: Duration = Duration::from_millis(500);
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The wait of a fetch while the leaders take turns, so that one without records does not delay the others for long.
const TURN_WAIT: Duration = Duration::from_millis(100);

/// A member of a share group that gives every printed record the same acknowledgement.
pub struct ShareReader {
    /// The member itself.
    pub consumer: ShareConsumer,
    kind: AcknowledgeType,
    max_poll_records: usize,
}

impl ShareReader {
    /// Returns the options of a reader. One that stops after a number of records must not acquire more: each run would
    /// cost the rest of their batch a delivery, and the group would soon give them up unread.
    pub fn options(group: &str, is_limited: bool) -> ShareConsumerOptions {
        let mut options = ShareConsumerOptions::new(group);
        options.acknowledgement_mode = AcknowledgementMode::Explicit;
        if is_limited {
            options.acquire_mode = AcquireMode::RecordLimit;
            options.consumer.fetch_max_wait = TURN_WAIT;
        }
        options
    }

    /// Subscribes to `topics`.
    pub fn new(cluster: Cluster, options: ShareConsumerOptions, topics: &[String], kind: AcknowledgeType) -> Self {
        let max_poll_records = options.consumer.max_poll_records;
        let consumer = ShareConsumer::new(cluster, options);
        consumer.subscribe(topics.iter().map(String::as_str));
        Self { consumer, kind, max_poll_records }
    }

    /// Returns the next records. Once it has returned `remaining` of them, the reader must be closed.
    pub async fn poll(&self, remaining: u64) -> Result<Vec<ShareRecord>, CliError> {
        let remaining = usize::try_from(remaining).unwrap_or(usize::MAX);
        self.consumer.set_max_poll_records(remaining.min(self.max_poll_records));
        let mut records = self.consumer.poll(POLL_TIMEOUT).await?;
        records.truncate(remaining);
        Ok(records)
    }

    /// Acknowledges records that have been flushed to the output.
    pub async fn acknowledge(&self, printed: &[ShareRecord]) -> Result<(), CliError> {
        printed.iter().try_for_each(|record| self.consumer.acknowledge(record, self.kind))?;
        if !printed.is_empty() {
            warn(&self.consumer.commit(COMMIT_TIMEOUT).await);
        }
        Ok(())
    }

    /// Releases the records that were not printed, and leaves the group.
    pub async fn close(&self, timeout: Duration) {
        warn(&self.consumer.close(timeout).await);
    }
}

fn warn(results: &[AcknowledgementResult]) {
    for result in results {
        if let Some(error) = result.outcome.error() {
            let tp = &result.partition;
            let count = result.offsets.len();
            eprintln!(
                "{tp}: acknowledgement failed, so {count} of the printed records may be delivered again: {error}"
            );
        }
    }
}
