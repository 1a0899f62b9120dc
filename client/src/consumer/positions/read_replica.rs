//! Pure. The replica from which a consumer fetches a partition: the leader, or a follower that it names (KIP-392).
//!
//! As in Kafka's `AbstractFetch.selectReadReplica`, the consumer returns to the leader when the choice expires, when
//! the leader epoch changes, and after any error. Kafka's consumer is then sent to the same follower again, and reads
//! nothing while only the leader can reach that follower. This one withholds its rack for a while.

use crate::cluster::Leader;
use protocol::ids::{BrokerId, LeaderEpoch, MonotonicMillis};

/// How long the consumer stays with the leader after a fetch from a follower has failed.
const FALLBACK_MS: u64 = 5_000;

/// The replica to which the fetches of a partition go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadReplica {
    /// The leader, which may name a follower instead of returning records.
    Leader,
    /// The preferred read replica.
    Follower {
        /// The broker of the follower.
        broker: BrokerId,
        /// The leader epoch in which the leader named it.
        leader_epoch: LeaderEpoch,
        /// When the consumer asks the leader again.
        until: MonotonicMillis,
    },
    /// The leader, after a follower has failed. The fetch has no rack, so that the leader returns records.
    Fallback {
        /// When the consumer sends its rack again.
        until: MonotonicMillis,
    },
}

impl ReadReplica {
    /// Returns the state after a fetch from a follower has failed at `now`.
    pub(super) fn fallback(now: MonotonicMillis) -> Self {
        Self::Fallback { until: now.plus(FALLBACK_MS) }
    }

    /// Returns this choice if it still holds, and otherwise the leader.
    pub(super) fn unless_expired(self, leader: Leader, now: MonotonicMillis) -> Self {
        match self {
            Self::Follower { leader_epoch, until, .. } if leader_epoch == leader.leader_epoch && now < until => self,
            Self::Fallback { until } if now < until => self,
            Self::Leader | Self::Follower { .. } | Self::Fallback { .. } => Self::Leader,
        }
    }

    /// Returns the broker of the follower, unless the fetches go to the leader.
    pub fn follower(self) -> Option<BrokerId> {
        match self {
            Self::Follower { broker, .. } => Some(broker),
            Self::Leader | Self::Fallback { .. } => None,
        }
    }
}
