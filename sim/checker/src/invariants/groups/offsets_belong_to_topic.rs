//! Pure. Topic recreation: a committed offset that a member fetches belongs to the topic that currently has the name,
//! so the group has read every record below it. An offset from an earlier topic of the same name would make the group
//! skip records (`GroupCoordinatorService.onPartitionsDeleted`, KIP-848's topic ids).
//!
//! Exemptions:
//!
//! - The coordinator has not yet applied the topic's creation, or was replaced while the fetch was in flight. A
//!   replaced one answers until it learns of that, and counts if it has answered the group during the fetch.
//! - The group's members commit before they process (at-most-once), so they commit records that they have not read.
//! - A member committed its position in the earlier topic after the coordinator had learned of the new one.
//!   OffsetCommit has no topic ids before version 10, so the coordinator cannot distinguish the two topics.

use crate::{
    event::{Exchange, GroupMember, MemberAction, MemberEvent, NamedPartition, PartitionName},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::Guarantee,
};
use collections::SortedMap;
use groups::record::CommittedOffset;
use protocol::{api, error_code::ErrorCode, ids::BrokerId};

/// Detects offset fetches that return an offset of a deleted topic of the same name.
pub const INVARIANT: Invariant = Invariant {
    name: "offsets_belong_to_topic",
    description: "fetched offsets belong to the topic that currently has the name",
    needs: &[Guarantee::GroupState],
    ..Invariant::stateful::<OffsetsBelongToTopic>(&[EventKind::Member, EventKind::Exchange])
};

#[derive(Default)]
struct OffsetsBelongToTopic {
    /// For each pending offset fetch, the coordinator and the requested partitions whose current topic it knows.
    pending: SortedMap<(GroupMember, u64), (BrokerId, Vec<KnownPartition>)>,
}

/// A partition, with the brokers that knew its topic when a fetch began.
type KnownPartition = (NamedPartition, Vec<BrokerId>);

impl OffsetsBelongToTopic {
    /// Leaves out the partitions whose topic was unknown to a broker that has returned offsets of their group.
    fn note_response(&mut self, exchange: &Exchange) {
        for answer in exchange.answers() {
            // A broker that does not serve the group lists its partitions with this error.
            if answer.partition.is_none() || answer.error() == ErrorCode::UnstableOffsetCommit {
                continue;
            }
            for ((member, _), (_, all)) in &mut self.pending {
                if answer.group == Some(member.group.as_str()) {
                    all.retain(|(_, brokers)| brokers.contains(&exchange.broker));
                }
            }
        }
    }
}

/// Returns the group's coordinator: the leader of its `__consumer_offsets` partition.
fn coordinator(ledger: &Ledger, group: &str) -> Option<BrokerId> {
    ledger.metadata.image.partition(ledger.groups.partition_for(group)?)?.leader
}

/// Resolves a partition name to the current topic, if that topic is in the broker's metadata.
fn resolve(ledger: &Ledger, broker: BrokerId, tp: &PartitionName) -> Option<KnownPartition> {
    let at = ledger.metadata.current_partition(&tp.topic, tp.partition)?;
    let knows = |id: &BrokerId| ledger.metadata.image_of(*id).topic(at.topic_id).is_some();
    let brokers: Vec<BrokerId> = ledger.metadata.image.brokers().map(|(id, _)| id).filter(knows).collect();
    brokers.contains(&broker).then_some((at, brokers))
}

impl Check for OffsetsBelongToTopic {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        if let AnyEvent::Exchange(exchange) = observed.event
            && exchange.is(&[api::OFFSET_FETCH])
        {
            self.note_response(exchange);
        }
        let AnyEvent::Member(MemberEvent { member, action }) = observed.event else { return Ok(()) };
        match action {
            MemberAction::FetchInvoked { attempt, partitions } => {
                if let Some(broker) = coordinator(ledger, &member.group) {
                    let all = partitions.iter().filter_map(|tp| resolve(ledger, broker, tp)).collect();
                    self.pending.insert((member.clone(), *attempt), (broker, all));
                }
            }
            MemberAction::FetchCompleted { attempt, offsets } => {
                let Some((broker, all)) = self.pending.remove(&(member.clone(), *attempt)) else { return Ok(()) };
                if coordinator(ledger, &member.group) != Some(broker) {
                    return Ok(());
                }
                for (tp, _) in all {
                    let is_current = ledger.metadata.current_partition(&tp.topic, tp.partition).as_ref() == Some(&tp);
                    let Some((offset, _)) = offsets.get(&tp.name()).filter(|_| is_current) else { continue };
                    let is_of_new_topic =
                        |commit: &CommittedOffset| commit.offset == *offset && commit.topic_id == Some(tp.topic_id);
                    if ledger.reads.has_read_same_name_topic(&member.group, &tp)
                        && ledger
                            .groups
                            .commits(&member.group, &tp.name())
                            .any(|(_, commit)| commit.is_some_and(is_of_new_topic))
                    {
                        continue;
                    }
                    if let Some(read) = ledger.group_read_offset(&member.group, &tp).filter(|read| read < offset) {
                        return fail!(
                            group(&member.group),
                            "{member} fetched offset {offset} for {tp}, but its group has read this topic only \
                             up to {read}"
                        );
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        event::ClientEvent,
        invariants::fixture::{
            Fixture, assert_violation, commit, member, named_partition, offset_fetch, orders, orders_name,
            partition_of, tag,
        },
    };
    use broker_events::ReplicaEvent;
    use metadata::record::Record;
    use protocol::ids::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
    use uuid::Uuid;

    /// The id of the recreated topic.
    const RECREATED: TopicId = TopicId(Uuid::from_u128(8));
    /// The group's `__consumer_offsets` partition.
    const OFFSETS_TP: TopicPartition =
        TopicPartition { topic_id: TopicId(Uuid::from_u128(9)), partition: PartitionIndex(0) };

    /// A member has read two records of the topic and committed them.
    fn committed(topic_id: TopicId) -> Fixture {
        let fixture = Fixture::new(INVARIANT).cluster();
        let mut record = commit(2, "");
        if let groups::record::Record::Offset { value: Some(value), .. } = &mut record {
            value.topic_id = Some(topic_id);
        }
        let fixture =
            fixture.record(Record::Topic { name: "__consumer_offsets".into(), topic_id: OFFSETS_TP.topic_id });
        let reads = |fixture: Fixture, offset| {
            let tag = tag(offset as u64);
            let reader = member(1).reader;
            fixture.client(ClientEvent::Polled { from: named_partition(), offset: Offset(offset), tag, reader })
        };
        let assigned = MemberAction::Assigned { id: "a".into(), generation: 1, partitions: vec![orders_name()] };
        let fixture = fixture
            .record(partition_of(OFFSETS_TP, &[1, 2, 3]))
            .member(MemberEvent { member: member(1), action: assigned });
        let written = ReplicaEvent::GroupsWritten {
            partition: OFFSETS_TP,
            leader_epoch: LeaderEpoch(0),
            base_offset: Offset(0),
            end: Offset(1),
            records: vec![record].into(),
        };
        reads(reads(fixture, 0), 1).replica(1, written)
    }

    fn fetch_returns(fixture: Fixture, offset: i64) -> Result<(), String> {
        broker_returns(fixture, 1, offset)
    }

    fn broker_returns(fixture: Fixture, broker: i32, offset: i64) -> Result<(), String> {
        let request = MemberAction::FetchInvoked { attempt: 0, partitions: vec![orders_name()] };
        let offsets = [(orders_name(), (Offset(offset), String::new()))].into();
        let response = MemberAction::FetchCompleted { attempt: 0, offsets };
        let fixture =
            fixture.member(MemberEvent { member: member(2), action: request }).exchange(broker, offset_fetch());
        fixture.member(MemberEvent { member: member(2), action: response }).verdict
    }

    #[test]
    fn check_fails_when_fetched_offset_exceeds_what_group_read() {
        assert_eq!(fetch_returns(committed(orders().topic_id), 2), Ok(()));
        assert_violation(fetch_returns(committed(orders().topic_id), 3), "has read this topic only up to 2");
    }

    fn recreate(fixture: Fixture) -> Fixture {
        let fixture = fixture.record(Record::RemoveTopic { topic_id: orders().topic_id });
        let fixture = fixture.record(Record::Topic { name: "orders".into(), topic_id: RECREATED });
        fixture.record(partition_of(TopicPartition { topic_id: RECREATED, ..orders() }, &[1, 2, 3]))
    }

    #[test]
    fn check_allows_old_offset_only_from_broker_that_does_not_know_new_topic() {
        // Broker 1 is the coordinator, and only broker 2 has stale metadata.
        let verdict = |broker| {
            let fixture = committed(orders().topic_id);
            let stale = ReplicaEvent::MetadataImage { next: fixture.ledger.metadata.image.offset(), digest: 0 };
            broker_returns(recreate(fixture.replica(2, stale)), broker, 2)
        };
        assert_violation(verdict(1), "has read this topic only up to 0");
        assert_eq!(verdict(2), Ok(()));
        assert_violation(verdict(3), "has read this topic only up to 0");
    }

    #[test]
    fn check_fails_when_fetched_offset_belongs_to_deleted_topic() {
        let recreated = |topic_id| recreate(committed(topic_id));
        assert_violation(fetch_returns(recreated(orders().topic_id), 2), "has read this topic only up to 0");
        assert_eq!(fetch_returns(recreated(orders().topic_id), 0), Ok(()));
        assert_eq!(fetch_returns(recreated(RECREATED), 2), Ok(()), "the member committed it to the new topic");
    }
}
