//! Whether a log that the broker finds at its start, and quarantines, may be the only copy of acknowledged records. Only
//! then do the metric and `gregor doctor` report it.
//!
//! Usually the broker has merely missed the deletion of the topic, or a reassignment. It can be sure of that if:
//!
//! - The metadata continues that under which the log was written. A restored backup may never have had the topic.
//! - The broker has put the log there itself, and not an operator.
//! - No unclean election may have passed the log over.

use super::topic_ids::TopicIds;
use super::{LogDirectory, ReplicaManager};
use crate::failure::METADATA_CHECKPOINT;
use crate::partition::Partition;
use collections::SortedSet;
use metadata::image::Image;
use protocol::internal::{MetadataCheckpoint, MetadataPosition};
use runtime::disk::Disk;
use std::sync::atomic::Ordering;
use storage::{StrayKind, directory};

/// What a log directory said about its logs when the broker started. The broker soon overwrites those files.
pub(super) struct LogOrigins {
    /// The metadata position under which the logs were written, if it is known.
    position: Option<MetadataPosition>,
    /// The names of all logs at the last shutdown, if that was clean.
    names: Option<SortedSet<String>>,
}

impl LogOrigins {
    /// Reads the metadata checkpoint. `at_shutdown` is the topic id checkpoint, which is complete only after a clean one.
    pub(super) fn read(disk: &Disk, at_shutdown: Option<&TopicIds>) -> Self {
        let checkpoint = disk.read(METADATA_CHECKPOINT).ok().and_then(|bytes| MetadataCheckpoint::decode(&bytes));
        Self {
            position: checkpoint.map(|checkpoint| checkpoint.position),
            names: at_shutdown.map(|topic_ids| topic_ids.keys().cloned().collect()),
        }
    }

    /// Returns whether the history of `image` has assigned the log with this name to the broker.
    fn was_assigned(&self, name: &str, image: &Image) -> bool {
        let is_continued = self.position.is_some_and(|position| image.history().contains(position));
        is_continued && self.names.as_ref().is_none_or(|names| names.contains(name))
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
        self.kind_of_log(partition.directory(), &partition.directory_name(), is_passed_over)
    }

    /// Returns the kind of a log that the broker has not opened, and that is unassigned or has a leader elsewhere. Its
    /// leader epochs are unknown, so any unclean election counts.
    pub(super) fn kind_of_unopened_log(&self, dir_index: usize, name: &str) -> StrayKind {
        let image = self.context.image.get();
        let state = directory::parse_name(name).and_then(|(topic, index)| image.topic_by_name(topic)?.partition(index));
        self.kind_of_log(dir_index, name, state.is_some_and(|state| state.unclean_epoch.is_some()))
    }

    fn kind_of_log(&self, dir_index: usize, name: &str, is_passed_over: bool) -> StrayKind {
        let was_assigned = self.directories[dir_index].origins.was_assigned(name, &self.context.image.get());
        if was_assigned && !is_passed_over { StrayKind::Leftover } else { StrayKind::OnlyCopy }
    }
}
