//! Pure. The parts of a run that have outcomes of their own: one topic, or one group.

use super::{MeasuredRecord, OutcomeName, Outcomes};
use crate::event::Application;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A part of a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Scope {
    /// The records of the topic with this name, for all their producers and readers.
    Topic(String),
    /// What the group with this `group.id` has read, from all its topics.
    Group(String),
}

impl Scope {
    /// Returns the key of its table in `[expect]`: `topic` or `group`.
    pub fn key(&self) -> &'static str {
        match self {
            Self::Topic(_) => "topic",
            Self::Group(_) => "group",
        }
    }

    /// Returns the name of the topic, or the id of the group.
    pub fn name(&self) -> &str {
        match self {
            Self::Topic(name) | Self::Group(name) => name,
        }
    }

    /// Returns its value of an outcome, given the outcomes of each scope.
    pub fn value_in(&self, scoped: &[(Self, Outcomes)], name: OutcomeName) -> Option<u64> {
        let (_, outcomes) = scoped.iter().find(|(scope, _)| scope == self)?;
        outcomes.get(name)
    }

    /// Returns whether it has the records of a topic, as their producer or else this group has experienced them.
    pub fn covers(&self, topic: &str, group: Option<&str>) -> bool {
        match self {
            Self::Topic(name) => name == topic,
            Self::Group(id) => Some(id.as_str()) == group,
        }
    }

    /// Like [`Self::covers`], for a record behind the count of an outcome.
    pub(super) fn has_record(&self, record: &MeasuredRecord) -> bool {
        let group = match &record.reader {
            Some(Application::Group(id)) => Some(id.as_str()),
            Some(Application::Standalone(_)) | None => None,
        };
        self.covers(&record.partition.topic, group)
    }

    /// Returns whether this kind of scope has a value of an outcome.
    pub fn has(&self, name: OutcomeName) -> bool {
        use OutcomeName::{
            AbortedReads, Acknowledged, Duplicated, Failed, LeaderChanges, Lost, Offline, Rebalances, Reordered, Torn,
            WriteLatency, WriteOutage,
        };
        match name {
            // A transaction spans topics, and the client history does not show the state of partitions.
            Torn | AbortedReads | Offline | LeaderChanges => false,
            Acknowledged | Lost | Duplicated | Reordered | Failed | WriteOutage | WriteLatency => {
                matches!(self, Self::Topic(_))
            }
            Rebalances | OutcomeName::RebalanceTime => matches!(self, Self::Group(_)),
            _ => true,
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.key(), self.name())
    }
}
