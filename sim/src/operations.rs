//! Executes the admin operations of a scenario. Most are one call of gregor's admin client.

pub(crate) mod topics;

use crate::event::{ClientEvent, ShareAction};
use client::{
    ClientError, PartitionName,
    admin::{Admin, AlterConfigOp, AlterConfigOps, ConfigResource, ElectionType},
    cluster::Cluster,
    consumer::{Consumer, ConsumerOptions},
};
use collections::SortedMap;
use history::clients::emit_share;
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, Offset},
};
use runtime::{observe, time};
use scenario::AdminOperation;
use std::time::Duration;

/// How long an operation waits for its response.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause before an operator repeats a request.
const RETRY_BACKOFF: Duration = Duration::from_millis(300);
/// How long an operator waits for the members of a group to leave.
const EMPTY_GROUP_WAIT: Duration = Duration::from_secs(5);

/// Executes an operation once.
///
/// # Errors
/// Returns the reason if the cluster rejected the operation or did not respond. It may still have taken effect.
pub async fn execute(operation: &AdminOperation, cluster: &Cluster) -> Result<(), String> {
    attempt(operation, cluster).await.map_err(|(Failure::Refused(reason) | Failure::Undecided(reason))| reason)
}

/// Repeats an operation while its outcome is unknown.
///
/// # Errors
/// Returns the reason for which the cluster refused it.
pub async fn execute_until_decided(operation: &AdminOperation, cluster: &Cluster) -> Result<(), String> {
    loop {
        match attempt(operation, cluster).await {
            Ok(()) => return Ok(()),
            Err(Failure::Refused(reason)) => return Err(reason),
            Err(Failure::Undecided(_)) => time::sleep(RETRY_BACKOFF).await,
        }
    }
}

/// Why an operation has not succeeded.
enum Failure {
    Refused(String),
    /// The request did not reach the active controller, or its response is missing.
    Undecided(String),
}

async fn attempt(operation: &AdminOperation, cluster: &Cluster) -> Result<(), Failure> {
    let admin = &Admin::new(cluster.clone(), ADMIN_TIMEOUT);
    let reassign = async |name: &PartitionName, target| {
        first_error(admin.alter_partition_reassignments(&SortedMap::from([(name.clone(), target)])).await)
    };
    let result = match operation {
        AdminOperation::CreateTopic(topic) => return topics::create(admin, topic).await.map_err(Failure::Refused),
        AdminOperation::DeleteTopic(name) => return topics::delete(admin, name).await.map_err(Failure::Refused),
        AdminOperation::Elect(name) => elect(admin, ElectionType::Preferred, name).await,
        AdminOperation::ElectUncleanly(name) => elect(admin, ElectionType::Unclean, name).await,
        AdminOperation::Reassign(name, brokers) => reassign(name, Some(brokers.clone())).await,
        AdminOperation::Cancel(name) => reassign(name, None).await,
        AdminOperation::Move(name, broker_id) => {
            return move_replica(admin, name, *broker_id).await.map_err(Failure::Refused);
        }
        AdminOperation::Grow(topic, count) => {
            first_error(admin.create_partitions(&SortedMap::from([(topic.clone(), *count)]), false).await)
        }
        AdminOperation::Set(topic, configs) => set(admin, ConfigResource::Topic(topic.clone()), configs).await,
        AdminOperation::SetBroker(id, configs) => set(admin, ConfigResource::Broker(*id), configs).await,
        AdminOperation::SetGroup(name, configs) => set(admin, ConfigResource::Group(name.clone()), configs).await,
        AdminOperation::Unset(resource, key) => {
            alter(admin, [(resource.clone(), [(key.clone(), AlterConfigOp::Delete)].into())]).await
        }
        AdminOperation::ResetShareGroup(group, name, offset) => {
            when_empty(|| reset_share_group(admin, cluster, group, (name, *offset))).await
        }
        AdminOperation::DeleteShareGroup(group, topic) => {
            when_empty(|| delete_share_group(admin, group, topic.as_ref())).await
        }
        AdminOperation::Throttle(topic, bytes_per_s) => throttle(admin, topic, *bytes_per_s).await,
        AdminOperation::Delete(name, before) => delete(admin, name, *before).await,
        AdminOperation::Finalize(feature, level) => admin.upgrade_features(&[(feature, *level)], false).await,
        AdminOperation::Unregister(broker_id) => admin.unregister_broker(*broker_id).await,
    };
    result.map_err(|error| match error.code() {
        None | Some(ErrorCode::RequestTimedOut | ErrorCode::NotController) => Failure::Undecided(error.to_string()),
        Some(_) => Failure::Refused(error.to_string()),
    })
}

/// The result of a request that has a result for each of its items.
type ItemResults<K, V> = Result<SortedMap<K, Result<V, ClientError>>, ClientError>;

pub(crate) fn first_error<K, V>(results: ItemResults<K, V>) -> Result<(), ClientError> {
    results?.into_values().try_for_each(|result| result.map(drop))
}

async fn elect(admin: &Admin, election: ElectionType, name: &PartitionName) -> Result<(), ClientError> {
    match first_error(admin.elect_leaders(election, std::slice::from_ref(name)).await) {
        // The partition already has the leader that the operation asks for.
        Err(error) if election == ElectionType::Preferred && error.code() == Some(ErrorCode::ElectionNotNeeded) => {
            Ok(())
        }
        result => result,
    }
}

pub(crate) async fn set(
    admin: &Admin,
    resource: ConfigResource,
    configs: &[(String, String)],
) -> Result<(), ClientError> {
    let configs = configs.iter().map(|(key, value)| (key.clone(), AlterConfigOp::Set(value.clone())));
    alter(admin, [(resource, configs.collect())]).await
}

/// Starts to move a replica to the log directory after the one that it is in.
async fn move_replica(admin: &Admin, name: &PartitionName, broker_id: BrokerId) -> Result<(), String> {
    let mut directories = admin.describe_log_dirs(broker_id).await.map_err(|error| error.to_string())?;
    let current = directories.iter().position(|directory| directory.replicas.contains(name));
    directories.rotate_left(current.ok_or_else(|| format!("broker {broker_id} has no replica of {name}"))?);
    let next = directories[1..].iter().find(|directory| !directory.is_offline);
    let next = next.ok_or_else(|| format!("broker {broker_id} has no other log directory"))?;
    admin.alter_replica_log_dir(broker_id, name, &next.path).await.map_err(|error| error.to_string())
}

async fn alter(
    admin: &Admin,
    changes: impl IntoIterator<Item = (ConfigResource, AlterConfigOps)>,
) -> Result<(), ClientError> {
    first_error(admin.incremental_alter_configs(&changes.into_iter().collect(), false).await)
}

/// Sets or removes the throttled replicas and the leader and follower rates (KIP-73).
async fn throttle(admin: &Admin, topic: &str, bytes_per_s: Option<u64>) -> Result<(), ClientError> {
    let change = |value: Option<String>| value.map_or(AlterConfigOp::Delete, AlterConfigOp::Set);
    let both = |suffix: &str, value: Option<String>| -> AlterConfigOps {
        ["leader", "follower"]
            .map(|role| (format!("{role}.replication.throttled.{suffix}"), change(value.clone())))
            .into()
    };
    let topic_configs =
        (ConfigResource::Topic(topic.to_owned()), both("replicas", bytes_per_s.map(|_| "*".to_owned())));
    let broker_configs = (ConfigResource::Broker(None), both("rate", bytes_per_s.map(|rate| rate.to_string())));
    alter(admin, [topic_configs, broker_configs]).await
}

async fn delete(admin: &Admin, name: &PartitionName, before: Option<Offset>) -> Result<(), ClientError> {
    observe::emit(|| ClientEvent::DeletionInvoked { tp: name.clone(), before });
    for (tp, deleted) in admin.delete_records(&SortedMap::from([(name.clone(), before)])).await? {
        let low_watermark = deleted?;
        observe::emit(|| ClientEvent::DeletionAcknowledged { tp, low_watermark });
    }
    Ok(())
}

/// Repeats a request for a while if its group still has members.
async fn when_empty<F: Future<Output = Result<(), ClientError>>>(request: impl Fn() -> F) -> Result<(), ClientError> {
    let deadline = time::now() + EMPTY_GROUP_WAIT;
    loop {
        match request().await {
            Err(error) if error.code() == Some(ErrorCode::NonEmptyGroup) && time::now() < deadline => {}
            result => return result,
        }
        time::sleep(RETRY_BACKOFF).await;
    }
}

/// Sets a start offset, but as Kafka's tool does, not beyond the end of the log.
async fn reset_share_group(
    admin: &Admin,
    cluster: &Cluster,
    group: &str,
    (name, offset): (&PartitionName, Offset),
) -> Result<(), ClientError> {
    let consumer = Consumer::new(cluster.clone(), ConsumerOptions::default());
    let ends = consumer.end_offsets(std::slice::from_ref(name), ADMIN_TIMEOUT).await?;
    let offset = ends.into_values().fold(offset, Ord::min);
    emit_share(group, "", ShareAction::ResetInvoked(name.clone(), offset));
    first_error(admin.alter_share_group_offsets(group, &[(name.clone(), offset)].into()).await)
}

async fn delete_share_group(admin: &Admin, group: &str, topic: Option<&String>) -> Result<(), ClientError> {
    emit_share(group, "", ShareAction::DeleteInvoked(topic.cloned()));
    first_error(match topic {
        Some(topic) => admin.delete_share_group_offsets(group, &[topic.clone()].into()).await,
        None => Ok(admin.delete_groups(&[group.to_owned()].into()).await),
    })
}
