//! What a search of a service prints: a row for each run, the explanation of each failure, and what it has covered.

use crate::commands::{
    batch::{self, BatchArgs, EXIT_INCONCLUSIVE, ResultFiles},
    batch_report::{BatchCommand, BatchReport},
    results::{self, counted},
};
use cli::output::CliError;
use collections::SortedMap;
use protocol::wording::{counted_as, uncapitalized};
use service_testing::{
    jobs::{filtered_inputs, is_unusable},
    place,
    search::Stage,
    sweep::results::{SearchEnding, SearchedRun, ServiceSearchReport, StageCoverage},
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
        (None, None) if run.is_pending() => format!("inconclusive: {}", outcome.pending().unwrap_or_default()),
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

/// Explains the failure of a run, or its pending input.
pub fn explanation(run: &SearchedRun) -> String {
    let outcome = &run.done.outcome;
    let mut text = format!("\n{} in run {}: {}\n", results::run_status(outcome), run.number, run.name);
    text += &results::wrap(&results::verdict(outcome), "");
    text += &results::service_explanation(outcome.service.as_ref(), "");
    if let Some(path) = &run.folder {
        let report = path.join(folder::REPORT);
        let quoted = results::quoted(&path.to_string_lossy());
        text += &format!("report: {}\nreplay: gregor sim replay {quoted}\n", report.display());
        if !run.is_pending() {
            text += &format!("shrink: gregor sim shrink {quoted}\n");
        }
        text += &format!("rerun:  gregor sim run {quoted} --repeat 5\n");
    }
    text
}

/// Returns the heading of the table.
pub fn heading() -> String {
    format!("\n{:>4}  {:<FAULT_WIDTH$} {:>7}  RESULT", "RUN", "FAULTS", "TIME")
}

/// Says what the run without faults has shown, which every other run is compared with.
pub fn describe_baseline(scenario: &Scenario, summary: &ServiceSummary, took: Duration) -> String {
    let of_topic = |(topic, counts): (&String, &SortedMap<String, u32>)| {
        let outputs = counted(counts.values().sum::<u32>(), "output");
        let place = place(topic);
        if counts.keys().any(|id| service_testing::is_made_up(id)) {
            return format!("it writes {outputs} of its own to {place}");
        }
        format!("{} {outputs} in {place}", counted_as(counts.len(), "input gives", "inputs give"))
    };
    let mut parts: Vec<String> = summary.counts.iter().map(of_topic).collect();
    let filtered = filtered_inputs(scenario, summary);
    if filtered > 0 {
        parts.push(format!("{} as filtered", counted_as(filtered, "input counts", "inputs count")));
    }
    parts.extend(scenario.service().filter(|service| !service.check.is_empty()).map(|_| "the check passes".into()));
    format!("Without faults, {} ({:.1} s).", parts.join("; "), took.as_secs_f64())
}

/// Says how often each failure has repeated.
fn rates(search: &ServiceSearchReport) -> Vec<String> {
    let failed = search.distinct_failures().into_iter().map(|index| &search.runs[index]);
    let of_service = |run: &&SearchedRun| run.done.outcome.failure.iter().any(|it| it.kind == FailureKind::Service);
    let rate = |SearchedRun { number, repeats, .. }: &SearchedRun| match repeats.iter().filter(|same| **same).count() {
        _ if repeats.is_empty() => format!("There was no time to repeat run {number}."),
        same => format!("Repeated, run {number} failed in the same way {same} of {} times.", repeats.len()),
    };
    failed.filter(of_service).map(rate).collect()
}

/// Says what a verdict rests on, and what the search has left out.
fn grounds(search: &ServiceSearchReport, ending: SearchEnding) -> String {
    // The explanation of a failure has its own grounds, and no further fault would change the verdict.
    if ending == SearchEnding::Failed {
        return "The search stopped at this failure; --keep-going goes on.".into();
    }
    let inconclusive = search.runs.iter().filter(|run| run.inconclusive.is_some() || run.is_pending()).count();
    let has_outlasted = search.runs.iter().flat_map(|run| &run.done.outcome.service).any(|it| it.has_outlasted_outage);
    let mut left_out: Vec<String> = search.left_out.iter().map(|what| (*what).into()).collect();
    if has_outlasted {
        left_out.push(format!(
            "an outage longer than its retries of Produce, which went on for {} s (--outage)",
            search.outage.as_secs()
        ));
    }
    let further = "the same faults at further requests, and further combinations (--for 20m)";
    if ending == SearchEnding::TimeLimit {
        left_out.push(further.into());
    }
    if let all @ [first, ..] = &search.without_request()[..] {
        let count = counted(all.len(), "fault");
        left_out.push(format!("{count} of requests that it did not send again, such as '{first}'"));
    }
    let all = [
        (true, format!("The service uses {}.", search.apis.join(", "))),
        (true, format!("An output may follow its commit by {} s (--settles-within).", search.window.as_secs_f64())),
        (inconclusive > 0, format!("Inconclusive: {}.", counted(inconclusive, "run"))),
        (!search.unfinished.is_empty(), format!("Cut off: {}.", counted(search.unfinished.len(), "run"))),
        (!left_out.is_empty(), format!("Not tried: {}.", left_out.join("; "))),
    ];
    Vec::from_iter(all.into_iter().filter_map(|(applies, sentence)| applies.then_some(sentence))).join(" ")
}

/// Returns the last line: the verdict, and what was tried.
fn verdict(search: &ServiceSearchReport, problems: &[String], took: Duration) -> String {
    let of_stage = |(stage, StageCoverage { tried, planned }): (Stage, StageCoverage)| {
        let name = match stage {
            Stage::Process => "process",
            Stage::Requests => "request",
            Stage::Calls => "call",
            Stage::Cluster => "cluster",
            Stage::Rebalances | Stage::Combinations => "rebalance",
        };
        format!("{tried} of {planned} {name}")
    };
    let word = match search.runs.iter().any(SearchedRun::is_failure) {
        true => "Failed",
        false if problems.is_empty() => "Passed",
        false => "Inconclusive",
    };
    let stages = Vec::from_iter(search.coverage().into_iter().map(of_stage));
    let runs = search.conclusive().count();
    let combinations = search.conclusive().filter(|run| run.stage == Some(Stage::Combinations)).count();
    let tried = match stages.join(", ") {
        kinds if kinds.is_empty() => "no fault".into(),
        kinds => format!("{kinds} faults, {}", counted(combinations, "combination")),
    };
    format!("{word}: {} in {:.0} s tried {tried}.", counted(runs, "run"), took.as_secs_f64())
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
    let finished = search.runs.iter().map(|run| run.done.clone()).collect();
    let mut report = BatchReport::new(BatchCommand::Service, &selected, finished);
    report.seconds = took.as_secs_f64();
    report.problems = search.problems(ending, took);
    let grounds = (!search.apis.is_empty()).then(|| grounds(&search, ending));
    let verdict = verdict(&search, &report.problems, took);
    let covered = Vec::from_iter(grounds.iter().chain([&verdict]).cloned()).join(" ");
    report.notes = search.warnings().into_iter().chain([covered.clone()]).collect();
    files.write(&report)?;

    let mut document = report.document();
    let repeated = search.runs.iter().filter(|run| !run.repeats.is_empty()).map(|run| {
        let failed = run.repeats.iter().filter(|is_same| **is_same).count();
        serde_json::json!({ "run": run.number, "repeats": run.repeats.len(), "failed": failed })
    });
    document["covered"] = covered.into();
    document["rates"] = repeated.collect();
    if let Some(run) = search.runs.iter().find(|run| is_unusable(&run.done.outcome)) {
        batch.print_result("", &document)?;
        let details = results::service_explanation(run.done.outcome.service.as_ref(), "");
        let message = format!("{}\n{details}", uncapitalized(&run.done.outcome.verdict()).trim_end_matches('.'));
        return Err(CliError::usage(message.trim_end()));
    }
    if let Some(paragraph) = search.first_output.take() {
        let summary = ServiceSummary { explanation: vec![paragraph], ..ServiceSummary::default() };
        batch.print_status(results::service_explanation(Some(&summary), "").trim_end());
    }
    let problems = report.problems.iter().map(|problem| format!("Not passed: {problem}."));
    let paragraphs = rates(&search).into_iter().chain(search.warnings()).chain(grounds).chain(problems);
    let text: String = paragraphs.map(|paragraph| results::wrap(&paragraph, "")).collect();
    batch.print_result(&format!("\n{text}{verdict}\n"), &document)?;
    Ok(match batch::exit_code(&report.runs) {
        0 if ending == SearchEnding::Interrupted => EXIT_INTERRUPTED,
        0 if !report.problems.is_empty() => EXIT_INCONCLUSIVE,
        code => code,
    })
}
