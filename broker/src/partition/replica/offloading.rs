//! The task with which a leader copies its segments to the object store and deletes objects, for one leader epoch.
//!
//! It is the only writer of the partition's folder, and sends one request at a time. A round has these steps:
//!
//! 1. Claim the manifest: read it, compare it with this leader's log, and write it with this leader epoch.
//! 2. Now and then, list the folder to find orphans and missing objects.
//! 3. Upload the records of missing objects and the segments that are due, under new names.
//! 4. Write the manifest, if it has new objects or the log start offset has moved.
//! 5. Delete the objects that it no longer lists.
//!
//! The task may end after any request, and that request may arrive much later. It does no harm then: an object that
//! nothing lists is an orphan, no name is used again after its deletion, and a manifest fails its condition.
//!
//! The first step is repeated only after a write of the manifest has failed. That tells whether the write took effect,
//! and keeps it from doing so later. [`claiming`] has that step.

mod claiming;
mod restoring;

use super::{Partition, Replica};
use crate::partition::remote_session::RemoteSessionId;
use crate::remote_storage::{RemoteError, RemoteStorage, ownership};
use metadata::config::tiering::{self, RestoreSource, TopicFolder};
use protocol::error_code::ErrorCode;
use protocol::ids::{Offset, TermId};
use runtime::disk::{self, DiskWork};
use runtime::objects::{ObjectVersion, PutCondition};
use runtime::sync::{LockGuard, Notify, Shutdown};
use runtime::time::{self, Instant};
use runtime::{buggify, mutant, rand, sometimes, task};
use std::{ops::Range, sync::Arc, time::Duration};
use storage::remote::{
    LocalSegment, MANIFEST_NAME, Manifest, ManifestTopic, ObjectBuilder, ObjectId, RemoteObject, RemoteTier,
};
use storage::{AbortedTransaction, LogError};

/// An object is built in memory and sent with one request, so a large segment becomes several objects.
const OBJECT_BYTES_MAX: usize = 32 << 20;
/// A block fills a consumer's default `max.partition.fetch.bytes`.
const BLOCK_BYTES_MAX: u64 = 1 << 20;
/// The limits of one round, after which other partitions and the other steps get their turn.
const ROUND_UPLOADS_MAX: usize = 32;
const ROUND_UPLOAD_TIME_MAX: Duration = Duration::from_secs(30);
const ROUND_DELETIONS_MAX: usize = 64;
/// The pause after a failed round doubles from here up to the task interval.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// A waiting request shortens that pause to this.
const URGENT_BACKOFF_MAX: Duration = Duration::from_secs(1);
/// The pause between two listings doubles up to this. A former leader's upload can arrive at any time.
const LISTING_PAUSE_MAX: Duration = Duration::from_secs(6 * 3_600);

#[derive(Debug, thiserror::Error)]
enum OffloadError {
    #[error(transparent)]
    Remote(#[from] RemoteError),
    #[error(
        "the manifest in {0} belongs to a later leader, to another copy of the cluster, or to a restored topic: if you \
         have restored a backup and no other copy of the cluster runs, run `gregor cluster take-store`"
    )]
    Fenced(Arc<str>),
    #[error(
        "{0} has no manifest, and the partition waits for it: if you have moved the store, copy it again; otherwise \
         put the manifest back, or disable tiered storage for the topic"
    )]
    MissingManifest(Arc<str>),
    #[error(
        "from offset {from} on, the manifest in {folder} has other records than the leader, so nothing is copied or \
         deleted: check remote.log.storage.url, or run `gregor cluster take-store`, after which the store's records \
         count, and the leader quarantines its own"
    )]
    Diverged { folder: Arc<str>, from: Offset },
    #[error(
        "the object store has lost {key}: if you have moved the store, copy it again; otherwise put the object back, \
         or give up the records below {end} with `gregor topic delete-records`"
    )]
    MissingObject { key: String, end: Offset },
    #[error("the partition waits until its leader can quarantine the records that differ from the object store: {0}")]
    Quarantine(LogError),
    #[error("the local log is damaged or unavailable")]
    LocalLog,
    /// Nothing is wrong: the leadership, the topic or the log has changed during the round.
    #[error("the round was interrupted")]
    Interrupted,
}

/// What the metadata says about the partition's place in the store.
struct Placement {
    folder: Arc<str>,
    quorum_id: TermId,
    topic: ManifestTopic,
    /// `None` unless this partition was restored.
    source: Option<RestoreSource>,
}

struct Offloader {
    partition: Arc<Partition>,
    remote: Arc<RemoteStorage>,
    session: RemoteSessionId,
    wake: Arc<Notify>,
    /// The version of the manifest that the replica has, unless a later write may have taken effect.
    claim: Option<ObjectVersion>,
    /// Objects that no manifest will list again.
    garbage: Vec<ObjectId>,
    next_listing: Instant,
    listing_pause: Duration,
    /// Whether this round has done work and may have left more.
    is_busy: bool,
}

impl Partition {
    pub(super) fn start_offloading(self: Arc<Self>, session: RemoteSessionId, wake: Arc<Notify>, stop: Shutdown) {
        let offloader = Offloader {
            remote: self.context.remote.clone(),
            partition: self,
            session,
            wake,
            claim: None,
            garbage: Vec::new(),
            next_listing: time::now(),
            listing_pause: Duration::ZERO,
            is_busy: false,
        };
        task::spawn_critical("remote-log-manager", async move {
            stop.unless_requested(offloader.run()).await;
        });
    }
}

impl Offloader {
    async fn run(mut self) {
        let interval = self.remote.task_interval();
        let mut backoff = Duration::ZERO;
        loop {
            self.is_busy = false;
            // Boxed, so that an idle partition does not hold the memory of a round.
            let failure = Box::pin(self.round()).await.err();
            self.report(failure.as_ref());
            if failure.is_none() || self.is_busy {
                backoff = Duration::ZERO;
            } else {
                backoff = (backoff * 2).max(BACKOFF_MIN).min(interval);
                time::sleep(backoff.min(URGENT_BACKOFF_MAX)).await;
            }

            if !self.is_busy {
                let pause = if failure.is_none() { interval } else { backoff.saturating_sub(URGENT_BACKOFF_MAX) };
                let _ = time::timeout(pause, self.wake.notified()).await;
            }
        }
    }

    async fn round(&mut self) -> Result<(), OffloadError> {
        let placement = self.placement().ok_or(OffloadError::Interrupted)?;
        if !ownership::is_owner(&self.remote, &self.partition.context.image) || self.lock()?.check_no_gap().is_err() {
            self.claim = None;
        }
        if self.claim.is_none() {
            let claimed = self.claim_manifest(&placement).await;
            if let Err(OffloadError::Remote(_)) = &claimed {
                self.lock()?.on_store_unreadable();
            }
            claimed?;
        }
        // A DeleteRecords request may be waiting.
        self.commit(&placement, &[]).await?;
        let listed = self.list_if_due(&placement).await;
        if self.claim.is_none() {
            return listed;
        }
        // In each round, because the election may not have finished yet, and the controller may reject the report.
        self.lock()?.report_recovery();

        let mut uploaded = Vec::new();
        let copied = self.copy_due_segments(&placement, &mut uploaded).await;
        if copied.is_err() {
            self.list_again_soon();
        }
        self.commit(&placement, &uploaded).await?;
        self.is_busy |= !uploaded.is_empty();

        // A store that is full accepts no upload until objects are deleted.
        let deleted = self.delete_garbage(&placement).await;
        copied.and(listed).and(deleted)?;
        self.check_no_object_is_missing(&placement)
    }

    /// Locks the replica if this task's session still lasts. Until then its log has only grown at the end.
    fn lock(&self) -> Result<LockGuard<'_, Replica>, OffloadError> {
        let replica = self.partition.lock_unless_stalled().map_err(|_| OffloadError::LocalLog)?;
        let is_current = replica.remote.as_ref().is_some_and(|session| session.id == self.session);
        if is_current { Ok(replica) } else { Err(OffloadError::Interrupted) }
    }

    fn tier(&self) -> Result<RemoteTier, OffloadError> {
        self.lock()?.tier().cloned().ok_or(OffloadError::Interrupted)
    }

    fn report(&self, failure: Option<&OffloadError>) {
        if matches!(failure, Some(OffloadError::Interrupted)) {
            return;
        }
        let Ok(mut replica) = self.lock() else { return };
        let Some(session) = &mut replica.remote else { return };
        let partition = self.partition.directory_name();
        match (failure, &session.failure) {
            (Some(error), None) => tracing::warn!(partition, %error, "tiered storage fails: records stay on the disk"),
            (None, Some(_)) => tracing::info!(partition, "tiered storage works again"),
            (Some(_), Some(_)) | (None, None) => {}
        }
        session.failure = failure.map(ToString::to_string);
        session.notify_progress();
    }

    /// Returns `None` if the metadata is about to end the session.
    fn placement(&self) -> Option<Placement> {
        let context = &self.partition.context;
        let index = self.partition.id.partition;
        let image = context.image.get();
        let topic = image.topic(self.partition.id.topic_id)?;
        if tiering::generation(&image, &topic.name) != self.session.generation {
            return None;
        }
        Some(Placement {
            folder: format!("{}/{index}", TopicFolder::of(&image, topic)?).into(),
            quorum_id: image.quorum_id()?,
            topic: ManifestTopic {
                id: topic.id,
                name: topic.name.to_string(),
                partition_count: topic.partition_count(),
                configs: tiering::configs_to_restore(&image, &self.remote.properties, &topic.name),
            },
            source: RestoreSource::of(&image, &topic.name).filter(|source| source.has(index)),
        })
    }

    /// Writes the manifest if anything in it has changed.
    #[mutant("manifest-is-overwritten", PutCondition::Matches(version) => PutCondition::Always)]
    async fn commit(&mut self, placement: &Placement, uploaded: &[RemoteObject]) -> Result<(), OffloadError> {
        // After a failure here, a new claim finds the uploaded objects as orphans.
        let version = self.claim.take().expect("each round begins with a claim");
        let tier = self.tier()?;
        let is_written = tier.is_deleted_below(tier.log_start_offset()) && tier.manifest().topic == placement.topic;
        if uploaded.is_empty() && is_written {
            self.claim = Some(version);
            return Ok(());
        }

        let next = Manifest { topic: placement.topic.clone(), ..tier.next_manifest(uploaded) };
        let written = self.remote.write_manifest(&placement.folder, &next, PutCondition::Matches(version)).await;
        sometimes!(written.is_err(), "a write of a manifest failed");
        let version = written?;

        let kept = next.referenced();
        let known = tier.manifest().referenced().into_iter().chain(uploaded.iter().map(|object| object.id));
        self.garbage.extend(known.filter(|id| !kept.contains(id)));
        self.lock()?.on_manifest_written(Arc::new(next));
        self.claim = Some(version);
        Ok(())
    }

    /// Returns the due segments whose records are final: committed, decided by their transactions, and safe from a power loss.
    #[mutant(
        "unstable-records-are-copied",
        log.last_stable_offset(replica.state.high_watermark()) => log.log_end_offset()
    )]
    fn copyable_segments(&self) -> Result<Vec<LocalSegment>, OffloadError> {
        let mut replica = self.lock()?;
        let mut due = replica.due_segments();
        if let Some(session) = &mut replica.remote {
            session.behind_since = (!due.is_empty()).then_some(session.behind_since.unwrap_or_else(time::now));
        }

        let log = &replica.log;
        let stable = log.last_stable_offset(replica.state.high_watermark());
        due.retain(|segment| segment.end_offset <= stable.min(log.recovery_point()));
        Ok(due)
    }

    /// Returns the records of each missing object that the local log still has.
    fn replaceable_objects(&self) -> Result<Vec<LocalSegment>, OffloadError> {
        let replica = self.lock()?;
        let copies = replica.log.config().tiering.is_some_and(|tiering| tiering.copies);
        let missing = replica.tier().filter(|_| copies).map(RemoteTier::missing_objects).unwrap_or_default();
        let records = missing.into_iter().map(|(_, records)| records);
        Ok(records.filter(|records| records.start_offset >= replica.first_local_offset()).collect())
    }

    /// Adds each object to `uploaded`, so that a failure loses none before it.
    async fn copy_due_segments(
        &mut self,
        placement: &Placement,
        uploaded: &mut Vec<RemoteObject>,
    ) -> Result<(), OffloadError> {
        if self.copyable_segments()?.is_empty() && self.replaceable_objects()?.is_empty() {
            return Ok(());
        }
        let remote = self.remote.clone();
        // The operator has yet to reach a later generation, and would delete what this one has offloaded.
        remote.check_not_forgotten(&self.partition.context.image.get(), self.partition.id.topic_id)?;
        let permit = runtime::select! {
            permit = remote.uploads.acquire() => Some(permit),
            () = self.wake.notified() => None,
        };
        if permit.is_none() {
            self.is_busy = true;
            return Ok(());
        }

        if let Some(records) = self.replaceable_objects()?.first() {
            let partition = self.partition.directory_name();
            let offset = records.start_offset;
            tracing::warn!(partition, %offset, "leader copies records again: the object store has lost their object");
            uploaded.push(self.upload(placement, records, usize::MAX).await?);
            return Ok(());
        }

        let started_at = time::now();
        for mut segment in self.copyable_segments()? {
            while segment.start_offset < segment.end_offset {
                let object = self.upload(placement, &segment, OBJECT_BYTES_MAX).await?;
                segment.start_offset = object.end_offset;
                uploaded.push(object);

                let tier = self.tier()?;
                let is_turn_over = uploaded.len() == ROUND_UPLOADS_MAX || started_at.elapsed() >= ROUND_UPLOAD_TIME_MAX;
                if is_turn_over || !tier.is_deleted_below(tier.log_start_offset()) {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Uploads an object with the first batches of `segment`. It ends soon after `bytes_max`.
    async fn upload(
        &self,
        placement: &Placement,
        segment: &LocalSegment,
        bytes_max: usize,
    ) -> Result<RemoteObject, OffloadError> {
        let start_offset = segment.start_offset;
        let id = ObjectId { start_offset, leader_epoch: self.session.leader_epoch, uuid: rand::uuid() };
        let block_bytes_max = if buggify!("small-remote-blocks") { 500 } else { BLOCK_BYTES_MAX };
        let expected_bytes = segment.size.min(OBJECT_BYTES_MAX as u64 + BLOCK_BYTES_MAX) as usize;
        let mut builder = ObjectBuilder::new(id, expected_bytes, block_bytes_max);

        let mut end_offset = start_offset;
        while end_offset < segment.end_offset && builder.size() < bytes_max {
            let reading = self.partition.read_for_copy(end_offset..segment.end_offset);
            let read = match self.partition.until_stalled(reading).await {
                Some(Ok(read)) if read.next_offset > end_offset && read.next_offset <= segment.end_offset => read,
                Some(Err(ErrorCode::OffsetOutOfRange)) => return Err(OffloadError::Interrupted),
                Some(_) | None => return Err(OffloadError::LocalLog),
            };
            builder.push(&read.records).map_err(|_| OffloadError::LocalLog)?;
            end_offset = read.next_offset;
        }

        let aborted = self.aborted_transactions(start_offset..end_offset).await?;
        let producers = self.lock()?.log.producers_below(end_offset);
        let timestamp = segment.largest_timestamp;
        let finished = task::blocking(move || builder.finish(aborted, &producers, timestamp)).await;
        let (object, contents) = finished.map_err(|_| OffloadError::LocalLog)?;

        let key = format!("{}/{id}", placement.folder);
        self.remote.copy_quota.admit(contents.len() as u64).await;
        self.remote.put(&key, contents, PutCondition::Always).await?;
        Ok(object)
    }

    async fn aborted_transactions(&self, offsets: Range<Offset>) -> Result<Vec<AbortedTransaction>, OffloadError> {
        let collect = || -> Result<_, OffloadError> {
            let replica = self.lock()?;
            if offsets.start < replica.first_local_offset() {
                return Err(OffloadError::Interrupted);
            }
            Ok((replica.log.aborted_transactions(offsets.clone()), replica.activity.generation()))
        };
        let (aborted, generation) = disk::prefetch(DiskWork::InternalRead, collect).await.unwrap_or_else(collect)?;
        if let Err(error) = &aborted {
            self.partition.on_read_error(error, generation);
        }
        aborted.map_err(|_| OffloadError::LocalLog)
    }

    /// Schedules listings after something that may have left orphans, or may still do so (KAFKA-17428).
    fn list_again_soon(&mut self) {
        self.listing_pause = self.remote.task_interval();
        self.next_listing = self.next_listing.min(time::now() + self.listing_pause);
    }

    async fn list_if_due(&mut self, placement: &Placement) -> Result<(), OffloadError> {
        if time::now() < self.next_listing {
            return Ok(());
        }
        let names = self.remote.list(&placement.folder).await?.objects;
        if !names.iter().any(|name| name == MANIFEST_NAME) {
            self.claim = None;
            return Err(OffloadError::Interrupted);
        }
        let orphans = self.lock()?.on_folder_listed(&names);
        self.garbage = orphans;
        self.next_listing = time::now() + self.listing_pause;
        self.listing_pause = (self.listing_pause * 2).min(LISTING_PAUSE_MAX);
        Ok(())
    }

    fn check_no_object_is_missing(&mut self, placement: &Placement) -> Result<(), OffloadError> {
        let Some((id, records)) = self.tier()?.missing_objects().pop() else { return Ok(()) };
        // An operator may be putting it back.
        self.list_again_soon();
        Err(OffloadError::MissingObject { key: format!("{}/{id}", placement.folder), end: records.end_offset })
    }

    async fn delete_garbage(&mut self, placement: &Placement) -> Result<(), OffloadError> {
        for _ in 0..ROUND_DELETIONS_MAX {
            let Some(id) = self.garbage.last() else { return Ok(()) };
            let key = format!("{}/{id}", placement.folder);
            self.remote.delete(key).await?;
            self.garbage.pop();
        }
        self.is_busy = true;
        Ok(())
    }
}
