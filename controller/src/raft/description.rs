//! The leader's view of the voters and observers, for DescribeQuorum.

use super::{Raft, members::Member};
use collections::SortedMap;
use protocol::ids::BrokerId;
use std::time::Duration;

/// The leader's view of the quorum. Offsets are Raft log indexes; each entry is a batch of records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumState {
    /// The leader's term.
    pub term: u64,
    /// The index after the last committed entry.
    pub committed_end: i64,
    /// The replication state of each voter and observer, including the leader.
    pub members: SortedMap<BrokerId, MemberState>,
}

/// The leader's view of one voter or observer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberState {
    /// Its directory, address and role.
    pub member: Member,
    /// The index after the last entry that it is known to have.
    pub log_end: i64,
    /// The time since it last responded, or `None` if it never has.
    pub since_contact: Option<Duration>,
}

impl Raft {
    /// Returns the quorum's replication state, or `None` if this controller is not the leader.
    pub fn describe(&self) -> Option<QuorumState> {
        let end = |index: Option<u64>| index.map_or(0, |index| i64::try_from(index).unwrap_or(i64::MAX - 1) + 1);
        let leadership = Some(self.leadership().current()).filter(|leadership| leadership.is_leader)?;
        let metrics = self.raft.metrics().borrow().clone();
        let replication = metrics.replication.unwrap_or_default();
        let heartbeat = metrics.heartbeat.unwrap_or_default();
        let state = |id: BrokerId, member| {
            if id == self.quorum.node_id {
                return MemberState {
                    member,
                    log_end: end(metrics.last_log_index),
                    since_contact: Some(Duration::ZERO),
                };
            }
            let matched = replication.get(&id).and_then(|matched| matched.as_ref().map(|log_id| log_id.index));
            let since_contact = heartbeat.get(&id).copied().flatten().map(|contact| contact.into_inner().elapsed());
            MemberState { member, log_end: end(matched), since_contact }
        };
        Some(QuorumState {
            term: leadership.term,
            committed_end: end(metrics.local_committed.as_ref().map(|log_id| log_id.index)),
            members: self.members().nodes.into_iter().map(|(id, member)| (id, state(id, member))).collect(),
        })
    }
}
