//! Pure. At-most-once delivery: if members commit records first and process them only after the commit succeeds, their
//! group never processes a record twice while its committed offsets are retained (the counterpart of
//! `groups_skip_nothing`).

use crate::{
    event::{
        ClientEvent, MemberAction, MemberEvent, NamedPartition,
        observed::{AnyEvent, EventKinds, ObservedEvent},
    },
    invariants::Invariant,
    ledger::Ledger,
};
use broker::event::ReplicaEvent;
use groups::record::Record;
use protocol::ids::Offset;
use std::collections::{BTreeMap, BTreeSet};

/// Detects records that an at-most-once group processes twice.
#[derive(Default)]
pub struct ProcessedOnce {
    /// The group of each at-most-once member, by reader id.
    groups: BTreeMap<u32, String>,
    processed: BTreeMap<String, BTreeMap<NamedPartition, BTreeSet<Offset>>>,
}

impl Invariant for ProcessedOnce {
    fn name(&self) -> &'static str {
        "processed_once"
    }

    fn description(&self) -> &'static str {
        "71: a group that commits before it processes never processes a record twice"
    }

    fn check_kinds(&self) -> EventKinds {
        EventKinds::REPLICA | EventKinds::CLIENT | EventKinds::MEMBER
    }

    fn check(&mut self, ledger: &mut Ledger, observed: &ObservedEvent<'_>) -> Result<(), String> {
        match observed.event {
            AnyEvent::Member(MemberEvent { member, action: MemberAction::CommitsFirst }) => {
                self.groups.insert(member.reader, member.group.clone());
            }
            AnyEvent::Client(ClientEvent::Polled { from, offset, reader, .. }) => {
                let Some(group) = self.groups.get(reader) else { return Ok(()) };
                let processed = self.processed.entry(group.clone()).or_default();
                if !processed.entry(from.clone()).or_default().insert(*offset) {
                    return Err(format!("{group} processes offset {offset} of {from} twice"));
                }
            }
            AnyEvent::Replica(ReplicaEvent::GroupsWritten { partition, leader_epoch, records, .. })
                if ledger.groups.is_latest(*partition, *leader_epoch) =>
            {
                for record in records.iter() {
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
    use crate::invariants::fixture::{Fixture, commit, member, named_partition, tag};

    fn fixture(readers: &[u32]) -> Fixture<ProcessedOnce> {
        let first = |fixture: Fixture<_>, number: &u32| {
            fixture.member(MemberEvent { member: member(*number), action: MemberAction::CommitsFirst })
        };
        readers.iter().fold(Fixture::new(ProcessedOnce::default()).cluster(), first)
    }

    fn processes(fixture: Fixture<ProcessedOnce>, number: u32, offset: i64) -> Fixture<ProcessedOnce> {
        let (offset, tag, reader) = (Offset(offset), tag(offset as u64), member(number).reader);
        fixture.client(ClientEvent::Polled { from: named_partition(), offset, tag, reader })
    }

    #[test]
    fn check_fails_when_record_is_processed_twice() {
        assert!(processes(processes(fixture(&[1, 2]), 1, 4), 2, 5).verdict.is_ok());
        assert!(processes(processes(fixture(&[1, 2]), 1, 4), 2, 4).verdict.is_err());
        assert!(processes(processes(fixture(&[1]), 1, 4), 1, 4).verdict.is_err());
        // At-least-once members may reprocess records.
        assert!(processes(processes(fixture(&[]), 1, 4), 2, 4).verdict.is_ok());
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
        assert!(reprocess(2).is_ok());
        assert!(reprocess(1).is_err(), "the tombstone is from a stale coordinator");
    }
}
