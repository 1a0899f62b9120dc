//! Pure. At least once: a group has committed no offset before its members had read everything below it, and in the end it has
//! read all that there is, but for what was deleted (Jepsen's `kafka` calls it a lost write; no. 71 as clients see it).
//!
//! Partitions that an operator has added count like those that were there from the beginning. What excuses a group, and why it
//! must: its members commit first what they process then, and so may leave records out by design. The group has read an
//! earlier topic of the same name: OffsetCommit and OffsetFetch name topics without their ids before version 10, so a member can
//! carry an old position into the new topic. It may skip what is below that position, or wait for its leader epoch, as Kafka's
//! consumer does; `offsets_belong_to_topic` judges the coordinator's part. And a request of a
//! producer that was killed may arrive after the last owner has stopped polling: such a record was never acknowledged, and need not be read.

use super::{End, Invariant};
use crate::{
    event::{ClientEvent, Member, MemberDid, MemberEvent, NamedPartition, PartitionName, Tag},
    ledger::Ledger,
    observed::{Fact, Kinds, Observed},
};
use broker::event::ReplicaEvent;
use groups::record::Record;
use protocol::ids::{Offset, TopicPartition};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use storage::event::{LogEvent, Origin};

/// See the module.
#[derive(Default)]
pub struct GroupsSkipNothing {
    /// The topics of which members of a group took partitions, by group.
    topics: BTreeMap<String, BTreeSet<Arc<str>>>,
    /// The last record of each partition: it was written after the groups had ended.
    last: BTreeMap<NamedPartition, Offset>,
    /// One past the last record before that which was acknowledged.
    acknowledged_end: BTreeMap<TopicPartition, Offset>,
    /// The member that took each partition last, until it gives the partition up.
    owners: BTreeMap<TopicPartition, Member>,
    /// The first record that was appended to a partition since it has no owner.
    first_late: BTreeMap<TopicPartition, Offset>,
}

impl Invariant for GroupsSkipNothing {
    fn name(&self) -> &'static str {
        "groups_skip_nothing"
    }

    fn claim(&self) -> &'static str {
        "71: a group commits only what it has read all of, and reads everything in the end"
    }

    fn judges(&self) -> Kinds {
        Kinds::REPLICA | Kinds::CLIENT | Kinds::MEMBER | Kinds::LOG
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &Observed<'_>) -> Result<(), String> {
        if let Fact::Member(MemberEvent { member, what }) = observed.fact
            && let MemberDid::Took { partitions, .. } | MemberDid::GaveUp { partitions, .. } = what
        {
            for of in partitions.iter().filter_map(|of| ledger.current(&of.topic, of.partition)) {
                if let MemberDid::Took { .. } = what {
                    self.first_late.remove(&of.by_id());
                    self.owners.insert(of.by_id(), member.clone());
                } else if self.owners.get(&of.by_id()) == Some(member) {
                    self.owners.remove(&of.by_id());
                }
            }
        }
        match observed.fact {
            Fact::Member(MemberEvent { member, what: MemberDid::StoppedPolling }) => {
                self.owners.retain(|_, owner| owner != member);
            }
            Fact::Log(LogEvent::Appended { partition, base_offset, origin: Origin::Leader, .. })
                if !self.owners.contains_key(partition) =>
            {
                self.first_late.entry(*partition).or_insert(*base_offset);
            }
            Fact::Member(MemberEvent { member, what: MemberDid::Took { partitions, .. } }) => {
                let topics = self.topics.entry(member.group.clone()).or_default();
                topics.extend(partitions.iter().map(|of| of.topic.clone()));
            }
            Fact::Client(ClientEvent::SendAcknowledged { to, tag, offset: Some(offset), .. })
                if tag.writer == Tag::DRAIN_WRITER =>
            {
                self.last.insert(to.clone(), *offset);
            }
            Fact::Client(ClientEvent::SendAcknowledged { to, offset: Some(offset), .. }) => {
                let end = self.acknowledged_end.entry(to.by_id()).or_default();
                *end = offset.plus(1).max(*end);
            }
            Fact::Replica(ReplicaEvent::GroupsWritten { records, .. }) => {
                for record in records.iter() {
                    let Record::Offset { group, topic, partition, value: Some(value) } = record else { continue };
                    let of = PartitionName::new(topic, *partition);
                    if let Some(read) = ledger.group_has_read_most(group, &of).filter(|read| *read < value.offset) {
                        return Err(format!("{group} commits {} of {of}, and has not read {read}", value.offset));
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn at_end(&mut self, ledger: &mut Ledger, end: &End) -> Result<(), String> {
        if !end.drained {
            return Ok(());
        }
        for (group, topics) in &self.topics {
            let all = topics.iter().flat_map(|topic| partitions_of(ledger, topic));
            let all: Vec<NamedPartition> = all.filter(|tp| !ledger.group_has_read_namesake(group, tp)).collect();
            for of in all {
                let Some(last) = self.last.get(&of).copied() else { continue };
                let late = self.first_late.get(&of.by_id()).copied().unwrap_or(last);
                let last = last.min(late.max(self.acknowledged_end.get(&of.by_id()).copied().unwrap_or_default()));
                if let Some(read) = ledger.group_has_read(group, &of).filter(|read| *read < last) {
                    return Err(format!("{group} never read {read} of {of}, which ends at {last}"));
                }
            }
        }
        Ok(())
    }
}

fn partitions_of(ledger: &Ledger, topic: &str) -> Vec<NamedPartition> {
    let found = ledger.image.topic_by_name(topic).into_iter().flat_map(|topic| topic.partitions());
    found.filter_map(|(partition, _)| ledger.current(topic, partition)).collect()
}

#[cfg(test)]
mod tests {
    use super::{
        super::stories::{Story, commit, member, named, named_partition, orders, partition_of, tag},
        *,
    };
    use protocol::ids::PartitionIndex;

    fn began() -> Story<GroupsSkipNothing> {
        let took = MemberDid::Took { id: "a".into(), generation: 1, partitions: vec![named()] };
        Story::new(GroupsSkipNothing::default()).cluster().member(MemberEvent { member: member(1), what: took })
    }

    fn reads(story: Story<GroupsSkipNothing>, offset: i64) -> Story<GroupsSkipNothing> {
        let tag = tag(offset as u64);
        story.client(ClientEvent::Polled {
            from: named_partition(),
            offset: Offset(offset),
            tag,
            reader: member(1).reader,
        })
    }

    #[test]
    fn a_commit_of_what_was_not_read_is_found() {
        let both = || reads(reads(began(), 0), 1);
        assert!(both().groups(0, 1, vec![commit(2, "")]).verdict.is_ok());
        assert!(both().groups(0, 1, vec![commit(3, "")]).verdict.is_err());
        assert!(reads(began(), 1).groups(0, 1, vec![commit(2, "")]).verdict.is_err());
    }

    #[test]
    fn what_was_never_read_is_found_in_the_end() {
        let ends = |story: Story<GroupsSkipNothing>| {
            let tag = Tag { writer: Tag::DRAIN_WRITER, operation: 0 };
            let last =
                ClientEvent::SendAcknowledged { to: named_partition(), tag, offset: Some(Offset(2)), safe: true };
            story.client(last).end(&End { unsettled: None, drained: true })
        };
        assert!(ends(reads(reads(began(), 1), 0)).is_ok());
        assert!(ends(reads(began(), 0)).is_err());
        assert!(ends(reads(began(), 0).append(1, 1, 0, 7, Origin::Leader)).is_err());
        let left =
            || MemberEvent { member: member(1), what: MemberDid::GaveUp { partitions: vec![named()], lost: false } };
        let late = || reads(began(), 0).member(left()).append(1, 1, 0, 7, Origin::Leader);
        assert!(ends(late()).is_ok(), "it arrived after the members had left");
        assert!(ends(late().acknowledged(1, 1)).is_err());
        let stopped = || MemberEvent { member: member(1), what: MemberDid::StoppedPolling };
        let closing = || reads(began(), 0).member(stopped()).append(1, 1, 0, 7, Origin::Leader);
        assert!(ends(closing()).is_ok() && ends(closing().acknowledged(1, 1)).is_err());
        assert!(ends(reads(began(), 0).append(1, 1, 0, 7, Origin::Leader).member(stopped())).is_err());
        let took = MemberDid::Took { id: "a".into(), generation: 2, partitions: vec![named()] };
        assert!(ends(late().member(MemberEvent { member: member(1), what: took })).is_err());
    }

    #[test]
    fn who_commits_first_may_leave_records_out() {
        let first = MemberEvent { member: member(1), what: MemberDid::CommitsFirst };
        assert!(began().member(first).groups(0, 1, vec![commit(2, "")]).verdict.is_ok());
        assert!(began().groups(0, 1, vec![commit(2, "")]).verdict.is_err());
    }

    #[test]
    fn a_partition_that_an_operator_adds_is_read_too() {
        let ends = |is_added: bool| {
            let partition = PartitionIndex(1);
            let added = partition_of(TopicPartition { partition, ..orders() }, &[1, 2, 3]);
            let story = if is_added { began().record(added) } else { began() };
            let to = NamedPartition { partition, ..named_partition() };
            let tag = Tag { writer: Tag::DRAIN_WRITER, operation: 0 };
            let last = ClientEvent::SendAcknowledged { to, tag, offset: Some(Offset(2)), safe: true };
            story.client(last).end(&End { unsettled: None, drained: true })
        };
        assert!(ends(true).is_err());
        assert!(ends(false).is_ok(), "there is no such partition");
    }
}
