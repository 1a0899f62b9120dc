//! Decides whether a change makes a deployment worse: runs both sides with the same seeds and fault lengths, confirms the
//! differences with further seeds, and tests what would undo them.

use super::{
    BEST_CHANGES_MAX, CheckArgs,
    comparison::{self, Difference, Side},
    gate_report::GateReport,
    page::Page,
    rehearsal::Rehearsal,
    report::{BestChange, CheckReport},
    sections,
    verdict::CheckStatus,
};
use crate::commands::{advice, cli_error, parallel, runner::RunCounter};
use cli::output::{self, CliError, OutputFormat};
use collections::{SortedMap, SortedSet};
use deployment::check::{CheckPlan, SettingChange, Subject};
use runtime::task::block_on_real;
use sim::{
    batch::{
        advice::AdviceCase,
        check::{self, CheckedFailure},
        runner::CachingRunner,
    },
    scenario::{advice::most_helpful, standard::StandardFailure},
    search::driver::JobProgress,
};
use std::ops::RangeInclusive;

/// The number of further seeds with which both sides repeat a failure that looks worse.
const FURTHER_SEEDS: u64 = 3;

/// A change of settings, or an operation.
pub struct ProposedChange<'a> {
    /// The deployment before it.
    pub old: &'a CheckPlan,
    /// The deployment after it.
    pub new: &'a CheckPlan,
    /// The settings that differ.
    pub settings: Vec<SettingChange>,
    /// A sentence on the edits of the input that are not among them.
    pub unseen: Option<String>,
    /// The operation, which is empty for a change of settings.
    pub rehearsal: Rehearsal,
}

impl CheckArgs {
    /// Judges a change, and prints the result.
    pub(super) fn gate(&self, change: &ProposedChange<'_>) -> Result<(CheckStatus, Page), CliError> {
        let mut runner = CachingRunner::new(parallel(self.jobs));
        let (mut old, mut new) = self.run_both(change, &mut runner)?;
        let suspects = comparison::differences(&old, &new);
        self.repeat(&mut new, suspects.iter().map(|suspect| suspect.row).collect(), &mut runner)?;
        self.repeat(&mut old, suspects.iter().filter_map(|suspect| suspect.old_row).collect(), &mut runner)?;
        let mut report = GateReport::new(change, &old, &new);
        if !self.only.is_empty() {
            report.verdict.headline += " (with only the selected failures)";
        }

        let advised = if self.no_advice { &[] } else { &report.worse[..] };
        let trials = advice::try_changes(&advice_cases(&new.rows, advised, self.thorough), &mut runner)?;
        let cures = Vec::from_iter(most_helpful(&trials).into_iter().take(BEST_CHANGES_MAX));
        let further = advice::try_changes(&check::cross_checks(&new.rows, &trials, &cures), &mut runner)?;
        let best = cures.iter().map(|cure| BestChange::of(cure, &new.rows, [&trials, &further])).collect();

        let summary = self.summary(change.new);
        let results = CheckReport { plan: change.new, summary: &summary, rows: &new.rows, trials: &trials, best };
        let page = sections::page(self.subject(change.new), &report.verdict, report.sections(&results));
        self.print(&page.text());
        if self.output == OutputFormat::Json {
            let mut document = results.document(&report.verdict);
            document["comparison"] = report.document();
            output::print_json(&document)?;
        }
        Ok((report.verdict.status, page))
    }

    /// Returns the old side and the new one.
    fn run_both<'a>(
        &self,
        change: &ProposedChange<'a>,
        runner: &mut CachingRunner,
    ) -> Result<(Side<'a>, Side<'a>), CliError> {
        let mut old_failures = self.failures(change.old, change.new.fault_lengths())?;
        let mut new_failures = change.rehearsal.runs.clone();
        new_failures.extend(self.failures(change.new, change.old.fault_lengths())?);

        // A typical incident counts only where the baseline does not have its setting.
        let known = universal_incidents(change.old, &old_failures);
        check::skip_typical_incidents(&mut old_failures);
        if !self.thorough {
            for failure in new_failures.iter_mut().filter(|failure| known.contains(&failure.name)) {
                check::skip_typical_incidents(std::slice::from_mut(failure));
            }
        }

        let new_rows = run_quietly("check", new_failures, 1..=self.seeds, runner)?;
        let old_rows = run_quietly("baseline", old_failures, 1..=self.seeds, runner)?;

        let old = Side { plan: change.old, rows: old_rows, repeats: SortedMap::new() };
        let new = Side { plan: change.new, rows: new_rows, repeats: SortedMap::new() };
        Ok((old, new))
    }

    fn repeat(&self, side: &mut Side<'_>, rows: SortedSet<usize>, runner: &mut CachingRunner) -> Result<(), CliError> {
        let failures = rows.iter().map(|row| side.rows[*row].failure.clone()).collect();
        let repeats = run_quietly("further seeds", failures, self.seeds + 1..=self.seeds + FURTHER_SEEDS, runner)?;
        side.repeats = rows.into_iter().zip(repeats).collect();
        Ok(())
    }
}

fn run_quietly(
    label: &'static str,
    failures: Vec<StandardFailure>,
    seeds: RangeInclusive<u64>,
    runner: &mut CachingRunner,
) -> Result<Vec<CheckedFailure>, CliError> {
    let seeds: Vec<u64> = seeds.collect();
    let total = failures.iter().filter(|failure| failure.scenario.is_ok()).count() * seeds.len();
    let counter = RunCounter::start(label, Some(total), None);
    let show = |done: usize| counter.update(&JobProgress { done, failed: 0 }, None);
    let rows = block_on_real(check::run(failures, &seeds, runner, &show, &|_| ())).map_err(cli_error)?;
    for row in &rows {
        row.keep_failed_scenario().map_err(cli_error)?;
    }
    Ok(rows)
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
