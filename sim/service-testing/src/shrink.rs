//! Pure. Proposes smaller scenarios for a service that fails, and ones in which its failure may repeat more often.

use crate::search::{Planner, SearchOptions, awaits_exposure};
use scenario::{
    OutputCounts, ProduceWorkload, Scenario, TimeSpan, TimelineStep, Workload, condition::Measure, fault::FaultKind,
};
use sim::external::ServiceProfile;
use std::ops::Range;

/// An input is not shortened below this, because later requests must still exist.
const RECORDS_MIN: u64 = 24;
/// A fixed service waits out the whole hold of a regression test. This one still exceeds `auto.commit.interval.ms`.
const SHORT_HOLD_MS: u64 = 6_000;

/// Returns a scenario as a user would write it: the fault budget withholds no step, and each must happen, except a kill
/// that waits for the mistake itself.
pub fn scripted(scenario: &Scenario) -> Scenario {
    let scripted = |step: &TimelineStep| TimelineStep { optional: awaits_exposure(step), ..step.clone() };
    let timeline = scenario.timeline.iter().map(scripted).collect();
    Scenario { timeline, generated: None, ..scenario.clone() }
}

fn changed(base: &Scenario, change: impl FnOnce(&mut Scenario)) -> Option<Scenario> {
    let mut candidate = base.clone();
    change(&mut candidate);
    (candidate != *base && Scenario::parse(&candidate.to_toml()).is_ok()).then_some(candidate)
}

/// Returns valid scenarios that are smaller, the largest reduction first.
pub fn smaller(base: &Scenario) -> Vec<Scenario> {
    [with_fewer_rounds(base), with_less_in_each_round(base)].concat()
}

/// Returns the scenarios without some rounds before the last: without halves of them, then quarters, and so on.
fn with_fewer_rounds(base: &Scenario) -> Vec<Scenario> {
    let last = base.rounds();
    let mut candidates = Vec::new();
    let mut count = last - 1;
    while count > 0 {
        for first in (1..last).step_by(count as usize) {
            candidates.extend(changed(base, |one| remove_rounds(one, first..last.min(first + count))));
        }
        count /= 2;
    }
    candidates
}

fn remove_rounds(scenario: &mut Scenario, removed: Range<u32>) {
    let count = removed.len() as u32;
    let rounds = scenario.rounds() - count;
    scenario.timeline.retain(|step| !removed.contains(&step.round()));
    for step in &mut scenario.timeline {
        let round = if step.round() >= removed.end { step.round() - count } else { step.round() };
        step.round = (rounds > 1).then_some(round);
    }
    if let Some(service) = scenario.service_mut() {
        service.rounds = (rounds > 1).then_some(rounds);
    }
}

fn with_less_in_each_round(base: &Scenario) -> Vec<Scenario> {
    let steps = 0..base.timeline.len();
    let alone = steps.clone().filter(|_| base.timeline.len() > 2);
    let alone = alone.map(|index| changed(base, |one| one.timeline = vec![base.timeline[index].clone()]));
    let without =
        steps.filter(|_| base.timeline.len() > 1).map(|index| changed(base, |one| drop(one.timeline.remove(index))));
    let simpler = [
        changed(base, |one| {
            if let Some(service) = one.service_mut() {
                service.waits_for_timeouts = false;
            }
        }),
        changed(base, |one| {
            if let Some(service) = one.service_mut() {
                service.clients = 1;
            }
        }),
        changed(base, halve_input),
        changed(base, shorten_holds),
    ];
    simpler
        .iter()
        .take(1)
        .cloned()
        .chain(alone)
        .chain(without)
        .chain(simpler.iter().skip(1).cloned())
        .flatten()
        .filter(|candidate| !leaves_to_race(base, candidate))
        .collect()
}

/// Returns whether a candidate ends a process without the hold that has kept it in the middle of its work. The end may
/// still come first in a few runs in a row, but a test that depends on that can pass without a fix.
fn leaves_to_race(base: &Scenario, candidate: &Scenario) -> bool {
    let ends_process =
        |step: &TimelineStep| matches!(step.fault, Some(FaultKind::ClientKill | FaultKind::ClientRestart));
    let holds = base.timeline.iter().filter(|step| step.fault == Some(FaultKind::HoldRequests));
    let is_same = |one: &TimelineStep, other: &TimelineStep| (one.fault, &one.when) == (other.fault, &other.when);
    let mut removed = holds.filter(|hold| !candidate.timeline.iter().any(|step| is_same(step, hold)));
    removed.any(|hold| candidate.timeline.iter().any(|step| ends_process(step) && step.round() == hold.round()))
}

fn shorten_holds(scenario: &mut Scenario) {
    let short = Some(TimeSpan::millis(SHORT_HOLD_MS));
    for step in scenario.timeline.iter_mut().filter(|step| is_hold_until_exposed(step)) {
        step.delay = step.delay.min(short);
        step.duration = step.duration.min(short);
    }
}

fn is_hold_until_exposed(step: &TimelineStep) -> bool {
    let until = step.until.as_ref().map(|until| until.measure());
    step.fault == Some(FaultKind::HoldRequests) && matches!(until, Some(Measure::Exposed(_)))
}

fn halve_input(scenario: &mut Scenario) {
    let count = scenario.input_count() as u64;
    let mut inputs = scenario.workloads.iter_mut().filter_map(Workload::traffic_mut);
    // The ids of a second input would shift.
    let (Some(input), None) = (inputs.next(), inputs.next()) else { return };
    let half = (count / 2).max(RECORDS_MIN);
    if half >= count {
        return;
    }
    input.records = Some(half);
    let last = crate::input::id(half as u32);
    for counts in scenario.service_mut().into_iter().flat_map(|service| service.expected.iter_mut().flatten()) {
        if let (_, OutputCounts::ById(counts)) = counts {
            counts.retain(|id, _| *id <= last);
        }
    }
}

/// Returns scenarios that leave less to chance: with the input in lockstep, with a hold in place of a race, or with
/// the same kind of fault at another request.
pub fn steadier(base: &Scenario, profile: &ServiceProfile) -> Vec<Scenario> {
    let in_lockstep = changed(base, |one| {
        for workload in &mut one.workloads {
            let Workload::Produce(input) = workload else { continue };
            input.topic_input.lockstep = true;
            input.traffic.rate_per_s = ProduceWorkload::new(&input.topic).traffic.rate_per_s;
        }
    });
    // The planner knows only single rounds.
    if base.rounds() > 1 {
        return Vec::from_iter(in_lockstep);
    }

    let steady = in_lockstep.as_ref().unwrap_or(base);
    let options = SearchOptions::default();
    let planner = Planner { base: steady, profile, options: &options };
    let is_alike = |step: &TimelineStep| {
        is_hold_until_exposed(step)
            || base
                .timeline
                .iter()
                .any(|own| (&own.fault, &own.api, &own.error) == (&step.fault, &step.api, &step.error))
    };
    let mut plans = planner.enumerate(&planner);
    plans.retain(|plan| !plan.may_not_fire && plan.scenario.timeline.iter().any(is_alike));
    plans.sort_by_key(|plan| !plan.scenario.timeline.iter().any(is_hold_until_exposed));
    let others = plans.into_iter().map(|plan| scripted(&plan.scenario)).filter(|other| other.timeline != base.timeline);
    in_lockstep.clone().into_iter().chain(others).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn candidates_keep_only_the_rounds_that_the_failure_needs() {
        let text = r#"
title = "t"
duration = "30s"
topic = [{ name = "out" }]
workload = [{ kind = "service", command = ["x"], input_command = ["y"], output = ["out"], rounds = 5 }]
timeline = [
  { round = 2, at = "1s", fault = "client-restart" },
  { round = 3, at = "1s", fault = "client-pause" },
  { round = 5, at = "1s", fault = "client-kill" },
]
"#;
        let has = |one: &Scenario, fault| one.timeline.iter().any(|step| step.fault == Some(fault));
        let still_fails = |one: &Scenario| has(one, FaultKind::ClientPause) && has(one, FaultKind::ClientKill);
        let steps =
            std::iter::successors(Scenario::parse(text).ok(), |best| smaller(best).into_iter().find(still_fails));
        let best = steps.last().unwrap();
        assert_eq!(best.rounds(), 2);
        assert_eq!(Vec::from_iter(best.timeline.iter().map(TimelineStep::round)), [1, 2]);
    }

    #[test]
    fn hold_stays_with_the_fault_that_it_waits_for() {
        let text = r#"
title = "t"
duration = "30s"
topic = [{ name = "out" }]
workload = [{ kind = "service", command = ["x"], input_command = ["y"], output = ["out"] }]
[[timeline]]
when = "responses(OffsetCommit) >= 1"
fault = "client-kill"
[[timeline]]
when = "requests(Produce) >= 1"
fault = "hold-requests"
api = "Produce"
until = "responses(OffsetCommit) >= 1"
duration = "6s"
delay = "6s"
[[timeline]]
at = "3s"
fault = "client-pause"
"#;
        let still_fails = |one: &Scenario| one.timeline.iter().any(|step| step.fault == Some(FaultKind::ClientKill));
        let base = Scenario::parse(text).unwrap();
        let steps = std::iter::successors(Some(base), |best| smaller(best).into_iter().find(still_fails));
        let faults = Vec::from_iter(steps.last().unwrap().timeline.iter().filter_map(|step| step.fault));
        assert_eq!(faults, [FaultKind::ClientKill, FaultKind::HoldRequests]);
    }

    #[test]
    fn regression_test_has_a_short_hold_and_does_not_require_the_kill_of_an_exposed_service() {
        let text = r#"
title = "t"
duration = "30s"
topic = [{ name = "out" }]
workload = [{ kind = "service", command = ["x"], input_command = ["y"], output = ["out"] }]
timeline = [
  { at = "0s", fault = "hold-requests", api = "Produce", until = "exposed(inputs) >= 1", duration = "45s", delay = "45s" },
  { when = "exposed(inputs) >= 1", fault = "client-kill" },
]
"#;
        let still_fails = |one: &Scenario| one.timeline.len() == 2;
        let steps =
            std::iter::successors(Scenario::parse(text).ok(), |best| smaller(best).into_iter().find(still_fails));
        let [hold, kill] = &scripted(&steps.last().unwrap()).timeline[..] else { panic!("a step is missing") };
        assert_eq!((hold.duration, hold.optional, kill.optional), (Some(TimeSpan::millis(SHORT_HOLD_MS)), false, true));
    }

    #[test]
    fn candidates_shrink_until_one_step_one_instance_and_short_input_remain() {
        let text = r#"
title = "t"
duration = "30s"
topic = [{ name = "in" }, { name = "out" }]
timeline = [{ at = "1s", fault = "aborted-input" }, { at = "2s", fault = "client-kill" }, { at = "3s", fault = "client-pause" }]
[[workload]]
kind = "produce"
topic = "in"
records = 60
[[workload]]
kind = "service"
topic = "in"
clients = 2
command = ["x"]
output = ["out"]
expected = { out = { gr-000024 = 1, gr-000025 = 1 } }
"#;
        let still_fails = |one: &Scenario| one.timeline.iter().any(|step| step.fault == Some(FaultKind::ClientKill));
        let steps =
            std::iter::successors(Scenario::parse(text).ok(), |best| smaller(best).into_iter().find(still_fails));
        let best = steps.last().unwrap();
        let service = best.service().unwrap();
        assert_eq!((best.timeline.len(), service.clients, best.input_count()), (1, 1, 24));
        assert_eq!(service.expected.as_ref().unwrap()["out"], OutputCounts::ById([("gr-000024".into(), 1)].into()));
    }
}
