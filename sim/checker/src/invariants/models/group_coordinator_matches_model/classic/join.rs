//! Pure. What a JoinGroup does to a classic group (`GroupMetadataManager.classicGroupJoinToClassicGroup`).

use super::{
    super::{
        answers::{Generation, GroupAnswer},
        changes::Change,
        group::Identity,
        operation::GroupOperation,
        timers::Timer,
    },
    ClassicMember, Phase, Protocols, millis, name_bytes, topics_in,
};
use crate::{event::RequestId, ledger::ServedRequest};
use groups::{classic::CONSUMER, ids::MemberId};
use protocol::{error_code::ErrorCode, messages::JoinGroupRequest};

/// The first version in which a new dynamic member must ask for its id first (KIP-394).
const MEMBER_ID_REQUIRED_SINCE: i16 = 4;
/// The first version in which a leader can be told to keep the assignment (KIP-814).
const SKIP_ASSIGNMENT_SINCE: i16 = 9;
/// How long the first JoinGroup of a member may wait (`CLASSIC_GROUP_NEW_MEMBER_JOIN_TIMEOUT_MS`).
const FIRST_JOIN_TIMEOUT_MS: u64 = 300_000;

/// A JoinGroup.
pub(in super::super) struct JoinFields<'a> {
    pub id: RequestId,
    version: i16,
    pub sender: Identity<'a>,
    pub protocol_type: &'a str,
    /// The member that the request describes.
    pub member: ClassicMember,
}

impl<'a> JoinFields<'a> {
    pub fn new(served: &ServedRequest, request: &'a JoinGroupRequest) -> Self {
        let sender = Identity::new(&request.member_id, request.group_instance_id.as_ref(), -1);
        let mut protocols = Protocols::new();
        for protocol in &request.protocols {
            if protocols.iter().all(|(name, _)| name != protocol.name.as_str()) {
                protocols.push((protocol.name.to_string(), protocol.metadata.clone()));
            }
        }

        // Version 0 has no rebalance timeout (KIP-62).
        let session_timeout_ms = millis(request.session_timeout_ms);
        let rebalance_timeout_ms = u64::try_from(request.rebalance_timeout_ms).unwrap_or(session_timeout_ms);
        let client_id = served.head.client_id.as_deref().unwrap_or_default();
        let member = ClassicMember {
            instance: sender.instance.map(Into::into),
            session_timeout_ms,
            rebalance_timeout_ms,
            protocols,
            name_bytes: name_bytes(client_id, &format!("/{}", served.peer.ip()), sender.instance),
            ..ClassicMember::default()
        };
        Self { id: served.id, version: served.version(), sender, protocol_type: request.protocol_type.as_str(), member }
    }

    /// Returns the instance id whose owner the sender replaces, as a restarted process does (KIP-345).
    pub fn claimed_instance(&self) -> Option<&'a str> {
        self.sender.instance.filter(|_| self.sender.member.is_empty())
    }

    pub fn needs_member_id(&self) -> bool {
        self.sender.member.is_empty() && self.sender.instance.is_none() && self.version >= MEMBER_ID_REQUIRED_SINCE
    }

    pub fn protocol_names(&self) -> impl Iterator<Item = &str> {
        self.member.protocols.iter().map(|(name, _)| name.as_str())
    }
}

impl GroupOperation<'_> {
    pub(in super::super) fn join_classic_group(&mut self, join: &JoinFields<'_>) -> Result<(), String> {
        let sender = MemberId::from(join.sender.member);
        let predecessor = self.classic().instance_owner(join.claimed_instance()).cloned();
        let place = predecessor.as_ref().unwrap_or(&sender);
        if !self.has_room_for(place) || !self.fits_in_record(place, join) {
            self.reject_surplus(&sender, join.id);
        } else if !self.supports(join, predecessor.as_ref()) {
            self.reject(join.id, ErrorCode::InconsistentGroupProtocol);
        } else if let Some(predecessor) = predecessor {
            self.replace_static_member(&predecessor, self.new_member_id()?, join);
        } else if join.needs_member_id() {
            self.classic_mut().pending.insert(join.id, None);
            self.start_timer(Timer::Pending(join.id), join.member.session_timeout_ms);
            self.reject(join.id, ErrorCode::MemberIdRequired);
        } else if sender.is_empty() {
            self.add_member(self.new_member_id()?, join);
        } else if join.sender.instance.is_none() && self.remove_pending(&sender) {
            self.add_member(sender, join);
        } else {
            self.rejoin(&sender, join);
        }
        Ok(())
    }

    /// Returns whether `group.max.size` lets a member join (`acceptJoiningMember`, KIP-389).
    fn has_room_for(&self, id: &MemberId) -> bool {
        let group = self.classic();
        let member = group.members.get(id);
        let size_max = self.settings.classic_size_max;
        match group.phase {
            Phase::Empty => true,
            Phase::PreparingRebalance => {
                member.is_some_and(|member| member.join.is_some()) || group.joining() < size_max
            }
            Phase::CompletingRebalance | Phase::Stable => member.is_some() || group.members.len() < size_max,
        }
    }

    fn fits_in_record(&self, place: &MemberId, join: &JoinFields<'_>) -> bool {
        let others = self.classic().members.iter().filter(|(id, _)| *id != place);
        let bytes: usize = others.map(|(_, member)| member.record_bytes()).sum();
        bytes + join.member.record_bytes() <= self.settings.record_bytes_max
    }

    /// Rejects a request that is one too many, and removes its sender. A member whose request is only too large stays.
    fn reject_surplus(&mut self, sender: &MemberId, request: RequestId) {
        self.reject(request, ErrorCode::GroupMaxSizeReached);
        if !self.classic().members.contains_key(sender) {
            self.remove_pending(sender);
        } else if !self.has_room_for(sender) {
            self.remove_classic_member(sender, "group-full");
        }
        self.complete_join_unless_delayed();
    }

    /// Returns whether the sender shares a protocol with all members (`ClassicGroup.supportsProtocols`).
    fn supports(&self, join: &JoinFields<'_>, predecessor: Option<&MemberId>) -> bool {
        let group = self.classic();
        let has_type = match group.phase {
            Phase::Empty => !join.protocol_type.is_empty(),
            _ => join.protocol_type == group.protocol_type,
        };
        has_type && join.protocol_names().any(|name| group.all_support(name, predecessor))
    }

    /// Source: `addMemberThenRebalanceOrCompleteJoin`.
    fn add_member(&mut self, id: MemberId, join: &JoinFields<'_>) {
        let group = self.classic_mut();
        if let Some(delay) = &mut group.initial_delay {
            delay.has_new_member = true;
        }
        if group.members.is_empty() {
            join.protocol_type.clone_into(&mut group.protocol_type);
            group.leader = Some(id.clone());
        }
        group.members.insert(id.clone(), ClassicMember { is_new: true, ..join.member.clone() });

        self.expect(Change::Admit(id.clone()));
        self.start_timer(Timer::FirstJoin(id.clone()), FIRST_JOIN_TIMEOUT_MS);
        self.wait_for_generation(&id, join.id);
        self.rebalance_or_complete_join(&["member-joined"]);
    }

    /// A member whose protocols are the same has only missed the response. But the leader of a stable group rejoins
    /// because it has seen new partitions (`classicGroupJoinExistingMember`).
    fn rejoin(&mut self, id: &MemberId, join: &JoinFields<'_>) {
        let group = self.classic();
        let error = group.validate(join.sender);
        if !error.is_none() {
            return self.reject(join.id, error);
        }

        let is_unchanged = group.members[id].protocols == join.member.protocols;
        let reason = match group.phase {
            Phase::CompletingRebalance if is_unchanged => None,
            Phase::Stable if is_unchanged => group.is_leader(id).then_some("leader-rejoined"),
            _ => Some("member-metadata-changed"),
        };
        let Some(reason) = reason else { return self.answer(join.id, GroupAnswer::Joined(group.generation_for(id))) };

        let member = self.member_mut(id);
        member.protocols.clone_from(&join.member.protocols);
        member.session_timeout_ms = join.member.session_timeout_ms;
        member.rebalance_timeout_ms = join.member.rebalance_timeout_ms;
        self.wait_for_generation(id, join.id);
        self.rebalance_or_complete_join(&[reason]);
    }

    /// Source: `updateStaticMemberThenRebalanceOrCompleteJoin`, KIP-345.
    fn replace_static_member(&mut self, old: &MemberId, new: MemberId, join: &JoinFields<'_>) {
        self.expect(Change::Replace { old: old.clone(), new: new.clone() });
        self.reject_waiting(old, ErrorCode::FencedInstanceId);
        self.live.timers.cancel_all_of(old);

        let group = self.classic_mut();
        let old_leader = group.leader.clone().unwrap_or_default();
        let predecessor = group.members.remove(old).expect("the instance id has an owner");
        let successor = ClassicMember { assignment: predecessor.assignment.clone(), ..join.member.clone() };
        let has_same_topics = group.protocol_type != CONSUMER
            || topics_in(&group.metadata_of(&predecessor)) == topics_in(&group.metadata_of(&successor));
        group.members.insert(new.clone(), successor);
        if old_leader == *old {
            group.leader = Some(new.clone());
        }
        if group.unsynced.remove(old) {
            group.unsynced.insert(new.clone());
        }
        self.renew_classic_session(&new);

        let group = self.classic();
        let reason = match group.phase {
            Phase::Stable if group.select_protocol() != group.protocol.as_deref() => "assignor-changed",
            Phase::Stable if !has_same_topics => "subscription-changed",
            Phase::Stable => return self.keep_generation(&new, old_leader, join),
            // The leader assigns partitions to the old member id.
            _ => "static-member-replaced",
        };
        self.wait_for_generation(&new, join.id);
        self.rebalance_or_complete_join(&[reason]);
    }

    /// Lets a static member return without a rebalance. A client that would compute an assignment for nothing must not
    /// learn that it is the leader (KIP-814).
    fn keep_generation(&mut self, id: &MemberId, old_leader: MemberId, join: &JoinFields<'_>) {
        let group = self.classic();
        let generation = if join.version >= SKIP_ASSIGNMENT_SINCE {
            Generation { skips_assignment: group.is_leader(id), ..group.generation_for(id) }
        } else {
            Generation { leader: old_leader, members: Vec::new(), ..group.generation_for(id) }
        };
        self.record = Some(group.stored());
        self.answer(join.id, GroupAnswer::Joined(generation));
    }

    /// Holds a JoinGroup until the join phase ends. It takes the place of the member's earlier request.
    pub(in super::super) fn wait_for_generation(&mut self, id: &MemberId, request: RequestId) {
        self.reject_waiting(id, ErrorCode::RebalanceInProgress);
        self.member_mut(id).join = Some(request);
    }
}
