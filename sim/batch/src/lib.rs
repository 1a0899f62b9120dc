//! The work of the commands that execute many runs, each in a process of the [`driver`]: the [`selection`] of scenarios, the test
//! of [`advice`], the run with [`lagging_followers`], the search's [`score`], [`minimize`], [`pins`], the [`selftest`],
//! and the run directories in [`folder`]. Nothing here prints: a caller passes a function that shows the progress.

pub mod advice;
pub mod downloaded;
pub mod driver;
pub mod folder;
pub mod interruption;
pub mod lagging_followers;
pub mod minimize;
pub mod pins;
pub mod repin;
pub mod runner;
pub mod saving;
pub mod score;
pub mod selection;
pub mod selftest;

use crate::driver::{JobPlan, JobResult};
use history::outcomes::{OutcomeName, Outcomes};
use std::{fmt, io};

/// Why a batch could not be carried out, in one line. It is no [`std::error::Error`], so that `?` cannot convert it and
/// lose the distinction, on which the exit code depends.
#[derive(Debug)]
pub enum BatchError {
    /// An argument or a file is invalid.
    Usage(String),
    /// Anything else, such as a process that cannot be started.
    Failed(String),
}

impl<E: std::error::Error> From<E> for BatchError {
    fn from(error: E) -> Self {
        Self::Failed(error.to_string())
    }
}

impl fmt::Display for BatchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Usage(message) | Self::Failed(message)) = self;
        f.write_str(message)
    }
}

/// Executes a plan as [`driver::execute`] does, and shows its progress.
pub type PlanExecutor<'a> = &'a dyn Fn(JobPlan) -> io::Result<Vec<JobResult>>;

/// Returns the worst value of each outcome: the fewest acknowledged records, and the highest value of the others.
pub fn worst(all: impl Iterator<Item = Outcomes> + Clone) -> Outcomes {
    let mut worst = Outcomes::default();
    for name in OutcomeName::ALL {
        let values = all.clone().filter_map(|outcomes| outcomes.get(name));
        worst.set(name, if name == OutcomeName::Acknowledged { values.min() } else { values.max() });
    }
    worst
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worst_takes_fewest_acknowledged_and_most_lost() {
        let both = |count| Outcomes { acknowledged: Some(count), lost: Some(count), ..Outcomes::default() };
        let worst = worst([both(3), Outcomes::default(), both(5)].into_iter());
        assert_eq!((worst.acknowledged, worst.lost), (Some(3), Some(5)));
    }
}
