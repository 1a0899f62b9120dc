//! Pure. The results of `gregor sim check` as text, Markdown and JSON.

use crate::commands::{
    advice::{self, AdviceItem},
    results::{self, OutcomeTable, counted, wrap},
};
use collections::{SortedMap, SortedSet};
use history::outcomes::{OutcomeName, Outcomes};
use serde_json::{Value, json};
use sim::{
    batch::check::CheckedFailure,
    scenario::{
        advice::{ConfigChange, OutcomeShift, Trial},
        standard::{self, StandardFailure},
    },
};
use std::cmp::Reverse;

/// The outcomes that have a column. The rows are printed before all are known, so any other is named at their end.
const COLUMNS: [OutcomeName; 4] =
    [OutcomeName::Lost, OutcomeName::Failed, OutcomeName::WriteOutage, OutcomeName::ReadOutage];

/// The table in a terminal, which is printed row by row.
pub struct LiveTable {
    name_width: usize,
}

impl LiveTable {
    /// Returns a table that has room for these failures.
    pub fn new(failures: &[StandardFailure]) -> Self {
        Self { name_width: failures.iter().map(|failure| failure.name.len()).max().unwrap_or(0) }
    }

    fn line(&self, name: &str, lasts: &str, cell: &dyn Fn(OutcomeName) -> String, remark: &str) -> String {
        let padded = |column: OutcomeName| format!("  {:>1$}", cell(column), column.key().len().max(5));
        let cells = COLUMNS.map(padded).concat();
        format!("{name:<0$}  {lasts:>5}{cells}  {remark}", self.name_width).trim_end().to_owned() + "\n"
    }

    /// Returns the headings.
    pub fn heading(&self) -> String {
        self.line("FAILURE", "LASTS", &|column| column.key().replace('_', " ").to_uppercase(), "")
    }

    /// Returns the line of a failure, if it has one.
    pub fn row(&self, row: &CheckedFailure) -> Option<String> {
        let worst = row.worst();
        let goals = row.goals();
        let cell = |column: OutcomeName| worst.get(column).map_or("-".into(), |value| column.format(value));
        let is_notable = |name: &OutcomeName| {
            (name.is_harm() && worst.get(*name) > Some(0)) || goals.iter().any(|(goal, _)| goal == name)
        };
        let others = OutcomeName::ALL.into_iter().filter(|name| is_notable(name) && !COLUMNS.contains(name));
        let mut remarks = Vec::from_iter(others.map(|name| format!("{} {}", name.key().replace('_', " "), cell(name))));
        remarks.extend(Some(remark(row)).filter(|remark| !remark.is_empty()));
        has_row(row).then(|| self.line(row.failure.name, &lasts(row), &cell, &remarks.join("; ")))
    }
}

/// Returns whether a failure has run, and is no incident that did no harm.
fn has_row(row: &CheckedFailure) -> bool {
    !row.runs.is_empty() && (row.failure.incident.is_none() || !row.goals().is_empty() || !row.is_complete())
}

fn lasts(row: &CheckedFailure) -> String {
    row.fault_seconds().map_or("-".into(), |seconds| format!("{seconds} s"))
}

/// Returns the words at the end of the row.
fn remark(row: &CheckedFailure) -> String {
    if let Some((_, outcome)) = row.failed_run() {
        return results::status(outcome.failure.as_ref()).into();
    }
    match [OutcomeName::WriteOutage, OutcomeName::ReadOutage].map(|outage| row.lasts_until_fault_ends(outage)) {
        _ if row.failure.incident.is_some() => "a known incident".into(),
        [true, _] => "no writes until the fault ends".into(),
        [false, true] => "no reads until the fault ends".into(),
        [false, false] => String::new(),
    }
}

/// Returns a line for each reason for which failures have no row.
pub fn footnotes(rows: &[CheckedFailure]) -> Vec<String> {
    let mut names: SortedMap<String, Vec<&str>> = SortedMap::new();
    for row in rows.iter().filter(|row| !has_row(row)) {
        let reason = row.failure.scenario.as_ref().err().map(|reason| format!("Not run with {reason}"));
        names.entry(reason.unwrap_or("Known incidents that did no harm".into())).or_default().push(row.failure.name);
    }
    names.into_iter().map(|(reason, names)| format!("{reason}: {}", names.join(", "))).collect()
}

/// What is said about one failure below the table.
pub struct FailureSection {
    heading: String,
    paragraphs: Vec<String>,
    advice: Vec<AdviceItem>,
}

impl FailureSection {
    /// Returns the section of `rows[index]`, if it has an explanation or advice. Of the write outages that end while
    /// their fault lasts, the longest is explained, because a timeout decides it.
    pub fn of(rows: &[CheckedFailure], index: usize, trials: &[Trial]) -> Option<Self> {
        let row = Some(&rows[index]).filter(|row| has_row(row))?;
        let StandardFailure { name, scenario: Ok(scenario), incident } = &row.failure else { return None };
        let ends_early = |it: &&CheckedFailure| {
            it.failure.incident.is_none() && !it.lasts_until_fault_ends(OutcomeName::WriteOutage)
        };
        let longest = rows.iter().filter(ends_early).min_by_key(|it| Reverse(it.worst().write_outage_ms));
        let is_longest = longest.is_some_and(|longest| longest.failure.name == *name);
        let is_explained = |outcome: &OutcomeName| {
            incident.is_some() || outcome.is_harm() || (is_longest && *outcome == OutcomeName::WriteOutage)
        };
        let mut paragraphs = Vec::from_iter(incident.iter().map(|incident| {
            let assumed = Vec::from_iter(incident.assumed.iter().cloned()).join(", ");
            let assumed = if assumed.is_empty() { assumed } else { format!(", and assumes {assumed}") };
            let brokers = counted(scenario.cluster.brokers, "broker");
            format!("You have {}. The run has your properties on {brokers}{assumed}.", incident.setting)
        }));
        match row.failed_run() {
            Some((_, outcome)) => paragraphs.extend([
                results::verdict(outcome),
                format!("To repeat it: gregor sim run {}", row.failed_path().display()),
            ]),
            None => {
                let explained = row.goals().into_iter().map(|(outcome, _)| outcome).filter(is_explained);
                paragraphs.extend(explained.flat_map(|outcome| row.findings(outcome)).map(results::paragraph));
            }
        }
        let caveats: SortedSet<&String> = row.runs.iter().flat_map(|(_, run)| &run.caveats).collect();
        paragraphs.extend(caveats.into_iter().cloned());
        let heading = format!("{name}: {}.", scenario.title);
        let advice = advice::items(trials, false);
        let has_helped = trials.iter().any(|trial| !trial.gains.is_empty() || trial.error.is_some());
        (has_helped || !paragraphs.is_empty()).then_some(Self { heading, paragraphs, advice })
    }

    /// Formats the section for a terminal.
    pub fn text(&self) -> String {
        let paragraphs = self.paragraphs.iter().map(|paragraph| wrap(paragraph, "  "));
        let body: String = paragraphs.chain(self.advice.iter().map(AdviceItem::text)).collect();
        format!("\n{}{body}", wrap(&self.heading, ""))
    }
}

/// A change that helps, with its trial in each failure.
pub struct BestChange<'a> {
    change: &'a ConfigChange,
    trials: Vec<(&'static str, &'a Trial)>,
}

/// Introduces the [`BestChange`]s.
const BEST_HEADING: &str = "The changes that help most";
/// Follows them.
const PRICE_LIMITS: &str = "A price is what these runs show. They have little load and no false alarms, so they show \
                            neither a loss of throughput nor the needless failovers of a short timeout.";

/// Formats the changes that help most for a terminal.
pub fn best_text(best: &[BestChange<'_>]) -> String {
    let items: String = best.iter().map(|best| best.item().text()).collect();
    if best.is_empty() { items } else { format!("\n{BEST_HEADING}:\n{items}{}", wrap(PRICE_LIMITS, "")) }
}

impl<'a> BestChange<'a> {
    /// Collects the trials of a change from each round.
    pub fn of(change: &'a ConfigChange, rows: &[CheckedFailure], rounds: [&'a [Vec<Trial>]; 2]) -> Self {
        let of_row = |(index, row): (usize, &CheckedFailure)| {
            let trial = rounds.iter().flat_map(|round| &round[index]).find(|trial| trial.change == *change)?;
            Some((row.failure.name, trial))
        };
        Self { change, trials: rows.iter().enumerate().filter_map(of_row).collect() }
    }

    /// Returns whether the change causes a new harm in some failure, and so is no cure.
    fn adds_harm(&self) -> bool {
        self.trials.iter().any(|(_, trial)| trial.adds_harm())
    }

    /// Returns a line for each outcome, with its largest shift.
    fn lines(&self, label: &str, shifts: fn(&Trial) -> &[OutcomeShift]) -> Vec<String> {
        let line = |outcome| {
            let all = self.trials.iter().flat_map(|(name, trial)| shifts(trial).iter().map(move |shift| (name, shift)));
            let all = Vec::from_iter(all.filter(|(_, shift)| shift.outcome == outcome));
            let (name, shift) = all.iter().min_by_key(|(_, shift)| Reverse(shift.size()))?;
            let more = Some(all.len() - 1).filter(|more| *more > 0).map(|more| counted(more, "other failure"));
            Some(format!("{label}: {shift} in {name}{}", more.map_or(String::new(), |it| format!("; also in {it}"))))
        };
        OutcomeName::ALL.into_iter().filter_map(line).collect()
    }

    /// Says what the change gains and costs.
    fn item(&self) -> AdviceItem {
        let mut prices = self.lines("Price", |trial| &trial.prices);
        if prices.is_empty() {
            prices.push("Price: none in these runs".into());
        }
        for (name, trial) in self.trials.iter().filter(|(_, trial)| trial.outcomes.is_none()) {
            let why = trial.error.as_deref().unwrap_or("The failure does not happen in the same way with this change.");
            prices.push(format!("Price unknown in {name}. {why}"));
        }
        if self.adds_harm() {
            let heading = format!("Warning: {} is no cure, because it causes harm in another failure", self.change);
            return AdviceItem { heading, details: prices };
        }
        let heading = format!("{} (run with {})", self.change, counted(self.trials.len(), "failure"));
        let mut gains = self.lines("Helps", |trial| &trial.gains);
        let unrepeated = self.trials.iter().filter(|(_, trial)| !trial.gains.is_empty() && !trial.is_repeated);
        let names = Vec::from_iter(unrepeated.map(|(name, _)| *name)).join(", ");
        gains.extend(
            (!names.is_empty()).then(|| format!("Only one seed showed the gain in {names}, so it may be chance")),
        );
        AdviceItem { heading, details: [gains, prices].concat() }
    }
}

/// All results of a check.
pub struct CheckReport<'a> {
    /// What the command has assumed, each line with its label.
    pub assumptions: &'a [(&'a str, String)],
    /// The failures.
    pub rows: &'a [CheckedFailure],
    /// The changes that were tried for each.
    pub trials: &'a [Vec<Trial>],
    /// The changes that help most.
    pub best: Vec<BestChange<'a>>,
}

impl CheckReport<'_> {
    fn table(&self) -> OutcomeTable {
        let rows: Vec<&CheckedFailure> = self.rows.iter().filter(|row| has_row(row)).collect();
        let remarks: Vec<String> = rows.iter().map(|row| remark(row)).collect();
        let shown = |row: &CheckedFailure| Outcomes { leader_changes: None, ..row.worst() };
        let cells = rows.iter().zip(&remarks).map(|(row, remark)| (row.failure.name.into(), shown(row), &remark[..]));
        let table = OutcomeTable::new("FAILURE", &Vec::from_iter(cells));
        table.with_column("LASTS", rows.iter().map(|row| lasts(row)).collect())
    }

    /// Formats the results for the page of a CI job.
    pub fn markdown(&self) -> String {
        let mut text = "## What each failure costs\n\n".to_owned();
        text.extend(self.assumptions.iter().map(|(label, line)| format!("- **{label}:** {line}\n")));
        text += &format!("\n{}", self.table().markdown());
        text.extend(footnotes(self.rows).iter().map(|line| format!("\n{line}\n")));
        let sections = self.trials.iter().enumerate().filter_map(|(at, all)| FailureSection::of(self.rows, at, all));
        for FailureSection { heading, paragraphs, advice } in sections {
            text += &format!("\n**{heading}** {}\n", results::escape_markdown(&paragraphs.join(" ")));
            text.extend(advice.iter().map(AdviceItem::markdown));
        }
        if !self.best.is_empty() {
            text.push_str(&format!("\n### {BEST_HEADING}\n\n"));
        }
        text.extend(self.best.iter().map(|best| best.item().markdown()));
        if !self.best.is_empty() {
            text.push_str(&format!("\n{PRICE_LIMITS}\n"));
        }
        text
    }

    /// Returns one entry for each run, with the fields of `gregor sim run`, the failures that did not run, and the
    /// changes that help most.
    pub fn document(&self, notes: &[String]) -> Value {
        let mut runs = Vec::new();
        let mut not_run = Vec::new();
        for (row, trials) in self.rows.iter().zip(self.trials) {
            let StandardFailure { name, scenario, incident } = &row.failure;
            match scenario {
                Err(reason) => not_run.push(json!({ "scenario": name, "reason": reason })),
                Ok(scenario) => runs.extend(row.runs.iter().map(|(seed, outcome)| {
                    let until_fault_ends = |outage| {
                        let mut found = outcome.findings.iter().filter(|finding| finding.outcome == outage);
                        found.any(|it| standard::lasts_until_fault_ends(scenario, it.from_seconds, it.at_seconds))
                    };
                    json!({
                        "scenario": name, "title": scenario.title, "seed": seed, "variant": null,
                        "incident": incident.as_ref().map(|it| json!({ "setting": it.setting, "assumed": it.assumed })),
                        "passed": outcome.failure.is_none(), "violations": outcome.violations(),
                        "faults_injected": outcome.faults_injected(), "fault_seconds": row.fault_seconds(),
                        "outcomes": outcome.outcomes, "findings": outcome.findings, "failure": outcome.failure,
                        "write_outage_until_fault_ends": until_fault_ends(OutcomeName::WriteOutage),
                        "read_outage_until_fault_ends": until_fault_ends(OutcomeName::ReadOutage),
                        "caveats": outcome.caveats, "advice": advice::to_json(trials), "cpu_seconds": outcome.cpu_seconds,
                    })
                })),
            }
        }
        let assumed: SortedMap<_, _> = self.assumptions.iter().map(|(label, text)| (label, text)).collect();
        let effect = |(name, trial): &(_, &Trial)| {
            json!({ "scenario": name, "gains": trial.gains, "prices": trial.prices,
                    "outcomes": trial.outcomes, "error": trial.error })
        };
        let best = self.best.iter().map(|best| {
            json!({ "change": best.change, "adds_harm": best.adds_harm(),
                    "failures": Vec::from_iter(best.trials.iter().map(effect)) })
        });
        let best = Vec::from_iter(best);
        json!({ "assumptions": assumed, "notes": notes, "results": runs, "not_run": not_run, "best_changes": best })
    }
}
