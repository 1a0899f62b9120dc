//! Carries the changes of a share group's state to the share coordinators: initializations, resets and deletions.
//! `broker/groups/src/share/partitions.rs` has the rules.
//!
//! One task serves the changes of one state epoch. It starts when they are appended or loaded, does not depend on the
//! request that caused them, and retries until they are confirmed or replaced, or the leader epoch ends.

use super::GroupCoordinator;
use crate::coordinator::{Shard, ShardContext};
use futures_util::{StreamExt, stream};
use groups::{
    effects::Effects,
    ids::GroupId,
    shard::GroupShard,
    share::{ShareStateChange, ShareStateOutcome},
};
use protocol::{
    error_code::ErrorCode,
    share::{SharePartitionKey, StateEpoch},
};
use runtime::{
    task,
    time::{self, Instant},
};
use std::time::Duration;

/// The maximum number of share partitions for which one task or request has a call in flight.
pub(crate) const CONCURRENT_CALLS_MAX: usize = 500;
/// How long a call may take. The partitions of the other share coordinators are recorded after that at the latest.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The backoff between two attempts.
const BACKOFF: Duration = Duration::from_millis(100);

/// Starts the task for a group's pending changes of one state epoch.
pub(super) fn start(context: &ShardContext<GroupShard>, group: &GroupId, epoch: StateEpoch) {
    let coordinator = context.config.coordinator.clone();
    let group = group.clone();
    let ShardContext { tp, leader_epoch, .. } = *context;
    task::spawn_critical("share-state-change", async move {
        while let Some(coordinator) = coordinator.upgrade()
            && let Some(shard) = coordinator.shards.shard(tp.partition)
            && (shard.context().tp, shard.context().leader_epoch) == (tp, leader_epoch)
            && coordinator.send_share_changes(&shard, &group, epoch).await != Ok(0)
        {
            time::sleep(BACKOFF).await;
        }
    });
}

impl GroupCoordinator {
    /// Makes one attempt at the changes that are still pending, and returns how many there were.
    async fn send_share_changes(
        &self,
        shard: &Shard<GroupShard>,
        group: &GroupId,
        epoch: StateEpoch,
    ) -> Result<usize, ErrorCode> {
        let (changes, barrier) = shard
            .execute(|groups, _| (groups.share_state_changes(group, epoch, &shard.topics()), Effects::default()))?;
        if changes.is_empty() {
            return Ok(0);
        }
        // The next coordinator could use an uncommitted state epoch for another change.
        barrier.committed(time::now() + TIMEOUT).await?;
        let calls =
            stream::iter(changes).map(|(tp, change)| async move {
                let key = SharePartitionKey { group_id: group.to_string(), tp };
                let outcome = self.send_share_change(&key, epoch, change).await;
                (tp, outcome.unwrap_or_else(|error| {
                tracing::debug!(%key, %error, "group coordinator failed to change the state of a share partition");
                ShareStateOutcome::Failed
            }))
            });
        let outcomes: Vec<_> = calls.buffer_unordered(CONCURRENT_CALLS_MAX).collect().await;
        shard.execute(|groups, _| ((), groups.complete_share_state_changes(group, epoch, &outcomes)))?;
        Ok(outcomes.len())
    }

    async fn send_share_change(
        &self,
        key: &SharePartitionKey,
        epoch: StateEpoch,
        change: ShareStateChange,
    ) -> Result<ShareStateOutcome, ErrorCode> {
        let persister = &self.share_persister;
        let deadline = time::now() + TIMEOUT;
        let result = match change {
            ShareStateChange::Initialize(start_offset) => {
                persister.initialize(key, epoch, start_offset, deadline).await
            }
            ShareStateChange::Delete => persister.delete(key, epoch, deadline).await,
        };
        if result == Err(ErrorCode::FencedStateEpoch) {
            return Ok(ShareStateOutcome::Fenced(persister.read_summary(key, deadline).await?.state_epoch));
        }
        result.map(|()| ShareStateOutcome::Done)
    }
}

impl Shard<GroupShard> {
    /// Waits until the share coordinators have confirmed all changes of a group, and the group has committed that.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` at the deadline, and those of [`Self::execute`]. The changes may still take effect.
    pub async fn share_changes_confirmed(&self, group: &str, deadline: Instant) -> Result<(), ErrorCode> {
        let mut backoff = Duration::from_millis(2);
        while time::now() < deadline {
            let (pending, barrier) =
                self.execute(|groups, _| (groups.pending_state_epochs(group), Effects::default()))?;
            if pending.is_empty() {
                return barrier.committed(deadline).await;
            }
            time::sleep(backoff).await;
            backoff = BACKOFF.min(2 * backoff);
        }
        Err(ErrorCode::CoordinatorNotAvailable)
    }
}
