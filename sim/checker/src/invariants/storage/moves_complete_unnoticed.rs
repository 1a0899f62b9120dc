//! Pure. A move between log directories (KIP-113) completes, whatever the load and whatever retention deletes
//! meanwhile. `appends_match_model` checks that producers get no error from it.
//!
//! A failing disk or a corrupt log may end a move. The deadline of a throttled move starts again whenever its broker
//! copies a batch, because records may arrive faster than the throttle allows.
//!
//! A move is late after 15 seconds without any fault in the cluster, plus an allowance for
//! the scenario's timeouts. The move of a corrupt log may take longer.

use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::Exemption,
    time::SimTime,
};
use broker_events::{DirectoryAction, ReplicaEvent};
use collections::SortedMap;
use metadata::config::{BrokerKey, broker_keys};
use protocol::ids::{BrokerId, TopicPartition};
use std::time::Duration;
use storage::event::LogEvent;

/// How long a move may take without faults. The controller must record it, so this covers a failover.
const MOVE_MAX: Duration = Duration::from_secs(15);
/// The number and the length of the windows in which copied bytes count against the throttle.
const THROTTLE_WINDOWS: [BrokerKey<u64>; 2] = [
    broker_keys::ALTER_LOG_DIRS_REPLICATION_QUOTA_WINDOW_NUM,
    broker_keys::ALTER_LOG_DIRS_REPLICATION_QUOTA_WINDOW_SIZE_SECONDS,
];

/// Detects moves that are given up or do not end.
pub const INVARIANT: Invariant = Invariant {
    name: "moves_complete_unnoticed",
    description: "a move between log directories completes",
    tier: Tier::Promptness,
    exceptions: &[Exemption::SlowMove],
    ..Invariant::stateful::<MovesCompleteUnnoticed>(&[EventKind::Log, EventKind::Replica, EventKind::Simulator])
};

#[derive(Default)]
struct MovesCompleteUnnoticed {
    /// The start time of each move that must complete.
    moves: SortedMap<(BrokerId, TopicPartition), SimTime>,
    /// Until when the bytes that each broker has copied count against its throttle.
    throttled_until: SortedMap<BrokerId, SimTime>,
}

impl MovesCompleteUnnoticed {
    fn check_action(&mut self, ledger: &Ledger, key: (BrokerId, TopicPartition), action: &DirectoryAction) -> Verdict {
        let (broker, tp) = key;
        match action {
            DirectoryAction::MoveStarted if !ledger.faults.has_disk_errors(broker) => {
                self.moves.insert(key, ledger.now);
            }
            DirectoryAction::Moved | DirectoryAction::MoveCancelled => {
                self.moves.remove(&key);
            }
            DirectoryAction::MoveAborted
                if self.moves.remove(&key).is_some() && !ledger.corruption.is_corrupt(broker, tp) =>
            {
                return fail!(
                    Replica(broker, tp),
                    "{tp}: broker {broker} gives up its move, although its disks and its log are intact"
                );
            }
            _ => {}
        }
        Ok(())
    }

    fn check_deadlines(&mut self, ledger: &Ledger) -> Verdict {
        let deadline = MOVE_MAX + ledger.setup.failover_allowance;
        let is_late = |((broker, _), since): &(&(BrokerId, _), &SimTime)| {
            let since = self.throttled_until.get(broker).map_or(**since, |until| (*until).clamp(**since, ledger.now));
            ledger.now > ledger.undisturbed(since).without_faults().since + deadline
        };
        let Some((&(broker, tp), _)) = self.moves.iter().find(is_late) else { return Ok(()) };
        self.moves.remove(&(broker, tp));
        if ledger.corruption.is_corrupt(broker, tp) && INVARIANT.grants(ledger, Exemption::SlowMove) {
            return Ok(());
        }
        fail!(
            Replica(broker, tp),
            "{tp}: broker {broker} has not completed its move after {} s without faults",
            deadline.as_secs()
        )
    }
}

impl Check for MovesCompleteUnnoticed {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        match observed.event {
            AnyEvent::Replica(ReplicaEvent::Directory { partition, action }) => {
                self.check_action(ledger, (observed.broker, *partition), action)?;
            }
            AnyEvent::Log(LogEvent::Deleted { partition }) => {
                self.moves.remove(&(observed.broker, *partition));
            }
            AnyEvent::Simulator(ClusterEvent::FutureLog { broker, event: LogEvent::Appended { .. } })
                if ledger.setup.has_property(broker_keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND) =>
            {
                let [count, seconds] = THROTTLE_WINDOWS.map(|key| ledger.setup.property_range(key).1);
                self.throttled_until.insert(BrokerId(*broker), ledger.now + Duration::from_secs(count * seconds));
            }
            AnyEvent::Simulator(event) => {
                if let ClusterEvent::Crashed { broker, .. } | ClusterEvent::Stopped { broker } = event {
                    // The next incarnation starts the move again.
                    self.moves.retain(|(id, _), _| id.0 != *broker);
                }
                self.moves.retain(|(id, _), _| !ledger.faults.has_disk_errors(*id));
            }
            _ => {}
        }
        self.check_deadlines(ledger)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::Impairment,
        invariants::fixture::{Fixture, assert_violation, orders},
    };
    use scenario::fault::FaultKind;

    fn act(fixture: Fixture, action: DirectoryAction) -> Fixture {
        fixture.replica(1, ReplicaEvent::Directory { partition: orders(), action })
    }

    fn moving() -> Fixture {
        act(Fixture::new(INVARIANT).cluster(), DirectoryAction::MoveStarted)
    }

    #[test]
    fn check_fails_when_move_is_given_up_or_late_without_disk_errors() {
        let impairs = Impairment::Nodes(vec![1]);
        let disk_full = ClusterEvent::FaultBegan { id: 1, kind: FaultKind::DiskFull, what: String::new(), impairs };
        assert_violation(act(moving(), DirectoryAction::MoveAborted).verdict, "gives up its move");
        assert_eq!(act(moving().inject(disk_full), DirectoryAction::MoveAborted).verdict, Ok(()));
        assert_violation(moving().wait(20).inject(ClusterEvent::Settled).verdict, "has not completed its move");
        assert_eq!(act(moving(), DirectoryAction::Moved).wait(20).inject(ClusterEvent::Settled).verdict, Ok(()));
    }
}
