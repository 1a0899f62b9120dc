//! Finds the directory of the local cluster from a subdirectory of a project, as git finds a repository.
//!
//! A cluster's files say which programs get a signal, where a password is sent and what `purge` deletes. So, like git,
//! the search refuses a directory of another user. A directory that the user names is always trusted.

use super::LocalCluster;
use crate::{PortHolder, SupervisorError, ports::DEFAULT_BASE_PORT};
use administration::shell::quote_path;
use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// The environment variable that names the directory for every command. `--dir` takes precedence.
pub const DIRECTORY_VARIABLE: &str = "GREGOR_CLUSTER_DIR";
/// The directory in a user's project that has the default cluster, and the data of the development server.
pub const DATA_DIRECTORY: &str = "gregor-data";
/// The directory of a project's cluster, from the root of the project.
pub const DEFAULT_DIRECTORY: &str = "gregor-data/cluster";

/// The bit in the mode of a directory that all users share, such as `/tmp`.
const STICKY_BIT: u32 = 0o1000;
const ROOT_USER: u32 = 0;

/// The directory in which a command's cluster is, or would be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterDirectory {
    /// An absolute path, or one from the working directory.
    pub path: PathBuf,
    /// Why it is this one.
    pub origin: DirectoryOrigin,
}

/// How a [`ClusterDirectory`] was chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryOrigin {
    /// `--dir` names it.
    CommandLine,
    /// [`DIRECTORY_VARIABLE`] names it.
    Variable,
    /// It is the [`DEFAULT_DIRECTORY`] of the working directory, and may have no cluster.
    Here,
    /// It is the [`DEFAULT_DIRECTORY`] of a directory above the working directory.
    Above,
}

impl ClusterDirectory {
    /// Returns the first of: the value of `--dir`, that of [`DIRECTORY_VARIABLE`], the nearest [`DEFAULT_DIRECTORY`]
    /// with a cluster in the working directory or above it, and the one in the working directory.
    ///
    /// # Errors
    /// The nearest cluster belongs to another user.
    pub fn find(dir_option: Option<&Path>) -> Result<Self, SupervisorError> {
        if let Some(path) = dir_option {
            return Ok(Self { path: path.to_owned(), origin: DirectoryOrigin::CommandLine });
        }
        if let Some(path) = std::env::var_os(DIRECTORY_VARIABLE).filter(|path| !path.is_empty()) {
            return Ok(Self { path: path.into(), origin: DirectoryOrigin::Variable });
        }
        // Nothing is above a working directory that has been deleted.
        Self::search(&std::env::current_dir().unwrap_or_default(), &trusted_users())
    }

    fn search(current: &Path, trusted: &[u32]) -> Result<Self, SupervisorError> {
        let here = Self { path: DEFAULT_DIRECTORY.into(), origin: DirectoryOrigin::Here };
        // The subdirectories of `/tmp` are not parts of one project.
        let projects = current.ancestors().take_while(|project| *project == current || !is_shared(project));
        for project in projects {
            let path = project.join(DEFAULT_DIRECTORY);
            if LocalCluster::exists(&path) {
                check_owners(&path, trusted)?;
                return Ok(if project == current { here } else { Self { path, origin: DirectoryOrigin::Above } });
            }
        }
        Ok(here)
    }

    /// Checks that [`Self::find`] would accept a cluster that is created here.
    ///
    /// # Errors
    /// The user has not named the directory, and it belongs to another user.
    pub fn check_owner(&self) -> Result<(), SupervisorError> {
        match self.origin {
            DirectoryOrigin::CommandLine | DirectoryOrigin::Variable => Ok(()),
            DirectoryOrigin::Here | DirectoryOrigin::Above => check_owners(&self.path, &trusted_users()),
        }
    }

    /// Returns the path, for a command that needs a cluster there.
    ///
    /// # Errors
    /// It has no cluster. The message names a server on the default port, which the user may have meant.
    pub fn existing(&self) -> Result<PathBuf, SupervisorError> {
        if LocalCluster::exists(&self.path) {
            return Ok(self.path.clone());
        }

        let start = "start one with `gregor cluster start`";
        let problem = match self.origin {
            DirectoryOrigin::CommandLine => format!(": {start}, or write another --dir"),
            DirectoryOrigin::Variable => format!(", which {DIRECTORY_VARIABLE} names: {start}, or unset the variable"),
            DirectoryOrigin::Here | DirectoryOrigin::Above => match PortHolder::find(DEFAULT_BASE_PORT) {
                Some(PortHolder::Cluster(other)) => format!(
                    ", here or above, but the cluster in {} has port {DEFAULT_BASE_PORT}: write --dir {}",
                    other.display(),
                    quote_path(&other)
                ),
                Some(holder) => format!(", here or above, and {}", holder.describe(DEFAULT_BASE_PORT)),
                None => format!(", here or above: {start}, or name its directory with --dir or {DIRECTORY_VARIABLE}"),
            },
        };
        Err(SupervisorError::conflict(format!("there is no cluster in {}{problem}", self.path.display())))
    }
}

impl LocalCluster {
    /// Returns whether a command without `--dir` finds this cluster, in this working directory and environment.
    pub fn is_default(&self) -> bool {
        let found = ClusterDirectory::find(None).ok().and_then(|directory| directory.path.canonicalize().ok());
        found.as_deref() == Some(self.folder())
    }

    /// Returns what to append to a subcommand of `gregor cluster` for this cluster: ` --dir PATH`, or nothing.
    pub fn dir_option(&self) -> String {
        if self.is_default() {
            return String::new();
        }
        let current = std::env::current_dir().unwrap_or_default();
        let relative = self.folder().strip_prefix(current).ok().filter(|path| !path.as_os_str().is_empty());
        format!(" --dir {}", quote_path(relative.unwrap_or(self.folder())))
    }

    /// Returns the working directory of the nodes and the supervisor. For a project's cluster that is the root of the
    /// project, so that a relative path in a node's properties does not depend on where the node is restarted.
    pub(crate) fn working_directory(&self) -> &Path {
        let mut above = self.folder().ancestors().skip(1);
        above.find(|project| project.join(DEFAULT_DIRECTORY) == self.folder()).unwrap_or(Path::new("."))
    }
}

/// Root can change any user's files anyway, and owns those that a container has written.
fn trusted_users() -> [u32; 2] {
    [rustix::process::geteuid().as_raw(), ROOT_USER]
}

fn is_shared(directory: &Path) -> bool {
    directory.metadata().is_ok_and(|metadata| metadata.mode() & STICKY_BIT != 0)
}

/// Checks both levels of a [`DEFAULT_DIRECTORY`], as far as they exist, because the owner of the upper one can replace
/// the lower one. A link counts as well as its target.
fn check_owners(folder: &Path, trusted: &[u32]) -> Result<(), SupervisorError> {
    for path in folder.ancestors().take(2) {
        let link_and_target = [fs::symlink_metadata(path), fs::metadata(path)];
        if link_and_target.iter().flatten().any(|metadata| !trusted.contains(&metadata.uid())) {
            return Err(SupervisorError::conflict(format!(
                "{} belongs to another user: if you trust it, run `export {DIRECTORY_VARIABLE}={}`, or else set that \
                 variable to a directory of yours",
                path.display(),
                quote_path(folder)
            )));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    /// Makes `project` look as if it had a cluster, and returns the cluster's directory.
    fn add_cluster(project: &Path) -> PathBuf {
        let folder = project.join(DEFAULT_DIRECTORY);
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join(crate::cluster::STATE_FILE), "").unwrap();
        folder
    }

    fn search(current: &Path) -> ClusterDirectory {
        fs::create_dir_all(current).unwrap();
        ClusterDirectory::search(current, &trusted_users()).unwrap()
    }

    fn here() -> ClusterDirectory {
        ClusterDirectory { path: DEFAULT_DIRECTORY.into(), origin: DirectoryOrigin::Here }
    }

    fn above(path: PathBuf) -> ClusterDirectory {
        ClusterDirectory { path, origin: DirectoryOrigin::Above }
    }

    #[test]
    fn search_finds_nearest_cluster_and_passes_data_directory_without_one() {
        let project = tempfile::tempdir().unwrap();
        let service = project.path().join("service");
        let outer = add_cluster(project.path());
        fs::create_dir_all(service.join(DEFAULT_DIRECTORY)).unwrap();
        assert_eq!(search(project.path()), here());
        assert_eq!(search(&service.join("src")), above(outer.clone()));
        assert_eq!(search(&outer.join("node-1")), above(outer));

        let inner = add_cluster(&service);
        assert_eq!(search(&service), here());
        assert_eq!(search(&service.join("src")), above(inner));
    }

    #[test]
    fn search_ends_below_directory_that_all_users_share() {
        let top = tempfile::tempdir().unwrap();
        let shared = top.path().join("tmp");
        add_cluster(top.path());
        add_cluster(&shared);
        fs::set_permissions(&shared, fs::Permissions::from_mode(0o1777)).unwrap();
        assert_eq!(search(&shared.join("project")), here());
    }

    #[test]
    fn search_refuses_cluster_of_another_user_here_and_above() {
        let project = tempfile::tempdir().unwrap();
        let folder = add_cluster(project.path());
        let stranger = folder.metadata().unwrap().uid() + 1;
        for current in [project.path(), folder.as_path()] {
            let message = ClusterDirectory::search(current, &[stranger]).unwrap_err().message;
            assert!(message.starts_with(&format!("{} belongs to another user: ", folder.display())), "{message}");
        }
    }

    #[test]
    fn data_directory_of_another_user_is_refused_before_it_has_cluster() {
        let project = tempfile::tempdir().unwrap();
        let folder = project.path().join(DEFAULT_DIRECTORY);
        assert_eq!(check_owners(&folder, &[]), Ok(()));

        let data = project.path().join(DATA_DIRECTORY);
        fs::create_dir(&data).unwrap();
        let message = check_owners(&folder, &[]).unwrap_err().message;
        assert!(message.starts_with(&format!("{} belongs to another user: ", data.display())), "{message}");
    }

    #[test]
    fn processes_run_in_root_of_project_only_when_cluster_is_in_default_directory() {
        for (folder, expected) in [("/shop/gregor-data/cluster", "/shop"), ("/shop/cluster", ".")] {
            let cluster = LocalCluster { folder: folder.into(), ..LocalCluster::default() };
            assert_eq!(cluster.working_directory(), Path::new(expected));
        }
    }
}
