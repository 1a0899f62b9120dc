//! Pure. A broker that restarts after a crash may have lost records. Once it has registered again, it is neither a
//! partition's leader, nor in its ISR, nor among its eligible leader replicas (ELR), until it has caught up (KIP-903,
//! KIP-966). That takes a fetch from the new process, at or above both the leader's high watermark and the start of the
//! leader's epoch.
//!
//! It may still win an election that is declared unclean. A crash does not count if the process had not yet registered
//! or opened a log, or was already closing its logs.

use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
    time::SimTime,
};
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use metadata::record::{LeaderRecoveryState, Record};
use protocol::ids::{BrokerEpoch, BrokerId, Offset, TopicPartition};
use storage::event::LogEvent;

/// Tracks the replicas that must catch up after a crash, and checks that the controller excludes them.
pub const INVARIANT: Invariant = Invariant {
    name: "crashed_replica_is_ineligible",
    description: "a broker that restarts after a crash cannot be elected until it has caught up",
    needs: &[Guarantee::MetadataHistory],
    precheck_kinds: &EventKind::CHANGES,
    ..Invariant::stateful::<CrashedReplicaIsIneligible>(&[
        EventKind::Log,
        EventKind::Replica,
        EventKind::Fetch,
        EventKind::Controller,
        EventKind::Simulator,
    ])
};

#[derive(Default)]
struct CrashedReplicaIsIneligible {
    /// The brokers that crashed and have not registered again.
    crashed: SortedSet<BrokerId>,
    /// The brokers whose current incarnation has opened a log.
    opened: SortedSet<BrokerId>,
    /// The brokers whose current incarnation has not registered yet, and therefore has not changed its logs. Its
    /// registration request may still arrive.
    unregistered: SortedSet<BrokerId>,
    /// The replicas that were stopped but not deleted: their broker is closing its logs, and may have written the clean
    /// shutdown file by the time the process exits.
    stopping: SortedSet<(BrokerId, TopicPartition)>,
    /// The replicas that have yet to catch up, each with the broker epoch under which it must fetch.
    excluded: SortedMap<(TopicPartition, BrokerId), BrokerEpoch>,
    epoch_starts: SortedMap<(TopicPartition, BrokerId), Offset>,
    /// The time of the last unchecked metadata change. The records of one batch are checked together, once time has
    /// advanced.
    changed_at: Option<SimTime>,
}

impl CrashedReplicaIsIneligible {
    /// Handles the registration of a new incarnation, which inherits the exclusions of the earlier ones.
    fn registered(&mut self, ledger: &Ledger, broker: BrokerId) {
        let Some(epoch) = ledger.metadata.image.broker(broker).map(|registration| registration.epoch) else { return };
        let exclusions = self.excluded.iter_mut().filter(|((_, excluded), _)| *excluded == broker);
        for (_, fetch_epoch) in exclusions {
            *fetch_epoch = epoch;
        }
        if !self.crashed.remove(&broker) {
            return;
        }
        for (tp, _) in ledger.metadata.image.partitions().filter(|(_, state)| state.replicas.contains(&broker)) {
            self.excluded.insert((tp, broker), epoch);
        }
    }

    fn fetched(&mut self, ledger: &Ledger, leader: BrokerId, event: &ReplicaEvent) {
        let ReplicaEvent::FollowerFetched { partition, follower, broker_epoch, fetch_offset, .. } = event else {
            return;
        };
        if self.excluded.get(&(*partition, *follower)) != Some(broker_epoch) {
            return;
        }
        runtime::mark!(
            ends_with_batch_at_log_start(ledger, *partition, *follower, leader),
            "a crashed follower's last batch spans the log start offset of its leader"
        );
        let high_watermark =
            ledger.nodes.replica(leader, *partition).map_or(Offset::ZERO, |replica| replica.high_watermark);
        let epoch_start = self.epoch_starts.get(&(*partition, leader)).copied().unwrap_or(Offset::ZERO);
        if *fetch_offset >= high_watermark.max(epoch_start) {
            self.excluded.remove(&(*partition, *follower));
        }
    }
}

/// Returns whether the leader's log starts inside the last batch of the follower's log.
fn ends_with_batch_at_log_start(ledger: &Ledger, tp: TopicPartition, follower: BrokerId, leader: BrokerId) -> bool {
    let Some(start) = ledger.nodes.replica(leader, tp).map(|replica| replica.log_start_offset) else { return false };
    let last = ledger.nodes.replica(follower, tp).and_then(|replica| replica.log.all().last());
    last.is_some_and(|batch| batch.base_offset < start && start < batch.end())
}

impl Check for CrashedReplicaIsIneligible {
    fn precheck(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        if self.changed_at.is_none_or(|at| at == observed.at) {
            return Ok(());
        }
        self.changed_at = None;
        for (tp, broker) in self.excluded.keys() {
            let Some(state) = ledger.metadata.image.partition(*tp) else { continue };
            if state.isr.contains(broker) || state.elr.contains(broker) || state.leader == Some(*broker) {
                return fail!(
                    Replica(*broker, *tp),
                    "{tp}: broker {broker} has not caught up since its crash, but the leader is {:?}, the ISR \
                     {:?} and the ELR {:?}",
                    state.leader,
                    state.isr,
                    state.elr
                );
            }
        }
        Ok(())
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        // A broker that closes its logs stops all replicas, and none of them emits an event afterwards.
        if let AnyEvent::Replica(
            ReplicaEvent::BecameLeader { .. }
            | ReplicaEvent::BecameFollower { .. }
            | ReplicaEvent::HighWatermark { .. },
        ) = observed.event
        {
            self.stopping.retain(|(broker, _)| *broker != observed.broker);
        }
        match observed.event {
            AnyEvent::Simulator(ClusterEvent::Started { broker }) => {
                self.stopping.retain(|(id, _)| id.0 != *broker);
                self.unregistered.insert(BrokerId(*broker));
            }
            // An incarnation that opened no log has changed nothing, so an earlier clean shutdown remains valid.
            AnyEvent::Simulator(ClusterEvent::Crashed { broker, .. })
                if self.opened.remove(&BrokerId(*broker))
                    && !self.unregistered.contains(&BrokerId(*broker))
                    && !self.stopping.iter().any(|(id, _)| id.0 == *broker) =>
            {
                self.crashed.insert(BrokerId(*broker));
            }
            AnyEvent::Simulator(ClusterEvent::Stopped { broker }) => {
                self.opened.remove(&BrokerId(*broker));
            }
            AnyEvent::Log(LogEvent::Opened { .. } | LogEvent::Recovered { .. }) => {
                self.opened.insert(observed.broker);
            }
            AnyEvent::Log(LogEvent::Deleted { partition }) => {
                self.stopping.remove(&(observed.broker, *partition));
            }
            // Stopping the replica of a deleted topic does not mean that the broker is shutting down.
            AnyEvent::Replica(ReplicaEvent::Stopped { partition })
                if ledger.metadata.image.partition(*partition).is_some() =>
            {
                self.stopping.insert((observed.broker, *partition));
            }
            AnyEvent::Replica(ReplicaEvent::BecameLeader { partition, leader_epoch_start_offset, .. }) => {
                self.epoch_starts.insert((*partition, observed.broker), *leader_epoch_start_offset);
            }
            AnyEvent::Replica(event) => self.fetched(ledger, observed.broker, event),
            _ => {}
        }
        match &ledger.metadata.new_record {
            Some((_, Record::RegisterBroker { broker_id, incarnation_id, .. }, before)) => {
                let known = before.broker(*broker_id).map(|registration| registration.incarnation_id);
                if known != Some(*incarnation_id) {
                    self.unregistered.remove(broker_id);
                    self.registered(ledger, *broker_id);
                }
                self.changed_at = Some(observed.at);
            }
            Some((_, Record::PartitionChange { topic_id, partition, leader: Some(Some(leader)), .. }, _)) => {
                let id = TopicPartition { topic_id: *topic_id, partition: *partition };
                let state = ledger.metadata.image.partition(id).map(|state| state.leader_recovery_state);
                if state == Some(LeaderRecoveryState::Recovering) {
                    self.excluded.remove(&(id, *leader));
                }
                self.changed_at = Some(observed.at);
            }
            Some((_, Record::PartitionChange { .. }, _)) => self.changed_at = Some(observed.at),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, in_sync, orders, register};
    use protocol::ids::{IncarnationId, LeaderEpoch, TopicId};

    fn fetched(broker_epoch: i64) -> ReplicaEvent {
        ReplicaEvent::FollowerFetched {
            partition: orders(),
            leader_epoch: LeaderEpoch(0),
            follower: BrokerId(3),
            broker_epoch: BrokerEpoch(broker_epoch),
            fetch_offset: Offset(5),
            synced_offset: None,
        }
    }

    fn opened() -> LogEvent {
        let start = Offset(0);
        let end = Offset(0);
        LogEvent::Opened { partition: orders(), log_start_offset: start, log_end_offset: end, truncated_bytes: 0 }
    }

    /// Returns a cluster in which broker 3 has opened its log.
    fn cluster() -> Fixture {
        Fixture::new(INVARIANT).cluster().log(3, opened())
    }

    #[test]
    fn crash_is_not_unclean_when_incarnation_opened_no_log() {
        let crashed = |opens: bool| {
            let fixture = if opens { cluster() } else { Fixture::new(INVARIANT).cluster() };
            let fixture = fixture.inject(ClusterEvent::Crashed { broker: 3, power: false }).record(reregister(3, 99));
            fixture.record(Record::NoOp).verdict
        };
        assert_eq!(crashed(false), Ok(()));
        assert_violation(crashed(true), "broker 3 has not caught up since its crash");
    }

    #[test]
    fn crash_is_not_unclean_when_incarnation_never_registered() {
        let crashed = |registers: bool| {
            let mut fixture =
                cluster().inject(ClusterEvent::Stopped { broker: 3 }).inject(ClusterEvent::Started { broker: 3 });
            fixture = fixture.log(3, opened());
            if registers {
                fixture = fixture.record(reregister(3, 98));
            }
            let fixture = fixture.inject(ClusterEvent::Crashed { broker: 3, power: false }).record(reregister(3, 99));
            fixture.record(Record::NoOp).verdict
        };
        assert_eq!(crashed(false), Ok(()));
        assert_violation(crashed(true), "broker 3 has not caught up since its crash");
    }

    /// Broker 3 crashes, restarts, shuts down cleanly, restarts again, and fetches under the given broker epoch.
    fn restart_twice(fetch_epoch: i64) -> Result<(), String> {
        let fixture = cluster().lead(1, 0, 0);
        let fixture = fixture.inject(ClusterEvent::Crashed { broker: 3, power: false }).record(in_sync(&[1, 2]));
        let fixture =
            fixture.record(reregister(3, 99)).inject(ClusterEvent::Stopped { broker: 3 }).record(reregister(3, 98));
        let fixture = fixture.replica(1, fetched(fetch_epoch)).record(in_sync(&[1, 2, 3]));
        fixture.record(Record::NoOp).verdict
    }

    #[test]
    fn crash_may_be_clean_when_broker_is_closing_its_logs() {
        let fixture = |closes: bool| {
            let mut fixture = cluster();
            if closes {
                fixture = fixture.replica(3, ReplicaEvent::Stopped { partition: orders() });
            }
            let fixture = fixture.inject(ClusterEvent::Crashed { broker: 3, power: false }).record(reregister(3, 99));
            fixture.record(Record::NoOp).verdict
        };
        assert_eq!(fixture(true), Ok(()));
        assert_violation(fixture(false), "broker 3 has not caught up since its crash");
    }

    #[test]
    fn crash_is_unclean_after_replica_was_reassigned_away() {
        let fixture = cluster().replica(3, ReplicaEvent::Stopped { partition: orders() });
        let fixture = fixture.log(3, LogEvent::Deleted { partition: orders() });
        let fixture = fixture.inject(ClusterEvent::Crashed { broker: 3, power: false }).record(reregister(3, 99));
        assert_violation(fixture.record(Record::NoOp).verdict, "broker 3 has not caught up since its crash");
    }

    #[test]
    fn crash_is_unclean_after_replica_of_deleted_topic_stopped() {
        let topic_id = TopicId(uuid::Uuid::from_u128(8));
        let other_tp = TopicPartition { topic_id, partition: orders().partition };
        let fixture = cluster().replica(3, ReplicaEvent::Stopped { partition: other_tp });
        let fixture = fixture.inject(ClusterEvent::Crashed { broker: 3, power: false }).record(reregister(3, 99));
        assert_violation(fixture.record(Record::NoOp).verdict, "broker 3 has not caught up since its crash");
    }

    #[test]
    fn exclusion_ends_only_when_latest_incarnation_catches_up() {
        assert_eq!(restart_twice(7), Ok(()));
        assert_violation(restart_twice(6), "broker 3 has not caught up since its crash");
    }

    fn reregister(id: i32, incarnation: u128) -> Record {
        let Record::RegisterBroker {
            broker_id,
            listeners,
            rack,
            directories,
            fenced,
            controlled_shutdown,
            features,
            ..
        } = register(id)
        else {
            unreachable!("register returns a RegisterBroker")
        };
        let incarnation_id = IncarnationId(uuid::Uuid::from_u128(incarnation));
        Record::RegisterBroker {
            broker_id,
            incarnation_id,
            listeners,
            rack,
            directories,
            fenced,
            controlled_shutdown,
            features,
        }
    }

    /// Broker 3 crashes or stops, registers again at metadata offset 6, optionally fetches, and joins the ISR. The high
    /// watermark is 5.
    fn fixture(crashes: bool, leaves: bool, fetches_from: Option<i64>) -> Result<(), String> {
        let ended = if crashes {
            ClusterEvent::Crashed { broker: 3, power: false }
        } else {
            ClusterEvent::Stopped { broker: 3 }
        };
        let mut fixture = cluster().lead(1, 0, 0);
        fixture = fixture.high_watermark(1, 0, 5, &[1, 2, 3], &[1, 2, 3]).inject(ended);
        if leaves {
            fixture = fixture.record(in_sync(&[1, 2]));
        }
        let epoch = BrokerEpoch(if leaves { 6 } else { 5 });
        fixture = fixture.record(reregister(3, 99)).record(Record::NoOp);
        if let Some(offset) = fetches_from {
            fixture = fixture.replica(
                1,
                ReplicaEvent::FollowerFetched {
                    partition: orders(),
                    leader_epoch: LeaderEpoch(0),
                    follower: BrokerId(3),
                    broker_epoch: epoch,
                    fetch_offset: Offset(offset),
                    synced_offset: None,
                },
            );
        }
        fixture.record(in_sync(&[1, 2, 3])).record(Record::NoOp).verdict
    }

    #[test]
    fn check_fails_when_crashed_broker_stays_in_isr_after_registration() {
        assert_eq!(fixture(false, false, None), Ok(()));
        assert_violation(fixture(true, false, Some(5)), "broker 3 has not caught up since its crash");
    }

    #[test]
    fn check_fails_when_crashed_broker_joins_isr_before_catching_up() {
        assert_eq!(fixture(true, true, Some(5)), Ok(()));
        assert_violation(fixture(true, true, Some(4)), "broker 3 has not caught up since its crash");
        assert_violation(fixture(true, true, None), "broker 3 has not caught up since its crash");
        assert_eq!(fixture(false, true, None), Ok(()));
    }
}
