//! Pure. The table of what each failure costs. Topics and applications with the same results share a row.

use super::page::{Block, Cell};
use crate::{
    plan::CheckPlan,
    runs::CheckedFailure,
    standard::{Failure, FailureScope, StandardFailure},
};
use analysis::report::text;
use collections::SortedMap;
use history::outcomes::{OutcomeName, Outcomes};

/// The outcomes that have a column. The rows are printed before all are known, so any other is named at their end.
pub(super) const COLUMNS: [OutcomeName; 4] =
    [OutcomeName::Lost, OutcomeName::Failed, OutcomeName::WriteOutage, OutcomeName::ReadOutage];
/// Two results are the same to a reader if they differ by at most this part of the larger one.
const TOLERANCE_DIVISOR: u64 = 10;
/// So are two times that differ by at most this many milliseconds.
const TOLERANCE_MS: u64 = 1_000;

/// Returns whether two values of an outcome differ only as those of two seeds do. No harm is never the same as some.
pub(crate) fn are_close(name: OutcomeName, one: Option<u64>, other: Option<u64>) -> bool {
    let (Some(one), Some(other)) = (one, other) else { return one == other };
    if !name.is_time() && (one == 0 || other == 0) {
        return one == other;
    }
    let least = if name.is_time() { TOLERANCE_MS } else { 1 };
    one.abs_diff(other) <= (one.max(other) / TOLERANCE_DIVISOR).max(least)
}

/// Groups the entries of a table that are alike, in the order of their first members. The scope of a group pairs no
/// topic with an application unless one of its members does.
pub(crate) fn merge_alike<T>(
    entries: impl IntoIterator<Item = (FailureScope, T)>,
    is_alike: impl Fn(&T, &T) -> bool,
) -> Vec<(FailureScope, Vec<T>)> {
    let singles = Vec::from_iter(entries.into_iter().map(|(scope, entry)| (scope, vec![entry])));
    let of_same_topics = merge_groups(singles, |one, other| one.topics == other.topics, &is_alike);
    merge_groups(of_same_topics, |one, other| one.clients == other.clients, &is_alike)
}

fn merge_groups<T>(
    groups: Vec<(FailureScope, Vec<T>)>,
    can_join: fn(&FailureScope, &FailureScope) -> bool,
    is_alike: &impl Fn(&T, &T) -> bool,
) -> Vec<(FailureScope, Vec<T>)> {
    let mut merged: Vec<(FailureScope, Vec<T>)> = Vec::new();
    for (scope, members) in groups {
        match merged.iter_mut().find(|(earlier, others)| can_join(earlier, &scope) && is_alike(&others[0], &members[0]))
        {
            Some((earlier, others)) => {
                earlier.include(&scope);
                others.extend(members);
            }
            None => merged.push((scope, members)),
        }
    }
    merged
}

/// A row of the table.
struct CostRow<'a> {
    /// The first of the failures that it stands for.
    first: &'a CheckedFailure,
    /// The worst outcomes of all of them.
    worst: Outcomes,
    /// Those that are weaknesses.
    broken: Vec<OutcomeName>,
}

impl<'a> CostRow<'a> {
    /// Returns the rows of those failures that have one, each with its scope.
    fn all(plan: &CheckPlan, failures: Vec<&'a CheckedFailure>) -> Vec<(FailureScope, Self)> {
        let mut singles = Vec::new();
        for first in failures.into_iter().filter(|failure| has_row(failure)) {
            let row = Self { first, worst: first.worst(), broken: first.broken_promises(plan.outage_max) };
            singles.push((first.failure.scope.clone(), row));
        }

        let mut rows = Vec::new();
        for (scope, alike) in merge_alike(singles, Self::is_alike) {
            let worst = batch::worst(alike.iter().map(|row| row.worst));
            let broken = alike.iter().flat_map(|row| row.broken.clone()).collect();
            rows.push((scope, Self { worst, broken, first: alike[0].first }));
        }
        rows
    }

    fn is_alike(&self, other: &Self) -> bool {
        let mut shown = COLUMNS.into_iter().chain(self.further_outcomes());
        let has_same_results = self.broken == other.broken
            && self.further_outcomes() == other.further_outcomes()
            && shown.all(|name| are_close(name, self.value(name), other.value(name)));
        self.first.failure.name == other.first.failure.name
            && title(self.first) == title(other.first)
            && remark(self.first) == remark(other.first)
            && (has_same_results || self.first.failure.scope.has_same_names(&other.first.failure.scope))
    }

    /// Returns the outcomes without a column that the row names.
    fn further_outcomes(&self) -> Vec<OutcomeName> {
        let goals = self.first.goals();
        let has_slow_disk = self.first.failure.name == Failure::SlowDisk.name();
        let is_notable = |name: &OutcomeName| {
            (name.is_harm() && self.worst.get(*name) > Some(0))
                || goals.iter().any(|(goal, _)| goal == name)
                || (has_slow_disk && *name == OutcomeName::WriteLatency)
        };
        OutcomeName::ALL.into_iter().filter(|name| is_notable(name) && !COLUMNS.contains(name)).collect()
    }

    /// Returns for how many milliseconds the consumers got no new record at least, if an outcome is the read outage and
    /// is shorter than that. A run counts only the wait for acknowledged records, of which there are none while writes
    /// stop. A weakness keeps the number that the verdict gives.
    fn lower_bound(&self, name: OutcomeName) -> Option<u64> {
        if name != OutcomeName::ReadOutage || self.broken.contains(&name) {
            return None;
        }
        let mut bound = self.worst.write_outage_ms.unwrap_or_default();
        // With acks=0, a producer does not notice all of it.
        if self.first.failure.name == Failure::Blackout.name() {
            bound = bound.max(self.first.fault_seconds()? * 1_000);
        }
        (bound > self.worst.read_outage_ms? + TOLERANCE_MS).then_some(bound)
    }

    fn value(&self, name: OutcomeName) -> Option<u64> {
        self.lower_bound(name).or(self.worst.get(name))
    }

    fn cell(&self, name: OutcomeName) -> Cell {
        match self.lower_bound(name) {
            Some(bound) => Cell::Number(format!("≥ {}", name.format(bound))),
            None => Cell::measured(name, self.worst.get(name), self.broken.contains(&name)),
        }
    }

    /// Names the scope of the row, and what its columns do not show.
    fn remarks(&self, plan: &CheckPlan, scope: &FailureScope) -> String {
        let mut remarks = vec![plan.label(scope)];
        for name in self.further_outcomes() {
            remarks.push(format!("{} {}", name.key().replace('_', " "), self.cell(name).content()));
        }
        remarks.push(remark(self.first));
        remarks.retain(|remark| !remark.is_empty());
        remarks.join("; ")
    }
}

/// Returns the table for a page, in which the outcomes that are weaknesses stand out.
pub(crate) fn cost_table(plan: &CheckPlan, failures: Vec<&CheckedFailure>) -> Block {
    let mut rows = Vec::new();
    for (scope, row) in CostRow::all(plan, failures) {
        let mut cells = vec![Cell::Term { name: row.first.failure.name.into(), meaning: title(row.first).into() }];
        cells.extend(COLUMNS.map(|name| row.cell(name)));
        cells.push(Cell::Text(row.remarks(plan, &scope)));
        rows.push(cells);
    }
    Block::Table { headings: vec!["Failure", "Lost", "Failed", "Write outage", "Read outage", "Remarks"], rows }
}

/// The table in a terminal, which is printed failure by failure.
pub(crate) struct LiveTable<'a> {
    plan: &'a CheckPlan,
    name_width: usize,
}

impl<'a> LiveTable<'a> {
    /// Returns a table that has room for these failures.
    pub fn new(plan: &'a CheckPlan, failures: &[StandardFailure]) -> Self {
        let name_width = failures.iter().map(|failure| failure.name.len()).fold("FAILURE".len(), usize::max);
        Self { plan, name_width }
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

    /// Returns the lines of some failures, which may be none.
    pub fn rows(&self, failures: &[CheckedFailure]) -> String {
        let mut text = String::new();
        for (scope, row) in CostRow::all(self.plan, failures.iter().collect()) {
            let lasts = row.first.fault_seconds().map_or("-".into(), |seconds| format!("{seconds} s"));
            let cell = |column: OutcomeName| row.cell(column).content().to_owned();
            text += &self.line(row.first.failure.name, &lasts, &cell, &row.remarks(self.plan, &scope));
        }
        text
    }
}

/// Returns whether a failure has run, and is no incident that did no harm.
pub(super) fn has_row(row: &CheckedFailure) -> bool {
    !row.runs.is_empty() && (row.failure.incident.is_none() || !row.goals().is_empty() || !row.is_complete())
}

/// Says what happens in a failure that has run.
pub(crate) fn title(row: &CheckedFailure) -> &str {
    row.failure.scenario.as_ref().map_or("", |scenario| &scenario.title)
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

/// Returns a line for each reason for which failures have no row. It leaves out the incidents unless `with_incidents`.
pub(crate) fn footnotes(rows: &[CheckedFailure], with_incidents: bool) -> Vec<String> {
    let mut names: SortedMap<String, Vec<&str>> = SortedMap::new();
    for row in rows.iter().filter(|row| !has_row(row) && (with_incidents || row.failure.incident.is_none())) {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        plan::tests::{deployment_in, plan},
        standard::FaultLengths,
    };
    use sim::run::RunOutcome;

    /// Returns the words of each line for a failure of two applications, whose runs have these outcomes.
    fn lines(failure: Failure, outcomes: [Outcomes; 2]) -> Vec<String> {
        let plan = plan(&deployment_in(include_str!("../readers/tests/spring-profile-lowers-acks.yml")));
        let mut failures = plan.failures(FaultLengths::default());
        failures.retain(|candidate| candidate.name == failure.name());
        let table = LiveTable::new(&plan, &failures);

        let mut rows = Vec::new();
        for (failure, outcomes) in failures.into_iter().zip(outcomes) {
            rows.push(CheckedFailure { failure, runs: vec![(1, RunOutcome { outcomes, ..RunOutcome::default() })] });
        }
        table.rows(&rows).lines().map(|line| Vec::from_iter(line.split_whitespace().skip(3)).join(" ")).collect()
    }

    fn cost(lost: u64, write_ms: u64, read_ms: u64) -> Outcomes {
        Outcomes {
            lost: Some(lost),
            failed: Some(0),
            write_outage_ms: Some(write_ms),
            read_outage_ms: Some(read_ms),
            ..Outcomes::default()
        }
    }

    #[test]
    fn applications_share_a_row_with_the_worst_values_unless_their_results_differ() {
        let lines = |other| lines(Failure::BrokerCrash, [cost(0, 10_700, 15_500), other]);
        assert_eq!(lines(cost(0, 11_300, 15_400)), ["0 0 11.3 s 15.5 s"]);
        assert_eq!(lines(cost(1, 10_700, 15_500)), ["0 0 10.7 s 15.5 s checkout", "1 0 10.7 s 15.5 s checkout (prod)"]);
        assert_eq!(lines(cost(0, 13_000, 15_500)).len(), 2);
    }

    #[test]
    fn reads_stop_at_least_as_long_as_writes_and_as_a_blackout() {
        assert_eq!(lines(Failure::BrokerCrash, [cost(0, 9_800, 200); 2]), ["0 0 9.8 s ≥ 9.8 s"]);
        assert_eq!(lines(Failure::Blackout, [cost(50, 35_900, 0); 2]), ["50 0 35.9 s ≥ 35.9 s"]);
        assert_eq!(lines(Failure::Blackout, [cost(50, 10_800, 3_300); 2]), ["50 0 10.8 s ≥ 25.0 s"]);
    }

    #[test]
    fn shared_row_pairs_no_topic_with_an_application_that_has_other_results() {
        let scope = |topic: &str, client: &str| FailureScope {
            topics: [topic.to_owned()].into(),
            clients: [client.to_owned()].into(),
            ..FailureScope::default()
        };
        let sizes = |results: [u8; 4]| {
            let scopes = [scope("a", "x"), scope("a", "y"), scope("b", "x"), scope("b", "y")];
            let groups = merge_alike(scopes.into_iter().zip(results), |one, other| one == other);
            Vec::from_iter(groups.iter().map(|(scope, _)| (scope.topics.len(), scope.clients.len())))
        };
        assert_eq!(sizes([0, 0, 0, 0]), [(2, 2)]);
        assert_eq!(sizes([0, 0, 0, 1]), [(1, 2), (1, 1), (1, 1)]);
        assert_eq!(sizes([0, 1, 1, 0]), [(1, 1); 4]);
    }
}
