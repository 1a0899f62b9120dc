//! Pure. The classic members that a consumer group has removed, and has admitted again before they noticed.
//!
//! A consumer group cannot tell such a member's id from one that it has just issued, so it admits a new member
//! (`GroupMetadataManager.classicGroupJoinToConsumerGroup`). The client never learns that it has lost its partitions. It
//! revokes those that its next assignment lacks, and keeps its positions in the others.

use crate::{
    event::{GroupMember, MemberAction, MemberEvent, PartitionName},
    invariants::AnyEvent,
};
use broker_events::ReplicaEvent;
use collections::{SortedMap, SortedSet};
use groups::{ids::MemberEpoch, record::Record};

/// Finds the readmitted members in the events of a run.
#[derive(Default)]
pub(super) struct Readmissions {
    /// The client that has had an assignment under each group id and member id.
    clients: SortedMap<(String, String), GroupMember>,
    /// The partitions that each client believes that it owns.
    owned: SortedMap<GroupMember, SortedSet<PartitionName>>,
}

impl Readmissions {
    /// Returns the member that the event admits again, if it does, and the partitions that it has not given up.
    pub(super) fn observe(&mut self, event: &AnyEvent<'_>) -> Option<(&GroupMember, &SortedSet<PartitionName>)> {
        match event {
            AnyEvent::Member(MemberEvent { member, action: MemberAction::Assigned { id, partitions, .. } }) => {
                self.clients.insert((member.group.clone(), id.clone()), member.clone());
                self.owned.entry(member.clone()).or_default().extend(partitions.iter().cloned());
                None
            }
            AnyEvent::Member(MemberEvent { member, action: MemberAction::Revoked { partitions, .. } }) => {
                self.owned.get_mut(member)?.retain(|tp| !partitions.contains(tp));
                None
            }
            AnyEvent::Replica(ReplicaEvent::GroupsWritten { records, .. }) => {
                let member = self.clients.get(&admitted_classic_member(records)?)?;
                runtime::mark!("a consumer group admits a classic member again");
                Some((member, self.owned.get(member)?))
            }
            _ => None,
        }
    }
}

/// Returns the group id and the member id of the classic member to which a JoinGroup's batch gives its first epoch.
fn admitted_classic_member(records: &[Record]) -> Option<(String, String)> {
    let Record::CurrentAssignment { group, member, value: Some(current) } = records.last()? else { return None };
    let stores_classic_member = |record: &Record| match record {
        Record::Member { member: id, value: Some(value), .. } => id == member && value.classic.is_some(),
        _ => false,
    };
    let is_admitted = current.previous_member_epoch == MemberEpoch::JOIN && records.iter().any(stores_classic_member);
    is_admitted.then(|| (group.to_string(), member.to_string()))
}
