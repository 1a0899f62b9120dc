//! Pure. The guarantees that a scenario asks for, that its clients do not give, and that a run has kept by luck.
//!
//! A record is repeated only if a fault strikes between a write and its response, or between processing and a commit. A
//! run with few records mostly misses that moment, and a busy application does not.

use super::RunFacts;
use history::outcomes::OutcomeName::{self, Duplicated, Redelivered, Reprocessed};
use scenario::open_question::{OpenQuestion, Situation};
use scenario::{Defaults, Expect, Scenario};

/// Returns an open question for each stated limit of 0 that another timing of the same faults would miss.
pub(super) fn luck_questions(scenario: &Scenario, run: &RunFacts) -> Vec<OpenQuestion> {
    let mut questions = Vec::new();
    if scenario.cluster.defaults == Defaults::Short || scenario.generated.is_some() || scenario.service().is_some() {
        return questions;
    }
    let has_kept_zero = |name: OutcomeName| {
        let is_zero = |table: &Expect| table.get(name).is_some_and(|bounds| bounds.max == Some(0));
        // A run that misses the limit of a scope fails, whatever its open questions are.
        (is_zero(&scenario.expect) && run.outcomes.get(name) == Some(0))
            || scenario.expect.scoped().any(|(_, table)| is_zero(table))
    };

    if has_kept_zero(Duplicated) && run.has_reached(Situation::RetryWithoutIdempotence, scenario) {
        let cause = "a producer that retries without idempotence lost its leader, and duplicates any write that \
                     is stored but not yet acknowledged at that instant";
        let remedy = "make the producer idempotent, or allow duplicated records";
        questions.push(OpenQuestion::new("retry-duplicates", cause, remedy).about(&[Duplicated]));
    }

    let repeats = [Reprocessed, Redelivered];
    if repeats.into_iter().any(has_kept_zero) && run.has_reached(Situation::AtLeastOnceMemberCrash, scenario) {
        let cause = "an at-least-once consumer crashed, and its group gets every record again that it had begun \
                     to process but not committed at that instant";
        let remedy = "make the processing safe to repeat, and allow repeated records";
        questions.push(OpenQuestion::new("uncommitted-records", cause, remedy).about(&repeats));
    }
    questions
}
