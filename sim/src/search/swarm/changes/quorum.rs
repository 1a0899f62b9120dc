//! Pure. Generates changes to the metadata quorum: lost disks, voter changes, restores from backup, and rolling
//! upgrades.

use super::{KeyedRng, METADATA_FAULTS, fault, operation, outages::START_MS_MAX, steps};
use metadata::image::METADATA_VERSION_RANGE;
use scenario::{Budget, FIRST_CONTROLLER, Generated, Scenario, TimeSpan, TimelineStep, VERSION_LIMIT, WorkloadKind};

const VOTERS_CHANGED: &str = "voters-changed";
const REMOVE_VOTER: &str = "remove-voter";
const RESTORE_QUORUM: &str = "restore-quorum";
const UPGRADE: &str = "upgrade";
/// The faults that may be combined with a restore: they change leaders and ISRs, but destroy no data.
const RESTORE_SAFE_FAULTS: [&str; 8] =
    ["kill", "restart", "pause", "isolate", "partition", "data-cut", "heartbeat-cut", "reset"];
/// The period after a restore in which no fault starts, in milliseconds.
const RESTORE_QUIET_MS: u64 = 10_000;

/// Returns whether this module generates the given kind of fault.
pub(super) fn draws(kind: &str) -> bool {
    METADATA_FAULTS.contains(&kind) || [VOTERS_CHANGED, REMOVE_VOTER, RESTORE_QUORUM, UPGRADE].contains(&kind)
}

/// Adds a quorum change to some of the scenarios that do not have one yet.
pub(super) fn add(draws: &KeyedRng, scenario: &mut Scenario) {
    let at = draws.between("quorum-at", 0, 4_000, START_MS_MAX);
    let has_one = scenario.timeline.iter().filter_map(|step| step.fault.as_deref()).any(self::draws);
    match draws.draw("quorum", 0) % 100 {
        _ if has_one => {}
        0..6 => steps(draws, scenario, "metadata-disks", &METADATA_FAULTS),
        6..8 => lagging_and_empty_voters(draws, scenario, at),
        8..12 => changed_voters(draws, scenario, at),
        12..16 => rolling_upgrade(draws, scenario),
        // A restore undoes changes to ACLs.
        16..19 if scenario.cluster.secured => {}
        16..19 => {
            let (id, lasts) = (any_broker(draws, scenario), draws.between("backup-age", 0, 3_000, 12_000));
            let away_at = draws.between("backup-away-at", 0, 200, lasts - 1_000);
            scenario.timeline.push(fault(RESTORE_QUORUM, 1, at, lasts));
            scenario.timeline.push(fault("restart", id, at + away_at, lasts));
        }
        19..21 => {
            // Unregistering a broker that is down removes it from the ELR, as a lost disk does.
            scenario.generated = Some(Generated { budget: Budget::Beyond });
            scenario.timeline.push(operation(format!("unregister {}", any_broker(draws, scenario)), at));
        }
        21..31 => removed_voters(draws, scenario, at),
        _ => {}
    }
    let has = |kind| scenario.timeline.iter().any(|step| step.fault.as_deref() == Some(kind));
    let percent = if has(REMOVE_VOTER) { 70 } else { 30 };
    scenario.cluster.dynamic_quorum = !has(VOTERS_CHANGED) && draws.chance("dynamic-quorum", 0, percent);
    restrict_for_restore(scenario);
}

/// Removes voters of a dynamic quorum and adds them back, some at the same time, and may then replace a disk.
fn removed_voters(draws: &KeyedRng, scenario: &mut Scenario, at: u64) {
    if scenario.cluster.controllers == 1 {
        (scenario.cluster.combined, scenario.cluster.controllers) = (false, 3);
    }
    let voters = controllers(scenario);
    let voter = |nth| voters[draws.draw("removed-voter", nth) as usize % voters.len()];
    for nth in 0..draws.between("removed-voters", 0, 1, 4) {
        let delay = draws.between("removed-voter-at", nth, 0, 6_000);
        let lasts = draws.between("removed-voter-for", nth, 300, 8_000);
        scenario.timeline.push(fault(REMOVE_VOTER, voter(nth), (at + delay).min(START_MS_MAX), lasts));
    }
    if draws.chance("removed-voter-disk", 0, 50) {
        let at = draws.between("removed-voter-disk-at", 0, 3_000, START_MS_MAX);
        scenario.timeline.push(fault("replace-metadata-disk", voter(9), at, 1_000));
    }
}

fn any_broker(draws: &KeyedRng, scenario: &Scenario) -> i32 {
    draws.between("quorum-broker", 0, 1, scenario.cluster.brokers as u64) as i32
}

fn controllers(scenario: &Scenario) -> Vec<i32> {
    let first = if scenario.cluster.combined { 1 } else { FIRST_CONTROLLER };
    (first..first + scenario.cluster.controllers).collect()
}

/// Makes one voter lag, gives another an empty disk, and kills the only voter with all metadata. The first two must not
/// form a quorum.
fn lagging_and_empty_voters(draws: &KeyedRng, scenario: &mut Scenario, at: u64) {
    (scenario.cluster.combined, scenario.cluster.controllers) = (false, 3);
    let [lagging, empty, complete] =
        [0, 1, 2].map(|nth| FIRST_CONTROLLER + ((draws.draw("lagging", 0) % 3 + nth) % 3) as i32);
    scenario.timeline.extend([
        fault("kill", lagging, at, 5_000),
        fault("restart", any_broker(draws, scenario), at + 1_500, 1_000),
        fault("replace-metadata-disk", empty, at + 4_000, 1_000),
        fault("kill", complete, at + 4_000, 6_000),
    ]);
}

/// Removes a voter from the quorum, and later either adds it back or removes another one.
fn changed_voters(draws: &KeyedRng, scenario: &mut Scenario, at: u64) {
    let voters = controllers(scenario);
    let [first, other] = [0, 1].map(|nth| voters[draws.draw("changed-voter", nth) as usize % voters.len()]);
    let second = if draws.chance("voters-back", 0, 60) { first } else { other };
    scenario
        .timeline
        .extend([fault(VOTERS_CHANGED, first, at, 2_000), fault(VOTERS_CHANGED, second, at + 10_000, 2_000)]);
}

/// Starts the cluster at the oldest metadata version and upgrades its nodes in a random order. An operator tries to
/// finalize the newest version once during the upgrade and once after it.
fn rolling_upgrade(draws: &KeyedRng, scenario: &mut Scenario) {
    scenario.cluster.properties.insert(VERSION_LIMIT.into(), METADATA_VERSION_RANGE.min.to_string());
    let dedicated = controllers(scenario).into_iter().filter(|id| *id >= FIRST_CONTROLLER);
    for id in (1..=scenario.cluster.brokers).chain(dedicated) {
        scenario.timeline.push(fault(UPGRADE, id, draws.between("upgrade-at", id as u64, 2_000, START_MS_MAX), 500));
    }
    for at in [draws.between("finalize-at", 0, 10_000, START_MS_MAX), START_MS_MAX + 5_000] {
        scenario.timeline.push(operation(format!("finalize {}", METADATA_VERSION_RANGE.max), at));
    }
}

/// Restricts a scenario with a restore to what the procedure guarantees. A restore undoes admin operations since the
/// backup, and preserves all records only if the brokers are reachable afterwards (docs/upgrading.md). The scenario
/// therefore gets no admin operations, and its faults end by the time of the restore.
fn restrict_for_restore(scenario: &mut Scenario) {
    let is_restore = |step: &TimelineStep| step.fault.as_deref() == Some(RESTORE_QUORUM);
    let millis = |span: Option<TimeSpan>| span.map_or(0, |span| span.0.as_millis() as u64);
    let Some(restore) = scenario.timeline.iter().find(|step| is_restore(step)) else { return };
    let (backup_at, restore_at) = (millis(restore.at), millis(restore.at) + millis(restore.duration));
    scenario.timeline.retain_mut(|step| {
        let at = millis(step.at);
        let is_between = (backup_at..restore_at).contains(&at);
        if is_between {
            step.duration = Some(TimeSpan::millis(millis(step.duration).clamp(1, restore_at - at)));
        }
        let is_timed =
            step.when.is_none() && step.every.is_none() && (is_between || at > restore_at + RESTORE_QUIET_MS);
        is_restore(step) || (is_timed && step.fault.as_deref().is_some_and(|kind| RESTORE_SAFE_FAULTS.contains(&kind)))
    });
    let kept = [WorkloadKind::Produce, WorkloadKind::Consume, WorkloadKind::Reread, WorkloadKind::Group];
    scenario.workloads.retain(|workload| kept.contains(&workload.kind));
    scenario.topics[0].properties.remove("unclean.leader.election.enable");
    scenario.generated = Some(Generated { budget: Budget::Within });
}
