//! The copier's requests. Fetches and appends go to one leader, and name topics by id, so that none reaches a recreated
//! topic.

use crate::{STEP_TIMEOUT, admin, configs::DescribedConfigs};
use bytes::Bytes;
use client::{
    ClientError, Cluster, Consumer, ConsumerOptions, ErrorCode, IsolationLevel, PartitionName, admin::ConfigResource,
    cluster::ConnectionPurpose,
};
use collections::{SortedMap, SortedSet};
use protocol::{
    ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition, WallMillis},
    messages::{
        FetchRequest, ProduceRequest,
        fetch_request::{FetchPartition, FetchTopic},
        fetch_response::PartitionData,
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    record_batch::mirroring::as_mirror_append,
};
use std::{ops::Range, time::Duration};

/// The most partitions, topics, groups or ACLs in one request.
pub(crate) const ENTRIES_MAX: usize = 500;
/// The first version of Fetch with topic ids (KIP-516).
pub(crate) const FETCH_VERSION_MIN: i16 = 13;
const FETCH_BYTES_MAX: i32 = 4 << 20;
const FETCH_WAIT_MS: i32 = 1_000;
const APPEND_TIMEOUT_MS: i32 = 10_000;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const READ_COMMITTED: i8 = 1;
const ACKS_ALL: i16 = -1;

/// The result of a request for each of its partitions.
pub(crate) struct PartitionResults<T>(Result<SortedMap<TopicPartition, Result<T, ClientError>>, ClientError>);

impl<T> PartitionResults<T> {
    pub fn take(&mut self, tp: TopicPartition) -> Result<T, ClientError> {
        let results = self.0.as_mut().map_err(|error| error.clone())?;
        // A source that throttles a fetch leaves out all partitions (KIP-219).
        let omitted = || ClientError::Broker {
            code: ErrorCode::ThrottlingQuotaExceeded,
            message: Some("the response lacks the partition".to_owned()),
        };
        results.remove(&tp).unwrap_or_else(|| Err(omitted()))
    }
}

/// One partition of a fetch.
pub(crate) struct FetchEntry {
    pub tp: TopicPartition,
    pub offset: Offset,
    pub current_leader_epoch: LeaderEpoch,
    pub last_fetched_epoch: Option<LeaderEpoch>,
    /// Whether the leader is known to have records at the offset.
    pub expects_records: bool,
}

/// Fetches committed records, the first partitions first. It waits only for records that exist, as in tiered storage,
/// because other routes share the connection.
pub(crate) async fn fetch(
    cluster: &Cluster,
    leader: BrokerId,
    entries: &[FetchEntry],
) -> PartitionResults<PartitionData> {
    let mut request = FetchRequest::default().with_max_bytes(FETCH_BYTES_MAX).with_isolation_level(READ_COMMITTED);
    if entries.iter().any(|entry| entry.expects_records) {
        request = request.with_min_bytes(1).with_max_wait_ms(FETCH_WAIT_MS);
    }
    for entry in entries {
        let partition = FetchPartition::default()
            .with_partition(entry.tp.partition.0)
            .with_fetch_offset(entry.offset.0)
            .with_current_leader_epoch(entry.current_leader_epoch.0)
            .with_last_fetched_epoch(entry.last_fetched_epoch.unwrap_or(LeaderEpoch::UNKNOWN).0)
            .with_partition_max_bytes(FETCH_BYTES_MAX);
        request.topics.push(FetchTopic::default().with_topic_id(entry.tp.topic_id.0).with_partitions(vec![partition]));
    }
    PartitionResults(send_fetch(cluster, leader, &request).await)
}

async fn send_fetch(
    cluster: &Cluster,
    leader: BrokerId,
    request: &FetchRequest,
) -> Result<SortedMap<TopicPartition, Result<PartitionData, ClientError>>, ClientError> {
    let mut results = SortedMap::new();
    if request.topics.is_empty() {
        return Ok(results);
    }
    let connection = cluster.connection(leader, ConnectionPurpose::Fetch, CONNECT_TIMEOUT).await?;
    let response = connection.call_while_receiving(request).await;
    let response = response.inspect_err(|error| error.close_on_timeout(&connection))?;
    connection.throttle(response.throttle_time_ms);
    ClientError::check(response.error_code, None)?;

    for topic in response.responses {
        for data in topic.partitions {
            let tp =
                TopicPartition { topic_id: TopicId(topic.topic_id), partition: PartitionIndex(data.partition_index) };
            results.insert(tp, ClientError::check(data.error_code, None).map(|()| data));
        }
    }
    Ok(results)
}

/// Appends batches to mirrors, and returns the committed offsets of each. A partition may have no batches.
pub(crate) async fn append(
    cluster: &Cluster,
    leader: BrokerId,
    entries: Vec<(TopicPartition, Bytes)>,
) -> PartitionResults<Range<Offset>> {
    let mut request =
        as_mirror_append(ProduceRequest::default().with_acks(ACKS_ALL).with_timeout_ms(APPEND_TIMEOUT_MS));
    for (tp, batches) in entries {
        let data = PartitionProduceData::default().with_index(tp.partition.0).with_records(Some(batches));
        request
            .topic_data
            .push(TopicProduceData::default().with_topic_id(tp.topic_id.0).with_partition_data(vec![data]));
    }
    PartitionResults(send_append(cluster, leader, &request).await)
}

async fn send_append(
    cluster: &Cluster,
    leader: BrokerId,
    request: &ProduceRequest,
) -> Result<SortedMap<TopicPartition, Result<Range<Offset>, ClientError>>, ClientError> {
    let mut results = SortedMap::new();
    if request.topic_data.is_empty() {
        return Ok(results);
    }
    let connection = cluster.connection(leader, ConnectionPurpose::Produce, CONNECT_TIMEOUT).await?;
    let response = connection.call(request).await;
    let response = response.inspect_err(|error| error.close_on_timeout(&connection))?;
    connection.throttle(response.throttle_time_ms);

    for topic in &response.responses {
        for result in &topic.partition_responses {
            let tp = TopicPartition { topic_id: TopicId(topic.topic_id), partition: PartitionIndex(result.index) };
            let offsets = Offset(result.log_start_offset)..Offset(result.base_offset);
            results
                .insert(tp, ClientError::check(result.error_code, result.error_message.as_deref()).map(|()| offsets));
        }
    }
    Ok(results)
}

/// Returns the first offset of each partition from a time on, or without one, its log start offset.
pub(crate) async fn first_offsets(
    cluster: &Cluster,
    names: &[PartitionName],
    since: Option<WallMillis>,
) -> Result<SortedMap<PartitionName, Offset>, ClientError> {
    let lookup = offset_lookup(cluster, IsolationLevel::ReadCommitted);
    let Some(since) = since else { return lookup.beginning_offsets(names, STEP_TIMEOUT).await };

    // The end counts if no record is that recent. Asked second, it could be past a record that has just arrived.
    let mut offsets = lookup.end_offsets(names, STEP_TIMEOUT).await?;
    let timestamps = SortedMap::from_iter(names.iter().map(|name| (name.clone(), since)));
    for (name, found) in lookup.offsets_for_times(timestamps, STEP_TIMEOUT).await? {
        if let Some(found) = found {
            offsets.insert(name, found.offset);
        }
    }
    Ok(offsets)
}

/// Returns the configs of each topic, or the error for that topic.
pub(crate) async fn topic_configs(
    cluster: &Cluster,
    names: &SortedSet<String>,
) -> Result<SortedMap<String, Result<DescribedConfigs, ClientError>>, ClientError> {
    let mut results = SortedMap::new();
    let mut resources = Vec::new();
    for name in names {
        results.insert(name.clone(), Err(ClientError::UnknownTopic { topic: name.clone() }));
        resources.push(ConfigResource::Topic(name.clone()));
    }

    for resources in resources.chunks(ENTRIES_MAX) {
        let described = admin(cluster).describe_configs(resources).await?;
        for description in described {
            if let ConfigResource::Topic(name) = description.resource {
                results.insert(name, description.entries);
            }
        }
    }
    Ok(results)
}

/// Returns a consumer that only looks up offsets.
pub(crate) fn offset_lookup(cluster: &Cluster, isolation_level: IsolationLevel) -> Consumer {
    Consumer::new(cluster.clone(), ConsumerOptions { isolation_level, ..ConsumerOptions::default() })
}
