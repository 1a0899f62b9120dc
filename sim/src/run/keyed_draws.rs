//! Every draw is keyed by what it is for: one more program that draws, logs, spawns and sleeps moves no fault and no
//! operation of anybody else.

use super::*;
use crate::swarm;
use runtime::{rand, task, time};

/// Draws, logs, spawns and sleeps, and touches nobody.
async fn bystander(_bootstrap: Vec<String>) -> Result<(), String> {
    for _ in 0..500 {
        let drawn = rand::range(1..60);
        tracing::info!(drawn, "a line more");
        task::spawn(async move { time::sleep(Duration::from_millis(drawn)).await });
        time::sleep(Duration::from_millis(rand::range(1..90))).await;
    }
    Ok(())
}

/// When which fault began and which record was sent, in a run with this program in it.
fn schedule(seed: u64, service: Option<ProgramUnderTest>) -> Vec<String> {
    let options = RunOptions { keep: Some(0..u64::MAX), ..RunOptions::default() };
    let mut scenario = swarm::scenario(seed);
    // What waits for a fact comes when the fact does, and a request of an operator may take a little longer from another machine.
    scenario.timeline.retain(|step| step.when.is_none());
    // Who waits for an answer sends the next record when it comes, which is a matter of nanoseconds.
    scenario.workloads.iter_mut().for_each(|load| load.waits = false);
    let outcome = run_with(&scenario, seed, options, service);
    assert!(outcome.failure.is_none(), "{:?}", outcome.failure);
    // The client of the final drain comes after all others, and has another machine where there is one more.
    let is_drain = |line: &str| line.contains(&format!("writer: {}", crate::event::RecordTag::DRAIN_WRITER));
    let is_part = |line: &&String| line.contains("FaultBegan") || (line.contains("SendInvoked") && !is_drain(line));
    // Without the number of the event, which counts whatever is told by whom, and without the machines that a fault hits: there
    // is one more.
    let parts = outcome.kept.iter().filter(is_part).filter_map(|line| line.split_once(' '));
    // Nor the batch that rots: it is one of those that are there, and brokers write a moment earlier or later.
    let normalize = |rest: &str| {
        rest.split(", impairs").next().and_then(|rest| rest.split(", at offset").next()).map(str::to_owned)
    };
    parts.filter_map(|(_, rest)| normalize(rest)).collect()
}

#[test]
fn extra_program_does_not_change_fault_or_send_schedule() {
    for seed in [3, 4] {
        let alone = schedule(seed, None);
        let with_bystander = schedule(seed, Some(Box::new(|bootstrap| Box::pin(bystander(bootstrap)))));
        let differs = alone.iter().zip(&with_bystander).find(|(one, other)| one != other);
        assert_eq!(differs, None, "seed {seed}");
        assert!(alone.len() > 50 && alone.iter().any(|line| line.contains("FaultBegan")));
    }
}
