//! Samples what holds consumers back: the age of their first unread records, and open transactions. Also
//! samples the reassignments, because a failed controller must not delay the samples of the nodes.

use super::{Monitor, Pacer, REQUEST_TIMEOUT};
use crate::{
    offsets::{self, LATEST},
    snapshot::BacklogSnapshot,
};
use administration::{
    consumer_groups::{ConsumerGroupService, PartitionLag},
    health::ProbePlan,
    open_transactions,
};
use client::{IsolationLevel, Offset, PartitionName, TopicId};
use collections::SortedMap;
use runtime::time::{self, Instant};
use std::{cmp::Reverse, sync::Arc, time::Duration};

/// An age takes a fetch, so only this many of the groups that lag most have one, in this many partitions each.
const GROUPS_MAX: usize = 10;
const PARTITIONS_MAX: usize = 100;
/// Makes the pause between two samples at least that of a cluster with this many partitions.
const PACE_MIN: usize = 3_000;

/// How long the age of a record is counted on without a fetch. Compaction can remove it without moving any offset.
const AGE_VALIDITY: Duration = Duration::from_secs(60);

/// The age of the first record from an offset on, and when it was that.
type KnownAges = SortedMap<(TopicId, PartitionName, Offset), (Duration, Instant)>;

pub(super) async fn run(mut pacer: Pacer) {
    let monitor = pacer.monitor.clone();
    let mut service = None;
    let mut known = KnownAges::new();
    let brokers = ProbePlan::new(&monitor.options.client, REQUEST_TIMEOUT);
    loop {
        let partitions = monitor.cluster().partitions().count();
        pacer.wait(PACE_MIN.max(2 * partitions)).await;
        monitor.groups.subscribe().wait_for(|groups| groups.at > 0).await.map(drop).ok();
        if !monitor.cluster().is_reachable() {
            service = None;
            continue;
        }
        let service =
            service.get_or_insert_with(|| ConsumerGroupService::new(monitor.client_options(), REQUEST_TIMEOUT));
        let transactions = Box::pin(transactions(&monitor, service, &brokers)).await;
        let ages = Box::pin(ages(&monitor, service, &mut known)).await;
        let listed = Box::pin(service.admin.list_partition_reassignments()).await;
        let reassignments_error = listed.as_ref().err().map(ToString::to_string);
        let reassignments = listed.unwrap_or_default();
        monitor.backlog.send_replace(Arc::new(BacklogSnapshot {
            ages,
            transactions,
            reassignments,
            reassignments_error,
        }));
    }
}

async fn ages(
    monitor: &Monitor,
    service: &ConsumerGroupService,
    known: &mut KnownAges,
) -> SortedMap<String, SortedMap<PartitionName, Duration>> {
    let snapshot = monitor.groups();
    let mut names: Vec<String> =
        snapshot.groups.iter().filter(|(_, it)| it.lag > Some(0)).map(|(name, _)| name.clone()).collect();
    names.sort_by_cached_key(|name| Reverse(snapshot.groups[name].lag));
    names.truncate(GROUPS_MAX);
    names.extend(monitor.viewed_groups.lock().clone());
    let mut all = SortedMap::new();
    let mut earlier = std::mem::take(known);
    earlier.retain(|_, (_, at)| at.elapsed() < AGE_VALIDITY);
    let cluster = monitor.cluster();
    let key = |row: &PartitionLag| {
        Some((cluster.topics.get(&row.partition.topic)?.topic_id, row.partition.clone(), row.first_readable()?))
    };
    for name in names {
        let Some(group) = snapshot.groups.get(&name) else { continue };
        let mut rows: Vec<PartitionLag> = group.partitions.iter().filter(|row| row.lag() > Some(0)).cloned().collect();
        rows.sort_by_key(|row| Reverse(row.lag()));
        rows.truncate(PARTITIONS_MAX);
        known.extend(rows.iter().filter_map(|row| earlier.remove_entry(&key(row)?)));
        let new: Vec<PartitionLag> =
            rows.iter().filter(|row| key(row).is_some_and(|key| !known.contains_key(&key))).cloned().collect();
        let found = Box::pin(service.unread_ages(&new)).await;
        known.extend(new.iter().filter_map(|row| Some((key(row)?, (*found.get(&row.partition)?, time::now())))));
        let age =
            |row: &PartitionLag| known.get(&key(row)?).map(|(age, at)| (row.partition.clone(), *age + at.elapsed()));
        all.insert(name, rows.iter().filter_map(age).collect());
    }
    all
}

/// Finds the partitions whose last stable offset is behind, and asks which transaction holds it there.
async fn transactions(
    monitor: &Monitor,
    service: &ConsumerGroupService,
    brokers: &ProbePlan,
) -> Vec<(PartitionName, String)> {
    let cluster = monitor.cluster();
    let filled =
        cluster.partitions().filter(|(_, topic, partition)| !topic.is_internal && partition.records() > Some(0));
    let filled: Vec<PartitionName> =
        filled.map(|(name, _, it)| PartitionName::new(name, it.description.partition)).collect();
    let stable = offsets::list(brokers, &cluster, &filled, LATEST, IsolationLevel::ReadCommitted).await;
    let behind = |(tp, stable): (PartitionName, Result<Option<Offset>, String>)| {
        let stable = stable.ok()??;
        (stable < cluster.partition(&tp)?.end?).then_some((tp, stable))
    };
    let held: SortedMap<PartitionName, Offset> = stable.into_iter().filter_map(behind).take(PARTITIONS_MAX).collect();
    let partitions: Vec<PartitionName> = held.keys().cloned().collect();
    match Box::pin(open_transactions::blocking(&service.admin, &partitions)).await {
        Ok(diagnoses) => diagnoses.into_iter().map(|it| (it.open.partition.clone(), it.to_string())).collect(),
        Err(error) => {
            let line = |(tp, offset): (PartitionName, Offset)| {
                let text = format!(
                    "{tp}: read_committed consumers wait at offset {offset} for an unknown transaction ({error})"
                );
                (tp, text)
            };
            held.into_iter().map(line).collect()
        }
    }
}
