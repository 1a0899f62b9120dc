//! `gregor sim init`: writes a first scenario and a CI job, optionally from a running gregor or Kafka.

use super::{check::running, cli_error, inputs::InputOptions, results};
use cli::{BootstrapArgs, Dependency, output::CliError};
use deployment::{
    FileRole,
    check::{CheckOptions, CheckPlan},
};
use runtime::task::block_on_real;
use sim::{
    batch::folder,
    built_in::{self, Checkout},
    loading,
    scenario::{
        init::{self, DIRECTORY, SCHEMA_FILE, StarterScenario},
        schema,
    },
};
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

const WORKFLOW_FILE: &str = ".github/workflows/gregor.yml";
/// A workflow for GitHub Actions that builds the `{commit}` of gregor's `{repository}`, checks `{check}` and runs the
/// scenarios.
const WORKFLOW: &str = include_str!("init/workflow.yml");

/// The arguments of `gregor sim init`.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor sim init && gregor sim run scenarios\n  gregor sim init -b kafka-1:9092 \
                  --command-config admin.properties",
    mut_arg("bootstrap", |option| option.help(
        "Take the brokers, racks, controllers, topics and configs from this running gregor or Kafka; nothing in it is \
         changed"
    ))
)]
pub struct InitArgs {
    /// Root directory of your project; existing files are never overwritten
    #[arg(value_name = "DIR")]
    folder: Option<PathBuf>,
    #[command(flatten)]
    connection: BootstrapArgs,
}

impl InitArgs {
    /// Writes the files that do not exist yet, and prints what to run next.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let root = self.folder.unwrap_or_default();
        let scenarios = root.join(DIRECTORY);
        let connects = self.connection.names_cluster();
        let path = scenarios.join(if connects { "cluster.toml" } else { "example.toml" });
        if exists(&path) {
            return Err(CliError::usage(format!("{} exists: rename it, or give another directory", path.display())));
        }
        let starter = if connects { from_cluster(&self.connection)? } else { init::example() };

        let project = if root.as_os_str().is_empty() { ".".into() } else { root.display().to_string() };
        let found = InputOptions::default().read(&[(project.clone(), FileRole::Named)]);
        let checked = if found.is_ok() { "." } else { "" };
        let checkout = built_in::checkout();
        let workflow = WORKFLOW
            .replace("{repository}", checkout.repository)
            .replace("{commit}", checkout.commit)
            .replace("{check}", checked);
        let writes_workflow = !exists(&root.join(WORKFLOW_FILE));

        let files = [
            (path.clone(), starter.text.clone(), starter.summary.as_str()),
            (scenarios.join(SCHEMA_FILE), schema::json(), "completion for editors"),
            (root.join(WORKFLOW_FILE), workflow, "a CI job"),
        ];
        let width = files.iter().map(|(path, ..)| path.as_os_str().len()).max().unwrap_or_default();
        for (path, text, about) in files {
            let (verb, about) = if exists(&path) { ("kept ", "exists already") } else { ("wrote", about) };
            if !exists(&path) {
                block_on_real(folder::write(&path, text.as_bytes())).map_err(cli_error)?;
            }
            println!("{verb} {:width$}  {about}", path.display().to_string());
        }
        if writes_workflow {
            println!("\n{}", describe_source(checkout));
        }
        if !starter.notes.is_empty() {
            let notes = results::counted(starter.notes.len(), "note");
            println!("\nThe scenario starts with {notes} on what it leaves out or assumes.");
        }
        // A cluster may have a combination of properties that gregor rejects.
        loading::load_text(&path.to_string_lossy(), &starter.text)
            .map_err(|error| CliError::new(format!("edit the scenario before you run it: {error}")))?;
        let scenarios = scenarios.display();
        println!("\nNext, run the scenario:\n  gregor sim run {scenarios}");
        match found {
            Ok(_) => println!(
                "Then check your deployment, as the job does in each pull request:\n  gregor sim check {project}"
            ),
            Err(error) => {
                println!("\nThe job checks no deployment, because `gregor sim check {project}` says:\n  {error}");
                println!("To check yours in each pull request, name its files after `check:` in the job.")
            }
        }
        Ok(ExitCode::SUCCESS)
    }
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

fn from_cluster(connection: &BootstrapArgs) -> Result<StarterScenario, CliError> {
    let deployment = block_on_real(async {
        let session = connection.connect().await?;
        session.watch(Dependency::Brokers, Box::pin(running::read(&session))).await
    })?;
    let plan =
        CheckPlan::new(&deployment, &CheckOptions::default()).map_err(|error| CliError::new(error.to_string()))?;
    plan.starter()
        .ok_or_else(|| CliError::new("no topic of this cluster can be written: `gregor sim check -b` says why"))
}

#[cfg(test)]
mod tests {
    use super::*;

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
}
