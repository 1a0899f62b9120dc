//! Pure. Decides which open questions, and which runs without a result, keep a change from passing.
//!
//! What the baseline has too is not the work of the change. It would block every pull request, and so counts only where it
//! may hide that something gets worse.

use super::{
    differences::{self, CheckedSide, Difference},
    findings::RunFindings,
};
use crate::{readers::without_fingerprint, runs::CheckedFailure};
use collections::SortedSet;
use history::outcomes::OutcomeName;
use scenario::{Scenario, open_question::OpenQuestion};

/// The open questions of a comparison, one for each id and value.
#[derive(Default)]
pub(super) struct ChangeQuestions {
    /// Those with which the change does not pass.
    pub open: Vec<OpenQuestion>,
    /// Those that remain after the change, and do not concern it.
    pub old: Vec<OpenQuestion>,
    /// Those about an input that the change removes, without a weakness that could be due to that.
    pub removed: Vec<OpenQuestion>,
}

impl ChangeQuestions {
    /// Sorts the open questions of both sides. `of_new` are those that a check of the new side alone would have, and
    /// the `edited` ones concern the change even if they are old.
    pub fn sort(
        of_new: &[OpenQuestion],
        old: &CheckedSide<'_>,
        new: &CheckedSide<'_>,
        findings: &RunFindings,
        edited: &[OpenQuestion],
    ) -> Self {
        let is_cure = !findings.cured.is_empty();
        let known = all_questions(old);
        let mut questions = Self::default();
        for question in of_new {
            let is_old = has(&known, question) || (is_cure && replaces_certainty(question, old, new));
            let is_edited = has(edited, question);
            let covers = |found: &Difference| {
                new.rows[found.row]
                    .questions()
                    .any(|own| is_same(own, question) && own.outcomes.contains(&found.outcome))
            };
            if is_old && !is_edited && !findings.worse.iter().chain(&findings.unconfirmed).any(covers) {
                questions.old.push(question.clone());
            } else if is_old && is_edited {
                let cause = format!("{} (this change edits that input)", question.cause);
                questions.open.push(OpenQuestion { cause, ..question.clone() });
            } else {
                questions.open.push(question.clone());
            }
        }

        for question in one_sided_questions(new, old).into_iter().chain(lost_runs(old, new)) {
            add(&mut questions.open, question);
        }
        for question in one_sided_questions(old, new) {
            if may_hide_new_weakness(&question, new) {
                add(&mut questions.open, question);
            } else {
                add(&mut questions.removed, question);
            }
        }
        questions
    }
}

fn is_same(one: &OpenQuestion, other: &OpenQuestion) -> bool {
    one.id == other.id && without_fingerprint(&one.value) == without_fingerprint(&other.value)
}

fn has(questions: &[OpenQuestion], question: &OpenQuestion) -> bool {
    questions.iter().any(|known| is_same(known, question))
}

fn add(questions: &mut Vec<OpenQuestion>, question: OpenQuestion) {
    if !has(questions, &question) {
        questions.push(question);
    }
}

/// Returns the open questions about the input of a side, whether or not a run has reached them.
fn input_questions(side: &CheckedSide<'_>) -> Vec<OpenQuestion> {
    let of_subjects = side.plan.subjects.iter().flat_map(|subject| &subject.base.open_questions);
    of_subjects.chain(&side.plan.questions_without_runs).cloned().collect()
}

/// Returns the questions that the runs of a side have reached, also those that could not change its verdict.
fn run_questions<'a>(side: &'a CheckedSide<'_>) -> Vec<&'a OpenQuestion> {
    let runs = side.rows.iter().flat_map(|row| &row.runs);
    runs.flat_map(|(_, run)| run.questions.open.iter().chain(&run.questions.minor)).collect()
}

fn all_questions(side: &CheckedSide<'_>) -> Vec<OpenQuestion> {
    let mut questions = input_questions(side);
    questions.extend(run_questions(side).into_iter().cloned());
    questions
}

/// Returns whether an open question about the simulator concerns only failures that the baseline did not survive, or
/// was too weak to run. Then Kafka may be no better off than before, but not worse.
fn replaces_certainty(question: &OpenQuestion, old: &CheckedSide<'_>, new: &CheckedSide<'_>) -> bool {
    let was_sound = |row: &CheckedFailure| {
        old.rows.iter().any(|earlier| {
            earlier.failure.name == row.failure.name
                && !earlier.failure.scope.topics.is_disjoint(&row.failure.scope.topics)
                && earlier.is_complete()
                && earlier.broken_promises(old.plan.outage_max).is_empty()
        })
    };
    let mut concerned = new.rows.iter().filter(|row| row.questions().any(|own| is_same(own, question)));
    question.file.is_none() && !concerned.any(was_sound)
}

/// Returns the open questions about inputs that only one side has. The runs cannot show what it does to add such a
/// setting, or to remove it.
fn one_sided_questions(side: &CheckedSide<'_>, other: &CheckedSide<'_>) -> SortedSet<OpenQuestion> {
    let shared = input_questions(other);
    let matters = |question: &OpenQuestion| {
        question.file.is_some() && question.outcomes.iter().any(|name| differences::is_compared(*name))
    };
    run_questions(side).into_iter().filter(|question| matters(question) && !has(&shared, question)).cloned().collect()
}

/// Returns whether the new side has a weakness that the baseline may only seem to share, because its runs left out an
/// input.
fn may_hide_new_weakness(question: &OpenQuestion, new: &CheckedSide<'_>) -> bool {
    let covers_everything = question.outcomes == OutcomeName::ALL;
    let mut broken = (0..new.rows.len()).flat_map(|row| new.broken_promises(row));
    (covers_everything && !new.plan.weaknesses.is_empty()) || broken.any(|outcome| question.outcomes.contains(&outcome))
}

/// Returns an open question for each standard failure that only the baseline can run.
fn lost_runs(old: &CheckedSide<'_>, new: &CheckedSide<'_>) -> Vec<OpenQuestion> {
    let has_run = |side: &CheckedSide<'_>, name: &str| {
        side.rows.iter().any(|row| row.failure.name == name && !row.runs.is_empty())
    };
    let mut questions = Vec::new();
    for CheckedFailure { failure, .. } in &new.rows {
        let (Err(reason), None) = (&failure.scenario, &failure.incident) else { continue };
        if has_run(old, failure.name) && !has_run(new, failure.name) {
            let cause = format!("{} does not run with {reason}", failure.name);
            questions.push(OpenQuestion::new(failure.name, cause.as_str(), "assume that it gets worse"));
        }
    }
    questions
}

/// Counts the failures that did not run as planned, and in which the change may make something worse.
pub(super) fn missing_results(old: &CheckedSide<'_>, new: &CheckedSide<'_>) -> usize {
    // The open questions name the files, which are others in the baseline.
    let scenario = |row: &CheckedFailure| {
        row.failure.scenario.clone().map(|scenario| Scenario { open_questions: Vec::new(), ..scenario })
    };
    let is_changed = |row: &CheckedFailure| old.all_rows().all(|earlier| scenario(earlier) != scenario(row));
    let has_weakness_now = |earlier: &CheckedFailure| {
        let mut alike = new.rows.iter().filter(|row| row.failure.name == earlier.failure.name);
        alike.any(|row| !row.broken_promises(new.plan.outage_max).is_empty())
    };

    let of_new = new.all_rows().filter(|row| row.failed_run().is_some() && is_changed(row));
    let of_old = old.all_rows().filter(|row| row.failed_run().is_some() && has_weakness_now(row));
    of_new.count() + of_old.count()
}
