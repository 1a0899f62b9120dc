//! Pure. Internal RPCs between gregor nodes that have no equivalent in Kafka. Their API keys start at 20,000, and
//! client listeners never serve them.
//!
//! They implement the same traits as Kafka's messages, so one connection can carry both. All are flexible from version
//! 0: a new field requires a tag or a new version.

use crate::api;
use crate::ids::{
    BrokerEpoch, BrokerId, IncarnationId, LeaderEpoch, MetadataOffset, Offset, PartitionIndex, TermId, TopicId,
    TopicPartition,
};
use crate::messages::{ByteBuf, ByteBufMut, Decodable, Encodable, HeaderVersion, Message, Request, VersionRange};
use anyhow::{Context, bail};
use bytes::Bytes;

mod broker_authenticate;
mod clean_shutdown;
mod envelope;
mod leader_term;
mod log_extent;
mod producer_snapshot;
mod registration;
mod transactions;
mod wire;

pub use broker_authenticate::{BrokerAuthenticateRequest, BrokerAuthenticateResponse, is_node_client_id};
pub use clean_shutdown::CleanShutdownProof;
pub use envelope::{
    denies_super_user, deny_super_user, envelope_offset, envelope_throttle_time, open_envelope, require_acls,
    with_envelope_offset, with_envelope_throttle_time,
};
pub use leader_term::{leader_term, with_leader_term};
pub use log_extent::{EPOCHS_MAX, LogExtent};
pub use producer_snapshot::{ProducerSnapshotRequest, ProducerSnapshotResponse};
pub use registration::{MetadataCheckpoint, MetadataPosition, heartbeat_age, with_heartbeat_age};
pub use transactions::{
    marker_decision, marker_leader_epoch, verified_topic_id, with_decision, with_leader_epochs, with_verified_topic_id,
};
use wire::{
    end_of_struct, put_bytes, put_count, put_string, put_tagged_u64, skip_tagged_fields, string_size, tagged_u64_size,
    take_bytes, take_count, take_string, take_tagged_u64, unsigned_size,
};

/// The type of Raft message in a [`RaftRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum RaftMessageType {
    /// A candidate requests a vote.
    Vote = 0,
    /// A node checks whether it could win an election, without incrementing the term.
    PreVote = 1,
    /// The leader replicates log entries or sends a heartbeat.
    AppendEntries = 2,
    /// The leader sends a snapshot.
    Snapshot = 3,
    /// A leader that is shutting down transfers leadership to another node.
    TransferLeader = 4,
    /// Two controllers exchange their voter sets, log end positions and term histories. Since version 1.
    Status = 5,
    /// One part of a message that is too large to send at once. Since version 1.
    Part = 6,
    /// A controller of a dynamic quorum asks the leader to replicate to it. Since version 1.
    Join = 7,
}

impl RaftMessageType {
    /// Converts the wire value. Returns `None` for an unknown message type.
    pub const fn from_wire(kind: i8) -> Option<Self> {
        match kind {
            0 => Some(Self::Vote),
            1 => Some(Self::PreVote),
            2 => Some(Self::AppendEntries),
            3 => Some(Self::Snapshot),
            4 => Some(Self::TransferLeader),
            5 => Some(Self::Status),
            6 => Some(Self::Part),
            7 => Some(Self::Join),
            _ => None,
        }
    }
}

/// API key 20000, controller to controller: one Raft message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftRequest {
    /// A name for the sender, as `User:name`. Only older builds authorize it instead of the connection's principal.
    pub principal: String,
    /// The sender's cluster id. A request from another cluster is rejected.
    pub cluster_id: String,
    /// The type of the message in `body`.
    pub kind: RaftMessageType,
    /// The intended recipient. Any other node rejects the request.
    pub target: BrokerId,
    /// The Raft message, in the controller's encoding.
    pub body: Bytes,
}

/// The response to a [`RaftRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RaftResponse {
    /// The Kafka error code if the request could not be processed, otherwise 0.
    pub error_code: i16,
    /// The Raft response, in the controller's encoding.
    pub body: Bytes,
}

/// API key 20001, broker to controller: fetches metadata records starting at an offset. Any controller can serve it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataFetchRequest {
    /// A name for the sender, as `User:name`. Only older builds authorize it instead of the connection's principal.
    pub principal: String,
    /// The sender's cluster id.
    pub cluster_id: String,
    /// The id of the fetching broker.
    pub broker_id: BrokerId,
    /// The fetch offset: the first record that the broker does not have.
    pub from: MetadataOffset,
    /// The term id of the record before the fetch offset, if the metadata records one. Tagged field 0.
    pub term_id: Option<TermId>,
    /// The maximum time that the controller waits for new records before it responds, in milliseconds.
    pub max_wait_ms: i32,
    /// The maximum size of the response, in bytes. The first record is sent even if it is larger.
    pub max_bytes: i32,
}

/// The response to a [`MetadataFetchRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetadataFetchResponse {
    /// The Kafka error code; the other fields are valid only if it is 0. `OFFSET_OUT_OF_RANGE` means that the broker
    /// has records that the quorum has lost.
    pub error_code: i16,
    /// The active controller as known to the responding controller, or [`BrokerId::NONE`].
    pub leader_id: BrokerId,
    /// The offset after the last committed record.
    pub end: MetadataOffset,
    /// The end offset and encoded image of a snapshot, sent if the requested records are no longer retained.
    pub snapshot: Option<(MetadataOffset, Bytes)>,
    /// The offset of the first entry of `records`.
    pub first: MetadataOffset,
    /// The encoded records, at consecutive offsets.
    pub records: Vec<Bytes>,
}

/// API key 20002, controller to broker: a liveness probe that returns the broker's incarnation. A newly elected active
/// controller probes every broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerProbeRequest {
    /// A name for the sender, as `User:name`. Only older builds authorize it instead of the connection's principal.
    pub principal: String,
    /// The sender's cluster id.
    pub cluster_id: String,
    /// The id of the probing controller.
    pub controller_id: BrokerId,
}

/// The response to a [`BrokerProbeRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerProbeResponse {
    /// The Kafka error code; the other fields are valid only if it is 0.
    pub error_code: i16,
    /// The id of the responding broker.
    pub broker_id: BrokerId,
    /// The epoch of the broker's registration, or [`BrokerEpoch::UNKNOWN`].
    pub broker_epoch: BrokerEpoch,
    /// The incarnation id of the running broker process.
    pub incarnation_id: IncarnationId,
}

/// API key 20003, broker to active controller: reports the log ends of the broker's replicas of leaderless partitions,
/// so that the controller can elect the most complete replica (KIP-966, "Unclean recovery"). In the KIP, the controller
/// instead polls the brokers with GetReplicaLogInfo.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaLogInfoRequest {
    /// A name for the sender, as `User:name`. Only older builds authorize it instead of the connection's principal.
    pub principal: String,
    /// The sender's cluster id.
    pub cluster_id: String,
    /// The id of the reporting broker.
    pub broker_id: BrokerId,
    /// The epoch of the broker's current registration.
    pub broker_epoch: BrokerEpoch,
    /// One report for each replica.
    pub replicas: Vec<ReplicaLogInfo>,
}

/// The log state of one replica, as reported for unclean recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaLogInfo {
    /// The partition that the replica belongs to.
    pub partition: TopicPartition,
    /// The partition's leader epoch in the broker's metadata.
    pub current_leader_epoch: LeaderEpoch,
    /// The extent of the replica's log, or `None` if the replica has no readable log.
    pub log: Option<LogExtent>,
    /// Whether corruption was detected in the log. If `log` is `None`: whether a log exists that can be repaired.
    pub is_corrupt: bool,
    /// Whether the log is an empty placeholder for one in a missing log directory, which may return.
    pub is_placeholder: bool,
}

/// The response to a [`ReplicaLogInfoRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaLogInfoResponse {
    /// The Kafka error code, or 0 if the controller accepted the report.
    pub error_code: i16,
}

/// Returns an error if message type `M` does not support `version`.
fn check_version<M: Message>(version: i16) -> anyhow::Result<()> {
    if (0..=M::VERSIONS.max).contains(&version) {
        Ok(())
    } else {
        bail!("unsupported version {version} of an internal message")
    }
}

/// The encoding of an internal message, which is the same in all its versions.
trait MessageBody: Sized {
    fn write(&self, buf: &mut impl ByteBufMut);
    /// Returns the number of bytes that `write` appends.
    fn size(&self) -> usize;
    fn read(buf: &mut impl ByteBuf) -> anyhow::Result<Self>;
}

/// Implements the traits of `kafka-protocol` for a [`MessageBody`] with versions 0 to `$newest`.
macro_rules! internal_message {
    ($message:ident, $newest:literal, $header_version:literal) => {
        impl Message for $message {
            const VERSIONS: VersionRange = VersionRange { min: 0, max: $newest };
            const DEPRECATED_VERSIONS: Option<VersionRange> = None;
        }
        impl HeaderVersion for $message {
            fn header_version(_version: i16) -> i16 {
                $header_version
            }
        }
        impl Encodable for $message {
            fn encode<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> anyhow::Result<()> {
                check_version::<Self>(version).map(|()| self.write(buf))
            }
            fn compute_size(&self, version: i16) -> anyhow::Result<usize> {
                check_version::<Self>(version).map(|()| self.size())
            }
        }
        impl Decodable for $message {
            fn decode<B: ByteBuf>(buf: &mut B, version: i16) -> anyhow::Result<Self> {
                check_version::<Self>(version).and_then(|()| Self::read(buf))
            }
        }
    };
}

/// Declares an internal request and its response: versions 0 to `$newest`, with flexible headers.
macro_rules! internal_call {
    ($request:ident -> $response:ident, $key:expr, $newest:literal) => {
        internal_message!($request, $newest, 2);
        internal_message!($response, $newest, 1);
        impl Request for $request {
            const KEY: i16 = $key.0;
            type Response = $response;
        }
    };
}

internal_call!(RaftRequest -> RaftResponse, api::RAFT, 1);
internal_call!(MetadataFetchRequest -> MetadataFetchResponse, api::METADATA_FETCH, 0);
internal_call!(BrokerProbeRequest -> BrokerProbeResponse, api::BROKER_PROBE, 0);
internal_call!(ReplicaLogInfoRequest -> ReplicaLogInfoResponse, api::REPLICA_LOG_INFO, 0);
internal_call!(ProducerSnapshotRequest -> ProducerSnapshotResponse, api::PRODUCER_SNAPSHOT, 0);
internal_call!(BrokerAuthenticateRequest -> BrokerAuthenticateResponse, api::BROKER_AUTHENTICATE, 0);

impl MessageBody for RaftRequest {
    fn write(&self, buf: &mut impl ByteBufMut) {
        put_string(buf, &self.principal);
        put_string(buf, &self.cluster_id);
        buf.put_i8(self.kind as i8);
        buf.put_i32(self.target.0);
        put_bytes(buf, &self.body);
        end_of_struct(buf);
    }

    fn size(&self) -> usize {
        string_size(&self.principal) + string_size(&self.cluster_id) + 5 + bytes_size(&self.body) + 1
    }

    fn read(buf: &mut impl ByteBuf) -> anyhow::Result<Self> {
        let request = Self {
            principal: take_string(buf)?,
            cluster_id: take_string(buf)?,
            kind: RaftMessageType::from_wire(buf.try_get_i8()?).context("unknown Raft message type")?,
            target: BrokerId(buf.try_get_i32()?),
            body: take_bytes(buf)?,
        };
        skip_tagged_fields(buf)?;
        Ok(request)
    }
}

impl MessageBody for RaftResponse {
    fn write(&self, buf: &mut impl ByteBufMut) {
        buf.put_i16(self.error_code);
        put_bytes(buf, &self.body);
        end_of_struct(buf);
    }

    fn size(&self) -> usize {
        2 + bytes_size(&self.body) + 1
    }

    fn read(buf: &mut impl ByteBuf) -> anyhow::Result<Self> {
        let response = Self { error_code: buf.try_get_i16()?, body: take_bytes(buf)? };
        skip_tagged_fields(buf)?;
        Ok(response)
    }
}

impl MessageBody for MetadataFetchRequest {
    fn write(&self, buf: &mut impl ByteBufMut) {
        put_string(buf, &self.principal);
        put_string(buf, &self.cluster_id);
        buf.put_i32(self.broker_id.0);
        buf.put_i64(self.from.0);
        buf.put_i32(self.max_wait_ms);
        buf.put_i32(self.max_bytes);
        put_tagged_u64(buf, self.term_id.map(|id| id.0));
    }

    fn size(&self) -> usize {
        string_size(&self.principal) + string_size(&self.cluster_id) + 20 + tagged_u64_size(self.term_id.is_some())
    }

    fn read(buf: &mut impl ByteBuf) -> anyhow::Result<Self> {
        Ok(Self {
            principal: take_string(buf)?,
            cluster_id: take_string(buf)?,
            broker_id: BrokerId(buf.try_get_i32()?),
            from: MetadataOffset(buf.try_get_i64()?),
            max_wait_ms: buf.try_get_i32()?,
            max_bytes: buf.try_get_i32()?,
            term_id: take_tagged_u64(buf)?.map(TermId),
        })
    }
}

impl MessageBody for MetadataFetchResponse {
    fn write(&self, buf: &mut impl ByteBufMut) {
        buf.put_i16(self.error_code);
        buf.put_i32(self.leader_id.0);
        buf.put_i64(self.end.0);
        match &self.snapshot {
            None => buf.put_i8(-1),
            Some((offset, image)) => {
                buf.put_i8(1);
                buf.put_i64(offset.0);
                put_bytes(buf, image);
                end_of_struct(buf);
            }
        }
        buf.put_i64(self.first.0);
        put_count(buf, self.records.len());
        for record in &self.records {
            put_bytes(buf, record);
        }
        end_of_struct(buf);
    }

    fn size(&self) -> usize {
        let snapshot = self.snapshot.as_ref().map_or(1, |(_, image)| 1 + 8 + bytes_size(image) + 1);
        let records: usize = self.records.iter().map(bytes_size).sum();
        14 + snapshot + 8 + unsigned_size(self.records.len() + 1) + records + 1
    }

    fn read(buf: &mut impl ByteBuf) -> anyhow::Result<Self> {
        let error_code = buf.try_get_i16()?;
        let leader_id = BrokerId(buf.try_get_i32()?);
        let end = MetadataOffset(buf.try_get_i64()?);
        let snapshot = match buf.try_get_i8()? {
            -1 => None,
            1 => {
                let snapshot = (MetadataOffset(buf.try_get_i64()?), take_bytes(buf)?);
                skip_tagged_fields(buf)?;
                Some(snapshot)
            }
            other => bail!("invalid snapshot presence marker {other}: expected 1 or -1"),
        };
        let first = MetadataOffset(buf.try_get_i64()?);
        let mut records = Vec::new();
        for _ in 0..take_count(buf)? {
            records.push(take_bytes(buf)?);
        }
        skip_tagged_fields(buf)?;
        Ok(Self { error_code, leader_id, end, snapshot, first, records })
    }
}

impl MessageBody for BrokerProbeRequest {
    fn write(&self, buf: &mut impl ByteBufMut) {
        put_string(buf, &self.principal);
        put_string(buf, &self.cluster_id);
        buf.put_i32(self.controller_id.0);
        end_of_struct(buf);
    }

    fn size(&self) -> usize {
        string_size(&self.principal) + string_size(&self.cluster_id) + 4 + 1
    }

    fn read(buf: &mut impl ByteBuf) -> anyhow::Result<Self> {
        let request = Self {
            principal: take_string(buf)?,
            cluster_id: take_string(buf)?,
            controller_id: BrokerId(buf.try_get_i32()?),
        };
        skip_tagged_fields(buf)?;
        Ok(request)
    }
}

impl MessageBody for BrokerProbeResponse {
    fn write(&self, buf: &mut impl ByteBufMut) {
        buf.put_i16(self.error_code);
        buf.put_i32(self.broker_id.0);
        buf.put_i64(self.broker_epoch.0);
        buf.put_slice(self.incarnation_id.0.as_bytes());
        end_of_struct(buf);
    }

    fn size(&self) -> usize {
        2 + 4 + 8 + 16 + 1
    }

    fn read(buf: &mut impl ByteBuf) -> anyhow::Result<Self> {
        let error_code = buf.try_get_i16()?;
        let broker_id = BrokerId(buf.try_get_i32()?);
        let broker_epoch = BrokerEpoch(buf.try_get_i64()?);
        let mut incarnation = [0; 16];
        buf.try_copy_to_slice(&mut incarnation)?;
        let incarnation_id = IncarnationId(uuid::Uuid::from_bytes(incarnation));
        skip_tagged_fields(buf)?;
        Ok(Self { error_code, broker_id, broker_epoch, incarnation_id })
    }
}

impl MessageBody for ReplicaLogInfoRequest {
    fn write(&self, buf: &mut impl ByteBufMut) {
        put_string(buf, &self.principal);
        put_string(buf, &self.cluster_id);
        buf.put_i32(self.broker_id.0);
        buf.put_i64(self.broker_epoch.0);
        put_count(buf, self.replicas.len());
        for info in &self.replicas {
            buf.put_slice(info.partition.topic_id.0.as_bytes());
            buf.put_i32(info.partition.partition.0);
            buf.put_i32(info.current_leader_epoch.0);
            let log = info.log.as_ref();
            buf.put_i32(log.and_then(|log| log.last_epoch).unwrap_or(LeaderEpoch::UNKNOWN).0);
            buf.put_i64(log.map_or(Offset::UNKNOWN, |log| log.end).0);
            buf.put_i64(log.map_or(0, |log| log.missing));
            // One byte for both keeps the layout that older controllers read.
            buf.put_u8(u8::from(info.is_corrupt) | u8::from(info.is_placeholder) << 1);
            let epochs = log.map_or(&[][..], |log| &log.epochs);
            put_count(buf, epochs.len());
            for (leader_epoch, start_offset) in epochs {
                buf.put_i32(leader_epoch.0);
                buf.put_i64(start_offset.0);
                end_of_struct(buf);
            }
            end_of_struct(buf);
        }
        end_of_struct(buf);
    }

    fn size(&self) -> usize {
        let names = string_size(&self.principal) + string_size(&self.cluster_id);
        let replicas = self.replicas.iter().map(|info| {
            let epochs = info.log.as_ref().map_or(0, |log| log.epochs.len());
            46 + unsigned_size(epochs + 1) + epochs * 13
        });
        names + 12 + unsigned_size(self.replicas.len() + 1) + replicas.sum::<usize>() + 1
    }

    fn read(buf: &mut impl ByteBuf) -> anyhow::Result<Self> {
        let (principal, cluster_id) = (take_string(buf)?, take_string(buf)?);
        let (broker_id, broker_epoch) = (BrokerId(buf.try_get_i32()?), BrokerEpoch(buf.try_get_i64()?));
        let mut replicas = Vec::new();
        for _ in 0..take_count(buf)? {
            let mut topic_id = [0; 16];
            buf.try_copy_to_slice(&mut topic_id)?;
            let topic_id = TopicId(uuid::Uuid::from_bytes(topic_id));
            let partition = TopicPartition { topic_id, partition: PartitionIndex(buf.try_get_i32()?) };
            let current_leader_epoch = LeaderEpoch(buf.try_get_i32()?);
            let last_epoch = Some(LeaderEpoch(buf.try_get_i32()?)).filter(|epoch| *epoch != LeaderEpoch::UNKNOWN);
            let (end, missing) = (Offset(buf.try_get_i64()?), buf.try_get_i64()?.max(0));
            let flags = buf.try_get_u8()?;
            let (is_corrupt, is_placeholder) = (flags & 1 != 0, flags & 2 != 0);
            let mut epochs = Vec::new();
            for _ in 0..take_count(buf)? {
                epochs.push((LeaderEpoch(buf.try_get_i32()?), Offset(buf.try_get_i64()?)));
                skip_tagged_fields(buf)?;
            }
            skip_tagged_fields(buf)?;
            let log = (end != Offset::UNKNOWN).then_some(LogExtent { last_epoch, end, missing, epochs });
            replicas.push(ReplicaLogInfo { partition, current_leader_epoch, log, is_corrupt, is_placeholder });
        }
        skip_tagged_fields(buf)?;
        Ok(Self { principal, cluster_id, broker_id, broker_epoch, replicas })
    }
}

impl MessageBody for ReplicaLogInfoResponse {
    fn write(&self, buf: &mut impl ByteBufMut) {
        buf.put_i16(self.error_code);
        end_of_struct(buf);
    }

    fn size(&self) -> usize {
        3
    }

    fn read(buf: &mut impl ByteBuf) -> anyhow::Result<Self> {
        let response = Self { error_code: buf.try_get_i16()? };
        skip_tagged_fields(buf)?;
        Ok(response)
    }
}

fn bytes_size(bytes: &Bytes) -> usize {
    unsigned_size(bytes.len() + 1) + bytes.len()
}

#[cfg(test)]
mod tests;
