//! Pure. Finds the changes that are harmless by themselves, but conflict with another value. Each is an open question.

use super::{DeclarationPair, classes::items};
use crate::{model::ClientRole, plan::Layout, readers::quantity};
use collections::SortedSet;

/// The path of a JVM's largest heap, and beside it that of its container's memory limit.
const HEAPS_AND_LIMITS: [(&str, &str); 3] = [
    ("jvmOptions/-Xmx", "resources/limits/memory"),
    ("environment/KAFKA_HEAP_OPTS", "deploy/resources/limits/memory"),
    ("environment/KAFKA_HEAP_OPTS", "mem_limit"),
];

/// The share of a container's memory that a heap can have. The JVM also needs memory outside its heap.
const HEAP_SHARE_MAX: f64 = 0.9;

/// Returns whether the new value at a path conflicts with another.
pub(super) fn exists(pair: DeclarationPair<'_>, own: &str, layout: &Layout) -> bool {
    skips_step_of_upgrade(pair, own)
        || advertises_unknown_listener(pair, own)
        || takes_port_of_other_listener(pair, own)
        || heap_fills_memory_limit(pair, own)
        || joins_group_of_other_application(pair, own, layout)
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

/// The kernel kills the process once its heap has grown.
fn heap_fills_memory_limit(pair: DeclarationPair<'_>, own: &str) -> bool {
    let bytes_at = |path: String| {
        let text = &pair.values_at(&path)[1]?.text;
        let size = text.split(' ').find_map(|option| option.strip_prefix("-Xmx")).unwrap_or(text);
        // Compose also takes `2gb`.
        quantity(size.trim_end_matches(['b', 'B']))
    };
    HEAPS_AND_LIMITS.into_iter().any(|(heap_path, limit_path)| {
        let Some(parent) = own.strip_suffix(heap_path).or(own.strip_suffix(limit_path)) else { return false };
        let heap = bytes_at(format!("{parent}{heap_path}"));
        let limit = bytes_at(format!("{parent}{limit_path}"));
        heap.zip(limit).is_some_and(|(heap, limit)| heap > HEAP_SHARE_MAX * limit)
    })
}

/// The two applications then share the partitions of a topic that both read, and each misses records.
fn joins_group_of_other_application(pair: DeclarationPair<'_>, own: &str, layout: &Layout) -> bool {
    let [None, Some(added)] = pair.values_at(own) else { return false };
    if added.property.as_ref().is_none_or(|property| property.key != "group.id") {
        return false;
    }

    let consumers = layout.deployment.clients.iter().filter(|client| client.role == ClientRole::Consumer);
    let members = consumers.filter(|consumer| consumer.group_id() == Some(&added.text));
    let applications = SortedSet::from_iter(members.map(|member| member.name.without_profiles()));
    applications.len() > 1
}
