//! Commits the progress of a console consumer in a group. It never commits past a record that was not printed.

use client::consumer::{Consumer, ConsumerRecord, OffsetAndMetadata, group::committing::Offsets};
use std::time::Duration;

const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Remembers the committed offsets, so that an idle consumer sends no commits.
#[derive(Default)]
pub struct Committer {
    committed: Offsets,
}

impl Committer {
    /// Commits the position of each assigned partition, but not past `unprinted`, the rest of the last poll. Partitions without
    /// records count too: otherwise the next member would reset them to the end again, and skip the records produced meanwhile.
    pub async fn commit(&mut self, consumer: &Consumer, unprinted: &[ConsumerRecord]) {
        let mut offsets = consumer.consumed();
        for record in unprinted.iter().rev() {
            let (partition, next) = record.processed();
            offsets.insert(partition, OffsetAndMetadata { offset: record.offset, ..next });
        }
        offsets.retain(|partition, offset| self.committed.get(partition) != Some(&*offset));
        if offsets.is_empty() {
            return;
        }
        match consumer.commit_offsets(offsets.clone(), COMMIT_TIMEOUT).await {
            Ok(()) => self.committed.extend(offsets),
            // After a rebalance, the new owner prints the same records again.
            Err(error) => eprintln!("not committed: {error}"),
        }
    }
}
