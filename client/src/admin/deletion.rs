//! DeleteRecords: advances the log start offset of partitions, with one request per leader.

use super::{ATTEMPT_TIMEOUT, Admin, back_off, metadata_request};
use crate::PartitionName;
use crate::error::ClientError;
use crate::wire::by_topic;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, Offset, PartitionIndex};
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};
use runtime::time::{self, Instant};
use std::collections::{BTreeMap, BTreeSet};

/// The offset that stands for the high watermark in a DeleteRecords request.
const HIGH_WATERMARK: i64 = -1;

/// The result for each partition: its low watermark, the lowest log start offset among the live replicas.
pub type DeleteRecordsResults = BTreeMap<PartitionName, Result<Offset, ClientError>>;

type RecordsToDelete = BTreeMap<PartitionName, Option<Offset>>;

impl Admin {
    /// Deletes the records before the given offset in each partition; `None` deletes up to the high watermark
    /// (KIP-107). Follows leader changes until the timeout.
    ///
    /// # Errors
    /// When no broker responds. An error for a single partition is returned in that partition's result.
    pub async fn delete_records(&self, partitions: &RecordsToDelete) -> Result<DeleteRecordsResults, ClientError> {
        let deadline = time::now() + self.timeout;
        let (mut remaining, mut results) = (partitions.clone(), DeleteRecordsResults::new());
        let mut failures = 0u32;
        loop {
            let (leaders, failed) = self.leaders_of(&remaining, deadline).await?;
            results.extend(failed);
            for (leader, offsets) in by_leader(&remaining, &leaders) {
                let request = request(&offsets, self.attempt_timeout_ms());
                let attempt_deadline = deadline.min(time::now() + ATTEMPT_TIMEOUT);
                match self.call_broker(leader, &request, attempt_deadline).await {
                    Ok(response) => results.extend(parse_results(&response)),
                    Err(error) => results.extend(offsets.into_keys().map(|name| (name, Err(error.clone())))),
                }
            }
            remaining.retain(|name, _| match results.get(name) {
                // An unknown topic is not retried, although a fetch would retry it.
                Some(Err(error)) => error.is_retriable() && error.code() != Some(ErrorCode::UnknownTopicOrPartition),
                Some(Ok(_)) => false,
                None => true,
            });
            if remaining.is_empty() || !back_off(deadline, &mut failures).await {
                let no_leader = |name: PartitionName| {
                    let (topic, partition) = (name.topic.to_string(), name.partition.0);
                    (name, Err(ClientError::NoLeader { topic, partition }))
                };
                remaining.retain(|name, _| !results.contains_key(name));
                results.extend(remaining.into_keys().map(no_leader));
                return Ok(results);
            }
        }
    }

    /// Returns the leaders of the partitions, and an error for each partition whose metadata lookup failed.
    async fn leaders_of(
        &self,
        partitions: &RecordsToDelete,
        deadline: Instant,
    ) -> Result<(BTreeMap<PartitionName, BrokerId>, DeleteRecordsResults), ClientError> {
        let topics: BTreeSet<&str> = partitions.keys().map(|name| &*name.topic).collect();
        let request = metadata_request(topics.into_iter());
        let response = self.call(&request, deadline).await?;
        let (mut leaders, mut failed) = (BTreeMap::new(), DeleteRecordsResults::new());
        for name in partitions.keys() {
            let topic = response
                .topics
                .iter()
                .find(|topic| topic.name.as_ref().is_some_and(|found| found.as_str() == &*name.topic));
            let unknown = ErrorCode::UnknownTopicOrPartition.code();
            let Some(topic) = topic.filter(|topic| topic.error_code == ErrorCode::None.code()) else {
                let code = topic.map_or(unknown, |topic| topic.error_code);
                failed.extend(ClientError::from_code(code, None).map(|error| (name.clone(), Err(error))));
                continue;
            };
            match topic.partitions.iter().find(|partition| partition.partition_index == name.partition.0) {
                Some(partition) if partition.leader_id.0 >= 0 => {
                    leaders.insert(name.clone(), partition.leader_id.into());
                }
                // The partition currently has no leader.
                Some(_) => {}
                None => failed.extend(ClientError::from_code(unknown, None).map(|error| (name.clone(), Err(error)))),
            }
        }
        Ok((leaders, failed))
    }
}

fn by_leader(
    offsets: &RecordsToDelete,
    leaders: &BTreeMap<PartitionName, BrokerId>,
) -> BTreeMap<BrokerId, RecordsToDelete> {
    let mut split: BTreeMap<BrokerId, RecordsToDelete> = BTreeMap::new();
    for (name, before) in offsets {
        if let Some(leader) = leaders.get(name) {
            split.entry(*leader).or_default().insert(name.clone(), *before);
        }
    }
    split
}

fn request(offsets: &RecordsToDelete, timeout_ms: i32) -> DeleteRecordsRequest {
    let partitions = offsets.iter().map(|(name, before)| {
        let offset = before.map_or(HIGH_WATERMARK, |offset| offset.0);
        (name, DeleteRecordsPartition::default().with_partition_index(name.partition.0).with_offset(offset))
    });
    let topics =
        by_topic(partitions, |name, entries| DeleteRecordsTopic::default().with_name(name).with_partitions(entries));
    DeleteRecordsRequest::default().with_topics(topics).with_timeout_ms(timeout_ms)
}

fn parse_results(response: &DeleteRecordsResponse) -> DeleteRecordsResults {
    let mut results = DeleteRecordsResults::new();
    for topic in &response.topics {
        for partition in &topic.partitions {
            let name = PartitionName::new(topic.name.as_str(), PartitionIndex(partition.partition_index));
            let error = ClientError::from_code(partition.error_code, None);
            results.insert(name, error.map_or(Ok(Offset(partition.low_watermark)), Err));
        }
    }
    results
}
