//! The files that options such as `--junit` name.

use super::cli_error;
use batch::folder::unwritable;
use cli::output::CliError;
use runtime::disk::Disk;
use secrets::Syntax;
use std::{
    fs::{File, OpenOptions},
    io::Write,
    path::{Path, PathBuf},
};

/// A file for results, which is opened before the runs so that a wrong path fails at once. It is written in place,
/// because it may be a pipe, a device or a file that a CI system has mounted.
pub struct OutputFile {
    path: PathBuf,
    file: File,
}

impl OutputFile {
    /// Opens a file to add to its contents.
    pub fn append(path: &Path) -> Result<Self, CliError> {
        Self::open(path, OpenOptions::new().append(true))
    }

    /// Opens a file and discards its contents.
    pub fn replace(path: &Path) -> Result<Self, CliError> {
        Self::open(path, OpenOptions::new().write(true).truncate(true))
    }

    fn open(path: &Path, options: &mut OpenOptions) -> Result<Self, CliError> {
        // An option whose value was forgotten takes the first scenario as its value.
        if path.extension().is_some_and(|extension| extension == "toml") {
            return Err(CliError::usage(format!(
                "{} is a scenario: name another file for the results",
                path.display()
            )));
        }
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty() && !folder.exists());
        let file = folder.map(Disk::real).transpose().and_then(|_| options.create(true).open(path));
        Ok(Self { path: path.to_owned(), file: file.map_err(|error| cli_error(unwritable(path, &error)))? })
    }

    /// Writes a document without its secrets.
    pub fn write(mut self, document: &str, syntax: Syntax) -> Result<(), CliError> {
        let text = secrets::mask(document, syntax);
        self.file.write_all(text.as_bytes()).map_err(|error| cli_error(unwritable(&self.path, &error)))
    }
}
