//! Pure. Zero-copy encoding of the Fetch response: encoded fields alternate with record slices, which are not copied.
//!
//! A slice is opaque to the encoder, which needs only its length. It can be a memory buffer or a file region. For
//! versions 4 to 18, the output is byte for byte the same as Kafka's.

mod share;

pub use share::{SharePartitionData, ShareResponseData};

use crate::error_code::ErrorCode;
use crate::frame::LENGTH_BYTES;
use crate::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId};
use crate::internal::{CompactionState, LogStart};
use crate::record_batch::varint;
use bytes::{BufMut, Bytes, BytesMut};

/// The first flexible version, with compact lengths and tagged fields.
const FLEXIBLE_SINCE: i16 = 12;

/// A part of an encoded response. Chunks must be sent in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ResponseChunk<S> {
    /// Encoded response fields.
    Bytes(Bytes),
    /// Record data, passed through without copying.
    Slice(S),
}

/// The contents of a Fetch response, with records as slices of type `S`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchResponseData<S> {
    /// The time for which the client was or should be throttled, in milliseconds.
    pub throttle_time_ms: i32,
    /// The top-level error code (version 7 and later).
    pub error_code: ErrorCode,
    /// The fetch session id, or 0 if there is no session (KIP-227, version 7 and later).
    pub session_id: i32,
    /// The results for each topic, in request order.
    pub topics: Vec<FetchedTopic<S>>,
    /// The endpoints of the leaders named in `current_leader` (KIP-951, version 16 and later).
    pub node_endpoints: Vec<NodeEndpoint>,
}

/// The results for one topic in a [`FetchResponseData`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedTopic<S> {
    /// The topic name (up to version 12).
    pub name: String,
    /// The topic id (version 13 and later).
    pub topic_id: TopicId,
    /// The results for each partition of the topic.
    pub partitions: Vec<FetchedPartition<S>>,
}

/// The result for one partition in a [`FetchResponseData`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchedPartition<S> {
    /// The zero-based index within the enclosing topic.
    pub partition: PartitionIndex,
    /// The partition-level error code.
    pub error_code: ErrorCode,
    /// The offset below which all in-sync replicas have the records, or [`Offset::UNKNOWN`].
    pub high_watermark: Offset,
    /// The offset below which all transactions are committed or aborted, or [`Offset::UNKNOWN`].
    pub last_stable_offset: Offset,
    /// The first retained offset, or [`Offset::UNKNOWN`] (version 5 and later).
    pub log_start_offset: Offset,
    /// The point at which the follower's log diverges from the leader's (KIP-595, version 12 and later).
    pub diverging_epoch: Option<EpochEndOffset>,
    /// The current leader and its epoch, for a client that fetched from another broker (version 12 and later).
    pub current_leader: Option<(BrokerId, LeaderEpoch)>,
    /// The producer id and first offset of each aborted transaction in these records. `None` unless the isolation level
    /// is `read_committed`.
    pub aborted_transactions: Option<Vec<(ProducerId, Offset)>>,
    /// The replica that the consumer should fetch from instead, or [`BrokerId::NONE`] (KIP-392, version 11 and later).
    pub preferred_read_replica: BrokerId,
    /// For a follower, what compaction has removed from the leader's log (specific to gregor, version 12 and later).
    pub compaction: Option<CompactionState>,
    /// For a follower, the start of a log whose first records are offloaded (specific to gregor, version 12 and later).
    pub offloaded_start: Option<LogStart>,
    /// The leader's log end offset, if the follower is to sync its log (specific to gregor, version 12 and later).
    pub sync_request: Option<Offset>,
    /// For a follower, whether the leader has yet to read the object store (specific to gregor, version 12 and later).
    pub awaits_store: bool,
    /// Whether a follower's diverging records were never committed (specific to gregor, version 12 and later).
    pub is_tail_uncommitted: bool,
    /// The record data, in order. Empty slices are allowed.
    pub records: Vec<S>,
}

/// The end offset of a leader epoch in the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEndOffset {
    /// The largest epoch in the leader's log that is less than or equal to the follower's.
    pub leader_epoch: LeaderEpoch,
    /// The offset after the last record of that epoch.
    pub end_offset: Offset,
}

/// The network address of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeEndpoint {
    /// The broker's id.
    pub node_id: BrokerId,
    /// The broker's host name.
    pub host: String,
    /// The broker's port.
    pub port: i32,
    /// The broker's rack, if it has one.
    pub rack: Option<String>,
}

impl<S> FetchedPartition<S> {
    /// Returns a partition result that carries only an error code: no records, and unknown offsets.
    pub fn error(partition: PartitionIndex, error_code: ErrorCode) -> Self {
        Self {
            partition,
            error_code,
            high_watermark: Offset::UNKNOWN,
            last_stable_offset: Offset::UNKNOWN,
            log_start_offset: Offset::UNKNOWN,
            diverging_epoch: None,
            current_leader: None,
            aborted_transactions: None,
            preferred_read_replica: BrokerId::NONE,
            compaction: None,
            offloaded_start: None,
            sync_request: None,
            awaits_store: false,
            is_tail_uncommitted: false,
            records: Vec::new(),
        }
    }
}

/// Encodes Fetch responses without copying records.
#[derive(Clone, Copy, Debug)]
pub struct FetchResponseEncoder;

impl FetchResponseEncoder {
    /// Encodes the complete frame, including its length prefix and header, as a sequence of chunks. Empty slices are
    /// omitted, and no two [`ResponseChunk::Bytes`] are adjacent. `len` returns the length of a slice in bytes.
    ///
    /// # Panics
    /// If the version is not 4 to 18, or if the frame would exceed 2 GiB. Fetch size limits are far below that.
    pub fn encode<S>(
        correlation_id: i32,
        version: i16,
        response: FetchResponseData<S>,
        len: impl Fn(&S) -> usize,
    ) -> Vec<ResponseChunk<S>> {
        assert!((4..=18).contains(&version), "unsupported Fetch version {version}");
        let mut writer = Writer::new(version, correlation_id);
        writer.response(response, &len);
        writer.finish(&len)
    }
}

struct Writer<S> {
    version: i16,
    flexible: bool,
    out: BytesMut,
    /// The record slices, each with the position in `out` at which it is inserted.
    slices: Vec<(usize, S)>,
}

impl<S> Writer<S> {
    /// Starts a frame in the encoding of this version of Fetch.
    fn new(version: i16, correlation_id: i32) -> Self {
        let out = BytesMut::with_capacity(256);
        let mut writer = Self { version, flexible: version >= FLEXIBLE_SINCE, out, slices: Vec::new() };
        writer.out.put_i32(0);
        writer.out.put_i32(correlation_id);
        writer.end_of_struct();
        writer
    }

    fn finish(mut self, len: &impl Fn(&S) -> usize) -> Vec<ResponseChunk<S>> {
        let records: usize = self.slices.iter().map(|(_, slice)| len(slice)).sum();
        let length =
            i32::try_from(self.out.len() - LENGTH_BYTES + records).expect("fetch size limits are far below 2 GiB");
        self.out[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
        let mut rest = self.out.freeze();
        let mut chunks = Vec::with_capacity(2 * self.slices.len() + 1);
        let mut written = 0;
        for (at, slice) in self.slices {
            if at > written {
                chunks.push(ResponseChunk::Bytes(rest.split_to(at - written)));
                written = at;
            }
            chunks.push(ResponseChunk::Slice(slice));
        }
        if !rest.is_empty() {
            chunks.push(ResponseChunk::Bytes(rest));
        }
        chunks
    }

    fn response(&mut self, response: FetchResponseData<S>, len: &impl Fn(&S) -> usize) {
        self.out.put_i32(response.throttle_time_ms);
        if self.version >= 7 {
            self.out.put_i16(response.error_code.code());
            self.out.put_i32(response.session_id);
        }
        self.count(response.topics.len());
        for topic in response.topics {
            if self.version >= 13 {
                self.out.put_slice(topic.topic_id.0.as_bytes());
            } else {
                self.string(&topic.name);
            }
            self.count(topic.partitions.len());
            for partition in topic.partitions {
                self.partition(partition, len);
            }
            self.end_of_struct();
        }
        if self.version >= 16 && !response.node_endpoints.is_empty() {
            varint::put_unsigned(&mut self.out, 1);
            self.tagged(0, |writer| writer.endpoints(&response.node_endpoints));
        } else {
            self.end_of_struct();
        }
    }

    fn endpoints(&mut self, endpoints: &[NodeEndpoint]) {
        self.count(endpoints.len());
        for endpoint in endpoints {
            self.out.put_i32(endpoint.node_id.0);
            self.string(&endpoint.host);
            self.out.put_i32(endpoint.port);
            self.nullable_string(endpoint.rack.as_deref());
            self.end_of_struct();
        }
    }

    fn leader(&mut self, (leader_id, leader_epoch): (BrokerId, LeaderEpoch)) {
        self.out.put_i32(leader_id.0);
        self.out.put_i32(leader_epoch.0);
        self.end_of_struct();
    }

    fn records(&mut self, records: Vec<S>, len: &impl Fn(&S) -> usize) {
        self.length(records.iter().map(len).sum());
        for slice in records {
            if len(&slice) > 0 {
                self.slices.push((self.out.len(), slice));
            }
        }
    }

    fn partition(&mut self, mut partition: FetchedPartition<S>, len: &impl Fn(&S) -> usize) {
        self.out.put_i32(partition.partition.0);
        self.out.put_i16(partition.error_code.code());
        self.out.put_i64(partition.high_watermark.0);
        self.out.put_i64(partition.last_stable_offset.0);
        if self.version >= 5 {
            self.out.put_i64(partition.log_start_offset.0);
        }
        self.aborted(partition.aborted_transactions.as_deref());
        if self.version >= 11 {
            self.out.put_i32(partition.preferred_read_replica.0);
        }
        self.records(std::mem::take(&mut partition.records), len);
        if self.flexible {
            self.partition_tags(&partition);
        }
    }

    fn aborted(&mut self, aborted: Option<&[(ProducerId, Offset)]>) {
        match aborted {
            None if self.flexible => self.out.put_u8(0),
            None => self.out.put_i32(-1),
            Some(aborted) => {
                self.count(aborted.len());
                for (producer_id, first_offset) in aborted {
                    self.out.put_i64(producer_id.0);
                    self.out.put_i64(first_offset.0);
                    self.end_of_struct();
                }
            }
        }
    }

    fn partition_tags(&mut self, partition: &FetchedPartition<S>) {
        let FetchedPartition {
            diverging_epoch: diverging,
            current_leader: leader,
            compaction,
            offloaded_start,
            sync_request,
            awaits_store,
            is_tail_uncommitted,
            ..
        } = *partition;
        let are_present = [
            diverging.is_some(),
            leader.is_some(),
            compaction.is_some(),
            offloaded_start.is_some(),
            sync_request.is_some(),
            awaits_store,
            is_tail_uncommitted,
        ];
        varint::put_unsigned(&mut self.out, are_present.into_iter().map(u32::from).sum());
        if let Some(diverging) = diverging {
            self.tagged(0, |writer| {
                writer.out.put_i32(diverging.leader_epoch.0);
                writer.out.put_i64(diverging.end_offset.0);
                writer.end_of_struct();
            });
        }
        if let Some(leader) = leader {
            self.tagged(1, |writer| writer.leader(leader));
        }
        if let Some(compaction) = compaction {
            self.tagged(CompactionState::TAG.unsigned_abs(), |writer| writer.out.put_slice(&compaction.encode()));
        }
        if let Some(start) = offloaded_start {
            self.tagged(LogStart::TAG.unsigned_abs(), |writer| writer.out.put_slice(&start.encode()));
        }
        if let Some(leader_end) = sync_request {
            self.tagged(crate::internal::SYNC_REQUEST_TAG.unsigned_abs(), |writer| writer.out.put_i64(leader_end.0));
        }
        if awaits_store {
            self.tagged(crate::internal::AWAITS_STORE_TAG.unsigned_abs(), |_| {});
        }
        if is_tail_uncommitted {
            self.tagged(crate::internal::UNCOMMITTED_TAIL_TAG.unsigned_abs(), |_| {});
        }
    }

    /// Writes a tagged field: the tag, the length, and the output of `write`, which must not include record slices.
    fn tagged(&mut self, tag: u32, write: impl FnOnce(&mut Self)) {
        varint::put_unsigned(&mut self.out, tag);
        let before = self.out.split();
        write(self);
        let field = std::mem::replace(&mut self.out, before);
        varint::put_unsigned(&mut self.out, field.len() as u32);
        self.out.put_slice(&field);
    }

    /// Writes the element count of an array.
    fn count(&mut self, count: usize) {
        self.length(count);
    }

    /// Writes a byte length or an element count: a varint in flexible versions, otherwise four bytes.
    fn length(&mut self, length: usize) {
        if self.flexible {
            varint::put_unsigned(&mut self.out, length as u32 + 1);
        } else {
            self.out.put_i32(length as i32);
        }
    }

    fn string(&mut self, text: &str) {
        if self.flexible {
            varint::put_unsigned(&mut self.out, text.len() as u32 + 1);
        } else {
            self.out.put_i16(text.len() as i16);
        }
        self.out.put_slice(text.as_bytes());
    }

    /// Writes a nullable string of a flexible version.
    fn nullable_string(&mut self, text: Option<&str>) {
        match text {
            None => self.out.put_u8(0),
            Some(text) => self.string(text),
        }
    }

    /// Writes an empty tagged field section in flexible versions.
    fn end_of_struct(&mut self) {
        if self.flexible {
            self.out.put_u8(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn response(partitions: Vec<Vec<usize>>) -> FetchResponseData<usize> {
        let partition =
            |records| FetchedPartition { records, ..FetchedPartition::error(PartitionIndex(0), ErrorCode::None) };
        FetchResponseData {
            throttle_time_ms: 0,
            error_code: ErrorCode::None,
            session_id: 0,
            topics: vec![FetchedTopic {
                name: "orders".to_owned(),
                topic_id: TopicId::ZERO,
                partitions: partitions.into_iter().map(partition).collect(),
            }],
            node_endpoints: Vec::new(),
        }
    }

    #[test]
    fn encoder_interleaves_record_slices_with_fields() {
        // The encoder needs only the length of a slice, so a number represents each slice.
        let chunks =
            FetchResponseEncoder::encode(1, 11, response(vec![vec![5, 0, 7], vec![], vec![3]]), |slice| *slice);
        let shape: Vec<_> = chunks
            .iter()
            .map(|chunk| match chunk {
                ResponseChunk::Bytes(_) => 0,
                ResponseChunk::Slice(length) => *length,
            })
            .collect();
        assert_eq!(shape, [0, 5, 7, 0, 3], "empty slices are omitted, and slices may be adjacent");
    }

    #[test]
    fn encoder_writes_multi_byte_length_for_long_tagged_field() {
        let mut data = response(Vec::new());
        data.node_endpoints = (0..40)
            .map(|id| NodeEndpoint { node_id: BrokerId(id), host: "a.host.name".to_owned(), port: 9092, rack: None })
            .collect();
        let chunks = FetchResponseEncoder::encode::<usize>(1, 16, data, |slice| *slice);
        let [ResponseChunk::Bytes(frame)] = &chunks[..] else { panic!("{chunks:?}") };
        let frame = frame.slice(LENGTH_BYTES..);
        let decoded = crate::frame::decode_response::<crate::messages::FetchRequest>(16, frame).unwrap();
        assert_eq!(decoded.node_endpoints.len(), 40);
        assert_eq!(decoded.node_endpoints[39].host.as_str(), "a.host.name");
    }

    proptest! {
        #[test]
        fn length_prefix_equals_total_size_of_chunks(
            version in 4i16..=18,
            partitions in proptest::collection::vec(proptest::collection::vec(0usize..100_000, 0..4), 0..5),
        ) {
            let chunks = FetchResponseEncoder::encode(1, version, response(partitions), |slice| *slice);
            let mut total = 0;
            let mut after_bytes = false;
            for chunk in &chunks {
                let is_bytes = matches!(chunk, ResponseChunk::Bytes(_));
                prop_assert!(!(is_bytes && after_bytes), "two chunks of encoded fields are adjacent");
                after_bytes = is_bytes;
                total += match chunk {
                    ResponseChunk::Bytes(bytes) => bytes.len(),
                    ResponseChunk::Slice(length) => *length,
                };
            }
            let Some(ResponseChunk::Bytes(first)) = chunks.first() else { panic!("a frame starts with its length") };
            prop_assert_eq!(&first[..4], (total as i32 - 4).to_be_bytes());
        }
    }
}
