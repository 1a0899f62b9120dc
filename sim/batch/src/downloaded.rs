//! Loads the scenario of a run directory, which a stranger may have written: a pull request from a fork fills the artifact
//! that a maintainer downloads.
//!
//! Such a scenario may name no other file, and it runs a program only in one of these cases:
//!
//! - The directory has a valid `stamp`, so the user has run that program here before.
//! - A scenario of the project has the same command. That one runs, with the values that the directory leaves out. The
//!   directory must lie outside the working directory, which could otherwise be the root of the download.
//! - The user has written `--allow-commands`.

use super::{folder, selection::find_toml_files};
use analysis::{
    references::{self, texts_of},
    report::summary,
};
use runtime::disk::Disk;
use scenario::{Scenario, ScenarioFile, ServiceWorkload, assertion::Assertion};
use sim::loading;
use std::{
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

/// The option with which the user trusts every run directory.
pub const ALLOW_OPTION: &str = "--allow-commands";

static IS_ALLOWED: AtomicBool = AtomicBool::new(false);

/// Lets this process, and the runs that it starts, trust every run directory.
pub fn allow_commands() {
    IS_ALLOWED.store(true, Relaxed);
}

pub(super) fn are_commands_allowed() -> bool {
    IS_ALLOWED.load(Relaxed)
}

/// Returns what identifies the scenario of a run directory as this very file, seen from this working directory. It is
/// another after a download, a copy or an edit, and nobody who prepares a directory elsewhere can foresee it.
pub(super) fn stamp(directory: &Path) -> Option<String> {
    let file = directory.join(folder::SCENARIO).symlink_metadata().ok()?;
    let here = Path::new(".").metadata().ok()?;
    Some(summary::digest(&format!("{:?}", (here.ino(), file.ino(), file.ctime(), file.ctime_nsec()))))
}

/// Returns whether a file is below a run directory, or among those of a job. Its author can add files and links there.
fn is_artifact(file: &Path) -> bool {
    let has_runs = |directory: &Path| {
        let is_run = folder::is_run(directory) && directory.join(folder::SCENARIO).exists();
        directory.ends_with(folder::RUNS) || (is_run && !directory.as_os_str().is_empty())
    };
    file.ancestors().any(has_runs) || loading::resolved(file).ancestors().any(has_runs)
}

/// Returns whether a scenario file may be a stranger's.
pub fn is_untrusted(file: &Path) -> bool {
    let directory = file.parent().unwrap_or(file);
    let has_own_stamp = || {
        let recorded = folder::read_summary(directory).ok().and_then(|summary| summary.stamp);
        file.ends_with(folder::SCENARIO) && recorded.is_some() && recorded == stamp(directory)
    };
    !are_commands_allowed() && is_artifact(file) && !has_own_stamp()
}

/// Loads a scenario file for a caller that runs none of its programs.
///
/// # Errors
/// The file is unreadable or invalid, or it may be a stranger's and leads to another file.
pub fn read(name: &str) -> Result<ScenarioFile, String> {
    if !is_untrusted(Path::new(name)) {
        return loading::load_file(name).map_err(|error| error.to_string());
    }
    let refusal =
        format!("a run directory may be a stranger's, so it cannot name a file: read it, and add {ALLOW_OPTION}");
    let text = folder::read_text(Path::new(name))?;
    loading::load_text_with(name, &text, Some(&refusal)).map_err(|error| error.to_string())
}

/// Loads a scenario file to run it.
///
/// # Errors
/// Those of [`read`], or the file may be a stranger's, and has a program that the project does not.
pub fn load(name: &str) -> Result<ScenarioFile, String> {
    let mut file = read(name)?;
    let path = Path::new(name);
    let scenarios = || file.variants.iter().map(|variant| &variant.scenario);
    if !scenarios().any(|scenario| scenario.has_check_command() || scenario.service().is_some()) || !is_artifact(path) {
        return Ok(file);
    }

    let is_outside = loading::path_between(Path::new(""), path).starts_with("..");
    let has_project = is_outside || !is_untrusted(path);
    let mut own = if has_project { scenarios_of_project(path) } else { Vec::new() };
    let mut unknown = Vec::new();
    for scenario in file.variants.iter_mut().map(|variant| &mut variant.scenario) {
        // Two scenarios may differ only in the values that the directory leaves out.
        own.sort_by_key(|other| other.title != scenario.title);
        unknown.extend(take_own_commands(scenario, &own));
    }
    if unknown.is_empty() || !is_untrusted(path) {
        return Ok(file);
    }
    unknown.dedup();
    let commands = unknown.join(" or ");
    let cause = if has_project {
        format!("no scenario of this project has {commands}")
    } else {
        format!("so may the scenarios beside it that have {commands}; a download belongs outside your project")
    };
    Err(format!(
        "nothing was run, because {name} may be a stranger's, and {cause}: read that file, and add {ALLOW_OPTION} if you \
         trust it"
    ))
}

/// Returns whether a directory has runs directly in it, as that of a download does.
fn holds_runs(directory: &Path) -> bool {
    let entries = Disk::real_unchecked(directory).list("").unwrap_or_default();
    entries.iter().any(|entry| entry.name == folder::RUNS || folder::is_run(&directory.join(&entry.name)))
}

/// Returns the scenarios with commands below the working directory, except those that may have come with `artifact` or
/// with another download.
fn scenarios_of_project(artifact: &Path) -> Vec<Scenario> {
    let top_directory = |path: &Path| path.components().next().map(|first| PathBuf::from(first.as_os_str()));
    let downloads = [folder::relative(artifact), loading::path_between(Path::new(""), artifact)];
    let downloads = downloads.map(|path| top_directory(&path));
    let is_own = |file: &Path| {
        let mut directories = file.ancestors().skip(1).filter(|directory| !directory.as_os_str().is_empty());
        !downloads.contains(&top_directory(file)) && !is_artifact(file) && !directories.any(holds_runs)
    };

    let mut files = Vec::new();
    // A directory that cannot be read has no scenario to offer.
    find_toml_files(Path::new("."), &mut files).ok();
    let load = |file: &String| {
        let text = runtime::text::read(Path::new(file))
            .ok()
            .filter(|text| text.contains("command") && is_own(Path::new(file)))?;
        loading::load_text(file, &text).ok()
    };
    let variants = files.iter().filter_map(load).flat_map(|file| file.variants);
    variants.map(|variant| variant.scenario).collect()
}

/// Replaces each command of a stored scenario with the project's own. Describes those that the project does not have.
fn take_own_commands(stored: &mut Scenario, own: &[Scenario]) -> Vec<String> {
    let mut unknown = Vec::new();
    for assertion in stored.assertions.iter_mut().filter(|assertion| !assertion.command.is_empty()) {
        let mut candidates = own.iter().flat_map(|scenario| &scenario.assertions);
        match candidates.find(|other| is_same_check(assertion, other)) {
            Some(other) => assertion.command.clone_from(&other.command),
            None => unknown.push(format!("its {assertion}")),
        }
    }

    if let Some(service) = stored.service_mut() {
        match own.iter().filter_map(Scenario::service).find(|other| is_same_service(service, other)) {
            Some(other) => {
                for (texts, written) in texts_of(service).into_iter().zip(texts_of(&mut other.clone())) {
                    texts.clone_from_slice(written);
                }
            }
            None => unknown.push(format!("its service {}", secrets::hide_in_command(&service.command))),
        }
    }
    unknown
}

fn are_same_words(stored: &[String], written: &[String]) -> bool {
    stored.len() == written.len() && stored.iter().zip(written).all(|(one, other)| references::stands_for(one, other))
}

/// In another directory, the same words would run another script.
fn is_same_check(stored: &Assertion, written: &Assertion) -> bool {
    stored.resolved_directory == written.resolved_directory && are_same_words(&stored.command, &written.command)
}

/// Besides its commands, a service has the addresses to which a run connects, and what it sends there.
fn is_same_service(stored: &ServiceWorkload, written: &ServiceWorkload) -> bool {
    let mut stored = stored.clone();
    let mut written = written.clone();
    // An input command may execute its input, as `psql` does.
    let has_own_input = stored.input_command.is_empty()
        || (stored.input.value == written.input.value
            && stored.input.values.iter().all(|value| written.input.values.contains(value)));
    let has_same_copy = stored.copy_database == written.copy_database;
    let mut texts = texts_of(&mut stored).into_iter().zip(texts_of(&mut written));
    has_own_input && has_same_copy && texts.all(|(one, other)| are_same_words(one, other))
}
