//! Pure. Formats the results of runs for people: the table of outcomes, verdicts and findings.

pub use administration::shell::quote as quoted;
pub use analysis::report::text::{
    BUG, ERROR, FAIL, INCONCLUSIVE, OK, escape_markdown, paragraph, status, verdict, wrap,
};
pub use protocol::wording::counted;

use super::checklist;
use administration::shell::option;
use analysis::{
    report::{
        describe_mutant,
        summary::RunSummary,
        text::{WIDTH, lines_within},
    },
    state::format_failure_state,
};
use history::outcomes::{OutcomeName, Outcomes, Scope};
use knowledge::questions::RunQuestions;
use sim::{
    external::ServiceSummary,
    run::{FailureKind, RunFailure, RunOutcome},
    scenario::assertion::{AssertionResult, AssertionVerdict},
};

/// The width to which a table may wrap its first column.
const LABEL_WIDTH_MIN: usize = 24;
/// The space between two columns.
const GAP: &str = "  ";

/// Like [`status`], for a run that may be inconclusive.
pub fn run_status(outcome: &RunOutcome) -> &'static str {
    if outcome.is_inconclusive() { INCONCLUSIVE } else { status(outcome.failure.as_ref()) }
}

/// Returns a paragraph for each open question. A failed run gets none: that Kafka might do worse does not change it.
pub fn question_paragraphs(failure: Option<&RunFailure>, questions: &RunQuestions) -> Vec<String> {
    if failure.is_some() {
        return Vec::new();
    }
    questions.open.iter().map(|question| format!("Open question: {question}.")).collect()
}

/// Returns what a run with this failure does, as a predicate: `misses the expectation for 'lost'`.
pub fn describe_failure(RunFailure { kind, name, .. }: &RunFailure) -> String {
    if let Some(assertion) = name.strip_prefix(AssertionResult::FAILURE_PREFIX) {
        return format!("fails the assertion '{assertion}'");
    }
    match kind {
        FailureKind::Violation => format!("finds the bug '{name}'"),
        FailureKind::Expectation => format!("misses the expectation for '{name}'"),
        FailureKind::Scenario => "does not run as written".into(),
        FailureKind::Service => "makes the service fail".into(),
    }
}

/// Names a run in words: `orders, producer.acks=1, seed 2`.
pub fn describe_run(source: &str, variant: Option<&str>, seed: u64) -> String {
    let variant = variant.map_or(String::new(), |variant| format!(", {variant}"));
    format!("{source}{variant}, seed {seed}")
}

/// Returns the lines above the event log of a run: its title, and what ran.
pub fn heading(run: &RunSummary) -> String {
    let mut lines = vec![describe_run(&run.source, run.variant.as_deref(), run.seed)];
    lines.extend(mutant_lines(run.mutant.as_deref()));
    wrap(&run.title, "") + &lines.join("\n")
}

/// Returns a line with the name of the mutant, if there is one, and a line with its description. They must not be
/// wrapped, so that a filter can remove them.
pub fn mutant_lines(mutant: Option<&str>) -> Vec<String> {
    let Some(name) = mutant else { return Vec::new() };
    let about = describe_mutant(name).map(|about| format!("injected bug: {about}"));
    [format!("mutant: {name}")].into_iter().chain(about).collect()
}

/// Formats the outcomes, the verdict and all findings of one run.
pub fn single_run(run: &RunSummary) -> String {
    let is_open = !run.questions.open.is_empty()
        || run.service.as_ref().is_some_and(|summary| summary.pending.is_some())
        || run.assertions.iter().any(|result| result.verdict == AssertionVerdict::NotRun);
    let status = if run.failure.is_none() && is_open { INCONCLUSIVE } else { status(run.failure.as_ref()) };
    let row = (run.seed.to_string(), run.outcomes, status);
    let findings: String = match &run.service {
        Some(summary) => service_explanation(Some(summary), "  "),
        // The violation has ended the run in the middle of whatever the clients experienced.
        None if run.failure.as_ref().is_some_and(|failure| failure.kind == FailureKind::Violation) => String::new(),
        None => run.findings.iter().map(|finding| wrap(&paragraph(finding), "  ")).collect(),
    };
    let caveats: String = question_paragraphs(run.failure.as_ref(), &run.questions)
        .iter()
        .chain(&run.caveats)
        .map(|caveat| wrap(caveat, ""))
        .collect();
    let checked = run.checked.as_ref().map(|sentence| wrap(sentence, "")).unwrap_or_default();
    let state = format_failure_state(run.failure_state.as_deref(), run.subject.as_ref(), "");
    let outcome =
        RunOutcome { assertions: run.assertions.clone(), failure: run.failure.clone(), ..RunOutcome::default() };
    let assertions =
        String::from_iter(checklist::of_assertions(&[(run.seed, &outcome)]).iter().map(|item| item.text_after("")));
    let printed = what_led_there(&outcome, "");
    let table = OutcomeTable::new("SEED", &[row]).with_scopes(std::slice::from_ref(&run.scoped));
    format!("{}{assertions}\n{}{printed}{state}{findings}{caveats}{checked}", table.text(), wrap(&run.verdict, ""))
}

/// Returns a line with the command that prints the requests before a violation or a failed assertion, or nothing
/// for any other result. `argument` names the run.
pub fn trace_command(run: &RunSummary, argument: &str, adds_checks: bool) -> String {
    let (Some(failure), Some(subject)) = (&run.failure, &run.subject) else { return String::new() };
    let filter = match (subject.groups.first(), subject.partitions.first()) {
        (Some(group), _) => format!(" {}", option("--group", group)),
        (None, Some(partition)) => format!(" {}", option("--topic-partition", partition)),
        (None, None) => String::new(),
    };
    let checks = if adds_checks { " --all-checks" } else { "" };
    format!("trace:  gregor sim replay {}{checks} --trace --at {:.3}s{filter}\n", quoted(argument), failure.at_seconds)
}

/// Formats what the command of a failed assertion has printed, or else the last events before that assertion failed.
/// Each line starts with `indent`.
pub fn what_led_there(outcome: &RunOutcome, indent: &str) -> String {
    let is_cause = |result: &&AssertionResult| result.verdict != AssertionVerdict::Passed && result.output.len() > 1;
    let (heading, lines) = match outcome.assertions.iter().find(is_cause) {
        Some(result) => ("The last lines of the command:", Vec::from_iter(result.output.iter().map(String::as_str))),
        None if outcome.failure_events.is_empty() => return String::new(),
        None => ("The last faults and decisions before that:", outcome.failure_events.lines().collect()),
    };
    format!("{indent}{heading}\n") + &String::from_iter(lines.iter().map(|line| format!("{indent}  {line}\n")))
}

/// Returns the results of a run's assertions as JSON.
pub fn assertions_json(outcome: &RunOutcome) -> Vec<serde_json::Value> {
    let json =
        |AssertionResult { assertion, verdict, observed, at_seconds, took_seconds, output, .. }: &AssertionResult| {
            serde_json::json!({
                "assertion": assertion, "verdict": verdict, "observed": observed, "at_seconds": at_seconds,
                "took_seconds": took_seconds, "output": output,
            })
        };
    outcome.assertions.iter().map(json).collect()
}

/// Formats the explanation of a service's failure, with the headings in a column. Each line starts with `indent`.
pub fn service_explanation(summary: Option<&ServiceSummary>, indent: &str) -> String {
    /// Room for `Likely cause`.
    const HEADING_WIDTH: usize = 14;
    let mut text = String::new();
    for paragraph in summary.iter().flat_map(|summary| &summary.explanation) {
        if paragraph.is_verbatim {
            text += &format!("{indent}{}\n", paragraph.heading);
            text.extend(paragraph.lines.iter().map(|line| format!("{indent}  {line}\n")));
            continue;
        }
        let lines = lines_within(&paragraph.lines.join(" "), WIDTH - indent.len() - HEADING_WIDTH);
        let headings = std::iter::once(paragraph.heading.as_str()).chain(std::iter::repeat(""));
        text.extend(headings.zip(lines).map(|(heading, line)| format!("{indent}{heading:<HEADING_WIDTH$}{line}\n")));
    }
    text
}

/// Formats notes on what a run does not use.
pub fn notes(notes: &[String]) -> String {
    notes.iter().map(|note| format!("note: {}", wrap(note, "      ").trim_start())).collect()
}

fn length(text: &str) -> usize {
    text.chars().count()
}

/// One column of an [`OutcomeTable`].
#[derive(Clone)]
struct Column {
    heading: String,
    cells: Vec<String>,
    outcome: Option<OutcomeName>,
    /// Whether every row that has measured the outcome has the value 0.
    is_zero: bool,
}

impl Column {
    /// Returns the two lines of the heading. The first is empty unless the heading `is_stacked`.
    fn heading_lines(&self, is_stacked: bool) -> (&str, &str) {
        match self.heading.rsplit_once(' ') {
            Some(words) if is_stacked => words,
            None if is_stacked && self.outcome == Some(OutcomeName::Acknowledged) => ("", "ACKED"),
            _ => ("", &self.heading),
        }
    }

    /// Returns the heading in words that cannot be taken for the result of the run.
    fn name_in_footnote(&self) -> String {
        match self.outcome {
            Some(OutcomeName::Failed) => "failed sends".into(),
            Some(OutcomeName::Offline) => "offline partitions".into(),
            Some(OutcomeName::Moved) => "moved partitions".into(),
            Some(OutcomeName::Unowned) => "unowned time".into(),
            _ => self.heading.to_lowercase(),
        }
    }

    fn width(&self, is_stacked: bool) -> usize {
        let (above, below) = self.heading_lines(is_stacked);
        self.cells.iter().map(String::as_str).chain([above, below]).map(length).max().unwrap_or(0)
    }
}

/// A table of outcomes. It has no column for an outcome that no row has measured.
pub struct OutcomeTable {
    labels: Column,
    numbers: Vec<Column>,
    statuses: Vec<String>,
}

impl OutcomeTable {
    /// Creates a table with a row for each label, outcomes and status. `heading` is that of the labels.
    pub fn new(heading: &str, rows: &[(String, Outcomes, &str)]) -> Self {
        let column = |name: OutcomeName| {
            let cell = |outcomes: Outcomes| outcomes.get(name).map_or("-".into(), |value| name.format(value));
            let cells = rows.iter().map(|row| cell(row.1)).collect();
            let is_zero = rows.iter().all(|row| row.1.get(name).is_none_or(|value| value == 0));
            Column { heading: name.key().replace('_', " ").to_uppercase(), cells, outcome: Some(name), is_zero }
        };
        let is_measured = |name: &OutcomeName| rows.iter().any(|row| row.1.get(*name).is_some());
        let cells = rows.iter().map(|row| row.0.clone()).collect();
        Self {
            labels: Column { heading: heading.to_owned(), cells, outcome: None, is_zero: false },
            numbers: OutcomeName::ALL.into_iter().filter(is_measured).map(column).collect(),
            statuses: rows.iter().map(|row| row.2.to_owned()).collect(),
        }
    }

    /// Inserts a column after the labels. It must have a cell for each row.
    pub fn with_column(mut self, heading: &str, cells: Vec<String>) -> Self {
        self.numbers.insert(0, Column { heading: heading.to_owned(), cells, outcome: None, is_zero: false });
        self
    }

    /// Inserts below each row the outcomes of its topics and groups. `scoped` has an entry for each row.
    pub fn with_scopes(mut self, scoped: &[Vec<(Scope, Outcomes)>]) -> Self {
        for (row, scopes) in scoped.iter().enumerate().rev() {
            for (scope, outcomes) in scopes.iter().rev() {
                self.labels.cells.insert(row + 1, format!("- {scope}"));
                self.statuses.insert(row + 1, String::new());
                for column in &mut self.numbers {
                    let cell = column.outcome.and_then(|name| Some(name.format(outcomes.get(name)?)));
                    column.cells.insert(row + 1, cell.unwrap_or_default());
                }
            }
        }
        self
    }

    /// Formats the table for a terminal. A footnote replaces the columns of zeros, except `LOST`. If the others do not
    /// fit, those about the assignments of groups get a table of their own.
    pub fn text(&self) -> String {
        let is_of_groups = |name: OutcomeName| {
            name.is_about_owners() || matches!(name, OutcomeName::Rebalances | OutcomeName::RebalanceTime)
        };
        let is_zero = |column: &Column| {
            let may_hide = |name: OutcomeName| (!name.is_time() || is_of_groups(name)) && name != OutcomeName::Lost;
            column.outcome.is_some_and(may_hide) && column.is_zero
        };
        let (zeros, columns): (Vec<Column>, Vec<Column>) = self.numbers.iter().cloned().partition(is_zero);
        let zeros: Vec<String> = zeros.iter().map(Column::name_in_footnote).collect();

        let fits = self.label_room(&columns, true) >= self.labels.width(false).min(LABEL_WIDTH_MIN);
        let has_owners = columns.iter().any(|column| column.outcome.is_some_and(OutcomeName::is_about_owners));
        let mut text = if fits || !has_owners {
            self.block(&columns, true)
        } else {
            let mut first = columns.clone();
            first.retain(|column| !column.outcome.is_some_and(is_of_groups));
            let mut second = columns;
            second.retain(|column| column.outcome.is_none_or(is_of_groups));
            format!("{}\n{}", self.block(&first, true), self.block(&second, false))
        };
        if !zeros.is_empty() {
            text += &wrap(&format!("Not shown, because 0: {}", zeros.join(", ")), "");
        }
        text
    }

    /// Returns the width that these columns and the statuses leave for the labels.
    fn label_room(&self, columns: &[Column], is_stacked: bool) -> usize {
        let status_width = self.statuses.iter().map(|status| GAP.len() + length(status)).max().unwrap_or(0);
        let used: usize = columns.iter().map(|column| GAP.len() + column.width(is_stacked)).sum();
        WIDTH.saturating_sub(used + status_width)
    }

    /// Formats all rows with these columns. To fit, it breaks the headings into two lines, and then wraps the labels.
    fn block(&self, columns: &[Column], has_statuses: bool) -> String {
        let is_stacked = self.label_room(columns, false) < self.labels.width(false);
        let wrap_at = self.label_room(columns, is_stacked).max(LABEL_WIDTH_MIN);
        let labels: Vec<Vec<String>> = self.labels.cells.iter().map(|label| lines_within(label, wrap_at)).collect();
        let widths = labels.iter().flatten().chain([&self.labels.heading]).map(|label| length(label));
        let label_width = widths.max().unwrap_or(0);
        let line = |label: &str, cells: Vec<&str>, status: &str| {
            let padded = |(cell, column): (&str, &Column)| format!("{GAP}{cell:>0$}", column.width(is_stacked));
            let cells: String = cells.into_iter().zip(columns).map(padded).collect();
            format!("{label:<label_width$}{cells}{GAP}{status}").trim_end().to_owned() + "\n"
        };
        let (above, below): (Vec<_>, Vec<_>) = columns.iter().map(|column| column.heading_lines(is_stacked)).unzip();
        let mut text = if above.concat().is_empty() { String::new() } else { line("", above, "") };
        text += &line(&self.labels.heading, below, "");
        for (row, (mut label, status)) in labels.into_iter().zip(&self.statuses).enumerate() {
            let last = label.pop().unwrap_or_default();
            text.extend(label.into_iter().map(|part| part + "\n"));
            let status = if has_statuses { status.as_str() } else { "" };
            text += &line(&last, columns.iter().map(|column| column.cells[row].as_str()).collect(), status);
        }
        text
    }

    /// Formats the table as GitHub's Markdown, with all its columns.
    pub fn markdown(&self) -> String {
        let line = |cells: Vec<String>| format!("| {} |\n", cells.join(" | "));
        let heading = |column: &Column| {
            let mut letters = column.heading.chars();
            letters.next().into_iter().chain(letters.flat_map(char::to_lowercase)).collect::<String>()
        };
        let headings = [heading(&self.labels), "Result".into()].into_iter().chain(self.numbers.iter().map(heading));
        let mut text = line(headings.collect()) + &format!("|---|---|{}\n", "--:|".repeat(self.numbers.len()));
        for (row, (label, status)) in self.labels.cells.iter().zip(&self.statuses).enumerate() {
            let status = if status == OK || status.is_empty() { status.clone() } else { format!("**{status}**") };
            let numbers = self.numbers.iter().map(|column| column.cells[row].clone());
            text += &line([escape_markdown(label), status].into_iter().chain(numbers).collect());
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcomes_table(heading: &str, rows: &[(String, Outcomes, &str)]) -> String {
        OutcomeTable::new(heading, rows).text()
    }

    fn all(value: u64) -> Outcomes {
        let mut outcomes = Outcomes::default();
        OutcomeName::ALL.into_iter().for_each(|name| outcomes.set(name, Some(value)));
        outcomes
    }

    #[test]
    fn table_omits_unmeasured_columns_and_prints_dash_for_unmeasured_cell() {
        let first = Outcomes { lost: Some(271), write_outage_ms: Some(20_300), ..Outcomes::default() };
        let second = Outcomes { lost: Some(0), ..Outcomes::default() };
        let table = OutcomeTable::new("VARIANT", &[("acks=1".into(), first, FAIL), ("a|b".into(), second, OK)]);
        let expected =
            ["VARIANT  LOST  WRITE OUTAGE", "acks=1    271        20.3 s  FAIL", "a|b         0             -  ok"];
        assert_eq!(table.text().lines().collect::<Vec<_>>(), expected);
        assert!(table.markdown().ends_with("| acks=1 | **FAIL** | 271 | 20.3 s |\n| a\\|b | ok | 0 | - |\n"));
    }

    #[test]
    fn rows_of_scopes_follow_the_row_of_their_run() {
        let lag = |lag| Outcomes { lag: Some(lag), ..Outcomes::default() };
        let scoped = [vec![(Scope::Topic("a".into()), lag(1)), (Scope::Group("g".into()), lag(2))], Vec::new()];
        let table = OutcomeTable::new("SEED", &[("1".into(), lag(3), OK), ("2".into(), lag(4), OK)]);
        let expected =
            ["SEED       LAG", "1            3  ok", "- topic a    1", "- group g    2", "2            4  ok"];
        assert_eq!(table.with_scopes(&scoped).text().lines().collect::<Vec<_>>(), expected);
    }

    #[test]
    fn table_names_the_zero_columns_that_it_omits() {
        let outcomes =
            Outcomes { lost: Some(0), expired: Some(3), unread: Some(0), failed: Some(0), ..Outcomes::default() };
        let text = outcomes_table("SEED", &[("1".into(), outcomes, FAIL)]);
        assert_eq!(
            text,
            "SEED  LOST  EXPIRED\n1        0        3  FAIL\nNot shown, because 0: unread, failed sends\n"
        );
    }

    #[test]
    fn outcomes_of_groups_get_their_own_table_only_when_the_columns_do_not_fit() {
        let few = Outcomes { lost: Some(0), moved: Some(4), unowned_ms: Some(0), ..Outcomes::default() };
        let text = outcomes_table("SEED", &[("1".into(), few, OK)]);
        assert_eq!(text, "SEED  LOST  MOVED\n1        0      4  ok\nNot shown, because 0: unowned time\n");

        let text = outcomes_table("SEED", &[("1".into(), all(700), OK)]);
        let (_, second) = text.split_once("\n\n").unwrap();
        assert_eq!(
            second,
            "SEED  REBALANCES  REBALANCE TIME  MOVED  UNOWNED  IMBALANCE\n\
             1            700           0.7 s    700    0.7 s        700\n"
        );
    }

    #[test]
    fn heading_has_the_mutant_only_on_lines_of_its_own() {
        let mutant = Some("ack-after-stepdown".into());
        let run = RunSummary { title: "t".into(), source: "swarm".into(), seed: 91, mutant, ..RunSummary::default() };
        let heading = heading(&run);
        let lines = Vec::from_iter(heading.lines());
        assert_eq!(lines[..3], ["t", "swarm, seed 91", "mutant: ack-after-stepdown"]);
        assert!(lines.len() == 4 && lines[3].starts_with("injected bug: "), "{heading}");
    }

    #[test]
    fn wide_table_keeps_every_value_that_is_not_zero() {
        let label = "orders producer.acks=all server.min.insync.replicas=2";
        let text = outcomes_table("SCENARIO", &[(label.into(), all(700), FAIL)]);
        assert_eq!(text.matches("700").count() + text.matches("0.7 s").count(), OutcomeName::ALL.len(), "{text}");
        assert!(label.split(' ').all(|word| text.contains(word)) && text.contains("ACKED"), "{text}");
    }
}
