//! At the edge of the fault budget: machines that never come back.

use super::SimCluster;
use crate::event::ClusterEvent;
use protocol::ids::BrokerId;
use runtime::{observe, simulation};

impl SimCluster {
    /// Takes machines away for good, until the others could do without no more of them. With whom it begins depends on the
    /// seed.
    pub fn lose_nodes(&mut self) {
        let nodes = self.nodes();
        let first = simulation::draw("taken-away", 0, 0) as usize % nodes.len();
        for id in nodes[first..].iter().chain(&nodes[..first]).copied() {
            if self.tolerates_loss_of(id) {
                self.crash(id, true);
                self.lost.insert(BrokerId(id));
                observe::emit(|| ClusterEvent::NodeLost { broker: id });
            }
        }
    }

    /// Whether a machine will never come back.
    pub fn is_lost(&self, id: i32) -> bool {
        self.lost.contains(&BrokerId(id))
    }

    /// A node that runs and may die now: the others go on without it. One on whose disk something has rotted stays, for the final
    /// reading to find that.
    pub fn spare_node(&self) -> Option<i32> {
        let nodes = self.nodes();
        let first = simulation::draw("spare", 0, 0) as usize % nodes.len();
        let mut all = nodes[first..].iter().chain(&nodes[..first]).copied();
        let ledger = &self.shared.borrow().checker.ledger;
        all.find(|id| {
            self.is_up(*id)
                && self.has_quorum_without(*id)
                && self.may_crash(*id, false)
                && !ledger.has_corruption(BrokerId(*id))
                && ledger.stays_writable_without(BrokerId(*id))
        })
    }

    fn tolerates_loss_of(&self, id: i32) -> bool {
        // Whoever is no broker has no partitions, and was never asked to keep one.
        let ledger = &self.shared.borrow().checker.ledger;
        self.has_quorum_without(id) && ledger.tolerates_loss_of(BrokerId(id), &self.lost, &self.disks.at_risk())
    }

    /// Whether a majority of the controllers is there without this machine.
    fn has_quorum_without(&self, id: i32) -> bool {
        let controllers = self.voters();
        let left = controllers.iter().filter(|other| **other != id && !self.is_lost(**other)).count();
        left > controllers.len() / 2 && self.voter_catching_up().is_none()
    }
}
