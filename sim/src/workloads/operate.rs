//! An admin client that keeps changing the cluster until the faults end. It reassigns partitions, cancels
//! reassignments, elects leaders, alters configs, adds partitions or deletes records, one operation at a time with
//! pauses in between.

use super::inspect::{TIMEOUT, ask};
use crate::{
    event::{ClusterEvent, OperatorAction},
    operations::execute,
};
use client::{PartitionName, cluster::Cluster};
use protocol::ids::{BrokerId, Offset, PartitionIndex};
use protocol::messages::{
    CreatePartitionsRequest, WireBrokerId,
    create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic},
    topic_name,
};
use runtime::{observe, rand, sync::Shutdown, time};
use scenario::{AdminOperation, InternalKind, TopicSpec};
use std::time::Duration;

/// The pause between two operations, in milliseconds.
const PAUSE_MS: std::ops::Range<u64> = 1_000..5_000;
/// The maximum number of partitions that are added to the topic.
const ADDED_MAX: i32 = 4;
/// The exclusive upper bound on how far one DeleteRecords request advances past the previous one, in records.
const DELETE_STEP_MAX: u64 = 30;

pub(super) async fn run(cluster: Cluster, kind: InternalKind, topic: &TopicSpec, brokers: i32, stopping: Shutdown) {
    let replicas = topic.replicas.expect("the replication factor was resolved") as usize;
    let mut deleted = vec![0i64; topic.partitions as usize];
    let mut partitions = topic.partitions;
    loop {
        runtime::select! {
            () = stopping.requested() => break,
            () = time::sleep(Duration::from_millis(rand::range(PAUSE_MS))) => {}
        }
        let partition = PartitionIndex(rand::range(0..topic.partitions as u64) as i32);
        let name = PartitionName::new(&topic.name, partition);
        let operation = match kind {
            InternalKind::Reassign => reassign_or_elect(name, replicas, brokers),
            InternalKind::Throttle => {
                let bytes_per_s = (rand::range(0..2) == 0).then(|| 1 << rand::range(8..16));
                AdminOperation::Throttle(topic.name.clone(), bytes_per_s)
            }
            InternalKind::Reconfigure => {
                let least = 1 + rand::range(0..replicas as u64);
                AdminOperation::Set(topic.name.clone(), vec![("min.insync.replicas".into(), least.to_string())])
            }
            InternalKind::Grow if partitions >= topic.partitions + ADDED_MAX => return,
            InternalKind::Grow => {
                partitions += 1;
                if rand::range(0..2) == 0 {
                    grow_onto(&cluster, &topic.name, partitions, random_brokers(replicas, brokers)).await;
                    continue;
                }
                AdminOperation::Grow(topic.name.clone(), partitions)
            }
            _ => {
                let before = &mut deleted[partition.0 as usize];
                *before += rand::range(0..DELETE_STEP_MAX) as i64;
                AdminOperation::Delete(name, (rand::range(0..8) > 0).then_some(Offset(*before)))
            }
        };
        observe::emit(|| ClusterEvent::Operation(OperatorAction::Admin(operation.clone())));
        // `operations_take_effect` judges each response and each timeout.
        execute(&operation, &cluster).await.ok();
    }
    // Remove the throttle, so that it does not slow down replicas that are catching up.
    while kind == InternalKind::Throttle
        && execute(&AdminOperation::Throttle(topic.name.clone(), None), &cluster).await.is_err()
    {
        time::sleep(Duration::from_millis(200)).await;
    }
}

/// Returns a random operation: usually a reassignment to random brokers, mostly with the topic's original replication
/// factor; sometimes a cancellation or a preferred leader election.
fn reassign_or_elect(name: PartitionName, replicas: usize, brokers: i32) -> AdminOperation {
    match rand::range(0..10) {
        0 | 1 => return AdminOperation::Cancel(name),
        2 => return AdminOperation::Elect(name),
        _ => {}
    }
    let wanted = match rand::range(0..6) {
        0 => replicas + 1,
        1 => (replicas - 1).max(2),
        _ => replicas,
    };
    AdminOperation::Reassign(name, random_brokers(wanted, brokers))
}

/// Returns up to `wanted` different brokers, whether or not they are running.
fn random_brokers(wanted: usize, brokers: i32) -> Vec<BrokerId> {
    let mut left: Vec<BrokerId> = (1..=brokers).map(BrokerId).collect();
    (0..wanted.min(left.len())).map(|_| left.swap_remove(rand::range(0..left.len() as u64) as usize)).collect()
}

/// Asks once for one more partition, on these brokers, as `kafka-topics --alter --replica-assignment` does.
async fn grow_onto(cluster: &Cluster, topic: &str, count: i32, replicas: Vec<BrokerId>) {
    let ids: Vec<i32> = replicas.iter().map(|id| id.0).collect();
    let object = format!("{topic} to {count} on the brokers {ids:?}");
    observe::emit(|| ClusterEvent::Operation(OperatorAction::Other { verb: "grow", object }));

    let assignment = CreatePartitionsAssignment::default().with_broker_ids(ids.into_iter().map(WireBrokerId).collect());
    let grown = CreatePartitionsTopic::default().with_name(topic_name(topic)).with_count(count);
    let request = CreatePartitionsRequest::default()
        .with_timeout_ms(TIMEOUT.as_millis() as i32)
        .with_topics(vec![grown.with_assignments(Some(vec![assignment]))]);
    if let Ok(connection) = cluster.any_connection(TIMEOUT).await {
        ask(&connection, &request).await;
    }
}
