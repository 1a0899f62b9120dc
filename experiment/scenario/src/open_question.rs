//! Pure. An *open question* is a reason why Kafka might do worse than a run did. A scenario file has those that its user has
//! accepted, and those about the inputs that loading it has dropped. The crate `knowledge` decides which of them concern a run.

mod connection;
mod inputs;
pub mod server_keys;
mod situation;

pub use server_keys::can_only_slow_down;
pub use situation::Situation;

use crate::{InvalidValue, is_default};
use history::outcomes::OutcomeName::{
    self, Acknowledged, EndToEndLatency, Failed, Lag, ReadOutage, RebalanceTime, Unowned, WriteLatency, WriteOutage,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The outcomes that get worse if a partition is unavailable for longer.
pub const AVAILABILITY: &[OutcomeName] =
    &[Acknowledged, Failed, WriteOutage, ReadOutage, WriteLatency, EndToEndLatency, Lag, RebalanceTime, Unowned];
/// The outcomes that get worse if a broker or a client has less capacity.
pub const SPEED: &[OutcomeName] = &[WriteLatency, EndToEndLatency, Lag];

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

/// Names outcomes for `docs/differences.md`.
pub fn list_outcomes(outcomes: &[OutcomeName]) -> String {
    if outcomes == OutcomeName::ALL {
        "all outcomes".into()
    } else if outcomes == AVAILABILITY {
        "availability".into()
    } else {
        format!("`{}`", Vec::from_iter(outcomes.iter().map(|name| name.key())).join("`, `"))
    }
}
