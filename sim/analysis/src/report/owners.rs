//! Pure. The data from which `owners.js` draws who owned which partition of a group when.

use history::outcomes::{CompletedRebalance, OwnerPeriod, OwnerPeriods};
use serde_json::{Value, json};
use sim::{recording::rebalances::RecordedRebalance, run::RunOutcome, time::SimTime};

/// Returns an element for each group whose members have reported assignments.
pub(super) fn groups(outcome: &RunOutcome, setup_micros: i64) -> Vec<Value> {
    let clock = |nanos: u64| (nanos / 1_000) as i64 - setup_micros;
    // Periods are arrays, to keep the file small.
    let period = |OwnerPeriod { from, to, state, owner }: &OwnerPeriod| {
        let client = owner.as_ref().map(|owner| &*owner.client);
        let identity = owner.as_ref().map(|owner| &*owner.identity);
        json!([clock(*from), clock(*to), state, client, identity])
    };
    let rebalance = |(RecordedRebalance { from, to, reasons, waited_until, .. }, completed): (
        &RecordedRebalance,
        usize,
    )| {
        let to = to.map(SimTime::as_nanos).map(clock);
        json!({ "from": clock(from.as_nanos()), "to": to, "reasons": reasons, "waited_until": waited_until, "completed": completed })
    };
    let group = |(name, partitions): (&String, &OwnerPeriods)| {
        let rows = partitions.iter().map(|(tp, periods)| {
            json!({ "name": tp.to_string(), "topic": &*tp.topic, "periods": Vec::from_iter(periods.iter().map(period)) })
        });
        let recorded = outcome.rebalances.0.get(name).map_or(&[][..], Vec::as_slice);
        let completed = outcome.record_times.rebalances.get(name).map_or(&[][..], Vec::as_slice);
        let rebalances = recorded.iter().zip(completions(recorded, completed)).map(rebalance);
        json!({ "name": name, "partitions": Vec::from_iter(rows), "rebalances": Vec::from_iter(rebalances) })
    };
    outcome.record_times.owners.iter().map(group).collect()
}

/// Returns how many of the rebalances that members have `completed` fall to each that a coordinator has `recorded`. One
/// that starts again can complete several times, and one that leaves the group empty never does.
fn completions(recorded: &[RecordedRebalance], completed: &[CompletedRebalance]) -> Vec<usize> {
    let mut counts = vec![0; recorded.len()];
    for CompletedRebalance { at, generation } in completed {
        // The next rebalance can start while an assignment is on its way.
        let is_cause = |one: &RecordedRebalance| one.from.as_nanos() <= *at && one.epoch <= *generation;
        if let Some(count) = counts.get_mut(recorded.iter().rposition(is_cause).unwrap_or(0)) {
            *count += 1;
        }
    }
    counts
}
