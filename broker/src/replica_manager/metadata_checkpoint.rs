//! The metadata checkpoint: a file in each log directory with the metadata position under which its logs were written.
//!
//! The broker sends the checkpoint when it registers, so that controllers that were restored from a backup while the
//! broker was down detect their metadata loss. The file is written in the background and may be a second behind after a
//! crash; a broker that crashed leaves every ISR anyway.

use super::{ReplicaManager, earlier_cleanup::EarlierCleanup};
use crate::failure::METADATA_CHECKPOINT;
use protocol::internal::{MetadataCheckpoint, MetadataPosition};
use runtime::mutant;
use storage::LogError;

impl ReplicaManager {
    /// Returns the position of the latest metadata on which the replicas may have acted.
    pub fn metadata_position(&self) -> MetadataPosition {
        self.context.image.position()
    }

    /// Returns the newest checkpoint of all online log directories. An unreadable checkpoint counts as missing.
    pub fn read_metadata_checkpoint(&self) -> Option<MetadataCheckpoint> {
        self.read_newest_checkpoint().map(|(checkpoint, _)| checkpoint)
    }

    /// Reads what the topics' configs deleted when the broker last ran. Call it before the metadata arrives.
    pub fn load_earlier_cleanup(&self) {
        if let Some((checkpoint, appendix)) = self.read_newest_checkpoint() {
            *self.earlier_cleanup.lock() = EarlierCleanup::decode(checkpoint.position, &appendix).unwrap_or_default();
        }
    }

    fn read_newest_checkpoint(&self) -> Option<(MetadataCheckpoint, Vec<u8>)> {
        let files = self.live_directories().filter_map(|(_, directory)| directory.disk.read(METADATA_CHECKPOINT).ok());
        let decode = |bytes: &[u8]| {
            MetadataCheckpoint::decode_with_appendix(bytes)
                .map(|(checkpoint, appendix)| (checkpoint, appendix.to_vec()))
        };
        // A restore rewinds metadata offsets, but not producer ids.
        files
            .filter_map(|bytes| decode(&bytes))
            .max_by_key(|(checkpoint, _)| (checkpoint.next_producer_id, checkpoint.position.offset))
    }

    /// Returns the text of a file that the broker can do without, from each log directory in which it is readable.
    pub(crate) fn read_hints(&self, file: &str) -> impl Iterator<Item = String> {
        let files = self.live_directories().filter_map(move |(_, directory)| directory.disk.read(file).ok());
        files.map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Writes such a file into each log directory.
    pub(crate) async fn write_hints(&self, file: &'static str, text: &str) {
        let disks: Vec<_> =
            self.live_directories().map(|(number, directory)| (number, directory.disk.clone())).collect();
        let writes = disks.into_iter().map(|(number, disk)| async move {
            let written = disk.write_atomically(file, text.as_bytes()).await;
            self.fail_on_error(number, written.map_err(|error| LogError::io("write", file, error)));
        });
        futures_util::future::join_all(writes).await;
    }

    /// Rewrites the checkpoint of a directory if the metadata has changed. Does nothing until the metadata contains
    /// this incarnation's registration, because the controller may not have acted on the old checkpoint yet.
    #[mutant("isr-response-is-not-checkpointed", self.context.image.checkpoint_ahead() => None)]
    pub(super) async fn write_metadata_checkpoint(&self, number: usize) {
        let directory = &self.directories[number];
        if directory.has_failed() || !self.replicas.lock().is_active || !self.topics_to_spare().is_empty() {
            return;
        }
        let mut checkpoints = directory.checkpoints.lock().await;
        let ahead = self.context.image.checkpoint_ahead();
        let image = self.context.image.get();
        let offset = ahead.map_or(image.offset(), |ahead| ahead.position.offset);
        if checkpoints.metadata_offset == offset {
            return;
        }
        let checkpoint = ahead.unwrap_or_else(|| image.checkpoint());
        let bytes = checkpoint.encode_with(&EarlierCleanup::encode(&image, &self.properties));
        match directory.disk.write_atomically(METADATA_CHECKPOINT, &bytes).await {
            Ok(()) => checkpoints.metadata_offset = offset,
            Err(error) => self.fail_on_error(number, Err(LogError::io("write", METADATA_CHECKPOINT, error))),
        }
    }
}
