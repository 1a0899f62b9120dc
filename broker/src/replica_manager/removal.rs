//! Replica removal: deletes the logs that this broker no longer needs, or quarantines them as `-stray`.
//!
//! A replica that leaves the assignment quarantines its whole log if an unclean leader election may have passed
//! its records over.
//!
//! The log of a replica whose lock is lost stays where it is. The next start quarantines it.

use super::{FetcherCommand, HostedPartition, ReplicaManager};
use crate::event::ReplicaEvent;
use crate::partition::Partition;
use metadata::image::Image;
use protocol::ids::{Offset, PartitionIndex, TopicPartition};
use runtime::disk::{Disk, DiskWork, Stalled};
use runtime::{mutant, observe, reachable, task, time};
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use storage::event::LogEvent;
use storage::{Log, StrayKind, directory};

impl ReplicaManager {
    /// Removes a replica that the metadata no longer assigns to this broker. Its directory is renamed immediately, to
    /// free the name, and deleted later. After an unclean leader election the log is quarantined instead if it may hold
    /// acknowledged records that no other replica has.
    #[mutant("truncates-without-copy", may_have_last_copy => false)]
    pub(super) fn remove(self: &Arc<Self>, image: &Image, tp: TopicPartition) {
        let removed = {
            let mut replicas = self.replicas.lock();
            replicas.without_log.remove(&tp);
            replicas.hosted.remove(&tp)
        };
        let Some(HostedPartition::Online(partition)) = removed else { return };
        partition.changes().on_added_or_removed();
        self.stop_copying(tp);
        let Ok(is_passed_over) = partition.lock().map(|replica| replica.predates_unclean_election()) else { return };
        let may_have_last_copy = image.partition(tp).is_some() && is_passed_over;
        if may_have_last_copy {
            reachable!("a replica that is removed after an unclean election is quarantined");
            tracing::warn!(
                partition = %tp, topic = %partition.topic(),
                "removing replica and quarantining its log as stray: the partition has had an unclean leader election"
            );
            self.quarantine_replica(&partition);
        } else {
            tracing::info!(partition = %tp, topic = %partition.topic(), "removing replica");
            self.delete(&partition);
        }
    }

    /// Stops serving a replica and quarantines its log.
    fn quarantine_replica(self: &Arc<Self>, partition: &Partition) {
        if self.abandon(partition).is_err() {
            return;
        }
        self.quarantine(partition.directory(), &partition.directory_name(), StrayKind::OnlyCopy);
        observe_quarantine(partition.id());
    }

    fn stop_copying(&self, tp: TopicPartition) {
        self.moves.lock().in_progress.remove(&tp);
        self.send_to_fetchers(FetcherCommand::Stop { partition: tp });
    }

    /// Quarantines the logs of a directory that failed to open and that the metadata no longer assigns to this broker.
    pub(super) async fn quarantine_unassigned(&self, number: usize) {
        let directory = &self.directories[number];
        let mut checkpoints = directory.checkpoints.lock().await;
        if checkpoints.unopened.is_empty() || directory.has_failed() || !self.replicas.lock().is_active {
            return;
        }
        let image = self.context.image.get();
        let local = self.context.local;
        let is_assigned = |topic: &str, partition: PartitionIndex| {
            let state = image.topic_by_name(topic).and_then(|topic| topic.partition(partition));
            state.is_some_and(|state| state.replicas.contains(&local))
        };
        checkpoints.unopened.retain(|(topic, partition)| {
            let name = Log::directory_name(topic, *partition);
            // The log of a new topic may be about to take this directory name.
            if is_assigned(topic, *partition) || !self.replicas.lock().reserve_name(&name, self.ignores_case()) {
                return true;
            }
            if !self.is_in_use(&name) && directory::has_log(&directory.disk, &name) {
                tracing::warn!(
                    directory = name,
                    "quarantining log as stray: it failed to open and is not assigned to this broker"
                );
                let topic_id = directory::read_topic_id(&directory.disk, &name);
                self.quarantine(number, &name, self.kind_of_unopened_log(number, &name));
                if let Some(topic_id) = topic_id {
                    observe_quarantine(TopicPartition { topic_id, partition: *partition });
                }
            }
            self.replicas.lock().creating.remove(&name);
            false
        });
    }

    /// Renames a log's directory to a `-stray` name, under which the broker never uses it again.
    pub(super) fn quarantine(&self, number: usize, name: &str, kind: StrayKind) {
        let disk = self.directories[number].disk.clone();
        let stray = directory::stray_name(name, kind);
        // `NotFound` means that an operator has removed the directory.
        if let Err(error) = disk.rename_away(name, &stray)
            && error.kind() != ErrorKind::NotFound
        {
            tracing::error!(directory = name, %error, "failed to quarantine log as stray");
            self.fail_directory(number);
            return;
        }
        self.directories[number].count_stray(kind);
        task::spawn("quarantine-sync", async move {
            if let Err(error) = disk.sync_directory("").await {
                tracing::warn!(%error, "failed to sync log directory: a power loss may restore a quarantined log");
            }
        });
    }

    /// Renames the directory of a removed replica, and deletes it after `file.delete.delay.ms` so that in-flight
    /// fetches can still read its files.
    pub(super) fn delete(self: &Arc<Self>, partition: &Arc<Partition>) {
        if self.abandon(partition).is_err() {
            return;
        }
        let Ok(replica) = partition.lock() else { return };
        let delay = replica.file_delete_delay();
        let renamed = replica.log().mark_deleted();
        drop(replica);
        match renamed {
            Ok(renamed) => self.remove_later(partition.directory(), renamed, delay),
            Err(error) => {
                partition.on_failure(&error);
                self.fail_directory(partition.directory());
            }
        }
    }

    /// Stops a replica and its writes. Reserves its directory name until those in flight have finished, so that no new
    /// log takes it.
    fn abandon(self: &Arc<Self>, partition: &Partition) -> Result<(), Stalled> {
        let mut replica = partition.lock()?;
        replica.abandon();
        let pending_writes = replica.log().wait_for_tasks();
        drop(replica);

        let name = partition.directory_name();
        let partitions = self.clone();
        if let Some(ended) = pending_writes
            && self.replicas.lock().creating.insert(name.clone())
        {
            task::spawn("replica-removal", async move {
                ended.await;
                partitions.replicas.lock().creating.remove(&name);
            });
        }
        Ok(())
    }

    /// Like [`Self::delete`], for a log that no longer belongs to a replica.
    pub(super) fn delete_log(&self, number: usize, log: &Log) {
        let delay = Duration::from_millis(log.config().file_delete_delay_ms);
        match log.mark_deleted() {
            Ok(renamed) => self.remove_later(number, renamed, delay),
            Err(error) => {
                tracing::error!(directory = log.directory(), %error, "failed to delete log");
                self.fail_directory(number);
            }
        }
    }

    #[mutant("deleted-log-stays", delay => 1_000 * delay)]
    pub(super) fn remove_later(&self, number: usize, renamed: String, delay: Duration) {
        let disk = self.directories[number].disk.clone();
        task::spawn("log-deletion", async move {
            if let Err(error) = disk.sync_directory("").await {
                tracing::warn!(%error, "failed to sync log directory: a power loss may restore a deleted log");
            }
            time::sleep(delay).await;
            remove_directory(&disk, renamed).await;
        });
    }
}

/// Removes the directory of a deleted log or of an unfinished future log.
pub(super) async fn remove_directory(disk: &Disk, name: String) {
    let owned = disk.clone();
    let removed = disk.blocking(DiskWork::Maintenance, move || directory::remove(&owned, &name)).await;
    if !matches!(removed, Ok(Ok(()))) {
        tracing::warn!(result = ?removed, "failed to remove the directory of a deleted log");
    }
}

/// Emits the events for the quarantine of a partition's entire log.
pub(super) fn observe_quarantine(partition: TopicPartition) {
    observe::emit(|| ReplicaEvent::Quarantined { partition, from: Offset::ZERO });
    observe::emit(|| LogEvent::Deleted { partition });
}
