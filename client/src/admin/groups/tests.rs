//! Tests of group administration against a fake coordinator, in the simulator.

use super::*;
use crate::PartitionName;
use crate::consumer::group::offset_commit::OffsetMap;
use crate::consumer::{Consumer, ConsumerOptions, GroupOptions, OffsetAndMetadata};
use crate::fake::{FakeCluster, GROUP, RequestFault, TOPIC, run_simulated};
use protocol::api;
use protocol::compression::Compression;
use protocol::ids::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, WallMillis};
use protocol::record_batch::BatchBuilder;
use runtime::task;
use std::time::Duration;

const LONG: Duration = Duration::from_secs(20);

fn admin(cluster: &FakeCluster) -> Admin {
    Admin::new(cluster.client(), LONG)
}

fn orders(partition: i32) -> PartitionName {
    PartitionName::new(TOPIC, PartitionIndex(partition))
}

fn names<const N: usize>(groups: [&str; N]) -> SortedSet<String> {
    groups.map(String::from).into()
}

fn at(offset: i64) -> OffsetAndMetadata {
    OffsetAndMetadata { offset: Offset(offset), leader_epoch: None, metadata: String::new() }
}

fn code_of<T>(outcome: &Result<T, ClientError>) -> Option<ErrorCode> {
    outcome.as_ref().err().and_then(ClientError::code)
}

/// Starts a group member and waits until it is assigned the topic's partitions.
async fn member(cluster: &FakeCluster) -> Consumer {
    let options = ConsumerOptions { group: Some(GroupOptions::new(GROUP)), ..ConsumerOptions::default() };
    let consumer = Consumer::new(cluster.client(), options);
    consumer.subscribe([TOPIC]).expect("the consumer has a group");
    let deadline = time::now() + LONG;
    while consumer.assignment().is_empty() {
        assert!(time::now() < deadline, "timed out waiting for an assignment");
        consumer.poll(Duration::from_millis(50)).await.expect("poll succeeds");
    }
    consumer
}

#[test]
fn admin_lists_and_describes_group_despite_coordinator_errors() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(3, 2).await;
        cluster.group(|group| group.coordinator = BrokerId(3));
        let admin = admin(&cluster);
        assert_eq!(admin.list_groups(&SortedSet::new(), &SortedSet::new()).await, Ok(Vec::new()));
        let absent = admin.describe_groups(&names([GROUP])).await;
        assert_eq!(code_of(&absent[GROUP]), Some(ErrorCode::GroupIdNotFound));
        let consumer = member(&cluster).await;
        cluster.inject(
            api::LIST_GROUPS,
            [RequestFault::Reject(ErrorCode::CoordinatorLoadInProgress), RequestFault::Disconnect],
        );
        let listed = admin.list_groups(&SortedSet::new(), &SortedSet::new()).await.expect("the broker responds");
        let listed: Vec<_> = listed.iter().map(|group| (&*group.group_id, &group.state, &group.group_type)).collect();
        assert_eq!(listed, [(GROUP, &Some(GroupState::Stable), &Some(GroupType::Classic))]);
        let empty = admin.list_groups(&SortedSet::from([GroupState::Empty]), &SortedSet::new()).await;
        assert_eq!(empty, Ok(Vec::new()));
        cluster.inject(
            api::FIND_COORDINATOR,
            [RequestFault::Reject(ErrorCode::CoordinatorNotAvailable), RequestFault::Disconnect],
        );
        cluster
            .inject(api::DESCRIBE_GROUPS, [RequestFault::Reject(ErrorCode::NotCoordinator), RequestFault::Disconnect]);
        let described = admin
            .describe_groups(&names([GROUP]))
            .await
            .remove(GROUP)
            .expect("the group has a result")
            .expect("the group exists");
        assert_eq!((described.coordinator, described.state), (BrokerId(3), GroupState::Stable));
        assert_eq!((described.group_type, described.assignor.as_str()), (GroupType::Classic, "range"));
        assert_eq!(described.members.len(), 1);
        assert_eq!(described.members[0].assignment, [orders(0), orders(1)].into());
        consumer.close(LONG).await;
    });
}

#[test]
fn admin_alters_offsets_only_when_group_is_empty() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(2, 2).await;
        let admin = admin(&cluster);
        let consumer = member(&cluster).await;
        let offsets = OffsetMap::from([(orders(0), at(7)), (orders(1), at(9))]);
        let rejected = admin.alter_group_offsets(GROUP, &offsets).await.expect("the broker responds");
        assert_eq!(rejected.values().map(code_of).collect::<Vec<_>>(), [Some(ErrorCode::UnknownMemberId); 2]);
        assert_eq!(admin.list_group_offsets(&names([GROUP])).await[GROUP], Ok(OffsetMap::new()));
        consumer.close(LONG).await;
        cluster.inject(
            api::OFFSET_COMMIT,
            [RequestFault::Reject(ErrorCode::CoordinatorLoadInProgress), RequestFault::ApplyAndDisconnect],
        );
        let altered = admin.alter_group_offsets(GROUP, &offsets).await.expect("the broker responds");
        assert_eq!(altered, [(orders(0), Ok(())), (orders(1), Ok(()))].into());
        assert_eq!(admin.list_group_offsets(&names([GROUP])).await[GROUP], Ok(offsets));
    });
}

#[test]
fn repeated_offset_or_group_deletion_returns_group_id_not_found() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(2, 2).await;
        let admin = admin(&cluster);
        let offsets = OffsetMap::from([(orders(0), at(7))]);
        admin.alter_group_offsets(GROUP, &offsets).await.expect("the broker responds");
        cluster.inject(api::OFFSET_DELETE, [RequestFault::Reject(ErrorCode::NotCoordinator)]);
        let both = SortedSet::from([orders(0), orders(1)]);
        let deleted = admin.delete_group_offsets(GROUP, &both).await.expect("the broker responds");
        assert_eq!(deleted[&orders(0)], Ok(()));
        assert_eq!(code_of(&deleted[&orders(1)]), Some(ErrorCode::UnknownTopicOrPartition));
        let missing = admin.delete_group_offsets(GROUP, &both).await;
        assert_eq!(code_of(&missing), Some(ErrorCode::GroupIdNotFound));
        admin.alter_group_offsets(GROUP, &offsets).await.expect("the broker responds");
        cluster.inject(api::DELETE_GROUPS, [RequestFault::Reject(ErrorCode::CoordinatorNotAvailable)]);
        assert_eq!(admin.delete_groups(&names([GROUP])).await[GROUP], Ok(()));
        assert_eq!(code_of(&admin.delete_groups(&names([GROUP])).await[GROUP]), Some(ErrorCode::GroupIdNotFound));

        admin.alter_group_offsets(GROUP, &offsets).await.expect("the broker responds");
        cluster.inject(api::DELETE_GROUPS, [RequestFault::ApplyAndDisconnect]);
        let retried = admin.delete_groups(&names([GROUP])).await;
        assert!(matches!(retried[GROUP], Err(crate::ClientError::RefusedRetry { .. })), "{retried:?}");
    });
}

#[test]
fn admin_finds_new_coordinator_after_failover() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(2, 1).await;
        cluster.group(|group| group.coordinator = BrokerId(2));
        let admin = admin(&cluster);
        let offsets = OffsetMap::from([(orders(0), at(7))]);
        admin.alter_group_offsets(GROUP, &offsets).await.expect("the broker responds");
        cluster.stop_broker(BrokerId(2));
        let moving = cluster.clone();
        task::spawn("coordinator-failover", async move {
            time::sleep(Duration::from_millis(300)).await;
            moving.group(|group| group.coordinator = BrokerId(1));
        });
        assert_eq!(admin.list_group_offsets(&names([GROUP])).await[GROUP], Ok(offsets));
    });
}

#[test]
fn admin_returns_error_per_group_when_no_broker_is_reachable() {
    run_simulated(|| async {
        let unreachable = crate::Cluster::new(crate::ClusterOptions::new(["127.0.0.1:1"]));
        let admin = Admin::new(unreachable, Duration::from_millis(300));
        let outcomes = admin.list_group_offsets(&names(["a", "b"])).await;
        assert_eq!(outcomes.len(), 2);
        assert!(outcomes.values().all(|outcome| matches!(outcome, Err(ClientError::NoBroker { .. }))), "{outcomes:?}");
    });
}

#[test]
fn admin_returns_timestamp_of_first_unread_record_per_partition() {
    run_simulated(|| async {
        let cluster = FakeCluster::start(1, 3).await;
        for partition in 0..3 {
            let mut builder = BatchBuilder::new(Compression::None);
            // The batch is larger than the per-partition fetch limit.
            (0..5).for_each(|number| builder.push(WallMillis(1000 + number), None, Some(&[0; 10_000]), &[]));
            let batch = builder.finish(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
            cluster.append(PartitionIndex(partition), &batch);
        }
        let ranges = SortedMap::from([
            (orders(0), Offset(0)..Offset(5)),
            (orders(1), Offset(3)..Offset(5)),
            (orders(2), Offset(5)..Offset(5)),
        ]);
        let found = admin(&cluster).first_unread_timestamps(&ranges).await;
        assert_eq!(found, [(orders(0), WallMillis(1000)), (orders(1), WallMillis(1003))].into());
    });
}
