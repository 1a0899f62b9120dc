//! Finds the arguments with which `gregor sim check` reads each cluster of a project.

use crate::{
    inputs::{files_at, open_file},
    plan::{CheckOptions, CheckPlan},
    readers::{self, ClusterPlace, FileRole, InputFile, ReadOptions},
};
use analysis::report::text::quoted;
use collections::SortedMap;
use std::path::Path;

/// What a CI job can check of a project.
#[derive(Debug, Default)]
pub(super) struct ProjectChecks {
    /// The arguments of each check, with paths from the root of the project.
    pub arguments: Vec<String>,
    /// A sentence for each cluster that cannot be checked, or else one for the project.
    pub obstacles: Vec<String>,
}

impl ProjectChecks {
    /// Searches the project in the directory `root`.
    pub fn of_project(root: &str) -> Self {
        match files_at(root, FileRole::Named) {
            Ok(files) => Self::of_files(root, &files, &open_file),
            Err(_) => Self { obstacles: vec!["This project has no files of a deployment.".into()], ..Self::default() },
        }
    }

    fn of_files(root: &str, files: &[InputFile], open: &dyn Fn(&str) -> Option<InputFile>) -> Self {
        let project = Project { root: Path::new(root).strip_prefix(".").unwrap_or(Path::new(root)), files, open };
        let mut checks = Self::default();
        let Err(obstacle) = project.try_check(project.root, None) else {
            checks.arguments.push(".".into());
            return checks;
        };

        let clusters = project.clusters();
        let mut unchecked = Vec::from_iter(files.iter().filter(|file| readers::has_topics_or_clients(file)));
        for cluster in &clusters {
            match project.arguments_for(cluster, &clusters) {
                Ok((place, arguments)) => {
                    unchecked.retain(|file| !Path::new(&file.path).starts_with(place));
                    checks.arguments.push(arguments);
                }
                Err(why) => checks.obstacles.push(format!("The cluster in {} is not checked: {why}.", cluster.file)),
            }
        }
        if clusters.is_empty() {
            checks.obstacles.push(format!("No deployment is checked: {obstacle}."));
        } else if !unchecked.is_empty() {
            let names = Vec::from_iter(unchecked.iter().map(|file| project.shown(Path::new(&file.path))));
            let names = readers::shortened(&names);
            checks
                .obstacles
                .push(format!("No check has the topics or clients in {names}: add them to their cluster's."));
        }
        checks
    }
}

struct Project<'a> {
    root: &'a Path,
    files: &'a [InputFile],
    open: &'a dyn Fn(&str) -> Option<InputFile>,
}

impl Project<'_> {
    /// Reads each directory alone, so that an error in one hides no cluster in another.
    fn clusters(&self) -> Vec<ClusterPlace> {
        let mut directories: SortedMap<&Path, Vec<InputFile>> = SortedMap::new();
        for file in self.files {
            directories.entry(Path::new(&file.path).parent().unwrap_or(self.root)).or_default().push(file.clone());
        }
        let of_file = |file: &InputFile| readers::clusters(std::slice::from_ref(file), self.open).unwrap_or_default();
        let mut clusters = Vec::new();
        for files in directories.values() {
            clusters.extend(
                readers::clusters(files, self.open).unwrap_or_else(|_| files.iter().flat_map(of_file).collect()),
            );
        }
        // A pool beside no `Kafka` counts as a cluster of the name that its label has.
        let has_own_file = |cluster: &ClusterPlace| !cluster.is_only_pool;
        let named =
            Vec::from_iter(clusters.iter().filter(|cluster| has_own_file(cluster)).map(|cluster| cluster.name.clone()));
        clusters.retain(|cluster| has_own_file(cluster) || !named.contains(&cluster.name));
        clusters
    }

    /// Returns the file or directory to check, and the arguments that name it.
    ///
    /// Takes the widest directory that can be read, because the topics and the applications are often beside the
    /// cluster's. It must have no other cluster of the same name, whose topics would be taken for this one's.
    fn arguments_for<'c>(&self, cluster: &'c ClusterPlace, all: &[ClusterPlace]) -> Result<(&'c Path, String), String> {
        let file = Path::new(&cluster.file);
        let mut places = Vec::from_iter(file.ancestors().filter(|place| place.starts_with(self.root)));
        places.reverse();

        let mut obstacle = String::new();
        for place in places {
            let others = Vec::from_iter(
                all.iter().filter(|other| *other != cluster && Path::new(&other.file).starts_with(place)),
            );
            let is_beside = |other: &ClusterPlace| Path::new(&other.file).parent() == file.parent();
            if others.iter().any(|other| other.name == cluster.name && !is_beside(other)) {
                continue;
            }

            // Only its name selects the topics whose label has it.
            let is_unique = others.iter().all(|other| other.name != cluster.name);
            let selection = if is_unique { cluster.name.clone() } else { self.shown(file) };
            let selection = (!others.is_empty()).then_some(selection);
            match self.try_check(place, selection.clone()) {
                Ok(()) => {
                    let option = selection.map(|name| format!(" --cluster {}", quoted(&name))).unwrap_or_default();
                    return Ok((place, format!("{}{option}", quoted(&self.shown(place)))));
                }
                Err(why) => obstacle = why,
            }
        }
        Err(obstacle)
    }

    /// Reads and plans a check of a file or a directory.
    fn try_check(&self, place: &Path, cluster: Option<String>) -> Result<(), String> {
        let files = Vec::from_iter(self.files.iter().filter(|file| Path::new(&file.path).starts_with(place)).cloned());
        let options = ReadOptions { cluster, ..ReadOptions::default() };
        let reading = readers::read(&files, &options, self.open).map_err(|error| error.to_string())?;
        CheckPlan::new(&reading.deployment, &CheckOptions::default()).map(drop).map_err(|error| error.to_string())
    }

    fn shown(&self, place: &Path) -> String {
        let relative = place.strip_prefix(self.root).unwrap_or(place);
        if relative.as_os_str().is_empty() { ".".into() } else { relative.display().to_string() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::{COMPOSE, STRIMZI};

    fn checks(files: &[(&str, &str)]) -> ProjectChecks {
        let file = |&(path, text): &(&str, &str)| InputFile {
            path: path.into(),
            text: text.into(),
            role: FileRole::Found,
            mark: None,
        };
        ProjectChecks::of_files(".", &Vec::from_iter(files.iter().map(file)), &|_| None)
    }

    #[test]
    fn project_with_one_cluster_is_checked_as_a_whole() {
        assert_eq!(checks(&[("k8s/kafka.yaml", STRIMZI)]).arguments, ["."]);
    }

    #[test]
    fn each_cluster_gets_a_check() {
        let found = checks(&[("compose.yaml", COMPOSE), ("k8s/kafka.yaml", STRIMZI)]);
        assert_eq!(found.arguments, [". --cluster east", ". --cluster shop"]);
    }

    #[test]
    fn environments_with_the_same_name_are_kept_apart() {
        let found = checks(&[("k8s/dev/kafka.yaml", STRIMZI), ("k8s/prod/kafka.yaml", STRIMZI)]);
        assert_eq!(found.arguments, ["k8s/dev", "k8s/prod"]);
    }

    #[test]
    fn topics_that_no_check_has_are_named() {
        let topic = "apiVersion: kafka.strimzi.io/v1\nkind: KafkaTopic\nmetadata: { name: a }";
        let found = checks(&[("dev/kafka.yaml", STRIMZI), ("prod/kafka.yaml", STRIMZI), ("topics/a.yaml", topic)]);
        assert_eq!(
            found.obstacles,
            ["No check has the topics or clients in topics/a.yaml: add them to their cluster's."]
        );
    }

    #[test]
    fn cluster_that_cannot_be_read_is_named_with_the_reason() {
        let patch = "apiVersion: kafka.strimzi.io/v1\nkind: Kafka\nmetadata: { name: shop }\nspec: {}";
        let found = checks(&[("base/kafka.yaml", STRIMZI), ("prod/patch.yaml", patch)]);
        assert_eq!(found.arguments, ["base"]);
        assert!(found.obstacles[0].contains("prod/patch.yaml") && found.obstacles[0].contains("kustomize build"));
    }
}
