//! Pure. The *owner record*, which has the id of a store, how far the metadata log of its cluster is, and which folders
//! that uses.
//!
//! It keeps other clusters from deleting those folders: a copy of this one, and one that is asked to restore a topic.

use super::{RemoteFormatError, seal, unseal};
use protocol::ids::{MetadataOffset, TermId, WallMillis};
use protocol::internal::MetadataPosition;
use serde::{Deserialize, Serialize};

/// The name of the owner record in the cluster's folder.
pub const OWNER_NAME: &str = "owner";
/// The age at which a running cluster writes the record again.
const RENEWAL_MS: u64 = 60_000;
/// The age at which the cluster no longer counts as running.
const EXPIRY_MS: i64 = 10 * 60_000;

/// What a broker of the cluster has last seen of its metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerRecord {
    store_id: String,
    offset: MetadataOffset,
    term_id: Option<TermId>,
    folders: Vec<String>,
    written_at: WallMillis,
}

impl OwnerRecord {
    /// `folders` has the path of each tiered topic, as of `position`.
    pub fn new(store_id: String, position: MetadataPosition, folders: Vec<String>, now: WallMillis) -> Self {
        Self { store_id, offset: position.offset, term_id: position.term_id, folders, written_at: now }
    }

    /// Returns the bytes to store.
    pub fn encode(&self) -> Vec<u8> {
        seal(self)
    }

    /// Verifies and parses stored bytes.
    ///
    /// # Errors
    /// If they are corrupt, or of a later version.
    pub fn decode(bytes: &[u8]) -> Result<Self, RemoteFormatError> {
        unseal(bytes)
    }

    /// Returns the random id that the store got with its first record. A copy of the store has the same one.
    pub fn store_id(&self) -> &str {
        &self.store_id
    }

    /// Returns the position that a broker's metadata must contain before the broker may change the store.
    pub fn position(&self) -> MetadataPosition {
        MetadataPosition { offset: self.offset, term_id: self.term_id }
    }

    /// Returns whether a broker at `position` has no reason to replace the record.
    pub fn is_current(&self, position: MetadataPosition, now: WallMillis) -> bool {
        self.position() == position && now.0.abs_diff(self.written_at.0) < RENEWAL_MS
    }

    /// Returns whether the cluster has had a topic in `folder` within the last ten minutes.
    pub fn uses(&self, folder: &str, now: WallMillis) -> bool {
        now.0.saturating_sub(self.written_at.0) < EXPIRY_MS && self.folders.iter().any(|used| used == folder)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POSITION: MetadataPosition = MetadataPosition { offset: MetadataOffset(3), term_id: Some(TermId(7)) };

    fn record() -> OwnerRecord {
        OwnerRecord::new("s".to_owned(), POSITION, vec!["a".to_owned()], WallMillis(1))
    }

    #[test]
    fn owner_record_keeps_format_of_version_1() {
        let bytes = record().encode();
        assert_eq!(bytes[..bytes.len() - 4], [1, 1, b's', 6, 1, 7, 1, 1, b'a', 2]);
        assert_eq!(OwnerRecord::decode(&bytes), Ok(record()));
    }

    #[test]
    fn owner_record_is_renewed_when_metadata_or_time_has_moved() {
        assert!(record().is_current(POSITION, WallMillis(2)));
        assert!(!record().is_current(POSITION, WallMillis(60_001)));
        assert!(!record().is_current(MetadataPosition { offset: MetadataOffset(4), ..POSITION }, WallMillis(2)));
    }

    #[test]
    fn owner_record_protects_its_folders_until_it_expires() {
        assert!(record().uses("a", WallMillis(0)), "the reader's clock may be behind");
        assert!(record().uses("a", WallMillis(EXPIRY_MS)));
        assert!(!record().uses("a", WallMillis(EXPIRY_MS + 1)));
        assert!(!record().uses("b", WallMillis(1)));
    }
}
