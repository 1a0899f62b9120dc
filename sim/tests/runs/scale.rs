//! Tests how the traffic and the failover time grow with the number of brokers.

use gregor_sim::scale::{ClusterSize, ScaleRun};

#[test]
fn controller_traffic_grows_linearly_and_failover_time_does_not_when_brokers_are_added() {
    let runs = [4, 8, 12].map(|brokers| ClusterSize { brokers, partitions_per_broker: 2 }.measure(1).unwrap());
    let idle_counts: [fn(&ScaleRun) -> u64; 2] =
        [|run| run.idle.active_controller.requests, |run| run.idle.active_controller.bytes];
    for count in idle_counts {
        let [small, medium, large] = runs.each_ref().map(|run| count(run) as f64);
        // A count that is quadratic in the number of brokers has a ratio of 1.67.
        let ratio = (large - medium) / (medium - small);
        assert!((0.8..1.25).contains(&ratio), "{small}, {medium}, {large}");
    }
    for run in &runs {
        assert_eq!(run.idle.metadata_records, 0, "{run:?}");
        assert!(run.figures().iter().all(|figure| figure.value.is_some()), "{run:?}");
        // The controller fences a broker with one batch of records, which each other broker fetches at once.
        assert_eq!(run.broker_crash.metadata_updates, u64::from(run.brokers) - 1, "{run:?}");
        assert!(run.broker_crash.recovered_after.is_some_and(|seconds| seconds < 0.3), "{run:?}");
        // Only the session timeout of 3 s reveals an isolated broker.
        assert!(run.broker_isolation.recovered_after.is_some_and(|seconds| (2.0..3.3).contains(&seconds)), "{run:?}");
    }
}
