//! Pure. The conditions for which the steps of a timeline wait, and which assertions state:
//! `high_watermark(orders-0) >= 400`, `isr(orders) == [1, 2, 3] and lag(billing) <= 5`,
//! `leader(orders-0) != node of crash`, `requests(EndTxn) changes`, `requests(Produce) has 7`.
//!
//! A condition is one or more *terms* with `and` between them. The language has no arithmetic and no `or`, because an
//! assertion with a command can say the rest.

mod checks;
mod measure;
mod parsing;
#[cfg(test)]
mod tests;
mod value;
mod watch;

pub use measure::{AwaitedPoint, ClusterValue, Exposure, GroupValue, Measure, PartitionValue, Partitions};
pub use value::{GroupPhase, Host, Value};
pub use watch::Measurer;
pub(crate) use watch::{ConditionWatch, Quantifier, StruckHosts};

use crate::as_text::serde_as_text;
use std::fmt;
use value::Operator;

/// What a measure is compared with.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Operand {
    Constant(Value),
    Measured(Measure),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Test {
    Compare(Operator, Operand),
    /// The value differs from the one at the first evaluation.
    Changes,
    /// The value exceeds the one at the first evaluation by at least this much.
    GrowsBy(i64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Term {
    measure: Measure,
    test: Test,
}

impl Term {
    fn measures(&self) -> impl Iterator<Item = &Measure> {
        let other = if let Test::Compare(_, Operand::Measured(other)) = &self.test { Some(other) } else { None };
        [&self.measure].into_iter().chain(other)
    }
}

/// A statement about the cluster or its clients, which holds at some times of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// There is at least one.
    terms: Vec<Term>,
}

serde_as_text!(Condition);

impl Measure {
    fn tested(self, test: Test) -> Condition {
        Condition { terms: vec![Term { measure: self, test }] }
    }

    /// Returns the condition that the value is at least this. It is the only one that a file can state about the
    /// messages that carry a record.
    pub fn at_least(self, least: i64) -> Condition {
        self.tested(Test::Compare(Operator::AtLeast, Operand::Constant(Value::Number(least))))
    }

    /// Returns the condition that the value is at most this.
    pub fn at_most(self, most: i64) -> Condition {
        self.tested(Test::Compare(Operator::AtMost, Operand::Constant(Value::Number(most))))
    }

    /// Returns the condition that the value differs from the one at the start of the wait.
    pub fn changes(self) -> Condition {
        self.tested(Test::Changes)
    }
}

impl Condition {
    /// Returns all that the condition reads.
    pub fn measures(&self) -> impl Iterator<Item = &Measure> {
        self.terms.iter().flat_map(Term::measures)
    }

    /// Returns the measure from which a step without `node` takes its target: the first that counts messages or the
    /// hits of a coverage point, or else the first of all.
    pub fn measure(&self) -> &Measure {
        let has_sender = |measure: &&Measure| measure.counts_messages() || measure.point().is_some();
        self.measures().find(has_sender).unwrap_or(&self.terms[0].measure)
    }

    /// Returns whether a term counts from the start of the wait, so that the condition means nothing without one.
    pub(crate) fn is_relative(&self) -> bool {
        self.terms.iter().any(|term| matches!(term.test, Test::Changes | Test::GrowsBy(_)))
    }

    /// Returns whether the exact time of a change matters: for `changes`, a step of a client's protocol, a coverage
    /// point, or the state of a group, which can last less than a tick.
    pub fn waits_for_change(&self) -> bool {
        let is_brief = |measure: &Measure| {
            measure.counts_messages()
                || matches!(measure, Measure::Reached(_) | Measure::Group(..) | Measure::Owner(..))
        };
        self.terms.iter().any(|term| term.test == Test::Changes) || self.measures().any(is_brief)
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.measure)?;
        match (&self.test, self.measure.record()) {
            (Test::Compare(_, Operand::Constant(Value::Number(1))), Some(record)) => write!(f, "has {record}"),
            (Test::Compare(_, Operand::Constant(count)), Some(record)) => write!(f, "has {record}, {count} times"),
            (Test::Compare(operator, Operand::Constant(value)), None) => write!(f, "{} {value}", operator.symbol()),
            (Test::Compare(operator, Operand::Measured(other)), _) => write!(f, "{} {other}", operator.symbol()),
            (Test::Changes, _) => f.write_str("changes"),
            (Test::GrowsBy(growth), _) => write!(f, "grows by {growth}"),
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.terms.iter().map(ToString::to_string)).join(" and "))
    }
}
