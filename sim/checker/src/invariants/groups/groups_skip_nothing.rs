//! Pure. At-least-once delivery: a group commits an offset only after its members have read all records below it, and
//! by the end of the run it has read every record that was not deleted (a lost write in Jepsen's `kafka` as clients see
//! it).
//!
//! Partitions that an operator adds are checked like the original ones. A group with a `processing_time` need not get
//! to the end if it is still processing records when its time is up; the outcome `unread` shows that. Exemptions:
//!
//! - The members commit before they process (at-most-once), and so may skip records by design.
//! - The group's offset has expired or is out of range, and its `auto.offset.reset` is not `earliest`.
//! - The group has read an earlier topic of the same name. OffsetCommit and OffsetFetch have no topic ids before
//!   version 10, so a member can carry an old position into the new topic. It may skip the records below that position,
//!   or wait for its leader epoch, as Kafka's consumer does; `offsets_belong_to_topic` checks the coordinator's part.
//! - A request from a killed producer may arrive after the last owner has stopped polling. Such a record was never
//!   acknowledged and need not be read.
//! - The group has stopped at a transaction that hangs because faults destroyed its marker or its state.
//!
//! A record counts as read once a client library has passed it, as librdkafka does on delivery. If the application
//! never processes it, the outcome `skipped` shows that.
//!
//! Offsets that are committed in transactions are left to `pipeline_is_exactly_once`. At the end, a topic counts only
//! if the group was ever assigned one of its partitions, and the timeline keeps a member for it.

use crate::{
    event::{ClientEvent, GroupMember, MemberAction, MemberEvent, NamedPartition, PartitionName, RecordTag},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, RunEnd, Tier, Verdict},
    ledger::{Entity, Exemption, Guarantee},
    time::SimTime,
};
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use groups::record::Record;
use protocol::ids::{Offset, TopicPartition};
use std::{sync::Arc, time::Duration};
use storage::event::{AppendOrigin, LogEvent};

/// Detects records that a consumer group commits past, or never reads.
pub const INVARIANT: Invariant = Invariant {
    name: "groups_skip_nothing",
    description: "a group commits only offsets that it has read up to, and eventually reads every record",
    tier: Tier::Guarantee,
    needs: &[Guarantee::GroupState],
    exceptions: &[Exemption::RecreatedTopic, Exemption::LostTransactionState],
    ..Invariant::stateful::<GroupsSkipNothing>(&[
        EventKind::Replica,
        EventKind::Client,
        EventKind::Member,
        EventKind::Log,
    ])
};

#[derive(Default)]
struct GroupsSkipNothing {
    /// For each group, the topics from which its members were assigned partitions.
    topics: SortedMap<String, SortedSet<Arc<str>>>,
    /// The offset of each partition's last record, which is written after the groups have stopped.
    last: SortedMap<NamedPartition, Offset>,
    /// One past the last acknowledged record, not counting that final record.
    acknowledged_end: SortedMap<TopicPartition, Offset>,
    /// The member that was last assigned each partition, until the partition is revoked.
    owners: SortedMap<TopicPartition, GroupMember>,
    /// The first offset that was appended to a partition after it lost its owner.
    first_late: SortedMap<TopicPartition, Offset>,
    /// When a record was last acknowledged, and when each slow group last processed one.
    acknowledged_at: SimTime,
    processed_at: SortedMap<String, SimTime>,
    /// The slow groups that were still working when a member stopped.
    busy: SortedSet<String>,
}

/// The longest time between two records of a group with a backlog, beyond that for processing one: a rebalance. It is
/// less than the time to catch up after the last acknowledgement.
const IDLE_MAX: Duration = Duration::from_secs(30);

impl GroupsSkipNothing {
    fn track_work(&mut self, ledger: &Ledger, observed: &ObservedEvent<'_>) {
        match observed.event {
            AnyEvent::Client(ClientEvent::SendAcknowledged { .. }) => self.acknowledged_at = observed.at,
            AnyEvent::Client(ClientEvent::Polled { reader, .. }) if !ledger.setup.slow_groups.is_empty() => {
                self.processed_at
                    .extend(ledger.reads.group_of_reader(*reader).map(|group| (group.to_owned(), observed.at)));
            }
            AnyEvent::Member(MemberEvent {
                member: GroupMember { group, .. },
                action: MemberAction::StoppedPolling,
            }) => {
                let since = self.processed_at.get(group).copied().unwrap_or(SimTime::START).max(self.acknowledged_at);
                if ledger.setup.slow_groups.get(group).is_some_and(|time| observed.at <= since + *time + IDLE_MAX) {
                    self.busy.insert(group.clone());
                }
            }
            _ => {}
        }
    }
}

impl Check for GroupsSkipNothing {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        self.track_work(ledger, observed);
        if let AnyEvent::Member(MemberEvent { member, action }) = observed.event
            && let MemberAction::Assigned { partitions, .. } | MemberAction::Revoked { partitions, .. } = action
        {
            for tp in partitions.iter().filter_map(|tp| ledger.metadata.current_partition(&tp.topic, tp.partition)) {
                if let MemberAction::Assigned { .. } = action {
                    self.first_late.remove(&tp.by_id());
                    self.owners.insert(tp.by_id(), member.clone());
                } else if self.owners.get(&tp.by_id()) == Some(member) {
                    self.owners.remove(&tp.by_id());
                }
            }
        }
        match observed.event {
            AnyEvent::Member(MemberEvent { member, action: MemberAction::StoppedPolling }) => {
                self.owners.retain(|_, owner| owner != member);
            }
            AnyEvent::Log(LogEvent::Appended { partition, base_offset, origin: AppendOrigin::Leader, .. })
                if !self.owners.contains_key(partition) =>
            {
                self.first_late.entry(*partition).or_insert(*base_offset);
            }
            AnyEvent::Member(MemberEvent { member, action: MemberAction::Assigned { partitions, .. } }) => {
                let topics = self.topics.entry(member.group.clone()).or_default();
                topics.extend(partitions.iter().map(|tp| tp.topic.clone()));
            }
            AnyEvent::Client(ClientEvent::SendAcknowledged { to, tag, offset: Some(offset), .. })
                if tag.writer == RecordTag::DRAIN_WRITER =>
            {
                self.last.insert(to.clone(), *offset);
            }
            AnyEvent::Client(ClientEvent::SendAcknowledged { to, offset: Some(offset), .. }) => {
                let end = self.acknowledged_end.entry(to.by_id()).or_default();
                *end = offset.plus(1).max(*end);
            }
            AnyEvent::Replica(ReplicaEvent::GroupsWritten { records, .. }) => {
                for record in records.iter() {
                    let Record::Offset { group, topic, partition, value: Some(value) } = record else { continue };
                    let tp = PartitionName::new(topic, *partition);
                    if let Some(read) = ledger.group_max_read_offset(group, &tp).filter(|read| *read < value.offset) {
                        return fail!(
                            group(group),
                            "group {group} committed offset {} for {tp} without reading offset {read}",
                            value.offset
                        );
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn at_end(&mut self, ledger: &mut Ledger, end: &RunEnd) -> Verdict {
        if !end.drained {
            return Ok(());
        }
        for (group, topics) in &self.topics {
            if self.busy.contains(group) || ledger.setup.crashing_groups.contains(group) {
                continue;
            }
            let is_kept =
                |topic: &&Arc<str>| !ledger.setup.abandoned_topics.contains(&(group.clone(), topic.to_string()));
            let all = topics.iter().filter(is_kept).flat_map(|topic| partitions_of(ledger, topic));
            let all: Vec<NamedPartition> = all.collect();
            for tp in all {
                let Some(last) = self.last.get(&tp).copied() else { continue };
                let late = self.first_late.get(&tp.by_id()).copied().unwrap_or(last);
                let last = last.min(late.max(self.acknowledged_end.get(&tp.by_id()).copied().unwrap_or_default()));
                if let Some(read) = ledger.group_read_offset(group, &tp).filter(|read| *read < last)
                    && !(ledger.reads.has_read_same_name_topic(group, &tp)
                        && INVARIANT.grants(ledger, Exemption::RecreatedTopic))
                    && !(is_hanging_at(ledger, tp.by_id(), read)
                        && INVARIANT.grants(ledger, Exemption::LostTransactionState))
                {
                    return fail!(
                        Read(group.clone(), tp.by_id(), read),
                        "{group} never read offset {read} of {tp}, which ends at {last}"
                    );
                }
            }
        }
        Ok(())
    }
}

/// Returns whether an open transaction starts at `offset`, and has lost the marker or the state that would end it.
/// It may start earlier if records in between were lost, because the group counts as having read their offsets, or
/// if the group read into it before its marker was lost, which moved the last stable offset back.
fn is_hanging_at(ledger: &Ledger, tp: TopicPartition, offset: Offset) -> bool {
    for (partition, open) in ledger.contents().open_transactions() {
        if partition != tp {
            continue;
        }

        let first = open.first_offset();
        let is_below_loss = (first.0..offset.0)
            .any(|between| ledger.has_lost(&Entity::offset(tp, Offset(between)), Guarantee::Records));
        let holds_back = first == offset
            || is_below_loss
            || (first < offset && ledger.losses.has_lost_marker_above(tp, open, offset));
        if holds_back && ledger.has_lost(&Entity::Producer(open.producer().id), Guarantee::TransactionState) {
            return true;
        }
    }
    false
}

fn partitions_of(ledger: &Ledger, topic: &str) -> Vec<NamedPartition> {
    let found = ledger.metadata.image.topic_by_name(topic).into_iter().flat_map(|topic| topic.partitions());
    found.filter_map(|(partition, _)| ledger.metadata.current_partition(topic, partition)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        invariants::fixture::{
            Fixture, assert_violation, commit, member, named_partition, orders, orders_name, partition_of, producer,
            tag,
        },
        time::SECOND,
    };
    use protocol::{ids::PartitionIndex, transaction::TransactionResult};

    fn started() -> Fixture {
        let assigned = MemberAction::Assigned { id: "a".into(), generation: 1, partitions: vec![orders_name()] };
        Fixture::new(INVARIANT).cluster().member(MemberEvent { member: member(1), action: assigned })
    }

    fn reads(fixture: Fixture, offset: i64) -> Fixture {
        let tag = tag(offset as u64);
        fixture.client(ClientEvent::Polled {
            from: named_partition(),
            offset: Offset(offset),
            tag,
            reader: member(1).reader,
        })
    }

    #[test]
    fn check_fails_when_group_commits_past_unread_record() {
        let both = || reads(reads(started(), 0), 1);
        assert_eq!(both().groups(0, 1, vec![commit(2, "")]).verdict, Ok(()));
        assert_violation(both().groups(0, 1, vec![commit(3, "")]).verdict, "without reading offset 2");
        assert_violation(reads(started(), 1).groups(0, 1, vec![commit(2, "")]).verdict, "without reading offset 0");
    }

    #[test]
    fn passed_record_counts_as_read_but_its_neighbours_do_not() {
        let passes = |fixture: Fixture, offset| {
            let action = MemberAction::Passed { from: named_partition(), offset: Offset(offset) };
            fixture.member(MemberEvent { member: member(1), action })
        };
        let second = || passes(reads(started(), 0), 1);
        assert_eq!(second().groups(0, 1, vec![commit(2, "")]).verdict, Ok(()));
        assert_violation(second().groups(0, 1, vec![commit(3, "")]).verdict, "without reading offset 2");
        assert_violation(passes(started(), 1).groups(0, 1, vec![commit(2, "")]).verdict, "without reading offset 0");
    }

    #[test]
    fn check_fails_at_end_when_record_was_never_read() {
        let ends = |fixture: Fixture| {
            let tag = RecordTag { writer: RecordTag::DRAIN_WRITER, operation: 0 };
            let last =
                ClientEvent::SendAcknowledged { to: named_partition(), tag, offset: Some(Offset(2)), safe: true };
            fixture.client(last).end(&RunEnd { unsettled: None, drained: true })
        };
        assert_eq!(ends(reads(reads(started(), 1), 0)), Ok(()));
        assert_violation(ends(reads(started(), 0)), "never read offset 1");
        let slow_and_idle_for = |seconds| {
            let mut fixture = started();
            fixture.ledger.setup.slow_groups.insert(member(1).group, SECOND);
            let stopped = MemberEvent { member: member(1), action: MemberAction::StoppedPolling };
            ends(reads(fixture.acknowledged(1, 1).wait(100), 0).wait(seconds).member(stopped))
        };
        assert_eq!(slow_and_idle_for(20), Ok(()));
        assert_violation(slow_and_idle_for(40), "never read offset 1");
        assert_violation(ends(reads(started(), 0).append(1, 1, 0, 7, AppendOrigin::Leader)), "never read offset 1");
        let left = || MemberEvent {
            member: member(1),
            action: MemberAction::Revoked { partitions: vec![orders_name()], lost: false },
        };
        let late = || reads(started(), 0).member(left()).append(1, 1, 0, 7, AppendOrigin::Leader);
        assert_eq!(ends(late()), Ok(()), "the record arrived after the members had left");
        assert_violation(ends(late().acknowledged(1, 1)), "never read offset 1");
        let stopped = || MemberEvent { member: member(1), action: MemberAction::StoppedPolling };
        let closing = || reads(started(), 0).member(stopped()).append(1, 1, 0, 7, AppendOrigin::Leader);
        assert_eq!(ends(closing()), Ok(()));
        assert_violation(ends(closing().acknowledged(1, 1)), "never read offset 1");
        assert_violation(
            ends(reads(started(), 0).append(1, 1, 0, 7, AppendOrigin::Leader).member(stopped())),
            "never read offset 1",
        );
        let assigned = MemberAction::Assigned { id: "a".into(), generation: 2, partitions: vec![orders_name()] };
        assert_violation(
            ends(late().member(MemberEvent { member: member(1), action: assigned })),
            "never read offset 1",
        );
    }

    #[test]
    fn group_may_stop_only_at_transaction_that_has_lost_its_marker() {
        let open = || started().data(producer(1, 0));
        let ended = open().marker(producer(1, 0), TransactionResult::Abort);
        let lost = ended.truncate(1, 2, 1).elect_uncleanly(1, 1, 1).ledger;
        assert!(is_hanging_at(&lost, orders(), Offset(0)));
        assert!(!is_hanging_at(&lost, orders(), Offset(1)) && !is_hanging_at(&open().ledger, orders(), Offset(0)));
    }

    #[test]
    fn group_may_stop_inside_transaction_only_if_it_had_ended() {
        let open = || started().data(producer(2, 0)).data(producer(1, 0)).data(producer(1, 0));
        let hangs_without_last_batch = |fixture: Fixture| {
            let ledger = fixture.truncate(1, 4, 3).elect_uncleanly(1, 1, 3).ledger;
            [0, 1, 2].map(|offset| is_hanging_at(&ledger, orders(), Offset(offset)))
        };
        let ended = open().marker(producer(1, 0), TransactionResult::Commit);
        assert_eq!(hangs_without_last_batch(ended), [false, true, true]);
        assert_eq!(hangs_without_last_batch(open().data(producer(1, 0))), [false, true, false]);
    }

    #[test]
    fn group_may_stop_above_lost_record_of_hanging_transaction() {
        let open = started().data(producer(1, 0)).data(producer(1, 0)).data(producer(1, 0));
        let ledger = open.truncate(1, 3, 2).elect_uncleanly(1, 1, 2).ledger;
        assert!(!is_hanging_at(&ledger, orders(), Offset(2)));
        assert!(is_hanging_at(&ledger, orders(), Offset(3)), "the group counts as having read the lost offset 2");
    }

    #[test]
    fn check_allows_at_most_once_group_to_skip_records() {
        let first = MemberEvent { member: member(1), action: MemberAction::CommitsFirst };
        assert_eq!(started().member(first).groups(0, 1, vec![commit(2, "")]).verdict, Ok(()));
        assert_violation(started().groups(0, 1, vec![commit(2, "")]).verdict, "without reading offset 0");
    }

    #[test]
    fn check_fails_when_added_partition_is_never_read() {
        let ends = |is_added: bool| {
            let partition = PartitionIndex(1);
            let added = partition_of(TopicPartition { partition, ..orders() }, &[1, 2, 3]);
            let fixture = if is_added { started().record(added) } else { started() };
            let to = NamedPartition { partition, ..named_partition() };
            let tag = RecordTag { writer: RecordTag::DRAIN_WRITER, operation: 0 };
            let last = ClientEvent::SendAcknowledged { to, tag, offset: Some(Offset(2)), safe: true };
            fixture.client(last).end(&RunEnd { unsettled: None, drained: true })
        };
        assert_violation(ends(true), "never read offset 0 of orders-1");
        assert_eq!(ends(false), Ok(()), "the partition does not exist");
    }
}
