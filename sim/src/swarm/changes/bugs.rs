//! Pure. Changes that a cluster does not survive yet: each is drawn only where the run looks for its bug.

use super::{Draws, operation, returns::BEGINS_MAX};
use crate::{scenario::Scenario, strict::Strict};

/// How many runs of a hundred have the change, where they look for its bug.
const OFTEN: u64 = 60;

/// Adds what shows the known bugs that the run looks for.
pub(super) fn add(draws: &Draws, strict: &Strict, scenario: &mut Scenario) {
    if strict.has("grown-consumer-offsets") && draws.chance("grown-consumer-offsets", 0, OFTEN) {
        let count = draws.between("grown-to", 0, 3, 9);
        let at = draws.between("grown-at", 0, 4_000, BEGINS_MAX);
        scenario.timeline.push(operation(format!("grow __consumer_offsets to {count}"), at));
    }
}
