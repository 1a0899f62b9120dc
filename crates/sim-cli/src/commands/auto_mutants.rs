//! `gregor sim selftest --auto`: measures the unit tests and the random search against automatic mutants.
//!
//! Every unit test and every seed first runs without a mutant, and reports the mutants that would have changed one of
//! its values. Each mutant then runs only the tests that reported it, fastest first, and if they all pass, the seeds
//! that reported it, in order. The first failure catches it.

#[path = "auto_mutants/checks.rs"]
mod checks;

use super::EXIT_COVERAGE_MISSED;
use crate::output::{self, CliError, OutputFormat};
use checks::{Baseline, Check, Runner};
use serde::Serialize;
use sim::mutants::auto::{self, AutoMutant};
use std::{
    collections::{BTreeMap, BTreeSet},
    process::ExitCode,
};

/// The number of characters of a mutant's code that the table shows.
const CODE_WIDTH: usize = 60;

/// The options of `gregor sim selftest` for automatic mutants.
#[derive(clap::Args)]
pub struct AutoArgs {
    /// Test a sample of this many automatic mutants against the unit tests and then the random search; run it with
    /// `make auto-mutants`. NAMES restricts the sample to mutant IDs or path prefixes
    #[arg(long, value_name = "MUTANTS", conflicts_with = "rate")]
    pub auto: Option<usize>,
    /// With --auto, the number of seeds within which a mutant must be caught; 0 runs only the unit tests
    #[arg(long, default_value_t = 200, requires = "auto")]
    seeds: u64,
    /// With --auto, the number of the sample; each number draws different mutants
    #[arg(long, value_name = "NUMBER", default_value_t = 1, requires = "auto")]
    sample: u64,
}

/// How the tests and the seeds did against one mutant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Verdict {
    CaughtByTest,
    CaughtBySeed,
    ReachedNotCaught,
    NeverReached,
}

#[derive(Serialize)]
struct MutantResult {
    id: &'static str,
    file: &'static str,
    line: u32,
    change: &'static str,
    code: &'static str,
    verdict: Verdict,
    /// The test or seed that failed, and how.
    caught_by: Option<String>,
    /// The number of tests in which the mutant changes a value.
    tests_reaching: usize,
    /// The number of seeds in which the mutant changes a value. Zero if a test catches it.
    seeds_reaching: usize,
    /// The entry of `survivors.toml`.
    reason: Option<String>,
}

impl MutantResult {
    fn survived(&self) -> bool {
        self.caught_by.is_none()
    }
}

impl AutoArgs {
    /// Tests `count` of the mutants that `names` select. Exits with code 6 if one survives without a known reason.
    pub fn run(&self, count: usize, names: &[String], jobs: usize, format: OutputFormat) -> Result<ExitCode, CliError> {
        if !cfg!(feature = "auto-mutants") {
            return Err(CliError::usage("this build has no automatic mutants: use `make auto-mutants`"));
        }
        let mutants = auto::sample(selection(names)?, count, self.sample);
        let mut reasons = auto::known_survivors();
        let untested = |mutant: &&'static AutoMutant| MutantResult {
            id: mutant.id,
            file: mutant.file,
            line: mutant.line,
            change: mutant.change,
            code: mutant.code,
            verdict: Verdict::NeverReached,
            caught_by: None,
            tests_reaching: 0,
            seeds_reaching: 0,
            reason: reasons.remove(mutant.id),
        };
        let mut results: Vec<MutantResult> = mutants.iter().map(untested).collect();
        let runner = Runner::new(jobs)?;

        let crates = mutants.iter().map(|mutant| crate_of(mutant.file)).collect();
        let mut tests = runner.baselines("unit tests", checks::unit_tests(&crates)?)?;
        check_same_source(&tests)?;
        tests.sort_by_key(|test| test.duration);
        test_survivors(&runner, &mut results, &tests, Verdict::CaughtByTest)?;
        if results.iter().any(MutantResult::survived) {
            let seeds = runner.baselines("seeds", (1..=self.seeds).map(Check::Seed).collect())?;
            test_survivors(&runner, &mut results, &seeds, Verdict::CaughtBySeed)?;
        }
        match format {
            OutputFormat::Table => print!("{}", report(&results, self.seeds)),
            OutputFormat::Json => output::print_json(&results)?,
        }
        let is_unexplained = results.iter().any(|result| result.survived() && result.reason.is_none());
        Ok(ExitCode::from(if is_unexplained { EXIT_COVERAGE_MISSED } else { 0 }))
    }
}

/// Returns the directory of the crate that a source file belongs to.
fn crate_of(file: &str) -> &str {
    file.split_once("/src/").map_or(file, |(directory, _)| directory)
}

/// Returns the mutants whose id, or a prefix of whose file, is in `names`; all of them if `names` is empty.
fn selection(names: &[String]) -> Result<Vec<&'static AutoMutant>, CliError> {
    let matches = |mutant: &AutoMutant, name: &String| mutant.id == name || mutant.file.starts_with(name);
    let mut mutants = auto::all();
    if let Some(name) = names.iter().find(|name| !mutants.iter().any(|mutant| matches(mutant, name))) {
        let message = format!("no automatic mutant matches '{name}': give an ID, or a path such as crates/groups/src");
        return Err(CliError::usage(message));
    }
    mutants.retain(|mutant| names.is_empty() || names.iter().any(|name| matches(mutant, name)));
    Ok(mutants)
}

/// Fails if the tests were built from other source code than this program, whose mutants they would then not reach.
fn check_same_source(tests: &[Baseline]) -> Result<(), CliError> {
    let known: BTreeSet<&str> = auto::all().iter().map(|mutant| mutant.id).collect();
    let reached: BTreeSet<&str> = tests.iter().flat_map(|test| &test.reached).map(String::as_str).collect();
    if reached.is_empty() || !reached.is_subset(&known) {
        return Err(CliError::new("the unit tests have other mutants than this program: use `make auto-mutants`"));
    }
    Ok(())
}

/// Runs each mutant that has survived so far against the checks that reach it, until one fails.
fn test_survivors(
    runner: &Runner,
    results: &mut [MutantResult],
    baselines: &[Baseline],
    caught: Verdict,
) -> Result<(), CliError> {
    let survivors: Vec<&mut MutantResult> = results.iter_mut().filter(|result| result.survived()).collect();
    let label = if caught == Verdict::CaughtByTest { "mutants against unit tests" } else { "mutants against seeds" };
    runner.for_each(label, survivors, |result| {
        let reaching: Vec<&Baseline> = baselines.iter().filter(|check| check.reached.contains(result.id)).collect();
        match caught {
            Verdict::CaughtByTest => result.tests_reaching = reaching.len(),
            _ => result.seeds_reaching = reaching.len(),
        }
        for baseline in reaching {
            result.verdict = Verdict::ReachedNotCaught;
            if let Some(failure) = runner.failure(baseline, result.id)? {
                (result.verdict, result.caught_by) = (caught, Some(format!("{}: {failure}", baseline.check)));
                break;
            }
        }
        Ok(())
    })?;
    Ok(())
}

/// Returns the table of results by file and by crate, the list of survivors, and the totals.
fn report(results: &[MutantResult], seeds: u64) -> String {
    let mut files: BTreeMap<&str, [usize; 4]> = BTreeMap::new();
    let (mut crates, mut total) = (files.clone(), [0; 4]);
    for result in results {
        files.entry(result.file).or_default()[result.verdict as usize] += 1;
        crates.entry(crate_of(result.file)).or_default()[result.verdict as usize] += 1;
        total[result.verdict as usize] += 1;
    }
    let row = |(file, counts): (&str, [usize; 4])| {
        let numbers = [counts.iter().sum()].into_iter().chain(counts);
        [file.to_string()].into_iter().chain(numbers.map(|count: usize| count.to_string())).collect()
    };
    let rows: Vec<Vec<String>> = files.into_iter().chain(crates).chain([("total", total)]).map(row).collect();
    let mut text = output::table(&["FILE", "MUTANTS", "BY TESTS", "BY SEEDS", "NOT CAUGHT", "NEVER REACHED"], &rows);
    for result in results.iter().filter(|result| result.survived()) {
        let MutantResult { id, file, line, change, tests_reaching, seeds_reaching, .. } = result;
        let code: String = result.code.chars().take(CODE_WIDTH).collect();
        let reason = result.reason.as_deref().unwrap_or("UNEXPLAINED");
        text += &format!("\n{id}  {file}:{line}  {change}: {code}\n");
        text += &format!("           reached by {tests_reaching} tests and {seeds_reaching} seeds; {reason}\n");
    }
    let [by_tests, by_seeds, ..] = total;
    let (caught, all) = (by_tests + by_seeds, results.len());
    let percent = 100.0 * caught as f64 / all.max(1) as f64;
    text + &format!(
        "\ncaught {caught} of {all} mutants ({percent:.1} %): {by_tests} by unit tests, {by_seeds} within {seeds} seeds\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_counts_by_file_and_lists_only_survivors() {
        let result = |id, file, verdict, reason: Option<&str>| MutantResult {
            id,
            file,
            line: 7,
            change: "skipped",
            code: "self.bump()",
            verdict,
            caught_by: matches!(verdict, Verdict::CaughtByTest | Verdict::CaughtBySeed).then(String::new),
            tests_reaching: usize::from(verdict != Verdict::NeverReached),
            seeds_reaching: 0,
            reason: reason.map(str::to_owned),
        };
        let results = [
            result("A00000001", "crates/x/src/a.rs", Verdict::CaughtByTest, None),
            result("A00000002", "crates/x/src/a.rs", Verdict::ReachedNotCaught, Some("equivalent")),
            result("A00000003", "crates/x/src/b.rs", Verdict::CaughtBySeed, None),
            result("A00000004", "crates/x/src/b.rs", Verdict::NeverReached, None),
        ];
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        let lines: Vec<String> = report(&results, 200).lines().skip(1).map(words).filter(|l| !l.is_empty()).collect();
        let expected = [
            "crates/x/src/a.rs 2 1 0 1 0",
            "crates/x/src/b.rs 2 0 1 0 1",
            "crates/x 4 1 1 1 1",
            "total 4 1 1 1 1",
            "A00000002 crates/x/src/a.rs:7 skipped: self.bump()",
            "reached by 1 tests and 0 seeds; equivalent",
            "A00000004 crates/x/src/b.rs:7 skipped: self.bump()",
            "reached by 0 tests and 0 seeds; UNEXPLAINED",
            "caught 2 of 4 mutants (50.0 %): 1 by unit tests, 1 within 200 seeds",
        ];
        assert_eq!(lines, expected);
    }

    #[cfg(not(feature = "auto-mutants"))]
    #[test]
    fn run_names_the_make_target_without_the_feature() {
        let error = AutoArgs { auto: Some(1), seeds: 0, sample: 1 }.run(1, &[], 1, OutputFormat::Table).unwrap_err();
        assert_eq!(error.to_string(), "this build has no automatic mutants: use `make auto-mutants`");
    }

    #[cfg(feature = "auto-mutants")]
    #[test]
    fn selection_takes_ids_and_path_prefixes_and_rejects_other_names() {
        let groups = selection(&["crates/groups/src".into()]).unwrap();
        assert!(!groups.is_empty() && groups.iter().all(|mutant| mutant.file.starts_with("crates/groups/src/")));
        assert_eq!(selection(&[groups[0].id.into()]).unwrap().len(), 1);
        let error = selection(&["ack-after-stepdown".into()]).unwrap_err().to_string();
        assert!(error.starts_with("no automatic mutant matches 'ack-after-stepdown'"), "{error}");
    }
}
