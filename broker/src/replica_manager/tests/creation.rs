//! Tests of concurrent log creation.

use super::*;

#[test]
fn concurrently_created_logs_are_spread_evenly_over_directories() {
    run(|| async {
        let mut broker = Fixture::new();
        broker.other_disks = vec![simulated::SimDisk::new(2)];
        broker.start().await;
        broker.register();
        (1..=200).for_each(|topic| broker.create_named(topic, &format!("t{topic}"), 1));
        let mut in_second = 0;
        for topic in 1..=200 {
            in_second += broker.await_leader(topic).await.directory();
        }
        assert_eq!(in_second, 100);
    });
}

#[test]
fn election_does_not_wait_for_pending_log_creations() {
    run(|| async {
        let mut broker = Fixture::new();
        broker.start().await;
        broker.register();
        broker.create_topic(1, 2);
        time::sleep(Duration::from_secs(1)).await;
        (2..=1_000).for_each(|topic| broker.create_named(topic, &format!("t{topic}"), 2));
        while broker.partitions().all().len() == 1 {
            time::sleep(Duration::from_micros(100)).await;
        }
        broker.publish(&[leader_change(1, Some(1), &[1])]);
        broker.await_leader(1).await;
        let created = broker.partitions().all().len();
        assert!(created < 500, "{created} logs were created first");
    });
}
