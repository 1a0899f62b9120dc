//! Reads the deployment with which a change is compared.

use super::{CheckArgs, plan_of, revision::Revision};
use cli::output::CliError;
use deployment::{Deployment, FileRole, InputFile, Reading, check::CheckPlan};

// Not a doc comment, which clap would show as the description of the command.
#[derive(clap::Args)]
#[command(next_help_heading = "Comparing with a baseline")]
pub struct BaselineArgs {
    /// Fail only if something is worse than with this file or directory in place of the INPUTs, --config and -b
    /// (repeatable); a Terraform plan can be its own baseline
    #[arg(long, value_name = "OLD", group = "change")]
    baseline: Vec<String>,
    /// Fail only if something is worse than with the same files in this Git branch or commit
    #[arg(long, value_name = "REF", group = "change", conflicts_with = "bootstrap")]
    baseline_ref: Option<String>,
    /// Only there to be refused with the name of the right option
    #[arg(long, hide = true, value_name = "DIR")]
    save: Option<String>,
}

/// The deployment before a change.
pub struct Baseline {
    /// The deployment as its files state it.
    pub deployment: Deployment,
    /// Its static results.
    pub plan: CheckPlan,
    /// The files from which it was read.
    pub files: Vec<InputFile>,
}

impl CheckArgs {
    /// Returns the baseline, if one is asked for. The change that creates a deployment has none, nor has the one that
    /// repairs its files. `notes` then gets a sentence that says so.
    pub(super) fn read_baseline(&self, new: &Reading, notes: &mut Vec<String>) -> Result<Option<Baseline>, CliError> {
        let BaselineArgs { baseline, baseline_ref, save } = &self.baseline;
        if save.is_some() {
            return Err(CliError::usage(
                "a check saves no scenarios: to fail when a change makes anything worse, use --baseline OLD or \
                 --baseline-ref main",
            ));
        }
        if let Some(name) = baseline_ref {
            return self.read_revision(name, notes);
        }
        if baseline.is_empty() {
            return Ok(None);
        }

        let mut paths = self.paths();
        paths.retain(|(_, role)| matches!(role, FileRole::Producer | FileRole::Consumer));
        let role = if self.inputs.is_empty() && self.config.is_some() { FileRole::Server } else { FileRole::Named };
        paths.splice(..0, baseline.iter().map(|path| (path.clone(), role)));
        let (deployment, files) = if paths == self.paths() && !self.connection.names_cluster() {
            (new.before.clone(), new.files.clone())
        } else {
            let old = self.input_options.read(&paths)?;
            // The same plan may come with other files, such as those of the clients.
            let is_same_plan = old
                .before
                .as_ref()
                .zip(new.before.as_ref())
                .is_some_and(|(old, new)| old.nodes == new.nodes && old.topics == new.topics);
            (if is_same_plan { old.before } else { Some(old.deployment) }, old.files)
        };

        let Some(deployment) = deployment else {
            notes.push("There is no baseline, because it is the input itself, which has no earlier state.".into());
            return Ok(None);
        };
        let plan = plan_of(&deployment, &self.options()?)
            .map_err(|error| CliError::usage(format!("in the baseline: {error}")))?;
        Ok(Some(Baseline { deployment, plan, files }))
    }

    fn read_revision(&self, name: &str, notes: &mut Vec<String>) -> Result<Option<Baseline>, CliError> {
        let revision = Revision::check_out(name)?;
        let mut copies = Vec::new();
        for (path, role) in self.paths() {
            match revision.find(&path)? {
                Some(copy) => copies.push((copy, role)),
                None => notes.push(format!("{name} has no {path}.")),
            }
        }
        if copies.is_empty() {
            notes.push("There is no baseline, so every weakness counts.".into());
            return Ok(None);
        }

        let baseline = self.input_options.read(&copies).and_then(|reading| {
            let deployment = revision.rename_origins(&reading.deployment)?;
            Ok(Baseline { plan: plan_of(&deployment, &self.options()?)?, deployment, files: reading.files })
        });
        if let Err(error) = &baseline {
            let cause = revision.rename_copies(&error.message);
            notes.push(format!("There is no baseline, so every weakness counts: {cause}."));
        }
        Ok(baseline.ok())
    }
}
