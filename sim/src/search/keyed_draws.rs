//! Tests that random draws are keyed by purpose: an extra program that draws, logs, spawns and sleeps does not change
//! the schedule of faults or client operations.

use crate::{
    run::{RunOptions, run},
    search::swarm,
    world::ClientProgram,
};
use runtime::{rand, task, time};
use std::time::Duration;

/// Draws random numbers, logs, spawns and sleeps, without contacting any node.
async fn bystander() {
    for _ in 0..500 {
        let drawn = rand::range(1..60);
        tracing::info!(drawn, "extra log line");
        task::spawn("bystander", async move { time::sleep(Duration::from_millis(drawn)).await });
        time::sleep(Duration::from_millis(rand::range(1..90))).await;
    }
}

fn start_bystander() -> ClientProgram {
    Box::pin(bystander())
}

/// Returns the fault starts and record sends of a run with this program, with their times.
fn schedule(seed: u64, bystander: Option<fn() -> ClientProgram>) -> Vec<String> {
    let options = RunOptions { keep: Some(0..u64::MAX), bystander, ..RunOptions::default() };
    let mut scenario = swarm::scenario(seed);
    // Drop conditional steps, whose timing depends on the cluster, and operations: an admin request may take slightly
    // longer from another host.
    scenario.timeline.retain(|step| step.when.is_none() && step.until.is_none() && step.operation.is_none());
    // A synchronous producer sends its next record when the response arrives, and that time can shift by nanoseconds.
    for load in &mut scenario.workloads {
        if let scenario::Workload::Produce(producers) = load {
            producers.waits = false;
        }
    }
    let outcome = run(&scenario, seed, options);
    assert!(outcome.failure.is_none(), "{:?}", outcome.failure);
    // The drain client is created last, so an extra program moves it to another host.
    let is_drain = |line: &str| line.contains(&format!("writer: {}", crate::event::RecordTag::DRAIN_WRITER));
    let is_part = |line: &&String| line.contains("FaultBegan") || (line.contains("SendInvoked") && !is_drain(line));
    // Strip the event number, which counts the events of all nodes, and the affected hosts, of which there is now one
    // more.
    let parts = outcome.kept.iter().filter(is_part).filter_map(|line| line.split_once(' '));
    // Also strip which batch is corrupted: it is chosen among the existing ones, and brokers write slightly earlier or
    // later.
    let normalize = |rest: &str| {
        rest.split(", impairs").next().and_then(|rest| rest.split(", at offset").next()).map(str::to_owned)
    };
    parts.filter_map(|(_, rest)| normalize(rest)).collect()
}

#[test]
fn extra_program_does_not_change_fault_or_send_schedule() {
    // Like a synchronous producer, a transactional one continues when a response arrives.
    for seed in (3..).filter(|seed| !swarm::scenario(*seed).has_transactions()).take(2) {
        let alone = schedule(seed, None);
        let with_bystander = schedule(seed, Some(start_bystander));
        let differs = alone.iter().zip(&with_bystander).find(|(one, other)| one != other);
        assert_eq!(differs, None, "seed {seed}");
        assert!(alone.len() > 50 && alone.iter().any(|line| line.contains("FaultBegan")));
    }
}
