//! The directory that stands in for the bucket of tiered storage on one machine.

use crate::{SupervisorError, files};
use metadata::config::broker_keys;
use std::path::Path;

/// Its name within the directory of a local cluster.
pub(crate) const DIRECTORY: &str = "objects";

/// Creates the directory, whose path must be absolute, and returns the server properties that use it.
///
/// # Errors
/// The directory cannot be created.
pub fn create_object_store(path: &Path) -> Result<Vec<(String, String)>, SupervisorError> {
    files::create_private_directory(path)?;
    files::hide_from_git(path)?;
    Ok(vec![
        (broker_keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE.name().to_owned(), "true".to_owned()),
        (broker_keys::REMOTE_LOG_STORAGE_URL.name().to_owned(), format!("file://{}", path.display())),
    ])
}
