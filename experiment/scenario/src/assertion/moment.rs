//! Pure. The moments at which the window of an assertion opens and closes.

use crate::{Scenario, TimeSpan, as_text::serde_as_text, condition::Condition, fault::FaultKind};
use std::{fmt, str::FromStr};

/// The words before the name of a step that stand for its end.
const END_OF: &str = "end of ";

/// A moment of a run. One of a step or a condition can come several times, or never.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Moment {
    /// `20s`, from the start of the timeline.
    Time(TimeSpan),
    /// `crash`, `end of crash` or `crash + 1s`.
    Step {
        /// The name of the step.
        name: String,
        /// Whether it is the end of the step's fault, and not its start.
        is_end: bool,
        /// The time since then.
        delay: TimeSpan,
    },
    /// The moment at which a condition starts to hold.
    When(Condition),
}

serde_as_text!(Moment);

/// Returns whether a text can be the name of a step, which must be neither a time nor a condition.
pub(super) fn is_step_name(text: &str) -> bool {
    text.starts_with(char::is_alphabetic)
        && text.chars().all(|symbol| symbol.is_alphanumeric() || "-_".contains(symbol))
}

impl FromStr for Moment {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        if text.starts_with(|first: char| first.is_ascii_digit()) {
            return TimeSpan::parse(text).map(Self::Time);
        }
        let (step, delay) =
            text.split_once('+').map_or((text, None), |(step, delay)| (step.trim(), Some(delay.trim())));
        let name = step.strip_prefix(END_OF).or(step.strip_prefix("start of ")).unwrap_or(step).trim();
        if is_step_name(name) {
            let delay = delay.map(TimeSpan::parse).transpose()?.unwrap_or_default();
            return Ok(Self::Step { name: name.into(), is_end: step.starts_with(END_OF), delay });
        }
        if text.contains(['(', '=', '<', '>']) || text.contains("contain") || text.ends_with("changes") {
            return text.parse().map(Self::When);
        }
        Err(format!("'{text}' is not a moment: write \"20s\", \"crash\", \"end of crash + 1s\" or a condition"))
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Time(time) => write!(f, "{time}"),
            Self::Step { name, is_end, delay } => {
                write!(f, "{}{name}", if *is_end { END_OF } else { "" })?;
                if delay.0.is_zero() { Ok(()) } else { write!(f, " + {delay}") }
            }
            Self::When(condition) => write!(f, "{condition}"),
        }
    }
}

impl Moment {
    pub(super) fn condition(&self) -> Option<&Condition> {
        if let Self::When(condition) = self { Some(condition) } else { None }
    }

    /// Returns the time before which the moment cannot come.
    ///
    /// # Errors
    /// Its step does not exist, or does not end before the timeline does.
    pub(super) fn earliest(&self, scenario: &Scenario) -> Result<TimeSpan, String> {
        let (name, is_end, delay) = match self {
            Self::Time(time) => return Ok(*time),
            Self::When(_) => return Ok(TimeSpan::default()),
            Self::Step { name, is_end, delay } => (name, *is_end, delay),
        };
        let step = scenario.named_step(name)?;
        let mut time = step.at.unwrap_or_default().0 + step.after.unwrap_or_default().0;
        if is_end && step.until.is_none() {
            let lasts = scenario.fault_duration(step).ok_or_else(|| match step.fault_spec() {
                Some(spec) if spec.has_duration => {
                    format!("'{name}' lasts as long as the timeline: give it a 'duration'")
                }
                _ => format!("'{name}' has no end: write \"{name}\" for the moment at which it happens"),
            })?;
            time += lasts.0;
        }
        Ok(TimeSpan(time.saturating_add(delay.0)))
    }

    pub(super) fn step(&self) -> Option<&str> {
        if let Self::Step { name, .. } = self { Some(name) } else { None }
    }

    /// Returns whether the moment comes a known time after the start of its step.
    pub(super) fn has_fixed_delay(&self, scenario: &Scenario) -> bool {
        let Self::Step { name, is_end, .. } = self else { return false };
        scenario.named_step(name).is_ok_and(|step| {
            !(*is_end && (step.until.is_some() || step.duration.is_none() || step.fault == Some(FaultKind::Deploy)))
        })
    }

    /// Returns whether the moment comes only once, at its [`Self::earliest`] time.
    pub(super) fn is_fixed(&self, scenario: &Scenario) -> bool {
        let happens_once =
            |name| scenario.named_step(name).is_ok_and(|step| step.when.is_none() && step.every.is_none());
        matches!(self, Self::Time(_)) || (self.step().is_some_and(happens_once) && self.has_fixed_delay(scenario))
    }

    /// Returns whether the moment is that of a step which repeats until the timeline ends.
    pub(super) fn repeats(&self, scenario: &Scenario) -> bool {
        let Self::Step { name, .. } = self else { return false };
        scenario.named_step(name).is_ok_and(|step| step.every.is_some() && !step.is_deployment())
    }
}
