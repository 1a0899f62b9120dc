//! Pure. Generates admin operations that meet a partition in the middle of a reassignment, while a random subset of its
//! old and new replicas is down. Operations and faults that are drawn independently almost never get there.

use super::{DURATION_MS, KeyedRng};
use client::PartitionName;
use protocol::ids::{BrokerId, PartitionIndex};
use scenario::{AdminOperation, Scenario, TimeSpan, TimelineStep, WorkloadKind};

/// The number of brokers that such a scenario needs: three old replicas and two new ones.
pub const BROKERS: i32 = 5;
/// The number of outages in a run, and the time for each, in milliseconds.
const ROUNDS: u64 = 2;
const ROUND_MS: u64 = 20_000;
/// The most partitions that take part.
const PARTITIONS_MAX: i32 = 3;

/// Returns whether the seed has such outages, provided that it reassigns partitions at all.
pub fn is_drawn(draws: &KeyedRng) -> bool {
    draws.chance("stalled-reassignment", 0, 50)
}

/// Adds the outages if the seed selects them.
pub fn add(draws: &KeyedRng, scenario: &mut Scenario) {
    let reassigns = scenario.workloads.iter().any(|workload| workload.kind == WorkloadKind::Reassign);
    let fits = scenario.cluster.brokers == BROKERS && scenario.duration == TimeSpan::millis(DURATION_MS);
    if reassigns && fits && is_drawn(draws) {
        (0..ROUNDS).for_each(|round| add_round(draws, round, scenario));
    }
}

/// Puts the partitions on known brokers, moves them towards a broker that is down, stops others, and then operates.
fn add_round(draws: &KeyedRng, round: u64, scenario: &mut Scenario) {
    let key = |part: &str| format!("stalled-{round}-{part}");
    let topic = scenario.topics[0].clone();
    let count = topic.replicas.map_or(3, |count| count.clamp(2, 3) as usize);
    let mut brokers: Vec<BrokerId> = (1..=BROKERS).map(BrokerId).collect();
    brokers.sort_by_key(|id| draws.draw(&key("order"), id.0 as u64));
    let new_count = if draws.chance(&key("shrinks"), 0, 70) { 2 } else { count };
    let (old, new) = (&brokers[..count], &brokers[brokers.len() - new_count..]);
    let begins = round * ROUND_MS + draws.between(&key("at"), 0, 1_000, 5_000);
    let step = |after: u64| TimelineStep { at: Some(TimeSpan::millis(begins + after)), ..TimelineStep::default() };
    for (nth, id) in (0..).zip(&brokers) {
        let (percent, after) = match Some(id) == new.last() {
            true => (100, 2_000),
            false => (if old.contains(id) { 90 } else { 10 }, draws.between(&key("stops-at"), nth, 3_800, 4_400)),
        };
        let kind = if draws.chance(&key("cleanly"), nth, 70) { "restart" } else { "kill" };
        let duration = Some(TimeSpan::millis(draws.between(&key("back-at"), nth, 10_000, 13_000) - after));
        let stop = TimelineStep { fault: Some(kind.into()), node: Some(id.to_string()), duration, ..step(after) };
        scenario.timeline.extend(draws.chance(&key("stops"), nth, percent).then_some(stop));
    }
    for index in 0..topic.partitions.min(PARTITIONS_MAX) {
        let (name, nth) = (PartitionName::new(&topic.name, PartitionIndex(index)), index as u64);
        let to = |brokers: &[BrokerId]| AdminOperation::Reassign(name.clone(), brokers.to_vec());
        // The first follows the clean stops, and the second the fencing of the killed brokers.
        let [first, second] = [(2 * nth, 5_000), (2 * nth + 1, 8_000)].map(|(nth, earliest)| {
            let what = match draws.draw(&key("operation"), nth) % 6 {
                0 => AdminOperation::Elect(name.clone()),
                1 => to(&brokers[draws.between(&key("target"), nth, 0, 2) as usize..][..count]),
                _ => AdminOperation::Cancel(name.clone()),
            };
            (earliest + draws.between(&key("acts-at"), nth, 0, 1_500), what)
        });
        let operations = [(0, to(old)), (3_000, to(new)), first, second];
        let steps = operations.map(|(after, what)| TimelineStep { operation: Some(what.to_string()), ..step(after) });
        scenario.timeline.extend(steps);
    }
}
