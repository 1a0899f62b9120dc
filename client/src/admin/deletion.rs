//! DeleteRecords: advances the log start offset of partitions, with one request per leader.

use super::{Admin, LeaderResults};
use crate::ClientError;
use crate::PartitionName;
use crate::wire::by_topic;
use collections::SortedMap;
use protocol::ids::{Offset, PartitionIndex};
use protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use protocol::messages::{DeleteRecordsRequest, DeleteRecordsResponse};

/// The offset that stands for the high watermark in a DeleteRecords request.
const HIGH_WATERMARK: i64 = -1;

/// The result for each partition: its low watermark, the lowest log start offset among the live replicas.
pub type DeleteRecordsResults = LeaderResults<Offset>;

type RecordsToDelete = SortedMap<PartitionName, Option<Offset>>;

impl Admin {
    /// Deletes the records before the given offset in each partition; `None` deletes up to the high watermark
    /// (KIP-107). Follows leader changes until the timeout.
    ///
    /// # Errors
    /// When no broker responds. An error for a single partition is returned in that partition's result.
    pub async fn delete_records(&self, partitions: &RecordsToDelete) -> Result<DeleteRecordsResults, ClientError> {
        let request = |led: &[PartitionName]| request(led, partitions, self.attempt_timeout_ms());
        self.call_leaders(partitions.keys().cloned().collect(), request, parse_results).await
    }
}

fn request(led: &[PartitionName], offsets: &RecordsToDelete, timeout_ms: i32) -> DeleteRecordsRequest {
    let partitions = led.iter().map(|name| {
        let offset = offsets[name].map_or(HIGH_WATERMARK, |offset| offset.0);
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
