//! Pure. The nodes and the properties of an Amazon MSK cluster.
//!
//! MSK's defaults differ from Kafka's ("The default Amazon MSK configuration" in its developer guide). Above all, it
//! allows unclean elections, except with tiered storage and on Express brokers.

use super::Resource;
use crate::{
    model::{Deployment, Gap, HiddenSetting, Node, Platform, PropertyOwner, Setting},
    readers::{
        nodes::{NODES_MAX, version_numbers, version_text},
        properties,
        tree::Tree,
    },
};
use scenario::ScenarioError;

const ZONES: [&str; 3] = ["a", "b", "c"];
const FIRST_CONTROLLER: i32 = 10_001;
const SUBNETS: &str = "broker_node_group_info.0.client_subnets";
/// The size in GiB, as the current and the older versions of the provider have it.
const VOLUME_SIZES: [&str; 2] = [
    "broker_node_group_info.0.storage_info.0.ebs_storage_info.0.volume_size",
    "broker_node_group_info.0.ebs_volume_size",
];

pub(super) fn cluster(
    cluster: &Resource<'_>,
    resources: &[Resource<'_>],
    document: &Tree,
) -> Result<Deployment, ScenarioError> {
    let values = cluster.values;
    let brokers = values.number_at("number_of_broker_nodes", 1, NODES_MAX)?;
    let (Some(brokers), Some(version)) = (brokers, values.setting_at("kafka_version")) else {
        let problem = format!("number_of_broker_nodes or kafka_version of {} is unknown", cluster.address);
        return Err(values.origin().error(format!("{problem}: apply what it depends on, and plan again")));
    };
    let numbers = version_numbers(&version.value);
    let has_kraft = version.value.contains("kraft") || numbers.first().is_some_and(|major| *major >= 4);
    let mut deployment = Deployment {
        name: values.text_at("cluster_name").map(String::from),
        platform: Platform::Msk,
        zookeeper: (!has_kraft).then(|| version.origin.clone()),
        version: Some(Setting::stated(version_text(&numbers), version.origin)),
        ..Deployment::default()
    };

    let zones = zones(cluster, brokers.value, &mut deployment);
    let gibibytes = VOLUME_SIZES.iter().find_map(|path| values.text_at(path)?.parse::<u32>().ok());
    for (id, zone) in (1..=brokers.value).zip(zones.iter().cycle()) {
        deployment.nodes.push(Node {
            id,
            is_broker: true,
            zone: Some(zone.clone()),
            rack: Some(zone.value.clone()),
            disk_bytes: gibibytes.map(|size| u64::from(size) << 30),
            origin: brokers.origin.clone(),
            ..Node::default()
        });
    }
    if has_kraft {
        for (id, zone) in (FIRST_CONTROLLER..).zip(ZONES) {
            let zone = Some(Setting::assumed(zone.into(), &values.origin()));
            deployment.nodes.push(Node { id, is_controller: true, zone, origin: values.origin(), ..Node::default() });
        }
        deployment.assumptions.push("MSK runs three controllers, in three zones.".into());
    }

    apply_configuration(cluster, configuration(cluster, resources, document), &mut deployment)?;
    declare(cluster, &mut deployment);
    apply_defaults(values, zones.len(), &mut deployment);
    Ok(deployment)
}

/// Declares the cluster with the properties that it has so far, which are the stated ones.
fn declare(cluster: &Resource<'_>, deployment: &mut Deployment) {
    let mut declaration = cluster.declaration();
    declaration.add_properties("server_properties", &deployment.config, &PropertyOwner::Server);
    // Unless the properties are unknown, they show all that another revision changes.
    if deployment.gaps.iter().all(|gap| !gap.hides.contains(&HiddenSetting::ServerProperties)) {
        declaration.remove("configuration_info");
    }
    deployment.declarations.push(declaration);
}

/// Each subnet is in a zone of its own, and the number of brokers is a multiple of theirs.
fn zones(cluster: &Resource<'_>, brokers: i32, deployment: &mut Deployment) -> Vec<Setting> {
    if let Some(subnets) = cluster.values.at(SUBNETS).filter(|subnets| subnets.items().len() > 1) {
        let names = ZONES.into_iter().take(subnets.items().len());
        return names.map(|zone| Setting::stated(zone.into(), subnets.origin())).collect();
    }
    if brokers % 6 == 0 {
        let cause = format!("the subnets are not known yet, so the {brokers} brokers may be in two zones or in three");
        let remedy = "create the subnets, and plan again".into();
        deployment.gaps.push(Gap { remedy, ..cluster.gap("zones", cause, Vec::new()) });
    }
    let count = if brokers % 3 == 0 { 3 } else { 2 };
    deployment.assumptions.push(format!("The brokers are in {count} zones. The plan does not know the subnets yet."));
    ZONES.into_iter().take(count).map(|zone| Setting::assumed(zone.into(), &cluster.values.origin())).collect()
}

fn apply_defaults(values: &Tree, zones: usize, deployment: &mut Deployment) {
    let instance = values.text_at("broker_node_group_info.0.instance_type").unwrap_or_default();
    let is_unclean = !instance.starts_with("express.") && values.text_at("storage_mode") != Some("TIERED");
    let defaults = [
        ("auto.create.topics.enable", false.to_string()),
        ("default.replication.factor", zones.to_string()),
        ("min.insync.replicas", (zones - 1).to_string()),
        ("unclean.leader.election.enable", is_unclean.to_string()),
    ];
    let mut applied = Vec::new();
    for (key, value) in defaults {
        if !deployment.config.contains_key(key) {
            applied.push(format!("{key}={value}"));
            deployment.config.insert(key.into(), Setting::by_default(value, &values.origin()));
        }
    }
    if !applied.is_empty() {
        deployment.assumptions.push(format!("MSK's defaults apply: {}.", applied.join(", ")));
    }

    // The guide has no value for this key, and groups do work on two brokers.
    let offsets = "offsets.topic.replication.factor";
    if zones == 2 && !deployment.config.contains_key(offsets) {
        deployment.config.insert(offsets.into(), Setting::assumed("2".into(), &values.origin()));
        deployment.assumptions.push("The offsets topic has one replica in each of the two zones.".into());
    }
}

fn apply_configuration(
    cluster: &Resource<'_>,
    configuration: Option<&Resource<'_>>,
    deployment: &mut Deployment,
) -> Result<(), ScenarioError> {
    let has_arn = cluster.values.text_at("configuration_info.0.arn").is_some_and(|arn| !arn.is_empty());
    if !has_arn && !cluster.is_unknown("configuration_info") && !cluster.is_unknown("configuration_info.0") {
        return Ok(());
    }
    let text = configuration.and_then(|resource| resource.values.setting_at("server_properties"));
    let (Some(configuration), Some(text)) = (configuration, text) else {
        let cause = format!("the file does not have the server_properties of {}", cluster.address);
        deployment.gaps.push(unknown_configuration(cluster, "configuration_info", cause));
        return Ok(());
    };

    if let Some(revision) = cluster.values.text_at("configuration_info.0.revision")
        && revision != configuration.values.text_at("latest_revision").unwrap_or(first_revision(configuration))
    {
        let cause =
            format!("the cluster uses revision {revision} of {}, which is not the latest", configuration.address);
        deployment.gaps.push(unknown_configuration(cluster, "revision", cause));
    }
    // Unlike Kafka, MSK refuses a line that it does not know, so a heading counts.
    let lines = metadata::config::file::parse_lines(&text.value).map_err(|message| text.origin.error(message))?;
    for (key, setting) in properties::to_settings(&text.origin.file, lines) {
        deployment.config.insert(key, Setting::stated(setting.value, text.origin.clone()));
    }
    Ok(())
}

/// Returns the gap for the server properties of a cluster.
fn unknown_configuration(cluster: &Resource<'_>, id: &str, cause: String) -> Gap {
    cluster.gap(id, cause, vec![HiddenSetting::ServerProperties])
}

/// Returns the revision that a configuration gets if the plan creates it.
fn first_revision(configuration: &Resource<'_>) -> &'static str {
    if configuration.values.get("arn").is_none() { "1" } else { "" }
}

/// Finds the cluster's `aws_msk_configuration`. A new one has no ARN yet, so the plan's references must show it.
fn configuration<'a>(
    cluster: &Resource<'_>,
    resources: &'a [Resource<'a>],
    document: &Tree,
) -> Option<&'a Resource<'a>> {
    let arn = cluster.values.text_at("configuration_info.0.arn");
    let mut candidates = Vec::from_iter(resources.iter().filter(|resource| resource.kind == "aws_msk_configuration"));
    candidates.retain(|candidate| candidate.values.text_at("arn") == arn);
    if arn.is_some() {
        return candidates.first().copied();
    }

    let own = Address::of(cluster);
    if candidates.len() > 1 {
        candidates.retain(|candidate| Address::of(candidate).module == own.module);
    }
    if candidates.len() > 1 {
        let references = own.declaration(document)?.texts_at("expressions.configuration_info.0.arn.references");
        candidates.retain(|candidate| references.contains(&Address::of(candidate).resource));
    }
    if candidates.len() > 1 {
        candidates.retain(|candidate| Address::of(candidate).index == own.index);
    }
    if let [only] = candidates[..] { Some(only) } else { None }
}

/// The parts of an address: `module.kafka.`, `aws_msk_cluster.this` and `[0]`.
struct Address<'a> {
    module: &'a str,
    resource: &'a str,
    index: &'a str,
}

impl<'a> Address<'a> {
    fn of(resource: &'a Resource<'_>) -> Self {
        let start = resource.address.rfind(&format!("{}.", resource.kind)).unwrap_or(0);
        let (module, rest) = resource.address.split_at(start);
        let (resource, index) = rest.split_at(rest.find('[').unwrap_or(rest.len()));
        Self { module, resource, index }
    }

    /// Returns the resource's entry in the section `configuration` of a plan.
    fn declaration<'d>(&self, document: &'d Tree) -> Option<&'d Tree> {
        let mut module = document.at("configuration.root_module")?;
        for call in self.module.split("module.").skip(1) {
            let name = call.split(['[', '.']).next()?;
            module = module.get("module_calls")?.get(name)?.get("module")?;
        }
        module.items_at("resources").iter().find(|declared| declared.text_at("address") == Some(self.resource))
    }
}
