//! What a search of a service prints: a row for each run, the explanation of each failure, and what it has covered.

use super::{blame_baseline, failure_name, is_unusable};
use crate::{
    commands::sim::subcommands::{
        batch::{self, BatchArgs, EXIT_TOO_FEW_RUNS, ResultFiles},
        batch_report::BatchReport,
        folder,
        results::{self, counted},
        selection::SelectedScenario,
    },
    output::CliError,
};
use service::search::{Plan, Planner, STALLED, Stage};
use sim::{
    external::{ServiceSummary, UNUSABLE},
    run::{FailureKind, RunFailure, RunOutcome},
    scenario::{EFFECTS, Scenario},
    search::driver::JobResult,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

/// A cluster that has lost this much time against the wall clock may itself have made the service's requests time out.
const LAG_SECONDS_MAX: f64 = 10.0;
/// The exit code of a process that SIGINT has ended.
const EXIT_INTERRUPTED: u8 = 130;
const FAULT_WIDTH: usize = 62;

/// Why a search has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Complete,
    Failed,
    TimeLimit,
    Interrupted,
}

/// One run of a search.
pub struct SearchedRun {
    number: usize,
    name: String,
    /// `None` for a run without faults.
    stage: Option<Stage>,
    pub scenario: Scenario,
    pub done: JobResult,
    folder: Option<PathBuf>,
    pub took: Duration,
    /// Why the run says nothing about its faults.
    inconclusive: Option<String>,
    /// Whether the run is inconclusive because the service did not work, and not because its fault was never due.
    has_misfired: bool,
    /// Whether each repetition has failed in the same way.
    pub repeats: Vec<bool>,
}

impl SearchedRun {
    pub fn new(
        number: usize,
        (scenario, plan): (Scenario, Option<&Plan>),
        mut done: JobResult,
        folder: Option<PathBuf>,
        took: Duration,
    ) -> Self {
        let (outcome, stage) = (&mut done.outcome, plan.map(|plan| plan.stage));
        let has_lagged = outcome.service.as_ref().is_some_and(|summary| summary.lag_seconds > LAG_SECONDS_MAX);
        let inconclusive = match &outcome.failure {
            _ if plan.is_none() => None,
            None => outcome.service.as_ref().and_then(|summary| summary.inconclusive.clone()),
            Some(failure) if failure.name == UNUSABLE => Some(match failure.what.split_once(" within ") {
                Some((what, _)) => format!("{what} in time: lower --jobs if the host is overloaded"),
                None => failure.what.clone(),
            }),
            Some(failure) => (failure.name == STALLED && has_lagged).then(|| "the host is overloaded".to_owned()),
        };
        let has_misfired = inconclusive.is_some() && outcome.failure.is_some();
        if let Some((why, summary)) = inconclusive.as_ref().zip(outcome.service.as_mut()) {
            (outcome.failure, summary.inconclusive) = (None, Some(why.clone()));
        }
        let name = plan.map_or("no fault", |plan| &plan.name).to_owned();
        Self { number, name, stage, scenario, done, folder, took, inconclusive, has_misfired, repeats: Vec::new() }
    }

    pub fn is_failure(&self) -> bool {
        self.done.has_failed()
    }

    pub fn row(&self) -> String {
        let outcome = &self.done.outcome;
        let result = match (&self.inconclusive, &outcome.failure) {
            _ if self.done.other_hash.is_some() => format!("{}: its replay differs", results::BUG),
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
        format!("{:>4}  {:<FAULT_WIDTH$} {:>5.1} s  {result}", self.number, self.name, self.took.as_secs_f64())
    }

    fn explanation(&self) -> String {
        let outcome = &self.done.outcome;
        let mut text =
            format!("\n{} in run {}: {}\n", results::status(outcome.failure.as_ref()), self.number, self.name);
        text += &results::wrap(&results::verdict(outcome), "");
        text += &results::service_explanation(outcome.service.as_ref(), "");
        if outcome.failure.as_ref().is_some_and(|failure| failure.kind == FailureKind::Service) {
            let (same, all) = (self.repeats.iter().filter(|is_same| **is_same).count(), self.repeats.len());
            text += &match all {
                0 => "\nThere was no time to repeat the run.\n".to_owned(),
                _ => format!(
                    "\nWith the same faults, the service failed in the same way in {same} of {all} further runs.\n"
                ),
            };
        }
        if let Some(path) = &self.folder {
            let (report, quoted) = (path.join(folder::REPORT), folder::quoted(&path.to_string_lossy()));
            text += &format!("report: {}\nreplay: gregor sim replay {quoted}\n", report.display());
            text += &format!("shrink: gregor sim shrink {quoted}\nrerun:  gregor sim run {quoted} --repeat 5\n");
        }
        text
    }
}

pub fn heading() -> String {
    format!("\n{:>4}  {:<FAULT_WIDTH$} {:>7}  RESULT", "RUN", "FAULTS", "TIME")
}

fn place(topic: &str) -> String {
    if topic == EFFECTS { "the effects".into() } else { format!("'{topic}'") }
}

/// Says what the run without faults has shown, which every other run is compared with.
pub fn describe_baseline(scenario: &Scenario, summary: &ServiceSummary, took: Duration) -> String {
    let inputs = scenario.input_count();
    let of_topic = |(topic, counts): (&String, &BTreeMap<String, u32>)| {
        let (outputs, place) = (counted(counts.values().sum::<u32>() as usize, "output"), place(topic));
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

/// Makes a run without faults fail because its outputs are not those of the first.
pub fn blame_difference(outcome: &mut RunOutcome, first: &ServiceSummary) {
    let difference = outcome.service.iter().flat_map(|summary| &summary.counts).find_map(|(topic, counts)| {
        let earlier = first.counts.get(topic)?;
        let id = earlier.keys().chain(counts.keys()).find(|id| earlier.get(*id) != counts.get(*id))?;
        let [earlier, now] = [earlier, counts].map(|counts| counts.get(id).copied().unwrap_or(0));
        let advice = match service::is_made_up(id) {
            true => "let it send the lines of $GREGOR_INPUT",
            false => "reset its state with --setup, or judge an aggregate with --check",
        };
        Some(format!(
            "{id} has {} in {} in one run without faults, and {now} in the next: {advice}",
            counted(earlier as usize, "output"),
            place(topic)
        ))
    });
    match difference.filter(|_| outcome.failure.as_ref().is_none_or(|failure| failure.kind == FailureKind::Service)) {
        Some(what) => {
            outcome.failure =
                Some(RunFailure { kind: FailureKind::Scenario, name: UNUSABLE.into(), what, ..RunFailure::default() });
            outcome.service.iter_mut().for_each(|summary| summary.explanation.clear());
        }
        None => blame_baseline(outcome),
    }
}

/// The results of a search.
pub struct ServiceSearchReport {
    name: String,
    title: String,
    pub runs: Vec<SearchedRun>,
    /// The names of the runs that are under way, by number.
    pub unfinished: BTreeMap<usize, String>,
    /// The number of plans of each stage, or `None` if only the time limits it.
    planned: BTreeMap<Stage, Option<usize>>,
    /// The names of the plans without which the search does not pass.
    pub required: Vec<String>,
    /// What the search does not try, and how to include it.
    left_out: Vec<&'static str>,
}

impl ServiceSearchReport {
    pub fn new(name: &str, scenario: &Scenario) -> Self {
        let (name, title) = (name.to_owned(), scenario.title.clone());
        Self {
            name,
            title,
            runs: Vec::new(),
            unfinished: BTreeMap::new(),
            planned: BTreeMap::new(),
            required: Vec::new(),
            left_out: Vec::new(),
        }
    }

    pub fn plan(&mut self, planner: &Planner<'_>, enumerated: &[Plan], seeds: Option<u64>) {
        for stage in [Stage::SingleFaults, Stage::Rebalances] {
            self.planned.insert(stage, Some(enumerated.iter().filter(|plan| plan.stage == stage).count()));
        }
        self.planned.insert(Stage::Combinations, seeds.map(|seeds| seeds as usize));
        let is_alone = planner.base.service().is_some_and(|service| service.clients == 1);
        let sees_no_state = planner.base.service().is_some_and(|it| it.check.is_empty() && it.effects.is_empty());
        let left_out = [
            (is_alone && planner.profile.joins_group, "rebalances between instances (--instances 2)"),
            (
                planner.profile.reads_uncommitted && !planner.tries_aborted_input(),
                "aborted input, which its read_uncommitted consumer would receive (--aborted-input)",
            ),
            (
                sees_no_state,
                "a look at state outside Kafka, where a redelivered input may count twice (--check or --effects)",
            ),
        ];
        self.left_out = left_out.into_iter().filter_map(|(applies, what)| applies.then_some(what)).collect();
    }

    /// Returns the index of the first run with each kind of failure. A stall comes last.
    pub fn distinct_failures(&self) -> Vec<usize> {
        let (mut seen, name) = (BTreeSet::new(), |index: &usize| failure_name(&self.runs[*index].done.outcome));
        let mut all: Vec<usize> =
            (0..self.runs.len()).filter(|index| self.runs[*index].is_failure() && seen.insert(name(index))).collect();
        all.sort_by_key(|index| name(index) == Some(STALLED));
        all
    }

    fn conclusive(&self) -> impl Iterator<Item = &SearchedRun> {
        self.runs.iter().filter(|run| run.stage.is_some() && run.inconclusive.is_none())
    }

    fn coverage(&self, ending: Ending, took: Duration) -> String {
        let of_stage = |(stage, planned): (&Stage, &Option<usize>)| {
            let count = self.conclusive().filter(|run| run.stage == Some(*stage)).count();
            let name = match stage {
                Stage::SingleFaults => "single faults",
                Stage::Rebalances => "rebalances",
                Stage::Combinations => "combinations with faults of the cluster",
            };
            (*planned != Some(0))
                .then(|| format!("{count}{} {name}", planned.map_or(String::new(), |all| format!(" of {all}"))))
        };
        let stages: Vec<String> = self.planned.iter().filter_map(of_stage).collect();
        let mut sentences = vec![format!("Covered in {:.0} s: {}.", took.as_secs_f64(), stages.join(", "))];
        let inconclusive = self.runs.iter().filter(|run| run.inconclusive.is_some()).count();
        sentences.extend((inconclusive > 0).then(|| format!("Inconclusive: {}.", counted(inconclusive, "run"))));
        sentences.extend(match ending {
            Ending::Complete => None,
            Ending::Failed => Some("The search stopped at this failure; --keep-going goes on.".into()),
            Ending::TimeLimit => Some("The time limit ended the search; --for sets another.".into()),
            Ending::Interrupted => Some("The search was interrupted.".into()),
        });
        sentences.extend((!self.left_out.is_empty()).then(|| format!("Not tried: {}.", self.left_out.join("; "))));
        sentences.join(" ")
    }

    /// Returns the first warning of each kind.
    fn warnings(&self) -> Vec<String> {
        let (mut kinds, mut all) = (BTreeSet::new(), Vec::new());
        for run in &self.runs {
            let warnings = run.done.outcome.service.iter().flat_map(|summary| &summary.warnings);
            let new = warnings.filter(|warning| kinds.insert(warning.rsplit(' ').take(4).collect::<Vec<_>>()));
            all.extend(new.map(|warning| format!("Warning: in run {}, {warning}.", run.number)));
        }
        all
    }

    /// Returns why the search does not pass, apart from the runs that have failed.
    fn problems(&self, ending: Ending) -> Vec<String> {
        if ending == Ending::Interrupted {
            return vec!["the search was interrupted".into()];
        }
        if self.runs.iter().any(SearchedRun::is_failure) {
            return Vec::new();
        }
        let cut_off = |(number, name)| format!("run {number} ({name}) had not ended at the time limit");
        let mut all: Vec<String> = self.unfinished.iter().map(cut_off).collect();
        let is_tried = |name: &&String| self.runs.iter().any(|run| run.name == **name && !run.has_misfired);
        let (tried, kinds) = (self.required.iter().filter(is_tried).count(), self.required.len());
        if tried < kinds {
            all.push(format!("only {tried} of the {kinds} kinds of single fault were tried: write --for 20m"));
        }
        if all.is_empty() && self.conclusive().count() == 0 {
            all.push("no fault has fired".into());
        }
        all
    }

    fn text(&self, coverage: &str, problems: &[String]) -> String {
        let mut text: String =
            self.distinct_failures().into_iter().map(|index| self.runs[index].explanation()).collect();
        text.push('\n');
        text.extend(self.warnings().iter().map(|warning| results::wrap(warning, "")));

        if problems.is_empty() && !self.runs.iter().any(SearchedRun::is_failure) {
            text += &format!(
                "Passed: the service kept its promise in {} with faults.\n",
                counted(self.conclusive().count(), "run")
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
        mut self,
        ending: Ending,
        took: Duration,
        (batch, files): (&BatchArgs, ResultFiles),
    ) -> Result<u8, CliError> {
        self.runs.sort_by_key(|run| run.number);
        let selected = |run: &SearchedRun| SelectedScenario {
            source: run.done.job.source.clone(),
            name: self.name.clone(),
            variant: Some(format!("run {}: {}", run.number, run.name)),
            scenario: Scenario { title: self.title.clone(), ..run.scenario.clone() },
        };
        let selected: Vec<SelectedScenario> = self.runs.iter().map(selected).collect();
        let mut report = BatchReport::new("sweep", &selected, self.runs.iter().map(|run| run.done.clone()).collect());
        report.seconds = took.as_secs_f64();
        report.problems = self.problems(ending);
        let coverage = self.coverage(ending, took);
        report.notes = self.warnings().into_iter().chain([coverage.clone()]).collect();
        files.write(&report)?;

        let mut document = report.document(batch.twice);
        let rates = self.runs.iter().filter(|run| !run.repeats.is_empty()).map(|run| {
            let failed = run.repeats.iter().filter(|is_same| **is_same).count();
            serde_json::json!({ "run": run.number, "repeats": run.repeats.len(), "failed": failed })
        });
        (document["covered"], document["rates"]) = (coverage.clone().into(), rates.collect());
        if let Some(run) = self.runs.iter().find(|run| is_unusable(&run.done.outcome)) {
            batch.print_result("", &document)?;
            let details = results::service_explanation(run.done.outcome.service.as_ref(), "");
            let message =
                format!("{}\n{details}", run.done.outcome.verdict().replacen("The", "the", 1).trim_end_matches('.'));
            return Err(CliError::usage(message.trim_end()));
        }
        batch.print_result(
            &self.text(if self.planned.is_empty() { "" } else { &coverage }, &report.problems),
            &document,
        )?;
        Ok(match batch::exit_code(&report.runs) {
            0 if ending == Ending::Interrupted => EXIT_INTERRUPTED,
            0 if !report.problems.is_empty() => EXIT_TOO_FEW_RUNS,
            code => code,
        })
    }
}
