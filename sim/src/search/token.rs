//! Pure. Replay tokens. A token identifies a run by its scenario source, seed, mutant (if any) and code version. Every
//! failure prints one, such as `swarm:6017513@3f2a9c1b` or `isr/leader-power-loss:1+ack-after-stepdown@3f2a9c1b`.

use crate::built_in;
use std::fmt;

/// The inputs of one run, excluding the code version.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SimJob {
    /// [`SWARM`], or a [`ScenarioSource`] as text.
    pub source: String,
    /// The seed of all random draws in the run.
    pub seed: u64,
    /// The mutant to enable, if any.
    pub mutant: Option<String>,
    /// Whether the run has the checks of the self-test, whatever its scenario says.
    pub all_checks: bool,
}

impl SimJob {
    /// Returns a user's run of a scenario.
    pub fn new(source: impl Into<String>, seed: u64) -> Self {
        Self { source: source.into(), seed, mutant: None, all_checks: false }
    }

    /// Returns a run of the self-test.
    pub fn of_self_test(source: impl Into<String>, seed: u64, mutant: Option<String>) -> Self {
        Self { source: source.into(), seed, mutant, all_checks: true }
    }
}

/// The prefix of a token with all checks, unless its source or its mutant implies them.
const SELF_TEST_PREFIX: &str = "selftest:";

/// The source name of scenarios that are generated from their seed.
pub const SWARM: &str = "swarm";

/// Returns whether a source stands for a scenario that is generated from its seed.
pub fn is_generated(source: &str) -> bool {
    source == SWARM
}

/// The prefix of a source whose timeline is replaced with random faults.
const SWEEP_PREFIX: &str = "sweep:";

/// The parts of a [`SimJob::source`]: `orders.toml`, `orders.toml#2` or `sweep:orders.toml#2`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScenarioSource<'a> {
    /// The name of a built-in scenario, or the path of a `.toml` file.
    pub name: &'a str,
    /// The number of a combination of the scenario's matrix, counted from 1.
    pub variant: Option<usize>,
    /// Whether faults that are generated from the seed replace the scenario's timeline.
    pub has_random_faults: bool,
}

impl<'a> ScenarioSource<'a> {
    /// Splits a source into its parts.
    pub fn parse(source: &'a str) -> Self {
        let rest = source.strip_prefix(SWEEP_PREFIX).unwrap_or(source);
        let numbered = rest.rsplit_once('#').and_then(|(name, number)| Some((name, Some(number.parse().ok()?))));
        let (name, variant) = numbered.unwrap_or((rest, None));
        Self { name, variant, has_random_faults: rest.len() < source.len() }
    }
}

impl fmt::Display for ScenarioSource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", if self.has_random_faults { SWEEP_PREFIX } else { "" }, self.name)?;
        self.variant.map_or(Ok(()), |number| write!(f, "#{number}"))
    }
}

/// Identifies a run exactly: its inputs and the code version that produced it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplayToken {
    /// The inputs of the run.
    pub job: SimJob,
    /// The digest of the source code that produced the run.
    pub code_version: String,
}

impl ReplayToken {
    /// Returns the token for `job` with this binary's code version.
    pub fn of(job: &SimJob) -> Self {
        Self { job: job.clone(), code_version: built_in::code_version().into() }
    }

    /// Parses a token of the form `[selftest:]source:seed[+mutant]@code_version`.
    ///
    /// # Errors
    /// Returns a message with an example of the format if `text` is malformed.
    pub fn parse(text: &str) -> Result<Self, String> {
        let invalid = || format!("'{text}' is not a run token: write it as swarm:6017513@{}", built_in::code_version());
        let (run, code_version) = text.rsplit_once('@').ok_or_else(invalid)?;
        let (source, seed) = run.rsplit_once(':').ok_or_else(invalid)?;
        let (seed, mutant) =
            seed.split_once('+').map_or((seed, None), |(seed, mutant)| (seed, Some(mutant.to_string())));
        let seed = seed.parse().map_err(|_| invalid())?;
        let job = match source.strip_prefix(SELF_TEST_PREFIX) {
            None if mutant.is_none() && !is_generated(source) => SimJob::new(source, seed),
            rest => SimJob::of_self_test(rest.unwrap_or(source), seed, mutant),
        };
        Ok(Self { job, code_version: code_version.into() })
    }
}

impl fmt::Display for ReplayToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SimJob { source, seed, mutant, all_checks } = &self.job;
        if *all_checks && mutant.is_none() && !is_generated(source) {
            f.write_str(SELF_TEST_PREFIX)?;
        }
        write!(f, "{source}:{seed}")?;
        if let Some(mutant) = mutant {
            write!(f, "+{mutant}")?;
        }
        write!(f, "@{}", self.code_version)
    }
}

/// Returns the full name and the text of a built-in scenario. `name` is the full name or, if unambiguous, its last path
/// component.
///
/// # Errors
/// Fails if no scenario matches, or if several do, in which case the message lists them.
pub fn builtin_scenario(name: &str) -> Result<(&'static str, &'static str), String> {
    let matching = |(full, _): &&(&'static str, &'static str)| *full == name || full.rsplit('/').next() == Some(name);
    let found: Vec<_> = built_in::scenarios().iter().filter(matching).collect();
    match found[..] {
        [one] => Ok(*one),
        [] => Err(format!(
            "there is no scenario '{name}': write a .toml file, or a name from `gregor sim list --scenarios`"
        )),
        _ => {
            let names: Vec<_> = found.iter().map(|(full, _)| *full).collect();
            Err(format!("scenario name '{name}' is ambiguous: write {}", names.join(" or ")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_round_trips_and_rejects_malformed_input() {
        for mutant in [None, Some("ack-after-stepdown".to_string())] {
            let token = ReplayToken::of(&SimJob::of_self_test("isr/leader-power-loss", 0x5bd1, mutant));
            assert_eq!(ReplayToken::parse(&token.to_string()), Ok(token));
        }
        assert_eq!(ReplayToken::parse("a.toml:2@1").unwrap().job, SimJob::new("a.toml", 2));
        assert_eq!(ReplayToken::parse("swarm:19@1").unwrap().job.seed, 19);
        assert!(ReplayToken::parse("5bd1").is_err());
        assert!(ReplayToken::parse("swarm:xyz@1").is_err());
    }

    #[test]
    fn source_round_trips_also_inside_token() {
        for (text, name, variant, has_random_faults) in [
            ("a/b.toml", "a/b.toml", None, false),
            ("a#1.toml", "a#1.toml", None, false),
            ("sweep:a#1.toml#12", "a#1.toml", Some(12), true),
        ] {
            let source = ScenarioSource { name, variant, has_random_faults };
            assert_eq!((ScenarioSource::parse(text), source.to_string().as_str()), (source, text));
            assert_eq!(ReplayToken::parse(&format!("{text}:1@ab")).unwrap().job.source, text);
        }
    }

    #[test]
    fn builtin_scenarios_all_load() {
        for (name, text) in built_in::scenarios() {
            crate::loading::load_text(name, text).unwrap_or_else(|error| panic!("{error}"));
        }
    }
}
