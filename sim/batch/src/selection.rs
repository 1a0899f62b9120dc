//! Turns the names on a command line into scenarios: files, directories, built-in scenarios and their groups.

use super::{BatchError, folder};
use crate::driver;
use runtime::disk::Disk;
use scenario::{IgnoredProperties, Scenario, Variant};
use sim::{
    built_in,
    search::token::{self, ScenarioSource},
};
use std::path::Path;

/// The directories that hold generated files, besides the hidden ones and run directories.
const SKIPPED_FOLDERS: [&str; 3] = [folder::RUNS, "target", "node_modules"];
/// A TOML file with one of these keys is meant as a scenario, even if it is not a valid one.
const SCENARIO_KEYS: [&str; 8] = ["duration", "seeds", "topic", "workload", "timeline", "assert", "expect", "matrix"];

/// One variant of a scenario that the command line names.
pub struct SelectedScenario {
    /// The source of its jobs.
    pub source: String,
    /// The shortest name that tells its file from the other selected ones.
    pub name: String,
    /// The combination of the file's matrix.
    pub variant: Option<String>,
    /// The scenario as the file states it.
    pub scenario: Scenario,
}

impl SelectedScenario {
    /// Fails if the file, or a properties file that it names, has changed since it was loaded. Each run reads them
    /// again, so the results would then be those of different scenarios.
    pub fn check_unchanged(&self) -> Result<(), BatchError> {
        let name = ScenarioSource::parse(&self.source).name;
        let is_same = |now: &Variant| now.name == self.variant && now.scenario == self.scenario;
        match driver::load(name).is_ok_and(|file| file.variants.iter().any(is_same)) {
            true => Ok(()),
            false => Err(BatchError::Usage(format!("{name} or its properties changed during the runs: run it again"))),
        }
    }
}

/// The scenarios that a command line names.
#[derive(Default)]
pub struct ScenarioSelection {
    /// The variants, in the order of the command line.
    pub scenarios: Vec<SelectedScenario>,
    /// The files in a directory that are not run.
    skipped: Vec<String>,
    ignored: IgnoredProperties,
}

impl ScenarioSelection {
    /// Loads the named scenarios. With `has_random_faults`, their jobs have generated timelines.
    pub fn load(names: &[String], has_random_faults: bool) -> Result<Self, BatchError> {
        let mut selection = Self::default();
        let mut files: Vec<String> = Vec::new();
        for name in names {
            for file in selection.expand(name)? {
                if !files.contains(&file) {
                    files.push(file);
                }
            }
        }
        for file in &files {
            let loaded = driver::load(file).map_err(BatchError::Usage)?;
            selection.ignored.extend(&loaded.ignored);
            // An error names the file as the user did, but a token must not depend on this host.
            let path = folder::relative(Path::new(file)).to_string_lossy().into_owned();
            for (index, variant) in loaded.variants.into_iter().enumerate() {
                let number = variant.name.is_some().then_some(index + 1);
                selection.scenarios.push(SelectedScenario {
                    source: ScenarioSource { name: &path, variant: number, has_random_faults }.to_string(),
                    name: short_name(file, &files),
                    variant: variant.name,
                    scenario: variant.scenario,
                });
            }
        }
        Ok(selection)
    }

    /// Returns a line for the files that are not run, and one for the properties without effect. If `is_verbose`, it
    /// lists these.
    pub fn notes(&self, is_verbose: bool) -> Vec<String> {
        let skipped = format!("skipped, because they have no key of a scenario: {}", self.skipped.join(", "));
        (!self.skipped.is_empty()).then_some(skipped).into_iter().chain(self.ignored.notes(is_verbose)).collect()
    }

    /// Returns the files or built-in scenarios that a name stands for. A directory hides a group of the same name.
    fn expand(&mut self, name: &str) -> Result<Vec<String>, BatchError> {
        let path = Path::new(name);
        let group = builtin(&format!("{name}/"));
        if path.is_dir() {
            let mut all = Vec::new();
            find_toml_files(path, &mut all)?;
            let (files, others): (Vec<String>, Vec<String>) = all.into_iter().partition(|file| is_scenario(file));
            self.skipped.extend(others);
            let message = format!("there is no scenario in {name}: add a .toml file; `gregor sim init` writes one");
            return if files.is_empty() { Err(BatchError::Usage(message)) } else { Ok(files) };
        }
        if name.ends_with(".toml") {
            return Ok(vec![name.strip_prefix("./").unwrap_or(name).to_owned()]);
        }
        match token::builtin_scenario(name) {
            _ if !group.is_empty() => Ok(group),
            Ok((full, _)) => Ok(vec![full.to_owned()]),
            Err(_) if path.exists() => Err(BatchError::Usage(format!("{name} is not a scenario: write a .toml file"))),
            Err(message) => Err(BatchError::Usage(message)),
        }
    }
}

/// Returns the names of the built-in scenarios that start with `prefix`.
fn builtin(prefix: &str) -> Vec<String> {
    built_in::scenarios()
        .iter()
        .filter(|(name, _)| name.starts_with(prefix))
        .map(|(name, _)| (*name).to_owned())
        .collect()
}

/// Adds the paths of the `.toml` files below `parent`, in the order of their names. It follows links. After a
/// directory that cannot be read, it goes on, and then returns that error.
pub(super) fn find_toml_files(parent: &Path, found: &mut Vec<String>) -> Result<(), BatchError> {
    let entries = Disk::real_unchecked(parent).list("");
    let entries = entries.map_err(|error| BatchError::Usage(format!("cannot read {}: {error}", parent.display())))?;
    let mut result = Ok(());
    for entry in entries.into_iter().filter(|entry| !entry.name.starts_with('.')) {
        let path = parent.join(&entry.name);
        let leads_back =
            || parent.canonicalize().ok().zip(path.canonicalize().ok()).is_some_and(|(at, to)| at.starts_with(to));
        let is_skipped = || SKIPPED_FOLDERS.contains(&entry.name.as_str()) || folder::is_run(&path) || leads_back();
        if !path.is_dir() && entry.name.ends_with(".toml") {
            found.push(path.strip_prefix(".").unwrap_or(&path).to_string_lossy().into_owned());
        } else if path.is_dir() && !is_skipped() {
            result = result.and(find_toml_files(&path, found));
        }
    }
    result
}

/// Returns whether a file is meant as a scenario. One that cannot be parsed counts, so that its error is reported.
fn is_scenario(file: &str) -> bool {
    let table = runtime::text::read(Path::new(file)).ok().and_then(|text| text.parse::<toml::Table>().ok());
    table.is_none_or(|table| SCENARIO_KEYS.iter().any(|key| table.contains_key(*key)))
}

/// Returns the name of a built-in scenario, or the shortest end of a file's path that no other one in `all` has.
fn short_name(file: &str, all: &[String]) -> String {
    let Some(stem) = file.strip_suffix(".toml") else { return file.to_owned() };
    let is_unique = |end: &&str| {
        let mut others = all.iter().filter(|other| *other != file).map(|other| other.trim_end_matches(".toml"));
        others.all(|other| !Path::new(other).ends_with(end))
    };
    let mut ends = stem.rmatch_indices('/').map(|(at, _)| &stem[at + 1..]).chain([stem]);
    ends.find(is_unique).unwrap_or(file).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_name_has_only_the_directories_that_tell_files_apart() {
        let all = ["ci/a/zone.toml", "ci/b/zone.toml", "ci/acks.toml", "isr/flap", "flap.toml"].map(str::to_owned);
        let names: Vec<String> = all.iter().map(|file| short_name(file, &all)).collect();
        assert_eq!(names, ["a/zone", "b/zone", "acks", "isr/flap", "flap.toml"]);
    }
}
