//! Pure. A leader proposes to add a follower to the ISR only if that follower has fetched recently
//! (`Partition.maybeExpandIsr`, which runs when a follower fetches). To allow for clock drift, "recently" means within
//! twice `replica.lag.time.max.ms` plus some slack.
//!
//! `isr_covers_high_watermark` checks that the follower has the committed records.

use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Slack,
    time::{SimTime, in_seconds},
};
use broker_events::ReplicaEvent;
use collections::SortedMap;
use protocol::ids::{BrokerId, TopicPartition};
use std::time::Duration;

/// Tolerance for clocks that drift by up to 50 %.
const DRIFT_FACTOR: u32 = 2;

/// Detects ISR expansions for followers that have stopped fetching.
pub const INVARIANT: Invariant = Invariant {
    name: "isr_expansion_needs_recent_fetch",
    description: "a follower is added to the ISR only if it has fetched recently",
    ..Invariant::stateful::<IsrExpansionNeedsRecentFetch>(&[EventKind::Replica, EventKind::Fetch, EventKind::Simulator])
};

#[derive(Default)]
struct IsrExpansionNeedsRecentFetch {
    /// `replica.lag.time.max.ms`.
    lag_max: Duration,
    /// The time of the last fetch, by leader, partition and follower.
    fetched: SortedMap<(BrokerId, TopicPartition, BrokerId), SimTime>,
}

impl Check for IsrExpansionNeedsRecentFetch {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        match observed.event {
            AnyEvent::Simulator(ClusterEvent::Built { replica_lag_ms, .. }) => {
                self.lag_max = Duration::from_millis(*replica_lag_ms)
            }
            AnyEvent::Replica(ReplicaEvent::FollowerFetched { partition, follower, .. }) => {
                self.fetched.insert((observed.broker, *partition, *follower), observed.at);
            }
            AnyEvent::Replica(ReplicaEvent::IsrProposed { partition, isr, proposed, .. }) => {
                for joining in proposed.difference(isr) {
                    let fetched = self.fetched.get(&(observed.broker, *partition, *joining));
                    let idle = observed.at - fetched.copied().unwrap_or_default();
                    if idle > DRIFT_FACTOR * self.lag_max + ledger.slack(Slack::Scheduling) {
                        let seconds = in_seconds(idle);
                        return fail!(
                            Replica(*joining, *partition),
                            "broker {joining} is proposed for the ISR of {partition}, but has not fetched for {seconds:.1} s"
                        );
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, isr_proposed, orders};
    use protocol::ids::{BrokerEpoch, LeaderEpoch, Offset};

    fn joins(after: u64) -> Result<(), String> {
        let partition = orders();
        let leader_epoch = LeaderEpoch(0);
        let fetched = ReplicaEvent::FollowerFetched {
            partition,
            leader_epoch,
            follower: BrokerId(2),
            broker_epoch: BrokerEpoch(0),
            fetch_offset: Offset(0),
            synced_offset: None,
        };
        let proposed = isr_proposed(&[1], &[1, 2]);
        let fixture = Fixture::new(INVARIANT).cluster().replica(1, fetched);
        fixture.wait(after).replica(1, proposed).verdict
    }

    #[test]
    fn check_fails_when_follower_joins_isr_without_recent_fetch() {
        assert_eq!(joins(1), Ok(()));
        assert_violation(joins(6), "has not fetched for 6.0 s");
    }
}
