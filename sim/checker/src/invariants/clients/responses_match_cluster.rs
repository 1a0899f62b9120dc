//! Pure. What a response tells a client was true at some time between the request and the response: the leader or
//! the replica to which it is sent.
//!
//! The reference models check what a response says about the cluster, a log, a group or a transaction.
//!
//! These rules apply too:
//!
//! - A replica that serves a request has the leader epoch that the request names. It is in the ISR, unless it is a
//!   follower that serves a fetch under a lease from its leader.
//! - The replica to which a consumer is sent is in the ISR, and is either the leader or in the consumer's rack.
//!
//! The check is not exact. A broker may answer from its own copy of the metadata, however far that lags.
//! A wrong answer is excused while a broker may have metadata that a restore of the quorum has rolled back.

mod lookups;

use crate::{
    event::{Entry, Exchange},
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
};
use protocol::api;

/// Detects responses whose contents the ledger contradicts.
pub const INVARIANT: Invariant = Invariant {
    name: "responses_match_cluster",
    description: "the leaders and replicas in a response were true while its request was pending",
    needs: &[Guarantee::CurrentMetadata],
    ..Invariant::stateless(&[EventKind::Exchange], check)
};

fn check_entry(ledger: &Ledger, exchange: &Exchange, entry: &Entry<'_>) -> Result<(), String> {
    lookups::check_leader_hint(ledger, entry)?;
    match exchange.api.key {
        _ if !entry.error().is_none() => Ok(()),
        api::FETCH | api::LIST_OFFSETS | api::OFFSET_FOR_LEADER_EPOCH => {
            lookups::check_replica(ledger, exchange, entry)
        }
        _ => Ok(()),
    }
}

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
    let AnyEvent::Exchange(exchange) = observed.event else { return Ok(()) };
    for entry in exchange.answers() {
        check_entry(ledger, exchange, &entry)
            .map_err(|what| failure!(answer(ledger, exchange, &entry), "{exchange} returned for {entry}: {what}"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::ClusterEvent,
        invariants::fixture::{Fixture, assert_violation, in_sync, messages, orders},
    };
    use broker_events::ReplicaEvent;
    use protocol::messages::{FetchRequest, FetchResponse, WireBrokerId, fetch_response};

    fn cluster() -> Fixture {
        Fixture::new(INVARIANT).cluster()
    }

    /// Broker 2 sends a consumer to another replica.
    fn redirect(fixture: Fixture, replica: i32) -> Result<(), String> {
        let partition = fetch_response::PartitionData::default().with_preferred_read_replica(WireBrokerId(replica));
        let topic = fetch_response::FetchableTopicResponse::default().with_topic_id(orders().topic_id.0);
        let response = FetchResponse::default().with_responses(vec![topic.with_partitions(vec![partition])]);
        fixture.exchange(2, messages(13, &FetchRequest::default(), Some(response))).verdict
    }

    #[test]
    fn check_fails_when_consumer_is_sent_to_replica_that_is_neither_leader_nor_closer() {
        assert_eq!(redirect(cluster(), 1), Ok(()));
        assert_violation(redirect(cluster(), 3), "that replica 3 serves the client");
    }

    #[test]
    fn restore_excuses_metadata_only_until_brokers_have_new_image() {
        let offset = cluster().ledger.metadata.image.offset();
        let restored = || cluster().inject(ClusterEvent::QuorumRestored { offset }).wait(2);
        assert_eq!(redirect(restored(), 3), Ok(()));

        let image = || ReplicaEvent::MetadataImage { next: offset.next(), digest: 0 };
        let informed = (1..=4).fold(restored().record(in_sync(&[1, 2])), |fixture, id| fixture.replica(id, image()));
        assert_violation(redirect(informed.wait(2), 3), "that replica 3 serves the client");
    }
}
