//! One check from its input to its result: of a deployment alone, against a baseline, or with an operation.

use crate::{
    comparison::{Baseline, BaselineSource, ProposedChange},
    inputs::CheckInput,
    observer::CheckObserver,
    plan::{CheckOptions, CheckPlan, StatedShape},
    rehearsal::{PlannedOperation, Rehearsal},
    report::{self, BestChange, CheckReport, CheckResult, FailureSection, LiveTable, sections},
    runs::{CheckedFailure, Executor, PricedChanges, RunSettings},
    standard::{FaultLengths, catalog},
    verdict::{CheckVerdict, shortfalls},
};
use scenario::advice::Trial;
use sim::{batch::BatchError, report::text::wrap};

/// All that a user asks of a check.
pub struct CheckRequest {
    /// The deployment.
    pub input: CheckInput,
    /// What the user says besides.
    pub options: CheckOptions,
    /// With a change, only what gets worse fails the check.
    pub change: Option<ChangeRequest>,
    /// Which runs to execute.
    pub runs: RunSettings,
    /// Whether to list the keys without effect, the static results of every node, and what is not modelled.
    pub is_verbose: bool,
}

/// A change to judge.
pub enum ChangeRequest {
    /// The one that has led from a baseline to the input.
    FromBaseline(BaselineSource),
    /// An operation on the input.
    Operation(PlannedOperation),
}

/// A check whose inputs are valid, and that has not run yet.
pub struct Check {
    request: CheckRequest,
    plan: CheckPlan,
    baseline: Option<Baseline>,
    rehearsal: Option<Rehearsal>,
    /// Sentences on a baseline that is incomplete or missing.
    notes: Vec<String>,
}

impl Check {
    /// Works out all that needs no run, and reads the baseline.
    ///
    /// # Errors
    /// The deployment, its baseline or the operation is invalid, or contradicts the options.
    pub fn prepare(request: CheckRequest, observer: &dyn CheckObserver) -> Result<Self, BatchError> {
        let CheckRequest { input, options, change, is_verbose, .. } = &request;
        let plan = CheckPlan::runnable(&input.reading.deployment, options)?;
        observer.note(&plan.ignored.notes(*is_verbose));

        let mut notes = Vec::new();
        let (baseline, rehearsal) = match change {
            None => (None, None),
            Some(ChangeRequest::FromBaseline(source)) => (Baseline::read(source, input, options, &mut notes)?, None),
            Some(ChangeRequest::Operation(operation)) => (None, Some(Rehearsal::of(&plan, operation)?)),
        };
        observer.note(&notes);
        Ok(Self { request, plan, baseline, rehearsal, notes })
    }

    /// Executes the runs and judges them. The observer gets each part of the report for a terminal when it is ready.
    ///
    /// # Errors
    /// The request names an unknown failure, a process cannot be started, or a file cannot be written.
    pub fn run(mut self, observer: &dyn CheckObserver) -> Result<CheckResult, BatchError> {
        let rehearsal = self.rehearsal.take();
        let CheckRequest { input, runs, .. } = &self.request;
        let mut result = if let Some(baseline) = &self.baseline {
            ProposedChange::of_settings(baseline, input, &self.plan).judge(input, runs, observer)?
        } else if let Some(rehearsal) = rehearsal {
            let after = self.plan_after(&rehearsal)?;
            let new = after.as_ref().unwrap_or(&self.plan);
            ProposedChange::of_operation(&self.plan, new, rehearsal).judge(input, runs, observer)?
        } else {
            self.judge_alone(observer)?
        };

        result.page.add_notes("Notes on the input", [&self.notes[..], input.skipped()].concat());
        Ok(result)
    }

    /// Returns the plan of the deployment that an operation leaves, if that is another one.
    fn plan_after(&self, rehearsal: &Rehearsal) -> Result<Option<CheckPlan>, BatchError> {
        let Some(after) = &rehearsal.after else { return Ok(None) };
        // That deployment states all its nodes and zones.
        let options = CheckOptions {
            shape: StatedShape::default(),
            controller_zones: Vec::new(),
            ..self.request.options.clone()
        };
        let mut plan = CheckPlan::runnable(after, &options)?;
        plan.assumptions.clone_from(&self.plan.assumptions);
        Ok(Some(plan))
    }

    /// Runs the failures that apply to the deployment, and then the changes that may help. Every weakness counts.
    fn judge_alone(&self, observer: &dyn CheckObserver) -> Result<CheckResult, BatchError> {
        let CheckRequest { input, runs, is_verbose, .. } = &self.request;
        let plan = &self.plan;
        let summary = report::summary(plan, runs.seeds);
        observer.print(&report::summary_text(&summary));
        observer.print(&report::survey_text(plan, *is_verbose));

        let mut executor = Executor::new(runs, observer);
        let rows = self.run_failures(&mut executor, observer)?;
        let trials = self.try_changes(&rows, &mut executor, observer)?;
        let priced = PricedChanges::find(&mut executor, &rows, &trials)?;
        let best = BestChange::all(&priced, &rows, &trials);
        observer.print(&report::best_text(&best));
        observer.print(&report::caveats_text(&rows, *is_verbose));

        let verdict = CheckVerdict::of(plan, &rows, &trials);
        observer.print(&verdict.text());

        let results = CheckReport { plan, summary: &summary, rows: &rows, trials: &trials, best };
        let title = input.title(&plan.layout.deployment);
        let page = sections::page(title, &verdict, sections::of_check(&results, &verdict));
        Ok(CheckResult { status: verdict.status, document: results.document(&verdict), page })
    }

    /// Runs the failures, and shows the table of their costs row by row.
    fn run_failures(
        &self,
        executor: &mut Executor<'_>,
        observer: &dyn CheckObserver,
    ) -> Result<Vec<CheckedFailure>, BatchError> {
        let settings = &self.request.runs;
        let mut failures = settings.failures(&self.plan, FaultLengths::default())?;
        if !settings.is_thorough && settings.only.is_empty() {
            catalog::skip_typical_incidents(&mut failures);
        }
        for name in settings.only.iter().filter(|name| failures.iter().all(|failure| failure.name != name.as_str())) {
            observer.note(&[format!("{name} does not apply to these settings, and does not run")]);
        }
        if failures.is_empty() {
            return Ok(Vec::new());
        }

        let table = LiveTable::new(&self.plan, &failures);
        observer.print(&format!("\n{}", table.heading()));
        let print_row = |row: &CheckedFailure| observer.print(&table.row(row).unwrap_or_default());
        let rows = executor.run("check", failures, 1..=settings.seeds, &print_row)?;
        for line in report::footnotes(&rows) {
            observer.print(&wrap(&line, ""));
        }
        Ok(rows)
    }

    /// Tries the changes that may help, and shows the explanation of each failure with those that did.
    fn try_changes(
        &self,
        rows: &[CheckedFailure],
        executor: &mut Executor<'_>,
        observer: &dyn CheckObserver,
    ) -> Result<Vec<Vec<Trial>>, BatchError> {
        let settings = &self.request.runs;
        let cases: Vec<_> = if !settings.tries_changes {
            rows.iter().map(|row| row.advice_case_for(Vec::new())).collect()
        } else if settings.is_thorough {
            rows.iter().map(CheckedFailure::advice_case).collect()
        } else {
            shortfalls::advice_cases(&self.plan, rows)
        };
        let trials = executor.try_changes(&cases)?;

        for (index, of_row) in trials.iter().enumerate() {
            if let Some(section) = FailureSection::of(&self.plan, rows, index, of_row) {
                observer.print(&section.text());
            }
        }
        Ok(trials)
    }
}
