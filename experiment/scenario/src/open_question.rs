//! Pure. The reasons why Kafka might do worse than a run did. A run that meets its expectations is `ok` only if no such
//! *open question* concerns one of them, and otherwise `INCONCLUSIVE`. A question that the user has waived is no longer
//! open: output, files and guides call it *accepted*.
//!
//! | Source | Example | Decided in |
//! |---|---|---|
//! | An input that a run drops | `log.dir.failure.timeout.ms` | `inputs` and `server_keys` |
//! | An input that a run replaces | The library of a client's file | `inputs` |
//! | A client that may not get through | Java 4 with Kafka 2.0 | `connection` |
//! | A fault that touched nothing | A DNS failure while no node looks up a name | `sim/src/world/witness.rs` |
//! | A limit of a client profile | A rebalance while a handler runs | `libraries` |
//! | A deletion that was not due | A group that is down for longer than `retention.ms` | `retention` |
//! | A guarantee that held by luck | No duplicate without idempotence | `luck` |
//! | A trend that the end cut short | A lag that grows | `sim/src/run/trends.rs` |
//! | A behaviour in which gregor is kinder | A full disk, or ZooKeeper | [`crate::differences`] |
//!
//! Open questions must be rare, or users learn to waive them unread. So each names the outcomes that it could worsen,
//! and the [`Situation`] without which it cannot.

mod connection;
mod inputs;
mod libraries;
mod luck;
mod retention;
pub(crate) mod server_keys;
mod situation;

pub use server_keys::can_only_slow_down;
pub use situation::{RunFacts, Situation};

use crate::{Defaults, InvalidValue, Scenario, differences, is_default};
use history::outcomes::{
    OutcomeName::{
        self, Acknowledged, EndToEndLatency, Failed, Lag, ReadOutage, RebalanceTime, Unowned, WriteLatency, WriteOutage,
    },
    Outcomes,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The outcomes that get worse if a partition is unavailable for longer.
pub const AVAILABILITY: &[OutcomeName] =
    &[Acknowledged, Failed, WriteOutage, ReadOutage, WriteLatency, EndToEndLatency, Lag, RebalanceTime, Unowned];
/// The outcomes that get worse if a broker or a client has less capacity.
pub const SPEED: &[OutcomeName] = &[WriteLatency, EndToEndLatency, Lag];

/// The calibration counts an outage as predicted if it is within this share of Kafka's, or within this time.
const TOLERANCE_PERCENT: u64 = 20;
const TOLERANCE_MS: u64 = 2_000;
/// A shorter wait is no outage: no timeout has decided its length, so the tolerance does not apply.
const OUTAGE_MIN_MS: u64 = 100;

/// A reason why Kafka might do worse than a run did. It displays as one line, with the cause and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table that gregor has written")]
pub struct OpenQuestion {
    /// The name by which a [`Waiver`] refers to it: a property, or a word such as `full-disk`.
    pub id: String,
    /// What a waiver must repeat, such as the value of the property. It may be empty, and is never a secret.
    #[serde(default, skip_serializing_if = "is_default")]
    pub value: String,
    /// What the run does not cover, as a clause without a full stop.
    pub cause: String,
    /// How to get an answer, in the imperative.
    pub remedy: String,
    /// The file that has the input.
    #[serde(default, skip_serializing_if = "is_default")]
    pub file: Option<String>,
    /// The line in that file, counted from 1.
    #[serde(default, skip_serializing_if = "is_default")]
    pub line: Option<usize>,
    /// The outcomes that could be worse on Kafka.
    pub outcomes: Vec<OutcomeName>,
    /// What a run must reach for the question to concern it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub when: Situation,
}

impl OpenQuestion {
    /// Returns an open question about every outcome of every run.
    pub fn new(id: impl Into<String>, cause: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            id: id.into(),
            value: String::new(),
            cause: secrets::without_credentials(&cause.into()),
            remedy: remedy.into(),
            file: None,
            line: None,
            outcomes: OutcomeName::ALL.into(),
            when: Situation::Always,
        }
    }

    /// Makes a waiver hold only while the input has this value.
    #[must_use]
    pub fn with_value(self, value: impl Into<String>) -> Self {
        Self { value: secrets::without_credentials(&value.into()), ..self }
    }

    /// Limits the question to these outcomes.
    #[must_use]
    pub fn about(self, outcomes: &[OutcomeName]) -> Self {
        Self { outcomes: outcomes.into(), ..self }
    }

    /// Says where the input is written.
    #[must_use]
    pub fn at(self, file: impl Into<String>, line: Option<usize>) -> Self {
        Self { file: Some(file.into()), line, ..self }
    }

    /// Returns the element of `accept` that waives the question, once the user has filled in the reason.
    pub fn waiver(&self) -> String {
        let quoted = |text: &str| toml::Value::from(text).to_string();
        let value = if self.value.is_empty() { String::new() } else { format!(", value = {}", quoted(&self.value)) };
        format!("{{ id = {}{value}, reason = \"...\" }}", quoted(&self.id))
    }
}

impl fmt::Display for OpenQuestion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.file, self.line) {
            (Some(file), Some(line)) => write!(f, "{file}:{line}: ")?,
            (Some(file), None) => write!(f, "{file}: ")?,
            (None, _) => {}
        }
        write!(f, "{}: {}", self.cause, self.remedy)
    }
}

/// An open question that you have looked into, and that no longer makes a run inconclusive.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, rename = "AcceptedQuestion", expecting = "a table with an id and a reason")]
pub struct Waiver {
    /// The id of the question, which an inconclusive run prints.
    pub id: String,
    /// The value that the run prints with the id, if any, in quotes. When it changes, the question is open again.
    #[serde(default, skip_serializing_if = "is_default")]
    pub value: String,
    /// Why the result holds all the same. Each run that raises the question repeats this.
    pub reason: String,
}

impl Waiver {
    /// Returns whether the question has this id and this value.
    pub fn covers(&self, question: &OpenQuestion) -> bool {
        self.id == question.id && secrets::without_credentials(&self.value) == question.value
    }

    pub(crate) fn check(&self) -> Result<(), InvalidValue> {
        if !self.reason.contains(char::is_alphanumeric) {
            let message = format!("the accepted question '{}' has no reason: write why the result holds", self.id);
            return Err(InvalidValue::at(&["reason"], message));
        }
        Ok(())
    }
}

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

impl Scenario {
    /// Returns the questions that concern a run of this scenario.
    pub fn questions_about(&self, run: &RunFacts) -> RunQuestions {
        let mut questions = RunQuestions::default();
        let of_inputs = self.input_questions().into_iter().filter(|question| question.when.holds(self, run));
        let of_timing = self.luck_questions(run).into_iter().chain(run.trends.iter().cloned());
        for question in of_inputs.chain(self.idle_faults(run)).chain(self.retention_questions(run)).chain(of_timing) {
            let could_miss = self.could_miss(&question.outcomes, None, &run.outcomes);
            questions.add(question, could_miss, &self.accept);
        }
        self.add_differences(run, &mut questions);
        self.add_library_questions(run, &mut questions);

        // A run with a service judges that service, and predicts nothing about a cluster.
        if self.service().is_some() {
            questions.minor.append(&mut questions.open);
        }
        questions
    }

    /// Returns what a reader of the result should know besides the open questions.
    pub fn caveats(&self, run: &RunFacts, questions: &RunQuestions) -> Vec<Caveat> {
        let mut caveats = self.difference_notes(run);
        caveats.extend(questions.notes());
        caveats.extend(self.close_limits(&run.outcomes, ""));
        for (scope, outcomes) in &run.scoped {
            caveats.extend(self.with_expectations_of(scope).close_limits(outcomes, &format!(" of {scope}")));
        }
        caveats
    }

    /// Returns a note for each outage that is close to its limit. `of_scope` follows the name of the outage.
    fn close_limits(&self, outcomes: &Outcomes, of_scope: &str) -> Vec<Caveat> {
        let tolerance = format!("{TOLERANCE_PERCENT} % or {} s", TOLERANCE_MS / 1_000);
        let note = |name: OutcomeName| {
            let key = name.key();
            let sentence =
                format!("Note: {key}{of_scope} is close to its limit, and can differ on Kafka by {tolerance}.");
            Caveat { sentence, is_about_model: false }
        };
        [WriteOutage, ReadOutage].into_iter().filter(|name| self.is_close_to_limit(*name, outcomes)).map(note).collect()
    }

    fn is_close_to_limit(&self, name: OutcomeName, outcomes: &Outcomes) -> bool {
        let Some((actual, limit)) = outcomes.get(name).zip(self.expectation(name).max) else { return false };
        let tolerance = TOLERANCE_MS.max(actual * TOLERANCE_PERCENT / 100);
        self.cluster.defaults == Defaults::Kafka
            && actual >= OUTAGE_MIN_MS
            && (actual..actual + tolerance).contains(&limit)
    }

    /// Returns whether worse values of these outcomes could miss an expectation. `bound_ms` is the most by which a time
    /// can grow, if that is known.
    pub(crate) fn could_miss(&self, names: &[OutcomeName], bound_ms: Option<u64>, outcomes: &Outcomes) -> bool {
        if self.assertions.iter().any(|assertion| assertion.related_outcomes().iter().any(|it| names.contains(it))) {
            return true;
        }
        // The value of the whole run stands in for that of a topic or a group, which no outage exceeds.
        let mut all = names.iter().flat_map(|name| self.all_bounds(*name).map(|expected| (*name, expected)));
        all.any(|(name, expected)| {
            match (name, bound_ms.zip(outcomes.get(name))) {
                // The default of one record only shows that the producer has run.
                (Acknowledged, _) => expected.min > Some(1),
                (WriteOutage, _) if self.expect.settles_within.is_some() => true,
                (Failed, _) => {
                    expected.max.is_some() && bound_ms.is_none_or(|bound| self.could_give_up(bound, outcomes))
                }
                // A sum over partitions grows by a multiple of the bound.
                (Unowned, _) => expected.max.is_some(),
                (_, Some((bound, actual))) if name.is_time() => expected.max.is_some_and(|max| actual + bound > max),
                _ => expected.max.is_some(),
            }
        })
    }

    /// Returns whether a producer could give up a send, if its longest wait were `further_ms` longer.
    fn could_give_up(&self, further_ms: u64, outcomes: &Outcomes) -> bool {
        let Some(waited_ms) = outcomes.write_latency_ms.max(outcomes.write_outage_ms) else { return true };
        situation::producers(self).any(|producer| {
            let limits_retries = producer.retries_max < i32::MAX as u32;
            limits_retries || waited_ms + further_ms > producer.delivery_timeout.as_millis() as u64
        })
    }

    /// Returns an open question for each step whose fault has touched nothing, unless the step need not happen at all.
    fn idle_faults(&self, run: &RunFacts) -> Vec<OpenQuestion> {
        let mut questions = Vec::new();
        for (index, reason) in &run.idle_steps {
            let step = &self.timeline[*index];
            if !step.optional {
                let cause = format!("step {} ({step}) touched nothing, because {reason}", index + 1);
                let remedy = "change its target or its time, or write optional = true in it if avoiding the fault is what you test";
                questions.push(OpenQuestion::new("idle-fault", cause, remedy).with_value(step.to_string()));
            }
        }
        questions
    }
}

#[cfg(test)]
mod tests;
