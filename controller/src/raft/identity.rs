//! The file `quorum-identity`: the quorum to which a metadata directory belongs, and its directory id there.
//!
//! A formatted directory may help to found one quorum, and this file records that it no longer may. It is beside the
//! metadata log, so that it outlasts a log that is lost or moved away. It is durable before the controller applies a
//! record of the quorum, and so before anyone can act on one.
//!
//! A log overrules the file, which is written again if it is missing, corrupt, or older than a restored log.

use super::log_store::frames;
use protocol::ids::{DirectoryId, TermId};
use runtime::{
    disk::Disk,
    mutant,
    sync::{AsyncMutex, watch},
};
use serde::{Deserialize, Serialize};
use std::io;

/// The file in the metadata directory that names its quorum. A directory that has it never founds one.
pub const IDENTITY_FILE: &str = "quorum-identity";

/// The contents of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumIdentity {
    /// The random id of the quorum's first term.
    pub quorum_id: TermId,
    /// A copy of `directory.id`, which has no checksum in `meta.properties`.
    pub directory_id: DirectoryId,
}

/// The file of one metadata directory.
pub struct IdentityFile {
    disk: Disk,
    directory_id: DirectoryId,
    existed: bool,
    contents: watch::Sender<Option<QuorumIdentity>>,
    writing: AsyncMutex<()>,
}

impl IdentityFile {
    /// Reads the file, if there is one. `directory_id` is that of `meta.properties`.
    ///
    /// # Errors
    /// If the read fails.
    #[mutant("lost-log-founds-again", Some(bytes?) => None::<Vec<u8>>)]
    pub fn open(disk: &Disk, directory_id: DirectoryId) -> io::Result<Self> {
        let bytes = match disk.read(IDENTITY_FILE) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            bytes => Some(bytes?),
        };
        let decode = |bytes: &[u8]| postcard::from_bytes(frames::scan(bytes).payloads.first()?).ok();
        let contents = watch::channel(bytes.as_deref().and_then(decode)).0;
        Ok(Self { disk: disk.clone(), directory_id, existed: bytes.is_some(), contents, writing: AsyncMutex::new(()) })
    }

    /// Returns whether the directory has ever belonged to a quorum. A corrupt file still shows that.
    pub fn exists(&self) -> bool {
        self.existed || self.contents().is_some()
    }

    /// Returns what the file says, unless it is missing or corrupt.
    pub fn contents(&self) -> Option<QuorumIdentity> {
        *self.contents.borrow()
    }

    /// Durably records the quorum, if it has an id yet and the file says anything else.
    ///
    /// # Errors
    /// If a disk operation fails.
    pub async fn record(&self, quorum_id: Option<TermId>) -> io::Result<()> {
        let identity = quorum_id.map(|quorum_id| QuorumIdentity { quorum_id, directory_id: self.directory_id });
        let Some(identity) = identity.filter(|_| identity != self.contents()) else { return Ok(()) };
        let _writing = self.writing.lock().await;
        let mut bytes = Vec::new();
        frames::write(&mut bytes, 0, &postcard::to_vec(&identity).map_err(io::Error::other)?);
        self.disk.write_atomically(IDENTITY_FILE, &bytes).await?;
        self.contents.send_replace(Some(identity));
        tracing::info!(quorum_id = %identity.quorum_id, "controller recorded the id of its quorum");
        Ok(())
    }
}
