//! A replica of a tiered partition (KIP-405): its two start offsets, and both kinds of retention.
//!
//! Replication knows only the local tier. The leader advances its local start offset over what the manifest lists, and
//! followers take that for the log start offset of any other topic: they delete below it, and an empty one begins there.
//! So a follower applies no retention of its own, and never uses the object store.
//!
//! Only the manifest has the log start offset. Until a new leader has read it, the leader deletes nothing (KAFKA-20732),
//! reports -1 as that offset, and serves everything that needs only the local log.

use super::Replica;
use crate::clock::wall_now;
use crate::event::TierEvent;
use crate::partition::rejection::DeleteRecordsError;
use crate::partition::remote_session::{LoadedTier, RemoteSession, RemoteSessionId};
use crate::remote_storage::{RemoteError, RemoteWait, downloads::RemoteReader};
use protocol::ids::Offset;
use protocol::internal::RemoteTierReport;
use runtime::sync::{Notify, shutdown};
use runtime::task::JoinHandle;
use runtime::{mutated, observe, sometimes};
use std::sync::Arc;
use storage::remote::{LocalSegment, Manifest, RemoteTier};
use storage::{LogError, ProducerState};

impl Replica {
    pub(super) fn is_tiered(&self) -> bool {
        self.log.config().tiering.is_some()
    }

    /// Returns whether segments may be in the object store (`broker/src/remote_storage/confirmation.rs`).
    pub(super) fn is_tiering_confirmed(&self) -> bool {
        self.log.config().tiering.is_some_and(|tiering| tiering.is_confirmed)
    }

    pub(super) fn loaded_tier(&self) -> Option<&LoadedTier> {
        self.remote.as_ref()?.loaded.as_ref()
    }

    pub(super) fn tier(&self) -> Option<&RemoteTier> {
        self.loaded_tier().map(|loaded| &loaded.tier)
    }

    /// Returns the first retained offset of either tier, or `None` if that takes a manifest which this replica lacks.
    pub(super) fn log_start_offset(&self) -> Option<Offset> {
        let local = self.state.local_start_offset();
        match self.tier() {
            Some(tier) => Some(tier.log_start_offset()),
            None => {
                let is_all_local = !self.is_tiering_confirmed() || local == Offset::ZERO;
                mutated!("unloaded-leader-starts-locally", is_all_local, true).then_some(local)
            }
        }
    }

    /// Returns the log start offset for a response to a client.
    pub(super) fn reported_log_start(&self) -> Offset {
        self.log_start_offset().unwrap_or(Offset::UNKNOWN)
    }

    /// Returns whether this follower has no local record, and an unclean election may have replaced its offloaded ones. No
    /// fetch would show that, because the log has no leader epoch. It would join the ISR without the leader's records
    /// below its own start offset, which need not be in the store yet.
    pub(super) fn may_have_offloaded_other_history(&self) -> bool {
        if !self.is_tiered() || self.state.local_start_offset() < self.state.log_end_offset() {
            return false;
        }
        let image = self.context.image.get();
        let was_left_out = image.partition(self.id).is_some_and(|state| !state.had_all_committed(self.context.local));
        mutated!("offloaded-follower-never-diverges", was_left_out && self.may_be_last_copy(), false)
    }

    /// Starts or ends the session after a change of the role or the configuration.
    pub(super) fn update_remote_session(&mut self) {
        let leader_epoch = self.state.leader_epoch();
        let tiering = self.log.config().tiering.as_ref().filter(|_| self.state.is_elected());
        let wanted = tiering.map(|tiering| RemoteSessionId { leader_epoch, generation: tiering.generation });
        if wanted == self.remote.as_ref().map(|session| session.id) {
            return;
        }

        if let Some(ended) = self.remote.take() {
            self.emit_tier();
            if ended.holds_election && ended.id.leader_epoch == leader_epoch && self.state.is_elected() {
                self.resume_election();
            }
        }
        if let Some(id) = wanted {
            let wake = Arc::new(Notify::new());
            let (trigger, stop) = shutdown();
            let holds_election =
                mutated!("empty-leader-ignores-manifest", self.state.is_elected_without_history(), false);
            self.remote = Some(Box::new(RemoteSession::new(id, holds_election, wake.clone(), trigger)));
            self.partition().start_offloading(id, wake, stop);
        }
    }

    pub(super) fn emit_tier(&self) {
        observe::emit(|| TierEvent {
            partition: self.id,
            is_tiered: self.is_tiered(),
            is_confirmed: self.is_tiering_confirmed(),
            tier: self.tier().cloned(),
        });
    }

    pub(super) fn holds_election(&self) -> bool {
        self.remote.as_ref().is_some_and(|session| session.holds_election)
    }

    /// Starts the empty log of an elected replica where `producers` ends. Returns the sync that must precede its leadership.
    pub(super) fn adopt_history(&mut self, producers: ProducerState) -> Result<JoinHandle<()>, LogError> {
        self.check_not_frozen()?;
        let offset = producers.end_offset();
        self.activity.on_truncated();
        let durable = self.log.truncate_fully_with_producers(producers).inspect_err(|error| self.fail(error))?;
        self.state.on_history_adopted(offset);
        let synced = self.spawn_sync(durable);

        let leader_epoch = self.state.leader_epoch();
        self.log.assign_epoch(leader_epoch).inspect_err(|error| self.fail(error))?;
        Ok(synced)
    }

    /// Starts to serve the remote tier by a manifest that agrees with the log, unless the replica already does.
    pub(super) fn on_manifest_read(&mut self, manifest: Arc<Manifest>, reader: RemoteReader) {
        let Some(session) = self.remote.as_mut().filter(|session| session.loaded.is_none()) else { return };
        session.loaded = Some(LoadedTier { tier: RemoteTier::new(manifest, &self.log.local_history()), reader });
        // The previous leader may have applied retention without writing the manifest.
        self.apply_total_retention();
    }

    pub(super) fn on_manifest_written(&mut self, manifest: Arc<Manifest>) {
        self.change_tier(|tier| tier.on_written(manifest));
        self.release_election();
    }

    /// Lets the replica lead, if it has waited for the manifest.
    pub(super) fn release_election(&mut self) {
        if let Some(session) = &mut self.remote
            && std::mem::take(&mut session.holds_election)
        {
            self.resume_election();
        }
    }

    /// Changes the remote tier if it is loaded, and makes the local log and the waiting requests follow.
    fn change_tier(&mut self, change: impl FnOnce(&mut RemoteTier)) {
        let Some(session) = &mut self.remote else { return };
        let Some(LoadedTier { tier, .. }) = &mut session.loaded else { return };
        change(tier);
        let retained_from = tier.log_start_offset();
        tier.skip_missing_start(self.state.local_start_offset());
        let log_start_offset = tier.log_start_offset();
        if log_start_offset > retained_from {
            tracing::warn!(
                partition = %self.id, from = %retained_from, to = %log_start_offset,
                "leader advances the log start offset: neither its log nor the manifest has these records"
            );
        }

        session.notify_progress();
        self.emit_tier();
        self.advance_local_start(log_start_offset);
        self.shared.low_watermark_moved.notify_waiters();
    }

    fn advance_local_start(&mut self, offset: Offset) {
        if offset <= self.state.local_start_offset() {
            return;
        }
        match self.log.set_log_start_offset(offset) {
            Ok(()) => self.state.on_log_start(offset),
            Err(error) => self.fail(&error),
        }
    }

    /// Takes the place of [`storage::Log::apply_retention`], and returns the same.
    pub(super) fn apply_tiered_retention(&mut self) -> Result<bool, LogError> {
        if self.tier().is_some() {
            self.apply_total_retention();
            self.apply_local_retention()?;
        }
        self.log.retire_segments(wall_now())
    }

    fn apply_total_retention(&mut self) {
        let segments = self.log.local_segments();
        let config = self.log.config().clone();
        let high_watermark = self.state.high_watermark();
        let now = self.context.expiry.now();
        self.change_tier(|tier| tier.apply_retention(&segments, &config, high_watermark, now));
    }

    fn apply_local_retention(&mut self) -> Result<(), LogError> {
        let (Some(tier), Some(config)) = (self.tier(), self.log.config().tiering) else { return Ok(()) };
        let bound = tier.offloadable_below(self.log.last_stable_offset(self.state.high_watermark()));
        let segments = self.log.local_segments();
        let expired = config.beyond_local_retention(&segments, self.context.expiry.now());

        let offloaded = expired.iter().map(|segment| segment.end_offset).rfind(|end| *end <= bound);
        let offloaded = offloaded.filter(|_| self.context.remote.is_shared());
        sometimes!(offloaded.is_some(), "local retention deleted a copied segment");
        let removed = self.first_local_offset().min(bound);
        self.advance_local_start(offloaded.map_or(removed, |end| end.max(removed)));

        // While copies are stuck, rolling would only make many small segments.
        let next = bound.max(self.state.local_start_offset());
        let is_next = |segment: &LocalSegment| segment.is_active && segment.start_offset <= next;
        if config.copies && expired.last().is_some_and(is_next) {
            self.log.roll(wall_now())?;
        }
        Ok(())
    }

    /// Deletes the committed records below `before` from both tiers. Returns `None` once the manifest says so, and until
    /// then what to wait for before the next call.
    pub(super) fn delete_from_tiers(&mut self, before: Offset) -> Result<Option<RemoteWait>, DeleteRecordsError> {
        if before > self.state.high_watermark() {
            return Err(DeleteRecordsError::NotLeader);
        }
        // Tiered storage was disabled while the request waited.
        if !self.is_tiered() && self.state.is_leader() {
            self.advance_local_start(before);
            return Ok(None);
        }

        if self.tier().is_some_and(|tier| tier.log_start_offset() < before) {
            self.change_tier(|tier| tier.advance_start(before));
        }
        let session = self.remote.as_ref().ok_or(DeleteRecordsError::NotLeader)?;
        let is_stored =
            self.tier().is_some_and(|tier| mutated!("deletion-skips-manifest", tier.is_deleted_below(before), true));
        Ok((!is_stored).then(|| session.request_progress()))
    }

    /// Returns the segments that should be in the object store by now.
    pub(super) fn due_segments(&self) -> Vec<LocalSegment> {
        let (Some(tier), Some(config)) = (self.tier(), &self.log.config().tiering) else { return Vec::new() };
        tier.due_segments(&self.log.local_segments(), config, self.context.expiry.now())
    }

    /// Describes both tiers for an operator, or returns `None` unless this replica is elected in a partition that has
    /// a folder in the store.
    pub fn remote_report(&self) -> Option<RemoteTierReport> {
        if !self.state.is_elected() {
            return None;
        }
        let report = self.session_report();
        let image = self.context.image.get();
        let Err(error) = self.context.remote.check_not_forgotten(&image, self.id.topic_id) else { return report };
        Some(RemoteTierReport {
            local_offsets: self.state.local_start_offset()..self.state.log_end_offset(),
            failure: Some(error.to_string()),
            ..report.unwrap_or_default()
        })
    }

    fn session_report(&self) -> Option<RemoteTierReport> {
        let session = self.remote.as_ref()?;
        let local_start_offset = self.state.local_start_offset();
        let due = self.due_segments();
        let own_failure = session.failure.as_deref().or(session.recent_read_failure()).map(str::to_owned);
        let failure = match self.context.remote.failure() {
            // It explains the partition's own failures.
            Some(error @ RemoteError::NotShared { .. }) => Some(error.to_string()),
            of_broker => own_failure.or(of_broker.map(|error| error.to_string())),
        };
        let mut report = RemoteTierReport {
            local_offsets: local_start_offset..self.state.log_end_offset(),
            lag_segments: due.len() as u64,
            lag_bytes: due.iter().map(|segment| segment.size).sum(),
            lag_ms: session.behind_since.map_or(0, |since| since.elapsed().as_millis() as u64),
            failure,
            ..RemoteTierReport::default()
        };
        if let Some(tier) = self.tier() {
            report.remote_offsets = Some(tier.log_start_offset()..tier.end_offset());
            report.remote_bytes = tier.objects_from(Offset::ZERO).iter().map(|object| object.batch_bytes).sum();
            report.holes = tier.holes(local_start_offset);
            report.quarantined_objects = tier.manifest().quarantined.len() as u64;
        }
        Some(report)
    }
}
