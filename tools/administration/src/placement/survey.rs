//! The brokers, replicas and reassignments of a cluster at one time, on which a plan is based.

use super::{
    PlacementError, PlacementSession,
    plan::{PartitionMove, ReplicaAssignment},
};
use client::{
    BrokerId, ClientError, ErrorCode, PartitionName, TopicId,
    admin::{Admin, BrokerDescription, PartitionDescription, Reassignment},
};
use collections::{SortedMap, SortedSet};
use futures_util::future::try_join_all;
use std::time::Duration;

/// The time that a broker has to list its logs. It is short, so that a survey starts again when a broker has failed.
const LOG_SIZES_TIMEOUT: Duration = Duration::from_secs(10);

/// The reassignments in progress.
pub type Reassignments = SortedMap<PartitionName, Reassignment>;

/// Partitions, each with the id of its topic.
pub type DescribedPartitions = SortedMap<PartitionName, (TopicId, PartitionDescription)>;

/// The placement of all replicas, including those of internal topics.
pub struct PlacementSurvey {
    /// The brokers, live or fenced.
    pub brokers: SortedMap<BrokerId, BrokerDescription>,
    /// The partitions as one of the brokers describes them.
    pub partitions: DescribedPartitions,
    /// The reassignments that were in progress during the survey.
    pub running: Reassignments,
    /// The replicas once those reassignments are complete.
    pub assignment: ReplicaAssignment,
    /// The live brokers that receive no new replicas.
    pub cordoned: SortedSet<BrokerId>,
    /// The size of each log on each live broker.
    logs: SortedMap<BrokerId, SortedMap<PartitionName, u64>>,
}

/// Returns the brokers that are registered and not fenced.
pub async fn live_brokers(session: &PlacementSession) -> Result<SortedSet<BrokerId>, ClientError> {
    Ok(session.admin.describe_cluster().await?.brokers.iter().map(|broker| broker.broker_id).collect())
}

/// Describes the partitions of those of the topics that still exist.
pub async fn describe(session: &PlacementSession, topics: &[String]) -> Result<DescribedPartitions, ClientError> {
    let mut partitions = DescribedPartitions::new();
    for (name, outcome) in session.admin.describe_topics(topics).await? {
        let topic = match outcome {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => continue,
            outcome => outcome?,
        };
        for partition in topic.partitions {
            partitions.insert(PartitionName::new(&name, partition.partition), (topic.topic_id, partition));
        }
    }
    Ok(partitions)
}

impl PlacementSurvey {
    /// Asks the controller and every live broker.
    pub async fn take(session: &PlacementSession) -> Result<Self, ClientError> {
        let brokers = session.admin.list_brokers().await?.into_iter();
        let brokers: SortedMap<_, _> = brokers.map(|broker| (broker.broker_id, broker)).collect();
        let live = brokers.values().filter(|broker| !broker.is_fenced).map(|broker| broker.broker_id);
        let admin = &Admin::new(session.cluster.clone(), LOG_SIZES_TIMEOUT);
        let sizes = live.map(|id| async move { admin.log_sizes(id, None).await.map(|sizes| (id, sizes)) });
        let logs: SortedMap<_, _> = try_join_all(sizes).await?.into_iter().collect();
        let cordons = try_join_all(logs.keys().map(|id| admin.is_cordoned(*id))).await?;
        let cordoned = logs.keys().zip(cordons).filter_map(|(id, is_cordoned)| is_cordoned.then_some(*id)).collect();
        // A partition that is being reassigned is described with its old and its new replicas. The two lists also
        // cover a reassignment that starts or ends in between.
        let mut running = session.admin.list_partition_reassignments().await?;
        let topics: Vec<String> = session.admin.list_topics().await?.into_iter().map(|topic| topic.name).collect();
        let partitions = describe(session, &topics).await?;
        running.extend(session.admin.list_partition_reassignments().await?);
        let assignment = partitions.iter().map(|(tp, (_, described))| {
            (tp.clone(), running.get(tp).map_or(&described.replicas, |reassignment| &reassignment.target).clone())
        });
        let assignment = assignment.collect();
        Ok(Self { brokers, partitions, running, assignment, cordoned, logs })
    }

    /// Returns whether the broker is registered and not fenced.
    pub fn is_live(&self, id: BrokerId) -> bool {
        self.brokers.get(&id).is_some_and(|broker| !broker.is_fenced)
    }

    /// Returns the size in bytes of the leader's log, or 0 without a leader.
    pub fn size(&self, tp: &PartitionName) -> u64 {
        let leader = self.partitions.get(tp).and_then(|(_, described)| described.leader);
        leader.and_then(|id| self.logs.get(&id)?.get(tp).copied()).unwrap_or_default()
    }

    /// Returns the number of bytes that a move copies.
    pub fn bytes_to_copy(&self, change: &PartitionMove) -> u64 {
        self.size(&change.tp) * change.adding().count() as u64
    }

    /// Returns the number of bytes by which the new replicas of a reassignment are behind the leader.
    pub fn bytes_left(&self, tp: &PartitionName, reassignment: &Reassignment) -> u64 {
        let copied = |id: BrokerId| self.logs.get(&id).and_then(|logs| logs.get(tp)).copied().unwrap_or_default();
        reassignment.adding().map(|id| self.size(tp).saturating_sub(copied(id))).sum()
    }

    /// Counts a broker's replicas, including those that a reassignment has yet to remove.
    pub fn replicas_on(&self, id: BrokerId) -> usize {
        self.partitions.values().filter(|(_, described)| described.replicas.contains(&id)).count()
    }

    /// Returns the partitions that have a log on a live broker but are not described. Metadata omits the topics that
    /// ACLs hide.
    pub fn hidden_partitions(&self) -> SortedSet<&PartitionName> {
        self.logs.values().flat_map(SortedMap::keys).filter(|tp| !self.partitions.contains_key(*tp)).collect()
    }

    /// Checks that the broker has no replica of a hidden partition. A broker that is down may have one of each.
    pub fn check_nothing_hidden(&self, id: BrokerId) -> Result<(), PlacementError> {
        let may_have = |tp: &&PartitionName| self.logs.get(&id).is_none_or(|logs| logs.contains_key(*tp));
        let Some(tp) = self.hidden_partitions().into_iter().find(may_have) else { return Ok(()) };
        Err(PlacementError::HiddenReplica { id, tp: tp.clone() })
    }

    /// Checks that a broker is registered or has replicas.
    pub fn require_broker(&self, id: BrokerId) -> Result<(), PlacementError> {
        if self.brokers.contains_key(&id) || self.replicas_on(id) > 0 {
            return Ok(());
        }
        Err(self.no_such_broker(id))
    }

    /// Returns the error for an id that is not that of a broker.
    pub fn no_such_broker(&self, id: BrokerId) -> PlacementError {
        PlacementError::NoSuchBroker { id, known: self.brokers.keys().copied().collect() }
    }
}
