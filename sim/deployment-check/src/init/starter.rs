//! Pure. The scenario that `gregor sim init` writes for a deployment: a few partitions of each class of topics, on their
//! real brokers.

use super::scenario_text::{self, StarterScenario};
use crate::plan::{CheckPlan, PlacedPartition, Subject, some_names};
use collections::SortedSet;
use metadata::config::broker_keys;
use scenario::TopicSpec;

/// The most partitions that stand for a class. With three, each of the usual three zones has a leader.
const PARTITIONS_MAX: usize = 3;

/// Returns a commented scenario without addresses or credentials, unless no topic can be written.
pub(crate) fn for_deployment(plan: &CheckPlan) -> Option<StarterScenario> {
    let mut names = SortedSet::new();
    let mut subjects = Vec::from_iter(&plan.subjects);
    subjects.retain(|subject| names.insert(subject.template.topics[0].name.clone()));
    let first = *subjects.first()?;

    let partitions = subjects.iter().flat_map(|subject| sample(subject));
    let brokers: SortedSet<i32> = partitions.flat_map(|partition| partition.state.replicas.clone()).collect();
    let reduction = plan.reduce(first, &sample(first), &brokers);
    let mut scenario = reduction.scenario.clone();
    // The reduction has dropped the properties that its one topic overrides.
    scenario.cluster.properties = first.template.cluster.properties.clone();
    for node in &plan.layout.deployment.nodes {
        let Some(zone) = &node.zone else { continue };
        for id in reduction.nodes(&[node.id].into()) {
            let own = scenario.cluster.node_properties.entry(id.to_string()).or_default();
            own.set(broker_keys::BROKER_RACK.name(), zone.value.replace(char::is_whitespace, "-"));
        }
    }

    let mut notes = vec!["Each internal topic has one partition, which the controller places.".to_owned()];
    let all_brokers = plan.layout.deployment.brokers().count();
    if (scenario.cluster.brokers as usize) < all_brokers {
        notes.push(format!("The scenario has {} of the {all_brokers} brokers.", scenario.cluster.brokers));
    }
    notes.extend(reduction.names.legend());

    scenario.topics.clear();
    for subject in subjects {
        let topic = subject.template.topics[0].clone();
        let assignment = Vec::from_iter(sample(subject).into_iter().map(|one| reduction.assignment(one)));
        let count = subject.partitions.len();
        if count > assignment.len() || subject.scope.topics.len() > 1 {
            let topics = some_names(&subject.scope.topics);
            notes.push(format!("'{}' stands for {count} partitions with like settings, of {topics}.", topic.name));
        }
        scenario.topics.push(TopicSpec { partitions: assignment.len() as i32, assignment, ..topic });
        scenario.open_questions.extend(subject.template.open_questions.clone());
    }
    scenario.open_questions.sort();
    scenario.open_questions.dedup();
    scenario.remove_ignored_properties();

    notes.extend(plan.assumptions.iter().map(|assumption| assumption.sentence.clone()));
    for (_, reason, keys) in plan.ignored.groups() {
        notes.push(format!("Left out, because {reason}: {}.", Vec::from_iter(keys.iter().cloned()).join(", ")));
    }
    Some(scenario_text::from_scenario(&scenario, notes))
}

/// Returns the first partitions of a subject that have different leaders.
fn sample(subject: &Subject) -> Vec<&PlacedPartition> {
    let mut leaders = SortedSet::new();
    subject.partitions.iter().filter(|partition| leaders.insert(partition.leader())).take(PARTITIONS_MAX).collect()
}
