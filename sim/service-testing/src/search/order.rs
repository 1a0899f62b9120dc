//! Pure. Orders the plans of a search by how often they find a loss for what they cost.
//!
//! Most losses come from three mistakes: a commit or a response before the write, a failed write that goes unchecked, and
//! two writes that are not atomic. A kill shows the first and the third, but costs a start of the service. So kills come
//! first for a service that starts at once, and errors for one that starts slowly. Either way, one fault of each family
//! comes before a second of any, so that a search which is cut short has not spent its time on one mistake.

use super::{Plan, Planner, Stage, awaits_exposure, is_outage};
use crate::{
    journal::Journal,
    oracle::{SETTLES_WITHIN, could_break_promise_later},
};
use collections::SortedSet;
use protocol::api;
use scenario::{TimelineStep, fault::FaultKind};
use sim::external::CallEffect;
use std::time::Duration;

/// A start that takes this long costs as much as a round.
const START_COST_UNIT: Duration = Duration::from_secs(5);
/// The same for a fault that lasts this long. Waiting needs no CPU.
const WAIT_COST_UNIT: Duration = Duration::from_secs(30);
/// What a round takes beyond its input and its faults: the verdict, and the probe.
const ROUND_OVERHEAD: Duration = Duration::from_secs(1);

/// The faults that expose the same kind of mistake.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Family {
    Exposure,
    Outage,
    Cluster,
    Rebalance,
    /// Any other, by the name of its fault.
    Single(Option<&'static str>),
}

/// Returns the family of a plan, and whether it strikes at a call and not at Kafka.
fn family_of(plan: &Plan) -> (Family, bool) {
    let steps = &plan.scenario.timeline;
    let family = match plan.stage {
        Stage::Cluster => Family::Cluster,
        Stage::Rebalances => Family::Rebalance,
        _ if steps.iter().any(awaits_exposure) => Family::Exposure,
        _ if is_outage(&steps[0]) => Family::Outage,
        _ => Family::Single(steps[0].fault.map(FaultKind::name)),
    };
    (family, plan.stage == Stage::Calls)
}

fn longest_fault(plan: &Plan) -> Duration {
    plan.scenario.timeline.iter().filter_map(|step| step.duration).max().unwrap_or_default().0
}

/// Returns whether a plan kills the service only to meet a request of its start.
fn is_of_start(plan: &Plan) -> bool {
    plan.stage == Stage::Requests && plan.has(FaultKind::ClientKill)
}

impl Planner<'_> {
    /// Sorts plans with one fault, and estimates their times.
    pub(super) fn in_order(&self, mut plans: Vec<Plan>) -> Vec<Plan> {
        for plan in &mut plans {
            plan.time = self.time_of(plan);
        }
        let value = |plan: &Plan| self.likelihood(plan) / self.cost(plan);
        plans.sort_by(|one, other| is_of_start(one).cmp(&is_of_start(other)).then(value(other).total_cmp(&value(one))));

        let mut families = SortedSet::new();
        let is_first_of_family =
            |plan: &Plan| plan.kind.is_some() && !is_of_start(plan) && families.insert(family_of(plan));
        let (first, others): (Vec<Plan>, Vec<Plan>) = plans.into_iter().partition(is_first_of_family);
        [first, others].concat()
    }

    fn restart_time(&self, plan: &Plan) -> Duration {
        let restarts = plan.has(FaultKind::ClientKill) || plan.has(FaultKind::ClientRestart);
        if restarts { Duration::from_millis(self.profile.start_ms) } else { Duration::ZERO }
    }

    fn time_of(&self, plan: &Plan) -> Duration {
        let work = Duration::from_millis(self.profile.work_ms);
        let quiet = match self.base.expect.settles_within {
            Some(stated) => stated.0,
            None if could_break_promise_later(self.base, &Journal::default()) => SETTLES_WITHIN,
            None => Duration::ZERO,
        };
        work + longest_fault(plan) + self.restart_time(plan) + quiet + ROUND_OVERHEAD
    }

    /// Returns 1 for a brief fault that the process survives.
    fn cost(&self, plan: &Plan) -> f64 {
        let of_start = self.restart_time(plan).div_duration_f64(START_COST_UNIT);
        // A hold ends as soon as it has exposed the service.
        let is_waited_out = plan.scenario.timeline[0].until.is_none();
        1.0 + of_start + if is_waited_out { longest_fault(plan).div_duration_f64(WAIT_COST_UNIT) } else { 0.0 }
    }

    /// Returns roughly how much more often a plan finds a loss than a fault that client libraries handle by themselves.
    fn likelihood(&self, plan: &Plan) -> f64 {
        let step = &plan.scenario.timeline[0];
        let effect = self.effect_of_trigger(step);
        let is_of_write = step.api_key() == Some(api::PRODUCE) || effect.is_some_and(|it| it != CallEffect::Reads);
        let is_retried_by_library = step.call_api().is_none() && step.error_code().is_some_and(|it| it.is_retriable());
        match step.fault {
            _ if is_of_start(plan) => 1.0,
            _ if plan.stage == Stage::Rebalances => 4.0,
            _ if plan.scenario.timeline.iter().any(awaits_exposure) => 12.0,
            Some(FaultKind::AbortedInput) => 8.0,
            Some(FaultKind::RejectRequest) if is_of_write && is_retried_by_library => 2.0,
            Some(FaultKind::RejectRequest) if is_of_write && step.duration.is_none() => 8.0,
            Some(FaultKind::RejectRequest | FaultKind::LoseResponse) if is_of_write => 4.0,
            Some(FaultKind::ClientKill | FaultKind::ClientRestart) if effect.is_none_or(CallEffect::may_last) => 4.0,
            Some(FaultKind::Isolate | FaultKind::LateRequests) => 2.0,
            _ => 1.0,
        }
    }

    /// Returns the effect of the call that a step waits for, if it waits for one.
    fn effect_of_trigger(&self, step: &TimelineStep) -> Option<CallEffect> {
        let awaited = step.when.as_ref()?.measure().calls()?;
        self.profile.calls.iter().find(|call| call.api == awaited.api).map(|call| call.effect)
    }
}
