//! Fetches what a check is about: files, directories, standard input, a running cluster or a revision of Git.

mod cluster;
mod revision;

pub use cluster::RunningCluster;
pub(crate) use revision::Revision;

use crate::{
    init::SCHEMA_FILE,
    model::Deployment,
    readers::{self, EncodingMark, FileRole, InputFile, ReadOptions, Reading},
};
use batch::{BatchError, folder};
use collections::SortedSet;
use runtime::{
    disk::Disk,
    text::{ByteOrderMark, TextFile},
};
use std::{
    io::Read,
    mem::take,
    path::{Path, PathBuf},
};
use supervisor::{DATA_DIRECTORY, LocalCluster};

/// The directories that hold copies, other projects' files, or the settings of tests.
const SKIPPED_DIRECTORIES: [&str; 8] =
    ["bin/main", "build/resources", "node_modules", "src/test", "target", "vendor", folder::RUNS, DATA_DIRECTORY];

/// The deployment to check, and where it comes from.
pub struct CheckInput {
    pub(crate) paths: Vec<(String, FileRole)>,
    pub(crate) options: ReadOptions,
    pub(crate) reading: Reading,
    /// Whether the nodes are those of a running cluster.
    pub(crate) has_running_cluster: bool,
}

impl CheckInput {
    /// Reads files, directories and, for the path `-`, standard input.
    ///
    /// # Errors
    /// A path cannot be read, or the files are no deployment. The message has the file and the line.
    pub fn read(paths: Vec<(String, FileRole)>, options: ReadOptions) -> Result<Self, BatchError> {
        let reading = read_paths(&paths, &options)?;
        if let Some(profile) = &reading.unknown_profile {
            return Err(BatchError::Usage(format!("no file has the profile '{profile}': correct --active-profiles")));
        }
        Ok(Self { paths, options, reading, has_running_cluster: false })
    }

    /// Returns a line for each file, resource or variable that has been left out.
    pub fn skipped(&self) -> &[String] {
        &self.reading.skipped
    }

    /// Returns whether the input has nodes or server properties, and not only topics and clients.
    pub fn describes_cluster(&self) -> bool {
        let deployment = &self.reading.deployment;
        !deployment.nodes.is_empty() || !deployment.config.is_empty()
    }

    /// Puts the topics and clients of the files on a running cluster.
    pub fn add_cluster(&mut self, cluster: RunningCluster) {
        self.reading.deployment = cluster.with_files(take(&mut self.reading.deployment));
        self.has_running_cluster = true;
    }

    /// Returns the deployment as a JSON file without secrets, which is an input like any other.
    pub fn to_json(&self) -> String {
        self.reading.deployment.to_json()
    }

    /// Names the cluster of a deployment and these files, for the title of a report.
    pub(crate) fn title(&self, deployment: &Deployment) -> String {
        let mut names = Vec::from_iter(deployment.name.clone());
        names.extend(self.paths.iter().map(|(path, _)| path.clone()));
        if names.is_empty() { "a cluster".into() } else { names.join(", ") }
    }
}

/// Does the work of [`CheckInput::read`].
pub(crate) fn read_paths(paths: &[(String, FileRole)], options: &ReadOptions) -> Result<Reading, BatchError> {
    let mut files = Vec::new();
    for (path, role) in paths {
        files.extend(files_at(path, *role).map_err(BatchError::Usage)?);
    }
    readers::read(&files, options, &open_file).map_err(|error| BatchError::Usage(error.to_string()))
}

impl InputFile {
    pub(crate) fn new(path: String, TextFile { text, mark }: TextFile, role: FileRole) -> Self {
        secrets::remember_file(&text);
        let mark = mark.map(|mark| match mark {
            ByteOrderMark::Utf8 => EncodingMark::Utf8,
            ByteOrderMark::Utf16 => EncodingMark::Utf16,
        });
        Self { path, text, role, mark }
    }
}

/// Returns a file to which an input refers.
pub(crate) fn open_file(path: &str) -> Option<InputFile> {
    Some(InputFile::new(path.into(), TextFile::read(Path::new(path)).ok()?, FileRole::Found))
}

/// Returns the file at a path, or the files below it that may describe a deployment.
///
/// # Errors
/// One cannot be read, or there is none.
pub(crate) fn files_at(path: &str, role: FileRole) -> Result<Vec<InputFile>, String> {
    if path == "-" {
        let mut bytes = Vec::new();
        std::io::stdin().read_to_end(&mut bytes).map_err(|error| format!("standard input: {error}"))?;
        return Ok(vec![InputFile::new("standard input".into(), TextFile::new(&bytes), role)]);
    }
    if role != FileRole::Named || !Path::new(path).is_dir() {
        return Ok(vec![InputFile::new(path.into(), TextFile::read(Path::new(path))?, role)]);
    }

    let mut files = Vec::new();
    for found in candidates_below(Path::new(path))? {
        let shown = found.strip_prefix(".").unwrap_or(&found).display().to_string();
        files.push(InputFile::new(shown, TextFile::read(&found)?, FileRole::Found));
    }
    if files.is_empty() {
        return Err(format!(
            "{path} has no YAML, JSON or properties file except gregor's own: name the files to check"
        ));
    }
    Ok(files)
}

/// Returns the paths at which gregor's own commands have written into a directory. Their files name Kafka's properties,
/// but are no part of the deployment. The user's files beside them still count.
fn own_paths(directory: &Path) -> Vec<PathBuf> {
    let mut paths = LocalCluster::paths_in(directory);
    paths.push(directory.join(SCHEMA_FILE));
    if folder::is_run(directory) && folder::read_summary(directory).is_ok() {
        paths.push(directory.join(folder::RUN));
    }
    paths
}

/// Hidden entries and gregor's own files are skipped, and links to directories are not followed.
fn candidates_below(root: &Path) -> Result<SortedSet<PathBuf>, String> {
    let mut found = SortedSet::new();
    let mut pending = vec![root.to_owned()];
    while let Some(directory) = pending.pop() {
        let own = own_paths(&directory);
        let entries = Disk::real_unchecked(&directory).list("");
        for entry in entries.map_err(|error| format!("{}: {error}", directory.display()))? {
            let path = directory.join(&entry.name);
            let is_skipped = SKIPPED_DIRECTORIES.iter().any(|skipped| path.ends_with(skipped));
            if entry.name.starts_with('.') || is_skipped || own.contains(&path) {
                continue;
            }
            if entry.is_directory && !path.is_symlink() {
                pending.push(path);
            } else if readers::may_describe_deployment(&entry.name) && path.is_file() {
                found.insert(path);
            }
        }
    }
    Ok(found)
}
