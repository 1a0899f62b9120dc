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
    ids::{BrokerId, TopicId, TopicPartition},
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
        let image = &ledger.metadata.image;
        let topic = entry.topic.or_else(|| Some(&*image.topic(entry.topic_id?)?.name));
        let (Some(group), Some(topic), Some(_)) = (entry.group, topic, entry.partition) else { return Ok(()) };
        let key = |metadata: &str| [group, topic, metadata].map(str::to_owned);

        if exchange.is(&[api::OFFSET_COMMIT]) {
            if let Some(sent) = exchange.request_for(entry)
                && let Some(metadata) = sent.find_text(&["committed_metadata"])
                && let Some(tp) = entry.partition_in(image)
                && exchange.member().is_none()
            {
                self.0.insert(key(metadata), tp.topic_id);
            }
            return Ok(());
        }

        let Some(committed_for) = self.0.get(&key(entry.fields.text("metadata"))) else { return Ok(()) };
        let Some(current) = image.topic_by_name(topic) else { return Ok(()) };
        if current.id == *committed_for {
            return Ok(());
        }

        // A request by id never gets the offset of another topic.
        let is_stale = entry.topic_id.is_some() || must_know_topic(ledger, exchange, group, current.id);
        require(!is_stale, || format!("offset {} of the deleted topic", entry.fields.number("committed_offset")))
    }
}

/// Returns whether the broker has coordinated this partition since before the request.
fn is_served(ledger: &Ledger, exchange: &Exchange, tp: Option<TopicPartition>) -> bool {
    tp.is_some_and(|tp| ledger.availability().leading_since(exchange.broker, tp) < exchange.sent_at)
}

/// Returns whether the group's coordinator has had time to learn of a topic that replaces a deleted one.
fn must_know_topic(ledger: &Ledger, exchange: &Exchange, group: &str, topic_id: TopicId) -> bool {
    let loaded_at = match ledger.metadata.offsets_partition(group) {
        Some(tp) => ledger.health.role_changed_at(exchange.broker, tp),
        None => SimTime::START,
    };
    // A coordinator takes a moment to act on a deletion, unless it knew of it when it loaded.
    let from = loaded_at.clamp(exchange.sent_at.saturating_sub(SECOND), exchange.sent_at);
    let known = ledger.availability().image_when(exchange.broker, from);
    known.is_some_and(|image| image.topic(topic_id).is_some())
}

/// Returns whether `broker` served the member's last JoinGroup, and has coordinated the group ever since.
fn has_coordinated_since_join(ledger: &Ledger, broker: BrokerId, group: &str, id: &str) -> bool {
    let Some(session) = ledger.sessions.member(group, id) else { return false };
    let Some((joined_on, joined_at)) = session.last_join else { return false };
    let Some(tp) = ledger.metadata.offsets_partition(group) else { return false };
    let leader = ledger.metadata.image.partition(tp).and_then(|state| state.leader);
    joined_on == broker && leader == Some(broker) && ledger.health.role_changed_at(broker, tp) < joined_at
}

/// Checks that an accepted SyncGroup of the leader gives partitions only to members of its generation. Nobody would
/// consume the others.
fn check_assignees(ledger: &Ledger, exchange: &Exchange, group: &str, id: &str) -> Result<(), String> {
    // Another coordinator may have formed another generation with the same number.
    if !has_coordinated_since_join(ledger, exchange.broker, group, id) {
        return Ok(());
    }

    let mut members: Vec<&str> = Vec::new();
    for (_, record) in ledger.groups.classic(group) {
        if let Some(record) = record
            && Some(record.generation.0) == exchange.generation()
        {
            members.extend(record.members.iter().map(|member| &*member.member));
        }
    }
    if members.is_empty() {
        return Ok(());
    }

    for assignment in exchange.request().structs("assignments") {
        let assignee = assignment.text("member_id");
        if !members.contains(&assignee) {
            return Err(format!("no error, although the assignee {assignee} is not in the generation"));
        }
    }
    Ok(())
}

/// Checks the assignment in a SyncGroup response against the group's record of that generation.
pub(super) fn check_classic_assignment(ledger: &Ledger, exchange: &Exchange, entry: &Entry<'_>) -> Result<(), String> {
    let (Some(group), Some(id)) = (entry.group, exchange.member()) else { return Ok(()) };
    check_assignees(ledger, exchange, group, id)?;
    if !is_served(ledger, exchange, ledger.metadata.offsets_partition(group)) {
        return Ok(());
    }

    let mut has_other_assignment = false;
    let since_tombstone = ledger.groups.classic(group).rev().map_while(|(_, record)| record);
    for record in since_tombstone {
        if Some(record.generation.0) != exchange.generation() {
            continue;
        }
        for member in record.members.iter().filter(|member| *member.member == *id) {
            if member.assignment == entry.fields.bytes("assignment") {
                return Ok(());
            }
            has_other_assignment = true;
        }
    }
    // There may be no such record: a consumer group computes the assignment of a classic member from other records.
    require(!has_other_assignment, || format!("another assignment for {id} than the group's record has"))
}

/// Checks the member epoch and the assignment in a ConsumerGroupHeartbeat response against the member's records.
pub(super) fn check_assignment(ledger: &Ledger, exchange: &Exchange, entry: &Entry<'_>) -> Result<(), String> {
    let epoch = entry.fields.find_number(&["member_epoch"]).filter(|epoch| *epoch > 0);
    let (Some(group), Some(id), Some(epoch)) = (entry.group, exchange.member(), epoch) else { return Ok(()) };

    // After a lost response a member sends all fields, and only the answer to that can tell it what it has missed.
    let is_full = exchange.request().number("rebalance_timeout_ms") >= 0;
    let mut assigned = assignment_in(entry.fields);
    if is_full && assigned.is_none() {
        return Err(format!("no assignment for a full heartbeat of {id}"));
    }
    if !is_served(ledger, exchange, ledger.metadata.offsets_partition(group)) {
        return Ok(());
    }

    // A response without an assignment confirms the previous one.
    if assigned.is_none()
        && let Some(session) = ledger.sessions.member(group, id)
        && !session.has_abandoned_heartbeat
    {
        assigned = session.assignment.clone();
    }

    for (_, member, logged) in ledger.groups.assignments(group).rev() {
        if **member == *id
            && let Some(logged) = logged
            && i64::from(logged.member_epoch.0) == epoch
            && assigned.as_ref().is_none_or(|assigned| *assigned == logged.assigned)
        {
            return Ok(());
        }
    }
    Err(format!("epoch {epoch} and {assigned:?}, as in no record of {id}"))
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
    if let Some(id) = entry.transactional_id
        && entry.fields.has("transaction_state")
        && is_settled(ledger, exchange, id)
    {
        return check_transaction_state(ledger, exchange, entry, id);
    }
    if entry.fields.has("unknown_state_filters") && lists_all(exchange, &["state_filters", "producer_id_filters"]) {
        return check_transaction_list(ledger, exchange, entry);
    }
    Ok(())
}

/// Returns whether the broker has coordinated a transactional id since before the request, and has committed a batch
/// in its leader epoch. Until then, a new coordinator takes what it has loaded as committed.
fn is_settled(ledger: &Ledger, exchange: &Exchange, id: &str) -> bool {
    let Some(tp) = ledger.metadata.transaction_partition(id) else { return false };
    if !is_served(ledger, exchange, Some(tp)) {
        return false;
    }
    let last_committed = ledger.committed.get(tp).and_then(|committed| committed.log.all().last());
    let current_epoch = ledger.metadata.image.partition(tp).map(|state| state.leader_epoch);
    last_committed.map(|batch| batch.leader_epoch) == current_epoch
}

fn check_transaction_state(ledger: &Ledger, exchange: &Exchange, entry: &Entry<'_>, id: &str) -> Result<(), String> {
    let state = entry.fields.text("transaction_state");
    let producer_id = entry.fields.number("producer_id");

    let mut states = ledger.transactions.states_since(id, exchange.sent_at).flatten();
    let was_stored = states.any(|stored| stored.state.name() == state && stored.producer.id.0 == producer_id);
    if was_stored || ledger.excuses().covers_answer(exchange, AnswerSource::Transaction(id)) {
        return Ok(());
    }
    Err(format!("state {state} of producer id {producer_id}, which it has not had"))
}

fn check_transaction_list(ledger: &Ledger, exchange: &Exchange, entry: &Entry<'_>) -> Result<(), String> {
    for (id, _) in ledger.transactions.all() {
        let id: &str = id;
        let is_listed = entry.fields.structs("transaction_states").any(|listed| listed.text("transactional_id") == id);
        if is_listed || !is_settled(ledger, exchange, id) {
            continue;
        }

        let was_kept = ledger.transactions.states_since(id, exchange.sent_at).all(|state| state.is_some());
        if was_kept && !ledger.excuses().covers_answer(exchange, AnswerSource::Transaction(id)) {
            return Err(format!("a list without {id}"));
        }
    }
    Ok(())
}
