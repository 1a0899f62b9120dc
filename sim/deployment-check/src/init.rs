//! `gregor sim init`: writes a first scenario, its schema and a CI job into a project.
//!
//! The scenario is an example, or has the nodes and topics of a running cluster, reduced as for a check.

mod checks;
mod scenario_text;
pub(crate) mod starter;

use crate::{
    inputs::RunningCluster,
    plan::{CheckOptions, CheckPlan},
};
use administration::{escaping, shell};
use batch::{BatchError, folder};
use checks::ProjectChecks;
use protocol::wording::counted;
use runtime::task::block_on_real;
use scenario::schema;
use scenario_text::StarterScenario;
use sim::{
    built_in::{self, Checkout},
    loading,
};
use std::path::{Path, PathBuf};

/// The directory of the scenarios, in the user's project.
const DIRECTORY: &str = "scenarios";
/// The name of the JSON Schema, which is beside the scenarios.
pub(crate) const SCHEMA_FILE: &str = "scenario.schema.json";
const WORKFLOW_FILE: &str = ".github/workflows/gregor.yml";
/// A workflow for GitHub Actions that builds the `{commit}` of gregor's `{repository}`, has a step for each of the
/// `{checks}`, and runs the scenarios.
const WORKFLOW: &str = include_str!("init/workflow.yml");
/// The step of that workflow that checks the `{arguments}`.
const CHECK_STEP: &str = include_str!("init/check_step.yml");

/// A file for the project.
struct ProjectFile<'a> {
    path: PathBuf,
    text: &'a str,
    /// What it is for, in a few words.
    purpose: &'a str,
}

/// Writes those of the files that do not exist yet below `root`, which is empty for the working directory. Passes each
/// line that says what it has done, and what to run next, to `print`.
///
/// # Errors
/// The scenario exists, a file cannot be written, or the cluster gives no scenario that runs as it is.
pub fn init_project(root: &Path, cluster: Option<&RunningCluster>, print: &dyn Fn(&str)) -> Result<(), BatchError> {
    let scenarios = root.join(DIRECTORY);
    let path = scenarios.join(if cluster.is_some() { "cluster.toml" } else { "example.toml" });
    if exists(&path) {
        return Err(BatchError::Usage(format!("{} exists: rename it, or give another directory", path.display())));
    }
    let starter = match cluster {
        Some(cluster) => scenario_of(cluster)?,
        None => scenario_text::example(),
    };

    let project = if root.as_os_str().is_empty() { ".".to_owned() } else { root.display().to_string() };
    let checks = ProjectChecks::of_project(&project);
    let checkout = built_in::checkout();
    let workflow = WORKFLOW
        .replace("{repository}", checkout.repository)
        .replace("{commit}", checkout.commit)
        .replace("      # {checks}\n", &check_steps(&checks.arguments));
    let writes_workflow = !exists(&root.join(WORKFLOW_FILE));

    let schema = schema::json();
    let files = [
        ProjectFile { path: path.clone(), text: &starter.text, purpose: &starter.summary },
        ProjectFile { path: scenarios.join(SCHEMA_FILE), text: &schema, purpose: "completion for editors" },
        ProjectFile { path: root.join(WORKFLOW_FILE), text: &workflow, purpose: "a CI job" },
    ];
    write_missing(&files, print)?;
    if writes_workflow {
        print(&format!("\n{}", describe_source(checkout)));
    }
    if !starter.notes.is_empty() {
        let notes = counted(starter.notes.len(), "note");
        print(&format!("\nThe scenario starts with {notes} on what it leaves out or assumes."));
    }

    // A cluster may have a combination of properties that gregor rejects.
    loading::load_text(&path.to_string_lossy(), &starter.text)
        .map_err(|error| BatchError::Failed(format!("edit the scenario before you run it: {error}")))?;
    if !checks.obstacles.is_empty() {
        print(&format!("\n{}", checks.obstacles.join("\n")));
        print(&format!("To check it, name its files or directories in {WORKFLOW_FILE}:\n  check: \"PATH\""));
    }
    print(&format!("\nNext, run the scenario:\n  gregor sim run {}", shell::quote_path(&scenarios)));
    if !checks.arguments.is_empty() {
        let place = if project == "." { String::new() } else { format!(" in {project}") };
        print(&format!("Then check your deployment{place}, as the job does in each pull request:"));
        for arguments in &checks.arguments {
            print(&format!("  gregor sim check {arguments}"));
        }
    }
    Ok(())
}

fn scenario_of(cluster: &RunningCluster) -> Result<StarterScenario, BatchError> {
    let plan = CheckPlan::new(&cluster.deployment, &CheckOptions::default())?;
    let unwritable = "no topic of this cluster can be written: `gregor sim check -b` says why";
    starter::for_deployment(&plan).ok_or_else(|| BatchError::Failed(unwritable.into()))
}

fn write_missing(files: &[ProjectFile<'_>], print: &dyn Fn(&str)) -> Result<(), BatchError> {
    let width = files.iter().map(|file| file.path.as_os_str().len()).max().unwrap_or_default();
    for ProjectFile { path, text, purpose } in files {
        let shown = path.display().to_string();
        if exists(path) {
            print(&format!("kept  {shown:width$}  exists already"));
        } else {
            block_on_real(folder::write(path, text))?;
            print(&format!("wrote {shown:width$}  {purpose}"));
        }
    }
    Ok(())
}

/// Returns a step of the workflow for each check. Without any, one step is there to be filled in.
fn check_steps(checks: &[String]) -> String {
    let step = |arguments: &str| {
        // GitHub would evaluate an expression in a name.
        let literal = serde_json::Value::from(arguments.replace("${{", "${{ '${{' }}"));
        CHECK_STEP.replace("{arguments}", &escaping::json(&literal.to_string()))
    };
    if checks.is_empty() { step("") } else { checks.iter().map(|arguments| step(arguments)).collect() }
}

/// Says from what the job builds gregor, and what the user must still do for that.
fn describe_source(checkout: Checkout) -> String {
    let Checkout { repository, commit, is_modified } = checkout;
    let mut lines = Vec::new();
    if commit.is_empty() {
        lines.push("This gregor was not built in a clone: set SOURCE_COMMIT in the job to the commit of its source.");
    } else {
        lines.push("The job builds the commit of this gregor, because a replay needs the same code on both machines.");
    }
    let pushed = format!("The commit {commit:.10} must be in {repository} on GitHub.");
    if repository.is_empty() {
        lines.push("This gregor does not know its repository, so the job fails as it is.");
        lines.push("Set SOURCE_REPOSITORY in the job to the OWNER/NAME of a repository on GitHub with that commit.");
    } else if !commit.is_empty() {
        lines.push(&pushed);
    }
    if is_modified {
        lines.push("This gregor was built with uncommitted changes, which the job will not have.");
    }
    lines.join("\n")
}

/// Returns whether anything has this name, even a broken link.
fn exists(path: &Path) -> bool {
    path.exists() || path.is_symlink()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_in_workflow_is_no_expression() {
        let steps = check_steps(&["'${{ secrets.A }}'".to_owned()]);
        assert!(steps.ends_with("check: \"'${{ '${{' }} secrets.A }}'\"\n"), "{steps}");
    }

    #[test]
    fn description_of_source_asks_only_for_what_is_unknown() {
        let known = Checkout { repository: "team/gregor", commit: "0123456789abcdef", is_modified: false };
        let text = describe_source(known);
        assert!(text.ends_with("0123456789 must be in team/gregor on GitHub.") && !text.contains("SOURCE_"), "{text}");

        let text = describe_source(Checkout { repository: "", is_modified: true, ..known });
        assert!(text.contains("SOURCE_REPOSITORY") && text.contains("uncommitted"), "{text}");
        assert!(!text.contains("SOURCE_COMMIT"), "{text}");

        let text = describe_source(Checkout::default());
        assert!(text.contains("SOURCE_REPOSITORY") && text.contains("SOURCE_COMMIT"), "{text}");
    }

    #[test]
    fn workflow_has_a_step_for_each_check() {
        let steps = check_steps(&["dev".into(), "prod --cluster 'a b'".into()]);
        assert!(steps.contains("check: \"dev\"\n") && steps.contains("check: \"prod --cluster 'a b'\"\n"), "{steps}");
        assert!(WORKFLOW.contains("      # {checks}\n"));
    }
}
