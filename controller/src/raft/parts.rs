//! Pure. A large message of Raft's as parts, each with a timeout of its own: neither the frame limit nor a slow link bounds an entry
//! or a snapshot, and a peer that is gone is noticed as soon as with a small one.

use super::types::EncodedBytes;
use bytes::Bytes;
use protocol::{error_code::ErrorCode, ids::BrokerId, internal::RaftMessageType};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The size of a part. Heartbeats share the link, and wait for one part at most.
pub const PART_BYTES: usize = 64 << 10;
/// The largest message: what one MetadataFetch response can carry of a snapshot.
const MESSAGE_BYTES_MAX: usize = i32::MAX as usize;

/// The body of a [`RaftKind::Part`]. The response to the last part is the response to the message.
#[derive(Debug, Serialize, Deserialize)]
pub struct MessagePart {
    /// The controller that sends it.
    pub sender: BrokerId,
    /// Random, and the same in all parts of a message.
    message_id: u64,
    /// Where the part begins in the message.
    position: usize,
    /// In the last part: the [`RaftKind`] of the message.
    pub completes: Option<i8>,
    bytes: EncodedBytes,
}

/// The parts of a message, in order, of `part_bytes` each.
pub fn split(
    (sender, message_id): (BrokerId, u64),
    kind: RaftMessageType,
    body: Bytes,
    part_bytes: usize,
) -> impl Iterator<Item = MessagePart> {
    (0..body.len()).step_by(part_bytes).map(move |position| {
        let end = body.len().min(position + part_bytes);
        let completes = (end == body.len()).then_some(kind as i8);
        MessagePart { sender, message_id, position, completes, bytes: EncodedBytes(body.slice(position..end)) }
    })
}

/// The incomplete messages: at most one of each sender.
#[derive(Debug, Default)]
pub struct Reassembly(BTreeMap<BrokerId, (u64, Vec<u8>)>);

impl Reassembly {
    /// Adds a part, and returns the message if that completes it.
    ///
    /// # Errors
    /// `INVALID_REQUEST` for a part that is not the next one of the sender's newest message.
    pub fn add(&mut self, part: MessagePart) -> Result<Option<(RaftMessageType, Bytes)>, ErrorCode> {
        if part.position == 0 {
            self.0.insert(part.sender, (part.message_id, Vec::new()));
        }
        let (id, body) = self.0.get_mut(&part.sender).ok_or(ErrorCode::InvalidRequest)?;
        if (*id, body.len()) != (part.message_id, part.position) || body.len() > MESSAGE_BYTES_MAX {
            return Err(ErrorCode::InvalidRequest);
        }
        body.extend_from_slice(&part.bytes.0);
        let Some(kind) = part.completes else { return Ok(None) };
        Ok(Some((RaftMessageType::from_wire(kind).ok_or(ErrorCode::InvalidRequest)?, std::mem::take(body).into())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reassembly_rejects_late_part_of_abandoned_message() {
        let parts = |id, body: &'static str| split((BrokerId(1), id), RaftMessageType::Snapshot, body.into(), 2);
        let (mut old, mut new, mut reassembly) = (parts(1, "abcd"), parts(2, "xyz"), Reassembly::default());
        assert_eq!(reassembly.add(old.next().unwrap()), Ok(None));
        assert_eq!(reassembly.add(new.next().unwrap()), Ok(None));
        assert_eq!(reassembly.add(old.next().unwrap()), Err(ErrorCode::InvalidRequest));
        assert_eq!(reassembly.add(new.next().unwrap()), Ok(Some((RaftMessageType::Snapshot, "xyz".into()))));
    }
}
