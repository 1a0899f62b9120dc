//! Pure. The weaknesses and the losses of a baseline that a change removes.

use super::{
    differences::{self, CheckedSide, Difference},
    regressions,
};
use crate::verdict::shortfalls::{harm, worst_amounts};
use collections::{SortedMap, SortedSet};
use history::outcomes::OutcomeName;
use protocol::topic_name::is_internal;

/// A weakness or a loss that a change removes.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Cure {
    /// What the baseline has, in whole sentences.
    pub what: String,
    /// The topics that no longer have it. It is empty for a weakness of the quorum.
    pub topics: SortedSet<String>,
}

impl Cure {
    /// Returns whether a topic gains by it. All depend on the quorum and on the internal topics.
    pub fn concerns(&self, topic: &str) -> bool {
        self.topics.is_empty() || self.topics.iter().any(|cured| cured == topic || is_internal(cured))
    }
}

/// Describes what `old` has and `new` does not: the static weaknesses, and then the outcomes of runs. A change is a cure
/// unless there is nothing.
pub(super) fn between(old: &CheckedSide<'_>, new: &CheckedSide<'_>) -> Vec<Cure> {
    // What a change makes better is what its reversal would make worse.
    let reversals = differences::between(new, old);
    let mut groups: SortedMap<(OutcomeName, String), Vec<&Difference>> = SortedMap::new();
    for reversal in reversals.iter().filter(|reversal| is_removed(reversal, old, new)) {
        groups.entry((reversal.outcome, old.plan.label(&reversal.scope))).or_default().push(reversal);
    }

    let mut cures = regressions::cured(old.plan, new.plan);
    for ((outcome, label), alike) in groups {
        let values = Vec::from_iter(alike.iter().map(|found| (old.rows[found.row].failure.name, found.after)));
        let whose = if label.is_empty() { String::new() } else { format!(" for {label}") };
        let what = format!("{}{whose}: {}.", harm(outcome), worst_amounts(outcome, &values).join(", "));
        let mut topics = SortedSet::from_iter(alike.iter().flat_map(|found| found.scope.topics.clone()));
        // The example topic of a baseline without any stands for the first real ones.
        if old.plan.layout.example_note().is_some() {
            topics.extend(new.plan.layout.deployment.topics.iter().map(|topic| topic.name.clone()));
        }
        cures.push(Cure { what, topics });
    }
    cures
}

/// Returns whether an outcome was a weakness or a loss, and is none any more. In a difference of the `reversal`, the
/// sides have changed places.
fn is_removed(reversal: &Difference, old: &CheckedSide<'_>, new: &CheckedSide<'_>) -> bool {
    let Difference { row: old_row, old_row: new_row, outcome, before: remaining, .. } = *reversal;
    let remains = |row: usize| {
        if outcome.is_time() {
            new.broken_promises(row).contains(&outcome)
        } else {
            // A harm that another failure still has may have spared this one by chance.
            new.has_weakness(outcome, &new.rows[row].failure.scope)
        }
    };
    if outcome == OutcomeName::Lost {
        // The loss that `acks` allows in isolation is certain, so it is not gone by chance.
        return remaining.unwrap_or_default() == 0 && (old.loses_by_acks(old_row) || !new_row.is_some_and(remains));
    }
    old.broken_promises(old_row).contains(&outcome) && !new_row.is_some_and(remains)
}
