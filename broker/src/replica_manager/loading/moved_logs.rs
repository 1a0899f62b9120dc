//! Logs that an operator has moved to another log directory while the broker was stopped.
//!
//! A log's recovery point, log start offset, high watermark and cleaner offset are in files at the root of its log
//! directory, so `mv` leaves them behind. Kafka's runbooks therefore edit those files. Here the entries follow the log
//! by themselves: deleted records stay deleted, and the replica keeps the proof of its clean shutdown.
//!
//! Entries are keyed by name, and the log start offset of an earlier topic would delete records. So only those of a
//! clean shutdown follow, and only to a log that has the producer snapshot which that shutdown wrote.
//! Any other moved log is recovered without a recovery point. It must not pass for a new log, in which all damage
//! counts as a torn write.

use super::OpenedDirectory;
use crate::replica_manager::{Checkpoints, LogDirectory, checkpoints::replace};
use protocol::ids::{Offset, PartitionIndex};
use storage::{LogError, checkpoint, directory};

/// Copies the checkpoint entries of each moved log to its new log directory, and notes the move in the old one.
pub(super) async fn carry_checkpoints(opened: &mut [OpenedDirectory]) {
    let count = opened.len();
    for source in 0..count {
        for target in (0..count).filter(|target| *target != source) {
            let moved = find_moved(&opened[source], &opened[target].directory).await;
            if moved.is_empty() {
                continue;
            }
            let from = &opened[source].directory;
            let to = &opened[target].directory;
            if let Err(error) = copy_entries(&moved, from, to).await {
                tracing::warn!(directory = %to.disk.root(), %error, "failed to checkpoint moved logs");
                continue;
            }
            tracing::info!(logs = moved.len(), from = %from.disk.root(), to = %to.disk.root(), "broker found moved logs");
            opened[source].moved_away.extend(moved);
        }
    }
}

/// Notes each log whose recovery point is still only in the log directory that it has left.
pub(super) async fn note_moves_without_checkpoints(opened: &mut [OpenedDirectory]) {
    let count = opened.len();
    for source in 0..count {
        for target in (0..count).filter(|target| *target != source) {
            let unlisted = find_unlisted(&opened[source].directory, &opened[target].directory).await;
            for name in unlisted {
                tracing::warn!(
                    directory = %name,
                    "log was moved without a clean shutdown: recovering all of it; deleted records may return"
                );
                opened[target].moved_without_checkpoints.insert(name);
            }
        }
    }
}

/// Returns the names of the logs that only `source` lists, and only `target` has.
async fn find_unlisted(source: &LogDirectory, target: &LogDirectory) -> Vec<String> {
    let old = source.checkpoints.lock().await;
    let new = target.checkpoints.lock().await;
    let mut unlisted = Vec::new();
    for (topic, partition, _) in old.recovery_points.iter().filter(|(_, _, point)| *point > Offset::ZERO) {
        let name = format!("{topic}-{partition}");
        if new.recovery_points.get(topic, partition).is_some() || source.disk.exists(&name) {
            continue;
        }
        // The log of a later topic with the same name is new indeed.
        let topic_id = old.topic_ids.get(&name).copied();
        if topic_id.is_some() && topic_id == directory::read_topic_id(&target.disk, &name) {
            unlisted.push(name);
        }
    }
    unlisted
}

/// Returns the logs that were in `source` at its clean shutdown, and are now in `target` instead.
async fn find_moved(source: &OpenedDirectory, target: &LogDirectory) -> Vec<(String, PartitionIndex)> {
    let Some(ends) = source.shutdown.as_ref().and_then(|shutdown| shutdown.recovery_points.as_ref()) else {
        return Vec::new();
    };
    let known = target.checkpoints.lock().await;
    let mut moved = Vec::new();
    for (topic, partition, end) in ends.iter().filter(|(_, _, end)| *end > Offset::ZERO) {
        let name = format!("{topic}-{partition}");
        let has_other_log = known.recovery_points.get(topic, partition).is_some_and(|point| point != end);
        if has_other_log || source.directory.disk.exists(&name) {
            continue;
        }
        if !directory::needs_recovery(&target.disk, &name, end) {
            moved.push((topic.to_owned(), partition));
        }
    }
    moved
}

async fn copy_entries(
    logs: &[(String, PartitionIndex)],
    source: &LogDirectory,
    target: &LogDirectory,
) -> Result<(), LogError> {
    let old = source.checkpoints.lock().await;
    let mut new = target.checkpoints.lock().await;
    for (topic, partition) in logs {
        let name = format!("{topic}-{partition}");
        if let Some(topic_id) = old.topic_ids.get(&name).copied() {
            directory::restore_topic_id(&target.disk, &name, topic_id).await?;
        }
    }
    let Checkpoints { high_watermarks, recovery_points, log_starts, first_dirty_offsets, unopened, .. } = &mut *new;
    let files = [
        (&old.log_starts, log_starts, checkpoint::LOG_START),
        (&old.high_watermarks, high_watermarks, checkpoint::HIGH_WATERMARK),
        (&old.first_dirty_offsets, first_dirty_offsets, checkpoint::CLEANER),
        (&old.recovery_points, recovery_points, checkpoint::RECOVERY_POINT),
    ];
    for (left_behind, current, name) in files {
        let mut next = current.clone();
        for (topic, partition) in logs {
            if current.get(topic, *partition).is_none() {
                next.copy_from(left_behind, topic, *partition);
            }
        }
        replace(target, (current, unopened), next, name).await?;
    }
    Ok(())
}
