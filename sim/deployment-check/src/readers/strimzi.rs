//! Pure. Reads Strimzi's resources `Kafka`, `KafkaNodePool` and `KafkaTopic`, in all versions of its API.

mod labels;
mod zones;

use super::{
    Context, Findings, FoundCluster, FoundTopic, kubernetes,
    nodes::{NODES_MAX, version_numbers},
    refusal::GIVE_ONE_ENVIRONMENT,
    tree::Tree,
    variables::{self, Syntax},
};
use crate::model::{Declaration, Deployment, Gap, Node, Origin, Platform, PropertyOwner, Setting, Storage, Topic};
use labels::PodLabels;
use scenario::ScenarioError;

/// The starts of the keys that the operator drops from `spec.kafka.config`, as far as a run would use them
/// (`KafkaClusterSpec.FORBIDDEN_PREFIXES`), and the exceptions.
const RESERVED_PREFIXES: [&str; 6] =
    ["broker.", "controller.", "log.dir", "node.id", "process.roles", "zookeeper.connect"];
const PERMITTED_KEYS: [&str; 7] = [
    "broker.heartbeat.interval.ms",
    "broker.session.timeout.ms",
    "controller.quorum.election.backoff.max.ms",
    "controller.quorum.election.timeout.ms",
    "controller.quorum.fetch.timeout.ms",
    "controller.socket.timeout.ms",
    "zookeeper.connection.timeout.ms",
];

/// Says that the files have a pool without its cluster.
pub(super) const WITHOUT_CLUSTER: &str = "belongs to no Kafka resource in these files";

/// Nodes that are alike: a `KafkaNodePool`, or the brokers of a `Kafka` without pools.
struct Pool<'a> {
    name: &'a str,
    origin: Origin,
    /// The template of its pods.
    pod: Option<&'a Tree>,
    labels: PodLabels,
    nodes: Vec<Node>,
}

pub(super) fn is_resource(resource: &Tree) -> bool {
    resource.text_at("apiVersion").is_some_and(|api| api.starts_with("kafka.strimzi.io/"))
        && matches!(resource.text_at("kind"), Some("Kafka" | "KafkaNodePool" | "KafkaTopic"))
}

pub(super) fn read(
    mut resources: Vec<Tree>,
    context: &Context<'_>,
    findings: &mut Findings,
) -> Result<(), ScenarioError> {
    // Flux and `envsubst` replace variables before Kubernetes sees a resource.
    for resource in &mut resources {
        resource.rewrite(&|text| variables::expand(text, Syntax::Braces, &|name| context.variable(name)));
    }
    let clusters = of_kind(&resources, "Kafka");
    let pools = of_kind(&resources, "KafkaNodePool");

    for pool in &pools {
        if !clusters.iter().any(|kafka| belongs_to(pool, kafka)) {
            let message = format!("the pool {} {WITHOUT_CLUSTER}: give that too", name(pool));
            let name = cluster_label(pool).unwrap_or_default().to_owned();
            if !findings.clusters.iter().any(|cluster| cluster.name == name) {
                let deployment = Err(pool.origin().error(message));
                findings.clusters.push(FoundCluster { name, origin: pool.origin(), deployment });
            }
        }
    }
    for kafka in &clusters {
        let mut own = pools.clone();
        own.retain(|pool| belongs_to(pool, kafka) && !has_nearer_cluster(pool, kafka, &clusters));
        own.sort_by_key(|pool| name(pool));
        let mut deployment = cluster(kafka, &own);
        if let Ok(deployment) = &mut deployment {
            deployment.declarations.push(declare_cluster(kafka));
            deployment.declarations.extend(own.into_iter().map(kubernetes::whole));
        }
        findings.clusters.push(FoundCluster { name: name(kafka).into(), origin: kafka.origin(), deployment });
    }
    for resource in of_kind(&resources, "KafkaTopic") {
        let topic = topic(resource)?;
        let mut declaration = Declaration { name: Some(topic.name.clone()), ..kubernetes::whole(resource) };
        declaration.add_properties("spec/config", &topic.config, &PropertyOwner::Topic);
        findings.topics.push(FoundTopic { cluster: cluster_label(resource).map(String::from), topic, declaration });
    }
    Ok(())
}

fn declare_cluster(kafka: &Tree) -> Declaration {
    let mut declaration = kubernetes::whole(kafka);
    let config = kafka.at("spec.kafka.config").map(Tree::flatten).unwrap_or_default();
    declaration.add_properties("spec/kafka/config", &config, &PropertyOwner::Server);
    // These sections turn a program on, even if all that they have is harmless to remove.
    for section in ["spec.cruiseControl", "spec.entityOperator.topicOperator", "spec.entityOperator.userOperator"] {
        if let Some(value) = kafka.at(section) {
            declaration.add(format!("{}/enabled", section.replace('.', "/")), "true", &value.origin());
        }
    }
    declaration
}

/// Returns the Kafka cluster to which a user belongs. The label of a connector names its Connect cluster instead.
pub(super) fn cluster_of(declaration: &Declaration) -> Option<&str> {
    let label = declaration.values.get("metadata/labels/strimzi.io~1cluster")?;
    matches!(declaration.kind.as_str(), "KafkaUser" | "KafkaRebalance").then_some(&label.text)
}

fn of_kind<'a>(resources: &'a [Tree], kind: &str) -> Vec<&'a Tree> {
    resources.iter().filter(|resource| resource.text_at("kind") == Some(kind)).collect()
}

fn name(resource: &Tree) -> &str {
    resource.text_at("metadata.name").unwrap_or_default()
}

fn cluster_label(resource: &Tree) -> Option<&str> {
    resource.at("metadata.labels")?.get("strimzi.io/cluster")?.text()
}

fn annotation<'a>(resource: &'a Tree, key: &str) -> Option<&'a str> {
    resource.at("metadata.annotations")?.get(key)?.text()
}

/// A missing label or namespace matches any, because Kustomize and `kubectl` can add them.
fn belongs_to(pool: &Tree, kafka: &Tree) -> bool {
    let namespaces = pool.text_at("metadata.namespace").zip(kafka.text_at("metadata.namespace"));
    cluster_label(pool).is_none_or(|label| label == name(kafka)) && namespaces.is_none_or(|(one, other)| one == other)
}

/// Returns whether the pool's own file has another cluster of the same name, as in a directory of alternatives.
fn has_nearer_cluster(pool: &Tree, kafka: &Tree, clusters: &[&Tree]) -> bool {
    let file = pool.origin().file;
    kafka.origin().file != file && clusters.iter().any(|other| other.origin().file == file && belongs_to(pool, other))
}

fn topic(resource: &Tree) -> Result<Topic, ScenarioError> {
    Ok(Topic {
        name: resource.text_at("spec.topicName").unwrap_or(name(resource)).replace(['$', '{', '}'], ""),
        partitions: resource.number_at("spec.partitions", 1, i32::MAX)?,
        replicas: resource.number_at("spec.replicas", 1, NODES_MAX)?,
        config: resource.at("spec.config").map(Tree::flatten).unwrap_or_default(),
        origin: resource.origin(),
        ..Topic::default()
    })
}

fn cluster(kafka: &Tree, pool_resources: &[&Tree]) -> Result<Deployment, ScenarioError> {
    let Some(spec) = kafka.at("spec.kafka").filter(|spec| spec.get("listeners").is_some()) else {
        let problem = "this Kafka resource has no spec.kafka.listeners, so it is incomplete or a patch";
        return Err(kafka.origin().error(format!("{problem}: give all of it, as `kustomize build` prints it")));
    };
    let has_kraft = annotation(kafka, "strimzi.io/kraft") == Some("enabled");
    let mut deployment = Deployment {
        name: Some(name(kafka).into()),
        platform: Platform::Strimzi,
        version: spec.setting_at("version"),
        zookeeper: kafka.at("spec.zookeeper").filter(|_| !has_kraft).map(Tree::origin),
        ..Deployment::default()
    };
    configure(&mut deployment, spec);

    let mut pools = Vec::new();
    for resource in pool_resources {
        let next = pool(resource, kafka, &pools)?;
        pools.push(next);
    }
    if pools.is_empty() && deployment.zookeeper.is_some() && spec.get("replicas").is_some() {
        pools.push(pool(kafka, kafka, &[])?);
    }
    if pools.is_empty() {
        deployment.gaps.push(Gap {
            id: "node-pools".into(),
            value: name(kafka).into(),
            origin: kafka.origin(),
            cause: format!("no KafkaNodePool says which nodes the cluster {} has", name(kafka)),
            remedy: "give the files of its pools too".into(),
            hides: Vec::new(),
        });
        return Ok(deployment);
    }

    zones::assign(&mut pools, kafka, &mut deployment);
    deployment.nodes = pools.into_iter().flat_map(|pool| pool.nodes).collect();
    deployment.nodes.sort_by_key(|node| node.id);
    let has_controller = deployment.controllers().next().is_some();
    if has_controller {
        // The first operators with KRaft required the section `zookeeper`, and ignored it.
        deployment.zookeeper = None;
    } else {
        deployment.zookeeper_servers = kafka.number_at("spec.zookeeper.replicas", 1, NODES_MAX)?;
    }
    if deployment.brokers().next().is_none() || !(has_controller || deployment.zookeeper.is_some()) {
        return Err(kafka.origin().error("the cluster lacks brokers or controllers: give the files of all its pools"));
    }
    Ok(deployment)
}

fn configure(deployment: &mut Deployment, spec: &Tree) {
    for (key, setting) in spec.get("config").map(Tree::flatten).unwrap_or_default() {
        if RESERVED_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) && !PERMITTED_KEYS.contains(&key.as_str()) {
            deployment.assumptions.push(format!("Strimzi does not pass {key} on to Kafka ({}).", setting.origin));
        } else {
            deployment.config.insert(key, setting);
        }
    }
    if let Some(tiered) = spec.get("tieredStorage") {
        let enabled = Setting::stated("true".into(), tiered.origin());
        deployment.config.insert("remote.log.storage.system.enable".into(), enabled);
    }
    if let Some(quotas) = spec.get("quotas") {
        deployment.assumptions.push(format!("The clients stay within the quotas ({}).", quotas.origin()));
    }

    let metadata_version = version_numbers(spec.text_at("metadataVersion").unwrap_or_default());
    if matches!(metadata_version[..], [..=3, ..] | [4, 0, ..]) {
        deployment.features.insert("eligible.leader.replicas.version".into(), 0);
    }
}

/// Reads a `KafkaNodePool`, or a `Kafka` that declares its own brokers.
fn pool<'a>(resource: &'a Tree, kafka: &'a Tree, earlier: &[Pool<'_>]) -> Result<Pool<'a>, ScenarioError> {
    let origin = resource.origin();
    let name = name(resource);
    if let Some(other) = earlier.iter().find(|other| other.name == name) {
        return Err(origin.error(format!("the pool {name} is also in {}: {GIVE_ONE_ENVIRONMENT}", other.origin)));
    }
    let is_implicit = resource.text_at("kind") == Some("Kafka");
    let spec = resource.at(if is_implicit { "spec.kafka" } else { "spec" }).unwrap_or(resource);
    let roles = if is_implicit { vec!["broker"] } else { spec.texts_at("roles") };
    let has_roles = roles.contains(&"broker") || roles.contains(&"controller");
    let Some(replicas) = spec.number_at("replicas", 0, NODES_MAX)?.filter(|_| has_roles) else {
        return Err(origin.error(format!("the pool {name} is incomplete: write spec.replicas and spec.roles")));
    };

    let volumes =
        spec.items_at(if spec.text_at("storage.type") == Some("jbod") { "storage.volumes" } else { "storage" });
    let sizes = volumes.iter().map(|volume| quantity(volume.text_at("size").or(volume.text_at("sizeLimit"))?));
    // A pool of this name takes over the pods and volumes of a cluster that had no pools.
    let implicit_name = Setting::by_default("kafka".to_owned(), &origin);
    let model = Node {
        is_broker: roles.contains(&"broker"),
        is_controller: roles.contains(&"controller"),
        ephemeral: volumes.iter().find(|volume| volume.text_at("type") == Some("ephemeral")).map(Tree::origin),
        disk_bytes: sizes.sum::<Option<f64>>().map(|bytes| bytes as u64).filter(|bytes| *bytes > 0),
        pool: if is_implicit { Some(implicit_name) } else { resource.setting_at("metadata.name") },
        storage: Some(storage(volumes, spec.get("storage").unwrap_or(spec).origin())),
        origin: replicas.origin,
        ..Node::default()
    };

    let mut nodes: Vec<Node> = Vec::new();
    for id in preferred_ids(resource).into_iter().chain(0..) {
        if nodes.len() == replicas.value as usize {
            break;
        }
        if earlier.iter().flat_map(|pool| &pool.nodes).chain(&nodes).all(|node| node.id != id) {
            nodes.push(Node { id, ..model.clone() });
        }
    }

    // In older operators, any template of a pool replaces the whole template of its cluster.
    let inherits = spec.get("template").is_none() || !has_old_operator(kafka);
    let pod = spec.at("template.pod").or(kafka.at("spec.kafka.template.pod").filter(|_| inherits));
    let labels = PodLabels::new(kafka, resource, pod, &model);
    Ok(Pool { name, origin, pod, labels, nodes })
}

fn storage(volumes: &[Tree], origin: Origin) -> Storage {
    let persistent = volumes.iter().filter(|volume| volume.text_at("type") != Some("ephemeral"));
    let place = |volume: &Tree| match volume.text_at("id") {
        Some(id) => format!("volume data-{id}"),
        None => "volume data".to_owned(),
    };
    Storage { logs: persistent.map(place).collect(), origin, ..Storage::default() }
}

/// Returns whether the operator must be older than 0.49, which needs Kafka 4.
fn has_old_operator(kafka: &Tree) -> bool {
    let version = version_numbers(kafka.text_at("spec.kafka.version").unwrap_or_default());
    version.first().map_or(kafka.at("spec.zookeeper").is_some(), |major| *major <= 3)
}

/// Returns the ids that a pool has, and then those that its annotation asks for, as in `[3, 10-19]`.
fn preferred_ids(pool: &Tree) -> Vec<i32> {
    let requested = annotation(pool, "strimzi.io/next-node-ids").unwrap_or_default().split(['[', ',', ']']);
    let mut ids = Vec::new();
    for range in pool.texts_at("status.nodeIds").into_iter().chain(requested) {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        if let (Ok(first), Ok(last)) = (first.trim().parse::<i32>(), last.trim().parse()) {
            ids.extend((first..=last).take(NODES_MAX as usize));
        }
    }
    ids
}

/// Returns the bytes of a Kubernetes quantity, such as `1.5Ti` or `100G`.
pub(crate) fn quantity(text: &str) -> Option<f64> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let base: f64 = if unit.ends_with('i') { 1024.0 } else { 1000.0 };
    let prefix = unit.trim_end_matches('i');
    let power = ["", "K", "M", "G", "T", "P"].iter().position(|known| known.eq_ignore_ascii_case(prefix))?;
    Some(number.parse::<f64>().ok()? * base.powi(power as i32))
}
