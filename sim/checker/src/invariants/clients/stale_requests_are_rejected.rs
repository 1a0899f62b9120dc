//! Pure. A coordinator rejects an identity that it has replaced: the id of a former member, an earlier generation
//! or member epoch, or an earlier producer epoch. A careful client never sends one, so the `minimal` workload does.
//!
//! A response can be lost, so a ConsumerGroupHeartbeat may have the previous member epoch, and the request that has
//! bumped a producer epoch may be repeated. `responses_match_cluster` checks leader epochs, and `commits_are_fenced`
//! the commits of a consumer group's members, which depend on their partitions.
//!
//! The check covers Heartbeat, SyncGroup, ConsumerGroupHeartbeat, OffsetCommit, InitProducerId, AddPartitionsToTxn,
//! AddOffsetsToTxn and EndTxn. It skips a request during which the coordinator changed or had a fault. A member's
//! identity counts as replaced only if the same coordinator has told it so since then, and no join of it is unanswered.

use crate::event::Exchange;
use crate::invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent};
use crate::ledger::AnswerSource;
use crate::time::SimTime;
use protocol::{api, ids::TopicPartition, transaction::ProducerIdAndEpoch};
use transactions::metadata::{TransactionMetadata, TransactionState};

/// Detects requests that succeed with an outdated identity.
pub const INVARIANT: Invariant = Invariant {
    name: "stale_requests_are_rejected",
    description: "a coordinator rejects a member id, generation, member epoch or producer epoch that it has \
                  replaced",
    ..Invariant::stateless(&[EventKind::Exchange], check)
};

fn check(ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
    let AnyEvent::Exchange(exchange) = observed.event else { return Ok(()) };
    let stale_identity = match exchange.api.key {
        api::HEARTBEAT | api::SYNC_GROUP | api::CONSUMER_GROUP_HEARTBEAT | api::OFFSET_COMMIT => stale_member,
        api::INIT_PRODUCER_ID | api::ADD_PARTITIONS_TO_TXN | api::ADD_OFFSETS_TO_TXN | api::END_TXN => stale_producer,
        _ => return Ok(()),
    };

    let is_accepted = exchange.response().is_some() && exchange.answers().iter().all(|entry| entry.error().is_none());
    if is_accepted && let Some(identity) = stale_identity(ledger, exchange) {
        return Err(format!("{exchange} succeeded with {identity}"));
    }
    Ok(())
}

fn coordinating_since(ledger: &Ledger, exchange: &Exchange, tp: Option<TopicPartition>) -> SimTime {
    tp.map_or(SimTime::NEVER, |tp| ledger.availability().leading_since(exchange.broker, tp))
}

fn stale_member(ledger: &Ledger, exchange: &Exchange) -> Option<String> {
    let mut later = ledger.sessions.outdated_by(exchange)?;
    let group = exchange.subject().group?;
    let id = exchange.member()?;
    // A failover loses what a classic group has not logged, and a late join can bring a member back.
    let since = coordinating_since(ledger, exchange, ledger.metadata.offsets_partition(group));
    let member = ledger.sessions.member(group, id).filter(|member| member.unanswered_joins == 0)?;
    later.retain(|received| received.sent_at > since && received.broker == exchange.broker);
    let tolerated = match exchange.api.key {
        api::CONSUMER_GROUP_HEARTBEAT => 1,
        api::OFFSET_COMMIT if member.last_join.is_none() || ledger.groups.epochs(group).next().is_some() => usize::MAX,
        _ => 0,
    };
    match (exchange.generation()?, later.last()?.epoch) {
        (_, i32::MAX) => Some(format!("the member id {id}, which has left {group}")),
        (sent, last) => (later.len() > tolerated).then(|| format!("epoch {sent} of {id}, which has received {last}")),
    }
}

/// Describes the producer of a successful request, if no state of its transactional id permits the success.
fn stale_producer(ledger: &Ledger, exchange: &Exchange) -> Option<String> {
    let id = exchange.subject().transactional_id?;
    let sent = exchange.producer().filter(|sent| sent.id.0 >= 0)?;
    if coordinating_since(ledger, exchange, ledger.metadata.transaction_partition(id)) >= exchange.sent_at {
        return None;
    }

    let mut states = ledger.transactions.states_since(id, exchange.sent_at).flatten();
    let is_permitted =
        was_valid(ledger, exchange, id, sent) && states.any(|stored| shows_effect(stored, exchange, sent));
    if is_permitted || ledger.excuses().covers_answer(exchange, AnswerSource::Transaction(id)) {
        return None;
    }
    Some(format!("producer {} in epoch {}, which no state of {id} permits", sent.id, sent.epoch))
}

/// Returns whether `sent` was the current or the previous producer of the transactional id during the request.
/// InitProducerId accepts any producer for an id without a state.
fn was_valid(ledger: &Ledger, exchange: &Exchange, id: &str, sent: ProducerIdAndEpoch) -> bool {
    // The state that the request itself has written does not show that its identity was valid.
    let count = ledger.transactions.states_since(id, exchange.sent_at).count();
    let earlier_count = if count > 1 { count - 1 } else { count };

    let mut earlier = ledger.transactions.states_since(id, exchange.sent_at).take(earlier_count);
    earlier.any(|stored| match stored {
        Some(stored) => stored.current_producer() == Some(sent) || stored.last_producer == Some(sent),
        None => exchange.is(&[api::INIT_PRODUCER_ID]),
    })
}

/// Returns whether `stored` is a state that the request of the producer `sent` leaves behind if it succeeds.
fn shows_effect(stored: &TransactionMetadata, exchange: &Exchange, sent: ProducerIdAndEpoch) -> bool {
    match exchange.api.key {
        api::INIT_PRODUCER_ID => stored.last_producer == Some(sent),
        api::END_TXN => {
            let Some(result) = stored.state.prepared().or(stored.state.completed()) else { return false };
            let is_same_producer = stored.producer == sent || stored.last_producer == Some(sent);
            is_same_producer && result.is_commit() == (exchange.request().number("committed") == 1)
        }
        _ => stored.producer == sent && stored.state == TransactionState::Ongoing,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, consumer_join, messages, producer};
    use protocol::{messages::*, topic_name::OFFSETS_TOPIC, transaction::TRANSACTION_STATE_TOPIC};

    #[test]
    fn check_allows_previous_member_epoch_but_no_earlier_one() {
        let heartbeat = |fixture: Fixture, sent, received| {
            let request = ConsumerGroupHeartbeatRequest::default().with_group_id(GroupId("readers".into()));
            let response = ConsumerGroupHeartbeatResponse::default().with_member_epoch(received);
            fixture
                .exchange(1, messages(1, &request.with_member_id("a".into()).with_member_epoch(sent), Some(response)))
        };
        let joined = || Fixture::new(INVARIANT).coordinator(OFFSETS_TOPIC).exchange(1, consumer_join(1));
        let advanced = || heartbeat(heartbeat(joined(), 1, 2), 2, 3);
        assert_eq!(heartbeat(advanced(), 2, 3).verdict, Ok(()));
        assert_violation(heartbeat(advanced(), 1, 3).verdict, "succeeded with epoch 1 of a");
    }

    #[test]
    fn check_fails_when_earlier_producer_epoch_joins_transaction() {
        let verdict = |epoch| {
            let request = AddOffsetsToTxnRequest::default().with_transactional_id(TransactionalId("payments".into()));
            let request = request.with_producer_id(WireProducerId(1)).with_producer_epoch(epoch);
            let fixture = Fixture::new(INVARIANT).coordinator(TRANSACTION_STATE_TOPIC);
            let fixture = fixture.stored(TransactionState::Ongoing, producer(1, 1)).wait(1);
            fixture.exchange(1, messages(3, &request, Some(AddOffsetsToTxnResponse::default()))).verdict
        };
        assert_eq!(verdict(1), Ok(()));
        assert_violation(verdict(0), "succeeded with producer 1 in epoch 0");
    }
}
