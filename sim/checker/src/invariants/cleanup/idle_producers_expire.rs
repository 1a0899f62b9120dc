//! Pure. A replica forgets a producer that has written nothing for `producer.id.expiration.ms`, and has no open
//! transaction (`ProducerStateManager.removeExpiredProducers`). This holds for followers too.
//!
//! The check compares the number of producer ids that a broker keeps with the number that its replicas may still need.
//! So it also notices if the broker goes on counting those of a removed replica, which would use up
//! `gregor.producer.ids.max`.
//!
//! A replica may keep all producers of its partition if it is out of sync or was just disturbed, if the partition has
//! lost records, or if a clock has had a fault.

use super::retention_interval;
use crate::{
    event::Inspection,
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict, operations::config_span},
    ledger::{Entity, Guarantee},
    time::SimTime,
};
use collections::SortedMap;
use metadata::config::broker_keys;
use protocol::ids::{BrokerId, ProducerId, TopicPartition};
use std::time::Duration;
use storage::event::LogEvent;

/// Detects leaks of producer state.
pub const INVARIANT: Invariant = Invariant {
    name: "idle_producers_expire",
    description: "a broker forgets the producers that have been idle for producer.id.expiration.ms",
    ..Invariant::stateful::<IdleProducersExpire>(&[EventKind::Inspection, EventKind::Log])
};

#[derive(Default)]
struct IdleProducersExpire {
    /// When any replica last appended a batch of each producer.
    active_at: SortedMap<TopicPartition, SortedMap<ProducerId, SimTime>>,
    /// Since when each broker has had too many producer ids in every inspection.
    exceeded_at: SortedMap<BrokerId, SimTime>,
}

impl Check for IdleProducersExpire {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        match observed.event {
            AnyEvent::Log(LogEvent::Appended { partition, producer_id, .. }) if *producer_id != ProducerId::NONE => {
                self.active_at.entry(*partition).or_default().insert(*producer_id, ledger.now);
                Ok(())
            }
            AnyEvent::Inspection(Inspection::Memory(counts)) => {
                self.judge(ledger, observed.broker, counts.producer_ids)
            }
            _ => Ok(()),
        }
    }
}

impl IdleProducersExpire {
    fn judge(&mut self, ledger: &Ledger, broker: BrokerId, kept: usize) -> Verdict {
        let expirations_ms = ledger.configs().all_broker_values(broker_keys::PRODUCER_ID_EXPIRATION_MS.in_millis());
        let expiration = config_span(expirations_ms.into_iter().max().unwrap_or(0));
        let lifetime = expiration + ledger.setup.timestamp_spread + retention_interval(ledger);

        let hosted = self.active_at.keys().filter(|tp| ledger.nodes.replica(broker, **tp).is_some());
        let needed: usize = hosted.map(|tp| self.needed_by(ledger, broker, *tp, lifetime)).sum();
        if kept <= needed {
            self.exceeded_at.remove(&broker);
            return Ok(());
        }

        let exceeded_at = *self.exceeded_at.entry(broker).or_insert(ledger.now);
        match ledger.undisturbed(exceeded_at).on(&[broker]).exceeds(Duration::ZERO) {
            Some(late) => {
                fail!(Node(broker), "broker {broker} needs {needed} producer ids, but has kept {kept} {late}")
            }
            None => Ok(()),
        }
    }

    /// Returns the most producers that one replica may have.
    fn needed_by(&self, ledger: &Ledger, broker: BrokerId, tp: TopicPartition, lifetime: Duration) -> usize {
        let producers = &self.active_at[&tp];
        let must_expire = producers.values().any(|at| ledger.now > *at + lifetime)
            && ledger.metadata.image.partition(tp).is_some_and(|state| state.isr.contains(&broker))
            && ledger.availability().committing_since(tp) + retention_interval(ledger) < ledger.now
            && !ledger.has_lost(&Entity::Partition(tp), Guarantee::TrueClocks)
            && !ledger.has_lost(&Entity::Partition(tp), Guarantee::WholePartition)
            && !ledger.setup.has_service();
        if !must_expire {
            return producers.len();
        }

        let open = ledger.committed.get(tp).into_iter().flat_map(|committed| committed.transactions.open());
        let in_transaction: Vec<ProducerId> = open.map(|transaction| transaction.producer().id).collect();
        producers.iter().filter(|(id, at)| ledger.now <= **at + lifetime || in_transaction.contains(id)).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::MemoryCounts;
    use crate::invariants::fixture::{Fixture, assert_violation};

    #[test]
    fn check_fails_when_broker_keeps_producer_that_no_replica_needs() {
        let keeping = |producer_ids| Inspection::Memory(MemoryCounts { producer_ids, ..MemoryCounts::default() });
        let found = || Fixture::new(INVARIANT).cluster().inspect(1, &keeping(1)).wait(5);
        assert_eq!(found().inspect(1, &keeping(0)).verdict, Ok(()));
        assert_violation(found().inspect(1, &keeping(1)).verdict, "needs 0 producer ids, but has kept 1");
    }
}
