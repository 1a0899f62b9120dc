//! The topic id checkpoint: a second copy of each log's topic id, at the root of its log directory.
//!
//! Operators delete `partition.metadata`, on purpose or as the oldest file of its directory. Kafka then gives the log the
//! id of whichever topic has its name (`UnifiedLog.assignTopicId`), and so serves a deleted topic's records if the name
//! was reused while the broker was down. This copy has the id under which the records were written. It is also available
//! before the metadata, so the log opens with all others and keeps the proof of its clean shutdown.
//!
//! An entry is added in the background, and is durably removed before another log takes its name. The only replica of a
//! partition waits for its entry, because nothing else would show after a crash that its log has existed.

use super::{Checkpoints, ReplicaManager};
use crate::partition::Partition;
use collections::SortedMap;
use protocol::ids::{Offset, TopicId, TopicPartition};
use protocol::record_batch::crc32c;
use runtime::disk::Disk;
use std::io::ErrorKind;
use storage::{Log, LogError, directory};

/// The name of the file, which has a line `<topic>-<partition> <topic id> <CRC-32C of both>` for each log.
const TOPIC_ID_CHECKPOINT: &str = "topic-id-checkpoint";

/// Topic ids by the name of the partition directory.
pub(super) type TopicIds = SortedMap<String, TopicId>;

fn encode_line(name: &str, topic_id: TopicId) -> String {
    let entry = format!("{name} {topic_id}");
    format!("{entry} {:08x}\n", crc32c(entry.as_bytes()))
}

fn parse_line(line: &str) -> Option<(String, TopicId)> {
    let mut words = line.split(' ');
    let name = words.next()?;
    let topic_id = TopicId::parse(words.next()?)?;
    (line == encode_line(name, topic_id)).then(|| (name.to_owned(), topic_id))
}

/// Reads the intact entries of a log directory's checkpoint.
pub(super) fn read(disk: &Disk) -> Result<TopicIds, LogError> {
    match disk.read(TOPIC_ID_CHECKPOINT) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).split_inclusive('\n').filter_map(parse_line).collect()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(TopicIds::new()),
        Err(error) => Err(LogError::io("read", TOPIC_ID_CHECKPOINT, error)),
    }
}

/// Writes each missing `partition.metadata` of a log directory again. Fails only if the disk does.
pub(super) async fn restore(disk: &Disk, topic_ids: &TopicIds) -> Result<(), LogError> {
    for (name, topic_id) in topic_ids {
        match directory::restore_topic_id(disk, name, *topic_id).await {
            Ok(()) => {}
            Err(error) if error.is_disk_failure() => return Err(error),
            Err(error) => tracing::error!(directory = %name, %error, "failed to restore partition.metadata"),
        }
    }
    Ok(())
}

impl Checkpoints {
    /// Returns the start of a log that the directory had, and that the broker did not open. Returns zero for a log whose
    /// first records are offloaded, because its manifest has the start.
    pub(super) fn start_of_removed_log(&self, topic: &str, tp: TopicPartition) -> Option<Offset> {
        let had_log = self.topic_ids.get(&Log::directory_name(topic, tp.partition)) == Some(&tp.topic_id);
        let is_offloaded = self.log_starts.offloaded_start(topic, tp.partition).is_some();
        had_log.then(|| self.log_starts.get(topic, tp.partition).filter(|_| !is_offloaded).unwrap_or_default())
    }

    /// Returns whether the topic id of a replica is checkpointed.
    pub(super) fn has_topic_id(&self, partition: &Partition) -> bool {
        self.topic_ids.get(&partition.directory_name()) == Some(&partition.id().topic_id)
    }
}

impl ReplicaManager {
    /// Checkpoints the topic ids of a log directory. A write error other than a full disk fails the directory.
    pub(super) async fn checkpoint_topic_ids(&self, dir_index: usize) {
        let directory = &self.directories[dir_index];
        let mut current = directory.checkpoints.lock().await;
        if directory.has_failed() {
            return;
        }
        let written = self.write_topic_ids(dir_index, &mut current).await;
        drop(current);
        self.fail_on_error(dir_index, written);
    }

    /// Checkpoints the topic id of a log that is not a replica yet. Concurrent calls share a write.
    pub(super) async fn checkpoint_new_log(&self, dir_index: usize, name: &str, topic_id: TopicId) {
        self.replicas.lock().created.insert(name.to_owned(), (dir_index, topic_id));
        let directory = &self.directories[dir_index];
        let mut current = directory.checkpoints.lock().await;
        if directory.has_failed() || current.topic_ids.get(name) == Some(&topic_id) {
            return;
        }
        let written = self.write_topic_ids(dir_index, &mut current).await;
        drop(current);
        self.fail_on_error(dir_index, written);
    }

    /// Rewrites the checkpoint if the logs have changed, retaining the entries of those that could not be opened.
    pub(super) async fn write_topic_ids(&self, dir_index: usize, current: &mut Checkpoints) -> Result<(), LogError> {
        runtime::task::before_long_step();
        let mut next = TopicIds::new();
        for (topic, partition) in &current.unopened {
            let name = Log::directory_name(topic, *partition);
            if let Some(topic_id) = current.topic_ids.get(&name).copied() {
                next.insert(name, topic_id);
            }
        }
        // A log leaves `created` only after it has become a replica, so this order misses none.
        for (name, (_, topic_id)) in self.replicas.lock().created.iter().filter(|(_, (dir, _))| *dir == dir_index) {
            next.insert(name.clone(), *topic_id);
        }
        for partition in self.replicas_in(dir_index) {
            next.insert(partition.directory_name(), partition.id().topic_id);
        }
        if next == current.topic_ids {
            return Ok(());
        }
        let text: String = next.iter().map(|(name, topic_id)| encode_line(name, *topic_id)).collect();
        let written = self.directories[dir_index].disk.write_atomically(TOPIC_ID_CHECKPOINT, text.as_bytes()).await;
        written.map_err(|error| LogError::io("write", TOPIC_ID_CHECKPOINT, error))?;
        current.topic_ids = next;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_is_ignored_when_any_bit_is_flipped() {
        let topic_id = TopicId(uuid::Uuid::from_u128(7));
        let line = encode_line("orders-0", topic_id);
        assert_eq!(parse_line(&line), Some(("orders-0".to_owned(), topic_id)));
        for bit in 0..line.len() * 8 {
            let mut bytes = line.clone().into_bytes();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(parse_line(&String::from_utf8_lossy(&bytes)), None, "bit {bit}");
        }
    }
}
