//! Files and directories that only their owner can read. A simulated disk has no permissions.

use super::{Backend, Disk, OpenMode};
use std::{
    fs, io,
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
};

impl Disk {
    /// Writes and syncs a file, which other users can at no time open if it is new. It is durable after the next sync
    /// of its directory.
    ///
    /// # Errors
    /// Any I/O error.
    pub async fn write_private(&self, path: &str, contents: &[u8]) -> io::Result<()> {
        let mut private = fs::File::options();
        private.append(true).create(true).mode(0o600);
        either!(&self.0, Backend, real => real.call_at(path, |path| private.open(path).map(drop))?, _ => ());
        let file = self.open(path, OpenMode::Create)?;
        file.truncate(0)?;
        file.append(contents)?;
        file.sync().await
    }

    /// Denies other users all access to a directory.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn make_directory_private(&self, path: &str) -> io::Result<()> {
        let private = fs::Permissions::from_mode(0o700);
        either!(&self.0, Backend,
            real => real.call_at(path, |path| fs::set_permissions(path, private)),
            _ => Ok(()))
    }
}
