//! Pure. A slow disk delays a batch, and neither rejects, drops nor reorders it.
//!
//! That also holds while a log waits for a move or for a sync. So a leader that keeps its role must append each batch that
//! its producer's state admits, and must not time out before the request does. With `acks=0` there is no error to see, so
//! the batch must be in the log when the request ends.
//!
//! This applies to a broker until it has had a fault that can fail a log, or a hang of four fifths of
//! `gregor.log.dir.io.timeout.ms`: its clock may be fast. The order of one connection's batches is always checked.

use super::ReplicaId;
use crate::{
    event::{ClusterEvent, RequestId},
    invariants::{Ledger, models::replica_errors::has_kept_role},
    ledger::{ServedLog, ServedRequest},
    time::SimTime,
};
use collections::{SortedMap, SortedSet};
use metadata::config::broker_keys;
use protocol::ids::BrokerId;
use scenario::fault::DiskEffect;
use std::net::SocketAddr;

#[derive(Default)]
pub(super) struct SlowDisks {
    /// The nodes whose log directories may have failed.
    failed: SortedSet<BrokerId>,
    /// The nodes of each hang that has not ended, by the id of its fault.
    hangs: SortedMap<u32, Vec<BrokerId>>,
    /// Since when a node has had a hang without a break.
    hung_since: SortedMap<BrokerId, SimTime>,
    /// The latest request of each connection that has appended to a replica.
    last_appended: SortedMap<(ReplicaId, SocketAddr), RequestId>,
}

impl SlowDisks {
    pub fn observe(&mut self, ledger: &Ledger, event: &ClusterEvent) {
        match event {
            ClusterEvent::FaultBegan { id, kind, impairs, .. } => {
                let nodes = Vec::from_iter(impairs.hosts().into_iter().map(BrokerId));
                match kind.effects().disk {
                    DiskEffect::Slow | DiskEffect::Throttled | DiskEffect::Stalled => {}
                    DiskEffect::Hung | DiskEffect::DirectoryHung => self.begin_hang(ledger, *id, nodes),
                    effect if effect.impairs_log_directories() => self.failed.extend(nodes),
                    _ => {}
                }
            }
            ClusterEvent::FaultEnded { id, .. } => {
                for node in self.hangs.remove(id).unwrap_or_default() {
                    self.end_hang(ledger, node);
                }
            }
            _ => {}
        }
    }

    fn begin_hang(&mut self, ledger: &Ledger, id: u32, nodes: Vec<BrokerId>) {
        for node in &nodes {
            self.hung_since.entry(*node).or_insert(ledger.now);
        }
        self.hangs.insert(id, nodes);
    }

    fn end_hang(&mut self, ledger: &Ledger, node: BrokerId) {
        if self.may_have_timed_out(ledger, node) {
            self.failed.insert(node);
        }
        if !self.hangs.values().any(|nodes| nodes.contains(&node)) {
            self.hung_since.remove(&node);
        }
    }

    fn may_have_timed_out(&self, ledger: &Ledger, node: BrokerId) -> bool {
        let Some(since) = self.hung_since.get(&node) else { return false };
        let hung_for = ledger.now - *since;
        hung_for + hung_for / 4 >= ledger.setup.property_range(broker_keys::GREGOR_LOG_DIR_IO_TIMEOUT_MS).0
    }

    /// Returns whether a replica has led since a request arrived, on a disk that has been slow at worst.
    pub fn must_wait(&self, ledger: &Ledger, log: ServedLog<'_>, received_at: SimTime) -> bool {
        let may_have_failed = self.failed.contains(&log.broker)
            || self.may_have_timed_out(ledger, log.broker)
            || ledger.availability().may_have_been_damaged(log.broker, log.tp);
        // `errors_are_justified` judges the errors of the object store.
        let may_lack_storage = ledger.is_tiered(log.tp) || ledger.setup.has_limited_disks;
        log.is_leader() && has_kept_role(ledger, log, received_at) && !may_have_failed && !may_lack_storage
    }

    /// Checks that a request has not appended to a replica after a later one of its connection.
    pub fn appended(&mut self, replica: ReplicaId, request: &ServedRequest) -> Result<(), String> {
        let previous = self.last_appended.insert((replica, request.peer), request.id);
        if previous > Some(request.id) {
            return Err("after a batch that was sent later on the same connection".to_owned());
        }
        Ok(())
    }
}
