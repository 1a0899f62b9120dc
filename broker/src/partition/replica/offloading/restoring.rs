//! A tiered partition of a cluster that was restored from a backup, so that the object store is ahead of the logs.
//!
//! 1. If all replicas were down, the leader [waits for the store](crate::partition::replica::store_wait). An operator can
//!    end that wait, and the leader may then accept records at offsets that the store has.
//! 2. It reads the manifest, and finds a later leader epoch there, or records that its log lacks. Leader epochs may have
//!    been used twice, so it compares batches. From now on it refuses writes if it lacks records.
//! 3. An operator runs `gregor cluster take-store`. The leader asks the controller for a leader epoch above both its own
//!    and the manifest's. Without a new epoch, its followers would not notice that its log has changed.
//! 4. In that epoch it waits for its claim, as after an unclean election: it quarantines the records that differ, and
//!    continues after the manifest.
//!
//! Kafka has no counterpart.

use super::{OffloadError, Offloader, Placement};
use crate::partition::remote_session::ManifestConflict;
use crate::partition::replica::Replica;
use crate::remote_storage::{RemoteError, downloads::RemoteReader, ownership};
use protocol::ids::{LeaderEpoch, Offset};
use protocol::internal::{LogStart, RestoreReport, StoredTopicReport};
use protocol::record_batch::{BatchHeader, batches};
use runtime::objects::ObjectError;
use std::{ops::Range, sync::Arc};
use storage::remote::{ClaimDecision, Claimant, LocalHistory, Manifest, ManifestTopic, RemoteTier};

impl Offloader {
    /// Returns the offset from which the log has other batches than the store, or may have.
    ///
    /// Two histories that have parted do not meet again, so one comparison decides whether there is such an offset, and a
    /// binary search finds it.
    pub(super) async fn first_difference(
        &self,
        placement: &Placement,
        claimant: &Claimant,
        manifest: &Manifest,
    ) -> Result<Option<Offset>, OffloadError> {
        let local = &claimant.local.offsets;
        let overlap = claimant.overlap(manifest);
        if overlap.is_empty() {
            // The store has deleted these offsets, so nothing shows that they were not written since the restore.
            return Ok((local.end < manifest.end_offset()).then_some(local.start));
        }

        let mut different = overlap.end.plus(-1);
        if self.has_same_batch(placement, manifest, different).await? {
            return Ok(None);
        }
        let mut same = overlap.start;
        if !self.has_same_batch(placement, manifest, same).await? {
            return Ok(Some(local.start));
        }

        while same.plus(1) < different {
            let middle = same.plus((different.0 - same.0) / 2);
            if self.has_same_batch(placement, manifest, middle).await? {
                same = middle;
            } else {
                different = middle;
            }
        }
        Ok(Some(different))
    }

    /// Returns false if the log and the store have different batches at `offset`, which must be in both.
    async fn has_same_batch(
        &self,
        placement: &Placement,
        manifest: &Manifest,
        offset: Offset,
    ) -> Result<bool, OffloadError> {
        let object = &manifest.objects[manifest.objects.partition_point(|object| object.end_offset <= offset)];
        let reader = RemoteReader { storage: self.remote.clone(), folder: placement.folder.clone() };
        let stored = match reader.header_from(object, offset).await {
            // The log has the only copy, which a claim uploads again.
            Err(RemoteError::Request { cause: ObjectError::NotFound, .. }) => None,
            read => read?,
        };

        let log_end_offset = self.lock()?.state.log_end_offset();
        let reading = self.partition.read_for_copy(offset..log_end_offset);
        let Some(Ok(read)) = self.partition.until_stalled(reading).await else { return Err(OffloadError::LocalLog) };
        let mut headers = batches(&read.records).flatten().map(|(header, _)| header);
        let local = headers.find(|header| header.next_offset() > offset);

        Ok(stored.zip(local).is_none_or(|(stored, local)| is_same_batch(&stored, &local)))
    }
}

/// A gap marker may stand for any records: an operator has given them up in one of the copies.
fn is_same_batch(one: &BatchHeader, other: &BatchHeader) -> bool {
    let is_gap_marker = |header: &BatchHeader| header.is_control() && !header.has_producer_id();
    let identity = |header: &BatchHeader| (header.next_offset(), header.leader_epoch, header.crc);
    is_gap_marker(one) || is_gap_marker(other) || identity(one) == identity(other)
}

impl Replica {
    fn conflict(&self) -> Option<&ManifestConflict> {
        self.remote.as_ref()?.conflict.as_ref()
    }

    pub(super) fn set_conflict(&mut self, conflict: Option<ManifestConflict>) {
        if let Some(session) = &mut self.remote {
            session.conflict = conflict;
        }
    }

    /// Notes the topic of a manifest that may be newer than the metadata, or that there is no such manifest.
    pub(super) fn note_stored_topic(&mut self, topic: Option<&ManifestTopic>) {
        if let Some(session) = &mut self.remote {
            session.stored_topic = match topic {
                Some(topic) => StoredTopicReport::Found(topic.partition_count, topic.configs.clone()),
                None => StoredTopicReport::NothingNewer,
            };
        }
    }

    pub(super) fn divergence(&self) -> Option<Offset> {
        self.conflict()?.divergence
    }

    /// Returns whether a claim must compare batches. A log that was shorter than the manifest may have grown since.
    pub(super) fn doubts_leader_epochs(&self) -> bool {
        self.divergence().is_some() || ownership::has_seen_restore(&self.context.remote)
    }

    /// Lowers the log start offset of a restored cluster to the manifest's. Before the leader knew of the store's copies, the
    /// backup's retention may have deleted the local ones. The retention that applies after the take-over decides anew.
    pub(super) fn take_back_retention(&mut self, manifest: &Manifest) {
        let start = self.state.log_start();
        let has_records = !manifest.objects.is_empty() && manifest.log_start_offset < start.offset;
        let leaves_no_gap = manifest.end_offset() >= start.offset;
        if has_records && leaves_no_gap && ownership::is_restoring(&self.context.remote, &self.context.image) {
            self.set_log_start(LogStart { offset: manifest.log_start_offset, ..start });
        }
    }

    /// Returns whether a follower must take the lower log start offset of a leader that has [taken its retention
    /// back](Self::take_back_retention). If it became the leader, it would otherwise delete those records from the store.
    pub(in crate::partition::replica) fn follows_lower_start(&self, start: LogStart, local_start: Offset) -> bool {
        start.offset < self.state.log_start().offset
            && self.state.local_start_offset() <= local_start
            && ownership::is_restoring(&self.context.remote, &self.context.image)
    }

    /// Notes what keeps the leader from using the manifest, and asks for a new leader epoch if that would settle it.
    pub(super) fn on_claim_decided(&mut self, claimant: &Claimant, manifest: &Manifest, decision: &ClaimDecision) {
        match decision {
            ClaimDecision::Continue | ClaimDecision::Gap(_) => self.set_conflict(None),
            // A conflict ends when the log has restarted.
            ClaimDecision::Restart(_) => {}
            ClaimDecision::Fenced | ClaimDecision::Diverged(_) => self.note_conflict(claimant, manifest),
        }
    }

    /// Stops the writes of a leader whose log is shorter than the manifest, before the comparison that takes time.
    pub(super) fn before_comparison(&mut self, claimant: &Claimant, manifest: &Manifest) {
        if !self.holds_election() && self.divergence().is_none() && claimant.divergence(manifest).is_some() {
            self.note_conflict(claimant, manifest);
        }
    }

    fn note_conflict(&mut self, claimant: &Claimant, manifest: &Manifest) {
        // The objects of a topic that was restored into another cluster are gone for this one.
        let is_own = manifest.topic.id == claimant.topic_id;
        let divergence = claimant.divergence(manifest);
        self.set_conflict(is_own.then(|| ManifestConflict { manifest: Arc::new(manifest.clone()), divergence }));

        if self.epoch_to_exceed().is_some() {
            self.context.leader_lost.notify_one();
        }
    }

    /// Returns whether a new leader epoch must wait for its claim, which may then settle `conflict`.
    pub(in crate::partition::replica) fn may_settle(&self, conflict: Option<&ManifestConflict>) -> bool {
        let has_diverged = conflict.is_some_and(|conflict| conflict.divergence.is_some());
        has_diverged && ownership::has_taken_over(&self.context.remote, &self.context.image)
    }

    /// Returns the leader epoch above which the controller must raise the partition's, so that this leader can settle its
    /// conflict with the manifest. It is higher than the current one.
    pub fn epoch_to_exceed(&self) -> Option<LeaderEpoch> {
        let conflict = self.conflict()?;
        let in_manifest = conflict.manifest.leader_epoch;
        let own = self.state.leader_epoch();
        let has_served_other_log = conflict.divergence.is_some() && !self.holds_election();
        let is_needed = in_manifest > own || has_served_other_log;
        let is_allowed = ownership::has_taken_over(&self.context.remote, &self.context.image);
        (is_needed && is_allowed).then(|| in_manifest.max(LeaderEpoch(own.0.saturating_add(1))))
    }

    /// Returns whether an append could use offsets of a restored cluster's store, or extend a log that the store will replace.
    /// Until the take-over, a new leader assumes so until it has compared its log with the manifest.
    pub(in crate::partition::replica) fn is_behind_store(&self) -> bool {
        if self.awaits_store() {
            return true;
        }
        let Some(session) = &self.remote else { return false };
        let remote = &self.context.remote;
        match &session.conflict {
            Some(conflict) => conflict.divergence.is_some() && ownership::has_seen_restore(remote),
            None => session.loaded.is_none() && ownership::awaits_take_over(remote),
        }
    }

    pub(in crate::partition::replica) fn restore_report(&self) -> RestoreReport {
        let is_owner = ownership::is_owner(&self.context.remote, &self.context.image);
        let mut report = RestoreReport {
            refuses_writes: self.holds_election() || self.is_behind_store(),
            has_conflict: self.conflict().is_some(),
            ..RestoreReport::default()
        };
        if is_owner && !report.has_conflict {
            return report;
        }

        if let Some(ManifestConflict { manifest, divergence: Some(from) }) = self.conflict() {
            report.adopted = non_empty(manifest.log_start_offset.max(*from)..manifest.end_offset());
            report.quarantined = non_empty(self.state.local_start_offset().max(*from)..self.state.log_end_offset());
        }
        report.expired = self.expired_objects();
        report
    }

    /// Returns the records in the store that retention would delete now.
    fn expired_objects(&self) -> Option<Range<Offset>> {
        let mut tier = match self.conflict() {
            Some(conflict) => {
                let end = conflict.manifest.end_offset();
                let empty_log = LocalHistory { offsets: end..end, epochs: Default::default() };
                RemoteTier::new(conflict.manifest.clone(), self.state.log_start().offset, &empty_log)
            }
            None => self.tier()?.clone(),
        };
        let segments = if self.divergence().is_some() { Vec::new() } else { self.log.local_segments() };
        let committed = self.state.high_watermark().max(tier.end_offset());
        tier.apply_retention(&segments, self.log.config(), committed, self.context.expiry.now());

        let manifest = tier.manifest();
        non_empty(manifest.log_start_offset..tier.log_start_offset().min(manifest.end_offset()))
    }
}

fn non_empty(offsets: Range<Offset>) -> Option<Range<Offset>> {
    (!offsets.is_empty()).then_some(offsets)
}
