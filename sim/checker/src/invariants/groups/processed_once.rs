//! Pure. At-most-once delivery: if members commit records first and process them only after the commit succeeds, their
//! group never processes a record twice while its committed offsets are retained (the counterpart of
//! `groups_skip_nothing`).
//!
//! Commits have no sequence numbers. As in Kafka, one that arrives on a closed connection after the member's next
//! commit moves the offset back, and the records in between may be processed again.
//!
//! A record may also be processed again if the faults destroyed it or a later one, which makes members reset their
//! positions. And a classic member that a consumer group admits again may continue behind what others have processed.

use super::readmissions::Readmissions;
use crate::{
    event::{ClientEvent, MemberAction, MemberEvent, NamedPartition},
    invariants::{AnyEvent, Check, EventKind, Invariant, Ledger, ObservedEvent, Tier, Verdict},
    ledger::{Entity, Exemption, Guarantee},
};
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use groups::record::{CommittedOffset, Record};
use protocol::ids::{Offset, PartitionIndex};
use std::ops::Range;

/// A group, a topic and a partition.
type OffsetKey = (String, String, PartitionIndex);

/// Detects records that an at-most-once group processes twice.
pub const INVARIANT: Invariant = Invariant {
    name: "processed_once",
    description: "a group that commits before it processes never processes a record twice",
    tier: Tier::Guarantee,
    needs: &[Guarantee::GroupState, Guarantee::LaterRecords],
    exceptions: &[Exemption::LateCommit, Exemption::ReadmittedMember],
    ..Invariant::stateful::<ProcessedOnce>(&[EventKind::Replica, EventKind::Client, EventKind::Member])
};

#[derive(Default)]
struct ProcessedOnce {
    /// The group of each at-most-once member, by reader id.
    groups: SortedMap<u32, String>,
    processed: SortedMap<String, SortedMap<NamedPartition, SortedSet<Offset>>>,
    /// The reader id, the attempt and the offset of the latest commit.
    latest: SortedMap<OffsetKey, (u32, u64, Offset)>,
    /// The offsets over which late commits have moved a group back.
    rewound: Vec<(OffsetKey, Range<Offset>)>,
    readmissions: Readmissions,
    /// For a partition that a member still had when it was admitted again, the last offset processed until then.
    repeatable: SortedMap<(String, NamedPartition), Offset>,
}

impl ProcessedOnce {
    /// A member that commits first waits for each result, so only the network can reorder its attempts.
    fn written(&mut self, key: OffsetKey, value: &CommittedOffset) {
        let Some((reader, attempt)) = value.metadata.split_once('.') else { return };
        let (Ok(reader), Ok(attempt)) = (reader.parse(), attempt.parse()) else { return };
        match self.latest.get(&key) {
            Some(&(last_reader, last_attempt, end)) if last_reader == reader && attempt < last_attempt => {
                runtime::mark!("a late commit moves the offset of an at-most-once group back");
                self.rewound.push((key, value.offset..end));
            }
            _ => {
                self.latest.insert(key, (reader, attempt, value.offset));
            }
        }
    }
}

impl Check for ProcessedOnce {
    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Verdict {
        if let Some((member, kept)) = self.readmissions.observe(&observed.event) {
            for (partition, offsets) in self.processed.get(&member.group).into_iter().flatten() {
                if let Some(last) = offsets.last().filter(|_| kept.contains(&partition.name())) {
                    self.repeatable.insert((member.group.clone(), partition.clone()), *last);
                }
            }
        }
        match observed.event {
            AnyEvent::Member(MemberEvent { member, action: MemberAction::CommitsFirst }) => {
                self.groups.insert(member.reader, member.group.clone());
            }
            AnyEvent::Client(ClientEvent::Polled { from, offset, reader, .. }) => {
                let Some(group) = self.groups.get(reader) else { return Ok(()) };
                let processed = self.processed.entry(group.clone()).or_default();
                let is_rewound = |((of, topic, partition), range): &(OffsetKey, Range<Offset>)| {
                    (of, &**topic, *partition) == (group, &*from.topic, from.partition) && range.contains(offset)
                };
                // The failure is about one read, so the loss of the whole group has to be asked for.
                let is_excused = || {
                    INVARIANT.is_excused(ledger, &Entity::group(group))
                        || self.rewound.iter().any(is_rewound) && INVARIANT.grants(ledger, Exemption::LateCommit)
                        || self.repeatable.get(&(group.clone(), from.clone())).is_some_and(|last| offset <= last)
                            && INVARIANT.grants(ledger, Exemption::ReadmittedMember)
                };
                if !processed.entry(from.clone()).or_default().insert(*offset) && !is_excused() {
                    return fail!(
                        Read(group.clone(), from.by_id(), *offset),
                        "{group} processes offset {offset} of {from} twice"
                    );
                }
            }
            AnyEvent::Replica(ReplicaEvent::GroupsWritten { partition, leader_epoch, records, .. })
                if ledger.groups.is_latest(*partition, *leader_epoch) =>
            {
                for record in records.iter() {
                    if let Record::Offset { group, topic, partition, value: Some(value) } = record {
                        self.written((group.to_string(), topic.to_string(), *partition), value);
                    }
                    if let Record::Offset { group, topic, partition, value: None } = record
                        && let Some(processed) = self.processed.get_mut(&**group)
                    {
                        processed.retain(|at, _| (&*at.topic, at.partition) != (&**topic, *partition));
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
    use crate::invariants::fixture::{
        Fixture, assert_violation, classic_admission, commit, member, named_partition, orders_name, tag,
    };

    fn fixture(readers: &[u32]) -> Fixture {
        let first = |fixture: Fixture, number: &u32| {
            fixture.member(MemberEvent { member: member(*number), action: MemberAction::CommitsFirst })
        };
        readers.iter().fold(Fixture::new(INVARIANT).cluster(), first)
    }

    fn processes(fixture: Fixture, number: u32, offset: i64) -> Fixture {
        let tag = tag(offset as u64);
        let offset = Offset(offset);
        let reader = member(number).reader;
        fixture.client(ClientEvent::Polled { from: named_partition(), offset, tag, reader })
    }

    #[test]
    fn check_fails_when_record_is_processed_twice() {
        assert_eq!(processes(processes(fixture(&[1, 2]), 1, 4), 2, 5).verdict, Ok(()));
        assert_violation(
            processes(processes(fixture(&[1, 2]), 1, 4), 2, 4).verdict,
            "processes offset 4 of orders-0 twice",
        );
        assert_violation(
            processes(processes(fixture(&[1]), 1, 4), 1, 4).verdict,
            "processes offset 4 of orders-0 twice",
        );
        // At-least-once members may reprocess records.
        assert_eq!(processes(processes(fixture(&[]), 1, 4), 2, 4).verdict, Ok(()));
    }

    #[test]
    fn check_allows_reprocessing_only_of_offsets_that_late_commit_has_rewound() {
        let reprocess = |offset, attempt| {
            let fixture = processes(fixture(&[1, 2]), 1, offset).groups(0, 0, vec![commit(9, "7.2")]);
            processes(fixture.groups(1, 0, vec![commit(5, attempt)]), 2, offset).verdict
        };
        assert_eq!(reprocess(5, "7.1"), Ok(()));
        assert_violation(reprocess(4, "7.1"), "processes offset 4 of orders-0 twice");
        assert_violation(reprocess(5, "7.3"), "processes offset 5 of orders-0 twice");
    }

    #[test]
    fn check_allows_readmitted_member_to_repeat_only_earlier_records_of_its_partitions() {
        let readmitted = |partitions| {
            let action = MemberAction::Assigned { id: "a".into(), generation: 3, partitions };
            let fixture = fixture(&[1, 2]).member(MemberEvent { member: member(1), action });
            processes(fixture, 2, 4).groups(0, 0, classic_admission("a", 5))
        };
        assert_eq!(processes(readmitted(vec![orders_name()]), 1, 4).verdict, Ok(()));
        assert_violation(processes(readmitted(Vec::new()), 1, 4).verdict, "processes offset 4 of orders-0 twice");
        let later = processes(processes(readmitted(vec![orders_name()]), 2, 5), 1, 5);
        assert_violation(later.verdict, "processes offset 5 of orders-0 twice");
    }

    #[test]
    fn check_allows_reprocessing_after_offset_is_removed() {
        let Record::Offset { group, topic, partition, .. } = commit(5, "") else {
            unreachable!("not an Offset record")
        };
        let tombstone = Record::Offset { group, topic, partition, value: None };
        let reprocess = |tombstone_epoch| {
            let fixture = processes(fixture(&[1, 2]), 1, 4).groups(0, 2, vec![commit(5, "")]);
            processes(fixture.groups(1, tombstone_epoch, vec![tombstone.clone()]), 2, 4).verdict
        };
        assert_eq!(reprocess(2), Ok(()));
        // The tombstone is from a stale coordinator.
        assert_violation(reprocess(1), "processes offset 4 of orders-0 twice");
    }
}
