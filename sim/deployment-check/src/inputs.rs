//! Reads the files and directories that describe a deployment.

use cli::output::CliError;
use collections::SortedSet;
use deployment::{FileRole, InputFile, ReadOptions, Reading};
use runtime::disk::Disk;
use sim::{batch::folder, loading, scenario::init::SCHEMA_FILE};
use std::path::{Path, PathBuf};
use supervisor::{DATA_DIRECTORY, LocalCluster};

/// The directories that hold copies, other projects' files, or the settings of tests.
const SKIPPED_DIRECTORIES: [&str; 8] =
    ["bin/main", "build/resources", "node_modules", "src/test", "target", "vendor", folder::RUNS, DATA_DIRECTORY];

/// The options that complete the files of a deployment.
#[derive(clap::Args, Clone, Default)]
pub struct InputOptions {
    /// The cluster to check, by its name or its file, if the files have several
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
    /// The active profiles of Spring and Compose (default: each of Spring's profiles in turn)
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub profile: Vec<String>,
    /// The client library that reads the clients' properties files, such as java or librdkafka
    #[arg(long, value_name = "NAME")]
    pub library: Option<String>,
    /// The value of a variable that the files use (repeatable)
    #[arg(long, value_name = "NAME=VALUE", value_parser = assignment)]
    pub var: Vec<(String, String)>,
}

fn assignment(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("write NAME=VALUE")?;
    Ok((name.into(), value.into()))
}

impl InputOptions {
    /// Reads files, directories and, for the path `-`, standard input.
    pub fn read(&self, paths: &[(String, FileRole)]) -> Result<Reading, CliError> {
        let mut files = Vec::new();
        for (path, role) in paths {
            files.extend(files_at(path, *role).map_err(CliError::usage)?);
        }
        let options = ReadOptions {
            cluster: self.cluster.clone(),
            profiles: self.profile.clone(),
            library: self.library.clone(),
            variables: self.var.iter().cloned().collect(),
        };
        let open = |path: &str| loading::read_text(Path::new(path)).ok();
        deployment::read(&files, &options, &open).map_err(|error| CliError::usage(error.to_string()))
    }
}

fn files_at(path: &str, role: FileRole) -> Result<Vec<InputFile>, String> {
    if path == "-" {
        let text = std::io::read_to_string(std::io::stdin()).map_err(|error| format!("standard input: {error}"))?;
        return Ok(vec![InputFile { path: "standard input".into(), text, role }]);
    }
    if role != FileRole::Named || !Path::new(path).is_dir() {
        return Ok(vec![InputFile { path: path.into(), text: loading::read_text(Path::new(path))?, role }]);
    }

    let mut files = Vec::new();
    for found in candidates_below(Path::new(path))? {
        let text = loading::read_text(&found)?;
        let shown = found.strip_prefix(".").unwrap_or(&found).display().to_string();
        files.push(InputFile { path: shown, text, role: FileRole::Found });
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
    if folder::read_summary(directory).is_ok() {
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
            } else if deployment::may_describe_deployment(&entry.name) && path.is_file() {
                found.insert(path);
            }
        }
    }
    Ok(found)
}
