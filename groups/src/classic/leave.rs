//! Pure. LeaveGroup: members go, or an administrator sends them away.

use super::messages::{DelayedResponse, MemberIdentity};
use super::{ClassicGroup, ClassicGroupState, Timestamps};
use crate::effects::Effects;
use protocol::error_code::ErrorCode;
use protocol::ids::{MonotonicMillis, WallMillis};

/// What a LeaveGroup comes to, for one of those that it names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaveResult {
    /// Who, as the request says.
    pub identity: MemberIdentity,
    /// Whether it is gone.
    pub error: ErrorCode,
}

impl ClassicGroup {
    /// Removes members, by member id or by instance alone (KIP-345); a rebalance follows if any was there. Their requests that
    /// wait are answered with `UNKNOWN_MEMBER_ID`.
    ///
    /// As `GroupMetadataManager.classicGroupLeaveToClassicGroup`, except that there a stable group also rebalances for one
    /// that was on the way and never joined.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` if the group is dead; everything else that can be wrong is said for each that is named.
    pub fn leave(
        &mut self,
        leaving: Vec<MemberIdentity>,
        now: MonotonicMillis,
        wall: WallMillis,
    ) -> Result<(Vec<LeaveResult>, Effects<DelayedResponse>), ErrorCode> {
        if self.state == ClassicGroupState::Dead {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        let at = Timestamps { now, wall };
        let mut out = Effects::default();
        let members = self.members.len();
        let mut results = Vec::with_capacity(leaving.len());
        for identity in leaving {
            let error = self.leave_one(&identity, &mut out).err().unwrap_or(ErrorCode::None);
            results.push(LeaveResult { identity, error });
        }
        match self.state {
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable if self.members.len() < members => {
                self.prepare_rebalance(at, &mut out);
            }
            ClassicGroupState::PreparingRebalance => self.maybe_complete_join(at, &mut out),
            ClassicGroupState::Empty
            | ClassicGroupState::CompletingRebalance
            | ClassicGroupState::Stable
            | ClassicGroupState::Dead => {}
        }
        self.assert_invariants();
        Ok((results, out))
    }

    fn leave_one(&mut self, leaving: &MemberIdentity, out: &mut Effects<DelayedResponse>) -> Result<(), ErrorCode> {
        let MemberIdentity { member, instance } = leaving;
        let member = if member.is_empty() {
            let found = instance.as_ref().and_then(|instance| self.members.by_instance(instance));
            found.ok_or(ErrorCode::UnknownMemberId)?.clone()
        } else if self.members.is_pending(member) {
            self.remove_member(member);
            return Ok(());
        } else {
            self.members.check(member, instance.as_ref())?;
            member.clone()
        };
        self.evict(&member, out);
        Ok(())
    }
}
