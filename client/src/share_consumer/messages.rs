//! Pure. Builds ShareFetch and ShareAcknowledge requests, and reads their responses.
//!
//! A leader sends whole batches, of which the member has acquired only some ranges. An acquired offset without a data
//! record is a gap, which the consumer must acknowledge too. Source: `ShareCompletedFetch`.

use super::acknowledgements::{AcknowledgedRange, Acknowledgements};
use super::deliveries::is_reported;
use super::session::{Partitions, SessionChange, ShareRequest};
use super::{ShareConsumerError, ShareConsumerOptions, ShareRecord};
use crate::consumer::FetchPosition;
use crate::consumer::completed_fetch::{CompletedFetch, FetchConfig};
use crate::wire::{millis_on_wire, text};
use crate::{ClientError, ConsumerOptions, PartitionName};
use collections::SortedMap;
use protocol::error_code::ErrorCode;
use protocol::ids::{BrokerId, Offset, PartitionIndex, TopicId, TopicPartition};
use protocol::messages::share_acknowledge_request::{self, AcknowledgePartition, AcknowledgeTopic};
use protocol::messages::share_fetch_request::{self, FetchPartition, FetchTopic, ForgottenTopic};
use protocol::messages::share_fetch_response::PartitionData;
use protocol::messages::{
    GroupId, ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
};
use protocol::share::AcknowledgeType;
use std::time::Duration;

pub(super) fn topic_partition(topic_id: uuid::Uuid, index: i32) -> TopicPartition {
    TopicPartition { topic_id: TopicId(topic_id), partition: PartitionIndex(index) }
}

/// Splits sorted partitions by topic.
fn by_topic(partitions: &[TopicPartition]) -> impl Iterator<Item = (uuid::Uuid, &[TopicPartition])> {
    partitions.chunk_by(|one, next| one.topic_id == next.topic_id).map(|topic| (topic[0].topic_id.0, topic))
}

impl ShareRequest {
    /// Returns the partitions that the request names, with their acknowledgements.
    fn ranges(&self) -> SortedMap<TopicPartition, Vec<AcknowledgedRange>> {
        let added = self.fetch.iter().flat_map(|change| &change.added);
        let mut ranges: SortedMap<_, _> = added.map(|tp| (*tp, Vec::new())).collect();
        for acknowledgements in &self.acknowledgements {
            ranges.insert(acknowledgements.tp, acknowledgements.ranges());
        }
        ranges
    }

    pub fn to_fetch(
        &self,
        change: &SessionChange,
        options: &ShareConsumerOptions,
        member_id: &str,
        max_records: usize,
    ) -> ShareFetchRequest {
        let ranges = self.ranges();
        let batch = |range: &AcknowledgedRange| {
            share_fetch_request::AcknowledgementBatch::default()
                .with_first_offset(range.first.0)
                .with_last_offset(range.last.0)
                .with_acknowledge_types(vec![range.kind as i8])
        };
        let partition = |tp: &TopicPartition| {
            FetchPartition::default()
                .with_partition_index(tp.partition.0)
                .with_acknowledgement_batches(ranges[tp].iter().map(batch).collect())
        };
        let named = Vec::from_iter(ranges.keys().copied());
        let topics = by_topic(&named).map(|(id, partitions)| {
            FetchTopic::default().with_topic_id(id).with_partitions(partitions.iter().map(partition).collect())
        });
        let forgotten = by_topic(&change.forgotten).map(|(id, partitions)| {
            let indexes = partitions.iter().map(|tp| tp.partition.0);
            ForgottenTopic::default().with_topic_id(id).with_partitions(indexes.collect())
        });
        let max_records = i32::try_from(max_records).unwrap_or(i32::MAX);
        ShareFetchRequest::default()
            .with_group_id(Some(GroupId(text(&options.group_id))))
            .with_member_id(Some(text(member_id)))
            .with_share_session_epoch(self.session_epoch)
            .with_max_wait_ms(millis_on_wire(options.consumer.fetch_max_wait))
            .with_min_bytes(options.consumer.fetch_min_bytes)
            .with_max_bytes(options.consumer.fetch_max_bytes)
            .with_max_records(max_records)
            .with_batch_size(max_records)
            .with_share_acquire_mode(options.acquire_mode as i8)
            .with_topics(topics.collect())
            .with_forgotten_topics_data(forgotten.collect())
    }

    pub fn to_acknowledge(&self, group_id: &str, member_id: &str) -> ShareAcknowledgeRequest {
        let ranges = self.ranges();
        let batch = |range: &AcknowledgedRange| {
            share_acknowledge_request::AcknowledgementBatch::default()
                .with_first_offset(range.first.0)
                .with_last_offset(range.last.0)
                .with_acknowledge_types(vec![range.kind as i8])
        };
        let partition = |tp: &TopicPartition| {
            AcknowledgePartition::default()
                .with_partition_index(tp.partition.0)
                .with_acknowledgement_batches(ranges[tp].iter().map(batch).collect())
        };
        let named = Vec::from_iter(ranges.keys().copied());
        let topics = by_topic(&named).map(|(id, partitions)| {
            AcknowledgeTopic::default().with_topic_id(id).with_partitions(partitions.iter().map(partition).collect())
        });
        ShareAcknowledgeRequest::default()
            .with_group_id(Some(GroupId(text(group_id))))
            .with_member_id(Some(text(member_id)))
            .with_share_session_epoch(self.session_epoch)
            .with_is_renew_ack(self.acknowledgements.iter().any(Acknowledgements::has_renewal))
            .with_topics(topics.collect())
    }
}

/// A response of either API that has no error as a whole.
#[derive(Debug, Default)]
pub(super) struct ShareResponse {
    /// The result of each partition's acknowledgements.
    pub acknowledged: SortedMap<TopicPartition, Result<(), ClientError>>,
    /// The records of each acquired range that has any.
    pub records: Vec<Vec<ShareRecord>>,
    /// The acknowledgements of the other acquired offsets.
    pub skipped: Vec<Acknowledgements>,
    pub lock_timeout: Option<Duration>,
    pub has_fetch_error: bool,
    /// An error that the application must see.
    pub error: Option<ShareConsumerError>,
}

impl ShareResponse {
    fn new(lock_timeout_ms: i32) -> Self {
        let lock_timeout = u64::try_from(lock_timeout_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
        Self { lock_timeout, ..Self::default() }
    }

    /// Returns the result of the acknowledgements for `tp`. A response that omits it confirms nothing.
    pub fn result_of(&self, tp: TopicPartition) -> Result<(), ClientError> {
        self.acknowledged.get(&tp).cloned().unwrap_or_else(|| {
            ClientError::check(ErrorCode::UnknownServerError.code(), Some("the response omits the partition"))
        })
    }

    pub fn from_acknowledge(response: &ShareAcknowledgeResponse) -> Result<Self, ClientError> {
        ClientError::check(response.error_code, response.error_message.as_deref())?;
        let mut read = Self::new(response.acquisition_lock_timeout_ms);
        for topic in &response.responses {
            for data in &topic.partitions {
                let result = ClientError::check(data.error_code, data.error_message.as_deref());
                read.acknowledged.insert(topic_partition(topic.topic_id, data.partition_index), result);
            }
        }
        Ok(read)
    }

    pub fn from_fetch(
        response: &ShareFetchResponse,
        broker: BrokerId,
        partitions: &Partitions,
        options: &ConsumerOptions,
    ) -> Result<Self, ClientError> {
        ClientError::check(response.error_code, response.error_message.as_deref())?;
        let mut read = Self::new(response.acquisition_lock_timeout_ms);
        let config =
            FetchConfig { read_committed: false, check_crc: options.check_crc, batch_budget: options.batch_budget };
        for topic in &response.responses {
            for data in &topic.partitions {
                let tp = topic_partition(topic.topic_id, data.partition_index);
                let Some(name) = partitions.get(&tp) else { continue };
                let message = data.acknowledge_error_message.as_deref();
                read.acknowledged.insert(tp, ClientError::check(data.acknowledge_error_code, message));
                let Err(cause) = ClientError::check(data.error_code, data.error_message.as_deref()) else {
                    read.add_records(broker, tp, name, data, config);
                    continue;
                };
                read.has_fetch_error = true;
                if is_reported(&cause) {
                    read.error = Some(ShareConsumerError::Partition { partition: name.clone(), cause });
                }
            }
        }
        Ok(read)
    }

    fn add_records(
        &mut self,
        broker: BrokerId,
        tp: TopicPartition,
        name: &PartitionName,
        data: &PartitionData,
        config: FetchConfig,
    ) {
        // Ranges out of order would turn their records into gaps.
        let acquired: SortedMap<_, _> = data.acquired_records.iter().map(|it| (Offset(it.first_offset), it)).collect();
        let Some((&offset, _)) = acquired.first_key_value() else { return };
        let position = FetchPosition { offset, leader_epoch: None };
        let mut fetched = CompletedFetch::new(data.records.clone().unwrap_or_default(), position, Vec::new(), config);
        let mut upcoming = fetched.next_consumer_record(name, tp.topic_id);
        let mut skipped = Vec::new();
        let mut next = offset;
        for (first, range) in acquired {
            let last = Offset(range.last_offset);
            let delivery_count = range.delivery_count;
            let mut records = Vec::new();
            next = next.max(first);
            while let Some(record) = upcoming.as_mut().ok().and_then(|it| it.take_if(|record| record.offset <= last)) {
                if record.offset > next {
                    skipped.push(AcknowledgedRange {
                        first: next,
                        last: record.offset.plus(-1),
                        kind: AcknowledgeType::Gap,
                    });
                }
                if record.offset >= next {
                    next = record.offset.plus(1);
                    records.push(ShareRecord { record, delivery_count, broker, is_renewed: false });
                }
                upcoming = fetched.next_consumer_record(name, tp.topic_id);
            }
            if next <= last {
                let kind = if upcoming.is_ok() { AcknowledgeType::Gap } else { AcknowledgeType::Release };
                skipped.push(AcknowledgedRange { first: next, last, kind });
                next = Offset(last.0.saturating_add(1));
            }
            if !records.is_empty() {
                self.records.push(records);
            }
        }
        if !skipped.is_empty() {
            self.skipped.push(Acknowledgements::new(tp, name.clone(), skipped));
        }
        if let Err(cause) = upcoming {
            let partition = name.clone();
            let offset = fetched.position().offset;
            self.error = Some(ShareConsumerError::CorruptBatch { partition, offset, cause });
            self.has_fetch_error = true;
        }
    }
}
