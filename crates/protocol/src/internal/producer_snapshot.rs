//! The RPC with which a follower fetches the producer state that precedes the start of its empty log.

use super::MessageBody;
use super::wire::{
    end_of_struct, put_bytes, put_string, skip_tagged_fields, string_size, take_bytes, take_string, unsigned_size,
};
use crate::ids::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
use crate::messages::{ByteBuf, ByteBufMut};
use bytes::Bytes;

/// API key 20004, follower to leader: requests the idempotent producer state for the records below an offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerSnapshotRequest {
    /// A name for the sender, as `User:name`. Only older builds authorize it instead of the connection's principal.
    pub principal: String,
    /// The partition whose producer state is requested.
    pub partition: TopicPartition,
    /// The leader epoch that the follower uses for its fetches.
    pub current_leader_epoch: LeaderEpoch,
    /// The start offset of the follower's empty log.
    pub offset: Offset,
}

/// The response to a [`ProducerSnapshotRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProducerSnapshotResponse {
    /// The Kafka error code; `snapshot` is valid only if it is 0.
    pub error_code: i16,
    /// The producer state at the requested offset, in the format of a `.snapshot` file.
    pub snapshot: Bytes,
}

impl MessageBody for ProducerSnapshotRequest {
    fn write(&self, buf: &mut impl ByteBufMut) {
        put_string(buf, &self.principal);
        buf.put_u128(self.partition.topic_id.0.as_u128());
        buf.put_i32(self.partition.partition.0);
        buf.put_i32(self.current_leader_epoch.0);
        buf.put_i64(self.offset.0);
        end_of_struct(buf);
    }

    fn size(&self) -> usize {
        string_size(&self.principal) + 16 + 4 + 4 + 8 + 1
    }

    fn read(buf: &mut impl ByteBuf) -> anyhow::Result<Self> {
        let request = Self {
            principal: take_string(buf)?,
            partition: TopicPartition {
                topic_id: TopicId(uuid::Uuid::from_u128(buf.try_get_u128()?)),
                partition: PartitionIndex(buf.try_get_i32()?),
            },
            current_leader_epoch: LeaderEpoch(buf.try_get_i32()?),
            offset: Offset(buf.try_get_i64()?),
        };
        skip_tagged_fields(buf)?;
        Ok(request)
    }
}

impl MessageBody for ProducerSnapshotResponse {
    fn write(&self, buf: &mut impl ByteBufMut) {
        buf.put_i16(self.error_code);
        put_bytes(buf, &self.snapshot);
        end_of_struct(buf);
    }

    fn size(&self) -> usize {
        2 + unsigned_size(self.snapshot.len() + 1) + self.snapshot.len() + 1
    }

    fn read(buf: &mut impl ByteBuf) -> anyhow::Result<Self> {
        let response = Self { error_code: buf.try_get_i16()?, snapshot: take_bytes(buf)? };
        skip_tagged_fields(buf)?;
        Ok(response)
    }
}
