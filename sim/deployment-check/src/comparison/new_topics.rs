//! Pure. Decides for which weaknesses a new topic is not to blame.
//!
//! In a cluster with `min.insync.replicas=1`, every new topic has a weakness. To fail each of them would block all work
//! for a mistake that was made long ago. But if the other topics avoid the cluster's default, so can the new one.

use super::regressions::includes;
use crate::{
    model::Topic,
    plan::{CheckPlan, Layout, Weakness, some_names, weakness_id},
};
use collections::SortedSet;
use metadata::config::topic_keys::{MIN_INSYNC_REPLICAS, UNCLEAN_LEADER_ELECTION_ENABLE};
use protocol::topic_name::is_internal;

/// Returns the new topics that have a weakness only from their cluster, provided that a topic of the baseline has it too.
pub(super) fn excused(weakness: &Weakness, old: &CheckPlan, new: &CheckPlan) -> SortedSet<String> {
    let old_topics = &old.layout.deployment.topics;
    let mut own = Vec::from_iter(old_topics.iter().filter(|topic| !is_internal(&topic.name) && !topic.is_of_connect));
    // A topic with one replica cannot ask for two copies, so it does not show that the others would not.
    let is_replicated = |topic: &&Topic| topic.replicas.as_ref().is_none_or(|count| count.value > 1);
    if weakness.id == weakness_id::ONE_COPY && own.iter().any(is_replicated) {
        own.retain(is_replicated);
    }
    let is_own = |name: &String| own.iter().any(|topic| topic.name == *name);
    let is_shared = old.weaknesses.iter().any(|known| includes(known, weakness) && known.topics.iter().any(is_own));
    // A topic with one replica is as weak with either value, and so does not show which one the baseline has.
    let is_new_default =
        weakness.id == weakness_id::UNCLEAN_ELECTION && old.layout.unclean_setting(&Topic::default()).is_none();
    if !is_shared || is_new_default {
        return SortedSet::new();
    }

    let is_new =
        |topic: &&Topic| !is_internal(&topic.name) && old_topics.iter().all(|earlier| earlier.name != topic.name);
    let weak = new.layout.deployment.topics.iter().filter(|topic| weakness.topics.contains(&topic.name));
    weak.filter(is_new).filter(|topic| inherits(topic, weakness, &new.layout)).map(|topic| topic.name.clone()).collect()
}

/// Returns whether none of a topic's own settings has a part in a weakness.
fn inherits(topic: &Topic, weakness: &Weakness, layout: &Layout) -> bool {
    let brokers = layout.deployment.brokers().count();
    // On a single broker, one replica is no choice.
    let has_own_replicas =
        topic.replicas.as_ref().is_some_and(|count| !(brokers.min(3)..=brokers).contains(&(count.value as usize)));
    let has_own_minimum = topic.config.contains_key(MIN_INSYNC_REPLICAS.name());
    match weakness.id {
        weakness_id::EPHEMERAL_STORAGE => true,
        weakness_id::ONE_COPY => !has_own_minimum,
        weakness_id::UNCLEAN_ELECTION => !topic.config.contains_key(UNCLEAN_LEADER_ELECTION_ENABLE.name()),
        weakness_id::ONE_REPLICA => !has_own_replicas,
        weakness_id::NO_SPARE_REPLICA | weakness_id::REPLICAS_IN_ONE_ZONE => !has_own_replicas && !has_own_minimum,
        // Nobody wants a topic that cannot be written.
        _ => false,
    }
}

/// Returns all new topics that are excused for a weakness.
pub(super) fn all_excused(old: &CheckPlan, new: &CheckPlan) -> SortedSet<String> {
    new.weaknesses.iter().flat_map(|weakness| excused(weakness, old, new)).collect()
}

/// Returns each weakness for which some new topics are excused, with a sentence that names them.
pub(super) fn inherited(old: &CheckPlan, new: &CheckPlan) -> Vec<Weakness> {
    let mut found = Vec::new();
    for weakness in &new.weaknesses {
        let topics = excused(weakness, old, new);
        if !topics.is_empty() {
            let what = format!("{}, like the baseline's topics: {}", some_names(&topics), weakness.what);
            found.push(Weakness { what, topics, ..weakness.clone() });
        }
    }
    found
}
