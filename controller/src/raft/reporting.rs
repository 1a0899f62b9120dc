//! Pure. Converts Raft's entries, votes and files to the form that they have in the simulator's events.

use super::log_store::{contents::LogFrame, frames};
use super::types::{self, LogEntry, LogId, Membership, SnapshotMeta, StoredMembership, Vote};
use metadata::event::{QuorumMembers, RaftEntryId, RaftPromise, RaftVote, StoredRaftLog};
use openraft::vote::RaftLeaderId;

pub(super) fn entry_id(id: LogId) -> RaftEntryId {
    RaftEntryId { term: id.committed_leader_id().term, index: id.index }
}

/// Returns the members that an entry lists. Those of a static quorum have no directories, and are not reported.
pub(super) fn listed_members(entry: &LogEntry) -> Option<QuorumMembers> {
    members_of(types::membership_in(entry)?)
}

/// Like [`listed_members`], for the members that a state machine has applied. Also returns the entry that lists them.
pub(super) fn applied_members(applied: &StoredMembership) -> Option<(RaftEntryId, QuorumMembers)> {
    Some((entry_id((*applied.log_id())?), members_of(applied.membership())?))
}

fn members_of(membership: &Membership) -> Option<QuorumMembers> {
    let mut members = QuorumMembers::default();
    for (id, node) in membership.nodes() {
        let directory_id = node.endpoint.as_ref()?.directory_id;
        if membership.voter_ids().any(|voter| voter == *id) {
            members.voters.insert(*id, directory_id);
        } else {
            members.observers.insert(*id, directory_id);
        }
    }
    Some(members)
}

fn raft_vote(vote: Vote) -> RaftVote {
    RaftVote { term: vote.leader_id.term, candidate: *vote.leader_id.node_id() }
}

pub(super) fn promise(vote: Vote, entry: Option<LogId>) -> RaftPromise {
    RaftPromise { vote: raft_vote(vote), entry: entry.map(entry_id) }
}

/// Applies the first frame in `bytes`, which are part of a segment, to `log`. Returns the frame's size in bytes, or `None`
/// if it is incomplete or invalid.
pub fn replay_raft_frame(bytes: &[u8], log: &mut StoredRaftLog) -> Option<usize> {
    let (payload, size) = frames::first(bytes)?;
    match postcard::from_bytes(payload).ok()? {
        LogFrame::Opened { standing, .. } => {
            log.vote = standing.vote.map(raft_vote);
            log.last = standing.last.map(entry_id);
            log.purged = standing.purged.map(entry_id);
        }
        LogFrame::Vote(vote) => log.vote = Some(raft_vote(vote)),
        LogFrame::Entry(entry) => log.last = Some(entry_id(entry.log_id)),
        LogFrame::Truncated(after) => log.last = after.map(entry_id),
        LogFrame::Purged(up_to) => {
            log.purged = log.purged.max(Some(entry_id(up_to)));
            log.last = log.last.max(log.purged);
        }
        LogFrame::Committed(_) => {}
    }
    Some(size)
}

/// Returns the last entry that a snapshot file covers, or `None` if its first frame is invalid.
pub fn raft_snapshot_end(file: &[u8]) -> Option<RaftEntryId> {
    let (payload, _) = frames::first(file)?;
    let meta: SnapshotMeta = postcard::from_bytes(payload).ok()?;
    meta.last_log_id.map(entry_id)
}
