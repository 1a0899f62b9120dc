//! `gregor sim replay`, and the arguments with which it, `shrink` and `pin` name one run.

use super::{
    EXIT_NOT_DETERMINISTIC, cli_error,
    filter::{FilterArgs, check_names, print_json, seconds},
    results, seed_number,
    trust::TrustArgs,
};
use crate::progress::Progress;
use analysis::{
    check_command,
    event_log::format_event_log,
    failure::{self, process_failure},
    references::{self, Omission},
    report::{advice::AdviceItem, summary::RunSummary},
    state::SelectedState,
    trace::{self, TraceLine},
};
use batch::{
    downloaded,
    driver::{self, ScenarioLoader},
    folder, saving,
    selection::ScenarioSelection,
};
use cli::{
    logging::{self, LogFormat},
    output::{CliError, OutputFormat},
};
use service_testing::jobs;
use sim::{
    built_in::{self, Platform},
    mutants,
    recording::{capture::CaptureOptions, names::HostNames},
    run::{RunFailure, RunOptions, RunOutcome},
    scenario::{Scenario, Variant, assertion::AssertionResult},
    search::token::{self, ReplayToken, ScenarioSource, SimJob},
    time::SimTime,
};
use std::{
    ops::Range,
    path::{Path, PathBuf},
    process::ExitCode,
};

/// How far the trace reaches before and after the time of `--at`.
const AROUND_SECONDS: f64 = 1.0;

/// The arguments that name one run.
#[derive(clap::Args)]
pub struct RunLocator {
    /// A run directory, a scenario file, a built-in scenario, or the replay token of a run
    run: String,
    /// With a scenario, the seed (default: the scenario's first)
    #[arg(long, value_parser = seed_number)]
    seed: Option<u64>,
    /// With a scenario that has a matrix, the name or number of the variant (default: the first)
    #[arg(long, value_name = "NAME")]
    variant: Option<String>,
    /// List the keys of properties files that have no effect on a run, and why
    #[arg(long, short)]
    verbose: bool,
    #[command(flatten)]
    trust: TrustArgs,
}

/// The run that a [`RunLocator`] names.
pub struct LocatedRun {
    /// The job that repeats the run.
    pub job: SimJob,
    /// Its scenario.
    pub variant: Variant,
    /// Where the scenario first came from, without any path of this host.
    pub source: String,
    /// The trace hash that a run directory has recorded.
    recorded_hash: Option<String>,
    /// The failure that a run directory has recorded.
    pub recorded_failure: Option<RunFailure>,
    /// The results of the assertions that a run directory has recorded.
    recorded_assertions: Vec<AssertionResult>,
    /// The target and the compiler that a run directory has recorded, in words, if this build has others.
    other_platform: Option<String>,
    /// Whether the code, the scenario or the checks have changed since the run.
    has_changed: bool,
    /// Whether the scenario has.
    is_edited: bool,
}

impl RunLocator {
    /// Loads the run, to repeat it with its commands. Warns on standard error if a repetition may differ from it.
    pub fn locate(&self) -> Result<LocatedRun, CliError> {
        self.locate_with(downloaded::load)
    }

    /// `load` loads the scenario of a run directory.
    fn locate_with(&self, load: ScenarioLoader) -> Result<LocatedRun, CliError> {
        self.trust.apply();
        let path = Path::new(&self.run);
        let is_scenario = self.run.ends_with(".toml") || token::builtin_scenario(&self.run).is_ok();
        if is_scenario && !folder::is_run(path) {
            return LocatedRun::of(self.job_of_scenario()?, driver::load);
        }
        let run = if path.is_dir() { from_directory(path, load)? } else { from_token(&self.run)? };
        if self.seed.is_some() || self.variant.is_some() {
            let message = format!("{} has its own seed and variant: remove --seed and --variant", self.run);
            return Err(CliError::usage(message));
        }
        Ok(run)
    }

    fn job_of_scenario(&self) -> Result<SimJob, CliError> {
        let selection = ScenarioSelection::load(std::slice::from_ref(&self.run), false).map_err(cli_error)?;
        let names: Vec<&str> = selection.scenarios.iter().filter_map(|one| one.variant.as_deref()).collect();
        let index = match &self.variant {
            None => 0,
            Some(_) if names.is_empty() => {
                return Err(CliError::usage(format!("{} has no [matrix]: remove --variant", self.run)));
            }
            Some(name) => {
                (0..names.len()).find(|index| names[*index] == name || (index + 1).to_string() == *name).ok_or_else(
                    || CliError::usage(format!("unknown variant '{name}': write '{}'", names.join("' or '"))),
                )?
            }
        };
        eprint!("{}", results::notes(&selection.notes(self.verbose)));
        if self.variant.is_none() && names.len() > 1 {
            eprintln!("note: this is the first of {} variants; --variant selects another", names.len());
        }
        let selected = &selection.scenarios[index];
        let seed = self.seed.unwrap_or_else(|| selected.scenario.seeds_or_default()[0]);
        Ok(SimJob::new(selected.source.clone(), seed))
    }
}

impl LocatedRun {
    fn of(job: SimJob, load: ScenarioLoader) -> Result<Self, CliError> {
        job.mutant.as_deref().map(mutants::resolve).transpose().map_err(CliError::usage)?;
        let variant = driver::variant_with(&job, load).map_err(CliError::usage)?;
        let source = folder::portable_source(&job);
        Ok(Self {
            source,
            job,
            variant,
            recorded_hash: None,
            recorded_failure: None,
            recorded_assertions: Vec::new(),
            other_platform: None,
            has_changed: false,
            is_edited: false,
        })
    }

    fn scenario_path(&self) -> &Path {
        Path::new(ScenarioSource::parse(&self.job.source).name)
    }

    /// Warns on standard error of each properties file that is missing or has changed since the run. Returns whether
    /// one has changed.
    pub fn check_files(&self) -> Result<bool, CliError> {
        let files = saving::compare_files(&self.variant.scenario, self.scenario_path()).map_err(cli_error)?;
        for file in &files.missing {
            eprintln!(
                "warning: {file} was not found, so the new scenario gets a copy that no fix reaches: run this in the \
                 root of your project"
            );
        }
        for file in &files.changed {
            eprintln!(
                "warning: {file} has changed since the run. The new scenario reads it as it is now, and may pass"
            );
        }
        Ok(!files.changed.is_empty())
    }

    /// Writes a scenario that derives from the run's to `path`, so that it follows the same properties files. Returns
    /// it as it loads from there. Names on standard error the variables that it needs in place of its passwords.
    pub async fn save(&self, scenario: &Scenario, path: &Path, comment: &str) -> Result<Scenario, CliError> {
        let saved = saving::save(scenario, self.scenario_path(), path, comment).await.map_err(cli_error)?;
        let missing = references::missing_variables(scenario, Omission::Credentials);
        if !missing.is_empty() {
            eprintln!("note: {} has no passwords: to run it, export {}", path.display(), missing.join(", "));
        }
        Ok(saved)
    }

    /// Warns on standard error if a repetition differs from the recorded run, although it has the same code and scenario.
    pub fn warn_if_different(&self, outcome: &RunOutcome) {
        // A service that is started again runs on a real clock.
        let must_repeat = !self.has_changed && self.variant.scenario.service().is_none();
        let differs = self.recorded_hash.as_ref().is_some_and(|hash| *hash != outcome.hash);
        if !must_repeat || !differs || process_failure(outcome).is_some() {
            return;
        }

        let reason = match &self.other_platform {
            Some(recorded) => explain_platforms(recorded),
            None => "It is not deterministic, which is a bug in gregor.".into(),
        };
        eprint!("{}", results::wrap(&format!("warning: the run differs from the recorded one. {reason}"), ""));
    }

    /// Gives a repetition the results of its commands. A run directory may be from anywhere, so its commands are not
    /// executed: the same run keeps the recorded results.
    fn add_command_results(&self, outcome: &mut RunOutcome) {
        let scenario = &self.variant.scenario;
        match &self.recorded_hash {
            None => check_command::execute_all(scenario, outcome),
            Some(hash) if *hash == outcome.hash && !self.is_edited => {
                check_command::repeat_results(scenario, outcome, &self.recorded_assertions);
            }
            Some(_) => {}
        }
    }

    /// Returns what a further run with lagging followers loses, if the outcome of this one calls for it.
    fn with_lagging_followers(&self, outcome: &RunOutcome) -> Option<AdviceItem> {
        let job = SimJob { source: self.source.clone(), ..self.job.clone() };
        let further = super::advice::lagging_run(&job, &self.variant.scenario, outcome, Path::new(folder::RUNS))?;
        Some(further.advice())
    }

    /// Names the run in words: its scenario, variant and seed.
    pub fn describe(&self) -> String {
        results::describe_run(&self.source, self.variant.name.as_deref(), self.job.seed)
    }
}

fn describe_platform(target: &str, compiler: &str) -> String {
    format!("for {target} with {compiler}")
}

/// Explains a run that differs from one that the same code has recorded on another platform.
fn explain_platforms(recorded: &str) -> String {
    let Platform { target, compiler } = built_in::platform();
    format!(
        "The gregor that recorded it was built {recorded}, and this one {}. That should make no difference, so please \
         report it with the run's directory. `gregor sim show` prints the recorded run. If two replays here have the same \
         hash, a gregor that is built like the first should repeat it.",
        describe_platform(target, compiler)
    )
}

/// Warns on standard error if a run is from another build, and returns whether it is. `commit` may be empty.
fn warn_of_other_build(code_version: &str, commit: &str) -> bool {
    let own = built_in::code_version();
    if code_version == own {
        return false;
    }

    eprintln!("warning: the run is from build {code_version} and this is build {own}: it may differ");
    if !commit.is_empty() {
        eprintln!("To repeat it exactly, build gregor from commit {commit}, without changed or added files.");
    }
    true
}

/// Returns the run in a directory.
fn from_directory(path: &Path, load: ScenarioLoader) -> Result<LocatedRun, CliError> {
    let summary = folder::read_summary(path).map_err(cli_error)?;
    // The warning comes first, because it also explains a scenario that this build cannot load.
    let is_other_build = warn_of_other_build(&summary.code_version, &summary.commit);
    let file = path.join(folder::SCENARIO);
    let source = folder::relative(&file).to_string_lossy().into_owned();
    let mut run = LocatedRun::of(SimJob { mutant: summary.mutant.clone(), ..SimJob::new(source, summary.seed) }, load)?;
    run.is_edited = folder::is_edited(path, &summary);
    run.has_changed = run.is_edited || is_other_build;
    if run.is_edited {
        eprintln!("warning: {} was edited after the run: it may differ", file.display());
    }
    let Platform { target, compiler } = built_in::platform();
    if summary.target != target || summary.compiler != compiler {
        run.other_platform = Some(describe_platform(&summary.target, &summary.compiler));
    }
    run.source = summary.source;
    run.variant.name = summary.variant;
    run.recorded_hash = Some(summary.hash);
    run.recorded_failure = summary.failure;
    run.recorded_assertions = summary.assertions;
    Ok(run)
}

/// Returns the run of a replay token.
fn from_token(text: &str) -> Result<LocatedRun, CliError> {
    let mut token = ReplayToken::parse(text).map_err(|_| {
        let example = format!("orders.toml:1@{}", built_in::code_version());
        CliError::usage(format!("'{text}' is not a run: write a run directory, a scenario, or a token like {example}"))
    })?;
    token.job.source = folder::relative(Path::new(&token.job.source)).to_string_lossy().into_owned();
    let run = LocatedRun::of(token.job, driver::load)?;
    Ok(LocatedRun { has_changed: warn_of_other_build(&token.code_version, ""), ..run })
}

/// The arguments of `gregor sim replay`.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor sim replay gregor-runs/orders-1\n  gregor sim replay orders.toml --seed 2 \
                        --variant producer.acks=all --out run\n  gregor sim replay \
                        orders.toml:2@3f2a9c1b --trace --at 12.3s"
)]
pub struct ReplayArgs {
    #[command(flatten)]
    run: RunLocator,
    /// In place of the event log, print every event, and every request with its response. The setup has negative times
    #[arg(long)]
    trace: bool,
    /// In place of the event log, print the state at this time in the timeline. With --trace, print only what happens
    /// within one second of it
    #[arg(long, value_name = "TIME", value_parser = seconds, allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["from_time", "to_time"])]
    at: Option<f64>,
    #[command(flatten)]
    filter: FilterArgs,
    /// Output format; `json` prints the history as JSON lines, or with --at the state as one document
    #[arg(short, long, value_enum, default_value = "table", conflicts_with_all = ["trace", "out"])]
    output: OutputFormat,
    /// Check how gregor works inside, and not only Kafka's guarantees. The run stays the same, and takes longer
    #[arg(long)]
    all_checks: bool,
    /// Also write the run's report, event log and scenario to this directory, even if the run passes
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

impl ReplayArgs {
    /// Repeats the run in this process, prints its event log and its result, and exits.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let mut run = self.run.locate_with(downloaded::read)?;
        let adds_checks = self.all_checks && !run.variant.scenario.all_checks;
        run.job.all_checks |= adds_checks;
        run.variant.scenario.all_checks |= adds_checks;
        if let Some(file) = self.out.as_deref().and_then(folder::file_at_risk) {
            return Err(CliError::usage(format!("--out would overwrite {}: write another directory", file.display())));
        }
        let recording = run
            .variant
            .scenario
            .service()
            .map(|_| jobs::read_recording(&self.run.run).map_err(cli_error))
            .transpose()?;
        if recording.is_some() && run.is_edited {
            let file = results::quoted(&format!("{}/{}", self.run.run, folder::SCENARIO));
            return Err(CliError::usage(format!(
                "a recording fits only its own scenario: write `gregor sim run {file}`"
            )));
        }
        let names = HostNames::of(&run.variant.scenario);
        let mut filter = self.filter.resolve(&names)?;
        if let Some(at) = self.at {
            filter.from_seconds = Some(at - AROUND_SECONDS);
            filter.to_seconds = Some(at + AROUND_SECONDS);
        }
        let progress = Progress::start("replay");
        progress.set(format!("simulating {} of {}", run.variant.scenario.duration, run.source));
        let log_format = logging::enabled_format();
        let capture = CaptureOptions { traffic: self.trace, logs: log_format.is_some() };
        let play = |options| match recording.clone() {
            Some(recording) => service_testing::replay(&run.variant.scenario, run.job.seed, recording, options),
            None => driver::run_in_process(&run.job, &run.variant.scenario, options),
        };
        let detail = if self.trace { SimTime::START..SimTime::NEVER } else { Range::default() };
        let mut outcome = play(RunOptions { capture, record: true, detail, ..RunOptions::default() });
        // A run ends at its first violation.
        run.has_changed |= adds_checks && outcome.violations() > 0;
        run.add_command_results(&mut outcome);
        if self.out.is_some() && !self.trace {
            outcome.recorded = play(driver::recording_options(failure::focus(&outcome))).recorded;
        }
        drop(progress);
        check_names(&filter, &outcome.recorded)?;
        if self.output == OutputFormat::Json {
            run.warn_if_different(&outcome);
            print_json(&outcome.recorded, &names, &filter, self.at)?;
            exit(&outcome, false);
        }
        let account = match self.at {
            _ if self.trace => String::new(),
            Some(at) => SelectedState::at(&outcome.recorded, at, &filter).map_err(CliError::usage)?.text(),
            None => format_event_log(&outcome.recorded, &names, &filter),
        };
        let summary = RunSummary { source: run.source.clone(), ..RunSummary::of(&run.job, &run.variant, &outcome) };
        print!("{}\n\n", results::heading(&summary));
        print_trace(&trace::lines(&outcome, &names, &filter), log_format);
        print!("{account}\n{}", results::single_run(&summary));
        let further = run.with_lagging_followers(&outcome);
        print!("{}", further.iter().map(AdviceItem::text).collect::<String>());
        for step in outcome.omission_sentences() {
            print!("{}", results::wrap(&format!("omitted: {step}"), ""));
        }
        if !self.trace {
            let is_whole_name = self.run.seed.is_none() && self.run.variant.is_none();
            let name = if is_whole_name { &self.run.run } else { &summary.token };
            print!("{}", results::trace_command(&summary, name, adds_checks));
        }
        let other_hash = run.recorded_hash.as_ref().filter(|hash| **hash != outcome.hash);
        let comparison = match other_hash {
            Some(other) if run.has_changed || run.other_platform.is_some() => {
                format!(": differs from the recorded run ({other})")
            }
            Some(other) => format!(": NOT DETERMINISTIC, the recorded run has {other}"),
            None if run.recorded_hash.is_some() => ": the same as the recorded run".into(),
            None => String::new(),
        };
        if recording.is_some() {
            println!("\nThe recording has stood in for the service. `gregor sim run` starts the service again.");
        }
        println!("\n{} events, hash {}{comparison}", outcome.events, outcome.hash);
        let is_leak = other_hash.is_some() && !run.has_changed;
        if is_leak && let Some(recorded) = &run.other_platform {
            print!("{}", results::wrap(&explain_platforms(recorded), ""));
        }
        if let Some(path) = &self.out {
            recording.iter().try_for_each(|recording| jobs::write_recording(path, recording)).map_err(cli_error)?;
            folder::record_replay(path, &run.source, (&run.job, &run.variant), &outcome).map_err(cli_error)?;
            folder::add_advice(path, further.as_slice()).map_err(cli_error)?;
            println!("report: {}", path.join(folder::REPORT).display());
        }
        exit(&outcome, is_leak)
    }
}

/// Exits directly, because a failed run does not clean up its tasks.
fn exit(outcome: &RunOutcome, is_leak: bool) -> ! {
    let code = if is_leak {
        EXIT_NOT_DETERMINISTIC
    } else if process_failure(outcome).is_some() {
        super::EXIT_INTERNAL_ERROR
    } else if outcome.is_inconclusive() {
        super::batch_command::EXIT_INCONCLUSIVE
    } else {
        u8::from(outcome.failure.is_some())
    };
    std::process::exit(i32::from(code))
}

/// Prints the trace to standard output and, in the same order, the log lines to standard error.
fn print_trace(lines: &[TraceLine<'_>], log_format: Option<LogFormat>) {
    let width = lines.iter().map(|line| line.subject.len()).max().unwrap_or(0);
    for line in lines {
        if line.log.is_none() {
            print!("{line:width$}\n");
            continue;
        }
        let json = line.log_as_json().filter(|_| log_format == Some(LogFormat::Json));
        logging::write_line(format!("{}\n", json.unwrap_or_else(|| format!("{line:width$}"))).as_bytes());
    }
}
