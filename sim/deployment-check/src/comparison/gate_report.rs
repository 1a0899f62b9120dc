//! Pure. The verdict on a change, and its evidence. Only what gets worse fails, and the price of a cure does not.

use super::{
    ProposedChange,
    acceptance::FindingName,
    changes::SettingChange,
    differences::{self, CheckedSide, Difference},
    findings::RunFindings,
    hidden, new_topics,
    paths::{self, ChangedPath, Treatment},
    regressions,
    uncertainty::{self, ChangeQuestions},
};
use crate::{
    model::Gap,
    plan::{Weakness, some_names},
    readers::shortened,
    report::{
        CheckReport,
        page::{Block, Cell, Section},
        sections,
        table::{self, are_close, merge_alike},
    },
    runs::CheckedFailure,
    verdict::{CheckStatus, CheckVerdict, Headline},
};
use analysis::{
    failure::process_failure,
    report::{advice::AdviceItem, text},
};
use collections::{SortedMap, SortedSet};
use protocol::wording::{counted, counted_as};
use scenario::open_question::OpenQuestion;
use serde_json::{Value, json};

/// Follows the table of the costs that do not fail a cure.
const PRICE_LEGEND: &str = "A sound cluster has these costs too, with the same clients. They do not fail the check.";

/// Takes the place of the runs.
const SAME_RUNS: &str = "No run was needed: both sides give the same scenarios.";

/// The result of a comparison.
pub(super) struct GateReport<'a> {
    /// The verdict. Its weaknesses are the static results that get worse, and that the user has not accepted.
    pub verdict: CheckVerdict,
    /// All weaknesses of the new side, as a check without a baseline finds them.
    weaknesses: Vec<Weakness>,
    /// The open questions of the new side that do not concern the change.
    old_questions: Vec<OpenQuestion>,
    /// The open questions about inputs that the change removes.
    removed_questions: Vec<OpenQuestion>,
    /// All that gets worse, each with the words for it.
    worse: SortedMap<FindingName, String>,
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

        let mut worse = SortedMap::new();
        for weakness in &verdict.weaknesses {
            worse.insert(FindingName::of_weakness(weakness, &change.settings), weakness.what.clone());
        }
        for Difference { outcome, .. } in &findings.worse {
            let words = format!("In the runs, {} gets worse.", outcome.key().replace('_', " "));
            worse.insert(FindingName::of_outcome(*outcome, &findings.worse, &change.settings), words);
        }
        verdict.accepted_findings =
            worse.keys().filter_map(|name| name.accepted_by(change.accepted)).cloned().collect();
        let is_accepted = |name: FindingName| name.accepted_by(change.accepted).is_some();
        verdict.weaknesses.retain(|weakness| !is_accepted(FindingName::of_weakness(weakness, &change.settings)));

        let of_new = std::mem::take(&mut verdict.open_questions);
        let ChangeQuestions { mut open, old: old_questions, removed: removed_questions } =
            ChangeQuestions::sort(&of_new, old, new, findings, &change.edited);
        open.extend(unjudged_paths(change, &open));
        for question in open.into_iter().chain(change.raised.iter().cloned()) {
            if let Some(waiver) = change.accepted.iter().find(|waiver| waiver.covers(&question)) {
                verdict.accepted.insert(waiver.clone());
            } else {
                verdict.open_questions.push(question);
            }
        }

        let mut report =
            Self { verdict, weaknesses, old_questions, removed_questions, worse, findings, change, old, new };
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
        let is_failing = |found: &&Difference| {
            let name = FindingName::of_outcome(found.outcome, &self.findings.worse, &self.change.settings);
            name.accepted_by(self.change.accepted).is_none()
        };
        let regressions = self.verdict.weaknesses.len() + self.findings.worse.iter().filter(is_failing).count();
        let missing = uncertainty::missing_results(self.old, self.new);
        let questions = self.verdict.open_questions.len();

        if unfinished.iter().any(|run| process_failure(run).is_some()) {
            (CheckStatus::Error, no_result)
        } else if unfinished.iter().any(|run| run.violations() > 0) {
            (CheckStatus::Bug, no_result)
        } else if regressions > 0 {
            let gain = if self.findings.cured.is_empty() { "" } else { ", although it removes a weakness" };
            (CheckStatus::Fail, format!("this change makes {} worse{gain}", counted(regressions, "result")))
        } else if missing > 0 {
            (CheckStatus::Inconclusive, format!("no result for {}", counted(missing, "run")))
        } else if questions > 0 {
            let open = counted_as(questions, "question is open", "questions are open");
            (CheckStatus::Inconclusive, format!("{} is known to get worse, but {open}", self.nothing()))
        } else {
            (CheckStatus::Ok, self.passing_reason())
        }
    }

    fn nothing(&self) -> &'static str {
        if self.verdict.accepted_findings.is_empty() { "nothing" } else { "nothing else" }
    }

    fn passing_reason(&self) -> String {
        let mut reason = match (self.findings.cured.is_empty(), self.findings.prices.is_empty()) {
            (true, _) => format!("{} gets worse", self.nothing()),
            (false, true) => format!("this change removes a weakness, and {} gets worse", self.nothing()),
            (false, false) => "this change removes a weakness, at a price".into(),
        };
        if !self.weaknesses.is_empty() {
            // Runs may show further ones.
            let bound = if self.new.rows.is_empty() { "at least " } else { "" };
            reason +=
                &format!("; {bound}{}", counted_as(self.weaknesses.len(), "weakness remains", "weaknesses remain"));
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
        let has_same_runs = self.new.rows.is_empty() && !regressions::removes_cluster(self.old.plan, self.new.plan);
        let inherited = new_topics::inherited(self.old.plan, self.new.plan);
        let [changes, harmless, assumed, regressed] = static_sections(self.change, &self.change.static_regressions());

        vec![
            changes.printed(),
            harmless.printed(),
            assumed.printed(),
            regressed.printed(),
            Section::new("The runs", Vec::from_iter(has_same_runs.then(|| Block::Paragraph(SAME_RUNS.into())))),
            Section::new("The rehearsal", rehearsal),
            Section::new("What gets worse in the runs", vec![self.table(&self.findings.worse, true)]),
            Section::new("Why it gets worse", vec![Block::sentences(self.causes())]).folded(),
            sections::advice(results),
            Section::new("Weaknesses that the change removes", vec![Block::sentences(self.cured())]),
            Section::new("The price of that", prices),
            Section::new("Weaknesses that new topics inherit", vec![sections::weakness_list(&inherited)]),
            Section::new("What you must judge yourself", vec![Block::sentences(self.cautions())]),
            sections::unfinished(self.all_rows().collect()),
            Section::new("If you want this to get worse", vec![self.acceptances()]),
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

    fn cured(&self) -> Vec<String> {
        self.findings.cured.iter().map(|cure| cure.what.clone()).collect()
    }

    /// Lists what gets worse, each with the option that accepts it or with the user's reason.
    fn acceptances(&self) -> Block {
        let item = |(name, what): (&FindingName, &String)| {
            let detail = match name.accepted_by(self.change.accepted) {
                Some(waiver) => format!("Accepted: {}", waiver.reason),
                None => format!("--accept {}={} REASON", name.id, name.value),
            };
            let first_sentence = what.split_inclusive(". ").next().unwrap_or(what);
            AdviceItem { heading: first_sentence.trim_end().into(), details: vec![detail] }
        };
        Block::List(self.worse.iter().map(item).collect())
    }

    fn cautions(&self) -> Vec<String> {
        let mut cautions = Vec::new();
        // A rehearsal changes no setting, and has notes of its own.
        if !self.change.settings.is_empty() {
            cautions.extend(regressions::cautions(self.old.plan, self.new.plan));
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
            "changes": judged_settings(self.change),
            "paths": self.change.paths,
            "findings": Vec::from_iter(self.worse.keys()),
            "inherited": new_topics::inherited(self.old.plan, self.new.plan),
            "cautions": self.cautions(),
            "rehearsal": self.change.rehearsal.notes,
            "worse": Vec::from_iter(self.findings.worse.iter().map(entry)),
            "cured": self.cured(),
            "prices": Vec::from_iter(self.findings.prices.iter().map(entry)),
            "unconfirmed": Vec::from_iter(self.findings.unconfirmed.iter().map(entry)),
            "old_questions": self.old_questions,
            "all_weaknesses": self.weaknesses,
        })
    }
}

/// Returns the questions about the paths that nothing judges, unless another of the `open` ones asks the same.
fn unjudged_paths(change: &ProposedChange<'_>, open: &[OpenQuestion]) -> Vec<OpenQuestion> {
    // A gap that the user has accepted is no longer open.
    let gaps = hidden::changed_gaps(&change.old.layout.deployment, &change.new.layout.deployment);
    let asked = Vec::from_iter(gaps.into_iter().map(Gap::question).chain(open.iter().cloned()));
    let is_asked = |path: &ChangedPath| {
        asked.iter().any(|question| path.is_subject_of(question))
            || change.accepted.iter().any(|waiver| path.is_accepted_by(waiver))
    };
    paths::questions(&Vec::from_iter(change.paths.iter().filter(|path| !is_asked(path))))
}

/// Returns the settings that may be shown with their values. A key that gregor does not judge may hold anything.
fn judged_settings<'a>(change: &'a ProposedChange<'_>) -> Vec<&'a SettingChange> {
    let unjudged = change.paths.iter().filter(|path| path.treatment == Treatment::Unjudged);
    let hidden = SortedSet::from_iter(unjudged.filter_map(ChangedPath::key));
    change.settings.iter().filter(|setting| !hidden.contains(setting.key.as_str())).collect()
}

/// Names the harmless paths of each class.
fn harmless_list(paths: &[ChangedPath]) -> Block {
    let mut classes: SortedMap<&str, SortedSet<String>> = SortedMap::new();
    for path in paths {
        if let Treatment::Harmless(class) = path.treatment {
            classes.entry(class).or_default().insert(path.subtree());
        }
    }
    Block::sentences(
        classes.into_iter().map(|(class, names)| format!("{class}: {}", shortened(&Vec::from_iter(names)))),
    )
}

/// Returns the sections that need no run: the settings that change, the harmless changes, the topic that stands in, and
/// what gets worse.
pub(super) fn static_sections(change: &ProposedChange<'_>, regressed: &[Weakness]) -> [Section; 4] {
    [
        Section::new("What changes", vec![settings_table(&judged_settings(change))]),
        Section::new("Harmless changes", vec![harmless_list(&change.paths)]),
        Section::new("Assumed", vec![Block::Paragraph(change.new.layout.example_note().unwrap_or_default())]),
        Section::new("What gets worse without a run", vec![sections::weakness_list(regressed)]),
    ]
}

fn settings_table(changes: &[&SettingChange]) -> Block {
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
