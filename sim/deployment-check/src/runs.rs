//! Runs the standard failures and the known incidents with a user's configuration, to find what each costs, and which
//! changes help most.

use super::{
    BatchError,
    advice::{self, AdviceCase},
    folder,
    runner::{self, CachingRunner},
};
use crate::{
    built_in, loading,
    run::{FailureKind, Finding, RunOutcome},
    search::driver,
};
use collections::SortedMap;
use history::outcomes::{OutcomeName, Outcomes};
use runtime::task::block_on_real;
use scenario::{
    Bounds, ClusterSpec, Scenario, ScenarioFile, TopicSpec, Workload, WorkloadKind,
    advice::{ConfigChange, Goal, Trial, candidates},
    doubt::Doubt,
    standard::{self, Failure, FailureScope, Promise, StandardFailure},
};
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// The start of the names of the built-in scenarios that are incidents.
const INCIDENTS: &str = "incidents/";
/// The incidents whose harm a standard failure shows too, and with the deployment's own nodes and timeouts.
const COVERED_INCIDENTS: [&str; 11] = [
    "blackout",
    "fire-and-forget",
    "isolated-leader",
    "no-spare-replica",
    "one-copy",
    "one-replica",
    "power-loss",
    "racks-unknown",
    "short-delivery-timeout",
    "two-zones",
    "unclean-election",
];
/// A setting that falls short of its incident's cure, and still avoids the harm: one coordinator is left.
const SUFFICIENT_SETTING: &str = "server.offsets.topic.replication.factor=2";
/// A shorter outage, in milliseconds, needs no advice.
const OUTAGE_GOAL_MS: u64 = 1_000;

/// A standard failure or an incident, and its runs.
pub struct CheckedFailure {
    /// The failure.
    pub failure: StandardFailure,
    /// The runs, each with its seed. There are none if the failure does not apply.
    pub runs: Vec<(u64, RunOutcome)>,
}

/// Returns the names of the standard failures and of the known incidents.
pub fn names() -> Vec<&'static str> {
    Failure::ALL.into_iter().map(Failure::name).chain(incident_files().map(|(name, _)| name)).collect()
}

/// Returns the name and the text of each incident that a check can run.
fn incident_files() -> impl Iterator<Item = (&'static str, &'static str)> {
    let all = built_in::scenarios().iter().filter_map(|(path, text)| Some((path.strip_prefix(INCIDENTS)?, *text)));
    all.filter(|(name, _)| !COVERED_INCIDENTS.contains(name))
}

/// Returns the known incidents that apply to the properties of these bases. Topics with the same setting share a run.
pub fn incidents(bases: &[(&Scenario, &FailureScope)]) -> Vec<StandardFailure> {
    let mut all = Vec::new();
    for (name, text) in incident_files() {
        let file = loading::load_text(name, text).expect("a built-in scenario is valid");
        let mut runs: Vec<StandardFailure> = Vec::new();
        for run in bases.iter().filter_map(|(base, scope)| incident(name, &file, base, scope)) {
            match runs.iter_mut().find(|earlier| stands_for(earlier, &run)) {
                Some(earlier) => earlier.scope.include(&run.scope),
                None => runs.push(run),
            }
        }
        all.extend(runs);
    }
    all
}

fn incident(name: &'static str, file: &ScenarioFile, base: &Scenario, scope: &FailureScope) -> Option<StandardFailure> {
    let (mut scenario, incident) = standard::apply_incident(file, base)?;
    if incident.setting == SUFFICIENT_SETTING {
        return None;
    }

    // The setting is to blame only for what its cure changes.
    let [harmful, cured] = &file.variants[..] else { return None };
    for outcome in OutcomeName::ALL {
        if harmful.scenario.expectation(outcome) == cured.scenario.expectation(outcome) {
            scenario.expect.set(outcome, Some(Bounds { min: None, max: None }));
        }
    }

    // What can also happen with Kafka's defaults needs something more, such as a slow consumer, that no input shows.
    let is_typical = standard::apply_incident(file, &with_defaults(base)).is_some();
    let lacks_clients = scenario.has_transactions() && !base.has_transactions();
    let promise = if is_typical || lacks_clients { Promise::Nothing } else { Promise::Cure };

    let checked = scenario.check().and_then(|()| loading::check(&scenario));
    if lacks_clients && checked.is_err() {
        return None;
    }
    let scenario = checked.map(|()| scenario).map_err(|_| "settings that rule out a step or a client".to_owned());
    Some(StandardFailure { name, scenario, incident: Some(incident), promise, scope: scope.clone() })
}

/// Marks as not run the incidents that are no weakness, whatever their outcomes.
pub fn skip_typical_incidents(failures: &mut [StandardFailure]) {
    for failure in failures.iter_mut().filter(|failure| failure.scenario.is_ok()) {
        if failure.incident.is_some() && failure.promise == Promise::Nothing && !limits_write_outage(failure) {
            failure.scenario = Err("these options, since no file shows their trigger (add --thorough)".into());
        }
    }
}

/// Returns whether this is an incident that stops writes, and assumes nothing about the deployment. It is then a failure
/// like any other, even if the defaults also suffer from it.
fn limits_write_outage(failure: &StandardFailure) -> bool {
    let (Ok(scenario), Some(incident)) = (&failure.scenario, &failure.incident) else { return false };
    incident.assumed.is_empty() && scenario.expectation(OutcomeName::WriteOutage).max.is_some()
}

/// Returns a base of the same version that has three replicas, Java's clients and no properties.
fn with_defaults(base: &Scenario) -> Scenario {
    let ClusterSpec { defaults, kafka, zookeeper, brokers, .. } = base.cluster;
    let topic = &base.topics[0].name;
    Scenario {
        cluster: ClusterSpec { defaults, kafka, zookeeper, brokers: brokers.max(3), ..ClusterSpec::default() },
        topics: vec![TopicSpec { replicas: Some(3), ..TopicSpec::new(topic, 1) }],
        workloads: [WorkloadKind::Produce, WorkloadKind::Group].map(|kind| Workload::new(kind, topic)).into(),
        ..Scenario::default()
    }
}

/// Returns whether one run of an incident makes another needless.
fn stands_for(earlier: &StandardFailure, later: &StandardFailure) -> bool {
    let setting = |run: &StandardFailure| run.incident.as_ref().map(|incident| incident.setting.clone());
    setting(earlier) == setting(later)
        && earlier.scope.clients == later.scope.clients
        && earlier.scenario.is_ok() == later.scenario.is_ok()
}

/// Runs each failure that applies with each seed. Calls `on_progress` with the number of finished runs, and `on_ready`
/// with each failure, in order, as soon as it has run.
///
/// # Errors
/// A process cannot be started, or a temporary file cannot be written.
pub async fn run(
    mut failures: Vec<StandardFailure>,
    seeds: &[u64],
    runner: &mut CachingRunner,
    on_progress: &dyn Fn(usize),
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
    runner.run_groups(&groups, on_progress, &mut add).await?;
    Ok(rows)
}

/// Returns the cases in which each standard failure runs with those of `changes` that are not among its `trials`. A
/// change that helps in one failure may have its price in another.
pub fn cross_checks(rows: &[CheckedFailure], trials: &[Vec<Trial>], changes: &[ConfigChange]) -> Vec<AdviceCase> {
    let mut cases = Vec::new();
    for (row, tried) in rows.iter().zip(trials) {
        // Without goals there are no gains, which would each need a second seed.
        let mut case = row.advice_case_for(Vec::new());
        // What a blackout costs depends on which writes happen to reach the disks.
        let can_show_price = row.failure.incident.is_none() && row.failure.promise != Promise::Nothing;
        if can_show_price && row.is_complete() {
            for change in changes {
                let is_new = tried.iter().all(|trial| trial.change != *change);
                if is_new && reaches(change, row, rows, trials) && change.applied_to(&case.scenario).is_some() {
                    case.changes.push(change.clone());
                }
            }
        }
        cases.push(case);
    }
    cases
}

/// Returns whether a change concerns a row. That of a topic or an application stays with those that it was tried for.
fn reaches(change: &ConfigChange, row: &CheckedFailure, rows: &[CheckedFailure], trials: &[Vec<Trial>]) -> bool {
    let mut advised = FailureScope::default();
    for (other, tried) in rows.iter().zip(trials) {
        if tried.iter().any(|trial| trial.change == *change) {
            advised.include(&other.failure.scope);
        }
    }

    let scope = &row.failure.scope;
    change.0.iter().any(|(key, _)| match key.split('.').next() {
        Some("topic") => !advised.topics.is_disjoint(&scope.topics),
        Some("producer" | "consumer") => !advised.clients.is_disjoint(&scope.clients),
        _ => true,
    })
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

    /// Returns the outcomes in which the deployment falls short of the failure's [`Promise`].
    pub fn broken_promises(&self, outage_max: Duration) -> Vec<OutcomeName> {
        if !self.is_complete() {
            return Vec::new();
        }
        let missed: Vec<Goal> = self.runs.iter().flat_map(|(_, run)| advice::missed_goals(run)).collect();
        let worst = self.worst();
        let is_promised = |name: &OutcomeName| {
            self.failure.promise.covers(*name)
                || (*name == OutcomeName::WriteOutage && limits_write_outage(&self.failure))
        };
        let is_broken = |name: &OutcomeName| {
            let is_missed = missed.iter().any(|(missed, _)| missed == name);
            if !matches!(name, OutcomeName::WriteOutage | OutcomeName::ReadOutage) {
                return is_missed;
            }
            // The cure of an incident may achieve more than the user asks for.
            let is_too_long = worst.get(*name) > Some(outage_max.as_millis() as u64);
            (is_missed && is_too_long) || self.lasts_until_fault_ends(*name)
        };
        OutcomeName::ALL.into_iter().filter(is_promised).filter(is_broken).collect()
    }

    /// Returns the reasons why Kafka might break a promise that the runs have kept.
    pub fn doubts(&self) -> impl Iterator<Item = &Doubt> {
        let open = self.runs.iter().flat_map(|(_, run)| &run.doubts.open);
        open.filter(|doubt| doubt.outcomes.iter().any(|name| self.failure.promise.covers(*name)))
    }

    /// Returns the changes that may reduce the cost. There are none unless the failure [`Self::is_complete`].
    pub fn advice_case(&self) -> AdviceCase {
        self.advice_case_for(self.goals())
    }

    /// Like [`Self::advice_case`], for only some of the [`Self::goals`].
    pub fn advice_case_for(&self, goals: Vec<Goal>) -> AdviceCase {
        let scenario = self.failure.scenario.clone().unwrap_or_default();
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
        // Several rows can have the same name.
        let hash = self.failed_run().map_or("", |(_, run)| &run.hash);
        Path::new(folder::RUNS).join(format!("check-{}-{hash:.6}.toml", self.failure.name))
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

    #[test]
    fn incident_applies_with_its_setting_and_binds_only_if_the_defaults_avoid_it() {
        let plain = Scenario::parse("title = 'Plain'\nduration = '1s'\ntopic = [{ name = 'orders' }]").unwrap();
        let mut base = with_defaults(&plain);
        let scope = FailureScope::default();
        let promises = |base: &Scenario, name: &str| -> Vec<Promise> {
            let all = incidents(&[(base, &scope), (base, &scope)]);
            all.iter().filter(|failure| failure.name == name).map(|failure| failure.promise).collect()
        };
        assert_eq!(promises(&base, "offsets-one-replica"), []);
        assert_eq!(promises(&base, "partitions-added"), [Promise::Nothing]);

        base.cluster.properties.set("offsets.topic.replication.factor", 1);
        assert_eq!(promises(&base, "offsets-one-replica"), [Promise::Cure]);
        base.cluster.properties.set("offsets.topic.replication.factor", 2);
        assert_eq!(promises(&base, "offsets-one-replica"), []);
    }

    #[test]
    fn defaults_need_only_the_incident_that_can_be_a_weakness() {
        let plain = Scenario::parse("title = 'Plain'\nduration = '1s'\ntopic = [{ name = 'orders' }]").unwrap();
        let mut failures = incidents(&[(&with_defaults(&plain), &FailureScope::default())]);
        skip_typical_incidents(&mut failures);

        failures.retain(|failure| failure.scenario.is_ok());
        assert_eq!(Vec::from_iter(failures.iter().map(|failure| failure.name)), ["slow-follower"]);
    }
}
