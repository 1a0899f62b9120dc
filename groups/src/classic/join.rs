//! Pure. JoinGroup: somebody becomes a member, or a member says that it is ready for the next generation.

use super::members::{Member, record_bytes};
use super::messages::{DelayedResponse, JoinMember, JoinRequest, JoinResponse, rebalance_timeout_ms};
use super::{ClassicGroup, ClassicGroupState, SyncResponse, Timestamps, millis};
use crate::effects::{Effects, Ticket};
use crate::ids::MemberId;
use bytes::Bytes;
use protocol::error_code::ErrorCode;
use protocol::ids::{MonotonicMillis, WallMillis};
use uuid::Uuid;

impl ClassicGroup {
    /// Answers a JoinGroup at once, or keeps its ticket until the members are complete.
    ///
    /// `fresh` is random, and becomes part of the member id of one that has none yet. A member whose earlier JoinGroup still
    /// waits is answered there with `REBALANCE_IN_PROGRESS`, which its client may try again; Kafka never answers it.
    ///
    /// As `GroupMetadataManager.classicGroupJoinToClassicGroup`, with the check of the session timeout that Kafka makes in
    /// `GroupCoordinatorService.joinGroup`.
    pub fn join(
        &mut self,
        mut request: JoinRequest,
        ticket: Ticket,
        random: Uuid,
        now: MonotonicMillis,
        wall: WallMillis,
    ) -> Effects<DelayedResponse> {
        request.protocols = distinct(request.protocols);
        request.rebalance_timeout_ms = rebalance_timeout_ms(request.rebalance_timeout_ms, request.session_timeout_ms);
        let at = Timestamps { now, wall };
        let mut out = Effects::default();
        match self.check_join(&request) {
            Ok(()) => self.admit(request, ticket, random, at, &mut out),
            // A member whose request is only too large stays as it was.
            Err(ErrorCode::GroupMaxSizeReached)
                if !self.has_room_for(&request.member) || self.members.get(&request.member).is_none() =>
            {
                reject(MemberId::default(), ErrorCode::GroupMaxSizeReached, ticket, &mut out);
                self.remove_member(&request.member);
                // Kafka leaves the rest to the rebalance timeout, though nobody else may be waited for.
                self.maybe_complete_join(at, &mut out);
            }
            Err(error) => reject(request.member, error, ticket, &mut out),
        }
        self.assert_invariants();
        out
    }

    /// Whether somebody with such wishes may be a member at all.
    fn check_join(&self, request: &JoinRequest) -> Result<(), ErrorCode> {
        let allowed = self.config.min_session_timeout_ms..=self.config.max_session_timeout_ms;
        if !allowed.contains(&request.session_timeout_ms) {
            return Err(ErrorCode::InvalidSessionTimeout);
        }
        if self.state == ClassicGroupState::Dead {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        if !self.has_room_for(&request.member) || !self.fits_in_record(request) {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        if !self.supports(&request.protocol_type, &request.protocols) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(())
    }

    /// Whether one more may join, or this member again (KIP-389, `GroupMetadataManager.acceptJoiningMember`).
    ///
    /// While a rebalance is prepared, those that wait are counted rather than the members: a group that was loaded with too
    /// many members loses the ones that join last.
    fn has_room_for(&self, member: &MemberId) -> bool {
        let known = self.members.get(member);
        match self.state {
            ClassicGroupState::Empty | ClassicGroupState::Dead => true,
            ClassicGroupState::PreparingRebalance => {
                known.is_some_and(Member::is_joining) || self.members.joining() < self.config.max_size
            }
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                known.is_some() || self.members.len() < self.config.max_size
            }
        }
    }

    /// Whether what the members say fits into a record together with this. Kafka finds out when the group is stable, and has it
    /// begin again, for ever.
    fn fits_in_record(&self, request: &JoinRequest) -> bool {
        let bytes = record_bytes(&request.client_id, &request.client_host, &request.protocols);
        self.members.record_bytes_without(&request.member) + bytes <= self.config.record_bytes_max
    }

    /// Whether the members could go on together with one that speaks these protocols: it is of their kind, and speaks one
    /// that they all speak (`ClassicGroup.supportsProtocols`).
    fn supports(&self, protocol_type: &str, protocols: &[(String, Bytes)]) -> bool {
        match self.state {
            ClassicGroupState::Empty => !protocol_type.is_empty() && !protocols.is_empty(),
            ClassicGroupState::PreparingRebalance
            | ClassicGroupState::CompletingRebalance
            | ClassicGroupState::Stable
            | ClassicGroupState::Dead => {
                self.protocol_type.as_deref() == Some(protocol_type) && self.members.all_support_one_of(protocols)
            }
        }
    }

    /// A member id, if there is none, and then whatever the request means of somebody with that id.
    fn admit(
        &mut self,
        request: JoinRequest,
        ticket: Ticket,
        random: Uuid,
        at: Timestamps,
        out: &mut Effects<DelayedResponse>,
    ) {
        if !request.member.is_empty() {
            if request.instance.is_none() && self.members.is_pending(&request.member) {
                self.add(request.member.clone(), request, ticket, at, out);
            } else {
                self.rejoin(request, ticket, at, out);
            }
            return;
        }
        let id = generate_member_id(request.instance.as_deref().unwrap_or(&request.client_id), random);
        match &request.instance {
            Some(instance) => match self.members.by_instance(instance).cloned() {
                Some(old) => self.replace(&old, id, request, ticket, at, out),
                None => self.add(id, request, ticket, at, out),
            },
            None if request.member_id_required => {
                self.members.add_pending(id.clone(), at.now.plus(millis(request.session_timeout_ms)));
                reject(id, ErrorCode::MemberIdRequired, ticket, out);
            }
            None => self.add(id, request, ticket, at, out),
        }
    }

    /// Somebody becomes a member (`GroupMetadataManager.addMemberThenRebalanceOrCompleteJoin`).
    ///
    /// It does not know its id before it is answered and so cannot say that it lives: its join may wait for as long as
    /// `new_member_join_timeout_ms`, whatever its session timeout is.
    fn add(
        &mut self,
        id: MemberId,
        request: JoinRequest,
        ticket: Ticket,
        at: Timestamps,
        out: &mut Effects<DelayedResponse>,
    ) {
        if let Some(phase) = &mut self.join_phase {
            phase.member_added();
        }
        if self.members.is_empty() {
            self.protocol_type = Some(request.protocol_type);
        }
        self.leader.get_or_insert_with(|| id.clone());
        let member = Member {
            instance: request.instance,
            client_id: request.client_id,
            client_host: request.client_host,
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            session_timeout_ms: request.session_timeout_ms,
            protocols: request.protocols,
            is_new: true,
            ..Member::default()
        };
        self.members.add(id.clone(), member);
        self.members.begin_join(&id, ticket);
        self.members.keep_alive_for(&id, at.now, self.config.new_member_join_timeout_ms);
        self.prepare_or_complete(at, out);
    }

    /// A member joins again (`GroupMetadataManager.classicGroupJoinExistingMember`).
    ///
    /// Where nothing has changed, it may only have lost the answer, and is told of the generation that there is. A leader of a
    /// stable group wants another assignment though, for reasons that it need not give.
    fn rejoin(&mut self, request: JoinRequest, ticket: Ticket, at: Timestamps, out: &mut Effects<DelayedResponse>) {
        let id = request.member.clone();
        if let Err(error) = self.members.check(&id, request.instance.as_ref()) {
            reject(id, error, ticket, out);
            return;
        }
        let unchanged = self.members.get(&id).is_some_and(|member| member.protocols == request.protocols);
        let needs_rebalance = match self.state {
            ClassicGroupState::PreparingRebalance => true,
            ClassicGroupState::CompletingRebalance => !unchanged,
            ClassicGroupState::Stable => !unchanged || self.is_leader(&id),
            ClassicGroupState::Empty | ClassicGroupState::Dead => {
                unreachable!("a group that is {} has no member {id}", self.state)
            }
        };
        if needs_rebalance {
            self.update_from(&id, request);
            self.wait_for_join(&id, ticket, out);
            self.prepare_or_complete(at, out);
        } else {
            out.responses.push((ticket, DelayedResponse::Join(self.join_response(&id))));
        }
    }

    /// A static member has started again, and takes its place under another member id
    /// (`ClassicGroup.replaceStaticMember`, `GroupMetadataManager.updateStaticMemberThenRebalanceOrCompleteJoin`, KIP-345).
    ///
    /// Whoever still waits under the old id is fenced. A stable group need not rebalance, as long as it would still choose the
    /// same protocol; it records who the member is now. While an assignment is being made, the leader knows the old id only,
    /// so that it has to be made again.
    fn replace(
        &mut self,
        old: &MemberId,
        id: MemberId,
        request: JoinRequest,
        ticket: Ticket,
        at: Timestamps,
        out: &mut Effects<DelayedResponse>,
    ) {
        let old_leader = self.leader.clone().unwrap_or_default();
        let may_skip_assignment = request.may_skip_assignment;
        self.fence(old, out);
        self.members.rename(old, id.clone());
        if self.is_leader(old) {
            self.leader = Some(id.clone());
        }
        if self.pending_sync.remove(old) {
            self.pending_sync.insert(id.clone());
        }
        self.update_from(&id, request);
        self.members.keep_alive(&id, at.now);
        match self.state {
            ClassicGroupState::Stable if self.members.select_protocol() == self.protocol.as_deref() => {
                self.subscribed = self.subscribed_topics();
                out.records.push(self.record());
                let response = if may_skip_assignment {
                    JoinResponse { skip_assignment: self.is_leader(&id), ..self.join_response(&id) }
                } else {
                    // A client that cannot be told to skip the assignment is not told that it leads.
                    JoinResponse { leader: old_leader, members: Vec::new(), ..self.join_response(&id) }
                };
                out.responses.push((ticket, DelayedResponse::Join(response)));
            }
            ClassicGroupState::Stable
            | ClassicGroupState::CompletingRebalance
            | ClassicGroupState::PreparingRebalance => {
                self.wait_for_join(&id, ticket, out);
                self.prepare_or_complete(at, out);
            }
            ClassicGroupState::Empty | ClassicGroupState::Dead => {
                unreachable!("a group that is {} has no member {old}", self.state)
            }
        }
    }

    /// Answers what waits under a member id that another takes over.
    fn fence(&mut self, old: &MemberId, out: &mut Effects<DelayedResponse>) {
        self.fail_pending(old, old, ErrorCode::FencedInstanceId, out);
    }

    /// What a member says of itself when it joins again.
    fn update_from(&mut self, id: &MemberId, request: JoinRequest) {
        self.members.update(id, request.protocols, request.session_timeout_ms, request.rebalance_timeout_ms);
    }

    /// Keeps a member's JoinGroup until the next generation begins. An assignment that it waits for never comes.
    fn wait_for_join(&mut self, id: &MemberId, ticket: Ticket, out: &mut Effects<DelayedResponse>) {
        if let Some(earlier) = self.members.begin_join(id, ticket) {
            reject(id.clone(), ErrorCode::RebalanceInProgress, earlier, out);
        }
        if let Some(earlier) = self.members.end_sync(id) {
            out.responses
                .push((earlier, DelayedResponse::Sync(SyncResponse::rejected(ErrorCode::RebalanceInProgress))));
        }
    }

    /// What a member is told of the generation that there is; the leader of everybody.
    pub(super) fn join_response(&self, id: &MemberId) -> JoinResponse {
        let member = |(id, member): (&MemberId, &Member)| JoinMember {
            member: id.clone(),
            instance: member.instance.clone(),
            metadata: self.metadata(member),
        };
        JoinResponse {
            error: ErrorCode::None,
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_default(),
            skip_assignment: false,
            member: id.clone(),
            members: if self.is_leader(id) { self.members.iter().map(member).collect() } else { Vec::new() },
        }
    }
}

/// An id that nobody had before, with as much of a name before it as clients take for one (`group.instance.id`): the rest of a
/// longer one would say nothing, and an id must fit into a string.
fn generate_member_id(prefix: &str, random: Uuid) -> MemberId {
    let ends = prefix.char_indices().map(|(at, ch)| at + ch.len_utf8());
    let end = ends.take_while(|end| *end <= protocol::topic_name::LENGTH_MAX).last().unwrap_or(0);
    MemberId::from(format!("{}-{random}", &prefix[..end]))
}

fn reject(member: MemberId, error: ErrorCode, ticket: Ticket, out: &mut Effects<DelayedResponse>) {
    out.responses.push((ticket, DelayedResponse::Join(JoinResponse::rejected(member, error))));
}

/// Protocols with each name once: the first counts, as for whoever looks one up.
pub(crate) fn distinct(protocols: Vec<(String, Bytes)>) -> Vec<(String, Bytes)> {
    let mut distinct: Vec<(String, Bytes)> = Vec::new();
    let mut seen = std::collections::BTreeSet::new();
    for (name, metadata) in protocols {
        if seen.insert(name.clone()) {
            distinct.push((name, metadata));
        }
    }
    distinct
}
