//! `gregor cluster run FILE`: runs a scenario on real processes of gregor or of Apache Kafka. Signals inject crashes
//! and pauses, and a proxy injects network faults. The workloads, the outcomes and the expectations are the
//! simulator's. Only the invariants that need nothing but the client history are checked.
//!
//! These runs are not deterministic: they use real time and the operating system's scheduler.

mod judgement;
mod limits;
mod local_clients;
mod open_questions;
mod phases;
mod programs;
mod rebalances;
mod with_command;
mod with_service;

pub use with_command::{load_for_test, play_during};

use crate::commands::{
    batch_command::EXIT_INCONCLUSIVE,
    batch_report::HOW_TO_WAIVE,
    checklist::{self, CheckedItem},
    results,
    trust::TrustArgs,
};
use batch::downloaded;
use cli::output::{CliError, OutputFormat, print_json};
use judgement::HistoryRecorder;
use open_questions::Participants;
use runtime::{task, time};
use service_testing::jobs;
use sim::{
    loading,
    run::{FailureKind, RunOutcome},
    scenario::{Defaults, KafkaVersion, Scenario, ScenarioFile, Variant},
    search::token,
};
use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
};
use supervisor::{ClusterPlan, EventPrinter, KafkaInstallation, PortChoice, SecurityFlags, TemporaryCluster};

const STORE_KEY: &str = "remote.log.storage.url";

// Not a doc comment, which clap would show as the description of the command.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  gregor cluster run isr/leader-power-loss\n  gregor cluster run my.toml\n  gregor \
         cluster run my.toml --kafka-home kafka_2.13-4.4.0\n\nThe nodes use a temporary directory instead of --dir. It is \
         removed at the end, unless the run fails.\nDisk and clock faults, and crashes and pauses of gregor's own clients, \
         are available only in the simulator: use gregor sim run."
)]
pub struct ClusterRunArgs {
    /// Name of a built-in scenario, or path to a scenario file
    scenario: String,
    /// Run Apache Kafka 4 instead of gregor: the directory of its distribution, or a directory with its jars
    #[arg(long, value_name = "DIR")]
    kafka_home: Option<PathBuf>,
    /// Run each client as a process of this program, such as tests/calibration/client with Kafka's Java clients
    #[arg(long, value_name = "PROGRAM")]
    client_program: Option<PathBuf>,
    /// Keep the client history, and the logs and data of the nodes, even if the run passes
    #[arg(long)]
    keep: bool,
    /// Client port of the first node; each further node adds 1000 (default: any free ports)
    #[arg(long, value_name = "PORT")]
    base_port: Option<u16>,
    /// List the keys of properties files that have no effect on a run, and why
    #[arg(long, short)]
    verbose: bool,
    /// Output format
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
    #[command(flatten)]
    trust: TrustArgs,
}

/// Prints the events of a timeline that starts now: to standard output, or to standard error if the output is JSON.
fn event_printer(format: OutputFormat) -> EventPrinter {
    let began_at = time::now();
    Arc::new(move |kind, detail| {
        let line = format!("{:>6.1}s  {kind:<11} {detail}", began_at.elapsed().as_secs_f64());
        match format {
            OutputFormat::Table => println!("{}", line.trim_end()),
            OutputFormat::Json => eprintln!("{}", line.trim_end()),
        }
    })
}

impl ClusterRunArgs {
    /// Runs each variant of the scenario on a new cluster, and prints the results.
    pub async fn run(self) -> Result<ExitCode, CliError> {
        self.trust.apply();
        let ScenarioFile { variants, ignored, .. } = load(&self.scenario)?;
        let mut notes = ignored.notes(self.verbose);
        for Variant { scenario, .. } in &variants {
            let checked = limits::check(scenario, self.kafka_home.is_some(), self.client_program.is_some());
            for note in checked.map_err(|message| CliError::usage(format!("{}: {message}", self.scenario)))? {
                if !notes.contains(&note) {
                    notes.push(note);
                }
            }
        }
        let kafka = self.kafka_home.as_deref().map(KafkaInstallation::find).transpose()?;
        for note in &notes {
            eprintln!("note: {note}");
        }
        let history = HistoryRecorder::start();
        let mut results = Vec::new();
        for Variant { name, scenario } in variants {
            let program = kafka.as_ref().map_or("gregor".into(), |kafka| format!("Apache Kafka {}", kafka.version));
            let variant = name.as_ref().map(|name| format!(" for {name}")).unwrap_or_default();
            eprintln!("starting {} of {program}{variant}", results::counted(scenario.cluster.nodes().len(), "node"));
            results.push((name, Box::pin(self.run_after_baseline(scenario, kafka.clone(), &history)).await?));
        }
        match self.output {
            OutputFormat::Table => self.print_table(&results),
            OutputFormat::Json => self.print_document(&results)?,
        }
        Ok(ExitCode::from(exit_code(&results)))
    }

    /// Runs a scenario, after a run without faults on another cluster if its service needs one.
    async fn run_after_baseline(
        &self,
        mut scenario: Scenario,
        kafka: Option<KafkaInstallation>,
        history: &HistoryRecorder,
    ) -> Result<RunOutcome, CliError> {
        if scenario.service().is_some() && kafka.is_none() {
            scenario = service_testing::with_short_waits(&scenario);
        }
        if jobs::needs_baseline(&scenario) {
            let mut measured = self.run_variant(jobs::without_faults(&scenario), kafka.clone(), history).await?;
            if measured.failure.is_some() {
                jobs::blame_baseline(&mut measured);
                return Ok(measured);
            }
            jobs::expect_outputs_of(&mut scenario, &mut measured);
            if jobs::needs_second_baseline(&measured) {
                let mut second = self.run_variant(jobs::without_faults(&scenario), kafka.clone(), history).await?;
                if second.failure.is_some() {
                    jobs::blame_baseline(&mut second);
                    return Ok(second);
                }
                jobs::distinguish_outputs(
                    &mut scenario,
                    &Vec::from_iter(measured.service.iter().chain(&second.service)),
                );
            }
        }
        self.run_variant(scenario, kafka, history).await
    }

    /// Runs a scenario in a temporary directory. The nodes are killed however the run ends.
    async fn run_variant(
        &self,
        scenario: Scenario,
        kafka: Option<KafkaInstallation>,
        history: &HistoryRecorder,
    ) -> Result<RunOutcome, CliError> {
        let signals = task::TerminationSignals::install()?;
        let ports = self.base_port.map_or(PortChoice::Free, PortChoice::Base);
        let mut spec = scenario.cluster.clone();
        let security = SecurityFlags::default();
        if kafka.is_some() {
            // Kafka's own defaults apply, and not what gregor takes them to be.
            spec.defaults = Defaults::Gregor;
        }
        // A version that a scenario cannot name is newer than all that it can.
        let version = kafka.as_ref().map(|kafka| kafka.version.parse().unwrap_or(KafkaVersion::CALIBRATED));
        let participants = Participants { kafka: version, has_real_clients: self.client_program.is_some() };
        let plan = ClusterPlan { spec, ports, security, has_proxy: true, external: None, kafka };
        let cluster = TemporaryCluster::create(&plan, false).await?;
        let nodes = phases::watch(&scenario, &cluster.supervisor)?;
        let mut events = String::new();
        let mut by_topic = None;
        let playing = async {
            phases::set_up(&scenario, &nodes).await.map_err(CliError::new)?;
            if scenario.service().is_some() {
                return with_service::play(&scenario, &nodes, self.output).await;
            }
            let played = phases::play(&scenario, &nodes, self.client_program.as_deref(), self.output).await;
            let played = played.map_err(CliError::new)?;
            let mut history = history.take();
            if self.client_program.is_some() {
                judgement::move_sends_before_reads(&mut history);
            }
            events = judgement::describe(&history, played.began_at);
            if self.client_program.is_some() {
                by_topic = Some(judgement::outcomes_by_topic(&scenario, &history, &played));
            }
            let mut outcome = judgement::judge(&scenario, &history, &played);
            open_questions::add(&mut outcome, &scenario, &played, participants);
            Ok(outcome)
        };
        let result = runtime::select! {
            () = signals.received() => Err(CliError::new("the run was interrupted")),
            judged = Box::pin(playing) => judged,
        };
        if !self.keep && result.as_ref().is_ok_and(|outcome| outcome.failure.is_none()) {
            cluster.destroy().await?;
        } else {
            let folder = cluster.keep().await?;
            #[allow(clippy::disallowed_methods, reason = "this command is never simulated")]
            std::fs::write(folder.join("history.txt"), secrets::mask(&events, secrets::Syntax::Plain))?;
            if let Some(outcomes) = by_topic {
                #[allow(clippy::disallowed_methods, reason = "this command is never simulated")]
                std::fs::write(folder.join("topics.json"), serde_json::json!(outcomes).to_string())?;
            }
            eprintln!("The logs and data of the nodes are kept in {}", folder.display());
        }
        result
    }

    fn print_table(&self, all: &[(Option<String>, RunOutcome)]) {
        let stem = Path::new(&self.scenario).file_stem().unwrap_or_default().to_string_lossy();
        let heading = if all.iter().any(|(variant, _)| variant.is_some()) { "VARIANT" } else { "SCENARIO" };
        let row = |(variant, outcome): &(Option<String>, RunOutcome)| {
            let label = variant.clone().unwrap_or_else(|| stem.to_string());
            (label, outcome.outcomes, results::run_status(outcome))
        };
        let table = results::OutcomeTable::new(heading, &all.iter().map(row).collect::<Vec<_>>());
        let scoped: Vec<_> = all.iter().map(|(_, outcome)| outcome.scoped.clone()).collect();
        print!("\n{}\n", table.with_scopes(&scoped).text());
        for (variant, outcome) in all {
            let prefix = variant.as_ref().map(|name| format!("{name}: ")).unwrap_or_default();
            print!("{}", results::wrap(&format!("{prefix}{}", self.verdict(outcome)), ""));
            print!("{}", String::from_iter(checklist::of_assertions(&[(0, outcome)]).iter().map(CheckedItem::text)));
            print!("{}", results::service_explanation(outcome.service.as_ref(), ""));
            let questions = results::question_paragraphs(outcome.failure.as_ref(), &outcome.questions);
            for paragraph in outcome.checked_sentence().into_iter().chain(questions).chain(outcome.caveat_sentences()) {
                print!("{}", results::wrap(&paragraph, "  "));
            }
            if outcome.is_inconclusive() && outcome.pending().is_none() {
                println!("  {HOW_TO_WAIVE}\n      {}", outcome.questions.waivers());
            }
        }
    }

    fn print_document(&self, all: &[(Option<String>, RunOutcome)]) -> Result<(), CliError> {
        let result = |(variant, outcome): &(Option<String>, RunOutcome)| {
            serde_json::json!({
                "scenario": self.scenario,
                "variant": variant,
                "status": results::run_status(outcome).to_lowercase(),
                "passed": outcome.has_passed(),
                "questions": outcome.questions,
                "violations": outcome.violations(),
                "checked": outcome.checked,
                "exemptions": outcome.exemptions,
                "faults_injected": outcome.faults_injected(),
                "outcomes": outcome.outcomes,
                "assertions": results::assertions_json(outcome),
                "accounting": outcome.fates,
                "omitted_steps": outcome.omission_sentences(),
                "verdict": self.verdict(outcome),
                "explanation": outcome.service.as_ref().map(|summary| &summary.explanation),
            })
        };
        print_json(&serde_json::json!({ "results": all.iter().map(result).collect::<Vec<_>>() }))
    }

    /// Returns the result in one sentence, which does not blame or credit gregor's server for what Kafka did.
    fn verdict(&self, outcome: &RunOutcome) -> String {
        match &outcome.failure {
            None if outcome.is_inconclusive() => outcome.verdict(),
            None if outcome.service.is_some() => "Passed: the service kept its promise.".into(),
            None => "Passed: the client history violates no invariant, and every outcome is as expected.".into(),
            Some(failure) if failure.name == judgement::PROGRAM_FAILURE => {
                format!("The client program failed: {}.", failure.what)
            }
            Some(failure) if failure.kind == FailureKind::Violation && self.kafka_home.is_some() => {
                format!("Kafka or gregor's client violated {}: {}.", failure.name, failure.what)
            }
            Some(_) => outcome.verdict(),
        }
    }
}

fn exit_code(results: &[(Option<String>, RunOutcome)]) -> u8 {
    let outcomes = || results.iter().map(|(_, outcome)| outcome);
    if outcomes().all(RunOutcome::has_passed) {
        0
    } else if outcomes().all(|outcome| outcome.failure.is_none()) {
        EXIT_INCONCLUSIVE
    } else if outcomes().any(jobs::is_unusable) {
        2
    } else {
        1
    }
}

/// Loads a scenario file, or else a built-in scenario.
fn load(source: &str) -> Result<ScenarioFile, CliError> {
    if source.ends_with(".toml") || Path::new(source).is_file() {
        let file = downloaded::load(source).map_err(CliError::usage)?;
        // Real nodes would write to that directory, or send the user's credentials to that server.
        let names_store = file.variants.iter().any(|variant| variant.scenario.to_toml().contains(STORE_KEY));
        if names_store && downloaded::is_untrusted(Path::new(source)) {
            return Err(CliError::usage(format!(
                "nothing was run, because {source} may be a stranger's, and sets {STORE_KEY}: read that file, and copy it \
                 to your project if you trust it"
            )));
        }
        return Ok(file);
    }
    let (name, text) = token::builtin_scenario(source).map_err(CliError::usage)?;
    loading::load_text(name, text).map_err(|error| CliError::usage(error.to_string()))
}
