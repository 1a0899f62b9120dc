//! Pure. Accounts for the whole service of each node: each key is evaluated, is harmless, or becomes an open question.

use super::{
    broker::{CLUSTER_ID_VARIABLES, KafkaService},
    image::Image,
    network,
    project::Project,
    service::{is_named_volume, is_read_only, source_and_target},
};
use crate::{
    model::{Deployment, Gap, Origin},
    readers::{binary_size, nodes::ROLES, refusal::CHECK_RUNNING, tree::Tree, variables},
};
use collections::SortedMap;
use std::path::Path;

/// The keys that this module or another reader of a service evaluates.
const EVALUATED: [&str; 20] = [
    "command",
    "configs",
    "container_name",
    "deploy.replicas",
    "deploy.resources",
    "entrypoint",
    "env_file",
    "environment",
    "extra_hosts",
    "hostname",
    "image",
    "links",
    "mem_limit",
    "networks",
    "ports",
    "profiles",
    "scale",
    "tmpfs",
    "volumes",
    "working_dir",
];
/// The starts of the keys that change neither a node's properties, nor its data, nor how it stops.
const HARMLESS: [&str; 35] = [
    "annotations",
    "attach",
    "cap_",
    "cgroup",
    "cpu",
    "depends_on",
    "deploy.labels",
    "deploy.restart_policy",
    "develop",
    "dns",
    "domainname",
    "expose",
    "external_links",
    "group_add",
    "healthcheck",
    "init",
    "label",
    "logging",
    "mac_address",
    "mem_reservation",
    "mem_swappiness",
    "memswap_limit",
    "oom_",
    "platform",
    "privileged",
    "pull_",
    "restart",
    "secrets",
    "security_opt",
    "shm_size",
    "stdin_open",
    "sysctls",
    "tty",
    "ulimits",
    "user",
];
/// What `kafka-server-start.sh` takes for a missing `KAFKA_HEAP_OPTS`.
const DEFAULT_HEAP_OPTIONS: &str = "-Xmx1G";
/// The id with which Apache's image formats a node unless `CLUSTER_ID` is set.
const APACHE_CLUSTER_ID: &str = "5L6g3nShT-eMCtK--X86sw";

/// Marks the nodes whose data is in memory, and adds a gap for all that the runs would not show.
pub(super) fn account_for(nodes: &[&KafkaService<'_>], project: &Project<'_>, deployment: &mut Deployment) {
    for kafka in nodes {
        deployment.gaps.extend(unevaluated_keys(kafka));
        deployment.gaps.extend(memory_gap(kafka));
        for directory in directories(kafka) {
            match place(kafka, &directory, project) {
                DataPlace::Volume => {}
                DataPlace::Memory(origin) => {
                    for node in deployment.nodes.iter_mut().filter(|node| node.origin == kafka.node.origin) {
                        node.ephemeral = Some(origin.clone());
                    }
                }
                DataPlace::Container => deployment.assumptions.push(
                    "A node without a volume keeps its container. Its data does not outlive `docker compose down`."
                        .into(),
                ),
                DataPlace::Doubtful(gap) => deployment.gaps.push(gap),
            }
        }
    }
    deployment.gaps.extend(shared_directory(nodes));
    deployment.gaps.extend(shared_port(nodes));
    deployment.gaps.extend(different_cluster_ids(nodes));
    deployment.gaps.extend(missing_cluster_id(nodes));
}

pub(super) fn gap(id: &str, value: &str, origin: Origin, cause: String, remedy: &str) -> Gap {
    Gap { id: id.into(), value: value.into(), origin, cause, remedy: remedy.into(), hides: Vec::new() }
}

fn unevaluated_keys(kafka: &KafkaService<'_>) -> Vec<Gap> {
    let definition = &kafka.service.definition;
    let of_deploy = definition.get("deploy").into_iter().flat_map(Tree::entries);
    let keys = definition.entries().filter(|(key, _)| *key != "deploy").map(|(key, value)| (key.clone(), value));
    let mut gaps = Vec::new();
    for (key, value) in keys.chain(of_deploy.map(|(key, value)| (format!("deploy.{key}"), value))) {
        let text = value.text().unwrap_or_default();
        let is_accounted_for = match key.as_str() {
            // An unknown image has a gap of its own.
            "build" => kafka.image().is_none(),
            "deploy.mode" => text == "replicated",
            "network_mode" => text == "host",
            "read_only" => text == "false",
            "stop_grace_period" => allows_controlled_shutdown(text),
            "stop_signal" => matches!(text.trim_start_matches("SIG"), "TERM" | "INT"),
            key => {
                EVALUATED.contains(&key) || key.starts_with("x-") || HARMLESS.iter().any(|start| key.starts_with(start))
            }
        };
        if !is_accounted_for {
            let cause = format!("gregor does not know what {key} does to a node");
            gaps.push(gap(&key, "", value.origin(), cause, &format!("remove it, or {CHECK_RUNNING}")));
        }
    }
    gaps
}

/// Returns whether a duration such as `1m30s` is at least Docker's default of ten seconds.
fn allows_controlled_shutdown(duration: &str) -> bool {
    let (number, unit) = duration.split_at(duration.find(char::is_alphabetic).unwrap_or(duration.len()));
    let number = number.parse::<f64>().unwrap_or_default();
    if unit.starts_with('s') { number >= 10.0 } else { number >= 1.0 && unit.starts_with(['m', 'h']) && unit != "ms" }
}

/// The kernel kills a JVM whose heap outgrows its container.
fn memory_gap(kafka: &KafkaService<'_>) -> Option<Gap> {
    let service = kafka.service;
    let limit = service.definition.setting_at("mem_limit");
    let limit = limit.or(service.definition.setting_at("deploy.resources.limits.memory"))?;
    let has_jvm = kafka.image().is_some() && !service.image.as_ref()?.value.contains("kafka-native");
    let variables = service.variables();
    let options = |name: &str| variables.get(name).map(|options| options.value.as_str());
    let of_heap = options("KAFKA_HEAP_OPTS").or(has_jvm.then_some(DEFAULT_HEAP_OPTIONS));
    // In this order they reach the JVM, which takes the last one.
    let all = [of_heap, options("KAFKA_JVM_PERFORMANCE_OPTS"), options("KAFKA_OPTS")].into_iter().flatten();
    let heap = all.flat_map(str::split_whitespace).rev().find_map(|option| option.strip_prefix("-Xmx"))?;
    let cause = format!("the heap of {heap} does not fit into the limit of {}", limit.value);
    (binary_size(heap)? > binary_size(&limit.value)?)
        .then(|| gap("mem_limit", &limit.value, limit.origin.clone(), cause, "raise the limit, or lower -Xmx"))
}

fn directories(kafka: &KafkaService<'_>) -> Vec<String> {
    let storage = kafka.directories();
    let mut directories = storage.logs;
    directories.extend(storage.metadata.filter(|metadata| !directories.contains(metadata)));
    directories
}

/// What holds a directory of a node's data.
enum DataPlace {
    Volume,
    /// A `tmpfs`, which is emptied whenever the container stops.
    Memory(Origin),
    Container,
    Doubtful(Gap),
}

fn place(kafka: &KafkaService<'_>, directory: &str, project: &Project<'_>) -> DataPlace {
    let service = kafka.service;
    // Of several entries for a target, the last one counts.
    let mut entries = SortedMap::new();
    for key in ["volumes", "tmpfs"] {
        for entry in service.definition.items_at(key) {
            let target = source_and_target(entry).filter(|_| key == "volumes").map(|(_, target)| target);
            let target = target.or(entry.text_at("target")).or(entry.text().and_then(|text| text.split(':').next()));
            entries.insert(target.unwrap_or_default().trim_end_matches('/'), (key, entry));
        }
    }
    let doubt = |entry: &Tree, cause: String| {
        let remedy = format!("mount a plain, writable volume at {directory}");
        DataPlace::Doubtful(gap("volumes", directory, entry.origin(), cause, &remedy))
    };

    let holder = entries.iter().rev().find(|(target, _)| Path::new(directory).starts_with(target));
    let Some((target, &(key, entry))) = holder else {
        // A volume at the usual place shows that the data was meant to outlive the container.
        let is_for_data =
            |target: &&String| Image::USUAL_VOLUMES.contains(&target.as_str()) || target.ends_with("/data");
        return match service
            .volumes
            .keys()
            .find(is_for_data)
            .and_then(|target| Some((target, entries.get(target.as_str())?)))
        {
            Some((target, (_, entry))) => {
                doubt(entry, format!("the data is in {directory}, and not in the volume at {target}"))
            }
            None => DataPlace::Container,
        };
    };

    let source = source_and_target(entry).map(|(source, _)| source).unwrap_or_default();
    let declared = project.document.as_ref().and_then(|document| document.get("volumes")?.get(source));
    let option = |path: &str| declared.and_then(|volume| volume.text_at(path));
    let is_in_host_memory = Path::new(source).starts_with("/dev/shm");
    if key == "tmpfs"
        || [entry.text_at("type"), option("driver_opts.type")].contains(&Some("tmpfs"))
        || is_in_host_memory
    {
        DataPlace::Memory(entry.origin())
    } else if is_read_only(entry) {
        doubt(entry, format!("the volume at {target} is read-only"))
    } else if option("driver").is_some_and(|driver| driver != "local")
        || option("driver_opts.type").is_some_and(|kind| kind != "none")
    {
        doubt(entry, format!("gregor does not know the driver of the volume at {target}"))
    } else if let Some(inner) = kafka.image().and_then(Image::own_volume)
        && Path::new(directory).starts_with(inner)
        && target.len() < inner.len()
    {
        doubt(entry, format!("the image has a volume of its own at {inner}, so that at {target} gets no data"))
    } else if service.volumes.contains_key(*target) {
        DataPlace::Volume
    } else {
        DataPlace::Container
    }
}

/// The node that starts second finds the directory locked.
fn shared_directory(nodes: &[&KafkaService<'_>]) -> Option<Gap> {
    let mut owners = SortedMap::new();
    for kafka in nodes {
        let service = kafka.service;
        // The default directory of wurstmeister's image has the name of its host.
        for directory in directories(kafka).iter().filter(|directory| !directory.contains("HOSTNAME")) {
            let Some(place) = service.shared_place_of(directory) else { continue };
            let other = owners.insert(place.clone(), &service.name);
            let other = other.or((service.replicas.unwrap_or(1) > 1).then_some(&service.name));
            if let Some(other) = other.filter(|_| variables::unresolved(&place).is_none()) {
                let (_, source) = service.volume_at(directory)?;
                let kind = if is_named_volume(source) { "volume" } else { "directory" };
                let cause =
                    format!("{other} and {} keep their data in one {kind}, so only one can start", service.name);
                return Some(gap("volumes", &source.value, source.origin.clone(), cause, "give each node its own"));
            }
        }
    }
    None
}

/// A port of the machine that a node takes.
struct HostPort<'a> {
    /// Empty for all interfaces.
    address: &'a str,
    number: u16,
    origin: Origin,
}

impl<'a> HostPort<'a> {
    /// Returns `None` for a range or a variable, and for a port that Docker chooses.
    fn new(address: &'a str, number: &str, origin: Origin) -> Option<Self> {
        let number = number.parse::<u16>().ok().filter(|number| *number != 0)?;
        Some(Self { address: if address == "0.0.0.0" { "" } else { address }, number, origin })
    }

    /// Reads an entry of `ports`, such as `127.0.0.1:19092:9092`.
    fn published(entry: &'a Tree) -> Option<Self> {
        let Some(text) = entry.text() else {
            return Self::new(
                entry.text_at("host_ip").unwrap_or_default(),
                entry.text_at("published")?,
                entry.origin(),
            );
        };
        let (outside, _) = text.rsplit_once(':')?;
        let (address, number) = outside.rsplit_once(':').unwrap_or(("", outside));
        Self::new(address, number, entry.origin())
    }

    fn overlaps(&self, other: &HostPort<'_>) -> bool {
        let shares_interface = self.address == other.address || self.address.is_empty() || other.address.is_empty();
        self.number == other.number && shares_interface
    }
}

fn host_ports<'a>(kafka: &'a KafkaService<'_>) -> Vec<HostPort<'a>> {
    let definition = &kafka.service.definition;
    if definition.text_at("network_mode") != Some("host") {
        return definition.items_at("ports").iter().filter_map(HostPort::published).collect();
    }
    let mut ports = Vec::new();
    for listener in kafka.node.list("listeners") {
        let (address, number) = network::split(listener);
        ports.extend(HostPort::new(address, number, kafka.node.config["listeners"].origin.clone()));
    }
    ports
}

/// The node that starts second finds the port in use.
fn shared_port(nodes: &[&KafkaService<'_>]) -> Option<Gap> {
    for (index, kafka) in nodes.iter().enumerate() {
        for port in host_ports(kafka) {
            for other in &nodes[..index] {
                if host_ports(other).iter().any(|taken| taken.overlaps(&port)) {
                    let number = port.number.to_string();
                    let names = format!("{} and {}", other.service.name, kafka.service.name);
                    let cause = format!("{names} both take the machine's port {number}, so only one can start");
                    return Some(gap("ports", &number, port.origin.clone(), cause, "give each node its own"));
                }
            }
        }
    }
    None
}

/// Nodes that are formatted with different ids refuse each other. With ZooKeeper, they get their id from it.
fn different_cluster_ids(nodes: &[&KafkaService<'_>]) -> Option<Gap> {
    let mut ids = Vec::new();
    for kafka in nodes.iter().filter(|kafka| kafka.node.zookeeper().is_none()) {
        let environment = kafka.service.variables();
        match CLUSTER_ID_VARIABLES.iter().find_map(|name| environment.get(*name)) {
            Some(stated) => ids.push((stated.value.clone(), stated.origin.clone(), &kafka.node.name)),
            None if kafka.image() == Some(Image::Apache) && kafka.service.command().is_none() => {
                ids.push((APACHE_CLUSTER_ID.into(), kafka.node.origin.clone(), &kafka.node.name));
            }
            None => {}
        }
    }
    let (first_id, _, first) = ids.first()?;
    let (_, origin, other) = ids.iter().find(|(id, ..)| id != first_id)?;
    let cause = format!("{first} and {other} have different cluster ids, so they form no cluster");
    Some(gap("CLUSTER_ID", "", origin.clone(), cause, "give all nodes the same CLUSTER_ID"))
}

/// Without an id, Confluent's image does not start, and Bitnami's formats each node with a random one.
fn missing_cluster_id(nodes: &[&KafkaService<'_>]) -> Option<Gap> {
    for kafka in nodes.iter().filter(|kafka| kafka.node.get(ROLES).is_some() && kafka.service.command().is_none()) {
        let names = match kafka.image() {
            Some(Image::Confluent) => vec!["CLUSTER_ID"],
            Some(Image::Bitnami) if nodes.len() > 1 => vec!["KAFKA_KRAFT_CLUSTER_ID", "KAFKA_CLUSTER_ID"],
            _ => continue,
        };
        let environment = kafka.service.variables();
        if !names.iter().any(|name| environment.get(*name).is_some_and(|id| !id.value.is_empty())) {
            let cause = format!("{} has no {}, without which its image forms no cluster", kafka.node.name, names[0]);
            let remedy = format!("give all nodes the same {}", names[0]);
            return Some(gap("CLUSTER_ID", "", kafka.node.origin.clone(), cause, &remedy));
        }
    }
    None
}
