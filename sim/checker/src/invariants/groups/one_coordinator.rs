//! Pure. Coordinator failover: a group or transaction coordinator writes only in a leader epoch in which it has loaded
//! all committed records of its partition (`CoordinatorRuntime.scheduleLoadOperation`).
//!
//! Two brokers may act as the coordinator at once, in different leader epochs. The replaced one need only have loaded
//! its own log, since it cannot commit. Share coordinators are not checked here.

use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
};
use broker_events::{ReplicaEvent, TransactionEvent};
use collections::SortedMap;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};

/// Detects coordinators that load incompletely, or that write without loading.
pub const INVARIANT: Invariant = Invariant {
    name: "one_coordinator",
    description: "a coordinator writes only after it has loaded its whole partition in the current leader epoch",
    needs: &[Guarantee::ReplicaHistory],
    ..Invariant::stateful::<OneCoordinator>(&[EventKind::Replica, EventKind::Simulator])
};

#[derive(Default)]
struct OneCoordinator {
    loaded: SortedMap<(BrokerId, TopicPartition), LeaderEpoch>,
    /// Each leader's latest epoch, and its log end offset when that epoch started.
    epoch_starts: SortedMap<(BrokerId, TopicPartition), (LeaderEpoch, Offset)>,
}

impl Check for OneCoordinator {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let broker = observed.broker;
        match observed.event {
            AnyEvent::Replica(ReplicaEvent::BecameLeader {
                partition,
                leader_epoch,
                leader_epoch_start_offset,
                ..
            }) => {
                self.epoch_starts.insert((broker, *partition), (*leader_epoch, *leader_epoch_start_offset));
                Ok(())
            }
            AnyEvent::Replica(ReplicaEvent::CoordinatorLoaded { partition, leader_epoch, end, .. })
            | AnyEvent::Coordinator(TransactionEvent::Loaded { partition, leader_epoch, end, .. }) => {
                self.loaded.insert((broker, *partition), *leader_epoch);
                if let Some((epoch, start)) = self.epoch_starts.get(&(broker, *partition))
                    && epoch == leader_epoch
                    && end < start
                {
                    return fail!(
                        Replica(broker, *partition),
                        "broker {broker} loaded {partition} up to {end}, but its log ended at {start}"
                    );
                }
                let committed = ledger.committed.get(*partition).map(|committed| committed.true_high_watermark);
                // A stale leader loads only its local log, which is harmless because it cannot commit.
                let is_superseded =
                    ledger.metadata.image.partition(*partition).is_some_and(|state| state.leader_epoch > *leader_epoch);
                match committed.filter(|committed| committed > end && !is_superseded) {
                    Some(committed) => {
                        fail!(
                            Replica(broker, *partition),
                            "broker {broker} loaded {partition} up to {end}, but {committed} is committed"
                        )
                    }
                    None => Ok(()),
                }
            }
            AnyEvent::Replica(
                ReplicaEvent::GroupsWritten { partition, leader_epoch, .. }
                | ReplicaEvent::GroupOffsets { partition, leader_epoch, .. },
            )
            | AnyEvent::Coordinator(TransactionEvent::Written { partition, leader_epoch, .. }) => {
                match self.loaded.get(&(broker, *partition)) {
                    Some(loaded) if loaded == leader_epoch => Ok(()),
                    Some(loaded) => fail!(
                        Replica(broker, *partition),
                        "broker {broker} writes to {partition} in epoch {leader_epoch}, but loaded in {loaded}"
                    ),
                    None => {
                        fail!(Replica(broker, *partition), "broker {broker} writes to {partition} without loading it")
                    }
                }
            }
            AnyEvent::Simulator(ClusterEvent::Started { broker }) => {
                self.loaded.retain(|(id, _), _| *id != BrokerId(*broker));
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, commit, elected, orders};
    use groups::shard::{GroupCoordinatorConfig, GroupShard};
    use protocol::ids::Offset;
    use std::sync::Arc;

    fn loaded(leader_epoch: i32, end: i64) -> ReplicaEvent {
        ReplicaEvent::CoordinatorLoaded {
            partition: orders(),
            leader_epoch: LeaderEpoch(leader_epoch),
            end: Offset(end),
            recorded: Arc::new(GroupShard::new(GroupCoordinatorConfig::default()).replayed_state()),
        }
    }

    #[test]
    fn check_fails_when_coordinator_writes_without_loading() {
        let fixture = || Fixture::new(INVARIANT).cluster();
        let read = || fixture().replica(1, loaded(1, 0));
        assert_eq!(read().groups(0, 1, vec![commit(5, "")]).verdict, Ok(()));
        assert_violation(fixture().groups(0, 1, vec![commit(5, "")]).verdict, "without loading it");
        assert_violation(read().groups(0, 2, vec![commit(5, "")]).verdict, "in epoch 2, but loaded in 1");
        // Another partition was loaded.
        assert_violation(read().stored_as("payments", None).verdict, "without loading it");
        let restarted = read().inject(ClusterEvent::Started { broker: 1 });
        assert_violation(restarted.groups(0, 1, vec![commit(5, "")]).verdict, "without loading it");
    }

    #[test]
    fn check_fails_when_load_stops_below_committed_offset() {
        let written = || {
            let one = Fixture::new(INVARIANT).cluster().replica(1, loaded(1, 0));
            one.append(1, 0, 1, 1, storage::event::AppendOrigin::Leader).high_watermark(1, 1, 1, &[1, 2, 3], &[1, 2, 3])
        };
        assert_eq!(written().replica(2, loaded(2, 1)).verdict, Ok(()));
        assert_violation(written().replica(2, loaded(2, 0)).verdict, "up to 0, but 1 is committed");
        let succeeded = (0..3).fold(written(), |fixture, _| fixture.record(elected(3, None)));
        assert_eq!(succeeded.replica(2, loaded(2, 0)).verdict, Ok(()));
    }

    #[test]
    fn check_fails_when_load_stops_below_log_end_offset() {
        let leads = || Fixture::new(INVARIANT).cluster().lead(2, 2, 5);
        assert_eq!(leads().replica(2, loaded(2, 5)).verdict, Ok(()));
        assert_violation(leads().replica(2, loaded(2, 4)).verdict, "up to 4, but its log ended at 5");
    }
}
