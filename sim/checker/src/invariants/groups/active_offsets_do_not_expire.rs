//! Pure. Offset expiration: a group's committed offsets for a topic never expire while a member subscribes to the
//! topic, regardless of their age and of clock faults (KIP-211; `OffsetMetadataManager.cleanupExpiredOffsets`,
//! KAFKA-13636). Nor does a pending offset of an open transaction expire, or the group that has it (Redpanda's
//! CORE-16998).
//!
//! Exemption: the topic that the offset was committed for has been deleted. Clients commit by topic name, so the
//! coordinator's metadata at the time of the commit determines that topic. The exemption does not extend to a later
//! topic of the same name.

use crate::{
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
};
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use groups::{
    ids::{GroupId, TopicName},
    record::{CommittedOffset, Record as GroupRecord, StreamsRecord},
};
use protocol::api;
use protocol::ids::{BrokerId, Offset, PartitionIndex, TopicId, TopicPartition, WallMillis};

/// Identifies a commit in whichever replica's log it is found.
type CommitKey = (GroupId, TopicName, PartitionIndex, Offset, WallMillis, Option<TopicId>);

/// Detects offset tombstones for topics that the group still subscribes to.
pub const INVARIANT: Invariant = Invariant {
    name: "active_offsets_do_not_expire",
    description: "a group's offsets are retained while a member subscribes to the topic, or a transaction has one \
                  pending",
    needs: &[Guarantee::GroupState],
    ..Invariant::stateful::<ActiveOffsetsDoNotExpire>(&[EventKind::Replica])
};

#[derive(Default)]
struct ActiveOffsetsDoNotExpire {
    /// The topic id behind each commit outside a transaction; `None` if the coordinator knew no topic of that name. It
    /// includes commits that were truncated, so the coordinator's own log decides which one a tombstone removes.
    topics: SortedMap<CommitKey, Option<TopicId>>,
}

impl Check for ActiveOffsetsDoNotExpire {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        let AnyEvent::Replica(ReplicaEvent::GroupsWritten { partition, leader_epoch, base_offset, records, .. }) =
            observed.event
        else {
            return Ok(());
        };
        // `group_coordinator_matches_model` judges what an operator deletes.
        let is_requested =
            ledger.requests.running().is_some_and(|request| request.is(&[api::OFFSET_DELETE, api::DELETE_GROUPS]));
        if is_requested || !ledger.groups.is_latest(*partition, *leader_epoch) {
            return Ok(());
        }
        keeps_pending_offsets(ledger, observed.broker, *partition, *base_offset, records)?;
        let log = *partition;
        let mut removed = SortedSet::new();
        for record in records.iter() {
            let GroupRecord::Offset { group, topic, partition, value } = record else { continue };
            let key = |commit: &CommittedOffset| {
                (group.clone(), topic.clone(), *partition, commit.offset, commit.committed_at, commit.topic_id)
            };
            if let Some(commit) = value {
                let known = ledger.metadata.image_of(observed.broker).topic_by_name(topic).map(|topic| topic.id);
                self.topics.insert(key(commit), known);
            } else if let Some(logged) = ledger.contents().logged_offset(observed.broker, log, *base_offset, record)
                && let Some(commit) = logged.committed
                && let Some(topic_id) = self.topics.get(&key(commit)).copied().unwrap_or(commit.topic_id)
                && ledger.metadata.image.topic(topic_id).is_some()
            {
                removed.insert((group, topic));
            }
        }
        for (group, topic) in removed {
            if let Some(subscriber) = subscriber(ledger, group, topic, *base_offset) {
                return fail!(
                    group(group),
                    "{group} lost its committed offsets for {topic}, which {subscriber} subscribes to"
                );
            }
        }
        Ok(())
    }
}

/// Checks that the batch at `base_offset` deletes no pending offset, and no group that has one.
fn keeps_pending_offsets(
    ledger: &Ledger,
    broker: BrokerId,
    log: TopicPartition,
    base_offset: Offset,
    records: &[GroupRecord],
) -> Verdict {
    let mut lost = Vec::new();
    let mut deleted_groups = SortedSet::new();
    for record in records {
        match record {
            GroupRecord::Offset { value: None, .. } => lost.push(record),
            GroupRecord::ClassicGroup { group, value: None }
            | GroupRecord::ConsumerGroup { group, value: None }
            | GroupRecord::Streams { group, record: StreamsRecord::Group(None) } => {
                deleted_groups.insert(group);
            }
            // The group only changes its type.
            GroupRecord::ClassicGroup { group, .. }
            | GroupRecord::ConsumerGroup { group, .. }
            | GroupRecord::Streams { group, record: StreamsRecord::Group(Some(_)) } => {
                deleted_groups.remove(group);
            }
            _ => {}
        }
    }
    if !deleted_groups.is_empty() {
        lost.extend(
            ledger.contents().open_offsets(broker, log, base_offset).filter(|it| deleted_groups.contains(it.group())),
        );
    }
    for record in lost {
        if let GroupRecord::Offset { group, topic, partition, .. } = record
            && let Some(producer) =
                ledger.contents().logged_offset(broker, log, base_offset, record).and_then(|it| it.pending)
        {
            return fail!(
                group(group),
                "{group} or its offset for {topic}-{partition} expired while producer {producer} has one pending"
            );
        }
    }
    Ok(())
}

/// Returns a member that subscribes to the topic, according to the group's records below the offset `below`.
fn subscriber(ledger: &Ledger, group: &GroupId, topic: &TopicName, below: Offset) -> Option<String> {
    if let Some(member) = ledger.groups.streams_group(group, below).subscriber(topic) {
        return Some(member.to_string());
    }

    // The last record of each key counts. `None` is a tombstone.
    let mut classic = None;
    let mut members = SortedMap::new();
    let mut regexes = SortedMap::new();
    for (_, record) in ledger.groups.records_of(group).filter(|(end, _)| *end <= below) {
        match record {
            GroupRecord::ClassicGroup { value, .. } => classic = value.as_ref(),
            GroupRecord::Member { member, value, .. } => {
                members.insert(member, value.as_ref());
            }
            GroupRecord::RegularExpression { regex, value, .. } => {
                regexes.insert(regex, value.as_ref());
            }
            _ => {}
        }
    }

    for (member, subscription) in &members {
        let Some(subscription) = subscription else { continue };
        if subscription.topics.contains(topic) {
            return Some(member.to_string());
        }
        if let Some(regex) = &subscription.regex
            && let Some(Some(resolved)) = regexes.get(regex)
            && resolved.topics.contains(topic)
        {
            return Some(member.to_string());
        }
    }

    let subscriber = classic?.members.iter().find(|member| member.is_subscribed_to(topic))?;
    Some(subscriber.member.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::fixture::{Fixture, assert_violation, commit, epoch, orders, orders_name};
    use groups::{
        ids::Generation,
        record::{ClassicGroupValue, ClassicMemberValue, MemberValue, RegularExpressionValue},
    };
    use metadata::record::Record;
    use protocol::transaction::TransactionResult;
    use storage::event::AppendOrigin;

    impl Fixture {
        /// The coordinator on broker 1 appends each record to its log as a batch, from `offset` onward.
        fn logs(self, offset: i64, leader_epoch: i32, records: Vec<GroupRecord>) -> Self {
            (offset..).zip(records).fold(self, |fixture, (at, record)| {
                fixture.append(1, at, leader_epoch, 0, AppendOrigin::Leader).groups(at, leader_epoch, vec![record])
            })
        }
    }

    fn tombstone() -> GroupRecord {
        let GroupRecord::Offset { group, topic, partition, .. } = commit(5, "") else {
            unreachable!("not an Offset record")
        };
        GroupRecord::Offset { group, topic, partition, value: None }
    }

    /// A classic group with one member per topic, each subscribed with version 0 of `ConsumerProtocolSubscription`.
    fn classic(topics: &[&str]) -> GroupRecord {
        let member = |topic: &&str| ClassicMemberValue {
            member: "m".into(),
            instance: None,
            client_id: String::new(),
            client_host: String::new(),
            rebalance_timeout_ms: 1,
            session_timeout_ms: 1,
            subscription: [&[0, 0, 0, 0, 0, 1, 0, topic.len() as u8], topic.as_bytes(), &[255; 4]].concat().into(),
            assignment: Default::default(),
        };
        let value = ClassicGroupValue {
            protocol_type: "consumer".into(),
            generation: Generation(1),
            protocol: Some("range".into()),
            leader: None,
            state_since: None,
            members: topics.iter().map(member).collect(),
        };
        GroupRecord::ClassicGroup { group: "readers".into(), value: Some(value) }
    }

    fn consumer(topics: &[&str], regex: Option<&str>) -> GroupRecord {
        let value = MemberValue {
            instance: None,
            rack: None,
            client_id: String::new(),
            client_host: String::new(),
            topics: topics.iter().map(|topic| TopicName::from(*topic)).collect(),
            regex: regex.map(str::to_owned),
            rebalance_timeout_ms: 1,
            assignor: None,
            classic: None,
        };
        GroupRecord::Member { group: "readers".into(), member: "m".into(), value: Some(value) }
    }

    fn matches(topics: &[&str]) -> GroupRecord {
        let topics = topics.iter().map(|topic| TopicName::from(*topic)).collect();
        let value = Some(RegularExpressionValue { topics, version: 1, resolved_at: WallMillis(0) });
        GroupRecord::RegularExpression { group: "readers".into(), regex: "o.*".into(), value }
    }

    /// Writes these records and a commit, and then a tombstone for the commit.
    fn expires(mut before: Vec<GroupRecord>) -> Result<(), String> {
        before.push(commit(5, ""));
        let count = before.len() as i64;
        let fixture = Fixture::new(INVARIANT).cluster().logs(0, 1, before);
        fixture.groups(count, 1, vec![tombstone()]).verdict
    }

    #[test]
    fn check_fails_when_offset_of_subscribed_topic_is_removed() {
        let topic = &*orders_name().topic;
        assert_eq!(expires(vec![]), Ok(()));
        assert_eq!(expires(vec![classic(&["bills"])]), Ok(()));
        assert_violation(expires(vec![classic(&["bills", topic])]), "lost its committed offsets");
        assert_eq!(expires(vec![classic(&[topic]), classic(&[])]), Ok(()));
        assert_eq!(expires(vec![consumer(&["bills"], None), matches(&[topic])]), Ok(()));
        assert_violation(expires(vec![consumer(&[topic], None)]), "lost its committed offsets");
        assert_violation(expires(vec![consumer(&[], Some("o.*")), matches(&[topic])]), "lost its committed offsets");
        let left = GroupRecord::Member { group: "readers".into(), member: "m".into(), value: None };
        assert_eq!(expires(vec![consumer(&[topic], None), left]), Ok(()));
    }

    #[test]
    fn check_fails_when_pending_offset_or_its_group_is_removed() {
        let pending = || Fixture::new(INVARIANT).cluster().offsets_log(0, Some(7), commit(5, ""));
        let deleted = || GroupRecord::ClassicGroup { group: "readers".into(), value: None };
        for record in [tombstone(), deleted()] {
            assert_violation(
                pending().groups(1, 1, vec![record.clone()]).verdict,
                "expired while producer 7 has one pending",
            );
            let aborted = pending().offsets_marker(1, 7, TransactionResult::Abort);
            assert_eq!(aborted.groups(2, 1, vec![record]).verdict, Ok(()));
        }
        assert_eq!(pending().groups(1, 1, vec![deleted(), epoch(1)]).verdict, Ok(()));
    }

    #[test]
    fn check_ignores_tombstone_from_stale_coordinator() {
        let expires_in = |leader_epoch| {
            let committed = vec![consumer(&[&orders_name().topic], None), commit(5, "")];
            let fixture = Fixture::new(INVARIANT).cluster().logs(0, 2, committed);
            fixture.groups(2, leader_epoch, vec![tombstone()]).verdict
        };
        assert_eq!(expires_in(1), Ok(()));
        assert_violation(expires_in(2), "lost its committed offsets");
    }

    #[test]
    fn check_allows_offset_removal_for_deleted_topic_but_not_for_recreated_one() {
        let topic_id = orders().topic_id;
        let committed =
            |fixture: Fixture, at| fixture.logs(at, 1, vec![consumer(&[&orders_name().topic], None), commit(5, "")]);
        let deleted = || committed(Fixture::new(INVARIANT).cluster(), 0).record(Record::RemoveTopic { topic_id });
        assert_eq!(deleted().groups(2, 1, vec![tombstone()]).verdict, Ok(()));
        let next = TopicId(uuid::Uuid::from_u128(8));
        let recreated = || deleted().record(Record::Topic { name: "orders".into(), topic_id: next });
        assert_eq!(recreated().groups(2, 1, vec![tombstone()]).verdict, Ok(()));
        assert_violation(
            committed(recreated(), 2).groups(4, 1, vec![tombstone()]).verdict,
            "lost its committed offsets",
        );
    }

    #[test]
    fn check_ignores_records_that_were_truncated_from_log_of_coordinator() {
        let committed = || {
            let records = vec![consumer(&[&orders_name().topic], None), commit(5, "")];
            Fixture::new(INVARIANT).cluster().logs(0, 1, records)
        };
        let expires_after_truncation = |fixture: Fixture| {
            assert_eq!(fixture.verdict, Ok(()));
            fixture.truncate(1, 4, 2).logs(2, 2, vec![tombstone()]).verdict
        };
        let recreated = committed()
            .record(Record::RemoveTopic { topic_id: orders().topic_id })
            .record(Record::Topic { name: "orders".into(), topic_id: TopicId(uuid::Uuid::from_u128(8)) });
        assert_eq!(expires_after_truncation(recreated.logs(2, 1, vec![tombstone(), commit(6, "")])), Ok(()));
        let left = GroupRecord::Member { group: "readers".into(), member: "m".into(), value: None };
        assert_violation(
            expires_after_truncation(committed().logs(2, 1, vec![left, tombstone()])),
            "lost its committed offsets",
        );
    }
}
