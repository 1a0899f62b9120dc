//! Pure. The parts of a change whose harm depends on what no input shows, such as the load and the keys of the records.
//! They are everyday work, so a report names them and does not fail.

use super::{Setbacks, TopicValues, identity, partition_counts};
use crate::{
    comparison::changes::SettingChange,
    plan::{CheckPlan, some_names},
};
use collections::SortedSet;
use protocol::topic_name::is_internal;

/// The keys that a run does not take as properties, because they shape or identify its nodes, topics and clients.
const SHAPING_KEYS: [&str; 12] = [
    "broker.id",
    "broker.rack",
    "controller.quorum.voters",
    "default.replication.factor",
    "group.id",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "node.id",
    "num.partitions",
    "process.roles",
    "transactional.id",
];

/// Returns sentences on what a comparison with the baseline `old` cannot judge.
pub(in crate::comparison) fn cautions(old: &CheckPlan, new: &CheckPlan, changes: &[SettingChange]) -> Vec<String> {
    let mut cautions = Vec::new();
    if !identity::is_comparable(&old.layout.deployment, &new.layout.deployment) {
        cautions.push("The inputs are of different kinds. Check that each node keeps its id and its data.".into());
    }
    let [had, has] = [old, new].map(|plan| plan.layout.deployment.brokers().count());
    if has < had && !identity::knows_removed_nodes(&old.layout.deployment, &new.layout.deployment) {
        cautions.push(format!("The brokers go from {had} to {has}. Move the replicas first: --drain rehearses that."));
    }
    let [had, has] = [old, new].map(|plan| plan.layout.deployment.brokers().filter_map(|node| node.disk_bytes).min());
    if has.is_some() && has < had {
        cautions.push("The disks get smaller. Check that they have room.".into());
    }
    if !old.subjects.is_empty() && !new.subjects.is_empty() {
        for ((_, what), topics) in of_topics(old, new).0 {
            cautions.push(format!("{}: {what}.", some_names(&topics)));
        }
    }

    let ignored: SortedSet<String> =
        old.ignored.groups().chain(new.ignored.groups()).flat_map(|(_, _, keys)| keys.iter().cloned()).collect();
    let unused: SortedSet<String> = changes
        .iter()
        .map(|change| change.key.clone())
        .filter(|key| ignored.contains(key) && !is_used(old, key) && !is_used(new, key))
        .collect();
    if !unused.is_empty() {
        cautions.push(format!("The runs do not use {}.", Vec::from_iter(unused).join(", ")));
    }
    cautions
}

/// A file can be for both kinds of client, each of which ignores the keys of the other.
fn is_used(plan: &CheckPlan, key: &str) -> bool {
    let mut workloads = plan.subjects.iter().flat_map(|subject| &subject.template.workloads);
    SHAPING_KEYS.contains(&key) || workloads.any(|workload| workload.settings().properties.contains_key(key))
}

fn of_topics(old: &CheckPlan, new: &CheckPlan) -> Setbacks {
    let old_defaults = TopicValues::inherited(old);
    let new_defaults = TopicValues::inherited(new);
    let mut found = Setbacks::default();
    for after in new.layout.deployment.topics.iter().filter(|topic| !is_internal(&topic.name)) {
        let Some(before) = old.layout.deployment.topics.iter().find(|topic| topic.name == after.name) else { continue };
        if new_defaults.of(after).retains_more_than(&old_defaults.of(before)) {
            found.add("longer-retention", "more records are kept. Check that the disks have room", &after.name);
        }
        if partition_counts(before, after).is_some_and(|(had, has)| has > had) {
            let what = "with more partitions, keys move, so their records can be read out of order. A group that starts \
                        at the latest offset skips the first records of a new partition";
            found.add("more-partitions", what, &after.name);
        }
    }
    found
}
