//! Reads Java properties files from disk.

use crate::output::CliError;
use metadata::config::file::parse_lines;
pub use metadata::config::file::split_list;
use runtime::disk::Disk;
use std::path::Path;

/// Reads a properties file and returns its pairs in order. A repeated key is returned each time.
///
/// # Errors
/// The file does not exist, cannot be read, or contains an invalid escape.
pub fn read(path: &Path) -> Result<Vec<(String, String)>, CliError> {
    Ok(read_lines(path)?.into_iter().map(|(_, key, value)| (key, value)).collect())
}

/// Like [`read`], with the line number of each pair.
///
/// # Errors
/// The same as [`read`].
pub fn read_lines(path: &Path) -> Result<Vec<(usize, String, String)>, CliError> {
    parse_lines(&read_text(path)?).map_err(|reason| CliError::new(format!("{}: {reason}", path.display())))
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
