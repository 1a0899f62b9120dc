//! Pure. Compares the runs of a deployment with those of its baseline.
//!
//! A change can move a topic into another class, so rows are matched by the topics and applications that they stand for.
//! Any change also shifts the timing of a run. A difference therefore counts only once further seeds have confirmed it.

use super::{new_topics, pairing::ClientPair};
use crate::{
    model::{ClientRole, Deployment},
    plan::CheckPlan,
    rehearsal::CRASH_DURING_MOVE,
    runs::CheckedFailure,
    standard::{Failure, FailureScope, StandardFailure},
};
use collections::{SortedMap, SortedSet};
use history::outcomes::{OutcomeName, Outcomes};
use scenario::Scenario;

/// A time is worse if it grows by more than this part of it, and by more than [`TIME_NOISE_MS`].
const TIME_NOISE_DIVISOR: u64 = 5;
const TIME_NOISE_MS: u64 = 1_000;

/// A deployment and its runs.
pub(super) struct CheckedSide<'a> {
    /// The deployment.
    pub plan: &'a CheckPlan,
    /// The failures, with the seeds that the user has asked for.
    pub rows: Vec<CheckedFailure>,
    /// Some of them with further seeds, by their index in `rows`.
    pub repeats: SortedMap<usize, CheckedFailure>,
}

impl CheckedSide<'_> {
    /// Returns the rows, and then their repeats.
    pub fn all_rows(&self) -> impl Iterator<Item = &CheckedFailure> {
        self.rows.iter().chain(self.repeats.values())
    }

    /// Returns the outcomes of a row with each seed.
    pub fn outcomes(&self, row: usize) -> Vec<Outcomes> {
        let repeated = self.repeats.get(&row).into_iter().flat_map(|repeat| &repeat.runs);
        self.rows[row].runs.iter().chain(repeated).map(|(_, run)| run.outcomes).collect()
    }

    /// Returns the rows of a failure that stand for a topic and an application. `None` matches any.
    fn rows_for(&self, name: &str, topic: Option<&String>, client: Option<&String>) -> Vec<usize> {
        let matches = |failure: &StandardFailure| {
            failure.name == name
                && topic.is_none_or(|topic| failure.scope.topics.contains(topic))
                && client.is_none_or(|client| failure.scope.clients.contains(client))
        };
        (0..self.rows.len()).filter(|row| matches(&self.rows[*row].failure)).collect()
    }

    /// Returns the outcomes of a row that are weaknesses.
    pub fn broken_promises(&self, row: usize) -> Vec<OutcomeName> {
        self.rows[row].broken_promises(self.plan.outage_max)
    }

    /// Returns whether some failure breaks its promise on this outcome for all of a scope.
    pub fn has_weakness(&self, outcome: OutcomeName, scope: &FailureScope) -> bool {
        (0..self.rows.len()).any(|row| {
            let own = &self.rows[row].failure.scope;
            scope.topics.is_subset(&own.topics)
                && scope.clients.is_subset(&own.clients)
                && self.broken_promises(row).contains(&outcome)
        })
    }

    /// Returns whether a row loses records only because its producer does not wait for the followers.
    pub fn loses_by_acks(&self, row: usize) -> bool {
        self.rows[row].failure.name == Failure::IsolatedLeader.name()
            && self.broken_promises(row).contains(&OutcomeName::Lost)
    }

    /// Returns the row that breaks the fewest promises.
    fn best_of(&self, rows: Vec<usize>) -> Option<usize> {
        rows.into_iter().min_by_key(|row| (!self.rows[*row].is_complete(), self.broken_promises(*row).len()))
    }

    /// Returns the complete row that breaks the most.
    fn worst_of(&self, rows: Vec<usize>) -> Option<usize> {
        rows.into_iter().max_by_key(|row| (self.rows[*row].is_complete(), self.broken_promises(*row).len()))
    }

    fn whole_scope(&self) -> FailureScope {
        let mut scope = FailureScope::default();
        for subject in &self.plan.subjects {
            scope.include(&subject.scope);
        }
        scope
    }
}

/// An outcome of a failure that is worse than in the baseline with some seed.
pub(super) struct Difference {
    /// The index of the failure in the new side.
    pub row: usize,
    /// Its index in the baseline, unless it does not happen there.
    pub old_row: Option<usize>,
    /// The topics and applications for which these two rows are compared.
    pub scope: FailureScope,
    /// The outcome.
    pub outcome: OutcomeName,
    /// Its value in the baseline, with the first seed that shows the difference.
    pub before: Option<u64>,
    /// Its new value with that seed.
    pub after: u64,
    /// How many seeds show the difference.
    pub worse_seeds: usize,
    /// How many have run.
    pub seeds: usize,
    /// Whether that is too many for chance.
    pub is_confirmed: bool,
}

/// What a row is compared with.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Counterpart {
    row: Option<usize>,
    /// Whether the baseline lacks the topic, the application or the rehearsal. Only a broken promise counts then, and
    /// only if that row keeps it.
    is_stand_in: bool,
}

/// Returns whether an outcome is compared in the standard failures. The latencies and the lag only repeat the outages.
pub(super) fn is_compared(name: OutcomeName) -> bool {
    name.is_harm() || matches!(name, OutcomeName::Failed | OutcomeName::WriteOutage | OutcomeName::ReadOutage)
}

/// Returns the outcomes in which `new` is worse than `old`, in the order of its rows.
pub(super) fn between(old: &CheckedSide<'_>, new: &CheckedSide<'_>) -> Vec<Difference> {
    let old_scope = old.whole_scope();
    let new_scope = new.whole_scope();
    let pairs = ClientPair::between(&old.plan.layout.deployment, &new.plan.layout.deployment);
    // If a side has only the example topic or the default clients, those stand for all of the other side.
    let shares_topics = !old_scope.topics.is_disjoint(&new_scope.topics);
    let shares_clients = !pairs.is_empty();
    let excused = new_topics::all_excused(old.plan, new.plan);
    let new_producers = new_producers(&new.plan.layout.deployment, &pairs);

    let mut found = Vec::new();
    for (row, checked) in new.rows.iter().enumerate().filter(|(_, checked)| checked.is_complete()) {
        let mut scopes: SortedMap<Counterpart, FailureScope> = SortedMap::new();
        for (client, old_client) in with_old_names(&checked.failure.scope.clients, &pairs) {
            for topic in &checked.failure.scope.topics {
                let old_topic = old_scope.topics.get(topic);
                let is_added_client = shares_clients && old_client.is_none();
                let is_added_topic = shares_topics && old_topic.is_none();
                // The standard failures would only show the weakness again for which the topic is not to blame.
                if is_added_topic && !is_added_client && excused.contains(topic) && checked.failure.incident.is_none() {
                    continue;
                }
                let candidates = old.rows_for(baseline_name(&checked.failure), old_topic, old_client.as_ref());
                let starts_to_write = is_added_client || (shares_clients && new_producers.contains(client));
                let counterpart = if starts_to_write && new.loses_by_acks(row) {
                    // That other applications have the same setting is no excuse: the weakness spreads.
                    Counterpart { row: None, is_stand_in: true }
                } else if is_added_client || is_rehearsal(&checked.failure) {
                    Counterpart { row: old.best_of(candidates), is_stand_in: true }
                } else if is_added_topic {
                    Counterpart { row: old.worst_of(candidates), is_stand_in: true }
                } else {
                    // A topic whose partitions differ has several rows.
                    let siblings = new.rows_for(checked.failure.name, Some(topic), Some(client));
                    let position = siblings.partition_point(|other| *other < row);
                    Counterpart { row: candidates.get(position).or(candidates.last()).copied(), is_stand_in: false }
                };

                let scope = scopes.entry(counterpart).or_default();
                scope.topics.insert(topic.clone());
                scope.clients.insert(client.clone());
            }
        }
        for (counterpart, scope) in scopes {
            for outcome in compared_outcomes(old, new, row, counterpart) {
                found.extend(difference(old, new, (counterpart.row, row), outcome, &scope));
            }
        }
    }
    found
}

/// Returns the applications that have a producer and had none. A baseline's run of a consumer has another's producer.
fn new_producers(new: &Deployment, pairs: &[ClientPair<'_>]) -> SortedSet<String> {
    let producers = new.clients.iter().filter(|client| client.role == ClientRole::Producer);
    let unpaired = producers.filter(|client| pairs.iter().all(|pair| pair.new != *client));
    unpaired.map(|client| client.name.to_string()).collect()
}

/// Returns each client with each name that it has in the baseline, or with none if it is new.
fn with_old_names<'a>(
    clients: &'a SortedSet<String>,
    pairs: &[ClientPair<'_>],
) -> SortedSet<(&'a String, Option<String>)> {
    let mut named = SortedSet::new();
    for client in clients {
        let own = Vec::from_iter(pairs.iter().filter(|pair| pair.new.name.to_string() == *client));
        if own.is_empty() {
            named.insert((client, None));
        }
        for pair in own {
            named.insert((client, Some(pair.old.name.to_string())));
        }
    }
    named
}

/// Returns the name of the failure with which this one is compared.
fn baseline_name(failure: &StandardFailure) -> &'static str {
    if failure.name == CRASH_DURING_MOVE { Failure::BrokerCrash.name() } else { failure.name }
}

/// Returns whether a run is neither a standard failure nor a known incident.
pub(super) fn is_rehearsal(failure: &StandardFailure) -> bool {
    failure.incident.is_none() && Failure::ALL.iter().all(|standard| standard.name() != failure.name)
}

fn compared_outcomes(
    old: &CheckedSide<'_>,
    new: &CheckedSide<'_>,
    row: usize,
    counterpart: Counterpart,
) -> SortedSet<OutcomeName> {
    let checked = &new.rows[row];
    let earlier = counterpart.row.map(|row| &old.rows[row]);
    if counterpart.is_stand_in {
        let known = counterpart.row.map(|row| old.broken_promises(row)).unwrap_or_default();
        return new.broken_promises(row).into_iter().filter(|name| !known.contains(name)).collect();
    }
    let Some(incident) = &checked.failure.incident else {
        return match earlier {
            // The baseline is too weak for this failure, as one replica is for a lagging follower.
            Some(earlier) if !earlier.is_complete() => SortedSet::new(),
            None => SortedSet::new(),
            // All else depends on which writes happened to reach the disks.
            Some(_) if checked.failure.name == Failure::Blackout.name() => [OutcomeName::Lost].into(),
            // How long a slow disk holds up the clients depends on their load, which no run has.
            Some(_) if checked.failure.name == Failure::SlowDisk.name() => {
                OutcomeName::ALL.into_iter().filter(|name| is_compared(*name) && !name.is_time()).collect()
            }
            Some(_) => OutcomeName::ALL.into_iter().filter(|name| is_compared(*name)).collect(),
        };
    };

    let mut missed: SortedSet<OutcomeName> = checked.goals().into_iter().map(|(name, _)| name).collect();
    if let Some(earlier) = earlier {
        let assumed = earlier.failure.incident.as_ref().map(|earlier| earlier.assumed.clone()).unwrap_or_default();
        // An incident shortens the times that a side leaves unset, so amounts are comparable only if both leave the same.
        // A harm after a line is removed may be that of the shortened time.
        if !earlier.is_complete() || !incident.assumed.is_subset(&assumed) {
            missed.clear();
        } else if incident.assumed != assumed {
            missed.retain(|name| earlier.goals().iter().all(|(known, _)| known != name));
        }
    } else if let Ok(scenario) = &checked.failure.scenario
        && is_out_of_reach(scenario, old.plan)
    {
        // The baseline may have the setting too.
        missed.clear();
    }
    missed
}

/// Returns whether a deployment is too weak for an incident, whatever its other settings: it has too few brokers, or a
/// producer whose settings rule out the transactions of the incident, as `acks=1` does.
fn is_out_of_reach(incident: &Scenario, plan: &CheckPlan) -> bool {
    let bases = || plan.subjects.iter().map(|subject| &subject.base);
    let lacks_brokers = bases().all(|base| base.cluster.brokers < incident.cluster.brokers);
    let lacks_idempotence = bases().any(|base| base.values_of("producer.enable.idempotence") == ["false"]);
    lacks_brokers || (incident.has_transactions() && lacks_idempotence)
}

fn difference(
    old: &CheckedSide<'_>,
    new: &CheckedSide<'_>,
    (old_row, row): (Option<usize>, usize),
    outcome: OutcomeName,
    scope: &FailureScope,
) -> Option<Difference> {
    let old_row = old_row.filter(|row| old.rows[*row].is_complete());
    let expected = new.rows[row].failure.scenario.as_ref().ok()?.expectation(outcome);
    let is_new_weakness = new.broken_promises(row).contains(&outcome)
        && old_row.is_none_or(|row| !old.broken_promises(row).contains(&outcome));
    let before = old_row.map(|row| old.outcomes(row)).unwrap_or_default();
    let mut after = new.outcomes(row);
    if old_row.is_some() {
        after.truncate(before.len());
    }

    let misses = |outcomes: &Outcomes| outcomes.get(outcome).is_some_and(|value| !expected.contains(value));
    // A value that the baseline reaches with any seed is not the work of the change.
    let shows_it = |seed: &usize| {
        let run = &after[*seed];
        let exceeds =
            |before: &Outcomes| is_worse(outcome, before, run) || (is_new_weakness && misses(run) && !misses(before));
        if before.is_empty() { misses(run) } else { before.iter().all(exceeds) }
    };
    let worse: Vec<usize> = (0..after.len()).filter(shows_it).collect();
    let first = *worse.first()?;

    // A harm that the baseline has in another failure may have spared this one by chance.
    let appears = !outcome.is_time()
        && before.iter().all(|before| before.get(outcome).unwrap_or_default() == 0)
        && old_row.is_none_or(|row| !old.has_weakness(outcome, &old.rows[row].failure.scope));
    let needed = match (appears, is_new_weakness) {
        // One lost record proves that the promise does not hold.
        (true, true) => 1,
        (true, false) => 2,
        (false, _) => after.len() / 2 + 1,
    };
    Some(Difference {
        row,
        old_row,
        scope: scope.clone(),
        outcome,
        before: before.get(first).and_then(|before| before.get(outcome)),
        after: after[first].get(outcome)?,
        worse_seeds: worse.len(),
        seeds: after.len(),
        is_confirmed: worse.len() >= needed,
    })
}

/// Compares an outcome of two runs.
pub(super) fn is_worse(name: OutcomeName, old: &Outcomes, new: &Outcomes) -> bool {
    let is_longer = |before: u64, after: u64| after > before + (before / TIME_NOISE_DIVISOR).max(TIME_NOISE_MS);
    let Some(after) = new.get(name) else { return false };
    let Some(before) = old.get(name) else { return name.is_harm() && after > 0 };
    match name {
        OutcomeName::Acknowledged => 2 * after < before,
        // A consumer waits only for acknowledged records, so an earlier acknowledgement starts its wait earlier.
        OutcomeName::ReadOutage => {
            let head_start =
                old.write_outage_ms.unwrap_or_default().saturating_sub(new.write_outage_ms.unwrap_or_default());
            is_longer(before, after.saturating_sub(head_start))
        }
        _ if name.is_time() => is_longer(before, after),
        // How many records a fault hits depends much on its moment.
        _ => after > 2 * before,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::{deployment_in, plan};

    fn outages(write_ms: u64, read_ms: u64) -> Outcomes {
        Outcomes { write_outage_ms: Some(write_ms), read_outage_ms: Some(read_ms), ..Outcomes::default() }
    }

    #[test]
    fn time_is_worse_beyond_a_fifth_and_a_second() {
        let grows = |before, after| is_worse(OutcomeName::WriteOutage, &outages(before, 0), &outages(after, 0));
        assert!(grows(10_000, 12_001) && grows(100, 1_101));
        assert!(!grows(10_000, 12_000) && !grows(100, 1_100));
    }

    #[test]
    fn read_outage_is_not_worse_when_it_only_starts_earlier() {
        let before = outages(30_000, 25_000);
        assert!(!is_worse(OutcomeName::ReadOutage, &before, &outages(10_000, 45_000)));
        assert!(is_worse(OutcomeName::ReadOutage, &before, &outages(30_000, 45_000)));
    }

    #[test]
    fn incident_with_transactions_is_out_of_reach_of_weak_acks() {
        let with = |line: &str| plan(&deployment_in(&format!("spring.kafka.producer.{line}")));
        let transacts = with("transaction-id-prefix=a").subjects.remove(0).base;
        assert!(is_out_of_reach(&transacts, &with("acks=1")));
        assert!(!is_out_of_reach(&transacts, &with("acks=all")));
    }

    #[test]
    fn harm_is_worse_when_it_appears_or_more_than_doubles() {
        let lost = |lost| Outcomes { lost, ..Outcomes::default() };
        let grows = |before, after| is_worse(OutcomeName::Lost, &lost(before), &lost(Some(after)));
        assert!(grows(Some(0), 1) && grows(None, 1) && grows(Some(10), 21));
        assert!(!grows(Some(0), 0) && !grows(Some(10), 20));
    }
}
