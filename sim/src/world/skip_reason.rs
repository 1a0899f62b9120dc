//! The reasons for which the simulator does not inject a fault, or a part of one.

use std::fmt;

/// Why a fault does not act on its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SkipReason {
    /// The fault budget withholds a generated fault.
    OverBudget,
    /// The state of the cluster rules the fault out. The text is a clause, such as `the node is already down`.
    Impossible(&'static str),
}

impl From<&'static str> for SkipReason {
    fn from(why: &'static str) -> Self {
        Self::Impossible(why)
    }
}

impl fmt::Display for SkipReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OverBudget => f.write_str("it would exceed the fault budget"),
            Self::Impossible(why) => f.write_str(why),
        }
    }
}
