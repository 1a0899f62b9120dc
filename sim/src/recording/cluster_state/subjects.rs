//! Pure. Finds the partitions and the groups that a violation is about, from its message and from its event.

use super::{ClusterState, TableId, tracker::Wording};
use crate::{event::observed::AnyEvent, ledger::Ledger};
use broker::event::{GroupOperationEvent, ReplicaEvent};
use collections::SortedSet;
use metadata::record::Record;
use protocol::{guard::MessageLimits, ids::TopicPartition, tree::Format};

/// The most partitions that are shown for a violation that names only their topic.
const PARTITIONS_MAX: usize = 3;

/// Returns the tables of what an event concerns.
pub(super) fn of_event(event: AnyEvent<'_>, ledger: &Ledger, wording: &Wording) -> Vec<TableId> {
    let partition = |tp: TopicPartition| TableId::Partition(wording.partition(tp));
    let group = |id: &str| TableId::Group(id.to_owned());
    match event {
        AnyEvent::Replica(ReplicaEvent::GroupsWritten { records, .. }) => {
            records.iter().map(|record| group(record.group())).collect()
        }
        AnyEvent::Replica(ReplicaEvent::GroupDecided { decision, .. }) => vec![group(&decision.group)],
        AnyEvent::Member(event) => vec![group(&event.member.group)],
        AnyEvent::ShareClient(event) => vec![group(&event.group)],
        AnyEvent::Exchange(exchange) => exchange.subject().group.map(group).into_iter().collect(),
        AnyEvent::Handler(_) => requested_group(ledger).map(TableId::Group).into_iter().collect(),
        AnyEvent::GroupOperation(GroupOperationEvent::Ended { decisions, .. }) => {
            let decided = decisions.iter().map(|decision| group(&decision.group));
            requested_group(ledger).map(TableId::Group).into_iter().chain(decided).collect()
        }
        AnyEvent::Client(event) => {
            let (topic, index) = event.topic_partition();
            vec![TableId::Partition(format!("{topic}-{index}"))]
        }
        AnyEvent::Controller(_) => {
            let changed = ledger.metadata.new_record.as_ref().and_then(|(_, record, _)| match *record {
                Record::Partition { topic_id, partition, .. } | Record::PartitionChange { topic_id, partition, .. } => {
                    Some(TopicPartition { topic_id, partition })
                }
                _ => None,
            });
            changed.map(partition).into_iter().chain([TableId::Quorum]).collect()
        }
        _ => event.replica_partition().map(partition).into_iter().collect(),
    }
}

/// Returns the group of the request that a node is handling.
fn requested_group(ledger: &Ledger) -> Option<String> {
    let head = &ledger.requests.running()?.head;
    let request = Format::of_request(head).decode(&head.body, &MessageLimits::RESPONSE)?;
    request.find_text(&["group_id"]).map(str::to_owned)
}

/// Returns the tables to show with a violation. Those that its message names come first: a deadline can expire at any
/// event, which then has nothing to do with it. If neither has a subject, they are those of the nodes.
pub(super) fn of_violation(state: &ClusterState, message: &str, of_event: Vec<TableId>) -> Vec<TableId> {
    let is_in_name = |symbol: char| symbol.is_alphanumeric() || "-_.".contains(symbol);
    let words = message.split(|symbol| !is_in_name(symbol));
    let words: SortedSet<&str> = words.map(|word| word.trim_end_matches('.')).collect();
    let is_named = |id: &&TableId| match id {
        TableId::Partition(name) | TableId::Group(name) => words.contains(name.as_str()),
        TableId::Quorum | TableId::Brokers | TableId::Clients | TableId::Offsets(_) => false,
    };
    let is_of_named_topic = |id: &&TableId| match id {
        TableId::Partition(name) => name.rsplit_once('-').is_some_and(|(topic, _)| words.contains(topic)),
        _ => false,
    };

    let mut ids: Vec<TableId> = state.tables.keys().filter(is_named).cloned().collect();
    let has_named = !ids.is_empty();
    let has_named_group = ids.iter().any(|id| matches!(id, TableId::Group(_)));
    let is_added = |id: &TableId| match id {
        TableId::Partition(_) => !has_named,
        TableId::Group(_) => !has_named_group,
        TableId::Quorum | TableId::Brokers | TableId::Clients | TableId::Offsets(_) => true,
    };
    ids.extend(of_event.into_iter().filter(|id| is_added(id) && state.tables.contains_key(id)));
    if ids.iter().all(|id| *id == TableId::Quorum) {
        ids.extend(state.tables.keys().filter(is_of_named_topic).take(PARTITIONS_MAX).cloned());
    }
    if ids.iter().all(|id| *id == TableId::Quorum) {
        return vec![TableId::Quorum, TableId::Brokers, TableId::Clients];
    }

    for id in ids.clone() {
        if let TableId::Group(group) = id {
            ids.extend(state.storage_of(&group));
            ids.push(TableId::Offsets(group));
        }
    }
    ids
}
