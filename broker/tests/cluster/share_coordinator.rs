//! Tests of the share coordinator through its own APIs.

use crate::support::{Cluster, create_topic, eventually, leader, list_offset, run, text};
use protocol::{
    error_code::ErrorCode,
    ids::{LeaderEpoch, Offset, PartitionIndex, TopicPartition},
    messages::*,
    share::{DeliveryState, SharePartitionKey, StateBatch, StateEpoch},
    topic_name::SHARE_STATE_TOPIC,
};
use shares::{
    shard::{StateOperation, StateResult},
    state_requests::StateRequest,
};

/// Sends an operation to the coordinator that broker `asked` names, until it has a final result.
async fn call<R: StateRequest>(asked: i32, tp: TopicPartition, operation: StateOperation) -> StateResult {
    let key = SharePartitionKey { group_id: "a:b".into(), tp };
    let find = FindCoordinatorRequest::default().with_key_type(2).with_coordinator_keys(vec![text(&key.to_string())]);
    let request = R::of(&key.group_id, &[(tp, operation)]);
    let mut result = Err(ErrorCode::NotCoordinator.into());
    eventually("a share coordinator", async || {
        let found = Cluster::connect(asked).await.call(&find).await.unwrap().coordinators[0].node_id.0;
        if found >= 0 {
            result = R::results(&Cluster::connect(found).await.call(&request).await.unwrap()).remove(0).1;
        }
        !result.as_ref().is_err_and(|error| error.code.is_retriable() && error.code != ErrorCode::FencedLeaderEpoch)
    })
    .await;
    result
}

#[test]
fn state_and_leader_epoch_survive_pruning_and_failover() {
    run(1, || async {
        let configs = [
            ("share.coordinator.state.topic.num.partitions", "1"),
            ("share.coordinator.state.topic.prune.interval.ms", "500"),
            ("share.coordinator.cold.partition.snapshot.interval.ms", "500"),
        ];
        let mut cluster = Cluster::start_with(3, &configs);
        let connection = cluster.connect_when_ready().await;
        let tp = TopicPartition {
            topic_id: create_topic(&connection, "jobs", 1, 3, &[]).await,
            partition: PartitionIndex(0),
        };
        let batch = StateBatch {
            first_offset: Offset(7),
            last_offset: Offset(9),
            state: DeliveryState::Acknowledged,
            delivery_count: 1,
        };
        let write = |epoch| StateOperation::Write(StateEpoch(2), LeaderEpoch(epoch), Some(Offset(5)), vec![batch]);
        call::<InitializeShareGroupStateRequest>(1, tp, StateOperation::Initialize(StateEpoch(2), None)).await.unwrap();
        call::<ReadShareGroupStateRequest>(1, tp, StateOperation::Read(LeaderEpoch(3))).await.unwrap();
        call::<WriteShareGroupStateRequest>(1, tp, write(3)).await.unwrap();

        let coordinator = leader(&connection, SHARE_STATE_TOPIC, 0).await;
        let connection = Cluster::connect(coordinator).await;
        let other = coordinator % 3 + 1;
        eventually("a pruned log", async || list_offset(&connection, SHARE_STATE_TOPIC, -2, 7).await.1 >= 3).await;
        cluster.stop(coordinator).await;

        let fenced = call::<WriteShareGroupStateRequest>(other, tp, write(2)).await;
        assert_eq!(fenced, Err(ErrorCode::FencedLeaderEpoch.into()));
        let state = call::<ReadShareGroupStateRequest>(other, tp, StateOperation::Read(LeaderEpoch(4))).await.unwrap();
        assert_eq!((state.start_offset, state.batches), (Some(Offset(5)), vec![batch]));
        for (epoch, finished) in [(1, 3), (2, -1)] {
            call::<DeleteShareGroupStateRequest>(other, tp, StateOperation::Delete(StateEpoch(epoch))).await.unwrap();
            let summary = call::<ReadShareGroupStateSummaryRequest>(other, tp, StateOperation::ReadSummary).await;
            assert_eq!(summary.unwrap().delivery_complete_count, finished);
        }
    });
}
