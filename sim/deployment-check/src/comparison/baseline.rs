//! Reads the deployment with which a change is compared.

use crate::{
    inputs::{CheckInput, Revision, read_paths},
    model::Deployment,
    plan::{CheckOptions, CheckPlan},
    readers::FileRole,
};
use batch::BatchError;
use std::path::Path;

/// Where the deployment before a change is.
pub enum BaselineSource {
    /// In these files and directories. They take the place of the whole input, except for the files that the user has
    /// named as those of the producer and the consumer.
    Paths(Vec<String>),
    /// In the files of the input, as this branch or commit of Git has them.
    Revision(String),
}

/// The deployment before a change.
pub(crate) struct Baseline {
    /// The deployment as its files state it.
    pub deployment: Deployment,
    /// Its static results.
    pub plan: CheckPlan,
}

impl Baseline {
    /// Returns the baseline of an input. The change that creates a deployment has none, nor has the one that repairs
    /// its files. `notes` then gets a sentence that says so.
    ///
    /// # Errors
    /// Git does not have the revision or does not track the input, or the paths are no valid deployment.
    pub fn read(
        source: &BaselineSource,
        input: &CheckInput,
        options: &CheckOptions,
        notes: &mut Vec<String>,
    ) -> Result<Option<Self>, BatchError> {
        match source {
            BaselineSource::Paths(paths) => Self::at_paths(paths, input, options, notes),
            BaselineSource::Revision(name) => Self::at_revision(name, input, options, notes),
        }
    }

    /// Plans a deployment without its clients that cannot start. A change can then repair those, and all else is still
    /// compared.
    fn planned(
        mut deployment: Deployment,
        options: &CheckOptions,
        notes: &mut Vec<String>,
    ) -> Result<Self, BatchError> {
        if let Ok(plan) = CheckPlan::runnable(&deployment, options) {
            return Ok(Self { deployment, plan });
        }

        let clients = std::mem::take(&mut deployment.clients);
        // An error of the cluster is not that of a client.
        CheckPlan::runnable(&deployment, options)?;
        for client in clients {
            let mut alone = deployment.clone();
            alone.clients = vec![client.clone()];
            match CheckPlan::runnable(&alone, options) {
                Ok(_) => deployment.clients.push(client),
                Err(error) => {
                    notes.push(format!("A client counts as new, because it cannot start in the baseline: {error}."))
                }
            }
        }
        let plan = CheckPlan::runnable(&deployment, options)?;
        Ok(Self { deployment, plan })
    }

    fn at_paths(
        old_paths: &[String],
        input: &CheckInput,
        options: &CheckOptions,
        notes: &mut Vec<String>,
    ) -> Result<Option<Self>, BatchError> {
        let has = |wanted: FileRole| input.paths.iter().any(|(_, role)| *role == wanted);
        let role = if has(FileRole::Server) && !has(FileRole::Named) { FileRole::Server } else { FileRole::Named };
        let of_clients = input.paths.iter().filter(|(_, role)| matches!(role, FileRole::Producer | FileRole::Consumer));
        let mut paths = Vec::from_iter(old_paths.iter().map(|path| (path.clone(), role)));
        paths.extend(of_clients.cloned());

        let new = &input.reading;
        let deployment = if paths == input.paths && !input.has_running_cluster {
            new.before.clone()
        } else {
            let old = read_paths(&paths, &input.options)?;
            // The same plan may come with other files, such as those of the clients.
            let is_same_plan = old
                .before
                .as_ref()
                .zip(new.before.as_ref())
                .is_some_and(|(old, new)| old.nodes == new.nodes && old.topics == new.topics);
            if is_same_plan { old.before } else { Some(old.deployment) }
        };

        let Some(deployment) = deployment else {
            notes.push("There is no baseline, because it is the input itself, which has no earlier state.".into());
            return Ok(None);
        };
        let baseline = Self::planned(deployment, options, notes);
        baseline.map(Some).map_err(|error| BatchError::Usage(format!("in the baseline: {error}")))
    }

    fn at_revision(
        name: &str,
        input: &CheckInput,
        options: &CheckOptions,
        notes: &mut Vec<String>,
    ) -> Result<Option<Self>, BatchError> {
        let revision = Revision::check_out(name)?;
        if let Some(path) = untracked_input(input, &|path| revision.is_untracked(path)) {
            return Err(BatchError::Usage(format!(
                "Git does not track {path}, so no revision has its baseline: if it is new, `git add` it; if it is \
                 generated or in a submodule, give its state at {name} with --baseline"
            )));
        }

        let mut copies = Vec::new();
        for (path, role) in &input.paths {
            match revision.find(path)? {
                Some(copy) => copies.push((copy, *role)),
                None => notes.push(format!("{name} has no {path}.")),
            }
        }
        if copies.is_empty() {
            notes.push("There is no baseline, so every weakness counts.".into());
            return Ok(None);
        }

        let baseline = read_paths(&copies, &input.options).and_then(|reading| {
            let deployment = revision.rename_origins(&reading.deployment)?;
            Self::planned(deployment, options, notes)
        });
        if let Err(error) = &baseline {
            let cause = revision.rename_copies(&error.to_string());
            // Such a baseline is deployed, so the change has removed a cluster.
            if cause.contains(crate::readers::SEVERAL_CLUSTERS) {
                return Err(BatchError::Usage(format!("at {name}, {cause}")));
            }
            notes.push(format!("There is no baseline, so every weakness counts: {cause}."));
        }
        Ok(baseline.ok())
    }
}

/// Returns an untracked path that would make the input look new in every change, so that nothing could get worse.
fn untracked_input<'a>(input: &'a CheckInput, is_untracked: &dyn Fn(&str) -> bool) -> Option<&'a str> {
    if let Some((path, _)) = input.paths.iter().find(|(path, _)| is_untracked(path)) {
        return Some(path.as_str());
    }
    // In a directory, one untracked file among tracked ones is a draft, such as that of a new topic.
    let Deployment { nodes, topics, .. } = &input.reading.deployment;
    let origins = nodes.iter().map(|node| &node.origin).chain(topics.iter().map(|topic| &topic.origin));
    let mut files = Vec::from_iter(origins.map(|origin| origin.file.as_str()).filter(|file| Path::new(file).is_file()));
    files.dedup();
    if files.iter().all(|file| is_untracked(file)) { files.first().copied() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        model::ClientRole,
        plan::tests::{STRIMZI, deployment_in, sound_deployment},
        readers::ReadOptions,
    };
    use batch::folder;
    use runtime::task::block_on_real;
    use tempfile::TempDir;

    #[test]
    fn generated_input_is_found_by_its_name_and_in_its_directory() {
        let directory = TempDir::new().unwrap();
        let file = directory.path().join("rendered.yaml");
        block_on_real(folder::write(&file, STRIMZI)).unwrap();

        for path in [file.as_path(), directory.path()] {
            let paths = vec![(path.display().to_string(), FileRole::Named)];
            let input = CheckInput::read(paths, ReadOptions::default()).unwrap();
            assert_eq!(untracked_input(&input, &|path| path.ends_with("rendered.yaml")), file.to_str());
            assert_eq!(untracked_input(&input, &|_| false), None);
        }
    }

    #[test]
    fn baseline_keeps_all_but_the_client_that_cannot_start() {
        let mut old = sound_deployment("", &[("payments", "")]);
        old.clients = deployment_in("acks=all\ngroup.id=g\nmax.poll.interval.ms=30000").clients;
        for client in &mut old.clients {
            client.library = Some("librdkafka".into());
        }

        let mut notes = Vec::new();
        let baseline = Baseline::planned(old, &CheckOptions::default(), &mut notes).unwrap();
        let roles = Vec::from_iter(baseline.deployment.clients.iter().map(|client| client.role));
        assert_eq!(roles, [ClientRole::Producer]);
        assert!(baseline.plan.layout.partitions_of("payments").next().is_some());
        assert!(notes.len() == 1 && notes[0].contains("max.poll.interval.ms=30000"), "{notes:?}");
    }

    #[test]
    fn only_baseline_may_lack_active_profile() {
        let directory = TempDir::new().unwrap();
        let write = |name: &str, text: &str| {
            let file = directory.path().join(name);
            block_on_real(folder::write(&file, text)).unwrap();
            file.display().to_string()
        };
        let read = |path: &str| {
            let options = ReadOptions { profiles: vec!["prod".into()], ..ReadOptions::default() };
            CheckInput::read(vec![(path.to_owned(), FileRole::Named)], options)
        };
        let key = "spring.kafka.consumer.group-id";
        let old = write("old.properties", &format!("{key}=a"));
        let new = write("new.properties", &format!("{key}=a\n#---\nspring.profiles=prod\n{key}=b"));
        assert!(read(&old).is_err());

        let source = BaselineSource::Paths(vec![old]);
        let baseline = Baseline::read(&source, &read(&new).unwrap(), &CheckOptions::default(), &mut Vec::new());
        assert_eq!(baseline.unwrap().unwrap().deployment.clients[0].group_id(), Some("a"));
    }
}
