//! Sorts the results of both sides into what a change cures, what it makes worse, and the price of its cure.

use super::{
    cures::{self, Cure},
    differences::{self, CheckedSide, Difference},
    prices,
};
use crate::{runs::CheckedFailure, standard::StandardFailure};
use batch::BatchError;

/// How the runs of a deployment compare with those of its baseline.
#[derive(Default)]
pub(super) struct RunFindings {
    /// The weaknesses and the losses that the change removes, also those that need no run.
    pub cured: Vec<Cure>,
    /// The outcomes that get worse, in the order of their rows.
    pub worse: Vec<Difference>,
    /// Those that were worse with too few seeds.
    pub unconfirmed: Vec<Difference>,
    /// Those that are the price of the cure, and so in neither list.
    pub prices: Vec<Difference>,
    /// The runs that have decided what is a price.
    pub controls: Vec<CheckedFailure>,
}

impl RunFindings {
    /// Compares two sides that have repeated all failures that looked worse. `run` executes failures with all their
    /// seeds, and returns them in order.
    ///
    /// # Errors
    /// Those of `run`.
    pub fn between(
        old: &CheckedSide<'_>,
        new: &CheckedSide<'_>,
        run: impl FnOnce(Vec<StandardFailure>) -> Result<Vec<CheckedFailure>, BatchError>,
    ) -> Result<Self, BatchError> {
        let cured = cures::between(old, new);
        let mut controls = Vec::new();
        let mut suspects = Vec::new();
        for found in differences::between(old, new) {
            let is_cured = found.scope.topics.iter().all(|topic| cured.iter().any(|cure| cure.concerns(topic)));
            let control = if is_cured { prices::control(old, new, &found) } else { None };
            suspects.push((found, control.is_some().then_some(controls.len())));
            controls.extend(control);
        }

        let mut findings = Self { cured, controls: run(controls)?, ..Self::default() };
        for (found, control) in suspects {
            if control.is_some_and(|index| prices::is_price(new, &found, &findings.controls[index])) {
                findings.prices.push(found);
            } else if found.is_confirmed {
                findings.worse.push(found);
            } else {
                findings.unconfirmed.push(found);
            }
        }
        Ok(findings)
    }
}
