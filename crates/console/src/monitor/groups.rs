//! Samples the consumer groups and their lag. A group whose coordinator does not respond keeps its last known state.

use super::{Monitor, Pacer, REQUEST_TIMEOUT};
use crate::snapshot::{ClusterSnapshot, GroupStatus, GroupsSnapshot};
use administration::consumer_groups::{ConsumerGroupService, PartitionLag};
use client::{ClientError, ErrorCode};
use runtime::time;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The number of groups in one request.
const GROUPS_PER_CALL: usize = 500;

pub(super) async fn run(mut pacer: Pacer) {
    let (monitor, mut service) = (pacer.monitor.clone(), None);
    loop {
        pacer.wait(2 * monitor.groups().groups.len()).await;
        let at = time::wall_now();
        monitor.cluster.subscribe().wait_for(|cluster| cluster.at > 0).await.map(drop).ok();
        let before = monitor.groups();
        let sampled = match monitor.cluster().is_reachable() {
            true => {
                let connect = || ConsumerGroupService::new(monitor.client_options(), REQUEST_TIMEOUT);
                Box::pin(sample(&monitor, service.get_or_insert_with(connect), &before))
                    .await
                    .map_err(|it| it.to_string())
            }
            false => Err("no broker responds".to_owned()),
        };
        let after = match sampled {
            Ok(groups) => GroupsSnapshot { at, groups: Arc::new(groups), error: None },
            Err(error) => GroupsSnapshot { at, groups: before.groups.clone(), error: Some(error) },
        };
        if after.error.is_none() {
            monitor.history.lock().record_groups(&before, &after, time::wall_now());
        } else {
            // Its metadata may come from a broker that has been cut off.
            service = None;
        }
        monitor.groups.send_replace(Arc::new(after));
    }
}

async fn sample(
    monitor: &Monitor,
    service: &ConsumerGroupService,
    before: &GroupsSnapshot,
) -> Result<BTreeMap<String, GroupStatus>, ClientError> {
    let (names, mut groups) = (Vec::from_iter(service.group_ids().await?), BTreeMap::new());
    for chunk in names.chunks(GROUPS_PER_CALL) {
        let chunk: BTreeSet<String> = chunk.iter().cloned().collect();
        let described = Box::pin(service.admin.describe_groups(&chunk)).await;
        let mut committed = Box::pin(service.admin.list_group_offsets(&chunk)).await;
        let cluster = monitor.cluster();
        for (name, description) in described {
            let offsets = committed.remove(&name).unwrap_or_else(|| Ok(BTreeMap::new()));
            let status = match (description, offsets) {
                (Ok(description), Ok(offsets)) => {
                    let partitions = with_ends(PartitionLag::of_group(&description, offsets), &cluster);
                    let lag = partitions.iter().filter_map(PartitionLag::lag).reduce(i64::saturating_add);
                    GroupStatus { description: Some(description), partitions, lag, error: None }
                }
                (Err(error), _) if error.code() == Some(ErrorCode::GroupIdNotFound) => continue,
                (Err(error), _) | (_, Err(error)) => GroupStatus {
                    error: Some(error.to_string()),
                    ..before.groups.get(&name).cloned().unwrap_or_default()
                },
            };
            groups.insert(name, status);
        }
    }
    Ok(groups)
}

/// The high watermarks are a moment older than the commits, so a group may seem to be ahead of them.
fn with_ends(mut partitions: Vec<PartitionLag>, cluster: &ClusterSnapshot) -> Vec<PartitionLag> {
    for row in &mut partitions {
        let end = cluster.partition(&row.partition).and_then(|partition| partition.end);
        row.log_end = end.map(|end| row.committed.as_ref().map_or(end, |committed| end.max(committed.offset)));
    }
    partitions.sort_by(|one, other| one.partition.cmp(&other.partition));
    partitions
}
