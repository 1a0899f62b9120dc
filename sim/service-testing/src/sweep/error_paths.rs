//! Pure. Watches the rounds of a search for writes that the service does not make without faults.

use super::results::ServiceSearchReport;
use crate::search::{Plan, Planner};
use sim::external::WriteKind;

/// Adds plans to a search when its faults provoke new kinds of write.
pub struct ErrorPaths<'a> {
    planner: Planner<'a>,
    /// The plans that may provoke a write. Those that follow from them are not among them.
    causes: Vec<Plan>,
    /// The writes of the run without faults, which have their faults already.
    usual: &'a [WriteKind],
    /// How many rounds of the report have been looked at.
    seen: usize,
    /// Each kind of fault that has provoked a write, with that write.
    followed: Vec<(String, WriteKind)>,
}

impl<'a> ErrorPaths<'a> {
    pub fn new(planner: Planner<'a>, causes: Vec<Plan>, usual: &'a [WriteKind]) -> Self {
        Self { planner, causes, usual, seen: 0, followed: Vec::new() }
    }

    /// Returns the plans for the new writes of the latest rounds. The search can no longer pass without their kinds.
    pub fn follow(&mut self, report: &mut ServiceSearchReport) -> Vec<Plan> {
        let mut plans = Vec::new();
        for round in &report.rounds[self.seen..] {
            let Some(cause) = self.causes.iter().find(|plan| plan.name == round.name) else { continue };
            let Some((kind, summary)) = cause.kind.as_ref().zip(round.done.outcome.service.as_ref()) else { continue };
            for write in summary.writes.iter().filter(|write| !self.usual.contains(write)) {
                let path = (kind.clone(), write.clone());
                if !self.followed.contains(&path) {
                    self.followed.push(path);
                    plans.extend(self.planner.error_paths(cause, write));
                }
            }
        }
        self.seen = report.rounds.len();

        plans.retain(|plan| report.require(plan));
        plans
    }
}
