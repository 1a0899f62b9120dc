//! The request's end of a produce that waits in the [purgatory](crate::partition::purgatory).

use super::{Partition, Replica};
use crate::event::ReplicaEvent;
use crate::partition::acknowledgement::{AckError, CommitStatus};
use crate::partition::purgatory::QueuedProduce;
use protocol::ids::Offset;
use runtime::sync::oneshot;
use runtime::time::Instant;
use runtime::{mutant, observe, sometimes, task, time};
use std::sync::Arc;

/// An acks=all produce that waits for the high watermark. Dropping it cancels the wait, but not the append. It may take
/// the replica's lock to do so.
#[derive(Debug)]
pub struct DelayedProduce {
    partition: Arc<Partition>,
    /// The required high watermark and the arrival number.
    key: (Offset, u64),
    result: oneshot::Receiver<Result<(), AckError>>,
    is_awaited: bool,
}

impl DelayedProduce {
    /// Waits until the batch is committed or the deadline passes. It also ends if the disk times out, because a
    /// blocked call may then keep the purgatory out of reach.
    ///
    /// # Errors
    /// See [`AckError`].
    #[mutant(
        "produce-never-times-out",
        deadline => deadline + std::time::Duration::from_secs(3600),
        in time::timeout_at(deadline, committed)
    )]
    pub async fn wait_until(mut self, deadline: Instant) -> Result<(), AckError> {
        self.is_awaited = true;
        observe::emit(|| {
            let within_ms = u64::try_from((deadline - time::now()).as_millis()).unwrap_or(u64::MAX);
            ReplicaEvent::ProduceDelayed { partition: self.partition.id, required: self.key.0, within_ms }
        });
        let partition = self.partition.clone();
        let committed = async {
            runtime::select! {
                result = self.wait() => result,
                () = partition.disk_timed_out() => Err(AckError::Offline),
            }
        };
        let outcome = time::timeout_at(deadline, committed).await;
        sometimes!(outcome.is_err(), "produce with acks=all timed out");
        outcome.unwrap_or(Err(AckError::TimedOut))
    }

    /// Waits without a deadline.
    pub(in crate::partition) async fn wait(&mut self) -> Result<(), AckError> {
        // One task awaits all partitions of a request, and would poll the rest again each time its budget ran out.
        task::unconstrained(&mut self.result).await.expect("a produce leaves the purgatory only with a result")
    }
}

impl Drop for DelayedProduce {
    fn drop(&mut self) {
        if self.is_awaited {
            observe::emit(|| ReplicaEvent::ProduceDelayEnded { partition: self.partition.id, required: self.key.0 });
        }
        if !self.result.is_terminated() {
            // Dropping the sender of an open channel would wake this task.
            self.result.close();
            // An entry that a stalled disk leaves behind is removed when it completes.
            if let Ok(mut replica) = self.partition.lock_unless_stalled() {
                replica.purgatory.cancel_produce(self.key);
            }
        }
    }
}

impl Replica {
    /// Starts a wait for the commit of the records from `base_offset` to `last_offset`, on the leader. `duplicate` says
    /// that an earlier request appended them.
    pub(super) fn delay_produce(
        &mut self,
        base_offset: Offset,
        last_offset: Offset,
        duplicate: bool,
    ) -> DelayedProduce {
        let (sender, result) = oneshot::channel();
        let produce = QueuedProduce { result: sender, base_offset, duplicate };
        let key = self.purgatory.add_produce(self.state.leader_epoch(), last_offset.plus(1), produce);
        // The high watermark may have passed the records already.
        self.purgatory.complete_produces(CommitStatus::of(&self.state));
        DelayedProduce { partition: self.partition(), key, result, is_awaited: false }
    }
}
