//! The replication throttles of a replica (KIP-73): whose fetches they delay, and which bytes count.

use super::{Partition, Replica};
use crate::clock::monotonic_now;
use crate::partition::isr::FollowerFetch;
use crate::partition::position::FetchOrigin;
use runtime::sometimes;

impl Replica {
    /// Returns whether to withhold records from a follower: the leader replica is throttled, the quota is exceeded, and
    /// the follower is not in the ISR (`ReplicaManager.shouldLeaderThrottle`). ISR members are exempt so that they stay
    /// in sync.
    pub(super) fn is_throttled(&self, reader: &FetchOrigin) -> bool {
        let FetchOrigin::Follower(FollowerFetch { follower, .. }) = reader else { return false };
        let in_sync = || self.state.follower_progress().is_some_and(|in_sync| in_sync.isr().contains(follower));
        let throttled =
            self.throttled.leader && !in_sync() && self.context.throttles.leaders.is_exceeded(monotonic_now());
        sometimes!(throttled, "leader throttled a follower");
        throttled
    }

    /// Returns whether this replica must stop fetching while the follower throttle is exceeded. An ISR member must not,
    /// because the high watermark waits for it. Kafka exempts it only once it has caught up with each new leader
    /// (`RemoteLeaderEndPoint.shouldFollowerThrottle`).
    pub fn waits_for_follower_throttle(&self) -> bool {
        self.throttled.follower && !self.state.is_in_sync()
    }
}

impl Partition {
    /// Records `bytes` sent to a follower in the metrics and the leader's replication quota.
    pub fn on_sent_to_follower(&self, bytes: u64) {
        self.traffic.replication_bytes_out.add(bytes);
        if self.summary().throttled.leader {
            self.context.throttles.leaders.record(bytes, monotonic_now());
        }
    }
}
