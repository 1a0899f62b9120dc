//! Pure. JoinGroup for classic groups: adds new members, and admits existing members to the next generation.

use super::members::{Member, record_bytes};
use super::messages::{DelayedResponse, JoinMember, JoinRequest, JoinResponse, rebalance_timeout_ms};
use super::{ClassicGroup, ClassicGroupState, SyncResponse, Timestamps, millis};
use crate::decision::{ClientReason, Decision, GroupMember, RebalanceReason, RemovalReason, WaitEnd};
use crate::effects::{Effects, Ticket};
use crate::ids::MemberId;
use bytes::Bytes;
use instrumentation::mutant;
use protocol::error_code::ErrorCode;
use protocol::ids::{MonotonicMillis, WallMillis};
use uuid::Uuid;

impl ClassicGroup {
    /// Handles a JoinGroup: responds immediately, or holds the ticket until the join phase completes.
    ///
    /// `random` is a random UUID that becomes part of a new member's id. If the member already has a pending JoinGroup,
    /// that request fails with the retriable `REBALANCE_IN_PROGRESS`; Kafka never responds to it.
    ///
    /// Source: `GroupMetadataManager.classicGroupJoinToClassicGroup`, and the session timeout check of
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
            // An existing member whose request is merely too large does not match this arm, and stays in the group.
            Err(ErrorCode::GroupMaxSizeReached)
                if !self.has_room_for(&request.member) || self.members.get(&request.member).is_none() =>
            {
                reject(MemberId::default(), ErrorCode::GroupMaxSizeReached, ticket, &mut out);
                let ended_by = self.remove_surplus(request.member, now);
                // Kafka waits for the rebalance timeout here, even if all remaining members have joined.
                self.maybe_complete_join(ended_by, at, &mut out);
            }
            Err(error) => reject(request.member, error, ticket, &mut out),
        }
        self.assert_invariants();
        out
    }

    /// Removes the member or pending member, if it is one, that a full group has rejected.
    fn remove_surplus(&mut self, id: MemberId, now: MonotonicMillis) -> WaitEnd {
        if self.members.get(&id).is_some() {
            let reason = RemovalReason::GroupFull { size_max: self.config.max_size };
            self.remove_member(&id, reason, now).into()
        } else if self.members.is_pending(&id) {
            self.members.remove(&id);
            WaitEnd::PendingMemberAbsent(id)
        } else {
            WaitEnd::Nothing
        }
    }

    /// Whether the request would replace a static member of a stable group. Unlike other joins it then changes what the
    /// group's record holds, so the caller must join a copy of the group, and keep that copy only if the append succeeds.
    pub fn is_recorded_join(&self, request: &JoinRequest) -> bool {
        self.state == ClassicGroupState::Stable && self.predecessor(request).is_some()
    }

    /// Returns the static member that the request would replace.
    fn predecessor(&self, request: &JoinRequest) -> Option<&MemberId> {
        self.members.by_instance(request.claimed_instance()?)
    }

    /// Validates the session timeout, the group's size limits and the request's protocols.
    ///
    /// A static member that the request replaces counts towards none of them. Kafka counts it, so its successor cannot
    /// enter a full group or change to another assignor until its session has expired.
    fn check_join(&self, request: &JoinRequest) -> Result<(), ErrorCode> {
        if !self.config.allows_session_timeout(request.session_timeout_ms) {
            return Err(ErrorCode::InvalidSessionTimeout);
        }
        let place = self.predecessor(request).unwrap_or(&request.member);
        if !self.has_room_for(place) || !self.fits_in_record(place, request) {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        if !self.supports(request) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(())
    }

    /// Whether the group's maximum size allows this member to join or rejoin (KIP-389,
    /// `GroupMetadataManager.acceptJoiningMember`).
    ///
    /// In `PreparingRebalance` the limit applies to pending joins rather than members, so a group that was loaded with
    /// too many members drops those that rejoin last.
    #[mutant("full-group-evicts-own-member", known.is_some() => false)]
    fn has_room_for(&self, member: &MemberId) -> bool {
        let known = self.members.get(member);
        match self.state {
            ClassicGroupState::Empty => true,
            ClassicGroupState::PreparingRebalance => {
                known.is_some_and(Member::is_joining) || self.members.joining() < self.config.max_size
            }
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => {
                known.is_some() || self.members.len() < self.config.max_size
            }
        }
    }

    /// Whether the metadata of all members, with this request's in the place of a member, fits into one record. Kafka
    /// detects an oversized record only when it writes the stable group, and then rebalances indefinitely.
    fn fits_in_record(&self, place: &MemberId, request: &JoinRequest) -> bool {
        let bytes =
            record_bytes(&request.client_id, &request.client_host, request.instance.as_deref(), &request.protocols);
        self.members.record_bytes_without(place) + bytes <= self.config.record_bytes_max
    }

    /// Whether the protocol type matches the group's, and all members support at least one of the request's protocols
    /// (`ClassicGroup.supportsProtocols`).
    fn supports(&self, request: &JoinRequest) -> bool {
        let JoinRequest { protocol_type, protocols, .. } = request;
        match self.state {
            ClassicGroupState::Empty => !protocol_type.is_empty() && !protocols.is_empty(),
            ClassicGroupState::PreparingRebalance
            | ClassicGroupState::CompletingRebalance
            | ClassicGroupState::Stable => {
                self.protocol_type.as_ref() == Some(protocol_type)
                    && self.members.all_support_one_of(protocols, self.predecessor(request))
            }
        }
    }

    /// Dispatches a valid request for a new, pending, rejoining or restarted static member. Generates a member id if
    /// the request has none.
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

    /// Adds a new member (`GroupMetadataManager.addMemberThenRebalanceOrCompleteJoin`).
    ///
    /// The member cannot send heartbeats before it receives the response, so its JoinGroup may stay pending for
    /// `new_member_join_timeout_ms`, regardless of its session timeout.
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

        let member = self.identify(&id);
        let client_reason = request.reason;
        self.decide(Decision::MemberJoined { member: member.clone(), client_reason: client_reason.clone() });
        self.prepare_or_complete(&id, RebalanceReason::MemberJoined { member, client_reason }, at, out);
    }

    /// Handles the JoinGroup of an existing member (`GroupMetadataManager.classicGroupJoinExistingMember`).
    ///
    /// If its protocols are unchanged, the member may just have missed the response, and gets the current generation
    /// again. The leader of a stable group is the exception: its JoinGroup always triggers a rebalance.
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
            ClassicGroupState::Empty => {
                unreachable!("a group in state {} cannot have member {id}", self.state)
            }
        };
        if needs_rebalance {
            let member = self.identify(&id);
            let client_reason = request.reason.clone();
            self.update_from(&id, request);
            self.wait_for_join(&id, ticket, client_reason.clone(), out);
            let reason = if unchanged {
                RebalanceReason::LeaderRejoined { member, client_reason }
            } else {
                RebalanceReason::MetadataChanged { member, client_reason }
            };
            self.prepare_or_complete(&id, reason, at, out);
        } else {
            out.responses.push((ticket, DelayedResponse::Join(self.join_response(&id))));
        }
    }

    /// Replaces a restarted static member's old member id with a new one (`ClassicGroup.replaceStaticMember`,
    /// `GroupMetadataManager.updateStaticMemberThenRebalanceOrCompleteJoin`, KIP-345).
    ///
    /// Pending requests of the old id are fenced. A stable group only records the new id and does not rebalance, unless
    /// the selected protocol or the member's topics change. Kafka 4.4 ignores the topics, and so never assigns one that
    /// was added (KAFKA-12759). In `CompletingRebalance` the leader knows only the old id, so the group must rebalance
    /// again.
    #[mutant("static-member-keeps-old-topics", self.topics_of(&id) == old_topics => true)]
    fn replace(
        &mut self,
        old: &MemberId,
        id: MemberId,
        request: JoinRequest,
        ticket: Ticket,
        at: Timestamps,
        out: &mut Effects<DelayedResponse>,
    ) {
        instrumentation::mark!(
            matches!(self.state, ClassicGroupState::CompletingRebalance),
            "static member is replaced before the leader's SyncGroup"
        );
        let old_leader = self.leader.clone().unwrap_or_default();
        let may_skip_assignment = request.may_skip_assignment;
        let client_reason = request.reason.clone();
        let member = GroupMember {
            id: id.clone(),
            instance: request.instance.clone(),
            client_id: request.client_id.clone(),
            host: request.client_host.clone(),
        };
        self.decide(Decision::StaticMemberReplaced {
            old: self.identify(old),
            new: member.clone(),
            client_reason: client_reason.clone(),
        });

        let old_topics = self.topics_of(old);
        self.fence(old, out);
        self.members.rename(old, &member);
        if self.is_leader(old) {
            self.leader = Some(id.clone());
        }
        if self.pending_sync.remove(old) {
            self.pending_sync.insert(id.clone());
        }
        self.update_from(&id, request);
        self.members.keep_alive(&id, at.now);

        let has_same_protocol = self.members.select_protocol() == self.protocol.as_deref();
        let has_same_topics = self.topics_of(&id) == old_topics;
        match self.state {
            ClassicGroupState::Stable if has_same_protocol && has_same_topics => {
                out.records.push(self.record());
                let response = if may_skip_assignment {
                    JoinResponse { skip_assignment: self.is_leader(&id), ..self.join_response(&id) }
                } else {
                    // A client that does not support skipping the assignment must not learn that it is the leader.
                    JoinResponse { leader: old_leader, members: Vec::new(), ..self.join_response(&id) }
                };
                out.responses.push((ticket, DelayedResponse::Join(response)));
            }
            ClassicGroupState::Stable
            | ClassicGroupState::CompletingRebalance
            | ClassicGroupState::PreparingRebalance => {
                self.wait_for_join(&id, ticket, client_reason, out);
                let reason = if self.state != ClassicGroupState::Stable {
                    RebalanceReason::StaticMemberReplaced { member }
                } else if has_same_protocol {
                    instrumentation::reachable!("static member of a classic group returns with other topics");
                    RebalanceReason::StaticMemberResubscribed { member }
                } else {
                    RebalanceReason::AssignorChanged { member }
                };
                self.prepare_or_complete(&id, reason, at, out);
            }
            ClassicGroupState::Empty => {
                unreachable!("a group in state {} cannot have member {old}", self.state)
            }
        }
    }

    /// Fails the pending requests of a replaced member id with `FENCED_INSTANCE_ID`.
    fn fence(&mut self, old: &MemberId, out: &mut Effects<DelayedResponse>) {
        self.fail_pending(old, old, ErrorCode::FencedInstanceId, out);
    }

    /// Updates the protocols and timeouts of a rejoining member.
    fn update_from(&mut self, id: &MemberId, request: JoinRequest) {
        self.members.update(id, request.protocols, request.session_timeout_ms, request.rebalance_timeout_ms);
    }

    /// Holds the member's JoinGroup until the next generation starts. Its earlier pending JoinGroup or SyncGroup fails
    /// with `REBALANCE_IN_PROGRESS`.
    pub(super) fn wait_for_join(
        &mut self,
        id: &MemberId,
        ticket: Ticket,
        client_reason: Option<ClientReason>,
        out: &mut Effects<DelayedResponse>,
    ) {
        self.decide(Decision::MemberRejoined { member: self.identify(id), client_reason });
        if let Some(earlier) = self.members.begin_join(id, ticket) {
            reject(id.clone(), ErrorCode::RebalanceInProgress, earlier, out);
        }
        if let Some(earlier) = self.members.end_sync(id) {
            out.responses
                .push((earlier, DelayedResponse::Sync(SyncResponse::rejected(ErrorCode::RebalanceInProgress))));
        }
    }

    /// Builds the JoinGroup response for the current generation. Only the leader's response lists the members.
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

/// Generates a unique member id from a prefix and a UUID. The prefix is truncated to the longest `group.instance.id`
/// that clients accept, because the member id must fit into a protocol string.
fn generate_member_id(prefix: &str, random: Uuid) -> MemberId {
    let ends = prefix.char_indices().map(|(at, ch)| at + ch.len_utf8());
    let end = ends.take_while(|end| *end <= protocol::topic_name::LENGTH_MAX).last().unwrap_or(0);
    MemberId::from(format!("{}-{random}", &prefix[..end]))
}

fn reject(member: MemberId, error: ErrorCode, ticket: Ticket, out: &mut Effects<DelayedResponse>) {
    out.responses.push((ticket, DelayedResponse::Join(JoinResponse::rejected(member, error))));
}

/// Removes protocols with duplicate names. The first occurrence wins, as it does in a lookup.
pub(crate) fn distinct(protocols: Vec<(String, Bytes)>) -> Vec<(String, Bytes)> {
    let mut distinct: Vec<(String, Bytes)> = Vec::new();
    let mut seen = collections::SortedSet::new();
    for (name, metadata) in protocols {
        if seen.insert(name.clone()) {
            distinct.push((name, metadata));
        }
    }
    distinct
}
