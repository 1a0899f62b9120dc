//! Pure. Reads Amazon MSK clusters and `kafka_topic` resources from the JSON of a Terraform plan or state.

mod msk;
pub(super) mod source;

use super::{
    Findings, FoundCluster, FoundTopic, InputFile,
    nodes::NODES_MAX,
    refusal::{CHECK_RUNNING, Refusal},
    tree::Tree,
};
use crate::model::{Acl, Declaration, Gap, HiddenSetting, Topic};
use collections::SortedMap;
use scenario::ScenarioError;

/// The types of other services' clusters and topics, whose defaults and placement are unknown.
const OTHER_TYPES: [&str; 8] = [
    "aiven_kafka",
    "aiven_kafka_topic",
    "aws_msk_serverless_cluster",
    "aws_msk_topic",
    "confluent_kafka_cluster",
    "confluent_kafka_topic",
    "google_managed_kafka_cluster",
    "google_managed_kafka_topic",
];

/// A side of a plan. A state is the same on both.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Before,
    After,
}

/// An instance of a resource.
struct Resource<'a> {
    /// Such as `module.kafka.aws_msk_cluster.this[0]`.
    address: String,
    kind: &'a str,
    is_managed: bool,
    values: &'a Tree,
    /// Has `true` in the place of each value that is only known once the plan is applied.
    unknown: Option<&'a Tree>,
}

impl<'a> Resource<'a> {
    fn new(declaration: &'a Tree, values: &'a Tree) -> Self {
        let kind = declaration.text_at("type").unwrap_or_default();
        let by_name = || format!("{kind}.{}", declaration.text_at("name").unwrap_or_default());
        let address = declaration.text_at("address").map_or_else(by_name, String::from);
        Self { address, kind, is_managed: declaration.text_at("mode") != Some("data"), values, unknown: None }
    }

    fn is_unknown(&self, path: &str) -> bool {
        let Some(unknown) = self.unknown.and_then(|unknown| unknown.at(path)) else { return false };
        unknown.text() == Some("true") || unknown.entries().any(|(_, entry)| entry.text() == Some("true"))
    }

    fn gap(&self, id: &str, cause: String, hides: Vec<HiddenSetting>) -> Gap {
        let origin = self.values.origin();
        Gap { id: id.into(), value: self.address.clone(), origin, cause, remedy: CHECK_RUNNING.into(), hides }
    }

    fn gap_if_unknown(&self, attribute: &str, hidden: HiddenSetting) -> Option<Gap> {
        let cause = format!("{attribute} of {} is only known after the plan is applied", self.address);
        self.is_unknown(attribute).then(|| self.gap(attribute, cause, vec![hidden]))
    }

    fn declaration(&self) -> Declaration {
        let mut declaration = Declaration::new(self.kind, Some(&self.address), self.values.origin());
        self.values.declare("", &mut declaration);
        declaration
    }

    /// Returns the declaration of a `kafka_acl`.
    fn acl(&self) -> Declaration {
        let text = |key: &str, default: &'a str| self.values.text_at(key).unwrap_or(default);
        let acl = Acl {
            principal: format!("{}@{}", text("acl_principal", ""), text("acl_host", "*")),
            is_allow: text("acl_permission_type", "").eq_ignore_ascii_case("allow"),
            operation: text("acl_operation", "").to_lowercase(),
            resource_type: text("resource_type", "").to_lowercase(),
            resource_name: text("resource_name", "*").into(),
            is_prefix: text("resource_pattern_type_filter", "").eq_ignore_ascii_case("prefixed"),
            origin: self.values.origin(),
        };
        Declaration { acls: vec![acl], ..Declaration::new(self.kind, Some(&self.address), self.values.origin()) }
    }
}

pub(super) fn is_plan_or_state(document: &Tree) -> bool {
    is_plan(document) || document.get("terraform_version").is_some() || document.at("values.root_module").is_some()
}

fn is_plan(document: &Tree) -> bool {
    document.get("planned_values").is_some() || document.get("resource_changes").is_some()
}

/// Returns whether a plan has a cluster or a topic on this side.
pub(super) fn read(files: &[(&InputFile, Tree)], side: Side, findings: &mut Findings) -> Result<bool, ScenarioError> {
    let mut is_in_plan = false;
    for (file, document) in files {
        let resources = resources(document, side);
        let mut has_kafka = false;
        let mut others = Vec::new();
        for resource in resources.iter().filter(|resource| resource.is_managed) {
            match resource.kind {
                "aws_msk_cluster" => {
                    let name = resource.values.text_at("cluster_name").unwrap_or(&resource.address).to_owned();
                    let deployment = msk::cluster(resource, &resources, document);
                    findings.clusters.push(FoundCluster { name, origin: resource.values.origin(), deployment });
                    has_kafka = true;
                }
                "kafka_topic" => {
                    add_topic(resource, findings)?;
                    has_kafka = true;
                }
                kind if OTHER_TYPES.contains(&kind) => {
                    let cause = format!("gregor does not know the defaults of {kind}");
                    others.push(resource.gap(kind, cause, vec![HiddenSetting::Topics]));
                    findings.declarations.push(resource.declaration());
                }
                "kafka_acl" => findings.declarations.push(resource.acl()),
                // It is read with its cluster.
                "aws_msk_configuration" => {}
                _ => findings.declarations.push(resource.declaration()),
            }
        }

        if has_kafka {
            is_in_plan |= is_plan(document);
            findings.gaps.extend(others);
            if side == Side::After {
                findings.gaps.extend(document.items_at("resource_changes").iter().filter_map(replacement));
            }
        } else if side == Side::After {
            let nothing = "this Terraform plan or state ends up with no aws_msk_cluster and no kafka_topic";
            let reason = others.first().map_or(nothing, |gap| &gap.cause);
            findings.refuse(file, Refusal::new(file, reason, CHECK_RUNNING))?;
        }
    }
    Ok(is_in_plan)
}

/// Returns a gap if a change destroys a cluster or a topic and creates it again. Both sides of the plan may look alike.
fn replacement(change: &Tree) -> Option<Gap> {
    let Resource { address, kind, .. } = Resource::new(change, change);
    let actions = change.texts_at("change.actions");
    let is_replaced = actions.contains(&"delete") && actions.contains(&"create");
    (is_replaced && matches!(kind, "aws_msk_cluster" | "kafka_topic")).then(|| Gap {
        id: "replacement".into(),
        cause: format!("the plan replaces {address}, which deletes all its records"),
        // The next replacement has another reason.
        value: super::with_fingerprint(&address, &change.get("change").map(Tree::canonical_text).unwrap_or_default()),
        origin: change.origin(),
        remedy: "undo the change that forces the replacement".into(),
        hides: Vec::new(),
    })
}

fn resources(document: &Tree, side: Side) -> Vec<Resource<'_>> {
    let (module_path, change_path) = match side {
        Side::Before => ("prior_state.values.root_module", "change.before"),
        Side::After => ("planned_values.root_module", "change.after"),
    };
    let changes = document.items_at("resource_changes");
    let mut resources = Vec::new();
    match document.at(module_path).or(document.at("values.root_module")) {
        Some(root) => add_module(root, &mut resources),
        None => {
            resources.extend(changes.iter().filter_map(|change| Some(Resource::new(change, change.at(change_path)?))))
        }
    }

    // A data source that Terraform has already read is only in the prior state.
    if let Some(root) = document.at("prior_state.values.root_module").filter(|_| side == Side::After) {
        let mut prior = Vec::new();
        add_module(root, &mut prior);
        resources.extend(prior.into_iter().filter(|resource| !resource.is_managed));
    }

    // A state file has another layout than the output of `terraform show`.
    for declaration in document.items_at("resources") {
        let instances = declaration.items_at("instances").iter().filter_map(|instance| instance.get("attributes"));
        resources.extend(instances.map(|values| Resource::new(declaration, values)));
    }

    resources.retain(|resource| resource.kind.contains("kafka") || resource.kind.contains("msk"));
    if side == Side::After {
        let by_address = changes.iter().filter_map(|change| Some((change.text_at("address")?, change)));
        let by_address = SortedMap::from_iter(by_address);
        for resource in &mut resources {
            resource.unknown =
                by_address.get(resource.address.as_str()).and_then(|change| change.at("change.after_unknown"));
        }
    }
    resources
}

fn add_module<'a>(module: &'a Tree, resources: &mut Vec<Resource<'a>>) {
    for declaration in module.items_at("resources") {
        if let Some(values) = declaration.get("values") {
            resources.push(Resource::new(declaration, values));
        }
    }
    for child in module.items_at("child_modules") {
        add_module(child, resources);
    }
}

fn add_topic(resource: &Resource<'_>, findings: &mut Findings) -> Result<(), ScenarioError> {
    let values = resource.values;
    let by_address = || resource.address.replace(|symbol: char| !symbol.is_ascii_alphanumeric(), "-");
    let topic = Topic {
        name: values.text_at("name").map_or_else(by_address, String::from),
        partitions: values.number_at("partitions", 1, i32::MAX)?,
        // -1 leaves the number to the cluster.
        replicas: values.number_at("replication_factor", -1, NODES_MAX)?.filter(|replicas| replicas.value > 0),
        config: values.get("config").map(Tree::flatten).unwrap_or_default(),
        origin: values.origin(),
        ..Topic::default()
    };
    let replicas = HiddenSetting::TopicReplicas(topic.name.clone());
    let configs = HiddenSetting::TopicConfig { topic: topic.name.clone(), key: None };
    findings.gaps.extend(resource.gap_if_unknown("replication_factor", replicas));
    findings.gaps.extend(resource.gap_if_unknown("config", configs));
    findings.topics.push(FoundTopic { cluster: None, declaration: Declaration::of_topic(&topic), topic });
    Ok(())
}
