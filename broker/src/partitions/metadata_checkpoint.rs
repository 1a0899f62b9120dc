//! The file that says which metadata the logs of a directory were written under.
//!
//! The broker registers with it, so that controllers which were restored while the broker was down notice what they have lost. It is
//! written in the background and may lag by a second after a crash; a broker that crashed leaves every ISR anyway.

use super::ReplicaManager;
use crate::failure::METADATA_CHECKPOINT;
use protocol::internal::MetadataCheckpoint;
use storage::LogError;

impl ReplicaManager {
    /// The newest checkpoint in any log directory. One that cannot be read counts as missing.
    pub fn read_metadata_checkpoint(&self) -> Option<MetadataCheckpoint> {
        let files = self.live_directories().filter_map(|(_, directory)| directory.disk.read(METADATA_CHECKPOINT).ok());
        // Offsets go back with a restore, and producer ids do not.
        files
            .filter_map(|bytes| MetadataCheckpoint::decode(&bytes))
            .max_by_key(|checkpoint| (checkpoint.next_producer_id, checkpoint.position.offset))
    }

    /// Replaces the checkpoint of a directory if the metadata changed. Until the metadata holds this start of the broker, the
    /// controller may not have acted on the old one.
    pub(super) async fn write_metadata_checkpoint(&self, number: usize) {
        let directory = &self.directories[number];
        if directory.has_failed() || !self.replicas.lock().is_active {
            return;
        }
        let mut checkpoints = directory.checkpoints.lock().await;
        let image = self.context.image.get();
        if checkpoints.metadata_offset == image.offset() {
            return;
        }
        match directory.disk.write_atomically(METADATA_CHECKPOINT, &image.checkpoint().encode()).await {
            Ok(()) => checkpoints.metadata_offset = image.offset(),
            Err(error) => self.fail_on_error(number, Err(LogError::io("write", METADATA_CHECKPOINT, error))),
        }
    }
}
