//! Pure. Generates outages in which all brokers stop and the first one to return has lost data. The other brokers may
//! hold the only copies, and must not be forced to truncate to its log.

use super::{KeyedRng, fault, operation};
use scenario::{Budget, Generated, Scenario, WorkloadKind};

/// The latest start time of such an outage, in milliseconds. An outage lasts at most 15 s.
pub(super) const START_MS_MAX: u64 = 25_000;

/// Adds one of these outages to some scenarios.
pub(super) fn add(draws: &KeyedRng, scenario: &mut Scenario) {
    // A replica that is moved away while its directory is offline, and then moved back, would exist in two directories.
    let reassigns = scenario.workloads.iter().any(|workload| workload.kind == WorkloadKind::Reassign);
    match draws.draw("returns", 0) % 100 {
        0..4 => {
            scenario.generated = Some(Generated { budget: Budget::Beyond });
            last_restarts_first(draws, scenario, "stop-and-replace-disk");
        }
        4..8 if !reassigns => {
            scenario.cluster.log_directories = 2;
            last_restarts_first(draws, scenario, "stop-and-remove-directory");
        }
        8..11 if !reassigns => elect_with_offline_directory(draws, scenario),
        11..15 => {
            scenario.generated = Some(Generated { budget: Budget::Beyond });
            last_restarts_first(draws, scenario, "restore-disk");
        }
        15..19 if !reassigns => elect_lagging_broker(draws, scenario),
        _ => {}
    }
}

/// Gives the cluster dedicated controllers and at least three brokers. Returns the first three broker ids in a random
/// order.
fn three_brokers(draws: &KeyedRng, scenario: &mut Scenario) -> [i32; 3] {
    scenario.cluster.combined = false;
    scenario.cluster.brokers = scenario.cluster.brokers.max(3);
    let first = draws.draw("first-of-three", 0) as i32 & 1;
    let rotation = draws.between("turn-of-three", 0, 0, 2) as i32;
    let ids = [0, 1 + first, 2 - first].map(|id| (id + rotation) % 3 + 1);
    assert_eq!(ids.iter().sum::<i32>(), 6);
    ids
}

/// Stops every broker, gracefully or not. The broker that stopped last restarts first, with the data loss that the
/// fault `loss` causes.
fn last_restarts_first(draws: &KeyedRng, scenario: &mut Scenario, loss: &str) {
    let [last, others @ ..] = three_brokers(draws, scenario);
    let others = others.into_iter().chain(4..=scenario.cluster.brokers);
    let begins = draws.between("last-first-at", 0, 5_000, START_MS_MAX);
    let how = if draws.chance("last-first-cleanly", 0, 70) { "restart" } else { "kill" };
    let mut at = begins;
    for id in others {
        let back_at = begins + draws.between("last-first-back", id as u64, 9_000, 13_000);
        scenario.timeline.push(fault(how, id, at, back_at - at));
        at += draws.log_between("last-first-pause", id as u64, 50, 1_500);
    }
    let is_backup = loss == "restore-disk";
    let from = if is_backup { begins - 2_000 } else { at };
    let until = at + draws.log_between("last-first-lasts", 0, 200, 3_000);
    scenario.timeline.push(fault(loss, last, from, until - from));
}

/// Elects a lagging broker uncleanly while all other brokers are down. They then return with longer logs.
fn elect_lagging_broker(draws: &KeyedRng, scenario: &mut Scenario) {
    scenario.generated = Some(Generated { budget: Budget::Beyond });
    let [behind, others @ ..] = three_brokers(draws, scenario);
    let begins = draws.between("behind-at", 0, 5_000, START_MS_MAX);
    scenario.timeline.push(fault("data-cut", behind, begins, 6_000));
    for id in others.into_iter().chain(4..=scenario.cluster.brokers) {
        let at = begins + draws.between("behind-alone", id as u64, 4_500, 5_000);
        scenario.timeline.push(fault("kill", id, at, 6_500));
    }
    let topic = &scenario.topics[0];
    let elections = (0..topic.partitions).map(|partition| format!("elect {}-{partition} uncleanly", topic.name));
    scenario.timeline.extend(elections.map(|what| operation(what, begins + 9_500)));
}

/// Requests an unclean election for a leaderless partition in which one of the two candidates has an offline log
/// directory.
fn elect_with_offline_directory(draws: &KeyedRng, scenario: &mut Scenario) {
    scenario.generated = Some(Generated { budget: Budget::Beyond });
    scenario.cluster.log_directories = 2;
    let [dead, healthy, leader] = three_brokers(draws, scenario);
    let begins = draws.between("dead-at", 0, 5_000, START_MS_MAX);
    scenario.timeline.extend([
        fault("directory-offline", dead, begins, 12_000),
        fault("kill", healthy, begins + 1_500, 3_000),
        fault("kill", leader, begins + 4_000, 7_000),
    ]);
    let topic = &scenario.topics[0];
    let elections = (0..topic.partitions).map(|partition| format!("elect {}-{partition} uncleanly", topic.name));
    scenario.timeline.extend(elections.map(|what| operation(what, begins + 7_500)));
}
