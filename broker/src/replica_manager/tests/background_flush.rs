//! Tests of the background flush, with its default interval of a minute.

use super::*;

/// Starts a broker that leads three topics with one record each.
async fn leader_of_three() -> (Fixture, Vec<Arc<Partition>>) {
    let mut broker = Fixture::registered().await;
    let mut partitions = Vec::new();
    for (topic, name) in [(1, "a"), (2, "b"), (3, "c")] {
        // Retention would roll and flush the log.
        let resource = ConfigResource::Topic(name.into());
        broker.publish(&[Record::Config { resource, name: "retention.ms".into(), value: Some("-1".into()) }]);
        broker.create_named(topic, name, 1);
        let partition = broker.await_leader(topic).await;
        append(&partition);
        partitions.push(partition);
    }
    (broker, partitions)
}

fn flushed(partitions: &[Arc<Partition>]) -> usize {
    partitions.iter().filter(|partition| partition.locked().log().recovery_point() == Offset(1)).count()
}

#[test]
fn round_spreads_logs_over_interval_and_stores_their_recovery_points() {
    run(|| async {
        let (broker, partitions) = leader_of_three().await;
        let (_trigger, stop) = runtime::sync::shutdown();
        task::spawn("replica-manager", broker.partitions().clone().run(stop));
        for (seconds, expected) in [(50, 0), (20, 1), (20, 2), (20, 3)] {
            time::sleep(Duration::from_secs(seconds)).await;
            assert_eq!(flushed(&partitions), expected);
        }
        let stored =
            Checkpoint::read(&Disk::simulated(broker.disk.clone()), storage::checkpoint::RECOVERY_POINT).unwrap();
        assert_eq!(Vec::from_iter(stored.iter().map(|(_, _, offset)| offset)), [Offset(1); 3]);
    });
}

#[test]
fn full_disk_postpones_flush_and_fails_no_replica() {
    run(|| async {
        let (broker, partitions) = leader_of_three().await;
        let (_trigger, stop) = runtime::sync::shutdown();
        task::spawn("replica-manager", broker.partitions().clone().run(stop));
        for (no_space, expected) in [(true, 0), (false, 3)] {
            broker.disk.set_faults(simulated::DiskFaults { no_space, ..Default::default() });
            time::sleep(Duration::from_secs(130)).await;
            assert_eq!(flushed(&partitions), expected);
            assert!(broker.partitions().failed_directories().is_empty());
        }
    });
}
