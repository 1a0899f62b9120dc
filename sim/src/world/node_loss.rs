//! Permanent node loss.
//!
//! In a scenario at the edge of the fault budget, the run removes as many nodes as `FaultBudget::tolerates_loss_of` and the
//! quorum allow once the faults end. The remaining nodes must recover without them.

use super::{SimCluster, SkipReason};
use crate::event::{Budget, ClusterEvent};
use protocol::ids::BrokerId;
use runtime::{mark, observe, simulation};

impl SimCluster {
    /// Permanently removes nodes until the cluster could not tolerate losing another one. The seed determines which
    /// node is tried first.
    ///
    /// The followers of a leader in `impaired` stay, because a fault in progress may still stop or fence it. As
    /// in Kafka, the controller would elect a lost follower whose session has not expired, as the only ISR member.
    pub fn lose_nodes(&mut self, impaired: &[i32]) {
        let nodes = self.nodes();
        let first = simulation::draw("taken-away", 0, 0) as usize % nodes.len();
        for id in nodes[first..].iter().chain(&nodes[..first]).copied() {
            if self.tolerates_loss_of(id, impaired) {
                self.remove(id);
            } else {
                mark!(self.tolerates_loss_of(id, &[]), "the final node loss spares the follower of an impaired leader");
            }
        }
    }

    /// Permanently removes one node.
    ///
    /// # Errors
    /// Fails if the node is already lost, if the cluster could never recover, or if the fault budget forbids it.
    pub fn lose_node(&mut self, id: i32) -> Result<(), SkipReason> {
        if self.is_lost(id) {
            return Err("the node is already lost".into());
        }
        if !self.has_quorum_without(id) || self.brokers().iter().all(|other| *other == id || self.is_lost(*other)) {
            return Err(
                "the cluster would have no quorum or no broker for ever: write 'power-loss' for an outage".into()
            );
        }
        if self.ledger().setup.budget != Budget::Beyond && !self.tolerates_loss_of(id, &[]) {
            return Err(SkipReason::OverBudget);
        }
        self.remove(id);
        Ok(())
    }

    fn remove(&mut self, id: i32) {
        self.crash(id, true);
        self.lost.insert(BrokerId(id));
        observe::emit(|| ClusterEvent::NodeLost { broker: id });
    }

    /// Returns whether a node is permanently lost.
    pub fn is_lost(&self, id: i32) -> bool {
        self.lost.contains(&BrokerId(id))
    }

    /// Returns a running node that can be killed now without making the cluster unavailable. Nodes with corrupt data
    /// are excluded, so that the final read finds the corruption.
    pub fn spare_node(&self) -> Option<i32> {
        let nodes = self.nodes();
        let first = simulation::draw("spare", 0, 0) as usize % nodes.len();
        let mut all = nodes[first..].iter().chain(&nodes[..first]).copied();
        let ledger = &self.shared.borrow().checker.ledger;
        all.find(|id| {
            self.is_up(*id)
                // The node returns, so the late removal of a voter cannot cost the quorum for ever.
                && self.has_majority_without(*id)
                && self.voter_catching_up().is_none()
                && self.may_crash(*id, false)
                && !ledger.corruption.affects_broker(BrokerId(*id))
                && ledger.budget().stays_writable_without(BrokerId(*id))
        })
    }

    fn tolerates_loss_of(&self, id: i32, impaired: &[i32]) -> bool {
        let mut at_risk = self.disks.at_risk();
        for node in impaired {
            at_risk.entry(BrokerId(*node)).or_default();
        }
        // A dedicated controller has no replicas, so only the quorum check applies to it.
        let ledger = &self.shared.borrow().checker.ledger;
        self.has_quorum_without(id) && ledger.budget().tolerates_loss_of(BrokerId(id), &self.lost, &at_risk)
    }

    /// Returns whether a majority of the voters remains without this node, and no voter is still catching up.
    fn has_quorum_without(&self, id: i32) -> bool {
        self.has_majority_without(id) && self.has_all_voters()
    }

    fn has_majority_without(&self, id: i32) -> bool {
        let controllers = self.voters();
        let left = controllers.iter().filter(|other| **other != id && !self.is_lost(**other)).count();
        left > controllers.len() / 2
    }
}
