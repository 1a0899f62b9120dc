//! Pure. Turns the broken promises of the runs into weaknesses, and chooses the runs in which to look for their cures.
//!
//! One setting breaks the promises of many failures. So the failures that do the same harm to the same topics and
//! applications are one weakness, and those that only confirm a static weakness are its evidence.

use crate::{
    key_value::KeyValue,
    model::Basis,
    plan::{CheckPlan, Weakness, weakness_id},
    runs::CheckedFailure,
    standard::{Failure, FailureScope, Promise, StandardFailure, catalog::OFFSETS_INCIDENT},
};
use batch::advice::AdviceCase;
use client::Acks;
use collections::{SortedMap, SortedSet};
use history::outcomes::OutcomeName;
use knowledge::advice::{ConfigChange, Trial, confirmed};
use protocol::topic_name::OFFSETS_TOPIC;
use std::cmp::Reverse;

/// What the rows of a [`Shortfall`] have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ShortfallKey {
    outcome: OutcomeName,
    /// The topics and applications, unless those are all.
    label: String,
    /// The index of the static weakness that predicts the outcome.
    cause: Option<usize>,
    /// The incident, if the outcome is an outage. Its own timeout decides that.
    incident: Option<&'static str>,
}

/// Rows that break the same promise.
struct Shortfall {
    key: ShortfallKey,
    /// Their indices, of which there is at least one.
    rows: Vec<usize>,
}

fn shortfalls(plan: &CheckPlan, rows: &[CheckedFailure]) -> Vec<Shortfall> {
    let mut groups: SortedMap<ShortfallKey, Vec<usize>> = SortedMap::new();
    for (index, row) in rows.iter().enumerate() {
        let failure = &row.failure;
        // The others follow from these, as skipped records do from lost ones, and failed sends from an outage.
        let broken = row.broken_promises(plan.outage_max);
        let harm = broken.iter().copied().find(|outcome| outcome.is_harm());
        let disruption =
            broken.iter().copied().filter(|outcome| !outcome.is_harm()).min_by_key(|outcome| !outcome.is_time());

        for outcome in harm.into_iter().chain(disruption) {
            let key = ShortfallKey {
                outcome,
                label: plan.label(&failure.scope),
                cause: plan.weaknesses.iter().position(|weakness| predicts(weakness, failure, outcome)),
                incident: (failure.incident.is_some() && outcome.is_time()).then_some(failure.name),
            };
            groups.entry(key).or_default().push(index);
        }
    }
    groups.into_iter().map(|(key, rows)| Shortfall { key, rows }).collect()
}

/// Returns whether a static weakness suffices for a failure to have this outcome.
fn predicts(weakness: &Weakness, failure: &StandardFailure, outcome: OutcomeName) -> bool {
    let is = |standard: Failure| failure.name == standard.name();
    let is_standard = failure.incident.is_none();
    let is_outage = matches!(outcome, OutcomeName::WriteOutage | OutcomeName::ReadOutage);
    let is_loss = matches!(outcome, OutcomeName::Lost | OutcomeName::Offline);
    let has_topic = !weakness.topics.is_disjoint(&failure.scope.topics);
    match weakness.id {
        weakness_id::ONE_REPLICA | weakness_id::NO_SPARE_REPLICA if weakness.topics.contains(OFFSETS_TOPIC) => {
            let stops_group = matches!(outcome, OutcomeName::ReadOutage | OutcomeName::Skipped);
            stops_group && (is_standard || failure.name == OFFSETS_INCIDENT)
        }
        weakness_id::ONE_REPLICA => {
            has_topic && is_standard && (is_outage || is_loss || outcome == OutcomeName::Failed)
        }
        weakness_id::NO_SPARE_REPLICA => has_topic && outcome == OutcomeName::WriteOutage,
        weakness_id::QUORUM => is_outage && is_standard,
        weakness_id::REPLICAS_IN_ONE_ZONE => has_topic && is_outage && is(Failure::ZoneOutage),
        weakness_id::UNCLEAN_ELECTION => {
            has_topic && is_loss && (is(Failure::LagThenCrash) || is(Failure::LagThenLostDisk))
        }
        weakness_id::ONE_COPY => has_topic && is_loss && is(Failure::LagThenLostDisk),
        _ => false,
    }
}

/// Returns the static weaknesses with what the runs have shown of them, and then those that only runs show. `trials` has
/// the changes that were tried for each row, or is empty.
pub(crate) fn weaknesses(plan: &CheckPlan, rows: &[CheckedFailure], trials: &[Vec<Trial>]) -> Vec<Weakness> {
    let mut weaknesses = plan.weaknesses.clone();
    for shortfall in shortfalls(plan, rows) {
        let failure = &rows[shortfall.rows[0]].failure;
        let evidence = shortfall.evidence(rows);
        if let Some(index) = shortfall.key.cause {
            weaknesses[index].what += &format!(" {evidence}");
            continue;
        }

        let mut sentences = vec![evidence];
        for setting in shortfall.settings(rows) {
            sentences.push(format!("You have {}.", with_place(plan, &setting, &failure.scope)));
        }
        let cure = shortfall.best_change(trials).map(|change| describe_change(plan, change, &failure.scope));
        weaknesses.push(Weakness {
            id: failure.name,
            what: sentences.join(" "),
            cure: cure.unwrap_or_default(),
            topics: failure.scope.topics.clone(),
        });
    }
    weaknesses
}

/// Returns the outcomes that most need an explanation and advice, each with the index of its row: the clearest case of
/// each weakness, or without one the longest write outage that a single failure causes.
pub(crate) fn main_costs(plan: &CheckPlan, rows: &[CheckedFailure]) -> Vec<(usize, OutcomeName)> {
    let mut shortfalls = shortfalls(plan, rows);
    if shortfalls.is_empty() && plan.weaknesses.is_empty() {
        let single = rows.iter().enumerate().filter(|(_, row)| row.failure.promise == Promise::Service);
        // In whole seconds, so that chance does not choose between outages that the same timeout ends.
        let longest = single.max_by_key(|(_, row)| row.worst().write_outage_ms.map(|millis| millis / 1_000));
        return longest.map(|(index, _)| (index, OutcomeName::WriteOutage)).into_iter().collect();
    }

    let mut causes = SortedSet::new();
    shortfalls.retain(|shortfall| shortfall.key.cause.is_none_or(|cause| causes.insert(cause)));
    shortfalls.iter().map(|shortfall| (shortfall.clearest_row(rows), shortfall.key.outcome)).collect()
}

/// Returns a case for each row, with only the changes that may reduce one of the [`main_costs`].
pub(crate) fn advice_cases(plan: &CheckPlan, rows: &[CheckedFailure]) -> Vec<AdviceCase> {
    let costs = main_costs(plan, rows);
    let mut cases = Vec::new();
    for (index, row) in rows.iter().enumerate() {
        let mut goals = row.goals();
        goals.retain(|(outcome, _)| costs.contains(&(index, *outcome)));
        cases.push(row.advice_case_for(goals));
    }
    cases
}

impl Shortfall {
    /// Returns the row with the worst value, which a second seed is most likely to repeat.
    fn clearest_row(&self, rows: &[CheckedFailure]) -> usize {
        let value = |index: &usize| Reverse(rows[*index].worst().get(self.key.outcome));
        self.rows.iter().copied().min_by_key(value).expect("a shortfall has a row")
    }

    /// Says in one sentence what has happened in which failures.
    fn evidence(&self, rows: &[CheckedFailure]) -> String {
        let outcome = self.key.outcome;
        let mut values = Vec::new();
        let mut unending = Vec::new();
        for row in self.rows.iter().map(|index| &rows[*index]) {
            if outcome.is_time() && row.lasts_until_fault_ends(outcome) {
                unending.push(row.failure.name);
            } else {
                values.push((row.failure.name, row.worst().get(outcome).unwrap_or_default()));
            }
        }
        unending.dedup();
        values.retain(|(name, _)| !unending.contains(name));
        let mut amounts = worst_amounts(outcome, &values);
        if !unending.is_empty() {
            amounts.push(format!("throughout {}", unending.join(", ")));
        }

        let whose = if self.key.label.is_empty() { String::new() } else { format!(" for {}", self.key.label) };
        format!("{}{whose}: {}.", harm(outcome), amounts.join(", "))
    }

    /// Returns the settings that are known to allow the outcome.
    fn settings(&self, rows: &[CheckedFailure]) -> SortedSet<KeyValue> {
        let mut settings = SortedSet::new();
        for failure in self.rows.iter().map(|index| &rows[*index].failure) {
            match &failure.incident {
                Some(incident) => {
                    settings.insert(incident.setting.clone());
                }
                None if self.key.outcome == OutcomeName::Lost => settings.extend(weak_acks(failure)),
                None => {}
            }
        }
        settings
    }

    /// Returns the change that has improved the outcome in the most rows.
    fn best_change<'a>(&self, trials: &'a [Vec<Trial>]) -> Option<&'a ConfigChange> {
        let advised = self.rows.iter().filter_map(|index| trials.get(*index)).flat_map(|of_row| confirmed(of_row));
        let helps = |trial: &&Trial| trial.gains.iter().any(|gain| gain.outcome == self.key.outcome);
        let helpful: Vec<&ConfigChange> = advised.filter(helps).map(|trial| &trial.change).collect();
        helpful.iter().copied().min_by_key(|change| Reverse(helpful.iter().filter(|other| *other == change).count()))
    }
}

/// Words the worst value of an outcome in each failure, as in `25 in power-loss`. The values of a failure are adjacent.
pub(crate) fn worst_amounts(outcome: OutcomeName, values: &[(&str, u64)]) -> Vec<String> {
    let of_failures = values.chunk_by(|(one, _), (other, _)| one == other);
    let worst = of_failures.filter_map(|of_failure| of_failure.iter().max());
    worst.map(|(name, value)| format!("{} in {name}", outcome.format(*value))).collect()
}

/// Returns the producer's setting if it does not wait for the followers.
fn weak_acks(failure: &StandardFailure) -> Option<KeyValue> {
    let scenario = failure.scenario.as_ref().ok()?;
    if scenario.workloads[0].options(scenario.cluster.defaults).producer().acks == Acks::All {
        return None;
    }
    let acks = scenario.client_settings("producer.acks").into_iter().next()?;
    Some(KeyValue::new(&acks.name, acks.written_value()))
}

/// Says what happens if an outcome breaks a promise, as the start of a sentence.
pub(crate) fn harm(outcome: OutcomeName) -> String {
    match outcome {
        OutcomeName::Lost => "Acknowledged records are lost".into(),
        OutcomeName::Acknowledged => "Too few records are acknowledged".into(),
        OutcomeName::Failed => "Sends fail".into(),
        OutcomeName::WriteOutage => "Writes stop".into(),
        OutcomeName::ReadOutage => "Reads stop".into(),
        OutcomeName::Offline => "Partitions stay offline".into(),
        OutcomeName::Torn => "Transactions are torn".into(),
        OutcomeName::AbortedReads => "Aborted records are read".into(),
        OutcomeName::Rebalances => "The group keeps rebalancing".into(),
        OutcomeName::RebalanceTime => "A rebalance takes long".into(),
        OutcomeName::Moved => "Partitions move between consumers".into(),
        OutcomeName::Unowned => "Partitions have no consumer".into(),
        OutcomeName::Imbalance => "The consumers' shares are uneven".into(),
        other => format!("Records are {}", other.key().replace('_', " ")),
    }
}

fn describe_change(plan: &CheckPlan, change: &ConfigChange, scope: &FailureScope) -> String {
    let settings = Vec::from_iter(KeyValue::all_of(change).map(|setting| with_place(plan, &setting, scope)));
    format!("This helped: {}.", settings.join(", "))
}

/// Names a setting, and the line at which the input sets its key, if there is one.
fn with_place(plan: &CheckPlan, setting: &KeyValue, scope: &FailureScope) -> String {
    let words = setting.in_kafka_terms();
    match plan.setting(&setting.key, scope) {
        Some(own) if own.basis == Basis::Stated && own.origin.line.is_some() => format!("{words} at {}", own.origin),
        _ => words,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn static_weakness_explains_only_its_own_failures_and_topics() {
        let weakness =
            Weakness { id: "one-copy", what: String::new(), cure: String::new(), topics: ["logs".to_owned()].into() };
        let explains = |kind: Failure, topic: &str| {
            let failure = StandardFailure {
                name: kind.name(),
                scenario: Err(String::new()),
                incident: None,
                promise: kind.promise(),
                scope: FailureScope { topics: [topic.to_owned()].into(), ..FailureScope::default() },
            };
            predicts(&weakness, &failure, OutcomeName::Lost)
        };
        assert!(explains(Failure::LagThenLostDisk, "logs"));
        assert!(!explains(Failure::LagThenLostDisk, "orders"));
        assert!(!explains(Failure::IsolatedLeader, "logs"));
    }

    #[test]
    fn failure_is_named_once_with_its_worst_value() {
        let values = [("power-loss", 31), ("power-loss", 25), ("lost-disk", 5)];
        assert_eq!(worst_amounts(OutcomeName::Lost, &values), ["31 in power-loss", "5 in lost-disk"]);
    }
}
