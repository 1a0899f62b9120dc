//! What a search of a service prints: a row for each run, the explanation of each failure, and what it has covered.

use crate::commands::{
    batch::{self, BatchArgs, EXIT_TOO_FEW_RUNS, ResultFiles},
    batch_report::BatchReport,
    results::{self, counted},
};
use cli::output::CliError;
use collections::SortedMap;
use service::{
    jobs::is_unusable,
    search::Stage,
    sweep::results::{SearchEnding, SearchedRun, ServiceSearchReport, place},
};
use sim::{
    batch::{folder, selection::SelectedScenario},
    external::ServiceSummary,
    run::FailureKind,
    scenario::Scenario,
};
use std::time::Duration;

/// The exit code of a process that SIGINT has ended.
const EXIT_INTERRUPTED: u8 = 130;
const FAULT_WIDTH: usize = 62;

/// Returns the line of a run in the table.
pub fn row(run: &SearchedRun) -> String {
    let outcome = &run.done.outcome;
    let result = match (&run.inconclusive, &outcome.failure) {
        _ if run.done.other_hash.is_some() => format!("{}: its replay differs", results::BUG),
        (Some(why), _) => format!("inconclusive: {why}"),
        (None, Some(failure)) if failure.kind == FailureKind::Service => {
            format!("{}: {}", results::FAIL, failure.what)
        }
        (None, Some(failure)) => format!("{}: {}", results::status(Some(failure)), failure.name),
        (None, None) => {
            let allowed = [(outcome.outcomes.lost, "lost"), (outcome.outcomes.duplicated, "duplicated")];
            let allowed = allowed
                .into_iter()
                .filter_map(|(count, what)| Some(format!(", {} {what}", count.filter(|it| *it > 0)?)));
            results::OK.to_owned() + &allowed.collect::<String>()
        }
    };
    format!("{:>4}  {:<FAULT_WIDTH$} {:>5.1} s  {result}", run.number, run.name, run.took.as_secs_f64())
}

fn explanation(run: &SearchedRun) -> String {
    let outcome = &run.done.outcome;
    let mut text = format!("\n{} in run {}: {}\n", results::status(outcome.failure.as_ref()), run.number, run.name);
    text += &results::wrap(&results::verdict(outcome), "");
    text += &results::service_explanation(outcome.service.as_ref(), "");
    if outcome.failure.as_ref().is_some_and(|failure| failure.kind == FailureKind::Service) {
        let (same, all) = (run.repeats.iter().filter(|is_same| **is_same).count(), run.repeats.len());
        text += &match all {
            0 => "\nThere was no time to repeat the run.\n".to_owned(),
            _ => {
                format!("\nWith the same faults, the service failed in the same way in {same} of {all} further runs.\n")
            }
        };
    }
    if let Some(path) = &run.folder {
        let (report, quoted) = (path.join(folder::REPORT), results::quoted(&path.to_string_lossy()));
        text += &format!("report: {}\nreplay: gregor sim replay {quoted}\n", report.display());
        text += &format!("shrink: gregor sim shrink {quoted}\nrerun:  gregor sim run {quoted} --repeat 5\n");
    }
    text
}

/// Returns the heading of the table.
pub fn heading() -> String {
    format!("\n{:>4}  {:<FAULT_WIDTH$} {:>7}  RESULT", "RUN", "FAULTS", "TIME")
}

/// Says what the run without faults has shown, which every other run is compared with.
pub fn describe_baseline(scenario: &Scenario, summary: &ServiceSummary, took: Duration) -> String {
    let inputs = scenario.input_count();
    let of_topic = |(topic, counts): (&String, &SortedMap<String, u32>)| {
        let (outputs, place) = (counted(counts.values().sum::<u32>(), "output"), place(topic));
        match inputs.checked_sub(counts.len()) {
            _ if counts.keys().any(|id| service::is_made_up(id)) => {
                format!("it writes {outputs} of its own to {place}")
            }
            Some(0) | None => format!("{inputs} inputs give {outputs} in {place}"),
            Some(none) => format!("{} inputs give {outputs} in {place}, and {none} count as filtered", counts.len()),
        }
    };
    let mut parts: Vec<String> = summary.counts.iter().map(of_topic).collect();
    parts.extend(scenario.service().filter(|service| !service.check.is_empty()).map(|_| "the check passes".into()));
    format!("Without faults, {} ({:.1} s).", parts.join("; "), took.as_secs_f64())
}

fn coverage(search: &ServiceSearchReport, ending: SearchEnding, took: Duration) -> String {
    let of_stage = |(stage, planned): (&Stage, &Option<usize>)| {
        let count = search.conclusive().filter(|run| run.stage == Some(*stage)).count();
        let name = match stage {
            Stage::SingleFaults => "single faults",
            Stage::Rebalances => "rebalances",
            Stage::Combinations => "combinations with faults of the cluster",
        };
        (*planned != Some(0))
            .then(|| format!("{count}{} {name}", planned.map_or(String::new(), |all| format!(" of {all}"))))
    };
    let stages: Vec<String> = search.planned.iter().filter_map(of_stage).collect();
    let mut sentences = vec![format!("Covered in {:.0} s: {}.", took.as_secs_f64(), stages.join(", "))];
    let inconclusive = search.runs.iter().filter(|run| run.inconclusive.is_some()).count();
    sentences.extend((inconclusive > 0).then(|| format!("Inconclusive: {}.", counted(inconclusive, "run"))));
    sentences.extend(match ending {
        SearchEnding::Complete => None,
        SearchEnding::Failed => Some("The search stopped at this failure; --keep-going goes on.".into()),
        SearchEnding::TimeLimit => Some("The time limit ended the search; --for sets another.".into()),
        SearchEnding::Interrupted => Some("The search was interrupted.".into()),
    });
    sentences.extend((!search.left_out.is_empty()).then(|| format!("Not tried: {}.", search.left_out.join("; "))));
    sentences.join(" ")
}

fn text(search: &ServiceSearchReport, coverage: &str, problems: &[String]) -> String {
    let mut text: String =
        search.distinct_failures().into_iter().map(|index| explanation(&search.runs[index])).collect();
    text.push('\n');
    text.extend(search.warnings().iter().map(|warning| results::wrap(warning, "")));

    if problems.is_empty() && !search.runs.iter().any(SearchedRun::is_failure) {
        text += &format!(
            "Passed: the service kept its promise in {} with faults.\n",
            counted(search.conclusive().count(), "run")
        );
    }
    text.extend(problems.iter().map(|problem| format!("Not passed: {problem}.\n")));
    text + &results::wrap(coverage, "")
}

/// Prints the results, writes their files, and returns the exit code.
///
/// # Errors
/// The service cannot be tested, or a file cannot be written.
pub fn finish(
    mut search: ServiceSearchReport,
    ending: SearchEnding,
    took: Duration,
    (batch, files): (&BatchArgs, ResultFiles),
) -> Result<u8, CliError> {
    search.runs.sort_by_key(|run| run.number);
    let selected = |run: &SearchedRun| SelectedScenario {
        source: run.done.job.source.clone(),
        name: search.name.clone(),
        variant: Some(format!("run {}: {}", run.number, run.name)),
        scenario: Scenario { title: search.title.clone(), ..run.scenario.clone() },
    };
    let selected: Vec<SelectedScenario> = search.runs.iter().map(selected).collect();
    let mut report = BatchReport::new("sweep", &selected, search.runs.iter().map(|run| run.done.clone()).collect());
    report.seconds = took.as_secs_f64();
    report.problems = search.problems(ending);
    let coverage = coverage(&search, ending, took);
    report.notes = search.warnings().into_iter().chain([coverage.clone()]).collect();
    files.write(&report)?;

    let mut document = report.document(batch.twice);
    let rates = search.runs.iter().filter(|run| !run.repeats.is_empty()).map(|run| {
        let failed = run.repeats.iter().filter(|is_same| **is_same).count();
        serde_json::json!({ "run": run.number, "repeats": run.repeats.len(), "failed": failed })
    });
    (document["covered"], document["rates"]) = (coverage.clone().into(), rates.collect());
    if let Some(run) = search.runs.iter().find(|run| is_unusable(&run.done.outcome)) {
        batch.print_result("", &document)?;
        let details = results::service_explanation(run.done.outcome.service.as_ref(), "");
        let message =
            format!("{}\n{details}", run.done.outcome.verdict().replacen("The", "the", 1).trim_end_matches('.'));
        return Err(CliError::usage(message.trim_end()));
    }
    batch.print_result(
        &text(&search, if search.planned.is_empty() { "" } else { &coverage }, &report.problems),
        &document,
    )?;
    Ok(match batch::exit_code(&report.runs) {
        0 if ending == SearchEnding::Interrupted => EXIT_INTERRUPTED,
        0 if !report.problems.is_empty() => EXIT_TOO_FEW_RUNS,
        code => code,
    })
}
