//! Pure. What compaction has removed from a log, as far as that matters to a log that copies from it.
//!
//! A tombstone or a transaction marker expires once the records that it applies to are gone from *its* log (KIP-534). A
//! shorter copy may still have them. If it continued without the tombstone or marker, a deleted key would return, or
//! aborted records would be read as committed. Kafka has this bug for a replica that is away for longer than
//! `delete.retention.ms`. Checked by the invariant `copies_miss_no_deletion`.

use crate::ids::Offset;
use crate::messages::fetch_response::PartitionData;
use serde::{Deserialize, Serialize};

/// The offsets below which a log lacks records that other replicas may have. The default is that of a complete log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CompactionState {
    /// Every removed record, and the record that replaced it, is below this offset.
    pub compacted_below: Offset,
    /// The tombstones and markers that have expired.
    pub expiry: Expiry,
}

/// Identifies a set of expired tombstones and markers. Logs with equal values lack the same ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Expiry {
    /// All of them are below this offset.
    pub below: Offset,
    /// A random number, which a cleaner draws whenever it lets one expire.
    pub id: u64,
}

impl CompactionState {
    /// The tag of the field in a partition of a Fetch response to a follower.
    pub(crate) const TAG: i32 = 20_000;

    /// Returns the state of a log that ends at `end` once it has appended records of a log in the state `source`, or
    /// `None` if that log may lack a tombstone or marker that this one needs.
    pub fn continued_from(self, source: Self, end: Offset, is_empty: bool) -> Option<Self> {
        let expiry = match source.expiry.below > end {
            true => Some(source.expiry).filter(|expiry| is_empty || *expiry == self.expiry)?,
            false => self.ending_at(end).expiry,
        };
        let own = if is_empty { self.ending_at(end) } else { self }.compacted_below;
        let compacted_below = if source.compacted_below > end { own.max(source.compacted_below) } else { own };
        Some(Self { compacted_below, expiry })
    }

    /// Returns the state of a log that lacks nothing from `end` on, for example because it leads from there.
    pub fn ending_at(self, end: Offset) -> Self {
        let expiry = Expiry { below: self.expiry.below.min(end), ..self.expiry };
        Self { compacted_below: self.compacted_below.min(end), expiry }
    }

    /// Returns the state of a log that has also lost what `other` describes. `id` must be a new random number.
    pub fn joined(self, other: Self, id: u64) -> Self {
        let expiry = match other.expiry.below {
            Offset::ZERO => self.expiry,
            below => Expiry { below: below.max(self.expiry.below), id },
        };
        Self { compacted_below: self.compacted_below.max(other.compacted_below), expiry }
    }

    /// Returns the leader's state from a Fetch response. The leader omits it if it concerns only earlier offsets.
    pub fn of_leader(data: &PartitionData) -> Self {
        let field = data.unknown_tagged_fields.get(&Self::TAG);
        field.and_then(|bytes| postcard::from_bytes(bytes).ok()).unwrap_or_default()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        postcard::to_extend(self, Vec::new()).expect("integers can be serialized")
    }
}
