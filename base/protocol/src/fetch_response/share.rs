//! Pure. The responses to ShareFetch and ShareAcknowledge, versions 1 and 2. The second is the first without records.

use super::{FLEXIBLE_SINCE, NodeEndpoint, ResponseChunk, Writer};
use crate::api::{ApiKey, SHARE_FETCH};
use crate::error_code::ErrorCode;
use crate::ids::{BrokerId, LeaderEpoch, TopicPartition};
use crate::share::StateBatch;
use bytes::BufMut;

/// The contents of a ShareFetch or ShareAcknowledge response, with records as slices of type `S`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareResponseData<S> {
    /// The time for which the client was or should be throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The top-level error code.
    pub error_code: ErrorCode,
    /// How long the member holds what it has acquired or renewed.
    pub acquisition_lock_timeout_ms: i32,
    /// The results, with those of one topic next to each other.
    pub partitions: Vec<SharePartitionData<S>>,
    /// The endpoints of the leaders named in `current_leader`.
    pub node_endpoints: Vec<NodeEndpoint>,
}

/// The result for one partition in a [`ShareResponseData`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SharePartitionData<S> {
    /// The partition.
    pub tp: TopicPartition,
    /// The error of the fetch.
    pub fetch_error: ErrorCode,
    /// The error of the acknowledgements, with its message.
    pub acknowledge_error: (ErrorCode, &'static str),
    /// After a leadership error, the leader and its epoch, or -1 for both. Otherwise zeros, as in Kafka.
    pub current_leader: (BrokerId, LeaderEpoch),
    /// Whole batches, which may also have records that the member has not acquired.
    pub records: Option<S>,
    /// The offsets that the member has acquired.
    pub acquired: Vec<StateBatch>,
}

impl<S> SharePartitionData<S> {
    /// Returns a result without errors or records.
    pub fn new(tp: TopicPartition) -> Self {
        Self {
            tp,
            fetch_error: ErrorCode::None,
            acknowledge_error: (ErrorCode::None, ""),
            current_leader: (BrokerId(0), LeaderEpoch(0)),
            records: None,
            acquired: Vec::new(),
        }
    }
}

impl<S> ShareResponseData<S> {
    /// Like [`super::FetchResponseEncoder::encode`], for the response to `api_key`.
    pub fn encode(
        self,
        api_key: ApiKey,
        version: i16,
        correlation_id: i32,
        len: impl Fn(&S) -> usize,
    ) -> Vec<ResponseChunk<S>> {
        let mut writer = Writer::new(FLEXIBLE_SINCE, correlation_id);
        let is_fetch = api_key == SHARE_FETCH;
        writer.out.put_i32(self.throttle_time_ms);
        writer.out.put_i16(self.error_code.code());
        writer.nullable_string(None);
        if is_fetch || version >= 2 {
            writer.out.put_i32(self.acquisition_lock_timeout_ms);
        }
        let topics = self.partitions.chunk_by(|a, b| a.tp.topic_id == b.tp.topic_id);
        let topics: Vec<_> = topics.map(|partitions| (partitions[0].tp.topic_id, partitions.len())).collect();
        let mut partitions = self.partitions.into_iter();
        writer.count(topics.len());
        for (topic_id, count) in topics {
            writer.out.put_slice(topic_id.0.as_bytes());
            writer.count(count);
            for partition in partitions.by_ref().take(count) {
                writer.share_partition(partition, is_fetch, &len);
            }
            writer.end_of_struct();
        }
        writer.endpoints(&self.node_endpoints);
        writer.end_of_struct();
        writer.finish(&len)
    }
}

impl<S> Writer<S> {
    fn share_partition(&mut self, partition: SharePartitionData<S>, is_fetch: bool, len: &impl Fn(&S) -> usize) {
        self.out.put_i32(partition.tp.partition.0);
        if is_fetch {
            self.error((partition.fetch_error, partition.fetch_error.message()));
        }
        self.error(partition.acknowledge_error);
        self.leader(partition.current_leader);
        if is_fetch {
            self.records(partition.records.into_iter().collect(), len);
            self.count(partition.acquired.len());
            for batch in partition.acquired {
                self.out.put_i64(batch.first_offset.0);
                self.out.put_i64(batch.last_offset.0);
                self.out.put_i16(batch.delivery_count);
                self.end_of_struct();
            }
        }
        self.end_of_struct();
    }

    fn error(&mut self, (code, message): (ErrorCode, &str)) {
        self.out.put_i16(code.code());
        self.nullable_string((!code.is_none()).then_some(message));
    }
}
