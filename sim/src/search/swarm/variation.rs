//! Pure. Generates variations of built-in scenarios: faults move earlier or later, change their duration or node, or
//! are dropped, and some random faults are added.
//!
//! A built-in scenario records a specific sequence of events that once proved dangerous. Random generation rarely
//! repeats such a sequence, and the next bug is often close to the one that was fixed. The built-in scenarios therefore
//! serve as a fuzzer's corpus.

use super::{KeyedRng, actions, configs, draw_strength, millis, timeline, with_strength};
use crate::{
    built_in,
    scenario::{Budget, Expect, Generated, NodeSelector, Scenario, TimeSpan, TimelineStep, Workload},
};
use scenario::fault::FaultKind;
use std::time::Duration;

/// The folders that are not in the corpus: scenarios that were generated from a failing seed, and those with the
/// timeouts of a production cluster.
const EXCLUDED: [&str; 4] = ["regressions/", "outcomes/", "incidents/", "guards/"];
/// The maximum number of random steps that are added to a variation.
const ADDED_MAX: u64 = 3;
/// The most records or requests of one workload, unless half of its original rate gives more.
const RECORDS_MAX: u64 = 1_000;

/// Returns the name and the text of the scenario that the seed varies.
fn original(draws: &KeyedRng) -> (&'static str, &'static str) {
    let corpus =
        built_in::scenarios().iter().filter(|(name, _)| !EXCLUDED.iter().any(|folder| name.starts_with(folder)));
    // The scenario with the highest score gets the seed, so adding a scenario changes only the seeds that it wins.
    let most = corpus.max_by_key(|(name, _)| draws.draw(name, 0));
    *most.expect("the corpus is not empty")
}

/// Returns the variation that the seed selects.
pub fn scenario(draws: &KeyedRng) -> Scenario {
    let (name, text) = original(draws);
    let base = Scenario::parse(text).expect("built-in scenarios are valid");
    let steps = base.timeline.iter().enumerate();
    // In another order, the versions of an application could meet although they cannot work together.
    let mut timeline: Vec<TimelineStep> = steps
        .filter_map(
            |(nth, step)| {
                if step.changes_members() { Some(step.clone()) } else { vary(draws, nth as u64, step, &base) }
            },
        )
        .collect();
    // The random faults must not meet a lost node, so nodes are lost at the end instead.
    let loses_node = |step: &TimelineStep| step.fault == Some(FaultKind::NodeLoss);
    timeline.retain(|step| !loses_node(step));
    let budget = match base.timeline.iter().any(loses_node) {
        true => Budget::Edge,
        false if name.starts_with("beyond/") => Budget::Beyond,
        false => Budget::Within,
    };
    let mut workloads = base.workloads;
    for (nth, workload) in workloads.iter_mut().enumerate() {
        let affordable = RECORDS_MAX * 1_000 / (workload.clients() as u64 * millis(base.duration));
        let rate_per_s = match workload {
            Workload::Produce(producers) => &mut producers.traffic.rate_per_s,
            Workload::Transact(producers) => &mut producers.traffic.rate_per_s,
            Workload::Internal(internal) => &mut internal.rate_per_s,
            _ => continue,
        };
        let rate = u64::from(*rate_per_s);
        let least = rate.div_ceil(2);
        *rate_per_s = draws.log_between("varied-rate", nth as u64, least, affordable.clamp(least, rate * 2)) as u32;
    }
    let mut varied = Scenario {
        title: format!("swarm variation of {name} with seed {}", draws.seed),
        seeds: vec![draws.seed],
        pins: Vec::new(),
        marks: Vec::new(),
        generated: Some(Generated { budget, pinned: false }),
        timeline,
        workloads,
        // The original's expectations need not hold for a variation. All invariants still apply.
        expect: Expect::default(),
        assertions: Vec::new(),
        compare_outages: false,
        ..base
    };
    configs::add(draws, &mut varied);
    let count = draws.between("added", 0, 0, ADDED_MAX);
    let end_ms = millis(varied.duration);
    timeline::extend(draws, &actions::choose(draws, &varied), count, end_ms, &mut varied);
    varied
}

/// Returns a randomly modified copy of `step`, or `None` to drop the step.
fn vary(draws: &KeyedRng, nth: u64, step: &TimelineStep, base: &Scenario) -> Option<TimelineStep> {
    if draws.chance("forgotten", nth, 8) {
        return None;
    }
    let mut varied = step.clone();
    // The maximum shift is fixed per seed: some seeds move all steps slightly, others by seconds.
    let shift_ms = draws.log_between("shift-most", 0, 20, 3_000);
    let later = Duration::from_millis(draws.between("shift", nth, 0, 2 * shift_ms));
    let shifted = |at: TimeSpan| TimeSpan((at.0 + later).saturating_sub(Duration::from_millis(shift_ms)));
    varied.at = step.at.map(shifted);
    varied.after = step.after.map(shifted);
    if let Some(lasts) = step.duration.filter(|_| draws.chance("other-length", nth, 50)) {
        let millis = lasts.0.as_millis() as u64;
        varied.duration = Some(TimeSpan::millis(draws.log_between("length", nth, (millis / 2).max(1), millis * 2)));
    }
    if step.fault.is_some() && draws.chance("other-node", nth, 8) {
        let broker = draws.between("other-node-is", nth, 1, base.cluster.brokers as u64);
        varied.node = Some(NodeSelector::id(broker as i32));
    }
    let kind = step.fault.filter(|_| draws.chance("other-strength", nth, 30));
    if let Some(strength) = kind.and_then(|kind| draw_strength(draws, "strength-is", nth, kind)) {
        varied = with_strength(varied, Some(strength));
    }
    Some(varied)
}

#[cfg(test)]
mod tests {
    use super::*;
    use collections::{SortedMap, SortedSet};

    #[test]
    fn variations_cover_exactly_all_handwritten_scenarios() {
        let seeds: SortedMap<&str, u64> = (0..3_000).map(|seed| (original(&KeyedRng { seed }).0, seed)).collect();
        let varied: Vec<String> = seeds.values().map(|&seed| scenario(&KeyedRng { seed }).title).collect();
        for (name, _) in built_in::scenarios() {
            let is_varied = varied.iter().any(|title| title.contains(&format!(" {name} ")));
            assert_eq!(is_varied, !EXCLUDED.iter().any(|folder| name.starts_with(folder)), "{name}");
        }
    }

    #[test]
    fn variations_round_trip_through_toml_and_have_distinct_timelines() {
        let mut files = SortedSet::new();
        for seed in 0..200 {
            let varied = scenario(&KeyedRng { seed });
            assert_eq!(Scenario::parse(&varied.to_toml()).expect("a generated variation parses"), varied);
            files.insert(format!("{:?}", varied.timeline));
        }
        // Variations of a scenario with a single step may have identical, empty timelines.
        assert!(files.len() > 190, "{} of 200", files.len());
    }
}
