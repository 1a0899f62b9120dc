//! Pure. The leader's reaction to the controller's response to an ISR proposal.

use super::{PartitionState, ReplicaRole};
use crate::partition::isr::{IsrErrorAction, IsrProposal, IsrResponse, ProposalId, error_action};
use protocol::ids::{LeaderEpoch, MonotonicMillis};

/// The result of applying an AlterPartition response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlterPartitionResult {
    /// The proposal is no longer in flight: newer metadata or a new epoch superseded it.
    Stale,
    /// The expanded ISR is committed. The owner must call [`PartitionState::reevaluate`].
    Committed,
    /// The proposal was rejected and discarded. The owner must re-evaluate the high watermark.
    RolledBack,
    /// The proposal may have been applied. It stays in flight until newer metadata arrives.
    AwaitsMetadata,
    /// The owner must send the same proposal again.
    Retry(IsrProposal),
}

#[instrumentation::mutate]
impl PartitionState {
    /// Applies an AlterPartition response (`Partition.submitAlterPartition`). See [`AlterPartitionResult`] for the
    /// caller's next step.
    ///
    /// A shrink, and any change of an ISR below the minimum, takes effect only through the metadata, which orders it
    /// after any change of `min.insync.replicas`. The response could overtake an increase of that config, and the high
    /// watermark would then pass the controller's ELR (KIP-966: it advances only while the ISR is large enough).
    pub fn on_isr_response(
        &mut self,
        id: ProposalId,
        leader_epoch: LeaderEpoch,
        response: &IsrResponse,
        now: MonotonicMillis,
    ) -> AlterPartitionResult {
        let (local, min_isr) = (self.local, self.effective_min_isr());
        let ReplicaRole::Leader(progress) = &mut self.role else { return AlterPartitionResult::Stale };
        match response {
            IsrResponse::Superseded => progress.back_off(now),
            IsrResponse::Rejected(error) if error_action(*error) == IsrErrorAction::RollBack => progress.back_off(now),
            _ => {}
        }
        let Some(proposal) = progress.in_flight(id).filter(|proposal| proposal.leader_epoch == leader_epoch) else {
            return AlterPartitionResult::Stale;
        };
        match response {
            IsrResponse::Committed { leader_epoch, partition_epoch, isr } => {
                let current = *leader_epoch == self.leader_epoch && *partition_epoch >= self.partition_epoch;
                if !current || !isr.contains(&local) {
                    return AlterPartitionResult::AwaitsMetadata;
                }
                let may_have_elr = isr.len() < progress.isr().len() || progress.isr().len() < min_isr;
                if runtime::mutated!("isr-change-before-metadata", may_have_elr, false) {
                    return AlterPartitionResult::AwaitsMetadata;
                }
                progress.commit(isr.clone());
                self.partition_epoch = *partition_epoch;
                AlterPartitionResult::Committed
            }
            IsrResponse::Superseded => {
                progress.supersede(now);
                AlterPartitionResult::RolledBack
            }
            IsrResponse::Rejected(error) => match error_action(*error) {
                IsrErrorAction::RollBack => {
                    progress.roll_back();
                    AlterPartitionResult::RolledBack
                }
                IsrErrorAction::AwaitMetadata => AlterPartitionResult::AwaitsMetadata,
                IsrErrorAction::Retry => AlterPartitionResult::Retry(proposal.clone()),
            },
        }
    }
}
