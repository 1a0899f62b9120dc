//! Tests that simulated nodes honour their racks.

use client::{
    admin::Admin,
    cluster::{Cluster, ClusterOptions},
};
use gregor_sim::service;
use std::time::Duration;

/// Four brokers, and a topic with two replicas.
const SCENARIO: &str = r#"
title = "Replica placement"
duration = "2s"
topic = [{ name = "orders", partitions = 12, replicas = 2 }]
[cluster]
defaults = "gregor"
brokers = 4
"#;

const RACKS: &str = r#"racks = ["east", "west"]"#;

async fn check_placement(bootstrap: Vec<String>) -> Result<(), String> {
    let admin = Admin::new(Cluster::new(ClusterOptions::new(bootstrap)), Duration::from_secs(10));
    let topics = admin.describe_topics(&["orders".into()]).await.expect("the cluster responds");
    let (_, topic) = topics.into_iter().next().expect("each topic has a result");
    let partitions = topic.expect("the topic exists").partitions;
    assert_eq!(partitions.len(), 12);
    match partitions.iter().find(|partition| partition.replicas.iter().filter(|id| id.0 % 2 == 1).count() != 1) {
        Some(partition) => Err(format!("{:?} are on one side", partition.replicas)),
        None => Ok(()),
    }
}

#[test]
fn replicas_span_both_sides_only_when_brokers_have_racks() {
    service::check(&format!("{SCENARIO}{RACKS}"), 1..=10, check_placement);

    let without_racks = service::run(SCENARIO, 1, check_placement).expect("the scenario is valid");
    let failure = without_racks.failure.expect("some partition has both replicas on one side");
    assert!(failure.what.contains("are on one side"), "{}", failure.what);
}

#[test]
fn followers_that_cannot_keep_up_are_a_mistake_of_the_scenario() {
    let scenario = r#"
        title = "Small fetches over a long distance"
        duration = "30s"
        topic = [{ name = "orders" }]
        workload = [{ kind = "produce", topic = "orders", record_bytes = 1000, rate_per_s = 50, properties.acks = 1 }]
        [cluster]
        racks = ["a", "b", "c"]
        rack_delay = "100ms"
        properties = { replica.fetch.max.bytes = 1024, replica.lag.time.max.ms = 5000 }
    "#;
    let run = service::run(scenario, 1, async |_| Ok(())).expect("the scenario is valid");
    let failure = run.failure.expect("the followers stay out of the ISR");
    assert!(failure.what.contains("fetches about 5120: raise 'replica.fetch.max.bytes'"), "{}", failure.what);
}
