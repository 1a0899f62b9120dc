//! Pure. The remote tier of a partition (KIP-405): its formats in the object store, and the rules for copying and retention.
//!
//! ```text
//!  log start           local start        remote end                log end
//!      |-- object --|-- object --|-- object --|
//!                          |--- segment ---|--- segment ---|-- active --|
//! ```
//!
//! A partition's folder in the store has immutable objects with batches, and one [`Manifest`] that lists them. The local
//! tier is an ordinary [`crate::Log`] that knows nothing of them. Only the leader has a [`RemoteTier`].
//!
//! Every byte in the store is covered by a checksum, including the fields of batch headers that Kafka's CRC omits.

mod claim;
mod manifest;
mod object;
mod owner;
mod search;
mod tier;

pub use claim::{ClaimDecision, Claimant, LocalHistory};
pub use manifest::{MANIFEST_NAME, Manifest, ManifestTopic, ObjectId, RemoteObject};
pub use object::{Block, BlockEntry, ObjectBuilder, ObjectIndex};
pub use owner::{OWNER_NAME, OwnerRecord};
pub use search::RemoteSearch;
pub use tier::{LocalSegment, RemoteTier};

use protocol::record_batch::crc32c;
use serde::{Serialize, de::DeserializeOwned};

/// The first byte of a manifest, an index and an owner record. A test has the bytes of this version.
const FORMAT_VERSION: u8 = 1;

/// The reason why bytes from the object store cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemoteFormatError {
    /// The bytes are not those that were written.
    #[error("the data is corrupt or incomplete")]
    Corrupt,
    /// A later version of gregor wrote them.
    #[error("the data has format version {0}: upgrade gregor")]
    UnknownVersion(u8),
}

/// Returns the format version, the value in postcard's encoding, and the CRC-32C of both.
fn seal(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = vec![FORMAT_VERSION];
    postcard::to_extend(value, &mut bytes).expect("numbers and strings can be serialized");
    let checksum = crc32c(&bytes);
    bytes.extend(checksum.to_be_bytes());
    bytes
}

fn unseal<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, RemoteFormatError> {
    let (covered, checksum) = bytes.split_last_chunk::<4>().ok_or(RemoteFormatError::Corrupt)?;
    if crc32c(covered) != u32::from_be_bytes(*checksum) {
        return Err(RemoteFormatError::Corrupt);
    }
    match covered {
        [FORMAT_VERSION, encoded @ ..] => postcard::from_bytes(encoded).map_err(|_| RemoteFormatError::Corrupt),
        [version, ..] => Err(RemoteFormatError::UnknownVersion(*version)),
        [] => Err(RemoteFormatError::Corrupt),
    }
}

#[cfg(test)]
mod tests;
