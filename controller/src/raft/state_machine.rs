//! The Raft state machine: applies committed entries to the metadata image in order, and builds and installs snapshots.
//!
//! The image is held in memory. After a restart it is loaded from the latest snapshot, and openraft replays the
//! committed entries that follow. The snapshot is a single file that is replaced atomically. The state machine contains
//! no controller logic: it applies a batch unchanged, or skips it if it was generated in a different term or for a
//! different offset.

use super::{
    applied::AppliedMetadata,
    identity::IdentityFile,
    log_store::frames::{self, FileTail},
    reporting::{applied_members, entry_id, listed_members},
    types::{self, ApplyResult, LogId, Membership, MetadataBatch, RaftTypes, Snapshot, SnapshotMeta, StoredMembership},
};
use crate::event::ControllerEvent;
use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use metadata::{
    delta,
    image::{Image, UnsupportedMetadataVersion},
    record::{FeatureRange, Record},
};
use openraft::{
    EntryPayload, OptionalSend,
    storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine},
};
use protocol::ids::MetadataOffset;
use runtime::{
    disk::Disk,
    mutant,
    observe::emit,
    sync::{AsyncMutex, Lock, LockRank},
    task,
};
use std::{io, sync::Arc};

/// A handle to the state machine. Clones share the state.
#[derive(Clone)]
pub struct StateMachine(Arc<Shared>);

struct Shared {
    applied: AppliedMetadata,
    position: Lock<AppliedPosition>,
    snapshots: SnapshotFile,
    identity: Arc<IdentityFile>,
    /// The bytes of records retained for fetching brokers after a snapshot covers them.
    recent_bytes_max: usize,
    metadata_versions: FeatureRange,
}

/// The position up to which the Raft log has been applied.
#[derive(Clone, Default)]
struct AppliedPosition {
    last: Option<LogId>,
    membership: StoredMembership,
    /// The bytes of records applied since the last snapshot was started.
    bytes_since_snapshot: usize,
}

impl AppliedPosition {
    /// Moves to the end of a snapshot.
    #[mutant("snapshot-keeps-old-voters", meta.last_membership.clone() => self.membership.clone())]
    fn adopt(&mut self, meta: &SnapshotMeta) {
        self.bytes_since_snapshot = 0;
        self.last = meta.last_log_id;
        self.membership = meta.last_membership.clone();
    }

    fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.last, last_membership: self.membership.clone() }
    }
}

/// The file that holds the latest snapshot.
struct SnapshotFile {
    disk: Disk,
    file: String,
    /// The last entry that the file covers. Locked during a write, so that an older snapshot never replaces a newer
    /// one.
    covered: AsyncMutex<Option<LogId>>,
    /// The membership that the file had at startup.
    first_membership: Option<Membership>,
}

impl SnapshotFile {
    fn read(&self) -> io::Result<Option<Snapshot>> {
        if !self.disk.exists(&self.file) {
            return Ok(None);
        }
        let bytes = self.disk.read(&self.file)?;
        let scan = frames::scan(&bytes);
        let [meta, image] = scan.payloads[..] else { return Err(self.unreadable("the file is corrupt")) };
        if scan.end != FileTail::Intact {
            return Err(self.unreadable("the file is corrupt"));
        }
        let meta: SnapshotMeta = postcard::from_bytes(meta).map_err(|error| self.unreadable(&error.to_string()))?;
        Ok(Some(Snapshot { meta, snapshot: Bytes::copy_from_slice(image) }))
    }

    fn unreadable(&self, reason: &str) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, format!("cannot read snapshot {}: {reason}", self.file))
    }

    async fn write(&self, meta: &SnapshotMeta, image: &[u8]) -> io::Result<()> {
        let mut covered = self.covered.lock().await;
        if *covered >= meta.last_log_id {
            return Ok(());
        }
        let mut bytes = Vec::with_capacity(image.len() + 256);
        frames::write(&mut bytes, 0, &postcard::to_vec(meta).map_err(io::Error::other)?);
        frames::write(&mut bytes, 0, image);
        self.disk.write_atomically(&self.file, &bytes).await?;
        *covered = meta.last_log_id;
        Ok(())
    }
}

impl StateMachine {
    /// Creates an empty state machine with its snapshot in `directory`. openraft then restores it from that snapshot.
    ///
    /// # Errors
    /// If the snapshot on disk cannot be read.
    pub fn open(
        disk: &Disk,
        directory: &str,
        identity: Arc<IdentityFile>,
        recent_bytes_max: usize,
        metadata_versions: FeatureRange,
    ) -> io::Result<Self> {
        let disk = disk.clone();
        let file = format!("{directory}/snapshot");
        let mut snapshots = SnapshotFile { disk, file, covered: AsyncMutex::new(None), first_membership: None };
        if let Some(Snapshot { meta, .. }) = snapshots.read()? {
            snapshots.covered = AsyncMutex::new(meta.last_log_id);
            let membership = meta.last_membership.membership();
            snapshots.first_membership = membership.voter_ids().next().map(|_| membership.clone());
        }
        let position = Lock::new(LockRank::RaftStateMachine, AppliedPosition::default());
        Ok(Self(Arc::new(Shared {
            applied: AppliedMetadata::default(),
            position,
            snapshots,
            identity,
            recent_bytes_max,
            metadata_versions,
        })))
    }

    /// Returns the membership that the snapshot had at startup, if there was one.
    pub fn first_membership(&self) -> Option<Membership> {
        self.0.snapshots.first_membership.clone()
    }

    /// Returns the id of the last applied entry.
    pub fn last_applied(&self) -> Option<LogId> {
        self.0.position.lock().last
    }

    /// Waits until `bytes` bytes of records have been applied since the last snapshot was started.
    pub async fn wait_for_bytes_since_snapshot(&self, bytes: usize) {
        let mut end = self.0.applied.watch_end();
        while self.0.position.lock().bytes_since_snapshot < bytes && end.changed().await.is_ok() {}
    }

    fn check_supported(&self, metadata_version: i16) -> io::Result<()> {
        UnsupportedMetadataVersion::check(metadata_version, self.0.metadata_versions).map_err(io::Error::other)
    }

    /// Returns the applied metadata.
    pub fn applied(&self) -> &AppliedMetadata {
        &self.0.applied
    }

    /// Applies a batch that was generated in `batch.term` and appended in `term`. Skips it if it is stale.
    #[mutant("snapshot-counts-records-as-bytes", batch.size() => batch.records.len())]
    async fn apply_batch(&self, term: u64, batch: &MetadataBatch) -> io::Result<ApplyResult> {
        let mut image = self.0.applied.image();
        let first = image.offset();
        if batch.term != term || batch.first != first {
            runtime::reachable!("controller: a stale decision is not applied");
            return Ok(ApplyResult::Stale);
        }
        let mut records = Vec::with_capacity(batch.records.len());
        for encoded in &batch.records {
            let record = Record::decode(&encoded.0).map_err(io::Error::other)?;
            self.check_supported(record.metadata_version())?;
            let offset = image.offset();
            delta::apply(&mut image, offset, &record);
            records.push((offset, Arc::new(record)));
        }
        self.0.identity.record(image.quorum_id()).await?;
        self.0.applied.advance(image, batch.records.iter().map(|encoded| encoded.0.clone()));
        self.0.position.lock().bytes_since_snapshot += batch.size();
        for (offset, record) in records {
            emit(|| ControllerEvent::Applied { offset, record });
        }
        self.0.applied.notify_waiters();
        Ok(ApplyResult::Applied(first))
    }

    /// Drops retained records that the snapshot covers, down to `recent_bytes_max`.
    fn trim(&self, snapshot: MetadataOffset) {
        self.0.applied.trim(snapshot, self.0.recent_bytes_max);
    }
}

impl RaftStateMachine<RaftTypes> for StateMachine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = MetadataSnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let position = self.0.position.lock();
        Ok((position.last, position.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<RaftTypes>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            {
                let last = self.0.position.lock().last;
                let next = last.map_or(0, |last| last.index + 1);
                assert_eq!(entry.log_id.index, next, "entries are applied in order, each once; the last was {last:?}");
            }
            let outcome = match &entry.payload {
                EntryPayload::Normal(batch) => self.apply_batch(entry.log_id.committed_leader_id().term, batch).await?,
                EntryPayload::Blank | EntryPayload::Membership(_) => ApplyResult::Applied(self.0.applied.end()),
            };
            let membership =
                types::membership_in(&entry).map(|it| StoredMembership::new(Some(entry.log_id), it.clone()));
            emit(|| ControllerEvent::EntryApplied { entry: entry_id(entry.log_id), members: listed_members(&entry) });
            {
                let mut position = self.0.position.lock();
                position.last = Some(entry.log_id);
                if let Some(membership) = membership {
                    position.membership = membership;
                }
            }
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> MetadataSnapshotBuilder {
        // The calling task also applies the entries, so the image and the position are consistent.
        let meta = {
            let mut position = self.0.position.lock();
            position.bytes_since_snapshot = 0;
            position.meta()
        };
        MetadataSnapshotBuilder { machine: self.clone(), meta, image: self.0.applied.image() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: Bytes) -> io::Result<()> {
        let bytes = snapshot.clone();
        let image = task::blocking(move || Image::decode(&bytes)).await?.map_err(io::Error::other)?;
        self.check_supported(image.features.metadata_version())?;
        self.0.identity.record(image.quorum_id()).await?;
        self.0.snapshots.write(meta, &snapshot).await?;
        self.0.applied.replace(image.clone());
        let members = {
            let mut position = self.0.position.lock();
            position.adopt(meta);
            applied_members(&position.membership)
        };
        let last = meta.last_log_id.map(entry_id);
        emit(|| ControllerEvent::SnapshotInstalled { next: image.offset(), digest: image.digest(), last, members });
        self.0.applied.notify_waiters();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.0.snapshots.read()
    }
}

/// A point-in-time image that is written as a snapshot while the state machine keeps applying entries.
pub struct MetadataSnapshotBuilder {
    machine: StateMachine,
    meta: SnapshotMeta,
    image: Image,
}

impl RaftSnapshotBuilder<RaftTypes> for MetadataSnapshotBuilder {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let image = self.image.clone();
        let image = task::blocking(move || image.encode()).await?;
        self.machine.0.snapshots.write(&self.meta, &image).await?;
        self.machine.trim(self.image.offset());
        Ok(Snapshot { meta: self.meta.clone(), snapshot: image })
    }
}

#[cfg(test)]
mod tests;
