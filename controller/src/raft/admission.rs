//! Pure. Voter recovery: decides when a controller may vote after its disk was emptied or `controller.quorum.voters`
//! changed.
//!
//! Raft is safe only if every voter retains its vote and its log, and all voters agree on the voter set. A voter that
//! cannot guarantee this first queries the other voters for their terms and log ends. Until its own log has caught up,
//! it rejects candidates that are behind those and does not start elections. This is the recovery protocol of Liskov
//! and Cowling, "Viewstamped Replication Revisited", section 4.3. Kafka's static quorum has no such protection; see the
//! motivation of KIP-853.
//!
//! A dynamic quorum needs the same protocol, because `format --initial-controllers` gives an empty disk the directory id
//! of the old one. It also keeps such a controller from founding a second cluster.

use super::{
    members::{Members, ReplicaKey},
    types::LogId,
};
use collections::{SortedMap, SortedSet};
use metadata::{image::MetadataHistory, record::FeatureRange};
use protocol::ids::{BrokerId, DirectoryId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The node ids of the voters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoterSet(pub SortedSet<BrokerId>);

#[instrumentation::mutate]
impl VoterSet {
    /// Returns the number of voters needed to commit an entry.
    pub fn majority(&self) -> usize {
        self.0.len() / 2 + 1
    }

    /// Returns whether the voter set can safely change to `next`. The removed voters must not be a majority, so that
    /// they cannot hold the only copies of a committed entry or form a second quorum.
    pub fn can_change_to(&self, next: &Self) -> bool {
        self.0.difference(&next.0).count() < self.majority()
    }
}

impl fmt::Display for VoterSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
    }
}

/// The handshake that two controllers exchange before any Raft message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoterStatus {
    /// The sender's `node.id`.
    pub node_id: BrokerId,
    /// The voter set in the sender's configuration, or in its log if the quorum is dynamic.
    pub voters: VoterSet,
    /// The sender's term and log end.
    pub progress: RaftProgress,
    /// Whether the sender is [`Participation::Voting`].
    pub is_voting: bool,
    /// Whether the sender knows that the quorum has had a leader.
    pub has_history: bool,
    /// The history of the metadata that the sender has applied.
    pub history: MetadataHistory,
    /// The range of `metadata.version` levels that the sender supports.
    pub metadata_versions: FeatureRange,
    /// Its place in a dynamic quorum.
    pub view: QuorumView,
}

/// The part of a status that a dynamic quorum needs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumView {
    /// The id of the sender's metadata directory.
    pub directory_id: DirectoryId,
    /// The `host:port` at which it wants to be reached.
    pub address: String,
    /// Whether it is part of a dynamic quorum, or waits to join one.
    pub is_dynamic: bool,
    /// Whether it is the leader.
    pub is_leader: bool,
    /// The members in its log, if they are those of a dynamic quorum.
    pub members: Option<Members>,
    /// The voters with which it was formatted, if it is one of them.
    pub initial_voters: Option<Members>,
}

#[instrumentation::mutate]
impl VoterStatus {
    /// Returns the sender's identity. The directory id is zero if it has none.
    pub fn key(&self) -> ReplicaKey {
        ReplicaKey { id: self.node_id, directory_id: self.view.directory_id }
    }

    /// Returns whether the sender could be a member of a dynamic quorum.
    pub fn supports_dynamic_quorum(&self) -> bool {
        self.key().directory_id.is_assigned()
    }

    /// Returns whether the sender is part of a dynamic quorum, or waits to join one.
    pub fn is_dynamic(&self) -> bool {
        self.view.is_dynamic
    }

    /// Returns whether the sender leads, as far as it knows.
    pub fn is_leader(&self) -> bool {
        self.view.is_leader
    }

    /// Returns the members of a dynamic quorum in the sender's log.
    pub fn members(&self) -> Option<&Members> {
        self.view.members.as_ref()
    }

    fn initial_voters(&self) -> Option<&Members> {
        self.view.initial_voters.as_ref()
    }
}

/// A voter's current term and log end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaftProgress {
    /// The term of the latest vote.
    pub term: u64,
    /// The id of the last log entry.
    pub last: Option<LogId>,
}

#[instrumentation::mutate]
impl RaftProgress {
    /// Returns whether a leader has appended to the log. Entry 0 does not count: it lists the voters, and any
    /// controller may write it.
    pub fn has_history(&self) -> bool {
        self.last.is_some_and(|last| last.index > 0)
    }
}

/// The extent to which a controller participates in the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Participation {
    /// The controller queries the other voters' status and rejects all Raft messages.
    Discovering,
    /// The controller replicates from the leader and votes only for candidates whose log ends at or after this entry.
    CatchingUp(Option<LogId>),
    /// The controller is a full voter.
    Voting,
}

#[instrumentation::mutate]
impl Participation {
    /// Returns whether Raft may consider a candidate whose log ends at `last`.
    pub fn may_vote_for(self, last: Option<LogId>) -> bool {
        match self {
            Self::Discovering => false,
            Self::CatchingUp(floor) => last >= floor,
            Self::Voting => true,
        }
    }
}

/// The next step of a controller in [`Participation::Discovering`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdmissionDecision {
    /// The cluster is new: a majority of the voters is empty, and no responding voter knows of an earlier leader.
    Bootstrap,
    /// Catch up to this term and log end, an upper bound on any vote or entry that the controller may have
    /// acknowledged.
    CatchUp(RaftProgress),
    /// Query again: these voters have not responded or are configured with a different voter set. There are none if no
    /// dynamic quorum has been found.
    WaitFor(VoterSet),
}

/// Chooses the next step from this controller's status and the latest status of each other controller.
#[instrumentation::mutate]
pub fn admit(own: &VoterStatus, others: &SortedMap<BrokerId, VoterStatus>) -> AdmissionDecision {
    match (own.is_dynamic(), own.has_history || others.values().any(|other| other.has_history)) {
        (false, _) => admit_to_static(own, others),
        (true, false) => admit_to_new(own, others),
        (true, true) => admit_to_dynamic(own, others),
    }
}

/// Returns the members of a dynamic quorum in the most complete of the logs.
#[instrumentation::mutate]
pub fn newest_members<'a>(own: &'a VoterStatus, others: &'a SortedMap<BrokerId, VoterStatus>) -> Option<&'a Members> {
    let logs = others.values().chain([own]).filter(|status| status.members().is_some());
    logs.max_by_key(|status| status.progress.last)?.members()
}

/// A majority of the initial voters founds a dynamic quorum. If the controllers were formatted with different lists, such
/// as with `--standalone` twice, the one with the lowest id prevails and the others observe.
#[instrumentation::mutate]
fn admit_to_new(own: &VoterStatus, others: &SortedMap<BrokerId, VoterStatus>) -> AdmissionDecision {
    let Some(initial) = own.initial_voters() else { return AdmissionDecision::WaitFor(VoterSet::default()) };
    let agrees =
        |id: &BrokerId| *id == own.node_id || others.get(id).and_then(VoterStatus::initial_voters) == Some(initial);
    let founders = others.range(..own.node_id).filter(|(_, other)| other.initial_voters().is_some());
    let rivals: SortedSet<BrokerId> = founders.map(|(id, _)| *id).filter(|id| !agrees(id)).collect();
    let voters = initial.voters();
    if rivals.is_empty() && voters.0.iter().filter(|id| agrees(id)).count() >= voters.majority() {
        return AdmissionDecision::Bootstrap;
    }
    AdmissionDecision::WaitFor(VoterSet(voters.0.into_iter().filter(|id| !agrees(id)).chain(rivals).collect()))
}

/// The witnesses are a majority of the newest voters. They then intersect every majority of the next and the previous
/// voters too, so no change that they do not know can be committed.
#[instrumentation::mutate]
fn admit_to_dynamic(own: &VoterStatus, others: &SortedMap<BrokerId, VoterStatus>) -> AdmissionDecision {
    let Some(members) = newest_members(own, others) else { return AdmissionDecision::WaitFor(VoterSet::default()) };
    let has_responded = |key: &ReplicaKey| *key == own.key() || others.get(&key.id).is_some_and(|it| it.key() == *key);
    let missing: SortedSet<BrokerId> =
        members.voter_keys().filter(|key| !has_responded(key)).map(|key| key.id).collect();
    let witnesses = others.values().filter(|other| other.is_voting && members.has_voter(other.key()));
    if witnesses.count() < members.voters().majority() && !missing.is_empty() {
        return AdmissionDecision::WaitFor(VoterSet(missing));
    }
    AdmissionDecision::CatchUp(upper_bound(own, others.values()))
}

#[instrumentation::mutate]
fn upper_bound<'a>(own: &VoterStatus, others: impl Iterator<Item = &'a VoterStatus>) -> RaftProgress {
    others.fold(own.progress, |floor, other| RaftProgress {
        term: floor.term.max(other.progress.term),
        last: floor.last.max(other.progress.last),
    })
}

#[instrumentation::mutate]
fn admit_to_static(own: &VoterStatus, others: &SortedMap<BrokerId, VoterStatus>) -> AdmissionDecision {
    let agreeing: Vec<&VoterStatus> = others.values().filter(|other| other.voters == own.voters).collect();
    let is_new = !own.has_history && others.values().all(|other| !other.has_history);
    if is_new && agreeing.len() + 1 >= own.voters.majority() {
        return AdmissionDecision::Bootstrap;
    }
    let has_responded = |id: &BrokerId| *id == own.node_id || agreeing.iter().any(|other| other.node_id == *id);
    let missing: SortedSet<BrokerId> = own.voters.0.iter().copied().filter(|id| !has_responded(id)).collect();
    // A set of this size intersects every majority. If all voters responded and too few have state, the best log among
    // them is the only option.
    let witnesses = own.voters.0.len() - own.voters.majority() + 1;
    if agreeing.iter().filter(|other| other.is_voting).count() < witnesses && !missing.is_empty() {
        return AdmissionDecision::WaitFor(VoterSet(missing));
    }
    AdmissionDecision::CatchUp(upper_bound(own, agreeing.into_iter()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::{
        members::tests::{key, replaced, voters},
        types::log_id,
    };
    use metadata::image::METADATA_VERSION_RANGE;

    fn set(ids: &[i32]) -> VoterSet {
        VoterSet(ids.iter().copied().map(BrokerId).collect())
    }

    fn empty(id: i32, voters: &[i32]) -> VoterStatus {
        VoterStatus {
            node_id: BrokerId(id),
            voters: set(voters),
            progress: RaftProgress::default(),
            is_voting: false,
            has_history: false,
            history: MetadataHistory::default(),
            metadata_versions: METADATA_VERSION_RANGE,
            view: QuorumView::default(),
        }
    }

    fn voter(id: i32, voters: &[i32], term: u64, index: u64) -> VoterStatus {
        let progress = RaftProgress { term, last: Some(log_id(2, index)) };
        VoterStatus { progress, is_voting: true, has_history: true, ..empty(id, voters) }
    }

    fn admit_first(voters: &[i32], others: &[VoterStatus]) -> AdmissionDecision {
        admit(&empty(1, voters), &others.iter().map(|other| (other.node_id, other.clone())).collect())
    }

    const THREE: &[i32] = &[1, 2, 3];

    #[test]
    fn empty_majority_bootstraps_unless_any_voter_has_history() {
        assert_eq!(admit_first(&[1], &[]), AdmissionDecision::Bootstrap);
        assert_eq!(admit_first(THREE, &[]), AdmissionDecision::WaitFor(set(&[2, 3])));
        assert_eq!(admit_first(THREE, &[empty(2, THREE)]), AdmissionDecision::Bootstrap);
        assert_eq!(admit_first(THREE, &[empty(2, THREE), voter(3, &[3], 2, 9)]), AdmissionDecision::WaitFor(set(&[3])));
        let survivor = voter(3, THREE, 2, 9);
        assert_eq!(
            admit_first(THREE, &[empty(2, THREE), survivor.clone()]),
            AdmissionDecision::CatchUp(survivor.progress)
        );
    }

    #[test]
    fn empty_voter_waits_until_responses_intersect_every_majority() {
        assert_eq!(admit_first(THREE, &[voter(2, THREE, 5, 3)]), AdmissionDecision::WaitFor(set(&[3])));
        let floor = AdmissionDecision::CatchUp(RaftProgress { term: 5, last: Some(log_id(2, 9)) });
        assert_eq!(admit_first(THREE, &[voter(2, THREE, 5, 3), voter(3, THREE, 2, 9)]), floor);
        let five = &[1, 2, 3, 4, 5];
        let with = |third| admit_first(five, &[voter(2, five, 5, 3), voter(3, five, 2, 9), third]);
        assert_eq!(with(empty(4, five)), AdmissionDecision::WaitFor(set(&[5])));
        assert_eq!(with(voter(4, five, 2, 1)), floor);
    }

    #[test]
    fn voter_set_change_cannot_remove_majority() {
        assert!(set(&[1]).can_change_to(&set(THREE)) && set(&[1, 2]).can_change_to(&set(&[1])));
        assert!(set(THREE).can_change_to(&set(&[1, 2, 4])));
        assert!(!set(THREE).can_change_to(&set(&[1])) && !set(THREE).can_change_to(&set(&[1, 4, 5])));
    }

    #[test]
    fn voter_with_history_does_not_bootstrap_when_others_are_empty() {
        let others = SortedMap::from([(BrokerId(2), empty(2, THREE))]);
        assert_eq!(admit(&voter(1, THREE, 2, 9), &others), AdmissionDecision::WaitFor(set(&[3])));
    }

    /// Returns a controller with an empty log that was formatted with these initial voters, or with none.
    fn formatted(key: ReplicaKey, initial: &[i32]) -> VoterStatus {
        let initial_voters = (!initial.is_empty()).then(|| voters(initial));
        let view =
            QuorumView { directory_id: key.directory_id, is_dynamic: true, initial_voters, ..QuorumView::default() };
        VoterStatus { view, ..empty(key.id.0, &[]) }
    }

    fn member(id: i32, ids: &[i32], index: u64) -> VoterStatus {
        let view = QuorumView { members: Some(voters(ids)), ..formatted(key(id), &[]).view };
        VoterStatus { view, ..voter(id, ids, 2, index) }
    }

    fn admit_among(own: VoterStatus, others: &[VoterStatus]) -> AdmissionDecision {
        admit(&own, &others.iter().map(|other| (other.node_id, other.clone())).collect())
    }

    #[test]
    fn only_majority_with_same_initial_voters_founds_dynamic_quorum() {
        let founder = |id, initial| formatted(key(id), initial);
        assert_eq!(admit_among(founder(1, &[1]), &[founder(2, &[])]), AdmissionDecision::Bootstrap);
        assert_eq!(admit_among(founder(2, &[]), &[founder(1, &[1])]), AdmissionDecision::WaitFor(set(&[])));
        assert_eq!(admit_among(founder(1, THREE), &[founder(2, &[])]), AdmissionDecision::WaitFor(set(&[2, 3])));
        assert_eq!(admit_among(founder(1, THREE), &[founder(3, THREE)]), AdmissionDecision::Bootstrap);
        assert_eq!(admit_among(founder(1, &[1]), &[founder(2, &[2])]), AdmissionDecision::Bootstrap);
        assert_eq!(admit_among(founder(2, &[2]), &[founder(1, &[1])]), AdmissionDecision::WaitFor(set(&[1])));
    }

    #[test]
    fn controller_formatted_again_joins_existing_quorum_instead_of_founding_one() {
        let standalone = || formatted(key(1), &[1]);
        let floor = AdmissionDecision::CatchUp(member(2, &[], 9).progress);
        assert_eq!(admit_among(standalone(), &[member(2, THREE, 9)]), AdmissionDecision::WaitFor(set(&[3])));
        assert_eq!(admit_among(standalone(), &[member(2, THREE, 9), member(3, THREE, 4)]), floor);
        let with_new_disk = || formatted(replaced(1), &[]);
        assert_eq!(admit_among(with_new_disk(), &[member(2, THREE, 9), member(3, THREE, 4)]), floor);
        assert_eq!(admit_among(with_new_disk(), &[member(2, &[1, 2], 9)]), AdmissionDecision::WaitFor(set(&[1])));
    }

    #[test]
    fn empty_voter_needs_majority_of_newest_voters() {
        let (own, four) = (|| formatted(key(1), THREE), &[1, 2, 3, 4]);
        let known = [member(2, THREE, 4), member(3, four, 9)];
        assert_eq!(admit_among(own(), &known), AdmissionDecision::WaitFor(set(&[4])));
        let impostor = VoterStatus { view: formatted(replaced(4), &[]).view, ..member(4, four, 9) };
        assert_eq!(admit_among(own(), &[&known[..], &[impostor]].concat()), AdmissionDecision::WaitFor(set(&[4])));
        let all = [&known[..], &[member(4, four, 9)]].concat();
        assert_eq!(admit_among(own(), &all), AdmissionDecision::CatchUp(known[1].progress));
    }

    #[test]
    fn log_has_history_only_after_entry_zero() {
        let ends = [None, Some(log_id(0, 0)), Some(log_id(1, 1))];
        assert_eq!(ends.map(|last| RaftProgress { term: 1, last }.has_history()), [false, false, true]);
    }

    #[test]
    fn voter_rejects_candidate_behind_its_floor_while_catching_up() {
        let participation = Participation::CatchingUp(Some(log_id(2, 9)));
        let ends = [None, Some(log_id(1, 20)), Some(log_id(2, 8)), Some(log_id(2, 9)), Some(log_id(3, 5))];
        assert_eq!(ends.map(|last| participation.may_vote_for(last)), [false, false, false, true, true]);
    }
}
