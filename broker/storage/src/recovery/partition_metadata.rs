//! `partition.metadata`: the id of the topic that a partition directory belongs to.
//!
//! With a wrong id the log would pass for that of a deleted topic, and an empty one would take its place in the ISR.
//! gregor therefore adds a line with a checksum to Kafka's two, and Kafka ignores it (`PartitionMetadataReadBuffer`).

use crate::{directory, error::LogError};
use protocol::{
    ids::{TopicId, TopicPartition},
    record_batch::crc32c,
};
use runtime::{disk::Disk, mutant};

/// The name of the file.
pub(crate) const PARTITION_METADATA: &str = "partition.metadata";

fn checksum_line(topic_id: &str) -> String {
    format!("crc32c: {:08x}", crc32c(topic_id.as_bytes()))
}

/// Returns the contents of the file.
pub(super) fn encode(topic_id: TopicId) -> String {
    let topic_id = topic_id.to_string();
    format!("version: 0\ntopic_id: {topic_id}\n{}", checksum_line(&topic_id))
}

/// Durably writes the directory's `partition.metadata`.
pub(crate) async fn write_partition_metadata(
    disk: &Disk,
    directory: &str,
    partition: TopicPartition,
) -> Result<(), LogError> {
    let contents = encode(partition.topic_id);
    let path = format!("{directory}/{PARTITION_METADATA}");
    disk.write_atomically(&path, contents.as_bytes()).await.map_err(|error| LogError::io("write", path, error))
}

/// Implements [`directory::restore_topic_id`].
pub(crate) async fn restore_partition_metadata(
    disk: &Disk,
    directory: &str,
    topic_id: TopicId,
) -> Result<(), LogError> {
    let Some((_, partition)) = directory::parse_name(directory) else { return Ok(()) };
    if disk.exists(&format!("{directory}/{PARTITION_METADATA}")) || !disk.exists(directory) {
        return Ok(());
    }
    let files = disk.list(directory).map_err(|error| LogError::io("list", directory, error))?;
    let has_segment = files.iter().any(|file| file.name.strip_suffix(".log").and_then(super::parse_offset).is_some());
    // `exists` also answers no after an I/O error.
    if !has_segment || files.iter().any(|file| file.name == PARTITION_METADATA) {
        return Ok(());
    }
    tracing::warn!(directory, %topic_id, "restoring missing partition.metadata");
    write_partition_metadata(disk, directory, TopicPartition { topic_id, partition }).await
}

/// Reads the topic id from `partition.metadata`, and the partition index from the directory name.
#[mutant("topic-id-lost-on-restart", topic_id => TopicId::ZERO)]
pub(crate) fn read_partition_metadata(disk: &Disk, directory: &str) -> Result<TopicPartition, LogError> {
    let path = format!("{directory}/{PARTITION_METADATA}");
    let bytes = disk.read(&path).map_err(|error| LogError::io("read", &path, error))?;
    let text = String::from_utf8_lossy(&bytes);
    let malformed = |reason: &str| LogError::Malformed { path: path.clone(), reason: reason.to_owned() };

    let topic_id = parse_topic_id(&text).map_err(malformed)?;
    let Some((_, partition)) = directory::parse_name(directory) else {
        return Err(malformed("the directory name must be <topic>-<partition>"));
    };
    Ok(TopicPartition { topic_id, partition })
}

/// Returns the topic id in the text of `partition.metadata`, or what is wrong with the text.
fn parse_topic_id(text: &str) -> Result<TopicId, &'static str> {
    let mut lines = text.lines();
    if lines.next() != Some("version: 0") {
        return Err("the first line must be version: 0");
    }

    let id_line = lines.next().unwrap_or_default();
    let topic_id = id_line.strip_prefix("topic_id: ").ok_or("topic_id is missing")?;
    if let Some(checksum) = lines.next()
        && checksum != checksum_line(topic_id)
    {
        return Err("the checksum does not match; write the topic's id, and delete the last line");
    }
    TopicId::parse(topic_id).ok_or("topic_id is not a valid id")
}

/// Returns whether Apache Kafka created the directory, whose `partition.metadata` then has no checksum.
pub(super) fn is_from_kafka(disk: &Disk, directory: &str) -> bool {
    disk.read(&format!("{directory}/{PARTITION_METADATA}"))
        .is_ok_and(|bytes| String::from_utf8_lossy(&bytes).lines().count() == 2)
}
