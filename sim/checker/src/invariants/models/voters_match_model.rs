//! Pure. The voters of the controller quorum change as requested, and in no other way (KIP-853).
//!
//! A controller that has lost its disk returns as another voter with the same node id. A late request to remove the old
//! one must then fail, because it names the old directory. The first row that applies gives the answer:
//!
//! | Request | Condition | Answer |
//! |---|---|---|
//! | AddRaftVoter, RemoveRaftVoter | It names another cluster | `INCONSISTENT_CLUSTER_ID` |
//! | | It lacks a node id, a directory id or the voters' listener | `INVALID_REQUEST` |
//! | | The quorum is static | `UNSUPPORTED_VERSION` |
//! | AddRaftVoter | A voter has the node id | `DUPLICATE_VOTER` |
//! | RemoveRaftVoter | No voter has both ids, or it is the only one | `VOTER_NOT_FOUND` |
//! | UnregisterController | A voter has the node id | `INVALID_REQUEST` |
//! | | No observer has it | `CONTROLLER_ID_NOT_REGISTERED` |
//! | Any of them | Otherwise | Success, after exactly this change is committed |
//!
//! The source is Kafka's `KafkaRaftClient`, `AddVoterHandler` and `RemoveVoterHandler`. A refusal may rest on any members
//! that the controller's log has listed during the request. DescribeQuorum must return one of those lists, with the
//! controller and its term as the leader. Any further observer must be a broker that the list lacks, with the first log
//! directory of its registration. Which brokers are listed, the offsets and the timestamps are not checked.
//!
//! Unlike Kafka, gregor probes the other controllers first, and returns `INVALID_REQUEST` if the new voters would have no
//! majority, or if another running controller has the node id. The model does not see the probes. It accepts that answer
//! if one of those voters or the leader has had a fault, or if a member has the node id with another directory. It requires
//! the refusal if too many of the new voters have been down, paused or isolated since before the request.
//!
//! Each committed change needs a request for it that has not been refused. With `controller.quorum.auto.join.enable`,
//! that can be a controller's own, which also removes the voter that has its node id. A controller that has been a voter does
//! not ask again before it restarts, so that a removal lasts.

use super::{
    ReferenceModel,
    envelopes::{self, UNDECIDED},
};
use crate::{
    event::{ClusterEvent, RequestId},
    invariants::{AnyEvent, EventKind, Invariant, Ledger, ObservedEvent, Verdict},
    ledger::ServedRequest,
    time::SimTime,
};
use collections::{SortedMap, SortedSet};
use metadata::event::{ControllerEvent, QuorumMembers, RaftEntryId};
use protocol::{
    api::{self, ApiKey},
    error_code::ErrorCode,
    ids::{BrokerId, DirectoryId, MetadataOffset},
    messages::{
        AddRaftVoterRequest, DescribeQuorumRequest, RemoveRaftVoterRequest, UnregisterControllerRequest,
        describe_quorum_response::ReplicaState,
    },
    wording::comma_list,
};
use std::time::Duration;

/// Compares the changes of voters, and the responses about them, with the requests and the Raft log.
pub const INVARIANT: Invariant = Invariant {
    name: "voters_match_model",
    description: "the voters change exactly as requested, and each response about them follows from the Raft log",
    ..Invariant::model::<VoterModel>(&[EventKind::Handler, EventKind::Controller, EventKind::Simulator])
};

/// The name of the listener that simulated controllers use.
const VOTER_LISTENER: &str = "CONTROLLER";
/// The time within which a controller notices that it is a voter.
const NOTICE_TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
enum MemberChange {
    Add(BrokerId, DirectoryId),
    Remove(BrokerId, DirectoryId),
    Unregister(BrokerId),
}

impl MemberChange {
    /// Returns the members after the change, or the error that refuses it.
    fn apply(self, members: &QuorumMembers) -> Result<QuorumMembers, ErrorCode> {
        let is_static = members.voters.values().any(|directory| *directory == DirectoryId::ZERO);
        let mut next = members.clone();
        match self {
            Self::Add(..) | Self::Remove(..) if is_static => return Err(ErrorCode::UnsupportedVersion),
            Self::Add(id, _) if members.voters.contains_key(&id) => return Err(ErrorCode::DuplicateVoter),
            Self::Add(id, directory) => {
                next.observers.remove(&id);
                next.voters.insert(id, directory);
            }
            Self::Remove(id, directory) if members.voters.get(&id) == Some(&directory) && members.voters.len() > 1 => {
                next.voters.remove(&id);
                next.observers.insert(id, directory);
            }
            Self::Remove(..) => return Err(ErrorCode::VoterNotFound),
            Self::Unregister(id) if members.voters.contains_key(&id) => return Err(ErrorCode::InvalidRequest),
            Self::Unregister(id) => {
                next.observers.remove(&id).ok_or(ErrorCode::ControllerIdNotRegistered)?;
            }
        }
        Ok(next)
    }

    fn explains(self, before: &QuorumMembers, after: &QuorumMembers) -> bool {
        self.apply(before).as_ref() == Ok(after)
    }

    /// Returns whether the probes of `leader` can have given it a reason for `INVALID_REQUEST`.
    fn may_fail_probes(self, ledger: &Ledger, leader: BrokerId, members: &QuorumMembers) -> bool {
        if let Self::Add(id, directory) = self {
            let listed = members.voters.get(&id).or(members.observers.get(&id));
            if listed.is_some_and(|listed| listed.is_assigned() && *listed != directory) {
                return true;
            }
        }
        let (Self::Add(..) | Self::Remove(..), Ok(next)) = (self, self.apply(members)) else { return false };
        let needed: Vec<BrokerId> = next.voters.into_keys().chain([leader]).collect();
        ledger.undisturbed(SimTime::START).on(&needed).since > SimTime::START
    }
}

/// Returns the change that a request asks for, or the error that it gets whatever the members are.
fn requested_change(ledger: &Ledger, served: &ServedRequest) -> Option<Result<MemberChange, ErrorCode>> {
    if let Some(request) = envelopes::request::<UnregisterControllerRequest>(served) {
        return Some(Ok(MemberChange::Unregister(BrokerId(request.controller_id))));
    }
    if let Some(request) = envelopes::request::<RemoveRaftVoterRequest>(served) {
        let directory = DirectoryId(request.voter_directory_id);
        let is_complete = request.voter_id >= 0 && directory.is_assigned();
        let validated = validate(ledger, request.cluster_id.as_deref(), is_complete);
        return Some(validated.map(|()| MemberChange::Remove(BrokerId(request.voter_id), directory)));
    }

    let request = envelopes::request::<AddRaftVoterRequest>(served)?;
    let directory = DirectoryId(request.voter_directory_id);
    let listener = request.listeners.iter().find(|listener| listener.name.eq_ignore_ascii_case(VOTER_LISTENER));
    let has_endpoint = listener.is_some_and(|listener| !listener.host.is_empty());
    let is_complete = request.voter_id >= 0 && directory.is_assigned() && has_endpoint;
    let validated = validate(ledger, request.cluster_id.as_deref(), is_complete);
    Some(validated.map(|()| MemberChange::Add(BrokerId(request.voter_id), directory)))
}

fn validate(ledger: &Ledger, cluster_id: Option<&str>, is_complete: bool) -> Result<(), ErrorCode> {
    if cluster_id.is_some_and(|id| id != ledger.setup.cluster_id) {
        return Err(ErrorCode::InconsistentClusterId);
    }
    if is_complete { Ok(()) } else { Err(ErrorCode::InvalidRequest) }
}

fn answer_to_change(served: &ServedRequest) -> Option<ErrorCode> {
    let code = match envelopes::head(served)?.api_key {
        api::ADD_RAFT_VOTER => envelopes::response::<AddRaftVoterRequest>(served)?.error_code,
        api::REMOVE_RAFT_VOTER => envelopes::response::<RemoveRaftVoterRequest>(served)?.error_code,
        _ => envelopes::response::<UnregisterControllerRequest>(served)?.error_code,
    };
    Some(ErrorCode::from_wire(code)).filter(|code| !UNDECIDED.contains(code))
}

/// The members that a controller's log has listed during a request, oldest first.
struct ListedMembers {
    all: Vec<QuorumMembers>,
    /// How many of them the controller has applied. The others are not known to be committed.
    applied: usize,
}

impl ListedMembers {
    fn since(ledger: &Ledger, node: BrokerId, first: RaftEntryId) -> Self {
        let last = ledger.raft.applied_by(node);
        let mut all: Vec<_> = (first.index..=last.index).map(|index| members_at(ledger, index)).collect();
        all.dedup();
        let applied = all.len();

        for (entry, members) in ledger.raft.appended_after(last) {
            if entry.term == last.term {
                all.push(members.clone());
            }
        }
        Self { all, applied }
    }
}

/// Returns the committed members. The voters of a static quorum have the directory id zero, as on the wire.
fn members_at(ledger: &Ledger, index: u64) -> QuorumMembers {
    ledger.raft.members_at(index).cloned().unwrap_or_else(|| {
        let voters = ledger.setup.controller_ids().map(|id| (id, DirectoryId::ZERO)).collect();
        QuorumMembers { voters, observers: SortedMap::new() }
    })
}

/// A request that has not been refused, and has not succeeded yet.
struct OpenChange {
    change: MemberChange,
    received_at: SimTime,
    /// Whether a change was committed that nothing else has asked for.
    is_committed: bool,
}

#[derive(Default)]
struct VoterModel {
    open: SortedMap<RequestId, OpenChange>,
    /// The controllers that have asked to become voters, and when they first did.
    joining: SortedMap<(BrokerId, DirectoryId), SimTime>,
    /// When the voters last changed, or a node started.
    changed_at: SimTime,
    /// Whether the cluster has since been undisturbed for so long that each voter knows that it is one.
    are_votes_noticed: bool,
    /// The voters that were removed after they had noticed their vote, and have not restarted since.
    removed: SortedSet<BrokerId>,
}

impl VoterModel {
    fn check_committed(&mut self, ledger: &Ledger, index: u64, after: &QuorumMembers) -> Verdict {
        let Some(before) = index.checked_sub(1).and_then(|previous| ledger.raft.members_at(previous)) else {
            if after.voters.keys().copied().eq(ledger.setup.controller_ids()) {
                return Ok(());
            }
            return fail!(
                Quorum,
                "Raft entry {index} starts a dynamic quorum with other voters than configured: {after:?}"
            );
        };
        if before.voters == after.voters {
            return Ok(());
        }
        if std::mem::take(&mut self.are_votes_noticed) {
            let has_left = |id: &BrokerId| !after.voters.contains_key(id);
            let is_replaced = self.joins(before, after).next().is_some();
            self.removed.extend(before.voters.keys().copied().filter(|id| has_left(id) && !is_replaced));
            self.joining.retain(|(id, _), _| !self.removed.contains(id));
        }
        self.changed_at = ledger.now;
        if self.joins(before, after).next().is_some() {
            return Ok(());
        }

        let mut causes: Vec<_> = self.open.values_mut().filter(|open| open.change.explains(before, after)).collect();
        match &mut causes[..] {
            [] => {
                return fail!(Quorum, "Raft entry {index} changes {before:?} to {after:?}, which no request asks for");
            }
            [only] => only.is_committed = true,
            _ => {}
        }
        Ok(())
    }

    /// Returns the times of the controllers' own requests that ask for this change.
    fn joins(&self, before: &QuorumMembers, after: &QuorumMembers) -> impl Iterator<Item = SimTime> {
        let asks = |(id, directory): (BrokerId, DirectoryId)| match before.voters.get(&id) {
            Some(&old) => old != directory && MemberChange::Remove(id, old).explains(before, after),
            None => MemberChange::Add(id, directory).explains(before, after),
        };
        self.joining.iter().filter(move |(key, _)| asks(**key)).map(|(_, at)| *at)
    }

    /// Checks that a majority of the new voters can have answered the probes of a leader that appends a change.
    fn check_appended(&self, ledger: &Ledger, leader: BrokerId, entry: RaftEntryId, after: &QuorumMembers) -> Verdict {
        let before = entry.index.checked_sub(1).and_then(|previous| ledger.raft.members_at(previous));
        let Some(before) = before.filter(|before| before.voters != after.voters) else { return Ok(()) };
        let requests = self.open.values().filter(|open| open.change.explains(before, after));
        let Some(asked_at) = requests.map(|open| open.received_at).chain(self.joins(before, after)).min() else {
            return Ok(());
        };

        let is_silent = |id: &&BrokerId| **id != leader && ledger.health.silent_since(**id) < asked_at;
        let silent: Vec<_> = after.voters.keys().filter(is_silent).collect();
        if 2 * silent.len() >= after.voters.len() {
            let silent = comma_list(&silent);
            return fail!(Quorum, "controller {leader} appends the {after}, which have no majority without {silent}");
        }
        Ok(())
    }

    fn judge_change(&mut self, ledger: &Ledger, served: &ServedRequest, first: RaftEntryId) -> Verdict {
        let Some((requested, answer)) = requested_change(ledger, served).zip(answer_to_change(served)) else {
            return Ok(());
        };
        let change = match requested {
            Ok(change) => change,
            Err(code) if code == answer => return Ok(()),
            Err(code) => return fail!(Quorum, "returned {answer} for an invalid change of voters, instead of {code}"),
        };
        let is_committed = self.open.remove(&served.id).is_some_and(|open| open.is_committed);
        let ListedMembers { all, applied } = ListedMembers::since(ledger, served.node, first);

        if answer.is_none() {
            if all[..applied].windows(2).any(|pair| change.explains(&pair[0], &pair[1])) {
                return Ok(());
            }
            return fail!(Quorum, "confirmed {change:?} without committing it: its log has listed {all:?}");
        }
        if is_committed {
            return fail!(Quorum, "returned {answer} for {change:?}, but has committed it");
        }
        for members in &all {
            let is_probe_failure =
                answer == ErrorCode::InvalidRequest && change.may_fail_probes(ledger, served.node, members);
            if change.apply(members) == Err(answer) || is_probe_failure {
                return Ok(());
            }
        }
        fail!(Quorum, "returned {answer} for {change:?} without a reason: its log has listed {all:?}")
    }
}

fn judge_description(ledger: &Ledger, served: &ServedRequest, first: RaftEntryId) -> Verdict {
    let Some(response) = envelopes::response::<DescribeQuorumRequest>(served) else { return Ok(()) };
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let Some(quorum) = partitions.find(|partition| partition.error_code == 0) else { return Ok(()) };

    let node = served.node;
    let term = ledger.raft.applied_by(node).term;
    let leader = ledger.raft.active_in(term).filter(|_| !ledger.metadata.is_quorum_restored()).unwrap_or(node);
    if quorum.leader_id.0 != leader.0 || u64::try_from(quorum.leader_epoch) != Ok(term) {
        let named = format!("{} in term {}", quorum.leader_id.0, quorum.leader_epoch);
        return fail!(Quorum, "named the leader {named}, instead of {leader} in term {term}");
    }

    let described =
        QuorumMembers { voters: directories(&quorum.current_voters), observers: directories(&quorum.observers) };
    let has_directories = envelopes::head(served).is_some_and(|head| head.api_version >= 2);
    let mut listed = ListedMembers::since(ledger, node, first).all;
    for members in &mut listed {
        // Kafka's tools look for the leader among the voters, even if it is removed and about to hand over.
        if let Some(directory) = members.observers.remove(&node) {
            members.voters.insert(node, directory);
        }
        if !has_directories {
            for directory in members.voters.values_mut().chain(members.observers.values_mut()) {
                *directory = DirectoryId::ZERO;
            }
        }
    }
    let is_described = |members: &QuorumMembers| {
        let mut controllers = described.clone();
        controllers.observers.retain(|id, directory| {
            let is_member = members.voters.contains_key(id) || members.observers.contains_key(id);
            is_member || !is_broker(ledger, *id, has_directories.then_some(*directory))
        });
        controllers == *members
    };
    if listed.iter().any(is_described) {
        Ok(())
    } else {
        fail!(Quorum, "described {described:?}, but its log lists {listed:?}")
    }
}

/// Returns whether a broker has been registered with this id and, if there is one, this first log directory.
fn is_broker(ledger: &Ledger, id: BrokerId, directory: Option<DirectoryId>) -> bool {
    let mut registrations = ledger.metadata.images_back_to(MetadataOffset(0)).filter_map(|image| image.broker(id));
    registrations
        .any(|broker| directory.is_none_or(|first| broker.directories.first().copied().unwrap_or_default() == first))
}

fn directories(replicas: &[ReplicaState]) -> SortedMap<BrokerId, DirectoryId> {
    replicas.iter().map(|replica| (replica.replica_id.into(), DirectoryId(replica.replica_directory_id))).collect()
}

impl ReferenceModel for VoterModel {
    const APIS: &[ApiKey] =
        &[api::ADD_RAFT_VOTER, api::REMOVE_RAFT_VOTER, api::UNREGISTER_CONTROLLER, api::DESCRIBE_QUORUM, api::ENVELOPE];

    /// The last entry that the controller had applied when the request arrived.
    type Expected = Option<RaftEntryId>;

    fn before_poll(&mut self, ledger: &Ledger, served: &ServedRequest, first: &mut Self::Expected) {
        if first.is_some() {
            return;
        }
        *first = Some(ledger.raft.applied_by(served.node));
        if let Some(Ok(change)) = requested_change(ledger, served) {
            self.open.insert(served.id, OpenChange { change, received_at: served.received_at, is_committed: false });
        }
    }

    fn observe(
        &mut self,
        ledger: &Ledger,
        observed: &ObservedEvent<'_>,
        _cause: Option<(&ServedRequest, &mut Self::Expected)>,
    ) -> Verdict {
        if let AnyEvent::Simulator(ClusterEvent::Started { broker }) = observed.event {
            self.removed.remove(&BrokerId(*broker));
            self.changed_at = ledger.now;
            self.are_votes_noticed = false;
        }
        if !self.are_votes_noticed && ledger.raft.members_at(u64::MAX).is_some() {
            let undisturbed = ledger.undisturbed(self.changed_at).everywhere();
            self.are_votes_noticed = undisturbed.exceeds(NOTICE_TIME_MAX).is_some();
        }
        let AnyEvent::Controller(event) = observed.event else { return Ok(()) };
        let node = observed.broker;
        match event {
            ControllerEvent::JoinRequested { .. } if self.removed.contains(&node) => {
                fail!(Quorum, "controller {node} asks to become a voter again, although it was removed")
            }
            ControllerEvent::JoinRequested { directory_id } => {
                self.joining.entry((node, *directory_id)).or_insert(ledger.now);
                Ok(())
            }
            ControllerEvent::MembersAppended { entry, members } if ledger.raft.active_in(entry.term) == Some(node) => {
                self.check_appended(ledger, node, *entry, members)
            }
            ControllerEvent::EntryApplied { entry, members: Some(members) } if ledger.raft.has_new_members => {
                self.check_committed(ledger, entry.index, members)
            }
            _ => Ok(()),
        }
    }

    fn judge(&mut self, ledger: &Ledger, served: &ServedRequest, first: Self::Expected) -> Verdict {
        let first = first.expect("the first poll has set it");
        judge_description(ledger, served, first)?;
        self.judge_change(ledger, served, first)
    }
}

#[cfg(test)]
mod tests;
