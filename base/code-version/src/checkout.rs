//! The Git commit and the repository of the source tree, to which `gregor sim init` pins its CI job.
//!
//! Each is empty if it is unknown: git may be missing, and the source may be a mere copy.

use crate::ROOT;
use std::{path::Path, process::Command};

/// Sets `GREGOR_CHECKOUT_COMMIT`, `GREGOR_CHECKOUT_REPOSITORY` and `GREGOR_CHECKOUT_IS_MODIFIED` for the package whose
/// build script calls this. Each commit then recompiles that package.
pub fn emit() {
    let commit = git(&["rev-parse", "--verify", "HEAD"]).unwrap_or_else(archived_commit);
    let url = git(&["config", "--get", "remote.origin.url"]).unwrap_or_default();
    let changes = git(&["status", "--porcelain", "--untracked-files=no"]).unwrap_or_default();
    // A new scenario changes the code version, although no other file refers to it.
    let added = git(&["ls-files", "--others", "--exclude-standard", "scenarios/*.toml"]).unwrap_or_default();
    let is_modified = !changes.is_empty() || !added.is_empty();
    println!("cargo:rustc-env=GREGOR_CHECKOUT_COMMIT={commit}");
    println!("cargo:rustc-env=GREGOR_CHECKOUT_REPOSITORY={}", github_repository(&url).unwrap_or_default());
    println!("cargo:rustc-env=GREGOR_CHECKOUT_IS_MODIFIED={is_modified}");

    // A branch has no file while it is packed, but the log of HEAD then shows its next commit.
    let branch = git(&["symbolic-ref", "HEAD"]).unwrap_or_else(|| "HEAD".to_owned());
    for name in ["HEAD", "logs/HEAD", "config", branch.as_str()] {
        let Some(path) = git(&["rev-parse", "--git-path", name]) else { continue };
        let path = Path::new(ROOT).join(path);
        // For a missing file, Cargo would run the script in every build.
        if path.is_file() {
            println!("cargo:rerun-if-changed={}", path.display());
        }
    }
}

/// Returns the commit that `git archive` has noted, as in the copy that GitHub Actions makes of an action.
fn archived_commit() -> String {
    let text = include_str!("../archived-commit").trim();
    if text.chars().all(|symbol| symbol.is_ascii_hexdigit()) { text.to_owned() } else { String::new() }
}

/// Returns the output of a command that succeeds.
fn git(arguments: &[&str]) -> Option<String> {
    let mut git = Command::new("git");
    // Without `--git-dir`, an archive that is unpacked within another repository would get the commit of that one.
    git.current_dir(ROOT).args(["--git-dir=.git", "--no-optional-locks"]).args(arguments);
    let output = git.output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Returns the `OWNER/NAME` in the URL of a remote on GitHub, and never its user or its password. Returns `None` for
/// another host or a local path.
pub fn github_repository(url: &str) -> Option<&str> {
    let (authority, path) = match url.split_once("://") {
        Some(("git" | "http" | "https" | "ssh", rest)) => rest.split_once('/')?,
        Some(_) => return None,
        None => url.split_once(':')?,
    };
    let host = authority.rsplit_once('@').map_or(authority, |(_, host)| host);
    if host != "github.com" || authority.contains('/') {
        return None;
    }

    let path = path.trim_matches('/');
    let repository = path.strip_suffix(".git").unwrap_or(path);
    let (owner, name) = repository.split_once('/')?;
    (is_name(owner) && is_name(name)).then_some(repository)
}

fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|symbol| symbol.is_ascii_alphanumeric() || "-_.".contains(symbol))
}
