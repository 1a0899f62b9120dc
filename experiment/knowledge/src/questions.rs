//! Pure. The reasons why Kafka might do worse than a run did. A run that meets its expectations is `ok` only if no such
//! *open question* concerns one of them, and otherwise `INCONCLUSIVE`. A question that the user has waived is no longer
//! open: output, files and guides call it *accepted*.
//!
//! | Source | Example | Decided in |
//! |---|---|---|
//! | An input that a run drops | `log.dir.failure.timeout.ms` | `scenario::open_question` |
//! | An input that a run replaces | The library of a client's file | The same |
//! | A client that may not get through | Java 4 with Kafka 2.0 | The same |
//! | A fault that touched nothing | A DNS failure while no node looks up a name | `sim/src/world/witness.rs` |
//! | A limit of a client profile | A rebalance while a handler runs | `libraries` |
//! | A deletion that was not due | A group that is down for longer than `retention.ms` | `retention` |
//! | A guarantee that held by luck | No duplicate without idempotence | `luck` |
//! | A trend that the end cut short | A lag that grows | `sim/src/run/trends.rs` |
//! | A behaviour in which gregor is kinder | A full disk, or ZooKeeper | [`crate::differences`] |
//!
//! Open questions must be rare, or users learn to waive them unread. So each names the outcomes that it could worsen,
//! and the `Situation` without which it cannot.

mod facts;
mod libraries;
mod luck;
mod retention;

pub use facts::RunFacts;
pub(crate) use facts::{limited_values, was_spared};

use self::libraries::add_library_questions;
use crate::differences::{self, add_differences, difference_notes};
use history::outcomes::{
    OutcomeName::{self, Acknowledged, Failed, ReadOutage, Unowned, WriteOutage},
    Outcomes,
};
use luck::luck_questions;
use retention::retention_questions;
use scenario::{
    Defaults, Scenario,
    open_question::{OpenQuestion, Waiver},
};
use serde::{Deserialize, Serialize};

/// The calibration counts an outage as predicted if it is within this share of Kafka's, or within this time.
const TOLERANCE_PERCENT: u64 = 20;
const TOLERANCE_MS: u64 = 2_000;
/// A shorter wait is no outage: no timeout has decided its length, so the tolerance does not apply.
const OUTAGE_MIN_MS: u64 = 100;

/// Something that a reader of a result should know, and that does not make the run inconclusive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Caveat {
    /// The words for the reader.
    pub sentence: String,
    /// Whether it names one of the [`differences`] from Kafka, and nothing that the user has written.
    pub is_about_model: bool,
}

/// The questions that concern one run: open, minor or accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunQuestions {
    /// Those that could make Kafka miss an expectation. With any of them, a run is not `ok`.
    pub open: Vec<OpenQuestion>,
    /// Those that could not, because the scenario puts no limit on their outcomes, or one with enough room.
    pub minor: Vec<OpenQuestion>,
    /// The waivers that have closed a question.
    pub accepted: Vec<Waiver>,
}

impl RunQuestions {
    /// Returns a caveat for each minor question and each waiver.
    pub fn notes(&self) -> Vec<Caveat> {
        let mut notes = Vec::new();
        for question in &self.minor {
            let sentence = format!("Note: {}.", question.cause);
            notes.push(Caveat { sentence, is_about_model: differences::has_raised(question) });
        }
        for Waiver { id, value, reason } in &self.accepted {
            let subject = if value.is_empty() { id.clone() } else { format!("{id}={value}") };
            let sentence = format!("Accepted {subject}: {}.", reason.trim_end_matches('.'));
            notes.push(Caveat { sentence, is_about_model: false });
        }
        notes
    }

    /// Returns a note for each open question about an outcome that has missed its limit. A run that fails lists no open
    /// questions, but these may be its real cause or cure.
    pub fn notes_about(&self, missed: &[OutcomeName]) -> Vec<Caveat> {
        let concerned = self.open.iter().filter(|question| question.outcomes.iter().any(|name| missed.contains(name)));
        let note = |question: &OpenQuestion| Caveat {
            sentence: format!("Note: {}.", question.cause),
            is_about_model: differences::has_raised(question),
        };
        concerned.map(note).collect()
    }

    /// Returns the line of a scenario file that waives the open questions.
    pub fn waivers(&self) -> String {
        let mut waivers: Vec<String> = self.open.iter().map(OpenQuestion::waiver).collect();
        waivers.dedup();
        format!("accept = [{}]", waivers.join(", "))
    }

    /// Files a question as accepted, open or minor.
    pub(crate) fn add(&mut self, question: OpenQuestion, could_miss: bool, waivers: &[Waiver]) {
        if let Some(waiver) = waivers.iter().find(|waiver| waiver.covers(&question)) {
            if !self.accepted.contains(waiver) {
                self.accepted.push(waiver.clone());
            }
            return;
        }
        let list = if could_miss { &mut self.open } else { &mut self.minor };
        if !list.contains(&question) {
            list.push(question);
        }
    }
}

/// Returns the questions that concern a run of this scenario.
pub fn questions_about(scenario: &Scenario, run: &RunFacts) -> RunQuestions {
    let mut questions = RunQuestions::default();
    let of_inputs = scenario.input_questions().into_iter().filter(|question| run.has_reached(question.when, scenario));
    let of_timing = luck_questions(scenario, run).into_iter().chain(run.trends.iter().cloned());
    for question in
        of_inputs.chain(idle_faults(scenario, run)).chain(retention_questions(scenario, run)).chain(of_timing)
    {
        let could_miss = could_miss(scenario, &question.outcomes, None, &run.outcomes);
        questions.add(question, could_miss, &scenario.accept);
    }
    add_differences(scenario, run, &mut questions);
    add_library_questions(scenario, run, &mut questions);

    // A run with a service judges that service, and predicts nothing about a cluster.
    if scenario.service().is_some() {
        questions.minor.append(&mut questions.open);
    }
    questions
}

/// Returns what a reader of the result should know besides the open questions.
pub fn caveats(scenario: &Scenario, run: &RunFacts, questions: &RunQuestions) -> Vec<Caveat> {
    let mut caveats = difference_notes(scenario, run);
    caveats.extend(questions.notes());
    caveats.extend(close_limits(scenario, &run.outcomes, ""));
    for (scope, outcomes) in &run.scoped {
        caveats.extend(close_limits(&scenario.with_expectations_of(scope), outcomes, &format!(" of {scope}")));
    }
    caveats
}

/// Returns a note for each outage that is close to its limit. `of_scope` follows the name of the outage.
fn close_limits(scenario: &Scenario, outcomes: &Outcomes, of_scope: &str) -> Vec<Caveat> {
    let tolerance = format!("{TOLERANCE_PERCENT} % or {} s", TOLERANCE_MS / 1_000);
    let note = |name: OutcomeName| {
        let key = name.key();
        let sentence = format!("Note: {key}{of_scope} is close to its limit, and can differ on Kafka by {tolerance}.");
        Caveat { sentence, is_about_model: false }
    };
    [WriteOutage, ReadOutage]
        .into_iter()
        .filter(|name| is_close_to_limit(scenario, *name, outcomes))
        .map(note)
        .collect()
}

fn is_close_to_limit(scenario: &Scenario, name: OutcomeName, outcomes: &Outcomes) -> bool {
    let Some((actual, limit)) = outcomes.get(name).zip(scenario.expectation(name).max) else { return false };
    let tolerance = TOLERANCE_MS.max(actual * TOLERANCE_PERCENT / 100);
    scenario.cluster.defaults == Defaults::Kafka
        && actual >= OUTAGE_MIN_MS
        && (actual..actual + tolerance).contains(&limit)
}

/// Returns whether worse values of these outcomes could miss an expectation. `bound_ms` is the most by which a time
/// can grow, if that is known.
pub(crate) fn could_miss(
    scenario: &Scenario,
    names: &[OutcomeName],
    bound_ms: Option<u64>,
    outcomes: &Outcomes,
) -> bool {
    if scenario.assertions.iter().any(|assertion| assertion.related_outcomes().iter().any(|it| names.contains(it))) {
        return true;
    }
    // The value of the whole run stands in for that of a topic or a group, which no outage exceeds.
    let mut all = names.iter().flat_map(|name| scenario.all_bounds(*name).map(|expected| (*name, expected)));
    all.any(|(name, expected)| {
        match (name, bound_ms.zip(outcomes.get(name))) {
            // The default of one record only shows that the producer has run.
            (Acknowledged, _) => expected.min > Some(1),
            (WriteOutage, _) if scenario.expect.settles_within.is_some() => true,
            (Failed, _) => {
                expected.max.is_some() && bound_ms.is_none_or(|bound| could_give_up(scenario, bound, outcomes))
            }
            // A sum over partitions grows by a multiple of the bound.
            (Unowned, _) => expected.max.is_some(),
            (_, Some((bound, actual))) if name.is_time() => expected.max.is_some_and(|max| actual + bound > max),
            _ => expected.max.is_some(),
        }
    })
}

/// Returns whether a producer could give up a send, if its longest wait were `further_ms` longer.
fn could_give_up(scenario: &Scenario, further_ms: u64, outcomes: &Outcomes) -> bool {
    let Some(waited_ms) = outcomes.write_latency_ms.max(outcomes.write_outage_ms) else { return true };
    facts::producers(scenario).any(|producer| {
        let limits_retries = producer.retries_max < i32::MAX as u32;
        limits_retries || waited_ms + further_ms > producer.delivery_timeout.as_millis() as u64
    })
}

/// Returns an open question for each step whose fault has touched nothing, unless the step need not happen at all.
fn idle_faults(scenario: &Scenario, run: &RunFacts) -> Vec<OpenQuestion> {
    let mut questions = Vec::new();
    for (index, reason) in &run.idle_steps {
        let step = &scenario.timeline[*index];
        if !step.optional {
            let cause = format!("step {} ({step}) touched nothing, because {reason}", index + 1);
            let remedy =
                "change its target or its time, or write optional = true in it if avoiding the fault is what you test";
            questions.push(OpenQuestion::new("idle-fault", cause, remedy).with_value(step.to_string()));
        }
    }
    questions
}

#[cfg(test)]
mod tests;
