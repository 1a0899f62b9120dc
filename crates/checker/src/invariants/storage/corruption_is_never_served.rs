//! Pure. A broker detects on-disk corruption when it reads the data, and never sends it to a client or a follower.
//!
//! Kafka leaves this check to the receiver (`check.crcs`, `UnifiedLog.append`). TigerBeetle's storage fault model has
//! the same rule as gregor: a replica never forwards corruption that it could have detected.
//!
//! Exemption: a current or former leader of the partition recently truncated its log. It may have been sending bytes
//! that it then overwrote, which yields a mix of two batches. The exemption does not apply if the log of any such
//! leader was corrupted.

use crate::event::ClientEvent;
use crate::invariants::{AnyEvent, Check, EventKind, ExemptionScope, Invariant, Ledger, ObservedEvent};
use crate::ledger::Exemption;
use broker_event::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use protocol::ids::{BrokerId, TopicPartition};
use storage::event::LogEvent;

/// The maximum time that a response may be in flight, in nanoseconds.
const IN_FLIGHT_MAX: u64 = 30_000_000_000;

/// Detects corrupt batches that reach a consumer or a follower.
pub const INVARIANT: Invariant = Invariant {
    name: "corruption_is_never_served",
    description: "68: a broker detects on-disk corruption and never sends it to a client or follower",
    exempts: ExemptionScope::Nothing,
    ..Invariant::stateful::<CorruptionIsNeverServed>(&[EventKind::Log, EventKind::Replica, EventKind::Client])
};

#[derive(Default)]
struct CorruptionIsNeverServed {
    /// The replicas that have ever been the leader of their partition.
    led: SortedSet<(BrokerId, TopicPartition)>,
    /// The time at which any of those replicas last truncated its log, in nanoseconds.
    truncated_at: SortedMap<TopicPartition, u64>,
}

impl CorruptionIsNeverServed {
    fn is_exempt(&self, ledger: &Ledger, partition: TopicPartition) -> bool {
        let is_corrupt = self.led.iter().any(|(id, tp)| *tp == partition && ledger.is_corrupt(*id, partition));
        !is_corrupt
            && self.truncated_at.get(&partition).is_some_and(|at| ledger.now <= at + IN_FLIGHT_MAX)
            && ledger.exempt(Exemption::TruncatedWhileSent)
    }
}

impl Check for CorruptionIsNeverServed {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        let (partition, receiver) = match observed.event {
            AnyEvent::Replica(ReplicaEvent::BecameLeader { partition, .. }) => {
                self.led.insert((observed.broker, *partition));
                return Ok(());
            }
            AnyEvent::Log(
                LogEvent::Truncated { partition, .. }
                | LogEvent::Restarted { partition, .. }
                | LogEvent::Deleted { partition },
            ) => {
                if self.led.contains(&(observed.broker, *partition)) {
                    self.truncated_at.insert(*partition, observed.at);
                }
                return Ok(());
            }
            AnyEvent::Replica(ReplicaEvent::CorruptBatch { partition }) => {
                (*partition, format!("broker {}", observed.broker))
            }
            AnyEvent::Client(ClientEvent::PolledCorrupt { from, offset }) => {
                (from.by_id(), format!("a consumer at offset {offset}"))
            }
            _ => return Ok(()),
        };
        if !self.is_exempt(ledger, partition) {
            return Err(format!("{partition}: {receiver} received a corrupt batch"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::ClusterEvent,
        invariants::fixture::{Fixture, named_partition, orders},
    };
    use protocol::ids::Offset;

    fn corrupted() -> Fixture {
        let fixture = Fixture::new(INVARIANT).cluster();
        fixture.inject(ClusterEvent::Corrupted { broker: 1, partition: orders(), offset: Offset(4) })
    }

    #[test]
    fn check_fails_when_follower_receives_corrupt_batch() {
        let event = || ReplicaEvent::CorruptBatch { partition: orders() };
        assert!(corrupted().replica(2, event()).verdict.is_err());
        let intact = || Fixture::new(INVARIANT).cluster();
        assert!(intact().replica(2, event()).verdict.is_err(), "no disk is corrupt, and no log was truncated");
        assert!(intact().lead(1, 1, 0).truncate(1, 1, 0).replica(2, event()).verdict.is_ok());
        assert!(intact().truncate(3, 1, 0).replica(2, event()).verdict.is_err(), "broker 3 never led");
    }

    #[test]
    fn check_fails_despite_truncation_when_former_leader_is_corrupt() {
        let sent = |corrupt_broker| {
            let fixture = Fixture::new(INVARIANT).cluster().lead(1, 1, 0).lead(2, 2, 0).truncate(1, 5, 4);
            let fixture = fixture.inject(ClusterEvent::Corrupted {
                broker: corrupt_broker,
                partition: orders(),
                offset: Offset(2),
            });
            fixture.replica(3, ReplicaEvent::CorruptBatch { partition: orders() }).verdict
        };
        assert!(sent(1).is_err());
        assert!(sent(3).is_ok(), "broker 3 never led");
    }

    #[test]
    fn check_fails_when_consumer_receives_corrupt_batch() {
        let event = || ClientEvent::PolledCorrupt { from: named_partition(), offset: Offset(4) };
        assert!(corrupted().client(event()).verdict.is_err());
        assert!(Fixture::new(INVARIANT).cluster().client(event()).verdict.is_err());
    }
}
