//! Pure. Says what the runs of one variant had to show, and what they have shown: one item for its outcomes, and one for
//! each missed expectation and each assertion.

use super::results::{FAIL, OK, escape_markdown, wrap};
use batch::worst;
use history::outcomes::{OutcomeName, Scope};
use sim::{
    run::RunOutcome,
    scenario::{
        Bounds, Expect, Scenario,
        assertion::{AssertionResult, AssertionVerdict},
    },
};

/// The indent of an item, which is the width of a status and its gap.
const INDENT: &str = "      ";

/// A line of the list.
pub struct CheckedItem {
    status: &'static str,
    text: String,
}

impl CheckedItem {
    /// Formats the item for a terminal, below the line of its variant.
    pub fn text(&self) -> String {
        self.text_after(INDENT)
    }

    /// Formats the item for a terminal, with this indent.
    pub fn text_after(&self, indent: &str) -> String {
        format!("{indent}{:<6}{}", self.status, wrap(&self.text, &format!("{indent}{INDENT}")).trim_start())
    }

    /// Formats the item as an element of a nested list in Markdown.
    pub fn markdown(&self) -> String {
        let status = if self.status == FAIL { format!("**{FAIL}**") } else { self.status.to_owned() };
        format!("  - {status} {}\n", escape_markdown(&self.text))
    }
}

/// Returns whether a scenario limits any outcome, or asserts anything.
pub fn states_anything(scenario: &Scenario) -> bool {
    scenario.expect != Expect::default() || !scenario.assertions.is_empty()
}

/// Returns the items about the outcomes of some runs, each with its seed. Each value is the worst of those runs.
pub fn of_outcomes(scenario: &Scenario, runs: &[(u64, &RunOutcome)]) -> Vec<CheckedItem> {
    let outcomes = || runs.iter().map(|(_, outcome)| *outcome);
    // Such a run has ended before it could compare its outcomes.
    if outcomes().any(|outcome| outcome.violations() > 0 || !outcome.has_hash()) {
        return Vec::new();
    }

    let mut met = Vec::new();
    let mut missed = Vec::new();
    let tables =
        [(None, &scenario.expect)].into_iter().chain(scenario.expect.scoped().map(|(it, table)| (Some(it), table)));
    for (scope, table) in tables {
        let measured = |outcome: &RunOutcome| match &scope {
            Some(scope) => outcome.scoped.iter().find(|(own, _)| own == scope).map(|(_, measured)| *measured),
            None => Some(outcome.outcomes),
        };
        let worst = worst(outcomes().filter_map(measured));
        for name in OutcomeName::ALL {
            let miss = runs.iter().find_map(|(seed, outcome)| {
                Some((seed, outcome.missed.iter().find(|missed| missed.name == name && missed.scope == scope)?))
            });
            if let Some((seed, miss)) = miss {
                missed.push(CheckedItem { status: FAIL, text: format!("{miss}{}", with_seed(*seed, runs)) });
            } else if let Some(value) = worst.get(name) {
                met.extend(describe_met(scenario, (name, scope.as_ref()), value, table.get(name)));
            }
        }
    }
    (!met.is_empty()).then(|| CheckedItem { status: OK, text: met.join(", ") }).into_iter().chain(missed).collect()
}

/// Describes an outcome that the file states, the loss, and failed sends that an `ok` would otherwise hide.
fn describe_met(
    scenario: &Scenario,
    (name, scope): (OutcomeName, Option<&Scope>),
    value: u64,
    stated: Option<Bounds>,
) -> Option<String> {
    let is_always_shown = scope.is_none() && (name == OutcomeName::Lost || (name == OutcomeName::Failed && value > 0));
    let bounds = stated.or(is_always_shown.then(|| scenario.expectation(name)))?;
    let label = if name == OutcomeName::Failed { "failed sends".to_owned() } else { name.key().replace('_', " ") };
    let scope = scope.map_or(String::new(), |scope| format!(" of {scope}"));
    let limit = match bounds {
        Bounds::ANY => " (no limit)".to_owned(),
        _ if bounds == Bounds::exactly(value) => String::new(),
        _ => format!(" ({})", bounds.describe(name)),
    };
    Some(format!("{label}{scope} {}{limit}", name.format(value)))
}

/// Returns an item for each assertion, with its worst result in some runs.
pub fn of_assertions(runs: &[(u64, &RunOutcome)]) -> Vec<CheckedItem> {
    let count = runs.iter().map(|(_, outcome)| outcome.assertions.len()).max().unwrap_or(0);
    let item = |index: usize| {
        let results = runs.iter().filter_map(|(seed, outcome)| Some((*seed, outcome.assertions.get(index)?)));
        let badness = |(_, result): &(u64, &AssertionResult)| {
            let is = |verdict| result.verdict == verdict;
            let took = result.took_seconds.map(f64::to_bits);
            (result.has_failed(), is(AssertionVerdict::NotRun), !is(AssertionVerdict::Unused), took)
        };
        // Of equal results, this takes the first.
        let (seed, result) = results.rev().max_by_key(badness)?;
        let (status, seed) = match result.verdict {
            AssertionVerdict::Passed => (OK, String::new()),
            AssertionVerdict::Failed | AssertionVerdict::NotEvaluated => (FAIL, with_seed(seed, runs)),
            AssertionVerdict::NotRun | AssertionVerdict::Unused => ("?", with_seed(seed, runs)),
        };
        Some(CheckedItem { status, text: format!("{result}{seed}") })
    };
    (0..count).filter_map(item).collect()
}

fn with_seed(seed: u64, runs: &[(u64, &RunOutcome)]) -> String {
    if runs.len() > 1 { format!(" (seed {seed})") } else { String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::outcomes::Outcomes;

    #[test]
    fn list_has_the_worst_value_beside_each_limit_and_names_the_seed_of_a_failure() {
        let text = "title = 't'\nduration = '9s'\ntopic = [{ name = 'a' }]\nworkload = [{ kind = 'produce', topic = 'a' }]\n\
                    expect = { write_outage = '16s' }";
        let scenario = Scenario::parse(text).unwrap();
        let run = |outage, verdict, observed: &str| {
            let outcomes =
                Outcomes { lost: Some(0), failed: Some(188), write_outage_ms: Some(outage), ..Outcomes::default() };
            let assertion = "never a".into();
            let observed = observed.into();
            let assertions = vec![AssertionResult { assertion, verdict, observed, ..AssertionResult::default() }];
            RunOutcome { hash: "h".into(), outcomes, assertions, ..RunOutcome::default() }
        };
        let first = run(10_700, AssertionVerdict::Passed, "held");
        let second = run(9_000, AssertionVerdict::Failed, "at 7.1 s");
        let runs = [(1, &first), (2, &second)];

        let items = of_outcomes(&scenario, &runs).into_iter().chain(of_assertions(&runs));
        let expected = [
            "      ok    lost 0, failed sends 188 (no limit), write outage 10.7 s (at most 16.0 s)\n",
            "      FAIL  never a: at 7.1 s (seed 2)\n",
        ];
        assert_eq!(Vec::from_iter(items.map(|item| item.text())), expected);
    }
}
