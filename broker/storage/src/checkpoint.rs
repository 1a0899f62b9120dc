//! Offset checkpoint files at the root of a log directory, in Kafka's format: one offset per partition, replaced
//! atomically.
//!
//! A file has a version, a count, and a line `<topic> <partition> <offset>` for each partition
//! (`OffsetCheckpointFile.java`).
//!
//! Kafka's file has no checksum, although one wrong digit can delete a log. gregor adds a last entry,
//! `#crc32c:<checksum of the text before it> 0 0`, which no topic can have. A file without it is Kafka's, and is
//! trusted if its count is right: ignoring it would bring deleted records back.
//!
//! The entry of a tiered partition in [`LOG_START`] is its local start offset. If its log starts below that, a second entry
//! has that offset, under the name `<topic>@<generation>`.

use crate::{error::LogError, recovery::read_if_present};
use collections::SortedMap;
use protocol::{
    ids::{Offset, PartitionIndex},
    internal::LogStart,
    record_batch::crc32c,
};
use runtime::{disk::Disk, mutant};
use std::fmt::Write;

/// Holds each log's recovery point: the offset below which the log is durable.
pub const RECOVERY_POINT: &str = "recovery-point-offset-checkpoint";
/// Holds each partition's high watermark.
pub const HIGH_WATERMARK: &str = "replication-offset-checkpoint";
/// Holds each log start offset above zero.
pub const LOG_START: &str = "log-start-offset-checkpoint";
/// Holds each compacted log's first dirty offset (`LogCleanerManager`).
pub const CLEANER: &str = "cleaner-offset-checkpoint";

/// The offsets in one checkpoint file, by topic name and partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Checkpoint {
    offsets: SortedMap<(String, PartitionIndex), Offset>,
    offloaded_starts: SortedMap<(String, PartitionIndex), LogStart>,
}

impl Checkpoint {
    /// Returns the checkpointed offset of a partition, if there is one.
    pub fn get(&self, topic: &str, partition: PartitionIndex) -> Option<Offset> {
        self.offsets.get(&(topic.to_owned(), partition)).copied()
    }

    /// Sets a partition's offset in memory.
    pub fn set(&mut self, topic: &str, partition: PartitionIndex, offset: Offset) {
        self.offsets.insert((topic.to_owned(), partition), offset);
    }

    /// Returns the start of a log whose first records are offloaded.
    pub fn offloaded_start(&self, topic: &str, partition: PartitionIndex) -> Option<LogStart> {
        self.offloaded_starts.get(&(topic.to_owned(), partition)).copied()
    }

    /// Sets that start in memory.
    pub fn set_offloaded_start(&mut self, topic: &str, partition: PartitionIndex, start: LogStart) {
        self.offloaded_starts.insert((topic.to_owned(), partition), start);
    }

    /// Replaces all that this checkpoint has of a partition by what `other` has, unless that is nothing.
    pub fn copy_from(&mut self, other: &Self, topic: &str, partition: PartitionIndex) {
        let Some(offset) = other.get(topic, partition) else { return };
        self.set(topic, partition, offset);
        self.offloaded_starts.remove(&(topic.to_owned(), partition));
        if let Some(start) = other.offloaded_start(topic, partition) {
            self.set_offloaded_start(topic, partition, start);
        }
    }

    /// Removes in memory all that this checkpoint has of the partitions for which `is_kept` returns false.
    pub fn retain(&mut self, is_kept: impl Fn(&str, PartitionIndex) -> bool) {
        self.offsets.retain(|(topic, partition), _| is_kept(topic, *partition));
        self.offloaded_starts.retain(|(topic, partition), _| is_kept(topic, *partition));
    }

    /// Iterates over the entries, ordered by topic and partition.
    pub fn iter(&self) -> impl Iterator<Item = (&str, PartitionIndex, Offset)> {
        self.offsets.iter().map(|((topic, partition), offset)| (topic.as_str(), *partition, *offset))
    }

    /// Returns the contents of the checkpoint file.
    pub fn encode(&self) -> String {
        let mut text = format!("0\n{}\n", self.entry_count() + 1);
        for (topic, partition, offset) in self.iter() {
            writeln!(text, "{topic} {partition} {offset}").expect("writing to a string cannot fail");
        }
        for ((topic, partition), LogStart { offset, generation }) in &self.offloaded_starts {
            let generation = generation.map(|generation| generation.to_string()).unwrap_or_default();
            writeln!(text, "{topic}@{generation} {partition} {offset}").expect("writing to a string cannot fail");
        }
        let checksum = checksum_entry(&text);
        text + &checksum
    }

    fn entry_count(&self) -> usize {
        self.offsets.len() + self.offloaded_starts.len()
    }

    /// Parses the contents of a checkpoint file. An empty file has no entries.
    ///
    /// # Errors
    /// Describes a wrong checksum, an unsupported version, a malformed line, or a wrong entry count.
    #[mutant("checkpoint-is-trusted", checksum != checksum_entry(text) => false)]
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut checkpoint = Self::default();
        if text.is_empty() {
            return Ok(checkpoint);
        }
        let (text, checksum) = text.split_at(text.rfind('#').unwrap_or(text.len()));
        if !checksum.is_empty() && checksum != checksum_entry(text) {
            return Err("the checksum does not match".to_owned());
        }
        let mut lines = text.lines();
        let version = lines.next().unwrap_or_default();
        if version != "0" {
            return Err(format!("unsupported version {version:?}, expected 0"));
        }
        let count = lines.next().unwrap_or_default();
        for line in lines {
            let mut words = line.split(' ');
            let topic = words.next();
            let partition = words.next();
            let offset = words.next();
            let numbers = partition.and_then(|word| word.parse().ok()).zip(offset.and_then(|word| word.parse().ok()));
            let (Some(topic), Some((partition, offset)), None) = (topic, numbers, words.next()) else {
                return Err(format!("malformed line {line:?}, expected a topic, a partition and an offset"));
            };
            if topic.contains(':') {
                return Err("the checksum is damaged".to_owned());
            }
            match topic.split_once('@') {
                Some((topic, generation)) => {
                    let start = LogStart { offset: Offset(offset), generation: generation.parse().ok() };
                    checkpoint.set_offloaded_start(topic, PartitionIndex(partition), start);
                }
                None => checkpoint.set(topic, PartitionIndex(partition), Offset(offset)),
            }
        }
        let read = checkpoint.entry_count() + usize::from(!checksum.is_empty());
        if count.parse() == Ok(read) {
            Ok(checkpoint)
        } else {
            Err(format!("found {read} entries, expected {count:?}"))
        }
    }

    /// Reads the checkpoint file `name` at the disk's root. A missing file has no entries.
    ///
    /// # Errors
    /// If the file is unreadable or malformed. The caller decides how to proceed: treating the offsets as unknown is
    /// always safe. The whole log is recovered, no high watermark is assumed, and no record counts as deleted.
    pub fn read(disk: &Disk, name: &str) -> Result<Self, LogError> {
        let Some(bytes) = read_if_present(disk, name)? else { return Ok(Self::default()) };
        Self::parse(&String::from_utf8_lossy(&bytes))
            .map_err(|reason| LogError::Malformed { path: name.to_owned(), reason })
    }

    /// Durably replaces the checkpoint file `name` at the disk's root. A crash leaves either the old or the new
    /// contents.
    ///
    /// # Errors
    /// On an I/O error.
    pub async fn write(&self, disk: &Disk, name: &str) -> Result<(), LogError> {
        let written = disk.write_atomically(name, self.encode().as_bytes()).await;
        written.map_err(|error| LogError::io("write", name, error))
    }
}

fn checksum_entry(text: &str) -> String {
    format!("#crc32c:{:08x} 0 0\n", crc32c(text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn checkpoint_format_matches_kafka() {
        let mut checkpoint = Checkpoint::default();
        checkpoint.set("t1", PartitionIndex(1), Offset(2));
        checkpoint.set("__consumer_offsets", PartitionIndex(0), Offset(5));
        let entries = "0\n3\n__consumer_offsets 0 5\nt1 1 2\n";
        assert_eq!(checkpoint.encode(), format!("{entries}#crc32c:{:08x} 0 0\n", crc32c(entries.as_bytes())));
        assert_eq!(Checkpoint::parse("0\n2\n__consumer_offsets 0 5\nt1 1 2\n"), Ok(checkpoint));
        assert_eq!(Checkpoint::parse(""), Ok(Checkpoint::default()));
    }

    #[test]
    fn both_starts_of_tiered_log_are_stored_and_copied_together() {
        let mut checkpoint = Checkpoint::default();
        for (index, generation) in [(0, Some(2)), (1, None)] {
            checkpoint.set("t", PartitionIndex(index), Offset(50));
            checkpoint.set_offloaded_start("t", PartitionIndex(index), LogStart { offset: Offset(7), generation });
        }
        assert!(checkpoint.encode().starts_with("0\n5\nt 0 50\nt 1 50\nt@2 0 7\nt@ 1 7\n"));
        assert_eq!(Checkpoint::parse(&checkpoint.encode()).as_ref(), Ok(&checkpoint));

        let mut copy = Checkpoint::default();
        copy.copy_from(&checkpoint, "t", PartitionIndex(0));
        assert!(copy.encode().starts_with("0\n3\nt 0 50\nt@2 0 7\n"));
    }

    #[test]
    fn parse_rejects_file_when_any_bit_is_flipped_or_its_tail_is_lost() {
        let mut checkpoint = Checkpoint::default();
        checkpoint.set("t", PartitionIndex(0), Offset(100));
        let text = checkpoint.encode();
        for bit in 0..text.len() * 8 {
            let mut bytes = text.clone().into_bytes();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert!(Checkpoint::parse(&String::from_utf8_lossy(&bytes)).is_err(), "bit {bit}");
        }
        assert!((1..text.len()).all(|length| Checkpoint::parse(&text[..length]).is_err()));
    }

    #[test]
    fn parse_rejects_malformed_file_with_valid_checksum() {
        for text in ["1\n1\n", "0\n2\nt1 1\n", "0\n2\nt1 1 2 3\n"] {
            assert!(Checkpoint::parse(&format!("{text}{}", checksum_entry(text))).is_err(), "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn checkpoint_round_trips(entries in proptest::collection::btree_map(("[a-z._-]{1,9}", 0..20i32), any::<i64>(), 0..20)) {
            let mut checkpoint = Checkpoint::default();
            for ((topic, partition), offset) in &entries {
                checkpoint.set(topic, PartitionIndex(*partition), Offset(*offset));
            }
            prop_assert_eq!(Checkpoint::parse(&checkpoint.encode()), Ok(checkpoint));
        }
    }
}
