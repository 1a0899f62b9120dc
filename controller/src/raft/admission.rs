//! Pure. Founding and voter recovery: decides what a controller with an empty metadata log does.
//!
//! **A quorum is founded only if every one of its voters says that it has never belonged to one.** Silence is no
//! consent, however long it lasts, so one directory that remembers the quorum prevents a second one. Redpanda's seed
//! servers and Consul's `bootstrap_expect` work in the same way; in Kafka, any majority of empty voters starts anew.
//!
//! Raft is safe only if every voter retains its vote and its log, and all voters agree on the voter set. A voter that
//! cannot guarantee this first queries the other voters for their terms and log ends. Until its own log has caught up,
//! it rejects candidates that are behind those and does not start elections. This is the recovery protocol of Liskov
//! and Cowling, "Viewstamped Replication Revisited", section 4.3. Kafka's static quorum has no such protection; see the
//! motivation of KIP-853.
//!
//! A dynamic quorum needs the same protocol, because `format --initial-controllers` gives an empty disk the directory id
//! of the old one.

use super::{
    members::{Members, ReplicaKey},
    types::LogId,
};
use collections::{SortedMap, SortedSet};
use instrumentation::mutant;
use metadata::{image::MetadataHistory, record::FeatureRange};
use protocol::ids::{BrokerId, DirectoryId, TermId};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The node ids of the voters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoterSet(pub SortedSet<BrokerId>);

impl VoterSet {
    /// Returns the number of voters needed to commit an entry.
    pub fn majority(&self) -> usize {
        self.0.len() / 2 + 1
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
    /// The history of the metadata that the sender has applied. It has the quorum id even if the log is lost.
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

    /// Returns whether the sender may yet found a quorum without the consent of anyone else.
    pub fn may_found_alone(&self) -> bool {
        self.history.quorum_id().is_none() && self.voters.0.iter().eq([&self.node_id])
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
    /// The cluster is new: all voters agree on who they are, and no controller knows of an earlier leader.
    Found,
    /// Catch up to this term and log end, an upper bound on any vote or entry that the controller may have
    /// acknowledged.
    CatchUp(RaftProgress),
    /// Query again: these voters have not responded or are configured with a different voter set. There are none if no
    /// voter is known that could have the log.
    WaitFor(VoterSet),
    /// Query again: the responses come from several quorums, and nothing says which one is meant.
    Ambiguous,
}

/// Chooses the next step from this controller's status and the latest status of each other controller.
pub fn admit(own: &VoterStatus, others: &SortedMap<BrokerId, VoterStatus>) -> AdmissionDecision {
    if quorum_ids(own, others).len() > 1 {
        AdmissionDecision::Ambiguous
    } else if !is_founded(own, others) {
        admit_to_new(own, others)
    } else if own.is_dynamic() {
        admit_to_dynamic(own, others)
    } else {
        admit_to_static(own, others)
    }
}

/// Returns whether any of the controllers knows that a quorum exists.
pub fn is_founded(own: &VoterStatus, others: &SortedMap<BrokerId, VoterStatus>) -> bool {
    others.values().chain([own]).any(|status| status.has_history)
}

/// Returns the quorums to which the controllers belong.
pub fn quorum_ids(own: &VoterStatus, others: &SortedMap<BrokerId, VoterStatus>) -> SortedSet<TermId> {
    others.values().chain([own]).filter_map(|status| status.history.quorum_id()).collect()
}

/// Returns the members of a dynamic quorum in the most complete of the logs.
pub fn newest_members<'a>(own: &'a VoterStatus, others: &'a SortedMap<BrokerId, VoterStatus>) -> Option<&'a Members> {
    let logs = others.values().chain([own]).filter(|status| status.members().is_some());
    logs.max_by_key(|status| status.progress.last)?.members()
}

/// The voters must have the same `controller.quorum.voters`, or the same `--initial-controllers`. Of founders that meet
/// with different lists, such as with `--standalone` twice, the one with the lowest id prevails and the others observe.
#[mutant("silent-voter-consents", others.get(id).is_some_and(agrees) => others.get(id).is_none_or(agrees))]
fn admit_to_new(own: &VoterStatus, others: &SortedMap<BrokerId, VoterStatus>) -> AdmissionDecision {
    if own.is_dynamic() && own.initial_voters().is_none() {
        return AdmissionDecision::WaitFor(VoterSet::default());
    }
    let agrees = |other: &VoterStatus| other.voters == own.voters && other.initial_voters() == own.initial_voters();
    let consents = |id: &BrokerId| others.get(id).is_some_and(agrees);
    let founders = others.range(..own.node_id).filter(|(_, other)| other.initial_voters().is_some());
    let asked = own.voters.0.iter().chain(founders.map(|(id, _)| id));
    let missing = VoterSet(asked.copied().filter(|id| *id != own.node_id && !consents(id)).collect());
    if missing.0.is_empty() { AdmissionDecision::Found } else { AdmissionDecision::WaitFor(missing) }
}

/// The witnesses are a majority of the newest voters. They then intersect every majority of the next and the previous
/// voters too, so no change that they do not know can be committed.
fn admit_to_dynamic(own: &VoterStatus, others: &SortedMap<BrokerId, VoterStatus>) -> AdmissionDecision {
    // The log of a standalone founder begins with it as the only voter, whoever has joined since.
    let members = newest_members(own, others).filter(|members| members.voter_keys().any(|key| key != own.key()));
    let Some(members) = members else { return AdmissionDecision::WaitFor(VoterSet::default()) };
    let has_responded = |key: &ReplicaKey| *key == own.key() || others.get(&key.id).is_some_and(|it| it.key() == *key);
    let missing: SortedSet<BrokerId> =
        members.voter_keys().filter(|key| !has_responded(key)).map(|key| key.id).collect();
    let witnesses = others.values().filter(|other| other.is_voting && members.has_voter(other.key()));
    if witnesses.count() < members.voters().majority() && !missing.is_empty() {
        return AdmissionDecision::WaitFor(VoterSet(missing));
    }
    catch_up_with(own, others.values())
}

/// To catch up with logs that are all lost would be to found the quorum again.
fn catch_up_with<'a>(own: &VoterStatus, others: impl Iterator<Item = &'a VoterStatus>) -> AdmissionDecision {
    let floor = others.fold(own.progress, |floor, other| RaftProgress {
        term: floor.term.max(other.progress.term),
        last: floor.last.max(other.progress.last),
    });
    if floor.has_history() {
        AdmissionDecision::CatchUp(floor)
    } else {
        AdmissionDecision::WaitFor(VoterSet::default())
    }
}

fn admit_to_static(own: &VoterStatus, others: &SortedMap<BrokerId, VoterStatus>) -> AdmissionDecision {
    let agreeing: Vec<&VoterStatus> = others.values().filter(|other| other.voters == own.voters).collect();
    let has_responded = |id: &BrokerId| *id == own.node_id || agreeing.iter().any(|other| other.node_id == *id);
    let missing: SortedSet<BrokerId> = own.voters.0.iter().copied().filter(|id| !has_responded(id)).collect();
    // A set of this size intersects every majority. If all voters responded and too few have state, the best log among
    // them is the only option.
    let witnesses = own.voters.0.len() - own.voters.majority() + 1;
    if agreeing.iter().filter(|other| other.is_voting).count() < witnesses && !missing.is_empty() {
        return AdmissionDecision::WaitFor(VoterSet(missing));
    }
    catch_up_with(own, agreeing.into_iter())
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
    fn quorum_is_founded_only_when_all_voters_are_new() {
        assert_eq!(admit_first(&[1], &[]), AdmissionDecision::Found);
        assert_eq!(admit_first(THREE, &[]), AdmissionDecision::WaitFor(set(&[2, 3])));
        assert_eq!(admit_first(THREE, &[empty(2, THREE)]), AdmissionDecision::WaitFor(set(&[3])));
        assert_eq!(admit_first(THREE, &[empty(2, THREE), empty(3, &[2, 3])]), AdmissionDecision::WaitFor(set(&[3])));
        assert_eq!(admit_first(THREE, &[empty(2, THREE), empty(3, THREE)]), AdmissionDecision::Found);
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
    fn quorum_does_not_start_again_when_all_logs_are_lost() {
        let lost = |status| VoterStatus { has_history: true, ..status };
        let waits = AdmissionDecision::WaitFor(set(&[]));
        assert_eq!(admit_among(lost(empty(1, &[1])), &[]), waits);
        assert_eq!(admit_among(lost(formatted(key(1), &[1])), &[]), waits);
        assert_eq!(admit_first(THREE, &[empty(2, THREE), lost(empty(3, THREE))]), waits);
    }

    #[test]
    fn standalone_founder_does_not_vouch_for_itself_when_it_has_copied_start_of_log() {
        let own = VoterStatus { is_voting: false, ..member(1, &[1], 3) };
        assert_eq!(admit_among(own, &[]), AdmissionDecision::WaitFor(set(&[])));
    }

    #[test]
    fn new_controller_waits_when_it_finds_two_quorums() {
        let of = |quorum, id| VoterStatus {
            history: MetadataHistory::default().or_of_quorum(Some(TermId(quorum))),
            ..member(id, &[id], 9)
        };
        assert_eq!(admit_among(formatted(key(3), &[]), &[of(7, 1), of(8, 2)]), AdmissionDecision::Ambiguous);
        assert!(formatted(key(1), &[1]).may_found_alone());
        assert!(!of(7, 1).may_found_alone() && !empty(1, THREE).may_found_alone());
    }

    #[test]
    fn voter_with_history_does_not_found_quorum_when_others_are_empty() {
        let others = SortedMap::from([(BrokerId(2), empty(2, THREE))]);
        assert_eq!(admit(&voter(1, THREE, 2, 9), &others), AdmissionDecision::WaitFor(set(&[3])));
    }

    /// Returns a controller with an empty log that was formatted with these initial voters, or with none.
    fn formatted(key: ReplicaKey, initial: &[i32]) -> VoterStatus {
        let initial_voters = (!initial.is_empty()).then(|| voters(initial));
        let view =
            QuorumView { directory_id: key.directory_id, is_dynamic: true, initial_voters, ..QuorumView::default() };
        VoterStatus { view, ..empty(key.id.0, initial) }
    }

    fn member(id: i32, ids: &[i32], index: u64) -> VoterStatus {
        let view = QuorumView { members: Some(voters(ids)), ..formatted(key(id), &[]).view };
        VoterStatus { view, ..voter(id, ids, 2, index) }
    }

    fn admit_among(own: VoterStatus, others: &[VoterStatus]) -> AdmissionDecision {
        admit(&own, &others.iter().map(|other| (other.node_id, other.clone())).collect())
    }

    #[test]
    fn only_all_of_same_initial_voters_found_dynamic_quorum() {
        let founder = |id, initial| formatted(key(id), initial);
        assert_eq!(admit_among(founder(1, &[1]), &[founder(2, &[])]), AdmissionDecision::Found);
        assert_eq!(admit_among(founder(2, &[]), &[founder(1, &[1])]), AdmissionDecision::WaitFor(set(&[])));
        assert_eq!(admit_among(founder(1, THREE), &[founder(2, &[])]), AdmissionDecision::WaitFor(set(&[2, 3])));
        assert_eq!(admit_among(founder(1, THREE), &[founder(3, THREE)]), AdmissionDecision::WaitFor(set(&[2])));
        assert_eq!(admit_among(founder(1, &[1]), &[founder(2, &[2])]), AdmissionDecision::Found);
        assert_eq!(admit_among(founder(2, &[2]), &[founder(1, &[1])]), AdmissionDecision::WaitFor(set(&[1])));
        let with = |second| admit_among(founder(1, THREE), &[second, founder(3, THREE)]);
        assert_eq!(with(founder(2, THREE)), AdmissionDecision::Found);
        assert_eq!(with(empty(2, THREE)), AdmissionDecision::WaitFor(set(&[2])));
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
        let own = || formatted(key(1), THREE);
        let four = &[1, 2, 3, 4];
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
