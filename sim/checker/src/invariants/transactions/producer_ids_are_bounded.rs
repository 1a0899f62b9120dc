//! Pure. A leader admits no new producer to a partition whose log already has `gregor.producer.ids.max` of them
//! (KIP-936 has the motivation). `errors_are_justified` checks that the limit rejects no known producer, and
//! `appends_match_model` that it makes the leader forget none.
//!
//! Each partition is counted by itself, and those of coordinators are left out. The check runs only if the scenario
//! sets the limit and no producer can have expired: `producer.id.expiration.ms` is not set, and no clock has jumped.

use crate::{
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::{Entity, Guarantee},
};
use collections::SortedSet;
use metadata::config::effective::{ConfigLayers, broker_value};
use metadata::config::{BrokerKey, broker_keys};
use storage::event::{AppendOrigin, BatchKind, LogEvent};

/// Detects producer state that grows without a limit.
pub const INVARIANT: Invariant = Invariant {
    name: "producer_ids_are_bounded",
    description: "a leader admits no new producer to a partition that has reached gregor.producer.ids.max",
    ..Invariant::stateless(&[EventKind::Log], check)
};

const LIMIT: BrokerKey<u64> = broker_keys::GREGOR_PRODUCER_IDS_MAX;

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let AnyEvent::Log(LogEvent::Appended {
        partition,
        base_offset,
        producer_id,
        kind: BatchKind::Plain | BatchKind::Transactional,
        origin: AppendOrigin::Leader,
        ..
    }) = observed.event
    else {
        return Ok(());
    };
    if producer_id.0 < 0
        || !ledger.setup.has_property(LIMIT)
        || ledger.has_lost(&Entity::Replica(observed.broker, *partition), Guarantee::ProducerMemory)
        || ledger.metadata.has_coordinator(*partition)
    {
        return Ok(());
    }
    let batches = ledger.nodes.replica(observed.broker, *partition).map_or(&[][..], |replica| replica.log.all());
    let earlier = batches.iter().filter(|batch| batch.base_offset < *base_offset && batch.producer_id.0 >= 0);
    let known: SortedSet<_> = earlier.map(|batch| batch.producer_id).collect();
    let properties = ledger.setup.node_properties.get(&observed.broker);
    let limit_in =
        |image| Some(broker_value(&ConfigLayers::for_broker(image, properties?, Some(observed.broker)), LIMIT));
    // The leader may not have the latest value yet.
    let limit = limit_in(&ledger.metadata.image).max(limit_in(ledger.metadata.image_of(observed.broker)));
    if known.contains(producer_id) || limit.is_none_or(|limit| (known.len() as u64) < limit) {
        return Ok(());
    }
    fail!(
        Replica(observed.broker, *partition),
        "{partition}: leader {} admits producer {producer_id} after {} others",
        observed.broker,
        known.len()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, producer};
    use metadata::config::Properties;
    use protocol::ids::BrokerId;

    #[test]
    fn check_fails_when_new_producer_exceeds_the_limit() {
        let verdict = |ids: [i64; 3]| {
            let mut fixture = Fixture::new(INVARIANT).cluster();
            fixture.ledger.setup.server_properties.insert(LIMIT.to_string());
            fixture
                .ledger
                .setup
                .node_properties
                .insert(BrokerId(1), Properties::new().with(LIMIT.name(), "2").unwrap());
            ids.into_iter().fold(fixture, |fixture, id| fixture.data(producer(id, 0))).verdict
        };
        assert_eq!(verdict([1, 2, 1]), Ok(()));
        assert_violation(verdict([1, 2, 3]), "admits producer 3 after 2 others");
    }
}
