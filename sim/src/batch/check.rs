//! Runs the standard failures and the known incidents with a user's configuration, to find what each costs, and which
//! changes help most.

use super::{
    BatchError,
    advice::{self, AdviceCase},
    folder,
    runner::{self, ScenarioRunner},
};
use crate::{
    built_in, loading,
    run::{FailureKind, Finding, RunOutcome},
    search::driver::{self, JobProgress},
};
use collections::SortedMap;
use history::outcomes::{OutcomeName, Outcomes};
use runtime::task::block_on_real;
use scenario::{
    Bounds, Scenario,
    advice::{ConfigChange, Goal, Trial, candidates},
    standard::{self, StandardFailure},
};
use std::path::{Path, PathBuf};

/// The start of the names of the built-in scenarios that are incidents.
const INCIDENTS: &str = "incidents/";
/// A shorter outage, in milliseconds, needs no advice.
const OUTAGE_GOAL_MS: u64 = 1_000;

/// A standard failure or an incident, and its runs.
pub struct CheckedFailure {
    /// The failure.
    pub failure: StandardFailure,
    /// The runs, each with its seed. There are none if the failure does not apply.
    pub runs: Vec<(u64, RunOutcome)>,
}

/// Returns the standard failures, and then the incidents that apply to the properties of `base`. An incident with the
/// name of a standard failure would only repeat it.
pub fn failures(base: &Scenario) -> Vec<StandardFailure> {
    let standard = standard::failures(base);
    let incident = |(name, text): &(&'static str, &str)| {
        let name = name.strip_prefix(INCIDENTS).filter(|name| standard.iter().all(|failure| failure.name != *name))?;
        let file = loading::load_text(name, text).expect("a built-in scenario is valid");
        let (scenario, incident) = standard::apply_incident(&file, base)?;
        let checked = scenario.check().and_then(|()| loading::check(&scenario));
        let scenario = checked.map(|()| scenario).map_err(|_| "properties that its clients or nodes reject".to_owned());
        Some(StandardFailure { name, scenario, incident: Some(incident) })
    };
    standard.iter().cloned().chain(built_in::scenarios().iter().filter_map(incident)).collect()
}

/// Runs each failure that applies with each seed. Calls `on_progress` after each run, and `on_ready` with each failure,
/// in order, as soon as it has run.
///
/// # Errors
/// A process cannot be started, or a temporary file cannot be written.
pub async fn run(
    mut failures: Vec<StandardFailure>,
    seeds: &[u64],
    parallel: usize,
    on_progress: &dyn Fn(&JobProgress),
    on_ready: &dyn Fn(&CheckedFailure),
) -> Result<Vec<CheckedFailure>, BatchError> {
    for scenario in failures.iter_mut().flat_map(|failure| &mut failure.scenario) {
        scenario.seeds = seeds.into();
    }
    let runs_of = |failure: &StandardFailure| failure.scenario.iter().flat_map(runner::for_each_seed).collect();
    let groups: Vec<_> = failures.iter().map(runs_of).collect();
    let mut rows = Vec::new();
    let mut add = |outcomes: Vec<RunOutcome>| {
        let runs = seeds.iter().copied().zip(outcomes).collect();
        let mut row = CheckedFailure { failure: failures[rows.len()].clone(), runs };
        let lacks_step = |run: &RunOutcome| {
            run.failure.as_ref().is_some_and(|it| it.kind == FailureKind::Scenario)
                && driver::process_failure(run).is_none()
        };
        if row.failure.incident.is_some() && row.runs.iter().any(|(_, run)| lacks_step(run)) {
            row.failure.scenario = Err("properties that keep a step from happening".into());
            row.runs = Vec::new();
        }
        on_ready(&row);
        rows.push(row);
    };
    ScenarioRunner { parallel, mutant: None }.run_groups(&groups, on_progress, &mut add).await?;
    Ok(rows)
}

/// Returns the cases in which each standard failure runs with those of `changes` that are not among its `trials`. A
/// change that helps in one failure may have its price in another.
pub fn cross_checks(rows: &[CheckedFailure], trials: &[Vec<Trial>], changes: &[ConfigChange]) -> Vec<AdviceCase> {
    let case = |(row, trials): (&CheckedFailure, &Vec<Trial>)| {
        let is_due = |change: &&ConfigChange| {
            row.failure.incident.is_none() && row.is_complete() && trials.iter().all(|trial| trial.change != **change)
        };
        AdviceCase { changes: changes.iter().filter(is_due).cloned().collect(), ..row.advice_case() }
    };
    rows.iter().zip(trials).map(case).collect()
}

impl CheckedFailure {
    /// Returns the worst value of each outcome.
    pub fn worst(&self) -> Outcomes {
        super::worst(self.runs.iter().map(|(_, outcome)| outcome.outcomes))
    }

    /// Returns the first run whose outcomes mean nothing, because gregor has a bug or a step did not happen.
    pub fn failed_run(&self) -> Option<&(u64, RunOutcome)> {
        self.runs.iter().find(|(_, outcome)| !advice::is_complete(outcome))
    }

    /// Returns whether the failure has run, and its outcomes are what it costs.
    pub fn is_complete(&self) -> bool {
        !self.runs.is_empty() && self.failed_run().is_none()
    }

    /// Returns the outcomes that need advice: those that an incident has missed, or else each harm, outage and failed
    /// send.
    pub fn goals(&self) -> Vec<Goal> {
        if self.failure.incident.is_some() {
            let missed: SortedMap<_, _> = self.runs.iter().flat_map(|(_, run)| advice::missed_goals(run)).collect();
            return missed.into_iter().collect();
        }
        let goal = |name: OutcomeName| {
            let max = match name {
                OutcomeName::WriteOutage | OutcomeName::ReadOutage => OUTAGE_GOAL_MS,
                _ if name.is_harm() || name == OutcomeName::Failed => 0,
                _ => return None,
            };
            (self.worst().get(name)? > max).then_some((name, Bounds { min: None, max: Some(max) }))
        };
        OutcomeName::ALL.into_iter().filter_map(goal).collect()
    }

    /// Returns the changes that may reduce the cost. There are none unless the failure [`Self::is_complete`].
    pub fn advice_case(&self) -> AdviceCase {
        let scenario = self.failure.scenario.clone().unwrap_or_default();
        let goals = self.goals();
        let before = self.worst();
        let mut changes = Vec::new();
        if self.is_complete() && !goals.is_empty() {
            changes = candidates(&scenario, &goals, &before, !self.lasts_until_fault_ends(OutcomeName::WriteOutage));
            if let Some(incident) = &self.failure.incident {
                changes.retain(|change| !incident.is_undone_by(change) && *change != incident.cure);
                changes.extend(incident.cure.applied_to(&scenario).map(|_| incident.cure.clone()));
            }
        }
        let omitted_steps = self.runs.iter().map(|(_, run)| run.omitted_steps.len()).sum();
        AdviceCase { scenario, goals, before, omitted_steps, changes, other_seeds: Vec::new() }
    }

    /// Returns the file for the scenario of the [`Self::failed_run`].
    pub fn failed_path(&self) -> PathBuf {
        Path::new(folder::RUNS).join(format!("check-{}.toml", self.failure.name))
    }

    /// Writes that file, if a run has failed.
    pub fn keep_failed_scenario(&self) -> Result<(), BatchError> {
        let (Ok(scenario), Some((seed, _))) = (&self.failure.scenario, self.failed_run()) else { return Ok(()) };
        let text = Scenario { seeds: vec![*seed], ..scenario.clone() }.to_toml();
        block_on_real(folder::write(&self.failed_path(), text.as_bytes()))
    }

    /// Returns the findings on an outcome, from the run in which it is worst.
    pub fn findings(&self, name: OutcomeName) -> impl Iterator<Item = &Finding> {
        let worst = self.runs.iter().rev().max_by_key(|(_, outcome)| outcome.outcomes.get(name));
        worst.into_iter().flat_map(|(_, outcome)| &outcome.findings).filter(move |finding| finding.outcome == name)
    }

    /// Returns whether an outage ends only with the fault, which in a standard failure outlasts every timeout.
    pub fn lasts_until_fault_ends(&self, outage: OutcomeName) -> bool {
        let (Ok(scenario), None) = (&self.failure.scenario, &self.failure.incident) else { return false };
        self.findings(outage)
            .any(|found| standard::lasts_until_fault_ends(scenario, found.from_seconds, found.at_seconds))
    }

    /// Returns the time from the start of the first fault to the end of the last, if the steps state it.
    pub fn fault_seconds(&self) -> Option<u64> {
        let steps = &self.failure.scenario.as_ref().ok()?.timeline;
        let end = steps.iter().filter_map(|step| Some(step.at?.0 + step.duration?.0)).max()?;
        Some((end - steps.iter().filter_map(|step| step.at).min()?.0).as_secs())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use scenario::{
        Defaults,
        standard::{ClusterShape, ConfigPaths, StatedShape},
    };

    #[test]
    fn incident_applies_with_its_setting_and_gets_brokers_for_the_replicas() {
        let shape = ClusterShape::infer(&[], StatedShape::default()).unwrap();
        let mut base = Scenario::parse(&shape.base_text(Defaults::Kafka, ConfigPaths::default())).unwrap();
        let cure = |base: &Scenario| {
            let found = failures(base).into_iter().find(|failure| failure.name == "offsets-one-replica");
            found.map(|failure| failure.incident.unwrap().cure.to_string())
        };
        assert_eq!(cure(&base), None);
        base.cluster.properties.set("default.replication.factor", 3);
        assert!(failures(&base).iter().any(|failure| failure.name == "partitions-added"), "it has one broker");
        base.cluster.properties.set("offsets.topic.replication.factor", 1);
        assert_eq!(cure(&base).as_deref(), Some("server.offsets.topic.replication.factor=3"));
    }
}
