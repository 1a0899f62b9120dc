//! Decides whether a change makes a deployment worse: runs both sides with the same seeds and fault lengths, confirms
//! the [`differences`] with further seeds, and tests what would undo them. The [`regressions`] need no run.
//!
//! Each of the [`paths`] that change must be one that these judge, or be harmless. Otherwise it is an open question.
//!
//! If the change [`cures`] something, its [`prices`] do not fail it. Nor does a weakness that [`new_topics`] inherit,
//! nor the [`uncertainty`] that the baseline has too, unless more is [`hidden`] now. All else needs the user's
//! [`acceptance`].

mod acceptance;
mod baseline;
mod changes;
mod cures;
mod differences;
mod findings;
mod gate_report;
mod hidden;
mod new_topics;
mod pairing;
mod paths;
mod prices;
pub(crate) mod regressions;
#[cfg(test)]
mod tests;
mod uncertainty;

pub(crate) use baseline::Baseline;
pub use baseline::BaselineSource;
pub(crate) use hidden::with_earlier_values;

use crate::{
    inputs::CheckInput,
    model::Deployment,
    observer::CheckObserver,
    plan::{CheckPlan, Subject, Weakness},
    rehearsal::Rehearsal,
    report::{self, BestChange, CheckReport, CheckResult, sections},
    runs::{CheckedFailure, Executor, PricedChanges, RunSettings},
    standard::{StandardFailure, catalog},
};
use batch::{BatchError, advice::AdviceCase};
use changes::SettingChange;
use collections::{SortedMap, SortedSet};
use differences::{CheckedSide, Difference};
use findings::RunFindings;
use gate_report::GateReport;
use paths::ChangedPath;
use scenario::{
    Scenario,
    open_question::{OpenQuestion, Waiver},
};

/// The number of further seeds with which both sides repeat a failure that looks worse.
const FURTHER_SEEDS: u64 = 3;

/// A change of settings, or an operation.
pub(crate) struct ProposedChange<'a> {
    /// The deployment before it.
    old: &'a CheckPlan,
    /// The deployment after it.
    new: &'a CheckPlan,
    /// The settings that differ.
    settings: Vec<SettingChange>,
    /// All values of the input that differ.
    paths: Vec<ChangedPath>,
    /// The open questions about the input that may hide a part of the change, even if the baseline has them too.
    edited: Vec<OpenQuestion>,
    /// The open questions that the change raises, although neither side has them.
    raised: Vec<OpenQuestion>,
    /// The operation, which is empty for a change of settings.
    rehearsal: Rehearsal,
    /// What the user has accepted.
    accepted: &'a [Waiver],
}

impl<'a> ProposedChange<'a> {
    /// Returns the change from a baseline to an input, which has the plan `new`.
    pub fn of_settings(old: &'a Baseline, input: &Deployment, new: &'a CheckPlan, accepted: &'a [Waiver]) -> Self {
        let mut raised = hidden::groups_of_lone_profiles(&old.deployment, input);
        raised.extend(regressions::change_of_kind(&old.plan.layout, &new.layout));
        Self {
            settings: SettingChange::between(&old.deployment, input),
            paths: ChangedPath::between(&old.deployment, input, &new.layout),
            edited: hidden::edited_questions(&old.plan.layout, &new.layout),
            raised,
            ..Self::of_operation(&old.plan, new, Rehearsal::default(), accepted)
        }
    }

    /// Returns an operation that leads from one plan to another, or to the same.
    pub fn of_operation(old: &'a CheckPlan, new: &'a CheckPlan, rehearsal: Rehearsal, accepted: &'a [Waiver]) -> Self {
        let [edited, raised] = [Vec::new(), Vec::new()];
        Self { old, new, settings: Vec::new(), paths: Vec::new(), edited, raised, rehearsal, accepted }
    }

    /// Returns what gets worse and needs no run to show it.
    fn static_regressions(&self) -> Vec<Weakness> {
        let mut found = Vec::from_iter(self.rehearsal.weakness.clone());
        found.extend(regressions::between(self.old, self.new));
        found
    }

    /// Judges the change of an input, and shows the result: at once what needs no run, and all details only if it
    /// `is_verbose`.
    ///
    /// # Errors
    /// The settings name an unknown failure, a process cannot be started, or a file cannot be written.
    pub fn judge(
        &self,
        input: &CheckInput,
        settings: &RunSettings,
        is_verbose: bool,
        observer: &dyn CheckObserver,
    ) -> Result<CheckResult, BatchError> {
        for section in gate_report::static_sections(self, &self.static_regressions()) {
            observer.print(&section.text());
        }

        let mut executor = Executor::new(settings, observer);
        let (mut old, mut new) = self.run_both(settings, &mut executor)?;
        let suspects = differences::between(&old, &new);
        repeat(&mut new, suspects.iter().map(|suspect| suspect.row).collect(), settings, &mut executor)?;
        repeat(&mut old, suspects.iter().filter_map(|suspect| suspect.old_row).collect(), settings, &mut executor)?;

        let all_seeds = 1..=settings.seeds + FURTHER_SEEDS;
        let findings =
            RunFindings::between(&old, &new, |controls| executor.run("prices", controls, all_seeds, &|_| ()))?;

        let mut gate = GateReport::new(self, &old, &new, &findings);
        if !settings.only.is_empty() {
            gate.verdict.headline.reason += " (with only the selected failures)";
        }

        let advised = if settings.tries_changes { &findings.worse[..] } else { &[] };
        let trials = executor.try_changes(&advice_cases(&new.rows, advised, settings.is_thorough))?;
        let priced = PricedChanges::find(&mut executor, &new.rows, &trials)?;
        let best = BestChange::all(&priced, &new.rows, &trials);

        let summary = report::summary(self.new, settings.seeds);
        let results = CheckReport { plan: self.new, summary: &summary, rows: &new.rows, trials: &trials, best };
        let page = sections::page(input.title(&self.new.layout.deployment), &gate.verdict, gate.sections(&results));
        observer.print(&page.text(is_verbose));

        let mut document = results.document(&gate.verdict);
        document["comparison"] = gate.document();
        Ok(CheckResult { status: gate.verdict.status, document, page })
    }

    /// Returns the old side and the new one. They have no rows if no run could tell them apart.
    fn run_both(
        &self,
        settings: &RunSettings,
        executor: &mut Executor<'_>,
    ) -> Result<(CheckedSide<'a>, CheckedSide<'a>), BatchError> {
        let mut old_failures = settings.failures(self.old, self.new.fault_lengths())?;
        let mut new_failures = self.rehearsal.runs.clone();
        new_failures.extend(settings.failures(self.new, self.old.fault_lengths())?);
        if regressions::removes_cluster(self.old, self.new) || are_same_runs(&old_failures, &new_failures) {
            old_failures.clear();
            new_failures.clear();
        }

        // A typical incident counts only where the baseline does not have its setting.
        let known = universal_incidents(self.old, &old_failures);
        catalog::skip_typical_incidents(&mut old_failures);
        if !settings.is_thorough {
            for failure in new_failures.iter_mut().filter(|failure| known.contains(&failure.name)) {
                catalog::skip_typical_incidents(std::slice::from_mut(failure));
            }
        }

        let new_rows = executor.run("check", new_failures, 1..=settings.seeds, &|_| ())?;
        let old_rows = executor.run("baseline", old_failures, 1..=settings.seeds, &|_| ())?;

        let old = CheckedSide { plan: self.old, rows: old_rows, repeats: SortedMap::new() };
        let new = CheckedSide { plan: self.new, rows: new_rows, repeats: SortedMap::new() };
        Ok((old, new))
    }
}

/// Returns whether both sides have the same scenarios, and each for the same applications and topics but new ones.
fn are_same_runs(old: &[StandardFailure], new: &[StandardFailure]) -> bool {
    // The files of a baseline are elsewhere.
    let without_places = |failure: &StandardFailure| -> Result<Scenario, String> {
        let mut scenario = failure.scenario.clone()?;
        for question in &mut scenario.open_questions {
            (question.file, question.line) = (None, None);
        }
        Ok(scenario)
    };
    let is_known = |topic: &String| old.iter().any(|failure| failure.scope.topics.contains(topic));
    let is_same = |(before, after): (&StandardFailure, &StandardFailure)| {
        before.name == after.name
            && before.scope.clients == after.scope.clients
            && !after.scope.topics.difference(&before.scope.topics).any(is_known)
            && without_places(before) == without_places(after)
    };
    old.len() == new.len() && old.iter().zip(new).all(is_same)
}

/// Runs some rows of a side with further seeds.
fn repeat(
    side: &mut CheckedSide<'_>,
    rows: SortedSet<usize>,
    settings: &RunSettings,
    executor: &mut Executor<'_>,
) -> Result<(), BatchError> {
    let failures = rows.iter().map(|row| side.rows[*row].failure.clone()).collect();
    let seeds = settings.seeds + 1..=settings.seeds + FURTHER_SEEDS;
    let repeats = executor.run("further seeds", failures, seeds, &|_| ())?;
    side.repeats = rows.into_iter().zip(repeats).collect();
    Ok(())
}

/// Returns the incidents that can happen to every topic and application of a plan.
fn universal_incidents(plan: &CheckPlan, failures: &[StandardFailure]) -> SortedSet<&'static str> {
    let has = |subject: &Subject, name: &str| {
        let mut scopes = failures.iter().filter(|failure| failure.name == name).map(|failure| &failure.scope);
        scopes.any(|scope| {
            subject.scope.topics.is_subset(&scope.topics) && subject.scope.clients.is_subset(&scope.clients)
        })
    };
    let names = failures.iter().filter(|failure| failure.incident.is_some()).map(|failure| failure.name);
    names.filter(|name| plan.subjects.iter().all(|subject| has(subject, name))).collect()
}

/// Returns a case for each row, with only the changes that may undo one of these differences. Unless it `is_thorough`,
/// the first standard failure that shows a difference stands for the others.
fn advice_cases(rows: &[CheckedFailure], worse: &[Difference], is_thorough: bool) -> Vec<AdviceCase> {
    let mut chosen: Vec<&Difference> = Vec::new();
    for found in worse {
        let is_repeated = chosen.iter().any(|other| other.outcome == found.outcome && other.scope == found.scope);
        if is_thorough || !is_repeated || rows[found.row].failure.incident.is_some() {
            chosen.push(found);
        }
    }

    let mut cases = Vec::new();
    for (index, row) in rows.iter().enumerate() {
        let mut goals = row.goals();
        goals.retain(|(name, _)| chosen.iter().any(|found| found.row == index && found.outcome == *name));
        cases.push(row.advice_case_for(goals));
    }
    cases
}
