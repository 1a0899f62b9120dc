//! The wait of a tiered partition's leader for the object store, after all replicas were down.
//!
//! While they were down, their disks and the metadata may have been put back from a copy, and nothing on them shows that.
//! The store may then have records at the offsets that the leader would use next. So a replica that has just started
//! accepts no write until one of these shows that its log is current:
//!
//! - As the leader, it has read the manifest in the cluster's store, and has all its records.
//! - It has fetched from a leader that does not wait. So an ordinary failover does not wait either.
//! - It has led the partition without tiered storage, or the partition is new.
//!
//! Writes wait for the first attempt to read the store, because a producer with `acks=0` cannot retry, and are refused after
//! that. The leader serves consumers and followers meanwhile. `gregor.remote.log.write.without.store.enable` ends this wait if
//! the store cannot be read, and also that of an unclean election. Kafka does not wait (KAFKA-15241).

use super::Replica;
use metadata::config::broker_keys;
use metadata::config::effective::{ConfigLayers, broker_value};
use metadata::config::tiering::RestoreSource;
use runtime::{mutant, reachable};
use std::time::Duration;

/// How long writes wait for a store that does not answer. They take memory that the writes to other topics need too.
const WRITE_DELAY_MAX: Duration = Duration::from_secs(10);

impl Replica {
    /// Returns whether the log must be compared with the object store before it takes a write.
    #[mutant("restarted-leader-ignores-store", self.may_be_restored => false)]
    pub(super) fn awaits_store(&self) -> bool {
        self.may_be_restored && self.is_tiered()
    }

    /// Returns whether a write should wait, because the leader's first read of the store is about to end its wait.
    pub(super) fn is_reading_store(&self) -> bool {
        self.awaits_store()
            && self.remote.as_ref().is_some_and(|session| {
                session.failure.is_none()
                    && session.conflict.is_none()
                    && session.started_at.elapsed() < WRITE_DELAY_MAX
            })
    }

    /// Notes that the log is no older than the object store.
    pub fn trust_log(&mut self) {
        self.may_be_restored = false;
    }

    /// Takes over from a leader that its log is current, unless the leader waits itself.
    #[mutant("follower-trusts-waiting-leader", !leader_awaits_store => true)]
    pub(super) fn inherit_trust(&mut self, leader_awaits_store: bool) {
        if !leader_awaits_store {
            self.trust_log();
        }
    }

    /// Ends the wait of a leader that has found all records of the manifest in its log.
    pub(super) fn on_store_compared(&mut self) {
        if self.may_be_restored {
            reachable!("a leader reads the object store after all replicas were down");
            self.trust_log();
            self.emit_tier();
            self.shared.unfrozen.notify_waiters();
        }
    }

    /// Lets a leader that cannot read the store accept writes, if an operator allows that. A restored topic has all its
    /// records in the store, and a known conflict is no matter of reach, so those still wait.
    pub(super) fn on_store_unreadable(&mut self) {
        if !self.awaits_store() && !self.holds_election() {
            return;
        }
        reachable!("a leader waits for an object store that it cannot read");
        let image = self.context.image.get();
        let layers = ConfigLayers::for_broker(&image, &self.context.remote.properties, Some(self.context.local));
        let is_allowed = broker_value(&layers, broker_keys::GREGOR_REMOTE_LOG_WRITE_WITHOUT_STORE_ENABLE);
        let needs_store = self.remote.as_ref().is_some_and(|session| session.conflict.is_some())
            || self.is_restored_and_empty(RestoreSource::of(&image, &self.topic));
        if is_allowed && !needs_store {
            tracing::warn!(
                partition = self.directory_name(),
                "leader accepts writes although it has not read the object store"
            );
            self.trust_log();
            self.release_election();
        }
    }

    /// Makes a leader that waits try the store again, because an operator may just have allowed it to go on.
    pub(super) fn retry_store(&self) {
        if let Some(session) = self.remote.as_ref().filter(|session| session.holds_election || self.awaits_store()) {
            session.request_progress();
        }
    }
}
