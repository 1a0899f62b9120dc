//! Pure. The faults that a timeline can name, with the target, the parameter and the effects of each.
//!
//! `fault/table.rs` declares them, and says how to add one. [`real`] lists those that need no simulator.

mod effects;
pub mod real;
mod table;

pub use effects::{ClockEffect, DiskEffect, FaultEffects, NetworkEffect, ProcessEffect};
pub use table::FaultKind;

use crate::{TimeSpan, error::unknown, quantity::parse_with_unit, unsupported};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::{fmt, ops::RangeInclusive};

/// What the `node` of a fault selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetKind {
    /// Brokers or controllers.
    Node,
    /// Brokers only.
    Broker,
    /// Controllers only.
    Controller,
    /// One end of a link. `other` selects the other end, which by default is the node with the next id.
    Link,
    /// A client. Without `node`, `pick` selects one.
    Client,
    /// A node or a client, whose messages of one `api` are affected.
    Messages,
    /// Nothing: the fault affects the whole cluster.
    Cluster,
}

/// The key that sets how strong a fault is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parameter {
    /// `delay = "200ms"`, in milliseconds.
    Delay,
    /// `loss = "5%"`, in percent.
    Loss,
    /// `rate = "2.5%"`, in operations per thousand.
    Rate,
    /// `by = "-10m"`, in milliseconds.
    By,
    /// `drift = "-2%"`, in parts per million.
    Drift,
    /// `bandwidth = "20KB/s"`, in kilobytes per second.
    Bandwidth,
    /// `slowdown = 50`, a factor.
    Slowdown,
    /// `pick = 7001`, a number from which the fault derives its choices.
    Pick,
}

impl Parameter {
    /// All variants.
    pub const ALL: [Self; 8] =
        [Self::Delay, Self::Loss, Self::Rate, Self::By, Self::Drift, Self::Bandwidth, Self::Slowdown, Self::Pick];

    /// Returns the key in a timeline step.
    pub fn key(self) -> &'static str {
        match self {
            Self::Delay => "delay",
            Self::Loss => "loss",
            Self::Rate => "rate",
            Self::By => "by",
            Self::Drift => "drift",
            Self::Bandwidth => "bandwidth",
            Self::Slowdown => "slowdown",
            Self::Pick => "pick",
        }
    }

    fn range(self) -> RangeInclusive<i64> {
        const YEAR_MS: i64 = 365 * 24 * 3_600_000;
        match self {
            Self::Delay => 1..=3_600_000,
            Self::Loss => 1..=100,
            Self::Rate => 1..=1_000,
            Self::By => -YEAR_MS..=YEAR_MS,
            // A clock that stops or runs at double speed would be a different fault.
            Self::Drift => -500_000..=500_000,
            Self::Bandwidth => 1..=100_000_000,
            Self::Slowdown => 2..=100_000,
            Self::Pick => 0..=i64::MAX,
        }
    }

    /// Parses a value, and returns it in the parameter's unit.
    ///
    /// # Errors
    /// Returns a message with the valid range.
    pub fn parse(self, text: &str) -> Result<i64, String> {
        let millis = |text| i64::try_from(TimeSpan::parse(text).ok()?.0.as_millis()).ok();
        let amount = match self {
            Self::Delay => millis(text),
            Self::By => text.strip_prefix('-').map_or_else(|| millis(text), |back| millis(back).map(|back| -back)),
            Self::Loss => parse_with_unit(text, &[("%", 1)]),
            Self::Rate => parse_with_unit(text, &[("%", 10)]),
            Self::Drift => parse_with_unit(text, &[("%", 10_000), ("ppm", 1)]),
            Self::Bandwidth => parse_with_unit(text, &[("KB/s", 1), ("MB/s", 1_000)]),
            Self::Slowdown | Self::Pick => text.parse().ok(),
        };
        amount.filter(|amount| self.allows(*amount)).ok_or_else(|| self.invalid(text))
    }

    /// Checks that an amount in the parameter's unit is within its range.
    pub(crate) fn check(self, amount: i64) -> Result<(), String> {
        if self.allows(amount) { Ok(()) } else { Err(self.invalid(&self.format(amount))) }
    }

    fn allows(self, amount: i64) -> bool {
        self.range().contains(&amount) && (amount != 0 || self == Self::Pick)
    }

    fn invalid(self, text: &str) -> String {
        let range = self.range();
        let least = self.format(*range.start());
        let most = self.format(*range.end());
        let is_count = self == Self::Rate && text.parse::<u64>().is_ok();
        let or_else = if is_count { "; for the records of a producer, write 'rate_per_s'" } else { "" };
        format!("invalid {} '{text}': write a value from {least} to {most}{or_else}", self.key())
    }

    /// Formats an amount in the parameter's unit as the value of its key.
    pub fn format(self, amount: i64) -> String {
        match self {
            Self::Delay | Self::By if amount < 0 => format!("-{}", TimeSpan::millis(amount.unsigned_abs())),
            Self::Delay | Self::By => TimeSpan::millis(amount.unsigned_abs()).to_string(),
            Self::Loss => format!("{amount}%"),
            Self::Rate => format!("{}%", amount as f64 / 10.0),
            Self::Drift => format!("{}%", amount as f64 / 10_000.0),
            Self::Bandwidth => format!("{amount}KB/s"),
            Self::Slowdown | Self::Pick => amount.to_string(),
        }
    }
}

/// What a scenario must have before its timeline can name a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Prerequisite {
    /// A `service` workload.
    Service,
    /// Controllers that are not brokers.
    DedicatedControllers,
    /// More than one log directory on each broker.
    SeveralDirectories,
}

/// How a timeline step writes a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultSpec {
    /// The value of `fault`.
    name: &'static str,
    /// What `node` may select.
    pub target: TargetKind,
    /// The parameter, if the fault has one, and its default in the parameter's unit.
    pub parameter: Option<(Parameter, i64)>,
    /// Whether the step's `duration` or `until` ends the fault. Other faults end by themselves, or never.
    pub has_duration: bool,
    /// What the scenario must have, besides the target.
    pub prerequisite: Option<Prerequisite>,
    /// Whether the fault exists to test gregor itself. It is valid in any scenario, but no message suggests it.
    pub is_internal: bool,
}

/// Starts the row of a fault that is meant for users.
const fn fault(name: &'static str, target: TargetKind) -> FaultSpec {
    FaultSpec { name, target, parameter: None, has_duration: true, prerequisite: None, is_internal: false }
}

/// Starts the row of a fault that exists to test gregor itself.
const fn internal(name: &'static str, target: TargetKind) -> FaultSpec {
    FaultSpec { is_internal: true, ..fault(name, target) }
}

impl FaultSpec {
    const fn with(self, parameter: Parameter, default: i64) -> Self {
        Self { parameter: Some((parameter, default)), ..self }
    }

    const fn without_duration(self) -> Self {
        Self { has_duration: false, ..self }
    }

    const fn needs(self, prerequisite: Prerequisite) -> Self {
        Self { prerequisite: Some(prerequisite), ..self }
    }

    /// Returns whether only a `service` workload can get the fault.
    pub fn needs_service(&self) -> bool {
        self.prerequisite == Some(Prerequisite::Service)
    }
}

impl FaultKind {
    /// Returns the faults that are meant for users.
    pub fn for_users() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().filter(|kind| !kind.spec().is_internal)
    }

    /// Looks up a fault by its name in scenario files.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Returns the value of `fault` in a scenario file, such as `power-loss`.
    pub const fn name(self) -> &'static str {
        self.spec().name
    }

    /// Returns what the `node` of a step may select.
    pub fn target(self) -> TargetKind {
        self.spec().target
    }

    /// Returns the description, followed by the parameter and its default.
    pub fn summary(self) -> String {
        let description = self.description();
        match self.spec().parameter {
            Some((parameter, default)) => {
                format!("{description} (default {} = {})", parameter.key(), parameter.format(default))
            }
            None => description.to_owned(),
        }
    }

    /// Returns whether the fault pauses a broker or a controller, as opposed to a client.
    pub fn pauses_node(self) -> bool {
        self.target() != TargetKind::Client && self.effects().process == ProcessEffect::Paused
    }

    /// Returns whether the fault starts a client or stops one gracefully, as a [`crate::handover::Handover`].
    pub fn hands_over(self) -> bool {
        self == Self::ClientStart || self.terminates_client()
    }

    /// Returns whether a client's process gets SIGTERM, whether or not a new one follows.
    pub fn terminates_client(self) -> bool {
        self.target() == TargetKind::Client && self.effects().process == ProcessEffect::Restarted
    }

    /// Returns whether a client's process ends without warning, whether or not a new one follows.
    pub fn crashes_client(self) -> bool {
        self.target() == TargetKind::Client && self.effects().process.is_crash()
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// A trace prints events with `Debug`, and its reader searches it for the name in the scenario file.
impl fmt::Debug for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.name(), f)
    }
}

impl Serialize for FaultKind {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

impl<'de> Deserialize<'de> for FaultKind {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let name = String::deserialize(deserializer)?;
        let suggestions = Self::for_users().map(Self::name);
        let why = || unsupported::fault(&name).map_or_else(|| unknown("fault", &name, suggestions), str::to_owned);
        Self::from_name(&name).ok_or_else(why).map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::{
        Parameter::{By, Delay, Drift, Loss},
        *,
    };

    #[test]
    fn every_fault_has_its_own_name() {
        for kind in FaultKind::ALL {
            assert_eq!(FaultKind::from_name(kind.name()), Some(kind));
        }
    }

    #[test]
    fn misspelt_fault_is_reported_with_its_line_and_the_nearest_name() {
        let error = crate::Scenario::parse("[[timeline]]\nat = '1s'\nfault = 'power-los'").unwrap_err();
        assert_eq!(error.line, Some(3));
        assert!(error.message.contains("did you mean 'power-loss'"), "{error}");
    }

    #[test]
    fn parameter_parses_its_own_format_and_rejects_values_out_of_range() {
        for parameter in Parameter::ALL {
            let range = parameter.range();
            for amount in [*range.start(), 37, *range.end()] {
                assert_eq!(parameter.parse(&parameter.format(amount)), Ok(amount), "{parameter:?}");
            }
        }
        assert_eq!(By.parse("-10m"), Ok(-600_000));
        assert_eq!(Loss.parse("5"), Err("invalid loss '5': write a value from 1% to 100%".into()));
        assert!(Loss.parse("101%").is_err() && Delay.parse("-1s").is_err() && Drift.parse("0%").is_err());
    }
}
