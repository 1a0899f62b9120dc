//! Pure. Decides which costs of a cure are its price, and so do not fail it.
//!
//! A producer with `acks=all` waits for an isolated leader, and one with `acks=1` does not. Every sound cluster has that
//! cost. But the same change may also raise a timeout, and a cure must not excuse that. So a failure that gets worse runs
//! once more, with the new replicas and acknowledgements, and all else as in the baseline. What that *control run*
//! costs too is the price. If the change has nothing else, it is the same run, and is not repeated.

use super::differences::{self, CheckedSide, Difference};
use crate::{runs::CheckedFailure, standard::StandardFailure};
use history::outcomes::{OutcomeName, Outcomes};
use metadata::config::broker_keys;
use scenario::{PropertyMap, Scenario};
use sim::loading;

/// The properties of servers and topics that decide which copies a record has, besides the replication factors.
const REPLICATION_KEYS: [&str; 4] = [
    broker_keys::BROKER_RACK.name(),
    broker_keys::MIN_INSYNC_REPLICAS.name(),
    broker_keys::TRANSACTION_STATE_LOG_MIN_ISR.name(),
    broker_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name(),
];

/// Gives the properties their `earlier` values, except those whose name `is_kept`.
fn restore(properties: &mut PropertyMap, earlier: &PropertyMap, is_kept: &dyn Fn(&str) -> bool) {
    properties.retain(|name, _| is_kept(name));
    for (name, value) in earlier.iter().filter(|(name, _)| !is_kept(name)) {
        properties.set(name, value);
    }
}

/// Returns the control run for a difference, unless that can never be a price.
pub(super) fn control(old: &CheckedSide<'_>, new: &CheckedSide<'_>, found: &Difference) -> Option<StandardFailure> {
    let outcome = found.outcome;
    // Records that arrive twice or late still arrive.
    let is_loss = outcome.is_harm() && !matches!(outcome, OutcomeName::Duplicated | OutcomeName::Reordered);
    let is_too_long = outcome.is_time() && new.broken_promises(found.row).contains(&outcome);
    if is_loss || is_too_long {
        return None;
    }

    let failure = &new.rows[found.row].failure;
    let earlier = old.rows[found.old_row?].failure.scenario.as_ref().ok()?;
    let scenario = with_only_replication(failure.scenario.as_ref().ok()?, earlier)?;
    Some(StandardFailure { scenario: Ok(scenario), ..failure.clone() })
}

/// Returns a scenario in which only the nodes, the replication and `acks` have their new values. There is none if a
/// client has another library than before, or if the result is invalid.
fn with_only_replication(new: &Scenario, old: &Scenario) -> Option<Scenario> {
    let is_of_replication = |name: &str| name.ends_with(".replication.factor") || REPLICATION_KEYS.contains(&name);
    let mut scenario = new.clone();
    restore(&mut scenario.cluster.properties, &old.cluster.properties, &is_of_replication);
    for (id, properties) in &mut scenario.cluster.node_properties {
        let earlier = old.cluster.node_properties.get(id).cloned().unwrap_or_default();
        restore(properties, &earlier, &is_of_replication);
    }
    for (topic, earlier) in scenario.topics.iter_mut().zip(&old.topics) {
        restore(&mut topic.properties, &earlier.properties, &is_of_replication);
    }

    for (workload, earlier) in scenario.workloads.iter_mut().zip(&old.workloads) {
        let library = workload.library();
        if library != earlier.library() {
            return None;
        }
        let is_acks = |name: &str| library.setting_of(name) == Some("acks");
        restore(&mut workload.settings_mut()?.properties, &earlier.settings().properties, &is_acks);
    }

    scenario.remove_ignored_properties();
    let is_valid = scenario.check().is_ok() && loading::check(&scenario).is_ok();
    is_valid.then_some(scenario)
}

/// Returns whether the runs of a [`control`] have the cost of a difference too.
pub(super) fn is_price(new: &CheckedSide<'_>, found: &Difference, control: &CheckedFailure) -> bool {
    if !control.is_complete() {
        return false;
    }

    let exceeds = |run: &&Outcomes| {
        control.runs.iter().all(|(_, allowed)| differences::is_worse(found.outcome, &allowed.outcomes, run))
    };
    let runs = new.outcomes(found.row);
    let excesses = runs.iter().filter(exceeds).count();
    // A time varies with the seed, while one duplicate proves that a guarantee is gone.
    if found.outcome.is_time() { 2 * excesses < runs.len() } else { excesses == 0 }
}
