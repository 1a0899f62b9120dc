//! Pure. The destinations of a service's outputs. Outputs are counted for each destination by itself.

use super::{ServiceWorkload, WEBHOOK};
use crate::InvalidValue;
use collections::{SortedMap, SortedSet};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The name under which `expected` lists the lines that the `effects` command prints. No topic can have it.
pub const EFFECTS: &str = "(effects)";

/// How many outputs each input has in one topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "write a number for all inputs, or a table such as { gr-000001 = 2 }")]
pub enum OutputCounts {
    /// The same number for every input.
    Each(u32),
    /// The number for each id. An input that is not listed has none.
    ById(#[schemars(with = "crate::schema::Table<u32>")] SortedMap<String, u32>),
}

impl OutputCounts {
    /// Returns the number for the input with this id.
    pub fn of(&self, id: &str) -> u32 {
        match self {
            Self::Each(count) => *count,
            Self::ById(counts) => counts.get(id).copied().unwrap_or(0),
        }
    }
}

/// How the outputs of one input differ, such as a debit and a credit. A duplicate of one cannot replace another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DistinctOutputs {
    /// The fields in which they differ, each with the values that it has without faults.
    #[schemars(with = "crate::schema::Table<Vec<String>>")]
    pub fields: SortedMap<String, SortedSet<String>>,
    /// How many different outputs each input has.
    pub counts: OutputCounts,
}

impl ServiceWorkload {
    /// Returns the name under which the outputs in a topic are counted: its own, or that of its set in `any_of`.
    pub fn destination_of(&self, topic: &str) -> String {
        let alternatives = self.any_of.iter().find(|topics| topics.iter().any(|own| own == topic));
        alternatives.map_or_else(|| topic.to_owned(), |topics| topics.join(","))
    }

    /// Returns the names under which a service's outputs are counted, which are the keys of `expected`.
    pub fn destinations(&self) -> SortedSet<String> {
        let mut names: SortedSet<String> = self.output.iter().map(|topic| self.destination_of(topic)).collect();
        if !self.effects.is_empty() {
            names.insert(EFFECTS.to_owned());
        }
        if self.webhook {
            names.insert(WEBHOOK.to_owned());
        }
        names
    }

    pub(super) fn check_any_of(&self) -> Result<(), InvalidValue> {
        let fail = |message: String| Err(InvalidValue::at(&["any_of"], message));
        let mut seen = SortedSet::new();
        for name in self.any_of.iter().flatten() {
            if !self.output.contains(name) {
                return fail(format!("'{name}' is not among the service's outputs: add it to 'output'"));
            }
            if self.dead_letter.contains(name) {
                return fail(format!("the dead-letter topic '{name}' already makes up for any output: name it once"));
            }
            if !seen.insert(name) {
                return fail(format!("'{name}' can be in only one set of topics: name it once"));
            }
        }
        Ok(())
    }
}
