//! `gregor sim selftest sweep`: searches for bugs in gregor, with a scenario that each seed generates.

use crate::commands::{
    batch_command::{BatchArgs, BatchSpec},
    batch_report::BatchCommand,
    seed_count, seed_number,
};
use cli::output::CliError;
use runtime::time;
use sim::{
    mutants,
    scenario::TimeSpan,
    search::token::{SWARM, SimJob},
};
use std::process::ExitCode;

/// The number of seeds if neither `--seeds` nor `--for` is given.
const DEFAULT_SEEDS: u64 = 100;

/// The arguments of `gregor sim selftest sweep`.
#[derive(clap::Args)]
#[command(after_help = "Examples:\n  make sweep\n  gregor sim selftest sweep --seeds 500 --twice\n  gregor sim \
                        selftest sweep --seeds 8000 --shard 3/8")]
pub struct GeneratedSweepArgs {
    /// Number of seeds to run (default: 100, or unlimited with --for)
    #[arg(long, value_name = "COUNT", value_parser = seed_count)]
    seeds: Option<u64>,
    /// Time limit (default: none). Exit with code 7 if it expires before all --seeds have run
    #[arg(long = "for", value_name = "DURATION", value_parser = TimeSpan::parse)]
    time_limit: Option<TimeSpan>,
    /// First seed
    #[arg(long, value_name = "SEED", default_value = "1", value_parser = seed_number)]
    first_seed: u64,
    /// Run only shard K of N of the seeds, such as 3/8
    #[arg(long, value_name = "K/N", default_value = "1/1", value_parser = Shard::parse)]
    shard: Shard,
    /// Enable this mutant (an injected bug), or several with commas between them
    #[arg(long, value_parser = mutants::resolve)]
    mutant: Option<String>,
    /// Check determinism: execute each run twice in different process environments, and compare the trace hashes
    #[arg(long)]
    twice: bool,
    /// Like --twice, for only one run in COUNT
    #[arg(long, value_name = "COUNT", conflicts_with = "twice", value_parser = seed_count)]
    twice_every: Option<u64>,
    /// Print the trace hash of every run
    #[arg(long)]
    hashes: bool,
    /// Number of parallel processes (default: the number of CPU cores)
    #[arg(long, short, value_name = "COUNT")]
    jobs: Option<usize>,
    #[command(flatten)]
    batch: BatchArgs,
}

impl GeneratedSweepArgs {
    /// Runs the sweep, and returns its exit code.
    pub fn run(self) -> Result<ExitCode, CliError> {
        let Self { seeds, time_limit, first_seed, shard, mutant, twice, twice_every, hashes, jobs, batch } = self;
        let count = seeds.or(time_limit.is_none().then_some(DEFAULT_SEEDS));
        let end = count.unwrap_or(u64::MAX - first_seed);
        let indexes = (0..end).filter(move |index| shard.contains(*index));
        let total = count.map(|_| indexes.clone().count());
        if total == Some(0) {
            return Err(CliError::usage(format!("this shard has none of the {end} seeds: raise --seeds")));
        }

        let spec = BatchSpec {
            total,
            deadline: time_limit.map(|limit| time::now() + limit.0),
            twice_every: twice_every.map(|every| every as usize).or(twice.then_some(1)),
            prints_hashes: hashes,
            checks_coverage: mutant.is_none(),
            ..BatchSpec::new(BatchCommand::SelftestSweep, &[], jobs)
        };
        let job = move |index: u64| SimJob::of_self_test(SWARM, first_seed + index, mutant.clone());
        batch.run_jobs(&spec, indexes.map(job), Vec::new()).map(ExitCode::from)
    }
}

/// One of several disjoint subsets of a sweep's seeds, counted from one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Shard {
    number: u64,
    total: u64,
}

impl Shard {
    fn parse(text: &str) -> Result<Self, String> {
        let parts = text.split_once('/').and_then(|(number, total)| Some((number.parse().ok()?, total.parse().ok()?)));
        match parts {
            Some((number, total)) if (1..=total).contains(&number) => Ok(Self { number, total }),
            _ => Err(format!("invalid shard '{text}': expected K/N with K from 1 to N, such as 3/8")),
        }
    }

    fn contains(self, index: u64) -> bool {
        index % self.total == self.number - 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_cover_every_seed_exactly_once() {
        let shards: Vec<Shard> = (1..=8).map(|number| Shard { number, total: 8 }).collect();
        assert!((0..1000).all(|index| shards.iter().filter(|shard| shard.contains(index)).count() == 1));
        assert_eq!(Shard::parse("3/8"), Ok(Shard { number: 3, total: 8 }));
        for invalid in ["0/8", "9/8", "3", "a/b", "1/0"] {
            assert!(Shard::parse(invalid).is_err(), "{invalid}");
        }
    }
}
