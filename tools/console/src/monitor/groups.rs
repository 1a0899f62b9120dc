//! Samples the groups and their lag. A group whose coordinator does not respond keeps its last known state.

use super::{Monitor, Pacer, REQUEST_TIMEOUT};
use crate::{
    offsets::{self, LATEST},
    snapshot::{ClusterSnapshot, GroupStatus, GroupsSnapshot},
};
use administration::{
    consumer_groups::{ConsumerGroupService, GroupKind, GroupOffsets, PartitionLag},
    health::ProbePlan,
};
use client::{ClientError, ErrorCode, IsolationLevel};
use collections::{SortedMap, SortedSet};
use runtime::time;
use std::sync::Arc;

/// The number of groups in one request.
const GROUPS_PER_CALL: usize = 500;

pub(super) async fn run(mut pacer: Pacer) {
    let monitor = pacer.monitor.clone();
    let mut service = None;
    let brokers = ProbePlan::new(&monitor.options.client, REQUEST_TIMEOUT);
    loop {
        pacer.wait(2 * monitor.groups().groups.len()).await;
        let at = time::wall_now();
        monitor.cluster.subscribe().wait_for(|cluster| cluster.at > 0).await.map(drop).ok();
        let before = monitor.groups();
        let sampled = match monitor.cluster().is_reachable() {
            true => {
                let connect = || ConsumerGroupService::new(monitor.client_options(), REQUEST_TIMEOUT);
                Box::pin(sample(&monitor, service.get_or_insert_with(connect), &brokers, &before)).await.map_err(
                    |error| match error {
                        ClientError::NoBroker { .. } => {
                            "a broker that may coordinate some of them does not respond".to_owned()
                        }
                        other => other.to_string(),
                    },
                )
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
    brokers: &ProbePlan,
    before: &GroupsSnapshot,
) -> Result<SortedMap<String, GroupStatus>, ClientError> {
    let names = Vec::from_iter(service.group_ids(None).await?);
    let mut groups = SortedMap::new();
    for chunk in names.chunks(GROUPS_PER_CALL) {
        let chunk: SortedSet<String> = chunk.iter().cloned().collect();
        let described = Box::pin(service.admin.describe_groups(&chunk)).await;
        let kinds: Vec<_> =
            described.iter().filter_map(|(name, it)| Some((name.clone(), GroupKind::of(it.as_ref().ok()?)))).collect();
        let mut committed = service.offsets(&kinds).await;
        for (name, description) in described {
            let offsets = committed.remove(&name).unwrap_or_else(|| Ok(GroupOffsets::Committed(SortedMap::new())));
            let status = match (description, offsets) {
                (Ok(description), Ok(offsets)) => {
                    let count = |topic: &str| monitor.cluster().topics.get(topic).map_or(0, |it| it.partitions.len());
                    let mut partitions = PartitionLag::of_group(&description, offsets, count);
                    partitions.sort_by(|one, other| one.partition.cmp(&other.partition));
                    GroupStatus { description: Some(description), partitions, ..GroupStatus::default() }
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
    Box::pin(add_lag(&mut groups, &monitor.cluster(), brokers)).await;
    Ok(groups)
}

/// Adds the lag. The high watermarks of the snapshot are older than the commits, so a leader is asked again where a
/// group seems to be ahead of its log. If it does not respond, that lag is unknown.
async fn add_lag(groups: &mut SortedMap<String, GroupStatus>, cluster: &ClusterSnapshot, brokers: &ProbePlan) {
    let mut doubtful = SortedSet::new();
    for row in groups.values_mut().flat_map(|group| &mut group.partitions) {
        (row.log_start, row.log_end) = cluster.partition(&row.partition).map_or((None, None), |it| (it.start, it.end));
        if is_ahead(row) {
            doubtful.insert(row.partition.clone());
        }
    }
    let ends =
        offsets::list(brokers, cluster, &Vec::from_iter(doubtful), LATEST, IsolationLevel::ReadUncommitted).await;
    for group in groups.values_mut() {
        for row in &mut group.partitions {
            match ends.get(&row.partition) {
                Some(Ok(end)) => row.log_end = *end,
                Some(Err(_)) if is_ahead(row) => row.log_end = None,
                Some(Err(_)) | None => {}
            }
        }
        let lags = group.partitions.iter().filter_map(PartitionLag::lag);
        group.lag = lags.clone().map(|lag| lag.max(0)).reduce(i64::saturating_add);
        group.ahead = lags.filter(|lag| *lag < 0).count();
    }
}

fn is_ahead(row: &PartitionLag) -> bool {
    row.lag().is_some_and(|lag| lag < 0)
}
