//! Offset commits for the console consumers. The committed offset never passes a record that was not printed.

use client::consumer::{Consumer, ConsumerRecord, OffsetAndMetadata, group::offset_commit::OffsetMap};
use std::time::Duration;

const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Commits a consumer's positions. It caches the committed offsets, so that an idle consumer sends few commits.
#[derive(Default)]
pub struct OffsetCommitter {
    committed: OffsetMap,
    position_reloads: u64,
}

impl OffsetCommitter {
    /// Commits the position of each assigned partition, but not past `unprinted`, the rest of the last poll. Partitions
    /// without records count too: otherwise the next member would reset them to the end again, and skip the records
    /// produced meanwhile.
    pub async fn commit(&mut self, consumer: &Consumer, printed: &[ConsumerRecord], unprinted: &[ConsumerRecord]) {
        let mut offsets = consumer.consumed();
        self.drop_stale(consumer.position_reloads(), &offsets, printed);
        for record in unprinted.iter().rev() {
            let (partition, next) = record.offset_to_commit();
            offsets.insert(partition, OffsetAndMetadata { offset: record.offset, ..next });
        }
        offsets.retain(|partition, offset| self.committed.get(partition) != Some(&*offset));
        if offsets.is_empty() {
            return;
        }
        match consumer.commit_offsets(offsets.clone(), COMMIT_TIMEOUT).await {
            Ok(()) => self.committed.extend(offsets),
            // After a rebalance, the new owner prints the same records again.
            Err(error) => eprintln!("offset commit failed: {error}"),
        }
    }

    /// Drops cached offsets that the group may no longer have, because another member owned the partition or its topic
    /// was recreated.
    fn drop_stale(&mut self, position_reloads: u64, positions: &OffsetMap, printed: &[ConsumerRecord]) {
        // A partition can lose its position and regain it within one poll. A periodic commit would be wrong here: it
        // would commit the offset of a deleted topic, and its retries could reach a new topic with the same name.
        if std::mem::replace(&mut self.position_reloads, position_reloads) != position_reloads {
            self.committed.clear();
        }
        self.committed.retain(|partition, _| positions.contains_key(partition));
        for record in printed {
            self.committed.remove(&record.offset_to_commit().0);
        }
    }
}
