//! Pure. The assignments, offsets and listings that a coordinator returns agree with the records that it has written.

use super::require;
use crate::{
    event::{Entry, Exchange},
    ledger::{AnswerSource, Ledger, MemberSession, assignment_in},
    time::{SECOND, SimTime},
};
use collections::SortedMap;
use protocol::{
    api,
    ids::{TopicId, TopicPartition},
};
use std::time::Duration;

/// The topic for which each offset can at most have been committed: the one that had the name when the commit was
/// last acknowledged. The key is the group, the topic's name and the commit's metadata, if it has any.
#[derive(Default)]
pub(super) struct AcknowledgedCommits(SortedMap<[String; 3], TopicId>);

impl AcknowledgedCommits {
    /// Records a partition of an OffsetCommit response, or checks that one of an OffsetFetch response does not have an
    /// offset of a deleted topic. A commit that is retried could be for either topic, so only unique ones count.
    pub(super) fn check(&mut self, ledger: &Ledger, exchange: &Exchange, entry: &Entry<'_>) -> Result<(), String> {
        let topic = entry.topic.or_else(|| Some(&*ledger.metadata.image.topic(entry.topic_id?)?.name));
        let (Some(group), Some(topic), Some(_)) = (entry.group, topic, entry.partition) else { return Ok(()) };
        let key = |metadata: &str| [group, topic, metadata].map(str::to_owned);
        if exchange.is(&[api::OFFSET_COMMIT]) {
            let metadata = exchange.request_for(entry).and_then(|sent| sent.find_text(&["committed_metadata"]));
            let current = entry.partition_in(&ledger.metadata.image).filter(|_| exchange.member().is_none());
            self.0.extend(metadata.map(key).zip(current.map(|tp| tp.topic_id)));
            return Ok(());
        }
        let Some(committed_for) = self.0.get(&key(entry.fields.text("metadata"))) else { return Ok(()) };
        // A coordinator takes a moment to act on a deletion, unless it knew of it when it loaded.
        let loaded_at = ledger
            .metadata
            .offsets_partition(group)
            .map_or(SimTime::START, |tp| ledger.health.role_changed_at(exchange.broker, tp));
        let from = loaded_at.clamp(exchange.sent_at.saturating_sub(SECOND), exchange.sent_at);
        let known = ledger.availability().image_when(exchange.broker, from);
        let current = ledger.metadata.image.topic_by_name(topic).map(|topic| topic.id).filter(|id| id != committed_for);
        // A request by id never gets the offset of another topic.
        let is_stale =
            current.is_some_and(|id| entry.topic_id.is_some() || known.is_some_and(|it| it.topic(id).is_some()));
        require(!is_stale, || format!("offset {} of the deleted topic", entry.fields.number("committed_offset")))
    }
}

/// Returns whether the broker has coordinated this partition since before the request.
fn is_served(ledger: &Ledger, exchange: &Exchange, tp: Option<TopicPartition>) -> bool {
    tp.is_some_and(|tp| ledger.availability().leading_since(exchange.broker, tp) < exchange.sent_at)
}

/// Checks that an accepted SyncGroup of the leader gives partitions only to members of its generation. Nobody would
/// consume the others.
fn check_assignees(ledger: &Ledger, exchange: &Exchange, group: &str, id: &str) -> Result<(), String> {
    // Another coordinator may have formed another generation with the same number.
    let last_join = ledger.sessions.member(group, id).and_then(|session| session.last_join);
    let is_same_coordinator =
        last_join.zip(ledger.metadata.offsets_partition(group)).is_some_and(|((broker, at), tp)| {
            let leader = ledger.metadata.image.partition(tp).and_then(|state| state.leader);
            broker == exchange.broker && leader == Some(broker) && ledger.health.role_changed_at(broker, tp) < at
        });
    let records = ledger.groups.classic(group).filter_map(|(_, value)| value);
    let members = records.filter(|it| Some(it.generation.0) == exchange.generation()).flat_map(|it| &it.members);
    let members: Vec<&str> = members.map(|member| &*member.member).collect();
    let mut assignees = exchange.request().structs("assignments").map(|it| it.text("member_id"));
    let stranger = assignees.find(|id| is_same_coordinator && !members.is_empty() && !members.contains(id));
    stranger.map_or(Ok(()), |id| Err(format!("no error, although the assignee {id} is not in the generation")))
}

/// Checks the assignment in a SyncGroup response against the group's record of that generation.
pub(super) fn check_classic_assignment(ledger: &Ledger, exchange: &Exchange, entry: &Entry<'_>) -> Result<(), String> {
    let Some((group, id)) = entry.group.zip(exchange.member()) else { return Ok(()) };
    check_assignees(ledger, exchange, group, id)?;
    let records = ledger.groups.classic(group).rev().map_while(|(_, value)| value);
    let members = records.filter(|it| Some(it.generation.0) == exchange.generation()).flat_map(|it| &it.members);
    let mut logged = members.filter(|member| *member.member == *id).peekable();
    // A consumer group computes the assignment of a classic member from other records.
    let is_logged = logged.peek().is_none() || logged.any(|it| it.assignment == entry.fields.bytes("assignment"));
    let is_checked = is_served(ledger, exchange, ledger.metadata.offsets_partition(group));
    require(is_logged || !is_checked, || format!("another assignment for {id} than the group's record has"))
}

/// Checks the member epoch and the assignment in a ConsumerGroupHeartbeat response against the member's records.
pub(super) fn check_assignment(ledger: &Ledger, exchange: &Exchange, entry: &Entry<'_>) -> Result<(), String> {
    let epoch = entry.fields.find_number(&["member_epoch"]).filter(|epoch| *epoch > 0);
    let (Some(group), Some(id), Some(epoch)) = (entry.group, exchange.member(), epoch) else { return Ok(()) };
    // After a lost response a member sends all fields, and only the answer to that can tell it what it has missed.
    let is_full = exchange.request().number("rebalance_timeout_ms") >= 0;
    let assigned = assignment_in(entry.fields);
    require(assigned.is_some() || !is_full, || format!("no assignment for a full heartbeat of {id}"))?;
    // A response without an assignment confirms the previous one.
    let session = ledger.sessions.member(group, id).filter(|session| !session.has_abandoned_heartbeat);
    let assigned = assigned.or_else(|| session?.assignment.clone());
    let mut logged = ledger.groups.assignments(group).rev().filter(|(_, member, _)| ***member == *id);
    let is_logged = logged.any(|(.., current)| {
        current.is_some_and(|it| {
            i64::from(it.member_epoch.0) == epoch && assigned.as_ref().is_none_or(|assigned| *assigned == it.assigned)
        })
    });
    let is_checked = is_served(ledger, exchange, ledger.metadata.offsets_partition(group));
    require(is_logged || !is_checked, || format!("epoch {epoch} and {assigned:?}, as in no record of {id}"))
}

/// Returns whether the request of a listing has no filter.
fn lists_all(exchange: &Exchange, filters: &[&str]) -> bool {
    filters.iter().all(|name| exchange.request().is_empty(name))
}

/// Checks that a ListGroups response has each group of the broker in which a member's session has not expired.
pub(super) fn check_group_list(ledger: &Ledger, exchange: &Exchange, entry: &Entry<'_>) -> Result<(), String> {
    if !entry.fields.has("groups") || !lists_all(exchange, &["states_filter", "types_filter"]) {
        return Ok(());
    }
    for (id, group) in &ledger.sessions.groups {
        let is_active = |member: &MemberSession| {
            let lasts =
                |at| at + SECOND < exchange.sent_at && ledger.now < at + group.timeout_min.unwrap_or(Duration::ZERO);
            !member.has_left && member.confirmed_at.is_some_and(lasts) && group.changed_at + SECOND < exchange.sent_at
        };
        if group.members.values().any(is_active) && is_served(ledger, exchange, ledger.metadata.offsets_partition(id)) {
            let is_listed = entry.fields.structs("groups").any(|listed| listed.text("group_id") == id);
            let is_excused = || ledger.excuses().covers_answer(exchange, AnswerSource::Group(id));
            require(is_listed || is_excused(), || format!("a list without {id}, which has members"))?;
        }
    }
    Ok(())
}

/// Checks a ListTransactions or DescribeTransactions response: it has only states that were committed meanwhile, and a
/// list has each transactional id that the broker has stored all the time.
pub(super) fn check_transactions(ledger: &Ledger, exchange: &Exchange, entry: &Entry<'_>) -> Result<(), String> {
    let logs = &ledger.transactions;
    let fields = entry.fields;
    let is_excused = |id: &str| ledger.excuses().covers_answer(exchange, AnswerSource::Transaction(id));
    // A new coordinator takes what it has loaded as committed.
    let is_settled = |id: &str| {
        is_served(ledger, exchange, ledger.metadata.transaction_partition(id))
            && ledger.metadata.transaction_partition(id).is_some_and(|tp| {
                ledger.committed.get(tp).and_then(|it| it.log.all().last()).map(|batch| batch.leader_epoch)
                    == ledger.metadata.image.partition(tp).map(|state| state.leader_epoch)
            })
    };
    if let Some(id) = entry.transactional_id.filter(|id| fields.has("transaction_state") && is_settled(id)) {
        let state = fields.text("transaction_state");
        let producer_id = fields.number("producer_id");
        let mut states = logs.states_since(id, exchange.sent_at).flatten();
        let was_stored = states.any(|it| it.state.name() == state && it.producer.id.0 == producer_id);
        return require(was_stored || is_excused(id), || {
            format!("state {state} of producer id {producer_id}, which it has not had")
        });
    }
    if !fields.has("unknown_state_filters") || !lists_all(exchange, &["state_filters", "producer_id_filters"]) {
        return Ok(());
    }
    let was_kept = |id: &str| logs.states_since(id, exchange.sent_at).all(|state| state.is_some());
    let is_listed = |id: &str| fields.structs("transaction_states").any(|it| it.text("transactional_id") == id);
    let missing = logs.all().find(|(id, _)| !is_listed(id) && is_settled(id) && was_kept(id) && !is_excused(id));
    missing.map_or(Ok(()), |(id, _)| Err(format!("a list without {id}")))
}
