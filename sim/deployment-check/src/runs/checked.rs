//! A failure that has run: what it has cost, which promises it has broken, and which changes may help.

use crate::standard::{self, StandardFailure};
use analysis::{failure::process_failure, references::without_secrets};
use batch::{
    self, BatchError,
    advice::{self, AdviceCase},
    folder,
};
use collections::SortedMap;
use history::outcomes::{OutcomeName, Outcomes};
use knowledge::advice::{DecidingSettings, Goal, candidates};
use runtime::task::block_on_real;
use scenario::{Bounds, Scenario, open_question::OpenQuestion};
use sim::run::{FailureKind, Finding, RunOutcome};
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

/// A shorter outage, in milliseconds, needs no advice.
const OUTAGE_GOAL_MS: u64 = 1_000;

/// A standard failure or an incident, and its runs.
pub(crate) struct CheckedFailure {
    /// The failure.
    pub failure: StandardFailure,
    /// The runs, each with its seed. There are none if the failure does not apply.
    pub runs: Vec<(u64, RunOutcome)>,
}

impl CheckedFailure {
    /// Returns a failure with its runs. An incident of which a step did not happen counts as one that does not apply.
    /// The findings get the user's ids of nodes and names of partitions.
    pub(super) fn new(mut failure: StandardFailure, mut runs: Vec<(u64, RunOutcome)>) -> Self {
        let lacks_step = |run: &RunOutcome| {
            run.failure.as_ref().is_some_and(|it| it.kind == FailureKind::Scenario) && process_failure(run).is_none()
        };
        if failure.incident.is_some() && runs.iter().any(|(_, run)| lacks_step(run)) {
            failure.scenario = Err("properties that keep a step from happening".into());
            runs.clear();
        }
        for finding in runs.iter_mut().flat_map(|(_, run)| &mut run.findings) {
            failure.scope.names.apply_to(finding);
        }
        Self { failure, runs }
    }

    /// Returns the worst value of each outcome.
    pub fn worst(&self) -> Outcomes {
        batch::worst(self.runs.iter().map(|(_, outcome)| outcome.outcomes))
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

    /// Returns the outcomes in which the deployment falls short of the failure's [`Promise`](standard::Promise).
    pub fn broken_promises(&self, outage_max: Duration) -> Vec<OutcomeName> {
        if !self.is_complete() {
            return Vec::new();
        }
        let missed: Vec<Goal> = self.runs.iter().flat_map(|(_, run)| advice::missed_goals(run)).collect();
        let worst = self.worst();
        let is_promised = |name: &OutcomeName| {
            self.failure.promise.covers(*name)
                || (*name == OutcomeName::WriteOutage && self.failure.limits_write_outage())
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
    pub fn questions(&self) -> impl Iterator<Item = &OpenQuestion> {
        let open = self.runs.iter().flat_map(|(_, run)| &run.questions.open);
        open.filter(|question| question.outcomes.iter().any(|name| self.failure.promise.covers(*name)))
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
            changes = candidates(&scenario, &goals, &before, &self.deciding_settings(&goals));
            if let Some(incident) = &self.failure.incident {
                changes.retain(|change| !incident.is_undone_by(change) && *change != incident.cure);
                changes.extend(incident.cure.applied_to(&scenario).map(|_| incident.cure.clone()));
            }
        }
        let omitted_steps = self.runs.iter().map(|(_, run)| run.omitted_steps.len()).sum();
        AdviceCase { scenario, goals, before, omitted_steps, changes, ..AdviceCase::default() }
    }

    /// Returns the settings that have decided the worst value of each goal.
    fn deciding_settings(&self, goals: &[Goal]) -> DecidingSettings {
        let mut deciding = advice::deciding_settings(goals.iter().flat_map(|(name, _)| self.findings(*name)));
        // Every timeout has expired without ending such an outage.
        if self.lasts_until_fault_ends(OutcomeName::WriteOutage) {
            deciding.insert(OutcomeName::WriteOutage, Vec::new());
            deciding.insert(OutcomeName::ReadOutage, Vec::new());
        }
        deciding
    }

    /// Returns the file for the scenario of the [`Self::failed_run`].
    pub fn failed_path(&self) -> PathBuf {
        // Several rows can have the same name.
        let hash = self.failed_run().map_or("", |(_, run)| &run.hash);
        Path::new(folder::RUNS).join(format!("check-{}-{hash:.6}.toml", self.failure.name))
    }

    /// Writes that file, if a run has failed.
    pub(super) fn keep_failed_scenario(&self) -> Result<(), BatchError> {
        let (Ok(scenario), Some((seed, _))) = (&self.failure.scenario, self.failed_run()) else { return Ok(()) };
        let text = Scenario { seeds: vec![*seed], ..without_secrets(scenario) }.to_toml();
        block_on_real(folder::write_exactly(&self.failed_path(), text.as_bytes()))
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
        let scenario = self.failure.scenario.as_ref().ok()?;
        let steps = &scenario.timeline;
        let end = steps.iter().filter_map(|step| step.at.and(scenario.planned_end(step))).max()?.0;
        Some((end - steps.iter().filter_map(|step| step.at).min()?.0).as_secs())
    }
}
