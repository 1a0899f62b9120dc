//! Pure. The verdict on a change, and its evidence. Only what gets worse fails, and the price of a cure does not.

use super::{
    ProposedChange,
    changes::SettingChange,
    differences::{self, CheckedSide, Difference},
    findings::RunFindings,
    regressions,
    uncertainty::{self, ChangeQuestions},
};
use crate::{
    plan::{Weakness, some_names},
    readers::IGNORED_KEYS,
    report::{
        CheckReport,
        page::{Block, Cell, Section},
        sections,
        table::{self, are_close, merge_alike},
    },
    runs::CheckedFailure,
    verdict::{CheckStatus, CheckVerdict, Headline},
};
use protocol::wording::{counted, counted_as};
use scenario::open_question::OpenQuestion;
use serde_json::{Value, json};
use sim::{report::text, search::driver};

/// Follows the table of the costs that do not fail a cure.
const PRICE_LEGEND: &str = "A sound cluster has these costs too, with the same clients. They do not fail the check.";

/// The result of a comparison.
pub(super) struct GateReport<'a> {
    /// The verdict. Its weaknesses are the static results that get worse.
    pub verdict: CheckVerdict,
    /// All weaknesses of the new side, as a check without a baseline finds them.
    weaknesses: Vec<Weakness>,
    /// The open questions of the new side that do not concern the change.
    old_questions: Vec<OpenQuestion>,
    /// The open questions about inputs that the change removes.
    removed_questions: Vec<OpenQuestion>,
    findings: &'a RunFindings,
    change: &'a ProposedChange<'a>,
    old: &'a CheckedSide<'a>,
    new: &'a CheckedSide<'a>,
}

impl<'a> GateReport<'a> {
    /// Judges a change by the runs of its sides.
    pub fn new(
        change: &'a ProposedChange<'a>,
        old: &'a CheckedSide<'a>,
        new: &'a CheckedSide<'a>,
        findings: &'a RunFindings,
    ) -> Self {
        let mut verdict = CheckVerdict::of(new.plan, &new.rows, &[]);
        let weaknesses = std::mem::replace(&mut verdict.weaknesses, change.static_regressions());

        let of_new = std::mem::take(&mut verdict.open_questions);
        let ChangeQuestions { open, old: old_questions, removed: removed_questions } =
            ChangeQuestions::sort(&of_new, old, new, findings, &change.edited);
        for question in open.into_iter().chain(change.raised.iter().cloned()) {
            let mut waivers = new.plan.subjects.iter().flat_map(|subject| &subject.base.accept);
            let waiver = waivers.find(|waiver| waiver.covers(&question));
            if let Some(waiver) = waiver {
                verdict.accepted.insert(waiver.clone());
            } else {
                verdict.open_questions.push(question);
            }
        }

        let mut report = Self { verdict, weaknesses, old_questions, removed_questions, findings, change, old, new };
        let (status, reason) = report.conclude();
        report.verdict.status = status;
        report.verdict.headline = Headline::new(status, reason);
        report.verdict.add_reservations();
        report
    }

    fn all_rows(&self) -> impl Iterator<Item = &CheckedFailure> {
        self.new.all_rows().chain(self.old.all_rows()).chain(&self.findings.controls)
    }

    /// Returns the status and the reason for it.
    fn conclude(&self) -> (CheckStatus, String) {
        let unfinished: Vec<_> = self.all_rows().filter_map(CheckedFailure::failed_run).map(|(_, run)| run).collect();
        let no_result = format!("no result for {}", counted(unfinished.len(), "run"));
        let regressions = self.verdict.weaknesses.len() + self.findings.worse.len();
        let missing = uncertainty::missing_results(self.old, self.new);
        let questions = self.verdict.open_questions.len();

        if unfinished.iter().any(|run| driver::process_failure(run).is_some()) {
            (CheckStatus::Error, no_result)
        } else if unfinished.iter().any(|run| run.violations() > 0) {
            (CheckStatus::Bug, no_result)
        } else if regressions > 0 {
            let gain = if self.findings.cured.is_empty() { "" } else { ", although it removes a weakness" };
            (CheckStatus::Fail, format!("this change makes {} worse{gain}", counted(regressions, "result")))
        } else if missing > 0 {
            (CheckStatus::Inconclusive, format!("no result for {}", counted(missing, "run")))
        } else if questions > 0 {
            (
                CheckStatus::Inconclusive,
                format!("no run got worse, but {}", counted_as(questions, "question is open", "questions are open")),
            )
        } else {
            (CheckStatus::Ok, self.passing_reason())
        }
    }

    fn passing_reason(&self) -> String {
        let mut reason = String::from(match (self.findings.cured.is_empty(), self.findings.prices.is_empty()) {
            (true, _) => "nothing gets worse",
            (false, true) => "this change removes a weakness, and nothing gets worse",
            (false, false) => "this change removes a weakness, at a price",
        });
        if !self.weaknesses.is_empty() {
            reason += &format!("; {}", counted_as(self.weaknesses.len(), "weakness remains", "weaknesses remain"));
        }
        if !self.old_questions.is_empty() {
            let questions = counted_as(self.old_questions.len(), "question stays", "questions stay");
            reason += &format!("; {questions} open");
        }
        reason
    }

    /// Returns the sections of the page. `results` are those of the new side.
    pub fn sections(&self, results: &CheckReport<'_>) -> Vec<Section> {
        let rehearsed = self.new.rows.iter().filter(|row| differences::is_rehearsal(&row.failure)).collect();
        let rehearsal =
            vec![Block::sentences(self.change.rehearsal.notes.clone()), table::cost_table(self.new.plan, rehearsed)];
        let mut prices = vec![self.table(&self.findings.prices, false)];
        if !self.findings.prices.is_empty() {
            prices.push(Block::Paragraph(PRICE_LEGEND.into()));
        }
        let unconfirmed = vec![self.table(&self.findings.unconfirmed, false)];
        let old_questions = self.old_questions.iter().map(|question| format!("{question}."));
        let [changes, assumed, regressed] = static_sections(self.change, &self.verdict.weaknesses);

        vec![
            changes.printed(),
            assumed.printed(),
            regressed.printed(),
            Section::new("The rehearsal", rehearsal),
            Section::new("What gets worse in the runs", vec![self.table(&self.findings.worse, true)]),
            Section::new("Why it gets worse", vec![Block::sentences(self.causes())]).folded(),
            sections::advice(results),
            Section::new("Weaknesses that the change removes", vec![Block::sentences(self.findings.cured.clone())]),
            Section::new("The price of that", prices),
            Section::new("What you must judge yourself", vec![Block::sentences(self.cautions())]),
            sections::unfinished(self.all_rows().collect()),
            sections::questions(&self.verdict),
            Section::new("Open questions that do not concern the change", vec![Block::sentences(old_questions)]),
            Section::new("Weaknesses after the change", vec![sections::weakness_list(&self.weaknesses)]).folded(),
            Section::new("Worse with too few seeds to rule out chance", unconfirmed).folded(),
            sections::costs(results).folded(),
            sections::deployment(results.summary).folded(),
            sections::all_advice(results),
            sections::caveats(results),
            sections::model_limits(results),
        ]
    }

    fn cautions(&self) -> Vec<String> {
        let mut cautions = Vec::from_iter(self.change.unseen.clone());
        // A setting in the wrong place looks like a change, and is none.
        let before = Vec::from_iter(self.old.plan.assumptions.iter().map(ToString::to_string));
        let after = self.new.plan.assumptions.iter().map(ToString::to_string);
        cautions.extend(after.filter(|sentence| sentence.starts_with(IGNORED_KEYS) && !before.contains(sentence)));
        // A rehearsal changes no setting, and has notes of its own.
        if !self.change.settings.is_empty() {
            cautions.extend(regressions::cautions(self.old.plan, self.new.plan, &self.change.settings));
        }
        for OpenQuestion { cause, .. } in &self.removed_questions {
            cautions.push(format!("The runs cannot show what it does to remove this from the baseline: {cause}."));
        }
        cautions
    }

    /// Returns a table in which the topics and applications with the same difference share a row, that of the worst.
    fn table(&self, differences: &[Difference], is_alarm: bool) -> Block {
        let name = |found: &Difference| self.new.rows[found.row].failure.name;
        let is_alike = |one: &&Difference, other: &&Difference| {
            let has_same_values = are_close(one.outcome, one.before, other.before)
                && are_close(one.outcome, Some(one.after), Some(other.after));
            name(one) == name(other)
                && one.outcome == other.outcome
                && (has_same_values || one.scope.has_same_names(&other.scope))
        };

        let mut rows = Vec::new();
        for (scope, alike) in merge_alike(differences.iter().map(|found| (found.scope.clone(), found)), is_alike) {
            let worst = alike.into_iter().max_by_key(|found| found.after).expect("a row has a difference");
            let Difference { row, outcome, before, after, worse_seeds, seeds, .. } = worst;
            let label = self.new.plan.label(&scope);
            rows.push(vec![
                Cell::Code(self.new.rows[*row].failure.name.into()),
                Cell::Text(if label.is_empty() { some_names(&scope.topics) } else { label }),
                Cell::Text(outcome.key().replace('_', " ")),
                Cell::measured(*outcome, *before, false),
                Cell::measured(*outcome, Some(*after), is_alarm),
                Cell::Number(format!("{worse_seeds} of {seeds}")),
            ]);
        }
        Block::Table { headings: vec!["Failure", "For", "Outcome", "Before", "After", "Seeds"], rows }
    }

    /// Explains the first outcome that gets worse in each row.
    fn causes(&self) -> Vec<String> {
        let mut causes = Vec::new();
        for of_row in self.findings.worse.chunk_by(|one, other| one.row == other.row) {
            let row = &self.new.rows[of_row[0].row];
            let mut sentences = vec![format!("{}: {}.", row.failure.name, table::title(row))];
            sentences.extend(row.findings(of_row[0].outcome).take(1).map(text::paragraph));
            causes.push(sentences.join(" "));
        }
        causes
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
            "worse": Vec::from_iter(self.findings.worse.iter().map(entry)),
            "cured": self.findings.cured,
            "prices": Vec::from_iter(self.findings.prices.iter().map(entry)),
            "unconfirmed": Vec::from_iter(self.findings.unconfirmed.iter().map(entry)),
            "old_questions": self.old_questions,
            "all_weaknesses": self.weaknesses,
        })
    }
}

/// Returns the sections that need no run: the settings that change, the topic that stands in, and what gets worse.
pub(super) fn static_sections(change: &ProposedChange<'_>, regressed: &[Weakness]) -> [Section; 3] {
    [
        Section::new("What changes", vec![settings_table(&change.settings)]),
        Section::new("Assumed", vec![Block::Paragraph(change.new.layout.example_note().unwrap_or_default())]),
        Section::new("What gets worse without a run", vec![sections::weakness_list(regressed)]),
    ]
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
