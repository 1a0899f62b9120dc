//! Reads scenario files, and adds the checks that need the simulator: its mutants, its coverage points, and the
//! startup of a node.

use crate::{
    mutants,
    world::{CoverageHits, nodes},
};
use protocol::wording;
use runtime::text;
use scenario::{FileContext, InvalidValue, Scenario, ScenarioError, ScenarioFile, condition::AwaitedPoint};
use std::path::{Component, Path, PathBuf};

/// Checks what [`Scenario::check`] cannot know.
///
/// # Errors
/// A pin names no mutant, a mark or a coverage point does not exist, or a node would not start with its properties.
pub fn check(scenario: &Scenario) -> Result<(), InvalidValue> {
    for pin in &scenario.pins {
        mutants::resolve(pin).map_err(|message| InvalidValue::at(&["pins"], message))?;
    }
    for mark in &scenario.marks {
        check_name("mark", mark).map_err(|message| InvalidValue::at(&["marks"], message))?;
    }
    check_coverage_points(scenario)?;
    nodes::check(&scenario.cluster).map_err(|message| InvalidValue::at(&["cluster", "properties"], message))?;
    scenario.check_later_clusters(nodes::check)
}

fn check_coverage_points(scenario: &Scenario) -> Result<(), InvalidValue> {
    for (index, step) in scenario.timeline.iter().enumerate() {
        for (key, condition) in step.conditions() {
            for measure in condition.measures() {
                let Some(AwaitedPoint::Named(name)) = measure.point() else { continue };
                let at_step = |message: String| InvalidValue::at(&[key], message).within(index).within("timeline");
                check_name("coverage point", name).map_err(at_step)?;
            }
        }
    }
    Ok(())
}

/// Checks that a coverage point or a mark has this name. `what` is the word for it in the error.
fn check_name(what: &str, name: &str) -> Result<(), String> {
    let names = CoverageHits::names();
    if names.contains(name) {
        return Ok(());
    }
    let advice = "write the text of a mark!, sometimes! or reachable! in gregor's source";
    Err(wording::unknown(what, name, names.iter().copied(), advice))
}

/// Loads the text of a scenario file. `name` is its path, to which its properties files are relative.
///
/// # Errors
/// Describes the first problem, with its file and line.
pub fn load_text(name: &str, text: &str) -> Result<ScenarioFile, ScenarioError> {
    load_text_with(name, text, None)
}

/// Like [`load_text`]. With a `refusal`, it reads no other file.
///
/// # Errors
/// Also the refusal, with the line that names a file.
pub fn load_text_with(name: &str, text: &str, refusal: Option<&str>) -> Result<ScenarioFile, ScenarioError> {
    let parent = Path::new(name).parent().unwrap_or(Path::new(""));
    let resolve = |path: &str| match Path::new(path).is_absolute() {
        true => path.to_owned(),
        false => path_between(Path::new(""), &parent.join(path)).display().to_string(),
    };
    let admit = || refusal.map_or(Ok(()), |refusal| Err(refusal.to_owned()));
    let read = &|path: &str| admit().and_then(|()| text::read(Path::new(path)));
    let read_data = &|path: &str| admit().and_then(|()| text::read_data(Path::new(path)));
    scenario::load(text, &FileContext { name, resolve: &resolve, read, read_data, check: &check })
}

/// Loads the scenario file at `path`.
///
/// # Errors
/// The file cannot be read, or the same as [`load_text`].
pub fn load_file(path: &str) -> Result<ScenarioFile, ScenarioError> {
    let unreadable = |message| ScenarioError { file: String::new(), line: None, message };
    load_text(path, &text::read(Path::new(path)).map_err(unreadable)?)
}

/// Returns the path that leads from one absolute path to another.
pub fn between(from: &Path, to: &Path) -> PathBuf {
    let shared = from.components().zip(to.components()).take_while(|(one, other)| one == other).count();
    from.components().skip(shared).map(|_| Component::ParentDir).chain(to.components().skip(shared)).collect()
}

/// Returns an absolute path without links and `..`, as far as its directories exist. A link to a file is kept.
pub fn resolved(path: &Path) -> PathBuf {
    let absolute = std::path::absolute(Path::new(".").join(path)).unwrap_or_else(|_| path.to_owned());
    let real = |folder: &Path| Some(folder.canonicalize().ok()?.join(absolute.strip_prefix(folder).ok()?));
    absolute.ancestors().filter(|ancestor| ancestor.is_dir()).find_map(real).unwrap_or_else(|| absolute.clone())
}

/// Returns the path that leads from a directory, which need not exist, to `path`.
pub fn path_between(folder: &Path, path: &Path) -> PathBuf {
    between(&resolved(folder), &resolved(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelled_coverage_point_is_rejected_with_its_line() {
        let text = "title = 't'\nduration = '9s'\ntopic = [{ name = 'a' }]\n\
                    timeline = [{ when = 'reached(the ISR shrunk) changes', fault = 'kill', node = 1 }]";
        let Err(error) = load_text("t.toml", text) else { panic!("the scenario was accepted") };
        assert_eq!(error.line, Some(4));
        assert!(error.message.ends_with("did you mean 'the ISR shrank'?"), "{error}");
    }

    #[test]
    fn misspelled_mark_is_rejected_with_its_line() {
        let text = "title = 't'\nmarks = ['the ISR shrunk']\nduration = '9s'\ntopic = [{ name = 'a' }]";
        let Err(error) = load_text("t.toml", text) else { panic!("the scenario was accepted") };
        assert_eq!(error.line, Some(2));
        assert_eq!(error.message, "unknown mark 'the ISR shrunk': did you mean 'the ISR shrank'?");
    }
}
