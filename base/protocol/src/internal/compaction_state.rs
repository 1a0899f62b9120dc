//! Pure. What compaction has removed from a log, as far as that matters to a log that copies from it.
//!
//! A tombstone or a transaction marker expires once the records that it applies to are gone from *its* log (KIP-534). A
//! shorter copy may still have them. If it continued without the tombstone or marker, a deleted key would return, or
//! aborted records would be read as committed. Kafka has this bug for a replica that is away for longer than
//! `delete.retention.ms`. Checked by the invariant `copies_miss_no_deletion`.
//!
//! A follower that is still copying can continue from another leader, whose cleaner has let other tombstones expire, if
//! the cleaner of the first leader had applied them. It starts again if that cleaner was behind, or if its log ends inside
//! a transaction, whose marker the new leader may have removed.

use crate::ids::{LeaderEpoch, Offset};
use crate::messages::fetch_response::PartitionData;
use serde::{Deserialize, Serialize};

/// The offsets below which a log lacks records that other replicas may have. The default is that of a complete log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CompactionState {
    /// Every removed record, and the record that replaced it, is below this offset.
    pub compacted_below: Offset,
    /// The tombstones and markers that have expired.
    pub expiry: Expiry,
    /// The leader epoch of the record before `compacted_below`, if a leader has reported it.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The log has no record that a tombstone below this offset deletes. It is at most `compacted_below`.
    pub clean_below: Offset,
    /// The [`Expiry::id`] of the log to which this one has [switched](Self::switched_to).
    pub source_id: Option<u64>,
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
        let mut next = if is_empty { self.ending_at(end) } else { self };
        let is_known_source = source.expiry.id == self.expiry.id || Some(source.expiry.id) == self.source_id;
        if source.expiry.below <= end {
            next.expiry = self.ending_at(end).expiry;
            next.source_id = None;
        } else if is_empty {
            next.expiry = source.expiry;
        } else if !is_known_source || source.expiry.below != self.expiry.below {
            return None;
        }
        if source.compacted_below > end && source.compacted_below >= next.compacted_below {
            next.compacted_below = source.compacted_below;
            next.leader_epoch = source.leader_epoch;
        }
        let own_clean_below = if is_empty { next.compacted_below } else { self.clean_below };
        next.clean_below = own_clean_below.min(source.clean_below);
        Some(next)
    }

    /// Like [`Self::continued_from`], for a source that lacks other tombstones than the previous one. Returns `None` if
    /// the log may have a record that they delete. The log must not end inside a transaction.
    ///
    /// The log then lacks tombstones of both sources, so `id` must be a new random number.
    pub fn switched_to(self, source: Self, end: Offset, id: u64) -> Option<Self> {
        if source.expiry.below > self.clean_below {
            return None;
        }
        let expiry = Expiry { below: source.expiry.below, id };
        let switched = Self { expiry, source_id: Some(source.expiry.id), ..self };
        switched.continued_from(source, end, false)
    }

    /// Returns whether the leader is known to have the history against which this log's records were compacted. Two logs
    /// are equal up to any offset at which they have the same leader epoch (KIP-101).
    pub fn is_confirmed_by(self, leader: Self) -> bool {
        let is_same_epoch = self.leader_epoch.is_some() && self.leader_epoch == leader.leader_epoch;
        is_same_epoch && self.compacted_below <= leader.compacted_below
    }

    /// Returns the state of a log that lacks nothing from `end` on, for example because it leads from there.
    pub fn ending_at(self, end: Offset) -> Self {
        Self {
            compacted_below: self.compacted_below.min(end),
            expiry: Expiry { below: self.expiry.below.min(end), ..self.expiry },
            leader_epoch: self.leader_epoch.filter(|_| self.compacted_below <= end),
            clean_below: self.clean_below.min(end),
            source_id: None,
        }
    }

    /// Returns the state of a log that has also lost what `other` describes. `id` must be a new random number.
    pub fn joined(self, other: Self, id: u64) -> Self {
        let expiry = match other.expiry.below {
            Offset::ZERO => self.expiry,
            below => Expiry { below: below.max(self.expiry.below), id },
        };
        let leader_epoch = self.leader_epoch.filter(|_| other.compacted_below <= self.compacted_below);
        Self { compacted_below: self.compacted_below.max(other.compacted_below), expiry, leader_epoch, ..self }
    }

    /// Returns the leader's state from a Fetch response. The leader omits it if it concerns only earlier offsets.
    pub fn of_leader(data: &PartitionData) -> Self {
        let field = data.unknown_tagged_fields.get(&Self::TAG);
        field.and_then(|bytes| postcard::from_bytes(bytes).ok()).unwrap_or_default()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("integers can be serialized")
    }
}
