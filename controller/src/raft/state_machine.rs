//! The metadata image as openraft's state machine: applies committed entries in order, takes and installs snapshots.
//!
//! The image lives in memory. After a restart it is the last snapshot's, and openraft applies the committed entries after
//! it again. A snapshot is one file, replaced atomically. It never decides anything: a batch is applied as it is, or not
//! at all when it was decided in another term or for another offset.

use super::{
    admission::VoterSet,
    applied::AppliedMetadata,
    log_store::frames::{self, FileTail},
    types::{self, ApplyResult, LogId, MetadataBatch, RaftTypes, Snapshot, SnapshotMeta, StoredMembership},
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
    observe::emit,
    sync::{AsyncMutex, Lock},
    task,
};
use std::{io, sync::Arc};

/// The rank of the position's lock. Nothing else is locked under it.
const RANK: u8 = 42;

/// The state machine. Clones are the same.
#[derive(Clone)]
pub struct StateMachine(Arc<Shared>);

struct Shared {
    applied: AppliedMetadata,
    position: Lock<AppliedPosition>,
    snapshots: SnapshotFile,
    /// How many bytes of records before the last snapshot are kept for who follows the metadata log.
    recent_bytes_max: usize,
    metadata_versions: FeatureRange,
}

/// How far the Raft log was applied.
#[derive(Clone, Default)]
struct AppliedPosition {
    last: Option<LogId>,
    membership: StoredMembership,
    /// Bytes of the records that were applied since the last snapshot began.
    bytes_since_snapshot: usize,
}

impl AppliedPosition {
    fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.last, last_membership: self.membership.clone() }
    }
}

/// The file that holds the last snapshot.
struct SnapshotFile {
    disk: Disk,
    file: String,
    /// The last entry that the file covers. Held while it is replaced, so that an older one never replaces a newer.
    covered: AsyncMutex<Option<LogId>>,
    /// The voters that readers see in the file.
    voters: Lock<Option<VoterSet>>,
}

impl SnapshotFile {
    fn read(&self) -> io::Result<Option<Snapshot>> {
        if !self.disk.exists(&self.file) {
            return Ok(None);
        }
        let bytes = self.disk.read(&self.file)?;
        let scan = frames::scan(&bytes);
        let [meta, image] = scan.payloads[..] else { return Err(self.unreadable("it is damaged")) };
        if scan.end != FileTail::Intact {
            return Err(self.unreadable("it is damaged"));
        }
        let mut meta: SnapshotMeta = postcard::from_bytes(meta).map_err(|error| self.unreadable(&error.to_string()))?;
        if let Some(voters) = &*self.voters.lock() {
            let mut membership = meta.last_membership.membership().clone();
            types::replace_voters(&mut membership, voters);
            meta.last_membership = StoredMembership::new(*meta.last_membership.log_id(), membership);
        }
        Ok(Some(Snapshot { meta, snapshot: Bytes::copy_from_slice(image) }))
    }

    fn unreadable(&self, reason: &str) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, format!("the snapshot {} cannot be read: {reason}", self.file))
    }

    async fn write(&self, meta: &SnapshotMeta, image: &[u8]) -> io::Result<()> {
        let mut covered = self.covered.lock().await;
        if *covered >= meta.last_log_id {
            return Ok(());
        }
        let mut bytes = Vec::with_capacity(image.len() + 256);
        frames::write(&mut bytes, 0, &postcard::to_stdvec(meta).map_err(io::Error::other)?);
        frames::write(&mut bytes, 0, image);
        self.disk.write_atomically(&self.file, &bytes).await?;
        *covered = meta.last_log_id;
        Ok(())
    }
}

impl StateMachine {
    /// An empty state machine whose snapshots are in this directory; openraft restores it from there.
    ///
    /// # Errors
    /// When the snapshot on the disk cannot be read.
    pub fn open(
        disk: &Disk,
        directory: &str,
        recent_bytes_max: usize,
        metadata_versions: FeatureRange,
    ) -> io::Result<Self> {
        let (disk, file) = (disk.clone(), format!("{directory}/snapshot"));
        let mut snapshots = SnapshotFile { disk, file, covered: AsyncMutex::new(None), voters: Lock::new(RANK, None) };
        if let Some(Snapshot { meta, .. }) = snapshots.read()? {
            snapshots.covered = AsyncMutex::new(meta.last_log_id);
            *snapshots.voters.lock() =
                Some(VoterSet(meta.last_membership.voter_ids().collect())).filter(|ids| !ids.0.is_empty());
        }
        let position = Lock::new(RANK, AppliedPosition::default());
        Ok(Self(Arc::new(Shared {
            applied: AppliedMetadata::default(),
            position,
            snapshots,
            recent_bytes_max,
            metadata_versions,
        })))
    }

    /// Makes readers of the snapshot see these voters, and returns those that its file names. Called before Raft starts.
    pub fn replace_voters(&self, voters: &VoterSet) -> Option<VoterSet> {
        self.0.snapshots.voters.lock().replace(voters.clone())
    }

    /// The last entry that was applied.
    pub fn last_applied(&self) -> Option<LogId> {
        self.0.position.lock().last
    }

    /// Waits until so many bytes of records were applied since the last snapshot began.
    pub async fn wait_for_bytes_since_snapshot(&self, bytes: usize) {
        let mut end = self.0.applied.watch_end();
        while self.0.position.lock().bytes_since_snapshot < bytes && end.changed().await.is_ok() {}
    }

    fn check_supported(&self, metadata_version: i16) -> io::Result<()> {
        UnsupportedMetadataVersion::check(metadata_version, self.0.metadata_versions).map_err(io::Error::other)
    }

    /// What has been applied.
    pub fn applied(&self) -> &AppliedMetadata {
        &self.0.applied
    }

    /// Applies a batch decided in `batch.term` and appended in `term`.
    fn apply_batch(&self, term: u64, batch: &MetadataBatch) -> io::Result<ApplyResult> {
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
        self.0.applied.advance(image, batch.records.iter().map(|encoded| encoded.0.clone()));
        self.0.position.lock().bytes_since_snapshot += batch.size();
        for (offset, record) in records {
            emit(|| ControllerEvent::Applied { offset, record });
        }
        self.0.applied.notify_waiters();
        Ok(ApplyResult::Applied(first))
    }

    /// Lets go of records that the snapshot covers.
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
                EntryPayload::Normal(batch) => self.apply_batch(entry.log_id.committed_leader_id().term, batch)?,
                EntryPayload::Blank | EntryPayload::Membership(_) => ApplyResult::Applied(self.0.applied.end()),
            };
            {
                let mut position = self.0.position.lock();
                position.last = Some(entry.log_id);
                if let EntryPayload::Membership(membership) = &entry.payload {
                    position.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                }
            }
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<MetadataSnapshotBuilder> {
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> MetadataSnapshotBuilder {
        // Entries are applied by the task that asks this, so the image and the position belong together.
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
        self.0.snapshots.write(meta, &snapshot).await?;
        self.0.applied.replace(image.clone());
        {
            let mut position = self.0.position.lock();
            position.bytes_since_snapshot = 0;
            position.last = meta.last_log_id;
            position.membership = meta.last_membership.clone();
        }
        emit(|| ControllerEvent::SnapshotInstalled { next: image.offset(), digest: image.digest() });
        self.0.applied.notify_waiters();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        self.0.snapshots.read()
    }
}

/// An image at one moment, to be made a snapshot while the state machine goes on.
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
