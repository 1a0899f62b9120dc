//! Pure. Names a file that no reader takes, and says how to check what it describes.

use super::{InputFile, compose, detection::extension, file_name, keys, tree::Tree};
use crate::model::{Gap, HiddenSetting, Origin, Settings};
use scenario::ScenarioError;

pub(super) const GIVE_SUPPORTED: &str = "give a properties file, Strimzi's resources, a Compose file, Spring's \
                                         configuration or Terraform's JSON, or check the running cluster with -b";
pub(super) const GIVE_ONE_ENVIRONMENT: &str =
    "name the files of one environment, or give the output of `kustomize build`";
pub(super) const CHECK_RUNNING: &str = "check the running cluster with -b HOST:PORT";
pub(super) const GIVE_CLIENT: &str = "write the client's settings in a properties file, and give it with --producer-config or --consumer-config, and --library";
/// The id of the gap for a file that configures Kafka, and that no reader takes.
pub(crate) const UNREAD_FILE: &str = "unread-file";
const GIVE_PLAN: &str = "give the output of `terraform show -json`, for a plan or for the state";
const RENDER_CHART: &str =
    "give the output of `helm template` if it has Strimzi's resources, or else check the running cluster with -b";

/// Words of which a file that configures brokers has one, in lower case and without punctuation.
const CLUSTER_WORDS: [&str; 7] = [
    "advertisedlisteners",
    "awsmskcluster",
    "insyncreplicas",
    "kindkafkanodepool",
    "mskkafkacluster",
    "offsetstopicreplication",
    "processroles",
];
/// The same for the resources that declare a topic.
const TOPIC_WORDS: [&str; 2] = ["kindkafkatopic", "resourcekafkatopic"];
/// The keys by which the JSON of `gregor sim check` is recognized, and that of the commands which run scenarios.
const REPORT_KEYS: [[&str; 2]; 2] = [["\"verdict\":", "\"best_changes\":"], ["\"results\":", "\"virtual_minutes\":"]];

/// The start of a key by which the properties of a program are recognized, and what such a file is.
const PROGRAMS: [(&str, &str); 9] = [
    ("key.converter", "Kafka Connect"),
    ("connector.class", "Kafka Connect"),
    ("clusters", "MirrorMaker"),
    ("application.id", "Kafka Streams"),
    ("ksql.", "ksqlDB"),
    ("kafkastore.", "a schema registry"),
    ("mp.messaging.", "Quarkus or MicroProfile"),
    ("micronaut.", "Micronaut"),
    ("spring.cloud.stream.", "Spring Cloud Stream"),
];

/// Why a file is not read.
#[derive(Clone, Debug)]
pub(super) struct Refusal {
    pub origin: Origin,
    reason: String,
    remedy: String,
    /// Whether the file seems to be a part of the deployment, so that a check of its directory is incomplete.
    pub matters: bool,
    /// Whether it seems to create topics.
    pub has_topics: bool,
    /// The server properties that it names.
    hides: Vec<HiddenSetting>,
}

impl Refusal {
    pub fn new(file: &InputFile, reason: impl Into<String>, remedy: &str) -> Self {
        Self {
            origin: Origin::of_file(&file.path),
            reason: reason.into(),
            remedy: remedy.into(),
            matters: configures_cluster(file),
            has_topics: declares_topics(file),
            hides: keys::hidden_in(&significant_text(file)),
        }
    }

    pub fn error(&self) -> ScenarioError {
        self.origin.error(format!("{}: {}", self.reason, self.remedy))
    }

    pub fn gap(self) -> Gap {
        let mut hides = self.hides;
        if self.has_topics {
            hides.push(HiddenSetting::Topics);
        }
        Gap {
            id: UNREAD_FILE.into(),
            value: file_name(&self.origin.file).into(),
            cause: format!("{} configures Kafka and was not read ({})", file_name(&self.origin.file), self.reason),
            remedy: format!("name the files to check, or {}", self.remedy),
            origin: self.origin,
            hides,
        }
    }
}

/// Returns the lines that are neither empty nor a comment, each with its number.
pub(super) fn significant_lines(file: &InputFile) -> impl Iterator<Item = (usize, &str)> {
    let is_comment = |line: &str| ["#", "// "].iter().any(|mark| line.trim_start().starts_with(mark));
    (1..).zip(file.text.lines().map(str::trim_end)).filter(move |(_, line)| !line.is_empty() && !is_comment(line))
}

/// Returns a file without its comments and its empty lines.
pub(super) fn significant_text(file: &InputFile) -> String {
    significant_lines(file).flat_map(|(_, line)| [line, "\n"]).collect()
}

/// Returns whether a file is a shell script.
pub(super) fn is_script(file: &InputFile) -> bool {
    extension(&file.path) == "sh"
}

/// Returns whether a file is what a command of the simulator prints with `-o json`. It quotes Kafka's properties.
pub(super) fn is_report(file: &InputFile) -> bool {
    file.text.starts_with('{') && REPORT_KEYS.iter().any(|all| all.iter().all(|key| file.text.contains(key)))
}

/// Returns whether a file seems to create topics: with a resource, with `kafka-topics`, or as a list in the format of
/// another tool.
pub(super) fn declares_topics(file: &InputFile) -> bool {
    if !["topic", "Topic", "TOPIC"].iter().any(|word| file.text.contains(word)) {
        return false;
    }
    let has = |word: &str| significant_lines(file).any(|(_, line)| line.contains(word));
    if has("kafka-topics") && has("--create") {
        return true;
    }

    let entries = significant_lines(file).flat_map(|(_, line)| line.split([',', '{']));
    let names = Vec::from_iter(entries.filter_map(|entry| Some(keys::letters(entry.split_once([':', '='])?.0))));
    let has_partitions = names.iter().any(|name| name.ends_with("partitions") || name.ends_with("partitioncount"));
    let has_replicas = names.iter().any(|name| name.ends_with("replicationfactor") || name == "replication");
    let letters = keys::letters(&file.text);
    (has_partitions && has_replicas) || TOPIC_WORDS.iter().any(|word| letters.contains(word))
}

/// Returns whether a file seems to configure brokers or topics.
pub(super) fn configures_cluster(file: &InputFile) -> bool {
    // The scripts of a repository start brokers for tests and demonstrations, which are not the deployment.
    if is_script(file) {
        return declares_topics(file);
    }
    let letters = keys::letters(&file.text);
    let has_word = CLUSTER_WORDS.iter().any(|word| letters.contains(word));
    let has_resource = file.text.lines().any(|line| line.trim() == "kind: Kafka");
    // Dashboards, rules for metrics and the operator's own definitions have the same words.
    let only_mentions = ["kafka_server_", "kafka_cluster_", "CustomResourceDefinition", "groupVersionKind"];
    (has_word || has_resource || declares_topics(file)) && !only_mentions.iter().any(|word| file.text.contains(word))
}

/// Recognizes the files that need no parsing.
pub(super) fn of_text(file: &InputFile) -> Option<Refusal> {
    let has_block = file.text.lines().any(|line| line.starts_with("resource \"") || line.starts_with("module \""));
    let (reason, remedy) = match extension(&file.path) {
        _ if file.text.starts_with("PK\u{3}") => ("this is an archive, such as Terraform's binary plan", GIVE_PLAN),
        _ if file.text.contains('\0') => {
            let mut refusal = Refusal::new(file, "this is not a text file in UTF-8", GIVE_SUPPORTED);
            refusal.matters |= configures_spring_client(file);
            return Some(refusal);
        }
        _ if is_report(file) => ("this is a report of gregor", GIVE_SUPPORTED),
        extension if has_block || matches!(extension, "tf" | "tfvars" | "hcl") || file.path.ends_with(".tf.json") => {
            ("this is Terraform's source, whose values only Terraform can work out", GIVE_PLAN)
        }
        "java" | "kt" | "scala" | "go" | "py" | "js" | "ts" | "cs" | "rs" | "rb" | "php" | "c" | "cpp" => {
            ("this is source code", GIVE_CLIENT)
        }
        "sh" | "bash" | "ps1" | "bat" => ("this is a script", CHECK_RUNNING),
        "env" => ("this is a file of environment variables", "give the Compose file that uses it"),
        "toml" if file.text.contains("duration") => ("this is a scenario", "run it with `gregor sim run`"),
        _ if file_name(&file.path).contains("Dockerfile") => ("this is a Dockerfile", CHECK_RUNNING),
        _ if file_name(&file.path) == "Chart.yaml" => ("this is a Helm chart", RENDER_CHART),
        _ if file_name(&file.path).starts_with("kustomization.") => {
            ("this is a kustomization", "give the output of `kustomize build`")
        }
        _ => return of_template(file),
    };
    Some(Refusal::new(file, reason, remedy))
}

/// Recognizes an action of a template that is a whole line or a whole value. Within a longer value or in quotes, the
/// same braces occur in alerting rules and in the options of Docker.
pub(super) fn of_template(file: &InputFile) -> Option<Refusal> {
    let is_action = |text: &str| ["{{", "{%", "<%"].iter().any(|start| text.trim_start().starts_with(start));
    let has_action = |line: &str| !line.trim_start().starts_with('#') && line.splitn(2, [':', '=']).any(is_action);
    let is_rendered = file.text.contains("\n# Source: ");
    let index = file.text.lines().position(has_action).filter(|_| !is_rendered)?;

    let mut refusal = if [".Values", ".Release", "{{ include"].iter().any(|word| file.text.contains(word)) {
        Refusal::new(file, "this is a template of a Helm chart", RENDER_CHART)
    } else {
        Refusal::new(file, "this is a template, as of Ansible", "give the file that it generates")
    };
    refusal.origin.line = Some(index + 1);
    Some(refusal)
}

pub(super) fn of_syntax(file: &InputFile, error: ScenarioError) -> Refusal {
    let mut refusal = Refusal::new(file, error.message, "correct the file");
    refusal.origin.line = error.line;
    refusal.matters |= configures_spring_client(file);
    refusal
}

fn configures_spring_client(file: &InputFile) -> bool {
    let text = file.text.replace('\0', "");
    text.contains("spring") && text.contains("kafka")
}

/// Names Kubernetes resources among which is none that Strimzi's reader takes.
pub(super) fn of_kubernetes(file: &InputFile, resources: &[&Tree]) -> Refusal {
    let mut brokers_first = resources.to_vec();
    brokers_first.sort_by_key(|resource| (!has_broker_image(resource), resource.text_at("kind") == Some("Deployment")));
    let has_cluster = configures_cluster(file);
    for resource in brokers_first {
        let kind = resource.text_at("kind").unwrap_or_default();
        let api = resource.text_at("apiVersion").unwrap_or_default();
        let may_run_brokers = has_broker_image(resource) || has_cluster;

        let reason = match kind {
            "StatefulSet" | "Deployment" if may_run_brokers => {
                format!("this is a Kubernetes {kind}, whose scripts can set any property")
            }
            "Kafka" | "KafkaCluster" | "KafkaTopic" => format!("this {kind} belongs to {api}, and not to Strimzi"),
            "HelmRelease" | "Application" => {
                return Refusal::new(file, format!("this {kind} only refers to a chart"), RENDER_CHART);
            }
            _ => continue,
        };
        return Refusal { origin: resource.origin(), matters: true, ..Refusal::new(file, reason, CHECK_RUNNING) };
    }

    let kind = resources.first().and_then(|resource| resource.text_at("kind")).unwrap_or_default();
    let remedy = match kind {
        "ConfigMap" => "save the configuration in it as a file of its own, and give that",
        _ => "give Strimzi's Kafka, KafkaNodePool and KafkaTopic, or check the running cluster with -b",
    };
    let mut refusal = Refusal::new(file, format!("this is a Kubernetes {kind}"), remedy);
    refusal.matters &= kind == "ConfigMap" || refusal.has_topics;
    refusal
}

/// Names a resource that no reader takes, although its file has some that Strimzi's reader does.
pub(super) fn of_resource(file: &InputFile, resource: &Tree) -> Refusal {
    let alone = InputFile { path: file.path.clone(), text: resource.canonical_text(), role: file.role, mark: None };
    let kind = resource.text_at("kind").unwrap_or_default();
    let mut refusal = Refusal::new(&alone, format!("a Kubernetes {kind} in it creates topics"), CHECK_RUNNING);
    refusal.origin = resource.origin();
    refusal.matters &= refusal.has_topics;
    refusal
}

fn has_broker_image(resource: &Tree) -> bool {
    let containers = resource.items_at("spec.template.spec.containers");
    containers.iter().filter_map(|container| container.text_at("image")).any(compose::is_broker_image)
}

/// Names YAML or JSON that is no Kubernetes resource.
pub(super) fn of_other_tree(file: &InputFile) -> Refusal {
    let has = |word: &str| file.text.contains(word);
    if has("AWS::MSK::") {
        Refusal::new(file, "this is a CloudFormation template", CHECK_RUNNING)
    } else if file_name(&file.path).contains("values") || has("replicaCount") {
        Refusal::new(file, "these are Helm values, whose meaning depends on the chart", RENDER_CHART)
    } else if has("hosts:") && (has("tasks:") || has("roles:") || has("vars:")) {
        Refusal::new(file, "this is a file of Ansible", "give the server.properties that it generates")
    } else if has("bootstrap") || has("Bootstrap") {
        Refusal::new(file, "this is an application's own format", GIVE_CLIENT)
    } else {
        Refusal::new(file, "this YAML or JSON has no format that gregor reads", GIVE_SUPPORTED)
    }
}

/// Recognizes a program that configures its Kafka clients by rules of its own.
pub(super) fn of_program(file: &InputFile, settings: &Settings) -> Option<Refusal> {
    let (_, program) = PROGRAMS.iter().find(|(prefix, _)| settings.keys().any(|key| key.starts_with(prefix)))?;
    Some(Refusal::new(file, format!("this configures {program}, whose clients have their own defaults"), GIVE_CLIENT))
}
