//! Pure. The results of a batch of runs as text, Markdown and JSON.

use super::{
    checklist::{self, CheckedItem},
    results::{self, OutcomeTable, counted, escape_markdown, wrap},
};
use analysis::{
    failure,
    report::advice::{self, AdviceItem},
    state::format_failure_state,
};
use batch::{self, driver::JobResult, folder, lagging_followers::LaggingRun, selection::SelectedScenario};
use collections::{SortedMap, SortedSet};
use history::outcomes::OutcomeName;
use knowledge::advice::{ConfigChange, Trial};
use serde_json::{Value, json};
use sim::{
    built_in,
    external::ServiceSummary,
    run::describe_checks,
    scenario::{assertion::AssertionVerdict, fault::FaultKind},
    search::token::{ReplayToken, SWARM},
};
use std::path::{Path, PathBuf};

/// The most seeds of one variant that get a row each.
const SEED_ROWS_MAX: usize = 5;
/// The most runs that get a row each.
const RUN_ROWS_MAX: usize = 40;
/// The most seeds or directories that a sentence lists.
const LISTED_MAX: usize = 8;
/// Explains a table that has one row for several runs.
const WORST_VALUES: &str = "Each value is the worst of its runs: the fewest acknowledged, the highest of the others.";

/// Explains a sweep that misses a limit on an outage.
const OUTAGES_IN_SWEEP: &str = "Random faults can be longer than those of the file, and can overlap. To judge only what \
                                happens to the records, sweep a copy without the limits on outages.";

/// Where `docs/replay.md` unpacks the artifact of a CI job. In the project itself, the next run would remove its runs.
const DOWNLOADS: &str = "../failed";

/// Introduces the waivers of an inconclusive run.
pub const HOW_TO_WAIVE: &str = "If the result holds all the same, say why at the top of the scenario:";

/// A command that executes a batch.
#[derive(Clone, Copy, Debug)]
pub enum BatchCommand {
    /// `gregor sim run`.
    Run,
    /// `gregor sim sweep`.
    Sweep,
    /// `gregor sim service`.
    Service,
    /// `gregor sim selftest scenarios`.
    SelftestScenarios,
    /// `gregor sim selftest sweep`.
    SelftestSweep,
}

impl BatchCommand {
    /// Returns the words that follow `gregor sim`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Run => "run",
            Self::Sweep => "sweep",
            Self::Service => "service",
            Self::SelftestScenarios => "selftest scenarios",
            Self::SelftestSweep => "selftest sweep",
        }
    }

    /// Returns whether gregor chooses the faults, and not the author of a scenario.
    pub fn has_random_faults(self) -> bool {
        matches!(self, Self::Sweep | Self::Service | Self::SelftestSweep)
    }
}

/// One run of a batch.
pub struct FinishedRun<'a> {
    /// Why the service of a scenario file was not tested, as a clause. A search judges its rounds together instead.
    pub untested: Option<String>,
    /// The scenario, unless it was generated from the seed.
    pub selected: Option<&'a SelectedScenario>,
    /// The result.
    pub done: JobResult,
    /// The run directory, if one was written.
    pub folder: Option<PathBuf>,
    /// The changes of configuration that were tried.
    pub trials: Vec<Trial>,
    /// The further run with lagging followers, if there was one.
    pub lagging_run: Option<LaggingRun>,
}

impl FinishedRun<'_> {
    /// Returns the short name of the scenario.
    pub fn name(&self) -> &str {
        self.selected.map_or(SWARM, |selected| &selected.name)
    }

    /// Returns the name of the variant.
    pub fn variant(&self) -> Option<&str> {
        self.selected.and_then(|selected| selected.variant.as_deref())
    }

    /// Names the run in words: its scenario, variant and seed.
    pub fn describe(&self) -> String {
        results::describe_run(self.name(), self.variant(), self.done.job.seed)
    }

    /// Returns whether the run is one of a user's service, which only its recording can repeat.
    pub fn has_service(&self) -> bool {
        self.selected.is_some_and(|selected| selected.scenario.service().is_some())
    }

    /// Returns the word at the end of the run's row.
    pub fn status(&self) -> &'static str {
        if self.done.other_hash.is_some() {
            return results::BUG;
        }
        if self.untested.is_some() {
            return results::INCONCLUSIVE;
        }
        results::run_status(&self.done.outcome)
    }

    /// Returns the result in one sentence.
    pub fn verdict(&self) -> String {
        if let (Some(why), None) = (&self.untested, &self.done.other_hash) {
            return format!("Inconclusive: {why}.");
        }
        let hash = &self.done.outcome.hash;
        let leak = |other| format!("Bug in gregor: the run is not deterministic: its hashes are {hash} and {other}.");
        self.done.other_hash.as_ref().map_or_else(|| results::verdict(&self.done.outcome), leak)
    }

    /// Returns the verdict, the causes of a failure, or else the open questions.
    pub fn explanation(&self) -> Vec<String> {
        let outcome = &self.done.outcome;
        // A service has its own explanation.
        let selected = self.selected.filter(|_| !self.has_service());
        let missed = selected.into_iter().flat_map(|selected| failure::causes(&selected.scenario, outcome));
        let questions = results::question_paragraphs(outcome.failure.as_ref(), &outcome.questions);
        [self.verdict()].into_iter().chain(missed.map(results::paragraph)).chain(questions).collect()
    }

    /// Returns the line of a scenario file that waives the open questions.
    pub fn waivers(&self) -> String {
        self.done.outcome.questions.waivers()
    }

    /// Returns what the further runs have shown: the changes that have helped, or the loss with lagging followers.
    pub fn advice(&self) -> Vec<AdviceItem> {
        let mut items = advice::items(&self.trials, true, ConfigChange::to_string);
        items.extend(self.lagging_run.as_ref().map(LaggingRun::advice));
        items
    }

    /// Returns the argument of `gregor sim replay`.
    fn replay(&self) -> Option<String> {
        let token = || (!self.has_service()).then(|| ReplayToken::of(&self.done.job).to_string());
        self.folder.as_ref().map(|path| path.display().to_string()).or_else(token)
    }

    /// Returns the command that replays the run. A run with a service needs its directory for that.
    pub fn replay_command(&self) -> Option<String> {
        Some(format!("gregor sim replay {}", results::quoted(&self.replay()?)))
    }

    /// Returns the path of the run's directory after the download of a CI job's artifact, unless `--out` has moved it.
    fn downloaded_folder(&self) -> Option<String> {
        let path = self.folder.as_ref().filter(|path| path.starts_with(folder::RUNS))?;
        Some(Path::new(DOWNLOADS).join(path).display().to_string())
    }

    /// Returns the run as an element of `results`.
    fn result(&self) -> Value {
        let JobResult { job, outcome, .. } = &self.done;
        let mut result = json!({
            "scenario": self.name(),
            "title": self.selected.map(|selected| &selected.scenario.title),
            "seed": job.seed,
            "variant": self.variant(),
            "defaults": self.selected.map(|selected| selected.scenario.cluster.defaults),
            "assumptions": self.selected.map(|selected| selected.scenario.assumptions()),
            "status": self.status().to_lowercase(),
            "passed": self.status() == results::OK,
            "violations": outcome.violations(),
            "faults_injected": outcome.faults_injected(),
            "outcomes": outcome.outcomes,
            "scoped_outcomes": outcome.scoped,
            "accounting": outcome.fates,
            "verdict": self.verdict(),
            "missed": outcome.missed,
            "assertions": results::assertions_json(outcome),
            "findings": outcome.findings,
            "advice": advice::to_json(&self.trials),
            "questions": outcome.questions,
            "lagging_followers": self.lagging_run,
            "caveats": outcome.caveat_sentences(),
            "omitted_steps": outcome.omission_sentences(),
            "withheld_faults": outcome.withheld_faults,
            "unguaranteed_partitions": outcome.unguaranteed_partitions,
            "checked": outcome.checked,
            "exemptions": outcome.exemptions,
            "hash": outcome.hash,
            "replay": self.replay(),
        });
        if let Some(ServiceSummary { explanation, warnings, inconclusive, pending, .. }) = &outcome.service {
            let warnings: Vec<&String> = warnings.iter().map(|warning| &warning.text).collect();
            result["service"] = json!({
                "explanation": explanation,
                "warnings": warnings,
                "inconclusive": inconclusive,
                "pending": pending,
            });
        }
        result
    }

    /// Returns the run as an element of `failures`.
    fn failure(&self) -> Value {
        let JobResult { job, outcome, other_hash } = &self.done;
        let failure = outcome.failure.as_ref();
        json!({
            "scenario": self.name(),
            "seed": job.seed,
            "variant": self.variant(),
            "kind": failure.map(|failure| failure.kind),
            "name": failure.map(|failure| &failure.name),
            "message": failure.map(|failure| &failure.what),
            "at_seconds": failure.map(|failure| failure.at_seconds),
            "after_faults": failure.map(|failure| failure.after_faults),
            "is_deterministic": other_hash.is_none(),
            "replay": if self.has_service() { self.replay() } else { Some(ReplayToken::of(job).to_string()) },
            "folder": self.folder.as_ref().map(|path| path.display().to_string()),
        })
    }
}

/// The results of a batch.
pub struct BatchReport<'a> {
    /// The command that has executed it.
    pub command: BatchCommand,
    /// The runs, by scenario, variant and seed.
    pub runs: Vec<FinishedRun<'a>>,
    /// The run directories that earlier commands wrote for the same scenarios.
    pub earlier_folders: Vec<PathBuf>,
    /// Why the command fails apart from its runs, each in one sentence.
    pub problems: Vec<String>,
    /// What the page of a CI job says below the results, each as a paragraph.
    pub notes: Vec<String>,
    /// How many of the runs were executed twice.
    pub repeated: usize,
    /// The real time that the batch took, in seconds.
    pub seconds: f64,
    /// The CPU time of the command itself, and of the runs for its reports and its advice, in seconds.
    pub further_cpu_seconds: f64,
    /// Whether every scenario has a row in the table of outcomes.
    pub is_verbose: bool,
}

impl<'a> BatchReport<'a> {
    /// Orders the results as `scenarios` are.
    pub fn new(command: BatchCommand, scenarios: &'a [SelectedScenario], mut all: Vec<JobResult>) -> Self {
        let index = |done: &JobResult| scenarios.iter().position(|selected| selected.source == done.job.source);
        all.sort_by_cached_key(|done| (index(done), done.job.seed, done.job.source.clone()));
        let run = |done: JobResult| {
            let folder = done.outcome.service.as_ref().and_then(|summary| summary.folder.clone());
            let untested = done.outcome.service.as_ref().and_then(|summary| summary.inconclusive.clone());
            let untested = untested.filter(|_| done.outcome.has_passed() && !matches!(command, BatchCommand::Service));
            let selected = index(&done).map(|index| &scenarios[index]);
            FinishedRun { untested, selected, done, folder, trials: Vec::new(), lagging_run: None }
        };
        Self {
            command,
            runs: all.into_iter().map(run).collect(),
            earlier_folders: Vec::new(),
            problems: Vec::new(),
            notes: Vec::new(),
            repeated: 0,
            seconds: 0.0,
            further_cpu_seconds: 0.0,
            is_verbose: false,
        }
    }

    /// Returns the runs of each variant.
    fn variants(&self) -> impl Iterator<Item = &[FinishedRun<'a>]> {
        self.runs.chunk_by(|one, other| (one.name(), one.variant()) == (other.name(), other.variant()))
    }

    /// Returns the failed runs, in groups of one variant, one kind of failure and one cause.
    pub fn failures(&self) -> Vec<Vec<&FinishedRun<'a>>> {
        let mut all = Vec::new();
        for runs in self.variants() {
            let mut groups = SortedMap::<_, Vec<_>>::new();
            for run in runs.iter().filter(|run| run.done.has_failed()) {
                let name = run.done.outcome.failure.as_ref().map(|failure| &failure.name);
                let cause = run.done.outcome.cause_key();
                groups.entry((run.status(), name, cause, run.done.other_hash.is_some())).or_default().push(run);
            }
            all.extend(groups.into_values());
        }
        all
    }

    /// Returns the inconclusive runs, in groups of one variant and the same open questions or cause.
    pub fn inconclusive(&self) -> Vec<Vec<&FinishedRun<'a>>> {
        let mut all = Vec::new();
        for runs in self.variants() {
            let mut groups = SortedMap::<_, Vec<_>>::new();
            for run in runs.iter().filter(|run| run.status() == results::INCONCLUSIVE) {
                groups.entry((&run.done.outcome.questions.open, run.done.outcome.cause_key())).or_default().push(run);
            }
            all.extend(groups.into_values());
        }
        all
    }

    fn is_sweep(&self) -> bool {
        self.command.has_random_faults()
    }

    /// Returns the scenario if all runs are of one file.
    fn only_scenario(&self) -> Option<&SelectedScenario> {
        let first = self.runs.first()?;
        first.selected.filter(|_| self.runs.iter().all(|run| run.name() == first.name()))
    }

    /// Returns whether the question about a variant is what its faults cost, which the table of outcomes answers.
    fn asks_for_costs(&self, runs: &[FinishedRun<'_>]) -> bool {
        let is_test = |it: &SelectedScenario| it.variant.is_none() && checklist::states_anything(&it.scenario);
        self.is_sweep() || runs[0].has_service() || !runs[0].selected.is_some_and(is_test)
    }

    /// Returns the runs of each variant that the table has.
    fn tabulated(&self) -> impl Iterator<Item = &[FinishedRun<'a>]> {
        self.variants().filter(|runs| self.is_verbose || self.asks_for_costs(runs))
    }

    /// Returns whether the table has a row for each variant, and not for each run.
    fn is_aggregated(&self) -> bool {
        let is_long = self.tabulated().flatten().count() > RUN_ROWS_MAX;
        is_long || self.tabulated().any(|runs| self.is_sweep() || runs.len() > SEED_ROWS_MAX)
    }

    /// Returns the status and the name of each variant that the table does not judge alone, and what was checked in it.
    fn checklists(&self) -> Vec<(&'static str, String, Vec<CheckedItem>)> {
        let checklist = |runs: &[FinishedRun<'_>]| {
            let scenario = &runs[0].selected?.scenario;
            let outcomes = Vec::from_iter(runs.iter().map(|run| (run.done.job.seed, &run.done.outcome)));
            let is_test = !self.asks_for_costs(runs);
            let mut items = if is_test { checklist::of_outcomes(scenario, &outcomes) } else { Vec::new() };
            items.extend(checklist::of_assertions(&outcomes));
            let name = match runs {
                [only] => only.describe(),
                _ => Vec::from_iter(
                    [runs[0].name()].into_iter().chain(runs[0].variant()).chain([&*counted(runs.len(), "seed")]),
                )
                .join(", "),
            };
            (is_test || !items.is_empty()).then(|| (worst_status(runs), name, items))
        };
        self.variants().filter_map(checklist).collect()
    }

    fn table(&self) -> Option<OutcomeTable> {
        self.tabulated().next()?;
        let by_variant = self.only_scenario().is_some_and(|selected| selected.variant.is_some());
        let row = |runs: &[FinishedRun<'_>]| {
            let name = (!by_variant).then(|| runs[0].name());
            let label = name.into_iter().chain(runs[0].variant()).collect::<Vec<_>>().join(" ");
            (label, batch::worst(runs.iter().map(|run| run.done.outcome.outcomes)), worst_status(runs))
        };
        let is_aggregated = self.is_aggregated();
        let groups: Vec<_> =
            self.tabulated().flat_map(|runs| runs.chunks(if is_aggregated { runs.len() } else { 1 })).collect();
        let rows: Vec<_> = groups.iter().copied().map(row).collect();
        let table = OutcomeTable::new(if by_variant { "VARIANT" } else { "SCENARIO" }, &rows);
        let worst_by_scope = |runs: &&[FinishedRun<'_>]| {
            let all = || runs.iter().flat_map(|run| &run.done.outcome.scoped);
            let scopes = runs[0].selected.map(|selected| selected.scenario.scopes()).unwrap_or_default();
            let worst = |scope| {
                let outcomes = batch::worst(all().filter(|(own, _)| *own == scope).map(|(_, outcomes)| *outcomes));
                (scope, outcomes)
            };
            Vec::from_iter(scopes.into_iter().map(worst))
        };
        let scoped: Vec<_> = groups.iter().map(worst_by_scope).collect();
        if !is_aggregated {
            let seeds = groups.iter().map(|runs| runs[0].done.job.seed.to_string());
            return Some(table.with_column("SEED", seeds.collect()).with_scopes(&scoped));
        }
        let passed = |runs: &&[FinishedRun<'_>]| format!("{}/{}", with_status(runs, results::OK), runs.len());
        Some(table.with_column("PASSED", groups.iter().map(passed).collect()).with_scopes(&scoped))
    }

    /// Returns the sentences that name the defaults of the runs, and their caveats. One that holds for only some runs
    /// lists their scenarios.
    fn assumptions(&self) -> Vec<String> {
        let mut sentences = SortedMap::<String, Vec<&FinishedRun<'_>>>::new();
        for (run, selected) in self.runs.iter().filter_map(|run| Some((run, run.selected?))) {
            for sentence in run.done.outcome.caveat_sentences().into_iter().chain([selected.scenario.assumptions()]) {
                sentences.entry(sentence).or_default().push(run);
            }
        }
        let scoped = |(sentence, runs): (&String, &Vec<&FinishedRun<'_>>)| {
            let label = |run: &&FinishedRun<'_>| {
                run.variant().filter(|_| self.only_scenario().is_some()).unwrap_or(run.name()).to_owned()
            };
            let mut labels: Vec<String> = runs.iter().map(label).collect();
            labels.dedup();
            if runs.len() == self.runs.len() { sentence.clone() } else { format!("{}: {sentence}", listed(labels)) }
        };
        sentences.iter().rev().map(scoped).collect()
    }

    /// Returns a sentence for each assertion that no run of its variant has evaluated, because the faults were random.
    pub fn unused_assertions(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        for runs in self.variants() {
            let results =
                Vec::from_iter(runs.iter().map(|run| &run.done.outcome.assertions).filter(|all| !all.is_empty()));
            for (index, result) in results.first().into_iter().copied().flatten().enumerate() {
                if results.iter().all(|all| all[index].verdict == AssertionVerdict::Unused) {
                    sentences.push(format!(
                        "no run of {} has evaluated '{}': run more seeds",
                        runs[0].name(),
                        result.assertion
                    ));
                }
            }
        }
        sentences
    }

    /// Returns a sentence for each matrix whose variants all show the same results.
    fn equal_variants(&self) -> Vec<String> {
        let shown = |run: &FinishedRun<'_>| {
            let values = OutcomeName::ALL.map(|name| run.done.outcome.outcomes.get(name).map(|it| name.format(it)));
            (run.done.job.seed, run.status(), values)
        };
        let variants: Vec<_> = self.variants().filter(|runs| runs[0].variant().is_some()).collect();
        let matrices = variants.chunk_by(|one, other| one[0].name() == other[0].name());
        let equal = matrices
            .filter(|all| all.len() > 1 && all.iter().all(|runs| runs.iter().map(shown).eq(all[0].iter().map(shown))));
        let advice = "this scenario does not show what its [matrix] changes";
        equal
            .map(|all| format!("All {} variants of {} give the same results: {advice}.", all.len(), all[0][0].name()))
            .collect()
    }

    /// Returns a sentence for each step that did not happen, and one for all those that a random timeline may skip.
    fn omissions(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        let mut generated = 0;
        let mut withheld = 0;
        let mut of_withheld = Vec::new();
        let has_variants = self.variants().nth(1).is_some();
        for runs in self.variants() {
            if self.is_sweep() || runs[0].selected.is_none_or(|selected| selected.scenario.may_skip_any_step()) {
                generated += runs.iter().map(|run| run.done.outcome.omitted_steps.len()).sum::<usize>();
                withheld += runs.iter().flat_map(|run| run.done.outcome.withheld_faults.values()).sum::<u64>();
                of_withheld.extend(describe_withheld(runs, has_variants));
                continue;
            }
            let mut steps = SortedMap::<_, Vec<_>>::new();
            for run in runs {
                for step in &run.done.outcome.omitted_steps {
                    steps.entry(&step.description).or_default().push(run);
                }
            }
            for runs in steps.values_mut() {
                runs.dedup_by_key(|run| run.done.job.seed);
            }
            sentences.extend(steps.iter().map(|(step, runs)| format!("Omitted in {}: {step}.", describe_runs(runs))));
        }
        let without_target = generated.saturating_sub(withheld as usize);
        if without_target > 0 {
            let steps = counted(without_target, "random step");
            sentences.push(format!("Omitted {steps}, for lack of a target or a condition."));
        }
        sentences.extend(of_withheld);
        sentences
    }

    /// Returns how often each kind of fault was injected.
    fn injected_faults(&self) -> SortedMap<&str, u64> {
        let mut injected: SortedMap<&str, u64> = FaultKind::ALL.iter().map(|kind| (kind.name(), 0)).collect();
        for (kind, count) in self.runs.iter().flat_map(|run| &run.done.outcome.faults) {
            *injected.entry(kind).or_default() += count;
        }
        injected
    }

    /// Returns the number of runs in which each exemption applied.
    fn exemptions(&self) -> SortedMap<&str, u64> {
        let mut runs = SortedMap::<&str, u64>::new();
        for name in self.runs.iter().flat_map(|run| run.done.outcome.exemptions.keys()) {
            *runs.entry(name).or_default() += 1;
        }
        runs
    }

    /// Returns the sentence on what the invariants of all runs have checked.
    fn checks(&self) -> Option<String> {
        let outcomes: Vec<_> = self.runs.iter().map(|run| &run.done.outcome).collect();
        describe_checks(&outcomes)
    }

    fn sum(&self, value: impl Fn(&JobResult) -> f64) -> f64 {
        self.runs.iter().map(|run| value(&run.done)).sum()
    }

    /// Returns the CPU time of the whole command. The second run of a job counts as an average one.
    fn cpu_seconds(&self) -> f64 {
        let repeated_share = self.repeated as f64 / self.runs.len().max(1) as f64;
        self.sum(|done| done.outcome.cpu_seconds) * (1.0 + repeated_share) + self.further_cpu_seconds
    }

    fn count(&self, has: impl Fn(&JobResult) -> bool) -> usize {
        self.runs.iter().filter(|run| has(&run.done)).count()
    }

    fn totals(&self) -> String {
        let faults = counted(self.injected_faults().values().sum::<u64>(), "fault");
        let inconclusive = match with_status(&self.runs, results::INCONCLUSIVE) {
            0 => String::new(),
            count => format!(", {count} inconclusive"),
        };
        let mut names =
            Vec::from_iter(self.runs.iter().filter(|run| run.done.has_failed()).map(|run| run.name().to_owned()));
        names.dedup();
        let is_named = !names.is_empty() && self.runs.iter().any(|run| run.name() != names[0]);
        let names = if is_named { format!(" ({})", listed(names)) } else { String::new() };
        let passed = with_status(&self.runs, results::OK);
        let runs = counted(self.runs.len(), "run");
        format!("{runs}, {passed} passed, {} failed{names}{inconclusive}, {faults} injected", failed(&self.runs))
    }

    /// Formats the results for a terminal.
    pub fn text(&self) -> String {
        let mut text = self.only_scenario().map_or(String::new(), |only| wrap(&only.scenario.title, "") + "\n");
        let checklists = self.checklists();
        for (status, name, items) in &checklists {
            text += &format!("{status:<4}  {name}\n");
            text.extend(items.iter().map(CheckedItem::text));
        }
        if !checklists.is_empty() {
            text.push('\n');
        }
        text.extend(self.table().map(|table| table.text()));
        if self.is_aggregated() {
            text.push_str(&wrap(WORST_VALUES, ""));
        }
        text.extend(self.assumptions().iter().map(|sentence| wrap(sentence, "")));
        for runs in self.failures() {
            text += &format!("\n{} {}\n", runs[0].status(), describe_runs(&runs));
            text.extend(runs[0].explanation().iter().map(|paragraph| wrap(paragraph, "  ")));
            let mutant = results::mutant_lines(runs[0].done.job.mutant.as_deref());
            text.extend(mutant.iter().map(|line| format!("  {line}\n")));
            text += &results::what_led_there(&runs[0].done.outcome, "  ");
            text += &format_failure_state(
                runs[0].done.outcome.failure_state.as_deref(),
                runs[0].done.outcome.subject.as_ref(),
                "  ",
            );
            text.extend(runs[0].advice().iter().map(AdviceItem::text));
            text += &results::service_explanation(runs[0].done.outcome.service.as_ref(), "  ");
            text.extend(runs[0].replay_command().map(|command| format!("  replay: {command}\n")));
            let report = |path: &PathBuf| format!("  report: {}\n", path.join(folder::REPORT).display());
            text.extend(runs[0].folder.as_ref().map(report));
        }
        for runs in self.inconclusive() {
            text += &format!("\n{} {}\n", results::INCONCLUSIVE, describe_runs(&runs));
            text.extend(runs[0].explanation().iter().map(|paragraph| wrap(paragraph, "  ")));
            text.extend(runs[0].advice().iter().map(AdviceItem::text));
            if runs[0].done.outcome.pending().is_some() {
                text += &results::service_explanation(runs[0].done.outcome.service.as_ref(), "  ");
                text.extend(runs[0].replay_command().map(|command| format!("  replay: {command}\n")));
            } else if runs[0].untested.is_none() {
                text += &format!("  {HOW_TO_WAIVE}\n      {}\n", runs[0].waivers());
            }
        }
        text.push('\n');
        for runs in self.variants().filter(|runs| runs[0].has_service()) {
            text += &format!("{}: failed {} of {}\n", runs[0].name(), failed(runs), runs.len());
            let warnings = runs.iter().filter_map(|run| run.done.outcome.service.as_ref()).flat_map(|it| &it.warnings);
            let warnings: SortedSet<&String> = warnings.map(|warning| &warning.text).collect();
            text.extend(warnings.into_iter().map(|warning| wrap(&format!("Warning: {warning}."), "")));
        }
        let misses_outage = |done: &JobResult| done.outcome.missed.iter().any(|missed| missed.name.is_time());
        if self.is_sweep() && self.count(misses_outage) > 0 {
            text.push_str(&wrap(OUTAGES_IN_SWEEP, ""));
        }
        text.extend(self.equal_variants().iter().chain(&self.omissions()).map(|sentence| wrap(sentence, "")));
        if !self.earlier_folders.is_empty() {
            let paths = listed(self.earlier_folders.iter().map(|path| path.display().to_string()).collect());
            text += &wrap(&format!("From earlier runs, not from this one: {paths}"), "");
        }
        let injected = self.injected_faults().into_iter().filter(|(_, count)| *count > 0);
        let injected: Vec<String> = injected.map(|(kind, count)| format!("{kind}={count}")).collect();
        if self.is_sweep() && !injected.is_empty() {
            text += &wrap(&format!("faults: {}", injected.join(" ")), "");
        }
        let exemptions: Vec<String> = self.exemptions().iter().map(|(name, runs)| format!("{name}={runs}")).collect();
        if matches!(self.command, BatchCommand::SelftestSweep) && !exemptions.is_empty() {
            text += &wrap(&format!("runs in which an exemption excused a check: {}", exemptions.join(" ")), "");
        }
        if self.repeated > 0 {
            let different = self.count(|done| done.other_hash.is_some());
            let same = self.repeated.saturating_sub(different);
            text += &format!("determinism check (runs executed twice): {same} identical, {different} different\n");
        }
        text.extend(self.checks().map(|sentence| wrap(&sentence, "")));
        // The sum of no runs is -0.0.
        let minutes = self.sum(|done| done.outcome.virtual_seconds).abs() / 60.0;
        let cpu = self.cpu_seconds();
        let totals = self.totals();
        let seconds = self.seconds;
        text + &format!("{totals}; {minutes:.1} virtual minutes in {seconds:.1} s ({cpu:.1} CPU seconds)\n")
    }

    /// Formats the results for the page of a CI job. Empty lines separate them from other contents of the file.
    pub fn markdown(&self) -> String {
        let mut text = format!("\n### gregor sim {}: {}\n\n", self.command.name(), escape_markdown(&self.totals()));
        text.extend(self.only_scenario().map(|only| escape_markdown(&only.scenario.title) + "\n\n"));
        text.extend(self.problems.iter().map(|problem| format!("**FAIL:** {}\n\n", escape_markdown(problem))));
        let checklists = self.checklists();
        for (status, name, items) in &checklists {
            text += &format!("- **{status}** {}\n", escape_markdown(name));
            text.extend(items.iter().map(CheckedItem::markdown));
        }
        if !checklists.is_empty() {
            text.push('\n');
        }
        text.extend(self.table().map(|table| table.markdown() + "\n"));
        if self.is_aggregated() {
            text.push_str(&format!("{WORST_VALUES}\n\n"));
        }
        for runs in self.failures() {
            text += &format!("#### {} {}\n\n", runs[0].status(), escape_markdown(&describe_runs(&runs)));
            text.extend(runs[0].explanation().iter().map(|paragraph| escape_markdown(paragraph) + "\n\n"));
            text.extend(runs[0].advice().iter().map(|item| item.markdown() + "\n"));
            let outcome = &runs[0].done.outcome;
            let verbatim = results::what_led_there(outcome, "    ")
                + &results::service_explanation(outcome.service.as_ref(), "    ");
            if !verbatim.is_empty() {
                text.push_str(&(verbatim + "\n"));
            }
            let command = match runs[0].downloaded_folder() {
                Some(path) => Some(format!("gregor sim replay {}", results::quoted(&path))),
                None => runs[0].replay_command(),
            };
            text.extend(command.map(|command| format!("Replay: `{command}`\n\n")));
        }
        if self.failures().iter().any(|runs| runs[0].downloaded_folder().is_some()) {
            text += &how_to_replay();
        }
        for runs in self.inconclusive() {
            text += &format!("#### {} {}\n\n", results::INCONCLUSIVE, escape_markdown(&describe_runs(&runs)));
            text.extend(runs[0].explanation().iter().map(|paragraph| escape_markdown(paragraph) + "\n\n"));
            text.extend(runs[0].advice().iter().map(|item| item.markdown() + "\n"));
            if runs[0].done.outcome.pending().is_some() {
                text += &(results::service_explanation(runs[0].done.outcome.service.as_ref(), "    ") + "\n");
            } else if runs[0].untested.is_none() {
                text += &format!("{HOW_TO_WAIVE} `{}`\n\n", runs[0].waivers());
            }
        }
        let checks = Vec::from_iter(self.checks());
        let sentences = [checks, self.assumptions(), self.equal_variants(), self.omissions()].concat();
        text.extend(sentences.iter().chain(&self.notes).map(|sentence| escape_markdown(sentence) + "\n\n"));
        text
    }

    /// Returns the results as one JSON document.
    pub fn document(&self) -> Value {
        let failures = self.runs.iter().filter(|run| run.done.has_failed());
        json!({
            "results": self.runs.iter().map(FinishedRun::result).collect::<Vec<_>>(),
            "runs": self.runs.len(),
            "failed": failed(&self.runs),
            "inconclusive": with_status(&self.runs, results::INCONCLUSIVE),
            "problems": self.problems,
            "notes": self.equal_variants(),
            "run_twice": self.repeated == self.runs.len(),
            "repeated_runs": self.repeated,
            "not_deterministic": self.count(|done| done.other_hash.is_some()),
            "virtual_minutes": self.sum(|done| done.outcome.virtual_seconds) / 60.0,
            "acknowledged": self.runs.iter().filter_map(|run| run.done.outcome.outcomes.acknowledged).sum::<u64>(),
            "runs_with_leader_change": self.count(|done| done.outcome.leader_changes > 0),
            "faults_injected": self.injected_faults(),
            "runs_with_exemption": self.exemptions(),
            "failures": failures.map(FinishedRun::failure).collect::<Vec<_>>(),
            "cpu_seconds": self.cpu_seconds(),
            "seconds": self.seconds,
        })
    }
}

/// Returns the paragraph of a CI job's page that says what its replay commands need.
fn how_to_replay() -> String {
    let checkout = built_in::checkout();
    let build = if checkout.is_modified || checkout.commit.is_empty() {
        format!("build `{}` of gregor", built_in::code_version())
    } else {
        format!("a gregor that is built from commit `{}`", checkout.commit)
    };
    let runs = folder::RUNS;
    format!(
        "To replay a run, use {build}, and download this job's `{runs}` to `{DOWNLOADS}/{runs}`. With the job of \
         `gregor sim init`, write `gh run download RUN_ID --name {runs} --dir {DOWNLOADS}`.\n\n"
    )
}

fn worst_status(runs: &[FinishedRun<'_>]) -> &'static str {
    let worst_first = [results::BUG, results::ERROR, results::FAIL, results::INCONCLUSIVE];
    worst_first.into_iter().find(|status| with_status(runs, status) > 0).unwrap_or(results::OK)
}

fn with_status(runs: &[FinishedRun<'_>], status: &str) -> usize {
    runs.iter().filter(|run| run.status() == status).count()
}

fn failed(runs: &[FinishedRun<'_>]) -> usize {
    runs.iter().filter(|run| run.done.has_failed()).count()
}

/// Describes the faults that the budget has withheld from the runs of one variant. What another variant has survived says
/// nothing about this one.
fn describe_withheld(runs: &[FinishedRun<'_>], names_variant: bool) -> Vec<String> {
    let outcomes = || runs.iter().map(|run| &run.done.outcome);
    let mut always = SortedMap::<&str, u64>::new();
    let mut at_times = 0;
    for (kind, count) in outcomes().flat_map(|outcome| &outcome.withheld_faults) {
        if outcomes().any(|outcome| outcome.faults.get(kind) > Some(&0)) {
            at_times += count;
        } else {
            *always.entry(kind).or_default() += count;
        }
    }

    let subject = match runs[0].variant() {
        _ if !names_variant => "the configuration".to_owned(),
        Some(variant) => format!("{} with {variant}", runs[0].name()),
        None => runs[0].name().to_owned(),
    };
    let mut sentences = Vec::new();
    if at_times > 0 {
        let steps = counted(at_times, "random step");
        sentences.push(format!("Omitted {steps} that {subject} might not have survived at that moment."));
    }
    if !always.is_empty() {
        let counts = Vec::from_iter(always.iter().map(|(kind, count)| format!("{kind}={count}"))).join(" ");
        let advice = " This sweep says nothing about them: `gregor sim check` shows what they cost.";
        let advice = if runs[0].selected.is_some() { advice } else { "" };
        sentences.push(format!("Withheld faults that {subject} may not survive: {counts}.{advice}"));
    }
    sentences
}

/// Names the first of some runs of one variant, and lists the seeds of the others.
fn describe_runs(runs: &[&FinishedRun<'_>]) -> String {
    let mut seeds: Vec<_> = runs.iter().map(|run| run.done.job.seed.to_string()).collect();
    seeds.dedup();
    let others = seeds.split_off(1);
    match others.len() {
        0 => runs[0].describe(),
        1 => format!("{} (also seed {})", runs[0].describe(), listed(others)),
        _ => format!("{} (also seeds {})", runs[0].describe(), listed(others)),
    }
}

/// Lists the first items, and counts the rest.
fn listed(mut items: Vec<String>) -> String {
    let rest = items.split_off(items.len().min(LISTED_MAX));
    let list = items.join(", ");
    if rest.is_empty() { list } else { format!("{list} and {} more", rest.len()) }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use history::outcomes::Outcomes;
    use sim::scenario::open_question::OpenQuestion;
    use sim::{
        built_in::{BuiltIn, Checkout, Platform},
        run::{FailureKind, RunFailure, RunOutcome},
        scenario::Scenario,
        search::token::SimJob,
    };

    pub fn selected() -> [SelectedScenario; 1] {
        let source = "a<b.toml#1".into();
        let name = "a<b".into();
        let variant = Some("producer.acks=1".into());
        [SelectedScenario { source, name, variant, scenario: Scenario::default() }]
    }

    /// Returns a run that lost as many records as its seed.
    pub fn result(seed: u64, kind: Option<FailureKind>) -> JobResult {
        // A report has replay tokens.
        BuiltIn {
            code_version: "00000000",
            scenarios: &[],
            checkout: Checkout::default(),
            platform: Platform::default(),
        }
        .install();
        let failure = |kind| RunFailure { kind, what: "a \"b\" & c\u{7}".into(), ..RunFailure::default() };
        let outcomes = Outcomes { lost: Some(seed), ..Outcomes::default() };
        let outcome = RunOutcome { failure: kind.map(failure), outcomes, ..RunOutcome::default() };
        JobResult { job: SimJob::new("a<b.toml#1", seed), outcome, other_hash: None }
    }

    #[test]
    fn service_whose_fault_never_fired_is_a_pass_in_no_output() {
        let mut done = result(1, None);
        done.outcome.service.get_or_insert_default().inconclusive = Some("the fault never fired".into());
        let selected = selected();
        let report = BatchReport::new(BatchCommand::Run, &selected, vec![done]);
        for text in [report.text(), report.markdown()] {
            assert!(text.contains("0 failed, 1 inconclusive"), "{text}");
            assert!(text.contains("Inconclusive: the fault never fired."), "{text}");
            assert!(!text.contains(HOW_TO_WAIVE), "{text}");
        }
        assert_eq!(report.document()["results"][0]["passed"], false);
        assert!(crate::commands::junit::xml(&report).contains("errors=\"1\""));
        assert_eq!(crate::commands::batch_command::exit_code(&report.runs), 7);
    }

    #[test]
    fn open_question_is_a_pass_in_no_output_and_a_failure_takes_precedence() {
        let inconclusive = |seed, kind| {
            let mut done = result(seed, kind);
            done.outcome.questions.open.push(OpenQuestion::new("id", "cause", "remedy"));
            done
        };
        let selected = selected();
        let report = BatchReport::new(BatchCommand::Run, &selected, vec![inconclusive(1, None), result(2, None)]);
        for text in [report.text(), report.markdown()] {
            assert!(text.contains("0 failed, 1 inconclusive"), "{text}");
            assert!(text.contains("Open question: cause: remedy."), "{text}");
        }
        assert_eq!(report.document()["results"][0]["passed"], false);
        assert_eq!(report.document()["results"][0]["questions"]["open"][0]["id"], "id");
        assert!(crate::commands::junit::xml(&report).contains("errors=\"1\""));
        assert_eq!(crate::commands::batch_command::exit_code(&report.runs), 7);

        let report = BatchReport::new(
            BatchCommand::Run,
            &selected,
            vec![inconclusive(1, None), inconclusive(2, Some(FailureKind::Expectation))],
        );
        assert_eq!(report.runs[1].status(), results::FAIL);
        assert!(!report.runs[1].explanation().concat().contains("Open question"));
        assert_eq!(crate::commands::batch_command::exit_code(&report.runs), 1);
    }

    #[test]
    fn many_seeds_share_a_row_and_a_missed_expectation_does_not_hide_a_bug() {
        let mut all: Vec<_> = (1..=5).map(|seed| result(seed, Some(FailureKind::Expectation))).collect();
        all.extend([result(6, Some(FailureKind::Violation)), result(7, None)]);
        let selected = selected();
        let text = BatchReport::new(BatchCommand::Run, &selected, all).text();
        assert!(text.contains("producer.acks=1     1/7     7  BUG\n"), "{text}");
        assert!(text.contains("BUG a<b, producer.acks=1, seed 6\n  Bug in gregor"), "{text}");
        assert!(text.contains("seed 1 (also seeds 2, 3, 4, 5)\n  This configuration misses"), "{text}");
        assert_eq!(text.matches("replay: ").count(), 2, "{text}");
    }

    #[test]
    fn fault_counts_as_withheld_from_each_variant_that_never_got_it() {
        let run = |source: &str, seed, injected| {
            let outcome = RunOutcome {
                faults: [("power-loss".to_owned(), injected)].into(),
                withheld_faults: [("power-loss".to_owned(), 2)].into(),
                ..RunOutcome::default()
            };
            JobResult { job: SimJob::new(source, seed), outcome, other_hash: None }
        };
        let selected = ["min.isr=1", "min.isr=2"].map(|variant| SelectedScenario {
            source: variant.into(),
            name: "orders".into(),
            variant: Some(variant.into()),
            scenario: Scenario::default(),
        });
        let all = vec![run("min.isr=1", 1, 0), run("min.isr=2", 1, 0), run("min.isr=2", 2, 1)];
        let sentences = BatchReport::new(BatchCommand::Sweep, &selected, all).omissions();
        let [of_weak, of_strong] = &sentences[..] else { panic!("{sentences:?}") };
        assert!(of_weak.starts_with("Withheld faults that orders with min.isr=1 may not survive: power-loss=2."));
        assert!(of_strong.starts_with("Omitted 4 random steps that orders with min.isr=2 might not"));
    }
}
