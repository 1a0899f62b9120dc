//! Whether this controller is part of a working quorum. Raft's own state does not say: with pre-votes, a follower keeps
//! its last leader until another one is elected.

use super::{Raft, types::RaftTypes};
use openraft::{
    errors::RaftError,
    raft::{AppendEntriesRequest, StreamAppendResult},
};
use runtime::{
    sync::{Lock, LockRank},
    time::{self, Instant},
};
use std::time::Duration;

/// When this controller last accepted a leader's message. `None` until its log first has all committed entries.
pub(super) struct LeaderContact(Lock<Option<Instant>>);

impl Default for LeaderContact {
    fn default() -> Self {
        Self(Lock::new(LockRank::LeaderContact, None))
    }
}

impl Raft {
    /// Passes a leader's entries or heartbeat to Raft, and notes the contact.
    pub(super) async fn append_entries(
        &self,
        request: AppendEntriesRequest<RaftTypes>,
    ) -> Result<StreamAppendResult<RaftTypes>, RaftError<RaftTypes>> {
        let committed = request.leader_commit;
        let response = self.raft.append_entries(request).await?;
        if response.is_ok() {
            let is_caught_up = committed.is_some() && self.log.progress().last >= committed;
            let mut contact = self.contact.0.lock();
            if is_caught_up || contact.is_some() {
                *contact = Some(time::now());
            }
        }
        Ok(response.map_err(Into::into))
    }

    /// Returns whether this controller leads, or has recently heard from a leader. A follower must also have caught up
    /// since it started, and reach a majority.
    pub async fn has_quorum(&self) -> bool {
        if self.leadership().current().is_leader {
            return true;
        }
        // A leader keeps sending heartbeats to a minority, so its follower must count the voters unless two suffice.
        let mut voters = self.members();
        voters.nodes.retain(|_, member| member.is_voter);
        let (majority, own) = (voters.voters().majority(), usize::from(voters.has_voter(self.quorum.key())));
        self.has_leader_contact(self.options.contact_timeout())
            && (majority <= 1 + own || self.peers.statuses(&voters).await.len() + own >= majority)
    }

    /// Returns whether this follower has caught up since it started, and has heard from a leader within `age`.
    pub(super) fn has_leader_contact(&self, age: Duration) -> bool {
        self.contact.0.lock().is_some_and(|contact| contact.elapsed() <= age)
    }
}
