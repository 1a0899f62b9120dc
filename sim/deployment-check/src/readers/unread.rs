//! Pure. Declares what the files that no reader takes say about Kafka, so that a comparison notices their changes.
//!
//! Most files of a repository that mention Kafka do not deploy it, and most values of those that do are about
//! something else. So only the parts that concern Kafka are kept, wherever the format has parts.

use super::{
    InputFile, detection, directory, file_name, keys, kubernetes, properties, refusal, spring,
    terraform::source,
    tree::{self, Tree},
};
use crate::model::{Declaration, Origin, kind, path};

/// The programs that only watch Kafka, without their punctuation.
const OBSERVERS: [&str; 17] = [
    "akhq",
    "burrow",
    "cmak",
    "conduktor",
    "controlcenter",
    "grafana",
    "jmxexporter",
    "kafdrop",
    "kafkaexporter",
    "kafkamanager",
    "kafkaui",
    "kowl",
    "lagexporter",
    "prometheus",
    "redpandaconsole",
    "redpandadataconsole",
    "topicsui",
];
/// The whole words in the name of a file or a resource that describes monitoring, an API or a build.
const DESCRIBING_WORDS: [&str; 21] = [
    "alert",
    "alerts",
    "asyncapi",
    "composer",
    "dashboard",
    "dashboards",
    "dependabot",
    "exporter",
    "gradle",
    "jmx",
    "lock",
    "log4j",
    "log4j2",
    "metrics",
    "mkdocs",
    "openapi",
    "otel",
    "package",
    "renovate",
    "swagger",
    "ui",
];
/// The words in the name of a variable or a key that seems to configure a client, without their punctuation.
const CLIENT_WORDS: [&str; 11] = [
    "ackmode",
    "autocommit",
    "bootstrapserver",
    "consumergroup",
    "groupid",
    "idempotence",
    "isolationlevel",
    "maxpoll",
    "offsetreset",
    "processingguarantee",
    "profilesactive",
];
/// The one property that every Java client has.
const BOOTSTRAP_SERVERS: &str = "bootstrap.servers";
/// Kafka's tools, each with the options with which it changes a cluster. Without any, it always does.
const CHANGING_TOOLS: [(&str, &[&str]); 9] = [
    ("kafka-acls", &["--add", "--remove"]),
    ("kafka-configs", &["--alter"]),
    ("kafka-consumer-groups", &["--execute", "--delete"]),
    ("kafka-delete-records", &[]),
    ("kafka-features", &["upgrade", "downgrade", "disable"]),
    ("kafka-reassign-partitions", &["--execute"]),
    ("kafka-server-start", &[]),
    ("kafka-storage", &["format"]),
    ("kafka-topics", &["--alter", "--delete"]),
];

fn has_word(text: &str, words: &[&str]) -> bool {
    let text = text.to_lowercase();
    words.iter().any(|word| text.contains(word))
}

/// Returns whether a text names Kafka, or what runs it.
pub(super) fn is_about_kafka(text: &str) -> bool {
    has_word(text, &["kafka", "strimzi", "aws_msk", "aws::msk"])
}

/// Returns whether a program of this name changes nothing that the clients of Kafka depend on.
pub(super) fn only_observes(name: &str) -> bool {
    has_word(&keys::letters(name), &OBSERVERS)
}

/// Returns the same for a file or a resource. The words that mark one, such as `metrics`, also occur in an application's name.
pub(super) fn only_describes(name: &str) -> bool {
    let name = name.to_lowercase();
    let mut words = name.split(|symbol: char| !symbol.is_alphanumeric());
    only_observes(&name) || name.ends_with(".schema.json") || words.any(|word| DESCRIBING_WORDS.contains(&word))
}

/// Returns whether a variable or a key seems to concern Kafka or a client of it.
pub(super) fn is_kafka_setting(name: &str, value: &str) -> bool {
    let is_of_platform = ["CONNECT_", "KSQL_"].iter().any(|start| name.starts_with(start));
    let is_of_client = has_acks(name) || has_word(&keys::letters(name), &CLIENT_WORDS);
    is_of_platform || is_of_client || is_about_kafka(name) || is_about_kafka(value)
}

/// Returns whether a text has the key `acks`.
pub(super) fn has_acks(text: &str) -> bool {
    text.split(|symbol: char| !symbol.is_alphanumeric()).any(|word| word.eq_ignore_ascii_case("acks"))
}

/// Returns whether a script changes a cluster with one of Kafka's tools, other than by creating a topic.
pub(super) fn changes_cluster(script: &str) -> bool {
    let has_any = |options: &[&str]| options.is_empty() || options.iter().any(|option| script.contains(option));
    CHANGING_TOOLS.iter().any(|(tool, options)| script.contains(tool) && has_any(options))
}

/// Returns whether a file seems to have topics, or the settings of a Spring application's clients.
pub(crate) fn has_topics_or_clients(file: &InputFile) -> bool {
    let is_of_spring = file_name(&file.path).starts_with("application") && is_about_kafka(&file.text);
    is_of_spring || refusal::declares_topics(file)
}

/// Returns the declarations of the files, except for the kustomizations.
pub(super) fn declarations(files: &[&InputFile]) -> Vec<Declaration> {
    let templates = Vec::from_iter(files.iter().copied().filter(|file| is_template_of_kafka(file)));
    let variables = source::names_in_use(files);
    let mut declarations = Vec::new();
    for file in files {
        if source::is_source(file) {
            let lines = source::lines_of_kafka(file, &variables);
            declarations.extend((!lines.is_empty()).then(|| of_some_lines(file, lines)));
        } else if !kubernetes::is_kustomization(file) {
            declarations.extend(of_file(file, &templates));
        }
    }
    declarations
}

fn is_template_of_kafka(file: &InputFile) -> bool {
    file.text.contains(".Values") && refusal::configures_cluster(file)
}

/// Returns the declarations of one file. `templates` are those of Helm charts that may take values from it.
pub(super) fn of_file(file: &InputFile, templates: &[&InputFile]) -> Vec<Declaration> {
    let name = file_name(&file.path);
    let mut templates = templates.to_vec();
    templates.retain(|template| name.contains("values") && is_below(template, file));

    let names_kafka = is_about_kafka(&file.text) || has_name_of_kafka(file);
    let has_client = file.text.contains(BOOTSTRAP_SERVERS);
    let concerns_kafka = names_kafka || has_client || refusal::declares_topics(file);
    // A comparison must know every workload, to tell a new application from one that gets its first variable.
    let has_workload = file.text.contains("containers:");
    if !concerns_kafka && !has_workload && templates.is_empty() {
        return Vec::new();
    }

    let is_tree = detection::has_tree_extension(&file.path) && refusal::of_template(file).is_none();
    let documents = is_tree.then(|| tree::parse(&file.path, &spring::without_build_tokens(&file.text)).ok()).flatten();
    if let Some(documents) = &documents {
        let resources = detection::kubernetes_resources(documents);
        if !resources.is_empty() {
            return resources.into_iter().flat_map(kubernetes::declarations).collect();
        }
    }
    // A file named after an application can have such a word too, as in `metrics-ingest.yml`.
    if only_observes(name) || (only_describes(name) && !has_client && !has_acks(&file.text)) {
        return Vec::new();
    }

    let declaration = match documents {
        Some(documents) => Some(of_documents(file, &documents, &templates)),
        None if !concerns_kafka => None,
        None if name.ends_with(".properties") => of_properties(file).or_else(|| Some(of_lines(file))),
        None => shapes_deployment(file).then(|| of_lines(file)),
    };
    Vec::from_iter(declaration.filter(|declaration| !declaration.values.is_empty()))
}

fn is_below(file: &InputFile, other: &InputFile) -> bool {
    directory(&file.path).starts_with(directory(&other.path))
}

/// Recognizes `kafka.yml`, and `kafka/values.yaml`.
fn has_name_of_kafka(file: &InputFile) -> bool {
    let name = file_name(&file.path);
    let parent = directory(&file.path).file_name().unwrap_or_default().to_string_lossy();
    is_about_kafka(name) || (name.contains("values") && is_about_kafka(&parent))
}

/// Most scripts that name Kafka only start it or wait for it.
fn shapes_deployment(file: &InputFile) -> bool {
    !refusal::is_script(file) || refusal::declares_topics(file) || changes_cluster(&file.text)
}

fn of_lines(file: &InputFile) -> Declaration {
    of_some_lines(file, refusal::significant_lines(file).collect())
}

fn of_some_lines(file: &InputFile, lines: Vec<(usize, &str)>) -> Declaration {
    let mut declaration = Declaration::new(kind::TEXT, Some(file_name(&file.path)), Origin::of_file(&file.path));
    for (index, (line, text)) in lines.into_iter().enumerate() {
        declaration.add(format!("{index:07}"), text, &Origin::at(&file.path, line));
    }
    declaration
}

fn of_properties(file: &InputFile) -> Option<Declaration> {
    let settings = properties::parse(&file.path, &file.text).ok()?;
    let mut declaration = Declaration::new(kind::FILE, Some(file_name(&file.path)), Origin::of_file(&file.path));
    let is_of_program = refusal::of_program(file, &settings).is_some();
    // The keys of a client can have a prefix, as in `streams.bootstrap.servers`.
    let client_prefixes = Vec::from_iter(settings.keys().filter_map(|key| key.strip_suffix(BOOTSTRAP_SERVERS)));
    let is_of_kafka = |key: &str| is_of_program || client_prefixes.iter().any(|prefix| key.starts_with(prefix));
    for (key, setting) in
        settings.iter().filter(|(key, setting)| is_of_kafka(key) || is_kafka_setting(key, &setting.value))
    {
        declaration.add(path::child("", key), &setting.value, &setting.origin);
    }
    if settings.contains_key("connector.class") {
        declaration.kind = kind::CONNECTOR.into();
    }
    Some(declaration)
}

fn of_documents(file: &InputFile, documents: &[Tree], templates: &[&InputFile]) -> Declaration {
    let is_connector = file.text.contains("connector.class");
    let kind = if is_connector { kind::CONNECTOR } else { kind::FILE };
    let mut declaration = Declaration::new(kind, Some(file_name(&file.path)), Origin::of_file(&file.path));
    for (index, document) in documents.iter().enumerate() {
        document.declare(&if index == 0 { String::new() } else { index.to_string() }, &mut declaration);
    }

    // The values of a chart for several services have a section for Kafka. Those of Kafka's own chart have none.
    let has_section = declaration.values.keys().any(|path| is_about_kafka(first_key(path)));
    let is_all_of_kafka = has_name_of_kafka(file) || (refusal::configures_cluster(file) && !has_section);
    if !is_connector && !is_all_of_kafka {
        let is_in_template = |path: &str| {
            let reference = format!(".Values.{}", first_key(path));
            templates.iter().any(|template| template.text.contains(&reference))
        };
        let has_topics = refusal::declares_topics(file);
        let is_of_topic = |path: &str| has_topics && has_word(path, &["topic", "partition", "replication"]);
        let client_sections = declaration.values.keys().filter_map(|path| path.strip_suffix(BOOTSTRAP_SERVERS));
        let client_sections = Vec::from_iter(client_sections.map(str::to_owned));
        let is_of_client = |path: &str| client_sections.iter().any(|section| path.starts_with(section));
        declaration.values.retain(|path, _| {
            is_kafka_setting(path, "") || is_of_client(path) || is_of_topic(path) || is_in_template(path)
        });
    }
    declaration
}

fn first_key(path: &str) -> &str {
    path.split('/').next().unwrap_or_default()
}
