//! Pure. A follower finds the point at which it diverges from its leader in a few truncation rounds. Each fetch
//! response names an older epoch, so four rounds per replica and leader epoch are ample
//! (`AbstractFetcherThread.truncateOnFetchResponse`). A reassignment that never completes is detected by `settles`.
//!
//! The count starts again when the broker restarts. A reset of the log to the leader's log start offset is not a round.

use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
};
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use protocol::ids::{BrokerId, LeaderEpoch, TopicPartition};
use storage::event::LogEvent;

/// The maximum number of truncation rounds of one replica in one leader epoch.
const ROUNDS_MAX: u32 = 4;

/// Detects followers that are stuck in a truncation loop.
pub const INVARIANT: Invariant = Invariant {
    name: "truncation_converges",
    description: "a follower finds the divergence point within four truncation rounds",
    ..Invariant::stateful::<TruncationConverges>(&[EventKind::Log, EventKind::Replica, EventKind::Simulator])
};

#[derive(Default)]
struct TruncationConverges {
    rounds: SortedMap<(BrokerId, TopicPartition), (LeaderEpoch, u32)>,
    /// The replicas whose log was just reset to the leader's log start offset. A reset is not a truncation round, and
    /// may repeat while records are deleted faster than they are replicated.
    reset: SortedSet<(BrokerId, TopicPartition)>,
}

impl Check for TruncationConverges {
    fn check(&mut self, _ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        match observed.event {
            // Reset the count on restart, because unsynced truncations may be undone.
            AnyEvent::Simulator(ClusterEvent::Started { broker }) => {
                self.rounds.retain(|(id, _), _| *id != BrokerId(*broker));
                Ok(())
            }
            AnyEvent::Log(LogEvent::Restarted { partition, .. }) => {
                self.reset.insert((observed.broker, *partition));
                Ok(())
            }
            AnyEvent::Replica(ReplicaEvent::Diverged { partition, .. })
                if self.reset.remove(&(observed.broker, *partition)) =>
            {
                Ok(())
            }
            AnyEvent::Replica(ReplicaEvent::Diverged { partition, leader_epoch, truncated_to, .. }) => {
                let rounds = self.rounds.entry((observed.broker, *partition)).or_insert((*leader_epoch, 0));
                if rounds.0 != *leader_epoch {
                    *rounds = (*leader_epoch, 0);
                }
                rounds.1 += 1;
                if rounds.1 > ROUNDS_MAX {
                    let broker = observed.broker;
                    let count = rounds.1;
                    return fail!(
                        Replica(broker, *partition),
                        "{partition}: broker {broker} truncated its log {count} times in leader epoch \
                         {leader_epoch}, last to {truncated_to}"
                    );
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, diverged, orders};
    use protocol::ids::Offset;

    #[test]
    fn check_fails_when_follower_truncates_more_than_four_times() {
        let fixture = || {
            let fixture = Fixture::new(INVARIANT);
            (0..4).fold(fixture, |fixture, round| fixture.replica(2, diverged(3, 9 - round)))
        };
        assert_eq!(fixture().replica(2, diverged(4, 5)).replica(3, diverged(3, 5)).verdict, Ok(()));
        let reset = LogEvent::Restarted { partition: orders(), at: Offset(5) };
        assert_eq!(fixture().log(2, reset.clone()).replica(2, diverged(3, 5)).verdict, Ok(()));
        assert_violation(fixture().log(3, reset).replica(2, diverged(3, 5)).verdict, "truncated its log 5 times");
        assert_violation(fixture().replica(2, diverged(3, 5)).verdict, "truncated its log 5 times");
    }
}
