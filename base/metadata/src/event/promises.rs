//! Pure. What a controller promises to other controllers, and what its Raft log has stored. The simulator compares the two.

use super::RaftEntryId;
use instrumentation::{Digest, Event};
use protocol::ids::BrokerId;

/// A term, and the controller that a node has voted for or follows in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftVote {
    /// The Raft term.
    pub term: u64,
    /// The candidate or the leader.
    pub candidate: BrokerId,
}

/// A message that a controller is about to send, and on which the receiver relies: a request for votes, a granted vote, or
/// the acknowledgement of entries or of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftPromise {
    /// The vote that the sender has cast.
    pub vote: RaftVote,
    /// The last entry that it acknowledges, if any.
    pub entry: Option<RaftEntryId>,
}

impl Event for RaftPromise {
    fn kind(&self) -> &'static str {
        "raft-promise"
    }

    fn digest(&self, _into: &mut Digest) {}
}

/// What a replay of a Raft log's frames yields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredRaftLog {
    /// The latest vote.
    pub vote: Option<RaftVote>,
    /// The last entry, even if it has been purged.
    pub last: Option<RaftEntryId>,
    /// The last purged entry.
    pub purged: Option<RaftEntryId>,
}
