//! `gregor sim service`: searches for the faults after which a user's service breaks its promise.
//!
//! `-h` must fit a screen, so it shows only the options that have no heading. `--help` shows all.

use super::{arguments::ServiceArgs, search_report};
use crate::{
    commands::{
        batch_command::BatchArgs, check::waiver, cli_error, results, seed_count, seed_number, trust::TrustArgs,
    },
    progress::Progress,
};
use batch::selection::ScenarioSelection;
use cli::output::CliError;
use runtime::{task::block_on_real, time};
use serde::{Serialize, Serializer};
use service_testing::{
    Overlap,
    jobs::is_unusable,
    search::SearchOptions,
    sweep::{self, SearchEvent, SearchLimits, SearchResources},
};
use sim::scenario::{Scenario, TimeSpan};
use std::process::ExitCode;

const SEARCH: &str = "The search";
/// Longer than the default `message.timeout.ms` of librdkafka, and short enough for the time limit of one run.
const OUTAGE_SECONDS_MAX: u64 = 330;

/// The arguments of `gregor sim service`.
#[derive(clap::Args)]
#[command(arg_required_else_help = true, mut_args(hide_in_summary_if_under_heading))]
#[command(
    override_usage = "gregor sim service [OPTIONS] -- <COMMAND>...\n       gregor sim service [OPTIONS] <SCENARIO>"
)]
#[command(after_help = "Examples:\n  gregor sim service --input-topic orders --output-topic invoices -- python3 \
                        billing.py\n  gregor sim service --input-url 'http://localhost:{port}/orders' --output-topic \
                        orders -- ./shop\n  gregor sim service billing.toml --for 20m")]
pub struct ServiceSearchArgs {
    /// Scenario with a service workload, in place of a command and its options
    #[arg(value_name = "SCENARIO")]
    file: Option<String>,
    /// The rest of a command that lacks its `--`.
    #[arg(hide = true)]
    further_words: Vec<String>,
    #[command(flatten)]
    service: Option<ServiceArgs>,
    /// Time limit of the search, such as 20m
    ///
    /// Exit with code 7 if it expires before the service has had each kind of fault, or before all --seeds have run
    #[arg(long = "for", value_name = "DURATION", value_parser = TimeSpan::parse)]
    time_limit: Option<TimeSpan>,
    /// Number of random combinations of faults, which follow the single faults (default: 20, or unlimited with --for)
    #[arg(long, help_heading = SEARCH, value_name = "COUNT", value_parser = seed_count)]
    seeds: Option<u64>,
    /// Seed of the first combination
    #[arg(long, help_heading = SEARCH, value_name = "SEED", default_value = "1", value_parser = seed_number)]
    first_seed: u64,
    #[command(flatten)]
    flags: SearchFlags,
    /// Number of parallel runs (default: as many as the host has room for)
    #[arg(long, short, help_heading = SEARCH, value_name = "COUNT")]
    jobs: Option<usize>,
    /// With a scenario, list the keys of properties files that have no effect on a run, and why
    #[arg(long, short, help_heading = SEARCH, conflicts_with = "command")]
    verbose: bool,
    #[command(flatten)]
    trust: TrustArgs,
    #[command(flatten, next_help_heading = "Results")]
    batch: BatchArgs,
}

/// The options that set the field with their name in `SearchOptions`.
#[derive(clap::Args, Serialize)]
struct SearchFlags {
    /// Also abort transactions on the input, which the service must not process (default: only for exactly-once)
    #[arg(long, help_heading = SEARCH)]
    aborted_input: bool,
    /// How long each API fails in its outage; choose more than the service retries (default: 45s for Produce, else 15s)
    #[arg(long, help_heading = SEARCH, value_name = "DURATION", value_parser = outage)]
    outage: Option<TimeSpan>,
    /// Inject only these faults, named as in the column FAULTS. Such a search can fail, but cannot pass
    #[arg(long, help_heading = SEARCH, value_name = "NAME,..", value_delimiter = ',')]
    only: Vec<String>,
    /// Accept a finding that you know, with the value that the search has printed; the result names it (repeatable)
    #[arg(long, help_heading = SEARCH, num_args = 2, value_names = ["ID[=VALUE]", "REASON"])]
    #[serde(serialize_with = "as_waivers")]
    accept: Vec<String>,
    /// Go on after the first failure
    #[arg(long, help_heading = SEARCH)]
    keep_going: bool,
    /// Write a run directory for each run, not only for those that fail
    #[arg(long, help_heading = SEARCH)]
    keep_runs: bool,
}

impl SearchFlags {
    fn options(&self) -> SearchOptions {
        let fields = serde_json::to_value(self).expect("a struct becomes an object");
        serde_json::from_value(fields).expect("each option has the name and the type of a field of SearchOptions")
    }
}

fn as_waivers<S: Serializer>(words: &[String], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(words.as_chunks::<2>().0.iter().map(|pair| waiver(&pair[0], &pair[1])))
}

fn hide_in_summary_if_under_heading(argument: clap::Arg) -> clap::Arg {
    let has_heading = argument.get_help_heading().is_some();
    argument.hide_short_help(has_heading)
}

fn outage(text: &str) -> Result<TimeSpan, String> {
    let is_valid = |time: &TimeSpan| (1..=OUTAGE_SECONDS_MAX).contains(&time.0.as_secs());
    Some(TimeSpan::parse(text)?).filter(is_valid).ok_or(format!("write a time from 1s to {OUTAGE_SECONDS_MAX}s"))
}

impl ServiceSearchArgs {
    /// Runs the search, and returns its exit code.
    pub fn run(self) -> Result<ExitCode, CliError> {
        self.trust.apply();
        let (name, scenario) = match (&self.file, &self.service) {
            (None, Some(service)) if !service.command.is_empty() => (service.name(), service.scenario()?),
            (Some(file), None) if self.further_words.is_empty() => self.load(file)?,
            _ => return Err(CliError::usage(self.describe_mistake())),
        };
        self.search(&name, scenario).map(ExitCode::from)
    }

    /// Says what to write if the arguments are neither a command with its options, nor a scenario alone.
    fn describe_mistake(&self) -> String {
        let Some(first) = &self.file else {
            return "there is no service to test: write -- COMMAND, or name a scenario".into();
        };
        if first.ends_with(".toml") {
            return format!(
                "{first} describes the service: remove any other file, command or option that describes one"
            );
        }
        let words: Vec<String> =
            [first].into_iter().chain(&self.further_words).map(|word| results::quoted(word)).collect();
        format!("the service's command needs '--': write -- {}", words.join(" "))
    }

    /// Returns the short name and the scenario of a file with a service.
    fn load(&self, file: &str) -> Result<(String, Scenario), CliError> {
        let selection = ScenarioSelection::load(&[file.to_owned()], false).map_err(cli_error)?;
        let file = results::quoted(file);
        if selection.scenarios.iter().all(|selected| selected.scenario.service().is_none()) {
            return Err(CliError::usage(format!("{file} has no service workload: write `gregor sim sweep {file}`")));
        }
        let [selected] = &selection.scenarios[..] else {
            return Err(CliError::usage("a service is searched alone: name one file, without [matrix]"));
        };

        let mut notes = selection.notes(self.verbose);
        if !selected.scenario.timeline.is_empty() {
            notes.push("the search does not use the scenario's own timeline: `gregor sim run` plays it".into());
        }
        eprint!("{}", results::notes(&notes));
        Ok((selected.name.clone(), selected.scenario.clone()))
    }

    fn resources(&self, scenario: &Scenario) -> Result<SearchResources<'_>, CliError> {
        let overlap = Overlap::of(scenario);
        let parallel = match overlap {
            Overlap::Impossible(why) if self.jobs > Some(1) => {
                let message = format!("runs cannot overlap, because {why}: change that, or remove --jobs");
                return Err(CliError::usage(message));
            }
            Overlap::Impossible(_) => Some(1),
            Overlap::Limited | Overlap::Unlimited => self.jobs.map(|jobs| jobs.max(1)),
        };
        Ok(SearchResources { parallel, parallel_max: overlap.runs_max(), out: &self.batch.out })
    }

    fn search(&self, name: &str, scenario: Scenario) -> Result<u8, CliError> {
        let batch = &self.batch;
        let options = self.flags.options();
        if let Some(waiver) = options.accept.iter().find(|waiver| waiver.value.is_empty()) {
            return Err(CliError::usage(format!(
                "--accept {} would also accept each later mistake: search without it, and write the ID=VALUE that the \
                 search prints",
                waiver.id
            )));
        }
        let resources = self.resources(&scenario)?;
        let limits =
            SearchLimits { from: self.first_seed, seeds: self.seeds, time: self.time_limit.map(|limit| limit.0) };
        let files = batch.open_files()?;

        let started_at = time::now();
        batch.print_status(&scenario.title);
        let progress = Progress::start("search");
        let show = |event: SearchEvent<'_>| {
            let lines = match event {
                SearchEvent::Doing(what) => return progress.set(what),
                SearchEvent::Measured(scenario, summary, took) => {
                    results::wrap(&search_report::describe_baseline(scenario, summary, took), "")
                }
                SearchEvent::Note(text) => results::wrap(text, ""),
                SearchEvent::Planned => search_report::heading(),
                SearchEvent::Finished(round) => search_report::row(round),
                SearchEvent::Found(round) if is_unusable(&round.done.outcome) => return,
                SearchEvent::Found(round) => search_report::explanation(round),
            };
            progress.suspend(|| batch.print_status(lines.trim_end()));
        };
        let searching = sweep::run((name, scenario), &options, &resources, &limits, &show);
        let (report, ending) = block_on_real(searching).map_err(cli_error)?;
        drop(progress);

        search_report::finish(report, ending, started_at.elapsed(), (batch, files))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        flags: SearchFlags,
    }

    fn parse(options: &str) -> SearchOptions {
        CommandLine::parse_from(format!("service {options}").split_whitespace()).flags.options()
    }

    #[test]
    fn each_option_of_the_search_sets_the_field_with_its_name() {
        assert_eq!(parse(""), SearchOptions::default());

        let outage = Some(TimeSpan::millis(90_000));
        let expected = SearchOptions { outage, keep_going: true, ..SearchOptions::default() };
        assert_eq!(parse("--outage 1m30s --keep-going"), expected);
        assert_eq!(parse("--accept lost=1f known").accept, [waiver("lost=1f", "known")]);
    }
}
