//! Small files of a local cluster, with errors that name them.

use crate::SupervisorError;
use std::{
    fs::{self, File, Permissions},
    io::{self, Read, Seek, SeekFrom, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::Path,
};
use tempfile::TempDir;

/// The bits of a mode that admit users other than the owner.
const OTHER_USERS: u32 = 0o077;
pub(crate) const GITIGNORE: &str = ".gitignore";

/// Returns a function that adds the path to an error.
pub(crate) fn at(path: &Path) -> impl Fn(io::Error) -> SupervisorError {
    move |error| SupervisorError::failed(format!("{}: {error}", path.display()))
}

pub(crate) fn read_text(path: &Path) -> Result<String, SupervisorError> {
    Ok(runtime::text::decode(&fs::read(path).map_err(at(path))?))
}

/// Replaces a file atomically, because other processes may read it, and creates its directory. Without its files, a
/// cluster could not start after a power loss, so they are synced.
pub(crate) fn write(path: &Path, text: &str) -> Result<(), SupervisorError> {
    let temporary = path.with_extension(format!("{}.tmp", std::process::id()));
    path.parent().map_or(Ok(()), fs::create_dir_all).map_err(at(path))?;
    let replace = || {
        let mut file = File::create(&temporary)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, path)?;
        sync_directory_of(path)
    };
    replace().map_err(at(path))
}

fn sync_directory_of(path: &Path) -> io::Result<()> {
    File::open(path.with_file_name("."))?.sync_all()
}

/// Creates a directory that will have only gregor's files, and makes git ignore it. Keeps a `.gitignore` of the user's.
///
/// # Errors
/// The directory cannot be written.
pub fn hide_from_git(folder: &Path) -> Result<(), SupervisorError> {
    let path = folder.join(GITIGNORE);
    if path.exists() { Ok(()) } else { write(&path, "*\n") }
}

/// Closes an existing file or directory to all users but its owner.
pub(crate) fn make_private(path: &Path) -> Result<(), SupervisorError> {
    let mode = path.metadata().map_err(at(path))?.permissions().mode();
    match fs::set_permissions(path, Permissions::from_mode(mode & !OTHER_USERS)) {
        // Another user has shared it on purpose, or its file system has no modes.
        Err(error) if matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::Unsupported) => Ok(()),
        outcome => outcome.map_err(at(path)),
    }
}

/// Makes sure that a directory for gregor's data exists, that only its owner can enter it, and that it survives a crash.
///
/// # Errors
/// The directory cannot be created.
pub fn create_private_directory(path: &Path) -> Result<(), SupervisorError> {
    runtime::disk::Disk::real(path).map_err(at(path))?;
    make_private(path)
}

/// Creates a temporary directory in `parent` that no other user has ever been able to enter.
///
/// # Errors
/// The directory cannot be created.
pub fn private_temporary_directory(prefix: &str, parent: &Path) -> io::Result<TempDir> {
    tempfile::Builder::new().prefix(prefix).permissions(Permissions::from_mode(0o700)).tempdir_in(parent)
}

/// Opens a file for appending, and creates it if needed, for its owner alone.
pub(crate) fn append(path: &Path) -> Result<File, SupervisorError> {
    File::options().read(true).append(true).create(true).mode(0o600).open(path).map_err(at(path))
}

/// Returns the last line of a log that is not empty, for an error message.
pub(crate) fn last_line(path: &Path) -> String {
    const TAIL_BYTES: u64 = 4_096;
    let mut tail = Vec::new();
    // A log that cannot be read has no last line.
    let _ = File::open(path).and_then(|mut file| {
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(TAIL_BYTES)))?;
        file.read_to_end(&mut tail)
    });
    String::from_utf8_lossy(&tail).trim_end().lines().next_back().unwrap_or("its log is empty").to_owned()
}

/// Replaces a file with one that no other user has ever been able to open.
pub(crate) fn write_secret(folder: &Path, name: &str, text: &str) -> Result<(), SupervisorError> {
    let mut private = tempfile::NamedTempFile::new_in(folder)?;
    private.write_all(text.as_bytes())?;
    private.as_file().sync_all()?;
    let path = folder.join(name);
    private.persist(&path).map_err(|failure| failure.error)?;
    Ok(sync_directory_of(&path)?)
}
