//! Pure. The members and pending members of a classic group, with their pending requests and session deadlines.
//!
//! This module keeps its counters and indexes consistent, and contains no protocol rules. Operations are logarithmic in
//! the number of members, except for [`Members::ids`] and those documented as linear.

use super::millis;
use crate::decision::GroupMember;
use crate::effects::Ticket;
use crate::ids::{InstanceId, MemberId};
use bytes::Bytes;
use collections::{SortedMap, SortedSet};
use instrumentation::mutant;
use protocol::error_code::ErrorCode;
use protocol::ids::MonotonicMillis;

/// A member of a classic group (`ClassicGroupMember`).
#[derive(Clone, Debug, Default)]
pub(super) struct Member {
    /// The `group.instance.id` of a static member.
    pub(super) instance: Option<InstanceId>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) session_timeout_ms: i32,
    /// The supported protocols in order of preference, without duplicate names.
    pub(super) protocols: Vec<(String, Bytes)>,
    pub(super) assignment: Bytes,
    /// Whether the member's first JoinGroup is still pending.
    pub(super) is_new: bool,
    /// The member's pending JoinGroup.
    pub(super) join: Option<Ticket>,
    /// The member's pending SyncGroup.
    pub(super) sync: Option<Ticket>,
    /// The session deadline; `None` if it passed while the member had a pending request.
    pub(super) session_deadline: Option<MonotonicMillis>,
    /// The timeout from which that deadline was computed.
    pub(super) running_timeout_ms: i32,
}

impl Member {
    /// Returns the member's metadata for a protocol.
    pub(super) fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols.iter().find(|(name, _)| name == protocol).map(|(_, metadata)| metadata)
    }

    /// Whether the member has a pending JoinGroup.
    pub(super) fn is_joining(&self) -> bool {
        self.join.is_some()
    }

    /// Whether the member has a pending JoinGroup or SyncGroup.
    pub(super) fn has_pending_request(&self) -> bool {
        self.join.is_some() || self.sync.is_some()
    }

    /// Returns an upper bound on the member's size in the group's record, without its assignment.
    fn record_bytes(&self) -> usize {
        record_bytes(&self.client_id, &self.client_host, self.instance.as_deref(), &self.protocols)
    }

    /// Whether the session is exempt from expiration because the member has a pending request. A new member is never
    /// exempt: its first JoinGroup has a timeout (`ClassicGroupMember.hasSatisfiedHeartbeat`).
    #[mutant("session-expires-during-join", self.has_pending_request() => false)]
    fn is_exempt(&self) -> bool {
        !self.is_new && self.has_pending_request()
    }
}

/// Returns an upper bound on a member's size in the group's record. The client id and the instance id count twice,
/// because one of them is the prefix of the member id; the overhead covers the UUID and the fixed-size fields.
pub(crate) fn record_bytes(
    client_id: &str,
    client_host: &str,
    instance: Option<&str>,
    protocols: &[(String, Bytes)],
) -> usize {
    const OVERHEAD: usize = 100;
    let protocols: usize = protocols.iter().map(|(name, metadata)| name.len() + metadata.len()).sum();
    OVERHEAD + 2 * (client_id.len() + instance.map_or(0, str::len)) + client_host.len() + protocols
}

/// The owner of an expired session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ExpiredSession {
    /// A member that sent no heartbeat in time.
    Member(MemberId),
    /// A pending member that did not rejoin with its member id in time. It is already removed.
    Pending(MemberId),
}

/// The members and pending members of a group.
#[derive(Clone, Debug, Default)]
pub(super) struct Members {
    members: SortedMap<MemberId, Member>,
    /// The member id of each static member, by instance id.
    instances: SortedMap<InstanceId, MemberId>,
    /// The pending members, each with its deadline for rejoining with the member id (KIP-394).
    pending: SortedMap<MemberId, MonotonicMillis>,
    /// The number of members that support each protocol.
    protocol_counts: SortedMap<String, usize>,
    /// The number of pending JoinGroup requests.
    joining: usize,
    /// An upper bound on the members' size in the group's record, in bytes, without their assignments.
    record_bytes: usize,
    /// The deadlines of members and pending members, earliest first.
    deadlines: SortedSet<(MonotonicMillis, MemberId)>,
}

impl Members {
    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) fn get(&self, member: &MemberId) -> Option<&Member> {
        self.members.get(member)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&MemberId, &Member)> {
        self.members.iter()
    }

    pub(super) fn ids(&self) -> Vec<MemberId> {
        self.members.keys().cloned().collect()
    }

    pub(super) fn first(&self) -> Option<&MemberId> {
        self.members.keys().next()
    }

    /// Returns the member id of the static member with this instance id.
    pub(super) fn by_instance(&self, instance: &InstanceId) -> Option<&MemberId> {
        self.instances.get(instance)
    }

    /// Returns the number of pending JoinGroup requests.
    pub(super) fn joining(&self) -> usize {
        self.joining
    }

    /// Whether every member has a pending JoinGroup, and there are no pending members
    /// (`ClassicGroup.hasAllMembersJoined`).
    pub(super) fn all_joined(&self) -> bool {
        self.members.len() == self.joining && self.pending.is_empty()
    }

    /// Returns the largest rebalance timeout of any member, in milliseconds. Linear in the number of members.
    #[mutant("rebalance-waits-for-session", member.rebalance_timeout_ms => member.rebalance_timeout_ms.max(member.session_timeout_ms))]
    pub(super) fn rebalance_timeout(&self) -> u64 {
        self.members.values().map(|member| millis(member.rebalance_timeout_ms)).max().unwrap_or(0)
    }

    /// Validates a member id and instance id (`ClassicGroup.validateMember`).
    ///
    /// # Errors
    /// `FENCED_INSTANCE_ID` if the instance id belongs to another member, `UNKNOWN_MEMBER_ID` if either id is unknown.
    pub(super) fn check(&self, member: &MemberId, instance: Option<&InstanceId>) -> Result<(), ErrorCode> {
        match instance.map(|instance| self.instances.get(instance)) {
            Some(None) => Err(ErrorCode::UnknownMemberId),
            Some(Some(current)) if current != member => Err(ErrorCode::FencedInstanceId),
            Some(Some(_)) | None if !self.members.contains_key(member) => Err(ErrorCode::UnknownMemberId),
            Some(Some(_)) | None => Ok(()),
        }
    }

    /// Whether at least one of these protocols is supported by every member other than `except`.
    pub(super) fn all_support_one_of(&self, protocols: &[(String, Bytes)], except: Option<&MemberId>) -> bool {
        let excepted = except.and_then(|id| self.members.get(id));
        protocols.iter().any(|(name, _)| {
            let supporters = self.protocol_counts.get(name).copied().unwrap_or(0);
            let excepted_lacks = excepted.is_some_and(|member| member.metadata(name).is_none());
            supporters + usize::from(excepted_lacks) == self.members.len()
        })
    }

    /// Returns an upper bound on the members' size in the group's record, without their assignments.
    pub(super) fn record_bytes(&self) -> usize {
        self.record_bytes
    }

    /// Like [`Self::record_bytes`], but excludes this member.
    pub(super) fn record_bytes_without(&self, member: &MemberId) -> usize {
        self.record_bytes - self.members.get(member).map_or(0, Member::record_bytes)
    }

    /// Selects the protocol by vote: each member votes for its most preferred protocol among those that all support,
    /// and ties go to the first by name (`ClassicGroup.selectProtocol`). Returns `None` without members. Linear in the
    /// number of members.
    pub(super) fn select_protocol(&self) -> Option<&str> {
        let mut votes = SortedMap::<&str, usize>::new();
        for member in self.members.values() {
            *votes.entry(self.vote_of(member)).or_default() += 1;
        }

        let most_votes = *votes.values().max()?;
        let (winner, _) = votes.into_iter().find(|(_, count)| *count == most_votes)?;
        Some(winner)
    }

    /// Returns the first of the member's protocols that all members support.
    fn vote_of<'a>(&self, member: &'a Member) -> &'a str {
        let mut names = member.protocols.iter().map(|(name, _)| name.as_str());
        let vote = names.find(|name| self.protocol_counts.get(*name) == Some(&self.members.len()));
        vote.expect("all members share a protocol")
    }

    /// Adds a member, which may have been pending. Asserts that its member id and instance id are unused, and that it
    /// has no pending request and no session deadline.
    pub(super) fn add(&mut self, id: MemberId, member: Member) {
        assert_eq!(
            (member.join, member.sync, member.session_deadline),
            (None, None, None),
            "new member {id} has a pending request or a session deadline"
        );
        self.remove_pending(&id);
        if let Some(instance) = &member.instance {
            let other = self.instances.insert(instance.clone(), id.clone());
            assert_eq!(other, None, "instance id {instance} is already in use");
        }
        self.count_protocols(&member.protocols);
        self.record_bytes += member.record_bytes();
        let other = self.members.insert(id.clone(), member);
        assert!(other.is_none(), "{id} is already a member");
    }

    /// Removes a member or a pending member. Asserts that it has no pending request.
    pub(super) fn remove(&mut self, id: &MemberId) {
        self.remove_pending(id);
        let Some(member) = self.members.remove(id) else { return };
        assert_eq!((member.join, member.sync), (None, None), "removed member {id} has a pending request");
        if let Some(deadline) = member.session_deadline {
            self.deadlines.remove(&(deadline, id.clone()));
        }
        if let Some(instance) = &member.instance {
            self.instances.remove(instance);
        }
        self.uncount_protocols(&member.protocols);
        self.record_bytes -= member.record_bytes();
    }

    /// Gives a static member the member id, the client id and the host of its successor. The caller must restart its
    /// session under the new id. Asserts that the member exists and has no pending request.
    pub(super) fn rename(&mut self, from: &MemberId, to: &GroupMember) {
        let mut member = self.members.get(from).cloned().expect("an instance id maps to an existing member");
        self.remove(from);
        member.session_deadline = None;
        member.is_new = false;
        member.client_id.clone_from(&to.client_id);
        member.client_host.clone_from(&to.host);
        self.add(to.id.clone(), member);
    }

    /// Replaces a member's protocols and timeouts.
    pub(super) fn update(
        &mut self,
        id: &MemberId,
        protocols: Vec<(String, Bytes)>,
        session_timeout_ms: i32,
        rebalance_timeout_ms: i32,
    ) {
        self.count_protocols(&protocols);
        let member = self.member(id);
        member.session_timeout_ms = session_timeout_ms;
        member.rebalance_timeout_ms = rebalance_timeout_ms;
        let bytes_before = member.record_bytes();
        let before = std::mem::replace(&mut member.protocols, protocols);
        let bytes_after = member.record_bytes();
        self.record_bytes = self.record_bytes - bytes_before + bytes_after;
        self.uncount_protocols(&before);
    }

    pub(super) fn assign(&mut self, id: &MemberId, assignment: Bytes) {
        self.member(id).assignment = assignment;
    }

    /// Marks that the member's first JoinGroup has its response, so that the member can send requests again.
    pub(super) fn clear_new(&mut self, id: &MemberId) {
        self.member(id).is_new = false;
    }

    /// Registers the member's pending JoinGroup, and returns the one that it replaces.
    pub(super) fn begin_join(&mut self, id: &MemberId, ticket: Ticket) -> Option<Ticket> {
        let earlier = self.member(id).join.replace(ticket);
        self.joining += usize::from(earlier.is_none());
        earlier
    }

    /// Removes and returns the member's pending JoinGroup.
    pub(super) fn end_join(&mut self, id: &MemberId) -> Option<Ticket> {
        let ticket = self.member(id).join.take();
        self.joining -= usize::from(ticket.is_some());
        ticket
    }

    /// Registers the member's pending SyncGroup, and returns the one that it replaces.
    pub(super) fn begin_sync(&mut self, id: &MemberId, ticket: Ticket) -> Option<Ticket> {
        self.member(id).sync.replace(ticket)
    }

    /// Removes and returns the member's pending SyncGroup.
    pub(super) fn end_sync(&mut self, id: &MemberId) -> Option<Ticket> {
        self.member(id).sync.take()
    }

    /// Returns the number of pending members.
    pub(super) fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Returns the first of the pending members.
    pub(super) fn first_pending(&self) -> Option<&MemberId> {
        self.pending.keys().next()
    }

    /// Whether this member id was issued to a client that has not rejoined with it yet.
    pub(super) fn is_pending(&self, id: &MemberId) -> bool {
        self.pending.contains_key(id)
    }

    /// Adds a pending member that must rejoin by `until`. Asserts that the member id is unused.
    pub(super) fn add_pending(&mut self, id: MemberId, until: MonotonicMillis) {
        assert!(!self.members.contains_key(&id) && !self.pending.contains_key(&id), "member id {id} is already in use");
        self.deadlines.insert((until, id.clone()));
        self.pending.insert(id, until);
    }

    fn remove_pending(&mut self, id: &MemberId) {
        if let Some(until) = self.pending.remove(id) {
            self.deadlines.remove(&(until, id.clone()));
        }
    }

    /// Restarts the member's session timeout.
    pub(super) fn keep_alive(&mut self, id: &MemberId, now: MonotonicMillis) {
        let timeout_ms = self.member(id).session_timeout_ms;
        self.keep_alive_for(id, now, timeout_ms);
    }

    /// Sets the member's session deadline to `timeout_ms` from now.
    pub(super) fn keep_alive_for(&mut self, id: &MemberId, now: MonotonicMillis, timeout_ms: i32) {
        let deadline = now.plus(millis(timeout_ms));
        self.member(id).running_timeout_ms = timeout_ms;
        if let Some(before) = self.member(id).session_deadline.replace(deadline) {
            self.deadlines.remove(&(before, id.clone()));
        }
        self.deadlines.insert((deadline, id.clone()));
    }

    /// Returns the earliest deadline of a member or pending member.
    pub(super) fn next_deadline(&self) -> Option<MonotonicMillis> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    /// Expires the earliest deadline, which must exist. Returns `None` if the member is exempt until its pending
    /// request completes.
    pub(super) fn expire_next(&mut self) -> Option<ExpiredSession> {
        let (_, id) = self.deadlines.pop_first().expect("a deadline exists");
        if self.pending.remove(&id).is_some() {
            return Some(ExpiredSession::Pending(id));
        }
        let member = self.member(&id);
        member.session_deadline = None;
        (!member.is_exempt()).then_some(ExpiredSession::Member(id))
    }

    fn member(&mut self, id: &MemberId) -> &mut Member {
        self.members.get_mut(id).expect("the caller checked that the member exists")
    }

    fn count_protocols(&mut self, protocols: &[(String, Bytes)]) {
        for (name, _) in protocols {
            *self.protocol_counts.entry(name.clone()).or_default() += 1;
        }
    }

    fn uncount_protocols(&mut self, protocols: &[(String, Bytes)]) {
        for (name, _) in protocols {
            let count = self.protocol_counts.get_mut(name).expect("the protocol was counted when the member joined");
            *count -= 1;
            if *count == 0 {
                self.protocol_counts.remove(name);
            }
        }
    }
}

#[cfg(test)]
impl Members {
    /// Checks all counters and indexes against the members.
    pub(super) fn assert_consistent(&self) {
        let mut protocol_counts = SortedMap::<String, usize>::new();
        let mut deadlines = SortedSet::new();
        let mut instances = SortedMap::new();
        let mut record_bytes = 0;
        let mut joining = 0;
        for (id, member) in &self.members {
            assert!(member.session_deadline.is_some() || member.is_exempt(), "the session of {id} can never expire");
            assert!(member.join.is_none() || member.sync.is_none(), "{id} has both a pending join and a pending sync");
            assert!(!self.pending.contains_key(id), "{id} is both a member and a pending member");

            for (name, _) in &member.protocols {
                *protocol_counts.entry(name.clone()).or_default() += 1;
            }
            if let Some(deadline) = member.session_deadline {
                deadlines.insert((deadline, id.clone()));
            }
            if let Some(instance) = &member.instance {
                instances.insert(instance.clone(), id.clone());
            }
            if member.join.is_some() {
                joining += 1;
            }
            record_bytes += member.record_bytes();
        }
        for (id, deadline) in &self.pending {
            deadlines.insert((*deadline, id.clone()));
        }

        assert_eq!(self.protocol_counts, protocol_counts);
        assert_eq!(self.record_bytes, record_bytes);
        assert_eq!(self.deadlines, deadlines);
        assert_eq!(self.joining, joining);
        assert_eq!(self.instances, instances);
    }

    /// Returns the number of pending SyncGroup requests.
    pub(super) fn syncing(&self) -> usize {
        self.members.values().filter(|member| member.sync.is_some()).count()
    }
}
