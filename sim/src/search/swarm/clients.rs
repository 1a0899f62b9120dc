//! Pure. Generates client options and client faults: metadata age, fetch and subscription options, and client
//! crashes.
//!
//! Every draw uses separate keys, and the steps are appended after those of the other faults, which are therefore
//! unaffected.

use super::{DURATION_MS, KeyedRng, QUIET_MS};
use crate::{
    scenario::{Scenario, TimeSpan, TimelineStep, Workload, WorkloadKind},
    world::faults::client_kill,
};

/// The maximum number of client crashes in one run.
const KILLS_MAX: u64 = 4;

/// Adds misbehaving clients, client options and client faults to a generated scenario.
pub fn draw(draws: &KeyedRng, scenario: &mut Scenario) {
    scenario.workloads.extend(extra(draws, &scenario.workloads));
    if scenario.workloads.iter().any(|workload| workload.kind == WorkloadKind::Raw) {
        let limit = draws.log_between("queued-bytes", 0, 65_536, 1 << 20);
        scenario.cluster.properties.insert("queued.max.request.bytes".into(), limit.to_string());
    }
    for (nth, workload) in scenario.workloads.iter_mut().enumerate() {
        options(draws, nth as u64, workload);
    }
    scenario.timeline.extend(kills(draws));
}

/// Returns additional workloads: a raw protocol client, and clients that keep running while their topic is deleted and
/// recreated.
fn extra(draws: &KeyedRng, workloads: &[Workload]) -> Vec<Workload> {
    let first = &workloads[0];
    let mut extra = Vec::new();
    if draws.chance("raw", 0, 20) {
        extra.push(Workload { kind: WorkloadKind::Raw, clients: 1, ..first.clone() });
    }
    if let Some(recreate) = workloads.iter().find(|workload| workload.kind == WorkloadKind::Recreate) {
        let template = Workload { topic: recreate.topic.clone(), clients: 1, ..first.clone() };
        if draws.chance("producer-outlives", 0, 50) {
            extra.push(Workload { kind: WorkloadKind::Produce, ..template.clone() });
        }
        if draws.chance("group-outlives", 0, 50) {
            extra.push(Workload { kind: WorkloadKind::Group, clients: 2, ..template });
        }
    }
    extra
}

fn options(draws: &KeyedRng, nth: u64, workload: &mut Workload) {
    if draws.chance("metadata-age", nth, 60) {
        workload.properties.set("metadata.max.age.ms", draws.log_between("metadata-age-ms", nth, 1_000, 10_000));
    }
    let reads = matches!(workload.kind, WorkloadKind::Consume | WorkloadKind::Reread | WorkloadKind::Group);
    if reads && draws.chance("fetch-min-bytes", nth, 25) {
        workload.properties.set("fetch.min.bytes", draws.log_between("fetch-min-bytes-are", nth, 100, 1 << 20));
    }
    if workload.kind == WorkloadKind::Group && draws.chance("pattern", nth, 25) {
        workload.pattern = Some(format!("{}.*", &workload.topic[..workload.topic.len() / 2]));
    }
}

/// Returns the steps that crash clients, with the downtime of each.
fn kills(draws: &KeyedRng) -> Vec<TimelineStep> {
    let count =
        if draws.chance("client-kills", 0, 35) { draws.between("client-kills-are", 0, 1, KILLS_MAX) } else { 0 };
    let (least, most) = client_kill::KIND.strength.expect("the fault has a strength, which selects the client");
    let kill = |nth| TimelineStep {
        pick: Some(draws.between("client-kill-whom", nth, least, most) as i64),
        ..step(draws, "client-kill", nth, client_kill::KIND.name, client_kill::KIND.max_duration_ms)
    };
    (0..count).map(kill).collect()
}

/// Returns a step that injects `fault` at a random time. `key` keeps its draws independent of the others.
fn step(draws: &KeyedRng, key: &str, nth: u64, fault: &str, lasts_ms_max: u64) -> TimelineStep {
    let at = draws.between(&format!("{key}-at"), nth, QUIET_MS, DURATION_MS - QUIET_MS);
    let lasts = draws.log_between(&format!("{key}-lasts"), nth, 200, lasts_ms_max);
    TimelineStep {
        at: Some(TimeSpan::millis(at)),
        fault: Some(fault.into()),
        duration: Some(TimeSpan::millis(lasts)),
        ..TimelineStep::default()
    }
}
