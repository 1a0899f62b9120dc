//! Saves the scenario of a run as a file that a user keeps, and that passes once its failure is fixed.

use super::{BatchError, folder};
use crate::loading;
use scenario::{Scenario, TimelineStep, fault::FaultKind};
use std::path::Path;

/// Makes each step optional that may need a state which only the failure reaches: a condition, a leader, or a node that
/// is up. The first faults stay required, because they meet a healthy cluster.
pub fn allowing_a_fix(mut scenario: Scenario) -> Scenario {
    let start = scenario.timeline.iter().filter(|step| step.when.is_none()).map(|step| step.at).min();
    let is_first = |index, step: &TimelineStep| start.map_or(index == 0, |at| step.when.is_none() && step.at == at);
    let waits = |step: &TimelineStep| {
        step.until.is_some()
            || step.every.is_some()
            || matches!(step.fault, Some(FaultKind::RollingRestart | FaultKind::ListenerChange))
    };
    // The steps of a generated timeline are all optional.
    for (index, step) in scenario.timeline.iter_mut().enumerate().filter(|_| scenario.generated.is_none()) {
        step.optional |= !is_first(index, step) || waits(step);
    }
    scenario
}

/// Makes a scenario name its properties files from a new file at `path`. Their paths start at the working directory of
/// the run, which is taken to be the current one or else one above `source`. Returns also the files that are not found.
pub fn naming_files(scenario: Scenario, source: &Path, path: &Path) -> (Scenario, Vec<String>) {
    let source = loading::resolved(source);
    let mut missing = Vec::new();
    let named = scenario.naming_files(&mut |file| {
        let roots = [Path::new("")].into_iter().chain(source.ancestors());
        let Some(found) = roots.map(|root| root.join(file)).find(|found| found.is_file()) else {
            missing.push(file.to_owned());
            return None;
        };
        let is_absolute = Path::new(file).is_absolute();
        Some(if is_absolute {
            file.into()
        } else {
            loading::path_between(path.parent()?, &found).display().to_string()
        })
    });
    (named, missing)
}

/// A scenario file that has been written.
pub struct SavedScenario {
    /// The scenario as it loads from the file.
    pub scenario: Scenario,
    /// Whether its properties differ from those of the run.
    pub has_changed: bool,
    /// Says which properties files it does not follow, or that they have changed.
    pub warnings: Vec<String>,
}

/// Writes the scenario of a run that was loaded from `source` to `path`, after the lines of `heading`.
///
/// # Errors
/// The file cannot be written, or a properties file is no longer valid.
pub async fn save(scenario: &Scenario, source: &Path, path: &Path, heading: &str) -> Result<SavedScenario, BatchError> {
    let (named, missing) = naming_files(scenario.clone(), source, path);
    folder::write(path, format!("{heading}{}", named.to_toml()).as_bytes()).await?;
    let loaded = loading::load_file(&path.to_string_lossy()).and_then(|file| file.into_single());
    let loaded = loaded.map_err(|error| BatchError::Usage(format!("{} does not load: {error}", path.display())))?;
    let has_changed = loaded.cluster.properties != scenario.cluster.properties
        || loaded.workloads.iter().zip(&scenario.workloads).any(|(now, then)| now.properties != then.properties);
    let copied = |file| {
        format!("{file} was not found, so the scenario has a copy that no fix reaches: repeat this in your project")
    };
    let changed = has_changed.then(|| "a properties file has changed since the run".to_owned());
    Ok(SavedScenario {
        scenario: loaded,
        has_changed,
        warnings: missing.into_iter().map(copied).chain(changed).collect(),
    })
}
