//! Pure. Heartbeat: a member lives, and hears whether it has to join again.

use super::{ClassicGroup, ClassicGroupState};
use crate::ids::{Generation, InstanceId, MemberId};
use protocol::error_code::ErrorCode;
use protocol::ids::MonotonicMillis;

impl ClassicGroup {
    /// A member says that it lives: its session lasts its whole timeout again
    /// (`GroupMetadataManager.classicGroupHeartbeatToClassicGroup`).
    ///
    /// # Errors
    /// `REBALANCE_IN_PROGRESS` where it is to join again, though it was heard; whatever is wrong with who it says it is.
    pub fn heartbeat(
        &mut self,
        member: &MemberId,
        instance: Option<&InstanceId>,
        generation: Generation,
        now: MonotonicMillis,
    ) -> Result<(), ErrorCode> {
        if self.state == ClassicGroupState::Dead {
            return Err(ErrorCode::CoordinatorNotAvailable);
        }
        self.members.check(member, instance)?;
        if generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        self.members.keep_alive(member, now);
        match self.state {
            ClassicGroupState::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => Ok(()),
            ClassicGroupState::Empty | ClassicGroupState::Dead => {
                unreachable!("a group that is {} has no member {member}", self.state)
            }
        }
    }
}
