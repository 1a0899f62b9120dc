//! Whether a log that the broker finds at its start, and quarantines, may be the only copy of acknowledged records. Only
//! then do the metric and `gregor doctor` report it.
//!
//! Usually the broker has merely missed the deletion of the topic, or a reassignment. It can be sure of that if:
//!
//! - The metadata continues that under which the log was written. A restored backup may never have had the topic.
//! - The broker has put the log there itself, and not an operator: its topic id checkpoint has the log.
//! - No unclean election may have passed the log over.

use super::topic_ids::TopicIds;
use super::{LogDirectory, ReplicaManager};
use crate::failure::METADATA_CHECKPOINT;
use crate::partition::Partition;
use metadata::image::Image;
use protocol::ids::TopicId;
use protocol::internal::{MetadataCheckpoint, MetadataPosition};
use runtime::disk::Disk;
use std::sync::atomic::Ordering;
use storage::{StrayKind, directory};

/// What a log directory said about its logs when the broker started. The broker soon overwrites those files.
pub(super) struct LogOrigins {
    /// The metadata position under which the logs were written, if it is known.
    position: Option<MetadataPosition>,
    /// The logs that the broker had. After a crash, those of its last second may be missing.
    topic_ids: TopicIds,
}

impl LogOrigins {
    /// Reads the metadata checkpoint. `topic_ids` is the topic id checkpoint.
    pub(super) fn read(disk: &Disk, topic_ids: TopicIds) -> Self {
        let checkpoint = disk.read(METADATA_CHECKPOINT).ok().and_then(|bytes| MetadataCheckpoint::decode(&bytes));
        Self { position: checkpoint.map(|checkpoint| checkpoint.position), topic_ids }
    }

    /// Returns whether the history of `image` has assigned the log with this name to the broker. `topic_id` is the one
    /// in the log's own directory, if that is readable.
    fn was_assigned(&self, name: &str, topic_id: Option<TopicId>, image: &Image) -> bool {
        let is_continued = self.position.is_some_and(|position| image.history().contains(position));
        let is_own = self.topic_ids.get(name).is_some_and(|known| topic_id.is_none_or(|found| found == *known));
        is_continued && is_own
    }
}

impl LogDirectory {
    /// Counts newly quarantined data, if it may be the only copy.
    pub(super) fn count_stray(&self, kind: StrayKind) {
        if kind == StrayKind::OnlyCopy {
            self.strays.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl ReplicaManager {
    /// Returns the kind of an open log that the metadata does not assign to this broker.
    pub(super) fn kind_of_unassigned_log(&self, partition: &Partition) -> StrayKind {
        let unclean_epoch = self.context.unclean_epoch(partition.id());
        let Ok(replica) = partition.lock() else { return StrayKind::OnlyCopy };
        if replica.log().size() == 0 {
            return StrayKind::Leftover;
        }
        let is_passed_over = replica.log().latest_epoch() < unclean_epoch;
        drop(replica);
        let topic_id = Some(partition.id().topic_id);
        self.kind_of_log(partition.directory(), &partition.directory_name(), topic_id, is_passed_over)
    }

    /// Returns the kind of a log that the broker has not opened, and that is unassigned or has a leader elsewhere. Its
    /// leader epochs are unknown, so any unclean election counts.
    pub(super) fn kind_of_unopened_log(&self, dir_index: usize, name: &str) -> StrayKind {
        let image = self.context.image.get();
        let state = directory::parse_name(name).and_then(|(topic, index)| image.topic_by_name(topic)?.partition(index));
        let topic_id = directory::read_topic_id(&self.directories[dir_index].disk, name);
        self.kind_of_log(dir_index, name, topic_id, state.is_some_and(|state| state.unclean_epoch.is_some()))
    }

    fn kind_of_log(&self, dir_index: usize, name: &str, topic_id: Option<TopicId>, is_passed_over: bool) -> StrayKind {
        let was_assigned = self.directories[dir_index].origins.was_assigned(name, topic_id, &self.context.image.get());
        if was_assigned && !is_passed_over { StrayKind::Leftover } else { StrayKind::OnlyCopy }
    }
}
