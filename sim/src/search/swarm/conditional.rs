//! Pure. Generates faults that start and end on a cluster state change instead of at a fixed time. For example, the
//! controllers are partitioned at the next ISR change, or a response is delayed until a leader is elected. Random start
//! times alone rarely hit such windows.

use super::{DURATION_MS, KeyedRng, QUIET_MS, draw_strength, with_strength};
use crate::{
    scenario::{TimeSpan, TimelineStep},
    world::faults::{self, hold},
};

/// The maximum number of conditional faults in one run.
const STEPS_MAX: u64 = 4;
/// The conditions that start or end such a fault.
const CONDITIONS: [&str; 3] =
    ["leader_epoch(orders-0) changes", "isr(orders-0) changes", "partition_epoch(orders-0) changes"];
/// The kinds of faults whose effect depends on exact timing.
const KINDS: [&str; 14] = [
    "kill",
    "power-loss",
    "pause",
    "restart",
    "isolate",
    "partition",
    "one-way-cut",
    "heartbeat-cut",
    "control-delay",
    "client-cut",
    "disk-stall",
    "reset",
    "hold-requests",
    "hold-answers",
];

/// Returns the conditional steps for a seed, if it has any.
pub fn steps(draws: &KeyedRng, brokers: i32) -> Vec<TimelineStep> {
    let count = if draws.chance("facts", 0, 35) { draws.between("facts-are", 0, 1, STEPS_MAX) } else { 0 };
    (0..count).map(|nth| step(draws, nth, brokers)).collect()
}

fn step(draws: &KeyedRng, nth: u64, brokers: i32) -> TimelineStep {
    let pick = |what, among: usize| draws.draw(what, nth) as usize % among;
    let kind = faults::find(KINDS[pick("fact-kind", KINDS.len())]).expect("the fault kind exists");
    let any_broker = |what| draws.between(what, nth, 1, brokers as u64).to_string();
    let node = match pick("fact-whom", 6) {
        0 | 1 => "leader of orders-0".to_owned(),
        2 => "active controller".to_owned(),
        _ => any_broker("fact-node"),
    };
    let until = draws.chance("fact-until", nth, 50).then(|| CONDITIONS[pick("fact-ends", CONDITIONS.len())].to_owned());
    let step = TimelineStep {
        at: Some(TimeSpan::millis(draws.between("fact-at", nth, QUIET_MS, DURATION_MS - QUIET_MS))),
        when: Some(CONDITIONS[pick("fact-begins", CONDITIONS.len())].to_owned()),
        after: draws
            .chance("fact-after", nth, 50)
            .then(|| TimeSpan::millis(draws.log_between("fact-by", nth, 1, 2_000))),
        until,
        fault: Some(kind.name.into()),
        node: Some(node),
        other: Some(any_broker("fact-other")),
        duration: Some(TimeSpan::millis(draws.log_between("fact-lasts", nth, 200, kind.max_duration_ms))),
        api: kind.name.starts_with("hold-").then(|| hold::APIS[pick("fact-api", hold::APIS.len())].to_owned()),
        ..TimelineStep::default()
    };
    with_strength(step, draw_strength(draws, "fact-strength", nth, kind))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{scenario::Scenario, search::swarm};

    #[test]
    fn generated_steps_are_valid_and_wait_for_conditions() {
        let drawn: Vec<TimelineStep> = (0..100).flat_map(|seed| steps(&KeyedRng { seed }, 3)).collect();
        assert!(drawn.len() > 40 && drawn.iter().all(|step| step.when.is_some()));
        let scenario = Scenario { timeline: drawn, ..swarm::scenario(1) };
        assert_eq!(Scenario::parse(&scenario.to_toml()), Ok(scenario));
    }
}
