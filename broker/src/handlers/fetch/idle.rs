//! The idle partitions of a follower's fetch session, which a fetch reads only once they have changed
//! (`broker/src/partition/idle.rs`).
//!
//! A consumer's partitions are never idle: its permissions, its quota and its preferred read replica can change while
//! the replica does not.

use super::{Fetch, ReadResults};
use crate::{
    delayed_fetch::DelayedFetch,
    fetch_sessions::{FetchContext, SessionTopic},
    handlers::Services,
    partition::{
        idle::{ChangedReplicas, IdleCondition},
        position::FetchOrigin,
    },
};
use protocol::ids::{BrokerEpoch, BrokerId};
use runtime::reachable;
use std::sync::Arc;

/// Returns where the idle partitions of a follower's incremental fetch report their changes.
pub(super) fn changes(
    services: &Services,
    session: &FetchContext,
    follower: Option<(BrokerId, BrokerEpoch)>,
) -> Option<Arc<ChangedReplicas>> {
    let (FetchContext::Incremental { session_id, epoch }, Some(_)) = (session, follower) else { return None };
    services.fetch_sessions.lock().changes(*session_id, *epoch)
}

impl Fetch {
    /// Waits until a partition that was read notifies `wait`, or an idle one changes.
    pub(super) async fn woken(&self, wait: &DelayedFetch) {
        let Some(changes) = &self.changes else {
            wait.ready().await;
            return;
        };
        runtime::select! {
            () = wait.ready() => {}
            () = changes.ready() => {}
        }
    }

    /// Adds the idle partitions that have changed. Returns false if the session has ended, so that waiting is pointless.
    pub(super) fn add_changed(&mut self) -> bool {
        let (&FetchContext::Incremental { session_id, epoch }, Some(_)) = (&self.session, &self.changes) else {
            return true;
        };
        let Some(changed) = self.services.fetch_sessions.lock().wake_changed(session_id, epoch) else { return false };
        if !changed.is_empty() {
            reachable!("a waiting fetch reads a partition that was idle");
            self.add(&self.services.metadata.image(), changed);
        }
        true
    }

    /// Sets aside the idle partitions among those that the response omits. `sent` says which it includes.
    pub(super) fn set_idle(&self, results: &ReadResults, sent: &[bool]) {
        let FetchContext::Incremental { session_id, epoch } = self.session else { return };
        let Some(changes) = &self.changes else { return };

        // The results of all topics are in one list, in the order of the request.
        let mut outcomes = results.partitions.iter().zip(sent);
        let mut watches = Vec::new();
        for topic in &self.topics {
            for requested in &topic.partitions {
                let Some((fetched, &is_sent)) = outcomes.next() else { break };
                if is_sent || !matches!(topic.key, SessionTopic::Id(_)) {
                    continue;
                }
                let FetchOrigin::Follower(fetch) = requested.reader else { continue };
                let Some(leader_epoch) = requested.position.current_leader_epoch else { continue };
                let Ok(fetched) = fetched else { continue };
                let Ok(partition) = &requested.replica else { continue };

                let condition = IdleCondition::Leader {
                    fetch,
                    leader_epoch,
                    log_start_offset: fetched.log_start_offset,
                    offloaded_start: fetched.offloaded_start.map(|start| start.offset),
                };
                let watch = match partition.lock_unless_busy() {
                    Ok(mut replica) => replica.watch(condition, changes),
                    Err(_) => None,
                };
                if let Some(watch) = watch {
                    let tp = (topic.key.clone(), requested.partition);
                    watches.push((tp, watch));
                }
            }
        }

        if !watches.is_empty() {
            self.services.fetch_sessions.lock().set_idle(session_id, epoch, watches);
        }
    }
}
