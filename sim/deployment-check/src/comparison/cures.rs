//! Pure. The weaknesses and the losses of a baseline that a change removes.

use super::{
    differences::{self, CheckedSide, Difference},
    regressions,
};
use crate::verdict::shortfalls::{harm, worst_amounts};
use collections::SortedMap;
use history::outcomes::OutcomeName;

/// Describes what `old` has and `new` does not: the static weaknesses, and then the outcomes of runs. A change is a cure
/// unless there is nothing.
pub(super) fn between(old: &CheckedSide<'_>, new: &CheckedSide<'_>) -> Vec<String> {
    let mut values: SortedMap<(OutcomeName, String), Vec<(&str, u64)>> = SortedMap::new();
    // What a change makes better is what its reversal would make worse.
    for reversal in differences::between(new, old).iter().filter(|reversal| is_removed(reversal, old, new)) {
        let Difference { row, scope, outcome, after, .. } = reversal;
        values.entry((*outcome, old.plan.label(scope))).or_default().push((old.rows[*row].failure.name, *after));
    }

    let mut sentences = regressions::cured(old.plan, new.plan);
    for ((outcome, label), values) in values {
        let whose = if label.is_empty() { String::new() } else { format!(" for {label}") };
        sentences.push(format!("{}{whose}: {}.", harm(outcome), worst_amounts(outcome, &values).join(", ")));
    }
    sentences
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
