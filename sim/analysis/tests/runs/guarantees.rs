//! Tests that a loss of data switches off only the invariants of the partitions that it affects, and that the
//! fault budget withholds a loss that a partition cannot tolerate.

use sim::{
    run::{self, FailureKind, RunOptions},
    scenario::Scenario,
};

const TWO_TOPICS: &str = r#"
title = "A topic with one replica loses its disk, and then the leader of another topic is isolated"
duration = "14s"
cluster = { defaults = "short" }
topic = [{ name = "logs", replicas = 1, properties.unclean.leader.election.enable = true }, { name = "orders", min_insync_replicas = 2 }]
workload = [
  { kind = "produce", topic = "logs" },
  { kind = "produce", topic = "orders", properties.request.timeout.ms = 30000 },
]
timeline = [
  { at = "1s", fault = "stop-and-replace-disk", node = "leader of logs-0", duration = "1s" },
  { at = "7s", fault = "isolate", node = "leader of orders-0", duration = "6s" },
]
expect = { lost = { min = 1 } }
"#;

const LOST_COORDINATOR: &str = r#"
title = "The only transaction coordinator loses its disk"
duration = "10s"
cluster = { brokers = 1, defaults = "short", properties.unclean.leader.election.enable = true }
topic = [{ name = "orders" }]
workload = [{ kind = "transact", topic = "orders" }]
timeline = [
  { at = "3s", fault = "disk-replaced", node = 1, duration = "1s" },
  { at = "7s", operation = "elect __transaction_state-0 uncleanly" },
  { at = "7s", operation = "elect __transaction_state-1 uncleanly" },
]
expect = { lost = { min = 1 } }
"#;

const HUNG_SHUTDOWN: &str = r#"
title = "A broker shuts down while its disks hang, and then the other replica's disk is to be replaced"
duration = "12s"
generated = { budget = "within" }
cluster = { brokers = 2, combined = false, defaults = "short", properties.gregor.log.dir.io.timeout.ms = 30000 }
topic = [{ name = "orders", partitions = 1, replicas = 2, min_insync_replicas = 2 }]
workload = [{ kind = "produce", topic = "orders" }]
timeline = [
  { at = "1s", fault = "disk-hang", node = 1, duration = "6s" },
  { at = "1100ms", fault = "restart", node = 1, duration = "8s" },
  { at = "7500ms", fault = "stop-and-replace-disk", node = 2, duration = "1s" },
]
"#;

const LOWERED_MIN_ISR: &str = r#"
title = "min.insync.replicas is lowered after the only in-sync replica has lost its disk"
duration = "12s"
stress = true
generated = { budget = "within" }
cluster = { brokers = 5, combined = false, defaults = "short", properties.gregor.fast.failover.enable = false }
topic = [{ name = "orders", replicas = 2, assignment = [[1, 2]], min_insync_replicas = 2 }]
workload = [{ kind = "produce", topic = "orders" }]
timeline = [
  { at = "1s", fault = "isolate", node = 2, duration = "9s" },
  { at = "6s", fault = "disk-replaced", node = 1, duration = "4s" },
  { at = "6100ms", operation = "set orders min.insync.replicas=1" },
]
"#;

fn with_all_checks(text: &str) -> Scenario {
    Scenario { all_checks: true, ..Scenario::parse(text).expect("the scenario is valid") }
}

#[test]
fn operator_who_lowers_min_isr_after_a_loss_gives_up_the_guarantee() {
    let run = |text: &str| run::run(&with_all_checks(text), 1, RunOptions::default());
    let lowered = run(LOWERED_MIN_ISR);
    assert!(lowered.failure.is_none(), "{}", lowered.verdict());
    assert_eq!(lowered.unguaranteed_partitions, ["orders-0"]);

    let unchanged = run(&LOWERED_MIN_ISR.replace("min.insync.replicas=1", "min.insync.replicas=2"));
    assert!(unchanged.failure.is_none(), "{}", unchanged.verdict());
    assert_eq!(unchanged.unguaranteed_partitions, [""; 0]);
}

#[test]
fn bug_in_one_partition_is_caught_after_another_has_lost_its_guarantee() {
    let scenario = with_all_checks(TWO_TOPICS);
    let correct = run::run(&scenario, 1, RunOptions::default());
    assert!(correct.failure.is_none(), "{}", correct.verdict());
    let mutated =
        run::run(&scenario, 1, RunOptions { mutant: Some("ack-after-stepdown".into()), ..Default::default() });
    assert_eq!(mutated.unguaranteed_partitions, ["logs-0"]);
    assert_eq!(mutated.failure.map(|failure| failure.kind), Some(FailureKind::Violation));
}

#[test]
fn coordinator_that_loads_a_lost_log_violates_no_invariant() {
    let outcome = run::run(&with_all_checks(LOST_COORDINATOR), 1, RunOptions::default());
    assert!(outcome.failure.is_none(), "{}", outcome.verdict());
}

#[test]
fn fault_budget_counts_a_shutdown_on_hung_disks_as_a_crash() {
    let scenario = with_all_checks(HUNG_SHUTDOWN);
    let outcome = run::run(&scenario, 1, RunOptions::default());
    assert!(outcome.failure.is_none(), "{}", outcome.verdict());
    assert_eq!(outcome.withheld_faults.get("stop-and-replace-disk"), Some(&1), "{:?}", outcome.omitted_steps);
}
