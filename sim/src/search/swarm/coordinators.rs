//! Pure. Lets the coordinators meet data loss. With `min.insync.replicas=1`, the default, the fault budget withholds
//! every power loss and disk fault from the brokers of `__consumer_offsets`, so most scenarios get the usual production
//! value.

use super::{QUIET_MS, draw_strength, draws::KeyedRng, has_group, with_strength};
use crate::{
    scenario::{Scenario, TimeSpan, TimelineStep},
    world::faults,
};

/// The faults that destroy a part of a broker's data.
const LOSSES: [&str; 4] = ["power-loss", "power-loss", "disk-replaced", "stop-and-replace-disk"];

/// Raises the minimum ISR of the internal topics, and adds faults that destroy the data of a coordinator.
pub fn add(draws: &KeyedRng, scenario: &mut Scenario) {
    let roles = [
        ("group coordinator", has_group(&scenario.workloads)),
        ("transaction coordinator", scenario.has_transactions()),
    ];
    let roles: Vec<&str> = roles.into_iter().filter_map(|(role, exists)| exists.then_some(role)).collect();
    // A restore of the quorum preserves all records only without other losses.
    if roles.is_empty() || scenario.timeline.iter().any(|step| step.fault.as_deref() == Some("restore-quorum")) {
        return;
    }
    let is_inherited = scenario.topics.iter().any(|topic| topic.min_insync_replicas.is_none());
    if scenario.cluster.brokers >= 3 && !is_inherited && draws.chance("internal-min-isr", 0, 85) {
        scenario.cluster.properties.set("min.insync.replicas", 2);
    }
    let end_ms = (scenario.duration.0.as_millis() as u64).max(3 * QUIET_MS) - QUIET_MS;
    for nth in 0..draws.between("coordinator-losses", 0, 0, 2) {
        let pick = |key, count: usize| draws.draw(key, nth) as usize % count;
        let kind = faults::find(LOSSES[pick("coordinator-loss-kind", LOSSES.len())]).expect("the fault kind exists");
        let step = TimelineStep {
            at: Some(TimeSpan::millis(draws.between("coordinator-loss-at", nth, QUIET_MS, end_ms))),
            fault: Some(kind.name.into()),
            node: Some(roles[pick("coordinator-loss-role", roles.len())].into()),
            duration: Some(TimeSpan::millis(draws.log_between(
                "coordinator-loss-lasts",
                nth,
                200,
                kind.max_duration_ms,
            ))),
            ..TimelineStep::default()
        };
        scenario.timeline.push(with_strength(step, draw_strength(draws, "coordinator-loss-strength", nth, kind)));
    }
}
