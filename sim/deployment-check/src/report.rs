//! Pure. The results of `gregor sim check` as text and JSON, and as a [`Page`] for a pull request.

pub(crate) mod page;
pub(crate) mod sections;
pub(crate) mod table;
pub(crate) mod terminal;

use crate::{
    key_value::change_in_kafka_terms,
    plan::CheckPlan,
    runs::{CheckedFailure, PricedChanges},
    standard::{self, StandardFailure},
    verdict::{CheckStatus, CheckVerdict, shortfalls},
};
use analysis::report::{
    advice::{self, AdviceItem},
    text,
};
use collections::SortedMap;
use history::outcomes::OutcomeName;
use knowledge::advice::{ConfigChange, OutcomeShift, Trial};
use page::Page;
use protocol::wording::counted;
use serde_json::{Value, json};
use std::cmp::Reverse;
use table::{COLUMNS, has_row};

/// The most gains, or prices, in the short description of a change.
const BRIEF_SHIFTS_MAX: usize = 3;

/// What a check has found.
pub struct CheckResult {
    /// The verdict in one word.
    pub status: CheckStatus,
    /// The verdict and all results, as JSON.
    pub document: Value,
    /// The report, for Markdown or HTML.
    pub page: Page,
}

/// Returns the lines that say what is checked with so many seeds, each with its label.
pub(crate) fn summary(plan: &CheckPlan, seeds: u64) -> Vec<(&'static str, String)> {
    let mut summary = plan.summary();
    if seeds > 1 {
        summary.push(("seeds", format!("each value is the worst of {seeds} runs")));
    }
    summary
}

/// The explanation of one failure.
struct FailureSection {
    heading: String,
    paragraphs: Vec<String>,
    advice: Vec<AdviceItem>,
}

impl FailureSection {
    /// Returns the section of `rows[index]`, if it has an explanation or advice.
    fn of(plan: &CheckPlan, rows: &[CheckedFailure], index: usize, trials: &[Trial]) -> Option<Self> {
        let row = Some(&rows[index]).filter(|row| has_row(row))?;
        let StandardFailure { name, scenario: Ok(scenario), incident, scope, .. } = &row.failure else { return None };
        let main_costs = shortfalls::main_costs(plan, rows);
        // A harm that breaks a promise is explained once for its weakness.
        let is_explained = |outcome: &OutcomeName| {
            let is_tolerated_harm = outcome.is_harm() && row.broken_promises(plan.outage_max).is_empty();
            incident.is_some() || is_tolerated_harm || main_costs.contains(&(index, *outcome))
        };

        let mut paragraphs = Vec::new();
        if let Some(incident) = incident {
            let assumed = Vec::from_iter(incident.assumed.iter().map(ToString::to_string)).join(", ");
            let assumed = if assumed.is_empty() { assumed } else { format!(", and assumes {assumed}") };
            let brokers = counted(scenario.cluster.brokers, "broker");
            paragraphs.push(format!(
                "You have {}. The run has your properties on {brokers}{assumed}.",
                incident.setting.in_kafka_terms()
            ));
        }
        if row.is_complete() {
            let explained = row.goals().into_iter().map(|(outcome, _)| outcome).filter(is_explained);
            paragraphs.extend(explained.flat_map(|outcome| row.findings(outcome)).map(text::paragraph));
        }
        let heading = match plan.label(scope).as_str() {
            "" => format!("{name}: {}.", scenario.title),
            label => format!("{name}, for {label}: {}.", scenario.title),
        };
        let advice = advice::items(trials, false, change_in_kafka_terms);
        let has_helped = trials.iter().any(|trial| !trial.gains.is_empty() || trial.error.is_some());
        (has_helped || !paragraphs.is_empty()).then_some(Self { heading, paragraphs, advice })
    }

    /// Returns the section as an item of a list, with a line for each change.
    fn into_item(self) -> AdviceItem {
        let mut details = self.paragraphs;
        details.extend(self.advice.iter().map(|change| format!("{} {}", change.heading, change.details.join(" "))));
        AdviceItem { heading: self.heading, details }
    }
}

/// A change that helps, with its trial in each failure.
pub(crate) struct BestChange<'a> {
    change: &'a ConfigChange,
    trials: Vec<(&'static str, &'a Trial)>,
}

impl<'a> BestChange<'a> {
    /// Returns each of the priced changes. `trials` are those of each row from which they were chosen.
    pub fn all(priced: &'a PricedChanges, rows: &[CheckedFailure], trials: &'a [Vec<Trial>]) -> Vec<Self> {
        priced.changes.iter().map(|change| Self::of(change, rows, [trials, &priced.further_trials[..]])).collect()
    }

    /// Collects the trials of a change from each round.
    fn of(change: &'a ConfigChange, rows: &[CheckedFailure], rounds: [&'a [Vec<Trial>]; 2]) -> Self {
        let of_row = |(index, row): (usize, &CheckedFailure)| {
            let trial = rounds.iter().flat_map(|round| &round[index]).find(|trial| trial.change == *change)?;
            Some((row.failure.name, trial))
        };
        Self { change, trials: rows.iter().enumerate().filter_map(of_row).collect() }
    }

    /// Returns whether the change causes a new harm in some failure, and so is no cure.
    fn adds_harm(&self) -> bool {
        let mut prices = self.trials.iter().flat_map(|(_, trial)| &trial.prices);
        prices.any(|price| price.outcome.is_harm() && price.before == 0)
    }

    /// Returns the largest of the gains or the prices for each outcome, the gravest outcome first.
    fn largest(&self, shifts: fn(&Trial) -> &[OutcomeShift]) -> Vec<LargestShift> {
        let of_outcome = |outcome: OutcomeName| {
            let all = self.trials.iter().flat_map(|(name, trial)| shifts(trial).iter().map(move |shift| (name, shift)));
            let all = Vec::from_iter(all.filter(|(_, shift)| shift.outcome == outcome));
            let (name, shift) = all.iter().min_by_key(|(_, shift)| Reverse(shift.size()))?;
            let mut failures = Vec::from_iter(all.iter().map(|(name, _)| **name));
            failures.dedup();
            Some(LargestShift { shift: **shift, failure: name, other_failures: failures.len() - 1 })
        };
        let mut largest = Vec::from_iter(OutcomeName::ALL.into_iter().filter_map(of_outcome));
        largest.sort_by_key(|found| (!found.shift.outcome.is_harm(), !COLUMNS.contains(&found.shift.outcome)));
        largest
    }

    /// Says what the change gains and costs, in the lines that `describe` makes from a label and the shifts.
    fn item(&self, describe: fn(&str, &[LargestShift]) -> Vec<String>) -> AdviceItem {
        let mut prices = describe("Price", &self.largest(|trial| &trial.prices));
        if prices.is_empty() {
            prices.push("Price: none in these runs".into());
        }
        for (name, trial) in self.trials.iter().filter(|(_, trial)| trial.outcomes.is_none()) {
            let why = trial.error.as_deref().unwrap_or("The failure does not happen in the same way with this change.");
            prices.push(format!("Price unknown in {name}. {why}"));
        }
        prices.dedup();
        prices.extend(self.trials.iter().find_map(|(_, trial)| advice::further_price(trial)));
        let change = change_in_kafka_terms(self.change);
        if self.adds_harm() {
            let heading = format!("Warning: {change} alone is no cure, because it causes harm in another failure");
            return AdviceItem { heading, details: prices };
        }
        let heading = format!("{change} (run with {})", counted(self.trials.len(), "failure"));
        let mut gains = describe("Helps", &self.largest(|trial| &trial.gains));
        let unrepeated = self.trials.iter().filter(|(_, trial)| !trial.gains.is_empty() && !trial.is_repeated);
        let mut names = Vec::from_iter(unrepeated.map(|(name, _)| *name));
        names.dedup();
        let names = names.join(", ");
        if !names.is_empty() {
            gains.push(format!("Only one seed showed the gain in {names}, so it may be chance"));
        }
        AdviceItem { heading, details: [gains, prices].concat() }
    }
}

/// The most that a change moves an outcome in any failure.
struct LargestShift {
    shift: OutcomeShift,
    failure: &'static str,
    /// In how many more it moves that outcome the same way.
    other_failures: usize,
}

/// Returns a line for each shift.
fn line_for_each(label: &str, shifts: &[LargestShift]) -> Vec<String> {
    let mut lines = Vec::new();
    for LargestShift { shift, failure, other_failures } in shifts {
        let mut line = format!("{label}: {shift} in {failure}");
        if *other_failures > 0 {
            line += &format!("; also in {}", counted(*other_failures, "other failure"));
        }
        lines.push(line);
    }
    lines
}

/// Returns one line that has the first shifts and counts the rest, or none if there is no shift.
fn line_for_all(label: &str, shifts: &[LargestShift]) -> Vec<String> {
    let (shown, rest) = shifts.split_at(shifts.len().min(BRIEF_SHIFTS_MAX));
    let mut parts = Vec::new();
    for of_failure in shown.chunk_by(|one, other| one.failure == other.failure) {
        let listed = Vec::from_iter(of_failure.iter().map(|found| found.shift.to_string()));
        parts.push(format!("{} in {}", listed.join(", "), of_failure[0].failure));
    }
    if !rest.is_empty() {
        parts.push(format!("and {} more", rest.len()));
    }
    if parts.is_empty() { Vec::new() } else { vec![format!("{label}: {}", parts.join("; "))] }
}

/// All results of a check.
pub(crate) struct CheckReport<'a> {
    /// The deployment and its static results.
    pub plan: &'a CheckPlan,
    /// What is checked, each line with its label.
    pub summary: &'a [(&'a str, String)],
    /// The failures.
    pub rows: &'a [CheckedFailure],
    /// The changes that were tried for each.
    pub trials: &'a [Vec<Trial>],
    /// The changes that help most.
    pub best: Vec<BestChange<'a>>,
}

impl CheckReport<'_> {
    /// Returns the verdict, the static results, an entry for each run with the fields of `gregor sim run`, the
    /// failures that did not run, and the changes that help most.
    pub fn document(&self, verdict: &CheckVerdict) -> Value {
        let mut runs = Vec::new();
        let mut not_run = Vec::new();
        for (row, trials) in self.rows.iter().zip(self.trials) {
            let StandardFailure { name, scenario, incident, scope, .. } = &row.failure;
            match scenario {
                Err(reason) => not_run.push(json!({ "scenario": name, "reason": reason, "topics": scope.topics })),
                Ok(scenario) => runs.extend(row.runs.iter().map(|(seed, outcome)| {
                    let until_fault_ends = |outage| {
                        let mut found = outcome.findings.iter().filter(|finding| finding.outcome == outage);
                        found.any(|it| standard::lasts_until_fault_ends(scenario, it.from_seconds, it.at_seconds))
                    };
                    json!({
                        "scenario": name, "title": scenario.title, "seed": seed, "variant": null,
                        "topics": scope.topics, "clients": scope.clients,
                        "legend": row.failed_run().and(scope.names.legend()),
                        "incident": incident.as_ref().map(|it| json!({ "setting": it.setting, "assumed": it.assumed })),
                        "passed": outcome.failure.is_none(), "violations": outcome.violations(),
                        "faults_injected": outcome.faults_injected(), "fault_seconds": row.fault_seconds(),
                        "outcomes": outcome.outcomes, "findings": outcome.findings, "failure": outcome.failure,
                        "write_outage_until_fault_ends": until_fault_ends(OutcomeName::WriteOutage),
                        "read_outage_until_fault_ends": until_fault_ends(OutcomeName::ReadOutage),
                        "caveats": outcome.caveat_sentences(), "advice": advice::to_json(trials),
                        "cpu_seconds": outcome.cpu_seconds,
                    })
                })),
            }
        }
        let mut summary: SortedMap<&str, Vec<&String>> = SortedMap::new();
        for (label, line) in self.summary {
            summary.entry(*label).or_default().push(line);
        }
        let effect = |(name, trial): &(_, &Trial)| {
            json!({ "scenario": name, "gains": trial.gains, "prices": trial.prices,
                    "outcomes": trial.outcomes, "error": trial.error })
        };
        let best = self.best.iter().map(|best| {
            json!({ "change": best.change, "adds_harm": best.adds_harm(),
                    "failures": Vec::from_iter(best.trials.iter().map(effect)) })
        });
        let best = Vec::from_iter(best);
        json!({
            "verdict": verdict, "deployment": summary, "notes": self.plan.ignored.notes(true),
            "static": self.plan.survey.failures, "results": runs, "not_run": not_run, "best_changes": best,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use OutcomeName::{Lag, Lost, Offline, Reprocessed, WriteOutage};

    #[test]
    fn short_advice_names_the_gravest_shifts_and_counts_the_rest() {
        let change = ConfigChange(vec![("producer.acks".into(), "all".into())]);
        let trial = |outcomes: &[OutcomeName]| Trial {
            change: change.clone(),
            gains: outcomes.iter().map(|&outcome| OutcomeShift { outcome, before: 2_000, after: 0 }).collect(),
            prices: Vec::new(),
            further_prices: Vec::new(),
            missed: Vec::new(),
            outcomes: Some(Default::default()),
            seeds: vec![1, 2],
            is_repeated: true,
            passed: true,
            why_not_passed: None,
            error: None,
        };
        let trials = [trial(&[Lost, Reprocessed, Offline]), trial(&[WriteOutage, Lag])];
        let best = BestChange { change: &change, trials: vec![("lost-disk", &trials[0]), ("long-pause", &trials[1])] };

        let helps = "Helps: lost 2000 -> 0, offline 2000 -> 0 in lost-disk; write outage 2.0 s -> 0.0 s in long-pause; \
                     and 2 more";
        assert_eq!(best.item(line_for_all).details, [helps, "Price: none in these runs"]);
        assert_eq!(best.item(line_for_each).details.len(), 6);
    }
}
