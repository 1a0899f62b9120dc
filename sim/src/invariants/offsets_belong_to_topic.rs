//! Pure. No. 58: what a member is told that its group has committed of a partition was committed of the topic that has this name
//! now: below it the group has read everything. What was committed of an older topic of this name would make the group skip
//! records (`GroupCoordinatorService.onPartitionsDeleted`, KIP-848's topic ids).
//!
//! What excuses a coordinator, and why it must:
//!
//! - It has not applied yet that the topic was created, or it was replaced while the member waited: it cannot know better.
//! - The members of the group commit first what they process then, and have not read what they commit.
//! - A member committed its position in the older topic after the coordinator had learned of the new one. OffsetCommit has no topic
//!   ids before version 10, so the coordinator cannot know which topic the member means.

use super::Invariant;
use crate::{
    event::{Member, MemberDid, MemberEvent, NamedPartition, PartitionName},
    ledger::Ledger,
    observed::{Fact, Kinds, Observed},
};
use groups::record::CommittedOffset;
use protocol::ids::BrokerId;
use std::collections::BTreeMap;

/// See the module.
#[derive(Default)]
pub struct OffsetsBelongToTopic {
    /// The coordinator that a member asks, and the partitions that this coordinator knows by their names.
    asked: BTreeMap<(Member, u64), (BrokerId, Vec<NamedPartition>)>,
}

/// Who coordinates a group.
fn coordinator(ledger: &Ledger, group: &str) -> Option<BrokerId> {
    ledger.image.partition(ledger.groups.home(group)?)?.leader
}

/// A partition, if a broker knows the topic that has its name now.
fn known(ledger: &Ledger, broker: BrokerId, of: &PartitionName) -> Option<NamedPartition> {
    let at = ledger.current(&of.topic, of.partition)?;
    ledger.image_of(broker).topic(at.topic_id).is_some().then_some(at)
}

impl Invariant for OffsetsBelongToTopic {
    fn name(&self) -> &'static str {
        "offsets_belong_to_topic"
    }

    fn claim(&self) -> &'static str {
        "58: the committed offsets that a group gets are those of the topic that has the name now"
    }

    fn judges(&self) -> Kinds {
        Kinds::MEMBER
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &Observed<'_>) -> Result<(), String> {
        let Fact::Member(MemberEvent { member, what }) = observed.fact else { return Ok(()) };
        match what {
            MemberDid::FetchInvoked { attempt, partitions } => {
                if let Some(broker) = coordinator(ledger, &member.group) {
                    let all = partitions.iter().filter_map(|of| known(ledger, broker, of)).collect();
                    self.asked.insert((member.clone(), *attempt), (broker, all));
                }
            }
            MemberDid::FetchAnswered { attempt, offsets } => {
                let Some((broker, all)) = self.asked.remove(&(member.clone(), *attempt)) else { return Ok(()) };
                if coordinator(ledger, &member.group) != Some(broker) {
                    return Ok(());
                }
                for of in all {
                    let is_current = ledger.current(&of.topic, of.partition).as_ref() == Some(&of);
                    let Some((offset, _)) = offsets.get(&of.name()).filter(|_| is_current) else { continue };
                    let is_of_new_topic =
                        |commit: &CommittedOffset| commit.offset == *offset && commit.topic_id == Some(of.topic_id);
                    if ledger.group_has_read_namesake(&member.group, &of)
                        && ledger
                            .groups
                            .commits(&member.group, &of.name())
                            .any(|(_, commit)| commit.is_some_and(is_of_new_topic))
                    {
                        continue;
                    }
                    if let Some(read) = ledger.group_has_read(&member.group, &of).filter(|read| read < offset) {
                        return Err(format!(
                            "{member} is to go on at {offset} of {of}, and of this topic its group has read what is below {read}"
                        ));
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
    use super::{
        super::stories::{Story, commit, member, named, named_partition, orders, partition_of, tag},
        *,
    };
    use crate::event::ClientEvent;
    use broker::event::ReplicaEvent;
    use metadata::record::Record;
    use protocol::ids::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicPartition};
    use uuid::Uuid;

    /// The topic that has the same name later.
    const AGAIN: TopicId = TopicId(Uuid::from_u128(8));
    /// Where what is written of the group is.
    const HOME: TopicPartition = TopicPartition { topic_id: TopicId(Uuid::from_u128(9)), partition: PartitionIndex(0) };

    /// A member has read two records of the topic, and its group has committed them.
    fn committed(topic_id: TopicId) -> Story<OffsetsBelongToTopic> {
        let story = Story::new(OffsetsBelongToTopic::default()).cluster();
        let mut record = commit(2, "");
        if let groups::record::Record::Offset { value: Some(value), .. } = &mut record {
            value.topic_id = Some(topic_id);
        }
        let story = story.record(Record::Topic { name: "__consumer_offsets".into(), topic_id: HOME.topic_id });
        let reads = |story: Story<_>, offset| {
            let (tag, reader) = (tag(offset as u64), member(1).reader);
            story.client(ClientEvent::Polled { from: named_partition(), offset: Offset(offset), tag, reader })
        };
        let took = MemberDid::Took { id: "a".into(), generation: 1, partitions: vec![named()] };
        let story = story.record(partition_of(HOME, &[1, 2, 3])).member(MemberEvent { member: member(1), what: took });
        let written = ReplicaEvent::GroupsWritten {
            partition: HOME,
            leader_epoch: LeaderEpoch(0),
            base_offset: Offset(0),
            end: Offset(1),
            records: vec![record].into(),
        };
        reads(reads(story, 0), 1).replica(1, written)
    }

    fn is_told(story: Story<OffsetsBelongToTopic>, offset: i64) -> Result<(), String> {
        let asks = MemberDid::FetchInvoked { attempt: 0, partitions: vec![named()] };
        let offsets = [(named(), (Offset(offset), String::new()))].into();
        let told = MemberDid::FetchAnswered { attempt: 0, offsets };
        let story = story.member(MemberEvent { member: member(2), what: asks });
        story.member(MemberEvent { member: member(2), what: told }).verdict
    }

    #[test]
    fn an_offset_beyond_what_the_group_has_read_is_found() {
        assert!(is_told(committed(orders().topic_id), 2).is_ok());
        assert!(is_told(committed(orders().topic_id), 3).is_err());
    }

    #[test]
    fn an_offset_of_an_older_topic_is_found() {
        let recreated = |topic_id| {
            let story = committed(topic_id).record(Record::RemoveTopic { topic_id: orders().topic_id });
            let story = story.record(Record::Topic { name: "orders".into(), topic_id: AGAIN });
            story.record(partition_of(TopicPartition { topic_id: AGAIN, ..orders() }, &[1, 2, 3]))
        };
        assert!(is_told(recreated(orders().topic_id), 2).is_err());
        assert!(is_told(recreated(orders().topic_id), 0).is_ok());
        assert!(is_told(recreated(AGAIN), 2).is_ok(), "the member committed it to the new topic");
    }
}
