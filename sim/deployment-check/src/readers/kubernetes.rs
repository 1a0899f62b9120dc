//! Pure. Declares the Kubernetes resources and the kustomizations that no reader takes, as far as they concern Kafka.

use super::{
    Context, FileRole, InputFile, compose, directory, file_name,
    tree::{self, Tree},
    unread::{self, is_about_kafka, is_kafka_setting, only_describes, only_observes},
};
use crate::model::{Acl, Declaration, Origin, kind, path};
use std::path::Path;

/// The starts of the kinds that only watch, or that only define another kind.
const OBSERVING_KINDS: [&str; 7] = [
    "Alertmanager",
    "CustomResourceDefinition",
    "Grafana",
    "PodMonitor",
    "Prometheus",
    "ScrapeConfig",
    "ServiceMonitor",
];
/// The kinds that restrict the pods of their namespace, whatever their own name is.
const RESTRICTING_KINDS: [&str; 6] = [
    "AuthorizationPolicy",
    "CiliumNetworkPolicy",
    "LimitRange",
    "NetworkPolicy",
    "PodDisruptionBudget",
    "ResourceQuota",
];
/// The paths at which the kinds of workload have the specification of their pods.
const POD_PATHS: [&str; 3] = ["spec.template.spec", "spec.jobTemplate.spec.template.spec", "spec"];
/// The lists of a kustomization that name what it deploys.
const LISTING_KEYS: [&str; 3] = ["bases", "components", "resources"];
/// Its lists of items that each change only what they name.
const SELECTIVE_KEYS: [&str; 9] = [
    "configMapGenerator",
    "helmCharts",
    "images",
    "patches",
    "patchesJson6902",
    "patchesStrategicMerge",
    "replacements",
    "replicas",
    "secretGenerator",
];

/// Returns a resource with all its values.
pub(super) fn whole(resource: &Tree) -> Declaration {
    let kind = resource.text_at("kind").unwrap_or_default();
    let mut declaration = Declaration::new(kind, resource.text_at("metadata.name"), resource.origin());
    resource.declare("", &mut declaration);
    declaration
}

/// Returns what a resource says about Kafka, which is nothing for most.
pub(super) fn declarations(resource: &Tree) -> Vec<Declaration> {
    let kind = resource.text_at("kind").unwrap_or_default();
    let name = resource.text_at("metadata.name").unwrap_or_default();
    let is_list = resource.get("items").or(resource.get("objects")).is_some();
    let pod = POD_PATHS.iter().filter_map(|path| resource.at(path)).find(|pod| pod.get("containers").is_some());

    if kind == "KafkaUser" {
        vec![user(resource)]
    } else if kind.starts_with("Kafka") {
        vec![whole(resource)]
    } else if is_list || only_observes(name) || OBSERVING_KINDS.iter().any(|start| kind.starts_with(start)) {
        Vec::new()
    } else if let Some(pod) = pod {
        vec![workload(resource, pod)]
    } else if kind == "ConfigMap" {
        config_map(resource)
    } else if only_describes(name) {
        Vec::new()
    } else {
        let mut declaration = whole(resource);
        let restricts_kafka = RESTRICTING_KINDS.contains(&kind) && is_about_kafka(&resource.canonical_text());
        if !restricts_kafka && !is_about_kafka(name) && !has_chart_of_kafka(&declaration) {
            let is_own = |path: &str| !path.starts_with("metadata/");
            declaration.values.retain(|path, value| is_own(path) && is_kafka_setting(path, &value.text));
        }
        Vec::from_iter((!declaration.values.is_empty()).then_some(declaration))
    }
}

/// Recognizes a `HelmRelease` of Flux or an `Application` of Argo CD that deploys Kafka.
fn has_chart_of_kafka(declaration: &Declaration) -> bool {
    declaration.values.iter().any(|(path, value)| {
        let names_chart = ["/chart", "/chartRef/name", "/source/path"].iter().any(|ending| path.ends_with(ending));
        names_chart && is_about_kafka(&value.text) && !only_observes(&value.text)
    })
}

fn user(resource: &Tree) -> Declaration {
    let mut declaration = whole(resource);
    declaration.remove("spec/authorization/acls");
    let name = resource.text_at("metadata.name").unwrap_or_default();
    for rule in resource.items_at("spec.authorization.acls") {
        let word = |path: &str, default: &str| rule.text_at(path).unwrap_or(default).to_lowercase();
        let mut operations = [rule.texts_at("operation"), rule.texts_at("operations")].concat();
        if operations.is_empty() {
            operations.push("all");
        }
        for operation in operations {
            declaration.acls.push(Acl {
                principal: format!("{name}@{}", word("host", "*")),
                is_allow: word("type", "allow") == "allow",
                operation: operation.to_lowercase(),
                resource_type: word("resource.type", ""),
                resource_name: rule.text_at("resource.name").unwrap_or("*").into(),
                is_prefix: word("resource.patternType", "literal") == "prefix",
                origin: rule.origin(),
            });
        }
    }
    declaration
}

/// Returns all of a workload that runs Kafka or its operator. Of any other, only the settings for Kafka count.
fn workload(resource: &Tree, pod: &Tree) -> Declaration {
    let containers = [pod.items_at("initContainers"), pod.items_at("containers")].concat();
    let is_of_kafka = |image: &str| {
        compose::is_broker_image(image) || ["strimzi/", "/kafka:", "zookeeper"].iter().any(|word| image.contains(word))
    };
    if pod.items_at("containers").iter().filter_map(|container| container.text_at("image")).any(is_of_kafka) {
        return whole(resource);
    }

    let mut declaration = Declaration::new(kind::APPLICATION, resource.text_at("metadata.name"), resource.origin());
    for container in &containers {
        for variable in container.items_at("env") {
            let name = variable.text_at("name").unwrap_or_default();
            let value = variable.get("value").or(variable.get("valueFrom")).unwrap_or(variable);
            let text = value.text().map_or_else(|| value.canonical_text(), String::from);
            if is_kafka_setting(name, &text) {
                declaration.add(path::child("environment", name), text, &value.origin());
            }
        }

        let mut words = [container.texts_at("command"), container.texts_at("args")].concat();
        let script = words.join(" ");
        let name = container.text_at("name").unwrap_or_default();
        if unread::changes_cluster(&script) {
            declaration.add(path::child("script", name), script, &container.origin());
            continue;
        }
        if !script.contains("--create") {
            words.retain(|word| word.split_once('=').is_some_and(|(name, value)| is_kafka_setting(name, value)));
        }
        if !words.is_empty() {
            declaration.add(path::child("command", name), words.join(" "), &container.origin());
        }
    }
    declaration
}

/// Returns the variables in a `ConfigMap`, and the declarations of the files in it.
fn config_map(resource: &Tree) -> Vec<Declaration> {
    let name = format!("ConfigMap/{}", resource.text_at("metadata.name").unwrap_or_default());
    let mut variables = Declaration::new(kind::APPLICATION, Some(&name), resource.origin());
    let mut declarations = Vec::new();
    for (key, value) in resource.get("data").into_iter().flat_map(Tree::entries) {
        let text = value.text().unwrap_or_default();
        if !text.trim().contains('\n') {
            if is_kafka_setting(key, text) || (is_about_kafka(&name) && !only_describes(&name)) {
                variables.add(path::child("environment", key), text, &value.origin());
            }
            continue;
        }

        if only_describes(&name) && !unread::has_acks(text) {
            continue;
        }
        let file = InputFile { path: key.clone(), text: text.into(), role: FileRole::Found, mark: None };
        for mut declaration in unread::of_file(&file, &[]) {
            declaration.name = Some(format!("{name}/{key}"));
            declaration.origin = value.origin();
            for own in declaration.values.values_mut() {
                let line = value.origin().line.zip(own.origin.line).map(|(start, within)| start + within);
                own.origin = Origin { line, ..value.origin() };
            }
            declarations.push(declaration);
        }
    }
    declarations.push(variables);
    declarations
}

/// Returns whether a file tells kustomize what to deploy.
pub(super) fn is_kustomization(file: &InputFile) -> bool {
    file_name(&file.path).starts_with("kustomization.")
}

/// Returns which of the `known` declarations a kustomization lists, and what it does to them.
pub(super) fn kustomization(file: &InputFile, known: &[Declaration], context: &Context<'_>) -> Option<Declaration> {
    let document = tree::parse(&file.path, &file.text).ok()?.into_iter().next()?;
    let mut declaration = Declaration::new(kind::KUSTOMIZATION, None, Origin::of_file(&file.path));
    for entry in LISTING_KEYS.iter().flat_map(|key| document.items_at(key)) {
        let text = entry.text().unwrap_or_default();
        let listed = resolved(&directory(&file.path).join(text));
        let is_listed = |other: &&Declaration| resolved(Path::new(&other.origin.file)).starts_with(&listed);
        for other in known.iter().filter(is_listed).filter(|other| other.kind != kind::APPLICATION) {
            declaration.add(path::child("resources", &other.to_string()), "", &entry.origin());
        }
        let is_remote = text.contains("://") || text.starts_with("github.com/");
        if is_remote && is_about_kafka(text) {
            declaration.add(path::child("remote", &declaration.values.len().to_string()), text, &entry.origin());
        }
    }

    let deploys_kafka = !declaration.values.is_empty();
    for (key, value) in document.entries().filter(|(key, _)| !LISTING_KEYS.contains(&key.as_str())) {
        if SELECTIVE_KEYS.contains(&key.as_str()) {
            let mut texts = Vec::new();
            for item in value.items() {
                let text = with_files(item, file, context);
                if is_about_kafka(&text) || (deploys_kafka && selects_any_kind(item)) {
                    texts.push(text);
                }
            }
            if !texts.is_empty() {
                declaration.add(key.clone(), texts.join("\n"), &value.origin());
            }
        } else if deploys_kafka {
            value.declare(key, &mut declaration);
        }
    }
    Some(declaration)
}

/// Returns whether a patch or a replacement selects its targets by their names or labels alone.
fn selects_any_kind(item: &Tree) -> bool {
    let of_replacement = item.items_at("targets").iter().filter_map(|target| target.get("select"));
    of_replacement.chain(item.get("target")).any(|selector| selector.get("kind").is_none())
}

/// Returns an item of a kustomization as text, with the files that it names. A patch need not mention its target.
fn with_files(item: &Tree, kustomization: &InputFile, context: &Context<'_>) -> String {
    let mut text = item.canonical_text();
    let names = [item.text().into_iter().collect(), item.texts_at("path"), item.texts_at("valuesFile")].concat();
    for name in names.into_iter().chain(item.texts_at("envs")).chain(item.texts_at("files")) {
        let name = name.rsplit('=').next().unwrap_or(name);
        text.extend(context.peek(&kustomization.path, name).map(|file| super::refusal::significant_text(&file)));
    }
    text
}

/// Returns the names in a path, without `.` and with each `..` applied.
fn resolved(path: &Path) -> Vec<String> {
    let mut names: Vec<String> = Vec::new();
    for name in path.iter().map(|name| name.to_string_lossy()) {
        if name == ".." && names.last().is_some_and(|last| last != "..") {
            names.pop();
        } else if name != "." {
            names.push(name.into());
        }
    }
    names
}
