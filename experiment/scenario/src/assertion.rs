//! Pure. The `[[assert]]` tables of a scenario: what must hold when, and the check that each can be evaluated.

mod moment;
mod monitor;
mod result;
#[cfg(test)]
mod tests;

pub use moment::Moment;
pub use monitor::{AssertionMonitor, ValueChange};
pub use result::{AssertionLane, AssertionResult, AssertionSubject, AssertionVerdict};

use crate::{
    InvalidValue, Scenario, TimeSpan, TimelineStep,
    condition::{Condition, Measure, PartitionValue},
    error::unknown,
    is_default,
};
use collections::SortedSet;
use history::outcomes::OutcomeName;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// What must hold during a run. Each has one of `always`, `never`, `eventually`, `that` and `command`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Assertion {
    /// A condition that must hold at every moment of the window, such as `isr(orders) >= 2`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub always: Option<Condition>,
    /// A condition that must hold at no moment of the window, such as `leader(orders-0) changes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub never: Option<Condition>,
    /// A condition that must hold at the end of the window, and not merely once before.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub eventually: Option<Condition>,
    /// A condition that must hold at the moment `at`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub that: Option<Condition>,
    /// For `that`: the moment, written like `from`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub at: Option<Moment>,
    /// The start of the window: a time such as `20s`, the `name` of a step, `end of crash`, `crash + 1s`, or a
    /// condition. The window opens each time that the step happens or the condition starts to hold. The default is the
    /// start of the timeline.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub from: Option<Moment>,
    /// For `always` and `never`: the end of the window, written like `from`. The default is the end of the timeline.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub until: Option<Moment>,
    /// The length of the window, such as `"30s"`. By default it ends with the timeline.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub within: Option<TimeSpan>,
    /// A program and its arguments, such as `["python3", "billed_once.py"]`. It reads the run's history as JSON lines on
    /// standard input. Exit code 0 passes, and 1 fails the run with what the program has printed. `{env:NAME}` expands to
    /// that environment variable.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub command: Vec<String>,
    /// For `command`: the directory in which it runs, from the scenario file. The default is that of the file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub directory: Option<String>,
    /// The simulator writes this in the place of `directory` in a copy of the scenario. It starts at the working
    /// directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(extend("x-internal" = true))]
    pub resolved_directory: Option<String>,
    /// For `command`: the real time that it may take. The default is 60 s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout: Option<TimeSpan>,
    /// Limits the assertion to the variants with some values of the matrix, such as `"producer.acks=all"`. A space
    /// separates several values.
    #[serde(skip_serializing_if = "is_default")]
    pub with: String,
}

impl Assertion {
    /// Returns the asserted condition with its key, unless the assertion has a command.
    pub fn condition(&self) -> Option<(&'static str, &Condition)> {
        self.conditions().next()
    }

    fn conditions(&self) -> impl Iterator<Item = (&'static str, &Condition)> {
        let all =
            [("always", &self.always), ("never", &self.never), ("eventually", &self.eventually), ("that", &self.that)];
        all.into_iter().filter_map(|(key, condition)| Some((key, condition.as_ref()?)))
    }

    fn moments(&self) -> impl Iterator<Item = (&'static str, &Moment)> {
        let all = [("at", &self.at), ("from", &self.from), ("until", &self.until)];
        all.into_iter().filter_map(|(key, moment)| Some((key, moment.as_ref()?)))
    }

    /// Returns all its conditions with their keys, also those that open and close its window.
    fn all_conditions(&self) -> impl Iterator<Item = (&'static str, &Condition)> {
        self.conditions().chain(self.moments().filter_map(|(key, moment)| Some((key, moment.condition()?))))
    }

    /// Returns all that its conditions read.
    pub fn measures(&self) -> impl Iterator<Item = &Measure> {
        self.all_conditions().flat_map(|(_, condition)| condition.measures())
    }

    /// Returns whether the assertion means the same under any faults, because it names no time and no step.
    pub fn fits_any_timeline(&self) -> bool {
        let names_step = self.measures().any(|measure| matches!(measure, Measure::Struck(_)));
        let has_own_start = self.from.is_some() || self.within.is_none();
        self.moments().all(|(_, moment)| moment.condition().is_some())
            && has_own_start
            && !self.is_due_at_end()
            && !names_step
    }

    /// Returns whether its deadline is the end of the timeline.
    pub fn is_due_at_end(&self) -> bool {
        self.eventually.is_some() && self.within.is_none()
    }

    /// Returns the outcomes that have the same causes as what it asserts. What could worsen them on Kafka could fail
    /// it there, and what improves them may make it pass.
    pub fn related_outcomes(&self) -> Vec<OutcomeName> {
        use OutcomeName::{Expired, Lag, Offline, ReadOutage, Rebalances, Unowned, WriteOutage};
        let mut outcomes = Vec::new();
        for measure in self.condition().into_iter().flat_map(|(_, condition)| condition.measures()) {
            outcomes.extend_from_slice(match measure {
                Measure::Group(..) if measure.follows_records() => &[ReadOutage, Lag],
                Measure::Group(..) | Measure::Owner(..) => &[ReadOutage, Unowned, Rebalances],
                Measure::Partition(PartitionValue::LastStableOffset, _) => &[WriteOutage, Offline, ReadOutage],
                Measure::Partition(PartitionValue::LogStartOffset, _) => &[Expired],
                Measure::Partition(..) | Measure::Cluster(_) => &[WriteOutage, Offline],
                _ => &[],
            });
        }
        if !self.command.is_empty() {
            outcomes.extend(OutcomeName::ALL.into_iter().filter(|name| name.is_harm()));
        }
        outcomes
    }

    /// Rejects the keys that the kind of assertion would ignore.
    fn check_keys(&self) -> Result<(), InvalidValue> {
        let fail = |key, message: &str| Err(InvalidValue::at(&[key], message));
        let has_command = !self.command.is_empty();
        let key = match (Vec::from_iter(self.conditions().map(|(key, _)| key)).as_slice(), has_command) {
            ([key], false) => *key,
            ([], true) => "command",
            _ => {
                let message = "an assertion needs exactly one of 'always', 'never', 'eventually', 'that' and 'command'";
                return fail("always", message);
            }
        };
        let keys = [
            ("at", self.at.is_some(), &["that"][..]),
            ("from", self.from.is_some(), &["always", "never", "eventually"]),
            ("until", self.until.is_some(), &["always", "never"]),
            ("within", self.within.is_some(), &["always", "never", "eventually"]),
            ("directory", self.directory.is_some() || self.resolved_directory.is_some(), &["command"]),
            ("timeout", self.timeout.is_some(), &["command"]),
        ];
        if let Some((unused, ..)) = keys.into_iter().find(|(_, is_set, owners)| *is_set && !owners.contains(&key)) {
            let instead = match (key, unused) {
                ("that", _) => "write 'at', or 'always' in the place of 'that'",
                ("eventually", "until") => "write 'within'",
                ("always" | "never" | "eventually", "at") => "write 'from', or 'that' for one moment",
                _ => "remove it",
            };
            return fail(unused, &format!("'{unused}' has no effect on '{key}': {instead}"));
        }

        match (self.condition(), &self.at) {
            (Some(("that", _)), None) => {
                fail(key, "'that' needs a moment: write at = \"20s\", or 'always' for all of them")
            }
            (Some(("that" | "always", condition)), _) if condition.is_relative() => fail(
                key,
                &format!("nothing has changed when the window of '{key}' opens: write 'eventually' or 'never'"),
            ),
            _ if self.until.is_some() && self.within.is_some() => fail("within", "write either 'until' or 'within'"),
            _ if self.within.is_some_and(|within| within.0.is_zero()) => {
                fail("within", "the window is empty: write a time such as \"30s\", or 'that' with 'at'")
            }
            _ => Ok(()),
        }
    }

    /// Describes when the condition must hold: `from crash + 1s until 20s`. It is empty for the whole timeline.
    pub fn window(&self) -> String {
        let mut parts = Vec::from_iter(self.moments().map(|(key, moment)| format!("{key} {moment}")));
        match (self.within, self.eventually.is_some()) {
            (Some(within), true) => parts.insert(0, format!("within {within}")),
            (Some(within), false) => parts.push(format!("for {within}")),
            (None, true) => parts.insert(0, "by the end".into()),
            (None, false) => {}
        }
        parts.join(" ")
    }
}

impl fmt::Display for Assertion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.condition() {
            None => return write!(f, "command {}", secrets::hide_in_command(&self.command)),
            Some(("that", condition)) => write!(f, "{condition}")?,
            Some((key, condition)) => write!(f, "{key} {condition}")?,
        }
        let window = self.window();
        if window.is_empty() { Ok(()) } else { write!(f, ", {window}") }
    }
}

impl Scenario {
    /// Returns the step of the timeline that has this name.
    pub(crate) fn named_step(&self, name: &str) -> Result<&TimelineStep, String> {
        let mut names = self.timeline.iter().filter_map(|step| step.name.as_deref()).peekable();
        match self.timeline.iter().find(|step| step.name.as_deref() == Some(name)) {
            Some(step) => Ok(step),
            None if names.peek().is_none() => Err(format!("no step has a name: write name = \"{name}\" in one")),
            None => Err(unknown("step", name, names)),
        }
    }

    pub(crate) fn check_step_names(&self) -> Result<(), InvalidValue> {
        let mut earlier = SortedSet::new();
        for (index, step) in self.timeline.iter().enumerate() {
            let Some(name) = &step.name else { continue };
            let fail = |message: &str| Err(InvalidValue::at(&["name"], message).within(index).within("timeline"));
            if !moment::is_step_name(name) {
                return fail("a name starts with a letter, and has only letters, digits, '-' and '_'");
            }
            if !earlier.insert(name) {
                return fail(&format!("two steps have the name '{name}': rename one"));
            }
        }
        Ok(())
    }

    /// Returns whether an assertion has a command, for which a run must record its history.
    pub fn has_check_command(&self) -> bool {
        self.assertions.iter().any(|assertion| !assertion.command.is_empty())
    }

    pub(crate) fn check_assertion(&self, assertion: &Assertion) -> Result<(), InvalidValue> {
        let at = |key| move |message: String| InvalidValue::at(&[key], message);
        assertion.check_keys()?;
        if self.service().is_some() {
            let message = "a scenario with a service has no assertions: write the key 'check' in its workload";
            return Err(InvalidValue::at(&[], message));
        }
        for (key, condition) in assertion.all_conditions() {
            self.check_condition(condition).map_err(at(key))?;
            let is_of_service = |measure: &&Measure| measure.counts_messages() && measure.api().is_none();
            let is_internal = |measure: &&Measure| matches!(measure, Measure::Reached(_) | Measure::Carrying { .. });
            if let Some(measure) = condition.measures().find(|measure| is_of_service(measure) || is_internal(measure)) {
                return Err(at(key)(format!("only a step can wait for {measure}")));
            }
        }

        let start = assertion.at.as_ref().or(assertion.from.as_ref());
        let start_key = if assertion.at.is_some() { "at" } else { "from" };
        let earliest = start.map_or(Ok(TimeSpan::default()), |moment| moment.earliest(self)).map_err(at(start_key))?;
        let too_late = |what: &str, time: TimeSpan| {
            format!("{what} is at {time}, and the timeline ends at {}: raise the scenario's 'duration'", self.duration)
        };
        if earliest > self.duration || (earliest == self.duration && assertion.that.is_none()) {
            return Err(at(start_key)(too_late("the start", earliest)));
        }
        if let Some(end) = assertion.within.map(|within| TimeSpan(earliest.0.saturating_add(within.0)))
            && end > self.duration
        {
            return Err(at("within")(too_late("the end of the window", end)));
        }
        if let Some(until) = &assertion.until {
            let end = until.earliest(self).map_err(at("until"))?;
            if end > self.duration {
                return Err(at("until")(too_late("the end of the window", end)));
            }
            let keeps_distance = start.is_some_and(|start| start.step().is_some() && start.step() == until.step());
            if (until.is_fixed(self) || (keeps_distance && until.has_fixed_delay(self))) && end <= earliest {
                return Err(at("until")(format!("the window is empty: it ends at {end}, and starts at {earliest}")));
            }
        }
        Ok(())
    }
}
