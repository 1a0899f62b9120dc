//! Pure. The parts of a change whose harm depends on what no input shows, such as the load and the keys of the records.
//! They are everyday work, so a report names them and does not fail.

use super::{Setbacks, TopicValues, identity, partition_counts};
use crate::plan::{CheckPlan, FIRST_WITH_ELR, Layout, some_names};
use collections::SortedMap;
use protocol::{topic_name::is_internal, wording::counted};

const ELR_FEATURE: &str = "eligible.leader.replicas.version";

/// Returns sentences on what a comparison with the baseline `old` cannot judge.
pub(in crate::comparison) fn cautions(old: &CheckPlan, new: &CheckPlan) -> Vec<String> {
    let mut cautions = Vec::from_iter(reassignment(&old.layout, &new.layout));
    cautions.extend(upgrade(&old.layout, &new.layout));
    let [had, has] = [old, new].map(|plan| plan.layout.deployment.brokers().count());
    if has < had && !identity::knows_removed_nodes(&old.layout.deployment, &new.layout.deployment) {
        cautions.push(format!("The brokers go from {had} to {has}. Move the replicas first: --drain rehearses that."));
    }
    if !old.subjects.is_empty() && !new.subjects.is_empty() {
        for ((_, what), topics) in of_topics(old, new).0 {
            cautions.push(format!("{}: {what}.", some_names(&topics)));
        }
    }
    cautions
}

/// How a change moves the replicas of a partition and its `min.insync.replicas`, each before and after.
struct ReplicationShift {
    replicas: [usize; 2],
    min_isr: [usize; 2],
}

/// Says that the topics of a real cluster keep their replicas, although the runs create them with the new settings.
fn reassignment(old: &Layout, new: &Layout) -> Option<String> {
    // The defaults stand for the topics that no input names, such as those that code creates.
    let mut shifts = vec![ReplicationShift {
        replicas: [old.default_replicas(), new.default_replicas()],
        min_isr: [old.default_min_isr(), new.default_min_isr()],
    }];
    let earlier: SortedMap<_, _> = old.partitions.iter().map(|one| ((&one.topic, one.index), one)).collect();
    for after in new.partitions.iter().filter(|one| new.topic_of(one).placement.is_empty()) {
        let Some(before) = earlier.get(&(&after.topic, after.index)) else { continue };
        let replicas = [before.state.replicas.len(), after.state.replicas.len()];
        if replicas[0] < replicas[1] {
            shifts
                .push(ReplicationShift { replicas, min_isr: [old.stated_min_isr(before), new.stated_min_isr(after)] });
        }
    }

    let mut rejecting = None;
    let mut without_spare = None;
    for shift in shifts.iter().filter(|shift| shift.min_isr[0] < shift.min_isr[1]) {
        let had = shift.replicas[0];
        let required = shift.min_isr[1];
        let topic = format!("one that keeps {} and gets min.insync.replicas={required}", counted(had, "replica"));
        if new.rejects_writes(had, required) {
            rejecting = Some(format!("{topic} rejects every write with acks=all"));
        } else if (2..=required).contains(&had) {
            without_spare = Some(format!("{topic} stops with any one broker"));
        }
    }

    let grows = shifts.iter().any(|shift| shift.replicas[0] < shift.replicas[1]);
    let reason = rejecting.or(without_spare).or(grows.then(|| "a higher replication factor alone adds none".into()))?;
    Some(format!("Reassign existing topics to more replicas first, also those that code creates: {reason}."))
}

/// Kafka enables eligible leader replicas only in a new cluster, and Strimzi upgrades only `metadata.version`.
fn upgrade(old: &Layout, new: &Layout) -> Option<String> {
    let crosses = old.kafka_version() < FIRST_WITH_ELR && new.kafka_version() >= FIRST_WITH_ELR;
    (crosses && !new.deployment.features.contains_key(ELR_FEATURE)).then(|| {
        format!(
            "The runs assume {ELR_FEATURE}=1, which a new version alone does not enable. Set it with \
             kafka-features.sh, or the known risk of Kafka {} remains.",
            old.kafka_version()
        )
    })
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{CheckOptions, tests::sound_deployment};

    /// Returns the cautions between two sides, each with its version and its server properties.
    fn text(old: (&str, &str), new: (&str, &str)) -> String {
        let [old, new] = [old, new].map(|(version, server)| {
            let options = CheckOptions { kafka: Some(version.parse().unwrap()), ..CheckOptions::default() };
            CheckPlan::new(&sound_deployment(server, &[]), &options).unwrap()
        });
        cautions(&old, &new).join(" ")
    }

    #[test]
    fn more_replicas_need_reassignment_first() {
        for (version, server, reason) in [
            ("3.6", "default.replication.factor=1\nmin.insync.replicas=1", "rejects every write"),
            ("3.6", "offsets.topic.replication.factor=1\nmin.insync.replicas=1", "rejects every write"),
            ("4.1", "default.replication.factor=2\nmin.insync.replicas=1", "stops with any one broker"),
            ("4.1", "default.replication.factor=1\nmin.insync.replicas=1", "adds none"),
        ] {
            let text = text((version, server), (version, ""));
            assert!(text.starts_with("Reassign existing topics") && text.contains(reason), "{server}: {text}");
        }
        assert_eq!(text(("3.6", "min.insync.replicas=1"), ("3.6", "")), "");
    }

    #[test]
    fn upgrade_does_not_enable_eligible_leader_replicas() {
        assert!(text(("4.0", ""), ("4.1", "")).contains(ELR_FEATURE));
        assert_eq!(text(("3.9", ""), ("4.0", "")), "");
        assert_eq!(text(("4.1", ""), ("4.2", "")), "");
    }
}
