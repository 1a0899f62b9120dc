//! Pure. The default partitioner: selects a partition when the caller does not specify one.
//!
//! A record with a key is partitioned by the key's hash, as in the Java client. Records without a key stick to one
//! partition for a batch's worth of bytes, then switch (KIP-480, and KIP-794 without adaptive partitioning).

use protocol::ids::PartitionIndex;
use protocol::record_batch::partition_for_key;

/// The sticky partition of one topic for records without a key, and the bytes sent to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StickyPartitioner {
    current: Option<PartitionIndex>,
    bytes: usize,
}

impl StickyPartitioner {
    /// Returns the partition for a record of `bytes` without a key.
    ///
    /// On a switch, `random` selects among the partitions that have a leader, which `available` returns, or among all
    /// `partitions` if none has a leader.
    ///
    /// # Panics
    /// If `partitions` is not positive.
    pub fn choose(
        &mut self,
        partitions: i32,
        available: impl FnOnce() -> Vec<PartitionIndex>,
        bytes: usize,
        batch_bytes: usize,
        random: u64,
    ) -> PartitionIndex {
        assert!(partitions > 0, "a topic has at least one partition, not {partitions}");
        let draw = |from: u64| random % from;
        // A recreated topic may have fewer partitions.
        let current =
            self.current.filter(|current| current.0 < partitions && self.bytes < batch_bytes).unwrap_or_else(|| {
                self.bytes = 0;
                let available = available();
                match available.len() {
                    0 => PartitionIndex(draw(partitions as u64) as i32),
                    available_count => available[draw(available_count as u64) as usize],
                }
            });
        self.current = Some(current);
        self.bytes += bytes;
        current
    }
}

/// Returns the partition for a key: its positive murmur2 hash modulo the partition count, whether or not the partition
/// has a leader.
pub fn for_key(key: &[u8], partitions: i32) -> PartitionIndex {
    partition_for_key(key, partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn available() -> Vec<PartitionIndex> {
        vec![PartitionIndex(1), PartitionIndex(3)]
    }

    #[test]
    fn keyless_records_stick_to_partition_until_batch_is_full() {
        let mut sticky = StickyPartitioner::default();
        let chosen = [0, 0, 1, 1, 1, 0, 0].map(|random| sticky.choose(4, available, 50, 100, random).0);
        assert_eq!(chosen, [1, 1, 3, 3, 3, 3, 1]);
    }

    #[test]
    fn sticky_partition_changes_when_topic_no_longer_has_it() {
        let mut sticky = StickyPartitioner::default();
        assert_eq!(sticky.choose(4, available, 1, 100, 1), PartitionIndex(3));
        assert_eq!(sticky.choose(1, Vec::new, 1, 100, 1), PartitionIndex(0));
    }

    #[test]
    fn partitioner_uses_all_partitions_when_none_has_leader() {
        assert_eq!(StickyPartitioner::default().choose(4, Vec::new, 1, 100, 6), PartitionIndex(2));
    }
}
