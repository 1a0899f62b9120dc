//! Pure. The members of the controller quorum, and the rules by which they change (KIP-853).
//!
//! A *static* quorum has the voters of `controller.quorum.voters`. A *dynamic* quorum keeps its members in the Raft log,
//! and identifies each by its node id and the id of its metadata directory: a controller that returns with an empty
//! disk is another member. A member that does not vote is an observer, which openraft calls a learner.
//!
//! Each change adds or removes at most one voter, so any majority of the old voters shares a member with any majority
//! of the new ones (Ongaro, "Consensus: Bridging Theory and Practice", section 4.1).

use super::{
    admission::VoterSet,
    types::{LogId, Membership, RaftNode, RaftNodes, StoredMembership},
};
use collections::{SortedMap, SortedSet};
use protocol::address::is_loopback;
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerId, DirectoryId},
};
use runtime::mutant;
use serde::{Deserialize, Serialize};
use std::fmt;
use thiserror::Error;

/// The limit on the voters and observers together. The leader replicates to each of them.
const MEMBERS_MAX: usize = 32;

/// The identity of a member of a dynamic quorum (`ReplicaKey`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ReplicaKey {
    /// The controller's `node.id`.
    pub id: BrokerId,
    /// The `directory.id` in the `meta.properties` of its metadata directory.
    pub directory_id: DirectoryId,
}

impl fmt::Display for ReplicaKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with directory id {}", self.id, self.directory_id)
    }
}

/// What the log of a dynamic quorum stores about a member, besides its node id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberEndpoint {
    /// The id of the member's metadata directory.
    pub directory_id: DirectoryId,
    /// The `host:port` of its controller listener.
    pub address: String,
}

/// A voter or an observer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The id of the member's metadata directory; `None` in a static quorum.
    pub directory_id: Option<DirectoryId>,
    /// The `host:port` of its controller listener.
    pub address: String,
    /// Whether it counts towards a majority.
    pub is_voter: bool,
}

/// The members of the quorum at one position of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Members {
    /// The entry that lists them; `None` if they come from the configuration.
    pub log_id: Option<LogId>,
    /// The voters and the observers, by node id.
    pub nodes: SortedMap<BrokerId, Member>,
}

/// The reason why the members did not change. The messages follow `AddVoterHandler` and `RemoveVoterHandler`.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[allow(missing_docs, reason = "the message of each variant documents it and its fields")]
pub enum VoterChangeError {
    #[error("This controller is not the leader of the quorum")]
    NotLeader,
    #[error("The quorum is static, because the kraft.version feature is 0: run `gregor quorum upgrade` first")]
    Static,
    #[error("Controller {0} is already a voter")]
    Duplicate(ReplicaKey),
    #[error(
        "The voter {voter} has the same node id: remove it first, with `gregor quorum remove {}`",
        voter.id
    )]
    IdInUse { voter: ReplicaKey },
    #[error("Cannot remove voter {voter} from the set of voters {voters}")]
    NotFound { voter: ReplicaKey, voters: String },
    #[error("Cannot remove voter {0}, which is the only one")]
    LastVoter(BrokerId),
    #[error("Controller cannot unregister itself while it is active.")]
    Active,
    #[error("Controller ID {0} is not currently registered.")]
    NotRegistered(BrokerId),
    #[error("Controller {0} is a voter: remove it first, with `gregor quorum remove {0}`")]
    StillVoter(BrokerId),
    #[error(
        "The voters {voters} would have no majority, because {silent} did not respond or is still catching up: start \
         or remove that controller first"
    )]
    NoMajority { voters: VoterSet, silent: VoterSet },
    #[error("Controller {0} is still running: stop it, or give the new controller another node.id")]
    StillRunning(ReplicaKey),
    #[error("The quorum has {MEMBERS_MAX} voters and observers, which is the limit")]
    TooMany,
    #[error("The address {new} is a loopback address, and cannot replace {old}: correct advertised.listeners")]
    Loopback { old: String, new: String },
    #[error("The leader cannot reach controller {id} at {address}: {cause}")]
    Unreachable { id: BrokerId, address: String, cause: String },
    #[error("Controller {id} does not support metadata.version {level}: upgrade it")]
    Unsupported { id: BrokerId, level: i16 },
    #[error("Aborted add voter operation for {0} since it is lagging behind")]
    Lagging(ReplicaKey),
    #[error("The voter change was not committed in time, and may still take effect")]
    Unknown,
}

impl VoterChangeError {
    /// Returns the error code of the response.
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::NotLeader => ErrorCode::NotController,
            Self::Static => ErrorCode::UnsupportedVersion,
            Self::Duplicate(_) | Self::IdInUse { .. } => ErrorCode::DuplicateVoter,
            Self::NotFound { .. } | Self::LastVoter(_) => ErrorCode::VoterNotFound,
            Self::NotRegistered(_) => ErrorCode::ControllerIdNotRegistered,
            Self::NoMajority { .. }
            | Self::Active
            | Self::StillVoter(_)
            | Self::StillRunning(_)
            | Self::TooMany
            | Self::Loopback { .. }
            | Self::Unsupported { .. } => ErrorCode::InvalidRequest,
            Self::Unreachable { .. } | Self::Lagging(_) | Self::Unknown => ErrorCode::RequestTimedOut,
        }
    }
}

impl Members {
    /// Returns the voters of a static quorum, given the `host:port` of each.
    pub fn configured(addresses: &SortedMap<BrokerId, String>) -> Self {
        let voter = |address: &String| Member { directory_id: None, address: address.clone(), is_voter: true };
        Self { log_id: None, nodes: addresses.iter().map(|(id, address)| (*id, voter(address))).collect() }
    }

    /// Returns a dynamic quorum of these voters.
    pub fn initial(voters: &SortedMap<BrokerId, MemberEndpoint>) -> Self {
        Self { log_id: None, nodes: voters.iter().map(|(id, endpoint)| (*id, member(endpoint, true))).collect() }
    }

    /// Returns the members in a log entry, or `None` if it is that of a static quorum.
    pub fn of_dynamic(stored: &StoredMembership) -> Option<Self> {
        let voters: SortedSet<BrokerId> = stored.voter_ids().collect();
        let nodes = stored.nodes().map(|(id, node)| Some((*id, member(node.endpoint.as_ref()?, voters.contains(id)))));
        let nodes: SortedMap<_, _> = nodes.collect::<Option<_>>()?;
        (!nodes.is_empty()).then(|| Self { log_id: *stored.log_id(), nodes })
    }

    /// Returns the members in openraft's form. There must be a voter.
    pub fn to_membership(&self) -> Membership {
        let node = |member: &Member| RaftNode {
            endpoint: member
                .directory_id
                .map(|directory_id| MemberEndpoint { directory_id, address: member.address.clone() }),
        };
        let nodes: RaftNodes = self.nodes.iter().map(|(id, member)| (*id, node(member))).collect();
        Membership::new(vec![self.voters().0.into_iter().collect()], nodes)
            .expect("there is a voter, and each voter is a node")
    }

    /// Returns whether the members come from the log of a dynamic quorum.
    pub fn is_dynamic(&self) -> bool {
        self.nodes.values().any(|member| member.directory_id.is_some())
    }

    /// Returns the node ids of the voters.
    pub fn voters(&self) -> VoterSet {
        VoterSet(self.nodes.iter().filter(|(_, member)| member.is_voter).map(|(id, _)| *id).collect())
    }

    /// Returns the voters of a dynamic quorum, with their directories.
    pub fn voter_keys(&self) -> impl Iterator<Item = ReplicaKey> {
        self.nodes.iter().filter(|(_, member)| member.is_voter).filter_map(|(id, _)| self.key_of(*id))
    }

    /// Returns the member of a dynamic quorum that has this node id.
    pub fn key_of(&self, id: BrokerId) -> Option<ReplicaKey> {
        Some(ReplicaKey { id, directory_id: self.nodes.get(&id)?.directory_id? })
    }

    /// Returns the member with this key. A static quorum ignores the directory.
    pub fn get(&self, key: ReplicaKey) -> Option<&Member> {
        self.nodes.get(&key.id).filter(|member| member.directory_id.is_none_or(|id| id == key.directory_id))
    }

    /// Returns whether the controller with this key votes.
    pub fn has_voter(&self, key: ReplicaKey) -> bool {
        self.get(key).is_some_and(|member| member.is_voter)
    }

    /// Returns the member that has the node id of `key`, but another directory.
    #[mutant("voter-replaced-in-place", self.key_of(key.id).filter(|other| *other != key) => None)]
    pub fn predecessor_of(&self, key: ReplicaKey) -> Option<ReplicaKey> {
        self.key_of(key.id).filter(|other| *other != key)
    }

    /// Adds an observer, or changes the address of a member (`UpdateVoterHandler`).
    ///
    /// # Errors
    /// Another directory has the node id, the quorum is full, or other hosts could no longer reach the member.
    pub fn with_address(&self, key: ReplicaKey, address: &str) -> Result<Self, VoterChangeError> {
        if let Some(voter) = self.predecessor_of(key) {
            return Err(VoterChangeError::IdInUse { voter });
        }
        let old = self.nodes.get(&key.id);
        if old.is_none() && self.nodes.len() >= MEMBERS_MAX {
            return Err(VoterChangeError::TooMany);
        }
        if let Some(old) = old.filter(|old| is_loopback(address) && !is_loopback(&old.address)) {
            return Err(VoterChangeError::Loopback { old: old.address.clone(), new: address.to_owned() });
        }
        let endpoint = MemberEndpoint { directory_id: key.directory_id, address: address.to_owned() };
        let mut next = self.clone();
        next.nodes.insert(key.id, member(&endpoint, old.is_some_and(|old| old.is_voter)));
        Ok(next)
    }

    /// Removes the observer with this node id, if there is one.
    ///
    /// # Errors
    /// That member votes. It may have become a voter while its removal waited for an earlier change.
    pub fn without_observer(&self, id: BrokerId) -> Result<Self, VoterChangeError> {
        let mut next = self.clone();
        match next.nodes.remove(&id) {
            Some(member) if member.is_voter => Err(VoterChangeError::StillVoter(id)),
            _ => Ok(next),
        }
    }

    /// Checks that no voter has the node id of a new voter (`AddVoterHandler`, step 4).
    ///
    /// # Errors
    /// One has.
    #[mutant("voter-is-added-twice", Err(VoterChangeError::Duplicate(key)) => Ok(()))]
    pub fn check_new_voter(&self, key: ReplicaKey) -> Result<(), VoterChangeError> {
        match self.voter_keys().find(|voter| voter.id == key.id) {
            Some(voter) if voter == key => Err(VoterChangeError::Duplicate(key)),
            Some(voter) => Err(VoterChangeError::IdInUse { voter }),
            None => Ok(()),
        }
    }

    /// Makes an observer a voter. `ready` has the members that respond and have caught up.
    ///
    /// # Errors
    /// The controller is no observer, or is not ready, or the new voters could not commit the change.
    pub fn with_voter(&self, key: ReplicaKey, ready: &SortedSet<BrokerId>) -> Result<Self, VoterChangeError> {
        self.check_new_voter(key)?;
        if self.get(key).is_none() || !ready.contains(&key.id) {
            return Err(VoterChangeError::Lagging(key));
        }
        self.with_vote(key.id, true, ready)
    }

    /// Makes a voter an observer (`RemoveVoterHandler`). `ready` has the members that respond and have caught up.
    ///
    /// # Errors
    /// The controller is no voter, or the only one, or the remaining voters could not commit the change.
    #[mutant("removal-ignores-directory", self.has_voter(key) => self.voters().0.contains(&key.id))]
    pub fn without_voter(&self, key: ReplicaKey, ready: &SortedSet<BrokerId>) -> Result<Self, VoterChangeError> {
        if !self.has_voter(key) {
            let voters = self.voter_keys().map(|voter| voter.to_string()).collect::<Vec<_>>().join(", ");
            return Err(VoterChangeError::NotFound { voter: key, voters });
        }
        if self.voters().0.len() == 1 {
            return Err(VoterChangeError::LastVoter(key.id));
        }
        self.with_vote(key.id, false, ready)
    }

    /// A change takes effect when it is appended, and cannot be undone without a majority of the new voters. Kafka
    /// accepts a change that leaves none, and its quorum then stops.
    #[mutant("voter-change-needs-no-majority", voters.majority() => 0)]
    fn with_vote(&self, id: BrokerId, is_voter: bool, ready: &SortedSet<BrokerId>) -> Result<Self, VoterChangeError> {
        let mut next = self.clone();
        next.nodes.entry(id).and_modify(|member| member.is_voter = is_voter);
        let voters = next.voters();
        if voters.0.intersection(ready).count() < voters.majority() {
            let silent = VoterSet(voters.0.difference(ready).copied().collect());
            return Err(VoterChangeError::NoMajority { voters, silent });
        }
        Ok(next)
    }
}

fn member(endpoint: &MemberEndpoint, is_voter: bool) -> Member {
    Member { directory_id: Some(endpoint.directory_id), address: endpoint.address.clone(), is_voter }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Returns the key of a controller with its first directory.
    pub fn key(id: i32) -> ReplicaKey {
        ReplicaKey { id: BrokerId(id), directory_id: DirectoryId(uuid::Uuid::from_u128(1_000 + id as u128)) }
    }

    /// Returns the key of a controller whose disk was replaced.
    pub fn replaced(id: i32) -> ReplicaKey {
        ReplicaKey { id: BrokerId(id), ..key(id + 100) }
    }

    pub fn voters(ids: &[i32]) -> Members {
        let endpoint = |id| MemberEndpoint { directory_id: key(id).directory_id, address: format!("c{id}:9093") };
        Members::initial(&ids.iter().map(|id| (BrokerId(*id), endpoint(*id))).collect())
    }

    fn ready(ids: &[i32]) -> SortedSet<BrokerId> {
        ids.iter().copied().map(BrokerId).collect()
    }

    fn outcome(result: Result<Members, VoterChangeError>) -> Result<String, ErrorCode> {
        result.map(|members| members.voters().to_string()).map_err(|error| error.code())
    }

    #[test]
    fn only_ready_observer_becomes_voter() {
        let members = voters(&[1, 2, 3]).with_address(key(4), "c4:9093").unwrap();
        assert_eq!(members.voters().to_string(), "1,2,3");
        let add = |key, up: &[i32]| outcome(members.with_voter(key, &ready(up)));
        assert_eq!(add(key(4), &[1, 2, 4]), Ok("1,2,3,4".to_owned()));
        assert_eq!(add(key(4), &[1, 2, 3]), Err(ErrorCode::RequestTimedOut));
        assert_eq!(add(key(4), &[1, 4]), Err(ErrorCode::InvalidRequest));
        assert_eq!(add(replaced(4), &[1, 2, 3, 4]), Err(ErrorCode::RequestTimedOut));
        assert_eq!(add(key(5), &[1, 2, 3, 5]), Err(ErrorCode::RequestTimedOut));
        assert_eq!(add(key(3), &[1, 2, 3]), Err(ErrorCode::DuplicateVoter));
        assert_eq!(add(replaced(3), &[1, 2, 3]), Err(ErrorCode::DuplicateVoter));
    }

    #[test]
    fn voter_is_removed_only_if_remaining_ones_have_majority() {
        let remove = |key, up: &[i32]| outcome(voters(&[1, 2, 3]).without_voter(key, &ready(up)));
        assert_eq!(remove(key(3), &[1, 2]), Ok("1,2".to_owned()));
        assert_eq!(remove(key(2), &[1, 2]), Err(ErrorCode::InvalidRequest));
        assert_eq!(remove(replaced(3), &[1, 2, 3]), Err(ErrorCode::VoterNotFound));
        assert_eq!(voters(&[1]).without_voter(key(1), &ready(&[1])), Err(VoterChangeError::LastVoter(BrokerId(1))));
        let members = voters(&[1, 2]).without_voter(key(2), &ready(&[1])).unwrap();
        assert!(members.get(key(2)).is_some(), "a removed voter observes");
        assert_eq!(members.without_observer(BrokerId(2)), Ok(voters(&[1])));
        assert_eq!(members.without_observer(BrokerId(1)), Err(VoterChangeError::StillVoter(BrokerId(1))));
    }

    #[test]
    fn address_changes_only_for_same_directory_and_never_to_loopback() {
        let members = voters(&[1, 2]);
        let moved = members.with_address(key(2), "new:9093").unwrap();
        assert!(moved.has_voter(key(2)) && moved.nodes[&BrokerId(2)].address == "new:9093");
        assert_eq!(members.with_address(replaced(2), "new:9093"), Err(VoterChangeError::IdInUse { voter: key(2) }));
        assert!(matches!(members.with_address(key(2), "localhost:9093"), Err(VoterChangeError::Loopback { .. })));
        let full = voters(&(1..=32).collect::<Vec<_>>());
        assert_eq!(full.with_address(key(33), "new:9093"), Err(VoterChangeError::TooMany));
        assert!(full.with_address(key(32), "new:9093").is_ok());
    }

    #[test]
    fn only_dynamic_members_come_back_from_log() {
        let stored = |members: &Members| Members::of_dynamic(&StoredMembership::new(None, members.to_membership()));
        let members = voters(&[1, 2]).with_address(key(3), "c3:9093").unwrap();
        assert_eq!(stored(&members), Some(members));
        assert_eq!(stored(&Members::configured(&[(BrokerId(1), "c1:9093".to_owned())].into())), None);
        assert_eq!(Members::of_dynamic(&StoredMembership::default()), None);
    }
}
