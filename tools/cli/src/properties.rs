//! Reads Java properties files from disk.

use crate::output::CliError;
pub use metadata::config::file::split_list;
use runtime::disk::Disk;
use scenario::properties_file::{self, PropertyLine};
use std::path::Path;

/// Reads a properties file and returns its pairs in order. A repeated key is returned each time.
///
/// # Errors
/// The file does not exist, cannot be read, contains an invalid escape, or is plainly no properties file.
pub fn read(path: &Path) -> Result<Vec<(String, String)>, CliError> {
    Ok(read_lines(path)?.into_iter().map(|(_, key, value)| (key, value)).collect())
}

/// Like [`read`], with the line number of each pair.
///
/// # Errors
/// The same as [`read`].
pub fn read_lines(path: &Path) -> Result<Vec<PropertyLine>, CliError> {
    let lines = properties_file::parse_leniently(&path.to_string_lossy(), &read_text(path)?);
    lines.map_err(|error| CliError::new(error.to_string()))
}

/// Like [`read`], for a `server.properties` that a local cluster is to reproduce.
///
/// # Errors
/// Also if any line has another syntax, or the file is for another program.
pub fn read_for_local_cluster(path: &Path) -> Result<Vec<(String, String)>, CliError> {
    let lines = properties_file::parse_for_server(&path.to_string_lossy(), &read_text(path)?);
    let lines = lines.map_err(|error| CliError::usage(error.to_string()))?;
    Ok(lines.into_iter().map(|(_, key, value)| (key, value)).collect())
}

/// Reads a user-specified file as text, replacing invalid UTF-8.
///
/// # Errors
/// The file does not exist or cannot be read.
pub fn read_text(path: &Path) -> Result<String, CliError> {
    let location = path.display().to_string();
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let name = path.file_name().ok_or_else(|| CliError::usage(format!("{location} is not a file")))?.to_string_lossy();
    if !path.is_file() {
        return Err(CliError::usage(format!("{location} does not exist or is not a file")));
    }
    let bytes = Disk::real(folder).and_then(|disk| disk.read(&name))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
