//! What a search of a service prints: a row for each round, the explanation of each failure, and what it has covered.

use crate::commands::{
    batch_command::{self, BatchArgs, EXIT_INCONCLUSIVE, ResultFiles},
    batch_report::{BatchCommand, BatchReport},
    results::{self, counted},
};
use analysis::references::{self, Omission};
use batch::{folder, selection::SelectedScenario};
use cli::output::CliError;
use collections::{SortedMap, SortedSet};
use protocol::wording::{counted_as, uncapitalized};
use service_testing::{
    jobs::{describe_baseline_failure, filtered_inputs, is_unusable},
    place,
    search::Stage,
    sweep::results::{SearchEnding, SearchedRound, ServiceSearchReport, StageCoverage},
};
use sim::{external::ServiceSummary, run::FailureKind, scenario::Scenario};
use std::time::Duration;

/// The exit code of a process that SIGINT has ended.
const EXIT_INTERRUPTED: u8 = 130;
const FAULT_WIDTH: usize = 62;

/// Returns the line of a round in the table.
pub fn row(round: &SearchedRound) -> String {
    let outcome = &round.done.outcome;
    let result = match (&round.inconclusive, &outcome.failure) {
        _ if round.done.other_hash.is_some() => format!("{}: its replay differs", results::BUG),
        _ if let Some(accepted) = &round.accepted => format!("accepted: {}", accepted.what),
        (Some(why), _) => format!("inconclusive: {why}"),
        (None, Some(failure)) if failure.kind == FailureKind::Service => {
            format!("{}: {}", results::FAIL, failure.what)
        }
        (None, Some(failure)) => format!("{}: {}", results::status(Some(failure)), failure.name),
        (None, None) if round.is_pending() => format!("inconclusive: {}", outcome.pending().unwrap_or_default()),
        (None, None) => {
            let allowed = [(outcome.outcomes.lost, "lost"), (outcome.outcomes.duplicated, "duplicated")];
            let allowed = allowed
                .into_iter()
                .filter_map(|(count, what)| Some(format!(", {} {what}", count.filter(|it| *it > 0)?)));
            results::OK.to_owned() + &allowed.collect::<String>()
        }
    };
    format!("{:>4}  {:<FAULT_WIDTH$} {:>5.1} s  {result}", round.run, round.name, round.took.as_secs_f64())
}

/// Explains the failure of a round, or its pending input.
pub fn explanation(round: &SearchedRound) -> String {
    let outcome = &round.done.outcome;
    let mut text = format!("\n{} in run {}: {}\n", results::run_status(outcome), round.run, round.name);
    text += &results::wrap(&results::verdict(outcome), "");
    text += &results::service_explanation(outcome.service.as_ref(), "");
    text += &next_steps(round);
    if let Some(id) = round.finding_id() {
        text += &format!("To accept this finding, search with --accept {} REASON\n", results::quoted(&id));
    }
    text
}

/// Returns the lines with the report and the commands for the run directory of a round, if it has one.
fn next_steps(round: &SearchedRound) -> String {
    let Some(path) = &round.folder else { return String::new() };
    let report = path.join(folder::REPORT);
    let quoted = results::quoted(&path.to_string_lossy());
    let mut text = format!("report: {}\nreplay: gregor sim replay {quoted}\n", report.display());
    if round.stage.is_some() && !round.is_pending() {
        text += &match is_minimal(round) {
            true => format!("pin:    gregor sim pin {quoted} --name NAME\n"),
            false => format!("shrink: gregor sim shrink {quoted}\n"),
        };
    }
    text += &format!("rerun:  gregor sim run {quoted} --repeat 5\n");
    let missing = references::missing_variables(&round.scenario, Omission::Variables);
    if !missing.is_empty() {
        text += &format!("To shrink or rerun it, export {}: the directory has no such values.\n", missing.join(", "));
    }
    text
}

/// Returns whether shrinking can make a failure neither smaller nor more frequent.
fn is_minimal(round: &SearchedRound) -> bool {
    let is_first_round = round.done.outcome.service.iter().all(|summary| summary.earlier_rounds.is_empty());
    is_first_round && round.scenario.timeline.len() == 1 && round.repeats.iter().all(|is_same| *is_same)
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
    let failed = search.distinct_failures().into_iter().map(|index| &search.rounds[index]);
    let of_service =
        |round: &&SearchedRound| round.done.outcome.failure.iter().any(|it| it.kind == FailureKind::Service);
    let rate = |SearchedRound { run, repeats, .. }: &SearchedRound| match repeats.iter().filter(|same| **same).count() {
        _ if repeats.is_empty() => format!("Run {run} has not been repeated."),
        same => format!("Repeated, run {run} failed in the same way {same} of {} times.", repeats.len()),
    };
    failed.filter(of_service).map(rate).collect()
}

/// Says what a verdict rests on, and what the search has left out.
fn grounds(search: &ServiceSearchReport, ending: SearchEnding) -> String {
    // The explanation of a failure has its own grounds, and no further fault would change the verdict.
    if ending == SearchEnding::Failed {
        return "The search stopped at this failure; --keep-going goes on.".into();
    }
    let inconclusive = search.rounds.iter().filter(|round| round.inconclusive.is_some() || round.is_pending()).count();
    let has_outlasted =
        search.rounds.iter().flat_map(|round| &round.done.outcome.service).any(|it| it.has_outlasted_outage);
    let mut left_out: Vec<String> = search.left_out.iter().map(|what| (*what).into()).collect();
    if has_outlasted {
        left_out.push(format!(
            "an outage longer than its retries of Produce, which went on for {} s (--outage)",
            search.outage.as_secs()
        ));
    }
    if ending == SearchEnding::TimeLimit {
        let has_combined = search.conclusive().any(|round| round.stage == Some(Stage::Combinations));
        let combinations = if has_combined { "further combinations" } else { "combinations of faults" };
        left_out.push(format!("the same faults at further requests, and {combinations} (--for 20m)"));
    }
    if let all @ [first, ..] = &search.without_request()[..] {
        let count = counted(all.len(), "fault");
        left_out.push(format!("{count} of requests that it did not send again, such as '{first}'"));
    }
    let all = [
        (true, format!("The search has faults for {}.", search.apis.join(", "))),
        (
            true,
            format!("A run waits at least {} s for a missing output (--settles-within).", search.window.as_secs_f64()),
        ),
        (inconclusive > 0, format!("Inconclusive: {}.", counted(inconclusive, "fault"))),
        (search.cut_off() > 0, format!("Cut off: {}.", counted(search.cut_off(), "run"))),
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
            Stage::Rebalances => "rebalance",
            Stage::ErrorPaths => "error path",
            Stage::Combinations => unreachable!("only single faults have kinds"),
        };
        format!("{tried} of {planned} {name}")
    };
    let word = match search.rounds.iter().any(SearchedRound::is_failure) {
        true => "Failed",
        false if problems.is_empty() => "Passed",
        false => "Inconclusive",
    };
    let stages = Vec::from_iter(search.coverage().into_iter().map(of_stage));
    let runs: SortedSet<usize> = search.conclusive().map(|round| round.run).collect();
    let combinations = search.conclusive().filter(|round| round.stage == Some(Stage::Combinations)).count();
    let tried = match stages.join(", ") {
        kinds if kinds.is_empty() => "no fault".into(),
        kinds => format!("{kinds} faults, {}", counted(combinations, "combination")),
    };
    let accepted = match search.accepted().len() {
        0 => String::new(),
        count => format!(", with {}", counted(count, "accepted finding")),
    };
    format!("{word}{accepted}: {} in {:.0} s tried {tried}.", counted(runs.len(), "run"), took.as_secs_f64())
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
    search.rounds.sort_by_key(|round| round.run);
    let selected = |round: &SearchedRound| SelectedScenario {
        source: round.done.job.source.clone(),
        name: search.name.clone(),
        variant: Some(format!("run {}: {}", round.run, round.name)),
        scenario: Scenario { title: search.title.clone(), ..round.scenario.clone() },
    };
    let selected: Vec<SelectedScenario> = search.rounds.iter().map(selected).collect();
    let finished = search.rounds.iter().map(|round| round.done.clone()).collect();
    let mut report = BatchReport::new(BatchCommand::Service, &selected, finished);
    report.seconds = took.as_secs_f64();
    report.problems = search.problems(ending, took);
    let grounds = (!search.apis.is_empty()).then(|| grounds(&search, ending));
    let verdict = verdict(&search, &report.problems, took);
    let covered = Vec::from_iter(grounds.iter().chain([&verdict]).cloned()).join(" ");
    let mut remarks = [search.accepted(), search.warnings()].concat();
    if report.problems.is_empty() && search.distinct_failures().is_empty() {
        remarks.extend(search.unused_waivers());
    }
    report.notes = remarks.iter().cloned().chain([covered.clone()]).collect();
    files.write(&report)?;

    let mut document = report.document();
    let repeated = search.rounds.iter().filter(|round| !round.repeats.is_empty()).map(|round| {
        let failed = round.repeats.iter().filter(|is_same| **is_same).count();
        serde_json::json!({ "run": round.run, "repeats": round.repeats.len(), "failed": failed })
    });
    document["covered"] = covered.into();
    document["accepted"] = search.accepted().into();
    document["rates"] = repeated.collect();
    if let Some(round) = search.rounds.iter().find(|round| is_unusable(&round.done.outcome)) {
        batch.print_result("", &document)?;
        let outcome = &round.done.outcome;
        let reason = describe_baseline_failure(outcome).unwrap_or_else(|| uncapitalized(&outcome.verdict()));
        let details = results::service_explanation(outcome.service.as_ref(), "");
        let message = format!("{}\n{details}{}", reason.trim_end_matches('.'), next_steps(round));
        return Err(CliError::usage(message.trim_end()));
    }
    if let Some(paragraph) = search.first_output.take() {
        let summary = ServiceSummary { explanation: vec![paragraph], ..ServiceSummary::default() };
        batch.print_status(results::service_explanation(Some(&summary), "").trim_end());
    }
    let problems = report.problems.iter().map(|problem| format!("Not passed: {problem}."));
    let paragraphs = rates(&search).into_iter().chain(remarks).chain(grounds).chain(problems);
    let text: String = paragraphs.map(|paragraph| results::wrap(&paragraph, "")).collect();
    batch.print_result(&format!("\n{text}{verdict}\n"), &document)?;
    Ok(match batch_command::exit_code(&report.runs) {
        0 if ending == SearchEnding::Interrupted => EXIT_INTERRUPTED,
        0 if !report.problems.is_empty() => EXIT_INCONCLUSIVE,
        code => code,
    })
}
