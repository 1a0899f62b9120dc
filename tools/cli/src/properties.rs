//! Reads Java properties files from disk.

use crate::output::CliError;
use config_file::properties::{KeyTest, PropertyLine, parse_leniently};
pub use metadata::config::file::split_list;
use runtime::text;
use scenario::properties_file;
use std::path::Path;

/// Reads a properties file and returns its pairs in order. A repeated key is returned each time.
///
/// # Errors
/// The file does not exist, cannot be read, contains an invalid escape or a value that is not UTF-8, or is plainly no properties file.
pub fn read(path: &Path) -> Result<Vec<(String, String)>, CliError> {
    Ok(read_lines(path, properties_file::is_kafka_key)?.into_iter().map(|(_, key, value)| (key, value)).collect())
}

/// Like [`read`], for a program with these keys, and with the line number of each pair.
///
/// # Errors
/// The same as [`read`].
pub fn read_lines(path: &Path, is_kafka_key: KeyTest) -> Result<Vec<PropertyLine>, CliError> {
    let text = text::read(path).map_err(CliError::usage)?;
    let lines = parse_leniently(&path.to_string_lossy(), &text, is_kafka_key);
    lines.map_err(|error| CliError::new(error.to_string()))
}

/// Like [`read`], for a `server.properties` that a local cluster is to reproduce.
///
/// # Errors
/// Also if any line has another syntax, or the file is for another program.
pub fn read_for_local_cluster(path: &Path) -> Result<Vec<(String, String)>, CliError> {
    let text = text::read(path).map_err(CliError::usage)?;
    properties_file::parse_for_server(&path.to_string_lossy(), &text)
        .map_err(|error| CliError::usage(error.to_string()))?;
    read(path)
}

/// Returns the text of a user's data file or schema.
///
/// # Errors
/// The file does not exist, or cannot be read or decoded.
pub fn read_text(path: &Path) -> Result<String, CliError> {
    text::read_data(path).map_err(CliError::usage)
}
