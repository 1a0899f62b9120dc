//! Pure. A follower serves consumers only under a lease: the leader of its epoch has accepted a fetch at its high
//! watermark or above, and has committed no record that the follower lacks for longer than a lease lasts.
//!
//! A response without records counts too, because it keeps the consumer from the leader. Kafka has no bound (KIP-392).
//!
//! A lease lasts for `replica.lag.time.max.ms` plus `replica.fetch.wait.max.ms`. After a fault of any clock, the check
//! allows twice that. Records that a later leader commits do not count, so a follower that stays in an old leader epoch
//! has no deadline for them.

use crate::{
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Entity, Guarantee},
    time::{SimTime, in_seconds},
};
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use metadata::config::{BrokerKey, broker_keys};
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use std::time::Duration;

/// Detects followers that keep consumers without the consent of their leader.
pub const INVARIANT: Invariant = Invariant {
    name: "followers_serve_under_lease",
    description: "a follower serves consumers only while its leader confirms that it has the committed records",
    ..Invariant::stateful::<FollowersServeUnderLease>(&[EventKind::Replica, EventKind::Fetch])
};

#[derive(Default)]
struct FollowersServeUnderLease(SortedMap<(TopicPartition, LeaderEpoch), Leadership>);

#[derive(Default)]
struct Leadership {
    /// Each high watermark of the leader, with its time.
    commits: Vec<(Offset, SimTime)>,
    /// The followers that have had all committed records at a fetch.
    confirmed: SortedSet<BrokerId>,
}

impl Leadership {
    /// Returns since when a log that ends at `end` has lacked a committed record.
    fn behind_since(&self, end: Offset) -> Option<SimTime> {
        self.commits.get(self.commits.partition_point(|(committed, _)| *committed <= end)).map(|(_, at)| *at)
    }
}

/// Returns how long after its fetch a follower's lease can last. A clock may run at half its speed.
fn lease_max(ledger: &Ledger) -> Duration {
    let longest = |key: BrokerKey<Duration>| ledger.setup.property_range(key).1;
    // A broker counts whole milliseconds.
    let lease = longest(broker_keys::REPLICA_LAG_TIME_MAX_MS)
        + longest(broker_keys::REPLICA_FETCH_WAIT_MAX_MS)
        + Duration::from_millis(1);
    if ledger.has_lost(&Entity::Cluster, Guarantee::TrueClocks) { lease.saturating_mul(2) } else { lease }
}

impl Check for FollowersServeUnderLease {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Replica(event) = observed.event else { return Ok(()) };
        match *event {
            ReplicaEvent::BecameLeader { partition, leader_epoch, high_watermark, .. } => {
                self.0.entry((partition, leader_epoch)).or_default().commits = vec![(high_watermark, observed.at)];
            }
            ReplicaEvent::HighWatermark { partition, leader_epoch, high_watermark, leading: true, .. } => {
                self.0.entry((partition, leader_epoch)).or_default().commits.push((high_watermark, observed.at));
            }
            ReplicaEvent::FollowerFetched { partition, leader_epoch, follower, fetch_offset, .. } => {
                let leadership = self.0.entry((partition, leader_epoch)).or_default();
                if leadership.behind_since(fetch_offset).is_none() {
                    leadership.confirmed.insert(follower);
                }
            }
            ReplicaEvent::FollowerServed { partition, leader_epoch, .. } => {
                let leadership = self.0.entry((partition, leader_epoch)).or_default();
                let broker = observed.broker;
                let end =
                    ledger.nodes.replica(broker, partition).map_or(Offset::ZERO, |replica| replica.log_end_offset);
                let behind = leadership.behind_since(end).map(|since| observed.at - since);
                let reason = if !leadership.confirmed.contains(&broker) {
                    format!("has not caught up in leader epoch {leader_epoch}")
                } else if let Some(behind) = behind.filter(|behind| *behind > lease_max(ledger)) {
                    format!("lacks offset {end}, which was committed {:.1} s ago", in_seconds(behind))
                } else {
                    return Ok(());
                };
                return fail!(
                    Replica(broker, partition),
                    "{partition}: follower {broker} serves a consumer, but {reason}"
                );
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders};
    use protocol::ids::BrokerEpoch;
    use storage::event::AppendOrigin;

    fn fetched(fixture: Fixture) -> Fixture {
        let partition = orders();
        let leader_epoch = LeaderEpoch(0);
        let follower = BrokerId(3);
        let broker_epoch = BrokerEpoch(2);
        let fetch_offset = Offset(0);
        fixture.replica(
            1,
            ReplicaEvent::FollowerFetched {
                partition,
                leader_epoch,
                follower,
                broker_epoch,
                fetch_offset,
                synced_offset: None,
            },
        )
    }

    fn committed(fixture: Fixture) -> Fixture {
        fixture.append(1, 0, 0, 9, AppendOrigin::Leader).high_watermark(1, 0, 1, &[1, 2], &[1, 2])
    }

    fn serves(fixture: Fixture, leader_epoch: i32) -> Result<(), String> {
        let partition = orders();
        let leader_epoch = LeaderEpoch(leader_epoch);
        let from = Offset(0);
        fixture.replica(3, ReplicaEvent::FollowerServed { partition, leader_epoch, from, to: from }).verdict
    }

    #[test]
    fn check_fails_when_follower_serves_without_lease_or_after_it() {
        let cluster = || Fixture::new(INVARIANT).cluster();
        assert_eq!(serves(fetched(cluster()).wait(100), 0), Ok(()), "the partition is idle");
        assert_eq!(serves(committed(fetched(cluster())), 0), Ok(()));
        // The lease has expired.
        assert_violation(serves(committed(fetched(cluster())).wait(100), 0), "lacks offset 0");
        // The follower was behind at its fetch.
        assert_violation(serves(fetched(committed(cluster())), 0), "has not caught up in leader epoch 0");
        // Another leader epoch.
        assert_violation(serves(fetched(cluster()), 1), "has not caught up in leader epoch 1");
    }
}
