//! Many logs that are created at once.

use super::*;

#[test]
fn logs_that_are_created_at_once_are_spread_over_the_directories() {
    run(|| async {
        let mut broker = Story::new();
        broker.others = vec![simulated::Disk::new(2)];
        broker.start().await;
        broker.register();
        (1..=200).for_each(|topic| broker.create_named(topic, &format!("t{topic}"), 1));
        let mut in_second = 0;
        for topic in 1..=200 {
            in_second += broker.leading(topic).await.directory();
        }
        assert_eq!(in_second, 100);
    });
}

#[test]
fn election_does_not_wait_for_logs_that_are_being_created() {
    run(|| async {
        let mut broker = Story::new();
        broker.start().await;
        broker.register();
        broker.create_topic(1, 2);
        time::sleep(Duration::from_secs(1)).await;
        (2..=1_000).for_each(|topic| broker.create_named(topic, &format!("t{topic}"), 2));
        while broker.partitions().all().len() == 1 {
            time::sleep(Duration::from_micros(100)).await;
        }
        broker.publish(&[changed(1, Some(1), &[1])]);
        broker.leading(1).await;
        let created = broker.partitions().all().len();
        assert!(created < 500, "{created} logs were created first");
    });
}
