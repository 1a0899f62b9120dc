//! Pure. Heartbeat for classic groups: renews a member's session, and notifies the member of a rebalance.

use super::{ClassicGroup, ClassicGroupState};
use crate::ids::{Generation, InstanceId, MemberId};
use instrumentation::mutant;
use protocol::error_code::ErrorCode;
use protocol::ids::MonotonicMillis;

impl ClassicGroup {
    /// Handles a Heartbeat and renews the member's session
    /// (`GroupMetadataManager.classicGroupHeartbeatToClassicGroup`).
    ///
    /// # Errors
    /// `REBALANCE_IN_PROGRESS` if the member must rejoin; its session is still renewed. `UNKNOWN_MEMBER_ID`,
    /// `FENCED_INSTANCE_ID` or `ILLEGAL_GENERATION` if it is not a member of this generation.
    #[mutant("heartbeat-of-any-generation", generation != self.generation => false)]
    pub fn heartbeat(
        &mut self,
        member: &MemberId,
        instance: Option<&InstanceId>,
        generation: Generation,
        now: MonotonicMillis,
    ) -> Result<(), ErrorCode> {
        self.members.check(member, instance)?;
        if generation != self.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        self.members.keep_alive(member, now);
        match self.state {
            ClassicGroupState::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
            ClassicGroupState::CompletingRebalance | ClassicGroupState::Stable => Ok(()),
            ClassicGroupState::Empty => {
                unreachable!("a group in state {} cannot have member {member}", self.state)
            }
        }
    }
}
