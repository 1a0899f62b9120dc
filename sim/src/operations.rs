//! Executes the admin operations of a scenario. Each is one call of gregor's admin client.

use crate::event::ClientEvent;
use client::{
    ClientError, PartitionName,
    admin::{Admin, AlterConfigOp, AlterConfigOps, ConfigResource, ElectionType},
    cluster::Cluster,
};
use collections::SortedMap;
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, Offset},
};
use runtime::observe;
use scenario::AdminOperation;
use std::time::Duration;

/// How long an operation waits for its response.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Executes an operation once.
///
/// # Errors
/// Returns the reason if the cluster rejected the operation or did not respond. It may still have taken effect.
pub async fn execute(operation: &AdminOperation, cluster: &Cluster) -> Result<(), String> {
    let admin = &Admin::new(cluster.clone(), ADMIN_TIMEOUT);
    let reassign = async |name: &PartitionName, target| {
        first_error(admin.alter_partition_reassignments(&SortedMap::from([(name.clone(), target)])).await)
    };
    let result = match operation {
        AdminOperation::Elect(name) => elect(admin, ElectionType::Preferred, name).await,
        AdminOperation::ElectUncleanly(name) => elect(admin, ElectionType::Unclean, name).await,
        AdminOperation::Reassign(name, brokers) => reassign(name, Some(brokers.clone())).await,
        AdminOperation::Cancel(name) => reassign(name, None).await,
        AdminOperation::Move(name, broker_id) => return move_replica(admin, name, *broker_id).await,
        AdminOperation::Grow(topic, count) => {
            first_error(admin.create_partitions(&SortedMap::from([(topic.clone(), *count)]), false).await)
        }
        AdminOperation::Set(topic, configs) => set(admin, ConfigResource::Topic(topic.clone()), configs).await,
        AdminOperation::SetBroker(id, configs) => set(admin, ConfigResource::Broker(*id), configs).await,
        AdminOperation::SetGroup(name, configs) => set(admin, ConfigResource::Group(name.clone()), configs).await,
        AdminOperation::Throttle(topic, bytes_per_s) => throttle(admin, topic, *bytes_per_s).await,
        AdminOperation::Delete(name, before) => delete(admin, name, *before).await,
        AdminOperation::Finalize(feature, level) => admin.upgrade_features(&[(feature, *level)], false).await,
        AdminOperation::Unregister(broker_id) => admin.unregister_broker(*broker_id).await,
    };
    result.map_err(|error| error.to_string())
}

/// The result of a request that has a result for each of its items.
type ItemResults<K, V> = Result<SortedMap<K, Result<V, ClientError>>, ClientError>;

fn first_error<K, V>(results: ItemResults<K, V>) -> Result<(), ClientError> {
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

async fn set(admin: &Admin, resource: ConfigResource, configs: &[(String, String)]) -> Result<(), ClientError> {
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
