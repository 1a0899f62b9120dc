//! Pure. Reads the Kafka clusters of Compose files, and the topics that their services create.
//!
//! The files that the user names are one project, as with `docker compose -f a.yml -f b.yml`. In a directory, each file
//! is a project of its own, together with its `.override` file, unless it is a part of the one that `docker compose up` starts
//! there. A project without brokers adds its topics to the
//! cluster whose address it has.

mod accounting;
mod broker;
mod declarations;
mod image;
mod network;
mod project;
mod service;
mod startup;
mod topics;

pub(super) use image::is_broker_image;
pub(super) use project::services;

use super::{
    Context, FileRole, Findings, FoundCluster, InputFile, directory, file_name,
    nodes::{self, NodeSource},
    normalized,
    refusal::{CHECK_RUNNING, Refusal},
    tree::Tree,
    variables,
};
use crate::model::{Declaration, Deployment, Origin, Platform, Setting, kind};
use broker::KafkaService;
use collections::{SortedMap, SortedSet};
use project::Project;
use scenario::ScenarioError;
use service::words;

pub(super) fn read(
    files: &[(&InputFile, Tree)],
    context: &Context<'_>,
    findings: &mut Findings,
) -> Result<(), ScenarioError> {
    let mut brokerless = Vec::new();
    for (first, project) in projects(files, context, findings)? {
        findings.profiles.extend(project.services.values().flat_map(|service| service.profiles.clone()));

        findings.gaps.extend(declarations::spring_overrides(&project));
        let clusters = clusters(&project, context)?;
        if clusters.is_empty() {
            brokerless.push((first, project));
        }
        for cluster in clusters {
            findings.clusters.retain(|other| !is_mounted_in(other, &cluster));
            // A directory has both an included file and the file that includes it.
            match findings.clusters.iter_mut().find(|other| is_same_cluster(other, &cluster)) {
                Some(same) => add_declarations(same, cluster),
                None => findings.clusters.push(cluster),
            }
        }
    }

    for (file, project) in brokerless {
        add_project_without_brokers(file, &project, context, findings)?;
    }
    Ok(())
}

/// Returns each project with its first file.
fn projects<'a>(
    files: &[(&'a InputFile, Tree)],
    context: &'a Context<'a>,
    findings: &mut Findings,
) -> Result<Vec<(&'a InputFile, Project<'a>)>, ScenarioError> {
    let mut groups: SortedMap<Option<&str>, Vec<&(&InputFile, Tree)>> = SortedMap::new();
    for entry in files {
        let (file, _) = entry;
        groups.entry((file.role == FileRole::Found).then_some(stem(&file.path))).or_default().push(entry);
    }

    let mut projects = Vec::new();
    let mut parts = SortedSet::new();
    let mut listing_directories = SortedSet::new();
    for mut members in groups.into_values() {
        members.sort_by_key(|(file, _)| file.path.contains(".override."));
        let (first, _) = *members[0];
        let mut project = Project::new(&first.path, context);
        let listed = project.listed_files();
        let is_listed = listed.iter().any(|path| normalized(path) == file_name(&first.path));
        let is_default = is_listed || matches!(file_name(stem(&first.path)), "compose" | "docker-compose");
        let is_started = is_default && first.role == FileRole::Found;

        if is_started && !listed.is_empty() {
            if !listing_directories.insert(directory(&first.path)) {
                continue;
            }
            project.add_listed()?;
        } else {
            if members.len() == 1 && is_default && listed.len() > 1 {
                findings.assumptions.push("COMPOSE_FILE is not applied: name its files, or give the directory.".into());
            } else if members.len() == 1 {
                findings.assumptions.extend(unused_override(first, context));
            }
            for (_, document) in members {
                project.add(document.clone())?;
            }
        }
        project.finish()?;
        if is_started {
            parts.extend(project.parts.iter().filter(|part| **part != normalized(&first.path)).cloned());
        }
        projects.push((first, project));
    }

    projects.retain(|(first, _)| first.role != FileRole::Found || !parts.contains(&normalized(&first.path)));
    Ok(projects)
}

/// Returns what the paths of a file and of its override file have in common.
fn stem(path: &str) -> &str {
    path.trim_end_matches(".yml").trim_end_matches(".yaml").trim_end_matches(".override")
}

fn is_same_cluster(one: &FoundCluster, other: &FoundCluster) -> bool {
    let as_read = |cluster: &FoundCluster| {
        cluster.deployment.clone().map(|deployment| Deployment { declarations: Vec::new(), ..deployment })
    };
    as_read(one) == as_read(other)
}

/// Adds what another project declares about the same cluster, such as further applications.
fn add_declarations(cluster: &mut FoundCluster, other: FoundCluster) {
    let (Ok(deployment), Ok(other)) = (&mut cluster.deployment, other.deployment) else { return };
    for declaration in other.declarations {
        if !deployment.declarations.contains(&declaration) {
            deployment.declarations.push(declaration);
        }
    }
}

/// Gives the topics of a project to the clusters that it connects to. Otherwise, its file is not read.
fn add_project_without_brokers(
    file: &InputFile,
    project: &Project<'_>,
    context: &Context<'_>,
    findings: &mut Findings,
) -> Result<(), ScenarioError> {
    let mut alone = Deployment::default();
    add_topics(project, context, &mut alone);
    findings.declarations.extend(declarations::others(project, &[], context));
    if file.role != FileRole::Found || (alone.topics.is_empty() && alone.gaps.is_empty()) {
        findings.declarations.extend(alone.declarations);
        return findings.refuse(file, without_brokers(file, project));
    }

    // A directory has both an included file and the file that includes it.
    let deployments = findings.clusters.iter().flat_map(|cluster| &cluster.deployment);
    let mut known_topics = deployments.flat_map(|deployment| &deployment.topics);
    if known_topics.any(|known| alone.topics.iter().any(|topic| topic.origin == known.origin)) {
        return Ok(());
    }

    // The clusters of a repository's examples often have the same addresses.
    let hosts = hosts_named_by(project, context);
    let is_beside = |cluster: &FoundCluster| directory(&cluster.origin.file) == directory(&file.path);
    let mut reached = Vec::from_iter(findings.clusters.iter_mut().filter(|cluster| advertises_any(cluster, &hosts)));
    if reached.iter().any(|cluster| is_beside(cluster)) {
        reached.retain(|cluster| is_beside(cluster));
    }
    if reached.is_empty() {
        let reason = "this Compose file creates topics, but has no address of a broker in the other files";
        let mut refusal = Refusal::new(file, reason, "name it after the Compose file of its brokers");
        refusal.matters |= alone.topics.iter().any(|topic| !topic.is_of_connect);
        refusal.has_topics = true;
        // No rule judges these topics, so they must not pass for new ones.
        let unjudged = |declaration| Declaration { kind: kind::FILE.into(), ..declaration };
        findings.declarations.extend(alone.declarations.into_iter().map(unjudged));
        return findings.refuse(file, refusal);
    }

    for deployment in reached.into_iter().flat_map(|cluster| &mut cluster.deployment) {
        add_topics(project, context, deployment);
    }
    Ok(())
}

fn add_topics(project: &Project<'_>, context: &Context<'_>, deployment: &mut Deployment) {
    for service in project.services.values() {
        topics::add(service, context, deployment);
    }
}

/// Returns the hosts of the addresses, such as `kafka:9092`, in the scripts and the variables of a project.
fn hosts_named_by(project: &Project<'_>, context: &Context<'_>) -> Vec<String> {
    let mut hosts = Vec::new();
    for service in project.services.values() {
        let scripts = service.scripts(context).into_iter().flatten();
        for setting in scripts.chain(service.variables().into_values()) {
            let addresses = words(&setting.value).flat_map(|word| word.split(['=', ',', '/']));
            hosts.extend(addresses.filter_map(|address| Some(address.split_once(':')?.0.to_owned())));
        }
    }
    hosts.retain(|host| !host.is_empty());
    hosts
}

/// Returns whether Compose runs a cluster, and one of its nodes advertises one of these hosts.
fn advertises_any(cluster: &FoundCluster, hosts: &[String]) -> bool {
    let Ok(deployment) = &cluster.deployment else { return false };
    let tables = deployment.nodes.iter().map(|node| &node.config).chain([&deployment.config]);
    let mut listeners = tables.filter_map(|config| config.get("advertised.listeners"));
    deployment.platform == Platform::Compose
        && listeners.any(|listed| hosts.iter().any(|host| listed.value.contains(&format!("//{host}:"))))
}

/// Returns whether a cluster comes from a properties file that a service of `compose` mounts.
fn is_mounted_in(found: &FoundCluster, compose: &FoundCluster) -> bool {
    let (Ok(alone), Ok(deployment)) = (&found.deployment, &compose.deployment) else { return false };
    let of_nodes = deployment.nodes.iter().flat_map(|node| node.config.values());
    let mut settings = deployment.config.values().chain(of_nodes);
    alone.platform == Platform::Unknown && settings.any(|setting| setting.origin.file == found.origin.file)
}

/// `docker compose up` applies the override file, and `docker compose -f` does not.
fn unused_override(file: &InputFile, context: &Context<'_>) -> Option<String> {
    let (stem, extension) = file_name(&file.path).rsplit_once('.')?;
    let other = context.open(&file.path, &format!("{stem}.override.{extension}"))?;
    Some(format!("{} is not applied: name it too, or give the directory.", other.path))
}

fn without_brokers(file: &InputFile, project: &Project<'_>) -> Refusal {
    if let Some(gap) = project.gaps.first() {
        return Refusal::new(file, &gap.cause, &gap.remedy);
    }
    if file.text.contains("redpanda start") || file.text.contains("/redpanda:") {
        return Refusal::new(file, "this Compose file runs Redpanda", "gregor can only answer for Apache Kafka");
    }
    let reason =
        "no service of this Compose file is a broker with the image of Apache, Confluent, Bitnami or wurstmeister";
    Refusal::new(file, reason, CHECK_RUNNING)
}

fn clusters(project: &Project<'_>, context: &Context<'_>) -> Result<Vec<FoundCluster>, ScenarioError> {
    let mut kafka_services = Vec::new();
    for service in project.services.values() {
        kafka_services.extend(KafkaService::read(service, context)?);
    }

    let templates = broker::remove_others(&mut kafka_services, project);

    // If Kafka as a whole is optional, it is still what the user asks about.
    let profiles = project.active_profiles();
    let (mut active, mut inactive): (Vec<_>, Vec<_>) =
        kafka_services.iter().partition(|kafka| kafka.service.is_active(&profiles));
    if active.is_empty() {
        active = std::mem::take(&mut inactive);
    }

    for kafka in &active {
        if let Some(error) = kafka.missing_configuration() {
            let NodeSource { name, origin, .. } = kafka.node.clone();
            return Ok(vec![FoundCluster { name, origin, deployment: Err(error) }]);
        }
    }

    let sources = active.iter().flat_map(|kafka| vec![kafka.node.clone(); kafka.service.replicas.unwrap_or(1)]);
    let mut clusters = Vec::new();
    for members in nodes::group(sources.collect()) {
        let mut own = active.clone();
        own.retain(|kafka| members.iter().any(|member| member.name == kafka.node.name));
        let mut deployment = cluster(&members, &own, project);
        if let Ok(deployment) = &mut deployment {
            deployment.gaps.extend(startup::gaps(&own, context));
            deployment.declarations.extend(own.iter().map(|kafka| declarations::node(kafka, context)));
            deployment.declarations.extend(declarations::others(project, &kafka_services, context));
            add_topics(project, context, deployment);
            let without_id = |name| format!("{name} has no node.id, so it cannot run as a node.");
            deployment.assumptions.extend(templates.iter().map(without_id));
            for KafkaService { service, .. } in &inactive {
                let profile = &service.profiles[0];
                deployment
                    .assumptions
                    .push(format!("{} does not run without --active-profiles {profile}.", service.name));
            }
        }
        let NodeSource { name, origin, .. } = members[0].clone();
        clusters.push(FoundCluster { name, origin, deployment });
    }
    Ok(clusters)
}

fn cluster(
    members: &[NodeSource],
    services: &[&KafkaService<'_>],
    project: &Project<'_>,
) -> Result<Deployment, ScenarioError> {
    let mut deployment = match members {
        [only] if has_peers_elsewhere(only, project) => {
            let sentence =
                format!("{} is one of several nodes. The others run elsewhere, with its settings.", only.name);
            Deployment { assumptions: vec![sentence], ..nodes::uncounted(only) }
        }
        _ => nodes::counted(members)?,
    };
    deployment.platform = Platform::Compose;

    // A cluster has the features of its oldest node.
    let versions = services.iter().filter_map(|kafka| kafka.version.clone());
    deployment.version = versions.min_by_key(|version| nodes::version_numbers(&version.value));
    deployment.gaps.extend(project.gaps.clone());
    deployment.zookeeper_servers = zookeeper_servers(&members[0], project);
    deployment.zookeeper_ephemeral = ephemeral_zookeeper(services, project);
    accounting::account_for(services, project, &mut deployment);
    deployment.gaps.extend(network::gaps(services, project));
    for kafka in services {
        deployment.gaps.extend(kafka.gaps.clone());
        deployment.assumptions.extend(kafka.assumptions.clone());
    }
    Ok(deployment)
}

/// Counts the ZooKeeper servers that a broker can use, if they are services. Any other address may stand for several.
fn zookeeper_servers(broker: &NodeSource, project: &Project<'_>) -> Option<Setting<i32>> {
    let connect = broker.zookeeper()?;
    // Two addresses can lead to one service.
    let mut servers = SortedMap::new();
    for address in broker.quorum() {
        let service = project.service_at(address.split([':', '/']).next()?)?;
        servers.insert(&service.name, service.replicas.unwrap_or(1));
    }
    Some(Setting::stated(servers.values().sum::<usize>() as i32, connect.origin.clone()))
}

/// Returns the place of a ZooKeeper server, if a broker has a volume for its data and none of its servers has one.
/// `docker compose down` then discards the topics, and the brokers find their logs marked with another cluster's id.
fn ephemeral_zookeeper(brokers: &[&KafkaService<'_>], project: &Project<'_>) -> Option<Origin> {
    let has_volume =
        |kafka: &&&KafkaService<'_>| kafka.service.volumes.values().any(|source| kafka.keeps_data_in(&source.value));
    let broker = brokers.iter().find(has_volume)?;
    broker.node.zookeeper()?;

    let mut servers = Vec::new();
    for address in broker.node.quorum() {
        servers.push(project.service_at(address.split([':', '/']).next()?)?);
    }
    // The images keep their data in /data, /var/lib/zookeeper/data, /bitnami/zookeeper and /opt/zookeeper-*/data.
    let may_hold_data =
        |target: &String| target.contains("data") || target.ends_with("zookeeper") || target == "/bitnami";
    let is_persistent = servers.iter().any(|server| server.volumes.keys().any(may_hold_data));
    servers.first().filter(|_| !is_persistent).map(|server| server.origin.clone())
}

/// Recognizes the file of one host in a cluster of several.
fn has_peers_elsewhere(node: &NodeSource, project: &Project<'_>) -> bool {
    let quorum = node.quorum();
    let is_local =
        |address: &String| address.split([':', '/']).next().and_then(|host| project.service_at(host)).is_some();
    let has_remote_quorum = quorum.len() > 1 && (node.zookeeper().is_none() || !quorum.iter().all(is_local));

    let is_quorum_unknown = quorum.iter().any(|address| variables::unresolved(address).is_some());
    let needs_peers = node.config.iter().any(|(key, setting)| {
        key.ends_with("replication.factor") && setting.value.parse().is_ok_and(|replicas: i32| replicas > 1)
    });
    has_remote_quorum || (is_quorum_unknown && needs_peers)
}
