//! The replication throttles of a replica (KIP-73): whose fetches they delay, and which bytes count.

use super::context::monotonic_now;
use super::isr::FollowerFetch;
use super::state::FetchOrigin;
use super::{Partition, Replica};
use runtime::sometimes;

impl Partition {
    /// Returns whether to withhold records from a follower: the leader replica is throttled, the quota is exceeded, and
    /// the follower is not in the ISR (`ReplicaManager.shouldLeaderThrottle`). ISR members are exempt so that they stay
    /// in sync.
    pub(super) fn is_throttled(&self, replica: &Replica, reader: &FetchOrigin) -> bool {
        let FetchOrigin::Follower(FollowerFetch { follower, .. }) = reader else { return false };
        let in_sync = || replica.state.follower_progress().is_some_and(|in_sync| in_sync.isr().contains(follower));
        let throttled =
            replica.throttled.leader && !in_sync() && self.context.throttles.leaders.is_exceeded(monotonic_now());
        sometimes!(throttled, "leader throttled a follower");
        throttled
    }

    /// Records `bytes` sent to a follower in the metrics and the leader's replication quota.
    pub fn on_sent_to_follower(&self, bytes: u64) {
        self.traffic.replication_bytes_out.add(bytes);
        if self.summary().is_throttled_leader {
            self.context.throttles.leaders.record(bytes, monotonic_now());
        }
    }

    /// Returns whether the topic lists this replica in `follower.replication.throttled.replicas`.
    pub fn is_throttled_follower(&self) -> bool {
        self.replica.lock().throttled.follower
    }

    /// Returns whether this replica must stop fetching while the follower throttle is exceeded. An ISR member must not,
    /// because the high watermark waits for it. Kafka exempts it only once it has caught up with each new leader
    /// (`RemoteLeaderEndPoint.shouldFollowerThrottle`).
    pub fn waits_for_follower_throttle(&self) -> bool {
        let replica = self.replica.lock();
        replica.throttled.follower && !replica.state.is_in_sync()
    }
}
