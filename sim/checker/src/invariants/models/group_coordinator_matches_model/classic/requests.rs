//! Pure. What a SyncGroup, a Heartbeat, a LeaveGroup and an OffsetCommit do to a classic group.

use super::{
    super::{
        answers::GroupAnswer,
        group::Identity,
        operation::{GroupOperation, leave_reason},
        timers::Timer,
    },
    ClassicMember, Phase,
};
use crate::event::RequestId;
use collections::SortedMap;
use groups::ids::MemberId;
use protocol::{error_code::ErrorCode, messages::SyncGroupRequest};

impl GroupOperation<'_> {
    /// Source: `classicGroupSyncToClassicGroup`.
    pub(in super::super) fn sync_classic_group(
        &mut self,
        id: RequestId,
        sender: Identity<'_>,
        request: &SyncGroupRequest,
    ) {
        let group = self.classic();
        let error = match group.identify(sender) {
            ErrorCode::None if !names_protocol(request, &group.protocol_type, group.protocol.as_deref()) => {
                ErrorCode::InconsistentGroupProtocol
            }
            ErrorCode::None if group.phase == Phase::PreparingRebalance => ErrorCode::RebalanceInProgress,
            result => result,
        };
        if !error.is_none() {
            return self.reject(id, error);
        }

        let member = MemberId::from(sender.member);
        if group.phase == Phase::Stable {
            self.answer(id, GroupAnswer::Synced(group.members[&member].assignment.clone()));
            return self.note_synced(&member);
        }

        self.reject_waiting(&member, ErrorCode::RebalanceInProgress);
        self.member_mut(&member).sync = Some(id);
        if self.classic().is_leader(&member) {
            self.store_assignment(&member, request);
        } else {
            self.note_synced(&member);
        }
    }

    /// Source: `removePendingSyncMember`.
    fn note_synced(&mut self, id: &MemberId) {
        self.classic_mut().unsynced.remove(id);
        if self.classic().unsynced.is_empty() {
            self.live.timers.cancel(&Timer::SyncPhase);
        }
    }

    /// Makes the group stable. A member that the leader omits gets nothing.
    fn store_assignment(&mut self, leader: &MemberId, request: &SyncGroupRequest) {
        let member_bytes: usize = self.classic().members.values().map(ClassicMember::record_bytes).sum();
        let assignment_bytes: usize = request.assignments.iter().map(|sent| sent.assignment.len()).sum();
        if member_bytes + assignment_bytes > self.settings.record_bytes_max {
            self.abandon_assignment(ErrorCode::UnknownServerError);
            return self.start_rebalance(&["assignment-too-large"]);
        }
        if !self.is_appended {
            for id in self.classic_member_ids() {
                self.end_sync(&id, GroupAnswer::Code(ErrorCode::CoordinatorNotAvailable));
            }
            return;
        }

        let sent: SortedMap<&str, _> =
            request.assignments.iter().map(|sent| (sent.member_id.as_str(), &sent.assignment)).collect();
        for id in self.classic_member_ids() {
            let assignment = sent.get(&*id).copied().cloned().unwrap_or_default();
            self.member_mut(&id).assignment.clone_from(&assignment);
            self.end_sync(&id, GroupAnswer::Synced(assignment));
        }
        self.note_synced(leader);
        self.classic_mut().phase = Phase::Stable;
        self.record = Some(self.classic().stored());
    }

    /// Source: `classicGroupHeartbeatToClassicGroup`.
    pub(in super::super) fn heartbeat_classic_group(&mut self, sender: Identity<'_>) -> ErrorCode {
        let error = self.classic().identify(sender);
        if !error.is_none() {
            return error;
        }
        self.renew_classic_session(&sender.member.into());
        if self.classic().phase == Phase::PreparingRebalance { ErrorCode::RebalanceInProgress } else { ErrorCode::None }
    }

    /// An accepted commit counts as a heartbeat (`OffsetMetadataManager.commitOffset`).
    pub(in super::super) fn commit_to_classic_group(&mut self, sender: Identity<'_>) {
        let group = self.classic();
        if group.identify(sender).is_none() && group.phase != Phase::CompletingRebalance {
            self.renew_classic_session(&sender.member.into());
        }
    }

    /// Returns the code for each member (`classicGroupLeaveToClassicGroup`).
    pub(in super::super) fn leave_classic_group(&mut self, leaving: &[Identity<'_>]) -> Vec<ErrorCode> {
        let mut codes = Vec::new();
        let mut reasons = Vec::new();
        for named in leaving {
            if self.remove_pending(named.member) {
                codes.push(ErrorCode::None);
                continue;
            }

            let owner = self.classic().instance_owner(named.instance).filter(|_| named.member.is_empty());
            let member = owner.cloned().unwrap_or_else(|| named.member.into());
            let code = self.classic().validate(Identity { member: &member, ..*named });
            if code.is_none() {
                self.remove_classic_member(&member, leave_reason(*named));
                reasons.push(leave_reason(*named));
            }
            codes.push(code);
        }

        if reasons.is_empty() {
            self.complete_join_unless_delayed();
        } else {
            self.rebalance_or_complete_join(&reasons);
        }
        codes
    }
}

/// Returns whether a SyncGroup names this protocol, as far as it names one (KIP-559).
pub(in super::super) fn names_protocol(
    request: &SyncGroupRequest,
    protocol_type: &str,
    protocol: Option<&str>,
) -> bool {
    let has_type = request.protocol_type.as_deref().is_none_or(|sent| sent == protocol_type);
    has_type && request.protocol_name.as_deref().zip(protocol).is_none_or(|(sent, protocol)| sent == protocol)
}
