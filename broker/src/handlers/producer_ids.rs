//! Producer id allocation: the broker obtains blocks of ids from the controller, so that no id is assigned twice
//! (KIP-730).
//!
//! It assigns ids only from blocks that the controller has committed, and discards the rest of a block at a restart.
//! Used by InitProducerId, and by EndTxn when the epochs of a producer id are exhausted.

use super::Services;
use crate::controller_link::{ControllerLink, ControllerLinkError};
use protocol::{
    error_code::ErrorCode,
    ids::{BrokerEpoch, BrokerId, ProducerId},
    messages::AllocateProducerIdsRequest,
};
use runtime::{
    sync::{AsyncMutex, Lock, LockRank},
    time::{self, Instant},
};
use std::{sync::Arc, time::Duration};

/// How long a request waits for the allocations of other requests, and then for its own.
const ALLOCATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Assigns producer ids from this broker's current block.
pub struct ProducerIdManager {
    node_id: BrokerId,
    block: Lock<Block>,
    /// Held by the task that requests the next block from the controller.
    allocating: AsyncMutex<()>,
}

/// The reason why no producer id is available.
#[derive(Debug, thiserror::Error)]
pub enum ProducerIdError {
    /// The controller did not respond.
    #[error(transparent)]
    NoController(#[from] ControllerLinkError),
    /// The allocations of earlier requests have not ended.
    #[error("timed out behind the allocations of other requests")]
    Busy,
    /// The controller rejected the request.
    #[error("the controller rejected the producer id allocation: {0}")]
    Rejected(ErrorCode),
    /// The controller was restored from a backup, and no broker has reported that yet.
    #[error("the controller returned a producer id block that was already allocated")]
    Reused,
}

/// The unassigned ids of a block: `next..end`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Block {
    next: i64,
    end: i64,
}

impl Block {
    fn take(&mut self) -> Option<ProducerId> {
        (self.next < self.end).then(|| {
            self.next += 1;
            ProducerId(self.next - 1)
        })
    }
}

impl ProducerIdManager {
    /// Creates a manager without a block. The first request waits for one.
    pub fn new(node_id: BrokerId) -> Self {
        Self { node_id, block: Lock::new(LockRank::ProducerIds, Block::default()), allocating: AsyncMutex::new(()) }
    }

    /// Returns the next id of the current block, or `None` if the block is exhausted.
    pub fn take(&self) -> Option<ProducerId> {
        self.block.lock().take()
    }

    /// Returns the next id, and requests a new block from the controller if necessary. `allocated_below` is the first
    /// unallocated id in the broker's metadata.
    ///
    /// # Errors
    /// If the controller provides no valid block in time.
    pub async fn next(
        &self,
        controllers: &Arc<ControllerLink>,
        broker_epoch: BrokerEpoch,
        allocated_below: ProducerId,
        deadline: Instant,
    ) -> Result<ProducerId, ProducerIdError> {
        let turn = time::timeout(ALLOCATION_TIMEOUT, self.allocating.lock()).await;
        let _allocating = turn.map_err(|_| ProducerIdError::Busy)?;
        // The wait for the lock does not count. In a long queue, no request would have enough time left for a block.
        let deadline = deadline.min(time::now() + ALLOCATION_TIMEOUT);
        loop {
            // Another task may have obtained a block while this one waited for the lock.
            if let Some(id) = self.take() {
                return Ok(id);
            }
            let request = AllocateProducerIdsRequest::default()
                .with_broker_id(self.node_id.into())
                .with_broker_epoch(broker_epoch.0);
            let response = controllers.call(&request, deadline).await?;
            match ErrorCode::from_wire(response.error_code) {
                ErrorCode::None if response.producer_id_start.0 < allocated_below.0 => {
                    return Err(ProducerIdError::Reused);
                }
                ErrorCode::None => {
                    let start = response.producer_id_start.0;
                    *self.block.lock() = Block { next: start, end: start + i64::from(response.producer_id_len) };
                }
                error => return Err(ProducerIdError::Rejected(error)),
            }
        }
    }
}

/// Returns a producer id that no producer has had.
///
/// # Errors
/// `COORDINATOR_LOAD_IN_PROGRESS` while no id is available, as in Kafka. Clients retry.
pub(super) async fn unused_producer_id(services: &Services, deadline: Instant) -> Result<ProducerId, ErrorCode> {
    let broker_epoch = services.lifecycle.broker_epoch().ok_or(ErrorCode::CoordinatorLoadInProgress)?;
    let allocated_below = services.metadata.image().producer_ids.next_producer_id;
    let id = services.producer_ids.next(&services.controllers, broker_epoch, allocated_below, deadline).await;
    id.inspect_err(|error| tracing::warn!(%error, "producer id allocation failed"))
        .map_err(|_| ErrorCode::CoordinatorLoadInProgress)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_assigns_each_id_once() {
        let ids = ProducerIdManager::new(BrokerId(1));
        assert_eq!(ids.take(), None);
        *ids.block.lock() = Block { next: 1_000, end: 1_003 };
        let assigned: Vec<_> = std::iter::from_fn(|| ids.take()).map(|id| id.0).collect();
        assert_eq!(assigned, [1_000, 1_001, 1_002]);
        assert_eq!(ids.take(), None);
    }
}
