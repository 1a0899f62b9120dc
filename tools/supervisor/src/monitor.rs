//! Follows the state of a real cluster, for selectors, conditions and the outcomes that no client sees.
//!
//! Every broker is polled for its metadata, as a client that no fault of the proxy affects. An isolated broker's metadata
//! is stale: for each partition, the highest leader epoch counts, and within it the leader's own report. A state that
//! lasts less than 100 ms may be missed.

use crate::{LocalCluster, LocalNode, SupervisorError};
use client::{ClientError, Connection, ConnectionOptions, PartitionName};
use collections::{SortedMap, SortedSet};
use futures_util::future::select;
use protocol::{
    coordinator::partition_for,
    ids::TopicPartition,
    ids::{LeaderEpoch, PartitionIndex, TopicId},
    messages::{
        ListOffsetsRequest, MetadataRequest, MetadataResponse, WireBrokerId,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
        topic_name,
    },
    share::SharePartitionKey,
    topic_name::{OFFSETS_TOPIC, SHARE_STATE_TOPIC},
};
use runtime::{
    sync::{self, Lock, LockGuard, LockRank, ShutdownTrigger},
    task, time,
};
use scenario::{
    PartitionView,
    condition::{ClusterValue, GroupValue, Measure, PartitionValue, Partitions, Value},
};
use std::{pin::pin, sync::Arc, time::Duration};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The timestamp for which ListOffsets returns the high watermark.
const LATEST: i64 = -1;

/// Selects partitions by their name and their state.
type PartitionFilter<'a> = &'a (dyn Fn(&PartitionName, &PartitionView) -> bool + Sync);

/// The latest known state of a partition.
#[derive(Clone, Debug)]
struct PartitionState {
    topic_id: TopicId,
    leader_epoch: LeaderEpoch,
    view: PartitionView,
}

/// Pure. What the brokers have reported.
#[derive(Debug, Default)]
pub struct ObservedCluster {
    partitions: SortedMap<PartitionName, PartitionState>,
    /// The latest leader of each partition, also while it has none, and the number of times that it got another.
    leaders: SortedMap<PartitionName, (i32, u64)>,
    /// The highest high watermark of each partition whose high watermark a condition has asked for.
    high_watermarks: SortedMap<PartitionName, Option<i64>>,
    /// For each broker: when the request for its latest report was sent, and the unfenced brokers in it.
    reports: SortedMap<i32, (time::Instant, Vec<i32>)>,
    /// The topics in the latest report of each broker. A topic that none of them has is deleted.
    listed: SortedMap<i32, SortedSet<TopicId>>,
}

impl ObservedCluster {
    pub(crate) fn record_metadata(&mut self, reporter: i32, asked_at: time::Instant, response: &MetadataResponse) {
        let ids = |brokers: &[WireBrokerId]| brokers.iter().map(|id| id.0).collect();
        self.reports.insert(reporter, (asked_at, response.brokers.iter().map(|broker| broker.node_id.0).collect()));
        self.listed.insert(reporter, response.topics.iter().map(|topic| TopicId(topic.topic_id)).collect());
        self.partitions.retain(|_, state| self.listed.values().any(|topics| topics.contains(&state.topic_id)));
        for topic in &response.topics {
            let Some(name) = &topic.name else { continue };
            for partition in &topic.partitions {
                let leader = Some(partition.leader_id.0).filter(|id| *id >= 0);
                let view =
                    PartitionView { leader, replicas: ids(&partition.replica_nodes), isr: ids(&partition.isr_nodes) };
                let topic_id = TopicId(topic.topic_id);
                let leader_epoch = LeaderEpoch(partition.leader_epoch);
                let tp = PartitionName::new(name.as_str(), PartitionIndex(partition.partition_index));
                self.record_partition(reporter, tp, PartitionState { topic_id, leader_epoch, view });
            }
        }
    }

    fn record_partition(&mut self, reporter: i32, tp: PartitionName, new: PartitionState) {
        let known = self.partitions.get(&tp).filter(|known| known.topic_id == new.topic_id);
        let is_from_leader = new.view.leader == Some(reporter);
        if known.is_some_and(|known| (new.leader_epoch, is_from_leader) <= (known.leader_epoch, false)) {
            return;
        }
        if let Some(leader) = new.view.leader {
            let (last, changes) = self.leaders.entry(tp.clone()).or_insert((leader, 0));
            *changes += u64::from(known.is_some() && *last != leader);
            *last = leader;
        }
        self.partitions.insert(tp, new);
    }

    /// Returns the state of a partition, if it exists.
    pub fn partition(&self, tp: &PartitionName) -> Option<&PartitionView> {
        self.partitions.get(tp).map(|state| &state.view)
    }

    /// Returns all partitions, including those of internal topics.
    pub fn partitions(&self) -> impl Iterator<Item = (&PartitionName, &PartitionView)> {
        self.partitions.iter().map(|(tp, state)| (tp, &state.view))
    }

    /// Returns the leader of the partition that stores a group.
    pub fn group_coordinator(&self, group: &str) -> Option<i32> {
        self.coordinator(OFFSETS_TOPIC, group)
    }

    /// Returns the leader of the partition that stores a share group's state of a partition.
    pub fn share_coordinator(&self, group: &str, name: &PartitionName) -> Option<i32> {
        let tp = TopicPartition { topic_id: self.partitions.get(name)?.topic_id, partition: name.partition };
        self.coordinator(SHARE_STATE_TOPIC, &SharePartitionKey { group_id: group.into(), tp }.to_string())
    }

    fn coordinator(&self, topic: &str, key: &str) -> Option<i32> {
        let count = self.partitions.keys().filter(|tp| &*tp.topic == topic).count();
        self.partition(&PartitionName::new(topic, partition_for(key, count)))?.leader
    }

    /// Returns the number of times that a partition of the selected topics got another leader.
    pub fn leader_changes(&self, is_selected: impl Fn(&str) -> bool) -> u64 {
        self.leaders.iter().filter(|(tp, _)| is_selected(&tp.topic)).map(|(_, (_, changes))| changes).sum()
    }

    /// Returns the brokers that a broker lists as unfenced, if it has answered a request that was sent after `since`.
    pub fn brokers_known_to(&self, id: i32, since: time::Instant) -> Option<&[i32]> {
        self.reports.get(&id).filter(|(asked_at, _)| *asked_at >= since).map(|(_, brokers)| brokers.as_slice())
    }

    /// Describes one of the `brokers` that has not listed them all since that time, or else a selected partition without
    /// a leader or with a short ISR.
    pub fn unhealthy(&self, brokers: &[i32], since: time::Instant, is_selected: PartitionFilter<'_>) -> Option<String> {
        let lists_all = |known: &[i32]| brokers.iter().all(|id| known.contains(id));
        if let Some(id) = brokers.iter().find(|id| !self.brokers_known_to(**id, since).is_some_and(lists_all)) {
            return Some(format!("broker {id} does not respond, or does not list all brokers"));
        }
        let is_short = |view: &PartitionView| view.leader.is_none() || view.isr.len() < view.replicas.len();
        let short = self.partitions().find(|(tp, view)| is_selected(tp, view) && is_short(view));
        short.map(|(tp, _)| format!("{tp} is offline or under-replicated"))
    }

    /// Returns whether polling shows the value of a measure.
    pub fn shows(measure: &Measure) -> bool {
        use PartitionValue::{HighWatermark, Isr, Leader, LeaderEpoch, Replicas};
        match measure {
            Measure::Partition(value, _) => matches!(value, Leader | Isr | Replicas | LeaderEpoch | HighWatermark),
            Measure::Cluster(ClusterValue::OfflinePartitions | ClusterValue::UnderReplicatedPartitions) => true,
            Measure::Selected(selector) => selector.partition().is_some() || !selector.is_elected(),
            Measure::PartitionCount(_) | Measure::Group(GroupValue::Coordinator, _) | Measure::Struck(_) => true,
            _ => false,
        }
    }

    /// Returns the value that a condition tests. A high watermark is polled from the first call on.
    pub fn measure(&mut self, measure: &Measure) -> Option<Value> {
        let count = |is_short: fn(&PartitionView) -> bool| {
            Value::of_count(self.partitions().filter(|(_, view)| view.leader.is_none() || is_short(view)).count())
        };
        Some(match measure {
            Measure::Partition(PartitionValue::HighWatermark, Partitions::One(tp)) => {
                Value::Number((*self.high_watermarks.entry(tp.clone()).or_default())?)
            }
            Measure::Partition(value, Partitions::One(tp)) => {
                let PartitionState { leader_epoch, view, .. } = self.partitions.get(tp)?;
                match value {
                    PartitionValue::Leader => Value::of_node(view.leader),
                    PartitionValue::Isr => Value::of_nodes(view.isr.iter().copied()),
                    PartitionValue::Replicas => Value::of_nodes(view.replicas.iter().copied()),
                    PartitionValue::LeaderEpoch => Value::Number(leader_epoch.0.into()),
                    _ => return None,
                }
            }
            Measure::PartitionCount(topic) => {
                Value::of_count(self.partitions().filter(|(tp, _)| tp.topic == *topic).count())
            }
            Measure::Group(GroupValue::Coordinator, group) => Value::of_node(self.group_coordinator(group)),
            Measure::Cluster(ClusterValue::OfflinePartitions) => count(|_| false),
            Measure::Cluster(ClusterValue::UnderReplicatedPartitions) => {
                count(|view| view.isr.len() < view.replicas.len())
            }
            _ => return None,
        })
    }

    /// Returns the partitions whose high watermark is polled and that this broker leads.
    fn watched_on(&self, id: i32) -> Vec<PartitionName> {
        let leads = |tp: &&PartitionName| self.partition(tp).is_some_and(|view| view.leader == Some(id));
        self.high_watermarks.keys().filter(leads).cloned().collect()
    }
}

/// Polls the brokers of a cluster. Clones share the state.
#[derive(Clone)]
pub struct ClusterMonitor {
    observed: Arc<Lock<ObservedCluster>>,
    _polling: Arc<ShutdownTrigger>,
}

impl ClusterMonitor {
    /// Polls every broker until the last clone is dropped.
    ///
    /// # Errors
    /// The cluster's credentials cannot be read.
    pub fn start(cluster: &LocalCluster) -> Result<Self, SupervisorError> {
        let observed = Arc::new(Lock::new(LockRank::ObservedCluster, ObservedCluster::default()));
        let (polling, shutdown) = sync::shutdown();
        for node in cluster.brokers() {
            let node = node.clone();
            let observed = observed.clone();
            let shutdown = shutdown.clone();
            let options = cluster.client_options()?.connection;
            task::spawn("cluster-monitor", async move {
                while !shutdown.is_requested() {
                    // The broker is down, paused or not ready.
                    select(pin!(poll(&observed, &node, options.clone())), pin!(shutdown.requested())).await;
                    time::sleep(POLL_INTERVAL).await;
                }
            });
        }
        Ok(Self { observed, _polling: Arc::new(polling) })
    }

    /// Locks the state.
    pub fn observed(&self) -> LockGuard<'_, ObservedCluster> {
        self.observed.lock()
    }

    /// Starts to poll the high watermarks that these measures read, and waits for their first values up to a `limit`.
    pub async fn poll_high_watermarks(&self, measures: &[&Measure], limit: Duration) {
        let is_read = |tp: &PartitionName| {
            let is_of_topic = |it: &&Measure| matches!(it, Measure::Partition(PartitionValue::HighWatermark, of) if *of.topic() == tp.topic);
            measures.iter().any(is_of_topic)
        };
        let read = Vec::from_iter(self.observed().partitions().map(|(tp, _)| tp.clone()).filter(is_read));
        let is_unknown =
            |tp: &&PartitionName| self.observed().measure(&PartitionValue::HighWatermark.of((*tp).clone())).is_none();
        let since = time::now();
        while read.iter().filter(is_unknown).count() > 0 && since.elapsed() < limit {
            time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until nothing is [`ObservedCluster::unhealthy`] about these nodes and the selected partitions.
    ///
    /// # Errors
    /// One of the nodes has exited, or the `limit` has passed.
    pub async fn wait_until_healthy(
        &self,
        (cluster, nodes): (&LocalCluster, &[i32]),
        limit: Duration,
        is_selected: PartitionFilter<'_>,
    ) -> Result<(), String> {
        let brokers: Vec<i32> = cluster.brokers().map(|node| node.id).filter(|id| nodes.contains(id)).collect();
        let since = time::now();
        loop {
            if let Some(&id) = nodes.iter().find(|id| cluster.pid(**id).is_none())
                && cluster.has_exited(id).await
            {
                return Err(format!("node {id} exited: see {}", cluster.log_file(id).display()));
            }
            let Some(reason) = self.observed().unhealthy(&brokers, since, is_selected) else { return Ok(()) };
            if since.elapsed() > limit {
                return Err(format!("after {} s, {reason}", limit.as_secs()));
            }
            time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Polls a broker over one connection, until that fails.
async fn poll(state: &Lock<ObservedCluster>, node: &LocalNode, options: ConnectionOptions) -> Result<(), ClientError> {
    let connection = Connection::connect(&format!("127.0.0.1:{}", node.kafka_port), options).await?;
    loop {
        let asked_at = time::now();
        let response = connection.call(&MetadataRequest::default().with_topics(None)).await?;
        state.lock().record_metadata(node.id, asked_at, &response);
        let watched = state.lock().watched_on(node.id);
        for tp in watched {
            let offset = high_watermark(&connection, &tp).await?;
            state.lock().high_watermarks.entry(tp).and_modify(|highest| *highest = offset.max(*highest));
        }
        time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns a partition's high watermark, or `None` if the broker does not lead it.
async fn high_watermark(connection: &Connection, tp: &PartitionName) -> Result<Option<i64>, ClientError> {
    let partition = ListOffsetsPartition::default().with_partition_index(tp.partition.0).with_timestamp(LATEST);
    let topic = ListOffsetsTopic::default().with_name(topic_name(&tp.topic)).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default().with_replica_id(WireBrokerId(-1)).with_topics(vec![topic]);
    let response = connection.call(&request).await?;
    let listed = response.topics.first().and_then(|topic| topic.partitions.first());
    Ok(listed.filter(|partition| partition.error_code == 0).map(|partition| partition.offset))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn orders() -> PartitionName {
        PartitionName::new("orders", PartitionIndex(0))
    }

    fn report(observed: &mut ObservedCluster, reporter: i32, (epoch, leader): (i32, Option<i32>), isr: &[i32]) {
        let view = PartitionView { leader, replicas: vec![1, 2, 3], isr: isr.to_vec() };
        let state = PartitionState { topic_id: TopicId::ZERO, leader_epoch: LeaderEpoch(epoch), view };
        observed.record_partition(reporter, orders(), state);
    }

    #[test]
    fn monitor_ignores_stale_metadata_of_isolated_broker() {
        let mut observed = ObservedCluster::default();
        report(&mut observed, 1, (0, Some(1)), &[1, 2, 3]);
        report(&mut observed, 1, (0, Some(1)), &[1, 2]);
        report(&mut observed, 3, (0, Some(1)), &[1, 2, 3]);
        assert_eq!(
            observed.measure(&PartitionValue::Isr.of(orders())).unwrap().to_string(),
            "[1, 2]",
            "only the leader knows its ISR"
        );
        report(&mut observed, 3, (1, Some(2)), &[2]);
        report(&mut observed, 1, (0, Some(1)), &[1, 2]);
        assert_eq!(observed.partition(&orders()).and_then(|view| view.leader), Some(2));
    }

    #[test]
    fn monitor_counts_no_leader_change_when_same_leader_returns() {
        let mut observed = ObservedCluster::default();
        for (epoch, leader) in (0..).zip([Some(1), None, Some(1), None, Some(2), Some(3)]) {
            report(&mut observed, 3, (epoch, leader), &[]);
        }
        assert_eq!([true, false].map(|is_selected| observed.leader_changes(|_| is_selected)), [2, 0]);
    }
}
