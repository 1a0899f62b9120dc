//! Pure. The `[expect]` table: the outcomes with which a run passes.

mod scopes;
mod unmeasured;

use crate::{DeliverySemantics, InvalidValue, Scenario, TimeSpan, Workload, WorkloadKind, error::unknown};
use collections::SortedMap;
use history::outcomes::{OutcomeName, Outcomes, Scope};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use std::{borrow::Cow, fmt};

/// An inclusive range of an outcome, in records, partitions or milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds {
    /// The lowest value that passes.
    pub min: Option<u64>,
    /// The highest value that passes.
    pub max: Option<u64>,
}

impl Bounds {
    /// The range that every value is in.
    pub const ANY: Self = Self { min: None, max: None };

    /// Returns the range that has only this value.
    pub fn exactly(value: u64) -> Self {
        Self { min: Some(value), max: Some(value) }
    }

    /// Returns whether the value is in the range.
    pub fn contains(self, value: u64) -> bool {
        self.min.is_none_or(|min| value >= min) && self.max.is_none_or(|max| value <= max)
    }

    /// Describes the range in the unit of an outcome: `0`, `at most 15.0 s` or `any`.
    pub fn describe(self, name: OutcomeName) -> String {
        match (self.min.map(|min| name.format_exactly(min)), self.max.map(|max| name.format_exactly(max))) {
            (Some(min), Some(_)) if self.min == self.max => min,
            (Some(min), Some(max)) => format!("{min} to {max}"),
            (Some(min), None) => format!("at least {min}"),
            (None, Some(max)) => format!("at most {max}"),
            (None, None) => "any".into(),
        }
    }
}

/// An expectation as a file states it: a value, `{ min, max }` or `"any"`. With `IS_TIME`, the values are durations,
/// and a single one is the maximum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expectation<const IS_TIME: bool>(pub Bounds);

impl<const IS_TIME: bool> Expectation<IS_TIME> {
    fn parse_bound(value: &toml::Value) -> Result<u64, String> {
        match value {
            toml::Value::Integer(0) => Ok(0),
            toml::Value::String(text) if IS_TIME => Ok(TimeSpan::parse(text)?.0.as_millis() as u64),
            toml::Value::Integer(count) if !IS_TIME && *count > 0 => Ok(*count as u64),
            _ if IS_TIME => Err(format!("invalid expectation {value}: write \"15s\", {{ max = \"15s\" }} or \"any\"")),
            _ => Err(format!("invalid expectation {value}: write 0, {{ min = 1, max = 9 }} or \"any\"")),
        }
    }

    fn parse(value: &toml::Value) -> Result<Bounds, String> {
        let table = match value {
            toml::Value::String(text) if text == "any" => return Ok(Bounds::ANY),
            toml::Value::Table(table) => table,
            _ if IS_TIME => return Ok(Bounds { min: None, max: Some(Self::parse_bound(value)?) }),
            _ => return Self::parse_bound(value).map(Bounds::exactly),
        };
        if let Some(key) = table.keys().find(|key| !["min", "max"].contains(&key.as_str())) {
            return Err(unknown("key", key, ["min", "max"]));
        }
        let [min, max] = ["min", "max"].map(|key| table.get(key).map(Self::parse_bound).transpose());
        match (min?, max?) {
            (None, None) => Err("the expectation is empty: write 'min' or 'max' in it, or \"any\"".into()),
            (Some(min), Some(max)) if min > max => Err("'min' is above 'max': swap them".into()),
            (min, max) => Ok(Bounds { min, max }),
        }
    }
}

impl<'de, const IS_TIME: bool> Deserialize<'de> for Expectation<IS_TIME> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::parse(&toml::Value::deserialize(deserializer)?).map(Self).map_err(D::Error::custom)
    }
}

impl<const IS_TIME: bool> Serialize for Expectation<IS_TIME> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let value = |bound: u64| match IS_TIME {
            true => toml::Value::String(TimeSpan::millis(bound).to_string()),
            false => toml::Value::Integer(bound as i64),
        };
        match self.0 {
            Bounds::ANY => serializer.serialize_str("any"),
            Bounds { min: None, max: Some(max) } if IS_TIME => value(max).serialize(serializer),
            Bounds { min, max: Some(max) } if !IS_TIME && min == Some(max) => value(max).serialize(serializer),
            Bounds { min, max } => {
                let ends = [("min", min), ("max", max)].into_iter().filter_map(|(key, end)| Some((key, value(end?))));
                ends.collect::<SortedMap<_, _>>().serialize(serializer)
            }
        }
    }
}

impl<const IS_TIME: bool> JsonSchema for Expectation<IS_TIME> {
    fn schema_name() -> Cow<'static, str> {
        if IS_TIME { "TimeExpectation" } else { "CountExpectation" }.into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let bound = if IS_TIME { json_schema!({ "type": "string" }) } else { json_schema!({ "type": "integer" }) };
        let range = json_schema!({
            "type": "object", "properties": { "min": bound, "max": bound }, "additionalProperties": false
        });
        json_schema!({ "anyOf": [bound, range, { "const": "any" }] })
    }
}

macro_rules! expect_table {
    ($($(#[doc = $doc:literal])* $key:ident: $name:ident $field:ident $is_time:tt,)*) => {
        /// The outcomes with which a run passes. Each is a value, `{ min = .., max = .. }` or `"any"`.
        #[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
        #[serde(deny_unknown_fields, default)]
        pub struct Expect {
            $(
                $(#[doc = $doc])*
                #[serde(skip_serializing_if = "Option::is_none")]
                pub $key: Option<Expectation<$is_time>>,
            )*
            /// The time within which the cluster must recover after the faults have ended. The default follows from the
            /// cluster's timeouts. With a service, it is how long an output may follow the commit of its input, by
            /// default 12 s. Its run ends after this time without progress, or after 35 s if that is longer.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub settles_within: Option<TimeSpan>,
            /// The expectations about one topic, as `[expect.topic.orders]`. They have the keys of this table, but no
            /// defaults. One that states a harm, such as `lost`, replaces the default of this table for its records.
            #[serde(skip_serializing_if = "SortedMap::is_empty")]
            #[schemars(with = "crate::schema::Table<Expect>")]
            pub topic: SortedMap<String, Expect>,
            /// The same about what one group reads, by its `group.id`, as `[expect.group.billing]`.
            #[serde(skip_serializing_if = "SortedMap::is_empty")]
            #[schemars(with = "crate::schema::Table<Expect>")]
            pub group: SortedMap<String, Expect>,
        }

        impl Expect {
            /// Returns the expectation that the file states for an outcome.
            pub fn get(&self, name: OutcomeName) -> Option<Bounds> {
                match name {
                    $(OutcomeName::$name => self.$key.map(|expectation| expectation.0),)*
                }
            }

            /// States the expectation for an outcome, or with `None` removes it.
            pub fn set(&mut self, name: OutcomeName, bounds: Option<Bounds>) {
                match name {
                    $(OutcomeName::$name => self.$key = bounds.map(Expectation),)*
                }
            }
        }
    };
}

history::with_outcomes!(expect_table);

impl Expect {
    /// Removes the lower bounds. They say what a timeline causes, and so do not apply to a run with other faults.
    pub fn remove_minimums(&mut self) {
        for name in OutcomeName::ALL {
            self.set(name, self.get(name).map(|bounds| Bounds { min: None, ..bounds }));
        }
        for table in self.topic.values_mut().chain(self.group.values_mut()) {
            table.remove_minimums();
        }
    }
}

/// An outcome that differs from its expectation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissedExpectation {
    /// The outcome.
    pub name: OutcomeName,
    /// Its value, or `None` if the run could not measure it.
    pub actual: Option<u64>,
    /// The values with which the run would pass.
    pub expected: Bounds,
    /// The topic or the group that the expectation is about, unless it is about the whole run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<Scope>,
}

impl MissedExpectation {
    /// A value that was not measured differs from all expectations but `any`.
    fn is_missed(&self) -> bool {
        self.expected != Bounds::ANY && self.actual.is_none_or(|actual| !self.expected.contains(actual))
    }
}

impl fmt::Display for MissedExpectation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let actual = self.actual.map_or("not measured".into(), |actual| self.name.format_exactly(actual));
        let scope = self.scope.as_ref().map(|scope| format!(" of {scope}")).unwrap_or_default();
        write!(f, "{}{scope} is {actual}, expected {}", self.name.key(), self.expected.describe(self.name))
    }
}

impl Scenario {
    /// Returns whether the scenario has the clients that an outcome depends on.
    pub fn measures(&self, name: OutcomeName) -> bool {
        use WorkloadKind::{Consume, Group, Pipeline, Produce, Share, Transact};
        if let Some(service) = self.service() {
            let has_outputs = !service.destinations().is_empty();
            return match name {
                OutcomeName::Lost | OutcomeName::Duplicated => has_outputs,
                OutcomeName::Reordered => service.ordered,
                OutcomeName::Reprocessed => !service.topic.is_empty(),
                _ => false,
            };
        }
        let written = |topic: &str| {
            let mut producers = self.workloads.iter().filter(|load| load.kind().produces());
            producers.any(|load| load.topics().any(|written| written == topic))
        };
        // A pattern may match any topic.
        let has_input = |load: &Workload| {
            load.inputs().any(written) || matches!(load, Workload::Group(members) if members.pattern.is_some())
        };
        let reads = |kinds: &[_]| self.workloads.iter().any(|load| kinds.contains(&load.kind()) && has_input(load));
        match name {
            OutcomeName::Offline | OutcomeName::LeaderChanges => true,
            OutcomeName::Reprocessed => reads(&[Group, Share, Pipeline]),
            OutcomeName::GivenUp | OutcomeName::DeadLettered | OutcomeName::Redelivered => reads(&[Share]),
            OutcomeName::Skipped | OutcomeName::Expired | OutcomeName::ReadOutage => {
                reads(&[Group, Share, Consume, Pipeline])
            }
            OutcomeName::EndToEndLatency | OutcomeName::Lag => reads(&[Group, Share, Consume, Pipeline]),
            OutcomeName::Rebalances | OutcomeName::RebalanceTime => reads(&[Group]),
            OutcomeName::Moved | OutcomeName::Unowned | OutcomeName::Imbalance => reads(&[Group]),
            OutcomeName::ReorderedByKey => self.keyed_topics_in_order().next().is_some(),
            OutcomeName::Unread => reads(&[Group, Share, Consume]) || self.has_transactions(),
            OutcomeName::Torn | OutcomeName::AbortedReads => self.has_transactions(),
            _ => self.has_workload(&[Produce, Transact]),
        }
    }

    /// Removes the outcomes for which the scenario lacks the clients.
    pub fn retain_measured(&self, outcomes: &mut Outcomes) {
        for name in OutcomeName::ALL.into_iter().filter(|name| !self.measures(*name)) {
            outcomes.set(name, None);
        }
    }

    /// Returns the values of an outcome with which a run passes: the stated ones, or else the default.
    pub fn expectation(&self, name: OutcomeName) -> Bounds {
        use OutcomeName::{Acknowledged, Duplicated, Lost};
        let promise = self.service().map(|service| service.delivers);
        // A generated scenario states its defaults, except those that a topic or a group replaces.
        let has_defaults = self.generated.is_none() || promise.is_some() || !self.scopes_stating(name).is_empty();
        self.expect.get(name).unwrap_or_else(|| match name {
            _ if !has_defaults || !self.measures(name) => Bounds::ANY,
            Lost if promise == Some(DeliverySemantics::AtMostOnce) => Bounds::ANY,
            Duplicated if promise == Some(DeliverySemantics::AtLeastOnce) => Bounds::ANY,
            // Without an acknowledged record, no other expectation could be missed.
            Acknowledged => Bounds { min: Some(1), max: None },
            _ if self.is_zero_by_default(name) => Bounds::exactly(0),
            _ => Bounds::ANY,
        })
    }

    fn is_zero_by_default(&self, name: OutcomeName) -> bool {
        name.is_harm() || (name == OutcomeName::ReorderedByKey && self.risks_key_order())
    }

    /// Returns the outcomes of the whole run that differ from their expectations.
    pub fn missed_expectations(&self, outcomes: &Outcomes) -> Vec<MissedExpectation> {
        let compare = |name| MissedExpectation {
            name,
            actual: outcomes.get(name),
            expected: self.expectation(name),
            scope: None,
        };
        OutcomeName::ALL.into_iter().map(compare).filter(MissedExpectation::is_missed).collect()
    }

    /// Rejects an expectation that no run of the scenario could miss, because it lacks the clients.
    pub(crate) fn check_expectations(&self) -> Result<(), InvalidValue> {
        let is_stated = |name: &OutcomeName| self.expect.get(*name).is_some_and(|bounds| bounds != Bounds::ANY);
        let Some(name) = OutcomeName::ALL.into_iter().filter(is_stated).find(|name| !self.measures(*name)) else {
            return self.check_scopes();
        };
        if self.service().is_some() {
            return Err(InvalidValue::at(&[name.key()], format!("'{}' is not measured for this service", name.key())));
        }
        Err(InvalidValue::at(
            &[name.key()],
            format!("'{}' cannot be measured: add {}", name.key(), self.needs_for(name)),
        ))
    }

    /// Returns the workloads without which the scenario cannot measure an outcome.
    fn needs_for(&self, name: OutcomeName) -> &'static str {
        match name {
            OutcomeName::Torn | OutcomeName::AbortedReads => "a \"transact\" workload",
            _ if !self.has_workload(&[WorkloadKind::Produce, WorkloadKind::Transact]) => "a \"produce\" workload",
            OutcomeName::GivenUp | OutcomeName::DeadLettered | OutcomeName::Redelivered => "a \"share\" workload",
            OutcomeName::ReorderedByKey => "'keys' to a \"produce\" workload, and a \"group\" workload on its topic",
            _ => "a \"group\" workload and a \"produce\" workload on one topic",
        }
    }
}
