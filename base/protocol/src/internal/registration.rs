//! Pure. gregor's tagged fields in BrokerRegistration: the broker's previous metadata position, and the heartbeat age
//! that reveals a duplicate broker id.

use crate::ids::{LeaderEpoch, MetadataOffset, ProducerId, TermId};
use crate::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};
use crate::record_batch::crc32c;
use bytes::{Buf, BufMut, Bytes};
use std::{fmt, time::Duration};

/// The tag of the response field that holds the heartbeat age.
const HEARTBEAT_AGE_TAG: i32 = 20_000;

/// A position in the metadata log. Two nodes at equal positions have applied the same records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MetadataPosition {
    /// The offset after the last applied record.
    pub offset: MetadataOffset,
    /// The term in which the last applied record was written, or `None` before the first term.
    pub term_id: Option<TermId>,
}

impl fmt::Display for MetadataPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "offset {}", self.offset)?;
        self.term_id.map_or(Ok(()), |id| write!(f, " (term id {:016x})", id.0))
    }
}

/// The metadata state that a broker persists across restarts. It lets a controller detect that the quorum has lost
/// records, and avoid reusing leader epochs and producer ids.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MetadataCheckpoint {
    /// The position up to which the broker had applied the metadata log.
    pub position: MetadataPosition,
    /// The id of the first term in that log. A quorum restored from a backup has the same id; one that started with
    /// empty disks has a different id.
    pub quorum_id: Option<TermId>,
    /// The highest leader epoch of any partition.
    pub leader_epoch_max: LeaderEpoch,
    /// The first unallocated producer id.
    pub next_producer_id: ProducerId,
}

impl MetadataCheckpoint {
    /// The tag of the field that holds a checkpoint: in a registration, and in both directions of AlterPartition.
    pub const TAG: i32 = 20_001;

    /// Encodes the checkpoint for both the file and the wire: a CRC-32C, then the fields. Later versions may append
    /// fields.
    pub fn encode(&self) -> Bytes {
        self.encode_with(&[])
    }

    /// Like [`Self::encode`], with an appendix that the CRC covers and [`Self::decode`] skips.
    pub fn encode_with(&self, appendix: &[u8]) -> Bytes {
        let mut fields = Vec::new();
        fields.put_i64(self.position.offset.0);
        for id in [self.position.term_id, self.quorum_id] {
            fields.put_u8(id.is_some().into());
            fields.put_u64(id.unwrap_or_default().0);
        }
        fields.put_i32(self.leader_epoch_max.0);
        fields.put_i64(self.next_producer_id.0);
        fields.put_slice(appendix);
        [&crc32c(&fields).to_be_bytes(), &fields[..]].concat().into()
    }

    /// Decodes the output of [`Self::encode`]. Returns `None` if the bytes are corrupt.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        Self::decode_with_appendix(bytes).map(|(checkpoint, _)| checkpoint)
    }

    /// Decodes the output of [`Self::encode_with`]. Returns `None` if the bytes are corrupt.
    pub fn decode_with_appendix(mut bytes: &[u8]) -> Option<(Self, &[u8])> {
        if bytes.try_get_u32().ok()? != crc32c(bytes) {
            return None;
        }
        let offset = MetadataOffset(bytes.try_get_i64().ok()?);
        let mut id = || Some((bytes.try_get_u8().ok()? != 0).then_some(TermId(bytes.try_get_u64().ok()?)));
        let term_id = id()?;
        let quorum_id = id()?;
        let checkpoint = Self {
            position: MetadataPosition { offset, term_id },
            quorum_id,
            leader_epoch_max: LeaderEpoch(bytes.try_get_i32().ok()?),
            next_producer_id: ProducerId(bytes.try_get_i64().ok()?),
        };
        Some((checkpoint, bytes))
    }

    /// Adds the checkpoint to a registration request as a tagged field.
    pub fn add_to(&self, request: &mut BrokerRegistrationRequest) {
        request.unknown_tagged_fields.insert(Self::TAG, self.encode());
    }

    /// Extracts the checkpoint from a registration request. Returns `None` if it is absent or corrupt.
    pub fn from_request(request: &BrokerRegistrationRequest) -> Option<Self> {
        Self::decode(request.unknown_tagged_fields.get(&Self::TAG)?)
    }
}

/// Adds the milliseconds since the registered process's last heartbeat to a `DUPLICATE_BROKER_REGISTRATION` response.
/// The broker can then distinguish a live process with the same id from the session of its previous incarnation, which
/// a controller failover extends.
pub fn with_heartbeat_age(response: BrokerRegistrationResponse, age_ms: u64) -> BrokerRegistrationResponse {
    response.with_unknown_tagged_field(HEARTBEAT_AGE_TAG, Bytes::copy_from_slice(&age_ms.to_be_bytes()))
}

/// Returns the heartbeat age that [`with_heartbeat_age`] added, if present.
pub fn heartbeat_age(response: &BrokerRegistrationResponse) -> Option<Duration> {
    let field = response.unknown_tagged_fields.get(&HEARTBEAT_AGE_TAG)?;
    Some(Duration::from_millis(u64::from_be_bytes(field[..].try_into().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checkpoint_round_trips_and_rejects_corruption() {
        let checkpoint = MetadataCheckpoint {
            position: MetadataPosition { offset: MetadataOffset(77), term_id: Some(TermId(5)) },
            quorum_id: None,
            leader_epoch_max: LeaderEpoch(9),
            next_producer_id: ProducerId(3_000),
        };
        let bytes = checkpoint.encode();
        assert_eq!(MetadataCheckpoint::decode(&bytes), Some(checkpoint));
        for at in 0..bytes.len() {
            let mut flipped = bytes.to_vec();
            flipped[at] ^= 1;
            assert_eq!(MetadataCheckpoint::decode(&flipped), None);
            assert_eq!(MetadataCheckpoint::decode(&bytes[..at]), None);
        }
    }
}
