//! Reads the leader epochs of a log from `leader-epoch-checkpoint`, or from the batch headers if that is unusable.

use super::{LogLoader, epochs::assign_epoch, read_if_present};
use crate::{durability::EPOCHS_FILE, error::LogError, leader_epochs::LeaderEpochs};

impl LogLoader {
    /// Returns the checkpoint's epochs, or `None` if they must be rebuilt.
    pub(super) fn read_epochs(&self) -> Result<Option<LeaderEpochs>, LogError> {
        let path = format!("{}/{EPOCHS_FILE}", self.directory);
        let Some(bytes) = read_if_present(&self.disk, &path)? else { return Ok(None) };
        match LeaderEpochs::parse(&String::from_utf8_lossy(&bytes)) {
            // Treat an empty file as missing, because it may have lost its contents. If the log has no epochs, the
            // rebuild finds none.
            Ok(epochs) if epochs.entries().is_empty() => Ok(None),
            Ok(epochs) if epochs.encode().as_bytes() == bytes => Ok(Some(epochs)),
            Ok(_) => {
                tracing::warn!(path, "leader epoch checkpoint has conflicting entries: rebuilding it from the log");
                Ok(None)
            }
            Err(reason) => {
                tracing::warn!(path, reason, "leader epoch checkpoint is malformed: rebuilding it from the log");
                Ok(None)
            }
        }
    }

    /// Rebuilds the leader epochs from the batch headers of the segments that are already open.
    pub(super) fn epochs_from_headers(&mut self) -> Result<(), LogError> {
        for segment in &self.segments {
            let mut headers = segment.headers(0, segment.size);
            while let Some((header, _)) = headers.next()? {
                assign_epoch(&mut self.epochs, &header);
            }
        }
        Ok(())
    }
}
