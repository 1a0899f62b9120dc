//! The files of a Git revision, for `--baseline-ref`.
//!
//! The whole tree is written to a temporary directory, because an input can refer to other files, as a compose file does
//! to its `.env`. The user's index and working tree do not change.

use crate::model::Deployment;
use batch::BatchError;
use std::{
    path::{Component, Path, PathBuf},
    process::Command,
};
use tempfile::TempDir;

/// A temporary copy of a revision of the repository that contains the working directory.
pub(crate) struct Revision {
    name: String,
    repository: PathBuf,
    scratch: TempDir,
}

impl Revision {
    /// Copies the files of a branch, a tag or a commit.
    ///
    /// # Errors
    /// Git is not installed, or there is no such repository or revision.
    pub fn check_out(name: &str) -> Result<Self, BatchError> {
        let repository = output_of(Command::new("git").args(["rev-parse", "--show-toplevel"]))?.into();
        let scratch = TempDir::new()
            .map_err(|error| BatchError::Failed(format!("cannot create a temporary directory: {error}")))?;
        let is_hash = name.chars().all(|digit| digit.is_ascii_hexdigit());
        let shown = if is_hash { format!("{name:.10}") } else { name.into() };
        let revision = Self { name: shown, repository, scratch };

        let tree = revision.git(&["rev-parse", "--verify", "--end-of-options", &format!("{name}^{{tree}}")]);
        let tree =
            tree.map_err(|_| BatchError::Usage(format!("Git has no revision '{name}': fetch it, or name another")))?;
        revision.git(&["read-tree", &tree])?;
        revision.git(&["checkout-index", "--all", &format!("--prefix={}", revision.prefix())])?;
        Ok(revision)
    }

    /// Returns the path of the revision's copy of a file or a directory, if it has one.
    ///
    /// # Errors
    /// The path is outside the repository.
    pub fn find(&self, path: &str) -> Result<Option<String>, BatchError> {
        let outside = || BatchError::Usage(format!("'{path}' is not in this Git repository: use --baseline"));
        if path == "-" {
            return Err(outside());
        }

        // Links are not resolved, because the revision may have other ones.
        let mut absolute = PathBuf::new();
        for component in std::path::absolute(path).map_err(|_| outside())?.components() {
            if component == Component::ParentDir {
                absolute.pop();
            } else {
                absolute.push(component);
            }
        }
        let relative = absolute.strip_prefix(&self.repository).map_err(|_| outside())?;
        let copy = format!("{}{}", self.prefix(), relative.display());
        Ok(Path::new(&copy).exists().then_some(copy))
    }

    /// Returns whether a path is neither in the revision nor in the user's index, like a file that a CI job generates.
    pub fn is_untracked(&self, path: &str) -> bool {
        let list = || output_of(Command::new("git").args(["--literal-pathspecs", "ls-files", "--", path]));
        matches!(self.find(path), Ok(None)) && list().is_ok_and(|files| files.is_empty())
    }

    /// Replaces the paths of copies in a text with Git's names for them, such as `main:kafka.yaml`.
    pub fn rename_copies(&self, text: &str) -> String {
        text.replace(&self.prefix(), &format!("{}:", self.name))
    }

    /// Does the same for a deployment that was read from copies.
    pub fn rename_origins(&self, deployment: &Deployment) -> Result<Deployment, BatchError> {
        Ok(serde_json::from_str(&self.rename_copies(&serde_json::to_string(deployment)?))?)
    }

    fn prefix(&self) -> String {
        format!("{}/tree/", self.scratch.path().display())
    }

    fn git(&self, arguments: &[&str]) -> Result<String, BatchError> {
        let index = self.scratch.path().join("index");
        output_of(Command::new("git").current_dir(&self.repository).env("GIT_INDEX_FILE", index).args(arguments))
    }
}

fn output_of(git: &mut Command) -> Result<String, BatchError> {
    let output = git
        .output()
        .map_err(|error| BatchError::Usage(format!("cannot run git: {error}: install it, or use --baseline")))?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        return Err(BatchError::Usage(format!(
            "--baseline-ref: {}",
            errors.lines().next().unwrap_or("git has failed")
        )));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
}
