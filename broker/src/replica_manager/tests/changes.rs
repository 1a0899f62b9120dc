//! Tests that periodic jobs skip idle replicas, and still do what is due.

use super::*;
use crate::partition::{
    isr::FollowerFetch,
    position::{FetchOrigin, FetchPosition},
    replica::fetching::{FetchAttempt, FetchLimits},
};
use futures_util::FutureExt;

/// Starts a broker that leads `orders`, whose other replica is not in the ISR.
async fn leader() -> (Fixture, Arc<Partition>) {
    let mut broker = Fixture::new();
    broker.start().await;
    broker.register();
    broker.create_topic(1, 1);
    let partition = broker.await_leader(1).await;
    (broker, partition)
}

/// Takes the replicas that the job would visit next.
fn visits(broker: &Fixture, job: Job) -> Vec<TopicPartition> {
    broker.partitions().take_scheduled(job).iter().map(|partition| partition.id()).collect()
}

fn fetch_as_follower(partition: &Arc<Partition>, fetch_offset: Offset) {
    let current_leader_epoch = Some(partition.status().leader_epoch);
    let position = FetchPosition { current_leader_epoch, fetch_offset, last_fetched_epoch: None };
    let follower = FetchOrigin::Follower(FollowerFetch {
        follower: BrokerId(2),
        broker_epoch: BrokerEpoch(1),
        fetch_offset,
        log_start_offset: Offset::ZERO,
        high_watermark: None,
        synced_offset: None,
    });
    let limits = FetchLimits { bytes_max: 1 << 20, at_least_one: true };
    partition.locked().fetch(&position, &follower, limits, FetchAttempt::First).unwrap();
}

#[test]
fn jobs_visit_only_changed_replicas() {
    run(|| async {
        let (mut broker, partition) = leader().await;
        (2..=20).for_each(|topic| broker.create_named(topic, &format!("t{topic}"), 2));
        let (_trigger, stop) = runtime::sync::shutdown();
        task::spawn("replica-manager", broker.partitions().clone().run(stop));
        time::sleep(Duration::from_secs(22)).await;
        assert_eq!(broker.partitions().all().len(), 20);
        broker.partitions().tick();
        broker.partitions().compact_due_logs().await;
        broker.partitions().write_recovery_points(0).await;
        assert_eq!(visits(&broker, Job::IsrCheck), [tp(1)], "a follower is outside the ISR");
        assert_eq!(visits(&broker, Job::BackgroundFlush).len(), 20, "its first round has not begun");
        for job in Job::ALL {
            assert_eq!(visits(&broker, job).len(), 0, "{job:?}");
        }
        append(&partition);
        for job in Job::ALL {
            assert_eq!(visits(&broker, job), [tp(1)], "{job:?}");
        }
    });
}

#[test]
fn topic_config_change_visits_only_partitions_of_that_topic() {
    run(|| async {
        let (mut broker, _) = leader().await;
        (2..=20).for_each(|topic| broker.create_named(topic, &format!("t{topic}"), 1));
        broker.await_leader(20).await;
        let reconfigured = ConfigChanges::new(&SortedSet::from([ConfigResource::Topic("orders".into())]), LOCAL);
        let visited = broker.partitions().partitions_to_reconfigure(&broker.image, &reconfigured);
        assert_eq!(visited, SortedSet::from([tp(1)]));
    });
}

#[test]
fn new_leader_schedules_no_job_for_idle_follower() {
    run(|| async {
        let (mut broker, partition) = leader().await;
        Job::ALL.into_iter().for_each(|job| drop(visits(&broker, job)));
        broker.publish(&[leader_change(1, Some(2), &[1, 2])]);
        assert!(!partition.status().is_leader);
        for job in Job::ALL {
            assert_eq!(visits(&broker, job).len(), 0, "{job:?}");
        }
    });
}

#[test]
fn fencing_ends_wait_for_follower_whether_or_not_partition_changes_too() {
    for is_partition_changed in [true, false] {
        run(move || async move {
            let (mut broker, partition) = leader().await;
            let broker_id = BrokerId(2);
            let broker_epoch = BrokerEpoch(broker.image.offset().0);
            broker.publish(&[Record::RegisterBroker {
                broker_id,
                incarnation_id: incarnation(100),
                listeners: Vec::new(),
                rack: None,
                directories: Vec::new(),
                fenced: false,
                controlled_shutdown: false,
                features: SortedMap::new(),
            }]);
            append(&partition);
            let deletion = partition.locked().delete_records(Some(Offset(1))).unwrap();
            let mut waiting = std::pin::pin!(deletion.wait_for_replicas(time::now() + Duration::from_secs(60)));
            assert!(waiting.as_mut().now_or_never().is_none());
            let TopicPartition { topic_id, partition } = tp(1);
            let change = Record::ReplicaDirectory { topic_id, partition, broker_id, directory: DirectoryId::LOST };
            let other = if is_partition_changed { change } else { Record::NoOp };
            broker.publish(&[Record::FenceBroker { broker_id, broker_epoch }, other]);
            assert_eq!(waiting.await.unwrap(), Offset(1));
        });
    }
}

#[test]
fn idle_log_is_flushed_once_flush_ms_has_passed() {
    run(|| async {
        let (mut broker, partition) = leader().await;
        let resource = ConfigResource::Topic("orders".into());
        let name = "flush.ms".to_owned();
        broker.publish(&[Record::Config { resource, name, value: Some("10000".to_owned()) }]);
        append(&partition);
        let (_trigger, stop) = runtime::sync::shutdown();
        task::spawn("replica-manager", broker.partitions().clone().run(stop));
        time::sleep(Duration::from_secs(15)).await;
        assert_eq!(partition.locked().log().recovery_point(), Offset(1));
        assert_eq!(visits(&broker, Job::Flush).len(), 0);
    });
}

#[test]
fn log_start_checkpoint_is_retried_after_full_disk_and_drops_removed_replica() {
    run(|| async {
        let (mut broker, partition) = leader().await;
        let disk = Disk::simulated(broker.disk.clone());
        let read = || Checkpoint::read(&disk, storage::checkpoint::LOG_START).unwrap();
        (0..3).for_each(|_| append(&partition));
        broker.partitions().refresh_log_starts(0).await;
        partition.locked().delete_records(Some(Offset(2))).unwrap();
        broker.disk.set_faults(simulated::DiskFaults { no_space: true, ..simulated::DiskFaults::default() });
        broker.partitions().refresh_log_starts(0).await;
        broker.disk.set_faults(simulated::DiskFaults::default());
        assert_eq!(read().get("orders", PartitionIndex(0)), None);
        broker.partitions().refresh_log_starts(0).await;
        assert_eq!(read().get("orders", PartitionIndex(0)), Some(Offset(2)));
        broker.partitions().refresh_log_starts(0).await;
        broker.delete_topic(1);
        broker.partitions().refresh_log_starts(0).await;
        assert_eq!(read().get("orders", PartitionIndex(0)), None);
    });
}

#[test]
fn log_start_is_not_checkpointed_when_producer_state_cannot_be_synced() {
    run(|| async {
        let (broker, partition) = leader().await;
        let stored = async || broker.partitions().checkpoint_log_starts(0).await.get("orders", PartitionIndex(0));
        (0..3).for_each(|_| append(&partition));
        partition.locked().delete_records(Some(Offset(1))).unwrap();
        assert_eq!(stored().await, Some(Offset(1)));
        partition.locked().delete_records(Some(Offset(3))).unwrap();
        broker.disk.set_faults(simulated::DiskFaults { no_space: true, ..simulated::DiskFaults::default() });
        assert!(try_append(&partition).is_err() && partition.locked().is_offline());
        broker.disk.set_faults(simulated::DiskFaults::default());
        assert_eq!(stored().await, Some(Offset(1)));
    });
}

#[test]
fn follower_of_idle_partition_leaves_isr_once_it_lags() {
    // The follower falls behind because the leader appends, or because it has lost a record.
    for is_append in [true, false] {
        run(move || async move {
            let (mut broker, partition) = leader().await;
            broker.publish(&[leader_change(1, Some(1), &[1, 2])]);
            broker.await_leader(1).await;
            append(&partition);
            fetch_as_follower(&partition, Offset(1));
            broker.partitions().tick();
            fetch_as_follower(&partition, Offset(1));
            assert_eq!(visits(&broker, Job::IsrCheck).len(), 0);
            match is_append {
                true => append(&partition),
                false => fetch_as_follower(&partition, Offset(0)),
            }
            let mut proposals = broker.channels.take().unwrap().proposals;
            broker.partitions().tick();
            assert!(proposals.try_recv().is_err(), "the follower was caught up a moment ago");
            time::sleep(broker.partitions().context().lag_max + Duration::from_secs(1)).await;
            broker.partitions().tick();
            assert_eq!(proposals.try_recv().unwrap().proposal.isr(), SortedSet::from([LOCAL]));
        });
    }
}
