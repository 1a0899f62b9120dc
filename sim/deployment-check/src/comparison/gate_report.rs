//! Pure. The verdict on a change, and its evidence. Only what gets worse fails, and no improvement offsets it.

use super::{
    ProposedChange,
    changes::SettingChange,
    differences::{self, CheckedSide, Difference},
    regressions,
};
use crate::{
    plan::{Weakness, some_names},
    report::{
        CheckReport,
        page::{Block, Cell, Section},
        sections,
        table::{self, are_close, merge_alike},
    },
    runs::CheckedFailure,
    verdict::{CheckStatus, CheckVerdict, Headline},
};
use collections::SortedSet;
use protocol::wording::{counted, counted_as};
use scenario::doubt::Doubt;
use serde_json::{Value, json};
use sim::{report::text, search::driver};

/// The result of a comparison.
pub(super) struct GateReport<'a> {
    /// The verdict. Its weaknesses are the static results that get worse.
    pub verdict: CheckVerdict,
    /// The outcomes that get worse.
    pub worse: Vec<Difference>,
    /// Those that were worse with too few seeds.
    unconfirmed: Vec<Difference>,
    /// All weaknesses of the new side, as a check without a baseline finds them.
    weaknesses: Vec<Weakness>,
    change: &'a ProposedChange<'a>,
    old: &'a CheckedSide<'a>,
    new: &'a CheckedSide<'a>,
}

impl<'a> GateReport<'a> {
    /// Judges a change by the runs of its sides, which have repeated all failures that looked worse.
    pub fn new(change: &'a ProposedChange<'a>, old: &'a CheckedSide<'a>, new: &'a CheckedSide<'a>) -> Self {
        let (worse, unconfirmed) = differences::between(old, new).into_iter().partition(|found| found.is_confirmed);

        let mut verdict = CheckVerdict::of(new.plan, &new.rows, &[]);
        let weaknesses = std::mem::replace(&mut verdict.weaknesses, change.static_regressions());
        for doubt in one_sided_doubts(new, old).into_iter().chain(one_sided_doubts(old, new)).chain(lost_runs(old, new))
        {
            let waiver =
                new.plan.subjects.iter().flat_map(|subject| &subject.base.accept).find(|waiver| waiver.covers(&doubt));
            if let Some(waiver) = waiver {
                verdict.accepted.insert(waiver.clone());
            } else if !verdict.doubts.iter().any(|known| is_same(known, &doubt)) {
                verdict.doubts.push(doubt);
            }
        }

        let mut report = Self { verdict, worse, unconfirmed, weaknesses, change, old, new };
        let (status, reason) = report.conclude();
        report.verdict.status = status;
        report.verdict.headline = Headline::new(status, reason);
        report
    }

    fn all_rows(&self) -> impl Iterator<Item = &CheckedFailure> {
        [self.new, self.old].into_iter().flat_map(|side| side.rows.iter().chain(side.repeats.values()))
    }

    /// Returns the status and the reason for it.
    fn conclude(&self) -> (CheckStatus, String) {
        let unfinished: Vec<_> = self.all_rows().filter_map(CheckedFailure::failed_run).map(|(_, run)| run).collect();
        let no_result = format!("no result for {}", counted(unfinished.len(), "run"));
        let regressions = self.verdict.weaknesses.len() + self.worse.len();
        let doubts = self.verdict.doubts.len();

        if unfinished.iter().any(|run| driver::process_failure(run).is_some()) {
            (CheckStatus::Error, no_result)
        } else if unfinished.iter().any(|run| run.violations() > 0) {
            (CheckStatus::Bug, no_result)
        } else if regressions > 0 {
            let gain = match self.cured().len() {
                0 => String::new(),
                count => format!(", and removes {}", counted_as(count, "weakness", "weaknesses")),
            };
            (CheckStatus::Fail, format!("this change makes {} worse{gain}", counted(regressions, "result")))
        } else if !unfinished.is_empty() {
            (CheckStatus::Inconclusive, no_result)
        } else if doubts > 0 {
            (
                CheckStatus::Inconclusive,
                format!("no run got worse, but {}", counted_as(doubts, "doubt remains", "doubts remain")),
            )
        } else if self.weaknesses.is_empty() {
            (CheckStatus::Ok, "nothing gets worse".into())
        } else {
            let remain = counted_as(self.weaknesses.len(), "weakness remains", "weaknesses remain");
            (CheckStatus::Ok, format!("nothing gets worse, but {remain}"))
        }
    }

    /// Returns the sections of the page. `results` are those of the new side.
    pub fn sections(&self, results: &CheckReport<'_>) -> Vec<Section> {
        let rehearsed = self.new.rows.iter().filter(|row| differences::is_rehearsal(&row.failure)).collect();
        let rehearsal =
            vec![Block::sentences(self.change.rehearsal.notes.clone()), table::cost_table(self.new.plan, rehearsed)];
        let [changes, regressed] = static_sections(&self.change.settings, &self.verdict.weaknesses);

        vec![
            changes.printed(),
            regressed.printed(),
            Section::new("The rehearsal", rehearsal),
            Section::new("What gets worse in the runs", vec![self.table(&self.worse)]),
            Section::new("Why it gets worse", vec![Block::sentences(self.causes())]).folded(),
            sections::advice(results),
            Section::new("Weaknesses that the change removes", vec![Block::sentences(self.cured())]),
            Section::new("What you must judge yourself", vec![Block::sentences(self.cautions())]),
            sections::unfinished(self.all_rows().collect()),
            sections::doubts(&self.verdict),
            Section::new("Weaknesses after the change", vec![sections::weakness_list(&self.weaknesses)]).folded(),
            Section::new("Worse with too few seeds to rule out chance", vec![self.table(&self.unconfirmed)]).folded(),
            sections::costs(results).folded(),
            sections::deployment(results.summary).folded(),
            sections::all_advice(results),
            sections::caveats(results),
            sections::model_limits(results),
        ]
    }

    fn cautions(&self) -> Vec<String> {
        let mut cautions = Vec::from_iter(self.change.unseen.clone());
        // A rehearsal changes no setting, and has notes of its own.
        if !self.change.settings.is_empty() {
            cautions.extend(regressions::cautions(self.old.plan, self.new.plan, &self.change.settings));
        }
        cautions
    }

    /// Returns a table in which the topics and applications with the same difference share a row, that of the worst.
    fn table(&self, differences: &[Difference]) -> Block {
        let name = |found: &Difference| self.new.rows[found.row].failure.name;
        let is_alike = |one: &&Difference, other: &&Difference| {
            name(one) == name(other)
                && one.outcome == other.outcome
                && are_close(one.outcome, one.before, other.before)
                && are_close(one.outcome, Some(one.after), Some(other.after))
        };

        let mut rows = Vec::new();
        for (scope, alike) in merge_alike(differences.iter().map(|found| (found.scope.clone(), found)), is_alike) {
            let worst = alike.into_iter().max_by_key(|found| found.after).expect("a row has a difference");
            let Difference { row, outcome, before, after, worse_seeds, seeds, is_confirmed, .. } = worst;
            let label = self.new.plan.label(&scope);
            rows.push(vec![
                Cell::Code(self.new.rows[*row].failure.name.into()),
                Cell::Text(if label.is_empty() { some_names(&scope.topics) } else { label }),
                Cell::Text(outcome.key().replace('_', " ")),
                Cell::measured(*outcome, *before, false),
                Cell::measured(*outcome, Some(*after), *is_confirmed),
                Cell::Number(format!("{worse_seeds} of {seeds}")),
            ]);
        }
        Block::Table { headings: vec!["Failure", "For", "Outcome", "Before", "After", "Seeds"], rows }
    }

    /// Explains the first outcome that gets worse in each row.
    fn causes(&self) -> Vec<String> {
        let mut causes = Vec::new();
        for of_row in self.worse.chunk_by(|one, other| one.row == other.row) {
            let row = &self.new.rows[of_row[0].row];
            let mut sentences = vec![format!("{}: {}.", row.failure.name, table::title(row))];
            sentences.extend(row.findings(of_row[0].outcome).take(1).map(text::paragraph));
            causes.push(sentences.join(" "));
        }
        causes
    }

    /// Describes the weaknesses of the baseline of whose kind none is left.
    fn cured(&self) -> Vec<String> {
        let broken = self
            .new
            .rows
            .iter()
            .filter(|row| !row.is_complete() || !row.broken_promises(self.new.plan.outage_max).is_empty());
        let mut left: SortedSet<&str> = broken.map(|row| row.failure.name).collect();
        left.extend(self.weaknesses.iter().map(|weakness| weakness.id));

        let mut earlier = CheckVerdict::of(self.old.plan, &self.old.rows, &[]).weaknesses;
        // A topic that gets a graver weakness is no longer said to have the lesser one.
        earlier.retain(|weakness| self.verdict.weaknesses.iter().all(|new| new.topics.is_disjoint(&weakness.topics)));
        earlier.into_iter().filter(|weakness| !left.contains(&weakness.id)).map(|weakness| weakness.what).collect()
    }

    /// Returns what the JSON of a comparison has besides that of a check.
    pub fn document(&self) -> Value {
        let entry = |found: &Difference| {
            json!({
                "scenario": self.new.rows[found.row].failure.name, "topics": found.scope.topics,
                "clients": found.scope.clients, "outcome": found.outcome, "before": found.before, "after": found.after,
                "worse_seeds": found.worse_seeds, "seeds": found.seeds,
            })
        };
        json!({
            "changes": self.change.settings,
            "cautions": self.cautions(),
            "rehearsal": self.change.rehearsal.notes,
            "worse": Vec::from_iter(self.worse.iter().map(entry)),
            "unconfirmed": Vec::from_iter(self.unconfirmed.iter().map(entry)),
            "all_weaknesses": self.weaknesses,
        })
    }
}

/// Returns the sections that need no run: the settings that change, and what that makes worse.
pub(super) fn static_sections(changes: &[SettingChange], regressed: &[Weakness]) -> [Section; 2] {
    [
        Section::new("What changes", vec![settings_table(changes)]),
        Section::new("What gets worse without a run", vec![sections::weakness_list(regressed)]),
    ]
}

fn is_same(one: &Doubt, other: &Doubt) -> bool {
    one.id == other.id && one.value == other.value
}

/// Returns the doubts about inputs that only one side has. The runs cannot show what it does to add such a setting, or
/// to remove it.
fn one_sided_doubts(side: &CheckedSide<'_>, other: &CheckedSide<'_>) -> SortedSet<Doubt> {
    let is_shared = |doubt: &Doubt| {
        other.plan.subjects.iter().flat_map(|subject| &subject.base.doubts).any(|known| is_same(known, doubt))
    };
    let matters =
        |doubt: &Doubt| doubt.file.is_some() && doubt.outcomes.iter().any(|name| differences::is_compared(*name));
    let runs = side.rows.iter().flat_map(|row| &row.runs);
    let doubts = runs.flat_map(|(_, run)| run.doubts.open.iter().chain(&run.doubts.minor));
    doubts.filter(|doubt| matters(doubt) && !is_shared(doubt)).cloned().collect()
}

/// Returns a doubt for each standard failure that only the baseline can run.
fn lost_runs(old: &CheckedSide<'_>, new: &CheckedSide<'_>) -> Vec<Doubt> {
    let has_run = |side: &CheckedSide<'_>, name: &str| {
        side.rows.iter().any(|row| row.failure.name == name && !row.runs.is_empty())
    };
    let mut doubts = Vec::new();
    for CheckedFailure { failure, .. } in &new.rows {
        let (Err(reason), None) = (&failure.scenario, &failure.incident) else { continue };
        if has_run(old, failure.name) && !has_run(new, failure.name) {
            let cause = format!("{} does not run with {reason}", failure.name);
            doubts.push(Doubt::new(failure.name, cause.as_str(), "assume that it gets worse"));
        }
    }
    doubts
}

fn settings_table(changes: &[SettingChange]) -> Block {
    let value = |value: &Option<String>| value.clone().map_or(Cell::Text("not set".into()), Cell::Code);
    let mut rows = Vec::new();
    for SettingChange { owners, key, before, after, origin } in changes {
        rows.push(vec![
            Cell::Code(key.clone()),
            Cell::Text(some_names(owners)),
            value(before),
            value(after),
            Cell::Code(origin.to_string()),
        ]);
    }
    Block::Table { headings: vec!["Setting", "Of", "Before", "After", "Where"], rows }
}
