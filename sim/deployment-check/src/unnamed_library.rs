//! Finds out whether it matters that the file of a client names no library.
//!
//! The runs take Java's clients for such a file. If only that question keeps the check from passing, the failures run
//! again with librdkafka, until one shows a weakness. The question then says so. If all pass, it is removed.

use crate::{
    check::CheckRequest,
    plan::{CheckPlan, may_use_librdkafka},
    runs::{CheckedFailure, Executor},
    standard::{FaultLengths, catalog},
    verdict::{CheckStatus, CheckVerdict},
};
use batch::BatchError;
use collections::SortedSet;
use scenario::{Library, open_question::OpenQuestion};

/// What the failures do with librdkafka.
enum LibraryResult {
    /// All pass.
    Passes,
    /// One has a weakness, such as `write outage is 60.0 s in power-loss`.
    Fails(String),
    /// The runs do not show whether they pass.
    Unknown,
}

fn is_about_library(question: &OpenQuestion) -> bool {
    question.id == OpenQuestion::unnamed_library("").id
}

/// Removes the question about the library from the `rows` of a plan if it cannot change their verdict, or else says in
/// it how it does.
///
/// # Errors
/// A process cannot be started, or a file cannot be written.
pub(crate) fn settle(
    request: &CheckRequest,
    plan: &CheckPlan,
    rows: &mut [CheckedFailure],
    executor: &mut Executor<'_>,
) -> Result<(), BatchError> {
    let CheckVerdict { status, open_questions: open, .. } = CheckVerdict::of(plan, rows, &[]);
    if status != CheckStatus::Inconclusive || open.is_empty() || !open.iter().all(is_about_library) {
        return Ok(());
    }

    let result = run_with_librdkafka(request, executor)?;
    for (_, run) in rows.iter_mut().flat_map(|row| &mut row.runs) {
        match &result {
            LibraryResult::Passes => run.questions.open.retain(|question| !is_about_library(question)),
            LibraryResult::Fails(weakness) => {
                for question in run.questions.open.iter_mut().filter(|question| is_about_library(question)) {
                    question.cause =
                        format!("the file names no client library. Java's passes, but with librdkafka, {weakness}");
                }
            }
            LibraryResult::Unknown => {}
        }
    }
    Ok(())
}

fn run_with_librdkafka(request: &CheckRequest, executor: &mut Executor<'_>) -> Result<LibraryResult, BatchError> {
    let CheckRequest { input, options, runs, .. } = request;
    let mut deployment = input.reading.deployment.clone();
    let mut names = SortedSet::new();
    for client in deployment.clients.iter_mut().filter(|client| may_use_librdkafka(client)) {
        client.library = Some(Library::Librdkafka.name().into());
        names.insert(client.name.to_string());
    }
    // For example, the profile of librdkafka has no transactions.
    let Ok(plan) = CheckPlan::runnable(&deployment, options) else { return Ok(LibraryResult::Unknown) };

    let mut failures = runs.failures(&plan, FaultLengths::default())?;
    catalog::skip_typical_incidents(&mut failures);
    failures.retain(|failure| failure.scenario.is_ok() && !failure.scope.clients.is_disjoint(&names));

    let mut result = LibraryResult::Passes;
    for failure in failures {
        let row = executor.run("librdkafka", vec![failure], 1..=runs.seeds, &|_| ())?.remove(0);
        if let Some(&outcome) = row.broken_promises(plan.outage_max).first() {
            let name = outcome.key().replace('_', " ");
            let amount = outcome.format(row.worst().get(outcome).unwrap_or_default());
            return Ok(LibraryResult::Fails(format!("{name} is {amount} in {}", row.failure.name)));
        }
        if row.failed_run().is_some() || row.questions().next().is_some() {
            result = LibraryResult::Unknown;
        }
    }
    Ok(result)
}
