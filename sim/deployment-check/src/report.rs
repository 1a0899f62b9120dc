//! Pure. The results of `gregor sim check` as text and JSON, and as a [`Page`] for a pull request.

pub(crate) mod page;
pub(crate) mod sections;

use crate::{
    key_value::change_in_kafka_terms,
    plan::{CheckPlan, DomainFailure, FailureDomain, some_names},
    runs::{CheckedFailure, PricedChanges},
    standard::{self, StandardFailure},
    verdict::{CheckStatus, CheckVerdict, shortfalls},
};
use collections::{SortedMap, SortedSet};
use history::outcomes::OutcomeName;
use page::Page;
use protocol::wording::counted;
use scenario::{
    advice::{ConfigChange, OutcomeShift, Trial},
    doubt::Caveat,
    impact::PartitionEffect,
};
use serde_json::{Value, json};
use sim::report::{
    advice::{self, AdviceItem},
    text::{self, wrap},
};
use std::cmp::Reverse;

/// The outcomes that have a column. The rows are printed before all are known, so any other is named at their end.
const COLUMNS: [OutcomeName; 4] =
    [OutcomeName::Lost, OutcomeName::Failed, OutcomeName::WriteOutage, OutcomeName::ReadOutage];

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

/// Formats the lines that say what is checked. A label is not repeated.
pub(crate) fn summary_text(summary: &[(&str, String)]) -> String {
    const INDENT: &str = "         ";
    let mut text = String::new();
    let mut previous = "";
    for &(label, ref line) in summary {
        let shown = if label == previous { "" } else { label };
        text += &format!("{shown:<0$}{1}", INDENT.len(), wrap(line, INDENT).trim_start());
        previous = label;
    }
    text
}

/// Formats the static results as a table, with the zones and with the worst node or `every_node`.
pub(crate) fn survey_text(plan: &CheckPlan, every_node: bool) -> String {
    let counts = |failure: &DomainFailure| {
        [PartitionEffect::Offline, PartitionEffect::BelowMinIsr, PartitionEffect::NewLeader]
            .map(|effect| failure.count(effect))
    };
    let is_node = |failure: &&DomainFailure| matches!(failure.domain, FailureDomain::Node(_));
    let (mut nodes, zones): (Vec<&DomainFailure>, Vec<_>) = plan.survey.failures.iter().partition(is_node);
    if !every_node {
        nodes.sort_by_key(|failure| Reverse((failure.loses_quorum, counts(failure))));
        nodes.truncate(1);
    }
    let suffix = if every_node { "" } else { " (the worst)" };
    let mut rows: Vec<_> = nodes.into_iter().map(|failure| (format!("{}{suffix}", failure.domain), failure)).collect();
    rows.extend(zones.into_iter().map(|failure| (failure.domain.to_string(), failure)));

    let heading = "PARTITIONS WITHOUT";
    let width = rows.iter().map(|(name, _)| name.len()).fold(heading.len(), usize::max);
    let mut text = format!("\n{heading:<width$}  NO LEADER  NO WRITES  NEW LEADER\n");
    for (name, failure) in rows {
        let [offline, stopped, moved] = counts(failure);
        let remark =
            if failure.loses_quorum { "the quorum is lost".into() } else { some_names(&failure.stopped_topics()) };
        text += format!("{name:<width$}  {offline:>9}  {stopped:>9}  {moved:>10}  {remark}").trim_end();
        text.push('\n');
    }
    text
}

/// Returns what the runs note about their results, each sentence once and with the failures that it concerns.
fn caveats(rows: &[CheckedFailure]) -> Vec<Caveat> {
    let mut caveats: SortedMap<&Caveat, SortedSet<String>> = SortedMap::new();
    for row in rows.iter().filter(|row| has_row(row)) {
        for caveat in row.runs.iter().flat_map(|(_, run)| &run.caveats) {
            caveats.entry(caveat).or_default().insert(row.failure.name.into());
        }
    }

    let mut scoped = Vec::new();
    for (caveat, names) in caveats {
        let sentence = format!("{} ({})", caveat.sentence, some_names(&names));
        scoped.push(Caveat { sentence, is_about_model: caveat.is_about_model });
    }
    scoped
}

/// Formats the [`caveats`] for a terminal. Unless it `is_verbose`, those on the limits of the model are only counted.
pub(crate) fn caveats_text(rows: &[CheckedFailure], is_verbose: bool) -> String {
    let (shown, hidden): (Vec<Caveat>, Vec<Caveat>) =
        caveats(rows).into_iter().partition(|caveat| is_verbose || !caveat.is_about_model);
    let mut shown = Vec::from_iter(shown.into_iter().map(|caveat| caveat.sentence));
    if !hidden.is_empty() {
        shown.push(format!("--verbose shows {} on what is not modelled.", counted(hidden.len(), "note")));
    }
    let lines: String = shown.iter().map(|caveat| wrap(caveat, "")).collect();
    if lines.is_empty() { lines } else { format!("\n{lines}") }
}

/// The table in a terminal, which is printed row by row.
pub(crate) struct LiveTable<'a> {
    plan: &'a CheckPlan,
    name_width: usize,
}

impl<'a> LiveTable<'a> {
    /// Returns a table that has room for these failures.
    pub fn new(plan: &'a CheckPlan, failures: &[StandardFailure]) -> Self {
        Self { plan, name_width: failures.iter().map(|failure| failure.name.len()).max().unwrap_or(0) }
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
        let cell = |column: OutcomeName| worst.get(column).map_or("-".into(), |value| column.format(value));
        has_row(row).then(|| self.line(row.failure.name, &lasts(row), &cell, &remarks(self.plan, row)))
    }
}

/// Names the scope of a failure, and what its columns do not show.
fn remarks(plan: &CheckPlan, row: &CheckedFailure) -> String {
    let worst = row.worst();
    let goals = row.goals();
    let cell = |column: OutcomeName| worst.get(column).map_or("-".into(), |value| column.format(value));
    let is_notable = |name: &OutcomeName| {
        (name.is_harm() && worst.get(*name) > Some(0)) || goals.iter().any(|(goal, _)| goal == name)
    };
    let others = OutcomeName::ALL.into_iter().filter(|name| is_notable(name) && !COLUMNS.contains(name));
    let mut remarks = Vec::from_iter(others.map(|name| format!("{} {}", name.key().replace('_', " "), cell(name))));
    remarks.insert(0, plan.label(&row.failure.scope));
    remarks.push(remark(row));
    remarks.retain(|remark| !remark.is_empty());
    remarks.join("; ")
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
        return text::status(outcome.failure.as_ref()).into();
    }
    match [OutcomeName::WriteOutage, OutcomeName::ReadOutage].map(|outage| row.lasts_until_fault_ends(outage)) {
        _ if row.failure.incident.is_some() => "a known incident".into(),
        [true, _] => "no writes until the fault ends".into(),
        [false, true] => "no reads until the fault ends".into(),
        [false, false] => String::new(),
    }
}

/// Returns a line for each reason for which failures have no row.
pub(crate) fn footnotes(rows: &[CheckedFailure]) -> Vec<String> {
    let mut names: SortedMap<String, Vec<&str>> = SortedMap::new();
    for row in rows.iter().filter(|row| !has_row(row)) {
        let reason = row.failure.scenario.as_ref().err().map(|reason| format!("Not run with {reason}"));
        // An incident may do harm to other topics.
        if reason.is_none() && rows.iter().any(|other| other.failure.name == row.failure.name && has_row(other)) {
            continue;
        }
        let listed = names.entry(reason.unwrap_or("Known incidents that did no harm".into())).or_default();
        listed.push(row.failure.name);
        listed.dedup();
    }
    names.into_iter().map(|(reason, names)| format!("{reason}: {}", names.join(", "))).collect()
}

/// What is said about one failure below the table.
pub(crate) struct FailureSection {
    heading: String,
    paragraphs: Vec<String>,
    advice: Vec<AdviceItem>,
}

impl FailureSection {
    /// Returns the section of `rows[index]`, if it has an explanation or advice.
    pub fn of(plan: &CheckPlan, rows: &[CheckedFailure], index: usize, trials: &[Trial]) -> Option<Self> {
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
        match row.failed_run() {
            Some((_, outcome)) => paragraphs.extend([
                text::verdict(outcome),
                format!("To repeat it: gregor sim run {}", row.failed_path().display()),
            ]),
            None => {
                let explained = row.goals().into_iter().map(|(outcome, _)| outcome).filter(is_explained);
                paragraphs.extend(explained.flat_map(|outcome| row.findings(outcome)).map(text::paragraph));
            }
        }
        if !paragraphs.is_empty() && !scope.legend.is_empty() {
            paragraphs.push(scope.legend.clone());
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
    pub fn into_item(self) -> AdviceItem {
        let mut details = self.paragraphs;
        details.extend(self.advice.iter().map(|change| format!("{} {}", change.heading, change.details.join(" "))));
        AdviceItem { heading: self.heading, details }
    }

    /// Formats the section for a terminal.
    pub fn text(&self) -> String {
        let paragraphs = self.paragraphs.iter().map(|paragraph| wrap(paragraph, "  "));
        let body: String = paragraphs.chain(self.advice.iter().map(AdviceItem::text)).collect();
        format!("\n{}{body}", wrap(&self.heading, ""))
    }
}

/// A change that helps, with its trial in each failure.
pub(crate) struct BestChange<'a> {
    change: &'a ConfigChange,
    trials: Vec<(&'static str, &'a Trial)>,
}

/// Introduces the [`BestChange`]s.
const BEST_HEADING: &str = "The changes that help most";
/// Follows them.
const PRICE_LIMITS: &str = "A price is what these runs show. They have little load and no false alarms, so they show \
                            neither a loss of throughput nor the needless failovers of a short timeout.";

/// Formats the changes that help most for a terminal.
pub(crate) fn best_text(best: &[BestChange<'_>]) -> String {
    let items: String = best.iter().map(|best| best.item().text()).collect();
    if best.is_empty() { items } else { format!("\n{BEST_HEADING}:\n{items}{}", wrap(PRICE_LIMITS, "")) }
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
    pub fn item(&self) -> AdviceItem {
        let mut prices = self.lines("Price", |trial| &trial.prices);
        if prices.is_empty() {
            prices.push("Price: none in these runs".into());
        }
        for (name, trial) in self.trials.iter().filter(|(_, trial)| trial.outcomes.is_none()) {
            let why = trial.error.as_deref().unwrap_or("The failure does not happen in the same way with this change.");
            prices.push(format!("Price unknown in {name}. {why}"));
        }
        let change = change_in_kafka_terms(self.change);
        if self.adds_harm() {
            let heading = format!("Warning: {change} is no cure, because it causes harm in another failure");
            return AdviceItem { heading, details: prices };
        }
        let heading = format!("{change} (run with {})", counted(self.trials.len(), "failure"));
        let mut gains = self.lines("Helps", |trial| &trial.gains);
        let unrepeated = self.trials.iter().filter(|(_, trial)| !trial.gains.is_empty() && !trial.is_repeated);
        let names = Vec::from_iter(unrepeated.map(|(name, _)| *name)).join(", ");
        if !names.is_empty() {
            gains.push(format!("Only one seed showed the gain in {names}, so it may be chance"));
        }
        AdviceItem { heading, details: [gains, prices].concat() }
    }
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
                        "topics": scope.topics, "clients": scope.clients, "legend": scope.legend,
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
