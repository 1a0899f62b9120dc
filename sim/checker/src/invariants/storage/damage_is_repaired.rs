//! Pure. A replica rebuilds a log that it cannot use, without an operator, and the rebuilt log has the same batches as
//! the old one (protocol-aware recovery, Alagappan et al., FAST 2018).
//!
//! - Damage that a broker has noticed is repaired, if each damaged batch is intact on a running replica. After
//!   compaction, one of them must be undamaged.
//! - A follower appends nothing to a log that it has compacted in favour of records that an unclean election has lost.
//!
//! A repair is late after 20 seconds without any fault in the cluster, plus an allowance for the scenario's timeouts.
//! It has no deadline if the scenario sets `replica.alter.log.dirs.io.max.bytes.per.second`. A broker that restarts has
//! to notice the damage again. The second rule does not apply once the controllers were restored from a backup.

use crate::{
    event::ClusterEvent,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Entity, Guarantee},
    time::SimTime,
};
use broker_events::{DirectoryAction, ReplicaEvent};
use collections::{SortedMap, SortedSet};
use metadata::config::broker_keys;
use protocol::ids::{BrokerId, LeaderEpoch, Offset, TopicPartition};
use std::time::Duration;
use storage::event::{AppendOrigin, LogEvent};

/// How long a repair may take without faults. A read from another replica may time out first.
const REPAIR_MAX: Duration = Duration::from_secs(20);

/// Detects logs that are not rebuilt, or rebuilt with other batches.
pub const INVARIANT: Invariant = Invariant {
    name: "damage_is_repaired",
    description: "a damaged or outdated log is rebuilt without an operator, and with the same batches",
    tier: Tier::Promptness,
    precheck_kinds: &[EventKind::Replica],
    ..Invariant::stateful::<DamageIsRepaired>(&[EventKind::Log, EventKind::Replica, EventKind::Simulator])
};

type ReplicaId = (BrokerId, TopicPartition);

#[derive(Default)]
struct DamageIsRepaired {
    /// The replicas that know of damage, each with the time since which it could be repaired.
    damaged: SortedMap<ReplicaId, SimTime>,
    /// The leader epoch and the original CRC of each batch of each future log, by base offset.
    copies: SortedMap<ReplicaId, SortedMap<Offset, (LeaderEpoch, u32)>>,
    /// For each log, an offset below which its cleaner has read all records before it removed some.
    compacted_to: SortedMap<ReplicaId, Offset>,
    /// The logs that have truncated such records.
    outdated: SortedSet<ReplicaId>,
}

impl DamageIsRepaired {
    fn forget(&mut self, is_gone: impl Fn(&ReplicaId) -> bool) {
        self.damaged.retain(|id, _| !is_gone(id));
        self.compacted_to.retain(|id, _| !is_gone(id));
        self.outdated.retain(|id| !is_gone(id));
    }

    fn log_event(&mut self, ledger: &Ledger, id @ (broker, tp): ReplicaId, event: &LogEvent) -> Verdict {
        match event {
            LogEvent::Damaged { .. } => {
                self.damaged.insert(id, ledger.now);
            }
            LogEvent::Cleaned { batches, .. } => {
                let last = batches.iter().flat_map(|batch| &batch.removed).max();
                self.compacted_to.extend(last.map(|last| (id, last.plus(1))));
            }
            LogEvent::Truncated { to, .. }
                if self.compacted_to.get(&id) > Some(to)
                    && ledger.has_lost(&Entity::Partition(tp), Guarantee::WholePartition) =>
            {
                self.compacted_to.remove(&id);
                self.outdated.insert(id);
            }
            LogEvent::Appended { origin, base_offset, .. } if self.outdated.remove(&id) => {
                let has_records = ledger.nodes.replica(broker, tp).is_some_and(|it| {
                    it.log
                        .between(it.log_start_offset, *base_offset)
                        .iter()
                        .any(|batch| !ledger.compaction.is_compacted_away(tp, batch))
                });
                if *origin == AppendOrigin::Follower && has_records && !ledger.metadata.is_quorum_restored() {
                    return fail!(
                        Replica(broker, tp),
                        "{tp}: broker {broker} continues a log that it compacted against lost records"
                    );
                }
            }
            LogEvent::Restarted { .. } | LogEvent::Deleted { .. } | LogEvent::Failed { .. } => {
                self.forget(|it| *it == id)
            }
            _ => {}
        }
        Ok(())
    }

    fn check_deadlines(&mut self, ledger: &Ledger) -> Verdict {
        for (&(broker, tp), since) in &mut self.damaged {
            if !ledger.replication().is_repairable(broker, tp)
                || ledger.setup.has_property(broker_keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND)
            {
                *since = ledger.now;
            }
            if ledger.now
                > ledger.undisturbed(*since).without_faults().since + REPAIR_MAX + ledger.setup.failover_allowance
            {
                return fail!(
                    Replica(broker, tp),
                    "{tp}: broker {broker} does not repair its log, although other replicas have the batches"
                );
            }
        }
        // Later damage has to be noticed first.
        self.damaged.retain(|(broker, tp), _| {
            let replica = ledger.nodes.replica(*broker, *tp);
            replica
                .is_some_and(|it| ledger.corruption.offsets(*broker, *tp).any(|offset| offset >= it.log_start_offset))
        });
        Ok(())
    }
}

impl Check for DamageIsRepaired {
    fn precheck(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Replica(&ReplicaEvent::Directory { partition: tp, action: DirectoryAction::Rebuilt { .. } }) =
            observed.event
        else {
            return Ok(());
        };
        let broker = observed.broker;
        self.forget(|id| *id == (broker, tp));
        let (copy, Some(old)) =
            (self.copies.remove(&(broker, tp)).unwrap_or_default(), ledger.nodes.replica(broker, tp))
        else {
            return Ok(());
        };
        let mut batches = old
            .log
            .all()
            .iter()
            .filter(|batch| batch.end() > old.log_start_offset && !ledger.compaction.is_compacted_away(tp, batch));
        match batches.find(|batch| copy.get(&batch.base_offset) != Some(&(batch.leader_epoch, batch.crc))) {
            Some(lost) => {
                fail!(
                    Replica(broker, tp),
                    "{tp}: broker {broker} rebuilds its log without its batch at offset {}",
                    lost.base_offset
                )
            }
            None => Ok(()),
        }
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let broker = observed.broker;
        match observed.event {
            AnyEvent::Log(event) => {
                let tp = observed.event.replica_partition().expect("a log belongs to a partition");
                self.log_event(ledger, (broker, tp), event)?;
            }
            AnyEvent::Replica(ReplicaEvent::CorruptionFound { partition }) => {
                self.damaged.entry((broker, *partition)).or_insert(ledger.now);
            }
            AnyEvent::Replica(ReplicaEvent::BecameLeader { partition, .. }) => {
                self.outdated.remove(&(broker, *partition));
            }
            AnyEvent::Simulator(ClusterEvent::FutureLog { event, .. }) => match *event {
                LogEvent::Opened { partition, .. } => {
                    self.copies.remove(&(broker, partition));
                }
                LogEvent::Appended { partition, base_offset, leader_epoch, crc, .. } => {
                    let crc = ledger.compaction.written_crc(partition, base_offset, crc);
                    self.copies.entry((broker, partition)).or_default().insert(base_offset, (leader_epoch, crc));
                }
                _ => {}
            },
            AnyEvent::Simulator(event) => {
                match event {
                    // The disk may return without the compaction, or with other logs.
                    ClusterEvent::Crashed { broker, power: true }
                    | ClusterEvent::DiskReplaced { broker }
                    | ClusterEvent::DiskChanged { broker, .. } => self.forget(|(id, _)| id.0 == *broker),
                    ClusterEvent::Crashed { broker, .. } | ClusterEvent::Stopped { broker } => {
                        self.damaged.retain(|(id, _), _| id.0 != *broker)
                    }
                    _ => {}
                }
            }
            _ => {}
        }
        self.check_deadlines(ledger)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, orders};
    use protocol::ids::{ProducerEpoch, ProducerId, Sequence};
    use storage::event::BatchKind;

    /// Brokers 1 and 2 have one batch, which is corrupt on `corrupt`. Broker 1 has noticed.
    fn damaged(corrupt: &[i32]) -> Fixture {
        let mut fixture = Fixture::new(INVARIANT).cluster().append(1, 0, 0, 9, AppendOrigin::Leader).append(
            2,
            0,
            0,
            9,
            AppendOrigin::Follower,
        );
        for broker in corrupt.iter().copied() {
            fixture = fixture.inject(ClusterEvent::Corrupted { broker, partition: orders(), offset: Offset(0) });
        }
        fixture.replica(1, ReplicaEvent::CorruptionFound { partition: orders() })
    }

    fn rebuilt_with(crc: Option<u32>) -> Fixture {
        let mut fixture = damaged(&[1]);
        let partition = orders();
        if let Some(crc) = crc {
            let event = LogEvent::Appended {
                partition,
                base_offset: Offset(0),
                last_offset: Offset(0),
                leader_epoch: LeaderEpoch(0),
                crc,
                producer_id: ProducerId::NONE,
                producer_epoch: ProducerEpoch::NONE,
                base_sequence: Sequence::NONE,
                kind: BatchKind::Plain,
                origin: AppendOrigin::Follower,
            };
            fixture = fixture.observe(1, AnyEvent::Simulator(&ClusterEvent::FutureLog { broker: 1, event }));
        }
        fixture.replica(
            1,
            ReplicaEvent::Directory { partition, action: DirectoryAction::Rebuilt { log_end_offset: Offset(1) } },
        )
    }

    #[test]
    fn rebuilt_log_must_have_same_batches() {
        assert_eq!(rebuilt_with(Some(9)).verdict, Ok(()));
        assert_violation(rebuilt_with(Some(8)).verdict, "rebuilds its log without its batch at offset 0");
        assert_violation(rebuilt_with(None).verdict, "rebuilds its log without its batch at offset 0");
    }

    #[test]
    fn damage_may_stay_only_without_intact_copy() {
        let later = |fixture: Fixture| fixture.wait(21).inject(ClusterEvent::Healed).verdict;
        assert_violation(later(damaged(&[1])), "does not repair its log");
        assert_eq!(later(damaged(&[1, 2])), Ok(()));
        assert_eq!(later(rebuilt_with(Some(9))), Ok(()));
    }

    #[test]
    fn damage_may_stay_while_only_intact_copy_is_not_open() {
        let restarted = || {
            let fixture = damaged(&[1]);
            let broker_epoch = fixture.ledger.metadata.image.broker(BrokerId(2)).expect("it has registered").epoch;
            fixture
                .inject(ClusterEvent::Stopped { broker: 2 })
                .inject(ClusterEvent::Started { broker: 2 })
                .replica(2, ReplicaEvent::Registered { broker_epoch })
        };
        let opened = LogEvent::Opened {
            partition: orders(),
            log_start_offset: Offset(0),
            log_end_offset: Offset(1),
            truncated_bytes: 0,
        };
        let later = |fixture: Fixture| fixture.wait(21).inject(ClusterEvent::Healed).verdict;

        assert_eq!(later(restarted()), Ok(()));
        assert_violation(later(restarted().log(2, opened)), "does not repair its log");
    }
}
