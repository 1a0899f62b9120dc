//! Pure. Decides which doubts, and which runs without a result, keep a change from passing.
//!
//! What the baseline has too is not the work of the change. It would block every pull request, and so counts only where it
//! may hide that something gets worse.

use super::{
    differences::{self, CheckedSide, Difference},
    findings::RunFindings,
};
use crate::runs::CheckedFailure;
use collections::SortedSet;
use history::outcomes::OutcomeName;
use scenario::{Scenario, doubt::Doubt};

/// The doubts of a comparison, one for each id and value.
#[derive(Default)]
pub(super) struct ChangeDoubts {
    /// Those with which the change does not pass.
    pub open: Vec<Doubt>,
    /// Those that remain after the change, and do not concern it.
    pub old: Vec<Doubt>,
    /// Those about an input that the change removes, without a weakness that could be due to that.
    pub removed: Vec<Doubt>,
}

impl ChangeDoubts {
    /// Sorts the doubts of both sides. `of_new` are those that a check of the new side alone would have, and
    /// the `edited` ones concern the change even if they are old.
    pub fn sort(
        of_new: &[Doubt],
        old: &CheckedSide<'_>,
        new: &CheckedSide<'_>,
        findings: &RunFindings,
        edited: &[Doubt],
    ) -> Self {
        let is_cure = !findings.cured.is_empty();
        let known = all_doubts(old);
        let mut doubts = Self::default();
        for doubt in of_new {
            let is_old = has(&known, doubt) || (is_cure && replaces_certainty(doubt, old, new));
            let is_edited = has(edited, doubt);
            let covers = |found: &Difference| {
                new.rows[found.row].doubts().any(|own| is_same(own, doubt) && own.outcomes.contains(&found.outcome))
            };
            if is_old && !is_edited && !findings.worse.iter().chain(&findings.unconfirmed).any(covers) {
                doubts.old.push(doubt.clone());
            } else if is_old && is_edited {
                let cause = format!("{} (this change edits that input)", doubt.cause);
                doubts.open.push(Doubt { cause, ..doubt.clone() });
            } else {
                doubts.open.push(doubt.clone());
            }
        }

        for doubt in one_sided_doubts(new, old).into_iter().chain(lost_runs(old, new)) {
            add(&mut doubts.open, doubt);
        }
        for doubt in one_sided_doubts(old, new) {
            if may_hide_new_weakness(&doubt, new) {
                add(&mut doubts.open, doubt);
            } else {
                add(&mut doubts.removed, doubt);
            }
        }
        doubts
    }
}

fn is_same(one: &Doubt, other: &Doubt) -> bool {
    one.id == other.id && one.value == other.value
}

fn has(doubts: &[Doubt], doubt: &Doubt) -> bool {
    doubts.iter().any(|known| is_same(known, doubt))
}

fn add(doubts: &mut Vec<Doubt>, doubt: Doubt) {
    if !has(doubts, &doubt) {
        doubts.push(doubt);
    }
}

/// Returns the doubts about the input of a side, whether or not a run has reached them.
fn input_doubts(side: &CheckedSide<'_>) -> Vec<Doubt> {
    let of_subjects = side.plan.subjects.iter().flat_map(|subject| &subject.base.doubts);
    of_subjects.chain(&side.plan.doubts_without_runs).cloned().collect()
}

/// Returns the doubts that the runs of a side have reached, also those that could not change its verdict.
fn run_doubts<'a>(side: &'a CheckedSide<'_>) -> Vec<&'a Doubt> {
    let runs = side.rows.iter().flat_map(|row| &row.runs);
    runs.flat_map(|(_, run)| run.doubts.open.iter().chain(&run.doubts.minor)).collect()
}

fn all_doubts(side: &CheckedSide<'_>) -> Vec<Doubt> {
    let mut doubts = input_doubts(side);
    doubts.extend(run_doubts(side).into_iter().cloned());
    doubts
}

/// Returns whether a doubt about the simulator concerns only failures that the baseline did not survive, or was too weak
/// to run. Then Kafka may be no better off than before, but not worse.
fn replaces_certainty(doubt: &Doubt, old: &CheckedSide<'_>, new: &CheckedSide<'_>) -> bool {
    let was_sound = |row: &CheckedFailure| {
        old.rows.iter().any(|earlier| {
            earlier.failure.name == row.failure.name
                && !earlier.failure.scope.topics.is_disjoint(&row.failure.scope.topics)
                && earlier.is_complete()
                && earlier.broken_promises(old.plan.outage_max).is_empty()
        })
    };
    let mut concerned = new.rows.iter().filter(|row| row.doubts().any(|own| is_same(own, doubt)));
    doubt.file.is_none() && !concerned.any(was_sound)
}

/// Returns the doubts about inputs that only one side has. The runs cannot show what it does to add such a setting, or
/// to remove it.
fn one_sided_doubts(side: &CheckedSide<'_>, other: &CheckedSide<'_>) -> SortedSet<Doubt> {
    let shared = input_doubts(other);
    let matters =
        |doubt: &Doubt| doubt.file.is_some() && doubt.outcomes.iter().any(|name| differences::is_compared(*name));
    run_doubts(side).into_iter().filter(|doubt| matters(doubt) && !has(&shared, doubt)).cloned().collect()
}

/// Returns whether the new side has a weakness that the baseline may only seem to share, because its runs left out an
/// input.
fn may_hide_new_weakness(doubt: &Doubt, new: &CheckedSide<'_>) -> bool {
    let covers_everything = doubt.outcomes == OutcomeName::ALL;
    let mut broken = (0..new.rows.len()).flat_map(|row| new.broken_promises(row));
    (covers_everything && !new.plan.weaknesses.is_empty()) || broken.any(|outcome| doubt.outcomes.contains(&outcome))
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

/// Counts the failures that did not run as planned, and in which the change may make something worse.
pub(super) fn missing_results(old: &CheckedSide<'_>, new: &CheckedSide<'_>) -> usize {
    // The doubts name the files, which are others in the baseline.
    let scenario =
        |row: &CheckedFailure| row.failure.scenario.clone().map(|scenario| Scenario { doubts: Vec::new(), ..scenario });
    let is_changed = |row: &CheckedFailure| old.all_rows().all(|earlier| scenario(earlier) != scenario(row));
    let has_weakness_now = |earlier: &CheckedFailure| {
        let mut alike = new.rows.iter().filter(|row| row.failure.name == earlier.failure.name);
        alike.any(|row| !row.broken_promises(new.plan.outage_max).is_empty())
    };

    let of_new = new.all_rows().filter(|row| row.failed_run().is_some() && is_changed(row));
    let of_old = old.all_rows().filter(|row| row.failed_run().is_some() && has_weakness_now(row));
    of_new.count() + of_old.count()
}
