//! Pure. Recognizes the format of a file by its contents. Its name only settles what the contents leave open.

use super::{
    FileRole, FoundCluster, InputFile, compose, file_name, properties,
    refusal::{self, Refusal},
    saved, spring, strimzi, terraform,
    tree::{self, Tree},
};
use crate::model::{Origin, Settings};

const TREE_EXTENSIONS: [&str; 4] = ["yaml", "yml", "json", "tfstate"];

/// Returns whether a file of this name in a directory may describe a part of a deployment.
pub fn may_describe_deployment(path: &str) -> bool {
    let extension = extension(path);
    TREE_EXTENSIONS.contains(&extension) || ["properties", "tf", "tfvars", "j2", "sh"].contains(&extension)
}

pub(super) fn extension(path: &str) -> &str {
    file_name(path).rsplit_once('.').map_or("", |(_, extension)| extension)
}

pub(super) fn has_tree_extension(path: &str) -> bool {
    TREE_EXTENSIONS.contains(&extension(path))
}

pub(super) fn mentions_kafka(file: &InputFile) -> bool {
    ["kafka", "Kafka", "KAFKA"].iter().any(|word| file.text.contains(word))
}

/// The parsed files, by their reader.
#[derive(Default)]
pub(super) struct Sources<'a> {
    pub saved: Vec<FoundCluster>,
    pub properties: Vec<(&'a InputFile, Settings)>,
    pub spring: Vec<(&'a InputFile, Vec<Settings>)>,
    pub compose: Vec<(&'a InputFile, Tree)>,
    pub terraform: Vec<(&'a InputFile, Tree)>,
    /// The resources of all files.
    pub strimzi: Vec<Tree>,
    /// The other resources of those files.
    pub beside_strimzi: Vec<(&'a InputFile, Tree)>,
    /// The YAML and JSON that is too unlikely to be a part of the deployment to parse it.
    pub skipped: Vec<&'a InputFile>,
}

impl<'a> Sources<'a> {
    /// Parses a file, and keeps it for its reader.
    ///
    /// # Errors
    /// No reader takes the file.
    pub fn add(&mut self, file: &'a InputFile) -> Result<(), Refusal> {
        let InputFile { path, text, role, .. } = file;
        if text.trim_start_matches(['{', ' ', '\t', '\r', '\n']).starts_with(saved::MARKER) {
            let deployment = saved::parse(path, text);
            let name = deployment.as_ref().ok().and_then(|saved| saved.name.clone());
            let name = name.unwrap_or_else(|| file_name(path).into());
            self.saved.push(FoundCluster { name, origin: Origin::of_file(path), deployment });
            return Ok(());
        }
        if let Some(refusal) = refusal::of_text(file) {
            return Err(refusal);
        }

        // Most YAML and JSON in a repository is about something else, and some of it is large.
        let is_tree = has_tree_extension(path);
        let may_contribute = mentions_kafka(file) || spring::has_standard_name(path) || path.contains("compose");
        if is_tree && *role == FileRole::Found && !may_contribute && !refusal::declares_topics(file) {
            self.skipped.push(file);
            return Ok(());
        }

        if is_tree || has_tree_syntax(file) {
            let documents = tree::parse(path, &spring::without_build_tokens(text));
            return self.add_documents(file, documents.map_err(|error| refusal::of_syntax(file, error))?);
        }
        let settings = properties::parse(path, text).map_err(|error| refusal::of_syntax(file, error))?;
        if spring::is_configuration(path, &settings) {
            self.spring.push((file, spring::parse(file).map_err(|error| refusal::of_syntax(file, error))?));
        } else {
            self.properties.push((file, settings));
        }
        Ok(())
    }

    fn add_documents(&mut self, file: &'a InputFile, mut documents: Vec<Tree>) -> Result<(), Refusal> {
        let resources = kubernetes_resources(&documents);
        if resources.iter().any(|resource| strimzi::is_resource(resource)) {
            for resource in resources {
                self.add_resource(file, resource);
            }
        } else if !resources.is_empty() {
            return Err(refusal::of_kubernetes(file, &resources));
        } else if documents.first().is_some_and(terraform::is_plan_or_state) {
            self.terraform.push((file, documents.remove(0)));
        } else if documents.iter().any(|document| spring::is_configuration(&file.path, &document.flatten())) {
            check_keys_are_unique(file)?;
            self.spring.push((file, documents.iter().map(Tree::flatten_for_spring).collect()));
        } else if documents.first().is_some_and(is_compose) {
            check_keys_are_unique(file)?;
            self.compose.extend(documents.into_iter().map(|document| (file, document)));
        } else {
            return Err(refusal::of_other_tree(file));
        }
        Ok(())
    }

    /// Adds a resource of a file that has some of Strimzi's.
    fn add_resource(&mut self, file: &'a InputFile, resource: &Tree) {
        let is_list = resource.get("items").or(resource.get("objects")).is_some();
        if strimzi::is_resource(resource) {
            self.strimzi.push(resource.clone());
        } else if !is_list {
            self.beside_strimzi.push((file, resource.clone()));
        }
    }
}

fn check_keys_are_unique(file: &InputFile) -> Result<(), Refusal> {
    let parsed = tree::parse_with_unique_keys(&file.path, &spring::without_build_tokens(&file.text));
    parsed.map(drop).map_err(|error| refusal::of_syntax(file, error))
}

/// Recognizes YAML and JSON without their extension, as on standard input. Properties have no nested values.
fn has_tree_syntax(file: &InputFile) -> bool {
    let opens_value = |line: &str| line.trim_end().ends_with(':') && !line.contains(['=', '#', '.']);
    let has_known_key = |line: &str| line.starts_with("apiVersion:") || line.starts_with("services:");
    let is_nested = file.text.lines().any(|line| opens_value(line) || has_known_key(line));
    extension(&file.path) != "properties" && (is_nested || file.text.trim_start().starts_with('{'))
}

/// Returns the resources, also those in the `List` that `kubectl get` prints, and in a template of OpenShift.
pub(super) fn kubernetes_resources(documents: &[Tree]) -> Vec<&Tree> {
    let mut resources = Vec::new();
    for document in documents {
        if document.get("apiVersion").is_some() && document.get("kind").is_some() {
            resources.push(document);
            resources.extend(document.items_at("items"));
            resources.extend(document.items_at("objects"));
        }
    }
    resources
}

fn is_compose(document: &Tree) -> bool {
    let has_services = compose::services(document).is_some_and(|services| services.entries().next().is_some());
    let only_includes = document.entries().all(|(key, _)| matches!(key.as_str(), "include" | "name" | "version"));
    has_services || (document.get("include").is_some() && (only_includes || document.origin().file.contains("compose")))
}
