//! The admin requests of `gregor broker` that need more than the admin client offers. Each makes one attempt, and
//! [`retry`] repeats a whole step.

use super::plan::PartitionMove;
use crate::session::{Session, WaitNotice};
use client::{BrokerId, ClientError, Connection, PartitionIndex, PartitionName, cluster::ConnectionPurpose};
use protocol::messages::{
    AlterPartitionReassignmentsRequest, DescribeClusterRequest, DescribeLogDirsRequest,
    ListPartitionReassignmentsRequest, Request, StrBytes, WireBrokerId,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    describe_log_dirs_request::DescribableLogDirTopic,
    topic_name,
};
use runtime::time;
use std::{collections::BTreeMap, time::Duration};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The time that the controller has for a request.
const CONTROLLER_TIMEOUT_MS: i32 = 15_000;
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The reassignments in progress.
pub type Reassignments = BTreeMap<PartitionName, Reassignment>;

/// A reassignment in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The replicas that had the partition before.
    pub sources: Vec<BrokerId>,
    /// The replicas afterwards, preferred leader first.
    pub target: Vec<BrokerId>,
}

impl Reassignment {
    /// Returns the brokers that copy the partition.
    pub fn adding(&self) -> impl Iterator<Item = BrokerId> {
        self.target.iter().copied().filter(|id| !self.sources.contains(id))
    }
}

/// A broker that the controller knows.
pub struct RegisteredBroker {
    /// Its `broker.rack`.
    pub rack: Option<String>,
    /// False if it is fenced.
    pub is_live: bool,
}

/// Repeats a step until it succeeds, and meanwhile says what fails.
///
/// # Errors
/// An error that is not retriable, or the last one when `limit` has passed.
pub async fn retry<T>(
    limit: Duration,
    mut step: impl AsyncFnMut() -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let (started_at, mut notice) = (time::now(), WaitNotice::default());
    loop {
        match Box::pin(step()).await {
            Err(error) if error.is_retriable() && started_at.elapsed() < limit => notice.show(error.to_string()),
            result => return result,
        }
        time::sleep(RETRY_PAUSE).await;
    }
}

async fn send<R: Request>(connection: Connection, make: impl FnOnce(i16) -> R) -> Result<R::Response, ClientError> {
    let version = connection.version_of::<R>()?;
    connection.call_at(version, &make(version)).await.inspect_err(|error| error.close_on_timeout(&connection))
}

fn check(code: i16, message: Option<&StrBytes>) -> Result<(), ClientError> {
    ClientError::from_code(code, message.map(ToString::to_string)).map_or(Ok(()), Err)
}

fn by_topic<'a, T>(entries: impl Iterator<Item = (&'a PartitionName, T)>) -> BTreeMap<&'a str, Vec<T>> {
    let mut topics: BTreeMap<&str, Vec<T>> = BTreeMap::new();
    for (tp, entry) in entries {
        topics.entry(&*tp.topic).or_default().push(entry);
    }
    topics
}

/// Returns the brokers, including the fenced ones if the cluster reports them (KIP-1073).
pub async fn brokers(session: &Session) -> Result<BTreeMap<BrokerId, RegisteredBroker>, ClientError> {
    let request = |version: i16| DescribeClusterRequest::default().with_include_fenced_brokers(version >= 2);
    let response = send(session.cluster.any_connection(CONNECT_TIMEOUT).await?, request).await?;
    check(response.error_code, response.error_message.as_ref())?;
    let brokers = response.brokers.iter().map(|broker| {
        let rack = broker.rack.as_ref().map(ToString::to_string);
        (BrokerId::from(broker.broker_id), RegisteredBroker { rack, is_live: !broker.is_fenced })
    });
    Ok(brokers.collect())
}

/// Returns the reassignments in progress. The active controller answers, so they are never out of date.
pub async fn reassignments(session: &Session) -> Result<Reassignments, ClientError> {
    let request = ListPartitionReassignmentsRequest::default().with_topics(None).with_timeout_ms(CONTROLLER_TIMEOUT_MS);
    let response = send(session.cluster.any_connection(CONNECT_TIMEOUT).await?, |_| request).await?;
    check(response.error_code, response.error_message.as_ref())?;
    let mut running = Reassignments::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            let without = |excluded: &[WireBrokerId]| -> Vec<BrokerId> {
                partition.replicas.iter().filter(|id| !excluded.contains(id)).map(|id| BrokerId(id.0)).collect()
            };
            running.insert(
                PartitionName::new(topic.name.as_str(), PartitionIndex(partition.partition_index)),
                Reassignment {
                    sources: without(&partition.adding_replicas),
                    target: without(&partition.removing_replicas),
                },
            );
        }
    }
    Ok(running)
}

/// Starts reassignments, and returns those that the controller rejects. If it can, it rejects a change of the
/// replication factor (KIP-860), which a plan from stale metadata might contain.
pub async fn reassign(
    session: &Session,
    moves: &[PartitionMove],
) -> Result<BTreeMap<PartitionName, ClientError>, ClientError> {
    let partitions = moves.iter().map(|change| {
        let replicas = change.to.iter().map(|id| WireBrokerId(id.0)).collect();
        let partition = ReassignablePartition::default().with_partition_index(change.tp.partition.0);
        (&change.tp, partition.with_replicas(Some(replicas)))
    });
    let topics = by_topic(partitions)
        .into_iter()
        .map(|(name, partitions)| ReassignableTopic::default().with_name(topic_name(name)).with_partitions(partitions));
    let request = AlterPartitionReassignmentsRequest::default()
        .with_topics(topics.collect())
        .with_timeout_ms(CONTROLLER_TIMEOUT_MS);
    let request = |version: i16| request.with_allow_replication_factor_change(version == 0);
    let response = send(session.cluster.any_connection(CONNECT_TIMEOUT).await?, request).await?;
    check(response.error_code, response.error_message.as_ref())?;
    let mut rejected = BTreeMap::new();
    for topic in &response.responses {
        for partition in &topic.partitions {
            if let Err(error) = check(partition.error_code, partition.error_message.as_ref()) {
                let tp = PartitionName::new(topic.name.as_str(), PartitionIndex(partition.partition_index));
                rejected.insert(tp, error);
            }
        }
    }
    Ok(rejected)
}

/// Returns the size in bytes of a broker's logs: of all, or only of those of some partitions.
pub async fn log_sizes(
    session: &Session,
    broker: BrokerId,
    only: Option<&[&PartitionName]>,
) -> Result<BTreeMap<PartitionName, u64>, ClientError> {
    let topics = only.map(|partitions| {
        let topics = by_topic(partitions.iter().map(|tp| (*tp, tp.partition.0))).into_iter();
        topics
            .map(|(name, indexes)| {
                DescribableLogDirTopic::default().with_topic(topic_name(name)).with_partitions(indexes)
            })
            .collect()
    });
    let connection = session.cluster.connection(broker, ConnectionPurpose::General, CONNECT_TIMEOUT).await;
    // The broker may be newer than the client's metadata.
    let connection = connection.inspect_err(|_| session.cluster.request_refresh())?;
    let response = send(connection, |_| DescribeLogDirsRequest::default().with_topics(topics)).await?;
    check(response.error_code, None)?;
    let mut sizes = BTreeMap::new();
    for topic in response.results.iter().flat_map(|directory| &directory.topics) {
        for log in topic.partitions.iter().filter(|log| !log.is_future_key) {
            let tp = PartitionName::new(topic.name.as_str(), PartitionIndex(log.partition_index));
            sizes.insert(tp, u64::try_from(log.partition_size).unwrap_or_default());
        }
    }
    Ok(sizes)
}
