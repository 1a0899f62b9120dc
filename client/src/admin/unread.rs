//! Consumer lag in time: fetches the first unread record of each partition to get its timestamp.

use super::Admin;
use crate::PartitionName;
use crate::consumer::{Consumer, ConsumerError, ConsumerOptions, OffsetResetStrategy};
use collections::SortedMap;
use protocol::ids::{Offset, WallMillis};
use runtime::time;
use std::ops::Range;
use std::time::Duration;

/// The fetch size per partition, in bytes. Only the first batch is needed, and the broker returns it even if it is
/// larger.
const PARTITION_BYTES: i32 = 16 << 10;
/// The poll timeout, after which the positions of the remaining partitions are checked again.
const POLL_TIMEOUT: Duration = Duration::from_millis(200);

impl Admin {
    /// Returns the timestamp of the first record in each offset range, which spans from a consumer's next offset to the
    /// log end offset. If records were deleted in the meantime, uses the first remaining record.
    ///
    /// Omits a partition if its range has no record, the record has no timestamp, or the fetch does not complete in
    /// time.
    pub async fn first_unread_timestamps(
        &self,
        ranges: &SortedMap<PartitionName, Range<Offset>>,
    ) -> SortedMap<PartitionName, WallMillis> {
        let deadline = time::now() + self.timeout;
        let options = ConsumerOptions {
            auto_offset_reset: Some(OffsetResetStrategy::Earliest),
            max_partition_fetch_bytes: PARTITION_BYTES,
            // One record per partition is enough; the partition is then paused so that others are fetched.
            max_poll_records: 1,
            ..ConsumerOptions::default()
        };
        let consumer = Consumer::new(self.cluster.clone(), options);
        let mut remaining: SortedMap<&PartitionName, Offset> =
            ranges.iter().map(|(name, range)| (name, range.end)).collect();
        consumer.assign(remaining.keys().map(|name| (*name).clone()));
        for (name, range) in ranges {
            consumer.seek(name, range.start);
        }
        let mut found = SortedMap::new();
        while !remaining.is_empty() && time::now() < deadline {
            match consumer.poll(POLL_TIMEOUT).await {
                Ok(records) => {
                    for record in records {
                        let name = PartitionName { topic: record.topic, partition: record.partition };
                        remaining.remove(&name);
                        consumer.pause(&name);
                        if record.timestamp.0 >= 0 {
                            found.insert(name, record.timestamp);
                        }
                    }
                }
                Err(ConsumerError::Position { partition, .. } | ConsumerError::CorruptBatch { partition, .. }) => {
                    remaining.remove(&partition);
                    consumer.pause(&partition);
                }
                Err(error) => {
                    tracing::debug!(%error, "fetching timestamps of unread records failed");
                    return found;
                }
            }
            // The rest of a range may hold only transaction markers, or may have been compacted away.
            remaining.retain(|name, end| consumer.position(name).is_none_or(|position| position.offset < *end));
        }
        found
    }
}
