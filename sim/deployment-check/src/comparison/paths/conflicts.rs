//! Pure. Finds the changes that are harmless by themselves, but conflict with another value. Each is an open question.

use super::{DeclarationPair, classes::items};
use crate::{
    model::{Declaration, Deployment, PropertyOwner, Settings, kind},
    readers::{binary_size, quantity, unresolved},
};
use collections::SortedSet;

/// The paths of the settings that [`JvmMemory`] reads, below the path of their container.
const MEMORY_PATHS: [&str; 6] = [INITIAL_HEAP, LARGEST_HEAP, POD_LIMIT, HEAP_OPTIONS, SERVICE_LIMIT, DEPLOY_LIMIT];
const INITIAL_HEAP: &str = "jvmOptions/-Xms";
const LARGEST_HEAP: &str = "jvmOptions/-Xmx";
const POD_LIMIT: &str = "resources/limits/memory";
const HEAP_OPTIONS: &str = "environment/KAFKA_HEAP_OPTS";
const SERVICE_LIMIT: &str = "mem_limit";
const DEPLOY_LIMIT: &str = "deploy/resources/limits/memory";

/// The share of a container's memory that a heap can have. The JVM also needs memory outside its heap.
const HEAP_SHARE_MAX: f64 = 0.9;

/// The key of a topic, that of the brokers' default for it, and Kafka's default.
type Limit = (&'static str, &'static str, i64);
/// Pairs of which the first must not exceed the second. A batch that is larger than a segment fails with
/// `RECORD_LIST_TOO_LARGE`, and Kafka refuses the other pair. The default for a batch leaves out its 12 bytes of overhead, so
/// that the common segment of 1 MiB passes.
const ORDERED_LIMITS: [[Limit; 2]; 2] = [
    [("max.message.bytes", "message.max.bytes", 1 << 20), ("segment.bytes", "log.segment.bytes", 1 << 30)],
    [
        ("min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms", 0),
        ("max.compaction.lag.ms", "log.cleaner.max.compaction.lag.ms", i64::MAX),
    ],
];

/// Where a `KafkaConnect` names its group and each of its topics, in the API versions `v1` and `v1beta2`, and the default.
const CONNECT_STATE: [[&str; 3]; 4] = [
    ["spec/groupId", "spec/config/group.id", "connect-cluster"],
    ["spec/configStorageTopic", "spec/config/config.storage.topic", "connect-cluster-configs"],
    ["spec/offsetStorageTopic", "spec/config/offset.storage.topic", "connect-cluster-offsets"],
    ["spec/statusStorageTopic", "spec/config/status.storage.topic", "connect-cluster-status"],
];

/// Returns whether the new value at a path conflicts with another. `deployment` is the one after the change.
pub(super) fn exists(pair: DeclarationPair<'_>, own: &str, deployment: &Deployment) -> bool {
    let all = &deployment.declarations;
    skips_step_of_upgrade(pair, own)
        || reverses_order_of_limits(pair, own, deployment)
        || advertises_unknown_listener(pair, own)
        || takes_port_of_other_listener(pair, own)
        || binds_port_twice(pair, own)
        || heap_does_not_fit(pair, own, all)
        || joins_group_of_other_application(pair, own, all)
        || shares_state_of_other_connect_cluster(pair, own, all)
}

/// Recognizes a change of one of [`ORDERED_LIMITS`], after which a topic or the brokers' defaults have them the wrong way round.
fn reverses_order_of_limits(pair: DeclarationPair<'_>, own: &str, deployment: &Deployment) -> bool {
    let Some(property) = pair.values_at(own).into_iter().flatten().find_map(|value| value.property.as_ref()) else {
        return false;
    };
    let none = Settings::new();
    let mut topics = Vec::from_iter(deployment.topics.iter().map(|topic| &topic.config));
    if property.owner == PropertyOwner::Topic {
        let origin = &pair.latest().origin;
        topics = deployment.topics.iter().filter(|topic| topic.origin == *origin).map(|topic| &topic.config).collect();
    } else {
        topics.push(&none);
    }
    let nodes = Vec::from_iter(deployment.brokers().map(|node| &node.config).chain([&none]));

    let is_reversed = |limits: &[Limit; 2], topic: &Settings, node: &Settings| {
        let [lower, upper] = limits.map(|(of_topic, of_server, default)| {
            let stated = topic.get(of_topic).or(node.get(of_server)).or(deployment.config.get(of_server));
            stated.and_then(|setting| setting.value.parse().ok()).unwrap_or(default)
        });
        lower > upper
    };
    let has_key = |limits: &&[Limit; 2]| {
        limits.iter().any(|(of_topic, of_server, _)| [*of_topic, *of_server].contains(&property.key.as_str()))
    };
    let mut changed = ORDERED_LIMITS.iter().filter(has_key);
    changed.any(|limits| topics.iter().any(|topic| nodes.iter().any(|node| is_reversed(limits, topic, node))))
}

/// The brokers that still run the old version do not understand the new protocol, and there is no way back.
fn skips_step_of_upgrade(pair: DeclarationPair<'_>, own: &str) -> bool {
    let is_edited = |path: &str| matches!(pair.values_at(path), [Some(old), Some(new)] if old.text != new.text);
    own.ends_with("inter.broker.protocol.version") && ["spec/kafka/version", "version"].into_iter().any(is_edited)
}

/// A broker does not start with such an address.
fn advertises_unknown_listener(pair: DeclarationPair<'_>, own: &str) -> bool {
    let Some(table) = own.strip_suffix("advertised.listeners") else { return false };
    let names_at = |path: &str| {
        let list = &pair.values_at(path)[1]?.text;
        Some(Vec::from_iter(items(list).filter_map(|listener| listener.split(':').next())))
    };
    let both = names_at(own).zip(names_at(&format!("{table}listeners")));
    both.is_some_and(|(advertised, bound)| advertised.iter().any(|name| !bound.contains(name)))
}

/// Strimzi then applies no change of the cluster any more.
fn takes_port_of_other_listener(pair: DeclarationPair<'_>, own: &str) -> bool {
    let is_port = |path: &str| {
        let listener = path.strip_prefix("spec/kafka/listeners/").and_then(|rest| rest.split_once('/'));
        listener.is_some_and(|(_, key)| key == "port")
    };
    let Some(port) = pair.values_at(own)[1].filter(|_| is_port(own)) else { return false };
    pair.latest().values.iter().any(|(path, other)| path != own && is_port(path) && other.text == port.text)
}

/// A broker does not start with such listeners.
fn binds_port_twice(pair: DeclarationPair<'_>, own: &str) -> bool {
    let Some(list) = pair.values_at(own)[1] else { return false };
    if list.property.as_ref().is_none_or(|property| property.key != "listeners") {
        return false;
    }

    let ports = Vec::from_iter(items(&list.text).filter_map(|listener| listener.rsplit(':').next()));
    SortedSet::from_iter(&ports).len() < ports.len()
}

/// The JVM then does not start, or the kernel kills it once its heap has grown.
fn heap_does_not_fit(pair: DeclarationPair<'_>, own: &str, all: &[Declaration]) -> bool {
    let Some(changed) = pair.new else { return false };
    let parents = MEMORY_PATHS.into_iter().filter_map(|path| own.strip_suffix(path));
    let Some(parent) = parents.min_by_key(|parent| parent.len()) else { return false };

    let cluster = all.iter().find(|declaration| declaration.kind == "Kafka");
    let mut containers = vec![(changed, parent)];
    if changed.kind == "Kafka" && parent == "spec/kafka/" {
        let pools = all.iter().filter(|declaration| declaration.kind == "KafkaNodePool");
        containers.extend(pools.map(|pool| (pool, "spec/")));
    }
    containers.into_iter().any(|(declaration, parent)| !JvmMemory::of(declaration, parent, cluster).fits())
}

/// The memory settings of a JVM in a container, in bytes.
struct JvmMemory {
    initial_heap: Option<f64>,
    largest_heap: Option<f64>,
    limit: Option<f64>,
}

impl JvmMemory {
    /// Reads the settings below the path `parent`. A node pool inherits each section that it lacks from its cluster.
    fn of(declaration: &Declaration, parent: &str, cluster: Option<&Declaration>) -> Self {
        let defaults = cluster.filter(|_| declaration.kind == "KafkaNodePool");
        let text = |path: &str| {
            let section = format!("{parent}{}/", path.split('/').next()?);
            let has_section = declaration.values.keys().any(|own| own.starts_with(&section));
            let value = match defaults {
                Some(cluster) if !has_section => cluster.values.get(&format!("spec/kafka/{path}")),
                _ => declaration.values.get(&format!("{parent}{path}")),
            };
            Some(value?.text.as_str())
        };
        let option = |name: &str| text(HEAP_OPTIONS)?.split(' ').find_map(|option| option.strip_prefix(name));
        let service_limit = text(SERVICE_LIMIT).or(text(DEPLOY_LIMIT)).and_then(binary_size);
        Self {
            initial_heap: text(INITIAL_HEAP).or(option("-Xms")).and_then(binary_size),
            largest_heap: text(LARGEST_HEAP).or(option("-Xmx")).and_then(binary_size),
            limit: service_limit.or(text(POD_LIMIT).and_then(quantity)),
        }
    }

    fn fits(&self) -> bool {
        let Some(heap) = self.largest_heap.or(self.initial_heap) else { return true };
        let starts = self.initial_heap.is_none_or(|initial| initial <= heap);
        starts && self.limit.is_none_or(|limit| heap <= HEAP_SHARE_MAX * limit)
    }
}

/// The two applications then share the partitions of a topic that both read, and each misses records. The group of
/// Kafka Streams is its `application.id`.
fn joins_group_of_other_application(pair: DeclarationPair<'_>, own: &str, all: &[Declaration]) -> bool {
    let is_group = |path: &str| {
        let letters = path.to_ascii_lowercase().replace(['.', '_', '-', '/'], "");
        ["groupid", "consumergroup", "applicationid"].iter().any(|name| letters.ends_with(name))
    };
    let [None, Some(group)] = pair.values_at(own) else { return false };
    if !is_group(own) || group.text.is_empty() || unresolved(&group.text).is_some() {
        return false;
    }

    let others = all.iter().filter(|other| !is_same_application(pair.latest(), other));
    others.flat_map(|other| &other.values).any(|(path, value)| value.text == group.text && is_group(path))
}

/// The two clusters then run each other's connectors, or overwrite each other's offsets. The question is asked at the new
/// cluster's address, because the shared names may be defaults.
fn shares_state_of_other_connect_cluster(pair: DeclarationPair<'_>, own: &str, all: &[Declaration]) -> bool {
    fn state(connect: &Declaration) -> [&str; 4] {
        CONNECT_STATE.map(|[path, older_path, default]| {
            let value = connect.values.get(path).or(connect.values.get(older_path));
            value.map_or(default, |value| value.text.as_str())
        })
    }

    let added = pair.latest();
    let [None, Some(address)] = pair.values_at(own) else { return false };
    if added.kind != "KafkaConnect" || own != "spec/bootstrapServers" {
        return false;
    }

    let others = all.iter().filter(|other| other.kind == added.kind && other.name != added.name);
    let mut others = others.filter(|other| other.values.get(own).is_some_and(|value| value.text == address.text));
    others.any(|other| state(other).iter().any(|name| state(added).contains(name)))
}

/// The profiles of a Spring application are files of one directory and of its `config`. The overlays of a workload have
/// one name, which is also that of a directory above its Spring files.
fn is_same_application(one: &Declaration, other: &Declaration) -> bool {
    fn directory(declaration: &Declaration) -> Option<&str> {
        let directory = declaration.origin.file.strip_suffix(declaration.file_name())?;
        Some(directory.strip_suffix("config/").unwrap_or(directory))
    }
    let runs = |workload: &Declaration, spring: &Declaration| {
        spring.origin.file.split('/').any(|part| workload.name.as_deref() == Some(part))
    };
    match [one.kind.as_str(), other.kind.as_str()] {
        [kind::SPRING, kind::SPRING] => directory(one) == directory(other),
        [kind::SPRING, _] => runs(other, one),
        [_, kind::SPRING] => runs(one, other),
        [own_kind, other_kind] if own_kind != other_kind => false,
        [kind::CLIENT, _] => one.origin.file == other.origin.file && one.name == other.name,
        _ => one.name == other.name,
    }
}
