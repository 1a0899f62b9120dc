//! Tests that a branch repeats its parent up to its start.

use gregor_sim::{
    run::{RunOptions, run},
    search::swarm,
};
use scenario::Scenario;

const START_MS: u64 = 3_000;

/// Returns the events of a run before and after [`START_MS`].
fn events(scenario: &Scenario) -> (Vec<String>, Vec<String>) {
    let outcome = run(scenario, 1, RunOptions { keep: Some(0..u64::MAX), ..RunOptions::default() });
    let start = outcome.setup_seconds + START_MS as f64 / 1e3;
    outcome.kept.into_iter().partition(|line| line.split(' ').nth(1).and_then(|at| at.parse().ok()) < Some(start))
}

#[test]
fn branch_has_the_events_of_its_parent_until_it_starts() {
    let parent = r#"
        title = "A step waits before the start of the branch, and another after it"
        duration = "7s"
        generated.budget = "within"
        cluster.defaults = "short"
        topic = [{ name = "orders" }]
        workload = [{ kind = "produce", topic = "orders", rate_per_s = 5 }]
        timeline = [
          { at = "1s", when = "isr(orders-0) changes", fault = "pause", node = 1, duration = "1s" },
          { at = "2s", fault = "restart", node = 2, duration = "2s" },
          { at = "5s", when = "requests(Produce) changes", fault = "kill", node = 3, duration = "1s" },
        ]"#;
    let parent = Scenario::parse(parent).unwrap();
    let (before, after) = events(&parent);
    assert!(before.iter().filter(|line| line.contains("FaultBegan")).count() == 2);
    for key in 0..3 {
        let of_branch = events(&swarm::branch(parent.clone(), START_MS, key));
        assert_eq!(of_branch.0.iter().zip(&before).find(|(one, other)| one != other), None);
        assert!(of_branch.0.len() == before.len() && of_branch.1 != after);
    }
}
