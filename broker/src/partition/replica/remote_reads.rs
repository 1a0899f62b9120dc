//! What a leader serves from the remote tier: fetches below the local start offset, and lookups of offsets.
//!
//! While the object store fails, such a request waits or gets the retriable `KAFKA_STORAGE_ERROR`. It never gets
//! `OFFSET_OUT_OF_RANGE`, after which a consumer would skip the records.

use super::{Partition, Replica};
use crate::partition::position::EpochEnd;
use crate::partition::rejection::FetchRejection;
use crate::remote_storage::downloads::{RemoteMiss, RemoteRecords};
use crate::remote_storage::{RemoteError, RemoteWait};
use protocol::ids::{LeaderEpoch, Offset, WallMillis};
use runtime::time::{self, Instant};
use runtime::{mutant, sometimes};
use std::ops::Range;
use storage::LogSlice;
use storage::log::TimestampAndOffset;
use storage::remote::RemoteSearch;

impl Replica {
    /// Reads records below the local start offset. Returns `None` if the next record is in the local log.
    pub(super) fn read_remote(
        &mut self,
        offsets: Range<Offset>,
        bytes_max: usize,
        at_least_one: bool,
    ) -> Result<Option<RemoteRecords>, RemoteMiss> {
        let Some(session) = &self.remote else { return Ok(None) };
        let Some(loaded) = &session.loaded else { return Err(RemoteMiss::Pending(session.request_progress())) };
        if bytes_max == 0 && !at_least_one {
            return Ok(Some(RemoteRecords { records: None, aborted_transactions: Vec::new() }));
        }

        let objects = loaded.tier.objects_from(offsets.start);
        let offloaded = objects.partition_point(|object| object.id.start_offset < self.state.local_start_offset());
        let read = loaded.reader.read(&objects[..offloaded], offsets, bytes_max, at_least_one);
        if matches!(read, Ok(None)) {
            self.check_no_gap().map_err(RemoteMiss::Failed)?;
        }
        sometimes!(matches!(read, Ok(Some(_))), "a consumer read from the remote tier");
        if let Err(RemoteMiss::Failed(error)) = &read {
            self.on_remote_read_failed(error);
        }
        read
    }

    /// Returns the offloaded records of a topic that was tiered after the backup from which the metadata is restored. They
    /// can be read once the topic is tiered again.
    pub(super) fn forgotten_offsets(&self) -> Option<Range<Offset>> {
        let start = self.state.offloaded_start().filter(|_| !self.is_tiered())?;
        let is_forgotten = start.generation > Some(self.log.config().tiering_generation);
        is_forgotten.then(|| start.offset..self.state.local_start_offset())
    }

    /// Fails if the loaded remote tier does not reach to the local log.
    pub(super) fn check_no_gap(&self) -> Result<(), RemoteError> {
        let Some(loaded) = self.loaded_tier() else { return Ok(()) };
        match loaded.tier.gap(self.state.local_start_offset()) {
            Some(offsets) => Err(RemoteError::Gap { folder: loaded.reader.folder.clone(), offsets }),
            None => Ok(()),
        }
    }

    fn on_remote_read_failed(&mut self, error: &RemoteError) {
        if let Some(session) = &mut self.remote {
            if session.recent_read_failure().is_none() {
                tracing::warn!(%error, "leader cannot read from tiered storage");
            }
            session.read_failure = Some((error.to_string(), time::now()));
        }
    }

    /// Returns the end of a leader epoch that only the remote tier can have, if that is loaded.
    #[mutant("remote-epochs-are-forgotten", self.precedes_local_log(leader_epoch) => false)]
    pub(super) fn remote_epoch_end(&self, leader_epoch: LeaderEpoch) -> Option<EpochEnd> {
        let tier = self.tier().filter(|_| self.precedes_local_log(leader_epoch))?;
        let end = tier.epochs().end_offset_for(leader_epoch, self.state.log_end_offset())?;
        Some(EpochEnd { leader_epoch: end.leader_epoch, end_offset: end.end_offset })
    }

    /// Fails if only the manifest can tell a consumer of `leader_epoch` whether an unclean election has removed its records.
    /// Without such an election, the local start offset will do as the end of an earlier epoch.
    pub(super) fn check_epoch_is_known(&self, leader_epoch: LeaderEpoch) -> Result<(), FetchRejection> {
        let needs_manifest = self.log_start_offset().is_none() && self.precedes_local_log(leader_epoch);
        if needs_manifest && self.context.unclean_epoch(self.id) > Some(leader_epoch) {
            return Err(FetchRejection::RemoteUnavailable);
        }
        Ok(())
    }

    fn precedes_local_log(&self, leader_epoch: LeaderEpoch) -> bool {
        self.log.epochs().first().is_some_and(|first| leader_epoch < first.leader_epoch)
    }

    /// Returns the wait for the manifest, unless it has been read or the last attempt has failed.
    fn manifest_wait(&self) -> Option<RemoteWait> {
        let session = self.remote.as_ref().filter(|session| session.loaded.is_none())?;
        let wait = session.request_progress();
        session.failure.is_none().then_some(wait)
    }
}

impl Partition {
    /// Gives a new leader until `deadline` to read the manifest.
    pub(super) async fn wait_for_manifest(&self, deadline: Instant) {
        let wait = self.lock_unless_stalled().ok().and_then(|replica| replica.manifest_wait());
        if let Some(wait) = wait {
            // The caller finds out whether the manifest is there.
            let _ = time::timeout_at(deadline, wait.completed()).await;
        }
    }

    /// Continues a lookup by timestamp that has found `local` in the local log. In this order, it misses no segment that
    /// is offloaded meanwhile.
    #[mutant("lookup-skips-remote-tier", offsets.is_empty() => true)]
    pub(super) async fn search_remote(
        &self,
        timestamp: Option<WallMillis>,
        local: Option<TimestampAndOffset>,
        deadline: Instant,
    ) -> Result<Option<TimestampAndOffset>, FetchRejection> {
        let (offsets, loaded) = {
            let replica = self.lock().map_err(|_| FetchRejection::Offline)?;
            replica.state.check_epoch(None, true)?;
            let start = replica.log_start_offset().ok_or(FetchRejection::RemoteUnavailable)?;
            replica.check_no_gap().map_err(|_| FetchRejection::RemoteUnavailable)?;
            (start..replica.first_local_offset(), replica.loaded_tier().cloned())
        };
        if offsets.is_empty() {
            return Ok(local);
        }

        let loaded = loaded.ok_or(FetchRejection::RemoteUnavailable)?;
        let objects = loaded.tier.objects_from(offsets.start);
        let search = loaded.reader.search(objects, RemoteSearch { timestamp, offsets, best: local });
        let found = time::timeout_at(deadline, search).await.map_err(|_| FetchRejection::RemoteUnavailable)?;
        if let Err(error) = &found
            && let Ok(mut replica) = self.lock()
        {
            replica.on_remote_read_failed(error);
        }
        found.map_err(|_| FetchRejection::RemoteUnavailable)
    }

    /// Returns the first batch from `offset` on if only the remote tier has it, and waits for its download.
    ///
    /// # Errors
    /// If the replica is stalled, or the download fails.
    pub async fn read_offloaded_batch(&self, offset: Offset) -> Result<Option<LogSlice>, FetchRejection> {
        while self.summary().is_tiered() {
            let read = {
                let mut replica = self.lock_unless_stalled().map_err(|_| FetchRejection::Offline)?;
                if !(replica.reported_log_start()..replica.state.local_start_offset()).contains(&offset) {
                    break;
                }
                replica.read_remote(offset..Offset(i64::MAX), 0, true)
            };
            match read {
                Ok(found) => return Ok(found.and_then(|found| found.records)),
                Err(RemoteMiss::Failed(_)) => return Err(FetchRejection::RemoteUnavailable),
                Err(RemoteMiss::Pending(wait)) => wait.completed().await,
            }
        }
        Ok(None)
    }
}
