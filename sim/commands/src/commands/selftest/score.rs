//! `gregor sim selftest score`: measures how many mutants the random search catches within a fixed CPU time.

use crate::{
    commands::{cli_error, parallel, runner, seed_number},
    progress::Progress,
};
use batch::score::{LayerScore, MutantScore, Scoreboard, draw};
use cli::output::{self, CliError, OutputFormat};
use runtime::task::block_on_real;
use serde_json::json;
use sim::{
    mutants::{self, auto},
    scenario::TimeSpan,
    search::token::ReplayToken,
};
use std::process::ExitCode;

/// The set whose mutants are never shown, so that nobody can fit the search to them.
const HELD_OUT: &str = "held-out";
/// A score means too little once more than one mutant in this many is gone.
const GONE_ONE_IN: usize = 5;
/// The percentages of the time for which the score is also given.
const MARKS: [u32; 4] = [10, 25, 50, 100];

/// The arguments of `gregor sim selftest score`.
#[derive(clap::Args)]
#[command(
    after_help = "Examples:\n  make score\n  make score ARGS='tuning --cpu 5m'\n  gregor sim selftest score named"
)]
pub struct ScoreArgs {
    /// `tuning` or `held-out` for a half of the benchmark's automatic mutants, `named` for all that have a name, or
    /// mutants with commas between them
    #[arg(default_value = HELD_OUT)]
    mutants: String,
    /// The CPU time for all runs together
    #[arg(long, value_name = "DURATION", default_value = "20m", value_parser = TimeSpan::parse)]
    cpu: TimeSpan,
    /// Fail if the search catches less than this percentage of the mutants
    #[arg(long, value_name = "PERCENT", default_value_t = 0, value_parser = clap::value_parser!(u8).range(..=100))]
    min: u8,
    /// First seed
    #[arg(long, value_name = "SEED", default_value = "1", value_parser = seed_number)]
    first_seed: u64,
    /// Instead, draw the benchmark's mutants again, and print them for sim/src/mutants/benchmark.toml
    #[arg(long, conflicts_with_all = ["mutants", "cpu", "min", "first_seed", "output"])]
    draw: bool,
    /// Number of parallel processes (default: the number of CPU cores)
    #[arg(long, short, value_name = "COUNT")]
    jobs: Option<usize>,
    /// Output format
    #[arg(short, long, value_enum, default_value = "table")]
    output: OutputFormat,
}

impl ScoreArgs {
    /// Runs the benchmark. Exits with code 1 if a run fails without a mutant, or the score is below `--min`.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let names = self.selection()?;
        if self.draw {
            print!("{}", draw::benchmark(parallel(self.jobs), &runner::execute).map_err(cli_error)?);
            return Ok(ExitCode::SUCCESS);
        }
        let progress = Progress::start("score");
        let show = |board: &Scoreboard| {
            let left = board.survivors().count();
            let seconds = board.cpu_seconds;
            progress.set(format!("{left} mutants left after {seconds:.0} of {} CPU seconds", self.cpu.0.as_secs()));
        };
        let board = Scoreboard::new(names, self.first_seed, self.cpu.0);
        let board = block_on_real(board.run(parallel(self.jobs), &show))?;
        drop(progress);
        self.print(&board)?;
        let caught = board.mutants.values().filter(|score| score.catch.is_some()).count();
        check_minimum(caught, board.mutants.len(), self.min).map_err(CliError::new)?;
        Ok(ExitCode::from(u8::from(!board.bugs.is_empty())))
    }

    fn selection(&self) -> Result<Vec<String>, CliError> {
        if self.mutants == "named" {
            return Ok(mutants::all().map(|mutant| mutant.name.to_owned()).collect());
        }
        let Some(mut ids) = auto::benchmark().remove(&self.mutants) else {
            return Ok(mutants::resolve(&self.mutants).map_err(CliError::usage)?.split(',').map(Into::into).collect());
        };
        if auto::all().is_empty() {
            return Err(CliError::usage("this build has no automatic mutants: use `make score`"));
        }
        let gone = ids.extract_if(.., |id| auto::find(id).is_none()).count();
        if gone * GONE_ONE_IN > gone + ids.len() && !self.draw {
            return Err(CliError::new(format!("the code of {gone} mutants has changed: replace them with --draw")));
        }
        if gone > 0 && !self.draw {
            eprintln!("note: the code of {gone} mutants has changed, so they are left out: --draw replaces them");
        }
        Ok(ids)
    }

    fn print(&self, board: &Scoreboard) -> Result<(), CliError> {
        let shown = board.mutants.iter().filter(|_| self.mutants != HELD_OUT);
        let rows: Vec<Vec<String>> = shown.map(|(name, score)| row(name, score)).collect();
        let catches = || board.mutants.values().filter_map(|score| score.catch.as_ref());
        let marks = MARKS.map(|percent| {
            let seconds = (self.cpu.0 * percent / 100).as_secs_f64();
            (seconds, catches().filter(|catch| catch.cpu_seconds <= seconds).count())
        });
        let bugs = board.bugs.iter().map(|(job, failure)| (failure, ReplayToken::of(job).to_string()));
        let caught = catches().count();
        let total = board.mutants.len();
        let runs = board.runs;
        let seconds = board.cpu_seconds;
        let layers = board.by_layer();
        let set_aside = board.mutants.values().filter(|score| score.is_set_aside).count();
        if self.output == OutputFormat::Json {
            let of_row = |row: &Vec<String>| json!({ "name": row[0], "caught_by": row[1], "where": row[4] });
            return output::print_json(&json!({
                "caught": caught,
                "total": total,
                "layers": layers,
                "runs": runs,
                "deaths": board.deaths,
                "set_aside": set_aside,
                "cpu_seconds": seconds,
                "caught_within": marks.map(|(seconds, caught)| json!({ "cpu_seconds": seconds, "caught": caught })),
                "mutants": rows.iter().map(of_row).collect::<Vec<_>>(),
                "bugs": bugs.map(|(name, token)| json!({ "name": name, "replay": token })).collect::<Vec<_>>(),
            }));
        }
        if !rows.is_empty() {
            print!("{}\n", output::table(&["MUTANT", "CAUGHT BY", "CPU SECONDS", "RUNS SURVIVED", "WHERE"], &rows));
        }
        for (name, token) in bugs {
            println!("found {name} without a mutant: gregor sim replay {token}");
        }
        if board.deaths > 0 {
            println!("the processes of {} runs died or looped; mutants set aside for that: {set_aside}", board.deaths);
        }
        for (seconds, caught) in &marks {
            println!("within {seconds:>5.0} CPU seconds: {caught}");
        }
        for LayerScore { layer, caught, total } in layers {
            println!("{layer}: {caught} of {total}");
        }
        println!("caught {caught} of {total} mutants in {runs} runs and {seconds:.0} CPU seconds");
        Ok(())
    }
}

fn check_minimum(caught: usize, total: usize, percent: u8) -> Result<(), String> {
    let required = (total * usize::from(percent)).div_ceil(100);
    if caught < required {
        return Err(format!("the search caught {caught} of {total} mutants, but --min {percent} requires {required}"));
    }
    Ok(())
}

/// Returns a mutant's row. It ends with the run that has caught the mutant, or else with its place in the code.
fn row(name: &str, score: &MutantScore) -> Vec<String> {
    let place = || auto::find(name).map(|it| format!("{}:{} {}", it.file, it.line, it.change)).unwrap_or_default();
    let (failure, seconds, place) = match &score.catch {
        Some(it) => (it.failure.clone(), format!("{:.0}", it.cpu_seconds), ReplayToken::of(&it.job).to_string()),
        None => (String::new(), String::new(), place()),
    };
    vec![name.to_owned(), failure, seconds, score.survived_runs.to_string(), place]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn score_fails_only_below_minimum() {
        assert_eq!(check_minimum(42, 60, 70), Ok(()));
        assert!(check_minimum(41, 59, 70).is_err());
        assert_eq!(check_minimum(0, 60, 0), Ok(()));
    }
}
