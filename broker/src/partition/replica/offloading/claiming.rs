//! A leader's claim of its manifest. `broker/storage/src/remote/claim.rs` decides, and this file acts.
//!
//! A leader that may lack committed records waits for the claim, because until then its predecessor can add to the
//! manifest. It does not wait for a claim that only an operator can allow: in a store of another owner, across a gap, or
//! after a divergence. [`super::restoring`] has what a claim does differently after a restore.

use super::{BACKOFF_MIN, OffloadError, Offloader, Placement};
use crate::remote_storage::{RemoteError, downloads::RemoteReader, ownership};
use protocol::ids::{LeaderEpoch, Offset};
use runtime::objects::{ObjectVersion, PutCondition};
use runtime::{mark, reachable, time};
use std::sync::Arc;
use storage::remote::{ClaimDecision, Claimant, Manifest, ObjectId, RemoteObject};
use storage::{ProducerState, StrayKind};

/// How often a leader tries to read the producer snapshot before it leads without.
const SNAPSHOT_ATTEMPTS: u32 = 8;

impl OffloadError {
    fn ends_wait_for_claim(&self) -> bool {
        matches!(self, Self::Remote(RemoteError::OtherOwner | RemoteError::Gap { .. }) | Self::Diverged { .. })
    }
}

impl Offloader {
    pub(super) async fn claim_manifest(&mut self, placement: &Placement) -> Result<(), OffloadError> {
        // The manifest of a wrong URL, or of a directory that is not mounted, says nothing about the log.
        let is_right_store = ownership::has_found_store(&self.remote, &self.partition.context.image);
        let (stored, version) = self.remote.read_manifest(&placement.folder).await?.unzip();
        let own = stored.as_ref().filter(|stored| stored.topic.id == placement.topic.id);
        self.lock()?.note_stored_topic(own.map(|stored| &stored.topic));
        if let Some(stored) = own {
            self.lock()?.take_back_retention(stored);
        }
        let mut claimant = self.claimant(placement)?;
        // If the store has lost the manifest, this leader may have the only copy.
        let known = stored.or(self.lock()?.tier().map(|tier| tier.manifest().clone()));
        let is_known = known.is_some();
        let mut manifest = known.unwrap_or_else(|| Manifest {
            topic: placement.topic.clone(),
            log_start_offset: claimant.log_start_offset,
            ..Manifest::default()
        });
        let compares = self.lock()?.doubts_leader_epochs();
        if compares {
            self.lock()?.before_comparison(&claimant, &manifest);
            claimant.first_difference = self.first_difference(placement, &claimant, &manifest).await?;
        }
        let decision = claimant.decide(&manifest);
        self.lock()?.on_claim_decided(&claimant, &manifest, &decision);
        let is_log_current = !matches!(decision, ClaimDecision::Restart(_)) && self.lock()?.divergence().is_none();
        if is_right_store && is_log_current {
            self.lock()?.on_store_compared();
        }
        manifest.topic = placement.topic.clone();
        manifest.leader_epoch = claimant.leader_epoch;
        manifest.counter += 1;
        let manifest = Arc::new(manifest);

        // Consumers need not wait for a write, which a store that is full refuses.
        let is_usable = !matches!(decision, ClaimDecision::Fenced | ClaimDecision::Diverged(_));
        let serves_at_once = is_usable && is_known && !claimant.may_lack_records;
        if serves_at_once {
            self.serve(placement, &manifest)?;
        }

        let claimed = self.write_claim(placement, &manifest, &decision, version, compares).await;
        if claimed.as_ref().is_err_and(|error| !error.ends_wait_for_claim()) {
            return claimed.map(drop);
        }
        if let ClaimDecision::Restart(from) = decision {
            self.restart_log(placement, &manifest, from).await?;
            self.lock()?.set_conflict(None);
            mark!("a leader that lacks records continues after the remote tier");
        }
        if is_usable && !serves_at_once {
            self.serve(placement, &manifest)?;
        }
        mark!(
            claimant.may_lack_records && claimant.local.offsets.start > manifest.log_start_offset,
            "an unclean leader's first records are only in the remote tier"
        );
        if claimed.is_ok() {
            self.lock()?.on_store_compared();
        }
        self.lock()?.release_election();

        let version = claimed?;
        mark!(
            !is_known && claimant.log_start_offset > Offset::ZERO && claimant.leader_epoch > claimant.first_epoch,
            "a later leader writes the first manifest of a log with deleted records"
        );
        self.lock()?.on_manifest_written(manifest);
        self.lock()?.note_stored_topic(None);
        // It may have waited to learn who owns the store.
        self.lock()?.apply_total_retention();
        self.claim = Some(version);
        self.list_again_soon();
        self.next_listing = time::now();
        Ok(())
    }

    fn claimant(&self, placement: &Placement) -> Result<Claimant, OffloadError> {
        let replica = self.lock()?;
        Ok(Claimant {
            topic_id: placement.topic.id,
            leader_epoch: self.session.leader_epoch,
            first_epoch: placement.source.map_or(LeaderEpoch(0), |source| source.first_epoch),
            log_start_offset: replica.state.log_start().offset,
            local: replica.log.local_history(),
            may_lack_records: replica.holds_election(),
            first_difference: None,
            is_taking_over: ownership::has_taken_over(&self.remote, &self.partition.context.image),
        })
    }

    fn serve(&self, placement: &Placement, manifest: &Arc<Manifest>) -> Result<(), OffloadError> {
        let reader = RemoteReader { storage: self.remote.clone(), folder: placement.folder.clone() };
        self.lock()?.on_manifest_read(manifest.clone(), reader);
        Ok(())
    }

    /// Writes the manifest over its `version`, if the store's owner and the decision allow it. `has_compared` says
    /// whether the decision rests on a comparison of the batches.
    async fn write_claim(
        &self,
        placement: &Placement,
        manifest: &Manifest,
        decision: &ClaimDecision,
        version: Option<ObjectVersion>,
        has_compared: bool,
    ) -> Result<ObjectVersion, OffloadError> {
        let context = &self.partition.context;
        let owned = ownership::check(&self.remote, &context.image).await;
        if !has_compared && ownership::has_seen_restore(&self.remote) {
            return Err(OffloadError::Interrupted);
        }
        owned?;

        let folder = placement.folder.clone();
        match decision.clone() {
            ClaimDecision::Fenced => return Err(OffloadError::Fenced(folder)),
            ClaimDecision::Diverged(from) => return Err(OffloadError::Diverged { folder, from }),
            ClaimDecision::Gap(offsets) => return Err(RemoteError::Gap { folder, offsets }.into()),
            ClaimDecision::Restart(_) | ClaimDecision::Continue => {}
        }
        if version.is_none() {
            self.check_manifest_is_first(placement).await?;
        }

        let probe_folder = format!("{}/probes/{}", placement.quorum_id, context.local);
        self.remote.check_contract(&probe_folder).await?;
        let condition = version.map_or(PutCondition::Absent, PutCondition::Matches);
        Ok(self.remote.write_manifest(&folder, manifest, condition).await?)
    }

    /// Fails if a leader that may lack records finds signs of a lost manifest. A new one would make the objects orphans.
    async fn check_manifest_is_first(&self, placement: &Placement) -> Result<(), OffloadError> {
        if !self.lock()?.holds_election() {
            return Ok(());
        }
        let names = self.remote.list(&placement.folder).await?.objects;
        if placement.source.is_some() || names.iter().any(|name| ObjectId::parse(name).is_some()) {
            return Err(OffloadError::MissingManifest(placement.folder.clone()));
        }
        Ok(())
    }

    /// Quarantines the log's records from `from` on, and restarts it at the end of the manifest.
    async fn restart_log(&self, placement: &Placement, manifest: &Manifest, from: Offset) -> Result<(), OffloadError> {
        let log_end_offset = self.lock()?.state.log_end_offset();
        if from < log_end_offset {
            reachable!("a leader's log diverges from the remote tier");
            let quarantined = self.partition.quarantine(from, StrayKind::OnlyCopy).await;
            quarantined.map_err(OffloadError::Quarantine)?.ok_or(OffloadError::Interrupted)?;
        }

        let offset = manifest.end_offset();
        // A restored cluster gives out the store's producer ids again, whose batches would be dropped as duplicates.
        let is_restoring = ownership::is_restoring(&self.remote, &self.partition.context.image);
        let producers = match manifest.objects.last() {
            Some(last) if !is_restoring => self.read_producers(placement, last).await,
            _ => ProducerState::new(offset),
        };
        let synced = self.lock()?.adopt_history(producers).map_err(|_| OffloadError::LocalLog)?;
        tracing::warn!(
            partition = self.partition.directory_name(), %log_end_offset, %offset,
            "leader continues after the records in tiered storage: its own log lacks some of them"
        );
        // A failed sync takes the replica offline, which ends the session.
        let _ = synced.await;
        Ok(())
    }

    async fn read_producers(&self, placement: &Placement, object: &RemoteObject) -> ProducerState {
        let key = format!("{}/{}", placement.folder, object.id);
        for attempt in 1..=SNAPSHOT_ATTEMPTS {
            if let Ok(snapshot) = self.remote.get_range(&key, object.snapshot_positions()).await
                && let Ok(producers) = object.decode_producers(&snapshot, self.partition.context.expiry.now())
            {
                return producers;
            }
            time::sleep(BACKOFF_MIN * attempt).await;
        }
        tracing::warn!(
            key,
            "leader cannot read a producer snapshot: it will not recognize retries of the earlier batches"
        );
        ProducerState::new(object.end_offset)
    }
}
