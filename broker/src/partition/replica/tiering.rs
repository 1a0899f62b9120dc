//! A replica of a tiered partition (KIP-405): its two start offsets, and both kinds of retention.
//!
//! The leader advances its local start offset over what the manifest lists, and its log start offset over what is deleted.
//! Followers get both with each fetch. They apply no retention of their own, and never use the object store.
//!
//! The manifest may start later than a new leader knows. So until a leader with offloaded records has read it, the leader
//! applies no retention (KAFKA-20732), reports -1 as the log start offset, and serves what needs only the local log.
//! Retention also waits until the cluster is known to own the store, because restored metadata may have an old retention.

use super::Replica;
use crate::clock::wall_now;
use crate::event::TierEvent;
use crate::partition::changes::Job;
use crate::partition::context::QueuedIsrProposal;
use crate::partition::rejection::DeleteRecordsError;
use crate::partition::remote_session::{LoadedTier, RemoteSession, RemoteSessionId};
use crate::partition::state::ReplicaRole;
use crate::remote_storage::{RemoteWait, downloads::RemoteReader, ownership};
use metadata::config::tiering::RestoreSource;
use metadata::record::LeaderRecoveryState;
use protocol::ids::Offset;
use protocol::internal::{LogStart, RemoteTierReport, StoredTopicReport};
use runtime::sync::{Notify, shutdown};
use runtime::task::JoinHandle;
use runtime::{mutant, observe, sometimes};
use std::sync::Arc;
use storage::remote::{LocalSegment, Manifest, ObjectId, RemoteTier};
use storage::{LogError, ProducerState};

impl Replica {
    pub(super) fn is_tiered(&self) -> bool {
        self.log.config().tiering.is_some()
    }

    pub(super) fn tiered_start(&self) -> Option<Offset> {
        self.is_tiered().then_some(self.state.log_start().offset)
    }

    pub(super) fn loaded_tier(&self) -> Option<&LoadedTier> {
        self.remote.as_ref()?.loaded.as_ref()
    }

    pub(super) fn tier(&self) -> Option<&RemoteTier> {
        self.loaded_tier().map(|loaded| &loaded.tier)
    }

    /// Returns the first retained offset of either tier, or `None` if that takes a manifest which this replica lacks.
    #[mutant("unloaded-leader-starts-locally", is_all_local => true)]
    pub(super) fn log_start_offset(&self) -> Option<Offset> {
        let local = self.state.local_start_offset();
        match self.tier() {
            Some(tier) => Some(tier.log_start_offset()),
            None => {
                let is_all_local = !self.is_tiered() || self.state.offloaded_start().is_none();
                is_all_local.then_some(local)
            }
        }
    }

    /// Returns the log start offset for a response to a client.
    pub(super) fn reported_log_start(&self) -> Offset {
        self.log_start_offset().unwrap_or(Offset::UNKNOWN)
    }

    /// Takes the start of a log that was just opened from its checkpoint, which had this local start offset.
    pub fn restore_log_start(&mut self, local_start_offset: Offset, offloaded_start: Option<LogStart>) {
        let stored = offloaded_start.unwrap_or(LogStart::at(local_start_offset));
        let offset = stored.offset.min(self.state.local_start_offset());
        // A log that was restarted after the checkpoint may have skipped the records of a later generation.
        let generation = stored.generation.filter(|_| local_start_offset == self.state.local_start_offset());
        self.set_log_start(LogStart { offset, generation });
    }

    pub(super) fn set_log_start(&mut self, start: LogStart) {
        if start != self.state.log_start() {
            self.state.set_log_start(start);
            self.changes.schedule(Job::LogStarts);
        }
    }

    /// Deletes the offloaded records of a generation that has ended. Only a leader does so: a follower may have copied the
    /// local start offset of a generation that its metadata does not have yet.
    pub(super) fn apply_tiering_config(&mut self) {
        if !self.state.is_elected() {
            return;
        }
        if self.is_tiered() {
            let generation = self.log.config().tiering_generation;
            self.set_log_start(self.state.log_start().with_tiering(generation, self.state.local_start_offset()));
        } else {
            self.give_up_offloaded_records();
            self.trust_log();
        }
    }

    /// Notes that the log of a topic without tiered storage starts with its local records.
    pub(super) fn give_up_offloaded_records(&mut self) {
        let generation = self.log.config().tiering_generation;
        self.set_log_start(self.state.log_start().without_tiering(generation, self.state.local_start_offset()));
    }

    /// Returns whether this replica is about to lead without being sure to have all committed records: it has no record
    /// from after an unclean election from which the partition is still recovering, or its topic was just restored.
    #[mutant("unclean-leader-ignores-manifest", is_unclean || is_restored => false)]
    fn may_lack_committed_records(&self) -> bool {
        let image = self.context.image.get();
        let (ReplicaRole::BecomingLeader(_), Some(partition)) = (self.state.role(), image.partition(self.id)) else {
            return false;
        };
        let end = self.state.log_end_offset();
        let is_unclean = partition.leader_recovery_state == LeaderRecoveryState::Recovering
            && self.log.epoch_for(end.plus(-1)) < partition.unclean_epoch;
        let is_restored = self.is_restored_and_empty(RestoreSource::of(&image, &self.topic));
        is_unclean || is_restored
    }

    /// Returns whether the partition was restored from the `source` of its topic, and has yet to continue after it.
    pub(super) fn is_restored_and_empty(&self, source: Option<RestoreSource>) -> bool {
        self.state.log_end_offset() == Offset::ZERO && source.is_some_and(|source| source.has(self.id.partition))
    }

    /// Starts or ends the session after a change of the role or the configuration.
    pub(super) fn update_remote_session(&mut self) {
        let leader_epoch = self.state.leader_epoch();
        let generation = self.log.config().tiering_generation;
        let wanted =
            (self.is_tiered() && self.state.is_elected()).then_some(RemoteSessionId { leader_epoch, generation });
        if wanted == self.remote.as_ref().map(|session| session.id) {
            return;
        }

        let mut conflict = None;
        if let Some(ended) = self.remote.take() {
            conflict = ended.conflict.clone().filter(|_| ended.id.generation == generation);
            self.emit_tier();
            if ended.holds_election && ended.id.leader_epoch == leader_epoch && self.state.is_elected() {
                self.resume_election();
            }
        }
        if let Some(id) = wanted {
            let wake = Arc::new(Notify::new());
            let (trigger, stop) = shutdown();
            let holds_election = self.may_lack_committed_records() || self.may_settle(conflict.as_ref());
            let mut session = RemoteSession::new(id, holds_election, wake.clone(), trigger);
            session.conflict = conflict;
            self.remote = Some(Box::new(session));
            self.partition().start_offloading(id, wake, stop);
        }
    }

    pub(super) fn emit_tier(&self) {
        observe::emit(|| TierEvent {
            partition: self.id,
            log_start_offset: self.tiered_start(),
            tier: self.tier().cloned(),
            awaits_store: self.may_be_restored,
        });
    }

    pub(super) fn holds_election(&self) -> bool {
        self.remote.as_ref().is_some_and(|session| session.holds_election)
    }

    /// Restarts the log of an elected replica where `producers` ends. Returns the sync that must precede its leadership.
    pub(super) fn adopt_history(&mut self, producers: ProducerState) -> Result<JoinHandle<()>, LogError> {
        self.check_not_frozen()?;
        let offset = producers.end_offset();
        // Batches of the previous leader epoch may still wait, and the high watermark is about to pass their offsets.
        self.step_down();
        self.activity.on_truncated();
        let durable = self.log.truncate_fully_with_producers(producers).inspect_err(|error| self.fail(error))?;
        let high_watermark = self.state.high_watermark();
        self.state.on_history_adopted(offset);
        self.checkpoint_if_lowered(high_watermark);
        self.update_repair();
        let synced = self.spawn_sync(durable);

        let leader_epoch = self.state.leader_epoch();
        self.log.assign_epoch(leader_epoch).inspect_err(|error| self.fail(error))?;
        Ok(synced)
    }

    /// Serves the remote tier by a manifest that agrees with the log.
    pub(super) fn on_manifest_read(&mut self, manifest: Arc<Manifest>, reader: RemoteReader) {
        let tier = RemoteTier::new(manifest, self.state.log_start().offset, &self.log.local_history());
        let Some(session) = &mut self.remote else { return };
        let start = tier.log_start_offset();
        session.loaded = Some(LoadedTier { tier, reader });
        // In a restored cluster, the offsets that the manifest has deleted may have other records here.
        if ownership::has_been_owner(&self.context.remote) {
            self.delete_below(start);
        } else {
            self.on_tier_changed();
        }
        // The previous leader may have applied retention without writing the manifest.
        self.apply_total_retention();
    }

    pub(super) fn on_manifest_written(&mut self, manifest: Arc<Manifest>) {
        if let Some(tier) = self.tier_mut() {
            tier.on_written(manifest);
        }
        self.on_tier_changed();
    }

    /// See [`RemoteTier::on_listed`].
    pub(super) fn on_folder_listed(&mut self, names: &[String]) -> Vec<ObjectId> {
        self.tier_mut().map(|tier| tier.on_listed(names)).unwrap_or_default()
    }

    fn tier_mut(&mut self) -> Option<&mut RemoteTier> {
        Some(&mut self.remote.as_mut()?.loaded.as_mut()?.tier)
    }

    /// Lets the replica lead, if it has waited for the manifest.
    pub(super) fn release_election(&mut self) {
        if let Some(session) = &mut self.remote
            && std::mem::take(&mut session.holds_election)
        {
            self.resume_election();
        }
    }

    /// Ends the recovery of a partition with one replica, whose leader has claimed the manifest. Its later elections then
    /// do not wait for the object store.
    pub(super) fn report_recovery(&mut self) {
        let image = self.context.image.get();
        let recovery_state = image.partition(self.id).map(|partition| partition.leader_recovery_state);
        if recovery_state == Some(LeaderRecoveryState::Recovering)
            && let Some(proposal) = self.state.propose_recovered()
        {
            // The send fails only if the receiver has already stopped.
            let _ = self.context.proposals.send(QueuedIsrProposal { partition: self.id, proposal });
        }
    }

    /// Advances the log start offset of both tiers.
    fn delete_below(&mut self, offset: Offset) {
        self.set_log_start(self.state.log_start().advanced_to(offset));
        if let Some(tier) = self.tier_mut() {
            tier.advance_start(offset);
        }
        self.on_tier_changed();
    }

    /// Makes the local log and the waiting requests follow.
    fn on_tier_changed(&mut self) {
        if let Some(session) = &mut self.remote {
            session.notify_progress();
        }
        self.emit_tier();
        self.advance_local_start(self.state.log_start().offset);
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
        if self.remote.is_some() {
            self.apply_total_retention();
            self.apply_local_retention()?;
        }
        self.log.retire_segments(wall_now())
    }

    pub(super) fn apply_total_retention(&mut self) {
        let remote = &self.context.remote;
        let start = self.state.log_start().offset;
        let depends_on_store = match self.tier() {
            Some(tier) => !tier.objects_from(Offset::ZERO).is_empty() || tier.log_start_offset() > start,
            None => ownership::awaits_take_over(remote),
        };
        if depends_on_store && !ownership::has_been_owner(remote) {
            return;
        }

        let mut tier = match self.tier() {
            Some(tier) => tier.clone(),
            // All records are local, and a store that has never worked must not fill the disk.
            None if self.state.offloaded_start().is_none() => {
                RemoteTier::new(Arc::default(), start, &self.log.local_history())
            }
            None => return,
        };
        let segments = self.log.local_segments();
        tier.apply_retention(&segments, self.log.config(), self.state.high_watermark(), self.context.expiry.now());
        if tier.log_start_offset() > start {
            self.delete_below(tier.log_start_offset());
        }
    }

    fn apply_local_retention(&mut self) -> Result<(), LogError> {
        let (Some(tier), Some(config)) = (self.tier(), self.log.config().tiering) else { return Ok(()) };
        let last_stable_offset = self.log.last_stable_offset(self.state.high_watermark());
        let bound = tier.offloadable_below(self.state.local_start_offset(), last_stable_offset);
        let segments = self.log.local_segments();
        let expired = config.beyond_local_retention(&segments, self.context.expiry.now());

        let offloaded = expired.iter().map(|segment| segment.end_offset).rfind(|end| *end <= bound);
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
    #[mutant("deletion-skips-manifest", tier.is_deleted_below(before) => true)]
    pub(super) fn delete_from_tiers(&mut self, before: Offset) -> Result<Option<RemoteWait>, DeleteRecordsError> {
        if before > self.state.high_watermark() {
            return Err(DeleteRecordsError::NotLeader);
        }
        // Tiered storage was disabled while the request waited.
        if !self.is_tiered() && self.state.is_leader() {
            self.advance_local_start(before);
            return Ok(None);
        }

        if self.remote.is_some() && self.state.log_start().offset < before {
            self.delete_below(before);
        }
        let session = self.remote.as_ref().ok_or(DeleteRecordsError::NotLeader)?;
        let is_stored = self.tier().is_some_and(|tier| tier.is_deleted_below(before));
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
            stored_topic: Some(StoredTopicReport::Forgotten),
            ..report.unwrap_or_default()
        })
    }

    fn session_report(&self) -> Option<RemoteTierReport> {
        let session = self.remote.as_ref()?;
        let local_start_offset = self.state.local_start_offset();
        let due = self.due_segments();
        let own_failure = session.failure.as_deref().or(session.recent_read_failure()).map(str::to_owned);
        let failure = own_failure.or(self.context.remote.failure().map(|error| error.to_string()));
        let mut report = RemoteTierReport {
            local_offsets: local_start_offset..self.state.log_end_offset(),
            lag_segments: due.len() as u64,
            lag_bytes: due.iter().map(|segment| segment.size).sum(),
            lag_ms: session.behind_since.map_or(0, |since| since.elapsed().as_millis() as u64),
            failure,
            restore: self.restore_report(),
            stored_topic: Some(session.stored_topic.clone()),
            ..RemoteTierReport::default()
        };
        if let Some(tier) = self.tier() {
            report.remote_offsets = Some(tier.log_start_offset()..tier.end_offset());
            report.remote_bytes = tier.objects_from(Offset::ZERO).iter().map(|object| object.batch_bytes).sum();
        }
        Some(report)
    }
}
