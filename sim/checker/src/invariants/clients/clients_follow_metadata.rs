//! Pure. A client acts on the metadata of the cluster, and not on that of one stale broker.
//!
//! - Once it has used the id of a recreated topic, one or two Metadata responses do not take it back to an earlier id.
//! - It does not keep sending requests to a former leader or coordinator while nothing changes. The errors that say so
//!   are justified only for a limited time after their cause.
//!
//! The limit for such repetitions is ten seconds, plus an allowance for the scenario's timeouts. It starts again with
//! any fault or metadata change, and does not run while any partition lacks a working leader.

use crate::{
    event::{ClusterEvent, Exchange, Impairment},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    time::SimTime,
};
use client::connection::RequestStage;
use collections::SortedMap;
use protocol::{
    api,
    error_code::ErrorCode,
    ids::{BrokerId, TopicId},
};
use scenario::fault::ProcessEffect;
use std::time::Duration;

/// The errors after which a client must look up the leader, the coordinator or the topic again.
const REDIRECTIONS: [ErrorCode; 4] = [
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::FencedLeaderEpoch,
    ErrorCode::NotCoordinator,
    ErrorCode::UnknownTopicId,
];
/// The number of responses that a client needs to believe in an earlier topic id.
const VOTES_MIN: u32 = 3;
/// How long a client may repeat such a request in an undisturbed cluster.
const REPEATS_MAX: Duration = Duration::from_secs(10);
/// The pause after which a request no longer counts as a repetition.
const BACKOFF_MAX: Duration = Duration::from_secs(3);

/// Detects clients that act on stale metadata.
pub const INVARIANT: Invariant = Invariant {
    name: "clients_follow_metadata",
    description: "a client neither returns to a deleted topic after one stale response, nor keeps asking a \
                  former leader",
    tier: Tier::Promptness,
    ..Invariant::stateful::<ClientsFollowMetadata>(&[EventKind::Exchange, EventKind::Simulator])
};

#[derive(Default)]
struct ClientsFollowMetadata {
    /// For each client process and each topic id: how many Metadata responses have had it since one had a later id.
    votes: SortedMap<(BrokerId, TopicId), u32>,
    /// For each client process and topic name: the latest incarnation in a Metadata response, and in a request.
    latest: SortedMap<(BrokerId, String), (usize, usize)>,
    /// When a client first and last got an error for the same request.
    repetitions: SortedMap<(BrokerId, String), (SimTime, SimTime)>,
}

impl ClientsFollowMetadata {
    fn check_topic_ids(&mut self, ledger: &Ledger, client: BrokerId, exchange: &Exchange) -> Verdict {
        let topics = match exchange.api.key {
            api::METADATA => exchange.response().map(|response| response.structs("topics")),
            _ if *exchange.stage() != RequestStage::Sent => None,
            api::PRODUCE => Some(exchange.request().structs("topic_data")),
            api::FETCH => Some(exchange.request().structs("topics")),
            _ => None,
        };
        for id in topics.into_iter().flatten().filter_map(|topic| topic.topic_id()) {
            let Some((name, incarnation)) = ledger.metadata.incarnation_of(id) else { continue };
            let (received, used) = self.latest.entry((client, name.to_owned())).or_default();
            let votes = self.votes.entry((client, id)).or_default();
            if exchange.is(&[api::METADATA]) {
                *votes += u32::from(incarnation < *received);
                *received = incarnation.max(*received);
            } else if incarnation < *used && (1..VOTES_MIN).contains(votes) {
                return fail!(
                    Cluster,
                    "{exchange} has the id of a deleted {name} again, after {votes} stale responses"
                );
            } else {
                *used = incarnation.max(*used);
            }
        }
        Ok(())
    }

    fn check_repetitions(&mut self, ledger: &Ledger, client: BrokerId, exchange: &Exchange) -> Verdict {
        let now = ledger.now;
        for entry in exchange.errors().into_iter().filter(|entry| REDIRECTIONS.contains(&entry.error())) {
            let what = format!("{exchange} has got {} for {entry}", entry.error());
            let (first, last) = self.repetitions.entry((client, what.clone())).or_insert((now, now));
            // A leader that cannot open its log gives the same errors to a client that has the right metadata.
            let has_leaders = ledger.metadata.image.partitions().all(|(tp, state)| {
                state.leader.and_then(|id| ledger.nodes.replica(id, tp)?.leading) == Some(state.leader_epoch)
            });
            *first = if now > *last + BACKOFF_MAX || !has_leaders { now } else { *first };
            *last = now;
            let quiet = ledger.undisturbed(*first).everywhere().with_same_metadata().without_stress();
            if now > quiet.since + REPEATS_MAX + ledger.setup.failover_allowance {
                return fail!(
                    answer(ledger, exchange, &entry),
                    "{what} for {} s, although nothing has changed",
                    (now - *first).as_secs()
                );
            }
        }
        Ok(())
    }
}

impl Check for ClientsFollowMetadata {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        match observed.event {
            AnyEvent::Exchange(exchange) => {
                self.check_topic_ids(ledger, observed.broker, exchange)?;
                self.check_repetitions(ledger, observed.broker, exchange)
            }
            AnyEvent::Simulator(ClusterEvent::FaultBegan { kind, impairs, .. })
                if kind.crashes_client() && kind.effects().process == ProcessEffect::Killed =>
            {
                self.latest.retain(|(client, _), _| *impairs != Impairment::Nodes(vec![client.0]));
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, fetch, list_offsets, orders, topic_metadata};
    use metadata::record::Record;
    use uuid::Uuid;

    #[test]
    fn check_fails_when_one_response_brings_back_deleted_topic() {
        let verdict = |stale_responses| {
            let old = orders().topic_id;
            let new = TopicId(Uuid::from_u128(8));
            let fixture = Fixture::new(INVARIANT).cluster();
            let fixture = fixture.record(Record::RemoveTopic { topic_id: old });
            let fixture = fixture.record(Record::Topic { name: "orders".into(), topic_id: new });
            let fixture = fixture.exchange(1, topic_metadata(new, 1)).exchange(1, fetch(new));
            let fixture = (0..stale_responses).fold(fixture, |fixture, _| fixture.exchange(2, topic_metadata(old, 1)));
            fixture.exchange(1, fetch(old)).verdict
        };
        assert_violation(verdict(1), "has the id of a deleted orders again");
        assert_eq!(verdict(3), Ok(()));
    }

    #[test]
    fn check_fails_when_client_keeps_asking_follower() {
        let verdict = |seconds| {
            let ask =
                |fixture: Fixture, _| fixture.wait(1).exchange(2, list_offsets(ErrorCode::NotLeaderOrFollower, -1));
            (0..seconds).fold(Fixture::new(INVARIANT).cluster().lead(1, 0, 0), ask).verdict
        };
        assert_eq!(verdict(9), Ok(()));
        assert_violation(verdict(13), "has got NOT_LEADER_OR_FOLLOWER for orders-0 for 10 s");
    }
}
