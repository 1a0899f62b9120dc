//! One check from its input to its result: of a deployment alone, against a baseline, or with an operation.

use crate::{
    comparison::{self, Baseline, BaselineSource, ProposedChange},
    inputs::CheckInput,
    observer::CheckObserver,
    plan::{CheckOptions, CheckPlan, StatedShape},
    rehearsal::{PlannedOperation, Rehearsal},
    report::{
        self, BestChange, CheckReport, CheckResult, sections,
        table::{self, LiveTable},
        terminal,
    },
    runs::{CheckedFailure, Executor, PricedChanges, RunSettings},
    standard::{FaultLengths, catalog},
    unnamed_library,
    verdict::{CheckVerdict, shortfalls},
};
use analysis::report::text::wrap;
use batch::BatchError;
use knowledge::advice::Trial;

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
    /// Whether the terminal gets the whole report, and the keys without effect.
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
        let deployment = &input.reading.deployment;
        let mut plan = CheckPlan::runnable(deployment, options)?;
        observer.note(&plan.ignored.notes(*is_verbose));

        let mut notes = Vec::new();
        let (baseline, rehearsal) = match change {
            None => (None, None),
            Some(ChangeRequest::FromBaseline(source)) => (Baseline::read(source, input, options, &mut notes)?, None),
            Some(ChangeRequest::Operation(operation)) => (None, Some(Rehearsal::of(&plan, operation)?)),
        };
        observer.note(&notes);

        // The earlier values may contradict the new ones, as idempotence does acks=1. The defaults then remain.
        if let Some(baseline) = &baseline
            && let Some(completed) = comparison::with_earlier_values(&baseline.deployment, deployment, &options.accept)
            && let Ok(completed) = CheckPlan::runnable(&completed, options)
        {
            plan = completed;
        }
        Ok(Self { request, plan, baseline, rehearsal, notes })
    }

    /// Executes the runs and judges them. The observer gets each part of the report for a terminal when it is ready.
    ///
    /// # Errors
    /// The request names an unknown failure, a process cannot be started, or a file cannot be written.
    pub fn run(mut self, observer: &dyn CheckObserver) -> Result<CheckResult, BatchError> {
        let rehearsal = self.rehearsal.take();
        let CheckRequest { input, options, runs, is_verbose, .. } = &self.request;
        let mut result = if let Some(baseline) = &self.baseline {
            let change = ProposedChange::of_settings(baseline, &input.reading.deployment, &self.plan, &options.accept);
            change.judge(input, runs, *is_verbose, observer)?
        } else if let Some(rehearsal) = rehearsal {
            let after = self.plan_after(&rehearsal)?;
            let new = after.as_ref().unwrap_or(&self.plan);
            let change = ProposedChange::of_operation(&self.plan, new, rehearsal, &options.accept);
            change.judge(input, runs, *is_verbose, observer)?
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
        observer.print(&terminal::opening(plan, &summary, *is_verbose));

        let mut executor = Executor::new(runs, observer);
        let mut rows = self.run_failures(&mut executor, observer)?;
        unnamed_library::settle(&self.request, plan, &mut rows, &mut executor)?;
        let trials = self.try_changes(&rows, &mut executor)?;
        let priced = PricedChanges::find(&mut executor, &rows, &trials)?;
        let best = BestChange::all(&priced, &rows, &trials);
        let results = CheckReport { plan, summary: &summary, rows: &rows, trials: &trials, best };
        observer.print(&terminal::after_table(&results, *is_verbose));

        let verdict = CheckVerdict::of(plan, &rows, &trials);
        observer.print(&verdict.text(&plan.weaknesses));

        let title = input.title(&plan.layout.deployment);
        let page = sections::page(title, &verdict, sections::of_check(&results, &verdict));
        Ok(CheckResult { status: verdict.status, document: results.document(&verdict), page })
    }

    /// Runs the failures, and shows the table of their costs as it grows.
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

        let live = LiveTable::new(&self.plan, &failures);
        observer.print(&live.heading());
        let print_rows = |rows: &[CheckedFailure]| observer.print(&live.rows(rows));
        let rows = executor.run("check", failures, 1..=settings.seeds, &print_rows)?;

        let with_incidents = self.request.is_verbose || settings.is_thorough || !settings.only.is_empty();
        for line in table::footnotes(&rows, with_incidents) {
            observer.print(&wrap(&line, ""));
        }
        observer.print("\n");
        Ok(rows)
    }

    /// Returns the trials of each row, with the changes that may help.
    fn try_changes(&self, rows: &[CheckedFailure], executor: &mut Executor<'_>) -> Result<Vec<Vec<Trial>>, BatchError> {
        let settings = &self.request.runs;
        let cases: Vec<_> = if !settings.tries_changes {
            rows.iter().map(|row| row.advice_case_for(Vec::new())).collect()
        } else if settings.is_thorough {
            rows.iter().map(CheckedFailure::advice_case).collect()
        } else {
            shortfalls::advice_cases(&self.plan, rows)
        };
        executor.try_changes(&cases)
    }
}
