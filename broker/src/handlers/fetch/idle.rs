//! The idle partitions of a follower's fetch session, which a fetch reads only once they have changed
//! (`broker/src/partition/idle.rs`).
//!
//! A consumer's partitions are never idle: its permissions, its quota and its preferred read replica can change while
//! the replica does not.

use super::{Fetch, ReadResults};
use crate::{
    fetch_sessions::{FetchContext, SessionTopic},
    handlers::Services,
    partition::{
        idle::{ChangedReplicas, IdleCondition},
        position::FetchOrigin,
        purgatory::DelayedFetch,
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
        let Some(changes) = &self.changes else { return wait.ready().await };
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
        let (&FetchContext::Incremental { session_id, epoch }, Some(changes)) = (&self.session, &self.changes) else {
            return;
        };
        let requested = self.topics.iter().flat_map(|topic| topic.partitions.iter().map(move |it| (&topic.key, it)));
        let omitted = requested.zip(&results.partitions).zip(sent).filter(|(_, is_sent)| !**is_sent);
        let watches = omitted.filter_map(|(((topic, requested), fetched), _)| {
            let (SessionTopic::Id(_), FetchOrigin::Follower(fetch)) = (topic, requested.reader) else { return None };
            let leader_epoch = requested.position.current_leader_epoch?;
            let log_start_offset = fetched.as_ref().ok()?.log_start_offset;
            let condition = IdleCondition::Leader { fetch, leader_epoch, log_start_offset };
            let partition = requested.replica.as_ref().ok()?;
            let watch = partition.lock_unless_busy().ok()?.watch(condition, changes)?;
            Some(((topic.clone(), requested.partition), watch))
        });
        let watches: Vec<_> = watches.collect();
        if !watches.is_empty() {
            self.services.fetch_sessions.lock().set_idle(session_id, epoch, watches);
        }
    }
}
