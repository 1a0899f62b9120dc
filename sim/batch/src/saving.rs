//! Saves the scenario of a run as a file that a user keeps, and that passes once its failure is fixed.

use super::{BatchError, downloaded, folder, runner::ScenarioRunner};
use analysis::references::{self, Omission};
use collections::SortedSet;
use scenario::{Generated, RunFailure, Scenario, TimelineStep, assertion::AssertionResult, fault::FaultKind};
use sim::loading;
use std::path::Path;

/// Returns for each step whether it is one of the first, which meet a healthy cluster.
fn first_steps(timeline: &[TimelineStep]) -> Vec<bool> {
    let start = timeline.iter().filter(|step| step.when.is_none()).map(|step| step.at).min();
    let is_first = |(index, step): (usize, &TimelineStep)| match start {
        Some(at) => step.when.is_none() && step.at == at,
        None => index == 0,
    };
    timeline.iter().enumerate().map(is_first).collect()
}

/// Makes each step optional that may need a state which only the failure reaches: a condition, a leader, or a node that
/// is up. The first steps stay required.
///
/// The caller must know that the failure needs those, because the scenario is minimal or from [`needs_first_steps`].
/// Otherwise a run could pass with nothing but a harmless step.
pub fn allowing_a_fix(mut scenario: Scenario) -> Scenario {
    // The fault budget could withhold an optional step: see `requiring_its_faults`.
    if scenario.generated.is_some() {
        return scenario;
    }

    let first = first_steps(&scenario.timeline);
    for (step, is_first) in scenario.timeline.iter_mut().zip(first) {
        let waits = step.until.is_some()
            || step.every.is_some()
            || matches!(step.fault, Some(FaultKind::RollingRestart | FaultKind::ListenerChange));
        step.optional |= !is_first || waits;
    }
    scenario
}

/// Returns whether a scenario is known to have its `failure` only with its first steps. If it has later steps, this runs
/// them alone. One run of a service would prove nothing, because its runs differ.
///
/// # Errors
/// The process of the run cannot be started.
pub async fn needs_first_steps(scenario: &Scenario, failure: &RunFailure) -> Result<bool, BatchError> {
    let mut later = Vec::new();
    for (step, is_first) in scenario.timeline.iter().zip(first_steps(&scenario.timeline)) {
        if !is_first {
            // An omitted step must not hide the failure.
            later.push(TimelineStep { optional: true, ..step.clone() });
        }
    }
    if later.is_empty() {
        return Ok(true);
    }
    // The later steps alone would not do for an assertion that names a first one.
    if scenario.service().is_some()
        || scenario.generated.is_some()
        || failure.name.starts_with(AssertionResult::FAILURE_PREFIX)
    {
        return Ok(false);
    }

    let runner = ScenarioRunner { parallel: 1, mutant: None };
    let outcome = runner.run(&[Scenario { timeline: later, ..scenario.clone() }], &|_| {}).await?.remove(0);
    Ok(outcome.failure.is_none_or(|other| other.name != failure.name))
}

/// Requires each step of a sweep's timeline that happens now, which one run shows. Otherwise a later run would pass
/// without its fault, as when weaker properties make the fault budget withhold it.
///
/// gregor's own regressions stay as they are, because they must also run with other seeds and after any change of the
/// code. So do the steps for a service, whose runs differ.
///
/// # Errors
/// The process of the run cannot be started.
pub async fn requiring_its_faults(mut scenario: Scenario) -> Result<Scenario, BatchError> {
    let tests_gregor = scenario.stress || !scenario.pins.is_empty() || !scenario.marks.is_empty();
    if !scenario.may_skip_any_step() || tests_gregor || scenario.service().is_some() {
        return Ok(scenario);
    }

    let runner = ScenarioRunner { parallel: 1, mutant: None };
    let outcome = runner.run(std::slice::from_ref(&scenario), &|_| {}).await?.remove(0);
    for omitted in &outcome.omitted_steps {
        scenario.timeline[omitted.step].optional = true;
    }
    scenario.generated = Some(Generated { budget: scenario.budget(), pinned: true });
    Ok(scenario)
}

/// Makes a scenario name its properties files from a new file at `path`. Their paths start at the working directory of
/// the run, which is taken to be the current one or else one above `source`. Returns also the files that are not found.
///
/// A stranger's run may name any file, so only those of the project count for it.
pub fn naming_files(scenario: Scenario, source: &Path, path: &Path) -> (Scenario, Vec<String>) {
    let is_untrusted = downloaded::is_untrusted(source);
    let source = loading::resolved(source);
    let mut missing = Vec::new();
    let named = scenario.naming_files(&mut |file| {
        let roots = [Path::new("")].into_iter().chain(source.ancestors());
        let Some(found) =
            roots.map(|root| root.join(file)).find(|found| found.exists() && (!is_untrusted || is_in_project(found)))
        else {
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

/// Returns whether a file is below the working directory, or elsewhere in its Git work tree.
fn is_in_project(file: &Path) -> bool {
    let here = loading::resolved(Path::new(""));
    let project = here.ancestors().find(|directory| directory.join(".git").exists()).unwrap_or(&here);
    Path::new(".").join(file).canonicalize().is_ok_and(|file| file.starts_with(project))
}

/// The properties files that do not match the copies in the scenario of a run, by their paths in the run.
pub struct FileChanges {
    /// Those that are not found.
    pub missing: SortedSet<String>,
    /// Those that now have other properties.
    pub changed: SortedSet<String>,
}

/// Compares the scenario of a run that was loaded from `source` with the properties files that it has copied.
///
/// # Errors
/// A properties file is no longer valid.
pub fn compare_files(scenario: &Scenario, source: &Path) -> Result<FileChanges, BatchError> {
    let (named, missing) = naming_files(scenario.clone(), source, Path::new(folder::SCENARIO));
    let mut changes = FileChanges { missing: missing.into_iter().collect(), changed: SortedSet::new() };
    if named == *scenario {
        return Ok(changes);
    }

    let loaded = loading::load_text(folder::SCENARIO, &named.to_toml()).and_then(|file| file.into_single());
    let loaded = loaded.map_err(|error| BatchError::Usage(format!("the properties no longer fit the run: {error}")))?;
    if loaded.cluster.properties != scenario.cluster.properties {
        changes.changed.extend(scenario.cluster.copied_from.iter().map(|copied| copied.path.clone()));
    }
    for (now, then) in loaded.workloads.iter().zip(&scenario.workloads) {
        if now.settings().properties != then.settings().properties {
            changes.changed.extend(then.settings().copied_from.iter().map(|copied| copied.path.clone()));
        }
    }
    Ok(changes)
}

/// Writes the scenario of a run that was loaded from `source` to `path`, without its credentials, and with a comment
/// before it. Returns it as it loads from there, with those credentials and with what its properties files now say.
///
/// # Errors
/// The file cannot be written, or a properties file is no longer valid.
pub async fn save(scenario: &Scenario, source: &Path, path: &Path, comment: &str) -> Result<Scenario, BatchError> {
    // The comment quotes the run directory, whose line breaks would add keys to the scenario.
    let comment = secrets::mask(&comment.replace(char::is_control, " "), secrets::Syntax::Plain);
    let heading = if comment.is_empty() { comment } else { format!("# {comment}\n") };
    let (named, _) = naming_files(scenario.clone(), source, path);
    let stored = references::stored(&named, Omission::Credentials);
    folder::write_exactly(path, format!("{heading}{}", stored.to_toml()).as_bytes()).await?;

    let loaded = loading::load_text(&path.to_string_lossy(), &named.to_toml()).and_then(|file| file.into_single());
    loaded.map_err(|error| BatchError::Usage(format!("{} does not load: {error}", path.display())))
}
