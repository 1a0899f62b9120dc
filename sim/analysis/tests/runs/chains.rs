//! Tests that an explanation has the chain from the fault to the harm, and the setting that decided it.

use gregor_analysis::run;
use history::outcomes::OutcomeName::{
    self, Duplicated, Expired, Failed, Lost, ReadOutage, Rebalances, Reprocessed, Skipped, Unowned, WriteLatency,
    WriteOutage,
};
use sim::{
    loading,
    run::{Finding, RunOptions},
    scenario::Scenario,
};

/// Runs the first variant of a scenario in `scenarios/incidents`, which has the harm.
fn incident(name: &str) -> Vec<Finding> {
    incident_variant(name, 0)
}

fn incident_variant(name: &str, variant: usize) -> Vec<Finding> {
    let file = format!("{}/../../scenarios/incidents/{name}.toml", env!("CARGO_MANIFEST_DIR"));
    let scenario = loading::load_file(&file).expect("the scenario is valid").variants.remove(variant).scenario;
    run(&scenario, 1, RunOptions::default()).findings
}

fn findings_of(file: &str) -> Vec<Finding> {
    run(&Scenario::parse(file).expect("the scenario is valid"), 1, RunOptions::default()).findings
}

/// Runs a group of three members with one more property, whose second member has a fault at 7 s.
fn group_with(property: &str, fault: &str, fault_seconds: u32, run_seconds: u32) -> Vec<Finding> {
    findings_of(&format!(
        r#"
title = "A member has a fault"
duration = "{run_seconds}s"
topic = [{{ name = "orders", partitions = 6 }}]
workload = [
  {{ kind = "produce", topic = "orders", rate_per_s = 12 }},
  {{ kind = "group", topic = "orders", clients = 3, properties = {{ group.id = "billing", {property} }} }},
]
timeline = [{{ at = "7s", fault = "{fault}", node = "consumer 2", duration = "{fault_seconds}s" }}]
expect = {{ rebalances.max = 0, unowned = "1s" }}

[cluster]
defaults = "kafka"
brokers = 1
properties = {{ offsets.topic.replication.factor = 1, offsets.topic.num.partitions = 1 }}"#
    ))
}

/// Asserts that the cause of an outcome has these steps in this order and no gap, and that `setting` has decided it.
#[track_caller]
fn assert_chain<'a>(findings: &'a [Finding], outcome: OutcomeName, steps: &[&str], setting: Option<&str>) -> &'a str {
    let finding = findings.iter().find(|finding| finding.outcome == outcome).expect("the outcome has a finding");
    let mut rest = finding.cause.as_str();
    for step in steps {
        let Some((_, after)) = rest.split_once(step) else { panic!("no '{step}' at its place in {finding:?}") };
        rest = after;
    }
    assert!(!finding.cause.contains("No recorded decision"), "{finding:?}");
    assert_eq!(finding.settings.first().map(String::as_str), setting, "{finding:?}");
    &finding.cause
}

#[test]
fn successor_of_crashed_member_waits_for_its_session_in_each_protocol() {
    for (property, setting) in [
        ("partition.assignment.strategy = 'range'", "session.timeout.ms"),
        ("partition.assignment.strategy = 'cooperative-sticky'", "session.timeout.ms"),
        ("group.protocol = 'consumer'", "group.consumer.session.timeout.ms"),
    ] {
        let findings = group_with(property, "client-kill", 3, 60);
        let steps = ["consumer 2 crashes", "joins as a new member", "removes the old process of consumer 2"];
        assert_chain(&findings, ReadOutage, &steps, Some(setting));
        assert_chain(&findings, Unowned, &steps, Some(setting));
        assert_chain(&findings, Reprocessed, &["consumer 2 crashes", "not committed"], Some("auto.commit.interval.ms"));
        let cause = assert_chain(&findings, Rebalances, &steps[..2], Some("group.instance.id"));
        assert!(!cause.contains("it left"), "the end of the run is no reason: {cause}");
    }
}

#[test]
fn explanation_has_the_longest_rebalance_and_the_keys_of_the_library() {
    let findings = findings_of(
        r#"
title = "A member of Sarama crashes"
duration = "30s"
topic = [{ name = "orders", partitions = 2 }]
workload = [
  { kind = "produce", topic = "orders", rate_per_s = 4 },
  { kind = "group", topic = "orders", clients = 2, library = "sarama" },
]
timeline = [{ at = "5s", fault = "client-kill", node = "consumer 1", duration = "2s" }]
expect.rebalances = 0"#,
    );
    assert_chain(&findings, ReadOutage, &["(Consumer.Group.Session.Timeout)"], Some("session.timeout.ms"));
    let rebalances = findings.iter().find(|finding| finding.outcome == Rebalances).expect("the limit is missed");
    assert!(rebalances.summary.contains(" took ") && rebalances.cause.contains("has waited"), "{rebalances:?}");
}

#[test]
fn static_member_keeps_its_partitions_through_a_restart() {
    let findings = group_with("group.instance.id = 'billing'", "client-restart", 6, 20);
    let steps = ["consumer 2 begins to shut down", "stays assigned to consumer 2", "At 13.0 s, consumer 2 starts"];
    let cause = assert_chain(&findings, ReadOutage, &steps, Some("session.timeout.ms"));
    assert!(!cause.contains("rebalance"), "{cause}");
}

#[test]
fn partition_waits_for_a_heartbeat_in_the_consumer_protocol() {
    let findings = group_with("group.protocol = 'consumer'", "client-restart", 6, 25);
    assert_chain(&findings, ReadOutage, &["with its next heartbeat"], Some("group.consumer.heartbeat.interval.ms"));
}

#[test]
fn partition_waits_for_member_that_crashes_after_it_has_rejoined() {
    let findings = findings_of(
        r#"
title = "A member crashes while the rebalance waits for another one"
duration = "35s"
topic = [{ name = "orders", partitions = 6 }]
workload = [
  { kind = "produce", topic = "orders", rate_per_s = 12 },
  { kind = "group", topic = "orders", clients = 2, properties.session.timeout.ms = 12000 },
]
timeline = [
  { at = "5s", fault = "client-kill", node = "consumer 1", duration = "1s" },
  { at = "12s", fault = "client-kill", node = "consumer 2", duration = "1s" },
]

[cluster]
defaults = "kafka"
brokers = 1
properties = { offsets.topic.replication.factor = 1, offsets.topic.num.partitions = 1 }"#,
    );
    let steps = ["consumer 2 crashes", "to the old process of consumer 2, whose session has not expired", "gets"];
    assert_chain(&findings, ReadOutage, &steps, Some("session.timeout.ms"));
}

#[test]
fn group_waits_for_next_member_after_its_last_one_has_stopped() {
    let findings = findings_of(
        r#"
title = "The only member stops, and another starts later"
duration = "30s"
topic = [{ name = "orders" }]
workload = [
  { kind = "produce", topic = "orders", rate_per_s = 4 },
  { kind = "group", topic = "orders", clients = 2 },
]
timeline = [
  { at = "5s", fault = "client-stop", node = "consumer 1" },
  { at = "25s", fault = "client-start", node = "consumer 2" },
]

[cluster]
defaults = "kafka"
brokers = 1
properties = { offsets.topic.replication.factor = 1, offsets.topic.num.partitions = 1 }"#,
    );
    let steps = ["consumer 1 begins to shut down", "has no member until 25.0 s", "consumer 2 starts"];
    assert_chain(&findings, ReadOutage, &steps, None);
}

#[test]
fn outages_of_incidents_name_no_setting_that_leaves_them_as_long() {
    const SESSION: &str = "broker.session.timeout.ms";
    for (name, variant, outcome, steps, settings) in [
        ("blackout", 0, WriteOutage, &["cannot register", "as the last known leader"][..], &[SESSION][..]),
        ("unclean-election", 1, WriteOutage, &["has no leader", "as the last known leader"], &[]),
        ("fire-and-forget", 1, WriteOutage, &["gets no notice"], &["request.timeout.ms"]),
        ("isolated-leader", 1, WriteOutage, &["gets no notice"], &["request.timeout.ms"]),
        ("power-loss", 0, WriteOutage, &["times out"], &["request.timeout.ms"]),
        ("one-copy", 1, WriteOutage, &["data disk", "cannot register"], &["min.insync.replicas", "replicas", SESSION]),
        ("reset-to-latest", 0, ReadOutage, &["No other member takes over"], &[]),
        ("rebalance-loop", 0, ReadOutage, &["has not polled", "again"], &["max.poll.records", "max.poll.interval.ms"]),
    ] {
        let findings = incident_variant(name, variant);
        assert_chain(&findings, outcome, steps, settings.first().copied());
        let finding = findings.iter().find(|finding| finding.outcome == outcome).unwrap();
        assert_eq!(finding.settings, settings, "{name}");
    }
}

#[test]
fn incidents_state_the_limit_or_the_placement_behind_them() {
    let throttled = incident("throttled-move");
    let throttle = "follower.replication.throttled.rate=200";
    assert_chain(&throttled, Lost, &["only in-sync replica", throttle], None);
    assert_chain(&throttled, WriteOutage, &["a reassignment", throttle], Some("unclean.leader.election.enable"));

    let steps = ["2 of its 3 replicas on broker 1 and broker 4, and no broker.rack is set"];
    assert_chain(&incident("racks-unknown"), WriteOutage, &steps, Some("min.insync.replicas"));

    let steps = ["full with 1 record each (batch.size=16384)", "at most 5 requests in flight"];
    assert_chain(&incident("small-batches"), WriteLatency, &steps, Some("batch.size"));
}

#[test]
fn outage_omits_a_fault_at_the_same_time_that_the_client_does_not_depend_on() {
    let findings = findings_of(
        r#"
title = "A member crashes together with a broker that it does not need"
duration = "40s"
topic = [{ name = "orders", partitions = 2, replicas = 2, assignment = [[1, 2], [2, 1]] }]
workload = [
  { kind = "produce", topic = "orders", rate_per_s = 5 },
  { kind = "group", topic = "orders", clients = 2, properties.session.timeout.ms = 20000 },
]
timeline = [
  { at = "5s", fault = "kill", node = 3, duration = "20s" },
  { at = "5s", fault = "client-kill", node = "consumer 1", duration = "30s" },
]

[cluster]
defaults = "kafka"
combined = false
properties = { offsets.topic.num.partitions = 1, min.insync.replicas = 2 }"#,
    );
    let cause = assert_chain(&findings, ReadOutage, &["consumer 1 crashes"], Some("session.timeout.ms"));
    assert!(!cause.contains("broker 3"), "{cause}");
}

#[test]
fn write_outages_of_incidents_name_what_fixed_their_length() {
    for (name, steps, setting) in [
        ("two-zones", &["is killed", "no majority", "cannot register"][..], "controller.quorum.voters"),
        ("power-loss", &["loses power", "fences", "times out"], "request.timeout.ms"),
        ("slow-follower", &["is cut", "commits nothing", "proposes to shrink"], "replica.lag.time.max.ms"),
        ("no-spare-replica", &["shut down", "requires 3", "joins the ISR"], "min.insync.replicas"),
        ("one-replica", &["shut down", "no other replica", "becomes the leader"], "replicas"),
    ] {
        assert_chain(&incident(name), WriteOutage, steps, Some(setting));
    }
}

#[test]
fn group_without_coordinator_is_not_blamed_on_its_own_timeouts() {
    let findings = incident("offsets-one-replica");
    let setting = Some("offsets.topic.replication.factor");
    assert_chain(&findings, ReadOutage, &["no other replica", "crashes", "restarts the session"], setting);
    assert_chain(&findings, Reprocessed, &["no other replica", "not been able to commit"], setting);
}

#[test]
fn harms_to_records_name_the_decision_that_caused_them() {
    for (name, outcome, steps, setting) in [
        ("retry-duplicates", Duplicated, &["held", "without idempotence"][..], Some("enable.idempotence")),
        ("short-delivery-timeout", Failed, &["is killed", "gives up on a batch"], Some("delivery.timeout.ms")),
        ("group-outlasts-offsets", Skipped, &["crashes", "has expired", "resets"], Some("auto.offset.reset")),
        ("partitions-added", Skipped, &["is created", "sees it", "no committed offset"], Some("auto.offset.reset")),
        ("reset-to-latest", Skipped, &["crashes", "deletes the record", "out of range"], Some("auto.offset.reset")),
        ("retention-overtakes-consumer", Expired, &["crashes", "retention.ms=10000."], Some("retention.ms")),
        ("retention-by-size", Expired, &["them: the log is larger"], Some("retention.bytes")),
        ("rebalance-loop", Reprocessed, &["has not polled", "starts again"], Some("max.poll.records")),
        ("fire-and-forget", Lost, &["acks=0", "loses power"], None),
        ("blackout", Lost, &["before it had flushed them"], None),
    ] {
        assert_chain(&incident(name), outcome, steps, setting);
    }
}

#[test]
fn outage_of_share_group_is_not_blamed_on_a_rebalance() {
    let findings = incident("poison-record");
    let outage = findings.iter().find(|finding| finding.outcome == ReadOutage).expect("the outcome has a finding");
    assert!(!outage.cause.contains("rebalance"), "{outage:?}");
}

/// Asserts that the cause of an outcome mentions all of these words.
#[track_caller]
fn assert_mentions(file: &str, outcome: OutcomeName, words: &[&str]) {
    let findings = findings_of(file);
    let finding = findings.iter().find(|finding| finding.outcome == outcome).expect("the outcome has a finding");
    assert!(words.iter().all(|word| finding.cause.contains(word)), "{finding:?}");
}

#[test]
fn read_outage_after_a_replaced_disk_names_the_timeout_of_the_fetch() {
    let file = r#"
title = "A leader is replaced with an empty disk"
duration = "40s"
timeline = [{ at = "10s", fault = "disk-replaced", node = "leader of orders-0", duration = "5s" }]
cluster = { properties = { min.insync.replicas = 2 } }
topic = [{ name = "orders", partitions = 3 }]
workload = [{ kind = "produce", topic = "orders" }, { kind = "group", topic = "orders" }]
expect = { read_outage = "15s" }"#;
    assert_mentions(file, ReadOutage, &["loses its data disk", "(request.timeout.ms)"]);
}

#[test]
fn write_outage_names_the_throttled_replica_that_the_high_watermark_waits_for() {
    let file = r#"
title = "The leader crashes during a throttled reassignment"
duration = "50s"
timeline = [
  { at = "19s", operation = "throttle orders to 50000" },
  { at = "20s", operation = "reassign orders-0 to 2,3,4" },
  { at = "25s", fault = "kill", node = "leader of orders-0", duration = "10s" },
]
cluster = { brokers = 4, properties = { min.insync.replicas = 2 } }
topic = [{ name = "orders", assignment = [[1, 2, 3]] }]
workload = [
  { kind = "produce", topic = "orders", record_bytes = 1000, rate_per_s = 30 },
  { kind = "group", topic = "orders" },
]
expect = { write_outage = "5s" }"#;
    assert_mentions(file, WriteOutage, &["waits for broker 4", "follower.replication.throttled.rate"]);
}
