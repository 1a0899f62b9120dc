//! The leader's side of a dynamic quorum (KIP-853): adds and removes voters, admits and expires observers, and converts
//! a static quorum. The rules are in [`super::members`].
//!
//! One change runs at a time, and only after the previous one is committed. Before the leader stores an address, it
//! connects to it and checks who responds.

use super::{
    Raft,
    admission::VoterStatus,
    members::{Member, MemberEndpoint, Members, ReplicaKey, VoterChangeError},
};
use collections::{SortedMap, SortedSet};
use openraft::{
    ChangeMembers, EntryPayload,
    errors::{ClientWriteError, RaftError},
    raft::Precondition,
};
use protocol::ids::BrokerId;
use runtime::{
    mutant,
    time::{self, Instant},
};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The interval at which a change checks what it waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The time for a change that no client has asked for.
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// The body of a `Join` message: a controller asks the leader to replicate to it at an address.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JoinRequest {
    /// The sender.
    pub key: ReplicaKey,
    /// The `host:port` of its listener.
    pub address: String,
    /// Whether it also asks to become a voter, in place of the one that has its node id.
    pub wants_vote: bool,
}

type ChangeResult<T = ()> = Result<T, VoterChangeError>;

async fn within(deadline: Instant, change: impl Future<Output = ChangeResult>) -> ChangeResult {
    time::timeout_at(deadline, Box::pin(change)).await.unwrap_or(Err(VoterChangeError::Unknown))
}

impl Raft {
    /// Makes a controller a voter, once it has caught up as an observer (`AddVoterHandler`). An observer keeps the
    /// address at which the leader already reaches it.
    ///
    /// # Errors
    /// [`VoterChangeError`].
    pub async fn add_voter(&self, key: ReplicaKey, address: &str, deadline: Instant) -> ChangeResult {
        let observe = async {
            let members = self.settled_members().await?;
            if let Some(old) = members.predecessor_of(key) {
                self.check_stopped(&members, old).await?;
            }
            members.check_new_voter(key)?;
            if members.get(key).is_none() { self.observe(key, address).await } else { Ok(()) }
        };
        within(deadline, observe).await?;
        let caught_up = time::timeout_at(deadline, self.wait_until_caught_up(key)).await;
        caught_up.unwrap_or(Err(VoterChangeError::Lagging(key)))?;
        within(deadline, self.change_voters(|members, ready| members.with_voter(key, ready))).await?;
        tracing::info!(voter = %key, "voter added to the quorum");
        Ok(())
    }

    /// Makes a voter an observer (`RemoveVoterHandler`). A leader that removes itself then hands over its leadership.
    ///
    /// # Errors
    /// [`VoterChangeError`].
    pub async fn remove_voter(&self, key: ReplicaKey, deadline: Instant) -> ChangeResult {
        within(deadline, self.change_voters(|members, ready| members.without_voter(key, ready))).await?;
        tracing::info!(voter = %key, "voter removed from the quorum");
        Ok(())
    }

    /// Handles a `Join` message.
    pub(super) async fn on_join(&self, JoinRequest { key, address, wants_vote }: JoinRequest) -> ChangeResult {
        let deadline = time::now() + CHANGE_TIMEOUT;
        let observe = async {
            let members = self.settled_members().await?;
            if let Some(old) = members.predecessor_of(key).filter(|old| wants_vote && members.has_voter(*old)) {
                // The old voter must not be given up for a controller that the leader cannot use.
                self.check_new_member(key, &address).await?;
                self.check_stopped(&members, old).await?;
                runtime::reachable!("controller: a controller with a new disk replaces its old voter");
                self.remove_voter(old, deadline).await?;
            }
            self.observe(key, &address).await
        };
        within(deadline, observe).await?;
        if wants_vote && !self.members().has_voter(key) {
            self.add_voter(key, &address, deadline).await
        } else {
            Ok(())
        }
    }

    /// Makes a controller a member at this address, if it is not one yet.
    async fn observe(&self, key: ReplicaKey, address: &str) -> ChangeResult {
        let _change = self.change.lock().await;
        let mut members = self.settled_members().await?;
        if let Some(old) = members.predecessor_of(key) {
            self.check_stopped(&members, old).await?;
            members.check_new_voter(key)?;
            // In an entry of its own, so that openraft forgets how much of the log the old observer had.
            self.append(&members, &members.without_observer(key.id)?).await?;
            members = self.settled_members().await?;
        }
        let next = members.with_address(key, address)?;
        if next != members {
            self.check_new_member(key, address).await?;
            // Two processes with one identity could cast two votes for one voter.
            if let Some(old) = members.get(key)
                && self.peers.probe(key, &old.address).await.is_ok_and(|it| it.view.address != address)
            {
                return Err(VoterChangeError::StillRunning(key));
            }
            self.append(&members, &next).await?;
            tracing::info!(controller = %key, address, "leader replicates to a controller at a new address");
        }
        Ok(())
    }

    /// Checks that the controller responds at the address, and can apply the log (`AddVoterHandler`, steps 5 and 6).
    async fn check_new_member(&self, key: ReplicaKey, address: &str) -> ChangeResult {
        let unreachable = |cause| VoterChangeError::Unreachable { id: key.id, address: address.to_owned(), cause };
        let status = self.peers.probe(key, address).await.map_err(unreachable)?;
        let level = self.applied().image().features.metadata_version();
        if status.metadata_versions.contains(level) {
            Ok(())
        } else {
            Err(VoterChangeError::Unsupported { id: key.id, level })
        }
    }

    async fn check_stopped(&self, members: &Members, old: ReplicaKey) -> ChangeResult {
        match self.peers.probe(old, &members.nodes[&old.id].address).await {
            Ok(_) => Err(VoterChangeError::StillRunning(old)),
            Err(_) => Ok(()),
        }
    }

    /// Waits until an observer has the log as it is now, and may vote (`AddVoterHandler`, step 7).
    async fn wait_until_caught_up(&self, key: ReplicaKey) -> ChangeResult {
        let end = self.describe().ok_or(VoterChangeError::NotLeader)?.committed_end;
        loop {
            let quorum = self.describe().ok_or(VoterChangeError::NotLeader)?;
            let observer = quorum.members.get(&key.id).ok_or(VoterChangeError::Lagging(key))?;
            if observer.log_end >= end {
                let address = observer.member.address.clone();
                match self.peers.probe(key, &address).await {
                    Ok(status) if status.is_voting => return Ok(()),
                    Ok(_) => {}
                    Err(cause) => return Err(VoterChangeError::Unreachable { id: key.id, address, cause }),
                }
            }
            time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Commits the members that `rule` derives from the current ones and from those that are ready to vote.
    #[mutant("voter-change-overlooks-leader", self.quorum.node_id => BrokerId::NONE)]
    async fn change_voters(
        &self,
        rule: impl FnOnce(&Members, &SortedSet<BrokerId>) -> ChangeResult<Members>,
    ) -> ChangeResult {
        let _change = self.change.lock().await;
        let members = self.settled_members().await?;
        let is_ready = |status: &&VoterStatus| status.is_voting && !self.voter.has_mismatch(status.node_id);
        let statuses = self.peers.statuses(&members).await;
        let ready = statuses.values().filter(is_ready).map(|status| status.node_id).chain([self.quorum.node_id]);
        self.append(&members, &rule(&members, &ready.collect())?).await
    }

    /// Returns the members of a dynamic quorum, once this leader has committed them and an entry of its own term
    /// (`AddVoterHandler`, steps 1 to 3).
    async fn settled_members(&self) -> ChangeResult<Members> {
        loop {
            if !self.leadership().current().is_leader {
                return Err(VoterChangeError::NotLeader);
            }
            let members = self.members();
            let committed = self.voter.committed_members();
            if members.is_dynamic() && members == committed {
                return Ok(members);
            }
            if !members.is_dynamic() && !self.applied().image().features.has_dynamic_quorum() {
                return Err(VoterChangeError::Static);
            }
            time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Commits `next`, unless the members are no longer `current`.
    async fn append(&self, current: &Members, next: &Members) -> ChangeResult {
        let last_membership_log_id =
            current.log_id.or_else(|| *self.raft.server_metrics().borrow().membership_config.log_id());
        let unchanged = [Precondition::LastMembershipLogId { last_membership_log_id }];
        let membership = next.to_membership();
        // openraft has a separate call that changes what it stores about existing nodes.
        let result = if current.nodes.keys().eq(next.nodes.keys()) && current.voters() == next.voters() {
            let nodes = membership.nodes().map(|(id, node)| (*id, node.clone())).collect();
            self.raft.change_membership_if(ChangeMembers::SetNodes(nodes), true, unchanged).await
        } else {
            self.raft.append_membership(membership, EntryPayload::Blank, unchanged).await
        };
        match result {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(ClientWriteError::PreconditionFailed(_))) => Err(VoterChangeError::NotLeader),
            Err(error) => {
                tracing::info!(%error, "change of the quorum's members failed");
                Err(VoterChangeError::Unknown)
            }
        }
    }

    /// Drops an observer at an operator's request.
    ///
    /// # Errors
    /// [`VoterChangeError`].
    pub async fn unregister(&self, id: BrokerId) -> ChangeResult {
        match self.members().nodes.get(&id).map(|member| member.is_voter) {
            _ if !self.leadership().current().is_leader => return Err(VoterChangeError::NotLeader),
            Some(true) if id == self.quorum.node_id => return Err(VoterChangeError::Active),
            // A leader that was just removed is handing over, and its successor takes the request.
            _ if id == self.quorum.node_id => return Err(VoterChangeError::NotLeader),
            None => return Err(VoterChangeError::NotRegistered(id)),
            Some(true) => return Err(VoterChangeError::StillVoter(id)),
            Some(false) => {}
        }
        self.expire_observer(id).await
    }

    /// Stops replicating to an observer.
    pub(super) async fn expire_observer(&self, id: BrokerId) -> ChangeResult {
        let expire = async {
            let _change = self.change.lock().await;
            let members = self.settled_members().await?;
            self.append(&members, &members.without_observer(id)?).await
        };
        within(time::now() + CHANGE_TIMEOUT, expire).await
    }

    /// Writes the voters of a static quorum into the log, with their directory ids, as Kafka's leader does when
    /// `kraft.version` is upgraded. Does nothing unless all of them respond, have caught up, and support a dynamic quorum.
    pub(super) async fn convert_to_dynamic(&self) -> ChangeResult {
        let _change = self.change.lock().await;
        let members = self.members();
        if members.is_dynamic() {
            return Ok(());
        }
        let mut statuses = self.peers.statuses(&members).await;
        statuses.insert(self.quorum.node_id, self.voter.status());
        let endpoint = |(id, member): (&BrokerId, &Member)| {
            let is_ready = |status: &&VoterStatus| status.is_voting && !self.voter.has_mismatch(*id);
            let status = statuses.get(id).filter(is_ready).filter(|status| status.supports_dynamic_quorum())?;
            Some((*id, MemberEndpoint { directory_id: status.key().directory_id, address: member.address.clone() }))
        };
        let Some(voters) = members.nodes.iter().map(endpoint).collect::<Option<SortedMap<_, _>>>() else {
            return Ok(());
        };
        within(time::now() + CHANGE_TIMEOUT, self.append(&members, &Members::initial(&voters))).await?;
        runtime::reachable!("controller: a static quorum becomes dynamic");
        tracing::info!("the quorum is now dynamic: replace controller.quorum.voters with the bootstrap servers");
        Ok(())
    }
}
