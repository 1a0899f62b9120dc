//! Pure. A broker detects on-disk corruption when it reads the data, and never sends it to a client or a follower.
//!
//! Kafka leaves this check to the receiver (`check.crcs`, `UnifiedLog.append`). TigerBeetle's storage fault model has
//! the same rule as gregor: a replica never forwards corruption that it could have detected.
//!
//! Nor does it send a mix of two batches, by truncating and rewriting a range that it is sending (KAFKA-18723).
//!
//! The check relies on the receiver: it fails when a consumer or a follower reports a corrupt batch.

use crate::{
    event::ClientEvent,
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
};
use broker_events::ReplicaEvent;

/// Detects corrupt batches that reach a consumer or a follower.
pub const INVARIANT: Invariant = Invariant {
    name: "corruption_is_never_served",
    description: "a broker detects on-disk corruption and never sends it to a client or follower",
    tier: Tier::Guarantee,
    ..Invariant::stateless(&[EventKind::Replica, EventKind::Client], check)
};

fn check(_ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let (partition, receiver) = match observed.event {
        AnyEvent::Replica(ReplicaEvent::CorruptBatch { partition }) => {
            (*partition, format!("broker {}", observed.broker))
        }
        AnyEvent::Client(ClientEvent::PolledCorrupt { from, offset }) => {
            (from.by_id(), format!("a consumer at offset {offset}"))
        }
        _ => return Ok(()),
    };
    fail!(Partition(partition), "{partition}: {receiver} received a corrupt batch")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::ClusterEvent,
        invariants::fixture::{Fixture, assert_violation, named_partition, orders},
    };
    use protocol::ids::Offset;

    fn corrupted() -> Fixture {
        let fixture = Fixture::new(INVARIANT).cluster();
        fixture.inject(ClusterEvent::Corrupted { broker: 1, partition: orders(), offset: Offset(4) })
    }

    #[test]
    fn check_fails_when_follower_receives_corrupt_batch() {
        let event = || ReplicaEvent::CorruptBatch { partition: orders() };
        assert_violation(corrupted().replica(2, event()).verdict, "broker 2 received a corrupt batch");
        let intact = || Fixture::new(INVARIANT).cluster();
        // No disk is corrupt, and no log was truncated.
        assert_violation(intact().replica(2, event()).verdict, "broker 2 received a corrupt batch");
        assert_violation(
            intact().lead(1, 1, 0).truncate(1, 1, 0).replica(2, event()).verdict,
            "broker 2 received a corrupt batch",
        );
    }

    #[test]
    fn check_fails_when_consumer_receives_corrupt_batch() {
        let event = || ClientEvent::PolledCorrupt { from: named_partition(), offset: Offset(4) };
        assert_violation(corrupted().client(event()).verdict, "a consumer at offset 4 received a corrupt batch");
        assert_violation(
            Fixture::new(INVARIANT).cluster().client(event()).verdict,
            "a consumer at offset 4 received a corrupt batch",
        );
    }
}
