//! Pure. A replica neither appends nor fetches until its truncation is durable. Unclean recovery elects the longest
//! log, which could otherwise be one whose diverged records a power loss has restored. `promises_are_durable` checks
//! that a truncation which the log reports as durable is so.

use crate::invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict};
use broker_events::ReplicaEvent;
use collections::SortedMap;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use storage::event::LogEvent;

/// Detects a replica that acts on a truncation which a power loss could undo.
pub const INVARIANT: Invariant = Invariant {
    name: "truncation_is_durable",
    description: "a replica neither appends nor fetches until its truncation is durable",
    ..Invariant::stateful::<TruncationIsDurable>(&[EventKind::Log, EventKind::Replica, EventKind::Fetch])
};

#[derive(Default)]
struct TruncationIsDurable {
    /// The leader epoch and the offset of the fetch that follows each replica's last truncation. Earlier fetches may still
    /// be in flight.
    next_fetches: SortedMap<(BrokerId, TopicPartition), (LeaderEpoch, Offset)>,
}

impl Check for TruncationIsDurable {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let (broker, tp, action) = match observed.event {
            AnyEvent::Log(&LogEvent::Appended { partition, .. }) => (observed.broker, partition, "appends"),
            AnyEvent::Replica(&ReplicaEvent::FollowerFetched {
                partition,
                leader_epoch,
                follower,
                fetch_offset,
                ..
            }) if self.next_fetches.get(&(follower, partition)) == Some(&(leader_epoch, fetch_offset)) => {
                (follower, partition, "fetches")
            }
            AnyEvent::Replica(&ReplicaEvent::Diverged { partition, leader_epoch, truncated_to, .. }) => {
                self.next_fetches.insert((observed.broker, partition), (leader_epoch, truncated_to));
                return Ok(());
            }
            AnyEvent::Log(&LogEvent::TruncationSynced { partition }) => {
                self.next_fetches.remove(&(observed.broker, partition));
                return Ok(());
            }
            _ => return Ok(()),
        };
        match ledger.nodes.replica(broker, tp).and_then(|replica| replica.unsynced_truncation) {
            Some(end) => {
                fail!(
                    Replica(broker, tp),
                    "{tp}: broker {broker} {action} while a power loss could restore its log up to {end}"
                )
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, diverged, orders};
    use protocol::ids::BrokerEpoch;
    use storage::event::AppendOrigin;

    #[test]
    fn check_fails_when_follower_appends_or_fetches_before_sync_of_truncation() {
        let partition = orders();
        let leader_epoch = LeaderEpoch(1);
        let truncated = || {
            let fixture = Fixture::new(INVARIANT).append(2, 0, 0, 9, AppendOrigin::Leader).truncate(2, 1, 0);
            fixture.replica(2, diverged(leader_epoch.0, 0))
        };
        let synced = || truncated().log(2, LogEvent::TruncationSynced { partition });
        let fetch = |leader_epoch| ReplicaEvent::FollowerFetched {
            partition,
            leader_epoch,
            follower: BrokerId(2),
            broker_epoch: BrokerEpoch(2),
            fetch_offset: Offset(0),
            synced_offset: None,
        };
        assert_violation(
            truncated().append(2, 0, 1, 8, AppendOrigin::Follower).verdict,
            "appends while a power loss could restore its log",
        );
        assert_violation(
            truncated().replica(1, fetch(leader_epoch)).verdict,
            "fetches while a power loss could restore its log",
        );
        assert_eq!(truncated().replica(1, fetch(LeaderEpoch(0))).verdict, Ok(()), "the fetch is an old one");
        assert_eq!(synced().replica(1, fetch(leader_epoch)).append(2, 0, 1, 8, AppendOrigin::Follower).verdict, Ok(()));
    }
}
